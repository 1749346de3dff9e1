//! `odradek node drain` and `undrain`: cordons a broker and moves its replicas to the others.
//!
//! The cordon and the reassignments are in the metadata, and this command keeps no state. So it
//! continues where it was when it is run again.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, anyhow, bail, ensure};
use config::cordon::{ALL, KEY};
use engine::ids::BrokerId;
use replication::balance::{self, Obstacle, Racks};
use replication::controller::names::is_internal;
use wire::msg::describe_facts::{DescribeFactsRequest, section};

use crate::args::DrainArgs;
use crate::client::cause::Cause;
use crate::client::cluster::Cluster;
use crate::client::configs::{self, Change, Resource};
use crate::client::conn::code_of;
use crate::client::facts::{self, Survey};
use crate::client::interrupt::Interrupt;
use crate::client::model::model;
use crate::client::moves::reassignments;
use crate::client::persist::{Notice, persist};
use crate::cmd::moves::{self, Move, Operator, Overrides, UNSUPPORTED, cancel, say};

/// Which broker to drain, and how.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Order {
    pub(crate) node: i32,
    pub(crate) throttle: Option<u64>,
    pub(crate) allow_fewer_racks: bool,
}

impl From<&DrainArgs> for Order {
    fn from(args: &DrainArgs) -> Self {
        let (node, allow_fewer_racks) = (args.node, args.allow_fewer_racks);
        Self { node, throttle: args.pace.throttle, allow_fewer_racks }
    }
}

impl Order {
    pub(crate) fn racks(self) -> Racks {
        if self.allow_fewer_racks { Racks::MayShrink } else { Racks::Keep }
    }
}

/// The drain of one broker.
pub(super) struct Drain {
    pub(super) order: Order,
    /// Whether the broker is being removed.
    is_for_good: bool,
    /// Whether the broker was cordoned before this command.
    was_cordoned: bool,
    /// Whether the cordon has been seen in the metadata, so that its absence means a cancellation.
    is_watched: bool,
}

pub(super) fn run(args: &DrainArgs) -> Result<()> {
    let (mut cluster, id) = (args.bootstrap.connect()?, args.node);
    let survey = inspect(&mut cluster)?;
    check_broker(&survey, id)?;
    let mut drain = Drain::new(args.into(), &survey, false);
    let planned = drain.check(&mut cluster)?;
    say(&format!("Draining broker {id}: {}.", moves::summary(&planned)));
    if moves::warn_of_pauses(&planned, |topic| moves::min_isr(&survey, topic)) && !args.yes {
        moves::confirm("Stop these writes during the copy?", "the pause of the writes")?;
    }
    let interrupt = Interrupt::watch();
    drain
        .cordoned(&mut cluster, &interrupt, |drain, cluster| drain.evacuate(cluster, &interrupt))?;
    say(&format!(
        "Broker {id} has no replicas. `odradek node remove {id}` removes it, and `odradek node \
         undrain {id}` puts it back into service."
    ));
    Ok(())
}

/// Drains a broker without a confirmation prompt. The console has shown its own preview.
pub(crate) fn carry_out(
    cluster: &mut Cluster,
    order: Order,
    operator: &dyn Operator,
) -> Result<()> {
    let survey = inspect(cluster)?;
    check_broker(&survey, order.node)?;
    let mut drain = Drain::new(order, &survey, false);
    drain.check(cluster)?;
    drain.cordoned(cluster, operator, |drain, cluster| drain.evacuate(cluster, operator))
}

/// Cancels a drain or a removal, even if another command is running it. Calls `say` with each line
/// of output.
pub(crate) fn undo(cluster: &mut Cluster, id: i32, say: &dyn Fn(&str)) -> Result<()> {
    let survey = inspect(cluster)?;
    check_broker(&survey, id)?;
    let is_drained = survey.registered(id).is_some_and(|node| node.is_cordoned);
    let own = own_cordon(cluster, id);
    let was_cordoned = is_drained || own.as_deref() == Some(ALL);
    // The cordon goes first, so that a running command starts no further moves. One of only some
    // directories is an operator's, and stays.
    if was_cordoned || own.is_none() {
        match persist(cluster, |cluster| lift_cordon(cluster, id)) {
            Err(error) if UNSUPPORTED.contains(&code_of(&error)) && cluster.is_live(id) => {}
            outcome => outcome.context("cannot lift the cordon")?,
        }
    }
    let ongoing = persist(cluster, reassignments)?;
    let leaving = ongoing.iter().filter(|(_, it)| it.removing.contains(&id));
    let leaving: Vec<_> = leaving.map(|(at, it)| Move::of(at, it, 0)).collect();
    persist(cluster, |cluster| cancel::planned(cluster, &leaving.iter().collect::<Vec<_>>()))?;
    persist(cluster, moves::clear_leftovers)?;
    match &leaving[..] {
        [] if !was_cordoned => {
            say(&format!("Broker {id} is not being drained."));
            return Ok(());
        }
        [] => {}
        [only] => say(&format!("Cancelled the move of {}.", only.at)),
        _ => say(&format!("Cancelled the moves of {} partitions.", leaving.len())),
    }
    if cluster.is_live(id) && !wait_for_cordon(cluster, id, false)? {
        bail!(
            "broker {id} is still cordoned, because its own configuration sets {KEY}; remove the \
             key there, and restart the broker"
        );
    }
    say(&format!(
        "Broker {id} is in service again. `odradek balance --execute` gives it its share again."
    ));
    Ok(())
}

