//! The partitions of a ShareFetch or ShareAcknowledge request: what to do in each, and with what result.

use std::cell::Cell;
use std::sync::Arc;

use coordinator::share_partition::{AcknowledgeError, Acknowledgement, AcquireLimits};
use engine::ids::{CoreId, PartitionId, TopicId};
use lean::SortedMap;
use net_core::calls::share_partitions::{
    ShareCall, ShareLimits, ShareMember, ShareOutcome, SharePart, ShareSession, ShareStep,
};
use net_core::calls::{Failure, Parts};
use net_core::error_codes::ToErrorCode;
use replication::cores::PartitionKey;
use replication::image::Image;
use wire::error_code::ErrorCode;
use wire::primitives::Uuid;

use super::Cx;
use super::authz::{Operation, ResourceKind};
use super::leaders::Leaders;
use super::scatter::Scatter;

/// The partitions that a request concerns.
#[derive(Default)]
pub(super) struct Plan {
    pub slots: SortedMap<PartitionKey, Slot>,
    /// The runs of one acknowledge type in the request so far.
    runs: usize,
}

/// One partition.
#[derive(Default)]
pub(super) struct Slot {
    /// Whether the request names the partition. The response then lists it.
    pub(super) is_named: bool,
    /// The acknowledgements that have yet to be sent to the owner core.
    acknowledgements: Vec<Acknowledgement>,
    pub step: ShareStep,
    /// Set if the partition does not exist, or the client may not read it.
    rejection: Option<ErrorCode>,
    /// The owner core in the last round, if the request acquires records here.
    core: Option<CoreId>,
    pub outcome: ShareOutcome,
}

pub fn key_of(topic: Uuid, partition: i32) -> PartitionKey {
    PartitionKey { topic: TopicId(topic), partition: PartitionId(partition) }
}

impl Plan {
    /// Adds a partition that the request names, with its acknowledgement batches.
    pub(crate) fn name<'a>(
        &mut self,
        key: PartitionKey,
        mut batches: impl Iterator<Item = (i64, i64, &'a [u8])>,
        is_renewal: bool,
    ) {
        let slot = self.slots.entry(key).or_default();
        slot.is_named = true;
        let (list, runs) = (&mut slot.acknowledgements, &mut self.runs);
        let parsed = batches.try_for_each(|(first, last, types)| {
            *runs += types.chunk_by(|one, other| one == other).take(RUNS_MAX + 1).count();
            if *runs > RUNS_MAX {
                return Err(AcknowledgeError::TooManyRuns(RUNS_MAX));
            }
            Acknowledgement::parse(list, (first, last), types, is_renewal)
        });
        if let Err(error) = parsed {
            slot.outcome.acknowledge_error = Some(Failure::new(error.code(), error.to_string()));
        }
        if slot.outcome.acknowledge_error.is_some() {
            list.clear();
        }
    }

    /// Makes `step` follow the acknowledgements in these partitions.
    pub(crate) fn then(&mut self, keys: impl IntoIterator<Item = PartitionKey>, step: &ShareStep) {
        for key in keys {
            self.slots.entry(key).or_default().step = step.clone();
        }
    }

    /// Releases the member's locks, also in the partitions that the session has forgotten.
    pub(crate) fn close(&mut self, session: &ShareSession) {
        let keys = session.partitions.union(&session.forgotten).copied();
        self.then(keys, &ShareStep::Release(Vec::new()));
    }

    /// Rejects the acknowledgements and fetches of topics that do not exist or that the client may not read.
    pub(super) fn authorize(&mut self, cx: &Cx) {
        let image = cx.image();
        let mut last: Option<(TopicId, Option<ErrorCode>)> = None;
        for (key, slot) in &mut self.slots {
            if slot.acknowledgements.is_empty() && slot.step != ShareStep::Acquire {
                continue;
            }
            let check = || match image.topics().get(key.topic) {
                None => Some(ErrorCode::UNKNOWN_TOPIC_ID),
                Some(topic) if cx.allows(Operation::Read, ResourceKind::Topic, &topic.name) => None,
                Some(_) => Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
            };
            let known = last.filter(|(topic, _)| *topic == key.topic);
            let (_, rejection) = *last.insert(known.unwrap_or_else(|| (key.topic, check())));
            if let Some(code) = rejection {
                slot.fail(code);
                slot.rejection = rejection;
            }
        }
    }

