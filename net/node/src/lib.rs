//! A whole node: its start, its shutdown, and its reports.
//!
//! ```text
//! side (signals) ──▶ core 0: listen, metadata ─┐            every core: connections ─ handlers
//! metrics (HTTP) ──▶                           ├─ mesh ─▶               partitions (engine)
//!                         core 1, 2, …  ───────┘                        its copy of the metadata
//! ```
//!
//! This crate starts and stops a node, on real or simulated cores, and runs offline tasks such as
//! adopting partitions. It also gathers the reports that the crate [`net_metrics`] serves over HTTP.

pub mod adopt;
mod audit_writer;
pub mod boot;
mod dispatch;
pub mod init;
mod limits;
mod monitor;
mod notify;
mod placement;
pub mod preflight;
mod principals;
mod private;
mod report;
pub mod serve;
mod side;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod volume;

pub use logging as loggers;
pub use net_broker::coordinator::open_txns;
pub use net_core::calls::connections::Principal;
pub use net_core::core::{audit, budgets};

/// Marks the calls that this crate serves; see [`Serve`](net_core::core::Serve).
pub(crate) enum NodeCalls {}

/// The start of the logger names of this crate's modules; see [`mod@logging::target`].
const LOGGER_PREFIX: &str = "net::node";
