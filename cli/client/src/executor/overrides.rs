//! Replaces dynamic settings of a broker for a while, and puts the operator's back.
//!
//! What was replaced is recorded in the broker's configuration, so that a later command can put it
//! back. Kafka's brokers keep no record, so only this process knows theirs.

use std::time::Duration;

use anyhow::Result;
use lean::SortedMap;
use replication::controller::balancing::{ReplacedSettings, Setting};
use wire::error_code::ErrorCode;

use crate::cluster::Cluster;
use crate::cluster::retries::Retries;
use crate::configs::{self, Change, Resource};
use crate::conn::{code_of, is_broken};

/// The replaced settings of one broker. Its methods may be repeated after a failure.
pub(crate) struct Overrides {
    broker: i32,
    known: ReplacedSettings,
    /// Whether the broker's record has all of `known`.
    is_recorded: bool,
}

/// What a running broker reports.
struct Own {
    /// The broker's own dynamic settings. Kafka hides the values of some.
    values: SortedMap<String, Option<String>>,
    /// `None` if the broker keeps no record.
    record: Option<ReplacedSettings>,
}

impl Own {
    /// Only the broker itself reports its settings, so they are unknown while it is down.
    fn read(cluster: &mut Cluster, broker: i32) -> Result<Option<Self>> {
        cluster.topics_of([])?;
        if !cluster.is_live(broker) {
            return Ok(None);
        }
        let resource = Resource::Broker(broker);
        let entries = configs::describe(cluster, &resource)?;
        let record = entries.iter().find(|it| it.name == ReplacedSettings::KEY && !it.sensitive);
        let record =
            record.map(|it| ReplacedSettings::parse(it.value.as_deref().unwrap_or_default()));
        let own = entries.into_iter().filter(|it| it.source.is_own(&resource));
        Ok(Some(Self { values: own.map(|it| (it.name, it.value)).collect(), record }))
    }

    fn has(&self, key: &str, value: &str) -> bool {
        self.values.get(key).is_some_and(|set| set.as_ref().is_none_or(|set| set == value))
    }
}

impl Overrides {
    pub(crate) fn of(broker: i32) -> Self {
        Self { broker, known: ReplacedSettings::default(), is_recorded: false }
    }

    /// Whether another command can put the settings back.
    pub(super) fn is_recorded(&self) -> bool {
        self.is_recorded
    }

    /// Gives each of `keys` this value.
    pub(crate) fn set(&mut self, cluster: &mut Cluster, keys: &[&str], value: &str) -> Result<()> {
        let own = self.read(cluster)?;
        for &key in keys {
            let before = match self.known.0.remove(key) {
                Some(earlier) => earlier.before,
                None => own.as_ref().and_then(|own| own.values.get(key)?.clone()),
            };
            self.known.0.insert(key.to_owned(), Setting { before, written: value.to_owned() });
        }
        let changes: Vec<_> = keys.iter().map(|key| Change::Set(key, value)).collect();
        let keeps_record = own.is_some_and(|own| own.record.is_some());
        self.is_recorded = self.write(cluster, &changes, &self.known, keeps_record)?;
        // A broker whose metadata lags would make the new values look as if they had been deleted.
        let retries = Retries::within(METADATA_DELAY_MAX, PAUSE);
        let is_behind = |own: Own| !keys.iter().any(|key| own.has(key, value));
        while Own::read(cluster, self.broker)?.is_some_and(is_behind) && retries.pause() {}
        Ok(())
    }

    /// Puts back those of `keys` that still have a command's value. Returns whether there were any.
    pub(crate) fn restore(&mut self, cluster: &mut Cluster, keys: &[&str]) -> Result<bool> {
        let own = self.read(cluster)?;
        let mut rest = self.known.clone();
        let due: Vec<_> = keys.iter().filter_map(|key| Some((key, rest.0.remove(*key)?))).collect();
        let changes = due.iter().map(|(key, setting)| change(key, setting.before.as_deref()));
        let changes: Vec<_> = changes.collect();
        let is_outdated =
            own.map_or(self.is_recorded, |own| own.record.is_some_and(|it| it != rest));
        if is_outdated || !changes.is_empty() {
            let outcome = self.write(cluster, &changes, &rest, is_outdated).map(drop);
            unless_down(cluster, self.broker, outcome)?;
        }
        self.known = rest;
        Ok(!due.is_empty())
    }

    /// Learns the broker's record, and drops the settings that an operator has changed since.
    fn read(&mut self, cluster: &mut Cluster) -> Result<Option<Own>> {
        let Some(own) = Own::read(cluster, self.broker)? else { return Ok(None) };
        if let Some(record) = &own.record {
            self.known.0.retain(|_, _| !self.is_recorded);
            self.known.0.extend(record.0.clone());
        }
        self.known.0.retain(|key, setting| own.has(key, &setting.written));
        Ok(Some(own))
    }

    /// Makes the changes. Returns whether `record` was written with them.
    fn write(
        &self,
        cluster: &mut Cluster,
        changes: &[Change<'_>],
        record: &ReplacedSettings,
        with_record: bool,
    ) -> Result<bool> {
        let (resource, text) = (Resource::Broker(self.broker), record.text());
        if with_record {
            let all = [changes, &[change(ReplacedSettings::KEY, text.as_deref())]].concat();
            match configs::alter(cluster, &resource, &all, false) {
                // The active controller may be Kafka's, which lacks the key.
                Err(error) if UNSUPPORTED.contains(&code_of(&error)) => {}
                outcome => return outcome.map(|()| true),
            }
        }
        configs::alter(cluster, &resource, changes, false).map(|()| false)
    }
}

/// Ignores a rejection for a broker that is down. Kafka's brokers accept only their own configuration,
/// so that of a dead one must stay.
pub(super) fn unless_down(cluster: &Cluster, broker: i32, outcome: Result<()>) -> Result<()> {
    match outcome {
        Err(error) if !is_broken(&error) && !cluster.is_live(broker) => Ok(()),
        outcome => outcome,
    }
}

fn change<'a>(key: &'a str, value: Option<&'a str>) -> Change<'a> {
    value.map_or(Change::Delete(key), |value| Change::Set(key, value))
}

/// The errors for a key that a node or the metadata version does not support.
pub(crate) const UNSUPPORTED: [ErrorCode; 2] =
    [ErrorCode::INVALID_CONFIG, ErrorCode::INVALID_REQUEST];
/// How far a broker's metadata may lag behind the controller's.
pub(super) const METADATA_DELAY_MAX: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(20);
