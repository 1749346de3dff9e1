//! The parts of an undelete that each broker does for its own replicas and groups.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use engine::batch::BatchOptions;
use engine::batch::control::EndTxnMarker;
use engine::buf::Slice;
use engine::ids::{BrokerId, LeaderEpoch, PartitionId, TopicId};
use engine::partition::{AppendOptions, Origin, Partition};
use futures_util::future::{Either, select};
use net_broker::broker::kept;
use net_broker::broker::leadership::{self, Access};
use net_broker::coordinator::CONSUMER_OFFSETS;
use net_core::calls::Failure;
use net_core::calls::tier::{ListReaders, SettleOffsets, SettleUndeleted, TierManaged};
use net_core::core::{Layer, Serve};
use replication::controller::restore::Undelete;
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse, TierFinding, action};

use crate::TierCore;
use crate::report::Report;

/// This broker's own part needs no connection: a single node may be unable to reach its advertised address.
pub(crate) async fn call_part(
    core: &Rc<TierCore>,
    broker: BrokerId,
    request: &ManageTierRequest,
) -> Result<ManageTierResponse, Failure> {
    if broker == core.node.id {
        return serve_part(core, request).await;
    }
    core.send(broker, request).await?.read().map_err(Failure::network)
}

pub(crate) async fn serve_part(
    core: &Rc<TierCore>,
    request: &ManageTierRequest,
) -> Result<ManageTierResponse, Failure> {
    if request.action == action::LIST_KEPT {
        return Ok(kept::list(&core.broker, &request.source).await);
    }
    // This broker's metadata may be behind, so the error is one that the sender retries.
    let unknown = || Failure::bare(ErrorCode::NOT_LEADER_OR_FOLLOWER);
    let (image, partition) = (core.image(), request.partition);
    let heir = request.source.parse().ok().map(TopicId);
    let heir = heir.filter(|id| Undelete::of(&image, *id).is_some()).ok_or_else(unknown);
    let locate = |topic| {
        let key = PartitionKey { topic, partition: PartitionId(partition) };
        Ok::<_, Failure>((core.partitions.location(key).ok_or_else(unknown)?.core, key))
    };
    let coordinator = || locate(image.topics().named(CONSUMER_OFFSETS).ok_or_else(unknown)?.id);
    let done = match request.action {
        action::LIST_READERS => {
            core.call(coordinator()?.0, ListReaders(partition, request.topic.clone())).await
        }
        action::SETTLE_OFFSETS => {
            core.call(coordinator()?.0, SettleOffsets(partition, heir?)).await
        }
        _ => {
            let (owner, key) = locate(heir?)?;
            core.call(owner, SettleUndeleted(key, request.leader_epoch)).await
        }
    };
    done.map_err(|error| Failure::from_error(&error))?.map(|it| *it)
}

impl Serve<TierCore> for ListReaders {
    fn serve(
        core: Rc<TierCore>,
        Self(shard, topic): Self,
    ) -> impl Future<Output = TierManaged> + 'static {
        lean::boxed(async move {
            let host =
                core.coordinator.groups.host(shard).map_err(|it| Failure::bare(it.into()))?;
            let found = |kind: &str, id: &str| TierFinding {
                kind: kind.to_owned(),
                is_problem: false,
                message: id.to_owned(),
            };
            let findings = host.with(|it, _| match &topic {
                Some(topic) => it.readers(topic).map(|id| found("", id)).collect(),
                None => it
                    .states()
                    .filter(|it| it.1 == "share")
                    .map(|(id, _, state)| found(state, id))
                    .collect(),
            });
            Ok(Box::new(ManageTierResponse { is_done: true, findings, ..Default::default() }))
        })
    }
}

impl Serve<TierCore> for SettleOffsets {
    fn serve(
        core: Rc<TierCore>,
        Self(shard, heir): Self,
    ) -> impl Future<Output = TierManaged> + 'static {
        lean::boxed(async move {
            core.coordinator
                .move_offsets(shard, heir)
                .await
                .map_err(|it| Failure::bare(it.into()))?;
            Ok(Box::new(ManageTierResponse { is_done: true, ..Default::default() }))
        })
    }
}

/// The response has the count `end`, where the old records end, and a finding for each transaction. It has those also
/// with an error code, because a repetition may not find the transactions any more.
impl Serve<TierCore> for SettleUndeleted {
    fn serve(
        core: Rc<TierCore>,
        Self(key, epoch): Self,
    ) -> impl Future<Output = TierManaged> + 'static {
        lean::boxed(async move {
            let log = leadership::open(&core.broker, key, Access::LEADER).map_err(Failure::bare)?;
            let old = log.latest_epoch_end(LeaderEpoch(epoch));
            let (end, report) =
                (old.map_or(log.offsets().log_end, |it| it.end).0, Report::default());
            report.count("end", end);
            let error_code =
                Failure::code_of(abort_before(&core, &log, end, &report).await.err().as_ref());
            report.finish(String::new());
            Ok(Box::new(ManageTierResponse { error_code, ..report.response() }))
        })
    }
}

/// A coordinator writes no marker to a deleted topic, and does not remember what it has decided. Without a marker,
/// `read_committed` consumers would wait for ever.
async fn abort_before(
    core: &TierCore,
    log: &Rc<Partition>,
    end: i64,
    report: &Report,
) -> Result<(), Failure> {
    for it in log.producers() {
        // Producers may have begun other transactions since the topic is back.
        let Some(first) = it.current_txn_first.filter(|first| first.0 < end) else { continue };
        let (producer_id, producer_epoch) = (it.producer_id, it.producer_epoch);
        let (coordinator_epoch, timestamp) = (it.coordinator_epoch.max(0), core.rt.wall_ms());
        let marker = EndTxnMarker { commit: false, coordinator_epoch, timestamp }
            .to_batch(BatchOptions { producer_id, producer_epoch, ..BatchOptions::default() });
        let options = AppendOptions { origin: Origin::Coordinator, ..AppendOptions::default() };
        let text = format!(
            "{}: the transaction of producer {producer_id} from offset {first} on was open at the deletion, and \
             is aborted. If it was committed afterwards, only read_uncommitted consumers get its records here",
            log.name()
        );
        // After a crash, nothing else would tell of it.
        logging::warn!("{text}");
        let appended = log.append_as_leader(Slice::from_vec(marker), options).await;
        let appended = appended.map_err(|error| Failure::from_error(&error))?;
        report.problem("aborted_transaction", text);
        match select(pin!(log.acked(appended.end())), core.rt.sleep(COMMIT_TIMEOUT)).await {
            Either::Left((acked, _)) => acked.map_err(|error| Failure::from_error(&error))?,
            Either::Right(_) => return Err(Failure::bare(ErrorCode::REQUEST_TIMED_OUT)),
        }
    }
    // Consumers see the old records, and the markers of an earlier attempt, only once enough replicas have them.
    let offsets = log.offsets();
    match offsets.last_stable.0 >= end {
        true => Ok(()),
        false => Err(Failure::bare(ErrorCode::NOT_ENOUGH_REPLICAS)),
    }
}

const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
