//! Describes a change of the metadata as a few events, however many partitions it affects.

use std::sync::Arc;

use engine::ids::BrokerId;
use lean::{SortedMap, SortedSet};
use net_core::core::events::Event;
use replication::image::{
    Broker, ConfigChange, ConfigMap, Delta, Image, Partition, PartitionChange, ResourceKind, Topic,
};

/// The events between two images. `controller` is the active controller, if it is known.
pub(super) fn between(
    before: &Image,
    after: &Image,
    delta: &Delta,
    controller: Option<BrokerId>,
) -> Vec<Event> {
    let (mut events, epoch) = (Vec::new(), after.provenance().epoch);
    if before.provenance().epoch != epoch {
        let node = controller.map_or_else(|| "a node".to_owned(), |id| format!("node {id}"));
        let text = format!("{node} became the active controller in epoch {epoch}");
        events.push(Event::new("controller", text));
    }
    controllers(before, after, &mut events);
    for &id in &delta.brokers_changed {
        let (old, new) = (before.brokers().get(id), after.brokers().get(id));
        events.extend(broker(id, old.map(|it| &**it), new.map(|it| &**it)));
    }
    topics(&delta.topics_deleted, "deleted", &mut events);
    topics(&delta.topics_created, "created", &mut events);
    partitions(&delta.partitions_changed, &mut events);
    configs(before, after, &delta.configs_changed, &mut events);
    security(before, after, delta, &mut events);
    let metadata_offset = Some(after.provenance().end.0);
    events.into_iter().map(|event| Event { metadata_offset, ..event }).collect()
}

fn controllers(before: &Image, after: &Image, events: &mut Vec<Event>) {
    for node in after.controllers().iter() {
        if before.controllers().get(node.id).is_none_or(|old| old.incarnation != node.incarnation) {
            events.push(Event::new("node", format!("controller {} registered", node.id)));
        }
    }
    for node in before.controllers().iter().filter(|it| after.controllers().get(it.id).is_none()) {
        events.push(Event::new("node", format!("controller {} was unregistered", node.id)));
    }
}

fn broker(id: BrokerId, old: Option<&Broker>, new: Option<&Broker>) -> Option<Event> {
    let (what, is_warning) = match (old, new) {
        (_, None) => ("was unregistered", false),
        (None, Some(new)) if new.fenced => ("registered", false),
        (None, Some(_)) => ("registered, and is active", false),
        (Some(old), Some(new)) => match (old.epoch != new.epoch, old.fenced, new.fenced) {
            (true, _, true) => ("registered again", false),
            (true, _, false) => ("registered again, and is active", false),
            (_, false, true) if old.in_controlled_shutdown => ("has shut down", true),
            (_, false, true) => ("was fenced", true),
            (_, true, false) => ("is active", false),
            _ if new.in_controlled_shutdown && !old.in_controlled_shutdown => {
                ("began a controlled shutdown", false)
            }
            _ if new.directories.len() < old.directories.len() => ("lost a log directory", true),
            _ => return None,
        },
    };
    Some(Event { is_warning, ..Event::new("node", format!("broker {id} {what}")) })
}

fn topics(topics: &[Arc<Topic>], what: &str, events: &mut Vec<Event>) {
    if topics.len() > SINGLE_EVENTS_MAX {
        return events.push(Event::new("topic", format!("{} topics were {what}", topics.len())));
    }
    events.extend(topics.iter().map(|topic| {
        let text = format!("topic {} was {what}", topic.name);
        Event { topic: Some(topic.name.to_string()), ..Event::new("topic", text) }
    }));
}

/// What can happen to a partition, in the order of the events.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Happened {
    Added,
    ReassignmentBegan,
    IsrShrank,
    LostLeader,
    NewLeader,
    IsrExpanded,
    ReassignmentEnded,
}

/// The partitions to which the same has happened.
struct Tally<'a> {
    first: &'a PartitionChange,
    count: usize,
    is_one_topic: bool,
    brokers: SortedSet<BrokerId>,
}

