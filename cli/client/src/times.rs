//! Parses ISO 8601 times and durations, as Kafka's tools accept them.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow, bail};
use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::Pieces;

/// Unix milliseconds of `YYYY-MM-DDThh:mm[:ss[.sss]]`, in UTC unless `Z`, `±h`, `±hh`, `±hhmm` or
/// `±h:mm` follows. A date alone means its start in UTC. It also reads times as the console shows them.
pub fn moment(text: &str) -> Result<i64> {
    read_moment(text).map_err(|why| {
        anyhow!(
            "{text:?}: {why}; a time is written YYYY-MM-DD, or YYYY-MM-DDThh:mm:ss.sss, \
             optionally followed by Z or ±hh:mm"
        )
    })
}

fn read_moment(text: &str) -> Result<i64> {
    let iso = as_iso(text);
    let pieces = Pieces::parse(&iso)?;
    let offset_s = match pieces.to_numeric_offset() {
        Some(offset) if offset.seconds().abs() > OFFSET_S_MAX => {
            bail!("{offset} is not a time zone")
        }
        Some(offset) => offset.seconds(),
        None if pieces.time_zone_annotation().is_some() => bail!("its zone has no offset"),
        None => 0,
    };
    let local = pieces.date().to_datetime(pieces.time().unwrap_or(Time::midnight()));
    Ok(i64::try_from(local.duration_since(EPOCH).as_millis())? - i64::from(offset_s) * 1000)
}

/// ISO 8601 lacks the console's ` UTC`, a space before the offset, and an offset's hour of one digit.
fn as_iso(text: &str) -> String {
    if let Some(local) = text.strip_suffix(" UTC") {
        return format!("{local}Z");
    }
    let Some(at) = text.rfind(['+', '-']).filter(|at| text[..*at].contains(':')) else {
        return text.to_owned();
    };
    let (local, sign, offset) = (text[..at].trim_end(), &text[at..=at], &text[at + 1..]);
    let zero = if offset.find(':').unwrap_or(offset.len()) == 1 { "0" } else { "" };
    format!("{local}{sign}{zero}{offset}")
}

/// Parses a record timestamp: Unix milliseconds, or the format of [`moment`].
pub fn timestamp(text: &str) -> Result<i64> {
    let Some(ms) = number(text) else { return Ok(moment(text)?.max(0)) };
    match other_unit(ms) {
        Some(why) => bail!("{why}"),
        None if (19_700_101..=21_001_231).contains(&ms) && moment(text).is_ok() => {
            bail!("{ms} looks like a date, but a number means Unix milliseconds; write YYYY-MM-DD")
        }
        None => Ok(ms),
    }
}

/// A warning if the number looks like another unit than milliseconds. For example, today's time in
/// seconds, read as milliseconds, falls between 1970 and 1973.
pub fn other_unit(ms: i64) -> Option<String> {
    let (unit, meant) = match ms {
        1_000_000_000..100_000_000_000 => ("seconds", ms * 1000),
        100_000_000_000_000..100_000_000_000_000_000 => ("microseconds", ms / 1000),
        100_000_000_000_000_000.. => ("nanoseconds", ms / 1_000_000),
        _ => return None,
    };
    Some(format!("{ms} looks like {unit}; a time is in Unix milliseconds, as {meant}"))
}

/// Milliseconds of `PnDTnHnMnS`, whose parts may be left out; negative where it begins with `-`.
pub fn span(text: &str) -> Result<i64> {
    config::units::iso_millis(text)
        .with_context(|| format!("{text:?} is not of the form PnDTnHnMnS"))
}

/// Milliseconds of a duration with a unit, such as `1h`, or in the form of [`span`].
pub fn duration(text: &str) -> Result<i64> {
    span(text).or_else(|_| crate::units::millis(text)).map_err(|error| {
        anyhow!("{error}; write a duration as 90min or 7d, or as PnDTnHnMnS, such as PT1H30M")
    })
}

/// The current time in Unix milliseconds.
pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// Parses a number that consists only of digits.
fn number(text: &str) -> Option<i64> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok()).flatten()
}

