//! Tests of partitions with a follower on another broker, which a test client plays.

use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use api_data::ApiCore;
use engine::buf::Slice;
use engine::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, TopicId};
use engine::partition::{
    AckLimit, Acks, AppendOptions, CompactionBounds, LeaderSpec, OffsetQuery, ReadBound,
};
use engine::rt::Rt;
use futures_util::future::join;
use net_core::calls::logs::{ListOffset, ListOffsets};
use net_core::calls::node::ClosePartitions;
use net_core::core::Layer;
use net_core::core::node::supported_features;
use net_metadata::controller::link::ControllerLink;
use replication::controller::brokers::RegisterBroker;
use replication::controller::heartbeat::Heartbeat;
use replication::cores::PartitionKey;
use replication::image::Endpoint;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignableTopic,
};
use wire::msg::create_acls::{AclCreation, CreateAclsRequest, CreateAclsResponse};
use wire::msg::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
    CreateTopicsResponse,
};
use wire::msg::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic,
};
use wire::msg::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, ReplicaState};
use wire::msg::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use wire::primitives::{Records, Uuid};

use super::{batch, produce};
use crate::testing::{Client, Whole, frame};

/// The other broker.
const OTHER: BrokerId = BrokerId(2);

/// Registers the other broker at `addr` and keeps it alive forever. Returns its broker epoch.
pub(super) async fn join_other(core: Rc<ApiCore>, addr: SocketAddr) -> i64 {
    join_other_at(core, &addr.ip().to_string(), addr.port()).await
}

/// The same for a broker that advertises any host.
pub(super) async fn join_other_at(core: Rc<ApiCore>, host: &str, port: u16) -> i64 {
    let endpoint =
        Endpoint { name: "PLAINTEXT".into(), host: host.into(), port, security_protocol: 0 };
    let request = RegisterBroker {
        id: OTHER,
        cluster_id: core.node.cluster_id.clone(),
        incarnation: Uuid([7; 16]),
        endpoints: vec![endpoint],
        features: supported_features(),
        rack: None,
        directories: vec![Uuid([8; 16])],
        previous_epoch: -1,
    };
    let epoch = ControllerLink::of(&core.controller).register(request).await.expect("registered");
    let living = Rc::clone(&core);
    let living = async move {
        loop {
            let beat = Heartbeat {
                broker: OTHER,
                epoch,
                metadata_offset: i64::MAX,
                want_fence: false,
                want_shutdown: false,
                offline_directories: Vec::new(),
                cordoned_directories: Some(Vec::new()),
                log_ends: None,
                probed: None,
            };
            ControllerLink::of(&living.controller).heartbeat(beat).await.expect("it is registered");
            living.rt.sleep(Duration::from_secs(1)).await;
        }
    };
    core.rt.spawn("other broker", living).detach();
    while !core.image().brokers().is_active(OTHER) {
        core.rt.sleep(Duration::from_millis(10)).await;
    }
    epoch
}

/// Creates topic `t` with one partition on these brokers.
pub(super) async fn create(client: &mut Client, brokers: &[i32], configs: &[(&str, &str)]) -> Uuid {
    create_named(client, "t", brokers, configs).await
}

/// Creates the topic `name` with one partition on these brokers.
pub(super) async fn create_named(
    client: &mut Client,
    name: &str,
    brokers: &[i32],
    configs: &[(&str, &str)],
) -> Uuid {
    let assignment =
        CreatableReplicaAssignment { partition_index: 0, broker_ids: brokers.to_vec().into() };
    let configs =
        configs.iter().map(|(name, value)| CreatableTopicConfig { name, value: Some(value) });
    let topic = CreatableTopic {
        name,
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![assignment].into(),
        configs: configs.collect(),
    };
    let request = CreateTopicsRequest { topics: vec![topic].into(), ..Default::default() };
    let made = client.call(ApiKey::CreateTopics, 7, &request, |cur| {
        let response = CreateTopicsResponse::decode(cur, 7).expect("a response");
        let topic = response.topics.first().expect("one topic");
        (ErrorCode(topic.error_code), topic.topic_id)
    });
    let (code, id) = made.await.expect("a response");
    assert_eq!(code, ErrorCode::NONE);
    id
}

