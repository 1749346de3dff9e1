//! Fixtures for tests with many cores: a cluster whose mesh messages can be counted, and a consumer.

use std::net::SocketAddr;
use std::time::Duration;

use engine::ids::CoreId;
use engine::meter::Value;
use engine::rt::Rt;
use engine::rt::sim::{NodeId, SimOptions, World};
use net_metrics::counts::Counts;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest, CreateTopicsResponse,
};
use wire::msg::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use wire::primitives::Records;

use super::start::{broker_config, start_node};
use crate::boot::Handle;
use crate::testing::Client;

/// Brokers with the topic `t` on all of them. The first is also the controller.
pub(super) struct Brokers {
    pub(super) world: World,
    pub(super) nodes: Vec<NodeId>,
    cores: Vec<usize>,
    pub(super) handles: Vec<Handle>,
}

impl Brokers {
    /// Starts a broker for each entry of `cores`. They lead the partitions in turns, and broker `n`
    /// is in rack `rn`.
    pub(super) fn start(cores: &[usize], partitions: i32, settings: &[&str]) -> Self {
        let world = World::new(1, SimOptions::default());
        let nodes: Vec<_> = cores.iter().map(|cores| world.add_node(*cores)).collect();
        let handles = nodes.iter().zip(cores).map(|(node, n)| start(&world, *node, *n, settings));
        let handles = handles.collect();
        let brokers = Self { world, nodes, cores: cores.to_vec(), handles };
        let count = i32::try_from(cores.len()).expect("few");
        brokers.run(async move |rt, addrs| {
            create(&mut Client::connect(&rt, addrs[0]).await, partitions, count).await;
            rt.sleep(Duration::from_secs(1)).await;
        });
        brokers
    }

    /// Runs a client, which gets the address of each broker.
    pub(super) fn run<T: 'static>(
        &self,
        client: impl AsyncFnOnce(Rt, Vec<SocketAddr>) -> T + 'static,
    ) -> T {
        let addrs = self.nodes.iter().map(|node| SocketAddr::new(self.world.ip(*node), 9092));
        let (rt, addrs) = (self.world.client_rt(), addrs.collect());
        let task = async move { client(rt, addrs).await };
        self.world.block_on(Duration::from_mins(10), task).expect("the client ends in time")
    }

    /// Stalls all cores of the broker at this index.
    pub(super) fn pause(&self, broker: usize, time: Duration) {
        for core in (0..).map(CoreId).take(self.cores[broker]) {
            self.world.pause(self.nodes[broker], core, time);
        }
    }

    /// The sums of these metrics over all cores of all brokers.
    pub(super) fn metrics<const N: usize>(&self, names: [&str; N]) -> [f64; N] {
        let snapshots =
            self.counts().into_iter().flat_map(|it| [it.mesh, it.core, it.replication, it.net]);
        let metrics: Vec<_> = snapshots.flat_map(|snapshot| snapshot.metrics).collect();
        names.map(|name| {
            let named = metrics.iter().filter(|metric| metric.full_name() == name);
            let values = named.map(|metric| match &metric.value {
                Value::Counter(count) => *count as f64,
                Value::Gauge(level) => *level as f64,
                other => panic!("{other:?} is no number"),
            });
            values.reduce(|sum, value| sum + value).expect("the metric exists")
        })
    }

    /// The sum of the high watermarks of all replicas.
    pub(super) fn committed_records(&self) -> i64 {
        let partitions = self.counts().into_iter().flat_map(|counts| counts.partitions);
        partitions.map(|partition| partition.high_watermark.0).sum()
    }

    fn counts(&self) -> Vec<Counts> {
        let cores = self.handles.iter().flat_map(|handle| {
            let report = handle.admin.call(true).expect("the node runs");
            assert!(self.world.run_until(Duration::from_secs(60), || !report.is_empty()));
            report.try_recv().expect("it is there").cores
        });
        cores.map(|core| *core.and_then(|core| core.counts).expect("every core responds")).collect()
    }
}

fn start(world: &World, node: NodeId, cores: usize, settings: &[&str]) -> Handle {
    // Empty metadata records reach every core, and would blur the counts.
    let quiet = ["odradek.journal.bytes=0", "metadata.max.idle.interval.ms=0"];
    let rack = format!("broker.rack=r{}", node.0 + 1);
    let settings = [&quiet, &[rack.as_str()][..], settings].concat();
    start_node(world, node, broker_config(world, node, &settings), cores, None)
}

