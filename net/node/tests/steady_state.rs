//! Counts the allocations per request in the steady state, on real cores.
//!
//! A broker that allocates per request pays for it on every core, in time and in fragmentation. The
//! bounds below name the remaining allocations and their reasons; a change that needs more must say
//! why.

// A panic is how a test fails, in its helpers too.
#![allow(clippy::unwrap_used)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, mpsc};
use std::time::Duration;

use config::Config;
use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::Codecs;
use engine::rt::real::{self, CoreSpec};
use net_node::boot;
use wire::api_key::ApiKey;
use wire::cursor::Cursor;
use wire::header::{RequestHeader, ResponseHeader};
use wire::msg::create_topics::{CreatableTopic, CreateTopicsRequest};
use wire::msg::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use wire::msg::produce::{PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData};
use wire::primitives::Records;
use wire::schema::Message;

/// Counts the allocations of all threads except the client's.
struct Counting;

static ALLOCATIONS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static IS_CLIENT: Cell<bool> = const { Cell::new(false) };
}

fn count() {
    if !IS_CLIENT.get() {
        ALLOCATIONS.fetch_add(1, Ordering::Relaxed);
    }
}

// SAFETY: all of it is the system allocator's; counting touches only an atomic and a
// constant-initialized thread local without a destructor, which allocate nothing.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count();
        // SAFETY: the caller's promises are passed on.
        unsafe { System.alloc(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count();
        // SAFETY: as above.
        unsafe { System.realloc(pointer, layout, size) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Serializes the tests, which share one allocation counter.
static TURN: Mutex<()> = Mutex::new(());

/// Runs a node on `cores` real cores while `client` sends it requests.
fn with_node<T>(cores: usize, client: impl FnOnce(SocketAddr) -> T) -> T {
    let _turn = TURN.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
    IS_CLIENT.set(true);
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let config = config(dir.path());
    let dma_idle_bytes_max = usize::try_from(config.core_memory(cores).io).unwrap();
    let (up, ups) = mpsc::channel();
    let ready = move |ready: boot::ReadyNode| up.send(ready.listeners[0].1).unwrap();
    let (starts, handle) = boot::core_starts(config, cores, ready);
    let mains = starts.into_iter().map(|start| {
        let main = move |rt| async move { boot::run(rt, start).await.unwrap() };
        (CoreSpec { cpu: None, dma_idle_bytes_max, spin: None }, main)
    });
    let running = real::start(mains.collect()).unwrap();
    let addr = ups.recv_timeout(Duration::from_secs(60)).unwrap();
    let outcome = client(addr);
    handle.stop();
    assert!(running.join().is_ok());
    outcome
}

fn config(dir: &Path) -> Config {
    let log_dirs = format!("log.dirs={}", dir.display());
    let builder = Config::builder().set(&log_dirs).set("listeners=PLAINTEXT://127.0.0.1:0");
    builder.set("cores.memory.bytes=67108864").build().unwrap()
}

struct Client {
    stream: TcpStream,
    buf: Vec<u8>,
}

impl Client {
    fn connect(addr: SocketAddr) -> Self {
        let stream = TcpStream::connect(addr).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        Self { stream, buf: Vec::new() }
    }

    fn recv(&mut self) -> &[u8] {
        let mut prefix = [0; 4];
        self.stream.read_exact(&mut prefix).unwrap();
        self.buf.resize(u32::from_be_bytes(prefix) as usize, 0);
        self.stream.read_exact(&mut self.buf).unwrap();
        &self.buf
    }

    fn call(&mut self, frame: &[u8]) -> &[u8] {
        self.stream.write_all(frame).unwrap();
        self.recv()
    }
}

fn frame<'q>(api: ApiKey, version: i16, request: &impl Message<'q>) -> Vec<u8> {
    let header =
        RequestHeader { api, api_version: version, correlation_id: 7, client_id: Some("test") };
    header.frame(request).unwrap().into_bytes()
}

fn create(client: &mut Client, partitions: i32) {
    let topic = CreatableTopic {
        name: "t",
        num_partitions: partitions,
        replication_factor: 1,
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic].into(), ..Default::default() };
    client.call(&frame(ApiKey::CreateTopics, 5, &request));
}

fn produce_frame(partitions: i32) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let (timestamp, value) = (1_700_000_000_000, Some(&[7; 100][..]));
    builder.push(&NewRecord { timestamp, value, ..NewRecord::default() });
    let bytes = builder.build(&mut Codecs::default());
    let records = Some(Records::Inline(&bytes));
    let data = (0..partitions).map(|index| PartitionProduceData { index, records });
    let partition_data: Vec<_> = data.collect();
    let topic = TopicProduceData {
        name: "t",
        partition_data: partition_data.into(),
        ..TopicProduceData::default()
    };
    let (acks, timeout_ms, topic_data) = (-1, 30_000, vec![topic].into());
    let request = ProduceRequest { acks, timeout_ms, topic_data, transactional_id: None };
    frame(ApiKey::Produce, 9, &request)
}

