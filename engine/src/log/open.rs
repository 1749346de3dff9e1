//! Opening a log: which files exist, and which of them must be read before it can serve.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use lean::{SortedMap, SortedSet};

use super::appender::{Appender, AppenderSpec};
use super::capture::IndexMemory;
use super::checkpoint::Entry;
use super::clean::outdated::has_outdated;
use super::clean::swap::finish_swaps;
use super::clean::{Compaction, Progress};
use super::dir::LogDir;
use super::dir_move::CurrentDirMove;
use super::journal::replay_before_open;
use super::names::Stage;
use super::recovery::{EPOCHS_FILE, Recovered, Recovery, Report};
use super::repair::lost::create_lost_segments;
use super::repair::{Repair, listed, marks};
use super::segment::Segment;
use super::segments::Segments;
use super::site::{INDEXES, Site, SiteSpec};
use super::start_file;
use super::tier::join::STAGED;
use super::tier::note::{self, Note};
use super::{FileKind, Log, Parts, State, gaps, names};
use crate::batch::legacy::stored_header;
use crate::buf::BLOCK;
use crate::cx::EngineCx;
use crate::error::{DirError, LogError, OpenError};
use crate::ids::{Offset, TopicId};
use crate::rt::{DirEntry, DirFiles, Rt};
use crate::waiters::FifoLock;
use config::TopicConfig;

/// Which log to open.
pub(crate) struct LogSpec {
    /// The partition's directory.
    pub(crate) path: PathBuf,
    pub(crate) dir: Rc<LogDir>,
    pub(crate) topic: String,
    pub(crate) topic_id: TopicId,
    pub(crate) partition: i32,
    pub(crate) config: Rc<TopicConfig>,
    /// The log start offset, if an earlier run recorded one.
    pub(crate) log_start: Option<i64>,
    /// Entries from earlier checkpoints, best first. Each must be verified before use.
    pub(crate) entries: Vec<Entry>,
    /// Whether only Odradek has used the log since it was created or recovered. Then every segment
    /// but the last is known to be complete and synced.
    pub(crate) ours: bool,
    /// The offset below which an earlier run compacted everything, if it recorded one.
    pub(crate) cleaned_through: Option<i64>,
    /// The offset below which an earlier run synced everything, if it recorded one.
    pub(crate) recovery_point: Option<i64>,
    /// Whether all directory entries and files in the log directory were durable when this run began.
    pub(crate) settled: bool,
    /// Whether the last process to use the directory shut down cleanly.
    pub(crate) had_clean_shutdown: bool,
}

/// Removes leftovers from a log's directory: files that awaited removal when the last process
/// ended, and side files of segments that no longer exist.
async fn sweep(log: &Log, spec: &LogSpec, listing: &Listing) {
    let (cx, log_start) = (&log.site.cx, log.log_start());
    // Checkpoint the log start offset before removing the `.deleted` files: until then, only they show
    // why the first segments are missing.
    let is_noted =
        spec.entries.is_empty() || spec.entries.iter().any(|entry| entry.log_start >= log_start);
    if !(is_noted || listing.leftovers.is_empty() && listing.deleted.is_empty()) {
        drop(spec.dir.checkpoint_of(log).await);
    }
    // There may be many thousands, and no live file ever has such a name, so the log need not wait.
    if !listing.deleted.is_empty() {
        let paths = listing.deleted.iter().map(|name| spec.path.join(name));
        spec.dir.delete_later(paths.collect(), Duration::ZERO);
    }
    for name in &listing.leftovers {
        let gone = spec.path.join(name);
        match cx.rt.remove_file(&gone).await {
            Ok(()) => {
                tracing::debug!(path = %gone.display(), "removed a leftover file from the partition directory")
            }
            Err(error) => {
                tracing::warn!(path = %gone.display(), %error, "failed to remove a leftover file from the partition directory")
            }
        }
    }
}

