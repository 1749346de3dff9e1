//! Injects faults into a simulated cluster.

use std::time::Duration;

use engine::ids::{BrokerId, CoreId};
use engine::rt::sim::{Crash, DiskOptions, LinkOptions, NodeId};

use super::Run;
use crate::faults::{self, Fault};
use crate::history::Event;
use crate::node::start_moves;

impl Run {
    pub(super) fn inject(&mut self, fault: Fault) {
        start_moves(&self.nodes);
        let place = self.some_place();
        let fault = if self.survives(fault, place) { fault } else { Fault::PowerLoss };
        self.scene.say(|| format!("fault: {fault}"));
        self.scene.history.borrow_mut().whole = false;
        *self.faults.entry(fault).or_default() += 1;
        self.under_way += 1;
        match fault {
            Fault::Kill => self.bounce(place, Crash::Kill),
            Fault::PowerLoss => self.bounce(place, Crash::PowerLoss),
            Fault::CrashInRecovery => {
                for _ in 0..2 {
                    let kind = faults::crash(&mut self.rng);
                    self.crash(place, kind);
                    self.start(place);
                    self.last(20);
                }
            }
            Fault::Restart => self.restart(place),
            Fault::Blackout => self.black_out(),
            Fault::Isolation => self.isolate(place, false),
            Fault::Cut => self.isolate(place, true),
            Fault::OneWayCut => self.cut_one_way(place),
            Fault::Reset => self.reset(),
            Fault::SlowLink => self.slow_links(place),
            Fault::Pause => self.hang(place),
            Fault::SlowDisk => self.slow_disk(place),
            Fault::SlowResolver => self.slow_resolver(place),
            Fault::NoRoom => self.fill_disk(place),
            Fault::FailedWrite | Fault::FailedSync | Fault::FailedRead => {
                self.fail_disk(place, fault);
            }
            Fault::ClockJump => self.jump_clock(place),
            Fault::EmptyDisk => self.empty_disk(place),
            Fault::OldDisk => self.roll_disk_back(place),
            Fault::DamagedReplicas => self.damage_replicas(),
            Fault::SplitVote => self.split_vote(),
            Fault::VoterChange => self.change_voters(),
            Fault::MovedVoter => self.move_voter(),
            Fault::RefusedVoter => self.refuse_voter(),
            Fault::DamagedVoter => self.damage_voter(),
            Fault::Reassignment => self.reassign(),
            Fault::LeaderReturns => self.move_leader_and_back(),
            Fault::DeposedLeaderAlone => self.leave_deposed_leader_alone(),
            Fault::BrokenDisk | Fault::LostBroker => unreachable!("a fault that ends a run"),
            Fault::CrashInFormat | Fault::FailedMeta | Fault::FullDisk | Fault::FlippedBit => {
                unreachable!("a fault of single nodes")
            }
        }
        self.under_way -= 1;
    }

    /// The index of a random node, biased towards the active controller.
    fn some_place(&mut self) -> usize {
        let any = usize::try_from(self.rng.below(self.nodes.len() as u64)).expect("an index");
        if self.rng.one_in(4) { self.active_controller() } else { any }
    }

    pub(super) fn active_controller(&self) -> usize {
        let id = self.scene.history.borrow().active_controller();
        id.and_then(|id| usize::try_from(id.0 - 1).ok()).unwrap_or(self.layout.controllers.start)
    }

    pub(super) fn machine(&self, place: usize) -> NodeId {
        self.nodes[place].machine
    }

    /// Lets the current fault last up to `longest_ms`. Sometimes injects another fault meanwhile.
    pub(super) fn last(&mut self, longest_ms: u64) {
        let longest_ms = *self.rng.pick(&[longest_ms / 20, longest_ms / 4, longest_ms]);
        let time = Duration::from_millis(self.rng.below(longest_ms + 1));
        let scene = std::rc::Rc::clone(&self.scene);
        if self.under_way < TOGETHER_MAX && self.rng.one_in(4) {
            self.pass(time / 2, || scene.busy.get() == 0);
            let other = *self.rng.pick(&Fault::OF_CLUSTERS);
            self.inject(other);
        }
        self.pass(time, || scene.busy.get() == 0);
    }