/// The largest offset that Java accepts. The largest in use is +14:00.
const OFFSET_S_MAX: i32 = 18 * 3600;
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_in_utc_unless_they_say() {
        for (text, ms) in [
            ("1970-01-01T00:00:00.000", 0),
            ("2000-02-29T12:34:56.789", 951_827_696_789),
            ("2000-02-29T12:34:56.789Z", 951_827_696_789),
            ("2000-02-29T14:34:56.789+02:00", 951_827_696_789),
            ("2000-02-29T10:34:56.789-0200", 951_827_696_789),
            ("2026-11-23T00:00", 1_795_392_000_000),
            ("2026-11-23", 1_795_392_000_000),
            ("1969-12-31T23:59:59.999", -1),
            ("2000-02-29T18:04:56.789+5:30", 951_827_696_789),
            ("2000-02-29T07:34:56.789-5", 951_827_696_789),
            ("2000-02-29 12:34:56.789", 951_827_696_789),
            ("2000-02-29 12:34:56.789 UTC", 951_827_696_789),
            ("2000-02-29 18:04:56.789 +05:30", 951_827_696_789),
        ] {
            assert_eq!(moment(text).expect(text), ms, "{text}");
        }
        assert_eq!(moment("9999-12-31T23:59:59Z").expect("valid"), 253_402_300_799_000);
        for wrong in [
            "garbage",
            "1796860800000",
            "2020-13-01T00:00:00",
            "01/02/2024T00:00:00",
            "2100-02-29T00:00:00",
            "26-12-10T00:00:00",
            "2020-02-30",
            "2020-01-01T24:00:00",
            "2020-01-01T00:00:1e1",
            "9223372036854775807-01-01T00:00",
            "2020-01-01T00:00+25:00",
            "2020-01-01 00:00 +02 UTC",
            "2020-01-01T00:00+530",
            "2020-01-01T00:00+009223372036854775807",
            "2020-01-01T00:00[Europe/Berlin]",
        ] {
            let said = moment(wrong).expect_err(wrong).to_string();
            assert!(said.contains(wrong) && said.contains("YYYY-MM-DDThh:mm:ss"), "{said}");
        }
        let said = moment("2026-11-31T00:00:00").expect_err("no such day").to_string();
        assert!(said.contains("1..=30"), "{said}");
    }

    #[test]
    fn timestamps_are_milliseconds() {
        for (text, ms) in [
            ("1796860800000", 1_796_860_800_000),
            ("1000031", 1_000_031),
            ("0", 0),
            ("2026-11-23T00:00", 1_795_392_000_000),
            // Clamped to 0, because −1 would mean the latest offset.
            ("1969-12-31T23:59:59.999", 0),
        ] {
            assert_eq!(timestamp(text).expect(text), ms, "{text}");
        }
        for (text, why) in [
            ("1796860800", "looks like seconds; a time is in Unix milliseconds, as 1796860800000"),
            ("1796860800000000", "microseconds"),
            ("1796860800000000000", "nanoseconds"),
            ("20280101", "looks like a date"),
            ("yesterday", "YYYY-MM-DDThh:mm:ss"),
        ] {
            let said = timestamp(text).expect_err(text).to_string();
            assert!(said.contains(why), "{said}");
        }
    }

    #[test]
    fn spans_are_sums() {
        for (text, ms) in [
            ("PT1H", 3_600_000),
            ("P1DT2H3M4.5S", 93_784_500),
            ("PT0S", 0),
            ("-PT1M", -60_000),
            ("P2D", 172_800_000),
        ] {
            assert_eq!(span(text).expect(text), ms, "{text}");
        }
        for wrong in ["", "P", "PT", "1h", "PT1", "PTS", "PT1S1H", "P1M"] {
            assert!(span(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn durations_take_units_too() {
        assert_eq!(["1h", "PT1H"].map(|it| duration(it).ok()), [Some(3_600_000); 2]);
        assert!(duration("60").expect_err("no unit").to_string().contains("PT1H30M"));
    }
}
