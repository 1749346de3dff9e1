//! DescribeFacts (21000), v0: what only this node knows, for `odradek status`, the console and the balancer.
//!
//! It never waits for the controller or another node. Each core reports its own replicas and groups,
//! and a core or disk that is late is left out. Every section has a size limit.
//!
//! To add a section: a bit and a tagged field in the schema, a file here, and a line in [`respond`].

mod causes;
mod clients;
mod cluster;
mod groups;
mod load;
mod mirrors;
mod older_leaders;
mod past;
mod replicas;
mod users;

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use engine::ids::BrokerId;
use engine::rt::Instant;
use futures_util::future::{Either, join3, select};
use lean::{SortedMap, SortedSet, join_all};
use net_core::calls::facts::{CoreFacts, GatherFacts, GatheredBytes, GetQuorumFacts};
use net_core::conn::read::Frame;
use net_core::conn::reply::Reply;
use net_core::core::Serve;
use net_core::core::walks::{ASIDE_FROM, aside_for_client};
use net_metadata::controller::link::CONTROLLER;
use replication::image::Image;
use wire::msg::describe_facts::{
    CertificateFacts, DenialFacts, DescribeFactsRequest, DescribeFactsResponse, DirFacts,
    HistoryConflict, IgnoredSettings, NodeFacts, POSITIONS_MAX, QuorumFacts, SigningKeyFailure,
    UnreachableBroker, section,
};

use super::authz::{CLUSTER, Operation, ResourceKind};
use super::facts::{budgets, denials, number, shortened};
use super::{ApiCore, Cx};
use crate::ControlApis;

pub(super) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    match cx.decode(&frame).await {
        Ok(request) => respond(cx, request).await,
        Err(error) => Reply::Close(error),
    }
}

async fn respond(cx: &Cx, request: DescribeFactsRequest) -> Reply {
    let may_alter = cx.may(Operation::Alter, ResourceKind::Cluster, CLUSTER);
    let sections = request.sections & section::ALL & !if may_alter { 0 } else { section::CLIENTS };
    let wants = |section: i32| sections & section != 0;
    let topics: Arc<SortedSet<String>> = Arc::new(request.topics.into_iter().collect());
    let listed = count_listed(cx, sections, &topics).await;
    let elements = listed + topics.len() + request.positions.len();
    let expected = if wants(section::GROUPS) { GROUP_ELEMENTS } else { 0 };
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let (timeout, began) = (timeout.clamp(TIMEOUT_MIN, TIMEOUT_MAX), cx.core.rt.now());
    let is_plain = request.positions.is_empty() && request.lag_of_group.is_none();
    let is_balancer = is_plain && sections == (section::DIRS | section::REPLICAS) && cx.is_node();
    let viewer = Viewer { cx, is_balancer, may_alter };
    let positions = &request.positions[..request.positions.len().min(POSITIONS_MAX)];
    // A disk may hang, and other requests must not wait for this one's memory meanwhile.
    let until = began + timeout / 4 * 3;
    let (mut dirs, quorum, ages_ms) = join3(
        volumes(cx, wants(section::DIRS), until),
        quorum(cx, wants(section::QUORUM), &request.conflicts, until),
        replicas::ages(&viewer, positions, until),
    )
    .await;
    cx.claim(elements + expected).await;
    let until = (began + timeout).max(cx.core.rt.now() + timeout / 4);
    let mut cores =
        cx.core.between_moves(until, async || gather(cx, sections, &topics, until).await).await;
    let mut response = DescribeFactsResponse {
        node_id: cx.core.node.id.0,
        sections: sections & !if quorum.is_none() { section::QUORUM } else { 0 },
        quorum: quorum.unwrap_or_default(),
        metadata_dirs: dirs.split_off(dirs.len().min(cx.core.dirs.len())),
        dirs,
        ages_ms,
        skipped_producer_ids: cx.image().skipped_producer_ids(),
        static_user: request.user.filter(|_| may_alter).map(|it| users::describe(&cx.core, &it)),
        ..DescribeFactsResponse::default()
    };
    add_mirrors(&viewer, &mut cores, &topics, &mut response).await;
    add_cores(&viewer, cores, &mut response).await;
    if wants(section::DIRS) {
        response.dirs.extend(offline_since_start(&cx.core));
    }
    causes::hide(&viewer, &mut response).await;
    let mut response = sorted(cx, response).await;
    clients::merge(&mut response.clients);
    denials::merge(&mut response.denials);
    past::add(&viewer, request.lag_of_group.as_deref(), &mut response);
    let gathered = gathered_elements(&response);
    if expected < gathered {
        cx.claim(elements + gathered).await;
    }
    if wants(section::CLUSTER) {
        let taken = AtomicUsize::default();
        let mut room = Room::new(CLUSTER_BYTES_MAX, &taken);
        response.cluster = cluster::describe(&viewer, &topics, &mut room).await;
        response.is_partial |= room.is_exceeded;
    }
    if wants(section::NODE) {
        response.node = node(&cx.core, may_alter);
    }
    if wants(section::DIRS | section::REPLICAS) {
        add_services(&viewer, &mut response);
    }
    cx.core.rt.yield_now().await;
    response.throttle_time_ms = cx.throttle_ms();
    cx.reply_sized(elements + gathered, move |encoder| encoder.encode(&response)).await
}

