//! Shows that the simulator finds bugs: each planted bug is found by one of the first seeds.
//!
//! The gate plants a few bugs in each mode, and `.ci/release plants` all of them.

use std::sync::Mutex;
use std::{slice, thread};

use sim::{Fault, GroupType, Operator, Options, Outcome, PlantedBug, run};

use crate::size;

#[test]
fn bugs_of_a_single_node_are_found() {
    let few = [PlantedBug::SkippedSync, PlantedBug::EarlyHandover, PlantedBug::LostMarkers];
    find(size(&few[..], &PlantedBug::ALL), Options::new(1, 500));
}

#[test]
fn bugs_of_share_groups_are_found() {
    find(
        some(&PlantedBug::OF_QUEUES),
        Options { groups: GroupType::Share, ..Options::new(1, 500) },
    );
}

#[test]
fn bugs_that_only_clusters_show_are_found() {
    let few = [PlantedBug::UnsyncedFetch];
    find(size(&few[..], &PlantedBug::OF_CLUSTERS), Options::new(3, 300));
}

#[test]
fn bugs_of_tiered_storage_are_found() {
    let few = [PlantedBug::EarlyLocalRetention, PlantedBug::UnannouncedUploads];
    find(
        size(&few[..], &PlantedBug::OF_TIERS),
        Options { is_tiered: true, ..Options::new(1, 400) },
    );
}

#[test]
fn bugs_that_an_operator_meets_are_found() {
    find(
        some(&PlantedBug::OF_OPERATORS),
        Options { operator: Some(Operator::Careful), ..Options::new(1, 0) },
    );
}

#[test]
fn bugs_that_only_full_budgets_show_are_found() {
    find(some(&PlantedBug::OF_PRESSURE), Options { is_under_pressure: true, ..Options::new(3, 0) });
}

#[test]
fn bugs_that_pods_meet_are_found() {
    find(some(&PlantedBug::OF_PODS), Options { has_pods: true, ..Options::new(3, 0) });
}

#[test]
fn bugs_that_long_absences_show_are_found() {
    find(some(&PlantedBug::OF_ABSENCES), Options { has_absences: true, ..Options::new(3, 0) });
}

#[test]
fn bugs_of_mirrors_are_found() {
    find(some(&PlantedBug::OF_MIRRORS), Options { has_mirror: true, ..Options::new(3, 0) });
}

/// All of these bugs in `.ci/release`. The gate plants the one that the earliest seed finds.
fn some(plants: &[PlantedBug]) -> &[PlantedBug] {
    let earliest = plants.iter().min_by_key(|plant| first_seed(**plant)).expect("a bug");
    size(slice::from_ref(earliest), plants)
}

fn find(plants: &[PlantedBug], options: Options) {
    let queue = Mutex::new(plants.to_vec());
    let missed = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                loop {
                    // Release the lock before the search.
                    let next = queue.lock().expect("no one panics with it").pop();
                    let Some(plant) = next else { return };
                    match hunt(plant, options) {
                        Some(found) => {
                            let first = &found.violations[0];
                            println!("{plant:<20} seed {:>3}  {first}", found.seed);
                        }
                        None => missed.lock().expect("no one panics with it").push(plant),
                    }
                }
            });
        }
    });
    let missed = missed.into_inner().expect("no one panics with it");
    assert!(missed.is_empty(), "not found within {SEEDS} seeds: {missed:?}");
}

/// A run that shows the bug.
fn hunt(plant: PlantedBug, options: Options) -> Option<Outcome> {
    let groups =
        if plant == PlantedBug::EarlyTaskHandover { GroupType::Streams } else { options.groups };
    // Only a follower joins.
    let options = match plant {
        PlantedBug::JoinWithoutProducers => Options { nodes: 3, operations: 300, ..options },
        _ => options,
    };
    let options = Options { plant: Some(plant), fault: needed_fault(plant), groups, ..options };
    let first = first_seed(plant);
    (first..=SEEDS.max(first + SEEDS / 2)).chain(1..first).map(|seed| run(seed, options)).find(
        |outcome| {
            let mut found = outcome.violations.iter().map(|violation| violation.invariant);
            found.any(|invariant| watcher(plant).is_none_or(|watcher| watcher == invariant))
        },
    )
}

