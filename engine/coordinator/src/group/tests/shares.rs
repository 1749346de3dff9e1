//! Tests of share groups.

use std::assert_matches;

use wire::record::group::ShareRecord;

use super::*;

const T: Uuid = Uuid([b't'; 16]);
use crate::group::ShareStateFailure;

const UNAVAILABLE: ShareStateFailure = ShareStateFailure { code: 15, is_fenced: false };

fn joins(member: &str) -> ShareHeartbeat {
    ShareHeartbeat { topics: Some(vec!["t".into()]), ..beats(member, 0) }
}

fn beats(member: &str, epoch: i32) -> ShareHeartbeat {
    ShareHeartbeat { group: "g".into(), member: member.into(), epoch, ..ShareHeartbeat::default() }
}

fn with_topic(partitions: i32) -> World {
    let world = World::new();
    world.topics.set("t", partitions);
    world
}

impl World {
    fn share_beat(&mut self, heartbeat: &ShareHeartbeat) -> Result<HeartbeatOutcome, GroupError> {
        let ticket = self.ticket();
        self.shard.share_heartbeat(self.now, ticket, heartbeat);
        self.pump();
        match self.responses.remove(&ticket) {
            Some(Response::Heartbeat(outcome)) => outcome,
            other => panic!("{other:?}"),
        }
    }

    /// Completes the change at the share coordinators, where the `failing` partitions fail. Returns
    /// each partition with its start offset, or with −2 for a deletion.
    fn change_state(&mut self, failing: &[i32]) -> Vec<(i32, i64)> {
        let all: Vec<_> = match self.to_change.pop_front().expect("a change") {
            StateChange::Initialize(all) => {
                all.iter().map(|(at, how)| (at.partition, how.start_offset)).collect()
            }
            StateChange::Delete(all) => all.iter().map(|at| (at.partition, -2)).collect(),
        };
        let result =
            |(at, _): &(i32, i64)| if failing.contains(at) { Err(UNAVAILABLE) } else { Ok(()) };
        self.shard.share_state_changed(self.now, "g", &all.iter().map(result).collect::<Vec<_>>());
        self.pump();
        all
    }

    /// Member `a`, with all partitions of the topic. Returns its epoch.
    fn first_sharer(&mut self) -> i32 {
        let joined = self.share_beat(&joins("a")).expect("joined");
        self.change_state(&[]);
        self.share_beat(&beats("a", joined.epoch)).expect("a member").epoch
    }

    /// An empty group that has state for the topic.
    fn emptied(partitions: i32) -> Self {
        let mut world = with_topic(partitions);
        world.first_sharer();
        world.share_beat(&beats("a", -1)).expect("left");
        world
    }

    fn send_alter(&mut self, offsets: &[(&str, i32, i64)]) -> Ticket {
        let ticket = self.ticket();
        let offsets: Vec<_> = offsets.iter().map(|it| (it.0.to_owned(), it.1, it.2)).collect();
        self.shard.alter_share_offsets(self.now, ticket, "g", &offsets);
        self.pump();
        ticket
    }

    fn send_delete(&mut self) -> Ticket {
        let ticket = self.ticket();
        self.shard.delete_group(self.now, ticket, "g");
        self.pump();
        ticket
    }

    /// The types of the records from position `from` on; negative for tombstones.
    fn types(&self, from: usize) -> Vec<i32> {
        let sign = |entry: &Entry| if entry.value().is_some() { 1 } else { -1 };
        self.log[from..].iter().map(|entry| i32::from(entry.key()[1]) * sign(entry)).collect()
    }
}

#[test]
fn a_first_member_is_assigned_as_soon_as_its_partitions_have_state() {
    let mut world = with_topic(3);
    let joined = world.share_beat(&joins("a")).expect("joined");
    assert_eq!((joined.assignment, joined.interval_ms), (Some(vec![]), 20));
    assert_eq!(world.types(0), [10, 11, 13, 12, 14, 15]);
    assert_eq!(world.change_state(&[]), [(0, -1), (1, -1), (2, -1)]);
    let next = world.share_beat(&beats("a", joined.epoch)).expect("a member");
    assert_eq!((next.assignment, next.interval_ms), (Some(vec![(T, vec![0, 1, 2])]), 5_000));
    let written = world.log.len();
    assert_eq!(world.share_beat(&beats("a", next.epoch)).expect("a member").assignment, None);
    assert_eq!(world.log.len(), written, "an idle heartbeat writes nothing");
    // The second member returns when the assignment interval is over.
    world.pass(Duration::from_millis(400));
    let second = world.share_beat(&joins("b")).expect("joined");
    assert_eq!((second.assignment, second.interval_ms), (Some(vec![]), 600));
    world.pass(Duration::from_millis(600));
    let second = world.share_beat(&beats("b", second.epoch)).expect("a member");
    assert_eq!(second.assignment, Some(vec![(T, vec![2])]));
    world.share_beat(&beats("b", -1)).expect("left");
    let written = world.log.len();
    world.share_beat(&beats("a", -1)).expect("left");
    assert_eq!(world.types(written), [-14, -13, -10, 11, 12]);
}

