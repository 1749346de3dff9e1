//! Examines the data directories: access, identity, space, file system, direct I/O and the time of a sync.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use config::Config;
use config::hardware::disk::Disk;
use engine::log::dir::MetaProperties;
use operations::words;
use perf::units::nanos;

use super::probe::{self, Writes};
use super::{Level, Report};
use crate::machine::Machine;
use crate::plan::resolve;
use crate::shell::quote_path;

/// A data directory of the configuration.
pub(super) struct Dir {
    pub(super) path: PathBuf,
    /// What was seen of the directory; `None` if its file system did not respond in time.
    seen: Option<Seen>,
}

struct Seen {
    resolved: PathBuf,
    exists: bool,
    /// Why this process cannot write to the directory, with the remedy.
    obstacle: Option<String>,
    /// The user that owns the directory, if that is not the user of this process.
    other_owner: Option<u32>,
    is_locked: io::Result<bool>,
    meta: Option<Result<MetaProperties, String>>,
    space: io::Result<(u64, u64)>,
    writes: io::Result<Writes>,
}

impl Dir {
    pub(super) fn responds(&self) -> bool {
        self.seen.is_some()
    }

    pub(super) fn is_locked(&self) -> bool {
        self.seen.as_ref().is_some_and(|it| matches!(it.is_locked, Ok(true)))
    }

    /// The path without symbolic links.
    pub(super) fn resolved(&self) -> &Path {
        self.seen.as_ref().map_or(&self.path, |it| &it.resolved)
    }
}

/// Does all I/O on the directories, so that one that hangs does not stop the command.
pub(super) fn inspect(config: &Config) -> Vec<Dir> {
    let paths = config::dirs::all_dirs(config);
    let seen = probe::each_within(TIMEOUT, paths.clone(), |path: PathBuf| see(&path));
    paths.into_iter().zip(seen).map(|(path, seen)| Dir { path, seen }).collect()
}

