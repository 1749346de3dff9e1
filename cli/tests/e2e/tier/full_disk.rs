//! Segments that could not be uploaded have filled the disk.

use std::cell::RefCell;
use std::fs::File;

use super::any_store::Store;
use super::{
    PROMPT, TIERED, assert_records, await_offload, borrowed, fill, local_segments, metric, odradek,
    watermarks,
};
use crate::support::broker::{Broker, data_of, home};
use crate::support::client::{LIMIT, create_topic};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::needs::skip_without_root;
use crate::support::small_disk::SmallDisk;

#[test]
fn uploads_resume_on_a_full_disk() {
    let (home, store) = (home(), Store::start());
    let data = data_of(&home);
    std::fs::create_dir(&data).expect("writable");
    let Some(mounted) = SmallDisk::mount(&data, 128) else { return skip_without_root() };
    let broker = Broker::on(home, &borrowed(&store.settings(&["odradek.journal.bytes=4194304"])));
    // Declared after the broker, so that it is unmounted before the broker's home is removed.
    let disk = mounted;
    let address = broker.address();
    let alter = |is_disabled: bool| {
        let line = format!("topic alter history --config remote.log.copy.disable={is_disabled}");
        odradek(address, &line).expect_success();
    };
    create_topic(address, "history", 1, &[TIERED[0], TIERED[1], TIERED[3]]);
    fill(address, "history", 0..150);
    eventually("the first segment is uploaded", LIMIT, || {
        (metric(&broker, "odradek_tier_uploaded_segments_total") == 1).then_some(())
    });
    alter(true);
    fill(address, "history", 150..3_000);
    eventually("the idle files have given up their preallocated space", LIMIT, || {
        let files = (0..2).map(|it| data.join(format!("__remote_log_metadata-{it}/{:020}.log", 0)));
        files.filter_map(|it| it.metadata().ok()).all(|it| it.len() < 4_096).then_some(())
    });
    assert!(local_segments(&data, "history").len() > 25);
    // While these are open, their deletion frees nothing. So the disk stays full, also if this thread is late.
    let files = std::fs::read_dir(data.join("history-0")).expect("it exists");
    let held: Vec<_> = files.filter_map(|it| File::open(it.ok()?.path()).ok()).collect();
    disk.fill();
    alter(false);
    // The topic has no local retention, but uploaded segments leave a nearly full disk.
    eventually("the uploads have caught up", LIMIT, || {
        disk.fill();
        (local_segments(&data, "history").len() == 1).then_some(())
    });
    assert!(broker.log().contains("__remote_log_metadata uses its reserve"));
    drop(held);
    assert_records(address, "history", 0..3_000);
}

#[test]
fn a_store_that_rejects_writes_does_not_make_the_metadata_topic_grow() {
    let store = home();
    let Some(disk) = SmallDisk::mount(store.path(), 16) else { return skip_without_root() };
    let url = format!("odradek.tier.url=file://{}", store.path().display());
    let broker = Broker::own(&[PROMPT[0], PROMPT[1], &url]);
    let address = broker.address();
    create_topic(address, "history", 1, &TIERED);
    fill(address, "history", 0..150);
    await_offload(&broker, "history");
    disk.fill();
    fill(address, "history", 150..300);
    let records_after_a_failure = || {
        let failures = metric(&broker, "odradek_tier_failures_total");
        eventually("the upload fails repeatedly", LIMIT, || {
            disk.fill();
            (metric(&broker, "odradek_tier_failures_total") > failures).then_some(())
        });
        (0..2).map(|it| watermarks(address, "__remote_log_metadata", it).1).sum::<i64>()
    };
    assert_eq!(records_after_a_failure(), records_after_a_failure());
    disk.free();
    await_offload(&broker, "history");
    assert_records(address, "history", 0..300);
}

#[test]
fn a_follower_that_has_resigned_on_a_full_disk_deletes_what_its_leader_deletes() {
    let (store, mounted) = (Store::start(), RefCell::new(None));
    let third_is_small = |number| {
        let home = home();
        if number == 3 {
            std::fs::create_dir(data_of(&home)).expect("writable");
            mounted.replace(SmallDisk::mount(&data_of(&home), 128));
        }
        home
    };
    let settings = store.settings(&["odradek.journal.bytes=4194304"]);
    let cluster = Cluster::on(third_is_small, &borrowed(&settings));
    // Declared after the cluster, so that it is unmounted before the broker's home is removed.
    let Some(disk) = mounted.take() else { return skip_without_root() };
    let addresses = cluster.addresses();
    let more = [("remote.log.copy.disable", "true"), ("file.delete.delay.ms", "0")];
    cluster.create_topic("history", 1, &[TIERED[0], TIERED[1], TIERED[3], more[0], more[1]]);
    fill(&addresses, "history", 0..3_000);
    disk.fill();
    fill(&addresses, "history", 3_000..3_300);
    eventually("the status names the cause", LIMIT, || {
        let status = odradek(&addresses, "status");
        status.out.contains("broker 3, which waits for disk space").then_some(())
    });
    odradek(&addresses, "topic alter history --config retention.bytes=6000000").expect_success();
    eventually("the follower has deleted segments", LIMIT, || {
        let first = *local_segments(&cluster.brokers[2].data(), "history").first()?;
        (first > 2_000).then_some(())
    });
    cluster.in_sync("history");
}
