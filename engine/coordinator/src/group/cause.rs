//! Why a rebalance began, for the node's events.

use std::fmt;
use std::rc::Rc;

/// A rebalance that has begun.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rebalance {
    pub group: Rc<str>,
    pub cause: RebalanceCause,
}

/// What made a group rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RebalanceCause {
    Joined,
    Rejoined,
    MemberChanged,
    Left,
    SessionTimeout,
    RebalanceTimeout,
    TopicsChanged,
    TooLarge,
    AssignmentNotStored,
    ProtocolChanged,
    Loaded,
}

impl RebalanceCause {
    /// Whether a member or the coordinator has failed.
    #[must_use]
    pub fn is_failure(self) -> bool {
        matches!(self, Self::SessionTimeout | Self::RebalanceTimeout | Self::AssignmentNotStored)
    }
}

impl fmt::Display for RebalanceCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Joined => "a member joined",
            Self::Rejoined => "a member joined again",
            Self::MemberChanged => "a member changed its subscription or settings",
            Self::Left => "a member left",
            Self::SessionTimeout => "a member sent no heartbeat within its session timeout",
            Self::RebalanceTimeout => "a member did not finish a rebalance within its timeout",
            Self::TopicsChanged => "its topics or their partitions changed",
            Self::TooLarge => "it has more members than group.max.size allows",
            Self::AssignmentNotStored => "its assignment could not be stored",
            Self::ProtocolChanged => "it returned to the classic protocol",
            Self::Loaded => "a new coordinator found its state incomplete",
        })
    }
}
