//! Groups that a mirror copies from another cluster. A copy changes only a group without members. There it
//! replaces even a client's commit, which would make the group skip records when it moves here.

use std::ops::Range;
use std::rc::Rc;

use wire::primitives::Uuid;

use super::commit::{change, check_name};
use super::consumer::Key;
use super::migration::PendingTombstones;
use super::offsets::{Change, CommittedOffset};
use super::out::{AfterAppend, Response};
use super::{CurrentTime, GROUP_BYTES, Group, GroupError, NewOffset, Shard, Ticket};

/// Returns the topic id and the end offset of a partition whose later records were set aside, and the time in
/// Unix milliseconds after which commits are about other records.
pub type EndOfPartition<'a> = dyn Fn(&str, i32) -> Option<(Uuid, i64, i64)> + 'a;

/// The type of a group in the other cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopiedKind {
    Classic,
    Consumer,
    Streams,
    Share,
}

impl Shard {
    /// Makes the group an empty one of this type. A running member rejoins only a group of its own type, and
    /// stops for good if it finds none. A classic member needs no group. The response is an empty list.
    pub fn copy_kind(&mut self, now: CurrentTime, ticket: Ticket, group: &str, kind: CopiedKind) {
        let copied = self.check_copy(group).and_then(|()| match kind {
            CopiedKind::Classic => {
                self.out.respond(ticket, done());
                Ok(())
            }
            CopiedKind::Consumer => self.ensure_consumer(now, ticket, group),
            CopiedKind::Streams => self.ensure_streams(now, group, (ticket, done())),
            CopiedKind::Share => self.ensure_share(now, group, (ticket, done())),
        });
        if let Err(error) = copied {
            self.out.respond(ticket, Response::Parts(Err(error)));
        }
    }

    /// Commits those of the offsets that differ or are due to be written again, in one batch. The response is
    /// an empty list.
    pub fn copy_offsets(
        &mut self,
        now: CurrentTime,
        ticket: Ticket,
        group: &str,
        offsets: &[NewOffset],
    ) {
        let copied = self.changes_of_copy(now, group, offsets).and_then(|changes| {
            if changes.is_empty() {
                self.out.respond(ticket, done());
                return Ok(());
            }
            self.change_offsets(group, changes, Some((ticket, done())), None)
        });
        if let Err(error) = copied {
            self.out.respond(ticket, Response::Parts(Err(error)));
        }
    }

    /// Deletes the offsets that clients have committed here during a drill. Call it after the source's offsets are
    /// copied, so that it deletes only those for which the source has no replacement. `drill_of` returns when a topic's
    /// drill began and ended, in Unix milliseconds. The response is an empty list.
    pub fn undo_drill(
        &mut self,
        ticket: Ticket,
        group: &str,
        drill_of: &dyn Fn(&str) -> Option<Range<i64>>,
    ) {
        if let Err(error) = self.check_copy(group) {
            return self.out.respond(ticket, Response::Parts(Err(error)));
        }
        let mut gone = Vec::new();
        if let Some(found) = self.groups.get(group) {
            for (topic, partition, old) in found.offsets.iter().filter(|it| !it.2.is_copy) {
                if drill_of(topic).is_some_and(|it| it.contains(&old.commit_ms))
                    && !found.offsets.is_moving(topic, partition)
                {
                    gone.push(Change { topic: Rc::clone(topic), partition, offset: None });
                }
            }
        }
        if gone.is_empty() {
            return self.out.respond(ticket, done());
        }
        let (records, changes) = self.tombstones(group, gone);
        let response = Some((ticket, done()));
        self.out.append(records, AfterAppend::Offsets { group: group.into(), changes, response });
    }

