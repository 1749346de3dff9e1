//! Tests of a node as a follower. The test plays the leader.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::Codecs;
use engine::ids::{CoreId, LeaderEpoch, Offset};
use engine::rt::sim::{Crash, DiskOptions, NodeId, SimOptions, World};
use engine::rt::{Rt, Stream};
use futures_util::future::join;
use wire::api_key::ApiKey;
use wire::cursor::Cursor;
use wire::error_code::ErrorCode;
use wire::header::RequestHeader;
use wire::msg::api_versions::{ApiVersion, ApiVersionsResponse};
use wire::msg::fetch::{
    EpochEndOffset, FetchRequest, FetchResponse, FetchableTopicResponse, PartitionData,
};
use wire::msg::list_offsets::{
    ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use wire::primitives::Records;
use wire::schema::{self, Message};
use wire::writer::Writer;

use super::replicas::{create, create_named, in_sync, join_other, join_other_at, reassign};
use super::secured::replicating_pair;
use crate::testing::{Client, Lines, Whole};

/// The leader's log: batches of one record.
#[derive(Default)]
struct Log {
    start: i64,
    /// Epoch of each record from `start` on.
    epochs: Vec<i32>,
    /// The fetch offset and log start offset of each request from the follower.
    requested: Vec<(i64, i64)>,
    /// How many topics the last request had. Only the first gets a response.
    topics: usize,
    /// The last batch is sent with a flipped bit.
    is_damaged: bool,
    /// The offset of a record that compaction has removed.
    removed: Option<i64>,
    /// What the leader says of its compaction: `removed_below` and `lacks_keys_since`.
    compacted: Option<(i64, i32)>,
    /// Whether the next fetch is told to copy the log again.
    demands_copy: bool,
    /// ApiVersions requests so far: one for each connection, and the probes.
    greetings: usize,
    /// Connections that begin now reach a broker that does not lead the partition.
    is_other_broker: bool,
}

impl Log {
    fn end(&self) -> i64 {
        self.start + i64::try_from(self.epochs.len()).expect("few")
    }

    fn batches(&self, from: i64) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (offset, epoch) in (self.start..)
            .zip(&self.epochs)
            .filter(|(at, _)| *at >= from && Some(*at) != self.removed)
        {
            let options = BatchOptions {
                base_offset: Offset(offset),
                leader_epoch: LeaderEpoch(*epoch),
                ..BatchOptions::default()
            };
            let mut builder = BatchBuilder::new(options);
            let (timestamp, value) = (1_700_000_000_000, Some(&b"value"[..]));
            builder.push(&NewRecord { timestamp, value, ..NewRecord::default() });
            bytes.extend(builder.build(&mut Codecs::default()));
        }
        if let Some(last) = bytes.last_mut() {
            *last ^= u8::from(self.is_damaged);
        }
        bytes
    }

    /// Where a follower's log diverges from this one, if it ends at `from` with a record of
    /// `epoch`.
    fn diverging_epoch(&self, from: i64, epoch: i32) -> Option<(i32, i64)> {
        let known = self.epochs.iter().filter(|known| **known <= epoch);
        let end = self.start + i64::try_from(known.clone().count()).expect("few");
        let largest = known.max().copied()?;
        (epoch >= 0 && (largest < epoch || end < from)).then_some((largest, end))
    }

    fn respond(&mut self, request: &FetchRequest<'_>) -> Option<(ErrorCode, (i32, i64), Vec<u8>)> {
        let requested = request.topics.first()?.partitions.first()?;
        let (from, last_epoch) = (requested.fetch_offset, requested.last_fetched_epoch);
        self.requested.push((from, requested.log_start_offset));
        self.topics = request.topics.len();
        let none = (-1, -1);
        if std::mem::take(&mut self.demands_copy) {
            return Some((ErrorCode::NONE, (0, 0), Vec::new()));
        }
        if from < self.start || from > self.end() && last_epoch < 0 {
            return Some((ErrorCode::OFFSET_OUT_OF_RANGE, none, Vec::new()));
        }
        Some(match self.diverging_epoch(from, last_epoch) {
            Some(end) => (ErrorCode::NONE, end, Vec::new()),
            None => (ErrorCode::NONE, none, self.batches(from)),
        })
    }
}

