//! A recovery that loses cluster metadata, and brokers that do not share their store, cost no record.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::guards::on_a_directory_with;
use super::{
    PROMPT, TIERED, assert_records, await_offload, fill, local_segments, odradek, watermarks,
};
use crate::support::broker::{Broker, binary, free_port, home};
use crate::support::client::{LIMIT, create_topic};
use crate::support::{eventually, process};

/// Makes the topic `history` tiered, calls `later`, and then loses the cluster metadata from that change on.
fn lose_tiering(broker: &mut Broker, later: impl FnOnce(&Broker)) {
    const MARK: &str = "7654321";
    create_topic(broker.address(), "history", 1, &TIERED[1..]);
    fill(broker.address(), "history", 0..250);
    let configs = format!("--config remote.storage.enable=true --config max.message.bytes={MARK}");
    odradek(broker.address(), &format!("topic alter history {configs}")).expect_success();
    await_offload(broker, "history");
    later(broker);
    broker.kill();
    let path = broker.data().join(format!("__cluster_metadata-0/{:020}.log", 0));
    let mut log = fs::read(&path).expect("the metadata log");
    let at = log.windows(MARK.len()).position(|it| it == MARK.as_bytes()).expect("the change");
    log[at] ^= 1;
    fs::write(&path, log).expect("writable");
    let mut recover = Command::new(binary());
    recover.args(["quorum", "recover", "--others-are-lost", "--data"]).arg(broker.data());
    process::run(recover, b"", LIMIT).expect_success();
    broker.restart();
}

fn await_status(address: &str, texts: &[&str]) {
    eventually(&format!("the status has {texts:?}"), LIMIT, || {
        let status = odradek(address, "status").out;
        texts.iter().all(|text| status.contains(text)).then_some(())
    });
}

const SETTINGS: [&str; 2] = ["odradek.tier.sweep.interval.ms=200", "odradek.journal.bytes=0"];

#[test]
fn a_topic_that_has_lost_its_tiering_is_served_until_the_operator_gives_its_records_up() {
    let (mut broker, _bucket) = on_a_directory_with(&SETTINGS);
    create_topic(broker.address(), "__remote_log_metadata", 1, &[("retention.ms", "-1")]);
    lose_tiering(&mut broker, |broker| {
        create_topic(broker.address(), "later", 1, &TIERED);
        fill(broker.address(), "later", 0..150);
        await_offload(broker, "later");
    });
    let address = broker.address();
    await_status(address, &["lacks remote.storage.enable=true", "lists 1 more"]);
    assert!(broker.log().contains("keeping the remote segments of topic later"));
    assert_records(address, "history", 0..250);
    odradek(address, "topic alter history --config remote.log.delete.on.disable=true")
        .expect_success();
    await_status(address, &["1 segment of topic later"]);
    eventually("the log begins on the disk", LIMIT, || {
        (watermarks(address, "history", 0).0 == local_segments(&broker.data(), "history")[0])
            .then_some(())
    });
}

#[test]
fn lost_remote_metadata_is_rebuilt_from_the_store() {
    let (mut broker, _bucket) = on_a_directory_with(&SETTINGS);
    lose_tiering(&mut broker, |_| ());
    let address = broker.address();
    odradek(address, "topic alter history --config remote.storage.enable=true").expect_success();
    await_status(address, &["odradek tier rebuild"]);
    for (line, said) in [
        ("tier rebuild --dry-run", "Would write the records of 2 "),
        ("tier rebuild", "Wrote the records of 2 "),
        ("tier rebuild", "Wrote the records of 0 "),
    ] {
        let out = odradek(address, line).expect_success();
        assert!(out.contains(said), "{line}: {out}");
    }
    assert_records(address, "history", 0..250);
}

#[test]
fn a_follower_keeps_the_segments_that_its_own_store_lacks() {
    let stores = [home(), home()];
    let url = |store: &Path| format!("odradek.tier.url=file://{}", store.display());
    let single = "rlmm.config.remote.log.metadata.topic.replication.factor=1";
    let first = url(stores[0].path());
    let (leader, controller) = Broker::with_controller(&[PROMPT[0], PROMPT[1], single, &first]);
    let own = [
        format!("controller.quorum.voters=1@{controller}"),
        format!("cluster.id={}", leader.cluster_id()),
        format!("listeners=PLAINTEXT://127.0.0.1:{}", free_port()),
        url(stores[1].path()),
    ];
    let role = ["process.roles=broker", "node.id=2", "controller.listener.names=CONTROLLER"];
    let follower = Broker::own(&[&PROMPT[..], &role, &[single], &super::borrowed(&own)].concat());
    let address = leader.address();
    let configs = TIERED.map(|(key, value)| format!("--config {key}={value}")).join(" ");
    let line = format!("kafka-topics --create --topic history --replica-assignment 1:2 {configs}");
    odradek(address, &line).expect_success();
    fill(address, "history", 0..250);
    let local_start = await_offload(&leader, "history");
    await_status(address, &["which broker 1 has uploaded"]);
    assert_eq!(local_segments(&follower.data(), "history")[0], 0);
    let folders = fs::read_dir(stores[0].path()).expect("it is there").flatten();
    for folder in folders.filter(|it| it.file_name() != "odradek") {
        fs::rename(folder.path(), stores[1].path().join(folder.file_name()))
            .expect("one file system");
    }
    assert_eq!(await_offload(&follower, "history"), local_start);
}
