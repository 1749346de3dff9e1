//! How directories and interfaces are resolved to devices, and paired with NUMA nodes.

use std::path::Path;

use clap::Parser as _;
use config::cpus::list;

use super::tree::Tree;
use super::{Cli, parse};
use crate::advice::Remedy;

const DATA: &str = "--data /data0,/data1 --data /data2,/data3";

fn drives(tree: &Tree, dir: &str) -> Vec<String> {
    let mut args = parse("").expect("valid");
    args.data = vec![dir.into()];
    let plan = super::Plan::make(tree.root(), &args).expect("a plan");
    let drives = plan.machine.disks[0].drives.iter();
    drives.map(|drive| format!("{} {:?}", drive.name, drive.node)).collect()
}

fn finding(tree: &Tree, options: &str, part: &str) -> Remedy {
    let advice = tree.advice(options);
    let mut found = advice.remedies.iter().filter(|remedy| remedy.finding.contains(part));
    let remedy = found.next().unwrap_or_else(|| panic!("{part}: {advice:?}")).clone();
    assert!(found.next().is_none(), "{advice:?}");
    remedy
}

#[test]
fn partitions_arrays_and_mapped_devices_are_resolved_to_their_drives() {
    let tree = Tree::new(16, 1, 2);
    let (near, far) = (tree.drive(0, 0), tree.drive(1, 1));
    let members = [tree.partition(&near, 1), tree.partition(&near, 2), tree.partition(&far, 1)];
    let array = tree.array("md0", &members.each_ref().map(String::as_str));
    tree.mount("/data0", &tree.array("dm-0", &[&tree.partition(&array, 1)]));
    tree.mount("/data1", &tree.partition(&far, 2));
    tree.put(&format!("{far}/queue/scheduler"), "none [kyber]");
    assert_eq!(drives(&tree, "/data0/kafka"), ["nvme0n1 Some(0)", "nvme1n1 Some(1)"]);
    assert_eq!(drives(&tree, "/data1"), ["nvme1n1 Some(1)"]);
    let options = "--data /data0,/data1";
    let scheduler = finding(&tree, options, "kyber");
    assert_eq!(scheduler.commands, ["echo none > /sys/block/nvme1n1/queue/scheduler"]);
    finding(&tree, options, "/data0 is on dm-0, whose drives are attached to NUMA nodes 0-1");
    finding(&tree, options, "/data0 and /data1 share the drive nvme1n1");
}

#[test]
fn unusual_mounts_are_resolved() {
    let tree = Tree::new(16, 1, 2);
    tree.mount(r"/data\040set", &tree.drive(0, -1));
    assert_eq!(drives(&tree, "/data set/a"), ["nvme0n1 None"]);

    tree.drive(1, 1);
    let subsystem = "sys/devices/virtual/nvme-subsystem/nvme-subsys1";
    tree.link(&format!("{subsystem}/nvme1"), "sys/devices/pci1/1/nvme/nvme1");
    tree.put(&format!("{subsystem}/nvme1n1/queue/rotational"), "0");
    tree.mount("/multipath", &format!("{subsystem}/nvme1n1"));
    assert_eq!(drives(&tree, "/multipath"), ["nvme1n1 Some(1)"]);

    tree.link("sys/class/block/nvme2n1", &tree.drive(2, 0));
    tree.append("proc/self/mountinfo", "9 1 0:40 / /pool rw - btrfs /dev/nvme2n1 rw");
    assert_eq!(drives(&tree, "/pool"), ["nvme2n1 Some(0)"]);

    tree.mount("/circle", &tree.array("md1", &["sys/devices/virtual/block/md1"]));
    assert!(drives(&tree, "/circle").is_empty());
}

#[test]
fn a_symbolic_link_leads_to_the_drive_of_its_target() {
    let tree = Tree::new(16, 1, 1);
    tree.put("mounted/file", "");
    tree.link("alias", "mounted");
    let mounted = tree.path("mounted").canonicalize().expect("it exists");
    let (mounted, alias) = (mounted.display(), tree.path("alias").display().to_string());
    tree.mount(&mounted.to_string(), &tree.drive(0, 0));
    assert_eq!(drives(&tree, &format!("{alias}/new")), ["nvme0n1 Some(0)"]);
    tree.rejects(&format!("--data {mounted},{alias}"), &[&alias, "same directory", "only once"]);
}

