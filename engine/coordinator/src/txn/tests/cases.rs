//! Tests of concurrent and retried requests, and of coordinator failover.

use super::*;

const V2: Protocol = Protocol::V2;

/// Found by Jepsen: a commit is delayed on its way, the client sends it again, and the first one arrives
/// when the next transaction is open.
#[test]
fn a_delayed_commit_does_not_end_the_next_transaction() {
    let mut world = World::new();
    let first = world.init("a");
    world.add("a", first, &[0]).expect("it is open");
    let delayed = EndTxn { id: "a", producer: first, commit: true, protocol: V2 };
    let second = world.end("a", first, true).expect("it ends");
    world.add("a", second, &[0]).expect("the next one is open");
    let ticket = world.send_end(delayed);
    assert_eq!(world.response(ticket), Err(TxnError::ProducerFenced));
    assert_eq!(world.state("a"), TxnState::Ongoing);
    // The delayed commit is also fenced after the next transaction has ended.
    world.end("a", second, false).expect("it ends");
    let ticket = world.send_end(delayed);
    assert_eq!(world.response(ticket), Err(TxnError::ProducerFenced));
}

#[test]
fn a_repeated_request_gets_the_same_response() {
    let mut world = World::new();
    let first = world.init("a");
    world.add("a", first, &[0]).expect("it is open");
    let second = world.end("a", first, true).expect("it ends");
    assert_eq!(second, Producer { epoch: first.epoch + 1, ..first });
    assert_eq!(world.end("a", first, true), Ok(second));
    assert_eq!(world.end("a", first, false), Err(TxnError::InvalidTxnState));
    // A new coordinator gives the same response.
    world.move_on();
    assert_eq!(world.end("a", first, true), Ok(second));
}

#[test]
fn no_response_is_sent_before_the_record_is_durable() {
    let mut world = World::new();
    let producer = world.init("a");
    world.writes = false;
    let add = world.send_add("a", producer, &of_t(&[0]), V2);
    assert!(!world.responses.contains_key(&add));
    let verified = world.shard.verify_partitions("a", producer, &of_t(&[0]));
    assert_eq!(verified, Ok(vec![Err(TxnError::TransactionAbortable)]));
    // Meanwhile other requests get a retriable error.
    let end = world.send_end(EndTxn { id: "a", producer, commit: true, protocol: V2 });
    let init = world.send_init("a", 60_000, Producer::NONE);
    for ticket in [end, init] {
        assert_eq!(world.response(ticket), Err(TxnError::ConcurrentTransactions));
    }
    world.write(Ok(()));
    world.pump();
    assert_eq!(world.response(add), Ok(Producer::NONE));
    let verified = world.shard.verify_partitions("a", producer, &of_t(&[0, 1]));
    assert_eq!(verified, Ok(vec![Ok(()), Err(TxnError::TransactionAbortable)]));
}

#[test]
fn a_change_that_is_not_written_has_not_been() {
    let mut world = World::new();
    world.writes = false;
    let ticket = world.send_init("a", 60_000, Producer::NONE);
    world.write(Err(AppendFailure::Unwritten));
    world.pump();
    assert_eq!(world.response(ticket), Err(TxnError::Unwritten));
    assert_eq!((world.shard.is_empty(), world.memory.used()), (true, 0));
    world.writes = true;
    let producer = world.init("a");
    world.add("a", producer, &[0]).expect("it is open");
    world.writes = false;
    let end = EndTxn { id: "a", producer, commit: true, protocol: V2 };
    let ticket = world.send_end(end);
    world.write(Err(AppendFailure::Unwritten));
    world.pump();
    assert_eq!(world.response(ticket), Err(TxnError::Unwritten));
    assert_eq!(world.state("a"), TxnState::Ongoing);
    world.writes = true;
    assert!(world.end("a", producer, true).is_ok());
}

