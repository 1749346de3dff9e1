//! A deleted topic comes back on a single node. [`super::data_loss`] has the tests with replicas.

use std::assert_matches;
use std::path::{Path, PathBuf};

use engine::rt::sim::{Crash, DiskOp};
use wire::api_key::ApiKey;
use wire::cursor::Cursor;
use wire::error_code::ErrorCode;
use wire::msg::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use wire::msg::delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse, action};
use wire::msg::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse};

use super::groups::{commit_all, find_coordinator};
use super::replicas::delete_before;
use super::tier::{self, manage, wait, with_client};
use super::{fetch, produce, transactions};
use crate::testing::{Client, Lines, Whole};

pub(super) async fn delete(client: &mut Client, topic: &str) -> ErrorCode {
    let topic_names = vec![topic].into();
    let request = DeleteTopicsRequest { topic_names, timeout_ms: 5_000, ..Default::default() };
    let read = |cur: &mut Cursor<'_>| {
        let response = DeleteTopicsResponse::decode(cur, 5).expect("valid");
        ErrorCode(response.responses.first().expect("one topic").error_code)
    };
    client.call(ApiKey::DeleteTopics, 5, &request, read).await.expect("a response")
}

pub(super) fn request(action: i8, topic: &str) -> ManageTierRequest {
    ManageTierRequest { action, topic: Some(topic.to_owned()), ..Default::default() }
}

/// The error and the problems of a job; empty if it has none.
pub(super) fn trouble(report: &ManageTierResponse) -> String {
    let problems = report.findings.iter().filter(|it| it.is_problem).map(|it| &*it.message);
    report.error_message.as_deref().into_iter().chain(problems).collect()
}

fn undelete(node: &Whole, topic: &str, new_name: Option<&str>) -> String {
    let new_name = new_name.map(str::to_owned);
    trouble(&manage(node, ManageTierRequest { new_name, ..request(action::UNDELETE, topic) }))
}

fn undelete_with_gaps(node: &Whole) -> String {
    trouble(&manage(node, ManageTierRequest { keeps_gaps: true, ..request(action::UNDELETE, "t") }))
}

/// Removes the kept replica of `t-0`.
fn lose_first_partition(node: &Whole) {
    wait(node, 1);
    let dir = kept_dirs(node).into_iter().find(|it| it.starts_with("t-0")).expect("it is kept");
    let path = Path::new("/data").join(dir);
    node.on_node(|rt| async move { rt.remove_dir_all(&path).await }).expect("it exists");
}

/// Keeps the replica of `t-0` from getting a new id, by a directory whose path it returns.
pub(super) fn obstruct_first_partition(node: &Whole) -> PathBuf {
    let dir = kept_dirs(node).into_iter().find(|it| it.starts_with("t-0")).expect("it is kept");
    let obstacle = Path::new("/data").join(dir).join("partition.metadata.tmp");
    let path = obstacle.clone();
    node.on_node(|rt| async move { rt.create_dir_all(&path.join("x")).await }).expect("it is made");
    obstacle
}

/// Restarts the node so that it cannot open `t-0`.
fn take_first_partition_offline(node: &mut Whole) {
    let path = Path::new("/data/t-0/partition.metadata");
    node.on_node(|rt| async move { rt.replace_file(path, b"version: 9\n").await })
        .expect("it is written");
    assert!(node.stop().iter().all(Result::is_ok));
    node.boot();
    assert_ne!(read(node, "t", 1).0, ErrorCode::NONE);
}

fn delete_now(node: &Whole, topic: &'static str) {
    assert_eq!(with_client(node, async move |it| delete(it, topic).await), ErrorCode::NONE);
}

fn listed(node: &Whole) -> Vec<(String, bool)> {
    let deleted = manage(node, request(action::LIST_DELETED, "")).deleted;
    deleted.into_iter().map(|it| (it.name, it.obstacle.is_empty())).collect()
}

