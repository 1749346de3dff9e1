//! Tests of authorization in clusters with SASL and an authorizer.

mod added_listener;
pub(super) mod audit;
pub(super) mod cluster;
mod dead_letters;
mod enforcement;
mod groups;
mod kafka;
mod mirrors;
mod nodes;
mod patterns;
mod requests;
mod resources;
mod tokens;
mod walk;
mod withdrawal;
