//! The moves that a plan consists of.

use std::collections::BTreeMap;

use crate::client::moves::{Reassignment, without};
use crate::client::partitions::TopicPartition;

/// One change of where a partition is stored or led.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Move {
    pub(crate) at: TopicPartition,
    /// The bytes to copy, for all new replicas together.
    pub(crate) bytes: u64,
    pub(crate) to: Target,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Target {
    /// Other replicas, or the same in another order. The first one is elected.
    Replicas { from: Vec<i32>, to: Vec<i32> },
    /// Another log directory of the same broker.
    Directory { broker: i32, path: String },
}

impl Move {
    /// The move that a reassignment in progress makes, of a partition with `bytes`.
    pub(crate) fn of(at: &TopicPartition, ongoing: &Reassignment, bytes: u64) -> Self {
        let to = Target::Replicas { from: ongoing.origin(), to: ongoing.target() };
        Self { at: at.clone(), bytes: bytes * ongoing.adding.len() as u64, to }
    }

    /// The brokers that write a copy.
    pub(crate) fn receivers(&self) -> Vec<i32> {
        match &self.to {
            Target::Replicas { from, to } => without(to, from),
            Target::Directory { broker, .. } => vec![*broker],
        }
    }

    /// Whether the move is one of these reassignments.
    pub(super) fn is_among(&self, ongoing: &BTreeMap<TopicPartition, Reassignment>) -> bool {
        let Target::Replicas { to, .. } = &self.to else { return false };
        ongoing.get(&self.at).is_some_and(|it| it.target() == *to)
    }
}
