//! A sample of each sweep passes. `.ci/release sweeps` tries a tenth of the cases, and `.ci/search` any of them.

use std::sync::Mutex;

use sim::{Sweep, SweepKind};

#[test]
fn a_sample_of_the_damages_passes() {
    sample(SweepKind::Damage, 1);
}

#[test]
fn a_sample_of_the_failed_calls_passes() {
    sample(SweepKind::Calls, 1);
}

#[test]
fn the_damages_that_have_shown_faults_pass() {
    for pattern in [
        // An offset that no checksum covers.
        "restart/1/*/main-0/*.log/flip-266",
        "compaction/1/*/main-0/*0.log*/flip-7",
        "compaction/3/*/main-0/*0.log/flip-7",
        // A leader epoch that recovery rejects, and one that only the other replicas contradict.
        "transactions/3/*/main-0/*0.log/flip-15",
        "directories/3/*/main-0/*1.log/flip-15",
        "fewer-cores/3/*/main-0/*1.log/flip-15",
        // An aborted transaction that no index lists.
        "transactions/1/*/main-0/*0.log/flip-15",
        "roll/1/*/main-0/*.txnindex/cut-0",
        // An emptied segment before the last one.
        "directories/1/*/main-0/*1.log/cut-0",
        // Two copies of a partition, and one does not name its topic.
        "directories/1/*/main-0/partition.metadata/cut-0",
        // A wrong position in the offset index of the metadata log.
        "*/3/*/__cluster_metadata-0/*0.index/flip-7",
        // The error has to name the file.
        "first-start/1/*/meta.properties/flip-47",
    ] {
        assert!(passed(&only(SweepKind::Damage, pattern)) > 0, "{pattern}");
    }
}

#[test]
fn a_move_that_cannot_remove_the_old_copy_is_finished_by_a_later_start() {
    assert!(passed(&only(SweepKind::Calls, "directories/1/*-SyncDir/b*/io-error-file")) > 0);
}

#[test]
fn a_fault_during_a_deletion_or_an_undelete_hides_no_loss_and_stalls_nothing() {
    for (kind, pattern) in [
        (SweepKind::Calls, "undelete/1/*-Sync/a/main-0/*0.log/io-error-disk"),
        (SweepKind::Calls, "undelete/1/*/a/main-0.kept*/no-space"),
        (SweepKind::Damage, "undelete/3/*/a/main-0.kept*0.log/missing"),
        (SweepKind::Damage, "undelete/1/*/a/main-0.kept*0.log/flip-275"),
    ] {
        assert!(passed(&only(kind, pattern)) > 0, "{pattern}");
    }
}

fn only(kind: SweepKind, pattern: &str) -> Sweep {
    Sweep { only: vec![pattern.to_owned()], ..Sweep::new(kind) }
}

/// Tries `count` cases for each history and number of replicas.
fn sample(kind: SweepKind, count: usize) {
    assert_eq!(passed(&Sweep { sample: Some(count), ..Sweep::new(kind) }), count * RUNS);
}

/// The number of cases, all of which have to pass.
fn passed(sweep: &Sweep) -> usize {
    let results = Mutex::new(Vec::new());
    sweep.run(&|name, failure| {
        let failure = failure.map(|what| format!("{name}: {what}"));
        results.lock().expect("no thread panics").push(failure);
    });
    let results = results.into_inner().expect("no thread panics");
    let failed: Vec<_> = results.iter().flatten().collect();
    assert!(failed.is_empty(), "see `odradek sim --sweep KIND --case NAME --trace`: {failed:#?}");
    results.len()
}

/// The histories, counted once for each number of replicas.
const RUNS: usize = 36;
