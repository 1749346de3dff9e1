//! The calls to the cores that own share partitions, and the share sessions that connections keep.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use coordinator::share_partition::{
    Acknowledgement, AcquireLimits, AcquiredRange, Intervention, Members, OpenRange, SharePartition,
};
use engine::buf::Slice;
use engine::ids::LeaderEpoch;
use engine::rt::Instant;
use lean::SortedSet;
use replication::cores::PartitionKey;

use super::Failure;

/// A member of a share group in one of its sessions.
#[derive(Debug)]
pub struct ShareMember {
    pub group: Arc<str>,
    pub id: Arc<str>,
    /// Later sessions on this node have higher numbers.
    pub session: u64,
}

/// A share session. It lives in its connection, and ends with it.
#[derive(Debug)]
pub struct ShareSession {
    pub member: Arc<ShareMember>,
    /// The epoch that the next request must have.
    pub epoch: i32,
    pub partitions: SortedSet<PartitionKey>,
    /// Partitions that have left the session. The member may still hold locks in them.
    pub forgotten: SortedSet<PartitionKey>,
    /// The record bytes of the last response that had any.
    pub response_bytes: usize,
    /// When the member gets its next records, if it has found its byte quota exceeded since the last ones.
    pub withheld_until: Option<Instant>,
    /// The group's lock duration in milliseconds, and the metadata offset at which it was looked up.
    pub lock_timeout: Option<(i32, i64)>,
    pub turn: ShareTurn,
    pub _slot: SessionSlot,
}

/// Which partition of a session the next fetch serves first.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShareTurn {
    /// That partition, or else the next one in the order of the keys.
    pub first: Option<PartitionKey>,
    /// Whether records were held back for `min_bytes` on one core while another core filled the last response.
    pub has_passed_over: bool,
}

/// The number of share sessions on all cores of a node.
#[derive(Debug, Default)]
pub struct SessionCount(Arc<AtomicUsize>);

/// One session's part of the [`SessionCount`].
#[derive(Debug)]
pub struct SessionSlot(Arc<AtomicUsize>);

impl SessionCount {
    pub fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// Counts another session, unless there are `max` already.
    pub fn admit(&self, max: usize) -> Option<SessionSlot> {
        let one_more = |count| (count < max).then_some(count + 1);
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, one_more).ok()?;
        Some(SessionSlot(Arc::clone(&self.0)))
    }
}

impl Drop for SessionSlot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// One core's part of a ShareFetch or ShareAcknowledge request. It applies the acknowledgements, acquires
/// records, and responds once the acknowledgements are committed.
pub struct ShareCall {
    pub member: Arc<ShareMember>,
    /// Records are acquired in this order.
    pub parts: Vec<SharePart>,
    pub limits: ShareLimits,
}

/// What a [`ShareCall`] does in one partition.
pub struct SharePart {
    pub key: PartitionKey,
    pub acknowledgements: Vec<Acknowledgement>,
    pub then: ShareStep,
}

/// What follows a partition's acknowledgements.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ShareStep {
    #[default]
    Nothing,
    Acquire,
    /// The partition leaves the session. The member keeps its locks.
    Forget,
    /// The session ends, which releases the member's locks. These records were acquired but never sent.
    Release(Vec<AcquiredRange>),
}

/// The limits of a [`ShareCall`] over all its partitions.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShareLimits {
    pub acquire: AcquireLimits,
    /// Nothing is acquired while fewer bytes are available.
    pub min_bytes: usize,
    /// The first batch may exceed this.
    pub max_bytes: usize,
}

/// The result of a [`SharePart`].
#[derive(Debug, Default)]
pub struct ShareOutcome {
    pub acknowledge_error: Option<Failure>,
    pub fetch_error: Option<Failure>,
    /// Whole batches, which contain all of `acquired`.
    pub slices: Vec<Slice>,
    pub acquired: Vec<AcquiredRange>,
    /// The bytes that were available, if `min_bytes` has kept them from being acquired.
    pub withheld_bytes: usize,
}

/// Waits until a record of these partitions may be acquired, or the state of one has changed. It acquires
/// nothing.
pub struct ShareWait {
    pub group: Arc<str>,
    /// Each partition, and how many bytes must be available in it. With 0, any record ends the wait.
    pub keys: Vec<(PartitionKey, usize)>,
}

/// Lists the unfinished records of a share partition, after an optional change.
pub struct InspectSharePartition {
    pub group: Arc<str>,
    pub key: PartitionKey,
    pub change: Option<RangeChange>,
}

/// An operator's decision on the offsets `first..=last`.
#[derive(Clone, Copy, Debug)]
pub struct RangeChange {
    pub first: i64,
    pub last: i64,
    pub action: Intervention,
}

/// `None` if the group has never fetched from the partition.
pub type InspectedSharePartition = Result<Option<SharePartitionView>, Failure>;

/// A share partition as its leader has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharePartitionView {
    /// The lowest unfinished offset.
    pub start: i64,
    /// From this offset on no record has been delivered.
    pub end: i64,
    /// The number of records that the [`RangeChange`] has changed.
    pub changed: i64,
    /// Whether there are more ranges than those listed.
    pub is_truncated: bool,
    pub ranges: Vec<OpenRange>,
}

/// A share partition that moves to another core with its partition. All its changes are stored.
pub struct MovedSharePartition {
    pub group: Arc<str>,
    pub leader_epoch: LeaderEpoch,
    pub state_epoch: i32,
    pub state: SharePartition,
    pub members: Members,
}
