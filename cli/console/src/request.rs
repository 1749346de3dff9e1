//! An HTTP request that has passed the guards, as a page sees it.

use std::any::Any;
use std::cell::RefCell;
use std::str::FromStr;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use client::cluster::Cluster;
use client::conn::Access;
use cold::BTreeSet;
use operations::words::{printable, quoted, span};
use serde_json::Value;

use crate::snapshot::Snapshot;
use crate::state::Console;
use crate::url::{Url, decode};
use crate::viewer::{Source, Viewer};

pub(super) struct Request<'a> {
    pub(super) console: &'a Console,
    pub(super) viewer: Arc<Viewer>,
    /// The decoded segments of the path.
    pub(super) path: Vec<String>,
    /// Those of the query, and then those of the body.
    pub(super) params: Params,
    pub(super) is_post: bool,
    pub(super) wants_json: bool,
    pub(super) freshness: RefCell<Freshness>,
}

/// How far the data that a request has used can be trusted.
#[derive(Debug, Default)]
pub(super) struct Freshness {
    /// When the oldest of it was collected, in Unix milliseconds.
    pub(super) as_of_ms: Option<i64>,
    /// What is stale or missing, and why.
    pub(super) gaps: Vec<String>,
    /// Whether some of it could not be refreshed.
    pub(super) is_old: bool,
}

