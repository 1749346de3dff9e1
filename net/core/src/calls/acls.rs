//! The call that reports how far a starting node has loaded its ACLs.

use replication::image::Image;

/// Requests the state of the ACLs from core 0, which reads the metadata log.
pub struct GetAclState;

/// Which ACLs are available for authorization.
pub enum AclState {
    /// The metadata log has not been read yet.
    Unread,
    /// The ACLs come from this node's own copy of the metadata log. The quorum may have newer ones.
    InLog { image: Box<Image>, log: OwnLog },
    /// Every core has the ACLs that were committed when the node reached the quorum.
    Loaded,
}

/// How much of the cluster's past a starting node's metadata log has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OwnLog {
    /// It lacks at most what was written while the node was away.
    #[default]
    Kept,
    /// It was empty and has not caught up yet. Either the cluster is new, or the disk was wiped.
    Empty,
    /// It was damaged or missing, and has not caught up yet.
    Lost,
}