fn kept_dirs(node: &Whole) -> Vec<String> {
    let entries = node.on_node(|rt| async move { rt.list_dir(Path::new("/data")).await });
    let names = entries.expect("it exists").into_iter().filter_map(|it| it.name.into_string().ok());
    names.filter(|it| it.ends_with("-delete")).collect()
}

/// All offsets of the group `g`, by topic.
fn offsets(node: &Whole) -> Vec<(String, i64)> {
    wait(node, 1);
    with_client(node, async |client| {
        let group = OffsetFetchRequestGroup { group_id: "g", topics: None, ..Default::default() };
        let request = OffsetFetchRequest { groups: vec![group].into(), ..Default::default() };
        let read = |cur: &mut Cursor<'_>| {
            let response = OffsetFetchResponse::decode(cur, 8).expect("valid");
            let group = response.groups.first().expect("one group");
            assert_eq!(group.error_code, 0);
            let topics = group.topics.iter();
            topics
                .filter_map(|it| {
                    Some((it.name.to_owned(), it.partitions.first()?.committed_offset))
                })
                .collect()
        };
        client.call(ApiKey::OffsetFetch, 8, &request, read).await.expect("a response")
    })
}

fn read(node: &Whole, topic: &'static str, from: i64) -> (ErrorCode, i64, Vec<u8>) {
    with_client(node, async move |client| fetch(client, topic, 0, from, 0).await)
}

/// A node whose topic `t` has the records 1 to 3 in its first partition, of which the group `g` has read one.
fn filled(settings: &[&str]) -> Whole {
    let own = ["log.retention.ms=-1", "offsets.topic.num.partitions=1"];
    let node = Whole::start(1, 2, &[&own, settings].concat());
    with_client(&node, async |client| {
        assert_eq!(client.create("t", 3, &[("max.message.bytes", "500")]).await, ErrorCode::NONE);
        for value in ["a", "b", "c"] {
            assert_eq!(produce(client, "t", 0, &[value]).await.0, ErrorCode::NONE);
        }
        assert_eq!(delete_before(client, 1, 1_000).await, ErrorCode::NONE);
        find_coordinator(client, "g").await;
    });
    wait(&node, 1);
    with_client(&node, async |client| {
        commit_all(client, &[("g", 2)]).await;
        assert_eq!(produce(client, "t", 0, &["only in the journal"]).await.0, ErrorCode::NONE);
    });
    node
}

