//! The broker's I/O layer (the shell): sockets, cores and Kafka APIs around the storage engine.
//!
//! ```text
//! side (signals) ──▶ core 0: listen, metadata ─┐            every core: connections ─ handlers
//! admin (HTTP) ────▶                           ├─ mesh ─▶               partitions (engine)
//!                         core 1, 2, …  ───────┘                        its copy of the metadata
//! ```
//!
//! The folders are layers, and `tidy` checks which may import which.
//!
//! - [`node`]: startup and shutdown, on real or simulated cores; offline tasks such as adopting
//!   partitions. It also gathers the reports that the crate [`admin`] serves over HTTP.
//! - `conn`: accepts connections, and runs one task for each, from requests to responses.
//! - `api`: the table of Kafka APIs, one handler file each.
//! - `tier`: uploads and deletes the remote segments of tiered topics.
//! - `share`: share partitions, each on the core that owns its partition.
//! - `coordinator`: hosts the coordinators of groups, each on the core that owns its partition.
//! - `quorum`: this node's replica of the metadata log.
//! - `controller`: decides changes of the metadata while this node leads the quorum.
//! - `broker`: the broker's life cycle: registers, opens partitions, leads, follows, moves,
//!   deletes.
//! - `peer`: connections that this node opens to others.
//! - `error_codes`: Kafka's code for each error.
//! - `core`: what one core owns, shared by its tasks.
//! - `calls`: the requests between cores, as plain data; `mesh`: the transport between them.
//! - `dirs`: the log directories at start; `boot_error`: why a start fails.

mod api;
mod boot_error;
mod broker;
mod calls;
mod conn;
mod controller;
mod coordinator;
mod core;
mod dirs;
mod error_codes;
pub mod loggers;
mod mesh;
pub mod node;
mod peer;
mod quorum;
mod share;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod tier;

pub use coordinator::open_txns;
pub use node::{adopt, boot, serve};
