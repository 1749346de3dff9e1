//! The task that fetches from one leader.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::buf::FramePool;
use engine::rt::Instant;
use engine::rt::sim::Plant;
use futures_util::future::{Either, LocalBoxFuture, select};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use replication::fact::Fact;
use wire::msg::fetch::{FetchRequest, ReplicaState};

use super::session::{Named, Position, Positions, Session, forgotten_topics, topics};
use super::{Fetcher, PAUSE_MIN, TOLD_FROM, Trouble};
use crate::broker::BrokerCore;
use crate::core::Core;
use crate::core::replica_throttle::Side;
use crate::peer::{Answer, Channel, ChannelOptions};

/// One stretch of fetching by one connection.
pub(super) struct Talk {
    pub(super) channel: Channel,
    pub(super) session: Session,
    /// Requests without an answer: two at most.
    pub(super) asked: VecDeque<Asked>,
    /// Resolve when something is synced, or a role is in force.
    awaited: FuturesUnordered<LocalBoxFuture<'static, ()>>,
    /// The leader has said, on this connection, that it tells what is read from what is synced: see
    /// [`Talk::reads_ahead`].
    pub(super) takes_synced: bool,
    /// No fetch has had a response yet. The first one does not wait for records, so that the session's id is
    /// known at once.
    pub(super) is_new: bool,
    /// There is more to ask or to say than the last request did.
    has_news: bool,
}

/// A request that was sent.
pub(super) struct Asked {
    pub(super) at: Instant,
    pub(super) named: Named,
    /// Everything that it is about.
    pub(super) positions: Positions,
}

impl Fetcher {
    /// Fetches for as long as the core lives; waits while there is nothing to follow.
    pub(super) async fn live(&self, core: Rc<BrokerCore>) {
        let (mut pause, mut abandoned_session) = (PAUSE_MIN, 0);
        loop {
            if self.parts.borrow().is_empty() {
                if self.to_look.recv_async().await.is_err() {
                    return;
                }
                continue;
            }
            if core.image().brokers().get(self.leader).is_none() {
                // The metadata that names it is shown when all new partitions are open.
                core.rt.sleep(PAUSE_MIN).await;
                continue;
            }
            let began = core.rt.now();
            if let Err(trouble) = self.talk(&core, &mut abandoned_session).await {
                let leader = self.leader.0;
                // A broker that has ended is replaced within a moment.
                if pause >= TOLD_FROM
                    && let Some(unsaid) = core.log_limits.replicas.pass(core.rt.now())
                {
                    tracing::warn!(leader, unsaid, "cannot fetch, tried again: {trouble}");
                }
                if core.rt.now().since(began) > CALM {
                    pause = PAUSE_MIN;
                }
                let changed = std::pin::pin!(self.to_look.recv_async());
                select(core.rt.sleep(pause), changed).await;
                pause = (pause * 2).min(backoff(&core));
            }
        }
    }

    /// Fetches by one connection until there is nothing to follow, or another connection is needed.
    /// `abandoned_session` carries the id of a session from a connection that failed to the next, which closes it.
    async fn talk(
        &self,
        core: &Rc<BrokerCore>,
        abandoned_session: &mut i32,
    ) -> Result<(), Trouble> {
        let mut talk = Talk {
            channel: self.connect(core).await?,
            session: Session::replacing(std::mem::take(abandoned_session)),
            asked: VecDeque::new(),
            awaited: FuturesUnordered::new(),
            takes_synced: false,
            is_new: true,
            has_news: true,
        };
        let outcome = self.fetch(core, &mut talk).await;
        match outcome {
            Ok(()) => talk.leave(core),
            Err(_) => *abandoned_session = talk.session.id(),
        }
        outcome
    }

