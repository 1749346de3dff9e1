//! A leader whose damaged records are above the other replicas' high watermarks. These can neither catch up nor
//! learn the high watermark before the leader is repaired.

use std::path::Path;

use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::Codecs;
use engine::ids::BrokerId;
use wire::error_code::ErrorCode;

use super::{Cluster, SECOND, SEGMENT, SOON, core, key, state};
use crate::tests::produce_with_acks;

fn keyed(number: u8) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let (key, value) = (Some(&[number][..]), Some(&b"record"[..]));
    builder.push(&NewRecord { timestamp: 1_700_000_000_000, key, value, ..NewRecord::default() });
    builder.build(&mut Codecs::default())
}

fn write(cluster: &Cluster, number: u8, acks: i16) {
    let (code, _) = cluster.client(1, async move |mut client| {
        produce_with_acks(&mut client, "t", 0, &keyed(number), acks).await
    });
    assert_eq!(code, ErrorCode::NONE);
}

/// All nodes crash with four committed batches, and `unreplicated` more on the leader, whose `damaged` batches get
/// a flipped bit. Returns the offsets at which the replicas end afterwards.
fn crash_and_return(policy: &str, unreplicated: u8, damaged: &[u64]) -> [i64; 3] {
    let case = format!("{policy}, {unreplicated} unreplicated, {damaged:?} damaged");
    let mut cluster =
        Cluster::start(&[&format!("log.cleanup.policy={policy}"), "log.retention.ms=-1"]);
    (0..4).for_each(|number| write(&cluster, number, -1));
    let (machine, size) = (cluster.machines[1], keyed(0).len() as u64);
    let committed = |cluster: &Cluster, node| {
        let read =
            cluster.on_disk(node, async |rt| rt.read_file(Path::new(SEGMENT), 64 << 20).await);
        read[..4 * size as usize].to_vec()
    };
    let before = committed(&cluster, 1);
    [0, 2, 3].into_iter().for_each(|node| cluster.kill(node));
    (4..4 + unreplicated).for_each(|number| write(&cluster, number, 1));
    cluster.world.run_for(SECOND);
    cluster.stop(1);
    for batch in damaged {
        let at = (batch + 1) * size - 2;
        cluster.world.flip_bit(machine, Path::new(SEGMENT), at, 0).expect("there");
    }
    // The damaged replica is withheld from the election for ten seconds, and then wins it.
    [0, 1].into_iter().for_each(|node| cluster.boot(node));
    cluster.world.run_for(2 * SOON);
    [2, 3].into_iter().for_each(|node| cluster.boot(node));
    cluster.expect(SOON, |it| it.leader == Some(BrokerId(1)));
    let log = |node| core(node).partitions.open(key()).expect("it is open");
    let is_whole = || state().isr.len() == 3 && !log(1).needs_repair();
    assert!(cluster.world.run_until(6 * SOON, is_whole), "{case}: {:?}", state());
    cluster.world.run_for(SECOND);
    assert!((1..=3).all(|node| committed(&cluster, node) == before), "{case}");
    [1, 2, 3].map(|node| log(node).offsets().high_watermark.0)
}

#[test]
fn it_takes_its_last_batch_from_a_follower_although_a_new_epoch_begins_there() {
    for policy in ["delete", "compact"] {
        assert_eq!(crash_and_return(policy, 0, &[3]), [4; 3]);
    }
}

#[test]
fn it_repairs_a_compacted_segment_of_which_no_follower_has_the_end() {
    assert_eq!(crash_and_return("compact", 2, &[3]), [6; 3]);
}

#[test]
fn it_repairs_what_a_follower_has_and_truncates_the_rest() {
    for policy in ["delete", "compact"] {
        assert_eq!(crash_and_return(policy, 2, &[3, 4]), [4; 3]);
    }
}
