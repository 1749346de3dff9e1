//! The fetch session cache of one core.
//!
//! Every core has its share of `max.incremental.fetch.session.cache.slots`. If all are taken, a new
//! session evicts one that has been idle for [`EVICTION`], or else a smaller one that is at least
//! that old. A follower's session may also evict a younger consumer session, but never the reverse.
//! The total number of partitions in a core's sessions is limited as well. A client without a
//! session lists every partition in each request.

use std::time::Duration;

use cold::{BTreeMap, BTreeSet};
use engine::ids::CoreId;
use engine::rt::Instant;

use crate::calls::Parts;
use crate::calls::sessions::{
    Cached, MovedSession, Opening, PartitionStatus, RequestedPartition, Resumed, Resuming,
    SessionError, TopicRef,
};

/// The fetch sessions of one core.
#[derive(Debug)]
pub struct Sessions {
    core: CoreId,
    cores: usize,
    slots: usize,
    by_id: BTreeMap<i32, Session>,
    /// Least recently used first.
    by_use: BTreeSet<(Instant, i32)>,
    /// Sessions that a consumer's new session may evict, least valuable first.
    for_consumers: BTreeSet<Value>,
    /// Sessions that a follower's new session may evict.
    for_replicas: BTreeSet<Value>,
    /// The total number of partitions in all sessions.
    partitions: usize,
}

/// A session's rank against eviction: followers above consumers, then by number of partitions. The
/// last field is the session id.
type Value = (bool, usize, i32);

#[derive(Debug)]
struct Session {
    of_replica: bool,
    by_id: bool,
    created: Instant,
    used: Instant,
    /// The session epoch that the next request must have.
    epoch: i32,
    /// Partitions in the order in which they are served. A partition that returned records goes to
    /// the end.
    order: BTreeMap<u64, Cached>,
    places: BTreeMap<(TopicRef, i32), u64>,
    next_place: u64,
    /// The number of partitions when the session was last used; part of its key in the eviction
    /// sets.
    weight: usize,
}

