//! JoinCluster, v0, Odradek's own: a node that starts with `--join` finds the controllers, and gets
//! its id from the active one.

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The node that joins. A request without any address only looks up the controllers, and any
    /// node serves it.
    request JoinClusterRequest<'a> 21001, 0..=0, flexible 0 {
        /// Must match the receiver's cluster id; null skips the check.
        cluster_id: Option<&'a str>,
        /// The node's id; -1 if the controller is to choose one.
        node_id: i32 = -1,
        /// Whether the node has no metadata yet.
        is_new: bool,
        /// The advertised inter-broker address as `HOST:PORT`; null if the node is no broker.
        broker_address: Option<&'a str>,
        /// The advertised controller address as `HOST:PORT`; null if the node is no controller.
        controller_address: Option<&'a str>,
        /// The controller address of an empty node that wants to begin a cluster. Only an empty
        /// receiver reads it, and responds with an error message unless it would grant that.
        claim: Option<&'a str> [0.., tag 0, ignorable] = None,
        /// Whether the receiver is to grant the claim, and no other from then on.
        is_binding: bool [0.., tag 1, ignorable],
    }

    /// The cluster, and the node's id in it.
    response JoinClusterResponse<'a> 21001, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str> [ignorable],
        /// Empty if the caller lacks the permission.
        cluster_id: &'a str,
        /// The id that the node was given; -1 after a lookup or an error.
        node_id: i32 = -1,
        /// The controllers that the receiver knows, the active one first.
        controllers: List<'a, ControllerAddress<'a>>,
    }

    /// Where a controller listens.
    struct ControllerAddress<'a> {
        host: &'a str,
        port: u16,
    }
}
