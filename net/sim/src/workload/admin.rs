//! The admin client: creates, deletes and lists topics, and deletes records.

use engine::tier::record::METADATA_TOPIC;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use wire::msg::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic,
};
use wire::msg::delete_topics::{DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse};
use wire::msg::metadata::{
    MetadataRequest, MetadataResponse, MetadataResponsePartition, MetadataResponseTopic,
};
use wire::primitives::Uuid;

use super::transactions::LEDGER;
use super::{Client, Topic};
use crate::history::{Event, Lead, Place};

pub(super) async fn run(mut client: Client) {
    let mut made = 0;
    while !client.scene.is_over() {
        let live = client.scene.topics.borrow().iter().filter(|topic| is_its_own(topic)).count();
        match client.rng.below(8) {
            _ if live == 0 => create_some(&mut client, &mut made).await,
            0 if live < TOPICS_MAX => create_some(&mut client, &mut made).await,
            1 if live > 1 && client.scene.offers(ApiKey::DeleteTopics) => delete(&mut client).await,
            2 | 3 if client.scene.offers(ApiKey::DeleteRecords) => trim(&mut client).await,
            4 | 5 => drop(client.list_topics().await),
            _ => client.think().await,
        }
        client.think().await;
        client.think().await;
    }
}

/// Whether the admin client may delete this topic.
fn is_its_own(topic: &Topic) -> bool {
    !topic.doomed && topic.name != SHARED
}

async fn create_some(client: &mut Client, made: &mut u32) {
    // Pick a free name, sometimes that of a deleted topic.
    let name = {
        let topics = client.scene.topics.borrow();
        let gone = topics.iter().filter(|topic| topic.doomed);
        let gone: Vec<&str> = gone.map(|topic| topic.name.as_str()).collect();
        let free = |name: &&str| topics.iter().all(|known| known.doomed || known.name != *name);
        match gone.into_iter().find(free).filter(|_| client.rng.one_in(2)) {
            Some(name) => name.to_owned(),
            None => {
                *made += 1;
                format!("topic{made}")
            }
        }
    };
    let partitions = i32::try_from(client.rng.between(1, 3)).expect("few");
    client.create(&name, partitions).await;
}

