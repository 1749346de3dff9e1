//! The records of a topic: read, search, download and send.
//!
//! `query` reads the parameters. `log` sends the requests, `lane` reads one partition in either
//! direction, and `scan` merges the lanes within the limits of one HTTP request.

mod export;
mod filter;
mod lane;
mod list;
mod log;
mod query;
mod row;
mod scan;
mod send;
mod show;
#[cfg(test)]
mod tests;
mod value;

pub(in crate::console) use self::list::list;
pub(in crate::console) use self::send::{resend, send};
pub(in crate::console) use self::show::show;
