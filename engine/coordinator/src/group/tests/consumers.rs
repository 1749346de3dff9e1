//! Tests of consumer groups, one heartbeat at a time.

use std::assert_matches;

use super::*;

/// The response to a heartbeat.
type HeartbeatResult = Result<HeartbeatOutcome, GroupError>;

impl World {
    pub(super) fn send_heartbeat(&mut self, mut heartbeat: ConsumerHeartbeat) -> Ticket {
        heartbeat.has_invalid_pattern =
            heartbeat.pattern.iter().any(|it| Pattern::new(it).is_err());
        let ticket = self.ticket();
        self.shard.consumer_heartbeat(self.now, ticket, heartbeat);
        self.pump();
        ticket
    }

    pub(super) fn heartbeat_outcome(&mut self, ticket: Ticket) -> HeartbeatResult {
        match self.responses.remove(&ticket) {
            Some(Response::Heartbeat(response)) => response,
            other => panic!("{other:?}"),
        }
    }

    fn beat(&mut self, heartbeat: ConsumerHeartbeat) -> HeartbeatResult {
        let ticket = self.send_heartbeat(heartbeat);
        self.heartbeat_outcome(ticket)
    }

    /// Resolves the pending regular expressions.
    pub(super) fn resolve(&mut self) {
        while let Some((group, patterns)) = self.to_resolve.pop_front() {
            let topics: Vec<String> =
                self.topics.partitions.borrow().keys().map(|name| name.to_string()).collect();
            let found = patterns.into_iter().map(|text| {
                let pattern = Pattern::new(&text).expect("valid");
                let found = topics.iter().filter(|topic| pattern.matches(topic)).cloned();
                let found = found.collect();
                (text, found)
            });
            let (found, version) = (found.collect(), self.topics.version.get());
            self.shard.resolved(self.now, &group, version, found);
            self.pump();
        }
    }

    fn state(&self) -> &'static str {
        self.shard.describe_consumer("g").expect("there is the group").state
    }

    /// The types of the records written since log position `at`.
    fn types_since(&self, at: usize) -> Vec<u8> {
        self.log[at..].iter().map(|entry| entry.key()[1]).collect()
    }
}

fn with_topic(partitions: i32) -> World {
    let world = World::new();
    world.topics.set("t", partitions);
    world
}

pub(super) fn first(id: &str) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        group: "g".into(),
        member: id.into(),
        rebalance_timeout_ms: 30_000,
        topics: Some(vec!["t".into()]),
        owned: Some(Vec::new()),
        client_id: "client".into(),
        client_host: "/192.0.2.1".into(),
        ..ConsumerHeartbeat::default()
    }
}

fn first_static(id: &str, instance: &str) -> ConsumerHeartbeat {
    ConsumerHeartbeat { instance: Some(instance.into()), ..first(id) }
}

pub(super) fn next(id: &str, epoch: i32) -> ConsumerHeartbeat {
    ConsumerHeartbeat { epoch, rebalance_timeout_ms: -1, topics: None, owned: None, ..first(id) }
}

fn owning(id: &str, epoch: i32, partitions: &[i32]) -> ConsumerHeartbeat {
    ConsumerHeartbeat { owned: assigned(partitions), ..next(id, epoch) }
}

fn assigned(partitions: &[i32]) -> Option<OwnedPartitions> {
    Some(if partitions.is_empty() { vec![] } else { vec![(Uuid([b't'; 16]), partitions.to_vec())] })
}

#[test]
fn the_first_member_gets_everything_in_epoch_2() {
    let mut world = with_topic(3);
    let response = world.beat(first("a")).expect("it may join");
    assert_eq!((response.epoch, response.interval_ms), (2, 5_000));
    assert_eq!(response.assignment, assigned(&[0, 1, 2]));
    assert_eq!(world.types_since(0), [5, 3, 7, 6, 8]);
    assert_eq!(world.state(), "Stable");
    // Nothing has changed, so no assignment is sent and no record is written.
    let response = world.beat(next("a", 2)).expect("a member");
    assert_eq!((response.epoch, response.assignment), (2, None));
    assert_eq!(world.types_since(0).len(), 5);
}

