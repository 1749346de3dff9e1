//! Unclean recovery: elects a leader after all ISR members have crashed.
//!
//! A crashed replica may lack acknowledged records without knowing it, so it leaves the ISR and the
//! ELR when it registers. It stays a *candidate*, in the partition's `LastKnownElr`. While a
//! partition has no leader, brokers report the ends of their logs in heartbeats. If fewer than
//! `min.insync.replicas` disks are bad, any `min.insync.replicas` candidates include an intact one,
//! and the most complete of them has every acknowledged record.
//!
//! Only candidates count: another replica may have a higher last epoch and still lack committed
//! records. The candidates are in the metadata and brokers repeat their reports, so the next active
//! controller can continue the recovery.
//!
//! A log that may be of another history can have any epoch and any length. Its disk is one of the bad
//! ones, so another candidate's log is preferred. That does not hold after a recovery of the quorum, for
//! which the operator removes the metadata logs of the nodes that have the newest records.

use std::sync::Arc;
use std::time::Duration;

use engine::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, TopicId};
use lean::SortedMap;

use super::Controller;
use super::change::Election;
use super::lost_epochs::was_recovered_since;
use super::notes::Note;
use super::restore::{Undelete, is_lost};
use crate::cores::PartitionKey;
use crate::image::Partition;
use crate::record::MetadataRecord;

/// A broker's report of its log end for a leaderless partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    pub key: PartitionKey,
    /// The leader epoch in which the partition has no leader. The log cannot change before the next
    /// epoch.
    pub leader_epoch: LeaderEpoch,
    /// Epoch of the last record; `None` if the log has no record.
    pub last_epoch: Option<LeaderEpoch>,
    /// The log end offset; `None` if the log is missing.
    pub end: Option<Offset>,
    /// What the broker knows about lost records in this log.
    pub integrity: Integrity,
    /// Whether the replica has not finished copying a compacted log, and may therefore lack some keys.
    pub is_unfinished_copy: bool,
}

/// What a broker knows about the integrity of a log after its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Integrity {
    /// The shutdown was clean, and the log ends where it did.
    Whole = 0,
    /// The broker crashed, and recovery found nothing wrong.
    Crashed = 1,
    /// Recovery truncated the log's end, because of an unfinished write or damage. Also used if the shutdown
    /// was clean but no checkpoint confirms the log end.
    Cut = 2,
    /// The log directories seem to be a copy from before the broker's last start.
    OldCopy = 3,
    /// The log is missing, or ends before records that were committed.
    Lost = 4,
    /// The broker has lost its metadata log, so nothing proves that these records are of this history.
    Unproven = 5,
}

impl Integrity {
    /// Converts the wire code. An unknown code from a later release counts as the worst case.
    #[must_use]
    pub fn from_code(code: i8) -> Self {
        let known = [Self::Whole, Self::Crashed, Self::Cut, Self::OldCopy, Self::Unproven];
        known.into_iter().find(|it| *it as i8 == code).unwrap_or(Self::Lost)
    }

    fn may_be_of_other_history(self) -> bool {
        matches!(self, Self::OldCopy | Self::Unproven)
    }
}

/// The log reports for leaderless partitions: at most one for each replica in the metadata. A copy of the
/// controller shares them until it changes them.
#[derive(Clone, Debug, Default)]
pub(super) struct Reports(Arc<SortedMap<PartitionKey, Reported>>);

#[derive(Clone, Debug)]
struct Reported {
    leader_epoch: LeaderEpoch,
    /// Each broker's report, with the broker epoch in which it was sent.
    logs: SortedMap<BrokerId, (i64, LogEnd)>,
    /// When the last new report arrived.
    changed_at: Duration,
    is_wait_logged: bool,
}

#[cfg(test)]
impl Reports {
    pub(super) fn logged_waits(&self) -> usize {
        self.0.values().filter(|reported| reported.is_wait_logged).count()
    }
}

type Log = (BrokerId, LogEnd);

enum Verdict {
    /// This replica has every acknowledged record.
    Complete(BrokerId),
    /// Every candidate is back, but some cannot report their logs. Apache Kafka also elects a
    /// leader in this state.
    Uncompared(BrokerId),
    Wait,
}

