//! The client of the share coordinator, for group coordinators and partition leaders on any core.
//!
//! Each function returns one result for each partition, in order. It retries while coordinators
//! move, for twice `share.coordinator.write.timeout.ms`, and then returns
//! COORDINATOR_NOT_AVAILABLE: the outcome of such a change is unknown. Every operation may be
//! repeated.

use std::rc::Rc;
use std::time::Duration;

use coordinator::share_state::{
    InitializeState, Operation, StoredShareState, TopicPartition, WriteState,
};
use net_core::calls::Failure;
use net_core::calls::share_state::StateOutcomes;
use net_core::core::deadlines::millis;
use replication::backoff::Backoff;
use wire::error_code::ErrorCode;

use super::route::{self, Part, Reach};
use crate::coordinator::features::GroupFeature;
use crate::coordinator::{CoordinatorCore, SHARE_GROUP_STATE, topic};

/// Replaces the state of share partitions with an empty one. Creates `__share_group_state` if needed.
pub async fn initialize(
    core: &Rc<CoordinatorCore>,
    group: &str,
    parts: Vec<(TopicPartition, InitializeState)>,
) -> Vec<Result<(), Failure>> {
    if let Err(failure) = create_topic(core).await {
        return logged(core, group, vec![Err(failure); parts.len()]);
    }
    let parts = parts.into_iter().map(|(of, request)| (of, Operation::Initialize(request)));
    logged(core, group, run(core, group, parts.collect()).await)
}

/// Reads share partitions for their leader, which has this epoch, and fences older leaders.
pub async fn read(
    core: &Rc<CoordinatorCore>,
    group: &str,
    parts: Vec<(TopicPartition, i32)>,
) -> StateOutcomes {
    if !has_topic(core) {
        let message = "no share partition has been initialized yet";
        return vec![Err(Failure::new(ErrorCode::INVALID_REQUEST, message)); parts.len()];
    }
    let parts = parts.into_iter().map(|(of, leader_epoch)| (of, Operation::Read { leader_epoch }));
    run(core, group, parts.collect()).await
}

/// Stores a leader's changes.
pub async fn write(
    core: &Rc<CoordinatorCore>,
    group: &str,
    parts: Vec<(TopicPartition, WriteState)>,
) -> Vec<Result<(), Failure>> {
    let parts = parts.into_iter().map(|(of, write)| (of, Operation::Write(write)));
    without_state(run(core, group, parts.collect()).await)
}

/// Deletes the state of share partitions.
pub async fn delete(
    core: &Rc<CoordinatorCore>,
    group: &str,
    parts: Vec<TopicPartition>,
) -> Vec<Result<(), Failure>> {
    if !has_topic(core) {
        return vec![Ok(()); parts.len()];
    }
    let parts = parts.into_iter().map(|of| (of, Operation::Delete));
    logged(core, group, run(core, group, parts.collect()).await)
}

/// Reads share partitions without their ranges. One without state has start offset −1.
pub async fn summaries(
    core: &Rc<CoordinatorCore>,
    group: &str,
    parts: Vec<TopicPartition>,
) -> StateOutcomes {
    if !has_topic(core) {
        return vec![Ok(StoredShareState::default()); parts.len()];
    }
    run(core, group, parts.into_iter().map(|of| (of, Operation::Summary)).collect()).await
}

/// Like [`summaries`] without retries, so that one missing coordinator does not hold up the other results.
pub async fn summaries_at_once(
    core: &Rc<CoordinatorCore>,
    group: &str,
    parts: Vec<TopicPartition>,
) -> StateOutcomes {
    let parts = parts.into_iter().map(|of| (of, Operation::Summary));
    route::send(core, group, parts.collect(), Reach::Cluster).await
}

/// Creates `__share_group_state` if it is missing and share groups are on.
pub async fn create_topic(core: &Rc<CoordinatorCore>) -> Result<(), Failure> {
    if has_topic(core) {
        return Ok(());
    }
    let created = async {
        GroupFeature::Share.check_level(&core.image())?;
        let topic = topic::share_group_state(&core.config(), &core.image(), core.broker.uptime());
        core.broker.create_topic(topic).await
    };
    Box::pin(created).await.map_err(|failure| {
        let message = format!("{SHARE_GROUP_STATE} cannot be created: {failure}");
        Failure::new(ErrorCode::COORDINATOR_NOT_AVAILABLE, message)
    })
}

fn has_topic(core: &CoordinatorCore) -> bool {
    core.with_image(|image| image.topics().named(SHARE_GROUP_STATE).is_some())
}

async fn run(core: &Rc<CoordinatorCore>, group: &str, parts: Vec<Part>) -> StateOutcomes {
    let give_up = core.rt.now() + 2 * millis(core.node.config.share().write_timeout_ms);
    let mut outcomes = route::send(core, group, parts.clone(), Reach::Cluster).await;
    let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
    loop {
        let failed = |at: &usize| {
            outcomes[*at].as_ref().is_err_and(|failure| may_pass(core, parts[*at].0, failure))
        };
        let again: Vec<usize> = (0..parts.len()).filter(failed).collect();
        if again.is_empty() {
            return outcomes;
        }
        if core.rt.now() >= give_up || core.is_draining() {
            for at in again {
                if let Err(failure) = &mut outcomes[at] {
                    *failure =
                        Failure::new(ErrorCode::COORDINATOR_NOT_AVAILABLE, failure.to_string());
                }
            }
            return outcomes;
        }
        core.rt.sleep(backoff.pause()).await;
        backoff.grow();
        let repeated = again.iter().map(|at| parts[*at].clone()).collect();
        let repeated = Box::pin(route::send(core, group, repeated, Reach::Cluster)).await;
        again.into_iter().zip(repeated).for_each(|(at, outcome)| outcomes[at] = outcome);
    }
}

/// Whether a retry may succeed.
fn may_pass(core: &CoordinatorCore, of: TopicPartition, failure: &Failure) -> bool {
    match failure.code {
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::NOT_COORDINATOR => true,
        // The coordinator's metadata may be behind ours.
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => route::exists(core, of),
        _ => false,
    }
}

/// Logs the first failure with its reason, because a group coordinator keeps only the error code.
fn logged(
    core: &CoordinatorCore,
    group: &str,
    outcomes: StateOutcomes,
) -> Vec<Result<(), Failure>> {
    if let Some(failure) = outcomes.iter().find_map(|outcome| outcome.as_ref().err())
        && let Some(suppressed) = core.log_limits.share_states.pass(core.rt.now())
    {
        logging::warn!(group, suppressed, "failed to change the state of a share group: {failure}");
    }
    without_state(outcomes)
}

fn without_state(outcomes: StateOutcomes) -> Vec<Result<(), Failure>> {
    outcomes.into_iter().map(|outcome| outcome.map(drop)).collect()
}

/// The range of backoffs. A new coordinator usually loads within milliseconds.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(200);
