//! Builds the configuration at startup from defaults, the file, the environment and command line
//! options.

use std::fmt;
use std::path::Path;

use crate::error::{LoadError, LoadErrors, Origin, Problem};
use crate::keys::foreign::{self, Effect};
use crate::layer::Static;
use crate::node::{Config, Start};
use crate::providers::{self, Providers, Variables};
use crate::table::Key;
use crate::value::{self, Value};
use crate::{environment, file, keys, per_listener, secret};

/// Collects settings from the file, the environment and options. Later settings override earlier
/// ones.
#[derive(Default)]
pub struct ConfigBuilder {
    /// The entries are validated only in `build`, because a value may refer to a config provider that is
    /// declared later.
    entries: Vec<Result<file::Entry, LoadError>>,
    start: Start,
}

impl fmt::Debug for ConfigBuilder {
    /// Omits entries and variables, because they hold passwords.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConfigBuilder").finish_non_exhaustive()
    }
}

impl Config {
    /// Starts from the defaults.
    #[must_use]
    pub fn builder() -> ConfigBuilder {
        ConfigBuilder::default()
    }
}

impl Default for Config {
    /// The configuration in which no key is set.
    fn default() -> Self {
        Self::builder().build().expect("the table test builds the defaults")
    }
}

impl ConfigBuilder {
    /// Reads a file, or else the `.properties` and `.toml` files of a folder in the order of their names.
    #[must_use]
    pub fn file_or_folder(mut self, path: &Path) -> Self {
        if !path.is_dir() {
            return self.file(path);
        }
        match file::in_folder(path) {
            Ok((files, misnamed)) => {
                let warnings = misnamed.iter().map(|it| format!("{}: {MISNAMED}", it.display()));
                self.start.notes.warnings.extend(warnings);
                files.iter().fold(self, |builder, file| builder.file(file))
            }
            Err(error) => {
                self.entries.push(Err(unreadable(path, &error)));
                self
            }
        }
    }

    /// Reads a file: TOML, or Kafka's properties where its name ends in `.properties`.
    #[must_use]
    pub fn file(mut self, path: &Path) -> Self {
        match crate::input::read_settings(path) {
            Ok(bytes) => self.entries(file::read(path, &bytes)),
            Err(error) => {
                self.entries.push(Err(unreadable(path, &error)));
                self
            }
        }
    }

    /// Reads the text of a TOML file; `path` is for messages only.
    #[must_use]
    pub fn toml(self, path: &Path, text: &str) -> Self {
        self.entries(file::toml(path, text))
    }

    fn entries(mut self, entries: Result<Vec<file::Entry>, Vec<LoadError>>) -> Self {
        match entries {
            Ok(entries) => self.entries.extend(entries.into_iter().map(Ok)),
            Err(errors) => self.entries.extend(errors.into_iter().map(Err)),
        }
        self
    }

    /// Reads environment variables as Kafka's container images do, such as `KAFKA_NODE_ID`
    /// for `node.id`. Variables that match no key are skipped.
    #[must_use]
    pub fn environment(mut self, variables: impl IntoIterator<Item = (String, String)>) -> Self {
        self.start.variables = variables.into_iter().collect();
        let entries = environment::read(&mut self.start.variables, &mut self.start.notes);
        let advertised = entries.iter().flatten().rfind(|it| it.key == "advertised.listeners");
        let listeners = advertised
            .and_then(|it| Some((it.origin.clone(), environment::listeners_for(&it.value)?)));
        self.entries.extend(entries);
        match listeners.filter(|_| !self.has("listeners")) {
            Some((origin, listeners)) => self.put("listeners", &listeners, origin),
            None => self,
        }
    }

    fn has(&self, key: &str) -> bool {
        self.entries.iter().flatten().any(|it| it.key == key)
    }

    /// Adds the argument of `--set`: `KEY=VALUE`.
    #[must_use]
    pub fn set(mut self, argument: &str) -> Self {
        match argument.split_once('=') {
            Some((key, value)) => self.put(key.trim(), value, Origin::Set),
            None => {
                let message = format!("{}: not of the form KEY=VALUE", secret::redact(argument));
                self.entries.push(Err(LoadError::new(Origin::Set, message)));
                self
            }
        }
    }

