//! Heartbeats, which report to the controller that this broker is alive, which metadata offset it
//! has applied, which of its log directories have failed, and which other brokers it reaches.

use std::pin::pin;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use engine::rt::Instant;
use futures_util::future::{Either, select};
use net_core::calls::Failure;
use net_core::core::deadlines::millis;
use net_metadata::controller::link::ControllerLink;
use replication::backoff::Backoff;
use replication::controller::heartbeat::{Heartbeat, HeartbeatReply};
use replication::streak::FailureStreak;
use wire::plant::PlantedBug;
use wire::primitives::Uuid;

use super::Broker;
use super::clock::ClockCheck;

impl Broker {
    /// Sends one heartbeat. The response says whether this broker is fenced or may shut down.
    pub(super) async fn send_heartbeat(
        &self,
        want_shutdown: bool,
    ) -> Result<HeartbeatReply, Failure> {
        let log_ends = Some(self.log_ends().await);
        let reaches = &self.core.node.checks.probes.reaches;
        let beat = Heartbeat {
            broker: self.core.node.id,
            epoch: self.epoch.get(),
            metadata_offset: self.core.image().provenance().end.0 - 1,
            want_fence: false,
            want_shutdown,
            offline_directories: self.failed_directories(),
            cordoned_directories: Some(self.locations.borrow().cordoned()),
            log_ends,
            probed: (!self.core.rt.planted(PlantedBug::UnreachedLeaders)).then(|| reaches.probed()),
        };
        let reply = ControllerLink::of(&self.core.controller).heartbeat(beat).await?;
        reaches.note_own(reply.reachability.as_ref());
        Ok(reply)
    }

    /// Sends the next heartbeat without waiting for the interval, because an election may depend on
    /// it.
    pub(super) fn heartbeat_soon(&self) {
        self.heartbeat_due.raise();
    }

    fn failed_directories(&self) -> Vec<Uuid> {
        let failed = self.core.dirs.iter().filter(|dir| dir.failure().is_some());
        failed.filter_map(|dir| dir.contents().meta.directory_id).collect()
    }

    /// Estimates the session timeout; the real value is the controller's setting. A broker with a long
    /// heartbeat interval may have left its own `broker.session.timeout.ms` at the default, so assume at
    /// least two heartbeat intervals.
    fn session(&self) -> Duration {
        let config = &self.core.node.config;
        millis(config.broker_session_timeout_ms.max(2 * config.broker_heartbeat_interval_ms))
    }

