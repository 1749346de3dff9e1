//! `__remote_log_metadata`: creates it, writes to it and reads it, as an ordinary client would. Its leaders
//! may be Apache Kafka's.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use engine::batch::builder::{BatchBuilder, BatchOptions, NewRecord};
use engine::batch::header::Batches;
use engine::batch::records::Records as BatchRecords;
use engine::buf::Slice;
use engine::compress::Codecs;
use engine::error::ReadError;
use engine::ids::{BrokerId, Offset, PartitionId, TopicId};
use engine::partition::{ReadBound, ReadSpec};
use engine::tier::fact::TierFact;
use engine::tier::record::{METADATA_TOPIC, MetadataRecord, metadata_partition};
use futures_util::future::select;
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;
use wire::msg::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use wire::primitives::Records;

use super::TierCore;
use crate::broker::append::append_batch;
use crate::broker::leadership::{self, Access};
use crate::calls::Failure;
use crate::calls::tier::{ReadRemoteMetadata, RemoteMetadata, RemoteMetadataRead};
use crate::coordinator::{records, topic};
use crate::core::{Floor, Serve};
use crate::peer::Channel;
use crate::peer::offsets::Leaders;

/// The partition of the metadata topic that has the records of the partition `of`. Creates the topic if it
/// is missing.
pub(super) async fn partition_for(
    core: &TierCore,
    of: PartitionKey,
) -> Result<PartitionKey, String> {
    let find = || {
        core.with_image(|image| {
            let topic = image.topics().named(METADATA_TOPIC)?;
            let count = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
            let partition = PartitionId(metadata_partition(of.topic, of.partition.0, count));
            Some(PartitionKey { topic: topic.id, partition })
        })
    };
    if find().is_none() {
        let (tier, uptime) = (core.tier()?, core.broker.uptime());
        let new = topic::remote_log_metadata(&tier.config, &core.config(), &core.image(), uptime);
        let created = core.broker.create_topic(new).await;
        created.map_err(|failure| format!("cannot create {METADATA_TOPIC}: {failure}"))?;
    }
    let give_up = core.rt.now() + PUBLISH_TIMEOUT;
    while find().is_none() && core.rt.now() < give_up {
        core.rt.sleep(PUBLISH_POLL).await;
    }
    find().ok_or_else(|| format!("{METADATA_TOPIC} is not in this broker's metadata yet"))
}

/// The id of the metadata topic, if it exists.
pub(super) fn topic_id(core: &TierCore) -> Option<TopicId> {
    core.with_image(|image| image.topics().named(METADATA_TOPIC).map(|topic| topic.id))
}

/// The leader of a partition of the metadata topic.
pub(super) fn leader_of(core: &TierCore, key: PartitionKey) -> Result<BrokerId, String> {
    let leader = core.with_image(|it| it.topics().partition(key.topic, key.partition)?.leader);
    leader.ok_or_else(|| format!("{METADATA_TOPIC}-{} has no leader", key.partition.0))
}

/// Commits records of one partition, in one attempt. Returns the offset after them. After an error they may
/// still be committed.
pub(crate) async fn append(core: &Rc<TierCore>, records: &[MetadataRecord]) -> Result<i64, String> {
    let Some(id) = records.first().map(MetadataRecord::id) else { return Ok(0) };
    let of = PartitionKey { topic: id.topic_id, partition: PartitionId(id.partition) };
    let key = partition_for(core, of).await?;
    let leader = leader_of(core, key)?;
    let batch = batch_of(core, records);
    match append_batch(&core.broker, METADATA_TOPIC, key, leader, batch).await {
        Ok(first) => {
            (first..).zip(records).for_each(|(offset, record)| report(core, offset, record));
            Ok(first + records.len() as i64)
        }
        Err(failure) => Err(describe("write to", key, leader, &failure)),
    }
}

pub(super) fn batch_of(core: &TierCore, records: &[MetadataRecord]) -> Vec<u8> {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for record in records {
        let (timestamp, value) = (core.rt.wall_ms(), record.encode());
        batch.push(&NewRecord { timestamp, value: Some(&value), ..NewRecord::default() });
    }
    batch.build(&mut Codecs::default())
}

