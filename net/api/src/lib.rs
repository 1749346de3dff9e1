//! The table of Kafka APIs, and the handlers that every record or poll pays for.

pub mod api;

use net_broker::{broker, coordinator, share};
use net_core::{calls, conn, core, error_codes, mesh, peer};
use net_metadata::{controller, quorum};
use net_schema_registry::schema_registry;
use net_tier::tier;
