use std::time::Duration;

use config::Config;
use engine::ids::{BrokerId, PartitionId, TopicId};
use engine::rt::Instant;
use wire::mirror_facts::problem;
use wire::primitives::Uuid;

use super::configs::{ConfigRules, SourceConfig};
use super::groups::{GroupCopies, Outcome, Reading, SourceGroup, SourceOffset};
use super::problems::{Findings, Problems};
use super::topics::{Doubts, Listed, ListedTopic, Origin};
use crate::cores::PartitionKey;
use crate::mirror::{MirrorFailure, MirrorSettings};

fn at(seconds: u64) -> Instant {
    Instant::ZERO + Duration::from_secs(seconds)
}

fn id(byte: u8) -> TopicId {
    TopicId(Uuid([byte; 16]))
}

/// The group reads the first partition, and writes the second.
const INPUT: PartitionKey =
    PartitionKey { topic: TopicId(Uuid([1; 16])), partition: PartitionId(0) };
const OUTPUT: PartitionKey =
    PartitionKey { topic: TopicId(Uuid([2; 16])), partition: PartitionId(0) };

fn copies() -> GroupCopies {
    GroupCopies::new(Duration::from_hours(7 * 24))
}

fn reading(copies: &GroupCopies, time: u64, offset: i64, is_stable: bool) -> Reading {
    let offsets = [(INPUT, SourceOffset { offset, ..SourceOffset::default() })];
    let group = SourceGroup { kind: 0, offsets: offsets.into_iter().collect() };
    let mut reading = Reading::new(at(time));
    copies.read(&mut reading, "g", group, is_stable);
    reading
}

fn read(copies: &mut GroupCopies, time: u64, offset: i64, mark: i64) {
    let mut reading = reading(copies, time, offset, true);
    if reading.needs_marks() {
        [INPUT, OUTPUT].into_iter().for_each(|key| reading.mark(key, mark));
    }
    copies.finish(reading);
}

/// Returns the offsets that are sent.
fn commit_as(copies: &mut GroupCopies, stable: [i64; 2], outcome: Outcome) -> Vec<i64> {
    copies.reach(INPUT, stable[0]);
    copies.reach(OUTPUT, stable[1]);
    let mut sent = Vec::new();
    for id in copies.ready() {
        let target = |_| Some(100_000);
        let (offsets, attempt) = copies.plan(&id, &target).expect("it is ready");
        sent.extend(offsets.iter().map(|it| it.new.offset));
        copies.settle(attempt, outcome);
    }
    copies.conclude();
    sent
}

fn commit(copies: &mut GroupCopies, stable: i64) -> Vec<i64> {
    commit_as(copies, [stable; 2], Outcome::Copied)
}

#[test]
fn offsets_wait_for_the_marks_of_all_partitions_and_are_sent_once() {
    let mut copies = copies();
    read(&mut copies, 1, 10, 20);
    assert_eq!(commit_as(&mut copies, [20, 19], Outcome::Copied), [0_i64; 0]);
    assert_eq!((copies.waiting(), copies.committed_at()), (1, None));
    assert_eq!(commit(&mut copies, 20), [10]);
    assert_eq!((copies.copied(), copies.waiting(), copies.committed_at()), (1, 0, Some(at(1))));
    read(&mut copies, 2, 10, 99);
    assert_eq!((commit(&mut copies, 20), copies.committed_at()), (Vec::<i64>::new(), Some(at(2))));
    read(&mut copies, 400, 10, 20);
    assert_eq!(copies.waiting(), 0);
    assert_eq!(commit(&mut copies, 20), [10], "it is sent again against expiry");
}

#[test]
fn offsets_advance_under_steady_lag_and_never_pass_the_records() {
    let (mut copies, mut committed) = (copies(), 0);
    for time in 1..100 {
        read(&mut copies, time, time as i64, time as i64);
        let stable = time as i64 - 7;
        committed = commit(&mut copies, stable).last().map_or(committed, |it| *it);
        assert!(committed <= stable.max(0) && committed >= stable - 8, "{committed} at {time}");
        assert_eq!(copies.committed_at(), (committed > 0).then(|| at(committed as u64)));
        assert_eq!(copies.waiting(), 1);
    }
}

