//! `odradek log dump`: prints partition files in the format of Kafka's dump tool.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use client::batches::open;
use engine::batch::header::sequence_after;
use engine::batch::{BatchView, Record, Records, TimestampType};
use engine::compress::Codecs;
use engine::ids::Offset;
use engine::producer::txn_index::TxnIndex;

use crate::segment::{SegmentReader, Tail, base_offset, extension, read_index, read_time_index};
use crate::{records, tier};

/// How much to print.
#[derive(Debug, Clone, Copy)]
pub struct DumpOptions {
    /// Print every record, not only the batches.
    pub deep_iteration: bool,
    /// Also print keys and values.
    pub contents: bool,
    /// Print only keys and values, without the records' metadata.
    pub contents_only: bool,
    /// How to decode keys and values.
    pub decoder: Decoder,
    /// Batches that begin at or after this file position are not printed.
    pub bytes_max: u64,
}

/// How to decode keys and values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decoder {
    Text,
    /// As cluster metadata records.
    Metadata,
    /// As records of `__consumer_offsets`.
    Groups,
    /// As records of `__share_group_state`.
    ShareStates,
    /// As records of `__remote_log_metadata`.
    RemoteSegments,
}

/// Prints files, or every known file of a directory.
pub fn run(paths: &[PathBuf], options: DumpOptions) -> Result<()> {
    each_file(paths, &mut |file| dump(file, options))
}

pub(crate) fn each_file(
    paths: &[PathBuf],
    visit: &mut dyn FnMut(&Path) -> Result<()>,
) -> Result<()> {
    for path in paths {
        if !path.is_dir() {
            visit(path)?;
            continue;
        }
        let mut files: Vec<_> = fs::read_dir(path)
            .with_context(|| format!("can't read {}", path.display()))?
            .map(|entry| Ok(entry?.path()))
            .collect::<Result<_>>()?;
        files.retain(|f| f.is_file());
        files.sort();
        for file in &files {
            visit(file)?;
        }
    }
    Ok(())
}

/// Prints one file.
pub fn dump(path: &Path, options: DumpOptions) -> Result<()> {
    println!("Dumping {}", path.display());
    match extension(path) {
        _ if has_batches(path) => dump_batches(path, options),
        _ if path.ends_with(REMOTE_SEGMENTS) => dump_remote_segments(path),
        "index" => {
            for e in read_index(path)? {
                println!("offset: {} position: {}", e.offset, e.position);
            }
            Ok(())
        }
        "timeindex" => {
            for e in read_time_index(path)? {
                println!("timestamp: {} offset: {}", e.timestamp, e.offset);
            }
            Ok(())
        }
        "snapshot" => dump_producers(path),
        "txnindex" => dump_aborted(path),
        _ => dump_text(path),
    }
}

pub(crate) const REMOTE_SEGMENTS: &str = "remote-segments.odradek";

pub(crate) fn has_batches(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    match extension(path) {
        // A segment that was set aside.
        "odradek" => name.contains(".log."),
        "log" => base_offset(path).is_ok(),
        other => other == "checkpoint",
    }
}

fn dump_batches(path: &Path, options: DumpOptions) -> Result<()> {
    match (base_offset(path), snapshot_end(path)) {
        _ if path.file_name().is_some_and(|name| name == "bootstrap.checkpoint") => {
            println!("KRaft bootstrap snapshot");
        }
        (_, Some((end, epoch))) => println!("Snapshot end offset: {end}, epoch: {epoch}"),
        (Ok(base), None) => println!("Log starting offset: {base}"),
        (Err(_), None) => {}
    }
    let mut codecs = Codecs::default();
    let mut opened = Vec::new();
    let tail = SegmentReader::open(path)?.for_each(&mut |position, batch| {
        if position >= options.bytes_max {
            return Ok(());
        }
        print_batch(position, batch);
        match options.deep_iteration {
            true => print_records(batch, &mut codecs, &mut opened, options),
            false => Ok(()),
        }
    })?;
    match tail {
        Tail::None => {}
        Tail::Zeros(bytes) => println!("{bytes} bytes of zeros follow: set aside, not written"),
        Tail::Broken(at, what) => println!("No batch at position {at}: {what}"),
    }
    Ok(())
}

/// The end offset and epoch of a metadata snapshot, parsed from its file name.
fn snapshot_end(path: &Path) -> Option<(i64, i32)> {
    let name = path.file_name()?.to_str()?.strip_suffix(".checkpoint")?;
    let (end, epoch) = name.split_once('-')?;
    Some((end.parse().ok()?, epoch.parse().ok()?))
}

