//! `odradek config …`: shows and changes configurations, and where each value comes from.

use anyhow::{Context, Result, bail};
use client::cluster::{Cluster, missing};
use client::configs::{self, Change, Entry, Resource, Source, key_values};
use client::conn::code_of;
use client::queue::replay;
use client::throttles::add_default_rates;
use client::units::to_numbers;
use config::keys;
use serde_json::{Value, json};
use wire::error_code::ErrorCode;

use super::table;
use crate::args::{ConfigCommand, Entity};

/// Runs one of the config commands.
pub(crate) fn run(command: &ConfigCommand) -> Result<()> {
    match command {
        ConfigCommand::Reference { json: true, .. } => print_keys(),
        ConfigCommand::Reference { toml: false, .. } => print!("{}", config::docs::reference()),
        ConfigCommand::Reference { toml: true, .. } => print!("{}", config::docs::example()),
        ConfigCommand::Describe { bootstrap, entity, keys, all, synonyms, documentation, json } => {
            let mut cluster = bootstrap.connect()?;
            let mut entries = configs::describe(&mut cluster, &resource(entity)?)
                .map_err(|error| explain(&mut cluster, entity, error))?;
            if entity.broker.is_some() {
                add_default_rates(&mut entries);
            }
            let unknown = keys.iter().find(|key| entries.iter().all(|entry| entry.name != **key));
            if let Some(key) = unknown {
                bail!("{key} is not a key of {}", resource(entity)?);
            }
            let shown = |entry: &Entry| match keys.is_empty() {
                true => *all || entry.source != Source::DEFAULT,
                false => keys.contains(&entry.name),
            };
            let entries: Vec<_> = entries.into_iter().filter(shown).collect();
            match json {
                true => table::print_json(entries.iter().map(|it| as_json(it, *documentation))),
                false => show(&entries, *synonyms, *documentation),
            }
        }
        ConfigCommand::Alter { bootstrap, entity, set, delete, append, subtract, dry_run, yes } => {
            let mut cluster = bootstrap.connect()?;
            let resource = resource(entity)?;
            let set = to_numbers(set)?;
            let [set, append, subtract] = [&set, append, subtract].map(|args| key_values(args));
            let set = set?.into_iter().map(|(key, value)| Change::Set(key, value));
            let append = append?.into_iter().map(|(key, value)| Change::Append(key, value));
            let subtract = subtract?.into_iter().map(|(key, value)| Change::Subtract(key, value));
            let delete = delete.iter().map(|key| Change::Delete(key));
            let changes: Vec<_> = set.chain(append).chain(subtract).chain(delete).collect();
            let consent = match *dry_run || *yes {
                true => Ok(()),
                false => super::consent::obtain(&mut cluster, &resource, &changes, None),
            };
            consent
                .and_then(|()| configs::alter(&mut cluster, &resource, &changes, *dry_run))
                .map_err(|error| explain(&mut cluster, entity, error))?;
            match dry_run {
                true => println!("{resource} could be altered so."),
                false => println!("Altered {resource}."),
            }
            if *dry_run {
                eprintln!("The change is valid. Nothing was changed, because of --dry-run.");
            }
            for change in &changes {
                if let Change::Set(replay::TOPIC_KEY, topic) = *change {
                    warn_about_dead_letter_topic(&mut cluster, topic);
                }
            }
        }
    }
    Ok(())
}

fn explain(cluster: &mut Cluster, entity: &Entity, error: anyhow::Error) -> anyhow::Error {
    match &entity.topic {
        Some(topic) => missing::explain(cluster, topic, error),
        None => error,
    }
}

