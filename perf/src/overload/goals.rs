//! The figures of an overload, their goals, and the table that shows both.

use std::fmt::Write;

use super::NODE_BYTES;
use crate::columns;
use crate::compare::Spread;
use crate::load::Errors;
use crate::units::{digits, nanos};

/// A row of the table. [`ROWS`] describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Figure {
    Highest,
    Twice,
    Tenfold,
    LongestGap,
    IsrChanges,
    Heartbeat,
    Metadata,
    Commit,
    Slowest,
    ShortPause,
    LongPause,
    WriteAlone,
    WriteBeside,
    TailBeside,
    Polls,
    WideRate,
    Killed,
    PeakMemory,
    Errors,
}

/// What one round has measured.
#[derive(Debug, Default)]
pub(super) struct Round {
    figures: Vec<(Figure, f64)>,
    /// The requests and connections that failed.
    pub(super) errors: Errors,
    /// Why cases could not be measured.
    pub(super) failures: Vec<String>,
}

/// The rounds of one broker program with one core count.
#[derive(Debug, Default)]
pub(crate) struct Column {
    pub(super) label: String,
    /// The goals are Odradek's. Kafka's figures are only shown beside them.
    pub(crate) must_meet_goals: bool,
    pub(super) rounds: Vec<Round>,
    pub(super) note: Option<&'static str>,
}

#[derive(Clone, Copy, Debug)]
enum Unit {
    Number,
    Nanoseconds,
    Bytes,
}

/// Ratios vary with the machine's other work, so their median counts. A stall or a kill misses its
/// goal even if it happens in only one round.
#[derive(Clone, Copy, Debug)]
enum Goal {
    None,
    MedianAtLeast(f64),
    MedianAtMost(f64),
    AlwaysAtMost(f64),
}

impl Figure {
    /// A request that never gets a response is among the errors, so a stall counts too.
    fn is_count(self) -> bool {
        matches!(self, Self::IsrChanges | Self::Killed | Self::PeakMemory | Self::Errors)
    }
}

impl Round {
    pub(super) fn set(&mut self, figure: Figure, value: f64) {
        self.figures.retain(|(other, _)| *other != figure);
        self.figures.push((figure, value));
    }

    /// Sets a figure, unless it is higher already.
    pub(super) fn raise(&mut self, figure: Figure, value: f64) {
        self.set(figure, self.get(figure).map_or(value, |known| known.max(value)));
    }

    fn get(&self, figure: Figure) -> Option<f64> {
        if figure == Figure::Errors {
            return (!self.figures.is_empty()).then(|| self.errors.0.values().sum::<u64>() as f64);
        }
        self.figures.iter().find(|(other, _)| *other == figure).map(|(_, value)| *value)
    }
}

impl Column {
    fn spread(&self, figure: Figure) -> Option<Spread> {
        Spread::of(self.rounds.iter().filter_map(|round| round.get(figure)))
    }

    /// The figures whose goals this column's broker had to meet and has missed.
    fn missed(&self) -> impl Iterator<Item = Figure> {
        let missed = ROWS.iter().filter(|(figure, _, _, goal)| {
            self.must_meet_goals && self.spread(*figure).is_some_and(|it| !goal.is_met(it))
        });
        missed.map(|row| row.0)
    }

    /// The missed goals for times and rates. These depend on the machine, so they are no faults.
    pub(crate) fn slow_figures(&self) -> usize {
        self.missed().filter(|figure| !figure.is_count()).count()
    }

    /// The missed goals for counts, and the measurements that failed.
    pub(crate) fn faults(&self) -> usize {
        let missed = self.missed().filter(|figure| figure.is_count());
        missed.count() + self.rounds.iter().map(|round| round.failures.len()).sum::<usize>()
    }

    /// A line for each kind of error, for each failure, and for the note.
    pub(crate) fn remarks(&self) -> String {
        let mut text = String::new();
        for (number, round) in (1..).zip(&self.rounds) {
            let errors = round.errors.0.iter().map(|(what, count)| format!("{count} × {what}"));
            for remark in errors.chain(round.failures.iter().map(|why| format!("FAILED: {why}"))) {
                let _ = writeln!(text, "round {number}: {remark}");
            }
        }
        text + &self.note.map(|note| format!("Note: {note}.\n")).unwrap_or_default()
    }