    fn bounce(&mut self, place: usize, kind: Crash) {
        self.crash(place, kind);
        self.last(15_000);
        self.start(place);
    }

    fn restart(&mut self, place: usize) {
        if self.nodes[place].is_begun() {
            self.stop(place);
            self.bounce(place, Crash::Kill);
        }
    }

    /// Shuts a node down cleanly, if it runs.
    pub(super) fn stop(&self, place: usize) {
        if !self.nodes[place].is_begun() {
            return;
        }
        self.scene.say(|| format!("node {} is to stop", place + 1));
        self.nodes[place].stop();
        let node = &self.nodes[place];
        if !self.world.run_until(STOP_MAX, || node.has_ended()) {
            self.scene.violate("alive", format!("node {} does not stop", place + 1));
        }
        let why = self.nodes[place].why_ended().unwrap_or_else(|| "in order".to_owned());
        self.scene.say(|| format!("node {} stopped: {why}", place + 1));
    }

    /// All machines go down together, and come back one after another.
    fn black_out(&mut self) {
        for place in 0..self.nodes.len() {
            self.crash(place, Crash::PowerLoss);
        }
        let first = self.some_place();
        for place in 0..self.nodes.len() {
            self.last(500);
            self.start((first + place) % self.nodes.len());
        }
    }

    /// Cuts a node off from the other nodes for a while, and with `from_clients` from the clients
    /// too.
    pub(super) fn isolate(&mut self, place: usize, from_clients: bool) {
        self.scene.history.borrow_mut().outdated = true;
        self.scene.say(|| format!("node {} is cut off", place + 1));
        let others = self.others(place, from_clients);
        others.iter().for_each(|other| self.world.cut(self.machine(place), *other));
        self.last(25_000);
        others.iter().for_each(|other| self.world.heal(self.machine(place), *other));
    }

    /// Cuts a broker off permanently, and gives the others time to replace it.
    pub(super) fn cut_off_for_good(&mut self) {
        let brokers = self.layout.brokers.len();
        // A quorum of two voters cannot lose one.
        if brokers < 3 || !self.scene.history.borrow().violations.is_empty() {
            return;
        }
        let place = usize::try_from(self.rng.below(brokers as u64)).expect("an index");
        self.scene.say(|| format!("node {} is cut off for good", place + 1));
        let machine = self.machine(place);
        self.others(place, true).iter().for_each(|other| self.world.cut(machine, *other));
        self.world.run_for(REPLACEMENT_MAX);
        self.scene.history.borrow_mut().ending.cut_off = Some(BrokerId(machine.0.into()));
    }

    fn others(&self, place: usize, and_clients: bool) -> Vec<NodeId> {
        let nodes = (0..self.nodes.len()).filter(|other| *other != place);
        let mut others: Vec<NodeId> = nodes.map(|other| self.machine(other)).collect();
        others.extend(and_clients.then_some(self.clients));
        others
    }

    fn cut_one_way(&mut self, place: usize) {
        self.scene.history.borrow_mut().outdated = true;
        let others = self.others(place, false);
        let other = *self.rng.pick(&others);
        let (from, to) = match self.rng.one_in(2) {
            true => (self.machine(place), other),
            false => (other, self.machine(place)),
        };
        self.scene.say(|| format!("nothing passes from {from} to {to}"));
        self.world.cut_one_way(from, to);
        self.last(25_000);
        self.world.heal(from, to);
    }

    fn reset(&mut self) {
        for place in 0..self.nodes.len() {
            for other in self.others(place, true) {
                if self.rng.one_in(2) {
                    self.world.reset_connections(self.machine(place), other);
                }
            }
        }
    }

    fn slow_links(&mut self, place: usize) {
        let link = LinkOptions {
            delay_max: Duration::from_millis(40),
            piece_bytes_max: 700,
            tiny_one_in: 3,
            reset_one_in: 300,
            ..LinkOptions::default()
        };
        let others = self.others(place, true);
        others.iter().for_each(|other| self.world.set_link(self.machine(place), *other, &link));
        self.last(2_000);
        let usual = LinkOptions::default();
        others.iter().for_each(|other| self.world.set_link(self.machine(place), *other, &usual));
    }

