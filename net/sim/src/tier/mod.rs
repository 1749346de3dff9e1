//! Tiered storage in a run: the nodes' settings, the faults of the bucket, and the record of what the nodes
//! do with it. The other clients and faults are those of any run.

mod restore;
mod store_faults;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use engine::rt::sim::{Bucket, BucketStep, NodeId, World};
use engine::rt::store::{Action, Request};
use engine::tier::fact::{ReportReason, TierFact};
use engine::tier::names::{ObjectKind, ObjectNames};
use engine::tier::record::{MetadataRecord, SegmentState};
use wire::plant::PlantedBug;

use self::restore::Loss;
use crate::history::tier::{PREFIX, TierStep, parse, place};
use crate::invariants::leftovers::{self, Contents};
use crate::rng::Rng;
use crate::workload::{Client, Scene, tier};

/// The tiered storage of one run. It has its own random generator, so that other runs keep their histories.
pub(crate) struct Tiering {
    world: Rc<World>,
    rng: Rng,
    memory_bytes: u64,
    plant: Option<PlantedBug>,
    loss: Rc<RefCell<Option<Loss>>>,
}

impl Tiering {
    pub(crate) fn new(world: &Rc<World>, seed: u64, plant: Option<PlantedBug>) -> Self {
        let mut rng = Rng::new(seed.rotate_left(32)).fork();
        let memory_bytes = *rng.pick(&[65_536, 1 << 20, 64 << 20]);
        Self { world: Rc::clone(world), rng, memory_bytes, plant, loss: Rc::default() }
    }

    /// Small parts, chunks and intervals, so that a short run has many of each.
    pub(crate) fn settings(&mut self, brokers: u16) -> Vec<String> {
        let (rng, metadata) = (&mut self.rng, "rlmm.config.remote.log.metadata.topic");
        let part_bytes = *rng.pick(&[4_096, 65_536, 8 << 20]);
        vec![
            "odradek.tier.url=file:///tier".to_owned(),
            format!("rsm.config.key.prefix={PREFIX}"),
            format!("odradek.tier.memory.bytes={}", self.memory_bytes),
            format!("rsm.config.storage.s3.multipart.upload.part.size={part_bytes}"),
            format!("rsm.config.chunk.size={}", rng.pick(&[1_000, 16_384, 4 << 20])),
            format!("rsm.config.compression.enabled={}", rng.one_in(3)),
            format!("follower.fetch.last.tiered.offset.enable={}", !rng.one_in(4)),
            format!("remote.fetch.max.wait.ms={}", rng.pick(&[20, 500])),
            format!("log.retention.check.interval.ms={}", rng.pick(&[300, 1_000])),
            "remote.log.manager.task.interval.ms=1000".to_owned(),
            format!("odradek.tier.sweep.interval.ms={}", rng.pick(&[500, 3_000])),
            "odradek.tier.backup.interval.ms=2000".to_owned(),
            "odradek.tier.delete.grace.ms=0".to_owned(),
            // A run lets a day pass by setting the clocks.
            "odradek.clock.jump.wait.ms=0".to_owned(),
            format!("{metadata}.num.partitions={}", rng.between(1, 2)),
            format!("{metadata}.replication.factor={}", brokers.clamp(1, 3)),
        ]
    }

    /// Makes the clients create tiered topics, and records what nodes and bucket do from now on.
    pub(crate) fn observe(&self, scene: &Rc<Scene>) {
        scene.is_tiered.set(true);
        scene.history.borrow_mut().tier.wall_start_ms = scene.rt.wall_ms();
        let (weak, world) = (Rc::downgrade(scene), Rc::downgrade(&self.world));
        self.world.observe(move |node, fact: TierFact| {
            let (Some(scene), Some(world)) = (weak.upgrade(), world.upgrade()) else { return };
            note_fact(&scene, &world.bucket(), node, fact);
        });
        let weak = Rc::downgrade(scene);
        self.world.bucket().observe(move |node, step, request| {
            if let Some(scene) = weak.upgrade().filter(|_| step == BucketStep::Sent) {
                note_request(&scene, node, request);
            }
        });
    }

    /// Starts the bucket's faults, and the operator of tiered topics. `brokers` are their machines.
    pub(crate) fn start(&mut self, scene: &Rc<Scene>, brokers: Vec<NodeId>) {
        // At the usual pace, a run would be over before its first upload.
        scene.leisure.set(scene.leisure.get().max(*self.rng.pick(&[10, 30, 60])));
        scene.start(&mut self.rng, tier::run);
        let (bucket, loss) = (self.world.bucket(), Rc::clone(&self.loss));
        scene.start(&mut self.rng, |client| restore::await_loss(client, bucket.clone(), loss));
        scene.start(&mut self.rng, |client| store_faults::run(client, bucket, brokers));
    }

    /// Checks lookups by time, and then that clients are served while the store hangs. A crash must follow,
    /// which ends the requests that still hang.
    pub(crate) async fn audit(world: Rc<World>, mut client: Client) {
        client.audit_times().await;
        world.bucket().set(|options| options.delay = HANG);
        client.audit_without_store().await;
        world.bucket().heal();
    }

