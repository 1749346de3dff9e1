//! The fetch sessions that one core holds.
//!
//! Their slots belong to the node: [`FetchSlots`] decides which session may open, and which one gives way. A
//! client without a session lists every partition in each request.

use std::sync::Arc;
use std::time::Duration;

use cold::BTreeMap;
use engine::ids::CoreId;
use engine::rt::Instant;

use crate::calls::Parts;
use crate::calls::sessions::{
    Cached, MovedSession, Opening, PartitionStatus, RequestedPartition, Resumed, Resuming,
    SessionError, TopicRef,
};
use crate::core::fetch_slots::{Evicted, FetchSlots, Slot};

/// The fetch sessions of one core.
pub struct Sessions {
    core: CoreId,
    cores: usize,
    slots: Arc<FetchSlots>,
    /// Has another core close a session that a new one here has evicted.
    close_elsewhere: Box<dyn Fn(Evicted)>,
    by_id: BTreeMap<i32, Session>,
}

struct Session {
    /// What the node's slots were last told.
    slot: Slot,
    by_id: bool,
    /// The session epoch that the next request must have.
    epoch: i32,
    /// Partitions in the order in which they are served. A partition that returned records goes to
    /// the end.
    order: BTreeMap<u64, Cached>,
    places: BTreeMap<(TopicRef, i32), u64>,
    next_place: u64,
}

impl Sessions {
    /// An empty cache for one of `cores` cores.
    pub fn new(
        core: CoreId,
        cores: usize,
        slots: &Arc<FetchSlots>,
        close_elsewhere: Box<dyn Fn(Evicted)>,
    ) -> Self {
        Self { core, cores, slots: Arc::clone(slots), close_elsewhere, by_id: BTreeMap::new() }
    }

    /// The number of sessions.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Opens a session for a full fetch that has been served. Returns its id, or `None` if there is
    /// no room.
    pub fn open(
        &mut self,
        now: Instant,
        opening: Opening,
        mut random: impl FnMut() -> u64,
    ) -> Option<i32> {
        let Opening { of_replica, by_id, parts } = opening;
        if parts.is_empty() {
            return None;
        }
        let (holder, partitions, mut evicted) = (self.core, parts.len(), Vec::new());
        let slot = Slot { holder, of_replica, partitions, created: now, used: now };
        let id = self.slots.open(slot, &mut || self.id(random()), &mut evicted);
        for (holder, id) in evicted {
            match holder == self.core {
                true => drop(self.by_id.remove(&id)),
                false => (self.close_elsewhere)((holder, id)),
            }
        }
        let (id, mut session) = (id?, Session::new(slot, by_id));
        for (requested, status) in parts {
            session.put(requested, Some(status));
        }
        self.by_id.insert(id, session);
        Some(id)
    }

    /// Applies an incremental request's changes to its session, and returns the partitions to
    /// fetch.
    pub(crate) fn resume(
        &mut self,
        now: Instant,
        resuming: Resuming,
    ) -> Result<Resumed, SessionError> {
        let Resuming { id, epoch, by_id, changed, forgotten } = resuming;
        let session = self.by_id.get_mut(&id).ok_or(SessionError::NotFound)?;
        if session.epoch != epoch {
            return Err(SessionError::Epoch { current: session.epoch });
        }
        if session.by_id != by_id {
            return Err(SessionError::TopicIds);
        }
        for requested in changed {
            session.put(requested, None);
        }
        for place in &forgotten {
            session.forget(place);
        }
        if session.order.is_empty() {
            self.close(id);
            return Ok(Resumed::Ended);
        }
        let Slot { partitions, used, .. } = session.slot;
        if partitions != session.order.len() || now.since(used) >= UPDATE_INTERVAL {
            session.slot = Slot { partitions: session.order.len(), used: now, ..session.slot };
            if !self.slots.update(id, session.slot) {
                self.by_id.remove(&id);
                return Err(SessionError::NotFound);
            }
        }
        session.epoch = next_epoch(session.epoch);
        Ok(Resumed::Goes(session.order.values().map(|cached| cached.requested.clone()).collect()))
    }

    /// Records the results of the request at `epoch`, given in the partition order that `resume`
    /// returned. Returns for each partition whether the response must include it.
    pub fn settle(
        &mut self,
        id: i32,
        epoch: i32,
        status: &[PartitionStatus],
    ) -> Result<Parts<bool>, SessionError> {
        let session = self.by_id.get_mut(&id).ok_or(SessionError::NotFound)?;
        if session.epoch != next_epoch(epoch) || session.order.len() != status.len() {
            return Err(SessionError::Epoch { current: session.epoch });
        }
        let results = session.order.values_mut().zip(status);
        let mut news = Parts::with_capacity(status.len());
        news.extend(results.map(|(cached, status)| update_status(cached, *status)));
        // If all partitions have records, or none, the order stays.
        if !status.is_sorted_by_key(|status| status.records) {
            session.serve_last(status);
        }
        Ok(news)
    }