    fn cell(&self, figure: Figure, unit: Unit, goal: Goal) -> String {
        let Some(spread) = self.spread(figure) else { return "-".to_owned() };
        let mut cell = unit.show(spread.median);
        if spread.min != spread.max {
            let _ = write!(cell, " ({}–{})", unit.show(spread.min), unit.show(spread.max));
        }
        match goal {
            Goal::None => cell,
            _ if goal.is_met(spread) => cell + " met",
            _ => cell + " MISSED",
        }
    }
}

impl Unit {
    fn show(self, value: f64) -> String {
        match self {
            Self::Number => digits(value),
            Self::Nanoseconds => nanos(value as u64),
            Self::Bytes => format!("{:.0} MiB", value / f64::from(1 << 20)),
        }
    }
}

impl Goal {
    fn is_met(self, spread: Spread) -> bool {
        match self {
            Self::None => true,
            Self::MedianAtLeast(bound) => spread.median >= bound,
            Self::MedianAtMost(bound) => spread.median <= bound,
            Self::AlwaysAtMost(bound) => spread.max <= bound,
        }
    }

    fn show(self, unit: Unit) -> String {
        match self {
            Self::None => String::new(),
            Self::MedianAtLeast(bound) => format!("≥ {}", unit.show(bound)),
            Self::MedianAtMost(bound) => format!("≤ {}", unit.show(bound)),
            Self::AlwaysAtMost(0.0) => "always 0".to_owned(),
            Self::AlwaysAtMost(bound) => format!("always ≤ {}", unit.show(bound)),
        }
    }
}

/// The figures that were measured, each with its goal, its median and its range.
pub(crate) fn table(all: &[Column]) -> String {
    let measured = ROWS.iter().filter(|row| all.iter().any(|it| it.spread(row.0).is_some()));
    let rows = measured.map(|&(figure, name, unit, goal)| {
        let cells = all.iter().map(|column| column.cell(figure, unit, goal));
        [name.to_owned(), goal.show(unit)].into_iter().chain(cells).collect()
    });
    let labels = all.iter().map(|column| column.label.as_str());
    let head: Vec<&str> = ["figure", "goal"].into_iter().chain(labels).collect();
    columns::render(&head, &rows.collect::<Vec<_>>())
}

const NEARLY_ALL: Goal = Goal::MedianAtLeast(0.9);
const A_SECOND: Goal = Goal::AlwaysAtMost(1e9);
const NEVER: Goal = Goal::AlwaysAtMost(0.0);