/// The in-sync replicas of `t-0` and its leader.
pub(super) async fn in_sync(client: &mut Client) -> (Vec<i32>, i32) {
    let topic = MetadataRequestTopic { name: Some("t"), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic].into()), ..Default::default() };
    let found = client.call(ApiKey::Metadata, 12, &request, |cur| {
        let response = MetadataResponse::decode(cur, 12).expect("a response");
        let topic = response.topics.first().expect("one topic");
        let partition = topic.partitions.first().expect("one partition");
        (partition.isr_nodes.to_vec(), partition.leader_id)
    });
    found.await.expect("a response")
}

/// The broker that follows.
pub(super) struct Replica {
    client: Client,
    topic: Uuid,
    id: i32,
    epoch: i64,
    /// The synced offset to report; −1 for none.
    synced: i64,
    log_start: i64,
}

/// A leader's response: error code, high watermark, bytes of records, diverging epoch and its end
/// offset.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FetchResult(ErrorCode, i64, pub(super) usize, (i32, i64));

impl Replica {
    fn request(&self, from: i64, last_epoch: i32, wait_ms: i32) -> FetchRequest<'static> {
        let part = FetchPartition {
            partition: 0,
            current_leader_epoch: 0,
            fetch_offset: from,
            last_fetched_epoch: last_epoch,
            log_start_offset: self.log_start,
            partition_max_bytes: 1 << 20,
            synced_offset: self.synced,
            ..FetchPartition::default()
        };
        let partitions = vec![part].into();
        let topic = FetchTopic { topic_id: self.topic, partitions, ..FetchTopic::default() };
        let replica_state = ReplicaState { replica_id: self.id, replica_epoch: self.epoch };
        FetchRequest {
            replica_state,
            max_wait_ms: wait_ms,
            min_bytes: 1,
            topics: vec![topic].into(),
            ..FetchRequest::default()
        }
    }

    pub(super) async fn fetch(&mut self, from: i64, last_epoch: i32) -> FetchResult {
        self.fetch_within(from, last_epoch, 0).await
    }

    async fn fetch_within(&mut self, from: i64, last_epoch: i32, wait_ms: i32) -> FetchResult {
        let request = self.request(from, last_epoch, wait_ms);
        let outcome = self.client.call(ApiKey::Fetch, 17, &request, |cur| {
            let response = FetchResponse::decode(cur, 17).expect("a response");
            let topic = response.responses.first().expect("one topic");
            let data = topic.partitions.first().expect("one partition");
            let Some(Records::Inline(bytes)) = data.records else { panic!("records come inline") };
            let end = (data.diverging_epoch.epoch, data.diverging_epoch.end_offset);
            FetchResult(ErrorCode(data.error_code), data.high_watermark, bytes.len(), end)
        });
        outcome.await.expect("a response")
    }
}

/// A node with topic `t` on it and on another broker, which does not fetch yet.
pub(super) fn led_here(
    seed: u64,
    settings: &[&str],
    configs: &[(&str, &str)],
) -> (Whole, i64, Uuid) {
    let mut node = Whole::new(seed, 2, settings);
    let addr = node.addr;
    let joined = node.probe(move |core| join_other(core, addr));
    node.boot();
    let epoch = node.taken(&joined);
    let configs: Vec<_> =
        configs.iter().map(|(name, value)| (String::from(*name), String::from(*value))).collect();
    let topic = node.run(|rt, addr| async move {
        let configs: Vec<_> =
            configs.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        create(&mut Client::connect(&rt, addr).await, &[1, 2], &configs).await
    });
    (node, epoch, topic)
}

