//! Reads the memory and CPU limits that control groups, such as a container's, put on this process.
//!
//! Linux has two versions of control groups. In version 2 one tree has all resources; in
//! version 1 each resource has its own. A process is bound by the limits of its own group and of
//! all its ancestors. All paths are relative to a root, which tests replace.

use std::fs;
use std::path::{Path, PathBuf};

use config::Config;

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

/// Fits the default memory budget to this process's limit and its cores. Logs which budget applies,
/// and why.
pub(crate) fn fit_memory(config: &Config, cores: usize, root: &Path) -> Config {
    let limit = memory(root);
    let fitted = limit.as_ref().map_or(config.clone(), |it| config.fitted_to(it.bytes, cores));
    let (bytes, limit_bytes) = (fitted.cores_memory_bytes, limit.as_ref().map(|it| it.bytes));
    let limited_by = limit.as_ref().map(|limit| limit.set_by.display().to_string());
    match config.origin("cores.memory.bytes") {
        Some(_) if limit_bytes.is_some_and(|limit| bytes >= limit) => logging::warn!(
            bytes,
            limit_bytes,
            limited_by,
            "the memory budget is the configured cores.memory.bytes, which is more than this process \
             may use: the kernel may end it; lower the key or raise the limit"
        ),
        Some(_) => logging::info!(
            bytes,
            limit_bytes,
            limited_by,
            "the memory budget is the configured cores.memory.bytes"
        ),
        None if limit_bytes.is_some_and(|limit| bytes >= limit / 2) => logging::info!(
            bytes,
            limit_bytes,
            limited_by,
            "the memory budget is half of what this process may use; set cores.memory.bytes to change it"
        ),
        None => logging::info!(
            bytes,
            cores,
            limit_bytes,
            limited_by,
            "the memory budget is the default of cores.memory.bytes for these cores and this \
             limit; set the key to change it"
        ),
    }
    fitted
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

#[cfg(test)]
mod tests {
    use super::*;

    /// A machine of 16 GiB with these files.
    fn machine(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().expect("a directory");
        for (path, text) in files.iter().chain(&[("proc/meminfo", "MemTotal: 16777216 kB\n")]) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().expect("it has one")).expect("made");
            fs::write(path, text).expect("written");
        }
        root
    }

    fn budget_mib(files: &[(&str, &str)], sets: &[&str]) -> (u64, Option<String>) {
        let root = machine(files);
        let builder = sets.iter().fold(Config::builder(), |builder, set| builder.set(set));
        let fitted = fit_memory(&builder.build().expect("valid"), 1, root.path());
        let set_by = memory(root.path()).map(|limit| {
            let below = limit.set_by.strip_prefix(root.path()).expect("below the root");
            below.display().to_string()
        });
        (fitted.cores_memory_bytes >> 20, set_by)
    }

    #[test]
    fn the_memory_budget_fits_into_the_smallest_limit_around_the_process() {
        let two = ("proc/self/cgroup", "0::/pods/broker\n");
        let outer = ("sys/fs/cgroup/pods/memory.max", "268435456\n");
        let own = ("sys/fs/cgroup/pods/broker/memory.max", "536870912\n");
        let set_by = |path: &str| Some(path.to_owned());
        assert_eq!(budget_mib(&[two, outer, own], &[]), (128, set_by(outer.0)));
        assert_eq!(budget_mib(&[two, own], &[]), (256, set_by(own.0)));
        // A container with its own cgroup namespace.
        let alone = ("proc/self/cgroup", "0::/\n");
        let top = ("sys/fs/cgroup/memory.max", "209715200\n");
        assert_eq!(budget_mib(&[alone, top], &[]), (100, set_by(top.0)));
        // Cgroup version 1: `/proc/self/cgroup` shows the host's path, but the mounted tree is the
        // container's.
        let one = ("proc/self/cgroup", "5:memory:/docker/4711\n4:cpu,cpuacct:/docker/4711\n");
        let limit = ("sys/fs/cgroup/memory/memory.limit_in_bytes", "134217728\n");
        assert_eq!(budget_mib(&[one, limit], &[]), (64, set_by(limit.0)));
        let of_pod =
            ("sys/fs/cgroup/memory/memory.stat", "rss 1\nhierarchical_memory_limit 83886080\n");
        assert_eq!(budget_mib(&[one, limit, of_pod], &[]), (40, set_by(of_pod.0)));
        let high = ("sys/fs/cgroup/pods/broker/memory.high", "209715200\n");
        assert_eq!(budget_mib(&[two, outer, own, high], &[]), (100, set_by(high.0)));
    }

    #[test]
    fn many_cores_get_their_floor_unless_the_container_is_small() {
        let alone = ("proc/self/cgroup", "0::/\n");
        let mib = |limit: &str| {
            let root = machine(&[alone, ("sys/fs/cgroup/memory.max", limit)]);
            fit_memory(&Config::default(), 64, root.path()).cores_memory_bytes >> 20
        };
        assert_eq!((mib("max\n"), mib("2147483648\n")), (4_096, 1_024));
    }

    #[test]
    fn responses_get_more_memory_on_a_large_machine() {
        let root = machine(&[]);
        let pinned = |cores: usize, sets: &[&str]| {
            let builder = sets.iter().fold(Config::builder(), |builder, set| builder.set(set));
            let config = builder.build().expect("valid");
            fit_memory(&config, cores, root.path()).core_memory(cores).pinned >> 20
        };
        assert_eq!((pinned(1, &[]), pinned(4, &[])), (96, 96));
        assert_eq!(pinned(16, &[]), 32, "a 32nd of 16 GiB over all");
        assert_eq!(pinned(4, &["odradek.fetch.pinned.bytes=67108864"]), 16);
        assert_eq!(pinned(4, &["cores.memory.bytes=402653184"]), 24);
    }

    #[test]
    fn a_configured_budget_wins_and_ample_memory_changes_nothing() {
        let alone = ("proc/self/cgroup", "0::/\n");
        let small = ("sys/fs/cgroup/memory.max", "134217728\n");
        assert_eq!(budget_mib(&[alone, small], &["cores.memory.bytes=268435456"]).0, 256);
        let tiny = ("sys/fs/cgroup/memory.max", "33554432\n");
        assert_eq!(budget_mib(&[alone, tiny], &[]).0, 32, "the least that the key may be");
        let none = ("sys/fs/cgroup/memory.max", "max\n");
        assert_eq!(budget_mib(&[alone, none], &[]), (384, Some("proc/meminfo".to_owned())));
    }
}
