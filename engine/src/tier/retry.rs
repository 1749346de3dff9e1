//! Retries of requests to the object store, and whether the store works.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;

use super::Tier;
use crate::rt::Instant;
use crate::rt::store::{Store, StoreError, StoreErrorKind};

/// What this core's last requests showed.
#[derive(Default)]
pub(super) struct Health {
    failure: RefCell<Option<(Instant, StoreError)>>,
    logged_at: Cell<Option<Instant>>,
    /// Whether the last log line reported a failure.
    is_reported: Cell<bool>,
    backup_failure: RefCell<Option<String>>,
}

impl Tier {
    /// Runs `op` until it succeeds, fails in a way that is not transient, or has had `attempts`.
    pub async fn retry<T>(
        &self,
        attempts: u32,
        op: impl AsyncFnMut(&Store) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        self.retry_while(attempts, async || true, op).await
    }

    /// Like [`Tier::retry`], but also gives up if `is_allowed` returns false just before a retry.
    pub async fn retry_while<T>(
        &self,
        attempts: u32,
        is_allowed: impl AsyncFn() -> bool,
        mut op: impl AsyncFnMut(&Store) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let (mut left, mut backoff, first_began) = (attempts, BACKOFF_MIN, self.rt.now());
        loop {
            let began = self.rt.now();
            let outcome = op(&self.store).await;
            self.metrics.store_attempts.inc();
            self.metrics.store_time.record(self.rt.now().since(began));
            // The fault of one object is a problem of its partition, and shows that the store responds.
            let failure = outcome.as_ref().err().filter(|error| !error.kind.is_of_object());
            self.metrics.store_errors.add(failure.is_some().into());
            left = left.saturating_sub(1);
            if left == 0 || failure.is_none_or(|error| error.kind != StoreErrorKind::Transient) {
                self.note_outcome(failure);
                return outcome;
            }
            // With a store that hangs, the attempts take minutes.
            if self.rt.now().since(first_began) >= REPORTED_AFTER {
                self.note_outcome(failure);
            }
            // The jitter keeps the partitions from returning to a throttling store all at once.
            let share = u32::try_from(500 + self.rt.random_u64() % 501).unwrap_or(1_000);
            self.rt.sleep(backoff * share / 1_000).await;
            backoff = BACKOFF_MAX.min(backoff * 2);
            if !is_allowed().await {
                self.note_outcome(failure);
                return outcome;
            }
        }
    }

    /// Why the store does not work for this core now.
    #[must_use]
    pub fn store_failure(&self) -> Option<StoreError> {
        let mut failure = self.health.failure.borrow_mut();
        // If nothing needs the store any more, no success would ever end the failure.
        failure.take_if(|(at, _)| self.rt.now().since(*at) > FAILURE_LASTS);
        self.metrics.store_failing.set(failure.is_some().into());
        failure.as_ref().map(|(_, error)| error.clone())
    }

    /// Why the backup of the cluster's metadata is not up to date, if this core writes it.
    #[must_use]
    pub fn backup_failure(&self) -> Option<String> {
        self.health.backup_failure.borrow().clone()
    }

    /// Sets [`Tier::backup_failure`].
    pub fn set_backup_failure(&self, reason: Option<String>) {
        self.metrics.backup_failing.set(reason.is_some().into());
        self.health.backup_failure.replace(reason);
    }

    /// Reads from the store until it responds, so that a wrong setting is logged before a topic needs it.
    pub fn try_store(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let key = format!("{}odradek/probe", self.config.prefix);
            loop {
                match self.retry(3, async |store| store.get(&key, 0..1).await).await {
                    Err(error) if error.kind != StoreErrorKind::NotFound => {}
                    _ => return tracing::info!("tiered storage uses {}", self.config.place()),
                }
                self.rt.sleep(PROBE_PAUSE).await;
            }
        })
    }

    fn note_outcome(&self, failure: Option<&StoreError>) {
        // Reads succeed in a read-only store too, so they do not end the denial of a write.
        if failure.is_none()
            && self.store.denies_writes()
            && self.store_failure().is_some_and(|it| it.kind == StoreErrorKind::Denied)
        {
            return;
        }
        let (health, now, store) = (&self.health, self.rt.now(), &self.config.store);
        health.failure.replace(failure.map(|error| (now, error.clone())));
        self.metrics.store_failing.set(failure.is_some().into());
        let may_log = health.logged_at.get().is_none_or(|at| now.since(at) >= LOG_PAUSE);
        match failure {
            Some(error) if may_log => {
                health.logged_at.set(Some(now));
                health.is_reported.set(true);
                tracing::warn!(
                    "tiered storage cannot use {store}: {error}. Requests are retried; until then \
                     segments stay on disk, and remote records may be unreadable"
                );
            }
            None if health.is_reported.take() => tracing::info!("{store} responds again"),
            _ => {}
        }
    }
}

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
const REPORTED_AFTER: Duration = Duration::from_secs(10);
const PROBE_PAUSE: Duration = Duration::from_secs(10);
const LOG_PAUSE: Duration = Duration::from_secs(60);
/// Longer than any task pauses between two of its requests to a failing store.
const FAILURE_LASTS: Duration = Duration::from_secs(120);

