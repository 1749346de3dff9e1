//! Notices that the controller's moves copy nothing, as when a source has damage that no replica can
//! repair. The metadata does not show that, so the receiving brokers report their copies.

use std::time::Duration;

use engine::ids::BrokerId;

use super::DOWN_MAX;
use super::ledger::{Ledger, rate_of};
use crate::image::Image;

/// A replica that a move is adding, and that is not in sync yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewReplica {
    pub topic: String,
    pub partition: i32,
    pub broker: BrokerId,
}

#[derive(Debug, Default)]
pub(super) struct Watch {
    /// When the copies are measured next; `None` until there are moves.
    due: Option<Duration>,
    /// The last sizes, and since when they have been the same.
    last: Option<(Vec<(NewReplica, i64)>, Duration)>,
    /// How long the slowest throttle can make a copy wait.
    wait: Duration,
    is_stalled: bool,
}

impl Watch {
    /// The replicas to measure, if that is due.
    pub(super) fn due(&mut self, now: Duration, image: &Image) -> Option<Vec<NewReplica>> {
        if now < *self.due.get_or_insert(now + INTERVAL) {
            return None;
        }
        self.due = Some(now + INTERVAL);
        let mut replicas = Vec::new();
        for it in Ledger::read(image).moves {
            let Some((_, partition)) = it.find(image) else { continue };
            for &broker in partition.adding.iter().filter(|id| !partition.isr.contains(id)) {
                let (topic, partition) = (it.topic.clone(), it.partition);
                replicas.push(NewReplica { topic, partition, broker });
            }
        }
        let slowest = replicas.iter().filter_map(|it| rate_of(image, it.broker)).min();
        self.wait = Duration::from_secs(slowest.map_or(0, |rate| BURST_BYTES / rate.max(1)));
        Some(replicas)
    }

    pub(super) fn measured(&mut self, now: Duration, sizes: Option<Vec<(NewReplica, i64)>>) {
        match (&self.last, sizes) {
            (Some((last, since)), Some(sizes)) if *last == sizes => {
                self.is_stalled = now >= *since + DOWN_MAX + self.wait;
            }
            (_, sizes) => self.last = sizes.map(|sizes| (sizes, now)),
        }
    }

    /// Whether no copy has grown for too long. It says so once.
    pub(super) fn take_stall(&mut self) -> bool {
        let is_stalled = self.is_stalled;
        if is_stalled {
            *self = Self::default();
        }
        is_stalled
    }
}

const INTERVAL: Duration = Duration::from_secs(20);
/// What a broker may fetch at once. Its throttle then makes it wait for the time that this takes.
const BURST_BYTES: u64 = 256 << 20;
