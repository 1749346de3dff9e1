//! ListOffsets (2), v1–11: offsets by timestamp, and special offsets such as earliest and latest.
//!
//! Runs on the owner cores: one call per core. Only a search by time may wait for the object store.

use std::rc::Rc;
use std::time::Duration;

use engine::ids::LeaderEpoch;
use engine::partition::{FoundOffset, Leadership, OffsetQuery, ReadBound};
use lean::SortedSet;
use net_broker::broker::leadership::{self, Access};
use net_core::calls::logs::{FoundOffsets, ListOffset, ListOffsets};
use net_core::conn::reply::Reply;
use net_core::core::Serve;
use net_core::core::deadlines::millis;
use net_core::error_codes::ToErrorCode;
use wire::error_code::ErrorCode;
use wire::msg::fetch::DEBUGGING_REPLICA;
use wire::msg::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};
use wire::primitives::Uuid;

use super::disk_reads::run_limited;
use super::scatter::Scatter;
use super::{ApiCore, Cx};

pub(crate) async fn handle(cx: &Cx, request: ListOffsetsRequest<'_>) -> Reply {
    let up_to = match (request.replica_id, request.isolation_level) {
        (-1, 1) => ReadBound::LastStable,
        (-1, _) => ReadBound::HighWatermark,
        _ => ReadBound::LogEnd,
    };
    let from_followers = request.replica_id == DEBUGGING_REPLICA;
    let timeout = match request.timeout_ms {
        timeout_ms @ 1.. if cx.version >= 10 => millis(timeout_ms.into()),
        _ => millis(cx.core.config().tier_settings().list_offsets_timeout_ms),
    };
    let timeout = timeout.min(TIMEOUT_MAX);
    let named_twice = named_twice(&request);
    let mut found = Vec::new();
    let mut scatter = Scatter::new();
    // Other nodes need no topic permission for ListOffsets. Kafka demands DESCRIBE even of a
    // follower, although a follower may fetch the whole log without that permission.
    let is_node = request.replica_id != -1 && cx.is_node();
    for topic in &request.topics {
        let id = match is_node {
            true => cx.topic_id_for_node(topic.name),
            false => cx.topic_id(topic.name, Uuid::ZERO, i16::MAX),
        };
        for requested in &topic.partitions {
            let id = match named_twice.contains(&(topic.name, requested.partition_index)) {
                true => Err(ErrorCode::INVALID_REQUEST),
                false => id,
            };
            let place = id.and_then(|id| cx.location(id, requested.partition_index));
            let place = place.and_then(|place| Ok((place, query(&requested, cx.version)?)));
            let slot = found.len();
            found.push(match place {
                Err(code) => Err(code),
                Ok(((key, location), query)) => {
                    let epoch = LeaderEpoch(requested.current_leader_epoch);
                    let part = ListOffset { key, epoch, query, up_to, from_followers, timeout };
                    scatter.add(location.core, slot, part);
                    Ok(None)
                }
            });
        }
    }
    for (slot, outcome) in scatter.call(cx, |parts| ListOffsets(parts.into_vec())).await {
        found[slot] = outcome.unwrap_or_else(|error| Err(error.code()));
    }
    let mut found = found.into_iter();
    let topics = request.topics.iter().map(|topic| ListOffsetsTopicResponse {
        name: topic.name,
        partitions: topic
            .partitions
            .iter()
            .map(|requested| {
                partition_response(cx.version, &requested, found.next().expect("one for each"))
            })
            .collect(),
    });
    cx.reply(&ListOffsetsResponse { throttle_time_ms: cx.throttle_ms(), topics: topics.collect() })
}

/// The partitions that the request names more than once. All their entries are rejected.
fn named_twice<'a>(request: &ListOffsetsRequest<'a>) -> SortedSet<(&'a str, i32)> {
    let (mut seen, mut twice) = (SortedSet::new(), SortedSet::new());
    for topic in &request.topics {
        for requested in &topic.partitions {
            let named = (topic.name, requested.partition_index);
            if !seen.insert(named) {
                twice.insert(named);
            }
        }
    }
    twice
}

