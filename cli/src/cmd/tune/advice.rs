//! Derives broker settings and system advice from a description of the machine.

use std::path::Path;

use super::machine::Machine;
use config::{CoreMemory, cpus};

/// The recommended broker settings and changes to the system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Advice {
    pub(super) settings: Vec<Setting>,
    pub(super) remedies: Vec<Remedy>,
}

/// A recommended configuration value in TOML syntax, with the reason for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Setting {
    pub(super) key: &'static str,
    pub(super) value: String,
    pub(super) why: String,
}

/// A problem that only the machine's administrator can fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Remedy {
    pub(super) finding: String,
    /// The commands that fix it, to be run as root.
    pub(super) commands: Vec<String>,
}

/// The latency of writing and syncing 4 KiB.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sync {
    pub(super) p50_ns: u64,
    pub(super) p99_ns: u64,
}

/// The advice for a machine whose data directory is `data`.
pub(super) fn advise(machine: &Machine, data: &Path, sync: Option<Sync>) -> Advice {
    let mut advice = Advice::default();
    let quoted = toml::Value::from(data.display().to_string());
    advice.set("log.dirs", format!("[{quoted}]"), "Where the data lies.");
    advice.cores(machine, data);
    advice.governor(machine);
    advice.memory(machine);
    advice.disk(machine, sync);
    advice.limits(machine);
    advice
}

impl Advice {
    fn set(&mut self, key: &'static str, value: impl Into<String>, why: impl Into<String>) {
        self.settings.push(Setting { key, value: value.into(), why: why.into() });
    }

    fn remedy(&mut self, finding: impl Into<String>, commands: &[&str]) {
        let commands = commands.iter().map(|&command| command.to_owned()).collect();
        self.remedies.push(Remedy { finding: finding.into(), commands });
    }

    fn cores(&mut self, machine: &Machine, data: &Path) {
        let cores = machine.cores();
        if let Some(quota) = machine.cpu_quota.filter(|&quota| quota < cores.len() as f64) {
            let count = (quota.floor() as usize).max(1);
            let why = format!(
                "The control group allows {quota:.1} CPUs; threads are not pinned, since the \
                 scheduler has to stop them in turn."
            );
            self.set("cores.count", count.to_string(), why);
            return;
        }
        if cores.len() < PINNED_FROM {
            let why = "One for each physical core but one, which is left to the kernel and to other \
                       programs; too few to pin any.";
            self.set("cores.count", cores.len().saturating_sub(1).max(1).to_string(), why);
            return;
        }
        let busiest = |core: &&Vec<usize>| {
            let count = |cpu| machine.interrupts.get(cpu).copied().unwrap_or(0);
            // On a tie, prefer the lowest CPU number.
            (core.iter().map(count).sum::<u64>(), std::cmp::Reverse(core[0]))
        };
        let left = cores.iter().max_by_key(busiest).cloned().unwrap_or_default();
        let mut taken: Vec<usize> =
            cores.iter().filter(|core| **core != left).map(|core| core[0]).collect();
        taken.sort_unstable();
        let why = format!(
            "One CPU of each physical core; {} is left to the kernel and takes interrupts.",
            cpus::list(&left)
        );
        self.set("cores.cpus", format!("{:?}", cpus::list(&taken)), why);
        let why =
            "Pinned cores have their CPUs to themselves: they look for work before they sleep.";
        self.set("cores.spin.us", "50", why);
        let why = "Where interrupts are sent at every start, if the broker runs as root.";
        self.set("cores.interrupts.cpus", format!("{:?}", cpus::list(&left)), why);
        self.pinned(machine, data, &left, &taken);
    }

    /// Advice on what would disturb pinned cores: device interrupts and NUMA boundaries.
    fn pinned(&mut self, machine: &Machine, data: &Path, left: &[usize], taken: &[usize]) {
        let left = cpus::list(left);
        if taken.iter().any(|cpu| machine.interrupted.contains(cpu)) {
            let all = format!(
                "for irq in /proc/irq/[0-9]*; do echo {left} > $irq/smp_affinity_list; done"
            );
            let finding = format!("device interrupts come to pinned CPUs: send them to {left}");
            self.remedy(finding, &["systemctl disable --now irqbalance", &all]);
        }
        let mut nodes: Vec<usize> =
            taken.iter().filter_map(|cpu| machine.cpus.get(cpu)).map(|cpu| cpu.node).collect();
        nodes.sort_unstable();
        nodes.dedup();
        if nodes.len() > 1 {
            let finding = format!(
                "the CPUs belong to NUMA nodes {}: each core's memory is its own node's, but \
                 records cross between them; one broker per node avoids that",
                cpus::list(&nodes)
            );
            let serve = |(nth, node): (usize, &usize)| {
                let (data, port) = (data.join(format!("node-{node}")), FIRST_PORT + nth);
                format!(
                    "odradek serve --data '{}' --listen 127.0.0.1:{port} --set cores.numa.node={node}",
                    data.display()
                )
            };
            let commands = nodes.iter().enumerate().map(serve).collect();
            self.remedies.push(Remedy { finding, commands });
        }
    }

    /// Checks the frequency governor. A slow CPU clock hurts unpinned cores as much as pinned ones.
    fn governor(&mut self, machine: &Machine) {
        let mut governors = machine.cpus.values().filter_map(|cpu| cpu.governor.as_deref());
        if let Some(governor) = governors.find(|governor| *governor != "performance") {
            let finding = format!("the frequency governor is {governor}: cores wake up slowly");
            self.remedy(finding, &["cpupower frequency-set --governor performance"]);
        }
    }