/// The files in a partition's directory, listed before any is opened.
pub(super) struct Listing {
    /// Base offset and length of each segment.
    pub(super) segments: SortedMap<i64, u64>,
    /// Offsets of the producer snapshots.
    pub(super) snapshots: Vec<i64>,
    /// Other files of segments.
    pub(super) beside: SortedSet<(FileKind, i64)>,
    /// The segments whose aborted transaction index is not empty.
    pub(super) with_txns: SortedSet<i64>,
    /// The content of Kafka's leader epoch file, if it exists.
    pub(super) epochs: Option<Vec<u8>>,
    /// Names of other files that are no longer needed. The log may use these names again.
    leftovers: Vec<String>,
    /// Names of `.deleted` files.
    deleted: Vec<String>,
}

impl Log {
    /// Checks, without changing anything, that the log at `path` could be opened. The log must be
    /// one that is never compacted.
    ///
    /// # Errors
    /// As [`Log::open`].
    pub(crate) async fn inspect(rt: &Rt, path: &Path, topic_id: TopicId) -> Result<(), OpenError> {
        if let Some(found) = list_files(rt, path).await?
            && let Some(bytes) = found.file(METADATA_FILE)
            && (!is_unused(&found) || parse_metadata(bytes).is_ok())
        {
            check_metadata(path, bytes, topic_id)?;
        }
        fail_if_compaction_files(rt, path).await
    }

    /// Opens the log at `spec.path`, creating it if nothing is there.
    ///
    /// # Errors
    /// Fails if the directory belongs to another topic, or cannot be read or repaired. Nothing is
    /// deleted in that case.
    pub(crate) async fn open(
        cx: &Rc<EngineCx>,
        spec: &LogSpec,
    ) -> Result<(Rc<Self>, Report), OpenError> {
        let name = spec.path.file_name().unwrap_or_default().to_string_lossy();
        let site = SiteSpec {
            name: Arc::from(&*name),
            dir: Rc::clone(&spec.dir),
            topic: spec.topic.clone(),
            topic_id: spec.topic_id,
            partition: spec.partition,
            path: spec.path.clone(),
        };
        let site = Site::new(cx, site);
        if spec.dir.journal().is_cancelling((spec.topic_id.0, spec.partition)) {
            return Err(site.full().into());
        }
        let (mut files, fresh) = list_or_create(cx, spec).await?;
        let noted_local_start = read_local_start(cx, spec, &mut files).await?;
        let repair = Repair::resumed(&files);
        let start_files = start_file::Found::among(&site, &files.entries);
        let compacted = Progress::among(&site, &files.entries);
        let (mirrored, listed) = gaps::restore(&site, spec, &files.entries).await?;
        let has_outdated = has_outdated(&files.entries);
        let start_floor = start_files.offset.filter(|_| needs_start_file(spec));
        let files_start = noted_local_start.map(|noted| noted.max(start_floor.unwrap_or(0)));
        create_lost_segments(&site, spec, &mut files, &repair, files_start).await?;
        let listing = Listing::of(files);
        if listing.segments.is_empty() {
            fail_if_checkpointed(spec)?;
        }
        let mut recovery = Recovery::new(&site, spec, &repair, mirrored, listed);
        // An interrupted creation leaves an empty log, so checkpointed offsets may be an older log's.
        let untouched = listing.segments.iter().all(|(&base, &bytes)| base == 0 && bytes == 0);
        if fresh || untouched {
            recovery.forget_hints();
        }
        let found = recovery.run(&listing, start_floor, noted_local_start).await?;
        let is_saved = listing.is_complete(&found, spec);
        let report = found.report.clone();
        let stray = listing.snapshots.iter().any(|&snapshot| snapshot > found.end);
        cx.metrics.recovered_bytes.add(report.rescanned_bytes);
        cx.metrics.set_aside_bytes.add(report.cut_bytes);
        let reread = found.reread.clone();
        let log = assemble(site, spec, found, repair, compacted).await?;
        log.compaction.set_has_outdated(has_outdated);
        log.check_segments("recovery")?;
        log.tiering.renew_note(&log.site, noted_local_start, log.segments.first_base()).await;
        log.start_file.correct(&log.site, &start_files, log.log_start()).await?;
        // Recovery may have shortened the log.
        log.mark_dirty_from(log.log_end()).await?;
        if stray {
            log.remove_stray_snapshots().await?;
        }
        if let Err(error) = log.site.create_indexes(&log.active(), &listing.missing_indexes()).await
        {
            tracing::warn!(log = &*log.site.name, %error, "failed to create an empty index file");
        }
        log.finish_closed_segments(reread).await;
        if is_saved {
            log.side_files.set_saved(Some(log.extent()));
        }
        log.active().close_file_unless_pinned();
        spec.dir.register_opened(&log);
        log.continue_repairs(spec);
        spec.dir.note_appended(report.rescanned_bytes);
        sweep(&log, spec, &listing).await;
        Ok((log, report))
    }

