//! Preferred leaders return soon after they are back in sync, if the other brokers reach them.

use std::time::Duration;

use engine::ids::{BrokerId, PartitionId};
use lean::SortedMap;

use super::agreement::is_barred;
use super::change::Election;
use super::{Controller, Decision};
use crate::cores::PartitionKey;
use crate::image::{Image, Partition, Topic, delta};

/// Decides when the preferred leader of each partition returns. It is kept in memory only, so a new
/// active controller waits afresh.
#[derive(Debug, Default)]
pub struct PreferredLeaderSchedule {
    /// The image that `waiting` reflects.
    seen: Image,
    /// When each preferred leader that could lead will do so.
    waiting: SortedMap<PartitionKey, Wait>,
    /// The waits that have ended lately.
    ended: SortedMap<PartitionKey, Wait>,
    /// The last partition of a full batch. The next batch continues after it, because the preferred leaders
    /// of a whole batch may stay unreachable.
    last: Option<PartitionKey>,
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    broker: BrokerId,
    length: Duration,
    until: Duration,
}

impl PreferredLeaderSchedule {
    /// Up to `max` partitions whose preferred leader has been in sync for long enough.
    pub fn due(&mut self, now: Duration, image: &Image, max: usize) -> Vec<PartitionKey> {
        self.ended.retain(|_, wait| now < wait.until + wait.length + STEADY_AFTER);
        // Most of the time nothing has changed, and there may be very many partitions.
        let has_same_brokers = std::ptr::eq(self.seen.brokers(), image.brokers())
            && std::ptr::eq(self.seen.configs(), image.configs());
        if !has_same_brokers || !std::ptr::eq(self.seen.topics(), image.topics()) {
            self.update(now, image, has_same_brokers);
            self.seen = image.clone();
        }
        let last = self.last;
        let later = self.waiting.iter().skip_while(|(key, _)| Some(**key) <= last);
        let earlier = self.waiting.iter().take_while(|(key, _)| Some(**key) <= last);
        let due: Vec<_> =
            later.chain(earlier).filter(|(_, it)| it.until <= now).take(max).collect();
        self.last = due.last().filter(|_| due.len() == max).map(|(key, _)| **key);
        self.ended.extend(due.iter().map(|(key, wait)| (**key, Wait { until: now, ..**wait })));
        due.into_iter().map(|(key, _)| *key).collect()
    }

    /// Brings the waits up to `image`. With the same brokers, only the changed partitions can differ.
    fn update(&mut self, now: Duration, image: &Image, has_same_brokers: bool) {
        let ids = image.brokers().iter().map(|it| it.id);
        let barred: Vec<_> = ids.filter(|id| is_barred(image, *id)).collect();
        self.waiting.retain(|key, _| image.topics().get(key.topic).is_some());
        let changes = has_same_brokers.then(|| delta(&self.seen, image));
        let mut note = |topic: &Topic, partition: PartitionId, state: &Partition| {
            let key = PartitionKey { topic: topic.id, partition };
            let Some(broker) = returning(image, state).filter(|id| !barred.contains(id)) else {
                self.waiting.remove(&key);
                return;
            };
            let of_broker = |wait: &&Wait| wait.broker == broker;
            if self.waiting.get(&key).filter(of_broker).is_none() {
                // A broker that loses the partition again and again waits longer each time.
                let before = self.ended.get(&key).filter(of_broker);
                let length = before.map_or(WAIT_FIRST, |it| (it.length * 2).min(WAIT_MAX));
                self.waiting.insert(key, Wait { broker, length, until: now + length });
            }
        };
        let Some(changes) = changes else {
            return image.topics().partitions().for_each(|(topic, id, it)| note(topic, id, it));
        };
        for topic in &changes.topics_created {
            topic.partitions().for_each(|(id, it)| note(topic, id, it));
        }
        changes.partitions_changed.iter().for_each(|it| note(&it.topic, it.partition, &it.new));
    }
}

/// The preferred replica, if it could take over from another leader.
fn returning(image: &Image, partition: &Partition) -> Option<BrokerId> {
    let first = *partition.replicas.first()?;
    let could_lead = partition.leader? != first && partition.isr.contains(&first);
    (could_lead && image.brokers().is_active(first)).then_some(first)
}

impl Controller {
    /// Elects the preferred leaders of these partitions, where they can take over. A broker that may
    /// be dead, or that others have not reached, is not elected: that would stop a partition that works.
    pub fn elect_preferred(&mut self, partitions: &[PartitionKey]) -> Decision<()> {
        let reached = self.reached_brokers();
        let records = partitions.iter().filter_map(|key| {
            let partition = self.image.topics().partition(key.topic, key.partition)?;
            returning(&self.image, partition).filter(|it| {
                !self.sessions.is_doubted(*it) && self.may_return(key.topic, partition, &reached)
            })?;
            self.elect(key.topic, key.partition, Election::Preferred)
        });
        self.decide(records.collect(), ()).divisible()
    }
}

/// How long a preferred leader must have been in sync.
const WAIT_FIRST: Duration = Duration::from_secs(5);
/// The longest wait, which is Kafka's interval.
const WAIT_MAX: Duration = Duration::from_mins(5);
/// A leader that stays this much longer than it had to wait starts with the first wait again.
const STEADY_AFTER: Duration = Duration::from_secs(60);
