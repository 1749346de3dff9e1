//! Metrics and health: gathered from all cores, told over HTTP.
//!
//! ```text
//! GET /metrics ─▶ http ─▶ reporter ── Ask ─▶ core 0: gather ── GatherCounts ─▶ every core ── CoreReport ─┐
//!                           ▲                                                                        │
//!       text ◀─ digest ─────┴────────────────────── Report ◀─────────────────────────────────────────┘
//! ```
//!
//! - `http`: the port, on the ordinary thread: few connections, short ones, nothing that is kept.
//! - `reporter`: asks the node, one question at a time; what it heard a moment ago it tells again.
//! - `gather`: the cores' side: each copies its counters out, and never works on anybody's labels.
//! - `digest`: what the counters of all cores come to, by topic, group and so on.
//! - `families`: every metric there is; `text`: the form in which Prometheus takes them.
//! - `health`: whether the node is alive, and ready.
//!
//! A core answers between two tasks, like any call of the mesh, and lets others have their turn
//! after some hundred partitions: asking often costs it little, and asking in parallel nothing more.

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

/// A question of the admin port to the node.
#[derive(Debug)]
pub(crate) struct ReportRequest {
    /// Not only whether all is well.
    pub(crate) counts: bool,
    pub(crate) answer: flume::Sender<Report>,
}

/// The admin port's channel to core 0.
#[derive(Clone, Debug)]
pub(crate) struct NodeChannel(pub(crate) InboxSender<ReportRequest>);

impl NodeChannel {
    /// Asks core 0; the answer comes when every core has answered or has taken too long. None if
    /// core 0 has not taken the previous question yet, or has stopped.
    pub(crate) fn ask(&self, counts: bool) -> Option<flume::Receiver<Report>> {
        let (answer, report) = flume::bounded(1);
        self.0.try_send(ReportRequest { counts, answer }).ok().map(|()| report)
    }
}

/// What a node says of itself.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) phase: Phase,
    /// Of each core what it says, if it says anything.
    pub(crate) cores: Vec<Option<CoreReport>>,
    /// The metadata that is in effect; empty at first.
    pub(crate) image: Arc<Image>,
    /// The quorum, where this node leads it.
    pub(crate) quorum: Option<QuorumDescription>,
    /// This node.
    pub(crate) node: engine::ids::BrokerId,
    /// When its certificates expire, in Unix seconds by listener.
    pub(crate) certificates: Vec<(String, i64)>,
}

/// How far a node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// It reads the metadata, recovers its logs, registers.
    Starting,
    /// Clients may come.
    Serving,
    /// The node finishes requests that have begun.
    Stopping,
}
