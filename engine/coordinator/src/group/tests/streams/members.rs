//! Members join, hand tasks over, commit, and leave.

use std::assert_matches;

use wire::record::group::streams::{Endpoint, KeyValue};

use super::*;

#[test]
fn an_active_task_moves_only_after_its_owner_has_revoked_it() {
    let mut world = world_with(2);
    assert_eq!(epoch_and_tasks(&mut world, joins("a")), (2, Some(tasks(&[0, 1], &[]))));
    assert_eq!(epoch_and_tasks(&mut world, joins("b")), (3, Some(tasks(&[], &[]))));
    assert_eq!(epoch_and_tasks(&mut world, beats("a", 2)), (2, Some(tasks(&[0], &[]))));
    assert_eq!(epoch_and_tasks(&mut world, beats("a", 2)), (2, None), "silence confirms nothing");
    assert_eq!(epoch_and_tasks(&mut world, beats("b", 3)), (3, None));
    assert_eq!(described(&world).state, "Reconciling");
    assert_eq!(epoch_and_tasks(&mut world, owns("a", 2, tasks(&[0], &[]))), (3, None));
    assert_eq!(epoch_and_tasks(&mut world, beats("b", 3)), (3, Some(tasks(&[1], &[]))));
    assert_eq!(described(&world).state, "Stable");
    let written = world.log.len();
    assert_eq!(epoch_and_tasks(&mut world, beats("b", 3)), (3, None));
    assert_eq!(world.log.len(), written);
}

#[test]
fn a_member_that_missed_a_response_gets_its_tasks_again() {
    let mut world = world_with(2);
    accepted(&mut world, joins("a"));
    accepted(&mut world, joins("b"));
    accepted(&mut world, beats("a", 2));
    assert_eq!(
        epoch_and_tasks(&mut world, owns("a", 2, tasks(&[0, 1], &[]))),
        (2, Some(tasks(&[0], &[])))
    );
    for _ in 0..2 {
        assert_eq!(epoch_and_tasks(&mut world, owns("a", 2, tasks(&[0], &[]))), (3, None));
    }
    let fenced = GroupError::FencedMemberEpoch { said: 2, known: 3 };
    assert_eq!(rejected(&mut world, owns("a", 2, tasks(&[0, 1], &[]))), fenced);
    assert_eq!(rejected(&mut world, beats("a", 2)), fenced);
    assert_eq!(rejected(&mut world, beats("c", 2)), GroupError::UnknownMember);
}

#[test]
fn a_task_changes_its_role_in_one_step() {
    let mut world = world_with(2);
    configure(&world, |settings| settings.standbys = 1);
    accepted(&mut world, joins("a"));
    assert_eq!(epoch_and_tasks(&mut world, joins("b")), (3, Some(tasks(&[], &[0]))));
    assert_eq!(epoch_and_tasks(&mut world, beats("a", 2)), (2, Some(tasks(&[0], &[1]))));
    assert_eq!(settle(&mut world), [tasks(&[0], &[1]), tasks(&[1], &[0])]);
    accepted(&mut world, beats("a", -1));
    assert_eq!(epoch_and_tasks(&mut world, beats("b", 3)), (4, Some(tasks(&[0, 1], &[]))));
}

#[test]
fn members_that_are_silent_or_do_not_revoke_are_fenced() {
    let mut world = world_with(2);
    accepted(&mut world, joins("a"));
    accepted(&mut world, joins("b"));
    accepted(&mut world, beats("a", 2));
    world.pass(Duration::from_secs(29));
    accepted(&mut world, beats("a", 2));
    world.pass(Duration::from_secs(1));
    assert_eq!(rejected(&mut world, beats("a", 2)), GroupError::UnknownMember);
    assert_eq!(epoch_and_tasks(&mut world, beats("b", 3)), (4, Some(tasks(&[0, 1], &[]))));
    world.crash();
    world.pass(Duration::from_secs(44));
    assert_eq!(described(&world).state, "Stable");
    world.pass(Duration::from_secs(1));
    assert_eq!(described(&world).state, "Empty");
    world.delete();
}

