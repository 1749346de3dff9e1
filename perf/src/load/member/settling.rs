//! Detects when the groups of a run have settled, so that the measurement can start.

use std::sync::Arc;

use super::Owners;

/// The groups of a run that are measured in their stable state. While they form, some members have
/// no partitions or wait for others to revoke them.
#[derive(Debug, Default)]
pub(crate) struct Settling {
    /// For each load: the number of members per group, and each group's partition owners.
    loads: Vec<(u32, Arc<[Owners]>)>,
    /// The owners of all partitions at the last observed change, and the time of that change.
    seen: Vec<u32>,
    since_ns: u64,
}

impl Settling {
    /// Adds groups of `members` members each.
    pub(crate) fn add(&mut self, members: u32, groups: Arc<[Owners]>) {
        self.loads.push((members, groups));
    }

    /// Whether there is nothing to wait for.
    pub(crate) fn is_empty(&self) -> bool {
        self.loads.is_empty()
    }

    /// Whether every member has partitions, and no assignment has changed for a while.
    pub(crate) fn is_over(&mut self, now: u64) -> bool {
        let groups = self.loads.iter().flat_map(|(_, groups)| groups.iter());
        let owners: Vec<u32> = groups.flat_map(Owners::by_partition).collect();
        if owners != self.seen {
            (self.seen, self.since_ns) = (owners, now);
        }
        let (having, members) = self.members();
        having == members && now >= self.since_ns + QUIET_NS
    }

    /// How many members have partitions, and how many there are.
    pub(crate) fn members(&self) -> (usize, usize) {
        let loads = self.loads.iter();
        let having = loads.clone().flat_map(|(_, groups)| groups.iter()).map(Owners::members).sum();
        (having, loads.map(|(members, groups)| *members as usize * groups.len()).sum())
    }
}

/// How long assignments must stay unchanged: two heartbeat intervals, which is enough for a member to learn
/// of any revocation.
const QUIET_NS: u64 = 2 * super::WAITING_NS;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn groups_have_settled_when_every_member_has_long_had_its_partitions() {
        let groups: Arc<[Owners]> = [Owners::new(3), Owners::new(3)].into();
        let mut settling = Settling::default();
        assert!(settling.is_empty());
        settling.add(2, groups.clone());
        assert!(!settling.is_over(QUIET_NS), "nobody has joined");
        // The first member gets all partitions until the others join.
        groups[0].take(0, &BTreeSet::from([0, 1, 2]));
        groups[1].take(0, &BTreeSet::from([0, 1]));
        groups[1].take(1, &BTreeSet::from([2]));
        assert!(!settling.is_over(2 * QUIET_NS));
        assert!(!settling.is_over(3 * QUIET_NS));
        assert_eq!(settling.members(), (3, 4));
        groups[0].release(0, &BTreeSet::from([2]));
        groups[0].take(1, &BTreeSet::from([2]));
        assert!(!settling.is_over(4 * QUIET_NS), "this has just changed");
        assert!(!settling.is_over(5 * QUIET_NS - 1));
        assert!(settling.is_over(5 * QUIET_NS));
    }
}
