//! WriteTxnMarkers (27), v1–2: ends transactions in partitions that this broker leads. Transaction
//! coordinators of other brokers send it, and `kafka-transactions --abort`.
//!
//! The group coordinator writes the markers of its own partitions, as they make offsets count.

use std::pin::pin;
use std::rc::Rc;

use coordinator::group::Answer;
use coordinator::host::TxnEnd;
use coordinator::txn::Producer;
use engine::batch::BatchOptions;
use engine::batch::control::EndTxnMarker;
use engine::buf::Slice;
use engine::ids::{ProducerEpoch, ProducerId};
use engine::partition::{AppendOptions, Origin, Partition};
use futures_util::future::{Either, join_all, select};
use wire::error_code::ErrorCode;
use wire::msg::write_txn_markers::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::Cx;
use super::errors::Coded;
use super::leadership::{self, Access};
use super::scatter::Scatter;
use crate::calls::transactions::{MarkPartitions, MarkerPart, PartitionsMarked};
use crate::conn::reply::Reply;
use crate::coordinator::CONSUMER_OFFSETS;
use crate::core::{Core, Serve};

pub(super) async fn handle(cx: &Cx, request: WriteTxnMarkersRequest<'_>) -> Reply {
    let (mut codes, mut scatter) = (Vec::new(), Scatter::new());
    for marker in &request.markers {
        let end = TxnEnd {
            producer: Producer { id: marker.producer_id, epoch: marker.producer_epoch },
            commit: marker.transaction_result,
            coordinator_epoch: marker.coordinator_epoch,
            transaction_version: marker.transaction_version.into(),
        };
        for topic in &marker.topics {
            let id = cx.topic_id_for_node(topic.name);
            for partition in &topic.partition_indexes {
                let slot = codes.len();
                codes.push(match id.and_then(|id| cx.home(id, partition)) {
                    Err(code) => code,
                    Ok((key, home)) => {
                        scatter.add(home.core, slot, MarkerPart { key, end });
                        ErrorCode::NONE
                    }
                });
            }
        }
    }
    for (slot, outcome) in scatter.ask(cx, |parts| MarkPartitions(parts.into_vec())).await {
        let outcome = outcome.unwrap_or_else(|error| Err(error.code()));
        codes[slot] = outcome.err().unwrap_or(ErrorCode::NONE);
    }
    respond(cx, &request, codes.into_iter())
}

/// Responds with a code for each partition, in the order of the request.
pub(super) fn respond(
    cx: &Cx,
    request: &WriteTxnMarkersRequest<'_>,
    mut codes: impl Iterator<Item = ErrorCode>,
) -> Reply {
    let mut partition = |partition_index| WritableTxnMarkerPartitionResult {
        partition_index,
        error_code: codes.next().expect("one for each").into(),
    };
    let markers = request.markers.iter().map(|marker| WritableTxnMarkerResult {
        producer_id: marker.producer_id,
        topics: marker
            .topics
            .iter()
            .map(|topic| WritableTxnMarkerTopicResult {
                name: topic.name,
                partitions: topic.partition_indexes.iter().map(&mut partition).collect(),
            })
            .collect(),
    });
    let markers = markers.collect();
    cx.reply(&WriteTxnMarkersResponse { markers })
}

/// The owner's side.
impl Serve for MarkPartitions {
    async fn serve(core: Rc<Core>, Self(parts): Self) -> PartitionsMarked {
        join_all(parts.into_iter().map(|part| mark(&core, part))).await
    }
}

async fn mark(core: &Core, MarkerPart { key, end }: MarkerPart) -> Result<(), ErrorCode> {
    let partition = leadership::open(core, key, Access::LEADER)?;
    let late = core.deadlines.at(core.rt.now() + WAIT_MAX);
    let marked = async {
        match partition.topic() == CONSUMER_OFFSETS {
            true => mark_offsets(core, &partition, end).await,
            false => append(core, &partition, end).await,
        }
    };
    match select(pin!(marked), late).await {
        Either::Left((marked, _)) => marked,
        // To write it again does no harm.
        Either::Right(_) => Err(ErrorCode::REQUEST_TIMED_OUT),
    }
}

async fn append(core: &Core, partition: &Rc<Partition>, end: TxnEnd) -> Result<(), ErrorCode> {
    let TxnEnd { producer, commit, coordinator_epoch, transaction_version } = end;
    let marker = EndTxnMarker { commit, coordinator_epoch, timestamp: core.rt.wall_ms() };
    let batch = marker.to_batch(BatchOptions {
        producer_id: ProducerId(producer.id),
        producer_epoch: ProducerEpoch(producer.epoch),
        ..BatchOptions::default()
    });
    let origin = Origin::Coordinator;
    let options = AppendOptions { origin, transaction_version, ..AppendOptions::default() };
    let appended = partition.append_as_leader(Slice::from_vec(batch), options).await;
    let appended = appended.map_err(|error| error.code())?;
    partition.acked(appended.end()).await.map_err(|error| error.code())
}

async fn mark_offsets(core: &Core, partition: &Partition, end: TxnEnd) -> Result<(), ErrorCode> {
    // Coordinators of transactions know leaders, not coordinators of groups.
    let elsewhere = |_| ErrorCode::NOT_LEADER_OR_FOLLOWER;
    let host = core.groups.host(partition.partition().0).map_err(elsewhere)?;
    let told = host.ask(|shard, _, ticket| shard.end_txn(ticket, end)).await;
    match told.map_err(elsewhere)? {
        Answer::Parts(told) => told.map(drop).map_err(|error| error.code()),
        _ => unreachable!("an end is answered with parts"),
    }
}

/// How long a marker may take. The coordinator then asks again, perhaps another broker.
const WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(10);