#[test]
fn a_topic_comes_back_with_its_records_configs_and_offsets_whenever_the_power_fails() {
    for (before, after) in [(false, false), (true, false), (false, true)] {
        let mut node = filled(&[]);
        let records = read(&node, "t", 1);
        delete_now(&node, "t");
        // The deletion is acknowledged before the disk has followed it.
        if before {
            node.crash(Crash::PowerLoss);
            node.boot();
        }
        assert_eq!(read(&node, "t", 1).0, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        assert_eq!((offsets(&node), listed(&node)), (vec![], vec![("t".to_owned(), true)]));
        assert_eq!(undelete(&node, "t", None), "");
        if after {
            node.crash(Crash::PowerLoss);
            node.boot();
        }
        assert_eq!(read(&node, "t", 1), records);
        assert_eq!(read(&node, "t", 0).0, ErrorCode::OFFSET_OUT_OF_RANGE);
        assert_eq!(offsets(&node), [("t".to_owned(), 2)]);
        let written = with_client(&node, async |client| {
            [
                produce(client, "t", 0, &["d"]).await,
                produce(client, "t", 2, &[&"x".repeat(600)]).await,
            ]
        });
        assert_eq!(written, [(ErrorCode::NONE, 4), (ErrorCode::MESSAGE_TOO_LARGE, -1)]);
        assert_eq!((listed(&node), kept_dirs(&node)), (vec![], vec![]));
    }
}

#[test]
fn a_topic_whose_name_is_taken_comes_back_beside_its_successor() {
    let mut node = filled(&[]);
    let records = read(&node, "t", 1);
    delete_now(&node, "t");
    with_client(&node, async |client| {
        assert_eq!(client.create("t", 1, &[]).await, ErrorCode::NONE);
        assert_eq!(produce(client, "t", 0, &["new"]).await, (ErrorCode::NONE, 0));
        commit_all(client, &[("g", 1)]).await;
    });
    assert!(node.stop().iter().all(Result::is_ok));
    node.boot();
    assert!(undelete(&node, "t", None).contains("choose a free name"));
    assert_eq!(undelete(&node, "t", Some("old")), "");
    assert_eq!((read(&node, "old", 1), read(&node, "t", 0).1), (records, 1));
    assert_eq!(offsets(&node), [("old".to_owned(), 2), ("t".to_owned(), 1)]);
    assert!(undelete(&node, "t", Some("twice")).contains("no deleted topic t is kept"));
}

#[test]
fn the_files_go_after_a_purge_and_at_the_end_of_the_grace_period() {
    for is_purged in [true, false] {
        let node = filled(&["odradek.tier.delete.grace.ms=10000"]);
        delete_now(&node, "t");
        wait(&node, 3);
        assert_eq!(kept_dirs(&node).len(), 3);
        if is_purged {
            assert_eq!(trouble(&manage(&node, request(action::PURGE, "t"))), "");
        }
        wait(&node, if is_purged { 3 } else { 10 });
        assert_eq!((listed(&node), kept_dirs(&node)), (vec![], vec![]));
        assert!(undelete(&node, "t", None).contains("no deleted topic t is kept"));
    }
}

#[test]
fn a_replica_that_was_offline_or_fails_at_the_deletion_comes_back_only_with_keep_gaps() {
    for is_offline in [true, false] {
        let mut node = filled(&[]);
        let records = read(&node, "t", 1);
        match is_offline {
            true => take_first_partition_offline(&mut node),
            false => {
                let note = Path::new("/data/t-0/moved.odradek.tmp");
                node.world.fail_next(node.node, note, DiskOp::Write, libc::EIO);
            }
        }
        delete_now(&node, "t");
        wait(&node, 3);
        assert_eq!((listed(&node), kept_dirs(&node).len()), (vec![("t".to_owned(), false)], 3));
        assert!(undelete(&node, "t", None).contains("--keep-gaps brings back the rest"));
        let problems = undelete_with_gaps(&node);
        assert!(problems.contains("t-0 completely, so it has only the records of"), "{problems}");
        assert_eq!(read(&node, "t", 1), records);
        assert_eq!(read(&node, "t", 0).0, ErrorCode::OFFSET_OUT_OF_RANGE);
        assert_eq!((listed(&node), kept_dirs(&node)), (vec![], vec![]));
    }
}

#[test]
fn retention_does_not_overtake_a_group_that_was_set_back() {
    let mut node = filled(&["log.retention.ms=120000", "log.retention.check.interval.ms=60000"]);
    let records = read(&node, "t", 1);
    take_first_partition_offline(&mut node);
    delete_now(&node, "t");
    wait(&node, 3);
    assert!(undelete_with_gaps(&node).contains("t-0 completely"));
    wait(&node, 300);
    assert_eq!((offsets(&node), read(&node, "t", 1)), (vec![("t".to_owned(), 1)], records));
}

#[test]
fn a_purge_and_the_expiry_reach_a_replica_that_was_offline() {
    for is_purged in [true, false] {
        let mut node = filled(&["odradek.tier.delete.grace.ms=10000"]);
        take_first_partition_offline(&mut node);
        delete_now(&node, "t");
        wait(&node, 3);
        assert_eq!(kept_dirs(&node).len(), 3);
        if is_purged {
            assert_eq!(trouble(&manage(&node, request(action::PURGE, "t"))), "");
        }
        wait(&node, if is_purged { 3 } else { 10 });
        assert_eq!(kept_dirs(&node), [""; 0]);
    }
}

#[test]
fn keep_gaps_brings_back_the_other_partitions_and_begins_a_lost_one_empty() {
    let node = filled(&[]);
    let second = async |client: &mut Client| produce(client, "t", 1, &["x"]).await;
    assert_eq!(with_client(&node, second), (ErrorCode::NONE, 0));
    delete_now(&node, "t");
    lose_first_partition(&node);
    let problems = undelete_with_gaps(&node);
    assert!(problems.contains("t-0 completely, so it begins empty"), "{problems}");
    assert_eq!(with_client(&node, second), (ErrorCode::NONE, 1));
    let first = with_client(&node, async |client| produce(client, "t", 0, &["x"]).await);
    assert_eq!((first, listed(&node)), ((ErrorCode::NONE, 0), vec![]));
    // At its old offset, the group would skip that record.
    assert_eq!(offsets(&node), [("t".to_owned(), 0)]);
}

/// A member joins the group that is named after `topic` with the epoch 0, and leaves it with -1.
fn heartbeat(node: &Whole, topic: &'static str, member_epoch: i32) {
    let code = with_client(node, async move |client| {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: topic,
            member_id: "m",
            member_epoch,
            subscribed_topic_names: Some(vec![topic].into()),
            rebalance_timeout_ms: 5_000,
            topic_partitions: Some(Vec::new().into()),
            ..Default::default()
        };
        let read = |cur: &mut Cursor<'_>| {
            ConsumerGroupHeartbeatResponse::decode(cur, 1).expect("valid").error_code
        };
        client.call(ApiKey::ConsumerGroupHeartbeat, 1, &request, read).await
    });
    assert_eq!(code, Some(0));
}

