//! Whether a node can be removed, what that does, and the next step of its removal.

use lean::SortedMap;
use wire::msg::describe_facts::section;

use crate::plan::{self, Move, Target};
use crate::survey::Survey;
use crate::vote::{self, Handover};

/// What a removal has to do.
#[derive(Debug, PartialEq, Eq)]
pub struct RemovalWork {
    /// Only a registered broker can be cordoned.
    pub is_broker: bool,
    pub has_replicas: bool,
    pub handover: Option<Handover>,
}

/// `None` if the metadata does not know the node, so that only the controller can tell what it was.
///
/// # Errors
/// The cluster cannot do without the node.
pub fn check(survey: &Survey, id: i32) -> Result<Option<RemovalWork>, String> {
    let has_replicas = survey.partitions().any(|(_, it)| it.replicas.contains(&id));
    let is_broker = survey.registered(id).is_some_and(|node| node.is_broker);
    if survey.registered(id).is_none() && !has_replicas {
        return Ok(None);
    }
    let mut others = survey.cluster.nodes.iter().filter(|node| node.id != id);
    if !others.any(|node| node.is_broker && !node.is_fenced) {
        return Err("no other broker is running. To end the cluster, stop its nodes".to_owned());
    }
    Ok(Some(RemovalWork { is_broker, has_replicas, handover: vote::plan(survey, id)? }))
}

/// The part of a removal that follows the drain. Each step follows from the cluster's state, so it does
/// not matter which of the earlier ones a failover has swallowed.
#[derive(Debug)]
pub struct Removal {
    id: i32,
    /// Whether the controller keeps the node out; `None` until it is unregistered.
    is_final: Option<bool>,
    stops: bool,
}

/// What to do next.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Add the successor first, so that the quorum is never smaller than at the end.
    HandOver(Handover),
    /// The node has no vote, but has not resigned yet.
    Wait,
    /// Report the outcome with [`Removal::unregistered`].
    Unregister,
    Done(RemovedNode),
}

/// What becomes of a removed node.
#[derive(Debug, PartialEq, Eq)]
pub struct RemovedNode {
    /// The controller keeps the node out.
    pub is_final: bool,
    /// The node was running at the end, and knows that it must stop.
    pub stops: bool,
}

impl Removal {
    pub fn of(id: i32) -> Self {
        Self { id, is_final: None, stops: false }
    }

    /// Decides on a fresh survey that has an active controller.
    ///
    /// # Errors
    /// The quorum cannot do without the node at present.
    pub fn step(&mut self, survey: &Survey) -> Result<Step, String> {
        if self.is_final.is_none() {
            // Kafka's nodes do not report the section `NODE`.
            self.stops = survey.facts(self.id).is_some_and(|facts| facts.has(section::NODE));
        }
        Ok(match (vote::plan(survey, self.id)?, self.is_final) {
            (Some(handover), _) => Step::HandOver(handover),
            // Checked after the unregistration, before which the node may add itself to the voters.
            (None, Some(is_final)) => Step::Done(RemovedNode { is_final, stops: self.stops }),
            (None, None) if survey.quorum.leader == self.id => Step::Wait,
            (None, None) => Step::Unregister,
        })
    }

    /// Records the unregistration, and whether the controller keeps the node out.
    pub fn unregistered(&mut self, is_final: bool) {
        self.is_final = Some(is_final);
    }

    /// From then on the removal must be finished, because the node may still have a vote.
    pub fn is_unregistered(&self) -> bool {
        self.is_final.is_some()
    }
}

/// What the removal does, and what it puts at risk, for the user to confirm.
pub fn announcement(
    survey: &Survey,
    id: i32,
    planned: &[Move],
    handover: Option<Handover>,
) -> String {
    let state = if survey.facts(id).is_some() { "" } else { ", which does not respond" };
    let vote = match handover {
        None => String::new(),
        Some(Handover { successor: Some(next), .. }) => format!(" Its vote goes to node {next}."),
        Some(Handover { successor: None, voters, .. }) => {
            format!(" The quorum shrinks from {} voters to {voters}.", voters + 1)
        }
    };
    let risk = match handover {
        Some(Handover { voters: 1, .. }) => " The cluster then depends on that voter.",
        Some(Handover { may_fail: 0, .. }) => " The failure of one more voter then stops it.",
        _ => "",
    };
    let fewer = lower_factors(planned, |topic| plan::min_isr(survey, topic));
    format!("Removing node {id}{state}: {}.{fewer}{vote}{risk}", plan::summary(planned))
}

