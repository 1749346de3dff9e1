//! Sends every version of every API to both kinds of listener and in an Envelope, and compares the
//! permissions required with Kafka's.

use std::net::SocketAddr;
use std::time::Duration;

use api_data::TABLE;
use engine::rt::Rt;
use lean::SortedMap;
use net_core::core::authorizer::ResourceKind;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::metadata::{MetadataRequest, MetadataResponse};
use wire::primitives::Uuid;

use super::cluster::{
    Acl, BOTH, BROKER, CONTROLLER, Cluster, ONLY_ADMIN, allow, find_coordinator, log_in,
};
use super::kafka::{self, FORWARDED, NODE, Need, Right, Route};
use super::requests::Value::{Empty, Null, Number, Text};
use super::requests::{Request, Response};

const DENIALS: [ErrorCode; 7] = [
    ErrorCode::TOPIC_AUTHORIZATION_FAILED,
    ErrorCode::GROUP_AUTHORIZATION_FAILED,
    ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
    ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED,
    ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED,
    // Returned while the ACLs are not loaded yet.
    ErrorCode::UNKNOWN_SERVER_ERROR,
];

#[derive(Clone, Debug)]
enum User {
    Only(Vec<Right>),
    AllBut(Vec<Right>),
}

impl User {
    fn name(&self) -> String {
        let (prefix, rights) = match self {
            Self::Only(rights) => ("only", rights),
            Self::AllBut(rights) => ("allbut", rights),
        };
        rights.iter().fold(prefix.to_owned(), |name, (op, kind)| format!("{name}_{op:?}{kind:?}"))
    }

    fn acls(&self) -> Vec<Acl> {
        use ResourceKind::{Cluster, Group, Topic, TransactionalId};
        let name = self.name();
        match self {
            Self::Only(rights) => {
                rights.iter().map(|(op, kind)| allow(&name, *op, *kind)).collect()
            }
            Self::AllBut(rights) => {
                let kinds = [Topic, Group, Cluster, TransactionalId, ResourceKind::User];
                let deny = |(op, kind): &Right| {
                    let mut acl = allow(&name, *op, *kind);
                    acl.allows = false;
                    acl
                };
                let all = kinds.into_iter().map(|kind| allow(&name, None, kind));
                all.chain(rights.iter().map(deny)).collect()
            }
        }
    }
}

/// The users to test, each with its expected denial: one without permissions, those with exactly
/// enough, and for each required permission one that lacks only that.
fn users(needs: &[Need]) -> Vec<(User, Option<ErrorCode>)> {
    let mut users = vec![(User::Only(Vec::new()), needs.first().map(|need| need.code))];
    for (at, need) in needs.iter().enumerate() {
        users.push((User::AllBut(need.any_of.clone()), Some(need.code)));
        for right in need.any_of.iter().skip(usize::from(at > 0)) {
            let mut rights: Vec<_> = needs.iter().map(|need| need.any_of[0]).collect();
            rights[at] = *right;
            users.push((User::Only(rights), None));
        }
    }
    users
}

/// Every request that may arrive by a route, with what it needs.
pub(super) fn requests(route: Route) -> Vec<(Request, Vec<Need>)> {
    let mut all = Vec::new();
    for row in
        TABLE.iter().filter(|row| route == Route::Envelope || row.is_on(route != Route::Broker))
    {
        for version in row.key.versions() {
            let cases = kafka::cases(row.key, version, route).into_iter();
            all.extend(
                cases.map(|(fields, needs)| (Request::new(row.key, version, fields), needs)),
            );
        }
    }
    all
}

/// Describes how a response differs from the expected denial, or has a denial where none is
/// expected.
pub(super) fn mismatch(
    request: &Request,
    response: Option<Response>,
    denial: Option<ErrorCode>,
) -> Option<String> {
    let Some(response) = response else { return Some("the connection was closed".to_owned()) };
    let is_right = match denial {
        // These versions have no error code.
        _ if request.key == ApiKey::DescribeLogDirs && request.version < 3 => {
            response.text.contains("log_dir") == denial.is_none()
        }
        Some(code) => !response.errors.is_empty() && response.errors.iter().all(|it| *it == code),
        None => !response.errors.iter().any(|code| DENIALS.contains(code)),
    };
    (!is_right).then(|| format!("expected {denial:?}, got {:?}", response.errors))
}

