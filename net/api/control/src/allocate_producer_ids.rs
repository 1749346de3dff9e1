//! AllocateProducerIds (67), v0: a broker requests a block of producer ids from the active controller.
//! In a tagged field, a broker reports the highest schema id instead.

use engine::ids::BrokerId;
use net_core::calls::Failure;
use net_core::calls::metadata::{AllocateProducerIds, NoteSchemaId};
use net_core::conn::read::Frame;
use net_core::conn::reply::Reply;
use wire::error_code::ErrorCode;
use wire::msg::allocate_producer_ids::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

use super::Cx;

pub(super) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    let request: AllocateProducerIdsRequest = match cx.decode(&frame).await {
        Ok(request) => request,
        Err(error) => return Reply::Close(error),
    };
    let (broker, epoch) = (BrokerId(request.broker_id), request.broker_epoch);
    let throttle_time_ms = cx.throttle_ms();
    if request.highest_schema_id > 0 {
        let failure = cx.change(NoteSchemaId(request.highest_schema_id)).await.err();
        return cx.reply(&AllocateProducerIdsResponse {
            throttle_time_ms,
            error_code: Failure::code_of(failure.as_ref()),
            ..AllocateProducerIdsResponse::default()
        });
    }
    match cx.decide(AllocateProducerIds { broker, epoch }).await {
        Ok(block) => cx.reply(&AllocateProducerIdsResponse {
            throttle_time_ms,
            error_code: ErrorCode::NONE.into(),
            producer_id_start: block.first.0,
            producer_id_len: block.len,
        }),
        Err(failure) => cx.reply(&AllocateProducerIdsResponse {
            throttle_time_ms,
            error_code: failure.code.into(),
            ..AllocateProducerIdsResponse::default()
        }),
    }
}
