//! Divides the physical cores among the broker, device interrupts and other programs.

use std::cmp::Reverse;

use anyhow::{Result, ensure};
use config::cpus;

use crate::args::{CpuList, TuneArgs};
use crate::machine::Machine;

/// The minimum number of physical cores for pinning. With fewer, clients and the kernel need all of
/// them at times.
const PINNED_FROM: usize = 4;
/// One physical core in this many handles interrupts. This is the rule of Seastar's `perftune.py`.
const CORES_PER_INTERRUPT_CORE: usize = 16;

/// A physical core.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Core {
    pub(super) node: usize,
    /// At least one CPU, in ascending order.
    pub(super) cpus: Vec<usize>,
}

/// What each physical core is for. Only `broker` depends on `--numa-node`, so that the brokers of
/// one machine agree on the rest.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    /// All physical cores, by NUMA node.
    pub(super) all: Vec<Core>,
    /// The cores that are kept for other programs.
    pub(super) reserved: Vec<Core>,
    /// The cores that handle interrupts. Empty if the routing is left as it is.
    pub(super) interrupts: Vec<Core>,
    /// The cores that remain for brokers.
    pub(super) serving: Vec<Core>,
    /// One CPU for each core of this broker, in ascending order. Empty if it is not pinned.
    pub(super) broker: Vec<usize>,
    /// The cgroup's CPU quota, if it allows fewer CPUs than there are cores.
    pub(super) quota: Option<f64>,
}

impl Layout {
    pub(super) fn divide(machine: &Machine, args: &TuneArgs) -> Result<Self> {
        let core = |cpus: Vec<usize>| Core { node: machine.cpus[&cpus[0]].node, cpus };
        let mut all: Vec<Core> = machine.cores().into_iter().map(core).collect();
        all.sort_by_key(|core| core.node);
        let kept = usable(machine, "--reserved-cpus", args.reserved_cpus.as_ref())?;
        let named = usable(machine, "--interrupt-cpus", args.interrupt_cpus.as_ref())?;
        let (reserved, free): (Vec<_>, Vec<_>) =
            all.iter().cloned().partition(|core| core.has_any(kept));
        let quota = machine.cpu_quota.filter(|&quota| quota < free.len() as f64);
        let interrupts = if !named.is_empty() {
            all.iter().filter_map(|core| core.only(named)).collect()
        } else if quota.is_none() && free.len() >= PINNED_FROM {
            interrupt_cores(machine, &free)
        } else {
            Vec::new()
        };
        let interrupted = cpus_of(&interrupts);
        let serving = free.into_iter().filter(|core| !core.has_any(&interrupted)).collect();
        let mut layout = Self { all, reserved, interrupts, serving, broker: Vec::new(), quota };
        // Only pinning keeps a broker off a CPU, so these options need it on any machine.
        if !interrupted.is_empty() || !kept.is_empty() || args.numa_node.is_some() {
            layout.broker = layout.pin(machine, args.numa_node)?;
        }
        Ok(layout)
    }

    /// The number of cores that the broker runs.
    pub(super) fn cores(&self) -> usize {
        match (self.broker.len(), self.quota) {
            (0, Some(quota)) => cores_within(quota),
            (0, None) => self.all.len().saturating_sub(1).max(1),
            (pinned, _) => pinned,
        }
    }

    fn pin(&self, machine: &Machine, node: Option<usize>) -> Result<Vec<usize>> {
        if let Some(node) = node {
            ensure!(
                machine.nodes().contains(&node),
                "--numa-node {node}: this process may use the CPUs of NUMA nodes {}; name one of \
                 them",
                cpus::list(&machine.nodes())
            );
        }
        let is_own = |core: &&Core| node.is_none_or(|node| core.node == node);
        let mut own: Vec<usize> = self.serving.iter().filter(is_own).map(Core::first).collect();
        ensure!(
            !own.is_empty(),
            "reserved CPUs [{}] and interrupt CPUs [{}] leave none of the {} physical cores{} to \
             the broker, which needs at least 1; name fewer in --reserved-cpus or --interrupt-cpus",
            cpus::list(&cpus_of(&self.reserved)),
            cpus::list(&cpus_of(&self.interrupts)),
            self.all.iter().filter(is_own).count(),
            node.map(|node| format!(" of NUMA node {node}")).unwrap_or_default()
        );
        if let Some(quota) = self.quota {
            own.truncate(cores_within(quota));
        }
        own.sort_unstable();
        Ok(own)
    }
}

impl Core {
    /// The CPU that a broker's core is pinned to. Its siblings stay idle.
    pub(super) fn first(&self) -> usize {
        self.cpus[0]
    }

    fn has_any(&self, cpus: &[usize]) -> bool {
        self.cpus.iter().any(|cpu| cpus.contains(cpu))
    }

    /// The core without the CPUs that are not in `cpus`, if any remain.
    fn only(&self, cpus: &[usize]) -> Option<Self> {
        let cpus: Vec<usize> = self.cpus.iter().copied().filter(|cpu| cpus.contains(cpu)).collect();
        (!cpus.is_empty()).then_some(Self { node: self.node, cpus })
    }
}

/// All CPUs of these cores, in ascending order.
pub(super) fn cpus_of<'c>(cores: impl IntoIterator<Item = &'c Core>) -> Vec<usize> {
    let mut cpus: Vec<usize> = cores.into_iter().flat_map(|core| &core.cpus).copied().collect();
    cpus.sort_unstable();
    cpus
}

/// The number of cores that a CPU quota can keep running.
pub(super) fn cores_within(quota: f64) -> usize {
    (quota.floor() as usize).max(1)
}

/// The CPUs of an option, if the machine has them all.
fn usable<'l>(machine: &Machine, option: &str, list: Option<&'l CpuList>) -> Result<&'l [usize]> {
    let Some(CpuList(named)) = list else { return Ok(&[]) };
    let missing: Vec<usize> =
        named.iter().copied().filter(|cpu| !machine.cpus.contains_key(cpu)).collect();
    ensure!(
        missing.is_empty(),
        "{option} {}: CPU {} is offline, absent or outside this process's affinity; name only CPUs \
         of {}",
        cpus::list(named),
        cpus::list(&missing),
        cpus::list(&machine.cpus.keys().copied().collect::<Vec<_>>())
    );
    Ok(named)
}

/// Chooses among `free`, which is sorted by NUMA node. Where there are several interrupt cores or
/// nodes, the choice depends only on the hardware, so that separate runs agree.
fn interrupt_cores(machine: &Machine, free: &[Core]) -> Vec<Core> {
    if free.len() > CORES_PER_INTERRUPT_CORE {
        let of_nodes = free.chunk_by(|one, next| one.node == next.node).flat_map(|of_node| {
            // A node's only core serves partitions.
            &of_node[..of_node.len().div_ceil(CORES_PER_INTERRUPT_CORE).min(of_node.len() - 1)]
        });
        let chosen: Vec<Core> = of_nodes.cloned().collect();
        if !chosen.is_empty() {
            return chosen;
        }
    }
    let one = if machine.nodes().len() > 1 {
        let has_card = |core: &&Core| machine.cards.iter().any(|card| card.node == Some(core.node));
        free.iter().find(has_card).or(free.first())
    } else {
        // The core that has had most interrupts needs the fewest changes. On a tie, the lowest.
        let count = |cpu: &usize| machine.interrupts.get(cpu).copied().unwrap_or(0);
        free.iter()
            .max_by_key(|core| (core.cpus.iter().map(count).sum::<u64>(), Reverse(core.first())))
    };
    one.into_iter().cloned().collect()
}
