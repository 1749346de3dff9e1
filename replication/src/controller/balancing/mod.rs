//! The moves that the active controller makes by itself, a few at a time and throttled.
//!
//! ```text
//! next: Plan(goal) ─▶ the shell gathers facts ─▶ Goal::plan ─▶ Driver::planned
//! next: Step ───────▶ Driver::step: ends moves, starts more, sets and clears their throttles
//! next: Measure ────▶ the shell gathers the sizes of the copies ─▶ Driver::measured
//! ```
//!
//! The moves are Kafka's reassignments. Those under way are listed in the metadata (`ledger`), and
//! the rest of a plan is in memory: a new active controller finishes the former, and plans again.
//! Nothing starts while a reassignment of somebody else is under way.

mod goal;
mod ledger;
mod minimum;
mod replaced;
mod watch;

use std::time::Duration;

use engine::ids::{BrokerId, PartitionId};
use lean::{SortedMap, SortedSet};

pub use self::goal::{Goal, PlannedMoves, model};
use self::goal::{Waiting, is_usable};
use self::ledger::{Ledger, Running};
pub use self::replaced::{ReplacedSettings, Setting};
pub use self::watch::NewReplica;
use self::watch::Watch;
use super::notes::Note;
use super::reassign::{AlterReassignments, PartitionReassignment};
use super::{Controller, Decision};
use crate::backoff::Backoff;
use crate::balance::{Move, Obstacle};
use crate::image::{Image, Partition, directory};

/// Decides what the active controller moves, and when.
#[derive(Debug)]
pub struct Driver {
    job: Option<Job>,
    /// For each goal by its rank.
    retries: [Retry; 4],
    /// When continuous balancing last ended a plan.
    balanced_at: Option<Duration>,
    /// No plan is made before this, so that a command's plan can go on after a gap between its moves.
    quiet_until: Duration,
    /// Since when each broker that should copy a replica has been down.
    down_since: SortedMap<BrokerId, Duration>,
    /// Since when each moving partition has had no leader.
    offline_since: SortedMap<(String, i32), Duration>,
    watch: Watch,
    /// Until when the partitions whose copies have stalled are left out of plans.
    left_out: SortedMap<(String, i32), Duration>,
}

/// What the shell does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BalancingStep {
    Wait,
    /// Plan for this goal, and pass the result to [`Driver::planned`].
    Plan(Goal),
    /// Propose [`Driver::step`].
    Step,
    /// Pass the sizes of these replicas to [`Driver::measured`].
    Measure(Vec<NewReplica>),
}

/// A plan that is being carried out.
#[derive(Debug)]
struct Job {
    goal: Goal,
    left: PlannedMoves,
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
            retries: [(); 4].map(|()| Retry { at: Duration::ZERO, backoff, logged: None }),
            balanced_at: None,
            quiet_until: Duration::ZERO,
            down_since: SortedMap::new(),
            offline_since: SortedMap::new(),
            watch: Watch::default(),
            left_out: SortedMap::new(),
        }
    }
}

impl Driver {
    /// What to do now. While nobody has asked for moves, this does not look at the partitions.
    pub fn next(&mut self, now: Duration, controller: &Controller) -> BalancingStep {
        if Ledger::exists(controller.image()) {
            return self
                .watch
                .due(now, controller.image())
                .map_or(BalancingStep::Step, BalancingStep::Measure);
        }
        self.watch = Watch::default();
        if self.job.is_some() || controller.is_min_isr_due() {
            return BalancingStep::Step;
        }
        if !controller.config().odradek_balance_enable {
            self.balanced_at = None;
        }
        let Some(goal) = self.goal(now, controller) else { return BalancingStep::Wait };
        if is_other_moving(controller.image(), &[]) {
            self.quiet_until = now + QUIET;
        }
        if now < self.quiet_until { BalancingStep::Wait } else { BalancingStep::Plan(goal) }
    }

