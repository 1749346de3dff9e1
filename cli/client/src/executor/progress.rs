//! Measures the progress of a plan, and prints for the commands that move replicas.

use std::collections::VecDeque;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use operations::plan::{Move, pauses, size};
use operations::words;

use super::operator::Step;
use crate::partitions::TopicPartition;

pub(super) struct Progress {
    total: Amount,
    done: Amount,
    throttle: Option<u64>,
    began: Instant,
    /// What had been copied at recent times since `began`, oldest first.
    samples: VecDeque<(Duration, Copied)>,
    /// The bytes of the moves under way.
    copying: u64,
    /// When the last line was due.
    printed: Duration,
}

#[derive(Clone, Copy, Default)]
struct Amount {
    moves: usize,
    bytes: u64,
}

/// Copied bytes.
#[derive(Clone, Copy, Default)]
pub(super) struct Copied {
    /// The copied part of the bytes that the plan has counted.
    pub(super) planned: u64,
    /// All copied bytes, including what producers have written since the plan was made.
    pub(super) all: u64,
}

impl Progress {
    pub(super) fn new(moves: &[Move], throttle: Option<u64>) -> Self {
        Self {
            total: Amount { moves: moves.len(), bytes: moves.iter().map(|it| it.bytes).sum() },
            done: Amount::default(),
            throttle,
            began: Instant::now(),
            samples: VecDeque::new(),
            copying: 0,
            printed: Duration::ZERO,
        }
    }

    pub(super) fn finish(&mut self, planned: &Move) {
        self.done.moves += 1;
        self.done.bytes += planned.bytes;
    }

    pub(super) fn leave_out(&mut self, planned: &Move) {
        self.total.moves -= 1;
        self.total.bytes -= planned.bytes;
    }

    /// `copying` counts the bytes of the moves under way, of which `oldest` began first.
    pub(super) fn step(
        &mut self,
        copying: Copied,
        obstacle: Option<&str>,
        oldest: Option<&TopicPartition>,
    ) -> Step {
        let now = self.began.elapsed();
        let line = self.line(now, copying, obstacle, oldest);
        let bytes = u128::from(self.done.bytes + copying.planned);
        let percent = match self.total.bytes {
            0 => self.done.moves * 100 / self.total.moves.max(1),
            total => usize::try_from(bytes * 100 / u128::from(total)).unwrap_or(100),
        };
        let is_due = now >= self.printed + LINE_INTERVAL;
        if is_due {
            self.printed = now;
        }
        Step { percent, line, is_due }
    }

    pub(super) fn end(&self, is_complete: bool) -> String {
        self.summary(self.began.elapsed(), is_complete)
    }

    fn summary(&self, took: Duration, is_complete: bool) -> String {
        let made = match (self.done.moves, self.total.moves) {
            (_, 1) if is_complete => "1 move".to_owned(),
            (done, _) if is_complete => format!("{done} moves"),
            (done, 1) => format!("{done} of 1 move"),
            (done, total) => format!("{done} of {total} moves"),
        };
        let rest = match self.copying {
            bytes @ 1.. if !is_complete => format!(" Unfinished moves had copied {}.", size(bytes)),
            _ => String::new(),
        };
        format!("Made {made} in {}, which copied {}.{rest}", span(took), size(self.done.bytes))
    }

    fn line(
        &mut self,
        now: Duration,
        copying: Copied,
        obstacle: Option<&str>,
        oldest: Option<&TopicPartition>,
    ) -> String {
        self.copying = copying.planned;
        let [bytes, all] = [copying.planned, copying.all].map(|it| self.done.bytes + it);
        self.samples.push_back((now, Copied { planned: bytes, all }));
        while self.samples.get(1).is_some_and(|(at, _)| *at + WINDOW <= now) {
            self.samples.pop_front();
        }
        let (since, before) = self.samples[0];
        let millis = u64::try_from((now - since).as_millis()).unwrap_or(u64::MAX);
        let rate = (bytes.saturating_sub(before.planned) * 1_000).checked_div(millis).unwrap_or(0);
        let (done, total) = (self.done.moves, self.total);
        let moves = words::count(total.moves, "move", "moves");
        let mut line = format!("{done} of {moves}, {} of {}", size(bytes), size(total.bytes));
        if let Some(seconds) = total.bytes.saturating_sub(bytes).checked_div(rate) {
            line += &format!(", {}/s, {} left", size(rate), span(Duration::from_secs(seconds)));
        }
        let stalled = oldest.filter(|_| rate == 0 && now - since >= WINDOW);
        match (obstacle, stalled, self.throttle) {
            (Some(obstacle), ..) => line += &format!("; {obstacle}"),
            (None, Some(at), None) => line += &format!("; {at} has not caught up with its leader"),
            // A fetch may exceed the rate by far, and the follower then waits for as long.
            (None, Some(at), Some(limit)) if all <= before.all => {
                line += &format!("; {at} waits for the throttle of {}/s", size(limit));
            }
            (None, Some(at), Some(limit)) => {
                line += &format!("; {at} does not catch up at the throttle of {}/s", size(limit));
            }
            (None, None, Some(limit)) => line += &format!("; throttled to {}/s", size(limit)),
            (None, None, None) => {}
        }
        line
    }
}