    /// Sends one call to each owner core, or only to `only`. The limits are divided among the cores, and
    /// the partitions are served from `first` on. Returns the partition whose turn is next, if that has changed.
    pub(crate) async fn send(
        &mut self,
        cx: &Cx,
        member: &Arc<ShareMember>,
        (limits, first): (ShareLimits, Option<PartitionKey>),
        only: Option<CoreId>,
    ) -> Option<PartitionKey> {
        let mut slots: Vec<_> = self.slots.iter_mut().filter(|(_, slot)| slot.has_work()).collect();
        let turn = slots.partition_point(|(key, _)| Some(**key) < first);
        slots.rotate_left(turn);
        let mut scatter = Scatter::new();
        for (at, (key, slot)) in slots.iter_mut().enumerate() {
            slot.core = None;
            match cx.location(key.topic, key.partition.0) {
                Err(code) => slot.fail(code),
                Ok((key, location)) => {
                    slot.core = slot.fetches().then_some(location.core);
                    if only.is_none_or(|core| core == location.core) {
                        scatter.add(location.core, at, slot.take_part(key));
                    }
                }
            }
        }
        // With fewer records than cores, the last cores get none.
        let records = usize::try_from(limits.acquire.records).unwrap_or(0);
        let offered: Parts<CoreId> = scatter.cores().take(records).map(|(core, _)| core).collect();
        let (cores, called) = (scatter.cores().count(), Cell::new(0));
        let call = |parts: Parts<SharePart>| {
            let limits = divide(limits, called.replace(called.get() + 1), cores);
            ShareCall { member: Arc::clone(member), parts: parts.into_vec(), limits }
        };
        for (at, outcome) in scatter.call(cx, call).await {
            let slot = &mut *slots[at].1;
            let earlier = slot.outcome.acknowledge_error.take();
            slot.outcome = outcome.unwrap_or_else(|error| {
                let failure = Failure::bare(error.code());
                let acknowledge_error = slot.is_named.then(|| failure.clone());
                ShareOutcome { acknowledge_error, fetch_error: Some(failure), ..Default::default() }
            });
            slot.outcome.acknowledge_error = earlier.or(slot.outcome.acknowledge_error.take());
        }
        // The turn passes the partitions that had nothing and the first that was served, but none that had no chance.
        slots.iter().enumerate().find_map(|(at, (key, slot))| match offered.contains(&slot.core?) {
            true if slot.outcome.acquired.is_empty() => None,
            true => Some(*slots[(at + 1) % slots.len()].0),
            false => Some(**key),
        })
    }
}

impl Slot {
    /// Whether the request acquires records here.
    pub(super) fn fetches(&self) -> bool {
        self.step == ShareStep::Acquire && self.rejection.is_none()
    }

    /// The current leader and its epoch, if an error says that the leader has changed; else −1 for both.
    pub(crate) fn leader(
        &self,
        key: PartitionKey,
        image: &Image,
        leaders: &mut Leaders<'_>,
    ) -> (i32, i32) {
        let mut errors = self.outcome.fetch_error.iter().chain(&self.outcome.acknowledge_error);
        let has_moved = errors.any(|it| it.code == ErrorCode::NOT_LEADER_OR_FOLLOWER);
        let partition = has_moved.then(|| image.topics().partition(key.topic, key.partition));
        partition.flatten().map_or((-1, -1), |partition| leaders.name(partition))
    }

    fn has_work(&self) -> bool {
        let is_leaving = matches!(self.step, ShareStep::Forget | ShareStep::Release(_));
        is_leaving || self.fetches() || !self.acknowledgements.is_empty()
    }

    /// The work for the owner core. Only a fetch is repeated.
    fn take_part(&mut self, key: PartitionKey) -> SharePart {
        let then = if self.fetches() { ShareStep::Acquire } else { std::mem::take(&mut self.step) };
        SharePart { key, acknowledgements: std::mem::take(&mut self.acknowledgements), then }
    }

    fn fail(&mut self, code: ErrorCode) {
        if !std::mem::take(&mut self.acknowledgements).is_empty() {
            self.outcome.acknowledge_error = Some(Failure::bare(code));
        }
        if self.step == ShareStep::Acquire {
            self.outcome.fetch_error = Some(Failure::bare(code));
        }
    }
}

/// The part of the limits for the core with this index. The first cores get the remainder.
fn divide(limits: ShareLimits, index: usize, cores: usize) -> ShareLimits {
    let records = (limits.acquire.records + (cores - 1 - index) as i64) / cores as i64;
    let busy = cores.min(usize::try_from(limits.acquire.records).unwrap_or(0)).max(1);
    let acquire = AcquireLimits { records, ..limits.acquire };
    ShareLimits { acquire, max_bytes: limits.max_bytes / busy, ..limits }
}

/// A run of one acknowledge type can take one byte of a request, and takes 24 bytes of memory.
const RUNS_MAX: usize = 500_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_of_acknowledgements_are_limited_over_all_partitions() {
        let (mut plan, types) = (Plan::default(), [1_u8, 2].repeat(RUNS_MAX / 2));
        let last = i64::try_from(RUNS_MAX - 1).expect("it is small");
        for partition in 0..2 {
            let batches = std::iter::once((0, last, types.as_slice()));
            plan.name(key_of(Uuid::ZERO, partition), batches, false);
        }
        let slots = plan.slots.values();
        let outcomes =
            slots.map(|it| (it.acknowledgements.len(), it.outcome.acknowledge_error.is_some()));
        assert_eq!(outcomes.collect::<Vec<_>>(), [(RUNS_MAX, false), (0, true)]);
    }
}
