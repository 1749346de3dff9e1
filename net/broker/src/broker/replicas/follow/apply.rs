//! Receives a leader's Fetch response, and applies it to the local logs.

use std::ops::Range;
use std::rc::Rc;

use engine::batch::header::BatchView;
use engine::buf::{ReceivedRecords, Slice};
use engine::error::FollowError;
use engine::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, TopicId};
use engine::partition::{CompactionBounds, EpochEnd, LeaderLog, Partition};
use engine::rt::{Instant, pin_in_place};
use futures_util::FutureExt;
use futures_util::future::join_all;
use net_core::core::Core;
use net_core::core::replica_throttle::Side;
use net_core::peer::{Channel, PeerError, PeerResponse, RecordsMemory};
use replication::cores::PartitionKey;
use replication::fetcher::{Event, FetchOutcome, Position, RESPONSE_TIMEOUT, Truncations};
use wire::error_code::ErrorCode;
use wire::msg::fetch::{FetchResponse, PartitionData};
use wire::msg::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use wire::primitives::{Records, Uuid};

use super::join::Join;
use super::logs::Log;
use super::recopy::{Checked, Follower, note_append};
use super::truncation::truncate;
use super::{FetchError, FetcherTask};
use crate::broker::BrokerCore;

/// The outcome for one partition, or why it has failed.
pub(super) type Applied = Result<FetchOutcome, Failed>;

/// Why a partition was not replicated.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failed {
    #[error("the leader responded with {}", .0.name())]
    Rejected(ErrorCode),
    #[error("{0}")]
    Other(String),
}

impl Failed {
    fn outcome(&self) -> FetchOutcome {
        match *self {
            Self::Rejected(
                ErrorCode::UNKNOWN_LEADER_EPOCH
                | ErrorCode::FENCED_LEADER_EPOCH
                | ErrorCode::NOT_LEADER_OR_FOLLOWER
                | ErrorCode::UNKNOWN_TOPIC_ID
                | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            ) => FetchOutcome::MetadataDiffers,
            _ => FetchOutcome::Failed,
        }
    }
}

impl FetcherTask {
    /// Receives a Fetch response, with its large records where their logs can keep them. Cancel-safe.
    pub(super) async fn receive(
        &self,
        core: &Core,
        channel: &Channel,
    ) -> Result<PeerResponse, PeerError> {
        let take = |topic: Uuid, partition: i32, len: usize| {
            let key = PartitionKey { topic: TopicId(topic), partition: PartitionId(partition) };
            self.state.borrow().log(key).and_then(|(Log(log), _)| log.records_buf(len))
        };
        let bytes_min =
            if core.rt.backend().is_some() { ADOPTED_BYTES_MIN } else { SIMULATED_BYTES_MIN };
        channel.receive_fetch(RecordsMemory { bytes_min, take: &take }).await
    }

