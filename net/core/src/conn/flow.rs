//! The task of one connection: receives requests, starts them, and sends their responses.
//!
//! Three things progress independently and are polled together: the receive (which owns the reader
//! while it waits), the next request that has arrived but may not start yet, and the queue of
//! running requests (`Lane`). Whichever is ready first decides the next step. A peer that closes its
//! sending side still gets its responses.

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use engine::ids::CoreId;
use engine::rt::{Instant, Timer};
use smallvec::SmallVec;

use super::admission::Admission;
use super::close::CloseReason;
use super::lane::{Lane, Order};
use super::read::{ReadEnd, Reader};
use super::reply::{Reply, Response};
use super::service::{Request, Service};
use super::socket::Socket;
use super::watch::Watch;
use super::{Conn, ConnCore, ConnectionCoreMove, write};

/// Why a connection's task ended.
pub(super) enum Ending {
    /// The connection is closed.
    Closed(CloseReason),
    /// The connection moves to another core.
    Moved(CoreId, Box<ConnectionCoreMove>),
}

/// Serves the connection until it closes or moves to another core.
pub(super) async fn run<S: Service>(
    service: &Rc<S>,
    conn: &Rc<Conn>,
    stream: Socket,
    reader: Box<Reader>,
) -> Ending {
    let core = service.conns();
    let mut flow = Flow {
        service,
        core,
        conn,
        stream,
        reader: Some(reader),
        receiving: None,
        next: None,
        admission: Admission::default(),
        lane: Lane::new(IN_FLIGHT_MAX, conn.watch.holdings()),
        ended: None,
        deaf: false,
        destination: None,
        unmuting: None,
    };
    let outcome = flow.run(S::Request::serve, Reader::fill).await;
    drop((flow.receiving.take(), flow.next.take(), std::mem::take(&mut flow.admission)));
    let Flow { stream, lane, reader, .. } = flow;
    let reason = match (outcome, reader) {
        (Ok(to), Some(reader)) => {
            drop(stream);
            match begin_core_move(conn, *reader) {
                Ok(core_move) => return Ending::Moved(to, Box::new(core_move)),
                Err(reason) => return Ending::Closed(reason),
            }
        }
        (Ok(_), None) => unreachable!("a connection moves with its reader in hand"),
        (Err(reason), _) => reason,
    };
    if !lane.is_empty() {
        conn.watch.set_gone();
        drop(core.rt.spawn("connection-drain", lane.drain()));
    }
    stream.shutdown().await;
    Ending::Closed(reason)
}

fn begin_core_move(conn: &Conn, reader: Reader) -> Result<ConnectionCoreMove, CloseReason> {
    let (stream, unread) = reader.into_parts();
    let (stream, tls) = stream.into_handoff().map_err(CloseReason::Adoption)?;
    let mut identity = conn.identity.borrow().clone();
    identity.moves += 1;
    Ok(ConnectionCoreMove {
        stream,
        tls,
        unread,
        identity,
        share_sessions: conn.share_sessions.take(),
    })
}

struct Flow<'a, S: Service, F> {
    service: &'a Rc<S>,
    core: &'a ConnCore,
    conn: &'a Rc<Conn>,
    stream: Socket,
    /// `None` while a receive in progress owns the reader.
    reader: Option<Box<Reader>>,
    /// The reader during a receive that needs no other buffer, and so no future.
    receiving: Option<Box<Reader>>,
    /// A request that has arrived but may not start yet.
    next: Option<S::Request>,
    admission: Admission,
    lane: Lane<F>,
    /// Set, with the reason, once nothing more will be received.
    ended: Option<CloseReason>,
    /// The bytes after the last request are invalid, so nothing more is parsed.
    deaf: bool,
    /// The core to move to as soon as nothing is in flight.
    destination: Option<CoreId>,
    /// Fires when a throttled client may be served again.
    unmuting: Option<Pin<Box<Timer>>>,
}

/// What the task does next.
enum Event {
    /// The oldest request's response is ready. `can_pass` allows serving other connections before
    /// sending it. It is set if the request completed without waiting and the response is small, so
    /// that the delay holds little memory.
    Respond { can_pass: bool },
    /// Nothing is left to do.
    End(CloseReason),
    /// The connection should move to this core, and no request is in flight.
    Move(CoreId),
    /// More data arrived after requests were started; yield to other tasks first.
    Turn,
}

/// What a connection has been sent since it last had no request waiting.
#[derive(Default)]
struct Backlog {
    responses: usize,
    bytes: usize,
}

impl Backlog {
    fn count(&mut self, sent_bytes: usize) {
        self.responses = self.responses.saturating_add(1);
        self.bytes = self.bytes.saturating_add(sent_bytes);
    }

