//! Writes a descriptor that Protobuf's libraries can load.

use lean::SortedSet;

use super::{
    ENUM_RESERVED, EXTENSIONS, FILE, Layout, MESSAGE, NAME, RESERVED, RangeLayout, TYPE_ENUM,
    TYPE_GROUP, TYPE_MESSAGE, enumeration, field, file, message, method, oneof, range, service,
    value,
};
use crate::protobuf::options::{Options, default_value};
use crate::protobuf::pool::{Id, Pool, ROOT, Type};
use crate::protobuf::scalar::Scalar;
use crate::protobuf::tokens::escape;
use crate::protobuf::tree::{
    Enum, Field, File, Import, Label, Message, Range, Ranges, Service, Setting, Value, find,
};
use crate::protobuf::wire::Writer;

/// `standard` declares the standard options. `unlisted` are files that the text fails to import.
pub(in crate::protobuf) fn write(
    tree: &File,
    pool: &Pool,
    standard: &Pool,
    unlisted: &[&str],
) -> Vec<u8> {
    let scope = Scope { pool, standard, id: pool.files[0].package, is_proto3: tree.is_proto3() };
    // A schema has no file name. This one is Confluent's.
    let mut out = named("default");
    if !tree.package.is_empty() {
        out.text(file::PACKAGE, &tree.package);
    }
    let mut seen = SortedSet::new();
    for (index, (kind, path)) in
        tree.imports.iter().filter(|import| seen.insert(import.1.clone())).enumerate()
    {
        out.text(file::IMPORTS, path);
        match kind {
            Import::Plain => {}
            Import::Public => out.int(file::PUBLIC_IMPORTS, index as i32),
            Import::Weak => out.int(file::WEAK_IMPORTS, index as i32),
        }
    }
    for path in unlisted {
        out.text(file::IMPORTS, path);
    }
    scope.body(&tree.top, &FILE, &mut out);
    for declared in &tree.services {
        out.bytes(file::SERVICES, &scope.service(declared).0);
    }
    if let Some(syntax) = tree.syntax {
        out.text(file::SYNTAX, syntax);
    }
    out.0
}

struct Scope<'a> {
    pool: &'a Pool,
    standard: &'a Pool,
    id: Id,
    is_proto3: bool,
}