    /// Closes a session. Returns whether it existed.
    pub fn close(&mut self, id: i32) -> bool {
        self.by_id.remove(&id).inspect(|_| self.slots.close(id)).is_some()
    }

    /// Whether this core holds the session.
    pub fn has(&self, id: i32) -> bool {
        self.by_id.contains_key(&id)
    }

    /// Removes a session for another core, unless it is not at `epoch`: a late request on an old connection must
    /// not take it from the new one. The session keeps its slot.
    pub fn take(&mut self, id: i32, epoch: i32) -> Result<Option<Box<MovedSession>>, SessionError> {
        if self.by_id.get(&id).is_some_and(|it| it.epoch != epoch) {
            return Ok(None);
        }
        let Session { slot: Slot { of_replica, created, .. }, by_id, epoch, order, .. } =
            self.by_id.remove(&id).ok_or(SessionError::NotFound)?;
        let parts = order.into_values().collect();
        Ok(Some(Box::new(MovedSession { id, of_replica, by_id, created, epoch, parts })))
    }

    /// Adds a session from another core, unless it was evicted meanwhile.
    pub fn adopt(&mut self, now: Instant, moved: MovedSession) {
        let MovedSession { id, of_replica, by_id, created, epoch, parts } = moved;
        let slot =
            Slot { holder: self.core, of_replica, partitions: parts.len(), created, used: now };
        if !self.slots.update(id, slot) {
            return;
        }
        let mut session = Session { epoch, ..Session::new(slot, by_id) };
        for cached in parts {
            session.append((cached.requested.topic.clone(), cached.requested.partition), cached);
        }
        self.by_id.insert(id, session);
    }

    fn id(&self, random: u64) -> i32 {
        let cores = self.cores as u64;
        let turns = i32::MAX as u64 / cores;
        let id = random % turns * cores + self.core.index() as u64;
        i32::try_from(id).expect("below i32::MAX by construction")
    }
}

impl Session {
    fn new(slot: Slot, by_id: bool) -> Self {
        let (order, places) = (BTreeMap::new(), BTreeMap::new());
        Self { slot, by_id, epoch: 1, order, places, next_place: 0 }
    }

    /// Adds a partition, or changes its parameters.
    fn put(&mut self, requested: RequestedPartition, status: Option<PartitionStatus>) {
        let key = (requested.topic.clone(), requested.partition);
        if let Some(place) = self.places.get(&key) {
            let cached = self.order.get_mut(place).expect("every entry of `places` is in `order`");
            cached.requested.want = requested.want;
            return;
        }
        let (high_watermark, log_start) = match status {
            Some(status) if !status.failed => (status.high_watermark, status.log_start),
            _ => (-1, -1),
        };
        self.append(key, Cached { requested, high_watermark, log_start });
    }

    fn append(&mut self, key: (TopicRef, i32), cached: Cached) {
        self.places.insert(key, self.next_place);
        self.order.insert(self.next_place, cached);
        self.next_place += 1;
    }

    fn forget(&mut self, key: &(TopicRef, i32)) {
        if let Some(place) = self.places.remove(key) {
            self.order.remove(&place);
        }
    }

    /// Moves the partitions that returned records to the end.
    fn serve_last(&mut self, status: &[PartitionStatus]) {
        let served = self.order.keys().zip(status).filter(|(_, status)| status.records);
        let places: Parts<u64> = served.map(|(place, _)| *place).collect();
        for place in places {
            let cached = self.order.remove(&place).expect("it was there just now");
            let key = (cached.requested.topic.clone(), cached.requested.partition);
            self.append(key, cached);
        }
    }
}

/// Records the fetch result of a partition. Returns whether the response must include it.
fn update_status(cached: &mut Cached, status: PartitionStatus) -> bool {
    let news = status.records
        || status.urgent
        || status.failed
        || cached.high_watermark != status.high_watermark
        || cached.log_start != status.log_start;
    // After an error, −1 makes the next response include the partition again.
    cached.high_watermark = if status.failed { -1 } else { status.high_watermark };
    cached.log_start = status.log_start;
    news
}

/// The epoch after `epoch`: never 0, which opens a session, nor −1, which ends one.
fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

/// How often the node's slots learn that a session is still in use.
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
