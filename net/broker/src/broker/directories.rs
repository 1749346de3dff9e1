//! Keeps the controller up to date on which log directory holds each replica of this broker. Runs
//! on core 0.
//!
//! A replica that cannot serve is assigned to Kafka's *lost* directory id. Any controller,
//! including Apache Kafka's, then removes it from leadership and the ISR, and does not elect it
//! until it is assigned back.
//!
//! The queue holds partitions, not requests: each request is built from the newest metadata. So the queue
//! has one entry for each replica at most, and a request that arrives late is corrected like any other change.

use std::ops::Bound;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::BrokerId;
use lean::SortedMap;
use net_core::calls::Failure;
use net_core::calls::broker::{
    ChooseNewDirectories, Impairment, PartitionMoved, PreferDirectories, ReportImpaired,
};
use net_core::core::Serve;
use net_metadata::controller::link::ControllerLink;
use replication::controller::directories::AssignDirectories;
use replication::cores::PartitionKey;
use replication::image::directory::LOST;
use replication::image::{Image, Partition};
use replication::streak::FailureStreak;
use wire::plant::PlantedBug;
use wire::primitives::Uuid;

use super::{Broker, BrokerCore};

/// Sends directory assignments until the node stops, retrying each until the controller accepts it.
pub(super) async fn run(broker: Rc<Broker>) {
    let mut failures = FailureStreak::default();
    while !broker.core.is_draining() {
        match broker.send_assignments().await {
            Ok(()) => {
                failures.end();
                broker.assignments.grown.raised().await;
            }
            Err(failure) => {
                if broker.replica.is_worth_a_warning(&mut failures) {
                    logging::warn!(
                        "failed to send replica directory assignments to the controller, will \
                         retry: {failure}"
                    );
                }
                broker.core.rt.sleep(RETRY).await;
            }
        }
    }
}

impl Broker {
    /// Sends all queued assignments. After an error, those that the controller may have missed stay
    /// queued.
    pub(super) async fn send_assignments(&self) -> Result<(), Failure> {
        loop {
            self.drop_needless_assignments().await;
            let assignments = self.next_assignments();
            if assignments.is_empty() {
                return Ok(());
            }
            let request = AssignDirectories {
                broker: self.core.node.id,
                epoch: self.epoch(),
                assignments: assignments
                    .iter()
                    .map(|(k, id)| (k.topic, k.partition, *id))
                    .collect(),
            };
            // An error for one partition means that it is gone from this broker, as the metadata will show.
            if let Err(failure) =
                ControllerLink::of(&self.core.controller).assign_directories(request).await
            {
                self.assignments.queue.borrow_mut().extend(assignments.iter().map(|(key, _)| key));
                return Err(failure);
            }
        }
    }

    /// Drops the queued partitions that need no assignment, up to as many that need one as a request takes. A
    /// failover queues all partitions, and hardly any needs one.
    async fn drop_needless_assignments(&self) {
        let (queue, mut pace) = (&self.assignments.queue, self.core.rt.pace());
        let (mut after, mut needed) = (Bound::Unbounded, 0);
        while needed < ASSIGNMENTS_MAX {
            let next = queue.borrow().range((after, Bound::Unbounded)).next().copied();
            let Some(key) = next else { return };
            match self.assignment(&self.core.image(), key) {
                Some(_) => needed += 1,
                None => drop(queue.borrow_mut().remove(&key)),
            }
            after = Bound::Excluded(key);
            pace.visit(1).await;
        }
    }

    fn next_assignments(&self) -> Vec<(PartitionKey, Uuid)> {
        let (image, mut queue) = (self.core.image(), self.assignments.queue.borrow_mut());
        if !image.features().metadata_version().is_some_and(|it| it.has_directories()) {
            queue.clear();
        }
        let keys = std::iter::from_fn(|| queue.pop_first());
        let due = keys.filter_map(|key| Some((key, self.assignment(&image, key)?)));
        due.take(ASSIGNMENTS_MAX).collect()
    }

