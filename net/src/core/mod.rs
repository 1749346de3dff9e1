//! One core of the node: everything its tasks share, passed to them explicitly.

pub(crate) mod authorizer;
pub(crate) mod availability;
pub(crate) mod certificates;
pub(crate) mod deadlines;
pub(crate) mod departed;
pub(crate) mod expiry;
pub(crate) mod log_limit;
pub(crate) mod metrics;
pub(crate) mod moves;
pub(crate) mod node;
pub(crate) mod partitions;
mod probes;
mod producer_ids;
mod producer_ids_request;
mod pulse;
pub(crate) mod quotas;
pub(crate) mod repairs;
pub(crate) mod replica_throttle;
mod role;
mod serve;
pub(crate) mod token_keys;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::Config;
use engine::buf::FramePool;
use engine::cx::{EngineCx, EngineLimits};
use engine::ids::{BrokerId, CoreId};
use engine::log::ShelfLimits;
use engine::log::dir::{DirContents, LogDir};
use engine::log::journal::JournalLimits;
use engine::producer::ProducerLimits;
use engine::rt::{Instant, MeshPort, Rt};
use futures_util::lock::Mutex;
use replication::cores::PartitionKey;
use replication::image::Image;
use slab::Slab;
use wire::writer::{Encoded, Writer};

use self::authorizer::Authorizer;
use self::availability::Availability;
use self::deadlines::Deadlines;
use self::departed::Departed;
use self::log_limit::LogLimits;
use self::metrics::{NetMetrics, ReplicationMetrics, Requests};
use self::moves::Moves;
use self::node::Node;
use self::partitions::Partitions;
use self::producer_ids::ProducerIds;
use self::quotas::Quotas;
use self::role::Role;
pub(crate) use self::serve::{Notice, Serve, Take};
use crate::api::fetch::session::cache::Sessions;
use crate::broker::Broker;
use crate::broker::replicas::follow::Followed;
use crate::broker::replicas::in_sync::InSyncSets;
use crate::calls::broker::Published;
use crate::conn::budget::{Budget, Pinned, Working};
use crate::conn::read::Memory;
use crate::conn::slots::ConnectionSlots;
use crate::conn::watch::Watch;
use crate::controller::ActiveController;
use crate::coordinator::{Groups, Transactions};
use crate::mesh::{Mesh, Msg};
use crate::peer::{Endpoint, Peers};
use crate::quorum::Replica;

/// One core.
pub(crate) struct Core {
    pub(crate) rt: Rt,
    pub(crate) node: Arc<Node>,
    pub(crate) mesh: Mesh<Self>,
    /// Memory for what sockets receive.
    pub(crate) memory: Rc<Memory>,
    /// Memory that requests take while they are worked on, and answers until they are sent.
    pub(crate) working: Working,
    /// Memory of caches that answers keep until they are sent.
    pub(crate) pinned: Pinned,
    /// The same for replicas: slow consumers must not push them out of in-sync sets.
    pub(crate) pinned_by_replicas: Pinned,
    /// Buffers for answers.
    pub(crate) writers: Writers,
    /// The connections of this core, for its sweep.
    pub(crate) conns: RefCell<Slab<Rc<Watch>>>,
    /// What requests of this core wait for at most.
    pub(crate) deadlines: Rc<Deadlines>,
    /// Core 0's count of all connections.
    pub(crate) connection_slots: ConnectionSlots,
    pub(crate) metrics: NetMetrics,
    pub(crate) replication: ReplicationMetrics,
    /// Results of requests, by API.
    pub(crate) requests: Requests,
    pub(crate) log_limits: LogLimits,
    /// Whose turn it is to write the offset files, on core 0.
    pub(crate) offset_files: Mutex<()>,
    pub(crate) authorizer: Authorizer,
    pub(crate) quotas: Quotas,
    pub(crate) producer_ids: ProducerIds,
    /// Connections to controllers.
    pub(crate) peers: Peers,
    /// Connections to other brokers.
    pub(crate) brokers: Peers,
    /// Connections for what must not wait behind other requests: this broker's signs of life.
    pub(crate) lifeline: Peers,
    /// The storage side of this core.
    pub(crate) engine: Rc<EngineCx>,
    /// This core's hold on each of `log.dirs`, in their order.
    pub(crate) dirs: Vec<Rc<LogDir>>,
    pub(crate) partitions: Partitions,
    /// When the broker first published metadata, right after it registered.
    pub(crate) joined: OnceCell<Instant>,
    /// Which of its replicas cannot serve.
    pub(crate) availability: Availability,
    pub(crate) repairs: repairs::Repairs,
    /// Who follows the partitions that this core leads.
    pub(crate) in_sync: InSyncSets,
    /// The partitions that this core fetches from their leaders.
    pub(crate) followed: Followed,
    /// Of logs that are due for compaction, bytes that were never compacted; as it looked last.
    pub(crate) uncompacted: RefCell<BTreeMap<PartitionKey, u64>>,
    /// Partitions on their way to other log directories.
    pub(crate) moves: Moves,
    /// The groups whose partitions of `__consumer_offsets` this core owns.
    pub(crate) groups: Groups,
    /// The transactional ids that this core coordinates.
    pub(crate) transactions: Transactions,
    /// The fetch sessions that this core opened.
    pub(crate) sessions: RefCell<Sessions>,
    /// What core 0 does for the whole node: its replica of the metadata log, the controller while
    /// this node leads the quorum, and the life of the broker.
    pub(crate) replica: Role<Replica>,
    pub(crate) controller: Role<ActiveController>,
    pub(crate) broker: Role<Broker>,
    /// Brokers that have just stopped serving.
    pub(crate) departed: Departed,
    published: RefCell<Published>,
    stopping: Stopping,
}

