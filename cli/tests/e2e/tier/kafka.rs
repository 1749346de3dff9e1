//! A cluster of Odradek and of Apache Kafka with Aiven's plug-in, on one directory. Both get the same
//! settings. The leader moves between them, and each reads and joins from the other's segments.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rdkafka::admin::{NewTopic, TopicReplication};
use rdkafka::consumer::Consumer as _;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::topic_partition_list::Offset;

use super::replay::offset_at;
use super::{PROMPT, TIERED, assert_records, borrowed, fill, local_segments, odradek, time_at};
use crate::support::broker::{Broker, free_port, home};
use crate::support::client::{self, LIMIT};
use crate::support::eventually;
use crate::support::fetched::fetched;
use crate::support::java::{Java, maven};
use crate::support::kafka::Kafka;
use crate::support::needs::is_slow_run;

const TOPIC: &str = "history";

/// The directory with the plug-in's jars.
fn plugin() -> PathBuf {
    let dependency = |name: &str| {
        format!(
            "<dependency><groupId>io.aiven</groupId><version>1.0.0</version>\
             <artifactId>tiered-storage-for-apache-kafka-{name}</artifactId></dependency>"
        )
    };
    let steps = |folder: &Path| {
        let pom = format!(
            "<project><modelVersion>4.0.0</modelVersion><groupId>odradek</groupId>\
             <artifactId>plugin</artifactId><version>1</version>\
             <dependencies>{}{}</dependencies></project>",
            dependency("core"),
            dependency("storage-filesystem")
        );
        fs::write(folder.join("pom.xml"), pom).expect("a writable target directory");
        vec![maven(folder)]
    };
    fetched("aiven-plugin-1.0.0", steps).join("libs")
}

fn plugin_settings(bucket: &Path) -> Vec<String> {
    let fixed = [
        "remote.log.storage.system.enable=true",
        "remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager",
        "rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage",
        "rsm.config.chunk.size=262144",
        "remote.log.metadata.manager.listener.name=PLAINTEXT",
        "rlmm.config.remote.log.metadata.topic.replication.factor=2",
        "rlmm.config.remote.log.metadata.topic.min.isr=1",
        "remote.log.manager.task.interval.ms=300",
        "log.initial.task.delay.ms=300",
    ];
    let mut settings: Vec<_> = fixed.iter().chain(&PROMPT).map(|it| (*it).to_owned()).collect();
    settings.push(format!("remote.log.storage.manager.class.path={}/*", plugin().display()));
    settings.push(format!("rsm.config.storage.root={}", bucket.display()));
    settings
}

