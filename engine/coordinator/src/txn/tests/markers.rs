//! Tests of the delivery and retry of markers.

use super::*;

/// Creates a transaction that is being committed, with its markers in flight.
fn committing(partitions: &[i32], leaders: &[(i32, Leader)]) -> (World, Producer) {
    let mut world = World::new();
    for (partition, leader) in leaders {
        world.cluster.leaders.borrow_mut().insert(("t".into(), *partition), *leader);
    }
    let producer = world.init("a");
    world.add("a", producer, partitions).expect("it is open");
    world.marks = false;
    world.end("a", producer, true).expect("it gets a response before the markers are written");
    (world, producer)
}

#[test]
fn each_leader_gets_its_partitions() {
    let (mut world, producer) =
        committing(&[0, 1, 2, 3], &[(1, Leader::Broker(2)), (3, Leader::Deleted)]);
    let sent: Vec<_> = world.requests.iter().map(|it| (it.broker, it.markers.clone())).collect();
    let marker = |partitions: &[i32]| Marker {
        producer: Producer { epoch: producer.epoch + 1, ..producer },
        commit: true,
        coordinator_epoch: 0,
        transaction_version: 2,
        partitions: partitions.iter().map(|partition| ("t".into(), *partition)).collect(),
    };
    assert_eq!(sent, [(1, vec![marker(&[0, 2])]), (2, vec![marker(&[1])])]);
    let others = world.shard.describe("a").expect("it is known").partitions;
    assert_eq!(others, of_t(&[0, 1, 2]));
    world.mark(|_, _| MarkerOutcome::Written);
    world.pump();
    assert_eq!(world.state("a"), TxnState::PrepareCommit);
    world.mark(|_, _| MarkerOutcome::NotNeeded);
    world.pump();
    assert_eq!(world.state("a"), TxnState::CompleteCommit);
}

#[test]
fn a_marker_is_resent_until_the_partition_has_it() {
    let (mut world, producer) = committing(&[0, 1], &[(1, Leader::Unavailable)]);
    for _ in 0..20 {
        let failed = world.requests.pop_front().expect("partition 0 has a leader");
        world.shard.on_markers_response(world.now, failed.id, None);
        world.pass(Duration::from_secs(1));
    }
    assert_eq!(world.add("a", producer, &[0]), Err(TxnError::ProducerFenced));
    world.cluster.leaders.borrow_mut().insert(("t".into(), 1), Leader::Broker(3));
    world.mark(|_, _| MarkerOutcome::Later);
    world.pass(Duration::from_secs(1));
    let sent: Vec<_> = world.requests.iter().map(|request| request.broker).collect();
    assert_eq!(sent, [1, 3]);
    world.marks = true;
    world.pump();
    assert_eq!(world.state("a"), TxnState::CompleteCommit);
    assert_eq!(world.shard.next_deadline(), None);
}

#[test]
fn a_new_coordinator_ends_what_was_decided() {
    let (mut world, _) = committing(&[0, 1], &[]);
    world.mark(|_, _| MarkerOutcome::Written);
    world.writes = false;
    world.pump();
    // The completion record was not durable: the new coordinator resends all markers with its
    // epoch.
    world.writes = true;
    world.move_on();
    let sent = &world.requests[0].markers[0];
    assert_eq!((sent.coordinator_epoch, sent.partitions.len()), (1, 2));
    world.marks = true;
    world.pump();
    assert_eq!(world.state("a"), TxnState::CompleteCommit);
}

#[test]
fn nothing_is_sent_for_a_decision_that_may_be_lost() {
    let mut world = World::new();
    let producer = world.init("a");
    world.add("a", producer, &[0]).expect("it is open");
    (world.writes, world.marks) = (false, false);
    world.send_end(EndTxn { id: "a", producer, commit: true, protocol: Protocol::V2 });
    assert!(world.requests.is_empty());
    world.write(Ok(()));
    world.pump();
    assert_eq!(world.requests.len(), 1);
}

#[test]
fn a_broker_has_few_requests_at_a_time() {
    let mut world = World::new();
    let partitions: Vec<_> = (0..800).collect();
    let ids: Vec<_> = (0..10).map(|id| format!("id-{id}")).collect();
    let producers: Vec<_> = ids.iter().map(|id| (id, world.init(id))).collect();
    for (id, producer) in &producers {
        world.add(id, *producer, &partitions).expect("it is open");
    }
    world.marks = false;
    for (id, producer) in &producers {
        world.end(id, *producer, true).expect("it ends");
    }
    let mut written = 0;
    while !world.requests.is_empty() {
        assert!(world.requests.len() <= REQUESTS_MAX);
        let markers = &world.requests[0].markers;
        let count: usize = markers.iter().map(|marker| marker.partitions.len()).sum();
        assert!(count <= PARTITIONS_MAX, "{count}");
        written += count;
        world.mark(|_, _| MarkerOutcome::Written);
        world.pump();
    }
    assert_eq!(written, 8_000);
    assert!(ids.iter().all(|id| world.state(id) == TxnState::CompleteCommit));
}
