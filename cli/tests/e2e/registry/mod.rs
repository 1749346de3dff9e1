//! The schema registry: its port, its commands, real serializers, and failing nodes.

mod commands;
mod connection;
mod console;
mod figures;
mod kills;
mod logins;
mod serializers;
pub(crate) mod support;
