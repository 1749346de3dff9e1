//! The `range` assignor: each subscriber of a topic gets a contiguous range of its partitions, in
//! order of instance id or member id. Members with the same subscription get the same partition
//! numbers of each topic, so that co-partitioned topics are read together.

use std::cmp::Ordering;

use lean::SortedMap;
use wire::primitives::Uuid;

use super::{MemberToAssign, Partitions};

pub(super) fn assign(
    members: &[MemberToAssign<'_>],
    topics: &SortedMap<Uuid, i32>,
) -> Vec<Partitions> {
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.sort_by(|a, b| by_name(&members[*a], &members[*b]));
    let mut dealt = vec![Partitions::new(); members.len()];
    let mut readers: SortedMap<Uuid, Vec<usize>> = SortedMap::new();
    for at in order {
        for topic in members[at].topics.iter() {
            readers.entry(*topic).or_default().push(at);
        }
    }
    for (topic, readers) in readers {
        let Some(count) = topics.get(&topic).copied().filter(|count| *count > 0) else { continue };
        let among = i32::try_from(readers.len()).unwrap_or(i32::MAX);
        let (each, mut over) = (count / among, count % among);
        let mut next = 0;
        for at in readers {
            let more = i32::from(over > 0);
            over -= more;
            let until = next + each + more;
            if until > next {
                dealt[at].insert(topic, (next..until).collect());
            }
            next = until;
        }
    }
    dealt
}

/// Orders static members first, by instance id, then the other members by member id.
fn by_name(a: &MemberToAssign<'_>, b: &MemberToAssign<'_>) -> Ordering {
    match (a.instance, b.instance) {
        (Some(a), Some(b)) => a.cmp(b),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => a.id.cmp(b.id),
    }
}
