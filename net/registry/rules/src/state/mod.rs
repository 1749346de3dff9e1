//! The subjects, schemas and settings that the log describes, with their indexes.

mod apply;

use std::ops::Bound;

use lean::{SortedMap, SortedSet};
use registry_formats::json::Json;

use crate::content::Content;
use crate::error::{Error, Result};
use crate::limits::MAX_TABLE_BYTES;
use crate::object::field;
use crate::record::{GLOBAL, Key, Kind, LEVEL};

#[derive(Default)]
pub(crate) struct State {
    /// Each list is sorted and not empty.
    subjects: SortedMap<String, Vec<Version>>,
    /// Exactly the ids that a version has.
    schemas: SortedMap<i32, Box<Stored>>,
    /// Id, subject and number of each version.
    uses: SortedSet<(i32, String, i32)>,
    /// Number and subject of a version, which need not exist, and an id that refers to it.
    referrers: SortedSet<(i32, String, i32)>,
    by_guid: SortedSet<(u128, i32)>,
    by_sketch: SortedSet<(u128, i32)>,
    /// The values of `CONFIG` and `MODE`, with the fields that only other registries know.
    settings: SortedMap<Key, String>,
    /// By key and spelling, the values in the log that the fields above do not account for.
    strays: SortedMap<(Key, Vec<u8>), Stray>,
    /// The highest id in any record, even a skipped one.
    highest_id: i32,
    /// Damaged schemas since the last record of the highest id. Each may have had the next id.
    doubtful_ids: i32,
    /// The highest id that the log may have lost.
    earlier_id: i32,
    /// Whether a record was skipped for lack of memory.
    is_incomplete: bool,
    pub(crate) bytes: usize,
    pub(crate) unreadable: u64,
    /// The versions that were removed or replaced.
    pub(crate) removals: u64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Version {
    pub(crate) number: i32,
    pub(crate) id: i32,
    pub(crate) is_deleted: bool,
}

pub(crate) struct Stored {
    pub(crate) content: Content,
    pub(crate) guid: u128,
}

/// A value that could take effect after compaction, unless its key gets a null.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Stray {
    /// The value's key has an unusual spelling, or `CLEAR_SUBJECT` dropped the value.
    Applied,
    /// The value is damaged, or its id has another schema.
    Skipped { id: Option<i32> },
}