    /// Removes the producer snapshots beyond the log end, which would be wrongly trusted once the log has grown.
    async fn remove_stray_snapshots(&self) -> Result<(), LogError> {
        // The replay may read more segments than there are descriptors, and pinned files are never closed.
        let mut closed = self.segments.all();
        closed.pop();
        closed.iter().for_each(|segment| segment.hold_knowledge(&self.site.cx));
        self.rebuild_producers(self.log_end()).await
    }

    /// Saves the side files of the segments that recovery has `reread`, and releases all closed segments.
    async fn finish_closed_segments(self: &Rc<Self>, reread: Vec<Rc<Segment>>) {
        for segment in reread {
            segment.finish_time_index();
            self.save_segment(&segment).await;
        }
        let mut closed = self.segments.all();
        closed.pop();
        closed.iter().for_each(|segment| segment.unpin(&self.site.cx));
    }
}

/// Whether the start file may know more than the checkpoints. A clean shutdown has saved the log start offset
/// in the checkpoints, and Apache Kafka may have lowered it before its own.
fn needs_start_file(spec: &LogSpec) -> bool {
    let has_lost_checkpoints = spec.entries.is_empty() && spec.log_start.is_none();
    !spec.had_clean_shutdown || has_lost_checkpoints && spec.dir.is_ours()
}

/// Where the segments of a log that is or was tiered should begin. Finishes an interrupted join first.
async fn read_local_start(
    cx: &EngineCx,
    spec: &LogSpec,
    files: &mut DirFiles,
) -> Result<Option<i64>, OpenError> {
    let Some(note) = Note::of(&spec.path, files)? else { return Ok(None) };
    if note.is_joining() && !spec.dir.is_ours() {
        // Apache Kafka may have appended since. A later start must not finish the join either.
        Note::remove(&cx.rt, &spec.path).await?;
        return Ok(None);
    }
    if note.finish_join(&cx.rt, &spec.path, files).await? {
        *files = list_files(&cx.rt, &spec.path).await?.unwrap_or_default();
    }
    Ok(Some(note.local_start))
}

async fn assemble(
    site: Site,
    spec: &LogSpec,
    mut found: Recovered,
    repair: Repair,
    compacted: Progress,
) -> Result<Rc<Log>, OpenError> {
    let end = found.end;
    let last = found.segments.last_key_value().map(|(_, segment)| Rc::clone(segment));
    let active = match last {
        Some(active) => active,
        None => {
            let fresh = site.create_segment(end).await?;
            found.segments.insert(end, Rc::clone(&fresh));
            fresh
        }
    };
    active.start_indexes();
    learn_start(&site, &active).await?;
    let appender_spec = site.appender_spec(&active, end, &spec.config).await?;
    // The offset files may still list a deleted topic of the same name.
    let cleaned_through = spec.cleaned_through.filter(|_| end > 0);
    let compaction = Compaction::resumed(cleaned_through, compacted, site.cx.rt.now());
    let parts = Parts { repair, compaction, ..Parts::default() };
    Ok(build(site, &spec.config, found, appender_spec, parts))
}

