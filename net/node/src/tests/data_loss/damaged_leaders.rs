//! A leader whose damaged records are above the other replicas' high watermarks. These can neither catch up nor
//! learn the high watermark before the leader is repaired. Broker 1 is always the damaged one.

use std::path::Path;

use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::Codecs;
use engine::ids::{BrokerId, PartitionId};
use net_metadata::controller::link::ControllerLink;
use replication::controller::reassign::{AlterReassignments, PartitionReassignment};
use wire::error_code::ErrorCode;

use super::{Cluster, SECOND, SEGMENT, SOON, core, key};
use crate::tests::produce_with_acks;

pub(super) const SMALL: usize = 8;
/// Three such batches fill a segment.
pub(super) const LARGE: usize = 300_000;

/// A batch whose key is `number`, and whose value repeats it.
fn keyed(number: u8, bytes: usize) -> Vec<u8> {
    let (mut builder, value) = (BatchBuilder::new(BatchOptions::default()), vec![number; bytes]);
    let (key, value) = (Some(&[number][..]), Some(&value[..]));
    builder.push(&NewRecord { timestamp: 1_700_000_000_000, key, value, ..NewRecord::default() });
    builder.build(&mut Codecs::default())
}

pub(super) fn start(policy: &str) -> Cluster {
    let policy = format!("log.cleanup.policy={policy}");
    let keeps_leaders = "auto.leader.rebalance.enable=false";
    Cluster::start(&[&policy, keeps_leaders, "log.retention.ms=-1", "log.segment.bytes=1048576"])
}

impl Cluster {
    fn write(&self, node: usize, number: u8, acks: i16, bytes: usize) {
        let (code, _) = self.client(node, async move |mut client| {
            produce_with_acks(&mut client, "t", 0, &keyed(number, bytes), acks).await
        });
        assert_eq!(code, ErrorCode::NONE);
    }

    /// Kills all nodes but broker 1, which then takes these records alone.
    fn write_alone(&self, numbers: std::ops::Range<u8>, bytes: usize) {
        [0, 2, 3].into_iter().for_each(|node| self.kill(node));
        numbers.for_each(|number| self.write(1, number, 1, bytes));
        self.world.run_for(SECOND);
    }

    /// Restarts the leader `from`, so that `to` begins a leader epoch.
    fn hand_over(&mut self, from: i32, to: i32) {
        self.kill(from as usize);
        self.expect(SOON, |it| it.leader == Some(BrokerId(to)));
        self.boot(from as usize);
        self.expect(SOON, |it| it.isr.contains(&BrokerId(from)));
    }

    /// Flips a bit in the small batch at this offset.
    fn flip(&self, offset: u64) {
        let at = (offset + 1) * keyed(0, SMALL).len() as u64 - 2;
        self.world.flip_bit(self.machines[1], Path::new(SEGMENT), at, 0).expect("there");
    }

    /// The damaged replica is withheld from the election for ten seconds, and then wins it.
    fn return_late(&mut self) {
        [0, 1].into_iter().for_each(|node| self.boot(node));
        self.world.run_for(2 * SOON);
        [2, 3].into_iter().for_each(|node| self.boot(node));
    }

    fn expect_repair(&self, in_sync: usize) {
        self.world.run_for(SECOND);
        let is_whole = || core(1).partitions.open(key()).is_ok_and(|it| !it.needs_repair());
        self.expect(12 * SOON, |it| it.isr.len() == in_sync && is_whole());
        self.world.run_for(SECOND);
    }

    /// Checks that the first segment of each broker begins with the small batches of these numbers.
    fn expect_records(&self, numbers: &[u8]) {
        for node in 1..=3 {
            let read =
                self.on_disk(node, async |rt| rt.read_file(Path::new(SEGMENT), 64 << 20).await);
            let batches = read.chunks_exact(keyed(0, SMALL).len()).take(numbers.len());
            let found: Vec<_> = batches.map(|batch| batch[batch.len() - 4]).collect();
            assert_eq!(found, numbers, "broker {node}");
        }
    }
}

fn high_watermarks() -> [i64; 3] {
    [1, 2, 3]
        .map(|node| core(node).partitions.open(key()).expect("open").offsets().high_watermark.0)
}

#[test]
fn it_takes_its_last_batch_from_a_follower_although_a_new_epoch_begins_there() {
    for policy in ["delete", "compact"] {
        let mut cluster = start(policy);
        (0..3).for_each(|number| cluster.write(1, number, -1, SMALL));
        // After a crash, a follower compares its last batch with the leader's if that begins an epoch.
        cluster.hand_over(1, 2);
        cluster.hand_over(2, 1);
        cluster.write(1, 3, -1, SMALL);
        [2, 3].into_iter().for_each(|node| cluster.kill(node));
        cluster.expect(SOON, |it| it.isr.len() == 1);
        cluster.stop(1);
        cluster.flip(3);
        cluster.boot(1);
        cluster.expect(3 * SOON, |it| it.leader == Some(BrokerId(1)));
        cluster.world.run_for(SECOND);
        cluster.write(1, 4, 1, SMALL);
        cluster.boot(2);
        cluster.expect_repair(2);
        cluster.expect_records(&[0, 1, 2, 3]);
    }
}