/// Sorts the replicas and the groups. Each core has sorted its replicas, and a stable sort only merges those.
async fn sorted(cx: &Cx, mut response: DescribeFactsResponse) -> DescribeFactsResponse {
    aside_for_client(&cx.core.rt, response.replicas.len() + response.groups.len(), move || {
        response.replicas.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        response.groups.sort_by(|a, b| a.name.cmp(&b.name));
        response
    })
    .await
}

async fn count_listed(cx: &Cx, sections: i32, wanted: &Arc<SortedSet<String>>) -> usize {
    if sections & (section::CLUSTER | section::REPLICAS) == 0 {
        return 0;
    }
    let (image, own, wanted) = (cx.image(), cx.core.node.id, Arc::clone(wanted));
    let size = image.topics().partitions_up_to(ASIDE_FROM);
    aside_for_client(&cx.core.rt, size, move || listed_elements(&image, own, sections, &wanted))
        .await
}

async fn add_mirrors(
    viewer: &Viewer<'_>,
    cores: &mut [Option<Box<CoreFacts>>],
    topics: &SortedSet<String>,
    response: &mut DescribeFactsResponse,
) {
    if response.has(section::MIRRORS) && viewer.cx.image().has_mirrors() {
        let taken = AtomicUsize::default();
        let mut room = Room::new(MIRROR_BYTES_MAX, &taken);
        response.mirrors =
            lean::boxed(mirrors::describe(viewer, mirrors::take(cores), topics, &mut room)).await;
        response.is_partial |= room.is_exceeded;
    }
}

/// Adds the state of tiered storage and of the schema registry.
fn add_services(viewer: &Viewer<'_>, response: &mut DescribeFactsResponse) {
    let cx = viewer.cx;
    response.store = cx.core.engine.tier().map(|tier| tier.config.place());
    response.credentials_failure =
        cx.core.engine.tier().and_then(|tier| tier.store.credentials_failure());
    response.remote_metadata_expiry = cx.core.tier.metadata_expiry();
    response.registry_failure = cx.core.registry.failure();
    let loss = cx.core.registry.loss();
    response.lost_schemas = i32::try_from(loss.schemas).unwrap_or(i32::MAX);
    response.has_lost_all_schemas = loss.is_total;
    response.older_leaders = older_leaders::of(viewer);
}

/// The elements to reserve memory for: the node's own replicas, and the partitions, which need less than
/// half of an element's memory each.
fn listed_elements(
    image: &Image,
    own: BrokerId,
    sections: i32,
    wanted: &SortedSet<String>,
) -> usize {
    let (mut partitions, mut replicas) = (0, 0);
    for topic in image.topics().iter().filter(|it| wanted.is_empty() || wanted.contains(&*it.name))
    {
        if sections & section::CLUSTER != 0 {
            partitions += topic.partition_count();
        }
        if sections & section::REPLICAS != 0 {
            replicas += topic.partitions().filter(|(_, it)| it.replicas.contains(&own)).count();
        }
    }
    replicas + usize::div_ceil(partitions, 2)
}

/// The elements whose number is known only once they are gathered.
fn gathered_elements(response: &DescribeFactsResponse) -> usize {
    let groups = response.groups.iter().map(|it| 1 + it.members.len() + it.commits.len());
    let past = response.events.len() + response.samples.len() + response.lag_samples.len();
    let load = response.load.iter().flat_map(|it| &it.cores).map(|it| 1 + it.busiest.len());
    let mirrors = mirrors::elements(&response.mirrors);
    groups.chain(load).sum::<usize>()
        + past
        + mirrors
        + response.clients.len()
        + response.denials.len()
}

