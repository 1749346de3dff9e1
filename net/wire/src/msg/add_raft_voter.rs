//! AddRaftVoter (80), v0–1: adds a voter to the metadata quorum (KIP-853).
//!
//! v1 the response may come before the commit (KIP-1186)

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The voter to add.
    request AddRaftVoterRequest<'a> 80, 0..=1, flexible 0 {
        /// Must match the receiver's cluster id; null skips the check.
        cluster_id: Option<&'a str>,
        timeout_ms: i32,
        /// The node id of the new voter.
        voter_id: i32,
        /// The id of the new voter's metadata directory.
        voter_directory_id: Uuid,
        listeners: List<'a, Listener<'a>>,
        /// Whether the response waits for the commit, not only for the append.
        ack_when_committed: bool [1..] = true,
    }

    /// An endpoint of the new voter.
    struct Listener<'a> {
        name: &'a str,
        host: &'a str,
        port: u16,
    }

    /// Whether the voter was added.
    response AddRaftVoterResponse<'a> 80, 0..=1, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str> [ignorable],
    }
}