    /// Sends one heartbeat. If it is not accepted by `session_end`, marks the session as expired
    /// for all cores.
    async fn renew_session(&self, session_end: &mut Instant) -> Result<(), Failure> {
        let (core, sent) = (&self.core, self.core.rt.now());
        let response = pin!(async {
            // A broker that cannot follow the metadata would not notice new leaderships, so it gets itself fenced.
            while self.replica.waits_for_room() {
                core.rt.sleep(AGAIN).await;
            }
            self.send_heartbeat(false).await
        });
        let response = match select(core.rt.sleep_until(*session_end), response).await {
            Either::Left(((), response)) => {
                if !core.node.session_has_expired.swap(true, Ordering::Relaxed) {
                    logging::warn!(
                        "no controller has accepted a heartbeat within \
                         broker.session.timeout.ms; partitions with an unresponsive follower \
                         return NOT_LEADER_OR_FOLLOWER until one does"
                    );
                }
                response.await
            }
            Either::Right((response, _)) => response,
        };
        response?;
        *session_end = sent + self.session();
        core.node.session_has_expired.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Whether this broker leads a partition that another replica could take over.
    fn leads_for_others(&self) -> bool {
        let (image, me) = (self.core.image(), self.core.node.id);
        image.topics().partitions().any(|(.., it)| it.leader == Some(me) && it.isr.len() > 1)
    }

    /// Controlled shutdown: hands over this broker's leaderships, trying for up to
    /// `odradek.drain.timeout.ms`.
    pub async fn leave(&self) {
        if self.epoch.get() < 0 || self.removal().is_some() {
            return;
        }
        let config = &self.core.node.config;
        let deadline = self.core.rt.now() + millis(config.odradek_drain_timeout_ms);
        // Without a controller, producers would be paused for nothing.
        if self.leads_for_others() && !self.core.node.has_expired_session() {
            self.finish_appends(deadline).await;
        }
        self.is_leaving.set(true);
        for tries in 1.. {
            let response = self.send_heartbeat(true).await;
            // Leadership changes must be applied before the next heartbeat reports them.
            self.replica.waiting.settled().await;
            match response {
                Ok(HeartbeatReply { should_shut_down: true, .. }) => break,
                Ok(_) if tries > LEAVE_TRIES && self.core.rt.now() >= deadline => {
                    logging::warn!(
                        "controlled shutdown timed out; stopping before all leaderships have moved to other brokers"
                    );
                    break;
                }
                // The controlled shutdown has begun, but the controller may be waiting for other brokers.
                Ok(_) => self.core.rt.sleep(LEAVE_PAUSE).await,
                // The controllers may be electing a new leader.
                Err(_)
                    if self.displaced().is_none()
                        && self.core.rt.now() < deadline
                        && self.leads_for_others() =>
                {
                    self.core.rt.sleep(AGAIN).await;
                }
                // As for the last node of a cluster that is shut down.
                Err(failure) if !self.leads_for_others() => {
                    logging::info!("stopping with no leadership to hand over: {failure}");
                    break;
                }
                Err(failure) => {
                    logging::warn!(
                        "controlled shutdown failed; stopping without handing over leadership: \
                         {failure}"
                    );
                    break;
                }
            }
        }
    }
}

/// Sends heartbeats until the broker shuts down.
pub(super) async fn run(broker: Rc<Broker>) {
    let (mut failures, mut clock) = (FailureStreak::default(), ClockCheck::default());
    let mut session_end = broker.core.rt.now() + broker.session();
    let interval = millis(broker.core.node.config.broker_heartbeat_interval_ms);
    // The first heartbeats come sooner while the health check waits for other brokers to reach this one.
    let mut pauses = Backoff::new(FIRST_PAUSE.min(interval), interval);
    loop {
        if broker.core.node.checks.probes.reaches.unreached_by().is_empty() {
            pauses.saturate();
        }
        // Retry quickly, because the session expires soon after a lost heartbeat.
        let pause = if failures.is_failing() { AGAIN } else { pauses.pause() };
        pauses.grow_slowly();
        select(broker.core.rt.sleep(pause), pin!(broker.heartbeat_due.raised())).await;
        if broker.core.is_draining() || broker.is_leaving.get() {
            return;
        }
        match broker.renew_session(&mut session_end).await {
            Ok(()) => failures.end(),
            Err(failure) if broker.replica.is_worth_a_warning(&mut failures) => {
                logging::warn!(
                    "failed to send a heartbeat to the controller, will retry: {failure}"
                );
            }
            Err(_) => {}
        }
        let applied = broker.replica.committed(|loader| loader.image().provenance());
        // The records' time lags after a downtime, so a clock that is ahead of it is left to `checked_time`.
        if let Some(ahead_ms @ ..0) = clock.check(applied, broker.core.rt.wall_ms()) {
            logging::warn!(
                ahead_ms,
                "this node's clock differs from the active controller's by more than a minute, so \
                 timestamps and tokens differ between brokers, and retention may be late; synchronize both clocks with NTP"
            );
        }
    }
}

/// Delay before the first heartbeat of a broker that others have yet to reach.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// Delay after a failed heartbeat.
const AGAIN: Duration = Duration::from_millis(200);
/// Heartbeats that a controlled shutdown may send even if its timeout has expired.
const LEAVE_TRIES: usize = 5;
/// Delay between the heartbeats of a controlled shutdown.
const LEAVE_PAUSE: Duration = Duration::from_millis(20);
