//! Judges whether a figure keeps growing.
//!
//! ```text
//! | warm-up | first part | second part | third part |
//!              median   <    median   <    median      keeps growing
//! ```
//!
//! Medians ignore spikes. Both steps must rise, so that a single step to a new level is no growth. The
//! lowest value must rise too, because the medians of a saw-tooth depend on where its teeth fall.

use crate::compare::Spread;

/// How far a figure may rise from the first part to the third. The larger of the two bounds counts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tolerance {
    /// In the figure's unit.
    pub(super) absolute: f64,
    /// As a share of the first part's median.
    pub(super) share: f64,
}

/// The course of a figure after the warm-up.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Trend {
    /// The median of each part.
    pub(super) levels: [f64; PARTS],
    /// The rise that is not growth: the tolerance, or the samples' noise if that is more.
    pub(super) allowed: f64,
    /// How far the third part's lowest value is above the first part's.
    floor_rise: f64,
}

impl Trend {
    /// The trend of samples at equal intervals; `None` if they are too few.
    pub(super) fn of(samples: &[f64], tolerance: Tolerance) -> Option<Self> {
        let length = samples.len() / (PARTS + 1);
        if length < PART_SAMPLES_MIN {
            return None;
        }
        let judged = &samples[samples.len() - PARTS * length..];
        let part = |number: usize| Spread::of(judged[number * length..][..length].iter().copied());
        let parts = [part(0)?, part(1)?, part(2)?];
        let levels = parts.map(|part| part.median);
        // A leak adds little from one sample to the next, compared with what it adds in two parts.
        let noise =
            Spread::of(judged.array_windows().map(|[one, next]| (next - one).abs()))?.median;
        let allowed = tolerance.absolute.max(tolerance.share * levels[0]).max(NOISES * noise);
        Some(Self { levels, allowed, floor_rise: parts[2].min - parts[0].min })
    }

    pub(super) fn keeps_growing(&self) -> bool {
        let [first, second, third] = self.levels;
        let least_step = (second - first).min(third - second).min(self.floor_rise);
        third - first > self.allowed && least_step > self.allowed * STEP_SHARE
    }
}

const PARTS: usize = 3;
/// With fewer, one spike could move a median.
const PART_SAMPLES_MIN: usize = 3;
/// The medians of noisy parts differ by less than the usual step between two samples.
const NOISES: f64 = 2.0;
/// An even leak at the tolerance has steps of a half. A smaller share also catches an uneven one.
const STEP_SHARE: f64 = 0.25;

#[cfg(test)]
mod tests {
    use super::*;

    const TOLERANCE: Tolerance = Tolerance { absolute: 10.0, share: 0.0 };

    fn grows(figure: impl Fn(u32) -> u32) -> bool {
        let samples: Vec<f64> = (0..60).map(|at| f64::from(figure(at))).collect();
        Trend::of(&samples, TOLERANCE).expect("enough samples").keeps_growing()
    }

    /// Values from 0 to 99 in no order.
    fn noise(at: u32) -> u32 {
        (at.wrapping_mul(at).wrapping_mul(2_654_435_761) >> 16) % 100
    }

    #[test]
    fn a_flat_figure_does_not_grow() {
        assert!(!grows(|_| 0));
        assert!(!grows(|_| 1_000));
        assert!(!grows(|at| 1_000 - at));
        for shift in 0..100 {
            assert!(!grows(|at| 1_000 + noise(at + shift)), "shifted by {shift}");
        }
    }

    #[test]
    fn a_saw_tooth_does_not_grow() {
        for period in 2..=15 {
            for shift in 0..period {
                let tooth = |at| 1_000 + (at + shift) % period * 100;
                assert!(!grows(tooth), "a period of {period}, shifted by {shift}");
            }
        }
    }

    #[test]
    fn a_warm_up_that_ends_is_no_growth() {
        for end in [5, 15, 25, 35] {
            assert!(!grows(|at| at.min(end) * 100), "it ends at {end}");
        }
    }

    #[test]
    fn one_step_and_spikes_are_no_growth() {
        for step in 0..60 {
            assert!(!grows(|at| if at < step { 1_000 } else { 2_000 }), "a step at {step}");
        }
        assert!(!grows(|at| if at % 10 == 9 { at * 1_000 } else { 1_000 }));
    }

    #[test]
    fn a_slow_leak_grows_however_large_the_figure_is() {
        assert!(grows(|at| 1_000_000 + at / 2));
        assert!(!grows(|at| 1_000_000 + at / 4), "it stays within the tolerance");
    }

    #[test]
    fn a_leak_is_seen_behind_a_warm_up_a_saw_tooth_noise_and_doubling() {
        assert!(grows(|at| at.min(10) * 1_000 + at));
        assert!(grows(|at| at % 5 * 100 + at * 10));
        assert!(grows(|at| noise(at) + at * 5));
        assert!(grows(|at| (at + 1).next_power_of_two() * 10 + at));
    }

    #[test]
    fn a_share_of_the_figure_can_be_tolerated() {
        let samples: Vec<f64> = (1_000..1_060).map(f64::from).collect();
        let grows = |share| {
            Trend::of(&samples, Tolerance { share, ..TOLERANCE }).map(|it| it.keeps_growing())
        };
        assert_eq!([grows(0.02), grows(0.04)], [Some(true), Some(false)]);
    }

    #[test]
    fn too_few_samples_are_not_judged() {
        assert_eq!(Trend::of(&[1.0; 11], TOLERANCE), None);
        assert!(Trend::of(&[1.0; 12], TOLERANCE).is_some());
    }
}
