//! The plan of a fetch: its partitions and limits, from the request and its fetch session, if any.

use std::cell::Cell;
use std::mem::take;
use std::pin::pin;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use engine::ids::{BrokerId, CoreId, LeaderEpoch, TopicId};
use engine::partition::ReadBound;
use engine::waiters::Signal;
use futures_util::future::{Either, select};
use net_core::calls::Parts;
use net_core::calls::fetch::{
    FetchAllowance, FetchCall, FetchLimits, FetchPart, FetchStep, FetchedParts, FetchingReplica,
    PartitionRead,
};
use net_core::calls::sessions::{IncrementalFetch, RequestedPartition, ResumedSession, TopicRef};
use net_core::conn::budget::{PRESSED_BYTES, PinnedMemory, Ticket};
use net_core::conn::fetch_watches::LastFetch;
use net_core::conn::memory::{OWN_FOLLOWER_RESPONSE_BYTES, OWN_RESPONSE_BYTES};
use net_core::conn::read::Frame;
use net_core::conn::reply::RequestError;
use net_core::core::deadlines::millis;
use net_core::error_codes::ToErrorCode;
use replication::image::Acls;
use wire::error_code::ErrorCode;
use wire::list::List;
use wire::msg::fetch::{DEBUGGING_REPLICA, FetchRequest, ForgottenTopic};
use wire::primitives::Uuid;

use super::fast_path::{self, requested_partitions, topic_ref};
use super::owner::{granted_bytes, grants, has_enough, serve_call};
use super::tier::is_only_failures;
use super::wide::is_wide;
use crate::Cx;
use crate::authz::{CLUSTER, Operation, ResourceKind};
use crate::fetch::session;
use crate::flexible::BY_ID;
use crate::scatter::Scatter;

/// The fields of a Fetch request that determine its partitions, copied so that its buffer can be freed.
#[derive(Default)]
pub(super) struct Request {
    session_id: i32,
    session_epoch: i32,
    by_id: bool,
    requested: Parts<RequestedPartition>,
    forgotten: Vec<(TopicRef, i32)>,
    /// Whether one of the session's resting partitions may have no leader epoch.
    lacks_epochs: bool,
}

/// A request ready to be served.
pub(super) struct Plan {
    pub(super) slots: Parts<Slot>,
    pub(super) bound: ReadBound,
    pub(super) replica: Option<FetchingReplica>,
    /// The consumer's rack, if it is to read from the nearest replica.
    pub(super) rack: Option<Arc<str>>,
    /// Whether this broker may serve the fetch as a follower.
    pub(super) from_followers: bool,
    /// Whether another node sends this Fetch to repair its replica.
    is_repair: bool,
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    pub(super) max_wait: Duration,
    pub(super) session: SessionUse,
    /// Whether the request has a follower's or the debugging replica id, and its principal has
    /// CLUSTER_ACTION.
    pub(super) is_node: bool,
    /// If the session has resting partitions, which `slots` lacks: signals that one of them has changed.
    pub(super) woken: Option<Rc<Signal>>,
    /// In a session: the ACLs by which the partitions were authorized. The reference keeps later ACLs from
    /// getting the same address.
    pub(super) acls_checked: Weak<Acls>,
    /// In a session: the fingerprint of the groups with which the partitions were authorized.
    pub(super) groups_checked: u64,
    /// Memory for the response's records, from [`Plan::reserve_first`].
    reserved: Cell<Option<Ticket>>,
}

/// One partition of the request, and the core that owns it.
pub(super) struct Slot {
    pub(super) requested: RequestedPartition,
    pub(super) place: Result<(CoreId, FetchPart), ErrorCode>,
}

/// How the request uses a fetch session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SessionUse {
    /// The request uses no session.
    None,
    /// The request opens a new session.
    Open { by_id: bool },
    /// The request continues session `id`; `epoch` is the session epoch in the request. Core `holder` has
    /// the session.
    Goes { id: i32, epoch: i32, holder: CoreId },
}