#[test]
fn state_is_requested_only_once_its_partitions_are_listed_durably() {
    let mut world = with_topic(1);
    world.writes = false;
    let ticket = world.ticket();
    world.shard.share_heartbeat(world.now, ticket, &joins("a"));
    world.pump();
    assert!(world.waits(ticket) && world.to_change.is_empty());
    world.write(Err(AppendFailure::Unwritten));
    world.writes = true;
    world.pump();
    assert_eq!(
        world.responses.remove(&ticket),
        Some(Response::Heartbeat(Err(GroupError::Unwritten)))
    );
    assert!(world.to_change.is_empty());
    world.pass(Duration::from_secs(1));
    assert_eq!(world.types(0), [10, 11, 13, 12, 14, 15]);
    world.first_sharer();
    assert_eq!(world.shard.share_partitions("g"), [(T, vec![0])]);
}

#[test]
fn failed_partitions_are_retried_with_their_start_and_added_ones_start_at_zero() {
    let mut world = with_topic(2);
    let epoch = world.share_beat(&joins("a")).expect("joined").epoch;
    world.change_state(&[1]);
    let next = world.share_beat(&beats("a", epoch)).expect("a member");
    assert_eq!(next.assignment, Some(vec![(T, vec![0])]));
    assert!(world.to_change.is_empty(), "it backs off");
    world.pass(Duration::from_millis(100));
    world.topics.set("t", 3);
    let epoch = world.share_beat(&beats("a", next.epoch)).expect("a member").epoch;
    assert_eq!(world.change_state(&[]), [(1, -1), (2, 0)]);
    let next = world.share_beat(&beats("a", epoch)).expect("a member");
    assert_eq!(next.assignment, Some(vec![(T, vec![0, 1, 2])]));
}

#[test]
fn a_group_survives_a_crash_also_after_compaction() {
    let mut world = with_topic(2);
    let epoch = world.share_beat(&joins("a")).expect("joined").epoch;
    world.crash();
    world.share_beat(&beats("a", epoch)).expect("a member");
    assert_eq!(world.change_state(&[]), [(0, -1), (1, -1)], "the initialization is repeated");
    let epoch = world.share_beat(&beats("a", epoch)).expect("a member").epoch;
    world
        .share_beat(&ShareHeartbeat { rack: Some("r".into()), ..beats("a", epoch) })
        .expect("a member");
    let (before, used) = (world.shard.describe_share("g"), world.memory.used());
    let all = std::mem::take(&mut world.log);
    let is_last = |at: &usize| all[at + 1..].iter().all(|later| later.key() != all[*at].key());
    world.log = (0..all.len()).filter(is_last).map(|at| all[at].clone()).collect();
    world.crash();
    assert_eq!((world.shard.describe_share("g"), world.memory.used()), (before, used));
    assert_eq!(world.share_beat(&beats("a", epoch)).map(|it| it.epoch), Ok(epoch));
    assert!(world.to_change.is_empty(), "state that is in use is never initialized again");
    world.pass(Duration::from_secs(45));
    assert_eq!(world.share_beat(&beats("a", epoch)), Err(GroupError::UnknownMember));
}

#[test]
fn partitions_that_kafka_has_initialized_but_not_assigned_yet_are_assigned() {
    let mut world = with_topic(1);
    let epoch = world.share_beat(&joins("a")).expect("joined").epoch;
    let written = world.log.len();
    world.change_state(&[]);
    assert_eq!(world.types(written), [11, 15]);
    world.log.remove(written);
    world.pass(Duration::from_secs(1));
    world.crash();
    let next = world.share_beat(&beats("a", epoch)).expect("a member");
    assert_eq!(next.assignment, Some(vec![(T, vec![0])]));
}