#[test]
fn a_new_producer_ends_the_transaction_of_the_former_one() {
    for version in [0, 1, 2] {
        let mut world = World::new();
        world.cluster.version.set(version);
        let former = world.init("a");
        world.add("a", former, &[0, 1]).expect("it is open");
        let ticket = world.send_init("a", 60_000, Producer::NONE);
        assert_eq!(world.response(ticket), Err(TxnError::ConcurrentTransactions));
        assert_eq!(world.state("a"), TxnState::CompleteAbort);
        assert_eq!(world.add("a", former, &[0]), Err(TxnError::ProducerFenced));
        let latter = world.init("a");
        assert_eq!(latter, Producer { epoch: former.epoch + 2, ..former }, "version {version}");
    }
}

#[test]
fn a_request_waits_for_the_transaction_before_it() {
    let patience = Duration::from_millis(100);
    let mut world = World::with(TxnSettings { patience, ..settings() }, 64 << 20);
    let first = world.init("a");
    world.add("a", first, &[0]).expect("it is open");
    world.marks = false;
    let second =
        world.end("a", first, true).expect("it gets a response before its markers are written");
    let next = world.send_add("a", second, &of_t(&[1]), V2);
    assert!(!world.responses.contains_key(&next));
    world.marks = true;
    world.pump();
    assert_eq!(world.response(next), Ok(Producer::NONE));
    assert_eq!(world.state("a"), TxnState::Ongoing);
    // A new producer's InitProducerId also waits for the transaction to end, so it need not retry.
    let third = world.init("a");
    assert_eq!(third.epoch, second.epoch + 2);
    world.add("a", third, &[1]).expect("it is open");
    world.marks = false;
    world.end("a", third, true).expect("it gets a response");
    let (given_up, late) =
        (world.send_init("a", 1, Producer::NONE), world.send_init("a", 1, Producer::NONE));
    assert_eq!(world.response(given_up), Err(TxnError::ConcurrentTransactions));
    world.pass(patience);
    assert_eq!(world.response(late), Err(TxnError::ConcurrentTransactions));
    assert_eq!(world.shard.next_deadline(), None);
}

#[test]
fn an_open_transaction_is_aborted_when_its_time_is_over() {
    let mut world = World::new();
    let producer = world.init("a");
    world.add("a", producer, &[0]).expect("it is open");
    world.pass(Duration::from_secs(40));
    world.add("a", producer, &[1]).expect("it is still open");
    // The timeout keeps running under the next coordinator, even if partitions were added
    // meanwhile.
    world.move_on();
    world.pass(Duration::from_secs(19));
    assert_eq!(world.state("a"), TxnState::Ongoing);
    world.pass(Duration::from_secs(2));
    assert_eq!(world.state("a"), TxnState::CompleteAbort);
    assert_eq!(world.end("a", producer, true), Err(TxnError::InvalidTxnState));
    let next = world.end("a", producer, false).expect("it is what has happened");
    assert_eq!(next.epoch, producer.epoch + 1);
}

#[test]
fn an_abort_that_cannot_be_written_is_tried_again() {
    let mut world = World::new();
    let producer = world.init("a");
    world.add("a", producer, &[0]).expect("it is open");
    world.writes = false;
    for _ in 0..3 {
        world.pass(Duration::from_secs(61));
        world.write(Err(AppendFailure::Unwritten));
        world.pump();
        assert_eq!(world.state("a"), TxnState::Ongoing);
    }
    world.writes = true;
    world.pass(Duration::from_secs(1));
    assert_eq!(world.state("a"), TxnState::CompleteAbort);
}

#[test]
fn epochs_that_are_used_up_bring_a_new_producer_id() {
    let mut world = World::new();
    let first = world.init("a");
    let mut producer = first;
    while producer.id == first.id {
        assert!(producer.epoch < i16::MAX, "the last epoch is nobody's");
        let has = producer;
        producer = world.end("a", has, false).expect("there is always a next one");
        // The response is lost, so the client retries.
        assert_eq!(world.end("a", has, false), Ok(producer));
    }
    assert_eq!((producer.id, producer.epoch), (first.id + 1, 0));
    // The markers of the last transaction still fence the former id.
    let last = Producer { epoch: i16::MAX - 1, ..first };
    assert_eq!(world.add("a", last, &[0]), Err(TxnError::InvalidProducerIdMapping));
}

