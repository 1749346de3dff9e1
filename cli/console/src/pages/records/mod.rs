//! The records of a topic: read, search, download and send.
//!
//! `query` reads the parameters. `log` sends the requests, `lane` reads one partition in either
//! direction, and `scan` merges the lanes within the limits of one HTTP request. `download`
//! repeats that to fill a file.

mod download;
mod export;
mod filter;
mod json_field;
mod lane;
pub(crate) mod list;
mod log;
mod query;
mod row;
mod scan;
pub(crate) mod send;
pub(crate) mod show;
mod table;
#[cfg(test)]
mod tests;
mod value;

pub(crate) use self::list::list;
pub(crate) use self::send::{resend, send};
pub(crate) use self::show::show;
pub(crate) use self::value::{indented, lines};
