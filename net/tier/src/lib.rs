//! Uploads and deletes the remote segments of tiered topics.

pub mod tier;

use net_broker::{broker, coordinator};
use net_core::{calls, core, peer};
use net_metadata::controller;
