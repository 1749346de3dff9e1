//! Logins step by step: replayed, damaged and bare tokens, and re-authentication.

use std::io::Write;
use std::time::Duration;
use std::{fs, thread};

use super::tap::{
    AUTHENTICATION_FAILED, Tap, authenticate, body, connect, handshake, is_served, send,
};
use super::{LIMIT, assert_logs_failure, assert_serves, server, single_node, with_tickets};
use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::kdc::Kdc;
use crate::support::raw::Bytes;

/// Logs in, and returns the first token.
fn used_token(kdc: &Kdc, node: &Broker) -> Vec<u8> {
    let tap = Tap::start(kdc, "alice", node);
    let (token, mut stream) = (tap.token(), connect(node, 1));
    assert_eq!(tap.log_in(&mut stream), 0);
    assert!(is_served(&mut stream));
    token
}

fn assert_is_replay(node: &Broker, token: &[u8]) {
    // Several connections at once, so that both cores get one.
    for mut stream in [(); 4].map(|()| connect(node, 1)) {
        assert_eq!(authenticate(&mut stream, token), None, "a replay gets no response");
    }
    assert_logs_failure(node, "replay");
}

#[test]
fn a_replayed_token_is_rejected_also_after_a_restart() {
    let Some(kdc) = Kdc::start(&["alice"]) else { return };
    let mut node = single_node(&kdc, &[]);
    let token = used_token(&kdc, &node);
    assert_is_replay(&node, &token);
    node.kill();
    node.restart();
    assert_is_replay(&node, &token);
    assert_serves(&kdc, &node);
}

#[test]
fn a_replay_cache_that_cannot_be_written_stops_no_login_and_admits_no_replay() {
    let Some(kdc) = Kdc::start(&["alice"]) else { return };
    let mut node = single_node(&kdc, &[]);
    used_token(&kdc, &node);
    assert!(node.stop().success());
    let cache = node.data().join("odradek-replay-cache");
    fs::remove_file(&cache).expect("a login has made the file");
    fs::create_dir(&cache).expect("a writable home");
    node.restart();
    let token = used_token(&kdc, &node);
    eventually("a warning", LIMIT, || node.log().contains("replay cache").then_some(()));
    let status = with_tickets(&kdc, "alice", &server(&node), &["status"]).out;
    assert!(status.contains("Kerberos replay cache"), "{status}");
    assert_is_replay(&node, &token);
    assert_serves(&kdc, &node);
}

#[test]
fn empty_damaged_and_huge_tokens_are_rejected_while_others_are_served() {
    let Some(kdc) = Kdc::start(&["alice"]) else { return };
    let node = single_node(&kdc, &[]);
    let mut other = connect(&node, 1);
    assert_eq!(Tap::start(&kdc, "alice", &node).log_in(&mut other), 0);
    let mut damaged = Tap::start(&kdc, "alice", &node).token();
    let truncated = damaged[..damaged.len() / 2].to_vec();
    *damaged.last_mut().expect("a token") ^= 1;
    for token in [vec![], b"garbage".to_vec(), truncated, damaged, vec![0x60; 400_000]] {
        let mut stream = connect(&node, 1);
        let outcome = authenticate(&mut stream, &token);
        assert_eq!(outcome, Some((AUTHENTICATION_FAILED, vec![])), "{} bytes", token.len());
        assert!(!is_served(&mut stream));
        assert!(is_served(&mut other));
    }
    let huge = vec![0x60; 1 << 20];
    assert_eq!(authenticate(&mut connect(&node, 1), &huge), None, "sasl.server.max.receive.size");
    assert!(is_served(&mut other));
    assert_serves(&kdc, &node);
}

#[test]
fn a_valid_ticket_is_no_login_without_the_last_step() {
    let Some(kdc) = Kdc::start(&["alice"]) else { return };
    let node = single_node(&kdc, &[]);
    let [mut skipping, mut unsigned] = [(); 2].map(|()| {
        let mut stream = connect(&node, 1);
        for token in [Tap::start(&kdc, "alice", &node).token(), vec![]] {
            assert_eq!(authenticate(&mut stream, &token).expect("a response").0, 0);
        }
        stream
    });
    assert_serves(&kdc, &node);
    assert!(!is_served(&mut skipping));
    assert_eq!(authenticate(&mut unsigned, &[1, 0, 0, 0]), Some((AUTHENTICATION_FAILED, vec![])));
}

#[test]
fn after_a_handshake_of_version_0_tokens_are_bare_and_the_last_gets_no_response() {
    let Some(kdc) = Kdc::start(&["alice"]) else { return };
    let node = single_node(&kdc, &[]);
    let (mut tap, mut stream) = (Tap::start(&kdc, "alice", &node), connect(&node, 0));
    for _ in 0..2 {
        let token = body(send(&mut stream, &Bytes(tap.token()).frame()));
        tap.respond(&token);
    }
    stream.write_all(&Bytes(tap.token()).frame()).expect("an open connection");
    assert!(is_served(&mut stream));
}

#[test]
fn only_the_same_principal_renews_a_session() {
    let Some(kdc) = Kdc::start(&["alice", "eve"]) else { return };
    let node = single_node(&kdc, &["connections.max.reauth.ms=3000"]);
    let [mut same, mut changed, mut expired] = [(); 3].map(|()| {
        let mut stream = connect(&node, 1);
        assert_eq!(Tap::start(&kdc, "alice", &node).log_in(&mut stream), 0);
        stream
    });
    thread::sleep(Duration::from_millis(3100));
    assert!(!is_served(&mut expired));
    handshake(&mut same, 1);
    assert_eq!(Tap::start(&kdc, "alice", &node).log_in(&mut same), 0);
    assert!(is_served(&mut same));
    handshake(&mut changed, 1);
    assert_eq!(Tap::start(&kdc, "eve", &node).log_in(&mut changed), AUTHENTICATION_FAILED);
}
