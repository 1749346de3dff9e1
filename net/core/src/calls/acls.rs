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

/// How complete a starting node's own metadata log is, and therefore whether it may lack old ACLs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OwnLog {
    /// The log lacks at most the records that were written while the node was down.
    #[default]
    Kept,
    /// The log was empty and has not caught up yet. Either the cluster is new, or the disk was wiped.
    Empty,
    /// The log was damaged or missing, and has not caught up yet.
    Lost,
}
