//! Tests of the operator's cuts. The sweeps try a crash and a failure at each of their steps.

use std::assert_matches;

use super::super::tier::{announce, tiered};
use super::*;

fn cut(epoch: i32, offset: i64) -> MirrorCut {
    let (epoch, offset) = (LeaderEpoch(epoch), Offset(offset));
    MirrorCut { epoch, offset, previous: None, lowest: offset }
}

async fn lead_after(partition: &Rc<Partition>, cut: MirrorCut, epoch: i32) {
    partition.note_mirrored(Some(cut));
    lead(partition, epoch, MirrorRole::Copying).await;
}

/// The source's abort marker for the producer `id`, in leader epoch 1.
fn abort_at(offset: i64, id: i64) -> Vec<u8> {
    let marker = failover::marker(id).to_vec();
    [&offset.to_be_bytes(), &marker[8..12], &1_i32.to_be_bytes(), &marker[16..]].concat()
}

#[test]
fn a_cut_is_applied_once_and_before_the_role() {
    let (world, node) = world(13);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = copying(&kit, 0, OURS).await;
        copy(&partition, source(&[(0, 1), (6, 2), (8, 2)])).await;
        partition.note_mirrored(Some(cut(OURS + 1, 6)));
        partition.become_leader(spec(OURS + 1, MirrorRole::Copying)).expect("a new epoch");
        assert!(!partition.is_leader());
        partition.settled().await;
        assert_eq!(partition.leadership().map(|it| it.start), Some(Offset(2)), "the gap goes too");
        assert_eq!(kit.cx.metrics.committed_truncations.get(), 0);
        copy(&partition, source(&[(2, 1), (4, 1), (6, 1)])).await;
    });
    world.crash(node, Crash::PowerLoss);
    world.restart(node);
    on(&world, node, async |rt| {
        let partition = replica(&Kit::start(&rt).await, 0, TopicConfig::default()).await;
        assert!(partition.expected_end() <= partition.offsets().log_end);
        lead_after(&partition, cut(OURS + 1, 6), OURS + 2).await;
        assert_eq!(bases(&partition).await, [0, 2, 4, 6]);
        let aside = files(&rt, ".aside.").await;
        assert_eq!(aside, ["00000000000000000006.log.cut-100001.aside.odradek"]);
        let kept = rt.read_file(&partition_dir().join(&aside[0]), 1 << 20).await;
        assert_eq!(kept.expect("there"), source(&[(6, 2), (8, 2)]));
    });
}

#[test]
fn a_crash_during_a_cut_in_a_gap_or_a_batch_shows_no_loss() {
    for offset in [6, 7] {
        let (world, node) = world(26);
        on(&world, node, async move |rt| {
            let partition = copying(&Kit::start(&rt).await, 0, OURS).await;
            copy(&partition, source(&[(0, 1), (6, 1)])).await;
            partition.note_mirrored(Some(cut(OURS + 1, offset)));
            while partition.offsets().log_end == Offset(8) {
                rt.sleep(Duration::from_micros(10)).await;
            }
        });
        world.crash(node, Crash::Kill);
        world.restart(node);
        on(&world, node, async |rt| {
            let partition = replica(&Kit::start(&rt).await, 0, TopicConfig::default()).await;
            assert_eq!(partition.offsets().log_end, Offset(2));
            assert!(partition.expected_end() <= Offset(2));
        });
    }
}

#[test]
fn a_replica_that_missed_a_cut_applies_the_lowest_and_a_new_one_none() {
    sim::run(14, async |rt| {
        let kit = Kit::start(&rt).await;
        let (first, all) = (cut(OURS + 1, 2), source(&[(0, 1), (2, 1), (4, 1), (6, 1)]));
        let second =
            MirrorCut { previous: Some(first.epoch), lowest: first.offset, ..cut(OURS + 3, 6) };
        let (away, new) =
            (copying(&kit, 0, OURS).await, replica(&kit, 1, TopicConfig::default()).await);
        copy(&away, all.clone()).await;
        lead_after(&new, first, OURS + 1).await;
        copy(&new, all).await;
        lead_after(&new, first, OURS + 2).await;
        assert_eq!(bases(&new).await, [0, 2, 4, 6]);
        for (partition, left) in [(away, &[0][..]), (new, &[0, 2, 4])] {
            lead_after(&partition, second, OURS + 3).await;
            assert_eq!(bases(&partition).await, left);
        }
    });
}

#[test]
fn a_cut_below_the_log_start_lowers_it() {
    sim::run(15, async |rt| {
        let partition = copying(&Kit::start(&rt).await, 0, OURS).await;
        try_copy(&partition, source(&[(0, 1), (2, 1), (4, 1)]), 4).await.expect("copied");
        partition.log_start_reaches(Offset(4)).await;
        lead_after(&partition, cut(OURS + 1, 2), OURS + 1).await;
        let Offsets { log_start, log_end, .. } = partition.offsets();
        assert_eq!(
            (log_start, log_end, files(&rt, ".cut-").await.len()),
            (Offset(2), Offset(2), 1)
        );
    });
}

