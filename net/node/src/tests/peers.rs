//! Tests of this node as a client of another Odradek node, and of a misbehaving one.

use std::assert_matches;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::Config;
use engine::ids::BrokerId;
use engine::rt::sim::{Crash, SimOptions, World};
use engine::rt::{Rt, Stream};
use net_core::core::certificates::OutgoingSecurity;
use net_core::peer::{Endpoint, Misdirection, Peer, PeerError, Peers, UnexpectedNode};
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::header::ResponseHeader;
use wire::msg::api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse};
use wire::msg::vote::VoteRequest;
use wire::writer::Writer;

use crate::testing::{Lines, Shell};

const GREETING: ApiVersionsRequest<'_> = ApiVersionsRequest {
    client_software_name: "odradek",
    client_software_version: "1",
    cluster_id: None,
    node_id: -1,
    expected_cluster_id: None,
    expected_node_id: -1,
    called_host: None,
};
const CLUSTER: &str = "AAAAAAAAAAAAAAAAAAAAAA";
const TIMEOUT: Duration = Duration::from_secs(5);

fn endpoint(addr: SocketAddr) -> Peer {
    Peer::anyone(Endpoint { host: addr.ip().to_string(), port: addr.port() })
}

#[test]
fn requests_share_what_connections_there_are() {
    let shell = Shell::start(1, 2, &[]);
    let opened = shell.run(Duration::from_secs(60), |rt, addr| async move {
        let peers = Peers::new(&rt, "1", &Arc::default());
        let to = endpoint(addr);
        for _ in 0..5 {
            let response = peers.call(&to, &GREETING, TIMEOUT).await.expect("a response");
            let versions = response.read::<ApiVersionsResponse<'_>>().expect("what was requested");
            assert!(!versions.api_keys.is_empty());
        }
        let unknown = peers.call(&to, &VoteRequest::default(), TIMEOUT).await.err();
        assert_matches!(unknown, Some(PeerError::Protocol { .. }));
        let requests = (0..40).map(|_| peers.call(&to, &GREETING, TIMEOUT));
        let responses = futures_util::future::join_all(requests).await;
        assert!(responses.iter().all(Result::is_ok));
        let known = peers.known.borrow();
        (known[&to].idle.len(), known[&to].busy)
    });
    assert_eq!(opened, (net_core::peer::CONNECTIONS_MAX, 0));
}

#[test]
fn callers_that_send_without_a_pause_starve_no_other() {
    let counts = Shell::start(1, 1, &[]).run(Duration::from_secs(60), |rt, addr| async move {
        let (peers, to) = (Peers::new(&rt, "1", &Arc::default()), endpoint(addr));
        let left = std::cell::Cell::new(640_i32);
        let callers = (0..64).map(async |_| {
            let mut count = 0;
            while left.replace(left.get() - 1) > 0 {
                peers.call(&to, &GREETING, TIMEOUT).await.expect("a response");
                count += 1;
            }
            count
        });
        futures_util::future::join_all(callers).await
    });
    assert!(counts.iter().all(|count| *count >= 5), "the mean is 10: {counts:?}");
}

#[test]
fn a_channel_has_several_requests_on_their_way() {
    let shell = Shell::start(2, 1, &[]);
    shell.run(Duration::from_secs(60), |rt, addr| async move {
        let peers = Peers::new(&rt, "1", &Arc::default());
        let channel = peers.open(&endpoint(addr), TIMEOUT).await.expect("it listens");
        for version in [4, 3, 0] {
            channel.send_in(version, &GREETING).await.expect("sent");
        }
        for version in [4, 3, 0] {
            let response = channel.receive().await.expect("a response");
            assert_eq!(response.version(), version);
            response.read::<ApiVersionsResponse<'_>>().expect("in this version");
        }
        assert_eq!((channel.in_flight(), channel.is_broken()), (0, false));
    });
}

