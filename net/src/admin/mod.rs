//! Metrics and health checks: gathered from all cores and served over HTTP.
//!
//! ```text
//! GET /metrics ─▶ http ─▶ reporter ── Ask ─▶ core 0: gather ── GatherCounts ─▶ every core ── CoreReport ─┐
//!                           ▲                                                                        │
//!       text ◀─ digest ─────┴────────────────────── Report ◀─────────────────────────────────────────┘
//! ```
//!
//! - `http`: the admin port, served outside the cores, with few and short-lived connections.
//! - `reporter`: requests one report at a time from the node, and caches it briefly.
//! - `gather`: runs on the cores; each copies its counters, and does no work on labels.
//! - `digest`: aggregates the counters of all cores by topic, group and so on.
//! - `families`: the list of all metrics; `text`: Prometheus' text format.
//! - `health`: whether the node is alive, and ready.
//!
//! A core serves the request between two tasks, like any call of the mesh, and yields every few
//! hundred partitions. So frequent scrapes cost it little, and parallel scrapes cost nothing extra.

mod digest;
mod families;
mod gather;
mod guard;
pub(crate) mod health;
mod http;
mod reporter;
mod text;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use engine::rt::InboxSender;
use replication::image::Image;
use replication::quorum::QuorumDescription;

pub use self::families::reference;
pub(crate) use self::gather::serve_reports;
pub(crate) use self::guard::certificates;
pub(crate) use self::http::{Port, bind};
use crate::calls::counts::CoreReport;

/// The admin port's request for a report from the node.
#[derive(Debug)]
pub(crate) struct ReportRequest {
    /// Whether to include the counters, and not only the health state.
    pub(crate) counts: bool,
    pub(crate) answer: flume::Sender<Report>,
}

/// The admin port's channel to core 0.
#[derive(Clone, Debug)]
pub(crate) struct NodeChannel(pub(crate) InboxSender<ReportRequest>);

impl NodeChannel {
    /// Requests a report from core 0. It arrives once every core has responded or timed out. `None`
    /// if core 0 has not picked up earlier requests yet, or has stopped.
    pub(crate) fn ask(&self, counts: bool) -> Option<flume::Receiver<Report>> {
        let (answer, report) = flume::bounded(1);
        self.0.try_send(ReportRequest { counts, answer }).ok().map(|()| report)
    }
}

/// A node's health state and metrics.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) phase: Phase,
    /// Each core's report; `None` if the core did not respond.
    pub(crate) cores: Vec<Option<CoreReport>>,
    /// The current metadata image; empty at startup.
    pub(crate) image: Arc<Image>,
    /// The state of the quorum, if this node is its leader.
    pub(crate) quorum: Option<QuorumDescription>,
    pub(crate) node: engine::ids::BrokerId,
    /// When its certificates expire, in Unix seconds by listener.
    pub(crate) certificates: Vec<(String, i64)>,
}

/// The phase of a node's life cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The node is reading the metadata, recovering its logs or registering.
    Starting,
    /// The node serves clients.
    Serving,
    /// The node finishes requests that have begun.
    Stopping,
}
