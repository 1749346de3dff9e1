//! IncrementalAlterConfigs and AlterConfigs, of topics, brokers, groups and telemetry subscriptions.

use config::alter::{self, Alteration, Op};
use config::{BrokerScope, ConfigError};
use engine::ids::BrokerId;
use lean::{SortedMap, SortedSet};
use wire::record::metadata::{ConfigRecord, MetadataRecord};

use super::{Controller, Decision, ErrorKind, Rejection, STRING_LEN_MAX, names};
use crate::image::{ConfigMap, ConfigResource, ResourceKind};

/// Changes to the configs of several resources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterConfigs {
    /// The resources, in request order.
    pub resources: Vec<AlterResource>,
    /// Only validate the changes, without applying them.
    pub validate_only: bool,
    /// Whether the caller has the permission for UpdateFeatures, so that a change may raise a level it needs.
    pub may_raise_features: bool,
}

/// Changes to one resource's configs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterResource {
    /// The resource whose configs change.
    pub resource: ConfigResource,
    pub change: ConfigsChange,
}

/// The two forms of a config change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigsChange {
    /// IncrementalAlterConfigs: apply these operations (by Kafka's codes) and keep all other
    /// configs.
    Incremental(Vec<(String, i8, Option<String>)>),
    /// AlterConfigs: set exactly these configs and delete all others.
    Replace(Vec<(String, Option<String>)>),
}

/// The result for one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterOutcome {
    pub resource: ConfigResource,
    pub result: Result<(), Rejection>,
}

impl Controller {
    /// Changes configs in one batch. Each resource is changed completely or not at all.
    pub fn alter_configs(&mut self, request: &AlterConfigs) -> Decision<Vec<AlterOutcome>> {
        let mut records = Vec::new();
        let mut outcomes = Vec::new();
        let mut counts: SortedMap<&ConfigResource, usize> = SortedMap::new();
        for requested in &request.resources {
            *counts.entry(&requested.resource).or_default() += 1;
        }
        for requested in &request.resources {
            let result = if counts[&requested.resource] > 1 {
                invalid_request("Each resource must appear at most once.")
            } else {
                self.alter(requested, request.may_raise_features)
                    .map(|changed| records.extend(changed))
            };
            outcomes.push(AlterOutcome { resource: requested.resource.clone(), result });
        }
        if request.validate_only {
            return Decision::unchanged(outcomes);
        }
        records.extend(self.note_of_min_isr(&records));
        self.decide_configs(records, outcomes)
    }

    fn alter(
        &self,
        requested: &AlterResource,
        may_raise_features: bool,
    ) -> Result<Vec<MetadataRecord>, Rejection> {
        let resource = &requested.resource;
        check_keys(&requested.change)?;
        match resource.kind {
            ResourceKind::Topic => self.alter_topic(resource, &requested.change, false),
            ResourceKind::Broker => self.alter_broker(resource, &requested.change),
            ResourceKind::Group => {
                self.alter_group(resource, &requested.change, may_raise_features)
            }
            ResourceKind::ClientMetrics => self.alter_subscription(resource, &requested.change),
            ResourceKind::Other(code) => invalid_request(format!("Unknown resource type {code}")),
        }
    }

    pub(super) fn alter_topic(
        &self,
        resource: &ConfigResource,
        change: &ConfigsChange,
        is_by_mirror: bool,
    ) -> Result<Vec<MetadataRecord>, Rejection> {
        if resource.name.is_empty() {
            return invalid_request("Default topic resources are not allowed.");
        }
        if let Some(text) = names::rejection(&resource.name) {
            return Err(Rejection::new(ErrorKind::InvalidTopic, text));
        }
        let invalid =
            |error: ConfigError| Rejection::new(ErrorKind::InvalidConfig, error.to_string());
        let (before, mut after) =
            self.apply(alter::Resource::Topic, resource, change).map_err(invalid)?;
        drop_emptied_throttles(change, &mut after);
        check_lengths(&after)?;
        if !is_by_mirror {
            self.keep_copied_configs(&resource.name, &before, &after)?;
        }
        self.allow_tiering(&resource.name, &before, &after)?;
        self.allow_schema_validation(&resource.name, &before, &after)?;
        self.allow_protection(&before, &after)?;
        config::validate_topic_change(&self.config, &before, &after).map_err(invalid)?;
        self.keep_letters_uncompacted(&resource.name, &after)?;
        self.keep_remote_metadata_records(&resource.name, &before, &after)?;
        self.keep_schema_records(&resource.name, &before, &after)?;
        if self.image.topics().named(&resource.name).is_none() {
            return Err(Rejection::new(
                ErrorKind::UnknownTopicOrPartition,
                format!("The topic '{}' does not exist.", resource.name),
            ));
        }
        Ok(records(resource, &before, &after, &SortedSet::new()))
    }

