//! DeleteShareGroupOffsets (92), v0: deletes the state of topics from an empty share group.

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The topics to delete from the group.
    request DeleteShareGroupOffsetsRequest<'a> 92, 0..=0, flexible 0 {
        group_id: &'a str,
        topics: List<'a, DeleteShareGroupOffsetsRequestTopic<'a>>,
    }

    /// One topic of the request.
    struct DeleteShareGroupOffsetsRequestTopic<'a> {
        topic_name: &'a str,
    }

    /// The result for each topic.
    response DeleteShareGroupOffsetsResponse<'a> 92, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str> = None,
        responses: List<'a, DeleteShareGroupOffsetsResponseTopic<'a>>,
    }

    /// The result for one topic.
    struct DeleteShareGroupOffsetsResponseTopic<'a> {
        topic_name: &'a str,
        topic_id: Uuid,
        error_code: i16,
        error_message: Option<&'a str> = None,
    }
}
