//! CreateTopics (19), v2–7: creates each topic completely or not at all. The controller decides.
//!
//! The response is sent once every core knows the topics. From v5 on it contains the effective
//! configs, unless the client may not describe them.

use config::DescribedConfig;
use engine::ids::{BrokerId, PartitionId};
use net_core::calls::connections::Origin;
use net_core::conn::reply::Reply;
use net_core::error_codes::ToErrorCode;
use replication::controller::create::{CreateTopics, CreatedTopic, NewTopic, TopicOutcome};
use wire::error_code::ErrorCode;
use wire::msg::create_topics::{
    CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, CreateTopicsRequest,
    CreateTopicsResponse,
};

use super::Cx;
use super::authz::{CLUSTER, Operation, ResourceKind};

pub(super) async fn handle(cx: &Cx, request: CreateTopicsRequest<'_>) -> Reply {
    let may_all = cx.may(Operation::Create, ResourceKind::Cluster, CLUSTER) || is_from_broker(cx);
    let allowed = |topic: &CreatableTopic<'_>| {
        if cx.is_reserved_topic(topic.name) {
            return false;
        }
        // A broker's schema registry looks for its topic with a dry run.
        if may_all && !(request.validate_only && is_from_broker(cx)) {
            cx.note(Operation::Create, ResourceKind::Topic, topic.name);
        }
        may_all || cx.allows(Operation::Create, ResourceKind::Topic, topic.name)
    };
    let (requested, denied): (Vec<_>, Vec<_>) = request.topics.iter().partition(allowed);
    let in_quota =
        |topic: &CreatableTopic<'_>| request.validate_only || is_in_quota(cx, topic).is_ok();
    let (requested, early): (Vec<_>, Vec<_>) = requested.into_iter().partition(in_quota);
    let change = CreateTopics {
        topics: requested.iter().map(new_topic).collect(),
        validate_only: request.validate_only,
    };
    let outcomes = cx.change(change).await;
    let mut results = Vec::new();
    let mut configs = Vec::new();
    match &outcomes {
        Ok(outcomes) => {
            for outcome in outcomes.iter().filter(|it| it.result.is_ok() && !request.validate_only)
            {
                super::audit::topic(cx, "created", &outcome.name);
            }
            let config = cx.core.config();
            let created = |outcome: &TopicOutcome| match &outcome.result {
                Ok(created) => config.describe_topic(&created.configs),
                Err(_) => Vec::new(),
            };
            configs.extend(outcomes.iter().map(created));
            results.extend(outcomes.iter().zip(&configs).map(|(outcome, described)| {
                match &outcome.result {
                    Ok(created) => success(cx, &outcome.name, created, described),
                    Err(error) => failure(&outcome.name, error.code(), error.message.as_deref()),
                }
            }));
        }
        Err(failed) => {
            let message = failed.message.as_deref();
            results.extend(requested.iter().map(|topic| failure(topic.name, failed.code, message)));
        }
    }
    let exceeded = ErrorCode::THROTTLING_QUOTA_EXCEEDED;
    results.extend(early.iter().map(|topic| failure(topic.name, exceeded, None)));
    let denial = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    results.extend(denied.iter().map(|topic| failure(topic.name, denial, None)));
    cx.reply(&CreateTopicsResponse { throttle_time_ms: cx.throttle_ms(), topics: results.into() })
}

/// Whether a broker sent the request under its own principal, to create an internal topic or auto-create a
/// topic. CLUSTER_ACTION is enough for that. This grants nothing new: with CLUSTER_ACTION, a broker can
/// already send the controller an Envelope in the name of any principal.
fn is_from_broker(cx: &Cx) -> bool {
    let is_direct = cx.conn.identity.borrow().origin == Origin::Direct;
    cx.conn.for_controllers && is_direct && cx.is_node()
}

/// Charges the topic's partitions to the client's `controller_mutation_rate`, unless the topic
/// already exists.
fn is_in_quota(cx: &Cx, topic: &CreatableTopic<'_>) -> Result<(), ErrorCode> {
    if cx.core.with_image(|image| image.topics().named(topic.name).is_some()) {
        return Ok(());
    }
    let partitions = match (topic.assignments.len(), usize::try_from(topic.num_partitions)) {
        (0, Ok(partitions)) => partitions,
        (0, Err(_)) => cx.core.config().num_partitions as usize,
        (assigned, _) => assigned,
    };
    cx.may_change(partitions, 6)
}

fn new_topic(topic: &CreatableTopic<'_>) -> NewTopic {
    let assignments = topic.assignments.iter().map(|assigned| {
        let brokers = assigned.broker_ids.iter().map(BrokerId).collect();
        (PartitionId(assigned.partition_index), brokers)
    });
    let configs = topic
        .configs
        .iter()
        .map(|config| (config.name.to_owned(), config.value.map(str::to_owned)));
    NewTopic {
        name: topic.name.to_owned(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.collect(),
        configs: configs.collect(),
        internal: false,
    }
}

fn success<'a>(
    cx: &Cx,
    name: &'a str,
    created: &CreatedTopic,
    described: &'a [DescribedConfig],
) -> CreatableTopicResult<'a> {
    let result = CreatableTopicResult {
        name,
        topic_id: created.id.0,
        error_code: ErrorCode::NONE.into(),
        error_message: None,
        ..CreatableTopicResult::default()
    };
    if !cx.may(Operation::DescribeConfigs, ResourceKind::Topic, name) {
        let withheld = ErrorCode::TOPIC_AUTHORIZATION_FAILED.into();
        return CreatableTopicResult { topic_config_error_code: withheld, configs: None, ..result };
    }
    let configs = described.iter().map(|config| CreatableTopicConfigs {
        name: &config.name,
        value: config.value.as_deref(),
        read_only: config.read_only,
        config_source: config.source.id(),
        is_sensitive: config.sensitive,
    });
    CreatableTopicResult {
        num_partitions: created.partitions,
        replication_factor: created.replication_factor,
        configs: Some(configs.collect()),
        ..result
    }
}

fn failure<'a>(
    name: &'a str,
    code: ErrorCode,
    message: Option<&'a str>,
) -> CreatableTopicResult<'a> {
    CreatableTopicResult {
        name,
        error_code: code.into(),
        error_message: message.or(Some(code.message())),
        configs: None,
        ..CreatableTopicResult::default()
    }
}