fn see(path: &Path) -> Seen {
    let existing = path.ancestors().find(|it| it.exists()).unwrap_or(Path::new("/"));
    let not_a_dir = (!existing.is_dir()).then(|| {
        format!("{} is not a directory; name another path in log.dirs", existing.display())
    });
    let file = path.join(MetaProperties::FILE);
    let meta = match config::input::read_settings(&file) {
        Ok(bytes) => Some(MetaProperties::decode(&file, &bytes).map_err(|it| it.to_string())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => Some(Err(format!("{} cannot be read: {error}", file.display()))),
    };
    Seen {
        resolved: resolve(path).unwrap_or_else(|_| path.to_owned()),
        exists: existing == path,
        obstacle: not_a_dir.or_else(|| engine::volume::obstacle(path)),
        other_owner: path
            .metadata()
            .ok()
            .map(|it| it.uid())
            .filter(|uid| *uid != probe::own_user()),
        is_locked: probe::is_locked(path),
        meta,
        space: probe::space(existing),
        writes: probe::write_and_sync(existing),
    }
}

/// `machine` has a disk for each of `dirs`.
pub(super) fn examine(
    report: &mut Report,
    config: &Config,
    dirs: &[Dir],
    machine: Option<&Machine>,
) {
    if let Err(why) = config::dirs::check_nesting(config) {
        report.add(Level::Problem, DIRECTORY, why, &[]);
    }
    for (nth, Dir { path, seen }) in dirs.iter().enumerate() {
        let Some(seen) = seen else {
            let text = format!(
                "{} did not respond within {TIMEOUT:?}. Its drive may have failed.",
                path.display()
            );
            report.add(Level::Problem, DIRECTORY, text, &["dmesg --level=err,warn"]);
            continue;
        };
        let disk = machine.map(|it| &it.disks[nth]);
        access(report, config, path, seen, disk);
        space(report, path, seen);
        if let Some((machine, disk)) = machine.zip(disk) {
            file_system(report, path, disk, &machine.kernel);
        }
        writes(report, path, seen);
    }
    let metas =
        dirs.iter().filter_map(|dir| Some((dir, dir.seen.as_ref()?.meta.as_ref()?.as_ref().ok()?)));
    for &[(one, a), (other, b)] in metas.collect::<Vec<_>>().array_windows() {
        if (a.node_id, &a.cluster_id) != (b.node_id, &b.cluster_id) {
            let (one, other) = (one.path.display(), other.path.display());
            let text =
                format!("{one} and {other} belong to different nodes. Remove one from log.dirs.");
            report.add(Level::Problem, DIRECTORY, text, &[]);
        }
    }
    if let Some(machine) = machine {
        // A separate metadata directory comes last, and is often on the drive of another.
        let of_logs = dirs.iter().take(config.log_dirs().len()).map(|dir| dir.path.clone());
        let of_logs: Vec<_> = of_logs.collect();
        report.advise(FILE_SYSTEM, &|advice| advice.shared_drives(machine, &of_logs));
    }
}

fn access(report: &mut Report, config: &Config, path: &Path, seen: &Seen, disk: Option<&Disk>) {
    let (shown, quoted) = (path.display(), quote_path(path));
    if let Some(why) = &seen.obstacle {
        // To give a node's files to the user of this check would take them away from the node.
        if let Some(uid) = seen.other_owner.filter(|_| seen.meta.is_some()) {
            let text = format!(
                "This user cannot write to {shown}, which belongs to the user with id {uid}. Run the \
                 check as that user. Only if the node should run as this one, stop it and run `chown -R`."
            );
            let command = format!("sudo -u '#{uid}' odradek check OPTIONS");
            return report.add(Level::Problem, DIRECTORY, text, &[&command]);
        }
        // The start's message quotes the command that corrects the problem.
        let command: Vec<&str> = why.split('`').nth(1).into_iter().collect();
        return report.add(Level::Problem, DIRECTORY, why.as_str(), &command);
    }
    let meta = match &seen.meta {
        Some(Ok(meta)) => meta,
        Some(Err(why)) => {
            return report.add(
                Level::Problem,
                DIRECTORY,
                why.as_str(),
                &[&format!("ls -la {quoted}")],
            );
        }
        None if seen.exists => {
            return report
                .ok(DIRECTORY, format!("{shown} is writable, and no node has used it yet."));
        }
        None => {
            return match disk.filter(|disk| disk.mount_point == "/") {
                Some(disk) => drop(report.advise(DIRECTORY, &|advice| advice.missing(path, disk))),
                None => report
                    .ok(DIRECTORY, format!("{shown} does not exist, and the node can create it.")),
            };
        }
    };
    let owner =
        format!("{shown} belongs to node {} of the cluster {}", meta.node_id, meta.cluster_id);
    let other_node = config.origin("node.id").is_some() && config.node_id != meta.node_id;
    let other_cluster = config.cluster_id.as_ref().is_some_and(|id| *id != meta.cluster_id);
    if other_node || other_cluster {
        let key = if other_node { "node.id" } else { "cluster.id" };
        let text = format!("{owner}, but {key} names another. Correct that key, or log.dirs.");
        return report.add(
            Level::Problem,
            DIRECTORY,
            text,
            &[&format!("cat {quoted}/meta.properties")],
        );
    }
    match &seen.is_locked {
        Ok(true) => report.ok(DIRECTORY, format!("{owner}, which is running.")),
        Ok(false) => report.ok(DIRECTORY, format!("{owner}, which is not running.")),
        Err(error) => {
            report.unknown(DIRECTORY, format!("{owner}. Its lock cannot be read: {error}."))
        }
    }
}

fn space(report: &mut Report, path: &Path, seen: &Seen) {
    const SUBJECT: &str = "free space";

    let (free, total) = match &seen.space {
        Ok(space) => *space,
        Err(error) => return report.unknown(SUBJECT, format!("{}: {error}.", path.display())),
    };
    let size = |bytes: u64| words::size(i64::try_from(bytes).unwrap_or(i64::MAX));
    let text = format!("{} has {} free of {}.", path.display(), size(free), size(total));
    if free >= FREE_BYTES_WANTED.max(total / 20) {
        return report.ok(SUBJECT, text);
    }
    let text = format!("{text} Free some space, or shorten the retention of the largest topics.");
    report.add(
        Level::Warning,
        SUBJECT,
        text,
        &["odradek config alter --topic TOPIC --set retention.ms=MS"],
    );
}

fn file_system(report: &mut Report, path: &Path, disk: &Disk, kernel: &str) {
    let shown = path.display();
    if disk.file_system.is_empty() {
        return report
            .unknown(FILE_SYSTEM, format!("/proc/self/mountinfo lists no mount for {shown}."));
    }
    let device = disk.device.as_ref().map(|it| format!(" on {it}")).unwrap_or_default();
    let fine = format!("{shown} is on {}{device}.", disk.file_system);
    report.advise_or(FILE_SYSTEM, &|advice| advice.disk(&format!("{shown}: "), disk), fine);
    let fine =
        format!("{} has suitable options, and is mounted without discard.", disk.mount_point);
    report.advise_or(
        "mount options",
        &|advice| {
            advice.discard(disk);
            advice.lazytime(disk, kernel);
        },
        fine,
    );
}

fn writes(report: &mut Report, path: &Path, seen: &Seen) {
    const DIRECT: &str = "direct I/O";
    const SYNC: &str = "sync";

    let shown = path.display();
    let Writes { is_direct, sync } = match &seen.writes {
        Ok(writes) => writes,
        Err(error)
            if matches!(error.raw_os_error(), Some(libc::EIO | libc::ENOSPC | libc::EDQUOT)) =>
        {
            let text = format!(
                "A small write to {shown} failed: {error}. Its drive is full or has failed."
            );
            let free = format!("df -h {0} && df -i {0}", quote_path(path));
            report.add(Level::Problem, SYNC, text, &[&free, "dmesg --level=err,warn"]);
            return report.unknown(DIRECT, format!("Nothing could be written to {shown}."));
        }
        Err(error) => {
            let text = format!("No temporary file could be written in {shown}: {error}.");
            report.unknown(DIRECT, text.as_str());
            return report.unknown(SYNC, text);
        }
    };
    if *is_direct {
        report.ok(DIRECT, format!("{shown} supports direct I/O."));
    } else {
        let text = format!(
            "{shown} has no direct I/O, so its files go through the page cache. Use xfs or ext4."
        );
        report.add(Level::Warning, DIRECT, text, &["lsblk --fs"]);
    }
    let fine =
        format!("A sync in {shown} takes {} (p99 {}).", nanos(sync.p50_ns), nanos(sync.p99_ns));
    report.advise_or(SYNC, &|advice| advice.sync(&format!("{shown}: "), *sync), fine);
}

const DIRECTORY: &str = "directory";
const FILE_SYSTEM: &str = "file system";
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// Less than this, or than a twentieth of the file system, gets a warning.
const FREE_BYTES_WANTED: u64 = 1 << 30;
