//! Listening: core 0 accepts for all cores, counts, and hands each connection to the core with the
//! fewest.
//!
//! Few connections hash unevenly over several listening sockets, and the limits on connections need
//! one place that counts; a connection is accepted once and then lives elsewhere, so one core can
//! do it for all.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use engine::ids::CoreId;
use engine::rt::{Listener, StreamHandoff};

use crate::calls::connections::{ConnectionClosed, ConnectionMoved, Handover, Identity, Principal};
use crate::core::{Core, Notice, Take};

impl Take for ConnectionClosed {
    fn take(self, core: &Rc<Core>, from: CoreId) {
        core.connection_slots.free(from, &self.0);
    }
}

impl Take for ConnectionMoved {
    fn take(self, core: &Rc<Core>, from: CoreId) {
        core.connection_slots.moved(from, self.0);
    }
}

/// Accepts on core 0 until the listener is shut down.
pub(crate) async fn accept(core: Rc<Core>, listener: Listener, index: usize) {
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => admit(&core, index, stream, peer),
            Err(_) if core.is_draining() => return,
            // It was shut down, as when a start fails.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => return,
            Err(error) => {
                if let Some(unsaid) = core.log_limits.accepts.pass(core.rt.now()) {
                    tracing::warn!(
                        unsaid,
                        "cannot accept connections: {error}; is the limit on open files (ulimit -n) reached?"
                    );
                }
                core.rt.sleep(ACCEPT_PAUSE).await;
            }
        }
        core.rt.yield_now().await;
    }
}

fn admit(core: &Rc<Core>, listener: usize, stream: StreamHandoff, peer: SocketAddr) {
    if core.quotas.is_on()
        && let Some(late) = too_early(core, peer.ip())
    {
        return hold(core, stream, late);
    }
    let config = core.config();
    let (node_max, ip_max) =
        (config.max_connections as usize, config.max_connections_per_ip as usize);
    let (slot, to) = match core.connection_slots.take(peer.ip(), node_max, ip_max) {
        Ok(taken) => taken,
        Err(full) => {
            core.metrics.connections_over_limit.inc();
            if let Some(unsaid) = core.log_limits.limits.pass(core.rt.now()) {
                tracing::warn!(%peer, unsaid, "connection not accepted: {full}");
            }
            return;
        }
    };
    core.metrics.connections_accepted.inc();
    let identity = Identity {
        peer,
        listener,
        principal: Principal::anonymous(),
        login: core.node.listening(listener).logins.as_ref().map(|_| Box::default()),
        software: None,
        slot,
        moves: 0,
        broker: None,
    };
    let handover = Handover { stream, tls: None, unread: Vec::new(), identity };
    if to == core.id() {
        Box::new(handover).take(core, to);
    } else {
        core.tell(to, Notice::Adopt(Box::new(handover)));
    }
}

/// How much too early a connection comes for its address's `connection_creation_rate`.
fn too_early(core: &Core, ip: IpAddr) -> Option<Duration> {
    let (now, config) = (core.rt.now(), &core.node.config);
    let accounts = &core.node.accounts;
    let limit = core.with_image(|image| accounts.of_address(now, image.quotas(), ip))?;
    let windows = u64::from(config.quota_window_num - 1);
    let burst = Duration::from_secs(windows * u64::from(config.quota_window_size_seconds));
    let late = limit.account.owed(now).saturating_sub(burst);
    if late.is_zero() {
        limit.account.charge(now, limit.cost(1.0));
    }
    (!late.is_zero()).then_some(late)
}

/// Closes a connection after a while: its client would otherwise try again at once.
fn hold(core: &Rc<Core>, stream: StreamHandoff, late: Duration) {
    core.metrics.connections_throttled.inc();
    let held = core.quotas.held.get();
    if held >= HELD_MAX {
        return;
    }
    core.quotas.held.set(held + 1);
    let of = Rc::clone(core);
    let wait = async move {
        of.rt.sleep(late.min(HELD_FOR)).await;
        drop(stream);
        of.quotas.held.set(of.quotas.held.get() - 1);
    };
    core.rt.spawn("throttled-connection", wait).detach();
}

/// Connections that are kept open only to be closed.
const HELD_MAX: usize = 1_000;
/// As in Kafka.
const HELD_FOR: Duration = Duration::from_secs(1);
/// Wait after a failed accept: descriptors come back as connections end.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
