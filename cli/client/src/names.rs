//! Topics chosen by a pattern.

use anyhow::{Context, Result};
use regex::Regex;

/// Compiles a regular expression that must match the whole name.
pub fn whole(pattern: &str) -> Result<Regex> {
    Regex::new(&format!("^(?:{pattern})$"))
        .with_context(|| format!("{pattern:?} is not a regular expression"))
}

/// Compiles a topic list in the syntax of Kafka's tools: see [`alternatives`].
pub fn include_list(text: &str) -> Result<Regex> {
    whole(&alternatives(text))
}

/// Joins a comma-separated list of regular expressions into one. Spaces and quotes are ignored.
pub fn alternatives(text: &str) -> String {
    let text: String = text.chars().filter(|c| !matches!(c, ' ' | '"' | '\'')).collect();
    text.replace(',', "|")
}

#[cfg(test)]
mod tests {
    use super::include_list;

    #[test]
    fn lists_are_of_whole_names() {
        let list = include_list("'a.*, b'").expect("a pattern");
        assert!(list.is_match("abc") && list.is_match("b") && !list.is_match("bc"));
        assert!(include_list("a(*").is_err());
    }
}
