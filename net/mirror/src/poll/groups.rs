//! Gives the source's groups to their coordinators, once the records that their offsets depend on are here.

use std::time::Duration;

use engine::ids::{BrokerId, PartitionId};
use lean::{SortedMap, join_all};
use net_broker::coordinator::{CONSUMER_OFFSETS, new_topic, partition_of};
use net_core::calls::Failure;
use replication::backoff::Backoff;
use replication::cores::PartitionKey;
use replication::image::Image;
use replication::mirror::poll::groups::{Attempt, GroupCopies, Outcome, PlannedOffset};
use replication::mirror::poll::problems::Findings;
use replication::mirror::poll::topics::Listed;
use wire::error_code::ErrorCode;
use wire::mirror_facts::problem;
use wire::msg::copy_groups::{CopiedGroup, CopiedOffset, CopyGroupsRequest};
use wire::plant::PlantedBug;

use super::listing::Listing;
use super::own::Scope;
use super::{Poller, Subject, reading};

/// The groups of one mirror, between two polls.
struct Groups<'a> {
    poller: &'a Poller,
    copies: GroupCopies,
    /// The groups that have failed in the last attempt to commit a reading.
    of_commit: Findings,
    /// The offsets that this attempt has left out for good. They hold up nothing.
    of_left_out: Findings,
    /// The leader epoch and the end of each partition of `__consumer_offsets` before the last reading, if known.
    log_ends: Vec<Option<(i32, i64)>>,
}

/// Takes a reading after each listing, and checks in between whether a reading can be committed.
pub(super) async fn run(poller: &Poller) {
    let retention = Duration::from_secs(60) * poller.core.config().offsets_retention_minutes;
    let mut groups = Groups {
        poller,
        copies: GroupCopies::new(retention),
        of_commit: Findings::default(),
        of_left_out: Findings::default(),
        log_ends: Vec::new(),
    };
    let (mut backoff, mut cuts, mut of_reading) = (CHECKS, 0, Findings::default());
    let mut listing = None;
    loop {
        let pause = if groups.copies.is_pending() { backoff.pause() } else { IDLE };
        poller.rest(pause, &|| poller.listing.borrow().is_some()).await;
        backoff.grow();
        if poller.is_over() {
            return;
        }
        let (newest, scope) = (poller.listing.take(), poller.scope().await);
        if std::mem::replace(&mut cuts, scope.cuts) != scope.cuts {
            groups.copies.forget_after_cut();
        }
        if let Some(newest) = newest {
            groups.doubt_changed(&scope.image).await;
            of_reading = reading::read(poller, &newest, &scope, &mut groups.copies).await;
            listing = Some(newest);
            backoff.reset();
        }
        let mut findings = Findings::default();
        match listing.as_ref().filter(|_| groups.copies.is_pending()) {
            Some(listing) => groups.commit(listing, &scope, &mut findings).await,
            None => (groups.of_commit, groups.of_left_out) = Default::default(),
        }
        findings.extend(&of_reading);
        findings.extend(&groups.of_commit);
        groups.publish(&scope.image, &findings);
    }
}

