//! Connections that this node opens to others.
//!
//! | what | for |
//! |---|---|
//! | [`Channel`] | one connection with one owner: pipelined requests, and large responses without a copy |
//! | [`Peers`] | small requests to any node, over a few connections that are kept |
//!
//! Each is opened for a [`Peer`], which names the node that must respond; see `identity.rs`.
//!
//! Versions are negotiated with ApiVersions. Every wait has a timeout, every length from the wire
//! has a limit, and an unreachable node is retried only after a backoff.

mod channel;
mod connect;
mod ended;
pub mod facts;
mod fetch_scan;
mod identity;
mod incoming;
mod login;
pub mod offsets;
mod probe;
mod state;

use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use lean::SortedMap;

pub use config::listener::HostPort as Endpoint;
use engine::buf::FramePool;
use engine::rt::{Instant, Rt};
use engine::waiters::{FifoLock, Signal};
use futures_util::future::{Either, select};
use replication::backoff::Backoff;
use wire::schema::Message;

pub use self::channel::{Channel, ChannelOptions, OpenStage, PeerError, PeerResponse};
pub use self::connect::{has_only_other_addresses, reach};
pub use self::ended::{Attempt, has_ended};
pub use self::identity::{EMPTY, Misdirection, Peer, UnexpectedNode, greeting};
pub use self::incoming::{RecordsMemory, SplitRecords};
pub use self::state::PeerCore;
use crate::core::certificates::OutgoingSecurity;

/// A core's pool of connections for small requests. Each connection carries one request at a time,
/// so a slow request delays no other. When all are in use, requests get them in the order of their
/// arrival. Requests that must not wait for each other use separate pools; see [`PeerCore`].
pub struct Peers {
    rt: Rt,
    options: ChannelOptions,
    pub known: RefCell<SortedMap<Peer, Pool>>,
}

/// The connections to one other node, and its backoff.
#[derive(Default)]
pub struct Pool {
    /// Idle connections, each with the time of its last use; the most recent is last.
    pub idle: Vec<(Rc<Channel>, Instant)>,
    /// Connections in use.
    pub busy: usize,
    /// After failures to connect: the end of the backoff, and its length.
    pause: Option<(Instant, Backoff)>,
    /// When the latest attempt to connect ended, if it failed.
    failed: Option<Instant>,
    queue: Rc<Queue>,
}

impl Pool {
    fn recent_failure(&self, now: Instant) -> Option<Instant> {
        self.failed.filter(|at| now.since(*at) < FAILURE_KEPT)
    }
}

/// The requests that wait for a connection to one node. Only the first one watches the pool, so a long queue
/// costs the core nothing.
#[derive(Default)]
struct Queue {
    first: FifoLock,
    /// A connection is no longer in use.
    freed: Signal,
}

impl Peers {
    /// An empty pool whose requests carry `client_id`.
    pub fn new(rt: &Rt, client_id: impl Into<Rc<str>>, way: &Arc<OutgoingSecurity>) -> Self {
        let options = ChannelOptions {
            client_id: client_id.into(),
            response_bytes_max: RESPONSE_BYTES_MAX,
            pool: FramePool::new(POOL_BYTES),
            way: Arc::clone(way),
        };
        Self { rt: rt.clone(), options, known: RefCell::default() }
    }

    /// A pool with connections of its own, which shares this one's settings and spare buffers.
    fn beside(&self) -> Self {
        Self { rt: self.rt.clone(), options: self.options.clone(), known: RefCell::default() }
    }

    /// Sends a request in the newest version that both sides support, and waits for its response.
    /// The timeout includes connecting.
    ///
    /// # Errors
    /// If no response arrives. The request may still have been carried out.
    pub async fn call<'q, Q: Message<'q>>(
        &self,
        peer: &Peer,
        request: &Q,
        timeout: Duration,
    ) -> Result<PeerResponse, PeerError> {
        let deadline = self.rt.now() + timeout;
        let lent = self.take(peer, deadline).await?;
        let response = lent.channel.call(request, until(&self.rt, deadline)).await;
        match &response {
            Ok(_) => lent.give_back(),
            // The peer's process may have exited, so drop its idle connections too.
            Err(PeerError::Closed { .. }) => self.close_idle(peer),
            Err(_) => {}
        }
        response
    }

    /// Closes the idle connections to a node that may have restarted. The next request would fail on one.
    pub fn close_idle(&self, peer: &Peer) {
        if let Some(known) = self.known.borrow_mut().get_mut(peer) {
            known.idle.clear();
        }
    }

    /// When the latest attempt to connect to this node ended, if it failed, and was a moment ago.
    pub fn failed_to_open(&self, peer: &Peer) -> Option<Instant> {
        self.known.borrow().get(peer)?.recent_failure(self.rt.now())
    }

    fn has_idle(&self, peer: &Peer) -> bool {
        self.known.borrow().get(peer).is_some_and(|it| !it.idle.is_empty())
    }

    /// Opens a connection outside the pool, for large or long-running requests.
    pub async fn open(&self, peer: &Peer, timeout: Duration) -> Result<Channel, PeerError> {
        Channel::open(&self.rt, peer, &self.options, timeout).await
    }

    /// As [`Self::open`], but only as far as `opening` says.
    pub async fn open_as(
        &self,
        peer: &Peer,
        opening: OpenStage,
        timeout: Duration,
    ) -> Result<Channel, PeerError> {
        Channel::open_as(&self.rt, peer, &self.options, opening, timeout).await
    }

