//! Three replicas of one partition, without a network: the engine's partitions, the ISR state
//! machine and the controller together, on simulated disks and clocks.
//!
//! Brokers crash, alone or all at once, and lose what they had not synced. They pause and then
//! continue as if they still led. Leaders change, and the controller's responses come late or
//! never. Throughout, no acknowledged record is lost, replicas are equal below the high watermark,
//! and no offset that a client has read ever gets another record. Planted bugs show that each of
//! these is checked.

mod broker;
mod cluster;
mod desk;
mod fetch;
mod history;

use std::panic::{AssertUnwindSafe, catch_unwind};

use wire::plant::PlantedBug;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

#[test]
fn nothing_that_was_promised_is_lost() {
    let first = number("ODRADEK_SEED").unwrap_or(0);
    let count = if std::env::var_os("ODRADEK_SLOW").is_some() { 24 } else { 6 };
    let count = number("ODRADEK_SEEDS").unwrap_or(count);
    for seed in first..first + count {
        let acked = cluster::run(seed, None);
        // The count can be low if a disk is slow and brokers are down most of the time.
        assert!(acked > 30, "seed {seed}: only {acked} records were acknowledged");
    }
}

/// Tries seeds until the planted bug is found. Every change of the engine's I/O shifts their schedules, and some
/// bugs show in few of them. So the search begins at `first`, the seed that this test has printed for the bug.
/// If that seed no longer finds it, the search only takes longer.
fn finds(plant: PlantedBug, first: u64) {
    let found = (first..1_000).chain(0..first).find_map(|seed| {
        let run = catch_unwind(AssertUnwindSafe(|| cluster::run(seed, Some(plant))));
        run.err().map(|panic| (seed, panic))
    });
    let Some((seed, panic)) = found else { panic!("{plant} was not found") };
    let said = panic.downcast_ref::<String>().cloned().unwrap_or_default();
    eprintln!("{plant} found with seed {seed}: {}", &said[..said.len().min(300)]);
}

#[test]
fn a_truncation_that_is_left_out_is_found() {
    finds(PlantedBug::SkippedTruncation, 0);
}

#[test]
fn an_in_sync_set_that_grows_too_early_is_found() {
    finds(PlantedBug::EarlyIsr, 392);
}

#[test]
fn a_fetch_that_takes_what_was_read_for_synced_is_found() {
    finds(PlantedBug::UnsyncedFetch, 21);
}
