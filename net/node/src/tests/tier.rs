//! Tests of tiered storage on one node with a simulated bucket.

mod restores;

use std::assert_matches;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::Codecs;
use engine::rt::sim::{BucketStep, Crash};
use engine::rt::store::{Action, Request, StoreErrorKind};
use lean::SortedMap;
use wire::api_key::ApiKey;
use wire::cursor::Cursor;
use wire::error_code::ErrorCode;
use wire::msg::delete_topics::DeleteTopicsRequest;
use wire::msg::describe_facts::{
    DescribeFactsRequest, DescribeFactsResponse, TierFacts, kept, section,
};
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse, action};
use wire::primitives::Uuid;

use super::{fetch, produce_batch};
use crate::testing::{Client, Lines, Whole};

const METADATA: &str = "__remote_log_metadata";
const HOUR_MS: i64 = 3_600_000;
const NO_LOCAL: (&str, &str) = ("local.retention.bytes", "1");

pub(super) fn start(more: &[&str]) -> Whole {
    let settings = [
        "odradek.tier.url=file:///tier",
        "odradek.tier.sweep.interval.ms=5000",
        "log.retention.check.interval.ms=1000",
        // The tests let hours pass by setting the clock.
        "odradek.clock.jump.wait.ms=0",
        "rlmm.config.remote.log.metadata.topic.num.partitions=1",
    ];
    Whole::start(1, 1, &[&settings, more].concat())
}

pub(super) fn with_client<T: 'static>(
    node: &Whole,
    task: impl AsyncFnOnce(&mut Client) -> T + 'static,
) -> T {
    node.run(|rt, addr| async move { task(&mut Client::connect(&rt, addr).await).await })
}

pub(super) fn wait(node: &Whole, seconds: u64) {
    node.world.run_for(Duration::from_secs(seconds));
}

pub(super) fn create(node: &Whole, topic: &'static str, local: (&'static str, &'static str)) {
    let configs = [
        ("remote.storage.enable", "true"),
        ("internal.segment.bytes", "30000"),
        ("retention.ms", "-1"),
        local,
    ];
    let created = with_client(node, async move |client| client.create(topic, 1, &configs).await);
    assert_eq!(created, ErrorCode::NONE);
}

/// Writes records that each fill a segment, and gives the node time for its uploads.
pub(super) fn fill(node: &Whole, topic: &'static str, records: usize, ahead_ms: i64) {
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        for _ in 0..records {
            let (mut builder, mut value) =
                (BatchBuilder::new(BatchOptions::default()), vec![0; 20_000]);
            rt.fill_random(&mut value);
            let (timestamp, value) = (rt.wall_ms() + ahead_ms, Some(&value[..]));
            builder.push(&NewRecord { timestamp, value, ..NewRecord::default() });
            let batch = builder.build(&mut Codecs::default());
            assert_eq!(produce_batch(&mut client, topic, 0, &batch).await.0, ErrorCode::NONE);
        }
    });
    wait(node, 5);
}

/// The keys of a topic's uploaded segments, by offset.
pub(super) fn logs(node: &Whole, topic: &str) -> Vec<String> {
    let mut keys = node.world.bucket().keys();
    keys.retain(|key| key.starts_with(&format!("{topic}-")) && key.ends_with(".log"));
    keys
}

fn facts(node: &Whole) -> DescribeFactsResponse {
    let request = DescribeFactsRequest { sections: section::REPLICAS, ..Default::default() };
    with_client(node, async move |client| super::facts::facts(client, &request).await)
}

fn tier_of(node: &Whole, topic: &str) -> TierFacts {
    facts(node).replica(topic, 0).and_then(|it| it.tier.clone()).expect("it is tiered")
}

pub(super) fn manage(node: &Whole, request: ManageTierRequest) -> ManageTierResponse {
    let mut job_id = Uuid::ZERO;
    node.world.client_rt().fill_random(&mut job_id.0);
    let request = ManageTierRequest { job_id, ..request };
    with_client(node, async move |client| {
        loop {
            let read = |cur: &mut Cursor<'_>| ManageTierResponse::decode(cur, 0).expect("valid");
            let response = client.call(ApiKey::ManageTier, 0, &request, read).await;
            if let Some(done) = Some(response.expect("a response")).filter(|it| it.is_done) {
                return done;
            }
        }
    })
}

