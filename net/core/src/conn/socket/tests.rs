use std::net::{Ipv4Addr, SocketAddr};

use config::Config;
use engine::rt::{Rt, sim};
use futures_util::future::join;

use super::*;
use crate::core::certificates::{self, Certificates};

const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../security/testdata");

/// The server's and the client's end of a TLS connection.
async fn connected(rt: &Rt) -> (Rc<Secured>, Secured) {
    let config = Config::builder()
        .set("listeners=SSL://localhost:9092")
        .set("inter.broker.listener.name=SSL")
        .set(&format!("ssl.keystore.location={STORES}/server.pem"))
        .set(&format!("ssl.truststore.location={STORES}/ca.pem"));
    let config = config.build().expect("valid");
    let server = Certificates::load("SSL", config.tls("SSL").expect("TLS")).expect("readable");
    let client = certificates::Outgoing::load(config.to_brokers()).expect("readable");
    let listener = rt.listen(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 9092)), 1).await;
    let listener = listener.expect("the port is free");
    let accept = async {
        let (handoff, _) = listener.accept().await.expect("a client");
        let stream = Stream::adopt(rt, handoff).expect("a fresh socket");
        Secured::accept(stream, server.current(), "SSL").await.expect("a handshake")
    };
    let connect = async {
        let stream = rt.connect(SocketAddr::from((Ipv4Addr::LOCALHOST, 9092))).await;
        let tls = client.current().tls.expect("TLS");
        Secured::connect(stream.expect("it listens"), tls, "localhost").await.expect("a handshake")
    };
    let (server, client) = join(accept, connect).await;
    (Rc::new(server), client)
}

#[test]
fn tls_receives_reuse_one_buffer_until_the_connection_is_idle() {
    sim::run(1, |rt| async move {
        let (server, client) = connected(&rt).await;
        let socket = Socket::Tls(Rc::clone(&server));
        let mut buffers = Vec::new();
        for number in 0..50 {
            let (sent, mut received, mut filled) = ([number; 5_000], [0; 5_000], 0);
            assert!(socket.recv(&mut received).now_or_never().is_none(), "a cancelled receive");
            client.send(&[Outgoing::Copied(&sent)]).await.expect("sent");
            while filled < sent.len() {
                filled += socket.recv(&mut received[filled..]).await.expect("received");
                let buffer = &server.session.borrow().received;
                buffers.push((buffer.as_ptr(), buffer.len()));
            }
            assert_eq!(received, sent);
        }
        buffers.dedup();
        assert!(buffers.len() <= 3 && socket.has_spare_memory(), "it only grows: {buffers:?}");
        socket.rest();
        assert_eq!(server.session.borrow().received.capacity(), 0);
        client.send(&[Outgoing::Copied(b"x")]).await.expect("sent");
        assert_eq!(socket.recv(&mut [0; 8]).await.expect("received"), 1);
        assert!(!socket.has_spare_memory());
    });
}