/// How far the end of the node is.
#[derive(Default)]
struct Stopping {
    is_draining: Cell<bool>,
    gives_up: Cell<bool>,
}

impl Core {
    /// A core that serves nothing yet.
    pub(crate) fn new(rt: Rt, node: Arc<Node>, port: Rc<MeshPort<Msg<Self>>>) -> Rc<Self> {
        let share = node.config.core_memory(node.cores);
        let frame_bytes_max = size(node.config.socket_request_max_bytes);
        let memory = Memory {
            pool: FramePool::new(part(FRAMES_KEPT, node.cores)),
            filling: Budget::new(part(FILLING_BYTES, node.cores)),
            serving: Budget::new(part(SERVING_BYTES, node.cores)),
            probing: Budget::new(part(PROBING_BYTES, node.cores)),
            large: Budget::new(size(share.requests)),
            frame_bytes_max,
        };
        let session_slots = node.config.max_incremental_fetch_session_cache_slots as usize;
        let published = Published { image: Arc::default(), config: node.config.clone() };
        let engine = EngineCx::new(rt.clone(), engine_limits(&rt, share.cache, node.cores));
        engine.set_producer_limits(producer_limits(&node.config));
        Rc::new(Self {
            engine,
            dirs: node.dirs.iter().map(|dir| attach(&rt, &node, dir)).collect(),
            partitions: Partitions::new(&rt),
            joined: OnceCell::new(),
            availability: Availability::default(),
            repairs: repairs::Repairs::default(),
            in_sync: InSyncSets::new(&rt),
            followed: Followed::default(),
            uncompacted: RefCell::default(),
            moves: Moves::default(),
            groups: Groups::new(&node.config, node.cores),
            transactions: Transactions::new(&node.config, node.cores),
            sessions: RefCell::new(Sessions::new(rt.core(), node.cores, session_slots)),
            replica: Role::default(),
            controller: Role::default(),
            broker: Role::default(),
            mesh: Mesh::new(&rt, port),
            memory: Rc::new(memory),
            working: Working::new(part(WORKING_BYTES, node.cores)),
            pinned: Pinned::new(size(share.pinned), size(share.pinned_by_connection)),
            pinned_by_replicas: Pinned::new(part(REPLICA_BYTES, node.cores), REPLICA_ANSWER_MAX),
            writers: Writers::default(),
            conns: RefCell::default(),
            deadlines: Rc::default(),
            connection_slots: ConnectionSlots::new(node.cores),
            metrics: NetMetrics::default(),
            replication: ReplicationMetrics::default(),
            requests: Requests::new(node.apis),
            log_limits: LogLimits::default(),
            offset_files: Mutex::new(()),
            authorizer: Authorizer::new(&node.config),
            quotas: Quotas::default(),
            producer_ids: ProducerIds::default(),
            peers: Peers::new(&rt, node.id.0.to_string(), &node.to_controllers),
            lifeline: Peers::new(&rt, node.id.0.to_string(), &node.to_controllers),
            brokers: Peers::new(&rt, node.id.0.to_string(), &node.to_brokers),
            departed: Departed::default(),
            published: RefCell::new(published),
            stopping: Stopping::default(),
            node,
            rt,
        })
    }

    /// This core.
    pub(crate) fn id(&self) -> CoreId {
        self.rt.core()
    }

    /// Cores of the node.
    pub(crate) fn cores(&self) -> usize {
        self.node.cores
    }

    /// The metadata as published last.
    pub(crate) fn image(&self) -> Arc<Image> {
        Arc::clone(&self.published.borrow().image)
    }

    /// Looks at the metadata as published last, for a moment.
    pub(crate) fn with_image<T>(&self, look: impl FnOnce(&Image) -> T) -> T {
        look(&self.published.borrow().image)
    }

    /// Image and configuration as published last.
    pub(crate) fn published(&self) -> Published {
        self.published.borrow().clone()
    }

    /// The node's configuration now, dynamic keys included.
    pub(crate) fn config(&self) -> Config {
        self.published.borrow().config.clone()
    }

    /// Swaps the metadata.
    pub(crate) fn set_published(&self, published: Published) {
        self.engine.set_producer_limits(producer_limits(&published.config));
        self.groups.set_published(&published);
        self.partitions.published(&published.image);
        let before = self.image();
        self.authorizer.published(&before, &published.image);
        self.quotas.published(&before, &published.image);
        self.departed.published(self.rt.now(), &before, &published.image);
        drop(before);
        drop(self.published.replace(published));
    }

