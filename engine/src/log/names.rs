//! Names of files and directories, which are Kafka's.
//!
//! Our additional files end in `.odradek`. Kafka's loader ignores files with an unknown suffix,
//! both in a partition's directory and in the root.

use std::path::{Path, PathBuf};

use wire::primitives::Uuid;

/// The kinds of files that belong to a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FileKind {
    /// Record batches.
    Log,
    /// Offset to position.
    Index,
    /// Timestamp to offset.
    TimeIndex,
    /// Aborted transactions.
    TxnIndex,
    /// Producer state as of the offset in the name.
    Snapshot,
    /// Block checksums (ours).
    Sidecar,
}

impl FileKind {
    pub(crate) const ALL: [Self; 6] =
        [Self::Log, Self::Index, Self::TimeIndex, Self::TxnIndex, Self::Snapshot, Self::Sidecar];

    fn suffix(self) -> &'static str {
        match self {
            Self::Log => ".log",
            Self::Index => ".index",
            Self::TimeIndex => ".timeindex",
            Self::TxnIndex => ".txnindex",
            Self::Snapshot => ".snapshot",
            Self::Sidecar => ".blocks.odradek",
        }
    }

    /// `00000000000000000042.log` and so on.
    pub(crate) fn name(self, base: i64) -> String {
        format!("{base:020}{}", self.suffix())
    }

    pub(crate) fn path(self, dir: &Path, base: i64) -> PathBuf {
        dir.join(self.name(base))
    }

    /// Like [`FileKind::path`], with the suffix of a compaction stage appended.
    pub(crate) fn path_at(self, dir: &Path, base: i64, stage: Stage) -> PathBuf {
        dir.join(format!("{}{}", self.name(base), stage.suffix()))
    }

    /// Kind and offset of a segment file's name.
    pub(crate) fn parse(name: &str) -> Option<(Self, i64)> {
        let (digits, _) = name.split_at_checked(20)?;
        if !digits.bytes().all(|b| b.is_ascii_digit()) {
            return None;
        }
        let base = digits.parse().ok()?;
        let kind = Self::ALL.into_iter().find(|kind| kind.suffix() == &name[20..])?;
        Some((kind, base))
    }
}

/// The stage of a compacted file that will replace others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Still being written, and discarded after a crash.
    Cleaned,
    /// Complete and durable: the next start finishes the swap.
    Swap,
}

impl Stage {
    fn suffix(self) -> &'static str {
        match self {
            Self::Cleaned => ".cleaned",
            Self::Swap => ".swap",
        }
    }

    /// Stage, kind and offset of such a file's name.
    pub(crate) fn parse(name: &str) -> Option<(Self, FileKind, i64)> {
        [Self::Cleaned, Self::Swap].into_iter().find_map(|stage| {
            let (kind, base) = FileKind::parse(name.strip_suffix(stage.suffix())?)?;
            Some((stage, kind, base))
        })
    }
}

/// The kind of a subdirectory of a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DirKind {
    /// A partition in use.
    Partition {
        /// Topic name.
        topic: String,
        /// Index within the topic.
        partition: i32,
    },
    /// `<topic>-<p>.<uuid>-delete`: waits to be removed.
    Deleted,
    /// `<topic>-<p>.kept<topic id><time>-delete`: a replica of a deleted topic, during its grace period. Kafka and
    /// Odradek 0.3 remove it like any other deleted directory.
    Kept {
        /// The id of the deleted topic.
        topic_id: Uuid,
        /// Index within the topic.
        partition: i32,
        /// The time of the deletion, in Unix milliseconds.
        deleted_ms: i64,
    },
    /// `<topic>-<p>.<uuid>-future`: the copy of a partition that is being moved to this log directory.
    Future {
        /// Topic name.
        topic: String,
        /// Index within the topic.
        partition: i32,
    },
    /// `-stray`: belongs to no topic, and is ignored.
    Parked,
}

/// Classifies a subdirectory by its name. `None` if the name is not recognized.
pub(crate) fn dir_kind(name: &str) -> Option<DirKind> {
    if let Some(stem) = name.strip_suffix(DELETE_SUFFIX) {
        let (name, tag) = stem.rsplit_once('.')?;
        return Some(parse_kept(name, tag).unwrap_or(DirKind::Deleted));
    }
    if name.ends_with(STRAY_SUFFIX) {
        return name.rsplit_once('.').map(|_| DirKind::Parked);
    }
    if let Some(stem) = name.strip_suffix(FUTURE_SUFFIX) {
        let (topic, partition) = parse_partition(stem.rsplit_once('.')?.0)?;
        return Some(DirKind::Future { topic, partition });
    }
    let (topic, partition) = parse_partition(name)?;
    Some(DirKind::Partition { topic, partition })
}

fn parse_kept(name: &str, tag: &str) -> Option<DirKind> {
    let (id, time) = tag.strip_prefix(KEPT_TAG)?.split_at_checked(32)?;
    Some(DirKind::Kept {
        topic_id: Uuid(u128::from_str_radix(id, 16).ok()?.to_be_bytes()),
        partition: parse_partition(name)?.1,
        deleted_ms: u64::from_str_radix(time, 16).ok()?.cast_signed(),
    })
}