    /// Accepts a plan. If none could be made, pass [`PlannedMoves::default`], and the goal is retried.
    pub fn planned(&mut self, now: Duration, goal: Goal, mut planned: PlannedMoves) {
        self.left_out.retain(|_, until| now < *until);
        let count = planned.moves.len();
        planned.moves.retain(|Waiting { planned, .. }| {
            !self.left_out.contains_key(&(planned.topic.to_string(), planned.partition.0))
        });
        // A share may end without these partitions, but a topic still lacks replicas.
        planned.is_complete &=
            planned.moves.len() == count || matches!(goal, Goal::Share(_) | Goal::Balance);
        let kind = planned.obstacle.as_ref().map(std::mem::discriminant);
        let logged = &mut self.retries[goal.rank()].logged;
        if std::mem::replace(logged, kind) != kind
            && let Some(obstacle) = &planned.obstacle
        {
            let is_last = planned.is_complete && goal != Goal::Balance;
            let retry = if is_last { "" } else { ", and will retry" };
            tracing::warn!("the controller cannot fully {goal}{retry}: {obstacle}");
        }
        let pausing = planned.moves.iter().filter(|it| it.pauses).map(|it| &*it.planned.topic);
        for topic in pausing.collect::<SortedSet<_>>() {
            tracing::warn!(
                topic,
                "an internal topic has fewer replicas than min.insync.replicas, so its partitions \
                 reject writes until their new replicas are in sync; the controller copies them \
                 without a throttle"
            );
        }
        if !planned.moves.is_empty() {
            let bytes =
                planned.moves.iter().map(|it| it.planned.bytes).fold(0, u64::saturating_add);
            let partitions = planned.moves.len();
            tracing::info!(
                partitions,
                bytes,
                "the controller begins reassigning partitions to {goal}"
            );
        }
        self.job = Some(Job { goal, left: planned, expires: now + PLAN_LIFE, started: 0 });
    }

    /// Accepts the sizes that [`BalancingStep::Measure`] has asked for; `None` if some are unknown.
    pub fn measured(&mut self, now: Duration, sizes: Option<Vec<(NewReplica, i64)>>) {
        self.watch.measured(now, sizes);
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
        let is_stalled = self.watch.take_stall();
        for it in &ledger.moves {
            let ended = self.review(now, controller, it, is_stalled);
            running.extend(ended.outcome.then(|| it.clone()));
            decision = decision.then(ended.map(drop));
        }
        self.down_since.retain(|id, _| running.iter().any(|it| it.added.contains(&id.0)));
        self.offline_since.retain(|key, _| running.iter().any(|it| it.key() == *key));
        decision = decision.then(controller.raise_min_isr());
        decision = decision.then(self.start(now, controller, &mut running));
        if running.is_empty() {
            decision = decision.then(self.end_job(now, controller));
        }
        let records = ledger.replace(controller, running);
        decision.then(controller.decide(records, ()))
    }

    /// The most urgent goal that is due.
    fn goal(&self, now: Duration, controller: &Controller) -> Option<Goal> {
        let config = controller.config();
        let interval = Duration::from_millis(config.odradek_balance_interval_ms.unsigned_abs());
        let is_due = self.balanced_at.is_none_or(|at| now.saturating_sub(at) >= interval);
        let balance = (config.odradek_balance_enable && is_due).then_some(Goal::Balance);
        let goals = [
            Goal::internal_topics(controller),
            Goal::three_replicas(controller),
            Goal::share(controller.image()),
            balance,
        ];
        goals.into_iter().flatten().find(|goal| self.retries[goal.rank()].at <= now)
    }

