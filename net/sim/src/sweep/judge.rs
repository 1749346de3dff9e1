//! Decides whether the nodes have kept their promises after a fault.
//!
//! Nothing wrong may ever be served. Each partition has to accept a new record and serve all acknowledged ones.
//! [`Demands`] names the only exceptions, which exist only for a single replica or while a fault lasts.

use std::time::Duration;

use wire::error_code::ErrorCode;

use super::histories::{MAIN, Value};
use super::ledger::{Decision, TopicState};
use super::lines::Line;
use super::reading::Reading;
use super::requests::Mode;
use super::stage::{Miss, REMOTE_METADATA, Stage, VICTIM};

/// What a case may get away with.
#[derive(Default)]
pub(super) struct Demands {
    /// Whether the fault lasts, so that broker 1 need not be in sync.
    pub(super) is_degraded: bool,
    /// The topics whose only replica is on a file or disk that still fails.
    pub(super) offline: Vec<String>,
    pub(super) loss: Option<Loss>,
    /// Whether a disk was full, so that deleted topics had to give way.
    pub(super) was_full: bool,
}

/// The records that damage to the only replica may have destroyed.
#[derive(Clone)]
pub(super) struct Loss {
    /// `None` if the file holds records or metadata of all topics.
    pub(super) topic: Option<String>,
    /// The records below this offset are undamaged.
    pub(super) from: i64,
    /// The name of the damaged file.
    pub(super) file: String,
    /// Whether a crash could have left the same files, so that they cannot show the loss.
    pub(super) is_hidden: bool,
    /// Whether the partition has lost all segments or its identity, so that it has to wait for the operator.
    pub(super) may_be_offline: bool,
}

