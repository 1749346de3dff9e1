//! DeleteTopics (20), v1–6.
//!
//! v3 TOPIC_DELETION_DISABLED · v4 flexible · v5 error messages, THROTTLING_QUOTA_EXCEEDED
//! (KIP-599) · v6 topics by name or by id instead of a list of names (KIP-516)
//!
//! v2 changes only when throttling happens.

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The topics to delete. Each succeeds or fails independently.
    request DeleteTopicsRequest<'a> 20, 1..=6, flexible 4 {
        /// The topics by name or id, from v6 on.
        topics: List<'a, DeleteTopicState<'a>> [6..],
        /// The topics by name, up to v5.
        topic_names: List<'a, &'a str> [..=5, ignorable],
        /// How long to wait until the topics are gone, milliseconds.
        timeout_ms: i32,
    }

    /// A topic to delete.
    struct DeleteTopicState<'a> {
        /// Null when deleted by id.
        name: Option<&'a str> [6..] = None,
        topic_id: Uuid [6..],
    }

    /// The result for each topic.
    response DeleteTopicsResponse<'a> 20, 1..=6, flexible 4 {
        throttle_time_ms: i32,
        responses: List<'a, DeletableTopicResult<'a>>,
    }

    /// The result for one topic.
    struct DeletableTopicResult<'a> {
        /// Null (v6) if the id is unknown, or the client may not see the name.
        name: Option<&'a str> [null 6..],
        topic_id: Uuid [6.., ignorable],
        error_code: i16,
        error_message: Option<&'a str> [5.., ignorable] = None,
    }
}
