//! ManageTier (21003), v0, Odradek's own: checks the object store, writes a backup or restores a cluster,
//! for `odradek tier`. The job runs on core 0.

use engine::ids::CoreId;
use wire::error_code::ErrorCode;
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse, action};

use super::Cx;
use super::authz::{CLUSTER, Operation, ResourceKind};
use crate::calls::Failure;
use crate::calls::tier::{ManageTier, TierManaged};
use crate::conn::read::Frame;
use crate::conn::reply::Reply;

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
    cx.claim(response.topics.len() + response.findings.len()).await;
    response.throttle_time_ms = cx.throttle_ms();
    cx.reply(&response)
}

async fn manage(cx: &Cx, request: ManageTierRequest) -> TierManaged {
    // The jobs name all topics and groups, and a restore creates ACLs.
    if request.action != action::DESCRIBE
        && !cx.allows(Operation::Alter, ResourceKind::Cluster, CLUSTER)
    {
        return Err(Failure::bare(ErrorCode::CLUSTER_AUTHORIZATION_FAILED));
    }
    let call = ManageTier(Box::new(request));
    cx.call(CoreId(0), call).await.map_err(|error| Failure::from_error(&error))?
}