#[test]
fn a_partition_moves_when_it_was_given_up() {
    let mut world = with_topic(2);
    world.beat(first("a")).expect("it may join");
    let response = world.beat(first("b")).expect("it may join");
    assert_eq!((response.epoch, response.assignment), (3, assigned(&[])));
    assert_eq!(world.state(), "Reconciling");
    // The previous owner must revoke a partition, and stays at its epoch until it has.
    let response = world.beat(next("a", 2)).expect("a member");
    assert_eq!((response.epoch, response.assignment), (2, assigned(&[0])));
    assert_eq!(world.beat(next("b", 3)).expect("a member").assignment, None);
    assert_eq!(world.beat(owning("a", 2, &[0, 1])).expect("a member").epoch, 2);
    assert_eq!(world.beat(owning("a", 2, &[0])).expect("a member").epoch, 3);
    assert_eq!(world.beat(next("b", 3)).expect("a member").assignment, assigned(&[1]));
    assert_eq!(world.state(), "Stable");
}

#[test]
fn a_member_is_described_with_what_it_has_yet_to_revoke() {
    let described = |world: &World| {
        let group = world.shard.describe_consumer("g").expect("there is the group");
        group.members.into_iter().next().map(|member| member.assignment)
    };
    let mut world = with_topic(2);
    world.beat(first("a")).expect("it may join");
    world.beat(first("b")).expect("it may join");
    assert_eq!(world.beat(next("a", 2)).expect("a member").assignment, assigned(&[0]));
    assert_eq!(described(&world), assigned(&[0, 1]));
    world.beat(owning("a", 2, &[0])).expect("a member");
    assert_eq!(described(&world), assigned(&[0]));
}

#[test]
fn a_member_that_does_not_revoke_is_fenced() {
    let mut world = with_topic(2);
    world.beat(first("a")).expect("it may join");
    world.beat(first("b")).expect("it may join");
    world.beat(next("a", 2)).expect("a member");
    for _ in 0..4 {
        world.pass(Duration::from_secs(10));
        let _ = world.beat(next("a", 2));
        let _ = world.beat(next("b", 3));
    }
    assert_eq!(world.beat(next("a", 2)), Err(GroupError::UnknownMember));
    let response = world.beat(first("b")).expect("a member");
    assert_eq!((response.epoch, response.assignment), (4, assigned(&[0, 1])));
}

#[test]
fn silence_and_leaving_pass_partitions_on() {
    let mut world = with_topic(2);
    world.beat(first("a")).expect("it may join");
    world.beat(first("b")).expect("it may join");
    let at = world.log.len();
    let left = world.beat(ConsumerHeartbeat { epoch: -1, ..next("a", -1) }).expect("a member");
    assert_eq!((left.epoch, left.assignment), (-1, None));
    assert_eq!(world.types_since(at), [8, 7, 5, 3]);
    assert_eq!(world.beat(next("b", 3)).expect("a member").assignment, assigned(&[0, 1]));
    world.pass(Duration::from_secs(50));
    assert_eq!(world.state(), "Empty");
    assert_eq!(world.beat(next("b", 4)), Err(GroupError::UnknownMember));
}

#[test]
fn epochs_are_checked() {
    let mut world = with_topic(2);
    assert_eq!(world.beat(next("a", 1)), Err(GroupError::NotFound));
    world.beat(first("a")).expect("it may join");
    assert_eq!(world.beat(next("x", 2)), Err(GroupError::UnknownMember));
    assert_eq!(world.beat(next("a", 3)), Err(GroupError::FencedMemberEpoch { said: 3, known: 2 }));
    assert_eq!(world.beat(next("a", 1)), Err(GroupError::FencedMemberEpoch { said: 1, known: 2 }));
    world.topics.set("t", 3);
    assert_eq!(world.beat(next("a", 2)).expect("a member").epoch, 3);
    // The response may have been lost: the previous epoch is accepted if the owned partitions fit.
    assert_eq!(world.beat(owning("a", 2, &[0, 1])).expect("one behind").epoch, 3);
    assert!(world.beat(owning("a", 2, &[5])).is_err());
    // A member may always rejoin with epoch 0, and keeps its epoch.
    let response = world.beat(first("a")).expect("it may join");
    assert_eq!((response.epoch, response.assignment), (3, assigned(&[0, 1, 2])));
}

