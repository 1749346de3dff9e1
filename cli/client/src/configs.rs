//! Describes and alters the configurations of topics, brokers, groups and other resources.

pub mod danger;
pub mod values;

use std::fmt;

use anyhow::{Context, Result};
use wire::msg::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
    DescribeConfigsResponse,
};
use wire::msg::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use wire::msg::list_config_resources::{ListConfigResourcesRequest, ListConfigResourcesResponse};

use crate::cluster::Cluster;
use crate::conn::{Conn, check_code};

/// A resource that has a configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resource {
    Topic(String),
    Broker(i32),
    /// The cluster-wide default for all brokers.
    BrokerDefault,
    BrokerLoggers(i32),
    ClientMetrics(String),
    Group(String),
}

impl Resource {
    /// `ConfigResource` type and name.
    fn wire(&self) -> (i8, String) {
        match self {
            Self::Topic(name) => (2, name.clone()),
            Self::Broker(id) => (4, id.to_string()),
            Self::BrokerDefault => (4, String::new()),
            Self::BrokerLoggers(id) => (8, id.to_string()),
            Self::ClientMetrics(name) => (CLIENT_METRICS, name.clone()),
            Self::Group(name) => (GROUP, name.clone()),
        }
    }

    /// The connection to send the request on: each broker knows only its own configuration.
    fn conn<'a>(&self, cluster: &'a mut Cluster) -> Result<&'a mut Conn> {
        match self {
            Self::Broker(id) | Self::BrokerLoggers(id) => {
                cluster.brokers()?;
                cluster.broker(*id)
            }
            _ => Ok(cluster.any()),
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::Broker(id) => write!(f, "broker {id}"),
            Self::BrokerDefault => write!(f, "the brokers' default"),
            Self::BrokerLoggers(id) => write!(f, "loggers of broker {id}"),
            Self::ClientMetrics(name) => write!(f, "client metrics {name}"),
            Self::Group(name) => write!(f, "group {name}"),
        }
    }
}

/// Where a value comes from (`ConfigSource`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Source(i8);

impl Source {
    pub const DYNAMIC_TOPIC: Self = Self(1);
    pub const DEFAULT: Self = Self(5);
    /// The only source that a logger's level can have.
    pub const DYNAMIC_LOGGER: Self = Self(6);

    /// The name of this source in Kafka.
    pub fn name(self) -> &'static str {
        match self.0 {
            1 => "DYNAMIC_TOPIC_CONFIG",
            2 => "DYNAMIC_BROKER_CONFIG",
            3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
            4 => "STATIC_BROKER_CONFIG",
            5 => "DEFAULT_CONFIG",
            6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
            7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
            8 => "DYNAMIC_GROUP_CONFIG",
            _ => "UNKNOWN",
        }
    }

    /// Whether the value was set for the resource itself.
    pub fn is_own(self, resource: &Resource) -> bool {
        let own = match resource {
            Resource::Topic(_) => 1,
            Resource::Broker(_) => 2,
            Resource::BrokerDefault => 3,
            Resource::BrokerLoggers(_) => 6,
            Resource::ClientMetrics(_) => 7,
            Resource::Group(_) => 8,
        };
        self.0 == own
    }
}

/// A configuration key and its effective value.
#[derive(Debug, Clone)]
pub struct Entry {
    pub name: String,
    /// `None` if the value is sensitive or not set.
    pub value: Option<String>,
    pub source: Source,
    pub sensitive: bool,
    pub read_only: bool,
    /// All sources of the value, in order of precedence.
    pub synonyms: Vec<Synonym>,
    pub documentation: Option<String>,
}

/// One source of a value, with the key's name and value there.
#[derive(Debug, Clone)]
pub struct Synonym {
    pub name: String,
    pub value: Option<String>,
    pub source: Source,
}

/// A change of one configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change<'a> {
    Set(&'a str, &'a str),
    Delete(&'a str),
    /// Adds a value to a list.
    Append(&'a str, &'a str),
    /// Removes a value from a list.
    Subtract(&'a str, &'a str),
}

