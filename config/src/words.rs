//! Numbers for people to read: with their units, their nouns and grouped digits.

pub use lean::count;

/// A duration in its largest unit that gives at least two of them.
#[must_use]
pub fn span(ms: i64) -> String {
    match ms / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3_600),
        // What is on hold until an operator ends that.
        1_000_000_000_000.. => "unlimited time".to_owned(),
        seconds => format!("{} d", seconds / 86_400),
    }
}

/// A short duration, such as that of a sync.
#[must_use]
pub fn micros(us: i64) -> String {
    let decimals = match us {
        1..100 => 3,
        100..1_000 => 2,
        1_000..100_000 => 1,
        _ => 0,
    };
    format!("{:.decimals$} ms", us as f64 / 1000.0)
}

/// A size in its largest binary unit.
#[must_use]
pub fn size(bytes: i64) -> String {
    let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
    match units.into_iter().find(|(_, shift)| bytes >> shift > 0) {
        Some((unit, shift)) => format!("{:.1} {unit}", bytes as f64 / (1_u64 << shift) as f64),
        None => format!("{bytes} B"),
    }
}

/// Formats a duration with three digits and a unit.
#[must_use]
pub fn nanos(ns: u64) -> String {
    let ns = ns as f64;
    let (value, unit) = match ns {
        _ if ns < 1e3 => return format!("{ns:.0}ns"),
        _ if ns < 1e6 => (ns / 1e3, "us"),
        _ if ns < 1e9 => (ns / 1e6, "ms"),
        _ => (ns / 1e9, "s"),
    };
    format!("{}{unit}", digits(value))
}

/// Formats a number with three digits, or as an integer with thousands separators.
#[must_use]
pub fn digits(value: f64) -> String {
    match value {
        _ if value == 0.0 => "0".to_owned(),
        _ if value.abs() < 10.0 => trimmed(format!("{value:.2}")),
        _ if value.abs() < 100.0 => trimmed(format!("{value:.1}")),
        _ => grouped(value.round() as i64, ' '),
    }
}

/// Formats a share of 1 in whole percent.
#[must_use]
pub fn percent(share: f64) -> String {
    format!("{:.0} %", share.max(0.0) * 100.0)
}

/// Like [`count`], with spaces between the thousands, for a noun whose plural ends in s.
#[must_use]
pub fn counted(number: impl TryInto<i64>, noun: &str) -> String {
    count(grouped(number.try_into().unwrap_or(i64::MAX), ' '), noun, &format!("{noun}s"))
}

/// An integer with `separator` between the thousands.
#[must_use]
pub fn grouped(number: i64, separator: char) -> String {
    let digits = number.unsigned_abs().to_string();
    let mut text = String::from(if number < 0 { "-" } else { "" });
    for (nth, digit) in digits.chars().enumerate() {
        if nth > 0 && (digits.len() - nth).is_multiple_of(3) {
            text.push(separator);
        }
        text.push(digit);
    }
    text
}

fn trimmed(text: String) -> String {
    match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_shown_with_units_nouns_and_groups() {
        assert_eq!(nanos(1_234_567), "1.23ms");
        assert_eq!(nanos(250_000_000), "250ms");
        assert_eq!(digits(1_234_567.0), "1 234 567");
        assert_eq!(digits(0.25), "0.25");
        let counts = [0, 1, 1_000].map(|count| counted(count, "round"));
        assert_eq!(counts, ["0 rounds", "1 round", "1 000 rounds"]);
        assert_eq!([-1_234, 999, 100_000].map(|it| grouped(it, ',')), ["-1,234", "999", "100,000"]);
        assert_eq!([1_023, 1_536].map(size), ["1023 B", "1.5 KiB"]);
    }
}
