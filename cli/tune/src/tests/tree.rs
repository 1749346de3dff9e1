//! Made-up `/sys` and `/proc` trees in a temporary directory, with the links that Linux makes.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use config::{Config, cpus};

use super::{parse, put};
use crate::advice::{Advice, advise};
use crate::plan::Plan;

pub(super) struct Tree {
    dir: tempfile::TempDir,
    cpus: usize,
}

impl Tree {
    /// A machine of 256 GiB. The siblings of CPU n are n + `cores` and so on, and each NUMA node
    /// has a run of cores.
    pub(super) fn new(cores: usize, threads: usize, nodes: usize) -> Self {
        let tree = Self { dir: tempfile::tempdir().expect("a directory"), cpus: cores * threads };
        let all = format!("0-{}", tree.cpus - 1);
        tree.put("proc/self/status", &format!("Cpus_allowed_list:\t{all}"));
        tree.put("sys/devices/system/cpu/online", &all);
        tree.put("proc/meminfo", "MemTotal:       268435456 kB");
        tree.put("proc/sys/kernel/hostname", "storage-1");
        tree.put("proc/sys/net/core/rps_sock_flow_entries", "0");
        tree.put("proc/irq/default_smp_affinity", "ff");
        let heads: Vec<String> = (0..tree.cpus).map(|cpu| format!("CPU{cpu}")).collect();
        tree.put("proc/interrupts", &heads.join(" "));
        tree.put("proc/self/mountinfo", "1 0 0:1 / / rw - xfs none rw");
        for cpu in 0..tree.cpus {
            let (core, dir) = (cpu % cores, format!("sys/devices/system/cpu/cpu{cpu}"));
            let siblings: Vec<usize> = (0..threads).map(|nth| core + nth * cores).collect();
            tree.put(&format!("{dir}/topology/thread_siblings_list"), &cpus::list(&siblings));
            // The ids repeat, as in a package of several dies.
            tree.put(&format!("{dir}/topology/core_id"), &(core % 4).to_string());
            tree.put(&format!("{dir}/node{}/cpulist", core * nodes / cores), "");
        }
        tree
    }

    /// The manual's example: two sockets of 32 cores with SMT, each with two drives and a card.
    pub(super) fn two_sockets() -> Self {
        let tree = Self::new(64, 2, 2);
        for nth in 0..4 {
            let drive = tree.drive(nth, i32::from(nth >= 2));
            tree.mount(&format!("/data{nth}"), &drive);
        }
        tree.card("eth0", 0, 8, 100);
        tree.card("eth1", 1, 8, 200);
        tree.stack("bond0", &["eth0", "eth1"]);
        tree
    }

