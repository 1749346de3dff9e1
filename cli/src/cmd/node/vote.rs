//! What becomes of the vote of a node that is removed.

use anyhow::{Result, ensure};
use wire::msg::describe_facts::QuorumMember;

use crate::client::facts::{FRESH_MS, Missing, Survey};
use crate::cmd::moves::ids;

/// The quorum after a voter has left it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Handover {
    /// The observer that gets the vote.
    pub(super) successor: Option<i32>,
    pub(super) voters: usize,
    /// How many more voters may fail.
    pub(super) may_fail: usize,
}

/// `None` if the node has no vote. Fails if the quorum cannot do without it.
pub(super) fn plan(survey: &Survey, id: i32) -> Result<Option<Handover>> {
    let quorum = &survey.quorum;
    let Some(own) = quorum.voters.iter().find(|voter| voter.id == id) else { return Ok(None) };
    ensure!(
        !own.directory.is_zero(),
        "node {id} is a voter of a static quorum, whose voters cannot change. First run: odradek \
         feature upgrade kraft.version=1"
    );
    let is_up = |it: &QuorumMember| {
        let follows = it.id == quorum.leader || (0..FRESH_MS).contains(&it.silent_ms);
        follows && !matches!(survey.nodes.get(&it.id), Some(Err(Missing::Down)))
    };
    let may_vote = |it: &&QuorumMember| {
        let node = survey.registered(it.id);
        node.is_some_and(|node| node.is_controller && !node.is_cordoned)
            && quorum.voters.iter().all(|voter| voter.id != it.id)
            && is_up(it)
    };
    // An even number survives no more failures than one voter less. It is also what a handover
    // leaves if it ends after its first half.
    let candidates = quorum.observers.iter().filter(may_vote).map(|it| it.id);
    let successor = candidates.min().filter(|_| quorum.voters.len() % 2 == 1);
    let others = quorum.voters.iter().filter(|voter| voter.id != id);
    let down: Vec<_> = others.filter(|it| !is_up(it)).map(|it| it.id).collect();
    let voters = quorum.voters.len() - usize::from(successor.is_none());
    ensure!(
        voters > 0,
        "node {id} is the last voter, and no other controller is running to take its vote. Add a \
         node first"
    );
    let (up, needed) = (voters - down.len(), voters / 2 + 1);
    ensure!(
        up >= needed,
        "without node {id}, only {up} of {voters} voters would be running, and {needed} are needed. \
         First start or remove node {}",
        ids(&down)
    );
    Ok(Some(Handover { successor, voters, may_fail: up - needed }))
}

#[cfg(test)]
mod tests {
    use wire::msg::describe_facts::RegisteredNode;
    use wire::primitives::Uuid;

    use super::*;

    /// Node 1 leads. A negative id stands for a node that is down.
    fn survey(voters: &[i32], observers: &[i32]) -> Survey {
        let member = |id: &i32| QuorumMember {
            id: id.abs(),
            directory: Uuid([1; 16]),
            silent_ms: if *id < 0 { 60_000 } else { 10 },
            ..QuorumMember::default()
        };
        let node = |id: &i32| RegisteredNode {
            id: id.abs(),
            is_controller: *id != BROKER,
            ..RegisteredNode::default()
        };
        let mut survey = Survey::default();
        survey.quorum.leader = 1;
        survey.quorum.voters = voters.iter().map(member).collect();
        survey.quorum.observers = observers.iter().map(member).collect();
        survey.cluster.nodes = voters.iter().chain(observers).map(node).collect();
        survey
    }

    const BROKER: i32 = 9;

    #[test]
    fn a_vote_goes_to_a_running_controller_if_that_keeps_the_voters_odd() {
        let after = |voters: &[i32], observers: &[i32]| {
            let found = plan(&survey(voters, observers), 1).expect("possible");
            found.map(|it| (it.successor, it.voters, it.may_fail))
        };
        assert_eq!(after(&[1, 2, 3], &[BROKER, -4, 5]), Some((Some(5), 3, 1)));
        assert_eq!(after(&[1, 2, -3], &[4]), Some((Some(4), 3, 0)));
        assert_eq!(after(&[1, 2, 3], &[BROKER]), Some((None, 2, 0)));
        assert_eq!(after(&[1, 2, 3, 4], &[5]), Some((None, 3, 1)));
        assert_eq!(after(&[1], &[2]), Some((Some(2), 1, 0)));
        assert_eq!(after(&[2], &[1]), None);
    }

    #[test]
    fn a_vote_that_the_quorum_needs_stays() {
        let why = |survey: &Survey| plan(survey, 1).expect_err("needed").to_string();
        assert!(why(&survey(&[1], &[BROKER])).contains("the last voter"));
        assert!(why(&survey(&[1, 2, -3], &[])).ends_with("First start or remove node 3"));
        let mut just_killed = survey(&[1, 2, 3], &[]);
        just_killed.nodes.insert(2, Err(Missing::Down));
        assert!(why(&just_killed).contains("only 1 of 2 voters"));
        let mut fixed = survey(&[1, 2, 3], &[4]);
        fixed.quorum.voters[0].directory = Uuid::ZERO;
        assert!(why(&fixed).ends_with("odradek feature upgrade kraft.version=1"));
    }
}