async fn serve(rt: Rt, stream: Stream, log: Rc<RefCell<Log>>) {
    let is_other_broker = log.borrow().is_other_broker;
    loop {
        let mut prefix = [0; 4];
        if !fill(&stream, &mut prefix).await {
            return;
        }
        let mut frame = vec![0; i32::from_be_bytes(prefix) as usize];
        if !fill(&stream, &mut frame).await {
            return;
        }
        let mut cur = Cursor::new(&frame);
        let header = RequestHeader::decode(&mut cur).expect("a header");
        let response = match header.api {
            ApiKey::ApiVersions => {
                log.borrow_mut().greetings += 1;
                let key = |api: ApiKey, max_version| ApiVersion {
                    api_key: api.key(),
                    min_version: 0,
                    max_version,
                };
                let keys = [key(ApiKey::Fetch, 17), key(ApiKey::ListOffsets, 7)];
                let response =
                    ApiVersionsResponse { api_keys: (&keys).into(), ..Default::default() };
                framed(&header, &response)
            }
            ApiKey::Fetch => {
                let request = FetchRequest::decode(&mut cur, header.api_version).expect("a fetch");
                let topic_id = request.topics.first().map(|topic| topic.topic_id);
                let outcome = match is_other_broker {
                    true => {
                        topic_id.map(|_| (ErrorCode::NOT_LEADER_OR_FOLLOWER, (-1, -1), Vec::new()))
                    }
                    false => log.borrow_mut().respond(&request),
                };
                let (removed_below, lacks_keys_since) = log.borrow().compacted.unwrap_or((-1, -1));
                if outcome.as_ref().is_none_or(|outcome| outcome.2.is_empty()) {
                    rt.sleep(Duration::from_millis(20)).await;
                }
                let responses = outcome.as_ref().map(|(code, (epoch, end_offset), records)| {
                    let data = PartitionData {
                        removed_below,
                        compacted_below: removed_below,
                        lacks_keys_since,
                        partition_index: 0,
                        error_code: (*code).into(),
                        high_watermark: log.borrow().end(),
                        log_start_offset: log.borrow().start,
                        diverging_epoch: EpochEndOffset { epoch: *epoch, end_offset: *end_offset },
                        records: Some(Records::Inline(records)),
                        ..PartitionData::default()
                    };
                    let partitions = vec![data].into();
                    let topic_id = topic_id.expect("a topic was requested");
                    FetchableTopicResponse { topic_id, partitions, ..Default::default() }
                });
                let response = FetchResponse {
                    responses: responses.into_iter().collect(),
                    ..Default::default()
                };
                framed(&header, &response)
            }
            ApiKey::ListOffsets => {
                let request =
                    ListOffsetsRequest::decode(&mut cur, header.api_version).expect("a request");
                let requested =
                    request.topics.first().expect("one").partitions.first().expect("one");
                let log = log.borrow();
                let offset = if requested.timestamp == -2 { log.start } else { log.end() };
                let found = ListOffsetsPartitionResponse { offset, ..Default::default() };
                let topic = ListOffsetsTopicResponse { name: "t", partitions: vec![found].into() };
                framed(
                    &header,
                    &ListOffsetsResponse { topics: vec![topic].into(), throttle_time_ms: 0 },
                )
            }
            other => panic!("a follower asks for {other:?}"),
        };
        if stream.send(&[&response]).await.is_err() {
            return;
        }
    }
}

fn framed<'a>(header: &RequestHeader<'_>, response: &impl Message<'a>) -> Vec<u8> {
    let mut w = Writer::new();
    let mark = w.begin_frame();
    header.response().encode(&mut w, header.api, header.api_version);
    schema::encode(response, &mut w, header.api_version).expect("a known version");
    w.end_frame(mark).expect("small");
    w.into_bytes()
}

async fn fill(stream: &Stream, bytes: &mut [u8]) -> bool {
    let mut done = 0;
    while done < bytes.len() {
        match stream.recv(&mut bytes[done..]).await {
            Ok(n @ 1..) => done += n,
            _ => return false,
        }
    }
    true
}

/// Starts a node that follows `t-0` from a fake leader with three records. Also returns that
/// leader's log and simulated machine.
fn following() -> (Whole, Rc<RefCell<Log>>, NodeId) {
    following_on(Whole::new(1, 2, &[]))
}

fn following_on(mut node: Whole) -> (Whole, Rc<RefCell<Log>>, NodeId) {
    let (log, leader, addr) = fake_leader(&node);
    let joined = node.probe(move |core| join_other(core, addr));
    node.boot();
    node.taken(&joined);
    create_followed(&node);
    (node, log, leader)
}