    /// Applies a Fetch response to all its partitions concurrently.
    pub(super) async fn apply(
        &self,
        core: &Rc<BrokerCore>,
        mut frame: PeerResponse,
    ) -> Result<(), FetchError> {
        let mut split = frame.take_split_records().into_iter().peekable();
        let response: FetchResponse<'_> = frame.read()?;
        let session = match ErrorCode(response.error_code) {
            ErrorCode::NONE => Some(response.session_id),
            ErrorCode::FETCH_SESSION_ID_NOT_FOUND
            | ErrorCode::INVALID_FETCH_SESSION_EPOCH
            | ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR => None,
            code => return Err(FetchError::Rejected(code.name())),
        };
        let responded = Event::Responded { session, supports_synced_offset: response.takes_synced };
        let now = core.rt.now();
        let Some(request) = self.handle(now, responded).apply else { return Ok(()) };
        let throttle = core.replica_throttle(Side::Follower);
        let (mut applying, mut bytes, mut ordinal) = (Vec::new(), 0, 0);
        for topic in &response.responses {
            for data in &topic.partitions {
                let own = split.next_if(|(at, _)| *at == ordinal).map(|(_, records)| records);
                ordinal += 1;
                let partition = PartitionId(data.partition_index);
                let key = PartitionKey { topic: TopicId(topic.topic_id), partition };
                let state = self.state.borrow();
                if let (Some((Log(partition), truncations)), Some(sent)) =
                    (state.log(key), state.sent(key))
                {
                    let partition = Rc::clone(partition);
                    drop(state);
                    let records = own.unwrap_or_else(|| records_of(&frame, &data).into());
                    let len = records.bytes().len();
                    bytes += len;
                    core.replication.bytes_fetched.add(len as u64);
                    if self.is_in_sync && len > 0 {
                        partition.note_clients(now);
                    }
                    if let Some(throttle) = &throttle
                        && throttle.names(&partition.config(), key.partition, core.node.id)
                    {
                        throttle.charge(now, len);
                        if !self.is_in_sync && len > 0 {
                            let (sent_at, ahead) = (request.sent_at, throttle.ahead(now));
                            self.handle(now, Event::Charged { key, sent_at, ahead });
                        }
                    }
                    let reported = Reported::of(&data);
                    let follower = Follower { core, fetcher: self, key };
                    let applied = pin_in_place(move || {
                        apply_partition(follower, partition, sent, truncations, reported, records)
                    });
                    applying.push(applied.map(move |applied| (key, applied)));
                }
            }
        }
        let outcomes = join_all(applying).await;
        let now = core.rt.now();
        for (key, applied) in outcomes {
            if let Err(Failed::Rejected(ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE)) = applied {
                self.join_from_remote(core, key);
            }
            self.note(core, key, applied, request.sent_at, now);
        }
        self.handle(now, Event::Appended { bytes });
        Ok(())
    }

    /// Begins a join, unless the log has changed since the request was sent.
    fn join_from_remote(&self, core: &Rc<BrokerCore>, key: PartitionKey) {
        let Some(sent) = self.state.borrow().sent(key) else { return };
        let log = self.state.borrow().log(key).map(|(Log(partition), _)| Rc::clone(partition));
        let is_due = |it: &Rc<Partition>| {
            it.is_tiered() && (it.leader_epoch(), it.offsets().log_end) == (sent.epoch, sent.from)
        };
        if let Some(partition) = log.filter(is_due) {
            let (own, leader, epoch) = (Rc::clone(core), self.leader, sent.epoch);
            let join = Join { core: own, key, partition, leader, epoch, is_required: true };
            core.followed.joins.begin(join);
        }
    }

    /// Reports a partition's outcome to the state machine.
    fn note(
        &self,
        core: &Core,
        key: PartitionKey,
        applied: Applied,
        sent_at: Instant,
        now: Instant,
    ) {
        let outcome = applied.as_ref().map_or_else(Failed::outcome, |outcome| *outcome);
        if self.handle(now, Event::Applied { key, outcome, sent_at }).warn
            && let Err(reason) = applied
            && let Some((Log(partition), _)) = self.state.borrow().log(key)
            && let Some(suppressed) = core.log_limits.replicas.pass(now)
        {
            let (partition, leader) = (&*partition.name(), self.leader.0);
            logging::warn!(
                partition,
                leader,
                suppressed,
                "failed to replicate the partition from its leader, will retry: {reason}"
            );
        }
    }

