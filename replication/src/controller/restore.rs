//! Restores the metadata of a lost cluster, whose records are in the object store. Kafka has no API for
//! this.
//!
//! Where each log begins is committed together with its topic, so no replica ever serves a restored
//! partition as an empty one. That and the state of the restore are configs of broker -2, for the reasons
//! given for the [notes](super::notes).

use config::TopicConfig;
use engine::ids::{BrokerId, LeaderEpoch, PartitionId, TopicId};
use wire::record::backup::{RestoredSetting, RestoredTopic, phase};
use wire::record::metadata::{ConfigRecord, MetadataRecord, ProducerIdsRecord, TopicRecord};

use super::create::{NewTopic, TOO_MANY};
use super::{
    Controller, Decision, ErrorKind, NEW_PARTITIONS_MAX, OperationContext, Rejection,
    STRING_LEN_MAX,
};
use crate::image::{ConfigMap, ConfigResource, Delta, Image, partition_record};

mod inherit;
mod settings;
mod undelete;

pub use self::inherit::{is_lost, known_ends, origin_of};
pub use self::undelete::Undelete;

/// The rejection of a step whose phase is unknown, or whose fields do not fit it.
const MALFORMED: &str = "the step of the restore is malformed";

/// One step of a restore. Repeating it changes nothing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RestoreStep {
    /// The lost cluster's folder in the store, or the id of the topic that is undeleted.
    pub source: String,
    pub is_drill: bool,
    pub with_unlisted: bool,
    /// One of [`phase`]: the state after this step.
    pub phase: i8,
    pub validate_only: bool,
    /// No lower id is given to a producer from now on.
    pub next_producer_id: i64,
    pub settings: Vec<RestoredSetting>,
    pub topics: Vec<RestoredTopic>,
}

/// The restore that made this cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore {
    /// The lost cluster's folder in the store.
    pub source: String,
    pub is_drill: bool,
    pub with_unlisted: bool,
    /// One of [`phase`].
    pub phase: i8,
}

impl Restore {
    /// `None` if the cluster was never restored.
    #[must_use]
    pub fn of(image: &Image) -> Option<Self> {
        let mut words = image.configs().value(&resource(), STATE)?.splitn(4, ' ');
        Some(Self {
            phase: words.next()?.parse().ok()?,
            is_drill: words.next()?.parse().ok()?,
            with_unlisted: words.next()?.parse().ok()?,
            source: words.next()?.to_owned(),
        })
    }

    /// The request that moves this restore to `phase`, and adds nothing.
    #[must_use]
    pub fn step(&self, phase: i8) -> RestoreStep {
        let Self { source, is_drill, with_unlisted, .. } = self.clone();
        RestoreStep { source, is_drill, with_unlisted, phase, ..Default::default() }
    }

    fn text(&self) -> String {
        format!("{} {} {} {}", self.phase, self.is_drill, self.with_unlisted, self.source)
    }
}

/// Where the log of a restored partition begins, as the text of an `engine::log::RemoteStart`.
#[must_use]
pub fn start_of(image: &Image, topic: TopicId, partition: PartitionId) -> Option<String> {
    let notes = image.configs().get(&resource())?;
    let pieces = (0..).map_while(|piece| notes.get(&format!("{topic}.{partition}.{piece}")));
    Some(pieces.map(String::as_str).collect::<String>()).filter(|text| !text.is_empty())
}

/// The records from which [`start_of`] reads the ASCII text `start`.
fn start_notes(topic: TopicId, partition: PartitionId, start: &str) -> Vec<MetadataRecord> {
    let pieces = start.as_bytes().chunks(STRING_LEN_MAX).map(String::from_utf8_lossy).enumerate();
    pieces
        .map(|(nth, it)| note(format!("{topic}.{partition}.{nth}"), Some(it.into_owned())))
        .collect()
}

/// Whether the change includes a step of a restore.
#[must_use]
pub fn is_changed_by(delta: &Delta) -> bool {
    delta.configs_changed.iter().any(|change| change.resource == resource())
}

/// The records that delete the starts of a topic's partitions, and end the undelete that made it.
pub(super) fn removal_of_starts(image: &Image, topic: TopicId) -> Vec<MetadataRecord> {
    let (notes, prefix) = (image.configs().get(&resource()), format!("{topic}."));
    let keys = notes.into_iter().flat_map(|it| it.range(prefix.clone()..).map(|(key, _)| key));
    let starts = keys.take_while(|key| key.starts_with(&prefix)).map(|key| note(key.clone(), None));
    starts.chain(Undelete::of(image, topic).map(|it| it.removal())).collect()
}