/// The error that a client gets from a server that handles each connection with the given function.
fn against<F: Future<Output = ()> + 'static>(handle: fn(Rt, Stream) -> F) -> PeerError {
    let world = World::new(3, SimOptions::default());
    let node = world.add_node(1);
    let addr = SocketAddr::new(world.ip(node), 9092);
    world.start_core(node, engine::ids::CoreId(0), move |rt| async move {
        let listener = rt.listen(addr, 16).await.expect("the port is free");
        while let Ok((handoff, _)) = listener.accept().await {
            let stream = Stream::adopt(&rt, handoff).expect("usable");
            handle(rt.clone(), stream).await;
        }
    });
    world.run_for(Duration::from_secs(1));
    let rt = world.client_rt();
    let requests = async move {
        let peers = Peers::new(&rt, "1", &Arc::default());
        let began = rt.now();
        let to = Peer::node(CLUSTER, BrokerId(1), endpoint(addr).endpoint);
        let response = peers.call(&to, &GREETING, TIMEOUT).await;
        assert!(rt.now().since(began) <= TIMEOUT + Duration::from_millis(1));
        response.map(drop).expect_err("no response")
    };
    world.block_on(Duration::from_secs(60), requests).expect("it ends")
}

#[test]
fn a_misbehaving_peer_fails_the_request() {
    let silent = against(|rt, stream| async move {
        rt.sleep(Duration::from_secs(99)).await;
        drop(stream);
    });
    assert_matches!(silent, PeerError::Silent { .. });
    let closed = against(|_, _stream| async {});
    assert_matches!(closed, PeerError::Closed { .. });
    let half = against(|_, stream| async move {
        drop(stream.send(&[&[0, 0, 0, 99, 0, 0, 0, 1, 7]]).await);
    });
    assert_matches!(half, PeerError::Closed { .. });
    let huge = against(|rt, stream| async move {
        drop(stream.send(&[&[0x7f, 0xff, 0xff, 0xff]]).await);
        rt.sleep(Duration::from_secs(99)).await;
    });
    assert!(huge.to_string().contains("the limit is"), "{huge}");
    let other = against(|rt, stream| async move {
        drop(stream.send(&[&[0, 0, 0, 4, 0, 0, 0, 77]]).await);
        rt.sleep(Duration::from_secs(99)).await;
    });
    assert!(other.to_string().contains("response has correlation id 77"), "{other}");
}

#[test]
fn a_refused_connection_is_distinguished_from_a_timeout() {
    let world = World::new(4, SimOptions::default());
    let node = world.add_node(1);
    let addr = SocketAddr::new(world.ip(node), 9092);
    let rt = world.client_rt();
    let requests = async move {
        let peers = Peers::new(&rt, "1", &Arc::default());
        let send = async || peers.call(&endpoint(addr), &GREETING, TIMEOUT).await.map(drop);
        let began = rt.now();
        for _ in 0..4 {
            let error = send().await.expect_err("nobody listens");
            assert_matches!(error, PeerError::Unreachable { refused: true, .. });
        }
        // 20, 40 and 80 ms between the attempts.
        assert!(rt.now().since(began) >= Duration::from_millis(140));
    };
    world.block_on(Duration::from_secs(60), requests).expect("it ends");
}

#[test]
fn a_silent_address_does_not_hide_the_others() {
    let shell = Shell::start(5, 1, &[]);
    let (silent, rejecting) = (shell.world.add_node(1), shell.world.add_node(1));
    shell.world.crash(silent, Crash::PowerLoss);
    let [silent, rejecting] = [silent, rejecting].map(|node| shell.world.ip(node));
    shell.world.set_host("broker", &[silent, rejecting, shell.addr.ip()]);
    shell.world.set_host("cut-off", &[silent, rejecting]);
    shell.run(Duration::from_mins(10), |rt, addr| async move {
        let peers = Peers::new(&rt, "1", &Arc::default());
        let to = |host: &str| Peer::anyone(Endpoint { host: host.to_owned(), port: addr.port() });
        for _ in 0..10 {
            peers.open(&to("broker"), TIMEOUT).await.expect("one address accepts");
            let error = peers.open(&to("cut-off"), 10 * TIMEOUT).await.err();
            let may_be_alive = matches!(error, Some(PeerError::Unreachable { refused: false, .. }));
            assert!(may_be_alive, "{error:?}");
        }
    });
}

