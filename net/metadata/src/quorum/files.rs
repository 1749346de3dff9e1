//! The files in the metadata log's directory, other than the partition's own.
//!
//! `quorum-state` holds this node's durable election state. Snapshots are in Kafka's format.

use std::io;
use std::path::{Path, PathBuf};

use engine::batch::header::Batches;
use engine::checksum::crc32c;
use engine::rt::Rt;
use replication::quorum::retention::StoredSnapshot;
use replication::quorum::snapshot::{self, Snapshot, SnapshotId};
use replication::quorum::{DataVersion, ElectionState, ElectionStateError, Loss};
use replication::record::{self, Content, ControlRecord};

use crate::boot_error::BootError;
use crate::dirs::METADATA_TOPIC;

/// The metadata log's directory, which need not exist.
#[derive(Clone, Debug)]
pub(crate) struct MetaFiles {
    pub rt: Rt,
    pub dir: PathBuf,
}

/// Why a controller must not vote yet: it may have lost votes that it cast, or records that it acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BlankMark {
    /// A static voter began with an empty log.
    EmptyDisk,
    Lost(Loss),
}

impl MetaFiles {
    /// The metadata files under the log directory `root`.
    pub(crate) fn below(rt: &Rt, root: &Path) -> Self {
        Self { rt: rt.clone(), dir: root.join(format!("{METADATA_TOPIC}-0")) }
    }

    /// Whether there is neither a log nor a snapshot yet.
    ///
    /// # Errors
    /// Also if the log and snapshots are gone but `quorum-state` exists, which is never the first
    /// file written.
    pub(crate) async fn is_new(&self) -> Result<bool, BootError> {
        let names = self.names().await?;
        let held = |name: &String| name.ends_with(".checkpoint") || name.ends_with(".log");
        if names.iter().any(held) {
            return Ok(false);
        }
        if names.iter().any(|name| name == QUORUM_STATE) {
            let dir = self.dir.display();
            return Err(BootError::DamagedMetadata(format!(
                "{dir}: the log and its snapshots are gone"
            )));
        }
        Ok(true)
    }

    /// Why this controller must not vote yet; `None` if it may vote.
    pub(crate) async fn blank_mark(&self) -> Result<Option<BlankMark>, BootError> {
        let mark = read_if_there(&self.rt, &self.blank_mark_path(), SMALL_FILE_MAX).await?;
        Ok(mark.map(|bytes| match &bytes[..] {
            b"" => BlankMark::EmptyDisk,
            b"V" => BlankMark::Lost(Loss::Votes),
            _ => BlankMark::Lost(Loss::Log),
        }))
    }

    /// Durably sets or removes the marker file that keeps this controller from voting.
    pub(crate) async fn set_blank_mark(&self, mark: Option<BlankMark>) -> io::Result<()> {
        let path = self.blank_mark_path();
        let bytes: &[u8] = match mark {
            Some(BlankMark::EmptyDisk) => b"",
            Some(BlankMark::Lost(Loss::Votes)) => b"V",
            Some(BlankMark::Lost(Loss::Log)) => b"L",
            None => {
                self.rt.remove_file(&path).await?;
                return self.rt.sync_dir(self.root()).await;
            }
        };
        self.rt.replace_file(&path, bytes).await
    }

    pub(crate) fn blank_mark_path(&self) -> PathBuf {
        self.dir.with_file_name(BLANK)
    }

    /// The log directory.
    pub(crate) fn root(&self) -> &Path {
        self.dir.parent().unwrap_or(&self.dir)
    }

    pub(crate) fn election_path(&self) -> PathBuf {
        self.dir.join(QUORUM_STATE)
    }

    /// The segments' first offsets, in order.
    pub(crate) async fn segments(&self) -> Result<Vec<(i64, PathBuf)>, BootError> {
        let base = |name: &String| name.strip_suffix(".log")?.parse().ok();
        let names = self.names().await?;
        let found = names.iter().filter_map(|name| Some((base(name)?, self.dir.join(name))));
        let mut segments: Vec<_> = found.collect();
        segments.sort_unstable();
        Ok(segments)
    }

    /// The snapshots that exist, oldest first.
    pub(crate) async fn snapshots(&self) -> Result<Vec<SnapshotId>, BootError> {
        let names = self.names().await?;
        let mut ids: Vec<_> = names.iter().filter_map(|name| SnapshotId::parse(name)).collect();
        ids.sort_unstable();
        Ok(ids)
    }

