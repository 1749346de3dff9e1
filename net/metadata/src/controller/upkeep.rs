//! The controller's periodic tasks: leader elections, and fencing brokers whose session has
//! expired.

use std::rc::Rc;
use std::time::Duration;

use engine::ids::BrokerId;
use net_core::core::deadlines::millis;
use net_core::core::walks::{ASIDE_FROM, aside};
use replication::controller::preferred::PreferredLeaderSchedule;
use replication::controller::{Controller, Decision, OperationContext};
use replication::image::Image;
use wire::plant::PlantedBug;

use super::ActiveController;
use crate::quorum::monotonic;

/// Elects the preferred leaders, unless `auto.leader.rebalance.enable` is off: soon after they are
/// in sync, or at Kafka's interval if that is set.
pub(crate) async fn balance(active: Rc<ActiveController>) {
    let config = &active.core.node.config;
    if !config.auto_leader_rebalance_enable {
        return;
    }
    if config.origin("leader.imbalance.check.interval.seconds").is_some() {
        let seconds = config.leader_imbalance_check_interval_seconds.unsigned_abs();
        let interval = Duration::from_secs(seconds).min(INTERVAL_MAX);
        return elect_every(&active, interval, Controller::balance_leaders).await;
    }
    let mut returns = PreferredLeaderSchedule::default();
    loop {
        active.core.rt.sleep(RETURN_INTERVAL).await;
        if active.is_over() {
            return;
        }
        let now = monotonic(&active.core);
        let Ok(image) = active.read(|it| it.image().clone()) else { continue };
        let size = image.topics().partitions_up_to(ASIDE_FROM);
        let due;
        let search = move || (returns.due(now, &image, ELECTIONS_MAX), returns);
        (due, returns) = aside(&active.core.rt, size, search).await;
        if !due.is_empty() {
            // Partitions whose election fails become due again.
            let _ =
                active.propose_only(move |controller, _| controller.elect_preferred(&due)).await;
        }
    }
}

/// Replaces the leaders that their followers cannot reach, and the transaction coordinators that cannot reach
/// every broker, while the controller is active.
pub(crate) async fn hand_over(active: Rc<ActiveController>) {
    let mut checked: Option<(u64, Vec<BrokerId>, Image)> = None;
    loop {
        active.core.rt.sleep(HANDOVER_INTERVAL).await;
        if active.is_over() {
            return;
        }
        let state = |it: &Controller| {
            Some((it.unreachable_version()?, it.doubted_brokers(), it.image().clone()))
        };
        let before = std::mem::replace(&mut checked, active.read(state).ok().flatten());
        let Some((version, doubted, image)) = &checked else { continue };
        // The decision visits all partitions, so it runs only if what it depends on has changed.
        if before.is_some_and(|(old_version, old_doubted, old)| {
            (old_version, &old_doubted) == (*version, doubted)
                && std::ptr::eq(old.topics(), image.topics())
                && std::ptr::eq(old.configs(), image.configs())
        }) {
            continue;
        }
        let Ok(counts) = active.propose_wide(|controller, _| controller.hand_over()).await else {
            checked = None;
            continue;
        };
        for (broker, partitions) in counts {
            logging::warn!(
                partitions,
                "broker {broker} hands over leaderships, because its followers cannot reach it; they \
                 return when all brokers reach its advertised address"
            );
        }
        let Ok(counts) =
            active.propose_wide(|controller, _| controller.hand_over_coordinators()).await
        else {
            checked = None;
            continue;
        };
        for (broker, partitions) in counts {
            logging::warn!(
                partitions,
                "broker {broker} hands over its transaction coordinators, because it cannot reach every \
                 broker; they return when it does"
            );
        }
    }
}

/// Holds unclean elections for the topics that allow them, for ever.
pub(crate) async fn elect_leaderless(active: Rc<ActiveController>) {
    elect_every(&active, UNCLEAN_INTERVAL, Controller::elect_leaderless).await;
}

