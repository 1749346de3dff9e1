//! Client quotas on this broker: which quota applies to a client, and how much of it is used.
//!
//! Usage is charged to an [`Account`] as the time that it takes at the quota's rate. A client may
//! run up a debt of a few seconds, set by `quota.window.num` and `quota.window.size.seconds`.
//! Beyond that it is throttled for as long as in Kafka. Debt that the throttle does not cover
//! remains.
//!
//! Accounts are node-wide, because several cores may serve connections of one user. A connection
//! caches its own ([`Limits`]) until the quotas or its client id change.

use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use engine::rt::Instant;
use lean::SortedMap;
use replication::image::{Image, QuotaEntity, Quotas as Set};

/// The quotas of users and clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quota {
    /// Bytes of Produce requests.
    Produce,
    /// Bytes of records in Fetch responses.
    Fetch,
    /// Request handling time, in percent of a core.
    Time,
    /// Partitions that are created and deleted.
    Mutations,
}

impl Quota {
    /// All quotas, in declaration order.
    const ALL: [Self; 4] = [Self::Produce, Self::Fetch, Self::Time, Self::Mutations];

    /// The quota's configuration key.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::Time => "request_percentage",
            Self::Mutations => "controller_mutation_rate",
        }
    }
}

/// What one core knows of quotas.
#[derive(Debug, Default)]
pub struct Quotas {
    is_on: Cell<bool>,
    /// Incremented whenever the quotas change.
    generation: Cell<u64>,
    /// The usage of the request that is running right now, if quotas are set.
    pub turn: Cell<RequestUsage>,
    /// The number of throttled connections that are waiting to be closed.
    pub held: Cell<usize>,
}

/// What one request has used so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestUsage {
    /// Time that the request used before its current poll.
    pub spent: Duration,
    /// When the current poll began; `None` if the client has no request time quota.
    pub since: Option<Instant>,
    /// The throttle time that the request has incurred so far.
    pub owed: Duration,
    /// The throttle time that was sent to the client.
    pub reported: Option<Duration>,
}

impl Quotas {
    /// Whether any quota is set. If none is, all quota accounting is skipped.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.get()
    }

    /// Invalidates cached limits if the new image has different quotas.
    pub fn published(&self, old: &Image, new: &Image) {
        if !std::ptr::eq(old.quotas(), new.quotas()) {
            self.is_on.set(new.quotas().iter().next().is_some());
            self.generation.set(self.generation.get() + 1);
        }
    }
}

/// The usage of one quota by one user or client.
#[derive(Debug, Default)]
pub struct Account {
    /// When the debt will be paid off, in nanoseconds of the node's clock.
    even_at: AtomicU64,
}

impl Account {
    /// The current debt.
    pub fn owed(&self, now: Instant) -> Duration {
        Instant::from_nanos(self.even_at.load(Ordering::Relaxed)).since(now)
    }

    /// Adds `cost` to the debt, and returns the new debt.
    pub fn charge(&self, now: Instant, cost: Duration) -> Duration {
        let charged = |even_at| (Instant::from_nanos(even_at).max(now) + cost).as_nanos();
        let (store, load) = (Ordering::Relaxed, Ordering::Relaxed);
        let before = self.even_at.try_update(store, load, |at| Some(charged(at)));
        Instant::from_nanos(charged(before.unwrap_or_default())).since(now)
    }
}

/// One quota's rate, and the account that it is charged to.
#[derive(Clone, Debug)]
pub struct Limit {
    /// The rate, in bytes, percent or partitions per second.
    pub per_second: f64,
    pub account: Arc<Account>,
}

impl Limit {
    /// The time that `amount` takes at this rate.
    pub fn cost(&self, amount: f64) -> Duration {
        // The cast saturates.
        Duration::from_nanos((amount * 1e9 / self.per_second) as u64).min(COST_MAX)
    }
}

/// The accounts of a node.
#[derive(Debug, Default)]
pub struct Accounts {
    /// The accounts by quota and client. The lock is held only briefly.
    accounts: Mutex<SortedMap<Holder, Arc<Account>>>,
}

/// The key of an account. It includes the rate, so a changed quota starts a new account.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Holder {
    key: &'static str,
    /// The rate, as the bits of an `f64`.
    per_second: u64,
    /// The user and the client id, where the quota distinguishes by them.
    names: [Option<Box<str>>; 2],
}

