//! Authentication: the SASL mechanisms and TLS. The server side does no I/O, except for Kerberos; the
//! client side ([`client`]) includes the blocking I/O that commands need.
//!
//! A mechanism gets its inputs (passwords, credentials, random bytes) as arguments and returns its
//! decision. Errors are meant for the log. The caller decides what the client is told, which must
//! not reveal whether a user exists.

#![forbid(unsafe_code)]

pub mod client;
#[cfg(test)]
mod fuzz;
pub mod kerberos;
pub mod oauth;
pub mod plain;
pub mod scram;
pub mod tls;
pub mod token;