impl Controller {
    /// Stores the log reports of one heartbeat, and drops those that an election has made stale.
    pub(super) fn note_log_ends(
        &mut self,
        now: Duration,
        broker: BrokerId,
        epoch: i64,
        ends: &[LogEnd],
    ) {
        let topics = self.image.topics();
        let leaderless = |key: &PartitionKey, epoch| {
            let partition = topics.partition(key.topic, key.partition);
            partition.filter(|it| it.leader.is_none() && it.leader_epoch == epoch)
        };
        let reports = Arc::make_mut(&mut self.reports.0);
        reports.retain(|key, reported| leaderless(key, reported.leader_epoch).is_some());
        for log in ends {
            let partition = leaderless(&log.key, log.leader_epoch);
            if partition.is_some_and(|it| it.replicas.contains(&broker)) {
                let reported = reports.entry(log.key).or_insert_with(|| Reported {
                    leader_epoch: log.leader_epoch,
                    logs: SortedMap::new(),
                    changed_at: now,
                    is_wait_logged: false,
                });
                if reported.logs.insert(broker, (epoch, *log)) != Some((epoch, *log)) {
                    reported.changed_at = now;
                    reported.is_wait_logged = false;
                }
            }
        }
    }

    /// Elects leaders for those of `keys` for which enough candidates have reported. Logs one line
    /// per kind of outcome, however many partitions share it.
    pub(super) fn elect_most_complete(
        &mut self,
        now: Duration,
        keys: &[PartitionKey],
    ) -> Vec<MetadataRecord> {
        let (mut complete, mut uncompared, mut waiting) = (Vec::new(), Vec::new(), Vec::new());
        let (mut stranded, mut absent) = (Vec::new(), Vec::new());
        let (mut records, mut unclean) = (Vec::new(), Vec::new());
        for &key in keys {
            let Some(partition) = self.image.topics().partition(key.topic, key.partition) else {
                continue;
            };
            if partition.leader.is_some() || !partition.isr.is_empty() {
                continue;
            }
            let (leader, is_unclean) = match self.verdict(key, partition) {
                Verdict::Complete(leader) => (leader, false),
                Verdict::Uncompared(leader) => (leader, true),
                Verdict::Wait if self.election_rules(self.topic(key.topic)).unclean => {
                    if self.is_unclean_election_due(now, key, partition) {
                        unclean.extend(self.elect(key.topic, key.partition, Election::Unclean));
                    }
                    continue;
                }
                // Every undeleted partition waits for its reports. The command says so if that lasts.
                Verdict::Wait if Undelete::of(&self.image, key.topic).is_some() => continue,
                Verdict::Wait => {
                    let waits = if candidates(partition).is_empty() {
                        &mut stranded
                    } else if self.candidate_logs(key, partition).is_empty() {
                        &mut absent
                    } else {
                        &mut waiting
                    };
                    if let Some(reported) = Arc::make_mut(&mut self.reports.0).get_mut(&key)
                        && !std::mem::replace(&mut reported.is_wait_logged, true)
                    {
                        waits.push(key);
                    }
                    continue;
                }
            };
            if is_unclean { &mut uncompared } else { &mut complete }.push((key, leader));
            records.extend(
                self.change(key.topic, key.partition, |change, _| {
                    change.leader(leader, is_unclean)
                }),
            );
        }
        self.log_outcomes(&complete, &uncompared, &waiting);
        self.log_lack_of_candidates(&stranded, &absent);
        self.warn_of_unclean(&unclean);
        records.append(&mut unclean);
        self.prepare_unproven_leaders(records)
    }

