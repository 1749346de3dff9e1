//! Reads single files of `/sys` and `/proc`. Containers and old kernels lack many of them, so a
//! missing or malformed file is never an error.

use std::fs;
use std::path::Path;

use crate::cpus;

/// A file's content without the white space around it.
pub fn text(path: &Path) -> Option<String> {
    Some(fs::read_to_string(path).ok()?.trim().to_owned())
}

pub fn number(path: &Path) -> Option<u64> {
    text(path)?.parse().ok()
}

/// A list of at least one CPU.
pub fn cpu_list(path: &Path) -> Option<Vec<usize>> {
    cpus::parse(&text(path)?).filter(|cpus| !cpus.is_empty())
}

/// The names in a directory, sorted.
pub fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut names: Vec<_> = entries.filter_map(|it| it.file_name().into_string().ok()).collect();
    names.sort();
    names
}

/// The numbers of a directory's entries that are named like `rx-7` for the prefix `rx-`, sorted.
pub fn numbered(dir: &Path, prefix: &str) -> Vec<usize> {
    let mut numbers: Vec<usize> =
        names(dir).iter().filter_map(|name| name.strip_prefix(prefix)?.parse().ok()).collect();
    numbers.sort_unstable();
    numbers
}

/// The NUMA node of a device, given by its canonical path. The nearest parent that has the file
/// decides. Linux writes -1 if the firmware names no node.
pub fn numa_node(device: &Path) -> Option<usize> {
    parents(device).find_map(|dir| text(&dir.join("numa_node")))?.parse().ok()
}

/// A device and the devices that it is attached to, the nearest first.
pub fn parents(device: &Path) -> impl Iterator<Item = &Path> {
    device.ancestors().take_while(|dir| !dir.ends_with("sys"))
}

/// Names a device's NUMA node in a report.
pub fn describe_node(node: Option<usize>) -> String {
    node.map_or("NUMA node unknown".to_owned(), |node| format!("NUMA node {node}"))
}
