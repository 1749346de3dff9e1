//! What a leader's answer means for the logs here.

use std::rc::Rc;

use engine::buf::Slice;
use engine::error::FollowError;
use engine::ids::{LeaderEpoch, Offset, PartitionId, TopicId};
use engine::partition::{EpochEnd, LeaderLog, Partition};
use engine::rt::Instant;
use futures_util::FutureExt;
use futures_util::future::join_all;
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;
use wire::msg::fetch::{FetchResponse, PartitionData};
use wire::msg::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use wire::primitives::Records;

use super::fetcher::{ANSWER_MAX, Asked, Talk, backoff};
use super::pace::Backlog;
use super::session::Position;
use super::truncations::Truncations;
use super::{Fetcher, PAUSE_MIN, TOLD_FROM, Trouble};
use crate::broker::BrokerCore;
use crate::core::Core;
use crate::core::replica_throttle::Side;
use crate::peer::Answer;

/// What became of one partition's part of an answer.
enum Taken {
    /// There is nothing to wait for but its sync.
    Done,
    /// The same, but the log went from `from` to `to`, and still ends below the leader's high watermark.
    Behind { from: Offset, to: Offset, high_watermark: Offset },
    /// The log diverged from the leader's, and was truncated to this offset.
    Truncated(Offset),
    /// The leader has nothing at this log's end.
    OffRange,
    /// It is tried again after a while.
    Failed(String),
}

impl Fetcher {
    /// Takes in an answer: all partitions at the same time.
    pub(super) async fn take(
        &self,
        core: &Rc<BrokerCore>,
        talk: &mut Talk,
        asked: &Asked,
        answer: &Answer,
    ) -> Result<(), Trouble> {
        let response: FetchResponse<'_> = answer.read()?;
        talk.takes_synced |= response.takes_synced;
        talk.is_new = false;
        match ErrorCode(response.error_code) {
            ErrorCode::NONE => talk.session.opened(response.session_id, &asked.named),
            ErrorCode::FETCH_SESSION_ID_NOT_FOUND
            | ErrorCode::INVALID_FETCH_SESSION_EPOCH
            | ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR => {
                talk.session.lost();
                return Ok(());
            }
            code => return Err(Trouble::Refused(code.name())),
        }
        let (throttle, now) = (core.replica_throttle(Side::Follower), core.rt.now());
        let mut taking = Vec::new();
        for topic in &response.responses {
            for data in &topic.partitions {
                let partition = PartitionId(data.partition_index);
                let key = PartitionKey { topic: TopicId(topic.topic_id), partition };
                let parts = self.parts.borrow();
                if let (Some(part), Some(asked)) = (parts.get(&key), asked.positions.get(&key)) {
                    let (partition, truncations) = (Rc::clone(&part.partition), part.truncations);
                    let (asked, records) = (*asked, records_of(answer, &data));
                    core.replication.bytes_fetched.add(records.len() as u64);
                    if self.is_in_sync && !records.is_empty() {
                        core.followed.pace.note_clients(now);
                    }
                    if let Some(throttle) = &throttle
                        && throttle.names(&partition.config(), key.partition, core.node.id)
                    {
                        throttle.charge(now, records.len());
                    }
                    let taken = take_partition(partition, asked, truncations, data, records);
                    taking.push(taken.map(move |taken| (key, taken)));
                }
            }
        }
        for (key, taken) in join_all(taking).await {
            self.note(core, key, taken, asked.at);
        }
        Ok(())
    }

    /// Notes when a partition is to be asked for again.
    fn note(&self, core: &Core, key: PartitionKey, taken: Taken, asked_at: Instant) {
        let mut parts = self.parts.borrow_mut();
        let Some(part) = parts.get_mut(&key) else { return };
        part.is_behind = matches!(taken, Taken::Behind { .. });
        match taken {
            Taken::Behind { from, to, high_watermark } if !self.is_in_sync => {
                part.backlog.copied(asked_at, from, to, high_watermark);
            }
            _ => part.backlog = Backlog::NEW,
        }
        match taken {
            Taken::Done | Taken::Behind { .. } => part.pause = PAUSE_MIN,
            Taken::Truncated(to) => {
                part.truncations.note(to);
                part.pause = PAUSE_MIN;
            }
            Taken::OffRange => part.is_off = true,
            Taken::Failed(reason) => {
                part.resume_at = core.rt.now() + part.pause;
                self.resume_by(part.resume_at);
                part.pause = (part.pause * 2).min(backoff(core));
                // A leader that has just been elected may not know it yet.
                if part.pause >= TOLD_FROM
                    && let Some(unsaid) = core.log_limits.replicas.pass(core.rt.now())
                {
                    let (partition, leader) = (&*part.partition.name(), self.leader.0);
                    tracing::warn!(partition, leader, unsaid, "does not follow: {reason}");
                }
            }
        }
    }

