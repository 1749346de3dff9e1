//! The short JSON of Google's well-known types. A time that is out of range stays an object.

use jiff::SignedDuration;
use jiff::civil::DateTime;

use crate::Error;
use crate::avro::read_timestamp;
use crate::json::Json;
use crate::protobuf::limits::excerpt;

/// Every JSON value already has a meaning for these types, so none is left for such members.
pub(super) fn check(name: &str, members: &[(String, Json)]) -> Result<(), Error> {
    let Some("Value" | "Struct" | "ListValue") = name.strip_prefix(PACKAGE) else { return Ok(()) };
    let what = match members.last() {
        Some((key, _)) if key == super::UNKNOWN => "unknown fields",
        Some((key, Json::String(word))) if key == "number_value" => excerpt(word),
        _ => return Ok(()),
    };
    Err(Error::new(format!("a {name} with {what} has no JSON form")))
}

/// `members` are the members of a message of the type `name`.
pub(super) fn shorten(name: &str, mut members: Vec<(String, Json)>) -> Json {
    let name = name.strip_prefix(PACKAGE).unwrap_or_default();
    match (name, members.first().map(|first| first.0.as_str())) {
        ("Value", None | Some("null_value")) => Json::Null,
        ("Value", _) | ("Struct", Some("fields")) | ("ListValue", Some("values")) => {
            members.swap_remove(0).1
        }
        (_, Some("value")) if is_wrapper(name) && members.len() == 1 => members.swap_remove(0).1,
        ("Timestamp" | "Duration", Some("seconds")) if members.len() == 2 => {
            let format = if name == "Timestamp" { format_timestamp } else { format_duration };
            let parts = members[0].1.as_i64().zip(members[1].1.as_i64());
            parts
                .and_then(|(seconds, nanos)| format(seconds, nanos))
                .map_or(Json::Object(members), Json::String)
        }
        _ => Json::Object(members),
    }
}

/// The inverse of [`shorten`].
pub(super) fn expand(name: &str, json: Json) -> Result<Json, Error> {
    let name = name.strip_prefix(PACKAGE).unwrap_or_default();
    let number = |key: &str, value: i64| (key.to_owned(), Json::Number(value.to_string()));
    let key = match (name, &json) {
        ("Timestamp" | "Duration", Json::String(text)) => {
            let (parsed, example) = match name {
                "Timestamp" => (read_timestamp(text, 9, false), "2024-01-31T12:00:00Z"),
                _ => (parse_duration(text), "1.5s"),
            };
            let (seconds, nanos) = parsed.ok_or_else(|| {
                Error::new(format!(
                    "expected a {name} such as {example:?}, but found {:?}",
                    excerpt(text)
                ))
            })?;
            return Ok(Json::Object(vec![number("seconds", seconds), number("nanos", nanos)]));
        }
        ("Timestamp" | "Duration", Json::Number(text)) => {
            let example = if name == "Timestamp" { "2024-01-31T12:00:00Z" } else { "1.5s" };
            return Err(Error::new(format!(
                "expected a {name} such as {example:?}, but found the number {}, whose unit is \
                 unknown",
                excerpt(text)
            )));
        }
        ("FieldMask", Json::String(text)) => {
            return Ok(Json::Object(vec![("paths".to_owned(), field_paths(text))]));
        }
        ("Value", Json::Null) => return Ok(Json::Object(vec![number("null_value", 0)])),
        ("Value", Json::Bool(_)) => "bool_value",
        ("Value", Json::Number(_)) => "number_value",
        ("Value", Json::String(_)) => "string_value",
        ("Value", Json::Array(_)) => "list_value",
        ("Value", Json::Object(_)) => "struct_value",
        ("Struct", _) => "fields",
        ("ListValue", _) => "values",
        (_, Json::Bool(_) | Json::Number(_) | Json::String(_)) if is_wrapper(name) => "value",
        _ => return Ok(json),
    };
    Ok(Json::Object(vec![(key.to_owned(), json)]))
}

/// Whether an `Any` has a message of this type in its member `value`, instead of its fields.
pub(super) fn has_own_form(name: &str) -> bool {
    let name = name.strip_prefix(PACKAGE).unwrap_or_default();
    let others = ["Any", "Timestamp", "Duration", "FieldMask", "Struct", "Value", "ListValue"];
    is_wrapper(name) || others.contains(&name)
}

fn is_wrapper(name: &str) -> bool {
    let wrapped =
        ["Double", "Float", "Int64", "UInt64", "Int32", "UInt32", "Bool", "String", "Bytes"];
    name.strip_suffix("Value").is_some_and(|name| wrapped.contains(&name))
}

fn format_timestamp(seconds: i64, nanos: i64) -> Option<String> {
    // A `Timestamp` of jiff ends a day before the year 9999 does.
    const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
    let time = EPOCH.checked_add(SignedDuration::from_secs(seconds)).ok()?;
    let fraction = fraction(nanos.try_into().ok()?)?;
    (time.year() >= 1).then(|| format!("{time}{fraction}Z"))
}

/// In JSON the paths are in camel case, and joined by commas.
fn field_paths(text: &str) -> Json {
    let mut names = String::new();
    for c in text.chars() {
        names.extend(c.is_ascii_uppercase().then_some('_'));
        names.push(c.to_ascii_lowercase());
    }
    let paths = names.split(',').map(str::trim).filter(|path| !path.is_empty());
    Json::Array(paths.map(|path| Json::String(path.to_owned())).collect())
}

fn format_duration(seconds: i64, nanos: i64) -> Option<String> {
    let sign = if seconds < 0 || nanos < 0 { "-" } else { "" };
    let text = format!("{sign}{}{}s", seconds.checked_abs()?, fraction(nanos.unsigned_abs())?);
    (seconds.signum() * nanos.signum() >= 0).then_some(text)
}

fn parse_duration(text: &str) -> Option<(i64, i64)> {
    let text = text.strip_suffix('s')?;
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    if fraction.len() > 9 || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let nanos: i64 = format!("{fraction:0<9}").parse().ok()?;
    Some((seconds.parse().ok()?, if text.starts_with('-') { -nanos } else { nanos }))
}

/// With 0, 3, 6 or 9 digits.
fn fraction(nanos: u64) -> Option<String> {
    (nanos < 1_000_000_000)
        .then(|| format!(".{nanos:09}").trim_end_matches("000").trim_end_matches('.').to_owned())
}

const PACKAGE: &str = "google.protobuf.";