    /// Waits until uploads and deletions are done, and lets a day pass on the `machines` for the deletions
    /// of late writes.
    pub(crate) async fn settle(world: Rc<World>, machines: Vec<NodeId>, client: Client) {
        let (scene, bucket) = (&client.scene, world.bucket());
        // By then, all requests of the crashed nodes have arrived.
        scene.rt.sleep(HANG / 2).await;
        if !await_none(scene, || leftovers::unfinished(&scene.history.borrow())).await {
            return;
        }
        scene.say(|| "a day passes".to_owned());
        scene.history.borrow_mut().tier.has_clock_jumped = true;
        machines.iter().for_each(|it| world.jump_wall_clock(*it, DAY_MS + 3_600_000));
        let surplus = || {
            let contents = Contents { keys: bucket.keys(), uploads: bucket.open_uploads() };
            leftovers::surplus(&scene.history.borrow(), &contents)
        };
        await_none(scene, surplus).await;
    }

    /// Adds a restore, and what only the bucket knows, to the history.
    pub(crate) fn finish(&mut self, scene: &Scene) {
        if let Some(loss) = self.loss.take() {
            loss.restore(scene, self.rng.next(), self.plant, self.settings(1));
        }
        let (bucket, tier) = (self.world.bucket(), &mut scene.history.borrow_mut().tier);
        tier.changed = bucket.changed();
        tier.changed.retain(|key| parse(key).is_some());
        tier.excess_bytes = bucket.peak_bytes().saturating_sub(self.memory_bytes);
    }
}

/// Waits until nothing is `pending`. Otherwise that is a violation.
async fn await_none(scene: &Scene, pending: impl Fn() -> Option<String>) -> bool {
    let deadline = scene.now() + SETTLE_MAX;
    while let Some(what) = pending() {
        if scene.now() > deadline {
            scene.violate("leftovers", what);
            return false;
        }
        scene.rt.sleep(Duration::from_millis(500)).await;
    }
    true
}

fn note_fact(scene: &Scene, bucket: &Bucket, machine: NodeId, fact: TierFact) {
    let (now, node, mut history) = (scene.now(), i32::from(machine.0), scene.history.borrow_mut());
    let step = match fact {
        TierFact::Committed { offset, record } => {
            let id = record.id();
            let remote = history.tier.state.partitions.get(&place(id.topic_id, id.partition));
            if remote.is_some_and(|it| it.records.contains_key(&offset)) {
                return;
            }
            let segment = remote.and_then(|it| it.catalog.get(id.id));
            let has_objects = segment.is_some_and(|segment| {
                let names = ObjectNames::of_id(PREFIX, id, &segment);
                ObjectKind::ALL.iter().all(|kind| bucket.object(names.key(*kind)).is_some())
            });
            history.say(now, || describe(offset, &record));
            match record.state() {
                SegmentState::CopyFinished => history.tier.count("segments uploaded"),
                SegmentState::DeleteFinished => history.tier.count("segments deleted"),
                _ => {}
            }
            TierStep::Committed { offset, record, has_objects }
        }
        TierFact::RaisesStart { topic_id, partition, to } => {
            TierStep::RaisesStart(place(topic_id, partition), to)
        }
        TierFact::Replica(replica, occasion) => {
            let remote =
                history.tier.state.partitions.get(&place(replica.topic_id, replica.partition));
            let last = remote.and_then(|it| it.replicas.get(&node));
            if occasion == ReportReason::Retention && last.is_some_and(|last| **last == *replica) {
                return;
            }
            history.say(now, || {
                let offsets = [replica.log_start, replica.local_start, replica.log_end];
                let (name, epochs) = (format!("{}-{}", replica.topic, replica.partition), &replica.epochs);
                format!("node {node}: {name} has start, local start and end {offsets:?}, epochs {epochs:?}")
            });
            if matches!(occasion, ReportReason::Join(_)) {
                history.tier.count("replicas begun behind remote segments");
            }
            TierStep::Replica(node, replica.into(), occasion)
        }
    };
    history.tier.push(now, step);
}

fn describe(offset: i64, record: &MetadataRecord) -> String {
    let (id, state) = (record.id(), record.state());
    let head = format!("metadata {offset}: {}-{} {} {state:?}", id.topic, id.partition, id.id);
    match record {
        MetadataRecord::Segment { segment: it, .. } => {
            format!("{head} {}..={} {:?} by {}", it.start, it.end, it.epochs, it.broker)
        }
        MetadataRecord::Update { broker, .. } => format!("{head} by {broker}"),
    }
}

fn note_request(scene: &Scene, node: NodeId, request: &Request) {
    let Some(name) = parse(&request.key) else { return };
    scene.say(|| format!("{node} sends {} {}", request.action.name(), request.key));
    let tier = &mut scene.history.borrow_mut().tier;
    match request.action {
        Action::Put { .. } | Action::PutPart { .. } => {
            tier.push(scene.now(), TierStep::Writes(name))
        }
        Action::Delete => tier.push(scene.now(), TierStep::Deletes(name)),
        Action::Get { .. } if name.kind == ObjectKind::Log => tier.count("downloads of records"),
        _ => {}
    }
}

/// How long a request takes while the store hangs.
const HANG: Duration = Duration::from_secs(16);
/// Longer than the longest pauses between retries, and some rounds of the sweeper.
const SETTLE_MAX: Duration = Duration::from_secs(90);
const DAY_MS: i64 = 24 * 3_600_000;