#[cfg(test)]
mod tests {
    use config::tier::{StoreConfig, TierConfig};

    use super::*;
    use crate::rt::sim::{SimOptions, World};

    #[test]
    fn only_transient_failures_are_retried_and_the_last_outcome_counts() {
        let world = World::new(1, SimOptions::default());
        let (rt, bucket) = (world.client_rt(), world.bucket());
        let config = TierConfig::with_store(StoreConfig::Directory("/tier".into()), "");
        let tier = Tier::new(rt.clone(), rt.simulated_store().expect("simulated"), config);
        for (outage, requests) in
            [(Some(StoreErrorKind::Transient), 4), (None, 5), (Some(StoreErrorKind::Denied), 6)]
        {
            bucket.set(|options| options.outage = outage);
            let own = tier.clone();
            let head = async move { own.retry(4, async |store| store.head("a").await).await };
            let error = world.block_on(Duration::from_secs(60), head).expect("it ends").err();
            assert_eq!(error.map(|it| it.kind), outage.or(Some(StoreErrorKind::NotFound)));
            assert_eq!(bucket.requests("head"), requests);
            assert_eq!(tier.store_failure().map(|it| it.kind), outage);
        }
        world.run_for(FAILURE_LASTS * 2);
        assert_eq!((tier.store_failure(), tier.metrics.store_errors.get()), (None, 5));
    }

    #[test]
    fn a_denied_write_is_reported_until_a_write_succeeds() {
        let world = World::new(1, SimOptions::default());
        let (rt, bucket) = (world.client_rt(), world.bucket());
        let config = TierConfig::with_store(StoreConfig::Directory("/tier".into()), "");
        let tier = Tier::new(rt.clone(), rt.simulated_store().expect("simulated"), config);
        let denied = Some(StoreErrorKind::Denied);
        for (is_write, outage, reported) in
            [(true, denied, denied), (false, None, denied), (true, None, None)]
        {
            bucket.set(|options| options.outage = outage);
            let own = tier.clone();
            let request = async move |store: &Store| match is_write {
                true => store.put("a", Vec::new()).await,
                false => store.head("a").await.map(drop),
            };
            let sent = async move { drop(own.retry(1, request).await) };
            world.block_on(Duration::from_secs(60), sent).expect("it ends");
            assert_eq!(tier.store_failure().map(|it| it.kind), reported);
        }
    }

    #[test]
    fn no_retry_is_sent_once_it_is_not_allowed() {
        let world = World::new(1, SimOptions::default());
        let (rt, bucket) = (world.client_rt(), world.bucket());
        let config = TierConfig::with_store(StoreConfig::Directory("/tier".into()), "");
        let tier = Tier::new(rt.clone(), rt.simulated_store().expect("simulated"), config);
        bucket.set(|options| options.outage = Some(StoreErrorKind::Transient));
        let delete = async move {
            let is_allowed = async || bucket.requests("delete") < 2;
            tier.retry_while(9, is_allowed, async |store| store.delete("a").await).await
        };
        assert!(world.block_on(Duration::from_secs(60), delete).expect("it ends").is_err());
        assert_eq!(world.bucket().requests("delete"), 2);
    }

    #[test]
    fn a_long_failure_is_reported_before_the_last_attempt() {
        let world = World::new(1, SimOptions::default());
        let rt = world.client_rt();
        let config = TierConfig::with_store(StoreConfig::Directory("/tier".into()), "");
        let tier = Tier::new(rt.clone(), rt.simulated_store().expect("simulated"), config);
        world.bucket().set(|options| options.outage = Some(StoreErrorKind::Transient));
        let own = tier.clone();
        let head = async move { own.retry(100, async |store| store.head("a").await).await };
        rt.spawn("head", async move { drop(head.await) }).detach();
        world.run_for(REPORTED_AFTER / 2);
        assert_eq!(tier.store_failure(), None);
        world.run_for(REPORTED_AFTER + BACKOFF_MAX);
        assert!(tier.store_failure().is_some() && world.bucket().requests("head") < 100);
    }
}
