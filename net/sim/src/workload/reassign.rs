//! An operator who moves partitions between brokers.

use wire::msg::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignableTopic,
};

use super::Client;

/// Assigns a partition to two brokers, then to two brokers again, and then to three.
pub(crate) async fn run(mut client: Client) {
    let Some(place) = client.scene.some_place(&mut client.rng) else { return };
    let Some(name) = client.scene.name_of(place.topic) else { return };
    for count in [2, 2, 3] {
        let mut brokers: Vec<i32> = (1..).take(client.scene.addrs.len()).collect();
        brokers.sort_by_cached_key(|_| client.rng.next());
        brokers.truncate(count);
        client.scene.say(|| format!("assign {name}-{} to {brokers:?}", place.partition));
        let partition = ReassignablePartition {
            partition_index: place.partition,
            replicas: Some(brokers.into()),
        };
        let topic = ReassignableTopic { name: &name, partitions: vec![partition].into() };
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: 5_000,
            topics: vec![topic].into(),
            ..AlterPartitionReassignmentsRequest::default()
        };
        client.turn_to_any();
        // The result is ignored: the audit reads whichever replicas the partition has in the end.
        let requested = client.call(1, &request, |cur, version| {
            AlterPartitionReassignmentsResponse::decode(cur, version).map(drop)
        });
        requested.await;
        client.back_off().await;
    }
}
