//! A controller that has not caught up may lack stored principal rules, so its sessions are short.

use std::thread;
use std::time::Duration;

use super::tap::{Tap, authenticate, connect, session_ms};
use super::{LIMIT, jaas, node_on, single_node};
use crate::quorum::CLUSTER;
use crate::support::broker::{Broker, free_port, home};
use crate::support::eventually;
use crate::support::kdc::{Kdc, SERVICE};

fn controller(kdc: &Kdc, ports: [u16; 2], index: usize) -> Broker {
    let login = jaas(SERVICE, &kdc.keytab(SERVICE));
    let settings = [
        format!("node.id={}", index + 1),
        format!("cluster.id={CLUSTER}"),
        "process.roles=controller".to_owned(),
        format!("listeners=CONTROLLER://127.0.0.1:{}", ports[index]),
        format!("advertised.listeners=CONTROLLER://localhost:{}", ports[index]),
        "controller.listener.names=CONTROLLER".to_owned(),
        "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT".to_owned(),
        format!("controller.quorum.voters=1@localhost:{},2@localhost:{}", ports[0], ports[1]),
        format!("listener.name.controller.gssapi.sasl.jaas.config={login}"),
    ];
    node_on(kdc, home(), &settings)
}

#[test]
fn sessions_end_ten_seconds_after_the_ticket_until_the_controller_has_caught_up() {
    let Some(kdc) = Kdc::start(&["alice"]) else { return };
    // kcat begins a login only after it has seen a broker's APIs.
    let broker = single_node(&kdc, &[]);
    let slow_login = |node: &Broker| {
        let (mut tap, mut stream) = (Tap::start(&kdc, "alice", &broker), connect(node, 1));
        for _ in 0..2 {
            let (_, token) = authenticate(&mut stream, &tap.token()).expect("a response");
            tap.respond(&token);
        }
        thread::sleep(Duration::from_millis(100));
        session_ms(&mut stream, &tap.token())
    };
    let ports = [free_port(), free_port()];
    let mut first = controller(&kdc, ports, 0);
    assert!((1..10_000).contains(&slow_login(&first)), "without metadata");
    let mut second = controller(&kdc, ports, 1);
    for node in [&first, &second] {
        eventually("an unlimited session", LIMIT, || (slow_login(node) == 0).then_some(()));
    }
    assert!(first.stop().success());
    second.kill();
    first.restart();
    assert!((1..10_000).contains(&slow_login(&first)), "with metadata that may be stale");
}
