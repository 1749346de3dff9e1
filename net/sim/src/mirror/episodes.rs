//! What happens between two moments at which the copy has caught up.

use std::time::Duration;

use replication::mirror::{MirrorFailure, TopicState};
use wire::mirror_facts::problem;
use wire::msg::alter_mirror::action;
use wire::msg::elect_leaders::{ElectLeadersRequest, TopicPartitions};

use super::Run;
use super::logs::{Bound, Offsets};
use super::sites::{FRAGILE, TABLE, index_of};
use crate::history::mirror::{Occasion, Pair, Side, Skip, SwitchedOffset};
use crate::history::operator::PartitionName;
use crate::requests::TIMEOUT_MS;

impl Run {
    pub(super) fn play_episode(&mut self) -> Option<()> {
        match self.rng.below(16) {
            0..=5 => return self.fail_over_and_back(),
            6..=9 => self.switch_there_and_back()?,
            10 => self.pause_and_resume()?,
            11 => self.delete_uncopied_records()?,
            12 => return self.recreate_topic(),
            13 if self.nodes[self.primary() as usize].len() > 1 => self.elect_uncleanly()?,
            _ => {
                self.count("storms without a command");
                self.begin_storm();
                self.work(4_000);
            }
        }
        self.catch_up()
    }

    fn maybe_begin_storm(&mut self) {
        if !self.rng.one_in(3) {
            self.begin_storm();
        }
    }

    fn pause_and_resume(&mut self) -> Option<()> {
        self.count("pauses");
        self.maybe_begin_storm();
        self.work(500);
        self.command(action::PAUSE, &[])?;
        self.work(1_500);
        self.command(action::RESUME, &[])?;
        self.work(500);
        Some(())
    }

    /// The source's log start passes the copy's end. Only the partition's core keeps the report for the facts, so no
    /// node fails and no partition moves.
    fn delete_uncopied_records(&mut self) -> Option<()> {
        self.count("deletions of records that were not copied");
        self.moves_partitions = false;
        let at = self
            .shared
            .partitions(self.primary())
            .into_iter()
            .find(|it| !it.topic.starts_with(TABLE))?;
        // An empty copy that has never heard from its source is new, and begins where the source does.
        self.demand("the copy has no contact", &mut |run| {
            let summary = run.summary(run.copy()).ok_or("no broker reports the mirror")?;
            let own =
                summary.partitions().find(|it| it.0.name == at.topic && it.1.index == at.index);
            own.and_then(|it| it.1.lag.records()).map(drop).ok_or(format!("{at} has no lag yet"))
        })?;
        self.command(action::PAUSE, &[])?;
        let offsets = self.demand("no records are written", &mut |run| {
            let copied = run.bounds(run.copy(), Bound::HighWatermark)?[&at];
            let end = run.bounds(run.primary(), Bound::LastStable)?[&at];
            // The last fetch before the pause may not be committed yet.
            (end > copied + 5).then_some(()).ok_or("the source is not ahead")?;
            run.delete_records(&at, end).map(|()| copied..end)
        })?;
        let leader = |run: &Self| run.shared.leader(run.copy(), &at);
        let first_leader = leader(self);
        self.command(action::RESUME, &[])?;
        let is_reported = self.demand("the copy does not begin again", &mut |run| {
            let start = run.bounds(run.copy(), Bound::Start)?[&at];
            (start >= offsets.end).then_some(()).ok_or(format!("{at} begins at {start}"))?;
            run.step();
            let summary = run.summary(run.copy()).ok_or("no broker reports the mirror")?;
            let own =
                summary.partitions().filter(|it| it.0.name == at.topic && it.1.index == at.index);
            let of_leader = own.filter_map(|(_, it)| it.facts.as_ref()?.problem.as_ref());
            let mut problems = of_leader.chain(summary.problems.iter().map(|it| &it.problem));
            Ok(problems.any(|it| it.cause == problem::RECORDS_MISSED))
        })?;
        self.moves_partitions = true;
        // The preferred leader may return meanwhile, and the report stays only in the other broker's log.
        if leader(self) == first_leader {
            self.history().skips.push(Skip { at, offsets, is_reported });
        }
        Some(())
    }