#[test]
fn bad_heartbeats_are_rejected_and_leave_nothing() {
    let mut world = with_topic(1);
    let invalid = [
        joins(""),
        joins(&"m".repeat(37)),
        beats("a", 0),
        beats("a", -2),
        ShareHeartbeat { group: " ".into(), ..joins("a") },
        ShareHeartbeat { rack: Some(String::new()), ..joins("a") },
        ShareHeartbeat { topics: Some(Vec::new()), ..joins("a") },
    ];
    for heartbeat in &invalid {
        let outcome = world.share_beat(heartbeat);
        assert_matches!(outcome, Err(GroupError::InvalidRequest(_)), "{heartbeat:?}");
    }
    let topics = Some((0..100).map(|at| format!("{at:>20000}")).collect());
    let outcome = world.share_beat(&ShareHeartbeat { topics, ..joins("a") });
    assert_matches!(outcome, Err(GroupError::TooLarge { .. }));
    assert_eq!(world.share_beat(&beats("a", 1)), Err(GroupError::NotFound));
    assert_eq!((world.memory.used(), world.log.len()), (0, 0));
    let known = world.first_sharer();
    assert_eq!(world.share_beat(&beats("b", known)), Err(GroupError::UnknownMember));
    for said in [known - 2, known + 1] {
        let fenced = GroupError::FencedMemberEpoch { said, known };
        assert_eq!(world.share_beat(&beats("a", said)), Err(fenced));
    }
}

#[test]
fn a_member_that_missed_a_response_gets_its_assignment_again() {
    let mut world = with_topic(1);
    let epoch = world.first_sharer();
    let again = world.share_beat(&beats("a", epoch - 1)).expect("the previous epoch");
    assert_eq!((again.epoch, again.assignment), (epoch, Some(vec![(T, vec![0])])));
}

#[test]
fn a_share_group_keeps_its_id_from_other_types_and_never_expires() {
    let mut world = World::emptied(1);
    let written = world.log.len();
    let ticket = world.send_join(join("a"));
    assert_eq!(world.joined(ticket).map_err(|it| it.0), Err(GroupError::InconsistentProtocol));
    let (ticket, topics, owned) = (world.ticket(), Some(vec!["t".into()]), Some(Vec::new()));
    let (group, member) = ("g".into(), "a".into());
    let joins = ConsumerHeartbeat { group, member, topics, owned, ..ConsumerHeartbeat::default() };
    world.shard.consumer_heartbeat(world.now, ticket, joins);
    let (commits, deletes, offsets) = (world.ticket(), world.ticket(), vec![NewOffset::default()]);
    let commit = CommitRequest { group: "g".into(), generation: -1, offsets, ..Default::default() };
    world.shard.commit(world.now, commits, &commit);
    world.shard.delete_offsets(deletes, "g", &[("t".into(), 0)]);
    world.now.wall_ms += 365 * 86_400_000;
    world.shard.expire_offsets(world.now);
    world.pump();
    assert_eq!(world.responses[&ticket], Response::Heartbeat(Err(GroupError::NotConsumer)));
    assert_eq!(
        [world.parts(commits), world.parts(deletes)],
        [const { Err(GroupError::NotConsumer) }; 2]
    );
    assert_eq!(world.log.len(), written);
    assert_eq!(world.shard.describe("g"), Err(DescribeGroupError::NotClassic));
    let listed = world.shard.list().next().expect("the group");
    assert_eq!((listed.kind, &*listed.protocol_type, listed.state), ("share", "share", "Empty"));

    let mut world = with_topic(1);
    world.alone();
    assert_eq!(world.share_beat(&self::joins("a")), Err(GroupError::NotShare));
    assert_eq!(world.shard.describe_share("g"), Err(DescribeGroupError::NotShare));
}

#[test]
fn offsets_are_reset_in_an_empty_group_and_a_failed_reset_keeps_the_state() {
    let mut world = with_topic(2);
    let ticket = world.send_alter(&[("t", 0, 7), ("t", 1, 8), ("t", 2, 0), ("u", 0, 0)]);
    assert_eq!(world.share_beat(&joins("a")), Err(GroupError::Busy));
    assert_eq!(world.change_state(&[]), [(0, 7), (1, 8)]);
    let unknown = Err(GroupError::UnknownPartition);
    assert_eq!(world.parts(ticket), Ok(vec![Ok(()), Ok(()), unknown, unknown]));
    let before = world.shard.describe_share("g").expect("created").epoch;
    let ticket = world.send_alter(&[("t", 1, 3)]);
    let Some(StateChange::Initialize(requested)) = world.to_change.front() else { panic!() };
    assert_eq!(requested[0].1.state_epoch, before + 1);
    world.change_state(&[1]);
    assert_eq!(world.parts(ticket), Ok(vec![Err(GroupError::ShareState(UNAVAILABLE))]));
    world.crash();
    let joined = world.share_beat(&joins("a")).expect("joined");
    assert_eq!(joined.assignment, Some(vec![(T, vec![0, 1])]));
    assert!(world.to_change.is_empty());
    for ticket in [world.send_alter(&[("t", 0, 0)]), world.send_delete()] {
        assert_eq!(world.parts(ticket), Err(GroupError::NotEmpty));
    }
}

