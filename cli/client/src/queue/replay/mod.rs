//! Writes the records of dead letters to their topics again.
//!
//! Letters are replayed in chunks. The progress is stored only after all records of a chunk are
//! acknowledged, so a crash loses none, and repeats at most one chunk. It is stored as the start
//! offsets of a share group without members. Committed offsets would expire after a week, and the
//! letters would then be replayed again.

pub mod letter;

use std::ops::ControlFlow;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use engine::batch::NewRecord;
use lean::{SortedMap, SortedSet};
use operations::words::printable;
use wire::error_code::ErrorCode;
use wire::primitives::Uuid;

use self::letter::{DeadLetterRecord, Found, Record, bytes_of};
use super::{read, share_group};
use crate::cause::Cause;
use crate::cluster::Cluster;
use crate::configs::{self, Resource};
use crate::conn::code_of;
use crate::fetcher::{Fetcher, Reset};
use crate::gaps::Gaps;
use crate::groups::Groups;
use crate::offsets::{LATEST, all_at};
use crate::partitions::TopicPartition;
use crate::producer::{Producer, ProducerOptions};
use crate::times::now_ms;

/// What to replay. The first fields are the options of the command.
#[derive(Clone, Copy)]
pub struct Job<'a> {
    pub group: &'a str,
    pub from: Option<&'a str>,
    pub to: Option<&'a str>,
    pub max_messages: Option<u64>,
    pub skip_missing: bool,
    pub execute: bool,
    pub connect: &'a dyn Fn() -> Result<Cluster>,
    /// Called before each chunk. True ends the run there.
    pub should_stop: &'a dyn Fn() -> bool,
    /// Called with a message for each skipped letter.
    pub on_skip: &'a dyn Fn(String),
}

/// What a run has done, or would do.
pub struct Report {
    /// The dead-letter topic.
    pub from: String,
    pub replayed: u64,
    pub skipped: u64,
    /// Whether [`Job::should_stop`] ended the run.
    pub is_stopped: bool,
    /// The errors that ended the run, or its work on a partition.
    pub gaps: Gaps,
}

/// Records by partition and offset.
type Originals = SortedMap<(TopicPartition, i64), Found>;

/// What twin letters have in common: their origin, whether it still holds their record, and if not, the id of
/// that record's topic.
type Twin = ((TopicPartition, i64), bool, Option<Uuid>);

struct Replay<'a> {
    args: Job<'a>,
    is_stopped: bool,
    /// The most letters of a chunk. It is lowered if their records are large.
    chunk: u64,
    groups: Groups,
    /// The name of the group that keeps the progress.
    progress: String,
    /// The partitions that the group reads. A letter that names another may be forged, and must not
    /// make this user read or write there.
    sources: SortedSet<TopicPartition>,
    fetcher: Fetcher,
    producers: SortedMap<String, Producer>,
    /// The letters of this run. After a failover a leader may write a letter twice.
    seen: SortedSet<Twin>,
    replayed: u64,
    skipped: u64,
}

impl Job<'_> {
    /// The job fails only before it has written anything. Later errors are in the report.
    pub fn run(self) -> Result<Report> {
        let mut groups = Groups::of((self.connect)()?);
        share_group(&mut groups, self.group)?;
        let from = match self.from {
            Some(topic) => topic.to_owned(),
            None => topic_of(groups.cluster(), self.group)?.with_context(|| {
                format!("group {} has no {TOPIC_KEY}; use --from TOPIC", self.group)
            })?,
        };
        let partitions = letter_partitions(groups.cluster(), &from)?;
        // Records that fail again during this run are left for the next.
        let ends = all_at(groups.cluster(), &partitions, LATEST)?;
        let mut replay = Replay {
            args: self,
            is_stopped: false,
            chunk: CHUNK,
            progress: progress_group(self.group),
            sources: groups.starts(self.group)?.into_keys().collect(),
            groups,
            fetcher: Fetcher::new((self.connect)()?, Reset::Earliest),
            producers: SortedMap::new(),
            seen: SortedSet::new(),
            replayed: 0,
            skipped: 0,
        };
        let mut gaps = Gaps::default();
        let outcome = ends.iter().try_for_each(|(at, end)| replay.partition(at, *end, &mut gaps));
        gaps.keep(outcome);
        let Replay { replayed, skipped, is_stopped, .. } = replay;
        Ok(Report { from, replayed, skipped, is_stopped, gaps })
    }
}

/// The dead-letter topic of a group, if it has one.
pub fn topic_of(cluster: &mut Cluster, group: &str) -> Result<Option<String>> {
    setting(cluster, &Resource::Group(group.to_owned()), TOPIC_KEY)
}

/// The partitions of a dead-letter topic. The default topic has none before its first letter.
pub fn letter_partitions(cluster: &mut Cluster, topic: &str) -> Result<Vec<TopicPartition>> {
    let is_missing = |error: &_| code_of(error) == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    match cluster.find(topic) {
        Err(error) if topic == config::DEFAULT_DEAD_LETTER_TOPIC && is_missing(&error) => {
            Ok(Vec::new())
        }
        found => Ok(found?.every().collect()),
    }
}