#[test]
fn a_new_majority_for_an_assignor_gets_a_new_assignment() {
    let mut world = with_topic(3);
    let joins = |id: &str, instance: &str, assignor: &str| ConsumerHeartbeat {
        assignor: Some(assignor.into()),
        ..first_static(id, instance)
    };
    for id in ["a", "b", "c"] {
        world.beat(joins(id, id, "uniform")).expect("it may join");
    }
    for (id, assignor, epoch) in [("a", "uniform", 4), ("b", "range", 5), ("c", "range", 5)] {
        let pause = ConsumerHeartbeat { instance: Some(id.into()), ..next(id, -2) };
        world.beat(pause).expect("a member");
        world.beat(joins(&format!("{id}2"), id, "range")).expect("it is free");
        let group = world.shard.describe_consumer("g").expect("there is the group");
        assert_eq!((group.assignor, group.epoch, group.target_epoch), (assignor, epoch, epoch));
    }
}

#[test]
fn a_static_member_comes_back_to_what_it_had() {
    let mut world = with_topic(2);
    world.beat(first_static("a", "i")).expect("it may join");
    assert_eq!(world.beat(first_static("b", "i")), Err(GroupError::UnreleasedInstance));
    let pause = ConsumerHeartbeat { instance: Some("i".into()), ..next("a", -2) };
    assert_eq!(world.beat(pause.clone()).expect("a member").epoch, -2);
    let at = world.log.len();
    let response = world.beat(first_static("b", "i")).expect("it is free");
    assert_eq!(world.types_since(at), [8, 7, 5, 5, 7, 8]);
    assert_eq!((response.epoch, response.assignment), (2, assigned(&[0, 1])));
    assert_eq!(world.beat(pause), Err(GroupError::FencedInstance));
    let other = ConsumerHeartbeat { instance: Some("j".into()), ..next("b", 2) };
    assert_eq!(world.beat(other), Err(GroupError::UnknownMember));
    // The records must load in any order, as compaction may leave them.
    for _ in 0..2 {
        world.crash();
        let response = world.beat(ConsumerHeartbeat { instance: Some("i".into()), ..next("b", 2) });
        assert_eq!(response.expect("a member").epoch, 2);
        let of_groups = |entry: &Entry| matches!(entry.key()[1], 3 | 6);
        let newest = world.log.len() - 3;
        let old: Vec<_> = world.log.drain(..newest).filter(of_groups).collect();
        world.log.extend(old);
        world.log.reverse();
    }
}

#[test]
fn topics_that_grow_or_go_are_noticed() {
    let mut world = with_topic(1);
    world.beat(first("a")).expect("it may join");
    world.topics.set("other", 4);
    assert_eq!(world.beat(next("a", 2)).expect("a member").epoch, 2);
    world.topics.set("t", 2);
    let response = world.beat(next("a", 2)).expect("a member");
    assert_eq!((response.epoch, response.assignment), (3, assigned(&[0, 1])));
    world.topics.delete("t");
    let response = world.beat(owning("a", 3, &[])).expect("a member");
    assert_eq!((response.epoch, response.assignment), (4, assigned(&[])));
}

#[test]
fn expressions_are_resolved_and_renewed() {
    let mut world = with_topic(1);
    let by_pattern = |id: &str, pattern: &str| ConsumerHeartbeat {
        topics: None,
        pattern: Some(pattern.into()),
        ..first(id)
    };
    assert_eq!(world.beat(by_pattern("a", "(")), Err(GroupError::InvalidPattern));
    assert!(world.shard.is_empty());
    let response = world.beat(by_pattern("a", "[tu]")).expect("it may join");
    assert_eq!((response.epoch, response.assignment), (1, assigned(&[])));
    world.resolve();
    let response = world.beat(next("a", 1)).expect("a member");
    assert_eq!((response.epoch, response.assignment), (2, assigned(&[0])));
    world.topics.set("u", 1);
    world.beat(next("a", 2)).expect("a member");
    assert!(world.to_resolve.is_empty(), "not so soon again");
    world.pass(Duration::from_secs(11));
    world.beat(next("a", 2)).expect("a member");
    world.resolve();
    world.crash();
    let response = world.beat(next("a", 2)).expect("a member");
    assert_eq!((response.epoch, response.assignment.map(|it| it.len())), (3, Some(2)));
    let at = world.log.len();
    world.beat(next("a", -1)).expect("a member");
    assert_eq!(world.types_since(at), [8, 7, 5, 16, 3]);
}