/// Runs elections at every interval until `elect` has no more to do, in batches, so that other requests are
/// served in between. Each batch searches all partitions.
async fn elect_every(
    active: &ActiveController,
    interval: Duration,
    elect: fn(&mut Controller, usize) -> Decision<bool>,
) {
    loop {
        active.core.rt.sleep(interval).await;
        if active.is_over() {
            return;
        }
        let batch = move |controller: &mut Controller, _: &mut OperationContext<'_>| {
            elect(controller, ELECTIONS_MAX)
        };
        while !active.is_over() && active.propose_wide(batch).await == Ok(true) {}
    }
}

/// Fences brokers whose session has expired, while the controller is active.
pub(crate) async fn watch(active: Rc<ActiveController>) {
    loop {
        // `None` while there is no controller or no session to watch.
        let deadline = active.read(Controller::next_session_deadline).ok().flatten();
        let left = deadline.map(|at| at.saturating_sub(monotonic(&active.core)));
        active.core.rt.sleep(left.unwrap_or(HEARTBEAT) + PAST_DEADLINE).await;
        if active.is_over() {
            return;
        }
        if deadline.is_none() || active.read(Controller::next_session_deadline) != Ok(deadline) {
            continue;
        }
        if active.core.rt.planted(PlantedBug::EndlessSessions) {
            return;
        }
        while let Ok(Some(silent)) =
            active.propose_wide(|controller, turn| controller.fence_stale_broker(turn.now)).await
        {
            logging::warn!(
                broker = silent.0,
                "broker fenced: it sent no heartbeat within broker.session.timeout.ms"
            );
        }
    }
}

/// Appends a no-op record whenever the metadata log has been idle for an interval. Kafka's brokers
/// and tools use the log's progress to judge which nodes are up to date.
pub(crate) async fn write_no_ops(active: Rc<ActiveController>) {
    let interval = active.core.node.config.metadata_max_idle_interval_ms;
    let interval = match u64::try_from(interval) {
        Ok(interval @ 1..) => Duration::from_millis(interval),
        _ => return,
    };
    let mut seen = active.replica.end();
    loop {
        active.core.rt.sleep(interval).await;
        if active.is_over() {
            return;
        }
        if active.replica.end() == seen {
            // A failure is logged where it happens.
            let _ = active.propose_only(|controller, _| controller.no_op()).await;
        }
        seen = active.replica.end();
    }
}

/// Periodically removes expired delegation tokens.
pub(crate) async fn remove_tokens(active: Rc<ActiveController>) {
    let interval = active.core.node.config.delegation_token_expiry_check_interval_ms;
    let interval = millis(interval);
    loop {
        active.core.rt.sleep(interval).await;
        if active.is_over() {
            return;
        }
        let now_ms = active.core.expiry_ms();
        while let Ok(1..) = active
            .propose_only(move |controller, _| controller.remove_ended_tokens(now_ms, TOKENS_MAX))
            .await
        {}
    }
}

/// The polling interval while there is no session: the default of `broker.heartbeat.interval.ms`.
const HEARTBEAT: Duration = Duration::from_secs(2);
/// Extra wait after a deadline, because a session is still alive at the exact deadline.
const PAST_DEADLINE: Duration = Duration::from_millis(1);
/// The time between two batches of preferred leaders that return.
const RETURN_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two checks for unreachable leaders.
const HANDOVER_INTERVAL: Duration = Duration::from_secs(1);
/// Kafka's default of `unclean.leader.election.interval.ms`.
const UNCLEAN_INTERVAL: Duration = Duration::from_mins(5);
/// Caps the interval at ten years: as good as never, and the clock does not overflow.
const INTERVAL_MAX: Duration = Duration::from_hours(10 * 365 * 24);
/// Tokens removed in one batch, as in Kafka.
const TOKENS_MAX: usize = 1000;
/// Elections in one batch, as in Kafka.
const ELECTIONS_MAX: usize = 1000;