#[test]
fn the_first_assignment_waits_for_more_members_and_later_ones_for_the_interval() {
    let mut world = world_with(2);
    configure(&world, |settings| {
        (settings.initial_delay, settings.assignment_interval_ms) = (Duration::from_secs(3), 1_000);
    });
    for member in ["a", "b"] {
        let outcome = accepted(&mut world, joins(member));
        assert_eq!((outcome.epoch, codes(&outcome)), (1, vec![StatusCode::AssignmentDelayed]));
    }
    world.pass(Duration::from_secs(3));
    assert_eq!(described(&world).target_epoch, 3, "a timer ends the delay");
    assert_eq!(epoch_and_tasks(&mut world, beats("a", 1)), (3, Some(tasks(&[0], &[]))));
    assert_eq!(codes(&accepted(&mut world, joins("c"))), [StatusCode::AssignmentDelayed]);
    assert_eq!(described(&world).state, "Assigning");
    world.pass(Duration::from_secs(1));
    assert_eq!(codes(&accepted(&mut world, beats("c", 3))), []);
}

#[test]
fn a_static_member_returns_to_its_tasks_without_a_rebalance() {
    let named = |heartbeat| StreamsHeartbeat { instance: Some("one".into()), ..heartbeat };
    let returns = |id| StreamsHeartbeat { process: Some("a".into()), ..named(joins(id)) };
    let mut world = world_with(2);
    accepted(&mut world, named(joins("a")));
    assert_eq!(rejected(&mut world, returns("b")), GroupError::UnreleasedInstance);
    assert_eq!(epoch_and_tasks(&mut world, named(beats("a", -2))), (-2, None));
    world.crash();
    assert_eq!(epoch_and_tasks(&mut world, returns("b")), (2, Some(tasks(&[0, 1], &[]))));
    assert_eq!(rejected(&mut world, named(beats("a", 2))), GroupError::FencedInstance);
    assert_eq!(commit(&mut world, "b", 1, 0), Ok(()));
    accepted(&mut world, named(beats("b", -2)));
    assert_eq!(epoch_and_tasks(&mut world, named(joins("c"))).0, 3, "it has another process now");
    world.crash();
    assert_eq!(described(&world).members.len(), 1);
}

#[test]
fn an_old_epoch_commits_only_for_tasks_that_the_member_had_then() {
    let mut world = world_with(2);
    accepted(&mut world, joins("a"));
    accepted(&mut world, joins("b"));
    settle(&mut world);
    accepted(&mut world, beats("b", -1));
    assert_eq!(epoch_and_tasks(&mut world, beats("a", 3)), (4, Some(tasks(&[0, 1], &[]))));
    world.crash();
    let stale = |said| Err(GroupError::StaleMemberEpoch { said });
    assert_eq!(commit(&mut world, "a", 2, 0), Ok(()));
    assert_eq!(commit(&mut world, "a", 3, 1), stale(3));
    assert_eq!(commit(&mut world, "a", 4, 1), Ok(()));
    assert_eq!(commit(&mut world, "a", 5, 0), stale(5));
    assert_eq!(commit(&mut world, "b", 3, 1), Err(GroupError::UnknownMember));
    assert_eq!(commit(&mut world, "", -1, 1), Err(GroupError::UnknownMember));
    assert_eq!(world.shard.check_fetch("g", Some("a"), 3), stale(3));
    assert_eq!(world.shard.check_fetch("g", None, -1), Ok(()));
}

#[test]
fn offsets_and_the_group_expire_only_without_members() {
    let mut world = world_with(1);
    accepted(&mut world, joins("a"));
    assert_eq!(commit(&mut world, "a", 2, 0), Ok(()));
    let ticket = world.ticket();
    world.shard.delete_offsets(ticket, "g", &[("in".into(), 0)]);
    world.pump();
    assert_eq!(world.parts(ticket), Ok(vec![Err(GroupError::Subscribed)]));
    world.now.wall_ms += 30 * 86_400_000;
    world.shard.expire_offsets(world.now);
    world.pump();
    assert_eq!(world.shard.committed("g").count(), 1);
    let listed: Vec<_> =
        world.shard.list().map(|it| (it.kind, it.protocol_type, it.state)).collect();
    assert_eq!(listed, [("streams", "streams".to_owned(), "Stable")]);
    accepted(&mut world, beats("a", -1));
    world.shard.expire_offsets(world.now);
    world.pump();
    assert_eq!(world.memory.used(), 0);
    world.crash();
    assert!(world.shard.is_empty());
}

