//! Heartbeats: what tells the controller that this broker is alive, how far it is, and which of its log
//! directories have failed.

use std::pin::pin;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use engine::rt::Instant;
use futures_util::future::{Either, select};
use replication::controller::heartbeat::{Heartbeat, HeartbeatReply};
use wire::primitives::Uuid;

use super::Broker;
use super::clock::ClockCheck;
use crate::calls::Failure;
use crate::controller::link::ControllerLink;
use crate::core::deadlines::millis;

impl Broker {
    /// Tells the controller; it says what this broker is to do.
    pub(super) async fn send_heartbeat(
        &self,
        want_shutdown: bool,
    ) -> Result<HeartbeatReply, Failure> {
        let log_ends = Some(self.log_ends().await);
        let beat = Heartbeat {
            broker: self.core.node.id,
            epoch: self.epoch.get(),
            metadata_offset: self.core.image().provenance().end.0 - 1,
            want_fence: false,
            want_shutdown,
            offline_directories: self.failed_directories(),
            cordoned_directories: Some(Vec::new()),
            log_ends,
        };
        ControllerLink::of(&self.core.controller).heartbeat(beat).await
    }

    /// Has the next heartbeat sent without waiting for its time, because an election may depend on it.
    pub(super) fn heartbeat_soon(&self) {
        let _ = self.heartbeat_due.0.try_send(());
    }

    fn failed_directories(&self) -> Vec<Uuid> {
        let failed = self.core.dirs.iter().filter(|dir| dir.failure().is_some());
        failed.filter_map(|dir| dir.contents().meta.directory_id).collect()
    }

    /// The controller's setting decides how long a session lasts. A broker with long heartbeat intervals may
    /// have kept the default of its own.
    fn session(&self) -> Duration {
        let config = &self.core.node.config;
        millis(config.broker_session_timeout_ms.max(2 * config.broker_heartbeat_interval_ms))
    }

    /// Sends one heartbeat, and tells the cores if the session expires at `session_end` before it is accepted.
    async fn renew_session(&self, session_end: &mut Instant) -> Result<(), Failure> {
        let (core, sent) = (&self.core, self.core.rt.now());
        let reply = pin!(self.send_heartbeat(false));
        let reply = match select(core.rt.sleep_until(*session_end), reply).await {
            Either::Left(((), reply)) => {
                if !core.node.session_has_expired.swap(true, Ordering::Relaxed) {
                    tracing::warn!(
                        "no controller has accepted a heartbeat within broker.session.timeout.ms; partitions \
                         with a silent follower answer NOT_LEADER_OR_FOLLOWER until one does"
                    );
                }
                reply.await
            }
            Either::Right((reply, _)) => reply,
        };
        reply?;
        *session_end = sent + self.session();
        core.node.session_has_expired.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Whether it leads a partition that another replica could take over.
    fn leads_for_others(&self) -> bool {
        let (image, me) = (self.core.image(), self.core.node.id);
        image.topics().partitions().any(|(.., it)| it.leader == Some(me) && it.isr.len() > 1)
    }

    /// A controlled shutdown: gives up what it leads, and keeps trying for `odradek.drain.timeout.ms`.
    pub(crate) async fn leave(&self) {
        if self.epoch.get() < 0 {
            return;
        }
        self.is_leaving.set(true);
        let config = &self.core.node.config;
        let deadline = self.core.rt.now() + millis(config.odradek_drain_timeout_ms);
        for tries in 1.. {
            let reply = self.send_heartbeat(true).await;
            // What it gave up has to be in effect before the next heartbeat says so.
            self.replica.waiting.settled().await;
            match reply {
                Ok(HeartbeatReply { should_shut_down: true, .. }) => break,
                Ok(_) if tries > LEAVE_TRIES && self.core.rt.now() >= deadline => {
                    tracing::warn!("the broker stops before others have all that it led");
                    break;
                }
                // One heartbeat starts the shutdown; other brokers may take their time.
                Ok(_) => self.core.rt.sleep(LEAVE_PAUSE).await,
                // The controllers may be electing another.
                Err(_)
                    if self.displaced().is_none()
                        && self.core.rt.now() < deadline
                        && self.leads_for_others() =>
                {
                    self.core.rt.sleep(AGAIN).await;
                }
                Err(failure) => {
                    tracing::warn!(
                        "the broker stops without having given up what it leads: {failure}"
                    );
                    break;
                }
            }
        }
    }
}

/// Runs for ever.
pub(super) async fn run(broker: Rc<Broker>) {
    let (mut told, mut clock) = (None, ClockCheck::default());
    let mut session_end = broker.core.rt.now() + broker.session();
    loop {
        let interval = broker.core.node.config.broker_heartbeat_interval_ms;
        // A session ends soon after a lost heartbeat.
        let pause = if told.is_some() { AGAIN } else { millis(interval) };
        select(broker.core.rt.sleep(pause), pin!(broker.heartbeat_due.1.recv_async())).await;
        if broker.core.is_draining() || broker.is_leaving.get() {
            return;
        }
        let failed = broker.renew_session(&mut session_end).await.err();
        if let Some(failure) = failed.as_ref().filter(|failure| told.as_ref() != Some(*failure)) {
            tracing::warn!("the controller took no heartbeat of this broker: {failure}");
        }
        told = failed;
        let applied = broker.replica.committed(|loader| loader.image().provenance());
        if let Some(ahead_ms) = clock.check(applied, broker.core.rt.wall_ms()) {
            tracing::warn!(
                ahead_ms,
                "this node's clock differs from the active controller's by more than a minute, so retention, \
                 timestamps and tokens differ between brokers; synchronize both clocks with NTP"
            );
        }
    }
}

/// Wait after a heartbeat that the controller did not take.
const AGAIN: Duration = Duration::from_millis(200);
/// Heartbeats that are sent before a broker stops in any case.
const LEAVE_TRIES: usize = 5;
/// Wait between them.
const LEAVE_PAUSE: Duration = Duration::from_millis(20);
