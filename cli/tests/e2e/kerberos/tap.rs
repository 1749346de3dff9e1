//! Real tokens for logins on raw connections: kcat logs in through a proxy, which keeps its tokens.

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::process::Stdio;

use super::{LIMIT, kcat};
use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::kdc::Kdc;
use crate::support::process::Running;
use crate::support::raw::{self, Bytes, Met};

/// A kcat that waits for the response to a SaslAuthenticate, which no node has received.
pub(super) struct Tap {
    _kcat: Running,
    client: TcpStream,
    request: Vec<u8>,
}

impl Tap {
    /// Relays the requests before the first token to `node`.
    pub(super) fn start(kdc: &Kdc, user: &str, node: &Broker) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        listener.set_nonblocking(true).expect("a socket");
        let at = format!("localhost:{}", listener.local_addr().expect("bound").port());
        let mut command = kcat(kdc, user, &at, &["-L"]);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let running = Running::start(command);
        let (mut client, _) = eventually("kcat connects", LIMIT, || listener.accept().ok());
        let mut upstream = raw::connect(node.socket_address());
        loop {
            let request = body(raw::read_frame(&mut client, LIMIT));
            if request[..2] == SASL_AUTHENTICATE.to_be_bytes() {
                assert!(request[3] < 2, "kcat has begun to use a flexible version");
                return Self { _kcat: running, client, request };
            }
            let response = body(send(&mut upstream, &Bytes(request).frame()));
            client.write_all(&Bytes(response).frame()).expect("kcat waits");
        }
    }

    /// The token of the current step.
    pub(super) fn token(&self) -> Vec<u8> {
        after_string(&self.request[8..])[4..].to_vec()
    }

    /// Passes the node's token to kcat, and waits for the next step.
    pub(super) fn respond(&mut self, token: &[u8]) {
        let response = Bytes::new().raw(&self.request[4..8]).i16(0).i16(-1);
        let response = response.raw(&Bytes::new().raw(token).frame());
        let response = if self.request[3] == 0 { response } else { response.i64(0) };
        self.request = body(send(&mut self.client, &response.frame()));
    }

    /// Makes the three steps of a login. Returns the error code of the first that fails, or 0.
    pub(super) fn log_in(mut self, stream: &mut TcpStream) -> i16 {
        for _ in 0..2 {
            match authenticate(stream, &self.token()).expect("a response") {
                (0, token) => self.respond(&token),
                (error, _) => return error,
            }
        }
        authenticate(stream, &self.token()).expect("a response").0
    }
}

/// A connection that has chosen GSSAPI with this version of SaslHandshake.
pub(super) fn connect(node: &Broker, version: i16) -> TcpStream {
    let mut stream = raw::connect(node.socket_address());
    handshake(&mut stream, version);
    stream
}

pub(super) fn handshake(stream: &mut TcpStream, version: i16) {
    let response = body(send(stream, &Bytes::new().string("GSSAPI").request(17, version, false)));
    assert_eq!(response[4..6], [0, 0], "the node accepts the handshake");
}

/// Sends a token. Returns the error code and the node's token, or `None` if the node closes instead.
pub(super) fn authenticate(stream: &mut TcpStream, token: &[u8]) -> Option<(i16, Vec<u8>)> {
    let response = match send_token(stream, token) {
        Met::Closed => return None,
        other => body(other),
    };
    // The token lies between its length and the session's lifetime.
    let rest = after_string(&response[6..]);
    Some((i16::from_be_bytes([response[4], response[5]]), rest[4..rest.len() - 8].to_vec()))
}

/// Sends the last token of a login, and returns the session's lifetime.
pub(super) fn session_ms(stream: &mut TcpStream, token: &[u8]) -> i64 {
    let response = body(send_token(stream, token));
    assert_eq!(response[4..6], [0, 0], "the login succeeds");
    i64::from_be_bytes(*response.last_chunk().expect("a lifetime"))
}

fn send_token(stream: &mut TcpStream, token: &[u8]) -> Met {
    send(stream, &Bytes(Bytes::new().raw(token).frame()).request(SASL_AUTHENTICATE, 1, false))
}

/// Sends a Metadata request, and returns whether the next frame is its response.
pub(super) fn is_served(stream: &mut TcpStream) -> bool {
    let reaction = send(stream, &Bytes::new().i32(0).request(3, 1, false));
    matches!(reaction, Met::Responded(frame) if frame.windows(9).any(|it| it == b"localhost"))
}

pub(super) fn send(stream: &mut TcpStream, frame: &[u8]) -> Met {
    // Writing fails if the peer has closed, which reading detects too.
    let _ = stream.write_all(frame);
    raw::read_frame(stream, LIMIT)
}

#[track_caller]
pub(super) fn body(reaction: Met) -> Vec<u8> {
    match reaction {
        Met::Responded(frame) => frame,
        other => panic!("no frame: {other:?}"),
    }
}

fn after_string(bytes: &[u8]) -> &[u8] {
    let length = usize::try_from(i16::from_be_bytes([bytes[0], bytes[1]])).unwrap_or(0);
    &bytes[2 + length..]
}

const SASL_AUTHENTICATE: i16 = 36;
pub(super) const AUTHENTICATION_FAILED: i16 = 58;
