//! `ssl.principal.mapping.rules`: maps a certificate's subject to a user name.
//!
//! ```text
//! RULE:^CN=([a-z]+),.*$/$1/L,DEFAULT      the first rule that matches the whole subject counts
//! ```

use std::iter::from_fn;

use fancy_regex::{Regex, RegexBuilder};

use super::pattern::{self, group_number};
use super::principal_check::respell;

/// The rules in order.
#[derive(Clone, Debug)]
pub struct PrincipalRules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    /// Uses the subject unchanged.
    Default,
    Replace {
        /// The anchored pattern, which decides whether the rule applies.
        whole: Box<Regex>,
        /// The pattern without anchors. As in Kafka, each of its matches is replaced.
        pattern: Box<Regex>,
        /// The replacement, in the syntax of `fancy_regex`.
        with: String,
        case: Case,
    },
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Case {
    Kept,
    Lower,
    Upper,
}

/// A malformed mapping rule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}; write DEFAULT or RULE:pattern/replacement/, then optionally L or U for the case")]
pub struct WrongRule(String);

impl PrincipalRules {
    /// Reads a list of rules.
    ///
    /// # Errors
    /// If a rule is malformed, or its pattern is not a valid regular expression.
    pub fn read(text: &str) -> Result<Self, WrongRule> {
        let mut rules = Vec::new();
        // Kafka ignores empty rules.
        let is_separator = |letter: char| letter == ',' || letter.is_whitespace();
        let mut rest = text.trim_matches(is_separator);
        while !rest.is_empty() {
            let (rule, behind) = match rest.strip_prefix("RULE:") {
                Some(rule) => replacing(rule)?,
                None => match rest.strip_prefix("DEFAULT") {
                    Some(behind) => (Rule::Default, behind),
                    None => return Err(WrongRule(format!("{rest} is not a rule"))),
                },
            };
            rules.push(rule);
            let behind = behind.trim_start();
            rest = match behind.strip_prefix(',') {
                Some(next) => next.trim_start_matches(is_separator),
                None if behind.is_empty() => behind,
                None => return Err(WrongRule(format!("unexpected {behind} after a rule"))),
            };
        }
        Ok(Self(rules))
    }

    /// Maps a subject to a user name; `None` if no rule matches, or one exceeds the backtracking
    /// limit. Trying the next rule then could give the client another user's name.
    #[must_use]
    pub fn apply(&self, subject: &str) -> Option<String> {
        for rule in &self.0 {
            let Rule::Replace { whole, pattern, with, case } = rule else {
                return Some(subject.to_owned());
            };
            if whole.is_match(subject).ok()? {
                return Some(case.apply(replace(pattern, subject, with, true)?));
            }
        }
        None
    }

    /// Whether `name` looks like what these rules produced before Odradek formatted subjects as Java does.
    /// The signs are an unescaped `=` or `#` that does not come from a rule's replacement, a string in
    /// hexadecimal, or a backslash that was meant as an escape in the rule.
    #[must_use]
    pub fn may_be_outdated(&self, name: &str) -> bool {
        let replacements = self.0.iter().filter_map(|rule| match rule {
            Rule::Default => None,
            Rule::Replace { with, .. } => Some(with),
        });
        let replacements: Vec<_> = replacements.collect();
        let is_suspect = |mark: char| {
            let is_bare = name.replace(&format!("\\{mark}"), "").contains(mark);
            match replacements.iter().any(|with| with.contains(mark)) {
                true => !is_bare && name.contains(mark),
                false => is_bare,
            }
        };
        !replacements.is_empty() && respell(name).is_none() && (is_suspect('=') || is_suspect('#'))
    }
}

impl Case {
    /// Reads an optional `L` or `U`. Also returns the remaining text.
    pub(crate) fn read(text: &str) -> (Self, &str) {
        match text.as_bytes().first() {
            Some(b'L') => (Self::Lower, &text[1..]),
            Some(b'U') => (Self::Upper, &text[1..]),
            _ => (Self::Kept, text),
        }
    }

