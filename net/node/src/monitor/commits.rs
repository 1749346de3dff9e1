//! Copies the committed offsets of one core's groups, so that core 0 can measure their lags.

use coordinator::group::Shard;
use coordinator::host::CurrentTime;
use engine::ids::TopicId;
use net_metrics::counts::CommittedCounts;
use replication::image::Image;

/// The offsets that have been copied so far.
pub(super) struct Commits {
    pub(super) pairs: Vec<CommittedCounts>,
    /// The number of offsets in `pairs`.
    pub(super) offsets: usize,
    /// The number of (group, topic) pairs left out because of the limits.
    pub(super) omitted: usize,
    pairs_max: usize,
}

impl Commits {
    pub(super) fn new(pairs_max: usize) -> Self {
        Self { pairs: Vec::new(), offsets: 0, omitted: 0, pairs_max }
    }

    /// Whether all further offsets are left out.
    pub(super) fn is_full(&self) -> bool {
        self.offsets >= OFFSETS_MAX || self.pairs.len() >= self.pairs_max
    }

    /// Adds a group, and returns how many offsets it has visited. With `assigned_at`, a partition that a member
    /// has then gets offset −1 if it has no commit.
    pub(super) fn add_group(
        &mut self,
        shard: &Shard,
        group: &str,
        image: &Image,
        assigned_at: Option<CurrentTime>,
    ) -> usize {
        let members = assigned_at.map(|now| shard.activity(now, group)).unwrap_or_default();
        let uncommitted = shard.uncommitted(group, &members);
        let mut offsets: Vec<_> = shard.committed(group).filter(|it| it.2 >= 0).collect();
        if !uncommitted.is_empty() {
            offsets.extend(uncommitted.into_iter().map(|(topic, index)| (topic, index, -1)));
            offsets.sort_by(|a, b| a.0.cmp(b.0));
        }
        let mut visited = offsets.len();
        self.add(group, false, offsets.into_iter());
        for (id, partitions) in shard.share_partitions(group) {
            let Some(topic) = image.topics().get(TopicId(id)) else { continue };
            visited += partitions.len();
            self.add(group, true, partitions.into_iter().map(|it| (&*topic.name, it, -1)));
        }
        visited
    }

    /// Adds a group's committed offsets, which must be grouped by topic.
    fn add<'a>(
        &mut self,
        group: &str,
        is_shared: bool,
        offsets: impl Iterator<Item = (&'a str, i32, i64)>,
    ) {
        let mut omitted = None;
        let mut included = None;
        for (topic, partition, offset) in offsets {
            if omitted == Some(topic) {
                continue;
            }
            if included != Some(topic) {
                if self.is_full() {
                    self.omitted += 1;
                    omitted = Some(topic);
                    continue;
                }
                let (group, topic) = (group.to_owned(), topic.to_owned());
                self.pairs.push(CommittedCounts { group, topic, offsets: Vec::new(), is_shared });
            }
            included = Some(topic);
            let last = self.pairs.last_mut().expect("pushed for this topic");
            last.offsets.push((partition, offset));
            self.offsets += 1;
        }
    }
}

/// Maximum number of committed offsets that one core reports. That costs a few megabytes and
/// milliseconds.
const OFFSETS_MAX: usize = 200_000;
