//! Which core has which replicas, and how busy they keep it.

use lean::SortedMap;
use operations::survey::Facts;
use wire::msg::describe_facts::{CoreLoad, ReplicaFacts, section};

use crate::snapshot::Snapshot;

pub(super) struct Replica<'a> {
    pub(super) node: i32,
    pub(super) facts: &'a ReplicaFacts,
    pub(super) is_leader: bool,
    /// The bytes per second that the replica writes and sends. Kafka does not report them.
    pub(super) traffic: Option<i64>,
}

/// A core, or a whole broker if its cores are not known.
pub(super) struct Core<'a> {
    pub(super) node: i32,
    pub(super) core: Option<i32>,
    pub(super) replicas: Vec<Replica<'a>>,
    /// Kafka does not report the load.
    pub(super) load: Option<&'a CoreLoad>,
    pub(super) size: i64,
    pub(super) traffic: Option<i64>,
}

impl Core<'_> {
    pub(super) fn name(&self) -> String {
        match self.core {
            Some(core) => format!("core {core} of node {}", self.node),
            None => format!("node {}", self.node),
        }
    }
}

/// The cores of one broker or all, in order, with the replicas of one topic or all.
pub(super) fn cores<'a>(
    snapshot: &'a Snapshot,
    node: Option<i32>,
    topic: Option<&str>,
) -> Vec<Core<'a>> {
    let survey = &snapshot.survey;
    let brokers = survey.cluster.nodes.iter().filter(|it| it.is_broker);
    let brokers = brokers.filter(|it| node.is_none_or(|id| id == it.id));
    let brokers: Vec<&Facts> = brokers.filter_map(|it| survey.facts(it.id)).collect();
    let fits = brokers.iter().map(|it| i64::from(it.node.cores.max(1))).sum::<i64>() <= CORES_MAX;
    let mut cores = Vec::new();
    for facts in brokers {
        let (node, is_measured) = (facts.node_id, facts.has(section::NODE));
        let count = facts.node.cores;
        let is_known = facts.replicas.is_empty() || facts.replicas.iter().any(|it| it.core >= 0);
        let has_cores = fits && is_known && count > 0;
        // An idle core is part of the picture.
        let mut by_core: SortedMap<Option<i32>, Vec<Replica<'a>>> = match has_cores {
            true => (0..count).map(|core| (Some(core), Vec::new())).collect(),
            false => [(None, Vec::new())].into(),
        };
        for own in facts.replicas.iter().filter(|it| topic.is_none_or(|name| name == it.topic)) {
            let leader = survey.partition(&own.topic, own.partition).map(|it| it.leader);
            let is_leader = leader == Some(node);
            // A follower writes what producers send to its leader.
            let led = if is_leader {
                None
            } else {
                snapshot.survey.leader_replica(&own.topic, own.partition)
            };
            let written = led.unwrap_or(own).bytes_in_per_s.max(0);
            let traffic = is_measured.then(|| written.saturating_add(own.bytes_out_per_s.max(0)));
            let core = Some(own.core).filter(|core| has_cores && (0..count).contains(core));
            by_core.entry(core).or_default().push(Replica { node, facts: own, is_leader, traffic });
        }
        cores.extend(by_core.into_iter().map(|(core, replicas)| {
            let size = sum(replicas.iter().map(|it| it.facts.size_bytes));
            let traffic = is_measured.then(|| sum(replicas.iter().filter_map(|it| it.traffic)));
            let load =
                core.and_then(|id| facts.load.as_ref()?.cores.get(usize::try_from(id).ok()?));
            Core { node, core, replicas, load, size, traffic }
        }));
    }
    cores
}

pub(super) fn sum(numbers: impl Iterator<Item = i64>) -> i64 {
    numbers.fold(0, |sum, it| sum.saturating_add(it.max(0)))
}

/// The core with the most traffic.
pub(super) struct Busiest<'a> {
    pub(super) core: &'a Core<'a>,
    pub(super) traffic: i64,
    /// The average traffic of the other cores; `None` if there is no other.
    pub(super) others: Option<i64>,
}

