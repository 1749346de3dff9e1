//! Kafka's replication throttles: a rate on each broker, and on each topic the lists of the
//! replicas that it applies to.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use wire::error_code::ErrorCode;
use wire::msg::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};

use super::cluster::Cluster;
use super::configs::{self, Change, Resource};
use super::conn::{code_of, is_broken};
use super::moves;
use super::partitions::TopicPartition;

/// The entries of a topic's two lists, each `PARTITION:BROKER` or `*`: those that send, and those
/// that fetch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Lists([BTreeSet<String>; 2]);

impl Lists {
    /// Throttles the copying of a partition. A list of `*` covers it already.
    pub(crate) fn add(&mut self, partition: i32, senders: &[i32], fetchers: &[i32]) {
        for (list, brokers) in self.0.iter_mut().zip([senders, fetchers]) {
            if !list.contains(ALL) {
                list.extend(brokers.iter().map(|broker| format!("{partition}:{broker}")));
            }
        }
    }

    /// The lists without the entries of the partitions that `is_dropped` accepts. `*` stays.
    pub(crate) fn without(&self, is_dropped: impl Fn(i32) -> bool) -> Self {
        let stays = |entry: &&String| !partition_of(entry).is_some_and(&is_dropped);
        Self(self.0.each_ref().map(|list| list.iter().filter(stays).cloned().collect()))
    }

    pub(crate) fn covers(&self, partition: i32) -> bool {
        self.0.iter().flatten().any(|entry| entry == ALL || partition_of(entry) == Some(partition))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().all(BTreeSet::is_empty)
    }
}

fn partition_of(entry: &str) -> Option<i32> {
    entry.split_once(':')?.0.parse().ok()
}

/// The lists of all topics that have any, and whose configuration the caller may describe.
pub(crate) fn lists(cluster: &mut Cluster) -> Result<BTreeMap<String, Lists>> {
    let mut found: BTreeMap<String, Lists> = BTreeMap::new();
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
                let Some(side) = LISTS.iter().position(|key| *key == config.name) else { continue };
                let entries = config.value.unwrap_or_default().split(',').map(str::trim);
                for entry in entries.filter(|entry| !entry.is_empty()) {
                    let lists = found.entry(result.resource_name.to_owned()).or_default();
                    lists.0[side].insert(entry.to_owned());
                }
            }
        }
    }
    Ok(found)
}

/// Replaces a topic's lists, unless the topic has been deleted.
pub(crate) fn set_lists(cluster: &mut Cluster, topic: &str, lists: &Lists) -> Result<()> {
    let values = lists.0.each_ref().map(|list| list.iter().cloned().collect::<Vec<_>>().join(","));
    let changes = LISTS.iter().zip(&values).map(|(key, value)| match value.is_empty() {
        true => Change::Delete(key),
        false => Change::Set(key, value),
    });
    let changes: Vec<_> = changes.collect();
    match configs::alter(cluster, &Resource::Topic(topic.to_owned()), &changes, false) {
        Err(error) if code_of(&error) == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Ok(()),
        outcome => outcome,
    }
}

/// Sets a broker's rates in bytes per second, or with `None` deletes them.
pub(crate) fn set_rates(cluster: &mut Cluster, broker: i32, rate: Option<u64>) -> Result<()> {
    put_rates(cluster, broker, &Rates(RATES.map(|_| rate.map(|rate| rate.to_string()))))
}

/// The dynamic rates of one broker.
#[derive(Debug, Default)]
pub(crate) struct Rates([Option<String>; 3]);

/// A broker's dynamic rates. Only the broker itself reports them, so one that is down has none.
pub(crate) fn rates(cluster: &mut Cluster, broker: i32) -> Result<Rates> {
    cluster.topics_of([])?;
    if !cluster.is_live(broker) {
        return Ok(Rates::default());
    }
    let resource = Resource::Broker(broker);
    let entries = configs::describe(cluster, &resource)?;
    let own = |key| entries.iter().find(|it| it.name == key && it.source.is_own(&resource));
    Ok(Rates(RATES.map(|key| own(key)?.value.clone())))
}

/// Replaces a broker's dynamic rates.
pub(crate) fn put_rates(cluster: &mut Cluster, broker: i32, rates: &Rates) -> Result<()> {
    let changes = RATES.iter().zip(&rates.0).map(|(key, rate)| match rate {
        Some(rate) => Change::Set(key, rate),
        None => Change::Delete(key),
    });
    let changes: Vec<_> = changes.collect();
    match configs::alter(cluster, &Resource::Broker(broker), &changes, false) {
        // Kafka's brokers accept only their own configuration, so that of a dead one must stay.
        Err(error) if !is_broken(&error) && !cluster.is_live(broker) => Ok(()),
        outcome => outcome,
    }
}

/// Deletes the entries of partitions that are not being reassigned, in one topic or all. Returns
/// whether there were any, and whether some list is left.
pub(crate) fn clear_idle_lists(cluster: &mut Cluster, only: Option<&str>) -> Result<(bool, bool)> {
    let found = lists(cluster)?;
    let ongoing = moves::reassignments(cluster)?;
    let (mut has_cleared, mut is_any_left) = (false, false);
    for (topic, lists) in found {
        let is_idle = |at| !ongoing.contains_key(&TopicPartition::new(&*topic, at));
        let rest = lists.without(|at| only.is_none_or(|only| only == topic) && is_idle(at));
        if rest != lists {
            set_lists(cluster, &topic, &rest)?;
            has_cleared = true;
        }
        is_any_left |= !rest.is_empty();
    }
    Ok((has_cleared, is_any_left))
}

/// Deletes the rates of all brokers, dead ones included.
pub(crate) fn clear_rates(cluster: &mut Cluster) -> Result<()> {
    let topics = cluster.topics()?;
    let replicas = topics.iter().flat_map(|topic| &topic.partitions).flat_map(|it| &it.replicas);
    let brokers: BTreeSet<i32> = replicas.copied().chain(cluster.brokers()?).collect();
    brokers.into_iter().try_for_each(|broker| set_rates(cluster, broker, None))
}

const LISTS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
const RATES: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];
const ALL: &str = "*";
/// The `ConfigResource` type of topics.
const TOPIC: i8 = 2;
/// The most topics in one DescribeConfigs request.
const TOPICS_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_entries_of_a_partition_come_and_go() {
        let theirs = Lists([["7:1".to_owned()].into(), [ALL.to_owned()].into()]);
        let mut lists = theirs.clone();
        lists.add(0, &[1, 2], &[3]);
        assert_eq!(Vec::from_iter(&lists.0[0]), ["0:1", "0:2", "7:1"]);
        assert_eq!(Vec::from_iter(&lists.0[1]), [ALL], "Kafka rejects entries beside `*`");
        assert_eq!(lists.without(|partition| partition == 0), theirs);
        assert!(lists.without(|_| true).covers(5));
    }
}
