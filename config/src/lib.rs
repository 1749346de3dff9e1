//! All config keys, with their names, types, defaults, ranges and descriptions.
//!
//! A key is defined entirely by one table row in [`keys`]. The rows generate the typed structs that
//! the rest of Odradek reads ([`Settings`], [`TopicConfig`]), validation with Kafka's messages
//! ([`ConfigError`]), DescribeConfigs responses ([`DescribedConfig`]), and the reference page and example
//! file ([`docs`]).
//!
//! ```text
//! rows ── defaults < file < environment < options ──> Config ── < cluster default < per broker ──> Config
//!                                                       │
//!                                                       └── < overrides of one topic ──> TopicConfig
//! ```
//!
//! This crate reads files at start-up and otherwise does no I/O. A configuration never changes
//! in place: a changed setting is a new [`Config`].

pub mod alter;
pub mod client;
pub mod cordon;
pub mod cpus;
pub mod dirs;
pub mod docs;
pub mod hardware;
pub mod initial_users;
pub mod input;
pub mod kerberos;
pub mod keys;
pub mod limits;
pub mod listener;
pub mod logins;
pub mod oauth;
pub mod properties;
pub mod proxy;
pub mod secret;
pub mod subscription;
pub mod text;
pub mod tier;
pub mod tls;
pub mod units;
pub mod words;

mod choice;
mod connections;
mod describe;
mod dynamic;
mod environment;
mod error;
mod file;
mod group;
mod group_limits;
mod jaas;
mod jaas_file;
mod join;
mod jvm;
mod kind;
mod layer;
mod listener_settings;
mod load;
mod location;
mod memory;
mod node;
mod node_listeners;
mod notes;
mod per_listener;
mod providers;
mod quorum;
mod sasl;
mod schema_validation;
mod stores;
mod table;
mod topic;
mod value;

pub use choice::{
    CleanupPolicy, CompressionType, Durability, IoMode, LogFormat, LogLevel, TimestampType,
};
pub use connections::ListenerLimits;
pub use describe::{DescribedConfig, DescribedSynonym};
pub use dynamic::BrokerScope;
pub use error::{
    ConfigError, ConfigureError, LoadError, LoadErrors, Origin, Problem, UnreadableFile,
};
pub use file::is_properties;
pub use group::{validate_group_change, validate_subscription};
pub use keys::share::{DEFAULT_DEAD_LETTER_TOPIC, ShareAutoOffsetReset};
pub use keys::{
    GroupConfig, Settings, ShareBrokerConfig, ShareGroupConfig, StreamsBrokerConfig,
    StreamsGroupConfig, TopicConfig,
};
pub use kind::Kind;
pub use layer::Source;
pub use listener::Voter;
pub use load::ConfigBuilder;
pub use memory::{CoreMemory, NodeMemory};
pub use node::{Config, validate_broker_dynamic};
pub use quorum::Roles;
pub use schema_validation::{SchemaValidation, SubjectStrategy};
pub use stores::listener_of_store;
pub use table::{DefaultValue, Key, KeySupport, Scope, Synonym, Unit};
pub use topic::{
    inert_topic_overrides, validate_internal_overrides, validate_topic_change,
    validate_topic_overrides,
};
pub use value::Value;