    fn alter_broker(
        &self,
        resource: &ConfigResource,
        change: &ConfigsChange,
    ) -> Result<Vec<MetadataRecord>, Rejection> {
        let scope = if resource.name.is_empty() {
            BrokerScope::ClusterDefault
        } else {
            // Brokers forward requests for their own configs, so accept any registered broker.
            // The configs of negative ids are the controller's own, such as the mirrors.
            let known = |id: BrokerId| id.0 >= 0 && self.image.brokers().get(id).is_some();
            if !resource.name.parse().is_ok_and(|id| known(BrokerId(id))) {
                check_broker_name(self.options.node, &resource.name)?;
            }
            BrokerScope::Broker
        };
        let applied = self.apply(alter::Resource::Broker, resource, change);
        let (before, after) = applied.map_err(broker_rejection)?;
        check_lengths(&after)?;
        self.check_cordon(&before, &after)?;
        let elr = self.elr_enabled();
        config::validate_broker_dynamic(&self.config, scope, elr, &before, &after)
            .map_err(broker_rejection)?;
        // Write unchanged values too, so that brokers reload them: files that they name may have
        // changed.
        Ok(records(resource, &before, &after, &named(change)))
    }

    fn alter_group(
        &self,
        resource: &ConfigResource,
        change: &ConfigsChange,
        may_raise_features: bool,
    ) -> Result<Vec<MetadataRecord>, Rejection> {
        if resource.name.is_empty() {
            return invalid_request("Default group resources are not allowed.");
        }
        let invalid =
            |error: ConfigError| Rejection::new(ErrorKind::InvalidConfig, error.to_string());
        let (before, after) =
            self.apply(alter::Resource::Group, resource, change).map_err(invalid)?;
        check_lengths(&after)?;
        config::validate_group_change(&self.config, &before, &after).map_err(invalid)?;
        let mut changed =
            Vec::from_iter(self.allow_dead_letters(&before, &after, may_raise_features)?);
        changed.extend(records(resource, &before, &after, &SortedSet::new()));
        Ok(changed)
    }

    fn alter_subscription(
        &self,
        resource: &ConfigResource,
        change: &ConfigsChange,
    ) -> Result<Vec<MetadataRecord>, Rejection> {
        if resource.name.is_empty() {
            return invalid_request("Subscription name can't be empty");
        }
        let rejected = |error: ConfigError| {
            let kind = match &error {
                ConfigError::UnknownSubscriptionKey { .. }
                | ConfigError::SubscriptionInterval { .. } => ErrorKind::InvalidRequest,
                _ => ErrorKind::InvalidConfig,
            };
            Rejection::new(kind, error.to_string())
        };
        let (before, after) =
            self.apply(alter::Resource::Subscription, resource, change).map_err(rejected)?;
        check_lengths(&after)?;
        config::validate_subscription(&after).map_err(rejected)?;
        Ok(records(resource, &before, &after, &SortedSet::new()))
    }

    /// Applies a change to the present overrides.
    fn apply(
        &self,
        kind: alter::Resource,
        resource: &ConfigResource,
        change: &ConfigsChange,
    ) -> Result<(ConfigMap, ConfigMap), ConfigError> {
        let before = self.image.configs().get(resource).map(|map| ConfigMap::clone(map));
        let before = before.unwrap_or_default();
        let after = match change {
            ConfigsChange::Incremental(operations) => {
                let alterations: Vec<_> = operations
                    .iter()
                    .map(|(key, op, value)| Alteration {
                        key,
                        op: Op::from_id(*op).expect("checked with the keys"),
                        value: value.as_deref(),
                    })
                    .collect();
                alter::apply(kind, &before, &alterations)?
            }
            ConfigsChange::Replace(entries) => {
                let set = entries.iter();
                set.filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect()
            }
        };
        Ok((before, after))
    }
}

/// Deletes a list of throttled replicas whose last entry was subtracted. Kafka keeps it as an empty
/// value, which means the same. A client could not delete it without a race with other writers.
fn drop_emptied_throttles(change: &ConfigsChange, configs: &mut ConfigMap) {
    let ConfigsChange::Incremental(operations) = change else { return };
    for (key, op, _) in operations {
        if Op::from_id(*op) == Some(Op::Subtract)
            && key.ends_with(".replication.throttled.replicas")
            && configs.get(key).is_some_and(String::is_empty)
        {
            configs.remove(key);
        }
    }
}

/// Checks that a config request names this broker. A broker's configs are changed only through that
/// broker, which knows what it can apply.
///
/// # Errors
/// The name is not the id of broker `own`.
pub fn check_broker_name(own: BrokerId, name: &str) -> Result<(), Rejection> {
    match name.parse::<i32>() {
        Err(_) => invalid_request(format!("Node id must be an integer, but it is: {name}")),
        Ok(id) if id != own.0 => {
            invalid_request(format!("Unexpected broker id, expected {own}, but received {name}"))
        }
        Ok(_) => Ok(()),
    }
}

