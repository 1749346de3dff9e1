//! The keys of a flat YAML file, or of Java properties within one.
//!
//! Errors are collected, so that one message names every key that cannot be honoured.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

use anyhow::{Result, anyhow, bail, ensure};
use saphyr::{LoadableYamlNode, MarkedYaml, Scalar, YamlData};

/// The keys that have not been read yet, and the errors so far.
#[derive(Default)]
pub(super) struct Keys {
    values: BTreeMap<String, String>,
    errors: Vec<String>,
}

impl Keys {
    /// Parses YAML that maps keys to scalars, as the benchmark's files do.
    pub(super) fn parse(text: &str) -> Result<Self> {
        let documents = MarkedYaml::load_from_str(text)
            .map_err(|error| anyhow!("line {}: {}", error.marker().line(), error.info()))?;
        let mut keys = Self::default();
        for document in &documents {
            let YamlData::Mapping(pairs) = &document.data else {
                ensure!(scalar(document)?.is_empty(), "its lines are not `key: value`");
                continue;
            };
            for (key, value) in pairs {
                let is_new = keys.values.insert(scalar(key)?, scalar(value)?).is_none();
                ensure!(is_new, "line {} repeats a key: remove one", key.span.start.line());
            }
        }
        Ok(keys)
    }

    /// Reads a key's text. An empty value counts as none.
    pub(super) fn text(&mut self, key: &str) -> Option<String> {
        self.values.remove(key).filter(|value| !value.is_empty())
    }

    /// Reads and drops the keys that begin with one of `prefixes`.
    pub(super) fn ignore_all(&mut self, prefixes: &[&str]) {
        self.values.retain(|key, _| !prefixes.iter().any(|prefix| key.starts_with(prefix)));
    }

    /// Reads a block of `name=value` lines.
    pub(super) fn properties(&mut self, key: &str) -> Vec<(String, String)> {
        let (text, mut pairs) = (self.text(key).unwrap_or_default(), Vec::new());
        for line in text.lines().filter(|line| !is_blank(line)) {
            match line.split_once('=') {
                Some((name, value)) => {
                    pairs.push((name.trim().to_owned(), value.trim().to_owned()))
                }
                // The line is not shown, because it may hold a password.
                None => self.reject(key, "has a line that is not name=value"),
            }
        }
        pairs
    }

    /// Replaces a block by its properties, which override earlier ones.
    pub(super) fn unpack(&mut self, key: &str) {
        for (name, value) in self.properties(key) {
            self.values.insert(name, value);
        }
    }

    /// Reads a number, which is required if there is no default. After an error it returns the
    /// range's start.
    pub(super) fn number<T: Copy + Display + FromStr + PartialOrd>(
        &mut self,
        key: &str,
        range: RangeInclusive<T>,
        default: Option<T>,
    ) -> T {
        let text = self.text(key);
        let value = text.as_ref().map_or(default, |text| text.replace('_', "").parse().ok());
        value.filter(|value| range.contains(value)).unwrap_or_else(|| {
            let (min, max) = (range.start(), range.end());
            let why = match &text {
                Some(text) => format!("is {text}, but only {min} to {max} are supported"),
                None => format!("is missing: set it to a number from {min} to {max}"),
            };
            self.reject(key, &why);
            *min
        })
    }

    /// Reads one of several words.
    pub(super) fn choice<T: Copy>(&mut self, key: &str, choices: &[(&str, T)]) -> Option<T> {
        let text = self.text(key)?;
        let found = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(&text));
        if found.is_none() {
            let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
            self.reject(key, &format!("is {text}, but must be one of {}", names.join(", ")));
        }
        found.map(|(_, value)| *value)
    }

    pub(super) fn flag(&mut self, key: &str) -> Option<bool> {
        self.choice(key, &[("true", true), ("false", false)])
    }

    pub(super) fn reject(&mut self, key: &str, why: &str) {
        self.errors.push(format!("{key} {why}"));
    }

    /// Fails if a key was rejected or has not been read.
    pub(super) fn finish(mut self) -> Result<()> {
        for key in self.values.keys() {
            let is_security = ["security.", "ssl.", "sasl."].iter().any(|it| key.starts_with(*it));
            let remedy = if is_security { "move it to --command-config" } else { "remove it" };
            self.errors.push(format!("{key} is not supported: {remedy}"));
        }
        ensure!(self.errors.is_empty(), "{}", config::text::shortened(self.errors.join("; ")));
        Ok(())
    }
}

pub(super) fn is_blank(line: &str) -> bool {
    line.trim_start().chars().next().is_none_or(|first| first == '#')
}

/// A scalar as text, which is empty for null.
fn scalar(node: &MarkedYaml<'_>) -> Result<String> {
    Ok(match &node.data {
        YamlData::Value(Scalar::Null) => String::new(),
        YamlData::Value(Scalar::Boolean(it)) => it.to_string(),
        YamlData::Value(Scalar::Integer(it)) => it.to_string(),
        YamlData::Value(Scalar::FloatingPoint(it)) => it.to_string(),
        YamlData::Value(Scalar::String(it)) => it.to_string(),
        _ => bail!(
            "line {} is not `key: value`; lists and nested keys are not supported",
            node.span.start.line()
        ),
    })
}