    /// The copy must fail and keep its records. The operator then deletes it, so that the new topic is copied.
    fn recreate_topic(&mut self) -> Option<()> {
        self.count("topics that the source has created again");
        let (source, copy) = (self.primary(), self.copy());
        let partitions = self.shared.partitions(source);
        let name = self.rng.pick(&partitions).topic.clone();
        let (id, id_of_copy) = (self.topic_id(source, &name)?, self.topic_id(copy, &name)?);
        self.shaken.insert(name.clone());
        if self.rng.one_in(2) {
            self.cut_link(self.now() + Duration::from_secs(1));
        }
        self.demand("a topic is not deleted", &mut |run| {
            run.delete_topic(source, id)?;
            run.topic_id(source, &name).map_or(Ok(()), |_| Err(format!("{name} exists")))
        })?;
        self.await_creation(&name, -1)?;
        self.maybe_begin_storm();
        self.demand_for("copied", "a topic with a new id is taken for the old one", &mut |run| {
            match run.shared.state(copy, &name) {
                Some(TopicState::Failed(
                    MirrorFailure::SourceDeleted | MirrorFailure::SourceRecreated,
                )) => Ok(()),
                state => Err(format!("{name} has the state {state:?}")),
            }
        })?;
        self.await_logs(copy, Occasion::Other)?;
        self.command(action::STOP, std::slice::from_ref(&name))?;
        self.demand("a stopped topic is not deleted", &mut |run| {
            run.delete_topic(copy, id_of_copy)
        })?;
        self.give_up_topic(&name);
        let (deleted, caught_up) = (self.now(), self.catch_up());
        // The stopped copy took writes until it was deleted, and a response may have arrived only afterwards.
        for write in self.history().writes.iter_mut().filter(|it| it.at.topic == name) {
            if write.ack.is_some_and(|it| it.by == copy) {
                write.given_up.get_or_insert(deleted);
            }
        }
        caught_up
    }

    /// A replica that lacks copied records becomes the leader at the source.
    fn elect_uncleanly(&mut self) -> Option<()> {
        self.count("unclean elections at the source");
        let (side, name) = (self.primary(), format!("{FRAGILE}{}", self.new_topic_name(false)));
        let at = PartitionName::new(&name, 0);
        self.shaken.insert(name.clone());
        self.await_creation(&name, 2)?;
        self.work(1_000);
        let before = self.shared.partition(side, &at)?;
        let leader = before.leader?;
        let follower = *before.replicas.iter().find(|it| **it != leader)?;
        self.take_down(side, index_of(follower), Duration::MAX);
        self.work(4_000);
        self.take_down(side, index_of(leader), Duration::MAX);
        self.bring_back(side, index_of(follower));
        self.demand("an unclean election fails", &mut |run| {
            let topic = TopicPartitions { topic: &name, partitions: vec![0].into() };
            let topic_partitions = Some(vec![topic].into());
            let request =
                ElectLeadersRequest { election_type: 1, topic_partitions, timeout_ms: TIMEOUT_MS };
            let to = run.some_broker(side);
            run.terminal().send(to, 2, request);
            let leader = run.shared.partition(side, &at).and_then(|it| it.leader);
            (leader == Some(follower)).then_some(()).ok_or(format!("the leader is {leader:?}"))
        })?;
        self.give_up_topic(&name);
        self.bring_back(side, index_of(leader));
        self.work(1_000);
        self.recover_from_lost_records(&at)
    }

    fn give_up_topic(&self, name: &str) {
        let now = self.now();
        for write in self.history().writes.iter_mut().filter(|it| it.at.topic == name) {
            // A batch that is still being repeated may be acknowledged later.
            if write.ack.is_some() {
                write.given_up.get_or_insert(now);
            }
        }
    }