    async fn take(&self, peer: &Peer, deadline: Instant) -> Result<Lent<'_>, PeerError> {
        while self.rt.now() < deadline {
            let expired = async { self.rt.sleep_until(deadline).await };
            let lent = match select(pin!(self.reserve(peer)), pin!(expired)).await {
                Either::Left((Some(channel), _)) => Lent { peers: self, channel },
                Either::Left((None, _)) => return self.connect(peer, deadline).await,
                Either::Right(_) => break,
            };
            if !lent.channel.has_moved().await {
                return Ok(lent);
            }
            self.close_idle(peer);
        }
        Err(PeerError::Silent { endpoint: peer.endpoint.clone() })
    }

    /// Waits for a slot, and counts it as busy. Returns its connection, unless that has yet to be opened.
    async fn reserve(&self, peer: &Peer) -> Option<Rc<Channel>> {
        let queue = Rc::clone(&self.known.borrow_mut().entry(peer.clone()).or_default().queue);
        let _first = queue.first.lock().await;
        loop {
            let now = self.rt.now();
            let paused_until = {
                let mut all = self.known.borrow_mut();
                forget_idle(&mut all, now);
                let known = all.get_mut(peer).expect("a pool with a queue is kept");
                let idle = known.idle.pop().map(|(channel, _)| channel);
                let paused_until = known.pause.map(|(until, _)| until).filter(|until| *until > now);
                if idle.is_some() || paused_until.is_none() && known.busy < CONNECTIONS_MAX {
                    known.busy += 1;
                    return idle;
                }
                paused_until
            };
            match paused_until {
                Some(until) => self.rt.sleep_until(until).await,
                None => queue.freed.raised().await,
            }
        }
    }

    /// Opens a connection in a slot that is already counted as busy.
    async fn connect(&self, peer: &Peer, deadline: Instant) -> Result<Lent<'_>, PeerError> {
        let mut place = BusySlot { peers: self, peer, kept: false };
        let opened = Channel::open(&self.rt, peer, &self.options, until(&self.rt, deadline)).await;
        let mut all = self.known.borrow_mut();
        let known = all.entry(peer.clone()).or_default();
        match opened {
            Ok(channel) => {
                (known.pause, known.failed) = (None, None);
                place.kept = true;
                Ok(Lent { peers: self, channel: Rc::new(channel) })
            }
            Err(error) => {
                let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
                if let Some((_, last)) = known.pause {
                    backoff = last;
                    backoff.grow();
                }
                known.pause = Some((self.rt.now() + backoff.pause(), backoff));
                known.failed = Some(self.rt.now());
                drop(all);
                Err(error)
            }
        }
    }

    fn release(&self, peer: &Peer) {
        if let Some(known) = self.known.borrow_mut().get_mut(peer) {
            known.busy -= 1;
            known.queue.freed.raise();
        }
    }
}

/// Reserves one of a node's `CONNECTIONS_MAX` connections while connecting. Dropping it releases the
/// reservation, unless the connection was established.
struct BusySlot<'a> {
    peers: &'a Peers,
    peer: &'a Peer,
    kept: bool,
}

impl Drop for BusySlot<'_> {
    fn drop(&mut self) {
        if !self.kept {
            self.peers.release(self.peer);
        }
    }
}

/// A connection in use. Dropping it closes it, because a response may still be in flight.
struct Lent<'a> {
    peers: &'a Peers,
    channel: Rc<Channel>,
}

impl Lent<'_> {
    fn give_back(self) {
        let now = self.peers.rt.now();
        if let Some(known) = self.peers.known.borrow_mut().get_mut(self.channel.peer()) {
            known.idle.push((Rc::clone(&self.channel), now));
        }
    }
}

impl Drop for Lent<'_> {
    fn drop(&mut self) {
        self.peers.release(self.channel.peer());
    }
}

/// Closes idle connections before the other side does, and drops the state of unused nodes.
fn forget_idle(all: &mut SortedMap<Peer, Pool>, now: Instant) {
    all.retain(|_, known| {
        known.idle.retain(|(_, since)| now.since(*since) < IDLE_MAX);
        let pausing = known.pause.is_some_and(|(until, backoff)| until + backoff.pause() > now);
        let is_awaited = Rc::strong_count(&known.queue) > 1;
        let has_failed = known.recent_failure(now).is_some();
        known.busy > 0 || !known.idle.is_empty() || pausing || is_awaited || has_failed
    });
}

fn until(rt: &Rt, deadline: Instant) -> Duration {
    let now = rt.now();
    if now >= deadline { Duration::ZERO } else { deadline.since(now) }
}

/// The largest response to a small request: enough for the configuration of many topics.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// Bytes of buffers kept for reuse by later responses.
const POOL_BYTES: usize = 1 << 20;
/// Maximum number of connections to one node; further requests wait.
pub const CONNECTIONS_MAX: usize = 16;
/// How long a connection may stay idle. Brokers close theirs after ten minutes.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// The range of backoffs between attempts to connect. They are short, because a restarted node is
/// needed at once.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(320);
/// Longer than the time between the ends of two heartbeats that cannot connect.
const FAILURE_KEPT: Duration = Duration::from_secs(5);
