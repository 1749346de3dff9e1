//! Tracks the owner of each partition of a group, according to the members' assignments.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};

/// The partition owners of one group, shared by all threads.
#[derive(Debug)]
pub(crate) struct Owners {
    /// For each partition, its owner's member number plus one; 0 for no owner.
    by_partition: Vec<AtomicU32>,
    /// A partition that was assigned while another member still owned it, plus one; 0 for none.
    quarrel: AtomicU32,
}

impl Owners {
    pub(crate) fn new(partitions: usize) -> Self {
        let by_partition = (0..partitions).map(|_| AtomicU32::new(0)).collect();
        Self { by_partition, quarrel: AtomicU32::new(0) }
    }

    /// Records that a member was assigned these partitions.
    pub(super) fn take(&self, member: u32, partitions: &BTreeSet<i32>) {
        for (number, place) in self.places(partitions) {
            let former = place.swap(member + 1, Ordering::Relaxed);
            if former != 0 && former != member + 1 {
                self.quarrel.store(number + 1, Ordering::Relaxed);
            }
        }
    }

    /// Records that a member released these partitions.
    pub(super) fn release(&self, member: u32, partitions: &BTreeSet<i32>) {
        for (_, place) in self.places(partitions) {
            let _ = place.compare_exchange(member + 1, 0, Ordering::Relaxed, Ordering::Relaxed);
        }
    }

    /// A partition that had two owners at once. Each conflict is reported only once.
    pub(super) fn quarrel(&self) -> Option<u32> {
        match self.quarrel.load(Ordering::Relaxed) {
            0 => None,
            _ => self.quarrel.swap(0, Ordering::Relaxed).checked_sub(1),
        }
    }

    /// The owner of each partition; 0 for nobody.
    pub(super) fn by_partition(&self) -> impl Iterator<Item = u32> {
        self.by_partition.iter().map(|place| place.load(Ordering::Relaxed))
    }

    /// The number of members that own at least one partition.
    pub(super) fn members(&self) -> usize {
        self.by_partition().filter(|owner| *owner != 0).collect::<BTreeSet<_>>().len()
    }

    fn places<'a>(
        &'a self,
        partitions: &'a BTreeSet<i32>,
    ) -> impl Iterator<Item = (u32, &'a AtomicU32)> {
        let numbers = partitions.iter().filter_map(|&number| u32::try_from(number).ok());
        numbers.filter_map(|number| Some((number, self.by_partition.get(number as usize)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_members_with_a_partition_are_seen() {
        let owners = Owners::new(3);
        let both = BTreeSet::from([0, 1]);
        owners.take(0, &both);
        owners.take(0, &both);
        owners.release(1, &both);
        assert_eq!(owners.quarrel(), None);
        owners.take(1, &BTreeSet::from([1, 7]));
        assert_eq!((owners.quarrel(), owners.quarrel()), (Some(1), None));
        owners.release(0, &both);
        owners.take(2, &BTreeSet::from([0]));
        assert_eq!(owners.quarrel(), None);
    }
}
