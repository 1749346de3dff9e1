//! Three-node clusters: the invariants hold for a few seeds, and a seed determines the whole run.

use sim::{Fault, GroupType, Options, campaign, replay_command, run};

use crate::size;

#[test]
fn some_seeds_hold() {
    let seeds = size(6, 16);
    let summary = campaign(1, seeds, OPTIONS, |outcome| {
        for violation in &outcome.violations {
            println!("{violation}\n  {}", replay_command(outcome.seed, OPTIONS));
        }
    });
    println!("{} operations, {:?}", summary.operations, summary.faults);
    assert!(summary.failed.is_empty(), "{} seeds failed", summary.failed.len());
    assert!(summary.role_changes >= seeds / 2, "roles changed in {}", summary.role_changes);
    assert!(summary.core_moves >= seeds * 5, "{} moves between cores", summary.core_moves);
}

#[test]
fn seeds_with_share_groups_and_streams_groups_hold() {
    for (groups, seeds) in [(GroupType::Share, size(2, 6)), (GroupType::Streams, size(1, 2))] {
        let summary = campaign(1, seeds, Options { groups, ..Options::new(3, 500) }, |_| ());
        assert!(summary.failed.is_empty(), "{groups}: {:#?}", summary.failed);
        assert_eq!(summary.seeds, seeds);
    }
}

#[test]
fn the_cluster_survives_the_faults_of_one_voter_or_disk() {
    for fault in
        [Fault::MovedVoter, Fault::RefusedVoter, Fault::DamagedVoter, Fault::DamagedReplicas]
    {
        let options = Options { fault: Some(fault), ..Options::new(3, 100) };
        let summary = campaign(1, 2, options, |_| ());
        assert!(summary.failed.is_empty(), "{fault}: {:#?}", summary.failed);
        assert!(summary.faults.contains_key(&fault), "{fault} never happened");
    }
}

#[test]
fn seeds_with_tiered_storage_hold() {
    for (nodes, seeds) in [(1, 4), (3, 3)] {
        let mut missing = vec!["segments uploaded", "segments deleted", "downloads of records"];
        // Any change of timing gives each seed another history, and not every history deletes a segment.
        for (first, count) in std::iter::once((1, seeds)).chain((seeds + 1..12).map(|it| (it, 1))) {
            let options = Options { is_tiered: true, ..Options::new(nodes, 300) };
            let summary = campaign(first, count, options, |_| ());
            assert!(summary.failed.is_empty(), "{nodes} nodes: {:#?}", summary.failed);
            missing.retain(|work| !summary.tiered.contains_key(*work));
            if missing.is_empty() {
                break;
            }
        }
        assert!(missing.is_empty(), "{nodes} nodes: {missing:?}");
    }
}

#[test]
fn seeds_that_gather_and_spread_topics_hold() {
    let share = Options { groups: GroupType::Share, ..OPTIONS };
    let tiered = Options { is_tiered: true, ..OPTIONS };
    let mut spreads = 0;
    for (seed, options) in [(102, OPTIONS), (105, OPTIONS), (108, share), (111, tiered)] {
        let outcome = run(seed, options);
        let replay = replay_command(seed, options);
        assert!(outcome.violations.is_empty(), "{:#?}\n  {replay}", outcome.violations);
        spreads += outcome.spreads;
    }
    assert!(spreads >= 4, "topics were spread {spreads} times");
}

#[test]
fn the_same_seed_gives_the_same_history() {
    let (one, other) = (run(1, OPTIONS), run(1, OPTIONS));
    assert_eq!((one.hash, one.operations), (other.hash, other.operations));
}

const OPTIONS: Options = Options::new(3, 300);
