//! Tests of a whole node, driven by client requests.

mod acls;
mod balance;
mod budget_reports;
mod budgets;
mod calls;
mod clocks;
mod configs;
mod connections;
mod controllers;
mod core_counts;
mod core_moves;
mod data_loss;
mod denied_resources;
mod deposed;
mod dir_moves;
mod erasure;
mod facts;
mod facts_past;
mod fetch_rests;
mod fetch_watches;
mod fetchers;
mod fetches;
mod followers;
mod full_budgets;
mod full_disk;
mod gathering;
mod group_memory;
mod groups;
mod handover;
mod hostile;
mod joining;
mod loads;
mod many_cores;
mod metadata;
mod mirror_polls;
mod mirrors;
mod missing_partitions;
mod missing_topics;
mod newest_records;
mod numa;
mod offline_dirs;
mod overtaking;
mod peer_pools;
mod peers;
mod permissions;
mod proposals;
mod quorum_replica;
mod quorums;
mod quotas;
mod registry_shell;
mod replicas;
mod responses;
mod schema_validation;
mod secured;
mod sequences;
mod service;
mod share_partitions;
mod spawn_counts;
mod start;
mod steps;
mod streams_groups;
mod sync_counts;
mod telemetry;
mod tier;
mod timestamps;
mod transactions;
mod undelete;
mod walks;

use std::net::SocketAddr;
use std::time::Duration;

use engine::batch::{BatchBuilder, BatchHeader, BatchOptions, NewRecord};
use engine::compress::{Codec, Codecs, Compression};
use engine::rt::Rt;
use futures_util::future::join_all;
use wire::api_key::ApiKey;
use wire::cursor::Cursor;
use wire::error_code::ErrorCode;
use wire::header::ResponseHeader;
use wire::msg::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use wire::msg::produce::{PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData};
use wire::primitives::Records;

use crate::testing::{Client, Lines, Whole, frame};

fn batch(values: &[&str]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for value in values {
        let value = Some(value.as_bytes());
        builder.push(&NewRecord { timestamp: 1_700_000_000_000, value, ..NewRecord::default() });
    }
    builder.build(&mut Codecs::default())
}

pub(crate) async fn produce(
    client: &mut Client,
    topic: &str,
    partition: i32,
    values: &[&str],
) -> (ErrorCode, i64) {
    produce_batch(client, topic, partition, &batch(values)).await
}

async fn produce_batch(
    client: &mut Client,
    topic: &str,
    partition: i32,
    bytes: &[u8],
) -> (ErrorCode, i64) {
    produce_with_acks(client, topic, partition, bytes, -1).await
}

async fn produce_with_acks(
    client: &mut Client,
    topic: &str,
    partition: i32,
    bytes: &[u8],
    acks: i16,
) -> (ErrorCode, i64) {
    let data = PartitionProduceData { index: partition, records: Some(Records::Inline(bytes)) };
    let topic = TopicProduceData {
        name: topic,
        partition_data: vec![data].into(),
        ..TopicProduceData::default()
    };
    let request = ProduceRequest {
        acks,
        timeout_ms: 30_000,
        topic_data: vec![topic].into(),
        ..ProduceRequest::default()
    };
    let pending = client.call(ApiKey::Produce, 9, &request, |cur| {
        let response = ProduceResponse::decode(cur, 9).expect("a response");
        let topic = response.responses.first().expect("one topic");
        let partition = topic.partition_responses.first().expect("one partition");
        (ErrorCode(partition.error_code), partition.base_offset)
    });
    pending.await.expect("a response")
}

async fn fetch(
    client: &mut Client,
    topic: &str,
    partition: i32,
    from: i64,
    wait_ms: i32,
) -> (ErrorCode, i64, Vec<u8>) {
    fetch_in(client, 12, topic, partition, from, wait_ms).await
}

