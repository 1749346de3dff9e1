//! Whether this cluster may change the store. Of a cluster and its restored copy, at most one may.
//!
//! The copy waits until the operator confirms it. The original learns of the copy by a marker in its
//! [folder], for which it needs no conditional write:
//!
//! ```text
//! a broker:    writes `alive` ─ finds no `restored` ─ may upload and delete for two periods
//! a restore:   writes `restored` ─ finds `alive` older than three periods ─ goes on
//! ```
//!
//! Each side writes before it reads, so at least one notices the other.
//!
//! A node that has elected itself on an old disk is a copy too, and is [held back](presence::check_history).

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use engine::buf::Slice;
use engine::ids::CoreId;
use engine::rt::Instant;
use engine::rt::store::{Store, StoreError, StoreErrorKind};
use engine::tier::{Tier, TierJobError};
use futures_util::future::join;
use futures_util::lock::Mutex;
use net_core::calls::tier::{CheckFence, FenceChecked};
use net_core::core::deadlines::millis;
use net_core::core::{Layer, Serve};
use replication::controller::restore::Restore;
use replication::image::Image;
use wire::record::backup::phase;

use super::delete::ATTEMPTS;
use super::folder::{self, ALIVE, Folder, PROBE, RESTORED};
use super::{TierCore, presence};

/// What this core knows of restores from its store.
#[derive(Default)]
pub(crate) struct Fence {
    /// Until when the last look for the marker allows changes.
    open_until: Cell<Instant>,
    /// On core 0: when the last look ended, if it found the marker or failed, and that reason.
    closed: RefCell<Option<(Instant, TierJobError)>>,
    is_marked: Cell<bool>,
    /// On core 0: whether this node's history has passed its check. Only a restart can bring another disk.
    has_checked_history: Cell<bool>,
    /// On core 0: the reason, while that check finds a broker that the metadata lacks.
    pub(super) history_failure: RefCell<Option<String>>,
    looking: Mutex<()>,
    /// Ends the name of the object with which this core tries a write.
    probe: Cell<u64>,
}

impl TierCore {
    /// Fails with the reason unless objects may be written and deleted now.
    pub(crate) async fn check_fence(self: &Rc<Self>) -> Result<(), TierJobError> {
        self.check_restores().await?;
        Box::pin(presence::check_shared(self)).await?;
        // That may have taken longer than a restore waits.
        self.check_restores().await
    }

    /// On core 0: why this node is held back, if its disk may be an old backup.
    pub fn history_failure(&self) -> Option<String> {
        self.fence.history_failure.borrow().clone()
    }

    /// Fails if a restore holds this cluster back: one from the store, or one of this node's disk.
    pub(super) async fn check_restores(self: &Rc<Self>) -> Result<(), TierJobError> {
        self.with_image(check_confirmed)?;
        if self.rt.now() >= self.fence.open_until.get() {
            let checked = self.call(CoreId(0), CheckFence).await;
            self.fence.open_until.set(checked.map_err(|error| error.to_string())??);
        }
        Ok(())
    }

    /// Writes or deletes a manifest, which decides whether a restore includes the segment. The fence is
    /// checked before each attempt, because retries can take longer than a restore waits.
    pub(super) async fn change_manifest(
        self: &Rc<Self>,
        request: impl AsyncFnMut(&Store) -> Result<(), StoreError>,
    ) -> Result<(), TierJobError> {
        self.check_restores().await?;
        let (tier, fenced) = (self.tier()?, Cell::new(None));
        let is_open =
            async || self.check_restores().await.map_err(|why| fenced.set(Some(why))).is_ok();
        let changed = tier.retry_while(ATTEMPTS, is_open, request).await;
        changed.map_err(|error| fenced.take().unwrap_or_else(|| error.into()))
    }

    /// Fails if the store rejects a small write. The caller has checked the fence.
    pub(super) async fn try_write(&self, tier: &Tier) -> Result<(), TierJobError> {
        let Some(name) = &folder::own_name(self) else { return Ok(()) };
        let key = &Folder { tier, name }.key(&format!("{PROBE}{:x}", self.fence.probe.get()));
        let body = vec![Slice::from_vec(vec![0])];
        let Err(error) = tier.retry(1, async |store| store.put(key, body.clone()).await).await
        else {
            // A probe object that stays does no harm, and the next attempt replaces it.
            drop(tier.store.delete(key).await);
            return Ok(());
        };
        if error.kind == StoreErrorKind::Other {
            // A versioned bucket may limit how often one key is written. After other failures the write may
            // still land, so a new key each time would leave many objects.
            self.fence.probe.set(self.rt.random_u64());
        }
        Err(TierJobError::from(error).context(&format!("cannot write {key}")))
    }
}

