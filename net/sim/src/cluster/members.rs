//! Faults that change which nodes hold data and which vote: lost disks, elections, voter changes
//! and reassignments.

use std::rc::Rc;
use std::time::Duration;

use engine::rt::sim::{Backup, Crash};
use replication::fact::Fact;

use super::Run;
use crate::faults::Fault;
use crate::history::Step;
use crate::workload::reassign;

/// The redundancy that a run has used up.
#[derive(Default)]
pub(super) struct Loss {
    /// A disk was emptied or rolled back.
    pub(super) disk: bool,
    /// A voter was removed, or lost its disk.
    voter: bool,
    /// A voter has a new address, which some nodes may not know.
    address: bool,
}

impl Loss {
    pub(super) fn note_damaged_voter(&mut self) {
        (self.disk, self.voter) = (true, true);
    }

    pub(super) fn note_moved_voter(&mut self) {
        (self.address, self.voter) = (true, true);
    }
}

impl Run {
    /// Whether the cluster promises to survive `fault` at this node, after the faults so far.
    pub(super) fn survives(&self, fault: Fault, place: usize) -> bool {
        let votes = self.layout.controllers.contains(&place);
        let has_spare_voter = self.layout.controllers.len() >= 3;
        match fault {
            // With `min.insync.replicas=2` the cluster survives the loss of one disk. A quorum of two voters
            // cannot lose a voter's disk.
            Fault::EmptyDisk => !self.loss.disk && (!votes || has_spare_voter && !self.loss.voter),
            // Raft cannot survive a voter that forgets its votes but keeps its identity.
            Fault::OldDisk => !self.loss.disk && !votes,
            Fault::VoterChange => has_spare_voter && !self.loss.disk && !self.loss.address,
            // While a moved or damaged voter is out, the quorum needs all other voters.
            Fault::MovedVoter | Fault::DamagedVoter => {
                has_spare_voter && !self.loss.disk && !self.loss.voter
            }
            Fault::DamagedReplicas => !self.loss.disk,
            Fault::SplitVote => has_spare_voter,
            _ => true,
        }
    }

    pub(super) fn empty_disk(&mut self, place: usize) {
        self.loss.disk = true;
        self.loss.voter |= self.layout.controllers.contains(&place);
        // The clients write no files, so their machine's disk serves as an empty one.
        let empty = self.world.back_up(self.clients);
        self.replace_disk(place, &empty);
    }

    /// Copies a broker's disk, lets the broker serve again, and puts the copy back.
    pub(super) fn roll_disk_back(&mut self, place: usize) {
        self.loss.disk = true;
        self.crash(place, Crash::Kill);
        let old = self.world.back_up(self.machine(place));
        self.start(place);
        self.last(3_000);
        self.replace_disk(place, &old);
    }

    fn replace_disk(&mut self, place: usize, disk: &Backup) {
        self.crash(place, Crash::Kill);
        self.scene.say(|| format!("node {} gets another disk", place + 1));
        self.world.restore(self.machine(place), disk);
        // The copy may have been made during a disk fault.
        self.world.clear_faults(self.machine(place));
        self.usual_disk(place);
        self.last(3_000);
        self.start(place);
    }

    /// Kills the active controller. The first candidate loses power before its Vote requests are
    /// sent. It must remember that it voted for itself when another candidate stands in the same
    /// epoch.
    pub(super) fn split_vote(&mut self) {
        self.scene.history.borrow_mut().outdated = true;
        let active = self.active_controller();
        self.crash(active, Crash::Kill);
        let voted = self.await_fact(CANDIDATE_MAX, |fact| matches!(fact, Fact::Voted { .. }));
        if let Some(place) = voted {
            self.crash(place, Crash::PowerLoss);
            self.start(place);
        }
        self.last(3_000);
        self.start(active);
    }

    /// Advances the simulation until a node reports an event (`Fact`) that the caller waits for. Returns that
    /// node's index.
    pub(super) fn await_fact(
        &mut self,
        longest: Duration,
        is_wanted: fn(&Fact) -> bool,
    ) -> Option<usize> {
        let scene = Rc::clone(&self.scene);
        let (mut seen, mut found) = (scene.history.borrow().steps.len(), None);
        self.pass(longest, || {
            let steps = &scene.history.borrow().steps;
            let mut new = steps[std::mem::replace(&mut seen, steps.len())..].iter();
            found = found.or_else(|| {
                new.find_map(|step| match step {
                    Step::Reported(node, fact) if is_wanted(fact) => {
                        usize::try_from(node.0 - 1).ok()
                    }
                    _ => None,
                })
            });
            found.is_some()
        });
        found
    }

    fn wait_between(&mut self, least_ms: u64, most_ms: u64) {
        let time = Duration::from_millis(self.rng.between(least_ms, most_ms));
        self.pass(time, || false);
    }

    pub(super) fn change_voters(&mut self) {
        self.loss.voter = true;
        self.scene.start(&mut self.rng, |mut client| async move {
            client.upgrade_quorum().await;
            client.remove_voter().await;
        });
        // Sometimes isolate a voter, so that the removal cannot commit and the voters disagree about the
        // voter set.
        if self.rng.one_in(3) {
            self.wait_between(0, 6);
            let voters: Vec<usize> = self.layout.controllers.clone().collect();
            let place = *self.rng.pick(&voters);
            self.isolate(place, false);
        }
        self.last(1_000);
    }

    pub(super) fn reassign(&mut self) {
        self.scene.start(&mut self.rng, reassign::run);
        self.last(200);
    }
}

/// How long to wait for a candidate. Voters notice within milliseconds that the leader's process
/// has ended.
const CANDIDATE_MAX: Duration = Duration::from_secs(1);