    /// Has logs go on where the leader has something: those whose end lies outside of the leader's.
    pub(super) async fn find_places(
        &self,
        core: &Rc<BrokerCore>,
        talk: &Talk,
    ) -> Result<(), Trouble> {
        let off = |(key, part): (&PartitionKey, &mut super::Part)| {
            let found = (*key, Rc::clone(&part.partition), part.epoch);
            std::mem::take(&mut part.is_off).then_some(found)
        };
        let off: Vec<_> = self.parts.borrow_mut().iter_mut().filter_map(off).collect();
        for (key, partition, epoch) in off {
            let from = partition.offsets().log_end;
            let start = place(core, talk, key, &partition, epoch, EARLIEST).await?;
            let end = place(core, talk, key, &partition, epoch, LATEST).await?;
            let taken = match (start, end) {
                // The partition has gone to the leader's other fetcher meanwhile, and that has mended the log.
                _ if partition.offsets().log_end != from => Taken::Done,
                (Ok(start), Ok(end)) => match partition.fit_range(epoch, start..end).await {
                    // Without a backoff the next fetch would get the same error at once, again and again.
                    Ok(to) if to == from => Taken::Failed(format!(
                        "the leader has {start} to {end}, and rejects offset {from}"
                    )),
                    Ok(to) => {
                        let partition = &*partition.name();
                        tracing::info!(
                            partition,
                            "goes on at {to}, not at {from}: the leader has {start} to {end}"
                        );
                        Taken::Done
                    }
                    Err(error) => failed(&error),
                },
                (Err(code), _) | (_, Err(code)) => Taken::Failed(code.name().to_owned()),
            };
            self.note(core, key, taken, core.rt.now());
        }
        Ok(())
    }
}

/// Asks the leader where its log starts or ends.
async fn place(
    core: &Core,
    talk: &Talk,
    key: PartitionKey,
    partition: &Partition,
    epoch: LeaderEpoch,
    timestamp: i64,
) -> Result<Result<Offset, ErrorCode>, Trouble> {
    let (partition_index, current_leader_epoch) = (key.partition.0, epoch.0);
    let asked = ListOffsetsPartition { partition_index, current_leader_epoch, timestamp };
    let topic = ListOffsetsTopic { name: partition.topic(), partitions: vec![asked].into() };
    let request = ListOffsetsRequest {
        replica_id: core.node.id.0,
        topics: vec![topic].into(),
        ..ListOffsetsRequest::default()
    };
    let answer = talk.channel.ask(&request, ANSWER_MAX).await?;
    let response: ListOffsetsResponse<'_> = answer.read()?;
    let found = response.topics.first().and_then(|topic| topic.partitions.first());
    Ok(match found {
        Some(found) if found.error_code == ErrorCode::NONE.0 => Ok(Offset(found.offset)),
        Some(found) => Err(ErrorCode(found.error_code)),
        None => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
    })
}

fn records_of(answer: &Answer, data: &PartitionData<'_>) -> Slice {
    match data.records {
        Some(Records::Inline(bytes)) => answer.keep(bytes),
        _ => Slice::empty(),
    }
}

async fn take_partition(
    partition: Rc<Partition>,
    asked: Position,
    truncations: Truncations,
    data: PartitionData<'_>,
    records: Slice,
) -> Taken {
    match ErrorCode(data.error_code) {
        ErrorCode::NONE => {}
        ErrorCode::OFFSET_OUT_OF_RANGE => return Taken::OffRange,
        code => return Taken::Failed(format!("the leader answers {}", code.name())),
    }
    let end = &data.diverging_epoch;
    if end.end_offset >= 0 {
        let (from, end) = (
            partition.offsets().log_end,
            EpochEnd { epoch: LeaderEpoch(end.epoch), end: Offset(end.end_offset) },
        );
        if (from, partition.last_epoch()) != (asked.from, asked.last_epoch) {
            // The answer is about an earlier state of this log, which another answer has mended.
            return Taken::Done;
        }
        if let Err(reason) = truncations.check(partition.common_end(end)) {
            return Taken::Failed(reason.to_string());
        }
        return match partition.truncate_by_epoch(asked.epoch, end).await {
            Ok(to) => {
                let partition = &*partition.name();
                tracing::info!(
                    partition,
                    "truncated from {from} to {to}, as its leader has other records there"
                );
                Taken::Truncated(to)
            }
            Err(error) => failed(&error),
        };
    }
    let leader = LeaderLog {
        epoch: asked.epoch,
        high_watermark: Offset(data.high_watermark.max(0)),
        log_start: Offset(data.log_start_offset.max(0)),
    };
    // Another answer may have brought the same.
    let from = partition.offsets().log_end;
    let records = if from == asked.from { records } else { Slice::empty() };
    let high_watermark = leader.high_watermark;
    match partition.append_as_follower(records, leader).await {
        Ok(to) if to < high_watermark => Taken::Behind { from, to, high_watermark },
        Ok(_) => Taken::Done,
        Err(error) => failed(&error),
    }
}

fn failed(error: &FollowError) -> Taken {
    match error {
        // The partition has another leader, from which it is fetched.
        FollowError::OtherRole { .. } => Taken::Done,
        error => Taken::Failed(error.to_string()),
    }
}

/// ListOffsets: the first offset.
const EARLIEST: i64 = -2;
/// ListOffsets: the log's end, for a replica.
const LATEST: i64 = -1;