fn fake_leader(node: &Whole) -> (Rc<RefCell<Log>>, NodeId, SocketAddr) {
    let leader = node.world.add_node(1);
    let addr = SocketAddr::new(node.world.ip(leader), 9092);
    let log = Rc::new(RefCell::new(Log { epochs: vec![0; 3], ..Log::default() }));
    let kept = Rc::clone(&log);
    node.world.start_core(leader, CoreId(0), move |rt| async move {
        let listener = rt.listen(addr, 16).await.expect("the port is free");
        while let Ok((handoff, _)) = listener.accept().await {
            let stream = Stream::adopt(&rt, handoff).expect("a socket");
            rt.spawn("serve", serve(rt.clone(), stream, Rc::clone(&kept))).detach();
        }
    });
    (log, leader, addr)
}

fn create_followed(node: &Whole) {
    node.run(|rt, addr| async move {
        create(&mut Client::connect(&rt, addr).await, &[2, 1], &[]).await;
    });
}

/// Waits for a fetch from this offset, with this log start.
fn reaches(node: &Whole, log: &RefCell<Log>, place: (i64, i64)) {
    let is_there = || log.borrow().requested.last() == Some(&place);
    let came = node.world.run_until(Duration::from_secs(5), is_there);
    assert!(came, "{place:?}: {:?}", log.borrow().requested.last());
}

#[test]
fn a_follower_goes_where_its_leader_is() {
    let (node, log, _) = following();
    let comes_to = |place| reaches(&node, &log, place);
    comes_to((3, 0));
    let first = log.borrow().requested[0];
    assert_eq!(first, (0, 0));
    // The follower also deletes records below the leader's log start offset.
    log.borrow_mut().start = 2;
    log.borrow_mut().epochs = vec![0; 3];
    comes_to((5, 2));
    // The leader never had the last two records.
    log.borrow_mut().epochs = vec![0];
    comes_to((3, 2));
    // The follower's whole log is now below the leader's log start offset.
    *log.borrow_mut() = Log { start: 100, epochs: vec![0; 2], ..Log::default() };
    comes_to((102, 100));
}

#[test]
fn a_failed_append_after_a_gap_does_not_make_a_follower_give_up_its_compacted_log() {
    let mut node = Whole::new(1, 2, &[]);
    let (log, _, leader) = fake_leader(&node);
    let joined = node.probe(move |core| join_other(core, leader));
    node.boot();
    node.taken(&joined);
    node.run(|rt, addr| async move {
        let configs = [("cleanup.policy", "compact"), ("delete.retention.ms", "9000000000000")];
        create(&mut Client::connect(&rt, addr).await, &[2, 1], &configs).await;
    });
    reaches(&node, &log, (3, 0));
    *log.borrow_mut() =
        Log { epochs: vec![0; 5], removed: Some(3), is_damaged: true, ..Log::default() };
    reaches(&node, &log, (3, -1));
    log.borrow_mut().is_damaged = false;
    reaches(&node, &log, (5, 0));
}

#[test]
fn a_follower_keeps_its_log_from_before_the_election_of_an_unfinished_copy() {
    let (node, log, _) = following();
    reaches(&node, &log, (3, 0));
    // The second copy replaces a log that came from this leader.
    for end in [4, 5] {
        let (epochs, compacted) = (vec![0; end], Some((3, 1)));
        *log.borrow_mut() = Log { epochs, compacted, demands_copy: true, ..Log::default() };
        reaches(&node, &log, (i64::try_from(end).expect("small"), 0));
        let files = node.on_node(async |rt| rt.list_dir(Path::new("/data/t-0")).await);
        let mut files = files.expect("listed");
        files.retain(|it| it.name.to_string_lossy().contains(".truncated"));
        assert_eq!(files.len(), 1, "{end}");
    }
}

#[test]
fn a_reassigned_replica_does_not_fetch_while_another_core_opens_logs() {
    const STEP: Duration = Duration::from_secs(2);
    let mut node = Whole::new(1, 2, &[]);
    let (log, _, leader) = fake_leader(&node);
    let joined = node.probe(move |core| async move {
        join_other(Rc::clone(&core), leader).await;
        let rt = core.rt.clone();
        let delay_core_0 = async move {
            core.rt.sleep(STEP).await;
            let _turn = core.partitions.change_lock.lock().await;
            core.rt.sleep(STEP * 2).await;
        };
        rt.spawn("delay core 0", delay_core_0).detach();
    });
    node.boot();
    node.taken(&joined);
    let (seen, machine) = (Rc::clone(&log), node.world.rt(node.node, CoreId(0)));
    node.run(move |rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        // Core 0 gets `u`, so core 1 gets `t`.
        create_named(&mut client, "u", &[1], &[]).await;
        create(&mut client, &[2], &[]).await;
        rt.sleep(STEP).await;
        let meanwhile = async {
            rt.sleep(STEP / 2).await;
            assert!(machine.exists(Path::new("/data/t-0")).await.expect("readable"));
            assert_eq!(seen.borrow().requested.first(), None);
        };
        join(reassign(&mut client, &[1]), meanwhile).await;
    });
    reaches(&node, &log, (3, 0));
}

