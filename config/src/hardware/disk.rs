//! Finds the file system of a directory, and the physical drives below it.

use std::fmt;
use std::path::{Path, PathBuf};

use lean::SortedSet;

use super::sysfs::{self, number, text};

/// A mounted file system and the devices below it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    /// Type of file system; empty if it is unknown.
    pub file_system: String,
    pub mount_point: String,
    /// Whether it is mounted with `lazytime`, which keeps changes of files' times in memory.
    pub lazytime: bool,
    /// Whether it is mounted with `discard`, which reports freed blocks to the drive at once.
    pub discard: bool,
    /// Name in `/sys/block` of the device that is mounted, or whose partition is.
    pub device: Option<String>,
    /// The physical drives, below any partitions, md arrays and device-mapper targets.
    pub drives: Vec<Drive>,
}

/// A block device that is not built on other block devices.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drive {
    /// Name in `/sys/block`.
    pub name: String,
    /// The active I/O scheduler.
    pub scheduler: Option<String>,
    /// Whether Linux reports a rotating disk.
    pub rotational: bool,
    /// NUMA node, if Linux knows it.
    pub node: Option<usize>,
}

impl Disk {
    /// Inspects the disk of `data`, an absolute path without symbolic links.
    pub fn inspect(root: &Path, data: &Path) -> Self {
        let mounts = text(&root.join("proc/self/mountinfo")).unwrap_or_default();
        let above = mounts.lines().filter_map(mount).filter(|mount| data.starts_with(&mount.point));
        // Of two mounts on the same point, the later one is visible.
        let Some(mount) = above.max_by_key(|mount| mount.point.len()) else {
            return Self::default();
        };
        // Btrfs reports a device number that no block device has, so the source is tried too.
        let device = whole(&root.join("sys/dev/block").join(mount.device)).or_else(|| {
            whole(&root.join("sys/class/block").join(mount.source.strip_prefix("/dev/")?))
        });
        Self {
            file_system: mount.file_system.to_owned(),
            mount_point: mount.point,
            lazytime: mount.options.split(',').any(|option| option == "lazytime"),
            // Btrfs's `discard=async` spreads that work out, so it does not count.
            discard: mount.options.split(',').any(|it| matches!(it, "discard" | "discard=sync")),
            device: device.as_deref().map(name),
            drives: device.map(drives_below).unwrap_or_default(),
        }
    }

    /// The known NUMA nodes of the drives, in order.
    pub fn nodes(&self) -> Vec<usize> {
        let nodes: SortedSet<usize> = self.drives.iter().filter_map(|drive| drive.node).collect();
        nodes.into_iter().collect()
    }
}

impl fmt::Display for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "file system  {}", self.file_system)?;
        if let Some(device) = &self.device {
            write!(f, " on {device}")?;
        }
        if let [Drive { scheduler: Some(scheduler), .. }] = &self.drives[..] {
            write!(f, ", scheduler {scheduler}")?;
        }
        writeln!(f)?;
        self.drives.iter().try_for_each(|drive| {
            writeln!(f, "drive        {}, {}", drive.name, sysfs::describe_node(drive.node))
        })
    }
}

/// The canonical directory of a block device or, for a partition, of its disk, which has the queue.
fn whole(device: &Path) -> Option<PathBuf> {
    let mut device = device.canonicalize().ok()?;
    if device.join("partition").exists() {
        device.pop();
    }
    Some(device)
}

fn name(device: &Path) -> String {
    device.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Follows `slaves`, where md and device-mapper list the devices that they are built on.
fn drives_below(device: PathBuf) -> Vec<Drive> {
    let (mut pending, mut seen, mut drives) = (vec![device], SortedSet::new(), Vec::new());
    while let Some(device) = pending.pop() {
        if !seen.insert(device.clone()) {
            continue;
        }
        let slaves = device.join("slaves");
        let lower = sysfs::names(&slaves);
        if lower.is_empty() {
            drives.push(inspect_drive(&device));
        }
        pending.extend(lower.iter().filter_map(|name| whole(&slaves.join(name))));
    }
    drives.sort_by(|one, other| one.name.cmp(&other.name));
    drives
}

fn inspect_drive(device: &Path) -> Drive {
    let schedulers = text(&device.join("queue/scheduler")).unwrap_or_default();
    let active = schedulers.split_whitespace().find_map(|name| name.strip_circumfix('[', ']'));
    Drive {
        name: name(device),
        scheduler: active.map(str::to_owned),
        rotational: number(&device.join("queue/rotational")) == Some(1),
        node: sysfs::numa_node(device).or_else(|| node_of_controllers(device)),
    }
}

/// With NVMe multipath, a namespace belongs to a virtual subsystem that links to its controllers.
/// Returns their NUMA node if they all have the same.
fn node_of_controllers(namespace: &Path) -> Option<usize> {
    let subsystem = namespace.parent()?;
    let mut nodes = sysfs::numbered(subsystem, "nvme").into_iter().map(|controller| {
        sysfs::numa_node(&subsystem.join(format!("nvme{controller}")).canonicalize().ok()?)
    });
    let first = nodes.next()??;
    nodes.all(|node| node == Some(first)).then_some(first)
}

struct Mount<'t> {
    device: &'t str,
    point: String,
    file_system: &'t str,
    source: &'t str,
    /// The options of the file system, not those of this mount of it.
    options: &'t str,
}

/// Parses a line of `/proc/self/mountinfo` (proc(5)).
fn mount(line: &str) -> Option<Mount<'_>> {
    /// The backslash comes last, or its result could be read as another escape.
    const ESCAPES: [(&str, &str); 4] =
        [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];

    let (mounted, what) = line.split_once(" - ")?;
    let (mut mounted, mut what) = (mounted.split(' ').skip(2), what.split(' '));
    let (device, point) = (mounted.next()?, mounted.nth(1)?);
    let point = ESCAPES.iter().fold(point.to_owned(), |point, (from, to)| point.replace(from, to));
    let (file_system, source) = (what.next()?, what.next().unwrap_or(""));
    Some(Mount { device, point, file_system, source, options: what.next().unwrap_or("") })
}
