//! UpdateRaftVoter (82), v0: a voter tells the leader its endpoints and versions (KIP-853).

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The voter that updates its own entry.
    request UpdateRaftVoterRequest<'a> 82, 0..=0, flexible 0 {
        /// Must match the receiver's cluster id; null skips the check.
        cluster_id: Option<&'a str>,
        current_leader_epoch: i32,
        /// The node id of the sending voter.
        voter_id: i32,
        /// The id of that voter's metadata directory.
        voter_directory_id: Uuid,
        listeners: List<'a, Listener<'a>>,
        kraft_version_feature: KRaftVersionFeature,
    }

    /// An endpoint of the voter.
    struct Listener<'a> {
        name: &'a str,
        host: &'a str,
        port: u16,
    }

    /// The range of `kraft.version` that the voter supports.
    struct KRaftVersionFeature {
        min_supported_version: i16,
        max_supported_version: i16,
    }

    /// Whether the voter was updated.
    response UpdateRaftVoterResponse<'a> 82, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        current_leader: CurrentLeader<'a> [tag 0],
    }

    /// The leader that the responding node knows.
    struct CurrentLeader<'a> {
        /// −1 for unknown.
        leader_id: i32 = -1,
        leader_epoch: i32 = -1,
        host: &'a str,
        port: i32,
    }
}