/// Gives the topic's first partition these replicas, and the first as its leader.
fn move_to(java: &Java, address: &str, folder: &Path, topic: &str, replicas: &[i32]) {
    let plan = folder.join("plan.json");
    let partition = format!(r#"{{"topic":"{topic}","partition":0,"replicas":{replicas:?}}}"#);
    fs::write(&plan, format!(r#"{{"version":1,"partitions":[{partition}]}}"#)).expect("written");
    let file = ["--reassignment-json-file", plan.to_str().expect("text")];
    let tool = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand";
    java.run(tool, &[&["--bootstrap-server", address, "--execute"][..], &file].concat());
    let probe = client::consumer(address, &[]);
    eventually(&format!("the partition is on {replicas:?}"), LIMIT, || {
        let metadata = probe.fetch_metadata(Some(topic), Duration::from_secs(5)).ok()?;
        let it = metadata.topics().first()?.partitions().iter().find(|it| it.id() == 0)?;
        let is_moved = it.replicas() == replicas && it.isr().len() == replicas.len();
        if is_moved && it.leader() != replicas[0] {
            odradek(address, &format!("topic elect {topic}"));
        }
        (is_moved && it.leader() == replicas[0]).then_some(())
    });
}

fn await_local_start(data: &Path, above: i64) {
    eventually(&format!("{} begins above offset {above}", data.display()), LIMIT, || {
        local_segments(data, TOPIC).first().filter(|base| **base > above).map(drop)
    });
}

/// Kafka responds with REQUEST_TIMED_OUT at once if its search of remote storage ends between the two
/// checks in `DelayedRemoteListOffsets.tryComplete`. So Kafka is asked again, and Odradek is not.
fn assert_found_by_time(address: &str, offset: i64, kafka_leads: bool) {
    let found = eventually("Kafka searches its segments", LIMIT, || {
        let found = offset_at(address, TOPIC, time_at(offset));
        let code = found.as_ref().err().and_then(KafkaError::rdkafka_error_code);
        (!kafka_leads || code != Some(RDKafkaErrorCode::RequestTimedOut)).then_some(found)
    });
    assert_eq!(found, Ok(Offset::Offset(offset)));
}

/// Counts the manifests below `path`, while files come and go.
fn remote_segments(path: &Path) -> usize {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| remote_segments(&entry.path())).sum(),
        Err(_) => usize::from(path.extension().is_some_and(|it| it == "rsm-manifest")),
    }
}

fn newest_backup(bucket: &Path) -> Option<String> {
    let folder = fs::read_dir(bucket.join("odradek")).ok()?.flatten().next()?.path();
    let names = fs::read_dir(folder).ok()?.flatten().flat_map(|it| it.file_name().into_string());
    names.filter(|it| it.strip_prefix("backup-").is_some_and(|it| it.parse::<u64>().is_ok())).max()
}

#[test]
fn leaders_move_between_kafka_and_odradek_and_each_reads_the_others_segments() {
    let Some(java) = Java::get() else { return };
    let (bucket, home) = (home(), home());
    let settings = plugin_settings(bucket.path());
    let settings = borrowed(&settings);
    let (ours, controller) = Broker::with_controller(&settings);
    let (voters, id) = (format!("1@{controller}"), ours.cluster_id());
    let kafka = Kafka::join_with(java, home.path(), (2, free_port()), (&voters, &id), 2, &settings);
    let (address, data) = (ours.address(), [ours.data(), home.path().join("data")]);
    let topic = NewTopic::new(TOPIC, 1, TopicReplication::Variable(&[&[2]]));
    client::create_in_cluster(address, &TIERED.iter().fold(topic, |it, (k, v)| it.set(k, v)));
    fill(address, TOPIC, 0..300);
    await_local_start(&data[1], 100);
    // Each side joins from the other's segments, and then each takes over as a follower.
    let mut end = 300;
    let moves = [&[1][..], &[2], &[1, 2], &[2, 1], &[1, 2]];
    for replicas in moves.into_iter().take(if is_slow_run() { moves.len() } else { 2 }) {
        // The old leader is still uploading these records.
        fill(address, TOPIC, end..end + 150);
        move_to(java, address, home.path(), TOPIC, replicas);
        fill(address, TOPIC, end + 150..end + 400);
        end += 400;
        for broker in replicas {
            await_local_start(&data[usize::from(*broker == 2)], end - 220);
        }
        assert_records(address, TOPIC, 0..end);
        assert_found_by_time(address, end - 390, replicas[0] == 2);
    }
    if !is_slow_run() {
        return;
    }
    // Each side's retention deletes segments of both.
    for (replicas, bytes) in [([1, 2], 14_000_000), ([2, 1], 5_000_000)] {
        move_to(java, address, home.path(), TOPIC, &replicas);
        let before = remote_segments(bucket.path());
        let limit = format!("topic alter {TOPIC} --config retention.bytes={bytes}");
        odradek(address, &limit).expect_success();
        eventually("retention deletes segments", LIMIT, || {
            (remote_segments(bucket.path()) + 6 < before).then_some(())
        });
        assert_records(address, TOPIC, end - bytes / 12_000..end);
    }
    move_to(java, address, home.path(), "__remote_log_metadata", &[2, 1]);
    let before = newest_backup(bucket.path());
    odradek(address, "topic create late --config remote.storage.enable=true").expect_success();
    eventually("a backup is written although Kafka leads the metadata topic", LIMIT, || {
        (newest_backup(bucket.path()) > before).then_some(())
    });
    kafka.kill();
    // A restore needs only the manifests, whoever wrote them.
    let copy = Broker::own(&settings);
    odradek(copy.address(), "tier restore --drill --replication-factor 1").expect_success();
    let (start, restored) = client::watermarks(&client::consumer(copy.address(), &[]), TOPIC, 0);
    assert!(start <= end - 400 && restored > end - 220, "{start} to {restored} of {end}");
    assert_records(copy.address(), TOPIC, start..restored);
}
