//! Tests of authorization in clusters with SASL and an authorizer.

mod added_listener;
mod audit;
pub(super) mod cluster;
mod groups;
mod kafka;
mod mirrors;
mod nodes;
mod requests;
mod resources;
mod tokens;
mod walk;
mod withdrawal;
