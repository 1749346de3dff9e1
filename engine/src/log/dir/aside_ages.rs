//! Ends the life of all that is set aside in a log directory: `*.aside.odradek`, stray partitions, and the unreplayed
//! journals of replicas that are gone. Such a copy may hold a record that has been erased from its log since.
//!
//! A copy ages only while the node runs and reports it, and while nothing waits for an operator who may need it. So no
//! clock decides, and neither does a file's time, which a rename keeps. `odradek-set-aside` has the ages. If that file
//! is lost, they begin again.

use std::fmt::Write as _;
use std::io;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use lean::SortedMap;

use super::super::journal::unreplayed_log;
use super::super::names::{ASIDE_SUFFIX, DirKind, dir_kind, stray_partition};
use super::LogDir;
use crate::formats::own::{self, Kind};
use crate::ids::{PartitionId, TopicId};

/// Whose records a copy holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AsideOwner {
    /// The partition with this topic name and number, or an earlier one of that name.
    Partition(String, PartitionId),
    /// A replica that cannot be opened without them.
    Unreplayed(TopicId, PartitionId),
    /// Any partitions: the copy is a commit journal.
    Any,
}

/// What is left in a log directory after a check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AsideSummary {
    /// The number of files and stray directories.
    pub copies: usize,
    /// Their size.
    pub bytes: u64,
    /// How many of them do not age now.
    pub waiting: usize,
    /// The age of the oldest of the others.
    pub oldest: Option<Duration>,
}

/// The ages of one log directory's copies.
#[derive(Debug, Default)]
pub struct AsideAges(Option<Ages>);

/// By the path within the log directory, and by the length, which tells a new file from a removed one of its name.
type Ages = SortedMap<(String, u64), Duration>;

struct Found {
    key: (String, u64),
    bytes: u64,
    owner: AsideOwner,
}

impl AsideAges {
    /// Lets `elapsed` pass for the copies whose owners are not `awaited`, and deletes those that reach the `lifetime`.
    ///
    /// # Errors
    /// Fails if a directory cannot be listed. Nothing ages then.
    pub fn advance<'a>(
        &'a mut self,
        dir: &'a LogDir,
        elapsed: Duration,
        lifetime: Duration,
        awaited: &'a dyn Fn(&AsideOwner) -> bool,
    ) -> LocalBoxFuture<'a, io::Result<AsideSummary>> {
        Box::pin(async move {
            let (found, file) = (find(dir).await?, dir.path().join(FILE));
            let before = match self.0.take() {
                Some(ages) => ages,
                None => decode(&dir.rt.read_file(&file, FILE_BYTES_MAX).await.unwrap_or_default()),
            };
            let (mut ages, mut left, mut pace) =
                (Ages::new(), AsideSummary::default(), dir.rt.pace());
            for Found { key, bytes, owner } in found {
                pace.visit(1).await;
                let (path, waits) = (dir.path().join(&key.0), awaited(&owner));
                let age = before.get(&key).map(|age| if waits { *age } else { *age + elapsed });
                if !waits && age.unwrap_or_default() >= lifetime {
                    tracing::info!(path = %path.display(), bytes, "deleting a copy that was set aside, because its time is over");
                    dir.delete_later(vec![path], Duration::ZERO);
                    continue;
                }
                if age.is_none() {
                    tracing::info!(path = %path.display(), bytes, "this copy was set aside, and is deleted after odradek.set.aside.retention.ms; move it out of the log directory to keep it");
                }
                let age = age.unwrap_or_default();
                (left.copies, left.bytes) = (left.copies + 1, left.bytes + bytes);
                left.waiting += usize::from(waits);
                left.oldest = left.oldest.max((!waits).then_some(age));
                ages.insert(key, age);
            }
            if ages != before
                && let Err(error) = dir.rt.replace_file(&file, &encode(&ages)).await
            {
                tracing::warn!(path = %file.display(), %error, "failed to save the ages of the copies that were set aside; a restart would keep them longer");
            }
            self.0 = Some(ages);
            Ok(left)
        })
    }
}

async fn find(dir: &LogDir) -> io::Result<Vec<Found>> {
    let mut found = Vec::new();
    for entry in dir.rt.list_dir(dir.path()).await? {
        let Some(name) = entry.name.to_str() else { continue };
        let mut add = |path: String, len: u64, bytes: u64, owner: AsideOwner| {
            if found.len() < COPIES_MAX {
                found.push(Found { key: (path, len), bytes, owner });
            }
        };
        if !entry.is_dir {
            let owner = match unreplayed_log(name) {
                Some((id, number)) => AsideOwner::Unreplayed(TopicId(id), PartitionId(number)),
                None if name.contains(".journal.") && name.ends_with(ASIDE_SUFFIX) => {
                    AsideOwner::Any
                }
                None => continue,
            };
            add(name.to_owned(), entry.len, entry.len, owner);
            continue;
        }
        let ((topic, number), is_stray) = match (dir_kind(name), stray_partition(name)) {
            (Some(DirKind::Partition { topic, partition }), _) => ((topic, partition), false),
            (Some(DirKind::Parked), Some(partition)) => (partition, true),
            _ => continue,
        };
        // The metadata log holds no topic's records, and `odradek quorum recover` may need its copies.
        if topic == METADATA_TOPIC {
            continue;
        }
        let files = match dir.rt.list_dir(&dir.path().join(name)).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            listed => listed?,
        };
        let owner = AsideOwner::Partition(topic, PartitionId(number));
        if is_stray {
            add(name.to_owned(), 0, files.iter().map(|file| file.len).sum(), owner);
            continue;
        }
        for file in &files {
            if let Some(aside) = file.name.to_str().filter(|it| it.ends_with(ASIDE_SUFFIX)) {
                add(format!("{name}/{aside}"), file.len, file.len, owner.clone());
            }
        }
    }
    Ok(found)
}

/// A line for each copy: its age in milliseconds, its length and its path.
fn encode(ages: &Ages) -> Vec<u8> {
    let mut text = String::new();
    for ((path, len), age) in ages {
        let _ = writeln!(text, "{} {len} {path}", age.as_millis());
    }
    own::encode(KIND, text.as_bytes())
}

/// A file that cannot be used only makes the copies stay longer.
fn decode(file: &[u8]) -> Ages {
    let text = String::from_utf8_lossy(own::decode(KIND, file).unwrap_or_default());
    let ages = text.lines().filter_map(|line| {
        let mut words = line.splitn(3, ' ');
        let (age_ms, len) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        Some(((words.next()?.to_owned(), len), Duration::from_millis(age_ms)))
    });
    ages.collect()
}

const FILE: &str = "odradek-set-aside";
const KIND: Kind = Kind { name: *b"ages", version: 1 };
const METADATA_TOPIC: &str = "__cluster_metadata";
/// Further copies begin to age when these are gone.
const COPIES_MAX: usize = 100_000;
/// Two file names and two numbers for each copy.
const FILE_BYTES_MAX: usize = COPIES_MAX * 600;
