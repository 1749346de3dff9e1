//! Turns documents into nodes. It works off queues, so references cannot exhaust the stack.

use std::rc::Rc;
use std::sync::Arc;
use std::{mem, ptr, slice};

use lean::{SortedMap, SortedSet};

use super::decimal::{self, Decimal};
use super::keywords::{Draft, Takes, implied_type, is_schema};
use super::model::{Keywords, Node, NodeId, Shape, Type, Value};
use super::uri;
use crate::Error;
use crate::json::Json;

/// Bounds the memory of a schema with its dependencies.
const MAX_NODES: usize = 50_000;
/// Each nested `$id` copies that of its parent.
const MAX_URI_BYTES: usize = 1024;
/// How many references may lead straight to further ones. It also ends circles.
const MAX_HOPS: usize = 64;
/// A `$ref` into a `const` or an `enum` copies the values below it again. Without such references
/// they grow at most fivefold, as `1e19` does.
const MAX_VALUE_GROWTH: usize = 8;
/// Each `allOf`, `anyOf` and `oneOf` reads all that is below it, to find repeated subschemas.
const MAX_COMBINED_BYTES: usize = 32 << 20;

/// The nodes, and the first error in a subschema that the root uses.
pub(super) fn load(
    root: &Json,
    others: &[(&str, Json)],
    text_bytes: usize,
) -> Result<(Vec<Node>, Option<Error>), Error> {
    let mut loader =
        Loader { value_bytes_left: text_bytes * MAX_VALUE_GROWTH, ..Loader::default() };
    let draft = declared_draft(root).unwrap_or(Draft::V7);
    for (name, json) in
        [("", root)].into_iter().chain(others.iter().map(|(name, json)| (*name, json)))
    {
        let base = checked_uri("", uri::split(name).0)?;
        let scope = Scope { draft, base: base.as_str().into(), resource: loader.nodes.len() };
        let id = loader.enqueue(json, scope, format!("{base}#"))?;
        loader.names.entry(base).or_insert(id);
    }
    loop {
        if let Some(id) = loader.unread.pop() {
            loader.read(id)?;
        } else if let Some((id, target)) = loader.references.pop() {
            loader.link(id, &target)?;
        } else {
            break;
        }
    }
    loader.shorten_references();
    let error = loader.first_error();
    Ok((loader.nodes, error))
}

#[derive(Clone)]
struct Scope {
    draft: Draft,
    base: Rc<str>,
    /// What `#` means.
    resource: NodeId,
}

/// Where a node comes from.
struct Source<'a> {
    json: &'a Json,
    scope: Scope,
    path: String,
    uses: Vec<NodeId>,
    error: Option<Error>,
}

#[derive(Default)]
struct Loader<'a> {
    nodes: Vec<Node>,
    sources: Vec<Source<'a>>,
    by_address: SortedMap<*const Json, NodeId>,
    /// Documents by URI, and anchors as `RESOURCE#NAME`.
    names: SortedMap<String, NodeId>,
    /// The positions of the members of the objects that pointers have passed through.
    members: SortedMap<*const Json, SortedMap<String, usize>>,
    unread: Vec<NodeId>,
    references: Vec<(NodeId, String)>,
    value_bytes_left: usize,
    combined_bytes: usize,
}

impl<'a> Loader<'a> {
    fn add(&mut self, json: &'a Json, scope: Scope, path: String) -> Result<NodeId, Error> {
        if self.nodes.len() == MAX_NODES {
            return Err(Error::too_large(format!(
                "the schema with its references exceeds the limit of {MAX_NODES} subschemas"
            )));
        }
        self.nodes.push(Node::default());
        self.sources.push(Source { json, scope, path, uses: Vec::new(), error: None });
        Ok(self.nodes.len() - 1)
    }

    fn enqueue(&mut self, json: &'a Json, scope: Scope, path: String) -> Result<NodeId, Error> {
        if let Some(id) = self.by_address.get(&ptr::from_ref(json)) {
            return Ok(*id);
        }
        let id = self.add(json, scope, path)?;
        self.by_address.insert(json, id);
        self.unread.push(id);
        Ok(id)
    }

