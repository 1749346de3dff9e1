//! Topics whose records must carry a registered schema id.

use std::time::Duration;

use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::{Codec, Codecs, Compression};
use engine::ids::{ProducerEpoch, ProducerId};
use engine::rt::Rt;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::produce::{PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData};
use wire::msg::schema_registry::{SchemaRegistryRequest, SchemaRegistryResponse};
use wire::primitives::Records;

use super::configs::alter;
use super::sequences::new_producer;
use super::{batch, fetch, produce, produce_batch, transactions};
use crate::testing::{Client, Whole, frame};

const REGISTRY: &[&str] = &["odradek.registry.listener=127.0.0.1:0"];
const VALUES: (&str, &str) = ("confluent.value.schema.validation", "true");
const STRATEGY: &str = "confluent.value.subject.name.strategy";
const OK: ErrorCode = ErrorCode::NONE;
const INVALID: ErrorCode = ErrorCode::INVALID_RECORD;
/// Values with the ids 1, 2 and 9.
const ONE: &str = "\0\0\0\0\x01one";
const TWO: &str = "\0\0\0\0\x02two";
const NINE: &str = "\0\0\0\0\x09";

async fn call(rt: &Rt, client: &mut Client, method: &str, target: &str, body: &str) -> String {
    let request = SchemaRegistryRequest { method, target, body: body.as_bytes() };
    loop {
        let response = client.call(ApiKey::SchemaRegistry, 0, &request, |cur| {
            let response = SchemaRegistryResponse::decode(cur, 0).expect("a response");
            (response.status, String::from_utf8_lossy(response.body).into_owned())
        });
        let (status, body) = response.await.expect("a response");
        if status != 503 {
            assert_eq!(status, 200, "{body}");
            return body;
        }
        rt.sleep(Duration::from_millis(100)).await;
    }
}

/// Registers an Avro record type. Ids count from 1.
async fn register(rt: &Rt, client: &mut Client, subject: &str, name: &str) -> String {
    let body = r#"{"schema":"{\"type\":\"record\",\"name\":\"NAME\",\"fields\":[]}"}"#;
    let target = format!("/subjects/{subject}/versions");
    call(rt, client, "POST", &target, &body.replace("NAME", name)).await
}

fn record<'a>(key: Option<&'a str>, value: Option<&'a str>) -> NewRecord<'a> {
    let [key, value] = [key, value].map(|it| it.map(str::as_bytes));
    NewRecord { timestamp: 1, key, value, headers: &[] }
}

fn build(options: BatchOptions, records: &[NewRecord<'_>]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(options);
    records.iter().for_each(|record| builder.push(record));
    builder.build(&mut Codecs::default())
}

fn request(index: i32, batch: &[u8], acks: i16) -> ProduceRequest<'_> {
    let data = PartitionProduceData { index, records: Some(Records::Inline(batch)) };
    let topic =
        TopicProduceData { name: "t", partition_data: vec![data].into(), ..Default::default() };
    ProduceRequest {
        acks,
        timeout_ms: 30_000,
        topic_data: vec![topic].into(),
        transactional_id: None,
    }
}

/// The index and message of the one record for which `t-0` rejects the batch.
async fn record_error(client: &mut Client, batch: &[u8]) -> (i32, String) {
    let request = request(0, batch, -1);
    let error = client.call(ApiKey::Produce, 9, &request, |cur| {
        let response = ProduceResponse::decode(cur, 9).expect("a response");
        let topic = response.responses.first().expect("one topic");
        let partition = topic.partition_responses.first().expect("one partition");
        assert_eq!((ErrorCode(partition.error_code), partition.record_errors.len()), (INVALID, 1));
        let error = partition.record_errors.first().expect("one error");
        (error.batch_index, error.batch_index_error_message.unwrap_or_default().to_owned())
    });
    error.await.expect("a response")
}

