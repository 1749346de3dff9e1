//! Nodes that have another history of the metadata than the active controller, and the hold after a recovery.

use lean::SortedMap;
use replication::controller::tier::RETENTION_HOLD;
use wire::msg::describe_facts::HistoryConflict;

use super::{Level, Problem};
use crate::survey::Survey;
use crate::words::span;

/// The conflicts that either side reports, by the id of the node that rejects its leader.
pub(super) fn conflicts(survey: &Survey) -> SortedMap<i32, &HistoryConflict> {
    let views = survey.nodes.values().flatten().map(|it| &it.quorum).chain([&survey.quorum]);
    views.flat_map(|it| &it.conflicts).map(|it| (it.node, it)).collect()
}

/// Adds a problem for each conflict. Such a node does not serve, but no restart would help it.
pub(super) fn explain(survey: &Survey, problems: &mut Vec<Problem>) {
    for (id, conflict) in conflicts(survey) {
        problems.retain(|it| it.absent_node != Some(id) || it.kind != "node-down");
        for problem in problems.iter_mut().filter(|it| it.absent_node == Some(id)) {
            problem.fix =
                format!("end the conflict between the histories of node {id} and the cluster");
        }
        let problem =
            Level::Failing.problem("other-history", conflict.describe(), conflict.remedy());
        problems.insert(0, problem);
    }
}

pub(super) fn retention_hold(survey: &Survey) -> Option<Problem> {
    let until = match survey.cluster.retention_hold_ms {
        ..=0 => return None,
        ENDLESS_MS.. => "until you end that".to_owned(),
        left_ms => format!("for another {}", span(left_ms)),
    };
    let text = format!(
        "retention and compaction are on hold {until}, as after a recovery of the quorum, a restore or \
         `log adopt`, so the disks fill up and nothing is erased"
    );
    let fix = format!(
        "check the retention and the cleanup policy of the topics, then: odradek config alter \
         --broker-default --delete {RETENTION_HOLD}"
    );
    Some(Level::Warning.problem("retention-held", text, fix))
}

/// A hold that only an operator ends lasts until the highest time.
const ENDLESS_MS: i64 = i64::MAX / 2;

#[cfg(test)]
mod tests {
    use wire::msg::describe_facts::RegisteredNode;

    use super::*;
    use crate::status::Status;
    use crate::survey::{Ages, MissingFacts};

    #[test]
    fn a_hold_on_retention_is_a_warning() {
        let mut survey = Survey { has_controller: true, ..Survey::default() };
        for (left_ms, expected) in
            [(0, None), (60_000, Some(Level::Warning)), (i64::MAX, Some(Level::Warning))]
        {
            survey.cluster.retention_hold_ms = left_ms;
            let problems = Status::of(&survey, &Ages::new(), 0).problems;
            let hold = problems.iter().find(|it| it.kind == "retention-held");
            assert_eq!(hold.map(|it| it.level), expected);
        }
    }

    #[test]
    fn a_rejected_node_is_not_merely_down_and_keeps_its_disks() {
        for node_end in [90, 10] {
            let mut survey = Survey { has_controller: true, ..Survey::default() };
            survey.cluster.nodes.push(RegisteredNode {
                id: 3,
                is_broker: true,
                ..Default::default()
            });
            survey.nodes.insert(3, Err(MissingFacts::Down));
            survey.quorum.conflicts = vec![HistoryConflict {
                leader: 1,
                leader_end: 50,
                node: 3,
                node_end,
                ..Default::default()
            }];
            let status = Status::of(&survey, &Ages::new(), 0);
            let Problem { kind, fix, .. } = &status.problems[0];
            assert_eq!((status.verdict(), *kind), ("failing", "other-history"));
            assert!(fix.contains("keep the disks of all nodes") && !fix.contains("empty"), "{fix}");
            assert!(status.problems.iter().all(|it| it.kind != "node-down"));
        }
    }
}
