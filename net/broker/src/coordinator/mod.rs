//! Coordinators on one core: a [`Host`] for each partition of `__consumer_offsets`,
//! `__transaction_state` and `__share_group_state` that the core owns and this node leads.
//!
//! ```text
//!             lead                 log read to its end            lost, failed, deleted, stopped
//! partition ───────▶ Host: loading ──────────────────▶ serving ─────────────────────────────▶ gone
//!                            ▲  └─ unreadable ─┐
//!                            └──── backoff ────┘
//! ```
//!
//! The logic is in the state machines of the crate `coordinator`. A host gives each one its timers
//! and its log, and tracks the requests that wait for it. Groups are hosted here, transactions in
//! [`txns`], and the state of share partitions in [`share_state`].

mod budget;
mod confirm;
mod cuts;
pub mod features;
pub mod groups;
pub mod host;
mod hosts;
mod kept;
mod load;
pub mod open_txns;
mod patterns;
pub mod records;
mod replay;
pub mod share_state;
mod state;
pub mod topic;
mod topics;
pub mod txns;
mod write;

use std::cell::Cell;
use std::rc::Rc;

use config::Config;
use coordinator::Memory;
use coordinator::group::{
    Assignor, ConsumerSettings, GroupSettings, MigrationPolicy, Shard, TopicFate,
};
use engine::compress::{Codec, Compression};
use engine::partition::Partition;
use engine::rt::Rt;
use net_core::calls::broker::PublishedMetadata;
pub use net_core::calls::no_host::NoCoordinator;
use net_core::core::budgets::BudgetId;
use net_core::core::deadlines::millis;
use net_core::core::node::Node;
use replication::cores::PartitionKey;
use wire::plant::PlantedBug;
use wire::primitives::Uuid;

use self::budget::Budget;
pub(crate) use self::host::Host;
use self::host::HostSettings;
use self::hosts::Hosts;
pub use self::state::CoordinatorCore;
pub use self::topic::{
    CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE, new_topic, partition_of,
};
use self::topics::Topics;
pub use self::txns::{Transactions, add_partitions_remotely};

/// The groups of one core.
pub struct Groups {
    budget: Budget,
    topics: Rc<Topics>,
    hosts: Hosts<Shard>,
    /// The total number of rebalances on hosts that have since stopped.
    rebalances: Cell<u64>,
}

impl Groups {
    pub fn new(node: &Node) -> Self {
        let budget = Budget::new(node, BudgetId::Groups, "odradek.group.memory.bytes");
        let (topics, hosts) = (Rc::default(), Hosts::default());
        Self { budget, topics, hosts, rebalances: Cell::new(0) }
    }

    /// Updates the metadata that groups see.
    pub fn set_published(&self, published: &PublishedMetadata) {
        let old = published.image.has_mirrors().then(|| self.topics.image());
        self.topics.set(published);
        if let Some(old) = old.filter(|it| !std::ptr::eq(it.configs(), published.image.configs())) {
            cuts::lower_to_cuts(self.all(), &old, &published.image);
        }
    }

    /// The host of a partition of `__consumer_offsets`, if it is ready to serve requests.
    pub fn host(&self, partition: i32) -> Result<Rc<Host>, NoCoordinator> {
        self.hosts.serving(partition)
    }

    /// All hosts of this core, in order of partition.
    pub fn all(&self) -> Vec<Rc<Host>> {
        self.hosts.all()
    }

    /// The memory used by groups.
    pub fn memory(&self) -> &Memory {
        &self.budget.memory
    }

    /// Rebalances begun so far.
    pub fn rebalances(&self) -> u64 {
        let hosts = self.hosts.all();
        let begun = hosts.iter().map(|host| host.with(|shard, _| shard.rebalances()));
        self.rebalances.get() + begun.sum::<u64>()
    }

    /// Starts or ends a host according to a partition's new or unchanged role.
    pub fn follow(&self, core: &Rc<CoordinatorCore>, partition: &Rc<Partition>) {
        if partition.topic() != CONSUMER_OFFSETS {
            return;
        }
        let ended = self.hosts.follow(partition, || {
            let config = core.config();
            let shard = Shard::new(
                settings(&config, partition, planted(&core.rt)),
                &self.budget.memory,
                Rc::clone(&self.topics) as Rc<_>,
            );
            let settings = host_settings(core, partition);
            let outside = groups::GroupShardContext {
                topics: Rc::clone(&self.topics),
                core: Rc::downgrade(core),
            };
            Host::start(&core.rt, partition, settings, shard, outside)
        });
        self.count_ended(ended);
    }