    fn child(
        &mut self,
        parent: NodeId,
        keyword: &str,
        name: &str,
        json: &'a Json,
    ) -> Result<NodeId, Error> {
        let Source { scope, path, .. } = &self.sources[parent];
        let id = self.enqueue(json, scope.clone(), uri::child_path(path, keyword, name))?;
        if !matches!(keyword, "definitions" | "$defs") {
            self.sources[parent].uses.push(id);
        }
        Ok(id)
    }

    fn reject(&mut self, id: NodeId, keyword: &str, reason: &str) {
        let Source { path, error, .. } = &mut self.sources[id];
        error.get_or_insert_with(|| {
            Error::new(format!("{} {reason}", uri::child_path(path, keyword, "")))
        });
    }

    fn read(&mut self, id: NodeId) -> Result<(), Error> {
        let json = self.sources[id].json;
        let Json::Object(members) = json else {
            match json {
                Json::Bool(true) => {}
                Json::Bool(false) => self.nodes[id].shape = Shape::Nothing,
                _ => self.reject(id, "", "must be a schema"),
            }
            return Ok(());
        };
        let draft = self.enter_scope(id)?;
        let mut keywords = Keywords {
            values: Vec::new(),
            has_default: json.get("default").is_some(),
            is_connect_bytes: json.get("connect.type").and_then(Json::as_str) == Some("bytes"),
        };
        let is_only_reference = draft <= Draft::V7 && json.get("$ref").is_some();
        for (keyword, value) in members {
            let Some(takes) = Takes::of(keyword, draft) else { continue };
            if is_only_reference && keyword != "$ref" && takes != Takes::Definitions {
                continue;
            }
            match takes.check(value) {
                Ok(()) => self.keyword(id, keyword, takes, value, &mut keywords)?,
                Err(expected) => self.reject(id, keyword, &format!("must be {expected}")),
            }
        }
        self.nodes[id].keywords = Arc::new(keywords);
        let shape = self.shape(id)?;
        self.set_shape(id, shape);
        Ok(())
    }

    /// Applies `$schema`, and registers `$id` and anchors.
    fn enter_scope(&mut self, id: NodeId) -> Result<Draft, Error> {
        let Source { json, scope, .. } = &mut self.sources[id];
        let text = |keyword| json.get(keyword).and_then(Json::as_str).unwrap_or("");
        scope.draft = declared_draft(json).unwrap_or(scope.draft);
        let (document, fragment) =
            uri::split(text(if scope.draft == Draft::V4 { "id" } else { "$id" }));
        if !document.is_empty() {
            let base = checked_uri(&scope.base, document)?;
            if *base != *scope.base {
                (scope.base, scope.resource) = (base.as_str().into(), id);
                self.names.entry(base).or_insert(id);
            }
        }
        for anchor in [fragment, text("$anchor"), text("$dynamicAnchor")] {
            if !anchor.is_empty() {
                self.names.insert(format!("{}#{anchor}", scope.resource), id);
            }
        }
        Ok(scope.draft)
    }

    fn keyword(
        &mut self,
        id: NodeId,
        keyword: &str,
        takes: Takes,
        json: &'a Json,
        out: &mut Keywords,
    ) -> Result<(), Error> {
        let value = match (takes, json) {
            _ if matches!(keyword, "default" | "title" | "description") => return Ok(()),
            (Takes::Anything, _) => self.values(vec![canonical(json)])?,
            (Takes::Array, _) => self.values(set(json, canonical))?,
            (Takes::Strings | Takes::Types, _) => Value::Set(set(json, string)),
            (Takes::Schemas | Takes::SchemaOrSchemas, Json::Array(items)) => {
                let (mut list, mut seen) = (Vec::new(), SortedSet::new());
                let is_set = keyword.ends_with("Of") && items.len() > 1;
                for (at, item) in items.iter().enumerate() {
                    if !is_set || seen.insert(self.combined_text(item)?) {
                        list.push(self.child(id, keyword, &at.to_string(), item)?);
                    }
                }
                Value::List(list)
            }
            (Takes::Schema | Takes::SchemaOrSchemas, _) => {
                Value::Schema(self.child(id, keyword, "", json)?)
            }
            (_, Json::Object(members)) => {
                let mut members: Vec<_> = members.iter().collect();
                if keyword != "patternProperties" {
                    members.sort_by(|a, b| a.0.cmp(&b.0));
                }
                let (mut named, mut sets) = (Vec::new(), Vec::new());
                for (name, member) in members {
                    if is_schema(member) {
                        named.push((name.clone(), self.child(id, keyword, name, member)?));
                    } else if takes != Takes::Definitions {
                        sets.push((name.clone(), set(member, string)));
                    }
                }
                if !sets.is_empty() {
                    out.values.push(("dependentRequired".to_owned(), Value::NamedSets(sets)));
                }
                Value::Named(named)
            }
            _ => Value::Scalar(json.clone()),
        };
        let Source { json: parent, scope, .. } = &self.sources[id];
        let name = match keyword {
            "definitions" | "$defs" => return Ok(()),
            "dependencies" => "dependentSchemas",
            "items" if json.as_array().is_some() => "prefixItems",
            "items" if scope.draft == Draft::V2020 && parent.get("prefixItems").is_some() => {
                "additionalItems"
            }
            _ => keyword,
        };
        out.values.push((name.to_owned(), value));
        Ok(())
    }

