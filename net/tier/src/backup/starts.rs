//! Backs up a DeleteRecords at once, so that no restore brings its records back. Their segment may stay in the store
//! for long, and the next backup may never be written.
//!
//! The leader writes an empty object `start-<topic id>.<partition>.<offset>`. The offset is in the name, so that a
//! write that lands late lowers nothing. Whoever loads a backup applies these objects, and they go once a backup has
//! their offsets.

use std::pin::pin;
use std::time::Duration;

use engine::ids::{Offset, PartitionId, TopicId};
use engine::rt::Instant;
use futures_util::future::{Either, select};
use lean::SortedMap;
use replication::cores::PartitionKey;
use wire::record::backup::Backup;

use crate::folder::{self, Folder};
use crate::{TierCore, fence};

/// The log start offsets that a folder has beside its backups.
#[derive(Default)]
pub(crate) struct Starts(Vec<(PartitionKey, i64)>);

impl TierCore {
    /// Records the log start offset of a tiered partition in the store. Returns false if that has not succeeded by
    /// the deadline.
    pub async fn back_up_log_start(
        &self,
        key: PartitionKey,
        start: Offset,
        give_up: Instant,
    ) -> bool {
        // A restored cluster writes no backup until it is confirmed.
        let is_saved =
            self.with_image(|it| it.is_tiered(key.topic) && fence::check_confirmed(it).is_ok());
        let store = self.engine.tier().zip(folder::own_name(self));
        let Some((tier, name)) = store.filter(|_| is_saved && start.0 > 0) else { return true };
        let folder = Folder { tier: &tier, name: &name };
        let writing = async {
            while let Err(why) = folder.write(&file_name(key, start.0), "").await {
                if let Some(suppressed) = self.log_limit.pass(self.rt.now()) {
                    logging::warn!(
                        suppressed,
                        "records are deleted, but a restore would bring them back: {why}"
                    );
                }
                self.rt.sleep(RETRY_PAUSE).await;
            }
        };
        if let Either::Right(_) = select(pin!(writing), pin!(self.rt.sleep_until(give_up))).await {
            return false;
        }
        // This keeps the folder small if a client deletes often. The next backup removes what stays.
        let tidying = async {
            let mut earlier = Starts::list_from(folder, &prefix_of(key)).await?;
            earlier.0.retain(|(_, offset)| *offset < start.0);
            earlier.remove(folder).await
        };
        drop(
            select(
                pin!(tidying),
                pin!(self.rt.sleep_until(give_up.min(self.rt.now() + RETRY_PAUSE))),
            )
            .await,
        );
        true
    }
}

impl Starts {
    pub(crate) async fn list(folder: Folder<'_>) -> Result<Self, String> {
        Self::list_from(folder, START).await
    }

    async fn list_from(folder: Folder<'_>, prefix: &str) -> Result<Self, String> {
        let (mut starts, all) = (Vec::new(), folder.key(START));
        let parse = |name: &str| {
            let mut parts = name.strip_prefix(&all)?.split('.');
            let topic = TopicId(parts.next()?.parse().ok()?);
            let partition = PartitionId(parts.next()?.parse().ok()?);
            Some((PartitionKey { topic, partition }, parts.next()?.parse().ok()?))
        };
        let prefix = folder.key(prefix);
        let listed = folder::list(folder.tier, &prefix, |object| {
            starts.extend(parse(&object.key));
            Ok(())
        });
        listed.await.map(|()| Self(starts))
    }

    /// Raises the log start offsets of a backup. Returns whether that has changed any.
    pub(crate) fn apply(&self, backup: &mut Backup) -> bool {
        let topics = backup.topics.iter_mut().chain(&mut backup.deleted_topics);
        let mut topics: SortedMap<_, _> = topics.map(|it| (it.topic_id, it)).collect();
        let mut is_raised = false;
        for &(key, offset) in &self.0 {
            let topic = topics.get_mut(&key.topic.0);
            let saved = topic.and_then(|it| it.partitions.get_mut(key.partition.0 as usize));
            if let Some(saved) = saved.filter(|it| it.log_start_offset < offset) {
                (saved.log_start_offset, is_raised) = (offset, true);
            }
        }
        is_raised
    }

    /// Those that `backup` makes unnecessary. It must have been gathered after these were listed.
    pub(crate) fn covered_by(&self, backup: &Backup) -> Self {
        let topics = backup.topics.iter().chain(&backup.deleted_topics);
        let topics: SortedMap<_, _> = topics.map(|it| (it.topic_id, it)).collect();
        let covered = self.0.iter().filter(|(key, offset)| {
            let topic = topics.get(&key.topic.0).filter(|it| super::is_tiered(it));
            topic.is_none_or(|it| {
                it.partitions
                    .get(key.partition.0 as usize)
                    .is_some_and(|it| it.log_start_offset >= *offset)
            })
        });
        Self(covered.copied().collect())
    }

    pub(crate) async fn remove(self, folder: Folder<'_>) -> Result<(), String> {
        for (key, offset) in self.0 {
            folder.delete(&file_name(key, offset)).await?;
        }
        Ok(())
    }
}

fn prefix_of(key: PartitionKey) -> String {
    format!("{START}{}.{}.", key.topic, key.partition.0)
}

fn file_name(key: PartitionKey, offset: i64) -> String {
    format!("{}{offset}", prefix_of(key))
}

const START: &str = "start-";
const RETRY_PAUSE: Duration = Duration::from_secs(1);