    async fn fetch(&self, core: &Rc<BrokerCore>, talk: &mut Talk) -> Result<(), Trouble> {
        // The waits of the previous connection ended with it.
        self.parts.borrow().values().for_each(|part| part.is_awaited.set(false));
        while !self.parts.borrow().is_empty() {
            if talk.asked.is_empty() {
                self.find_places(core, talk).await?;
            } else if self.has_gained.get() && !talk.reads_ahead() && !talk.is_new {
                // Only a new connection ends this leader's long poll, for which `acks=all` would wait.
                return Ok(());
            }
            let now = core.rt.now();
            if self.resumes_at.get().is_some_and(|at| at <= now) {
                let parts = self.parts.borrow();
                let later = parts.values().map(|part| part.resume_at).filter(|at| *at > now);
                self.resumes_at.set(later.min());
                talk.has_news = true;
            }
            let may_ask_at = talk.may_ask_at(now);
            if may_ask_at.is_some_and(|at| at <= now) {
                let wanted = self.wanted(core, talk);
                talk.has_news = false;
                self.has_gained.set(false);
                if !wanted.is_empty() && (talk.reads_ahead() || talk.awaited.is_empty()) {
                    self.ask(core, talk, wanted).await?;
                    continue;
                }
            }
            let silent_at = talk.asked.front().map_or(now, |asked| asked.at) + ANSWER_MAX;
            let look_at = [may_ask_at.filter(|at| *at > now), self.resumes_at.get()];
            let look_at = look_at.into_iter().flatten().fold(silent_at, Instant::min);
            match talk.next(core, &self.to_look, look_at).await? {
                Next::Answer(answer) => {
                    let asked = talk.asked.pop_front().expect("an answer has its request");
                    self.take(core, talk, &asked, &answer).await?;
                }
                Next::News => talk.has_news = true,
                Next::Late if !talk.asked.is_empty() && core.rt.now() >= silent_at => {
                    return Err(Trouble::Silent);
                }
                Next::Late => {}
            }
        }
        Ok(())
    }

    async fn connect(&self, core: &BrokerCore) -> Result<Channel, Trouble> {
        let config = &core.node.config;
        let endpoint = core
            .peers
            .broker_endpoint(self.leader)
            .ok_or_else(|| Trouble::NoAddress(config.inter_broker_listener().to_owned()))?;
        let options = ChannelOptions {
            client_id: format!("broker-{}-fetcher-{}", core.node.id.0, core.id().0).into(),
            answer_bytes_max: usize::try_from(config.socket_request_max_bytes)
                .unwrap_or(usize::MAX),
            pool: FramePool::new(FRAMES_KEPT),
            way: Arc::clone(&core.node.to_brokers),
        };
        Ok(Channel::open(&core.rt, &endpoint, &options, CONNECT_MAX).await?)
    }

    /// What there is to ask for now. For what is not synced yet, `awaited` waits.
    fn wanted(&self, core: &BrokerCore, talk: &Talk) -> Positions {
        let now = core.rt.now();
        let throttle = core.replica_throttle(Side::Follower);
        let pause = throttle.as_ref().map_or(Duration::ZERO, |throttle| throttle.wait(now));
        let per_partition = size(core.node.config.replica_fetch_max_bytes);
        let mut wanted = Positions::new();
        for (key, part) in &mut *self.parts.borrow_mut() {
            let partition = &part.partition;
            // A log that has failed stays so until the next start.
            if part.resume_at > now || partition.failure().is_some() {
                continue;
            }
            if let Some(throttle) = throttle.as_ref().filter(|_| !pause.is_zero())
                && throttle.names(&partition.config(), key.partition, core.node.id)
                && !self.is_in_sync
            {
                self.resume_by(now + pause);
                continue;
            }
            let offsets = partition.offsets();
            core.rt.report(|| Fact::Synced { partition: *key, end: partition.durable_end() });
            let synced = match core.rt.planted(Plant::UnsyncedFetch) {
                true => offsets.log_end,
                false => partition.durable_end(),
            };
            let is_settled = partition.is_settled();
            let lags = !is_settled || synced < offsets.log_end;
            if lags && !part.is_awaited.replace(true) {
                let (partition, is_awaited) = (Rc::clone(partition), Rc::clone(&part.is_awaited));
                let waiting = async move {
                    partition.settled().await;
                    if partition.durable_end() < partition.offsets().log_end {
                        partition.durable_past(synced).await;
                    }
                    is_awaited.set(false);
                };
                talk.awaited.push(waiting.boxed_local());
            }
            if !is_settled || lags && (part.is_behind || !talk.reads_ahead()) {
                continue;
            }
            let (turn_at, max_bytes) =
                core.followed.pace.turn(now, &mut part.backlog).unwrap_or((now, per_partition));
            if turn_at > now {
                self.resume_by(turn_at);
                continue;
            }
            let position = Position {
                max_bytes: max_bytes.min(per_partition),
                epoch: part.epoch,
                from: offsets.log_end,
                synced,
                last_epoch: partition.last_epoch(),
                log_start: offsets.log_start,
            };
            wanted.insert(*key, position);
        }
        wanted
    }

