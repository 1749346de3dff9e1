//! The registry's task on core 0. It serves the requests that have to wait for the leader of `_schemas`.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::FifoLock;
use engine::rt::Instant;
use futures_util::future::{Either, LocalBoxFuture, join3, select};
use futures_util::{StreamExt, stream};
use net_broker::broker::BrokerCore;
use net_metadata::quorum::MetadataReplica;
use registry_rules::{AllowedRecords, Response, Step, TOPIC};

use super::budget::Permit;
use super::follow::Following;
use super::handle::{Call, Caller, IdCheck, Message, Registry, Verdict};
use super::worker::Denial;

pub(super) struct Shell {
    pub(super) core: Rc<BrokerCore>,
    pub(super) metadata: Rc<MetadataReplica>,
    pub(super) registry: Registry,
    pub(super) following: Following,
    /// Held during a write. Two writes of one node would only make each other fail.
    pub(super) writing: FifoLock,
    /// The last schema id that this node has reported, and the epoch of the controller that accepted it.
    pub(super) reported: Cell<(i32, i32)>,
    count_denial: CountDenial,
}

/// Adds a denial to the denials of Kafka's requests, which a higher layer keeps.
pub type CountDenial = Box<dyn Fn(&Denial)>;

/// Lets the registry accept requests. Call it on core 0, once the broker has its metadata.
///
/// The future spawns the registry's task: at once if the registry is on, and otherwise at the first check of
/// an id. It never ends, so that a task which exists anyway can poll it until the node stops.
pub fn open(
    core: &Rc<BrokerCore>,
    metadata: &Rc<MetadataReplica>,
    registry: &Registry,
    count_denial: CountDenial,
) -> LocalBoxFuture<'static, ()> {
    let (sender, messages) = flume::unbounded();
    registry.state().audit = core.node.diagnostics.audit.clone();
    registry.state().to_core = Some(sender);
    let shell = Shell {
        core: Rc::clone(core),
        metadata: Rc::clone(metadata),
        registry: registry.clone(),
        following: Following::default(),
        writing: FifoLock::default(),
        reported: Cell::default(),
        count_denial,
    };
    Box::pin(async move {
        let first = match shell.core.node.config.has_registry() {
            true => None,
            false => messages.recv_async().await.ok(),
        };
        let (rt, registry) = (shell.core.rt.clone(), shell.registry.clone());
        if let Err(error) = rt.spawn("schema registry", shell.run(first, messages)).await {
            registry.state().failure = Some(format!("{error}; restart the node"));
        }
        std::future::pending::<()>().await;
    })
}

impl Shell {
    /// `None` if the work has not ended by `deadline`.
    pub(super) async fn until<T>(
        &self,
        deadline: Instant,
        work: LocalBoxFuture<'_, T>,
    ) -> Option<T> {
        match select(work, self.core.rt.sleep_until(deadline)).await {
            Either::Left((outcome, _)) => Some(outcome),
            Either::Right(_) => None,
        }
    }

    /// The response to a call whose time is up.
    pub(super) fn timed_out(&self, what: &str, why: Option<String>) -> Response {
        let why = self.following.error().or(why);
        let why = why.unwrap_or_else(|| format!("the replicas of {TOPIC} do not respond in time"));
        let (code, start) = match self.leadership() {
            Some(it) if it.leader.is_none() => (50004, "Leader not known"),
            _ => (50002, "Operation timed out"),
        };
        Response::error(code, &format!("{start}. {what}: {why}. Try again"))
    }

    async fn run(self, first: Option<(Message, Permit)>, rest: flume::Receiver<(Message, Permit)>) {
        let messages = stream::iter(first).chain(rest.into_stream());
        let serving = messages.for_each_concurrent(None, |(it, permit)| self.serve(it, permit));
        let working = pin!(join3(self.follow(), self.reserve_lost_ids(), serving));
        let stopped = pin!(async {
            self.core.wait_for(|| self.core.is_draining()).await;
            self.core.rt.sleep(STOP_GRACE).await;
            // Before the requests are dropped, so that their callers find the reason.
            self.close();
        });
        select(working, stopped).await;
    }

