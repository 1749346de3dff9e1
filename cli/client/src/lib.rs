//! A plain blocking Kafka client, with the logic that the commands and the console share.
//!
//! `conn` is one connection, and `cluster` tracks the partition leaders. `producer` and `fetcher`
//! write and read records, and `offsets` looks up offsets. `groups` administers consumer groups and
//! `reset` plans offset resets; `member` is a group membership, and `reader` consumes as a member.
//! `share` does that for share groups, and inspects their records.
//! `transactions`, `users`, `acls` and `quotas` administer what their names say, and `facts` asks
//! all nodes for their state. `registry` calls a schema registry, and decodes and encodes records.
//!
//! Above those, `lines` and `consume` are the loops of the producing and consuming commands, and `queue`
//! releases and replays the records of share groups. `observer`, `drain` and `balance` collect what the
//! crate [`operations`] decides on, and `executor` makes the moves.

pub mod acl_explain;
pub mod acl_words;
pub mod acls;
pub mod authorized;
pub mod balance;
pub mod batches;
pub mod cause;
pub mod cluster;
pub mod configs;
pub mod conn;
pub mod consume;
pub mod drain;
pub mod escape;
pub mod executor;
pub mod extents;
pub mod facts;
pub mod fetch;
pub mod fetcher;
pub mod format;
pub mod gaps;
pub mod groups;
pub mod interrupt;
pub mod lag;
pub mod lines;
pub mod log_comparison;
pub mod member;
pub mod mirror_lag;
pub mod mirror_site;
pub mod model;
pub mod moves;
pub mod names;
pub mod observer;
pub mod offsets;
pub mod partitions;
pub mod plan_file;
pub mod principal;
pub mod producer;
pub mod queue;
pub mod quorum;
pub mod quotas;
pub mod reader;
pub mod registry;
mod rejected;
pub mod reset;
pub mod share;
mod subscription;
pub mod throttles;
pub mod times;
pub mod topics;
pub mod transactions;
mod truncation;
pub mod units;
pub mod users;
