//! Connections: one task on one core each, from the socket to the handlers and back.
//!
//! ```text
//! socket ─ read: frames ─ request: header, row of the API table ─ lane: handlers in order ─ write ─▶
//!            │ memory: admission                                     │
//!            └───────────── watch: deadlines, by the core's sweep ───┘
//! ```
//!
//! A connection's state, apart from its buffers, is one `Send` struct ([`ConnectionCoreMove`]), so that it
//! can move to the core that gets most of its traffic.

mod admission;
pub mod budget;
pub mod claim;
pub mod close;
pub mod fetch_watches;
mod flow;
pub mod framing;
mod lane;
pub mod listen;
pub mod loans;
pub mod memory;
pub mod misdirected;
pub mod node_logins;
pub mod read;
pub mod reply;
mod request_waker;
mod secure;
pub mod service;
pub mod slots;
pub mod socket;
mod state;
mod sweep;
pub mod traffic;
pub mod turn;
pub mod watch;
pub mod withdrawal;
mod write;
pub mod writers;

use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::CoreId;
use engine::meter::Counter;
use engine::rt::{Instant, Stream};
use engine::waiters::FifoLock;

use self::close::{CloseReason, Severity};
use self::fetch_watches::{FetchWatches, LastFetch};
use self::flow::Ending;
pub use self::lane::Order;
use self::loans::Loans;
use self::read::Reader;
use self::service::Service;
use self::socket::Socket;
pub use self::state::ConnCore;
pub use self::sweep::sweep;
use self::traffic::Traffic;
use self::watch::Watch;
use crate::calls::connections::{
    BrokerHungUp, ConnectionClosed, ConnectionMoved, ConnectionSlot, Usage,
};
pub use crate::calls::connections::{ConnectionCoreMove, Identity};
use crate::calls::share_partitions::ShareSession;
use crate::core::authorizer::LastGrant;
use crate::core::quotas::Limits;
use crate::core::{Core, Notice};

/// One connection of this core, as its handlers see it.
pub struct Conn {
    pub identity: RefCell<Identity>,
    pub watch: Rc<Watch>,
    pub traffic: Traffic,
    /// The peer's address, formatted as in descriptions of group members.
    pub host: Box<str>,
    /// Largest frame that the client may send now: less before it has logged in.
    pub frame_bytes_max: Rc<Cell<usize>>,
    pub made: Instant,
    /// Whether the connection is on a listener of `controller.listener.names`.
    pub for_controllers: bool,
    /// Whether a follower fetches over this connection. If so, a pipelined fetch ends the current
    /// long poll, because the leader must learn the synced offset in that fetch at once.
    pub of_replica: Cell<bool>,
    /// Whether that follower has shown the current epoch of a registered broker.
    pub of_registered: Cell<bool>,
    /// The zero-copy responses that the follower is not yet known to have read.
    pub loans: Loans,
    /// The watches that the last Fetch request has left for the next.
    pub fetch_watches: Cell<Option<Box<FetchWatches>>>,
    pub last_fetch: Cell<LastFetch>,
    /// A fetch session for which this core had no room, and the core that holds it.
    pub session_holder: Cell<Option<(i32, CoreId)>>,
    /// The share sessions that were opened on this connection, except one that a running request has taken out.
    pub share_sessions: RefCell<Vec<ShareSession>>,
    throttle: Throttle,
    /// The requests that were read on this core.
    pub requests: Counter,
    /// Keeps the order of pipelined offset commits while one waits for the audit log.
    pub audited_commits: FifoLock,
    pub last_grant: RefCell<LastGrant>,
    /// The quotas that apply to the client.
    pub limits: RefCell<Option<Rc<Limits>>>,
    /// The client id of the latest request. Cached, because it rarely changes on a connection.
    client_id: RefCell<Rc<str>>,
}

#[derive(Default)]
struct Throttle {
    /// When the client's throttle ends. No further request is served until then.
    muted: Cell<Option<Instant>>,
    /// For how long the client was throttled on this core.
    throttled: Cell<Duration>,
}