#[test]
fn a_partition_that_stands_still_holds_up_the_others_for_a_minute() {
    for is_marked in [false, true] {
        let mut copies = copies();
        let mut sent_at = |time: u64, stable: [i64; 2]| {
            let mut reading = reading(&copies, time, time as i64, true);
            reading.mark(INPUT, time as i64);
            if is_marked {
                reading.mark(OUTPUT, 900);
            }
            reading.require(OUTPUT);
            copies.finish(reading);
            (commit_as(&mut copies, stable, Outcome::Copied), copies.committed_at())
        };
        // The source is silent after the first reading, which does not count.
        for time in [1, 500, 510, 520, 530, 540] {
            assert_eq!(sent_at(time, [600, 7]), (vec![], None), "at {time}");
        }
        assert_eq!(sent_at(550, [600, 7]), (vec![550], None));
        assert_eq!(sent_at(560, [600, 7]), (vec![560], None));
        if is_marked {
            assert_eq!(sent_at(570, [600, 8]), (vec![], None), "it advances again");
            assert_eq!(sent_at(580, [600, 900]), (vec![580], Some(at(580))));
        }
    }
}

#[test]
fn an_offset_in_a_partition_that_is_passed_over_ends_at_its_last_stable_offset() {
    let mut copies = copies();
    for time in 1..=8 {
        read(&mut copies, 10 * time, 10, 20);
        let expected = if time == 7 { vec![5] } else { vec![] };
        assert_eq!(commit_as(&mut copies, [5, 20], Outcome::Copied), expected, "at {time}");
    }
    assert_eq!((copies.passed_over().collect(), copies.committed_at()), (vec![INPUT], None));
    read(&mut copies, 90, 10, 20);
    assert_eq!((commit(&mut copies, 20), copies.passed_over().count()), (vec![10], 0));
}

#[test]
fn an_offset_is_left_out_while_its_partition_has_no_leader_here() {
    let mut copies = copies();
    for time in 1..=8 {
        read(&mut copies, 10 * time, 10, 20);
        copies.reach(OUTPUT, 20);
        for id in copies.ready() {
            assert!(copies.plan(&id, &|_| Some(100_000)).expect("it is ready").0.is_empty());
        }
    }
    assert!(copies.is_ready());
}

#[test]
fn offsets_advance_behind_long_transactions_that_follow_each_other() {
    let (mut copies, mut sent) = (copies(), Vec::new());
    for time in (100..400).step_by(5) {
        // Each transaction lasts for 100 seconds, and the group has read all that have ended.
        let stable = time as i64 / 100 * 100;
        read(&mut copies, time, stable, time as i64 + 1);
        sent.extend(commit_as(&mut copies, [stable, 400], Outcome::Copied));
    }
    assert_eq!(sent, [100, 200, 300]);
}

#[test]
fn an_offset_in_a_gap_at_the_sources_end_is_copied_as_the_end_here() {
    let mut copies = copies();
    read(&mut copies, 1, 20, 20);
    copies.reach_gap(INPUT, &(18..19));
    assert_eq!(commit_as(&mut copies, [18, 20], Outcome::Copied), [0_i64; 0]);
    copies.reach_gap(INPUT, &(18..20));
    assert_eq!(commit(&mut copies, 18), [18]);
    assert_eq!((copies.waiting(), copies.committed_at()), (0, Some(at(1))));
    read(&mut copies, 2, 20, 25);
    assert_eq!(commit(&mut copies, 25), [20], "records have followed the gap");
}

#[test]
fn a_group_that_keeps_failing_does_not_stop_the_readings() {
    let mut copies = copies();
    let mut last = Vec::new();
    for time in 1..20 {
        read(&mut copies, time, time as i64, time as i64);
        last.extend(commit_as(&mut copies, [time as i64 - 3; 2], Outcome::Failed));
    }
    assert!(last.last().is_some_and(|it| *it >= 12), "{last:?}");
    assert_eq!(copies.committed_at(), None);
}

