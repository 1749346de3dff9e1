//! Detects whether this replica has lost records at its end, or cannot append. The broker reports both to the
//! controller.

use super::Partition;
use crate::error::LogError;
use crate::ids::Offset;
use crate::log::checkpoint::Entry;

impl Partition {
    /// The log end offset that this log is known to have reached before this process started: its end at a
    /// clean shutdown, or the offset that a checkpoint recorded as both synced and committed. A log that is
    /// shorter when it is opened has lost records.
    #[must_use]
    pub fn expected_end(&self) -> Offset {
        if let Some(end) = self.recovery.end_at_deletion {
            return Offset(end);
        }
        let (dir, spec) = (self.log_dir(), &self.spec);
        let (contents, index) = (dir.contents(), spec.partition.0);
        let committed = dir.committed_end(spec.topic_id, spec.partition).map(|end| end.0);
        // Kafka's checkpoint file identifies a topic only by name, so its entry may be for an
        // earlier topic.
        let is_namesake =
            committed.is_none() && self.log.log_end() == 0 && contents.holds(&spec.topic, index);
        let counts = contents.clean.is_some()
            && !is_namesake
            && !contents.has_forgotten(spec.topic_id, index);
        let closed_at = contents.recovery_points.get(&(spec.topic.clone(), index)).copied();
        Offset(committed.max(closed_at.filter(|_| counts)).unwrap_or(0))
    }

    /// Whether a checkpoint of the previous process has the log's end offset and last leader epoch. If not, the log is
    /// new, the shutdown was not clean, or the checkpoints are lost, maybe together with records.
    #[must_use]
    pub fn is_end_confirmed(&self) -> bool {
        let (dir, spec) = (self.log_dir(), &self.spec);
        let closed_at = dir.contents().recovery_points.get(&(spec.topic.clone(), spec.partition.0));
        let (entries, end) = (dir.entries(spec.topic_id, spec.partition.0), self.log.log_end());
        // A copy of the segment from before a truncation may end at the same offset, with other records.
        let epoch = self.log.epochs(|epochs| epochs.at(end - 1));
        let has_other_epoch = |entry: &Entry| {
            let noted = entry.epochs.iter().rfind(|(_, start)| *start < end);
            noted.zip(epoch).is_some_and(|((noted, _), epoch)| *noted != epoch)
        };
        let mut at_end = entries.iter().filter(|entry| entry.offset == end).peekable();
        let is_other_history = at_end.peek().is_some() && at_end.all(has_other_epoch);
        let noted = entries.first().map(|entry| entry.offset);
        closed_at.copied().or(noted) == Some(end) && !is_other_history
    }

    /// Takes the error of the last append that the disk rejected while the log stayed open and
    /// readable. Poll this when
    /// [`EngineCx::rejected_appends`](crate::cx::EngineCx::rejected_appends) has risen.
    #[must_use]
    pub fn take_append_error(&self) -> Option<LogError> {
        self.log.append_error.take().map(|error| *error)
    }

    /// Whether the write of appended records waits for space.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        self.log.appender().is_stalled()
    }

    /// Notes that disk space was freed. After a full disk, appends are otherwise rejected for a moment
    /// without a try.
    pub fn note_room(&self) {
        self.log.appender().end_rejection();
    }
}
