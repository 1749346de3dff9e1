//! What the manual offers. Each action returns `None` if it does not apply at present.

use std::time::Duration;

use config::cordon;
use operations::drain::{self, DrainRequest};
use operations::model;
use operations::plan::Move;
use operations::remove::{self, Removal, Step};
use operations::survey::Survey;
use replication::balance;

use super::Run;
use super::commands::{BROKER, TOPIC};
use super::machines::{START_MAX, Standing};
use super::site::{Command, Layout, Oddity, Roles};
use crate::history::operator::{PartitionName, Promise};

impl Run {
    pub(super) fn create_topic(&mut self) -> Option<()> {
        (!self.episode.has_slip && self.history.operator.topics.len() < TOPICS_MAX).then_some(())?;
        let via = self.draw(&self.trusted_brokers())?;
        let replicas = self.brokers().len().min(*self.rng.pick(&[1, 2, 3, 3, 3, 3]));
        let size = (*self.rng.pick(&[1, 2, 3]), i16::try_from(replicas).expect("few"));
        let mut configs = vec![(MIN_ISR, if replicas == 3 { "2" } else { "1" })];
        if self.site.is_tiered {
            configs.push(("segment.ms", "1000"));
            configs.extend(TIERING_ON.iter().filter(|_| !self.topics_made.is_multiple_of(3)));
        }
        let name = self.new_topic_name();
        self.command(&format!("topic create {name} {size:?} {configs:?}"), &|run| {
            let id = run.create(run.address(via), &name, size, &configs)?;
            run.history.operator.topics.insert(name.clone(), id);
            Ok(())
        });
        Some(())
    }

    pub(super) fn new_topic_name(&mut self) -> String {
        self.topics_made += 1;
        format!("topic{}", self.topics_made - 1)
    }

    pub(super) fn draw_topic(&mut self) -> Option<String> {
        self.draw(&self.history.operator.topics.keys().cloned().collect::<Vec<_>>())
    }

    pub(super) fn switch_tiering_on(&mut self) -> Option<()> {
        let name = self.draw_topic().filter(|_| self.site.is_tiered && !self.episode.has_slip)?;
        self.configure(TOPIC, &name, &TIERING_ON);
        Some(())
    }

    /// Each replica then begins at the oldest record on its own disk.
    pub(super) fn switch_tiering_off(&mut self) -> Option<()> {
        let name = self.draw_topic()?;
        let image = self.truth.borrow().image.clone();
        let topic = image.topics().named(&name).filter(|it| image.is_tiered(it.id))?;
        for (index, _) in topic.partitions() {
            self.give_up(PartitionName::new(&name, index.0));
        }
        self.configure(TOPIC, &name, &TIERING_OFF);
        Some(())
    }

    /// Promises nothing for a partition's records, until the cluster has recovered.
    pub(super) fn give_up(&mut self, at: PartitionName) {
        self.say(|| format!("the records of {at} may be lost"));
        self.history.operator.release(Promise::Nothing, &|_, it| it.at == at);
        self.episode.unprotected.insert(at);
    }

    /// Gives the topics three replicas, as `status` advises after a cluster has grown.
    pub(super) fn add_replicas(&mut self) -> Option<()> {
        let survey = self.survey().filter(|_| !self.episode.has_slip)?;
        let brokers = survey.cluster.nodes.iter().filter(|it| it.is_broker && !it.is_cordoned);
        let brokers: Vec<i32> = brokers.map(|it| it.id).collect();
        let is_short = |replicas: &[i32]| replicas.len() < 3 && brokers.len() >= 3;
        let mut short = survey.cluster.topics.clone();
        short.retain(|topic| topic.partitions.iter().all(|it| is_short(&it.replicas)));
        short.first()?;
        for topic in &short {
            for it in &topic.partitions {
                let others = brokers.iter().filter(|id| !it.replicas.contains(id));
                let replicas: Vec<i32> =
                    it.replicas.iter().chain(others).copied().take(3).collect();
                self.reassign(&PartitionName::new(&topic.name, it.index), &replicas);
            }
        }
        // A higher minimum would stop the writes during the copy.
        if self.await_moves() {
            for topic in &short {
                self.configure(TOPIC, &topic.name, &[(MIN_ISR, "2")]);
            }
        }
        Some(())
    }

