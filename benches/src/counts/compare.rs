//! Compares new instruction counts with the committed ones.

use super::Counts;

/// One case's outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comparison {
    /// The name of the case.
    pub case: String,
    /// The committed count; `None` for a new case.
    pub committed: Option<u64>,
    /// The new count; `None` for a case that was removed.
    pub counted: Option<u64>,
    /// The smallest change that matters; with 0, every change does.
    pub limit_percent: u128,
    /// A difference up to this is ignored, because a count near zero varies by many percent.
    pub slack: u128,
}

/// What a comparison means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The count changed by less than the limit.
    Same,
    /// The count fell by the limit. Commit the new count, or a later change could lose the gain
    /// unnoticed.
    Better,
    /// The count rose by the limit.
    Worse,
    /// The case has no committed count.
    New,
    /// There is no such case any more.
    Gone,
}

/// Compares each case that is on either side, in order of name.
#[must_use]
pub fn compare(committed: &Counts, counted: &Counts) -> Vec<Comparison> {
    let mut names: Vec<_> = committed.keys().chain(counted.keys()).collect();
    names.sort();
    names.dedup();
    let sides = |case: &String| Comparison {
        case: case.clone(),
        committed: committed.get(case).copied(),
        counted: counted.get(case).copied(),
        limit_percent: LIMIT_PERCENT,
        slack: 0,
    };
    names.into_iter().map(sides).collect()
}

impl Comparison {
    /// Classifies the change of the count.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        let (before, now) = match (self.committed, self.counted) {
            (Some(before), Some(now)) => (u128::from(before), u128::from(now)),
            (None, _) => return Verdict::New,
            (_, None) => return Verdict::Gone,
        };
        match now * 100 {
            _ if now.abs_diff(before) <= self.slack => Verdict::Same,
            now if now >= before * (100 + self.limit_percent) => Verdict::Worse,
            now if now <= before * (100 - self.limit_percent) => Verdict::Better,
            _ => Verdict::Same,
        }
    }

    /// The increase over the committed count, in percent.
    #[must_use]
    pub fn percent(&self) -> Option<f64> {
        let (before, now) = (self.committed? as f64, self.counted? as f64);
        Some((now - before) / before * 100.0)
    }
}

impl Verdict {
    /// Whether this verdict fails the check. A higher count does not fail it if the tool versions differ from
    /// the committed ones.
    #[must_use]
    pub fn fails(self, same_tools: bool) -> bool {
        match self {
            Self::Worse => same_tools,
            Self::New | Self::Gone => true,
            Self::Same | Self::Better => false,
        }
    }
}

/// The tolerated change of instructions. It is far above the variation between machines, and below
/// the cost of an extra pass over the bytes or an allocation.
const LIMIT_PERCENT: u128 = 5;

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(entries: &[(&str, u64)]) -> Counts {
        entries.iter().map(|(case, count)| ((*case).to_owned(), *count)).collect()
    }

    fn verdict(before: u64, now: u64) -> Verdict {
        compare(&counts(&[("a", before)]), &counts(&[("a", now)]))[0].verdict()
    }

    #[test]
    fn five_percent_more_fail_and_a_little_less_passes() {
        assert_eq!(verdict(1000, 1050), Verdict::Worse);
        assert_eq!(verdict(1000, 1049), Verdict::Same);
        assert_eq!(verdict(1000, 1000), Verdict::Same);
        assert_eq!(verdict(1000, 951), Verdict::Same);
        assert_eq!(verdict(1000, 950), Verdict::Better);
        assert_eq!(verdict(u64::MAX / 2, u64::MAX), Verdict::Worse);
        assert!(Verdict::Worse.fails(true) && !Verdict::Worse.fails(false));
        assert!(!Verdict::Better.fails(true) && !Verdict::Same.fails(true));
    }

    #[test]
    fn a_case_on_one_side_only_fails() {
        let both =
            compare(&counts(&[("gone", 1), ("kept", 1)]), &counts(&[("kept", 1), ("new", 1)]));
        let verdicts: Vec<_> = both.iter().map(|c| (c.case.as_str(), c.verdict())).collect();
        let expected = [("gone", Verdict::Gone), ("kept", Verdict::Same), ("new", Verdict::New)];
        assert_eq!(verdicts, expected);
        assert!(Verdict::Gone.fails(false) && Verdict::New.fails(false));
        assert_eq!((both[0].percent(), both[1].percent()), (None, Some(0.0)));
    }
}