#[test]
fn without_producer_ids_the_client_tries_again() {
    let mut world = World::new();
    world.cluster.has_producer_ids.set(false);
    let ticket = world.send_init("a", 60_000, Producer::NONE);
    assert_eq!(world.response(ticket), Err(TxnError::NoProducerId));
    assert!(world.shard.is_empty());
}

#[test]
fn a_coordinator_that_is_relieved_sends_everybody_away() {
    let mut world = World::new();
    let producer = world.init("a");
    world.writes = false;
    let ticket = world.send_add("a", producer, &of_t(&[0]), V2);
    world.shard.unload();
    world.pump();
    assert_eq!(world.response(ticket), Err(TxnError::NotCoordinator));
    assert_eq!((world.shard.next_deadline(), world.memory.used()), (None, 0));
}

#[test]
fn transactions_are_listed_by_the_requested_filters() {
    let mut world = World::new();
    let open = world.init("open-1");
    world.init("idle-1");
    world.add("open-1", open, &[0]).expect("it is open");
    world.pass(Duration::from_secs(5));
    let listed = |filter: Filter| {
        world.shard.list(world.now, &filter).map(|listing| listing.id).collect::<Vec<_>>()
    };
    assert_eq!(listed(Filter::default()), ["idle-1", "open-1"]);
    let ongoing = Filter { states: vec![TxnState::Ongoing], ..Filter::default() };
    assert_eq!(listed(ongoing), ["open-1"]);
    assert_eq!(listed(Filter { producer_ids: vec![open.id], ..Filter::default() }), ["open-1"]);
    // An idle id has no start time and counts as old, as in Kafka.
    assert_eq!(listed(Filter { open_for_ms: Some(6_000), ..Filter::default() }), ["idle-1"]);
}

/// Commits a transaction in the last epoch, without writing its markers. Returns the producer
/// before and after.
fn commit_in_last_epoch(world: &mut World) -> (Producer, Producer) {
    let first = world.init("a");
    let last = Producer { epoch: metadata::EPOCH_MAX, ..first };
    world.shard.ids.get_mut("a").expect("known").metadata.producer = last;
    world.add("a", last, &[0]).expect("it is open");
    world.marks = false;
    let next = world.end("a", last, true).expect("it ends");
    assert!(next.id != last.id && next.epoch == 0, "{next:?}");
    (last, next)
}

#[test]
fn the_new_producer_id_must_retry_until_the_markers_are_written() {
    let mut world = World::new();
    let (last, next) = commit_in_last_epoch(&mut world);
    let busy = Err(TxnError::ConcurrentTransactions);
    for _ in 0..2 {
        assert_eq!(world.add("a", next, &[0]), busy);
        let verified = world.shard.verify_partitions("a", next, &of_t(&[0]));
        assert_eq!(verified, Err(TxnError::ConcurrentTransactions));
        assert_eq!(world.end("a", next, false), busy);
        assert_eq!(world.end("a", last, true), busy);
        let ticket = world.send_init("a", 60_000, next);
        assert_eq!(world.response(ticket), busy);
        let stranger = Producer { id: next.id + 1, ..next };
        assert_eq!(world.add("a", stranger, &[0]), Err(TxnError::InvalidProducerIdMapping));
        world.move_on();
    }
    world.marks = true;
    world.pump();
    assert_eq!(world.end("a", last, true), Ok(next));
    assert_eq!(world.add("a", next, &[0]), Ok(Producer::NONE));
}

#[test]
fn a_transaction_of_the_new_producer_id_waits_for_the_markers() {
    let patience = Duration::from_secs(1);
    let mut world = World::with(TxnSettings { patience, ..settings() }, 64 << 20);
    let (_, next) = commit_in_last_epoch(&mut world);
    let ticket = world.send_add("a", next, &of_t(&[1]), V2);
    assert!(!world.responses.contains_key(&ticket));
    world.marks = true;
    world.pump();
    assert_eq!(world.response(ticket), Ok(Producer::NONE));
    world.move_on();
    assert_eq!(world.end("a", next, true), Ok(Producer { epoch: 1, ..next }));
}