/// Puts a log together from its parts, without any I/O.
pub(super) fn build(
    site: Site,
    config: &Rc<TopicConfig>,
    found: Recovered,
    appender_spec: AppenderSpec,
    parts: Parts,
) -> Rc<Log> {
    let (cx, active, end) = (Rc::clone(&site.cx), Rc::clone(&appender_spec.segment), found.end);
    let Parts { changes, side_files, repair, compaction, tiering, start_file } = parts;
    let index_memory = IndexMemory::of(&cx, &active);
    Rc::new_cyclic(|me: &Weak<Log>| {
        let me = me.clone();
        let on_progress = move || {
            if let Some(log) = me.upgrade() {
                log.progressed();
            }
        };
        Log {
            site,
            segments: Segments::new(found.segments),
            append_lock: FifoLock::default(),
            side_files_lock: Rc::default(),
            high_watermark: Cell::new(found.high_watermark),
            leftover: RefCell::new(found.leftover),
            state: RefCell::new(State {
                active,
                appender: Appender::new(&cx, appender_spec, on_progress),
                log_start: found.log_start,
                intended_start: found.log_start,
                log_end: end,
                epochs: found.epochs,
                epochs_file: found.epochs_file,
                producers: found.producers,
                mirrored: found.mirrored,
                closed: false,
            }),
            config: RefCell::new(Rc::clone(config)),
            listener: RefCell::new(None),
            truncations: Cell::new(0),
            is_long: Cell::new(false),
            append_error: Cell::new(None),
            dir_move: CurrentDirMove::default(),
            index_memory,
            changes,
            side_files,
            repair,
            compaction,
            tiering,
            start_file,
        }
    })
}

/// Reads the first batch's timestamp, which `segment.ms` counts from.
async fn learn_start(site: &Site, active: &Rc<Segment>) -> Result<(), OpenError> {
    if active.size() == 0 || active.first_timestamp_ms().is_some() {
        return Ok(());
    }
    let path = active.path(FileKind::Log);
    let file = active.file(&site.cx).await?;
    let read = file.read_at(0, BLOCK).await.map_err(|e| LogError::io("read", &path, &e))?;
    if let Ok(header) = stored_header(&read) {
        active.set_first_timestamp_ms(Some(header.max_timestamp));
    }
    Ok(())
}

/// Lists the log's directory, creating it if it is missing. Also returns whether it was created.
async fn list_or_create(cx: &EngineCx, spec: &LogSpec) -> Result<(DirFiles, bool), OpenError> {
    replay_before_open(&cx.rt, spec).await?;
    let Some(mut found) = list_files(&cx.rt, &spec.path).await? else {
        fail_if_checkpointed(spec)?;
        return Ok((make(cx, spec).await?, true));
    };
    let is_unused = is_unused(&found);
    match found.file(METADATA_FILE) {
        Some(bytes) if !is_unused || parse_metadata(bytes).is_ok() => {
            check_metadata(&spec.path, bytes, spec.topic_id)?;
            if !spec.settled {
                if is_unused {
                    // The process that created the file may have been killed before it synced it.
                    write_metadata(cx, spec).await?;
                }
                sync_names(cx, &spec.path).await?;
            }
        }
        found => {
            if found.is_some() {
                fail_if_checkpointed(spec)?;
            }
            write_metadata(cx, spec).await?;
        }
    }
    if found.entries.iter().any(|entry| Stage::parse(&entry.name.to_string_lossy()).is_some()) {
        finish_swaps(cx, &spec.path, spec.dir.is_ours()).await?;
        found = list_files(&cx.rt, &spec.path).await?.unwrap_or_default();
    }
    Ok((found, false))
}

/// Whether the directory holds no data, only the files of a creation that a power loss may have
/// interrupted.
fn is_unused(found: &DirFiles) -> bool {
    found.entries.iter().all(|entry| entry.len == 0 || entry.name == METADATA_FILE)
}

/// Lists a partition's directory. `None` if it does not exist.
async fn list_files(rt: &Rt, path: &Path) -> Result<Option<DirFiles>, LogError> {
    let small = &[METADATA_FILE, EPOCHS_FILE, listed::FILE, marks::FILE, note::FILE];
    match rt.look_into(path, small, SMALL_FILE_MAX).await {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(LogError::io("look into", path, &error)),
    }
}

