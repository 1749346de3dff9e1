//! One file per command.

pub(crate) mod acl;
pub(crate) mod config;
pub(crate) mod consume;
pub(crate) mod group;
pub(crate) mod log;
pub(crate) mod metrics;
pub(crate) mod node;
pub(crate) mod password;
mod principal;
pub(crate) mod produce;
pub(crate) mod quorum;
pub(crate) mod quota;
mod recover;
pub(crate) mod report;
pub(crate) mod scrub;
pub(crate) mod secure;
pub(crate) mod sim;
pub(crate) mod status;
mod table;
pub(crate) mod topic;
pub(crate) mod tune;
pub(crate) mod txn;
pub(crate) mod user;
