//! Streams groups on a whole node: internal topics, permissions, and the two versions.

use std::time::Duration;

use engine::rt::Rt;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::list::List;
use wire::msg::create_acls::{AclCreation, CreateAclsRequest, CreateAclsResponse};
use wire::msg::streams_group_describe::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use wire::msg::streams_group_heartbeat::{
    KeyValue, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, Subtopology, TopicInfo,
    Topology,
};

use super::groups::find_coordinator;
use crate::testing::{Client, Whole};

const AT_ONCE: [&str; 2] =
    ["group.streams.initial.rebalance.delay.ms=0", "group.streams.assignment.interval.ms=0"];

/// The first heartbeat of the only member of a group that reads `in` and has one changelog.
fn joins<'a>(group_id: &'a str, changelog: TopicInfo<'a>) -> StreamsGroupHeartbeatRequest<'a> {
    let only = Subtopology {
        subtopology_id: "0",
        source_topics: vec!["in"].into(),
        state_changelog_topics: vec![changelog].into(),
        ..Subtopology::default()
    };
    StreamsGroupHeartbeatRequest {
        group_id,
        member_id: "m",
        rebalance_timeout_ms: 30_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![only].into() }),
        active_tasks: Some(List::default()),
        standby_tasks: Some(List::default()),
        warmup_tasks: Some(List::default()),
        process_id: Some("p"),
        ..StreamsGroupHeartbeatRequest::default()
    }
}

fn named(name: &str) -> TopicInfo<'_> {
    TopicInfo { name, ..TopicInfo::default() }
}

/// The statuses and the number of active tasks in the response.
async fn beat(
    client: &mut Client,
    version: i16,
    request: &StreamsGroupHeartbeatRequest<'_>,
) -> Result<(Vec<(i8, String)>, usize), ErrorCode> {
    let outcome = client.call(ApiKey::StreamsGroupHeartbeat, version, request, |cur| {
        let response = StreamsGroupHeartbeatResponse::decode(cur, version).expect("a response");
        let statuses = response.status.iter().flatten();
        let statuses = statuses.map(|it| (it.status_code, it.status_detail.to_owned())).collect();
        let tasks = response.active_tasks.iter().flatten().map(|it| it.partitions.len()).sum();
        match ErrorCode(response.error_code) {
            ErrorCode::NONE => Ok((statuses, tasks)),
            code => Err(code),
        }
    });
    outcome.await.expect("a response")
}

/// Joins, and joins again when the broker has had time to create the changelog.
async fn beat_twice(
    rt: &Rt,
    client: &mut Client,
    request: &StreamsGroupHeartbeatRequest<'_>,
) -> (Vec<(i8, String)>, usize) {
    find_coordinator(client, request.group_id).await;
    rt.sleep(Duration::from_secs(1)).await;
    let (statuses, tasks) = beat(client, 1, request).await.expect("accepted");
    assert_eq!((statuses[0].0, tasks), (3, 0), "{statuses:?}");
    rt.sleep(Duration::from_secs(1)).await;
    beat(client, 1, request).await.expect("accepted")
}

/// The group's state, and the partition count of its changelog.
async fn describe(client: &mut Client, group: &str) -> Result<(String, i32), ErrorCode> {
    let request =
        StreamsGroupDescribeRequest { group_ids: vec![group].into(), ..Default::default() };
    let outcome = client.call(ApiKey::StreamsGroupDescribe, 1, &request, |cur| {
        let response = StreamsGroupDescribeResponse::decode(cur, 1).expect("a response");
        let group = response.groups.first().expect("one group");
        let Some(topology) = group.topology else { return Err(ErrorCode(group.error_code)) };
        let only = topology.subtopologies.and_then(|all| all.first()).expect("one subtopology");
        let changelog = only.state_changelog_topics.first().expect("one changelog");
        Ok((group.group_state.to_owned(), changelog.partitions))
    });
    outcome.await.expect("a response")
}

