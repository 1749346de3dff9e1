//! Tests of partitions that are missing or exist twice, and of how a shutdown handles them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use engine::ids::{CoreId, PartitionId};
use engine::rt::Rt;
use engine::rt::sim::{Crash, DiskOptions};
use lean::SortedMap;
use net_broker::broker::checkpoint_files;
use net_core::calls::broker::{Change, DeletePartitions, Removal};
use net_core::calls::node::ClosePartitions;
use net_core::core::Layer;
use replication::image::Delta;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::delete_topics::{DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse};
use wire::msg::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use wire::msg::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicRequest,
};
use wire::msg::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use wire::primitives::Uuid;

use super::produce;
use crate::testing::{Client, Lines, Whole};

/// Runs `change` on the disk of a node that stopped.
fn on_disk<T: 'static, F: Future<Output = std::io::Result<T>> + 'static>(
    node: &Whole,
    change: impl FnOnce(Rt) -> F,
) -> T {
    let task = change(node.world.rt(node.node, CoreId(0)));
    let changed = node.world.block_on(Duration::from_secs(60), task);
    changed.expect("in time").expect("the disk is well")
}

/// For each partition of `t`, whether it accepts records. Fails if one has been recreated empty.
fn producible(node: &Whole, partitions: i32) -> Vec<bool> {
    node.run(move |rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        let mut taken = Vec::new();
        for partition in 0..partitions {
            let (code, base) = produce(&mut client, "t", partition, &["x"]).await;
            assert!([ErrorCode::NONE, ErrorCode::KAFKA_STORAGE_ERROR].contains(&code), "{code}");
            assert!(code != ErrorCode::NONE || base > 0, "it came back empty");
            taken.push(code == ErrorCode::NONE);
        }
        taken
    })
}

/// A node that has records in every partition of `t` and stopped.
fn filled(partitions: i32, settings: &[&str]) -> Whole {
    let mut node = Whole::start(7, 2, settings);
    node.run(move |rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        assert_eq!(client.create("t", partitions, &[]).await, ErrorCode::NONE);
        for partition in 0..partitions {
            assert_eq!(produce(&mut client, "t", partition, &["a"]).await.0, ErrorCode::NONE);
        }
    });
    node.stop();
    node
}

#[test]
fn a_partition_whose_directory_is_gone_stays_offline_and_returns_with_it() {
    let mut node = filled(3, &[]);
    let (there, away) = (Path::new("/data/t-1"), Path::new("/away"));
    on_disk(&node, async move |rt| rt.rename(there, away).await);
    for _ in 0..2 {
        node.boot();
        assert_eq!(producible(&node, 3), [true, false, true]);
        node.stop();
        let sealed = Path::new("/data/.kafka_cleanshutdown");
        assert!(!on_disk(&node, async move |rt| rt.exists(sealed).await), "t-1 was not closed");
    }
    on_disk(&node, async move |rt| rt.rename(away, there).await);
    node.boot();
    assert_eq!(producible(&node, 3), [true, true, true]);
}

#[test]
fn a_partition_of_several_directories_is_not_made_anew_in_another() {
    let mut node = filled(4, &["log.dirs=/a,/b"]);
    let lost = on_disk(&node, async |rt| {
        for partition in 0..4 {
            let path = format!("/b/t-{partition}");
            if rt.exists(Path::new(&path)).await? {
                rt.remove_dir_all(Path::new(&path)).await?;
                return Ok(partition);
            }
        }
        panic!("some are there");
    });
    node.boot();
    let taken: Vec<bool> = (0..4).map(|partition| partition != lost).collect();
    assert_eq!(producible(&node, 4), taken);
}

#[test]
fn partitions_of_a_log_directory_that_is_gone_wait_for_it() {
    let mut node = filled(6, &["log.dirs=/a,/b"]);
    let held = on_disk(&node, async |rt| {
        let mut held = Vec::new();
        for partition in 0..6 {
            held.push(rt.exists(Path::new(&format!("/a/t-{partition}"))).await?);
        }
        rt.rename(Path::new("/b"), Path::new("/away")).await?;
        Ok(held)
    });
    assert!(held.contains(&true) && held.contains(&false), "{held:?}");
    for _ in 0..2 {
        // The log directory is now empty, as if its disk were replaced or unmounted. The node
        // treats it as new.
        node.boot();
        assert_eq!(producible(&node, 6), held);
        node.stop();
    }
    on_disk(&node, async |rt| {
        rt.remove_dir_all(Path::new("/b")).await?;
        rt.rename(Path::new("/away"), Path::new("/b")).await
    });
    node.boot();
    assert_eq!(producible(&node, 6), [true; 6]);
}

