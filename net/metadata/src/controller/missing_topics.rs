//! Creates the topics that the broker finds missing, on core 0: auto-created ones and internal ones.
//!
//! Clients repeat their requests until a topic exists, and there may be thousands of them. So each name is
//! sent to the controller once, in the background, and all requests for it share that creation. A client's
//! request waits only as long as a healthy controller needs, and the client then retries.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use engine::rt::Instant;
use engine::waiters::Waiters;
use futures_util::future::select;
use lean::SortedMap;
use net_core::calls::Failure;
use net_core::calls::metadata::{
    CreateMissing, NotCreatedReason, ProposeError, TopicsCreated, UncreatedTopics,
};
use net_core::core::Serve;
use net_core::core::audit::{Actor, AuditLog, Line, Outcome, Resource};
use net_core::error_codes::audit_outcome;
use replication::controller::ErrorKind;
use replication::controller::create::{CreateTopics, NewTopic};

use super::ControllerCore;

/// The creations that are under way.
#[derive(Default)]
pub(super) struct MissingTopics {
    pending: RefCell<SortedMap<String, Rc<Creation>>>,
    /// The creations that are not sent yet.
    queue: RefCell<VecDeque<(Vec<NewTopic>, Rc<Creation>)>>,
    /// The number of tasks that send the creations.
    senders: Cell<usize>,
    /// Rejections that came after their clients had stopped waiting, and when they expire. Without these, the
    /// clients of a slow controller would never learn why their topic does not appear.
    late: RefCell<SortedMap<String, (Failure, Instant)>>,
}

/// One CreateTopics request. The requests of different callers are not merged, because the controller rejects
/// all topics of a request that is too large.
struct Creation {
    began: Instant,
    /// The client that has caused it, for the audit log.
    by: Option<Actor>,
    /// Once the request has ended, the topics that it has not created.
    outcome: OnceCell<SortedMap<String, NotCreatedReason>>,
    ended: Waiters,
    /// A client has got its response before the end.
    is_late: Cell<bool>,
}

impl Serve<ControllerCore> for CreateMissing {
    fn serve(
        core: Rc<ControllerCore>,
        call: Self,
    ) -> impl Future<Output = UncreatedTopics> + 'static {
        lean::boxed(async move {
            let is_for_client = call.is_for_client;
            let (creations, mut missing) = join_or_begin(&core, call);
            for (name, creation) in creations {
                let has_ended = || creation.outcome.get().is_some();
                let ended = creation.ended.until_true(has_ended);
                if is_for_client {
                    select(pin!(ended), pin!(client_timeout(&core, &name, creation.began))).await;
                } else {
                    ended.await;
                }
                let why = match creation.outcome.get() {
                    Some(outcome) => outcome.get(&name).cloned(),
                    None => {
                        creation.is_late.set(true);
                        Some(NotCreatedReason::Pending)
                    }
                };
                missing.extend(why.map(|why| (name, why)));
            }
            missing
        })
    }
}

/// Returns the creation to wait for by each name, and the topics whose outcome is already known.
fn join_or_begin(
    core: &Rc<ControllerCore>,
    CreateMissing { topics, is_for_client, by }: CreateMissing,
) -> (Vec<(String, Rc<Creation>)>, UncreatedTopics) {
    let (state, now) = (&core.missing_topics, core.rt.now());
    let (outcome, ended, is_late) = Default::default();
    // Internal topics are created even while the audit log is full, because groups need them.
    let is_rejected = topics.iter().any(|topic| !topic.internal)
        && by.as_ref().is_some_and(|by| core.node.diagnostics.audit.admit(by, AUDITED).is_err());
    let own = Rc::new(Creation { began: now, by, outcome, ended, is_late });
    let (mut creations, mut missing, mut new) = (Vec::new(), Vec::new(), Vec::new());
    let mut pending = state.pending.borrow_mut();
    for topic in topics {
        let name = topic.name.clone();
        if let Some(creation) = pending.get(&name) {
            creations.push((name, Rc::clone(creation)));
        } else if let Some(why) = state.late_rejection(&name, now).filter(|_| is_for_client) {
            missing.push((name, NotCreatedReason::Rejected(why)));
        } else if is_for_client && !topic.internal && (is_rejected || pending.len() >= PENDING_MAX)
        {
            missing.push((name, NotCreatedReason::Pending));
        } else {
            pending.insert(name.clone(), Rc::clone(&own));
            creations.push((name, Rc::clone(&own)));
            new.push(topic);
        }
    }
    drop(pending);
    if !new.is_empty() {
        // Groups and transactions must not wait behind a flood of clients' own topics.
        match !is_for_client || new.iter().all(|topic| topic.internal) {
            true => state.queue.borrow_mut().push_front((new, own)),
            false => state.queue.borrow_mut().push_back((new, own)),
        }
        if state.senders.get() < SENDERS_MAX {
            state.senders.update(|count| count + 1);
            core.rt.spawn("missing topics", send_queued(Rc::clone(core))).detach();
        }
    }
    (creations, missing)
}

/// Resolves when clients stop waiting for a creation. The time counts from its beginning, so the requests that
/// come later during an outage do not wait at all.
async fn client_timeout(core: &ControllerCore, name: &str, began: Instant) {
    let wait_until = async |until| {
        if core.rt.now() < until {
            core.rt.sleep_until(until).await;
        }
    };
    wait_until(began + CONTROLLER_WAIT).await;
    let is_committed = core.quorum.replica.get().is_some_and(|replica| {
        replica.committed(|loader| loader.image().topics().named(name).is_some())
    });
    if is_committed || core.node.decides_alone() {
        wait_until(began + DISK_WAIT).await;
    }
}

