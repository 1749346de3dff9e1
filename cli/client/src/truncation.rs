//! Uses leader epochs to detect that a partition was truncated below a reader's position (KIP-320).
//!
//! Each Fetch names the current leader epoch, so a reader learns of every new one. It then sends OffsetForLeaderEpoch
//! for the epoch of the last record that it has read. If that epoch ends below its position, the offsets in between now
//! belong to other records.

use std::ops::Range;

use anyhow::Result;
use engine::batch::Batches;
use wire::error_code::ErrorCode;
use wire::msg::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopic,
};

use crate::conn::Conn;
use crate::partitions::{TopicPartition, by_topic};

/// The leader epochs of the records that a reader has read from one partition.
#[derive(Debug, Default)]
pub(crate) struct Trail {
    /// The most recent epochs in ascending order, each with the first offset that was read in it.
    epochs: Vec<(i32, i64)>,
    /// The partition's leader epoch when the position was last validated, or records were last read.
    checked: Option<i32>,
}

/// The result of OffsetForLeaderEpoch: the leader's highest epoch that is not above the requested one, and the end
/// offset of that epoch. Both are −1 if the leader does not know them.
pub(crate) type EpochEnd = (i32, i64);

impl Trail {
    /// The trail of a reader that resumes at a committed offset. `epoch` is −1 if the commit had no leader epoch.
    pub(crate) fn committed(offset: i64, epoch: i32) -> Self {
        Self { epochs: Vec::from_iter((epoch >= 0).then_some((epoch, offset))), checked: None }
    }

    /// Notes the epochs of those `batches` that overlap the offsets in `read`. The batches come from a Fetch in the
    /// leader epoch `current`.
    pub(crate) fn note(&mut self, current: i32, batches: &[u8], read: Range<i64>) {
        self.checked = (current >= 0).then_some(current);
        for batch in Batches::new(batches).map_while(Result::ok) {
            let (epoch, from) = (batch.leader_epoch.0, batch.base_offset.0.max(read.start));
            if from < batch.next_offset().0.min(read.end)
                && self.epochs.last().is_none_or(|(last, _)| *last != epoch)
            {
                self.epochs.retain(|(earlier, _)| *earlier < epoch);
                self.epochs.extend((epoch >= 0).then_some((epoch, from)));
            }
        }
        self.epochs.drain(..self.epochs.len().saturating_sub(EPOCHS_MAX));
    }

    /// The epoch of the record before `offset`, if it is known.
    pub(crate) fn epoch_before(&self, offset: i64) -> Option<i32> {
        self.epochs.iter().rfind(|(_, from)| *from < offset).map(|(epoch, _)| *epoch)
    }

    /// The epoch whose end offset must be requested before the next Fetch. `None` if the position is already validated
    /// in the leader epoch `current`, or no epoch is known.
    pub(crate) fn doubted(&self, current: i32) -> Option<i32> {
        let last = self.epochs.last().map(|(epoch, _)| *epoch).or(self.checked);
        last.filter(|_| current >= 0 && self.checked != Some(current))
    }

    /// Applies the leader's response, and returns the offset at which its log diverges from the records that were read,
    /// or `position` if it does not diverge.
    ///
    /// The leader may return an epoch of which this reader has read nothing. The logs may then diverge even earlier, so
    /// [`Self::doubted`] returns the reader's previous epoch for another request.
    pub(crate) fn validate(&mut self, current: i32, (epoch, end): EpochEnd, position: i64) -> i64 {
        if epoch < 0 || end < 0 {
            *self = Self { epochs: Vec::new(), checked: Some(current) };
            return position;
        }
        let shared = self.epochs.partition_point(|(own, _)| *own <= epoch);
        let dropped = self.epochs.split_off(shared);
        let is_open = !dropped.is_empty() && self.epochs.last().is_some_and(|it| it.0 < epoch);
        self.checked = (!is_open).then_some(current);
        let common = dropped.first().map_or(end, |(_, from)| end.min(*from)).min(position);
        self.epochs.retain(|(_, from)| *from < common || common == position);
        common
    }
}

