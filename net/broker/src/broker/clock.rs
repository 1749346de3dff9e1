//! Detects clock skew between this node and the active controller, from the timestamps of new
//! metadata records.

use replication::image::Provenance;

/// Compares the clocks at each heartbeat.
#[derive(Default)]
pub(super) struct ClockCheck {
    last: Option<Provenance>,
    /// Heartbeats in a row at which the clocks differed.
    differed: u32,
}

impl ClockCheck {
    /// Returns how many milliseconds this node's clock is ahead, but only once each time the skew appears. It
    /// needs several samples in a row, because a broker that was disconnected applies old records first.
    pub(super) fn check(&mut self, applied: Provenance, wall_ms: i64) -> Option<i64> {
        if self.last.replace(applied) == Some(applied) {
            return None;
        }
        let ahead_ms = wall_ms.saturating_sub(applied.timestamp_ms);
        let differs = ahead_ms.unsigned_abs() > SKEW_MAX_MS;
        self.differed = if differs { self.differed.saturating_add(1) } else { 0 };
        (self.differed == SAMPLES_MIN).then_some(ahead_ms)
    }
}

/// The tolerated skew. It is far above the heartbeat interval, which is how old the newest record
/// may be.
const SKEW_MAX_MS: u64 = 60_000;
const SAMPLES_MIN: u32 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_clock_is_reported_once_and_old_metadata_is_not() {
        let warnings = |samples: &[(i64, i64)]| {
            let mut check = ClockCheck::default();
            let check_sample = |&(written_s, now_s): &(i64, i64)| {
                let applied =
                    Provenance { timestamp_ms: written_s * 1000, ..Provenance::default() };
                check.check(applied, now_s * 1000)
            };
            samples.iter().filter_map(check_sample).collect::<Vec<_>>()
        };
        assert_eq!(warnings(&[(0, 100), (2, 102), (4, 104), (6, 106)]), [100_000]);
        assert_eq!(warnings(&[(100, 0), (102, 2), (104, 4)]), [-100_000]);
        assert!(
            warnings(&[(0, 100), (0, 102), (0, 104), (0, 106)]).is_empty(),
            "an idle controller"
        );
        assert!(warnings(&[(0, 100), (9, 102), (104, 104), (106, 106)]).is_empty(), "catching up");
    }
}
