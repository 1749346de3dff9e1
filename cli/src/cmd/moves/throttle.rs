//! The throttle of one plan. It covers only the moves under way, because the traffic of a listed
//! replica counts against the rate even while it is in sync.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::plan::{Move, Target};
use crate::client::cluster::Cluster;
use crate::client::partitions::TopicPartition;
use crate::client::throttles::{self, Lists, Rates};

pub(super) struct Throttle {
    rate: Option<u64>,
    /// The entries for partitions outside the plan, which stay.
    kept: BTreeMap<String, Lists>,
    /// The lists that the cluster has; `None` while a change is not acknowledged.
    written: BTreeMap<String, Option<Lists>>,
    /// The brokers whose rates are set.
    limited: BTreeSet<i32>,
    /// The rates to put back on each broker whose rates may be set.
    before: BTreeMap<i32, Rates>,
    /// Whether an earlier run of this plan left its throttle on.
    was_left_on: bool,
}

impl Throttle {
    pub(super) fn new(cluster: &mut Cluster, plan: &[Move], rate: Option<u64>) -> Result<Self> {
        let planned: BTreeSet<_> = plan.iter().map(|it| &it.at).collect();
        let (mut kept, mut written, mut was_left_on) = (BTreeMap::new(), BTreeMap::new(), false);
        for (topic, lists) in throttles::lists(cluster)? {
            let rest = lists.without(|at| planned.contains(&TopicPartition::new(&*topic, at)));
            was_left_on |= rest != lists;
            kept.insert(topic.clone(), rest);
            written.insert(topic, Some(lists));
        }
        let (limited, before) = Default::default();
        Ok(Self { rate, kept, written, limited, before, was_left_on })
    }

    /// Throttles these moves, and no others of the plan.
    pub(super) fn apply(&mut self, cluster: &mut Cluster, moves: &[&Move]) -> Result<()> {
        let mut wanted = self.kept.clone();
        for it in moves.iter().filter(|_| self.rate.is_some()) {
            let mut brokers = it.receivers();
            if let (Target::Replicas { from, .. }, false) = (&it.to, brokers.is_empty()) {
                wanted.entry(it.at.topic.clone()).or_default().add(it.at.partition, from, &brokers);
                brokers.extend(from);
            }
            for broker in brokers {
                if let Entry::Vacant(unknown) = self.before.entry(broker) {
                    // The rates that an earlier run has left are not the operator's.
                    unknown.insert(match self.was_left_on {
                        true => Rates::default(),
                        false => throttles::rates(cluster, broker)?,
                    });
                }
                if !self.limited.contains(&broker) {
                    throttles::set_rates(cluster, broker, self.rate)?;
                    self.limited.insert(broker);
                }
            }
        }
        let topics: BTreeSet<_> = wanted.keys().chain(self.written.keys()).cloned().collect();
        for topic in topics {
            let lists = wanted.remove(&topic).unwrap_or_default();
            if self.written.get(&topic).and_then(Option::as_ref) != Some(&lists) {
                self.written.insert(topic.clone(), None);
                throttles::set_lists(cluster, &topic, &lists)?;
                self.written.insert(topic, Some(lists));
            }
        }
        Ok(())
    }

    pub(super) fn clear(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.apply(cluster, &[])?;
        if self.was_left_on && self.kept.values().all(Lists::is_empty) {
            throttles::clear_rates(cluster)?;
        }
        self.before.iter().try_for_each(|(id, rates)| throttles::put_rates(cluster, *id, rates))
    }
}