#[test]
fn keys_and_values_need_an_id_of_their_subject() {
    Whole::start(1, 2, REGISTRY).run(|rt, addr| async move {
        let client = &mut Client::connect(&rt, addr).await;
        let keys = ("redpanda.key.schema.id.validation", "true");
        let stamped = ("message.timestamp.type", "LogAppendTime");
        assert_eq!(client.create("t", 1, &[VALUES, keys, stamped]).await, OK);
        let entry = register(&rt, client, "t-value", "V").await;
        register(&rt, client, "t-key", "K").await;
        let guid = entry.split_once(r#""guid":""#).expect("a GUID").1[..36].replace('-', "");
        let guid = u128::from_str_radix(&guid, 16).expect("a UUID").to_be_bytes();
        let guid: Vec<u8> = std::iter::once(1).chain(guid).collect();
        let headers = [
            (&b"__value_schema_id"[..], Some(NINE.as_bytes())),
            (&b"__value_schema_id"[..], Some(&guid[..])),
            (&b"__key_schema_id"[..], Some(TWO.as_bytes())),
        ];
        let nulled = [headers[1], (headers[1].0, None)];
        let valid = [
            record(Some(TWO), Some(ONE)),
            NewRecord { headers: &headers[..1], ..record(None, None) },
            NewRecord { value: Some(&guid[..]), ..record(None, None) },
            NewRecord { headers: &headers, ..record(Some("bare"), Some("bare")) },
        ];
        for (codec, offset) in [(Codec::None, 0), (Codec::None, 4), (Codec::Zstd, 8)] {
            let options =
                BatchOptions { compression: Compression::new(codec), ..Default::default() };
            assert_eq!(produce_batch(client, "t", 0, &build(options, &valid)).await, (OK, offset));
            for (invalid, text, subject) in [
                (record(None, Some("")), "value has no schema id", "t-value"),
                (record(Some("bare"), Some("bare")), "key has no schema id", "t-key"),
                (record(Some(ONE), None), "id 1, which is not registered", "t-key"),
                (record(None, Some(NINE)), "id 9, which the cluster's", "t-value"),
                (NewRecord { headers: &headers[..1], ..valid[0] }, "id 9", "t-value"),
                (NewRecord { headers: &nulled, ..record(None, Some(NINE)) }, "id 9", "t-value"),
            ] {
                let (index, error) =
                    record_error(client, &build(options, &[valid[0], invalid])).await;
                assert!(index == 1 && error.contains(text) && error.contains(subject), "{error}");
            }
        }
        // Such a batch is decompressed on another thread, and its ids are checked in pieces.
        let zstd =
            BatchOptions { compression: Compression::new(Codec::Zstd), ..Default::default() };
        let long = ONE.to_owned() + &" ".repeat(1000);
        let mut many = vec![record(None, Some(&long)); 2000];
        assert_eq!(produce_batch(client, "t", 0, &build(zstd, &many)).await.0, OK);
        many[1500] = record(None, Some(NINE));
        assert_eq!(record_error(client, &build(zstd, &many)).await.0, 1500);
        // The quick pass does not read a timestamp delta this large.
        for (value, code) in [(ONE, OK), (TWO, INVALID)] {
            let late = NewRecord { timestamp: 1 << 30, ..record(None, Some(value)) };
            let batch = build(BatchOptions::default(), &[valid[0], late]);
            assert_eq!(produce_batch(client, "t", 0, &batch).await.0, code);
        }
    });
}

#[test]
fn a_changed_strategy_applies_to_cached_ids() {
    Whole::start(2, 2, REGISTRY).run(|rt, addr| async move {
        let client = &mut Client::connect(&rt, addr).await;
        assert_eq!(client.create("t", 1, &[VALUES]).await, OK);
        for (strategy, subject) in [
            ("TopicNameStrategy", "t-value"),
            ("RecordNameStrategy", "a.V"),
            ("TopicRecordNameStrategy", "t-a.V"),
        ] {
            assert_eq!(alter(client, (2, "t"), (STRATEGY, 0, Some(strategy)), false).await.0, OK);
            rt.sleep(Duration::from_secs(1)).await;
            let (_, error) = record_error(client, &batch(&[ONE])).await;
            assert!(error.contains(&subject.replace("a.V", "<record name>")), "{error}");
            register(&rt, client, subject, "a.V").await;
            assert_eq!(produce(client, "t", 0, &[ONE]).await.0, OK);
        }
    });
}

#[test]
fn a_batch_that_waits_for_the_registry_is_neither_lost_nor_overtaken() {
    for seed in 0..3 {
        Whole::start(seed, 2, REGISTRY).run(|rt, addr| async move {
            let client = &mut Client::connect(&rt, addr).await;
            assert_eq!(client.create("t", 2, &[VALUES]).await, OK);
            register(&rt, client, "t-value", "V").await;
            let batches = [batch(&[ONE]), build(BatchOptions::default(), &[record(None, None)])];
            for partition in 0..2 {
                let frames = batches
                    .iter()
                    .flat_map(|it| frame(ApiKey::Produce, 9, 0, &request(partition, it, 0)));
                client.send(&frames.collect::<Vec<_>>()).await.expect("sent");
                assert_eq!(produce_batch(client, "t", partition, &batches[1]).await, (OK, 2));
                let (_, _, stored) = fetch(client, "t", partition, 0, 0).await;
                assert!(stored[16..].starts_with(&batches[0][16..]));
            }
        });
    }
}

#[test]
fn a_hard_delete_invalidates_an_id_but_not_the_retry_of_a_stored_batch() {
    Whole::start(3, 2, REGISTRY).run(|rt, addr| async move {
        let client = &mut Client::connect(&rt, addr).await;
        assert_eq!(client.create("t", 1, &[VALUES]).await, OK);
        register(&rt, client, "t-value", "V").await;
        let (producer_id, producer_epoch) =
            (ProducerId(new_producer(client).await), ProducerEpoch(0));
        let [first, second] = [0, 1].map(|base_sequence| {
            let options =
                BatchOptions { producer_id, producer_epoch, base_sequence, ..Default::default() };
            build(options, &[record(None, Some(ONE))])
        });
        for target in ["/subjects/t-value", "/subjects/t-value?permanent=true"] {
            call(&rt, client, "DELETE", target, "").await;
            rt.sleep(Duration::from_secs(1)).await;
            assert_eq!(produce_batch(client, "t", 0, &first).await, (OK, 0));
        }
        assert_eq!(produce_batch(client, "t", 0, &second).await.0, INVALID);
    });
}

#[test]
fn the_records_of_a_transaction_are_validated_and_its_marker_is_not() {
    Whole::start(4, 2, REGISTRY).run(|rt, addr| async move {
        let client = &mut Client::connect(&rt, addr).await;
        assert_eq!(client.create("t", 1, &[VALUES]).await, OK);
        register(&rt, client, "t-value", "V").await;
        let producer = transactions::init(client, "x").await;
        let options = BatchOptions {
            producer_id: ProducerId(producer.id),
            producer_epoch: ProducerEpoch(producer.epoch),
            base_sequence: 0,
            transactional: true,
            ..BatchOptions::default()
        };
        for (value, code) in [(NINE, INVALID), (ONE, OK)] {
            let batch = build(options, &[record(None, Some(value))]);
            assert_eq!(transactions::produce(client, 12, Some("x"), &batch, &[0]).await, [code]);
        }
        assert_eq!(transactions::end(client, 5, "x", producer, true).await.0, OK);
        rt.sleep(Duration::from_secs(1)).await;
        assert_eq!(produce(client, "t", 0, &[ONE]).await, (OK, 2));
    });
}

#[test]
fn a_node_whose_registry_is_off_validates_by_the_topic_of_another_registry() {
    Whole::start(5, 2, &[]).run(|rt, addr| async move {
        let client = &mut Client::connect(&rt, addr).await;
        let compact = ("cleanup.policy", "compact");
        assert_eq!(
            client.create("_schemas", 1, &[compact, VALUES]).await,
            ErrorCode::INVALID_CONFIG
        );
        assert_eq!(client.create("_schemas", 1, &[compact]).await, OK);
        assert_eq!(client.create("t", 1, &[VALUES]).await, OK);
        let key = r#"{"keytype":"SCHEMA","subject":"t-value","version":1,"magic":1}"#;
        let value =
            r#"{"subject":"t-value","version":1,"id":2,"schema":"\"int\"","deleted":false}"#;
        let schema = build(BatchOptions::default(), &[record(Some(key), Some(value))]);
        assert_eq!(produce_batch(client, "_schemas", 0, &schema).await.0, OK);
        assert_eq!(produce(client, "t", 0, &[TWO]).await, (OK, 0));
        assert_eq!(produce(client, "t", 0, &[ONE]).await.0, INVALID);
    });
}
