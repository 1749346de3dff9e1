//! A node with a log directory that cannot be used, from the start or because it hangs.

use std::assert_matches;
use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use engine::rt::sim::{CallFate, CallKind, Crash, DiskOp, DiskOptions};
use net_metrics::{Form, Limits, Renderer, health};
use wire::error_code::ErrorCode;

use super::dir_moves::alter;
use super::produce;
use crate::testing::{Client, Lines, Whole};

/// A node on two disks that has a record in each of the four partitions of `t`, and the partitions on `/b`.
fn filled() -> (Whole, Vec<bool>) {
    let mut node = Whole::new(1, 2, &["log.dirs=/a,/b"]);
    for disk in ["/a", "/b"] {
        node.world.add_disk(node.node, Path::new(disk), DiskOptions::default());
    }
    node.boot();
    node.run(|rt, addr| async move {
        assert_eq!(Client::connect(&rt, addr).await.create("t", 4, &[]).await, ErrorCode::NONE);
    });
    assert_eq!(append(&node, "t"), [Some(0); 4]);
    let on_b = partitions_in(&node, "/b");
    assert!(on_b.contains(&true) && on_b.contains(&false), "{on_b:?}");
    (node, on_b)
}

fn partitions_in(node: &Whole, root: &'static str) -> Vec<bool> {
    node.on_node(async move |rt| {
        let entries = rt.list_dir(Path::new(root)).await.expect("a directory");
        (0..4).map(|it| entries.iter().any(|entry| entry.name == *format!("t-{it}"))).collect()
    })
}

/// The offset of a new record in each partition, if it is accepted.
fn append(node: &Whole, topic: &'static str) -> Vec<Option<i64>> {
    node.run(move |rt, addr| async move {
        let (mut client, mut offsets) = (Client::connect(&rt, addr).await, Vec::new());
        for partition in 0..4 {
            let (code, offset) = produce(&mut client, topic, partition, &["x"]).await;
            offsets.push((code == ErrorCode::NONE).then_some(offset));
        }
        offsets
    })
}

/// Checks that the node is alive, and counts one directory as offline. Returns why it is not ready.
fn missing_with_one_offline(node: &Whole) -> Vec<String> {
    let report = node.call(true).expect("it runs");
    assert_eq!(health::missing_for_life(&report), [""; 0]);
    let page = Renderer::new(Limits { topics: 0, lags: 0 }, 0).page(&report, Form::Prometheus);
    assert!(page.contains("\nodradek_partition_log_dirs_offline 1\n"), "{page}");
    health::missing(&report)
}

/// Makes the operations that begin on `disk` from now on take a very long time, or the usual time again.
fn set_hung(node: &Whole, disk: &str, is_hung: bool) {
    node.world.set_disk(node.node, Path::new(disk), |disk| {
        *disk = DiskOptions::default();
        if is_hung {
            (disk.latency_min, disk.latency_max, disk.hiccup_one_in) = (HANG, HANG, 0);
        }
    });
}

#[test]
fn a_directory_that_hangs_is_offline_until_a_restart_and_keeps_its_records() {
    let (mut node, on_b) = filled();
    set_hung(&node, "/b", true);
    let on_a = |offset| on_b.iter().map(|on_b| (!on_b).then_some(offset)).collect::<Vec<_>>();
    assert_eq!(append(&node, "t"), on_a(1));
    node.run(|rt, addr| async move {
        assert_eq!(Client::connect(&rt, addr).await.create("u", 4, &[]).await, ErrorCode::NONE);
    });
    assert_eq!(append(&node, "u"), [Some(0); 4]);
    // The abandoned operations arrive.
    set_hung(&node, "/b", false);
    node.world.run_for(HANG);
    assert_eq!(append(&node, "t"), on_a(2));
    let missing = missing_with_one_offline(&node);
    assert!(
        missing.len() == 1 && missing[0].starts_with("log directory /b is offline"),
        "{missing:?}"
    );
    assert!(node.stop().iter().all(Result::is_ok));
    node.boot();
    for (offset, on_b) in append(&node, "t").into_iter().zip(on_b) {
        assert_matches!((on_b, offset), (true, Some(1 | 2)) | (false, Some(3)), "{offset:?}");
    }
}

#[test]
fn a_directory_that_hangs_stops_neither_the_shutdown_nor_the_start() {
    let (mut node, on_b) = filled();
    set_hung(&node, "/b", true);
    node.stop();
    node.crash(Crash::Kill);
    node.boot();
    assert_eq!(missing_with_one_offline(&node), [""; 0]);
    let expected: Vec<_> = on_b.iter().map(|on_b| (!on_b).then_some(1)).collect();
    assert_eq!(append(&node, "t"), expected);
}