#[rustfmt::skip]
const ROWS: [(Figure, &str, Unit, Goal); 19] = [
    (Figure::Highest, "highest rate, requests/s", Unit::Number, Goal::None),
    (Figure::Twice, "2 × offered: acknowledged / highest", Unit::Number, NEARLY_ALL),
    (Figure::Tenfold, "10 × offered: acknowledged / highest", Unit::Number, NEARLY_ALL),
    (Figure::LongestGap, "  longest time without an acknowledgement", Unit::Nanoseconds, A_SECOND),
    (Figure::IsrChanges, "  changes of the ISR", Unit::Number, NEVER),
    (Figure::Heartbeat, "  slowest heartbeat of another client", Unit::Nanoseconds, A_SECOND),
    (Figure::Metadata, "  slowest Metadata request", Unit::Nanoseconds, A_SECOND),
    (Figure::Commit, "  slowest offset commit", Unit::Nanoseconds, A_SECOND),
    (Figure::Slowest, "  slowest producer / mean", Unit::Number, Goal::MedianAtLeast(0.5)),
    (Figure::ShortPause, "second after a pause of 2 s / highest", Unit::Number, NEARLY_ALL),
    (Figure::LongPause, "second after a pause of 6 s / highest", Unit::Number, NEARLY_ALL),
    (Figure::WriteAlone, "median write without consumers", Unit::Nanoseconds, Goal::None),
    (Figure::WriteBeside, "  beside waiting consumers / without", Unit::Number, Goal::MedianAtMost(1.5)),
    (Figure::TailBeside, "  the same for the p99", Unit::Number, Goal::None),
    (Figure::Polls, "  the consumers' fetches/s", Unit::Number, Goal::None),
    (Figure::WideRate, "nodes of 512 MiB: requests/s", Unit::Number, Goal::None),
    (Figure::Killed, "  nodes that were killed or ended", Unit::Number, NEVER),
    (Figure::PeakMemory, "  peak resident memory of a node", Unit::Bytes, Goal::AlwaysAtMost(NODE_BYTES as f64)),
    (Figure::Errors, "failed requests and connections", Unit::Number, NEVER),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn column(figure: Figure, values: &[f64]) -> Column {
        let round = |value: &f64| Round { figures: vec![(figure, *value)], ..Round::default() };
        let rounds = values.iter().map(round).collect();
        Column { label: "odradek".to_owned(), must_meet_goals: true, rounds, note: None }
    }

    #[test]
    fn each_goal_is_met_at_its_bound_and_missed_beyond() {
        let limit = NODE_BYTES as f64;
        for (figures, met, missed) in [
            (
                &[Figure::Twice, Figure::Tenfold, Figure::ShortPause, Figure::LongPause][..],
                0.9,
                0.89,
            ),
            (
                &[Figure::LongestGap, Figure::Heartbeat, Figure::Metadata, Figure::Commit],
                1e9,
                1.01e9,
            ),
            (&[Figure::IsrChanges, Figure::Killed], 0.0, 1.0),
            (&[Figure::Slowest], 0.5, 0.49),
            (&[Figure::WriteBeside], 1.5, 1.51),
            (&[Figure::PeakMemory], limit, limit + 1.0),
        ] {
            for &figure in figures {
                assert_eq!(column(figure, &[met]).missed().count(), 0, "{figure:?}");
                assert_eq!(column(figure, &[missed]).missed().count(), 1, "{figure:?}");
            }
        }
    }

    #[test]
    fn no_time_and_no_rate_is_a_fault() {
        for (figure, name, ..) in ROWS {
            let is_count =
                [Figure::IsrChanges, Figure::Killed, Figure::PeakMemory].contains(&figure);
            assert_eq!(column(figure, &[0.0]).faults(), 0, "{name}");
            assert_eq!(column(figure, &[1e12]).faults(), usize::from(is_count), "{name}");
        }
    }

    #[test]
    fn one_bad_round_decides_a_stall_and_not_a_ratio() {
        assert_eq!(column(Figure::Twice, &[0.95, 0.5, 1.0]).slow_figures(), 0);
        assert_eq!(column(Figure::Twice, &[0.85, 0.5, 1.0]).slow_figures(), 1);
        assert_eq!(column(Figure::LongestGap, &[1e6, 30e9, 1e6]).slow_figures(), 1);
        assert_eq!(column(Figure::Killed, &[0.0, 0.0, 1.0]).faults(), 1);
    }

    #[test]
    fn errors_miss_a_goal_and_a_failed_measurement_is_a_fault_of_any_broker() {
        let mut column = column(Figure::Highest, &[100.0, 100.0]);
        column.rounds[1].errors.add("REQUEST_TIMED_OUT");
        assert_eq!(column.faults(), 1);
        column.must_meet_goals = false;
        assert_eq!(column.faults(), 0);
        column.rounds[0].failures.push("no leader".to_owned());
        assert_eq!(column.faults(), 1);
        assert_eq!(
            column.remarks(),
            "round 1: FAILED: no leader\nround 2: 1 × REQUEST_TIMED_OUT\n"
        );
    }

    #[test]
    fn the_worst_of_several_brokers_counts() {
        let mut round = Round::default();
        [2.0, 7.0, 3.0].into_iter().for_each(|value| round.raise(Figure::Metadata, value));
        assert_eq!(round.get(Figure::Metadata), Some(7.0));
    }

    #[test]
    fn the_table_has_what_was_measured_with_goals_and_ranges() {
        let table =
            table(&[column(Figure::Twice, &[0.95, 0.5, 1.0]), column(Figure::Killed, &[1.0])]);
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        let rows: Vec<_> = table.lines().skip(2).map(words).collect();
        let expected = [
            "2 × offered: acknowledged / highest ≥ 0.9 0.95 (0.5–1) met -",
            "nodes that were killed or ended always 0 - 1 MISSED",
            "failed requests and connections always 0 0 met 0 met",
        ];
        assert_eq!(rows, expected);
    }
}
