//! A plain blocking Kafka client, enough for the commands of this binary.
//!
//! `conn` is one connection, and `cluster` tracks the partition leaders. `producer` and `fetcher`
//! write and read records, and `offsets` looks up offsets. `groups` administers consumer groups and
//! `reset` plans offset resets; `member` is a group membership, and `reader` consumes as a member.
//! `share` does that for share groups, and inspects their records.
//! `transactions`, `users`, `acls` and `quotas` administer what their names say, and `facts` asks
//! all nodes for their state. The client shares only the `wire` crate and the batch format with the broker.

pub(crate) mod acls;
pub(crate) mod batches;
pub(crate) mod cause;
pub(crate) mod cluster;
pub(crate) mod configs;
pub(crate) mod conn;
pub(crate) mod facts;
pub(crate) mod fetcher;
pub(crate) mod gaps;
pub(crate) mod groups;
pub(crate) mod interrupt;
pub(crate) mod member;
pub(crate) mod model;
pub(crate) mod moves;
pub(crate) mod names;
pub(crate) mod offsets;
pub(crate) mod partitions;
pub(crate) mod persist;
pub(crate) mod plan_file;
pub(crate) mod producer;
pub(crate) mod quorum;
pub(crate) mod quotas;
pub(crate) mod reader;
pub(crate) mod reset;
pub(crate) mod share;
pub(crate) mod subscription;
pub(crate) mod throttles;
pub(crate) mod times;
pub(crate) mod topics;
pub(crate) mod transactions;
pub(crate) mod users;
