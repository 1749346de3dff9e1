//! What the controller does by the clock: elections, and a watch over brokers that are silent.

use std::rc::Rc;
use std::time::Duration;

use engine::rt::sim::Plant;
use replication::controller::Controller;

use super::ActiveController;
use crate::quorum::monotonic;

/// Gives partitions their preferred leaders back, and leaders to those that have none, for ever.
pub(crate) async fn elect(office: Rc<ActiveController>) {
    loop {
        office.core.rt.sleep(BALANCE).await;
        if office.is_over() {
            return;
        }
        // Both say whether there is more; the rest has its turn next time.
        let _ =
            office.propose_only(|controller, _| controller.balance_leaders(ELECTIONS_MAX)).await;
        let _ =
            office.propose_only(|controller, _| controller.elect_leaderless(ELECTIONS_MAX)).await;
    }
}

/// Fences brokers that have been silent for too long, for ever.
pub(crate) async fn watch(office: Rc<ActiveController>) {
    loop {
        // None while there is no controller, or nobody to watch.
        let deadline = office.read(Controller::next_session_deadline).ok().flatten();
        let left = deadline.map(|at| at.saturating_sub(monotonic(&office.core)));
        office.core.rt.sleep(left.unwrap_or(HEARTBEAT) + PAST_DEADLINE).await;
        if office.is_over() {
            return;
        }
        if deadline.is_none() || office.read(Controller::next_session_deadline) != Ok(deadline) {
            continue;
        }
        if office.core.rt.planted(Plant::EndlessSessions) {
            return;
        }
        while let Ok(Some(silent)) =
            office.propose_only(|controller, turn| controller.fence_stale_broker(turn.now)).await
        {
            tracing::warn!(broker = silent.0, "fenced: silent for too long");
        }
    }
}

/// Has the log move on also when nothing changes, for ever: Kafka's brokers and tools judge by it
/// who is up to date. Where something was written meanwhile, that does.
pub(crate) async fn move_on(office: Rc<ActiveController>) {
    let interval = office.core.node.config.metadata_max_idle_interval_ms;
    let interval = match u64::try_from(interval) {
        Ok(interval @ 1..) => Duration::from_millis(interval),
        _ => return,
    };
    let mut seen = office.replica.end();
    loop {
        office.core.rt.sleep(interval).await;
        if office.is_over() {
            return;
        }
        if office.replica.end() == seen {
            // A failure is told where it happened.
            let _ = office.propose_only(|controller, _| controller.no_op()).await;
        }
        seen = office.replica.end();
    }
}

/// Removes delegation tokens that have ended, for ever.
pub(crate) async fn remove_tokens(office: Rc<ActiveController>) {
    let interval = office.core.node.config.delegation_token_expiry_check_interval_ms;
    let interval = Duration::from_millis(u64::try_from(interval).unwrap_or_default());
    loop {
        office.core.rt.sleep(interval).await;
        if office.is_over() {
            return;
        }
        let now_ms = office.core.rt.wall_ms();
        while let Ok(1..) = office
            .propose_only(move |controller, _| controller.remove_ended_tokens(now_ms, TOKENS_MAX))
            .await
        {}
    }
}

/// How late a first session may be noticed: `broker.heartbeat.interval.ms` by default.
const HEARTBEAT: Duration = Duration::from_secs(2);
/// At its deadline to the nanosecond a session is still alive.
const PAST_DEADLINE: Duration = Duration::from_millis(1);
/// `leader.imbalance.check.interval.seconds` by default.
const BALANCE: Duration = Duration::from_secs(300);
/// Tokens removed in one batch, as in Kafka.
const TOKENS_MAX: usize = 1000;
/// Elections in one batch, as in Kafka.
const ELECTIONS_MAX: usize = 1000;
