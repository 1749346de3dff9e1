//! Faults that replace a partition's leader without its knowledge.

use std::time::Duration;

use engine::ids::{BrokerId, PartitionId, TopicId};
use engine::rt::sim::Crash;
use replication::fact::Fact;

use super::Run;
use crate::history::{History, Place, Step};

impl Run {
    /// One Produce request writes to several partitions led by `first`, which is cut off from its followers.
    /// All but one of them move to `second`, lose the records, and move back. Only after that can the one
    /// partition that stayed on `first` commit its records.
    pub(super) fn move_leader_and_back(&mut self) {
        let mut brokers: Vec<usize> = self.layout.brokers.clone().collect();
        let places = self.some_partitions();
        // `second` is the active controller if possible, so that leaders can move while `first` is
        // cut off.
        let active = self.active_controller();
        brokers.sort_by_cached_key(|broker| (*broker != active, self.rng.next()));
        let (&[second, first, third, ..], 2..) = (&brokers[..], places.len()) else { return };
        self.scene.history.borrow_mut().outdated = true;
        self.move_leaders(&places, [first, second, third]);
        for follower in [second, third] {
            self.world.cut(self.machine(first), self.machine(follower));
        }
        let (all, moving) = (places.clone(), &places[1..]);
        self.scene.start(&mut self.rng, |client| client.produce_patiently(first, all));
        self.pass(Duration::from_millis(150), || false);
        self.move_leaders(moving, [second, first, third]);
        self.world.heal(self.machine(first), self.machine(second));
        let others = moving.to_vec();
        self.call(|client| client.produce_patiently(second, others));
        self.move_leaders(moving, [first, second, third]);
        self.world.heal(self.machine(first), self.machine(third));
    }

    /// Picks enough partitions that some share a core.
    fn some_partitions(&mut self) -> Vec<Place> {
        let mut places: Vec<_> =
            (0..8).filter_map(|_| self.scene.some_place(&mut self.rng)).collect();
        places.sort_unstable();
        places.dedup();
        places
    }

    fn move_leaders(&mut self, places: &[Place], replicas: [usize; 3]) {
        let places = places.to_vec();
        self.call(|client| client.move_leaders(places, replicas));
    }

    /// Isolates a broker until it is replaced as leader, then kills all other nodes. It must not
    /// serve the partitions that it led.
    pub(super) fn leave_deposed_leader_alone(&mut self) {
        let brokers = self.layout.brokers.len() as u64;
        let alone = usize::try_from(self.rng.below(brokers)).expect("an index");
        let others: Vec<usize> = self.layout.nodes().filter(|other| *other != alone).collect();
        self.scene.history.borrow_mut().outdated = true;
        self.scene.say(|| format!("node {} is cut off until it is the only one left", alone + 1));
        others.iter().for_each(|other| self.world.cut(self.machine(alone), self.machine(*other)));
        self.pass(SESSION_END_MAX, || false);
        others.iter().for_each(|other| self.crash(*other, Crash::Kill));
        let id = BrokerId(self.machine(alone).0.into());
        let places = led_with_followers(&self.scene.history.borrow(), id);
        self.call(|client| client.expect_retriable_errors(alone, places));
        self.last(3_000);
        for other in others {
            self.world.heal(self.machine(alone), self.machine(other));
            self.start(other);
        }
    }
}

/// The partitions that `broker` believes it leads, and that always had a follower in the ISR. Without such a
/// follower, the broker cannot notice that it was replaced, only that it is cut off from the controllers.
fn led_with_followers(history: &History, broker: BrokerId) -> Vec<Place> {
    let published = history.steps.iter().rev().find_map(|step| match step {
        Step::Reported(node, Fact::Published(image)) if *node == broker => Some(image),
        _ => None,
    });
    let was_alone = |topic: TopicId, index: PartitionId, epoch| {
        history.steps.iter().any(|step| {
            let Step::Reported(_, Fact::Applied(image)) = step else { return false };
            let partition = image.topics().partition(topic, index);
            partition.is_some_and(|it| it.leader_epoch >= epoch && *it.isr == [broker])
        })
    };
    let mut places = Vec::new();
    for topic in published.iter().flat_map(|image| image.topics().iter()) {
        for (index, partition) in topic.partitions() {
            if partition.leader == Some(broker)
                && !was_alone(topic.id, index, partition.leader_epoch)
            {
                places.push(Place { topic: topic.id.0, partition: index.0 });
            }
        }
    }
    places
}

/// The longest broker session, plus the time that an isolated controller takes to resign.
const SESSION_END_MAX: Duration = Duration::from_secs(15);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::Fault;
    use crate::options::Options;

    /// The planted bug `late-epoch` forces the first fault too; this shows that the fault alone is harmless.
    #[test]
    fn the_invariants_hold_under_both_faults() {
        for fault in [Fault::LeaderReturns, Fault::DeposedLeaderAlone] {
            for seed in 1..=2 {
                let run = Run { forced: Some(fault), ..Run::new(seed, Options::new(3, 300)) };
                let outcome = run.finish();
                assert_eq!(outcome.violations, [], "{fault}, seed {seed}");
                assert!(outcome.faults.contains_key(&fault));
            }
        }
    }
}
