//! Reads the machine's properties from `/proc` and `/sys`, under a root that tests can replace.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fmt, fs};

use anyhow::{Context, Result};

use config::cpus;
use net::limits;

/// The properties of a machine that matter to a broker.
#[derive(Clone, Debug, Default)]
pub(super) struct Machine {
    /// CPUs that this process may use, by number.
    pub(super) cpus: BTreeMap<usize, Cpu>,
    /// The cgroup's CPU quota, in CPUs.
    pub(super) cpu_quota: Option<f64>,
    /// Bytes of memory that this process may use.
    pub(super) memory: u64,
    /// Release of the kernel.
    pub(super) kernel: String,
    /// Whether `kernel.io_uring_disabled` forbids io_uring for some or all users.
    pub(super) io_uring_disabled: bool,
    /// Hard limit on locked memory in bytes; none for no limit.
    pub(super) locked_memory_max: Option<u64>,
    /// Hard limit on open files; none for no limit.
    pub(super) open_files_max: Option<u64>,
    /// The disk that would hold the data.
    pub(super) disk: Disk,
    /// The number of device interrupts so far, by CPU.
    pub(super) interrupts: BTreeMap<usize, u64>,
    /// The CPUs that currently receive device interrupts.
    pub(super) interrupted: BTreeSet<usize>,
}

/// One logical CPU.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Cpu {
    /// The package id and core id, which SMT siblings share.
    pub(super) core: (usize, usize),
    /// NUMA node.
    pub(super) node: usize,
    /// The frequency governor, if Linux controls the frequency.
    pub(super) governor: Option<String>,
}

/// A mounted file system and the device below it; empty if there is no device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Disk {
    /// Type of file system.
    pub(super) file_system: String,
    /// Name of the device's request queue in `/sys/block`.
    pub(super) device: Option<String>,
    /// The active I/O scheduler.
    pub(super) scheduler: Option<String>,
    /// Whether Linux reports a rotating disk.
    pub(super) rotational: bool,
}

impl Machine {
    /// Inspects the machine under `root`. The data will be in or below the directory `data`.
    pub(super) fn inspect(root: &Path, data: &Path) -> Result<Self> {
        let read = |path: &str| fs::read_to_string(root.join(path)).ok();
        let status = read("proc/self/status").context("/proc/self/status cannot be read")?;
        let allowed =
            value(&status, "Cpus_allowed_list:").and_then(cpus::parse).unwrap_or_default();
        let limits = read("proc/self/limits").unwrap_or_default();
        let (interrupts, interrupted) = inspect_interrupts(root);
        Ok(Self {
            cpus: allowed.into_iter().map(|cpu| (cpu, inspect_cpu(root, cpu))).collect(),
            cpu_quota: limits::cpu_quota(root),
            memory: limits::memory(root).map_or(0, |limit| limit.bytes),
            kernel: read("proc/sys/kernel/osrelease").unwrap_or_default().trim().to_owned(),
            io_uring_disabled: number(&root.join("proc/sys/kernel/io_uring_disabled"))
                .is_some_and(|level| level > 0),
            locked_memory_max: hard_limit(&limits, "Max locked memory"),
            open_files_max: hard_limit(&limits, "Max open files"),
            disk: inspect_disk(root, data),
            interrupts,
            interrupted,
        })
    }

    /// The CPU numbers of each physical core.
    pub(super) fn cores(&self) -> Vec<Vec<usize>> {
        let mut cores: BTreeMap<(usize, usize), Vec<usize>> = BTreeMap::new();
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
        writeln!(f, "CPUs         {} on {} cores", cpus::list(&numbers), self.cores().len())?;
        if let Some(quota) = self.cpu_quota {
            writeln!(f, "CPU quota    {quota:.1}")?;
        }
        let nodes: BTreeSet<usize> = self.cpus.values().map(|cpu| cpu.node).collect();
        writeln!(f, "NUMA nodes   {}", cpus::list(&nodes.into_iter().collect::<Vec<_>>()))?;
        let governors: BTreeSet<&str> =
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
        let (device, scheduler) = (&self.disk.device, &self.disk.scheduler);
        write!(f, "file system  {}", self.disk.file_system)?;
        if let Some(device) = device {
            write!(f, " on {device}")?;
        }
        if let Some(scheduler) = scheduler {
            write!(f, ", scheduler {scheduler}")?;
        }
        writeln!(f)
    }
}

/// The rest of the line that starts with `key`.
fn value<'t>(text: &'t str, key: &str) -> Option<&'t str> {
    text.lines().find_map(|line| line.strip_prefix(key)).map(str::trim)
}

fn number(path: &Path) -> Option<u64> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

