//! `sasl.kerberos.principal.to.local.rules`: maps a Kerberos principal to a user name.
//!
//! ```text
//! RULE:[2:$1@$0](.*@SHOP)s/@.*//L,DEFAULT      the first rule that applies counts
//! ```
//!
//! Kafka notices a reference to a missing part or group only at a login. Here it is an error at once.

use fancy_regex::Regex;

use crate::tls::{Case, JavaRegex, replace, translate_replacement};

/// The rules in order.
#[derive(Clone, Debug)]
pub struct NameRules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    /// Uses the first part of a principal in the default realm.
    Default,
    Rewrite(Box<Rewrite>),
}

#[derive(Clone, Debug)]
struct Rewrite {
    /// The whole rule, for messages.
    text: String,
    /// How many parts a principal must have, without its realm.
    parts: usize,
    format: String,
    /// Must match the whole formatted text.
    filter: Option<Box<Regex>>,
    substitution: Option<Substitution>,
    case: Case,
}

#[derive(Clone, Debug)]
struct Substitution {
    pattern: Box<Regex>,
    /// The replacement, in the syntax of `fancy_regex`.
    with: String,
    is_global: bool,
}

impl NameRules {
    /// Reads a list of rules.
    ///
    /// # Errors
    /// A message that names the malformed rule.
    pub fn read(rules: &[String]) -> Result<Self, String> {
        let read = |text: &String| match text.as_str() {
            "DEFAULT" => Ok(Rule::Default),
            text => Rewrite::read(text).map(Box::new).map(Rule::Rewrite).map_err(|why| {
                format!(
                    "{KEY}: the rule `{text}` is invalid: {why}; write DEFAULT or \
                     RULE:[N:FORMAT](MATCH)s/FROM/TO/, with no comma inside"
                )
            }),
        };
        rules.iter().map(read).collect::<Result<Vec<_>, String>>().map(Self)
    }

    /// Maps a principal to a user name.
    ///
    /// # Errors
    /// If no rule applies, or the first that does gives no valid name. Trying the next rule then
    /// could give the client another user's name.
    pub fn apply(&self, principal: &str, default_realm: &str) -> Result<String, String> {
        let name = match self.name_of(principal, default_realm) {
            Ok(name) if name.is_empty() => Err("the result is empty; correct the rules".to_owned()),
            other => other,
        };
        name.map_err(|why| format!("{KEY} gives {} no user name: {why}", principal.escape_debug()))
    }

    /// The principal's host, if it is the rule `DEFAULT` that gives the name, and so drops the host.
    #[must_use]
    pub fn dropped_host<'a>(&self, principal: &'a str, default_realm: &str) -> Option<&'a str> {
        let (name, realm) = principal.split_once('@')?;
        let (service, host) = name.split_once('/')?;
        let first = self.0.iter().find(|rule| match rule {
            Rule::Default => realm == default_realm,
            Rule::Rewrite(rule) => rule.apply(realm, &[service, host]) != Ok(None),
        });
        matches!(first, Some(Rule::Default)).then_some(host)
    }

    fn name_of(&self, principal: &str, default_realm: &str) -> Result<String, String> {
        // As in Kafka, a name without a realm needs no rule.
        let Some((name, realm)) = principal.split_once('@') else {
            return Ok(principal.to_owned());
        };
        let parts: Vec<&str> = name.split('/').collect();
        if parts.len() > 2 || realm.contains(SEPARATORS) {
            return Err("use a principal of the form NAME@REALM or NAME/HOST@REALM".to_owned());
        }
        for rule in &self.0 {
            let name = match rule {
                Rule::Default => (realm == default_realm).then(|| parts[0].to_owned()),
                Rule::Rewrite(rule) => rule
                    .apply(realm, &parts)
                    .map_err(|why| format!("the rule `{}` {why}", rule.text))?,
            };
            if let Some(name) = name {
                return Ok(name);
            }
        }
        Err(format!(
            "no rule applies; add one if this principal should log in (DEFAULT covers only the \
             default realm, {default_realm:?})"
        ))
    }
}

