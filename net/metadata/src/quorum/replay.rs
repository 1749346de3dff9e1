//! Replays the metadata log: its newest snapshot, then the batches after it.
//!
//! The first replay reads the files before anything is changed, so that an unusable log is rejected
//! early. If recovery then ends the log at another offset, the open log is replayed again.

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::rc::Rc;

use engine::batch::header::{BatchError, BatchView, Batches, HEADER_BYTES, is_zero_header};
use engine::error::{LogError, ReadError};
use engine::ids::{LeaderEpoch, Offset, TopicId};
use engine::partition::{Partition, ReadBound, ReadSpec};
use engine::rt::OpenMode;
use lean::{SortedMap, SortedSet};
use net_core::calls::acls::OwnLog;
use replication::image::{Image, Loader};
use replication::quorum::snapshot::SnapshotId;
use replication::quorum::{Loss, RecoveredState, format};
use replication::record::{self, Content, MetadataRecord, OpenError};

use super::files::{MetaFiles, failed};
use crate::boot_error::BootError;

/// The result of the startup check of the metadata.
pub struct CheckedMetadata {
    /// The replayed metadata; `None` for a new cluster, or if the log must be replayed when it is opened.
    pub replayed: Option<ReplayedMetadata>,
    /// Level of `kraft.version`.
    pub kraft_version: i16,
    /// Whether this node is the quorum's only voter, or begins a cluster as one.
    pub is_alone: bool,
    /// Below this offset, an invalid batch is damage rather than a torn write from a crash.
    pub synced: Offset,
}

/// How much of the files is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scan {
    /// The newest snapshot and the log after it. For the only voter, which has no peer to repair from, and so
    /// checks only what it needs to start.
    Needed,
    /// The newest snapshot and the log after it, with the stricter checks of a node that can
    /// refetch the log.
    SinceSnapshot,
    /// Also the older log, which only other nodes would read. Damage there is not an error: see
    /// [`ReplayedMetadata::old_damage`].
    Everything,
}

/// Topics that the log deletes, by name.
pub type RemovedTopics = SortedMap<String, SortedSet<TopicId>>;

/// The result of a replay.
#[derive(Clone)]
pub struct ReplayedMetadata {
    pub(crate) loader: Loader,
    /// The state at the newest snapshot: all that is known to be committed before the leader reports its high
    /// watermark.
    pub committed: Loader,
    /// The recovered quorum state. Its log end is the replay's position.
    pub quorum: RecoveredState,
    /// End of the newest snapshot.
    pub(crate) snapshot_end: Offset,
    /// Bytes of the log after the newest snapshot.
    pub(crate) bytes_since: u64,
    /// Topics that the log deletes, by name.
    pub removed: RemovedTopics,
    /// The end offset of each epoch, for the batches read from the files.
    pub(crate) epoch_ends: SortedMap<i32, Offset>,
    /// Damage below the newest snapshot. That part of the log must not be served.
    pub(crate) old_damage: Option<String>,
}

impl ReplayedMetadata {
    /// The timestamp of the newest record that a running node has written.
    pub fn newest_record_ms(&self) -> Option<i64> {
        let written_ms = self.loader.image().provenance().timestamp_ms;
        (written_ms > 0 && !self.is_only_formatted()).then_some(written_ms)
    }

    /// The metadata at the end of the log, committed or not.
    pub fn image(&self) -> &Image {
        self.loader.image()
    }

    /// Whether no node has run on this log since it was formatted.
    pub fn is_only_formatted(&self) -> bool {
        self.quorum.election.is_none() && self.end() == Offset::ZERO
    }

    /// How complete this node's metadata log is. An empty or lost log may lack even old ACLs.
    pub(super) fn own_log(&self) -> OwnLog {
        match self.quorum.loss {
            Some(Loss::Log) => OwnLog::Lost,
            _ if self.quorum.was_blank || self.end() == Offset::ZERO => OwnLog::Empty,
            _ => OwnLog::Kept,
        }
    }

    /// Replays the files without changing them. The log ends at the first batch that is invalid or
    /// does not continue from the previous one, as it will in recovery. Such a batch below `synced`
    /// is damage.
    pub(crate) async fn from_files(
        files: &MetaFiles,
        synced: Offset,
        scan: Scan,
    ) -> Result<Self, BootError> {
        match Self::scan(files, synced, scan).await {
            Err(BootError::DamagedMetadata(what)) if scan == Scan::Everything => {
                let replayed = Self::scan(files, synced, Scan::SinceSnapshot).await?;
                Ok(Self { old_damage: Some(what), ..replayed })
            }
            outcome => outcome,
        }
    }

