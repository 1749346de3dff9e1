//! `odradek log verify`: checks every checksum, offset and index in partition directories.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use client::batches::open;
use engine::batch::{BatchView, Records};
use engine::compress::Codecs;
use lean::SortedMap;
use operations::words::count;

use crate::gaps::Gaps;
use crate::segment::{SegmentReader, Tail, base_offset, extension, read_index, read_time_index};

/// Checks directories and prints each fault; returns an error if there is any. As JSON, each partition is
/// one line.
pub fn run(paths: &[PathBuf], as_json: bool) -> Result<()> {
    let mut faults = 0;
    for path in paths {
        for dir in partition_dirs(path)? {
            let mut report = verify_partition(&dir)?;
            report.faults.extend(report.torn.take());
            let (missing, mut notes) = report.gaps.judge(&dir)?;
            report.faults.extend(missing);
            let first = first_offset(&dir)?;
            if first > 0 && was_tiered(&dir) {
                let check = "`odradek tier check` checks those in the object store";
                notes.push(format!("offsets below {first} are not on this disk; {check}"));
            }
            let first = report.first_offset.unwrap_or(first);
            match as_json {
                true => print_json(&dir, &report, first, &notes),
                false => print_text(&dir, &report, first, &notes),
            }
            faults += report.faults.len();
        }
    }
    if faults > 0 {
        bail!("{} found; nothing was changed", count(faults, "fault", "faults"));
    }
    Ok(())
}

fn print_text(dir: &Path, report: &Report, first: i64, notes: &[String]) {
    for line in report.faults.iter().chain(notes) {
        println!("{}: {line}", dir.display());
    }
    println!(
        "{}: {}, {}, {}, {} bytes, offsets {first} to {}: {}",
        dir.display(),
        count(report.segments, "segment", "segments"),
        count(report.batches, "batch", "batches"),
        count(report.records, "record", "records"),
        report.bytes,
        report.next_offset,
        if report.faults.is_empty() { "sound" } else { "NOT SOUND" }
    );
}

fn print_json(dir: &Path, report: &Report, first: i64, notes: &[String]) {
    let line = serde_json::json!({
        "directory": dir.to_string_lossy(), "is_sound": report.faults.is_empty(),
        "segments": report.segments, "batches": report.batches, "records": report.records,
        "bytes": report.bytes, "start": first, "end": report.next_offset,
        "faults": report.faults, "notes": notes,
    });
    println!("{line}");
}

/// The path itself if it contains segments, otherwise its subdirectories that do.
pub fn partition_dirs(path: &Path) -> Result<Vec<PathBuf>> {
    if !segments(path)?.is_empty() {
        return Ok(vec![path.to_owned()]);
    }
    let mut dirs = Vec::new();
    for entry in fs::read_dir(path)? {
        let dir = entry?.path();
        // Only root may read `lost+found`.
        if dir.is_dir() && !dir.ends_with("lost+found") && !segments(&dir)?.is_empty() {
            dirs.push(dir);
        }
    }
    dirs.sort();
    if dirs.is_empty() {
        bail!("{} holds no partition: no directory in it has a .log file", path.display());
    }
    Ok(dirs)
}

/// The `.log` files of a directory, sorted by offset.
fn segments(dir: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir).with_context(|| format!("can't read {}", dir.display()))?;
    let mut files: Vec<_> = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    files.retain(|f| extension(f) == "log" && base_offset(f).is_ok());
    files.sort();
    Ok(files)
}

/// The offset in the name of a partition's oldest segment.
pub fn first_offset(dir: &Path) -> Result<i64> {
    segments(dir)?.first().map_or(Ok(0), |file| base_offset(file))
}

/// Whether Odradek has kept the partition in `dir` as a tiered one.
pub fn was_tiered(dir: &Path) -> bool {
    dir.join("local-start.odradek").exists()
}

#[derive(Debug, Default)]
pub struct Report {
    segments: usize,
    batches: u64,
    records: u64,
    bytes: u64,
    first_offset: Option<i64>,
    next_offset: i64,
    gaps: Gaps,
    pub last_epoch: i32,
    pub producer_id_max: Option<i64>,
    pub faults: Vec<String>,
    /// Describes an incomplete write at the end of the last segment, if there is one. A crash can leave that,
    /// and recovery repairs it.
    pub torn: Option<String>,
}

