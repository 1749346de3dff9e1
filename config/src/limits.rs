//! Reads the memory and CPU limits that control groups, such as a container's, put on this process.
//!
//! Linux has two versions of control groups. In version 2 one tree has all resources; in
//! version 1 each resource has its own. A process is bound by the limits of its own group and of
//! all its ancestors. All paths are relative to a root, which tests replace.

use std::fs;
use std::path::{Path, PathBuf};

/// The memory that this process may use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryLimit {
    /// The smallest of all limits.
    pub bytes: u64,
    /// The file that sets the limit: a control group's, or `/proc/meminfo`.
    pub set_by: PathBuf,
}

/// The smallest of the machine's memory and the limits of this process's control groups; `None`
/// where nothing can be read.
#[must_use]
pub fn memory(root: &Path) -> Option<MemoryLimit> {
    let of_groups = groups(root, "memory").into_iter().flat_map(|group| {
        // Above `memory.high` the kernel stalls the process, which has no page cache to give up.
        let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
        let own = files.map(|name| group.join(name)).into_iter();
        let own = own.filter_map(|set_by| Some(MemoryLimit { bytes: number(&set_by)?, set_by }));
        own.chain(inherited_memory(&group))
    });
    machine_memory(root).into_iter().chain(of_groups).min_by_key(|limit| limit.bytes)
}

/// CPUs' worth of time that control groups allow; `None` where they do not limit it.
#[must_use]
pub fn cpu_quota(root: &Path) -> Option<f64> {
    groups(root, "cpu").iter().filter_map(|group| quota_of(group)).reduce(f64::min)
}

/// The smallest limit of a version 1 group and its ancestors, which a container cannot see.
fn inherited_memory(group: &Path) -> Option<MemoryLimit> {
    let set_by = group.join("memory.stat");
    let text = fs::read_to_string(&set_by).ok()?;
    let limit = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "))?;
    Some(MemoryLimit { bytes: limit.trim().parse().ok()?, set_by })
}

/// Physical memory, from the line `MemTotal: 24689104 kB`.
fn machine_memory(root: &Path) -> Option<MemoryLimit> {
    let set_by = root.join("proc/meminfo");
    let text = fs::read_to_string(&set_by).ok()?;
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = total.split_whitespace().next()?.parse().ok()?;
    Some(MemoryLimit { bytes: kib * 1024, set_by })
}

/// The control groups that limit this process for one cgroup controller, such as `memory`: its own group and
/// its ancestors.
///
/// A container sees its own group as the top of the tree, whatever path `/proc/self/cgroup` shows. So some of
/// these directories may not exist, and those set no limit.
fn groups(root: &Path, controller: &str) -> Vec<PathBuf> {
    let text = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let top = root.join("sys/fs/cgroup");
    let own = text.lines().filter_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let tree = match controllers {
            "" => top.clone(),
            _ if controllers.split(',').any(|name| name == controller) => top.join(controller),
            _ => return None,
        };
        Some((tree.join(path.trim_start_matches('/')), tree))
    });
    let with_outer = own.flat_map(|(own, tree)| {
        let groups = own.ancestors().take_while(|dir| dir.starts_with(&tree));
        groups.map(Path::to_owned).collect::<Vec<_>>()
    });
    with_outer.collect()
}

/// The CPU quota divided by its period, from the files of either version.
fn quota_of(group: &Path) -> Option<f64> {
    let text = fs::read_to_string(group.join("cpu.max")).ok();
    if let Some((quota, period)) = text.as_ref().and_then(|text| text.trim().split_once(' ')) {
        return Some(quota.parse::<f64>().ok()? / period.parse::<f64>().ok()?);
    }
    // −1 means no quota, and fails to parse here.
    let quota = number(&group.join("cpu.cfs_quota_us"))?;
    Some(quota as f64 / number(&group.join("cpu.cfs_period_us"))? as f64)
}

/// The number in a file; `None` for anything else, such as `max`, which means no limit.
fn number(path: &Path) -> Option<u64> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}
