//! Metadata (3), v0–13: brokers, topics and leaders, from this core's metadata image.
//!
//! A missing topic is created if the client and `auto.create.topics.enable` allow it. The response
//! includes it if the controller is quick. Otherwise the client retries, as it always must with Kafka.

use std::sync::Arc;

use config::Config;
use engine::ids::{BrokerId, TopicId};
use engine::rt::Pace;
use lean::{SortedMap, SortedSet};
use net_broker::coordinator;
use net_core::calls::metadata::{CreateMissing, NotCreatedReason};
use net_core::conn::reply::Reply;
use net_metadata::controller::link::ControllerLink;
use replication::controller::create::NewTopic;
use replication::controller::names;
use replication::image::{Broker, Image, Partition, Topic};
use wire::error_code::ErrorCode;
use wire::list::List;
use wire::msg::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker,
    MetadataResponsePartition, MetadataResponseTopic,
};
use wire::primitives::Uuid;

use super::Cx;
use super::authz::{CLUSTER, Operation, ResourceKind};

pub async fn handle(cx: &Cx, request: MetadataRequest<'_>) -> Reply {
    // Versions 10 and 11 have a topic id field, but their response cannot hold a topic without a
    // name.
    let mut requested = request.topics.iter().flat_map(|topics| topics.iter());
    if cx.version < 12 && requested.any(|it| it.name.is_none() || !it.topic_id.is_zero()) {
        return reject(cx, &request);
    }
    let pace = &mut cx.core.rt.pace();
    // In version 0 an empty list means all topics; in later versions null does.
    let requested = match &request.topics {
        Some(topics) if cx.version > 0 || !topics.is_empty() => Some(distinct(topics, pace).await),
        _ => None,
    };
    let requested = requested.as_deref();
    let may_create = request.allow_auto_topic_creation;
    let rejected = create_missing(cx, requested.unwrap_or_default(), may_create, pace).await;
    let (leaders, elements) = survey(&cx.image(), requested, pace).await;
    cx.core.peers.probe_brokers(leaders).await;
    cx.claim(elements).await;
    let image = cx.image();
    let with_operations = request.include_topic_authorized_operations;
    let topics = select(cx, &image, requested, &rejected, with_operations, pace).await;
    let (brokers, node, version) = (brokers(cx, &image), Arc::clone(&cx.core.node), cx.version);
    let listener = cx.conn.identity.borrow().listener;
    let cluster_authorized_operations = match request.include_cluster_authorized_operations {
        true => cx.allowed_operations(ResourceKind::Cluster, CLUSTER),
        false => i32::MIN,
    };
    let throttle_time_ms = cx.throttle_ms();
    cx.reply_sized(elements, move |encoder| {
        let listener = &node.listening(listener).name;
        encoder.encode(&MetadataResponse {
            throttle_time_ms,
            brokers: brokers.iter().filter_map(|broker| address(broker, listener)).collect(),
            cluster_id: Some(&node.cluster_id),
            controller_id: node.id.0,
            topics: topics.iter().map(|topic| topic.describe(&image, version)).collect(),
            cluster_authorized_operations,
            ..MetadataResponse::default()
        })
    })
    .await
}

/// A topic's metadata is far larger than its name, so a repeated topic is listed once, as in Kafka.
async fn distinct<'a>(
    topics: &List<'a, MetadataRequestTopic<'a>>,
    pace: &mut Pace<'_>,
) -> Vec<TopicRef<'a>> {
    let (mut seen, mut distinct) = (SortedSet::new(), Vec::new());
    for topic in topics.iter().map(TopicRef::of) {
        if seen.insert(topic) {
            distinct.push(topic);
        }
        pace.visit(1).await;
    }
    distinct
}

