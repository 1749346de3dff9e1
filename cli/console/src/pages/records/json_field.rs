//! Selects values by a JSON field. It passes over the tokens once and builds no tree, which would
//! take many times the memory of the record, and would round its numbers.

use std::borrow::Cow;

use anyhow::{Result, ensure};

use super::value::token_length;

#[derive(Debug, Clone)]
pub(super) struct JsonField {
    /// With a dot in front of each name.
    path: String,
    /// Without a value to compare with, the field only has to exist.
    equals: Option<String>,
}

impl JsonField {
    pub(super) fn new(path: Option<&str>, equals: Option<&str>) -> Result<Option<Self>> {
        let Some(path) = path.map(str::trim) else {
            ensure!(equals.is_none(), "equals needs a field, such as customer.id");
            return Ok(None);
        };
        let size = path.len();
        ensure!(size <= PATH_MAX, "field has {size} bytes, and the limit is {PATH_MAX}");
        // JSONPath and jq begin a path like this.
        let names = path.strip_prefix("$.").or(path.strip_prefix('.')).unwrap_or(path);
        ensure!(
            !names.is_empty() && !names.contains('['),
            "field must be names with dots between them, but is '{path:.40}'. Leave out indexes: \
             items.id searches all items"
        );
        Ok(Some(Self { path: format!(".{names}"), equals: equals.map(str::to_owned) }))
    }

    pub(super) fn matches(&self, value: &[u8]) -> bool {
        let Ok(mut rest) = std::str::from_utf8(value) else { return false };
        let Some(first) = next_token(&mut rest) else { return false };
        self.find(first, &mut rest, &self.path, 0) == Some(true)
    }

    /// Searches the value that begins with the token `first`. `None` if it is not JSON.
    fn find(&self, first: &str, rest: &mut &str, path: &str, depth: usize) -> Option<bool> {
        let close = match first {
            _ if path.is_empty() && self.equals.is_none() => return Some(true),
            "{" | "[" if depth == DEPTH_MAX => return skip(first, rest).map(|()| false),
            "{" => "}",
            "[" => "]",
            _ if path.is_empty() => return Some(self.equals.as_deref()? == text_of(first)),
            _ => return Some(false),
        };
        loop {
            let (item, inner) = match next_token(rest)? {
                "," => continue,
                token if token == close => return Some(false),
                token if first == "[" => (token, Some(path)),
                name => {
                    next_token(rest).filter(|it| *it == ":")?;
                    (next_token(rest)?, below(path, &text_of(name)))
                }
            };
            let Some(inner) = inner else {
                skip(item, rest)?;
                continue;
            };
            if self.find(item, rest, inner, depth + 1)? {
                return Some(true);
            }
        }
    }
}

/// What is left of `path` inside the member `name`, which may have dots itself.
fn below<'a>(path: &'a str, name: &str) -> Option<&'a str> {
    path.strip_prefix('.')?.strip_prefix(name).filter(|it| it.is_empty() || it.starts_with('.'))
}

fn next_token<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let text: &'a str = rest.trim_ascii_start();
    let (token, after) = text.split_at(token_length(text)?);
    *rest = after;
    Some(token)
}

/// Passes over the value that begins with the token `first`.
fn skip(first: &str, rest: &mut &str) -> Option<()> {
    let mut open = usize::from(matches!(first, "{" | "["));
    while open > 0 {
        match next_token(rest)? {
            "{" | "[" => open += 1,
            "}" | "]" => open -= 1,
            _ => {}
        }
    }
    Some(())
}

/// The content of a string, and any other token as it is written.
pub(super) fn text_of(token: &str) -> Cow<'_, str> {
    match token.strip_circumfix('"', '"') {
        Some(text) if text.contains('\\') => {
            serde_json::from_str::<String>(token).map_or(Cow::Borrowed(text), Cow::Owned)
        }
        text => Cow::Borrowed(text.unwrap_or(token)),
    }
}

const PATH_MAX: usize = 256;
/// Each level takes a frame of the stack.
const DEPTH_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    fn has(value: &str, path: &str, equals: Option<&str>) -> bool {
        JsonField::new(Some(path), equals).expect("valid").expect("set").matches(value.as_bytes())
    }

    #[test]
    fn a_field_is_found_only_at_its_path() {
        let value = r#"{"note": "\"id\":1}", "old": {"id": 2}, "id": 9007199254740993, "a": {},
            "a.b": null, "items": [{"n": 3}, {"n": [4, "\u00fc"]}]}"#;
        for (path, equals) in
            [("id", "9007199254740993"), ("$.old.id", "2"), ("a.b", "null"), (".items.n", "ü")]
        {
            assert!(has(value, path, Some(equals)), "{path}");
        }
        for (path, equals) in [("id", "1"), ("id", "2"), ("id", "9007199254740992"), ("old", "2")] {
            assert!(!has(value, path, Some(equals)), "{path} {equals}");
        }
        let exist = ["old", "items.n", "n", "ids"].map(|path| has(value, path, None));
        assert_eq!(exist, [true, true, false, false]);
    }

    #[test]
    fn other_values_do_not_match() {
        for value in ["", "a", "\"a\"", "{\"a\"", "{\"a\" 1}", "{\"\\ü", &"[".repeat(100_000)] {
            assert!(!has(value, "a", None), "{value:.20}");
        }
    }
}
