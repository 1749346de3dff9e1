//! Slips in a fixed order, which few seeds draw.

use std::time::Duration;

use engine::rt::sim::FileTree;
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse, action};
use wire::primitives::Uuid;

use super::Run;
use super::site::{Layout, id_of};
use crate::invariants;
use crate::options::{Operator, Options};

#[test]
fn a_founder_on_a_backup_from_before_the_joins_leaves_the_store_alone() {
    let (mut run, backup) = grown(2);
    run.cut_power();
    // Requests that were under way reach the store.
    run.wait(Duration::from_secs(1));
    let (before, acknowledged) = (run.world.bucket().keys(), run.acknowledged);
    run.replace_disk(0, &backup);
    run.start(0);
    run.work(Duration::from_secs(10));
    assert!(run.acknowledged > acknowledged, "it has a history of its own");
    assert_eq!(run.world.bucket().keys(), before);

    // The remedy for brokers that are lost for good.
    for key in before.iter().filter(|it| it.contains("/broker-")) {
        run.world.bucket().remove(key);
    }
    assert!(uploads_new_records(&mut run));
}

#[test]
fn the_only_voter_changes_the_store_after_a_restart_if_it_knows_the_other_broker() {
    let (mut run, _) = grown(1);
    assert_eq!(run.truth.borrow().voters.len(), 1);
    run.restart(0);
    run.await_health(Duration::from_secs(20)).expect("both nodes run");
    let request =
        ManageTierRequest { job_id: Uuid([1; 16]), action: action::BACKUP, ..Default::default() };
    let mut responses = (0..20).filter_map(|_| {
        run.send(run.address(0), 0, request.clone()).read::<ManageTierResponse>().ok()
    });
    let last = responses.find(|it| it.is_done || it.error_code != 0).expect("the job ends");
    assert_eq!(last.error_code, 0, "{last:?}");
}

#[test]
fn a_broker_has_a_session_to_list_a_new_topic() {
    let (mut run, _) = grown(1);
    for (name, heals) in [("late", true), ("missing", false)] {
        run.world.cut(id_of(0), id_of(1));
        let id = run.create(run.address(0), name, (1, 1), &[]).expect("the only voter commits");
        let mut due = run.history.operator.topics.clone();
        due.insert(name.to_owned(), id);
        if heals {
            run.world.heal_all();
        }
        run.inspect_topics(&due);
        let violations = invariants::check(&run.history);
        let lost = violations.iter().filter(|it| it.message.contains("has lost the topic"));
        assert_eq!(lost.count(), usize::from(!heals), "{name}");
    }
}

/// A tiered cluster that has grown from one node, and that node's disk from before.
fn grown(joins: usize) -> (Run, FileTree) {
    let mut run = Run::new(1, Options { operator: Some(Operator::Careful), ..Options::new(1, 0) });
    let site = &mut run.site;
    (site.layout, site.size) = (Layout::LoneVoter, 1 + joins);
    (site.has_cluster_id, site.is_tiered) = (true, true);
    run.found().expect("the invariants hold");
    let backup = run.files(0);
    for _ in 0..joins {
        run.join().expect("a machine is spare");
    }
    run.work(Duration::from_secs(5));
    (run, backup)
}

fn uploads_new_records(run: &mut Run) -> bool {
    let first = run.history.operator.records.len();
    (0..20).any(|_| {
        run.work(Duration::from_secs(2));
        run.records_under("").iter().any(|it| *it >= first)
    })
}
