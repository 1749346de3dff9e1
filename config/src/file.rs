//! Reads the configuration file: TOML, or Kafka's `server.properties` format if the name ends in
//! `.properties`.
//!
//! In TOML, nested tables and dotted keys both map to Kafka's dotted names.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::error::{LoadError, Origin};
use crate::keys::foreign::{self, Effect};
use crate::{input, keys, properties, secret, text};

/// One `key = value` of a file, the value as Kafka would write it.
#[derive(Debug, PartialEq)]
pub(crate) struct Entry {
    pub(crate) key: String,
    pub(crate) value: String,
    pub(crate) origin: Origin,
    /// See [`properties::Property::may_continue_secret`].
    pub(crate) may_continue_secret: bool,
    /// See [`properties::Property::is_multibyte`].
    pub(crate) is_multibyte: bool,
}

impl Entry {
    /// Creates an entry from a source in which a value cannot spill into the next line, so the entry cannot
    /// be the rest of a secret.
    pub(crate) fn new(key: String, value: String, origin: Origin) -> Self {
        Self { key, value, origin, may_continue_secret: false, is_multibyte: false }
    }
}

/// Reads all entries of a TOML or properties file, in order.
pub(crate) fn read(path: &Path, bytes: &[u8]) -> Result<Vec<Entry>, Vec<LoadError>> {
    let fail = |line: usize, message: String| {
        vec![LoadError::new(Origin::File { path: path.to_owned(), line }, message)]
    };
    let entries = if is_properties(path) {
        let found = properties::parse_settings(bytes)
            .map_err(|error| fail(error.line, error.to_string()))?;
        // JAAS lines are exempt from this check, because their values are quoted and must not appear in an
        // error message.
        let is_jaas = |it: &properties::Property| it.key.ends_with(".jaas.config");
        if let Some(it) = found.iter().find(|it| it.like_comment && !is_jaas(it)) {
            let why = "a comment needs a line of its own; write \\# if it belongs to the value";
            let line = match it.may_continue_secret {
                true => secret::AFTER_SECRET.to_owned(),
                false => secret::setting(&it.key, &it.value),
            };
            return Err(fail(it.line, format!("{line}: {why}")));
        }
        let entry = |it: properties::Property| Entry {
            key: it.key,
            value: it.value,
            origin: Origin::File { path: path.to_owned(), line: it.line },
            may_continue_secret: it.may_continue_secret,
            is_multibyte: it.is_multibyte,
        };
        found.into_iter().map(entry).collect()
    } else {
        let text = text::decode(bytes).map_err(|error| fail(error.line, error.to_string()))?;
        toml(path, &text)?
    };
    match one_key_two_values(&entries) {
        Some(error) => Err(vec![error]),
        None => Ok(entries),
    }
}

/// The configuration files of a folder, in the order of their names, and the files that hold settings
/// under another ending. Certificates, and the backups of editors and package managers, are in neither list.
pub(crate) fn in_folder(folder: &Path) -> io::Result<(Vec<PathBuf>, Vec<PathBuf>)> {
    let (mut files, mut misnamed) = (Vec::new(), Vec::new());
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let (path, is_hidden) = (entry.path(), entry.file_name().as_encoded_bytes()[0] == b'.');
        let is_toml = path.extension().is_some_and(|it| it.eq_ignore_ascii_case("toml"));
        if !is_hidden && (is_toml || is_properties(&path)) {
            files.push(path);
        } else if !is_hidden && !is_backup(&path) && holds_settings(&path) {
            misnamed.push(path);
        }
    }
    files.sort();
    Ok((files, misnamed))
}

/// Whether something was appended to the name of a configuration file, as in `a.toml.dpkg-old`.
fn is_backup(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
    name.contains(".toml") || name.contains(".properties")
}

/// Whether a file sets a known key, in either format. The name does not tell, because `krb5.conf` sets none.
fn holds_settings(path: &Path) -> bool {
    // Opening a pipe would wait for its writer.
    let Some(Ok(bytes)) = path.is_file().then(|| input::read_settings(path)) else { return false };
    let as_properties = properties::parse(&bytes).unwrap_or_default().into_iter().map(|it| it.key);
    let as_toml = toml(path, &text::decode(&bytes).unwrap_or_default()).unwrap_or_default();
    let mut names = as_properties.chain(as_toml.into_iter().map(|it| it.key));
    names.any(|name| keys::broker_key(&name).is_some())
}

/// Whether a configuration file of this name has Kafka's format. Every other file is TOML.
#[must_use]
pub fn is_properties(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("properties"))
}

