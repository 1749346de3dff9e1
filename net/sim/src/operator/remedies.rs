//! What the manual tells an operator to do after a slip, and when a cluster has recovered.

use std::path::Path;
use std::time::Duration;

use config::cordon;
use engine::log::dir::MetaProperties;
use engine::rt::sim::FileTree;
use operations::recover::LOG;
use operations::survey::{FRESH_MS, Facts, Survey};
use wire::msg::describe_facts::{PartitionFacts, TopicFacts, section};

use super::Run;
use super::commands::BROKER;
use super::machines::Standing;
use super::site::{Command, id_of};
use crate::history::operator::PartitionName;
use crate::history::tier::{PREFIX, parse};
use crate::record::bytes_of;

impl Run {
    /// Why the cluster is not healthy. This does not rely on the verdict of `status`.
    pub(super) fn illness(&mut self) -> Option<String> {
        if let Some(machine) = self.members_that(|_, node| !node.is_ready()).first() {
            return Some(format!("machine {} does not serve", machine + 1));
        }
        let Some(survey) = self.survey().filter(|it| it.has_controller) else {
            return Some("there is no active controller".to_owned());
        };
        for machine in self.members() {
            let Some(facts) = self.facts_as_member(&survey, machine) else {
                return Some(format!("machine {} is not in the cluster", machine + 1));
            };
            self.machines[machine].id = Some(facts.node_id);
        }
        for voter in &survey.quorum.voters {
            let own = survey.facts(voter.id).map(|it| &it.quorum).filter(|it| !it.is_barred);
            let is_same =
                own.is_some_and(|it| voter.directory.is_zero() || it.directory == voter.directory);
            if !is_same || !(0..FRESH_MS).contains(&voter.silent_ms) {
                return Some(format!("voter {} does not vote", voter.id));
            }
        }
        let (topic, it) = survey.partitions().find(|(topic, it)| {
            let is_short = it.isr.len() < it.replicas.len() || !it.removing.is_empty();
            is_short || is_offline(&survey, topic, it)
        })?;
        Some(format!(
            "{}-{} has leader {} and the ISR {:?} of {:?}",
            topic.name, it.index, it.leader, it.isr, it.replicas
        ))
    }

