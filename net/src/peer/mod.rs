//! Connections that this node opens to others.
//!
//! | what | for |
//! |---|---|
//! | [`Channel`] | one connection with one owner: requests in a row, large answers without another copy |
//! | [`Peers`] | small requests to any node, over a few connections that are kept |
//!
//! Versions are agreed on by ApiVersions. Every wait has an end, every length from the wire a limit, and
//! a node that cannot be reached is not tried again at once.

mod channel;
mod connect;
mod login;
mod probe;
mod state;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use config::listener::HostPort as Endpoint;
use engine::buf::FramePool;
use engine::rt::{Instant, Rt};
use replication::backoff::Backoff;
use wire::schema::Message;

pub(crate) use self::channel::{Channel, ChannelOptions, PeerError, PeerResponse};
pub(crate) use self::state::PeerCore;
use crate::core::certificates::Outgoing;

/// A core's connections for small requests. One request at a time is on a connection, so that a slow one
/// holds up no other; what must never wait for others has `Peers` of its own.
pub(crate) struct Peers {
    rt: Rt,
    options: ChannelOptions,
    known: RefCell<BTreeMap<Endpoint, Pool>>,
}

/// What is known of another node.
#[derive(Default)]
struct Pool {
    /// Connections that nobody uses, the one used last at the end, and since when.
    idle: Vec<(Rc<Channel>, Instant)>,
    /// Connections in use.
    busy: usize,
    /// After failures to connect: until when it is left alone, and how long that was.
    pause: Option<(Instant, Backoff)>,
}

impl Peers {
    /// No connections yet. Others see the client id in their logs.
    pub(crate) fn new(rt: &Rt, client_id: impl Into<Rc<str>>, way: &Arc<Outgoing>) -> Self {
        let options = ChannelOptions {
            client_id: client_id.into(),
            response_bytes_max: RESPONSE_BYTES_MAX,
            pool: FramePool::new(POOL_BYTES),
            way: Arc::clone(way),
        };
        Self { rt: rt.clone(), options, known: RefCell::default() }
    }

    /// Sends a request in the newest version that both sides know, and waits for its answer: for
    /// `timeout` at most, connecting included.
    ///
    /// # Errors
    /// Also when the request may have been carried out and its answer was lost.
    pub(crate) async fn ask<'q, Q: Message<'q>>(
        &self,
        endpoint: &Endpoint,
        request: &Q,
        timeout: Duration,
    ) -> Result<PeerResponse, PeerError> {
        let deadline = self.rt.now() + timeout;
        let lent = self.take(endpoint, deadline).await?;
        let answer = lent.channel.ask(request, until(&self.rt, deadline)).await;
        match &answer {
            Ok(_) => lent.give_back(),
            // Its process may have ended, and then the other connections are of no use, either.
            Err(PeerError::Closed { .. }) => {
                if let Some(known) = self.known.borrow_mut().get_mut(endpoint) {
                    known.idle.clear();
                }
            }
            Err(_) => {}
        }
        answer
    }

    /// A connection of its own, for who sends large or long requests.
    pub(crate) async fn open(
        &self,
        endpoint: &Endpoint,
        timeout: Duration,
    ) -> Result<Channel, PeerError> {
        Channel::open(&self.rt, endpoint, &self.options, timeout).await
    }

    async fn take(&self, endpoint: &Endpoint, deadline: Instant) -> Result<Lent<'_>, PeerError> {
        loop {
            let now = self.rt.now();
            if now >= deadline {
                return Err(PeerError::Silent { endpoint: endpoint.clone() });
            }
            let wait = {
                let mut all = self.known.borrow_mut();
                forget_idle(&mut all, now);
                let known = all.entry(endpoint.clone()).or_default();
                if let Some((channel, _)) = known.idle.pop() {
                    known.busy += 1;
                    return Ok(Lent { peers: self, channel });
                }
                match known.pause {
                    Some((until, _)) if until > now => Some(until),
                    _ if known.busy >= CONNECTIONS_MAX => Some(now + POLL_INTERVAL),
                    _ => {
                        known.busy += 1;
                        None
                    }
                }
            };
            match wait {
                Some(until) => self.rt.sleep_until(until.min(deadline)).await,
                None => return self.connect(endpoint, deadline).await,
            }
        }
    }

    /// Connects in a place that is counted as busy.
    async fn connect(&self, endpoint: &Endpoint, deadline: Instant) -> Result<Lent<'_>, PeerError> {
        let mut place = BusySlot { peers: self, endpoint, kept: false };
        let opened =
            Channel::open(&self.rt, endpoint, &self.options, until(&self.rt, deadline)).await;
        let mut all = self.known.borrow_mut();
        let known = all.entry(endpoint.clone()).or_default();
        match opened {
            Ok(channel) => {
                known.pause = None;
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
                drop(all);
                Err(error)
            }
        }
    }

    fn release(&self, endpoint: &Endpoint) {
        if let Some(known) = self.known.borrow_mut().get_mut(endpoint) {
            known.busy -= 1;
        }
    }
}

/// A place among the busy connections, given back unless a connection has taken it.
struct BusySlot<'a> {
    peers: &'a Peers,
    endpoint: &'a Endpoint,
    kept: bool,
}

impl Drop for BusySlot<'_> {
    fn drop(&mut self) {
        if !self.kept {
            self.peers.release(self.endpoint);
        }
    }
}

/// A connection in use. Dropped, it is closed: an answer may still be on its way.
struct Lent<'a> {
    peers: &'a Peers,
    channel: Rc<Channel>,
}

impl Lent<'_> {
    fn give_back(self) {
        let now = self.peers.rt.now();
        if let Some(known) = self.peers.known.borrow_mut().get_mut(self.channel.endpoint()) {
            known.idle.push((Rc::clone(&self.channel), now));
        }
    }
}

impl Drop for Lent<'_> {
    fn drop(&mut self) {
        self.peers.release(self.channel.endpoint());
    }
}

/// Closes connections before the other side does, and forgets who is asked no more.
fn forget_idle(all: &mut BTreeMap<Endpoint, Pool>, now: Instant) {
    all.retain(|_, known| {
        known.idle.retain(|(_, since)| now.since(*since) < IDLE_MAX);
        let pausing = known.pause.is_some_and(|(until, backoff)| until + backoff.pause() > now);
        known.busy > 0 || !known.idle.is_empty() || pausing
    });
}

fn until(rt: &Rt, deadline: Instant) -> Duration {
    let now = rt.now();
    if now >= deadline { Duration::ZERO } else { deadline.since(now) }
}

/// Largest answer to a small request: the effective configuration of many topics.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// Memory of buffers that are kept for the next answers.
const POOL_BYTES: usize = 1 << 20;
/// Connections to one node; more requests wait in line.
const CONNECTIONS_MAX: usize = 16;
/// How often who waits in line looks for a free connection.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// A connection that nobody needed for so long is closed. Brokers close theirs after ten minutes.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// Waits between attempts to connect: short ones, as a node that was started again is missed at once.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(320);

#[cfg(test)]
mod tests;
