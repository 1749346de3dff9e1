//! DeleteGroups, OffsetDelete, and deletion of the offsets of deleted topics.

use std::rc::Rc;

use super::consumer::Key;
use super::offsets::{self, Change};
use super::out::{AfterAppend, Response, entries};
use super::share::Share;
use super::{CurrentTime, GroupError, Shard, Ticket};
use crate::host::Entry;
use wire::primitives::Uuid;

impl Shard {
    /// Deletes an empty group and its offsets. Success is reported as an empty list of results.
    pub fn delete_group(&mut self, now: CurrentTime, ticket: Ticket, group: &str) {
        if self.find_kind::<Share>(group).is_some() {
            return self.delete_share_group(now, ticket, group);
        }
        let outcome = match self.groups.get(group) {
            None => Err(GroupError::NotFound),
            Some(found) if found.has_members() => Err(GroupError::NotEmpty),
            Some(_) => self.check_not_deleting(group),
        };
        match outcome {
            Err(error) => self.out.respond(ticket, Response::Parts(Err(error))),
            Ok(()) => self.append_group_tombstones(group, Some(ticket)),
        }
    }

    /// Appends tombstones for an empty group and all its records. If they need several batches, the
    /// group's own tombstone comes last, so that an interrupted deletion can be repeated.
    pub(super) fn append_group_tombstones(&mut self, group: &str, ticket: Option<Ticket>) {
        let Some(found) = self.groups.get_mut(group) else { return };
        let own = match (&found.kind, &found.consumer) {
            (Some(kind), _) => kind.tombstones(group),
            (_, Some(it)) => it.all_keys().iter().map(|key| key.tombstone(group)).collect(),
            (None, None) => vec![Key::Classic.tombstone(group)],
        };
        found.is_deleting = found.kind.is_some();
        let places = found.offsets.places();
        let gone = places.map(|(topic, partition)| forgotten(topic, partition)).collect();
        let (mut records, changes) = self.tombstones(group, gone);
        records.extend(entries(&own, usize::MAX).expect("a group's name was checked"));
        let response = ticket.map(|ticket| (ticket, Response::Parts(Ok(Vec::new()))));
        self.out
            .append(records, AfterAppend::GroupDeleted { group: group.into(), changes, response });
    }

    /// Called when the write of a group's tombstones has completed. The group stays if the write
    /// failed or a member has joined meanwhile.
    pub(super) fn group_deleted(
        &mut self,
        now: CurrentTime,
        group: &str,
        changes: Vec<Change>,
        outcome: Result<(), GroupError>,
    ) {
        self.with_group(now, group, |group, cx| {
            let was_deleting = std::mem::take(&mut group.is_deleting);
            group.kind.take_if(|_| was_deleting && outcome.is_ok());
            // The group's deadlines were suspended meanwhile.
            if let Some(next) = group.kind.as_ref().and_then(|kind| kind.next_deadline()) {
                cx.arm_at(next);
            }
        });
        if let Some(found) = self.groups.get_mut(group)
            && outcome.is_ok()
            && !found.has_members()
        {
            found.classic.take_if(|classic| !classic.is_expected());
            found.consumer.take_if(|consumer| consumer.is_written());
        }
        self.settle_offsets(group, changes, outcome.is_ok());
    }

    /// Appends tombstones for offsets, in as many batches as needed.
    pub(super) fn forget_offsets(&mut self, group: &str, gone: Vec<Change>) {
        let (records, changes) = self.tombstones(group, gone);
        if !records.is_empty() {
            let then = AfterAppend::Offsets { group: group.into(), changes, response: None };
            self.out.append(records, then);
        }
    }