    /// Checks a move of the ledger. The outcome says whether it goes on.
    fn review(
        &mut self,
        now: Duration,
        controller: &mut Controller,
        it: &Running,
        is_stalled: bool,
    ) -> Decision<bool> {
        let image = controller.image.clone();
        let Some((key, partition)) = it.find(&image) else { return Decision::unchanged(false) };
        match (partition.is_reassigning(), it.is_target_of(partition)) {
            (true, true) if self.is_stuck(now, &image, partition) => {
                self.give_up(controller, it, partition, "a broker that should copy it cannot")
            }
            (true, true) if self.stays_offline(now, it, partition) => {
                self.give_up(controller, it, partition, "its partition has no leader")
            }
            (true, true) if is_stalled => {
                self.left_out.insert(it.key(), now + PAUSE_AFTER_STALL);
                self.give_up(controller, it, partition, "its copy does not grow")
            }
            (true, true) => Decision::unchanged(true),
            (false, true) => {
                controller.elect_preferred(it.elect.then_some(key).as_slice()).map(|_| false)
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

    fn stays_offline(&mut self, now: Duration, it: &Running, partition: &Partition) -> bool {
        if partition.leader.is_some() {
            self.offline_since.remove(&it.key());
            return false;
        }
        now >= *self.offline_since.entry(it.key()).or_insert(now) + DOWN_MAX
    }

    /// Ends a move that would hold up all other plans. The outcome says whether it goes on.
    fn give_up(
        &mut self,
        controller: &mut Controller,
        it: &Running,
        partition: &Partition,
        why: &str,
    ) -> Decision<bool> {
        self.abandon();
        let (topic, index) = (&*it.topic, it.partition);
        if partition.isr.iter().any(|id| !partition.adding.contains(id)) {
            tracing::info!(topic, partition = index, "the controller cancels a move: {why}");
            return reassign(controller, it, None).map(|is_cancelled| !is_cancelled);
        }
        // A cancellation would need an unclean election. Without a leader, the reassignment holds up
        // nothing once it is out of the ledger, and ends by itself when the leader returns.
        if partition.leader.is_none() {
            tracing::info!(
                topic,
                partition = index,
                "the controller goes on without a move: {why}"
            );
        }
        Decision::unchanged(partition.leader.is_some())
    }

    /// An operator has cancelled a move, and does not want it to start again at once.
    fn obey_cancellation(
        &mut self,
        now: Duration,
        controller: &mut Controller,
        it: &Running,
    ) -> Decision<()> {
        if let Some(job) = self.job.take() {
            tracing::info!(
                "the controller stops reassigning partitions to {}: a reassignment was cancelled",
                job.goal
            );
        }
        self.retries.iter_mut().for_each(|retry| retry.at = now + PAUSE_AFTER_CANCEL);
        // A broker that joins meanwhile has not been cancelled.
        self.retries[Goal::Share(Vec::new()).rank()].at = now + QUIET;
        end_shares(controller, it.added.iter().copied().map(BrokerId))
    }

    /// Drops the moves that have not started. The goal is planned for again.
    fn abandon(&mut self) {
        if let Some(job) = &mut self.job {
            job.left = PlannedMoves::default();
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
            || !self.goal(now, controller).is_some_and(|it| it.continues(&job.goal))
            || is_other_moving(&controller.image, running)
        {
            self.abandon();
        }
        while running.len() < MOVES_MAX
            && let Some(job) = &mut self.job
            && let Some(Waiting { planned, bytes_in, pauses }) = job.left.moves.pop_front()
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
                throttled: planned.bytes > 0 && !pauses,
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
            tracing::info!(
                partitions = started,
                "the controller has finished reassigning partitions to {goal}"
            );
        }
        match goal {
            Goal::Share(brokers) => return end_shares(controller, brokers.into_iter()),
            Goal::Balance => self.balanced_at = Some(now),
            Goal::InternalTopics { .. } | Goal::ThreeReplicas(_) => {}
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
    let partitions = vec![PartitionReassignment { topic, partition, replicas }];
    let request = AlterReassignments { partitions, allow_replication_factor_change: true };
    let (records, outcomes) = controller.reassign_all(&request);
    controller.decide(records, outcomes.iter().all(|it| it.result.is_ok()))
}

fn end_shares(
    controller: &mut Controller,
    brokers: impl Iterator<Item = BrokerId>,
) -> Decision<()> {
    let records = brokers.filter_map(|id| Note::AwaitsShare(id).record(&controller.image, None));
    let records = records.collect();
    controller.decide(records, ())
}

/// Whether a reassignment that is not one of `own` is under way. One without a leader copies nothing,
/// and may never end, so it does not count.
fn is_other_moving(image: &Image, own: &[Running]) -> bool {
    image.topics().partitions().any(|(topic, id, it)| {
        let is_it = |own: &Running| own.partition == id.0 && *own.topic == *topic.name;
        it.is_reassigning() && it.leader.is_some() && !own.iter().any(is_it)
    })
}

/// The most moves under way. Each takes room on two disks until it ends, and may change a leader.
pub const MOVES_MAX: usize = 16;
/// How long no other reassignment must have been seen before a plan.
const QUIET: Duration = Duration::from_secs(3);
const PLAN_LIFE: Duration = Duration::from_mins(5);
/// How long a move waits for a broker that restarts. A cancellation discards what it has copied.
const DOWN_MAX: Duration = Duration::from_secs(60);
const PAUSE_AFTER_CANCEL: Duration = Duration::from_mins(5);
const PAUSE_AFTER_STALL: Duration = Duration::from_hours(1);
const RETRY_MAX: Duration = Duration::from_secs(30);
