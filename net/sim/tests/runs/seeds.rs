//! Single nodes: the invariants hold for many seeds, and a seed determines the whole run.

use sim::{GroupType, Options, Summary, campaign, replay_command, run};

use crate::size;

#[test]
fn many_seeds_hold() {
    // The averages of fewer seeds vary more.
    let (count, percent_with_role_changes, moves_per_seed) = size((24, 75, 3), (100, 85, 4));
    let summary = campaign(1, count, OPTIONS, |outcome| {
        for violation in &outcome.violations {
            println!("{violation}\n  {}", replay_command(outcome.seed, OPTIONS));
        }
    });
    let Summary { seeds, operations, role_changes, faults, .. } = &summary;
    println!("{operations} operations, {role_changes} of {seeds} with role changes, {faults:?}");
    assert!(summary.failed.is_empty(), "{} seeds failed", summary.failed.len());
    assert_eq!(summary.seeds, count);
    assert!(summary.operations >= count * u64::from(OPTIONS.operations));
    assert!(summary.faults.values().sum::<u64>() >= count);
    // Allow a few runs without a leader change: another fault may keep the node from serving at that time.
    assert!(
        summary.role_changes >= count * percent_with_role_changes / 100,
        "roles changed in {}",
        summary.role_changes
    );
    assert!(
        summary.core_moves >= count * moves_per_seed,
        "{} moves between cores",
        summary.core_moves
    );
}

#[test]
fn seeds_with_share_groups_and_streams_groups_hold() {
    for (groups, seeds) in [(GroupType::Share, size(6, 40)), (GroupType::Streams, size(4, 20))] {
        let options = Options { groups, ..OPTIONS };
        let summary = campaign(1, seeds, options, |_| ());
        assert!(summary.failed.is_empty(), "{groups}: {:#?}", summary.failed);
        assert!(summary.operations >= seeds * u64::from(options.operations));
        assert_eq!(run(1, options).hash, run(1, options).hash, "{groups}");
    }
}

#[test]
fn the_same_seed_gives_the_same_history() {
    for seed in 1..=size(2, 5) {
        let (one, other) = (run(seed, OPTIONS), run(seed, OPTIONS));
        assert_eq!((one.hash, one.operations), (other.hash, other.operations), "seed {seed}");
        assert_eq!(one.violations, other.violations, "seed {seed}");
        assert_ne!(one.hash, run(seed + 1_000, OPTIONS).hash);
    }
}

const OPTIONS: Options = Options::new(1, 500);
