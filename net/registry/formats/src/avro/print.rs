//! From types to the text of Java's `Schema.toString`. Ids and GUIDs depend on every byte of it.

use lean::SortedSet;

use super::java;
use super::model::{Field, Id, Kind, Logical, Properties, Schema, Type, split};
use crate::Error;
use crate::json::{Json, MAX_DEPTH, quote};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Style {
    Stored,
    /// Confluent parses its normal form and prints it again, so the layout is the same.
    Normalized,
    Expanded,
}

/// Fails if the text would not parse to the same schema.
pub(super) fn schema(schema: &Schema, style: Style) -> Result<String, Error> {
    let mut printer =
        Printer { schema, style, known: SortedSet::new(), depth: 0, out: String::new() };
    if style != Style::Expanded {
        let roots = schema.references.iter().map(|id| &schema.types[*id]);
        printer.known.extend(roots.filter(|ty| ty.is_named()).map(|ty| split(&ty.name)));
    }
    printer.any(schema.root, "")?;
    Ok(printer.out)
}

type Printed = Result<(), Error>;

struct Printer<'a> {
    schema: &'a Schema,
    style: Style,
    /// The types that need no further definition, by namespace and name.
    known: SortedSet<(&'a str, &'a str)>,
    depth: usize,
    out: String,
}

impl<'a> Printer<'a> {
    fn any(&mut self, id: Id, space: &'a str) -> Printed {
        let ty = &self.schema.types[id];
        // A repeated type of a reference must stay equal to its first definition.
        let normalizes = self.style == Style::Normalized && id >= self.schema.first_own;
        let inner = match &ty.kind {
            Kind::Union { branches, .. } => {
                self.open('[')?;
                for branch in branches {
                    self.any(*branch, space)?;
                }
                return self.close(']');
            }
            Kind::Array(items) => Some(("items", *items)),
            Kind::Map(values) => Some(("values", *values)),
            _ if ty.is_named() && self.known.insert(split(&ty.name)) => {
                return self.definition(ty, space, normalizes);
            }
            _ if ty.is_named() => return self.reference(&ty.name, space),
            _ if ty.properties.is_empty() => {
                self.string(&ty.name);
                return Ok(());
            }
            _ => None,
        };
        self.open('{')?;
        self.member("type", Some(&ty.name));
        if let Some((key, inner)) = inner {
            self.key(key).any(inner, space)?;
        }
        self.properties(&ty.properties, ty.logical, normalizes)?;
        self.close('}')
    }

    fn reference(&mut self, name: &'a str, space: &'a str) -> Printed {
        if !space.is_empty() && self.known.contains(&(space, name)) {
            return Err(Error::new(format!(
                "the type {space}.{name} hides the type {name}; give that one a namespace"
            )));
        }
        self.string(relative(name, space));
        Ok(())
    }

    fn definition(&mut self, ty: &'a Type, outer: &str, normalizes: bool) -> Printed {
        let (space, name) = split(&ty.name);
        let word = match ty.kind {
            Kind::Fixed(_) => "fixed",
            Kind::Enum { .. } => "enum",
            Kind::Record { is_error: true, .. } if !normalizes => "error",
            _ => "record",
        };
        self.open('{')?;
        self.member("type", Some(word));
        self.member("name", Some(name));
        self.member("namespace", (space != outer).then_some(space));
        self.member("doc", ty.doc.as_deref().filter(|doc| !(normalizes && doc.is_empty())));
        match &ty.kind {
            Kind::Fixed(size) => self.key("size").out.push_str(&size.to_string()),
            Kind::Enum { symbols, default } => {
                self.key("symbols").names(symbols, "", false)?;
                self.member("default", default.as_deref());
            }
            Kind::Record { fields, .. } => {
                self.key("fields").open('[')?;
                for field in fields {
                    self.field(field, space, normalizes)?;
                }
                self.close(']')?;
            }
            _ => {}
        }
        self.properties(&ty.properties, ty.logical, normalizes)?;
        if !ty.aliases.is_empty() {
            self.key("aliases").names(&ty.aliases, space, normalizes)?;
        }
        self.close('}')
    }

    fn field(&mut self, field: &Field, space: &'a str, normalizes: bool) -> Printed {
        self.open('{')?;
        self.member("name", Some(&field.name));
        self.key("type").any(field.ty, space)?;
        self.member("doc", field.doc.as_deref());
        if let Some(mut default) = field.default.clone() {
            if normalizes {
                default.sort_keys();
                normalize_numbers(&self.schema.types, field.ty, &mut default);
            }
            self.key("default").value(&default)?;
        }
        self.member("order", field.order);
        if !field.aliases.is_empty() {
            self.key("aliases").names(&field.aliases, "", normalizes)?;
        }
        self.properties(&field.properties, None, normalizes)?;
        self.close('}')
    }

