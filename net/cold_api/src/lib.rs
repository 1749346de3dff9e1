//! The handlers of all other Kafka APIs: administration, group membership, transactions and the quorum.

pub mod api;

use net_broker::{broker, coordinator};
use net_core::{calls, conn, core, error_codes, peer};
use net_metadata::controller;
use net_schema_registry::schema_registry;

/// Marks the calls that this crate serves; see [`Serve`](core::Serve).
pub enum ColdApis {}