    fn memory(&mut self, machine: &Machine) {
        let half = machine.memory / 2 / MEMORY_STEP * MEMORY_STEP;
        if half > MEMORY_DEFAULT {
            let why = "Half of the memory. Files are read and written around the page cache, so what \
                       is not given here serves no record.";
            self.set("cores.memory.bytes", half.to_string(), why);
        } else if machine.memory < MEMORY_DEFAULT * 2 {
            let least = half.max(CoreMemory::TOTAL_MIN);
            self.set(
                "cores.memory.bytes",
                least.to_string(),
                "Half of the little memory there is.",
            );
        }
    }

    fn disk(&mut self, machine: &Machine, sync: Option<Sync>) {
        let disk = &machine.disk;
        if !DISK_FILE_SYSTEMS.contains(&disk.file_system.as_str()) {
            let finding = format!(
                "the file system is {}, not one of {}: direct I/O may be slow or refused; mount a \
                 disk for the data",
                if disk.file_system.is_empty() { "unknown" } else { &disk.file_system },
                DISK_FILE_SYSTEMS.join(", ")
            );
            self.remedy(finding, &["mkfs.xfs /dev/DISK && mount -o noatime /dev/DISK DIRECTORY"]);
        }
        if disk.rotational {
            let device = disk.device.as_deref().unwrap_or("DISK");
            let finding = format!(
                "Linux takes {device} for a disk that rotates, where every acknowledgement waits for \
                 the head: use an SSD; or, if it is one or a virtual disk, say so"
            );
            self.remedy(finding, &[&format!("echo 0 > /sys/block/{device}/queue/rotational")]);
        }
        if let (Some(device), Some(scheduler)) = (&disk.device, &disk.scheduler)
            && scheduler != "none"
            && !disk.rotational
        {
            let finding = format!("{device} has the scheduler {scheduler}, which only costs time");
            self.remedy(finding, &[&format!("echo none > /sys/block/{device}/queue/scheduler")]);
        }
        if let Some(sync) = sync.filter(|sync| sync.p50_ns > SLOW_SYNC_NS) {
            let ms = |ns: u64| ns as f64 / 1e6;
            let finding = format!(
                "a sync takes {:.1} ms (p99 {:.1} ms), and acks=all waits for one: use a disk with \
                 power-loss protection; or, for topics that may lose their last moments with the \
                 power, odradek.durability=write-cache",
                ms(sync.p50_ns),
                ms(sync.p99_ns)
            );
            self.remedy(
                finding,
                &["odradek config alter --topic TOPIC --set odradek.durability=write-cache"],
            );
        }
    }

    fn limits(&mut self, machine: &Machine) {
        if let Some(files) = machine.open_files_max.filter(|&files| files < OPEN_FILES_WANTED) {
            let finding = format!(
                "{files} open files are allowed; each connection takes one, each partition in use another"
            );
            self.remedy(finding, &["systemctl edit odradek    # [Service] LimitNOFILE=1048576"]);
        }
        if let Some(bytes) = machine.locked_memory_max.filter(|&bytes| bytes < LOCKED_WANTED) {
            let finding =
                format!("{bytes} bytes of locked memory are allowed; io_uring needs more");
            self.remedy(finding, &["systemctl edit odradek    # [Service] LimitMEMLOCK=infinity"]);
        }
        if machine.io_uring_disabled {
            let finding = "the kernel was told to refuse io_uring to all, or to all but root; \
                           without it no broker starts";
            self.remedy(finding, &["sysctl -w kernel.io_uring_disabled=0"]);
        }
        if release(&machine.kernel).is_some_and(|release| release < KERNEL_MIN) {
            let finding = format!(
                "the kernel is {}; {}.{} is the oldest that a broker runs on",
                machine.kernel, KERNEL_MIN.0, KERNEL_MIN.1
            );
            self.remedy(finding, &["apt-get full-upgrade && reboot    # on Debian and Ubuntu"]);
        }
    }

    /// The settings as a configuration file.
    pub(super) fn to_toml(&self) -> String {
        let mut text = String::from(
            "# Made by `odradek tune` for one machine; `odradek config reference` explains every key.\n",
        );
        for setting in &self.settings {
            text += &format!("\n# {}\n{} = {}\n", setting.why, setting.key, setting.value);
        }
        text
    }
}

/// Major and minor number of a kernel release.
fn release(kernel: &str) -> Option<(u32, u32)> {
    let mut parts = kernel.split(|c: char| !c.is_ascii_digit());
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

/// The minimum number of cores for pinning. With fewer, clients and the kernel need all of them at
/// times.
const PINNED_FROM: usize = 4;
/// Kafka's port; further brokers on the machine take the ones after it.
const FIRST_PORT: usize = 9092;
/// The default of `cores.memory.bytes`, and the step to which suggestions are rounded.
const MEMORY_DEFAULT: u64 = 384 << 20;
const MEMORY_STEP: u64 = 64 << 20;
/// The file systems whose direct I/O does not block.
const DISK_FILE_SYSTEMS: [&str; 2] = ["xfs", "ext4"];
/// A sync that takes longer is slow. Disks with a power-loss-protected cache need a tenth of this.
const SLOW_SYNC_NS: u64 = 2_000_000;
/// Enough for 10 000 connections and a few thousand partitions.
const OPEN_FILES_WANTED: u64 = 65_536;
/// Kernels before 5.12 count io_uring's memory against the locked memory limit.
const LOCKED_WANTED: u64 = 512 << 10;
const KERNEL_MIN: (u32, u32) = (5, 8);
