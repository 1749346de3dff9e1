//! The moves that the active controller makes by itself, a few at a time and throttled.
//!
//! ```text
//! next: Plan(goal) ─▶ the shell gathers facts ─▶ Goal::plan ─▶ Driver::planned
//! next: Step ───────▶ Driver::step: ends moves, starts more, sets and clears their throttles
//! ```
//!
//! The moves are Kafka's reassignments. Those under way are listed in the metadata (`ledger`), and
//! the rest of a plan is in memory: a new active controller finishes the former, and plans again.
//! Nothing starts while a reassignment of somebody else is under way.

mod goal;
mod ledger;

use std::collections::BTreeMap;
use std::time::Duration;

use engine::ids::{BrokerId, PartitionId};

pub use self::goal::{Goal, Planned};
use self::goal::{TRANSACTIONS, is_usable};
use self::ledger::{Ledger, Running};
use super::notes::Note;
use super::reassign::{AlterReassignments, Reassign};
use super::{Controller, Decision};
use crate::backoff::Backoff;
use crate::balance::{Move, Obstacle};
use crate::image::{Image, Partition, directory};

/// Decides what the active controller moves, and when.
#[derive(Debug)]
pub struct Driver {
    job: Option<Job>,
    /// For each goal by its rank.
    retries: [Retry; 3],
    /// When continuous balancing last ended a plan.
    balanced_at: Option<Duration>,
    /// No plan is made before this, so that a command's plan can go on after a gap between its moves.
    quiet_until: Duration,
    /// Since when each broker that should copy a replica has been down.
    down_since: BTreeMap<BrokerId, Duration>,
}

/// What the shell does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    Wait,
    /// Plan for this goal, and pass the result to [`Driver::planned`].
    Plan(Goal),
    /// Propose [`Driver::step`].
    Step,
}

/// A plan that is being carried out.
#[derive(Debug)]
struct Job {
    goal: Goal,
    left: Planned,
    /// Sizes and room change, so moves that have not started by then are planned again.
    expires: Duration,
    started: usize,
}

#[derive(Clone, Debug)]
struct Retry {
    at: Duration,
    backoff: Backoff,
    /// The kind of obstacle that was logged last.
    logged: Option<std::mem::Discriminant<Obstacle>>,
}

impl Default for Driver {
    fn default() -> Self {
        let backoff = Backoff::new(Duration::from_secs(1), RETRY_MAX);
        Self {
            job: None,
            retries: [(); 3].map(|()| Retry { at: Duration::ZERO, backoff, logged: None }),
            balanced_at: None,
            quiet_until: Duration::ZERO,
            down_since: BTreeMap::new(),
        }
    }
}

impl Driver {
    /// What to do now. While nobody has asked for moves, this does not look at the partitions.
    pub fn next(&mut self, now: Duration, controller: &Controller) -> Next {
        if self.job.is_some() || Ledger::exists(controller.image()) {
            return Next::Step;
        }
        if !controller.config().odradek_balance_enable {
            self.balanced_at = None;
        }
        let Some(goal) = self.goal(now, controller) else { return Next::Wait };
        if reassignments(controller.image()) > 0 {
            self.quiet_until = now + QUIET;
        }
        if now < self.quiet_until { Next::Wait } else { Next::Plan(goal) }
    }

    /// Accepts a plan. If none could be made, [`Planned::default`] has the goal retried.
    pub fn planned(&mut self, now: Duration, goal: Goal, planned: Planned) {
        let kind = planned.obstacle.as_ref().map(std::mem::discriminant);
        if std::mem::replace(&mut self.retries[goal.rank()].logged, kind) != kind
            && let Some(obstacle) = &planned.obstacle
        {
            tracing::warn!("the controller cannot fully {goal}, and will retry: {obstacle}");
        }
        if !planned.moves.is_empty() {
            let bytes = planned.moves.iter().map(|(it, _)| it.bytes).fold(0, u64::saturating_add);
            let partitions = planned.moves.len();
            tracing::info!(partitions, bytes, "the controller begins moves to {goal}");
        }
        self.job = Some(Job { goal, left: planned, expires: now + PLAN_LIFE, started: 0 });
    }

    /// Forgets the plan after a step that may not have been committed.
    pub fn failed(&mut self) {
        self.job = None;
    }

