//! The costs of whole requests, which `benches/requests/count.py` counts on running brokers.

use std::io;
use std::path::Path;
use std::process::Command;

use super::weight::output;
use super::{Comparison, Counts, compare};

/// Runs all loads against `binary`, and returns each `LOAD/COUNT` for 100 requests.
///
/// # Errors
/// If a program is missing or a load fails.
pub fn count_requests(binary: &Path, profiles: &Path) -> io::Result<Counts> {
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/requests/count.py"));
    let table = output(script.arg(binary).arg("--profiles").arg(profiles))?;
    parse(&table).ok_or_else(|| io::Error::other(format!("not a table of counts:\n{table}")))
}

/// Compares two results of [`count_requests`]. They vary with the moments at which writes
/// complete, most of all outside the tasks.
#[must_use]
pub fn compare_requests(committed: &Counts, counted: &Counts) -> Vec<Comparison> {
    let mut comparisons = compare(committed, counted);
    for comparison in &mut comparisons {
        (comparison.limit_percent, comparison.slack) = match comparison.case.rsplit('/').next() {
            Some("in-tasks") => (5, 0),
            Some("copies") => (8, 2),
            Some("timers") => (10, 50),
            _ => (10, 10),
        };
    }
    comparisons
}

/// The first two columns are the load and its number of requests.
fn parse(table: &str) -> Option<Counts> {
    let mut rows = table.lines().map(str::split_whitespace);
    let names: Vec<_> = rows.next()?.skip(2).collect();
    let mut counts = Counts::new();
    for mut row in rows {
        let (load, _requests) = (row.next()?, row.next()?);
        for name in &names {
            let count: f64 = row.next()?.parse().ok()?;
            counts.insert(format!("{load}/{name}"), (count * 100.0).round() as u64);
        }
    }
    Some(counts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counts::Verdict;

    #[test]
    fn the_table_is_read_for_100_requests() {
        let expected = Counts::from([("a/memcpy".to_owned(), 6000), ("a/timers".to_owned(), 29)]);
        assert_eq!(parse("load requests memcpy timers\na  7  60  0.29\n"), Some(expected));
        assert_eq!(parse("load requests memcpy timers\na  7  60\n"), None);
        assert_eq!(parse(""), None);
    }

    #[test]
    fn a_tolerance_depends_on_the_count() {
        let verdict = |case: &str, before: u64, now: u64| {
            let counts = |count| Counts::from([(case.to_owned(), count)]);
            compare_requests(&counts(before), &counts(now))[0].verdict()
        };
        assert_eq!(verdict("produce-4k/in-tasks", 1000, 1050), Verdict::Worse);
        assert_eq!(verdict("produce-4k/instructions", 1000, 1050), Verdict::Same);
        assert_eq!(verdict("produce-4k/system-calls", 1000, 1100), Verdict::Worse);
        assert_eq!(verdict("produce-4k/timers", 0, 50), Verdict::Same);
        assert_eq!(verdict("produce-4k/timers", 0, 100), Verdict::Worse);
        assert_eq!(verdict("produce-200k/copies", 200, 100), Verdict::Better);
    }
}