impl Rewrite {
    fn read(text: &str) -> Result<Self, String> {
        let rest = text.strip_prefix("RULE:[").ok_or("it does not begin with RULE:[")?;
        let (head, mut rest) = rest.split_once(']').ok_or("a ] is missing")?;
        let (parts, format) = leading_number(head).ok_or("the number of parts is missing")?;
        let format = format.strip_prefix(':').ok_or("a : must follow the number of parts")?;
        let is_part = |it: &str| leading_number(it).is_some_and(|(index, _)| index <= parts);
        if !format.split('$').skip(1).all(is_part) {
            return Err(format!("a number from 0 to {parts} must follow each $ in the format"));
        }
        let (mut filter, mut substitution) = (None, None);
        if let Some(inside) = rest.strip_prefix('(') {
            let (pattern, behind) = inside.split_once(')').ok_or("a ) is missing")?;
            filter = Some(JavaRegex::compile(pattern)?.whole);
            rest = behind;
        }
        if let Some(inside) = rest.strip_prefix("s/") {
            let (read, behind) = Substitution::read(inside)?;
            substitution = Some(read);
            rest = behind;
        }
        let (case, rest) = Case::read(rest.strip_prefix('/').unwrap_or(rest));
        if !rest.is_empty() {
            return Err(format!("unexpected {rest} at its end"));
        }
        let (text, format) = (text.to_owned(), format.to_owned());
        Ok(Self { text, parts, format, filter, substitution, case })
    }

    /// The user name, or `None` if this rule does not apply.
    fn apply(&self, realm: &str, parts: &[&str]) -> Result<Option<String>, &'static str> {
        if parts.len() != self.parts {
            return Ok(None);
        }
        let mut pieces = self.format.split('$');
        let mut name = pieces.next().unwrap_or_default().to_owned();
        for (index, text) in pieces.filter_map(leading_number) {
            name.push_str(if index == 0 { realm } else { parts[index - 1] });
            name.push_str(text);
        }
        if let Some(filter) = &self.filter
            && !filter.is_match(&name).map_err(|_| BACKTRACKS)?
        {
            return Ok(None);
        }
        if let Some(Substitution { pattern, with, is_global }) = &self.substitution {
            name = replace(pattern, &name, with, *is_global).ok_or(BACKTRACKS)?;
        }
        if name.contains(SEPARATORS) {
            return Err("leaves a / or @ in the name; remove that, as with s/@.*//");
        }
        Ok(Some(self.case.apply(name)))
    }
}

impl Substitution {
    /// Reads `FROM/TO/` and an optional `g`. Also returns the remaining text.
    fn read(text: &str) -> Result<(Self, &str), String> {
        let (from, rest) = text.split_once('/').ok_or("two slashes are missing")?;
        let (to, rest) = rest.split_once('/').ok_or("a slash is missing")?;
        let JavaRegex { pattern, groups, .. } = JavaRegex::compile(from)?;
        if !is_replacement(to, groups.len()) {
            return Err(format!("{to} has a $ that names no group, or ends with a backslash"));
        }
        let (with, behind) = (translate_replacement(to, &groups)?, rest.strip_prefix('g'));
        Ok((Self { pattern, with, is_global: behind.is_some() }, behind.unwrap_or(rest)))
    }
}

/// Whether Java accepts this replacement. The rules for certificates are more lenient.
fn is_replacement(text: &str, groups: usize) -> bool {
    let mut letters = text.chars();
    while letters.as_str().contains(['\\', '$']) {
        let is_valid = match letters.next() {
            Some('\\') => letters.next().is_some(),
            Some('$') => match letters.as_str().strip_prefix('{') {
                Some(name) => name.starts_with(char::is_alphabetic) && name.contains('}'),
                None => {
                    let group = letters.next().and_then(|it| it.to_digit(10));
                    group.is_some_and(|group| group as usize <= groups)
                }
            },
            _ => true,
        };
        if !is_valid {
            return false;
        }
    }
    true
}

