//! The lags of the groups that this broker coordinates, measured for each scrape.
//!
//! High watermarks come from the leaders, with one ListOffsets request to each. That and Fetch are all that
//! is sent, so a leader may be Apache Kafka.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use admin::counts::{CommittedCounts, Counts, Lag};
use admin::{Report, SURVEY_TIMEOUT};
use engine::batch::BatchHeader;
use engine::ids::{BrokerId, Offset, PartitionId};
use futures_util::future::join_all;
use replication::cores::PartitionKey;
use replication::image::Image;
use wire::error_code::ErrorCode;
use wire::msg::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use wire::msg::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};

use super::ages::Ages;
use super::within;
use crate::api::ApiCore;
use crate::calls::counts::ReadHeader;
use crate::core::{Floor, Serve};
use crate::peer::{PeerError, Peers};

/// What one scrape leaves for the next.
pub(super) struct Kept {
    ages: RefCell<Ages>,
    /// Connections of its own, so that a scrape never delays the markers of a transaction.
    peers: Peers,
}

impl Kept {
    pub(super) fn new(core: &ApiCore) -> Self {
        let client_id = format!("broker-{}-lag", core.node.id);
        let peers = Peers::new(&core.rt, client_id, &core.node.to_brokers);
        Self { ages: RefCell::default(), peers }
    }
}

/// Measures the lag of each group and topic in `report`.
pub(super) async fn measure(core: &Rc<ApiCore>, report: &Report, kept: &Kept) -> Vec<Lag> {
    let (image, Kept { ages, peers }) = (&*report.image, kept);
    let counts = || report.cores.iter().flatten().filter_map(|shot| shot.counts.as_deref());
    let mut committed: BTreeMap<PartitionKey, BTreeSet<i64>> = BTreeMap::new();
    for pair in counts().flat_map(|counts| &counts.committed) {
        for (key, offset) in offsets(image, pair) {
            committed.entry(key).or_default().insert(offset);
        }
        core.rt.yield_now().await;
    }
    let leaders = Leaders { core, image, peers };
    let ends = leaders.ends(&committed, counts()).await;
    let now_ms = core.rt.wall_ms();
    for (key, end) in &ends {
        ages.borrow_mut().timelines.entry(*key).or_default().ends_at(*end, now_ms);
    }
    let wanted = ages.borrow_mut().choose(&committed, now_ms, READS_MAX);
    let reads = wanted.iter().map(|(key, at)| within(core, TIMEOUT, leaders.date(*key, *at)));
    for ((key, offset), found) in wanted.iter().zip(join_all(reads).await) {
        if let Some((timestamp_ms @ 0.., is_marker)) = found.flatten() {
            ages.borrow_mut().timelines.entry(*key).or_default().read(
                *offset,
                timestamp_ms,
                is_marker,
            );
        }
    }
    let mut lags = Vec::new();
    for pair in counts().flat_map(|counts| &counts.committed) {
        if image.topics().named(&pair.topic).is_some() {
            lags.push(sum(image, pair, &ends, &ages.borrow(), now_ms));
        }
        core.rt.yield_now().await;
    }
    ages.borrow_mut().trim(&committed);
    lags
}

/// A group's committed offsets in the partitions that exist.
fn offsets<'a>(
    image: &'a Image,
    pair: &'a CommittedCounts,
) -> impl Iterator<Item = (PartitionKey, i64)> + 'a {
    let topic = image.topics().named(&pair.topic);
    pair.offsets.iter().filter_map(move |&(partition, offset)| {
        let (topic, partition) = (topic?, PartitionId(partition));
        topic.partition(partition)?;
        (offset >= 0).then_some((PartitionKey { topic: topic.id, partition }, offset))
    })
}

