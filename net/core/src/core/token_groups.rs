//! The groups that connections keep from their OAuth tokens. A list can take 220 KB, so connections with
//! equal lists share one, and the budget `token_groups` counts each of them once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use lean::SortedMap;
use security::oauth::Groups;

use super::budgets::{Pool, Usage};

/// The long lists of groups that the node's connections hold. All cores share this registry.
#[derive(Debug)]
pub struct TokenGroups {
    pool: Arc<Pool>,
    /// The lists by their fingerprints. The lock is taken only for a login, and when a list is dropped.
    lists: Mutex<SortedMap<u64, Weak<SharedGroups>>>,
    /// Whether a list has found no room since the last [`Self::tick`].
    was_full: AtomicBool,
    full_for: Mutex<Duration>,
}

/// A list that counts in the budget until the last connection that uses it drops it.
#[derive(Debug)]
pub struct SharedGroups {
    pub groups: Groups,
    bytes: usize,
    owner: Arc<TokenGroups>,
}

impl TokenGroups {
    pub(super) fn new(pool: Arc<Pool>) -> Self {
        let (lists, was_full, full_for) = Default::default();
        Self { pool, lists, was_full, full_for }
    }

    /// Returns the shared list that equals `groups`, and creates it if necessary. Returns `None` if the budget has no
    /// room for a new list, unless `may_overdraw` is set.
    pub fn share(
        self: &Arc<Self>,
        groups: &Groups,
        may_overdraw: bool,
    ) -> Option<Arc<SharedGroups>> {
        let lists = || self.lists.lock().unwrap_or_else(PoisonError::into_inner);
        // Dropping a list takes the lock too, so the guard must be released before `known` can be dropped.
        let known = lists().get(&groups.fingerprint()).and_then(Weak::upgrade);
        if let Some(known) = known.filter(|it| it.groups == *groups) {
            return Some(known);
        }
        let bytes = bytes_of(groups.names());
        if may_overdraw {
            self.pool.borrow(bytes);
        } else if self.pool.try_borrow(bytes, bytes).is_none() {
            self.was_full.store(true, Ordering::Relaxed);
            return None;
        }
        let list =
            Arc::new(SharedGroups { groups: groups.clone(), bytes, owner: Arc::clone(self) });
        lists().insert(groups.fingerprint(), Arc::downgrade(&list));
        Some(list)
    }

    /// The use of the budget. One core calls this after each `interval`.
    pub(crate) fn tick(&self, interval: Duration) -> Usage {
        let mut full_for = self.full_for.lock().unwrap_or_else(PoisonError::into_inner);
        let was_full = self.was_full.swap(false, Ordering::Relaxed);
        *full_for = if was_full { *full_for + interval } else { Duration::ZERO };
        Usage { used: self.pool.lent() as u64, full_for: *full_for, ..Usage::default() }
    }
}

impl Drop for SharedGroups {
    fn drop(&mut self) {
        self.owner.pool.give_back(self.bytes);
        let mut lists = self.owner.lists.lock().unwrap_or_else(PoisonError::into_inner);
        let key = self.groups.fingerprint();
        // Another core may have inserted a new list with the same fingerprint, which must stay.
        if lists.get(&key).is_some_and(|it| it.strong_count() == 0) {
            lists.remove(&key);
        }
    }
}

/// Whether a list is too long to count as a part of its connection's own memory.
pub fn is_long(names: &[String]) -> bool {
    bytes_of(names) > OWN_BYTES_MAX
}

fn bytes_of(names: &[String]) -> usize {
    names.iter().map(|name| NAME_BYTES + name.len()).sum()
}

/// A list up to this size, about 70 short names, is not charged to the budget.
const OWN_BYTES_MAX: usize = 4 << 10;
/// What a name takes beside its text: the `String`, and the allocator's header and padding.
const NAME_BYTES: usize = size_of::<String>() + 24;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_lists_count_once_and_until_their_last_connection_ends() {
        let of = |name| Groups::new(&mut [name].into_iter()).expect("few");
        let bytes = bytes_of(of("a").names());
        let all = Arc::new(TokenGroups::new(Arc::new(Pool::new(2 * bytes, 1))));
        let state = || {
            let usage = all.tick(Duration::from_secs(1));
            (usage.used as usize / bytes, usage.full_for.as_secs())
        };
        let held = ["a", "b", "a"].map(|name| all.share(&of(name), false).expect("it fits"));
        assert!(Arc::ptr_eq(&held[0], &held[2]));
        assert!(all.share(&of("c"), false).is_none());
        assert_eq!(state(), (2, 1));
        let overdrawn = all.share(&of("c"), true);
        assert_eq!(state(), (3, 0));
        let [first, second, last] = held;
        drop((first, second, overdrawn));
        assert_eq!(state(), (1, 0));
        drop(last);
        assert_eq!((state(), all.lists.lock().expect("not poisoned").len()), ((0, 0), 0));
    }
}
