//! The key table: one row for every config key.
//!
//! To add a key, add a row to the matching table and run `UPDATE_DOCS=1 cargo test -p
//! odradek-config docs`. No other code needs to change. A row looks like this:
//!
//! ```text
//! "kafka.name" rust_field: Column = default, what may be set, who may set it, "What it does.";
//! ```
//!
//! | table | rows become | |
//! |---|---|---|
//! | [`topic::TOPIC`] | fields of [`TopicConfig`] | set on a topic |
//! | [`topic::UNLISTED`] | nothing | set on a topic, and described only there |
//! | [`broker::BROKER`] | fields of [`Settings`] | set on a broker, read by its code |
//! | [`defaults::DEFAULTS`] | nothing | set on a broker, read through the topic keys that name them as synonyms |
//! | [`tls::TLS`] | nothing | set on a broker or on one listener, read by the module `tls` |
//! | [`inert::INERT`] | nothing | set on a broker in Kafka, without effect here |
//! | [`group::CONSUMER`] | fields of [`GroupConfig`] | set on a group |
//! | [`group::INERT`] | nothing | set on a group in Kafka, without effect here |
//! | [`share`], [`streams`] | fields of a struct for the broker and of one for a group | set on a broker, or on such a group |
//! | [`tier`] | fields of [`TierSettings`] | set on a broker, read by the module `tier` |
//! | [`group::SUBSCRIPTION`] | nothing | set on a telemetry subscription |
//! | [`foreign`] | rules | keys of Kafka's that Odradek does not have, and why |
//!
//! Columns are the types in the module `value`. The words after the default are `const` methods of
//! [`Key`].

pub mod broker;
pub(crate) mod cordon;
pub mod defaults;
pub mod foreign;
pub mod group;
mod index;
pub mod inert;
pub mod share;
pub mod streams;
pub mod tier;
pub mod tls;
pub mod topic;
mod units;

pub use broker::Settings;
pub use group::GroupConfig;
pub use share::{ShareBrokerConfig, ShareGroupConfig};
pub use streams::{StreamsBrokerConfig, StreamsGroupConfig};
pub use tier::TierSettings;
pub use topic::TopicConfig;

use crate::table::{Key, KeySupport, Scope};