#[test]
fn a_channel_logs_in_again_before_its_session_ends() {
    // The 500 ms session expires before the minimum time between two authentications has passed.
    for (session_ms, logins) in [(3_000, 5), (500, 11)] {
        let session = format!("connections.max.reauth.ms={session_ms}");
        let settings = [
            "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN",
            "sasl.mechanism.inter.broker.protocol=PLAIN",
            "listener.name.plaintext.plain.sasl.jaas.config=\
             org.apache.kafka.common.security.plain.PlainLoginModule required username=\"node\" \
             password=\"theirs\" user_node=\"theirs\";",
            &session,
        ];
        let shell = Shell::start(6, 1, &settings);
        let config = settings.iter().fold(Config::builder(), |builder, set| builder.set(set));
        let way =
            OutgoingSecurity::load(config.build().expect("valid").to_brokers()).expect("no files");
        shell.run(Duration::from_secs(60), |rt, addr| async move {
            let peers = Peers::new(&rt, "1", &Arc::new(way));
            let channel = peers.open(&endpoint(addr), TIMEOUT).await.expect("it logs in");
            let end = rt.now() + Duration::from_secs(10);
            // One request is in flight at each login, and its response comes first.
            channel.send_in(0, &GREETING).await.expect("sent");
            for (before, version) in [(0, 3), (3, 0)].into_iter().cycle() {
                rt.sleep(Duration::from_millis(50)).await;
                channel.send_in(version, &GREETING).await.expect("sent");
                assert_eq!(channel.receive().await.expect("a response").version(), before);
                if rt.now() >= end {
                    break;
                }
            }
        });
        let metrics = &shell.cores[0].metrics;
        assert_eq!((metrics.logins.get(), metrics.connections_refused.get()), (logins, 0));
    }
}

fn occupant(error: Option<PeerError>) -> Option<UnexpectedNode> {
    match error? {
        PeerError::Misdirected(Misdirection { found, .. }) => Some(found),
        error => panic!("{error}"),
    }
}

#[test]
fn a_connection_ends_before_its_login_if_another_node_responds() {
    let lines = Lines::of("does not lead to");
    let _logging = tracing::subscriber::set_default(lines.clone());
    let settings = [
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        "listener.name.plaintext.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required username=\"node\" \
         password=\"theirs\" user_node=\"theirs\";",
    ];
    let shell = Shell::start(7, 1, &settings);
    let config = settings.iter().fold(Config::builder(), |builder, set| builder.set(set));
    let way =
        OutgoingSecurity::load(config.build().expect("valid").to_brokers()).expect("no files");
    shell.run(Duration::from_secs(60), |rt, addr| async move {
        let (peers, at) = (Peers::new(&rt, "1", &Arc::new(way)), || endpoint(addr).endpoint);
        for (peer, found) in [
            (Peer::node(CLUSTER, BrokerId(1), at()), None),
            (Peer::node(CLUSTER, BrokerId(2), at()), Some(UnexpectedNode::Member(BrokerId(1)))),
            (Peer::node("other", BrokerId(1), at()), Some(UnexpectedNode::OtherCluster)),
            (Peer::any_of("other", at()), Some(UnexpectedNode::OtherCluster)),
            (Peer::any_of(CLUSTER, at()), None),
        ] {
            assert_eq!(occupant(peers.call(&peer, &GREETING, TIMEOUT).await.err()), found);
        }
    });
    assert_eq!((shell.cores[0].metrics.logins.get(), lines.take().len()), (2, 1));
}

