//! Fetch sessions (KIP-227), as the core that holds one is asked for it.

use std::sync::Arc;

use wire::primitives::Uuid;

use super::fetch::Want;

/// A topic as the client names it: by id from Fetch 13 on, by name before.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TopicRef {
    Name(Arc<str>),
    Id(Uuid),
}

/// One partition of a fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RequestedPartition {
    pub(crate) topic: TopicRef,
    pub(crate) partition: i32,
    pub(crate) want: Want,
}

/// What an answer is about to say of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartitionStatus {
    pub(crate) high_watermark: i64,
    pub(crate) log_start: i64,
    /// Whether it carries records.
    pub(crate) records: bool,
    /// Whether it must be said whatever was said before: an error, or a diverging epoch.
    pub(crate) urgent: bool,
    pub(crate) failed: bool,
}

/// Why a session does not go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SessionError {
    /// It was evicted, or never was.
    #[error("no such fetch session")]
    NotFound,
    /// A request was lost or came twice.
    #[error("the fetch session is at epoch {current}")]
    Epoch { current: i32 },
    /// The client changed between topic names and topic ids.
    #[error("the fetch session names topics the other way")]
    TopicIds,
}

/// A request for a new session.
#[derive(Debug)]
pub(crate) struct Opening {
    pub(crate) of_replica: bool,
    pub(crate) by_id: bool,
    pub(crate) parts: Vec<(RequestedPartition, PartitionStatus)>,
}

/// A request within a session.
#[derive(Debug)]
pub(crate) struct Resuming {
    pub(crate) id: i32,
    pub(crate) epoch: i32,
    pub(crate) by_id: bool,
    pub(crate) changed: Vec<RequestedPartition>,
    pub(crate) forgotten: Vec<(TopicRef, i32)>,
}

/// What a request within a session is about.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Resumed {
    /// These partitions, in this order.
    Goes(Vec<RequestedPartition>),
    /// It forgot its last partition and is over.
    Ended,
}

/// What another core asks of a session.
#[derive(Debug)]
pub(crate) enum SessionCall {
    Close(i32),
    Resume(Resuming),
    /// The answer to the request at `epoch` says this, in the order of the partitions resumed.
    Settle {
        id: i32,
        epoch: i32,
        said: Vec<PartitionStatus>,
    },
}

/// The result.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SessionResponse {
    Closed,
    Resumed(Resumed),
    /// For each partition, whether it goes into the answer.
    Settled(Vec<bool>),
}

pub(crate) type SessionOutcome = Result<SessionResponse, SessionError>;