fn sum(image: &Image, pair: &CommittedCounts, ends: &Ends, ages: &Ages, now_ms: i64) -> Lag {
    let mut lag = Lag { group: pair.group.clone(), topic: pair.topic.clone(), ..Lag::default() };
    for (key, offset) in offsets(image, pair) {
        match ends.get(&key) {
            Some(end) => lag.records = lag.records.saturating_add((end - offset).max(0)),
            None => lag.unknown += 1,
        }
        let age_ms = ages.timelines.get(&key).map_or(0, |it| it.age_ms(offset, now_ms));
        lag.seconds = lag.seconds.max(age_ms / 1000);
    }
    lag
}

/// High watermarks.
type Ends = BTreeMap<PartitionKey, i64>;

/// The way to the partitions' leaders, for one scrape.
struct Leaders<'a> {
    core: &'a Rc<ApiCore>,
    image: &'a Image,
    peers: &'a Peers,
}

impl Leaders<'_> {
    /// The high watermarks of these partitions, as far as their leaders report them in time.
    async fn ends<'c>(
        &self,
        wanted: &BTreeMap<PartitionKey, BTreeSet<i64>>,
        own: impl Iterator<Item = &'c Counts>,
    ) -> Ends {
        let led = own.flat_map(|counts| &counts.partitions);
        let led = led.filter(|held| held.leads && wanted.contains_key(&held.key));
        let mut ends: Ends = led.map(|held| (held.key, held.high_watermark.0)).collect();
        let mut by_leader: BTreeMap<BrokerId, Vec<PartitionKey>> = BTreeMap::new();
        for key in wanted.keys().filter(|key| !ends.contains_key(key)) {
            if let Some(leader) = self.leader(*key).filter(|leader| *leader != self.core.node.id) {
                by_leader.entry(leader).or_default().push(*key);
            }
        }
        let requests = by_leader.iter().map(|(leader, keys)| {
            within(self.core, TIMEOUT, async {
                let mut found = self.list_offsets(*leader, keys, LATEST, CONSUMER).await;
                if found.iter().any(|it| it.code == ErrorCode::TOPIC_AUTHORIZATION_FAILED) {
                    // A node that may replicate but not describe topics gets the log end offsets.
                    found = self.list_offsets(*leader, keys, LATEST, self.core.node.id.0).await;
                }
                found
            })
        });
        let found = join_all(requests).await.into_iter().flatten().flatten();
        let found = found.filter(|it| it.code == ErrorCode::NONE && it.offset >= 0);
        ends.extend(found.filter(|it| wanted.contains_key(&it.key)).map(|it| (it.key, it.offset)));
        ends
    }

    fn leader(&self, key: PartitionKey) -> Option<BrokerId> {
        self.image.topics().partition(key.topic, key.partition)?.leader
    }

    /// Sends ListOffsets for `keys`, which are sorted. Empty if the leader does not respond.
    async fn list_offsets(
        &self,
        leader: BrokerId,
        keys: &[PartitionKey],
        timestamp: i64,
        replica_id: i32,
    ) -> Vec<Listed> {
        let topics = keys.chunk_by(|a, b| a.topic == b.topic).filter_map(|keys| {
            let partitions = keys.iter().map(|key| ListOffsetsPartition {
                partition_index: key.partition.0,
                current_leader_epoch: -1,
                timestamp,
            });
            let name = &self.image.topics().get(keys[0].topic)?.name;
            Some(ListOffsetsTopic { name, partitions: partitions.collect() })
        });
        let request =
            ListOffsetsRequest { replica_id, topics: topics.collect(), ..Default::default() };
        let mut listed = Vec::new();
        let Some(endpoint) = self.core.peers.broker_endpoint(leader) else { return listed };
        let mut outcome = self.peers.ask(&endpoint, &request, TIMEOUT).await;
        // The leader may have restarted since the last scrape opened the connection.
        if matches!(outcome, Err(PeerError::Closed { .. })) {
            outcome = self.peers.ask(&endpoint, &request, TIMEOUT).await;
        }
        if let Ok(frame) = outcome
            && let Ok(response) = frame.read::<ListOffsetsResponse<'_>>()
        {
            for topic in &response.topics {
                let Some(known) = self.image.topics().named(topic.name) else { continue };
                listed.extend(topic.partitions.iter().map(|it| Listed {
                    key: PartitionKey {
                        topic: known.id,
                        partition: PartitionId(it.partition_index),
                    },
                    code: ErrorCode(it.error_code),
                    offset: it.offset,
                    timestamp_ms: it.timestamp,
                }));
            }
        }
        listed
    }

    /// The timestamp of the batch that a consumer at `offset` reads next, and whether it is a marker.
    async fn date(&self, key: PartitionKey, offset: i64) -> Option<(i64, bool)> {
        let core = self.core;
        let date = |header: BatchHeader| (header.max_timestamp, header.attributes.is_control());
        let topic = self.image.topics().get(key.topic)?;
        if topic.partition(key.partition)?.isr.contains(&core.node.id) {
            let owner = core.partitions.home(key)?.core;
            return core.call(owner, ReadHeader(key, Offset(offset))).await.ok()?.map(date);
        }
        // A leader returns the first batch whatever the limits are, but only for one partition.
        let wanted = [FetchPartition {
            partition: key.partition.0,
            fetch_offset: offset,
            partition_max_bytes: 1,
            ..FetchPartition::default()
        }];
        let wanted =
            FetchTopic { topic: &topic.name, topic_id: topic.id.0, partitions: (&wanted).into() };
        let request =
            FetchRequest { max_bytes: 1, topics: vec![wanted].into(), ..Default::default() };
        let leader = self.leader(key)?;
        let frame =
            self.peers.ask(&core.peers.broker_endpoint(leader)?, &request, TIMEOUT).await.ok()?;
        let response = frame.read::<FetchResponse<'_>>().ok()?;
        let data = response.responses.first()?.partitions.first()?;
        if ErrorCode(data.error_code) == ErrorCode::OFFSET_OUT_OF_RANGE {
            // Retention has passed the group, so it would continue with the oldest record.
            let oldest = self.list_offsets(leader, &[key], 0, CONSUMER).await.pop()?;
            return (oldest.offset >= offset).then_some((oldest.timestamp_ms, false));
        }
        BatchHeader::decode(data.records?.inline()?).ok().map(date)
    }
}