async fn fetch_in(
    client: &mut Client,
    version: i16,
    topic: &str,
    partition: i32,
    from: i64,
    wait_ms: i32,
) -> (ErrorCode, i64, Vec<u8>) {
    let part = FetchPartition {
        partition,
        fetch_offset: from,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let topic = FetchTopic { topic, partitions: vec![part].into(), ..FetchTopic::default() };
    let request = FetchRequest {
        max_wait_ms: wait_ms,
        min_bytes: 1,
        topics: vec![topic].into(),
        ..FetchRequest::default()
    };
    let pending = client.call(ApiKey::Fetch, version, &request, |cur| {
        let response = FetchResponse::decode(cur, version).expect("a response");
        let topic = response.responses.first().expect("one topic");
        let data = topic.partitions.first().expect("one partition");
        let Some(Records::Inline(bytes)) = data.records else { panic!("records come inline") };
        (ErrorCode(data.error_code), data.high_watermark, bytes.to_vec())
    });
    pending.await.expect("a response")
}

#[test]
fn what_was_produced_is_fetched_also_after_a_restart() {
    for seed in 0..5 {
        let mut node = Whole::start(seed, 2, &[]);
        node.run(|rt, addr| async move {
            let mut client = Client::connect(&rt, addr).await;
            assert_eq!(client.create("t", 4, &[]).await, ErrorCode::NONE);
            for partition in 0..4 {
                let (code, base) = produce(&mut client, "t", partition, &["a", "b"]).await;
                assert_eq!((code, base), (ErrorCode::NONE, 0));
                let (code, base) = produce(&mut client, "t", partition, &["c"]).await;
                assert_eq!((code, base), (ErrorCode::NONE, 2));
                let (code, high, bytes) = fetch(&mut client, "t", partition, 0, 0).await;
                assert_eq!((code, high), (ErrorCode::NONE, 3));
                assert!(!bytes.is_empty());
            }
        });
        for outcome in node.stop() {
            outcome.expect("stops in order");
        }
        node.boot();
        node.run(|rt, addr| async move {
            let mut client = Client::connect(&rt, addr).await;
            for partition in 0..4 {
                let (code, high, _) = fetch(&mut client, "t", partition, 1, 0).await;
                assert_eq!((code, high), (ErrorCode::NONE, 3));
            }
        });
    }
}

#[test]
fn zstd_needs_a_produce_that_knows_it() {
    let compression = Compression::new(Codec::Zstd);
    let mut builder = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
    let value = Some(&b"zstd zstd zstd zstd"[..]);
    builder.push(&NewRecord { timestamp: 1_700_000_000_000, value, ..NewRecord::default() });
    let batch = builder.build(&mut Codecs::default());
    let node = Whole::start(8, 2, &[]);
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        assert_eq!(client.create("t", 1, &[]).await, ErrorCode::NONE);
        for (topic, version, code) in [
            ("t", 3, ErrorCode::UNSUPPORTED_COMPRESSION_TYPE),
            ("t", 6, ErrorCode::UNSUPPORTED_COMPRESSION_TYPE),
            ("nowhere", 6, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            ("t", 7, ErrorCode::NONE),
        ] {
            let data = PartitionProduceData { index: 0, records: Some(Records::Inline(&batch)) };
            let partition_data = vec![data].into();
            let topic =
                TopicProduceData { name: topic, partition_data, ..TopicProduceData::default() };
            let (acks, timeout_ms, topic_data) = (-1, 30_000, vec![topic].into());
            let request = ProduceRequest { acks, timeout_ms, topic_data, transactional_id: None };
            let result = client.call(ApiKey::Produce, version, &request, |cur| {
                let response = ProduceResponse::decode(cur, version).expect("a response");
                let topic = response.responses.first().expect("one topic");
                let result = topic.partition_responses.first().expect("one partition").error_code;
                ErrorCode(result)
            });
            assert_eq!(result.await, Some(code), "version {version}");
        }
        // Old clients get the stored format too, because there is no down-conversion.
        let (code, high, bytes) = fetch_in(&mut client, 4, "t", 0, 0, 0).await;
        assert_eq!((code, high), (ErrorCode::NONE, 1));
        assert_eq!(bytes[16..], batch[16..]);
    });
}