#[test]
fn a_fetcher_goes_on_without_a_log_that_is_slow_to_truncate() {
    let lines = Lines::of("where the log diverges");
    let _logging = tracing::subscriber::set_default(lines.clone());
    // With one core, both topics have the same fetcher.
    let (node, log, _) = following_on(Whole::new(1, 1, &[]));
    node.run(|rt, addr| async move {
        create_named(&mut Client::connect(&rt, addr).await, "u", &[2, 1], &[]).await;
    });
    let until = |holds: &dyn Fn(&Log) -> bool| {
        assert!(node.world.run_until(Duration::from_secs(30), || holds(&log.borrow())));
    };
    until(&|log| log.topics == 2 && log.requested.last() == Some(&(3, 0)));
    let latency = Duration::from_millis(200);
    node.world.set_disk(node.node, Path::new("/"), |disk| {
        (disk.latency_min, disk.latency_max) = (latency, latency);
    });
    *log.borrow_mut() = Log { epochs: vec![0], ..Log::default() };
    until(&|log| log.topics == 1);
    assert_eq!(lines.take(), [""; 0], "the truncation still runs");
    until(&|log| log.topics == 2);
    assert_eq!(log.borrow().requested.last(), Some(&(1, 0)), "the old end is not sent again");
    log.borrow_mut().epochs = vec![0; 5];
    until(&|log| log.topics == 2 && log.requested.last() == Some(&(5, 0)));
}

#[test]
fn a_follower_reports_committed_records_that_its_leader_has_lost() {
    let errors = Lines::of_errors();
    tracing::subscriber::with_default(errors.clone(), || {
        let (node, log, _) = following();
        reaches(&node, &log, (3, 0));
        log.borrow_mut().epochs.truncate(1);
        reaches(&node, &log, (1, 0));
        node.world.run_for(Duration::from_secs(1));
        let file = Path::new("/data/t-0/00000000000000000001.log.truncated.aside.odradek");
        let kept = node.on_node(async move |rt| rt.read_file(file, 1 << 20).await);
        log.borrow_mut().epochs = vec![0; 3];
        assert_eq!(kept.expect("it is there"), log.borrow().batches(1));
    });
    let errors = errors.take();
    let is_reported = matches!(&errors[..], [only] if only.contains("committed offsets 1 to 2"));
    assert!(is_reported, "{errors:?}");
}

#[test]
fn a_follower_leaves_the_broker_at_its_leaders_old_address() {
    let mut node = Whole::new(1, 2, &[]);
    let [(other, _, old), (log, _, new)] = [fake_leader(&node), fake_leader(&node)];
    other.borrow_mut().is_other_broker = true;
    let joined = node.probe(move |core| async move {
        join_other(Rc::clone(&core), old).await;
        let rt = core.rt.clone();
        let moving = async move {
            core.rt.sleep(Duration::from_secs(1)).await;
            join_other(core, new).await;
        };
        rt.spawn("moving", moving).detach();
    });
    node.boot();
    node.taken(&joined);
    create_followed(&node);
    node.world.run_for(Duration::from_secs(4));
    assert!(other.borrow().greetings > 0);
    assert_eq!(log.borrow().requested.last(), Some(&(3, 0)));
}

/// Like Kafka's brokers, these leaders do not say which node they are.
#[test]
fn a_follower_leaves_another_broker_once_its_leaders_name_has_only_other_addresses() {
    let mut node = Whole::new(1, 2, &[]);
    let [(other, _, old), (log, _, new)] = [fake_leader(&node), fake_leader(&node)];
    other.borrow_mut().is_other_broker = true;
    node.world.set_host("leader", &[old.ip()]);
    let joined = node.probe(move |core| async move {
        join_other_at(core, "leader", old.port()).await;
    });
    node.boot();
    node.taken(&joined);
    create_followed(&node);
    node.world.run_for(Duration::from_secs(2));
    assert!(other.borrow().greetings > 0 && log.borrow().requested.is_empty());
    node.world.set_host("leader", &[new.ip()]);
    reaches(&node, &log, (3, 0));
}

