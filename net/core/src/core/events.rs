//! What the node has seen happen, for the section `events` of DescribeFacts.
//!
//! Each kind of event has a ring of its own, so that a group that rebalances all the time does not evict a
//! failover. All cores share one lock, which is on no path of records: only changes of metadata, rebalances
//! and DescribeFacts take it, and none of them waits or does I/O while it holds it.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use lean::SortedMap;
use replication::image::{ConfigResource, ResourceKind};
use wire::msg::describe_facts::EventFacts;

/// The newest events of a node.
#[derive(Debug, Default)]
pub struct Events(Mutex<Rings>);

#[derive(Debug, Default)]
struct Rings {
    /// The number of events so far, which orders the events of different rings.
    recorded: u64,
    /// By kind, and by whether the events are restricted.
    by_kind: SortedMap<(&'static str, bool), VecDeque<(u64, Event)>>,
}

/// Something that happened. The fields are those of [`EventFacts`].
#[derive(Clone, Debug, Default)]
pub struct Event {
    pub time_ms: i64,
    pub metadata_offset: Option<i64>,
    pub kind: &'static str,
    pub is_warning: bool,
    /// The event concerns principals, users or ACLs, so it needs ALTER on the cluster.
    pub is_restricted: bool,
    /// The text may name only this topic and this group, because ACLs are checked for these.
    pub topic: Option<String>,
    pub group: Option<String>,
    pub text: String,
}

impl Event {
    pub fn new(kind: &'static str, text: String) -> Self {
        Self { kind, text, ..Self::default() }
    }

    /// An event about the settings of a resource. `text` gets the words for the resource.
    pub fn of_settings(resource: &ConfigResource, text: impl FnOnce(&str) -> String) -> Self {
        let (kind, name) = (resource.kind, &*resource.name);
        let words = match kind {
            ResourceKind::Topic => format!("topic {name}"),
            ResourceKind::Group => format!("group {name}"),
            ResourceKind::Broker if name.is_empty() => "the cluster".to_owned(),
            ResourceKind::Broker => format!("broker {name}"),
            ResourceKind::ClientMetrics => "a subscription to client metrics".to_owned(),
            ResourceKind::Other(code) => format!("a resource of type {code}"),
        };
        Self {
            topic: (kind == ResourceKind::Topic).then(|| name.to_owned()),
            group: (kind == ResourceKind::Group).then(|| name.to_owned()),
            ..Self::new("config", text(&words))
        }
    }
}

impl From<Event> for EventFacts {
    fn from(event: Event) -> Self {
        Self {
            time_ms: event.time_ms,
            metadata_offset: event.metadata_offset.unwrap_or(-1),
            kind: event.kind.to_owned(),
            is_warning: event.is_warning,
            topic: event.topic,
            group: event.group,
            text: event.text,
        }
    }
}

impl Events {
    /// Adds an event, and evicts the oldest of its kind if the ring is full. An event with too long a
    /// name is dropped, because ACLs could not be checked for a truncated one.
    pub fn record(&self, time_ms: i64, event: Event) {
        if event.topic.iter().chain(&event.group).any(|name| name.len() > NAME_BYTES_MAX) {
            return;
        }
        let text = event.text[..event.text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        let mut rings = self.lock();
        rings.recorded += 1;
        let number = rings.recorded;
        let ring = rings.by_kind.entry((event.kind, event.is_restricted)).or_default();
        if ring.len() == RING_EVENTS {
            ring.pop_front();
        }
        ring.push_back((number, Event { time_ms, text, ..event }));
    }

    /// All events that are kept, the oldest first.
    pub fn all(&self) -> Vec<Event> {
        let mut all: Vec<_> = self.lock().by_kind.values().flatten().cloned().collect();
        all.sort_by_key(|(number, _)| *number);
        all.into_iter().map(|(_, event)| event).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Rings> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The events that one ring keeps.
const RING_EVENTS: usize = 200;
const TEXT_BYTES_MAX: usize = 600;
/// The longest name of a group for which anything is kept. Topics have shorter names.
pub(super) const NAME_BYTES_MAX: usize = 255;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_evicts_only_its_own_kind() {
        let events = Events::default();
        events.record(0, Event::new("node", "€".repeat(1000)));
        (1..=1000).for_each(|at| events.record(at, Event::new("rebalance", String::new())));
        let group = Some("g".repeat(NAME_BYTES_MAX + 1));
        events.record(2000, Event { group, ..Event::new("config", String::new()) });
        let all = events.all();
        assert_eq!((all.len(), all[0].text.len()), (1 + RING_EVENTS, TEXT_BYTES_MAX));
        assert_eq!((all[1].time_ms, all[RING_EVENTS].time_ms), (801, 1000));
    }
}
