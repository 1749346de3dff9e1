//! The proposer task, which decides and commits metadata changes in rounds.

use std::any::Any;
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};

use net_core::calls::metadata::{HeartbeatAccepted, ProposeError};
use replication::controller::heartbeat::Heartbeat;
use replication::controller::{Controller, Decision, OperationContext};

use super::ActiveController;
use super::wide::Wide;
use crate::quorum::{Finish, Proposal};

type Narrow = Box<dyn FnOnce(&mut Controller, &mut OperationContext<'_>) -> Decision<()>>;

enum Decide {
    Narrow(Narrow),
    Wide(Wide),
}

/// A change to decide, and the callback that responds to its caller.
pub(crate) struct Job {
    decide: Decide,
    finish: Finish,
    response: RespondWhen,
}

/// When the caller of a change gets its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RespondWhen {
    Committed,
    Published,
}

/// Requests that wait for the proposer. Closed when the controller resigns.
pub(crate) struct Queue(RefCell<Option<flume::Sender<Job>>>);

impl Queue {
    /// The queue, and the proposer's end of it.
    pub(crate) fn new() -> (Self, flume::Receiver<Job>) {
        let (sender, receiver) = flume::bounded(QUEUE_CAPACITY);
        (Self(RefCell::new(Some(sender))), receiver)
    }

    /// Stops accepting requests. Queued ones are rejected when the proposer reaches them.
    pub(super) fn close(&self) {
        drop(self.0.take());
    }
}

impl ActiveController {
    /// Queues a change, and returns once it is committed and every core has applied it.
    pub async fn propose<T: 'static>(
        &self,
        decide: impl FnOnce(&mut Controller, &mut OperationContext<'_>) -> Decision<T> + 'static,
    ) -> Result<T, ProposeError> {
        self.call(RespondWhen::Published, decide).await
    }

    /// Queues a change, and returns once it is committed, without waiting for the cores to apply
    /// it.
    pub async fn propose_only<T: 'static>(
        &self,
        decide: impl FnOnce(&mut Controller, &mut OperationContext<'_>) -> Decision<T> + 'static,
    ) -> Result<T, ProposeError> {
        self.call(RespondWhen::Committed, decide).await
    }

    /// Like [`Self::propose_only`], for a decision that may visit [all partitions](super::wide).
    pub(super) async fn propose_wide<T: Send + 'static>(
        &self,
        decide: impl Fn(&mut Controller, &mut OperationContext<'_>) -> Decision<T>
        + Send
        + Sync
        + 'static,
    ) -> Result<T, ProposeError> {
        let outcome = Arc::new(Mutex::new(None));
        let decided = Arc::clone(&outcome);
        let decide: Wide = Arc::new(move |controller, turn| {
            let keep = |it| *decided.lock().unwrap_or_else(PoisonError::into_inner) = Some(it);
            decide(controller, turn).map(keep)
        });
        let take = move || outcome.lock().unwrap_or_else(PoisonError::into_inner).take();
        self.queue_job(Decide::Wide(decide), RespondWhen::Committed, take).await
    }

