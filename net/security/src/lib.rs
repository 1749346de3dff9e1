//! How clients prove who they are: the SASL mechanisms and TLS, the server's side without I/O, the client's
//! ([`client`]) with what blocking commands need.
//!
//! What a mechanism needs to know (passwords, credentials, random bits) is handed in, and what it
//! decides is handed back. Errors say for the log what was wrong; what the client is told is up to the
//! caller, and must not say whether a user exists.

#![forbid(unsafe_code)]

pub mod client;
#[cfg(test)]
mod fuzz;
pub mod oauth;
pub mod plain;
pub mod scram;
pub mod tls;
pub mod token;
