//! Loads transactional ids by replaying their partition of `__transaction_state`.

use coordinator::txn::Shard;
use engine::batch::header::BatchView;
use engine::batch::records::Records;
use engine::compress::Codecs;
use wire::record::transaction::{TransactionRecord, TransactionRecordError};

use crate::coordinator::host::Host;
use crate::coordinator::records;
use crate::coordinator::write::committed;

/// Replays the whole partition, and waits until all of it is committed.
pub(super) async fn load(host: &Host<Shard>) -> Result<(), String> {
    let take = |batch: &BatchView<'_>, codecs: &mut Codecs| match host.is_gone() {
        true => Err("no longer the leader".to_owned()),
        false => replay(host, batch, codecs),
    };
    let piece_bytes = host.settings.load_bytes;
    let end = host.partition.log_end_in(host.epoch);
    records::each_batch(&host.rt, &host.partition, piece_bytes, take).await?;
    // Do not send markers for a decision that could still be lost.
    committed(&host.partition, end).await?;
    let ids = host.with(|shard, _| shard.len());
    if ids > 0 {
        let partition = &*host.partition.name();
        logging::info!(partition, ids, "transactional ids loaded");
    }
    Ok(())
}

fn replay(host: &Host<Shard>, batch: &BatchView<'_>, codecs: &mut Codecs) -> Result<(), String> {
    if batch.attributes.is_control() {
        return Ok(());
    }
    let mut opened = Vec::new();
    let payload = records::open(batch, codecs, &mut opened)?;
    for record in Records::new(payload, batch.records_count).map_err(|error| error.to_string())? {
        let record = record.map_err(|error| error.to_string())?;
        let Some(key) = record.key else { continue };
        match TransactionRecord::decode(key, record.value) {
            Ok(record) => {
                let replayed = host.with(|shard, _| shard.replay(record));
                replayed.map_err(|error| error.to_string())?;
            }
            // A record type from a newer release; Kafka skips it too.
            Err(TransactionRecordError::UnknownType(_)) => {}
            Err(error) => return Err(error.to_string()),
        }
    }
    Ok(())
}
