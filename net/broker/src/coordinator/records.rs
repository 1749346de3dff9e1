//! Reads a partition of a coordinator's internal topic from start to end.

use std::rc::Rc;

use engine::batch::header::{BatchView, Batches};
use engine::batch::legacy::to_format_2;
use engine::compress::{Codec, Codecs};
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