    /// Handles `OFFSET_OUT_OF_RANGE`: moves the end of each such log into the leader's range of
    /// offsets.
    pub(super) async fn reset_out_of_range(
        &self,
        core: &Core,
        channel: &Channel,
        logs: Vec<(PartitionKey, Log, LeaderEpoch)>,
    ) -> Result<(), FetchError> {
        for (key, Log(partition), epoch) in logs {
            let from = partition.offsets().log_end;
            let start = list_offset(core, channel, &partition, epoch, EARLIEST).await?;
            let end = list_offset(core, channel, &partition, epoch, LATEST).await?;
            let applied = match (start, end) {
                // The partition has moved meanwhile to the other fetcher for this leader, which has already
                // reset the log.
                _ if partition.offsets().log_end != from => Ok(FetchOutcome::Ignored),
                (Ok(start), Ok(end)) if partition.doubts_last_batch() => {
                    check_doubted(&partition, epoch, start..end).await
                }
                (Ok(start), Ok(end)) => match partition.fit_range(epoch, start..end).await {
                    // Without a backoff the next fetch would get the same error at once, again and again.
                    Ok(to) if to == from => Err(Failed::Other(format!(
                        "the leader has offsets {start} to {end}, but rejects offset {from}"
                    ))),
                    Ok(to) => {
                        partition.set_join_failure(epoch, None);
                        let partition = &*partition.name();
                        logging::info!(
                            partition,
                            "reset the fetch offset to {to} because {from} is out of range: the \
                             leader has offsets {start} to {end}"
                        );
                        Ok(FetchOutcome::Done)
                    }
                    Err(error) => failed(&error),
                },
                (Err(code), _) | (_, Err(code)) => Err(Failed::Rejected(code)),
            };
            let now = core.rt.now();
            self.note(core, key, applied, now, now);
        }
        Ok(())
    }
}

/// Sends ListOffsets to get the leader's log start offset or log end offset.
async fn list_offset(
    core: &Core,
    channel: &Channel,
    partition: &Partition,
    epoch: LeaderEpoch,
    timestamp: i64,
) -> Result<Result<Offset, ErrorCode>, FetchError> {
    let request = list_offsets_request(core, partition, epoch, timestamp);
    Ok(listed_offset(&channel.call(&request, RESPONSE_TIMEOUT).await?)?)
}

/// Like `list_offset`, on a shared connection, for the tasks that run beside the fetchers.
pub(super) async fn list_offset_at(
    core: &BrokerCore,
    leader: BrokerId,
    partition: &Partition,
    epoch: LeaderEpoch,
    timestamp: i64,
) -> Result<Offset, String> {
    let endpoint = core.peers.broker_endpoint(leader).ok_or("the leader has no address")?;
    let request = list_offsets_request(core, partition, epoch, timestamp);
    let response = core.peers.brokers.call(&endpoint, &request, RESPONSE_TIMEOUT).await;
    let listed = response.and_then(|frame| listed_offset(&frame));
    listed.map_err(|error| error.to_string())?.map_err(rejected)
}

pub(super) fn rejected(code: ErrorCode) -> String {
    format!("the leader responded with {}", code.name())
}

fn list_offsets_request<'a>(
    core: &Core,
    partition: &'a Partition,
    epoch: LeaderEpoch,
    timestamp: i64,
) -> ListOffsetsRequest<'a> {
    let (partition_index, current_leader_epoch) = (partition.partition().0, epoch.0);
    let sent = ListOffsetsPartition { partition_index, current_leader_epoch, timestamp };
    let topic = ListOffsetsTopic { name: partition.topic(), partitions: vec![sent].into() };
    ListOffsetsRequest {
        replica_id: core.node.id.0,
        topics: vec![topic].into(),
        ..ListOffsetsRequest::default()
    }
}

fn listed_offset(frame: &PeerResponse) -> Result<Result<Offset, ErrorCode>, PeerError> {
    let response: ListOffsetsResponse<'_> = frame.read()?;
    let found = response.topics.first().and_then(|topic| topic.partitions.first());
    Ok(match found {
        Some(found) if found.error_code == ErrorCode::NONE.0 => Ok(Offset(found.offset)),
        Some(found) => Err(ErrorCode(found.error_code)),
        None => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
    })
}