/// Name that a partition's directory has during the grace period of its deleted topic.
pub(crate) fn kept_dir(topic: &str, partition: i32, topic_id: Uuid, deleted_ms: i64) -> String {
    let id = u128::from_be_bytes(topic_id.0);
    shortened(topic, &format!("-{partition}.{KEPT_TAG}{id:032x}{deleted_ms:x}{DELETE_SUFFIX}"))
}

fn parse_partition(name: &str) -> Option<(String, i32)> {
    let (topic, digits) = name.rsplit_once('-')?;
    if topic.is_empty() || digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    Some((topic.to_owned(), digits.parse().ok()?))
}

/// Name of a partition's directory.
pub(crate) fn partition_dir(topic: &str, partition: i32) -> String {
    format!("{topic}-{partition}")
}

/// The directory name for the copy of a partition that is being moved. As in Kafka, a very long
/// topic name makes it exceed the file system's limit.
pub(crate) fn future_dir(topic: &str, partition: i32, unique: Uuid) -> String {
    let unique: String = unique.0.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{topic}-{partition}.{unique}{FUTURE_SUFFIX}")
}

/// Name that a partition's directory gets when it waits for removal.
pub(crate) fn deleted_dir_name(topic: &str, partition: i32, unique: Uuid) -> String {
    renamed_dir(topic, partition, unique, DELETE_SUFFIX)
}

/// Name that a partition's directory gets when it belongs to no topic.
pub(crate) fn stray_dir(topic: &str, partition: i32, unique: Uuid) -> String {
    renamed_dir(topic, partition, unique, STRAY_SUFFIX)
}

/// The partition that a stray directory was. A very long topic name is shortened.
pub(crate) fn stray_partition(name: &str) -> Option<(String, i32)> {
    let (partition, unique) = name.strip_suffix(STRAY_SUFFIX)?.rsplit_once('.')?;
    let is_unique = unique.len() == 32 && unique.bytes().all(|byte| byte.is_ascii_hexdigit());
    parse_partition(partition).filter(|_| is_unique)
}

/// A directory name with a suffix.
fn renamed_dir(topic: &str, partition: i32, unique: Uuid, suffix: &str) -> String {
    let unique: String = unique.0.iter().map(|byte| format!("{byte:02x}")).collect();
    shortened(topic, &format!("-{partition}.{unique}{suffix}"))
}

/// As in Kafka, the topic name is shortened to fit into 255 bytes.
fn shortened(topic: &str, suffix: &str) -> String {
    let keep = topic.len().min(255 - suffix.len());
    format!("{}{suffix}", topic.get(..keep).unwrap_or(topic))
}

/// The name of a file that awaits removal. Kafka also removes such files at startup.
pub(crate) fn deleted(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(DELETED_SUFFIX);
    PathBuf::from(name)
}

/// The file name for damaged or truncated bytes that are set aside.
pub(crate) fn aside(name: &str, label: &str) -> String {
    format!("{name}.{label}{ASIDE_SUFFIX}")
}

/// The saved list of a tiered log's remote segments.
pub(crate) const CATALOG_FILE: &str = "remote-segments.odradek";
/// Suffix of a file that was set aside.
pub(crate) const ASIDE_SUFFIX: &str = ".aside.odradek";
/// Suffix of a file that waits for removal.
pub(crate) const DELETED_SUFFIX: &str = ".deleted";
const DELETE_SUFFIX: &str = "-delete";
const KEPT_TAG: &str = "kept";
const FUTURE_SUFFIX: &str = "-future";
const STRAY_SUFFIX: &str = "-stray";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_files() {
        assert_eq!(FileKind::Log.name(42), "00000000000000000042.log");
        for kind in FileKind::ALL {
            assert_eq!(FileKind::parse(&kind.name(i64::MAX)), Some((kind, i64::MAX)));
        }
        assert_eq!(FileKind::parse("00000000000000000042.log.deleted"), None);
        assert_eq!(FileKind::parse("leader-epoch-checkpoint"), None);
        assert_eq!(FileKind::parse("0000000000000000000\u{e9}.log"), None);
    }

    #[test]
    fn directories() {
        let partition = |topic: &str, partition| {
            Some(DirKind::Partition { topic: topic.to_owned(), partition })
        };
        assert_eq!(dir_kind("a-0"), partition("a", 0));
        assert_eq!(dir_kind("a-b-12"), partition("a-b", 12));
        assert_eq!(dir_kind("a-0.0123456789abcdef-delete"), Some(DirKind::Deleted));
        assert_eq!(dir_kind("a-0.0123456789abcdef-stray"), Some(DirKind::Parked));
        let future = DirKind::Future { topic: "a.b".to_owned(), partition: 3 };
        assert_eq!(dir_kind(&future_dir("a.b", 3, Uuid([1; 16]))), Some(future));
        assert_eq!(dir_kind("photos"), None);
        assert_eq!(dir_kind("-1"), None);
        let long = "t".repeat(249);
        let deleted = deleted_dir_name(&long, 7, Uuid([0xab; 16]));
        assert_eq!(deleted.len(), 255);
        assert_eq!(dir_kind(&deleted), Some(DirKind::Deleted));
        let (topic_id, partition, deleted_ms) = (Uuid([0x0b; 16]), 7, 1_800_000_000_000);
        let kept = kept_dir(&long, partition, topic_id, deleted_ms);
        assert_eq!(dir_kind(&kept), Some(DirKind::Kept { topic_id, partition, deleted_ms }));
        assert!(kept.len() == 255 && kept.ends_with(DELETE_SUFFIX));
    }
}