#[test]
fn a_partition_that_exists_twice_is_rejected() {
    let mut node = filled(2, &["log.dirs=/a,/b"]);
    on_disk(&node, async |rt| {
        for root in ["/a", "/b"] {
            rt.create_dir_all(&Path::new(root).join("t-0")).await?;
        }
        Ok(())
    });
    node.boot();
    assert_eq!(producible(&node, 2), [false, true]);
}

fn rename(node: &Whole, from: &str, to: &str) {
    let (from, to) = (PathBuf::from(from), PathBuf::from(to));
    on_disk(node, async move |rt| rt.rename(&from, &to).await);
}

/// The offset that a new record gets in partition 0.
fn append(node: &Whole) -> i64 {
    node.run(async |rt, addr| {
        produce(&mut Client::connect(&rt, addr).await, "t", 0, &["x"]).await.1
    })
}

/// A stopped node with two log directories, the path of its only partition, and that path in the other directory.
fn in_one_of_two() -> (Whole, &'static str, &'static str) {
    let node = filled(1, &["log.dirs=/a,/b", "odradek.journal.bytes=4194304"]);
    match on_disk(&node, async |rt| rt.exists(Path::new("/a/t-0")).await) {
        true => (node, "/a/t-0", "/b/t-0"),
        false => (node, "/b/t-0", "/a/t-0"),
    }
}

/// Starts the node, and cuts its power when the partition ends at offset 20, partly in the journal alone.
fn crash_with_journalled_records(node: &mut Whole) {
    node.boot();
    node.world.run_for(Duration::from_secs(1));
    (1..20).for_each(|offset| assert_eq!(append(node), offset));
    node.crash(Crash::PowerLoss);
}

#[test]
fn a_partition_that_is_moved_by_hand_after_a_crash_gets_its_records_from_the_journal() {
    let (mut node, here, there) = in_one_of_two();
    crash_with_journalled_records(&mut node);
    rename(&node, here, there);
    let kept = Lines::of("failed to replay the commit journal");
    tracing::subscriber::with_default(kept.clone(), || node.boot());
    assert_eq!((kept.take().len(), append(&node)), (1, 20));
}

#[test]
fn a_partition_that_is_moved_back_after_a_crash_gets_them_too() {
    let (mut node, here, there) = in_one_of_two();
    rename(&node, here, there);
    crash_with_journalled_records(&mut node);
    rename(&node, there, here);
    node.boot();
    assert_eq!(append(&node), 20);
}

#[test]
fn an_older_copy_in_another_directory_does_not_use_up_the_journal() {
    let (mut node, here, there) = in_one_of_two();
    crash_with_journalled_records(&mut node);
    rename(&node, here, "/away");
    on_disk(&node, async move |rt| {
        rt.create_dir_all(Path::new(there)).await?;
        rt.replace_file(&Path::new(there).join("00000000000000000000.log"), b"").await
    });
    node.boot();
    assert_eq!(producible(&node, 1), [false]);
    node.stop();
    rename(&node, there, "/older");
    rename(&node, "/away", here);
    node.boot();
    assert_eq!(append(&node), 20);
}

#[test]
fn a_segment_that_is_put_back_gets_its_records_from_the_journal() {
    let (mut node, here, _) = in_one_of_two();
    crash_with_journalled_records(&mut node);
    let segment = format!("{here}/00000000000000000000.log");
    rename(&node, &segment, "/away");
    for _ in 0..2 {
        node.boot();
        assert_eq!(producible(&node, 1), [false]);
        node.stop();
    }
    rename(&node, "/away", &segment);
    node.boot();
    assert_eq!(append(&node), 20);
}

#[test]
fn a_shorter_copy_in_another_directory_is_reported() {
    let (mut node, here, there) = in_one_of_two();
    on_disk(&node, async move |rt| rt.create_dir_all(Path::new(there)).await);
    // A start with both copies must not make the controller forget which one was served.
    node.boot();
    node.stop();
    rename(&node, here, "/away");
    let lost = Lines::of("records are lost: the log ends at offset 0 and had reached 1");
    tracing::subscriber::with_default(lost.clone(), || node.boot());
    assert_eq!(lost.take().len(), 1);
}

fn leave_earlier_topic(node: &Whole, there: &'static str) {
    on_disk(node, async move |rt| {
        rt.create_dir_all(Path::new(there)).await?;
        let id = format!("version: 0\ntopic_id: {}", Uuid([7; 16]));
        rt.replace_file(&Path::new(there).join("partition.metadata"), id.as_bytes()).await
    });
}

fn copy(node: &Whole, here: &'static str, there: &'static str) {
    on_disk(node, async move |rt| {
        rt.create_dir_all(Path::new(there)).await?;
        for file in rt.list_dir(Path::new(here)).await? {
            let bytes = rt.read_file(&Path::new(here).join(&file.name), 1 << 30).await?;
            rt.replace_file(&Path::new(there).join(&file.name), &bytes).await?;
        }
        Ok(())
    });
}