fn inspect_cpu(root: &Path, cpu: usize) -> Cpu {
    let dir = root.join(format!("sys/devices/system/cpu/cpu{cpu}"));
    let id = |name: &str| number(&dir.join("topology").join(name));
    let id = |name: &str| id(name).and_then(|id| usize::try_from(id).ok());
    let node =
        fs::read_dir(&dir).into_iter().flatten().flatten().find_map(|entry| {
            entry.file_name().to_str()?.strip_prefix("node")?.parse::<usize>().ok()
        });
    let governor = fs::read_to_string(dir.join("cpufreq/scaling_governor")).ok();
    Cpu {
        // Without topology information, each CPU counts as a core.
        core: (id("physical_package_id").unwrap_or(0), id("core_id").unwrap_or(cpu)),
        node: node.unwrap_or(0),
        governor: governor.map(|governor| governor.trim().to_owned()),
    }
}

/// The hard limit, which is the second number on a line of `/proc/self/limits`.
fn hard_limit(limits: &str, name: &str) -> Option<u64> {
    value(limits, name)?.split_whitespace().nth(1)?.parse().ok()
}

fn inspect_disk(root: &Path, data: &Path) -> Disk {
    let mounts = fs::read_to_string(root.join("proc/self/mountinfo")).unwrap_or_default();
    let mount = mounts.lines().filter_map(mount).filter(|mount| data.starts_with(mount.point));
    // Of two mounts on the same point, the later one is visible.
    let Some(mount) = mount.max_by_key(|mount| mount.point.len()) else { return Disk::default() };
    let mut disk = Disk { file_system: mount.file_system.to_owned(), ..Disk::default() };
    let device = root.join("sys/dev/block").join(mount.device);
    // A partition shares the queue of its disk.
    let whole = match device.join("partition").exists() {
        true => device.join(".."),
        false => device,
    };
    let Ok(whole) = whole.canonicalize() else { return disk };
    let queue = whole.join("queue");
    let schedulers = fs::read_to_string(queue.join("scheduler")).unwrap_or_default();
    let in_use =
        schedulers.split_whitespace().find_map(|name| name.strip_prefix('[')?.strip_suffix(']'));
    disk.scheduler = in_use.map(str::to_owned);
    disk.rotational = number(&queue.join("rotational")) == Some(1);
    disk.device = whole.file_name().map(|name| name.to_string_lossy().into_owned());
    disk
}

struct Mount<'t> {
    device: &'t str,
    point: &'t str,
    file_system: &'t str,
}

/// Parses a line of `/proc/self/mountinfo` (proc(5)).
fn mount(line: &str) -> Option<Mount<'_>> {
    let (place, what) = line.split_once(" - ")?;
    let mut place = place.split(' ').skip(2);
    let (device, point) = (place.next()?, place.nth(1)?);
    Some(Mount { device, point, file_system: what.split(' ').next()? })
}

/// Reads the device interrupts, which are the numbered ones. Returns their count per CPU, and the
/// CPUs that now receive any interrupt that has ever fired.
fn inspect_interrupts(root: &Path) -> (BTreeMap<usize, u64>, BTreeSet<usize>) {
    let text = fs::read_to_string(root.join("proc/interrupts")).unwrap_or_default();
    let mut lines = text.lines();
    let heads = lines.next().unwrap_or_default().split_whitespace();
    let cpus: Vec<usize> =
        heads.filter_map(|head| head.strip_prefix("CPU")?.parse().ok()).collect();
    let (mut counts, mut now) = (BTreeMap::new(), BTreeSet::new());
    for line in lines {
        let Some((number, rest)) = line.split_once(':') else { continue };
        let Ok(number) = number.trim().parse::<u32>() else { continue };
        let came: Vec<u64> =
            rest.split_whitespace().take(cpus.len()).map(|it| it.parse().unwrap_or(0)).collect();
        for (cpu, count) in cpus.iter().zip(&came) {
            *counts.entry(*cpu).or_default() += count;
        }
        if came.iter().any(|&count| count > 0) {
            now.extend(affinity(root, number));
        }
    }
    (counts, now)
}

/// The CPUs that receive an interrupt: the effective affinity if Linux reports it, else the allowed
/// one.
fn affinity(root: &Path, interrupt: u32) -> Vec<usize> {
    let dir = root.join(format!("proc/irq/{interrupt}"));
    let read = |name| cpus::parse(fs::read_to_string(dir.join(name)).ok()?.trim());
    let found = read("effective_affinity_list").filter(|cpus| !cpus.is_empty());
    found.or_else(|| read("smp_affinity_list")).unwrap_or_default()
}