    /// The existing snapshots, with the size and timestamp that retention needs.
    pub(crate) async fn stored_snapshots(&self) -> Result<Vec<StoredSnapshot>, BootError> {
        let mut stored = Vec::new();
        for id in self.snapshots().await? {
            let (read, bytes) = self.snapshot(id).await?;
            let timestamp_ms = read.image.provenance().timestamp_ms;
            stored.push(StoredSnapshot { id, bytes, timestamp_ms });
            self.rt.yield_now().await;
        }
        Ok(stored)
    }

    /// Reads a snapshot, and returns it with its file size.
    pub(crate) async fn snapshot(&self, id: SnapshotId) -> Result<(Snapshot, u64), BootError> {
        let path = self.dir.join(id.to_string());
        let bytes = self.rt.read_file(&path, SNAPSHOT_MAX).await;
        let bytes = bytes.map_err(|error| failed(&path, &error))?;
        let read = snapshot::decode(id, &bytes).map_err(|error| {
            let kind =
                if error.is_damage() { BootError::DamagedMetadata } else { BootError::Metadata };
            kind(format!("{}: {error}", self.dir.display()))
        })?;
        Ok((read, bytes.len() as u64))
    }

    /// Checks a snapshot's checksums and footer. It builds no image, and lets other tasks run between batches.
    pub(crate) async fn check_snapshot(&self, id: SnapshotId) -> Result<(), BootError> {
        let path = self.dir.join(id.to_string());
        let bytes = self.rt.read_file(&path, SNAPSHOT_MAX).await;
        let bytes = bytes.map_err(|error| failed(&path, &error))?;
        let damaged = |why: &str| BootError::DamagedMetadata(format!("{}: {why}", path.display()));
        let mut last = None;
        for batch in Batches::new(&bytes) {
            let batch = batch.map_err(|error| damaged(&error.to_string()))?;
            if !batch.checksum_holds() {
                return Err(damaged("the checksum of a batch does not match"));
            }
            last = Some(batch);
            self.rt.yield_now().await;
        }
        let is_footer = |(_, record): &(_, _)| matches!(record, &ControlRecord::SnapshotFooter(_));
        match last.and_then(|batch| record::open(&batch).ok()).map(|opened| opened.content) {
            Some(Content::Control(records)) if records.iter().any(is_footer) => Ok(()),
            _ => Err(damaged("it does not end with a snapshot footer")),
        }
    }

    /// Writes a snapshot file, durably.
    pub(crate) async fn write_snapshot(&self, id: SnapshotId, bytes: &[u8]) -> io::Result<()> {
        self.rt.replace_file(&self.dir.join(id.to_string()), bytes).await
    }

    /// Removes a snapshot.
    pub(crate) async fn remove_snapshot(&self, id: SnapshotId) -> io::Result<()> {
        self.rt.remove_file(&self.dir.join(id.to_string())).await
    }

    /// Reads `quorum-state`, if it exists.
    pub(crate) async fn election(&self) -> Result<Option<ElectionState>, BootError> {
        let path = self.dir.join(QUORUM_STATE);
        let Some(bytes) = read_if_there(&self.rt, &path, SMALL_FILE_MAX).await? else {
            return Ok(None);
        };
        let damaged = |why: &str| BootError::DamagedMetadata(format!("{}: {why}", path.display()));
        let text = std::str::from_utf8(&bytes).map_err(|_| damaged("not text"))?;
        if !checksum_holds(text) {
            return Err(damaged("its checksum does not match"));
        }
        ElectionState::decode(text).map(Some).map_err(|error| match error {
            ElectionStateError::Damaged(_) => damaged(&error.to_string()),
            _ => BootError::Metadata(format!("{}: {error}", path.display())),
        })
    }

    /// Makes the election state durable. No message that depends on it may be sent before this
    /// returns.
    pub(crate) async fn persist(
        &self,
        state: &ElectionState,
        version: DataVersion,
    ) -> io::Result<()> {
        let text = with_checksum(&state.encode(version));
        self.rt.replace_file(&self.dir.join(QUORUM_STATE), text.as_bytes()).await
    }

