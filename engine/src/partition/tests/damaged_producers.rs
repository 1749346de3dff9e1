//! The producer state that a truncation replays from a damaged segment.

use std::rc::Rc;

use super::kit::*;
use super::repair::{Copies, config, file, filled, flip, ranges, repair, unthrottled};
use super::restart::on;
use crate::ids::{LeaderEpoch, Offset};
use crate::partition::*;
use crate::rt::Rt;

/// Truncates to offset 30 a log whose damage nobody has noticed.
async fn truncated(rt: &Rt) -> Rc<Partition> {
    // Without block checksums, the search for the new end does not notice the damage.
    rt.remove_file(&file(19, "blocks.odradek")).await.expect("there");
    let partition = Kit::start(rt).await.open(config()).await.expect("opens");
    let epoch = LeaderEpoch(1);
    partition.become_follower(FollowerSpec { epoch });
    assert_eq!(partition.truncate_to(epoch, Offset(30)).await.expect("cut"), Offset(30));
    partition
}

#[test]
fn the_batches_after_discarded_records_still_count() {
    // Damage the length, and the records.
    for byte in [11, 900] {
        let (world, node, log) = filled(config, true);
        flip(&world, node, 21, byte);
        on(&world, node, async move |rt| {
            let (partition, nobody) = (truncated(&rt).await, Copies::of(&log, &[]));
            repair(&rt, &partition, &nobody).await;
            assert_eq!(ranges(&partition), [(21, 22)]);
            partition.discard_damaged(&nobody, &unthrottled(&rt)).await.expect("discarded");
            let sequences: Vec<_> =
                partition.producers().iter().map(|it| it.last_sequence).collect();
            assert_eq!(sequences, [29], "byte {byte}");
        });
    }
}

#[test]
fn the_damaged_segment_is_marked_on_disk_before_the_truncation_ends() {
    let (world, node, _) = filled(config, true);
    flip(&world, node, 21, 900);
    on(&world, node, async move |rt| {
        let _partition = truncated(&rt).await;
        let marks = rt.read_file(&partition_dir().join("damaged.odradek"), 100).await;
        assert_eq!(&marks.expect("saved")[..], b"19\nskipped 21 22\n");
    });
}

#[test]
fn a_batch_with_a_flipped_offset_is_not_replayed() {
    let (world, node, _) = filled(config, true);
    flip(&world, node, 21, 6);
    on(&world, node, async move |rt| {
        let partition = truncated(&rt).await;
        assert_eq!(partition.log.producers(|producers| producers.end()), Offset(30));
        assert!(partition.is_suspect());
    });
}