fn partitions(changes: &[PartitionChange], events: &mut Vec<Event>) {
    let mut tallies = SortedMap::new();
    for change in changes {
        compare(change.old.as_deref(), &change.new, |happened, brokers| {
            let tally = tallies.entry(happened).or_insert_with(|| Tally {
                first: change,
                count: 0,
                is_one_topic: true,
                brokers: SortedSet::new(),
            });
            tally.count += 1;
            tally.is_one_topic &= tally.first.topic.id == change.topic.id;
            tally.brokers.extend(brokers.iter().copied());
        });
    }
    events.extend(tallies.iter().map(|(happened, tally)| describe(*happened, tally)));
}

/// Calls `note` for each thing that has happened to a partition, with the brokers that it concerns.
fn compare(old: Option<&Partition>, new: &Partition, mut note: impl FnMut(Happened, &[BrokerId])) {
    let Some(old) = old else { return note(Happened::Added, &[]) };
    match new.leader {
        leader if leader == old.leader => {}
        Some(leader) => note(Happened::NewLeader, &[leader]),
        None => note(Happened::LostLeader, &[]),
    }
    // A replica that a reassignment has removed is not missing.
    let has_left = |id: &BrokerId| !new.isr.contains(id) && new.replicas.contains(id);
    let left: Vec<_> = old.isr.iter().copied().filter(has_left).collect();
    let joined: Vec<_> = new.isr.iter().copied().filter(|id| !old.isr.contains(id)).collect();
    for (happened, brokers) in [(Happened::IsrShrank, left), (Happened::IsrExpanded, joined)] {
        if !brokers.is_empty() {
            note(happened, &brokers);
        }
    }
    let is_moving = |it: &Partition| !(it.adding.is_empty() && it.removing.is_empty());
    match (is_moving(old), is_moving(new)) {
        (false, true) => note(Happened::ReassignmentBegan, &[]),
        (true, false) => note(Happened::ReassignmentEnded, &[]),
        (false, false) if old.replicas != new.replicas => note(Happened::ReassignmentEnded, &[]),
        _ => {}
    }
}

fn describe(happened: Happened, tally: &Tally<'_>) -> Event {
    let name = &tally.first.topic.name;
    let partitions = match tally.count {
        1 => format!("partition {} of {name}", tally.first.partition.0),
        count if tally.is_one_topic => format!("{count} partitions of {name}"),
        count => format!("{count} partitions"),
    };
    let noun = if tally.brokers.len() == 1 { "broker" } else { "brokers" };
    let brokers = format!("{noun} {}", listed(&tally.brokers));
    let (kind, text) = match happened {
        Happened::Added => ("topic", format!("added {partitions}")),
        Happened::ReassignmentBegan => {
            ("reassignment", format!("the reassignment of {partitions} began"))
        }
        Happened::IsrShrank => ("isr", format!("{brokers} left the ISR of {partitions}")),
        Happened::LostLeader => ("leader", format!("no leader for {partitions}")),
        Happened::NewLeader => ("leader", format!("{brokers} became the leader of {partitions}")),
        Happened::IsrExpanded => ("isr", format!("{brokers} joined the ISR of {partitions}")),
        Happened::ReassignmentEnded => {
            ("reassignment", format!("the reassignment of {partitions} ended"))
        }
    };
    Event {
        is_warning: matches!(happened, Happened::IsrShrank | Happened::LostLeader),
        topic: tally.is_one_topic.then(|| name.to_string()),
        ..Event::new(kind, text)
    }
}

/// Names only the keys: a value may be a secret, and even others need DESCRIBE_CONFIGS.
fn configs(before: &Image, after: &Image, changes: &[ConfigChange], events: &mut Vec<Event>) {
    let is_shown = |change: &&ConfigChange| {
        let name = &*change.resource.name;
        let id = |image: &Image| image.topics().named(name).map(|topic| topic.id);
        match change.resource.kind {
            // The settings of a created or deleted topic belong to that event.
            ResourceKind::Topic => id(before) == id(after),
            // The controller keeps its notes as the configs of brokers with negative ids.
            ResourceKind::Broker => !name.starts_with('-'),
            _ => true,
        }
    };
    let shown: Vec<_> = changes.iter().filter(is_shown).collect();
    if shown.len() > SINGLE_EVENTS_MAX {
        let text = format!("the settings of {} resources changed", shown.len());
        return events.push(Event::new("config", text));
    }
    let none = ConfigMap::new();
    for ConfigChange { resource, old, new } in shown {
        let (old, new) = (old.as_deref().unwrap_or(&none), new.as_deref().unwrap_or(&none));
        let keys = old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key));
        let keys = listed(&keys.collect::<SortedSet<_>>());
        events.push(Event::of_settings(resource, |of| format!("settings of {of} changed: {keys}")));
    }
}

