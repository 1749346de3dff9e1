//! ShareFetch (78), v1–2: acknowledges records of a share group, and acquires more.
//!
//! ```text
//! session ── one call to each owner core: acknowledge, acquire, wait for the commit ── response
//!               │ no records                                    ▲
//!               └─ wait in the share partitions' queues ── call the core that has some
//! ```
//!
//! A client over its byte quota waits as if there were no records, so that it can always acknowledge in time.

mod poll;
mod response;

use std::pin::pin;
use std::time::Duration;

use coordinator::share_partition::AcquireLimits;
use futures_util::future::select;
use lean::SortedSet;
use net_broker::share;
use net_core::calls::Failure;
use net_core::calls::share_partitions::{ShareLimits, ShareSession, ShareStep};
use net_core::conn::read::Frame;
use net_core::conn::reply::Reply;
use net_core::core::deadlines::millis;
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;
use wire::msg::share_fetch::ShareFetchRequest;

use super::Cx;
use super::authz::{Operation, ResourceKind};
use super::share_plan::{Plan, key_of};
use super::share_sessions::{self as sessions, CLOSES, OPENS};

/// A request without its buffer.
struct Fetch {
    session: ShareSession,
    plan: Plan,
    limits: ShareLimits,
    max_wait: Duration,
    closes: bool,
    /// The authorizer's generation in which the request was authorized.
    authorized: u64,
}

pub(crate) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    let (prepared, max_wait) = match cx.decode::<ShareFetchRequest<'_>>(&frame).await {
        Ok(request) => (prepare(cx, &request), max_wait(&request)),
        Err(error) => return Reply::Close(error),
    };
    drop(frame);
    let mut fetch = match prepared {
        Ok(fetch) => fetch,
        Err(failure) => {
            if failure.code == ErrorCode::SHARE_SESSION_LIMIT_REACHED {
                // Clients try again at once.
                select(pin!(cx.hurried()), cx.core.rt.sleep(max_wait)).await;
            }
            return response::rejection(cx, &failure);
        }
    };
    let pinned = fetch.poll(cx).await;
    let has_records = fetch.plan.slots.values().any(|it| !it.outcome.acquired.is_empty());
    // The rights may have ended while the acquisition was being stored.
    let is_withheld = has_records && !fetch.may_read(cx);
    let Fetch { mut session, mut plan, closes, .. } = fetch;
    let lock_timeout_ms = sessions::lock_timeout_ms(cx, &mut session);
    if !closes {
        // Only the end of the share session takes the acquired records back, and the response then has none.
        let unsent = plan.slots.iter_mut();
        let unsent = unsent.map(|(key, slot)| (*key, std::mem::take(&mut slot.outcome.acquired)));
        if is_withheld {
            Box::pin(share::end_session(&cx.core.share, session, unsent.collect())).await;
            return response::rejection(cx, &Failure::bare(ErrorCode::SHARE_SESSION_NOT_FOUND));
        }
        sessions::put_back(cx, session, unsent).await;
    }
    response::build(cx, &mut plan, lock_timeout_ms, pinned)
}

fn prepare(cx: &Cx, request: &ShareFetchRequest<'_>) -> Result<Fetch, Failure> {
    let who = sessions::identify(cx, request.group_id, request.member_id)?;
    let limits = limits(request)?;
    let (epoch, mut plan, mut has_batches) = (request.share_session_epoch, Plan::default(), false);
    for topic in &request.topics {
        for partition in &topic.partitions {
            has_batches |= !partition.acknowledgement_batches.is_empty();
            let batches = partition.acknowledgement_batches.iter();
            let batches = batches.map(|it| (it.first_offset, it.last_offset, it.acknowledge_types));
            plan.name(
                key_of(topic.topic_id, partition.partition_index),
                batches,
                request.is_renew_ack,
            );
        }
    }
    let mut session = match epoch {
        OPENS if has_batches => {
            return Err(invalid("a request that opens a share session cannot acknowledge records"));
        }
        OPENS => sessions::open(cx, who)?,
        _ => sessions::resume(cx, who, epoch)?,
    };
    let mut forgotten = SortedSet::new();
    for topic in &request.forgotten_topics_data {
        forgotten.extend(topic.partitions.iter().map(|index| key_of(topic.topic_id, index)));
    }
    if epoch == OPENS {
        forgotten.extend(session.partitions.iter().filter(|key| !plan.slots.contains_key(key)));
    }
    if epoch == CLOSES {
        plan.close(&session);
    } else {
        update(cx, &mut session, &mut plan, &forgotten);
        if !request.is_renew_ack {
            plan.then(session.partitions.iter().copied(), &ShareStep::Acquire);
        }
    }
    plan.authorize(cx);
    let (closes, authorized) = (epoch == CLOSES, cx.core.authorizer.generation());
    Ok(Fetch { session, plan, limits, max_wait: max_wait(request), closes, authorized })
}