/// The fields of a [`PartitionData`] that a follower uses. They are few enough to move without `memcpy`.
#[derive(Clone, Copy)]
struct Reported {
    code: ErrorCode,
    diverging: Option<EpochEnd>,
    high_watermark: Offset,
    log_start: Offset,
    compacted: CompactionBounds,
}

impl Reported {
    fn of(data: &PartitionData<'_>) -> Self {
        let epoch = LeaderEpoch(data.diverging_epoch.epoch);
        let end = Offset(data.diverging_epoch.end_offset);
        Self {
            code: ErrorCode(data.error_code),
            diverging: (end.0 >= 0).then_some(EpochEnd { epoch, end }),
            high_watermark: Offset(data.high_watermark.max(0)),
            log_start: Offset(data.log_start_offset.max(0)),
            compacted: CompactionBounds {
                compacted_below: Offset(data.compacted_below),
                removed_below: Offset(data.removed_below),
                lacks_keys_since: (data.lacks_keys_since >= 0)
                    .then_some(LeaderEpoch(data.lacks_keys_since)),
            },
        }
    }

    fn compacted(&self) -> Option<CompactionBounds> {
        Some(self.compacted).filter(|it| it.removed_below.0 >= 0)
    }

    /// Whether compaction may have removed records from this log, or from the response to its fetch at `from`.
    #[inline]
    fn may_have_gaps(&self, partition: &Partition, from: Offset) -> bool {
        self.compacted().is_some()
            || partition.lacks_successors()
            || from < self.high_watermark && partition.is_compacted()
    }
}

fn records_of(frame: &PeerResponse, data: &PartitionData<'_>) -> Slice {
    match data.records {
        Some(Records::Inline(bytes)) => frame.keep(bytes),
        _ => Slice::empty(),
    }
}

async fn apply_partition(
    follower: Follower<'_>,
    partition: Rc<Partition>,
    sent: Position,
    truncations: Truncations,
    reported: Reported,
    records: ReceivedRecords,
) -> Applied {
    if let Some(outcome) = follower.core.followed.truncations.outcome(follower.key, sent.epoch) {
        return outcome;
    }
    if partition.doubts_last_batch()
        && reported.diverging.is_none()
        && let Some(outcome) = compare_doubted(&partition, &sent, &reported, records.bytes()).await
    {
        return outcome;
    }
    match reported.code {
        ErrorCode::NONE => {}
        ErrorCode::OFFSET_OUT_OF_RANGE => return Ok(FetchOutcome::OutOfRange),
        code => return Err(Failed::Rejected(code)),
    }
    let Reported { high_watermark, log_start, .. } = reported;
    let leader = LeaderLog { epoch: sent.epoch, high_watermark, log_start };
    if let Some(end) = reported.diverging {
        if partition.fetch_position() != (sent.from, sent.last_epoch) {
            // Another response has changed this log since the request was sent.
            return Ok(FetchOutcome::Ignored);
        }
        if let compacted @ Some(_) = reported.compacted() {
            let emptied = follower.copy_again(&partition, leader, compacted, MISSED_REMOVALS).await;
            return emptied.map_or_else(|error| failed(&error), |()| Ok(FetchOutcome::Ignored));
        }
        return truncate(follower, &partition, sent.epoch, truncations, end).await;
    }
    let may_have_gaps = reported.may_have_gaps(&partition, sent.from);
    let is_checked = may_have_gaps && partition.offsets().log_end == sent.from;
    if is_checked {
        match follower.check(&partition, leader, reported.compacted(), records.bytes()).await {
            Ok(Checked::Append) => {}
            Ok(Checked::Ignore) => return Ok(FetchOutcome::Ignored),
            Ok(Checked::Wait) => return Err(Failed::Other(WAITS_FOR_ISR.to_owned())),
            Err(error) => return failed(&error),
        }
    }
    // Another response may have delivered the same records.
    let from = partition.offsets().log_end;
    let records = if from == sent.from { records } else { Slice::empty().into() };
    let appended = partition.append_as_follower(records, leader).await;
    if may_have_gaps {
        note_append(&partition, leader, from);
    }
    match appended {
        Ok(to) if to < high_watermark => Ok(FetchOutcome::Behind { from, to, high_watermark }),
        Ok(_) if may_have_gaps && !is_checked => Ok(FetchOutcome::Ignored),
        Ok(_) => Ok(FetchOutcome::Done),
        Err(error @ FollowError::OldEpoch { found, .. }) => {
            // The leader's log is still in epoch `found` after our records of a newer epoch. So their
            // epoch is damaged, which no checksum shows and the leader cannot see.
            let end = EpochEnd { epoch: found, end: partition.offsets().log_end };
            match partition.common_end(end) < end.end {
                true => truncate(follower, &partition, sent.epoch, truncations, end).await,
                false => failed(&error),
            }
        }
        Err(error) => failed(&error),
    }
}

