//! Reads what an import needs from a log directory besides the partitions: log start offsets,
//! tiered topics and transaction state.

use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result, anyhow};
use client::batches::open;
use engine::batch::Records;
use engine::compress::Codecs;
use engine::ids::PartitionId;
use engine::log::dir::{OffsetFile, TopicPartition};
use files::segment::{SegmentReader, base_offset, extension};
use lean::{SortedMap, SortedSet};
use net_node::open_txns::{self, LoggedTransaction};
use wire::record::metadata::MetadataRecord;

/// The source log directories by path. Each is read only once.
pub(super) struct Roots {
    read: SortedMap<PathBuf, Root>,
    /// The tiered topics in the metadata logs of all named directories, because a broker's metadata
    /// may be on another disk than a partition.
    tiered: SortedSet<String>,
}

/// One log directory.
#[derive(Default)]
pub(super) struct Root {
    /// The log start offsets from the checkpoint file.
    pub(super) log_starts: SortedMap<TopicPartition, i64>,
    /// The topics with remote storage enabled, as far as a metadata log is at hand.
    pub(super) tiered: SortedSet<String>,
    /// Whether this directory lacks the metadata log. Without it, only a partition's log start offset can
    /// show whether the partition is tiered.
    pub(super) knows_no_metadata: bool,
    /// The state of each transactional id, from the `__transaction_state` partitions in this
    /// directory.
    transactions: Vec<LoggedTransaction>,
}

impl Roots {
    /// Reads the metadata logs in `paths`.
    pub(super) fn new(paths: &[PathBuf]) -> Result<Self> {
        let mut roots = Self { read: SortedMap::new(), tiered: SortedSet::new() };
        for log in paths.iter().map(|path| path.join(METADATA_LOG)).filter(|log| log.is_dir()) {
            let tiered = roots.of(&log)?.tiered.clone();
            roots.tiered.extend(tiered);
        }
        Ok(roots)
    }

    /// The log directory that contains the partition directory `dir`.
    pub(super) fn of(&mut self, dir: &Path) -> Result<&Root> {
        let whole = dir.canonicalize()?;
        let root = whole.parent().unwrap_or(&whole).to_owned();
        if !self.read.contains_key(&root) {
            let mut read = Root::read(&root)?;
            if read.knows_no_metadata {
                read.tiered.clone_from(&self.tiered);
            }
            self.read.insert(root.clone(), read);
        }
        Ok(&self.read[&root])
    }

    /// The transaction state from all log directories.
    pub(super) fn into_transactions(self) -> Vec<LoggedTransaction> {
        self.read.into_values().flat_map(|root| root.transactions).collect()
    }
}

impl Root {
    fn read(root: &Path) -> Result<Self> {
        let metadata = root.join(METADATA_LOG);
        Ok(Self {
            log_starts: log_starts(root)?,
            tiered: tiered(&metadata)?,
            knows_no_metadata: !metadata.exists(),
            transactions: transactions(root)?,
        })
    }
}

fn log_starts(root: &Path) -> Result<SortedMap<TopicPartition, i64>> {
    let file = root.join(OffsetFile::LogStart.name());
    let Some(text) = read(&file)? else { return Ok(SortedMap::new()) };
    // Ignoring a damaged checkpoint would make deleted records visible again.
    OffsetFile::decode(text.as_bytes()).map_err(|fault| anyhow!("{}: {fault}", file.display()))
}

/// The topics that the metadata log in `dir` has with `remote.storage.enable=true`.
fn tiered(dir: &Path) -> Result<SortedSet<String>> {
    let mut files = files(dir)?;
    let snapshot = files.iter().rposition(|file| extension(file) == "checkpoint");
    let snapshot = snapshot.map(|at| files.remove(at));
    let from = snapshot.as_deref().map_or(Ok(0), base_offset)?;
    files.retain(|file| extension(file) == "log");
    let (mut tiered, mut codecs) = (SortedSet::new(), Codecs::default());
    for file in snapshot.iter().chain(&files) {
        let first = if extension(file) == "log" { from } else { 0 };
        SegmentReader::open(file)?.for_each(&mut |_, batch| {
            if batch.attributes.is_control() || batch.base_offset.0 < first {
                return Ok(());
            }
            let mut opened = Vec::new();
            let payload = open(&mut codecs, batch, &mut opened)?;
            for record in Records::new(payload, batch.records_count)? {
                // Skip unknown records of newer releases: they are not topic configurations.
                let value = record?.value.unwrap_or_default();
                let Ok((record, _)) = MetadataRecord::decode(value) else { continue };
                note_tiered(&record, &mut tiered);
            }
            Ok(())
        })?;
    }
    Ok(tiered)
}

fn note_tiered(record: &MetadataRecord, tiered: &mut SortedSet<String>) {
    let (name, is_tiered) = match record {
        // A deleted topic may have had the same name. The new topic's config records follow.
        MetadataRecord::Topic(topic) => (&topic.name, false),
        MetadataRecord::Config(config)
            if config.resource_type == TOPIC && config.name == "remote.storage.enable" =>
        {
            let value = config.value.as_deref().unwrap_or_default();
            (&config.resource_name, value.trim().eq_ignore_ascii_case("true"))
        }
        _ => return,
    };
    match is_tiered {
        true => tiered.insert(name.clone()),
        false => tiered.remove(name),
    };
}

/// Reads the state of each transactional id from the `__transaction_state` partitions in `root`.
fn transactions(root: &Path) -> Result<Vec<LoggedTransaction>> {
    let (mut all, mut codecs) = (Vec::new(), Codecs::default());
    for dir in files(root)? {
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let number = name.strip_prefix("__transaction_state-").and_then(|id| id.parse().ok());
        let Some(partition) = number else { continue };
        let (mut newest, mut epoch) = (SortedMap::new(), 0);
        for file in files(&dir)?.iter().filter(|file| extension(file) == "log") {
            SegmentReader::open(file)?.for_each(&mut |_, batch| {
                epoch = epoch.max(batch.leader_epoch.0);
                let replayed = open_txns::replay(batch, &mut codecs, &mut newest);
                replayed.map_err(|fault| anyhow!("{fault}"))
            })?;
        }
        all.extend(newest.into_iter().map(|(transactional_id, (value, version))| {
            LoggedTransaction {
                partition: PartitionId(partition),
                coordinator_epoch: epoch,
                transactional_id,
                value,
                version,
            }
        }));
    }
    Ok(all)
}

/// The entries of a directory, sorted by name; empty if the directory does not exist.
fn files(dir: &Path) -> Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.with_context(|| format!("can't read {}", dir.display()))?,
    };
    let mut files = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    files.sort();
    Ok(files)
}

/// A file's text, or `None` if the file does not exist.
pub(super) fn read(file: &Path) -> Result<Option<String>> {
    match config::input::read(file, config::input::DATA_BYTES_MAX) {
        Ok(bytes) => String::from_utf8(bytes)
            .map(Some)
            .with_context(|| format!("can't read {}", file.display())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("can't read {}", file.display())),
    }
}

const METADATA_LOG: &str = "__cluster_metadata-0";
/// The resource type of a topic in a config record.
const TOPIC: i8 = 2;
