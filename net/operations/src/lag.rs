//! How far a group is behind, for the commands, the status, the console and the metrics.

use std::cmp::Reverse;
use std::ops::Range;

use wire::msg::describe_facts::{GroupFacts, LagSample, Position, ReplicaFacts};

use crate::partition::TopicPartition;
use crate::survey::{Ages, Survey};

/// A group's lag in one partition.
#[derive(Debug, Clone, Default)]
pub struct PartitionLag {
    pub at: TopicPartition,
    /// The committed offset, or a share group's start offset.
    pub offset: Option<i64>,
    /// The log start offset, or 0 if it is not known.
    pub log_start: i64,
    /// The high watermark.
    pub end: Option<i64>,
    /// The unfinished records of a share group, which may have finished some above its start offset.
    pub backlog: Option<i64>,
    /// The assigned member, as an index into the group's members.
    pub member: Option<usize>,
    /// The age of the oldest unread record.
    pub age_ms: Option<i64>,
}

/// The lag in several partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lag {
    /// The lag in records; `None` if it is known of no partition.
    pub records: Option<i64>,
    /// The partitions that `records` leaves out.
    pub unknown: usize,
    /// The highest of the ages that are known.
    pub age_ms: Option<i64>,
}

impl PartitionLag {
    /// The records that are left to read; see [`unread`].
    pub fn records(&self) -> Option<i64> {
        self.backlog.or_else(|| unread(self.offset, self.log_start..self.end?))
    }

    /// The column LAG of Kafka's tools, which is negative if the offset is beyond the end.
    pub fn signed(&self) -> Option<i64> {
        self.backlog.or_else(|| Some(self.end? - self.offset?))
    }

    /// Whether the lag is unknown because the leader has not responded.
    pub fn lacks_end(&self) -> bool {
        self.backlog.is_none() && self.end.is_none()
    }

    /// Where the oldest unread record is, if there is one.
    pub fn position(&self) -> Option<Position> {
        let offset = self.offset.filter(|_| self.records() > Some(0))?;
        Some(Position { topic: self.at.topic.clone(), partition: self.at.partition, offset })
    }

    /// The age of the oldest unread record; 0 if there is none.
    pub fn age_in(&self, ages: &Ages) -> Option<i64> {
        match self.position() {
            Some(it) => ages.get(&(it.topic, it.partition, it.offset)).copied(),
            None => self.records().filter(|records| *records == 0),
        }
    }

    /// Adds the leader's offsets. `None` if the topic is deleted, or the user may not describe it.
    pub fn surveyed(mut self, survey: &Survey) -> Option<Self> {
        survey.partition(&self.at.topic, self.at.partition)?;
        if let Some(led) = led(survey, &self.at) {
            (self.log_start, self.end) = (led.log_start.max(0), Some(led.high_watermark));
        }
        Some(self)
    }
}

impl Lag {
    pub fn of<'a>(partitions: impl IntoIterator<Item = &'a PartitionLag>) -> Self {
        let mut lag = Self::default();
        for it in partitions {
            match it.records() {
                Some(more) => lag.records = Some(lag.records.unwrap_or(0).saturating_add(more)),
                None => lag.unknown += 1,
            }
            if it.records() > Some(0) {
                lag.age_ms = lag.age_ms.max(it.age_ms);
            }
        }
        if lag.records == Some(0) && lag.unknown == 0 {
            lag.age_ms = Some(0);
        }
        lag
    }

    pub fn sample(self, time_ms: i64) -> LagSample {
        let [records, age_ms] = [self.records, self.age_ms].map(|it| it.unwrap_or(-1));
        LagSample { time_ms, records, age_ms }
    }
}

/// The offsets from `offset` to the end of the log. Never negative, so that a partition cannot hide the
/// lag of others in a sum. Without a commit, it is known only if the log is empty.
pub fn unread(offset: Option<i64>, log: Range<i64>) -> Option<i64> {
    offset.map(|it| log.end.saturating_sub(it).max(0)).or(log.is_empty().then_some(0))
}

/// The partitions in which a group has an offset or a member.
pub fn of_group(survey: &Survey, group: &GroupFacts) -> Vec<PartitionLag> {
    let backlogs = survey.backlogs.get(&group.name);
    let commits = group.commits.iter().filter(|it| it.offset >= 0 || it.member >= 0);
    let partitions = commits.filter_map(|it| {
        let at = TopicPartition::new(&*it.topic, it.partition);
        let backlog = backlogs.and_then(|backlogs| backlogs.get(&at).copied());
        let (offset, member) = ((it.offset >= 0).then_some(it.offset), it.member.try_into().ok());
        PartitionLag { at, offset, backlog, member, ..Default::default() }.surveyed(survey)
    });
    partitions.collect()
}

/// The records per second that the partitions with an offset get; `None` if a leader has not responded.
pub fn produced(survey: &Survey, partitions: &[PartitionLag]) -> Option<f64> {
    let read = partitions.iter().filter(|it| it.offset.is_some());
    read.map(|it| led(survey, &it.at).map(|led| led.records_in_per_s)).sum()
}

/// Up to `count` partitions that lag, the furthest behind first.
pub fn furthest(partitions: &[PartitionLag], count: usize) -> Vec<&PartitionLag> {
    let mut lagging: Vec<_> = partitions.iter().filter(|it| it.records() > Some(0)).collect();
    lagging.sort_by_key(|it| Reverse(it.records()));
    lagging.truncate(count);
    lagging
}

fn led<'a>(survey: &'a Survey, at: &TopicPartition) -> Option<&'a ReplicaFacts> {
    survey.leader_replica(&at.topic, at.partition).filter(|it| it.high_watermark >= 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_beyond_the_end_hides_no_lag_and_an_empty_partition_has_none() {
        let all = [(Some(9), 2), (Some(1), 6), (None, 0), (None, 3)]
            .map(|(offset, end)| PartitionLag { offset, end: Some(end), ..Default::default() });
        assert_eq!(Lag::of(&all), Lag { records: Some(5), unknown: 1, age_ms: None });
        assert_eq!(all.map(|it| it.signed()), [Some(-7), Some(5), None, None]);
    }
}