async fn walk(rt: &Rt, route: Route, addr: SocketAddr, topic_id: Uuid) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut broker = log_in(rt, addr, &User::Only(vec![NODE]).name()).await;
    for (request, needs) in requests(route) {
        let request = Request { topic_id, ..request };
        if route == Route::Envelope && !FORWARDED.contains(&request.key) {
            let rejected = request.forward(&mut broker, "admin", false).await.err();
            assert_eq!(rejected, Some(ErrorCode::INVALID_REQUEST), "{request:?} in an Envelope");
            continue;
        }
        for (user, denial) in users(&needs) {
            // A user who may describe topics is denied only those that exist.
            let fields = &[("name", Text("t")), ("topic_names", Text("t")), ("topic_id", Null)];
            let existing = Request::new(request.key, request.version, fields);
            let request = match (request.key, &user) {
                (ApiKey::DeleteTopics, User::AllBut(_)) => &existing,
                _ => &request,
            };
            let user = user.name();
            let response = match route {
                Route::Envelope => request.forward(&mut broker, &user, false).await.ok(),
                _ => {
                    let client = log_in(rt, addr, &user).await;
                    if request.key == ApiKey::ShareAcknowledge {
                        let fields = &[("topics", Empty), ("forgotten_topics_data", Empty)];
                        let opens = Request::new(ApiKey::ShareFetch, request.version, fields);
                        opens.send(&client).await.expect("a response");
                    }
                    request.send(&client).await
                }
            };
            let (api, version, fields) = (request.key.name(), request.version, request.fields);
            let why = mismatch(request, response, denial);
            wrong.extend(
                why.map(|why| format!("{route:?} {api} v{version} {fields:?} by {user}: {why}")),
            );
        }
    }
    wrong
}

/// Creates the topic `t`, the coordinators' topics and the group `kept`.
pub(super) async fn prepare(rt: &Rt, addr: SocketAddr) -> Uuid {
    let mut admin = log_in(rt, addr, "admin").await;
    assert_eq!(admin.create("t", 1, &[]).await, ErrorCode::NONE);
    for key_type in [0, 1] {
        find_coordinator(rt, &mut admin, key_type).await;
    }
    let fields = &[
        ("group_id", Text("kept")),
        ("member_id", Text("")),
        ("generation_id_or_member_epoch", Number(-1)),
    ];
    let committed = Request::new(ApiKey::OffsetCommit, 5, fields).send(&admin).await;
    assert_eq!(committed.expect("a response").errors, []);
    let all = MetadataRequest { topics: None, ..MetadataRequest::default() };
    let id = admin.call(ApiKey::Metadata, 12, &all, |cur| {
        let response = MetadataResponse::decode(cur, 12).expect("a response");
        let found = response.topics.iter().find(|topic| topic.name == Some("t"));
        found.expect("it was created").topic_id
    });
    id.await.expect("a response")
}

#[test]
fn every_api_needs_exactly_the_permissions_that_kafka_demands() {
    let routes = [Route::Broker, Route::Controller, Route::Envelope];
    let all = routes.into_iter().flat_map(requests).flat_map(|(_, needs)| users(&needs));
    let all: SortedMap<_, _> = all.map(|(user, _)| (user.name(), user)).collect();
    // Test a broker that is its own controller, and one that forwards.
    for (roles, routes) in [(&[BOTH][..], &routes[..1]), (&[CONTROLLER, BROKER], &routes)] {
        let mut cluster = Cluster::new(roles, &all.keys().collect::<Vec<_>>());
        cluster.settings.push("offsets.topic.replication.factor=1".to_owned());
        cluster.settings.push("transaction.state.log.replication.factor=1".to_owned());
        cluster.start_all();
        cluster.create_acls(roles.len() - 1, all.values().flat_map(User::acls).collect());
        let (broker, controller) = (cluster.broker(roles.len() - 1), cluster.controller(0));
        let topic_id = cluster.run(async move |rt| prepare(&rt, broker).await);
        let mut wrong = Vec::new();
        for &route in routes {
            let addr = if route == Route::Broker { broker } else { controller };
            wrong.extend(cluster.run(async move |rt| walk(&rt, route, addr, topic_id).await));
        }
        assert!(wrong.is_empty(), "{roles:?}: {wrong:#?}");
    }
}

