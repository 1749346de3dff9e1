//! The call that reports how far a starting node has loaded its ACLs.

use replication::image::Image;

/// Requests the state of the ACLs from core 0, which reads the metadata log.
pub struct GetAclState;

/// Which ACLs are available for authorization.
pub enum AclState {
    /// The metadata log has not been read yet.
    Unread,
    /// The ACLs come from this node's own copy of the metadata log. The quorum may have newer ones.
    InLog {
        image: Box<Image>,
        /// Whether the metadata log was damaged or missing, and is being fetched again.
        is_log_lost: bool,
    },
    /// Every core has the ACLs that were committed when the node reached the quorum.
    Loaded,
}
