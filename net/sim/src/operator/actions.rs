//! The table from which a seed draws, and the faults of machines and links.

use std::time::Duration;

use engine::rt::sim::Crash;

use super::site::id_of;
use super::{Run, SESSION};
use crate::rng::Rng;

/// Something that happens to a cluster: its name in the summary, how often it is drawn, and its effect.
pub(super) type Action = (&'static str, usize, fn(&mut Run) -> Option<()>);

pub(super) const CUT_LINK: Action = ("links cut", 1, Run::cut_link);

const FAULTS: [Action; 6] = [
    ("nodes stopped", 3, Run::stop_one),
    ("nodes started", 2, Run::start_one),
    ("nodes restarted", 4, Run::restart_one),
    ("power losses of all nodes", 1, Run::lose_power),
    CUT_LINK,
    ("nodes isolated", 1, Run::isolate),
];

const OPERATIONS: [Action; 12] = [
    ("topics created", 3, Run::create_topic),
    ("topics deleted", 1, Run::delete_topic),
    ("replication factors raised", 1, Run::add_replicas),
    ("joins", 1, Run::join),
    ("--join added to the first node", 1, Run::add_join_option),
    ("drains", 1, Run::drain),
    ("removals", 2, Run::remove_node),
    ("balances", 1, Run::balance),
    ("changes of voters", 1, Run::change_voters),
    ("unclean elections", 6, Run::elect),
    ("tiering switched on", 2, Run::switch_tiering_on),
    ("tiering switched off", 1, Run::switch_tiering_off),
];

const SLIPS: [Action; 8] = [
    ("disks wiped", 6, Run::wipe),
    ("backups restored", 6, Run::restore_backup),
    ("nodes cloned", 2, Run::clone_node),
    ("ids copied", 4, Run::copy_id),
    ("addresses swapped", 1, Run::swap_addresses),
    ("joins with other defaults", 2, Run::join_with_defaults),
    ("joins with other listeners", 2, Run::join_without_listener),
    ("brokers with another store", 3, Run::point_at_other_store),
];

/// The actions of one seed, each as often as its weight. A seed has only some of them, so that those meet more
/// often, and so that a common failure does not hide a rare one.
pub(super) fn draw(rng: &mut Rng, has_slips: bool) -> Vec<Action> {
    let mut chosen: Vec<Action> =
        FAULTS.into_iter().chain(OPERATIONS).filter(|_| rng.one_in(2)).collect();
    chosen.extend(SLIPS.into_iter().filter(|_| has_slips && rng.one_in(3)));
    chosen.into_iter().flat_map(|it| std::iter::repeat_n(it, it.1)).collect()
}

impl Run {
    /// Carries out one of the seed's actions, if any applies.
    pub(super) fn act(&mut self) {
        for _ in 0..DRAWS_MAX {
            let Some((name, _, act)) = self.draw(&self.actions.clone()) else { return };
            if act(self).is_some() {
                return self.count(name);
            }
        }
    }

    /// Whether all members run and reach each other, and no slip waits for its remedy.
    pub(super) fn is_undisturbed(&self) -> bool {
        let is_whole = self.members_that(|_, node| !node.is_ready()).is_empty();
        is_whole && !self.episode.has_cuts && !self.episode.has_slip
    }

    fn end_somehow(&mut self) -> Option<usize> {
        let machine = self.draw(&self.members_that(|_, node| node.is_begun()))?;
        match *self.rng.pick(&[None, None, Some(Crash::Kill), Some(Crash::PowerLoss)]) {
            Some(kind) => self.crash(machine, kind),
            None => self.stop(machine),
        }
        Some(machine)
    }

    pub(super) fn stop_one(&mut self) -> Option<()> {
        self.end_somehow().map(drop)
    }

    fn start_one(&mut self) -> Option<()> {
        let machine = self.draw(&self.members_that(|_, node| !node.is_begun()))?;
        self.start(machine);
        Some(())
    }

    pub(super) fn restart_one(&mut self) -> Option<()> {
        let machine = self.end_somehow()?;
        let down = *self.rng.pick(&[Duration::ZERO, SESSION / 4, 2 * SESSION]);
        self.work(down);
        self.start(machine);
        Some(())
    }

    pub(super) fn lose_power(&mut self) -> Option<()> {
        self.members_that(|_, node| node.is_begun()).first()?;
        self.cut_power();
        Some(())
    }

    pub(super) fn cut_power(&mut self) {
        for machine in self.members() {
            self.crash(machine, Crash::PowerLoss);
        }
    }

    fn cut_link(&mut self) -> Option<()> {
        let (one, other) = (self.draw(&self.members())?, self.draw(&self.members())?);
        (one != other).then_some(())?;
        self.say(|| format!("the link between machines {} and {} is cut", one + 1, other + 1));
        self.world.cut(id_of(one), id_of(other));
        self.episode.has_cuts = true;
        Some(())
    }

    /// Only the client still reaches the node.
    pub(super) fn isolate(&mut self) -> Option<()> {
        let machine = self.draw(&self.members())?;
        self.say(|| format!("machine {} is cut off from the others", machine + 1));
        for other in (0..self.machines.len()).filter(|it| *it != machine) {
            self.world.cut(id_of(machine), id_of(other));
        }
        self.episode.has_cuts = true;
        Some(())
    }
}

const DRAWS_MAX: usize = 8;