/// Decides which topics and groups the caller may see, by their own ACLs. No right on the cluster
/// replaces those, because with `allow.everyone.if.no.acl.found` every user may have it.
struct Viewer<'a> {
    cx: &'a Cx,
    /// The caller has CLUSTER_ACTION, and requests only the directories and replicas, as the controller does
    /// for a plan. It gets all replicas, as it would from DescribeLogDirs.
    is_balancer: bool,
    /// The caller has ALTER on the cluster, so it may see principals, users and ACLs.
    may_alter: bool,
}

impl Viewer<'_> {
    fn sees(&self, kind: ResourceKind, name: &str) -> bool {
        self.is_balancer || self.cx.may(Operation::Describe, kind, name)
    }

    /// Even the caller's own denials can have names that it never sent, such as those of a group's topics.
    fn sees_denial(&self, denial: &DenialFacts) -> bool {
        let kind = match &*denial.resource_type {
            "TOPIC" => ResourceKind::Topic,
            "GROUP" => ResourceKind::Group,
            "TRANSACTIONAL_ID" => ResourceKind::TransactionalId,
            _ => return true,
        };
        self.sees(kind, &denial.resource)
    }
}

/// One core's view of a section's size limit. The cores share the limit, so one of them may use all of it.
struct Room<'a> {
    limit: usize,
    taken: &'a AtomicUsize,
    is_exceeded: bool,
}

impl<'a> Room<'a> {
    fn new(limit: usize, taken: &'a AtomicUsize) -> Self {
        Self { limit, taken, is_exceeded: false }
    }

    /// Whether an element with this many bytes of text still fits.
    fn take(&mut self, text_bytes: usize) -> bool {
        let bytes = ELEMENT_BYTES + text_bytes;
        self.is_exceeded =
            self.is_exceeded || self.taken.fetch_add(bytes, Ordering::Relaxed) + bytes > self.limit;
        !self.is_exceeded
    }
}

/// The outcome of `work`, unless the deadline comes first.
async fn by<T>(cx: &Cx, until: Instant, work: impl Future<Output = T>) -> Option<T> {
    match select(pin!(work), pin!(cx.core.rt.sleep_until(until))).await {
        Either::Left((outcome, _)) => Some(outcome),
        Either::Right(_) => None,
    }
}

async fn quorum(
    cx: &Cx,
    is_wanted: bool,
    reported: &[HistoryConflict],
    until: Instant,
) -> Option<QuorumFacts> {
    if !is_wanted {
        return None;
    }
    // A report makes `odradek status` fail, so only nodes may send one.
    let conflict = reported.first().filter(|_| cx.is_node()).cloned();
    by(cx, until, cx.call(CONTROLLER, GetQuorumFacts(conflict))).await?.ok()?.map(|facts| *facts)
}

async fn gather(
    cx: &Cx,
    sections: i32,
    topics: &Arc<SortedSet<String>>,
    until: Instant,
) -> Vec<Option<Box<CoreFacts>>> {
    let of_cores = section::DIRS | section::REPLICAS | section::GROUPS | section::CLIENTS;
    let of_mirrors = if cx.image().has_mirrors() { section::MIRRORS } else { 0 };
    if sections & (of_cores | of_mirrors | section::LOAD) == 0 {
        return Vec::new();
    }
    let taken = Arc::<GatheredBytes>::default();
    let calls = cx.core.mesh.cores().map(|core| {
        let (topics, taken) = (Arc::clone(topics), Arc::clone(&taken));
        let call = cx.call(core, GatherFacts { sections, topics, taken });
        async move { by(cx, until, call).await?.ok() }
    });
    join_all(calls.collect::<Vec<_>>()).await
}