/// Returns an error if a key and its old alias are set to different values.
fn one_key_two_values(entries: &[Entry]) -> Option<LoadError> {
    entries.iter().find_map(|entry| {
        let Effect::StandsFor(key) = foreign::rule(&entry.key)?.effect else { return None };
        let other =
            entries.iter().find(|it| it.key == key && it.value.trim() != entry.value.trim())?;
        let message = format!(
            "{}: this is another name of {key}, which is {} in the same file; leave one out",
            secret::setting(&entry.key, &entry.value),
            secret::redact_line(&other.value)
        );
        Some(LoadError::new(entry.origin.clone(), message))
    })
}

/// Every entry of a TOML file, in its order.
pub(crate) fn toml(path: &Path, text: &str) -> Result<Vec<Entry>, Vec<LoadError>> {
    let line_ends = text.match_indices('\n').map(|(at, _)| at).collect();
    let mut reader = Reader { path, line_ends, entries: Vec::new(), errors: Vec::new() };
    match DeTable::parse(text) {
        Ok(table) => reader.table("", table.get_ref()),
        Err(error) => {
            let at = error.span().map_or(0, |span| span.start);
            let mut message = error.message().to_owned();
            if message.contains("duplicate key") || message.contains("extend value") {
                message.push_str(
                    "; write a key's name in full, in quotes where another key begins with it: \
                     \"max.connections\" = 100",
                );
            } else if path.extension().is_none_or(|extension| extension != "toml") {
                message.push_str(
                    "; this file is read as TOML; for Kafka's format, the file name must end in \
                     .properties",
                );
            } else if has_bare_value(text, at) {
                message.push_str(
                    "; in TOML, text needs quotes, as in log.dirs = \"/data\". If the file has \
                     Kafka's format, its name must end in .properties",
                );
            }
            reader.fail(at, message);
        }
    }
    let Reader { mut entries, mut errors, .. } = reader;
    entries.sort_by_key(|(at, _)| *at);
    let entries: Vec<Entry> = entries.into_iter().map(|(_, entry)| entry).collect();
    let mut seen = BTreeSet::new();
    for entry in &entries {
        // TOML rejects duplicate keys, but does not see `"a.b"` and `a.b` as duplicates.
        if !seen.insert(entry.key.clone()) {
            let message = format!("{} is set twice", entry.key);
            errors.push(LoadError::new(entry.origin.clone(), message));
        }
    }
    if errors.is_empty() { Ok(entries) } else { Err(errors) }
}

/// Whether the line with the position `at` sets a value without quotes, as Kafka's format does.
fn has_bare_value(text: &str, at: usize) -> bool {
    let start = text.get(..at).and_then(|before| before.rfind('\n')).map_or(0, |end| end + 1);
    let setting = text[start..].lines().next().and_then(|line| line.split_once('='));
    setting.is_some_and(|(_, value)| !value.trim_start().starts_with(['"', '\'', '[', '{']))
}

struct Reader<'a> {
    path: &'a Path,
    /// The position of each line break.
    line_ends: Vec<usize>,
    /// Each entry with the position of its value in the text.
    entries: Vec<(usize, Entry)>,
    errors: Vec<LoadError>,
}

impl Reader<'_> {
    fn table(&mut self, prefix: &str, table: &DeTable<'_>) {
        for (name, value) in table {
            let name = name.get_ref();
            let key = if prefix.is_empty() { name.to_string() } else { format!("{prefix}.{name}") };
            match value.get_ref() {
                DeValue::Table(table) => self.table(&key, table),
                _ => self.entry(key, value),
            }
        }
    }

    fn entry(&mut self, key: String, value: &Spanned<DeValue<'_>>) {
        let at = value.span().start;
        let text = match value.get_ref() {
            DeValue::Array(parts) => parts.iter().map(|part| scalar(part.get_ref())).collect(),
            value => scalar(value).map(|text| vec![text]),
        };
        match text {
            Some(parts) => {
                let entry = Entry::new(key, parts.join(","), self.origin(at));
                self.entries.push((at, entry));
            }
            None => {
                let kind = value.get_ref().type_str();
                self.fail(at, format!("{key}: found {kind}, expected a string, a number, a boolean or a list of these"));
            }
        }
    }

    fn fail(&mut self, at: usize, message: String) {
        self.errors.push(LoadError::new(self.origin(at), message));
    }

    fn origin(&self, at: usize) -> Origin {
        let line = 1 + self.line_ends.partition_point(|end| *end < at);
        Origin::File { path: self.path.to_owned(), line }
    }
}

