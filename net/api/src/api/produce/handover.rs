//! Delays the rejections of a broker that shuts down, until it can name the new leaders.
//!
//! A client that is rejected earlier finds this broker in the metadata again. It backs off for much longer
//! than the handover takes, and may use up its retries.

use std::time::Duration;

use engine::ids::{PartitionId, TopicId};
use wire::error_code::ErrorCode;

use super::plan::Plan;
use crate::api::Cx;

/// Waits until the rejected partitions have other leaders, or this broker accepts batches again.
pub(super) async fn wait(cx: &Cx, plan: &Plan<'_>, timeout: Duration) {
    let rt = &cx.core.rt;
    let began = rt.now();
    while cx.core.broker.is_handing_over() && leads_rejected(cx, plan) {
        let waited = rt.now().since(began);
        // The response must arrive before the client's own timeout.
        if waited >= timeout / 2 {
            return;
        }
        rt.sleep(CHECK_INTERVAL_MIN.max(waited / 8)).await;
    }
}

/// Whether the metadata names this broker as the leader of a partition that got NOT_LEADER_OR_FOLLOWER.
fn leads_rejected(cx: &Cx, plan: &Plan<'_>) -> bool {
    let image = cx.image();
    let is_rejected = |at: &usize| {
        let outcome = plan.parts[*at].outcome().as_ref();
        outcome.is_err_and(|it| it.failure.code == ErrorCode::NOT_LEADER_OR_FOLLOWER)
    };
    plan.topics.iter().any(|topic| {
        let known = match topic.id.is_zero() {
            true => image.topics().named(topic.name),
            false => image.topics().get(TopicId(topic.id)),
        };
        topic.parts.clone().filter(is_rejected).any(|at| {
            let partition = known.and_then(|it| it.partition(PartitionId(plan.indexes[at])));
            partition.is_some_and(|it| it.leader == Some(cx.core.node.id))
        })
    })
}

/// About the time of one commit. The interval grows, so that many requests can wait cheaply.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(1);
