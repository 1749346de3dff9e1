//! Checks that leaders are alive before a Metadata response sends clients to them.
//!
//! A client whose broker dies requests metadata from another one at once, before the controller has
//! noticed, which takes about 60 ms. If the response named the dead leader, librdkafka would retry
//! only after a second or two. So the leaders are probed, and if one is dead the response waits for
//! the metadata with the new leader.

use std::pin::pin;
use std::time::Duration;

use engine::ids::BrokerId;
use futures_util::future::{Either, select};
use lean::{SortedSet, join_all};

use super::{Attempt, PeerCore, PeerError, greeting};
use crate::core::probes::Step;

impl PeerCore {
    /// Resolves when each of these leaders has responded, been fenced or re-registered, or timed
    /// out.
    pub async fn probe_brokers(&self, leaders: SortedSet<BrokerId>) {
        let others = leaders.into_iter().filter(|id| *id != self.node.id).take(LEADERS_MAX);
        join_all(others.map(|id| self.probe_broker(id))).await;
    }

    async fn probe_broker(&self, id: BrokerId) {
        let Some(epoch) = self.serving_epoch(id) else { return };
        let probes = &self.node.checks.probes;
        match probes.step(id, self.rt.now(), TIMEOUT) {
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
        if probes.has_ended(id, epoch) {
            select(pin!(self.replaced(id, epoch)), self.rt.sleep(IMAGE_LAG)).await;
        }
    }

    async fn probe(&self, id: BrokerId, epoch: i64) {
        let alive = async {
            loop {
                match self.send_probe(id).await {
                    Err(error) if Attempt::from(&error) != Attempt::Final => {
                        self.rt.sleep(RETRY_PAUSE).await;
                    }
                    outcome => return outcome,
                }
            }
        };
        let began = self.rt.now();
        let (alive, replaced) = (pin!(alive), pin!(self.replaced(id, epoch)));
        let outcome = select(replaced, select(alive, self.rt.sleep(TIMEOUT))).await;
        let ended_epoch = matches!(outcome, Either::Left(_)).then_some(epoch);
        // Probe a hanging or unreachable broker less often, so that it delays few responses.
        let is_slow = self.rt.now().since(began) >= SLOW
            || matches!(
                outcome,
                Either::Right((Either::Left((Err(PeerError::Misdirected(_)), _)), _))
            );
        self.node.checks.probes.note(
            id,
            self.rt.now() + if is_slow { REST } else { FRESH },
            ended_epoch,
        );
    }

    /// Resolves when this core's metadata shows that the broker is no longer unfenced with this
    /// epoch.
    async fn replaced(&self, id: BrokerId, epoch: i64) {
        self.wait_for(|| self.serving_epoch(id) != Some(epoch)).await;
    }

    async fn send_probe(&self, id: BrokerId) -> Result<(), PeerError> {
        let Some(endpoint) = self.broker_endpoint(id) else { return Ok(()) };
        self.brokers.call(&endpoint, &greeting(), RESPONSE_TIMEOUT).await.map(drop)
    }

    /// A broker's epoch, if it is registered and unfenced.
    fn serving_epoch(&self, id: BrokerId) -> Option<i64> {
        self.with_image(|image| {
            image.brokers().get(id).filter(|broker| !broker.fenced).map(|broker| broker.epoch)
        })
    }
}

/// How long a successful probe is valid, so that simultaneous requests share it.
const FRESH: Duration = Duration::from_millis(2);
/// How long a slow broker is not probed again.
const REST: Duration = Duration::from_secs(1);
const SLOW: Duration = Duration::from_millis(200);
/// The timeouts for one response, and for a whole probe.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_millis(500);
/// How long a core waits for metadata that another core already has.
const IMAGE_LAG: Duration = Duration::from_millis(50);
/// Delay between two attempts of a probe.
const RETRY_PAUSE: Duration = Duration::from_millis(5);
/// Maximum number of leaders probed for one response.
const LEADERS_MAX: usize = 32;
