//! The handle by which any thread reaches the registry: `ApiCore::registry` and `boot::Handle::registry`.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use engine::meter::{Metrics, Snapshot};
use futures_channel::oneshot;
use futures_util::future::BoxFuture;
use net_core::calls::connections::Principal;
use net_core::core::audit::{Actor, AuditLog};
use net_metrics::families::RegistryMetrics;
use registry_rules::{AllowedRecords, Record, Request, Response, SchemaId, Step, Strategy};

use super::audit::{self, AuditedCall};
use super::budget::{BYTES_MAX, Budget, Permit, REQUESTS_MAX};
use super::leader::Turns;
use super::worker::{Decision, Denial, Job, Position, Worker};

/// A node's schema registry. It exists before the cores start, and also while the registry is off.
#[derive(Clone, Default)]
pub struct Registry(Arc<Shared>);

/// The client whose ACLs apply to a call.
#[derive(Clone, Debug)]
pub struct Caller {
    pub principal: Principal,
    pub groups: security::oauth::Groups,
    pub host: IpAddr,
}

/// A schema id that a produced record carries.
#[derive(Clone, Debug)]
pub struct IdCheck {
    pub id: SchemaId,
    pub topic: String,
    pub is_key: bool,
    pub strategy: Strategy,
}

/// The result of an [`IdCheck`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Anything but [`AllowedRecords::All`] is returned only after catching up with the leader.
    Known(AllowedRecords),
    /// No schema has the id, even after catching up.
    Unknown,
    /// The registry is loading, is overloaded or cannot catch up. The producer should retry.
    Behind,
}

/// The schemas that this node has loaded since its start, and that the topic has lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    pub schemas: usize,
    /// The registry has no schema left.
    pub is_total: bool,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    removals: AtomicU64,
    /// Each kind of request has its own budget, so that those that wait leave room for known ids.
    at_table: Budget,
    at_table_with_body: Budget,
    waiting_reads: Budget,
    waiting_writes: Budget,
    checks: Budget,
}

/// What the threads share. The lock is held only to read or set a field.
#[derive(Default)]
pub(super) struct State {
    /// Both are `None` before the start and after the shutdown. The budgets bound them.
    pub(super) to_core: Option<flume::Sender<(Message, Permit)>>,
    pub(super) to_table: Option<flume::Sender<Job>>,
    /// Only the worker changes the position.
    pub(super) position: Position,
    /// The record of the highest id, if the topic lacks that id up to `position`.
    pub(super) reservation: Option<Record>,
    /// The highest id in the topic up to `position`.
    pub(super) highest_id: i32,
    /// Why the topic cannot be followed, once that has lasted.
    pub(super) failure: Option<String>,
    pub(super) loss: Loss,
    pub(super) metrics: RegistryMetrics,
    pub(super) turns: Turns,
    pub(super) audit: AuditLog,
}

/// A REST call.
pub(super) struct Call {
    pub(super) request: Request,
    pub(super) caller: Caller,
    pub(super) audited: AuditedCall,
}

/// Work for core 0.
pub(super) enum Message {
    Call(Arc<Call>, oneshot::Sender<Response>),
    Check(IdCheck, oneshot::Sender<Verdict>),
    Denied(Denial),
}

