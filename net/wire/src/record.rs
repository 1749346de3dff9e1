//! Schemas of the records that Kafka persists, one module per family.
//!
//! Unlike requests, records are *owned* (`String`, `Vec`), because they outlive their buffer: in a
//! metadata image, in a change that waits for its commit, or in a snapshot being written.

pub mod backup;
pub mod control;
pub mod group;
pub mod metadata;
pub mod share_state;
pub mod transaction;