/// The number with which the text begins, and the remaining text.
fn leading_number(text: &str) -> Option<(usize, &str)> {
    let (digits, rest) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    Some((digits.parse().ok()?, rest))
}

pub(super) const KEY: &str = "sasl.kerberos.principal.to.local.rules";
const SEPARATORS: [char; 2] = ['/', '@'];
const BACKTRACKS: &str = "backtracks too much; simplify its patterns";

#[cfg(test)]
mod tests {
    use super::*;

    fn read(list: &str) -> Result<NameRules, String> {
        NameRules::read(&list.split(',').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn principals_become_names() {
        for (rules, principal, name) in [
            ("DEFAULT", "anna@SHOP", "anna"),
            ("DEFAULT", "kafka/host@SHOP", "kafka"),
            ("RULE:[1:x]", "anna", "anna"),
            ("DEFAULT,RULE:[1:$1@$0](.*@FAR)s/@.*//L", "Anna@FAR", "anna"),
            ("RULE:[1:x],RULE:[2:$2-$1]/U", "a/b@FAR", "B-A"),
            ("RULE:[1:$1](ann)s/a/x/,DEFAULT", "anna@SHOP", "anna"),
            ("RULE:[1:$1]s/a/x/", "anna@FAR", "xnna"),
            ("RULE:[1:$1]s/a/x/g/U", "anna@FAR", "XNNX"),
            ("RULE:[1:$1]s/.*/x/g", "anna@FAR", "xx"),
            (r"RULE:[1:$1]s/(a)(?<n>n+)/${n}$1\$/", "anna@FAR", "nna$a"),
        ] {
            let found = read(rules).expect(rules).apply(principal, "SHOP");
            assert_eq!(found.as_deref(), Ok(name), "{rules}");
        }
    }

    #[test]
    fn a_failure_names_the_principal_and_tries_no_further_rule() {
        let long = format!("{}cb@SHOP", "a".repeat(60));
        for (rules, principal, why) in [
            ("DEFAULT", "anna@FAR", "no rule applies"),
            ("DEFAULT", "a/b/c@SHOP", "of the form"),
            ("DEFAULT", "a@b@SHOP", "of the form"),
            ("RULE:[1:$1@$0],DEFAULT", "anna@SHOP", "leaves a / or @"),
            ("RULE:[1:$1]s/.*//,DEFAULT", "anna@SHOP", "is empty"),
            (r"RULE:[1:$1]s/(a|aa)+\1(?!c)b/x/,DEFAULT", long.as_str(), "backtracks"),
        ] {
            let error = read(rules).expect(rules).apply(principal, "SHOP").expect_err(why);
            assert!([KEY, principal, why].iter().all(|it| error.contains(it)), "{error}");
        }
    }

    #[test]
    fn only_the_default_rule_drops_a_host_unasked() {
        let rules = read("RULE:[2:$1@$2](kafka@tools)s/@.*//,DEFAULT").expect("valid");
        let hosts = ["kafka/far@SHOP", "kafka/tools@SHOP", "kafka@SHOP", "kafka/far@FAR"];
        assert_eq!(hosts.map(|it| rules.dropped_host(it, "SHOP")), [Some("far"), None, None, None]);
    }

    #[test]
    fn malformed_rules_are_named() {
        for rule in [
            "",
            "DEFAULT/L",
            "RULE:[:$1]",
            "RULE:[1:$2]",
            "RULE:[1:$]",
            "RULE:[1:$1]((a|b))",
            "RULE:[1:$1]s/a/b",
            "RULE:[1:$1]s/a/$1/",
            "RULE:[1:$1]/LU",
        ] {
            let error = read(rule).expect_err(rule);
            assert!(error.contains(KEY) && error.contains(rule), "{error}");
        }
    }
}