    /// Adds a value from a dedicated option, such as `--data` for `log.dirs`.
    #[must_use]
    pub fn put(mut self, name: &str, text: &str, origin: Origin) -> Self {
        self.entries.push(Ok(file::Entry::new(name.to_owned(), text.to_owned(), origin)));
        self
    }

    /// Sets the function that looks up this machine's name, which is advertised if `listeners` has
    /// no host. Without the function, such a configuration is rejected.
    #[must_use]
    pub fn host_name(mut self, find: fn() -> Option<String>) -> Self {
        self.start.host_name = Some(find);
        self
    }

    /// Builds the configuration, or returns the first errors. Consistency between keys is checked last.
    pub fn build(mut self) -> Result<Config, LoadErrors> {
        let providers = Providers::declared_in(&self.entries).map_err(|it| LoadErrors(vec![it]))?;
        // Beside `process.roles` the key is left over from a migration, and Kafka ignores it.
        if self.has("process.roles") && self.has(ZOOKEEPER) {
            self.entries.retain(|entry| !entry.as_ref().is_ok_and(|it| it.key == ZOOKEEPER));
            self.start.notes.idle.insert(ZOOKEEPER.to_owned(), foreign::NO_ZOOKEEPER);
        }
        let outcomes = self.entries.into_iter().map(|entry| {
            let entry = entry?;
            let taken = resolve(&entry, &providers, &self.start.variables)
                .and_then(|text| take(&mut self.start, &entry, &text));
            taken.map_err(|message| LoadError::new(entry.origin, message))
        });
        let mut errors: Vec<_> = outcomes.filter_map(Result::err).take(ERRORS_MAX + 1).collect();
        if let Some(further) = errors.get_mut(ERRORS_MAX) {
            let message = format!("only {ERRORS_MAX} mistakes are listed, and the next is here");
            *further = LoadError::new(further.origin.clone(), message);
        }
        if !errors.is_empty() {
            return Err(LoadErrors(errors));
        }
        Config::from_start(self.start).map_err(|error| LoadErrors(vec![error]))
    }
}

const UNSET_IF_EMPTY: [&str; 3] = [
    "rsm.config.storage.gcs.credentials.default",
    "rsm.config.storage.gcs.resumable.upload.chunk.size",
    "rsm.config.storage.azure.upload.block.size",
];
/// The search for the key that was meant takes milliseconds for each unknown one.
const ERRORS_MAX: usize = 20;
const ZOOKEEPER: &str = "zookeeper.connect";
const MISNAMED: &str = "the settings in this file are ignored, because its name ends neither in \
    .properties nor in .toml; rename it, or move it out of the folder";
const MULTIBYTE: &str = "the value has characters beyond ASCII, which are read as UTF-8 here and as \
    ISO-8859-1 by Kafka and its tools, so a name or password differs; write them as \\uXXXX for both";

fn unreadable(path: &Path, error: &std::io::Error) -> LoadError {
    let message = format!("cannot read {}: {error}", path.display());
    let file = crate::UnreadableFile { path: Some(path.to_owned()), kind: error.kind() };
    LoadError { origin: Origin::Flag("--config"), message, unreadable: Some(file) }
}

/// The value of an entry with the references to providers replaced.
fn resolve(
    entry: &file::Entry,
    providers: &Providers,
    variables: &Variables,
) -> Result<String, String> {
    let key = || match entry.may_continue_secret {
        true => secret::AFTER_SECRET.to_owned(),
        false => secret::redact(&entry.key),
    };
    let name = secret::without_listener(&entry.key);
    if (name != entry.key || secret::is_known(name))
        && secret::is_swallowed(&entry.key, &entry.value)
    {
        let why = "its value includes the setting of a secret; put the secret on its own line, \
                   and remove the backslash at the end of this line";
        return Err(format!("{}: {why}", key()));
    }
    providers.resolve(&entry.value, variables).map_err(|why| format!("{}: {why}", key()))
}

