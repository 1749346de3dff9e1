//! The HTTP/1.1 server of the admin port, the console and the schema registry, with optional TLS.
//!
//! Each port brings a [`Service`], its [`Limits`] and a runtime outside the cores. Nothing here is generic
//! and the futures are boxed, so the server is compiled once.

mod accept;
mod attempts;
mod bodies;
mod connection;
pub mod headers;
mod service;
#[cfg(test)]
mod tests;

pub use self::accept::{listen, listen_with_retries, serve, url};
pub use self::attempts::{Attempts, LockedOut};
pub use self::bodies::{BODY_TIMEOUT, Bodies, announced_length, discard_body, read_body};
pub use self::service::{BoxFuture, Eviction, Limits, Peer, Request, Response, Service};