/// Fails in a restored cluster, until the operator has confirmed it.
pub(super) fn check_confirmed(image: &Image) -> Result<(), TierJobError> {
    let reason = match Restore::of(image) {
        Some(restore) if restore.phase == phase::RUNNING => {
            "its restore is not finished; if `odradek tier restore` has ended, repeat it"
        }
        Some(restore) if restore.is_drill => "it is a drill of a restore",
        Some(restore) if restore.phase == phase::DONE => {
            "its restore is not confirmed; check the data, and run `odradek tier confirm`"
        }
        _ => return Ok(()),
    };
    let effect = "this cluster neither uploads nor deletes remote segments";
    Err(TierJobError::AwaitOperator(format!("{effect}, because {reason}")))
}

/// A running cluster writes `alive` at least once in two of these periods.
pub(super) fn period(tier: &Tier) -> Duration {
    millis(tier.config.backup_interval_ms).clamp(PERIOD_MIN, PERIOD_MAX)
}

/// Returns whether the store has accepted the sign of life.
async fn write_alive(folder: Folder<'_>) -> bool {
    let (tier, key) = (folder.tier, &folder.key(ALIVE));
    let body = vec![Slice::from_vec(period(tier).as_millis().to_string().into_bytes())];
    let put = tier.retry(ATTEMPTS, async |store| match store.put(key, body.clone()).await {
        // A versioned bucket may limit how often one key is written.
        Err(error) if error.kind == StoreErrorKind::Other => {
            store.put(&format!("{key}-{}", tier.rt.wall_ms() / DAY_MS), body.clone()).await
        }
        written => written,
    });
    put.await.is_ok()
}

/// How old `alive` must be before its cluster counts as stopped. Stores give times in whole seconds.
pub(super) fn silence(period: Duration) -> Duration {
    period.min(PERIOD_MAX) * 3 + Duration::from_secs(1)
}

impl Serve<TierCore> for CheckFence {
    fn serve(core: Rc<TierCore>, _: Self) -> impl Future<Output = FenceChecked> + 'static {
        lean::boxed(async move {
            let _turn = core.fence.looking.lock().await;
            let (now, closed) = (core.rt.now(), core.fence.closed.borrow().clone());
            match closed {
                Some((at, reason)) if now.since(at) < SHARED_FOR => Err(reason),
                _ if now < core.fence.open_until.get() => Ok(core.fence.open_until.get()),
                _ => look(&core).await,
            }
        })
    }
}

/// Looks for the marker. The caller holds the lock.
async fn look(core: &TierCore) -> FenceChecked {
    let (tier, fence, began) = (&core.tier()?, &core.fence, core.rt.now());
    let name =
        &folder::own_name(core).ok_or_else(|| "the cluster has no tiered topic yet".to_owned())?;
    let folder = Folder { tier, name };
    let mut open_until = began + period(tier) * 2;
    let is_rejected = async { !fence.is_marked.get() && !write_alive(folder).await };
    let (is_rejected, history) = join(is_rejected, check_history_once(core, folder)).await;
    if is_rejected {
        // A full store rejects this, but deletions must go on to make room. A restore then takes this
        // cluster for stopped and does not wait, so its marker has to be noticed at once.
        open_until = core.rt.now() + SHARED_FOR;
    }
    let reason = match (folder.text(RESTORED).await.map_err(TierJobError::Retry), history) {
        (Ok(None), Ok(())) => {
            if fence.is_marked.replace(false) {
                logging::info!("the marker of the restore is gone; uploads and deletions go on");
                return Box::pin(look(core)).await;
            }
            fence.closed.take();
            fence.open_until.set(open_until);
            return Ok(open_until);
        }
        (Ok(Some(successor)), _) => {
            let reason = marked(&successor);
            fence.open_until.set(began);
            if !fence.is_marked.replace(true) {
                logging::error!("{reason}");
            }
            TierJobError::AwaitOperator(reason)
        }
        // The last look still holds.
        (Err(reason), _) if core.rt.now() < fence.open_until.get() => return Err(reason),
        (Err(reason), _) | (Ok(None), Err(reason)) => reason,
    };
    fence.closed.replace(Some((core.rt.now(), reason.clone())));
    Err(reason)
}

async fn check_history_once(core: &TierCore, folder: Folder<'_>) -> Result<(), TierJobError> {
    if !core.fence.has_checked_history.get() && core.config().tier_settings().checks_store {
        Box::pin(presence::check_history(core, folder)).await?;
        core.fence.has_checked_history.set(true);
    }
    core.fence.history_failure.take();
    Ok(())
}

/// What the operator is told in a cluster whose folder has the marker.
pub(super) fn marked(successor: &str) -> String {
    format!(
        "this cluster neither uploads nor deletes remote segments, because cluster {successor} was \
         restored from them; move the clients there, or stop it and run `odradek tier resume` here"
    )
}

/// Shows that the cluster runs, even while it has nothing to upload. Call it on core 0.
pub(super) async fn renew(core: &TierCore) {
    let _turn = core.fence.looking.lock().await;
    // The tasks that need the store are told of a failure when they check.
    drop(look(core).await);
}

const DAY_MS: i64 = 86_400_000;
const PERIOD_MIN: Duration = Duration::from_millis(500);
const PERIOD_MAX: Duration = Duration::from_secs(20);
/// Lets the partitions that wait share one look.
const SHARED_FOR: Duration = Duration::from_millis(500);