/// Sends OffsetForLeaderEpoch. `wanted` has each partition's current leader epoch, and the epoch to look up.
pub(crate) fn epoch_ends(
    conn: &mut Conn,
    wanted: &[(TopicPartition, (i32, i32))],
) -> Result<Vec<(TopicPartition, ErrorCode, EpochEnd)>> {
    // Before version 3, only brokers may send this request, so the end offsets stay unknown.
    if !conn.version::<OffsetForLeaderEpochRequest<'_>>().is_ok_and(|version| version >= 3) {
        return Ok(wanted.iter().map(|(at, _)| (at.clone(), ErrorCode::NONE, (-1, -1))).collect());
    }
    let partition = |(partition, (current_leader_epoch, leader_epoch))| OffsetForLeaderPartition {
        partition,
        current_leader_epoch,
        leader_epoch,
    };
    let topics = by_topic(wanted.iter().map(|(at, epochs)| (at, *epochs))).into_iter();
    let topics = topics.map(|(topic, of)| OffsetForLeaderTopic {
        topic,
        partitions: of.into_iter().map(partition).collect(),
    });
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: topics.collect() };
    let response: OffsetForLeaderEpochResponse<'_> = conn.call(&request)?;
    let mut ends = Vec::new();
    for topic in &response.topics {
        for it in &topic.partitions {
            let at = TopicPartition::new(topic.topic, it.partition);
            ends.push((at, ErrorCode(it.error_code), (it.leader_epoch, it.end_offset)));
        }
    }
    Ok(ends)
}