    /// Lowers the group's offsets to the ends of partitions whose later records were set aside. Other records
    /// will get those offsets, and the group would skip them. Returns how many offsets it has visited.
    pub fn lower_offsets(
        &mut self,
        now: CurrentTime,
        group: &str,
        end_of: &EndOfPartition<'_>,
    ) -> usize {
        let Some(found) = self.groups.get(group).filter(|it| !it.is_deleting) else { return 0 };
        let visited = found.offsets.places().count();
        let beyond = found.offsets.iter().filter_map(|(topic, partition, old)| {
            let (topic_id, offset, time_ms) = end_of(topic, partition)?;
            let is_of_topic = old.topic_id.is_zero() || old.topic_id == topic_id;
            if !is_of_topic || old.offset <= offset || old.commit_ms > time_ms {
                return None;
            }
            // An offset that a client has committed keeps its commit time, by which `undo_drill` recognizes it.
            let lowered = CommittedOffset {
                offset,
                leader_epoch: -1,
                metadata: Box::default(),
                commit_ms: if old.is_copy { now.wall_ms } else { old.commit_ms },
                expire_ms: -1,
                topic_id,
                is_copy: old.is_copy,
            };
            Some(Change { topic: Rc::clone(topic), partition, offset: Some(lowered) })
        });
        let beyond: Vec<_> = beyond.collect();
        for changes in beyond.chunks(LOWERED_PER_BATCH) {
            // If they do not fit into a batch, the mirror's next copy of the group still lowers them.
            let _ = self.change_offsets(group, changes.to_vec(), None, None);
        }
        visited
    }

    fn check_copy(&self, group: &str) -> Result<(), GroupError> {
        check_name(group)?;
        self.check_not_deleting(group)?;
        match self.groups.get(group) {
            Some(found) if found.has_members() => Err(GroupError::NotEmpty),
            Some(found) if !found.pending_tombstones.is_empty() => Err(GroupError::Busy),
            Some(_) => Ok(()),
            None => Ok(self.memory.admit(GROUP_BYTES + group.len())?),
        }
    }

    fn ensure_consumer(
        &mut self,
        now: CurrentTime,
        ticket: Ticket,
        name: &str,
    ) -> Result<(), GroupError> {
        if self.obtain(name).kind.is_some() {
            return Err(GroupError::NotConsumer);
        }
        let ensured = self.with_group(now, name, |group, cx| {
            if group.consumer.is_none() {
                let mut consumer = group.upgraded(cx)?;
                consumer.touch(Key::Group);
                if let Some(mut classic) = group.classic.take() {
                    classic.dismiss_all(cx.out, GroupError::Rebalancing);
                }
                group.pending_tombstones = PendingTombstones::default();
                group.consumer = Some(Box::new(consumer));
            }
            group.finish(cx, Some((ticket, done())));
            Ok(())
        });
        ensured.expect("there is the group now")
    }

    fn changes_of_copy(
        &self,
        now: CurrentTime,
        name: &str,
        offsets: &[NewOffset],
    ) -> Result<Vec<Change>, GroupError> {
        self.check_copy(name)?;
        let group = self.groups.get(name);
        if !group.is_none_or(Group::has_offsets) {
            return Err(GroupError::NotConsumer);
        }
        let rewrite_ms = REWRITE_MS.min(self.settings.retention_ms / 2);
        let (mut changes, mut taken) = (Vec::new(), 0);
        for new in offsets {
            // The comparison would be with an offset that is about to be replaced.
            if group.is_some_and(|it| it.offsets.is_moving(&new.topic, new.partition)) {
                return Err(GroupError::Busy);
            }
            if let Some(old) = self.offset(name, &new.topic, new.topic_id, new.partition) {
                let is_same = (old.offset, old.leader_epoch, &*old.metadata, old.is_copy)
                    == (new.offset, new.leader_epoch, &*new.metadata, true);
                if is_same && now.wall_ms - old.commit_ms < rewrite_ms {
                    continue;
                }
            }
            self.admit_offset(name, new, &mut taken)?;
            let mut change = change(now, new);
            change.offset.iter_mut().for_each(|it| it.is_copy = true);
            changes.push(change);
        }
        Ok(changes)
    }
}

fn done() -> Response {
    Response::Parts(Ok(Vec::new()))
}

/// A copy of this age is written again, so that it does not expire while the source keeps it.
const REWRITE_MS: i64 = 86_400_000;
const LOWERED_PER_BATCH: usize = 256;