    /// Puts before `elections` what they need if they elect a replica that may be of another history:
    /// [`Note::UnprovenLeader`], and a leader epoch above those of that history.
    pub(super) fn prepare_unproven_leaders(
        &self,
        mut elections: Vec<MetadataRecord>,
    ) -> Vec<MetadataRecord> {
        let elected_log = |record: &MetadataRecord| {
            let MetadataRecord::PartitionChange(change) = record else { return None };
            let (topic, partition) = (TopicId(change.topic_id), PartitionId(change.partition_id));
            let reported = self.reports.0.get(&PartitionKey { topic, partition })?;
            reported.logs.get(&BrokerId(change.leader)).map(|(_, log)| *log)
        };
        let elected = elections.iter().filter_map(elected_log);
        let unproven: Vec<_> =
            elected.filter(|log| log.integrity.may_be_of_other_history()).collect();
        let raised = unproven
            .iter()
            .filter_map(|log| self.skip_epochs_of_other_history(log.key, log.last_epoch));
        elections.splice(..0, raised);
        let partitions = unproven.iter().filter(|log| log.last_epoch.is_some()).count();
        if partitions > 0 {
            tracing::warn!(
                partitions,
                "elected leaders whose brokers have lost their metadata log or run on an older copy of \
                 their disk. If those brokers were part of another history, their records replace \
                 this one's, which the followers set aside as *.aside.odradek"
            );
            let note = Note::UnprovenLeader.record(&self.image, Some(&self.next.to_string()));
            elections.splice(..0, note);
        }
        elections
    }

    /// Whether every running replica has had time to report, and no ELR member is active and
    /// online.
    fn is_unclean_election_due(
        &self,
        now: Duration,
        key: PartitionKey,
        partition: &Partition,
    ) -> bool {
        let Some(reported) = self.reports.0.get(&key) else { return false };
        let logs = self.logs(key, partition);
        let is_active = |id: &BrokerId| self.image.brokers().is_active(*id);
        let is_awaited = |id: &BrokerId| {
            is_active(id)
                && !self.cannot_report(*id, partition)
                && logs.iter().all(|(other, _)| other != id)
        };
        !partition.elr.iter().any(|id| is_active(id) && self.is_online(*id, partition))
            && (now >= reported.changed_at + REPORT_TIMEOUT
                || !partition.replicas.iter().any(is_awaited))
    }

    /// The best leader for an unclean election, according to the reports of all replicas.
    pub(super) fn most_complete_replica(
        &self,
        key: PartitionKey,
        partition: &Partition,
    ) -> Option<BrokerId> {
        let (mut logs, candidates) = (self.logs(key, partition), candidates(partition));
        let best = self.most_complete(partition, &logs)?;
        // An older log is preferred to an unfinished copy: it has every key that existed at its end, whereas
        // the copy can lack any key. The candidates are exempt, because they were in the ISR and lack at
        // most their last records.
        let is_partial = |(id, log): &Log| log.is_unfinished_copy && !candidates.contains(id);
        logs.retain(|it @ (id, log)| {
            !is_partial(it)
                && log.last_epoch.is_some()
                && !log.integrity.may_be_of_other_history()
                && self.is_online(*id, partition)
        });
        let (id, log) =
            self.longest(partition, &logs).filter(|_| is_partial(&best)).unwrap_or(best);
        let may_have_more = |id: &BrokerId| self.cannot_report(*id, partition);
        (log.integrity != Integrity::Lost || !partition.replicas.iter().any(may_have_more))
            .then_some(id)
    }