#[test]
fn what_an_expression_stands_for_is_bounded() {
    let mut world = World::with(GroupSettings { append_bytes_max: 4_096, ..settings() });
    world.topics.set("t0", 1);
    let pattern = Some("t.*".into());
    world.beat(ConsumerHeartbeat { topics: None, pattern, ..first("a") }).expect("it may join");
    let before = world.memory.used();
    world.resolve();
    assert!(world.memory.used() > before, "names take memory");
    assert_eq!(world.beat(next("a", 1)).expect("a member").epoch, 2);
    // The matches exceed one record: the previous matches stay, and there is no endless retry.
    (1..1_000).for_each(|n| world.topics.set(&format!("t{n}"), 1));
    world.pass(Duration::from_secs(11));
    world.beat(next("a", 2)).expect("a member");
    world.resolve();
    assert_eq!(world.beat(next("a", 2)).expect("a member").epoch, 2);
    let at = world.log.len();
    world.pass(Duration::from_secs(11));
    world.beat(next("a", 2)).expect("a member");
    assert!(world.to_resolve.is_empty() && world.log.len() == at);
    world.crash();
    assert!(world.memory.used() > before, "and so they do when loaded");
    world.beat(next("a", -1)).expect("a member");
    assert!(world.memory.used() < before, "what is forgotten takes none");
}

#[test]
fn all_member_metadata_counts_towards_the_memory_limit() {
    let mut world = with_topic(1);
    let long = || Some("x".repeat(10_000));
    let response = world.beat(ConsumerHeartbeat { instance: long(), rack: long(), ..first("a") });
    response.expect("it may join");
    assert!(world.memory.used() > 20_000);
}

#[test]
fn targets_are_computed_once_in_an_interval() {
    let mut settings = settings();
    settings.consumer.timings.assignment_interval_ms = 1_000;
    let mut world = World::with(settings);
    world.topics.set("t", 2);
    world.beat(first("a")).expect("it may join");
    let response = world.beat(first("b")).expect("it may join");
    assert_eq!((response.epoch, response.assignment), (2, assigned(&[])));
    assert_eq!(world.state(), "Assigning");
    world.pass(Duration::from_secs(1));
    assert_eq!(world.beat(next("b", 2)).expect("a member").epoch, 3);
}

#[test]
fn commits_and_fetches_know_epochs() {
    let mut world = with_topic(2);
    world.beat(first("a")).expect("it may join");
    let commit = |world: &mut World, member: &str, generation, partition| {
        let request = CommitRequest {
            group: "g".into(),
            generation,
            member: member.into(),
            knows_epochs: true,
            offsets: vec![NewOffset { topic: "t".into(), partition, ..NewOffset::default() }],
            ..CommitRequest::default()
        };
        let ticket = world.ticket();
        world.shard.commit(world.now, ticket, &request);
        world.pump();
        world.parts(ticket).map(drop)
    };
    assert_eq!(commit(&mut world, "a", 2, 0), Ok(()));
    assert_eq!(commit(&mut world, "", -1, 0), Err(GroupError::UnknownMember));
    let stale = |said| Err(GroupError::StaleMemberEpoch { said });
    assert_eq!(commit(&mut world, "a", 3, 0), stale(3));
    world.topics.set("t", 3);
    world.beat(next("a", 2)).expect("a member");
    assert_eq!(commit(&mut world, "a", 2, 0), Ok(()));
    assert_eq!(commit(&mut world, "a", 2, 2), stale(2));
    assert_eq!(world.shard.check_fetch("g", None, -1), Ok(()));
    assert_eq!(world.shard.check_fetch("g", Some("a"), 3), Ok(()));
    assert_eq!(world.shard.check_fetch("g", Some("a"), 2), stale(2));
    assert_eq!(world.shard.check_fetch("g", Some("b"), 3), Err(GroupError::UnknownMember));
}

