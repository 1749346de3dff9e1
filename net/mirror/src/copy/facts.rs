//! One core's part of the facts and the metrics of mirrors.

use std::rc::Rc;
use std::time::Duration;

use engine::ids::{CoreId, Offset, TopicId};
use engine::partition::Partition;
use engine::rt::Instant;
use lean::SortedSet;
use net_metrics::counts::MirrorCounts;
use replication::cores::PartitionKey;
use replication::mirror::copy::SILENCE;
use replication::mirror::{MirrorFailure, MirrorState, TopicState};
use wire::mirror_facts::{
    AbortedAtStop, MirrorFacts, MirrorPartitionFacts, MirrorPollFacts, MirrorProblem,
    MirrorTopicFacts, problem,
};
use wire::plant::PlantedBug;

use super::watch::copiers;
use super::{Cx, within};
use crate::MirrorCore;
use crate::copier::{Part, Setback};

impl MirrorCore {
    /// The partitions that this core leads of the `wanted` topics, or of all, and its polls and problems. Of a
    /// mirror only the name is set, and of a topic only the id. `fits` says whether so many more bytes do.
    pub async fn facts(
        self: &Rc<Self>,
        wanted: &SortedSet<String>,
        fits: &mut dyn FnMut(usize) -> bool,
    ) -> Vec<MirrorFacts> {
        let (mut mirrors, mut pace, image) = (Vec::new(), self.rt.pace(), self.image());
        let is_wanted = |id: TopicId| {
            wanted.is_empty() || image.topics().get(id).is_some_and(|it| wanted.contains(&*it.name))
        };
        for cx in copiers(self) {
            let mut facts = cx.own_facts().await;
            for key in cx.all_keys().into_iter().filter(|key| is_wanted(key.topic)) {
                pace.visit(1).await;
                let Some(partition) = cx.partition_facts(key) else { continue };
                let text =
                    partition.problem.as_ref().map_or(0, |it| it.subject.len() + it.message.len());
                if !fits(text + partition.aborted.len() * size_of::<AbortedAtStop>()) {
                    break;
                }
                match facts.topics.last_mut() {
                    Some(topic) if topic.topic_id == key.topic.0 => {
                        topic.partitions.push(partition)
                    }
                    _ => facts.topics.push(MirrorTopicFacts {
                        topic_id: key.topic.0,
                        partitions: vec![partition],
                        ..MirrorTopicFacts::default()
                    }),
                }
            }
            mirrors.push(facts);
        }
        mirrors
    }

    /// The source's offset up to which a partition that ends at `end` lacks nothing.
    pub fn beyond_gap(self: &Rc<Self>, key: PartitionKey, end: Offset) -> Offset {
        let beyond = |cx: &Cx| cx.read(key, |part, _| part.history.progress.beyond_gap(end));
        copiers(self).iter().find_map(beyond).unwrap_or(end)
    }

    /// This core's part of the metrics.
    pub async fn counts(self: &Rc<Self>) -> Vec<MirrorCounts> {
        let (mut mirrors, mut pace) = (Vec::new(), self.rt.pace());
        for cx in copiers(self) {
            let name = cx.mirror.borrow().name.clone();
            // Before the first offsets are committed, they are as old as the polls.
            let polled = self.polls.borrow().get(&name).map(|it| it.groups_at);
            cx.polls_seen_at.set(polled.map(|_| cx.polls_seen_at.get().unwrap_or(cx.now())));
            let groups_at = polled.flatten().or(cx.polls_seen_at.get());
            let mut counts = MirrorCounts {
                name,
                copied_bytes: cx.copied_bytes.get(),
                group_offsets_age: groups_at.map(|at| cx.now().since(at)),
                ..MirrorCounts::default()
            };
            for key in cx.all_keys() {
                cx.count(key, &mut counts);
                pace.visit(1).await;
            }
            mirrors.push(counts);
        }
        mirrors
    }
}

impl Cx {
    fn all_keys(&self) -> Vec<PartitionKey> {
        self.parts.borrow().keys().copied().collect()
    }

    async fn own_facts(&self) -> MirrorFacts {
        let (name, state) = {
            let mirror = self.mirror.borrow();
            (mirror.name.clone(), mirror.state)
        };
        let mut problems = Vec::new();
        // A broker that neither leads nor polls needs the file as soon as another one fails.
        if self.core.id() == CoreId(0) && state != MirrorState::Stopped {
            let checked = within(&self.core.rt, FILE_TIMEOUT, self.source().file_error()).await;
            problems.extend(checked.flatten().map(|it| it.problem()));
        }
        let now = self.now();
        let incident =
            |it: &Option<Setback>| it.clone().filter(|it| it.is_incident(now)).map(|it| it.problem);
        problems.extend(incident(&self.lookup_failure.borrow()));
        let mut is_throttled = false;
        for link in self.links.borrow().values() {
            problems.extend(incident(&link.setback.borrow()));
            is_throttled |= link.throttled_at.get().is_some_and(|at| now.since(at) < SILENCE);
        }
        if is_throttled {
            let message =
                "the source's quota or mirror.replication.throttled.rate slows the copying down"
                    .to_owned();
            problems.push(MirrorProblem {
                cause: problem::THROTTLED,
                subject: String::new(),
                message,
            });
        }
        let count = |number: usize| i32::try_from(number).unwrap_or(i32::MAX);
        let poll = self.core.polls.borrow().get(&name).map(|status| {
            problems.extend(status.problems.iter().cloned());
            MirrorPollFacts {
                topics_age_ms: age_ms(now, status.topics_at),
                groups_age_ms: age_ms(now, status.groups_at),
                groups: count(status.groups),
                groups_waiting: count(status.groups_waiting),
                groups_obstacle: status.groups_obstacle.clone(),
                groups_with_members: status.groups_with_members.clone(),
            }
        });
        MirrorFacts { name, poll, problems, ..MirrorFacts::default() }
    }