/// How many epochs a trail keeps. If a truncation reaches further back, the reader still moves to the end offset that
/// the leader returns, as Kafka's consumer does.
const EPOCHS_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use std::io::{self, Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::ops::ControlFlow;
    use std::sync::{Arc, Mutex};

    use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
    use engine::compress::Codecs;
    use engine::ids::{LeaderEpoch, Offset};
    use wire::api_key::ApiKey;
    use wire::cursor::Cursor;
    use wire::header::RequestHeader;
    use wire::msg::api_versions::{ApiVersion, ApiVersionsResponse};
    use wire::msg::fetch::{FetchRequest, FetchResponse, FetchableTopicResponse, PartitionData};
    use wire::msg::metadata::*;
    use wire::msg::offset_for_leader_epoch::{EpochEndOffset, OffsetForLeaderTopicResult};
    use wire::primitives::{Records, Uuid};
    use wire::writer::Writer;

    use super::*;
    use crate::cluster::Cluster;
    use crate::conn::Access;
    use crate::fetcher::{Fetcher, Reset};

    /// Responds as the leader of one partition. Each element of `log` is the leader epoch of one record. The last
    /// element is also the current leader epoch, and the topic id is derived from the first.
    fn respond(frame: &[u8], port: u16, log: &[i32]) -> Vec<u8> {
        let (mut cur, mut w, current) = (Cursor::new(frame), Writer::new(), log[log.len() - 1]);
        let header = RequestHeader::decode(&mut cur).expect("a header");
        let (mark, version) = (w.begin_frame(), header.api_version);
        header.response().encode(&mut w, header.api, version);
        let encoded = match header.api {
            ApiKey::Metadata => {
                let (host, port) = ("127.0.0.1", port.into());
                let brokers =
                    vec![MetadataResponseBroker { node_id: 0, host, port, rack: None }].into();
                let partitions =
                    vec![MetadataResponsePartition { leader_epoch: current, ..Default::default() }]
                        .into();
                let topics = vec![MetadataResponseTopic {
                    name: Some("t"),
                    topic_id: Uuid([log[0].to_le_bytes()[0]; 16]),
                    partitions,
                    ..Default::default()
                }]
                .into();
                MetadataResponse { brokers, topics, ..Default::default() }.encode(&mut w, version)
            }
            ApiKey::OffsetForLeaderEpoch => {
                let request =
                    OffsetForLeaderEpochRequest::decode(&mut cur, version).expect("valid");
                let requested = request.topics.to_vec()[0].partitions.to_vec()[0].leader_epoch;
                let end = log.partition_point(|epoch| *epoch <= requested);
                let leader_epoch = log[..end].last().map_or(requested, |epoch| *epoch);
                let partitions = vec![EpochEndOffset {
                    leader_epoch,
                    end_offset: end as i64,
                    ..Default::default()
                }]
                .into();
                let topics = vec![OffsetForLeaderTopicResult { topic: "t", partitions }].into();
                OffsetForLeaderEpochResponse { throttle_time_ms: 0, topics }.encode(&mut w, version)
            }
            ApiKey::Fetch => {
                let request = FetchRequest::decode(&mut cur, version).expect("valid");
                let is_fenced = (0..current).contains(
                    &request.topics.to_vec()[0].partitions.to_vec()[0].current_leader_epoch,
                );
                let error_code = if is_fenced { ErrorCode::FENCED_LEADER_EPOCH.0 } else { 0 };
                let batches: Vec<u8> = (0..).zip(log).flat_map(batch).collect();
                let records = Some(Records::Inline(&batches));
                let partitions =
                    vec![PartitionData { error_code, records, ..Default::default() }].into();
                let responses =
                    vec![FetchableTopicResponse { topic: "t", partitions, ..Default::default() }]
                        .into();
                FetchResponse { responses, ..Default::default() }.encode(&mut w, version)
            }
            _ => {
                let keys = [
                    (ApiKey::Metadata, 12),
                    (ApiKey::Fetch, 12),
                    (ApiKey::OffsetForLeaderEpoch, 4),
                ];
                let keys = keys.map(|(api, max_version)| ApiVersion {
                    api_key: api.key(),
                    min_version: 0,
                    max_version,
                });
                ApiVersionsResponse { api_keys: (&keys).into(), ..Default::default() }
                    .encode(&mut w, version)
            }
        };
        encoded.expect("a known version");
        w.end_frame(mark).expect("small");
        w.into_bytes()
    }

    fn batch((offset, epoch): (i64, &i32)) -> Vec<u8> {
        let (base_offset, leader_epoch) = (Offset(offset), LeaderEpoch(*epoch));
        let mut batch =
            BatchBuilder::new(BatchOptions { base_offset, leader_epoch, ..Default::default() });
        batch.push(&NewRecord::default());
        batch.build(&mut Codecs::default())
    }

    fn serve(mut stream: TcpStream, log: &Mutex<Vec<i32>>) -> io::Result<()> {
        loop {
            let mut prefix = [0; 4];
            stream.read_exact(&mut prefix)?;
            let mut frame = vec![0; u32::from_be_bytes(prefix) as usize];
            stream.read_exact(&mut frame)?;
            let response = respond(&frame, stream.local_addr()?.port(), &log.lock().expect("held"));
            stream.write_all(&response)?;
        }
    }

    /// The offset of the next record for a reader that has read all of `before`, if the log then becomes `after`.
    fn resumed(before: &[i32], after: &[i32]) -> i64 {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let servers = listener.local_addr().expect("bound").to_string();
        let log = Arc::new(Mutex::new(before.to_vec()));
        let served = Arc::clone(&log);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let log = Arc::clone(&served);
                std::thread::spawn(move || serve(stream, &log));
            }
        });
        let cluster = Cluster::connect(Access { servers, ..Access::default() }).expect("connects");
        let (mut fetcher, mut offsets) = (Fetcher::new(cluster, Reset::Latest), Vec::new());
        fetcher.seek(TopicPartition::new("t", 0), 0);
        for _ in 0..5 {
            let polled = fetcher.poll(0, &mut |record| {
                offsets.push(record.offset);
                Ok(ControlFlow::Continue(()))
            });
            assert!(polled.expect("polled").is_continue());
            *log.lock().expect("held") = after.to_vec();
        }
        offsets[before.len()]
    }

    #[test]
    fn a_reader_goes_back_to_where_the_new_leader_diverges() {
        assert_eq!(resumed(&[0, 0, 1], &[0, 0, 1, 1, 9]), 3);
        assert_eq!(resumed(&[0, 0, 0], &[0, 9, 9, 9, 9]), 1);
        // The leader has neither of the last two epochs.
        assert_eq!(resumed(&[0, 0, 2, 4], &[0, 1, 3, 3, 9]), 1);
    }

    #[test]
    fn a_topic_that_was_created_again_does_not_count_as_truncated() {
        assert_eq!(resumed(&[1, 1, 1], &[0, 9, 9, 9, 9]), 3);
    }
}