#[test]
fn a_transaction_that_a_cut_leaves_open_ends_with_its_last_record() {
    let (world, node) = world(27);
    let open = |base, id| source_batch(base, 1, failover::of_producer(id, true));
    let stable = |partition: &Partition| partition.offsets().last_stable.0;
    on(&world, node, async move |rt| {
        let partition = copying(&Kit::start(&rt).await, 0, OURS).await;
        copy(&partition, [open(0, 5), open(2, 6), open(4, 6), abort_at(6, 5)].concat()).await;
        lead_after(&partition, cut(OURS + 1, 6), OURS + 1).await;
        for (start, expected) in [(1, 1), (4, 4), (6, 8)] {
            try_copy(&partition, source(&[(6, 2)]), start).await.expect("copied");
            partition.acked(partition.log_end_in(partition.leader_epoch())).await.expect("acked");
            partition.log_start_reaches(Offset(start)).await;
            assert_eq!(stable(&partition), expected, "the source's log starts at {start}");
        }
    });
    world.crash(node, Crash::PowerLoss);
    world.restart(node);
    on(&world, node, async move |rt| {
        let partition = copying(&Kit::start(&rt).await, 0, OURS + 2).await;
        copy(&partition, source(&[(8, 2)])).await;
        assert_eq!(stable(&partition), 10);
        copy(&partition, source_batch(10, 2, failover::of_producer(6, true))).await;
        assert_eq!(stable(&partition), 10, "a further batch opens the transaction again");
    });
}

#[test]
fn a_cut_keeps_the_transaction_of_the_batch_in_which_the_log_starts() {
    sim::run(29, async |rt| {
        let partition = copying(&Kit::start(&rt).await, 0, OURS).await;
        let open = source_batch(0, 1, failover::of_producer(5, true));
        try_copy(&partition, [open, source(&[(2, 1)])].concat(), 1).await.expect("copied");
        partition.log_start_reaches(Offset(1)).await;
        lead_after(&partition, cut(OURS + 1, 2), OURS + 1).await;
        try_copy(&partition, abort_at(2, 5), 1).await.expect("copied");
        partition.acked(partition.log_end_in(partition.leader_epoch())).await.expect("acked");
        let read = ReadSpec { up_to: ReadBound::LastStable, ..from(1, 100_000) };
        let aborted = partition.read(read).await.expect("readable").aborted;
        assert_eq!(aborted.iter().map(|txn| txn.producer_id.0).collect::<Vec<_>>(), [5]);
    });
}

#[test]
fn records_of_clients_prove_a_cut_whose_file_is_lost() {
    sim::run(16, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), OURS + 2).await;
        produce(&partition, batch(0, 1, 10)).await;
        lead_after(&partition, cut(OURS + 1, 0), OURS + 3).await;
        assert_eq!(bases(&partition).await, [0]);
    });
}

#[test]
fn a_cut_that_would_lose_compacted_keys_goes_to_the_log_start() {
    sim::run(17, async |rt| {
        let partition = copying(&Kit::start(&rt).await, 0, OURS).await;
        copy(&partition, source(&[(0, 1), (2, 1), (4, 1)])).await;
        partition
            .inherit_compaction(CompactionBounds::anything_below(Offset(4)))
            .await
            .expect("saved");
        assert_eq!([2, 4].map(|at| partition.cut_for(Offset(at)).expect("local").0), [0, 4]);
        // The leader has previewed this offset, because it has not compacted so far.
        lead_after(&partition, cut(OURS + 1, 2), OURS + 1).await;
        assert_eq!(partition.offsets().log_end, Offset::ZERO);
    });
}

#[test]
fn a_cut_leaves_no_gap_at_the_end_of_a_compacted_copy() {
    sim::run(23, async |rt| {
        let mut config = TopicConfig::default();
        config.cleanup_policy.compact = true;
        let partition = replica(&Kit::start(&rt).await, 0, config).await;
        lead(&partition, OURS, MirrorRole::Copying).await;
        copy(&partition, source(&[(0, 1), (6, 1)])).await;
        lead_after(&partition, cut(OURS + 1, 6), OURS + 1).await;
        assert_eq!(partition.offsets().log_end, Offset(2));
    });
}

#[test]
fn a_cut_is_not_repeated_if_one_of_its_files_is_lost() {
    for lost in ["mirrored-", "gaps-"] {
        let (world, node) = world(24);
        on(&world, node, async move |rt| {
            let partition = copying(&Kit::start(&rt).await, 0, OURS).await;
            copy(&partition, source(&[(0, 1), (2, 1)])).await;
            lead_after(&partition, cut(OURS + 1, 2), OURS + 1).await;
            copy(&partition, source(&[(2, 2)])).await;
            let path = partition_dir().join(&files(&rt, lost).await[0]);
            rt.remove_file(&path).await.expect("there");
            rt.sync_dir(&partition_dir()).await.expect("synced");
        });
        world.crash(node, Crash::PowerLoss);
        world.restart(node);
        on(&world, node, async |rt| {
            let partition = replica(&Kit::start(&rt).await, 0, TopicConfig::default()).await;
            lead_after(&partition, cut(OURS + 1, 2), OURS + 2).await;
            assert_eq!(bases(&partition).await, [0, 2]);
        });
    }
}

#[test]
fn a_cut_into_uploaded_segments_is_rejected() {
    sim::run(19, async |rt| {
        let config = TopicConfig { segment_bytes: 1_000, ..tiered() };
        let partition = replica(&Kit::start(&rt).await, 0, config).await;
        lead(&partition, OURS, MirrorRole::Copying).await;
        copy(&partition, source(&[(0, -1), (4, -1), (6, -1)])).await;
        announce(&partition, &[(0, 1, 0, true)]).await;
        let Ok(NextUpload::Segment(next)) = partition.next_upload().await else { panic!("none") };
        assert_eq!(next.offsets(), 2..6, "neither a gap nor a missing epoch prevents an upload");
        drop(next);
        let rejected = partition.cut_for(Offset(0));
        assert_matches!(rejected, Err(MirrorError::CutUploaded { uploaded_end: Offset(2), .. }));
        lead_after(&partition, cut(OURS + 1, 0), OURS + 1).await;
        assert_eq!(bases(&partition).await, [0, 4, 6]);
    });
}
