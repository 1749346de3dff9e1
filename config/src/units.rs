//! Parses sizes and durations as command lines give them, such as `64KiB` and `1.5s`.

use std::fmt;
use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::temporal::SpanParser;

/// A plain number, or one with the suffix `B`, `KB`, `MB`, `GB`, `TB` (powers of 1000) or `KiB`,
/// `MiB`, `GiB`, `TiB` (powers of 1024).
///
/// # Errors
/// The text is no such number.
pub fn bytes(text: &str) -> Result<u64, UnitError> {
    scaled(text, BYTE_UNITS).map(|value| value.round() as u64)
}

/// A number with the suffix `ns`, `us`, `ms`, `s`, `m` or `min`, `h`, `d` or `w`.
///
/// # Errors
/// The text is no such number.
pub fn duration(text: &str) -> Result<Duration, UnitError> {
    let seconds = scaled(text, TIME_UNITS)?;
    Duration::try_from_secs_f64(seconds)
        .map_err(|_| UnitError { text: text.to_owned(), units: TIME_UNITS })
}

/// The milliseconds of an ISO 8601 duration such as `P1DT2H3M4.5S`, in which a day has 24 hours.
#[must_use]
pub fn iso_millis(text: &str) -> Option<i64> {
    let span = SpanParser::new().parse_span(text).ok()?;
    span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.as_millis().try_into().ok()
}

/// The text is not a number with a valid unit.
#[derive(Clone, Debug, PartialEq)]
pub struct UnitError {
    text: String,
    units: &'static [(&'static str, f64)],
}

impl fmt::Display for UnitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units: Vec<&str> = self.units.iter().map(|(name, _)| *name).collect();
        write!(f, "{:?} is not a number with one of {}", self.text, units.join(", "))
    }
}

impl std::error::Error for UnitError {}

fn scaled(text: &str, units: &'static [(&'static str, f64)]) -> Result<f64, UnitError> {
    let rejected = || UnitError { text: text.to_owned(), units };
    let split = text.find(|c: char| c.is_ascii_alphabetic()).unwrap_or(text.len());
    let (number, unit) = text.split_at(split);
    let unit = unit.trim();
    let bare = if units.iter().any(|(name, _)| *name == "B") { "B" } else { "" };
    let unit = if unit.is_empty() { bare } else { unit };
    let scale = units.iter().find(|(name, _)| *name == unit).map(|(_, scale)| *scale);
    let value: f64 = number.trim().parse().map_err(|_| rejected())?;
    let value = value * scale.ok_or_else(rejected)?;
    if value.is_finite() && value >= 0.0 { Ok(value) } else { Err(rejected()) }
}

const BYTE_UNITS: &[(&str, f64)] = &[
    ("B", 1.0),
    ("KB", 1e3),
    ("MB", 1e6),
    ("GB", 1e9),
    ("TB", 1e12),
    ("KiB", 1024.0),
    ("MiB", 1_048_576.0),
    ("GiB", 1_073_741_824.0),
    ("TiB", 1_099_511_627_776.0),
];

const TIME_UNITS: &[(&str, f64)] = &[
    ("ns", 1e-9),
    ("us", 1e-6),
    ("ms", 1e-3),
    ("s", 1.0),
    ("m", 60.0),
    ("min", 60.0),
    ("h", 3600.0),
    ("d", 86_400.0),
    ("w", 604_800.0),
];