    fn await_moves(&mut self) -> bool {
        self.wait(Duration::from_millis(200));
        self.wait_until(MOVES_MAX, &|run| {
            !run.truth.borrow().image.topics().partitions().any(|it| it.2.is_reassigning())
        })
    }

    pub(super) fn join(&mut self) -> Option<()> {
        (self.members().len() < self.site.size).then_some(())?;
        self.join_with(None).map(drop)
    }

    /// Adds a node, and returns its machine.
    pub(super) fn join_with(&mut self, oddity: Option<Oddity>) -> Option<usize> {
        (!self.episode.has_slip).then_some(())?;
        let new = self.all_with(|it| it == Standing::Spare).first().copied()?;
        let command = match self.site.layout {
            Layout::Dedicated => {
                self.highest_id += 1;
                let (id, roles) = (Some(self.highest_id), Roles::Broker);
                Command { id, voters: 3, roles, ..Command::default() }
            }
            _ => {
                self.open_cluster()?;
                let mut join = self.join_addresses(new);
                join.truncate(if self.rng.one_in(2) { 1 } else { 3 });
                Command { join, rack: self.draw_rack(), ..Command::default() }
            }
        };
        self.episode.changes_members = true;
        self.machines[new].command = Command { oddity, ..command };
        self.set_standing(new, Standing::Member);
        self.start(new);
        self.wait_until(START_MAX, &|run| run.nodes[new].is_ready());
        Some(new)
    }

    /// The addresses of up to three other members.
    pub(super) fn join_addresses(&self, machine: usize) -> Vec<usize> {
        self.brokers().into_iter().filter(|it| *it != machine).take(3).collect()
    }

    pub(super) fn draw_rack(&mut self) -> Option<char> {
        self.site.has_racks.then(|| *self.rng.pick(&['a', 'b', 'c']))
    }

    /// Restarts the static voters with `--cluster`, so that nodes can join.
    fn open_cluster(&mut self) -> Option<()> {
        let closed = self.members_that(|it, _| it.command.voters > 0 && !it.command.cluster);
        if closed.is_empty() {
            return Some(());
        }
        self.is_undisturbed().then_some(())?;
        for machine in closed {
            self.machines[machine].command.cluster = true;
            self.restart(machine);
        }
        self.wait(Duration::from_secs(1));
        if !self.rng.one_in(6) {
            self.upgrade_quorum();
        }
        Some(())
    }

    /// Adds `--join` to the command of the first node, as the manual advises once the cluster has grown.
    pub(super) fn add_join_option(&mut self) -> Option<()> {
        let first = self.members_that(|it, _| it.command.voters == 0 && it.command.join.is_empty());
        let first = first.first().copied().filter(|_| self.members().len() > 1)?;
        self.say(|| format!("the command of machine {} gets --join", first + 1));
        self.machines[first].command.join = self.join_addresses(first);
        Some(())
    }

    pub(super) fn balance(&mut self) -> Option<()> {
        let model = model::of_survey(&self.survey_for_plan()?).ok()?;
        let moves: Vec<_> = balance::balance(&model).moves.iter().map(Move::from).collect();
        moves.first()?;
        self.make_moves(&moves);
        Some(())
    }

    /// The commands plan only with an active controller, and while no other plan runs.
    fn survey_for_plan(&mut self) -> Option<Survey> {
        let survey = self.survey().filter(|it| it.has_controller && !self.episode.has_slip)?;
        let is_idle =
            survey.partitions().all(|(_, it)| it.adding.is_empty() && it.removing.is_empty());
        (is_idle && self.episode.cordoned.is_none()).then_some(survey)
    }

    /// Begins a drain. Faults may hit its moves, and the operator puts the broker back into service later.
    pub(super) fn drain(&mut self) -> Option<()> {
        let machine = self.draw(&self.brokers())?;
        let survey = self.survey_for_plan()?;
        self.begin_drain(&survey, self.machines[machine].id?, false)
    }

    fn begin_drain(&mut self, survey: &Survey, node: i32, is_for_good: bool) -> Option<()> {
        let order = DrainRequest { node, throttle: None, allow_fewer_racks: true };
        let moves = drain::plan(model::of_survey(survey).ok()?, order, is_for_good).ok()?;
        self.episode.cordoned = Some(node);
        if self.configure(BROKER, &node.to_string(), &[(cordon::KEY, cordon::ALL)]) {
            self.make_moves(&moves);
        }
        Some(())
    }

