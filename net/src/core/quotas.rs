//! Client quotas, as they count on this broker: who has which, and what is used of it.
//!
//! What a quota allows in a second is earned in a second. Use is charged to an [`Account`] in the time
//! that it takes to earn it, and the client may owe a few seconds: `quota.window.num` and
//! `quota.window.size.seconds` say how many. Beyond that it has to wait, as long as in Kafka. What a wait
//! does not make good stays owed.
//!
//! Accounts are the node's, as its cores serve connections of the same user. A connection knows its own
//! ([`Limits`]) until the quotas or its client id change.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use engine::rt::Instant;
use replication::image::{Image, QuotaEntity, Quotas as Set};

/// The quotas of users and clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Quota {
    /// Bytes of Produce requests.
    Produce,
    /// Bytes of records in Fetch answers.
    Fetch,
    /// Time of this core, in percent.
    Time,
    /// Partitions that are created and deleted.
    Mutations,
}

impl Quota {
    /// All of them, in their order.
    const ALL: [Self; 4] = [Self::Produce, Self::Fetch, Self::Time, Self::Mutations];

    /// What it is called.
    pub(crate) const fn key(self) -> &'static str {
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
pub(crate) struct Quotas {
    is_on: Cell<bool>,
    /// Changes with the quotas.
    generation: Cell<u64>,
    /// The request that is being served at this moment, where there are quotas.
    pub(crate) turn: Cell<Turn>,
    /// Connections that wait for their end, as there were too many from their address.
    pub(crate) held: Cell<usize>,
}

/// What one request has used so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Turn {
    pub(crate) request_bytes: usize,
    /// Time that it took before the present step.
    pub(crate) spent: Duration,
    /// When the present step began; none if the client has no quota of time.
    pub(crate) since: Option<Instant>,
    /// What it has to wait for already.
    pub(crate) owed: Duration,
    /// What its client was told to wait.
    pub(crate) told: Option<Duration>,
}

impl Quotas {
    /// Whether there are any. A node without looks at nothing else.
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.get()
    }

    /// The metadata has changed.
    pub(crate) fn published(&self, old: &Image, new: &Image) {
        if !std::ptr::eq(old.quotas(), new.quotas()) {
            self.is_on.set(new.quotas().iter().next().is_some());
            self.generation.set(self.generation.get() + 1);
        }
    }
}

/// What somebody has used of one quota.
#[derive(Debug, Default)]
pub(crate) struct Account {
    /// When everything will be earned, in nanoseconds of the node's clock.
    even_at: AtomicU64,
}

impl Account {
    /// How much is owed now.
    pub(crate) fn owed(&self, now: Instant) -> Duration {
        Instant::from_nanos(self.even_at.load(Ordering::Relaxed)).since(now)
    }

    /// Charges what takes `cost` to earn; returns what is owed then.
    pub(crate) fn charge(&self, now: Instant, cost: Duration) -> Duration {
        let charged = |even_at| (Instant::from_nanos(even_at).max(now) + cost).as_nanos();
        let (store, load) = (Ordering::Relaxed, Ordering::Relaxed);
        let before = self.even_at.fetch_update(store, load, |at| Some(charged(at)));
        Instant::from_nanos(charged(before.unwrap_or_default())).since(now)
    }
}

/// What a client may use of one quota.
#[derive(Clone, Debug)]
pub(crate) struct Limit {
    /// Of bytes, percent or partitions.
    pub(crate) per_second: f64,
    pub(crate) account: Arc<Account>,
}

impl Limit {
    /// How long it takes to earn so much.
    pub(crate) fn cost(&self, amount: f64) -> Duration {
        // The cast saturates.
        Duration::from_nanos((amount * 1e9 / self.per_second) as u64).min(COST_MAX)
    }
}

/// The accounts of a node.
#[derive(Debug, Default)]
pub(crate) struct Accounts {
    /// Held for a moment.
    accounts: Mutex<BTreeMap<Holder, Arc<Account>>>,
}

/// Whose an account is. A changed limit begins anew.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Holder {
    key: &'static str,
    /// Bits of the limit.
    per_second: u64,
    /// User and client id, as far as the quota looks at them.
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
        // Clients make names up.
        let short = |name: &str| name[..name.floor_char_boundary(NAME_LEN_KEPT)].into();
        let names = names.map(|name| name.map(short));
        let holder = Holder { key, per_second: per_second.to_bits(), names };
        let mut accounts = self.accounts.lock().unwrap_or_else(PoisonError::into_inner);
        if accounts.len() >= ACCOUNTS_KEPT && !accounts.contains_key(&holder) {
            // An account that is even is as good as a new one.
            accounts.retain(|_, it| Arc::strong_count(it) > 1 || !it.owed(now).is_zero());
        }
        let account = match accounts.len() < ACCOUNTS_MAX {
            true => Arc::clone(accounts.entry(holder).or_default()),
            false => accounts.get(&holder).cloned().unwrap_or_default(),
        };
        Limit { per_second, account }
    }

    /// What replicas may copy on one side of this broker, all of them together.
    pub(crate) fn of_replicas(&self, now: Instant, per_second: f64, side: &'static str) -> Limit {
        self.of(now, per_second, side, [None, None])
    }

    /// What an address may use of `connection_creation_rate`.
    pub(crate) fn of_address(&self, now: Instant, set: &Set, ip: IpAddr) -> Option<Limit> {
        let ip = ip.to_canonical();
        let name = ip.to_string();
        let own = [("ip", Some(Some(name.as_str())))];
        let levels = [entity(own), entity([("ip", Some(None))])];
        let limit = levels.iter().find_map(|level| limit_of(set, level, CONNECTIONS))?;
        Some(self.of(now, limit, CONNECTIONS, [Some(&name), None]))
    }
}

/// What one client may use, by [`Quota`].
#[derive(Debug)]
pub(crate) struct Limits {
    generation: u64,
    client_id: Rc<str>,
    of: [Option<Limit>; 4],
}

impl Limits {
    /// Looks them up.
    pub(crate) fn find(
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
            // Whoever has a default has it alone.
            let names = [by_user.map(|_| user), by_client.map(|_| &**client_id)];
            Some(accounts.of(now, limit, quota.key(), names))
        });
        Self { generation: quotas.generation.get(), client_id: Rc::clone(client_id), of }
    }

    /// Whether they are this client's, and in force.
    pub(crate) fn hold(&self, quotas: &Quotas, client_id: &Rc<str>) -> bool {
        self.generation == quotas.generation.get()
            && (Rc::ptr_eq(&self.client_id, client_id) || self.client_id == *client_id)
    }

    /// What the client may use of this quota; none is everything.
    pub(crate) fn of(&self, quota: Quota) -> Option<&Limit> {
        self.of[quota as usize].as_ref()
    }
}

/// A part of an entity: none where it has no such part, and no name where it is the default.
type Part<'a> = Option<Option<&'a str>>;

/// Users and client ids that quotas of a client may be set for; the first that has one counts.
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
/// From here on those that are even are looked for.
const ACCOUNTS_KEPT: usize = 10_000;
/// Bytes by which clients with long names are told apart.
const NAME_LEN_KEPT: usize = 200;
/// Of clients beyond, each connection has its own.
const ACCOUNTS_MAX: usize = 100_000;
/// Nothing is owed for longer.
const COST_MAX: Duration = Duration::from_secs(24 * 3600);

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