#[test]
fn streams_and_classic_groups_take_each_other_over_only_when_empty() {
    let mut world = world_with(1);
    let classic = world.alone();
    assert_eq!(commit(&mut world, &classic.member, classic.generation, 0), Ok(()));
    assert_eq!(rejected(&mut world, joins("a")), GroupError::NotStreams);
    world.leave(&classic.member, None).expect("it is a member");
    accepted(&mut world, joins("a"));
    world.crash();
    let ticket = world.send_join(join("b"));
    assert_eq!(world.joined(ticket).expect_err("a is there").0, GroupError::InconsistentProtocol);
    accepted(&mut world, beats("a", -1));
    world.alone();
    world.crash();
    assert_eq!(world.shard.describe_streams("g"), Err(DescribeGroupError::NotStreams));
    assert_eq!(world.shard.committed("g").collect::<Vec<_>>(), [("in", 0, 5)]);
    records::assert_kafka_loads(&world.log);
}

#[test]
fn a_shutdown_reaches_all_members_until_the_group_is_empty() {
    let mut world = world_with(1);
    accepted(&mut world, joins("a"));
    accepted(&mut world, joins("b"));
    accepted(&mut world, StreamsHeartbeat { shutdown: true, ..beats("a", -1) });
    assert_eq!(codes(&accepted(&mut world, beats("b", 3))), [StatusCode::ShutdownApplication]);
    accepted(&mut world, beats("b", -1));
    assert_eq!(codes(&accepted(&mut world, joins("c"))), []);
}

#[test]
fn a_change_of_the_configuration_causes_a_new_assignment() {
    let mut world = world_with(1);
    let tags = Some(vec![KeyValue { key: "zone".into(), value: "x".into() }]);
    accepted(&mut world, StreamsHeartbeat { tags, ..joins("a") });
    accepted(&mut world, joins("b"));
    configure(&world, |settings| {
        (settings.standbys, settings.rack_tags) = (2, vec!["zone".into()])
    });
    assert_eq!(codes(&accepted(&mut world, beats("a", 2))), []);
    let outcome = accepted(&mut world, beats("b", 3));
    assert_eq!(codes(&outcome), [StatusCode::MissingClientTags]);
    assert_eq!((outcome.epoch, outcome.tasks), (4, Some(tasks(&[], &[0]))));
}

#[test]
fn endpoints_are_sent_when_they_change_and_by_a_new_coordinator() {
    let at = |port, heartbeat| StreamsHeartbeat {
        endpoint: Some(Endpoint { host: "h".into(), port }),
        ..heartbeat
    };
    let ports = |outcome: &StreamsOutcome| {
        let all = outcome.endpoints.as_ref()?.iter();
        Some(all.map(|it| (it.endpoint.port, it.active.clone())).collect::<Vec<_>>())
    };
    let reads = |partitions: &[i32]| vec![("in".to_owned(), partitions.to_vec())];
    let mut world = world_with(3);
    for (member, port) in [("a", 1), ("b", 1), ("c", 2)] {
        accepted(&mut world, at(port, joins(member)));
    }
    settle(&mut world);
    let first = accepted(&mut world, beats("a", 4));
    assert_eq!(ports(&first), Some(vec![(1, reads(&[0, 2])), (2, reads(&[1]))]));
    let knows = |endpoint_epoch| StreamsHeartbeat { endpoint_epoch, ..beats("a", 4) };
    assert_eq!(ports(&accepted(&mut world, knows(first.endpoint_epoch))), None);
    world.crash();
    assert_eq!(ports(&accepted(&mut world, knows(1))), ports(&first), "1 may be the old one's");
    assert_eq!(ports(&accepted(&mut world, knows(1))), None);
    accepted(&mut world, beats("c", -1));
    assert_eq!(ports(&accepted(&mut world, knows(1))).map(|all| all.len()), Some(1));
}

