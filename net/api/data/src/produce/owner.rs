//! Appends the batches of a Produce request, on the core that owns their partitions.

use std::rc::Rc;
use std::time::Duration;

use engine::batch::validate::Origin;
use engine::error::{AppendError, MirrorRole};
use engine::ids::CoreId;
use engine::partition::{Acks, Allowance, AppendOptions, AppendedRecords, Partition, TxnCheckId};
use futures_util::future::{join_all, poll_immediate};
use net_broker::broker::{leadership, mirrored};
use net_core::calls::produce::{ProduceCall, ProducePart, ProduceRejection, ProducedParts};
use net_core::calls::{Failure, Parts};
use net_core::core::{Core, Serve};
use net_core::error_codes::ToErrorCode;
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;

use super::{commit, in_txn};
use crate::ApiCore;

/// One partition of a request. Each step changes it in place.
pub(super) enum Part {
    /// The batches have yet to be appended, on this core.
    Routed(CoreId, ProducePart),
    /// The batches are appended, but may not be committed yet.
    Appended(AppendedRecords, Rc<Partition>),
    Done(Outcome),
}

pub(super) type Outcome = Result<AppendedRecords, ProduceRejection>;

impl Part {
    pub(super) fn rejected(code: ErrorCode) -> Self {
        Failure::bare(code).into()
    }

    pub(super) fn outcome(&self) -> &Outcome {
        let Self::Done(outcome) = self else { unreachable!("every part was served") };
        outcome
    }
}

impl From<Failure> for Part {
    fn from(failure: Failure) -> Self {
        Self::Done(Err(failure.into()))
    }
}

impl Serve<ApiCore> for ProduceCall {
    async fn serve(core: Rc<ApiCore>, call: Self) -> ProducedParts {
        let Self { acks, timeout, parts, txn, frame } = call;
        let mut parts: Parts<Part> = match txn {
            None => parts.into_iter().map(|part| Part::Routed(core.id(), part)).collect(),
            Some(txn) => Box::pin(in_txn::append_all(&core, &txn, parts, acks)).await,
        };
        serve(&core, &mut parts, acks, timeout, frame).await;
        let outcome = |part| match part {
            Part::Done(outcome) => outcome,
            _ => unreachable!("every part was served"),
        };
        parts.into_iter().map(outcome).collect()
    }
}

/// Appends the parts that are not appended yet, and for acks=all waits for the high watermark. `frame`
/// stands for the memory of the records, and is dropped before that wait.
pub(super) async fn serve(
    core: &ApiCore,
    parts: &mut [Part],
    acks: Acks,
    timeout: Duration,
    frame: impl Sized,
) {
    let options = options(acks, None);
    if let Err(allowance) = append_all_now(core, parts, options) {
        // Once one append has to wait, the following ones start after it, in order.
        Box::pin(append_in_order(core, parts, options, allowance)).await;
    }
    drop(frame);
    if acks == Acks::All {
        return commit::wait(core, parts, timeout).await;
    }
    let now = core.rt.coarse_now();
    for part in parts {
        if let Part::Appended(appended, partition) = part {
            partition.note_clients(now);
            *part = Part::Done(Ok(*appended));
        }
    }
}

/// Appends up to the first part that would have to wait. In that case it returns the rest of the request's
/// allowance.
#[inline]
fn append_all_now(
    core: &ApiCore,
    parts: &mut [Part],
    options: AppendOptions,
) -> Result<(), Rc<Allowance>> {
    let allowance = Allowance::default();
    match parts.iter_mut().all(|part| append_now(core, part, options, &allowance)) {
        true => Ok(()),
        false => Err(Rc::new(allowance)),
    }
}

/// Starts every append before it first waits, so that a later request overtakes none. `join_all` alone may
/// stop halfway, when appends wake the task at once.
async fn append_in_order(
    core: &ApiCore,
    parts: &mut [Part],
    options: AppendOptions,
    allowance: Rc<Allowance>,
) {
    let mut waiting = Vec::new();
    for part in parts.iter_mut().filter(|part| matches!(part, Part::Routed(..))) {
        let mut append = Box::pin(append(core, part, options, &allowance));
        if poll_immediate(&mut append).await.is_none() {
            waiting.push(append);
        }
    }
    join_all(waiting).await;
}