#[test]
fn a_follower_does_not_copy_a_damaged_batch() {
    let warnings = Lines::of("Record is corrupt");
    tracing::subscriber::with_default(warnings.clone(), || {
        let (node, log, _) = following();
        reaches(&node, &log, (3, 0));
        *log.borrow_mut() = Log { epochs: vec![0; 4], is_damaged: true, ..Log::default() };
        node.world.run_for(Duration::from_secs(3));
        assert!(log.borrow().requested.iter().all(|place| *place == (3, 0)));
        assert!(!warnings.take().is_empty());
        log.borrow_mut().is_damaged = false;
        reaches(&node, &log, (4, 0));
    });
}

#[test]
fn a_storm_of_metadata_requests_causes_few_probes_and_still_waits_for_a_dead_leader() {
    let (node, log, leader) = following();
    reaches(&node, &log, (3, 0));
    let (rt, addr, responses) = (node.world.client_rt(), node.addr, Rc::new(Cell::new(0)));
    for _ in 0..20 {
        let (own, responses) = (rt.clone(), Rc::clone(&responses));
        let client = async move {
            let mut client = Client::connect(&own, addr).await;
            loop {
                in_sync(&mut client).await;
                responses.set(responses.get() + 1);
            }
        };
        rt.spawn::<()>("client", client).detach();
    }
    log.borrow_mut().greetings = 0;
    node.world.run_for(Duration::from_secs(1));
    let probes = log.borrow().greetings;
    assert!(probes <= 65 && responses.get() >= 1_000, "{probes} for {}", responses.get());
    node.world.crash(leader, Crash::Kill);
    node.world.run_for(Duration::from_millis(5));
    responses.set(0);
    node.world.run_for(Duration::from_millis(150));
    assert_eq!(responses.get(), 0, "no client is sent to the dead leader");
}

#[test]
fn acks_wait_for_no_long_poll_after_a_connection_broke_during_a_sync() {
    let world = World::new(72, SimOptions::default());
    let [leader, follower] = replicating_pair(&world);
    let write = || {
        let (rt, addr) = (world.client_rt(), SocketAddr::new(world.ip(leader), 9092));
        async move { super::produce(&mut Client::connect(&rt, addr).await, "t", 0, &["x"]).await.0 }
    };
    let (data, slow) = (Path::new("/data"), Duration::from_millis(200));
    world.set_disk(follower, data, |disk| (disk.latency_min, disk.latency_max) = (slow, slow));
    world.client_rt().spawn("producer", write()).detach();
    world.run_for(slow / 2);
    world.reset_connections(leader, follower);
    world.set_disk(follower, data, |disk| *disk = DiskOptions::default());
    world.run_for(Duration::from_secs(2));
    for _ in 0..5 {
        assert_eq!(world.block_on(Duration::from_millis(100), write()), Some(ErrorCode::NONE));
    }
}

#[test]
fn a_follower_with_a_full_disk_logs_it_and_catches_up_later() {
    let lines = Lines::of("no space");
    tracing::subscriber::with_default(lines.clone(), || {
        let world = World::new(73, SimOptions::default());
        let [leader, follower] = replicating_pair(&world);
        let write = || {
            let (rt, addr) = (world.client_rt(), SocketAddr::new(world.ip(leader), 9092));
            let written = async move {
                let value = "x".repeat(900_000);
                super::produce(&mut Client::connect(&rt, addr).await, "t", 0, &[&value]).await.0
            };
            world.block_on(Duration::from_secs(2), written)
        };
        let data = Path::new("/data");
        world.set_disk(follower, data, |disk| disk.total_bytes = 0);
        // The first writes may still succeed, in disk space that the follower had preallocated.
        let stalled = (0..100).map(|_| write()).find(|code| *code != Some(ErrorCode::NONE));
        assert_eq!(stalled, Some(None), "two replicas have to have what is acknowledged");
        let logged = lines.take();
        assert!(logged.iter().any(|line| line.contains("for t-0; free space")), "{logged:?}");
        world.set_disk(follower, data, |disk| *disk = DiskOptions::default());
        // The follower has left the ISR, and rejoins after a backoff.
        world.run_for(Duration::from_secs(5));
        assert_eq!(write(), Some(ErrorCode::NONE));
    });
}
