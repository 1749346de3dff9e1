//! The registry as its shell sees it.

use registry_formats::Strategy;
use registry_formats::framing::SchemaId;

use crate::access::{Access, Permissions};
use crate::api::{Call, Step};
use crate::batch::{Batch, OWN_NOOP};
use crate::http::Request;
use crate::object::Object;
use crate::parser::Parser;
use crate::record::{HIGHEST_ID, Record};
use crate::state::State;

/// Everything that the topic's records describe.
#[derive(Default)]
pub struct Table {
    pub(crate) state: State,
    pub(crate) parser: Parser,
    /// The offset after the last record.
    next_offset: i64,
    cluster_id: String,
}

/// Which records of a topic may carry a schema's id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AllowedRecords {
    /// None, because the schema is not registered under this subject.
    No {
        subject: String,
    },
    All,
    /// The records whose Protobuf message has one of these paths of indexes.
    Messages(Vec<Vec<i32>>),
}

/// The size of a [`Table`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Includes the soft-deleted ones.
    pub subjects: u64,
    /// The ids in use.
    pub schemas: u64,
    /// Records that were skipped because they are damaged or did not fit.
    pub unreadable: u64,
    /// An estimate of the table's memory.
    pub bytes: u64,
}

impl Table {
    /// An empty table. `cluster_id` is only reported to clients.
    pub fn new(cluster_id: &str) -> Self {
        Self { cluster_id: cluster_id.to_owned(), ..Self::default() }
    }

    /// Applies the log's next record, and parses no schema. A batch must be applied whole before the
    /// next call of another method.
    pub fn apply(&mut self, offset: i64, key: Option<&[u8]>, value: Option<&[u8]>) {
        self.next_offset = offset + 1;
        let removals = self.state.removals;
        self.state.apply(offset, key.unwrap_or_default(), value);
        if self.state.removals != removals {
            self.parser.clear();
        }
    }

    /// Decides a REST call. `is_current` says that everything has been applied that was committed when
    /// the request arrived. With it the result is never `CatchUp`, and without it never `Append`.
    pub fn handle(
        &mut self,
        request: &Request,
        permissions: &dyn Permissions,
        is_current: bool,
    ) -> Step {
        let Self { state, parser, cluster_id, .. } = self;
        let (access, batch) = (Access(permissions), Batch::new(state));
        Call { request, access, cluster_id, state, parser, batch }.handle(is_current)
    }

    /// Which records of a topic may carry this id, or `None` if it is unknown. Soft-deleted versions
    /// count. Later records may allow more, so catch up before rejecting anything.
    pub fn allowed(
        &mut self,
        id: SchemaId,
        topic: &str,
        is_key: bool,
        strategy: Strategy,
    ) -> Option<AllowedRecords> {
        let state = &self.state;
        let ids = match id {
            SchemaId::Id(id) => vec![id],
            SchemaId::Guid(guid) => state.ids_by_guid(u128::from_be_bytes(guid)),
        };
        let first = *ids.first().filter(|id| state.has_id(**id))?;
        let is_in = |subject: &str| ids.iter().any(|id| state.is_in_subject(*id, subject));
        if let Some(subject) = strategy.subject(topic, is_key, None) {
            return Some(if is_in(&subject) {
                AllowedRecords::All
            } else {
                AllowedRecords::No { subject }
            });
        }
        let subject_of =
            |name: &str| strategy.subject(topic, is_key, Some(name)).unwrap_or_default();
        let parsed = self.parser.get(state, first);
        let names = parsed.schema().map(|schema| schema.record_names()).unwrap_or_default();
        let registered = names.into_iter().filter(|(_, name)| is_in(&subject_of(name)));
        let messages: Vec<Vec<i32>> = registered.map(|(indexes, _)| indexes).collect();
        Some(match messages.first() {
            // The producer sees this subject, and may not be allowed to read the id's schema.
            None => AllowedRecords::No { subject: subject_of("<record name>") },
            Some(indexes) if indexes.is_empty() => AllowedRecords::All,
            Some(_) => AllowedRecords::Messages(messages),
        })
    }

    /// Forgets all records, but not the highest id: other topics may still carry the ids.
    pub fn clear(&mut self) {
        *self = Self { state: self.state.successor(), ..Self::new(&self.cluster_id) };
    }

    /// Notes that the log was read up to `end`. If its last offsets have no records, as after damaged ones
    /// were discarded, each may have had the next id. A later write accounts for earlier gaps.
    pub fn finish_loading(&mut self, end: i64) {
        if end > self.next_offset {
            self.state.skip_ids(i32::try_from(end - self.next_offset).unwrap_or(i32::MAX));
        }
    }

    /// Gives out none of the `count` ids after those in the log. Repeating it skips no further ids.
    pub fn skip_ids(&mut self, count: i32) {
        self.state.skip_ids(count);
    }

    /// Gives out no id up to this one, which is known to have been issued.
    pub fn reserve_up_to(&mut self, id: i32) {
        self.state.reserve_up_to(id);
    }

    /// The highest id that a record of the log names, or 0.
    pub fn highest_logged_id(&self) -> i32 {
        self.state.highest_logged_id()
    }

    /// The record that reserves the ids which the log has lost, if any. Every write includes it.
    pub fn reservation(&self) -> Option<Record> {
        self.state.has_lost_ids().then(|| {
            let value = Object::new().raw(HIGHEST_ID, &self.state.highest_id()).end();
            Record { key: OWN_NOOP.to_vec(), value: Some(value.into_bytes()) }
        })
    }

    /// Grows whenever an id that was allowed may no longer be.
    pub fn removals(&self) -> u64 {
        self.state.removals
    }

    /// The ids of all schemas.
    pub fn ids(&self) -> Vec<i32> {
        self.state.ids()
    }

    pub fn has_id(&self, id: i32) -> bool {
        self.state.has_id(id)
    }

    pub fn counts(&self) -> Counts {
        Counts {
            subjects: self.state.subject_count() as u64,
            schemas: self.state.schema_count() as u64,
            unreadable: self.state.unreadable,
            bytes: self.state.bytes as u64,
        }
    }
}