    pub(crate) fn apply(self, name: String) -> String {
        match self {
            Self::Kept => name,
            Self::Lower => name.to_lowercase(),
            Self::Upper => name.to_uppercase(),
        }
    }
}

/// One of Java's regular expressions, with a limit on backtracking.
pub(crate) struct JavaRegex {
    /// Matches only a whole text.
    pub(crate) whole: Box<Regex>,
    /// Matches anywhere.
    pub(crate) pattern: Box<Regex>,
    /// The name of each capturing group, if it has one.
    pub(crate) groups: Vec<Option<String>>,
}

impl JavaRegex {
    pub(crate) fn compile(java: &str) -> Result<Self, String> {
        let wrong = |error: String| format!("{java} is not a valid pattern: {error}");
        let compile = |text: &str| {
            let built = RegexBuilder::new(text).backtrack_limit(BACKTRACKS_MAX).build();
            built.map(Box::new).map_err(|error| wrong(error.to_string()))
        };
        let translated = pattern::translate(java).map_err(wrong)?;
        let whole = compile(&format!("^(?:{})$", translated.text))?;
        Ok(Self { whole, pattern: compile(&translated.text)?, groups: translated.groups })
    }
}

/// Java's `replaceAll` if `is_global`, and else `replaceFirst`. Unlike that of `fancy_regex`, it
/// also finds an empty match right after another match.
pub(crate) fn replace(pattern: &Regex, text: &str, with: &str, is_global: bool) -> Option<String> {
    let (mut replaced, mut copied, mut from) = (String::new(), 0, Some(0));
    while let Some(start) = from
        && let Some(found) = pattern.captures_from_pos(text, start).ok()?
    {
        let range = found.get(0)?.range();
        replaced.push_str(&text[copied..range.start]);
        found.expand(with, &mut replaced);
        copied = range.end;
        from = match range.is_empty() {
            _ if !is_global => None,
            true => text[copied..].chars().next().map(|letter| copied + letter.len_utf8()),
            false => Some(copied),
        };
    }
    Some(replaced + &text[copied..])
}

/// Translates a Java replacement for `fancy_regex`. A backslash escapes the next character, and
/// a group number takes as many digits as still name a group. Kafka keeps a reference to a missing
/// group as text.
pub(crate) fn translate_replacement(
    java: &str,
    names: &[Option<String>],
) -> Result<String, String> {
    let groups = names.len();
    let digit = |letter: &char| letter.to_digit(10).map(|digit| digit as usize);
    let (mut with, mut letters) = (String::new(), java.chars().peekable());
    while let Some(letter) = letters.next() {
        match (letter, letters.peek().and_then(digit)) {
            ('\\', _) => match letters.next() {
                Some('$') => with.push_str("$$"),
                other => with.extend(other),
            },
            ('$', Some(first)) if first > groups => with.push_str("$$"),
            ('$', Some(_)) => {
                let mut group = 0;
                while let Some(longer) = letters.peek().and_then(digit).map(|it| group * 10 + it)
                    && longer <= groups
                {
                    group = longer;
                    letters.next();
                }
                with.push_str(&format!("${{{group}}}"));
            }
            ('$', None) => {
                let name: String = match letters.next_if_eq(&'{') {
                    Some(_) => letters.by_ref().take_while(|it| *it != '}').collect(),
                    None => from_fn(|| letters.next_if(|it| it.is_alphanumeric() || *it == '_'))
                        .collect(),
                };
                if name.is_empty() {
                    letters.next_if_eq(&'$');
                    with.push_str("$$");
                    continue;
                }
                let number = name.parse::<usize>().ok().filter(|number| *number <= groups);
                let group = number.map_or_else(|| group_number(names, &name), Ok)?;
                with.push_str(&format!("${{{group}}}"));
            }
            _ => with.push(letter),
        }
    }
    Ok(with)
}