fn take(start: &mut Start, entry: &file::Entry, text: &str) -> Result<(), String> {
    let (name, origin) = (&*entry.key, entry.origin.clone());
    if entry.is_multibyte {
        start.notes.warnings.insert(format!("{origin}: {MULTIBYTE}"));
    }
    let accepted = match name.strip_prefix(per_listener::PREFIX) {
        Some(_) => {
            // Kafka trims these values like all others.
            start.of_listeners.push(file::Entry::new(
                name.to_owned(),
                text.trim().to_owned(),
                origin,
            ));
            return Ok(());
        }
        None if providers::is_class(name) => Accepted::Idle(providers::UNNAMED),
        None if entry.may_continue_secret && foreign::rule(name).is_none() => {
            let hint = keys::hint(name, keys::broker_keys());
            let hint = hint.unwrap_or_else(|| "no such key".to_owned());
            return Err(format!("{} cannot be set: {hint}", secret::AFTER_SECRET));
        }
        None => accept(name, text)?,
    };
    match accepted {
        Accepted::Value(key, value) => drop(start.fixed.insert(key.name, Static { value, origin })),
        Accepted::Idle(why) => drop(start.notes.idle.insert(secret::redact(name), why)),
        Accepted::Default => {}
    }
    Ok(())
}

/// How a key that is set at startup is handled.
enum Accepted {
    /// The value takes effect.
    Value(&'static Key, Value),
    /// It is a Kafka key that has no effect here, for the given reason.
    Idle(&'static str),
    /// The value is Kafka's default, so it changes nothing.
    Default,
}

/// Reads a static value; the error names the key, the value and the allowed values.
fn accept(name: &str, text: &str) -> Result<Accepted, String> {
    let Some(key) = keys::broker_key(name) else {
        return accept_foreign(name, text);
    };
    // Templates leave these empty where nodes do not use SASL, and Kafka then never reads them.
    if name.starts_with("sasl.mechanism.") && text.trim().is_empty() {
        return Ok(Accepted::Value(key, key.default_value()));
    }
    // Templates also leave the numbers and switches of the stores that they do not use empty.
    if UNSET_IF_EMPTY.contains(&name) && text.trim().is_empty() {
        return Ok(Accepted::Default);
    }
    let rejected = |problem: Problem| {
        let allowed = key.allowed();
        let known =
            matches!(problem, Problem::OneOf { .. }) || problem.to_string().ends_with(&allowed);
        let allowed = if known { String::new() } else { format!(" (allowed: {allowed})") };
        format!("{}: {problem}{allowed}", secret::setting(name, text))
    };
    let value = key.parse(text).map_err(rejected)?;
    key.supports(&value).map_err(|why| format!("{}: {why}", secret::setting(name, text)))?;
    Ok(Accepted::Value(key, value))
}

/// Handles a key that is not in the broker's table: an unsupported Kafka key, a topic key, or a
/// typo.
fn accept_foreign(name: &str, text: &str) -> Result<Accepted, String> {
    let Some(rule) = foreign::rule(name) else { return Err(unknown(name)) };
    match rule.effect {
        Effect::StandsFor(key) => accept(key, text),
        Effect::None => {
            let kind = foreign::type_of(name);
            match kind.map(|kind| value::parse(kind, text)) {
                Some(Err(problem)) => Err(format!("{}: {problem}", secret::setting(name, text))),
                _ => Ok(Accepted::Idle(rule.why)),
            }
        }
        Effect::Rejected if foreign::is_default(name, text) => Ok(Accepted::Default),
        Effect::Rejected => Err(unknown(name)),
    }
}

fn unknown(name: &str) -> String {
    if keys::topic_key(name).is_some() {
        let default = keys::topic_key(name).and_then(|key| key.synonyms.first());
        let instead = default.map(|key| format!("; its default is {}", key.name));
        return format!("{name} is set on topics{}", instead.unwrap_or_default());
    }
    let hint = keys::hint(name, keys::broker_keys());
    let name = secret::redact(name);
    match hint {
        Some(hint) => format!("{name} cannot be set: {hint}"),
        None => {
            format!(
                "{name}: no such key; cli/manual/reference/config.md and `odradek config reference` list all"
            )
        }
    }
}

#[cfg(test)]
mod tests;
