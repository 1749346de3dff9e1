//! All nodes of a cluster lose power at once under load, on disks that drop unsynced writes.
//!
//! ```sh
//! ODRADEK_KILL_ROUNDS=50 cargo test -p odradek --test e2e power_loss -- --nocapture
//! ```

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::thread;
use std::time::Duration;

use crate::kill_brokers::{Load, PARTITIONS, TOPIC, number, rounds, stop_and_compare, verify};
use crate::kill_nine::Random;
use crate::support::client::LIMIT;
use crate::support::cluster::Cluster;
use crate::support::disks::Disks;
use crate::support::eventually;
use crate::support::needs::skip_without_devices;

#[repr(align(4096))]
struct Block([u8; 4096]);

/// Checks that the disks really drop unsynced writes. Otherwise the test would prove no more than
/// `kill -9` does.
fn assert_unsynced_writes_are_lost(disks: &Disks) {
    let path = disks.path(0).join("probe");
    let file =
        File::options().write(true).create_new(true).custom_flags(libc::O_DIRECT).open(&path);
    let file = file.expect("a new disk");
    let (synced, unsynced) = (Block([1; 4096]), Block([2; 4096]));
    file.write_all_at(&synced.0, 0).and_then(|()| file.sync_all()).expect("written");
    file.write_all_at(&unsynced.0, 0).expect("written");
    drop(file);
    disks.lose_power();
    assert!(fs::read(path).expect("it was synced") == synced.0, "an unsynced write has survived");
}

#[test]
fn nothing_acknowledged_is_lost_when_all_nodes_lose_power() {
    // Without permission to mount, only the simulator tests power loss.
    let Some(disks) = Disks::new(4) else { return skip_without_devices() };
    assert_unsynced_writes_are_lost(&disks);
    let rounds = rounds().unwrap_or(2);
    let mut random = Random(number("ODRADEK_KILL_SEED").unwrap_or(0x2545_f491_4f6c_dd1d) | 1);
    let mut cluster = Cluster::on(|node| disks.home(node), &[]);
    let partitions = i32::try_from(PARTITIONS).expect("few");
    cluster.create_topic(TOPIC, partitions, &[("segment.bytes", "1048576")]);
    let load = Load::start(&cluster.addresses(), Random(random.below(u64::MAX) | 1));
    for round in 1..=rounds {
        eventually("every partition is written to", LIMIT, || load.pause());
        thread::sleep(Duration::from_millis(random.below(800)));
        let mut nodes: Vec<_> =
            cluster.brokers.iter_mut().chain(&mut cluster.controllers).collect();
        nodes.iter().for_each(|node| node.signal(libc::SIGKILL));
        nodes.iter_mut().for_each(|node| node.kill());
        disks.lose_power();
        load.killed();
        thread::scope(|scope| {
            for node in nodes {
                // The order in which the brokers return decides which of them leads.
                let delay = Duration::from_millis(random.below(200));
                scope.spawn(move || {
                    thread::sleep(delay);
                    node.restart();
                });
            }
        });
        println!("loss of power {round}: all nodes serve again");
    }
    let sent = load.finish();
    verify(&cluster, &sent);
    stop_and_compare(&mut cluster);
    let records: u64 = sent.iter().sum();
    println!("{records} records over {rounds} losses of power: none lost, doubled or reordered");
}
