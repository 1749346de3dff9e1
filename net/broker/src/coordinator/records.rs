//! Reads the batches and records of the topics that brokers keep for themselves.

use std::rc::Rc;

use engine::batch::header::{BatchView, Batches};
use engine::batch::legacy::to_format_2;
use engine::batch::records::{Record, Records};
use engine::compress::{Codec, Codecs};
use engine::ids::LeaderEpoch;
use engine::partition::{Partition, ReadBound, ReadSpec};
use engine::rt::Rt;

/// Calls `visit` for every batch that the partition has now, in order. Stops at the first error.
pub(crate) async fn each_batch(
    rt: &Rt,
    partition: &Rc<Partition>,
    piece_bytes: usize,
    mut visit: impl FnMut(&BatchView<'_>, &mut Codecs) -> Result<(), String>,
) -> Result<(), String> {
    let (mut at, end) = {
        let offsets = partition.offsets();
        (offsets.log_start, offsets.log_end)
    };
    let (mut codecs, mut bytes) = (Codecs::default(), Vec::new());
    while at < end {
        let spec = ReadSpec {
            from: at,
            max_bytes: piece_bytes,
            at_least_one: true,
            up_to: ReadBound::LogEnd,
        };
        let read = partition.read(spec).await.map_err(|error| error.to_string())?;
        bytes.clear();
        read.slices.iter().for_each(|slice| bytes.extend_from_slice(slice));
        let upgraded = to_format_2(&bytes, &mut codecs, OPENED_BYTES_MAX);
        let upgraded = upgraded.map_err(|error| error.to_string())?;
        let before = at;
        for batch in Batches::new(&upgraded) {
            let batch = batch.map_err(|error| error.to_string())?;
            visit(&batch, &mut codecs)
                .map_err(|error| format!("at offset {}: {error}", batch.base_offset.0))?;
            at = batch.next_offset();
            rt.yield_now().await;
        }
        if at == before {
            return Err(format!("nothing can be read at offset {}", at.0));
        }
    }
    Ok(())
}

/// Calls `visit` for each record in fetched `bytes` from offset `from` on, with its offset. Returns the offset
/// after the last whole batch, and that batch's leader epoch. An error continues a sentence about the partition.
pub fn each_record(
    bytes: &[u8],
    from: i64,
    visit: &mut dyn FnMut(i64, &Record<'_>),
) -> Result<(i64, Option<LeaderEpoch>), String> {
    let (mut until, mut epoch) = (from, None);
    let (mut codecs, mut opened) = (Codecs::default(), Vec::new());
    let upgraded = to_format_2(bytes, &mut codecs, OPENED_BYTES_MAX);
    let upgraded = upgraded.map_err(|error| format!("is damaged: {error}"))?;
    for batch in Batches::new(&upgraded).map_while(Result::ok) {
        let damaged = |why: String| format!("is damaged at offset {}: {why}", batch.base_offset);
        until = until.max(batch.next_offset().0);
        epoch = Some(batch.leader_epoch).filter(|it| *it != LeaderEpoch::NONE);
        if batch.attributes.is_control() {
            continue;
        }
        if !batch.checksum_holds() {
            return Err(damaged("the batch does not match its checksum".to_owned()));
        }
        let payload = open(&batch, &mut codecs, &mut opened).map_err(damaged)?;
        let all = Records::new(payload, batch.records_count);
        for record in all.map_err(|error| damaged(error.to_string()))? {
            let record = record.map_err(|error| damaged(error.to_string()))?;
            let offset = record.offset(&batch).0;
            if offset >= from {
                visit(offset, &record);
            }
        }
    }
    match until == from && !bytes.is_empty() {
        true => Err(format!("has no whole batch at offset {from}")),
        false => Ok((until, epoch)),
    }
}

/// The records of a batch, decompressed into `opened` where they are compressed.
pub fn open<'a>(
    batch: &BatchView<'a>,
    codecs: &mut Codecs,
    opened: &'a mut Vec<u8>,
) -> Result<&'a [u8], String> {
    match batch.attributes.codec() {
        Some(Codec::None) => Ok(batch.payload()),
        Some(codec) => {
            let done = codecs.decompress(codec, batch.payload(), OPENED_BYTES_MAX, opened);
            done.map_err(|error| error.to_string())?;
            Ok(opened)
        }
        None => Err(format!("unknown codec {}", batch.attributes.codec_id())),
    }
}

/// Maximum decompressed size of a batch.
pub(crate) const OPENED_BYTES_MAX: usize = 64 << 20;