impl Groups<'_> {
    /// A commit or a deletion here extends the log of the group's coordinator. So only the groups of logs that
    /// have changed are compared again, and the coordinator writes nothing for those that are equal.
    async fn doubt_changed(&mut self, image: &Image) {
        let mut now = Vec::new();
        if let Some(topic) = image.topics().named(CONSUMER_OFFSETS) {
            let key = |partition| PartitionKey { topic: topic.id, partition };
            let keys: Vec<_> = topic.partitions().map(|(partition, _)| key(partition)).collect();
            let (ends, _) = self.poller.ends(image, &keys, true).await;
            let ends: SortedMap<_, _> = ends.into_iter().map(|(key, it)| (key, it.start)).collect();
            for (partition, it) in topic.partitions() {
                now.push(ends.get(&key(partition)).map(|end| (it.leader_epoch.0, *end)));
            }
        }
        let before = std::mem::replace(&mut self.log_ends, now);
        let now = &self.log_ends;
        let is_same = |at: usize| {
            before.len() == now.len()
                && now.get(at).is_some_and(|it| it.is_some() && *it == before[at])
        };
        if now.is_empty() || !(0..now.len()).all(is_same) {
            self.copies
                .doubt(&|id| !usize::try_from(partition_of(id, now.len())).is_ok_and(is_same));
        }
    }

    async fn commit(&mut self, listing: &Listing, scope: &Scope, findings: &mut Findings) {
        self.check_marks(listing, scope, findings).await;
        let ready = self.copies.ready();
        if self.copies.is_ready() {
            (self.of_commit, self.of_left_out) = Default::default();
        }
        let image = match self.with_coordinators(!ready.is_empty()).await {
            Ok(image) => image,
            Err(failure) => {
                let message = format!(
                    "the groups are not copied, because {CONSUMER_OFFSETS} cannot be created: {failure}"
                );
                return findings.add_passing(problem::GROUP_SKIPPED, "", &message);
            }
        };
        let (poller, mut ready) = (self.poller, ready.iter().peekable());
        let mut pace = poller.core.rt.pace();
        let drilled: Vec<_> = self.copies.drilled().iter().map(|it| it.0).collect();
        while ready.peek().is_some() && !poller.is_over() {
            let mut by_broker: SortedMap<Option<BrokerId>, (Vec<CopiedGroup>, Vec<Attempt>)> =
                SortedMap::new();
            let mut size = 0;
            while let Some(id) = ready.next_if(|_| size < SIZE_PER_ROUND) {
                let Some((offsets, attempt)) =
                    self.copies.plan(id, &|key| scope.mirroring_epoch(key))
                else {
                    continue;
                };
                let offsets = offsets.into_iter().map(copied_offset).collect();
                let is_whole = attempt.is_whole && !drilled.is_empty();
                let group = CopiedGroup {
                    group_id: id.to_string(),
                    kind: attempt.kind(),
                    offsets,
                    is_whole,
                };
                size += GROUP_SIZE
                    + group.offsets.iter().map(|it| 1 + it.metadata.len() / 64).sum::<usize>();
                pace.visit(1 + group.offsets.len()).await;
                let (groups, attempts) = by_broker.entry(coordinator(&image, id)).or_default();
                groups.push(group);
                attempts.push(attempt);
            }
            let requests = by_broker.into_iter().map(async |(broker, (groups, attempts))| {
                let drilled_topics = drilled.clone();
                let request = CopyGroupsRequest { groups, drilled_topics, ..Default::default() };
                match broker {
                    Some(broker) => (attempts, poller.send(broker, request).await),
                    None => (attempts, Err(Failure::bare(ErrorCode::COORDINATOR_NOT_AVAILABLE))),
                }
            });
            for (attempts, response) in join_all(requests).await {
                for (at, attempt) in attempts.into_iter().enumerate() {
                    let outcome = response.as_ref().map_err(Failure::clone).and_then(|it| {
                        let (code, message) =
                            (it.groups[at].error_code, &it.groups[at].error_message);
                        let described = |bare: Failure| {
                            message.clone().map_or(bare, |it| Failure::new(ErrorCode(code), it))
                        };
                        Failure::check(code).map_err(described)
                    });
                    self.settle(attempt, outcome);
                }
            }
        }
        self.copies.conclude();
    }

    /// Finds the marks that this cluster's last stable offsets have reached.
    async fn check_marks(&mut self, listing: &Listing, scope: &Scope, findings: &mut Findings) {
        let (mut keys, mut pace) = (Vec::new(), self.poller.core.rt.pace());
        for key in self.copies.unreached() {
            let own = scope.followed.get(&key.topic);
            if own.is_none_or(|it| listing.topics.get(&*it.topic.name) == Some(&Listed::Denied)) {
                self.copies.reach(key, i64::MAX);
            } else if scope.mirroring_epoch(key).is_some() {
                keys.push(key);
            }
            pace.visit(1).await;
        }
        let (ends, failure) = self.poller.ends(&scope.image, &keys, false).await;
        let is_early = self.poller.core.rt.planted(PlantedBug::EarlyGroupOffsets);
        for (key, gap) in ends {
            self.copies.reach(key, if is_early { i64::MAX } else { gap.start });
            self.copies.reach_gap(key, &gap);
            pace.visit(1).await;
        }
        if let Some(why) = failure {
            let message = format!(
                "the groups' offsets wait, because it is not known what is copied on {why}"
            );
            findings.add_passing(problem::GROUP_SKIPPED, "", &message);
        }
    }

    /// The newest image. No client may have created the coordinators' topic yet.
    async fn with_coordinators(&self, are_needed: bool) -> Result<std::sync::Arc<Image>, Failure> {
        let (core, image) = (&self.poller.core.broker, self.poller.core.image());
        if are_needed
            && image.topics().named(CONSUMER_OFFSETS).is_none()
            && let Some(topic) = new_topic(CONSUMER_OFFSETS, &core.config(), &image, core.uptime())
        {
            core.create_topic(topic).await?;
        }
        Ok(core.image())
    }

    fn settle(&mut self, attempt: Attempt, outcome: Result<(), Failure>) {
        let id = &attempt.id;
        if attempt.is_beyond_end {
            let message = format!(
                "an offset of group {id} is not copied, because it is beyond the end of its partition in the \
                 source; reset it there"
            );
            self.of_left_out.add_passing(problem::GROUP_SKIPPED, id, &message);
        }
        let outcome = match outcome {
            Ok(()) => Outcome::Copied,
            Err(failure) if failure.code == ErrorCode::NON_EMPTY_GROUP => Outcome::HasMembers,
            Err(failure) => {
                let remedy = match failure.code {
                    ErrorCode::GROUP_ID_NOT_FOUND => {
                        " Delete the group here, or add it to the mirror's groups.exclude."
                    }
                    _ => "",
                };
                let message = format!("group {id} is not copied: {failure}{remedy}");
                self.of_commit.add_passing(problem::GROUP_SKIPPED, id, &message);
                Outcome::Failed
            }
        };
        self.copies.settle(attempt, outcome);
    }

    fn of_passed_over(&self, image: &Image) -> Findings {
        let (mut findings, mut keys) = (Findings::default(), self.copies.passed_over());
        if let Some(key) = keys.next()
            && let Some(topic) = image.topics().get(key.topic)
        {
            let message = format!(
                "the groups' offsets no longer wait for {}, such as {}-{}, whose copying has stood still \
                 for a minute; a failover may lose what applications have written there for records that \
                 they have read. Check the leaders in both clusters, and the source's open transactions",
                lean::count(1 + keys.count(), "partition", "partitions"),
                topic.name,
                key.partition
            );
            findings.add(problem::OTHER, &topic.name, &message);
        }
        findings
    }

    fn publish(&self, image: &Image, obstacles: &Findings) {
        let mut findings = self.of_passed_over(image);
        findings.extend(obstacles);
        findings.extend(&self.of_left_out);
        for id in self.copies.occupied() {
            let message = format!(
                "group {id} is not copied while it has members here; stop them, or add it to the mirror's \
                 groups.exclude"
            );
            findings.add_passing(problem::GROUP_SKIPPED, id, &message);
        }
        self.poller.note(Subject::Groups, findings);
        self.poller.show(&|status| {
            status.groups_obstacle = obstacles.first().map(str::to_owned);
            let short = |id: &str| id[..id.floor_char_boundary(NAME_BYTES_MAX)].to_owned();
            status.groups_with_members =
                self.copies.occupied().take(NAMED_MAX).map(short).collect();
            status.groups_at = self.copies.committed_at();
            (status.groups, status.groups_waiting) = (self.copies.copied(), self.copies.waiting());
        });
    }
}

fn copied_offset(planned: PlannedOffset) -> CopiedOffset {
    CopiedOffset {
        topic_id: planned.key.topic.0,
        partition: planned.key.partition.0,
        current_leader_epoch: planned.current_leader_epoch,
        offset: planned.new.offset,
        committed_leader_epoch: planned.new.leader_epoch,
        metadata: planned.new.metadata,
    }
}

fn coordinator(image: &Image, group: &str) -> Option<BrokerId> {
    let topic = image.topics().named(CONSUMER_OFFSETS)?;
    topic.partition(PartitionId(partition_of(group, topic.partition_count())))?.leader
}

/// The pauses between the checks of a reading that waits.
const CHECKS: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
/// The pause while no reading waits. A listing ends it.
const IDLE: Duration = Duration::from_hours(1);
/// The offsets that are sent at once. A group counts as several.
const SIZE_PER_ROUND: usize = 4_000;
const GROUP_SIZE: usize = 16;
/// Bounds the groups that the facts name.
const NAMED_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 255;
