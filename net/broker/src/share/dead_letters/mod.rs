//! Dead letters (KIP-1191): for each record that has failed for good, a record in the group's dead-letter topic.
//!
//! ```text
//! stored as archiving ─▶ target: check the topic ─▶ batch: copy the records ─▶ send: acks=all ─▶ archived
//!          ▲                                                                        │
//!          └──────────────────────── log, count, back off ◀──── any failure ────────┘
//! ```
//!
//! Kafka archives a record after five failures, or at once if the topic is unfit. Here it waits until its letter
//! is committed, or until the group no longer names a topic. An attempt that times out may be committed all the
//! same, so a letter can be written twice.

mod batch;
mod send;
mod target;

use std::cell::Cell;
use std::time::Duration;

use config::DEFAULT_DEAD_LETTER_TOPIC;
use coordinator::share_partition::DeadLetter;
use engine::rt::Instant;
use engine::waiters::Waiters;
use net_core::calls::Failure;
use net_core::core::log_limit::LogLimit;
use replication::backoff::Backoff;
use wire::error_code::ErrorCode;

use self::batch::{Batch, Limits};
use self::target::Target;
use super::owner::Owner;
use super::settings::config_of;

/// What the writers of dead letters on one core have in common.
#[derive(Default)]
pub(super) struct Writers {
    /// The number of batches that are being built or sent.
    busy: Cell<usize>,
    freed: Waiters,
    log_limit: LogLimit,
    /// When to warn again that `share.version` allows no letters.
    pub(super) level_warning_at: Cell<Instant>,
}

/// The right to hold one batch in memory.
struct Turn<'a>(&'a Writers);

impl Writers {
    async fn turn(&self) -> Turn<'_> {
        self.freed.until_true(|| self.busy.get() < BATCHES_MAX).await;
        self.busy.update(|count| count + 1);
        Turn(self)
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.busy.update(|count| count - 1);
        self.0.freed.wake_all();
    }
}

/// Runs in the share partition's task, which drops it when the share partition is closed.
pub(super) async fn run(owner: &Owner) {
    let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
    while let Some(due) = owner.dead_letters().await {
        // Boxed, because most share partitions never write a letter.
        match Box::pin(write(owner, &due)).await {
            Ok(written) => {
                backoff.reset();
                owner.archive_dead_letters(&due, written);
            }
            Err(failure) => {
                owner.metrics.dead_letter_errors.inc();
                // A new leader of either partition is no reason for a warning, unless it takes long.
                if failure.code != ErrorCode::NOT_LEADER_OR_FOLLOWER || backoff.pause() == PAUSE_MAX
                {
                    owner.warn(format_args!(
                        "failed to write dead letters; their records wait, and the leader will try \
                         again: {failure}"
                    ));
                }
                owner.core.rt.sleep(backoff.pause()).await;
                backoff.grow();
            }
        }
    }
}

/// Writes one batch with the first of the letters that are due. Returns the last offset that needs none any more.
async fn write(owner: &Owner, due: &[DeadLetter]) -> Result<i64, Failure> {
    let config = config_of(&owner.core, &owner.group);
    if config.dead_letter_topic.is_empty() {
        let records: i64 = due.iter().map(|range| range.last - range.first + 1).sum();
        owner.warn(format_args!(
            "archived {} without dead letters, because the group's \
             errors.deadletterqueue.topic.name is empty now",
            lean::count(records, "record", "records")
        ));
        return Ok(i64::MAX);
    }
    let target = Target::find(&owner.core, &config.dead_letter_topic, owner.key.partition).await?;
    let is_shared = *target.name == *DEFAULT_DEAD_LETTER_TOPIC;
    // A group that reads the shared topic could otherwise fail on its own letters for ever.
    if is_shared && target.key.topic == owner.key.topic {
        return Ok(i64::MAX);
    }
    let _turn = owner.core.letter_writers.turn().await;
    let mut limits = Limits {
        bytes: target.bytes_max.min(BATCH_BYTES),
        // Readers of the shared topic need no permission on the records' topics.
        copies: config.dead_letter_copy_enable && !is_shared,
        is_too_large: false,
    };
    loop {
        let Batch { bytes, count, last, omitted } = batch::build(owner, due, limits).await?;
        let size = bytes.len();
        match send::send(&owner.core, &target, bytes).await {
            Ok(()) => {
                owner.metrics.dead_letters.add(count);
                if let Some((count, offset, reason)) = omitted {
                    owner.metrics.dead_letters_without_copy.add(count);
                    owner.warn(format_args!(
                        "wrote {} to {} without copies of their records, the first \
                         for offset {offset}: {reason}",
                        lean::count(count, "dead letter", "dead letters"),
                        target.name
                    ));
                }
                return Ok(last);
            }
            Err(failure) if !TOO_LARGE.contains(&failure.code) => return Err(failure),
            // The topic's leader may have a lower limit than this broker, or may recompress the batch.
            Err(_) if count > 1 => limits.bytes = size / 2,
            Err(_) if limits.copies && !limits.is_too_large => limits.is_too_large = true,
            Err(failure) => return Err(failure),
        }
    }
}

impl Owner {
    /// Waits for ranges that are stored in state 3. `None` once the share partition is closed.
    async fn dead_letters(&self) -> Option<Vec<DeadLetter>> {
        loop {
            let due = || match self.with(|state| state.tally().archiving > 0) {
                Some(true) => self.with(|state| state.dead_letters().collect::<Vec<_>>()),
                _ => self.is_closed().then(Vec::new),
            };
            let letters =
                self.task.until(0, || due().filter(|it| !it.is_empty() || self.is_closed()));
            let letters = letters.await;
            // The ranges may be in the write that is under way.
            let outcome = self.committed(self.commit()).await;
            if self.is_closed() {
                return None;
            }
            if outcome.is_ok() {
                return Some(letters);
            }
        }
    }

    /// Moves the offsets of `due` up to `last` from state 3 to state 4. Others may have entered state 3 since.
    fn archive_dead_letters(&self, due: &[DeadLetter], last: i64) {
        for range in due.iter().take_while(|range| range.first <= last) {
            self.with(|state| state.archive_dead_letters(range.first, range.last.min(last)));
        }
        self.task.wake_all();
    }

    fn warn(&self, what: std::fmt::Arguments<'_>) {
        let Some(suppressed) = self.core.letter_writers.log_limit.pass(self.core.rt.now()) else {
            return;
        };
        let (group, partition) = (&*self.group, self.key.partition.0);
        let image = self.core.image();
        let topic = image.topics().get(self.key.topic).map(|topic| &*topic.name);
        logging::warn!(group, topic, partition, suppressed, "{what}");
    }
}

const TOO_LARGE: [ErrorCode; 2] = [ErrorCode::MESSAGE_TOO_LARGE, ErrorCode::RECORD_LIST_TOO_LARGE];
/// The size of a batch with several letters.
const BATCH_BYTES: usize = 1 << 20;
/// Batches under way on one core. The writers of other share partitions wait.
const BATCHES_MAX: usize = 8;
/// The range of backoffs.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
