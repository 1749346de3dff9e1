//! `odradek log dump --json`: one line of JSON for each batch, record or entry, so that a file of any
//! size can be piped. Each line names its `file`, and its `kind`.

use std::path::{Path, PathBuf};

use anyhow::Result;
use client::batches::open;
use engine::batch::{BatchView, Record, Records};
use engine::compress::{Codec, Codecs};
use engine::ids::Offset;
use engine::producer::txn_index::TxnIndex;
use serde_json::{Value, json};

use crate::dump::{self, Decoder, DumpOptions};
use crate::segment::{SegmentReader, Tail, base_offset, extension, read_index, read_time_index};
use crate::{records, tier};

/// Takes the kind and the fields of one line.
type Out<'a> = dyn FnMut(&str, Value) + 'a;

/// Prints files, or every file of a directory.
pub fn run(paths: &[PathBuf], options: DumpOptions) -> Result<()> {
    dump::each_file(paths, &mut |path| {
        of_file(path, options, &mut |kind, mut line| {
            line["file"] = path.to_string_lossy().into_owned().into();
            line["kind"] = kind.into();
            println!("{line}");
        })
    })
}

fn of_file(path: &Path, options: DumpOptions, out: &mut Out<'_>) -> Result<()> {
    let read = || crate::read(path);
    match extension(path) {
        _ if dump::has_batches(path) => return of_batches(path, options, out),
        _ if path.ends_with(dump::REMOTE_SEGMENTS) => match tier::of_catalog(&read()?) {
            Ok(lines) => out("text", json!({"text": lines.join("\n")})),
            Err(error) => out("broken", json!({"position": 0, "reason": format!("{error:#}")})),
        },
        "index" => {
            for it in read_index(path)? {
                out("index", json!({"offset": it.offset, "position": it.position}));
            }
        }
        "timeindex" => {
            for it in read_time_index(path)? {
                out("time_index", json!({"offset": it.offset, "timestamp": it.timestamp}));
            }
        }
        "snapshot" => {
            for (id, it) in engine::producer::snapshot::decode(&read()?)? {
                let line = json!({
                    "producer_id": id.0, "producer_epoch": it.epoch.0,
                    "coordinator_epoch": it.coordinator_epoch, "timestamp": it.last_timestamp,
                    "transaction_first_offset": it.current_txn_first.map(|first| first.0),
                });
                out("producer", line);
            }
        }
        "txnindex" => {
            for it in TxnIndex::decode(&read()?, Offset(base_offset(path)?))?.entries() {
                let line = json!({
                    "producer_id": it.producer_id.0, "first_offset": it.first.0,
                    "last_offset": it.last.0, "last_stable_offset": it.last_stable.0,
                });
                out("aborted", line);
            }
        }
        _ => {
            let bytes = read()?;
            match std::str::from_utf8(&bytes) {
                Ok(text) if !text.contains('\0') => out("text", json!({"text": text})),
                _ => out("binary", json!({"bytes": bytes.len()})),
            }
        }
    }
    Ok(())
}

fn of_batches(path: &Path, options: DumpOptions, out: &mut Out<'_>) -> Result<()> {
    let (mut codecs, mut opened) = (Codecs::default(), Vec::new());
    let tail = SegmentReader::open(path)?.for_each(&mut |position, batch| {
        out("batch", of_batch(position, batch));
        if options.deep_iteration {
            let payload = open(&mut codecs, batch, &mut opened)?;
            for record in Records::new(payload, batch.records_count)? {
                out("record", of_record(batch, &record?, options)?);
            }
        }
        Ok(())
    })?;
    match tail {
        Tail::None => {}
        Tail::Zeros(bytes) => out("zeros", json!({"bytes": bytes})),
        Tail::Broken(position, why) => out("broken", json!({"position": position, "reason": why})),
    }
    Ok(())
}

fn of_batch(position: u64, batch: &BatchView<'_>) -> Value {
    json!({
        "position": position, "bytes": batch.size(), "records": batch.records_count,
        "first_offset": batch.base_offset.0, "last_offset": batch.last_offset().0,
        "leader_epoch": batch.leader_epoch.0, "producer_id": batch.producer_id.0,
        "producer_epoch": batch.producer_epoch.0, "first_sequence": batch.base_sequence,
        "is_transactional": batch.attributes.is_transactional(),
        "is_control": batch.attributes.is_control(),
        "timestamp_type": dump::dated(batch), "timestamp": batch.max_timestamp,
        "compression": batch.attributes.codec().map_or("unknown", Codec::name),
        "crc": batch.crc, "is_valid": batch.checksum_holds(),
    })
}

fn of_record(batch: &BatchView<'_>, record: &Record<'_>, options: DumpOptions) -> Result<Value> {
    let offset = record.offset(batch.header()).0;
    let (key, value) = match batch.attributes.is_control() {
        true => (None, Some(records::of_control(record.key, record.value)?)),
        false => dump::decoded(offset, record.key, record.value, options),
    };
    // A decoder gives JSON, or else a sentence that says why it could not.
    let nested = |text: String| match options.decoder {
        Decoder::Text => Value::String(text),
        _ => serde_json::from_str(&text).unwrap_or(Value::String(text)),
    };
    let headers: Vec<_> = record.headers.map(|it| String::from_utf8_lossy(it.key)).collect();
    Ok(json!({
        "offset": offset, "timestamp": record.timestamp(batch.header()), "header_keys": headers,
        "key": key.map(nested), "value": value.map(nested),
    }))
}
