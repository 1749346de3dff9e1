//! One core of the node: everything its tasks share, passed to them explicitly.
//!
//! [`Core`] holds only what every layer needs. Each higher layer (a folder) has a state struct in its
//! `state.rs` (`BrokerCore`, `ApiCore` and so on). That struct dereferences to the [`Core`], and has a field
//! for each lower layer that it uses, so no layer can reach the state of a higher one.

pub mod audit;
pub mod authorizer;
pub mod budgets;
pub mod busyness;
pub mod certificates;
pub mod clock;
pub mod deadlines;
pub mod descriptors;
pub mod events;
pub mod expiry;
pub mod fetch_slots;
pub mod history;
pub mod kerberos;
pub mod log_limit;
pub mod metrics;
pub mod mirror_logins;
pub mod names;
pub mod node;
mod own_principal;
pub(crate) mod own_tickets;
pub(crate) mod own_token;
pub mod partitions;
pub mod probes;
pub mod quotas;
pub mod replica_throttle;
mod role;
mod serve;
pub mod telemetry;
pub mod token_groups;
pub mod token_keys;
pub mod unproven;
pub mod walks;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use config::Config;
use engine::cx::{EngineCx, EngineLimits};
use engine::ids::CoreId;
use engine::log::SegmentLruLimits;
use engine::log::dir::{DirContents, LogDir};
use engine::log::journal::JournalLimits;
use engine::producer::ProducerLimits;
use engine::rt::{MeshPort, Rt};
use engine::waiters::Waiters;
use net_metrics::families::NetMetrics;
use replication::image::Image;

use self::authorizer::Authorizer;
use self::deadlines::Deadlines;
use self::log_limit::LogLimits;
use self::metrics::Requests;
use self::node::Node;
use self::partitions::Partitions;
use self::quotas::Quotas;
pub use self::role::Role;
pub use self::serve::{Layer, Notice, Serve};
use crate::calls::broker::PublishedMetadata;
use crate::mesh::{Mesh, Msg};

/// One core.
pub struct Core {
    pub rt: Rt,
    pub node: Arc<Node>,
    pub mesh: Mesh<Self>,
    /// The deadlines of this core's waiting requests.
    pub deadlines: Rc<Deadlines>,
    pub metrics: NetMetrics,
    /// Results of requests, by API.
    pub requests: Requests,
    pub log_limits: LogLimits,
    pub authorizer: Authorizer,
    pub quotas: Quotas,
    /// The storage side of this core.
    pub engine: Rc<EngineCx>,
    /// This core's handle for each of `log.dirs`, in their order.
    pub dirs: Vec<Rc<LogDir>>,
    pub partitions: Partitions,
    /// The metadata and the configuration as published last. Each core has reference counts of its own for
    /// them: requests clone both, and shared counts would move between the CPUs' caches each time.
    image: RefCell<Arc<Image>>,
    config: RefCell<Rc<Config>>,
    stopping: Stopping,
    /// Woken when `image`, `config` or `stopping` changes.
    changed: Waiters,
}

/// The progress of the node's shutdown.
#[derive(Default)]
struct Stopping {
    is_draining: Cell<bool>,
    gives_up: Cell<bool>,
}

impl Core {
    /// A core that serves nothing yet.
    pub fn new(rt: Rt, node: Arc<Node>, port: Rc<MeshPort<Msg<Self>>>) -> Rc<Self> {
        let engine = EngineCx::new(rt.clone(), engine_limits(&rt, &node.config, node.cores));
        engine.share_segment_lru(&node.resources.segment_lru);
        engine.set_producer_limits(producer_limits(&node.config));
        Rc::new(Self {
            engine,
            dirs: node.dirs.iter().map(|dir| attach(&rt, &node, dir)).collect(),
            partitions: Partitions::new(&rt),
            mesh: Mesh::new(&rt, port),
            deadlines: Rc::default(),
            metrics: NetMetrics::default(),
            requests: Requests::new(node.apis),
            log_limits: LogLimits::default(),
            authorizer: Authorizer::new(&node.config),
            quotas: Quotas::default(),
            image: RefCell::default(),
            config: RefCell::new(Rc::new(node.config.clone())),
            stopping: Stopping::default(),
            changed: Waiters::default(),
            node,
            rt,
        })
    }

    /// This core's id.
    pub fn id(&self) -> CoreId {
        self.rt.core()
    }

    /// The number of cores of the node.
    pub fn cores(&self) -> usize {
        self.node.cores
    }

