//! Which brokers [reach](crate::reach) each other, as their heartbeats report it.
//!
//! The reports are kept in memory only. Every heartbeat repeats them, so a new active controller has
//! them within one interval. Kafka's brokers report nothing, and hold nothing back.

use engine::ids::{BrokerId, TopicId};
use lean::SortedMap;

use super::Controller;
use crate::image::Partition;
use crate::names::TRANSACTIONS;
use crate::reach::{ProbeResult, ProbeVerdict, Reachability};

/// The last report of each unfenced broker that has sent this controller a heartbeat.
#[derive(Clone, Debug, Default)]
pub(super) struct ReachReports {
    /// The value is `None` for a broker that does not probe.
    by_reporter: SortedMap<BrokerId, Option<Report>>,
    /// How often a report has changed.
    changes: u64,
}

/// The results for the present registrations of other brokers.
type Report = SortedMap<BrokerId, ProbeVerdict>;

impl ReachReports {
    /// Drops the report of a broker that is fenced.
    pub(super) fn withdraw(&mut self, reporter: BrokerId) {
        self.changes += u64::from(self.by_reporter.remove(&reporter).is_some());
    }

    /// Drops all that is known from or about a registration that has ended.
    pub(super) fn forget(&mut self, id: BrokerId) {
        self.withdraw(id);
        for report in self.by_reporter.values_mut().flatten() {
            report.remove(&id);
        }
    }

    /// Whether the broker has sent this controller a heartbeat, with or without a report.
    pub(super) fn has_heard(&self, id: BrokerId) -> bool {
        self.by_reporter.contains_key(&id)
    }

    /// What `from` reports about `to`, if anything.
    pub(super) fn between(&self, from: BrokerId, to: BrokerId) -> Option<ProbeVerdict> {
        self.of(from)?.get(&to).copied()
    }

    /// Whether `from` is another broker that probes, and does not reach `to` now.
    pub(super) fn misses(&self, from: BrokerId, to: BrokerId) -> bool {
        from != to && self.of(from).is_some_and(|it| it.get(&to) != Some(&ProbeVerdict::Reached))
    }

    /// The brokers for which `id` is unreachable.
    pub(super) fn witnesses(&self, id: BrokerId) -> impl Iterator<Item = BrokerId> {
        let reporters = self.by_reporter.keys().copied();
        reporters.filter(move |from| self.between(*from, id) == Some(ProbeVerdict::Unreachable))
    }

    /// Whether several brokers are unreachable for this broker, and none is left. That fault is probably its own.
    fn reaches_none(&self, id: BrokerId) -> bool {
        self.of(id).is_some_and(|it| {
            it.len() > 1 && it.values().all(|it| *it == ProbeVerdict::Unreachable)
        })
    }

    fn of(&self, reporter: BrokerId) -> Option<&Report> {
        self.by_reporter.get(&reporter)?.as_ref()
    }
}

impl Controller {
    /// Stores the results of an unfenced broker's probes; `None` if it does not probe.
    pub fn note_reach(&mut self, reporter: BrokerId, probed: Option<&[ProbeResult]>) {
        let brokers = self.image.brokers();
        if brokers.get(reporter).is_none_or(|it| it.fenced) {
            return;
        }
        let is_present = |it: &&ProbeResult| {
            it.broker != reporter && brokers.get(it.broker).is_some_and(|now| now.epoch == it.epoch)
        };
        let report: Option<Report> = probed
            .map(|all| all.iter().filter(is_present).map(|it| (it.broker, it.reach)).collect());
        let reports = &mut self.sessions.reach;
        if reports.by_reporter.get(&reporter) != Some(&report) {
            reports.by_reporter.insert(reporter, report);
            reports.changes += 1;
        }
    }

    /// A number that changes with the reports; `None` while no broker is unreachable for another.
    #[must_use]
    pub fn unreachable_version(&self) -> Option<u64> {
        let reports = &self.sessions.reach;
        let mut all = reports.by_reporter.values().flatten().flat_map(Report::values);
        all.any(|it| *it == ProbeVerdict::Unreachable).then_some(reports.changes)
    }

    /// Whether the other live brokers reach the present registration of a broker.
    pub(super) fn reachability(&self, id: BrokerId) -> Reachability {
        let reports = &self.sessions.reach;
        let others = self.image.brokers().iter().filter(|it| it.is_active() && it.id != id);
        let others = others.map(|it| it.id).collect::<Vec<_>>();
        let is_reached =
            others.iter().any(|it| reports.between(*it, id) == Some(ProbeVerdict::Reached));
        // One broker that cannot open connections must not keep all others from leading.
        let lacks = |from: &BrokerId| {
            !reports.has_heard(*from)
                || reports.misses(*from, id) && !(is_reached && reports.reaches_none(*from))
        };
        let probers = others.iter().filter(|it| reports.of(**it).is_some()).count();
        Reachability {
            unreached_by: others.iter().copied().filter(lacks).collect(),
            is_unreachable: probers > 1 && reports.witnesses(id).count() >= probers,
        }
    }

    /// The brokers that all other live brokers have reached, in order of id.
    pub(super) fn reached_brokers(&self) -> Vec<BrokerId> {
        let ids = self.image.brokers().iter().map(|it| it.id);
        ids.filter(|id| self.reachability(*id).unreached_by.is_empty()).collect()
    }

    /// Whether the controller may give a partition back to its preferred leader by itself. `reached` is
    /// [`Self::reached_brokers`].
    pub(super) fn may_return(
        &self,
        topic: TopicId,
        partition: &Partition,
        reached: &[BrokerId],
    ) -> bool {
        let reports = &self.sessions.reach;
        let reaches_all = |id| {
            let mut live = self.image.brokers().iter().filter(|it| it.is_active());
            reports.has_heard(id) && !live.any(|it| reports.misses(id, it.id))
        };
        partition.replicas.first().is_some_and(|first| {
            reached.binary_search(first).is_ok()
                && !partition.isr.iter().any(|from| reports.misses(*from, *first))
                && (!self.is_of_transactions(topic) || reaches_all(*first))
        })
    }

    /// What a broker reports about each of the other live brokers.
    pub(super) fn verdicts_of(&self, id: BrokerId) -> impl Iterator<Item = Option<ProbeVerdict>> {
        let others = self.image.brokers().iter().filter(move |it| it.is_active() && it.id != id);
        others.map(move |it| self.sessions.reach.between(id, it.id))
    }

    fn is_of_transactions(&self, topic: TopicId) -> bool {
        self.image.topics().get(topic).is_some_and(|it| *it.name == *TRANSACTIONS)
    }

    /// Whether the preferred leader is unreachable for a member of the ISR, or would be a transaction coordinator
    /// that cannot reach some broker.
    pub(super) fn is_preferred_unreachable(&self, topic: TopicId, partition: &Partition) -> bool {
        partition.replicas.first().is_some_and(|first| {
            let reach = |from: &BrokerId| self.sessions.reach.between(*from, *first);
            partition.isr.iter().any(|from| reach(from) == Some(ProbeVerdict::Unreachable))
                || self.is_of_transactions(topic)
                    && self.verdicts_of(*first).any(|it| it == Some(ProbeVerdict::Unreachable))
        })
    }
}
