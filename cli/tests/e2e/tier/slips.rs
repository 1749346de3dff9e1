//! A recovery that loses cluster metadata, and brokers that do not share their store, cost no record.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use engine::tier::record::METADATA_TOPIC;
use rdkafka::message::Message as _;
use rdkafka::topic_partition_list::Offset;
use wire::primitives::Uuid;

use super::any_store::on_a_store;
use super::guards::{folder_of_history, on_a_directory_with};
use super::restore::{BACKUPS, assert_rejected, kinds, tier};
use super::{
    PROMPT, TIERED, assert_records, await_offload, fill, local_segments, metric, odradek,
    watermarks,
};
use crate::support::broker::{Broker, binary, free_port, home};
use crate::support::client::{self, ENDLESS, LIMIT, Record, create_topic};
use crate::support::{eventually, process};

/// Makes the topic `history` tiered, calls `later`, and then loses the cluster metadata from that change on.
fn lose_tiering(broker: &mut Broker, more: &[(&str, &str)], later: impl FnOnce(&Broker)) {
    const MARK: &str = "7654321";
    create_topic(broker.address(), "history", 1, &[&TIERED[1..], more].concat());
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
    recover_and_restart(broker);
}

fn recover_and_restart(broker: &mut Broker) {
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

const SETTINGS: [&str; 3] =
    ["odradek.tier.sweep.interval.ms=200", "odradek.journal.bytes=0", "delete.topic.enable=false"];

#[test]
fn only_a_switch_off_after_a_recovery_gives_remote_records_up() {
    const KEY: &str = "remote.log.delete.on.disable";
    let (mut broker, _store) = on_a_store(&SETTINGS);
    let address = &broker.address().to_owned();
    create_topic(address, METADATA_TOPIC, 1, &TIERED[3..]);
    lose_tiering(&mut broker, &[(KEY, "true")], |_| ());
    await_status(address, &["2 segments of topic history, which is not tiered"]);
    assert_records(address, "history", 0..250);
    odradek(address, &format!("topic alter history --config {KEY}=true")).expect_success();
    broker.kill();
    broker.restart();
    assert!(odradek(address, "topic describe history").expect_success().contains(KEY));
}

#[test]
fn a_topic_that_has_lost_its_tiering_is_served_until_the_operator_gives_its_records_up() {
    let (mut broker, _store) = on_a_store(&SETTINGS);
    create_topic(broker.address(), "__remote_log_metadata", 1, &[("retention.ms", "-1")]);
    lose_tiering(&mut broker, &[], |broker| {
        create_topic(broker.address(), "later", 1, &TIERED);
        fill(broker.address(), "later", 0..150);
        await_offload(broker, "later");
    });
    let address = broker.address();
    await_status(address, &["lacks remote.storage.enable=true", "lists 1 more"]);
    assert!(broker.log().contains("keeping the remote segments of topic later"));
    assert!(odradek(address, "tier purge later").expect_failure().contains("delete.topic.enable"));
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
fn the_undelete_of_a_topic_that_has_lost_its_tiering_destroys_no_remote_segment() {
    let (mut broker, _store) = on_a_store(&SETTINGS[..2]);
    create_topic(broker.address(), "__remote_log_metadata", 1, &[("retention.ms", "-1")]);
    lose_tiering(&mut broker, &[], |_| ());
    let address = broker.address();
    assert_records(address, "history", 0..250);
    let local_start = local_segments(&broker.data(), "history")[0];
    odradek(address, "topic delete history").expect_success();
    let undeleted = odradek(address, "topic undelete history");
    let said = undeleted.out + &undeleted.err;
    assert_eq!(undeleted.status.code(), Some(1), "{said}");
    let remedy = said.split('`').find_map(|it| it.strip_prefix("odradek ")).expect("the remedy");
    await_status(address, &["segments of topic history"]);
    odradek(address, &remedy.replace("NEW-NAME", "older")).expect_success();
    assert_records(address, "older", 0..local_start);
}

#[test]
fn lost_remote_metadata_is_rebuilt_from_the_store() {
    let (mut broker, _store) = on_a_store(&SETTINGS);
    lose_tiering(&mut broker, &[], |_| ());
    let address = broker.address();
    odradek(address, "topic alter history --config remote.storage.enable=true").expect_success();
    await_status(address, &["odradek tier rebuild"]);
    assert!(kinds(&tier(address, "check").1).contains(&"gap"));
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

/// Writes 300 records to `history`, and leaves the broker stopped on a backup of the first 150. Returns the offset
/// after the uploaded ones.
fn return_to_backup(broker: &mut Broker) -> i64 {
    let (address, saved) = (&broker.address().to_owned(), home());
    create_topic(address, "history", 1, &TIERED);
    fill(address, "history", 0..150);
    await_offload(broker, "history");
    assert!(broker.stop().success());
    let (mut copy, backup) = (Command::new("cp"), saved.path().join("data"));
    copy.arg("-a").arg(broker.data()).arg(&backup);
    process::run(copy, b"", LIMIT).expect_success();
    broker.restart();
    fill(address, "history", 150..300);
    let uploaded_end = await_offload(broker, "history");
    broker.kill();
    fs::remove_dir_all(broker.data()).expect("writable");
    fs::rename(&backup, broker.data()).expect("writable");
    uploaded_end
}

#[test]
fn uploaded_records_that_an_old_backup_lacks_are_reported_and_can_be_restored() {
    let (mut broker, bucket) = on_a_directory_with(&SETTINGS);
    let address = &broker.address().to_owned();
    let uploaded_end = return_to_backup(&mut broker);
    recover_and_restart(&mut broker);
    let lacking = format!("uploaded records with offsets 150 to {},", uploaded_end - 1);
    for line in ["tier rebuild --dry-run", "tier rebuild"] {
        let run = eventually("the records are reported", LIMIT, || {
            Some(odradek(address, line)).filter(|it| it.out.contains(&lacking))
        });
        assert!(!run.status.success(), "{line}: {}", run.out);
    }
    // The log's end offset no longer shows the loss.
    fill(address, "history", 150..300);
    let report = odradek(address, "tier check").expect_success();
    assert!(report.contains(&lacking), "{report}");
    let (drill, store) = on_a_directory_with(&[]);
    for stem in report.split(' ').filter_map(|word| word.strip_suffix(".log")) {
        for key in ["log", "indexes", "rsm-manifest"].map(|it| format!("{stem}.{it}")) {
            let to = store.path().join(&key);
            fs::create_dir_all(to.parent().expect("a folder")).expect("writable");
            fs::copy(bucket.path().join(&key), to).expect("the object");
        }
    }
    odradek(drill.address(), "tier restore --drill").expect_success();
    assert_records(drill.address(), "history", 150..uploaded_end);
}

#[test]
fn a_rebuild_replaces_no_record_that_was_written_on_an_old_backup() {
    let (mut broker, bucket) = on_a_directory_with(&SETTINGS);
    let address = &broker.address().to_owned();
    let uploaded_end = return_to_backup(&mut broker);
    broker.restart();
    let assert_left_out = |why: &str| {
        let run = eventually(why, LIMIT, || {
            Some(odradek(address, "tier rebuild")).filter(|it| it.out.contains(why))
        });
        assert!(!run.status.success() && !run.out.contains("had no record"), "{}", run.out);
    };
    assert_left_out("will use their offsets");
    let records: Vec<_> = (150..300).map(|_| Record::of(b"new".to_vec()).to(0)).collect();
    client::produce(address, &ENDLESS, "history", &records);
    assert_left_out("the leader's log share offset");
    fill(address, "history", 300..450);
    eventually("only the store has the new records", LIMIT, || {
        (await_offload(&broker, "history") >= 300).then_some(())
    });
    assert_left_out(".log share offset");
    let read = client::consume(address, "history", 0, Offset::Offset(uploaded_end - 1), 1);
    assert_eq!(read[0].payload(), Some(&b"new"[..]));

    let (_, report) = tier(address, "check --delete-unknown");
    let found = kinds(&report);
    assert!(found.contains(&"unknown_object") && !found.contains(&"deleted_object"), "{report}");

    // A restore cannot know which history is the right one.
    let ((drill, store), mut copy) = (on_a_directory_with(&[]), Command::new("cp"));
    copy.arg("-a").arg(folder_of_history(&bucket)).arg(store.path());
    process::run(copy, b"", LIMIT).expect_success();
    let (is_ok, report) = tier(drill.address(), "restore --drill --dry-run");
    assert!(!is_ok && kinds(&report).contains(&"conflicting_segment"), "{report}");
    let rejection = odradek(drill.address(), "tier restore --drill").expect_failure();
    assert!(rejection.contains("nothing was changed, because"), "{rejection}");
}

#[test]
fn a_check_deletes_an_object_without_a_manifest_only_if_a_segment_has_its_bytes() {
    let (broker, bucket) = on_a_directory_with(&[]);
    create_topic(broker.address(), "history", 1, &TIERED);
    fill(broker.address(), "history", 0..150);
    await_offload(&broker, "history");
    let (folder, start) = (folder_of_history(&bucket).join("0"), "0".repeat(20));
    let mut paths = fs::read_dir(&folder).expect("it is there").flatten().map(|it| it.path());
    let log = paths.find(|it| {
        it.to_string_lossy().contains(&start) && it.extension().is_some_and(|it| it == "log")
    });
    let mut bytes = fs::read(log.expect("the first segment")).expect("readable");
    let [same, other] = [5, 6].map(|it| folder.join(format!("{start}-{}.log", Uuid([it; 16]))));
    fs::write(&same, &bytes).expect("writable");
    *bytes.last_mut().expect("records") ^= 1;
    fs::write(&other, &bytes).expect("writable");
    let (_, report) = tier(broker.address(), "check --delete-unknown");
    assert!(!same.exists() && other.exists(), "{report}");
}

#[test]
fn a_check_keeps_the_duplicate_of_a_damaged_segment() {
    let (broker, bucket) = on_a_directory_with(&[]);
    create_topic(broker.address(), "history", 1, &TIERED);
    fill(broker.address(), "history", 0..150);
    await_offload(&broker, "history");
    // Fills the cache.
    assert_records(broker.address(), "history", 0..150);
    let (folder, start) = (folder_of_history(&bucket).join("0"), format!("{:020}-", 0));
    let old = fs::read_dir(&folder)
        .expect("it is there")
        .flatten()
        .find_map(|it| Some(it.file_name().to_str()?.strip_circumfix(&start, ".log")?.to_owned()));
    let (old, new) = (&old.expect("the first segment"), &Uuid([5; 16]).to_string());
    let path = |id: &str, kind: &str| folder.join(format!("{start}{id}.{kind}"));
    for kind in ["log", "indexes"] {
        fs::copy(path(old, kind), path(new, kind)).expect("writable");
    }
    let manifest = fs::read_to_string(path(old, "rsm-manifest")).expect("readable");
    fs::write(path(new, "rsm-manifest"), manifest.replace(old, new)).expect("writable");
    let whole = fs::read(path(old, "log")).expect("readable");
    let mut flipped = whole.clone();
    flipped[100] ^= 1;
    for (bytes, is_kept) in [(&whole[..100], true), (&flipped[..], true), (&whole[..], false)] {
        fs::write(path(old, "log"), bytes).expect("writable");
        let (_, report) = tier(broker.address(), "check --delete-unknown");
        assert_eq!(path(new, "log").exists(), is_kept, "{report}");
    }
}

#[test]
fn a_rebuild_records_the_segments_that_match_the_log() {
    let (mut broker, _store) = on_a_store(&[]);
    let address = &broker.address().to_owned();
    create_topic(address, METADATA_TOPIC, 1, &TIERED[3..]);
    create_topic(address, "history", 1, &[TIERED[0], TIERED[1], TIERED[3]]);
    fill(address, "history", 0..250);
    await_status(address, &["2 segments uploaded"]);
    assert!(broker.stop().success());
    fs::remove_dir_all(broker.data().join(format!("{METADATA_TOPIC}-0"))).expect("it is there");
    broker.restart();
    await_status(address, &["if its records are lost: odradek tier rebuild"]);
    assert!(odradek(address, "tier rebuild").expect_success().contains("the records of 2 "));
}

#[test]
fn a_sole_voter_that_is_held_back_is_at_risk_with_nothing_to_upload() {
    let (mut broker, bucket) = on_a_directory_with(&[BACKUPS]);
    let address = &broker.address().to_owned();
    create_topic(address, "history", 1, &TIERED);
    fill(address, "history", 0..150);
    await_offload(&broker, "history");
    assert!(broker.stop().success());
    let mut folders = fs::read_dir(bucket.path().join("odradek")).expect("it is there").flatten();
    let object = folders.next().expect("the cluster's folder").path().join("broker-9");
    fs::write(&object, [0_u8]).expect("writable");
    broker.restart();
    await_status(address, &["at risk", "tiered storage fails for 1 replica", "lacks broker 9"]);
    fs::remove_file(&object).expect("it is there");
    eventually("the node may upload again", LIMIT, || {
        odradek(address, "status").out.starts_with("well").then_some(())
    });
}

/// A controller and broker 1 with `more` settings, and broker 2, each on its store.
fn two_brokers(stores: [&Path; 2], more: &[&str]) -> (Broker, Broker) {
    let [first, second] = stores.map(|it| format!("odradek.tier.url=file://{}", it.display()));
    let single = "rlmm.config.remote.log.metadata.topic.replication.factor=1";
    let both = [PROMPT[0], PROMPT[1], single, BACKUPS];
    let (leader, controller) = Broker::with_controller(&[&both[..], &[&*first], more].concat());
    let own = [
        format!("controller.quorum.voters=1@{controller}"),
        format!("cluster.id={}", leader.cluster_id()),
        format!("listeners=PLAINTEXT://127.0.0.1:{}", free_port()),
        second,
    ];
    let role = ["process.roles=broker", "node.id=2", "controller.listener.names=CONTROLLER"];
    (leader, Broker::own(&[&both[..], &role, &super::borrowed(&own)].concat()))
}

fn create_on(address: &str, topic: &str, replicas: &str, configs: &[(&str, &str)]) {
    let mut line = format!("kafka-topics --create --topic {topic} --replica-assignment {replicas}");
    line.extend(configs.iter().map(|(key, value)| format!(" --config {key}={value}")));
    odradek(address, &line).expect_success();
}

#[test]
fn a_broker_uploads_nothing_until_it_shares_its_store_with_another() {
    let (stores, mounts) = ([home(), home()], home());
    let mount = mounts.path().join("store");
    symlink(stores[1].path(), &mount).expect("writable");
    let (first, second) = two_brokers([stores[0].path(), &mount], &[]);
    let address = first.address();
    create_on(address, "history", "2", &TIERED);
    fill(address, "history", 0..250);
    await_status(address, &["has no object of another broker"]);
    assert_eq!(metric(&second, "odradek_tier_uploaded_segments_total"), 0);
    fs::remove_file(&mount).and_then(|()| symlink(stores[0].path(), &mount)).expect("writable");
    await_offload(&second, "history");
    assert!(odradek(address, "tier check").expect_success().contains("Compared 2 remote"));
}

#[test]
fn a_broker_with_another_store_neither_backs_up_nor_purges() {
    let (stores, mounts) = ([home(), home()], home());
    let mount = mounts.path().join("store");
    symlink(stores[0].path(), &mount).expect("writable");
    let (first, mut second) = two_brokers([stores[0].path(), &mount], &[]);
    let address = first.address();
    create_on(address, METADATA_TOPIC, "2", &TIERED[3..]);
    create_on(address, "history", "1", &TIERED);
    fill(address, "history", 0..250);
    await_offload(&first, "history");
    odradek(address, "topic delete history").expect_success();
    assert!(second.stop().success());
    fs::remove_file(&mount).and_then(|()| symlink(stores[1].path(), &mount)).expect("writable");
    second.restart();
    await_status(address, &["broker 2 cannot bring the backup"]);
    for line in ["tier backup", "tier purge history"] {
        assert_rejected(second.address(), line, "has no object of another broker");
    }
    assert!(odradek(address, "tier purge history").expect_success().contains("Deleted 2 remote"));
}

#[test]
fn retention_makes_room_in_a_store_that_lacks_the_other_brokers_objects() {
    let stores = [home(), home()];
    let (first, mut second) = two_brokers([stores[0].path(), stores[1].path()], &[]);
    let address = first.address();
    assert!(second.stop().success());
    create_on(address, METADATA_TOPIC, "1", &TIERED[3..]);
    create_on(address, "history", "1", &TIERED);
    fill(address, "history", 0..250);
    await_offload(&first, "history");
    second.restart();
    await_status(address, &["broker 1 cannot bring the backup"]);
    odradek(address, "topic alter history --config retention.bytes=1").expect_success();
    eventually("the segments are deleted", LIMIT, || {
        (metric(&first, "odradek_tier_deleted_segments_total") == 2).then_some(())
    });
}

#[test]
fn a_topic_that_only_the_store_has_comes_back_by_its_id_and_keeps_its_objects() {
    let (mut broker, store) = on_a_store(&SETTINGS);
    let (address, mut end) = (&broker.address().to_owned(), 0);
    create_topic(address, METADATA_TOPIC, 1, &TIERED[3..]);
    lose_tiering(&mut broker, &[], |broker| {
        create_topic(address, "later", 1, &TIERED);
        fill(address, "later", 0..150);
        end = await_offload(broker, "later");
    });
    await_status(address, &["lists 1 more"]);
    assert!(broker.stop().success());
    fs::remove_dir_all(broker.data().join(format!("{METADATA_TOPIC}-0"))).expect("it is there");
    broker.restart();
    await_status(address, &["if its records are lost: odradek tier rebuild"]);
    assert!(!broker.log().contains("or delete the topic"));
    assert_rejected(address, "tier check", "odradek tier rebuild");
    odradek(address, "tier rebuild").expect_success();
    assert_rejected(address, "tier undelete later", "gives the --id");
    let report = tier(address, "check").1.to_string();
    let id = &report.split_once("tier undelete later --id ").expect("the remedy").1[..22];
    odradek(address, &format!("tier undelete later --id {id}")).expect_success();
    assert_records(address, "later", 0..end);
    assert_rejected(address, &format!("tier purge {id}"), "no deleted topic");
    assert_eq!(store.count("later", id), 3);
}

#[test]
fn an_unclean_election_of_remote_metadata_names_the_tiered_topics_and_the_remedy() {
    let store = home();
    let (first, mut second) = two_brokers([store.path(); 2], &[]);
    let address = first.address();
    create_on(address, METADATA_TOPIC, "2", &TIERED[3..]);
    create_on(address, "plain", "1", &[]);
    create_on(address, "history", "1", &TIERED);
    fill(address, "history", 0..250);
    await_offload(&first, "history");
    assert!(second.stop().success());
    await_status(address, &["if its records are lost: odradek tier rebuild"]);
    let run =
        odradek(address, &format!("topic elect {METADATA_TOPIC} --unclean --replicas-are-lost"));
    let warning = "`odradek tier rebuild` after the election. Tiered topics at stake: history.";
    assert!(run.status.success() && run.err.contains(warning), "{}", run.err);
    odradek(address, "tier rebuild").expect_success();
    assert_records(address, "history", 0..250);
}

#[test]
fn a_single_node_rebuilds_a_partition_of_remote_metadata_that_it_has_lost() {
    let (mut broker, _store) = on_a_store(&[]);
    let address = &broker.address().to_owned();
    create_topic(address, METADATA_TOPIC, 1, &TIERED[3..]);
    create_topic(address, "history", 1, &TIERED);
    fill(address, "history", 0..250);
    let local_start = await_offload(&broker, "history");
    assert!(broker.stop().success());
    let lost = broker.data().join(format!("{METADATA_TOPIC}-0"));
    fs::remove_dir_all(&lost).expect("it is there");
    broker.restart();
    await_status(address, &["if its records are lost: odradek tier rebuild"]);
    odradek(address, "tier rebuild --dry-run").expect_success();
    assert!(!lost.exists());
    assert!(odradek(address, "tier rebuild").expect_success().contains("the records of 2 "));
    broker.kill();
    broker.restart();
    fill(address, "history", 250..400);
    assert!(await_offload(&broker, "history") > local_start);
    assert_records(address, "history", 0..400);
}

#[test]
fn a_rebuild_covers_a_deleted_topic_and_fails_for_a_partition_that_the_store_lacks() {
    let (mut broker, store) = on_a_store(&[]);
    let address = &broker.address().to_owned();
    create_topic(address, METADATA_TOPIC, 1, &TIERED[3..]);
    let [end, _] = ["deleted", "history"].map(|topic| {
        create_topic(address, topic, 1, &TIERED);
        fill(address, topic, 0..150);
        await_offload(&broker, topic)
    });
    odradek(address, "topic delete deleted").expect_success();
    assert!(broker.stop().success());
    fs::remove_dir_all(broker.data().join(format!("{METADATA_TOPIC}-0"))).expect("it is there");
    store.delete_folder("history-");
    broker.restart();
    await_status(address, &["if its records are lost: odradek tier rebuild"]);
    let (is_ok, report) = tier(address, "rebuild");
    assert!(!is_ok && kinds(&report).contains(&"gap"), "{report}");
    odradek(address, "tier undelete deleted").expect_success();
    assert_records(address, "deleted", 0..end);
}

#[test]
fn a_restarted_broker_keeps_an_older_segment_that_the_store_has_lost() {
    let (mut broker, store) = on_a_store(&[]);
    let address = &broker.address().to_owned();
    create_topic(address, "history", 1, &[TIERED[0], TIERED[1], TIERED[3]]);
    fill(address, "history", 0..350);
    await_status(address, &["3 segments uploaded"]);
    assert!(broker.stop().success());
    let second = local_segments(&broker.data(), "history")[1];
    let name = format!("/0/{second:020}-");
    for key in store.objects().iter().filter(|it| it.contains(&name)) {
        store.delete(key);
    }
    broker.restart();
    odradek(address, "topic alter history --config local.retention.bytes=1").expect_success();
    await_status(address, &["only the brokers' disks have these records"]);
    eventually("only the first segment is dropped", LIMIT, || {
        (local_segments(&broker.data(), "history")[0] == second).then_some(())
    });
    assert_records(address, "history", 0..350);
}

#[test]
fn a_follower_keeps_the_segments_that_its_own_store_lacks() {
    let stores = [home(), home()];
    // Like a leader of Kafka, this one uploads without a look at the other brokers.
    let (leader, follower) =
        two_brokers([stores[0].path(), stores[1].path()], &["odradek.tier.store.check=false"]);
    let address = leader.address();
    create_on(address, "history", "1:2", &TIERED);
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
