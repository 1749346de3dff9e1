//! Reads the machine's properties from `/proc` and `/sys`, under a root that tests can replace.

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use config::hardware::disk::Disk;
use config::hardware::sysfs::{self, cpu_list, number, text};
use config::{cpus, limits};
use lean::{SortedMap, SortedSet};

use crate::cards::{self, Card};
use crate::interrupts::Interrupts;

/// The properties of a machine that matter to a broker.
#[derive(Clone, Debug, Default)]
pub(super) struct Machine {
    /// Online CPUs that this process may use, by number.
    pub(super) cpus: SortedMap<usize, Cpu>,
    /// The cgroup's CPU quota, in CPUs.
    pub(super) cpu_quota: Option<f64>,
    /// Bytes of memory that this process may use.
    pub(super) memory: u64,
    /// Bytes of memory of each NUMA node that reports them.
    pub(super) node_memory: SortedMap<usize, u64>,
    /// The host name; empty if it is unknown.
    pub(super) host_name: String,
    /// Release of the kernel.
    pub(super) kernel: String,
    /// Whether `kernel.io_uring_disabled` forbids io_uring for some or all users.
    pub(super) io_uring_disabled: bool,
    /// Hard limit on locked memory in bytes; none for no limit.
    pub(super) locked_memory_max: Option<u64>,
    /// Hard limit on open files; none for no limit.
    pub(super) open_files_max: Option<u64>,
    /// The disk of each data directory, in the order of `--data`.
    pub(super) disks: Vec<Disk>,
    /// The network cards that the broker would use.
    pub(super) cards: Vec<Card>,
    /// The number of device interrupts so far, by CPU.
    pub(super) interrupts: SortedMap<usize, u64>,
    /// The CPUs that currently receive device interrupts that can be moved.
    pub(super) interrupted: SortedSet<usize>,
}

/// One logical CPU.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Cpu {
    /// The package id and a number for the physical core, which SMT siblings share.
    pub(super) core: (usize, usize),
    /// NUMA node.
    pub(super) node: usize,
    /// The frequency governor, if Linux controls the frequency.
    pub(super) governor: Option<String>,
}

impl Machine {
    /// Inspects the machine under `root`. `data` are absolute paths without symbolic links. No
    /// `interfaces` stands for all cards that are up.
    pub(super) fn inspect(root: &Path, data: &[PathBuf], interfaces: &[String]) -> Result<Self> {
        let read = |path: &str| text(&root.join(path));
        let status = read("proc/self/status")
            .context("/proc/self/status cannot be read; mount the proc file system on /proc")?;
        let limits = read("proc/self/limits").unwrap_or_default();
        let interrupts = Interrupts::inspect(root);
        let usable = usable_cpus(root, &status).into_iter();
        let cpus: SortedMap<_, _> = usable.map(|cpu| (cpu, inspect_cpu(root, cpu))).collect();
        let nodes: SortedSet<usize> = cpus.values().map(|cpu| cpu.node).collect();
        let memory_of = |node| Some((node, node_memory(root, node)?));
        Ok(Self {
            cpus,
            cpu_quota: limits::cpu_quota(root),
            memory: limits::memory(root).map_or(0, |limit| limit.bytes),
            node_memory: nodes.into_iter().filter_map(memory_of).collect(),
            host_name: read("proc/sys/kernel/hostname").unwrap_or_default(),
            kernel: read("proc/sys/kernel/osrelease").unwrap_or_default(),
            io_uring_disabled: number(&root.join("proc/sys/kernel/io_uring_disabled"))
                .is_some_and(|level| level > 0),
            locked_memory_max: hard_limit(&limits, "Max locked memory"),
            open_files_max: hard_limit(&limits, "Max open files"),
            disks: data.iter().map(|dir| Disk::inspect(root, dir)).collect(),
            cards: cards::inspect(root, interfaces, &interrupts)?,
            interrupts: interrupts.counts,
            interrupted: interrupts.receivers,
        })
    }

    /// The NUMA nodes that have usable CPUs, in order.
    pub(super) fn nodes(&self) -> Vec<usize> {
        let nodes: SortedSet<usize> = self.cpus.values().map(|cpu| cpu.node).collect();
        nodes.into_iter().collect()
    }