/// Creates the directory of an empty log, with all files that Kafka expects after a clean shutdown.
/// None of it is durable before [`LogDir::keep_new`].
async fn make(cx: &EngineCx, spec: &LogSpec) -> Result<DirFiles, OpenError> {
    let empty = [FileKind::Index, FileKind::Log, FileKind::TimeIndex].map(|kind| kind.name(0));
    let mut files = vec![(METADATA_FILE.to_owned(), metadata_text(spec.topic_id))];
    files.extend(empty.iter().map(|name| (name.clone(), Vec::new())));
    if let Err(error) = cx.rt.make_dir_with(&spec.path, files).await {
        // A partly created directory would obstruct the next attempt.
        drop(cx.rt.remove_dir_all(&spec.path).await);
        return Err(LogError::io("create", &spec.path, &error).into());
    }
    spec.dir.note_made(&spec.path);
    let entries = empty.map(|name| DirEntry { name: name.into(), is_dir: false, len: 0 });
    Ok(DirFiles { entries: entries.into(), files: Vec::new() })
}

/// Durably writes `partition.metadata` into a directory that lacks a valid one.
async fn write_metadata(cx: &EngineCx, spec: &LogSpec) -> Result<(), OpenError> {
    let written: io::Result<()> = async {
        cx.rt.replace_file(&spec.path.join(METADATA_FILE), &metadata_text(spec.topic_id)).await?;
        cx.rt.sync_dir(spec.path.parent().unwrap_or(Path::new("."))).await
    }
    .await;
    written.map_err(|error| LogError::io("create", &spec.path, &error).into())
}

pub(super) fn metadata_text(topic_id: TopicId) -> Vec<u8> {
    format!("version: 0\ntopic_id: {}", topic_id.0).into()
}

/// Fails if a checkpoint lists this log. Such a log has existed, because a log is checkpointed before its
/// creation is reported, and so it must not be recreated empty.
pub(super) fn fail_if_checkpointed(spec: &LogSpec) -> Result<(), OpenError> {
    let known = spec.entries.iter().map(|entry| entry.offset).max();
    known
        .map_or(Ok(()), |end| Err(OpenError::Missing { path: spec.path.clone(), end: Offset(end) }))
}

/// Syncs the directory, because a killed process may have created files without syncing their
/// names.
async fn sync_names(cx: &EngineCx, path: &Path) -> Result<(), OpenError> {
    for dir in [path, path.parent().unwrap_or(Path::new("."))] {
        let synced = cx.rt.sync_dir(dir).await;
        synced.map_err(|error| LogError::io("sync", dir, &error))?;
    }
    Ok(())
}

fn check_metadata(dir: &Path, bytes: &[u8], expected: TopicId) -> Result<(), OpenError> {
    let found = parse_metadata(bytes).map_err(|reason| OpenError::Unreadable {
        path: dir.join(METADATA_FILE),
        reason: format!("{reason}; {METADATA_REMEDY}"),
    })?;
    if found != expected {
        return Err(OpenError::OtherTopic { path: dir.to_owned(), found, expected });
    }
    Ok(())
}

/// The topic that `partition.metadata` names.
fn parse_metadata(bytes: &[u8]) -> Result<TopicId, &'static str> {
    let text = std::str::from_utf8(bytes).map_err(|_| "not text")?;
    let field = |name: &str| {
        text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':').map(str::trim))
    };
    if field("version") != Some("0") {
        return Err("not of version 0");
    }
    let id = field("topic_id").and_then(|id| id.parse().ok());
    id.map(TopicId).ok_or("without a topic id")
}

/// The topic id of the partition directory `dir`, if it can be read.
pub(super) async fn topic_id(rt: &Rt, dir: &Path) -> Option<TopicId> {
    try_topic_id(rt, dir).await.ok().flatten()
}

/// Like `topic_id`, but returns errors. Callers that discard data must not mistake a failed read or
/// a damaged file for a deleted topic.
pub(super) async fn try_topic_id(rt: &Rt, dir: &Path) -> Result<Option<TopicId>, DirError> {
    let path = dir.join(METADATA_FILE);
    let reason = match rt.read_file(&path, METADATA_MAX).await.map(|bytes| parse_metadata(&bytes)) {
        Ok(Ok(topic)) => return Ok(Some(topic)),
        Ok(Err(reason)) => reason,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(DirError::io("read", &path, &error)),
    };
    let entries = rt.list_dir(dir).await.map_err(|error| DirError::io("list", dir, &error))?;
    if is_unused(&DirFiles { entries, files: Vec::new() }) {
        return Ok(None);
    }
    Err(DirError::unreadable(&path, format!("{reason}; {METADATA_REMEDY}")))
}