/// Prints a line. A closed pipe is ignored, because a plan must not end by halves for that.
pub fn say(line: &str) {
    let _ = writeln!(io::stdout(), "{line}");
}

/// Like [`say`], on standard error.
pub fn note(line: &str) {
    write(&format!("{line}\n"));
}

/// Whether a person runs the command. A script that was started from a terminal still has it as its input, but
/// often captures an output.
pub fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal() && io::stderr().is_terminal()
}

/// Asks `question` on the terminal, and fails unless the answer is yes. `what` names the deed.
pub fn confirm(question: &str, what: &str) -> Result<()> {
    ensure!(
        io::stdin().is_terminal(),
        "nothing was changed: there is no terminal to ask on; confirm {what} with --yes"
    );
    write(&format!("{question} [y/N] "));
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    let is_yes = ["y", "yes"].iter().any(|yes| line.trim().eq_ignore_ascii_case(yes));
    ensure!(is_yes, "nothing was changed");
    Ok(())
}

pub(super) fn write(text: &str) {
    let _ = io::stderr().write_all(text.as_bytes());
}

fn span(time: Duration) -> String {
    words::span(i64::try_from(time.as_millis()).unwrap_or(i64::MAX))
}

/// Prints the warnings of [`pauses()`], and returns whether there are any.
pub fn warn_of_pauses(moves: &[Move], min_isr: &dyn Fn(&str) -> usize) -> bool {
    let warnings = pauses(moves, min_isr);
    warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
    !warnings.is_empty()
}

/// The time over which the rate is measured.
const WINDOW: Duration = Duration::from_secs(10);
const LINE_INTERVAL: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use operations::plan::Target;

    use super::*;

    #[test]
    fn a_line_has_bytes_rate_time_left_and_the_obstacle() {
        let (at, to) = (TopicPartition::new("t", 0), Target::Replicas { from: vec![], to: vec![] });
        let mut progress = Progress::new(&[Move { at: at.clone(), bytes: 1 << 30, to }], None);
        let mut line = |seconds, mib: u64, obstacle| {
            let copied = Copied { planned: mib << 20, all: mib << 20 };
            progress.line(Duration::from_secs(seconds), copied, obstacle, Some(&at))
        };
        // What an earlier run has copied does not count for the rate.
        assert_eq!(line(0, 4, None), "0 of 1 move, 4.0 MiB of 1.0 GiB");
        assert_eq!(line(10, 24, None), "0 of 1 move, 24.0 MiB of 1.0 GiB, 2.0 MiB/s, 8 min left");
        assert!(line(20, 24, None).ends_with("GiB; t-0 has not caught up with its leader"));
        assert!(line(21, 24, Some("t-0 has no leader")).ends_with("GiB; t-0 has no leader"));
    }

    #[test]
    fn waiting_for_the_throttle_is_not_falling_behind() {
        let (at, to) = (TopicPartition::new("t", 0), Target::Replicas { from: vec![], to: vec![] });
        let planned = [Move { at: at.clone(), bytes: 2_048, to }];
        let mut progress = Progress::new(&planned, Some(1_024));
        let mut line = |seconds, all| {
            let copied = Copied { planned: 2_048, all };
            progress.line(Duration::from_secs(seconds), copied, None, Some(&at))
        };
        assert!(line(0, 2_048).ends_with("; throttled to 1.0 KiB/s"));
        assert!(line(10, 2_048).ends_with("; t-0 waits for the throttle of 1.0 KiB/s"));
        assert!(line(20, 9_000).ends_with("; t-0 does not catch up at the throttle of 1.0 KiB/s"));
        let cancelled = progress.summary(Duration::ZERO, false);
        assert!(cancelled.ends_with("0 B. Unfinished moves had copied 2.0 KiB."), "{cancelled}");
        progress.finish(&planned[0]);
        assert!(progress.summary(Duration::ZERO, true).starts_with("Made 1 move in "));
    }
}
