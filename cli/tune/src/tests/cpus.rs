//! How the CPUs of made-up machines are divided.

use config::cpus::list;

use super::tree::Tree;
use super::{parse, setting};

/// The advised `cores.cpus` and `cores.interrupts.cpus`.
fn divided(tree: &Tree, options: &str) -> [String; 2] {
    let config = tree.config(options);
    [list(config.cpus()), list(config.interrupt_cpus())]
}

#[test]
fn one_physical_core_in_16_handles_interrupts_on_each_node() {
    for ((cores, threads, nodes), expected) in [
        ((16, 1, 1), ["1-15", "0"]),
        ((8, 2, 1), ["1-7", "0,8"]),
        ((8, 2, 2), ["1-7", "0,8"]),
        ((17, 1, 1), ["2-16", "0-1"]),
        ((64, 1, 2), ["2-31,34-63", "0-1,32-33"]),
        ((32, 2, 2), ["1-15,17-31", "0,16,32,48"]),
        ((128, 2, 2), ["4-63,68-127", "0-3,64-67,128-131,192-195"]),
        (
            (64, 4, 4),
            ["1-15,17-31,33-47,49-63", "0,16,32,48,64,80,96,112,128,144,160,176,192,208,224,240"],
        ),
        ((20, 1, 20), ["1-19", "0"]),
    ] {
        assert_eq!(divided(&Tree::new(cores, threads, nodes), ""), expected, "{cores} cores");
    }
}

#[test]
fn a_single_interrupt_core_is_on_the_node_of_the_card() {
    let tree = Tree::new(8, 2, 2);
    tree.card("eth0", 1, 2, 100);
    assert_eq!(divided(&tree, ""), ["0-3,5-7", "4,12"]);
}

#[test]
fn offline_cpus_are_not_used_although_the_affinity_names_them() {
    let tree = Tree::new(32, 2, 2);
    // Core 0 is offline, and core 5 has only its second CPU.
    tree.put("sys/devices/system/cpu/online", "1-4,6-31,33-63");
    assert_eq!(divided(&tree, ""), ["2-4,6-15,17-31,37", "1,16,33,48"]);
    tree.rejects("--reserved-cpus 4-5", &["--reserved-cpus 4-5", "CPU 5 is", "1-4,6-31,33-63"]);
    tree.rejects("--interrupt-cpus 64", &["--interrupt-cpus 64", "name only CPUs of 1-4"]);
}

#[test]
fn reserved_cpus_keep_their_physical_cores_free() {
    let tree = Tree::new(32, 2, 2);
    assert_eq!(divided(&tree, "--reserved-cpus 33,0"), ["3-15,17-31", "2,16,34,48"]);
    assert_eq!(divided(&tree, "--reserved-cpus 0 --interrupt-cpus 0,63"), ["1-30", "0,63"]);
    tree.rejects("--reserved-cpus 0-31", &["[0-63]", "32 physical cores", "at least 1", "fewer"]);
    tree.rejects("--reserved-cpus 16-31 --numa-node 1", &["16 physical cores of NUMA node 1"]);
}

#[test]
fn reserving_pins_a_broker_that_would_not_be_pinned_otherwise() {
    assert_eq!(divided(&Tree::new(3, 1, 1), "--reserved-cpus 0"), ["1-2", ""]);
    let tree = Tree::new(16, 1, 1);
    tree.put("proc/self/cgroup", "0::/a");
    tree.put("sys/fs/cgroup/a/cpu.max", "350000 100000");
    assert_eq!(divided(&tree, ""), ["", ""]);
    assert_eq!(divided(&tree, "--reserved-cpus 0-1"), ["2-4", ""]);
    assert_eq!(setting(&tree.advice("--interrupt-cpus 0"), "cores.spin.us"), None);
}

#[test]
fn only_dedicated_cores_spin() {
    for (cores, spin_us) in [(16, 50), (3, 0)] {
        assert_eq!(Tree::new(cores, 1, 1).config("").cores_spin_us, spin_us);
    }
}

#[test]
fn malformed_options_are_errors_of_the_command_line() {
    for list in ["3-1", "a", "1,1", "5000", ""] {
        let error = parse(&format!("--reserved-cpus={list}")).expect_err(list);
        assert_eq!(error.exit_code(), 2);
        let text = error.to_string();
        assert!(text.contains(&format!("'{list}'")) && text.contains("0 to 4095"), "{text}");
    }
    for options in ["--rack a", "--numa-node 0 --rack=", "--numa-node=-1", "--data a,,b"] {
        assert_eq!(parse(options).expect_err(options).exit_code(), 2);
    }
}

#[test]
fn missing_files_still_give_a_configuration() {
    let tree = Tree::two_sockets();
    for path in ["proc/interrupts", "proc/irq", "proc/self/mountinfo", "proc/sys", "proc/meminfo"] {
        tree.remove(path);
        assert_eq!(divided(&tree, "--data /data0")[0], "2-31,34-63", "without {path}");
    }
    tree.put("proc/self/status", "Name:\todradek");
    assert_eq!(divided(&tree, "")[0], "2-31,34-63");
    tree.remove("sys");
    assert_eq!(tree.config("").cores_count, 1);
    tree.put("proc/self/status", "Cpus_allowed_list:\t0-63");
    assert_eq!(divided(&tree, ""), ["4-63", "0-3"]);
    tree.remove("proc");
    tree.rejects("", &["/proc/self/status", "mount"]);
}
