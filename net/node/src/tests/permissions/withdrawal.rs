//! Access ends when it is withdrawn: with the credential, and before records leave.

use std::net::SocketAddr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use engine::rt::Rt;
use futures_util::future::join;
use net_core::core::authorizer::Operation::Read;
use net_core::core::authorizer::ResourceKind::{self, Group, Topic};
use security::scram::{Hash, ScramClient};
use tempfile::NamedTempFile;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ScramCredentialDeletion,
    ScramCredentialUpsertion,
};
use wire::msg::api_versions::ApiVersionsRequest;
use wire::msg::create_delegation_token::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse,
};
use wire::msg::expire_delegation_token::ExpireDelegationTokenRequest;
use wire::msg::metadata::MetadataRequest;
use wire::msg::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use wire::msg::sasl_handshake::SaslHandshakeRequest;

use super::cluster::{BOTH, BROKER, CONTROLLER, Cluster, allow, log_in};
use super::tokens::{MEMBER, accept_tokens, try_token_of};
use crate::testing::Client;
use crate::tests::replicas::create_named;
use crate::tests::share_partitions::member::{Member, configure, initialize_by};
use crate::tests::{fetch, produce};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE_MS: i32 = 60_000;

/// A controller, and a broker that forwards to it and has the topic `t`, which everybody may read.
fn started() -> (Cluster, SocketAddr, NamedTempFile) {
    let mut cluster = Cluster::new(&[CONTROLLER, BROKER], &["alice"]);
    let keys = accept_tokens(&mut cluster);
    let settings = [
        "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER,SCRAM-SHA-256",
        "super.users=User:admin;User:node;User:root",
        "delegation.token.secret.key=a-long-secret-for-the-test",
        "share.coordinator.state.topic.num.partitions=1",
        "share.coordinator.state.topic.replication.factor=1",
        "share.coordinator.state.topic.min.isr=1",
    ];
    cluster.settings.extend(settings.map(Into::into));
    cluster.start_all();
    cluster.create_acls(1, vec![allow("*", Read, Topic), allow("*", Read, Group)]);
    let addr = cluster.broker(1);
    cluster.run(async move |rt| {
        assert_eq!(log_in(&rt, addr, "admin").await.create("t", 1, &[]).await, ErrorCode::NONE);
        rt.sleep(SECOND).await;
    });
    (cluster, addr, keys)
}

/// Sets a password, or removes the user, and waits until every node knows.
async fn set_user(rt: &Rt, client: &mut Client, name: &str, password: Option<&str>) {
    let (salt, mechanism, iterations) = (&b"salt"[..], 1, 4096);
    let salted = password.map(|it| Hash::Sha256.salt_password(it, salt, 4096));
    let upsertions = salted.iter().map(|salted_password| ScramCredentialUpsertion {
        name,
        mechanism,
        iterations,
        salt,
        salted_password,
    });
    let deletions = password.is_none().then_some(ScramCredentialDeletion { name, mechanism });
    let request = AlterUserScramCredentialsRequest {
        deletions: deletions.into_iter().collect(),
        upsertions: upsertions.collect(),
    };
    let code = client.call(ApiKey::AlterUserScramCredentials, 0, &request, |cur| {
        let response = AlterUserScramCredentialsResponse::decode(cur, 0).expect("a response");
        response.results.first().expect("one user").error_code
    });
    assert_eq!(code.await, Some(0));
    rt.sleep(SECOND).await;
}

/// Sends one SASL message, and returns the broker's unless it rejects the login.
async fn step(client: &mut Client, auth_bytes: &[u8]) -> Option<Vec<u8>> {
    let request = SaslAuthenticateRequest { auth_bytes };
    let message = client.call(ApiKey::SaslAuthenticate, 1, &request, |cur| {
        let response = SaslAuthenticateResponse::decode(cur, 1).expect("a response");
        (response.error_code == 0).then(|| response.auth_bytes.to_vec())
    });
    message.await.flatten()
}

