//! Compatibility with older clusters and directories: Kafka's feature levels from 3.9 on, the users
//! that Kafka stored, and the stored directories of our own releases.

use std::net::TcpStream;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use rdkafka::consumer::Consumer;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use tempfile::TempDir;

use crate::kill_nine::{Load, verify};
use crate::logins::kcat;
use crate::quorum::{CLUSTER, Voters, join, longest_silence, voters};
use crate::replicas::{create, in_sync};
use crate::support::broker::{Broker, data_of, home};
use crate::support::client::{self, LIMIT, Record};
use crate::support::java::Java;
use crate::support::kafka::{self, Kafka};
use crate::support::needs::{Need, is_slow_run};
use crate::support::{eventually, process};

const FEATURES: &str = "org.apache.kafka.tools.FeatureCommand";

/// Two of our nodes and one of Kafka 4.4 vote together. While one of ours is down, no change is committed
/// without Kafka's node.
#[test]
fn a_mixed_quorum_fails_over_at_each_metadata_version_from_3_9_on() {
    let (Some(java), Some(newest)) = (Java::get(), Java::newest()) else { return };
    let (quorum, homes) = (Voters::new(), [(); 3].map(|()| home()));
    let settings = |place| {
        let short = ["broker.session.timeout.ms=4000", "broker.heartbeat.interval.ms=500"];
        [quorum.settings(place), short.map(str::to_owned).to_vec()].concat()
    };
    for (place, home) in homes.iter().enumerate() {
        Kafka::format_voter(
            java,
            home.path(),
            &settings(place),
            CLUSTER,
            &["--release-version", "3.9"],
        );
    }
    let [first, second, kafkas] = homes;
    let (mut ours, _kafka) = thread::scope(|scope| {
        let ours = [(0, first), (1, second)].map(|(place, home)| {
            let (settings, kafka) = (settings(place), ("127.0.0.1", quorum.ports[2].1));
            scope.spawn(move || {
                // The first election waits for all voters, so Kafka's slow start would count as ours.
                eventually("Kafka listens", kafka::START_LIMIT, || TcpStream::connect(kafka).ok());
                Broker::on(home, &settings.iter().map(String::as_str).collect::<Vec<_>>())
            })
        });
        let kafka = Kafka::vote(newest, kafkas.path(), quorum.ports[2].0, &settings(2), CLUSTER, 3);
        (ours.map(|node| node.join().expect("it starts")), kafka)
    });
    let all = quorum.bootstrap();
    create(&all, "kept", 3);
    let mut load = Load::new(&all, "kept", "16384");
    let features =
        |words: &[&str]| java.run(FEATURES, &[&["--bootstrap-server", &all], words].concat());
    let levels = [(21, "3.9-IV0"), (25, "4.0-IV3"), (27, "4.1-IV1"), (29, "4.2-IV1")];
    for (round, (level, name)) in levels.iter().take(if is_slow_run() { 4 } else { 2 }).enumerate()
    {
        if round > 0 {
            features(&["upgrade", "--feature", &format!("metadata.version={level}")]);
        }
        ours[round % 2].kill();
        longest_silence(&mut load, 3_000);
        ours[round % 2].restart();
        in_sync(&all, "kept", 3);
        let output = features(&["describe"]);
        let is_at = |feature: &str, level: &str| {
            let level = format!("FinalizedVersionLevel: {level}");
            output.lines().any(|line| line.contains(feature) && line.contains(&level))
        };
        assert!(is_at("metadata.version", name) && is_at("eligible.leader", "0"), "{output}");
    }
    load.finish();
    verify(&all, "kept", &load);
}

#[test]
fn kafkas_users_acls_and_quotas_apply_from_the_first_request() {
    let Some(java) = Java::get().filter(|_| !Need::Kcat.is_missing()) else { return };
    let home = home();
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let kafka = Kafka::boot(
        java,
        home.path(),
        &data_of(&home),
        &[authorizer, "super.users=User:ANONYMOUS"],
    );
    let tool = |class: &str, words: &str| {
        let words = format!("--bootstrap-server {} {words}", kafka.address());
        java.run(class, &words.split(' ').collect::<Vec<_>>())
    };
    for config in ["SCRAM-SHA-512=[password=hers]", "producer_byte_rate=50000"] {
        let alter =
            format!("--alter --entity-type users --entity-name alice --add-config {config}");
        tool("kafka.admin.ConfigCommand", &alter);
    }
    tool(
        "org.apache.kafka.tools.AclCommand",
        "--add --allow-principal User:alice --producer --topic hers",
    );
    for topic in ["hers", "his"] {
        client::create_topic(kafka.address(), topic, 1, &[]);
    }
    kafka.stop();

    let sasl = "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT";
    let settings =
        [authorizer, sasl, "sasl.enabled.mechanisms=SCRAM-SHA-512", "quota.window.num=1"];
    let broker = Broker::on(home, &settings);
    let write = |topic: &str, records: &str| {
        let one_by_one = ["-P", "-t", topic, "-X", "batch.num.messages=1", "-X", "max.in.flight=1"];
        kcat(&broker, ["SCRAM-SHA-512", "alice", "hers"], &one_by_one, records)
    };
    let began = Instant::now();
    write("hers", &format!("{}\n", "x".repeat(25_000)).repeat(5)).expect_success();
    assert!(began.elapsed() >= Duration::from_millis(1900), "four records wait half a second each");
    let output = write("his", "x\n").expect_failure();
    assert!(output.contains("Topic authorization failed"), "{output}");
}

