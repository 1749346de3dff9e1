//! Accepting connections: core 0 accepts for all cores, enforces the limits, and hands each
//! connection to the core with the fewest.
//!
//! One core accepts because few connections would hash unevenly over several listening sockets, and
//! because the limits need one place that counts. Accepting happens once per connection, so one
//! core keeps up.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use engine::rt::{Listener, StreamHandoff};

use super::ConnCore;
use super::service::Service;
use super::slots::{Limits, Pace};
use crate::calls::connections::{ConnectionCoreMove, Identity, Origin, Principal};
use crate::core::descriptors::Descriptors;
use crate::core::{Core, Notice};

/// Accepts on core 0 until the listener is shut down.
pub async fn accept<S: Service>(service: Rc<S>, listener: Listener, index: usize) {
    let core = service.conns();
    let pace = Pace::default();
    for accepted in 1_u64.. {
        match listener.accept().await {
            Ok((stream, peer)) => {
                admit(&service, index, stream, peer);
                let pause = creation_pause(core, index, &pace);
                if !pause.is_zero() {
                    core.metrics.connections_throttled.inc();
                    core.rt.sleep(pause).await;
                }
            }
            Err(_) if core.is_draining() => return,
            // The listener was shut down, for example after a failed start.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => return,
            Err(error) => {
                if let Some(suppressed) = core.log_limits.accepts.pass(core.rt.now()) {
                    logging::warn!(
                        suppressed,
                        "cannot accept connections: {error}; is the limit on open files (ulimit -n) reached?"
                    );
                }
                core.rt.sleep(ACCEPT_PAUSE).await;
            }
        }
        if accepted.is_multiple_of(ACCEPTS_PER_TURN) {
            core.rt.yield_now().await;
        }
    }
}

/// Whether the listener is exempt from the broker-wide limits. Many clients must not be able to cut
/// the nodes off from each other.
pub(super) fn is_exempt(core: &Core, listener: usize) -> bool {
    let node = &core.node;
    let is_inter_broker = *node.listening(listener).name == *node.config.inter_broker_listener();
    node.is_for_controllers(listener) || (is_inter_broker && node.listeners.len() > 1)
}

/// How long the listener pauses after accepting a connection, to enforce
/// `max.connection.creation.rate`.
fn creation_pause(core: &ConnCore, listener: usize, own: &Pace) -> Duration {
    let (now, config) = (core.rt.now(), core.config());
    let rate = config.listener_limits(&core.node.listening(listener).name).creation_rate;
    let pause = rate.map_or(Duration::ZERO, |rate| own.count(now, rate));
    match is_exempt(core, listener) {
        true => pause,
        false => pause.max(core.slots.pace.count(now, config.max_connection_creation_rate)),
    }
}

fn admit<S: Service>(service: &Rc<S>, listener: usize, stream: StreamHandoff, peer: SocketAddr) {
    let core = service.conns();
    let files = Descriptors::divide(core.rt.open_files_max(), core.node.cores);
    let files = files.beside_registry(core.node.config.has_registry());
    let share = if is_exempt(core, listener) { files.connections } else { files.of_clients() };
    let share = share.saturating_sub(core.quotas.held.get());
    if core.quotas.is_on()
        && core.slots.taken() < share
        && let Some(late) = too_early(core, peer.ip())
    {
        return hold(core, stream, late);
    }
    let config = core.config();
    let own = config.listener_limits(&core.node.listening(listener).name).connections;
    let limits = Limits {
        node: if is_exempt(core, listener) { usize::MAX } else { config.max_connections as usize },
        listener: own.map_or(usize::MAX, |most| most as usize),
        ip: config.max_connections_from(peer.ip()) as usize,
        files: (share, files.limit),
    };
    let (slot, to) = match core.slots.take(peer.ip(), listener, limits) {
        Ok(taken) => taken,
        Err(full) => {
            core.metrics.connections_over_limit.inc();
            if let Some(suppressed) = core.log_limits.limits.pass(core.rt.now()) {
                logging::warn!(%peer, suppressed, "connection not accepted: {full}");
            }
            return;
        }
    };
    core.metrics.connections_accepted.inc();
    let identity = Identity {
        peer,
        listener,
        principal: Principal::anonymous(),
        groups: Default::default(),
        origin: Origin::Direct,
        login: core.node.listening(listener).logins.as_ref().map(|_| Box::default()),
        software: None,
        has_called_own_host: false,
        slot,
        moves: 0,
        broker: None,
        moved_with: None,
        chain: None,
    };
    let core_move = ConnectionCoreMove {
        stream,
        tls: None,
        unread: Vec::new(),
        identity,
        share_sessions: Vec::new(),
    };
    if to == core.id() {
        super::adopt(service, core_move);
    } else {
        core.notify(to, Notice::Adopt(Box::new(core_move)));
    }
}

/// If `ip` has exceeded its `connection_creation_rate` quota, the time until it may connect again.
/// Otherwise charges the connection to the quota and returns `None`.
fn too_early(core: &Core, ip: IpAddr) -> Option<Duration> {
    let (now, config) = (core.rt.now(), &core.node.config);
    let accounts = &core.node.client_usage.accounts;
    let limit = core.with_image(|image| accounts.of_address(now, image.quotas(), ip))?;
    let windows = u64::from(config.quota_window_num - 1);
    let burst = Duration::from_secs(windows * u64::from(config.quota_window_size_seconds));
    let late = limit.account.owed(now).saturating_sub(burst);
    if late.is_zero() {
        limit.account.charge(now, limit.cost(1.0));
    }
    (!late.is_zero()).then_some(late)
}

/// Closes a throttled connection after a delay, so that its client does not retry at once.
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

/// Connections accepted before the core's other tasks run. With one per turn, a new client would wait for as
/// many turns of a busy core as there are connections before it in the backlog.
const ACCEPTS_PER_TURN: u64 = 64;
/// Maximum number of throttled connections waiting to be closed.
const HELD_MAX: usize = 1_000;
/// The longest delay before a throttled connection is closed, as in Kafka.
const HELD_FOR: Duration = Duration::from_secs(1);
/// Delay after a failed accept: closing connections frees file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
