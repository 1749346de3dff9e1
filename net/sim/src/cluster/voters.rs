//! Faults of one voter of the metadata quorum: a new address, refused connections, a damaged log.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use engine::rt::Rt;
use engine::rt::sim::Crash;
use replication::fact::Fact;

use super::damage::damage_one;
use super::{Run, settings};
use crate::faults;
use crate::rng::Rng;

impl Run {
    /// Restarts the active controller at a new address, then kills its successor. The other voters are
    /// configured with the old address, but must reach the new one to elect a leader.
    pub(super) fn move_voter(&mut self) {
        self.loss.note_moved_voter();
        self.call(|mut client| async move { client.upgrade_quorum().await });
        let moved = self.active_controller();
        // A static voter cannot move unless every node is reconfigured.
        if !self.has_port(moved, |_| true) {
            return;
        }
        self.pass(REPLICATION, || false);
        self.scene.say(|| format!("node {} gets another address", moved + 1));
        self.crash(moved, Crash::Kill);
        settings::move_controller(&mut self.nodes[moved]);
        self.commits_within(ELECTION_MAX / 4);
        self.start(moved);
        // Stop here during another fault: killing the successor might leave no majority.
        if self.under_way > 1 || !self.has_port(moved, |port| port == settings::MOVED_CONTROLLER) {
            return;
        }
        self.pass(REPLICATION, || false);
        let successor = self.active_controller();
        self.crash(successor, Crash::Kill);
        if !self.commits_within(ELECTION_MAX) {
            let message = format!("the quorum commits nothing after node {} has moved", moved + 1);
            self.scene.violate("quorum", message);
        }
        self.start(successor);
    }

    /// Waits a few seconds for the metadata log to list this voter with a port that `is_wanted` accepts.
    fn has_port(&mut self, place: usize, is_wanted: fn(u16) -> bool) -> bool {
        let id = i32::from(self.machine(place).0);
        let found = Rc::new(Cell::new(false));
        let found_in_task = Rc::clone(&found);
        self.call(move |mut client| async move {
            for _ in 0..10 {
                if client.port_of_voter(id).await.is_some_and(is_wanted) {
                    return found_in_task.set(true);
                }
                client.scene.rt.sleep(REPLICATION / 2).await;
            }
        });
        found.get()
    }

    /// Waits until any quorum leader commits. Returns whether one did in time.
    fn commits_within(&mut self, longest: Duration) -> bool {
        self.await_fact(longest, |fact| matches!(fact, Fact::Committed { .. })).is_some()
    }

    pub(super) fn refuse_voter(&mut self) {
        self.scene.history.borrow_mut().outdated = true;
        let place = self.some_voter();
        self.scene.say(|| format!("the connections of node {} are refused", place + 1));
        let own = self.machine(place);
        let others: Vec<_> =
            self.nodes.iter().map(|it| it.machine).filter(|it| *it != own).collect();
        for &other in &others {
            self.world.refuse(own, other);
            self.world.reset_connections(own, other);
        }
        self.last(10_000);
        others.iter().for_each(|other| self.world.heal(own, *other));
    }

    /// Damages a voter's metadata log. That voter starts first or soon, so that it could win an
    /// election against a lagging voter.
    pub(super) fn damage_voter(&mut self) {
        self.loss.note_damaged_voter();
        let damaged = self.some_voter();
        let mut down = vec![damaged];
        let mut kind = faults::crash(&mut self.rng);
        if self.rng.one_in(2) {
            (down, kind) = ((0..self.nodes.len()).collect(), Crash::PowerLoss);
            down.sort_by_cached_key(|_| self.rng.next());
        }
        down.iter().for_each(|place| self.crash(*place, kind));
        self.damage_files(damaged, |rt, rng| Box::pin(async move { damage(&rt, rng).await }));
        for place in down {
            self.start(place);
            self.last(3_000);
        }
    }

    fn some_voter(&mut self) -> usize {
        *self.rng.pick(&self.layout.controllers.clone().collect::<Vec<_>>())
    }
}

/// Damages one file of the metadata log, or removes them all. Returns a description. Fails if the
/// disk has a fault.
async fn damage(rt: &Rt, mut rng: Rng) -> io::Result<String> {
    let dir = faults::data_dir().join("__cluster_metadata-0");
    if rng.one_in(8) {
        rt.remove_dir_all(&dir).await?;
        return rt.sync_dir(faults::data_dir()).await.map(|()| "all is removed".to_owned());
    }
    let suffix =
        *rng.pick(&[".log", ".log", ".log", ".checkpoint", "quorum-state", "epoch-checkpoint"]);
    let done = damage_one(rt, &dir, suffix, &mut rng).await?;
    Ok(done.unwrap_or_else(|| format!("there is no {suffix}")))
}

/// Time for every voter to fetch what the leader has.
const REPLICATION: Duration = Duration::from_secs(1);
/// Timeout for an election. A node may still be paused for 20 seconds by an earlier fault.
const ELECTION_MAX: Duration = Duration::from_secs(40);