/// Lets `rule` decide how each request to the bucket fails.
fn fail(node: &Whole, rule: impl Fn(&Request) -> Option<StoreErrorKind> + 'static) {
    let bucket = node.world.bucket();
    node.world.bucket().observe(move |_, step, request| {
        if step == BucketStep::Sent {
            bucket.set(|options| options.outage = rule(request));
        }
    });
}

#[test]
fn the_objects_of_a_deleted_topic_stay_for_a_day_unless_they_are_purged() {
    let (mut node, lines) = (start(&[]), Lines::of("deleted topic kept are deleted in 24 h 0 min"));
    let _capture = tracing::subscriber::set_default(lines.clone());
    for topic in ["kept", "purged"] {
        create(&node, topic, NO_LOCAL);
        fill(&node, topic, 3, 0);
    }
    with_client(&node, async |client| {
        let topic_names = vec!["kept", "purged"].into();
        let request = DeleteTopicsRequest { topic_names, timeout_ms: 1_000, ..Default::default() };
        client.call(ApiKey::DeleteTopics, 5, &request, |_| ()).await.expect("a response");
    });
    wait(&node, 30);
    let listed = |node: &Whole| -> Vec<_> {
        facts(node).kept.iter().map(|it| (it.cause, it.segments)).collect()
    };
    assert_eq!((listed(&node), lines.take().len()), (vec![(kept::DELETED, 2); 2], 1));
    for (is_dry_run, left) in [(true, 2), (false, 0)] {
        let (action, topic) = (action::PURGE, Some("purged".to_owned()));
        let done =
            manage(&node, ManageTierRequest { action, topic, is_dry_run, ..Default::default() });
        assert_eq!((done.error_code, logs(&node, "purged").len()), (0, left), "{done:?}");
    }
    node.crash(Crash::Kill);
    node.boot();
    for (hours, left) in [(23, 2), (1, 0)] {
        node.world.jump_wall_clock(node.node, hours * HOUR_MS);
        wait(&node, 30);
        assert_eq!((logs(&node, "kept").len(), listed(&node).len()), (left, left / 2));
    }
}

#[test]
fn the_metadata_topic_loses_no_record_by_its_retention_which_is_reported() {
    let node = start(&[]);
    let configs = [("retention.ms", "1000")];
    let created = with_client(&node, async move |it| it.create(METADATA, 1, &configs).await);
    assert_eq!((created, facts(&node).remote_metadata_expiry), (ErrorCode::NONE, None));
    create(&node, "t", NO_LOCAL);
    fill(&node, "t", 3, 0);
    wait(&node, 30);
    let checked = manage(&node, ManageTierRequest { action: action::CHECK, ..Default::default() });
    assert!(checked.findings.is_empty() && checked.summary.contains("2 remote"), "{checked:?}");
    assert_eq!(facts(&node).remote_metadata_expiry.as_deref(), Some("retention.ms=1000"));
}

#[test]
fn a_record_that_is_dated_in_the_future_keeps_no_segment_on_disk() {
    let node = start(&[]);
    create(&node, "t", ("local.retention.ms", "20000"));
    fill(&node, "t", 1, HOUR_MS / 2);
    fill(&node, "t", 2, 0);
    assert_eq!(tier_of(&node, "t").local_start, 0);
    wait(&node, 30);
    assert_eq!(tier_of(&node, "t").local_start, 3);
}

#[test]
fn a_fetch_that_has_only_an_unreadable_object_is_held_and_the_cause_is_reported() {
    use StoreErrorKind::{Archived, Denied, NotFound};
    for kind in [NotFound, Archived, Denied] {
        let node = start(&[]);
        create(&node, "t", NO_LOCAL);
        fill(&node, "t", 3, 0);
        let first = logs(&node, "t").remove(0);
        fail(&node, move |request| (request.key == first).then_some(kind));
        node.run(|rt, addr| async move {
            let mut client = Client::connect(&rt, addr).await;
            for _ in 0..3 {
                let began = rt.now();
                assert_eq!(
                    fetch(&mut client, "t", 0, 0, 0).await.0,
                    ErrorCode::KAFKA_STORAGE_ERROR
                );
                assert!(rt.now().since(began) >= Duration::from_millis(500), "{kind:?}");
            }
        });
        // These uploads show that the store works.
        fill(&node, "t", 2, 0);
        assert!(tier_of(&node, "t").is_unreadable, "{kind:?}");
        let check = ManageTierRequest { action: action::CHECK, ..Default::default() };
        let found = manage(&node, check).findings.iter().any(|it| it.kind == "unreadable_object");
        assert_eq!(found, kind != NotFound, "{kind:?}");
    }
}

