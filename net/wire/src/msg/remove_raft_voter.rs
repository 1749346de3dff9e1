//! RemoveRaftVoter (81), v0: removes a voter from the metadata quorum (KIP-853).

use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The voter to remove.
    request RemoveRaftVoterRequest<'a> 81, 0..=0, flexible 0 {
        /// Must match the receiver's cluster id; null skips the check.
        cluster_id: Option<&'a str>,
        /// The node id of the voter to remove.
        voter_id: i32,
        /// The id of that voter's metadata directory.
        voter_directory_id: Uuid,
    }

    /// Whether the voter was removed.
    response RemoveRaftVoterResponse<'a> 81, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str> [ignorable],
    }
}
