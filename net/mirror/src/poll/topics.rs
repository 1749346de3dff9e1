//! Compares the source's topics and configs with their copies, and reports the differences to the controller.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::select;
use lean::{SortedMap, join_all};
use replication::image::{ConfigResource, ResourceKind};
use replication::mirror::MirrorState;
use replication::mirror::poll::configs::{ConfigRules, CopiedConfigs, SourceConfig};
use replication::mirror::poll::problems::Findings;
use replication::mirror::poll::topics::{Doubts, Listed, ListedTopic, is_behind};
use replication::names::SCHEMAS;
use wire::error_code::ErrorCode;
use wire::mirror_facts::problem;
use wire::msg::alter_mirror::MirrorSetting;
use wire::msg::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use wire::msg::report_mirror::{FailedTopic, ReportMirrorRequest, SourceTopic};

use super::acls::Acls;
use super::listing::{Listing, list};
use super::own::{OwnTopic, Scope};
use super::producer_ids::ProducerIds;
use super::{Poller, Subject, schemas};
use crate::source::{Source, SourceError};

/// One poll of topics and configs.
struct Poll<'a> {
    poller: &'a Poller,
    source: &'a Source,
    scope: &'a Scope,
    rules: ConfigRules,
    findings: Findings,
    /// Whether every request has had a response. Denied and rejected topics do not count.
    is_complete: bool,
    /// Whether something has begun that the next poll continues.
    has_follow_up: bool,
    /// The last new topic that it has reported, and that the controller has not rejected.
    created: Option<String>,
}

/// Polls at once, and then after each interval, until the poller is retired.
pub(super) async fn run(poller: &Poller) {
    let (mut doubts, mut acls) = (Doubts::default(), Acls::default());
    let mut ids = ProducerIds::default();
    while !poller.is_over() {
        let began = poller.core.rt.now();
        let mut findings = Findings::default();
        let pause = match poll(poller, &mut doubts, &mut acls, &mut ids).await {
            Ok(false) => poller.interval(),
            Ok(true) => FOLLOW_UP,
            Err(error) => {
                findings.add(error.cause(), "", &error.to_string());
                RETRY
            }
        };
        poller.note(Subject::Source, findings);
        let (pause, took) = (pause.min(poller.interval()), poller.core.rt.now().since(began));
        // A poll that takes longer than the interval still leaves the source some rest.
        poller.rest(pause.saturating_sub(took).max(pause / 2), &|| false).await;
    }
}

/// Returns whether the next poll should follow soon.
async fn poll(
    poller: &Poller,
    doubts: &mut Doubts,
    acls: &mut Acls,
    ids: &mut ProducerIds,
) -> Result<bool, SourceError> {
    let Some((mirror, source)) = poller.source() else { return Ok(false) };
    let began = poller.core.rt.now();
    if mirror.state == MirrorState::Paused {
        // It copies nothing, but a switch must know that it could before it makes the topics here read-only.
        let listing = list(&poller.core.rt, &source, None, Some(&[])).await?;
        let mut findings = Findings::default();
        let is_recorded = mirror.source_cluster_id.is_some()
            || poller
                .report(&listing, ReportMirrorRequest::default(), &mut findings)
                .await
                .is_some();
        poller.show(&|status| status.topics_at = is_recorded.then_some(began));
        poller.note(Subject::Topics, findings);
        return Ok(!is_recorded);
    }
    let mut listing = list(&poller.core.rt, &source, None, None).await?;
    if listing.brokers.is_empty() {
        source.prefer_another_broker();
        return Err(SourceError::Rejected(ErrorCode::BROKER_NOT_AVAILABLE));
    }
    let scope = poller.scope().await;
    let mut poll = Poll {
        poller,
        source: &source,
        scope: &scope,
        rules: ConfigRules::new(&poller.filters, Clone::clone(&poller.core.config())),
        findings: Findings::default(),
        is_complete: true,
        has_follow_up: false,
        created: None,
    };
    let failed_topics = poll.check_copies(&mut listing, doubts).await;
    if mirror.source_cluster_id.is_none() || !failed_topics.is_empty() {
        poll.report(&listing, ReportMirrorRequest { failed_topics, ..Default::default() }).await;
    }
    let listing = Rc::new(listing);
    poller.listing.replace(Some(Rc::clone(&listing)));
    poller.changed.wake_all();
    poll.is_complete &= ids.poll(poller, (&mirror, &source), &listing, &mut poll.findings).await;
    // ACLs come first, so that no new topic is ever without its own.
    let has_denials = acls.poll(poller, &source, &listing, &mut poll.findings).await;
    poll.make_way_for_schemas(&listing).await;
    let wanted = poll.wanted(&listing, has_denials).await;
    let mut rest = &wanted[..];
    while !rest.is_empty() && !poller.is_over() {
        let mut partitions = 0;
        let fitting = rest.iter().take(TOPICS_PER_REQUEST).take_while(|it| {
            let has_room = partitions < PARTITIONS_PER_REPORT;
            partitions += it.1.partitions.len();
            has_room
        });
        let (piece, later) = rest.split_at(fitting.count());
        poll.compare(&listing, piece).await?;
        rest = later;
    }
    poll.await_created().await;
    if poll.is_complete {
        poller.show(&|status| status.topics_at = Some(began));
    }
    poller.note(Subject::Topics, poll.findings);
    Ok(poll.has_follow_up || !poll.is_complete)
}