fn print_batch(position: u64, batch: &BatchView<'_>) {
    println!(
        "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} \
         producerEpoch: {} partitionLeaderEpoch: {} isTransactional: {} isControl: {} \
         deleteHorizonMs: {} position: {position} {}: {} size: {} magic: 2 compresscodec: {} \
         crc: {} isvalid: {}",
        batch.base_offset,
        batch.last_offset(),
        batch.records_count,
        batch.base_sequence,
        batch.last_sequence(),
        batch.producer_id,
        batch.producer_epoch,
        batch.leader_epoch,
        batch.attributes.is_transactional(),
        batch.attributes.is_control(),
        if batch.attributes.has_delete_horizon() {
            format!("OptionalLong[{}]", batch.base_timestamp)
        } else {
            "OptionalLong.empty".to_owned()
        },
        dated(batch),
        batch.max_timestamp,
        batch.size(),
        batch.attributes.codec().map_or("unknown", engine::compress::Codec::name),
        batch.crc,
        batch.checksum_holds()
    );
}

fn print_records(
    batch: &BatchView<'_>,
    codecs: &mut Codecs,
    opened: &mut Vec<u8>,
    options: DumpOptions,
) -> Result<()> {
    let payload = open(codecs, batch, opened)?;
    for record in Records::new(payload, batch.records_count)? {
        let record = record?;
        let mut parts = Vec::new();
        if !options.contents_only {
            parts.push(metadata_of(batch, &record));
        }
        let (key, value) = (record.key, record.value);
        match batch.attributes.is_control() {
            true if options.contents_only => {}
            true => parts.push(records::of_control(key, value)?),
            false => {
                parts.extend(contents_of(record.offset(batch.header()).0, key, value, options))
            }
        }
        match parts.is_empty() {
            true => println!(),
            false => println!("| {}", parts.join(" ")),
        }
    }
    Ok(())
}

/// Formats a record's offset, timestamp, sizes, sequence and header keys.
fn metadata_of(batch: &BatchView<'_>, record: &Record<'_>) -> String {
    let sequence = match batch.base_sequence {
        ..0 => -1,
        base => sequence_after(base, record.offset_delta),
    };
    let headers: Vec<_> = record.headers.map(|it| String::from_utf8_lossy(it.key)).collect();
    format!(
        "offset: {} {}: {} keySize: {} valueSize: {} sequence: {sequence} headerKeys: [{}]",
        record.offset(batch.header()),
        dated(batch),
        record.timestamp(batch.header()),
        record.key.map_or(-1, |k| k.len() as i64),
        record.value.map_or(-1, |v| v.len() as i64),
        headers.join(",")
    )
}

/// The formatted key and value, leaving out any that is absent or not requested.
fn contents_of(
    offset: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    options: DumpOptions,
) -> impl Iterator<Item = String> {
    let (key, value) = decoded(offset, key, value, options);
    let key = key.map(|key| format!("key: {key}"));
    key.into_iter().chain(value.map(|value| format!("payload: {value}")))
}

/// A key and a value as text.
pub(crate) fn decoded(
    offset: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    options: DumpOptions,
) -> (Option<String>, Option<String>) {
    let text = |bytes: Option<&[u8]>| bytes.map(|it| String::from_utf8_lossy(it).into_owned());
    match options.decoder {
        _ if !options.contents => (None, None),
        Decoder::Text => (text(key), text(value)),
        Decoder::Metadata => records::of_metadata(offset, value),
        Decoder::Groups => records::of_groups(offset, key, value),
        Decoder::ShareStates => records::of_share_states(offset, key, value),
        Decoder::RemoteSegments => (None, Some(tier::of_record(offset, value))),
    }
}

/// The name of a batch's timestamp type.
pub(crate) fn dated(batch: &BatchView<'_>) -> &'static str {
    match batch.attributes.timestamp_type() {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    }
}

fn dump_producers(path: &Path) -> Result<()> {
    let bytes = crate::read(path)?;
    for p in engine::producer::snapshot::decode(&bytes)? {
        println!("{p:?}");
    }
    Ok(())
}

fn dump_aborted(path: &Path) -> Result<()> {
    let bytes = crate::read(path)?;
    for entry in TxnIndex::decode(&bytes, Offset(base_offset(path)?))?.entries() {
        println!("{entry:?}");
    }
    Ok(())
}

fn dump_remote_segments(path: &Path) -> Result<()> {
    let bytes = crate::read(path)?;
    match tier::of_catalog(&bytes) {
        Ok(lines) => lines.iter().for_each(|line| println!("{line}")),
        Err(error) => println!("Unusable, so the broker reads __remote_log_metadata: {error:#}"),
    }
    Ok(())
}

fn dump_text(path: &Path) -> Result<()> {
    let bytes = crate::read(path)?;
    match std::str::from_utf8(&bytes) {
        Ok(text) if !text.contains('\0') => {
            print!("{text}");
            if !text.ends_with('\n') {
                println!();
            }
        }
        _ => println!("{} bytes of a kind that has no text form", bytes.len()),
    }
    Ok(())
}
