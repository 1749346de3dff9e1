//! Whether a broker would treat records and clients as the other brokers do.
//!
//! A broker lists its static defaults in its registration, beside its listeners, so every node can compare
//! them. Kafka's brokers list none, and only their listeners are compared.
//!
//! A *newcomer* is a broker that awaits its share. One that differs from all other brokers is *barred*: it
//! gets no replicas. The others differ during every rolling change of a setting, so they are never barred.
//! Instead none of them deletes a record that another would keep: see [`Agreement::held_back`].

use std::cmp::Reverse;
use std::sync::Arc;

use config::Config;
use engine::ids::BrokerId;
use lean::{SortedMap, SortedSet};

use super::notes::Note;
use super::{Controller, Decision};
use crate::features::DEFAULTS_PREFIX;
use crate::image::{Broker, ConfigMap, ConfigResource, Endpoint, Image, LevelRange};

/// The features in the registration of a broker or a controller.
pub(super) type Features = SortedMap<Arc<str>, LevelRange>;

/// The settings of all registered brokers.
#[derive(Debug)]
pub struct Agreement {
    brokers: Vec<Settings>,
}

/// A setting in which a broker differs from another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// A broker key, [`LISTENERS`] or [`LOST_LISTENER`].
    pub key: &'static str,
    /// The broker's own value; empty for a listener that it lacks.
    pub value: String,
    pub other: BrokerId,
    /// The value of `other`. A listener is written as `NAME:PROTOCOL`.
    pub other_value: String,
}

#[derive(Debug)]
struct Settings {
    broker: Arc<Broker>,
    is_newcomer: bool,
    lost_listeners: Vec<String>,
    /// One for each of [`KEYS`]; `None` if it is not known.
    values: Vec<Option<Value>>,
}

#[derive(Debug)]
struct Value {
    text: String,
    /// An operator has set the value in the metadata, so it is no accident of one node's start.
    is_dynamic: bool,
}

/// Which of two values keeps more records.
#[derive(Clone, Copy)]
enum Keeps {
    /// The higher number, or −1 for no limit.
    Higher,
    /// The policies that both have.
    Common,
    /// The key deletes no records, or cannot change while a broker runs.
    Neither,
}

/// The entry for the features of a registration that lists these static defaults. Every controller stores
/// it, also Kafka's, and a registration by another release drops it.
#[must_use]
pub fn listed_defaults(config: &Config) -> (String, LevelRange) {
    let (of_topics, of_broker) =
        (config.describe_topic(&ConfigMap::new()), config.describe_broker());
    let listed = KEYS.iter().filter_map(|(key, topic_key, _)| {
        // A topic's value includes the broker keys of coarser units, such as `log.retention.hours`.
        let found = match topic_key {
            Some(name) => of_topics.iter().find(|it| it.name == *name),
            None => of_broker.iter().find(|it| it.name == *key),
        };
        Some(format!("{key}={}", found?.value.as_ref()?))
    });
    let name = format!("{DEFAULTS_PREFIX}{}", listed.collect::<Vec<_>>().join(";"));
    (name, LevelRange { min: 0, max: 0 })
}

/// A static default in the features of a registration, if the node has listed it.
pub(super) fn listed<'a>(features: &'a Features, key: &str) -> Option<&'a str> {
    let all = features.keys().find_map(|name| name.strip_prefix(DEFAULTS_PREFIX))?;
    all.split(';').find_map(|it| it.strip_prefix(key)?.strip_prefix('='))
}

/// Whether a broker is a newcomer that differs from the other brokers.
#[must_use]
pub fn is_barred(image: &Image, id: BrokerId) -> bool {
    Note::AwaitsShare(id).is_set(image) && Agreement::of(image).is_barred(id)
}

/// Whether a broker is neither cordoned nor barred. It may be down.
#[must_use]
pub fn accepts_replicas(image: &Image, id: BrokerId) -> bool {
    !image.is_cordoned(id) && !is_barred(image, id)
}