/// Compares a doubted last batch with the leader's. Returns an outcome if the response must not be applied.
async fn compare_doubted(
    partition: &Rc<Partition>,
    sent: &Position,
    reported: &Reported,
    records: &[u8],
) -> Option<Applied> {
    if let Some(outcome) = outcome_without_comparison(partition, sent, reported.code, records) {
        return Some(outcome);
    }
    let compared = partition.compare_last_batch(sent.epoch, reported.log_start, records).await;
    compared.err().map(|error| failed(&error))
}

/// The outcome of a response that does not show what the leader has in place of a doubted last batch.
fn outcome_without_comparison(
    partition: &Partition,
    sent: &Position,
    code: ErrorCode,
    records: &[u8],
) -> Option<Applied> {
    Some(match code {
        _ if partition.fetch_position().0 != sent.from => Ok(FetchOutcome::Ignored),
        ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE => return None,
        ErrorCode::NONE if BatchView::decode(records).is_ok_and(|it| it.checksum_holds()) => {
            return None;
        }
        ErrorCode::NONE if !records.is_empty() => {
            Err(Failed::Other(format!("the leader's batch at offset {} is damaged", sent.from)))
        }
        // A throttle or a size limit also empties a response, so only ListOffsets can tell.
        ErrorCode::NONE | ErrorCode::OFFSET_OUT_OF_RANGE => Ok(FetchOutcome::OutOfRange),
        code => Err(Failed::Rejected(code)),
    })
}

/// Sets a doubted last batch aside unless the leader's log, which has the offsets `range`, can supply it.
async fn check_doubted(
    partition: &Rc<Partition>,
    epoch: LeaderEpoch,
    range: Range<Offset>,
) -> Applied {
    if range.contains(&partition.fetch_position().0) {
        return Ok(FetchOutcome::Done);
    }
    let compared = partition.compare_last_batch(epoch, range.start, &[]).await;
    compared.map_or_else(|error| failed(&error), |_| Ok(FetchOutcome::Ignored))
}

pub(super) fn failed(error: &FollowError) -> Applied {
    match error {
        // The partition has a new leader epoch, perhaps under the same leader.
        FollowError::OtherRole { .. } => Ok(FetchOutcome::Ignored),
        error => Err(Failed::Other(error.to_string())),
    }
}

const MISSED_REMOVALS: &str = "the leader may have removed later tombstones or markers";
const WAITS_FOR_ISR: &str =
    "the compacted log has to be copied again, once this broker has left the ISR";
/// The ListOffsets timestamp for the log start offset.
pub(super) const EARLIEST: i64 = -2;
/// The ListOffsets timestamp that gives a replica the log end offset.
const LATEST: i64 = -1;
/// Fewer bytes are not worth a receive, a chunk and a write of their own. By default they go to the journal.
const ADOPTED_BYTES_MIN: usize = 48 << 10;
/// The simulator's batches are small, and must take both ways.
const SIMULATED_BYTES_MIN: usize = 256;