    /// Ends the moves that are done or cannot finish, and starts the next ones.
    pub fn step(&mut self, now: Duration, controller: &mut Controller) -> Decision<()> {
        let ledger = Ledger::read(&controller.image);
        let mut running = Vec::new();
        let mut decision = Decision::unchanged(());
        for it in &ledger.moves {
            let ended = self.review(now, controller, it);
            running.extend(ended.outcome.then(|| it.clone()));
            decision = decision.then(ended.map(drop));
        }
        self.down_since.retain(|id, _| running.iter().any(|it| it.added.contains(&id.0)));
        decision = decision.then(self.start(now, controller, &mut running));
        if running.is_empty() {
            decision = decision.then(self.end_job(now, controller));
        }
        let rate = controller.config.odradek_balance_bytes_per_second;
        let records = ledger.replace(&controller.image, running, rate);
        decision.then(controller.decide(records, ()))
    }

    /// The most urgent goal that is due.
    fn goal(&self, now: Duration, controller: &Controller) -> Option<Goal> {
        let config = controller.config();
        let interval = Duration::from_millis(config.odradek_balance_interval_ms.unsigned_abs());
        let is_due = self.balanced_at.is_none_or(|at| now.saturating_sub(at) >= interval);
        let balance = (config.odradek_balance_enable && is_due).then_some(Goal::Balance);
        let goals = [Goal::internal_topics(controller), Goal::share(controller.image()), balance];
        goals.into_iter().flatten().find(|goal| self.retries[goal.rank()].at <= now)
    }

    /// Checks a move of the ledger. The outcome says whether it goes on.
    fn review(
        &mut self,
        now: Duration,
        controller: &mut Controller,
        it: &Running,
    ) -> Decision<bool> {
        let image = controller.image.clone();
        let Some((key, partition)) = it.find(&image) else { return Decision::unchanged(false) };
        match (partition.is_reassigning(), it.is_target_of(partition)) {
            (true, true) if self.is_stuck(now, &image, partition) => {
                self.abandon();
                reassign(controller, it, None).map(|is_cancelled| !is_cancelled)
            }
            (true, true) => Decision::unchanged(true),
            (false, true) => {
                let mut decision = controller.elect_preferred(it.elect.then_some(key).as_slice());
                if it.topic == TRANSACTIONS && Note::Joinable.is_set(&image) && !it.added.is_empty()
                {
                    decision = decision.then(controller.raise_transactions_min_isr());
                }
                decision.map(|()| false)
            }
            (false, false)
                if it.added.iter().any(|id| !partition.replicas.contains(&BrokerId(*id))) =>
            {
                self.obey_cancellation(now, controller, it).map(|()| false)
            }
            // Somebody has given the partition another target, so the move is theirs now.
            _ => {
                self.abandon();
                Decision::unchanged(false)
            }
        }
    }

    /// Whether a broker that should copy the partition cannot. Its move would hold up all other plans.
    fn is_stuck(&mut self, now: Duration, image: &Image, partition: &Partition) -> bool {
        partition.adding.iter().any(|&id| {
            let is_lost = partition.directory_of(id).is_some_and(|dir| {
                dir == directory::LOST
                    || image.brokers().get(id).is_none_or(|it| !it.has_online(dir))
            });
            if image.brokers().is_active(id) {
                self.down_since.remove(&id);
                return is_lost || image.is_cordoned(id);
            }
            image.is_cordoned(id) || now >= *self.down_since.entry(id).or_insert(now) + DOWN_MAX
        })
    }

    /// An operator has cancelled a move, and does not want it to start again at once.
    fn obey_cancellation(
        &mut self,
        now: Duration,
        controller: &mut Controller,
        it: &Running,
    ) -> Decision<()> {
        if let Some(job) = self.job.take() {
            tracing::info!("the controller ends its moves to {}: one was cancelled", job.goal);
        }
        self.retries.iter_mut().for_each(|retry| retry.at = now + PAUSE_AFTER_CANCEL);
        // A broker that joins meanwhile has not been cancelled.
        self.retries[Goal::Share(Vec::new()).rank()].at = now + QUIET;
        end_shares(controller, it.added.iter().copied().map(BrokerId))
    }

    /// Drops the moves that have not started. The goal is planned for again.
    fn abandon(&mut self) {
        if let Some(job) = &mut self.job {
            job.left = Planned::default();
        }
    }