/// Formats a TOML scalar as Kafka would write it. Returns `None` for tables, arrays and dates.
fn scalar(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(n) => {
            let number = i128::from_str_radix(n.as_str(), n.radix()).ok()?;
            Some(number.to_string())
        }
        DeValue::Float(n) => Some(n.as_str().to_owned()),
        DeValue::Boolean(value) => Some(value.to_string()),
        DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<(String, String, usize)>, Vec<String>> {
        let entries = toml(Path::new("o.toml"), text)
            .map_err(|errors| errors.iter().map(ToString::to_string).collect::<Vec<_>>())?;
        let line = |origin: Origin| match origin {
            Origin::File { line, .. } => line,
            _ => 0,
        };
        Ok(entries.into_iter().map(|e| (e.key, e.value, line(e.origin))).collect())
    }

    #[test]
    fn tables_and_dots_are_one() {
        let text = "node.id = 3\nlog.dirs = [\"/a\", '/b']\n\n[log]\nsegment.bytes = 0x10_0000\n[log.retention]\nms = -1\n";
        // A dotted key has already defined the table `log`, so TOML forbids a later header for it.
        assert!(read(text).is_err());
        let text = &text.replace("log.dirs", "\"log.dirs\"");
        let expected = [
            ("node.id", "3", 1),
            ("log.dirs", "/a,/b", 2),
            ("log.segment.bytes", "1048576", 5),
            ("log.retention.ms", "-1", 7),
        ];
        let expected = expected.map(|(key, value, line)| (key.to_owned(), value.to_owned(), line));
        assert_eq!(read(text), Ok(expected.to_vec()));
    }

    #[test]
    fn errors_name_the_line() {
        let twice = read("node.id = 1\n\"node.id\" = 2\n").expect_err("rejected");
        assert_eq!(twice, ["o.toml:2: node.id is set twice"]);
        let date = read("\nnode.id = 1979-05-27\n").expect_err("rejected");
        assert_eq!(date[0].split(": ").next(), Some("o.toml:2"));
        assert!(read("node.id = \n").expect_err("rejected")[0].starts_with("o.toml:1: "));
    }

    #[test]
    fn the_name_tells_the_format() {
        let kafkas = b"node.id=1\nlog.dirs=/a,\\\n  /b\n";
        let entries = super::read(Path::new("d/server.properties"), kafkas).expect("right");
        let entry = |key: &str, value: &str, line| {
            let origin = Origin::File { path: "d/server.properties".into(), line };
            Entry::new(key.to_owned(), value.to_owned(), origin)
        };
        assert_eq!(entries, [entry("node.id", "1", 1), entry("log.dirs", "/a,/b", 2)]);
        assert!(super::read(Path::new("SERVER.PROPERTIES"), kafkas).is_ok());
        let rejected = |name: &str, bytes: &[u8]| {
            let errors = super::read(Path::new(name), bytes).expect_err("rejected");
            errors[0].to_string()
        };
        let said = rejected("kafka.conf", b"process.roles=broker,controller\n");
        assert!(said.starts_with("kafka.conf:1: ") && said.contains(".properties"), "{said}");
        let said = rejected("o.toml", b"\n# f\xfcr\n");
        assert_eq!(said, "o.toml:2: this is not UTF-8; save the file as UTF-8");
        let said = rejected("a.properties", b"a=1\nlog.dirs=/data # disk 1\n");
        assert!(said.starts_with("a.properties:2: log.dirs = /data # disk 1: a comment"), "{said}");
        assert!(super::read(Path::new("a.properties"), b"log.dirs=/data \\# 1\n").is_ok());
        let said = rejected("a.properties", b"broker.id=1\nnode.id=2\n");
        assert!(said.starts_with("a.properties:1: broker.id = 1: this is another name"), "{said}");
    }

    #[test]
    fn a_key_that_begins_another_needs_quotes() {
        let clash =
            read("max.connections = 1\nmax.connections.per.ip = 2\n").expect_err("rejected");
        assert!(clash[0].contains("in quotes"), "{clash:?}");
        read("\"max.connections\" = 1\nmax.connections.per.ip = 2\n").expect("valid");
    }

    #[test]
    fn kafkas_format_in_a_toml_file_is_named() {
        for line in ["log.dirs=/data", "listeners=PLAINTEXT://:9092", "a=1,2", "a="] {
            let said = read(&format!("node.id=1\n{line}\n")).expect_err(line).remove(0);
            assert!(said.starts_with("o.toml:2: ") && said.ends_with(".properties"), "{said}");
        }
        let said = read("node.id=1\nlog.dirs = \"/data\n").expect_err("rejected").remove(0);
        assert!(!said.contains(".properties"), "{said}");
    }
}
