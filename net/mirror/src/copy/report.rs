//! Finishes the copies at a failover, and sends the leaders' reports to the controller.

use std::time::Duration;

use engine::error::MirrorError;
use engine::ids::{LeaderEpoch, ProducerId};
use net_metadata::controller::link::ControllerLink;
use replication::backoff::Backoff;
use replication::cores::PartitionKey;
use replication::mirror::copy::Report;
use wire::mirror_facts::problem;
use wire::msg::report_mirror::{PartitionReport, ReportMirrorRequest, event};

use super::{Cx, wait};

/// Runs until the mirror is deleted.
pub(super) async fn run(cx: Cx) {
    while !cx.has_ended.get() {
        let due = cx.reports.borrow().next(cx.now());
        if due.is_none_or(|due| due > cx.now()) {
            wait(&cx.core.rt, &cx.reports_changed, due).await;
            continue;
        }
        cx.core.rt.sleep(BATCHING).await;
        let reports = cx.reports.borrow_mut().take(cx.now());
        if reports.is_empty() {
            continue;
        }
        let mirror = cx.mirror.borrow().clone();
        let partitions = reports.into_iter().map(encode).collect();
        let request = ReportMirrorRequest {
            mirror: mirror.name.clone(),
            mirror_id: mirror.id,
            partitions,
            ..Default::default()
        };
        if let Err(failure) =
            ControllerLink::of(&cx.core.broker.controller).report_mirror(request).await
        {
            logging::debug!(
                mirror = mirror.name,
                "will repeat a report to the controller: {failure}"
            );
        }
    }
}

fn encode((key, epoch, report): (PartitionKey, LeaderEpoch, Report)) -> PartitionReport {
    let (event, failure, source_epoch) = match report {
        Report::Aligned => (event::ALIGNED, 0, -1),
        Report::Stopped => (event::STOPPED, 0, -1),
        Report::Failed(failure) => (event::FAILED, failure.code(), -1),
        Report::NeedsEpoch(source) => (event::NEEDS_EPOCH, 0, source.0),
    };
    let (topic_id, partition) = (key.topic.0, key.partition.0);
    PartitionReport { topic_id, partition, leader_epoch: epoch.0, event, failure, source_epoch }
}

/// Finishes a partition that is stopping in `epoch`, without the source.
pub(super) async fn stop(cx: Cx, key: PartitionKey, epoch: LeaderEpoch) {
    let is_due = || cx.with_part(key, |part| part.epoch) == Some(epoch);
    let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
    while is_due() {
        if let Some((partition, _)) = cx.partition(key) {
            let (own, unshared) = cx.core.with_image(|image| {
                (image.own_producer_ids(), image.unshared_producer_ids(&cx.mirror.borrow().name))
            });
            let collides = |id: ProducerId| own.may_collide(id) && !unshared.contains(&id.0);
            match partition.finish_mirror(epoch, collides).await {
                _ if !is_due() => return,
                Ok(mut aborted) => {
                    aborted.truncate(ABORTED_MAX);
                    // A later epoch of the same stop finds nothing left to abort.
                    if !aborted.is_empty() {
                        cx.with_part(key, |part| part.history.aborted = aborted);
                    }
                    cx.with_part(key, |part| part.setback = None);
                    return cx.report(key, Report::Stopped);
                }
                Err(MirrorError::OtherRole { .. }) => {}
                Err(error) => {
                    let message =
                        format!("cannot finish partition {}, will retry: {error}", key.partition);
                    cx.hinder(key, problem::NOT_WRITABLE, message);
                }
            }
        }
        cx.core.rt.sleep(backoff.pause()).await;
        backoff.grow_slowly();
    }
}

/// The time in which reports gather for one request.
const BATCHING: Duration = Duration::from_millis(10);
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// The aborted transactions that a partition lists.
const ABORTED_MAX: usize = 1000;
