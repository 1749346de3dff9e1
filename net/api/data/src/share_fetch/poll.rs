//! The long poll of a share fetch.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use engine::ids::CoreId;
use engine::rt::Instant;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use lean::SortedMap;
use net_core::calls::share_partitions::{ShareLimits, ShareWait};
use net_core::conn::budget::{PRESSED_BYTES, Ticket};
use net_core::conn::memory::OWN_RESPONSE_BYTES;
use net_core::mesh::held::HELD;
use wire::error_code::ErrorCode;

use super::Fetch;
use crate::Cx;
use crate::share_plan::Slot;

/// Why a wait for records has ended.
enum Woken {
    /// This core may have some.
    ByCore(CoreId),
    /// A partition is moving or had an error, so all cores are called again.
    ToRetry,
    /// The long poll is over.
    AtEnd,
}

impl Fetch {
    /// Applies the acknowledgements, and acquires records as soon as there are some. Returns the reservation
    /// for the cache memory that they pin.
    pub(super) async fn poll(&mut self, cx: &Cx) -> Option<Ticket> {
        let deadline = cx.core.rt.now() + self.max_wait;
        let may_wait = self.limits.acquire.records > 0 && self.limits.min_bytes > 0;
        if may_wait && std::mem::take(&mut self.session.turn.has_passed_over) {
            // Each core applies `min_bytes` alone, so a few records would wait as long as another core has a backlog.
            self.limits.min_bytes = 1;
        }
        let mut only = None;
        loop {
            // Records that cannot be sent are not acquired, but the acknowledgements still count.
            let may_read = self.may_read(cx);
            let is_over = !may_wait || !may_read || cx.core.rt.now() >= deadline || cx.is_hurried();
            if is_over {
                self.limits.min_bytes = 0;
            }
            let allowed = cx.share_bytes_max(&mut self.session.withheld_until);
            let pinned = self.round(cx, only, allowed.ok().filter(|_| may_read)).await;
            if is_over || self.is_done() {
                return pinned;
            }
            drop(pinned);
            if !cx.begin_long_poll(deadline) {
                return None;
            }
            if let Err(late) = allowed {
                // The queues would wake this fetch at once.
                let until = deadline.min(cx.core.rt.now() + late);
                select(pin!(cx.hurried()), cx.core.rt.sleep_until(until)).await;
                only = None;
                continue;
            }
            let withheld: usize = self.slots().map(|slot| slot.outcome.withheld_bytes).sum();
            if withheld > 0 {
                match self.limits.min_bytes.saturating_sub(withheld) {
                    0 => self.limits.min_bytes = 0,
                    missing => {
                        cx.core.rt.yield_now().await;
                        // However the wait ends, the next round is needed: it takes the withheld records.
                        self.wait(cx, deadline, Some(missing)).await;
                    }
                }
                only = None;
                continue;
            }
            if only.is_some() {
                // Calls to this core need not yield, and aborted records can take many.
                cx.core.rt.yield_now().await;
            }
            only = match self.wait(cx, deadline, None).await {
                Woken::ByCore(core) => Some(core),
                Woken::ToRetry => None,
                Woken::AtEnd => return None,
            };
        }
    }

    /// Calls the owner cores once. Without `allowed` bytes it acquires nothing.
    async fn round(
        &mut self,
        cx: &Cx,
        only: Option<CoreId>,
        allowed: Option<usize>,
    ) -> Option<Ticket> {
        let wants = self.limits.acquire.records > 0 && self.slots().any(Slot::fetches);
        let pinned = match allowed.filter(|_| wants) {
            Some(allowed) => self.reserve(cx, allowed).await,
            None => None,
        };
        let limits = match &pinned {
            Some(pinned) => ShareLimits { max_bytes: pinned.bytes(), ..self.limits },
            None => ShareLimits::default(),
        };
        let first = self.session.turn.first;
        let next = self.plan.send(cx, &self.session.member, (limits, first), only).await;
        self.session.turn.first = next.or(first);
        let bytes = self.slots().flat_map(|slot| &slot.outcome.slices).map(|it| it.len()).sum();
        if bytes > 0 {
            self.session.response_bytes = bytes;
            self.session.withheld_until = None;
            let has_passed_over = self.slots().any(|slot| slot.outcome.withheld_bytes > 0);
            self.session.turn.has_passed_over = has_passed_over;
        }
        pinned
    }

