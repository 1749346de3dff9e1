//! GetTelemetrySubscriptions (71), v0: which metrics a client should push, and how often (KIP-714).

use wire::msg::get_telemetry_subscriptions::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: GetTelemetrySubscriptionsRequest) -> Reply {
    cx.reply(&GetTelemetrySubscriptionsResponse::default())
}
