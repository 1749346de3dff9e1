//! The assignor `simple`.
//!
//! Each of P partitions goes to ceil(M / P) of the M members. The members' loads differ by one at
//! most, and within these rules members keep what they had. If subscriptions differ, that holds for
//! each topic on its own.

use std::rc::Rc;

use lean::{SortedMap, SortedSet};
use wire::primitives::Uuid;

use crate::group::assign::{MemberToAssign, Partitions};

pub(super) const NAME: &str = "simple";

/// Computes each member's target assignment, in the order of `members`. `topics` has the partitions
/// that may be assigned.
pub(super) fn assign(
    members: &[MemberToAssign<'_>],
    topics: &SortedMap<Uuid, &SortedSet<i32>>,
) -> Vec<Partitions> {
    let mut targets = vec![Partitions::new(); members.len()];
    let Some(first) = members.first() else { return targets };
    let is_alike = |it: &MemberToAssign<'_>| {
        Rc::ptr_eq(&it.topics, &first.topics) || it.topics == first.topics
    };
    let mut pools: Vec<(Vec<Uuid>, Vec<usize>)> = Vec::new();
    if members.iter().all(is_alike) {
        pools.push((first.topics.iter().copied().collect(), (0..members.len()).collect()));
    } else {
        let mut readers: SortedMap<Uuid, Vec<usize>> = SortedMap::new();
        for (at, member) in members.iter().enumerate() {
            member.topics.iter().for_each(|topic| readers.entry(*topic).or_default().push(at));
        }
        pools.extend(readers.into_iter().map(|(topic, readers)| (vec![topic], readers)));
    }
    let mut loads = vec![0; members.len()];
    for (ids, mut readers) in pools {
        // Partitions that are left over go to the members with the fewest of other topics.
        readers.sort_by_key(|at| loads[*at]);
        let partitions = ids.iter().flat_map(|id| places(*id, topics.get(id).copied()));
        let had = readers.iter().map(|at| {
            let had = members[*at].had;
            ids.iter().flat_map(|id| places(*id, had.and_then(|had| had.get(id)))).collect()
        });
        let dealt = deal(partitions.collect(), &had.collect::<Vec<_>>());
        for (at, places) in readers.into_iter().zip(dealt) {
            loads[at] += places.len();
            for (topic, partition) in places {
                targets[at].entry(topic).or_default().insert(partition);
            }
        }
    }
    targets
}

/// A topic and a partition.
type Place = (Uuid, i32);

fn places(topic: Uuid, partitions: Option<&SortedSet<i32>>) -> impl Iterator<Item = Place> {
    partitions.into_iter().flatten().map(move |partition| (topic, *partition))
}

/// Divides partitions among members that may all have any of them, given what each one had.
fn deal(partitions: Vec<Place>, had: &[Vec<Place>]) -> Vec<Vec<Place>> {
    let mut dealt = vec![Vec::new(); had.len()];
    if partitions.is_empty() {
        return dealt;
    }
    let sharers = had.len().div_ceil(partitions.len());
    let seats = sharers * partitions.len();
    let (quota, mut spare) = (seats / had.len(), seats % had.len());
    let mut free: SortedMap<Place, usize> =
        partitions.into_iter().map(|it| (it, sharers)).collect();
    let mut take =
        |place: &Place| free.get_mut(place).filter(|left| **left > 0).map(|left| *left -= 1);
    // Members keep what they had: first up to the quota, and then one more while seats are spare.
    let mut unkept: Vec<_> = had.iter().map(|had| had.iter()).collect();
    for (dealt, unkept) in dealt.iter_mut().zip(&mut unkept) {
        dealt.extend(unkept.filter(|place| take(place).is_some()).take(quota));
    }
    for (dealt, unkept) in dealt.iter_mut().zip(&mut unkept) {
        if spare > 0
            && let Some(place) = unkept.find(|place| take(place).is_some())
        {
            dealt.push(*place);
            spare -= 1;
        }
    }
    // Where partitions are shared the quota is 1, so no member gets a partition twice here.
    let mut free = free.into_iter().flat_map(|(place, left)| std::iter::repeat_n(place, left));
    for dealt in &mut dealt {
        dealt.extend(free.by_ref().take(quota.saturating_sub(dealt.len())));
    }
    // Fewer seats are spare than there are partitions, which leaves a member for each of them.
    for place in free {
        let has_room = |dealt: &&mut Vec<Place>| dealt.len() == quota && !dealt.contains(&place);
        dealt.iter_mut().find(has_room).expect("a member has room").push(place);
    }
    dealt
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Uuid = Uuid([1; 16]);
    const B: Uuid = Uuid([2; 16]);

    fn assigned(reads: &[&[Uuid]], had: &[Partitions], counts: [i32; 2]) -> Vec<Partitions> {
        let members = reads.iter().enumerate().map(|(at, reads)| MemberToAssign {
            id: "",
            instance: None,
            topics: Rc::new(reads.iter().copied().collect()),
            had: had.get(at),
        });
        let [a, b] = counts.map(|count| (0..count).collect::<SortedSet<_>>());
        assign(&members.collect::<Vec<_>>(), &SortedMap::from([(A, &a), (B, &b)]))
    }

    fn each(target: &Partitions) -> SortedSet<Place> {
        target.iter().flat_map(|(topic, ids)| places(*topic, Some(ids))).collect()
    }

    #[test]
    fn partitions_are_shared_evenly_as_a_group_grows_and_shrinks() {
        for count in 1..=9 {
            let mut had = Vec::new();
            for members in (1..=30_usize).chain((1..30).rev()) {
                let reads = vec![&[A, B][..]; members];
                had = assigned(&reads, &had, [count, 1]);
                let all = usize::try_from(count + 1).expect("positive");
                let mut sharers: SortedMap<Place, usize> = SortedMap::new();
                had.iter().flat_map(each).for_each(|it| *sharers.entry(it).or_default() += 1);
                assert_eq!(
                    sharers.into_values().collect::<Vec<_>>(),
                    vec![members.div_ceil(all); all]
                );
                let loads: SortedSet<_> = had.iter().map(|it| each(it).len()).collect();
                let (least, most) = (loads.first().expect("some"), loads.last().expect("some"));
                assert!(*least >= 1 && most - least <= 1, "{had:?}");
                assert_eq!(
                    assigned(&reads, &had, [count, 1]),
                    had,
                    "nothing moves without a cause"
                );
            }
        }
    }

    #[test]
    fn a_new_member_takes_only_its_own_part() {
        let before = assigned(&[&[A], &[A]], &[], [6, 0]);
        let after = assigned(&[&[A], &[A], &[A]], &before, [6, 0]);
        for (before, after) in before.iter().zip(&after) {
            assert_eq!(each(before).intersection(&each(after)).count(), 2);
        }
    }

    #[test]
    fn differing_subscriptions_are_served_topic_by_topic() {
        let targets = assigned(&[&[A], &[A, B], &[B], &[]], &[], [4, 1]);
        let counts =
            |topic| targets.iter().map(|it| it.get(&topic).map_or(0, SortedSet::len)).collect();
        assert_eq!((counts(A), counts(B)), (vec![2, 2, 0, 0], vec![0, 1, 1, 0]));
    }
}
