//! The broker's limits for the keys of groups.

use crate::keys;
use crate::layer::Layers;
use crate::table::Key;

/// Checks that the broker's defaults for groups are within its own limits. The error holds the
/// offending key and a message.
pub(crate) fn check_defaults(layers: &Layers) -> Result<(), (&'static str, String)> {
    let value = |key: &'static Key| layers.effective(key).number();
    for key in keys::group_keys() {
        let default = key.synonyms.first().and_then(|synonym| keys::broker_key(synonym.name));
        let Some(default) = default else { continue };
        let limits = LIMITS.iter().filter(|limit| limit.key == key.name);
        let mut faults =
            limits.filter_map(|limit| limit.fault(default.name, value(default), layers));
        if let Some(fault) = faults.next() {
            return Err((default.name, fault));
        }
    }
    Ok(())
}

/// The broker's limits for a group key, from `group.*.min.*` and `group.*.max.*`.
pub(crate) struct Limit {
    pub(crate) key: &'static str,
    /// Kafka's default minimum and maximum, which are used if Odradek has no broker key for the limit. `None`
    /// if Kafka has no such limit.
    least: Option<i64>,
    most: Option<i64>,
}

impl Limit {
    const fn most(key: &'static str, most: i64) -> Self {
        Self { key, least: None, most: Some(most) }
    }

    const fn between(key: &'static str, least: i64, most: i64) -> Self {
        Self { key, least: Some(least), most: Some(most) }
    }

    /// The error message if a group's `value` is outside the limits: Kafka's text, and the key of the limit.
    pub(crate) fn rejection(&self, value: i64, layers: &Layers) -> Option<String> {
        let (relation, limit, name) = self.exceeded(value, layers)?;
        let allowed = match self.bounds(layers) {
            (Some(least), Some(most)) => format!("in the range {least} to {most} inclusive."),
            _ => format!("{relation} than or equal to {limit}"),
        };
        Some(format!("{} must be {allowed} (the limit is the broker's {name})", self.key))
    }

    /// The error message if the broker's default `key` is outside the limits.
    fn fault(&self, key: &str, value: i64, layers: &Layers) -> Option<String> {
        let (relation, _, name) = self.exceeded(value, layers)?;
        Some(format!("{key} must be {relation} than or equal to {name}"))
    }

    /// The limit that `value` exceeds: what the value has to be, the limit, and its broker key.
    fn exceeded(&self, value: i64, layers: &Layers) -> Option<(&'static str, i64, String)> {
        match self.bounds(layers) {
            (Some(least), _) if value < least => Some(("greater", least, self.broker_key("min"))),
            (_, Some(most)) if value > most => Some(("less", most, self.broker_key("max"))),
            _ => None,
        }
    }

    /// The minimum and the maximum on this broker.
    fn bounds(&self, layers: &Layers) -> (Option<i64>, Option<i64>) {
        let limit = |bound: &str, fixed: i64| {
            let own = keys::broker_key(&self.broker_key(bound));
            own.map_or(fixed, |key| layers.effective(key).number())
        };
        (self.least.map(|least| limit("min", least)), self.most.map(|most| limit("max", most)))
    }

    /// The broker key for a limit. For example, `share.session.timeout.ms` and `min` give
    /// `group.share.min.session.timeout.ms`.
    fn broker_key(&self, bound: &str) -> String {
        let (kind, what) = self.key.split_once('.').expect("keys of groups begin with the kind");
        format!("group.{kind}.{bound}.{}", what.strip_prefix("num.").unwrap_or(what))
    }
}

/// The limits of group keys, in the order in which Kafka checks them.
pub(crate) const LIMITS: &[Limit] = &[
    Limit::between("consumer.heartbeat.interval.ms", 5_000, 15_000),
    Limit::between("consumer.session.timeout.ms", 45_000, 60_000),
    Limit::between("consumer.assignment.interval.ms", 0, 15_000),
    Limit::between("share.heartbeat.interval.ms", 5_000, 15_000),
    Limit::between("share.session.timeout.ms", 45_000, 60_000),
    Limit::between("share.assignment.interval.ms", 0, 15_000),
    Limit::between("share.record.lock.duration.ms", 15_000, 60_000),
    Limit::between("share.delivery.count.limit", 2, 10),
    Limit::between("share.partition.max.record.locks", 100, 4_000),
    Limit::between("streams.heartbeat.interval.ms", 5_000, 15_000),
    Limit::between("streams.session.timeout.ms", 45_000, 60_000),
    Limit::between("streams.assignment.interval.ms", 0, 15_000),
    Limit::most("streams.num.standby.replicas", 2),
    Limit { key: "streams.task.offset.interval.ms", least: Some(15_000), most: None },
    Limit::most("streams.num.warmup.replicas", 20),
];
