//! Creates the repartition and changelog topics of a streams group, with the permissions and the
//! quota of the member whose heartbeat found them missing.
//!
//! The heartbeat does not wait for the controller. Later heartbeats find the topics, or report why
//! the attempt failed.

use std::rc::Rc;

use coordinator::group::streams::{StatusCode, StreamsOutcome, summary};
use engine::ids::CoreId;
use net_core::calls::streams::{BeginTopicCreation, EndTopicCreation};
use net_core::core::Serve;
use net_core::core::audit::{Line, Outcome, Resource};
use net_core::error_codes::{ToErrorCode, audit_outcome};
use replication::controller::create::{CreateTopics, NewTopic};
use replication::controller::{ErrorKind, NEW_PARTITIONS_MAX};
use wire::record::group::streams::TopicInfo;

use crate::authz::{CLUSTER, Operation, ResourceKind};
use crate::{ApiCore, ControlApis, Cx};

/// Starts to create the outcome's missing topics, or adds to its status why the member may not.
pub(super) async fn missing_topics(
    cx: &Cx,
    (shard, core): (i32, CoreId),
    group: &str,
    outcome: &mut StreamsOutcome,
) {
    let mut topics = std::mem::take(&mut outcome.missing_topics);
    let may_all = cx.may(Operation::Create, ResourceKind::Cluster, CLUSTER);
    let is_denied = |name: &&str| {
        cx.is_reserved_topic(name)
            || !may_all && !cx.allows(Operation::Create, ResourceKind::Topic, name)
    };
    let denied: Vec<_> = topics.iter().map(|topic| topic.name.as_str()).filter(is_denied).collect();
    if !denied.is_empty() {
        let mut statuses = outcome.statuses.iter_mut();
        if let Some(status) = statuses.find(|it| it.code == StatusCode::MissingInternalTopics) {
            let denied = summary(denied.into_iter());
            status.detail += &format!("; Unauthorized to CREATE on topics {denied}.");
        }
        return;
    }
    if cx.call(core, BeginTopicCreation { shard, group: group.to_owned() }).await != Ok(true) {
        return;
    }
    // The controller limits one request. Later heartbeats create the rest.
    let mut partitions = 0_usize;
    topics.retain(|topic| {
        let with = partitions.saturating_add(usize::try_from(topic.partitions).unwrap_or(0));
        let fits = partitions == 0 || with <= NEW_PARTITIONS_MAX;
        partitions = if fits { with } else { partitions };
        fits
    });
    let in_quota = cx.may_change(partitions, 0);
    let (own, group) = (cx.duplicate(), group.to_owned());
    let creation = async move {
        let failure = match in_quota {
            Ok(()) => create(&own, topics).await,
            Err(code) => Some(code.message().trim_end_matches('.').to_owned()),
        };
        // If the call is lost, the group allows another attempt after a timeout.
        own.call(core, EndTopicCreation { shard, group, failure }).await.unwrap_or(());
    };
    cx.core.rt.spawn("internal topics of a streams group", creation).detach();
}

/// Returns why topics were not created, if any.
async fn create(cx: &Cx, topics: Vec<TopicInfo>) -> Option<String> {
    if cx.may(Operation::Create, ResourceKind::Cluster, CLUSTER) {
        topics.iter().for_each(|it| cx.note(Operation::Create, ResourceKind::Topic, &it.name));
    }
    let line = cx.audited_actor().map(|actor| {
        let resources = topics.iter().map(|it| Resource::new("topic", &it.name));
        cx.audit().begin(Line::new(actor, "AutoCreateTopics", resources.collect()))
    });
    let mut pending = match line.transpose() {
        Ok(pending) => pending,
        Err(full) => return Some(full.to_string()),
    };
    if let Some(pending) = &mut pending
        && let Err(full) = pending.record(&cx.core.rt).await
    {
        return Some(full.to_string());
    }
    let topics = topics.into_iter().map(new_topic).collect();
    let outcomes = match cx.change(CreateTopics { topics, validate_only: false }).await {
        Ok(outcomes) => outcomes,
        Err(failure) => {
            pending.into_iter().for_each(|it| it.end(audit_outcome(failure.code)));
            return Some(failure.to_string());
        }
    };
    if let Some(pending) = &mut pending {
        let resources = outcomes.iter().map(|it| {
            let error = it.result.as_ref().err();
            let outcome = error.map_or(Outcome::Ok, |error| audit_outcome(error.code()));
            Resource::new("topic", &it.name).ended(outcome)
        });
        pending.line().resources = resources.collect();
    }
    let failed = outcomes.iter().filter_map(|outcome| {
        let error = outcome.result.as_ref().err()?;
        let why = error.message.as_deref().unwrap_or(error.code().message());
        (error.kind != ErrorKind::TopicAlreadyExists).then(|| format!("{} ({why})", outcome.name))
    });
    let failed: Vec<_> = failed.collect();
    (!failed.is_empty()).then(|| summary(failed.iter().map(String::as_str)))
}

fn new_topic(topic: TopicInfo) -> NewTopic {
    NewTopic {
        name: topic.name,
        partitions: topic.partitions,
        replication_factor: if topic.replication_factor == 0 {
            -1
        } else {
            topic.replication_factor
        },
        configs: topic.topic_configs.into_iter().map(|it| (it.key, Some(it.value))).collect(),
        ..NewTopic::default()
    }
}

impl Serve<ApiCore, ControlApis> for BeginTopicCreation {
    fn serve(
        core: Rc<ApiCore>,
        Self { shard, group }: Self,
    ) -> impl Future<Output = bool> + 'static {
        lean::boxed(async move {
            let host = core.coordinator.groups.host(shard);
            host.is_ok_and(|host| host.with(|shard, now| shard.begin_streams_creation(now, &group)))
        })
    }
}

impl Serve<ApiCore, ControlApis> for EndTopicCreation {
    fn serve(
        core: Rc<ApiCore>,
        Self { shard, group, failure }: Self,
    ) -> impl Future<Output = ()> + 'static {
        lean::boxed(async move {
            if let Ok(host) = core.coordinator.groups.host(shard) {
                host.with(|shard, now| shard.streams_creation_ended(now, &group, failure));
            }
        })
    }
}