impl Accounts {
    fn of(
        &self,
        now: Instant,
        per_second: f64,
        key: &'static str,
        names: [Option<&str>; 2],
    ) -> Limit {
        // Truncate names, because clients can choose any length.
        let short = |name: &str| name[..name.floor_char_boundary(NAME_LEN_KEPT)].into();
        let names = names.map(|name| name.map(short));
        let holder = Holder { key, per_second: per_second.to_bits(), names };
        let mut accounts = self.accounts.lock().unwrap_or_else(PoisonError::into_inner);
        if accounts.len() >= ACCOUNTS_KEPT && !accounts.contains_key(&holder) {
            // Evict unused accounts without debt: a new one is equivalent.
            accounts.retain(|_, it| Arc::strong_count(it) > 1 || !it.owed(now).is_zero());
        }
        let account = match accounts.len() < ACCOUNTS_MAX {
            true => Arc::clone(accounts.entry(holder).or_default()),
            false => accounts.get(&holder).cloned().unwrap_or_default(),
        };
        Limit { per_second, account }
    }

    /// The replication throttle of this broker's leader or follower side, shared by all replicas.
    pub fn of_replicas(&self, now: Instant, per_second: f64, side: &'static str) -> Limit {
        self.of(now, per_second, side, [None, None])
    }

    /// The rate at which this broker copies for a mirror.
    pub fn of_mirror(&self, now: Instant, per_second: f64, mirror: &str) -> Limit {
        self.of(now, per_second, "mirror", [Some(mirror), None])
    }

    /// The `connection_creation_rate` quota of an IP address.
    pub(crate) fn of_address(&self, now: Instant, set: &Set, ip: IpAddr) -> Option<Limit> {
        let ip = ip.to_canonical();
        let name = ip.to_string();
        let own = [("ip", Some(Some(name.as_str())))];
        let levels = [entity(own), entity([("ip", Some(None))])];
        let limit = levels.iter().find_map(|level| limit_of(set, level, CONNECTIONS))?;
        Some(self.of(now, limit, CONNECTIONS, [Some(&name), None]))
    }
}

/// The limits that apply to one client, by [`Quota`].
#[derive(Debug)]
pub struct Limits {
    generation: u64,
    client_id: Rc<str>,
    of: [Option<Limit>; 4],
}

impl Limits {
    /// Looks up the limits for a user and client id.
    pub fn find(
        quotas: &Quotas,
        accounts: &Accounts,
        now: Instant,
        set: &Set,
        (user, client_id): (&str, &Rc<str>),
    ) -> Self {
        let levels = levels(user, client_id);
        let entities = levels.map(|[user, client]| entity([("user", user), ("client-id", client)]));
        let of = Quota::ALL.map(|quota| {
            let found = entities.iter().zip(levels);
            let mut found =
                found.filter_map(|(it, level)| Some((limit_of(set, it, quota.key())?, level)));
            let (limit, [by_user, by_client]) = found.next()?;
            // A default quota applies to each user or client separately.
            let names = [by_user.map(|_| user), by_client.map(|_| &**client_id)];
            Some(accounts.of(now, limit, quota.key(), names))
        });
        Self { generation: quotas.generation.get(), client_id: Rc::clone(client_id), of }
    }

    /// Whether these cached limits are still valid for this client id.
    pub fn hold(&self, quotas: &Quotas, client_id: &Rc<str>) -> bool {
        self.generation == quotas.generation.get()
            && (Rc::ptr_eq(&self.client_id, client_id) || self.client_id == *client_id)
    }

    /// The client's limit for this quota; `None` if it is unlimited.
    pub fn of(&self, quota: Quota) -> Option<&Limit> {
        self.of[quota as usize].as_ref()
    }
}

/// One component of a quota entity: `None` if absent, `Some(None)` for the default.
type Part<'a> = Option<Option<&'a str>>;

/// The (user, client id) entities that may hold a client's quota, in order of precedence.
fn levels<'a>(user: &'a str, client: &'a str) -> [[Part<'a>; 2]; 8] {
    let (user, client, others) = (Some(Some(user)), Some(Some(client)), Some(None));
    [
        [user, client],
        [user, others],
        [user, None],
        [others, client],
        [others, others],
        [others, None],
        [None, client],
        [None, others],
    ]
}