    /// The CPU numbers of each physical core.
    pub(super) fn cores(&self) -> Vec<Vec<usize>> {
        let mut cores: SortedMap<(usize, usize), Vec<usize>> = SortedMap::new();
        for (&number, cpu) in &self.cpus {
            cores.entry(cpu.core).or_default().push(number);
        }
        let mut cores: Vec<_> = cores.into_values().collect();
        cores.sort();
        cores
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers: Vec<usize> = self.cpus.keys().copied().collect();
        writeln!(
            f,
            "CPUs         {} on {}",
            cpus::list(&numbers),
            lean::count(self.cores().len(), "core", "cores")
        )?;
        if let Some(quota) = self.cpu_quota {
            writeln!(f, "CPU quota    {quota:.1}")?;
        }
        writeln!(f, "NUMA nodes   {}", cpus::list(&self.nodes()))?;
        let governors: SortedSet<&str> =
            self.cpus.values().filter_map(|cpu| cpu.governor.as_deref()).collect();
        if !governors.is_empty() {
            writeln!(f, "governor     {}", governors.into_iter().collect::<Vec<_>>().join(", "))?;
        }
        if !self.interrupted.is_empty() {
            let cpus: Vec<usize> = self.interrupted.iter().copied().collect();
            writeln!(f, "interrupts   to CPU {}", cpus::list(&cpus))?;
        }
        writeln!(f, "memory       {} MiB", self.memory >> 20)?;
        let limit = |max: Option<u64>| max.map_or("no limit".to_owned(), |max| max.to_string());
        writeln!(f, "open files   {}", limit(self.open_files_max))?;
        writeln!(f, "locked bytes {}", limit(self.locked_memory_max))?;
        writeln!(f, "kernel       {}", self.kernel)?;
        self.disks.iter().try_for_each(|disk| write!(f, "{disk}"))?;
        self.cards.iter().try_for_each(|card| writeln!(f, "network card {card}"))
    }
}

/// The rest of the line that starts with `key`.
fn value<'t>(text: &'t str, key: &str) -> Option<&'t str> {
    text.lines().find_map(|line| line.strip_prefix(key)).map(str::trim)
}

/// The affinity of a process can name CPUs that are offline, to which no thread can be pinned.
fn usable_cpus(root: &Path, status: &str) -> Vec<usize> {
    let allowed = value(status, "Cpus_allowed_list:").and_then(cpus::parse);
    match (allowed, cpu_list(&root.join("sys/devices/system/cpu/online"))) {
        (Some(allowed), Some(online)) => {
            allowed.into_iter().filter(|cpu| online.contains(cpu)).collect()
        }
        (allowed, online) => allowed.or(online).unwrap_or_default(),
    }
}

fn inspect_cpu(root: &Path, cpu: usize) -> Cpu {
    let dir = root.join(format!("sys/devices/system/cpu/cpu{cpu}"));
    let id = |name: &str| usize::try_from(number(&dir.join("topology").join(name))?).ok();
    // Core ids repeat within a package of several dies, so the list of siblings comes first.
    let siblings = cpu_list(&dir.join("topology/thread_siblings_list"));
    let core = siblings.map(|siblings| siblings[0]).or_else(|| id("core_id"));
    Cpu {
        // Without topology information, each CPU counts as a core.
        core: (id("physical_package_id").unwrap_or(0), core.unwrap_or(cpu)),
        node: sysfs::numbered(&dir, "node").first().copied().unwrap_or(0),
        governor: text(&dir.join("cpufreq/scaling_governor")),
    }
}

fn node_memory(root: &Path, node: usize) -> Option<u64> {
    let info = text(&root.join(format!("sys/devices/system/node/node{node}/meminfo")))?;
    let total = value(&info, &format!("Node {node} MemTotal:"))?;
    total.split(' ').next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// The hard limit, which is the second number on a line of `/proc/self/limits`.
fn hard_limit(limits: &str, name: &str) -> Option<u64> {
    value(limits, name)?.split_whitespace().nth(1)?.parse().ok()
}