#[test]
fn malformed_heartbeats_leave_nothing_behind() {
    let mut world = world_with(1);
    let patterned = Subtopology { source_topic_regex: vec![".*".into()], ..subtopology("0", &[]) };
    let patterned = Some(StreamsTopology { epoch: 0, subtopologies: vec![patterned] });
    for heartbeat in [
        joins(" "),
        StreamsHeartbeat { group: String::new(), ..joins("a") },
        StreamsHeartbeat { rebalance_timeout_ms: -1, ..joins("a") },
        StreamsHeartbeat { owned: None, ..joins("a") },
        StreamsHeartbeat { owned: Some(tasks(&[0], &[])), ..joins("a") },
        StreamsHeartbeat { topology: None, ..joins("a") },
        StreamsHeartbeat { topology: patterned, ..joins("a") },
        StreamsHeartbeat { epoch: 1, ..joins("a") },
        beats("a", -2),
        beats("a", -3),
    ] {
        let error = rejected(&mut world, heartbeat.clone());
        assert_matches!(error, GroupError::InvalidRequest(_), "{error} for {heartbeat:?}");
    }
    assert_eq!(rejected(&mut world, beats("a", 1)), GroupError::NotFound);
    let huge = StreamsHeartbeat { process: Some("p".repeat(2 << 20)), ..joins("a") };
    assert_matches!(rejected(&mut world, huge), GroupError::TooLarge { .. });
    assert_eq!((world.log.len(), world.memory.used()), (0, 0));
    accepted(&mut world, joins("a"));
    let beyond =
        send(&mut world, owns("a", 2, tasks(&[0, 1], &[]))).expect_err("there is one task");
    assert!(beyond.detail.is_some_and(|detail| detail.starts_with("Task 1 for subtopology 0")));
}

#[test]
fn the_group_size_and_the_memory_limit_keep_new_members_out() {
    let mut world = world_with(4);
    configure(&world, |settings| settings.members_max = 1);
    accepted(&mut world, joins("a"));
    let full = GroupError::Full { key: "group.streams.max.size", max: 1 };
    assert_eq!(rejected(&mut world, joins("b")), full);
    configure(&world, |settings| {
        (settings.members_max, settings.assignment_interval_ms) = (usize::MAX, 1_000);
    });
    let large =
        |n: usize| StreamsHeartbeat { rack: Some("r".repeat(30_000)), ..joins(&n.to_string()) };
    let admitted = (0..3_000).take_while(|n| send(&mut world, large(*n)).is_ok()).count();
    assert!((1_700..2_300).contains(&admitted), "{admitted}");
    assert!(world.memory.used() <= world.memory.max());
    assert_eq!(rejected(&mut world, large(9_999)), GroupError::OutOfMemory);
    accepted(&mut world, beats("a", 2));
}

#[test]
fn ten_thousand_members_get_one_task_each() {
    const MEMBERS: i32 = 10_000;
    let mut world = world_with(MEMBERS);
    configure(&world, |settings| settings.initial_delay = Duration::from_secs(3));
    for n in 0..MEMBERS {
        accepted(&mut world, joins(&n.to_string()));
    }
    world.pass(Duration::from_secs(3));
    let mut all: Vec<i32> = Vec::new();
    for n in 0..MEMBERS {
        let tasks =
            epoch_and_tasks(&mut world, beats(&n.to_string(), 1)).1.expect("its first tasks");
        all.extend(&tasks.active_tasks[0].partitions);
    }
    all.sort_unstable();
    assert!(all.into_iter().eq(0..MEMBERS));
    assert!(world.log.len() < 6 * MEMBERS as usize, "{}", world.log.len());
}

#[test]
fn tasks_are_not_repeated_while_a_new_assignment_waits_for_its_interval() {
    // Only the first change of the settings changes the tasks.
    for standbys in [1, 0] {
        let mut world = world_with(2);
        accepted(&mut world, joins("a"));
        accepted(&mut world, joins("b"));
        settle(&mut world);
        configure(&world, |it| {
            (it.assignment_interval_ms, it.standbys) = (1_000, standbys);
            it.rack_tags = vec!["zone".into()];
        });
        assert_eq!(epoch_and_tasks(&mut world, owns("a", 3, tasks(&[], &[]))), (3, None));
        world.now.wall_ms += 1_000;
        let expected = tasks(&[0], &[1][..standbys]);
        assert_eq!(epoch_and_tasks(&mut world, beats("a", 3)), (4, Some(expected)));
        assert_eq!(epoch_and_tasks(&mut world, beats("a", 4)), (4, None));
    }
}
