//! Tests of the share coordinator, with a log in memory.

use std::assert_matches;
use std::collections::VecDeque;

use super::DeliveryState::{Acknowledged, Archived, Archiving, Available};
use super::*;
use crate::host::{Append, Entry};
use crate::testing::{Choices, for_seeds};

const NOW: CurrentTime = CurrentTime { at: Duration::ZERO, wall_ms: 7 };
const SETTINGS: StateSettings = StateSettings { updates_per_snapshot: 3, append_bytes_max: 4096 };

/// A shard with its host.
struct Rig {
    shard: Shard,
    memory: Rc<Memory>,
    log: Vec<Entry>,
    appends: VecDeque<Append>,
    responses: SortedMap<Ticket, Outcome>,
    prunes: usize,
    tickets: u64,
}

impl Rig {
    fn new(log: Vec<Entry>, memory: usize) -> Self {
        let memory = Memory::new(memory, "a key");
        let mut shard = Shard::new(SETTINGS, &memory);
        for entry in &log {
            let record = ShareStateRecord::decode(entry.key(), entry.value()).expect("our own");
            shard.replay(record).expect("our own");
        }
        shard.loaded(NOW);
        let (appends, responses) = Default::default();
        Self { shard, memory, log, appends, responses, prunes: 0, tickets: 0 }
    }

    /// A shard whose partition 0 starts at offset 10, in state epoch 2.
    fn initialized() -> Self {
        let mut rig = Self::new(Vec::new(), usize::MAX);
        rig.run(0, &initialize(2, 10)).expect("valid");
        rig
    }

    fn call<T>(&mut self, call: impl FnOnce(&mut Shard, Ticket) -> T) -> (Ticket, T) {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        let result = call(&mut self.shard, ticket);
        while let Some(effect) = self.shard.poll_effect() {
            match effect {
                Effect::Response(to, outcome) => {
                    assert!(self.responses.insert(to, outcome).is_none())
                }
                Effect::Append(append) => self.appends.push_back(append),
                Effect::HostRequest(PruneLog) => self.prunes += 1,
            }
        }
        (ticket, result)
    }

    fn send(&mut self, partition: i32, operation: &Operation) -> Ticket {
        self.call(|shard, ticket| shard.operate(NOW, ticket, key(partition), operation)).0
    }

    fn settle(&mut self, count: usize, outcome: Result<(), AppendFailure>) {
        for _ in 0..count {
            let Some(append) = self.appends.pop_front() else { return };
            self.log.extend(append.records.into_iter().filter(|_| outcome.is_ok()));
            self.call(|shard, _| shard.appended(NOW, append.id, outcome));
        }
    }

    fn run(&mut self, partition: i32, operation: &Operation) -> Outcome {
        let ticket = self.send(partition, operation);
        self.settle(usize::MAX, Ok(()));
        self.responses.remove(&ticket).expect("all is committed")
    }

    /// Prunes as a host does. `between` runs after the cut is noted.
    fn prune(&mut self, exists: bool, between: impl FnOnce(&mut Self)) {
        let (cut, mut after) = (self.log.len(), None);
        between(self);
        loop {
            let renew = |shard: &mut Shard, to| shard.renew_snapshots(NOW, to, after, |_| exists);
            let (ticket, last) = self.call(renew);
            self.settle(usize::MAX, Ok(()));
            assert!(self.responses[&ticket].is_ok());
            after = last;
            if after.is_none() {
                break;
            }
        }
        self.log.drain(..cut);
        self.shard.pruned(true);
    }

    fn types(&self) -> Vec<u8> {
        self.log.iter().map(|entry| entry.key()[1]).collect()
    }
}

fn key(partition: i32) -> Key {
    Key { group: "g".into(), of: TopicPartition { topic: Uuid([1; 16]), partition } }
}

fn range(first: i64, last: i64, state: DeliveryState, delivery_count: i16) -> StateRange {
    StateRange { first, last, state, delivery_count }
}

fn initialize(state_epoch: i32, start_offset: i64) -> Operation {
    Operation::Initialize(InitializeState { state_epoch, start_offset })
}

fn read(leader_epoch: i32) -> Operation {
    Operation::Read { leader_epoch }
}

fn write(leader_epoch: i32, start_offset: i64, count: i32, ranges: &[StateRange]) -> Operation {
    let (delivery_complete_count, ranges) = (count, ranges.to_vec());
    Operation::Write(WriteState {
        state_epoch: 2,
        leader_epoch,
        start_offset,
        delivery_complete_count,
        ranges,
    })
}

fn states(rig: &Rig) -> Vec<(Key, State)> {
    rig.shard.states.iter().map(|(key, state)| (key.clone(), state.clone())).collect()
}

fn random_ranges(random: &mut Choices) -> Vec<StateRange> {
    let one = |random: &mut Choices| {
        let first = random.below(40) as i64;
        let state = [Available, Acknowledged, Archiving, Archived][random.below(4) as usize];
        range(first, first + random.below(8) as i64, state, random.below(3) as i16)
    };
    (0..random.below(7)).map(|_| one(random)).collect()
}

