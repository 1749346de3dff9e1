//! The traffic of topics in one user's surveys. Nodes keep only the history of their totals.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::Mutex;

use operations::survey::Survey;
use wire::msg::describe_facts::{TopicFacts, section};
use wire::primitives::Uuid;

use crate::cache::lock;

/// Bytes per second, in and out.
pub(crate) type Rates = [i64; 2];

/// The oldest sample first.
#[derive(Default)]
pub(crate) struct Traffic(Mutex<VecDeque<Sample>>);

struct Sample {
    time_ms: i64,
    /// The busiest topics among those whose traffic is known.
    topics: Vec<(Uuid, Rates)>,
}

impl Traffic {
    /// Adds a sample if one is due.
    pub(crate) fn record(&self, now_ms: i64, survey: &Survey) {
        let mut samples = lock(&self.0);
        // The clock may have been set back.
        samples.retain(|it| (0..KEPT_MS).contains(&(now_ms - it.time_ms)));
        if samples.back().is_some_and(|it| now_ms - it.time_ms < INTERVAL_MS) {
            return;
        }
        let known = survey.cluster.topics.iter().filter_map(|it| Some((it.id, rates(survey, it)?)));
        let mut known: Vec<(Uuid, Rates)> = known.collect();
        known.sort_by_key(|it| Reverse(it.1[0].saturating_add(it.1[1])));
        let topics = known[..known.len().min(TOPICS_MAX)].to_vec();
        samples.push_back(Sample { time_ms: now_ms, topics });
    }

    pub(crate) fn of(&self, topic: Uuid) -> Vec<(i64, Rates)> {
        let point = |sample: &Sample| {
            sample.topics.iter().find(|it| it.0 == topic).map(|it| (sample.time_ms, it.1))
        };
        lock(&self.0).iter().filter_map(point).collect()
    }
}

/// `None` unless every leader reports it, so that a silent broker does not look like less traffic.
pub(crate) fn rates(survey: &Survey, topic: &TopicFacts) -> Option<Rates> {
    let mut sum: Rates = [0, 0];
    for partition in &topic.partitions {
        // Kafka's brokers report only sizes.
        let leader = survey.facts(partition.leader).filter(|it| it.has(section::NODE))?;
        let replica = leader.replica(&topic.name, partition.index)?;
        sum[0] = sum[0].saturating_add(replica.bytes_in_per_s);
        sum[1] = sum[1].saturating_add(replica.bytes_out_per_s);
    }
    Some(sum)
}

/// Nodes average their rates over a period of the same length.
const INTERVAL_MS: i64 = 30_000;
const KEPT_MS: i64 = 3_600_000;
/// The samples of this many topics take 2 MiB.
const TOPICS_MAX: usize = 500;

#[cfg(test)]
mod tests {
    use operations::survey::Facts;
    use wire::msg::describe_facts::{PartitionFacts, ReplicaFacts};

    use super::*;

    #[test]
    fn samples_are_limited_and_a_silent_leader_leaves_a_gap() {
        let (mut survey, traffic) = (Survey::default(), Traffic::default());
        let partitions = vec![PartitionFacts { leader: 1, ..PartitionFacts::default() }];
        survey.cluster.topics = vec![TopicFacts { partitions, ..TopicFacts::default() }; 600];
        let id = survey.cluster.topics[0].id;
        traffic.record(0, &survey);
        let replicas = vec![ReplicaFacts { bytes_in_per_s: 7, ..ReplicaFacts::default() }];
        survey.nodes.insert(1, Ok(Facts { sections: section::NODE, replicas, ..Facts::default() }));
        traffic.record(1, &survey);
        traffic.record(INTERVAL_MS, &survey);
        assert_eq!(traffic.of(id), [(INTERVAL_MS, [7, 0])]);
        (2..130).for_each(|nth| traffic.record(nth * INTERVAL_MS, &survey));
        assert_eq!(traffic.of(id).len(), 120);
        assert!(lock(&traffic.0).iter().all(|it| it.topics.len() == TOPICS_MAX));
    }
}