/// The share group whose start offsets say how far the letters of `group` are replayed.
pub fn progress_group(group: &str) -> String {
    format!("{group}.replay")
}

impl Replay<'_> {
    /// Replays the letters of one partition below `end`, or up to the first whose record is missing.
    fn partition(&mut self, at: &TopicPartition, end: i64, gaps: &mut Gaps) -> Result<()> {
        if self.is_stopped {
            return Ok(());
        }
        let mut position = self.stored(at)?;
        while position < end && self.args.max_messages.is_none_or(|most| self.replayed < most) {
            self.is_stopped = (self.args.should_stop)();
            if self.is_stopped {
                break;
            }
            let (letters, mut next) = self.letters(at, position, end)?;
            let Some(originals) = self.originals(&letters)? else {
                self.chunk = letters.len() as u64 / 2;
                continue;
            };
            if self.args.execute && self.stored(at)? != position {
                bail!(
                    Cause::Conflict
                        .error(format!("another replay of group {} is running", self.args.group))
                );
            }
            let (mut pushed, mut is_stuck) = (0, false);
            for letter in letters {
                let found = originals.get(&letter.origin);
                let twin = twin(&letter, found);
                if self.seen.contains(&twin) {
                    continue;
                }
                match self.record(&letter, found) {
                    Ok(record) => {
                        self.push(&letter.origin.0, &record)?;
                        self.seen.insert(twin);
                        pushed += 1;
                    }
                    Err(why) if self.args.skip_missing => {
                        let offset = letter.offset;
                        (self.args.on_skip)(format!(
                            "skipping dead letter {offset} of {at}: {why}"
                        ));
                        self.skipped += 1;
                    }
                    Err(why) => {
                        (next, is_stuck) = (letter.offset, true);
                        gaps.add(format!(
                            "stopped at dead letter {next} of {at}: {why}; see --skip-missing"
                        ));
                        break;
                    }
                }
            }
            self.producers.values_mut().try_for_each(Producer::flush)?;
            self.replayed += pushed;
            if self.args.execute {
                let stored = self.groups.set_starts(&self.progress, &[(at.clone(), next)].into());
                stored.with_context(|| {
                    format!(
                        "the next run repeats the last {}",
                        lean::count(pushed, "record", "records")
                    )
                })?;
            }
            if self.seen.len() > SEEN_MAX {
                self.seen.clear();
            }
            position = if is_stuck { end } else { next };
        }
        Ok(())
    }

    /// The offset up to which earlier runs have replayed a partition.
    fn stored(&mut self, at: &TopicPartition) -> Result<i64> {
        let stored = self.groups.starts(&self.progress)?.get(at).and_then(|it| it.offset);
        if stored.is_none() && self.args.execute {
            // If the progress cannot be stored, fail before any record is written.
            self.groups.set_starts(&self.progress, &[(at.clone(), 0)].into())?;
        }
        Ok(stored.unwrap_or(0))
    }

    /// The next chunk of the group's letters, and the offset after it.
    fn letters(
        &mut self,
        at: &TopicPartition,
        from: i64,
        end: i64,
    ) -> Result<(Vec<DeadLetterRecord>, i64)> {
        let wanted =
            self.args.max_messages.map_or(u64::MAX, |most| most - self.replayed).min(self.chunk);
        let (mut letters, mut next, mut bytes) = (Vec::new(), end, 0);
        read::ranges(&mut self.fetcher, at, std::slice::from_ref(&(from..end)), &mut |record| {
            letters.extend(DeadLetterRecord::of(record, self.args.group));
            // Other groups' letters count too, so that a chunk also takes a limited time.
            bytes += bytes_of(record);
            if letters.len() as u64 == wanted || bytes > CHUNK_BYTES {
                next = record.offset + 1;
                return Ok(ControlFlow::Break(()));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok((letters, next))
    }

    /// The records that the letters name, as far as they still exist. `None` if there are several,
    /// and they are too large for one chunk.
    fn originals(&mut self, letters: &[DeadLetterRecord]) -> Result<Option<Originals>> {
        let mut wanted: SortedMap<_, SortedSet<_>> = SortedMap::new();
        for (at, offset) in letters.iter().map(|letter| &letter.origin) {
            wanted.entry(at).or_default().insert(*offset);
        }
        // A topic that the user may not describe looks like one that the group does not read. Its letters
        // must not be skipped for that.
        let others = wanted.keys().filter(|at| !self.sources.contains(at));
        let others: SortedSet<_> = others.map(|at| at.topic.as_str()).collect();
        for topic in others.into_iter().filter(|_| self.args.to.is_none() || self.args.skip_missing)
        {
            if let Err(error) = self.groups.cluster().find_without_hint(topic)
                && code_of(&error) == ErrorCode::TOPIC_AUTHORIZATION_FAILED
            {
                return Err(error);
            }
        }
        let (mut found, mut bytes) = (SortedMap::new(), 0);
        let is_too_much = |bytes: usize| bytes > CHUNK_BYTES && letters.len() > 1;
        for (at, offsets) in wanted.into_iter().filter(|(at, _)| self.sources.contains(at)) {
            let ranges: Vec<_> = offsets.into_iter().map(|offset| offset..offset + 1).collect();
            let topic_id = self.fetcher.cluster().find(&at.topic)?.id;
            read::ranges(&mut self.fetcher, at, &ranges, &mut |record| {
                let (leader_epoch, timestamp_ms) = (record.leader_epoch, record.timestamp_ms);
                let it = Found { record: Record::of(record), topic_id, leader_epoch, timestamp_ms };
                found.insert((at.clone(), record.offset), it);
                bytes += bytes_of(record);
                Ok(if is_too_much(bytes) {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                })
            })?;
            if is_too_much(bytes) {
                return Ok(None);
            }
        }
        Ok(Some(found))
    }

    /// The record to write for a letter, or why there is none.
    fn record(&self, letter: &DeadLetterRecord, found: Option<&Found>) -> Result<Record, String> {
        let (at, offset) = &letter.origin;
        let (is_source, at) = (self.sources.contains(at), printable(&at.to_string()));
        let record = letter.record(found).filter(|_| is_source || self.args.to.is_some());
        record.ok_or_else(|| match is_source {
            true if found.is_some() => format!(
                "offset {offset} of {at} holds a newer record, because the topic was created anew or \
                 lost records, and the dead letter has no copy"
            ),
            true => format!("offset {offset} of {at} is deleted, and the dead letter has no copy"),
            false => {
                format!("the group does not read {at}, so only a copy can be replayed, with --to")
            }
        })
    }

    fn push(&mut self, origin: &TopicPartition, record: &Record) -> Result<()> {
        let topic = self.args.to.unwrap_or(origin.topic.as_str());
        if !self.producers.contains_key(topic) {
            let mut cluster = (self.args.connect)()?;
            // A producer would create a misspelt topic.
            cluster.find(topic)?;
            if self.args.to.is_none() {
                reject_compacted(&mut cluster, topic)?;
            }
            let mut options =
                ProducerOptions { idempotent: self.args.execute, ..Default::default() };
            if cluster.is_brief() {
                (options.delivery_timeout, options.request_timeout) =
                    (BRIEF_TIMEOUT, BRIEF_TIMEOUT);
            }
            self.producers.insert(topic.to_owned(), Producer::new(cluster, topic, options)?);
        }
        let Some(producer) = self.producers.get_mut(topic).filter(|_| self.args.execute) else {
            return Ok(());
        };
        let own = record.headers.iter().filter(|(name, _)| name != MARK);
        let own = own.map(|(name, value)| (name.as_bytes(), value.as_deref()));
        let headers: Vec<_> =
            own.chain([(MARK.as_bytes(), Some(self.args.group.as_bytes()))]).collect();
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        // With its old timestamp, retention might delete the record before it is delivered.
        let record = NewRecord { timestamp: now_ms(), key, value, headers: &headers };
        producer.push(self.args.to.is_none().then_some(origin.partition), &record)
    }
}

fn twin(letter: &DeadLetterRecord, found: Option<&Found>) -> Twin {
    let is_there = found.is_some_and(|it| letter.is_about(it));
    (letter.origin.clone(), is_there, letter.written_in.filter(|_| !is_there).map(|(id, _)| id))
}

fn reject_compacted(cluster: &mut Cluster, topic: &str) -> Result<()> {
    let policy = setting(cluster, &Resource::Topic(topic.to_owned()), "cleanup.policy");
    let policy = policy.context("cannot check whether the topic is compacted; --to skips that")?;
    ensure!(
        !policy.is_some_and(|policy| policy.contains("compact")),
        "topic {topic} is compacted, so a replayed record would replace newer values of its key; \
         use --to with another topic, or with this one if that is intended"
    );
    Ok(())
}

/// The value of a config key, unless it is empty.
fn setting(cluster: &mut Cluster, resource: &Resource, key: &str) -> Result<Option<String>> {
    let entry = configs::describe(cluster, resource)?.into_iter().find(|it| it.name == key);
    Ok(entry.and_then(|it| it.value).filter(|value| !value.is_empty()))
}

pub const TOPIC_KEY: &str = "errors.deadletterqueue.topic.name";
/// The header of a replayed record. Its value is the group, so that other readers can skip it.
const MARK: &str = "__dlq.replay.group";
/// The letters that are in memory at once, and that a crash can repeat.
const CHUNK: u64 = 200;
/// The size of a chunk's letters, and again of their records.
const CHUNK_BYTES: usize = 16 << 20;
/// How long a producer with a brief cluster tries to deliver a batch.
const BRIEF_TIMEOUT: Duration = Duration::from_secs(4);
/// Twin letters are close together, so forgetting old origins loses little.
const SEEN_MAX: usize = 100_000;