impl Request<'_> {
    /// How to reach the cluster as the user who has logged in.
    pub(super) fn access(&self) -> Access {
        self.viewer.access()
    }

    /// New connections, on which a hung broker costs a few seconds once.
    pub(super) fn cluster(&self) -> Result<Cluster> {
        Cluster::connect_briefly(self.access())
    }

    /// Data that all pages of this user share for a few seconds. If it cannot be refreshed, the last
    /// is returned, and the page is marked as stale.
    pub(super) fn cached<T: Source>(&self) -> Result<Arc<T>> {
        let entry = self.viewer.cached::<T>()?;
        if let Some(error) = &entry.error {
            let age = span(client::times::now_ms() - entry.as_of_ms);
            self.gap(format!("This is {age} old, because it cannot be refreshed: {error}"));
            self.freshness.borrow_mut().is_old = true;
        }
        entry.value.gaps().into_iter().for_each(|gap| self.gap(gap));
        let as_of_ms = &mut self.freshness.borrow_mut().as_of_ms;
        *as_of_ms = Some(as_of_ms.map_or(entry.as_of_ms, |it| it.min(entry.as_of_ms)));
        Ok(entry.value)
    }

    pub(super) fn snapshot(&self) -> Result<Arc<Snapshot>> {
        self.cached()
    }

    /// Marks the page as stale or incomplete.
    pub(super) fn gap(&self, text: String) {
        let gaps = &mut self.freshness.borrow_mut().gaps;
        if gaps.len() < GAPS_MAX && !gaps.contains(&text) {
            gaps.push(text);
        }
    }

    /// Whether the data that the page has used so far is stale or incomplete.
    pub(super) fn has_gaps(&self) -> bool {
        !self.freshness.borrow().gaps.is_empty()
    }

    /// The value of a part that the page can do without. An error marks the page as incomplete.
    pub(super) fn optional<T>(&self, what: &str, outcome: Result<T>) -> Option<T> {
        outcome.inspect_err(|error| self.gap(format!("{what} cannot be shown: {error:#}"))).ok()
    }

    /// The console's one value of a type, which all users share.
    pub(super) fn shared<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        self.console.shared.get()
    }

    pub(super) fn may_change(&self) -> bool {
        self.console.settings.allows_changes || self.viewer.user().is_some()
    }

    /// What a form says unless [`Request::may_change`].
    pub(super) fn why_no_change(&self) -> String {
        self.console.settings.read_only_remedy()
    }

    /// This request's path, without parameters.
    pub(super) fn path_url(&self) -> Url {
        Url::of(&self.path.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// This request's URL without the parameters `except`.
    pub(super) fn url_without(&self, except: &[&str]) -> Url {
        let kept = self.params.iter().filter(|(key, _)| *key != "done" && !except.contains(key));
        kept.fold(self.path_url(), |url, (key, value)| url.with(key, value))
    }

    /// The command line `odradek WORDS`, with the options that reach this cluster.
    pub(super) fn command<W: AsRef<str>>(&self, words: impl IntoIterator<Item = W>) -> String {
        let words: Vec<_> = words.into_iter().map(|word| shell_word(word.as_ref())).collect();
        let servers = &self.console.settings.access.servers;
        let user = self.viewer.login().map(|login| {
            let user = shell_word(&login.user);
            match login.mechanism.name() {
                // The commands' default.
                "SCRAM-SHA-512" => format!(" --user {user}"),
                other => format!(" --user {user} --sasl-mechanism {other}"),
            }
        });
        let ca = self.console.settings.access.security.tls.as_ref().map(|_| " --ca CA-FILE");
        let (user, ca) = (user.unwrap_or_default(), ca.unwrap_or_default());
        format!("odradek {} --bootstrap-server {servers}{user}{ca}", words.join(" "))
    }

    /// The command line `odradek VERB NAME OPTIONS`, for the name of a topic or a group.
    pub(super) fn command_on(&self, verb: &[&str], name: &str, options: &[&str]) -> String {
        // Such a name would be read as an option.
        if name.starts_with('-') {
            return format!("{} -- {}", self.command(verb.iter().chain(options)), shell_word(name));
        }
        self.command(verb.iter().copied().chain([name]).chain(options.iter().copied()))
    }
}

/// One word of a command line that is safe to paste. A terminal acts on control characters even
/// between quotes, and any client can put them into a group's name.
pub(super) fn shell_word(word: &str) -> String {
    if printable(word) == word {
        return quoted(word);
    }
    let escaped = word.bytes().map(|byte| match byte {
        // No argument can hold it. A shell would end the word there, and so name another group.
        0 => r"\\0".to_owned(),
        b' '..=b'~' if !matches!(byte, b'\'' | b'\\') => char::from(byte).to_string(),
        _ => format!("\\{byte:03o}"),
    });
    format!("$'{}'", escaped.collect::<String>())
}

/// Parameters by name. A name may repeat.
#[derive(Debug, Default, Clone)]
pub(super) struct Params {
    pairs: Vec<(String, String)>,
    /// The names of empty arrays and objects. No topics must not be taken for all topics.
    empty: Vec<String>,
}

impl Params {
    /// Adds those of a query, or of a form's body.
    pub(super) fn add_encoded(&mut self, text: &str) -> Result<()> {
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let pair = pair.replace('+', " ");
            let (key, value) = pair.split_once('=').unwrap_or((&pair, ""));
            self.add(decode(key)?, decode(value)?)?;
        }
        Ok(())
    }

    /// Adds the members of a JSON object. An array repeats its name, and so does an object, with
    /// `KEY=VALUE` for each of its members.
    pub(super) fn add_json(&mut self, body: &[u8]) -> Result<()> {
        // A parsed value takes a hundred times the memory of its text.
        let Counts { elements, members } = Counts::of(body);
        ensure!(
            elements <= 2 * PARAMS_MAX,
            "the body has too many values: a request may have {PARAMS_MAX} parameters"
        );
        let object: serde_json::Map<String, Value> =
            serde_json::from_slice(body).context("the body is not a JSON object")?;
        ensure!(members == object.len(), "the body has the same name twice; give each name once");
        for (key, value) in object {
            let values = match value {
                Value::Null => continue,
                // A record would get only the last item of an array.
                value if key == "value" || key == "key" => vec![scalar(&key, value)],
                Value::Array(items) => items.into_iter().map(|it| scalar(&key, it)).collect(),
                Value::Object(members) => {
                    members.into_iter().map(|(name, it)| pair(&key, &name, it)).collect()
                }
                value => vec![scalar(&key, value)],
            };
            if values.is_empty() {
                self.empty.push(key.clone());
            }
            values.into_iter().try_for_each(|value| self.add(key.clone(), value?))?;
        }
        Ok(())
    }

    fn add(&mut self, key: String, value: String) -> Result<()> {
        if self.pairs.len() >= PARAMS_MAX || key.len() > NAME_BYTES_MAX {
            bail!(
                "a request may have {PARAMS_MAX} parameters, with names of up to \
                 {NAME_BYTES_MAX} bytes"
            );
        }
        self.pairs.push((key, value));
        Ok(())
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.pairs.retain(|(key, _)| key != name);
    }

    /// Replaces all values of a name.
    pub(super) fn set(&mut self, name: &str, value: &str) {
        self.remove(name);
        self.pairs.push((name.to_owned(), value.to_owned()));
    }

    /// Each name once, also one without values.
    pub(super) fn names(&self) -> BTreeSet<&str> {
        self.pairs.iter().map(|(key, _)| key).chain(&self.empty).map(String::as_str).collect()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.pairs.iter().map(|(key, value)| (&**key, &**value))
    }

    /// Every value of a name, also empty ones.
    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.iter().filter(move |(key, _)| *key == name).map(|(_, value)| value)
    }

    /// The last value of a name, even if it is empty.
    pub(super) fn raw(&self, name: &str) -> Option<&str> {
        self.pairs.iter().rfind(|(key, _)| key == name).map(|(_, value)| &**value)
    }

    /// The last value of a name. An empty one counts as none, because forms send their empty fields.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.raw(name).filter(|value| !value.is_empty())
    }

    pub(super) fn required(&self, name: &str) -> Result<&str> {
        self.get(name).with_context(|| format!("{name} is missing"))
    }

    pub(super) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        let parse = |text: &str| {
            let wrong = || format!("{name} must be a number in its range, but is {text:.40}");
            text.trim().parse().ok().with_context(wrong)
        };
        self.get(name).map(parse).transpose()
    }

    /// Whether a checkbox is ticked.
    pub(super) fn flag(&self, name: &str) -> bool {
        self.get(name).and_then(boolean) == Some(true)
    }

    /// Like [`Params::flag`], for a flag that is harmful to take for false.
    pub(super) fn strict_flag(&self, name: &str) -> Result<bool> {
        let Some(text) = self.raw(name) else { return Ok(false) };
        boolean(text).with_context(|| format!("{name} must be true or false, but is '{text:.40}'"))
    }
}