#[test]
fn offsets_follow_the_source_in_both_directions() {
    let mut copies = copies();
    let steps = [10, 15, 5];
    for (time, step) in (1..).zip(steps) {
        read(&mut copies, time, step, 20);
        assert_eq!(commit(&mut copies, 20), [step]);
    }
    read(&mut copies, 4, 25, 30);
    read(&mut copies, 5, 5, 40);
    assert_eq!((commit(&mut copies, 30), copies.waiting()), (vec![25], 1));
    assert_eq!(commit(&mut copies, 40), [5], "it fell while the older one waited");
    copies.forget_after_cut();
    read(&mut copies, 6, 5, 40);
    assert_eq!(commit_as(&mut copies, [40; 2], Outcome::Copied), [5]);
}

#[test]
fn a_group_that_may_have_changed_here_is_sent_again_before_a_reading_counts() {
    let mut copies = copies();
    read(&mut copies, 1, 3, 20);
    assert_eq!(commit(&mut copies, 20), [3]);
    copies.doubt(&|id| id == "another");
    read(&mut copies, 2, 3, 20);
    assert_eq!(commit(&mut copies, 20).len(), 0);
    copies.doubt(&|id| id == "g");
    for time in [3, 4] {
        read(&mut copies, time, 3, 30);
        assert_eq!((commit(&mut copies, 20).len(), copies.committed_at()), (0, Some(at(2))));
    }
    assert_eq!((commit(&mut copies, 30), copies.committed_at()), (vec![3], Some(at(4))));
    read(&mut copies, 5, 3, 30);
    assert_eq!(commit(&mut copies, 30).len(), 0);
}

#[test]
fn what_cannot_be_committed_holds_up_no_later_reading() {
    let mut copies = copies();
    read(&mut copies, 1, 90, 100);
    read(&mut copies, 2, 90, 50);
    read(&mut copies, 3, 40, 60);
    assert_eq!(commit(&mut copies, 50), [0_i64; 0], "the offset is beyond the source's end");
    assert_eq!(copies.committed_at(), Some(at(2)));
    assert_eq!(commit(&mut copies, 60), [40]);
}

#[test]
fn the_age_and_the_waiting_groups_are_true() {
    let mut copies = copies();
    read(&mut copies, 1, 10, 20);
    commit_as(&mut copies, [20; 2], Outcome::Failed);
    assert_eq!((copies.waiting(), copies.committed_at()), (1, None));
    commit_as(&mut copies, [20; 2], Outcome::HasMembers);
    assert_eq!((copies.waiting(), copies.committed_at()), (0, Some(at(1))));
    assert_eq!(copies.occupied().collect::<Vec<_>>(), ["g"]);
    read(&mut copies, 2, 10, 20);
    assert_eq!((commit(&mut copies, 20).len(), copies.occupied().count()), (1, 0));
    copies.finish(reading(&copies, 3, 10, false));
    assert_eq!(
        (commit(&mut copies, 20), copies.waiting()),
        (Vec::<i64>::new(), 1),
        "a transaction is open"
    );
    let mut unmarked = reading(&copies, 4, 11, true);
    unmarked.require(OUTPUT);
    copies.finish(unmarked);
    assert_eq!(
        (commit(&mut copies, 20), copies.waiting()),
        (Vec::<i64>::new(), 1),
        "a mark is missing"
    );
    for (time, committed) in [(5, 3), (6, 6)] {
        copies.finish(Reading::new(at(time)));
        commit(&mut copies, 20);
        assert_eq!(copies.committed_at(), Some(at(committed)), "the group is in no list");
    }
}

fn listed(topic: u8, epochs: &[i32]) -> ListedTopic {
    let partitions = epochs.iter().map(|it| (Some(BrokerId(1)), *it)).collect();
    ListedTopic { id: id(topic), partitions }
}

