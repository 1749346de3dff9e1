//! The way to a partition for every request that reads or checks its leader's state.
//!
//! A leader that was replaced without hearing of it has an old log. What it would report from there makes
//! consumers reset their position, and is fatal for idempotent producers. So a leader that has reason to
//! doubt gives only retriable errors. Coordinators do the same in `Host::check_serving`.

use std::cmp::Ordering;
use std::rc::Rc;

use engine::ids::LeaderEpoch;
use engine::partition::Partition;
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;

use super::BrokerCore;
use crate::core::deadlines::millis;
use crate::error_codes::Coded;

/// Who sends a request, and what it knows about the partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Access {
    /// The leader epoch in its metadata; −1 for any.
    pub(crate) current_epoch: LeaderEpoch,
    /// The leader epoch of records that it has read; −1 if it does not say.
    pub(crate) read_epoch: LeaderEpoch,
    /// A follower may serve it too.
    pub(crate) from_followers: bool,
    /// It fetches as a replica. That is how a leader learns that it is not cut off.
    pub(crate) is_replica: bool,
}

impl Access {
    /// A client that needs the leader, and names no epoch.
    pub(crate) const LEADER: Self = Self {
        current_epoch: LeaderEpoch::NONE,
        read_epoch: LeaderEpoch::NONE,
        from_followers: false,
        is_replica: false,
    };
}

/// The partition, if this broker may serve the request from it.
#[inline]
pub(crate) fn open(
    core: &BrokerCore,
    key: PartitionKey,
    access: Access,
) -> Result<Rc<Partition>, ErrorCode> {
    let partition = core.partitions.open(key).map_err(|error| error.code())?;
    if !partition.is_leader() && !access.from_followers {
        return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
    }
    let epoch = partition.leader_epoch();
    match access.current_epoch.cmp(&epoch) {
        _ if access.current_epoch == LeaderEpoch::NONE => {}
        Ordering::Less => return Err(ErrorCode::FENCED_LEADER_EPOCH),
        Ordering::Equal => {}
        Ordering::Greater => return Err(ErrorCode::UNKNOWN_LEADER_EPOCH),
    }
    if !access.is_replica {
        check_not_cut_off(core, key)?;
        if access.read_epoch > epoch && may_have_missed_an_epoch(core, key) {
            return Err(ErrorCode::UNKNOWN_LEADER_EPOCH);
        }
    }
    Ok(partition)
}

/// Fails for a leader that has lost both its session and a follower in the ISR. One that has lost only the
/// controllers goes on serving. An append needs no more than this, as it checks the role itself.
#[inline]
pub(crate) fn check_not_cut_off(core: &BrokerCore, key: PartitionKey) -> Result<(), ErrorCode> {
    match core.isr.is_cut_off(core, key) {
        true => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        false => Ok(()),
    }
}

/// A client has read records of a later epoch than this leader's. Either there is a new leader, or the
/// records were those of a deleted topic or another cluster, and the client must be told to reset. A leader
/// that keeps its session for a whole session timeout after the first such request knows that it is the latter.
#[cold]
fn may_have_missed_an_epoch(core: &BrokerCore, key: PartitionKey) -> bool {
    let has_other_replicas = core.isr.leader_epoch(key).is_some();
    if !has_other_replicas {
        return false;
    }
    let session = millis(core.node.config.broker_session_timeout_ms);
    let doubted_for = core.partitions.note_doubt(key, core.rt.now(), session);
    core.node.has_expired_session() || doubted_for <= session
}
