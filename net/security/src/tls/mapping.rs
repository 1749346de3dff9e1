//! `ssl.principal.mapping.rules`: maps a certificate's subject to a user name.
//!
//! ```text
//! RULE:^CN=([a-z]+),.*$/$1/L,DEFAULT      the first rule that matches the whole subject counts
//! ```

use regex::Regex;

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
        whole: Regex,
        /// The pattern without anchors. As in Kafka, each of its matches is replaced.
        pattern: Regex,
        /// The replacement, in the syntax of the `regex` crate.
        with: String,
        case: Case,
    },
}

#[derive(Clone, Copy, Debug)]
enum Case {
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
        let mut rest = text.trim();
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
                Some(next) => next.trim_start(),
                None if behind.is_empty() => behind,
                None => return Err(WrongRule(format!("unexpected {behind} after a rule"))),
            };
        }
        Ok(Self(rules))
    }

    /// Maps a subject to a user name; `None` if no rule matches.
    #[must_use]
    pub fn apply(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace { whole, pattern, with, case } => {
                let name = whole.is_match(subject).then(|| replace_all(pattern, subject, with))?;
                Some(match case {
                    Case::Kept => name,
                    Case::Lower => name.to_lowercase(),
                    Case::Upper => name.to_uppercase(),
                })
            }
        })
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

/// Java's `replaceAll`. Unlike the `regex` crate's, it also finds an empty match right after
/// another match.
fn replace_all(pattern: &Regex, text: &str, with: &str) -> String {
    let (mut replaced, mut copied, mut from) = (String::new(), 0, Some(0));
    while let Some(found) = from.and_then(|from| pattern.captures_at(text, from)) {
        let range = found.get_match().range();
        replaced.push_str(&text[copied..range.start]);
        found.expand(with, &mut replaced);
        copied = range.end;
        from = match range.is_empty() {
            true => text[copied..].chars().next().map(|letter| copied + letter.len_utf8()),
            false => Some(copied),
        };
    }
    replaced + &text[copied..]
}

/// Translates a Java pattern for the `regex` crate. In Java, `\w`, `\d` and `\s` match only ASCII.
fn translate_pattern(java: &str) -> String {
    let (mut pattern, mut letters) = (String::new(), java.chars());
    while let Some(letter) = letters.next() {
        match (letter == '\\').then(|| letters.next()).flatten() {
            None => pattern.push(letter),
            Some('w') => pattern.push_str("[[:word:]]"),
            Some('W') => pattern.push_str("[[:^word:]]"),
            Some('d') => pattern.push_str("[[:digit:]]"),
            Some('D') => pattern.push_str("[[:^digit:]]"),
            Some('s') => pattern.push_str("[[:space:]]"),
            Some('S') => pattern.push_str("[[:^space:]]"),
            // In `regex`, `\<` and `\>` would be word boundaries.
            Some(mark @ ('<' | '>')) => pattern.push(mark),
            Some(other) => pattern.extend(['\\', other]),
        }
    }
    pattern
}

/// Translates a Java replacement for the `regex` crate. A backslash escapes the next character, and
/// a group number takes as many digits as still name a group. Kafka keeps a reference to a missing
/// group as text.
fn translate_replacement(java: &str, groups: usize) -> String {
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
            _ => with.push(letter),
        }
    }
    with
}

/// Parses `pattern/replacement/` and its optional case flag. Returns the rule and the remaining
/// text.
fn replacing(text: &str) -> Result<(Rule, &str), WrongRule> {
    let incomplete = || WrongRule(format!("RULE:{text} needs two slashes"));
    let (pattern, rest) = until_slash(text).ok_or_else(incomplete)?;
    let (with, rest) = until_slash(rest).ok_or_else(incomplete)?;
    let (case, rest) = match rest.as_bytes().first() {
        Some(b'L') => (Case::Lower, &rest[1..]),
        Some(b'U') => (Case::Upper, &rest[1..]),
        _ => (Case::Kept, rest),
    };
    let wrong = |error| WrongRule(format!("{pattern} is not a valid pattern: {error}"));
    let translated = translate_pattern(pattern);
    let whole = Regex::new(&format!("^(?:{translated})$")).map_err(wrong)?;
    let pattern = Regex::new(&translated).map_err(wrong)?;
    let with = translate_replacement(with, pattern.captures_len() - 1);
    Ok((Rule::Replace { whole, pattern, with, case }, rest))
}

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
        for wrong in ["default", "RULE:a", "RULE:a/b", "RULE:(/b/", "DEFAULT x"] {
            assert!(PrincipalRules::read(wrong).is_err(), "{wrong}");
        }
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