    /// The directory id to send for a partition, or `None` if the controller needs no update.
    fn assignment(&self, image: &Image, key: PartitionKey) -> Option<Uuid> {
        let me = self.core.node.id;
        let partition = image.topics().partition(key.topic, key.partition)?;
        let (assigned, real) =
            (partition.directory_of(me)?, self.locations.borrow().directory_id(key)?);
        let impairment = self.assignments.impaired.borrow().get(&key).map(|(_, it)| *it);
        let impairment =
            impairment.filter(|_| !self.core.rt.planted(PlantedBug::UnreportedFailure));
        if impairment.is_some_and(|it| steps_back(it, partition, me)) {
            // Apache Kafka's controller lets a leader add a replica in the lost directory back to the ISR. If
            // that has happened, send the assignment again.
            let is_back = partition.isr.contains(&me) && partition.leader.is_some();
            return (assigned != LOST || is_back).then_some(LOST);
        }
        // Kafka's controller bases an election on the directory that a replica had before the request. So while
        // the partition has no leader and this replica could lead, send the assignment again.
        let is_electable = partition.leader.is_none()
            && image.brokers().is_active(me)
            && (partition.isr.contains(&me) || partition.elr.contains(&me));
        (assigned != real || is_electable).then_some(real)
    }
}

/// Whether an impaired replica should be assigned to Kafka's lost directory id, which removes it from
/// leadership and the ISR.
fn steps_back(impairment: Impairment, partition: &Partition, me: BrokerId) -> bool {
    let is_other = |id: &BrokerId| *id != me;
    match impairment {
        Impairment::Offline => partition.replicas.iter().any(is_other),
        // The last in-sync replica serves what it can.
        Impairment::Degraded => partition.isr.iter().any(is_other),
        // This replica has lost records. Kafka's controllers do not compare logs, and would elect it as the
        // last known leader.
        Impairment::Short => {
            let stays = |id: &BrokerId| is_other(id) && !partition.removing.contains(id);
            partition.leader.is_none() && partition.replicas.iter().any(stays)
        }
    }
}

/// On core 0: replaces the sending core's previous report of impaired replicas.
impl Serve<BrokerCore> for ReportImpaired {
    fn serve(
        core: Rc<BrokerCore>,
        Self { core: from, impaired }: Self,
    ) -> impl Future<Output = ()> + 'static {
        lean::boxed(async move {
            let Some(broker) = core.broker.get() else { return };
            let assignments = &broker.assignments;
            let mut known = assignments.impaired.borrow_mut();
            let mut before: SortedMap<_, _> = known.extract(|_, (of, _)| *of == from).collect();
            for (key, impairment) in impaired {
                known.insert(key, (from, impairment));
                if before.remove(&key) != Some((from, impairment)) {
                    assignments.push(key);
                }
            }
            before.into_keys().for_each(|key| assignments.push(key));
        })
    }
}

/// On core 0: notifies the controller of the new directory. Returns whether the metadata shows it
/// in time.
impl Serve<BrokerCore> for PartitionMoved {
    fn serve(
        core: Rc<BrokerCore>,
        Self { key, dir }: Self,
    ) -> impl Future<Output = bool> + 'static {
        lean::boxed(async move {
            let Some(broker) = core.broker.get() else { return false };
            let Some(id) = broker.locations.borrow_mut().moved(key, dir) else { return false };
            broker.assignments.push(key);
            let is_known = |image: &Image| {
                let partition = image.topics().partition(key.topic, key.partition);
                partition.is_some_and(|it| it.directory_of(core.node.id) == Some(id))
            };
            broker.replica.until(is_known, MOVE_TIMEOUT).await
        })
    }
}

/// On core 0: chooses a new directory for each partition whose directory is gone.
impl Serve<BrokerCore> for ChooseNewDirectories {
    fn serve(
        core: Rc<BrokerCore>,
        Self(keys): Self,
    ) -> impl Future<Output = Vec<(PartitionKey, usize)>> + 'static {
        lean::boxed(async move {
            let Some(broker) = core.broker.get() else { return Vec::new() };
            let mut locations = broker.locations.borrow_mut();
            let placed = keys.into_iter().filter_map(|key| Some((key, locations.replace(key)?)));
            placed.inspect(|(key, _)| broker.assignments.push(*key)).collect()
        })
    }
}

/// On core 0: remembers the preferred directories until the node stops.
impl Serve<BrokerCore> for PreferDirectories {
    fn serve(core: Rc<BrokerCore>, Self(wishes): Self) -> impl Future<Output = ()> + 'static {
        lean::boxed(async move {
            let Some(broker) = core.broker.get() else { return };
            let mut locations = broker.locations.borrow_mut();
            wishes
                .into_iter()
                .for_each(|(topic, partition, dir)| locations.prefer(topic, partition, dir));
        })
    }
}

/// Partitions in one request, as in Kafka.
const ASSIGNMENTS_MAX: usize = 2048;
const RETRY: Duration = Duration::from_millis(100);
/// How long a move waits for the controller to record it before the next move starts.
const MOVE_TIMEOUT: Duration = Duration::from_secs(4);
