//! Tells a missing segment from compaction, which also leaves offsets that are in no segment.

use std::fs;
use std::ops::Range;
use std::path::Path;

use anyhow::Result;
use engine::log::dir::OffsetFile;

use crate::segment::{base_offset, extension};

/// The gaps between the segments of a partition, and what its records say about compaction.
#[derive(Debug, Default)]
pub(crate) struct Gaps {
    /// Each gap, and whether a record without a key comes before it.
    found: Vec<(Range<i64>, bool)>,
    /// Whether a record without a key was read. Compaction would have removed it.
    pub(crate) lacks_key: bool,
    /// Whether offsets are missing inside a segment.
    pub(crate) is_compacted: bool,
}

impl Gaps {
    /// Notes a segment's base offset, and where the one before it ends.
    pub(crate) fn begin_segment(&mut self, base: i64, end: Option<i64>) {
        self.found.extend(end.filter(|end| *end < base).map(|end| (end..base, self.lacks_key)));
    }

    /// Describes the gaps that are faults, and those whose cause cannot be told.
    pub(crate) fn judge(&self, dir: &Path) -> Result<(Vec<String>, Vec<String>)> {
        let (mut missing, mut unexplained) = (Vec::new(), Vec::new());
        if self.found.is_empty() {
            return Ok((missing, unexplained));
        }
        let files = fs::read_dir(dir)?.map(|entry| Ok(entry?.path()));
        let files = files.collect::<Result<Vec<_>>>()?;
        // An operator may have discarded damaged records. A truncation leaves no gap.
        let mut names = files.iter().map(|it| it.to_string_lossy());
        let has_aside = names.any(|it| {
            it.ends_with(".aside.odradek")
                && !it.contains(".log.truncated")
                && !it.contains(".log.cut-")
        });
        let cleaned = cleaned_through(dir).filter(|_| !has_aside);
        for (gap, lacks_key) in &self.found {
            let has_index = files.iter().any(|file| {
                ["index", "timeindex"].contains(&extension(file))
                    && base_offset(file).is_ok_and(|base| gap.contains(&base))
                    && !file.with_extension("log").exists()
            });
            let offsets = format!("offsets {} to {} are in no segment", gap.start, gap.end - 1);
            let proof = match cleaned {
                _ if has_index => "its index is still there",
                _ if *lacks_key && !has_aside => {
                    "compaction would not keep earlier records without a key"
                }
                _ if self.is_compacted => continue,
                Some(cleaned) if gap.end <= cleaned => continue,
                Some(0) => "compaction has not reached them",
                // A follower copies the gaps of a leader that has compacted further than it has.
                Some(_) | None => {
                    unexplained.push(format!(
                        "{offsets}: they were compacted or discarded, or a segment is missing"
                    ));
                    continue;
                }
            };
            missing.push(format!("{offsets}: a segment is missing, for {proof}"));
        }
        Ok((missing, unexplained))
    }
}

/// The offset below which the partition in `dir` is compacted. Known only after a clean shutdown, because a
/// running broker writes its checkpoint later.
fn cleaned_through(dir: &Path) -> Option<i64> {
    let dir = dir.canonicalize().ok()?;
    let root = dir.parent().filter(|root| root.join(".kafka_cleanshutdown").exists())?;
    let (topic, partition) = dir.file_name()?.to_str()?.rsplit_once('-')?;
    let key = (topic.to_owned(), partition.parse().ok()?);
    let bytes = crate::read(&root.join(OffsetFile::Cleaner.name())).unwrap_or_default();
    if bytes.is_empty() {
        return Some(0);
    }
    Some(OffsetFile::decode(&bytes).ok()?.get(&key).copied().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_is_a_fault_only_where_compaction_cannot_explain_it() {
        let root = tempfile::tempdir().expect("a directory");
        let dir = root.path().join("t-0");
        fs::create_dir(&dir).expect("writable");
        let counts = |lacks_key, is_compacted| {
            let mut gaps = Gaps { lacks_key, is_compacted, ..Gaps::default() };
            gaps.begin_segment(5, None);
            gaps.begin_segment(10, Some(10));
            gaps.begin_segment(30, Some(20));
            let (missing, unexplained) = gaps.judge(&dir).expect("readable");
            assert!(
                missing.iter().chain(&unexplained).all(|it| it.starts_with("offsets 20 to 29 "))
            );
            (missing.len(), unexplained.len())
        };
        let put =
            |name: &str, text: &str| fs::write(root.path().join(name), text).expect("writable");
        assert_eq!([counts(false, false), counts(true, false)], [(0, 1), (1, 0)]);
        put(".kafka_cleanshutdown", "");
        assert_eq!([counts(false, false), counts(false, true)], [(1, 0), (0, 0)]);
        put("cleaner-offset-checkpoint", "0\n1\nt 0 10\n");
        assert_eq!(counts(false, false), (0, 1), "a follower that was away");
        put("cleaner-offset-checkpoint", "0\n1\nt 0 30\n");
        assert_eq!(counts(false, false), (0, 0));
        put("t-0/00000000000000000020.index", "");
        assert_eq!(counts(false, true), (1, 0));
    }
}
