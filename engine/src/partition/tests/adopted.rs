//! Tests of a follower whose log adopts the memory that its records were received in.

use std::rc::Rc;
use std::time::Duration;

use config::TopicConfig;

use super::followers::{bytes, fetch, follower};
use super::journal::crash;
use super::kit::*;
use super::restart::{on, world};
use crate::buf::{ReceivedRecords, Slice};
use crate::cx::EngineLimits;
use crate::ids::{LeaderEpoch, Offset};
use crate::partition::*;
use crate::rt::sim::{self, Crash};

/// Fills the memory after the records, and must never reach a file.
const FOREIGN: u8 = 0xEE;

fn receive(replica: &Partition, records: &[u8]) -> ReceivedRecords {
    let Some(mut buf) = replica.records_buf(records.len()) else {
        return Slice::from_vec(records.to_vec()).into();
    };
    buf.room().fill(FOREIGN);
    buf.room()[..records.len()].copy_from_slice(records);
    buf.advance(records.len());
    buf.finish()
}

/// Produces a batch for each size, and returns each as a follower fetches it.
async fn produced(leader: &Rc<Partition>, sizes: &[usize]) -> Vec<(Slice, LeaderLog)> {
    let mut fetched = Vec::new();
    for (tag, size) in (0..).zip(sizes) {
        let offset = leader.offsets().log_end.0;
        produce(leader, batch(tag, 1, *size)).await;
        fetched.push(fetch(leader, offset).await);
    }
    fetched
}

#[test]
fn adopted_and_copied_records_mix_and_survive_a_power_loss() {
    for seed in 0..16 {
        let (world, node) = world(seed);
        let expected = on(&world, node, async move |rt| {
            let limits = EngineLimits { tail_bytes: 1, ..EngineLimits::default() };
            let kit = Kit::start_with(&rt, limits).await;
            let is_journaled = seed % 2 == 1;
            if is_journaled {
                kit.dir.set_journal(JOURNAL);
            }
            let draw = |below: u64| rt.random_u64() % below;
            let leader = kit.lead(TopicConfig::default(), 3).await;
            let replica = follower(&kit, 1, 3, TopicConfig::default()).await;
            let sizes: Vec<_> = (0..40).map(|_| draw(200 << draw(10)) as usize).collect();
            for (records, log) in produced(&leader, &sizes).await {
                let records =
                    if draw(4) == 0 { records.into() } else { receive(&replica, &records) };
                replica.append_as_follower(records, log).await.expect("appended");
                if draw(2) == 0 {
                    rt.sleep(Duration::from_micros(draw(500))).await;
                }
            }
            let expected = bytes(&leader).await;
            assert!(bytes(&replica).await == expected, "seed {seed}: the logs differ");
            while replica.durable_end() < leader.offsets().log_end {
                replica.durable_past(replica.durable_end()).await;
            }
            assert!(kit.cx.metrics.adopted_bytes.get() > 0, "seed {seed}");
            if !is_journaled {
                assert_eq!(kit.cx.memory().tail_bytes, 0, "seed {seed}: a chunk cannot be evicted");
                let path = partition_dir().with_file_name("t-1").join("00000000000000000000.log");
                let file = rt.read_file(&path, 64 << 20).await.expect("readable");
                assert!(file[expected.len()..].iter().all(|byte| *byte == 0), "seed {seed}");
            }
            expected
        });
        crash(&world, node, Crash::PowerLoss);
        on(&world, node, async move |rt| {
            let kit = Kit::start(&rt).await;
            let replica = follower(&kit, 1, 3, TopicConfig::default()).await;
            assert!(bytes(&replica).await == expected, "seed {seed}: records are lost");
        });
    }
}

#[test]
fn a_wrong_guess_is_copied_and_a_damaged_batch_is_not_adopted() {
    sim::run(1, async |rt| {
        let kit = Kit::start(&rt).await;
        let adopted = || kit.cx.metrics.adopted_bytes.get();
        let leader = kit.lead(TopicConfig::default(), 3).await;
        let replica = follower(&kit, 1, 3, TopicConfig::default()).await;
        let (batches, logs): (Vec<_>, Vec<_>) =
            produced(&leader, &[100, 70_000, 70_000, 70_000]).await.into_iter().unzip();
        let append = |records: ReceivedRecords| replica.append_as_follower(records, logs[0]);

        // Other bytes end at the expected position.
        let other = kit.lead_number(2, 3).await;
        produce(&other, batch(9, 1, 100)).await;
        assert_eq!(bytes(&other).await.len(), batches[0].len());
        let (second, third) = (receive(&other, &batches[1]), receive(&replica, &batches[2]));
        append(batches[0].clone().into()).await.expect("appended");
        append(second).await.expect("appended");
        // The log has grown.
        assert_eq!(append(third).await.ok(), Some(Offset(3)));

        let mut damaged = batches[3].to_vec();
        damaged[60_000] ^= 1;
        assert!(append(receive(&replica, &damaged)).await.is_err());
        assert_eq!(adopted(), 0);

        replica.truncate_to(LeaderEpoch(3), Offset(2)).await.expect("truncated");
        let both = [&batches[2][..], &batches[3][..]].concat();
        append(receive(&replica, &both)).await.expect("appended");
        assert_eq!(adopted(), both.len() as u64);
        assert!(bytes(&replica).await == bytes(&leader).await, "the logs differ");
    });
}
