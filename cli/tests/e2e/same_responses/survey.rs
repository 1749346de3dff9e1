//! Sends every request to a cluster of two brokers, and compares the responses of two clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use wire::msg::{create_acls, create_topics, end_txn, fetch, heartbeat, produce};
use wire::primitives::Uuid;

use super::allowed::is_allowed;
use super::requests::{Case, REQUESTS, fetch_request, new, one, produce_request};
use super::session::{Fields, Session};
use crate::support::eventually;

/// The ports of a broker.
#[derive(Clone, Copy)]
pub(super) struct Ports {
    pub(super) admin: u16,
    pub(super) user: u16,
}

/// The responses, by API, case and version.
pub(super) type Responses = BTreeMap<(&'static str, String, i16), Fields>;

pub(super) fn survey(
    [leader, follower]: [Ports; 2],
    batch: &[u8],
    is_wanted: &dyn Fn(&str, i16) -> bool,
) -> Responses {
    let mut sessions = [
        ("admin@leader", Session::open(leader.admin, false)),
        ("admin@follower", Session::open(follower.admin, false)),
        ("user@leader", Session::open(leader.user, true)),
        ("user@follower", Session::open(follower.user, true)),
    ];
    let cases = prepare(&mut sessions[0].1, batch);
    let copied =
        fetch::FetchRequest { replica_id: fetch::DEBUGGING_REPLICA, ..fetch_request(cases[0].1) };
    eventually("the follower has the record", LIMIT, || {
        (sessions[1].1.send(12, &copied)["high_watermark"] == "1").then_some(())
    });
    let mut responses = Responses::new();
    for (api, send) in REQUESTS {
        for version in api.versions().filter(|version| is_wanted(api.name(), *version)) {
            for (sender, session) in &mut sessions {
                for (label, case) in &cases {
                    let key = (api.name(), format!("{sender}:{label}"), version);
                    responses.insert(key, send(session, version, *case));
                }
            }
        }
    }
    responses
}

/// Lets the user do anything with names that begin with `open`. Broker 1 leads and coordinates all.
fn prepare<'a>(admin: &mut Session, batch: &'a [u8]) -> Vec<(&'static str, Case<'a>)> {
    let (topic, group, transaction, prefixed, all, allow) = (2, 3, 5, 4, 2, 3);
    let acls = [topic, group, transaction].map(|resource_type| create_acls::AclCreation {
        resource_type,
        resource_name: "open",
        resource_pattern_type: prefixed,
        principal: "User:alice",
        host: "*",
        operation: all,
        permission_type: allow,
    });
    let acls = create_acls::CreateAclsRequest { creations: acls.to_vec().into() };
    assert_eq!(admin.send(3, &acls)["error_code"], "0 0 0");
    let mut create = |name, brokers: &[i32]| Case {
        name,
        id: create_topic(admin, name, brokers),
        partition: 0,
        epoch: -1,
        batch,
    };
    create("__consumer_offsets", &[1]);
    create("__transaction_state", &[1]);
    let (denied, single, open) =
        (create("denied", &[1]), create("open-single", &[1]), create("open", &[1, 2]));
    eventually("the coordinators and the leader serve", LIMIT, || {
        let group = admin.send(0, &new!(heartbeat::HeartbeatRequest { group_id: "open" }));
        let transaction = admin.send(0, &new!(end_txn::EndTxnRequest { transactional_id: "open" }));
        let is_loaded = |it: &Fields| !["14", "15", "16"].contains(&&*it["error_code"]);
        (is_loaded(&group)
            && is_loaded(&transaction)
            && admin.send(12, &fetch_request(open))["error_code"] == "0 0")
            .then_some(())
    });
    // The follower may still have to create its replica.
    let first = produce::ProduceRequest { timeout_ms: 50_000, ..produce_request(open) };
    assert_eq!(admin.send(12, &first)["error_code"], "0");
    let missing = |name| Case { name, id: Uuid([7; 16]), ..open };
    vec![
        ("valid", open),
        ("one-replica", single),
        ("current-epoch", Case { epoch: 0, ..open }),
        ("newer-epoch", Case { epoch: 5, ..open }),
        ("older-epoch", Case { epoch: -2, ..open }),
        ("no-partition", Case { partition: 9, ..open }),
        ("negative-partition", Case { partition: -1, ..open }),
        ("denied", denied),
        ("missing", missing("open-missing")),
        ("missing-denied", missing("missing")),
        ("malformed", missing("open it!")),
        ("malformed-denied", missing("not it!")),
        ("empty", missing("")),
    ]
}

pub(super) fn create_topic(admin: &mut Session, name: &str, brokers: &[i32]) -> Uuid {
    let assignments =
        one!(create_topics::CreatableReplicaAssignment { broker_ids: brokers.to_vec().into() });
    let topic = create_topics::CreatableTopic {
        name,
        num_partitions: -1,
        replication_factor: -1,
        assignments,
        ..Default::default()
    };
    let request = new!(create_topics::CreateTopicsRequest { topics: vec![topic].into() });
    let (response, sent) = admin.exchange(7, &request).expect("a response");
    let response: create_topics::CreateTopicsResponse<'_> =
        sent.read(&response).expect("a valid response");
    let created = response.topics.iter().next().expect("one topic");
    assert_eq!(created.error_code, 0, "{created:?}");
    created.topic_id
}

/// Each difference that is not allowed, with the versions and cases that show it.
/// Different error codes hide the other fields.
pub(super) fn differences(
    kafka: &Responses,
    ours: &Responses,
) -> BTreeMap<String, (BTreeSet<i16>, BTreeSet<String>)> {
    let mut found: BTreeMap<_, (BTreeSet<_>, BTreeSet<_>)> = BTreeMap::new();
    for (((api, case, version), kafka), ours) in kafka.iter().zip(ours.values()) {
        let same_codes = kafka.get("error_code") == ours.get("error_code");
        for name in kafka.keys().chain(ours.keys()) {
            let [kafka, ours] = [kafka, ours].map(|it| it.get(name).map_or("none", String::as_str));
            if kafka != ours && is_compared(api, name) && (same_codes || name == "error_code") {
                let difference = format!("{api} {name}: Kafka {kafka}, we {ours}");
                if is_allowed(&difference, case) {
                    continue;
                }
                let seen = found.entry(difference).or_default();
                seen.0.insert(*version);
                seen.1.insert(case.clone());
            }
        }
    }
    found
}

/// Leaves out texts, and what differs between any two clusters.
fn is_compared(api: &str, field: &str) -> bool {
    !matches!(
        (api, field),
        (_, "error_message" | "topic_id" | "cluster_id" | "controller_id" | "port")
            | ("Metadata", "node_id")
    )
}

const LIMIT: Duration = Duration::from_secs(60);