/// The nodes, the partitions and the quorum, as an active controller has them.
pub(crate) fn inspect(cluster: &mut Cluster) -> Result<Survey> {
    persist(cluster, |cluster| cluster.topics_of([]))?;
    let (deadline, mut notice) = (Instant::now() + SETTLE_TIMEOUT, Notice::new(cluster));
    loop {
        match facts::survey(&cluster.lasting_access(), 0, SURVEY_TIMEOUT) {
            Ok(survey) if survey.has_controller => return Ok(survey),
            _ if Instant::now() < deadline => {
                notice.waiting_for(&"no active controller responds");
                thread::sleep(PAUSE);
            }
            Ok(_) => bail!(
                Cause::Unavailable
                    .error("the cluster has no active controller; see odradek status")
            ),
            Err(error) => return Err(error),
        }
    }
}

pub(crate) fn check_broker(survey: &Survey, id: i32) -> Result<()> {
    match survey.registered(id) {
        Some(node) if node.is_broker => Ok(()),
        Some(_) => bail!("node {id} is only a controller, so it has no replicas"),
        None => bail!("the cluster has no node {id}; see odradek node list"),
    }
}

impl Drain {
    pub(super) fn new(order: Order, survey: &Survey, is_for_good: bool) -> Self {
        let was_cordoned = survey.registered(order.node).is_some_and(|node| node.is_cordoned);
        Self { order, is_for_good, was_cordoned, is_watched: false }
    }

    /// Returns the moves, or why the drain cannot be finished. Changes nothing.
    pub(super) fn check(&self, cluster: &mut Cluster) -> Result<Vec<Move>> {
        let id = self.order.node;
        // A drain that was begun takes turns with other plans, or they could keep it from ending.
        moves::check_idle(cluster, |_, it| self.was_cordoned || it.removing.contains(&id))?;
        let planned = self.plan(cluster, self.was_cordoned);
        planned.with_context(|| format!("nothing was changed on broker {id}"))
    }

    /// Runs `work` with the broker cordoned. If that fails, the cordon is as it was before.
    pub(super) fn cordoned(
        &mut self,
        cluster: &mut Cluster,
        operator: &dyn Operator,
        work: impl FnOnce(&Self, &mut Cluster) -> Result<()>,
    ) -> Result<()> {
        let id = self.order.node;
        let mut cordon = Overrides::of(id);
        if !self.was_cordoned {
            match persist(cluster, |cluster| cordon.set(cluster, &[KEY], ALL)) {
                Ok(()) => {}
                // The metadata version or the controller is too old, or the broker is not registered.
                Err(error) if UNSUPPORTED.contains(&code_of(&error)) => {
                    operator.note(&format!(
                        "warning: new topics may still get replicas on broker {id}, because it \
                         cannot be cordoned: {error:#}"
                    ));
                    return work(self, cluster);
                }
                Err(error) => return Err(error.context("cannot cordon the broker")),
            }
        }
        self.is_watched = wait_for_cordon(cluster, id, true)?;
        let Err(error) = work(self, cluster) else { return Ok(()) };
        if !self.was_cordoned && persist(cluster, |it| cordon.restore(it, &[KEY])).is_ok() {
            bail!(Cause::of(&error).error(format!(
                "{error:#}. Broker {id} is in service again; replicas that have moved stay away"
            )));
        }
        bail!(Cause::of(&error).error(format!(
            "{error:#}. Run the command again to go on, or end it by `odradek node undrain {id}`"
        )))
    }

    /// Moves replicas until the broker has none. It plans again after each round, because topics may
    /// have been created just before the cordon, or been placed otherwise since the plan.
    pub(super) fn evacuate(&self, cluster: &mut Cluster, operator: &dyn Operator) -> Result<()> {
        let id = self.order.node;
        let mut is_wanted = |cluster: &mut Cluster| {
            let is_lifted = self.is_watched && is_cordoned(cluster, id)? == Some(false);
            ensure!(!is_lifted, Cause::Conflict.error("another command has cancelled the drain"));
            Ok(())
        };
        for _ in 0..ROUNDS_MAX {
            let planned = self.plan(cluster, true)?;
            let throttle = self.throttle(cluster, &planned)?;
            let left_out =
                moves::execute_while(cluster, &planned, throttle, operator, &mut is_wanted)?;
            if planned.is_empty() {
                return Ok(());
            } else if left_out > 0 {
                thread::sleep(PAUSE);
            }
        }
        bail!(Cause::Conflict.error(format!(
            "broker {id} has been given new replicas {ROUNDS_MAX} times during the drain"
        )))
    }

