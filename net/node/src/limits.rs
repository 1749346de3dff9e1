//! Fits the memory budget to the limits of this process.

use std::path::Path;

use config::Config;
use config::limits::memory;

/// Fits the default memory budget to this process's limit and its cores. Logs which budget applies,
/// and why, and warns if all budgets together exceed the limit.
pub(crate) fn fit_memory(config: &Config, cores: usize, root: &Path) -> Config {
    let limit = memory(root);
    let fitted = limit.as_ref().map_or(config.clone(), |it| config.fitted_to(it.bytes, cores));
    let (bytes, limit_bytes) = (fitted.cores_memory_bytes, limit.as_ref().map(|it| it.bytes));
    let limited_by = limit.as_ref().map(|limit| limit.set_by.display().to_string());
    match config.origin("cores.memory.bytes") {
        Some(_) if limit_bytes.is_some_and(|limit| bytes >= limit) => {
            logging::warn!(
                bytes,
                limit_bytes,
                limited_by,
                "the memory budget is the configured cores.memory.bytes, which is more than this \
                 process may use: the kernel may end it; lower the key or raise the limit"
            );
            return fitted;
        }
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
    let bound = fitted.memory_bound(cores);
    if let Some(limit) = limit.filter(|limit| bound > limit.bytes) {
        logging::warn!(
            bytes = bound,
            limit_bytes,
            limited_by,
            "with all its budgets full, this node can take {} MiB, plus memory for partitions and \
             connections, but may use only {} MiB: the kernel may end it under load; raise the \
             limit, or lower cores.memory.bytes, cores.count or the other memory keys that are set",
            bound >> 20,
            limit.bytes >> 20
        );
    } else {
        logging::info!(
            "this node can take {} MiB in all, plus memory for partitions and connections",
            bound >> 20
        );
    }
    fitted
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::testing::Lines;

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
    fn budgets_that_together_exceed_the_limit_get_a_warning() {
        let lines = Lines::of("the kernel may end it");
        let container = ("sys/fs/cgroup/memory.max", "536870912\n");
        let root = machine(&[("proc/self/cgroup", "0::/\n"), container]);
        for (cores, sets, warnings) in [
            (1, &[][..], 0),
            (16, &[], 1),
            (1, &["cores.memory.bytes=469762048"], 1),
            (1, &["cores.memory.bytes=1073741824"], 1),
            (1, &["odradek.cache.bytes=402653184"], 1),
            (1, &["odradek.group.memory.bytes=268435456"], 1),
        ] {
            let builder = sets.iter().fold(Config::builder(), |builder, set| builder.set(set));
            let config = builder.build().expect("valid");
            let fit = || fit_memory(&config, cores, root.path());
            tracing::subscriber::with_default(lines.clone(), fit);
            assert_eq!(lines.take().len(), warnings, "{cores} cores, {sets:?}");
        }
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
            fit_memory(&config, cores, root.path()).node_memory().pinned >> 20
        };
        assert_eq!((pinned(1, &[]), pinned(4, &[])), (60, 240));
        assert_eq!(pinned(16, &[]), 256, "a 64th of 16 GiB");
        assert_eq!(pinned(4, &["odradek.fetch.pinned.bytes=67108864"]), 64);
        assert_eq!(pinned(4, &["cores.memory.bytes=402653184"]), 48);
    }

    #[test]
    fn a_configured_budget_wins_and_ample_memory_changes_nothing() {
        let alone = ("proc/self/cgroup", "0::/\n");
        let small = ("sys/fs/cgroup/memory.max", "134217728\n");
        assert_eq!(budget_mib(&[alone, small], &["cores.memory.bytes=268435456"]).0, 256);
        let tiny = ("sys/fs/cgroup/memory.max", "33554432\n");
        assert_eq!(budget_mib(&[alone, tiny], &[]).0, 32, "the least that the key may be");
        let none = ("sys/fs/cgroup/memory.max", "max\n");
        assert_eq!(budget_mib(&[alone, none], &[]), (480, Some("proc/meminfo".to_owned())));
    }
}