#[test]
fn a_shorter_partition_does_not_come_back_under_a_running_consumer() {
    let node = filled(&[]);
    ["t", "other"].into_iter().for_each(|it| heartbeat(&node, it, 0));
    delete_now(&node, "t");
    // A whole topic has every position that a consumer can have.
    assert_eq!(undelete(&node, "t", None), "");
    delete_now(&node, "t");
    lose_first_partition(&node);
    let rejection = undelete_with_gaps(&node);
    assert!(rejection.ends_with("Their groups: t"), "{rejection}");
    assert_eq!(read(&node, "t", 0).0, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    let (keeps_gaps, is_dry_run, new_name) = (true, true, Some("u".to_owned()));
    let renamed =
        ManageTierRequest { keeps_gaps, is_dry_run, new_name, ..request(action::UNDELETE, "t") };
    assert!(manage(&node, renamed).summary.starts_with("Would bring back"));
    heartbeat(&node, "t", -1);
    assert!(undelete_with_gaps(&node).contains("t-0 completely, so it begins empty"));
}

#[test]
fn a_topic_does_not_come_back_under_a_consumer_of_its_successor() {
    let node = filled(&[]);
    delete_now(&node, "t");
    let source = manage(&node, request(action::LIST_DELETED, "")).deleted[0].topic_id.to_string();
    assert_eq!(with_client(&node, async |it| it.create("t", 1, &[]).await), ErrorCode::NONE);
    heartbeat(&node, "t", 0);
    wait(&node, 1);
    delete_now(&node, "t");
    let first = ManageTierRequest { source, ..request(action::UNDELETE, "t") };
    let rejection = trouble(&manage(&node, first.clone()));
    assert!(rejection.ends_with("Their groups: t"), "{rejection}");
    heartbeat(&node, "t", -1);
    assert_eq!(trouble(&manage(&node, first)), "");
    assert_eq!(offsets(&node), [("t".to_owned(), 2)]);
}

#[test]
fn a_start_on_a_disk_that_was_filled_meanwhile_removes_deleted_topics() {
    let mut node = filled(&["odradek.journal.bytes=0"]);
    delete_now(&node, "t");
    wait(&node, 2);
    let space =
        node.on_node(|rt| async move { rt.space(Path::new("/data")).await }).expect("known");
    node.crash(Crash::Kill);
    let used = space.total_bytes - space.free_bytes;
    node.world.set_disk(node.node, Path::new("/data"), |it| it.total_bytes = used);
    node.boot();
    wait(&node, 2);
    assert_eq!(kept_dirs(&node), [""; 0]);
}

#[test]
fn keep_gaps_begins_a_partition_empty_whose_replica_has_no_segment() {
    let node = filled(&[]);
    delete_now(&node, "t");
    wait(&node, 1);
    let dir = kept_dirs(&node).into_iter().find(|it| it.starts_with("t-0")).expect("it is kept");
    let path = Path::new("/data").join(dir).join("00000000000000000000.log");
    node.on_node(|rt| async move { rt.remove_file(&path).await }).expect("it exists");
    assert!(undelete_with_gaps(&node).contains("t-0 completely, so it begins empty"));
    let first = with_client(&node, async |client| produce(client, "t", 0, &["x"]).await);
    assert_eq!(first, (ErrorCode::NONE, 0));
}

#[test]
fn a_restart_on_a_nearly_full_disk_removes_no_replica_that_an_undeleted_topic_needs() {
    let mut node = filled(&["odradek.journal.bytes=0"]);
    let records = read(&node, "t", 1);
    delete_now(&node, "t");
    wait(&node, 1);
    let obstacle = obstruct_first_partition(&node);
    assert!(undelete(&node, "t", None).contains("not finished"));
    let ballast = obstacle.with_file_name("ballast");
    node.on_node(|rt| async move { rt.replace_file(&ballast, &vec![1; 4 << 20]).await })
        .expect("it is written");
    let space =
        node.on_node(|rt| async move { rt.space(Path::new("/data")).await }).expect("known");
    let total = (space.total_bytes - space.free_bytes) / 19 * 20;
    node.world.set_disk(node.node, Path::new("/data"), |it| it.total_bytes = total);
    node.crash(Crash::Kill);
    node.boot();
    wait(&node, 15);
    node.on_node(|rt| async move { rt.remove_dir_all(&obstacle).await }).expect("it is still kept");
    node.crash(Crash::Kill);
    node.boot();
    assert_eq!(read(&node, "t", 1), records);
}

#[test]
fn an_undelete_ends_only_when_the_groups_have_their_offsets() {
    let mut node = filled(&["log.retention.ms=600000"]);
    delete_now(&node, "t");
    wait(&node, 1);
    let path = Path::new("/data/__consumer_offsets-0/partition.metadata");
    let restart_with = |node: &mut Whole, text: Vec<u8>| {
        node.on_node(|rt| async move { rt.replace_file(path, &text).await })
            .expect("it is written");
        assert!(node.stop().iter().all(Result::is_ok));
        node.boot();
    };
    let intact =
        node.on_node(|rt| async move { rt.read_file(path, 100).await }).expect("it exists");
    restart_with(&mut node, b"version: 9\n".to_vec());
    let unlimited = ManageTierRequest { keeps_everything: true, ..request(action::UNDELETE, "t") };
    let unfinished = trouble(&manage(&node, unlimited));
    // The repetition no longer knows this.
    assert!(unfinished.contains("it had retention.ms=600000"), "{unfinished}");
    assert!(unfinished.contains("groups do not have their offsets yet"), "{unfinished}");
    assert_eq!(read(&node, "t", 1).0, ErrorCode::NONE);
    assert_eq!(with_client(&node, async |it| delete(it, "t").await), ErrorCode::POLICY_VIOLATION);
    restart_with(&mut node, intact.to_vec());
    assert_eq!(undelete(&node, "t", None), "");
    assert_eq!(offsets(&node), [("t".to_owned(), 2)]);
}

#[test]
fn a_purge_gives_up_an_undelete_that_cannot_finish() {
    let node = filled(&[]);
    delete_now(&node, "t");
    wait(&node, 1);
    obstruct_first_partition(&node);
    assert!(undelete(&node, "t", None).contains("not finished"));
    assert_eq!(with_client(&node, async |it| delete(it, "t").await), ErrorCode::POLICY_VIOLATION);
    let purged = manage(&node, request(action::PURGE, "t"));
    assert!(purged.summary.starts_with("Gave up the rest"), "{purged:?}");
    assert!(trouble(&purged).contains("may stay open"), "{purged:?}");
    assert_eq!(listed(&node), []);
    delete_now(&node, "t");
}

#[test]
fn a_partition_in_a_failed_log_directory_is_not_given_up() {
    let mut node = super::dir_moves::two(1);
    let write_both = async |client: &mut Client| {
        [produce(client, "t", 0, &["d"]).await, produce(client, "t", 1, &["d"]).await]
    };
    node.world.kill_disk(node.node, Path::new("/b"));
    let failed = with_client(&node, write_both).iter().position(|it| !it.0.is_ok());
    let failed = failed.expect("each directory has a partition");
    wait(&node, 5);
    delete_now(&node, "t");
    let rejection = undelete_with_gaps(&node);
    assert!(rejection.contains("in an offline log directory of broker"), "{rejection}");
    node.crash(Crash::Kill);
    node.world.revive_disk(node.node, Path::new("/b"));
    node.boot();
    assert_eq!(undelete(&node, "t", None), "");
    // Three records were acknowledged, and the write that failed may have reached the disk too.
    let (code, offset) = with_client(&node, write_both)[failed];
    assert!(code.is_ok() && (3..=4).contains(&offset), "{code} at {offset}");
}

#[test]
fn a_lost_partition_of_a_tiered_topic_keeps_its_uploaded_records() {
    let node = tier::start(&[]);
    tier::create(&node, "t", ("local.retention.bytes", "1"));
    tier::fill(&node, "t", 3, 0);
    let oldest = || with_client(&node, async |it| fetch(it, "t", 0, 0, 1_000).await);
    let records = oldest().2;
    delete_now(&node, "t");
    lose_first_partition(&node);
    let problems = undelete_with_gaps(&node);
    assert!(problems.contains("has only its uploaded records"), "{problems}");
    wait(&node, 40);
    let (code, end, found) = oldest();
    assert_eq!((code, end), (ErrorCode::NONE, 2));
    assert!(found == records && records.len() > 20_000);
}

#[test]
fn the_oldest_deletion_gives_way_before_a_write_is_rejected() {
    let lines = Lines::of("has removed the deleted topic");
    let _capture = tracing::subscriber::set_default(lines.clone());
    let node = Whole::start(1, 1, &["log.retention.ms=-1", "odradek.journal.bytes=0"]);
    let fill = |topic: &'static str, megabytes| {
        node.run(|rt, addr| async move {
            let (mut client, value) = (Client::connect(&rt, addr).await, "x".repeat(1_000_000));
            assert_eq!(client.create(topic, 1, &[]).await, ErrorCode::NONE);
            for _ in 0..megabytes {
                assert_eq!(produce(&mut client, topic, 0, &[&value]).await.0, ErrorCode::NONE);
                rt.sleep(std::time::Duration::from_millis(100)).await;
            }
        });
    };
    for topic in ["older", "newer"] {
        fill(topic, 8);
        wait(&node, 2);
        delete_now(&node, topic);
    }
    let space =
        node.on_node(|rt| async move { rt.space(Path::new("/data")).await }).expect("known");
    let used = space.total_bytes - space.free_bytes;
    let total = (used + 2_000_000) / 9 * 10;
    node.world.set_disk(node.node, Path::new("/data"), |it| it.total_bytes = total);
    wait(&node, 2);
    assert_eq!(lines.take(), [""; 0]);
    fill("live", 3);
    assert_eq!(listed(&node), [("older".to_owned(), false), ("newer".to_owned(), true)]);
    assert!(undelete(&node, "older", None).contains("no broker that was in sync still has"));
    assert_matches!(&lines.take()[..], [only] if only.contains("topic older"));
    // Together with both deleted topics, this would not fit.
    fill("more", usize::try_from((total - used) / 1_000_000).expect("few"));
}

