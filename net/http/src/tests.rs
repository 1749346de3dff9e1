//! The server on a real port.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, thread};

use socket2::{Domain, Socket, Type};
use tokio_rustls::rustls::ServerConfig;

use crate::{BoxFuture, Eviction, Limits, Peer, Request, Response, Service};

/// Returns a body of up to four bytes, and then `$`.
struct Echo;

impl Service for Echo {
    fn respond(self: Arc<Self>, mut request: Request, _: Peer) -> BoxFuture<'static, Response> {
        Box::pin(async move {
            let body = crate::read_body(request.body_mut(), 4).await;
            let mut body = body.unwrap_or_else(|| b"too long".to_vec());
            body.push(b'$');
            Response::new(body.into())
        })
    }

    fn tls(&self) -> Option<Arc<ServerConfig>> {
        None
    }

    fn log_failure(&self, _: IpAddr, _: &dyn fmt::Display) {}

    fn connections_max_from(&self, peer: IpAddr) -> usize {
        if peer == IpAddr::from([127, 0, 0, 9]) { 1 } else { usize::MAX }
    }
}

const LIMITS: Limits = Limits {
    connections_max: 3,
    eviction: Eviction::OfBusiestAddress,
    head_bytes_max: 8192,
    keeps_alive: true,
    life: Duration::from_mins(10),
};

fn start(limits: Limits) -> SocketAddr {
    let socket = crate::listen("127.0.0.1:0").expect("a free port");
    let address = socket.local_addr().expect("bound");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    thread::spawn(move || {
        runtime.expect("a runtime").block_on(async move {
            let socket = tokio::net::TcpListener::from_std(socket).expect("registered");
            crate::serve(&socket, limits, Arc::new(Echo)).await;
        });
    });
    address
}

/// Connects from 127.0.0.`host`.
fn connect(server: SocketAddr, host: u8) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    socket.bind(&SocketAddr::from(([127, 0, 0, host], 0)).into()).expect("a loopback address");
    socket.connect(&server.into()).expect("it listens");
    socket.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout");
    socket.into()
}

/// The response's body, or `None` if the connection is closed.
fn post(mut stream: &TcpStream, rest: &str) -> Option<String> {
    stream.write_all(format!("POST / HTTP/1.1\r\nHost: h\r\n{rest}").as_bytes()).ok()?;
    let (mut response, mut byte) = (String::new(), [0]);
    while !response.ends_with('$') {
        stream.read_exact(&mut byte).ok()?;
        response.push(char::from(byte[0]));
    }
    response.lines().next_back().map(str::to_owned)
}

fn is_served(stream: &TcpStream) -> bool {
    post(stream, "\r\n").is_some()
}

#[test]
fn only_a_kept_connection_carries_a_second_request() {
    for keeps_alive in [false, true] {
        let stream = connect(start(Limits { keeps_alive, ..LIMITS }), 1);
        assert_eq!([is_served(&stream), is_served(&stream)], [true, keeps_alive]);
    }
}

#[test]
fn the_connection_that_was_idle_longest_makes_room() {
    for (eviction, kept) in
        [(Eviction::Oldest, [false, true, true]), (Eviction::OfBusiestAddress, [true, true, false])]
    {
        let server = start(Limits { eviction, ..LIMITS });
        let streams = [1, 2, 2].map(|host| connect(server, host));
        assert_eq!([0, 2, 1].map(|at: usize| is_served(&streams[at])), [true; 3]);
        assert!(is_served(&connect(server, 3)));
        assert_eq!(streams.each_ref().map(is_served), kept, "{eviction:?}");
    }
}

#[test]
fn an_address_keeps_to_its_own_limit() {
    let server = start(LIMITS);
    let streams = [9, 9, 1].map(|host| connect(server, host));
    assert_eq!(streams.each_ref().map(is_served), [true, false, true]);
}

#[test]
fn an_idle_connection_is_closed() {
    let server = start(Limits { life: Duration::from_secs(1), ..LIMITS });
    // On a stalled machine, a connection may expire before its first request.
    let mut stream = (0..60).map(|_| connect(server, 1)).find(is_served).expect("one is served");
    assert_eq!(stream.read(&mut [0]).ok(), Some(0));
}

#[test]
fn a_body_keeps_to_its_limit_also_in_chunks() {
    let server = start(LIMITS);
    for (rest, expected) in [
        ("Content-Length: 4\r\n\r\nabcd", "abcd$"),
        ("Content-Length: 5\r\n\r\n", "too long$"),
        ("Transfer-Encoding: chunked\r\n\r\n2\r\nab\r\n2\r\ncd\r\n0\r\n\r\n", "abcd$"),
        ("Transfer-Encoding: chunked\r\n\r\n2\r\nab\r\n3\r\ncde\r\n0\r\n\r\n", "too long$"),
    ] {
        assert_eq!(post(&connect(server, 1), rest).as_deref(), Some(expected), "{rest}");
    }
}