    fn start(
        &mut self,
        now: Duration,
        controller: &mut Controller,
        running: &mut Vec<Running>,
    ) -> Decision<()> {
        let mut decision = Decision::unchanged(());
        let has_more = |job: &&Job| !job.left.moves.is_empty() && running.len() < MOVES_MAX;
        let Some(job) = self.job.as_ref().filter(has_more) else { return decision };
        if now > job.expires
            || self.goal(now, controller).as_ref() != Some(&job.goal)
            || reassignments(&controller.image) > running.len()
        {
            self.abandon();
        }
        while running.len() < MOVES_MAX
            && let Some(job) = &mut self.job
            && let Some((planned, bytes_in)) = job.left.moves.pop_front()
        {
            if !is_as_planned(&controller.image, &planned) {
                job.left.is_complete = false;
                continue;
            }
            let it = Running {
                topic: planned.topic.to_string(),
                partition: planned.partition.0,
                to: planned.to.iter().map(|id| id.0).collect(),
                added: planned.added().map(|id| id.0).collect(),
                elect: planned.elect,
                throttled: planned.bytes > 0,
                bytes_in,
            };
            let started = reassign(controller, &it, Some(planned.to));
            job.left.is_complete &= started.outcome;
            job.started += usize::from(started.outcome);
            running.extend(started.outcome.then_some(it));
            decision = decision.then(started.map(drop));
        }
        decision
    }

    /// Ends the job, which has no moves left.
    fn end_job(&mut self, now: Duration, controller: &mut Controller) -> Decision<()> {
        let Some(Job { goal, left, started, .. }) = self.job.take() else {
            return Decision::unchanged(());
        };
        let retry = &mut self.retries[goal.rank()];
        retry.at = now + retry.backoff.pause();
        if !left.is_complete {
            retry.backoff.grow();
            return Decision::unchanged(());
        }
        retry.backoff.reset();
        if started > 0 {
            // A new leader has not measured its traffic yet, so no balancing follows at once.
            self.balanced_at = Some(now);
            tracing::info!(partitions = started, "the controller has made its moves to {goal}");
        }
        match goal {
            Goal::Share(brokers) => return end_shares(controller, brokers.into_iter()),
            Goal::Balance => self.balanced_at = Some(now),
            Goal::InternalTopics { .. } => {}
        }
        Decision::unchanged(())
    }
}

/// Whether a planned move is still safe: its partition has the same replicas, those that it loses
/// are not needed in sync, and its new brokers can take it.
fn is_as_planned(image: &Image, planned: &Move) -> bool {
    let topic = image.topics().named(&planned.topic);
    topic.and_then(|it| it.partition(planned.partition)).is_some_and(|partition| {
        let only_adds = planned.removed().next().is_none();
        partition.replicas == planned.from
            && partition.leader.is_some()
            && (only_adds || partition.isr.len() == partition.replicas.len())
            && planned.added().all(|id| is_usable(image, id))
            && planned.removed().all(|id| !image.is_cordoned(id))
    })
}

/// Starts a reassignment, or with `None` cancels it. The outcome says whether that was accepted.
fn reassign(
    controller: &mut Controller,
    it: &Running,
    replicas: Option<Vec<BrokerId>>,
) -> Decision<bool> {
    let (topic, partition) = (it.topic.clone(), PartitionId(it.partition));
    let partitions = vec![Reassign { topic, partition, replicas }];
    let request = AlterReassignments { partitions, allow_replication_factor_change: true };
    controller.alter_reassignments(&request).map(|all| all.iter().all(|it| it.result.is_ok()))
}

fn end_shares(
    controller: &mut Controller,
    brokers: impl Iterator<Item = BrokerId>,
) -> Decision<()> {
    let records = brokers.filter_map(|id| Note::AwaitsShare(id).record(&controller.image, None));
    let records = records.collect();
    controller.decide(records, ())
}

fn reassignments(image: &Image) -> usize {
    image.topics().partitions().filter(|(.., it)| it.is_reassigning()).count()
}

/// The most moves under way. Each takes room on two disks until it ends, and may change a leader.
pub const MOVES_MAX: usize = 16;
/// How long no other reassignment must have been seen before a plan.
const QUIET: Duration = Duration::from_secs(3);
const PLAN_LIFE: Duration = Duration::from_secs(300);
/// How long a move waits for a broker that restarts. A cancellation discards what it has copied.
const DOWN_MAX: Duration = Duration::from_secs(60);
const PAUSE_AFTER_CANCEL: Duration = Duration::from_secs(300);
const RETRY_MAX: Duration = Duration::from_secs(30);