    async fn scan(files: &MetaFiles, synced: Offset, scan: Scan) -> Result<Self, BootError> {
        let mut replayed = Self::begin(files).await?;
        let segments = files.segments().await?;
        let begin = replayed.end();
        let first = segments.first().map_or(Offset::ZERO, |(base, _)| Offset(*base));
        // Check only the log's start here: if it begins after the snapshot's end, records are missing.
        replayed.check_range(files, first, begin.max(first))?;
        let needed = segments.partition_point(|(base, _)| *base <= begin.0).saturating_sub(1);
        let skip = if scan == Scan::Everything { 0 } else { needed };
        let mut reader = Reader { next: first, epoch: None, scan };
        for (index, (base, path)) in segments.iter().enumerate().skip(skip) {
            // A log that was restarted at a snapshot may still have older segments.
            if index <= needed {
                (reader.next, reader.epoch) = (Offset(*base), None);
            }
            let ended = match reader.next == Offset(*base) {
                true => reader.read(files, path, &mut replayed).await?,
                false => Some(format!("the next segment begins at {base}")),
            };
            let Some(why) = ended else { continue };
            if reader.next < synced.max(begin) || reader.next < Offset(*base) {
                let (at, path) = (reader.next, path.display());
                return Err(BootError::DamagedMetadata(format!(
                    "{path}: damaged at offset {at} ({why})"
                )));
            }
            break;
        }
        // A follower's log may end before a snapshot that came from the leader.
        if scan == Scan::Needed {
            replayed.check_range(files, first, reader.next)?;
        }
        Ok(replayed)
    }

    /// Replays the open log. Recovery has removed torn writes, so an invalid batch is damage.
    pub(crate) async fn from_log(
        files: &MetaFiles,
        partition: &Rc<Partition>,
    ) -> Result<Self, BootError> {
        Self::from_log_until(files, partition, partition.offsets().log_end).await
    }

    /// Like [`ReplayedMetadata::from_log`], for the batches below `end`. The newest snapshot may end later.
    pub(crate) async fn from_log_until(
        files: &MetaFiles,
        partition: &Rc<Partition>,
        end: Offset,
    ) -> Result<Self, BootError> {
        let damaged = |error: &dyn Display| {
            BootError::DamagedMetadata(format!("{}: {error}", files.dir.display()))
        };
        let mut replayed = Self::begin(files).await?;
        let offsets = partition.offsets();
        replayed.check_range(files, offsets.log_start, offsets.log_end)?;
        while replayed.end() < end.min(offsets.log_end) {
            let from = replayed.end();
            let spec = ReadSpec {
                from,
                max_bytes: READ_BYTES,
                at_least_one: true,
                up_to: ReadBound::LogEnd,
            };
            let read = partition.read(spec).await.map_err(|error| match error {
                ReadError::Log(LogError::Corrupt { .. }) => damaged(&error),
                error => BootError::Metadata(error.to_string()),
            })?;
            let bytes: Vec<u8> =
                read.slices.iter().flat_map(|slice| slice.iter().copied()).collect();
            for batch in Batches::new(&bytes) {
                let batch = batch.map_err(|error| damaged(&error))?;
                if replayed.end() < end {
                    replayed.take(&batch)?.map_err(|error| damaged(&error))?;
                }
            }
            if replayed.end() == from {
                return Err(BootError::Metadata(format!("nothing can be read at offset {from}")));
            }
            files.rt.yield_now().await;
        }
        Ok(replayed)
    }

    /// The offset that the replay has reached.
    pub fn end(&self) -> Offset {
        self.quorum.log_end
    }

    /// Starts a replay from the newest snapshot.
    async fn begin(files: &MetaFiles) -> Result<Self, BootError> {
        let mut quorum = RecoveredState::default();
        quorum.election = files.election().await?;
        let mut loader = Loader::default();
        if let Some(id) = files.snapshots().await?.pop() {
            let (read, _) = files.snapshot(id).await?;
            let at =
                if id == SnapshotId::EMPTY_LOG { format::BEFORE_LOG } else { Offset(id.end.0 - 1) };
            read.voters.iter().for_each(|voters| quorum.observe(at, voters));
            loader = Loader::from_snapshot(read.image);
            quorum.last_epoch = id.epoch;
            quorum.log_end = id.end;
        }
        let snapshot_end = quorum.log_end;
        let removed = none_removed();
        let committed = loader.clone();
        let epoch_ends = SortedMap::new();
        Ok(Self {
            loader,
            committed,
            quorum,
            snapshot_end,
            bytes_since: 0,
            removed,
            epoch_ends,
            old_damage: None,
        })
    }

    /// Checks that the log neither starts after the snapshot's end nor ends before it.
    pub(super) fn check_range(
        &self,
        files: &MetaFiles,
        start: Offset,
        end: Offset,
    ) -> Result<(), BootError> {
        let from = self.snapshot_end;
        if from >= start && from <= end {
            return Ok(());
        }
        Err(BootError::DamagedMetadata(format!(
            "{}: the newest snapshot ends at {from}, but the log goes from {start} to {end}: a \
             file was lost",
            files.dir.display(),
        )))
    }

