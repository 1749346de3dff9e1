//! Retention of the metadata log: which snapshots, and how much of the log before them, may be
//! deleted.
//!
//! The log may only start where a snapshot ends, and the newest snapshot is never deleted. So to
//! delete a snapshot, the log start offset moves to the end of the next one, and whole segments
//! below it are deleted too.

use engine::ids::Offset;

use super::snapshot::SnapshotId;

/// The limits beyond which old snapshots are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionPolicy {
    /// `metadata.max.retention.bytes`: the size of log and snapshots together; `None` (−1) for no
    /// limit.
    pub bytes_max: Option<u64>,
    /// `metadata.max.retention.ms`: the age of a snapshot's last record; `None` (−1) for no limit.
    pub age_max_ms: Option<i64>,
}

/// A snapshot on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredSnapshot {
    pub id: SnapshotId,
    /// Size of the file.
    pub bytes: u64,
    /// The timestamp of the snapshot's last record, from its header, in Unix ms.
    pub timestamp_ms: i64,
}

/// The steps that retention requires.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RetentionPlan {
    /// First move the log start offset here, if set.
    pub log_start: Option<Offset>,
    /// Then delete these snapshots.
    pub delete: Vec<SnapshotId>,
}

/// Plans which of `snapshots` (in any order) to delete. `log_bytes` is the size of the log.
#[must_use]
pub fn retain(
    policy: RetentionPolicy,
    snapshots: &[StoredSnapshot],
    log_bytes: u64,
    now_ms: i64,
) -> RetentionPlan {
    let mut ordered = snapshots.to_vec();
    ordered.sort_by_key(|snapshot| snapshot.id);
    let mut bytes = log_bytes + ordered.iter().map(|snapshot| snapshot.bytes).sum::<u64>();
    let mut plan = RetentionPlan::default();
    for [old, next] in ordered.array_windows() {
        let too_big = policy.bytes_max.is_some_and(|max| bytes > max);
        let too_old = policy.age_max_ms.is_some_and(|max| now_ms - old.timestamp_ms > max);
        if !too_big && !too_old {
            break;
        }
        bytes -= old.bytes;
        plan.log_start = Some(next.id.end);
        plan.delete.push(old.id);
    }
    plan
}

/// The snapshots that end below the log start offset. A crash can leave them, after the offset has moved and
/// before they are deleted.
pub fn orphans(
    snapshots: &[StoredSnapshot],
    log_start: Offset,
) -> impl Iterator<Item = SnapshotId> + '_ {
    snapshots.iter().map(|snapshot| snapshot.id).filter(move |id| id.end < log_start)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(end: i64, bytes: u64, timestamp_ms: i64) -> StoredSnapshot {
        StoredSnapshot { id: SnapshotId { end: Offset(end), epoch: 1 }, bytes, timestamp_ms }
    }

    const NEVER: RetentionPolicy = RetentionPolicy { bytes_max: None, age_max_ms: None };

    #[test]
    fn the_newest_stays_whatever_it_takes() {
        let policy = RetentionPolicy { bytes_max: Some(0), age_max_ms: Some(0) };
        let snapshots = [stored(0, 10, 0), stored(50, 10, 1), stored(90, 10, 2)];
        let plan = retain(policy, &snapshots, 1000, 10);
        assert_eq!(plan.log_start, Some(Offset(90)));
        assert_eq!(plan.delete, [snapshots[0].id, snapshots[1].id]);
        assert_eq!(retain(policy, &snapshots[2..], 1000, 10), RetentionPlan::default());
    }

    #[test]
    fn size_and_age_go_from_the_oldest() {
        let snapshots = [stored(90, 10, 300), stored(0, 10, 100), stored(50, 10, 200)];
        let by_size = RetentionPolicy { bytes_max: Some(125), ..NEVER };
        assert_eq!(retain(by_size, &snapshots, 100, 0).delete, [snapshots[1].id]);
        let by_age = RetentionPolicy { age_max_ms: Some(50), ..NEVER };
        assert_eq!(retain(by_age, &snapshots, 100, 160).log_start, Some(Offset(50)));
        assert_eq!(retain(NEVER, &snapshots, u64::MAX / 2, i64::MAX), RetentionPlan::default());
        assert_eq!(orphans(&snapshots, Offset(60)).count(), 2);
    }
}
