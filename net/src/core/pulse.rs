//! Whether the leaders that clients are about to be sent to are alive.
//!
//! A client whose broker dies asks another one at once where to go, before the controller can have noticed the
//! death, which takes it some 60 ms. Were it told the dead leader again, librdkafka would ask again only after a
//! second or two. So the leaders are probed, and if one is dead the response waits for the metadata that says who
//! leads instead.
//!
//! All cores share one probe of a broker at a time, and probes are paced, so their number does not grow with the
//! number of Metadata requests. In a storm a request waits for the next probe instead of skipping it: a storm is
//! what a broker's death causes.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::ids::BrokerId;
use engine::rt::Instant;
use futures_util::future::{Either, join_all, select};
use wire::msg::api_versions::ApiVersionsRequest;

use super::Core;
use crate::peer::PeerError;

/// This node's probes of other brokers.
#[derive(Debug, Default)]
pub(crate) struct Pulses(Mutex<BTreeMap<BrokerId, Pulse>>);

#[derive(Debug)]
struct Pulse {
    /// The last probe's result holds until then.
    valid_until: Instant,
    /// When the probes so far would have ended at one in each [`SPACING`].
    paced_until: Instant,
    /// Disconnects when the last probe ends; and the time by which it must have.
    running: Option<(flume::Receiver<()>, Instant)>,
    /// The epoch of a registration that some core has seen end. The others' metadata may lag.
    ended_epoch: Option<i64>,
}

/// What a request has to do about one broker.
enum Step {
    Nothing,
    /// Wait for another request's probe, at most until then.
    Join(flume::Receiver<()>, Instant),
    /// Probe at that time. Dropping the sender wakes those that have joined.
    Probe(flume::Sender<()>, Instant),
}

impl Pulses {
    fn step(&self, id: BrokerId, now: Instant) -> Step {
        let mut all = self.all();
        let pulse = all.entry(id).or_insert(Pulse {
            valid_until: now,
            paced_until: now,
            running: None,
            ended_epoch: None,
        });
        match &pulse.running {
            _ if now < pulse.valid_until => Step::Nothing,
            Some((ended, limit)) if !ended.is_disconnected() && now < *limit => {
                Step::Join(ended.clone(), *limit)
            }
            _ => {
                pulse.paced_until = pulse.paced_until.max(now) + SPACING;
                let at = now + pulse.paced_until.since(now).saturating_sub(SPACING * BURST);
                let (running, ended) = flume::bounded(0);
                pulse.running = Some((ended, at + PATIENCE));
                Step::Probe(running, at)
            }
        }
    }

    fn note(&self, id: BrokerId, valid_until: Instant, ended_epoch: Option<i64>) {
        if let Some(pulse) = self.all().get_mut(&id) {
            (pulse.valid_until, pulse.ended_epoch) = (valid_until, ended_epoch);
        }
    }

    fn has_ended(&self, id: BrokerId, epoch: i64) -> bool {
        self.all().get(&id).is_some_and(|pulse| pulse.ended_epoch == Some(epoch))
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<BrokerId, Pulse>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Core {
    /// Resolves when each of these leaders is alive, or is registered no more as it was, or takes too long.
    pub(crate) async fn feel_pulses(&self, leaders: BTreeSet<BrokerId>) {
        let others = leaders.into_iter().filter(|id| *id != self.node.id).take(LEADERS_MAX);
        join_all(others.map(|id| self.feel_pulse(id))).await;
    }

    async fn feel_pulse(&self, id: BrokerId) {
        let Some(epoch) = self.serving_epoch(id) else { return };
        let pulses = &self.node.pulses;
        match pulses.step(id, self.rt.now()) {
            Step::Nothing => {}
            Step::Join(ended, limit) => {
                select(pin!(ended.recv_async()), self.rt.sleep_until(limit)).await;
            }
            Step::Probe(_running, at) => {
                if at > self.rt.now() {
                    self.rt.sleep_until(at).await;
                }
                self.probe(id, epoch).await;
            }
        }
        if pulses.has_ended(id, epoch) {
            select(pin!(self.replaced(id, epoch)), self.rt.sleep(IMAGE_LAG)).await;
        }
    }

    async fn probe(&self, id: BrokerId, epoch: i64) {
        let alive = async {
            while let Err(PeerError::Closed { .. } | PeerError::Unreachable { refused: true, .. }) =
                self.ask_for_life(id).await
            {
                self.rt.sleep(LOOK).await;
            }
        };
        let began = self.rt.now();
        let (alive, replaced) = (pin!(alive), pin!(self.replaced(id, epoch)));
        let outcome = select(replaced, select(alive, self.rt.sleep(PATIENCE))).await;
        let ended_epoch = matches!(outcome, Either::Left(_)).then_some(epoch);
        // One that hangs, or cannot be reached from here, holds up responses once in a while.
        let is_slow = self.rt.now().since(began) >= SLOW;
        self.node.pulses.note(id, self.rt.now() + if is_slow { REST } else { FRESH }, ended_epoch);
    }

    /// Resolves when this core's metadata shows that the registration no longer serves.
    async fn replaced(&self, id: BrokerId, epoch: i64) {
        while self.serving_epoch(id) == Some(epoch) {
            self.rt.sleep(LOOK).await;
        }
    }

    async fn ask_for_life(&self, id: BrokerId) -> Result<(), PeerError> {
        let Some(endpoint) = self.broker_endpoint(id) else { return Ok(()) };
        let request = ApiVersionsRequest {
            client_software_name: "odradek",
            client_software_version: env!("CARGO_PKG_VERSION"),
        };
        self.brokers.ask(&endpoint, &request, ANSWER_MAX).await.map(drop)
    }

    /// The epoch of a broker's registration while it serves.
    fn serving_epoch(&self, id: BrokerId) -> Option<i64> {
        self.with_image(|image| {
            image.brokers().get(id).filter(|broker| !broker.fenced).map(|broker| broker.epoch)
        })
    }
}

/// A sign of life holds for so long: clients that ask at the same moment share it.
const FRESH: Duration = Duration::from_millis(2);
/// Between two probes of a broker in a storm, and so the longest that a request waits for one to begin.
const SPACING: Duration = Duration::from_millis(20);
/// Probes that may follow each other at once, so that a tool's few requests in a row do not wait.
const BURST: u32 = 10;
/// A broker that did not answer at once is not asked again for so long.
const REST: Duration = Duration::from_secs(1);
const SLOW: Duration = Duration::from_millis(200);
/// Time for one answer, and for all that is waited for.
const ANSWER_MAX: Duration = Duration::from_millis(200);
const PATIENCE: Duration = Duration::from_millis(500);
/// How long a core waits for metadata that another core already has.
const IMAGE_LAG: Duration = Duration::from_millis(50);
/// Between two looks at the metadata.
const LOOK: Duration = Duration::from_millis(5);
/// Leaders that are looked after for one answer.
const LEADERS_MAX: usize = 32;
