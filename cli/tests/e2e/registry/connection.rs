//! A keep-alive connection to a registry, for tests that make too many requests for curl.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use serde_json::Value;

use super::support::Curl;
use crate::support::broker::Broker;
use crate::support::client::LIMIT;
use crate::support::eventually;

/// Connects on first use, and again after an error.
pub(super) struct Connection {
    pub(super) address: String,
    stream: Option<BufReader<TcpStream>>,
}

pub(super) struct Response {
    pub(super) status: u16,
    pub(super) head_bytes: usize,
    pub(super) body: String,
}

impl Response {
    pub(super) fn json(&self) -> Value {
        serde_json::from_str(&self.body).expect(&self.body)
    }
}

impl Connection {
    pub(super) fn to(node: &Broker) -> Self {
        Self { address: Curl::of(node).url.replace("http://localhost", "127.0.0.1"), stream: None }
    }

    pub(super) fn open(&self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect(&self.address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(LIMIT))?;
        Ok(stream)
    }

    pub(super) fn send(&mut self, request: &str) -> io::Result<Response> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => BufReader::new(self.open()?),
        };
        stream.get_mut().write_all(request.as_bytes())?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        head.make_ascii_lowercase();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.expect(&head).parse().expect(&head)];
        stream.read_exact(&mut body)?;
        self.stream = Some(stream);
        let status = head.split(' ').nth(1).and_then(|it| it.parse().ok()).expect(&head);
        let body = String::from_utf8(body).expect("UTF-8");
        Ok(Response { status, head_bytes: head.len(), body })
    }

    /// `None` if the node is down, or has an error that clients retry. Panics on others, such as 404.
    pub(super) fn attempt(&mut self, request: &str) -> Option<Response> {
        let response = self.send(request).ok()?;
        if response.status == 200 {
            return Some(response);
        }
        let code = response.json()["error_code"].as_u64();
        let is_retriable = matches!(code, Some(503 | 50002 | 50004));
        assert!(is_retriable, "{}: {request}\n{}", self.address, response.body);
        None
    }

    /// Repeats [`Self::attempt`] until it succeeds.
    pub(super) fn call(&mut self, request: &str) -> Response {
        eventually(request, LIMIT, || self.attempt(request))
    }
}

pub(super) fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n")
}

/// Has the header of Confluent's current clients, so a registration returns its version too.
pub(super) fn post(path: &str, body: &Value) -> String {
    let body = body.to_string();
    format!(
        "POST {path} HTTP/1.1\r\nHost: localhost\r\nConfluent-Accept-Unknown-Properties: true\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}
