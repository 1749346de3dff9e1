//! Fetch on a controller listener: serves the metadata log to brokers and other controllers.
//!
//! A replica that is caught up waits until there are new records or the high watermark advances.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use engine::ids::{BrokerId, LeaderEpoch, Offset};
use futures_util::future::select;
use net_core::calls::quorum::{AwaitMetadataLog, MetadataFound, MetadataLogRead, ReadMetadataLog};
use net_core::conn::read::Frame;
use net_core::conn::reply::{Records, Reply};
use net_metadata::controller::link::CONTROLLER;
use replication::quorum::ReplicaKey;
use wire::error_code::ErrorCode;
use wire::msg::fetch::{
    EpochEndOffset, FetchRequest, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch,
    NodeEndpoint, PartitionData, SnapshotId,
};
use wire::primitives::{self, Uuid};

use super::response::error_response;
use crate::Cx;

/// A replica's fetch of the metadata log.
struct ReplicaFetch {
    read: ReadMetadataLog,
    /// The high watermark that the replica knows.
    high_watermark: Offset,
    max_wait: Duration,
}

pub(super) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    let authorized = cx.core.authorizer.generation();
    let request: FetchRequest<'_> = match cx.decode(&frame).await {
        Ok(request) => request,
        Err(error) => return Reply::Close(error),
    };
    let requested = match parse_fetch(cx, &request) {
        Ok(requested) => requested,
        Err(code) => return error_response(cx, code),
    };
    drop(request);
    drop(frame);
    let deadline = cx.core.rt.now() + requested.max_wait;
    loop {
        let over = cx.core.rt.now() >= deadline || cx.is_hurried();
        let Ok(Some(mut read)) = cx.call(CONTROLLER, requested.read.clone()).await else {
            // The node is starting or shutting down.
            return error_response(cx, ErrorCode::BROKER_NOT_AVAILABLE);
        };
        if over || is_news(&read, requested.high_watermark) {
            // Until the ACLs are loaded, the dispatcher's check by the node's own log is the only one.
            let is_permitted = || !cx.core.authorizer.is_loaded() || cx.is_node();
            if let Ok(MetadataFound::Records(records)) = &mut read.found
                && !cx.may_still_read(authorized, is_permitted)
            {
                records.clear();
            }
            return build_response(cx, read);
        }
        let news = pin!(cx.call(CONTROLLER, AwaitMetadataLog(read.turn)));
        let over = select(Box::pin(cx.hurried()), cx.core.rt.sleep_until(deadline));
        select(news, over).await;
    }
}

fn parse_fetch(cx: &Cx, request: &FetchRequest<'_>) -> Result<ReplicaFetch, ErrorCode> {
    if request.cluster_id.is_some_and(|id| id != cx.core.node.cluster_id) {
        return Err(ErrorCode::INCONSISTENT_CLUSTER_ID);
    }
    let topic = request.topics.first().filter(|_| request.topics.len() == 1);
    let topic = topic.filter(|topic| match cx.version >= BY_ID {
        true => topic.topic_id == Uuid::ONE,
        false => topic.topic == METADATA_TOPIC,
    });
    let partitions = topic.map(|topic| topic.partitions).unwrap_or_default();
    let requested =
        partitions.first().filter(|requested| partitions.len() == 1 && requested.partition == 0);
    let requested = requested.ok_or(ErrorCode::INVALID_REQUEST)?;
    let id = match cx.version >= BY_STATE {
        true => request.replica_state.replica_id,
        false => request.replica_id,
    };
    let key = ReplicaKey { id: BrokerId(id), directory: requested.replica_directory_id };
    // Use the request's total limit: Kafka's replicas send 0 as the partition's limit.
    let max_bytes = usize::try_from(request.max_bytes).unwrap_or(0).clamp(1, BYTES_MAX);
    let max_wait = u64::try_from(request.max_wait_ms).unwrap_or(0);
    Ok(ReplicaFetch {
        read: ReadMetadataLog {
            replica: (id >= 0).then_some(key),
            epoch: LeaderEpoch(requested.current_leader_epoch),
            from: Offset(requested.fetch_offset),
            last_epoch: LeaderEpoch(requested.last_fetched_epoch),
            max_bytes,
            listener: Arc::from(cx.listener().name.as_str()),
        },
        high_watermark: Offset(requested.high_watermark),
        max_wait: Duration::from_millis(max_wait).min(MAX_WAIT),
    })
}

/// Whether to respond at once: there are records, a higher high watermark, or another outcome.
fn is_news(read: &MetadataLogRead, known: Offset) -> bool {
    match &read.found {
        Ok(MetadataFound::Records(records)) => {
            !records.is_empty() || read.high_watermark.is_some_and(|committed| committed > known)
        }
        _ => true,
    }
}

fn build_response(cx: &Cx, read: MetadataLogRead) -> Reply {
    let MetadataLogRead { leader, high_watermark, log_start, found, .. } = read;
    let mut records = Records::default();
    let mut partition = PartitionData {
        high_watermark: high_watermark.map_or(-1, |committed| committed.0),
        log_start_offset: log_start.0,
        current_leader: LeaderIdAndEpoch {
            leader_id: leader.known.leader.map_or(-1, |leader| leader.0),
            leader_epoch: leader.known.epoch.0,
        },
        records: Some(primitives::Records::Inline(&[])),
        ..PartitionData::default()
    };
    match found {
        Ok(MetadataFound::Records(found)) if found.is_empty() => {}
        Ok(MetadataFound::Records(found)) => {
            let (token, len) = records.push(found);
            partition.records = Some(primitives::Records::Spliced { token, len });
        }
        Ok(MetadataFound::Diverging(end)) => {
            partition.diverging_epoch =
                EpochEndOffset { epoch: end.epoch.0, end_offset: end.end.0 };
        }
        Ok(MetadataFound::Snapshot(id)) => {
            partition.snapshot_id = SnapshotId { end_offset: id.end.0, epoch: id.epoch };
        }
        Err(code) => partition.error_code = code.into(),
    }
    let endpoints = leader.known.leader.zip(leader.endpoint.as_ref());
    let endpoints = endpoints.filter(|_| cx.version >= ENDPOINTS).map(|(id, (host, port))| {
        NodeEndpoint { node_id: id.0, host, port: i32::from(*port), rack: None }
    });
    let by_id = cx.version >= BY_ID;
    let topic = FetchableTopicResponse {
        topic: if by_id { "" } else { METADATA_TOPIC },
        topic_id: if by_id { Uuid::ONE } else { Uuid::ZERO },
        partitions: vec![partition].into(),
    };
    let response = FetchResponse {
        throttle_time_ms: cx.throttle_ms(),
        responses: vec![topic].into(),
        node_endpoints: endpoints.into_iter().collect(),
        ..FetchResponse::default()
    };
    cx.reply_with(&response, records, None)
}

/// Name of the metadata log.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
/// The first version that identifies topics by id.
const BY_ID: i16 = 13;
/// The first version that sends the replica id in `replica_state`.
const BY_STATE: i16 = 15;
/// The first version whose response contains the leader's endpoint.
const ENDPOINTS: i16 = 17;
/// Upper limit on the records in one response, however many bytes a replica requests. Must be at
/// least the default of `controller.quorum.fetch.max.bytes`.
const BYTES_MAX: usize = 8 << 20;
/// Upper limit on a long poll. Replicas normally request half a second.
const MAX_WAIT: Duration = Duration::from_secs(30);