impl Request {
    /// Fills in a default request, and the parameters of `plan` that apply to all partitions.
    pub(super) async fn read(
        &mut self,
        cx: &Cx,
        frame: &Frame,
        plan: &mut Plan,
    ) -> Result<(), RequestError> {
        let by_id = cx.version >= BY_ID;
        let mut request = FetchRequest::default();
        let elements = fast_path::read(&frame.bytes, cx.version, &mut request, &mut self.requested);
        if let Some(elements) = elements.filter(|_| cx.core.rt.is_simulated()) {
            fast_path::check_read(&frame.bytes, cx.version, &request, &self.requested, elements);
        }
        let mut unclaimed = 0;
        if !elements.is_some_and(|elements| cx.try_claim(frame, elements)) {
            // The list must not wait for its own memory.
            self.requested = Parts::new();
            (request, unclaimed) = cx.decode_unclaimed::<FetchRequest<'_>>(frame)?;
        }
        let size = |bytes: i32| usize::try_from(bytes).unwrap_or(0);
        let (id, epoch) = match cx.version < 15 {
            true => (request.replica_id, -1),
            false => (request.replica_state.replica_id, request.replica_state.replica_epoch),
        };
        let replica =
            (id >= 0).then_some(FetchingReplica { id: BrokerId(id), epoch, is_news: true });
        let is_node = match id {
            0.. => cx.allows(Operation::ClusterAction, ResourceKind::Cluster, CLUSTER),
            DEBUGGING_REPLICA => cx.is_node(),
            _ => false,
        };
        // `of_replica` exempts the connection from quotas, so it needs CLUSTER_ACTION as well as a
        // replica id. A follower that compares its log has no id, and stays out of the ISR meanwhile.
        cx.conn.of_replica.set(is_node && (replica.is_some() || request.to_log_end));
        cx.conn.of_registered.set(is_node && replica.is_some_and(|it| is_registered(cx, it)));
        cx.conn.loans.set_allowed(cx.conn.of_registered.get());
        // Only now is it known whose memory the request may use.
        if unclaimed > 0 {
            cx.claim_bytes(unclaimed).await;
            self.requested = requested_partitions(&request.topics, by_id);
        }
        let limits = [
            size(request.max_bytes),
            usize::try_from(cx.core.node.config.fetch_max_bytes).unwrap_or(usize::MAX),
            pinned(cx).by_connection(),
            if replica.is_some() { usize::MAX } else { cx.fetch_bytes_max() },
        ];
        let max_bytes = limits.into_iter().min().expect("there are four");
        plan.bound = match (replica, request.isolation_level) {
            (Some(_), _) => ReadBound::LogEnd,
            _ if is_node && request.to_log_end => ReadBound::LogEnd,
            (_, 1) => ReadBound::LastStable,
            _ => ReadBound::HighWatermark,
        };
        plan.replica = replica;
        plan.rack = rack(cx, replica, request.rack_id);
        plan.from_followers = plan.rack.is_some() || id == DEBUGGING_REPLICA;
        plan.is_repair = is_node && request.is_repair;
        plan.min_bytes = size(request.min_bytes).min(max_bytes);
        plan.max_bytes = max_bytes;
        plan.max_wait = millis(request.max_wait_ms.into()).min(MAX_WAIT);
        (self.session_id, self.session_epoch) = (request.session_id, request.session_epoch);
        (self.by_id, plan.is_node) = (by_id, is_node);
        if !request.forgotten_topics_data.is_empty() {
            self.forgotten = forgotten(&request.forgotten_topics_data, by_id);
        }
        Ok(())
    }

    /// Applies the request to its fetch session. An incremental fetch gets its partitions from there.
    pub(super) async fn use_session(&mut self, cx: &Cx, plan: &mut Plan) -> Result<(), ErrorCode> {
        let (id, epoch, by_id) = (self.session_id, self.session_epoch, self.by_id);
        if matches!(epoch, OPENS | ENDS) {
            // A full fetch request closes the session that it names.
            session::close(&cx.core, id).await;
            if epoch == OPENS {
                plan.session = SessionUse::Open { by_id };
            }
            return Ok(());
        }
        let holder = session::holder(cx, id, epoch).await.map_err(|error| error.code())?;
        let (changed, forgotten) = (take(&mut self.requested), take(&mut self.forgotten));
        let resuming = IncrementalFetch { id, epoch, by_id, changed, forgotten };
        let mut lacks_epochs = false;
        let resumed = match holder == cx.core.id() {
            true => {
                let (now, mut sessions) = (cx.core.rt.now(), cx.core.sessions.borrow_mut());
                sessions.resume(now, resuming, |reader| {
                    let continues = plan.continues(cx, reader);
                    lacks_epochs = continues && !reader.from_followers;
                    continues
                })
            }
            false => Box::pin(session::resume_on_other_core(&cx.core, holder, resuming)).await,
        };
        let ResumedSession::Goes { requested, has_resting } =
            resumed.map_err(|error| error.code())?
        else {
            return Ok(());
        };
        (self.requested, plan.session) = (requested, SessionUse::Goes { id, epoch, holder });
        plan.acls_checked = cx.core.with_image(|image| Arc::downgrade(image.shared_acls()));
        plan.groups_checked = cx.groups_fingerprint();
        if has_resting {
            self.lacks_epochs = lacks_epochs;
            plan.woken = cx.core.sessions.borrow().woken(id);
        }
        // Reserve memory for the session's partitions, which the request does not list.
        cx.claim(self.requested.len()).await;
        Ok(())
    }
}