impl Stage<'_> {
    pub(super) fn judge(&mut self, demands: &Demands) -> Result<(), String> {
        self.say(&|| "the judge begins".to_owned());
        let is_whole = demands.offline.is_empty() && demands.loss.is_none();
        if is_whole && !self.ledger.transactions.is_empty() {
            self.retry(JUDGE_MAX, &mut |it| Ok(it.init_producer()?))?;
        }
        for (topic, state) in self.ledger.topics.clone() {
            let loss = demands.loss.as_ref();
            let loss = loss.filter(|it| it.topic.as_ref().is_none_or(|it| it == topic));
            match state {
                TopicState::Exists if demands.offline.iter().any(|it| it == topic) => {
                    if let Err(Miss::Wrong(what)) = self.check_replica(0, topic, None, false) {
                        return Err(what);
                    }
                }
                TopicState::Exists => self.judge_topic(topic, loss, is_whole)?,
                TopicState::DeleteSent => {}
                TopicState::Kept => self.judge_kept(topic, demands, loss, is_whole)?,
                TopicState::Deleted => {
                    self.retry(JUDGE_MAX, &mut |it| it.check_gone(topic, loss))?
                }
            }
        }
        if !is_whole || demands.is_degraded {
            return Ok(());
        }
        self.retry(JUDGE_MAX, &mut |it| Ok(it.check_isr()?))?;
        for (topic, state) in self.ledger.topics.clone() {
            if state == TopicState::Exists && self.setup.replicas > 1 {
                self.retry(JUDGE_MAX, &mut |it| it.compare_replicas(topic))?;
            }
        }
        Ok(())
    }

    /// A topic that comes back must be whole. It must come back unless the fault may have taken its only replica.
    /// If the broker has reported that, `--keep-gaps` must still give a topic that accepts records, and
    /// lacks only a tail.
    fn judge_kept(
        &mut self,
        topic: &'static str,
        demands: &Demands,
        loss: Option<&Loss>,
        is_whole: bool,
    ) -> Result<(), String> {
        if demands.offline.iter().any(|it| it == topic) {
            return Ok(());
        }
        if let Err(why) = self.retry(JUDGE_MAX, &mut |it| Ok(it.undelete(topic, false)?)) {
            let mut reports = vec!["cannot keep", "it may lack records"];
            reports.extend(demands.was_full.then_some("deleted topics must leave"));
            let is_report = |line: &Line| {
                line.text.contains(topic) && reports.iter().any(|it| line.text.contains(it))
            };
            match (self.setup.replicas, is_whole) {
                (1, false) if loss.is_some_and(|it| it.topic.is_some()) => {}
                (1, false) => return Ok(()),
                (1, true) if self.setup.lines.find(&is_report).is_some() => {}
                _ => return Err(why),
            }
            self.retry(JUDGE_MAX, &mut |it| Ok(it.undelete(topic, true)?))?;
            let given_up = self.ledger.records.iter_mut().filter(|it| it.topic == topic);
            given_up.for_each(|it| it.may_be_cut = true);
        }
        self.ledger.topics.insert(topic, TopicState::Exists);
        self.judge_topic(topic, loss, is_whole)
    }

    fn judge_topic(
        &mut self,
        topic: &'static str,
        loss: Option<&Loss>,
        is_whole: bool,
    ) -> Result<(), String> {
        let mut is_written = false;
        self.retry(JUDGE_MAX, &mut |it| {
            if let Some(loss) = loss.filter(|loss| loss.topic.is_none())
                && it.partitions()?.iter().all(|known| known.topic != topic)
            {
                return it.check_reported(loss, topic, &format!("the topic {topic} is lost"));
            }
            let is_offline = |line: &Line| {
                let names = |topic: &str| line.text.contains(&format!("{topic}-0"));
                line.text.contains("is offline")
                    && (names(topic) || topic == MAIN && names(REMOTE_METADATA))
            };
            if loss.is_some_and(|loss| loss.may_be_offline)
                && it.setup.lines.find(&is_offline).is_some()
            {
                return Ok(());
            }
            // After a write, the high watermark is above all earlier records.
            if !is_written {
                if topic == MAIN && it.setup.history.has_source() {
                    // The write shows whether the failover has worked, which it must without the source.
                    drop(it.stop_mirror());
                }
                it.write(topic, Value::Plain, Mode::AcksAll)?;
                is_written = true;
            }
            let leader = it.leader(topic)?;
            it.check_replica(leader, topic, loss, is_whole).map(drop)
        })
    }

    /// Reads a replica at both isolation levels, and compares it with the ledger.
    fn check_replica(
        &mut self,
        node: usize,
        topic: &str,
        loss: Option<&Loss>,
        must_be_stable: bool,
    ) -> Result<Reading, Miss> {
        let place = format!("{topic} on broker {}", node + 1);
        let all = self.read(node, topic, 0)?;
        if !self.ledger.transactions.is_empty() {
            let committed = self.read(node, topic, 1)?;
            self.check_decisions(&committed, &place, loss)?;
            if must_be_stable && (committed.is_unstable || committed.gap.is_some()) {
                return Err(format!("read_committed does not reach the end of {place}").into());
            }
        }
        for (index, offset) in self.ledger.acknowledged(topic) {
            let is_served = |index: usize| all.records.contains_key(&index);
            if is_served(index)
                || self.ledger.is_superseded(index, &is_served)
                || self.ledger.is_cut(index, &is_served)
            {
                continue;
            }
            let what = format!("{place} lacks the acknowledged record {index} at offset {offset}");
            match (loss, all.gap) {
                (Some(loss), gap) if offset >= loss.from => {
                    // Consumers and operators see this error.
                    if gap.is_none_or(|(_, code)| code != ErrorCode::KAFKA_STORAGE_ERROR) {
                        self.check_reported(loss, topic, &what)?;
                    }
                }
                (_, Some((at, code))) => return Err(format!("{what}: {code} at {at}").into()),
                // A follower's high watermark may lag.
                _ if all.records.values().all(|it| it.0 < offset) => return Err(what.into()),
                _ => return Err(Miss::Wrong(what)),
            }
        }
        // A record that the broker has served after the undelete must not be missing in a later check.
        all.records.keys().for_each(|index| self.ledger.records[*index].may_be_cut = false);
        match all.gap {
            Some((at, code)) if loss.is_none() => Err(format!("{place}: {code} at {at}").into()),
            _ => Ok(all),
        }
    }

    /// Fails if `read_committed` has reversed a transaction.
    fn check_decisions(
        &self,
        read: &Reading,
        place: &str,
        loss: Option<&Loss>,
    ) -> Result<(), Miss> {
        for index in read.records.keys() {
            let Some(number) = self.ledger.records[*index].transaction else { continue };
            match (self.ledger.transactions[number], read.aborted.contains(index)) {
                (Decision::NoCommit, false) => {
                    let what = format!("{place} serves record {index}, which was not committed");
                    return Err(Miss::Wrong(what));
                }
                (Decision::Committed, true) => {
                    let what = format!("{place} serves the committed record {index} as aborted");
                    // The coordinator's own record of the decision may be the one that is lost.
                    match loss.filter(|it| it.topic.is_none()) {
                        Some(loss) => self.check_reported(loss, "__transaction_state", &what)?,
                        None => return Err(Miss::Wrong(what)),
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Fails unless the node has logged a warning or an error that names the partition or the damaged file.
    fn check_reported(&self, loss: &Loss, topic: &str, what: &str) -> Result<(), Miss> {
        let names = |text: &str| text.contains(&format!("{topic}-0")) || text.contains(&loss.file);
        let line = self.setup.lines.find(&|line| line.node == VICTIM && names(&line.text));
        match line.is_some() || loss.is_hidden {
            true => Ok(()),
            false => Err(format!("{what}, and nothing reports that").into()),
        }
    }

    fn check_gone(&mut self, topic: &str, loss: Option<&Loss>) -> Result<(), Miss> {
        let what = format!("the deleted topic {topic} is back");
        match (self.partitions()?.iter().any(|it| it.topic == topic), loss) {
            (false, _) => Ok(()),
            (true, Some(loss)) => self.check_reported(loss, topic, &what),
            (true, None) => Err(what.into()),
        }
    }

    fn compare_replicas(&mut self, topic: &str) -> Result<(), Miss> {
        let mut first = None;
        for node in 0..self.setup.replicas {
            let mut records = self.check_replica(node, topic, None, true)?.records;
            // Each replica compacts at its own pace.
            records.retain(|index, _| !self.ledger.is_superseded(*index, &|_| true));
            let first = first.get_or_insert_with(|| records.clone());
            if *first != records {
                let id = node + 1;
                return Err(
                    format!("{topic} has {first:?} on broker 1, {records:?} on {id}").into()
                );
            }
        }
        Ok(())
    }
}

/// Timeout for each demand. It is longer than the backoff of a replica that has resigned a few times.
const JUDGE_MAX: Duration = Duration::from_secs(20);