impl State {
    pub(crate) fn subjects<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a String, &'a Vec<Version>)> {
        let from = self.subjects.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from.take_while(move |(subject, _)| subject.starts_with(prefix))
    }

    pub(crate) fn subject_count(&self) -> usize {
        self.subjects.len()
    }

    pub(crate) fn schema_count(&self) -> usize {
        self.schemas.len()
    }

    pub(crate) fn versions(&self, subject: &str) -> &[Version] {
        self.subjects.get(subject).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn version(&self, subject: &str, number: i32) -> Option<Version> {
        let versions = self.versions(subject);
        position(versions, number).ok().map(|at| versions[at])
    }

    pub(crate) fn is_live(&self, subject: &str, number: i32) -> bool {
        self.version(subject, number).is_some_and(|version| !version.is_deleted)
    }

    pub(crate) fn latest(&self, subject: &str) -> Option<Version> {
        self.versions(subject).iter().rfind(|version| !version.is_deleted).copied()
    }

    /// Skipped records count, so that a new version does not overwrite one.
    pub(crate) fn highest_version(&self, subject: &str) -> i32 {
        let skipped = self.stray_versions(subject).filter(|it| it.2 != Stray::Applied).last();
        let stored = self.versions(subject).last().map_or(0, |version| version.number);
        stored.max(skipped.map_or(0, |(key, ..)| key.version))
    }

    /// No id above this was ever given out.
    pub(crate) fn highest_id(&self) -> i32 {
        self.highest_id.saturating_add(self.doubtful_ids).max(self.earlier_id)
    }

    /// An empty state that gives out none of this one's ids.
    pub(crate) fn successor(&self) -> Self {
        Self { earlier_id: self.highest_id(), ..Self::default() }
    }

    /// Gives out none of the `count` ids after the ids in the log.
    pub(crate) fn skip_ids(&mut self, count: i32) {
        let last = self.highest_id.saturating_add(self.doubtful_ids).saturating_add(count);
        self.earlier_id = self.earlier_id.max(last);
    }

    /// Gives out no id up to this one.
    pub(crate) fn reserve_up_to(&mut self, id: i32) {
        self.earlier_id = self.earlier_id.max(id);
    }

    /// The highest id that a record names.
    pub(crate) fn highest_logged_id(&self) -> i32 {
        self.highest_id
    }

    /// Whether the log alone would let an id be given out again.
    pub(crate) fn has_lost_ids(&self) -> bool {
        self.earlier_id > self.highest_id
    }

    pub(crate) fn ids(&self) -> Vec<i32> {
        self.schemas.keys().copied().collect()
    }

    pub(crate) fn has_id(&self, id: i32) -> bool {
        self.schemas.contains_key(&id)
    }

    /// The id must be in use.
    pub(crate) fn schema(&self, id: i32) -> &Stored {
        &self.schemas[&id]
    }

    /// The subjects and numbers of an id's versions.
    pub(crate) fn uses(&self, id: i32) -> impl Iterator<Item = (&str, i32)> {
        let from = self.uses.range((id, String::new(), 0)..);
        from.take_while(move |it| it.0 == id).map(|it| (it.1.as_str(), it.2))
    }

    pub(crate) fn is_in_subject(&self, id: i32, subject: &str) -> bool {
        let first = self.uses.range((id, subject.to_owned(), 0)..).next();
        first.is_some_and(|it| it.0 == id && it.1 == subject)
    }

    /// The ids that refer to a version directly.
    pub(crate) fn referrers(&self, subject: &str, number: i32) -> impl Iterator<Item = i32> {
        let from = self.referrers.range((number, subject.to_owned(), 0)..);
        from.take_while(move |it| it.0 == number && it.1 == subject).map(|it| it.2)
    }

    pub(crate) fn ids_by_guid(&self, guid: u128) -> Vec<i32> {
        ids_in(&self.by_guid, guid)
    }

    pub(crate) fn ids_by_sketch(&self, sketch: u128) -> Vec<i32> {
        ids_in(&self.by_sketch, sketch)
    }

    pub(crate) fn settings(&self, kind: Kind, subject: &str) -> Option<Json> {
        Json::parse(self.settings.get(&Key::new(kind, subject))?).ok()
    }

    pub(crate) fn setting(&self, kind: Kind, subject: &str, name: &str) -> Option<Json> {
        field(&self.settings(kind, subject)?, name).cloned()
    }

    /// The subject's own setting, or else the global one.
    pub(crate) fn effective(&self, kind: Kind, subject: &str, name: &str) -> Option<Json> {
        self.setting(kind, subject, name).or_else(|| self.setting(kind, GLOBAL, name))
    }

    pub(crate) fn level(&self, subject: &str) -> String {
        let level = self.effective(Kind::Config, subject, LEVEL);
        level.as_ref().and_then(Json::as_str).unwrap_or("BACKWARD").to_owned()
    }

    /// Whether the global mode beats the modes of the subjects.
    pub(crate) fn is_mode_overridden(&self) -> bool {
        let mode = self.setting(Kind::Mode, GLOBAL, "mode");
        mode.as_ref().and_then(Json::as_str) == Some("READONLY_OVERRIDE")
    }

    pub(crate) fn mode(&self, subject: &str) -> String {
        let subject = if self.is_mode_overridden() { GLOBAL } else { subject };
        let mode = self.effective(Kind::Mode, subject, "mode");
        mode.as_ref().and_then(Json::as_str).unwrap_or("READWRITE").to_owned()
    }

    /// A mode that only another registry knows counts as read-only.
    pub(crate) fn require_writable(&self, subject: &str) -> Result<()> {
        if matches!(self.mode(subject).as_str(), "READWRITE" | "IMPORT") {
            return Ok(());
        }
        Err(Error::not_permitted(&match subject {
            GLOBAL => "The registry is in read-only mode".to_owned(),
            _ => format!("Subject {subject} is in read-only mode"),
        }))
    }

    pub(crate) fn require_room(&self) -> Result<()> {
        if self.is_incomplete {
            let message = format!(
                "The schemas need more than {} bytes of memory, so some are not loaded. Delete \
                 subjects permanently, and restart the node when the topic has been compacted.",
                2 * MAX_TABLE_BYTES
            );
            return Err(Error::new(50001, &message));
        }
        if self.bytes >= MAX_TABLE_BYTES {
            return Err(Error::too_large(&format!(
                "The registry is full: it holds {} bytes, and the limit is {MAX_TABLE_BYTES}. \
                 Delete unused subjects permanently.",
                self.bytes
            )));
        }
        Ok(())
    }

    /// Key, spelling and kind of the strays, from the key `first` on.
    pub(crate) fn strays(&self, first: Key) -> impl Iterator<Item = (&Key, &[u8], Stray)> {
        let from = self.strays.range((first, Vec::new())..);
        from.map(|((key, spelling), stray)| (key, spelling.as_slice(), *stray))
    }

    pub(crate) fn stray_versions(
        &self,
        subject: &str,
    ) -> impl Iterator<Item = (&Key, &[u8], Stray)> {
        let from = self.strays(Key::schema(subject, 0));
        from.take_while(move |(key, ..)| key.kind == Kind::Schema && key.subject == subject)
    }
}

fn position(versions: &[Version], number: i32) -> std::result::Result<usize, usize> {
    versions.binary_search_by_key(&number, |version| version.number)
}

fn ids_in(index: &SortedSet<(u128, i32)>, hash: u128) -> Vec<i32> {
    index.range((hash, 0)..=(hash, i32::MAX)).map(|it| it.1).collect()
}
