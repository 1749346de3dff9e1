//! Helpers shared by the producers: build batches, send them, and record the responses.

use std::rc::Rc;

use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::{Codec, Codecs, Compression};
use engine::ids::{ProducerEpoch, ProducerId};
use wire::cursor::Cursor;
use wire::error::DecodeError;
use wire::error_code::ErrorCode;
use wire::msg::produce::{PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData};
use wire::primitives::Records;

use super::Scene;
use crate::history::{Batch, Place, Step};
use crate::record::RecordId;
use crate::rng::Rng;

/// A batch ready to be sent.
#[derive(Clone, Debug)]
pub(super) struct Prepared {
    /// The batch's number in the history.
    pub(super) number: usize,
    pub(super) place: Place,
    pub(super) count: i32,
    pub(super) bytes: Rc<Vec<u8>>,
}

/// How large a batch is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Size {
    /// From a few bytes to a few KiB.
    Any,
    /// About 100 KB.
    Large,
    /// One record with about that many bytes.
    Of(usize),
}

/// One partition's result in a Produce response.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProduceResult {
    pub(super) code: ErrorCode,
    pub(super) base: i64,
}

/// Builds a batch and adds it to the history.
pub(super) fn prepare(
    scene: &Scene,
    rng: &mut Rng,
    place: Place,
    acks: i16,
    producer: Option<(i64, i16, i32)>,
    size: Size,
) -> Prepared {
    let mut history = scene.history.borrow_mut();
    let number = history.batches.len();
    // Sizes vary and sometimes exceed a disk block, so that batches start anywhere in a block.
    let (count, filler) = match size {
        Size::Any => (*rng.pick(&[1, 1, 1, 2, 3, 8]), *rng.pick(&[0, 10, 60, 200, 900, 3_000])),
        Size::Large => *rng.pick(&[(1, 100_000), (4, 25_000), (5, 17_777), (2, 60_000)]),
        Size::Of(bytes) => (1, bytes),
    };
    let records: Vec<RecordId> = (0..count).map(|index| RecordId::of(number, index)).collect();
    let (id, epoch, base_sequence) = producer.unwrap_or((-1, -1, -1));
    let codec = match rng.below(16) {
        0 => Codec::Lz4,
        1 => Codec::Snappy,
        _ => Codec::None,
    };
    let mut builder = BatchBuilder::new(BatchOptions {
        compression: Compression::new(codec),
        producer_id: ProducerId(id),
        producer_epoch: ProducerEpoch(epoch),
        base_sequence,
        ..BatchOptions::default()
    });
    let timestamp = scene.rt.wall_ms();
    for record in &records {
        let value = record.value(filler);
        builder.push(&NewRecord { timestamp, value: Some(&value), ..NewRecord::default() });
    }
    let bytes = Rc::new(builder.build(&mut Codecs::default()));
    let (acked, rejected) = (None, None);
    history.batches.push(Batch {
        place,
        acks,
        producer,
        records,
        timestamp,
        attempts: 0,
        sent: None,
        acked,
        rejected,
    });
    Prepared { number, place, count: i32::try_from(count).expect("few"), bytes }
}

/// A Produce request for these batches, which must be for different partitions.
pub(super) fn request<'a>(acks: i16, batches: &'a [&'a Prepared]) -> ProduceRequest<'a> {
    let topic = |batch: &&'a Prepared| {
        let data = PartitionProduceData {
            index: batch.place.partition,
            records: Some(Records::Inline(&batch.bytes)),
        };
        TopicProduceData {
            topic_id: batch.place.topic,
            partition_data: vec![data].into(),
            ..TopicProduceData::default()
        }
    };
    ProduceRequest {
        acks,
        timeout_ms: 2_000,
        topic_data: batches.iter().map(topic).collect(),
        ..ProduceRequest::default()
    }
}

/// Decodes a Produce response.
pub(super) fn outcomes(
    cur: &mut Cursor<'_>,
    version: i16,
) -> Result<Vec<ProduceResult>, DecodeError> {
    let response = ProduceResponse::decode(cur, version)?;
    let mut results = Vec::new();
    for topic in &response.responses {
        results.extend(topic.partition_responses.iter().map(|partition| ProduceResult {
            code: ErrorCode(partition.error_code),
            base: partition.base_offset,
        }));
    }
    Ok(results)
}

/// Records in the history that these batches are being sent.
pub(super) fn note_sent(scene: &Scene, batches: &[&Prepared]) {
    let mut history = scene.history.borrow_mut();
    for batch in batches {
        let noted = &mut history.batches[batch.number];
        noted.attempts += 1;
        noted.sent.get_or_insert(scene.now());
        let noted = &history.batches[batch.number];
        history.say(scene.now(), || {
            let Batch { place, acks, producer, .. } = noted;
            let (number, count) = (batch.number, batch.count);
            format!("produce batch {number} to {place}: {count} records, acks {acks}, {producer:?}")
        });
    }
}

/// Records a batch's result in the history.
pub(super) fn note_result(scene: &Scene, batch: &Prepared, result: ProduceResult) {
    let now = scene.now();
    let mut history = scene.history.borrow_mut();
    history.say(now, || format!("batch {}: {} at {}", batch.number, result.code, result.base));
    let noted = &mut history.batches[batch.number];
    if !result.code.is_ok() {
        noted.rejected = Some(result.code);
        return;
    }
    match noted.acked {
        None => {
            noted.acked = Some(result.base);
            if noted.acks == -1 {
                history.steps.push(Step::Acked(batch.number));
            }
        }
        Some(before) if before != result.base => {
            let message = format!(
                "batch {} was acknowledged at {before}, and again at {}",
                batch.number, result.base
            );
            history.violate(now, "exactly_once", message);
        }
        Some(_) => {}
    }
}

/// The first Produce version that uses topic ids instead of names.
pub(super) const PRODUCE_VERSION: i16 = 13;
