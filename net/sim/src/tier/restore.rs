//! Copies the bucket at some moment of a run, as if all nodes were lost then. After the run, a new node in a
//! world of its own restores that copy.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use engine::rt::sim::{Bucket, BucketCopy, SimOptions, World};
use lean::SortedMap;
use wire::plant::PlantedBug;

use crate::history::tier::{Expiry, Restored};
use crate::history::{History, Place};
use crate::node::Node;
use crate::rng::Rng;
use crate::workload::transactions::LEDGER;
use crate::workload::{Client, Scene};

/// The bucket at the moment of the loss.
pub(super) struct Loss {
    objects: BucketCopy,
    wall_ms: i64,
    /// The offsets from each partition's log start on that finished segments had.
    uploaded: SortedMap<Place, Range<i64>>,
}

pub(super) async fn await_loss(
    mut client: Client,
    bucket: Bucket,
    loss: Rc<RefCell<Option<Loss>>>,
) {
    let Client { scene, rng, .. } = &mut client;
    let operations = u64::from(scene.operations_max) * rng.between(40, 100) / 100;
    while u64::from(scene.operations.get()) < operations && !scene.is_over() {
        scene.rt.sleep(Duration::from_micros(rng.between(1, 100_000))).await;
    }
    scene.say(|| "the bucket is copied for a restore".to_owned());
    let history = scene.history.borrow();
    // The ledger's records have a format of their own.
    let partitions = history.tier.state.partitions.iter().filter(|(_, it)| it.topic != LEDGER);
    let uploaded = partitions.filter_map(|(place, remote)| {
        let (start, log) = (remote.highest_start, remote.longest_replica()?);
        let offsets = start..remote.catalog.covered_until(start, &log.epochs, log.log_end);
        let is_kept = !scene.is_doomed(place.topic)
            && history.tier.expiry_of(*place) != Some(Expiry::SwitchedOff);
        (is_kept && !offsets.is_empty()).then_some((*place, offsets))
    });
    let (objects, wall_ms) = (bucket.copy(), scene.rt.wall_ms());
    loss.replace(Some(Loss { objects, wall_ms, uploaded: uploaded.collect() }));
}

impl Loss {
    /// Restores the copy on a node with these `settings`, and adds what it serves to the history of `scene`.
    pub(super) fn restore(
        self,
        scene: &Scene,
        seed: u64,
        plant: Option<PlantedBug>,
        settings: Vec<String>,
    ) {
        if self.uploaded.is_empty() {
            return;
        }
        scene.say(|| "a new node restores the copy of the bucket".to_owned());
        let wall_start_ms = self.wall_ms + 60_000;
        let options = SimOptions { plant, wall_start_ms, ..SimOptions::default() };
        let world = Rc::new(World::new(seed, options));
        world.bucket().load(self.objects);
        let rt = world.client_rt();
        let mut node = Node::new(Rc::clone(&world), seed, settings);
        node.start(2);
        let history = History { trace: scene.history.borrow().trace, ..History::default() };
        let new = Scene::new(rt, vec![node.addr], u32::MAX, history);
        let mut client = Client::new(&new, Rng::new(seed));
        let places: Vec<Place> = self.uploaded.keys().copied().collect();
        world.run_until(RESTORE_MAX, || node.is_ready());
        if world.block_on(RESTORE_MAX, async move { client.restore(&places).await }).is_none() {
            scene.violate("restores", "the restore does not end".to_owned());
        }
        let new = new.history.borrow();
        let failures = new.violations.iter().map(ToString::to_string);
        for failure in failures.chain(world.panics().iter().map(|(_, it)| it.to_string())) {
            scene.violate("restores", failure);
        }
        let (audits, tier) = (new.last_audits(), &mut scene.history.borrow_mut().tier);
        tier.count("restores");
        for (place, uploaded) in self.uploaded {
            let audit = audits.get(&place).map(|it| (*it).clone());
            tier.restored.push(Restored { place, uploaded, audit });
        }
    }
}

const RESTORE_MAX: Duration = Duration::from_mins(5);
