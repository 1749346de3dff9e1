//! A cluster of three brokers, with its clients, message delays and faults.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::buf::Slice;
use engine::compress::Codecs;
use engine::ids::{BrokerId, CoreId};
use engine::partition::{Acks, AppendOptions, ReadBound, ReadSpec};
use engine::rt::Rt;
use engine::rt::sim::{Crash, DiskOptions, NodeId, SimOptions, World};
use futures_util::future::{Either, select};
use lean::SortedMap;
use wire::plant::PlantedBug;

use crate::broker::{self, Broker};
use crate::desk::Desk;
use crate::history::History;

const BROKERS: u16 = 3;
const PRODUCERS: u32 = 4;
const PAUSE_MAX_MS: u64 = 3_000;

/// The settings that a seed chooses at random.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) min_insync: u32,
    pub(crate) segment_bytes: u64,
    /// The maximum delay of an ordinary message.
    pub(crate) delay_max: Duration,
    /// Followers get one batch at a time, so that they take long to catch up.
    pub(crate) slow_fetches: bool,
}

/// The state that all brokers and clients of the test share.
pub(crate) struct Cluster {
    pub(crate) settings: Settings,
    pub(crate) desk: RefCell<Desk>,
    /// The current or most recent process of each broker.
    pub(crate) brokers: RefCell<SortedMap<BrokerId, Rc<Broker>>>,
    pub(crate) history: RefCell<History>,
    next: Cell<u64>,
    /// Producers begin no more requests.
    quiet: Cell<bool>,
    /// The producers whose last request may still be in flight.
    producers: Cell<u32>,
}

impl Cluster {
    pub(crate) fn now(&self, rt: &Rt) -> Duration {
        Duration::from_nanos(rt.now().as_nanos())
    }

    /// A random message delay, which is occasionally very long.
    pub(crate) fn delay(&self, rt: &Rt) -> Duration {
        let long = if rt.random_u64().is_multiple_of(50) { 20 } else { 1 };
        let max = u64::try_from(self.settings.delay_max.as_micros()).expect("short");
        Duration::from_micros(rt.random_u64() % max * long)
    }

    /// Runs a request on a broker's own core. Returns `None` if it does not respond in time.
    pub(crate) async fn call<T: 'static, F: Future<Output = T> + 'static>(
        &self,
        rt: &Rt,
        broker: BrokerId,
        serve: impl FnOnce(Rc<Broker>) -> F,
    ) -> Option<T> {
        rt.sleep(self.delay(rt)).await;
        let requested = self.brokers.borrow().get(&broker).cloned()?;
        let served = requested.rt.clone().spawn("request", serve(requested));
        let response = match select(pin!(served), rt.sleep(Duration::from_millis(300))).await {
            Either::Left((response, _)) => response.ok(),
            Either::Right(_) => None,
        };
        rt.sleep(self.delay(rt)).await;
        response
    }
}

/// Produces to any broker that accepts records, until the clients are told to stop.
async fn produce(cluster: Rc<Cluster>, rt: Rt) {
    while !cluster.quiet.get() {
        rt.sleep(Duration::from_micros(rt.random_u64() % 6_000)).await;
        let broker = BrokerId(1 + i32::try_from(rt.random_u64() % 3).expect("small"));
        let number = cluster.next.replace(cluster.next.get() + 1);
        let size = usize::try_from(rt.random_u64() % 700).expect("small");
        let acks = if rt.random_u64().is_multiple_of(4) { Acks::Leader } else { Acks::All };
        let serve = async move |broker: Rc<Broker>| {
            let mut value = number.to_be_bytes().to_vec();
            value.resize(8 + size, 7);
            let mut builder = BatchBuilder::new(BatchOptions::default());
            let now = broker.rt.wall_ms();
            builder.push(&NewRecord {
                timestamp: now,
                value: Some(&value),
                ..NewRecord::default()
            });
            let records = Slice::from_vec(builder.build(&mut Codecs::default()));
            let options = AppendOptions { acks, ..AppendOptions::default() };
            let appended = broker.partition.append_as_leader(records, options).await.ok()?;
            if acks == Acks::Leader {
                return None;
            }
            broker.partition.acked(appended.end()).await.ok()?;
            Some(appended.first)
        };
        if let Some(Some(offset)) = cluster.call(&rt, broker, serve).await {
            cluster.history.borrow_mut().acked(offset, number);
        }
    }
    cluster.producers.update(|running| running - 1);
}

