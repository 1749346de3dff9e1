//! The coordinators of one core, and how they follow the broker's partitions.

use std::ops::Deref;
use std::rc::Rc;

use engine::partition::Partition;
use engine::waiters::FifoLock;
use futures_util::future::LocalBoxFuture;
use net_core::calls::broker::PublishedMetadata;
use net_core::core::{Core, Layer};
use replication::image::Topic;

use super::share_state::ShareStates;
use super::{Groups, Transactions, kept};
use crate::broker::{BrokerCore, Coordinators};

/// A core with its group, transaction and share coordinators.
pub struct CoordinatorCore {
    base: Rc<Core>,
    pub(super) broker: Rc<BrokerCore>,
    /// The groups whose partitions of `__consumer_offsets` this core owns.
    pub groups: Groups,
    /// The transactional ids that this core coordinates.
    pub transactions: Transactions,
    /// The share partitions whose state this core stores.
    pub share_states: ShareStates,
    pub(super) pattern_turn: FifoLock,
}

impl CoordinatorCore {
    pub fn new(broker: &Rc<BrokerCore>) -> Rc<Self> {
        let node = &broker.node;
        let core = Rc::new(Self {
            base: Rc::<Core>::clone(broker),
            broker: Rc::clone(broker),
            groups: Groups::new(node),
            transactions: Transactions::new(node),
            share_states: ShareStates::default(),
            pattern_turn: FifoLock::default(),
        });
        broker.set_coordinators(Rc::<Self>::downgrade(&core));
        core
    }
}

impl Coordinators for CoordinatorCore {
    fn metadata_changed(&self, published: &PublishedMetadata) {
        self.groups.set_published(published);
    }

    fn role_changed(self: Rc<Self>, partition: &Rc<Partition>) {
        self.groups.follow(&self, partition);
        self.transactions.follow(&self, partition);
        self.share_states.follow(&self, partition);
    }

    fn directory_failed(self: Rc<Self>, partition: &Rc<Partition>) {
        self.groups.follow(&self, partition);
        self.share_states.follow(&self, partition);
    }

    fn topic_deleted<'a>(&'a self, topic: &'a Topic) -> LocalBoxFuture<'a, ()> {
        lean::boxed(async move {
            let fate = kept::fate_of(self, topic.id.0);
            self.groups.topic_deleted(&self.rt, &topic.name, topic.id.0, &fate).await;
            self.transactions.topic_deleted(&topic.name);
            if !kept::keeps_share_state(self, topic.id.0) {
                self.share_states.topic_deleted(topic.id.0);
            }
        })
    }

    fn topic_undeleted(&self) -> LocalBoxFuture<'_, ()> {
        lean::boxed(async move {
            for host in self.groups.all().iter().filter(|it| it.is_loaded()) {
                kept::follow_fates(host).await;
            }
        })
    }

    fn tick(&self) {
        let Self { groups, transactions, .. } = self;
        let usages = vec![
            groups.budget.tick(&self.rt, &self.node, || groups.all()),
            transactions.budget.tick(&self.rt, &self.node, || transactions.all()),
        ];
        self.node.resources.budgets.report(self.id(), usages);
    }
}

impl Deref for CoordinatorCore {
    type Target = Rc<Core>;

    fn deref(&self) -> &Rc<Core> {
        &self.base
    }
}

impl Layer for CoordinatorCore {}