/// The type and name of every configurable resource of these types.
pub fn named(cluster: &mut Cluster, kinds: &[i8]) -> Result<Vec<(i8, String)>> {
    let request = ListConfigResourcesRequest { resource_types: kinds.to_vec().into() };
    let response: ListConfigResourcesResponse<'_> = cluster.any().call(&request)?;
    check_code(response.error_code, None)?;
    let found = response.config_resources.iter();
    Ok(found.map(|it| (it.resource_type, it.resource_name.to_owned())).collect())
}

/// The effective configuration of a resource, sorted by key.
pub fn describe(cluster: &mut Cluster, resource: &Resource) -> Result<Vec<Entry>> {
    let (resource_type, name) = resource.wire();
    let resources =
        [DescribeConfigsResource { resource_type, resource_name: &name, configuration_keys: None }];
    let request = DescribeConfigsRequest {
        resources: (&resources).into(),
        include_synonyms: true,
        include_documentation: true,
    };
    let response: DescribeConfigsResponse<'_> = resource.conn(cluster)?.call(&request)?;
    let found = response.results.first().context(SILENCE)?;
    check_code(found.error_code, found.error_message).with_context(|| resource.to_string())?;
    let mut entries: Vec<_> = found.configs.iter().map(|it| entry(&it)).collect();
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(entries)
}

/// Applies all changes or none. With `only_check`, only validates them.
pub fn alter(
    cluster: &mut Cluster,
    resource: &Resource,
    changes: &[Change<'_>],
    only_check: bool,
) -> Result<()> {
    let (resource_type, name) = resource.wire();
    let configs = changes.iter().map(|change| {
        let (config_operation, name, value) = match *change {
            Change::Set(name, value) => (0, name, Some(value)),
            Change::Delete(name) => (1, name, None),
            Change::Append(name, value) => (2, name, Some(value)),
            Change::Subtract(name, value) => (3, name, Some(value)),
        };
        AlterableConfig { name, config_operation, value }
    });
    let resources = [AlterConfigsResource {
        resource_type,
        resource_name: &name,
        configs: configs.collect::<Vec<_>>().into(),
    }];
    let request = IncrementalAlterConfigsRequest {
        resources: (&resources).into(),
        validate_only: only_check,
    };
    let conn = match resource {
        Resource::Broker(id) => {
            cluster.topics_of([])?;
            // Odradek's brokers also forward a change for a broker that is down.
            if cluster.is_live(*id) { cluster.broker(*id)? } else { cluster.any() }
        }
        _ => resource.conn(cluster)?,
    };
    let response: IncrementalAlterConfigsResponse<'_> = conn.call(&request)?;
    let result = response.responses.first().context(SILENCE)?;
    check_code(result.error_code, result.error_message).with_context(|| resource.to_string())
}

fn entry(found: &DescribeConfigsResourceResult<'_>) -> Entry {
    let synonyms = found.synonyms.iter().map(|it| Synonym {
        name: it.name.to_owned(),
        value: it.value.map(str::to_owned),
        source: Source(it.source),
    });
    Entry {
        name: found.name.to_owned(),
        value: found.value.map(str::to_owned),
        source: Source(found.config_source),
        sensitive: found.is_sensitive,
        read_only: found.read_only,
        synonyms: synonyms.collect(),
        documentation: found.documentation.map(str::to_owned),
    }
}

/// Splits `KEY=VALUE` arguments.
pub fn key_values(args: &[String]) -> Result<Vec<(&str, &str)>> {
    args.iter()
        .map(|arg| {
            let wrong =
                || format!("{:?} is not of the form KEY=VALUE", config::secret::redact(arg));
            arg.split_once('=').with_context(wrong)
        })
        .collect()
}

const SILENCE: &str = "the broker's response has no entry for the resource";

/// `ConfigResource` types.
pub const CLIENT_METRICS: i8 = 16;
pub const GROUP: i8 = 32;
