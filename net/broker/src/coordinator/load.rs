//! Loads groups by replaying their partition of `__consumer_offsets`.

use coordinator::group::Shard;
use engine::batch::control::EndTxnMarker;
use engine::batch::header::BatchView;
use engine::batch::records::Records;
use engine::compress::Codecs;
use wire::record::group::{GroupRecord, GroupRecordError};

use super::host::Host;
use super::records;
use super::write::committed;

/// Replays the whole partition, and waits until all of it is committed.
pub(super) async fn load(host: &Host<Shard>) -> Result<(), String> {
    let started = host.rt.now();
    let take = |batch: &BatchView<'_>, codecs: &mut Codecs| match host.is_gone() {
        true => Err("no longer the leader".to_owned()),
        false => replay(host, batch, codecs),
    };
    let piece_bytes = host.settings.load_bytes;
    let end = host.partition.log_end_in(host.epoch);
    records::each_batch(&host.rt, &host.partition, piece_bytes, take).await?;
    // The last records may exist only on this broker. If they were served and then lost, clients would see
    // committed offsets move backwards.
    committed(&host.partition, end).await?;
    let partition = &*host.partition.name();
    let groups = host.with(|shard, _| shard.len());
    if groups > 0 {
        let ms = u64::try_from(host.rt.now().since(started).as_millis()).unwrap_or(u64::MAX);
        logging::info!(partition, groups, ms, "groups loaded");
    }
    Ok(())
}

fn replay(host: &Host<Shard>, batch: &BatchView<'_>, codecs: &mut Codecs) -> Result<(), String> {
    let producer = batch.producer_id.0;
    if batch.attributes.is_control() {
        let marker = EndTxnMarker::of_batch(batch).map_err(|error| error.to_string())?;
        if let Some(marker) = marker {
            host.with(|shard, _| shard.txn_ended(producer, marker.commit));
        }
        return Ok(());
    }
    let mut opened = Vec::new();
    let payload = records::open(batch, codecs, &mut opened)?;
    let records = Records::new(payload, batch.records_count);
    for record in records.map_err(|error| error.to_string())? {
        let record = record.map_err(|error| error.to_string())?;
        let Some(key) = record.key else { continue };
        match GroupRecord::decode(key, record.value) {
            Ok(record) if batch.attributes.is_transactional() => {
                host.with(|shard, _| shard.replay_in_txn(producer, record));
            }
            Ok(record) => host.with(|shard, _| shard.replay(record)),
            Err(GroupRecordError::UnknownType(_)) => {}
            Err(error) => return Err(error.to_string()),
        }
    }
    Ok(())
}