impl Conn {
    /// Creates the state of a connection on this core. Also used for a client whose request a
    /// broker forwards.
    pub fn new(core: &ConnCore, identity: Identity) -> Rc<Self> {
        let most = core.memory.frame_bytes_max;
        let is_unauthenticated =
            identity.login.as_ref().is_some_and(|login| login.session.is_none());
        let strangers = || core.node.config.sasl_server_max_receive_size;
        let frame_bytes_max = match is_unauthenticated {
            true => usize::try_from(strangers()).unwrap_or(most).min(most),
            false => most,
        };
        let client_id = Rc::from(identity.moved_with.as_ref().map_or("", |it| &*it.client_id));
        Rc::new(Self {
            frame_bytes_max: Rc::new(Cell::new(frame_bytes_max)),
            made: core.rt.now(),
            for_controllers: core.node.is_for_controllers(identity.listener),
            of_replica: Cell::new(false),
            of_registered: Cell::new(false),
            loans: Loans::default(),
            fetch_watches: Cell::new(None),
            last_fetch: Cell::new(LastFetch::Usual),
            session_holder: Cell::new(None),
            share_sessions: RefCell::default(),
            host: host_of(identity.peer.ip()).into(),
            identity: RefCell::new(identity),
            watch: Rc::new(Watch::new()),
            traffic: Traffic::new(core.cores()),
            throttle: Throttle::default(),
            requests: Counter::default(),
            audited_commits: FifoLock::default(),
            last_grant: RefCell::default(),
            limits: RefCell::default(),
            client_id: RefCell::new(client_id),
        })
    }

    /// Whether the client sends raw SASL messages without a request header.
    #[inline]
    pub fn is_bare(&self) -> bool {
        let identity = self.identity.borrow();
        identity.login.as_ref().is_some_and(|login| login.is_bare)
    }

    /// Throttles the client for `time` from now.
    pub fn mute(&self, now: Instant, time: Duration) {
        let until = now + time;
        let from = self.throttle.muted.get().unwrap_or(now).clamp(now, until);
        self.throttle.throttled.set(self.throttle.throttled.get() + until.since(from));
        self.pause(until);
    }

    /// Serves no further request until then.
    pub fn pause(&self, until: Instant) {
        self.throttle.muted.set(self.throttle.muted.get().max(Some(until)));
    }

    /// What the connection has done, here and on the cores that it has come from.
    pub fn usage(&self) -> Usage {
        let identity = self.identity.borrow();
        let earlier = identity.moved_with.as_deref();
        Usage {
            opened: earlier.map_or(self.made, |it| it.opened),
            requests: self.requests.get() + earlier.map_or(0, |it| it.requests),
            throttled: self.throttle.throttled.get()
                + earlier.map_or(Duration::ZERO, |it| it.throttled),
            client_id: self.client_id.borrow().to_string(),
        }
    }

    /// The client id of the latest request.
    pub fn last_client_id(&self) -> Rc<str> {
        Rc::clone(&self.client_id.borrow())
    }

    /// Returns the client id, reusing the allocation if it is the same as in the previous request.
    pub fn intern_client_id(&self, client_id: &str) -> Rc<str> {
        let mut known = self.client_id.borrow_mut();
        if **known != *client_id {
            *known = Rc::from(client_id);
        }
        Rc::clone(&known)
    }
}

/// Formats an address as Java does, because people search group descriptions for that form.
fn host_of(ip: IpAddr) -> String {
    match ip.to_canonical() {
        IpAddr::V4(ip) => format!("/{ip}"),
        IpAddr::V6(ip) => {
            let parts = ip.segments().map(|part| format!("{part:x}"));
            format!("/{}", parts.join(":"))
        }
    }
}

/// Serves the connection on this core from here on.
pub fn adopt<S: Service>(service: &Rc<S>, core_move: ConnectionCoreMove) {
    let core = service.conns();
    let ConnectionCoreMove { stream, tls, unread, identity, share_sessions } = core_move;
    let stream = match Stream::adopt(&core.rt, stream) {
        Ok(stream) => stream,
        Err(error) => {
            report(core, &identity, &CloseReason::Adoption(error));
            return core.notify(CoreId(0), Notice::Closed(ConnectionClosed(identity.slot)));
        }
    };
    let conn = Conn::new(core, identity);
    conn.share_sessions.replace(share_sessions);
    let entry = core.watches.borrow_mut().insert(Rc::clone(&conn.watch));
    let open = core.open.borrow_mut().insert(Rc::downgrade(&conn));
    core.metrics.connections.inc();
    // A connection that was between two cores has missed the search of both.
    withdrawal::end_if_withdrawn(core, &conn);
    let task = serve(
        Rc::clone(service),
        conn,
        Socket::resume(stream, tls, &core.tls_buffer),
        unread,
        Registered { core: Rc::clone(core), entry, open },
    );
    drop(core.rt.spawn("connection", task));
}

