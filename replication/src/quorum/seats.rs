//! Which observers become voters by themselves, in a cluster that was made by `--cluster` and
//! `--join`.
//!
//! The voters are filled up to three, and never from one to two: two voters are worse than one,
//! because the failure of either stops the quorum.

use std::sync::Arc;

use engine::ids::BrokerId;

use super::{QuorumDescription, ReplicaDescription, ReplicaKey};
use crate::controller::notes::Note;
use crate::image::{Broker, Image};

/// Changes of the voter set, to make in direct succession.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seating {
    /// A voter whose disk is gone. It is removed first.
    pub remove: Option<ReplicaKey>,
    /// The observers that become voters.
    pub add: Vec<ReplicaKey>,
}

/// The next changes of the voter set. `now_ms` is the time at which the quorum was described.
/// `doubted` are the brokers that are unfenced but possibly dead.
#[must_use]
pub fn plan(
    quorum: &QuorumDescription,
    image: &Image,
    doubted: &[BrokerId],
    now_ms: i64,
) -> Seating {
    // The observer with the id of a silent broker may be another process.
    let is_ready =
        |it: &&ReplicaDescription| !doubted.contains(&it.id) && is_ready(it, quorum, image, now_ms);
    let mut replaced = lost_votes(quorum, now_ms).filter(|(_, new)| is_ready(new));
    if let Some((old, new)) = replaced.next() {
        return Seating { remove: Some(key(old)), add: vec![key(new)] };
    }
    let mut seated: Vec<BrokerId> = quorum.voters.iter().map(|voter| voter.id).collect();
    let is_willing =
        |it: &&ReplicaDescription| !image.is_cordoned(it.id) && !Note::NoVote(it.id).is_set(image);
    let is_owed = |it: &&ReplicaDescription| {
        !seated.contains(&it.id) && voters_before(image, it.id) > seated.len()
    };
    if let Some(new) = quorum.observers.iter().filter(is_ready).filter(is_willing).find(is_owed) {
        return Seating { remove: None, add: vec![key(new)] };
    }
    let rack = |id: BrokerId| -> Option<Arc<str>> { image.brokers().get(id)?.rack.clone() };
    let mut add = Vec::new();
    while seated.len() < VOTERS {
        let candidates = quorum.observers.iter().filter(is_ready).filter(is_willing);
        let in_same_rack = |id| seated.iter().filter(|voter| rack(**voter) == rack(id)).count();
        let free = candidates.filter(|it| !seated.contains(&it.id));
        let Some(best) = free.min_by_key(|it| (in_same_rack(it.id), it.id)) else {
            return Seating::default();
        };
        seated.push(best.id);
        add.push(key(best));
    }
    Seating { remove: None, add }
}

/// The nodes whose [`Note::AwaitsVote`] is outdated, because there are as many voters as before.
#[must_use]
pub fn settled(quorum: &QuorumDescription, image: &Image) -> Vec<BrokerId> {
    let awaiting = Note::all(image).filter_map(|(note, _)| match note {
        Note::AwaitsVote(id) => Some(id),
        _ => None,
    });
    let votes = |id: &BrokerId| quorum.voters.iter().any(|voter| voter.id == *id);
    awaiting.filter(|id| votes(id) || voters_before(image, *id) <= quorum.voters.len()).collect()
}

/// How many voters there were before this node's old disk was removed; 0 if it awaits no vote.
fn voters_before(image: &Image, id: BrokerId) -> usize {
    Note::AwaitsVote(id).value(image).and_then(|count| count.parse().ok()).unwrap_or(0)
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

/// The members that are controllers, have no vote, and do not fetch. One of them may be listening
/// for its cluster with an empty disk. The leader contacts silent voters anyway.
#[must_use]
pub fn absent(quorum: &QuorumDescription, image: &Image, now_ms: i64) -> Vec<BrokerId> {
    let is_absent = |id: &BrokerId| {
        let fetches = |it: &ReplicaDescription| it.id == *id && is_recent(it.last_fetch_ms, now_ms);
        Note::Member(*id).is_set(image)
            && *id != quorum.leader
            && quorum.voters.iter().all(|voter| voter.id != *id)
            && !quorum.observers.iter().any(fetches)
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