impl Scope<'_> {
    fn body(&self, body: &Message, layout: &Layout, out: &mut Writer) {
        // Entries and groups come last, so that a record's indexes mean the same as in the text.
        let implied =
            body.declared_fields().into_iter().filter_map(|member| member.body.as_deref());
        for nested in body.messages.iter().chain(implied) {
            let inner = Self { id: self.pool.child(self.id, &nested.name), ..*self };
            out.bytes(layout.messages, &inner.message(nested).0);
        }
        for declared in &body.enums {
            out.bytes(layout.enums, &self.enumeration(declared).0);
        }
        for block in &body.extends {
            for member in &block.fields {
                let mut written = self.field(member);
                written.text(field::EXTENDEE, &self.pool.qualify(self.id, &block.name));
                out.bytes(layout.extensions, &written.0);
            }
        }
        self.options(&body.options, layout.options, layout.target, out);
    }

    fn message(&self, body: &Message) -> Writer {
        let mut out = named(&body.name);
        let mut taken = SortedSet::new();
        for block in &body.oneofs {
            let mut written = named(&block.name);
            self.options(&block.options, oneof::OPTIONS, "Oneof", &mut written);
            out.bytes(message::ONEOFS, &written.0);
            taken.insert(block.name.clone());
        }
        let mut next_oneof = body.oneofs.len()..;
        for (member, mut index) in body.members() {
            // Such a field has a oneof of its own, after the declared ones.
            if index.is_none() && self.is_proto3 && member.label == Label::Optional {
                index = next_oneof.next();
                let mut name = format!("_{}", member.name);
                if self.pool[self.id].named(&name).is_some() || taken.contains(&name) {
                    name = format!("X{name}_{}", next_oneof.start);
                }
                out.bytes(message::ONEOFS, &named(&name).0);
            }
            let mut written = self.field(member);
            if let Some(index) = index {
                written.int(field::ONEOF, index as i32);
            }
            out.bytes(message::FIELDS, &written.0);
        }
        self.body(body, &MESSAGE, &mut out);
        self.ranges(&body.extensions, &EXTENSIONS, &mut out);
        self.ranges(&body.reserved, &RESERVED, &mut out);
        out
    }

    fn field(&self, member: &Field) -> Writer {
        let mut out = named(&member.name);
        out.int(field::NUMBER, member.number);
        out.int(field::LABEL, (member.label as i32).max(Label::Optional as i32));
        let of = self.pool.type_of(self.id, &member.type_name);
        let code = match of {
            Type::Scalar(scalar) => scalar as i32,
            Type::Enum(_) => TYPE_ENUM,
            Type::Message(_) if member.is_group => TYPE_GROUP,
            Type::Message(_) => TYPE_MESSAGE,
        };
        out.int(field::TYPE, code);
        if !matches!(of, Type::Scalar(_)) {
            out.text(field::TYPE_NAME, &self.pool.qualify(self.id, &member.type_name));
        }
        let default = find(&member.options, "default").filter(|_| !self.is_proto3);
        match default.and_then(|default| default_value(self.pool, of, default)) {
            Some(Value::Text(bytes)) if of == Type::Scalar(Scalar::Bytes) => {
                // One at a time, so that the result is ASCII.
                out.text(field::DEFAULT, &bytes.chunks(1).map(escape).collect::<String>());
            }
            Some(Value::Text(bytes)) => out.bytes(field::DEFAULT, &bytes),
            Some(Value::Word(word)) => out.text(field::DEFAULT, &word),
            _ => {}
        }
        self.options(&member.options, field::OPTIONS, "Field", &mut out);
        if find(&member.options, "json_name").is_some() {
            out.text(field::JSON_NAME, &member.json_name());
        }
        if self.is_proto3 && member.label == Label::Optional {
            out.int(field::PROTO3_OPTIONAL, 1);
        }
        out
    }

    fn enumeration(&self, declared: &Enum) -> Writer {
        let mut out = named(&declared.name);
        // proto3 demands zero first, but Confluent's normalised text has negative numbers there.
        let mut values: Vec<_> = declared.values.iter().collect();
        if self.is_proto3 && values.first().is_some_and(|first| first.number != 0) {
            values.sort_by_key(|member| member.number != 0);
        }
        for member in values {
            let mut written = named(&member.name);
            written.int(value::NUMBER, member.number);
            self.options(&member.options, value::OPTIONS, "EnumValue", &mut written);
            out.bytes(enumeration::VALUES, &written.0);
        }
        self.options(&declared.options, enumeration::OPTIONS, "Enum", &mut out);
        self.ranges(&declared.reserved, &ENUM_RESERVED, &mut out);
        out
    }

    fn ranges(&self, statements: &[Ranges], layout: &RangeLayout, out: &mut Writer) {
        for statement in statements {
            for item in &statement.items {
                match item {
                    Range::Name(name) => {
                        out.text(layout.names.expect("only `reserved` is parsed with names"), name)
                    }
                    Range::Numbers(first, last) => {
                        let mut written = Writer::default();
                        written.int(range::START, *first);
                        written.int(range::END, last.saturating_add(layout.overhang));
                        self.options(
                            &statement.options,
                            range::OPTIONS,
                            "ExtensionRange",
                            &mut written,
                        );
                        out.bytes(layout.numbers, &written.0);
                    }
                }
            }
        }
    }

    fn service(&self, declared: &Service) -> Writer {
        let mut out = named(&declared.name);
        for rpc in &declared.methods {
            let mut written = named(&rpc.name);
            for (side, (name, is_stream)) in rpc.types.iter().enumerate() {
                written.text(method::TYPES[side], &self.pool.qualify(self.id, name));
                if *is_stream {
                    written.int(method::STREAMS[side], 1);
                }
            }
            self.options(&rpc.options, method::OPTIONS, "Method", &mut written);
            out.bytes(service::METHODS, &written.0);
        }
        self.options(&declared.options, service::OPTIONS, "Service", &mut out);
        out
    }

    /// Leaves out the options that are not declared, since they have no number.
    fn options(&self, options: &[Setting], number: i32, target: &str, out: &mut Writer) {
        let mut bytes = Vec::new();
        for option in options {
            let (pool, scope) = if option.name.starts_with('(') {
                (self.pool, self.id)
            } else {
                (self.standard, ROOT)
            };
            let encoded =
                Options::of(pool, target, scope).and_then(|declared| declared.encode(option));
            bytes.append(&mut encoded.unwrap_or_default());
        }
        if !bytes.is_empty() {
            out.bytes(number, &bytes);
        }
    }
}

fn named(name: &str) -> Writer {
    let mut out = Writer::default();
    out.text(NAME, name);
    out
}