/// The leaders of the partitions that the response will list, and its number of array elements.
async fn survey(
    image: &Image,
    requested: Option<&[TopicRef<'_>]>,
    pace: &mut Pace<'_>,
) -> (SortedSet<BrokerId>, usize) {
    let (mut leaders, mut elements) = (SortedSet::new(), requested.map_or(0, <[_]>::len));
    // The caller checks that these leaders are reachable. A single broker has no others to check.
    let has_others = image.brokers().unfenced().nth(1).is_some();
    let (mut all, mut named);
    let topics: &mut dyn Iterator<Item = Option<&Arc<Topic>>> = if let Some(requested) = requested {
        named = requested.iter().map(|it| it.find(image));
        &mut named
    } else {
        all = image.topics().by_id().map(Some);
        &mut all
    };
    for found in topics {
        pace.visit(1).await;
        let Some(topic) = found else { continue };
        elements += 1 + topic.partition_count();
        if has_others {
            for (_, partition) in topic.partitions() {
                if let Some(leader) = partition.leader {
                    leaders.insert(leader);
                }
                pace.visit(1).await;
            }
        }
    }
    (leaders, elements)
}

/// The topics of the response. Only the core can authorize them.
async fn select(
    cx: &Cx,
    image: &Image,
    requested: Option<&[TopicRef<'_>]>,
    rejected: &SortedMap<String, ErrorCode>,
    with_operations: bool,
    pace: &mut Pace<'_>,
) -> Vec<Listed> {
    let operations = |name: &str| match with_operations {
        true => cx.allowed_operations(ResourceKind::Topic, name),
        false => i32::MIN,
    };
    let mut listed = Vec::new();
    let Some(requested) = requested else {
        for topic in image.topics().iter() {
            if cx.may(Operation::Describe, ResourceKind::Topic, &topic.name) {
                listed.push(Listed::Known(Arc::clone(topic), operations(&topic.name)));
            }
            pace.visit(1).await;
        }
        return listed;
    };
    let is_allowed = |name: &str| cx.allows(Operation::Describe, ResourceKind::Topic, name);
    for topic in requested {
        listed.push(topic.listed(image, is_allowed, operations, rejected));
        pace.visit(1).await;
    }
    listed
}

/// One topic of the response, with the operations that the client may do to it.
enum Listed {
    Known(Arc<Topic>, i32),
    Failed { code: ErrorCode, name: Option<String>, id: Uuid, operations: i32 },
}

impl Listed {
    fn describe<'a>(&'a self, image: &'a Image, version: i16) -> MetadataResponseTopic<'a> {
        match self {
            Self::Known(topic, operations) => known_topic(image, topic, *operations, version),
            Self::Failed { code, name, id, operations } => MetadataResponseTopic {
                error_code: (*code).into(),
                name: name.as_deref(),
                topic_id: *id,
                topic_authorized_operations: *operations,
                ..MetadataResponseTopic::default()
            },
        }
    }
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

/// The unfenced brokers. A broker that was fenced a moment ago is still listed for clients that connected
/// before that.
fn brokers(cx: &Cx, image: &Image) -> Vec<Arc<Broker>> {
    let (now, departed) = (cx.core.rt.now(), &cx.core.broker.departed);
    image
        .brokers()
        .iter()
        .filter(|broker| departed.names(now, cx.conn.made, broker))
        .cloned()
        .collect()
}

/// A broker with its address on the listener that the client connected to.
fn address<'a>(broker: &'a Broker, listener: &str) -> Option<MetadataResponseBroker<'a>> {
    let endpoint = broker.endpoints.iter().find(|endpoint| *endpoint.name == *listener)?;
    Some(MetadataResponseBroker {
        node_id: broker.id.0,
        host: &endpoint.host,
        port: i32::from(endpoint.port),
        rack: broker.rack.as_deref(),
    })
}

/// Creates requested topics that are missing, if client and broker allow it. Returns the reason for
/// each that could not be created.
async fn create_missing(
    cx: &Cx,
    requested: &[TopicRef<'_>],
    may_create: bool,
    pace: &mut Pace<'_>,
) -> SortedMap<String, ErrorCode> {
    let (mut rejected, mut missing) = (SortedMap::new(), SortedSet::new());
    let image = cx.image();
    for topic in requested {
        if let TopicRef::Name(name) = *topic
            && image.topics().named(name).is_none()
            && cx.may(Operation::Describe, ResourceKind::Topic, name)
        {
            missing.insert(name.to_owned());
        }
        pace.visit(1).await;
    }
    let auto = may_create && cx.core.config().auto_create_topics_enable;
    let mut topics = Vec::new();
    for name in missing {
        pace.visit(1).await;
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
    let request = CreateMissing { topics, is_for_client: true, by: cx.audited_actor() };
    for (name, why) in ControllerLink::of(&cx.core.controller).create_missing(request).await {
        // The first two codes make the client retry.
        let code = match why {
            NotCreatedReason::Pending => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            NotCreatedReason::Failed(_) => ErrorCode::LEADER_NOT_AVAILABLE,
            NotCreatedReason::Rejected(failure) => failure.code,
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

    /// The topic's entry in the response. One that the client may not describe gets the same error whether it
    /// exists or not, and never reveals the name that belongs to an id.
    fn listed(
        self,
        image: &Image,
        is_allowed: impl Fn(&str) -> bool,
        operations: impl Fn(&str) -> i32,
        rejected: &SortedMap<String, ErrorCode>,
    ) -> Listed {
        let found = self.find(image);
        let (given, id) = match self {
            Self::Name(name) => (Some(name), Uuid::ZERO),
            Self::Id(id) => (None, id),
        };
        let failed = |code, operations| Listed::Failed {
            code,
            name: given.map(str::to_owned),
            id,
            operations,
        };
        let Some(name) = given.or(found.map(|topic| &*topic.name)) else {
            return failed(ErrorCode::UNKNOWN_TOPIC_ID, i32::MIN);
        };
        if !is_allowed(name) {
            return failed(ErrorCode::TOPIC_AUTHORIZATION_FAILED, i32::MIN);
        }
        match found {
            Some(topic) => Listed::Known(Arc::clone(topic), operations(name)),
            None => {
                let code = rejected.get(name).copied();
                failed(code.unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION), operations(name))
            }
        }
    }

    fn find<'i>(&self, image: &'i Image) -> Option<&'i Arc<Topic>> {
        match *self {
            Self::Id(id) => image.topics().get(TopicId(id)),
            Self::Name(name) => image.topics().named(name),
        }
    }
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
        is_internal: names::is_shown_as_internal(&topic.name),
        partitions: partitions.collect(),
        topic_authorized_operations,
    }
}