#[test]
fn internal_topics_are_created_or_the_status_says_why_not() {
    Whole::start(1, 2, &AT_ONCE).run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        assert_eq!(client.create("in", 3, &[]).await, ErrorCode::NONE);
        assert_eq!(beat_twice(&rt, &mut client, &joins("g", named("log"))).await, (vec![], 3));
        assert_eq!(describe(&mut client, "g").await, Ok(("Stable".to_owned(), 3)));
        assert_eq!(describe(&mut client, "h").await, Err(ErrorCode::GROUP_ID_NOT_FOUND));

        let topic_configs = vec![KeyValue { key: "cleanup.policy", value: "never" }].into();
        let wrong = joins("h", TopicInfo { topic_configs, ..named("wrong") });
        let (statuses, _) = beat_twice(&rt, &mut client, &wrong).await;
        let detail = &statuses[0].1;
        assert!(
            detail.contains("Creation failed: wrong (") && detail.contains("never"),
            "{detail}"
        );

        for name in ["__consumer_offsets", "no spaces"] {
            let outcome = beat(&mut client, 0, &joins("i", named(name))).await;
            assert_eq!(outcome, Err(ErrorCode::STREAMS_INVALID_TOPOLOGY));
        }
        let two_lists =
            StreamsGroupHeartbeatRequest { warmup_tasks: None, ..joins("g", named("log")) };
        assert_eq!(beat(&mut client, 0, &two_lists).await, Err(ErrorCode::INVALID_REQUEST));
    });
}

#[test]
fn only_version_1_reports_missing_client_tags() {
    let settings = [&AT_ONCE[..], &["group.streams.rack.aware.assignment.tags=zone"]].concat();
    Whole::start(2, 1, &settings).run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        assert_eq!(client.create("in", 1, &[]).await, ErrorCode::NONE);
        let request = joins("g", named("log"));
        assert_eq!(beat_twice(&rt, &mut client, &request).await.0[0].0, 6);
        assert_eq!(beat(&mut client, 0, &request).await, Ok((vec![], 1)));
    });
}

#[test]
fn a_member_needs_permissions_for_the_topics_of_its_topology() {
    const AUTHORIZER: &str =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let settings = [&AT_ONCE[..], &[AUTHORIZER, "super.users=User:ANONYMOUS"]].concat();
    let mut node = Whole::start(3, 2, &settings);
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        assert_eq!(client.create("in", 1, &[]).await, ErrorCode::NONE);
        beat_twice(&rt, &mut client, &joins("g-hidden", named("hidden"))).await;
        let (topic, group, read, create, describe) = (2, 3, 3, 5, 8);
        let allowed = [
            (group, "g", read),
            (topic, "in", read),
            (topic, "log", describe),
            (topic, "log-mine", create),
        ];
        let acls = allowed.map(|(resource_type, resource_name, operation)| AclCreation {
            resource_type,
            resource_name,
            resource_pattern_type: 4,
            principal: "User:ANONYMOUS",
            host: "*",
            operation,
            permission_type: 3,
        });
        let request = CreateAclsRequest { creations: (&acls).into() };
        let failed = client.call(ApiKey::CreateAcls, 3, &request, |cur| {
            let response = CreateAclsResponse::decode(cur, 3).expect("a response");
            response.results.iter().filter(|result| result.error_code != 0).count()
        });
        assert_eq!(failed.await, Some(0));
    });
    node.stop();
    node.set(&["super.users=User:admin"]);
    node.boot();
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        assert_eq!(
            beat_twice(&rt, &mut client, &joins("g-1", named("log-mine"))).await,
            (vec![], 1)
        );
        let (statuses, _) = beat_twice(&rt, &mut client, &joins("g-2", named("log-theirs"))).await;
        assert!(statuses[0].1.ends_with("Unauthorized to CREATE on topics log-theirs."));
        let denied = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        assert_eq!(beat(&mut client, 1, &joins("g-3", named("hidden"))).await, Err(denied));
        assert_eq!(describe(&mut client, "g-hidden").await, Err(denied));
        let other = beat(&mut client, 1, &joins("h", named("log-mine"))).await;
        assert_eq!(other, Err(ErrorCode::GROUP_AUTHORIZATION_FAILED));
    });
}