impl Sessions {
    /// An empty cache with this core's share of the node's slots.
    pub fn new(core: CoreId, cores: usize, slots_of_node: usize) -> Self {
        let more = usize::from(core.index() < slots_of_node % cores);
        Self {
            core,
            cores,
            slots: slots_of_node / cores + more,
            by_id: BTreeMap::new(),
            by_use: BTreeSet::new(),
            for_consumers: BTreeSet::new(),
            for_replicas: BTreeSet::new(),
            partitions: 0,
        }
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
        if parts.is_empty() || self.partitions + parts.len() > PARTITIONS_MAX {
            return None;
        }
        if self.by_id.len() >= self.slots && !self.evict(now, (of_replica, parts.len(), 0)) {
            return None;
        }
        let id = loop {
            let id = self.id(random());
            if id > 0 && !self.by_id.contains_key(&id) {
                break id;
            }
        };
        let mut session = Session::new(of_replica, by_id, now);
        for (requested, status) in parts {
            session.put(requested, Some(status));
        }
        self.by_id.insert(id, session);
        self.note(id, now);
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
        if self.partitions + changed.len() > PARTITIONS_MAX {
            self.close(id);
            return Err(SessionError::NotFound);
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
        session.epoch = next_epoch(session.epoch);
        let parts = session.order.values().map(|cached| cached.requested.clone()).collect();
        self.note(id, now);
        Ok(Resumed::Goes(parts))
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
        self.remove(id).is_some()
    }

    /// Whether this core holds the session.
    pub fn has(&self, id: i32) -> bool {
        self.by_id.contains_key(&id)
    }

    /// How many partitions a session from another core may have; 0 without a free slot. Such a session
    /// evicts none, because it can stay where it is.
    pub(crate) fn room(&self) -> usize {
        match self.by_id.len() < self.slots {
            true => PARTITIONS_MAX.saturating_sub(self.partitions),
            false => 0,
        }
    }

    /// Removes a session for another core, unless it has more than `room` partitions, or is not at `epoch`:
    /// a late request on an old connection must not take it from the new one.
    pub fn take(
        &mut self,
        id: i32,
        epoch: i32,
        room: usize,
    ) -> Result<Option<Box<MovedSession>>, SessionError> {
        if self.by_id.get(&id).is_some_and(|it| it.epoch != epoch || it.order.len() > room) {
            return Ok(None);
        }
        let Session { of_replica, by_id, created, epoch, order, .. } =
            self.remove(id).ok_or(SessionError::NotFound)?;
        let parts = order.into_values().collect();
        Ok(Some(Box::new(MovedSession { id, of_replica, by_id, created, epoch, parts })))
    }

    /// Adds a session from another core. If the room for it was taken meanwhile, it is evicted.
    pub fn adopt(&mut self, now: Instant, moved: MovedSession) {
        let MovedSession { id, of_replica, by_id, created, epoch, parts } = moved;
        if parts.len() > self.room() || self.has(id) {
            return;
        }
        let mut session = Session { epoch, ..Session::new(of_replica, by_id, created) };
        for cached in parts {
            session.append((cached.requested.topic.clone(), cached.requested.partition), cached);
        }
        self.by_id.insert(id, session);
        self.note(id, now);
    }

    fn remove(&mut self, id: i32) -> Option<Session> {
        let session = self.by_id.remove(&id)?;
        self.by_use.remove(&(session.used, id));
        self.unvalue(session.value(id));
        self.partitions -= session.weight;
        Some(session)
    }

    fn id(&self, random: u64) -> i32 {
        let cores = self.cores as u64;
        let turns = i32::MAX as u64 / cores;
        let id = random % turns * cores + self.core.index() as u64;
        i32::try_from(id).expect("below i32::MAX by construction")
    }

    /// Tries to evict a session to make room for `newcomer`. Returns whether it did.
    fn evict(&mut self, now: Instant, newcomer: Value) -> bool {
        let Some(&(used, oldest)) = self.by_use.first() else { return false };
        if now.since(used) > EVICTION {
            self.close(oldest);
            return true;
        }
        let candidates = if newcomer.0 { &self.for_replicas } else { &self.for_consumers };
        match candidates.first() {
            Some(&least) if least <= newcomer => {
                self.close(least.2);
                true
            }
            _ => false,
        }
    }

    /// Marks the session as used now, and updates its size in the eviction sets.
    fn note(&mut self, id: i32, now: Instant) {
        let session = self.by_id.get_mut(&id).expect("the caller checked that the session exists");
        self.by_use.remove(&(session.used, id));
        let before = session.value(id);
        self.partitions -= session.weight;
        session.used = now;
        session.weight = session.order.len();
        self.partitions += session.weight;
        let after = session.value(id);
        let settled = now.since(session.created) > EVICTION;
        self.by_use.insert((now, id));
        if before != after {
            self.unvalue(before);
        }
        if settled {
            self.for_consumers.insert(after);
        }
        if settled || !after.0 {
            self.for_replicas.insert(after);
        }
    }

    fn unvalue(&mut self, value: Value) {
        self.for_consumers.remove(&value);
        self.for_replicas.remove(&value);
    }
}

impl Session {
    fn new(of_replica: bool, by_id: bool, created: Instant) -> Self {
        Self {
            of_replica,
            by_id,
            created,
            used: created,
            epoch: 1,
            order: BTreeMap::new(),
            places: BTreeMap::new(),
            next_place: 0,
            weight: 0,
        }
    }

    fn value(&self, id: i32) -> Value {
        (self.of_replica, self.weight, id)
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

/// As in Kafka, a session that has been idle this long can be evicted by any new one, and a session
/// this old by a larger one.
const EVICTION: Duration = Duration::from_secs(120);
/// Limit on the partitions in all sessions of a core: about 32 MiB.
const PARTITIONS_MAX: usize = 200_000;

#[cfg(test)]
mod tests;
