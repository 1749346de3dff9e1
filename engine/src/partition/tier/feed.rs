//! Applies the records of `__remote_log_metadata` to the catalog, and saves it in `remote-segments.odradek`.
//!
//! After the [common header](crate::formats::own), that file has the metadata topic's id and the next offset to
//! read. Each segment follows as its id and the fields of its [record](crate::tier::record).

use std::io;

use futures_util::future::LocalBoxFuture;
use wire::plant::PlantedBug;
use wire::primitives::Uuid;

use super::{RemoteState, Stage};
use crate::ids::{LeaderEpoch, TopicId};
use crate::partition::Partition;
use crate::rt::Rt;
use crate::tier::catalog::{Catalog, Position};
use crate::tier::record::{MetadataRecord, RemoteSegment, SegmentState};

/// A replica's request for its records of the metadata topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subscription {
    /// Distinguishes this subscription from earlier ones of the partition, whose updates may still arrive.
    pub id: u64,
    /// Where to continue; `None` for the start of the topic.
    pub from: Option<Position>,
}

/// The next records of a [`Subscription`].
#[derive(Debug)]
pub struct CatalogUpdate {
    pub subscription: u64,
    /// Whether the records begin at the start of the topic, because the replica's position is gone.
    pub is_from_start: bool,
    pub records: Vec<MetadataRecord>,
    /// The position after the records.
    pub until: Position,
    /// Whether that is the end of the topic's partition.
    pub is_at_end: bool,
}

impl Partition {
    /// Loads the saved catalog and begins a subscription, unless the replica has one. `metadata_topic` is
    /// the id of that topic: a subscription ends with the topic that it has read.
    pub fn subscribe(
        &self,
        metadata_topic: Option<TopicId>,
    ) -> LocalBoxFuture<'_, Option<Subscription>> {
        Box::pin(async move {
            if !self.remote.is_loaded() {
                let saved = self.read_catalog().await;
                self.remote.state.borrow_mut().load(saved);
                self.remote.changed.wake_all();
            }
            self.remote.state.borrow_mut().subscribe(&self.cx.rt, metadata_topic)
        })
    }

    /// Forgets a subscription that could not begin.
    pub fn unsubscribe(&self) {
        self.remote.state.borrow_mut().subscription = None;
    }

    async fn read_catalog(&self) -> Option<(Catalog, Position)> {
        let path = self.log.site.path().join(FILE);
        let read = self.cx.rt.read_file_then(&path, FILE_MAX, |file| Catalog::decode(&file));
        let why = match read.await {
            Ok(Ok((_, position))) if self.cx.rt.planted(PlantedBug::ForgottenCatalog) => {
                return Some((Catalog::default(), position));
            }
            Ok(Ok(saved)) => return Some(saved),
            Ok(Err(error)) => error.to_string(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            Err(error) => error.to_string(),
        };
        tracing::warn!(path = %path.display(), "cannot use the saved list of remote segments, reading the metadata topic instead: {why}");
        None
    }

    /// Applies an update. Returns false if it is for another subscription, which should then end.
    pub fn update_catalog(&self, update: &CatalogUpdate) -> bool {
        if !self.remote.state.borrow_mut().apply(update) {
            return false;
        }
        // At once, or a reader would find a hole in a catalog that is current.
        self.relearn_remote_epochs();
        self.remote.changed.wake_all();
        self.wake_tier();
        true
    }

    /// Waits until the catalog has read the metadata topic up to `offset`. It may never, so use a timeout.
    pub async fn catalog_reaches(&self, offset: i64) {
        let has_reached = || {
            let state = self.remote.state.borrow();
            (state.is_current() && state.position.is_some_and(|it| it.next >= offset)).then_some(())
        };
        self.remote.changed.until(0, has_reached).await;
    }

    /// Waits until the catalog has a finished segment with `offset` whose id is not in `except`. It may never,
    /// so use a timeout. Returns `None` once the leader epoch is no longer `epoch`.
    pub async fn await_remote_segment(
        &self,
        epoch: LeaderEpoch,
        offset: i64,
        except: &[Uuid],
    ) -> Option<RemoteSegment> {
        let find = || {
            self.catalog(|catalog, _, _| {
                catalog.holding(offset).find(|it| !except.contains(&it.id))
            })
        };
        self.remote.changed.until_true(|| self.leader_epoch() != epoch || find().is_some()).await;
        find().filter(|_| self.leader_epoch() == epoch)
    }

    /// Writes the catalog's file, unless it is up to date. A failure only makes the next start slower.
    pub(in crate::partition) async fn save_catalog(&self) {
        let (bytes, position) = {
            let state = self.remote.state.borrow();
            match state.position.filter(|_| state.position != state.saved) {
                Some(position) => (state.catalog.encode(position), position),
                None => return,
            }
        };
        // A close must not write under the same temporary name at the same time.
        let _segments = self.log.segments.lock.lock().await;
        if self.check_open().is_err() {
            return;
        }
        let path = self.log.site.path().join(FILE);
        match self.cx.rt.replace_file(&path, &bytes).await {
            Ok(()) => self.remote.state.borrow_mut().saved = Some(position),
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "failed to save the list of remote segments");
            }
        }
    }
}

impl RemoteState {
    /// Continues from the catalog's file, if there is one.
    fn load(&mut self, saved: Option<(Catalog, Position)>) {
        if let Some((catalog, position)) = saved {
            (self.catalog, self.position, self.saved) = (catalog, Some(position), Some(position));
        }
        if self.stage == Stage::Unloaded {
            self.stage = Stage::Behind;
        }
    }

    fn subscribe(&mut self, rt: &Rt, metadata_topic: Option<TopicId>) -> Option<Subscription> {
        let is_outdated = match self.is_current() {
            true => self.position.map(|it| it.topic) != metadata_topic,
            false => self.subscribed_to.is_some() && self.subscribed_to != metadata_topic,
        };
        if is_outdated {
            self.stage = Stage::Behind;
        } else if self.subscription.is_some() {
            return None;
        }
        let id = rt.random_u64();
        (self.subscription, self.subscribed_to) = (Some(id), metadata_topic);
        Some(Subscription { id, from: self.position })
    }

    /// Returns false, and changes nothing, if `update` is for another subscription.
    fn apply(&mut self, update: &CatalogUpdate) -> bool {
        if self.subscription != Some(update.subscription) {
            return false;
        }
        if update.is_from_start {
            (self.catalog, self.stage, self.found_until) =
                (Catalog::default(), Stage::Behind, None);
        }
        for record in &update.records {
            if let MetadataRecord::Update { id, state: SegmentState::DeleteStarted, .. } = record {
                self.note_deletion(id.id);
            }
            self.catalog.apply(record);
        }
        self.position = Some(update.until);
        if update.is_at_end {
            self.stage = Stage::Current;
        }
        true
    }

    fn note_deletion(&mut self, id: Uuid) {
        self.has_no_deletions = false;
        if let Some(segment) = self.catalog.get(id)
            && segment.state == SegmentState::CopyFinished
        {
            self.deleted_until = self.deleted_until.max(segment.end.saturating_add(1));
        }
    }
}

const FILE: &str = crate::log::CATALOG_FILE;
/// Enough for some million segments.
const FILE_MAX: usize = 1 << 30;