    fn values(&mut self, texts: Vec<String>) -> Result<Value, Error> {
        let bytes = texts.iter().map(String::len).sum();
        self.value_bytes_left = self.value_bytes_left.checked_sub(bytes).ok_or_else(|| {
            Error::too_large(format!(
                "the values of const and enum exceed the limit of {MAX_VALUE_GROWTH} times the \
                 schema's size; remove each $ref that points into them"
            ))
        })?;
        Ok(Value::Set(texts))
    }

    fn combined_text(&mut self, subschema: &Json) -> Result<String, Error> {
        let text = subschema.to_string();
        self.combined_bytes += text.len();
        if self.combined_bytes > MAX_COMBINED_BYTES {
            return Err(Error::too_large(format!(
                "counted at each level, allOf, anyOf and oneOf exceed the limit of \
                 {MAX_COMBINED_BYTES} bytes; move their subschemas to definitions"
            )));
        }
        Ok(text)
    }

    fn shape(&mut self, id: NodeId) -> Result<Shape, Error> {
        let keywords = Arc::clone(&self.nodes[id].keywords);
        let mut parts = Vec::new();
        if keywords.get("type").is_some() {
            let types = keywords.set("type").iter().filter_map(|name| Type::from_name(name));
            let any = self.combine(id, "anyOf", types.map(Shape::Type).collect())?;
            parts.push(any);
        } else {
            for of in Type::ALL {
                if keywords.values.iter().any(|(keyword, _)| implied_type(keyword) == Some(of)) {
                    parts.push(Shape::Type(of));
                }
            }
        }
        for keyword in [
            "enum",
            "const",
            "allOf",
            "anyOf",
            "oneOf",
            "not",
            "if",
            "$ref",
            "$recursiveRef",
            "$dynamicRef",
        ] {
            parts.push(match keywords.get(keyword) {
                Some(Value::Set(_)) => Shape::Values(keyword),
                Some(Value::List(list)) => Shape::Combined(keyword, list.clone()),
                Some(Value::Schema(inner)) if keyword == "not" => Shape::Not(*inner),
                Some(Value::Schema(_)) => Shape::Conditional,
                Some(Value::Scalar(target)) => Shape::Unresolved(string(target)),
                _ => continue,
            });
        }
        if parts.is_empty() { Ok(Shape::Anything) } else { self.combine(id, "allOf", parts) }
    }

    fn combine(
        &mut self,
        id: NodeId,
        keyword: &'static str,
        mut parts: Vec<Shape>,
    ) -> Result<Shape, Error> {
        if parts.len() == 1 {
            return Ok(parts.remove(0));
        }
        let mut list = Vec::new();
        for shape in parts {
            let Source { json, scope, path, .. } = &self.sources[id];
            let part = self.add(json, scope.clone(), path.clone())?;
            self.nodes[part].keywords = Arc::clone(&self.nodes[id].keywords);
            self.set_shape(part, shape);
            self.sources[id].uses.push(part);
            list.push(part);
        }
        Ok(Shape::Combined(keyword, list))
    }

    fn set_shape(&mut self, id: NodeId, shape: Shape) {
        if let Shape::Unresolved(target) = &shape {
            self.references.push((id, target.clone()));
        }
        self.nodes[id].shape = shape;
    }

