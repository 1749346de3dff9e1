//! Gives one form to all spellings of a file. Types keep their order, because records count them.

use std::cell::RefCell;
use std::mem::take;

use lean::SortedMap;

use super::limits::Budget;
use super::options::{Options, default_value};
use super::pool::{Id, Pool};
use super::tree::{Block, Enum, Field, File, Label, Message, Ranges, Setting, Value, camel_case};

pub(super) fn file(file: &File, pool: &Pool) -> File {
    let mut file = file.clone();
    let is_proto3 = file.is_proto3();
    let budget = &RefCell::new(Budget::tokens());
    let normalizer = Normalizer { pool, budget, scope: pool.files[0].package, is_proto3 };
    file.syntax = file.syntax.filter(|_| is_proto3);
    file.imports.sort();
    file.imports.dedup();
    normalizer.body(&mut file.top, "File");
    for service in &mut file.services {
        normalizer.options(&mut service.options, "Service");
        for method in &mut service.methods {
            normalizer.options(&mut method.options, "Method");
            for (name, _) in &mut method.types {
                *name = pool.qualify(normalizer.scope, name);
            }
        }
    }
    file
}

struct Normalizer<'a> {
    pool: &'a Pool,
    /// Merging can turn one digit into two long names. Options beyond this keep their spelling.
    budget: &'a RefCell<Budget>,
    scope: Id,
    is_proto3: bool,
}

impl Normalizer<'_> {
    fn message(&self, message: &mut Message) {
        Self { scope: self.pool.child(self.scope, &message.name), ..*self }
            .body(message, "Message");
    }

    fn body(&self, body: &mut Message, target: &str) {
        self.options(&mut body.options, target);
        self.ranges(&mut body.reserved);
        self.ranges(&mut body.extensions);
        self.fields(&mut body.fields);
        body.oneofs.retain(|oneof| !oneof.fields.is_empty());
        for oneof in &mut body.oneofs {
            self.options(&mut oneof.options, "Oneof");
            self.fields(&mut oneof.fields);
        }
        body.oneofs.sort_by_key(|oneof| oneof.fields[0].number);
        self.extends(&mut body.extends);
        for message in &mut body.messages {
            self.message(message);
        }
        for declared in &mut body.enums {
            self.enumeration(declared);
        }
        self.fold_maps(body);
    }

    /// Writes `map<…>` for the entries that a descriptor spells out, unless they have other uses.
    fn fold_maps(&self, body: &mut Message) {
        let mut users = SortedMap::new();
        for (index, field) in body.fields.iter().enumerate() {
            if field.label == Label::Repeated && field.body.is_none() {
                users.insert(field.type_name.clone(), index);
            }
        }
        for message in take(&mut body.messages) {
            let symbol = &self.pool[self.pool.child(self.scope, &message.name)];
            let is_entry = symbol.uses == 1 && message.map_key().is_some();
            match users.get(&format!(".{}", symbol.name)).map(|index| &mut body.fields[*index]) {
                Some(field) if is_entry && field.entry_name() == message.name => {
                    field.body = Some(Box::new(message))
                }
                _ => body.messages.push(message),
            }
        }
    }

    fn extends(&self, blocks: &mut Vec<Block>) {
        let mut places = SortedMap::new();
        for mut block in take(blocks).into_iter().filter(|block| !block.fields.is_empty()) {
            let name = self.pool.qualify(self.scope, &block.name);
            let place = *places.entry(name.clone()).or_insert(blocks.len());
            if place == blocks.len() {
                blocks.push(Block { name, ..Block::default() });
            }
            blocks[place].fields.append(&mut block.fields);
        }
        for block in blocks {
            self.fields(&mut block.fields);
        }
    }

    fn fields(&self, fields: &mut [Field]) {
        fields.sort_by_key(|field| field.number);
        for field in fields {
            let of = self.pool.type_of(self.scope, &field.type_name);
            field.type_name = self.pool.qualify(self.scope, &field.type_name);
            // Some compilers write this into every field of a descriptor.
            if field.json_name() == camel_case(&field.name) {
                field.options.retain(|option| option.name != "json_name");
            }
            for option in field.options.iter_mut().filter(|option| option.name == "default") {
                if let Some(value) = default_value(self.pool, of, &option.value) {
                    option.value = value;
                }
            }
            self.options(&mut field.options, "Field");
            if let Some(body) = &mut field.body {
                self.message(body);
            }
        }
    }

    fn enumeration(&self, declared: &mut Enum) {
        self.options(&mut declared.options, "Enum");
        self.ranges(&mut declared.reserved);
        // proto3 demands zero first, even before negative numbers.
        let rank = |value: &Field| (self.is_proto3 && value.number != 0, value.number);
        declared.values.sort_by(|a, b| (rank(a), &a.name).cmp(&(rank(b), &b.name)));
        for value in &mut declared.values {
            self.options(&mut value.options, "EnumValue");
        }
    }

    fn ranges(&self, statements: &mut Vec<Ranges>) {
        for Ranges { items, options } in take(statements) {
            for item in items {
                // Each copy counts against the budget.
                let mut options = options.clone();
                self.options(&mut options, "ExtensionRange");
                statements.push(Ranges { items: vec![item], options });
            }
        }
        statements.sort_by(|a, b| a.items[0].cmp(&b.items[0]));
    }

    fn options(&self, options: &mut Vec<Setting>, target: &str) {
        if options.is_empty() {
            return;
        }
        if let Some(merged) = self.merge_custom(options, target) {
            *options = merged;
        }
        for option in options.iter_mut() {
            sort_value(&mut option.value);
        }
        options.sort_by_cached_key(|option| option.name.trim_matches(['(', ')']).to_owned());
    }

    /// Passing through the binary form resolves names, merges `(a).b` with `(a).c`, and gives
    /// numbers one spelling.
    fn merge_custom(&self, options: &[Setting], target: &str) -> Option<Vec<Setting>> {
        let declared = Options::of(self.pool, target, self.scope)?;
        let (mut kept, mut bytes) = (Vec::new(), Vec::new());
        for option in options {
            let mut option = option.clone();
            sort_value(&mut option.value);
            match declared.encode(&option).filter(|_| option.name.starts_with('(')) {
                Some(mut encoded) => bytes.append(&mut encoded),
                None => kept.push(option),
            }
        }
        kept.append(&mut declared.decode(&bytes, &mut self.budget.borrow_mut()).ok()?);
        Some(kept)
    }
}

fn sort_value(value: &mut Value) {
    match value {
        Value::Message(members) => {
            members.iter_mut().for_each(|member| sort_value(&mut member.1));
            members.retain(|member| !matches!(&member.1, Value::List(items) if items.is_empty()));
            members.sort_by(|a, b| a.0.cmp(&b.0));
        }
        Value::List(items) => {
            items.iter_mut().for_each(sort_value);
            if items.len() == 1 {
                *value = items.remove(0);
            }
        }
        Value::Word(_) | Value::Text(_) => {}
    }
}