impl Fetch {
    /// Whether the client may still get records of the group and of its topics.
    fn may_read(&self, cx: &Cx) -> bool {
        cx.may_still_read(self.authorized, || {
            let fetched = self.plan.slots.iter().filter(|(_, slot)| slot.fetches());
            cx.may(Operation::Read, ResourceKind::Group, &self.session.member.group)
                && cx.may_read_all(&mut fetched.map(|(key, _)| key.topic))
        })
    }
}

/// Adds the request's partitions to the session, and removes the forgotten ones.
fn update(
    cx: &Cx,
    session: &mut ShareSession,
    plan: &mut Plan,
    forgotten: &SortedSet<PartitionKey>,
) {
    let is_here = |key: &PartitionKey| cx.core.partitions.location(*key).is_some();
    let mut absent = None;
    for (key, slot) in &mut plan.slots {
        if session.partitions.contains(key) {
            continue;
        }
        if !is_here(key) {
            // This broker's metadata may lag, so the session keeps such partitions, up to a limit. Any
            // further one gets its error only once.
            let count = || session.partitions.iter().filter(|key| !is_here(key)).count();
            let absent = absent.get_or_insert_with(count);
            if *absent >= ABSENT_MAX {
                slot.step = ShareStep::Acquire;
                continue;
            }
            *absent += 1;
        }
        session.partitions.insert(*key);
        session.forgotten.remove(key);
    }
    if !forgotten.is_empty() {
        let left = forgotten.iter().copied().filter(|key| session.partitions.remove(key));
        let left: Vec<_> = left.collect();
        session.forgotten.extend(&left);
        session.forgotten.retain(is_here);
        plan.then(left, &ShareStep::Forget);
    }
}

fn limits(request: &ShareFetchRequest<'_>) -> Result<ShareLimits, Failure> {
    let ShareFetchRequest { max_wait_ms, min_bytes, max_bytes, max_records, .. } = *request;
    if request.is_renew_ack && [max_wait_ms, min_bytes, max_bytes, max_records] != [0; 4] {
        return Err(invalid(
            "with IsRenewAck, MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0",
        ));
    }
    let is_strict = match request.share_acquire_mode {
        0 => false,
        1 => true,
        _ => {
            return Err(invalid(
                "ShareAcquireMode must be 0 (batch_optimized) or 1 (record_limit)",
            ));
        }
    };
    let (records, batch_size) = (i64::from(max_records.max(0)), i64::from(request.batch_size));
    let size = |bytes: i32| usize::try_from(bytes).unwrap_or(0);
    let acquire = AcquireLimits { records, is_strict, batch_size };
    Ok(ShareLimits { acquire, min_bytes: size(min_bytes), max_bytes: size(max_bytes) })
}

fn max_wait(request: &ShareFetchRequest<'_>) -> Duration {
    millis(i64::from(request.max_wait_ms)).min(MAX_WAIT)
}

fn invalid(text: &'static str) -> Failure {
    Failure::new(ErrorCode::INVALID_REQUEST, text)
}

/// The partitions in a session of which this broker has no replica.
const ABSENT_MAX: usize = 1_000;
/// The limit on a long poll, as for Fetch.
const MAX_WAIT: Duration = Duration::from_mins(5);