/// Why a broker is barred and what to do about it, if it is.
#[must_use]
pub fn why_barred(image: &Image, id: BrokerId) -> Option<String> {
    let all = is_barred(image, id).then(|| Agreement::of(image).differences(id))?;
    let each = all.iter().map(|it| in_words(it.key, &it.value, it.other.0, &it.other_value));
    Some(format!(
        "broker {id} gets no replicas, because it {}. Restart it with the settings of the other \
         brokers; see odradek status",
        each.collect::<Vec<_>>().join("; and it ")
    ))
}

/// Completes "broker 2 …" for the fields of a [`Difference`].
#[must_use]
pub fn in_words(key: &str, value: &str, other: i32, other_value: &str) -> String {
    match (key, value) {
        (LOST_LISTENER, _) => {
            format!("no longer has the listener {other_value}, which broker {other} has")
        }
        (LISTENERS, "") => format!("lacks the listener {other_value}, which broker {other} has"),
        (LISTENERS, _) => {
            format!("has the listener {value}, where broker {other} has {other_value}")
        }
        _ => format!("has {key}={value}, where broker {other} has {other_value}"),
    }
}

/// Whether `other` would delete records that `value` keeps.
#[must_use]
pub fn keeps_more(key: &str, value: &str, other: &str) -> bool {
    KEYS.iter().any(|(name, _, keeps)| *name == key && keeps.more(other.to_owned(), value) != other)
}

impl Agreement {
    #[must_use]
    pub fn of(image: &Image) -> Self {
        Self { brokers: image.brokers().iter().map(|it| Settings::of(image, it)).collect() }
    }

    /// Whether a broker is a newcomer that differs from the other brokers.
    #[must_use]
    pub fn is_barred(&self, id: BrokerId) -> bool {
        self.get(id).is_some_and(|it| it.is_newcomer) && !self.differences(id).is_empty()
    }

    /// In what a broker differs from the brokers that are no newcomers.
    #[must_use]
    pub fn differences(&self, id: BrokerId) -> Vec<Difference> {
        let Some(own) = self.get(id) else { return Vec::new() };
        let of_keys = (0..KEYS.len()).filter_map(|at| self.difference(own, at));
        let mut differences: Vec<_> = of_keys.collect();
        differences.extend(own.lost_listeners.iter().filter_map(|name| {
            let mut all = self.brokers.iter().map(|it| &it.broker);
            let (other, listener) = all.find_map(|it| Some((it.id, named(it, name)?)))?;
            let other_value = with_protocol(listener);
            Some(Difference { key: LOST_LISTENER, value: String::new(), other, other_value })
        }));
        let Some(first) = self.others(id).next() else { return differences };
        for listener in &first.broker.endpoints {
            let is_lost = own.lost_listeners.iter().any(|it| **it == *listener.name);
            if !is_lost && !own.has(listener) && self.others(id).all(|it| it.has(listener)) {
                differences.push(Difference {
                    key: LISTENERS,
                    value: named(&own.broker, &listener.name)
                        .map(with_protocol)
                        .unwrap_or_default(),
                    other: first.broker.id,
                    other_value: with_protocol(listener),
                });
            }
        }
        differences
    }

    /// The values that a broker applies instead of its static defaults, because other brokers keep more
    /// records. Its own default is no proof that the cluster wants them deleted: it may have been started
    /// without its settings.
    #[must_use]
    pub fn held_back(&self, id: BrokerId) -> ConfigMap {
        let held = KEYS.iter().enumerate().filter_map(|(at, (key, _, keeps))| {
            let own = self.get(id)?.fixed(at)?;
            let others = self.others(id).filter_map(|it| it.fixed(at));
            let most = others.fold(own.to_owned(), |most, other| keeps.more(most, other));
            (most != own).then(|| ((*key).to_owned(), most))
        });
        held.collect()
    }

    fn get(&self, id: BrokerId) -> Option<&Settings> {
        self.brokers.iter().find(|it| it.broker.id == id)
    }