impl Controller {
    /// Carries out one step of a restore. The result lists the settings that were left out.
    pub fn restore(
        &mut self,
        turn: &mut OperationContext<'_>,
        request: &RestoreStep,
    ) -> Decision<Result<Vec<String>, Rejection>> {
        let before = self.mark();
        match self.restore_step(turn, request) {
            Ok(decision) if !request.validate_only => decision.map(Ok),
            undone => {
                self.return_to(before);
                Decision::unchanged(undone.map(|decision| decision.outcome))
            }
        }
    }

    fn restore_step(
        &mut self,
        turn: &mut OperationContext<'_>,
        request: &RestoreStep,
    ) -> Result<Decision<Vec<String>>, Rejection> {
        if (phase::UNDELETE_BEGUN..=phase::PURGED).contains(&request.phase) {
            return self.undelete_step(turn, request);
        }
        let mut records = Vec::from_iter(self.enter_phase(request)?);
        records.extend(Restore::of(&self.image).is_none().then(super::tier::retention_hold));
        if self.image.next_producer_id().map_or(0, |next| next.0) < request.next_producer_id {
            let next_producer_id = request.next_producer_id;
            let record = ProducerIdsRecord { broker_id: -1, broker_epoch: -1, next_producer_id };
            records.push(record.into());
        }
        let partitions: usize = request.topics.iter().map(|it| it.partitions.len()).sum();
        if partitions > NEW_PARTITIONS_MAX {
            return Err(Rejection::new(ErrorKind::PolicyViolation, TOO_MANY));
        }
        let (mut decision, mut rejections) = (self.decide(records, ()), Vec::new());
        for setting in &request.settings {
            let restored = self.restore_setting(turn, &setting.record);
            decision = decision.then(restored.map(|outcome| rejections.extend(outcome.err())));
        }
        for topic in &request.topics {
            let records =
                self.restore_topic(turn, topic, &mut rejections).map_err(|rejection| {
                    Rejection::new(rejection.kind, format!("topic {}: {rejection}", topic.name))
                })?;
            decision = decision.then(self.decide(records, ()));
        }
        Ok(decision.map(|()| rejections))
    }

    /// Checks that the step may follow the earlier ones. Returns the record of the new state.
    fn enter_phase(&self, request: &RestoreStep) -> Result<Option<MetadataRecord>, Rejection> {
        let reject = |text: &str| Err(Rejection::new(ErrorKind::InvalidRequest, text.to_owned()));
        let RestoreStep { is_drill, with_unlisted, phase, .. } = *request;
        let next = Restore { source: request.source.clone(), is_drill, with_unlisted, phase };
        let adds = !request.topics.is_empty() || !request.settings.is_empty();
        if next.source.len() > SOURCE_LEN_MAX || adds && phase != phase::RUNNING {
            return reject(MALFORMED);
        }
        match Restore::of(&self.image) {
            None if phase == phase::RUNNING => self.check_restorable()?,
            None => return reject("this cluster was not restored"),
            Some(now) if now == next => return Ok(None),
            Some(now) if phase == phase::RUNNING && now.phase != phase::RUNNING => {
                return reject("this cluster has been restored already; start an empty one");
            }
            Some(now) if (Restore { phase, ..now.clone() }) != next => {
                return reject(
                    "a restore with another --from, --drill or --unlisted was begun here; repeat \
                     that command, or start an empty cluster",
                );
            }
            Some(now) => match (now.phase, phase) {
                (phase::RUNNING, phase::DONE) => {}
                (phase::DONE, phase::CONFIRMED) if !is_drill => {}
                (_, phase::CONFIRMED) if is_drill => return reject("a drill cannot be confirmed"),
                _ => return reject("the restore is not finished; repeat `odradek tier restore`"),
            },
        }
        Ok(Some(note(STATE.to_owned(), Some(next.text()))))
    }

    fn check_restorable(&self) -> Result<(), Rejection> {
        let reject = |text: String| Err(Rejection::new(ErrorKind::InvalidRequest, text));
        for broker in self.image.brokers().iter() {
            if !broker.serves_tiers() {
                return reject(format!(
                    "broker {} is Apache Kafka or has no odradek.tier.url; a \
                     restore needs that setting on all brokers",
                    broker.id
                ));
            }
        }
        // A restore stops all uploads and deletions of its cluster until it is confirmed.
        match self.image.tiered_topics().next().map(|topic| &topic.name) {
            Some(name) => reject(format!(
                "this cluster has the tiered topic {name}; restore into a cluster without any"
            )),
            None => Ok(()),
        }
    }