/// Tells the simulator that a record is committed.
pub(super) fn report(core: &TierCore, offset: i64, record: &MetadataRecord) {
    core.rt.report(|| TierFact::Committed { offset, record: record.clone() });
}

fn describe(verb: &str, key: PartitionKey, leader: BrokerId, failure: &Failure) -> String {
    let remedy = match failure.code {
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
            "; allow the brokers' principal to read and write it"
        }
        _ => "",
    };
    let (partition, why) =
        (key.partition.0, failure.message.as_deref().unwrap_or(failure.code.name()));
    format!("cannot {verb} {METADATA_TOPIC}-{partition} on broker {leader}: {why}{remedy}")
}

/// Reads one partition of the metadata topic, on a connection of its own.
pub(super) struct Reader {
    key: PartitionKey,
    connection: Option<Channel>,
}

/// The result of a read.
pub(super) enum Read {
    /// The records from the requested offset up to `until`, each with its offset.
    Records { records: Vec<(i64, MetadataRecord)>, until: i64, high_watermark: i64 },
    /// The partition does not have the offset.
    OutOfRange { log_start: i64 },
}

impl Reader {
    pub(super) fn new(key: PartitionKey) -> Self {
        Self { key, connection: None }
    }

    /// Reads the next committed records. If it `waits`, an empty result takes some seconds. Cancel-safe.
    pub(super) async fn read(
        &mut self,
        core: &Rc<TierCore>,
        from: i64,
        waits: bool,
    ) -> Result<Read, String> {
        let (key, leader) = (self.key, leader_of(core, self.key)?);
        let call = ReadRemoteMetadata { key, from, waits };
        let read = match core.partitions.home(key).filter(|_| leader == core.node.id) {
            Some(home) => core.call(home.core, call).await.map_err(|it| Failure::from_error(&it)),
            None => Ok(self.fetch(core, leader, call).await),
        };
        match read.flatten().map_err(|failure| describe("read", key, leader, &failure))? {
            RemoteMetadata::OutOfRange { log_start } => Ok(Read::OutOfRange { log_start }),
            RemoteMetadata::Batches { bytes, high_watermark } => {
                let (records, until) = decode(core, key, &bytes, from)?;
                records.iter().for_each(|(offset, record)| report(core, *offset, record));
                Ok(Read::Records { records, until, high_watermark })
            }
        }
    }

    async fn fetch(
        &mut self,
        core: &TierCore,
        leader: BrokerId,
        ReadRemoteMetadata { key, from, waits }: ReadRemoteMetadata,
    ) -> RemoteMetadataRead {
        let peers = &core.broker.peers;
        let endpoint = peers.broker_endpoint(leader);
        let endpoint = endpoint.ok_or_else(|| Failure::network("it has no listener"))?;
        // It is put back only after a success: a cancelled read leaves a response behind, and a rejection
        // may come from another broker that has taken the leader's address.
        let channel = match self.connection.take().filter(|it| *it.endpoint() == endpoint) {
            Some(channel) => channel,
            None => peers.brokers.open(&endpoint, TIMEOUT).await.map_err(Failure::network)?,
        };
        let partition = FetchPartition {
            partition: key.partition.0,
            fetch_offset: from,
            partition_max_bytes: READ_BYTES as i32,
            ..FetchPartition::default()
        };
        let (topic_id, partitions) = (key.topic.0, vec![partition].into());
        let request = FetchRequest {
            max_wait_ms: if waits { WAIT.as_millis() as i32 } else { 0 },
            min_bytes: 1,
            max_bytes: READ_BYTES as i32,
            topics: vec![FetchTopic { topic: METADATA_TOPIC, topic_id, partitions }].into(),
            ..FetchRequest::default()
        };
        let frame = channel.ask(&request, WAIT + TIMEOUT).await.map_err(Failure::network)?;
        let response: FetchResponse<'_> = frame.read().map_err(Failure::network)?;
        let data = response.responses.first().and_then(|topic| topic.partitions.first());
        let data = data.ok_or(Failure::bare(ErrorCode(response.error_code)))?;
        match (ErrorCode(data.error_code), data.records) {
            (ErrorCode::NONE, records) => {
                self.connection = Some(channel);
                let bytes = match records {
                    Some(Records::Inline(bytes)) => frame.keep(bytes),
                    _ => Slice::empty(),
                };
                Ok(RemoteMetadata::Batches { bytes, high_watermark: data.high_watermark })
            }
            (ErrorCode::OFFSET_OUT_OF_RANGE, _) => {
                let image = &core.image();
                let leaders =
                    Leaders { core: peers, image, peers: &peers.brokers, timeout: TIMEOUT };
                let log_start = leaders.log_start(key).await;
                let unknown = || Failure::network("it does not tell its log start offset");
                Ok(RemoteMetadata::OutOfRange { log_start: log_start.ok_or_else(unknown)? })
            }
            (code, _) => Err(Failure::bare(code)),
        }
    }
}