#[test]
fn a_small_topic_stays_on_a_disk_that_is_nearly_full_anyway() {
    let node = filled(&["odradek.journal.bytes=0"]);
    let space =
        node.on_node(|rt| async move { rt.space(Path::new("/data")).await }).expect("known");
    let total = (space.total_bytes - space.free_bytes) / 91 * 100;
    node.world.set_disk(node.node, Path::new("/data"), |it| it.total_bytes = total);
    delete_now(&node, "t");
    wait(&node, 3);
    assert_eq!(undelete(&node, "t", None), "");
}

#[test]
fn a_transaction_that_was_open_at_the_deletion_is_aborted_and_reported() {
    let node = filled(&["transaction.state.log.num.partitions=1"]);
    with_client(&node, async |client| {
        let producer = transactions::init(client, "clerk").await;
        assert_eq!(
            transactions::write(client, 12, "clerk", producer, 0, &[0]).await,
            [ErrorCode::NONE]
        );
    });
    delete_now(&node, "t");
    assert!(undelete(&node, "t", None).contains("from offset 4 on was open at the deletion"));
    assert_eq!(with_client(&node, async |it| transactions::stable_from(it, 0, 1).await), (6, 6, 1));
}

#[test]
fn a_copy_that_has_lost_its_end_does_not_come_back_silently() {
    let node = filled(&[]);
    delete_now(&node, "t");
    wait(&node, 1);
    let dir = kept_dirs(&node).into_iter().find(|it| it.starts_with("t-0")).expect("it is kept");
    node.on_node(|rt| async move {
        let path = Path::new("/data").join(dir).join("00000000000000000000.log");
        let file = rt.open(&path, engine::rt::OpenMode::ReadWrite).await.expect("it exists");
        file.truncate(2 * super::batch(&["a"]).len() as u64).await.expect("it works");
    });
    assert!(undelete(&node, "t", None).contains("had reached offset 4"));
}