/// Whether the request has a broker's current epoch. A tool that only uses a replica id lacks that.
fn is_registered(cx: &Cx, replica: FetchingReplica) -> bool {
    let FetchingReplica { id, epoch, .. } = replica;
    cx.core.with_image(|image| image.brokers().get(id).is_some_and(|it| it.epoch == epoch))
}

/// The consumer's rack, if `replica.selector.class` makes consumers read from the nearest replica.
fn rack(cx: &Cx, replica: Option<FetchingReplica>, rack: &str) -> Option<Arc<str>> {
    let class = cx.core.node.config.replica_selector_class.as_deref();
    let selects = class.is_some_and(|class| class.ends_with("RackAwareReplicaSelector"));
    (selects && replica.is_none() && !rack.is_empty()).then(|| Arc::from(rack))
}

fn forgotten(topics: &List<'_, ForgottenTopic<'_>>, by_id: bool) -> Vec<(TopicRef, i32)> {
    let mut forgotten = Vec::new();
    for topic in topics {
        let named = topic_ref(topic.topic, topic.topic_id, by_id);
        forgotten.extend(topic.partitions.iter().map(|partition| (named.clone(), partition)));
    }
    forgotten
}

impl Plan {
    /// A plan is large, so [`Request::read`] and [`Plan::add_partitions`] fill it in place.
    pub(super) fn empty() -> Self {
        Self {
            slots: Parts::new(),
            bound: ReadBound::HighWatermark,
            replica: None,
            rack: None,
            from_followers: false,
            is_repair: false,
            min_bytes: 0,
            max_bytes: 0,
            max_wait: Duration::ZERO,
            session: SessionUse::None,
            is_node: false,
            woken: None,
            acls_checked: Weak::new(),
            groups_checked: 0,
            reserved: Cell::new(None),
        }
    }

    /// Adds the partitions of `request`, after [`Request::use_session`].
    pub(super) async fn add_partitions(&mut self, cx: &Cx, request: &Request) {
        if request.requested.len() > 1 {
            self.slots.reserve_exact(request.requested.len());
        }
        match is_wide(request.requested.len()) {
            true => Box::pin(self.resolve_in_steps(cx, &request.requested)).await,
            false => self.resolve(cx, &request.requested),
        }
        // A consumer that knows the leader epoch has chosen a follower on purpose. One that sends
        // none learns of a new leader only from the error, and nodes that read a log rely on that.
        let has_epoch = |slot: &Slot| slot.requested.want.epoch != LeaderEpoch::NONE;
        self.from_followers |= self.replica.is_none()
            && cx.version >= FROM_FOLLOWERS
            && !request.lacks_epochs
            && self.slots.iter().all(has_epoch);
    }

    #[inline]
    pub(super) fn resolve(&mut self, cx: &Cx, requested: &[RequestedPartition]) {
        resolve(cx, requested, self.replica.is_some(), self.is_node, &mut self.slots);
    }

    /// The requested partitions that are on this node, each with its index in `slots` and its owner core.
    pub(super) fn parts(&self) -> impl Iterator<Item = (usize, CoreId, &FetchPart)> {
        self.slots.iter().enumerate().filter_map(|(slot, entry)| match &entry.place {
            Ok((core, part)) => Some((slot, *core, part)),
            Err(_) => None,
        })
    }

    /// Looks up the available records. If one core owns all partitions, that core also reads them,
    /// provided that `min_bytes` are available or the long poll has ended (`over`). `may_read` is
    /// the byte limit for that read; `None` forbids it. The results replace the contents of `found`.
    pub(super) async fn locate(
        &self,
        cx: &Cx,
        found: &mut FetchedParts,
        over: bool,
        may_read: Option<usize>,
    ) {
        if is_wide(self.slots.len()) {
            return Box::pin(self.locate_in_steps(cx, found)).await;
        }
        let min_bytes = if over { 0 } else { self.min_bytes };
        let limits = may_read.map(|max_bytes| FetchLimits { min_bytes, max_bytes });
        let step = limits.map_or(FetchStep::Look, FetchStep::LookAndRead);
        if self.is_all_on(cx.core.id()) {
            let mut call = self.call(Parts::new(), step);
            if self.slots.len() > 1 {
                call.parts.reserve_exact(self.slots.len());
            }
            for (_, _, part) in self.parts() {
                call.parts.push(*part);
            }
            return serve_call(&cx.core, &call, found, |_| ()).await;
        }
        let mut scatter = Scatter::new();
        for (slot, core, part) in self.parts() {
            scatter.add(core, slot, *part);
        }
        let step = if scatter.cores().count() == 1 { step } else { FetchStep::Look };
        // The request's memory does not cover the earlier results as well.
        *found = FetchedParts::new();
        *found = self.nothing_found();
        self.call_owners(cx, scatter, |parts| self.call(parts, step.clone()), found).await;
    }

