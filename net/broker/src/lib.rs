//! A node as a broker.
//!
//! - `broker`: its life cycle: registers, opens partitions, leads, follows, moves, deletes.
//! - `coordinator`: hosts the coordinators of groups, each on the core that owns its partition.
//! - `share`: share partitions, each on the core that owns its partition.

pub mod broker;
pub mod coordinator;
pub mod share;

use net_core::{calls, core, error_codes, peer};
use net_metadata::{boot_error, controller, dirs, quorum};
