//! Reads a partition's committed records, as a consumer would: its leader may be Apache Kafka.

use engine::batch::builder::{BatchBuilder, BatchOptions, NewRecord};
use engine::batch::header::{BatchView, Batches};
use engine::batch::records::Records as BatchRecords;
use engine::compress::Codecs;
use engine::ids::Offset;
use lean::SortedSet;
use net_broker::coordinator::records::open;
use net_core::calls::Failure;
use net_core::peer::offsets::Leaders;
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;
use wire::msg::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use wire::primitives::Records;
use wire::record::backup::BackupLog;

use crate::TierCore;

/// What counts towards `odradek.tier.backup.records.max.bytes`.
pub(crate) fn bytes_of(log: &BackupLog) -> usize {
    log.batches.len() + log.offsets.len() * size_of::<i64>()
}

/// The records up to the present last stable offset; `None` if they take more than `bytes_max`. The same
/// records always give the same batches.
pub(crate) async fn read(
    core: &TierCore,
    topic: &str,
    key: PartitionKey,
    bytes_max: usize,
) -> Result<Option<BackupLog>, Failure> {
    let (peers, image) = (&core.broker.peers, &core.image());
    let leaders = Leaders { core: peers, image, peers: &peers.brokers, timeout: super::TIMEOUT };
    let leader = leaders.leader(key).ok_or(Failure::bare(ErrorCode::LEADER_NOT_AVAILABLE))?;
    // If that fails, the fetch gives the reason.
    let next = leaders.log_start(key).await.unwrap_or(0);
    let mut packer = Packer { next, end: i64::MAX, bytes_max, ..Packer::default() };
    while packer.next < packer.end {
        let from = packer.next;
        let frame = core.send(leader, &fetch(topic, key, from)).await?;
        let response: FetchResponse<'_> = frame.read().map_err(Failure::network)?;
        Failure::check(response.error_code)?;
        let data = response.responses.first().and_then(|topic| topic.partitions.first());
        let data = data.ok_or_else(|| Failure::network("its leader's response leaves it out"))?;
        Failure::check(data.error_code)?;
        if packer.end == i64::MAX {
            packer.end = data.last_stable_offset;
            packer.log.unstable = data.high_watermark.saturating_sub(packer.end);
        }
        let aborted = data.aborted_transactions.iter().flat_map(|it| it.iter());
        let aborted = aborted.map(|it| (it.first_offset, it.producer_id)).collect();
        let bytes = match data.records {
            Some(Records::Inline(bytes)) => bytes.to_vec(),
            _ => Vec::new(),
        };
        let packing = core.rt.blocking(move || packer.add(&bytes, aborted).map(|()| packer));
        let packed = packing.await.map_err(Failure::network)?;
        packer = packed.map_err(|why| Failure::new(ErrorCode::INVALID_RECORD, why))?;
        if packer.is_too_large() {
            return Ok(None);
        }
        if packer.next == from && from < packer.end {
            return Err(Failure::network(format!("its leader returns no batch at offset {from}")));
        }
    }
    Ok(Some(packer.finish()))
}

pub(crate) fn fetch(topic: &str, key: PartitionKey, fetch_offset: i64) -> FetchRequest<'_> {
    let partition = FetchPartition {
        partition: key.partition.0,
        fetch_offset,
        partition_max_bytes: FETCH_BYTES,
        ..FetchPartition::default()
    };
    let (topic_id, partitions) = (key.topic.0, vec![partition].into());
    FetchRequest {
        max_bytes: FETCH_BYTES,
        isolation_level: READ_COMMITTED,
        topics: vec![FetchTopic { topic, topic_id, partitions }].into(),
        ..FetchRequest::default()
    }
}

/// Collects the records from offset `next` up to `end`.
#[derive(Default)]
pub(crate) struct Packer {
    log: BackupLog,
    batch: Option<BatchBuilder>,
    next: i64,
    end: i64,
    bytes_max: usize,
}

impl Packer {
    /// Adds one response. `aborted` has the first offset and the producer of its aborted transactions.
    fn add(&mut self, bytes: &[u8], mut aborted: Vec<(i64, i64)>) -> Result<(), String> {
        aborted.sort();
        let (mut aborted, mut aborting) = (aborted.into_iter().peekable(), SortedSet::new());
        let mut codecs = Codecs::default();
        for batch in Batches::new(bytes).map_while(Result::ok) {
            let damaged =
                |why: &str| format!("it is damaged at offset {}: {why}", batch.base_offset);
            if !batch.checksum_holds() {
                return Err(damaged("the batch does not match its checksum"));
            }
            while let Some((_, producer)) = aborted.next_if(|it| it.0 <= batch.last_offset().0) {
                aborting.insert(producer);
            }
            let producer = &batch.producer_id.0;
            let is_aborted = batch.attributes.is_transactional() && aborting.contains(producer);
            if batch.attributes.is_control() {
                aborting.remove(producer);
            } else if !is_aborted && batch.records_count > 0 && !self.is_too_large() {
                self.add_batch(&batch, &mut codecs).map_err(|why| damaged(&why))?;
            }
            self.next = self.next.max(batch.next_offset().0);
        }
        Ok(())
    }

    fn add_batch(&mut self, batch: &BatchView<'_>, codecs: &mut Codecs) -> Result<(), String> {
        let mut opened = Vec::new();
        let records = BatchRecords::new(open(batch, codecs, &mut opened)?, batch.records_count);
        for record in records.map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            let (offset, timestamp) = (record.offset(batch).0, record.timestamp(batch));
            if !(self.next..self.end).contains(&offset) || self.is_too_large() {
                continue;
            }
            let headers = &record.headers.map(|it| (it.key, it.value)).collect::<Vec<_>>();
            self.push(
                offset,
                &NewRecord { timestamp, key: record.key, value: record.value, headers },
            );
        }
        Ok(())
    }

    /// Adds the record that was at `offset`.
    pub(crate) fn push(&mut self, offset: i64, record: &NewRecord<'_>) {
        let base_offset = Offset(self.log.offsets.len() as i64);
        let options = BatchOptions { base_offset, ..BatchOptions::default() };
        let builder = self.batch.get_or_insert_with(|| BatchBuilder::new(options));
        builder.push(record);
        self.log.offsets.push(offset);
        if builder.size() >= BATCH_BYTES {
            self.close_batch();
        }
    }

    pub(crate) fn finish(mut self) -> BackupLog {
        self.close_batch();
        self.log
    }

    fn close_batch(&mut self) {
        if let Some(batch) = self.batch.take() {
            self.log.batches.extend(batch.build(&mut Codecs::default()));
        }
    }

    fn is_too_large(&self) -> bool {
        bytes_of(&self.log) + self.batch.as_ref().map_or(0, BatchBuilder::size) > self.bytes_max
    }
}

const READ_COMMITTED: i8 = 1;
const FETCH_BYTES: i32 = 512 << 10;
/// A part of the format: a repeated restore recognizes its batches by their bytes.
const BATCH_BYTES: usize = 64 << 10;