/// Parses `pattern/replacement/` and its optional case flag. Returns the rule and the remaining
/// text.
fn replacing(text: &str) -> Result<(Rule, &str), WrongRule> {
    let incomplete = || WrongRule(format!("RULE:{text} needs two slashes"));
    let (pattern, rest) = until_slash(text).ok_or_else(incomplete)?;
    let (with, rest) = until_slash(rest).ok_or_else(incomplete)?;
    let (case, rest) = Case::read(rest);
    let JavaRegex { whole, pattern, groups } = JavaRegex::compile(pattern).map_err(WrongRule)?;
    let with = translate_replacement(with, &groups)
        .map_err(|error| WrongRule(format!("{with} is not a valid replacement: {error}")))?;
    Ok((Rule::Replace { whole, pattern, with, case }, rest))
}

/// Bounds the time for which one subject can block a core.
const BACKTRACKS_MAX: usize = 100_000;

/// Splits the text at the first unescaped slash.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut escaped = false;
    let end = text.find(|letter| {
        let ends = letter == '/' && !escaped;
        escaped = letter == '\\' && !escaped;
        ends
    })?;
    Some((&text[..end], &text[end + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subjects_become_names() {
        for (rules, subject, name) in [
            ("DEFAULT", "CN=a,O=b", Some("CN=a,O=b")),
            ("RULE:^CN=(.*?),.*$/$1x/,DEFAULT", "CN=a,O=b", Some("ax")),
            ("RULE:CN=(.*?),OU=(.*?)/$1@$2/U, DEFAULT", "CN=a,OU=b", Some("A@B")),
            ("RULE:CN=(\\w+)/$1/L", "CN=Al", Some("al")),
            ("RULE:CN=(\\w+)/$1/L", "CN=Al,O=b", None),
            ("RULE:CN=a\\/b/c\\/d/", "CN=a/b", Some("c/d")),
            (r"RULE:CN=(.*)/CN\=$1\$$10$2/", "CN=a", Some("CN=a$a0$2")),
            ("RULE:(.*)/x$1/", "CN=a", Some("xCN=ax")),
            ("RULE:CN=(.*?)/$1@x/", "CN=a", Some("@xa")),
            (r"RULE:CN=([\w.]+)/$1/,DEFAULT", "CN=j\u{f6}rg", Some("CN=j\u{f6}rg")),
        ] {
            let rules = PrincipalRules::read(rules).expect(rules);
            assert_eq!(rules.apply(subject).as_deref(), name);
        }
        for wrong in
            ["default", "RULE:a", "RULE:a/b", "RULE:(/b/", "DEFAULT x", "RULE:[[:alpha:]]/b/"]
        {
            assert!(PrincipalRules::read(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn rules_give_the_same_names_as_in_kafka() {
        for line in include_str!("../../testdata/mapping-rules.tsv").lines().skip(1) {
            let fields: Vec<_> = line.split('\t').collect();
            let name = PrincipalRules::read(fields[0]).map(|rules| rules.apply(fields[1]));
            let shown =
                name.as_ref().map_or("(invalid)", |it| it.as_deref().unwrap_or("(no match)"));
            assert_eq!(shown, fields[2], "{line}: {name:?}");
        }
    }

    #[test]
    fn a_rule_that_backtracks_too_much_rejects_the_client() {
        let rules = PrincipalRules::read(r"RULE:CN=(a|aa)+\1(?!c)b/x/,DEFAULT").expect("valid");
        assert_eq!(rules.apply("CN=aacb").as_deref(), Some("CN=aacb"));
        assert_eq!(rules.apply(&format!("CN={}cb", "a".repeat(60))), None);
    }

    #[test]
    fn names_from_the_former_spelling_are_recognized() {
        for (rules, name, is_outdated) in [
            ("RULE:CN=(.*)/$1/", "app=billing", true),
            ("RULE:CN=(.*)/$1/", "#140161", true),
            (r"RULE:CN=(.*)/CN\=$1/", r"CN\=anna", true),
            ("RULE:CN=(.*)/$1/", r"app\=billing", false),
            ("RULE:CN=(.*)/user=$1/", "user=anna", false),
            ("RULE:CN=(.*)/$1/,DEFAULT", "O=Shop", false),
            ("DEFAULT", "app=billing", false),
        ] {
            let read = PrincipalRules::read(rules).expect(rules);
            assert_eq!(read.may_be_outdated(name), is_outdated, "{rules} {name}");
        }
    }
}