/// Produces to one partition and fetches each record back. The fetch session must survive whichever
/// core serves the connection.
async fn stays_in_step(rt: Rt, addr: SocketAddr, partition: i32) {
    let mut client = Client::connect(&rt, addr).await;
    let (mut session_id, mut session_epoch) = (0, 0);
    for turn in 0..600 {
        let (code, base) = produce(&mut client, "t", partition, &["a", "b"]).await;
        assert_eq!((code, base), (ErrorCode::NONE, 2 * turn));
        let part = FetchPartition {
            partition,
            fetch_offset: 2 * turn,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        };
        let partitions = vec![part].into();
        let topic = FetchTopic { topic: "t", partitions, ..FetchTopic::default() };
        let request = FetchRequest {
            max_wait_ms: 1000,
            min_bytes: 1,
            session_id,
            session_epoch,
            topics: vec![topic].into(),
            ..FetchRequest::default()
        };
        let result = client.call(ApiKey::Fetch, 12, &request, |cur| {
            let response = FetchResponse::decode(cur, 12).expect("a response");
            let topic = response.responses.first().expect("news of the partition");
            let data = topic.partitions.first().expect("one partition");
            let Some(Records::Inline(bytes)) = data.records else { panic!("inline") };
            let first = BatchHeader::decode(bytes).expect("a batch").base_offset.0;
            (ErrorCode(response.error_code), response.session_id, first)
        });
        let (code, id, first) = result.await.expect("a response");
        assert_eq!((code, first), (ErrorCode::NONE, 2 * turn));
        assert!(id != 0 && (session_id == 0 || session_id == id));
        (session_id, session_epoch) = (id, session_epoch + 1);
    }
}

#[test]
fn connections_follow_their_traffic_and_keep_their_sessions() {
    let lines = Lines::of("connection moved");
    tracing::subscriber::with_default(lines.clone(), || {
        let node = Whole::start(9, 4, &[]);
        node.run(|rt, addr| async move {
            let mut client = Client::connect(&rt, addr).await;
            assert_eq!(client.create("t", 8, &[]).await, ErrorCode::NONE);
            join_all((0..8).map(|partition| stays_in_step(rt.clone(), addr, partition))).await;
        });
    });
    let moved = lines.take().len();
    assert!((1..=8).contains(&moved), "{moved} moves: each connection has one best core");
}

/// Keeps requests in flight while the connection waits for a moment to move to another core.
#[test]
fn a_connection_that_moves_loses_and_reorders_nothing() {
    let lines = Lines::of("connection moved");
    tracing::subscriber::with_default(lines.clone(), || {
        for seed in 0..4 {
            let node = Whole::start(100 + seed, 3, &[]);
            node.run(|rt, addr| async move {
                let mut client = Client::connect(&rt, addr).await;
                assert_eq!(client.create("t", 6, &[]).await, ErrorCode::NONE);
                join_all((0..6).map(|partition| {
                    let rt = rt.clone();
                    async move {
                        let client = Client::connect(&rt, addr).await;
                        pipelined(&rt, &client, partition).await;
                    }
                }))
                .await;
            });
        }
    });
    assert!(!lines.take().is_empty(), "nobody moved");
}

/// Sends bursts of requests on one connection, each split at a random position.
async fn pipelined(rt: &Rt, client: &Client, partition: i32) {
    let bytes = batch(&["x"]);
    let (mut sent, mut received) = (0, 0);
    while received < 1000 {
        let burst = i32::try_from(rt.random_u64() % 12 + 1).expect("small");
        let frames = (sent..sent + burst).map(|id| {
            let records = Some(Records::Inline(&bytes));
            let data = PartitionProduceData { index: partition, records };
            let partition_data = vec![data].into();
            let topic =
                TopicProduceData { name: "t", partition_data, ..TopicProduceData::default() };
            let (acks, timeout_ms, topic_data) = (-1, 30_000, vec![topic].into());
            let request = ProduceRequest { acks, timeout_ms, topic_data, transactional_id: None };
            frame(ApiKey::Produce, 9, id, &request)
        });
        let frames = frames.collect::<Vec<_>>().concat();
        sent += burst;
        let (head, tail) = frames.split_at((rt.random_u64() % frames.len() as u64) as usize);
        client.send(head).await.expect("sent");
        rt.sleep(Duration::from_micros(rt.random_u64() % 1500)).await;
        client.send(tail).await.expect("sent");
        // Leave some responses unread until the next burst.
        let left = i32::try_from(rt.random_u64() % 3).expect("small");
        while received < sent - left {
            let received_frame = client.recv_frame().await.expect("a response");
            let mut cur = Cursor::new(&received_frame);
            let header = ResponseHeader::decode(&mut cur, ApiKey::Produce, 9).expect("a header");
            assert_eq!(header.correlation_id, received);
            let response = ProduceResponse::decode(&mut cur, 9).expect("a response");
            let topic = response.responses.first().expect("one topic");
            let result = topic.partition_responses.first().expect("one partition");
            assert_eq!((result.error_code, result.base_offset), (0, i64::from(received)));
            received += 1;
        }
    }
}
