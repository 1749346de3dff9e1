//! The broker's life cycle: it registers, opens its partitions, leads or follows them, moves them
//! between log directories and cores, and deletes them. Core 0 drives this, and sends calls to the other
//! cores.
//!
//! The broker sends requests to the controller through the [link](net_metadata::controller::link), and
//! learns the controller's decisions only from the committed metadata image.

pub mod append;
pub mod availability;
pub mod background;
pub mod checked_time;
pub mod checkpoint_files;
mod clock;
mod copies;
pub mod core_moves;
pub mod departed;
pub(crate) mod dir_failure;
pub mod dir_move;
mod directories;
mod epoch_file;
mod events;
mod handover;
mod heartbeat;
mod integrity;
mod join;
pub mod kept;
pub mod leadership;
mod leaving;
mod loads;
mod location;
pub mod mirrored;
pub(crate) mod offset_files;
mod publish;
mod publisher;
mod queues;
mod reach;
pub mod read;
mod register;
mod reopen;
pub mod repair;
pub mod replicas;
mod requests;
mod set_aside;
mod state;
mod unsupported;

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use engine::waiters::Signal;
use futures_util::lock::Mutex;
use net_metadata::boot_error::BootError;
use net_metadata::dirs::Dirs;
use net_metadata::quorum::MetadataReplica;
use net_metadata::quorum::replay::RemovedTopics;
use replication::image::{ConfigMap, Image};
use wire::primitives::Uuid;

use self::location::Locations;
use self::queues::{Assignments, Leaderless};
pub use self::state::{BrokerCore, Coordinators, SharePartitions};

/// This node's broker role; lives on core 0.
pub struct Broker {
    core: Rc<BrokerCore>,
    replica: Rc<MetadataReplica>,
    locations: RefCell<Locations>,
    /// The image that `locations` and the disks agree with, if the cores were given newer leaders than it has.
    overtaken: Cell<Option<Image>>,
    /// Held while the map of partitions to cores is saved.
    saving: Mutex<()>,
    /// Whether that map has changed since it was last saved.
    has_unsaved_locations: Cell<bool>,
    /// Held while the cores delete partitions, and while a partition moves between cores.
    deleting: Mutex<()>,
    /// A random id, new for every registration.
    incarnation: Cell<Uuid>,
    /// The broker epoch; −1 until the broker is registered.
    epoch: Cell<i64>,
    /// Partitions that could not be opened.
    offline: Cell<usize>,
    /// Whether log recovery found an incomplete log, although the registration claimed a clean shutdown.
    has_incomplete_log: Cell<bool>,
    /// Whether the log directories were restored from a copy made before this broker's last registration.
    is_old_copy: Cell<bool>,
    /// Whether the controlled shutdown has begun. An ordinary heartbeat would unfence the broker again.
    is_leaving: Cell<bool>,
    /// Whether the metadata of the start has been published, so that further changes are events.
    is_past_start: Cell<bool>,
    assignments: Assignments,
    leaderless: RefCell<Leaderless>,
    /// The values that replace this broker's static defaults, because other brokers keep more records.
    held_back: RefCell<ConfigMap>,
    /// The image for which `held_back` is right.
    held_back_for: RefCell<Image>,
    /// Signals that the next heartbeat should be sent at once. Holds one signal at most.
    heartbeat_due: Signal,
}

impl Broker {
    /// Registers the broker and applies the metadata. When this returns, every core serves its
    /// partitions. `removed` lists the topics that the metadata log deletes, and `wanted` signals
    /// new commits.
    pub async fn start(
        core: &Rc<BrokerCore>,
        replica: &Rc<MetadataReplica>,
        dirs: &Dirs,
        removed: &RemovedTopics,
        wanted: flume::Receiver<()>,
        incarnation: Uuid,
    ) -> Result<Rc<Self>, BootError> {
        let broker = Self::new(core, replica, dirs, incarnation).await;
        core.broker.begin(&broker);
        dir_failure::watch_for_hangs(&broker);
        broker.join(dirs, removed).await?;
        core.rt.spawn("publisher", publisher::run(Rc::clone(&broker), wanted)).detach();
        core.rt.spawn("heartbeat", heartbeat::run(Rc::clone(&broker))).detach();
        core.rt.spawn("broker probes", reach::run(Rc::clone(&broker))).detach();
        Ok(broker)
    }

    /// Starts publishing the metadata to every core on a controller-only node, which never
    /// registers as a broker and owns no partitions.
    pub async fn start_controller_only(
        core: &Rc<BrokerCore>,
        replica: &Rc<MetadataReplica>,
        dirs: &Dirs,
        wanted: flume::Receiver<()>,
        incarnation: Uuid,
    ) -> Rc<Self> {
        let broker = Self::new(core, replica, dirs, incarnation).await;
        broker.publish(|| ()).await;
        broker.core.broker.begin(&broker);
        dir_failure::watch_for_hangs(&broker);
        broker.core.rt.spawn("publisher", publisher::run(Rc::clone(&broker), wanted)).detach();
        broker
    }

    async fn new(
        core: &Rc<BrokerCore>,
        replica: &Rc<MetadataReplica>,
        dirs: &Dirs,
        incarnation: Uuid,
    ) -> Rc<Self> {
        let core = Rc::clone(core);
        let numa = &core.node.resources.numa;
        let locations = Locations::load(&core.rt, core.node.id, core.cores(), dirs, numa).await;
        Rc::new(Self {
            core,
            replica: Rc::clone(replica),
            locations: RefCell::new(locations),
            overtaken: Cell::new(None),
            saving: Mutex::default(),
            has_unsaved_locations: Cell::new(false),
            deleting: Mutex::default(),
            incarnation: Cell::new(incarnation),
            epoch: Cell::new(-1),
            offline: Cell::new(0),
            held_back: RefCell::default(),
            held_back_for: RefCell::default(),
            has_incomplete_log: Cell::new(false),
            is_old_copy: Cell::new(false),
            is_leaving: Cell::new(false),
            is_past_start: Cell::new(false),
            assignments: Assignments::new(),
            leaderless: RefCell::default(),
            heartbeat_due: Signal::default(),
        })
    }

    /// The broker epoch; −1 until the broker is registered.
    pub fn epoch(&self) -> i64 {
        self.epoch.get()
    }

    /// Number of partitions that this node serves, and of those that it could not open.
    pub fn partitions(&self) -> (usize, usize) {
        let id = self.core.node.id;
        let all =
            self.replica.committed(|loader| loader.image().topics().partitions_of(id).count());
        (all - self.offline.get(), self.offline.get())
    }
}