    fn others(&self, id: BrokerId) -> impl Iterator<Item = &Settings> {
        self.brokers.iter().filter(move |it| !it.is_newcomer && it.broker.id != id)
    }

    /// Compares a value with the most common one. A newcomer may have that of any other broker, so that
    /// it can join during a rolling change.
    fn difference(&self, own: &Settings, at: usize) -> Option<Difference> {
        let value = own.fixed(at)?;
        let mut holders: SortedMap<&str, (usize, Reverse<BrokerId>)> = SortedMap::new();
        for it in self.brokers.iter().filter(|it| !it.is_newcomer) {
            if let Some(theirs) = &it.values[at] {
                holders.entry(&theirs.text).or_insert((0, Reverse(it.broker.id))).0 += 1;
            }
        }
        let (common, (_, Reverse(other))) = holders.iter().max_by_key(|it| *it.1)?;
        let agrees = *common == value || own.is_newcomer && holders.contains_key(value);
        (!agrees).then(|| Difference {
            key: KEYS[at].0,
            value: value.to_owned(),
            other: *other,
            other_value: (*common).to_owned(),
        })
    }
}

impl Settings {
    fn of(image: &Image, broker: &Arc<Broker>) -> Self {
        let layers = [ConfigResource::broker(broker.id), ConfigResource::cluster_default()];
        let layers = layers.map(|resource| image.configs().get(&resource));
        let values = KEYS.iter().map(|(key, ..)| {
            let dynamic = layers.iter().flatten().find_map(|it| it.get(*key)).map(String::as_str);
            let fixed = || listed(&broker.features, key);
            Some(Value { text: normalized(dynamic.or_else(fixed)?), is_dynamic: dynamic.is_some() })
        });
        let is_newcomer = Note::AwaitsShare(broker.id).is_set(image);
        // A controller of Kafka leaves the note when a listener returns.
        let lost = noted_listeners(image, broker.id).filter(|name| named(broker, name).is_none());
        let lost_listeners = lost.map(str::to_owned).collect();
        Self { broker: Arc::clone(broker), is_newcomer, lost_listeners, values: values.collect() }
    }

    /// The static value of a key, if that is in effect.
    fn fixed(&self, at: usize) -> Option<&str> {
        self.values[at].as_ref().filter(|it| !it.is_dynamic).map(|it| it.text.as_str())
    }

    fn has(&self, listener: &Endpoint) -> bool {
        let mut own = self.broker.endpoints.iter();
        own.any(|it| it.name == listener.name && it.security_protocol == listener.security_protocol)
    }
}

impl Keeps {
    fn more(self, one: String, other: &str) -> String {
        let limit = |text: &str| text.parse::<i64>().ok().map(i64::cast_unsigned);
        match self {
            // As an unsigned number, −1 is the highest.
            Self::Higher if limit(other) > limit(&one) => other.to_owned(),
            Self::Common => {
                let common =
                    one.split(',').filter(|policy| other.split(',').any(|it| it == *policy));
                common.collect::<Vec<_>>().join(",")
            }
            Self::Higher | Self::Neither => one,
        }
    }
}

impl Controller {
    /// Updates every [`Note::LostListeners`] after a registration has replaced `before`. The registrations alone
    /// do not tell a lost listener from a new one that a rolling restart has yet to bring.
    pub(super) fn note_lost_listeners(&mut self, before: Option<&Broker>) -> Decision<()> {
        let image = &self.image;
        let records = image.brokers().iter().filter_map(|broker| {
            let had = before.iter().filter(|it| it.id == broker.id).flat_map(|it| &it.endpoints);
            let had = had.map(|it| &*it.name).chain(noted_listeners(image, broker.id));
            let lost = had.filter(|name| {
                named(broker, name).is_none()
                    && image.brokers().iter().any(|it| named(it, name).is_some())
            });
            let lost = Vec::from_iter(lost.collect::<SortedSet<_>>()).join(",");
            Note::LostListeners(broker.id).record(image, (!lost.is_empty()).then_some(&*lost))
        });
        let records = records.collect();
        self.decide(records, ())
    }