    /// Whether there are partitions and `core` owns them all, so that its results line up with `slots`.
    pub(super) fn is_all_on(&self, core: CoreId) -> bool {
        let is_owned = |slot: &Slot| slot.place.as_ref().is_ok_and(|(owner, _)| *owner == core);
        !self.slots.is_empty() && self.slots.iter().all(is_owned)
    }

    /// Reads the records found, within the limits, unless `locate` already did. If no memory is
    /// reserved yet (`charge`), it waits for memory, even past the request's deadline: otherwise
    /// the client's retry would join the end of the queue, and might never be served. The wait ends
    /// without records only if the client has disconnected or the node is shutting down. It does not begin
    /// while the memory for long polls is full.
    pub(super) async fn read(
        &self,
        cx: &Cx,
        found: &mut FetchedParts,
        charge: Option<Ticket>,
    ) -> Option<Ticket> {
        if has_records(found) {
            return charge;
        }
        let places: Parts<_> = self.parts().collect();
        let seen = || places.iter().map(|(slot, _, part)| (**part, &found[*slot]));
        let max_bytes = charge.as_ref().map_or(PRESSED_BYTES, Ticket::bytes).min(self.max_bytes);
        let mut grants = grants(seen(), max_bytes);
        if !grants.iter().any(|grant| grant.is_some()) {
            if is_only_failures(found) {
                drop(charge);
                self.hold_failures(cx, found).await;
                return None;
            }
            return charge;
        }
        let charge = match charge {
            Some(charge) => charge,
            None => {
                let own_bytes = match cx.conn.of_registered.get() {
                    true => OWN_FOLLOWER_RESPONSE_BYTES,
                    false => OWN_RESPONSE_BYTES,
                };
                let (bytes, holder) = (granted_bytes(seen(), &grants), cx.conn.watch.holdings());
                if bytes > own_bytes && !cx.conn.of_replica.get() && !cx.may_await_consumers() {
                    cx.conn.last_fetch.set(LastFetch::TurnedAway);
                    return None;
                }
                // The reservation does not cover the records that arrive during the wait.
                for (grant, (_, found)) in grants.iter_mut().zip(seen()) {
                    grant.max_bytes =
                        grant.max_bytes.min(found.as_ref().map_or(0, |it| it.available));
                }
                let line = Box::pin(pinned(cx).acquire(bytes, own_bytes, holder));
                match select(pin!(cx.lost()), line).await {
                    Either::Left(_) => return None,
                    Either::Right((charge, _)) => charge,
                }
            }
        };
        let mut scatter: Scatter<(FetchPart, FetchAllowance)> = Scatter::new();
        for ((slot, core, part), grant) in places.into_iter().zip(grants) {
            if grant.is_some() {
                scatter.add(core, slot, (*part, grant));
            }
        }
        let call = |parts: Parts<(FetchPart, FetchAllowance)>| {
            let (parts, grants): (Parts<_>, Parts<_>) = parts.into_iter().unzip();
            self.call(parts, FetchStep::Read(grants))
        };
        self.call_owners(cx, scatter, call, found).await;
        Some(charge)
    }

    /// Whether enough was found to respond now.
    pub(super) fn is_enough(&self, found: &[Result<PartitionRead, ErrorCode>]) -> bool {
        let seen = self.parts().map(|(slot, _, part)| (*part, &found[slot]));
        // Partitions that are not on this node do not end the wait for the others.
        self.parts().next().is_none() && self.woken.is_none() || has_enough(seen, self.min_bytes)
    }

    /// Reserves memory for the response's records, if some is free.
    #[inline]
    pub(super) fn try_reserve(&self, cx: &Cx) -> Option<Ticket> {
        // The first batch may exceed the client's limit.
        let bytes = self.max_bytes.max(PRESSED_BYTES);
        self.reserved.take().or_else(|| pinned(cx).try_acquire(bytes, cx.conn.watch.holdings()))
    }