    /// A machine's facts, if it is registered at its address and follows the active controller.
    fn facts_as_member<'a>(&self, survey: &'a Survey, machine: usize) -> Option<&'a Facts> {
        let is_here = |address: &str| self.machine_at(address) == Some(machine);
        let nodes = survey.cluster.nodes.iter().filter(|it| is_here(&it.address) && !it.is_fenced);
        nodes.filter_map(|it| survey.facts(it.id)).find(|Facts { quorum, .. }| {
            let is_led =
                (quorum.leader, quorum.epoch) == (survey.quorum.leader, survey.quorum.epoch);
            is_led && (0..FRESH_MS).contains(&quorum.leader_silent_ms)
        })
    }

    /// Waits until the cluster is healthy, or else returns why it is not.
    pub(super) fn await_health(&mut self, longest: Duration) -> Result<(), String> {
        let limit = self.now() + longest;
        while let Some(why) = self.illness() {
            if self.now() >= limit {
                self.say(|| format!("the cluster is not healthy: {why}"));
                return Err(why);
            }
            self.wait(Duration::from_secs(1));
        }
        Ok(())
    }

    /// Undoes the slips, and applies the remedies for what remains.
    pub(super) fn repair(&mut self) -> Result<(), String> {
        for stranger in self.all_with(|it| it == Standing::Stranger) {
            self.stop(stranger);
            self.make_spare(stranger);
        }
        for machine in self.members_that(|it, _| it.command.oddity.is_some()) {
            self.correct_settings(machine);
        }
        // Static voters are known by the addresses in the settings.
        if !self.members_that(|it, _| it.command.voters > 0).is_empty() {
            self.swap_back();
        }
        let mut outcome = self.await_health(Duration::from_secs(3));
        for _ in 0..ROUNDS_MAX {
            if outcome.is_err() {
                self.apply_remedies();
                outcome = self.await_health(ROUND);
            }
        }
        if let Some(id) = self.episode.cordoned.take() {
            self.configure(BROKER, &id.to_string(), &[(cordon::KEY, "")]);
        }
        outcome
    }

    fn correct_settings(&mut self, machine: usize) {
        self.stop(machine);
        let (bucket, store) = (self.world.bucket(), self.machines[machine].command.store());
        for key in bucket.keys().into_iter().filter(|_| store != PREFIX) {
            let Some(right) = key.strip_prefix(&store).map(|name| format!("{PREFIX}{name}")) else {
                continue;
            };
            if let Some(bytes) = bucket.object(&key).filter(|_| parse(&right).is_some()) {
                bucket.insert(&right, &bytes);
            }
            bucket.remove(&key);
        }
        (self.machines[machine].command.oddity, self.machines[machine].odd_since) = (None, 0);
        self.start(machine);
    }

    fn swap_back(&mut self) {
        if let Some((one, other)) = self.episode.swapped.take() {
            self.say(|| "the machines get their addresses back".to_owned());
            self.swap(one, other);
        }
    }

    fn apply_remedies(&mut self) {
        self.swap_back();
        let survey = self.survey().filter(|it| it.has_controller);
        for machine in self.all_with(|it| it == Standing::Replaced) {
            if survey.as_ref().is_none_or(|it| self.facts_as_member(it, machine).is_none()) {
                self.rejoin(machine, survey.as_ref());
            }
        }
        for machine in self.members() {
            self.start(machine);
        }
        let Some(survey) = survey else { return };
        self.return_votes(&survey);
        for (topic, it) in survey.partitions().filter(|(topic, it)| is_offline(&survey, topic, it))
        {
            let at = PartitionName::new(&topic.name, it.index);
            let has_lost_replica = self.episode.unprotected.contains(&at) && self.episode.has_slip;
            if has_lost_replica && !self.elect_uncleanly(&at) {
                self.delete(&topic.name);
            }
        }
    }

    /// "Stop it, move its `__cluster_metadata-0` away, and start it with `--join`." If that does not apply or
    /// has not helped, the whole contents of its directory go.
    fn rejoin(&mut self, machine: usize, survey: Option<&Survey>) {
        if self.episode.rejoined.contains(&machine) {
            return;
        }
        if let Some(files) = survey.and_then(|it| self.without_metadata_log(machine, it)) {
            self.say(|| {
                format!("machine {} joins again without its metadata log", id_of(machine).0)
            });
            self.count("nodes that gave up their metadata log");
            self.replace_disk(machine, &files);
        } else {
            self.episode.rejoined.insert(machine);
            self.say(|| format!("machine {} is emptied to join again", id_of(machine).0));
            self.count("nodes emptied to join again");
            self.replace_disk(machine, &FileTree::default());
        }
        let (join, command) = (self.join_addresses(machine), &mut self.machines[machine].command);
        if command.voters <= 1 {
            *command = Command { join, rack: command.rack, ..Command::default() };
        }
    }

    /// A machine's files after the move, if it is still the same node of the same cluster, and has had no such move.
    fn without_metadata_log(&self, machine: usize, survey: &Survey) -> Option<FileTree> {
        let (mut disk, root) = (self.files(machine), Path::new("/data"));
        let (path, log, away) =
            (root.join(MetaProperties::FILE), root.join(LOG), Path::new("/away"));
        let meta = MetaProperties::decode(&path, &bytes_of(&disk.files.get(&path)?.image)).ok()?;
        let is_same = meta.cluster_id == survey.cluster.cluster_id
            && Some(meta.node_id) == self.machines[machine].id;
        (is_same && !disk.dirs.iter().any(|it| it == away)).then_some(())?;
        disk.files.retain(|path, _| !path.starts_with(&log));
        disk.dirs.retain(|path| !path.starts_with(&log));
        disk.dirs.push(away.to_owned());
        Some(disk)
    }

    /// `odradek quorum add` for the voters that have new disks.
    fn return_votes(&mut self, survey: &Survey) {
        for (_, facts) in
            self.facts_of(&self.all_with(|it| it == Standing::Replaced), section::QUORUM)
        {
            let (id, directory) = (facts.node_id, facts.quorum.directory);
            let old = survey.quorum.voters.iter().find(|it| it.id == id && !it.directory.is_zero());
            let new = survey.quorum.observers.iter().find(|it| it.directory == directory);
            if let Some((old, new)) = old.filter(|it| it.directory != directory).zip(new)
                && self.remove_voter(old)
            {
                self.add_voter(new);
            }
        }
    }
}

/// The only replica of a partition may stay its leader although it cannot serve.
fn is_offline(survey: &Survey, topic: &TopicFacts, partition: &PartitionFacts) -> bool {
    let led =
        survey.facts(partition.leader).and_then(|it| it.replica(&topic.name, partition.index));
    partition.leader < 0 || led.is_some_and(|it| it.error.is_some() && !it.is_leader)
}

const ROUND: Duration = Duration::from_secs(10);
const ROUNDS_MAX: usize = 5;