/// The log directories and then a separate metadata directory, without what the cores know of them.
async fn volumes(cx: &Cx, is_wanted: bool, until: Instant) -> Vec<DirFacts> {
    let image = cx.image();
    let cordoned = image.brokers().get(cx.core.node.id).and_then(|it| it.cordoned.as_deref());
    let dirs = cx.core.node.dirs.iter().chain(&cx.core.node.other_dirs.metadata);
    let dirs = dirs.filter(|_| is_wanted).map(async |dir| {
        let space = by(cx, until, cx.core.rt.space(&dir.path)).await.and_then(Result::ok);
        let id = dir.meta.directory_id.unwrap_or_default();
        DirFacts {
            path: dir.path.to_string_lossy().into_owned(),
            id,
            is_cordoned: cordoned.is_some_and(|cordoned| cordoned.contains(&id)),
            total_bytes: space.map_or(-1, |space| number(space.total_bytes)),
            // Deleted topics give way to any write.
            free_bytes: space
                .map_or(-1, |it| number((it.free_bytes + dir.kept.bytes()).min(it.total_bytes))),
            ..DirFacts::default()
        }
    });
    join_all(dirs).await
}

/// The log directories that the node started without. They follow the directories that replicas refer to by index.
fn offline_since_start(core: &ApiCore) -> impl Iterator<Item = DirFacts> {
    core.node.other_dirs.offline.iter().map(|(path, error)| DirFacts {
        path: path.clone(),
        error: Some(replicas::short(error)),
        ..DirFacts::default()
    })
}

async fn add_cores(
    viewer: &Viewer<'_>,
    mut cores: Vec<Option<Box<CoreFacts>>>,
    response: &mut DescribeFactsResponse,
) {
    response.load = response.has(section::LOAD).then(|| load::join(viewer, &mut cores));
    let held_back = cores.iter().flatten().find_map(|it| it.history_failure.clone());
    for core in cores {
        match core {
            Some(core) => add_core(viewer, *core, response).await,
            None => response.is_partial = true,
        }
        viewer.cx.core.rt.yield_now().await;
    }
    add_tier_problem(held_back.as_deref(), response);
}

async fn add_core(viewer: &Viewer<'_>, core: CoreFacts, response: &mut DescribeFactsResponse) {
    let sees_topic = |name: &str| viewer.sees(ResourceKind::Topic, name);
    response.is_partial |= core.is_partial;
    response.store_failure = response.store_failure.take().or(core.store_failure);
    response.backup_failure = response.backup_failure.take().or(core.backup_failure);
    response.kept.extend(core.kept.into_iter().filter(|it| sees_topic(&it.topic)));
    for (dir, part) in response.dirs.iter_mut().zip(core.dirs) {
        dir.error = dir.error.take().or(part.error);
        dir.replica_bytes += part.replica_bytes;
        dir.growth_bytes_per_s += part.growth_bytes_per_s;
        dir.growth_window_ms = dir.growth_window_ms.max(part.growth_window_ms);
    }
    let mut pace = viewer.cx.core.rt.pace();
    response.replicas.reserve(core.replicas.len());
    for replica in core.replicas {
        if sees_topic(&replica.topic) {
            response.replicas.push(replica);
        }
        pace.visit(1).await;
    }
    response.clients.extend(core.clients);
    response.denials.extend(core.denials.into_iter().filter(|it| viewer.sees_denial(it)));
    for mut group in core.groups {
        pace.visit(1 + group.commits.len()).await;
        if viewer.sees(ResourceKind::Group, &group.name) {
            group.commits.retain(|commit| sees_topic(&commit.topic));
            response.groups.push(group);
        }
    }
}

/// Gives a `problem` of the whole node to its tiered replicas, which notice it only when they have work.
fn add_tier_problem(problem: Option<&str>, response: &mut DescribeFactsResponse) {
    let Some(problem) = problem else { return };
    let tiered = response.replicas.iter_mut().filter_map(|it| it.tier.as_mut());
    for tier in tiered.filter(|it| it.problem.is_none()).take(TIER_PROBLEMS_MAX) {
        tier.problem = Some(problem.to_owned());
    }
}