    fn link(&mut self, id: NodeId, target: &str) -> Result<(), Error> {
        if let Some((json, resource)) = self.find(id, target) {
            let found =
                self.enqueue(json, self.sources[resource].scope.clone(), uri::shorten(target))?;
            self.nodes[id].shape = Shape::Reference(found);
            self.sources[id].uses.push(found);
        } else if Draft::from_uri(uri::split(target).0).is_none() {
            let reason = format!(
                "names {:?}, which is neither in the schema nor in its references; the registry \
                 fetches nothing, so register it and add it to \"references\"",
                uri::shorten(target)
            );
            self.reject(id, "$ref", &reason);
        }
        Ok(())
    }

    /// The target of a reference, and the resource that it lies in.
    fn find(&mut self, id: NodeId, target: &str) -> Option<(&'a Json, NodeId)> {
        let (document, fragment) = uri::split(target);
        let scope = &self.sources[id].scope;
        let resource = if document.is_empty() {
            scope.resource
        } else {
            // A dependency's name is absolute, the text of the `$ref`, or relative to the root.
            let absolute = uri::resolve(&scope.base, document);
            let root = &self.sources[0].scope.base;
            let folder = root.trim_end_matches(|c| c != '/');
            let by_name = |name: &str| self.names.get(name).copied();
            by_name(&absolute)
                .or_else(|| by_name(&uri::resolve("", document)))
                .or_else(|| by_name(absolute.strip_prefix(folder)?))?
        };
        if !fragment.is_empty() && !fragment.starts_with('/') {
            let anchor = self.names.get(&format!("{resource}#{fragment}"))?;
            return Some((self.sources[*anchor].json, resource));
        }
        // Generators give subschemas an `$id`, and still mean the whole document by `#`.
        let resources = [resource, if document.is_empty() { 0 } else { resource }];
        resources
            .into_iter()
            .find_map(|resource| Some((self.follow(resource, fragment)?, resource)))
    }

    fn follow(&mut self, resource: NodeId, pointer: &str) -> Option<&'a Json> {
        let mut json = self.sources[resource].json;
        for key in pointer.split('/').skip(1).map(uri::pointer_key) {
            json = match json {
                Json::Object(members) => {
                    let index = || members.iter().map(|(name, _)| name.clone()).zip(0..).collect();
                    &members[*self.members.entry(json).or_insert_with(index).get(&key)?].1
                }
                _ => json.as_array()?.get(key.parse::<usize>().ok()?)?,
            };
        }
        Some(json)
    }

    fn shorten_references(&mut self) {
        for id in 0..self.nodes.len() {
            let mut hops = 0;
            while let Shape::Reference(next) = self.nodes[id].shape
                && let Shape::Reference(further) = self.nodes[next].shape
            {
                hops += 1;
                self.nodes[id].shape = Shape::Reference(further);
                if hops == MAX_HOPS {
                    self.nodes[id].shape = Shape::Unresolved("$ref".to_owned());
                    let reason =
                        format!("is circular, or starts a chain of over {MAX_HOPS} references");
                    self.reject(id, "$ref", &reason);
                }
            }
        }
    }

    /// Unused definitions may be invalid, as in Confluent.
    fn first_error(&mut self) -> Option<Error> {
        let mut unvisited = vec![0];
        while let Some(id) = unvisited.pop() {
            let source = &mut self.sources[id];
            if source.error.is_some() {
                return source.error.take();
            }
            unvisited.extend(mem::take(&mut source.uses).into_iter().rev());
        }
        None
    }
}

fn declared_draft(json: &Json) -> Option<Draft> {
    Draft::from_uri(json.get("$schema")?.as_str()?)
}

fn checked_uri(base: &str, relative: &str) -> Result<String, Error> {
    let uri = uri::resolve(base, relative);
    if uri.len() > MAX_URI_BYTES {
        return Err(Error::too_large(format!(
            "an $id or a reference's name has {} bytes; the limit is {MAX_URI_BYTES}",
            uri.len()
        )));
    }
    Ok(uri)
}

fn set(json: &Json, text: fn(&Json) -> String) -> Vec<String> {
    let mut set: Vec<_> =
        json.as_array().unwrap_or(slice::from_ref(json)).iter().map(text).collect();
    set.sort();
    set.dedup();
    set
}

fn string(json: &Json) -> String {
    json.as_str().unwrap_or_default().to_owned()
}

/// The same text for equal values.
fn canonical(json: &Json) -> String {
    let mut json = json.clone();
    json.sort_keys();
    decimal::rewrite(&mut json, Decimal::canonical_text);
    json.to_string()
}