/// Commit `a0df79b` wrote the archive's directory and was then killed. Topic `old` has the records `1` to `100`
/// in partition 0 of two, and group `readers` has read 40 of them.
#[test]
fn a_directory_of_the_first_release_becomes_the_first_of_three_nodes() {
    let Some(java) = Java::get() else { return };
    let home = unpack("a0df79b", &[]);
    let (mut first, controller) = Broker::with_controller_on(home, &[]);
    let others =
        [2, 3].map(|id| join(id, &controller, &["controller.quorum.auto.join.enable=true"]));
    let second = others[0].address();
    eventually("all three vote", LIMIT, || (voters(second).len() == 3).then_some(()));

    let moves = [("old", 0), ("old", 1), ("__consumer_offsets", 0)].map(|(topic, partition)| {
        format!(r#"{{"topic":"{topic}","partition":{partition},"replicas":[1,2,3]}}"#)
    });
    let plan = first.data().with_file_name("plan.json");
    std::fs::write(&plan, format!(r#"{{"partitions":[{}]}}"#, moves.join(",")))
        .expect("a writable home");
    let plan = plan.display().to_string();
    let execute = ["--bootstrap-server", second, "--execute", "--reassignment-json-file", &plan];
    java.run("org.apache.kafka.tools.reassign.ReassignPartitionsCommand", &execute);
    in_sync(second, "old", 3);
    in_sync(second, "__consumer_offsets", 3);

    first.kill();
    let idempotent = [("enable.idempotence", "true")];
    assert_eq!(client::produce(second, &idempotent, "old", &[Record::of("101").to(0)]), [(0, 100)]);
    let read = client::consume(second, "old", 0, Offset::Beginning, 101);
    let expected: Vec<_> = (1..=101).map(|number| format!("{number}").into_bytes()).collect();
    assert_eq!(client::payloads(&read), expected);
    assert_eq!(offset_of_readers(second, "old"), Offset::Offset(40));
}

/// Release 0.3.0 wrote both of the archive's homes with `support/stored-directories`, which says what they hold.
#[test]
fn the_directories_and_the_store_of_0_3_are_read_after_a_crash_and_after_a_clean_shutdown() {
    for end in ["killed", "stopped"] {
        let home = unpack("6fa4883e", &["--strip-components=1", end]);
        let store = format!("odradek.tier.url=file://{}", home.path().join("bucket").display());
        let node = Broker::on(home, &[&store, "offsets.retention.minutes=100000000"]);
        for (topic, first) in [("plain", 11), ("compacted", 81), ("tiered", 1)] {
            let expected: Vec<_> = (first..=100).map(|it| format!("{it}").into_bytes()).collect();
            let read = client::consume(node.address(), topic, 0, Offset::Beginning, expected.len());
            assert_eq!(client::payloads(&read), expected, "{end}: {topic}");
        }
        assert_eq!(offset_of_readers(node.address(), "plain"), Offset::Offset(40), "{end}");
        // A node does without most of its own files if it cannot read them, and then only logs that.
        let log = node.log();
        assert!(!log.contains(" WARN ") && !log.contains(" ERROR "), "{end}: {log}");
    }
}

/// A home with the files that a commit has written.
fn unpack(commit: &str, options: &[&str]) -> TempDir {
    let (home, mut tar) = (home(), Command::new("tar"));
    let archive = format!("{}/tests/e2e/support/{commit}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    tar.args(["-xzf", &archive, "--no-same-owner", "-C"]).arg(home.path()).args(options);
    process::run(tar, b"", LIMIT).expect_success();
    home
}

/// The committed offset of the group `readers` in partition 0.
fn offset_of_readers(address: &str, topic: &str) -> Offset {
    let mut requested = TopicPartitionList::new();
    requested.add_partition(topic, 0);
    let committed =
        client::consumer(address, &[("group.id", "readers")]).committed_offsets(requested, LIMIT);
    committed.expect("a response").elements()[0].offset()
}