    /// The metadata as published last.
    pub fn image(&self) -> Arc<Image> {
        Arc::clone(&self.image.borrow())
    }

    /// Passes the current metadata image to a closure, without cloning it.
    pub fn with_image<T>(&self, inspect: impl FnOnce(&Image) -> T) -> T {
        inspect(&self.image.borrow())
    }

    /// Image and configuration as published last.
    pub fn published(&self) -> PublishedMetadata {
        PublishedMetadata { image: self.image(), config: Config::clone(&self.config()) }
    }

    /// The node's configuration now, dynamic keys included.
    pub fn config(&self) -> Rc<Config> {
        Rc::clone(&self.config.borrow())
    }

    /// Replaces this core's metadata image and configuration.
    pub fn set_published(&self, published: PublishedMetadata) {
        if self.id() == CoreId(0) && self.node.config.has_registry() {
            self.node.publish_for_registry(&published);
        }
        self.engine.set_producer_limits(producer_limits(&published.config));
        self.partitions.published(&published.image);
        let before = self.image();
        self.authorizer.published(&before, &published.image);
        self.quotas.published(&before, &published.image);
        drop(before);
        // The copy is shallow: it shares all parts of the image.
        drop(self.image.replace(Arc::new(Image::clone(&published.image))));
        drop(self.config.replace(Rc::new(published.config)));
        self.changed.wake_all();
    }

    /// Waits for a condition on [`Self::image`], [`Self::config`], [`Self::gives_up`] or [`Self::is_draining`].
    /// No other change wakes the caller.
    pub fn wait_for(&self, holds: impl Fn() -> bool) -> impl Future<Output = ()> {
        self.changed.until_true(holds)
    }

    /// The number of active segments that each core keeps open.
    pub fn open_segments_max(&self) -> usize {
        descriptors::Descriptors::divide(self.rt.open_files_max(), self.cores()).active
    }

    /// Aborts the startup after a shutdown request: the node stops waiting for other nodes.
    pub fn give_up(&self) {
        self.stopping.gives_up.set(true);
        self.changed.wake_all();
    }

    /// Whether a shutdown was requested during startup.
    pub fn gives_up(&self) -> bool {
        self.stopping.gives_up.get()
    }

    /// Whether the core is shutting down: it finishes requests in flight and accepts no new ones.
    pub fn is_draining(&self) -> bool {
        self.stopping.is_draining.get()
    }

    /// Makes [`Self::is_draining`] true. The caller must wake the connections.
    pub(crate) fn set_draining(&self) {
        self.stopping.is_draining.set(true);
        self.changed.wake_all();
    }
}

fn producer_limits(config: &Config) -> ProducerLimits {
    ProducerLimits {
        expiration_ms: config.producer_id_expiration_ms,
        entries_max: config.odradek_partition_producers_max as usize,
    }
}

fn attach(rt: &Rt, node: &Node, contents: &Arc<DirContents>) -> Rc<LogDir> {
    let dir = LogDir::attach(rt, contents);
    dir.inherit_from_missing_cores(node.cores);
    let (bytes_max, writes_max) = node.config.journal_growth(node.cores);
    dir.set_journal(JournalLimits {
        bytes: node.config.odradek_journal_bytes,
        bytes_max,
        writes_max,
        append_bytes_max: node.config.odradek_journal_append_max_bytes,
        logs_min: node.config.odradek_journal_partitions_min as usize,
        bypass_bytes: node.config.odradek_journal_bypass_bytes,
    });
    dir
}

/// Divides a core's cache and its share of the open files.
fn engine_limits(rt: &Rt, config: &Config, cores: usize) -> EngineLimits {
    let cache = config.core_memory(cores).cache;
    // Consumers of old records need a few read buffers each, so they get a larger share of a small cache.
    let cold = (cache / 8).max(COLD_BYTES_MIN.min(cache / 4));
    let files = descriptors::Descriptors::divide(rt.open_files_max(), cores);
    EngineLimits {
        tail_bytes: size(cache - cold),
        cold_bytes: size(cold),
        // Bytes in the journal stay in memory until they are written to their segments, so scale this limit
        // with the cache for recent records.
        dirty_bytes: size((cache - cold) / 2).max(EngineLimits::default().dirty_bytes),
        segment_lru: SegmentLruLimits {
            segments: files.closed,
            bytes: size(config.odradek_index_cache_bytes) / cores,
        },
        open_files: files.active,
    }
}

pub fn size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// The minimum cache for consumers of old records. Each needs a few read buffers of 256 KiB.
const COLD_BYTES_MIN: u64 = 8 << 20;