/// Brokers accept any name, and find a problem only at the first dead letter. What the user may not describe
/// is not checked.
fn warn_about_dead_letter_topic(cluster: &mut Cluster, topic: &str) {
    if topic.is_empty() || topic == config::DEFAULT_DEAD_LETTER_TOPIC {
        return;
    }
    let broker = cluster.brokers().ok().and_then(|ids| ids.first().copied());
    let of_broker = broker.and_then(|id| configs::describe(cluster, &Resource::Broker(id)).ok());
    let of_topic = configs::describe(cluster, &Resource::Topic(topic.to_owned()));
    let is_missing =
        of_topic.as_ref().is_err_and(|it| code_of(it) == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    let entries: Vec<Entry> = of_broker.into_iter().chain(of_topic.ok()).flatten().collect();
    let values: Vec<(&str, &str)> =
        entries.iter().filter_map(|it| Some((it.name.as_str(), it.value.as_deref()?))).collect();
    if let Some(problem) = dead_letter_problem(topic, is_missing, &values) {
        eprintln!(
            "odradek: warning: the dead-letter topic {topic} {problem}. Until then, failed records \
             wait for their dead letters to be written"
        );
    }
}

/// Why a topic cannot take dead letters, and the remedy. `values` has its configuration and a broker's.
fn dead_letter_problem(topic: &str, is_missing: bool, values: &[(&str, &str)]) -> Option<String> {
    let value = |key: &str| values.iter().find(|it| it.0 == key).map(|it| it.1);
    if let Some(prefix) = value(DEAD_LETTER_PREFIX).filter(|prefix| !topic.starts_with(*prefix)) {
        return Some(format!(
            "does not begin with `{prefix}`; choose another name, or change the brokers' \
             {DEAD_LETTER_PREFIX}"
        ));
    }
    if is_missing && value(DEAD_LETTER_AUTO_CREATE) != Some("true") {
        return Some(format!(
            "does not exist; run `odradek topic create {topic} --config {DEAD_LETTER_ENABLE}=true`"
        ));
    }
    (value(DEAD_LETTER_ENABLE) == Some("false")).then(|| {
        format!(
            "does not accept dead letters; run `odradek config alter --topic {topic} --set \
             {DEAD_LETTER_ENABLE}=true`"
        )
    })
}

fn resource(entity: &Entity) -> Result<Resource> {
    let Entity { topic, broker, broker_default, broker_loggers, group, client_metrics } = entity;
    let named = topic.clone().map(Resource::Topic);
    let named = named.or(broker.map(Resource::Broker));
    let named = named.or(broker_default.then_some(Resource::BrokerDefault));
    let named = named.or(broker_loggers.map(Resource::BrokerLoggers));
    let named = named.or_else(|| group.clone().map(Resource::Group));
    let named = named.or_else(|| client_metrics.clone().map(Resource::ClientMetrics));
    named.context("no resource was given; name one, for example with --topic NAME")
}

fn show(entries: &[Entry], synonyms: bool, documentation: bool) {
    let rows = entries.iter().map(|entry| {
        let mut notes = Vec::new();
        notes.extend(entry.read_only.then_some("read-only"));
        notes.extend(entry.sensitive.then_some("sensitive"));
        let value = value(entry.value.as_deref(), entry.sensitive);
        vec![entry.name.clone(), value, entry.source.name().to_owned(), notes.join(",")]
    });
    if !synonyms && !documentation {
        table::print(&["KEY", "VALUE", "SOURCE", "NOTES"], rows.collect());
        return;
    }
    for (entry, row) in entries.iter().zip(rows) {
        println!("{}", row.join("  ").trim_end());
        if synonyms {
            for it in &entry.synonyms {
                let value = value(it.value.as_deref(), entry.sensitive);
                println!("    {}: {}={value}", it.source.name(), it.name);
            }
        }
        if let Some(text) = entry.documentation.as_deref().filter(|_| documentation) {
            println!("    {text}");
        }
    }
}

fn as_json(entry: &Entry, with_documentation: bool) -> Value {
    let synonyms = entry.synonyms.iter();
    let synonyms =
        synonyms.map(|it| json!({"key": it.name, "value": it.value, "source": it.source.name()}));
    json!({
        "key": entry.name, "value": entry.value, "source": entry.source.name(),
        "is_read_only": entry.read_only, "is_sensitive": entry.sensitive,
        "synonyms": synonyms.collect::<Value>(),
        "documentation": entry.documentation.as_ref().filter(|_| with_documentation),
    })
}

/// Prints the reference of all keys as JSON.
fn print_keys() {
    let all = keys::broker_keys().map(|key| ("broker", key));
    let all = all.chain(keys::topic_keys().map(|key| ("topic", key)));
    let all = all.chain(keys::group_keys().map(|key| ("group", key)));
    let all = all.chain(keys::subscription_keys().map(|key| ("client-metrics", key)));
    table::print_json(all.map(|(resource, key)| {
        let default = Some(key.default_value()).filter(|it| !matches!(it, config::Value::Null));
        json!({
            "resource": resource, "key": key.name, "default": default.map(|it| it.to_string()),
            "allowed": key.allowed(), "is_read_only": key.read_only(), "documentation": key.doc,
        })
    }));
}

/// Distinguishes a secret value from one that is not set.
fn value(value: Option<&str>, sensitive: bool) -> String {
    match value {
        Some(value) => value.to_owned(),
        None if sensitive => "(hidden)".to_owned(),
        None => "(none)".to_owned(),
    }
}

const DEAD_LETTER_ENABLE: &str = "errors.deadletterqueue.group.enable";
const DEAD_LETTER_PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
const DEAD_LETTER_AUTO_CREATE: &str = "errors.deadletterqueue.auto.create.topics.enable";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unusable_dead_letter_topic_gets_a_warning() {
        let (prefix, creates) = ((DEAD_LETTER_PREFIX, "dlq."), (DEAD_LETTER_AUTO_CREATE, "true"));
        let (enabled, disabled) = ((DEAD_LETTER_ENABLE, "true"), (DEAD_LETTER_ENABLE, "false"));
        for (topic, is_missing, values, expected) in [
            ("dlq.g", false, vec![prefix, enabled], None),
            ("dlq.g", true, vec![prefix, creates], None),
            ("hidden", false, vec![], None),
            ("dlq.g", true, vec![prefix], Some("does not exist")),
            ("dlq.g", false, vec![creates, disabled], Some("does not accept dead letters")),
            ("other", false, vec![prefix, enabled], Some("does not begin with `dlq.`")),
        ] {
            let problem = dead_letter_problem(topic, is_missing, &values);
            assert_eq!(problem.as_deref().and_then(|it| it.split(';').next()), expected);
        }
    }
}