/// Runs on the core that owns the partition.
impl Serve<TierCore> for ReadRemoteMetadata {
    fn serve(
        core: Rc<TierCore>,
        Self { key, from, waits }: Self,
    ) -> impl Future<Output = RemoteMetadataRead> + 'static {
        cold::boxed(async move {
            let open =
                || leadership::open(&core.broker, key, Access::LEADER).map_err(Failure::bare);
            let (from, up_to) = (Offset(from), ReadBound::HighWatermark);
            if waits {
                let readable = open()?.readable(from, up_to);
                select(readable, pin!(core.rt.sleep(WAIT))).await;
            }
            let spec = ReadSpec { from, max_bytes: READ_BYTES, at_least_one: true, up_to };
            match open()?.read(spec).await {
                Ok(read) => Ok(RemoteMetadata::Batches {
                    bytes: Slice::from_vec(
                        read.slices.iter().flat_map(|it| it.iter().copied()).collect(),
                    ),
                    high_watermark: read.offsets.high_watermark.0,
                }),
                Err(ReadError::OutOfRange { log_start, .. }) => {
                    Ok(RemoteMetadata::OutOfRange { log_start: log_start.0 })
                }
                Err(error) => Err(Failure::from_error(&error)),
            }
        })
    }
}

/// The records from offset `from` on, and the offset after the last whole batch. Anybody with the ACL can
/// write to the topic, so a record that makes no sense is skipped.
fn decode(
    core: &TierCore,
    key: PartitionKey,
    bytes: &[u8],
    from: i64,
) -> Result<(Vec<(i64, MetadataRecord)>, i64), String> {
    let (mut found, mut until) = (Vec::new(), from);
    let (mut codecs, mut opened) = (Codecs::default(), Vec::new());
    let name = format!("{METADATA_TOPIC}-{}", key.partition.0);
    for batch in Batches::new(bytes).map_while(Result::ok) {
        let damaged =
            |why: String| format!("{name} is damaged at offset {}: {why}", batch.base_offset);
        until = until.max(batch.next_offset().0);
        if batch.attributes.is_control() {
            continue;
        }
        if !batch.checksum_holds() {
            return Err(damaged("the batch does not match its checksum".to_owned()));
        }
        let payload = records::open(&batch, &mut codecs, &mut opened).map_err(damaged)?;
        let all = BatchRecords::new(payload, batch.records_count);
        for record in all.map_err(|error| damaged(error.to_string()))? {
            let record = record.map_err(|error| damaged(error.to_string()))?;
            let offset = record.offset(&batch).0;
            match MetadataRecord::decode(record.value.unwrap_or_default()) {
                Ok(record) => {
                    found.extend(record.filter(|_| offset >= from).map(|it| (offset, it)))
                }
                Err(error) => {
                    if let Some(suppressed) = core.log_limit.pass(core.rt.now()) {
                        logging::warn!(
                            suppressed,
                            "skipping the record at offset {offset} of {name}: {error}"
                        );
                    }
                }
            }
        }
    }
    match until == from && !bytes.is_empty() {
        true => Err(format!("{name} has no whole batch at offset {from}")),
        false => Ok((found, until)),
    }
}

const READ_BYTES: usize = 1 << 20;
/// How long a read waits for records.
const WAIT: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a new topic may take to reach this core's metadata, and how often that is checked.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);
const PUBLISH_POLL: Duration = Duration::from_millis(10);
