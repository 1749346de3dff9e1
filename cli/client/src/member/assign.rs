//! Partition assignment by the leader of a classic group, with the two default strategies of
//! Kafka's consumer. Neither is rack-aware.

use std::rc::Rc;

use coordinator::group::{Assignor, MemberToAssign, Partitions};
use lean::{SortedMap, SortedSet};
use wire::primitives::Uuid;

use crate::partitions::TopicPartition;
use crate::subscription::Subscription;

/// A partition assignment strategy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Strategy {
    /// Each member gets a consecutive range of each topic's partitions. Members revoke all their
    /// partitions before they rejoin.
    Range,
    /// Moves as few partitions as possible. A member keeps reading while it rejoins. Its partitions
    /// go to another member only after it has revoked them and rejoined once more.
    CooperativeSticky,
}

impl Strategy {
    /// The default strategies of Kafka's consumer, in the same order.
    pub const DEFAULT: [Self; 2] = [Self::Range, Self::CooperativeSticky];

    /// The protocol name in JoinGroup.
    pub fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// The assignment of each member, by member id. `topics` maps names to partition counts.
    pub(super) fn assign(
        self,
        members: &[Candidate],
        topics: &SortedMap<String, i32>,
    ) -> SortedMap<String, Vec<TopicPartition>> {
        // This reuses the broker's assignors, which identify topics by id, so each topic's index serves as
        // its id.
        let names: Vec<&String> = topics.keys().collect();
        let id = |at: usize| Uuid((at as u128).to_be_bytes());
        let ids: SortedMap<&str, Uuid> =
            names.iter().enumerate().map(|(at, name)| (name.as_str(), id(at))).collect();
        let counts = ids.iter().map(|(name, id)| (*id, topics[*name])).collect();
        let (assignor, has) = match self {
            Self::Range => (Assignor::Range, vec![Partitions::new(); members.len()]),
            Self::CooperativeSticky => (Assignor::Uniform, owned(members, &ids)),
        };
        let claims = members.iter().zip(&has).map(|(member, has)| {
            let topics = member.subscription.topics.iter();
            MemberToAssign {
                id: &member.id,
                instance: member.instance.as_deref(),
                topics: Rc::new(topics.filter_map(|name| ids.get(&**name).copied()).collect()),
                had: Some(has),
            }
        });
        let dealt = assignor.assign(&claims.collect::<Vec<_>>(), &counts);
        let taken: SortedSet<(Uuid, i32)> = has.iter().flat_map(every).collect();
        let plan = members.iter().zip(&has).zip(&dealt).map(|((member, has), dealt)| {
            let has: SortedSet<_> = every(has).collect();
            let free = every(dealt).filter(|at| has.contains(at) || !taken.contains(at));
            let named = free.map(|(topic, partition)| {
                let at = u128::from_be_bytes(topic.0) as usize;
                TopicPartition::new(names[at], partition)
            });
            (member.id.clone(), named.collect())
        });
        plan.collect()
    }
}

/// A member as the group leader sees it in the JoinGroup response.
#[derive(Debug, Clone)]
pub(super) struct Candidate {
    pub(super) id: String,
    /// The instance id of a static member.
    pub(super) instance: Option<String>,
    pub(super) subscription: Subscription,
}

/// The partitions that each member still reads. If several members claim one, the claim of the
/// newest generation counts.
fn owned(members: &[Candidate], ids: &SortedMap<&str, Uuid>) -> Vec<Partitions> {
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.sort_by_key(|at| std::cmp::Reverse(members[*at].subscription.generation));
    let mut has = vec![Partitions::new(); members.len()];
    let mut taken = SortedSet::new();
    for at in order {
        for TopicPartition { topic, partition } in &members[at].subscription.owned {
            if let Some(id) = ids.get(&**topic)
                && taken.insert((*id, *partition))
            {
                has[at].entry(*id).or_default().insert(*partition);
            }
        }
    }
    has
}

fn every(partitions: &Partitions) -> impl Iterator<Item = (Uuid, i32)> {
    partitions.iter().flat_map(|(topic, ids)| ids.iter().map(|id| (*topic, *id)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A member with this id, subscription and owned partitions.
    fn member(id: &str, topics: &[&str], owned: &[TopicPartition], generation: i32) -> Candidate {
        let topics = topics.iter().map(|&topic| topic.to_owned()).collect();
        let subscription = Subscription { topics, owned: owned.to_vec(), generation };
        Candidate { id: id.to_owned(), instance: None, subscription }
    }

    fn assigned(strategy: Strategy, members: &[Candidate], topics: &[(&str, i32)]) -> Vec<String> {
        let topics = topics.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect();
        let plan = strategy.assign(members, &topics);
        let text = |has: &Vec<TopicPartition>| {
            has.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
        };
        members.iter().map(|member| text(&plan[&member.id])).collect()
    }

    #[test]
    fn ranges_are_kafkas() {
        let mut members =
            [member("m1", &["a", "b", "gone"], &[], -1), member("m2", &["a"], &[], -1)];
        let topics = [("a", 3), ("b", 2), ("c", 9)];
        assert_eq!(assigned(Strategy::Range, &members, &topics), ["a-0 a-1 b-0 b-1", "a-2"]);
        members[1].instance = Some("static ones come first".to_owned());
        assert_eq!(assigned(Strategy::Range, &members, &topics), ["a-2 b-0 b-1", "a-0 a-1"]);
    }

    /// As with Kafka's leader, a new member waits until the others have revoked its partitions.
    #[test]
    fn what_a_member_still_reads_is_nobody_elses() {
        let at = |partition| TopicPartition::new("a", partition);
        let (all, topics) = ([at(0), at(1), at(2), at(3)], [("a", 4)]);
        let dealt = |members: &[Candidate]| assigned(Strategy::CooperativeSticky, members, &topics);
        let new = member("m2", &["a"], &[], -1);
        let old = |has: &[TopicPartition]| member("m1", &["a"], has, 4);
        assert_eq!(dealt(&[old(&all), new.clone()]), ["a-0 a-1", ""]);
        assert_eq!(dealt(&[old(&all[..2]), new.clone()]), ["a-0 a-1", "a-2 a-3"]);
        // A member that missed a generation owns nothing, whatever it claims.
        let late = member("m0", &["a"], &all[..2], 3);
        assert_eq!(dealt(&[late, old(&all[..2])]), ["a-2 a-3", "a-0 a-1"]);
        // A partition must be revoked first even if its owner no longer subscribes to the topic.
        let other = member("m3", &["b"], &all[..1], 4);
        assert_eq!(dealt(&[other, new]), ["", "a-1 a-2 a-3"]);
    }
}
