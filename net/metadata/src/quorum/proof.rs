//! Which records on this node's disks are proven to be of the cluster's history.
//!
//! A broker gets a record only after it has applied that record's leader epoch, and applies only metadata that
//! it has synced. So the part of its metadata log that the cluster has too proves each replica up to the leader
//! epoch that it gives the partition. Replicas with later records are [unproven](net_core::core::unproven).
//!
//! | what happened to the node's own log | what it proves |
//! |---|---|
//! | the leader has all of it, as after an ordinary restart | all records |
//! | the leader has truncated it | those of the epochs before that |
//! | the leader's snapshot has replaced it | none |
//! | it was missing or damaged, or is not that of the log directories | none, and the replicas are the last choice in an election |
//! | the cluster has since recovered its quorum, or elected such a replica | none, because the leader may have the other history |
//!
//! A log that was fetched again would prove too much at the next start. So the file `odradek-unproven` is written
//! before that, and stays until every replica is proven. The same holds for a log that gets the note of a recovery
//! or of such an election: the next start would take the note for one that the broker has handled. Every other log
//! grows too before the broker has looked at its replicas, so until then the file has the log's end at the start.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::Offset;
use engine::waiters::{FifoLock, Signal};
use net_core::core::Core;
use replication::controller::notes::Note;
use replication::cores::PartitionKey;
use replication::image::Image;
use replication::record::MetadataRecord;

use super::MetadataReplica;
use super::files::{failed, read_if_there};
use super::log::MetaLog;
use super::replay::ReplayedMetadata;
use super::room::WithoutRoom;
use crate::boot_error::BootError;
use crate::dirs::Dirs;

/// Why a node's metadata log does not prove its replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UnprovenReason {
    /// The log has grown beyond this offset since a start that has not yet looked at all replicas.
    Beyond(Offset),
    /// The log could not be compared with the cluster's. That also happens to nodes with sound disks.
    Uncompared,
    /// The log is lost, or belongs to other log directories. The node counts as one with a bad disk.
    Lost,
}

impl UnprovenReason {
    fn encode(self) -> Vec<u8> {
        match self {
            Self::Beyond(end) => end.0.to_string().into_bytes(),
            Self::Uncompared => Vec::new(),
            Self::Lost => b"L".to_vec(),
        }
    }

    /// Bytes that mean nothing else count as the greatest doubt.
    fn decode(bytes: &[u8]) -> Self {
        match str::from_utf8(bytes).map(str::parse) {
            Ok(Ok(end)) => Self::Beyond(Offset(end)),
            _ if bytes.is_empty() => Self::Uncompared,
            _ => Self::Lost,
        }
    }
}

/// What this node's metadata log proves.
#[derive(Default)]
pub(super) struct Proof {
    /// The metadata at the end of the proven part of the log, until the broker opens its logs.
    image: RefCell<Option<Image>>,
    /// The end of the records that an earlier process has written, and may have applied.
    pub(super) inherited_end: Cell<Offset>,
    /// Whether the file must still get `inherited_end` before the log grows.
    is_end_due: Cell<bool>,
    /// What the file says; `None` if there is none.
    stored: Cell<Option<UnprovenReason>>,
    /// The [`breaks`] that the broker has handled; `None` until it opens its logs.
    breaks: RefCell<Option<Breaks>>,
    /// The end of the last records that have a break. The file stays at least until they are applied.
    break_end: Cell<Offset>,
    /// Signals that there are unproven replicas.
    begun: Signal,
    /// Held while the file is removed, because `stored` is outdated meanwhile.
    removal: FifoLock,
}

type Breaks = [Option<String>; 2];

/// The notes that change whenever a leader may begin with records of another history than its followers.
const BREAKS: [Note; 2] = [Note::Recoveries, Note::UnprovenLeader];

fn breaks(image: &Image) -> Breaks {
    BREAKS.map(|note| note.value(image).map(str::to_owned))
}

/// Whether one of these records changes the [`breaks`].
pub(super) fn has_break(records: &[MetadataRecord]) -> bool {
    records.iter().any(|record| BREAKS.iter().any(|note| note.is_written_by(record)))
}