/// Where the search begins: for a bug that few seeds find, the one that this test has printed for it. If
/// that seed no longer finds the bug, the search only takes longer.
fn first_seed(plant: PlantedBug) -> u64 {
    match plant {
        PlantedBug::KeptFrames => 168,
        PlantedBug::CleanAfterLoss => 109,
        PlantedBug::AckBeforeSync => 86,
        PlantedBug::EarlySync => 60,
        PlantedBug::OldEpochsTaken => 18,
        PlantedBug::LateEpoch => 17,
        PlantedBug::FullIsr => 15,
        PlantedBug::RemoteOutOfRange => 14,
        PlantedBug::UncheckedPeers => 11,
        PlantedBug::SecondCluster | PlantedBug::JoinWithoutProducers => 10,
        PlantedBug::OvertakenRequests => 9,
        PlantedBug::UncommittedChanges | PlantedBug::SkippedTruncation => 8,
        PlantedBug::StaleCommits => 8,
        PlantedBug::EarlyIsr | PlantedBug::UnreachedLeaders => 7,
        PlantedBug::MissedTombstones => 6,
        PlantedBug::UncomparedReplicas => 5,
        PlantedBug::OpenAtFailover => 4,
        PlantedBug::UnannouncedDeletions
        | PlantedBug::UnstableUploads
        | PlantedBug::ForgottenRemoteAborts => 3,
        PlantedBug::LeftIndexes | PlantedBug::InheritedWatermark => 3,
        _ => 1,
    }
}

/// The fault that exposes the bug, if the plans of the first seeds may lack it.
fn needed_fault(plant: PlantedBug) -> Option<Fault> {
    match plant {
        PlantedBug::ForgottenVotes => Some(Fault::SplitVote),
        PlantedBug::UncommittedChanges => Some(Fault::Isolation),
        PlantedBug::CleanAfterLoss => Some(Fault::DamagedReplicas),
        PlantedBug::StaleAddresses => Some(Fault::MovedVoter),
        PlantedBug::LateVoters => Some(Fault::VoterChange),
        _ => None,
    }
}

/// The invariant that must find the bug. Another one might find it too, and hide that this one
/// misses it.
fn watcher(plant: PlantedBug) -> Option<&'static str> {
    match plant {
        PlantedBug::EarlyTaskHandover => Some("owned"),
        PlantedBug::IgnoredLocks => Some("share_holders"),
        PlantedBug::UnstoredAcknowledgements => Some("share_returns"),
        PlantedBug::ArchivedOnClose => Some("share_losses"),
        PlantedBug::EarlyStrays => Some("removals"),
        PlantedBug::LateEpoch | PlantedBug::CleanAfterLoss => Some("acked"),
        PlantedBug::EndlessSessions => Some("bounded"),
        PlantedBug::UnreportedFailure => Some("liveness"),
        PlantedBug::EarlyIsr | PlantedBug::UnsyncedFetch => Some("in_sync"),
        PlantedBug::ForgottenVotes | PlantedBug::MinorityMetadata | PlantedBug::LateVoters => {
            Some("quorum")
        }
        PlantedBug::UncommittedChanges | PlantedBug::StaleAddresses => Some("quorum"),
        PlantedBug::InheritedWatermark => Some("kafka_nodes"),
        PlantedBug::EarlyLocalRetention => Some("covered"),
        PlantedBug::RemoteOutOfRange | PlantedBug::SkippedRemoteSearch => Some("remote_reads"),
        PlantedBug::ForgottenRemoteAborts => Some("transactions"),
        PlantedBug::UnannouncedUploads | PlantedBug::UnstableUploads => Some("uploads"),
        PlantedBug::UnannouncedDeletions => Some("deletions"),
        PlantedBug::LocalStartAsLogStart => Some("log_start"),
        PlantedBug::JoinWithoutProducers => Some("joins"),
        PlantedBug::ForgottenCatalog => Some("catalogs"),
        PlantedBug::LeftIndexes => Some("leftovers"),
        PlantedBug::AppendsAwaitStore => Some("store_budget"),
        PlantedBug::ShortRestore => Some("restores"),
        PlantedBug::SecondCluster => Some("one_cluster"),
        PlantedBug::EarlyRetention => Some("kept"),
        PlantedBug::FullIsr => Some("well"),
        PlantedBug::SharedBudget | PlantedBug::KeptFrames => Some("progress"),
        PlantedBug::OvertakenRequests => Some("order"),
        PlantedBug::UncountedChunks => Some("memory"),
        PlantedBug::UncheckedPeers | PlantedBug::UnreachedLeaders => Some("liveness"),
        PlantedBug::UncomparedReplicas => Some("replicas"),
        PlantedBug::MissedTombstones => Some("compacted"),
        PlantedBug::SkippedCopies => Some("copied"),
        PlantedBug::WritableCopies => Some("read_only"),
        PlantedBug::OpenAtFailover => Some("failover"),
        PlantedBug::EarlyGroupOffsets => Some("copied_offsets"),
        PlantedBug::DiscardedTail => Some("switch"),
        PlantedBug::FalseLag => Some("silent_source"),
        _ => None,
    }
}

/// How many seeds to try. They pass without a planted bug, as `.ci/release seeds` shows.
const SEEDS: u64 = 100;