pub(super) async fn replica(rt: &Rt, addr: SocketAddr, epoch: i64, topic: Uuid) -> Replica {
    let client = Client::connect(rt, addr).await;
    Replica { client, topic, id: OTHER.0, epoch, synced: -1, log_start: 0 }
}

#[test]
fn a_record_is_acknowledged_when_the_follower_fetches_the_next() {
    let (node, epoch, topic) = led_here(1, &[], &[]);
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        assert_eq!(in_sync(&mut client).await, (vec![1, 2], 1));
        let mut replica = replica(&rt, addr, epoch, topic).await;
        assert_eq!(replica.fetch(0, -1).await, FetchResult(ErrorCode::NONE, 0, 0, (-1, -1)));
        let producing = rt.spawn("produce", async move {
            let produced = produce(&mut client, "t", 0, &["a"]).await;
            (produced, client)
        });
        let FetchResult(code, high_watermark, bytes, _) = replica.fetch_within(0, -1, 5_000).await;
        assert_eq!((code, high_watermark), (ErrorCode::NONE, 0));
        assert!(bytes > 0, "a replica reads what is not acknowledged");
        rt.sleep(Duration::from_secs(2)).await;
        let now = rt.now();
        let FetchResult(_, high_watermark, ..) = replica.fetch(1, 0).await;
        assert_eq!(high_watermark, 1);
        let (produced, _) = producing.await.expect("a response");
        assert_eq!(produced, (ErrorCode::NONE, 0));
        assert!(rt.now().since(now) < Duration::from_millis(50), "at once");
    });
}

#[test]
fn what_a_replica_reads_ahead_counts_once_it_is_synced() {
    let (node, epoch, topic) = led_here(6, &[], &[]);
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        let mut replica = replica(&rt, addr, epoch, topic).await;
        replica.fetch(0, -1).await;
        let producing =
            rt.spawn("produce", async move { produce(&mut client, "t", 0, &["a"]).await });
        assert!(replica.fetch_within(0, -1, 5_000).await.2 > 0);
        replica.synced = 0;
        assert_eq!(replica.fetch(1, 0).await.1, 0, "it is read and not synced");
        let parked = replica.request(1, 0, 60_000);
        replica.client.send(&frame(ApiKey::Fetch, 17, 1, &parked)).await.expect("sent");
        rt.sleep(Duration::from_secs(1)).await;
        let now = rt.now();
        replica.synced = 1;
        let synced = replica.request(1, 0, 60_000);
        replica.client.send(&frame(ApiKey::Fetch, 17, 2, &synced)).await.expect("sent");
        let produced = producing.await.expect("a response");
        assert_eq!(produced, (ErrorCode::NONE, 0));
        assert!(
            rt.now().since(now) < Duration::from_millis(50),
            "the first does not hold up the second"
        );
    });
}