/// Appends without waiting. Returns false if the append would have to wait.
pub(super) fn append_now(
    core: &ApiCore,
    part: &mut Part,
    options: AppendOptions,
    allowance: &Allowance,
) -> bool {
    let Part::Routed(_, routed) = part else { return true };
    *part = match appendable(core, routed.key, options.acks) {
        Err(failure) => failure.into(),
        Ok(partition) => match partition.append_now_within(&routed.records, options, allowance) {
            Some(appended) => begun(core, partition, appended),
            None => return false,
        },
    };
    true
}

pub(super) async fn append(
    core: &ApiCore,
    part: &mut Part,
    options: AppendOptions,
    allowance: &Rc<Allowance>,
) {
    let Part::Routed(_, routed) = part else { return };
    *part = match appendable(core, routed.key, options.acks) {
        Err(failure) => failure.into(),
        Ok(partition) => {
            let (records, allowance) = (routed.records.clone(), Rc::clone(allowance));
            let appended = partition.append_unless_stalled(records, options, allowance).await;
            begun(core, partition, appended)
        }
    };
}

/// As [`writable`], but rejects a batch whose commit a handover of the leadership would interrupt.
fn appendable(core: &ApiCore, key: PartitionKey, acks: Acks) -> Result<Rc<Partition>, Failure> {
    let partition = writable(core, key)?;
    if core.broker.is_handing_over() && acks == Acks::All && core.broker.isr.has_successor(key) {
        // Appends resume here if the handover fails.
        partition.note_rejection(&AppendError::NotLeader);
        return Err(Failure::bare(ErrorCode::NOT_LEADER_OR_FOLLOWER));
    }
    Ok(partition)
}

pub(super) fn writable(core: &ApiCore, key: PartitionKey) -> Result<Rc<Partition>, Failure> {
    let partition = core.partitions.open(key).map_err(|error| Failure::from_error(&error))?;
    leadership::check_not_cut_off(&core.broker, key).map_err(Failure::bare)?;
    Ok(partition)
}

/// The response of a leader whose mirror has this `role`.
#[cold]
pub(super) fn read_only(core: &Core, partition: &Partition, role: MirrorRole) -> Failure {
    Failure::new(role.code(), mirrored::rejection(&core.image(), partition, role))
}

pub(super) fn options(acks: Acks, txn_check: Option<TxnCheckId>) -> AppendOptions {
    AppendOptions { acks, origin: Origin::Client, txn_check, ..AppendOptions::default() }
}

fn begun(
    core: &Core,
    partition: Rc<Partition>,
    appended: Result<AppendedRecords, AppendError>,
) -> Part {
    match appended {
        Ok(appended) => Part::Appended(appended, partition),
        Err(error) => Part::Done(Err(rejection(core, &partition, &error))),
    }
}

#[cold]
fn rejection(core: &Core, partition: &Partition, error: &AppendError) -> ProduceRejection {
    let records = match error {
        AppendError::Batch(error) => {
            error.record_errors(partition.topic(), partition.partition().0)
        }
        _ => Vec::new(),
    };
    if error.code() == ErrorCode::INVALID_TIMESTAMP
        && let Some(first) = records.first()
        && let Some(suppressed) = core.log_limits.timestamps.pass(core.rt.now())
    {
        logging::warn!(
            partition = &*partition.name(),
            suppressed,
            "rejected produced records: {}; compare the producer's clock with this broker's, and see \
             the topic's message.timestamp.before.max.ms and message.timestamp.after.max.ms",
            first.message
        );
    }
    if let AppendError::Log(error) = error
        && !error.is_interruption()
        && let Some(suppressed) = core.log_limits.storage.pass(core.rt.now())
    {
        logging::error!(
            suppressed,
            "failed to append produced records to a partition's log: {error}"
        );
    }
    let failure = match error {
        AppendError::NotLeader => Failure::bare(error.code()),
        AppendError::Mirrored(role) => read_only(core, partition, *role),
        AppendError::Batch(invalid) => {
            let text = invalid.describe(partition.topic(), partition.partition().0);
            Failure::new(error.code(), text)
        }
        _ => Failure::from_error(error),
    };
    ProduceRejection { failure, records }
}
