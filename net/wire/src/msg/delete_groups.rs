//! DeleteGroups (42), v0–3: deletes groups that have no members, and their offsets.
//!
//! v2 flexible · v3 error message
//!
//! v1 changes only when throttling happens.

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The groups to delete.
    request DeleteGroupsRequest<'a> 42, 0..=3, flexible 2 {
        groups_names: List<'a, &'a str>,
    }

    /// The result for each group.
    response DeleteGroupsResponse<'a> 42, 0..=3, flexible 2 {
        throttle_time_ms: i32,
        results: List<'a, DeletableGroupResult<'a>>,
    }

    /// The result for one group.
    struct DeletableGroupResult<'a> {
        group_id: &'a str,
        error_code: i16,
        error_message: Option<&'a str> [3.., ignorable] = None,
    }
}