    fn properties(
        &mut self,
        properties: &Properties,
        logical: Option<Logical>,
        normalizes: bool,
    ) -> Printed {
        let leading: &[&str] = match logical.filter(|_| normalizes) {
            Some(Logical::Decimal { scale: 0, .. }) => &["logicalType", "precision"],
            Some(Logical::Decimal { .. }) => &["logicalType", "precision", "scale"],
            Some(_) => &["logicalType"],
            None => &[],
        };
        let mut all = Json::Object(properties.clone());
        if normalizes {
            all.sort_keys();
        }
        for is_leading in [true, false] {
            for (key, value) in all.as_object().unwrap_or_default() {
                if leading.contains(&key.as_str()) == is_leading {
                    self.key(key).value(value)?;
                }
            }
        }
        Ok(())
    }

    fn names(&mut self, names: &[String], space: &str, sorts: bool) -> Printed {
        let mut names: Vec<&String> = names.iter().collect();
        if sorts {
            names.sort_by(|a, b| a.encode_utf16().cmp(b.encode_utf16()));
        }
        self.open('[')?;
        names.into_iter().for_each(|name| self.string(relative(name, space)));
        self.close(']')
    }

    fn value(&mut self, value: &Json) -> Printed {
        check_depth(self.depth + depth(value))?;
        value.write(&mut self.out);
        Ok(())
    }

    fn member(&mut self, key: &str, text: Option<&str>) {
        if let Some(text) = text {
            self.key(key).string(text);
        }
    }

    fn key(&mut self, key: &str) -> &mut Self {
        self.string(key);
        self.out.push(':');
        self
    }

    fn string(&mut self, text: &str) {
        self.separate();
        quote(text, &mut self.out);
    }

    fn open(&mut self, bracket: char) -> Printed {
        self.separate();
        self.out.push(bracket);
        self.depth += 1;
        check_depth(self.depth)
    }

    fn close(&mut self, bracket: char) -> Printed {
        self.out.push(bracket);
        self.depth -= 1;
        Ok(())
    }

    fn separate(&mut self) {
        if !matches!(self.out.as_bytes().last(), None | Some(b'[' | b'{' | b':')) {
            self.out.push(',');
        }
    }
}

fn relative<'a>(full: &'a str, outer: &str) -> &'a str {
    let (space, name) = split(full);
    let is_keyword = Kind::primitive(name).is_some()
        || ["record", "enum", "fixed", "array", "map", "union"].contains(&name);
    if space == outer && !space.is_empty() && !is_keyword { name } else { full }
}

/// Spells the numbers of a default by their types, so that `1` and `1.0` are the same double.
fn normalize_numbers(types: &[Type], id: Id, value: &mut Json) {
    let (ty, number) = (&types[id], value.as_f64());
    match (&ty.kind, &mut *value, number) {
        (Kind::Float, _, Some(number)) => *value = java::float(number as f32),
        (Kind::Double, _, Some(number)) => *value = java::double(number),
        (Kind::Union { branches, .. }, ..) if !branches.is_empty() => {
            normalize_numbers(types, branches[0], value)
        }
        (Kind::Array(inner), Json::Array(items), _) => {
            items.iter_mut().for_each(|item| normalize_numbers(types, *inner, item))
        }
        (Kind::Map(inner), Json::Object(members), _) => {
            members.iter_mut().for_each(|(_, item)| normalize_numbers(types, *inner, item))
        }
        (Kind::Record { fields, .. }, Json::Object(members), _) => {
            for (key, item) in members {
                if let Some(at) = ty.members.position(key) {
                    normalize_numbers(types, fields[at].ty, item);
                }
            }
        }
        _ => {}
    }
}

fn depth(value: &Json) -> usize {
    match value {
        Json::Array(items) => 1 + items.iter().fold(0, |most, item| depth(item).max(most)),
        Json::Object(members) => {
            1 + members.iter().fold(0, |most, (_, item)| depth(item).max(most))
        }
        _ => 0,
    }
}

fn check_depth(depth: usize) -> Printed {
    if depth > MAX_DEPTH {
        return Err(Error::too_large(format!(
            "with its types written out, the schema is nested deeper than the limit of {MAX_DEPTH} levels"
        )));
    }
    Ok(())
}
