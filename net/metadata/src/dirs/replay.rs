//! Checks and replays the journals of all log directories at once, spread over the cores.
//!
//! The journals are divided into lanes. A lane is a task on some core that handles its journals in turn. There
//! are only as many lanes as full journals fit into the memory, and what does not fit is read twice.

use std::future::Future;

use engine::error::DirError;
use engine::log::journal::{LeftoverJournal, ReplayTotals};
use engine::rt::{Inbox, InboxSender, Rt, TrySendError, inbox};
use lean::join_all;

/// Work for another core.
type Job = Box<dyn FnOnce(&Rt) + Send>;

/// Core 0's handle to the other cores while it prepares the directories. Dropping it releases them.
pub struct Workers(Vec<InboxSender<Job>>);

/// Another core's queue of work.
pub struct Worker(Inbox<Job>);

/// The journals of one lane, each with the index of its directory.
type Lane = Vec<(usize, LeftoverJournal)>;

/// The journals of all directories, checked and not yet replayed.
pub(super) struct Journals(Vec<Lane>);

impl Workers {
    /// The handle for core 0, and the queues for the other `cores - 1` cores.
    pub fn new(cores: usize) -> (Self, Vec<Worker>) {
        let queues = (1..cores).map(|_| inbox(JOBS_MAX)).map(|(jobs, queue)| (jobs, Worker(queue)));
        let (jobs, queues) = queues.unzip();
        (Self(jobs), queues)
    }

    pub fn cores(&self) -> usize {
        self.0.len() + 1
    }

    /// Runs a lane on its core, or on core 0 if that core cannot take it.
    async fn run<T, F>(
        &self,
        rt: &Rt,
        lane: usize,
        work: impl FnOnce(Rt) -> F + Send + 'static,
    ) -> T
    where
        T: Send + 'static,
        F: Future<Output = T> + 'static,
    {
        let (done, result) = inbox(1);
        let job: Job = Box::new(move |rt| {
            let work = work(rt.clone());
            // The send fails only if core 0 has stopped.
            rt.spawn("journal replay", async move { drop(done.try_send(work.await)) }).detach();
        });
        let core = (lane % self.cores()).checked_sub(1);
        match core.map(|core| &self.0[core]) {
            None => job(rt),
            Some(jobs) => match jobs.try_send(job) {
                Ok(()) => {}
                Err(TrySendError::Full(job) | TrySendError::Closed(job)) => job(rt),
            },
        }
        result.recv().await.expect("the replay of a journal does not panic")
    }
}

impl Worker {
    /// Works for core 0 until that core has prepared the directories, or has failed to.
    pub async fn serve(self, rt: &Rt) {
        while let Some(job) = self.0.recv().await {
            job(rt);
        }
    }
}

impl Journals {
    /// Checks the journals, which are given by directory, and changes nothing. Holds about `memory` bytes at
    /// most, or one journal if that is more. Also returns the errors, each with the index of its directory.
    pub(super) async fn check(
        rt: &Rt,
        workers: &Workers,
        by_dir: Vec<Vec<LeftoverJournal>>,
        memory: u64,
    ) -> (Self, Vec<(usize, DirError)>) {
        let lanes_max = by_dir.len().max(workers.cores());
        let lanes = divide(by_dir, lanes_max, memory);
        let share = memory / lanes.len().max(1) as u64;
        let checks = lanes
            .into_iter()
            .enumerate()
            .map(|(number, lane)| workers.run(rt, number, move |rt| check_lane(rt, lane, share)));
        let (lanes, errors): (_, Vec<_>) = join_all(checks).await.into_iter().unzip();
        (Self(lanes), errors.into_iter().flatten().collect())
    }

    /// Replays the journals of the directories that are `wanted`. Returns each journal's result, with the index
    /// of its directory.
    pub(super) async fn replay(
        self,
        rt: &Rt,
        workers: &Workers,
        wanted: impl Fn(usize) -> bool,
        is_enabled: bool,
    ) -> Vec<(usize, Result<ReplayTotals, DirError>)> {
        let replays = self.0.into_iter().enumerate().map(|(number, mut lane)| {
            lane.retain(|(dir, _)| wanted(*dir));
            // The journals that are in memory go first, to make room for those that are read again.
            lane.sort_by_key(|(_, journal)| journal.kept_bytes() == 0);
            workers.run(rt, number, move |rt| async move {
                let mut results = Vec::new();
                for (dir, journal) in lane {
                    results.push((dir, journal.replay(&rt, is_enabled).await));
                }
                results
            })
        });
        join_all(replays).await.into_iter().flatten().collect()
    }
}

/// Deals the journals out to the lanes, one of each directory in turn, so that all drives have work.
fn divide(by_dir: Vec<Vec<LeftoverJournal>>, lanes_max: usize, memory: u64) -> Vec<Lane> {
    let mut all = Vec::new();
    for (dir, journals) in by_dir.into_iter().enumerate() {
        all.extend(journals.into_iter().enumerate().map(|(turn, journal)| (turn, dir, journal)));
    }
    all.sort_by_key(|(turn, ..)| *turn);
    let largest = all.iter().map(|(.., journal)| journal.file_bytes()).max().unwrap_or(0);
    let fitting = usize::try_from(memory / largest.max(1)).unwrap_or(usize::MAX);
    let count = fitting.clamp(1, lanes_max).min(all.len());
    let mut lanes: Vec<Lane> = (0..count).map(|_| Lane::new()).collect();
    for (number, (_, dir, journal)) in all.into_iter().enumerate() {
        lanes[number % count].push((dir, journal));
    }
    lanes
}

/// Checks a lane's journals, and keeps their records while they fit into `share` bytes.
async fn check_lane(rt: Rt, mut lane: Lane, share: u64) -> (Lane, Vec<(usize, DirError)>) {
    let (mut kept, mut errors) = (0, Vec::new());
    for at in 0..lane.len() {
        let need = lane[at].1.file_bytes();
        for (_, earlier) in lane[..at].iter_mut().rev().filter(|(_, it)| it.kept_bytes() > 0) {
            if kept + need > share {
                kept -= earlier.kept_bytes();
                earlier.release();
            }
        }
        let (dir, journal) = &mut lane[at];
        errors.extend(journal.check(&rt).await.err().map(|error| (*dir, error)));
        kept += journal.kept_bytes();
    }
    (lane, errors)
}

/// The lanes that may wait for a core to start them. Core 0 runs further ones itself.
const JOBS_MAX: usize = 32;
