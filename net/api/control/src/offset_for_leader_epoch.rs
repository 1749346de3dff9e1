//! OffsetForLeaderEpoch (23), v2–4: the end offset of a leader epoch. Runs on the owner cores: one
//! call per core.

use std::rc::Rc;

use engine::ids::LeaderEpoch;
use engine::partition::EpochEnd;
use net_broker::broker::leadership::{self, Access};
use net_core::calls::logs::{EpochEnds, FindEpochEnd, FindEpochEnds};
use net_core::conn::reply::Reply;
use net_core::core::Serve;
use net_core::error_codes::ToErrorCode;
use wire::error_code::ErrorCode;
use wire::msg::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    OffsetForLeaderTopicResult,
};
use wire::primitives::Uuid;

use super::scatter::Scatter;
use super::{ApiCore, Cx};
use crate::ControlApis;

pub(super) async fn handle(cx: &Cx, request: OffsetForLeaderEpochRequest<'_>) -> Reply {
    let mut found = Vec::new();
    let mut scatter = Scatter::new();
    let is_node = cx.is_node();
    let is_follower = request.replica_id >= 0;
    for topic in &request.topics {
        let id = match is_node {
            true => cx.topic_id_for_node(topic.topic),
            false => cx.topic_id(topic.topic, Uuid::ZERO, i16::MAX),
        };
        for requested in &topic.partitions {
            let slot = found.len();
            found.push(match id.and_then(|id| cx.location(id, requested.partition)) {
                Err(code) => Err(code),
                Ok((key, location)) => {
                    let known = LeaderEpoch(requested.current_leader_epoch);
                    let wanted = LeaderEpoch(requested.leader_epoch);
                    scatter.add(
                        location.core,
                        slot,
                        FindEpochEnd { key, known, requested: wanted, is_follower },
                    );
                    Ok(None)
                }
            });
        }
    }
    for (slot, outcome) in scatter.call(cx, |parts| FindEpochEnds(parts.into_vec())).await {
        found[slot] = outcome.unwrap_or_else(|error| Err(error.code()));
    }
    let mut found = found.into_iter();
    let topics = request.topics.iter().map(|topic| OffsetForLeaderTopicResult {
        topic: topic.topic,
        partitions: topic
            .partitions
            .iter()
            .map(|requested| epoch_end(requested.partition, found.next().expect("one for each")))
            .collect(),
    });
    let topics = topics.collect();
    cx.reply(&OffsetForLeaderEpochResponse { throttle_time_ms: cx.throttle_ms(), topics })
}

fn epoch_end(partition: i32, found: Result<Option<EpochEnd>, ErrorCode>) -> EpochEndOffset {
    let none = EpochEndOffset { partition, ..EpochEndOffset::default() };
    match found {
        Ok(Some(end)) => {
            EpochEndOffset { leader_epoch: end.epoch.0, end_offset: end.end.0, ..none }
        }
        Ok(None) => none,
        Err(code) => EpochEndOffset { error_code: code.into(), ..none },
    }
}

/// Runs on the core that owns the partitions.
impl Serve<ApiCore, ControlApis> for FindEpochEnds {
    fn serve(core: Rc<ApiCore>, Self(parts): Self) -> impl Future<Output = EpochEnds> + 'static {
        lean::boxed(async move {
            let find = |part: FindEpochEnd| {
                let access = Access {
                    current_epoch: part.known,
                    read_epoch: part.requested,
                    ..Access::LEADER
                };
                let partition = leadership::open(&core.broker, part.key, access)?;
                if part.is_follower && partition.check_epoch_end(part.requested).is_err() {
                    return Ok(partition.latest_epoch_end(part.requested));
                }
                let found =
                    partition.confirmed_epoch_end(part.requested).map_err(|it| it.code())?;
                Ok(found.map(|end| within_cut(&core, &part, end)))
            };
            parts.into_iter().map(find).collect()
        })
    }
}

/// Ends an epoch that a mirror has set aside at its cut. The source's older epoch goes on beyond the cut, so its end
/// would hide the truncation from a running consumer, which would skip the records that have replaced those it read.
fn within_cut(core: &ApiCore, part: &FindEpochEnd, found: EpochEnd) -> EpochEnd {
    if found.epoch >= part.requested {
        return found;
    }
    let cut = core.with_image(|image| image.mirror_cut(part.key.topic, part.key.partition));
    let cut = cut.filter(|it| it.follows_own(part.requested));
    EpochEnd { end: cut.map_or(found.end, |it| it.offset.min(found.end)), ..found }
}
