//! The call that reports how far a starting node has loaded its ACLs.

use replication::image::Image;

/// Requests the state of the ACLs from core 0, which reads the metadata log.
pub(crate) struct GetAclState;

/// Which ACLs are available for authorization.
pub(crate) enum AclState {
    /// The metadata log has not been read yet.
    Unread,
    /// The metadata in this node's own log. The quorum may have newer ACLs.
    InLog {
        image: Box<Image>,
        /// Whether the log was set aside or gone, and is being fetched again.
        is_log_lost: bool,
    },
    /// Every core has the ACLs that were committed when the node reached the quorum.
    Loaded,
}