    /// Warns of a broker that has just registered and is barred. A member that `has_new_disks` is a new
    /// machine under an old id, so it counts as a newcomer if it differs.
    pub(super) fn compare_settings(&mut self, id: BrokerId, has_new_disks: bool) -> Decision<()> {
        let differs = || {
            let mut agreement = Agreement::of(&self.image);
            let own = agreement.brokers.iter_mut().filter(|it| it.broker.id == id);
            own.for_each(|it| it.is_newcomer = true);
            agreement.is_barred(id)
        };
        let decision = match has_new_disks && Note::Member(id).is_set(&self.image) && differs() {
            true => self.set_note(Note::AwaitsShare(id), true),
            false => Decision::unchanged(()),
        };
        if let Some(why) = why_barred(&self.image, id) {
            tracing::warn!("{why}");
        }
        decision
    }
}

/// One text for all that mean the same: any negative limit is none, and a list has no order.
fn normalized(text: &str) -> String {
    match text.trim().parse::<i64>() {
        Ok(number) => number.max(-1).to_string(),
        Err(_) => {
            let parts: SortedSet<_> = text.split(',').map(str::trim).collect();
            parts.into_iter().collect::<Vec<_>>().join(",")
        }
    }
}

fn noted_listeners(image: &Image, id: BrokerId) -> impl Iterator<Item = &str> {
    Note::LostListeners(id).value(image).into_iter().flat_map(|names| names.split(','))
}

fn named<'a>(broker: &'a Broker, name: &str) -> Option<&'a Endpoint> {
    broker.endpoints.iter().find(|it| *it.name == *name)
}

fn with_protocol(listener: &Endpoint) -> String {
    let names = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
    let protocol = usize::try_from(listener.security_protocol).ok().and_then(|id| names.get(id));
    format!("{}:{}", listener.name, protocol.unwrap_or(&"?"))
}

/// The key of a [`Difference`] in the listeners.
pub const LISTENERS: &str = "listeners";
/// The same for a listener that the broker has advertised before, so that clients may depend on it.
pub const LOST_LISTENER: &str = "advertised.listeners";

pub(super) const AUTHORIZER: &str = "authorizer.class.name";
pub(super) const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

/// The broker keys that decide which records are accepted, how long they stay and who gets them, each with its topic key.
const KEYS: [(&str, Option<&str>, Keeps); 15] = [
    ("log.cleanup.policy", Some("cleanup.policy"), Keeps::Common),
    ("log.retention.ms", Some("retention.ms"), Keeps::Higher),
    ("log.retention.bytes", Some("retention.bytes"), Keeps::Higher),
    ("log.cleaner.delete.retention.ms", Some("delete.retention.ms"), Keeps::Higher),
    ("log.cleaner.min.compaction.lag.ms", Some("min.compaction.lag.ms"), Keeps::Higher),
    ("message.max.bytes", Some("max.message.bytes"), Keeps::Neither),
    ("max.decompressed.message.bytes", Some("max.decompressed.message.bytes"), Keeps::Neither),
    ("log.message.timestamp.type", Some("message.timestamp.type"), Keeps::Neither),
    (
        "log.message.timestamp.before.max.ms",
        Some("message.timestamp.before.max.ms"),
        Keeps::Neither,
    ),
    ("log.message.timestamp.after.max.ms", Some("message.timestamp.after.max.ms"), Keeps::Neither),
    ("min.insync.replicas", Some("min.insync.replicas"), Keeps::Neither),
    ("odradek.durability", Some("odradek.durability"), Keeps::Neither),
    ("offsets.retention.minutes", None, Keeps::Neither),
    (AUTHORIZER, None, Keeps::Neither),
    (ALLOW_EVERYONE, None, Keeps::Neither),
];