#[test]
fn a_follower_that_begins_behind_the_remote_segments_of_a_once_compacted_log_may_continue() {
    let settings = [
        "odradek.tier.url=file:///tier",
        "rlmm.config.remote.log.metadata.topic.num.partitions=1",
        "rlmm.config.remote.log.metadata.topic.replication.factor=1",
        "log.retention.check.interval.ms=1000",
        "replica.lag.time.max.ms=2000",
    ];
    let configs = [
        ("remote.storage.enable", "true"),
        ("internal.segment.bytes", "30000"),
        ("retention.ms", "-1"),
        ("local.retention.bytes", "1"),
        ("min.insync.replicas", "1"),
    ];
    let mut node = Whole::new(1, 1, &settings);
    let addr = node.addr;
    let moved = node.probe(move |core| async move {
        let (epoch, rt) = (join_other(Rc::clone(&core), addr).await, &core.rt);
        rt.sleep(Duration::from_secs(2)).await;
        let client = &mut Client::connect(rt, addr).await;
        let topic = create(client, &[1, 2], &configs).await;
        rt.sleep(Duration::from_secs(8)).await;
        for _ in 0..3 {
            assert_eq!(produce(client, "t", 0, &[&"x".repeat(20_000)]).await.0, ErrorCode::NONE);
        }
        rt.sleep(Duration::from_secs(15)).await;
        let key = PartitionKey { topic: TopicId(topic), partition: PartitionId(0) };
        let partition = core.partitions.open(key).expect("it is here");
        partition
            .inherit_compaction(CompactionBounds::anything_below(Offset(3)))
            .await
            .expect("saved");
        assert_eq!(partition.local_start(), Offset(2));
        let mut replica = replica(rt, addr, epoch, topic).await;
        assert_eq!(replica.fetch(2, 0).await.3, (0, 0), "its own log is too old");
        [replica.fetch(0, -1).await, replica.fetch(2, 0).await]
    });
    node.boot();
    let [moved, continued] = node.taken(&moved);
    assert_eq!(moved.0, ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE);
    assert!(continued.2 > 0 && continued.3 == (-1, -1), "{continued:?}");
}

#[test]
fn only_a_repair_learns_what_a_compacted_log_has_removed() {
    let (node, _, topic) = led_here(1, &[], &[("cleanup.policy", "compact")]);
    node.run(move |rt, addr| async move {
        let mut replica = replica(&rt, addr, -1, topic).await;
        // A consumer cannot hold tombstones back.
        for (id, is_repair, is_reported) in
            [(-2, true, true), (-2, false, false), (-1, true, false)]
        {
            replica.id = id;
            let request = FetchRequest { is_repair, ..replica.request(0, -1, 0) };
            let reported = replica.client.call(ApiKey::Fetch, 17, &request, |cur| {
                let response = FetchResponse::decode(cur, 17).expect("a response");
                let topic = response.responses.first().expect("one topic");
                let data = topic.partitions.first().expect("one partition");
                (data.error_code, data.removed_below == 0, data.last_removal != 0)
            });
            assert_eq!(
                reported.await.expect("a response"),
                (0, is_reported, is_reported),
                "{id} {is_repair}"
            );
        }
    });
}

pub(super) async fn delete_before(client: &mut Client, offset: i64, timeout_ms: i32) -> ErrorCode {
    let part = DeleteRecordsPartition { partition_index: 0, offset };
    let topic = DeleteRecordsTopic { name: "t", partitions: vec![part].into() };
    let request = DeleteRecordsRequest { topics: vec![topic].into(), timeout_ms };
    let code = client.call(ApiKey::DeleteRecords, 2, &request, |cur| {
        let response = DeleteRecordsResponse::decode(cur, 2).expect("a response");
        let topic = response.topics.first().expect("one topic");
        ErrorCode(topic.partitions.first().expect("one partition").error_code)
    });
    code.await.expect("a response")
}

#[test]
fn records_are_deleted_when_the_replica_has_deleted_them_too() {
    let (node, epoch, topic) = led_here(7, &[], &[]);
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        let mut replica = replica(&rt, addr, epoch, topic).await;
        let producing = rt.spawn("produce", async move {
            let produced = produce(&mut client, "t", 0, &["a"]).await;
            (produced, client)
        });
        replica.fetch_within(0, -1, 5_000).await;
        replica.fetch(1, 0).await;
        let (produced, mut client) = producing.await.expect("a response");
        assert_eq!(produced, (ErrorCode::NONE, 0));
        assert_eq!(delete_before(&mut client, 1, 500).await, ErrorCode::REQUEST_TIMED_OUT);
        replica.log_start = 1;
        replica.fetch(1, 0).await;
        assert_eq!(delete_before(&mut client, 1, 500).await, ErrorCode::NONE);
    });
}

