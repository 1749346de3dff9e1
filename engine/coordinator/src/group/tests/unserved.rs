//! Tests of group ids that belong to streams groups.

use wire::record::group::UnservedGroup;

use super::*;

fn joins(group: &str) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        group: group.into(),
        member: "a".into(),
        rebalance_timeout_ms: 60_000,
        topics: Some(vec!["t".into()]),
        owned: Some(Vec::new()),
        ..ConsumerHeartbeat::default()
    }
}

fn commits(world: &mut World, group: &str) -> Result<Vec<Result<(), GroupError>>, GroupError> {
    let ticket = world.ticket();
    let offset = NewOffset { topic: "t".into(), offset: 5, ..NewOffset::default() };
    let request = CommitRequest {
        group: group.into(),
        generation: -1,
        offsets: vec![offset],
        ..CommitRequest::default()
    };
    world.shard.commit(world.now, ticket, &request);
    world.pump();
    world.parts(ticket)
}

#[test]
fn groups_of_other_types_keep_their_ids_and_nothing_is_written_for_them() {
    let mut world = World::new();
    world.shard.replay_unserved(UnservedGroup::Streams("other".into()));
    world.shard.replay_unserved(UnservedGroup::Streams("streams".into()));
    assert_eq!(world.shard.unserved(), 2);
    for group in ["other", "streams"] {
        let ticket = world.ticket();
        world.shard.consumer_heartbeat(world.now, ticket, joins(group));
        world.pump();
        let response = world.answers.remove(&ticket);
        assert!(
            matches!(response, Some(Answer::Heartbeat(Err(GroupError::NotConsumer)))),
            "{response:?}"
        );
        let ticket = world.ticket();
        world.shard.delete_group(world.now, ticket, group);
        world.pump();
        assert_eq!(world.parts(ticket), Err(GroupError::NotFound));
    }
    assert!(world.log.is_empty(), "{:?}", world.log);
    world.shard.replay_unserved(UnservedGroup::Deleted("other".into()));
    assert_eq!(world.shard.unserved(), 1);
}

#[test]
fn offsets_of_a_streams_group_never_expire() {
    let mut world = World::new();
    world.shard.replay_unserved(UnservedGroup::Streams("streams".into()));
    assert_eq!(commits(&mut world, "streams"), Ok(vec![Ok(())]));
    assert_eq!(commits(&mut world, "other"), Ok(vec![Ok(())]));
    assert_eq!(world.shard.list().map(|group| group.group).collect::<Vec<_>>(), ["other"]);
    assert_eq!(world.shard.describe("streams"), Err(Absent::Unknown));
    world.now.wall_ms += 30 * 86_400_000;
    world.shard.expire_offsets(world.now);
    world.pump();
    let offset = |group| world.shard.offset(group, "t", Uuid::ZERO, 0).map(|offset| offset.offset);
    assert_eq!((offset("streams"), offset("other")), (Some(5), None));
}