fn query(requested: &ListOffsetsPartition, version: i16) -> Result<OffsetQuery, ErrorCode> {
    let (since, query) = match requested.timestamp {
        -1 => (1, OffsetQuery::Latest),
        -2 => (1, OffsetQuery::Earliest),
        -3 => (7, OffsetQuery::MaxTimestamp),
        -4 => (8, OffsetQuery::EarliestLocal),
        -5 => (9, OffsetQuery::LatestTiered),
        -6 => (11, OffsetQuery::EarliestPendingUpload),
        ..-6 => return Err(ErrorCode::UNSUPPORTED_VERSION),
        at_ms => (1, OffsetQuery::AtTime(at_ms)),
    };
    if version < since { Err(ErrorCode::UNSUPPORTED_VERSION) } else { Ok(query) }
}

fn partition_response(
    version: i16,
    requested: &ListOffsetsPartition,
    found: Result<Option<FoundOffset>, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let partition_index = requested.partition_index;
    match found {
        Ok(Some(found)) => ListOffsetsPartitionResponse {
            partition_index,
            error_code: ErrorCode::NONE.into(),
            timestamp: found.timestamp_ms,
            offset: found.offset.0,
            leader_epoch: match found.epoch {
                Some(epoch) if version >= 4 => epoch.0,
                _ => -1,
            },
        },
        Ok(None) => ListOffsetsPartitionResponse {
            partition_index,
            ..ListOffsetsPartitionResponse::default()
        },
        Err(code) => ListOffsetsPartitionResponse {
            partition_index,
            error_code: match code {
                // Clients before v5 do not know this error code.
                ErrorCode::OFFSET_NOT_AVAILABLE if version < 5 => ErrorCode::LEADER_NOT_AVAILABLE,
                code => code,
            }
            .into(),
            ..ListOffsetsPartitionResponse::default()
        },
    }
}

/// Runs on the core that owns the partitions.
impl Serve<ApiCore> for ListOffsets {
    fn serve(core: Rc<ApiCore>, Self(parts): Self) -> impl Future<Output = FoundOffsets> + 'static {
        lean::boxed(async move {
            let began = core.rt.now();
            let mut found: FoundOffsets = parts.iter().map(|_| Ok(None)).collect();
            let lookups = parts.into_iter().map(|part| {
                // The wait behind other lookups counts towards the request's timeout.
                let timeout = part.timeout.saturating_sub(core.rt.now().since(began));
                find(&core, ListOffset { timeout, ..part })
            });
            run_limited(lookups, |at, outcome| found[at] = outcome).await;
            found
        })
    }
}

async fn find(core: &ApiCore, part: ListOffset) -> Result<Option<FoundOffset>, ErrorCode> {
    let (current_epoch, from_followers) = (part.epoch, part.from_followers);
    let access = Access { current_epoch, from_followers, ..Access::LEADER };
    let partition = leadership::open(&core.broker, part.key, access)?;
    let found = partition.list_offset_within(part.query, part.up_to, part.timeout).await;
    let found = found.map_err(|error| error.code())?;
    // A new leader may not know yet which of its predecessor's records were committed. It must not
    // return a lower offset than that leader did.
    let is_behind = |leads: Leadership| partition.offsets().high_watermark < leads.start;
    let depends_on_end = match part.query {
        OffsetQuery::Latest => true,
        OffsetQuery::MaxTimestamp | OffsetQuery::AtTime(_) => found.is_none(),
        _ => false,
    };
    match part.up_to != ReadBound::LogEnd
        && depends_on_end
        && partition.leadership().is_some_and(is_behind)
    {
        true => Err(ErrorCode::OFFSET_NOT_AVAILABLE),
        false => Ok(found),
    }
}

/// The limit on a request's wait for the object store, as for a long poll.
const TIMEOUT_MAX: Duration = Duration::from_mins(5);