    async fn ask(&self, core: &Core, talk: &mut Talk, wanted: Positions) -> Result<(), Trouble> {
        let config = &core.node.config;
        let now = core.rt.now();
        let named = talk.session.ask(&wanted);
        let wait = i32::try_from(config.replica_fetch_wait_max_ms).unwrap_or(i32::MAX);
        // A leader that takes one request at a time is not to hold up who was left out of this one.
        let resumes = self.resumes_at.get().map(|at| at.since(now).as_millis());
        let resumes = resumes.and_then(|ms| i32::try_from(ms).ok()).unwrap_or(wait);
        let wait = if talk.reads_ahead() { wait } else { wait.min(resumes) };
        let request = FetchRequest {
            max_wait_ms: if talk.is_new { 0 } else { wait },
            min_bytes: size(config.replica_fetch_min_bytes),
            max_bytes: size(config.replica_fetch_response_max_bytes),
            session_id: named.id,
            session_epoch: named.epoch,
            topics: topics(&named.changed, talk.takes_synced).into(),
            forgotten_topics_data: forgotten_topics(&named.forgotten).into(),
            ..asking(core, &talk.channel)?
        };
        talk.channel.send(&request).await?;
        talk.asked.push_back(Asked { at: now, named, positions: wanted });
        Ok(())
    }
}

fn size(bytes: u64) -> i32 {
    i32::try_from(bytes).unwrap_or(i32::MAX)
}

/// Who asks, as versions have it.
pub(super) fn asking(core: &Core, channel: &Channel) -> Result<FetchRequest<'static>, Trouble> {
    let me = core.node.id;
    if channel.versions().of::<FetchRequest<'_>>()? < REPLICA_STATE {
        return Ok(FetchRequest { replica_id: me.0, ..FetchRequest::default() });
    }
    let replica_epoch = core.image().brokers().get(me).map_or(-1, |broker| broker.epoch);
    let replica_state = ReplicaState { replica_id: me.0, replica_epoch };
    Ok(FetchRequest { replica_state, ..FetchRequest::default() })
}

enum Next {
    Answer(Answer),
    /// Something is synced, or the partitions are others.
    News,
    Late,
}

impl Talk {
    /// Whether this broker reads on while it syncs. It then reports the sync by a second request, which ends the
    /// first one's long poll. Without a session both would ask for one.
    fn reads_ahead(&self) -> bool {
        self.takes_synced && self.session.is_open()
    }

    /// What it takes to close the session. The waits for syncs end here.
    pub(super) fn into_connection(self) -> (Channel, Session, VecDeque<Asked>) {
        (self.channel, self.session, self.asked)
    }

    /// From when on another request makes sense; none while only an answer can bring that about.
    fn may_ask_at(&self, now: Instant) -> Option<Instant> {
        match (self.asked.front(), self.reads_ahead()) {
            (None, true) => Some(now),
            (None, false) => self.awaited.is_empty().then_some(now),
            // The leader holds the first one back for want of records, and answers it when the second
            // comes. Were it about to send some, they would come twice.
            (Some(first), true) if self.asked.len() == 1 && self.has_news => {
                Some(first.at + HELD_AFTER)
            }
            (Some(_), _) => None,
        }
    }

    /// Waits for whatever comes first.
    async fn next(
        &mut self,
        core: &Core,
        to_look: &flume::Receiver<()>,
        look_at: Instant,
    ) -> Result<Next, Trouble> {
        let Self { channel, asked, awaited, .. } = self;
        let answer = async {
            match asked.is_empty() {
                true => std::future::pending().await,
                false => channel.receive().await,
            }
        };
        let news = async {
            let synced = async {
                match awaited.is_empty() {
                    true => std::future::pending().await,
                    false => awaited.next().await,
                }
            };
            select(std::pin::pin!(synced), std::pin::pin!(to_look.recv_async())).await;
            // What was synced at the same moment is said together.
            while awaited.next().now_or_never().flatten().is_some() {}
        };
        let (answer, news) = (std::pin::pin!(answer), std::pin::pin!(news));
        match select(select(answer, news), core.rt.sleep_until(look_at)).await {
            Either::Left((Either::Left((answer, _)), _)) => Ok(Next::Answer(answer?)),
            Either::Left((Either::Right(_), _)) => Ok(Next::News),
            Either::Right(_) => Ok(Next::Late),
        }
    }
}

/// `replica.fetch.backoff.ms`
pub(super) fn backoff(core: &Core) -> Duration {
    let ms = core.node.config.replica_fetch_backoff_ms;
    Duration::from_millis(u64::try_from(ms).unwrap_or(0)).max(PAUSE_MIN)
}

/// Time to connect.
const CONNECT_MAX: Duration = Duration::from_secs(10);
/// Buffers kept for the next answers.
const FRAMES_KEPT: usize = 16 << 20;
/// A leader that says nothing for so long is asked by another connection.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(30);
/// A connection that lasted so long was none of a row of failures.
const CALM: Duration = Duration::from_secs(5);
/// A request that is not answered within this time waits for records.
const HELD_AFTER: Duration = Duration::from_micros(300);
/// Version from which on a replica names itself with its epoch.
const REPLICA_STATE: i16 = 15;