impl Poll<'_> {
    /// Returns the copies whose source topics are proven to be gone. In `listing`, each other copy's topic is
    /// readable only if it is the one that was copied.
    async fn check_copies(
        &mut self,
        listing: &mut Listing,
        doubts: &mut Doubts,
    ) -> Vec<FailedTopic> {
        let (scope, rt) = (self.scope, &self.poller.core.rt);
        doubts.retain(&|id| scope.followed.contains_key(&id) || scope.diverged.contains_key(&id));
        let (mut suspects, mut pace): (Vec<&OwnTopic>, _) = (Vec::new(), rt.pace());
        for own in scope.followed.values().chain(scope.diverged.values()) {
            let listed = listing.topics.get(&*own.topic.name).unwrap_or(&Listed::Unknown);
            match (doubts.suspect(own.origin(), listed), listed) {
                (Some(_), _) => suspects.push(own),
                (None, Listed::Readable(topic)) => doubts.trust(own.topic.id, topic),
                (None, _) => {}
            }
            pace.visit(1 + own.topic.partition_count()).await;
        }
        let (mut failed, source) = (Vec::new(), self.source);
        for suspects in suspects.chunks(TOPICS_PER_REQUEST) {
            let names: &Vec<&str> = &suspects.iter().map(|it| &*it.topic.name).collect();
            let requests =
                listing.brokers.iter().map(|it| list(rt, source, Some(*it), Some(names)));
            let responses = join_all(requests).await;
            for (own, name) in suspects.iter().zip(names) {
                let views: Vec<_> =
                    responses.iter().map(|it| it.as_ref().ok()?.topics.get(*name)).collect();
                let proven = doubts.judge(own.origin(), &views);
                failed.extend(
                    proven.map(|it| FailedTopic { topic_id: own.topic.id.0, failure: it.code() }),
                );
                let is_innocent = |it: &&Listed| doubts.suspect(own.origin(), it).is_none();
                let innocent = views.iter().flatten().copied().find(is_innocent);
                match (innocent, proven) {
                    (Some(Listed::Denied), _) => {}
                    (Some(_), _) => source.prefer_another_broker(),
                    (None, Some(failure)) => {
                        logging::warn!(
                            "mirror {}: topic {name} fails: {failure}",
                            self.poller.mirror.name
                        );
                    }
                    (None, None) => {
                        let message = format!(
                            "topic {name} seems to be deleted or recreated in the source, but not all of \
                             the source's brokers confirm that; check that they run"
                        );
                        self.findings.add_passing(problem::OTHER, name, &message);
                        (self.has_follow_up, self.is_complete) = (true, false);
                    }
                }
                listing
                    .topics
                    .insert((*name).to_owned(), innocent.cloned().unwrap_or(Listed::Unknown));
            }
        }
        failed
    }

    async fn make_way_for_schemas(&mut self, listing: &Listing) {
        let (poller, scope) = (self.poller, self.scope);
        let Some(own) = scope.image.topics().named(SCHEMAS) else { return };
        let is_wanted = poller.filters.copies_topic(SCHEMAS)
            && matches!(listing.topics.get(SCHEMAS), Some(Listed::Readable(_)));
        let entry = scope.image.mirrored_topic(own.id).filter(|it| it.mirror == poller.mirror.name);
        if entry.map_or(is_wanted, |it| it.awaits_check()) {
            self.is_complete &= !schemas::make_way(
                poller,
                listing,
                &scope.image,
                own,
                is_wanted,
                &mut self.findings,
            )
            .await;
        }
    }

    /// The source's topics that are to be compared: the new ones first, and then those with a copy.
    async fn wanted<'l>(
        &mut self,
        listing: &'l Listing,
        has_denials: bool,
    ) -> Vec<(&'l str, &'l ListedTopic)> {
        let (poller, scope) = (self.poller, self.scope);
        let (mut new, mut known, mut pace) = (Vec::new(), Vec::new(), poller.core.rt.pace());
        for (name, listed) in listing.topics.iter() {
            pace.visit(1).await;
            let (own, has_copy) = (scope.image.topics().named(name), scope.named(name).is_some());
            let entry = own.and_then(|it| scope.image.mirrored_topic(it.id));
            let is_resting = entry.is_some_and(|it| it.mirror == poller.mirror.name);
            if !has_copy && (is_resting || !poller.filters.copies_topic(name)) {
                continue;
            }
            match (listed, own) {
                (Listed::Readable(topic), _) if has_copy => known.push((name.as_str(), topic)),
                (Listed::Readable(_), None) if !has_denials => {
                    let message = format!(
                        "topic {name} is not copied until the source's ACLs are, because it might be open \
                         to users whom they deny; see the mirror's problem with ACLs, or remove acls.include"
                    );
                    self.findings.add(problem::TOPIC_REJECTED, name, &message);
                }
                (Listed::Readable(topic), None) => new.push((name.as_str(), topic)),
                (Listed::Readable(_), Some(_)) if name == SCHEMAS => {}
                (Listed::Readable(_), Some(_)) => {
                    let message = format!(
                        "topic {name} is not copied, because this cluster has another topic of that \
                         name; delete that one, or add the name to the mirror's topics.exclude"
                    );
                    self.findings.add(problem::TOPIC_REJECTED, name, &message);
                }
                (Listed::Denied, _) => self.denied(name, "READ and DESCRIBE"),
                (Listed::Unavailable(code), _) => self.unavailable(name, ErrorCode(*code)),
                (Listed::Unknown, _) => {}
            }
        }
        new.append(&mut known);
        new
    }

    /// Reads the configs of these topics, and reports those that differ from their copies.
    async fn compare(
        &mut self,
        listing: &Listing,
        piece: &[(&str, &ListedTopic)],
    ) -> Result<(), SourceError> {
        let mut described = self.describe(piece).await?;
        let (scope, mut topics) = (self.scope, Vec::new());
        for (name, listed) in piece {
            let overrides = scope.image.configs().get(&ConfigResource::topic(name)).map(|it| &**it);
            let copied = described.remove(*name);
            let is_due = match scope.named(name) {
                // Without its configs, a new topic might get a shorter retention than in the source.
                None => copied.is_some(),
                Some(own) => {
                    is_behind(&own.topic, listed)
                        || copied.as_ref().is_some_and(|it| self.rules.differs(it, overrides))
                }
            };
            if is_due {
                let values = copied
                    .as_ref()
                    .map(|it| &it.values)
                    .or(overrides)
                    .into_iter()
                    .flat_map(|it| it.iter());
                let values = values.filter(|(key, _)| self.rules.keys.contains(&key.as_str()));
                let setting = |(key, value): (&String, &String)| MirrorSetting {
                    key: key.clone(),
                    value: Some(value.clone()),
                };
                topics.push(SourceTopic {
                    name: (*name).to_owned(),
                    source_topic_id: listed.id.0,
                    leader_epochs: listed.partitions.iter().map(|it| it.1).collect(),
                    configs: values.map(setting).collect(),
                });
            }
        }
        if !topics.is_empty() {
            self.report(listing, ReportMirrorRequest { topics, ..Default::default() }).await;
        }
        Ok(())
    }

    /// The configs to copy, of the topics for which the source gives them.
    async fn describe(
        &mut self,
        piece: &[(&str, &ListedTopic)],
    ) -> Result<SortedMap<String, CopiedConfigs>, SourceError> {
        let resources = piece.iter().map(|(name, _)| DescribeConfigsResource {
            resource_type: ResourceKind::Topic.code(),
            resource_name: name,
            configuration_keys: None,
        });
        let request =
            DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        let frame = self.source.call(None, &request).await?;
        let response: DescribeConfigsResponse<'_> = frame.read()?;
        let (mut described, mut pace) = (SortedMap::new(), self.poller.core.rt.pace());
        self.is_complete &= response.results.len() == piece.len();
        for result in &response.results {
            let name = result.resource_name;
            match ErrorCode(result.error_code) {
                ErrorCode::NONE => {
                    let configs = result.configs.iter().map(|it| SourceConfig {
                        name: it.name,
                        value: it.value,
                        is_override: it.config_source == TOPIC_OVERRIDE,
                    });
                    let copied = self.rules.copy(&configs.collect::<Vec<_>>());
                    if let Some((key, value)) = copied.unusable.first() {
                        let message = format!(
                            "topic {name} is copied without {key}={value:.100}, which is not valid here; \
                             change it in the source, or add the key to the mirror's topic.properties.exclude"
                        );
                        self.findings.add(problem::OTHER, name, &message);
                    }
                    described.insert(name.to_owned(), copied);
                }
                ErrorCode::TOPIC_AUTHORIZATION_FAILED => self.denied(name, "DESCRIBE_CONFIGS"),
                code => self.unavailable(name, code),
            }
            pace.visit(1 + result.configs.len()).await;
        }
        Ok(described)
    }

    async fn report(&mut self, listing: &Listing, report: ReportMirrorRequest) {
        let reported = report.topics.len();
        let names = report.topics.iter().map(|it| &it.name);
        let mut new: Vec<_> = names.filter(|it| self.scope.named(it).is_none()).cloned().collect();
        let Some(rejected) = self.poller.report(listing, report, &mut self.findings).await else {
            self.is_complete = false;
            return;
        };
        // The groups' offsets of new topics can be copied now.
        self.has_follow_up |= rejected.len() < reported;
        new.retain(|name| rejected.iter().all(|it| it.name != *name));
        self.created = new.pop().or(self.created.take());
        for it in rejected {
            let message =
                format!("topic {} is not copied, or not completely: {}", it.name, it.error_message);
            self.findings.add(problem::TOPIC_REJECTED, &it.name, &message);
        }
    }

    /// The facts must not show a complete poll before they show its topics, which come in order.
    async fn await_created(&mut self) {
        let (core, Some(last)) = (&self.poller.core, &self.created) else { return };
        let is_there = || core.with_image(|it| it.topics().named(last).is_some());
        select(pin!(core.wait_for(is_there)), core.rt.sleep(FOLLOW_UP)).await;
        self.is_complete &= is_there();
    }

    fn denied(&mut self, name: &str, operations: &str) {
        let message = format!(
            "the source denies topic {name}; allow {operations} on it there, or add it to the mirror's \
             topics.exclude"
        );
        self.findings.add(problem::DENIED, name, &message);
    }

    fn unavailable(&mut self, name: &str, code: ErrorCode) {
        let message = format!("the source responds with {} for topic {name}", code.name());
        self.findings.add_passing(problem::OTHER, name, &message);
    }
}

const TOPICS_PER_REQUEST: usize = 50;
/// Bounds the controller's batch of records.
const PARTITIONS_PER_REPORT: usize = 1_000;
/// DescribeConfigs' source `DYNAMIC_TOPIC_CONFIG`.
const TOPIC_OVERRIDE: i8 = 1;
/// The longest pauses after a poll that has begun something, and after one that has failed.
const FOLLOW_UP: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_secs(2);