/// Names the topics that lose a replica, and what that does to their writes.
fn lower_factors(planned: &[Move], min_isr: impl Fn(&str) -> usize) -> String {
    let fewer = planned.iter().filter_map(|it| match &it.to {
        Target::Replicas { from, to } if to.len() < from.len() => Some((&*it.at.topic, to.len())),
        _ => None,
    });
    let mut text = String::new();
    for (topic, left) in fewer.collect::<SortedMap<_, _>>() {
        text += &format!(" The replication factor of {topic} falls to {left}.");
        if left > 1 && min_isr(topic) >= left {
            text += &format!(
                " With min.insync.replicas={}, it then rejects writes while any of its brokers is \
                 down, unless you run `odradek topic alter {topic} --config min.insync.replicas={}` \
                 afterwards.",
                min_isr(topic),
                left - 1
            );
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::TopicPartition;
    use crate::survey::Facts;
    use crate::testing::{BROKER, survey};

    #[test]
    fn the_last_broker_and_a_needed_voter_stay() {
        let mut survey = survey(&[1, 2, -3], &[BROKER]);
        let why = |survey: &Survey, id| check(survey, id).expect_err("needed");
        assert!(why(&survey, BROKER).starts_with("no other broker is running"));
        assert!(why(&survey, 1).contains("only 1 of 2 voters"));
        let handover = Some(Handover { successor: None, voters: 2, may_fail: 0 });
        let work = RemovalWork { is_broker: false, has_replicas: false, handover };
        assert_eq!(check(&survey, 3), Ok(Some(work)));
        survey.cluster.nodes[3].is_fenced = true;
        assert!(why(&survey, 3).starts_with("no other broker is running"));
    }

    #[test]
    fn an_unregistered_node_is_drained_if_a_partition_names_it() {
        use wire::msg::describe_facts::{PartitionFacts, TopicFacts};

        let mut survey = survey(&[1], &[BROKER]);
        assert_eq!(check(&survey, 5), Ok(None));
        let partitions = vec![PartitionFacts { replicas: vec![5], ..PartitionFacts::default() }];
        survey.cluster.topics.push(TopicFacts { partitions, ..TopicFacts::default() });
        let work = RemovalWork { is_broker: false, has_replicas: true, handover: None };
        assert_eq!(check(&survey, 5), Ok(Some(work)));
    }

    #[test]
    fn a_node_is_unregistered_once_it_neither_votes_nor_leads() {
        let (mut removal, voting) = (Removal::of(1), survey(&[1, 2, 3], &[4]));
        let handover = Handover { successor: Some(4), voters: 3, may_fail: 1 };
        assert_eq!(removal.step(&voting), Ok(Step::HandOver(handover)));
        let mut observing = survey(&[2, 3, 4], &[1]);
        assert_eq!(removal.step(&observing), Ok(Step::Wait));
        observing.quorum.leader = 2;
        observing.nodes.insert(1, Ok(Facts { sections: section::NODE, ..Facts::default() }));
        assert_eq!(removal.step(&observing), Ok(Step::Unregister));
        removal.unregistered(true);
        // The node has added itself to the voters just before.
        assert_eq!(removal.step(&voting), Ok(Step::HandOver(handover)));
        observing.nodes.clear();
        assert_eq!(
            removal.step(&observing),
            Ok(Step::Done(RemovedNode { is_final: true, stops: true }))
        );
    }

    #[test]
    fn every_lower_factor_is_named_with_a_minimum_that_it_makes_tight() {
        let planned = [("offsets", 0), ("offsets", 1), ("transactions", 0)].map(|(topic, at)| {
            let to = Target::Replicas { from: vec![1, 2, 3], to: vec![1, 2] };
            Move { at: TopicPartition::new(topic, at), bytes: 0, to }
        });
        let text = lower_factors(&planned, |topic| if topic == "offsets" { 1 } else { 2 });
        assert_eq!((text.matches("falls to 2.").count(), text.matches("rejects").count()), (2, 1));
        assert!(text.contains("topic alter transactions --config min.insync.replicas=1"), "{text}");
    }
}
