//! Aborted transactions whose `.txnindex` file is not written yet when the power fails.

use std::rc::Rc;

use config::TopicConfig;

use super::compaction_txns::{append, records};
use super::kit::*;
use super::restart::on;
use crate::batch::BatchOptions;
use crate::batch::control::EndTxnMarker;
use crate::ids::{Offset, ProducerEpoch, ProducerId};
use crate::partition::{Origin, Partition, ReadBound, ReadSpec};
use crate::rt::sim::{Crash, DiskOp, SimOptions, World};

async fn abort(partition: &Rc<Partition>) {
    let options = BatchOptions {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        ..BatchOptions::default()
    };
    let batch = BatchOptions { transactional: true, base_sequence: 0, ..options };
    append(partition, records(batch, &[(1, 1)]), Origin::Client).await.expect("taken");
    let marker = EndTxnMarker { commit: false, coordinator_epoch: 0, timestamp: 5 };
    let marker = marker.to_batch(options);
    let marker = crate::buf::Slice::from_vec(marker);
    append(partition, marker, Origin::Coordinator).await.expect("taken");
}

/// Aborts one transaction, then fills its segment and rolls a new one.
async fn abort_and_roll(partition: &Rc<Partition>) {
    abort(partition).await;
    for tag in 2..6 {
        produce(partition, batch_at(tag, 1, 5_000, 1_000, None)).await;
    }
    assert_eq!(partition.log.segments.starting_at(0).len(), 2);
}

async fn aborted(partition: &Rc<Partition>) -> Vec<i64> {
    let read = ReadSpec { up_to: ReadBound::LastStable, ..from(0, 100_000) };
    let read = partition.read(read).await.expect("readable");
    read.aborted.iter().map(|txn| txn.first.0).collect()
}

/// Even if writing the `.txnindex` file fails repeatedly, a power loss does not turn aborted records into
/// committed ones.
#[test]
fn a_power_loss_does_not_forget_them() {
    for (failures, is_closed) in [(1, false), (2, false), (3, false), (3, true), (9, false)] {
        let world = Rc::new(World::new(1, SimOptions::default()));
        let node = world.add_node(1);
        let disk = Rc::clone(&world);
        let config =
            TopicConfig { segment_bytes: 16_000, retention_ms: None, ..TopicConfig::default() };
        let same = config.clone();
        on(&world, node, async move |rt| {
            let kit = Kit::start(&rt).await;
            let partition = kit.lead(config, 0).await;
            let file = partition_dir().join("00000000000000000000.txnindex.tmp");
            for _ in 0..failures {
                disk.fail_next(node, &file, DiskOp::Meta, libc::ENOSPC);
            }
            abort_and_roll(&partition).await;
            let _ = kit.dir.checkpoint().await;
            produce(&partition, batch(6, 1, 10)).await;
            let _ = kit.dir.checkpoint().await;
            assert_eq!(aborted(&partition).await, [0], "{failures} failures");
            disk.clear_faults(node);
            if is_closed {
                partition.close().await.expect("closes");
                kit.stop(1).await;
            }
        });
        world.crash(node, Crash::PowerLoss);
        world.restart(node);
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(same, 1).await;
            assert_eq!(partition.offsets().last_stable, Offset(7));
            assert_eq!(aborted(&partition).await, [0], "{failures} failures, closed: {is_closed}");
        });
    }
}

#[test]
fn a_crash_does_not_bring_back_a_truncated_one() {
    let world = World::new(1, SimOptions::default());
    let node = world.add_node(1);
    let config = || TopicConfig { retention_ms: None, ..TopicConfig::default() };
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 0).await;
        abort(&partition).await;
        kit.dir.checkpoint().await.expect("written");
        partition.log.truncate_to(1).await.expect("cut");
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 1).await;
        partition.log.roll().await.expect("rolls");
        kit.dir.checkpoint().await.expect("written");
        let file = partition_dir().join("00000000000000000000.txnindex");
        assert_eq!(rt.read_file(&file, 1 << 20).await.expect("readable"), [0_u8; 0]);
    });
}

#[test]
fn a_checkpoint_during_a_stop_does_not_forget_them() {
    let world = World::new(1, SimOptions::default());
    let node = world.add_node(1);
    let config = || TopicConfig { retention_ms: None, ..TopicConfig::default() };
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 0).await;
        abort(&partition).await;
        partition.close().await.expect("closes");
        kit.dir.checkpoint().await.expect("written");
    });
    world.crash(node, Crash::PowerLoss);
    world.restart(node);
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        assert_eq!(aborted(&partition).await, [0]);
    });
}
