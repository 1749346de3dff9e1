//! Counts of syncs, journals and replayed bytes, which must not grow with the number of cores.

use std::path::Path;
use std::time::Duration;

use engine::ids::CoreId;
use engine::log::journal::may_hold_records;
use engine::rt::sim::{Crash, DiskOp, DiskOptions};
use futures_util::future::join_all;
use wire::api_key::ApiKey;
use wire::cursor::Cursor;
use wire::error_code::ErrorCode;
use wire::header::ResponseHeader;
use wire::msg::produce::{PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData};
use wire::primitives::Records;

use super::{batch, produce};
use crate::testing::{Client, Whole, frame};

/// Producers of 1 KB batches with `acks=all`, which go through the partitions in turn.
#[derive(Clone, Copy)]
struct Load {
    partitions: usize,
    connections: usize,
    /// The requests in flight on each connection.
    depth: usize,
    partitions_per_request: usize,
}

const BURST: Load = Load { partitions: 256, connections: 8, depth: 8, partitions_per_request: 1 };
const WIDE: Load = Load { partitions: 256, connections: 1, depth: 1, partitions_per_request: 64 };

impl Load {
    /// Creates the topic, and produces until the journals exist.
    fn prepare(self, node: &Whole) {
        node.run(move |rt, addr| async move {
            let mut client = Client::connect(&rt, addr).await;
            assert_eq!(client.create("t", self.partitions as i32, &[]).await, ErrorCode::NONE);
        });
        for _ in 0..2 {
            self.run(node, self.partitions / self.partitions_per_request);
            node.world.run_for(Duration::from_millis(100));
        }
    }

    /// Sends `requests` requests, and returns how many syncs the disks did meanwhile.
    fn run(self, node: &Whole, requests: usize) -> u64 {
        let before = node.world.disk_ops(node.node, DiskOp::Sync);
        node.run(move |rt, addr| async move {
            let connections = (0..self.connections).map(async |first| {
                let client = Client::connect(&rt, addr).await;
                let numbers: Vec<_> = (first..requests).step_by(self.connections).collect();
                for at in 0..numbers.len() + self.depth {
                    if at >= self.depth {
                        check(&client.recv_frame().await.expect("a response"));
                    }
                    if let Some(number) = numbers.get(at) {
                        client.send(&self.request(*number)).await.expect("sent");
                    }
                }
            });
            join_all(connections).await;
        });
        node.world.disk_ops(node.node, DiskOp::Sync) - before
    }

    fn request(self, number: usize) -> Vec<u8> {
        let bytes = batch(&[&"x".repeat(1_000)]);
        let data = (0..self.partitions_per_request).map(|at| PartitionProduceData {
            index: ((number * self.partitions_per_request + at) % self.partitions) as i32,
            records: Some(Records::Inline(&bytes)),
        });
        let topic =
            TopicProduceData { name: "t", partition_data: data.collect(), ..Default::default() };
        let topic_data = vec![topic].into();
        let request =
            ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
        frame(ApiKey::Produce, 9, number as i32, &request)
    }
}

fn check(response: &[u8]) {
    let mut cur = Cursor::new(response);
    ResponseHeader::decode(&mut cur, ApiKey::Produce, 9).expect("a header");
    let response = ProduceResponse::decode(&mut cur, 9).expect("a response");
    for partition in &response.responses.first().expect("one topic").partition_responses {
        assert_eq!(ErrorCode(partition.error_code), ErrorCode::NONE);
    }
}

#[test]
fn the_cores_of_a_drive_share_their_syncs() {
    for cores in [1, 8, 64] {
        let node = Whole::start(1, cores, &["odradek.journal.bytes=8388608"]);
        BURST.prepare(&node);
        let wide = WIDE.run(&node, 16);
        // These fill a half of the journal, so the count includes one sync of every log.
        let burst = BURST.run(&node, 3_200);
        println!("{cores} cores: {wide} syncs for 16 wide requests, {burst} for 3200 in a burst");
        assert!(wide <= 16 * 4, "{cores} cores: {wide} syncs for 16 wide requests");
        assert!(burst <= 3_200 / 4, "{cores} cores: {burst} syncs for 3200 requests");
    }
}