/// Python writes `True`.
fn boolean(text: &str) -> Option<bool> {
    let is_among = |words: [&str; 3]| words.iter().any(|it| it.eq_ignore_ascii_case(text));
    let is_true = is_among(["true", "on", "1"]);
    (is_true || is_among(["false", "off", "0"])).then_some(is_true)
}

/// The key of a table, if `name` is a parameter that selects which of its rows are shown.
pub(super) fn table_of(name: &str) -> Option<&str> {
    let (table, part) = name.split_once('.')?;
    matches!(part, "filter" | "sort" | "page" | "limit").then_some(table)
}

/// What a JSON text has, counted without parsing it.
#[derive(Default)]
struct Counts {
    /// At least the number of all members and items.
    elements: usize,
    /// Those of the outermost object. The parser would keep only the last of a name.
    members: usize,
}

impl Counts {
    fn of(json: &[u8]) -> Self {
        let (mut counts, mut depth) = (Self::default(), 0_i64);
        let (mut is_in_string, mut is_escaped) = (false, false);
        for byte in json {
            match *byte {
                _ if is_escaped => is_escaped = false,
                b'\\' => is_escaped = is_in_string,
                b'"' => is_in_string = !is_in_string,
                _ if is_in_string => {}
                b',' => counts.elements += 1,
                b'[' | b'{' => {
                    counts.elements += 1;
                    depth += 1;
                }
                b']' | b'}' => depth -= 1,
                b':' if depth == 1 => counts.members += 1,
                _ => {}
            }
        }
        counts
    }
}

/// A member of the object `key`, as `NAME=VALUE`.
fn pair(key: &str, name: &str, value: Value) -> Result<String> {
    ensure!(!name.contains('='), "a name in {key:.40} must not contain =, but is {name:.40}");
    Ok(format!("{name}={}", scalar(key, value)?))
}

/// A value that is not text must not be parsed and written again, which could round its numbers.
fn scalar(key: &str, value: Value) -> Result<String> {
    match value {
        Value::String(text) => Ok(text),
        Value::Bool(flag) => Ok(flag.to_string()),
        Value::Number(number) if !number.is_f64() => Ok(number.to_string()),
        _ => bail!("{key:.40} must be a string, a 64-bit integer or a boolean; put it in a string"),
    }
}

const PARAMS_MAX: usize = 1_000;
const NAME_BYTES_MAX: usize = 256;
const GAPS_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms_and_json_give_the_same_parameters() {
        let (mut form, mut json) = (Params::default(), Params::default());
        form.add_encoded("a=x+%2B%C3%BC&b=9007199254740993&c=k%3Dv&d=1&d=2").expect("a form");
        let body = r#"{"a": "x +ü", "b": 9007199254740993, "c": {"k": "v"}, "d": [1, "2"]}"#;
        json.add_json(body.as_bytes()).expect("an object");
        assert_eq!(form.pairs, json.pairs);
        assert_eq!(form.number("b").expect("a number"), Some(9_007_199_254_740_993_i64));
    }

    #[test]
    fn what_would_change_a_value_is_rejected() {
        assert!(Params::default().add_encoded("a=%FF").is_err());
        for body in [r#"{"value": {"n": 1}}"#, r#"{"a": 99999999999999999999}"#, "[]"] {
            assert!(Params::default().add_json(body.as_bytes()).is_err(), "{body}");
        }
        for body in [r#"{"value": [1, 2]}"#, r#"{"headers": {"a=b": "c"}}"#] {
            assert!(Params::default().add_json(body.as_bytes()).is_err(), "{body}");
        }
        assert!(Params::default().add_encoded(&"a=1&".repeat(PARAMS_MAX + 1)).is_err());
    }

    #[test]
    fn a_body_with_too_many_values_is_not_parsed() {
        let many = "{},".repeat(PARAMS_MAX);
        let add = |body: String| Params::default().add_json(body.as_bytes());
        let error = add(format!(r#"{{"\\": [{many} no JSON"#)).expect_err("too many");
        assert!(error.to_string().contains("too many values"), "{error}");
        assert!(add(format!(r#"{{"value": "\"{many}"}}"#)).is_ok());
    }

    #[test]
    fn a_misspelt_flag_is_not_taken_for_false() {
        let mut params = Params::default();
        params.add_encoded("a=True&b=false&c=y&d").expect("a query");
        let read = ["a", "b", "c", "d", "e"].map(|name| params.strict_flag(name).ok());
        assert_eq!(read, [Some(true), Some(false), None, None, Some(false)]);
    }

    #[test]
    fn a_command_has_no_control_characters() {
        assert_eq!(shell_word("it's"), r"'it'\''s'");
        assert_eq!(shell_word("\x03a'\\\r\0"), r"$'\003a\047\134\015\\0'");
    }
}