fn entity<const N: usize>(parts: [(&str, Part<'_>); N]) -> QuotaEntity {
    let parts = parts.into_iter();
    parts.filter_map(|(kind, part)| Some((kind.into(), part?.map(Into::into)))).collect()
}

fn limit_of(set: &Set, entity: &QuotaEntity, key: &str) -> Option<f64> {
    set.get(entity)?.get(key).copied().filter(|limit| *limit > 0.0)
}

const CONNECTIONS: &str = "connection_creation_rate";
/// From this many accounts on, unused ones without debt are evicted.
const ACCOUNTS_KEPT: usize = 10_000;
/// Names are truncated to this many bytes in the keys of accounts.
const NAME_LEN_KEPT: usize = 200;
/// Maximum number of shared accounts. Beyond it, each connection gets its own.
const ACCOUNTS_MAX: usize = 100_000;
/// The largest debt that one charge can add.
const COST_MAX: Duration = Duration::from_hours(24);

#[cfg(test)]
mod tests {
    use replication::record::MetadataRecord;
    use wire::record::metadata::{ClientQuotaRecord, EntityData};

    use super::*;

    fn set(quotas: &[(Part<'_>, Part<'_>, f64)]) -> Image {
        let mut image = Image::default();
        for (user, client, value) in quotas {
            let parts = [("user", user), ("client-id", client)].into_iter();
            let part = |(kind, part): (&str, &Part<'_>)| {
                let (entity_type, name) = (kind.to_owned(), (*part)?);
                Some(EntityData { entity_type, entity_name: name.map(str::to_owned) })
            };
            let record = ClientQuotaRecord {
                entity: parts.filter_map(part).collect(),
                key: "producer_byte_rate".to_owned(),
                value: *value,
                remove: false,
            };
            image.replay(&MetadataRecord::from(record)).expect("a quota");
        }
        image
    }

    #[test]
    fn the_most_specific_quota_counts() {
        let all = [
            (Some(Some("u")), Some(Some("c")), 1.0),
            (Some(Some("u")), Some(None), 2.0),
            (Some(Some("u")), None, 3.0),
            (Some(None), Some(Some("c")), 4.0),
            (Some(None), Some(None), 5.0),
            (Some(None), None, 6.0),
            (None, Some(Some("c")), 7.0),
            (None, Some(None), 8.0),
        ];
        let (quotas, accounts) = (Quotas::default(), Accounts::default());
        for first in 0..all.len() {
            let image = set(&all[first..]);
            let client = ("u", &Rc::from("c"));
            let limits = Limits::find(&quotas, &accounts, Instant::ZERO, image.quotas(), client);
            let limit = limits.of(Quota::Produce).expect("one is left");
            assert_eq!(limit.per_second.to_bits(), all[first].2.to_bits());
            assert!(limits.of(Quota::Fetch).is_none());
        }
    }

    #[test]
    fn a_users_clients_share_its_quota_and_users_share_no_default() {
        let (quotas, accounts) = (Quotas::default(), Accounts::default());
        let account = |image: &Image, user: &str, client: &str| {
            let client = (user, &Rc::from(client));
            let limits = Limits::find(&quotas, &accounts, Instant::ZERO, image.quotas(), client);
            Arc::clone(&limits.of(Quota::Produce).expect("there is one").account)
        };
        let own = set(&[(Some(Some("u")), None, 1.0)]);
        assert!(Arc::ptr_eq(&account(&own, "u", "a"), &account(&own, "u", "b")));
        let default = set(&[(Some(None), None, 1.0)]);
        assert!(!Arc::ptr_eq(&account(&default, "u", "a"), &account(&default, "v", "a")));
    }

    #[test]
    fn what_is_owed_is_earned_in_time() {
        let at = |secs| Instant::ZERO + Duration::from_secs(secs);
        let limit = Limit { per_second: 20.0, account: Arc::default() };
        assert_eq!(limit.cost(220.0), Duration::from_secs(11));
        assert_eq!(limit.account.charge(at(5), limit.cost(220.0)), Duration::from_secs(11));
        assert_eq!(limit.account.owed(at(6)), Duration::from_secs(10));
        assert_eq!(limit.account.charge(at(7), limit.cost(20.0)), Duration::from_secs(10));
        assert_eq!(limit.account.owed(at(100)), Duration::ZERO);
    }

    #[test]
    fn strangers_names_do_not_fill_the_memory() {
        let accounts = Accounts::default();
        for name in 0..ACCOUNTS_KEPT * 3 {
            drop(accounts.of(Instant::ZERO, 1.0, CONNECTIONS, [Some(&name.to_string()), None]));
        }
        assert!(accounts.accounts.lock().expect("not poisoned").len() <= ACCOUNTS_KEPT);
    }
}
