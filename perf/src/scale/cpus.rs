//! Divides the machine's CPUs between the brokers' cores and the load.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// The CPUs that this process may use: a quarter for the load, and the rest for brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cpus {
    /// The brokers' CPUs, in the order in which cores get them: one hardware thread of each physical core first.
    pub(super) brokers: Vec<usize>,
    /// The load's CPUs share a physical core with the brokers only if their number is odd.
    pub(super) load: Vec<usize>,
}

impl Cpus {
    /// This machine's CPUs.
    pub(crate) fn here() -> Result<Self> {
        let set = sched_getaffinity(None).context("reading the CPUs that this process may use")?;
        let mut allowed: Vec<_> = (0..CpuSet::MAX_CPU).filter(|cpu| set.is_set(*cpu)).collect();
        // A container's quota may be less than its CPUs.
        allowed.truncate(std::thread::available_parallelism().map_or(usize::MAX, usize::from));
        Ok(Self::divide(&allowed, |cpu| first_sibling(cpu).unwrap_or(cpu)))
    }

    /// `physical` gives the same number for all hardware threads of a physical core.
    pub(super) fn divide(allowed: &[usize], physical: impl Fn(usize) -> usize) -> Self {
        let mut cores = BTreeMap::<usize, Vec<usize>>::new();
        for &cpu in allowed {
            cores.entry(physical(cpu)).or_default().push(cpu);
        }
        let ranked = cores.into_values().flat_map(|threads| threads.into_iter().enumerate());
        let mut brokers: Vec<(usize, usize)> = ranked.collect();
        let load = brokers.split_off(brokers.len() - brokers.len().div_ceil(LOAD_ONE_IN));
        brokers.sort_by_key(|(rank, _)| *rank);
        let cpus = |ranked: Vec<(usize, usize)>| ranked.into_iter().map(|(_, cpu)| cpu).collect();
        Self { brokers: cpus(brokers), load: cpus(load) }
    }

    pub(super) fn count(&self) -> usize {
        self.brokers.len() + self.load.len()
    }

    /// Confines the calling thread, and the threads that it starts, to the load's CPUs.
    pub(super) fn pin_load(&self) -> Result<()> {
        let mut set = CpuSet::new();
        self.load.iter().for_each(|cpu| set.set(*cpu));
        sched_setaffinity(None, &set).with_context(|| {
            format!("pinning the load to CPUs {:?}; --counts pins nothing", self.load)
        })
    }
}

fn first_sibling(cpu: usize) -> Option<usize> {
    let path = format!("/sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list");
    config::cpus::parse(&fs::read_to_string(path).ok()?)?.into_iter().min()
}

/// A small request costs the load a third of the broker's CPU time, or less.
const LOAD_ONE_IN: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_load_has_physical_cores_of_its_own_and_brokers_fill_theirs_evenly() {
        let all: Vec<usize> = (0..8).collect();
        let apart = Cpus::divide(&all, |cpu| cpu % 4);
        assert_eq!(apart, Cpus { brokers: vec![0, 1, 2, 4, 5, 6], load: vec![3, 7] });
        let adjacent = Cpus::divide(&all, |cpu| cpu / 2);
        assert_eq!(adjacent, Cpus { brokers: vec![0, 2, 4, 1, 3, 5], load: vec![6, 7] });
        assert_eq!(Cpus::divide(&[5], |cpu| cpu), Cpus { brokers: vec![], load: vec![5] });
    }

    #[test]
    fn only_the_load_is_pinned() {
        let cpus = Cpus::here().expect("this process has CPUs");
        let pin = || cpus.pin_load().and_then(|()| Cpus::here());
        let pinned = std::thread::scope(|scope| scope.spawn(pin).join()).expect("no panic");
        assert_eq!(pinned.expect("its own CPUs").count(), cpus.load.len());
        assert_eq!(Cpus::here().expect("as before"), cpus);
    }
}