/// The checks that a broker makes on a config change before it looks anything up.
///
/// # Errors
/// A key is duplicated or has no value, an operation is unknown, or a string is too long.
pub fn check_keys(change: &ConfigsChange) -> Result<(), Rejection> {
    let longest = match change {
        ConfigsChange::Incremental(operations) => {
            operations.iter().map(|(key, _, value)| length(key, value)).max()
        }
        ConfigsChange::Replace(entries) => {
            entries.iter().map(|(key, value)| length(key, value)).max()
        }
    };
    if longest.is_some_and(|longest| longest > STRING_LEN_MAX) {
        return Err(too_long());
    }
    let entries: Vec<(&str, bool)> = match change {
        ConfigsChange::Incremental(operations) => operations
            .iter()
            .map(|(key, op, value)| {
                (key.as_str(), value.is_none() && Op::from_id(*op) != Some(Op::Delete))
            })
            .collect(),
        ConfigsChange::Replace(entries) => {
            entries.iter().map(|(key, value)| (key.as_str(), value.is_none())).collect()
        }
    };
    if entries.iter().map(|(key, _)| key).collect::<SortedSet<_>>().len() != entries.len() {
        return invalid_request("Error due to duplicate config keys");
    }
    let nulls: Vec<&str> = entries.iter().filter(|(_, null)| *null).map(|(key, _)| *key).collect();
    if !nulls.is_empty() {
        return invalid_request(format!("Null value not supported for : {}", nulls.join(", ")));
    }
    if let ConfigsChange::Incremental(operations) = change {
        let unknown = operations.iter().find(|(_, op, _)| Op::from_id(*op).is_none());
        if let Some((_, op, _)) = unknown {
            return invalid_request(format!("Unknown operations type {op}"));
        }
    }
    Ok(())
}

/// Rejects keys and values that are too long for a record.
pub(super) fn check_lengths(values: &ConfigMap) -> Result<(), Rejection> {
    if values.iter().all(|(key, value)| key.len().max(value.len()) <= STRING_LEN_MAX) {
        return Ok(());
    }
    Err(too_long())
}

fn too_long() -> Rejection {
    Rejection::new(
        ErrorKind::InvalidConfig,
        format!(
            "The configuration value cannot be added because it exceeds the maximum value size of \
             {STRING_LEN_MAX} bytes."
        ),
    )
}

fn length(key: &str, value: &Option<String>) -> usize {
    key.len().max(value.as_ref().map_or(0, String::len))
}

/// Maps a broker config error to Kafka's code: INVALID_REQUEST, except for the cases below.
fn broker_rejection(error: ConfigError) -> Rejection {
    let kind = match &error {
        ConfigError::NotAList { key, op } => {
            return Rejection::new(
                ErrorKind::InvalidConfig,
                format!(
                    "Config value {} is not allowed for config key: {key}",
                    op.to_ascii_lowercase()
                ),
            );
        }
        ConfigError::NotBuilt { .. }
        | ConfigError::MinIsrOfBrokerWithElr
        | ConfigError::MinIsrRemovedWithElr => ErrorKind::InvalidConfig,
        _ => ErrorKind::InvalidRequest,
    };
    Rejection::new(kind, error.to_string())
}

/// Builds a ConfigRecord for each changed key, and for each key in `again` even if it is unchanged.
fn records(
    resource: &ConfigResource,
    before: &ConfigMap,
    after: &ConfigMap,
    again: &SortedSet<&str>,
) -> Vec<MetadataRecord> {
    let changed = |key: &String| before.get(key) != after.get(key) || again.contains(key.as_str());
    let keys: SortedSet<&String> =
        before.keys().chain(after.keys()).filter(|key| changed(key)).collect();
    // If a client asks to delete a key that is not set, a record is written for that too.
    let absent =
        again.iter().filter(|key| !before.contains_key(**key) && !after.contains_key(**key));
    let record = |name: &str| ConfigRecord {
        resource_type: resource.kind.code(),
        resource_name: resource.name.to_string(),
        name: name.to_owned(),
        value: after.get(name).cloned(),
    };
    let names = keys.into_iter().map(String::as_str).chain(absent.copied());
    names.map(record).map(MetadataRecord::from).collect()
}

fn named(change: &ConfigsChange) -> SortedSet<&str> {
    match change {
        ConfigsChange::Incremental(operations) => {
            operations.iter().map(|(key, ..)| key.as_str()).collect()
        }
        ConfigsChange::Replace(entries) => entries.iter().map(|(key, _)| key.as_str()).collect(),
    }
}

fn invalid_request<T>(text: impl Into<String>) -> Result<T, Rejection> {
    Err(Rejection::new(ErrorKind::InvalidRequest, text))
}