/// Runs one history: faults while clients are busy, then a calm phase in which all replicas must
/// converge. Returns how many records were acknowledged.
pub(crate) fn run(seed: u64, plant: Option<PlantedBug>) -> usize {
    let world = World::new(seed, SimOptions { plant, ..SimOptions::default() });
    let below = |bound: u64| world.random_u64() % bound;
    let settings = Settings {
        min_insync: 1 + u32::try_from(seed % 2).expect("small"),
        segment_bytes: [5_000, 60_000, 1 << 30][usize::try_from(seed / 2 % 3).expect("small")],
        delay_max: Duration::from_micros(
            [300, 3_000][usize::try_from(seed / 6 % 2).expect("small")],
        ),
        slow_fetches: seed % 4 == 3,
    };
    let cluster = Rc::new(Cluster {
        settings,
        desk: RefCell::new(Desk::new(seed)),
        brokers: RefCell::default(),
        history: RefCell::default(),
        next: Cell::new(1),
        quiet: Cell::new(false),
        producers: Cell::new(PRODUCERS),
    });
    let nodes: Vec<NodeId> = (0..BROKERS).map(|_| world.add_node(1)).collect();
    let start = |at: usize| {
        let (cluster, id) = (Rc::clone(&cluster), BrokerId(i32::try_from(at).expect("few") + 1));
        world.start_core(nodes[at], CoreId(0), move |rt| broker::live(cluster, rt, id));
    };
    (0..nodes.len()).for_each(start);
    let now = || Duration::from_nanos(world.now().as_nanos());
    let watched = |time: Duration| {
        let end = now() + time;
        while now() < end {
            world.run_for(Duration::from_millis(20));
            cluster.desk.borrow_mut().watch(now());
        }
        let panics = world.panics();
        assert!(panics.is_empty(), "seed {seed}, {settings:?}: {panics:?}");
    };
    watched(Duration::from_millis(500));
    cluster.desk.borrow_mut().create_topic(now(), settings.min_insync);
    for _ in 0..PRODUCERS {
        let client = world.client_rt();
        client.spawn("produce", produce(Rc::clone(&cluster), client.clone())).detach();
    }
    for _ in 0..12 {
        watched(Duration::from_millis(50 + below(900)));
        let at = usize::try_from(below(3)).expect("small");
        let how = if below(3) == 0 { Crash::Kill } else { Crash::PowerLoss };
        match below(10) {
            0..4 => crash(&world, &nodes[at..=at], how, &watched, &start, below(1_500)),
            4..6 => crash(&world, &nodes, how, &watched, &start, below(300)),
            6 => world.pause(nodes[at], CoreId(0), Duration::from_millis(below(PAUSE_MAX_MS))),
            7 => {
                let slow = Duration::from_micros(200 + below(20_000));
                world
                    .set_disk(nodes[at], std::path::Path::new("/"), |disk| disk.latency_max = slow);
            }
            _ => cluster.desk.borrow_mut().prefer(now()),
        }
    }
    let fast = DiskOptions::default().latency_max;
    for node in &nodes {
        world.set_disk(*node, std::path::Path::new("/"), |disk| disk.latency_max = fast);
    }
    cluster.quiet.set(true);
    // A paused broker still appends the records of requests that have timed out.
    watched(Duration::from_millis(PAUSE_MAX_MS));
    agree(&world, &cluster, &watched, seed);
    cluster.history.borrow().acked_count()
}

/// Crashes nodes all at the same moment, and restarts them one after the other in random order.
fn crash(
    world: &World,
    nodes: &[NodeId],
    how: Crash,
    watched: &impl Fn(Duration),
    start: &impl Fn(usize),
    pause_ms: u64,
) {
    nodes.iter().for_each(|node| world.crash(*node, how));
    let first = usize::try_from(pause_ms).expect("short");
    for turn in 0..nodes.len() {
        watched(Duration::from_millis(pause_ms));
        let node = nodes[(first + turn) % nodes.len()];
        world.restart(node);
        start(usize::from(node.0));
    }
}

/// Checks that without faults all replicas converge, and have every acknowledged record.
fn agree(world: &World, cluster: &Rc<Cluster>, watched: &impl Fn(Duration), seed: u64) {
    let is_done = || {
        let registered = cluster.desk.borrow().partition().expect("created").1;
        let brokers = cluster.brokers.borrow();
        let mut ends = brokers.values().map(|broker| broker.partition.offsets());
        let first = ends.next().expect("brokers");
        cluster.producers.get() == 0
            && registered.isr.len() == brokers.len()
            && first.high_watermark == first.log_end
            && ends.all(|other| other == first)
    };
    for _ in 0..500 {
        if is_done() {
            break;
        }
        watched(Duration::from_millis(100));
    }
    let state = || {
        let brokers = cluster.brokers.borrow();
        let offsets =
            brokers.values().map(|b| (b.id, b.partition.leader_epoch(), b.partition.offsets()));
        format!("{:?}, {:?}", cluster.desk.borrow().partition(), offsets.collect::<Vec<_>>())
    };
    assert!(is_done(), "seed {seed}: replicas do not come together: {}", state());
    let mut logs = Vec::new();
    let brokers: Vec<_> = cluster.brokers.borrow().values().cloned().collect();
    for broker in brokers {
        let id = broker.id;
        let log = world.block_on(Duration::from_secs(10), read_all(broker)).expect("readable");
        cluster.history.borrow().check(id, &log);
        logs.push(log);
    }
    assert!(
        logs.array_windows().all(|[one, next]| one == next),
        "seed {seed}: logs differ: {}",
        state()
    );
}

async fn read_all(broker: Rc<Broker>) -> Vec<u8> {
    let (mut log, mut from) = (Vec::new(), broker.partition.offsets().log_start);
    let end = broker.partition.offsets().log_end;
    while from < end {
        let up_to = ReadBound::LogEnd;
        let spec = ReadSpec { from, max_bytes: 1 << 20, at_least_one: true, up_to };
        let read = broker.partition.read(spec).await.expect("readable");
        let start = log.len();
        read.slices.iter().for_each(|slice| log.extend_from_slice(slice));
        let batches = engine::batch::Batches::new(&log[start..]);
        from = batches.last().expect("some").expect("whole").last_offset().plus(1);
    }
    log
}
