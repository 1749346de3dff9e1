//! Decides which parts of a setting may appear in messages.
//!
//! A typo can move a password to an unexpected place: into the key if the `=` is missing, into the
//! previous value after a stray backslash, or into the next key after a missing backslash. So
//! messages format settings only through these functions, and `setting` shows only the values of
//! known, non-secret keys. Errors about JAAS lines and providers have types that cannot hold input
//! at all.

use std::fmt;

use crate::keys::{self, foreign};
use crate::kind::Kind;

/// A secret text, such as a password, which is never printed.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// The secret in clear text. Compare it in constant time, and never log it.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// What in this password is more likely a slip in its file than a part of it. Kafka keeps such
    /// characters, so they can only be reported.
    #[must_use]
    pub fn oddity(&self) -> Option<&'static str> {
        let is_invisible = |it: char| {
            it.is_control() || matches!(it, '\u{a0}' | '\u{200b}'..='\u{200f}' | '\u{feff}')
        };
        let is_quoted = |quote| self.0.starts_with(quote) && self.0.ends_with(quote);
        if self.0.trim() != self.0 {
            Some("begins or ends with a space or a line break")
        } else if self.0.contains(is_invisible) {
            Some("has an invisible character, such as a no-break space")
        } else {
            (is_quoted('"') || is_quoted('\'')).then_some("has quotes around it")
        }
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

/// The placeholder for redacted text in a message.
pub const HIDDEN: &str = "[hidden]";

/// The text that messages show instead of the key of a line that may be the rest of a secret.
pub const AFTER_SECRET: &str =
    "this line (not shown, because it may continue the secret above it without a backslash)";

/// Hides everything after the first secret key name in a text that should contain no secret, such
/// as a key. It also hides a URL that follows its key without `=`, because the text may end at an
/// `=` inside the URL's password.
#[must_use]
pub fn redact(text: &str) -> String {
    let suffixes = URL_SUFFIXES.iter().flat_map(|suffix| text.match_indices(*suffix));
    let ends = suffixes.map(|(at, suffix)| at + suffix.len());
    let before_url = ends.filter(|end| text[*end..].starts_with([' ', '\t', ':']));
    // A URL whose key is misspelled or missing.
    let is_loose = |at: &usize| !text[..*at].contains('=');
    let after_scheme = text.find("://").map(|at| at + 3).filter(is_loose);
    hide_from(text, before_url.chain(after_scheme).chain(end_of_name(text)).min())
}

/// Hides the login and the query of each URL in a line of a log or a report, and everything after
/// the first secret key name.
#[must_use]
pub fn redact_line(line: &str) -> String {
    let word = |it: &str| if it.contains("://") { redact_url(it) } else { it.to_owned() };
    let line = line.split(' ').map(word).collect::<Vec<_>>().join(" ");
    hide_from(&line, end_of_name(&line))
}

/// Hides the login and the query of one URL, which may be malformed.
#[must_use]
pub fn redact_url(url: &str) -> String {
    let has_secret = |text: &str| text.contains(['@', '?']);
    let Some((scheme, rest)) = url.split_once("://").filter(|(scheme, _)| !has_secret(scheme))
    else {
        return if has_secret(url) { HIDDEN } else { url }.to_owned();
    };
    let (login, rest) = match rest.rsplit_once('@') {
        // Either the password has a `?`, or the query has an `@`.
        Some((before, _)) if before.contains('?') => return format!("{scheme}://{HIDDEN}"),
        Some((_, rest)) => (format!("{HIDDEN}@"), rest),
        None => (String::new(), rest),
    };
    match rest.split_once('?') {
        Some((place, query)) => {
            // An error may be about a comment at the end of the line.
            let comment = query.find(" #").map_or("", |at| &query[at..]);
            format!("{scheme}://{login}{place}?{HIDDEN}{comment}")
        }
        None => format!("{scheme}://{login}{rest}"),
    }
}

/// Hides the login and the query if the value is an HTTP URL, so that it can be shown to a client.
pub(crate) fn without_login(key: &str, value: String) -> String {
    let is_url = URL_SUFFIXES.iter().any(|suffix| key.ends_with(suffix));
    if is_url && value.starts_with("http") { redact_url(&value) } else { value }
}

/// `key = value`, with the value only if the key is known to be public.
#[must_use]
pub fn setting(key: &str, value: &str) -> String {
    let is_url = URL_SUFFIXES.iter().any(|suffix| key.ends_with(suffix));
    let value = match is_public(key) {
        // The whole value is one URL, even if it has a space or lacks its scheme.
        true if is_url => redact_line(&redact_url(value)),
        true => redact_line(value),
        false => HIDDEN.to_owned(),
    };
    format!("{} = {value}", redact(key))
}