#[test]
fn a_tiered_topic_comes_back_with_its_remote_segments_and_its_local_tail() {
    let node = tier::start(&[]);
    tier::create(&node, "t", ("local.retention.bytes", "1"));
    tier::fill(&node, "t", 3, 0);
    let all = |topic| {
        let at =
            |offset| with_client(&node, async move |it| fetch(it, topic, 0, offset, 1_000).await);
        [0, 1, 2].map(at)
    };
    let records = all("t");
    assert!(records.iter().all(|it| it.2.len() > 20_000));
    delete_now(&node, "t");
    assert_eq!(undelete(&node, "t", Some("back")), "");
    assert_eq!(listed(&node), []);
    wait(&node, 40);
    assert_eq!((tier::logs(&node, "t").len(), tier::logs(&node, "back").len()), (0, 2));
    assert_eq!(trouble(&manage(&node, request(action::PURGE, "t"))), "");
    assert!(all("back") == records);
    tier::fill(&node, "back", 1, 0);
    assert_eq!(tier::logs(&node, "back").len(), 3);
}

#[test]
fn no_client_deletes_a_protected_topic_or_one_of_the_brokers() {
    with_client(&filled(&[]), async |client| {
        let protected = [("odradek.deletion.protection", "true")];
        assert_eq!(client.create("p", 1, &protected).await, ErrorCode::NONE);
        for topic in ["p", "__consumer_offsets"] {
            assert_eq!(delete(client, topic).await, ErrorCode::POLICY_VIOLATION);
        }
    });
}
