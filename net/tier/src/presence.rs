//! What a running broker shows in the cluster's [folder], and what the other brokers conclude from it.
//!
//! A mistyped folder, or a directory that is not shared, accepts changes too. So each broker writes an object
//! with its id, and changes only a store that has another broker's. The objects stay, so they also show a node
//! on an old disk that its cluster has grown since.

use std::rc::Rc;
use std::time::Duration;

use engine::ids::BrokerId;
use engine::rt::Instant;
use engine::rt::store::{Object, StoreErrorKind};
use engine::tier::{Tier, TierJobError};
use futures_util::lock::Mutex;
use replication::controller::notes::Note;

use super::delete::ATTEMPTS;
use super::folder::{self, ALIVE, Folder};
use super::{TierCore, fence};

/// The outcome of this core's last search for another broker's object, and until when it holds.
#[derive(Default)]
pub(super) struct Sharing(Mutex<Option<(Result<(), TierJobError>, Instant)>>);

/// Keeps this broker's object in the store, and `alive` recent. Runs on core 0, forever.
pub(super) async fn run(core: Rc<TierCore>, tier: Rc<Tier>) {
    let (own, period) = (&file_of(core.node.id), fence::period(&tier));
    let (mut due, mut known_ms, mut present_in) = (Instant::default(), None, None);
    while !core.is_draining() {
        core.rt.sleep(period.min(POLL)).await;
        let may_write = core.broker.uptime() > Duration::ZERO
            && core.with_image(fence::check_confirmed).is_ok();
        let Some(name) = &folder::own_name(&core).filter(|_| may_write) else { continue };
        let (folder, is_due) = (Folder { tier: &tier, name }, core.rt.now() >= due);
        // Other brokers' uploads may wait for the first one. A mount can hide it later.
        if (is_due || present_in.as_ref() != Some(name))
            && let Ok(exists) = exists(folder, own).await
            && (exists || folder.write(own, [0]).await.is_ok())
        {
            present_in = Some(name.clone());
        }
        if is_due {
            // A versioned bucket keeps each write, and that of any broker shows that the cluster runs.
            let alive_ms = last_alive_ms(folder).await;
            // A node that is held back must notice the remedy, even with nothing to upload.
            if known_ms.is_none() || alive_ms <= known_ms || core.history_failure().is_some() {
                fence::renew(&core).await;
            }
            (known_ms, due) = (alive_ms, core.rt.now() + period);
        }
    }
}

/// `None` also if the listing fails. That only costs a write, so it is neither retried nor reported.
async fn last_alive_ms(folder: Folder<'_>) -> Option<i64> {
    let listing = folder.tier.store.list(&folder.key(ALIVE), None).await.ok()?;
    listing.objects.iter().map(|it| it.modified_ms).max()
}

/// Fails if other brokers run, and this broker's store has the object of none.
pub(super) async fn check_shared(core: &TierCore) -> Result<(), TierJobError> {
    if !core.config().tier_settings().checks_store {
        return Ok(());
    }
    let (tier, mut last) = (core.tier()?, core.sharing.0.lock().await);
    if let Some((outcome, _)) = last.as_ref().filter(|(_, until)| core.rt.now() < *until) {
        return outcome.clone();
    }
    let outcome = find_other(core, &tier).await;
    let holds_for = if outcome.is_ok() { fence::period(&tier) } else { FAILURE_HOLDS };
    *last = Some((outcome.clone(), core.rt.now() + holds_for));
    outcome
}

async fn find_other(core: &TierCore, tier: &Tier) -> Result<(), TierJobError> {
    let Some(name) = &folder::own_name(core) else { return Ok(()) };
    let (folder, give_up) = (Folder { tier, name }, core.rt.now() + FIRST_WRITE_TIMEOUT);
    loop {
        let mut others: Vec<_> = core.with_image(|image| {
            let brokers = image.brokers().iter();
            let others = brokers.filter(|it| it.id != core.node.id && it.serves_tiers());
            others.map(|it| (it.fenced, it.id)).collect()
        });
        others.sort();
        // A broker that is down may never have written its object.
        let Some(&(false, running)) = others.first() else { return Ok(()) };
        for (_, id) in others.into_iter().take(OTHERS_MAX) {
            if exists(folder, &file_of(id)).await? {
                return Ok(());
            }
        }
        if core.rt.now() >= give_up || core.is_draining() {
            return Err(TierJobError::AwaitOperator(format!(
                "{} has no object of another broker, such as {}; give all brokers the same store and \
                 folder, on a shared file system if it is a directory, and let broker {running} write there",
                tier.config.place(),
                folder.key(&file_of(running))
            )));
        }
        core.rt.sleep(POLL / 4).await;
    }
}

/// Fails if this node is the only voter, and the folder has the object of a broker that its metadata never had.
///
/// No other node vouches for such a node's metadata. On a disk from before its cluster grew, it would upload other
/// records with the cluster's offsets and leader epochs, which a restore cannot distinguish. It would also delete
/// by old settings, and sweep the uploads whose ends it has missed.
pub(super) async fn check_history(core: &TierCore, folder: Folder<'_>) -> Result<(), TierJobError> {
    if !core.node.decides_alone() {
        return Ok(());
    }
    let prefix = &folder.key(BROKER);
    let is_unknown = |id: &BrokerId| {
        core.with_image(|it| it.brokers().get(*id).is_none() && !Note::Removed(*id).is_set(it))
    };
    let mut is_held_back = false;
    let visit = |Object { key, .. }: Object| {
        let id = key.strip_prefix(prefix.as_str()).and_then(|it| it.parse().ok()).map(BrokerId);
        let Some(id) = id.filter(is_unknown) else { return Ok(()) };
        let reason = format!(
            "this node neither uploads nor deletes remote segments, because its metadata lacks broker \
             {id}, which has written {key}; this node's disk may be a backup. Start that broker, or \
             delete that object if it is gone for good. If it follows another active controller, see \
             \"A controller with another history\" in the manual"
        );
        core.fence.history_failure.replace(Some(reason.clone()));
        is_held_back = true;
        Err(reason)
    };
    let listed = folder::list(folder.tier, prefix, visit).await;
    listed.map_err(if is_held_back { TierJobError::AwaitOperator } else { TierJobError::Retry })
}

async fn exists(folder: Folder<'_>, file: &str) -> Result<bool, TierJobError> {
    let key = &folder.key(file);
    match folder.tier.retry(ATTEMPTS, async |store| store.head(key).await).await {
        Ok(_) => Ok(true),
        Err(error) if error.kind.is_of_object() => Ok(error.kind != StoreErrorKind::NotFound),
        Err(error) => Err(TierJobError::from(error).context(&format!("cannot read {key}"))),
    }
}

fn file_of(broker: BrokerId) -> String {
    format!("{BROKER}{broker}")
}

const BROKER: &str = "broker-";
/// How soon a broker notices the cluster's first tiered topic.
const POLL: Duration = Duration::from_secs(1);
/// How long the other brokers then get for their objects.
const FIRST_WRITE_TIMEOUT: Duration = Duration::from_secs(3);
/// Lets the partitions that wait share one search.
const FAILURE_HOLDS: Duration = Duration::from_secs(2);
const OTHERS_MAX: usize = 8;
