//! What an operator sees of a tiered partition.

use std::time::Duration;

use crate::ids::{LeaderEpoch, Offset};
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
    /// When the oldest of the waiting segments was closed, or the node started if that was later.
    pub waiting_since_ms: Option<i64>,
    /// What holds back the waiting segments although nothing fails.
    pub hold: Option<UploadHold>,
    /// Why uploads, deletions or a join fail, or what is wrong with the remote data.
    pub problem: Option<String>,
    /// Whether `problem` is that readers cannot get remote records.
    pub is_unreadable: bool,
}

/// Why the oldest closed segment is not uploaded yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UploadHold {
    /// `remote.copy.lag.ms` or `remote.copy.lag.bytes` delays the upload.
    Delay,
    /// The segment ends above the last stable offset.
    Unstable,
    /// The catalog has not reached the end of the metadata topic.
    Catalog,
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
            match self.config().remote_log_copy_disable || self.has_lost_tiering() {
                true => (0, 0, None),
                false => self.log.closed_backlog(self.first_to_upload()),
            };
        let unreadable = self.tier_alarm().or_else(|| self.hole_in_catalog());
        Some(TierStatus {
            local_start: self.local_start(),
            uploaded_end: self.uploaded_end(),
            remote_segments,
            remote_bytes,
            waiting_segments,
            waiting_bytes,
            waiting_since_ms,
            hold: waiting_since_ms.and_then(|since_ms| self.upload_hold(since_ms)),
            is_unreadable: unreadable.is_some(),
            problem: unreadable.or_else(|| self.tier_failure()),
        })
    }

    /// The time since the segment was closed stands in for the age of its records, which may need a read.
    fn upload_hold(&self, closed_ms: i64) -> Option<UploadHold> {
        if !self.catalog_is_current() {
            return Some(UploadHold::Catalog);
        }
        let segment = self.log.closed_segment(self.first_to_upload())?;
        let age_ms = self.cx.rt.wall_ms().saturating_sub(closed_ms).max(0);
        if self.config().delays_upload(age_ms, segment.bytes_behind()) {
            return Some(UploadHold::Delay);
        }
        (self.offsets().last_stable.0 < segment.offsets().end).then_some(UploadHold::Unstable)
    }

    /// The problem that a reader or the tier's task has met. Unlike the status, it costs no search.
    #[must_use]
    pub fn known_tier_problem(&self) -> Option<String> {
        self.is_tiered().then(|| self.tier_alarm().or_else(|| self.tier_failure()))?
    }

    fn tier_alarm(&self) -> Option<String> {
        if self.cx.tier().is_none() && self.log.log_start() < self.log.local_start() {
            return Some(NO_STORE.to_owned());
        }
        let (alarm, now) = (self.remote.alarm.borrow(), self.cx.rt.now());
        let (why, at) = alarm.as_ref().filter(|(_, at)| now.since(*at) < ALARM_SHOWN)?;
        Some(match now.since(*at).as_secs() {
            ..10 => why.clone(),
            age => format!("{why} (last seen {age} s ago, and reported for ten minutes)"),
        })
    }

    fn tier_failure(&self) -> Option<String> {
        if self.cx.tier().is_none() {
            return Some(NO_STORE.to_owned());
        }
        let state = self.remote.state.borrow();
        let of_join =
            state.join_failure.as_ref().filter(|(epoch, _)| *epoch == self.leader_epoch());
        of_join.map(|(_, why)| why).or(state.failure.as_ref()).cloned()
    }

    /// Describes the first offset of the log that neither this disk nor the catalog has.
    #[must_use]
    pub fn hole_in_catalog(&self) -> Option<String> {
        let (start, local_start) = (self.log.log_start(), self.log.local_start());
        let hole = self.catalog(|catalog, history, end| catalog.covered_until(start, history, end));
        (hole < local_start && self.is_tiered() && self.catalog_is_current()).then(|| {
            format!(
                "no remote segment has offset {hole}, and the local segments begin at {local_start}; \
                 run `odradek tier rebuild`, or if the objects are lost, delete the records before that offset"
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

    /// Records why the join in `epoch` fails, or that it has succeeded. A later epoch ends the failure
    /// too. Returns whether the join had not failed before.
    pub fn set_join_failure(&self, epoch: LeaderEpoch, failure: Option<String>) -> bool {
        let known = &mut self.remote.state.borrow_mut().join_failure;
        let before = std::mem::replace(known, failure.map(|why| (epoch, why)));
        before.is_none_or(|(failed_in, _)| failed_in != epoch)
    }

    /// Records why uploads or deletions do not advance, or that they do again. Returns whether that is a
    /// change between the two.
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
const ALARM_SHOWN: Duration = Duration::from_mins(10);
