//! Metadata (3), v0–13: brokers, topics and leaders, from this core's metadata image.
//!
//! A missing topic is created if the client and `auto.create.topics.enable` allow it. The response
//! includes it if the controller is quick. Otherwise the client retries, as it always must with Kafka.

use std::sync::Arc;

use cold::{BTreeMap, BTreeSet};
use config::Config;
use engine::ids::{BrokerId, TopicId};
use replication::controller::create::NewTopic;
use replication::controller::names;
use replication::image::{Broker, Image, Partition, Topic};
use wire::error_code::ErrorCode;
use wire::msg::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker,
    MetadataResponsePartition, MetadataResponseTopic,
};
use wire::primitives::Uuid;

use super::Cx;
use super::authz::{CLUSTER, Operation, ResourceKind};
use crate::calls::metadata::{CreateMissing, NotCreated};
use crate::conn::reply::Reply;
use crate::controller::link::ControllerLink;
use crate::coordinator;

pub async fn handle(cx: &Cx, request: MetadataRequest<'_>) -> Reply {
    // Versions 10 and 11 have a topic id field, but their response cannot hold a topic without a
    // name.
    let mut requested = request.topics.iter().flat_map(|topics| topics.iter());
    if cx.version < 12 && requested.any(|it| it.name.is_none() || !it.topic_id.is_zero()) {
        return reject(cx, &request);
    }
    let rejected = create_missing(cx, &request).await;
    // In version 0 an empty list means all topics; in later versions null does.
    let all = match &request.topics {
        None => true,
        Some(topics) => cx.version == 0 && topics.is_empty(),
    };
    let leaders = leaders(&cx.image(), &request, all);
    cx.core.peers.probe_brokers(leaders).await;
    let image = cx.image();
    let with_operations = request.include_topic_authorized_operations;
    let operations = |name: &str| match with_operations {
        true => cx.allowed_operations(ResourceKind::Topic, name),
        false => i32::MIN,
    };
    // A topic's metadata is far larger than its name, so a repeated topic is listed once, as in
    // Kafka.
    let mut seen = BTreeSet::new();
    let requested = request.topics.iter().flat_map(|topics| topics.iter()).map(TopicRef::of);
    let requested: Vec<_> = requested.filter(|it| seen.insert(*it)).collect();
    cx.claim(if all {
        elements(image.topics().iter())
    } else {
        elements(requested.iter().filter_map(|requested| requested.find(&image))) + requested.len()
    })
    .await;
    let is_seen = |name: &str| cx.may(Operation::Describe, ResourceKind::Topic, name);
    let is_allowed = |name: &str| cx.allows(Operation::Describe, ResourceKind::Topic, name);
    let topics = if all {
        let known = image.topics().iter().filter(|topic| is_seen(&topic.name));
        known.map(|topic| known_topic(&image, topic, operations(&topic.name), cx.version)).collect()
    } else {
        let requested = requested.into_iter();
        let describe_topic =
            |requested| requested_topic(&image, requested, &rejected, &operations, cx.version);
        requested
            .map(|it| it.hidden(&image, is_allowed).unwrap_or_else(|| describe_topic(it)))
            .collect()
    };
    cx.reply(&MetadataResponse {
        throttle_time_ms: cx.throttle_ms(),
        brokers: brokers(cx, &image),
        cluster_id: Some(&cx.core.node.cluster_id),
        controller_id: cx.core.node.id.0,
        topics,
        cluster_authorized_operations: match request.include_cluster_authorized_operations {
            true => cx.allowed_operations(ResourceKind::Cluster, CLUSTER),
            false => i32::MIN,
        },
        ..MetadataResponse::default()
    })
}

/// The leaders of the partitions that the response will list.
fn leaders(image: &Image, request: &MetadataRequest<'_>, all: bool) -> BTreeSet<BrokerId> {
    let mut leaders = BTreeSet::new();
    // The caller checks that these leaders are reachable. A single broker has no others to check.
    if image.brokers().unfenced().nth(1).is_none() {
        return leaders;
    }
    let mut add = |topic: &Topic| {
        leaders.extend(topic.partitions().filter_map(|(_, partition)| partition.leader));
    };
    if all {
        image.topics().iter().for_each(|topic| add(topic));
    }
    let requested = request.topics.iter().flat_map(|topics| topics.iter()).map(TopicRef::of);
    requested.for_each(|requested| requested.find(image).into_iter().for_each(|topic| add(topic)));
    leaders
}