#[test]
fn a_second_copy_of_an_earlier_topic_is_set_aside() {
    let (mut node, _, there) = in_one_of_two();
    leave_earlier_topic(&node, there);
    node.boot();
    assert_eq!(append(&node), 1);
}

#[test]
fn an_earlier_topic_does_not_stand_in_for_a_replica_whose_directory_is_missing() {
    let (mut node, here, there) = in_one_of_two();
    leave_earlier_topic(&node, there);
    rename(&node, here, "/away");
    node.boot();
    assert_eq!(producible(&node, 1), [false]);
    node.stop();
    rename(&node, "/away", here);
    node.boot();
    assert_eq!(append(&node), 1);
}

#[test]
fn either_of_two_copies_gets_the_records_from_the_journal() {
    for keeps_first in [true, false] {
        let (mut node, here, there) = in_one_of_two();
        crash_with_journalled_records(&mut node);
        copy(&node, here, there);
        for _ in 0..2 {
            node.boot();
            assert_eq!(producible(&node, 1), [false]);
            node.stop();
        }
        rename(&node, if keeps_first { there } else { here }, "/away");
        node.boot();
        assert_eq!(append(&node), 20);
    }
}

#[test]
fn deleting_a_topic_deletes_both_of_its_copies() {
    let (mut node, here, there) = in_one_of_two();
    copy(&node, here, there);
    node.boot();
    assert_eq!(producible(&node, 1), [false]);
    create_again(&node);
    let exists =
        |path: &'static str| on_disk(&node, async move |rt| rt.exists(Path::new(path)).await);
    assert_ne!(exists(here), exists(there));
}

#[test]
fn a_topic_that_is_deleted_while_it_is_offline_is_not_in_the_way_of_the_next() {
    let mut node = filled(1, &[]);
    let log = Path::new("/data/t-0/00000000000000000000.log");
    on_disk(&node, async move |rt| rt.remove_file(log).await);
    node.boot();
    assert_eq!(producible(&node, 1), [false]);
    create_again(&node);
}

/// Deletes `t`, creates it again, and writes its first record.
fn create_again(node: &Whole) {
    node.run(move |rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        let topic = DeleteTopicState { name: Some("t"), topic_id: Uuid::ZERO };
        let request = DeleteTopicsRequest {
            topics: vec![topic].into(),
            timeout_ms: 5_000,
            ..DeleteTopicsRequest::default()
        };
        let deleted = client.call(ApiKey::DeleteTopics, 6, &request, |cur| {
            let response = DeleteTopicsResponse::decode(cur, 6).expect("a response");
            ErrorCode(response.responses.first().expect("one topic").error_code)
        });
        assert_eq!(deleted.await.expect("a response"), ErrorCode::NONE);
        assert_eq!(client.create("t", 1, &[]).await, ErrorCode::NONE);
        assert_eq!(produce(&mut client, "t", 0, &["x"]).await, (ErrorCode::NONE, 0));
    });
}

#[test]
fn a_shutdown_is_clean_although_a_closed_partition_leaves_the_node() {
    let mut node = Whole::new(7, 1, &[]);
    let sealed = node.probe(async |core| {
        // The client has ended by then.
        core.rt.sleep(Duration::from_secs(10)).await;
        let published = core.published();
        let topic = Arc::clone(published.image.topics().named("t").expect("it was created"));
        let left = vec![(topic, PartitionId(0))];
        let change = Change {
            published,
            delta: Delta::default(),
            has_new_defaults: false,
            placed: Vec::new(),
            left,
        };
        assert_eq!(core.call(CoreId(0), ClosePartitions).await, Ok(Vec::new()));
        assert_eq!(
            core.broker.call(CoreId(0), DeletePartitions(Arc::new(change), Removal::Delete)).await,
            Ok(())
        );
        checkpoint_files::seal(&core.broker, 0).await
    });
    node.boot();
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        assert_eq!(client.create("t", 1, &[]).await, ErrorCode::NONE);
        assert_eq!(outcomes(&mut client, 1).await, [ErrorCode::NONE]);
    });
    assert_eq!(node.taken(&sealed), Ok(()));
}

/// The result of producing a record to each partition of `t`.
async fn outcomes(client: &mut Client, partitions: i32) -> Vec<ErrorCode> {
    let mut outcome = Vec::new();
    for partition in 0..partitions {
        outcome.push(produce(client, "t", partition, &["x"]).await.0);
    }
    outcome
}

