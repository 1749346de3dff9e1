//! The schema registry's rules and ids, without I/O.
//!
//! A [`Table`] is the content of the topic [`TOPIC`]. It changes only by the records of that topic: a REST
//! call that writes returns the records to append, and takes effect when they are applied.

mod access;
mod http;

pub use access::{Operation, Permissions, Resource};
pub use http::{MAX_BODY_BYTES, Request, Response};
pub use schemas::Strategy;
pub use schemas::framing::SchemaId;

/// The topic that holds the schemas, in Confluent's format.
pub const TOPIC: &str = "_schemas";

/// A record of [`TOPIC`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
}

/// What the caller of [`Table::handle`] has to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Respond(Response),
    /// Apply the log up to the leader's high watermark, and call again with `is_current`.
    CatchUp,
    /// Append one batch if the log still ends where the table does, and respond once it is committed.
    /// Otherwise catch up and call again.
    Append { records: Vec<Record>, response: Response },
}

/// Which records of a topic may carry a schema's id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Allowed {
    /// None, because the schema is not registered under this subject.
    No { subject: String },
    All,
    /// Those whose Protobuf message has one of these paths of indexes.
    Messages(Vec<Vec<i32>>),
}

/// The size of a [`Table`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Includes the soft-deleted ones.
    pub subjects: u64,
    /// The ids in use.
    pub schemas: u64,
    /// Records that were skipped because they are damaged or did not fit.
    pub unreadable: u64,
    /// An estimate of the table's memory.
    pub bytes: u64,
}