    /// Proposes a heartbeat. Only one that changes its broker's state visits the partitions.
    pub(super) async fn propose_heartbeat(&self, mut beat: Heartbeat) -> HeartbeatAccepted {
        beat.want_fence |= self.replica.is_stale();
        let is_usual = !beat.want_fence
            && !beat.want_shutdown
            && self.read(|it| it.image().brokers().is_active(beat.broker)).unwrap_or(true);
        let decide = move |controller: &mut Controller, turn: &mut OperationContext<'_>| {
            controller.heartbeat(turn, &beat)
        };
        if is_usual { self.propose_only(decide).await } else { self.propose_wide(decide).await }
    }

    /// Reads the controller's state, and returns the result once all of that state is committed.
    pub async fn read_committed<T>(
        &self,
        inspect: impl FnOnce(&Controller) -> T,
    ) -> Result<T, ProposeError> {
        let (seen, proposal) = {
            // Wait for the current round to end: during one, the controller's state has changes that are not
            // appended yet.
            let _turn = self.writing.lock().await;
            (self.read(inspect)?, self.replica.appended(self.epoch)?)
        };
        self.replica.await_commit(proposal).await.map(|()| seen)
    }

    async fn call<T: 'static>(
        &self,
        response: RespondWhen,
        decide: impl FnOnce(&mut Controller, &mut OperationContext<'_>) -> Decision<T> + 'static,
    ) -> Result<T, ProposeError> {
        let outcome = Rc::new(RefCell::new(None));
        let decided = Rc::clone(&outcome);
        let decide: Narrow = Box::new(move |controller, turn| {
            decide(controller, turn).map(|outcome| *decided.borrow_mut() = Some(outcome))
        });
        self.queue_job(Decide::Narrow(decide), response, move || outcome.take()).await
    }

    async fn queue_job<T: 'static>(
        &self,
        decide: Decide,
        response: RespondWhen,
        outcome: impl FnOnce() -> Option<T> + 'static,
    ) -> Result<T, ProposeError> {
        let (done, completion) = flume::bounded(1);
        let finish: Finish = Box::new(move |committed| {
            // The caller may have stopped waiting.
            drop(done.send(committed.map(|()| outcome().expect("a decision has an outcome"))));
        });
        let gone = |_| ProposeError::NotController;
        let queue = self.queue.0.borrow().clone().ok_or(ProposeError::NotController)?;
        queue.send_async(Job { decide, finish, response }).await.map_err(gone)?;
        drop(queue);
        // If an earlier job of the same round fails, this job is dropped without a decision.
        completion.recv_async().await.map_err(|_| ProposeError::NotController)?
    }

    /// Decides, appends and commits one round. Then it responds to the callers, or leaves that to
    /// the publisher.
    ///
    /// A decision too large for one batch is rejected on its own. If an append fails or the
    /// controller panics, that decision and all later ones are void: the rest of the round is
    /// dropped, and a new controller starts from the committed metadata, on another voter if there
    /// is one.
    async fn round(&self, jobs: Vec<Job>) {
        let _turn = self.writing.lock().await;
        let mut waiting = Vec::new();
        let mut failure = None;
        for Job { decide, finish, response } in jobs {
            let Some(before) = self.state.borrow().as_ref().map(Controller::mark) else {
                break;
            };
            let decided = match decide {
                Decide::Narrow(decide) => catch_unwind(AssertUnwindSafe(|| self.decide(decide))),
                Decide::Wide(decide) => self.decide_wide(decide).await,
            };
            let decided = match decided {
                Ok(Some(decided)) => decided,
                // The controller has resigned while another thread decided.
                Ok(None) => break,
                Err(panic) => {
                    let reason = panic_message(&*panic);
                    logging::error!("the controller panicked, and is replaced: {reason}");
                    finish(Err(ProposeError::Defect));
                    failure = Some(reason);
                    break;
                }
            };
            match self.replica.append(self.epoch, decided).await {
                Ok(proposal) => waiting.push((proposal, response, finish)),
                Err(error @ ProposeError::TooLarge(_)) => {
                    if let Some(controller) = &mut *self.state.borrow_mut() {
                        controller.return_to(before);
                    }
                    finish(Err(error));
                }
                Err(error) => {
                    failure = Some(error.to_string());
                    finish(Err(error));
                    break;
                }
            }
        }
        // Commit everything that was appended, including the batches of a decision that failed halfway.
        let (committed, is_too_slow) = match self.replica.appended(self.epoch) {
            Ok(all) => self.commit_timed(all).await,
            Err(error) => (Err(error), false),
        };
        self.respond(waiting, &committed);
        match committed.err().map(|error| error.to_string()).or(failure) {
            Some(reason) if self.replica.is_alone() => self.restart(&reason).await,
            Some(reason) => self.resign_leadership(&reason).await,
            None if is_too_slow => self.replica.resign().await,
            None => {}
        }
    }

    /// Resigns in favour of another voter, whose disk may have space.
    async fn resign_leadership(&self, reason: &str) {
        *self.state.borrow_mut() = None;
        if !self.is_over() && self.replica.leads_in(self.epoch) {
            logging::warn!(
                "this controller resigns, because a change of the metadata failed: {reason}"
            );
            self.replica.resign().await;
        }
    }

    fn respond(
        &self,
        waiting: Vec<(Proposal, RespondWhen, Finish)>,
        round: &Result<(), ProposeError>,
    ) {
        let mut published = Vec::new();
        for (proposal, response, finish) in waiting {
            match (self.replica.is_committed(proposal), response, round) {
                (true, RespondWhen::Committed, _) => finish(Ok(())),
                (true, RespondWhen::Published, _) => published.push(finish),
                (false, _, Err(error)) if self.replica.is_alone() => finish(Err(error.clone())),
                // Brokers and clients then retry with the next controller.
                (false, ..) => finish(Err(ProposeError::NotController)),
            }
        }
        self.replica.waiting.want(published);
    }

    /// Starts a new controller from the committed metadata, if the log can still be written.
    async fn restart(&self, reason: &str) {
        *self.state.borrow_mut() = None;
        if self.replica.has_failed() {
            return self.halt(reason);
        }
        logging::warn!("a change of the metadata failed: {reason}");
        while !self.is_over() {
            let first = match self.activate(&[]) {
                Ok(first) => first,
                Err(error) => return self.halt(&error.to_string()),
            };
            match self.write(first).await {
                Ok(()) => return,
                // The log works, but has no room for the record that aborts a decision.
                Err(ProposeError::Log(_)) if !self.replica.has_failed() => {
                    *self.state.borrow_mut() = None;
                    self.core.rt.sleep(engine::rt::ShortageBackoff::PAUSE_MAX).await;
                }
                Err(error) => return self.halt(&error.to_string()),
            }
        }
    }

    fn halt(&self, reason: &str) {
        logging::error!("the metadata can't be changed until a restart: {reason}");
        *self.state.borrow_mut() = None;
        self.replica.halt(reason);
    }
}

/// The proposer task: takes queued requests and commits them in rounds, forever.
pub(crate) async fn run(active: Rc<ActiveController>, jobs: flume::Receiver<Job>) {
    let ending = Ending { active: Rc::clone(&active), jobs };
    while let Ok(first) = ending.jobs.recv_async().await {
        let mut jobs = vec![first];
        jobs.extend(ending.jobs.try_iter().take(ROUND_MAX - 1));
        active.round(jobs).await;
    }
}

/// Fails the queued requests when the proposer task ends.
struct Ending {
    active: Rc<ActiveController>,
    jobs: flume::Receiver<Job>,
}

impl Drop for Ending {
    fn drop(&mut self) {
        self.jobs.drain().for_each(drop);
        if !self.active.is_over() {
            self.active.replica.fail();
        }
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic").to_owned()
}

/// Maximum number of queued requests; further callers wait for room.
const QUEUE_CAPACITY: usize = 1024;
/// Maximum number of decisions that one sync commits.
const ROUND_MAX: usize = 256;
