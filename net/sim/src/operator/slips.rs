//! What people do by mistake. Each slip returns `None` if it does not apply at present, or if the invariants
//! would promise nothing after it.

use std::time::Duration;

use engine::rt::sim::{Crash, FileTree};
use engine::tier::record::METADATA_TOPIC;
use replication::image::{ConfigResource, Image};

use super::machines::Standing;
use super::manual::MIN_ISR;
use super::site::{Command, Layout, Oddity, id_of};
use super::{Run, SESSION};
use crate::history::operator::PartitionName;

impl Run {
    pub(super) fn wipe(&mut self) -> Option<()> {
        let machine = self.draw_victim()?;
        self.change_disk(machine, &FileTree::default(), "an empty disk")
    }

    pub(super) fn restore_backup(&mut self) -> Option<()> {
        let machine = self.draw_victim()?;
        let (made, files) = self.draw_backup(machine)?;
        self.change_disk(machine, &files, &format!("its backup from {made:.1?}"))
    }

    fn change_disk(&mut self, machine: usize, files: &FileTree, what: &str) -> Option<()> {
        self.keeps_majority_without(machine).then_some(())?;
        self.allow_loss_of(machine)?;
        // A disk is often found dead after an outage.
        if self.rng.one_in(3) {
            self.cut_power();
        }
        self.slip(format!("machine {} gets {what}", machine + 1));
        self.set_standing(machine, Standing::Replaced);
        self.replace_disk(machine, files);
        if !self.rng.one_in(5) {
            self.start(machine);
        }
        Some(())
    }

    /// Starts a spare machine from a member's image, with `--join`.
    pub(super) fn clone_node(&mut self) -> Option<()> {
        let (machine, spare) = (self.draw_victim()?, self.spare_for_stranger()?);
        let (made, files) = self.draw_backup(machine)?;
        self.slip(format!(
            "machine {} gets the image of machine {} from {made:.1?}",
            spare + 1,
            machine + 1
        ));
        self.replace_disk(spare, &files);
        self.start_stranger(spare, None);
        Some(())
    }

    /// Starts an empty machine with the id of a member that runs.
    pub(super) fn copy_id(&mut self) -> Option<()> {
        let (machine, spare) = (self.draw(&self.members())?, self.spare_for_stranger()?);
        let id = self.machines[machine].id?;
        self.slip(format!("machine {} gets node.id={id} of machine {}", spare + 1, machine + 1));
        self.start_stranger(spare, Some(id));
        Some(())
    }

    /// While its original is down, a stranger is the manual's replacement of a node. So one starts only beside
    /// a cluster that is healthy.
    fn spare_for_stranger(&mut self) -> Option<usize> {
        let is_open =
            self.members_that(|it, _| it.command.voters > 0 && !it.command.cluster).is_empty();
        (is_open && self.is_undisturbed() && self.illness().is_none()).then_some(())?;
        self.all_with(|it| it == Standing::Spare).pop()
    }

    fn start_stranger(&mut self, spare: usize, id: Option<i32>) {
        let join = self.join_addresses(spare);
        self.machines[spare].command = Command { id, join, ..Command::default() };
        self.set_standing(spare, Standing::Stranger);
        self.start(spare);
        self.work(3 * SESSION);
    }

    /// Two nodes return at each other's addresses.
    pub(super) fn swap_addresses(&mut self) -> Option<()> {
        let (one, other) = (self.draw(&self.members())?, self.draw(&self.members())?);
        let is_alike = self.machines[one].command.roles == self.machines[other].command.roles;
        let is_settled = !self.episode.has_slip && !self.episode.changes_members;
        (one != other && is_alike && is_settled).then_some(())?;
        self.slip(format!("machines {} and {} swap their addresses", one + 1, other + 1));
        self.episode.swapped = Some((one, other));
        self.swap(one, other);
        Some(())
    }

    /// Exchanges all that two machines have, except their addresses.
    pub(super) fn swap(&mut self, one: usize, other: usize) {
        self.crash(one, Crash::Kill);
        self.crash(other, Crash::Kill);
        let files = [self.files(one), self.files(other)];
        self.machines.swap(one, other);
        for (machine, files) in [other, one].into_iter().zip(files) {
            self.replace_disk(machine, &files);
            self.start(machine);
        }
    }

    pub(super) fn join_with_defaults(&mut self) -> Option<()> {
        self.site.retention_ms?;
        self.join_oddly(Oddity::DefaultRetention, "without the cluster's retention")
    }

    pub(super) fn join_without_listener(&mut self) -> Option<()> {
        self.site.has_client_listener.then_some(())?;
        self.join_oddly(Oddity::NoClientListener, "without the clients' listener")
    }

