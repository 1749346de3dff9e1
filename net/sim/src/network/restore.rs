//! A restore of all volumes from snapshots, which were taken at different moments.

use std::time::Duration;

use engine::rt::sim::{Crash, FileTree};

use super::pods::End;
use super::{OWN, Run};
use crate::history::operator::Promise;

/// The snapshot of one volume.
pub(super) enum Snapshot {
    None,
    Due(Duration),
    Taken(Duration, FileTree),
}

impl Run {
    /// Spreads the snapshots over the episode that begins.
    pub(super) fn plan_snapshots(&mut self) {
        self.episode.has_snapshots = true;
        for pod in self.releases[OWN].pods.clone() {
            // The longest delay means the end of the episode.
            let delays = [0, 0, 0, self.rng.below(2_000), self.rng.below(15_000), 600_000, 600_000];
            let delay = *self.rng.pick(&delays);
            self.pods[pod].snapshot = Snapshot::Due(self.now() + Duration::from_millis(delay));
        }
    }

    pub(super) fn take_snapshot_if_due(&mut self, pod: usize) {
        if matches!(self.pods[pod].snapshot, Snapshot::Due(at) if at <= self.now()) {
            self.pods[pod].snapshot = Snapshot::Taken(self.now(), self.snapshot_of(pod));
        }
    }

    /// Takes the snapshots that are still due, and returns all with their times, if the episode has any.
    pub(super) fn take_snapshots(&mut self) -> Option<Vec<(Duration, FileTree)>> {
        let pods = self.releases[OWN].pods.clone();
        pods.map(|pod| match std::mem::replace(&mut self.pods[pod].snapshot, Snapshot::None) {
            Snapshot::None => None,
            Snapshot::Due(_) => Some((self.now(), self.snapshot_of(pod))),
            Snapshot::Taken(at, files) => Some((at, files)),
        })
        .collect()
    }

    /// A snapshot of a block device has what a power loss would leave.
    fn snapshot_of(&self, pod: usize) -> FileTree {
        self.say(|| format!("a snapshot of {} is taken", self.name(pod)));
        self.world.files(self.machine(pod), Crash::PowerLoss)
    }

    /// Restores the volumes, and starts the pods in any order. The records from `first_lost` on were written
    /// after the first snapshot.
    pub(super) fn restore(
        &mut self,
        snapshots: &[(Duration, FileTree)],
        first_lost: usize,
    ) -> Option<()> {
        self.count("restores of all volumes");
        self.announce("all volumes are restored from snapshots".to_owned());
        self.excuse();
        let mut pods = self.shuffled(OWN);
        // This order is the opposite of the manual's order, and gives two histories most often.
        if self.rng.one_in(2) {
            pods.sort_by_key(|it| snapshots[*it].0);
        }
        self.delete(&pods, End::Kill);
        // The last responses reach the clients.
        self.wait(Duration::from_millis(100));
        self.has_held().then_some(())?;
        self.forget_history(first_lost);
        for pod in pods {
            self.replace_volume(pod, &snapshots[pod].1);
            self.create(pod);
            self.names.correct();
            let pause = *self.rng.pick(&[0, 1_000, 8_000, 8_000]);
            self.wait(Duration::from_millis(pause));
        }
        if self.illness_after(OWN, REJECTION).is_some() {
            for pod in self.outsiders() {
                self.move_metadata_away(pod);
            }
        }
        self.await_health(OWN, "does not recover")?;
        self.shared.has_two_histories.set(false);
        self.recover("does not recover")
    }

    /// The restore has ended a history: epochs and offsets will be used again.
    fn forget_history(&self, first_lost: usize) {
        self.shared.has_two_histories.set(true);
        self.shared.restores.set(self.shared.restores.get() + 1);
        let mut history = self.shared.history.borrow_mut();
        history.operator.release(Promise::Nothing, &|index, _| index >= first_lost);
        history.steps.clear();
        history.leaders = lean::SortedMap::new();
    }

    /// The manual's remedy for a node with another history. It keeps its partitions.
    fn move_metadata_away(&mut self, pod: usize) {
        self.count("nodes whose metadata was moved away");
        self.announce(format!("the metadata of {} is moved away", self.name(pod)));
        self.delete(&[pod], End::Shutdown);
        let mut files = self.world.files(self.machine(pod), Crash::Kill);
        files.dirs.retain(|it| !it.starts_with(METADATA));
        files.files.retain(|path, _| !path.starts_with(METADATA));
        self.replace_volume(pod, &files);
        self.create(pod);
        self.names.correct();
    }
}

const METADATA: &str = "/data/__cluster_metadata-0";
/// How long the operator waits for a node to join by itself.
const REJECTION: Duration = Duration::from_secs(15);