    /// The bytes that may be read with this reservation.
    #[inline]
    pub(super) fn limit_of(&self, charge: Option<&Ticket>) -> Option<usize> {
        charge.map(|charge| charge.bytes().min(self.max_bytes))
    }

    /// Queues for the response's memory before the request is decoded, while it holds nothing that others need.
    /// Otherwise a consumer that was turned away would have no place in the queue, and might never be served.
    pub(super) async fn reserve_first(&self, cx: &Cx, frame: &Frame) {
        cx.conn.last_fetch.set(LastFetch::Usual);
        if frame.ticket.is_none() {
            let line = pin!(pinned(cx).acquire(PRESSED_BYTES, 0, cx.conn.watch.holdings()));
            if let Either::Right((reserved, _)) = select(pin!(cx.lost()), line).await {
                self.reserved.set(Some(reserved));
            }
        }
    }

    #[inline]
    pub(super) fn call(&self, parts: Parts<FetchPart>, step: FetchStep) -> FetchCall {
        let (rack, from_followers) = (self.rack.clone(), self.from_followers);
        let Self { bound, replica, is_repair, .. } = *self;
        FetchCall { parts, bound, replica, rack, from_followers, is_repair, step }
    }

    /// For each partition, the error that keeps it from its owner core, or else an empty result.
    pub(super) fn nothing_found(&self) -> FetchedParts {
        let nothing = |slot: &Slot| match &slot.place {
            Ok(_) => Ok(PartitionRead::default()),
            Err(code) => Err(*code),
        };
        self.slots.iter().map(nothing).collect()
    }

    /// Sends each owner core its partitions, and replaces their results in `found`.
    pub(super) async fn call_owners<P>(
        &self,
        cx: &Cx,
        scatter: Scatter<P>,
        call: impl Fn(Parts<P>) -> FetchCall,
        found: &mut FetchedParts,
    ) {
        for (slot, outcome) in scatter.call(cx, call).await {
            found[slot] = outcome.unwrap_or_else(|error| Err(error.code()));
        }
    }
}

/// Whether records have been read.
pub(super) fn has_records(found: &[Result<PartitionRead, ErrorCode>]) -> bool {
    found.iter().flatten().any(|found| found.bytes > 0)
}

/// The budget that the response's records are charged to until it is sent.
fn pinned(cx: &Cx) -> &PinnedMemory {
    let memory = &cx.core.conns.memory;
    if cx.conn.of_replica.get() { &memory.pinned_by_replicas } else { &memory.pinned }
}

/// Resolves and authorizes the partitions. A consumer needs READ on each topic. A follower needs
/// CLUSTER_ACTION, because it sees more than consumers do and advances the high watermark. The
/// debugging replica id may have either.
fn resolve(
    cx: &Cx,
    requested: &[RequestedPartition],
    is_replica: bool,
    is_node: bool,
    slots: &mut Parts<Slot>,
) {
    for of_topic in requested.chunk_by(|one, next| one.topic == next.topic) {
        let id = match &of_topic[0].topic {
            topic if is_node => replicated_topic(cx, topic),
            _ if is_replica => Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
            TopicRef::Name(name) => cx.topic_id(name, Uuid::ZERO, i16::MAX),
            TopicRef::Id(id) => cx.topic_id("", *id, i16::MIN),
        };
        for requested in of_topic {
            let place = id.and_then(|id| cx.location(id, requested.partition));
            let place = place
                .map(|(key, location)| (location.core, FetchPart { key, want: requested.want }));
            slots.push(Slot { requested: requested.clone(), place });
        }
    }
}

fn replicated_topic(cx: &Cx, topic: &TopicRef) -> Result<TopicId, ErrorCode> {
    let image = cx.image();
    let (known, unknown) = match topic {
        TopicRef::Name(name) => (image.topics().named(name), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        TopicRef::Id(id) => (image.topics().get(TopicId(*id)), ErrorCode::UNKNOWN_TOPIC_ID),
    };
    known.map(|topic| topic.id).ok_or(unknown)
}

/// Upper limit on a long poll, and so on how long it holds its memory. Clients typically request
/// half a second, and never more than their request timeout.
pub const MAX_WAIT: Duration = Duration::from_mins(5);
/// Special session epochs: 0 opens a session, −1 closes it.
const OPENS: i32 = 0;
const ENDS: i32 = -1;
/// The first version in which consumers may read from followers (KIP-392).
const FROM_FOLLOWERS: i16 = 11;
