//! PushTelemetry (72), v0: a client's metrics, as OpenTelemetry's `MetricsData` (KIP-714).

use wire::msg::push_telemetry::{PushTelemetryRequest, PushTelemetryResponse};

use super::Cx;
use crate::conn::reply::Reply;

// SKELETON: replace.
#[allow(clippy::unused_async)]
pub(super) async fn handle(cx: &Cx, _: PushTelemetryRequest<'_>) -> Reply {
    cx.reply(&PushTelemetryResponse::default())
}
