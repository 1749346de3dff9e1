//! This broker's life: it registers, opens its partitions, leads or follows them, moves them between
//! log directories and deletes them. On core 0; what every core does about it are calls.
//!
//! What it needs of the controller it asks by the [link](crate::controller::link), and what the
//! controller has decided it learns from the committed image alone.

pub(crate) mod availability;
pub(crate) mod background;
pub(crate) mod checkpoint_files;
mod clock;
mod departed;
pub(crate) mod dir_failure;
mod directories;
mod epoch_file;
mod heartbeat;
mod home;
mod integrity;
mod join;
pub(crate) mod leadership;
mod loads;
pub(crate) mod moves;
pub(crate) mod publish;
mod publisher;
mod queues;
mod register;
mod reopen;
pub(crate) mod repair;
pub(crate) mod replicas;
mod state;
mod unsupported;

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use futures_util::lock::Mutex;
use wire::primitives::Uuid;

use self::home::Homes;
use self::queues::{Assignments, Leaderless};
pub(crate) use self::state::{BrokerCore, Coordinators};
use crate::boot_error::BootError;
use crate::dirs::Dirs;
use crate::quorum::MetadataReplica;
use crate::quorum::replay::Removed;

/// The broker.
pub(crate) struct Broker {
    core: Rc<BrokerCore>,
    replica: Rc<MetadataReplica>,
    homes: RefCell<Homes>,
    /// Held while the file of the cores is written.
    saving: Mutex<()>,
    /// Random, new with every registration.
    incarnation: Cell<Uuid>,
    /// Epoch of the registration.
    epoch: Cell<i64>,
    /// Partitions that could not be opened.
    offline: Cell<usize>,
    /// Whether recovery has contradicted the clean shutdown that the registration claimed.
    has_incomplete_log: Cell<bool>,
    /// Whether the log directories have missed a registration of this broker.
    is_old_copy: Cell<bool>,
    /// Whether the controlled shutdown has begun. An ordinary heartbeat would unfence the broker again.
    is_leaving: Cell<bool>,
    assignments: Assignments,
    leaderless: RefCell<Leaderless>,
    /// Holds one signal at most: the next heartbeat should not wait for its time.
    heartbeat_due: (flume::Sender<()>, flume::Receiver<()>),
}

impl Broker {
    /// Registers, and puts the metadata into effect: when this returns, every core serves its
    /// partitions. `removed` are topics that the metadata log deletes, `wanted` wakes for commits.
    pub(crate) async fn start(
        core: &Rc<BrokerCore>,
        replica: &Rc<MetadataReplica>,
        dirs: &Dirs,
        removed: &Removed,
        wanted: flume::Receiver<()>,
        incarnation: Uuid,
    ) -> Result<Rc<Self>, BootError> {
        let broker = Self::new(core, replica, dirs, incarnation).await;
        core.broker.begin(&broker);
        broker.join(dirs, removed).await?;
        core.rt.spawn("publisher", publisher::run(Rc::clone(&broker), wanted)).detach();
        core.rt.spawn("heartbeat", heartbeat::run(Rc::clone(&broker))).detach();
        Ok(broker)
    }

    /// Has every core know the metadata on a node that is no broker: it registers nowhere, and no
    /// partition is ever its own.
    pub(crate) async fn start_controller_only(
        core: &Rc<BrokerCore>,
        replica: &Rc<MetadataReplica>,
        dirs: &Dirs,
        wanted: flume::Receiver<()>,
        incarnation: Uuid,
    ) -> Rc<Self> {
        let broker = Self::new(core, replica, dirs, incarnation).await;
        broker.publish(|| ()).await;
        broker.core.broker.begin(&broker);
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
        let homes = Homes::load(&core.rt, core.node.id, core.cores(), dirs).await;
        Rc::new(Self {
            core,
            replica: Rc::clone(replica),
            homes: RefCell::new(homes),
            saving: Mutex::default(),
            incarnation: Cell::new(incarnation),
            epoch: Cell::new(-1),
            offline: Cell::new(0),
            has_incomplete_log: Cell::new(false),
            is_old_copy: Cell::new(false),
            is_leaving: Cell::new(false),
            assignments: Assignments::new(),
            leaderless: RefCell::default(),
            heartbeat_due: flume::bounded(1),
        })
    }

    /// Epoch of the registration.
    pub(crate) fn epoch(&self) -> i64 {
        self.epoch.get()
    }

    /// Number of partitions that this node serves, and of those that it could not open.
    pub(crate) fn partitions(&self) -> (usize, usize) {
        let id = self.core.node.id;
        let all =
            self.replica.committed(|loader| loader.image().topics().partitions_of(id).count());
        (all - self.offline.get(), self.offline.get())
    }
}
