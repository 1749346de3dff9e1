//! The share coordinators of one core: a host for each partition of `__share_group_state` that the
//! core owns and this node leads.
//!
//! | file | |
//! |---|---|
//! | `hosted` | loads a coordinator, and prunes its log |
//! | `route` | finds the coordinators of share partitions, and calls each once |
//! | `client` | the same with retries, for group coordinators and partition leaders |
//! | `remote` | requests to share coordinators on other brokers |

mod client;
mod hosted;
mod remote;
mod route;

use std::pin::pin;
use std::rc::Rc;

use coordinator::group::ShareStateFailure;
use coordinator::share_state::{Key, Operation, Shard, StateSettings};
use engine::compress::{Codec, Compression};
use engine::ids::TopicId;
use engine::partition::Partition;
use futures_util::future::{Either, select};
use lean::join_all;
use net_core::calls::Failure;
use net_core::calls::share_state::{ShareStateCall, StateOutcomes};
use net_core::core::Serve;
use net_core::core::deadlines::millis;
use replication::controller::restore::Undelete;
use wire::error_code::ErrorCode;
use wire::primitives::Uuid;

pub use self::client::{
    create_topic, delete, initialize, read, summaries, summaries_at_once, write,
};
pub use self::route::serve_here;
use super::host::{Host, HostSettings};
use super::hosts::Hosts;
use super::{CoordinatorCore, SHARE_GROUP_STATE, cut_off_check};

/// The share coordinators of one core. Their states count as memory of groups.
#[derive(Default)]
pub struct ShareStates {
    hosts: Hosts<Shard>,
}

impl ShareStates {
    /// Starts or ends a host according to a partition's new or unchanged role.
    pub(super) fn follow(&self, core: &Rc<CoordinatorCore>, partition: &Rc<Partition>) {
        if partition.topic() != SHARE_GROUP_STATE {
            return;
        }
        self.hosts.follow(partition, || {
            let config = core.node.config.share();
            let settings = StateSettings {
                updates_per_snapshot: config.updates_per_snapshot,
                append_bytes_max: super::write::bytes_max(partition),
            };
            let shard = Shard::new(settings, &core.groups.budget.memory);
            let codec = u8::try_from(config.state_topic_compression_codec).ok();
            let settings = HostSettings {
                compression: Compression::new(
                    codec.and_then(Codec::from_id).unwrap_or(Codec::None),
                ),
                load_bytes: config.load_buffer_size as usize,
                commit_timeout: millis(config.write_timeout_ms),
                expire_every: millis(config.prune_interval_ms),
                is_cut_off: cut_off_check(core, partition),
                node: core.node.clone(),
            };
            Host::start(&core.rt, partition, settings, shard, Rc::downgrade(core))
        });
    }

    /// Handles a deleted topic: ends the hosts of its partitions, and deletes its share partitions.
    pub(super) fn topic_deleted(&self, id: Uuid) {
        for host in self.hosts.all() {
            match host.is_in(id) {
                true => drop(self.hosts.end(host.id())),
                false => host.with(|shard, _| shard.topic_deleted(id)),
            }
        }
    }

    /// Ends all hosts, before the partitions are closed.
    pub fn close(&self) {
        for host in self.hosts.all() {
            self.hosts.end(host.id());
        }
    }
}

/// Runs on the core that owns the partitions of `__share_group_state`.
impl Serve<CoordinatorCore> for ShareStateCall {
    fn serve(
        core: Rc<CoordinatorCore>,
        Self { group, parts }: Self,
    ) -> impl Future<Output = StateOutcomes> + 'static {
        lean::boxed(async move {
            let (core, group) = (&core, &group);
            let operations = parts.into_iter().map(async |(shard, of, operation)| {
                let no_host = |error| Failure::from_error(&error);
                let host = core.share_states.hosts.serving(shard).map_err(no_host)?;
                // An undelete reads the state of the deleted topic, and then deletes it.
                let is_kept = || match operation {
                    Operation::Summary => super::kept::keeps_share_state(core, of.topic),
                    Operation::Delete => Undelete::of(&core.image(), TopicId(of.topic)).is_some(),
                    _ => false,
                };
                if !route::exists(core, of) && !is_kept() {
                    return Err(Failure::bare(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
                }
                let key = Key { group: group.clone(), of };
                let late = core.deadlines.at(core.rt.now() + host.commit_timeout());
                let outcome =
                    host.call(|shard, now, ticket| shard.operate(now, ticket, key, &operation));
                match select(pin!(outcome), late).await {
                    Either::Left((outcome, _)) => {
                        outcome.map_err(no_host)?.map_err(|error| Failure::from_error(&error))
                    }
                    Either::Right(_) => Err(Failure::new(
                        ErrorCode::COORDINATOR_NOT_AVAILABLE,
                        "the write was not committed within share.coordinator.write.timeout.ms",
                    )),
                }
            });
            join_all(operations).await
        })
    }
}

/// A failure as a group coordinator needs it.
pub(super) fn for_group(failure: net_core::calls::Failure) -> ShareStateFailure {
    let is_fenced = failure.code == ErrorCode::FENCED_STATE_EPOCH;
    ShareStateFailure { code: failure.code.0, is_fenced }
}
