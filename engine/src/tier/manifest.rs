//! A segment's manifest: JSON that describes its other two objects.
//!
//! The plug-in fails on a field that it does not know, except in `remoteLogSegmentMetadata`.

use std::ops::Range;

use serde_json::Value;
use wire::primitives::Uuid;

pub use super::chunks::{Chunks, pack, unpack};
use super::record::{FormatError, RemoteSegment, SegmentId, SegmentState};
use crate::ids::TopicId;

/// The content of a `.rsm-manifest` object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The layout of `.log`.
    pub chunks: Chunks,
    /// The layout of `.indexes`.
    pub indexes: Indexes,
    /// Whether each chunk is a zstd frame.
    pub is_compressed: bool,
    /// The record that announced the segment, without custom bytes and the upload's id. Only a
    /// restore needs it, so a manifest in which it is missing or malformed is still read.
    pub segment: Option<(SegmentId, RemoteSegment)>,
}

/// Where each index lies in `.indexes`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Indexes {
    /// The offset index.
    pub offset: Range<u64>,
    /// The time index.
    pub timestamp: Range<u64>,
    /// The producer snapshot behind the segment's last offset.
    pub producer_snapshot: Range<u64>,
    /// The leader epoch checkpoint, from the log start offset to the segment's end.
    pub leader_epoch: Range<u64>,
    /// The transaction index, if the segment has one.
    pub transaction: Option<Range<u64>>,
}

impl Indexes {
    /// Where Kafka's indexes end. Odradek's sidecar may follow.
    #[must_use]
    pub fn end(&self) -> u64 {
        let all = [&self.offset, &self.timestamp, &self.producer_snapshot, &self.leader_epoch];
        all.into_iter().chain(&self.transaction).map(|it| it.end).max().unwrap_or_default()
    }

    fn json(&self) -> String {
        let of = |it: &Range<u64>| {
            format!(r#"{{"position":{},"size":{}}}"#, it.start, it.end - it.start)
        };
        format!(
            r#"{{"offset":{},"timestamp":{},"producerSnapshot":{},"leaderEpoch":{},"transaction":{}}}"#,
            of(&self.offset),
            of(&self.timestamp),
            of(&self.producer_snapshot),
            of(&self.leader_epoch),
            self.transaction.as_ref().map_or_else(|| "null".to_owned(), of),
        )
    }

    fn read(json: &Value) -> Result<Self, FormatError> {
        let range = |name: &str| {
            let within = |error| FormatError(format!("in the index {name}, {error}"));
            let position = size(&json[name], "position").map_err(within)?;
            Ok::<_, FormatError>(position..position + size(&json[name], "size").map_err(within)?)
        };
        Ok(Self {
            offset: range("offset")?,
            timestamp: range("timestamp")?,
            producer_snapshot: range("producerSnapshot")?,
            leader_epoch: range("leaderEpoch")?,
            transaction: (!json["transaction"].is_null())
                .then(|| range("transaction"))
                .transpose()?,
        })
    }
}

impl Manifest {
    /// The size of the largest manifest that is read.
    pub const BYTES_MAX: u64 = 2 << 20;

    /// The object's bytes, with the fields in the plug-in's order.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let segment = self.segment.as_ref().map_or_else(String::new, |(id, segment)| {
            format!(r#","remoteLogSegmentMetadata":{}"#, segment_json(id, segment))
        });
        format!(
            r#"{{"version":"1","chunkIndex":{},"segmentIndexes":{},"compression":{}{segment}}}"#,
            self.chunks.json(),
            self.indexes.json(),
            self.is_compressed,
        )
        .into_bytes()
    }

    /// Reads an object's bytes.
    ///
    /// # Errors
    /// If they are malformed, or describe a segment that is encrypted or an Iceberg table.
    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let reject = |why: &str| Err(FormatError(why.to_owned()));
        if bytes.starts_with(b"PFA1") {
            return reject(
                "the segment is in the plug-in's Iceberg format, which is not supported",
            );
        }
        if bytes.len() as u64 > Self::BYTES_MAX {
            return reject(&format!("the manifest has more than {} bytes", Self::BYTES_MAX));
        }
        let json: Value = serde_json::from_slice(bytes)
            .map_err(|error| FormatError(format!("the manifest is not JSON: {error}")))?;
        if json["version"] != "1" {
            return reject("the manifest's version is not \"1\", the only one that is supported");
        }
        if !json["encryption"].is_null() {
            return reject(
                "the segment is encrypted (rsm.config.encryption.enabled), which is not supported",
            );
        }
        let Some(is_compressed) = json["compression"].as_bool() else {
            return reject("compression is not true or false");
        };
        let chunks = read_chunks(&json["chunkIndex"], is_compressed)?;
        let indexes = Indexes::read(&json["segmentIndexes"])?;
        let segment = read_segment(&json["remoteLogSegmentMetadata"], &chunks, &indexes);
        Ok(Self { chunks, indexes, is_compressed, segment })
    }
}