/// Fails if a log that is never compacted has files left by a compaction.
async fn fail_if_compaction_files(rt: &Rt, path: &Path) -> Result<(), OpenError> {
    let entries = match rt.list_dir(path).await {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(LogError::io("list", path, &error).into()),
    };
    let names = entries.iter().map(|entry| entry.name.to_string_lossy());
    match names.into_iter().find(|name| Stage::parse(name).is_some()) {
        Some(name) => Err(OpenError::Unreadable {
            path: path.join(&*name),
            reason: "left by a compaction, but this log is never compacted; move the file away"
                .to_owned(),
        }),
        None => Ok(()),
    }
}

impl Listing {
    /// The index files that the last segment lacks.
    fn missing_indexes(&self) -> Vec<FileKind> {
        let Some((&last, _)) = self.segments.last_key_value() else { return Vec::new() };
        INDEXES.into_iter().filter(|kind| !self.beside.contains(&(*kind, last))).collect()
    }

    /// Whether the last segment's side files are complete and up to date.
    fn is_complete(&self, log: &Recovered, spec: &LogSpec) -> bool {
        let Some((&base, segment)) = log.segments.last_key_value() else { return false };
        let has = |kind| self.beside.contains(&(kind, base));
        let is_unread = spec.had_clean_shutdown && log.report.rescanned_bytes == 0;
        (segment.size() == 0 || is_unread)
            && has(FileKind::Index)
            && has(FileKind::TimeIndex)
            && (log.end == 0 || self.snapshots.contains(&log.end))
    }

    fn of(found: DirFiles) -> Self {
        let epochs = found.file(EPOCHS_FILE).map(<[u8]>::to_vec);
        let (mut segments, mut snapshots, mut with_txns) =
            (SortedMap::new(), Vec::new(), SortedSet::new());
        let (mut deleted, mut leftovers, mut beside) = (Vec::new(), Vec::new(), SortedSet::new());
        for entry in found.entries.into_iter().filter(|entry| !entry.is_dir) {
            let name = entry.name.to_string_lossy();
            match FileKind::parse(&name) {
                Some((FileKind::Log, base)) => drop(segments.insert(base, entry.len)),
                Some((FileKind::Snapshot, offset)) => snapshots.push(offset),
                Some((kind, base)) => {
                    with_txns.extend((kind == FileKind::TxnIndex && entry.len > 0).then_some(base));
                    beside.insert((kind, base));
                }
                // KRaft snapshots are deleted by the metadata log, not here.
                None if name.ends_with(names::DELETED_SUFFIX) && !name.contains(".checkpoint") => {
                    deleted.push(name.into_owned());
                }
                None if STAGED.contains(&&*name) => leftovers.push(name.into_owned()),
                None => {}
            }
        }
        snapshots.sort_unstable();
        // Snapshots from earlier shutdowns are redundant. Keep only the newest, and the snapshots at segment
        // boundaries.
        let newest = snapshots.last().copied();
        let stale =
            snapshots.iter().filter(|at| Some(**at) != newest && !segments.contains_key(at));
        leftovers.extend(stale.map(|&at| FileKind::Snapshot.name(at)));
        let orphans = beside.iter().filter(|(_, base)| !segments.contains_key(base));
        leftovers.extend(orphans.map(|(kind, base)| kind.name(*base)));
        Self { segments, snapshots, beside, with_txns, epochs, leftovers, deleted }
    }
}

/// Kafka's file that names the topic.
pub(super) const METADATA_FILE: &str = "partition.metadata";
const METADATA_REMEDY: &str = "restore the file, or move the partition's directory away";
/// `partition.metadata` has only two short lines.
const METADATA_MAX: usize = 4096;
/// Enough for the leader epochs of decades, and for a note that holds the largest producer snapshot.
pub(super) const SMALL_FILE_MAX: usize = 96 << 20;