#[test]
fn a_late_fetch_on_an_old_connection_counts_only_until_the_next_fetch() {
    // One of the two connections is on another core than the partition, and keeps a watch.
    for is_swapped in [false, true] {
        let (node, epoch, topic) = led_here(7, &[], &[]);
        node.run(move |rt, addr| async move {
            rt.sleep(Duration::from_secs(1)).await;
            let mut old = replica(&rt, addr, epoch, topic).await;
            let mut new = replica(&rt, addr, epoch, topic).await;
            if is_swapped {
                std::mem::swap(&mut old, &mut new);
            }
            let mut client = Client::connect(&rt, addr).await;
            let copying = async {
                old.fetch_within(0, -1, 5_000).await;
                old.fetch(1, 0).await;
            };
            assert_eq!(join(produce(&mut client, "t", 0, &["a"]), copying).await.0.1, 0);
            assert_eq!(delete_before(&mut client, 1, 100).await, ErrorCode::REQUEST_TIMED_OUT);
            new.log_start = 1;
            new.fetch_within(1, 0, 10).await;
            old.fetch(1, 0).await;
            new.fetch_within(1, 0, 10).await;
            assert_eq!(delete_before(&mut client, 1, 100).await, ErrorCode::NONE);
        });
    }
}

#[test]
fn non_replicas_and_diverged_followers_are_notified() {
    let (node, epoch, topic) = led_here(2, &[], &[]);
    node.run(|rt, addr| async move {
        let mut replica = replica(&rt, addr, epoch, topic).await;
        let code = |outcome: FetchResult| outcome.0;
        replica.id = 3;
        assert_eq!(code(replica.fetch(0, -1).await), ErrorCode::UNKNOWN_LEADER_EPOCH);
        (replica.id, replica.epoch) = (2, epoch - 1);
        assert_eq!(code(replica.fetch(0, -1).await), ErrorCode::UNKNOWN_LEADER_EPOCH);
        replica.epoch = epoch;
        assert_eq!(code(replica.fetch(5, -1).await), ErrorCode::OFFSET_OUT_OF_RANGE);
        // The follower has five records of the epoch, of which the leader has none.
        assert_eq!(replica.fetch(5, 0).await, FetchResult(ErrorCode::NONE, 0, 0, (0, 0)));
    });
}

#[test]
fn a_replica_that_lags_leaves_and_comes_back() {
    let settings = ["replica.lag.time.max.ms=2000"];
    let (node, epoch, topic) = led_here(3, &settings, &[("min.insync.replicas", "2")]);
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        let mut replica = replica(&rt, addr, epoch, topic).await;
        replica.fetch(0, -1).await;
        rt.sleep(Duration::from_secs(5)).await;
        assert_eq!(in_sync(&mut client).await, (vec![1, 2], 1), "it has all there is");
        let mut producer = Client::connect(&rt, addr).await;
        let late = rt.spawn("produce", async move { produce(&mut producer, "t", 0, &["a"]).await });
        rt.sleep(Duration::from_secs(5)).await;
        assert_eq!(in_sync(&mut client).await, (vec![1], 1));
        let few = ErrorCode::NOT_ENOUGH_REPLICAS;
        assert_eq!(produce(&mut client, "t", 0, &["b"]).await.0, few);
        assert!(replica.fetch(0, -1).await.2 > 0);
        replica.fetch(1, 0).await;
        rt.sleep(Duration::from_millis(100)).await;
        assert_eq!(in_sync(&mut client).await, (vec![1, 2], 1));
        assert_eq!(late.await.expect("a response"), (ErrorCode::NONE, 0));
    });
}