/// Responds to the next ApiVersions request as a broker would that has version 5, and gives this id.
async fn respond(
    stream: &Stream,
    correlation_id: i32,
    version: i16,
    code: ErrorCode,
    node_id: i32,
) {
    drop(stream.recv(&mut [0; 1024]).await);
    let key = |api: ApiKey| ApiVersion { api_key: api.key(), min_version: 0, max_version: 5 };
    let api_keys = [ApiKey::Produce, ApiKey::ApiVersions].into_iter().map(key).collect();
    let response =
        ApiVersionsResponse { error_code: code.0, api_keys, node_id, ..Default::default() };
    let mut writer = Writer::new();
    let frame = writer.begin_frame();
    ResponseHeader { correlation_id }.encode(&mut writer, ApiKey::ApiVersions, version);
    response.encode(&mut writer, version).expect("a known version");
    writer.end_frame(frame).expect("small");
    drop(stream.send(&[&writer.into_bytes()]).await);
}

#[test]
fn the_caller_compares_too_and_a_broker_without_an_id_is_checked_by_kafkas_means() {
    let careless = against(|rt, stream| async move {
        respond(&stream, 1, 3, ErrorCode::NONE, 2).await;
        rt.sleep(TIMEOUT).await;
    });
    assert_eq!(occupant(Some(careless)), Some(UnexpectedNode::Member(BrokerId(2))));
    let of_kafka = against(|rt, stream| async move {
        respond(&stream, 1, 3, ErrorCode::NONE, -1).await;
        respond(&stream, 2, 5, ErrorCode::REBOOTSTRAP_REQUIRED, -1).await;
        rt.sleep(TIMEOUT).await;
    });
    assert_eq!(occupant(Some(of_kafka)), Some(UnexpectedNode::Unknown));
}

#[test]
fn an_attempt_at_a_silent_address_gives_way_when_the_name_moves() {
    let shell = Shell::start(8, 1, &[]);
    let gone = shell.world.add_node(1);
    shell.world.crash(gone, Crash::PowerLoss);
    shell.world.set_host("broker", &[shell.world.ip(gone)]);
    let rt = shell.world.client_rt();
    let to = Peer::node(CLUSTER, BrokerId(1), Endpoint { host: "broker".to_owned(), port: 9092 });
    let peers = Peers::new(&rt, "1", &Arc::default());
    let opening = rt.spawn("open", async move { peers.open(&to, TIMEOUT).await.map(drop) });
    shell.world.run_for(Duration::from_secs(1));
    shell.world.set_host("broker", &[shell.addr.ip()]);
    assert_eq!(shell.run(2 * TIMEOUT, |_, _| opening).expect("no panic"), Ok(()));
}

#[test]
fn only_a_connection_to_a_node_that_gave_no_id_ends_when_the_name_moves() {
    let at = || Endpoint { host: "broker".to_owned(), port: 9092 };
    // As Kafka's nodes always do, ours give no id to a caller that names no cluster.
    for (peer, stays) in
        [(Peer::node(CLUSTER, BrokerId(1), at()), true), (Peer::anyone(at()), false)]
    {
        let shell = Shell::start(9, 1, &[]);
        let other = shell.world.add_node(1);
        shell.world.set_host("broker", &[shell.addr.ip()]);
        let peers = Rc::new(Peers::new(&shell.world.client_rt(), "1", &Arc::default()));
        let (own, to) = (Rc::clone(&peers), peer.clone());
        let channel = shell.run(TIMEOUT, |_, _| async move {
            own.call(&to, &GREETING, TIMEOUT).await.expect("a response");
            own.open(&to, TIMEOUT).await.expect("it listens")
        });
        shell.world.set_host("broker", &[shell.world.ip(other)]);
        shell.world.run_for(Duration::from_secs(2));
        let worked = shell.run(TIMEOUT, |_, _| async move {
            let pooled = peers.call(&peer, &GREETING, TIMEOUT).await;
            (pooled.is_ok(), channel.call(&GREETING, TIMEOUT).await.is_ok())
        });
        assert_eq!(worked, (stays, stays));
    }
}