/// Error code and number of partitions of every log directory.
async fn directories(client: &mut Client) -> Vec<(String, ErrorCode, usize)> {
    let request = DescribeLogDirsRequest { topics: None, with_damage: false };
    let requested = client.call(ApiKey::DescribeLogDirs, 4, &request, |cur| {
        let response = DescribeLogDirsResponse::decode(cur, 4).expect("a response");
        let outcome = response.results.iter().map(|dir| {
            let partitions = dir.topics.iter().map(|topic| topic.partitions.iter().count()).sum();
            (dir.log_dir.to_owned(), ErrorCode(dir.error_code), partitions)
        });
        outcome.collect()
    });
    requested.await.expect("a response")
}

/// For each partition of `t`, whether its only replica is offline.
pub(super) async fn offline_partitions(client: &mut Client) -> Vec<bool> {
    let topic = MetadataRequestTopic { name: Some("t"), ..MetadataRequestTopic::default() };
    let request = MetadataRequest { topics: Some(vec![topic].into()), ..Default::default() };
    let requested = client.call(ApiKey::Metadata, 12, &request, |cur| {
        let response = MetadataResponse::decode(cur, 12).expect("a response");
        let topic = response.topics.first().expect("one topic");
        let partitions = topic.partitions.iter();
        let offline = partitions.map(|it| (it.partition_index, !it.offline_replicas.is_empty()));
        offline.collect::<SortedMap<_, _>>()
    });
    let outcome = requested.await.expect("a response");
    let topics = DescribeTopicPartitionsRequest {
        topics: vec![TopicRequest { name: "t" }].into(),
        response_partition_limit: 100,
        cursor: None,
    };
    let requested = client.call(ApiKey::DescribeTopicPartitions, 0, &topics, |cur| {
        let response = DescribeTopicPartitionsResponse::decode(cur, 0).expect("a response");
        let topic = response.topics.first().expect("one topic");
        let partitions = topic.partitions.iter();
        let offline = partitions.map(|it| (it.partition_index, !it.offline_replicas.is_empty()));
        offline.collect::<SortedMap<_, _>>()
    });
    assert_eq!(requested.await.expect("a response"), outcome);
    outcome.into_values().collect()
}

#[test]
fn a_log_directory_that_fails_takes_nothing_with_it() {
    for seed in 0..4 {
        let mut node = Whole::new(seed, 2, &["log.dirs=/a,/b"]);
        node.world.add_disk(node.node, Path::new("/b"), DiskOptions::default());
        node.boot();
        node.run(|rt, addr| async move {
            let mut client = Client::connect(&rt, addr).await;
            assert_eq!(client.create("t", 6, &[]).await, ErrorCode::NONE);
            assert_eq!(outcomes(&mut client, 6).await, [ErrorCode::NONE; 6]);
        });
        let there = |root: &'static str| {
            on_disk(&node, async move |rt| {
                let mut there = Vec::new();
                for partition in 0..6 {
                    there.push(rt.exists(Path::new(&format!("{root}/t-{partition}"))).await?);
                }
                Ok(there)
            })
        };
        let on_b = there("/b");
        assert!(on_b.contains(&true) && on_b.contains(&false), "{on_b:?}");

        node.world.kill_disk(node.node, Path::new("/b"));
        let result: Vec<ErrorCode> = on_b
            .iter()
            .map(|on_b| if *on_b { ErrorCode::KAFKA_STORAGE_ERROR } else { ErrorCode::NONE })
            .collect();
        node.run(|rt, addr| async move {
            let mut client = Client::connect(&rt, addr).await;
            assert_eq!(outcomes(&mut client, 6).await, result, "the logs have failed");
            rt.sleep(Duration::from_secs(5)).await;
            assert_eq!(outcomes(&mut client, 6).await, result, "the directory has failed");
            let kept = result.iter().filter(|code| **code == ErrorCode::NONE).count();
            let described = directories(&mut client).await;
            assert_eq!(described[0], ("/a".to_owned(), ErrorCode::NONE, kept));
            assert_eq!(described[1], ("/b".to_owned(), ErrorCode::KAFKA_STORAGE_ERROR, 0));
            let offline: Vec<bool> = result.iter().map(|code| *code != ErrorCode::NONE).collect();
            assert_eq!(offline_partitions(&mut client).await, offline);
            // New partitions go to a disk that works.
            assert_eq!(client.create("u", 4, &[]).await, ErrorCode::NONE);
            for partition in 0..4 {
                assert_eq!(produce(&mut client, "u", partition, &["x"]).await.0, ErrorCode::NONE);
            }
        });
        for outcome in node.stop() {
            outcome.expect("stops in order");
        }
        node.world.revive_disk(node.node, Path::new("/b"));
        node.boot();
        assert_eq!(producible(&node, 6), [true; 6], "seed {seed}");
    }
}