#[test]
fn a_replica_that_is_throttled_gets_no_more_than_its_rate_until_it_is_in_sync() {
    let settings = ["replica.lag.time.max.ms=2000", "leader.replication.throttled.rate=20"];
    let (node, epoch, topic) =
        led_here(7, &settings, &[("leader.replication.throttled.replicas", "0:1")]);
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        let mut replica = replica(&rt, addr, epoch, topic).await;
        replica.fetch(0, -1).await;
        let mut producer = Client::connect(&rt, addr).await;
        rt.spawn("produce", async move { produce(&mut producer, "t", 0, &["a"]).await }).detach();
        rt.sleep(Duration::from_secs(5)).await;
        assert_eq!(in_sync(&mut client).await, (vec![1], 1));
        let FetchResult(_, _, bytes, _) = replica.fetch(0, -1).await;
        assert!(bytes > 60, "{bytes} bytes take over three seconds, of which one is let through");
        assert_eq!(replica.fetch(0, -1).await.2, 0);
        rt.sleep(Duration::from_secs(5)).await;
        assert_eq!(replica.fetch(0, -1).await.2, bytes);
        assert_eq!(replica.fetch(0, -1).await.2, 0);
        replica.fetch(1, 0).await;
        rt.sleep(Duration::from_millis(100)).await;
        assert_eq!(in_sync(&mut client).await, (vec![1, 2], 1), "it says what it has all the same");
        assert_eq!(replica.fetch(0, -1).await.2, bytes, "in sync it does not wait");
    });
}

#[test]
fn a_leader_is_not_throttled_by_a_list_that_names_its_follower() {
    let settings = ["replica.lag.time.max.ms=2000", "leader.replication.throttled.rate=20"];
    let (node, epoch, topic) =
        led_here(7, &settings, &[("leader.replication.throttled.replicas", "0:2")]);
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        assert_eq!(produce(&mut client, "t", 0, &["a"]).await.0, ErrorCode::NONE);
        assert_eq!(in_sync(&mut client).await, (vec![1], 1));
        let mut replica = replica(&rt, addr, epoch, topic).await;
        for _ in 0..3 {
            assert!(replica.fetch(0, -1).await.2 > 60);
        }
    });
}

#[test]
fn the_latest_offset_is_returned_once_it_cannot_decrease() {
    let mut node = Whole::start(4, 1, &[]);
    node.run(|rt, addr| async move {
        create(&mut Client::connect(&rt, addr).await, &[1], &[]).await;
    });
    node.stop();
    let found = node.probe(|core| async move {
        let (key, partition) = core.partitions.all_open().pop().expect("one partition");
        let first = partition.leader_epoch().0;
        let others_have = |end| AckLimit { high_watermark: Offset(end), shortage: None };
        let lead = |later| {
            let spec = LeaderSpec {
                epoch: LeaderEpoch(first + later),
                acks: others_have(0),
                mirror: None,
            };
            partition.become_leader(spec).expect("a new epoch");
        };
        let latest = async || {
            let (query, up_to) = (OffsetQuery::Latest, ReadBound::HighWatermark);
            let requested = ListOffset {
                key,
                epoch: LeaderEpoch::NONE,
                query,
                up_to,
                from_followers: false,
                timeout: std::time::Duration::ZERO,
            };
            let found =
                core.call(core.id(), ListOffsets(vec![requested])).await.expect("a response");
            found[0].map(|found| found.expect("there is an end").offset)
        };
        lead(1);
        let records = Slice::from_vec(batch(&["a"]));
        let options = AppendOptions { acks: Acks::Leader, ..AppendOptions::default() };
        partition.append_as_leader(records, options).await.expect("appended");
        let of_its_own = latest().await;
        lead(2);
        let of_another = latest().await;
        partition.set_ack_limit(partition.leader_epoch(), others_have(1));
        partition
            .acked(partition.log_end_in(partition.leader_epoch()))
            .await
            .expect("everybody has it");
        [of_its_own, of_another, latest().await]
    });
    node.boot();
    let outcome = [Ok(Offset(0)), Err(ErrorCode::OFFSET_NOT_AVAILABLE), Ok(Offset(1))];
    assert_eq!(node.taken(&found), outcome);
}

