//! Why a request to a coordinator is not served. Apart from the coordinators, so that Kafka's codes for it can
//! be chosen without knowing them.

/// Why a coordinator does not serve here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoHost {
    /// It will in a moment.
    #[error("the coordinator is being loaded")]
    Loading,
    /// Another core or node has it, or nobody.
    #[error("the coordinator is not here")]
    Elsewhere,
    /// This broker has lost its session and a follower, so it has probably been replaced.
    #[error("the coordinator is cut off from the cluster")]
    CutOff,
}
