//! Subscriptions by RE2-style regular expression. Matching time grows only with the length of the
//! topic name, whatever the expression. Compiling and matching can still take long, so no core may do either.

use regex::bytes::{Regex, RegexBuilder};

/// A compiled subscription expression. It must match the whole topic name.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// # Errors
    /// The expression is invalid, too long, or needs too much memory.
    pub fn new(text: &str) -> Result<Self, PatternError> {
        if text.len() > TEXT_LEN_MAX {
            let len = text.len();
            return Err(PatternError(format!(
                "it has {len} bytes, and {TEXT_LEN_MAX} at most fit"
            )));
        }
        let text = unquoted(text);
        // Compile the pattern alone first, so that unbalanced parentheses cannot escape the anchoring group.
        let whole = |unicode| {
            if unicode || sets_flag(&text, 'u') {
                check_classes(&text)?;
            }
            let anchored = |_| compile(&format!(r"\A(?:{text})\z"), unicode);
            compile(&text, unicode).and_then(anchored).map_err(|error| PatternError::of(&error))
        };
        // Classes such as \w are ASCII as in RE2; others, such as \pL, need all of Unicode.
        whole(false).or_else(|_| whole(true)).map(Self)
    }

    /// Whether the expression matches the topic name.
    #[must_use]
    pub fn matches(&self, topic: &str) -> bool {
        self.0.is_match(topic.as_bytes())
    }
}

/// Why a regular expression is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PatternError(String);

impl PatternError {
    /// Keeps only the last line of the regex error, which states the problem. The lines before it
    /// show the expression and a position.
    fn of(error: &regex::Error) -> Self {
        let text = error.to_string();
        let last = text.lines().last().unwrap_or_default();
        let last = last.strip_prefix("error: ").unwrap_or(last);
        Self(last.trim_end_matches('.').to_owned())
    }
}

/// Limits the work on Unicode's classes, which is done before the limit on the compiled size applies. To ignore
/// case, the compiler visits every character of each class. The count errs on the high side.
fn check_classes(text: &str) -> Result<(), PatternError> {
    let count = |starts: &[&str]| starts.iter().map(|it| text.matches(it).count()).sum::<usize>();
    let named = count(&[r"\p", r"\P", r"\w", r"\W", r"\d", r"\D", r"\s", r"\S"]);
    let (classes, limit, remedy) = match sets_flag(text, 'i') {
        true => (named + count(&["[", "&&", "--", "~~"]), FOLDED_CLASSES_MAX, "do not ignore case"),
        false => (named, CLASSES_MAX, "use fewer"),
    };
    if classes <= limit {
        return Ok(());
    }
    Err(PatternError(format!(
        "it needs Unicode and has {classes} character classes, and the limit is {limit}; {remedy}"
    )))
}

/// Whether the text may set or clear the flag, as `(?i)` and `(?s-i:…)` do for `i`.
fn sets_flag(text: &str, flag: char) -> bool {
    text.split('?').skip(1).any(|rest| {
        let end = rest.find(|it: char| !"imsxuUR-".contains(it)).unwrap_or(rest.len());
        rest[..end].contains(flag) && rest[end..].starts_with([')', ':'])
    })
}

fn compile(text: &str, unicode: bool) -> Result<Regex, regex::Error> {
    RegexBuilder::new(text)
        .unicode(unicode)
        .size_limit(COMPILED_BYTES_MAX)
        .dfa_size_limit(COMPILED_BYTES_MAX)
        .build()
}

/// Rewrites RE2's literal sections `\Q…\E` as escaped text. The closing `\E` may be missing.
fn unquoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        let (before, escape) = rest.split_at(at);
        out.push_str(before);
        match escape.strip_prefix(r"\Q") {
            Some(quoted) => {
                let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
                out.push_str(&regex::escape(literal));
                rest = after;
            }
            None => {
                let len = 1 + escape[1..].chars().next().map_or(0, char::len_utf8);
                out.push_str(&escape[..len]);
                rest = &escape[len..];
            }
        }
    }
    out.push_str(rest);
    out
}

/// The maximum length of an expression: enough for some hundred topic names.
const TEXT_LEN_MAX: usize = 32_000;
const CLASSES_MAX: usize = 1000;
/// Each may have a million characters.
const FOLDED_CLASSES_MAX: usize = 16;
/// The maximum size of a compiled expression. Real ones take a few kilobytes.
const COMPILED_BYTES_MAX: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(pattern: &str, topic: &str) -> bool {
        Pattern::new(pattern).expect("valid").matches(topic)
    }

    #[test]
    fn names_match_as_a_whole() {
        assert!(matches("a|ab", "ab"));
        assert!(matches("foo-.*", "foo-1"));
        assert!(!matches("foo", "foo-1"));
        assert!(!matches("foo", "a-foo"));
        assert!(matches("", ""));
        assert!(!matches("", "a"));
    }

    #[test]
    fn quotations_are_literal() {
        assert!(matches(r"\Qa.b\E.*", "a.bc"));
        assert!(!matches(r"\Qa.b\E", "axb"));
        assert!(matches(r"\Qa.b", "a.b"));
        assert!(matches(r"a\\Q", r"a\Q"));
    }

    #[test]
    fn character_classes_are_ascii_by_default() {
        assert!(matches(r"\w+", "abc_1"));
        assert!(!matches(r"\w", "ä"));
        assert!(matches(r"\pL+", "abc"));
    }

    #[test]
    fn invalid_expressions_are_rejected() {
        let long = "a".repeat(TEXT_LEN_MAX + 1);
        let bombs = ["((a{100}){100}){100}", r"(?:\pL{500}){500}", &long];
        for bad in ["(", "a)(?:b", "[", r"(?P<a>x)(?P=a)", "(?=a)", r"\1", "(?x)a #", "*"] {
            assert!(Pattern::new(bad).is_err(), "{bad}");
        }
        for bomb in bombs {
            assert!(Pattern::new(bomb).is_err());
        }
    }

    #[test]
    fn only_a_few_of_unicodes_classes_may_ignore_case() {
        for class in [r"\p{Any}", r"[\x{100}-\x{10FFFF}]", r"[^é]"] {
            for flags in ["(?i)", "(?ui)", "(?x)( ?s-m:a)( ?i)"] {
                let error = Pattern::new(&(flags.to_owned() + &class.repeat(40))).expect_err(class);
                assert!(error.to_string().contains("40 character classes, and the limit is 16"));
            }
        }
        assert!(Pattern::new(&r"\pL{0}".repeat(CLASSES_MAX + 1)).is_err());
        assert!(matches(r"(?i)ä\p{Lu}", "Äb"));
        assert!(matches(&("(?i)".to_owned() + &r"[a-z]\d".repeat(40)), &"A1".repeat(40)));
    }

    #[test]
    fn the_error_names_the_problem() {
        let message = |text: &str| Pattern::new(text).expect_err("invalid").to_string();
        assert_eq!(message("a("), "unclosed group");
        assert_eq!(message(r"\1"), "backreferences are not supported");
    }

    #[test]
    fn time_does_not_explode() {
        let topic = "a".repeat(249);
        assert!(!matches("(a*)*b", &topic));
        assert!(!matches("(a|aa)+b", &topic));
    }
}
