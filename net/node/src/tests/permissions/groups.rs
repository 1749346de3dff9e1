//! Rights that only a group has hold on every path, and end with the first token that lacks the group.

use std::assert_matches;
use std::net::SocketAddr;
use std::time::Duration;

use engine::rt::Rt;
use lean::SortedMap;
use net_core::core::authorizer::Operation::{
    self, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use net_core::core::authorizer::ResourceKind::{self, Group, Topic};
use security::oauth::Groups;
use tempfile::NamedTempFile;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use wire::msg::metadata::{MetadataRequest, MetadataResponse};
use wire::msg::schema_registry::{SchemaRegistryRequest, SchemaRegistryResponse};
use wire::primitives::Uuid;

use super::cluster::{
    Acl, BROKER, CONTROLLER, Cluster, allow, allow_group, find_coordinator, log_in,
};
use super::kafka::{Need, Right, Route};
use super::requests::Request;
use super::requests::Value::Empty;
use super::tokens::{MEMBER, accept_tokens, log_in_with, present_token, try_token};
use super::walk::{mismatch, prepare, requests};
use crate::testing::Client;
use crate::tests::many_cores::Consumer;
use crate::tests::produce;
use crate::tests::registry_shell::REGISTRY;

const SECOND: Duration = Duration::from_secs(1);

/// A controller, and a broker that forwards to it.
fn started(settings: &[&str], acls: Vec<Acl>) -> (Cluster, NamedTempFile) {
    let mut cluster = Cluster::new(&[CONTROLLER, BROKER], &["other"]);
    let keys = accept_tokens(&mut cluster);
    cluster.settings.push("offsets.topic.replication.factor=1".to_owned());
    cluster.settings.push("transaction.state.log.replication.factor=1".to_owned());
    cluster.settings.extend(settings.iter().map(|it| (*it).to_owned()));
    cluster.start_all();
    cluster.create_acls(1, acls);
    (cluster, keys)
}

/// The name of the group that has only this right.
fn group_with((operation, kind): Right) -> String {
    format!("{operation:?}{kind:?}")
}

fn acl_of(right: Right) -> Acl {
    allow_group(&group_with(right), right.0, right.1)
}

async fn walk(rt: &Rt, route: Route, addr: SocketAddr, topic_id: Uuid) -> Vec<String> {
    let (mut wrong, mut served) = (Vec::new(), Vec::new());
    for (request, needs) in requests(route).into_iter().filter(|it| !it.1.is_empty()) {
        let request = Request { topic_id, ..request };
        let groups: Vec<_> = needs.iter().map(|need| group_with(need.any_of[0])).collect();
        let client = log_in_with(rt, addr, &groups).await;
        if request.key == ApiKey::ShareAcknowledge {
            let fields = &[("topics", Empty), ("forgotten_topics_data", Empty)];
            let opens = Request::new(ApiKey::ShareFetch, request.version, fields);
            opens.send(&client).await.expect("a response");
        }
        let why = mismatch(&request, request.send(&client).await, None);
        wrong.extend(why.map(|why| format!("{route:?} {request:?} in {groups:?}: {why}")));
        served.push((request, needs[0].code, client));
    }
    assert!(served.len() > 50, "{route:?}");
    rt.sleep(SECOND).await;
    for (request, denial, mut client) in served {
        present_token(rt, &mut client, &["another".to_owned()]).await;
        let why = mismatch(&request, request.send(&client).await, Some(denial));
        wrong.extend(why.map(|why| format!("{route:?} {request:?} after leaving: {why}")));
    }
    wrong
}

#[test]
fn every_api_is_served_by_the_right_of_a_group_until_the_user_leaves_it() {
    let routes = [Route::Broker, Route::Controller];
    let needs = routes.into_iter().flat_map(requests).flat_map(|(_, needs)| needs);
    let rights: SortedMap<_, _> =
        needs.map(|it: Need| (group_with(it.any_of[0]), it.any_of[0])).collect();
    let (cluster, _keys) = started(&[], rights.values().copied().map(acl_of).collect());
    let (broker, controller) = (cluster.broker(1), cluster.controller(0));
    let topic_id = cluster.run(async move |rt| prepare(&rt, broker).await);
    for (route, addr) in routes.into_iter().zip([broker, controller]) {
        let wrong = cluster.run(async move |rt| walk(&rt, route, addr, topic_id).await);
        assert!(wrong.is_empty(), "{wrong:#?}");
    }
}

#[test]
fn long_lists_of_groups_are_shared_and_stay_within_their_budget() {
    let (cluster, _keys) = started(&["cores.memory.bytes=67108864"], vec![acl_of((Read, Topic))]);
    let addr = cluster.broker(1);
    let list = |user: usize| (0..4000).map(|it| format!("{user:02}{it:04}")).collect::<Vec<_>>();
    cluster.run(async move |rt| {
        let mut held = Vec::new();
        // Each list counts as 216 000 bytes, so 19 fit into 4 MiB.
        for user in (0..19).chain([0, 0]) {
            held.push(log_in_with(&rt, addr, &list(user)).await);
        }
        let mut late = Client::connect(&rt, addr).await;
        assert_eq!(try_token(&rt, &mut late, &list(19)).await, None);
        log_in_with(&rt, addr, &list(19)[..10]).await;
        drop(held.remove(1));
        rt.sleep(SECOND).await;
        log_in_with(&rt, addr, &list(19)).await;
    });
}

/// Each route with the right that it needs, in an order in which the subject exists until the end.
const ROUTES: [(&str, &str, Operation, ResourceKind); 28] = [
    ("POST", "/subjects/t-value/versions", Write, Topic),
    ("GET", "/schemas/ids/1", Describe, Topic),
    ("GET", "/schemas/guids/GUID", Describe, Topic),
    ("GET", "/schemas/ids/1/schema", Describe, Topic),
    ("GET", "/schemas/ids/1/subjects", Describe, Topic),
    ("GET", "/schemas/ids/1/versions", Describe, Topic),
    ("GET", "/subjects/t-value/metadata?key=a&value=b", Describe, Topic),
    ("GET", "/subjects/t-value/versions", Describe, Topic),
    ("GET", "/subjects/t-value/versions/1", Describe, Topic),
    ("GET", "/subjects/t-value/versions/latest/schema", Describe, Topic),
    ("GET", "/subjects/t-value/versions/1/referencedby", Describe, Topic),
    ("POST", "/subjects/t-value", Describe, Topic),
    ("POST", "/compatibility/subjects/t-value/versions", Describe, Topic),
    ("POST", "/compatibility/subjects/t-value/versions/1", Describe, Topic),
    ("PUT", "/config/t-value", AlterConfigs, Topic),
    ("GET", "/config/t-value", DescribeConfigs, Topic),
    ("DELETE", "/config/t-value", AlterConfigs, Topic),
    ("PUT", "/mode/t-value", AlterConfigs, Topic),
    ("GET", "/mode/t-value", DescribeConfigs, Topic),
    ("DELETE", "/mode/t-value", AlterConfigs, Topic),
    ("PUT", "/config", AlterConfigs, ResourceKind::Cluster),
    ("GET", "/config", DescribeConfigs, ResourceKind::Cluster),
    ("DELETE", "/config", AlterConfigs, ResourceKind::Cluster),
    ("PUT", "/mode", AlterConfigs, ResourceKind::Cluster),
    ("GET", "/mode", DescribeConfigs, ResourceKind::Cluster),
    ("DELETE", "/mode", AlterConfigs, ResourceKind::Cluster),
    ("DELETE", "/subjects/t-value/versions/1", Delete, Topic),
    ("DELETE", "/subjects/t-value", Delete, Topic),
];

/// The walk calls the two lists between its routes. The others need no right.
const OTHER_ROUTES: [&str; 7] = [
    "subjects",
    "schemas",
    "schemas/types",
    "contexts",
    "v1/metadata/id",
    "v1/metadata/version",
    "",
];

/// A part of one letter in `pattern` stands for any text.
fn has_pattern(target: &str, pattern: &str) -> bool {
    let path = target[1..].split('?').next().unwrap_or_default();
    path.split('/').count() == pattern.split('/').count()
        && path.split('/').zip(pattern.split('/')).all(|(it, part)| it == part || part.len() == 1)
}

async fn call_registry(client: &mut Client, method: &str, target: &str) -> (i16, String) {
    let body = match method {
        "POST" => r#"{"schema":"\"int\""}"#,
        "PUT" if target.starts_with("/mode") => r#"{"mode":"READWRITE"}"#,
        "PUT" => r#"{"compatibility":"NONE"}"#,
        _ => "",
    };
    let request = SchemaRegistryRequest { method, target, body: body.as_bytes() };
    let called = client.call(ApiKey::SchemaRegistry, 0, &request, |cur| {
        let response = SchemaRegistryResponse::decode(cur, 0).expect("valid");
        (response.status, String::from_utf8_lossy(response.body).into_owned())
    });
    called.await.expect("a response")
}

#[test]
fn every_route_of_the_registry_is_served_by_the_right_of_a_group_until_the_user_leaves_it() {
    for (method, pattern, _) in registry_service::routes() {
        let is_walked = ROUTES.iter().any(|it| it.0 == method && has_pattern(it.1, pattern));
        assert!(is_walked || OTHER_ROUTES.contains(&pattern), "add {method} {pattern} to ROUTES");
    }
    let acls = ROUTES.iter().map(|it| acl_of((it.2, it.3))).collect();
    let (cluster, _keys) = started(&[REGISTRY], acls);
    let addr = cluster.broker(1);
    cluster.run(async move |rt| {
        let mut guid = String::new();
        for (method, target, operation, kind) in ROUTES {
            let target = &target.replace("GUID", &guid);
            let mut client = log_in_with(&rt, addr, &[group_with((operation, kind))]).await;
            let (status, body) = call_registry(&mut client, method, target).await;
            assert_matches!(status, 200 | 404, "{method} {target}: {status} {body}");
            if let Some((_, rest)) = body.split_once(r#""guid":""#) {
                rest[..36].clone_into(&mut guid);
            }
            for list in ["/subjects", "/schemas"].into_iter().filter(|_| operation == Describe) {
                assert!(call_registry(&mut client, "GET", list).await.1.contains("t-value"));
            }
            rt.sleep(SECOND).await;
            present_token(&rt, &mut client, &[]).await;
            assert_eq!(
                call_registry(&mut client, method, target).await.0,
                403,
                "{method} {target}"
            );
            for list in ["/subjects", "/schemas"] {
                assert_eq!(call_registry(&mut client, "GET", list).await.1, "[]");
            }
        }
    });
}

/// A member that subscribes to all topics by a pattern.
struct Subscriber {
    client: Client,
    epoch: i32,
    assigned: Vec<(Uuid, Vec<i32>)>,
}

impl Subscriber {
    /// Sends heartbeats for a while, and returns the number of topics that are assigned then.
    async fn topics(&mut self, rt: &Rt) -> usize {
        for _ in 0..8 {
            let owned = self.assigned.iter().map(|(topic_id, partitions)| TopicPartitions {
                topic_id: *topic_id,
                partitions: partitions.into(),
            });
            let request = ConsumerGroupHeartbeatRequest {
                group_id: "t",
                member_id: "m",
                member_epoch: self.epoch,
                rebalance_timeout_ms: 30_000,
                subscribed_topic_regex: Some("t.*"),
                topic_partitions: Some(owned.collect()),
                ..Default::default()
            };
            let beat = self.client.call(ApiKey::ConsumerGroupHeartbeat, 1, &request, |cur| {
                let response = ConsumerGroupHeartbeatResponse::decode(cur, 1).expect("a response");
                assert_eq!(ErrorCode(response.error_code), ErrorCode::NONE);
                let assigned = response.assignment.map(|it| {
                    let topics = it.topic_partitions.iter();
                    topics.map(|it| (it.topic_id, it.partitions.iter().collect())).collect()
                });
                (response.member_epoch, assigned)
            });
            let (epoch, assigned): (i32, Option<_>) = beat.await.expect("a response");
            self.epoch = epoch;
            if let Some(assigned) = assigned {
                self.assigned = assigned;
            }
            rt.sleep(3 * SECOND).await;
        }
        self.assigned.len()
    }
}

#[test]
fn consumers_by_pattern_and_with_resting_partitions_lose_access_at_the_next_token() {
    let acls = vec![acl_of((Read, Topic)), allow(MEMBER, Read, Group)];
    let (cluster, _keys) = started(&[], acls);
    let (addr, readers) = (cluster.broker(1), [group_with((Read, Topic))]);
    let groups = readers.clone();
    let mut consumer = cluster.run(async move |rt| {
        let mut admin = log_in(&rt, addr, "admin").await;
        assert_eq!(admin.create("t", 40, &[]).await, ErrorCode::NONE);
        find_coordinator(&rt, &mut admin, 0).await;
        rt.sleep(2 * SECOND).await;
        let client = log_in_with(&rt, addr, &groups).await;
        let mut member = Subscriber { client, epoch: 0, assigned: Vec::new() };
        assert_eq!(member.topics(&rt).await, 1);
        present_token(&rt, &mut member.client, &[]).await;
        assert_eq!(member.topics(&rt).await, 0);
        present_token(&rt, &mut member.client, &groups).await;
        assert_eq!(member.topics(&rt).await, 1);

        let mut consumer = Consumer::new(log_in_with(&rt, addr, &groups).await, 40, true);
        consumer.max_wait_ms = 200;
        for _ in 0..12 {
            assert!(consumer.fetch().await.iter().all(|it| it.error.is_ok()));
        }
        consumer
    });
    let resting =
        |core| cluster.series(1, &format!("odradek_core_resting_partitions{{core=\"{core}\"}}"));
    assert_eq!(resting(0) + resting(1), 40);
    cluster.run(async move |rt| {
        present_token(&rt, &mut consumer.client, &readers).await;
        assert_eq!(consumer.fetch().await, []);
        rt.sleep(SECOND).await;
        present_token(&rt, &mut consumer.client, &[]).await;
        let errors: Vec<_> = consumer.fetch().await.iter().map(|it| it.error).collect();
        assert_eq!(errors, [ErrorCode::TOPIC_AUTHORIZATION_FAILED; 40]);
    });
}

#[test]
fn a_thousand_groups_reach_the_controller_and_a_new_acl_counts_on_an_open_connection() {
    let groups: Vec<_> = (0..1000).map(|it| format!("{it:036}")).collect();
    let (cluster, _keys) = started(&[], vec![allow_group(&groups[999], Create, Topic)]);
    let (addr, writers) = (cluster.broker(1), allow_group(&groups[500], Write, Topic));
    let mut client = cluster.run(async move |rt| {
        let mut client = log_in_with(&rt, addr, &groups).await;
        assert_eq!(client.create("t", 1, &[]).await, ErrorCode::NONE);
        rt.sleep(SECOND).await;
        let denied = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        assert_eq!(produce(&mut client, "t", 0, &["x"]).await.0, denied);
        client
    });
    cluster.create_acls(1, vec![writers]);
    cluster.run(async move |_| {
        assert_eq!(produce(&mut client, "t", 0, &["x"]).await.0, ErrorCode::NONE);
        let all = MetadataRequest {
            topics: None,
            include_topic_authorized_operations: true,
            ..MetadataRequest::default()
        };
        let bits = client.call(ApiKey::Metadata, 12, &all, |cur| {
            let response = MetadataResponse::decode(cur, 12).expect("a response");
            response.topics.first().expect("a topic").topic_authorized_operations
        });
        let expected: i32 = [Write, Create, Describe].map(|it| 1 << it as i32).iter().sum();
        assert_eq!(bits.await, Some(expected));
    });
}

#[test]
fn a_forwarded_change_is_denied_without_the_tagged_field_and_for_a_delegation_token() {
    let acls = vec![allow_group("ops", Create, Topic), acl_of(super::kafka::NODE)];
    let (cluster, _keys) = started(&[], acls);
    let addr = cluster.controller(0);
    cluster.run(async move |rt| {
        // The client must not inherit the groups of the node that forwards for it.
        let own = ["ops".to_owned(), group_with(super::kafka::NODE)];
        let mut broker = log_in_with(&rt, addr, &own).await;
        let request = Request::new(ApiKey::CreateTopics, 5, &[]);
        let denied = Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
        // A controller that skips the field sees the first of these.
        for (groups, by_token, denial) in
            [(&[][..], false, denied), (&["ops"], true, denied), (&["z", "ops", "a"], false, None)]
        {
            let response = request.forward_with_groups(&mut broker, MEMBER, groups, by_token).await;
            assert_eq!(mismatch(&request, response.ok(), denial), None, "{groups:?} {by_token}");
        }
        let many = vec!["ops"; Groups::COUNT_MAX + 1];
        let response = request.forward_with_groups(&mut broker, MEMBER, &many, false).await;
        assert_eq!(response.err(), Some(ErrorCode::INVALID_REQUEST));
    });
}