async fn create(client: &mut Client, partitions: i32, brokers: i32) {
    let assignments = (0..partitions).map(|partition_index| CreatableReplicaAssignment {
        partition_index,
        broker_ids: (0..brokers).map(|turn| (partition_index + turn) % brokers + 1).collect(),
    });
    let topic = CreatableTopic {
        name: "t",
        num_partitions: -1,
        replication_factor: -1,
        assignments: assignments.collect(),
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic].into(), ..Default::default() };
    let code = client.call(ApiKey::CreateTopics, 7, &request, |cur| {
        let response = CreateTopicsResponse::decode(cur, 7).expect("a response");
        ErrorCode(response.topics.first().expect("one topic").error_code)
    });
    assert_eq!(code.await, Some(ErrorCode::NONE));
}

/// A consumer of `t` that reads everything up to the high watermark with each fetch.
pub(super) struct Consumer {
    pub(super) client: Client,
    /// The fetch offset and the last fetched epoch of each partition.
    offsets: Vec<(i64, i32)>,
    pub(super) max_wait_ms: i32,
    pub(super) min_bytes: i32,
    pub(super) is_read_committed: bool,
    pub(super) rack: &'static str,
    /// The sum of the throttle times in the consumer's responses.
    pub(super) throttled_ms: i32,
    /// The id and the next epoch of the fetch session.
    session: (i32, i32),
    /// The partitions that the next request lists.
    listed: Vec<i32>,
}

/// One partition of a Fetch response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Received {
    pub(super) partition: i32,
    pub(super) error: ErrorCode,
    pub(super) high_watermark: i64,
    pub(super) last_stable: i64,
    pub(super) log_start: i64,
    pub(super) has_records: bool,
    pub(super) preferred_replica: i32,
}

impl Consumer {
    /// With a session it fetches as the Java client does, and without one as librdkafka does.
    pub(super) fn new(client: Client, partitions: i32, has_session: bool) -> Self {
        let listed: Vec<_> = (0..partitions).collect();
        let (offsets, session) =
            (vec![(0, -1); listed.len()], (0, if has_session { 0 } else { -1 }));
        Self {
            client,
            offsets,
            max_wait_ms: 20_000,
            min_bytes: 1,
            is_read_committed: false,
            rack: "",
            throttled_ms: 0,
            session,
            listed,
        }
    }

    /// Makes the next fetch read a partition from this offset, with no last fetched epoch.
    pub(super) fn seek(&mut self, partition: i32, offset: i64) {
        self.offsets[partition as usize] = (offset, -1);
        self.listed = vec![partition];
    }

    pub(super) async fn fetch(&mut self) -> Vec<Received> {
        let partitions = self.listed.iter().map(|&partition| FetchPartition {
            partition,
            current_leader_epoch: 0,
            fetch_offset: self.offsets[partition as usize].0,
            last_fetched_epoch: self.offsets[partition as usize].1,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        });
        let topic =
            FetchTopic { topic: "t", partitions: partitions.collect(), ..Default::default() };
        let request = FetchRequest {
            max_wait_ms: self.max_wait_ms,
            min_bytes: self.min_bytes,
            isolation_level: self.is_read_committed.into(),
            session_id: self.session.0,
            session_epoch: self.session.1,
            rack_id: self.rack,
            topics: vec![topic].into(),
            ..FetchRequest::default()
        };
        let response = self.client.call(ApiKey::Fetch, 12, &request, |cur| {
            let response = FetchResponse::decode(cur, 12).expect("a response");
            assert_eq!(ErrorCode(response.error_code), ErrorCode::NONE);
            let mut received = Vec::new();
            for topic in &response.responses {
                received.extend(topic.partitions.iter().map(|data| Received {
                    partition: data.partition_index,
                    error: ErrorCode(data.error_code),
                    high_watermark: data.high_watermark,
                    last_stable: data.last_stable_offset,
                    log_start: data.log_start_offset,
                    has_records: !matches!(data.records, None | Some(Records::Inline([]))),
                    preferred_replica: data.preferred_read_replica,
                }));
            }
            (response.session_id, response.throttle_time_ms, received)
        });
        let (id, throttled_ms, received) = response.await.expect("a response");
        self.throttled_ms += throttled_ms;
        let advanced = || received.iter().filter(|it| it.has_records);
        advanced().for_each(|it| self.offsets[it.partition as usize] = (it.high_watermark, 0));
        if self.session.1 >= 0 {
            assert!(id > 0, "the broker has room for a session");
            self.session = (id, self.session.1 + 1);
            self.listed = advanced().map(|it| it.partition).collect();
        } else {
            self.listed.rotate_left(1);
        }
        received
    }
}