fn read_chunks(json: &Value, is_compressed: bool) -> Result<Chunks, FormatError> {
    let (chunk, file) = (size(json, "originalChunkSize")?, size(json, "originalFileSize")?);
    if chunk == 0 {
        return Err(FormatError("originalChunkSize is 0".to_owned()));
    }
    let plain = Chunks::plain(chunk, file);
    match (json["type"].as_str(), json["transformedChunks"].as_str(), is_compressed) {
        (Some("variable"), Some(sizes), true) => plain.with_sizes(sizes),
        (Some("fixed"), _, false) => {
            let full = file.saturating_sub(1) / chunk * size(json, "transformedChunkSize")?;
            let stored = full + size(json, "finalTransformedChunkSize")?;
            let differs = || format!("a plain segment of {file} bytes is stored in {stored}");
            if stored == file { Ok(plain) } else { Err(FormatError(differs())) }
        }
        _ => Err(FormatError(format!(
            "the type of chunkIndex does not fit compression={is_compressed}"
        ))),
    }
}

/// Sizes and positions are Java's `int`.
fn size(json: &Value, name: &str) -> Result<u64, FormatError> {
    let size = json[name].as_u64().filter(|it| i32::try_from(*it).is_ok());
    size.ok_or_else(|| FormatError(format!("{name} is not a number from 0 to {}", i32::MAX)))
}

fn segment_json(id: &SegmentId, segment: &RemoteSegment) -> String {
    let topic = Value::from(id.topic.as_str());
    let partition = format!(r#"{{"topic":{topic},"partition":{}}}"#, id.partition);
    let partition = format!(r#"{{"topicId":"{}","topicPartition":{partition}}}"#, id.topic_id);
    let epochs = segment.epochs.iter().map(|(epoch, offset)| format!(r#""{epoch}":{offset}"#));
    format!(
        concat!(
            r#"{{"remoteLogSegmentId":{{"topicIdPartition":{},"id":"{}"}},"startOffset":{},"#,
            r#""endOffset":{},"maxTimestampMs":{},"brokerId":{},"eventTimestampMs":{},"#,
            r#""segmentLeaderEpochs":{{{}}},"txnIdxEmpty":{}}}"#
        ),
        partition,
        id.id,
        segment.start,
        segment.end,
        segment.max_timestamp_ms,
        segment.broker,
        segment.event_ms,
        epochs.collect::<Vec<_>>().join(","),
        segment.has_no_txns,
    )
}

fn read_segment(
    json: &Value,
    chunks: &Chunks,
    indexes: &Indexes,
) -> Option<(SegmentId, RemoteSegment)> {
    let uuid = |json: &Value| json.as_str()?.parse::<Uuid>().ok();
    let int = |json: &Value| i32::try_from(json.as_i64()?).ok();
    let partition = &json["remoteLogSegmentId"]["topicIdPartition"];
    let id = SegmentId {
        topic: partition["topicPartition"]["topic"].as_str()?.to_owned(),
        topic_id: TopicId(uuid(&partition["topicId"])?),
        partition: int(&partition["topicPartition"]["partition"])?,
        id: uuid(&json["remoteLogSegmentId"]["id"])?,
    };
    let epochs = json["segmentLeaderEpochs"].as_object()?.iter();
    let epochs = epochs.map(|(epoch, offset)| epoch.parse().ok().zip(offset.as_i64()));
    let segment = RemoteSegment {
        id: id.id,
        start: json["startOffset"].as_i64()?,
        end: json["endOffset"].as_i64()?,
        broker: int(&json["brokerId"])?,
        max_timestamp_ms: json["maxTimestampMs"].as_i64()?,
        event_ms: json["eventTimestampMs"].as_i64()?,
        epochs: epochs.collect::<Option<_>>()?,
        size: u32::try_from(chunks.file_bytes()).ok()?,
        custom: None,
        state: SegmentState::CopyStarted,
        // Kafka before 4.0 has no such field.
        has_no_txns: json["txnIdxEmpty"].as_bool().unwrap_or(indexes.transaction.is_none()),
        upload: None,
    };
    Some((id, segment.checked().ok()?))
}