pub(super) async fn reassign(client: &mut Client, brokers: &[i32]) {
    let partition =
        ReassignablePartition { partition_index: 0, replicas: Some(brokers.to_vec().into()) };
    let topic = ReassignableTopic { name: "t", partitions: vec![partition].into() };
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: 10_000,
        topics: vec![topic].into(),
        ..Default::default()
    };
    let code = client.call(ApiKey::AlterPartitionReassignments, 0, &request, |cur| {
        let response = AlterPartitionReassignmentsResponse::decode(cur, 0).expect("a response");
        let topic = response.responses.first().expect("one topic");
        let partition = topic.partitions.first().expect("one partition");
        (ErrorCode(response.error_code), ErrorCode(partition.error_code))
    });
    assert_eq!(code.await, Some((ErrorCode::NONE, ErrorCode::NONE)));
}

#[test]
fn a_reassignment_brings_partitions_and_takes_them_away() {
    let (mut node, ..) = led_here(5, &[], &[]);
    // Restart first: a partition that was on disk at startup must not count as missing when it is
    // reassigned away and back.
    node.stop();
    let addr = node.addr;
    let joined = node.probe(move |core| join_other(core, addr));
    node.boot();
    node.taken(&joined);
    let has_log = |node: &Whole| {
        node.on_node(|rt| async move {
            rt.sleep(Duration::from_secs(1)).await;
            rt.list_dir(Path::new("/data/t-0")).await.is_ok()
        })
    };
    assert!(has_log(&node));
    for (brokers, is_here) in [([2], false), ([1], true)] {
        node.run(move |rt, addr| async move {
            reassign(&mut Client::connect(&rt, addr).await, &brokers).await;
        });
        assert_eq!(has_log(&node), is_here, "on {brokers:?}");
    }
    let offline = node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        in_sync(&mut client).await
    });
    assert_eq!(offline, (vec![2], 2), "the new replica has to catch up first");
}

/// Allows ClusterAction only to this user.
async fn reserve_the_cluster(client: &mut Client, principal: &str) {
    let entry = AclCreation {
        resource_type: 4,
        resource_name: "kafka-cluster",
        resource_pattern_type: 3,
        principal,
        host: "*",
        operation: 9,
        permission_type: 3,
    };
    let request = CreateAclsRequest { creations: vec![entry].into() };
    let code = client.call(ApiKey::CreateAcls, 3, &request, |cur| {
        let response = CreateAclsResponse::decode(cur, 3).expect("a response");
        ErrorCode(response.results.first().expect("one entry").error_code)
    });
    assert_eq!(code.await, Some(ErrorCode::NONE));
}

#[test]
fn who_may_only_read_is_no_replica() {
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let settings = [authorizer, "allow.everyone.if.no.acl.found=true"];
    let (node, epoch, topic) = led_here(9, &settings, &[]);
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        let mut replica = replica(&rt, addr, epoch, topic).await;
        assert_eq!(replica.fetch(0, -1).await.0, ErrorCode::NONE);
        reserve_the_cluster(&mut client, "User:broker").await;
        assert_eq!(replica.fetch(0, -1).await.0, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
        (replica.id, replica.epoch) = (-1, -1);
        assert_eq!(replica.fetch(0, -1).await.0, ErrorCode::NONE, "a consumer may read");
    });
}

#[test]
fn a_node_that_has_closed_its_logs_opens_no_new_ones() {
    let mut node = Whole::new(4, 1, &[]);
    let open = node.probe(|core| async move {
        let failures = core.call(core.id(), ClosePartitions).await.expect("a response");
        assert!(failures.is_empty(), "{failures:?}");
        core.rt.sleep(Duration::from_secs(2)).await;
        (core.image().topics().len(), core.partitions.all_open().len())
    });
    node.boot();
    node.run(|rt, addr| async move {
        assert_eq!(Client::connect(&rt, addr).await.create("t", 1, &[]).await, ErrorCode::NONE);
    });
    assert_eq!(node.taken(&open), (1, 0), "topics and open logs");
}
