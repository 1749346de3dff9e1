//! Transaction requests to other brokers: markers for partitions that they lead, and requests to
//! coordinators that run there.

use std::rc::Rc;
use std::time::Duration;

use coordinator::txn::{Marker, MarkerOutcome, Producer, WriteMarkers};
use engine::ids::BrokerId;
use net_core::calls::transactions::AddedToTxn;
use net_core::peer::{PeerError, PeerResponse, Peers};
use wire::error_code::ErrorCode;
use wire::list::List;
use wire::msg::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
};
use wire::msg::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use wire::schema::Message;

use super::markers;
use crate::coordinator::CoordinatorCore;

/// Sends WriteTxnMarkers to another broker. `None` if it does not respond; the coordinator then
/// resends the markers to the partitions' current leaders.
pub(super) async fn write_markers(
    core: &CoordinatorCore,
    request: &WriteMarkers,
) -> Option<Vec<Vec<MarkerOutcome>>> {
    let markers = request.markers.iter().map(|marker| WritableTxnMarker {
        producer_id: marker.producer.id,
        producer_epoch: marker.producer.epoch,
        transaction_result: marker.commit,
        topics: topics(&marker.partitions, |name, partition_indexes| WritableTxnMarkerTopic {
            name,
            partition_indexes,
        }),
        coordinator_epoch: marker.coordinator_epoch,
        transaction_version: i8::try_from(marker.transaction_version).unwrap_or(i8::MAX),
    });
    let message = WriteTxnMarkersRequest { markers: markers.collect() };
    let peers = &core.broker.peers.markers;
    let broker = BrokerId(request.broker);
    let Some(frame) = send_request(core, peers, broker, &message, MARKERS_MAX).await else {
        // The controller replaces this coordinator only if the probe of that broker fails too. The probe's old
        // connection may still work, so this note makes it open a new one.
        if peers.failed_to_open(&core.broker.peers.broker_endpoint(broker)?).is_some() {
            core.node.checks.probes.reaches.note_connecting(broker);
        }
        return None;
    };
    let response = read::<WriteTxnMarkersResponse<'_>>(&frame)?;
    Some(request.markers.iter().map(|marker| outcomes(marker, &response)).collect())
}

/// The outcome of a marker in each of its partitions.
fn outcomes(marker: &Marker, response: &WriteTxnMarkersResponse<'_>) -> Vec<MarkerOutcome> {
    let about = response.markers.iter().find(|about| about.producer_id == marker.producer.id);
    let code = |topic: &str, partition: i32| {
        let topic = about.as_ref()?.topics.iter().find(|about| about.name == topic)?;
        let partition = topic.partitions.iter().find(|about| about.partition_index == partition)?;
        Some(ErrorCode(partition.error_code))
    };
    let outcome = |(topic, partition): &(Rc<str>, i32)| match code(topic, *partition) {
        Some(ErrorCode::NONE) => markers::outcome(Ok(())),
        Some(code) => markers::outcome(Err(code)),
        None => MarkerOutcome::Later,
    };
    marker.partitions.iter().map(outcome).collect()
}

/// Sends AddPartitionsToTxn to the coordinator on another broker, to verify or add these
/// partitions. Returns a result for each, in order.
pub async fn add_partitions(
    core: &CoordinatorCore,
    broker: BrokerId,
    id: &str,
    producer: Producer,
    verify_only: bool,
    partitions: &[(String, i32)],
) -> AddedToTxn {
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: id,
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        verify_only,
        topics: topics(partitions, |name, partitions| AddPartitionsToTxnTopic { name, partitions }),
    };
    let message = AddPartitionsToTxnRequest {
        transactions: vec![transaction].into(),
        ..AddPartitionsToTxnRequest::default()
    };
    let unavailable = ErrorCode::COORDINATOR_NOT_AVAILABLE;
    let peers = &core.broker.peers.txn_checks;
    let frame = send_request(core, peers, broker, &message, ADD_MAX).await.ok_or(unavailable)?;
    let response = read::<AddPartitionsToTxnResponse<'_>>(&frame).ok_or(unavailable)?;
    if response.error_code != ErrorCode::NONE.0 {
        return Err(ErrorCode(response.error_code));
    }
    let about = response.results_by_transaction.iter().find(|about| about.transactional_id == id);
    let about = about.ok_or(unavailable)?;
    let code = |(topic, partition): &(String, i32)| {
        let topic = about.topic_results.iter().find(|about| about.name == topic);
        let topic = topic.ok_or(unavailable)?;
        let mut partitions = topic.results_by_partition.iter();
        let partition = partitions.find(|about| about.partition_index == *partition);
        match ErrorCode(partition.ok_or(unavailable)?.partition_error_code) {
            ErrorCode::NONE => Ok(()),
            code => Err(code),
        }
    };
    Ok(partitions.iter().map(code).collect())
}

/// Groups partitions by topic for a request. Partitions of one topic must be adjacent.
fn topics<'a, N: AsRef<str>, T>(
    partitions: &'a [(N, i32)],
    topic: impl Fn(&'a str, List<'a, i32>) -> T,
) -> List<'a, T> {
    let of_one = partitions.chunk_by(|(one, _), (next, _)| one.as_ref() == next.as_ref());
    of_one
        .map(|all| topic(all[0].0.as_ref(), all.iter().map(|(_, partition)| *partition).collect()))
        .collect()
}

async fn send_request<'q, Q: Message<'q>>(
    core: &CoordinatorCore,
    peers: &Peers,
    broker: BrokerId,
    message: &Q,
    timeout: Duration,
) -> Option<PeerResponse> {
    let Some(endpoint) = core.broker.peers.broker_endpoint(broker) else {
        logging::debug!(broker = broker.0, "the broker has no inter-broker listener");
        return None;
    };
    let sending = peers.call(&endpoint, message, timeout);
    let frame = core.broker.peers.unless_replaced(broker, sending).await?;
    frame.inspect_err(log_failure).ok()
}

fn read<'a, R: Message<'a>>(frame: &'a PeerResponse) -> Option<R> {
    frame.read::<R>().inspect_err(log_failure).ok()
}

/// Logs only at debug level: the request is retried, and other code reports a lost broker.
fn log_failure(error: &PeerError) {
    logging::debug!(%error, "a transaction request to another broker failed");
}

/// Timeout for WriteTxnMarkers. The other broker times out sooner, and responds with an error.
const MARKERS_MAX: Duration = Duration::from_secs(15);
/// How long a producer's first records wait for its coordinator.
const ADD_MAX: Duration = Duration::from_secs(5);
