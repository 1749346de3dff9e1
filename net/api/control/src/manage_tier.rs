//! ManageTier (21003), v0, Odradek's own: checks the object store, writes a backup or restores a cluster,
//! for `odradek tier`, and lists, undeletes or purges deleted topics. The job runs on core 0.

use engine::ids::CoreId;
use net_core::calls::Failure;
use net_core::calls::tier::{ManageTier, TierManaged};
use net_core::conn::read::Frame;
use net_core::conn::reply::Reply;
use wire::error_code::ErrorCode;
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse, action};

use super::Cx;
use super::authz::{CLUSTER, Operation, ResourceKind};

pub(super) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    let request: ManageTierRequest = match cx.decode(&frame).await {
        Ok(request) => request,
        Err(error) => return Reply::Close(error),
    };
    let mut response = match manage(cx, request).await {
        Ok(report) => *report,
        Err(failure) => ManageTierResponse {
            error_code: failure.code.into(),
            error_message: Some(failure.to_string()),
            is_done: true,
            ..ManageTierResponse::default()
        },
    };
    response.deleted.retain(|it| cx.may(Operation::Describe, ResourceKind::Topic, &it.name));
    let listed = response.deleted.len() + response.kept.len();
    cx.claim(response.topics.len() + response.findings.len() + listed).await;
    response.throttle_time_ms = cx.throttle_ms();
    cx.reply(&response)
}

fn may_undelete(cx: &Cx, request: &ManageTierRequest) -> bool {
    let old = request.topic.as_deref().unwrap_or_default();
    let new = request.new_name.as_deref().unwrap_or(old);
    cx.allows(Operation::Read, ResourceKind::Topic, old)
        && !cx.is_reserved_topic(new)
        && (cx.may(Operation::Create, ResourceKind::Cluster, CLUSTER)
            || cx.allows(Operation::Create, ResourceKind::Topic, new))
}

async fn manage(cx: &Cx, request: ManageTierRequest) -> TierManaged {
    // The jobs name all topics and groups, and a restore creates ACLs.
    if !matches!(request.action, action::DESCRIBE | action::LIST_DELETED)
        && !(action::is_part(request.action)
            && cx.may(Operation::ClusterAction, ResourceKind::Cluster, CLUSTER))
        && !cx.allows(Operation::Alter, ResourceKind::Cluster, CLUSTER)
    {
        let text = "this command needs ALTER on the cluster";
        return Err(Failure::new(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, text));
    }
    if request.action == action::UNDELETE && !may_undelete(cx, &request) {
        let text = "an undelete needs READ on the deleted topic's name, and CREATE on the new one";
        return Err(Failure::new(ErrorCode::TOPIC_AUTHORIZATION_FAILED, text));
    }
    let call = ManageTier(Box::new(request), cx.audited_actor());
    cx.call(CoreId(0), call).await.map_err(|error| Failure::from_error(&error))?
}