    /// Only a new node differs in this way. To restart a member with other defaults is how they are changed.
    fn join_oddly(&mut self, oddity: Oddity, how: &str) -> Option<()> {
        let is_idle = self.episode.cordoned.is_none() && self.members().len() <= self.site.size;
        (is_idle && self.site.layout != Layout::Dedicated).then_some(())?;
        let machine = self.join_with(Some(oddity))?;
        self.slip(format!("machine {} joins {how}", machine + 1));
        self.work(Duration::from_secs(6));
        Some(())
    }

    /// Restarts a broker with a store that the others do not see.
    pub(super) fn point_at_other_store(&mut self) -> Option<()> {
        let image = self.truth.borrow().image.clone();
        (image.tiered_topics().next().is_some() && !self.episode.has_slip).then_some(())?;
        let machine = self.draw(&self.brokers()).filter(|_| self.brokers().len() > 1)?;
        let (oddity, how) = *self.rng.pick(&[
            (Oddity::OtherMount, "another directory behind the same odradek.tier.url"),
            (Oddity::OtherFolder, "another folder of the store"),
        ]);
        self.slip(format!("machine {} gets {how}", machine + 1));
        self.machines[machine].command.oddity = Some(oddity);
        self.machines[machine].odd_since = self.history.operator.records.len();
        self.restart(machine);
        self.work(Duration::from_secs(6));
        Some(())
    }

    /// Notes a slip. The operator places no replicas from now on, until the cluster has recovered.
    pub(super) fn slip(&mut self, what: String) {
        self.say(|| format!("SLIP: {what}"));
        self.episode.has_slip = true;
        let now = self.now();
        self.history.operator.slips.push((now, what));
    }

    /// A member whose disk is to be replaced or copied. The first node has the longest past, so it is drawn
    /// most often.
    fn draw_victim(&mut self) -> Option<usize> {
        let is_odd = |it: &usize| self.machines[*it].command.oddity.is_some();
        let is_settled = !self.episode.changes_members && self.episode.swapped.is_none();
        (is_settled && !self.members().iter().any(is_odd)).then_some(())?;
        let members = self.members();
        if self.rng.one_in(2) { members.first().copied() } else { self.draw(&members) }
    }

    pub(super) fn draw_backup(&mut self, machine: usize) -> Option<(Duration, FileTree)> {
        let count = self.machines[machine].backups.len();
        let index = self.draw(&(0..count).chain([0]).collect::<Vec<_>>())?;
        self.machines[machine].backups.get(index).cloned()
    }

    /// The ids of the members that count as having lost their disks, if this machine does too.
    fn lost_with(&self, machine: usize) -> Vec<i32> {
        let lost = self.members_that(|it, _| it.standing == Standing::Replaced);
        lost.into_iter().chain([machine]).filter_map(|it| self.machines[it].id).collect()
    }

    /// Whether a majority of the voters would still have all committed metadata.
    fn keeps_majority_without(&self, machine: usize) -> bool {
        let (lost, truth) = (self.lost_with(machine), self.truth.borrow());
        let kept = self.members().into_iter().filter(|it| {
            let votes = |id: i32| !lost.contains(&id) && truth.voters.iter().any(|it| it.0 == id);
            self.machines[*it].id.is_some_and(votes) && truth.is_current(id_of(*it))
        });
        kept.count() > truth.voters.len() / 2
    }

    /// Gives up the partitions that need a machine's disk, unless the list of remote segments is one of them.
    fn allow_loss_of(&mut self, machine: usize) -> Option<()> {
        let endangered = endangered(&self.truth.borrow().image, &self.lost_with(machine));
        endangered.iter().all(|it| it.topic != METADATA_TOPIC).then_some(())?;
        endangered.into_iter().for_each(|it| self.give_up(it));
        Some(())
    }
}

/// The partitions that may lose records with the disks of these brokers. A crash of the other replicas may
/// follow, after which only `min.insync.replicas` logs are compared.
pub(super) fn endangered(image: &Image, lost: &[i32]) -> Vec<PartitionName> {
    let partitions = image.topics().partitions().filter(|(topic, _, it)| {
        let min_isr = image.configs().value(&ConfigResource::topic(&topic.name), MIN_ISR);
        let min_isr: usize = min_isr.and_then(|it| it.parse().ok()).unwrap_or(1);
        let gone = it.replicas.iter().filter(|id| lost.contains(&id.0)).count();
        let has_complete = it.isr.iter().chain(&it.elr).any(|id| !lost.contains(&id.0));
        gone > 0 && (gone >= min_isr || !has_complete)
    });
    partitions.map(|(topic, index, _)| PartitionName::new(&topic.name, index.0)).collect()
}