#[test]
fn a_topic_fails_only_when_all_brokers_agree_twice() {
    let origin = Origin { topic: id(9), source_topic_id: id(1), partitions: 1 };
    let (same, other) = (Listed::Readable(listed(1, &[0])), Listed::Readable(listed(2, &[0])));
    let (gone, mut doubts) = (Some(&Listed::Unknown), Doubts::default());
    let no_proofs = [None, Some(&same), Some(&Listed::Denied), Some(&Listed::Unavailable(5))];
    for second in no_proofs {
        assert_eq!(doubts.judge(origin, &[gone, gone]), None);
        assert_eq!(doubts.judge(origin, &[gone, second]), None);
    }
    assert_eq!([(); 2].map(|()| doubts.judge(origin, &[])), [None; 2]);
    assert_eq!(doubts.judge(origin, &[gone, gone]), None);
    assert_eq!(doubts.judge(origin, &[gone, gone]), Some(MirrorFailure::SourceDeleted));
    assert_eq!(doubts.judge(origin, &[Some(&other)]), Some(MirrorFailure::SourceRecreated));
}

#[test]
fn without_topic_ids_a_lost_partition_or_a_fallen_epoch_is_suspect() {
    let origin = Origin { topic: id(9), source_topic_id: id(0), partitions: 2 };
    let mut doubts = Doubts::default();
    doubts.trust(origin.topic, &listed(0, &[3, 4]));
    let cases: [(&[i32], bool); 5] =
        [(&[3, 4], false), (&[3, 4, 0], false), (&[-1, -1], false), (&[9], true), (&[0, 0], true)];
    for (epochs, is_suspect) in cases {
        let suspicion = doubts.suspect(origin, &Listed::Readable(listed(0, epochs)));
        assert_eq!(suspicion.is_some(), is_suspect, "{epochs:?}");
    }
}

/// The copied configs and the unusable keys, of a source whose defaults are `described`.
fn copy(defaults: &[&str], described: &[(&'static str, &'static str)]) -> (String, usize) {
    let node = defaults.iter().fold(Config::builder(), |all, one| all.set(one));
    let filters = MirrorSettings::parse(Default::default()).expect("the defaults").filters();
    let rules = ConfigRules::new(&filters, node.build().expect("valid"));
    let config = |(name, value): &(&'static str, &'static str)| SourceConfig {
        name,
        value: Some(value),
        is_override: false,
    };
    let copied = rules.copy(&described.iter().map(config).collect::<Vec<_>>());
    assert!(rules.differs(&copied, None) && !rules.differs(&copied, Some(&copied.values)));
    let pairs = copied.values.iter().map(|(key, value)| format!("{key}={value}"));
    (pairs.collect::<Vec<_>>().join(" "), copied.unusable.len())
}

#[test]
fn a_bad_config_loses_no_other_and_never_shortens_retention() {
    let described = [
        ("cleanup.policy", "delete"),
        ("retention.ms", "604800000"),
        ("retention.bytes", "many"),
        ("segment.bytes", "14"),
        ("segment.ms", "604800000"),
        ("max.message.bytes", "5000000"),
        ("message.format.version", "2.4-IV1"),
        ("min.insync.replicas", "2"),
    ];
    let expected =
        "cleanup.policy=delete max.message.bytes=5000000 retention.bytes=-1 retention.ms=604800000";
    assert_eq!(copy(&[], &described), (expected.to_owned(), 2));
    assert_eq!(copy(&["log.roll.ms=5"], &described).0, format!("{expected} segment.ms=604800000"));
    let keeps_all = "cleanup.policy=delete retention.bytes=-1 retention.ms=-1".to_owned();
    assert_eq!(
        copy(&[], &[("cleanup.policy", "fold"), ("retention.ms", "5")]),
        (keeps_all.clone(), 1)
    );
    assert_eq!(copy(&[], &[("cleanup.policy", "delete"), ("retention.ms", "-2")]), (keeps_all, 0));
}

#[test]
fn an_incident_is_logged_once_and_a_passing_one_only_if_it_lasts() {
    let mut problems = Problems::default();
    let mut poll = |time, topics: usize| {
        let mut findings = Findings::default();
        findings.add_passing(problem::UNREACHABLE, "", "silent");
        (0..topics).for_each(|it| findings.add(problem::DENIED, &format!("t{it}"), "denied"));
        (problems.update(at(time), findings).len(), problems.shown().count())
    };
    let seen = [(0, 1), (5, 1), (15, 0), (20, 1), (25, 5_000)].map(|it| poll(it.0, it.1));
    assert_eq!(seen, [(1, 1), (0, 1), (1, 1), (1, 2), (98, 100)]);
}