    fn fail_over_and_back(&mut self) -> Option<()> {
        self.count("failovers");
        let (old, new) = (self.primary(), self.copy());
        self.maybe_begin_storm();
        self.work(1_500);
        self.send_away(new);
        self.cut_link(Duration::MAX);
        self.work(1_500);
        self.sample_offsets(false);
        self.sample_lag();
        self.stop_without_source()?;
        let copy = self.await_logs(new, Occasion::Other)?;
        let (ends, stopped) = (self.copied_ends(copy), self.history().readings[copy].began);
        self.history().readings[copy].occasion = Occasion::Failover(ends.clone());
        self.give_up_tail(old, &ends, stopped);
        self.shared.primary.set(new);
        self.shared.is_split.set(true);
        let source = self.await_logs(old, Occasion::Other)?;
        self.history().pairs.push(Pair { copy, source, is_failback: false });
        self.work(1_000);
        self.heal();
        self.work(1_000);
        self.give_up_tail(old, &ends, stopped);
        self.await_logs(new, Occasion::Failover(ends.clone()))?;
        self.shared.is_split.set(self.rng.one_in(3));
        self.maybe_begin_storm();
        self.send_away(old);
        let done = self.fail_back();
        self.shared.is_split.set(false);
        self.give_up_tail(old, &ends, stopped);
        done?;
        self.work(1_000);
        let caught_up = self.catch_up_after(true);
        self.give_up_uncopied_topics(old, stopped);
        caught_up
    }

    /// A topic that was never copied stays writable in the old primary, where a transaction may outlast the failback.
    fn give_up_uncopied_topics(&self, old: Side, since: Duration) {
        for write in &mut self.history().writes {
            let is_copied = self.shared.state(old, &write.at.topic).is_some();
            if !is_copied && write.ack.is_some_and(|it| it.by == old) {
                write.given_up.get_or_insert(since);
            }
        }
    }

    /// Where the copied records of each partition end, in a reading right after a failover.
    fn copied_ends(&self, reading: usize) -> Offsets {
        let history = self.history();
        let reading = &history.readings[reading];
        let ends = reading.logs.iter().map(|(at, log)| {
            let key = self.topic_id(reading.side, &at.topic).map(|id| (reading.side, id, at.index));
            let last = key.and_then(|it| self.shared.copying_epochs.borrow().get(&it).copied());
            let own = log.batches.iter().find(|(_, it)| Some(it.stored.epoch) > last);
            (at.clone(), own.map_or(log.high_watermark, |(base, _)| *base))
        });
        ends.collect()
    }

    /// Excuses the loss of what the old primary has acknowledged beyond the copied records.
    fn give_up_tail(&self, old: Side, copied_ends: &Offsets, since: Duration) {
        for write in &mut self.history().writes {
            let end = copied_ends.get(&write.at).copied().unwrap_or(0);
            // The source's compaction may have replaced a record by one that was never copied.
            let is_lost = |offset| offset >= end || write.at.topic.starts_with(TABLE);
            if write.ack.is_some_and(|it| it.by == old && is_lost(it.offset)) {
                write.given_up.get_or_insert(since);
            }
        }
    }

    fn switch_there_and_back(&mut self) -> Option<()> {
        for _ in 0..self.rng.between(1, 2) {
            self.count("switches");
            self.maybe_begin_storm();
            self.work(1_000);
            let (old, new) = (self.primary(), self.copy());
            let before =
                self.demand("the offsets cannot be read", &mut |run| run.group_offsets(old))?;
            self.switch()?;
            let after =
                self.demand("the offsets cannot be read", &mut |run| run.group_offsets(new))?;
            self.shared.primary.set(new);
            for (key, before) in before {
                let (after, (group, at)) = (after.get(&key).copied(), key);
                self.history().switched_offsets.push(SwitchedOffset { group, at, before, after });
            }
            self.await_logs(new, Occasion::Switch)?;
        }
        self.work(1_000);
        Some(())
    }
}
