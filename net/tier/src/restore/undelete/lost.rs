//! The partitions that `--keep-gaps` brings back although no broker has kept all their records.

use engine::tier::record::RemoteSegment;
use operations::words;
use replication::controller::kept::Deleted;
use wire::record::backup::LostPartition;

use super::{last_backup, stored_logs};
use crate::check::Ledgers;
use crate::manage::{Job, Task};
use crate::restore::plan::unlisted;

/// Lets the `lost` partitions of a tiered topic begin with what the store has. Returns those segments.
pub(super) async fn start_from_store(
    job: Job<'_>,
    ledgers: &Ledgers,
    deleted: &Deleted,
    lost: &mut [LostPartition],
) -> Result<Vec<(i32, RemoteSegment)>, String> {
    let mut segments = Vec::new();
    if lost.is_empty() {
        return Ok(segments);
    }
    let old = last_backup(job, deleted.id).await?;
    let old = old.map_or_else(|| unlisted(&deleted.name, deleted.id), |it| it.0);
    let is_lost = |index: i32| lost.binary_search_by_key(&index, |it| it.index).is_ok();
    let mut logs = stored_logs(job, ledgers, &old, &is_lost).await?;
    for it in lost {
        if let Some(log) = logs.remove(&it.index).filter(|log| !log.segments.is_empty()) {
            it.start = log.start.to_text();
            it.known_end = it.known_end.max(log.start.offsets().end);
            segments.extend(log.segments.into_iter().map(|segment| (it.index, segment)));
        }
    }
    Ok(segments)
}

/// What a lost partition comes back with.
pub(super) fn remains(lost: &LostPartition) -> String {
    let parts =
        || format!("the longest incomplete replica among broker {}", words::ids(&lost.holders));
    match (lost.holders.is_empty(), lost.start.is_empty()) {
        (true, true) => "begins empty".to_owned(),
        (true, false) => "has only its uploaded records".to_owned(),
        (false, true) => format!("has only the records of {}", parts()),
        (false, false) => format!("has only its uploaded records and those of {}", parts()),
    }
}

pub(super) fn report(task: Task<'_>, topic: &str, index: i32, remains: &str) {
    let text = format!(
        "no broker has kept {topic}-{index} completely, so it {remains}. Its groups are set back so that they skip no new \
         records, and may read old ones again. Consumers that have no group, or store their offsets \
         elsewhere, must go back too"
    );
    task.report.problem("lost_partition", text);
}