/// A connection's entries in the core's lists. Dropping removes them, even if the task panics.
struct Registered {
    core: Rc<ConnCore>,
    entry: usize,
    open: usize,
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.core.watches.borrow_mut().remove(self.entry);
        self.core.open.borrow_mut().remove(self.open);
        self.core.metrics.connections.dec();
        self.core.closed.wake_all();
    }
}

async fn serve<S: Service>(
    service: Rc<S>,
    conn: Rc<Conn>,
    socket: Socket,
    unread: Vec<u8>,
    _entry: Registered,
) {
    let core = service.conns();
    let slot = SlotReturn {
        core: Rc::<Core>::clone(core),
        slot: Some(conn.identity.borrow().slot.clone()),
    };
    let socket = match secure::secure(core, &conn, socket).await {
        Ok(socket) => socket,
        Err(reason) => return report(core, &conn.identity.borrow(), &reason),
    };
    let (memory, most) = (Rc::clone(&core.memory), Rc::clone(&conn.frame_bytes_max));
    let reader = Reader::new(socket.clone(), memory, &unread, most);
    drop(unread);
    let _deadline = secure::limit_login(core, &conn);
    match flow::run(&service, &conn, socket, reader).await {
        Ending::Closed(reason) => {
            service.closed(&conn);
            let identity = conn.identity.borrow();
            report(core, &identity, &reason);
            if let Some(broker) = identity.broker {
                core.notify(CoreId(0), Notice::HungUp(BrokerHungUp(broker)));
            }
        }
        Ending::Moved(to, mut core_move) => {
            core_move.identity.moved_with = Some(Box::new(conn.usage()));
            core.metrics.connections_moved.inc();
            let peer = conn.identity.borrow().peer;
            logging::debug!(%peer, from = core.id().0, to = to.0, "connection moved");
            slot.keep();
            core.notify(CoreId(0), Notice::Moved(ConnectionMoved(to)));
            core.notify(to, Notice::Adopt(core_move));
        }
    }
}

/// Releases a connection's slot in the limits on drop, even if its task panics.
struct SlotReturn {
    core: Rc<Core>,
    slot: Option<ConnectionSlot>,
}

impl SlotReturn {
    fn keep(mut self) {
        self.slot = None;
    }
}

impl Drop for SlotReturn {
    fn drop(&mut self) {
        if let Some(slot) = self.slot.take() {
            self.core.notify(CoreId(0), Notice::Closed(ConnectionClosed(slot)));
        }
    }
}

fn report(core: &Core, identity: &Identity, reason: &CloseReason) {
    core.metrics.connections_closed.inc();
    let peer = identity.peer;
    let listener = &core.node.listening(identity.listener).name;
    match reason.severity() {
        Severity::Quiet => logging::debug!(%peer, listener, "connection closed: {reason}"),
        Severity::Notable => {
            core.metrics.connections_refused.inc();
            if let Some(suppressed) = core.log_limits.rejections.pass(core.rt.now()) {
                logging::warn!(%peer, listener, suppressed, "connection closed: the client {reason}");
            }
        }
        Severity::Defect => logging::error!(%peer, listener, "connection closed: {reason}"),
    }
}

#[cfg(test)]
mod tests {
    use super::host_of;

    #[test]
    fn hosts_are_written_as_java_writes_them() {
        let host = |ip: &str| host_of(ip.parse().expect("an address"));
        assert_eq!(host("192.0.2.1"), "/192.0.2.1");
        assert_eq!(host("::ffff:192.0.2.1"), "/192.0.2.1");
        assert_eq!(host("::1"), "/0:0:0:0:0:0:0:1");
        assert_eq!(host("2001:db8::a"), "/2001:db8:0:0:0:0:0:a");
    }
}
