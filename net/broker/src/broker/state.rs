//! The broker's state on one core: everything about its replicas other than their logs.

use std::cell::{Cell, OnceCell, RefCell};
use std::ops::Deref;
use std::rc::{Rc, Weak};
use std::time::Duration;

use engine::partition::Partition;
use engine::rt::Instant;
use futures_util::future::LocalBoxFuture;
use lean::SortedMap;
use net_core::calls::broker::PublishedMetadata;
use net_core::calls::share_partitions::MovedSharePartition;
use net_core::core::{Core, Layer, Role};
use net_core::peer::PeerCore;
use net_metadata::controller::ControllerCore;
use net_metrics::families::ReplicationMetrics;
use replication::cores::PartitionKey;
use replication::image::Topic;

use super::Broker;
use super::availability::state::Availability;
use super::departed::DepartedBrokers;
use super::dir_move::state::DirMoves;
use super::kept::state::KeptState;
use super::offset_files::OffsetFiles;
use super::repair::state::Repairs;
use super::replicas::follow::Followed;
use super::replicas::in_sync::IsrTable;

/// A core with the state of its replicas.
pub struct BrokerCore {
    base: Rc<Core>,
    pub peers: Rc<PeerCore>,
    pub controller: Rc<ControllerCore>,
    /// The broker's registration and lifecycle. Only core 0 has it.
    pub(super) broker: Role<Broker>,
    /// When the broker first published metadata, after it had registered and opened its logs.
    pub(super) joined: OnceCell<Instant>,
    /// Until when Produce is paused for a controlled shutdown; see `handover`.
    pub(super) hands_over_until: Cell<Option<Instant>>,
    /// Which of this core's replicas cannot serve.
    pub(super) availability: Availability,
    pub repairs: Repairs,
    /// The ISRs of the partitions that this core leads.
    pub isr: IsrTable,
    /// The partitions that this core fetches from their leaders.
    pub(crate) followed: Followed,
    /// Uncompacted bytes of each log that is due for compaction, as of the cleaner's last check.
    pub uncompacted: RefCell<SortedMap<PartitionKey, u64>>,
    /// Partitions that are being moved to other log directories.
    pub(super) dir_moves: DirMoves,
    /// What the offset checkpoint files hold. Only core 0 uses it.
    pub(super) offset_files: OffsetFiles,
    /// The work for the replicas of deleted topics. Only core 0 uses it.
    pub(super) kept: KeptState,
    pub replication: ReplicationMetrics,
    /// Brokers that were just fenced.
    pub departed: DepartedBrokers,
    /// Weak, because the coordinators hold this struct.
    coordinators: OnceCell<Weak<dyn Coordinators>>,
    share_partitions: OnceCell<Weak<dyn SharePartitions>>,
}

/// How the broker notifies a core's coordinators of changes. A trait, because they are in a higher layer,
/// which this module may not import.
pub trait Coordinators {
    /// New metadata is about to take effect.
    fn metadata_changed(&self, published: &PublishedMetadata);
    /// A partition has become leader or follower, or has kept its role.
    fn role_changed(self: Rc<Self>, partition: &Rc<Partition>);
    /// The log directory of a partition has failed.
    fn directory_failed(self: Rc<Self>, partition: &Rc<Partition>);
    /// The topic's partitions are about to be deleted.
    fn topic_deleted<'a>(&'a self, topic: &'a Topic) -> LocalBoxFuture<'a, ()>;
    /// A deleted topic has come back.
    fn topic_undeleted(&self) -> LocalBoxFuture<'_, ()>;
    /// About a second has passed.
    fn tick(&self);
}

/// How a partition that moves to another core takes its share partitions along. They are in a higher layer.
pub trait SharePartitions {
    /// Whether the partition's share partitions have no changes to store, and no request to the share
    /// coordinator under way.
    fn are_stored(&self, key: PartitionKey) -> bool;
    /// Waits until each of them has been stored.
    fn until_stored(&self, key: PartitionKey) -> LocalBoxFuture<'_, ()>;
    /// Removes the partition's share partitions from this core.
    fn begin_core_move(&self, key: PartitionKey) -> Vec<MovedSharePartition>;
    /// Continues the moved share partitions on this core.
    fn finish_core_move(self: Rc<Self>, key: PartitionKey, moved: Vec<MovedSharePartition>);
}

impl BrokerCore {
    pub fn new(peers: &Rc<PeerCore>, controller: &Rc<ControllerCore>) -> Rc<Self> {
        Rc::new(Self {
            base: Rc::<Core>::clone(peers),
            peers: Rc::clone(peers),
            controller: Rc::clone(controller),
            broker: Role::default(),
            joined: OnceCell::new(),
            hands_over_until: Cell::new(None),
            availability: Availability::default(),
            repairs: Repairs::default(),
            isr: IsrTable::new(&peers.rt),
            followed: Followed::new(peers),
            uncompacted: RefCell::default(),
            dir_moves: DirMoves::default(),
            offset_files: OffsetFiles::default(),
            kept: KeptState::default(),
            replication: ReplicationMetrics::default(),
            departed: DepartedBrokers::default(),
            coordinators: OnceCell::new(),
            share_partitions: OnceCell::new(),
        })
    }

    /// Registers the coordinators, before any metadata is published.
    pub(crate) fn set_coordinators(&self, coordinators: Weak<dyn Coordinators>) {
        assert!(self.coordinators.set(coordinators).is_ok(), "a core has one set of coordinators");
    }

    /// Registers the share partitions, before any partition moves.
    pub(crate) fn set_share_partitions(&self, layer: Weak<dyn SharePartitions>) {
        assert!(self.share_partitions.set(layer).is_ok(), "a core has one layer of them");
    }

    /// The share partitions, unless the core has ended and dropped them.
    pub(super) fn share_partitions(&self) -> Option<Rc<dyn SharePartitions>> {
        self.share_partitions.get()?.upgrade()
    }

    /// The coordinators, unless the core has ended and dropped them.
    pub(super) fn coordinators(&self) -> Option<Rc<dyn Coordinators>> {
        self.coordinators.get()?.upgrade()
    }

    /// Calls the coordinators, unless the core has ended and dropped them.
    pub(super) fn notify_coordinators(&self, notify: impl FnOnce(Rc<dyn Coordinators>)) {
        if let Some(coordinators) = self.coordinators() {
            notify(coordinators);
        }
    }

    /// Puts new metadata into effect in every layer of this core.
    pub(super) fn publish(&self, published: PublishedMetadata) {
        self.notify_coordinators(|it| it.metadata_changed(&published));
        self.departed.published(self.rt.now(), &self.image(), &published.image);
        self.set_published(published);
    }

    /// Time since the broker joined its cluster.
    pub fn uptime(&self) -> Duration {
        self.joined.get().map_or(Duration::ZERO, |joined| self.rt.now().since(*joined))
    }
}

impl Deref for BrokerCore {
    type Target = Rc<Core>;

    fn deref(&self) -> &Rc<Core> {
        &self.base
    }
}

impl Layer for BrokerCore {}
