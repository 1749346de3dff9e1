//! The figures of a node that must not keep growing, and how they are read.

use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};

use super::trend::Tolerance;
use crate::cost::{Sample, process_cpu_s};
use crate::scale::metrics_page;
use crate::start::NodeView;

/// A figure of a node.
pub(super) struct Gauge {
    pub(super) name: &'static str,
    pub(super) tolerance: Tolerance,
    /// A time also depends on the machine's other work, so its growth is shown and is no fault.
    pub(super) is_time: bool,
    read: fn(&mut Probe) -> Result<f64>,
}

/// Reads the figures of one node.
#[derive(Debug)]
pub(super) struct Probe {
    pub(super) node: NodeView,
    /// When the CPU time was last read, and its seconds.
    cpu: (Instant, f64),
}

/// A count's tolerance does not depend on its level, because thousands of idle partitions would hide a leak.
pub(super) const GAUGES: [Gauge; 5] = [
    // The allocator takes and returns huge pages, so a steady node wanders by about 10 MB for minutes.
    gauge("resident MB", 16.0, 0.05, |probe| Ok(Sample::of(probe.node.pid)?.rss as f64 / 1e6)),
    gauge("descriptors", 10.0, 0.0, |probe| {
        Ok(fs::read_dir(format!("/proc/{}/fd", probe.node.pid))?.count() as f64)
    }),
    // This is about what one topic of `aged` has while it waits for its removal.
    gauge("files", 30.0, 0.0, |probe| Ok(files(&probe.node.data) as f64)),
    gauge("metric series", 10.0, 0.0, |probe| {
        Ok(series(&metrics_page(&probe.node.admin_address)?) as f64)
    }),
    // The same work takes a tenth more or less CPU time as a virtual machine's neighbours change.
    Gauge { is_time: true, ..gauge("% of a CPU", 1.0, 0.2, Probe::cpu_percent) },
];

const fn gauge(
    name: &'static str,
    absolute: f64,
    share: f64,
    read: fn(&mut Probe) -> Result<f64>,
) -> Gauge {
    Gauge { name, tolerance: Tolerance { absolute, share }, is_time: false, read }
}

impl Probe {
    pub(super) fn new(node: NodeView) -> Self {
        let cpu = (Instant::now(), process_cpu_s(node.pid).unwrap_or(0.0));
        Self { node, cpu }
    }

    /// The value of each of [`GAUGES`].
    pub(super) fn read(&mut self) -> Result<Vec<f64>> {
        let read = |gauge: &Gauge| {
            (gauge.read)(self)
                .with_context(|| format!("reading {} of {}", gauge.name, self.node.name))
        };
        GAUGES.iter().map(read).collect()
    }

    /// The CPU time since the previous call, as a share of the time that has passed.
    fn cpu_percent(&mut self) -> Result<f64> {
        let now = (Instant::now(), process_cpu_s(self.node.pid).context("the process has ended")?);
        let before = std::mem::replace(&mut self.cpu, now);
        Ok(100.0 * (now.1 - before.1) / (now.0 - before.0).as_secs_f64())
    }
}

/// The files and directories below `directory`. Those that the node removes meanwhile are left out.
fn files(directory: &Path) -> usize {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let below = |entry: fs::DirEntry| match entry.file_type().is_ok_and(|kind| kind.is_dir()) {
        true => files(&entry.path()),
        false => 0,
    };
    entries.map(|entry| 1 + below(entry)).sum()
}

fn series(page: &str) -> usize {
    page.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_and_directories_count_at_any_depth() {
        let home = tempfile::tempdir().expect("a folder");
        fs::create_dir_all(home.path().join("a/b")).expect("a writable folder");
        for name in ["one", "a/two", "a/b/three"] {
            fs::write(home.path().join(name), "").expect("a writable folder");
        }
        assert_eq!(files(home.path()), 5);
    }

    #[test]
    fn comments_are_no_series() {
        assert_eq!(series("# HELP a b\n# TYPE a gauge\na{core=\"0\"} 1\na{core=\"1\"} 2\n\n"), 2);
    }
}