impl Proof {
    /// Judges the log as a start has found it, before anything is fetched.
    pub(super) async fn open(
        core: &Core,
        dirs: &Dirs,
        log: &MetaLog,
        replayed: &ReplayedMetadata,
    ) -> Result<Self, BootError> {
        let proof = Self { inherited_end: Cell::new(replayed.end()), ..Self::default() };
        if !core.node.config.roles().broker {
            return Ok(proof);
        }
        let found = read_if_there(&core.rt, &path(log), BYTES_MAX).await?;
        proof.stored.set(found.as_deref().map(UnprovenReason::decode));
        proof.is_end_due.set(found.is_none() && dirs.may_have_partitions());
        proof.image.replace(Some(match proof.stored.get() {
            None => replayed.loader.image().clone(),
            Some(UnprovenReason::Beyond(end)) => {
                let earlier =
                    ReplayedMetadata::from_log_until(&log.files, log.partition(), end).await;
                // A later snapshot proves nothing.
                let earlier = earlier.ok().filter(|it| it.end() <= end);
                earlier.map(|it| it.loader.image().clone()).unwrap_or_default()
            }
            Some(UnprovenReason::Uncompared | UnprovenReason::Lost) => Image::default(),
        }));
        if replayed.end() == Offset::ZERO
            && dirs.may_have_partitions()
            && !core.node.decides_alone()
        {
            logging::warn!(
                "this node has partitions but no metadata log, so nothing proves that their records are \
                 the cluster's; each replica is compared with its leader before it joins the ISR"
            );
            let stored = proof.store(log, UnprovenReason::Lost, WithoutRoom::Waits).await;
            stored.map_err(|error| failed(&path(log), &error))?;
        }
        Ok(proof)
    }

    async fn store(
        &self,
        log: &MetaLog,
        doubt: UnprovenReason,
        without_room: WithoutRoom,
    ) -> io::Result<()> {
        drop(self.removal.lock().await);
        if self.stored.get() < Some(doubt) {
            let (path, bytes) = (path(log), doubt.encode());
            log.room.write(without_room, || log.files.rt.replace_file(&path, &bytes)).await?;
            self.stored.set(Some(doubt));
        }
        Ok(())
    }

    fn lower_to(&self, image: Image) {
        if let Some(proven) = &mut *self.image.borrow_mut() {
            *proven = image;
        }
    }
}

fn path(log: &MetaLog) -> PathBuf {
    log.files.root().join(FILE)
}

impl MetadataReplica {
    fn proof(&self) -> &Proof {
        &self.follower_state.proof
    }

    /// Durably notes that the log is about to lose records that the broker may have applied.
    pub(super) async fn store_doubt(&self, doubt: UnprovenReason) -> Result<(), String> {
        self.store_on_broker(doubt, WithoutRoom::Waits).await
    }

    /// Durably notes the end of the inherited log, before the first records follow it. The log's volume may be older
    /// than that of the partitions, and after a crash the new records would seem to prove theirs.
    pub(super) async fn store_inherited_end(&self) {
        let proof = self.proof();
        if proof.is_end_due.take() && !self.core.node.decides_alone() {
            // A full disk must not keep the node from the metadata that lets it delete data.
            let doubt = UnprovenReason::Beyond(proof.inherited_end.get());
            drop(self.store_on_broker(doubt, WithoutRoom::Fails).await);
        }
    }

    /// Durably notes that the log is about to get records up to `end` that [have a break](has_break).
    pub(super) async fn store_break(
        &self,
        end: Offset,
        without_room: WithoutRoom,
    ) -> Result<(), String> {
        self.proof().break_end.set(end);
        let stored = self.store_on_broker(UnprovenReason::Uncompared, without_room).await;
        self.proof().begun.raise();
        stored
    }

    async fn store_on_broker(
        &self,
        doubt: UnprovenReason,
        without_room: WithoutRoom,
    ) -> Result<(), String> {
        if !self.core.node.config.roles().broker {
            return Ok(());
        }
        let stored = self.proof().store(&self.log, doubt, without_room).await;
        stored.map_err(|error| format!("cannot write {}: {error}", path(&self.log).display()))
    }

    /// Notes, before the broker registers, that its log directories are not those that the metadata knows.
    pub async fn doubt_directories(&self, doubt: UnprovenReason) -> Result<(), String> {
        self.proof().lower_to(Image::default());
        self.store_doubt(doubt).await
    }