    fn restore_topic(
        &self,
        turn: &mut OperationContext<'_>,
        topic: &RestoredTopic,
        rejections: &mut Vec<String>,
    ) -> Result<Vec<MetadataRecord>, Rejection> {
        let (id, name) = (TopicId(topic.topic_id), &topic.name);
        if self.image.topics().get(id).is_some_and(|known| *known.name == **name) {
            return self.check_repeated(topic).map(|()| Vec::new());
        }
        self.check_free(id, name)?;
        let configs = self.restored_configs(topic, rejections)?;
        let new = NewTopic {
            partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
            replication_factor: topic.replication_factor,
            ..NewTopic::default()
        };
        let placed = self.place_new_topic(turn, &new)?;
        let mut records = vec![TopicRecord { name: name.clone(), topic_id: id.0 }.into()];
        self.write_configs(name, &configs, &mut records);
        records.extend(topic.was_mirrored.then(|| super::mirror::formerly_mirrored(id)));
        let min_isr = TopicConfig::effective(&self.config, &configs).min_insync_replicas;
        for ((index, mut partition), restored) in (0..).zip(placed).zip(&topic.partitions) {
            if !restored.start.is_ascii() || !(0..=EPOCH_MAX).contains(&restored.leader_epoch) {
                let text = format!("the start of partition {index} is malformed");
                return Err(Rejection::new(ErrorKind::InvalidRequest, text));
            }
            partition.leader_epoch = LeaderEpoch(restored.leader_epoch);
            self.make_absent_replicas_eligible(&mut partition, min_isr);
            let version = self.metadata_version();
            records.push(partition_record(id, PartitionId(index), &partition, version).into());
            records.extend(start_notes(id, PartitionId(index), &restored.start));
        }
        Ok(records)
    }

    /// Checks the id and the name of a new topic.
    fn check_free(&self, id: TopicId, name: &str) -> Result<(), Rejection> {
        let is_reserved = id.0.is_zero() || id.0 == wire::primitives::Uuid::ONE;
        if is_reserved || self.image.topics().get(id).is_some() {
            return Err(Rejection::new(ErrorKind::InvalidRequest, "its id is taken"));
        }
        if self.image.topics().named(name).is_some() {
            let text =
                "this cluster has another topic of that name; stop its clients and delete it";
            return Err(Rejection::new(ErrorKind::TopicAlreadyExists, text));
        }
        self.check_name(name)
    }

    /// A topic keeps what an earlier attempt gave it. So a repeated restore must not promise more.
    fn check_repeated(&self, topic: &RestoredTopic) -> Result<(), Rejection> {
        let id = TopicId(topic.topic_id);
        let has_same_logs = (0..).zip(&topic.partitions).all(|(index, it)| {
            start_of(&self.image, id, PartitionId(index)).unwrap_or_default() == it.start
        });
        let now = self.image.configs().of_topic(&self.config, &topic.name);
        let lifts = |key: &str| topic.configs.iter().any(|it| it.name == key && it.value == "-1");
        let expires_earlier = lifts("retention.ms") && now.retention_ms.is_some()
            || lifts("retention.bytes") && now.retention_bytes.is_some();
        if has_same_logs && !expires_earlier {
            return Ok(());
        }
        let text = "an earlier attempt has restored it with other offsets or another retention; repeat \
                    the same options, or start an empty cluster, as a drill must once the original has \
                    uploaded more";
        Err(Rejection::new(ErrorKind::InvalidRequest, text))
    }

    /// The topic's configs, without those that this release does not know.
    fn restored_configs(
        &self,
        topic: &RestoredTopic,
        rejections: &mut Vec<String>,
    ) -> Result<ConfigMap, Rejection> {
        let mut sent = Vec::new();
        for config in &topic.configs {
            let key = config::keys::topic_key(&config.name);
            let value = key.and_then(|key| key.parse(&config.value).ok());
            match key.zip(value).is_some_and(|(key, value)| key.supports(&value).is_ok()) {
                true => sent.push((config.name.clone(), Some(config.value.clone()))),
                false => rejections.push(format!(
                    "{}={} of topic {} is not supported",
                    config.name, config.value, topic.name
                )),
            }
        }
        let configs = self.check_configs(&sent, false)?;
        self.allow_tiering(&topic.name, &ConfigMap::new(), &configs)?;
        Ok(configs)
    }
}

fn resource() -> ConfigResource {
    ConfigResource::broker(BrokerId(-2))
}

fn note(name: String, value: Option<String>) -> MetadataRecord {
    let ConfigResource { kind, name: resource } = resource();
    ConfigRecord { resource_type: kind.code(), resource_name: resource.to_string(), name, value }
        .into()
}

const STATE: &str = "odradek.restore";
const SOURCE_LEN_MAX: usize = 1024;
/// Leaves room for the elections to come.
pub(super) const EPOCH_MAX: i32 = i32::MAX / 2;
