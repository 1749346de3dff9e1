//! Tests with ten thousand groups in one partition: a third each are classic groups, consumer groups, and
//! groups with only offsets.

use super::consumers::{first, next};
use super::*;

const GROUPS: usize = 10_000;

/// The id of group number `at`.
fn id(at: usize) -> String {
    format!("group-{at:05}")
}

impl World {
    /// Creates a group: a classic or a consumer group with one member, or a group with offsets
    /// only. Each commits an offset.
    fn found(&mut self, at: usize) -> Result<(), GroupError> {
        let group = id(at);
        let (generation, member) = match at % 3 {
            0 => {
                let ticket = self.send_join(JoinRequest { group: group.clone(), ..join("a") });
                let joined = self.joined(ticket).map_err(|(error, _)| error)?;
                let ticket = self.ticket();
                let request = SyncRequest {
                    group: group.clone(),
                    generation: joined.generation,
                    member: joined.member.clone(),
                    assignments: vec![(joined.member, b"all".to_vec())],
                    ..SyncRequest::default()
                };
                self.shard.sync(self.now, ticket, request);
                self.pump();
                self.synced(ticket)?;
                (joined.generation, "a")
            }
            1 => {
                let ticket =
                    self.send_heartbeat(ConsumerHeartbeat { group: group.clone(), ..first("a") });
                (self.heartbeat_outcome(ticket)?.epoch, "a")
            }
            _ => (-1, ""),
        };
        let ticket = self.ticket();
        let offset = i64::try_from(at).expect("small");
        let request = CommitRequest {
            group,
            generation,
            member: member.into(),
            knows_epochs: true,
            offsets: vec![NewOffset { topic: "t".into(), offset, ..NewOffset::default() }],
            ..CommitRequest::default()
        };
        self.shard.commit(self.now, ticket, &request);
        self.pump();
        self.parts(ticket)?.into_iter().collect()
    }

    /// Checks that the members of the first `groups` groups are still members.
    fn check_members(&mut self, groups: usize) {
        for at in 0..groups {
            let group = id(at);
            match at % 3 {
                0 => {
                    let heartbeat = self.shard.heartbeat(self.now, &group, 1, "a", None);
                    assert_eq!(heartbeat, Ok(()), "{group}");
                }
                1 => {
                    let ticket = self.send_heartbeat(ConsumerHeartbeat { group, ..next("a", 2) });
                    self.heartbeat_outcome(ticket).expect("a member");
                }
                _ => {}
            }
        }
    }
}

#[test]
fn ten_thousand_groups_survive_a_restart_and_end() {
    let mut world = World::new();
    world.topics.set("t", 2);
    (0..GROUPS).for_each(|at| world.found(at).expect("there is room"));
    let used = world.memory.used();
    assert!(used < GROUPS * 4_096, "{} bytes a group", used / GROUPS);
    let listed: Vec<_> = world.shard.list().collect();
    assert!(listed.iter().enumerate().all(|(at, it)| it.group == id(at)));
    let states = |state: &str| listed.iter().filter(|it| it.state == state).count();
    assert_eq!((states("Stable"), states("Empty")), (6_667, 3_333));
    world.crash();
    assert!(world.shard.list().eq(listed));
    assert_eq!(world.memory.used(), used, "it takes what it took");
    for at in 0..GROUPS {
        let offset = world.shard.offset(&id(at), "t", Uuid::ZERO, 0).expect("committed").offset;
        assert_eq!(offset, i64::try_from(at).expect("small"));
    }
    world.check_members(GROUPS);
    // Then all sessions expire at once.
    world.pass(Duration::from_secs(60));
    assert!(world.shard.list().all(|it| it.state == "Empty"));
    assert_eq!(world.shard.next_deadline(), None, "nothing is left to be looked at");
    for at in 0..GROUPS {
        let ticket = world.ticket();
        world.shard.delete_group(world.now, ticket, &id(at));
        world.pump();
        assert_eq!(world.parts(ticket), Ok(vec![]));
    }
    assert_eq!((world.shard.len(), world.memory.used()), (0, 0));
    world.crash();
    assert!(world.shard.is_empty());
}

#[test]
fn what_is_there_is_renewed_however_full_the_memory_is() {
    let mut world = World::new();
    world.topics.set("t", 2);
    (0..3).for_each(|at| world.found(at).expect("there is room"));
    // Simulate a core that loads more than its memory limit.
    world.memory = Memory::new(1, "groups");
    world.crash();
    assert_eq!(world.found(5), Err(GroupError::OutOfMemory));
    assert_eq!(world.found(2), Ok(()), "a known offset");
    let ticket = world.send_join(JoinRequest { group: id(0), ..rejoin("a") });
    let joined = world.joined(ticket).expect("a member of a classic group");
    let ticket = world.ticket();
    let request = SyncRequest {
        group: id(0),
        generation: joined.generation,
        member: joined.member.clone(),
        assignments: vec![(joined.member, b"all".to_vec())],
        ..SyncRequest::default()
    };
    world.shard.sync(world.now, ticket, request);
    world.pump();
    assert_eq!(world.synced(ticket), Ok(b"all".to_vec()));
    let heartbeat = ConsumerHeartbeat { group: id(1), client_id: "other".into(), ..next("a", 2) };
    let ticket = world.send_heartbeat(heartbeat);
    assert_eq!(world.heartbeat_outcome(ticket).expect("a member of a consumer group").epoch, 2);
}

#[test]
fn groups_over_the_memory_limit_are_rejected_and_the_others_continue() {
    let mut world = World::new();
    world.topics.set("t", 2);
    world.memory = Memory::new(1 << 20, "groups");
    world.crash();
    let rejected = (0..GROUPS).find_map(|at| world.found(at).err().map(|error| (at, error)));
    let (founded, error) = rejected.expect("a megabyte does not hold them all");
    assert_eq!(error, GroupError::OutOfMemory);
    assert!(founded > 300, "{founded} groups");
    // Smaller groups may still fit.
    let late = (founded..GROUPS).filter(|at| world.found(*at).is_ok()).count();
    assert!(late < 10, "{late} more");
    // A request's memory is estimated in advance, so the last one may exceed the limit a little.
    assert!(world.memory.used() <= (1 << 20) + 2_048, "{} bytes", world.memory.used());
    world.check_members(founded);
    // Deleting groups frees memory.
    for at in (2..300).step_by(3) {
        let ticket = world.ticket();
        world.shard.delete_group(world.now, ticket, &id(at));
        world.pump();
        assert_eq!(world.parts(ticket), Ok(vec![]));
    }
    assert_eq!(world.found(GROUPS), Ok(()));
}