    /// Reserves cache memory for the response; `None` if the request cannot wait for it. The reservation lasts
    /// through the commit, so it follows the session's responses instead of the client's generous limit.
    async fn reserve(&self, cx: &Cx, allowed: usize) -> Option<Ticket> {
        let (budget, holder) = (&cx.core.conns.memory.pinned, cx.conn.watch.holdings());
        let most = self.limits.max_bytes.min(budget.by_connection()).min(allowed);
        let most = most.min(cx.core.node.config.fetch_max_bytes as usize);
        let bytes = most.min(PRESSED_BYTES.max(2 * self.session.response_bytes));
        if let Some(ticket) = budget.try_acquire(bytes, holder) {
            return Some(ticket);
        }
        if !cx.may_await_consumers() {
            return None;
        }
        let line = pin!(budget.acquire(bytes.min(PRESSED_BYTES), OWN_RESPONSE_BYTES, holder));
        match select(pin!(cx.lost()), line).await {
            Either::Left(_) => None,
            Either::Right((ticket, _)) => Some(ticket),
        }
    }

    fn slots(&self) -> impl Iterator<Item = &Slot> {
        self.plan.slots.values()
    }

    /// Whether there are records, or an error on which the client can act. Other errors wait for the
    /// deadline, because the client would only repeat its request.
    fn is_done(&self) -> bool {
        let is_urgent = |slot: &Slot| {
            let code = slot.outcome.fetch_error.as_ref().map(|it| it.code);
            !slot.outcome.acquired.is_empty()
                || slot.outcome.acknowledge_error.is_some()
                || code == Some(ErrorCode::NOT_LEADER_OR_FOLLOWER)
        };
        self.slots().any(is_urgent) || !self.slots().any(Slot::fetches)
    }

    /// Waits for records, or until the bytes that are `missing` for `min_bytes` may have arrived.
    async fn wait(&self, cx: &Cx, deadline: Instant, missing: Option<usize>) -> Woken {
        // The sum cannot grow by `missing` unless one partition grows by its equal part.
        let part = missing.map(|it| it.div_ceil(self.plan.slots.len()));
        let mut by_core: SortedMap<CoreId, Vec<_>> = SortedMap::new();
        let mut until = deadline;
        for (key, slot) in self.plan.slots.iter().filter(|(_, slot)| slot.fetches()) {
            match cx.core.partitions.location(*key).filter(|_| slot.outcome.fetch_error.is_none()) {
                // The call waits for the move.
                Some(location) if location.core == HELD => return Woken::ToRetry,
                Some(location) => {
                    let bytes = part.map_or(0, |part| slot.outcome.withheld_bytes + part);
                    by_core.entry(location.core).or_default().push((*key, bytes));
                }
                None => until = deadline.min(cx.core.rt.now() + ERROR_INTERVAL),
            }
        }
        let waits = by_core.into_iter().map(|(core, keys)| {
            let wait = ShareWait { group: Arc::clone(&self.session.member.group), keys };
            cx.call(core, wait).map(move |_| core)
        });
        let mut waits: FuturesUnordered<_> = waits.collect();
        let woken = async {
            match waits.next().await {
                Some(core) => core,
                None => std::future::pending().await,
            }
        };
        let (hurried, woken) = (pin!(cx.hurried()), pin!(woken));
        let over = select(hurried, cx.core.rt.sleep_until(until));
        match select(over, woken).await {
            Either::Left((Either::Right(_), _)) if until < deadline => Woken::ToRetry,
            Either::Left(_) => Woken::AtEnd,
            Either::Right((core, _)) => Woken::ByCore(core),
        }
    }
}

/// How often a fetch tries a partition again that has an error.
const ERROR_INTERVAL: Duration = Duration::from_millis(250);
