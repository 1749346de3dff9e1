//! The topic's life, and the conditional append.

use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::Codecs;
use engine::rt::sim::Crash;
use futures_util::future::join_all;
use registry_service::{IdCheck, Loss, SchemaId, Strategy, Verdict};
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::append_schemas::{AppendSchemasRequest, AppendSchemasResponse};
use wire::msg::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use wire::primitives::Uuid;

use super::*;
use crate::testing::{Client, Lines, Whole};
use crate::tests::configs::alter;
use crate::tests::replicas::create_named;
use crate::tests::{fetch, produce_batch};

const COMPACT: &[(&str, &str)] = &[("cleanup.policy", "compact")];

fn noop() -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let key = Some(&br#"{"keytype":"NOOP","magic":0}"#[..]);
    builder.push(&NewRecord { timestamp: 1_700_000_000_000, key, ..NewRecord::default() });
    builder.build(&mut Codecs::default())
}

pub(super) async fn append(
    client: &mut Client,
    topic_id: Uuid,
    leader_epoch: i32,
    end_offset: i64,
) -> ErrorCode {
    let batch = &noop()[..];
    let request =
        AppendSchemasRequest { topic_id, leader_epoch, end_offset, batch, ..Default::default() };
    let code = client.call(ApiKey::AppendSchemas, 0, &request, |cur| {
        AppendSchemasResponse::decode(cur, 0).expect("valid").error_code
    });
    ErrorCode(code.await.expect("a response"))
}

async fn delete_topic(client: &mut Client) {
    let topics = vec![DeleteTopicState { name: Some("_schemas"), ..Default::default() }].into();
    let request = DeleteTopicsRequest { topics, ..Default::default() };
    client.call(ApiKey::DeleteTopics, 6, &request, |_| ()).await.expect("a response");
}

#[test]
fn an_append_needs_the_topic_the_epoch_and_the_log_end() {
    Whole::start(1, 2, &[]).run(|rt, addr| async move {
        let client = &mut Client::connect(&rt, addr).await;
        let other = create_named(client, "t", &[1], COMPACT).await;
        let id = create_named(client, "_schemas", &[1], COMPACT).await;
        assert_eq!(append(client, other, 0, 0).await, ErrorCode::UNKNOWN_TOPIC_ID);
        assert_eq!(append(client, id, 1, 0).await, ErrorCode::UNKNOWN_LEADER_EPOCH);
        assert_eq!(append(client, id, -1, 0).await, ErrorCode::FENCED_LEADER_EPOCH);
        assert_eq!(append(client, id, 0, 1).await, ErrorCode::OFFSET_OUT_OF_RANGE);
        assert_eq!(produce_batch(client, "_schemas", 0, &noop()).await, (ErrorCode::NONE, 0));
        assert_eq!(append(client, id, 0, 0).await, ErrorCode::OFFSET_OUT_OF_RANGE);
        let mut rivals = join_all((0..4).map(|_| Client::connect(&rt, addr))).await;
        for end in 1..10 {
            let codes = join_all(rivals.iter_mut().map(|it| append(it, id, 0, end))).await;
            assert_eq!(codes.iter().filter(|it| it.is_ok()).count(), 1, "{codes:?}");
            assert_eq!(fetch(client, "_schemas", 0, 0, 0).await.1, end + 1);
        }
    });
}