    /// Applies the next batch. The inner error means that its checksum does not match.
    fn take(&mut self, batch: &BatchView<'_>) -> Result<Result<(), OpenError>, BootError> {
        let opened = match record::open(batch) {
            Ok(opened) => opened,
            Err(error @ OpenError::Checksum(_)) => return Ok(Err(error)),
            Err(error) => return Err(BootError::Metadata(error.to_string())),
        };
        match opened.content {
            Content::Metadata(records) => {
                let (removed, image) = (&mut self.removed, self.loader.image());
                records.iter().for_each(|record| note_removal(removed, image, record));
                self.loader.apply_records(opened.info, &records)?;
            }
            Content::Control(records) => {
                records.iter().for_each(|(at, record)| self.quorum.observe(*at, record));
                self.loader.skip_control(opened.info, opened.end);
            }
        }
        self.quorum.last_epoch = opened.info.epoch;
        self.quorum.log_end = opened.end;
        self.bytes_since += batch.bytes().len() as u64;
        Ok(Ok(()))
    }
}

/// Reads segments one after the other.
struct Reader {
    /// End of the last batch.
    next: Offset,
    /// The epoch of the last batch.
    epoch: Option<LeaderEpoch>,
    scan: Scan,
}

impl Reader {
    /// Reads one segment. If the log ends inside it, returns why.
    async fn read(
        &mut self,
        files: &MetaFiles,
        path: &Path,
        replayed: &mut ReplayedMetadata,
    ) -> Result<Option<String>, BootError> {
        let failed = |error: io::Error| failed(path, &error);
        let file = files.rt.open(path, OpenMode::Read).await.map_err(failed)?;
        let (mut at, mut whole, mut bytes) = (0, 0, Vec::new());
        let ended = loop {
            let (taken, bad) = self.take(&bytes, replayed)?;
            bytes.drain(..taken);
            whole += taken;
            if bad.is_some() {
                break bad;
            }
            if bytes.len() >= HEADER_BYTES && is_zero_header(&bytes) {
                break None;
            }
            if bytes.len() > BATCH_BYTES_MAX {
                break Some("a batch of an impossible length".to_owned());
            }
            let read = file.read_at(at, READ_BYTES).await.map_err(failed)?;
            if read.is_empty() {
                break (!is_zero_header(&bytes)).then(|| "a batch is cut short".to_owned());
            }
            at += read.len() as u64;
            bytes.extend_from_slice(&read);
            if read.len() < READ_BYTES {
                at = at.next_multiple_of(READ_BYTES as u64);
            }
            files.rt.yield_now().await;
        };
        file.close().await.map_err(failed)?;
        Ok(ended.map(|why| format!("at byte {whole}: {why}")))
    }

    /// Applies the valid batches in `bytes`. Returns their length, and what is wrong with the next
    /// one, if anything.
    fn take(
        &mut self,
        bytes: &[u8],
        replayed: &mut ReplayedMetadata,
    ) -> Result<(usize, Option<String>), BootError> {
        let mut batches = Batches::new(bytes);
        loop {
            let position = batches.position();
            let batch = match batches.next() {
                // The rest of the batch may be in the next read.
                None | Some(Err(BatchError::Truncated { .. })) => return Ok((position, None)),
                Some(Err(error)) => return Ok((position, Some(error.to_string()))),
                Some(Ok(batch)) => batch,
            };
            if let Some(why) = self.fault_of(&batch, replayed) {
                return Ok((position, Some(why)));
            }
            if batch.base_offset >= replayed.end()
                && let Err(error) = replayed.take(&batch)?
            {
                return Ok((position, Some(error.to_string())));
            }
            self.next = batch.next_offset();
            self.epoch = Some(batch.leader_epoch);
            replayed.epoch_ends.insert(batch.leader_epoch.0, self.next);
        }
    }

    /// Why a batch does not follow on from the previous one, if it does not. The batch's checksum covers
    /// neither its offset nor its epoch.
    fn fault_of(&self, batch: &BatchView<'_>, replayed: &ReplayedMetadata) -> Option<String> {
        let (offset, epoch) = (batch.base_offset, batch.leader_epoch);
        let follows = || Some(format!("offset {offset} of epoch {epoch} follows"));
        if offset != self.next || Some(epoch) < self.epoch {
            return follows();
        }
        if self.scan == Scan::Needed {
            return None;
        }
        if self.scan == Scan::Everything
            && offset < replayed.snapshot_end
            && !batch.checksum_holds()
        {
            return Some(OpenError::Checksum(offset).to_string());
        }
        // Every leader begins its epoch with a control batch.
        let begins_epoch = self.epoch.is_some_and(|before| before != epoch);
        let is_behind = offset >= replayed.snapshot_end && epoch.0 < replayed.quorum.last_epoch;
        (begins_epoch && !batch.attributes.is_control() || is_behind).then(follows)?
    }
}

/// Notes a topic that a record deletes.
pub(super) fn note_removal(removed: &mut RemovedTopics, image: &Image, record: &MetadataRecord) {
    let MetadataRecord::RemoveTopic(removal) = record else { return };
    let id = TopicId(removal.topic_id);
    if let Some(topic) = image.topics().get(id) {
        removed.entry(topic.name.to_string()).or_default().insert(id);
    }
}

/// An empty set of deleted topics.
pub(super) fn none_removed() -> RemovedTopics {
    SortedMap::new()
}

const READ_BYTES: usize = 1 << 20;
/// The largest plausible batch: twice Kafka's limit.
const BATCH_BYTES_MAX: usize = 16 << 20;