    fn verdict(&self, key: PartitionKey, partition: &Partition) -> Verdict {
        let logs = self.candidate_logs(key, partition);
        let is_online = |(id, _): &Log| self.is_online(*id, partition);
        let is_whole = |log: &&Log| log.1.integrity == Integrity::Whole && is_online(log);
        if let Some((id, _)) = logs.iter().find(is_whole) {
            return Verdict::Complete(*id);
        }
        let usable: Vec<Log> =
            logs.iter().copied().filter(|(_, log)| log.integrity != Integrity::Lost).collect();
        let best = self.most_complete(partition, &usable).filter(is_online);
        let is_suspect = |(_, log): &Log| log.integrity != Integrity::Crashed;
        let candidates = candidates(partition);
        let is_undeleted_in_part = is_lost(&self.image, key.topic, key.partition)
            && Undelete::of(&self.image, key.topic).is_some();
        let needed = match usable.as_slice() {
            // No number of these logs is sure to include the longest.
            _ if is_undeleted_in_part => candidates.len(),
            [(_, only)] if only.integrity == Integrity::OldCopy && logs.len() == 1 => 2,
            // If every reported log may have lost records, wait for at least two reports, even with
            // `min.insync.replicas=1`.
            _ if usable.iter().all(is_suspect) => self.min_isr(key).max(2).min(candidates.len()),
            _ => self.min_isr(key).min(candidates.len()),
        };
        if let Some((id, _)) = best.filter(|_| logs.len() >= needed) {
            return Verdict::Complete(id);
        }
        let silent: Vec<_> =
            candidates.iter().filter(|id| self.cannot_report(**id, partition)).collect();
        match silent.first() {
            // Prefer a broker that reported its log: it synced records before it acknowledged them, which
            // Apache Kafka does not do.
            Some(first) if logs.len() + silent.len() == candidates.len() => {
                Verdict::Uncompared(best.filter(|log| !is_suspect(log)).map_or(**first, |it| it.0))
            }
            _ => Verdict::Wait,
        }
    }

    fn min_isr(&self, key: PartitionKey) -> usize {
        self.election_rules(self.topic(key.topic)).min_isr
    }

    /// Whether a broker could lead but does not report its logs, because it runs Apache Kafka.
    fn cannot_report(&self, id: BrokerId, partition: &Partition) -> bool {
        self.image.brokers().is_active(id)
            && self.is_online(id, partition)
            && self.sessions.get(id).is_some_and(|session| session.reports_logs == Some(false))
    }

    /// Current reports of active brokers, in the order of the replicas.
    fn logs(&self, key: PartitionKey, partition: &Partition) -> Vec<Log> {
        let reported = self.reports.0.get(&key);
        let reported = reported.filter(|it| it.leader_epoch == partition.leader_epoch);
        let log_of = |id: &BrokerId| {
            let (epoch, log) = reported?.logs.get(id)?;
            let broker = self.image.brokers().get(*id)?;
            (broker.is_active() && broker.epoch == *epoch).then_some((*id, *log))
        };
        partition.replicas.iter().filter_map(log_of).collect()
    }

    fn candidate_logs(&self, key: PartitionKey, partition: &Partition) -> Vec<Log> {
        let (mut logs, candidates) = (self.logs(key, partition), candidates(partition));
        logs.retain(|(id, _)| candidates.contains(id));
        logs
    }

    /// The most complete log. One that may be of another history counts only if no other candidate has records.
    fn most_complete(&self, partition: &Partition, logs: &[Log]) -> Option<Log> {
        // After a recovery of the quorum, the logs of the lost history are the ones that the operator wants.
        let is_proven = |(_, log): &Log| {
            // A mirror's epochs are that far above those of its records without any recovery.
            let is_copy = || self.image.mirrored_topic(log.key.topic).is_some();
            !log.integrity.may_be_of_other_history()
                || log.last_epoch.is_none_or(|it| was_recovered_since(partition, it) && !is_copy())
        };
        let proven: Vec<Log> = logs.iter().copied().filter(is_proven).collect();
        let candidates = candidates(partition);
        let is_complete = |(id, log): &Log| {
            candidates.contains(id)
                && log.integrity != Integrity::Lost
                && log.end > Some(Offset::ZERO)
        };
        self.longest(partition, if proven.iter().any(is_complete) { &proven } else { logs })
    }

    /// The log with the highest last epoch and end offset. Among equals, the first that is online.
    fn longest(&self, partition: &Partition, logs: &[Log]) -> Option<Log> {
        let best = |has_records: bool| {
            let logs = logs.iter().rev().filter(|(_, log)| log.end.is_some());
            logs.filter(|(_, log)| log.last_epoch.is_some() == has_records)
                .max_by_key(|(id, log)| (log.last_epoch, log.end, self.is_online(*id, partition)))
        };
        // Retention may have emptied a complete log, and then only its end offset can be compared.
        match (best(true), best(false)) {
            (Some(filled), Some(empty)) if empty.1.end > filled.1.end => Some(*empty),
            (filled, empty) => filled.or(empty).copied(),
        }
    }

