//! The active controller keeps the voters complete, as [`replication::quorum::seats`] decides, and
//! warns of a vote that was lost with a disk.

use std::time::Duration;

use engine::rt::Instant;
use replication::image::{Image, LevelRange};
use replication::quorum::seats::{self, Seating};
use replication::quorum::{ReplicaKey, Voter, VoterChange};

use super::ActiveController;
use super::voters::endpoint;
use crate::calls::Failure;

/// Decides when to warn of a condition: once it has lasted a while, and then every minute.
#[derive(Default)]
pub(super) struct Reminder {
    next: Option<Instant>,
}

impl Reminder {
    /// Notes whether the condition holds now, and returns whether a warning is due.
    pub(super) fn is_due(&mut self, now: Instant, holds: bool) -> bool {
        self.next = holds.then(|| self.next.unwrap_or(now + FIRST_WARNING));
        let is_due = self.next.is_some_and(|at| at <= now);
        if is_due {
            self.next = Some(now + NEXT_WARNING);
        }
        is_due
    }
}

impl ActiveController {
    /// Checks the voters once, and makes the changes that are due.
    pub(super) async fn keep_seats(&self, lost_vote: &mut Reminder) {
        let (rt, replica) = (&self.core.rt, &self.replica);
        // A lone node has nobody to seat.
        if self.core.node.controller_listeners.is_empty() || replica.kraft_version() < 1 {
            return;
        }
        let now_ms = rt.wall_ms();
        let Ok(quorum) = replica.describe() else { return };
        let lost: Vec<_> = seats::lost_votes(&quorum, now_ms).map(|(voter, _)| voter.id).collect();
        if lost_vote.is_due(rt.now(), !lost.is_empty()) {
            for id in lost {
                tracing::warn!(
                    "controller {id} has lost its vote, because its disk is not the one that \
                     voted; run `odradek quorum add {id}` to give it back"
                );
            }
        }
        // The pending image, so that a removal that is under way counts.
        let Ok(image) = self.read(|controller| controller.image().clone()) else { return };
        for id in seats::absent(&quorum, &image, now_ms) {
            replica.invite(id);
        }
        if let Err(failure) = self.seat(seats::plan(&quorum, &image, now_ms), &image).await {
            tracing::debug!("failed to change the voters, will retry: {failure}");
        }
    }

    async fn seat(&self, seating: Seating, image: &Image) -> Result<(), Failure> {
        // Every new voter must respond before the first change, or the quorum would stay at two.
        let (mut additions, voters) = (Vec::new(), self.replica.voters());
        for key in seating.add {
            additions.push(self.with_levels(key, registered(image, key)).await?);
        }
        // An operator has changed the voters meanwhile.
        if self.replica.voters() != voters {
            return Ok(());
        }
        for change in seating.remove.map(VoterChange::Remove).into_iter().chain(additions) {
            self.change_and_commit(change, Some(COMMIT_TIMEOUT)).await?;
        }
        Ok(())
    }
}

/// A controller as a voter, with the listeners of its registration.
fn registered(image: &Image, key: ReplicaKey) -> Voter {
    let known = image.controllers().get(key.id).into_iter().flat_map(|it| &it.endpoints);
    let endpoints = known.map(|it| endpoint(&it.name, &it.host, it.port)).collect();
    Voter { directory: key.directory, endpoints, kraft_version: LevelRange { min: 0, max: 0 } }
}

/// Longer than a node needs to get its vote back by itself.
const FIRST_WARNING: Duration = Duration::from_secs(5);
const NEXT_WARNING: Duration = Duration::from_secs(60);
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