async fn send_queued(core: Rc<ControllerCore>) {
    let state = &core.missing_topics;
    let next = || state.queue.borrow_mut().pop_front();
    while let Some((topics, creation)) = next() {
        let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
        let created = if core.rt.now().since(creation.began) < QUEUED_MAX {
            record_and_create(&core, creation.by.as_ref(), topics).await
        } else {
            Err(ProposeError::Unreachable("earlier topics are still being created".to_owned()))
        };
        audit(&core.node.diagnostics.audit, creation.by.as_ref(), &names, &created);
        state.end(&creation, &names, created, core.rt.now());
    }
    state.senders.update(|count| count - 1);
}

/// The topics that a node or a group needs are created even if the audit log cannot record them.
async fn record_and_create(
    core: &Rc<ControllerCore>,
    by: Option<&Actor>,
    topics: Vec<NewTopic>,
) -> TopicsCreated {
    let resources = topics.iter().map(|it| Resource::new("topic", &it.name)).collect();
    let line = Line::new(by.cloned().unwrap_or_else(Actor::nobody), AUDITED, resources);
    if let Err(full) = core.node.diagnostics.audit.record(&core.rt, &line).await
        && by.is_some()
        && !topics.iter().all(|topic| topic.internal)
    {
        return Err(ProposeError::Unreachable(full.to_string()));
    }
    CreateTopics::serve(Rc::clone(core), CreateTopics { topics, validate_only: false }).await
}

/// Writes the audit log's line for topics that were created without a client's CreateTopics.
fn audit(log: &AuditLog, by: Option<&Actor>, names: &[String], created: &TopicsCreated) {
    if !log.is_on() {
        return;
    }
    let topic = |name: &str, failure: Option<Failure>| {
        Resource::new("topic", name).ended(failure.map_or(Outcome::Ok, |it| audit_outcome(it.code)))
    };
    let mut line = Line::new(by.cloned().unwrap_or_else(Actor::nobody), AUDITED, Vec::new());
    line.resources = match created {
        Ok(all) => all
            .iter()
            .map(|it| topic(&it.name, it.result.as_ref().err().cloned().map(Failure::from)))
            .collect(),
        Err(error) => names.iter().map(|it| topic(it, Some(Failure::from_error(error)))).collect(),
    };
    match line.overall() {
        // Clients repeat their requests for as long as the topic is missing.
        Outcome::Failed(_) => log.count(&line),
        Outcome::Unknown(_) if names.len() == 1 => log.count(&line),
        _ => log.write(&line),
    }
}

impl MissingTopics {
    fn end(&self, creation: &Creation, names: &[String], created: TopicsCreated, now: Instant) {
        let mut outcome = SortedMap::new();
        match created {
            Ok(topics) => outcome.extend(topics.into_iter().filter_map(|topic| {
                // Another broker may have created the topic first.
                let error =
                    topic.result.err().filter(|it| it.kind != ErrorKind::TopicAlreadyExists);
                Some((topic.name, NotCreatedReason::Rejected(error?.into())))
            })),
            Err(error) => {
                let failed = NotCreatedReason::Failed(Failure::from_error(&error));
                outcome.extend(names.iter().map(|name| (name.clone(), failed.clone())));
            }
        }
        let (mut pending, mut late) = (self.pending.borrow_mut(), self.late.borrow_mut());
        late.retain(|_, (_, expires)| *expires > now);
        for name in names {
            pending.remove(name);
            late.remove(name);
            if let Some(NotCreatedReason::Rejected(why)) = outcome.get(name)
                && creation.is_late.get()
                && late.len() < PENDING_MAX
            {
                late.insert(name.clone(), (why.clone(), now + LATE_KEPT));
            }
        }
        drop((pending, late));
        creation.outcome.get_or_init(|| outcome);
        creation.ended.wake_all();
    }

    fn late_rejection(&self, name: &str, now: Instant) -> Option<Failure> {
        let mut late = self.late.borrow_mut();
        let (why, expires) = late.get_mut(name).filter(|(_, expires)| *expires > now)?;
        *expires = (*expires).min(now + LATE_REPEATED);
        Some(why.clone())
    }
}

/// The audit log's name for a creation.
const AUDITED: &str = "AutoCreateTopics";
/// How long clients wait for the controller to commit a topic.
const CONTROLLER_WAIT: Duration = Duration::from_millis(500);
/// How long clients wait if only this node's own disks are left to do, which create the partitions.
const DISK_WAIT: Duration = Duration::from_secs(5);
/// The most names that clients may have pending. Further ones are created when the clients retry.
const PENDING_MAX: usize = 2_000;
/// The most requests to the controller at a time. It leaves connections for clients' forwarded requests.
const SENDERS_MAX: usize = 8;
/// A creation that has not been sent in this time is dropped, because its clients may be gone.
const QUEUED_MAX: Duration = Duration::from_secs(25);
/// How long a late rejection waits for a client to retry, and how long other clients get it after that. Its
/// cause may be fixed at any time.
const LATE_KEPT: Duration = Duration::from_secs(10);
const LATE_REPEATED: Duration = Duration::from_secs(1);
