//! The records of a topic: read, search, download and send.
//!
//! `query` reads the parameters. `log` sends the requests, `lane` reads one partition in either
//! direction, and `scan` merges the lanes within the limits of one HTTP request.

mod export;
mod filter;
mod lane;
pub(crate) mod list;
mod log;
mod query;
mod row;
mod scan;
pub(crate) mod send;
pub(crate) mod show;
#[cfg(test)]
mod tests;
mod value;

pub(crate) use self::list::list;
pub(crate) use self::send::{resend, send};
pub(crate) use self::show::show;