const DIRS: [&str; 4] = ["/a", "/b", "/c", "/d"];
const SPREAD: Load = Load { partitions: 60, ..BURST };

/// A node with four drives, which has three batches in each partition, the last ones only in the journals.
fn on_four_drives(seed: u64, cores: usize, journal_bytes: u64) -> Whole {
    let journal = format!("odradek.journal.bytes={journal_bytes}");
    let mut node = Whole::new(seed, 16, &["log.dirs=/a,/b,/c,/d", &journal]);
    for dir in DIRS {
        node.world.add_disk(node.node, Path::new(dir), DiskOptions::default());
    }
    node.cores = cores;
    node.boot();
    SPREAD.prepare(&node);
    SPREAD.run(&node, SPREAD.partitions);
    node
}

/// The sizes of the files in each directory whose names contain `part`.
fn sizes(node: &Whole, part: &'static str) -> [Vec<u64>; 4] {
    DIRS.map(|dir| {
        let listed = node.on_node(async move |rt| rt.list_dir(Path::new(dir)).await);
        let listed = listed.expect("a directory").into_iter();
        listed.filter(|it| it.name.to_string_lossy().contains(part)).map(|it| it.len).collect()
    })
}

fn hold_records(node: &Whole) -> [bool; 4] {
    DIRS.map(|dir| {
        let path = Path::new(dir).join("odradek-core-0.journal");
        let bytes = node.on_node(async move |rt| rt.read_file(&path, 1 << 30).await);
        may_hold_records(std::io::Cursor::new(bytes.expect("a journal"))).expect("readable")
    })
}

fn assert_nothing_is_lost(node: &Whole) {
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        for partition in 0..SPREAD.partitions as i32 {
            let appended = produce(&mut client, "t", partition, &["x"]).await;
            assert_eq!(appended, (ErrorCode::NONE, 3), "partition {partition}");
        }
    });
}

#[test]
fn each_directory_has_one_journal_which_a_start_reads_once() {
    // The count includes the recovery of the logs, which reads about 9 MB whatever the journals' size.
    const BYTES: u64 = 32 << 20;
    let mut node = on_four_drives(1, 15, BYTES);
    assert_eq!(sizes(&node, ".journal"), [[BYTES]; 4]);
    node.crash(Crash::Kill);
    assert_eq!(hold_records(&node), [true; 4]);
    let before = node.world.disk_read_bytes(node.node);
    node.boot();
    let read = node.world.disk_read_bytes(node.node) - before;
    println!("{read} bytes read for journals of {}", 4 * BYTES);
    assert!(read * 10 <= 4 * BYTES * 11, "{read} bytes for four journals of {BYTES}");
    assert_eq!(hold_records(&node), [false; 4]);
    assert_nothing_is_lost(&node);
}

#[test]
fn the_journals_of_all_drives_are_replayed_at_once_on_several_cores() {
    let mut node = on_four_drives(2, 4, 1);
    node.crash(Crash::Kill);
    // The core with the second directory's journal stands still, which delays no other journal.
    node.world.pause(node.node, CoreId(1), Duration::from_hours(1));
    let before = node.world.disk_read_bytes(node.node);
    assert!(!node.try_boot());
    let journal = sizes(&node, ".journal")[0][0];
    let read = node.world.disk_read_bytes(node.node) - before;
    assert_eq!(read / journal, 3, "{read} bytes, in journals of {journal}");
}

#[test]
fn a_replay_may_be_cut_short_and_go_on_with_other_cores() {
    for seed in 0..6 {
        let mut node = on_four_drives(seed, 3, 1);
        for (round, cores) in (0..).zip([7, 1, 16, 2, 5]) {
            node.crash(if (seed + round) % 3 == 0 { Crash::Kill } else { Crash::PowerLoss });
            node.cores = cores;
            node.boot_for(200 + 250 * round + 40 * seed);
        }
        node.crash(Crash::PowerLoss);
        node.boot();
        assert_nothing_is_lost(&node);
    }
}

#[test]
fn journals_that_do_not_fit_into_memory_are_replayed_too() {
    let mut node = on_four_drives(3, 2, 32 << 20);
    node.crash(Crash::PowerLoss);
    node.set(&["cores.memory.bytes=33554432"]);
    node.boot();
    assert_nothing_is_lost(&node);
}