    /// Where another broker is reached by brokers.
    pub(crate) fn broker_endpoint(&self, id: BrokerId) -> Option<Endpoint> {
        let listener = self.node.config.inter_broker_listener();
        let image = self.image();
        let mut endpoints = image.brokers().get(id)?.endpoints.iter();
        let found = endpoints.find(|known| *known.name == *listener)?;
        Some(Endpoint { host: found.host.to_string(), port: found.port })
    }

    /// The node was asked to stop before it served: it waits for no other node any more.
    pub(crate) fn give_up(&self) {
        self.stopping.gives_up.set(true);
    }

    /// Whether that was asked.
    pub(crate) fn gives_up(&self) -> bool {
        self.stopping.gives_up.get()
    }

    /// Time since the broker joined its cluster.
    pub(crate) fn uptime(&self) -> Duration {
        self.joined.get().map_or(Duration::ZERO, |joined| self.rt.now().since(*joined))
    }

    /// Whether the core finishes what it has and takes nothing new.
    pub(crate) fn is_draining(&self) -> bool {
        self.stopping.is_draining.get()
    }

    /// Starts to drain: every connection ends once it has answered what it has received.
    pub(crate) fn start_draining(&self) {
        self.stopping.is_draining.set(true);
        let conns: Vec<_> = self.conns.borrow().iter().map(|(_, watch)| Rc::clone(watch)).collect();
        conns.iter().for_each(|watch| watch.wake());
    }
}

fn producer_limits(config: &Config) -> ProducerLimits {
    ProducerLimits {
        expiration_ms: config.producer_id_expiration_ms,
        entries_max: config.odradek_partition_producers_max as usize,
    }
}

/// Buffers that answers were encoded into, for the next ones.
#[derive(Debug, Default)]
pub(crate) struct Writers {
    spent: RefCell<Vec<Encoded>>,
}

impl Writers {
    /// An empty writer, with the memory of an earlier one if there is any.
    pub(crate) fn take(&self) -> Writer {
        self.spent.borrow_mut().pop().map_or_else(Writer::new, Writer::recycle)
    }

    /// Takes a sent answer's memory back.
    pub(crate) fn give_back(&self, encoded: Encoded) {
        let mut spent = self.spent.borrow_mut();
        if spent.len() < WRITERS_KEPT && encoded.head.capacity() <= WRITER_BYTES_KEPT {
            spent.push(encoded);
        }
    }
}

fn attach(rt: &Rt, node: &Node, contents: &Arc<DirContents>) -> Rc<LogDir> {
    let dir = LogDir::attach(rt, contents);
    dir.set_journal(JournalLimits {
        bytes: node.config.odradek_journal_bytes,
        append_bytes_max: node.config.odradek_journal_append_max_bytes,
        logs_min: node.config.odradek_journal_partitions_min as usize,
    });
    dir
}

/// Divides a core's cache and its share of the open files.
fn engine_limits(rt: &Rt, cache: u64, cores: usize) -> EngineLimits {
    // Readers of old records need a few windows each: of a small cache that is a larger part.
    let cold = (cache / 8).max(COLD_BYTES_MIN.min(cache / 4));
    // Active and closed segments have a quarter each; connections have the rest.
    let files = size(rt.open_files_max() / 4) / cores;
    EngineLimits {
        tail_bytes: size(cache - cold),
        cold_bytes: size(cold),
        // What the journal holds back stays in memory: as much as the tail may wait with.
        dirty_bytes: size((cache - cold) / 2).max(EngineLimits::default().dirty_bytes),
        shelf: ShelfLimits { segments: files.min(1_000), ..ShelfLimits::default() },
        open_files: files,
    }
}

fn size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// A core's part of what all cores share, but enough to do its work.
fn part(bytes: usize, cores: usize) -> usize {
    (bytes / cores).clamp(bytes / PARTS_MAX, bytes / 2)
}

/// From here on more cores mean more memory.
const PARTS_MAX: usize = 16;
/// Over all cores: frame buffers kept for reuse, enough for a few producers' pipelines of 1 MiB.
const FRAMES_KEPT: usize = 16 << 20;
/// Buffers of small frames being received: 8192 half-sent requests of a page each.
const FILLING_BYTES: usize = 32 << 20;
/// Small requests in service.
const SERVING_BYTES: usize = 64 << 20;
/// First 64 KiB of large frames: 128 of them prove themselves at a time.
const PROBING_BYTES: usize = 8 << 20;
/// What requests become while they are worked on, and answers.
const WORKING_BYTES: usize = 48 << 20;
/// Caches that answers to replicas keep; only where there are any.
const REPLICA_BYTES: usize = 64 << 20;
/// What one replica gets at a time: Kafka's `replica.fetch.response.max.bytes`.
const REPLICA_ANSWER_MAX: usize = 10 << 20;
/// Cache for readers of old records: windows of 256 KiB, of which each reader needs a few.
const COLD_BYTES_MIN: u64 = 8 << 20;
const WRITERS_KEPT: usize = 64;
const WRITER_BYTES_KEPT: usize = 64 << 10;