/// Whether this is a known broker key whose value is no secret.
#[must_use]
pub fn is_public(key: &str) -> bool {
    kind(key).is_some_and(|kind| kind != Kind::Password)
}

/// Whether the key is or contains the name of a secret key.
pub(crate) fn is_named_in(key: &str) -> bool {
    end_of_name(key).is_some()
}

/// Whether this is a known broker key, so that its line cannot be the continuation of another line.
pub(crate) fn is_known(key: &str) -> bool {
    kind(key).is_some()
}

/// Whether the value of a non-secret key contains a secret's line, as after a stray continuation backslash.
/// Such a value would be logged and sent to clients.
pub(crate) fn is_swallowed(key: &str, value: &str) -> bool {
    !is_named_in(without_listener(key)) && outside_references(value).any(sets_secret)
}

/// The parts of a value outside its `${…}` references. Inside a reference a colon ends a path, and
/// does not assign a value.
fn outside_references(value: &str) -> impl Iterator<Item = &str> {
    let mut parts = value.split("${");
    let first = parts.next();
    first.into_iter().chain(parts.map(|part| part.split_once('}').map_or(part, |(_, after)| after)))
}

/// The key without its `listener.name.<name>.` prefix, if it has one.
pub(crate) fn without_listener(key: &str) -> &str {
    let split = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    split.map_or(key, |(_, key)| key)
}

fn sets_secret(text: &str) -> bool {
    NAMES.iter().flat_map(|name| text.match_indices(*name)).any(|(at, name)| {
        let rest = &text[at + name.len()..];
        // In a properties file a space also separates key and value. But it does not count after a plain
        // word, as in `CN=password reset`.
        let is_key = name.contains('.') || text[..at].ends_with('.');
        rest.trim_start().starts_with(['=', ':']) || is_key && rest.starts_with(char::is_whitespace)
    })
}

fn kind(key: &str) -> Option<Kind> {
    keys::broker_key(key).map(|row| row.kind).or_else(|| foreign::type_of(key))
}

fn end_of_name(text: &str) -> Option<usize> {
    let text = text.to_ascii_lowercase();
    NAMES.iter().filter_map(|name| Some(text.find(name)? + name.len())).min()
}

fn hide_from(text: &str, start: Option<usize>) -> String {
    match start {
        Some(start) if start < text.len() => format!("{}{HIDDEN}", &text[..start]),
        _ => text.to_owned(),
    }
}

/// The suffixes of keys whose value is a URL, which may have a login or a token in it.
const URL_SUFFIXES: [&str; 2] = [".url", ".endpoint"];