/// Rejects, as Kafka does, a request that uses topic ids in a version that does not support them.
fn reject(cx: &Cx, request: &MetadataRequest<'_>) -> Reply {
    let topics = request.topics.iter().flat_map(|topics| topics.iter());
    let rejected = topics.map(|topic| MetadataResponseTopic {
        error_code: ErrorCode::INVALID_REQUEST.into(),
        name: Some(topic.name.unwrap_or("")),
        topic_id: topic.topic_id,
        ..MetadataResponseTopic::default()
    });
    let throttle_time_ms = cx.throttle_ms();
    let topics = rejected.collect();
    cx.reply(&MetadataResponse { throttle_time_ms, topics, ..MetadataResponse::default() })
}

/// The unfenced brokers, with their addresses on the listener that the client connected to. A
/// broker that was fenced a moment ago is still listed for clients that connected before that.
fn brokers<'a, C: FromIterator<MetadataResponseBroker<'a>>>(cx: &Cx, image: &'a Image) -> C {
    let listener = &cx.listener().name;
    let (now, departed) = (cx.core.rt.now(), &cx.core.broker.departed);
    let named = |broker: &&Arc<Broker>| departed.names(now, cx.conn.made, broker);
    let serving = image.brokers().iter().filter(named);
    let serving = serving.filter_map(|broker| {
        let endpoint = broker.endpoints.iter().find(|endpoint| *endpoint.name == **listener)?;
        Some(MetadataResponseBroker {
            node_id: broker.id.0,
            host: &endpoint.host,
            port: i32::from(endpoint.port),
            rack: broker.rack.as_deref(),
        })
    });
    serving.collect()
}

/// Creates requested topics that are missing, if client and broker allow it. Returns the reason for
/// each that could not be created.
async fn create_missing(cx: &Cx, request: &MetadataRequest<'_>) -> BTreeMap<String, ErrorCode> {
    let mut rejected = BTreeMap::new();
    let image = cx.image();
    let requested = request.topics.iter().flat_map(|topics| topics.iter()).map(TopicRef::of);
    let missing: BTreeSet<_> = requested
        .filter_map(|requested| match requested {
            TopicRef::Name(name)
                if image.topics().named(name).is_none()
                    && cx.may(Operation::Describe, ResourceKind::Topic, name) =>
            {
                Some(name.to_owned())
            }
            TopicRef::Name(_) | TopicRef::Id(_) => None,
        })
        .collect();
    let auto = request.allow_auto_topic_creation && cx.core.config().auto_create_topics_enable;
    let mut topics = Vec::new();
    for name in missing {
        let allowed = cx.may(Operation::Create, ResourceKind::Cluster, CLUSTER)
            || cx.allows(Operation::Create, ResourceKind::Topic, &name);
        if names::rejection(&name).is_some() {
            rejected.insert(name, ErrorCode::INVALID_TOPIC_EXCEPTION);
        } else if auto && !allowed {
            rejected.insert(name, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
        } else if auto {
            match coordinator::new_topic(&name, &cx.core.config(), &image, cx.core.broker.uptime())
            {
                Some(topic) => topics.push(topic),
                // Other internal topics are created by their coordinators, with their own configs.
                None if names::is_internal(&name) || name == config::tier::METADATA_TOPIC => {}
                None => topics.push(automatic_topic(name, &cx.core.config())),
            }
        }
    }
    if topics.is_empty() {
        return rejected;
    }
    let request = CreateMissing { topics, is_for_client: true };
    for (name, why) in ControllerLink::of(&cx.core.controller).create_missing(request).await {
        // The first two codes make the client retry.
        let code = match why {
            NotCreated::Pending => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            NotCreated::Failed(_) => ErrorCode::LEADER_NOT_AVAILABLE,
            NotCreated::Rejected(failure) => failure.code,
        };
        rejected.insert(name, code);
    }
    rejected
}

/// A topic with the defaults that this broker sets. As in Kafka, −1 leaves the others to the controller.
fn automatic_topic(name: String, config: &Config) -> NewTopic {
    let partitions = i32::try_from(config.num_partitions).unwrap_or(i32::MAX);
    let replicas = i16::try_from(config.default_replication_factor).unwrap_or(i16::MAX);
    NewTopic {
        name,
        partitions: config.origin("num.partitions").map_or(-1, |_| partitions),
        replication_factor: config.origin("default.replication.factor").map_or(-1, |_| replicas),
        ..NewTopic::default()
    }
}

/// How a request names a topic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TopicRef<'a> {
    Id(Uuid),
    Name(&'a str),
}

impl<'a> TopicRef<'a> {
    /// A non-zero id takes precedence: some clients send no name with it, the Java client an empty
    /// one.
    fn of(topic: MetadataRequestTopic<'a>) -> Self {
        match topic.name {
            Some(name) if topic.topic_id.is_zero() => Self::Name(name),
            _ => Self::Id(topic.topic_id),
        }
    }

    /// The error entry for a topic that the client may not describe, whether it exists or not. It
    /// never reveals the name that belongs to an id.
    fn hidden<'i>(
        self,
        image: &Image,
        is_seen: impl Fn(&str) -> bool,
    ) -> Option<MetadataResponseTopic<'i>>
    where
        'a: 'i,
    {
        let name = match self {
            Self::Name(name) => name,
            Self::Id(_) => &self.find(image)?.name,
        };
        let (shown_name, topic_id) = match self {
            Self::Name(name) => (Some(name), Uuid::ZERO),
            Self::Id(id) => (None, id),
        };
        (!is_seen(name)).then(|| MetadataResponseTopic {
            error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED.into(),
            name: shown_name,
            topic_id,
            ..MetadataResponseTopic::default()
        })
    }

    fn find<'i>(&self, image: &'i Image) -> Option<&'i Arc<Topic>> {
        match *self {
            Self::Id(id) => image.topics().get(TopicId(id)),
            Self::Name(name) => image.topics().named(name),
        }
    }
}