/// One partition of a ListOffsets response.
struct Listed {
    key: PartitionKey,
    code: ErrorCode,
    offset: i64,
    timestamp_ms: i64,
}

impl Serve<ApiCore> for ReadHeader {
    async fn serve(core: Rc<ApiCore>, Self(key, offset): Self) -> Option<BatchHeader> {
        let partition = core.partitions.open(key).ok()?;
        // Reads of earlier scrapes remain while a disk hangs.
        let reads = Some(core.meter.header_reads.get()).filter(|it| *it < READS_MAX)?;
        core.meter.header_reads.set(reads + 1);
        let (sender, found) = flume::bounded(1);
        // A task of its own, so that the rebuild of an index goes on after the scrape's timeout.
        let rt = core.rt.clone();
        let read = async move {
            let header = partition.header_from(offset).await;
            core.meter.header_reads.set(core.meter.header_reads.get() - 1);
            let _ = sender.try_send(header.ok().flatten());
        };
        rt.spawn("batch header", read).detach();
        found.recv_async().await.ok()?
    }
}

/// The ListOffsets timestamp for the end of a partition.
const LATEST: i64 = -1;
/// The replica id of a consumer, for whom a partition ends at its high watermark.
const CONSUMER: i32 = -1;
/// The timestamps that one scrape reads. Each may cost a read from a disk, and a batch from another broker.
const READS_MAX: usize = 64;
/// The time for each of the two steps, high watermarks and timestamps.
const TIMEOUT: Duration = SURVEY_TIMEOUT.checked_div(2).expect("not by zero");