fn security(before: &Image, after: &Image, delta: &Delta, events: &mut Vec<Event>) {
    let mut add = |text| events.push(Event { is_restricted: true, ..Event::new("security", text) });
    if delta.quotas_changed {
        add("client quotas changed".to_owned());
    }
    if !delta.security_changed {
        return;
    }
    if before.acls() != after.acls() {
        let (old, new) = (before.acls().len(), after.acls().len());
        add(format!("ACLs changed: there were {old}, and now there are {new}"));
    }
    let (old, new) = (before.scram(), after.scram());
    if std::ptr::eq(old, new) {
        return;
    }
    let set = new.iter().filter(|(mechanism, user, it)| old.get(*mechanism, user) != Some(*it));
    let set: SortedSet<_> = set.map(|(_, user, _)| user).collect();
    let deleted = old.iter().filter(|(mechanism, user, _)| new.get(*mechanism, user).is_none());
    let deleted: SortedSet<_> = deleted.map(|(_, user, _)| user).collect();
    for (what, users) in [("set", set), ("deleted", deleted)] {
        if !users.is_empty() {
            add(format!("SCRAM credentials were {what} for {}", listed(&users)));
        }
    }
}

/// The first items, and the number of the other items.
fn listed<T: ToString>(items: &SortedSet<T>) -> String {
    let first: Vec<_> = items.iter().take(LISTED_MAX).map(T::to_string).collect();
    match items.len() - first.len() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// More topics or resources than this in one change become one event without names.
const SINGLE_EVENTS_MAX: usize = 10;
const LISTED_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use replication::image::delta;
    use wire::primitives::Uuid;
    use wire::record::metadata::{PartitionRecord, TopicRecord};

    use super::*;

    /// Topics of 500 partitions on brokers 1 and 2, led by the first of `isr`.
    fn image(topics: u8, isr: &[i32]) -> Image {
        let mut image = Image::default();
        for id in 10..10 + topics {
            let topic_id = Uuid([id; 16]);
            image.replay(&TopicRecord { name: format!("t{id}"), topic_id }.into()).expect("new");
            for partition_id in 0..500 {
                let partition = PartitionRecord {
                    partition_id,
                    topic_id,
                    replicas: vec![1, 2],
                    isr: isr.to_vec(),
                    directories: vec![Uuid::ONE; 2],
                    leader: isr[0],
                    ..PartitionRecord::default()
                };
                image.replay(&partition.into()).expect("a new partition");
            }
        }
        image
    }

    fn events(before: &Image, after: &Image) -> Vec<(String, bool, Option<String>)> {
        let events = between(before, after, &delta(before, after), None);
        events.into_iter().map(|it| (it.text, it.is_warning, it.topic)).collect()
    }

    #[test]
    fn a_change_of_many_topics_is_a_few_events_that_name_none() {
        let before = image(20, &[1, 2]);
        let created = [("20 topics were created".to_owned(), false, None)];
        assert_eq!(events(&Image::default(), &before), created);
        let failover = [
            ("broker 1 left the ISR of 10000 partitions".to_owned(), true, None),
            ("broker 2 became the leader of 10000 partitions".to_owned(), false, None),
        ];
        assert_eq!(events(&before, &image(20, &[2])), failover);
    }

    #[test]
    fn an_event_that_names_a_topic_is_marked_with_it() {
        let text = "broker 1 joined the ISR of 500 partitions of t10".to_owned();
        let expected = [(text, false, Some("t10".to_owned()))];
        assert_eq!(events(&image(1, &[2]), &image(1, &[2, 1])), expected);
    }
}