impl Registry {
    /// Handles a REST call: 503 until the schemas are loaded. It waits less than 20 s for other nodes. Checks
    /// the ACLs, and logs denials and changes. Cancel-safe, but a write may still take effect.
    pub fn call(&self, request: Request, caller: Caller) -> BoxFuture<'static, Response> {
        self.call_as(request, caller, "")
    }

    /// Like [`Self::call`], with the client id of a Kafka request for the audit log.
    pub fn call_as(
        &self,
        request: Request,
        caller: Caller,
        client_id: &str,
    ) -> BoxFuture<'static, Response> {
        let (registry, log) = (self.clone(), self.state().audit.clone());
        let actor = log.is_on().then(|| {
            let groups = &mut caller.groups.names().iter().map(String::as_str);
            Actor::new(Some(&caller.principal), groups, Some(caller.host), client_id)
        });
        Box::pin(async move {
            let audited = match AuditedCall::begin(&log, actor.as_ref(), &request) {
                Ok(audited) => audited,
                Err(full) => return audit::unrecorded(&full),
            };
            let call = Arc::new(Call { request, caller, audited });
            let response = registry.respond(Arc::clone(&call)).await.unwrap_or_else(|error| error);
            call.audited.end(&response);
            if let Some(actor) = actor.filter(|_| response.status == 403) {
                audit::count_denial(&log, actor, &call.request);
            }
            let state = registry.state();
            state.metrics.requests.inc();
            state.metrics.requests_failed.add(u64::from(response.status >= 500));
            response
        })
    }

    /// Looks up an id for validation, within 5 s. The first check starts a registry that is off, read-only.
    pub fn check(&self, check: IdCheck) -> BoxFuture<'static, Verdict> {
        let (sender, verdict) = oneshot::channel();
        if let Some(permit) = self.0.checks.admit(0) {
            self.on_core(Message::Check(check, sender), permit);
        }
        Box::pin(async move { verdict.await.unwrap_or(Verdict::Behind) })
    }

    /// Grows when a good id may have become bad. Read it before the check whose verdict is to be cached.
    #[inline]
    pub fn removals(&self) -> u64 {
        self.0.removals.load(Ordering::Acquire)
    }

    /// Why the registry cannot follow its topic, once that has lasted for some seconds.
    pub fn failure(&self) -> Option<String> {
        self.state().failure.clone()
    }

    /// What the registry has lost. Schemas no longer count as lost when they are imported again with their ids.
    pub fn loss(&self) -> Loss {
        self.state().loss
    }

    /// All are zero while the registry is off.
    pub fn metrics(&self) -> Snapshot {
        let state = self.state();
        state.metrics.failing.set(i64::from(state.failure.is_some()));
        state.metrics.snapshot()
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn position(&self) -> Position {
        self.state().position
    }

    pub(super) fn note_removal(&self) {
        self.0.removals.fetch_add(1, Ordering::Release);
    }

    /// Runs `work` on the table's thread, unless the receiver is dropped first. That fails if the work panics,
    /// or the thread does not run.
    pub(super) fn on_table<T: Send + 'static>(
        &self,
        is_heavy: bool,
        work: impl FnOnce(&mut Worker) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, result) = oneshot::channel();
        let run = Box::new(move |worker: &mut Worker| {
            if !sender.is_canceled() {
                drop(sender.send(work(worker)));
            }
        });
        let to_table = self.state().to_table.clone();
        drop(to_table.map(|it| it.send(Job { is_heavy, run })));
        result
    }

    /// Has the table handle a call.
    pub(super) async fn decide(
        &self,
        call: &Arc<Call>,
        is_current: bool,
    ) -> Result<Decision, Response> {
        let (call, has_body) = (Arc::clone(call), !call.request.body.is_empty());
        let budget = if has_body { &self.0.at_table_with_body } else { &self.0.at_table };
        let permit = call.admit(budget)?;
        let decided = self.on_table(has_body, move |worker| {
            drop(permit);
            worker.decide(&call, is_current)
        });
        decided.await.map_err(|_| self.abandoned())
    }

    /// Has core 0 count and log a denial, unless it is overloaded.
    pub(super) fn report(&self, denial: Denial) {
        if let Some(permit) = self.0.waiting_reads.admit(denial.name.len()) {
            self.on_core(Message::Denied(denial), permit);
        }
    }

    async fn respond(&self, call: Arc<Call>) -> Result<Response, Response> {
        if self.position().is_loaded
            && let Step::Respond(response) = self.decide(&call, false).await?.step
        {
            return Ok(response);
        }
        let permit = match call.request.may_write() {
            true => call.admit(&self.0.waiting_writes)?,
            false => call.admit(&self.0.waiting_reads)?,
        };
        let (sender, response) = oneshot::channel();
        self.on_core(Message::Call(call, sender), permit);
        response.await.map_err(|_| self.abandoned())
    }

    fn on_core(&self, message: Message, permit: Permit) {
        let to_core = self.state().to_core.clone();
        if let Some(to_core) = to_core {
            drop(to_core.send((message, permit)));
        }
    }

    /// The response to a call that was dropped.
    fn abandoned(&self) -> Response {
        match self.state().to_core.is_some() {
            true => Response::error(500, "Internal Server Error; the node's log has the details"),
            false => Response::error(503, "The node is starting or stopping; try again"),
        }
    }
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Registry")
    }
}

impl Call {
    fn admit(&self, budget: &Budget) -> Result<Permit, Response> {
        let Request { method, target, body, .. } = &self.request;
        budget.admit(method.len() + target.len() + body.len()).ok_or_else(|| {
            let limit = format!("{REQUESTS_MAX} requests or {} MiB", BYTES_MAX >> 20);
            Response::error(503, &format!("The registry's queue is full with {limit}; try again"))
        })
    }
}