#[test]
fn merging_takes_the_higher_count_and_then_the_higher_state_of_each_offset() {
    for_seeds(500, |seed| {
        let mut random = Choices(seed);
        let (ranges, start) = (random_ranges(&mut random), random.below(20) as i64 - 1);
        let best = |ranges: &[StateRange], offset| {
            let covering = ranges.iter().filter(|it| (it.first..=it.last).contains(&offset));
            covering.map(|it| (it.delivery_count, it.state)).max()
        };
        let merged = normalized(&ranges, start);
        for offset in 0..50 {
            assert_eq!(best(&merged, offset), best(&ranges, offset).filter(|_| offset >= start));
        }
        for pair in merged.windows(2) {
            let differ = best(pair, pair[0].last) != best(pair, pair[0].last + 1);
            assert!(pair[0].last < pair[1].first && differ, "{merged:?}");
        }
    });
    let endless = [range(5, i64::MAX, Available, 1), range(9, 3, Archived, 2)];
    assert_eq!(normalized(&endless, 7), [range(7, i64::MAX, Available, 1)]);
}

#[test]
fn older_leaders_and_older_states_are_fenced() {
    let mut rig = Rig::initialized();
    assert_eq!(rig.run(0, &read(4)).expect("a newer leader").start_offset, 10);
    let fenced = Err(StateError::FencedLeader { sent: 3, stored: 4 });
    assert_eq!((rig.run(0, &read(3)), rig.run(0, &write(3, 11, 0, &[]))), (fenced.clone(), fenced));
    assert!(rig.run(0, &read(4)).is_ok() && rig.run(0, &initialize(2, 10)).is_ok());
    assert_eq!(rig.types(), [0, 1], "repetitions write nothing");
    rig.run(0, &initialize(3, -1)).expect("a reset");
    let fenced = Err(StateError::FencedState { sent: 2, stored: 3 });
    assert_eq!(rig.run(0, &write(4, 11, 0, &[])), fenced);
    assert_eq!(rig.run(0, &initialize(2, 10)), fenced);
    assert_eq!(
        rig.run(0, &Operation::Summary),
        Ok(StoredShareState { state_epoch: 3, ..StoredShareState::default() })
    );
}

#[test]
fn a_late_retry_of_an_initialization_keeps_the_progress() {
    let mut rig = Rig::initialized();
    let start_after = |rig: &mut Rig, operation: Operation| {
        rig.run(0, &operation).expect("valid");
        rig.run(0, &Operation::Summary).expect("initialized").start_offset
    };
    for start in 11..20 {
        assert_eq!(start_after(&mut rig, write(0, start, 0, &[])), start);
        // Every fourth write is a snapshot, which a new coordinator begins with.
        rig = Rig::new(rig.log, usize::MAX);
        assert_eq!(start_after(&mut rig, initialize(2, 10)), start);
        assert_eq!(start_after(&mut rig, initialize(2, -1)), start);
    }
    assert_eq!(start_after(&mut rig, initialize(2, 5)), 5, "a reset by Kafka 4.4.0");
    assert_eq!(start_after(&mut rig, write(0, 8, 0, &[])), 8);
    let mut rig = Rig::new(rig.log, usize::MAX);
    assert_eq!(start_after(&mut rig, initialize(2, 5)), 8);
    assert_eq!(start_after(&mut rig, initialize(3, 5)), 5, "a reset in a new epoch");
}

#[test]
fn a_share_partition_without_state_has_a_summary_but_no_leader() {
    let mut rig = Rig::initialized();
    rig.run(0, &Operation::Delete).expect("it exists");
    assert_eq!(rig.run(0, &Operation::Delete), Ok(StoredShareState::default()));
    assert_eq!(rig.run(0, &Operation::Summary), Ok(StoredShareState::default()));
    assert_eq!(rig.run(0, &read(0)), Err(StateError::Uninitialized));
    assert_eq!(rig.run(0, &write(0, 1, 0, &[])), Err(StateError::Uninitialized));
    assert_eq!((rig.log.len(), rig.log[1].value(), rig.memory.used()), (2, None, 0));
}

#[test]
fn the_start_never_goes_back_and_its_count_stays_with_it() {
    let mut rig = Rig::initialized();
    let steps =
        [(20, 5, (20, 5)), (20, 3, (20, 5)), (15, 9, (20, 5)), (-1, 9, (20, 5)), (21, 1, (21, 1))];
    for (start, count, expected) in steps {
        rig.run(0, &write(0, start, count, &[range(12, 25, Available, 1)])).expect("valid");
        let stored = rig.run(0, &read(0)).expect("initialized");
        assert_eq!((stored.start_offset, stored.delivery_complete_count), expected);
        assert_eq!(stored.ranges, [range(expected.0, 25, Available, 1)]);
    }
    assert_eq!(rig.types(), [0, 1, 1, 1, 0, 1], "a snapshot follows three updates");
}