#[test]
fn bonds_and_vlans_are_resolved_to_their_cards() {
    let tree = Tree::two_sockets();
    tree.stack("bond0.7", &["bond0"]);
    tree.stack("lo", &[]);
    tree.put("sys/class/net/bonding_masters", "bond0");
    tree.card("eth2", 0, 1, 300);
    tree.card("eth3", 0, 1, 400);
    tree.put("sys/class/net/eth3/operstate", "down");
    let cards = |options: &str| -> Vec<String> {
        tree.plan(options).machine.cards.into_iter().map(|card| card.name).collect()
    };
    assert_eq!(cards(""), ["eth0", "eth1", "eth2"]);
    assert_eq!(cards("--interface bond0.7"), ["eth0", "eth1"]);
    assert_eq!(cards("--interface bond0,eth1 --interface eth3"), ["eth0", "eth1", "eth3"]);
    let known = "[bond0, bond0.7, eth0, eth1, eth2, eth3, lo]";
    tree.rejects("--interface eth9", &["--interface eth9", known, "Name one"]);
    tree.rejects("--interface ..", &["no such interface"]);
    tree.rejects("--interface lo", &["--interface lo", "no network card", "name a card"]);
}

#[test]
fn brokers_of_one_machine_share_a_rack_and_nothing_else() {
    let tree = Tree::two_sockets();
    let options = format!("{DATA} --reserved-cpus 31");
    assert_eq!(tree.config(&options).log_dirs().len(), 4);
    let remedy = finding(&tree, &options, "NUMA nodes 0-1");
    let expected = [("2-30", ["/data0", "/data1"]), ("34-63", ["/data2", "/data3"])];
    assert_eq!(remedy.commands[2..], ["sh numa-0.sh"]);
    for (node, (command, (cpus, dirs))) in remedy.commands.iter().zip(expected).enumerate() {
        let options = command.strip_prefix("odradek tune").expect(command);
        let config = tree.config(options);
        assert_eq!(list(config.cpus()), cpus);
        assert_eq!(config.log_dirs(), dirs.map(Path::new));
        assert_eq!(config.broker_rack.as_deref(), Some("storage-1"));
        assert_eq!((config.cores_numa_node as usize, config.cores_memory_bytes), (node, 64 << 30));
        let serve = &finding(&tree, options, "as many racks").commands[0];
        assert!(serve.contains(["--listen HOST:9092", "--listen HOST:9094"][node]), "{serve}");
        let parsed = Cli::try_parse_from(serve.split(' ')).expect("a command of this program");
        assert!(matches!(parsed, Cli::Serve(args) if args.listen.is_some()));
    }
}

#[test]
fn without_a_drive_on_each_node_the_advice_is_one_broker() {
    let tree = Tree::two_sockets();
    tree.mount("/data4", &tree.drive(4, -1));
    for options in ["--data /data0,/data1", "--data /data0,/data2,/data4", "--data /data4"] {
        let remedy = finding(&tree, options, "NUMA nodes 0-1");
        assert!(remedy.finding.contains("Keep this one broker"), "{remedy:?}");
        assert!(!remedy.commands.concat().contains("odradek"), "{remedy:?}");
    }
}

#[test]
fn a_broker_for_one_node_is_checked_against_the_machine() {
    let tree = Tree::two_sockets();
    tree.rejects("--numa-node 2", &["--numa-node 2", "NUMA nodes 0-1", "name one"]);
    tree.rejects("--numa-node 0 --data /data2", &["/data2", "NUMA node 1", "leave out"]);
    tree.put("proc/sys/kernel/hostname", "localhost.localdomain");
    tree.rejects("--numa-node 1 --data /data2", &["localhost.localdomain", "--rack NAME"]);
    tree.put("sys/devices/system/node/node1/meminfo", "\nNode 1 MemTotal:       33554432 kB");
    let config = tree.config("--numa-node 1 --data /data2 --rack a\"b");
    assert_eq!(
        (config.broker_rack.as_deref(), config.cores_memory_bytes),
        (Some("a\"b"), 16 << 30)
    );
}

#[test]
fn the_manual_shows_what_the_command_prints() {
    let manual = include_str!("../../../manual/tune.md");
    let options = format!("{DATA} --interface bond0 --reserved-cpus 31 --script queues.sh");
    let (plan, args) = (Tree::two_sockets().plan(&options), parse(&options).expect("valid"));
    let printed = [
        plan.report(&args),
        super::advise(&plan, &args, &[]).to_toml(),
        crate::shell::script(&plan, &args),
    ]
    .concat();
    let starts = ["NUMA node ", "cores.", "log.dirs", "put "];
    let shown = manual.lines().filter(|line| starts.iter().any(|start| line.starts_with(start)));
    let shown: Vec<&str> = shown.collect();
    assert!(shown.len() > 10, "{shown:?}");
    for line in shown {
        assert!(printed.lines().any(|it| it == line), "{line}\n{printed}");
    }
}