async fn walk_before_loading(rt: &Rt, addr: SocketAddr, stranger: &str) -> Vec<String> {
    let open = [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate];
    let not_loaded = ErrorCode::UNKNOWN_SERVER_ERROR;
    let mut wrong = Vec::new();
    for (request, needs) in requests(Route::Controller) {
        let is_between_nodes = needs.first().is_some_and(|need| need.any_of == [NODE]);
        let (to_node, to_stranger) = match request.key {
            key if open.contains(&key) => (None, None),
            _ if is_between_nodes => (None, Some(not_loaded)),
            // A new node learns the cluster id from this API.
            ApiKey::DescribeCluster => (None, Some(not_loaded)),
            // Nodes may read the metadata log, so they may have these facts too.
            ApiKey::DescribeFacts => (None, Some(not_loaded)),
            _ => (Some(not_loaded), Some(not_loaded)),
        };
        for (user, denial) in [("admin", None), ("node", to_node), (stranger, to_stranger)] {
            let response = request.send(&log_in(rt, addr, user).await).await;
            let why = mismatch(&request, response, denial);
            wrong.extend(why.map(|why| format!("{request:?} by {user}: {why}")));
        }
    }
    wrong
}

#[test]
fn a_voter_that_lost_its_log_is_not_open_to_everyone_and_regains_its_vote() {
    let mut cluster = Cluster::new(&[BOTH; 3], &["stranger"]);
    cluster.settings =
        ["super.users=", "allow.everyone.if.no.acl.found=true"].map(Into::into).into();
    cluster.start_all();
    cluster.kill_all();
    cluster.lose_metadata_log(0);
    cluster.start(0);
    cluster.pass(Duration::from_secs(2));
    let addr = cluster.controller(0);
    let is_rejected = cluster.run(async move |rt| {
        let mut all = requests(Route::Controller).into_iter();
        let (vote, _) = all.find(|(request, _)| request.key == ApiKey::Vote).expect("listed");
        let response = vote.send(&log_in(&rt, addr, "stranger").await).await;
        mismatch(&vote, response, Some(ErrorCode::UNKNOWN_SERVER_ERROR)).is_none()
    });
    assert!(is_rejected && !cluster.has_vote(0));
    (1..3).for_each(|node| cluster.start(node));
    cluster.pass(Duration::from_secs(20));
    assert!(cluster.has_vote(0));
}

#[test]
fn a_voter_with_a_wiped_disk_takes_only_its_own_user_for_a_node() {
    let mut cluster = Cluster::new(&[BOTH; 3], &["stranger"]);
    cluster.settings = [ONLY_ADMIN, "allow.everyone.if.no.acl.found=true"].map(Into::into).into();
    cluster.start_all();
    cluster.create_acls(0, vec![allow("node", NODE.0, NODE.1)]);
    cluster.kill_all();
    cluster.remove_dir(0, "/data");
    cluster.start(0);
    cluster.pass(Duration::from_secs(2));
    let addr = cluster.controller(0);
    let wrong = cluster.run(async move |rt| walk_before_loading(&rt, addr, "stranger").await);
    assert!(wrong.is_empty(), "{wrong:#?}");
    (1..3).for_each(|node| cluster.start(node));
    cluster.pass(Duration::from_secs(20));
    assert!(cluster.has_vote(0));
}

#[test]
fn until_the_acls_are_loaded_only_super_users_and_nodes_are_served() {
    let stranger = User::AllBut(vec![NODE]);
    for roles in [[BOTH; 3], [CONTROLLER, CONTROLLER, BOTH]] {
        let mut cluster = Cluster::new(&roles, &[stranger.name()]);
        // With this setting, a node that authorized requests before loading its ACLs would allow everything.
        cluster.settings.push("allow.everyone.if.no.acl.found=true".to_owned());
        cluster.start_all();
        let node = allow("node", NODE.0, NODE.1);
        cluster.create_acls(2, stranger.acls().into_iter().chain([node]).collect());
        cluster.kill_all();
        cluster.settings.push(ONLY_ADMIN.to_owned());
        cluster.start(0);
        cluster.pass(Duration::from_secs(2));
        let (addr, name) = (cluster.controller(0), stranger.name());
        let wrong = cluster.run(async move |rt| walk_before_loading(&rt, addr, &name).await);
        assert!(wrong.is_empty(), "{roles:?}: {wrong:#?}");
        (1..3).for_each(|node| cluster.start(node));
        cluster.pass(Duration::from_secs(20));
        let name = stranger.name();
        let errors = cluster.run(async move |rt| {
            let request = Request::new(ApiKey::DescribeUserScramCredentials, 0, &[]);
            request.send(&log_in(&rt, addr, &name).await).await.expect("a response").errors
        });
        assert_eq!(errors, [ErrorCode::RESOURCE_NOT_FOUND], "with a quorum the ACLs count");
    }
}