fn node(core: &ApiCore, may_alter: bool) -> NodeFacts {
    let (config, roles) = (core.config(), core.node.config.roles());
    let certificates = core.node.certificate_expiries().into_iter().map(|(listener, seconds)| {
        CertificateFacts { listener, expires_ms: seconds.saturating_mul(1000) }
    });
    let ignored = config.inert().into_iter().map(|(reason, keys)| IgnoredSettings {
        keys: keys.into_iter().map(str::to_owned).collect(),
        reason: reason.to_owned(),
    });
    let replay_cache_failure = core.node.kerberos().find_map(|it| it.replay_cache_failure());
    let states = core.node.resources.budgets.states();
    let unreachable =
        core.node.checks.probes.reaches.unreachable().into_iter().map(|(id, error)| {
            UnreachableBroker { broker_id: id.0, error: replicas::short(&error) }
        });
    let (slowest, clock_ms) = (core.rt.slowest_dir(), core.rt.wall_ms());
    NodeFacts {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        cluster_id: core.node.cluster_id.clone(),
        default_min_isr: default_min_isr(core),
        uptime_ms: number(core.rt.now().since(core.meter.started).as_millis()),
        clock_ms,
        clock_ahead_ms: core.node.checks.clock.ahead_ms(core.rt.now(), clock_ms),
        has_clock_jumped: core.node.checks.clock.has_jumped(core.rt.now(), clock_ms),
        clock_behind_ms: core.node.checks.clock.stamp_ms(core.rt.now(), clock_ms) - clock_ms,
        set_aside: core.node.diagnostics.set_aside.lock().map(|it| it.clone()).unwrap_or_default(),
        is_broker: roles.broker,
        is_controller: roles.controller,
        is_stopping: core.is_draining(),
        cores: i32::try_from(core.cores()).unwrap_or(i32::MAX),
        metadata_offset: core.image().provenance().end.0,
        certificates: certificates.collect(),
        ignored_settings: ignored.collect(),
        replay_cache_failure: replay_cache_failure.map(str::to_owned),
        listener_rejecting_users: config.listener_rejecting_users().map(str::to_owned),
        listener_admitting_users: config.listener_admitting_users().map(str::to_owned),
        budgets: states.iter().map(|state| budgets::describe(state, may_alter)).collect(),
        unreachable: unreachable.collect(),
        sync_us: slowest.as_ref().map_or(-1, |(_, time)| number(time.as_micros())),
        sync_dir: slowest.map(|(path, _)| path.to_string_lossy().into_owned()).unwrap_or_default(),
        has_group_acls: core.authorizer.is_on() && core.image().acls().has_groups(),
        knows_groups: !roles.broker || reads_groups(&config),
        audit_stalled_ms: core.node.diagnostics.audit.stalled_ms(),
        is_audit_full: core.node.diagnostics.audit.is_full(),
        signing_key_failures: signing_key_failures(core),
        secure_round: users::secure_round(core),
    }
}

fn signing_key_failures(core: &ApiCore) -> Vec<SigningKeyFailure> {
    let listeners = core.node.listeners.iter().chain(&core.node.controller_listeners);
    let failures = listeners.filter_map(|listener| {
        let failure = listener.token_keys.as_ref()?.failure(core.rt.now())?;
        Some(SigningKeyFailure {
            listener: listener.name.clone(),
            error: replicas::short(&failure.why),
            lasted_ms: number(failure.lasted.as_millis()),
            left_ms: failure.left.map_or(-1, |left| number(left.as_millis())),
        })
    });
    failures.collect()
}

/// Whether some listener takes its users' groups from their tokens.
fn reads_groups(config: &config::Config) -> bool {
    let logins = config.listeners().iter().filter_map(|it| config.logins(&it.name));
    logins.filter_map(|it| it.oauth.as_ref()).any(|it| it.groups_claim.is_some())
}

fn default_min_isr(core: &ApiCore) -> i32 {
    let defaults = config::TopicConfig::effective(&core.config(), &SortedMap::new());
    i32::try_from(defaults.min_insync_replicas).unwrap_or(i32::MAX)
}