#[test]
fn it_repairs_what_a_follower_has_and_truncates_at_the_rest_of_the_damage() {
    for (policy, damaged, end) in [("compact", 3..4, 6), ("compact", 3..5, 4), ("delete", 3..5, 4)]
    {
        let mut cluster = start(policy);
        (0..4).for_each(|number| cluster.write(1, number, -1, SMALL));
        cluster.write_alone(4..6, SMALL);
        cluster.stop(1);
        damaged.for_each(|offset| cluster.flip(offset));
        cluster.return_late();
        cluster.expect_repair(3);
        cluster.expect_records(&[0, 1, 2, 3]);
        assert_eq!(high_watermarks(), [end; 3], "{policy}");
    }
}

#[test]
fn an_acknowledged_batch_survives_although_the_damage_hides_its_whole_epoch() {
    for (before, lags, is_late) in
        [(2, false, true), (2, true, false), (2, true, true), (0, true, true)]
    {
        let mut cluster = start("delete");
        (0..before).for_each(|number| cluster.write(1, number, -1, SMALL));
        if lags {
            cluster.kill(3);
            cluster.expect(SOON, |it| it.isr.len() == 2);
        }
        cluster.hand_over(1, 2);
        cluster.write(2, before, -1, SMALL);
        cluster.hand_over(2, 1);
        cluster.write_alone(50..51, SMALL);
        cluster.kill(1);
        cluster.flip(before.into());
        match is_late {
            true => cluster.return_late(),
            false => (0..4).for_each(|node| cluster.boot(node)),
        }
        cluster.world.run_for(2 * SOON);
        cluster.expect_repair(3);
        cluster.expect_records(&Vec::from_iter(0..=before));
    }
}

#[test]
fn a_diverged_batch_does_not_replace_one_whose_whole_epoch_the_damage_hides() {
    for is_late in [false, true] {
        let mut cluster = start("delete");
        cluster.on_disk(0, async |_| {
            let (topic, replicas) = ("t".to_owned(), Some([3, 2, 1].map(BrokerId).to_vec()));
            let partitions =
                vec![PartitionReassignment { topic, partition: PartitionId(0), replicas }];
            let request = AlterReassignments { partitions, allow_replication_factor_change: true };
            let outcomes = ControllerLink::of(&core(0).controller).forward(request).await;
            assert!(outcomes.expect("decided")[0].result.is_ok());
            Ok(())
        });
        cluster.world.run_for(SECOND);
        cluster.hand_over(1, 3);
        (0..2).for_each(|number| cluster.write(3, number, -1, SMALL));
        [1, 2]
            .into_iter()
            .for_each(|it| cluster.world.cut(cluster.machines[3], cluster.machines[it]));
        cluster.write(3, 99, 1, SMALL);
        cluster.world.run_for(SECOND / 10);
        cluster.kill(3);
        cluster.expect(3 * SOON, |it| it.leader == Some(BrokerId(2)));
        cluster.world.run_for(SECOND);
        cluster.write(2, 2, -1, SMALL);
        cluster.world.heal_all();
        cluster.hand_over(2, 1);
        cluster.write_alone(50..51, SMALL);
        cluster.kill(1);
        cluster.flip(2);
        // The diverged replica is there before the one that was in sync.
        [0, 1, 3].into_iter().for_each(|node| cluster.boot(node));
        cluster.world.run_for(if is_late { 2 * SOON } else { SECOND });
        cluster.boot(2);
        cluster.world.run_for(2 * SOON);
        cluster.expect_repair(3);
        cluster.expect_records(&[0, 1, 2]);
    }
}

#[test]
fn a_lost_segment_of_which_no_follower_has_the_end_is_repaired() {
    for policy in ["delete", "compact"] {
        // Segments begin at 0, 3 and 6. The followers end at 5.
        let mut cluster = start(policy);
        (0..5).for_each(|number| cluster.write(1, number, -1, LARGE));
        cluster.write_alone(5..7, LARGE);
        cluster.stop(1);
        cluster.on_disk(1, async |rt| {
            for suffix in ["log", "index", "timeindex", "blocks.odradek"] {
                rt.remove_file(Path::new(&format!("/data/t-0/{:020}.{suffix}", 3))).await?;
            }
            Ok(())
        });
        cluster.return_late();
        cluster.expect_repair(3);
        assert_eq!(high_watermarks(), [5; 3], "{policy}");
    }
}

#[test]
fn the_hole_of_a_compacted_log_is_filled_before_the_whole_log_is_fetched() {
    // The last segment has the offsets 18 to 20, and the followers end at 19.
    let mut cluster = start("compact");
    (0..19).for_each(|number| cluster.write(1, number, -1, LARGE));
    cluster.write_alone(19..21, LARGE);
    cluster.stop(1);
    let last = format!("/data/t-0/{:020}.log", 18);
    for at in [1_000, 1_000 + LARGE as u64] {
        cluster.world.flip_bit(cluster.machines[1], Path::new(&last), at, 0).expect("there");
    }
    cluster.return_late();
    let log = |node| core(node).partitions.open(key()).expect("it is open");
    let is_filled = || log(1).damaged_ranges().first().is_none_or(|it| it.start.0 > 18);
    assert!(cluster.world.run_until(6 * SOON, is_filled));
    let sent = [2, 3].map(|node| log(node).traffic().bytes_out.get());
    assert!(sent.iter().sum::<u64>() <= 4 * LARGE as u64, "the followers have sent {sent:?} bytes");
}
