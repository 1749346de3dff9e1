//! Runs the schema registry in a node. Its rules are in the crate `registry`.

pub mod schema_registry;

use net_broker::{broker, coordinator};
use net_core::{calls, core, peer};
use net_metadata::{controller, quorum};
