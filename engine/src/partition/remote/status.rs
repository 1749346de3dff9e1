//! What an operator sees of a tiered partition.

use std::time::Duration;

use crate::ids::Offset;
use crate::partition::Partition;

/// A replica's state of tiered storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierStatus {
    pub local_start: Offset,
    /// The offset after the last uploaded record.
    pub uploaded_end: Option<Offset>,
    /// The finished segments of this log's history.
    pub remote_segments: usize,
    pub remote_bytes: u64,
    /// The closed segments that have records which the store lacks.
    pub waiting_segments: usize,
    pub waiting_bytes: u64,
    /// When the oldest of them was closed, or the node started if that was later.
    pub waiting_since_ms: Option<i64>,
    /// What keeps them waiting, or what is wrong with the remote data.
    pub problem: Option<String>,
}

impl Partition {
    /// `None` unless the topic is tiered.
    #[must_use]
    pub fn tier_status(&self) -> Option<TierStatus> {
        if !self.is_tiered() {
            return None;
        }
        let (remote_segments, remote_bytes) = self.catalog(|catalog, history, end| {
            let segments = catalog.in_history(history, end);
            segments.fold((0, 0), |(count, bytes), it| (count + 1, bytes + u64::from(it.size)))
        });
        let (waiting_segments, waiting_bytes, waiting_since_ms) =
            match self.config().remote_log_copy_disable {
                true => (0, 0, None),
                false => self.log.closed_backlog(self.first_to_upload()),
            };
        Some(TierStatus {
            local_start: self.local_start(),
            uploaded_end: self.uploaded_end(),
            remote_segments,
            remote_bytes,
            waiting_segments,
            waiting_bytes,
            waiting_since_ms,
            problem: self.tier_problem(),
        })
    }

    fn tier_problem(&self) -> Option<String> {
        if self.cx.tier().is_none() {
            return Some(NO_STORE.to_owned());
        }
        let (state, now) = (self.remote.state.borrow(), self.cx.rt.now());
        let alarm = self.remote.alarm.borrow();
        let alarm = alarm.as_ref().filter(|(_, at)| now.since(*at) < ALARM_SHOWN);
        let known = alarm.map(|(reason, _)| reason).or(state.failure.as_ref()).cloned();
        known.or_else(|| self.hole_in_catalog())
    }

    /// Describes the first offset of the log that neither this disk nor the catalog has.
    #[must_use]
    pub fn hole_in_catalog(&self) -> Option<String> {
        let (start, local_start) = (self.log.log_start(), self.log.local_start());
        let hole = self.catalog(|catalog, history, end| catalog.covered_until(start, history, end));
        (hole < local_start && self.is_tiered() && self.catalog_is_current()).then(|| {
            format!(
                "no remote segment has offset {hole}, and the local segments begin at {local_start}; \
                 see `odradek tier check`, or delete the records before that offset"
            )
        })
    }

    /// Raises an alarm about the partition's remote data. It is logged once while it repeats.
    pub fn note_tier_problem(&self, reason: &str) {
        let (mut alarm, now) = (self.remote.alarm.borrow_mut(), self.cx.rt.now());
        if alarm.as_ref().is_none_or(|(_, at)| now.since(*at) >= ALARM_SHOWN) {
            tracing::error!(partition = &*self.name(), "remote data cannot be served: {reason}");
        }
        *alarm = Some((reason.to_owned(), now));
    }

    /// Records why uploads, deletions or a join do not advance, or that they do again. Returns whether
    /// that is a change between the two.
    pub fn set_tier_failure(&self, failure: Option<String>) -> bool {
        let mut state = self.remote.state.borrow_mut();
        let is_change = state.failure.is_some() != failure.is_some();
        state.failure = failure;
        is_change
    }
}

const NO_STORE: &str = "the topic has remote.storage.enable=true, but this node has no store; give \
    it the same odradek.tier.url or rsm.config.* settings as the other nodes";
/// How long an alarm stays in the status after its last cause.
const ALARM_SHOWN: Duration = Duration::from_secs(600);
