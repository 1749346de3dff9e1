//! Tests of ShareFetch and ShareAcknowledge with raw requests.

mod dead_letters;
mod defaults;
mod deliveries;
mod faults;
mod late_writes;
pub(super) mod member;
mod offsets;
mod sessions;
mod truncations;

use std::net::SocketAddr;
use std::time::Duration;

use engine::meter::{Snapshot, Value};
use engine::rt::Rt;
use net_metrics::counts::Counts;
use wire::error_code::ErrorCode;

use self::member::{Member, configure, initialize};
use crate::testing::{Client, Whole};

const SECOND: Duration = Duration::from_secs(1);
const ONE_COORDINATOR: &str = "share.coordinator.state.topic.num.partitions=1";

/// A node with the topic `t`, which the group `g` has never read. Like Kafka's groups, it has neither a backoff nor
/// dead letters, unless `keys` say so.
fn queue(cores: usize, partitions: i32, settings: &[&str], keys: &'static [(&str, &str)]) -> Whole {
    const PLAIN: [(&str, &str); 2] =
        [("odradek.share.retry.backoff.ms", "0"), ("errors.deadletterqueue.topic.name", "")];
    let plain = PLAIN.iter().filter(|(name, _)| keys.iter().all(|it| it.0 != *name));
    queue_with(cores, partitions, settings, plain.chain(keys).copied().collect())
}

/// Like [`queue`], where the group's other keys have their defaults.
fn queue_with(
    cores: usize,
    partitions: i32,
    settings: &[&str],
    keys: Vec<(&'static str, &'static str)>,
) -> Whole {
    // The records have old timestamps, and some tests outlast a retention check.
    let node =
        Whole::start(1, cores, &[&[ONE_COORDINATOR, "log.retention.ms=-1"], settings].concat());
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        assert_eq!(client.create("t", partitions, &[]).await, ErrorCode::NONE);
        configure(&mut client, &[("share.auto.offset.reset", "earliest")]).await;
        if !keys.is_empty() {
            configure(&mut client, &keys).await;
        }
        initialize(&rt, &[addr], partitions, (1, -1)).await;
    });
    node
}

/// Runs a test against the node.
fn run<T: 'static>(node: &Whole, test: impl AsyncFnOnce(&Site) -> T + 'static) -> T {
    node.run(|rt, addr| async move { test(&Site { rt, addr }).await })
}

/// A node as its clients see it.
struct Site {
    rt: Rt,
    addr: SocketAddr,
}

impl Site {
    async fn client(&self) -> Client {
        Client::connect(&self.rt, self.addr).await
    }

    /// A member that reads the first partition.
    async fn member(&self, id: &str) -> Member {
        Member::connect(&self.rt, self.addr, id, 1).await
    }

    /// Produces `batches` batches of `len` records.
    async fn produce(&self, partition: i32, batches: usize, len: usize) {
        let mut client = self.client().await;
        for _ in 0..batches {
            let (code, _) = super::produce(&mut client, "t", partition, &vec!["x"; len]).await;
            assert_eq!(code, ErrorCode::NONE);
        }
    }
}

/// The sum of a metric of share partitions over all cores.
fn metric(node: &Whole, name: &str) -> i64 {
    let cores = node.call(true).expect("a report").cores.into_iter().flatten();
    let snapshots = |counts: Box<Counts>| {
        counts.share.groups.into_iter().map(|(_, it)| it).chain([counts.share.totals, counts.mesh])
    };
    let metrics = cores.filter_map(|it| it.counts).flat_map(snapshots);
    let named = metrics.flat_map(|it: Snapshot| it.metrics).filter(|it| it.full_name() == name);
    let values = named.map(|metric| match metric.value {
        Value::Counter(count) => count as i64,
        Value::Gauge(level) => level,
        other => panic!("{other:?} is no number"),
    });
    values.reduce(|sum, value| sum + value).expect("the metric exists")
}