fn requested_topic<'a>(
    image: &'a Image,
    requested: TopicRef<'a>,
    rejected: &BTreeMap<String, ErrorCode>,
    operations: &impl Fn(&str) -> i32,
    version: i16,
) -> MetadataResponseTopic<'a> {
    if let Some(topic) = requested.find(image) {
        return known_topic(image, topic, operations(&topic.name), version);
    }
    let (error_code, name, topic_id) = match requested {
        TopicRef::Id(id) => (ErrorCode::UNKNOWN_TOPIC_ID, None, id),
        TopicRef::Name(name) => {
            let code = rejected.get(name).copied();
            (code.unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION), Some(name), Uuid::ZERO)
        }
    };
    let error_code = error_code.into();
    let topic_authorized_operations = name.map_or(i32::MIN, operations);
    MetadataResponseTopic {
        error_code,
        name,
        topic_id,
        topic_authorized_operations,
        ..MetadataResponseTopic::default()
    }
}

/// How many array elements the response needs for these topics.
fn elements<'a>(topics: impl Iterator<Item = &'a Arc<Topic>>) -> usize {
    topics.map(|topic| 1 + topic.partition_count()).sum()
}

/// Replicas whose broker or log directory is offline.
pub fn offline_replicas<'a>(
    image: &'a Image,
    partition: &'a Partition,
) -> impl Iterator<Item = i32> + 'a {
    let is_online = |replica: BrokerId| {
        image.brokers().get(replica).is_some_and(|broker| {
            let directory = partition.directory_of(replica);
            broker.is_active() && directory.is_none_or(|id| broker.has_online(id))
        })
    };
    partition.replicas.iter().filter(move |replica| !is_online(**replica)).map(|replica| replica.0)
}

fn known_topic<'a>(
    image: &'a Image,
    topic: &'a Arc<Topic>,
    topic_authorized_operations: i32,
    version: i16,
) -> MetadataResponseTopic<'a> {
    // Clients of version 0 expect every replica among the response's brokers.
    let is_listed =
        |id: BrokerId| version > 0 || image.brokers().get(id).is_some_and(|it| !it.fenced);
    let partitions = topic.partitions().map(|(index, partition)| {
        let leader = partition.leader.filter(|&leader| image.brokers().get(leader).is_some());
        MetadataResponsePartition {
            error_code: match leader {
                Some(_) if partition.replicas.iter().all(|id| is_listed(*id)) => ErrorCode::NONE,
                Some(_) => ErrorCode::REPLICA_NOT_AVAILABLE,
                None => ErrorCode::LEADER_NOT_AVAILABLE,
            }
            .into(),
            partition_index: index.0,
            leader_id: leader.map_or(-1, |leader| leader.0),
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: partition
                .replicas
                .iter()
                .filter(|id| is_listed(**id))
                .map(|id| id.0)
                .collect(),
            isr_nodes: partition.isr.iter().filter(|id| is_listed(**id)).map(|id| id.0).collect(),
            offline_replicas: offline_replicas(image, partition).collect(),
        }
    });
    MetadataResponseTopic {
        error_code: ErrorCode::NONE.into(),
        name: Some(&topic.name),
        topic_id: topic.id.0,
        is_internal: names::is_internal(&topic.name),
        partitions: partitions.collect(),
        topic_authorized_operations,
    }
}