#[test]
fn the_first_write_creates_the_topic_and_a_restart_loads_it() {
    let mut node = Whole::start(2, 2, &[REGISTRY]);
    let registry = node.handle().registry;
    let registry = node.run(|rt, addr| async move {
        assert_eq!(call(&registry, "GET /subjects", "").await.body, "[]");
        let found = fetch(&mut Client::connect(&rt, addr).await, "_schemas", 0, 0, 0).await;
        assert_eq!(found.0, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        assert_eq!(register(&registry, "a").await, Ok(1));
        registry
    });
    assert!(node.stop().iter().all(Result::is_ok));
    node.run(|rt, _| async move { until_status(&rt, &registry, 1, 503).await });
    node.boot();
    let registry = node.handle().registry;
    node.run(|_, _| async move {
        assert!(by_id(&registry, 1).await.body.contains("<a>"));
        assert_eq!(register(&registry, "b").await, Ok(2));
    });
}

#[test]
fn a_topic_of_another_shape_is_one_incident_until_it_is_replaced() {
    for (partitions, configs, why) in [(2, COMPACT, "2 partitions"), (1, &[][..], "cleanup.policy")]
    {
        let lines = Lines::of("serves only what it has loaded");
        tracing::subscriber::with_default(lines.clone(), || {
            let node = Whole::start(3, 1, &[REGISTRY]);
            let registry = node.handle().registry;
            node.run(|rt, addr| async move {
                let client = &mut Client::connect(&rt, addr).await;
                assert_eq!(client.create("_schemas", partitions, configs).await, ErrorCode::NONE);
                rt.sleep(Duration::from_secs(70)).await;
                let rejected = register(&registry, "a").await.expect_err("the shape is wrong");
                assert!(rejected.status == 503 && rejected.body.contains(why), "{rejected:?}");
                assert!(registry.failure().is_some_and(|it| it.contains(why)));
                delete_topic(client).await;
                assert_eq!(register(&registry, "a").await, Ok(1));
                assert_eq!(registry.failure(), None);
            });
        });
        assert_eq!(lines.take().len(), 1);
    }
}

/// No client can delete the topic of a running registry, but the controller does so for a mirror. This lets it, each
/// time that a client has created a topic `sign`.
fn delete_on_a_sign(node: &mut Whole) {
    node.probe(async |core| {
        let ids = || ["sign", "_schemas"].map(|it| Some(core.image().topics().named(it)?.id));
        while ids().contains(&None) {
            core.rt.sleep(Duration::from_millis(10)).await;
        }
        let gone = ids().into_iter().flatten().collect();
        let active = core.controller.active.get().expect("it is a controller");
        active.propose(move |it, _| it.remove_topics(&gone, 0)).await.expect("it is active");
    });
}

async fn give_sign(rt: &engine::rt::Rt, client: &mut Client) {
    assert_eq!(
        crate::tests::undelete::delete(client, "_schemas").await,
        ErrorCode::POLICY_VIOLATION
    );
    assert_eq!(client.create("sign", 1, &[]).await, ErrorCode::NONE);
    rt.sleep(Duration::from_millis(100)).await;
}

#[test]
fn a_recreated_topic_replaces_the_table_but_repeats_no_id() {
    let mut node = Whole::new(4, 2, &[REGISTRY]);
    delete_on_a_sign(&mut node);
    node.boot();
    let registry = node.handle().registry;
    node.run(|rt, addr| async move {
        assert_eq!(register(&registry, "a").await, Ok(1));
        let (client, removals) = (&mut Client::connect(&rt, addr).await, registry.removals());
        give_sign(&rt, client).await;
        create_named(client, "_schemas", &[1], COMPACT).await;
        assert_eq!(call(&registry, "GET /subjects", "").await.body, "[]");
        assert_eq!(by_id(&registry, 1).await.status, 404);
        assert!(registry.removals() > removals);
        assert_eq!(registry.loss(), Loss { schemas: 1, is_total: true });
        rt.sleep(Duration::from_secs(5)).await;
        assert_eq!(fetch(client, "_schemas", 0, 0, 0).await.1, 1);
    });
    assert!(node.stop().iter().all(Result::is_ok));
    delete_on_a_sign(&mut node);
    node.boot();
    let registry = node.handle().registry;
    node.run(|rt, addr| async move {
        assert_eq!(register(&registry, "b").await, Ok(2));
        give_sign(&rt, &mut Client::connect(&rt, addr).await).await;
        until_status(&rt, &registry, 2, 404).await;
        assert_eq!(register(&registry, "c").await, Ok(3));
        assert_eq!(by_id(&registry, 3).await.status, 200);
        assert_eq!(registry.loss(), Loss { schemas: 1, is_total: false });
    });
}

#[test]
fn a_registry_that_is_off_starts_for_a_check_and_creates_no_topic() {
    let node = Whole::start(5, 1, &[]);
    let registry = node.handle().registry;
    node.run(|rt, addr| async move {
        let (id, topic) = (SchemaId::Id(1), "t".to_owned());
        let check = IdCheck { id, topic, is_key: false, strategy: Strategy::Topic };
        assert_eq!(registry.check(check).await, Verdict::Unknown);
        let found = fetch(&mut Client::connect(&rt, addr).await, "_schemas", 0, 0, 0).await;
        assert_eq!(found.0, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    });
}

#[test]
fn a_brokers_write_cache_loses_no_schema() {
    let settings = [REGISTRY, "odradek.durability=write-cache", "odradek.write-cache.max.ms=60000"];
    let mut node = Whole::start(6, 1, &settings);
    for id in 1..=6_i32 {
        let registry = node.handle().registry;
        assert_eq!(
            node.run(|_, _| async move { register(&registry, &id.to_string()).await }),
            Ok(id)
        );
        node.crash(Crash::PowerLoss);
        node.boot();
    }
}

#[test]
fn retention_cannot_be_switched_on_under_a_registry() {
    for (settings, code) in
        [(&[REGISTRY][..], ErrorCode::POLICY_VIOLATION), (&[][..], ErrorCode::NONE)]
    {
        Whole::start(7, 1, settings).run(|rt, addr| async move {
            let client = &mut Client::connect(&rt, addr).await;
            assert_eq!(client.create("_schemas", 1, &[]).await, ErrorCode::NONE);
            let (topic, set, reset, add) = ((2, "_schemas"), 0, 1, 2);
            for (op, value) in [(set, Some("delete")), (reset, None), (add, Some("delete"))] {
                let compact = ("cleanup.policy", set, Some("compact"));
                assert_eq!(alter(client, topic, compact, false).await.0, ErrorCode::NONE);
                assert_eq!(
                    alter(client, topic, ("cleanup.policy", op, value), false).await.0,
                    code
                );
            }
        });
    }
}

#[test]
fn an_inherited_retention_deletes_no_schema_under_a_registry() {
    let settings = ["log.retention.ms=1000", "log.retention.check.interval.ms=5000", REGISTRY];
    for (settings, code) in
        [(&settings[..], ErrorCode::NONE), (&settings[..2], ErrorCode::OFFSET_OUT_OF_RANGE)]
    {
        Whole::start(8, 1, settings).run(|rt, addr| async move {
            let client = &mut Client::connect(&rt, addr).await;
            let id = create_named(client, "_schemas", &[1], &[]).await;
            assert_eq!(append(client, id, 0, 0).await, ErrorCode::NONE);
            rt.sleep(Duration::from_secs(120)).await;
            assert_eq!(fetch(client, "_schemas", 0, 0, 0).await.0, code);
        });
    }
}

#[test]
fn no_client_produces_to_the_topic_of_a_registry_that_is_on() {
    Whole::start(9, 1, &[REGISTRY]).run(|rt, addr| async move {
        let client = &mut Client::connect(&rt, addr).await;
        create_named(client, "_schemas", &[1], COMPACT).await;
        let (code, _) = produce_batch(client, "_schemas", 0, &noop()).await;
        assert_eq!(code, ErrorCode::INVALID_TOPIC_EXCEPTION);
    });
}
