//! Runs the schema registry in a node. Its rules are in the crate `registry`.

pub mod schema_registry;

use net_core::calls;