    pub(super) fn remove_node(&mut self) -> Option<()> {
        // A node that `controller.quorum.voters` lists would ask for its vote again.
        let unlisted =
            self.members_that(|it, _| it.command.voters == 0 || it.command.roles == Roles::Broker);
        let machine = self.draw(&unlisted).filter(|_| self.is_undisturbed())?;
        let (id, survey) = (self.machines[machine].id?, self.survey_for_plan()?);
        remove::check(&survey, id).ok()??;
        self.begin_drain(&survey, id, true)?;
        self.episode.changes_members = true;
        self.await_moves();
        let mut removal = Removal::of(id);
        for _ in 0..REMOVAL_STEPS_MAX {
            self.wait(Duration::from_millis(400));
            let Some(survey) = self.survey().filter(|it| it.has_controller) else { continue };
            let quorum = &survey.quorum;
            match removal.step(&survey) {
                Ok(Step::HandOver(handover)) => {
                    let next = quorum.observers.iter().find(|it| Some(it.id) == handover.successor);
                    if next.is_none_or(|next| self.add_voter(next)) {
                        self.remove_voter(quorum.voters.iter().find(|it| it.id == id)?);
                    }
                }
                Ok(Step::Unregister) if self.unregister(id) || survey.registered(id).is_none() => {
                    // The node stops by itself, and so can no longer be the first node of a survey.
                    self.set_standing(machine, Standing::Stranger);
                    self.episode.cordoned = None;
                    removal.unregistered(true);
                }
                Ok(Step::Done(_)) => {
                    self.make_spare(machine);
                    break;
                }
                _ => {}
            }
        }
        Some(())
    }

    /// Gives an observer a vote, or takes one away.
    pub(super) fn change_voters(&mut self) -> Option<()> {
        let survey = self.survey().filter(|it| it.has_controller && self.is_undisturbed())?;
        let quorum = &survey.quorum;
        if quorum.voters.iter().any(|it| it.directory.is_zero()) {
            self.episode.changes_members = true;
            self.upgrade_quorum();
            return Some(());
        }
        let unlisted = self.members_that(|it, _| it.command.voters == 0);
        let id = self.draw(&unlisted).and_then(|it| self.machines[it].id)?;
        self.episode.changes_members = true;
        match quorum.voters.iter().find(|it| it.id == id) {
            Some(voter) if quorum.voters.len() >= 3 => self.remove_voter(voter),
            Some(_) => return None,
            None => self.add_voter(quorum.observers.iter().rfind(|it| it.id == id)?),
        };
        Some(())
    }

    /// Elects leaders for the operator's partitions that have none.
    pub(super) fn elect(&mut self) -> Option<()> {
        let survey = self.survey().filter(|it| it.has_controller && !self.episode.has_slip)?;
        let offline = survey.partitions().filter(|(topic, it)| {
            it.leader < 0 && self.history.operator.topics.contains_key(&topic.name)
        });
        let offline: Vec<_> = offline.collect();
        offline.first()?;
        for (topic, it) in offline {
            self.elect_among(&PartitionName::new(&topic.name, it.index), &it.replicas);
        }
        Some(())
    }

    /// The command names the loss of the records that the new leader lacks.
    pub(super) fn elect_among(&mut self, at: &PartitionName, replicas: &[i32]) {
        let is_replica = |id: Option<i32>| id.is_none_or(|id| replicas.contains(&id));
        let running = self.members_that(|it, node| is_replica(it.id) && node.is_begun());
        let held: Vec<_> = running.into_iter().map(|it| self.records_on(it)).collect();
        if held.is_empty() {
            return;
        }
        if !self.elect_uncleanly(at) {
            // The request may still take effect, when other replicas run.
            return self.give_up(at.clone());
        }
        self.history.operator.release(Promise::Nothing, &|index, it| {
            it.at == *at && held.iter().any(|records| !records.contains(&index))
        });
    }
}

pub(super) const MIN_ISR: &str = "min.insync.replicas";
const TIERING_ON: [(&str, &str); 2] =
    [("remote.storage.enable", "true"), ("local.retention.bytes", "1")];
const TIERING_OFF: [(&str, &str); 2] =
    [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
const TOPICS_MAX: usize = 4;
const MOVES_MAX: Duration = Duration::from_secs(6);
const REMOVAL_STEPS_MAX: usize = 20;