#[test]
fn an_old_copy_is_not_served_while_the_directory_of_the_new_one_is_offline() {
    let (mut node, on_b) = filled();
    let moved = on_b.iter().position(|on_b| !on_b).expect("one is on /a");
    let (old, has_failed) = (format!("/a/t-{moved}"), Cell::new(false));
    node.world.intercept(node.node, move |call| {
        let is_old_copy = call.kind == CallKind::Rename && call.path == Path::new(&old);
        match is_old_copy && !has_failed.replace(true) {
            true => CallFate::Fails(EIO),
            false => CallFate::Runs,
        }
    });
    node.run(move |rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        assert_eq!(alter(&mut client, "t", &[moved as i32], "/b").await, [ErrorCode::NONE]);
        rt.sleep(Duration::from_secs(5)).await;
    });
    assert_eq!(append(&node, "t"), [Some(1); 4]);
    assert!(partitions_in(&node, "/a")[moved] && partitions_in(&node, "/b")[moved]);
    node.crash(Crash::Kill);
    node.world.kill_disk(node.node, Path::new("/b"));
    node.boot();
    assert_eq!(append(&node, "t")[moved], None);
    node.crash(Crash::Kill);
    node.world.revive_disk(node.node, Path::new("/b"));
    node.boot();
    assert_eq!(append(&node, "t")[moved], Some(2));
}

#[test]
fn the_only_voter_fails_its_health_check_when_its_metadata_log_fails() {
    for hangs in [false, true] {
        let (node, on_b) = filled();
        match hangs {
            true => set_hung(&node, "/a", true),
            false => node.world.kill_disk(node.node, Path::new("/a")),
        }
        node.world.run_for(Duration::from_secs(35));
        let missing = health::missing_for_life(&node.call(false).expect("it runs"));
        assert!(missing.concat().starts_with("the metadata log has failed"), "{missing:?}");
        let expected: Vec<_> = on_b.iter().map(|on_b| on_b.then_some(1)).collect();
        assert_eq!(append(&node, "t"), expected);
    }
}

#[test]
fn a_node_whose_only_directory_hangs_exits() {
    let node = Whole::start(1, 2, &[]);
    set_hung(&node, "/data", true);
    assert!(node.world.run_until(HANG / 2, || node.has_ended()));
    assert!(node.why().contains("/data hangs"), "{}", node.why());
}

#[test]
fn the_partitions_of_an_unusable_directory_are_offline_until_it_is_back() {
    // A disk that cannot be read after a shutdown or a crash, and one that cannot be written.
    for (crashes, is_readable) in [(false, false), (true, false), (false, true)] {
        let (mut node, on_b) = filled();
        match crashes {
            true => node.crash(Crash::Kill),
            false => drop(node.stop()),
        }
        match is_readable {
            true => node.world.fail_next(node.node, Path::new("/b"), DiskOp::Write, EROFS),
            false => node.world.kill_disk(node.node, Path::new("/b")),
        }
        let errors = Lines::of("log directory /b is offline");
        tracing::subscriber::with_default(errors.clone(), || node.boot());
        assert_eq!(errors.take().len(), 1);
        assert_eq!(missing_with_one_offline(&node), [""; 0]);
        let on_a: Vec<bool> = on_b.iter().map(|on_b| !on_b).collect();
        let expected: Vec<_> = on_a.iter().map(|on_a| on_a.then_some(1)).collect();
        assert_eq!(append(&node, "t"), expected);
        assert_eq!(partitions_in(&node, "/a"), on_a, "none is created anew");
        let offline = node.run(|rt, addr| async move {
            let mut client = Client::connect(&rt, addr).await;
            assert_eq!(client.create("u", 4, &[]).await, ErrorCode::NONE);
            super::missing_partitions::offline_partitions(&mut client).await
        });
        assert_eq!(offline, on_b);
        assert_eq!(append(&node, "u"), [Some(0); 4]);
        assert!(node.stop().iter().all(Result::is_ok));

        node.world.revive_disk(node.node, Path::new("/b"));
        node.boot();
        let expected: Vec<_> = on_b.iter().map(|on_b| Some(if *on_b { 1 } else { 2 })).collect();
        assert_eq!(append(&node, "t"), expected);
    }
}

#[test]
fn a_node_does_not_start_without_the_directory_of_its_metadata_log() {
    let (mut node, _) = filled();
    node.stop();
    node.world.kill_disk(node.node, Path::new("/a"));
    assert!(!node.try_boot());
    assert!(node.why().contains("/a/meta.properties"), "{}", node.why());
}

#[test]
fn with_a_separate_metadata_directory_a_node_runs_until_its_last_log_directory_fails() {
    let mut node = Whole::new(1, 2, &["log.dirs=/a,/b", "metadata.log.dir=/meta"]);
    for disk in ["/a", "/b"] {
        node.world.add_disk(node.node, Path::new(disk), DiskOptions::default());
    }
    node.boot();
    for (topic, disk, is_last) in [("t", "/a", false), ("u", "/b", true)] {
        node.run(async move |rt, addr| {
            Client::connect(&rt, addr).await.create(topic, 4, &[]).await
        });
        assert_eq!(append(&node, topic), [Some(0); 4]);
        node.world.kill_disk(node.node, Path::new(disk));
        assert!(append(&node, topic).contains(&None));
        node.world.run_for(Duration::from_secs(20));
        assert_eq!(node.has_ended(), is_last);
    }
    assert!(node.why().contains("no log directory is left"), "{}", node.why());
}

const HANG: Duration = Duration::from_secs(150);
const EROFS: i32 = 30;
const EIO: i32 = 5;