    /// Reloads the groups of a partition after something other than their coordinator has written
    /// to it.
    pub(crate) fn reload(&self, core: &Rc<CoordinatorCore>, partition: &Rc<Partition>) {
        if partition.topic() == CONSUMER_OFFSETS {
            self.count_ended(self.hosts.end(partition.partition().0));
            self.follow(core, partition);
        }
    }

    /// Handles a deleted topic: ends the hosts of its partitions, and removes the topic from all
    /// other groups.
    pub(crate) async fn topic_deleted(&self, rt: &Rt, name: &str, id: Uuid, fate: &TopicFate) {
        let (ended, others): (Vec<_>, Vec<_>) =
            self.all().into_iter().partition(|host| name == CONSUMER_OFFSETS && host.is_in(id));
        for host in ended {
            self.count_ended(self.hosts.end(host.id()));
        }
        let mut pace = rt.pace();
        for host in others {
            // A host that is loading has old offsets. It moves the right ones when it begins to serve.
            if host.is_loaded() || *fate == TopicFate::Gone {
                host.walk(&mut pace, &mut |shard, _, group| {
                    shard.follow_fate(group, (name, id), fate)
                })
                .await;
            }
            host.with(|shard, now| shard.share_topic_deleted(now, id));
        }
    }

    /// Ends all hosts, before the partitions are closed.
    pub fn close(&self) {
        for host in self.all() {
            self.count_ended(self.hosts.end(host.id()));
        }
    }

    fn count_ended(&self, ended: Option<Rc<Host>>) {
        let begun = ended.map_or(0, |host| host.with(|shard, _| shard.rebalances()));
        self.rebalances.set(self.rebalances.get() + begun);
    }
}

fn host_settings(core: &Rc<CoordinatorCore>, partition: &Partition) -> HostSettings {
    let config = &core.node.config;
    let codec = u8::try_from(config.offsets_topic_compression_codec).ok();
    HostSettings {
        compression: Compression::new(codec.and_then(Codec::from_id).unwrap_or(Codec::None)),
        load_bytes: config.offsets_load_buffer_size as usize,
        commit_timeout: millis(config.offsets_commit_timeout_ms),
        expire_every: millis(config.offsets_retention_check_interval_ms),
        is_cut_off: cut_off_check(core, partition),
        node: core.node.clone(),
    }
}

/// Returns a check of whether this broker has lost both its controller session and a follower of the
/// partition, so that another broker has probably become the coordinator.
fn cut_off_check(core: &Rc<CoordinatorCore>, partition: &Partition) -> Box<dyn Fn() -> bool> {
    let key = PartitionKey { topic: partition.topic_id(), partition: partition.partition() };
    let core = Rc::downgrade(&core.broker);
    Box::new(move || core.upgrade().is_some_and(|core| core.isr.is_cut_off(&core, key)))
}

/// The deliberate bug that a simulation test has switched on in the group coordinator, if any.
fn planted(rt: &Rt) -> Option<PlantedBug> {
    let all = [
        PlantedBug::StaleCommits,
        PlantedBug::EarlyHandover,
        PlantedBug::EarlyTaskHandover,
        PlantedBug::ForgottenGenerations,
    ];
    all.into_iter().find(|plant| rt.planted(*plant))
}

fn settings(
    config: &Config,
    partition: &Partition,
    plant: Option<PlantedBug>,
) -> Rc<GroupSettings> {
    let timeout = |ms: i64| i32::try_from(ms).unwrap_or(i32::MAX);
    let assignors = config.group_consumer_assignors.iter();
    Rc::new(GroupSettings {
        session_timeout_ms_min: timeout(config.group_min_session_timeout_ms),
        session_timeout_ms_max: timeout(config.group_max_session_timeout_ms),
        initial_delay: millis(config.group_initial_rebalance_delay_ms),
        members_max: config.group_max_size as usize,
        metadata_len_max: config.offset_metadata_max_bytes as usize,
        retention_ms: i64::from(config.offsets_retention_minutes) * 60_000,
        append_bytes_max: write::bytes_max(partition),
        consumer: ConsumerSettings {
            timings: topics::timings_of(config),
            members_max: config.group_consumer_max_size as usize,
            assignors: assignors.filter_map(|name| Assignor::named(name)).collect(),
            pattern_refresh_ms: config.group_consumer_regex_refresh_interval_ms,
            migration: MigrationPolicy::named(&config.group_consumer_migration_policy)
                .expect("the key allows no other"),
        },
        plant,
    })
}