#[test]
fn groups_with_members_keep_their_kind_where_none_may_change() {
    let consumer = ConsumerSettings { migration: MigrationPolicy::Disabled, ..settings().consumer };
    let mut world = World::with(GroupSettings { consumer, ..settings() });
    world.topics.set("t", 2);
    let classic = world.alone();
    let disabled = GroupError::NotUpgraded("online upgrade is disabled");
    assert_eq!(world.beat(first("a")), Err(disabled));
    world.leave(&classic.member, None).expect("a member");
    let at = world.log.len();
    world.beat(first("a")).expect("the group is empty");
    assert_eq!(world.types_since(at), [2, 5, 3, 7, 6, 8]);
    let ticket = world.send_join(join("c"));
    assert_eq!(world.joined(ticket).expect_err("in use").0, GroupError::InconsistentProtocol);
    world.beat(next("a", -1)).expect("a member");
    let at = world.log.len();
    world.alone();
    assert_eq!(world.types_since(at)[..3], [6, 4, 3]);
    world.crash();
    assert_eq!(world.shard.describe("g").expect("classic").state, "Stable");
    assert_eq!(world.shard.describe_consumer("g"), Err(DescribeGroupError::NotConsumer));
    assert_eq!(world.shard.describe_consumer("h"), Err(DescribeGroupError::Unknown));
}

#[test]
fn an_empty_group_is_deleted_with_all_that_was_remembered() {
    let mut world = with_topic(2);
    world.beat(first("a")).expect("it may join");
    let delete = |world: &mut World| {
        let ticket = world.ticket();
        world.shard.delete_group(world.now, ticket, "g");
        world.pump();
        world.parts(ticket).map(drop)
    };
    assert_eq!(delete(&mut world), Err(GroupError::NotEmpty));
    world.beat(next("a", -1)).expect("a member");
    assert_eq!(delete(&mut world), Ok(()));
    assert!(world.shard.is_empty());
    world.crash();
    assert!(world.shard.is_empty());
    assert_eq!(world.memory.used(), 0);
}

#[test]
fn what_could_not_be_written_is_written_again() {
    let mut world = with_topic(2);
    world.writes = false;
    let ticket = world.send_heartbeat(first("a"));
    assert!(world.waits(ticket));
    world.write(Err(AppendFailure::Unwritten));
    world.pump();
    assert_eq!(world.heartbeat_outcome(ticket), Err(GroupError::Unwritten));
    world.writes = true;
    world.pass(Duration::from_secs(2));
    world.pump();
    assert_eq!(world.types_since(0), [5, 3, 7, 6, 8]);
    world.crash();
    assert_eq!(world.beat(first("a")).expect("a member").epoch, 2);
}

#[test]
fn invalid_requests_are_rejected_and_leave_no_state() {
    let mut settings = settings();
    (settings.append_bytes_max, settings.consumer.members_max) = (4_096, 1);
    let mut world = World::with(settings);
    world.topics.set("t", 1);
    let many = (0..10_000).map(|n| format!("topic-{n}")).collect();
    let response = world.beat(ConsumerHeartbeat { topics: Some(many), ..first("a") });
    assert_matches!(response, Err(GroupError::TooLarge { .. }));
    let response =
        world.beat(ConsumerHeartbeat { pattern: Some("a{1000}{1000}".into()), ..first("a") });
    assert_eq!(response, Err(GroupError::InvalidPattern));
    let response = world.beat(ConsumerHeartbeat { assignor: Some("mine".into()), ..first("a") });
    assert_eq!(response, Err(GroupError::UnsupportedAssignor));
    for invalid in [
        ConsumerHeartbeat { rebalance_timeout_ms: -1, ..first("a") },
        ConsumerHeartbeat { owned: None, ..first("a") },
        ConsumerHeartbeat { topics: None, ..first("a") },
        first(" "),
        next("a", -2),
        next("a", -3),
    ] {
        assert_matches!(world.beat(invalid), Err(GroupError::InvalidRequest(_)));
    }
    assert!(world.shard.is_empty());
    world.beat(first("a")).expect("it may join");
    let full = GroupError::Full { key: "group.consumer.max.size", max: 1 };
    assert_eq!(world.beat(first("b")), Err(full));
    // More than a record can hold: the target stays as it was.
    world.topics.set("t", 100_000);
    assert_matches!(world.beat(next("a", 2)), Err(GroupError::TooLarge { .. }));
    world.topics.set("t", 2);
    assert_eq!(world.beat(next("a", 2)).expect("a member").assignment, assigned(&[0, 1]));
}