    /// Gives `read` a partition whose lag includes what its link has confirmed.
    fn read<T>(&self, key: PartitionKey, read: impl FnOnce(&Part, &Partition) -> T) -> Option<T> {
        let partition = self.core.partitions.open(key).ok()?;
        self.with_part(key, |part| {
            let links = self.links.borrow();
            let link = part.route.and_then(|(broker, _)| links.get(&broker));
            part.history.progress.confirm(link.and_then(|it| it.state.borrow().confirmed_at(key)));
            if self.core.rt.planted(PlantedBug::FalseLag) {
                part.history.progress.confirm(Some(self.now()));
            }
            read(part, &partition)
        })
    }

    /// `None` until the partition has its role, because a cut may still change its offsets.
    fn partition_facts(&self, key: PartitionKey) -> Option<MirrorPartitionFacts> {
        let now = self.now();
        self.partition(key)?;
        self.read(key, |part, partition| {
            let (offsets, progress) = (partition.offsets(), &part.history.progress);
            let is_comparing = matches!(
                part.state,
                TopicState::LogAlignment | TopicState::Failed(MirrorFailure::Diverged)
            );
            let last = progress.last().filter(|_| !is_comparing);
            let contact =
                if is_comparing { part.compared.map(|it| it.0) } else { last.map(|it| it.1) };
            let aborted = part.history.aborted.iter();
            let reached = progress.beyond_gap(offsets.high_watermark);
            MirrorPartitionFacts {
                partition: key.partition.0,
                leader_epoch: part.epoch.0,
                high_watermark: offsets.high_watermark.0,
                last_stable_offset: offsets.last_stable.0,
                log_end_offset: offsets.log_end.0,
                source_high_watermark: last.map_or(-1, |it| it.0.0),
                contact_age_ms: age_ms(now, contact),
                ends_in_gap: last.is_some() && reached > offsets.high_watermark,
                lag_ms: age_ms(now, last.and(progress.reached_at(reached))),
                diverges_at: part.compared.and_then(|it| it.1).map_or(-1, |it| it.0),
                aborted: aborted
                    .map(|it| AbortedAtStop {
                        producer_id: it.producer_id.0,
                        first_offset: it.first.0,
                    })
                    .collect(),
                problem: problem_of(part, partition, now),
            }
        })
    }

    fn count(&self, key: PartitionKey, counts: &mut MirrorCounts) {
        let now = self.now();
        self.read(key, |part, partition| {
            let progress = &part.history.progress;
            let committed = progress.beyond_gap(partition.offsets().high_watermark);
            match part.state {
                TopicState::Failed(_) => return counts.failed += 1,
                TopicState::Stopping | TopicState::Stopped | TopicState::Frozen => return,
                TopicState::LogAlignment | TopicState::Mirroring | TopicState::Paused => {}
            }
            let is_current = progress.last().is_some_and(|(_, at)| now.since(at) <= SILENCE);
            let is_known = is_current && part.state == TopicState::Mirroring;
            counts.unknown += u64::from(!is_known);
            let records = progress.last().map_or(0, |(source, _)| source.0 - committed.0);
            counts.lag_records = counts.lag_records.saturating_add(records.try_into().unwrap_or(0));
            // The source may have taken records ever since it was last seen.
            let seen_at = progress.last().map_or(part.history.led_since, |(_, at)| at);
            let unseen = (!is_known).then(|| now.since(seen_at));
            counts.lag =
                counts.lag.max(progress.behind_for(committed, now)).max(unseen.unwrap_or_default());
        });
    }
}

fn problem_of(part: &Part, partition: &Partition, now: Instant) -> Option<MirrorProblem> {
    let is_writing = matches!(part.state, TopicState::Mirroring | TopicState::Stopping);
    if let Some(shortage) =
        partition.leadership().and_then(|it| it.acks.shortage).filter(|_| is_writing)
    {
        let message = format!(
            "the ISR has {}, but min.insync.replicas requires {}; start the missing brokers",
            lean::count(shortage.isr, "replica", "replicas"),
            shortage.min
        );
        return Some(MirrorProblem {
            cause: problem::NOT_WRITABLE,
            subject: partition.topic().to_owned(),
            message,
        });
    }
    if part.history.leaps.are_used_up() {
        let message = "the source's leader epochs keep overtaking those here, so each cluster seems to \
            copy the other; stop the mirror in the one that is to get the writes, and then pause and \
            resume the other mirror";
        let (subject, message) = (partition.topic().to_owned(), message.to_owned());
        return Some(MirrorProblem { cause: problem::OTHER, subject, message });
    }
    let loss = part.history.loss.as_ref().filter(|it| now.since(it.since) < LOSS_SHOWN);
    part.setback.as_ref().filter(|it| it.is_incident(now)).or(loss).map(|it| it.problem.clone())
}

fn age_ms(now: Instant, at: Option<Instant>) -> i64 {
    at.map_or(-1, |at| i64::try_from(now.since(at).as_millis()).unwrap_or(i64::MAX))
}

/// How long missed records stay among a partition's facts.
const LOSS_SHOWN: Duration = Duration::from_hours(24);
/// The facts do not wait longer for the disk with the mirror's file.
const FILE_TIMEOUT: Duration = Duration::from_millis(200);
