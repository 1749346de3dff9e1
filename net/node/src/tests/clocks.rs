//! Wrong clocks delete nothing, and data still expires when its time has come.

use std::time::Duration;

use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::Codecs;
use engine::rt::sim::Crash;
use wire::error_code::ErrorCode;
use wire::msg::describe_facts::{DescribeFactsRequest, section};

use super::configs::alter;
use super::groups::{commit_all, committed, find_coordinator};
use super::permissions::cluster::{BOTH, BROKER, Cluster, log_in};
use super::replicas::create_named;
use super::transactions::init;
use super::{fetch, produce_batch};
use crate::testing::{Client, Whole};

const MONTH_MS: i64 = 30 * 86_400_000;
const OFTEN: [&str; 4] = [
    "log.retention.check.interval.ms=1000",
    "offsets.retention.check.interval.ms=1000",
    "transaction.remove.expired.transaction.cleanup.interval.ms=1000",
    "log.cleaner.backoff.ms=1000",
];

fn keyed(timestamp: i64, key: &[u8], value: Option<&[u8]>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(&NewRecord { timestamp, key: Some(key), value, ..NewRecord::default() });
    builder.build(&mut Codecs::default())
}

/// Three nodes, each of which leads a topic with one new record.
fn cluster(roles: [&'static str; 3], setting: &str) -> Cluster {
    let mut cluster = Cluster::new(&roles, &["alice"]);
    cluster.settings.extend([OFTEN[0], setting].map(str::to_owned));
    cluster.start_all();
    for (node, replicas) in [[1, 2, 3], [2, 3, 1], [3, 1, 2]].into_iter().enumerate() {
        let addr = cluster.broker(node);
        cluster.run(async move |rt| {
            let (admin, topic) = (&mut log_in(&rt, addr, "admin").await, format!("t{node}"));
            create_named(admin, &topic, &replicas, &[]).await;
            rt.sleep(Duration::from_secs(1)).await;
            let batch = keyed(rt.wall_ms(), b"k", Some(b"v"));
            assert_eq!(produce_batch(admin, &topic, 0, &batch).await.0, ErrorCode::NONE);
        });
    }
    cluster
}

/// Lets time pass, and returns which topics still have their record.
fn kept(cluster: &Cluster) -> [bool; 3] {
    cluster.pass(Duration::from_secs(20));
    [0, 1, 2].map(|node| {
        let addr = cluster.broker(node);
        cluster.run(async move |rt| {
            let admin = &mut log_in(&rt, addr, "admin").await;
            let code = fetch(admin, &format!("t{node}"), 0, 0, 0).await.0;
            assert!([ErrorCode::NONE, ErrorCode::OFFSET_OUT_OF_RANGE].contains(&code), "{code}");
            code == ErrorCode::NONE
        })
    })
}

fn jump(cluster: &Cluster, nodes: &[usize], by_ms: i64) {
    nodes.iter().for_each(|it| cluster.world.jump_wall_clock(cluster.machine(*it), by_ms));
}

#[test]
fn no_record_expires_by_clocks_that_jump_until_the_operator_trusts_them() {
    for setting in ["metadata.max.idle.interval.ms=500", "metadata.max.idle.interval.ms=0"] {
        let mut cluster = cluster([BOTH; 3], setting);
        // One of the nodes is the active controller.
        for node in 0..3 {
            jump(&cluster, &[node], MONTH_MS);
            assert_eq!(kept(&cluster), [true; 3], "node {node} with {setting}");
        }
        (0..3).for_each(|node| cluster.crash(node, Crash::PowerLoss));
        cluster.start_all();
        cluster.pass(Duration::from_secs(10));
        assert_eq!(kept(&cluster), [true; 3], "after a restart with {setting}");
        let addr = cluster.broker(0);
        cluster.run(async move |rt| {
            let trust = ("odradek.clock.jump.wait.ms", 0, Some("0"));
            let (code, why) =
                alter(&mut log_in(&rt, addr, "admin").await, (4, ""), trust, false).await;
            assert!(code.is_ok(), "{why}");
        });
        assert_eq!(kept(&cluster), [false; 3], "{setting}");
    }
}

#[test]
fn a_controller_that_starts_with_a_wrong_clock_deletes_nothing_even_after_the_wait() {
    let mut cluster = cluster([BOTH, BROKER, BROKER], "odradek.clock.jump.wait.ms=10000");
    cluster.crash(0, Crash::Kill);
    jump(&cluster, &[0], MONTH_MS);
    cluster.start(0);
    cluster.pass(Duration::from_secs(30));
    assert_eq!(kept(&cluster), [true; 3]);
}

#[test]
fn a_controller_whose_clock_is_behind_stops_no_other_nodes_retention() {
    let cluster = cluster([BOTH, BROKER, BROKER], "log.retention.ms=15000");
    jump(&cluster, &[0], -MONTH_MS);
    assert_eq!(kept(&cluster)[1..], [false; 2]);
}

#[test]
fn with_static_voters_a_shorter_retention_applies_only_once_all_brokers_have_it() {
    let mut cluster = cluster([BOTH; 3], "auto.leader.rebalance.enable=true");
    cluster.settings.push("log.retention.ms=15000".to_owned());
    for node in 0..3 {
        cluster.crash(node, Crash::Kill);
        cluster.start(node);
        cluster.pass(Duration::from_secs(20));
        assert_eq!(kept(&cluster), [node < 2; 3], "after the restart of node {node}");
    }
}

fn with_client<T: 'static>(
    node: &Whole,
    task: impl AsyncFnOnce(&mut Client, i64) -> T + 'static,
) -> T {
    node.run(
        |rt, addr| async move { task(&mut Client::connect(&rt, addr).await, rt.wall_ms()).await },
    )
}