    async fn names(&self) -> Result<Vec<String>, BootError> {
        match self.rt.list_dir(&self.dir).await {
            Ok(entries) => {
                let names = entries.into_iter().map(|entry| entry.name);
                Ok(names.map(|name| name.to_string_lossy().into_owned()).collect())
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(failed(&self.dir, &error)),
        }
    }
}

/// Appends a checksum field to Kafka's JSON, which Kafka ignores. Without it, a flipped bit could
/// yield a different valid vote.
fn with_checksum(json: &str) -> String {
    let fields = json.strip_suffix('}').unwrap_or(json);
    format!("{fields}{CHECKSUM_FIELD}{}}}", crc32c(fields.as_bytes()))
}

/// Whether the checksum matches. Also true for a file without a checksum, as Kafka and earlier releases write
/// it.
fn checksum_holds(text: &str) -> bool {
    let checked = text.split_once(CHECKSUM_FIELD);
    checked.is_none_or(|(fields, _)| text.trim_end() == with_checksum(&format!("{fields}}}")))
}

/// Reads a file; `None` if it does not exist.
pub(crate) async fn read_if_there(
    rt: &Rt,
    path: &Path,
    bytes_max: usize,
) -> Result<Option<Vec<u8>>, BootError> {
    match rt.read_file(path, bytes_max).await {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed(path, &error)),
    }
}

pub(crate) fn failed(path: &Path, error: &io::Error) -> BootError {
    BootError::Metadata(format!("{}: {error}", path.display()))
}

const QUORUM_STATE: &str = "quorum-state";
const CHECKSUM_FIELD: &str = r#","odradekCrc":"#;
const SMALL_FILE_MAX: usize = 64 << 10;
/// Maximum size of a snapshot: enough for a few million partitions.
pub(crate) const SNAPSHOT_MAX: usize = 2 << 30;
/// The marker file that keeps this controller from voting. It is in the log directory, and Kafka ignores it.
const BLANK: &str = "odradek-no-vote";

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use engine::ids::{BrokerId, CoreId, LeaderEpoch, Offset};
    use engine::rt::sim::{SimOptions, World};
    use replication::record::BatchCoordinates;
    use wire::record::control::{SnapshotFooterRecord, SnapshotHeaderRecord};

    use super::*;

    #[test]
    fn a_snapshot_with_a_flipped_bit_or_without_its_footer_is_damaged() {
        let batch = |base, record| {
            let place =
                BatchCoordinates { base: Offset(base), epoch: LeaderEpoch(1), timestamp_ms: 1 };
            record::control_batch(place, &[record]).expect("a batch")
        };
        let header = SnapshotHeaderRecord { last_contained_log_timestamp: 1 };
        let header = batch(0, ControlRecord::SnapshotHeader(header));
        let footer = batch(1, ControlRecord::SnapshotFooter(SnapshotFooterRecord {}));
        let whole = [header.clone(), footer].concat();
        let mut flipped = whole.clone();
        flipped[65] ^= 4;
        let world = World::new(1, SimOptions::default());
        let rt = world.rt(world.add_node(1), CoreId(0));
        let task = async move {
            let (files, id) = (MetaFiles::below(&rt, Path::new("/data")), SnapshotId::EMPTY_LOG);
            rt.create_dir_all(&files.dir).await.expect("writable");
            let mut are_damaged = Vec::new();
            for bytes in [whole, flipped, header] {
                files.write_snapshot(id, &bytes).await.expect("writable");
                let checked = files.check_snapshot(id).await;
                are_damaged.push(matches!(checked, Err(BootError::DamagedMetadata(_))));
            }
            are_damaged
        };
        let are_damaged = world.block_on(Duration::from_secs(60), task).expect("in time");
        assert_eq!(are_damaged, [false, true, true]);
    }

    #[test]
    fn no_flipped_bit_makes_another_quorum_state() {
        let voters = [1, 2, 3].map(BrokerId).to_vec();
        let state = ElectionState { epoch: 12, leader: Some(BrokerId(2)), voted: None, voters };
        let kafkas = state.encode(DataVersion::V0);
        let read = |text: &str| ElectionState::decode(text).ok().filter(|_| checksum_holds(text));
        let ours = with_checksum(&kafkas);
        assert_eq!([read(&kafkas), read(&ours)], [Some(state.clone()), Some(state.clone())]);
        for bit in 0..ours.len() * 8 {
            let mut bytes = ours.clone().into_bytes();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let found = String::from_utf8(bytes).ok().and_then(|text| read(&text));
            assert!(found.is_none_or(|found| found == state), "bit {bit}");
        }
    }
}
