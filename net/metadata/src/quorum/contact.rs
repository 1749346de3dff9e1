//! Whether this node has an active controller, which voters it reaches, and whether it votes.
//!
//! Voters are probed only for a scrape of the metrics, or while there is no active controller.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::BrokerId;
use lean::join_all;
use net_core::core::deadlines::millis;
use net_core::peer::{PeerError, Peers, greeting};
use net_metrics::counts::{ClusterStatus, Vote};
use replication::quorum::outage::{Outage, ReachedVoters};
use replication::quorum::{QuorumDescription, ReplicaKey};
use replication::streak::FailureStreak;

use super::{MetadataReplica, monotonic};

/// The result of the last probe, while there is no active controller.
#[derive(Default)]
pub(super) struct Contact(RefCell<Option<ReachedVoters>>);

impl MetadataReplica {
    /// Whether this node leads the quorum, or its last fetch from the leader succeeded a moment ago.
    pub fn has_controller(&self) -> bool {
        self.leads.get().is_some()
            || self.follower_state.error.borrow().is_none() && self.has_heard_lately()
    }

    /// Whether a leader has responded to this node within the fetch timeout.
    pub(super) fn has_heard_lately(&self) -> bool {
        self.last_heard().is_some_and(|(_, at)| monotonic(&self.core) < at + self.silence_max())
    }

    /// Records a failed request to the controller, and returns whether to log it. A failover is not
    /// logged, and a lasting lack of a controller has a warning of its own.
    pub fn is_worth_a_warning(&self, failures: &mut FailureStreak) -> bool {
        if !self.has_controller() {
            // Start the streak again, so that a new controller gets its time to become active.
            failures.end();
        }
        failures.fail(self.core.rt.now())
    }

    /// This node's place in the quorum, without any I/O.
    pub fn standing(&self) -> ClusterStatus {
        let (core, quorum) = (&self.core, self.quorum.borrow());
        let own = ReplicaKey { id: core.node.id, directory: quorum.directory() };
        let roles = core.node.config.roles();
        let vote = match quorum.voters().has(own) {
            _ if !roles.controller || !quorum.voters().voters.contains_key(&own.id) => {
                Vote::Observer
            }
            false => Vote::Lost,
            true if quorum.is_blank() => Vote::Suspended,
            true => Vote::Voter,
        };
        let applied = core.with_image(|image| image.provenance());
        let is_old = core.checked_ms().saturating_sub(applied.timestamp_ms) > STALE_MS;
        let committed = self.follower_state.committed.get().max(self.applied.get().0);
        let log_failure = self.log_failure();
        let lacks_controller = log_failure.is_some() || !self.has_controller();
        ClusterStatus {
            log_failure,
            is_controller_only: !roles.broker,
            lacks_controller,
            metadata_behind: if is_old { (committed - applied.end.0).max(0) } else { 0 },
            vote,
            reach: self.contact.0.borrow().clone().filter(|_| lacks_controller),
        }
    }

    /// Finds out which voters respond. The leader knows that from their fetches; other nodes probe them.
    pub async fn reach_voters(&self) -> ReachedVoters {
        if let Ok(quorum) = self.describe() {
            return self.fetching_voters(&quorum);
        }
        let node = &self.core.node;
        let mut voters: Vec<_> = self.quorum.borrow().voters().ids().collect();
        if voters.is_empty() {
            voters.extend(node.config.voters().iter().map(|voter| BrokerId(voter.id)));
        }
        // New connections, because the backoff of a shared pool would delay elections and heartbeats.
        let peers =
            &Peers::new(&self.core.rt, node.id.0.to_string(), &node.outgoing.to_controllers);
        let others = voters.iter().filter(|id| **id != node.id);
        let probes = others.map(async |id| Some((*id, self.probe(peers, *id).await.err()?)));
        let has_rejected_leader = self.follower_state.rejected.get().is_some();
        let mut reach =
            ReachedVoters { voters: voters.len(), has_rejected_leader, ..ReachedVoters::default() };
        for (id, error) in join_all(probes).await.into_iter().flatten() {
            reach.has_failed_login |= matches!(error, Some(PeerError::Stranger { .. }));
            let why = error.map_or("its address is unknown".to_owned(), |it| it.to_string());
            reach.unreachable.push((id, why));
        }
        reach
    }