    /// Ordinary clients send a few small requests together, as librdkafka does with Metadata and
    /// FindCoordinator. In the queue for a turn, each would wait for every connection with a long backlog.
    fn is_short(&self) -> bool {
        self.responses <= SHORT_BACKLOG_RESPONSES && self.bytes <= SHORT_BACKLOG_BYTES
    }
}

impl<S: Service, F: Future<Output = Reply>> Flow<'_, S, F> {
    /// Returns the core to move to, or why the connection ends.
    async fn run<G>(
        &mut self,
        start: impl Fn(S::Request) -> F,
        fill: impl Fn(Box<Reader>, Rc<Watch>) -> G,
    ) -> Result<CoreId, CloseReason>
    where
        G: Future<Output = (Box<Reader>, Result<bool, ReadEnd>)>,
    {
        let mut filling = pin!(None);
        let mut backlog = Backlog::default();
        loop {
            let event = poll_fn(|cx| self.poll(cx, filling.as_mut(), &start, &fill)).await;
            let sent_bytes = match event {
                Event::Respond { can_pass } => {
                    if can_pass {
                        // Serve other connections first, so that their responses and this one go out back to
                        // back. A client with many connections on one thread then wakes up once for all of
                        // them. Waking a client costs more than serving a small request.
                        self.core.rt.pass().await;
                    }
                    self.send_responses().await?
                }
                Event::End(reason) => return Err(reason),
                Event::Move(to) => return Ok(to),
                Event::Turn => 0,
            };
            let takes_turn = match &self.next {
                None => {
                    backlog = Backlog::default();
                    false
                }
                // Producers with `acks=all` would wait with a follower.
                Some(_) if self.conn.of_replica.get() => false,
                Some(next) if next.order() != Order::Pipelined && self.lane.is_empty() => {
                    backlog.count(sent_bytes);
                    !backlog.is_short()
                }
                Some(_) => false,
            };
            match takes_turn {
                true => self.core.turn.wait(&self.core.rt).await,
                false => self.core.rt.yield_now().await,
            }
        }
    }

    fn poll<G>(
        &mut self,
        cx: &mut Context<'_>,
        mut filling: Pin<&mut Option<G>>,
        start: &impl Fn(S::Request) -> F,
        fill: &impl Fn(Box<Reader>, Rc<Watch>) -> G,
    ) -> Poll<Event>
    where
        G: Future<Output = (Box<Reader>, Result<bool, ReadEnd>)>,
    {
        let watch = &self.conn.watch;
        watch.attend(cx.waker());
        if let Some(reason) = watch.killed() {
            return Poll::Ready(Event::End(reason));
        }
        if self.core.is_draining() && self.ended.is_none() {
            self.ended = Some(CloseReason::Stopping);
        }
        let was_idle = self.lane.is_empty();
        let (mut has_begun, mut is_first) = (false, true);
        loop {
            has_begun |= self.start(cx, start);
            let has_response = match std::mem::take(&mut is_first) {
                _ if self.lane.is_empty() => false,
                true => self.lane.poll(cx).is_ready(),
                false => self.lane.poll_again(cx).is_ready(),
            };
            watch.set_in_flight(self.lane.len());
            if has_response {
                let is_small =
                    matches!(self.lane.head(), Some(Reply::Send(it)) if it.len() <= SMALL_BYTES);
                return Poll::Ready(Event::Respond { can_pass: was_idle && is_small });
            }
            // Only its first Fetch shows that a connection is a follower's, whose next one ends the wait.
            if self.next.as_ref().is_some_and(Request::hurries) && !watch.is_hurried() {
                continue;
            }
            match self.receive(cx, filling.as_mut(), fill) {
                Poll::Ready(()) if has_begun => return Poll::Ready(Event::Turn),
                Poll::Ready(()) => {}
                Poll::Pending => return self.quiet(),
            }
        }
    }

    /// Starts every request that has arrived, as far as ordering and memory allow. Returns whether
    /// any started.
    fn start(&mut self, cx: &mut Context<'_>, start: &impl Fn(S::Request) -> F) -> bool {
        let mut has_begun = false;
        while self.may_start(cx) {
            has_begun = true;
            let next = self.next.take().expect("it is there");
            self.destination = None;
            self.conn.watch.calm();
            self.lane.push(next.order(), || start(next));
        }
        self.admission.end_turn();
        // End a running long poll early if the next request must not wait for it. Otherwise a
        // client could use the long poll to hold that request's memory indefinitely.
        if self.next.as_ref().is_some_and(Request::hurries) {
            self.conn.watch.hurry();
        }
        has_begun
    }

    fn may_start(&mut self, cx: &mut Context<'_>) -> bool {
        if self.next.is_none() {
            if self.reader.as_deref().is_none_or(|reader| reader.pending().is_empty())
                || self.awaits_bare_step()
            {
                return false;
            }
            self.next = self.arrived();
        }
        if self.next.as_ref().is_some_and(|next| !next.is_large()) && self.is_muted(cx) {
            return false;
        }
        let Some(next) = &mut self.next else { return false };
        if !self.lane.admits(next.order()) {
            return false;
        }
        let memory = (&*self.core.memory, self.conn.watch.holdings());
        let admitted = self.admission.poll(cx, memory, next, self.lane.is_empty());
        admitted.map(|ticket| next.admit(ticket)).is_ready()
    }

    /// Whether the reader may take another buffer. A large frame stays in the socket until its request could
    /// start.
    fn may_fill(&mut self, cx: &mut Context<'_>, reader: &mut Reader) -> bool {
        let Some((head, bytes)) = reader.announced() else { return true };
        let (memory, watch) = (&*self.core.memory, &self.conn.watch);
        let is_only = self.lane.is_empty();
        match self.service.announced(self.conn, head, bytes) {
            Ok(announced)
                if self.next.is_none()
                    && self.lane.admits(announced.order)
                    && !watch.holdings().is_queued()
                    && self
                        .admission
                        .poll_frame(cx, (memory, watch.holdings()), bytes, is_only)
                        .is_ready() =>
            {
                reader.allow_large(announced);
                return true;
            }
            // An earlier request may be the login that this request needs.
            Err(error) if is_only && self.next.is_none() => {
                (self.ended, self.deaf) = (Some(error.into()), true);
            }
            _ => {}
        }
        if !is_only && !watch.is_hurried() {
            // The client waits for this request, so a long poll before it must end.
            watch.hurry();
            cx.waker().wake_by_ref();
        }
        false
    }

    /// Whether a SASL message without a header is being processed. Only its outcome says how to read the next
    /// frame, which a client with Kerberos sends without waiting.
    fn awaits_bare_step(&self) -> bool {
        !self.lane.is_empty() && self.conn.is_bare()
    }

    /// Whether the client is throttled by a quota. What it sends meanwhile stays in the socket.
    fn is_muted(&mut self, cx: &mut Context<'_>) -> bool {
        match self.conn.throttle.muted.get() {
            Some(until) if self.ended.is_none() => self.waits(cx, until),
            _ => false,
        }
    }

    #[cold]
    fn waits(&mut self, cx: &mut Context<'_>, until: Instant) -> bool {
        let rt = &self.core.rt;
        while rt.now() < until {
            let timer = self.unmuting.get_or_insert_with(|| Box::pin(rt.sleep_until(until)));
            if timer.as_mut().poll(cx).is_pending() {
                return true;
            }
            // The throttle may have been extended since the timer was set, so set a new timer.
            self.unmuting = None;
        }
        self.unmuting = None;
        self.conn.throttle.muted.set(None);
        false
    }

    /// Parses the next request that the reader has received in full.
    fn arrived(&mut self) -> Option<S::Request> {
        if self.deaf {
            return None;
        }
        let request = match self.reader.as_mut()?.frame() {
            Ok(None) => return None,
            Ok(Some(frame)) => {
                self.conn.watch.frame_ended();
                self.service.read(self.conn, frame).map_err(CloseReason::from)
            }
            Err(bad) => Err(CloseReason::BadPrefix(bad)),
        };
        request
            .map_err(|reason| {
                self.deaf = true;
                self.ended = Some(reason);
            })
            .ok()
    }

    /// Polls the socket for more request bytes. Ready when a receive has ended.
    fn receive<G>(
        &mut self,
        cx: &mut Context<'_>,
        mut filling: Pin<&mut Option<G>>,
        fill: &impl Fn(Box<Reader>, Rc<Watch>) -> G,
    ) -> Poll<()>
    where
        G: Future<Output = (Box<Reader>, Result<bool, ReadEnd>)>,
    {
        let watch = &self.conn.watch;
        if self.reader.is_some() {
            if self.ended.is_some()
                || self.settled_to_move()
                || self.awaits_bare_step()
                || self.is_muted(cx)
            {
                return Poll::Pending;
            }
            let has_next = self.next.is_some();
            let Some(mut reader) = self.reader.take_if(|reader| !has_next || reader.has_room())
            else {
                return Poll::Pending;
            };
            if reader.try_begin_receive(watch) {
                self.receiving = Some(reader);
            } else if self.may_fill(cx, &mut reader) {
                filling.set(Some(fill(reader, Rc::clone(watch))));
            } else {
                self.reader = Some(reader);
                return Poll::Pending;
            }
        }
        let (mut reader, outcome) = if let Some(reader) = &mut self.receiving {
            let outcome = ready!(reader.poll_receive(cx, watch));
            (self.receiving.take().expect("it was polled just now"), outcome)
        } else {
            let receive = filling.as_mut().as_pin_mut().expect("a receive is in progress");
            let filled = ready!(receive.poll(cx));
            filling.set(None);
            filled
        };
        match outcome {
            Ok(true) => {}
            Ok(false) => {
                reader.rest();
                self.lane.rest();
            }
            Err(end) => {
                watch.set_gone();
                self.ended.get_or_insert(match end {
                    ReadEnd::Closed => CloseReason::Peer,
                    ReadEnd::Broken(error) => CloseReason::Broken(error),
                });
            }
        }
        self.reader = Some(reader);
        Poll::Ready(())
    }

    /// Called when nothing can progress: waits, or ends or moves the connection if it is idle.
    fn quiet(&mut self) -> Poll<Event> {
        if !self.lane.is_empty() || self.next.is_some() {
            return Poll::Pending;
        }
        if let Some(reason) = self.ended.take() {
            return Poll::Ready(Event::End(reason));
        }
        match self.destination {
            Some(to) if self.settled_to_move() => Poll::Ready(Event::Move(to)),
            _ => Poll::Pending,
        }
    }

    /// Whether the connection should move and can: no receive is in progress, and few bytes are
    /// buffered.
    fn settled_to_move(&self) -> bool {
        self.destination.is_some() && self.reader.as_deref().is_some_and(Reader::is_portable)
    }

    /// Sends every response that is ready, and returns their bytes.
    async fn send_responses(&mut self) -> Result<usize, CloseReason> {
        let mut responses = SmallVec::<Response, IN_FLIGHT_MAX>::new();
        let mut bytes = 0;
        let mut close = None;
        while bytes < RESPONSE_BYTES && close.is_none() {
            match self.lane.pop() {
                None => break,
                Some(Reply::Silent) => {}
                Some(Reply::Send(response)) => {
                    bytes += response.len();
                    responses.push(response);
                }
                Some(Reply::Last(response, error)) => {
                    bytes += response.len();
                    responses.push(response);
                    close = Some(CloseReason::Rejected(error));
                }
                Some(Reply::Close(error)) => close = Some(CloseReason::Rejected(error)),
                Some(Reply::Panicked(message)) => {
                    self.core.rt.report_violation(&message);
                    close = Some(CloseReason::Panicked(message));
                }
            }
        }
        if bytes > LARGE_BYTES {
            // Start the disk read-ahead for the client's next fetch before sending this response.
            self.core.rt.begin_io().await;
        }
        let taken =
            write::try_send(&self.stream, &responses, bytes, &self.conn.watch, &self.conn.loans)?;
        if taken < bytes {
            let Self { stream, lane, conn, .. } = self;
            let mut send = pin!(write::send(stream, &responses, taken, &conn.watch, &conn.loans));
            poll_fn(|cx| {
                let sent = send.as_mut().poll(cx);
                // Keep running later requests while the client is slow to read this response: one
                // of them may hold a partition that other clients wait for.
                if sent.is_pending() {
                    let _ = lane.poll(cx);
                }
                sent
            })
            .await?;
        }
        self.core.metrics.bytes_sent.add(bytes as u64);
        responses.drain(..).for_each(|spent| self.core.writers.give_back(spent));
        if let Some(reason) = close {
            return Err(reason);
        }
        self.rest_or_move();
        Ok(bytes)
    }

    /// After a response: if the connection is idle, checks whether it should move to another core.
    fn rest_or_move(&mut self) {
        let watch = &self.conn.watch;
        watch.set_in_flight(self.lane.len());
        if !self.lane.is_empty() || self.next.is_some() || self.ended.is_some() {
            return;
        }
        if self.conn.throttle.muted.get().is_some() {
            return;
        }
        let moves = self.conn.identity.borrow().moves;
        self.destination = self.conn.traffic.destination(self.core, moves);
        if self.destination.is_some() {
            watch.interrupt();
        }
    }
}

/// Maximum number of requests of one connection served at a time. librdkafka pipelines without a
/// limit; an idempotent producer sends five at most.
const IN_FLIGHT_MAX: usize = 32;
/// The largest response that is held back while other connections are served.
const SMALL_BYTES: usize = 4096;
/// Before a response above this size is sent, pending disk reads are submitted, because the send
/// would delay them noticeably.
const LARGE_BYTES: usize = 64 << 10;
/// Responses are sent once this many bytes are ready, before more are gathered.
const RESPONSE_BYTES: usize = 1 << 20;
/// A connection queues for its turn only after more than this many responses without a pause.
const SHORT_BACKLOG_RESPONSES: usize = 8;
/// A connection also queues after more than this many bytes, which stand for the work that the responses took.
const SHORT_BACKLOG_BYTES: usize = 16 << 10;

#[cfg(test)]
mod tests;