fn single_node() -> Whole {
    let few = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"];
    Whole::start(1, 2, &[&OFTEN[..], &few, &["odradek.clock.jump.wait.ms=30000"]].concat())
}

/// Stores a record, an offset and a transactional id, and returns the producer id of the last.
fn store(node: &Whole) -> i64 {
    with_client(node, async |client, now_ms| {
        assert_eq!(client.create("t", 1, &[]).await, ErrorCode::NONE);
        let batch = keyed(now_ms, b"k", Some(b"v"));
        assert_eq!(produce_batch(client, "t", 0, &batch).await.0, ErrorCode::NONE);
        find_coordinator(client, "g").await;
        while committed(client, "g").await.is_err() {}
        commit_all(client, &[("g", 1)]).await;
        init(client, "id").await.id
    })
}

/// Lets time pass, and returns whether the record and the offset are still there.
fn kept_alone(node: &Whole, seconds: u64) -> [bool; 2] {
    node.world.run_for(Duration::from_secs(seconds));
    with_client(node, async |client, _| {
        [fetch(client, "t", 0, 0, 0).await.0.is_ok(), committed(client, "g").await == Ok(1)]
    })
}

fn producer_id(node: &Whole) -> i64 {
    with_client(node, async |client, _| init(client, "id").await.id)
}

#[test]
fn a_single_node_believes_a_long_downtime_after_the_wait_and_a_jump_never() {
    for is_restarted in [false, true] {
        let mut node = single_node();
        let id = store(&node);
        if is_restarted {
            node.crash(Crash::Kill);
        }
        node.world.jump_wall_clock(node.node, MONTH_MS);
        if is_restarted {
            node.boot();
        }
        assert_eq!((kept_alone(&node, 20), producer_id(&node)), ([true; 2], id), "{is_restarted}");
        assert_eq!(kept_alone(&node, 20), [!is_restarted; 2], "{is_restarted}");
        assert_eq!(producer_id(&node), id, "it was used after the jump");
    }
}

#[test]
fn a_node_reports_what_it_dates_ahead_after_its_clock_was_set_back() {
    let mut node = single_node();
    // The node believes the wrong clock after the wait, and then restarts with the right one.
    for by_ms in [MONTH_MS, -MONTH_MS] {
        node.crash(Crash::Kill);
        node.world.jump_wall_clock(node.node, by_ms);
        node.boot();
        node.world.run_for(Duration::from_secs(40));
        with_client(&node, async |client, _| {
            assert_eq!(client.create("t", 1, &[]).await, ErrorCode::NONE);
            assert_eq!(super::undelete::delete(client, "t").await, ErrorCode::NONE);
        });
    }
    // By how many days the node's clock is behind its dates, and the deletions are ahead of those.
    let days = || {
        node.world.run_for(Duration::from_secs(5));
        let sections = section::NODE | section::CLUSTER;
        let request = DescribeFactsRequest { sections, ..Default::default() };
        let facts = with_client(&node, async move |it, _| super::facts::facts(it, &request).await);
        [facts.node.clock_behind_ms, facts.cluster.deletion_ahead_ms].map(|it| it / 86_400_000)
    };
    assert_eq!(days().map(|it| it >= 29), [true, false]);
    with_client(&node, async |client, _| {
        let trust = ("odradek.clock.jump.wait.ms", 0, Some("0"));
        assert!(alter(client, (4, ""), trust, false).await.0.is_ok());
    });
    assert_eq!(days(), [0, 29]);
}

#[test]
fn what_is_stored_while_the_clock_is_behind_outlives_the_correction() {
    let node = single_node();
    node.world.jump_wall_clock(node.node, -MONTH_MS);
    let id = with_client(&node, async |client, _| {
        assert_eq!(client.create("t", 1, &[]).await, ErrorCode::NONE);
        find_coordinator(client, "g").await;
        while committed(client, "g").await.is_err() {}
        commit_all(client, &[("g", 1)]).await;
        init(client, "id").await.id
    });
    node.world.jump_wall_clock(node.node, MONTH_MS);
    assert_eq!((kept_alone(&node, 10)[1], producer_id(&node)), (true, id));
}

#[test]
fn a_wrong_clock_does_not_shorten_the_life_of_a_tombstone() {
    // Whether the clock is wrong when compaction first sees the tombstone, and by how much.
    for (is_wrong_first, by_ms) in [(false, MONTH_MS), (true, -MONTH_MS)] {
        let node = single_node();
        let configs = [
            ("cleanup.policy", "compact"),
            ("internal.segment.bytes", "2000"),
            ("min.cleanable.dirty.ratio", "0"),
            ("message.timestamp.after.max.ms", "9223372036854775807"),
        ];
        let created = with_client(&node, async move |it, _| it.create("t", 1, &configs).await);
        assert_eq!(created, ErrorCode::NONE);
        let write_and_compact = |first_key: &'static [u8]| {
            with_client(&node, async move |client, now_ms| {
                let filler = keyed(now_ms, b"filler", Some(&[0; 1500]));
                for batch in [&keyed(now_ms, first_key, None), &filler, &filler, &filler] {
                    assert_eq!(produce_batch(client, "t", 0, batch).await.0, ErrorCode::NONE);
                }
            });
            node.world.run_for(Duration::from_secs(5));
        };
        let (before, between) = if is_wrong_first { (by_ms, -by_ms) } else { (0, by_ms) };
        node.world.jump_wall_clock(node.node, before);
        write_and_compact(b"tombstone");
        node.world.jump_wall_clock(node.node, between);
        write_and_compact(b"other");
        let bytes = with_client(&node, async |client, _| fetch(client, "t", 0, 0, 0).await.2);
        assert!(bytes.windows(9).any(|it| it == b"tombstone"), "{by_ms}");
    }
}