    async fn serve(&self, message: Message, _permit: Permit) {
        match message {
            Message::Call(call, sender) => {
                let response = self.respond(&call).await.unwrap_or_else(|error| error);
                call.audited.end(&response);
                drop(sender.send(response));
            }
            Message::Check(check, mut sender) => {
                let deadline = self.core.rt.now() + READ_TIMEOUT;
                let checking = Box::pin(self.check(&check, Box::pin(sender.cancellation())));
                let verdict = self.until(deadline, checking).await.flatten();
                drop(sender.send(verdict.unwrap_or(Verdict::Behind)));
            }
            Message::Denied(denial) => {
                (self.count_denial)(&denial);
                if let Some(suppressed) = self.core.log_limits.denials.pass(self.core.rt.now()) {
                    let Denial {
                        caller: Caller { principal, host, groups },
                        operation,
                        kind,
                        name,
                    } = denial;
                    let (name, groups) = (shown(&name), groups.for_denial());
                    logging::info!(%principal, %host, suppressed, "denied: {operation:?} on {kind:?} {name:?}{groups}");
                }
            }
        }
    }

    async fn respond(&self, call: &Arc<Call>) -> Result<Response, Response> {
        let now = self.core.rt.now();
        if self.until(now + LOAD_TIMEOUT, Box::pin(self.loaded())).await.is_none() {
            let why = self.following.error().unwrap_or_else(|| "try again".to_owned());
            return Err(Response::error(503, &format!("The schemas are not loaded yet: {why}")));
        }
        let deadline = now + if call.request.may_write() { WRITE_TIMEOUT } else { READ_TIMEOUT };
        let decided = self.until(deadline, self.decide_currently(call)).await;
        let decision = decided.ok_or_else(|| self.timed_out("Cannot catch up", None))??;
        match decision.step {
            Step::Respond(response) => Ok(response),
            _ => {
                call.audited.record(&self.core).await?;
                Box::pin(self.write(call, decision, deadline)).await
            }
        }
    }

    /// Stops waiting when `abandoned` ends, so that producers' retries do not fill the queue.
    async fn check(
        &self,
        check: &IdCheck,
        mut abandoned: LocalBoxFuture<'_, ()>,
    ) -> Option<Verdict> {
        let look_up = || {
            let check = check.clone();
            self.registry.on_table(false, move |worker| worker.allowed(&check))
        };
        if matches!(select(&mut abandoned, Box::pin(self.loaded())).await, Either::Left(_)) {
            return None;
        }
        if look_up().await.ok()?? == Some(AllowedRecords::All) {
            return Some(Verdict::Known(AllowedRecords::All));
        }
        self.catch_up_unless(abandoned).await.ok()?;
        Some(look_up().await.ok()??.map_or(Verdict::Unknown, Verdict::Known))
    }

    async fn loaded(&self) {
        while !self.registry.position().is_loaded {
            // Polls, because the table's thread sets the position, and waiters belong to one core.
            self.core.rt.sleep(LOAD_CHECK).await;
        }
    }

    /// Rejects further requests, and ends the worker.
    fn close(&self) {
        let mut state = self.registry.state();
        let senders = (state.to_core.take(), state.to_table.take());
        drop(state);
        drop(senders);
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        self.close();
    }
}

/// As much of a client's text as a log line shows.
pub(super) fn shown(text: &str) -> &str {
    &text[..text.floor_char_boundary(200)]
}

/// A start usually loads the schemas within this time, and so rejects no request.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
const LOAD_CHECK: Duration = Duration::from_millis(20);
/// Outlasts the election after a leader's process has died.
const READ_TIMEOUT: Duration = Duration::from_secs(4);
/// Outlasts the session of a replica that hangs.
const WRITE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long waiting requests can delay a clean shutdown.
const STOP_GRACE: Duration = Duration::from_millis(250);
