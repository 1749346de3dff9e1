//! Connects the group coordinator to its host: loading, offset expiry, resolving regular
//! expressions, and the state of share partitions.

use std::pin::pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use coordinator::group::{
    ChangeShareState, GroupError, HostRequest, Rebalance, ResolvePatterns, Response, Shard,
    StateChange, TopicSource,
};
use coordinator::host::CurrentTime;
use engine::rt::Pace;
use futures_util::future::{Either, select};
use lean::SortedSet;
use net_core::calls::connections::Principal;
use net_core::core::authorizer::{Operation, Requester, ResourceKind};
use net_core::core::events::Event;
use net_core::core::walks::ITEMS_A_TURN;
use wire::record::group::{GroupRecord, OffsetCommitKey};

use super::host::{Host, HostedCoordinator};
use super::topics::Topics;
use super::{CoordinatorCore, cuts, kept, load, share_state};

/// What the host of a shard needs to serve its requests.
pub struct GroupShardContext {
    pub(super) topics: Rc<Topics>,
    pub(super) core: Weak<CoordinatorCore>,
}

impl HostedCoordinator for Shard {
    const WHAT: &'static str = "groups";
    type Outside = GroupShardContext;

    async fn load(host: &Host<Self>) -> Result<(), String> {
        load::load(host).await
    }

    fn began_serving(host: &Rc<Host<Self>>) {
        cuts::lower_after_load(host);
        kept::follow_after_load(host);
    }

    async fn expire_old(host: &Host<Self>) {
        host.with(|shard, now| shard.forget_unknown_share_topics(now));
        kept::follow_fates(host).await;
        host.walk(&mut host.rt.pace(), &mut |shard, now, name| {
            shard.expire_offsets_of(host.for_expiry(now), name)
        })
        .await;
    }

    fn needs_confirmation(response: &Response, _is_immediate: bool) -> bool {
        match response {
            Response::Joined(Err((error, _)))
            | Response::Synced(Err(error))
            | Response::Heartbeat(Err(error)) => is_fatal(*error),
            Response::Streams(Err(rejection)) => is_fatal(rejection.error),
            Response::Parts(Err(error)) => *error == GroupError::FencedInstance,
            _ => false,
        }
    }

    fn unused_key() -> Option<Vec<u8>> {
        let key = OffsetCommitKey { group: String::new(), topic: String::new(), partition: -1 };
        GroupRecord::OffsetCommit(key, None).key().ok()
    }

    fn report_events(&mut self, outside: &GroupShardContext) {
        while let Some(Rebalance { group, cause }) = self.take_rebalance() {
            let Some(core) = outside.core.upgrade() else { return };
            let event = Event {
                is_warning: cause.is_failure(),
                group: Some(group.to_string()),
                ..Event::new("rebalance", format!("group {group} began a rebalance: {cause}"))
            };
            core.node.diagnostics.events.record(core.rt.wall_ms(), event);
        }
    }

    async fn fulfill(host: Rc<Host<Self>>, query: HostRequest) {
        match query {
            HostRequest::Resolve(query) => resolve(&host, query).await,
            HostRequest::ShareState(query) => change_share_state(&host, query).await,
        }
    }
}

/// Whether the error follows from the group's state, and makes a member give up instead of joining again.
pub fn is_fatal(error: GroupError) -> bool {
    matches!(
        error,
        GroupError::FencedInstance
            | GroupError::UnreleasedInstance
            | GroupError::Full { .. }
            | GroupError::InconsistentProtocol
            | GroupError::NotFound
            | GroupError::NotConsumer
            | GroupError::NotShare
            | GroupError::NotStreams
            | GroupError::NotUpgraded(_)
            | GroupError::InvalidTopology
            // Among the invalid requests are tasks and topologies that differ from the group's.
            | GroupError::InvalidRequest(_)
    )
}

/// Visits one group, and returns how many offsets or members that took.
type Visit<'a> = dyn FnMut(&mut Shard, CurrentTime, &Rc<str>) -> usize + 'a;

impl Host {
    /// Visits the groups in order, and lets other tasks run in between. A host that ends has no groups left, so
    /// the walk ends too.
    pub async fn walk(&self, pace: &mut Pace<'_>, visit: &mut Visit<'_>) {
        let mut after: Option<Rc<str>> = None;
        loop {
            let (items, is_done) = self.with(|shard, now| {
                let mut items = 0;
                while items < ITEMS_A_TURN {
                    let Some(name) = shard.group_after(after.as_deref()) else {
                        return (items, true);
                    };
                    items += 1 + visit(shard, now, &name);
                    after = Some(name);
                }
                (items, false)
            });
            pace.visit(items).await;
            if is_done {
                return;
            }
        }
    }
}

/// Has the share coordinators create or delete state.
async fn change_share_state(host: &Host, ChangeShareState { group, change }: ChangeShareState) {
    let Some(core) = host.outside.core.upgrade() else { return };
    let changing = pin!(async {
        match change {
            StateChange::Initialize(parts) => share_state::initialize(&core, &group, parts).await,
            StateChange::Delete(parts) => share_state::delete(&core, &group, parts).await,
        }
    });
    // A late retry could undo what the next coordinator has done: a deletion has no epoch that would fence it.
    let moved = pin!(host.ended.until_true(|| host.is_gone()));
    let Either::Right((results, _)) = select(moved, changing).await else { return };
    let results: Vec<_> =
        results.into_iter().map(|it| it.map_err(share_state::for_group)).collect();
    host.with(|shard, now| shard.share_state_changed(now, &group, &results));
}

/// Resolves a group's regular expressions to topics, yielding to other tasks as it goes.
///
/// Topics that the member may not describe are left out, as in Kafka: a client that is assigned one
/// cannot look up its name, and then consumes nothing at all.
async fn resolve(host: &Host, query: ResolvePatterns) {
    let ResolvePatterns { group, patterns, user, user_groups, client_host } = query;
    let Some(core) = host.outside.core.upgrade() else { return };
    let image = host.outside.topics.image();
    let (authorizer, principal) = (host.outside.topics.authorizer(), Principal::user(&user));
    let groups = &image.acls().named_groups(user_groups.as_deref().unwrap_or_default());
    let ip = client_host.trim_start_matches('/').parse();
    let may_describe = |topic: &str| {
        ip.as_ref().is_ok_and(|ip| {
            let requester = Requester { principal: &principal, groups, host: *ip };
            authorizer.allows(
                image.acls(),
                requester,
                Operation::Describe,
                ResourceKind::Topic,
                topic,
            )
        })
    };
    let version = host.outside.topics.version();
    let mut found = Vec::with_capacity(patterns.len());
    for pattern in patterns {
        let mut topics = SortedSet::new();
        // An expression loaded from the log may be valid only in Kafka's syntax; it then
        // matches nothing.
        if let Ok(matcher) = core.compile(&pattern).await {
            let names = image.topics().iter().map(|topic| Arc::clone(&topic.name));
            let mut pace = host.rt.pace();
            for name in core.matching(&matcher, names, |name| name).await {
                if may_describe(&name) {
                    topics.insert(name.to_string());
                }
                pace.visit(1).await;
            }
        }
        found.push((pattern, topics));
    }
    host.with(|shard, now| shard.resolved(now, &group, version, found));
}