/// A login by SCRAM up to the client's proof, which is returned and not sent.
async fn challenged(
    rt: &Rt,
    addr: SocketAddr,
    (mut scram, first): (ScramClient<'_>, Vec<u8>),
) -> (Client, Vec<u8>) {
    let mut client = Client::connect(rt, addr).await;
    let handshake = SaslHandshakeRequest { mechanism: "SCRAM-SHA-256" };
    client.call(ApiKey::SaslHandshake, 1, &handshake, |_| ()).await.expect("a response");
    let challenge = step(&mut client, &first).await.expect("a challenge");
    (client, scram.respond(&challenge).expect("it is valid").expect("a proof"))
}

fn as_user<'a>(user: &str, password: &'a str) -> (ScramClient<'a>, Vec<u8>) {
    ScramClient::begin(Hash::Sha256, user, password, 1)
}

async fn by_scram(rt: &Rt, addr: SocketAddr, begun: (ScramClient<'_>, Vec<u8>)) -> Client {
    let (mut client, proof) = challenged(rt, addr, begun).await;
    step(&mut client, &proof).await.expect("the login succeeds");
    client
}

async fn by_provider(rt: &Rt, addr: SocketAddr, user: &str, seconds: i64) -> Option<Client> {
    let mut client = Client::connect(rt, addr).await;
    (try_token_of(rt, &mut client, (user, &[]), seconds).await == Some(true)).then_some(client)
}

async fn is_served(client: &mut Client) -> bool {
    client.call(ApiKey::Metadata, 12, &MetadataRequest::default(), |_| ()).await.is_some()
}

/// Whether the node closes the connection within seconds, and so not for being idle.
async fn is_closed_soon(rt: &Rt, client: &Client) -> bool {
    let began = rt.now();
    client.is_closed().await && rt.now().since(began) < 5 * SECOND
}

/// The id, the HMAC and the longest lifetime of a new delegation token.
async fn create_token(client: &mut Client, max_lifetime_ms: i64) -> (String, Vec<u8>, i64) {
    try_create_token(client, max_lifetime_ms).await.expect("a response")
}

async fn try_create_token(
    client: &mut Client,
    max_lifetime_ms: i64,
) -> Option<(String, Vec<u8>, i64)> {
    let request = CreateDelegationTokenRequest { max_lifetime_ms, ..Default::default() };
    let token = client.call(ApiKey::CreateDelegationToken, 2, &request, |cur| {
        let it = CreateDelegationTokenResponse::decode(cur, 2).expect("a response");
        assert_eq!(it.error_code, 0);
        (it.token_id.to_owned(), it.hmac.to_vec(), it.max_timestamp_ms - it.issue_timestamp_ms)
    });
    token.await
}

#[test]
fn a_session_ends_with_its_password_on_every_listener() {
    let (cluster, addr, _keys) = started();
    let controller = cluster.controller(0);
    cluster.run(async move |rt| {
        let admin = &mut log_in(&rt, addr, "admin").await;
        for user in ["bob", "root"] {
            set_user(&rt, admin, user, Some("old")).await;
        }
        let idle = by_scram(&rt, addr, as_user("bob", "old")).await;
        let at_controller = by_scram(&rt, controller, as_user("bob", "old")).await;
        let mut waiting = by_scram(&rt, addr, as_user("bob", "old")).await;
        let (mut late, proof) = challenged(&rt, addr, as_user("bob", "old")).await;
        let mut root = by_scram(&rt, addr, as_user("root", "old")).await;
        let began = rt.now();
        let removal = set_user(&rt, admin, "bob", None);
        let (fetched, ()) = join(fetch(&mut waiting, "t", 0, 0, MINUTE_MS), removal).await;
        assert!(fetched.2.is_empty() && rt.now().since(began) < 5 * SECOND);
        for client in [&idle, &at_controller, &waiting] {
            assert!(is_closed_soon(&rt, client).await);
        }
        assert_eq!(step(&mut late, &proof).await, None);

        // Another user's session is untouched, and gets the response to the change of its own password.
        let mut pretender = by_scram(&rt, controller, as_user("root", "old")).await;
        let host = controller.ip().to_string();
        let as_node = ApiVersionsRequest {
            client_software_name: "odradek",
            client_software_version: "1",
            called_host: Some(&host),
            ..Default::default()
        };
        pretender.call(ApiKey::ApiVersions, 3, &as_node, |_| ()).await.expect("a response");
        set_user(&rt, &mut root, "root", Some("new")).await;
        assert!(is_closed_soon(&rt, &root).await && is_closed_soon(&rt, &pretender).await);
        assert!(is_served(&mut by_scram(&rt, addr, as_user("root", "new")).await).await);
        assert!(is_served(admin).await);
    });
}

#[test]
fn a_session_ends_with_its_delegation_token_and_that_with_its_owner() {
    let (cluster, addr, _keys) = started();
    cluster.run(async move |rt| {
        let admin = &mut log_in(&rt, addr, "admin").await;
        set_user(&rt, admin, "bob", Some("his")).await;
        let bob = &mut by_scram(&rt, addr, as_user("bob", "his")).await;
        // The token is removed, gets an earlier expiry, or loses its owner.
        for period in [Some(-1), Some(2000), None] {
            let (id, hmac, _) = create_token(bob, -1).await;
            rt.sleep(SECOND).await;
            let password = STANDARD.encode(&hmac);
            let begun = ScramClient::delegated(Hash::Sha256, &id, &password, 1);
            let mut job = by_scram(&rt, addr, begun).await;
            set_user(&rt, admin, "other", Some(&id)).await;
            assert!(is_served(&mut job).await);
            match period {
                None => set_user(&rt, admin, "bob", None).await,
                Some(expiry_time_period_ms) => {
                    let request =
                        ExpireDelegationTokenRequest { hmac: &hmac, expiry_time_period_ms };
                    let expired = bob.call(ApiKey::ExpireDelegationToken, 2, &request, |_| ());
                    expired.await.expect("a response");
                }
            }
            assert!(is_closed_soon(&rt, &job).await, "{period:?}");
        }
    });
}

#[test]
fn no_delegation_token_that_is_requested_during_a_removal_outlives_its_user() {
    let (cluster, addr, _keys) = started();
    cluster.run(async move |rt| {
        let admin = &mut log_in(&rt, addr, "admin").await;
        for delay_ms in 20..24 {
            set_user(&rt, admin, "bob", Some("his")).await;
            let bob = &mut by_scram(&rt, addr, as_user("bob", "his")).await;
            let mut last = create_token(bob, -1).await;
            let requests = async {
                while let Some(token) = try_create_token(bob, -1).await {
                    last = token;
                }
            };
            let removal = async {
                rt.sleep(Duration::from_millis(delay_ms)).await;
                set_user(&rt, admin, "bob", None).await;
            };
            join(requests, removal).await;
            let password = STANDARD.encode(&last.1);
            let begun = ScramClient::delegated(Hash::Sha256, &last.0, &password, 1);
            let (mut job, proof) = challenged(&rt, addr, begun).await;
            assert_eq!(step(&mut job, &proof).await, None, "after {delay_ms} ms");
        }
    });
}

#[test]
fn nodes_keep_replicating_when_their_own_password_changes() {
    let mut cluster = Cluster::new(&[BOTH, BROKER], &["alice"]);
    let settings = [
        "listener.name.client.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
        "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256",
        "listener.name.client.scram-sha-256.sasl.jaas.config=\
         org.apache.kafka.common.security.scram.ScramLoginModule required username=\"node\" \
         password=\"old\";",
    ];
    cluster.settings.extend(settings.map(Into::into));
    cluster.start_all();
    let addr = cluster.broker(0);
    cluster.run(async move |rt| {
        let admin = &mut log_in(&rt, addr, "admin").await;
        set_user(&rt, admin, "node", Some("old")).await;
        create_named(admin, "t", &[1, 2], &[("min.insync.replicas", "2")]).await;
        assert_eq!(produce(admin, "t", 0, &["a"]).await, (ErrorCode::NONE, 0));
        let person = by_scram(&rt, addr, as_user("node", "old")).await;
        set_user(&rt, admin, "node", Some("new")).await;
        assert!(is_closed_soon(&rt, &person).await);
        rt.sleep(5 * SECOND).await;
        assert_eq!(produce(admin, "t", 0, &["b"]).await, (ErrorCode::NONE, 1));
    });
}

fn deny(cluster: &Cluster, user: &str, kind: ResourceKind) {
    let mut acl = allow(user, Read, kind);
    acl.allows = false;
    cluster.create_acls(1, vec![acl]);
}

fn write(cluster: &Cluster) {
    let addr = cluster.broker(1);
    cluster.run(async move |rt| {
        let admin = &mut log_in(&rt, addr, "admin").await;
        assert_eq!(produce(admin, "t", 0, &["secret"]).await.0, ErrorCode::NONE);
    });
}

#[test]
fn a_waiting_fetch_gets_no_records_after_a_denial_or_the_end_of_its_token() {
    let (cluster, addr, _keys) = started();
    let waiting = [("denied", 3600), ("brief", 3), ("other", 3600)].map(|(user, seconds)| {
        let rt = cluster.world.client_rt();
        rt.clone().spawn("consumer", async move {
            let mut client = by_provider(&rt, addr, user, seconds).await.expect("a login");
            let (code, _, records) = fetch(&mut client, "t", 0, 0, MINUTE_MS).await;
            // A client that logs in again in time sees no error, and misses nothing.
            assert_eq!(try_token_of(&rt, &mut client, (user, &[]), 60).await, Some(true));
            let (next_code, _, next_records) = fetch(&mut client, "t", 0, 0, MINUTE_MS).await;
            [(code, !records.is_empty()), (next_code, !next_records.is_empty())]
        })
    });
    cluster.pass(4 * SECOND);
    deny(&cluster, "denied", Topic);
    write(&cluster);
    let found = waiting.map(|it| cluster.run(async move |_| it.await.expect("no panic")));
    let (none, some) = ((ErrorCode::NONE, false), (ErrorCode::NONE, true));
    let denied = (ErrorCode::TOPIC_AUTHORIZATION_FAILED, false);
    assert_eq!(found, [[none, denied], [none, some], [some, some]]);
}

#[test]
fn a_waiting_share_fetch_acquires_no_records_after_a_denial_or_the_end_of_its_token() {
    let (cluster, addr, _keys) = started();
    cluster.run(async move |rt| {
        let keys = [("share.auto.offset.reset", "earliest")];
        configure(&mut log_in(&rt, addr, "admin").await, &keys).await;
        initialize_by(&rt, async || log_in(&rt, addr, "admin").await, 1, (1, -1)).await;
    });
    let poll = |user: &'static str, seconds: i64| {
        let rt = cluster.world.client_rt();
        rt.clone().spawn("consumer", async move {
            let client = by_provider(&rt, addr, user, seconds).await.expect("a login");
            let mut member = Member::over(client, user, 1).await;
            member.limits.max_wait_ms = 20_000;
            member.fetch(&[]).await.held
        })
    };
    let waiting = [poll("of-topic", 3600), poll("of-group", 3600), poll("brief", 3)];
    cluster.pass(4 * SECOND);
    deny(&cluster, "of-topic", Topic);
    deny(&cluster, "of-group", Group);
    write(&cluster);
    for task in waiting {
        assert_eq!(cluster.run(async move |_| task.await.expect("no panic")), []);
    }
    let task = poll("other", 3600);
    assert_eq!(cluster.run(async move |_| task.await.expect("no panic")), [(0, 0, 0, 1)]);
}

#[test]
fn a_providers_token_takes_no_name_of_ours_and_buys_no_longer_life() {
    let (cluster, addr, _keys) = started();
    cluster.run(async move |rt| {
        for taken in ["admin", "alice", "node", "root", "ANONYMOUS"] {
            assert!(by_provider(&rt, addr, taken, 60).await.is_none(), "{taken}");
        }
        let mut member = by_provider(&rt, addr, MEMBER, 60).await.expect("the name is free");
        for (wanted, granted) in [(-1, 58_000..=60_000), (1 << 30, 58_000..=60_000), (9, 9..=9)] {
            let lifetime = create_token(&mut member, wanted).await.2;
            assert!(granted.contains(&lifetime), "{wanted}: {lifetime}");
        }
        let admin = &mut log_in(&rt, addr, "admin").await;
        assert_eq!(create_token(admin, -1).await.2, 7 * 86_400_000);
        set_user(&rt, admin, MEMBER, Some("hers")).await;
        assert!(is_closed_soon(&rt, &member).await);
        assert!(by_provider(&rt, addr, MEMBER, 60).await.is_none());
    });
}
