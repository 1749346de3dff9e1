//! Which observers become voters by themselves, in a cluster that was made by `--cluster` and
//! `--join`.
//!
//! The voters are filled up to three, and never from one to two: two voters are worse than one,
//! because the failure of either stops the quorum. A vote moves to another rack if one rack has so many
//! that its loss would stop the quorum.

use engine::ids::BrokerId;
use lean::SortedSet;

use super::{QuorumDescription, ReplicaDescription, ReplicaKey};
use crate::controller::notes::Note;
use crate::image::{Broker, Image};

/// Changes of the voter set, to make in direct succession.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterChangePlan {
    /// A voter whose disk is gone. It is removed first.
    pub remove: Option<ReplicaKey>,
    /// The observers that become voters.
    pub add: Vec<ReplicaKey>,
    /// A voter in a crowded rack. It is removed last, so that the quorum is never smaller than at the end.
    pub yields: Option<ReplicaKey>,
}

/// The next changes of the voter set. `now_ms` is the time at which the quorum was described.
/// `doubted` are the brokers that are unfenced but possibly dead.
#[must_use]
pub fn plan(
    quorum: &QuorumDescription,
    image: &Image,
    doubted: &[BrokerId],
    now_ms: i64,
) -> VoterChangePlan {
    // The observer with the id of a silent broker may be another process.
    let is_ready =
        |it: &&ReplicaDescription| !doubted.contains(&it.id) && is_ready(it, quorum, image, now_ms);
    let mut replaced = lost_votes(quorum, now_ms).filter(|(_, new)| is_ready(new));
    if let Some((old, new)) = replaced.next() {
        return VoterChangePlan { remove: Some(key(old)), add: vec![key(new)], yields: None };
    }
    let mut seated: Vec<BrokerId> = quorum.voters.iter().map(|voter| voter.id).collect();
    let is_willing =
        |it: &&ReplicaDescription| !image.is_cordoned(it.id) && !Note::NoVote(it.id).is_set(image);
    let is_owed = |it: &&ReplicaDescription| {
        !seated.contains(&it.id) && voters_noted(image, Note::AwaitsVote(it.id)) > seated.len()
    };
    if let Some(new) = quorum.observers.iter().filter(is_ready).filter(is_willing).find(is_owed) {
        return VoterChangePlan { add: vec![key(new)], ..VoterChangePlan::default() };
    }
    if seated.len() >= VOTERS {
        let candidates = quorum.observers.iter().filter(is_ready).filter(is_willing);
        let candidates: Vec<_> = candidates.filter(|it| !seated.contains(&it.id)).collect();
        return spread(quorum, image, &candidates, now_ms).unwrap_or_default();
    }
    let rack = |id| rack(image, id);
    let mut add = Vec::new();
    while seated.len() < VOTERS {
        let candidates = quorum.observers.iter().filter(is_ready).filter(is_willing);
        let in_same_rack = |id| seated.iter().filter(|voter| rack(**voter) == rack(id)).count();
        let free = candidates.filter(|it| !seated.contains(&it.id));
        let Some(best) = free.min_by_key(|it| (in_same_rack(it.id), it.id)) else {
            return VoterChangePlan::default();
        };
        seated.push(best.id);
        add.push(key(best));
    }
    VoterChangePlan { add, ..VoterChangePlan::default() }
}

/// Moves one vote out of a rack that the quorum cannot do without, while all voters run.
fn spread(
    quorum: &QuorumDescription,
    image: &Image,
    candidates: &[&ReplicaDescription],
    now_ms: i64,
) -> Option<VoterChangePlan> {
    let voters = &quorum.voters;
    let runs =
        |it: &ReplicaDescription| it.id == quorum.leader || is_recent(it.last_fetch_ms, now_ms);
    if let Some(old) = voters.iter().find(|it| is_yielding(quorum, image, it.id)) {
        let may_go = voters.iter().all(|it| it.id == old.id || runs(it));
        return may_go
            .then(|| VoterChangePlan { yields: Some(key(old)), ..VoterChangePlan::default() });
    }
    // An even number or a cordon means that an operator is changing the voters.
    let is_steady = |it: &ReplicaDescription| {
        runs(it) && !image.is_cordoned(it.id) && rack(image, it.id).is_some()
    };
    let all = voters.iter().chain(candidates.iter().copied());
    let racks: SortedSet<_> = all.filter_map(|it| rack(image, it.id)).collect();
    if voters.len().is_multiple_of(2) || !voters.iter().all(is_steady) || racks.len() < VOTERS {
        return None;
    }
    let votes_beside =
        |id| voters.iter().filter(|it| rack(image, it.id) == rack(image, id)).count();
    let crowded = voters.iter().filter(|it| votes_beside(it.id) > voters.len() / 2);
    let may_yield =
        |it: &&ReplicaDescription| it.id != quorum.leader && Note::Member(it.id).is_set(image);
    let old = crowded.filter(may_yield).max_by_key(|it| it.id)?;
    let placed = candidates.iter().filter(|it| rack(image, it.id).is_some());
    let new = placed.min_by_key(|it| (votes_beside(it.id), it.id))?;
    (votes_beside(new.id) + 1 < votes_beside(old.id)).then(|| VoterChangePlan {
        remove: None,
        add: vec![key(new)],
        yields: Some(key(old)),
    })
}

