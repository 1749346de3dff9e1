//! Tests that a transaction begins in a partition only while the coordinator's verification is
//! still valid.

use std::assert_matches;
use std::rc::Rc;

use config::TopicConfig;

use super::kit::*;
use crate::batch::control::EndTxnMarker;
use crate::batch::{BatchBuilder, BatchOptions, NewRecord};
use crate::buf::Slice;
use crate::compress::Codecs;
use crate::error::AppendError;
use crate::ids::{LeaderEpoch, ProducerEpoch, ProducerId};
use crate::partition::*;
use crate::producer::ProducerError;
use crate::rt::sim;

const PRODUCER: ProducerId = ProducerId(7);

fn of_epoch(epoch: i16) -> BatchOptions {
    let (producer_id, producer_epoch) = (PRODUCER, ProducerEpoch(epoch));
    BatchOptions { producer_id, producer_epoch, ..BatchOptions::default() }
}

async fn write(
    partition: &Rc<Partition>,
    epoch: i16,
    check: Option<&TxnCheck>,
) -> Result<AppendedRecords, AppendError> {
    let options = BatchOptions { transactional: true, base_sequence: 0, ..of_epoch(epoch) };
    let mut builder = BatchBuilder::new(options);
    builder.push(&NewRecord { timestamp: 1, value: Some(b"v"), ..NewRecord::default() });
    let records = Slice::from_vec(builder.build(&mut Codecs::default()));
    let txn_check = check.map(TxnCheck::id);
    partition.append_as_leader(records, AppendOptions { txn_check, ..Default::default() }).await
}

async fn mark(partition: &Rc<Partition>, epoch: i16) {
    let marker = EndTxnMarker { commit: false, coordinator_epoch: 0, timestamp: 2 };
    let records = Slice::from_vec(marker.to_batch(of_epoch(epoch)));
    let options = AppendOptions { origin: Origin::Coordinator, ..AppendOptions::default() };
    partition.append_as_leader(records, options).await.expect("taken");
}

fn is_outside(outcome: &Result<AppendedRecords, AppendError>) -> bool {
    matches!(outcome, Err(AppendError::Producer(ProducerError::NotInTransaction { .. })))
}

#[test]
fn records_are_rejected_after_a_marker_between_check_and_append() {
    sim::run(1, async |rt| {
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 0).await;
        assert!(is_outside(&write(&partition, 0, None).await), "nobody was asked");
        let check = partition.check_txn(PRODUCER, ProducerEpoch(0), false);
        assert!(check.is_some());
        mark(&partition, 0).await;
        assert!(is_outside(&write(&partition, 0, check.as_ref()).await), "it has ended");
        let again = partition.check_txn(PRODUCER, ProducerEpoch(0), false);
        write(&partition, 0, again.as_ref()).await.expect("it is open");
        assert!(partition.check_txn(PRODUCER, ProducerEpoch(0), false).is_none(), "known here");
        assert!(!partition.offsets().last_stable.0.gt(&1));
    });
}

#[test]
fn the_marker_of_the_transaction_before_does_not_end_the_next() {
    sim::run(1, async |rt| {
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 0).await;
        let first = partition.check_txn(PRODUCER, ProducerEpoch(3), true);
        write(&partition, 3, first.as_ref()).await.expect("it is open");
        // The producer continues with the next epoch before the marker, which has the same epoch,
        // arrives.
        let next = partition.check_txn(PRODUCER, ProducerEpoch(4), true);
        mark(&partition, 4).await;
        write(&partition, 4, next.as_ref()).await.expect("it is open");
    });
}

#[test]
fn a_check_survives_a_new_epoch_of_the_same_leader() {
    sim::run(1, async |rt| {
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 0).await;
        let check = partition.check_txn(PRODUCER, ProducerEpoch(0), false).expect("none is open");
        partition.become_leader(alone(1)).expect("a new epoch");
        write(&partition, 0, Some(&check)).await.expect("no marker has passed");
    });
}

#[test]
fn a_check_is_retried_after_another_leader_and_ends_with_its_owner() {
    sim::run(1, async |rt| {
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 0).await;
        let check =
            || partition.check_txn(PRODUCER, ProducerEpoch(0), false).expect("none is open");
        let as_leader = check();
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
        let as_follower = check();
        partition.become_leader(alone(2)).expect("a new epoch");
        for check in [as_leader, as_follower] {
            let rejected = write(&partition, 0, Some(&check)).await;
            assert_matches!(rejected, Err(AppendError::NotLeader));
            let id = check.id();
            drop(check);
            assert_matches!(partition.txn_check_holds(id, &[]), Ok(false));
        }
    });
}
