//! What a restored log lacks, compared with the backup.

use std::ops::Range;

use wire::record::backup::{BackupPartition, BackupTopic};

use super::partition::Log;
use crate::tier::report::Report;

/// Reports the records of `partition` that do not come back. Their absence is a problem if they were uploaded,
/// and if retention cannot have deleted them after the backup.
pub(super) fn compare(
    partition: &str,
    (topic, saved): (&BackupTopic, &BackupPartition),
    log: &Log,
    report: &Report,
) {
    let restored = log.start.offsets();
    let keeps_all = (topic.retention_ms, topic.retention_bytes) == (-1, -1);
    let lose = |kind: &str, is_problem: bool, offsets: Range<i64>, why: &str| {
        if !offsets.is_empty() {
            let (first, count) = (offsets.start, offsets.end.saturating_sub(offsets.start));
            let last = offsets.end - 1;
            report.count("lost_records", count);
            let text =
                format!("{partition}: the {count} records at offsets {first} to {last} {why}");
            report.add(kind, is_problem, text);
        }
    };
    let unexplained = match keeps_all {
        true => {
            "have no segment; unless they were deleted after the backup, their objects are lost"
        }
        false => {
            "have no segment; unless they have expired since the backup, their objects are lost"
        }
    };
    // A gap has its own finding, and hides what lies before it.
    if log.gaps.first().is_none_or(|gap| gap.start >= restored.start) {
        let is_problem = keeps_all && saved.uploaded_end > saved.log_start_offset;
        lose("later_start", is_problem, saved.log_start_offset..restored.start, unexplained);
    } else {
        report.count("lost_records", restored.start.saturating_sub(saved.log_start_offset).max(0));
    }
    for gap in log.gaps.iter().filter(|gap| gap.start >= restored.start) {
        report.count("lost_records", gap.end - gap.start);
    }
    let uploaded = restored.end..saved.uploaded_end;
    match log.segments.is_empty() {
        true => lose("earlier_end", keeps_all, uploaded, unexplained),
        // Retention deletes the oldest segments first.
        false => lose("earlier_end", true, uploaded, "were uploaded, but this store lacks them"),
    }
    let tail = restored.end.max(saved.uploaded_end)..saved.high_watermark;
    lose("never_uploaded", false, tail, "were only on the brokers' disks");
}