/// Runs on every core.
impl Serve<ApiCore, ControlApis> for GatherFacts {
    fn serve(
        core: Rc<ApiCore>,
        Self { sections, topics, taken }: Self,
    ) -> impl Future<Output = Box<CoreFacts>> + 'static {
        lean::boxed(async move {
            let mut facts = Box::new(CoreFacts::default());
            facts.load = (sections & section::LOAD != 0).then(|| load::of_core(&core));
            if sections & section::DIRS != 0 {
                facts.dirs = replicas::dirs(&core).await;
            }
            if sections & section::REPLICAS != 0 {
                let mut room = Room::new(REPLICA_BYTES_MAX, &taken.replicas);
                facts.replicas = replicas::describe(&core, &topics, &mut room).await;
                facts.is_partial |= room.is_exceeded;
                facts.kept = core.tier.kept();
                facts.history_failure = core.tier.history_failure().map(replicas::short);
            }
            if sections & (section::DIRS | section::REPLICAS) != 0
                && let Some(tier) = core.engine.tier()
            {
                facts.store_failure = tier.store_failure().map(replicas::short);
                facts.backup_failure = tier.backup_failure().map(replicas::short);
            }
            if sections & section::GROUPS != 0 {
                let mut room = Room::new(GROUP_BYTES_MAX, &taken.groups);
                facts.groups = groups::describe(&core, &mut room).await;
                facts.is_partial |= room.is_exceeded;
            }
            if sections & section::CLIENTS != 0 {
                let mut room = Room::new(CLIENT_BYTES_MAX, &taken.clients);
                facts.clients = clients::describe(&core, &mut room).await;
                facts.denials = core.denials.describe();
                facts.is_partial |= room.is_exceeded;
            }
            if sections & section::MIRRORS != 0 {
                let mut room = Room::new(MIRROR_BYTES_MAX, &taken.mirrors);
                facts.mirrors = core.mirror.facts(&topics, &mut |bytes| room.take(bytes)).await;
                facts.is_partial |= room.is_exceeded;
            }
            facts
        })
    }
}

/// These texts are added after the size of their section is checked.
const TIER_PROBLEMS_MAX: usize = 1_000;
/// The size limits of the sections: about 350 000 partitions, 300 000 replicas and 100 000 committed
/// offsets.
const CLUSTER_BYTES_MAX: usize = 48 << 20;
const REPLICA_BYTES_MAX: usize = 48 << 20;
const GROUP_BYTES_MAX: usize = 16 << 20;
/// About 130 000 mirrored partitions that this broker leads, and 100 000 mirrored topics.
const MIRROR_BYTES_MAX: usize = 16 << 20;
/// About 10 000 clients.
const CLIENT_BYTES_MAX: usize = 2 << 20;
/// What an element of a list counts for, besides its text. None is larger on the wire.
const ELEMENT_BYTES: usize = 128;
/// The elements to reserve memory for at first when groups are requested: only the cores know how many.
const GROUP_ELEMENTS: usize = 4096;
/// The range of `timeout_ms`.
const TIMEOUT_MIN: Duration = Duration::from_millis(10);
const TIMEOUT_MAX: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use wire::primitives::Uuid;
    use wire::record::metadata::{PartitionRecord, TopicRecord};

    use super::*;

    #[test]
    fn memory_is_reserved_only_for_what_is_listed() {
        let mut image = Image::default();
        for (id, name) in [(7, "a"), (8, "b")] {
            let topic_id = Uuid([id; 16]);
            let topic = TopicRecord { name: name.to_owned(), topic_id };
            image.replay(&topic.into()).expect("a new topic");
            for partition_id in 0..100 {
                let leader = partition_id % 10;
                let partition = PartitionRecord {
                    partition_id,
                    topic_id,
                    replicas: vec![leader],
                    isr: vec![leader],
                    directories: vec![Uuid::ONE],
                    leader,
                    ..PartitionRecord::default()
                };
                image.replay(&partition.into()).expect("a new partition");
            }
        }
        let (all, one) = (SortedSet::new(), SortedSet::from(["b".to_owned()]));
        let listed = |sections, topics| listed_elements(&image, BrokerId(3), sections, topics);
        assert_eq!([listed(section::NODE, &all), listed(section::REPLICAS, &all)], [0, 20]);
        assert_eq!([listed(section::ALL, &all), listed(section::ALL, &one)], [120, 60]);
    }

    #[test]
    fn nothing_fits_after_the_first_element_that_does_not() {
        let taken = AtomicUsize::default();
        let mut room = Room::new(3 * ELEMENT_BYTES, &taken);
        assert!(room.take(10) && !room.is_exceeded);
        assert!(!room.take(ELEMENT_BYTES) && room.is_exceeded);
        assert!(!room.take(0));
    }

    #[test]
    fn one_core_may_take_what_the_others_leave() {
        let taken = AtomicUsize::default();
        let mut rooms = [(); 64].map(|()| Room::new(100 * ELEMENT_BYTES, &taken));
        assert!((0..99).all(|_| rooms[0].take(0)));
        assert_eq!([rooms[1].take(0), rooms[2].take(0)], [true, false]);
    }
}
