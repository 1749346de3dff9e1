//! What a heartbeat response reports besides the assignment: statuses, and reasons for a rejection.

use crate::group::GroupError;
use crate::memory::OutOfMemory;

/// A condition of the group or the member. Every response lists all that hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub code: StatusCode,
    pub detail: String,
}

/// The kinds of status, with their numbers in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusCode {
    /// The member's topology epoch is behind the group's.
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    /// A member has requested that all members stop.
    ShutdownApplication = 4,
    /// A new target assignment is needed, but has not been computed yet.
    AssignmentDelayed = 5,
    /// The member lacks client tags that the group's configuration names.
    MissingClientTags = 6,
}

/// Why a heartbeat was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    pub error: GroupError,
    /// A message with the offending values, if the error's own has none.
    pub detail: Option<String>,
}

impl Rejection {
    pub(super) fn invalid_request(detail: String) -> Self {
        Self { error: GroupError::InvalidRequest("the request is invalid"), detail: Some(detail) }
    }

    pub(super) fn invalid_topology(detail: String) -> Self {
        Self { error: GroupError::InvalidTopology, detail: Some(detail) }
    }
}

impl From<GroupError> for Rejection {
    fn from(error: GroupError) -> Self {
        Self { error, detail: None }
    }
}

impl From<OutOfMemory> for Rejection {
    fn from(error: OutOfMemory) -> Self {
        GroupError::from(error).into()
    }
}

/// Names the first few topics, and counts the others.
pub fn summary<'a>(topics: impl ExactSizeIterator<Item = &'a str>) -> String {
    let more = topics.len().saturating_sub(NAMED_MAX);
    let named = topics.take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    if more == 0 { named } else { format!("{named} and {more} additional topics") }
}

const NAMED_MAX: usize = 3;
