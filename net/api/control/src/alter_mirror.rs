//! AlterMirror (21007), v0, Odradek's own: an operator creates a mirror, or changes its state. The controller
//! decides.

use net_core::calls::Failure;
use net_core::calls::metadata::AlterMirror;
use net_core::calls::quorum::GetQuorumLeader;
use net_core::conn::read::Frame;
use net_core::conn::reply::Reply;
use net_metadata::controller::link::CONTROLLER;
use replication::features::SERVES_MIRRORS;
use wire::error_code::ErrorCode;
use wire::msg::alter_mirror::{AlterMirrorRequest, AlterMirrorResponse};

use super::{Cx, forward};

pub(super) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    let request: AlterMirrorRequest = match cx.decode(&frame).await {
        Ok(request) => request,
        Err(error) => return Reply::Close(error),
    };
    let outcome = match check_controller(cx).await {
        Ok(()) => match forward::to_controller(cx, &frame).await {
            Some(reply) => return reply,
            None => cx.decide(AlterMirror(Box::new(request))).await,
        },
        Err(failure) => Err(failure),
    };
    cx.claim(outcome.as_ref().map_or(0, Vec::len)).await;
    cx.reply(&AlterMirrorResponse {
        throttle_time_ms: cx.throttle_ms(),
        error_code: Failure::code_of(outcome.as_ref().err()),
        error_message: Failure::message_of(outcome.as_ref().err()).map(str::to_owned),
        topics: outcome.unwrap_or_default(),
    })
}

/// A controller that does not know the request would only close the connection.
async fn check_controller(cx: &Cx) -> Result<(), Failure> {
    let Ok(Some(id)) = cx.call(CONTROLLER, GetQuorumLeader).await else { return Ok(()) };
    let image = cx.core.image();
    let lacks =
        image.controllers().get(id).is_some_and(|it| !it.features.contains_key(SERVES_MIRRORS));
    if !lacks || id == cx.core.node.id {
        return Ok(());
    }
    let text = format!(
        "The active controller, node {id}, is Apache Kafka, which has no mirrors. \
         Upgrade it, or stop it so that another controller takes over."
    );
    Err(Failure::new(ErrorCode::POLICY_VIOLATION, text))
}