/// Defines a table of keys and, if a struct name is given, a struct that holds their values. The struct may
/// have one more field, which its owner derives from other keys.
macro_rules! keys {
    (
        $(#[$table_doc:meta])* table $TABLE:ident;
        $(#[$struct_doc:meta])* struct $Struct:ident
            $({ $(#[$derived_doc:meta])* $derived:ident: $Derived:ty })?;
        $( $group:literal { $(
            $name:literal $field:ident: $column:ident $(= $default:literal)?
                $(, $word:ident $(($($arg:expr),* $(,)?))?)*, $doc:literal;
        )+ } )+
    ) => {
        $crate::keys::keys! {
            $(#[$table_doc])* table $TABLE;
            $( $group { $(
                $name: $column $(= $default)? $(, $word $(($($arg),*))?)*, $doc;
            )+ } )+
        }

        $(#[$struct_doc])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $Struct { $( $(
            #[doc = concat!("`", $name, "`: ", $doc)]
            pub $field: $crate::value::rust_type!($column),
        )+ )+ $( $(#[$derived_doc])* pub $derived: $Derived, )? }

        impl $Struct {
            /// Builds the struct from the value of each row.
            pub(crate) fn read(
                mut value: impl FnMut(&'static $crate::table::Key) -> $crate::value::Value,
            ) -> Self {
                Self::read_rows(&mut value)
            }

            /// Not generic, because it has code for each of up to hundreds of fields.
            fn read_rows(
                value: &mut dyn FnMut(&'static $crate::table::Key) -> $crate::value::Value,
            ) -> Self {
                // Struct fields are evaluated in the order written, which is the order of the rows.
                let mut values = $TABLE.iter().map(value);
                Self { $( $(
                    $field: $crate::value::read_next::<$crate::keys::columns::$column>(&mut values),
                )+ )+ $( $derived: Default::default(), )? }
            }
        }
    };
    (
        $(#[$table_doc:meta])* table $TABLE:ident;
        $( $group:literal { $(
            $name:literal: $column:ident $(= $default:literal)?
                $(, $word:ident $(($($arg:expr),* $(,)?))?)*, $doc:literal;
        )+ } )+
    ) => {
        $(#[$table_doc])*
        pub const $TABLE: &[$crate::table::Key] = &[ $( $(
            $crate::keys::column!($column, $name)
                .described($group, $doc)
                $(.default($crate::keys::default!($column, $default)))?
                $(.$word($($($arg),*)?))*,
        )+ )+ ];
    };
}
use keys;

/// Maps a column type to Kafka's config type and a unit.
macro_rules! column {
    (Bool, $name:expr) => { $crate::keys::column!(@ Bool, None, $name) };
    (Int, $name:expr) => { $crate::keys::column!(@ Int, None, $name) };
    (Count, $name:expr) => { $crate::keys::column!(@ Int, None, $name) };
    (Short, $name:expr) => { $crate::keys::column!(@ Short, None, $name) };
    (Long, $name:expr) => { $crate::keys::column!(@ Long, None, $name) };
    (Double, $name:expr) => { $crate::keys::column!(@ Double, None, $name) };
    (Bytes, $name:expr) => { $crate::keys::column!(@ Long, Bytes, $name) };
    (LimitBytes, $name:expr) => { $crate::keys::column!(@ Long, Bytes, $name) };
    (IntBytes, $name:expr) => { $crate::keys::column!(@ Int, Bytes, $name) };
    (Millis, $name:expr) => { $crate::keys::column!(@ Long, Millis, $name) };
    (LimitMillis, $name:expr) => { $crate::keys::column!(@ Long, Millis, $name) };
    (IntMillis, $name:expr) => { $crate::keys::column!(@ Int, Millis, $name) };
    (List, $name:expr) => { $crate::keys::column!(@ List, None, $name) };
    (CleanupPolicy, $name:expr) => { $crate::keys::column!(@ List, None, $name) };
    (Password, $name:expr) => { $crate::keys::column!(@ Password, None, $name) };
    (@ $kind:ident, $unit:ident, $name:expr) => {
        $crate::table::Key::new($name, $crate::kind::Kind::$kind, $crate::table::Unit::$unit)
    };
    ($text:ident, $name:expr) => { $crate::keys::column!(@ String, None, $name) };
}
use column;

/// Wraps a row's default in the variant that matches its column type.
macro_rules! default {
    (Bool, $value:literal) => {
        $crate::table::DefaultValue::Bool($value)
    };
    (Double, $value:literal) => {
        $crate::table::DefaultValue::Double($value)
    };
    (Text, $value:literal) => {
        $crate::table::DefaultValue::Text($value)
    };
    (OptText, $value:literal) => {
        $crate::table::DefaultValue::Text($value)
    };
    (List, $value:literal) => {
        $crate::table::DefaultValue::Text($value)
    };
    (CleanupPolicy, $value:literal) => {
        $crate::table::DefaultValue::Text($value)
    };
    (CompressionType, $value:literal) => {
        $crate::table::DefaultValue::Text($value)
    };
    (TimestampType, $value:literal) => {
        $crate::table::DefaultValue::Text($value)
    };
    (Durability, $value:literal) => {
        $crate::table::DefaultValue::Text($value)
    };
    (IoMode, $value:literal) => {
        $crate::table::DefaultValue::Text($value)
    };
    (LogFormat, $value:literal) => {
        $crate::table::DefaultValue::Text($value)
    };
    (LogLevel, $value:literal) => {
        $crate::table::DefaultValue::Text($value)
    };
    ($number:ident, $value:literal) => {
        $crate::table::DefaultValue::Int($value)
    };
}
use default;

/// The column types that a row can use.
mod columns {
    pub(super) use crate::choice::{
        CleanupPolicy, CompressionType, Durability, IoMode, LogFormat, LogLevel, TimestampType,
    };
    pub(super) use crate::value::{
        Bool, Bytes, Count, Double, Int, IntBytes, IntMillis, LimitBytes, LimitMillis, List, Long,
        Millis, OptText, Short, Text,
    };
}

/// All broker keys: those that its code reads, those that topics inherit, and those without effect
/// here.
pub fn broker_keys() -> impl Iterator<Item = &'static Key> {
    BROKER_TABLES.iter().copied().flatten()
}

const BROKER_TABLES: &[&[Key]] = &[
    broker::BROKER,
    share::DEFAULTS,
    share::BROKER,
    streams::DEFAULTS,
    streams::BROKER,
    tier::BROKER,
    tier::SECRETS,
    defaults::DEFAULTS,
    tls::TLS,
    inert::INERT,
];

/// Every key of a topic.
pub fn topic_keys() -> impl Iterator<Item = &'static Key> {
    topic::TOPIC.iter().chain(topic::UNLISTED)
}

/// Every key of a group.
pub fn group_keys() -> impl Iterator<Item = &'static Key> {
    group::CONSUMER.iter().chain(share::GROUP).chain(streams::GROUP).chain(group::INERT)
}

/// The group key of that name.
#[must_use]
pub fn group_key(name: &str) -> Option<&'static Key> {
    group_keys().find(|key| key.name == name)
}

/// Every key of a telemetry subscription.
pub fn subscription_keys() -> impl Iterator<Item = &'static Key> {
    group::SUBSCRIPTION.iter()
}

/// The key of a telemetry subscription of that name.
#[must_use]
pub fn subscription_key(name: &str) -> Option<&'static Key> {
    subscription_keys().find(|key| key.name == name)
}

/// The broker key of that name.
#[must_use]
pub fn broker_key(name: &str) -> Option<&'static Key> {
    index::find(name)
}

/// The topic key of that name.
#[must_use]
pub fn topic_key(name: &str) -> Option<&'static Key> {
    topic_keys().find(|key| key.name == name)
}

/// Why a broker key with this value is accepted without any effect, if it is.
pub(crate) fn why_inert(name: &str, text: &str) -> Option<&'static str> {
    if let Some(key) = broker_key(name) {
        return if let KeySupport::Inert(why) = key.standing { Some(why) } else { None };
    }
    let rule = foreign::rule(name)?;
    match rule.effect {
        foreign::Effect::None => Some(rule.why),
        foreign::Effect::Rejected if foreign::is_default(name, text) => {
            Some("they have Kafka's default value")
        }
        _ => None,
    }
}

/// A hint for a user who typed an unknown key: why Odradek does not have this Kafka key, or the
/// key in `keys` with the same meaning, or else with the most similar name.
pub(crate) fn hint(name: &str, keys: impl Iterator<Item = &'static Key>) -> Option<String> {
    let keys: Vec<_> = keys.collect();
    if let Some(why) = foreign::why(name) {
        // Some reasons cover all names with a prefix, and so the typos of our own keys too.
        let may_be_ours = name.starts_with("remote.") || name.starts_with("confluent.");
        let meant = keys.iter().find(|key| may_be_ours && is_typo_of(key.name, name));
        return Some(meant.map_or(why.to_owned(), |key| format!("did you mean {}?", key.name)));
    }
    // A name this long is not a typo, and comparing costs the product of the two lengths.
    if name.len() > HINTED_LEN_MAX {
        return None;
    }
    // A setting may have a key for each of several units, and a typo still tells which was meant.
    let same = keys.iter().filter(|key| units::means_the_same(key, name));
    if let Some(key) = same.min_by_key(|key| !is_typo_of(key.name, name)) {
        return Some(units::suggest(key, name));
    }
    if broker_key(name).is_some() && keys.iter().all(|key| key.scope == Scope::Topic) {
        return Some("it is set on brokers".to_owned());
    }
    // Up to a third of the name may differ: enough for a typo or a missing word, but not for an
    // unrelated key.
    let most = name.len().div_ceil(3);
    keys.into_iter()
        .map(|key| (distance(name, key.name), key))
        .filter(|(distance, key)| *distance <= most && !units::contradict(key, name))
        .min_by_key(|(distance, key)| (*distance, key.name))
        .map(|(_, key)| units::suggest(key, name))
}

/// The longest name for which a similar key is suggested. It is longer than any key.
const HINTED_LEN_MAX: usize = 128;

/// Whether `typed` is `name` but for its case, its separators, and one wrong or misplaced letter.
#[must_use]
pub fn is_typo_of(name: &str, typed: &str) -> bool {
    let [name, typed] = [name, typed].map(|it| it.to_ascii_lowercase().replace(['_', '-'], "."));
    let is_reordered = name.chars().all(|it| name.matches(it).count() == typed.matches(it).count())
        && name.len() == typed.len();
    distance(&name, &typed) <= 1 + usize::from(is_reordered)
}

/// Levenshtein distance.
fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, from) in a.chars().enumerate() {
        let mut diagonal = i;
        row[0] = i + 1;
        for (j, to) in b.iter().enumerate() {
            let replaced = diagonal + usize::from(from != *to);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests;