    /// Appends all tombstones but those of the last batch, which are returned.
    pub(super) fn tombstones(
        &mut self,
        group: &str,
        gone: Vec<Change>,
    ) -> (Vec<Entry>, Vec<Change>) {
        let (mut records, mut changes, mut bytes) = (Vec::new(), Vec::new(), 0);
        let all = offsets::entries(group, &gone).expect("keys that were written before");
        for (change, record) in gone.into_iter().zip(all) {
            bytes += record.bytes();
            // Fill batches only half, so that the group's own tombstones fit into the last one.
            if bytes > self.settings.append_bytes_max / 2 && !records.is_empty() {
                bytes = 0;
                let changes = std::mem::take(&mut changes);
                let then = AfterAppend::Offsets { group: group.into(), changes, response: None };
                self.out.append(std::mem::take(&mut records), then);
            }
            if let Some(found) = self.groups.get_mut(group) {
                found.offsets.begin(&change);
            }
            records.push(record);
            changes.push(change);
        }
        (records, changes)
    }

    /// Handles OffsetDelete. Offsets of subscribed topics are not deleted. The response has one
    /// result per partition.
    pub fn delete_offsets(&mut self, ticket: Ticket, group: &str, places: &[(String, i32)]) {
        if let Err(error) = self.try_delete_offsets(ticket, group, places) {
            self.out.respond(ticket, Response::Parts(Err(error)));
        }
    }

    fn try_delete_offsets(
        &mut self,
        ticket: Ticket,
        group: &str,
        places: &[(String, i32)],
    ) -> Result<(), GroupError> {
        let found = self.groups.get(group).ok_or(GroupError::NotFound)?;
        if !found.has_offsets() {
            return Err(GroupError::NotConsumer);
        }
        let classic = found.classic.as_ref();
        if classic.is_some_and(|classic| !classic.is_empty() && !classic.is_consumer()) {
            return Err(GroupError::NotEmpty);
        }
        let in_use = found.topics_read();
        let part = |(topic, _): &(String, i32)| match in_use(topic) {
            true => Err(GroupError::Subscribed),
            false => Ok(()),
        };
        let parts: Vec<_> = places.iter().map(part).collect();
        let held = |topic: &str, partition| {
            let offsets = &found.offsets;
            offsets.get(topic, partition).is_some() || offsets.is_moving(topic, partition)
        };
        let gone = places.iter().zip(&parts).filter(|(_, part)| part.is_ok());
        let changes: Vec<_> = gone
            .filter(|((topic, partition), _)| held(topic, *partition))
            .map(|((topic, partition), _)| Change {
                topic: topic.as_str().into(),
                partition: *partition,
                offset: None,
            })
            .collect();
        drop(in_use);
        let response = Response::Parts(Ok(parts));
        if changes.is_empty() {
            self.out.respond(ticket, response);
            return Ok(());
        }
        self.change_offsets(group, changes, Some((ticket, response)), None)
    }

    /// Deletes the offsets of a deleted topic, including pending ones. Offsets that are known to
    /// belong to another topic id stay.
    pub fn topic_deleted(&mut self, topic: &str, id: Uuid) {
        let names: Vec<_> = self.groups.keys().cloned().collect();
        for name in names {
            self.topic_deleted_in(&name, topic, id);
        }
    }

    /// Does the same in one group, and returns the number of offsets that it deletes.
    pub fn topic_deleted_in(&mut self, name: &Rc<str>, topic: &str, id: Uuid) -> usize {
        let Some(group) = self.groups.get(name) else { return 0 };
        let of_it = |known: Uuid| known.is_zero() || id.is_zero() || known == id;
        let offsets = group.offsets.in_topic(topic).filter(|(_, _, id)| of_it(*id));
        let gone: Vec<_> =
            offsets.map(|(topic, partition, _)| forgotten(topic, partition)).collect();
        let count = gone.len();
        if count > 0 {
            self.forget_offsets(name, gone);
        }
        count
    }
}

fn forgotten(topic: &Rc<str>, partition: i32) -> Change {
    Change { topic: Rc::clone(topic), partition, offset: None }
}
