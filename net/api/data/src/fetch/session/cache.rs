//! The fetch sessions that one core holds.
//!
//! Their slots belong to the node: [`FetchSlots`] decides which session may open, and which one gives way. A
//! client without a session lists every partition in each request.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::ids::{CoreId, LeaderEpoch};
use engine::rt::Instant;
use engine::waiters::Signal;
use lean::SortedMap;
use net_core::calls::Parts;
use net_core::calls::fetch_rest::{ReadyList, RestOffer};
use net_core::calls::fetch_watch::WatchId;
use net_core::calls::sessions::{
    CachedPartition, IncrementalFetch, MovedSession, NewSessionFetch, PartitionStatus,
    RequestedPartition, ResumedSession, SessionError, TopicRef,
};
use net_core::conn::memory::OWN_PARTITIONS;
use net_core::core::fetch_slots::{EvictedSession, FetchSlots, Slot};

use super::resting::Resting;
use crate::fetch::rest::Reader;

/// The fetch sessions of one core.
pub struct Sessions {
    core: CoreId,
    cores: usize,
    slots: Arc<FetchSlots>,
    /// Has another core close a session that a new one here has evicted.
    close_elsewhere: Box<dyn Fn(EvictedSession)>,
    by_id: SortedMap<i32, Session>,
    /// The partitions of smaller sessions never rest.
    rests_from: usize,
    /// The partitions that the last [`Sessions::settle`] has found quiet, with their indexes in its request.
    offers: Vec<(usize, RestOffer)>,
    /// How many ready lists this core has made.
    lists: u64,
}

/// The partitions of a request that may rest.
pub(crate) struct Quiet {
    pub(crate) list: Arc<ReadyList>,
    /// The offers, with their indexes in the request.
    pub(crate) offers: Vec<(usize, RestOffer)>,
    /// As in the [`Reader`] of the partitions that rest already.
    pub(crate) from_followers: bool,
    pub(crate) is_small: bool,
}

struct Session {
    /// What the node's slots were last told.
    slot: Slot,
    by_id: bool,
    /// The session epoch that the next request must have.
    epoch: i32,
    /// Partitions in the order in which they are served. A partition that returned records goes to
    /// the end. Those that rest are missing.
    order: SortedMap<u64, CachedPartition>,
    resting: Option<Box<Resting>>,
    places: SortedMap<(TopicRef, i32), u64>,
    next_place: u64,
    /// When a request last counted towards [`QUIET_REQUESTS`], and whether that is the present one.
    counted_at: Instant,
    is_counted: bool,
}

impl Sessions {
    /// An empty cache for one of `cores` cores.
    pub fn new(
        core: CoreId,
        cores: usize,
        slots: &Arc<FetchSlots>,
        close_elsewhere: Box<dyn Fn(EvictedSession)>,
    ) -> Self {
        let (slots, by_id, offers) = (Arc::clone(slots), SortedMap::new(), Vec::new());
        Self {
            core,
            cores,
            slots,
            close_elsewhere,
            by_id,
            rests_from: usize::MAX,
            offers,
            lists: 0,
        }
    }

