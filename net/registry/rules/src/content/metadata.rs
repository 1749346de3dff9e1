//! A schema's metadata and rules. The registry stores and compares them, and only clients act on them.

use lean::SortedMap;
use md5::{Digest, Md5};
use registry_formats::json::Json;

use crate::error::{Error, Result};
use crate::object::{Object, field, fields};

pub(crate) const EMPTY: &str = "{}";
/// A property in which Confluent's registry repeats the version's number.
const VERSION: &str = "confluent:version";
/// Searching the text for more properties would take longer than parsing it.
const SEARCHED_PROPERTIES_MAX: usize = 16;

/// Prints metadata sorted and without empty parts, so that equal metadata has equal text.
pub(super) fn read(json: &Json) -> Result<String> {
    print(json).ok_or_else(|| {
        Error::invalid_schema(
            "in \"metadata\", \"properties\" must map names to strings, and \"tags\" paths to lists",
        )
    })
}

/// Whether the two texts of metadata are equal apart from the version's number.
pub(crate) fn is_same(a: Option<&str>, b: Option<&str>) -> bool {
    with_version(a.unwrap_or(EMPTY), None) == with_version(b.unwrap_or(EMPTY), None)
}

/// Whether the metadata has properties, and all of `wanted` among them.
pub(crate) fn has_properties(metadata: &str, wanted: &SortedMap<String, String>) -> bool {
    // A subject may have thousands of versions, and parsing is slow. So the text is searched first.
    let is_in_text = |(name, value): (&String, &String)| {
        let [name, value] = [name, value].map(|it| Json::String(it.clone()));
        metadata.contains(&format!("{name}:{value}"))
    };
    if !wanted.iter().take(SEARCHED_PROPERTIES_MAX).all(is_in_text) {
        return false;
    }
    #[cfg(test)]
    tests::PARSED.set(tests::PARSED.get() + 1);
    let Ok(metadata) = Json::parse(metadata) else { return false };
    let is_wanted = |(name, value): &&(String, Json)| {
        wanted.get(name).is_some_and(|it| Some(it.as_str()) == value.as_str())
    };
    let properties = metadata.get("properties").map(fields);
    properties.is_some_and(|it| it.iter().filter(is_wanted).count() == wanted.len())
}

/// Replaces or removes the version's number, if there is one.
pub(crate) fn with_version(metadata: &str, version: Option<i32>) -> String {
    if metadata.contains(VERSION)
        && let Ok(Json::Object(mut parts)) = Json::parse(metadata)
        && let Some((_, Json::Object(properties))) =
            parts.iter_mut().find(|it| it.0 == "properties")
        && let Some((_, value)) = properties.iter_mut().find(|it| it.0 == VERSION)
    {
        *value = version.map_or(Json::Null, |version| Json::String(version.to_string()));
        return print(&Json::Object(parts)).expect("it was printed before");
    }
    metadata.to_owned()
}

pub(super) fn hash(metadata: Option<&str>, md5: &mut Md5) {
    let Some(Ok(metadata)) = metadata.map(Json::parse) else { return };
    md5.update([1]);
    hash_fields(&metadata, "tags properties sensitive", md5);
}

pub(super) fn hash_rules(rules: Option<&str>, md5: &mut Md5) {
    let Some(Ok(rules)) = rules.map(Json::parse) else { return };
    md5.update([1]);
    for list in ["migrationRules", "domainRules", "encodingRules"] {
        for rule in rules.get(list).and_then(Json::as_array).unwrap_or_default() {
            let names = "name doc kind mode type tags params expr onSuccess onFailure disabled";
            hash_fields(rule, names, md5);
        }
    }
    hash_fields(&rules, "enableAt", md5);
}

fn hash_fields(object: &Json, names: &str, md5: &mut Md5) {
    names.split(' ').filter_map(|name| object.get(name)).for_each(|value| hash_value(value, md5));
}

fn hash_value(value: &Json, md5: &mut Md5) {
    match value {
        Json::String(text) => md5.update(text.as_bytes()),
        Json::Bool(true) => md5.update([1]),
        Json::Array(items) => items.iter().for_each(|item| hash_value(item, md5)),
        _ => {
            for (name, value) in fields(value) {
                md5.update(name.as_bytes());
                hash_value(value, md5);
            }
        }
    }
}

fn print(json: &Json) -> Option<String> {
    json.as_object()?;
    let mut out = Object::new();
    for (name, read) in [("tags", string_set as fn(&Json) -> _), ("properties", string)] {
        let Some(map) = field(json, name) else { continue };
        let mut entries = Vec::new();
        for (key, value) in map.as_object()? {
            if !matches!(value, Json::Null) {
                entries.push((key.clone(), read(value)?));
            }
        }
        if !entries.is_empty() {
            let mut map = Json::Object(entries);
            map.sort_keys();
            out.raw(name, &map);
        }
    }
    if let Some(names) = field(json, "sensitive") {
        out.raw("sensitive", &string_set(names)?);
    }
    Some(out.end())
}

fn string(value: &Json) -> Option<Json> {
    match value {
        Json::String(_) => Some(value.clone()),
        Json::Number(_) | Json::Bool(_) => Some(Json::String(value.to_string())),
        _ => None,
    }
}

fn string_set(value: &Json) -> Option<Json> {
    let mut strings: Vec<Json> = value.as_array()?.iter().map(string).collect::<Option<_>>()?;
    strings.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
    strings.dedup();
    Some(Json::Array(strings))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    thread_local! {
        pub(super) static PARSED: Cell<usize> = const { Cell::new(0) };
    }

    #[test]
    fn a_search_parses_only_the_metadata_that_may_match() {
        let mut wanted = SortedMap::new();
        wanted.insert("a\"\u{e9}".to_owned(), "7".to_owned());
        let found = (0..100).filter(|number| {
            let sent = format!(r#"{{ "properties": {{ "a\"\u00e9": {number}, "b": "7" }} }}"#);
            has_properties(&read(&Json::parse(&sent).unwrap()).unwrap(), &wanted)
        });
        assert_eq!((found.collect::<Vec<_>>(), PARSED.get()), (vec![7], 1));
    }
}