    /// Without a limit, all other brokers would copy at their disks' speed, and clients would wait.
    fn throttle(&self, cluster: &mut Cluster, planned: &[Move]) -> Result<Option<u64>> {
        if self.order.throttle.is_some() || planned.is_empty() {
            return Ok(self.order.throttle);
        }
        let model = persist(cluster, model)?;
        persist(cluster, |cluster| moves::default_rate(cluster, &model, planned)).map(Some)
    }

    /// The moves off the broker, with those under way. With `waits`, an obstacle must last a while,
    /// because a failover leaves partitions without a leader for a moment.
    fn plan(&self, cluster: &mut Cluster, waits: bool) -> Result<Vec<Move>> {
        let id = BrokerId(self.order.node);
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        loop {
            let may_wait = waits && Instant::now() < deadline;
            let mut model = match persist(cluster, model) {
                Err(_) if may_wait => {
                    thread::sleep(PAUSE);
                    continue;
                }
                model => model?,
            };
            if self.is_for_good {
                shrink_internal_topics(&mut model, id);
            }
            let leaving = model.partitions.iter().filter(|it| it.removing.contains(&id));
            let leaving = leaving.map(Move::under_way);
            match balance::drain(&model, id, self.order.racks()) {
                Ok(plan) => return Ok(leaving.chain(plan.moves.iter().map(Move::from)).collect()),
                // It is neither registered nor named by a partition.
                Err(Obstacle::UnknownBroker(_)) => return Ok(Vec::new()),
                Err(_) if may_wait => thread::sleep(PAUSE),
                Err(why) => return Err(with_remedy(why)),
            }
        }
    }
}

/// Why a broker cannot be drained, and what to do about it.
pub(crate) fn with_remedy(why: Obstacle) -> Error {
    match why {
        Obstacle::Racks { .. } => anyhow!("{why}, or give --allow-fewer-racks"),
        Obstacle::Offline { .. } => anyhow!(
            "{why}. If its replicas are lost for good, `odradek topic elect TOPIC --unclean \
             --replicas-are-lost` starts it again without its records"
        ),
        Obstacle::Brokers { .. } => {
            anyhow!("{why} (odradek topic alter TOPIC --replication-factor N)")
        }
        _ => why.into(),
    }
}

/// Marks the broker's replica as being removed where an internal topic is on all other brokers already.
/// Those topics gain replicas by themselves, so an operator could not lower their factor beforehand.
fn shrink_internal_topics(model: &mut balance::Cluster, id: BrokerId) {
    let others = model.brokers.iter().filter(|it| it.id != id && !it.cordoned);
    let others: Vec<_> = others.map(|it| it.id).collect();
    for it in model.partitions.iter_mut().filter(|it| is_internal(&it.topic)) {
        let is_everywhere = !others.is_empty() && others.iter().all(|other| it.isr.contains(other));
        if is_everywhere && it.replicas.contains(&id) && !it.is_reassigning() {
            it.removing.push(id);
        }
    }
}

/// Puts back the cordon that a drain has replaced, or else deletes it.
fn lift_cordon(cluster: &mut Cluster, id: i32) -> Result<()> {
    if Overrides::of(id).restore(cluster, &[KEY])? {
        return Ok(());
    }
    configs::alter(cluster, &Resource::Broker(id), &[Change::Delete(KEY)], false)
}

/// The dynamic `cordoned.log.dirs` of a broker that is up.
fn own_cordon(cluster: &mut Cluster, id: i32) -> Option<String> {
    let resource = Resource::Broker(id);
    let mut entries = configs::describe(cluster, &resource).ok()?.into_iter();
    entries.find(|it| it.name == KEY && it.source.is_own(&resource))?.value
}

/// Whether the broker is cordoned; `None` if the bootstrap broker cannot tell.
fn is_cordoned(cluster: &mut Cluster, id: i32) -> Result<Option<bool>> {
    // No topic has an empty name, so the response has only the nodes.
    let topics = vec![String::new()];
    let request = DescribeFactsRequest { sections: section::CLUSTER, topics, ..Default::default() };
    persist(cluster, |cluster| {
        if !facts::is_served(cluster.any()) {
            return Ok(None);
        }
        let nodes = facts::describe(cluster.any(), &request)?.cluster.nodes;
        Ok(nodes.iter().find(|it| it.id == id).map(|it| it.is_cordoned))
    })
}

/// Waits until the metadata does not contradict `wanted`. Returns false if it still does at the end.
fn wait_for_cordon(cluster: &mut Cluster, id: i32, wanted: bool) -> Result<bool> {
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    while is_cordoned(cluster, id)? == Some(!wanted) {
        if Instant::now() > deadline {
            return Ok(false);
        }
        thread::sleep(PAUSE);
    }
    Ok(true)
}

pub(super) const ROUNDS_MAX: usize = 20;
const SURVEY_TIMEOUT: Duration = Duration::from_secs(5);
/// Long enough for a hung controller to be replaced, and for a hung broker to be fenced.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);
pub(super) const PAUSE: Duration = Duration::from_millis(200);
