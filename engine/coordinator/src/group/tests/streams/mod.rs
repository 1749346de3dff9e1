//! Tests of streams groups, and their harness.

mod assignments;
mod members;
mod model;
mod records;
mod topologies;

use wire::record::group::streams::{Subtopology, TaskIds, TopicInfo};

use super::*;
use crate::group::streams::{
    Rejection, StatusCode, StreamsDescription, StreamsHeartbeat, StreamsOutcome, StreamsSettings,
    StreamsTopology, TaskLists,
};

/// Kafka's defaults, without the delays.
pub(super) fn default_settings() -> StreamsSettings {
    StreamsSettings {
        session_timeout: Duration::from_secs(45),
        heartbeat_interval_ms: 5_000,
        assignment_interval_ms: 0,
        initial_delay: Duration::ZERO,
        standbys: 0,
        rack_tags: Vec::new(),
        task_offset_interval_ms: 60_000,
        acceptable_recovery_lag: 10_000,
        members_max: usize::MAX,
    }
}

fn configure(world: &World, change: impl FnOnce(&mut StreamsSettings)) {
    change(world.topics.streams.borrow_mut().get_or_insert_with(default_settings));
}

/// A world with the topics of [`counting`].
fn world_with(partitions: i32) -> World {
    let world = World::new();
    world.topics.set("in", partitions);
    world.topics.set("log", partitions);
    world
}

fn topic(name: &str, partitions: i32) -> TopicInfo {
    TopicInfo { name: name.into(), partitions, ..TopicInfo::default() }
}

fn subtopology(id: &str, sources: &[&str]) -> Subtopology {
    Subtopology {
        subtopology_id: id.into(),
        source_topics: sources.iter().map(|topic| (*topic).to_owned()).collect(),
        ..Subtopology::default()
    }
}

/// One subtopology, which reads `in` and has the changelog `log`.
fn counting() -> StreamsTopology {
    let only =
        Subtopology { state_changelog_topics: vec![topic("log", 0)], ..subtopology("0", &["in"]) };
    StreamsTopology { epoch: 0, subtopologies: vec![only] }
}

/// Tasks of subtopology 0.
fn tasks(active: &[i32], standby: &[i32]) -> TaskLists {
    let list = |partitions: &[i32]| {
        let ids = TaskIds { subtopology_id: "0".into(), partitions: partitions.to_vec() };
        if partitions.is_empty() { Vec::new() } else { vec![ids] }
    };
    TaskLists { active_tasks: list(active), standby_tasks: list(standby), warmup_tasks: Vec::new() }
}

/// A heartbeat without changes.
fn beats(member: &str, epoch: i32) -> StreamsHeartbeat {
    StreamsHeartbeat {
        group: "g".into(),
        member: member.into(),
        epoch,
        rebalance_timeout_ms: -1,
        client_id: "client".into(),
        client_host: "/192.0.2.1".into(),
        ..StreamsHeartbeat::default()
    }
}

/// The first heartbeat of a member that has a process to itself.
fn joins(member: &str) -> StreamsHeartbeat {
    StreamsHeartbeat {
        rebalance_timeout_ms: 30_000,
        topology: Some(counting()),
        process: Some(member.into()),
        ..owns(member, 0, TaskLists::default())
    }
}

fn owns(member: &str, epoch: i32, owned: TaskLists) -> StreamsHeartbeat {
    StreamsHeartbeat { owned: Some(owned), ..beats(member, epoch) }
}

fn begin(world: &mut World, heartbeat: StreamsHeartbeat) -> Ticket {
    let ticket = world.ticket();
    world.shard.streams_heartbeat(world.now, ticket, heartbeat);
    world.pump();
    ticket
}

fn response(world: &mut World, ticket: Ticket) -> Result<StreamsOutcome, Rejection> {
    match world.responses.remove(&ticket) {
        Some(Response::Streams(outcome)) => outcome.map(|outcome| *outcome),
        other => panic!("{other:?}"),
    }
}

fn send(world: &mut World, heartbeat: StreamsHeartbeat) -> Result<StreamsOutcome, Rejection> {
    let ticket = begin(world, heartbeat);
    response(world, ticket)
}

fn accepted(world: &mut World, heartbeat: StreamsHeartbeat) -> StreamsOutcome {
    send(world, heartbeat).expect("accepted")
}

fn rejected(world: &mut World, heartbeat: StreamsHeartbeat) -> GroupError {
    send(world, heartbeat).expect_err("rejected").error
}

/// Sends a heartbeat, and returns the member epoch and the tasks in its response.
fn epoch_and_tasks(world: &mut World, heartbeat: StreamsHeartbeat) -> (i32, Option<TaskLists>) {
    let outcome = accepted(world, heartbeat);
    (outcome.epoch, outcome.tasks)
}

fn codes(outcome: &StreamsOutcome) -> Vec<StatusCode> {
    outcome.statuses.iter().map(|status| status.code).collect()
}

fn described(world: &World) -> StreamsDescription {
    world.shard.describe_streams("g").expect("a streams group")
}

/// Lets all members confirm their tasks until the group is stable. Returns their assignments.
fn settle(world: &mut World) -> Vec<TaskLists> {
    for _ in 0..4 {
        for member in described(world).members {
            accepted(world, owns(&member.member, member.epoch, member.assignment));
        }
    }
    let group = described(world);
    assert_eq!(group.state, "Stable");
    group.members.into_iter().map(|member| member.assignment).collect()
}

fn commit(world: &mut World, member: &str, epoch: i32, partition: i32) -> Result<(), GroupError> {
    let ticket = world.ticket();
    let request = CommitRequest {
        group: "g".into(),
        generation: epoch,
        member: member.into(),
        knows_epochs: true,
        offsets: vec![NewOffset {
            topic: "in".into(),
            partition,
            offset: 5,
            ..NewOffset::default()
        }],
        ..CommitRequest::default()
    };
    world.shard.commit(world.now, ticket, &request);
    world.pump();
    world.parts(ticket).and_then(|parts| parts[0])
}