    /// Notes that the log was truncated below the records of an earlier process.
    pub(super) async fn note_inherited_truncated(&self) {
        let proof = self.proof();
        proof.inherited_end.set(self.log.end());
        let proves_more = |it: &Image| it.provenance().end > self.log.end();
        if proof.image.borrow().as_ref().is_some_and(proves_more) {
            let replayed = ReplayedMetadata::from_log(&self.log.files, self.log.partition()).await;
            proof.lower_to(replayed.map(|it| it.loader.image().clone()).unwrap_or_default());
        }
    }

    /// Notes that the leader's snapshot has replaced the log and the image.
    pub(super) fn note_log_replaced(&self) {
        self.proof().inherited_end.set(Offset::ZERO);
        self.proof().lower_to(Image::default());
        if self.proof().breaks.borrow().is_some() {
            self.list_unproven(&Image::default());
        }
    }

    /// Lets a running broker doubt its replicas if the metadata that was just applied calls for that.
    pub(super) fn note_breaks(&self) {
        let has_changed = |handled: &Breaks| self.committed(|it| *handled != breaks(it.image()));
        if self.proof().breaks.borrow().as_ref().is_some_and(has_changed) {
            self.list_unproven(&Image::default());
        }
    }

    /// Lists the replicas with what is proven of them. The broker calls this before it opens its logs.
    pub fn begin_proofs(&self) {
        let proven = self.proof().image.take().unwrap_or_default();
        let is_unbroken = self.committed(|it| breaks(it.image()) == breaks(&proven));
        self.list_unproven(&if is_unbroken { proven } else { Image::default() });
    }

    /// Whether this node's unproven replicas are the last choice in an election.
    pub fn has_lost_proof(&self) -> bool {
        self.proof().stored.get() == Some(UnprovenReason::Lost)
    }

    fn list_unproven(&self, proven: &Image) {
        let (image, id) = (self.image(), self.core.node.id);
        // The only replica has nothing to be compared with, and the ISR has the leader's records.
        let own = image.topics().partitions_of(id).filter(|(.., it)| {
            it.replicas.len() > 1 && !(it.leader.is_some() && it.isr.contains(&id))
        });
        let replicas = own.map(|(topic, partition, _)| {
            let epoch = proven.topics().partition(topic.id, partition).map(|it| it.leader_epoch);
            (PartitionKey { topic: topic.id, partition }, epoch)
        });
        self.core.node.checks.unproven.extend(replicas, self.has_lost_proof());
        self.proof().breaks.replace(Some(breaks(&image)));
        self.proof().begun.raise();
    }

    /// Keeps the file in place while replicas are in doubt, and removes it when all are proven.
    pub(super) async fn keep_doubt_stored(self: Rc<Self>) {
        let (proof, unproven) = (self.proof(), &self.core.node.checks.unproven);
        loop {
            if unproven.is_empty() && proof.stored.get().is_none()
                || proof.breaks.borrow().is_none()
            {
                proof.begun.raised().await;
                continue;
            }
            self.core.rt.sleep(INTERVAL).await;
            if self.core.is_draining() || self.follower_state.ended.get() {
                return;
            }
            let updated = match proof.stored.get() {
                Some(_) if unproven.is_empty() => self.remove_doubt().await,
                None if unproven.is_in_doubt() => {
                    proof.store(&self.log, UnprovenReason::Uncompared, WithoutRoom::Waits).await
                }
                _ => Ok(()),
            };
            if let Err(error) = updated {
                logging::warn!(
                    "failed to update {}, will retry: {error}",
                    path(&self.log).display()
                );
                self.core.rt.sleep(RETRY_PAUSE).await;
            }
        }
    }

    async fn remove_doubt(&self) -> io::Result<()> {
        // A snapshot may be replacing the log, which needs the file again.
        let _turn = self.turn.lock().await;
        let _removal = self.proof().removal.lock().await;
        if !self.core.node.checks.unproven.is_empty()
            || self.applied.get() < self.proof().break_end.get()
        {
            return Ok(());
        }
        match self.core.rt.remove_file(&path(&self.log)).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => self.proof().stored.set(None),
        }
        self.core.rt.sync_dir(self.log.files.root()).await
    }
}

/// A marker that Kafka ignores.
const FILE: &str = "odradek-unproven";
const BYTES_MAX: usize = 64 << 10;
const INTERVAL: Duration = Duration::from_millis(200);
const RETRY_PAUSE: Duration = Duration::from_secs(60);