pub fn verify_partition(dir: &Path) -> Result<Report> {
    let mut report = Report { last_epoch: -1, ..Default::default() };
    let mut codecs = Codecs::default();
    for path in segments(dir)? {
        report.segments += 1;
        let base = base_offset(&path)?;
        report.gaps.begin_segment(base, (report.segments > 1).then_some(report.next_offset));
        report.next_offset = report.next_offset.max(base);
        let mut batches = SortedMap::new();
        let tail = SegmentReader::open(&path)?.for_each(&mut |position, batch| {
            batches.insert(position, batch.last_offset().0);
            verify_batch(&mut report, &mut codecs, (&path, position), batch);
            Ok(())
        })?;
        // An incomplete write at the end of the previous segment is a fault, because a crash can leave one
        // only in the last segment.
        report.faults.extend(report.torn.take());
        if let Tail::Broken(at, what) = tail {
            report.torn = Some(format!("{}: no batch at {at}: {what}", name(&path)));
        }
        verify_indexes(&mut report, &path, &batches)?;
    }
    Ok(report)
}

/// The faults in the index file `index`, checked against its segment.
pub fn index_faults(index: &Path) -> Result<Vec<String>> {
    let log = index.with_extension("log");
    let (mut report, mut batches) = (Report::default(), SortedMap::new());
    SegmentReader::open(&log)?.for_each(&mut |position, batch| {
        batches.insert(position, batch.last_offset().0);
        report.next_offset = batch.next_offset().0;
        Ok(())
    })?;
    verify_indexes(&mut report, &log, &batches)?;
    let of_this = format!("{}: ", name(index));
    Ok(report.faults.into_iter().filter(|fault| fault.starts_with(&of_this)).collect())
}

fn verify_batch(
    report: &mut Report,
    codecs: &mut Codecs,
    (path, position): (&Path, u64),
    batch: &BatchView<'_>,
) {
    let at = format!("{} at {position}, offset {}", name(path), batch.base_offset);
    report.batches += 1;
    report.bytes += batch.size() as u64;
    report.first_offset.get_or_insert(batch.base_offset.0);
    if batch.base_offset.0 < report.next_offset {
        report.faults.push(format!("{at}: offsets before {} were there", report.next_offset));
    }
    let is_thinned = i64::from(batch.records_count) <= i64::from(batch.last_offset_delta);
    report.gaps.is_compacted |= is_thinned || batch.base_offset.0 > report.next_offset;
    report.next_offset = batch.next_offset().0;
    if batch.leader_epoch.0 < report.last_epoch {
        let (epoch, last) = (batch.leader_epoch, report.last_epoch);
        report.faults.push(format!("{at}: leader epoch {epoch} after {last}"));
    }
    report.last_epoch = batch.leader_epoch.0;
    if batch.producer_id.0 >= 0 {
        report.producer_id_max = report.producer_id_max.max(Some(batch.producer_id.0));
    }
    if !batch.checksum_holds() {
        report.faults.push(format!("{at}: the checksum does not match"));
        return;
    }
    match count_records(codecs, batch) {
        Ok((count, lacks_key)) => {
            report.records += count;
            report.gaps.lacks_key |= lacks_key;
        }
        Err(e) => report.faults.push(format!("{at}: {e:#}")),
    }
}

/// The number of records, and whether one of them has no key.
fn count_records(codecs: &mut Codecs, batch: &BatchView<'_>) -> Result<(u64, bool)> {
    let mut opened = Vec::new();
    let payload = open(codecs, batch, &mut opened)?;
    let mut last_delta = -1;
    let (mut count, mut lacks_key) = (0, false);
    for record in Records::new(payload, batch.records_count)? {
        let record = record?;
        if record.offset_delta <= last_delta || record.offset_delta > batch.last_offset_delta {
            bail!("offset delta {} after {last_delta}", record.offset_delta);
        }
        last_delta = record.offset_delta;
        count += 1;
        lacks_key |= record.key.is_none();
    }
    Ok((count, lacks_key))
}

/// Checks that each index entry points to an existing batch.
fn verify_indexes(report: &mut Report, log: &Path, batches: &SortedMap<u64, i64>) -> Result<()> {
    let index = log.with_extension("index");
    if index.exists() {
        for e in read_index(&index)? {
            let found = u64::try_from(e.position).ok().and_then(|p| batches.get(&p));
            if found.is_none_or(|&last| last < e.offset) {
                report.faults.push(format!(
                    "{}: offset {} is not at position {}",
                    name(&index),
                    e.offset,
                    e.position
                ));
            }
        }
    }
    let index = log.with_extension("timeindex");
    if index.exists() {
        let mut last = i64::MIN;
        for e in read_time_index(&index)? {
            if e.timestamp < last || e.offset >= report.next_offset {
                report.faults.push(format!(
                    "{}: timestamp {} with offset {} does not fit",
                    name(&index),
                    e.timestamp,
                    e.offset
                ));
            }
            last = e.timestamp;
        }
    }
    Ok(())
}

fn name(path: &Path) -> String {
    path.file_name().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default()
}