/// The suffixes of secret keys, for both brokers and clients.
const NAMES: [&str; 23] = [
    "password",
    "passphrase",
    "jaas.config",
    "keystore.key",
    "certificate.chain",
    "truststore.certificates",
    "secret.key",
    "master.key",
    "client.secret",
    "encoder.secret",
    "old.secret",
    "admin.token",
    "auth.token",
    "user.info",
    "initial.users",
    "access.key.id",
    "secret.access.key",
    "session.token",
    "account.key",
    "sas.token",
    "connection.string",
    "credentials.json",
    // Begins a key in PEM, which people paste where the name of its file belongs.
    "private key-----",
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    #[test]
    fn every_sensitive_key_has_a_known_ending() {
        let ours = keys::broker_keys().filter(|key| key.sensitive()).map(|key| key.name);
        let kafkas = foreign::BROKER.lines().filter_map(|line| line.split_once("\tPASSWORD"));
        for key in ours.chain(kafkas.map(|(key, _)| key)) {
            assert_eq!(end_of_name(key), Some(key.len()), "{key}");
        }
    }

    #[test]
    fn slips_in_a_file_are_located_without_the_secret() {
        for (text, why) in [
            ("ssl.keystore.password=zebra7 # old", ":1: ssl.keystore.password = [hidden]: a comm"),
            ("ssl.keystore.pasword=zebra7 # old", ":1: ssl.keystore.pasword = [hidden]: a comment"),
            ("odradek.tier.credentials=-----BEGIN PRIVATE KEY-----zebra7", "must be one of"),
            ("ssl.keystore.passwordzebra7", ":1: this is no setting"),
            ("node.id=1\nssl.keystore.passwordzebra7", "did you mean ssl.keystore.password?"),
            ("ssl.keystore.password=\nzebra7", ":2: this line (not shown"),
            ("ssl.keystore.password=\nzebra7 a # b", ":2: this line (not shown"),
            ("ssl.keystore.key=-----BEGIN\nMIIE\nzebra7\n", ":3: this line (not shown"),
            ("num.partitions=3\\\nssl.key.password zebra7", "num.partitions: its value includes"),
            (
                "listener.name.ssl.ssl.keystore.location=/a.p12\\\nlistener.name.ssl.ssl.keystore.password=zebra7",
                "ssl.keystore.location: its value includes",
            ),
            ("ssl.keystore.location=/a.p12\\\nssl.keystore.password zebra7", "its value includes"),
            ("broker.rack=a\\\nssl.key.password=zebra7", ":1: broker.rack: its value includes"),
            ("node.id=1\nlistener.name.a.ssl.key.passwordzebra7", "password[hidden] cannot be set"),
            ("ssl.key.password=zebra7\nnode.id=1\nzzzzzz=1", ":3: zzzzzz: no such key"),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let path = dir.path().join("server.properties");
            std::fs::write(&path, text).expect("writable");
            let error = Config::builder().file(&path).build().expect_err(text).to_string();
            assert!(error.contains(why) && !error.contains("zebra7"), "{text}: {error}");
        }
    }

    #[test]
    fn a_url_is_shown_without_its_login_and_query() {
        let key = "sasl.oauthbearer.jwks.endpoint.url";
        for (url, shown) in [
            ("https://a/keys", "https://a/keys"),
            ("https://me:zebra7@a/keys?k=zebra7 # old", "https://[hidden]@a/keys?[hidden] # old"),
            ("https://a/keys?user=me@b&k=zebra7", "https://[hidden]"),
            ("https:/me:zebra7@a/keys", "[hidden]"),
            ("https://me:zebra7 zebra9@a/keys", "https://[hidden]@a/keys"),
            ("me:zebra7@a/keys?next=https://b/", "[hidden]"),
        ] {
            assert_eq!(setting(key, url), format!("{key} = {shown}"));
            // A report redacts each line once more.
            assert_eq!(redact_line(&setting(key, url)), format!("{key} = {shown}"));
        }
    }

    #[test]
    fn a_url_is_hidden_in_an_endpoint_and_without_a_key() {
        for url in ["http://me:zebra7 zebra9@a/", "me:zebra7@a/"] {
            assert!(!setting("odradek.tier.endpoint", url).contains("zebra"), "{url}");
        }
        for argument in [
            "odradek.tier.endpoint me:zebra7==@a/",
            "odradek.tier.urlhttp://me:zebra7@a/",
            "ODRADEK.TIER.URL http://me:zebra7@a/",
            "http://me:zebra7@a/",
            "http://me:zebra7==@a/",
            "odradek.tier.endpont http://me:zebra7==@a/",
        ] {
            let error = Config::builder().set(argument).build().expect_err(argument).to_string();
            assert!(!error.contains("zebra7"), "{error}");
        }
    }

    #[test]
    fn a_reference_or_a_plain_word_is_no_swallowed_secret() {
        assert!(!is_swallowed("broker.rack", "${file:/x/password:rack}"));
        assert!(!is_swallowed("super.users", "User:CN=password reset"));
        assert!(is_swallowed("broker.rack", "${file:/x:rack}ssl.key.password=zebra7"));
        assert!(is_swallowed("broker.rack", "${file:/xssl.key.password=zebra7"));
    }

    #[test]
    fn slips_in_an_option_do_not_show_the_secret() {
        for argument in ["ssl.key.password zebra7", "ssl.key.password:zebra7=="] {
            let error = Config::builder().set(argument).build().expect_err(argument).to_string();
            assert!(error.contains("ssl.key.password") && !error.contains("zebra7"), "{error}");
        }
    }

    #[test]
    fn a_url_without_the_equals_sign_before_it_is_hidden() {
        let key = "sasl.oauthbearer.jwks.endpoint.url";
        for rest in [" http://me:zebra7@a/", ":http://me:zebra7@a/?k=x", " http://me:zebra7==@a/"] {
            let argument = format!("{key}{rest}");
            let error = Config::builder().set(&argument).build().expect_err(rest).to_string();
            assert!(error.contains(key) && !error.contains("zebra7"), "{error}");
        }
        for text in [key, "sasl.oauthbearer.header.urlencode true", "a.url=http://b/"] {
            assert_eq!(redact(text), text);
        }
    }
}