    /// Logs the partitions that have no candidate at all, and those whose candidates have not reported.
    fn log_lack_of_candidates(&self, stranded: &[PartitionKey], absent: &[PartitionKey]) {
        if let Some(key) = stranded.first() {
            let topic = &self.topic(key.topic).name;
            tracing::warn!(
                partitions = stranded.len(),
                "no leader can be elected for {topic}-{}, because the metadata does not show which \
                 replicas were last in sync. Start the brokers of all its replicas, and run \
                 `odradek topic elect {topic} --unclean`. That elects the most complete one, and \
                 may lose acknowledged records",
                key.partition
            );
        }
        let Some(key) = absent.first() else { return };
        let topic = self.topic(key.topic);
        let awaited = topic.partition(key.partition).map(|it| candidates(it)).unwrap_or_default();
        tracing::info!(
            partitions = absent.len(),
            "the election for {}-{} waits for the brokers that were last in sync: {}",
            topic.name,
            key.partition,
            awaited.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
        );
    }

    fn log_outcomes(
        &self,
        complete: &[(PartitionKey, BrokerId)],
        uncompared: &[(PartitionKey, BrokerId)],
        waiting: &[PartitionKey],
    ) {
        let name = |key: &PartitionKey| format!("{}-{}", self.topic(key.topic).name, key.partition);
        if let Some((key, leader)) = complete.first() {
            tracing::info!(
                partitions = complete.len(),
                "elected the most complete replica after a crash, such as broker {leader} for {}",
                name(key)
            );
        }
        if let Some((key, leader)) = uncompared.first() {
            tracing::warn!(
                partitions = uncompared.len(),
                "all in-sync replicas crashed, and some brokers cannot report their logs; elected leaders \
                 that may lack acknowledged records, such as broker {leader} for {}",
                name(key)
            );
        }
        let Some(key) = waiting.first() else { return };
        let Some(partition) = self.image.topics().partition(key.topic, key.partition) else {
            return;
        };
        let (logs, candidates) = (self.logs(*key, partition), candidates(partition));
        let states = candidates.iter().map(|id| {
            let log = logs.iter().find(|(other, _)| other == id).map(|(_, log)| log);
            format!("broker {id} {}", describe(log))
        });
        let best_end =
            self.candidate_logs(*key, partition).iter().filter_map(|(_, log)| log.end).max();
        let longer = logs.iter().filter(|(_, log)| log.end > best_end);
        let states =
            states.chain(longer.map(|(id, log)| {
                format!("broker {id} was not in sync but {}", describe(Some(log)))
            }));
        tracing::warn!(
            partitions = waiting.len(),
            "all in-sync replicas crashed or lost records, so the election waits for more of them. For {}, with \
             min.insync.replicas={}: {}. Start the missing brokers, or restore their logs. An unclean \
             election (odradek topic elect {} --unclean) ends the wait, and may lose \
             acknowledged records",
            name(key),
            self.min_isr(*key),
            states.collect::<Vec<_>>().join(", "),
            self.topic(key.topic).name
        );
    }
}

/// The replicas that had every committed record when the partition lost its leader, with that
/// leader first.
fn candidates(partition: &Partition) -> Vec<BrokerId> {
    let known = &partition.last_known_elr;
    let all = known.iter().chain(partition.elr.iter().filter(|id| !known.contains(id)));
    all.copied().filter(|id| partition.replicas.contains(id)).collect()
}

fn describe(log: Option<&LogEnd>) -> String {
    match log.map(|log| (log.end, log.integrity)) {
        None => "has not reported yet".to_owned(),
        Some((None, _)) => "has no log".to_owned(),
        Some((Some(end), Integrity::Lost)) => format!("lost records and ends at offset {end}"),
        Some((Some(end), Integrity::OldCopy)) => format!("has an old copy up to offset {end}"),
        Some((Some(end), Integrity::Unproven)) => {
            format!("has unproven records up to offset {end}")
        }
        Some((Some(end), _)) => format!("ends at offset {end}"),
    }
}

/// How long an automatic unclean election waits for a running broker's report: more than a
/// heartbeat interval.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