    fn fetching_voters(&self, quorum: &QuorumDescription) -> ReachedVoters {
        let silence_ms = i64::try_from(self.silence_max().as_millis()).unwrap_or(i64::MAX);
        let since_ms = self.core.rt.wall_ms().saturating_sub(silence_ms);
        let silent =
            quorum.voters.iter().filter(|it| it.last_fetch_ms.is_none_or(|at| at < since_ms));
        let unreachable = silent.map(|it| (it.id, "it does not fetch".to_owned())).collect();
        ReachedVoters { voters: quorum.voters.len(), unreachable, ..ReachedVoters::default() }
    }

    /// The error is `None` if the voter's address is unknown.
    async fn probe(&self, peers: &Peers, voter: BrokerId) -> Result<(), Option<PeerError>> {
        let Some(voter) = self.peer(voter) else { return Err(None) };
        let response = peers.call(&voter, &greeting(), PROBE_TIMEOUT).await;
        response.map(drop).map_err(Some)
    }

    /// How long leader and follower may not hear from each other before an election begins.
    fn silence_max(&self) -> Duration {
        millis(self.core.node.config.controller_quorum_fetch_timeout_ms)
    }

    /// Adapts the warning to a controller without metadata, whose cluster may not have begun yet.
    fn explain_if_new(&self, warning: String, reach: &ReachedVoters) -> String {
        if self.has_history() || !self.core.node.config.roles().controller {
            return warning;
        }
        if reach.voters == 0 {
            return format!("{warning}. {NO_FIRST_VOTERS}");
        }
        if !self.quorum.borrow().is_blank() || reach.unreachable.is_empty() {
            return warning;
        }
        let missing = reach.unreachable.iter().map(|(id, why)| format!("voter {id}: {why}"));
        format!(
            "no active controller: this voter has no metadata yet, and the first election waits \
             for all {} of controller.quorum.voters; start the others ({})",
            reach.voters,
            missing.collect::<Vec<_>>().join("; ")
        )
    }

    /// Logs when this node has no active controller for longer than a failover, and when it has one again.
    pub(super) async fn watch_contact(self: Rc<Self>) {
        let (rt, mut outage) = (&self.core.rt, Outage::default());
        loop {
            rt.sleep(INTERVAL).await;
            if self.core.is_draining() || self.follower_state.ended.get() {
                return;
            }
            if self.has_controller() {
                self.contact.0.take();
                if let Some(lasted) = outage.end(rt.now()) {
                    let controller = self.quorum.borrow().leader().map(|leader| leader.0);
                    let seconds = lasted.as_secs();
                    logging::info!(
                        controller,
                        "there is an active controller again, after {seconds} s"
                    );
                }
            } else if outage.lasts(rt.now()) {
                let reach = self.reach_voters().await;
                let error = self.follower_state.error.borrow().as_ref().map(ToString::to_string);
                let error = error.as_deref().unwrap_or("none has responded yet");
                if !self.has_controller()
                    && let Some(warning) = outage.probed(rt.now(), &reach, error)
                {
                    logging::warn!("{}", self.explain_if_new(warning, &reach));
                }
                self.contact.0.replace(Some(reach));
            }
        }
    }
}

/// Advice for controllers that may all be waiting to join each other.
pub const NO_FIRST_VOTERS: &str = "If the cluster is new, no controller is set up to begin it: \
    set controller.quorum.voters on all of them, or prepare one with `kafka-storage format --standalone`";
const INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Every node is behind for a moment after each commit. That counts only if its newest record is this old.
const STALE_MS: i64 = 2_000;
