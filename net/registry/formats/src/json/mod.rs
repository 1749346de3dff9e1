//! JSON that keeps the order of keys and the digits of numbers, which are part of a schema's
//! identity. The features of `serde_json` for that would change all other JSON in the binary.

mod parse;

use std::fmt::{self, Write};

use crate::Error;

/// How deep arrays and objects may be nested.
pub const MAX_DEPTH: usize = 256;
/// Deeper values stay on one line, or their spaces could take hundreds of times their size.
const MAX_INDENT: usize = 32;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Json {
    #[default]
    Null,
    Bool(bool),
    /// The number as it was written.
    Number(String),
    String(String),
    Array(Vec<Self>),
    Object(Vec<(String, Self)>),
}

impl Json {
    /// Parses RFC 8259. A repeated key keeps its first place and its last value, as in Java.
    pub fn parse(text: &str) -> Result<Self, Error> {
        parse::document(text)
    }

    /// Searches an object's members one by one.
    pub fn get(&self, key: &str) -> Option<&Self> {
        self.as_object()?.iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    /// `None` for a number with a fraction or an exponent.
    pub fn as_i64(&self) -> Option<i64> {
        if let Self::Number(digits) = self { digits.parse().ok() } else { None }
    }

    pub fn as_f64(&self) -> Option<f64> {
        if let Self::Number(digits) = self { digits.parse().ok() } else { None }
    }

    pub fn as_bool(&self) -> Option<bool> {
        if let Self::Bool(value) = self { Some(*value) } else { None }
    }

    pub fn as_array(&self) -> Option<&[Self]> {
        if let Self::Array(items) = self { Some(items) } else { None }
    }

    pub fn as_object(&self) -> Option<&[(String, Self)]> {
        if let Self::Object(members) = self { Some(members) } else { None }
    }

    /// Sorts the keys of all objects by UTF-16 code units, as Java does.
    pub fn sort_keys(&mut self) {
        match self {
            Self::Array(items) => items.iter_mut().for_each(Self::sort_keys),
            Self::Object(members) => {
                members.sort_by(|a, b| a.0.encode_utf16().cmp(b.0.encode_utf16()));
                members.iter_mut().for_each(|(_, value)| value.sort_keys());
            }
            _ => {}
        }
    }

    /// With a line for each member, indented by two spaces.
    pub fn pretty(&self) -> String {
        let mut out = String::new();
        self.print(Some(0), &mut out);
        out
    }

    /// Appends the compact text.
    pub fn write(&self, out: &mut String) {
        self.print(None, out);
    }

    fn print(&self, indent: Option<usize>, out: &mut String) {
        let indent = indent.filter(|levels| *levels < MAX_INDENT);
        let inner = indent.map(|levels| levels + 1);
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Self::Number(digits) => out.push_str(digits),
            Self::String(text) => quote(text, out),
            Self::Array(items) if items.is_empty() => out.push_str("[]"),
            Self::Object(members) if members.is_empty() => out.push_str("{}"),
            Self::Array(items) => {
                for (at, item) in items.iter().enumerate() {
                    out.push(if at == 0 { '[' } else { ',' });
                    new_line(inner, out);
                    item.print(inner, out);
                }
                new_line(indent, out);
                out.push(']');
            }
            Self::Object(members) => {
                for (at, (key, value)) in members.iter().enumerate() {
                    out.push(if at == 0 { '{' } else { ',' });
                    new_line(inner, out);
                    quote(key, out);
                    out.push_str(if indent.is_some() { ": " } else { ":" });
                    value.print(inner, out);
                }
                new_line(indent, out);
                out.push('}');
            }
        }
    }
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = String::new();
        self.write(&mut out);
        f.write_str(&out)
    }
}

fn new_line(indent: Option<usize>, out: &mut String) {
    if let Some(levels) = indent {
        out.push('\n');
        (0..levels).for_each(|_| out.push_str("  "));
    }
}

/// Appends a string in quotes, with the escapes that Confluent writes: GUIDs and compaction
/// depend on the bytes.
pub fn quote(text: &str, out: &mut String) {
    out.reserve(text.len() + 2);
    out.push('"');
    let mut start = 0;
    for (at, byte) in text.bytes().enumerate() {
        let escape = match byte {
            b'"' => "\\\"",
            b'\\' => "\\\\",
            0x20.. => continue,
            b'\n' => "\\n",
            b'\r' => "\\r",
            b'\t' => "\\t",
            0x08 => "\\b",
            0x0c => "\\f",
            _ => "",
        };
        out.push_str(&text[start..at]);
        out.push_str(escape);
        if escape.is_empty() {
            let _ = write!(out, "\\u{byte:04X}");
        }
        start = at + 1;
    }
    out.push_str(&text[start..]);
    out.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_and_layout_are_printed_in_one_way() {
        let json = Json::parse(r#" {"b": ["\ud83d\ude00\ud83d\u001f\/"], "a": {}} "#).unwrap();
        assert_eq!(json.to_string(), "{\"b\":[\"\u{1f600}\u{fffd}\\u001F/\"],\"a\":{}}");
        assert_eq!(Json::parse(r#"{"a":[1]}"#).unwrap().pretty(), "{\n  \"a\": [\n    1\n  ]\n}");
    }

    #[test]
    fn a_repeated_key_keeps_its_place_and_takes_the_last_value() {
        let members =
            |value| (0..40).map(|key| format!("\"{key}\":{value}")).collect::<Vec<_>>().join(",");
        let json = Json::parse(&format!("{{{},{}}}", members(1), members(2))).unwrap();
        assert_eq!(json.to_string(), format!("{{{}}}", members(2)));
    }

    #[test]
    fn invalid_text_is_rejected_with_its_position() {
        for text in
            ["", "01", "1.", "-", "1e", "[1,]", "[,1]", "{\"a\":1,}", "\"\n\"", "\"\\é\"", "nul"]
        {
            assert!(Json::parse(text).is_err(), "{text}");
        }
        let message = Json::parse("[\n\"é\" x").unwrap_err().message;
        assert_eq!(message, "invalid JSON at line 2, column 5: expected ',' or ']', found 'x'");
    }
}

#[cfg(test)]
mod fuzz {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::Json;

    const TOKENS: &[&str] = &[
        "[", "]", "{", "}", "\"a\":", ",", "\"", "\\", "\\ud83d", "é", "0", "-1", ".", "e", "null",
    ];

    proptest! {
        #[test]
        fn what_parses_survives_printing(tokens in vec(select(TOKENS), 0..8)) {
            if let Ok(json) = Json::parse(&tokens.concat()) {
                prop_assert_eq!(Json::parse(&json.pretty()), Ok(json));
            }
        }

        #[test]
        fn any_string_survives_quoting(text in vec(any::<char>(), 0..20)) {
            let json = Json::String(text.into_iter().collect());
            prop_assert_eq!(Json::parse(&json.to_string()), Ok(json));
        }
    }
}
