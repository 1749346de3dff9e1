//! How many frames may be in flight.
//!
//! A busy core submits and reaps writes only now and then, so a fixed window would limit a fast drive. For long
//! frames the window therefore holds what the drive has recently written in [`QUEUE_TIME`].

use std::time::Duration;

use super::{FLYING_MAX, FULL_BYTES};
use crate::rt::Instant;

/// Measures the rate of long frames.
#[derive(Default)]
pub(super) struct Window {
    /// When the current sample began, and its frames so far.
    since: Option<Instant>,
    count: u32,
    /// The frames per `QUEUE_TIME` in the last sample.
    rate: usize,
}

impl Window {
    /// Records that the write of a frame of `bytes` begins.
    pub(super) fn note(&mut self, bytes: usize, now: impl FnOnce() -> Instant) {
        if bytes < FULL_BYTES {
            return;
        }
        if self.count == 0 {
            let now = now();
            if let Some(since) = self.since.replace(now) {
                let rate = (QUEUE_TIME * SAMPLE).as_micros() / now.since(since).as_micros().max(1);
                self.rate = usize::try_from(rate).unwrap_or(WINDOW_MAX);
            }
        }
        self.count = (self.count + 1) % SAMPLE;
    }

    /// How many frames may be in flight, if the last one has `bytes`. A short one gains more by waiting for further
    /// entries.
    pub(super) fn frames_max(&self, bytes: u64) -> usize {
        match bytes < FULL_BYTES as u64 {
            true => FLYING_MAX,
            false => self.rate.clamp(FLYING_MAX, WINDOW_MAX),
        }
    }
}

/// The window grows until a write takes this long, which is a few turns of a busy core.
const QUEUE_TIME: Duration = Duration::from_millis(2);
/// The number of frames over which the rate is measured.
const SAMPLE: u32 = 32;
/// After a crash, damage in the last frames that were in flight together looks like a torn write. So they stay few.
const WINDOW_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_follows_the_rate_of_long_frames() {
        let (mut window, mut now) = (Window::default(), Instant::default());
        for (micros, frames) in [(1_000, 4), (250, 8), (0, 16), (200, 10), (5_000, 4)] {
            for _ in 0..2 * SAMPLE {
                window.note(FULL_BYTES, || now);
                window.note(4_096, || now);
                now += Duration::from_micros(micros);
            }
            assert_eq!(window.frames_max(FULL_BYTES as u64), frames, "every {micros} µs");
            assert_eq!(window.frames_max(4_096), FLYING_MAX);
        }
    }
}
