//! Kafka's replication throttles: a rate on each broker, and on each topic the lists of the
//! replicas that it applies to.
//!
//! Commands write the broker of an entry with a leading zero, as in `7:02`. Kafka and Odradek read the
//! same replica from it. But the text differs from an operator's or the controller's `7:2`, so APPEND
//! and SUBTRACT never touch theirs, and a later command knows what a killed one has left.

use anyhow::Result;
use lean::{SortedMap, SortedSet};
use wire::error_code::ErrorCode;
use wire::msg::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};

use crate::cluster::Cluster;
use crate::configs::{self, Change, Resource, Source, Synonym};
use crate::conn::code_of;
use crate::partitions::TopicPartition;

/// An entry of one of a topic's two lists.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    pub topic: String,
    /// [`SENDERS`] or [`FETCHERS`].
    list: &'static str,
    /// `PARTITION:BROKER` or `*`.
    text: String,
}

impl Entry {
    /// A command's entry for a replica.
    pub(crate) fn new(list: &'static str, at: &TopicPartition, broker: i32) -> Self {
        Self { topic: at.topic.clone(), list, text: format!("{}:0{broker}", at.partition) }
    }

    /// Whether a command has written this entry.
    pub(crate) fn is_of_command(&self) -> bool {
        self.text.split_once(":0").is_some_and(|(_, broker)| !broker.is_empty())
    }

    /// `None` for `*`.
    pub fn partition(&self) -> Option<TopicPartition> {
        Some(TopicPartition::new(&*self.topic, self.text.split_once(':')?.0.parse().ok()?))
    }

    /// The `*` of the entry's list, beside which Kafka rejects other entries.
    pub(crate) fn wildcard(&self) -> Self {
        Self { text: "*".to_owned(), ..self.clone() }
    }
}

/// The entries of all topics whose configuration the caller may describe.
pub fn entries(cluster: &mut Cluster) -> Result<SortedSet<Entry>> {
    let mut found = SortedSet::new();
    for topics in cluster.topics()?.chunks(TOPICS_MAX) {
        let resources = topics.iter().map(|topic| DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: &topic.name,
            configuration_keys: Some(LISTS.to_vec().into()),
        });
        let request =
            DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        let response: DescribeConfigsResponse<'_> = cluster.any().call(&request)?;
        for result in &response.results {
            for config in &result.configs {
                let Some(list) = LISTS.into_iter().find(|key| *key == config.name) else {
                    continue;
                };
                let texts = config.value.unwrap_or_default().split(',').map(str::trim);
                for text in texts.filter(|text| !text.is_empty()).map(str::to_owned) {
                    found.insert(Entry { topic: result.resource_name.to_owned(), list, text });
                }
            }
        }
    }
    Ok(found)
}

/// Adds entries to their lists, unless their topics have been deleted.
pub(crate) fn append<'a>(
    cluster: &mut Cluster,
    entries: impl IntoIterator<Item = &'a Entry>,
) -> Result<()> {
    change(cluster, entries, |key, value| Change::Append(key, value))
}

/// Removes entries from their lists, if they are there.
pub(crate) fn subtract<'a>(
    cluster: &mut Cluster,
    entries: impl IntoIterator<Item = &'a Entry>,
) -> Result<()> {
    change(cluster, entries, |key, value| Change::Subtract(key, value))
}

fn change<'a>(
    cluster: &mut Cluster,
    entries: impl IntoIterator<Item = &'a Entry>,
    operation: for<'b> fn(&'b str, &'b str) -> Change<'b>,
) -> Result<()> {
    let mut topics: SortedMap<&str, SortedMap<&str, Vec<&str>>> = SortedMap::new();
    for it in entries {
        topics.entry(&it.topic).or_default().entry(it.list).or_default().push(&it.text);
    }
    for (topic, lists) in topics {
        let values: Vec<_> = lists.into_iter().map(|(key, of)| (key, of.join(","))).collect();
        let changes: Vec<_> = values.iter().map(|(key, value)| operation(key, value)).collect();
        match configs::alter(cluster, &Resource::Topic(topic.to_owned()), &changes, false) {
            Err(error) if code_of(&error) == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {}
            outcome => outcome?,
        }
    }
    Ok(())
}

/// Adds the rates that a broker's description leaves out while they are not set.
pub fn add_default_rates(entries: &mut Vec<configs::Entry>) {
    for key in RATES.into_iter().filter_map(config::keys::broker_key) {
        if entries.iter().any(|it| it.name == key.name) {
            continue;
        }
        let (name, value, source) =
            (key.name.to_owned(), key.default_value().text(), Source::DEFAULT);
        entries.push(configs::Entry {
            synonyms: vec![Synonym { name: name.clone(), value: value.clone(), source }],
            name,
            value,
            source,
            sensitive: false,
            read_only: false,
            documentation: Some(key.doc.to_owned()),
        });
    }
    entries.sort_by(|a, b| a.name.cmp(&b.name));
}

pub(crate) const SENDERS: &str = "leader.replication.throttled.replicas";
pub(crate) const FETCHERS: &str = "follower.replication.throttled.replicas";
const LISTS: [&str; 2] = [SENDERS, FETCHERS];
/// The keys of a broker's rates, in bytes per second.
pub(crate) const RATES: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];
/// The `ConfigResource` type of topics.
const TOPIC: i8 = 2;
/// The most topics in one DescribeConfigs request.
const TOPICS_MAX: usize = 200;

/// Parses a throttle, such as `50MiB`.
pub fn rate(text: &str) -> Result<u64, String> {
    let rate = config::units::bytes(text.trim_end_matches("/s")).map_err(|it| it.to_string())?;
    match (1_024..=i64::MAX as u64).contains(&rate) {
        true => Ok(rate),
        false => Err("give a rate of at least 1KiB, such as 50MiB".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entries_of_commands_differ_from_all_others() {
        let at = TopicPartition::new("t", 7);
        for broker in [0, 2, 10] {
            let own = Entry::new(SENDERS, &at, broker);
            let theirs = Entry { text: format!("7:{broker}"), ..own.clone() };
            assert!(own.is_of_command() && !theirs.is_of_command());
            assert_eq!((own.partition(), theirs.partition()), (Some(at.clone()), Some(at.clone())));
            assert!(!own.wildcard().is_of_command() && own.wildcard().partition().is_none());
        }
    }
}
