//! The Kafka wire protocol and the schemas of what Kafka persists: no I/O, no unsafe.
//!
//! ```text
//! socket bytes ─ frame ─ header ─ msg::<api>        requests and responses, borrowed
//! log bytes ──────────────────── record::<family>   what Kafka persists, owned
//!                  └── schema (`wire!`) over cursor / writer / primitives / list
//! ```
//!
//! All bytes from a peer are untrusted. Reads are bounds-checked, a declared length is compared
//! with the available bytes before it is used, and decoding a request allocates nothing (see
//! [`list::List`]).

#![forbid(unsafe_code)]
#![deny(clippy::indexing_slicing)]

pub mod api_key;
pub mod client;
pub mod cursor;
pub mod error;
pub mod error_code;
pub mod frame;
pub mod header;
mod history_conflict;
pub mod list;
pub mod mirror;
pub mod mirror_facts;
pub mod msg;
pub mod plant;
pub mod primitives;
pub mod record;
pub mod schema;
pub mod subscription;
mod uuid;
pub mod writer;