fn check_produced(received: &[u8]) {
    let mut cur = Cursor::new(received);
    ResponseHeader::decode(&mut cur, ApiKey::Produce, 9).unwrap();
    let response = ProduceResponse::decode(&mut cur, 9).unwrap();
    for topic in &response.responses {
        assert!(topic.partition_responses.iter().all(|partition| partition.error_code == 0));
    }
}

fn fetch_frame(partitions: i32) -> Vec<u8> {
    let part = |partition| FetchPartition {
        partition,
        partition_max_bytes: 1000,
        ..FetchPartition::default()
    };
    let partitions: Vec<_> = (0..partitions).map(part).collect();
    let topic = FetchTopic { topic: "t", partitions: partitions.into(), ..FetchTopic::default() };
    let topics = vec![topic].into();
    let max_bytes = 1 << 20;
    // No fetch session: each request lists all partitions.
    let session_epoch = -1;
    let request =
        FetchRequest { min_bytes: 1, max_bytes, session_epoch, topics, ..Default::default() };
    frame(ApiKey::Fetch, 12, &request)
}

fn check_fetched(received: &[u8]) {
    let mut cur = Cursor::new(received);
    ResponseHeader::decode(&mut cur, ApiKey::Fetch, 12).unwrap();
    let response = FetchResponse::decode(&mut cur, 12).unwrap();
    for topic in &response.responses {
        for data in &topic.partitions {
            let Some(Records::Inline(bytes)) = data.records else { panic!("inline") };
            assert!(data.error_code == 0 && !bytes.is_empty());
        }
    }
}

/// Allocations per request after warm-up, with [`WINDOW`] requests in flight.
fn per_request(client: &mut Client, frame: &[u8], check: fn(&[u8])) -> f64 {
    let burst = frame.repeat(WINDOW);
    let mut rounds = |count: usize| {
        for _ in 0..count {
            client.stream.write_all(&burst).unwrap();
            (0..WINDOW).for_each(|_| check(client.recv()));
        }
    };
    rounds(WARM_UP / WINDOW);
    let before = ALLOCATIONS.load(Ordering::Relaxed);
    rounds(REQUESTS / WINDOW);
    let counted = ALLOCATIONS.load(Ordering::Relaxed) - before;
    counted as f64 / REQUESTS as f64
}

const WARM_UP: usize = 800;
const REQUESTS: usize = 1_200;
/// Requests in flight at a time. A lone request would also pay for the runtime's idle rounds before
/// it sleeps, whose number depends on the machine's timing.
const WINDOW: usize = 8;

/// Upper bounds on the allocations that remain per request.
struct Left {
    cores: usize,
    partitions: i32,
    /// Produce: the runtime and the log allocate for each device write, sync and poll of the rings.
    /// Requests that arrive together share these.
    produce_max: f64,
    /// Fetch: the topic's name, if the request gives one, and the runtime's share.
    fetch_max: f64,
}

const LEFT: [Left; 3] = [
    Left { cores: 1, partitions: 1, produce_max: 16.0, fetch_max: 8.0 },
    // Adds the lists that hold just one item inline, and a copy of each small slice that would pin
    // much more cache than its own length.
    Left { cores: 1, partitions: 10, produce_max: 40.0, fetch_max: 40.0 },
    // Adds the runtime's allocations for each sleep of either core: a fetch calls the other core
    // twice, and a connection serves one fetch at a time.
    Left { cores: 2, partitions: 2, produce_max: 40.0, fetch_max: 100.0 },
];

#[test]
fn requests_of_the_steady_state_hardly_allocate() {
    for Left { cores, partitions, produce_max, fetch_max } in LEFT {
        with_node(cores, |addr| {
            let mut client = Client::connect(addr);
            create(&mut client, partitions);
            let produce = produce_frame(partitions);
            let fetch = fetch_frame(partitions);
            let produced = per_request(&mut client, &produce, check_produced);
            let fetched = per_request(&mut client, &fetch, check_fetched);
            println!(
                "{cores} cores, {partitions} partitions: \
                 {produced:.2} per Produce, {fetched:.2} per Fetch"
            );
            assert!(fetched <= fetch_max, "{fetched} per Fetch");
            assert!(produced <= produce_max, "{produced} per Produce");
        });
    }
}