async fn delete(client: &mut Client) {
    let (name, id) = {
        let mut topics = client.scene.topics.borrow_mut();
        let mut live: Vec<&mut Topic> = topics.iter_mut().filter(|it| is_its_own(it)).collect();
        let index = usize::try_from(client.rng.below(live.len() as u64)).expect("an index");
        live[index].doomed = true;
        (live[index].name.clone(), live[index].id)
    };
    client.scene.note(Event::DeleteSent { id });
    // In a cluster, delete by id. A broker that cannot reach the controller forwards the request
    // later, as Kafka's do, and another topic may have the name by then.
    let by_id = client.rng.one_in(2) || !client.scene.is_alone();
    loop {
        client.turn_to_any();
        let state = match by_id {
            true => DeleteTopicState { name: None, topic_id: id },
            false => DeleteTopicState { name: Some(&name), topic_id: Uuid::ZERO },
        };
        let request = DeleteTopicsRequest {
            topics: vec![state].into(),
            timeout_ms: 5_000,
            ..DeleteTopicsRequest::default()
        };
        let received = client.call(6, &request, |cur, version| {
            let response = DeleteTopicsResponse::decode(cur, version)?;
            Ok(response.responses.first().map(|topic| ErrorCode(topic.error_code)))
        });
        match received.await.flatten() {
            Some(ErrorCode::UNKNOWN_TOPIC_ID | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
                if client.scene.history.borrow().outdated =>
            {
                // The result proves nothing: an earlier attempt may have deleted the topic, or a stale
                // controller never knew it.
                return;
            }
            Some(
                ErrorCode::NONE
                | ErrorCode::UNKNOWN_TOPIC_ID
                | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            ) => return client.scene.note(Event::Deleted { id }),
            Some(code) if !code.is_retriable() => {
                return client.scene.say(|| format!("{name} is not deleted: {code}"));
            }
            _ => client.back_off().await,
        }
        if client.scene.is_over() {
            return;
        }
    }
}

async fn trim(client: &mut Client) {
    let Some(place) = client.scene.some_place(&mut client.rng) else { return };
    let before = match client.rng.below(8) {
        0 => -1,
        _ => i64::try_from(client.rng.below(20)).expect("small"),
    };
    client.delete_records(place, before).await;
}

impl Client {
    /// Creates a topic.
    pub(super) async fn create(&mut self, name: &str, partitions: i32) {
        let topic = CreatableTopic {
            name,
            num_partitions: partitions,
            replication_factor: self.scene.replicas(),
            configs: self.topic_configs(name).into(),
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic].into(), ..Default::default() };
        self.scene.say(|| format!("create {name}"));
        self.turn_to_any();
        let received = self.call(7, &request, |cur, version| {
            let response = CreateTopicsResponse::decode(cur, version)?;
            Ok(response.topics.first().map(|topic| (ErrorCode(topic.error_code), topic.topic_id)))
        });
        match received.await.flatten() {
            Some((ErrorCode::NONE, id)) => {
                let name = name.to_owned();
                self.scene.note(Event::Created { name: name.clone(), id });
                self.scene.topics.borrow_mut().push(Topic { name, id, partitions, doomed: false });
            }
            // An earlier attempt that got no response may have created it.
            Some((ErrorCode::TOPIC_ALREADY_EXISTS, _)) | None => drop(self.list_topics().await),
            Some((code, _)) => self.scene.say(|| format!("{name} is not created: {code}")),
        }
    }

    /// Deletes the records below an offset. Returns `None` if there is no response.
    pub(super) async fn delete_records(&mut self, place: Place, before: i64) -> Option<ErrorCode> {
        let name = self.scene.name_of(place.topic)?;
        self.scene.note(Event::DeleteRecordsSent { place, before });
        let part = DeleteRecordsPartition { partition_index: place.partition, offset: before };
        let topic = DeleteRecordsTopic { name: &name, partitions: vec![part].into() };
        let request = DeleteRecordsRequest { topics: vec![topic].into(), timeout_ms: 5_000 };
        self.turn_to_leader(place).await;
        let is_ambiguous = self.may_reach_namesake(place.topic);
        let received = self.call(2, &request, |cur, version| {
            let response = DeleteRecordsResponse::decode(cur, version)?;
            let topic = response.topics.first();
            let part = topic.and_then(|topic| topic.partitions.first());
            Ok(part.map(|part| (ErrorCode(part.error_code), part.low_watermark)))
        });
        let received = received.await.flatten();
        if !matches!(received, Some((ErrorCode::NONE | ErrorCode::OFFSET_OUT_OF_RANGE, _))) {
            self.scene.note(Event::DeleteRecordsFailed { place, before });
        }
        let (code, log_start) = received?;
        let by_all = self.scene.is_alone() || self.scene.history.borrow().whole;
        if code.is_ok() && !is_ambiguous {
            self.scene.note(Event::Trimmed { place, log_start, by_all });
        }
        Some(code)
    }

    /// Lists all topics and records the new ones. Returns `None` if there is no response.
    pub(crate) async fn list_topics(&mut self) -> Option<Vec<(String, Uuid)>> {
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        self.turn_to_any();
        let is_alone = self.scene.is_alone();
        let sent = self.scene.now();
        let received = self.call(12, &request, |cur, version| {
            let response = MetadataResponse::decode(cur, version)?;
            // Skip internal topics and the transactions' ledger topic: they have their own checks.
            let others = |topic: &MetadataResponseTopic<'_>| {
                !topic.is_internal && !matches!(topic.name, Some(LEDGER | METADATA_TOPIC))
            };
            let users = response.topics.iter().filter(others);
            let led = response.topics.iter().filter(|topic| !is_alone || others(topic));
            let leads = led.flat_map(|topic| leads(&topic)).collect::<Vec<_>>();
            let topics = users.map(|topic| {
                (topic.name.unwrap_or("").to_owned(), topic.topic_id, topic.partitions.len())
            });
            Ok((topics.collect::<Vec<_>>(), leads))
        });
        let (listed, leads) = received.await?;
        self.learn_leaders(&leads);
        for (name, id, partitions) in &listed {
            let mut topics = self.scene.topics.borrow_mut();
            if topics.iter().all(|known| known.id != *id) {
                let partitions = i32::try_from(*partitions).unwrap_or(0);
                topics.push(Topic { name: name.clone(), id: *id, partitions, doomed: false });
            }
        }
        let topics: Vec<_> = listed.into_iter().map(|(name, id, _)| (name, id)).collect();
        self.scene.note(Event::Listed { sent, topics: topics.clone() });
        Some(topics)
    }
}

/// The leader and replicas of each partition of a topic.
pub(super) fn leads(topic: &MetadataResponseTopic<'_>) -> Vec<Lead> {
    let partitions = topic.partitions.iter();
    let lead = |part: MetadataResponsePartition<'_>| Lead {
        place: Place { topic: topic.topic_id, partition: part.partition_index },
        epoch: part.leader_epoch,
        leader: part.leader_id,
        replicas: part.replica_nodes.iter().collect(),
        in_sync: part.isr_nodes.iter().collect(),
    };
    partitions.map(lead).collect()
}

/// The topic that group members consume. It is never deleted.
pub(super) const SHARED: &str = "shared";
/// The most topics at a time: enough for every core to own partitions.
const TOPICS_MAX: usize = 5;
