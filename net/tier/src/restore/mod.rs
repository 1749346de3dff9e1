//! `odradek tier restore`: makes this cluster the successor of one whose disks are lost.
//!
//! ```text
//! choose the source ─ wait until it is silent ─ plan ─┬─ a dry run ends here
//!   ┌─────────────────────────────────────────────────┘
//!   └─ stop this cluster's deletions ─ marker ─ records ─ topics ─ aborts ─ compacted ─ offsets ─ settings ─ done
//! ```
//!
//! Every step may be repeated, so the same command finishes a restore that was interrupted.

mod apply;
mod compacted;
mod conflicts;
mod groups;
mod losses;
mod partition;
mod plan;
mod rebuild;
mod schema_log;
mod source;
#[cfg(test)]
mod tests;
mod undelete;

use operations::words::count;
use replication::controller::restore::Restore;
use wire::msg::manage_tier::TierTopic;
use wire::record::backup::phase;

use self::plan::{Plan, Topic};
pub(super) use self::rebuild::rebuild;
use self::source::Source;
pub(super) use self::source::{confirm, resume};
pub(super) use self::undelete::{abandon_undelete, give_up_undelete, purge_replicas, undelete};
use super::folder::KAFKA;
use super::inventory::Inventory;
use super::manage::Job;
use super::report::Report;

pub(super) async fn run(job: Job<'_>) -> Result<String, String> {
    let Job { request, report, .. } = job;
    let source = Source::choose(job).await?;
    let (is_drill, with_unlisted) = (request.is_drill, request.with_unlisted);
    let restore =
        Restore { source: source.name.clone(), is_drill, with_unlisted, phase: phase::RUNNING };
    match apply::validate(job, restore.step(phase::RUNNING)).await {
        // A cluster that cannot be restored into would take its own segments for Kafka's.
        Err(reason) if request.is_dry_run && source.name != KAFKA => {
            report.problem("rejected", reason)
        }
        validated => validated?,
    }
    let inventory = source.inventory_at_rest(job).await?;
    let plan = Plan::make(job, &source, inventory).await?;
    plan.topics.iter().for_each(|topic| describe(topic, report));
    report.count("groups", plan.groups.len());
    report.count("settings", plan.settings.len());
    let topics = count(plan.topics.len(), "topic", "topics");
    let segments = count(report.count("segments", 0) as usize, "segment", "segments");
    let mut what = format!("{topics} with {segments} from {}", source.name);
    if let lost @ 1.. = report.count("lost_records", 0) {
        let lost = count(lost as usize, "record", "records");
        what += &format!(", without {lost} that it had at its last backup");
    }
    if let unsaved @ 1.. = report.count("unsaved_topic", 0) {
        what += ", and with older or no records in ";
        what += &count(unsaved as usize, "compacted topic", "compacted topics");
    }
    if let untiered @ 1.. = report.count("untiered_topic", 0) {
        what += ", and with no records in ";
        what += &count(untiered as usize, "untiered topic", "untiered topics");
    }
    match apply::validate_topics(job, &restore, &plan).await {
        Err(reason) if !request.is_dry_run => return Err(reason),
        Err(reason) if report.count("rejected", 0) == 0 => report.problem("rejected", reason),
        _ => {}
    }
    if request.is_dry_run {
        return Ok(match report.count("rejected", 0) + report.count(conflicts::CONFLICT, 0) {
            0 => format!("Would restore {what}. Nothing was changed."),
            _ => format!("The restore of {what} would fail. Nothing was changed."),
        });
    }
    apply::begin(job, &restore, &plan).await?;
    if !is_drill {
        source.mark(job).await?;
    }
    apply::finish(job, &restore, &plan).await?;
    report.log();
    logging::info!("restored {what}");
    Ok(match is_drill {
        true => format!("Restored {what}, as a drill: this cluster will never change the store."),
        false => format!(
            "Restored {what}. Check the data, and then run `odradek tier confirm`; until then this \
             cluster neither uploads nor deletes. Retention is on hold until you end that too, as \
             `odradek status` describes."
        ),
    })
}

fn describe(topic: &Topic, report: &Report) {
    let saved_bytes = topic.saved.iter().map(|it| it.batches.len() as i64);
    let saved_records = topic.saved.iter().map(|it| it.offsets.len() as i64).sum();
    let segments = || topic.logs.values().flat_map(|log| &log.segments);
    let offsets = topic.logs.values().map(|log| log.start.offsets());
    let described = TierTopic {
        name: topic.new.name.clone(),
        partitions: i32::try_from(topic.new.partitions.len()).unwrap_or(i32::MAX),
        replication_factor: topic.new.replication_factor,
        segments: segments().count() as i64,
        bytes: segments().map(|it| i64::from(it.size)).chain(saved_bytes).sum(),
        offsets: offsets.map(|it| it.end - it.start).fold(saved_records, i64::saturating_add),
    };
    report.count("segments", described.segments);
    report.topic(described);
}

impl Inventory {
    /// When the latest object of a topic that `counts` was written.
    fn newest_ms(&self, counts: impl Fn(engine::ids::TopicId) -> bool) -> Option<i64> {
        self.topics.iter().filter(|(id, _)| counts(**id)).map(|(_, topic)| topic.newest_ms).max()
    }
}