#[test]
fn uploads_go_on_although_the_bucket_limits_the_versions_of_a_key() {
    let node = start(&[]);
    // The writes of each key so far, and the number of uploads that are still to fail.
    let state = RefCell::new((SortedMap::<String, u32>::new(), 4_u32));
    fail(&node, move |request| {
        let (versions, failing) = &mut *state.borrow_mut();
        let Action::Put { .. } = request.action else { return None };
        if request.key.ends_with(".log") && *failing > 0 {
            *failing -= 1;
            return Some(StoreErrorKind::Other);
        }
        let count = versions.entry(request.key.clone()).or_default();
        *count += 1;
        (*count > 1).then_some(StoreErrorKind::Other)
    });
    create(&node, "t", NO_LOCAL);
    fill(&node, "t", 3, 0);
    wait(&node, 60);
    assert_eq!(tier_of(&node, "t").remote_segments, 2);
    assert!(!node.world.bucket().keys().iter().any(|key| key.contains("probe")));
}

#[test]
fn a_running_cluster_shows_itself_with_few_writes_even_if_the_bucket_rejects_the_usual_key() {
    for rejection in [None, Some(StoreErrorKind::Other)] {
        let (node, writes) = (start(&[]), Rc::new(RefCell::new(0)));
        create(&node, "t", NO_LOCAL);
        wait(&node, 60);
        let counted = Rc::clone(&writes);
        fail(&node, move |request| {
            let Action::Put { .. } = request.action else { return None };
            let failure = rejection.filter(|_| request.key.ends_with("/alive"));
            *counted.borrow_mut() += u32::from(request.key.contains("/alive") && failure.is_none());
            failure
        });
        wait(&node, 400);
        // One in two periods of 20 s.
        assert!((9..=12).contains(&*writes.borrow()), "{rejection:?}: {writes:?}");
    }
}

#[test]
fn the_parts_of_a_compressed_segment_have_one_size() {
    for chunk in ["rsm.config.chunk.size=3000", "rsm.config.chunk.size=15000"] {
        let parts = "rsm.config.storage.s3.multipart.upload.part.size=4096";
        let node = start(&["rsm.config.compression.enabled=true", parts, chunk]);
        let sizes = Rc::new(RefCell::new(Vec::new()));
        let seen = Rc::clone(&sizes);
        node.world.bucket().observe(move |_, step, request| {
            if let (BucketStep::Sent, Action::PutPart { body, .. }) = (step, &request.action) {
                seen.borrow_mut().push(body.iter().map(|it| it.len()).sum::<usize>());
            }
        });
        create(&node, "t", NO_LOCAL);
        fill(&node, "t", 2, 0);
        let sizes = sizes.take();
        assert_matches!(sizes[..], [4096, 4096, 4096, 4096, 1..=4096], "{chunk}");
        assert_eq!(tier_of(&node, "t").local_start, 1);
        let (code, _, records) = with_client(&node, async |it| fetch(it, "t", 0, 0, 500).await);
        assert!(code == ErrorCode::NONE && records.len() > 20_000, "{code:?}");
    }
}

#[test]
fn a_restore_from_a_copied_bucket_prefers_the_successor_of_a_deleted_topic() {
    let old = start(&[]);
    create(&old, "t", NO_LOCAL);
    fill(&old, "t", 2, 0);
    let deleted = old.world.bucket().keys();
    with_client(&old, async |client| {
        let topic_names = vec!["t"].into();
        let request = DeleteTopicsRequest { topic_names, timeout_ms: 1_000, ..Default::default() };
        client.call(ApiKey::DeleteTopics, 5, &request, |_| ()).await.expect("a response");
    });
    create(&old, "t", NO_LOCAL);
    fill(&old, "t", 4, 0);
    let (new, mut keys) =
        (Whole::start(2, 1, &["odradek.tier.url=file:///tier"]), old.world.bucket().keys());
    keys.sort_by_key(|key| deleted.contains(key));
    wait(&new, 60);
    for key in keys {
        new.world.bucket().insert(&key, &old.world.bucket().object(&key).expect("it is listed"));
        wait(&new, 1);
    }
    let (action, is_drill, with_unlisted) = (action::RESTORE, true, true);
    let request = ManageTierRequest { action, is_drill, with_unlisted, ..Default::default() };
    let restored = manage(&new, request);
    assert_eq!(
        restored.topics.iter().map(|it| it.offsets).collect::<Vec<_>>(),
        [3],
        "{restored:?}"
    );
}
