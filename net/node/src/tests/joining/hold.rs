//! After a recovery of the quorum, no config deletes records until the hold ends.

use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::Codecs;
use engine::ids::{Offset, PartitionId};
use engine::partition::{ReadBound, ReadSpec};
use replication::controller::tier::RETENTION_HOLD;
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;

use super::*;
use crate::tests::configs::alter;
use crate::tests::produce_batch;

/// Each topic has the name of the config that deletes its first record.
const TOPICS: [(&str, &str); 3] =
    [("retention.ms", "2000"), ("retention.bytes", "1"), ("cleanup.policy", "compact")];
const SETTINGS: [&str; 4] = [
    "log.retention.check.interval.ms=1000",
    "log.cleaner.backoff.ms=1000",
    "log.roll.ms=500",
    "odradek.clock.jump.wait.ms=0",
];

/// Lets time pass, and returns which topics still have their first record.
fn kept(machines: &Machines) -> [bool; 3] {
    machines.pass(Duration::from_secs(10));
    TOPICS.map(|(name, _)| {
        let core = serving().remove(0);
        let topic = core.image().topics().named(name).expect("it exists").id;
        let log = core.partitions.open(PartitionKey { topic, partition: PartitionId(0) });
        let (log, from) = (log.expect("it is open"), Offset::ZERO);
        let spec = ReadSpec { from, max_bytes: 1, at_least_one: true, up_to: ReadBound::LogEnd };
        let read = machines.run(async move { log.read(spec).await });
        read.is_ok_and(|it| it.slices.iter().any(|it| it.windows(5).any(|it| it == b"first")))
    })
}

#[test]
fn nothing_expires_after_a_recovery_until_the_operator_confirms() {
    let machines = Machines::cluster(1, 1);
    machines.kill(0);
    machines.recover_quorum(0);
    machines.boot(0, &[&[CLUSTER][..], &SETTINGS].concat());
    machines.until("it serves", || id(0).is_some());
    let (rt, addr) = (machines.world.client_rt(), machines.addr(0));
    let mut client = machines.run(async move {
        let mut client = Client::connect(&rt, addr).await;
        for config in TOPICS {
            assert_eq!(client.create(config.0, 1, &[config]).await, ErrorCode::NONE);
            for value in ["first", "second", "third"] {
                let mut batch = BatchBuilder::new(BatchOptions::default());
                let (key, value) = (Some(&b"k"[..]), Some(value.as_bytes()));
                let timestamp = rt.wall_ms();
                batch.push(&NewRecord { timestamp, key, value, ..NewRecord::default() });
                let batch = batch.build(&mut Codecs::default());
                assert!(produce_batch(&mut client, config.0, 0, &batch).await.0.is_ok());
                rt.sleep(Duration::from_secs(1)).await;
            }
        }
        client
    });
    machines.world.jump_wall_clock(machines.nodes[0], 365 * 86_400_000);
    assert_eq!(kept(&machines), [true; 3]);
    machines.run(async move {
        let (code, why) = alter(&mut client, (4, ""), (RETENTION_HOLD, 1, None), false).await;
        assert!(code.is_ok(), "{why}");
    });
    assert_eq!(kept(&machines), [false; 3]);
}