    /// Pauses all cores of a node for a while; it then continues unaware of the pause.
    fn hang(&mut self, place: usize) {
        if !self.nodes[place].is_begun() {
            return;
        }
        self.scene.history.borrow_mut().outdated = true;
        let longest = *self.rng.pick(&[1_000, 5_000, 20_000]);
        let time = Duration::from_millis(self.rng.below(longest));
        self.scene.say(|| format!("node {} hangs for {time:?}", place + 1));
        for core in (0..self.nodes[place].cores()).map(CoreId) {
            self.world.pause(self.machine(place), core, time);
        }
        let scene = std::rc::Rc::clone(&self.scene);
        self.pass(time, || scene.busy.get() == 0);
    }

    fn jump_clock(&mut self, place: usize) {
        let most = *self.rng.pick(&[1_000, 60_000, 1_000_000]);
        let by_ms = self.rng.below(2 * most) as i64 - most as i64;
        self.scene.say(|| format!("the clock of node {} jumps by {by_ms} ms", place + 1));
        self.scene.history.borrow_mut().tier.has_clock_jumped = true;
        self.world.jump_wall_clock(self.machine(place), by_ms);
        self.last(2_000);
        self.world.jump_wall_clock(self.machine(place), -by_ms);
    }

    fn slow_disk(&mut self, place: usize) {
        // The node applies metadata late, so its leaders and topics may be stale.
        self.scene.history.borrow_mut().outdated = true;
        let (node, dir) = (self.machine(place), faults::data_dir());
        self.world.set_disk(node, dir, |disk| {
            disk.latency_min = Duration::from_millis(2);
            disk.latency_max = Duration::from_millis(20);
        });
        self.last(5_000);
        self.usual_disk(place);
    }

    pub(super) fn usual_disk(&self, place: usize) {
        let usual = DiskOptions::default();
        self.world.set_disk(self.machine(place), faults::data_dir(), |disk| *disk = usual);
    }

    /// Fills a node's disk, and frees the space again later.
    fn fill_disk(&mut self, place: usize) {
        let (node, dir) = (self.machine(place), faults::data_dir());
        if !self.world.is_up(node) {
            return;
        }
        let rt = self.world.rt(node, CoreId(0));
        let space = self.world.block_on(STOP_MAX, async move { rt.space(dir).await });
        let Some(Ok(space)) = space else { return };
        let room = *self.rng.pick(&[0, 4_096, 100_000, 1 << 20]);
        let total = space.total_bytes - space.free_bytes + self.rng.below(room + 1);
        self.scene.history.borrow_mut().outdated = true;
        self.bad_disks.insert(place);
        self.scene.note(Event::DiskFull);
        self.scene.say(|| format!("the disk of node {} is full", place + 1));
        self.world.set_disk(node, dir, |disk| disk.total_bytes = total);
        self.last(5_000);
        self.usual_disk(place);
    }

    /// Makes some disk operations of one kind fail, then cuts the machine's power. By then, a
    /// partition that hit the error has stopped.
    fn fail_disk(&mut self, place: usize, fault: Fault) {
        // A node whose metadata log has failed keeps serving stale metadata for a moment.
        self.scene.history.borrow_mut().outdated = true;
        self.bad_disks.insert(place);
        let op = fault.disk_op().expect("a fault of the disk");
        for _ in 0..self.rng.between(1, 3) {
            self.world.fail_next(self.machine(place), faults::data_dir(), op, EIO);
        }
        self.last(3_000);
        self.world.clear_faults(self.machine(place));
        self.bounce(place, Crash::PowerLoss);
    }

    /// Ends all network faults and starts every node that is down.
    pub(super) fn heal(&mut self) {
        self.world.heal_all();
        for place in 0..self.nodes.len() {
            if self.nodes[place].has_ended() {
                self.crash(place, Crash::Kill);
            }
        }
        self.start_all();
    }
}

/// The most faults that may be active at the same time.
const TOGETHER_MAX: u32 = 3;
const STOP_MAX: Duration = Duration::from_secs(60);
/// Time to replace a lost broker: the longest broker session, plus a few controller elections.
const REPLACEMENT_MAX: Duration = Duration::from_secs(15);
const EIO: i32 = 5;