#[test]
fn deleted_offsets_are_initialized_anew() {
    let mut world = World::emptied(2);
    world.topics.set("u", 1);
    let ticket = world.ticket();
    world.shard.delete_share_offsets(world.now, ticket, "g", &["t", "u", "v"].map(String::from));
    world.pump();
    assert_eq!(world.change_state(&[]), [(0, -2), (1, -2)]);
    let parts = vec![Ok(()), Err(GroupError::NoShareState), Err(GroupError::UnknownPartition)];
    assert_eq!(world.parts(ticket), Ok(parts));
    world.crash();
    assert_eq!(world.shard.share_partitions("g"), []);
    world.share_beat(&joins("a")).expect("joined");
    assert_eq!(world.change_state(&[]), [(0, -1), (1, -1)]);
}

#[test]
fn a_deletion_that_failed_is_continued_and_leaves_nothing() {
    let mut world = World::emptied(2);
    let ticket = world.send_delete();
    world.change_state(&[1]);
    assert_eq!(world.parts(ticket), Err(GroupError::ShareState(UNAVAILABLE)));
    world.crash();
    let ticket = world.send_delete();
    let written = world.log.len();
    world.writes = false;
    assert_eq!(world.change_state(&[]), [(0, -2), (1, -2)]);
    assert_eq!(world.share_beat(&joins("a")), Err(GroupError::Busy));
    world.writes = true;
    world.pump();
    assert_eq!((world.parts(ticket), world.types(written)), (Ok(vec![]), vec![-12, -15, -11]));
    assert_eq!(world.memory.used(), 0);
    world.crash();
    assert!(world.shard.is_empty());
}

#[test]
fn a_deleted_topic_leaves_the_assignment_and_the_record() {
    for is_notified in [true, false] {
        let mut world = with_topic(2);
        let epoch = world.first_sharer();
        world.topics.delete("t");
        match is_notified {
            true => world.shard.share_topic_deleted(world.now, T),
            false => world.shard.expire_offsets(world.now),
        }
        world.pump();
        let last = world.log.last().expect("a record");
        let last = GroupRecord::decode(last.key(), last.value());
        let Ok(GroupRecord::Share(ShareRecord::Partitions(_, value))) = last else { panic!() };
        assert_eq!(value, Some(Default::default()));
        world.pass(Duration::from_secs(1));
        assert_eq!(world.share_beat(&beats("a", epoch)).map(|it| it.assignment), Ok(Some(vec![])));
    }
}

#[test]
fn ten_thousand_members_cost_a_few_records_each_and_no_more_fit() {
    let mut world = with_topic(4);
    world.first_sharer();
    let mut join = |at: usize| world.share_beat(&joins(&at.to_string())).map(|it| it.epoch);
    let epochs: Vec<_> = (1..10_000).map(|at| join(at).expect("room")).collect();
    assert_eq!(join(0), Err(GroupError::Full { key: "group.share.max.size", max: 10_000 }));
    world.pass(Duration::from_secs(1));
    for (at, epoch) in (1..).zip(epochs) {
        let assigned =
            world.share_beat(&beats(&at.to_string(), epoch)).expect("a member").assignment;
        assert!(assigned.is_some_and(|it| it[0].1.len() == 1), "member {at}");
    }
    assert!(world.log.len() < 6 * 10_000, "{}", world.log.len());
    assert!(world.memory.used() < 1_500 * 10_000, "{}", world.memory.used());
    world.pass(Duration::from_secs(45));
    assert_eq!(world.shard.describe_share("g").map(|it| it.state), Ok("Empty"));
    assert!(world.memory.used() < 1_500, "{}", world.memory.used());
}

#[test]
fn members_and_partitions_are_rejected_when_memory_is_used_up() {
    let mut world = with_topic(1);
    world.memory = Memory::new(10_000, "groups");
    world.crash();
    let epoch = world.first_sharer();
    let joined =
        (0..100).take_while(|at| world.share_beat(&joins(&at.to_string())).is_ok()).count();
    assert!((5..20).contains(&joined), "{joined}");
    assert_eq!(world.share_beat(&joins("late")), Err(GroupError::OutOfMemory));
    assert!(world.share_beat(&beats("a", epoch)).is_ok());
    world.topics.set("t", 1_000);
    assert_eq!(world.share_beat(&beats("a", epoch)), Err(GroupError::OutOfMemory));
    assert!(world.to_change.is_empty());
}