impl<'a> Busiest<'a> {
    /// `None` if there is no traffic. A whole broker is not compared with single cores.
    pub(super) fn of(cores: &'a [Core<'a>]) -> Option<Self> {
        let has_cores = cores.iter().any(|it| it.core.is_some());
        let alike = cores.iter().filter(|it| it.core.is_some() == has_cores);
        let alike: Vec<_> = alike.filter_map(|it| Some((it, it.traffic?))).collect();
        let (core, traffic) = alike.iter().copied().max_by_key(|it| it.1).filter(|it| it.1 > 0)?;
        let rest = sum(alike.iter().map(|it| it.1)) - traffic;
        Some(Self { core, traffic, others: rest.checked_div(alike.len() as i64 - 1) })
    }

    pub(super) fn is_hot_spot(&self) -> bool {
        self.traffic >= QUIET_MAX && self.others.is_some_and(|others| self.traffic / 2 >= others)
    }
}

/// The colours of traffic.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scale {
    /// The bytes per second from one level to the next.
    pub(super) step: i64,
}

impl Scale {
    /// The scale reaches well above the average, so that an even or quiet cluster stays pale.
    pub(super) fn of(cores: &[Core<'_>]) -> Self {
        let rates = || cores.iter().flat_map(|it| &it.replicas).filter_map(|it| it.traffic);
        let mean = sum(rates()).checked_div(rates().count() as i64).unwrap_or(0);
        let top = rates().max().unwrap_or(0).max(mean.saturating_mul(LEVELS)).max(QUIET_MAX);
        Self { step: top / LEVELS }
    }

    /// From 0, for no traffic, to [`LEVELS`].
    pub(super) fn level(self, traffic: i64) -> i64 {
        if traffic <= 0 { 0 } else { ((traffic - 1) / self.step + 1).min(LEVELS) }
    }
}

pub(super) const LEVELS: i64 = 5;
/// So few bytes per second are never hot.
const QUIET_MAX: i64 = 10 << 10;
/// A cluster with more cores gets one box for each broker.
const CORES_MAX: i64 = 512;

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A core of node 1 with a leader for each of `facts`.
    pub(in crate::pages::nodes) fn core(core: i32, facts: &[ReplicaFacts]) -> Core<'_> {
        let replicas = facts.iter().map(|facts| Replica {
            node: 1,
            facts,
            is_leader: true,
            traffic: Some(facts.bytes_in_per_s),
        });
        let size = sum(facts.iter().map(|it| it.size_bytes));
        let traffic = Some(sum(facts.iter().map(|it| it.bytes_in_per_s)));
        Core { node: 1, core: Some(core), replicas: replicas.collect(), load: None, size, traffic }
    }

    fn with_rates(rates: [i64; 8]) -> (Option<(Option<i32>, bool)>, [i64; 8]) {
        let facts = rates.map(|it| ReplicaFacts { bytes_in_per_s: it, ..ReplicaFacts::default() });
        let cores: Vec<_> = (0..).zip(facts.chunks(2)).map(|(id, facts)| core(id, facts)).collect();
        let scale = Scale::of(&cores);
        let busiest = Busiest::of(&cores).map(|it| (it.core.core, it.is_hot_spot()));
        (busiest, rates.map(|rate| scale.level(rate)))
    }

    #[test]
    fn only_uneven_traffic_is_hot() {
        assert_eq!(with_rates([0; 8]), (None, [0; 8]));
        assert_eq!(with_rates([1 << 20; 8]), (Some((Some(3), false)), [1; 8]));
        let quiet = with_rates([0, 0, 90, 0, 0, 0, 0, 0]);
        assert_eq!(quiet, (Some((Some(1), false)), [0, 0, 1, 0, 0, 0, 0, 0]));
        let uneven = with_rates([9, 9, 9, 9, 1 << 20, 9, 9, 0]);
        assert_eq!(uneven, (Some((Some(2), true)), [1, 1, 1, 1, 5, 1, 1, 0]));
    }
}