fn rack(image: &Image, id: BrokerId) -> Option<&str> {
    image.brokers().get(id)?.rack.as_deref()
}

/// Whether a voter's successor has been added, and the voter has yet to be removed.
fn is_yielding(quorum: &QuorumDescription, image: &Image, id: BrokerId) -> bool {
    voters_noted(image, Note::YieldsVote(id)) + 1 == quorum.voters.len()
        && Note::YieldsVote(id).is_set(image)
}

/// The notes of votes that pass to another disk or node, once they are outdated.
#[must_use]
pub fn settled(quorum: &QuorumDescription, image: &Image) -> Vec<Note> {
    let votes = |id: BrokerId| quorum.voters.iter().any(|voter| voter.id == id);
    let is_outdated = |note: &Note| match *note {
        Note::AwaitsVote(id) => votes(id) || voters_noted(image, *note) <= quorum.voters.len(),
        Note::YieldsVote(id) => !votes(id) || !is_yielding(quorum, image, id),
        _ => false,
    };
    Note::all(image).map(|(note, _)| note).filter(is_outdated).collect()
}

/// How many voters there were before the change that a note stands for; 0 without the note.
fn voters_noted(image: &Image, note: Note) -> usize {
    note.value(image).and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// The voters that have returned with another disk: each silent voter, with the observer that has
/// its id.
pub fn lost_votes(
    quorum: &QuorumDescription,
    now_ms: i64,
) -> impl Iterator<Item = (&ReplicaDescription, &ReplicaDescription)> {
    let silent = quorum.voters.iter().filter(move |it| !is_recent(it.last_fetch_ms, now_ms));
    silent.filter_map(move |voter| {
        let same = quorum.observers.iter().filter(|it| it.id == voter.id);
        let newest = same.max_by_key(|it| it.last_fetch_ms)?;
        is_recent(newest.last_fetch_ms, now_ms).then_some((voter, newest))
    })
}

/// The members that are controllers, and do not fetch. One of them may be listening for its cluster with an
/// empty disk.
#[must_use]
pub fn absent(quorum: &QuorumDescription, image: &Image, now_ms: i64) -> Vec<BrokerId> {
    let is_absent = |id: &BrokerId| {
        let fetches = |it: &ReplicaDescription| it.id == *id && is_recent(it.last_fetch_ms, now_ms);
        Note::Member(*id).is_set(image)
            && *id != quorum.leader
            && !quorum.voters.iter().chain(&quorum.observers).any(fetches)
    };
    image.controllers().iter().map(|controller| controller.id).filter(is_absent).collect()
}

/// Whether an observer is a member's controller that has caught up, and whose broker serves.
fn is_ready(
    observer: &ReplicaDescription,
    quorum: &QuorumDescription,
    image: &Image,
    now_ms: i64,
) -> bool {
    let id = observer.id;
    let serves = match image.brokers().get(id) {
        Some(broker) => broker.is_active() && is_process_of(broker, observer, quorum, now_ms),
        None => !Note::AwaitsShare(id).is_set(image),
    };
    serves
        && Note::Member(id).is_set(image)
        && image.controllers().get(id).is_some()
        && is_recent(observer.last_caught_up_ms, now_ms)
}

/// Tells the registered process from another one with the same id, by its directory. A separate metadata
/// directory is not registered, so it counts if no other replica with that id can be the broker's.
fn is_process_of(
    broker: &Broker,
    observer: &ReplicaDescription,
    quorum: &QuorumDescription,
    now_ms: i64,
) -> bool {
    let all = quorum.voters.iter().chain(&quorum.observers);
    let mut rivals = all.filter(|it| it.id == observer.id && it.directory != observer.directory);
    // A broker fetches its own registration before it serves, so a silent replica is ruled out only if its
    // log ends before that record.
    let may_be_the_brokers = |it: &ReplicaDescription| {
        broker.has_online(it.directory)
            || is_recent(it.last_fetch_ms, now_ms)
            || it.log_end.is_some_and(|end| end.0 > broker.epoch)
    };
    broker.has_online(observer.directory) || !rivals.any(may_be_the_brokers)
}

fn is_recent(at_ms: Option<i64>, now_ms: i64) -> bool {
    at_ms.is_some_and(|at| now_ms - at <= RECENT_MS)
}

fn key(replica: &ReplicaDescription) -> ReplicaKey {
    ReplicaKey { id: replica.id, directory: replica.directory }
}

/// The fewest voters of which one may fail.
const VOTERS: usize = 3;
/// A replica that follows the leader fetches twice a second.
const RECENT_MS: i64 = 2000;