    pub(super) fn root(&self) -> &Path {
        self.dir.path()
    }

    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.root().join(path)
    }

    pub(super) fn put(&self, path: &str, line: &str) {
        put(self.root(), path, &format!("{line}\n"));
    }

    pub(super) fn read(&self, path: &str) -> String {
        fs::read_to_string(self.path(path)).expect(path).trim().to_owned()
    }

    pub(super) fn append(&self, path: &str, line: &str) {
        self.put(path, &format!("{}\n{line}", self.read(path)));
    }

    pub(super) fn remove(&self, path: &str) {
        let full = self.path(path);
        fs::remove_file(&full).or_else(|_| fs::remove_dir_all(&full)).expect(path);
    }

    pub(super) fn link(&self, path: &str, target: &str) {
        let path = self.path(path);
        fs::create_dir_all(path.parent().expect("below the root")).expect("a directory");
        symlink(self.path(target), path).expect("a link");
    }

    /// Adds an interrupt that has fired, and that all CPUs may receive.
    pub(super) fn interrupt(&self, number: usize, name: &str) {
        let counts = " 1".repeat(self.cpus);
        self.append("proc/interrupts", &format!("{number}:{counts} PCI-MSIX 0-edge {name}"));
        self.put(&format!("proc/irq/{number}/smp_affinity_list"), &format!("0-{}", self.cpus - 1));
    }

    /// Adds a card whose control interrupt is `first - 1`, and whose queue n has `first + n`.
    pub(super) fn card(&self, name: &str, node: i32, queues: usize, first: usize) {
        let mut names = vec![format!("mlx5_async0@pci:{name}")];
        names.extend((0..queues).map(|queue| format!("mlx5_comp{queue}@pci:{name}")));
        self.card_with(name, node, queues, first - 1, &names);
    }

    /// Adds a card with these interrupts. Its device is a child of the PCI function, as virtio's.
    pub(super) fn card_with(
        &self,
        name: &str,
        node: i32,
        queues: usize,
        first: usize,
        irqs: &[String],
    ) {
        let function = format!("sys/devices/pci0/{first}");
        let dir = format!("{function}/child/net/{name}");
        self.put(&format!("{function}/numa_node"), &node.to_string());
        for (number, irq) in (first..).zip(irqs) {
            self.put(&format!("{function}/msi_irqs/{number}"), "msix");
            self.interrupt(number, irq);
        }
        self.put(&format!("{dir}/operstate"), "up");
        for queue in 0..queues {
            self.put(&format!("{dir}/queues/rx-{queue}/rps_cpus"), "00000000,00000000");
            self.put(&format!("{dir}/queues/rx-{queue}/rps_flow_cnt"), "0");
            self.put(&format!("{dir}/queues/tx-{queue}/xps_cpus"), "00000000,00000000");
        }
        self.link(&format!("{dir}/device"), &format!("{function}/child"));
        self.link(&format!("sys/class/net/{name}"), &dir);
    }

    /// Adds a virtual interface, such as a bond or a VLAN.
    pub(super) fn stack(&self, name: &str, lower: &[&str]) {
        self.put(&format!("sys/class/net/{name}/operstate"), "up");
        for lower in lower {
            let link = format!("sys/class/net/{name}/lower_{lower}");
            self.link(&link, &format!("sys/class/net/{lower}"));
        }
    }

    /// Adds an NVMe drive, and returns its directory.
    pub(super) fn drive(&self, nth: usize, node: i32) -> String {
        let function = format!("sys/devices/pci1/{nth}");
        let dir = format!("{function}/nvme/nvme{nth}/nvme{nth}n1");
        self.put(&format!("{function}/numa_node"), &node.to_string());
        self.put(&format!("{dir}/queue/scheduler"), "[none] mq-deadline");
        dir
    }

    /// Adds a partition to a block device, and returns its directory.
    pub(super) fn partition(&self, device: &str, nth: usize) -> String {
        let dir = format!("{device}/{}p{nth}", last(device));
        self.put(&format!("{dir}/partition"), &nth.to_string());
        dir
    }

    /// Adds an md array or a device-mapper target, and returns its directory.
    pub(super) fn array(&self, name: &str, members: &[&str]) -> String {
        let dir = format!("sys/devices/virtual/block/{name}");
        for member in members {
            self.link(&format!("{dir}/slaves/{}", last(member)), member);
        }
        dir
    }

    pub(super) fn mount(&self, point: &str, device: &str) {
        let minor = self.read("proc/self/mountinfo").lines().count();
        self.link(&format!("sys/dev/block/259:{minor}"), device);
        self.append("proc/self/mountinfo", &format!("2 1 259:{minor} / {point} rw - xfs none rw"));
    }

    pub(super) fn plan(&self, options: &str) -> Plan {
        Plan::make(self.root(), &parse(options).expect(options)).expect(options)
    }

    pub(super) fn advice(&self, options: &str) -> Advice {
        advise(&self.plan(options), &parse(options).expect(options), &[])
    }

    /// The advised settings, as a broker would load them.
    pub(super) fn config(&self, options: &str) -> Config {
        let text = self.advice(options).to_toml();
        let config = Config::builder().toml(Path::new("tuned.toml"), &text).build();
        config.unwrap_or_else(|errors| panic!("{errors}\n{text}"))
    }

    /// Asserts that the options are rejected with a message that has all of `parts`.
    pub(super) fn rejects(&self, options: &str, parts: &[&str]) {
        let plan = Plan::make(self.root(), &parse(options).expect(options));
        let error = plan.expect_err(options).to_string();
        assert!(parts.iter().all(|part| error.contains(part)), "{error}");
    }
}

fn last(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}