#[test]
fn bad_and_oversized_requests_change_nothing() {
    let mut rig = Rig::initialized();
    let backwards = write(0, 10, 0, &[range(12, 11, Available, 1)]);
    for bad in [read(-1), initialize(-1, 0), initialize(3, -2), backwards] {
        assert_matches!(rig.run(0, &bad), Err(StateError::Invalid(_)), "{bad:?}");
    }
    let sparse: Vec<_> = (5..205).map(|at| range(2 * at, 2 * at, Archived, 1)).collect();
    rig.run(0, &write(0, 10, 0, &sparse[..198])).expect("it fits");
    let too_large = Err(StateError::TooLarge { ranges: 200, max: 198 });
    assert_eq!(rig.run(0, &write(0, 10, 0, &sparse[198..])), too_large);
    rig.prune(true, |_| {});
    assert!(rig.log.len() == 1 && rig.log[0].bytes() <= SETTINGS.append_bytes_max);

    let mut rig = Rig::new(Vec::new(), 200);
    rig.run(0, &initialize(2, 0)).expect("it fits");
    assert_eq!(rig.run(1, &initialize(2, 0)), Err(StateError::OutOfMemory));
    rig.run(0, &write(0, 0, 0, &sparse[..2])).expect("an existing one goes on");
}

#[test]
fn no_response_precedes_the_commit_of_what_it_saw() {
    let mut rig = Rig::initialized();
    let tickets = [rig.send(0, &write(0, 15, 0, &[])), rig.send(0, &Operation::Summary)];
    assert!(rig.responses.is_empty());
    rig.settle(usize::MAX, Err(AppendFailure::Unwritten));
    for ticket in tickets {
        assert_eq!(rig.responses[&ticket], Err(StateError::Unwritten(AppendFailure::Unwritten)));
    }
    assert_eq!(rig.run(0, &read(0)).expect("initialized").start_offset, 10);
    let ticket = rig.send(0, &write(0, 15, 0, &[]));
    rig.call(|shard, _| shard.unload());
    assert_eq!((&rig.responses[&ticket], rig.memory.used()), (&Err(StateError::Unloaded), 0));
}

#[test]
fn pruning_leaves_one_record_for_each_share_partition_and_then_rests() {
    let mut rig = Rig::initialized();
    (1..300).for_each(|partition| drop(rig.run(partition, &initialize(2, 0))));
    let is_needed = |rig: &mut Rig, exists| rig.shard.needs_pruning(|_| exists);
    assert!(!is_needed(&mut rig, true));
    rig.run(0, &write(0, 15, 0, &[])).expect("valid");
    (0..2).for_each(|_| rig.call(|shard, _| shard.start_pruning()).1);
    assert_eq!((rig.prunes, is_needed(&mut rig, true)), (1, true));
    rig.prune(true, |_| {});
    assert_eq!((rig.log.len(), is_needed(&mut rig, true)), (300, false));
    // The topic was deleted while no coordinator was loaded.
    assert!(is_needed(&mut rig, false));
    rig.prune(false, |_| {});
    assert_eq!((rig.shard.share_partitions(), is_needed(&mut rig, false)), (0, true));
    rig.prune(false, |_| {});
    assert_eq!((rig.log.len(), is_needed(&mut rig, false)), (0, false));
}

#[test]
fn a_deleted_topic_loses_its_state() {
    let mut rig = Rig::initialized();
    rig.call(|shard, _| shard.topic_deleted(Uuid([2; 16])));
    assert_eq!(rig.shard.share_partitions(), 1);
    rig.call(|shard, _| shard.topic_deleted(key(0).of.topic));
    rig.settle(usize::MAX, Ok(()));
    assert_eq!(Rig::new(rig.log, usize::MAX).shard.share_partitions(), 0);
}

#[test]
fn a_replay_gives_the_same_state_after_rejections_and_pruning() {
    let step = |rig: &mut Rig, random: &mut Choices| {
        let (leader, start) = (random.below(3) as i32, random.below(30) as i64 - 1);
        let operation = match random.below(12) {
            0 | 1 => initialize(2, start),
            2 => Operation::Delete,
            3 => read(leader),
            _ => write(leader, start, random.below(9) as i32, &random_ranges(random)),
        };
        rig.send(random.below(3) as i32, &operation);
    };
    for_seeds(100, |seed| {
        let (mut rig, mut random) = (Rig::initialized(), Choices(seed));
        for _ in 0..100 {
            match random.below(20) {
                0 => rig.settle(usize::MAX, Err(AppendFailure::Unwritten)),
                1 => rig.prune(true, |rig| step(rig, &mut random)),
                2..8 => rig.settle(random.below(4) as usize, Ok(())),
                _ => step(&mut rig, &mut random),
            }
        }
        rig.settle(usize::MAX, Ok(()));
        let again = Rig::new(rig.log.clone(), usize::MAX);
        assert_eq!((states(&again), again.memory.used()), (states(&rig), rig.memory.used()));
    });
}