    /// Lets the idle partitions of sessions with at least so many `partitions` rest.
    pub(super) fn with_rests_from(self, partitions: usize) -> Self {
        Self { rests_from: partitions, ..self }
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
        opening: NewSessionFetch,
        mut random: impl FnMut() -> u64,
    ) -> Option<i32> {
        let NewSessionFetch { of_replica, by_id, parts } = opening;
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
    /// fetch. Resting partitions wake unless the request `continues` their reader.
    pub(crate) fn resume(
        &mut self,
        now: Instant,
        resuming: IncrementalFetch,
        continues: impl FnOnce(&Reader) -> bool,
    ) -> Result<ResumedSession, SessionError> {
        let IncrementalFetch { id, epoch, by_id, changed, forgotten } = resuming;
        let session = self.by_id.get_mut(&id).ok_or(SessionError::NotFound)?;
        if session.epoch != epoch {
            return Err(SessionError::Epoch { current: session.epoch });
        }
        if session.by_id != by_id {
            return Err(SessionError::TopicIds);
        }
        if session.resting.as_ref().is_some_and(|resting| !continues(&resting.reader)) {
            session.wake_all();
        }
        for requested in changed {
            session.put(requested, None);
        }
        for place in &forgotten {
            session.forget(place);
        }
        if session.places.is_empty() {
            self.close(id);
            return Ok(ResumedSession::Ended);
        }
        let Slot { partitions, used, .. } = session.slot;
        if partitions != session.places.len() || now.since(used) >= UPDATE_INTERVAL {
            session.slot = Slot { partitions: session.places.len(), used: now, ..session.slot };
            if !self.slots.update(id, session.slot) {
                self.by_id.remove(&id);
                return Err(SessionError::NotFound);
            }
        }
        session.epoch = next_epoch(session.epoch);
        session.is_counted = now.since(session.counted_at) >= QUIET_INTERVAL;
        if session.is_counted {
            session.counted_at = now;
        }
        let has_resting = session.resting.is_some() && session.begin_request();
        let requested = session.order.values().map(|cached| cached.requested.clone()).collect();
        Ok(ResumedSession::Goes { requested, has_resting })
    }

    /// The signal that a resting partition of the session has changed.
    pub(crate) fn woken(&self, id: i32) -> Option<Rc<Signal>> {
        Some(Rc::clone(&self.by_id.get(&id)?.resting.as_ref()?.woken))
    }

    /// Raises that signal.
    pub(crate) fn signal(&self, id: i32) {
        self.woken(id).inspect(|signal| signal.raise());
    }

    /// Adds the partitions that have woken to the request at `epoch`, behind its others, and returns them. Returns
    /// `None` if the session has ended or has gone on without that request.
    pub(crate) fn add_woken(&mut self, id: i32, epoch: i32) -> Option<Vec<RequestedPartition>> {
        let session = self.by_id.get_mut(&id).filter(|it| it.epoch == next_epoch(epoch))?;
        let first = session.next_place;
        session.append_woken();
        Some(session.order.range(first..).map(|(_, cached)| cached.requested.clone()).collect())
    }

    /// Whether the last [`Sessions::settle`] has found partitions that may rest.
    pub(crate) fn has_offers(&self) -> bool {
        !self.offers.is_empty()
    }

    /// Those partitions, which are of session `id`.
    pub(crate) fn take_offers(
        &mut self,
        id: i32,
        reader: impl FnOnce() -> Reader,
    ) -> Option<Quiet> {
        let session = self.by_id.get_mut(&id)?;
        let is_small = session.places.len() <= OWN_PARTITIONS;
        let resting = session.resting.get_or_insert_with(|| {
            self.lists += 1;
            Box::new(Resting::new(WatchId { core: self.core, number: self.lists }, id, reader()))
        });
        let (list, from_followers) = (Arc::clone(&resting.list), resting.reader.from_followers);
        Some(Quiet { list, offers: std::mem::take(&mut self.offers), from_followers, is_small })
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
        self.offers.clear();
        if session.places.len() >= self.rests_from {
            session.find_quiet(epoch, &news, &mut self.offers);
        }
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
        let mut session = self.by_id.remove(&id).ok_or(SessionError::NotFound)?;
        session.wake_all();
        let Session { slot: Slot { of_replica, created, .. }, by_id, epoch, order, .. } = session;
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
        let (order, places) = (SortedMap::new(), SortedMap::new());
        Self {
            slot,
            by_id,
            epoch: 1,
            order,
            resting: None,
            places,
            next_place: 0,
            counted_at: slot.used,
            is_counted: false,
        }
    }

    /// Adds a partition, or changes its parameters.
    fn put(&mut self, requested: RequestedPartition, status: Option<PartitionStatus>) {
        let key = (requested.topic.clone(), requested.partition);
        if let Some(place) = self.places.get(&key) {
            if let Some(resting) = &mut self.resting {
                self.order.extend(resting.partitions.remove(place).map(|cached| (*place, cached)));
            }
            let cached = self.order.get_mut(place).expect("a partition rests or is in `order`");
            let before = std::mem::replace(&mut cached.requested.want, requested.want);
            (cached.quiet_requests, cached.offered_at) = (0, -i32::from(cached.offered_at != 0));
            // A follower ignores a response of the previous leader epoch, so it may lack the high watermark
            // that was last sent. If the partition is idle, no later response would repeat it.
            if self.slot.of_replica && before.epoch != requested.want.epoch {
                cached.high_watermark = -1;
            }
            // Followers may serve a consumer once it has all leader epochs.
            if before.epoch == LeaderEpoch::NONE && requested.want.epoch != LeaderEpoch::NONE {
                self.wake_all();
            }
            return;
        }
        let (high_watermark, log_start) = match status {
            Some(status) if !status.failed => (status.high_watermark, status.log_start),
            _ => (-1, -1),
        };
        self.append(
            key,
            CachedPartition {
                requested,
                high_watermark,
                log_start,
                quiet_requests: 0,
                offered_at: 0,
            },
        );
    }

    fn append(&mut self, key: (TopicRef, i32), cached: CachedPartition) {
        self.places.insert(key, self.next_place);
        self.order.insert(self.next_place, cached);
        self.next_place += 1;
    }

    fn forget(&mut self, key: &(TopicRef, i32)) {
        let Some(place) = self.places.remove(key) else { return };
        // Only the end of the ready list keeps an owner core from repeating a follower's offsets.
        if self.order.get(&place).is_none_or(|cached| cached.offered_at != 0) {
            self.wake_all();
        }
        self.order.remove(&place);
    }

    /// Updates which partitions rest, before a request. Returns whether any does.
    fn begin_request(&mut self) -> bool {
        self.append_woken();
        self.resting.as_mut().is_some_and(|resting| {
            resting.begin_request(&mut self.order);
            !resting.partitions.is_empty()
        })
    }

    fn append_woken(&mut self) {
        let woken = self.resting.as_mut().map(|resting| resting.take_woken(&mut self.order));
        for cached in woken.into_iter().flatten() {
            let key = (cached.requested.topic.clone(), cached.requested.partition);
            self.append(key, CachedPartition { quiet_requests: 0, offered_at: 0, ..cached });
        }
    }

    #[cold]
    fn wake_all(&mut self) {
        let Some(mut resting) = self.resting.take() else { return };
        self.order.extend(std::mem::take(&mut resting.partitions));
        for cached in self.order.values_mut() {
            (cached.quiet_requests, cached.offered_at) = (0, 0);
        }
    }

    /// Adds the partitions to `offers` that have had no `news` for long enough.
    fn find_quiet(&mut self, epoch: i32, news: &[bool], offers: &mut Vec<(usize, RestOffer)>) {
        for (slot, ((place, cached), has_news)) in self.order.iter_mut().zip(news).enumerate() {
            if *has_news {
                (cached.quiet_requests, cached.offered_at) = (0, 0);
            } else if cached.quiet_requests < QUIET_REQUESTS {
                cached.quiet_requests += u8::from(self.is_counted);
            } else if offers.len() < OFFERS_MAX {
                (cached.quiet_requests, cached.offered_at) = (0, epoch);
                let CachedPartition { high_watermark, log_start, .. } = *cached;
                offers.push((slot, RestOffer { place: *place, epoch, high_watermark, log_start }));
            }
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
fn update_status(cached: &mut CachedPartition, status: PartitionStatus) -> bool {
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

/// A partition is offered a rest after so many requests without news, which cost about as much as the rest.
const QUIET_REQUESTS: u8 = 8;
/// Requests that follow each other more closely count as one. A rest costs messages between cores, which a
/// partition with several records a second would pay for each of them.
const QUIET_INTERVAL: Duration = Duration::from_millis(125);
/// The offers of one request. An owner core checks them in one step.
const OFFERS_MAX: usize = 1_024;
/// How often the node's slots learn that a session is still in use.
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