#[test]
fn a_static_member_comes_back_to_a_full_group() {
    let mut settings = settings();
    settings.consumer.members_max = 1;
    let mut world = World::with(settings);
    world.topics.set("t", 2);
    world.beat(first_static("a", "i")).expect("it may join");
    let leave = ConsumerHeartbeat { instance: Some("i".into()), ..next("a", -2) };
    world.beat(leave).expect("it leaves for a while");
    assert_matches!(world.beat(first("b")), Err(GroupError::Full { .. }));
    let back = world.beat(first_static("c", "i")).expect("its place was kept");
    assert_eq!(back.assignment, assigned(&[0, 1]));
}

#[test]
fn a_thousand_members_come_to_rest() {
    let mut settings = settings();
    settings.consumer.timings.assignment_interval_ms = 1_000;
    let mut world = World::with(settings);
    world.topics.set("t", 1_500);
    let mut epochs: Vec<i32> = Vec::new();
    for n in 0..1_000 {
        epochs.push(world.beat(first(&format!("m{n}"))).expect("it may join").epoch);
    }
    let mut owned: Vec<Vec<i32>> = vec![Vec::new(); epochs.len()];
    for _ in 0..4 {
        world.pass(Duration::from_secs(5));
        for (n, epoch) in epochs.iter_mut().enumerate() {
            let response =
                world.beat(owning(&format!("m{n}"), *epoch, &owned[n])).expect("a member");
            *epoch = response.epoch;
            if let Some(assignment) = response.assignment {
                owned[n] = assignment.into_iter().flat_map(|(_, ids)| ids).collect();
            }
        }
    }
    assert_eq!(world.state(), "Stable");
    let mut all: Vec<i32> = owned.into_iter().flatten().collect();
    all.sort_unstable();
    assert_eq!(all, (0..1_500).collect::<Vec<_>>());
}

#[test]
fn a_group_goes_at_its_own_pace() {
    let mut world = with_topic(1);
    let own = GroupTimings {
        session_timeout: Duration::from_secs(60),
        heartbeat_interval_ms: 7_000,
        assignment_interval_ms: 10_000,
    };
    world.topics.timings.borrow_mut().insert("g".to_owned(), own);
    let response = world.beat(first("a")).expect("it may join");
    assert_eq!((response.epoch, response.interval_ms), (2, 7_000));
    // A target was just computed, so the second member waits for the assignment interval.
    assert_eq!(world.beat(first("b")).expect("it may join").epoch, 2);
    assert_eq!(world.state(), "Assigning");
    world.pass(Duration::from_secs(59));
    assert_eq!(world.state(), "Assigning");
    world.pass(Duration::from_secs(2));
    assert_eq!(world.state(), "Empty");
    // A changed configuration applies from the next heartbeat.
    let response = world.beat(first("a")).expect("it may join");
    assert_eq!(response.interval_ms, 7_000);
    world.topics.timings.borrow_mut().clear();
    assert_eq!(world.beat(next("a", response.epoch)).expect("a member").interval_ms, 5_000);
    world.pass(Duration::from_secs(46));
    assert_eq!(world.state(), "Empty");
}

#[test]
fn a_member_that_joins_again_with_another_instance_id_keeps_its_partitions() {
    for is_loaded in [false, true] {
        let mut world = with_topic(2);
        world.beat(first_static("a", "old")).expect("it may join");
        let response = world.beat(first_static("a", "new")).expect("it may join again");
        assert_eq!(response.assignment, assigned(&[0, 1]));
        if is_loaded {
            world.crash();
        }
        world.beat(next("a", -1)).expect("it may leave");
        let response = world.beat(first_static("b", "old")).expect("the instance id is free");
        assert_eq!(response.assignment, assigned(&[0, 1]));
    }
}

#[test]
fn a_member_cannot_take_the_place_of_a_static_member_that_has_left() {
    let mut world = with_topic(2);
    world.beat(first("a")).expect("it may join");
    world.beat(first_static("b", "i")).expect("it may join");
    let leaves = ConsumerHeartbeat { instance: Some("i".into()), ..next("b", -2) };
    world.beat(leaves).expect("it may leave");
    assert_eq!(world.beat(first_static("a", "i")), Err(GroupError::UnreleasedInstance));
    world.beat(first_static("c", "i")).expect("a new member may");
}
