//! Parses ISO 8601 times and durations, as Kafka's tools accept them.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow, bail};
use time::{Date, Month, OffsetDateTime};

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

fn read_moment(text: &str) -> Result<i64, String> {
    if text.contains('-') && !text.contains(['T', ' ']) {
        return Ok(days(text)? * DAY_MS);
    }
    let (date, time) =
        text.split_once(['T', ' ']).ok_or("date and time are not separated by a T")?;
    let days = days(date)?;
    let time = time.strip_suffix(" UTC").filter(|it| !it.contains(['+', '-'])).unwrap_or(time);
    let zone_at = time.find(['Z', '+', '-']).unwrap_or(time.len());
    let (time, zone) = time.split_at(zone_at);
    let time = time_of_day(time.trim_end()).ok_or("it has no time of day from 00:00 to 23:59")?;
    let offset = zone_offset(zone).ok_or_else(|| format!("{zone} is not a time zone"))?;
    Ok(days * DAY_MS + time - offset)
}

/// Parses a record timestamp: Unix milliseconds, or the format of [`moment`].
pub fn timestamp(text: &str) -> Result<i64> {
    let Some(ms) = number(text) else { return Ok(moment(text)?.max(0)) };
    match other_unit(ms) {
        Some(why) => bail!("{why}"),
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
    let rejection = || format!("{text:?} is not of the form PnDTnHnMnS");
    let upper = text.to_ascii_uppercase();
    let (sign, rest) = match upper.strip_prefix('-') {
        Some(rest) => (-1.0, rest),
        None => (1.0, upper.as_str()),
    };
    let rest = rest.strip_prefix('P').with_context(rejection)?;
    let (days, clock) = rest.split_once('T').unwrap_or((rest, ""));
    if rest.is_empty() || rest.ends_with('T') {
        bail!(rejection());
    }
    let days = units(days, &[('D', 86_400_000.0)]).with_context(rejection)?;
    let units_of_day = [('H', 3_600_000.0), ('M', 60_000.0), ('S', 1000.0)];
    let clock = units(clock, &units_of_day).with_context(rejection)?;
    Ok((sign * (days + clock)) as i64)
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

/// Parses numbers with unit suffixes and sums them. Each unit may occur once, in the given order.
fn units(text: &str, units: &[(char, f64)]) -> Option<f64> {
    let (mut rest, mut sum) = (text, 0.0);
    for &(unit, ms) in units {
        if let Some((number, after)) = rest.split_once(unit) {
            sum += number.parse::<f64>().ok().filter(|number| number.is_finite())? * ms;
            rest = after;
        }
    }
    rest.is_empty().then_some(sum)
}

/// Days from 1970-01-01 to `YYYY-MM-DD`.
fn days(date: &str) -> Result<i64, String> {
    let parts: Vec<_> = date.split('-').map(number).collect();
    let [Some(year), Some(month @ 1..=12), Some(day)] = parts[..] else {
        return Err(format!("{date} is not a date"));
    };
    if date.find('-') != Some(4) {
        return Err("the year has not four digits".to_owned());
    }
    let name = Month::January.nth_next((month - 1) as u8);
    let found = u8::try_from(day).ok().map(|day| Date::from_calendar_date(year as i32, name, day));
    match found {
        Some(Ok(date)) => Ok((date - OffsetDateTime::UNIX_EPOCH.date()).whole_days()),
        _ => Err(format!("month {month} of {year} has {} days", name.length(year as i32))),
    }
}

/// Milliseconds since midnight of `hh:mm[:ss[.sss]]`.
fn time_of_day(text: &str) -> Option<i64> {
    let mut parts = text.splitn(3, ':');
    let hours = number(parts.next()?).filter(|hours| *hours < 24)?;
    let minutes = number(parts.next()?).filter(|minutes| *minutes < 60)?;
    let seconds: f64 = match parts.next() {
        Some(text) if text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') => {
            text.parse().ok()?
        }
        Some(_) => return None,
        None => 0.0,
    };
    (seconds < 60.0).then_some((hours * 60 + minutes) * 60_000 + (seconds * 1000.0).round() as i64)
}

/// Parses a time zone into its offset from UTC, in milliseconds.
fn zone_offset(text: &str) -> Option<i64> {
    let sign = match text.chars().next() {
        None => return Some(0),
        Some('Z') => return (text.len() == 1).then_some(0),
        Some('-') => -1,
        Some(_) => 1,
    };
    let digits = &text[1..];
    let (hours, minutes) = match digits.split_once(':') {
        Some((hours, minutes)) => (hours, Some(minutes)),
        None if digits.len() == 4 => digits.split_at_checked(2).map(|(h, m)| (h, Some(m)))?,
        None => (digits, None),
    };
    let minutes = match minutes {
        Some(minutes) if minutes.len() == 2 => number(minutes).filter(|it| *it < 60)?,
        Some(_) => return None,
        None => 0,
    };
    let hours = number(hours).filter(|it| *it <= ZONE_HOURS_MAX)?;
    Some(sign * (hours * 60 + minutes) * 60_000)
}

/// Parses a number that consists only of digits.
fn number(text: &str) -> Option<i64> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok()).flatten()
}

const DAY_MS: i64 = 86_400_000;
/// The largest zone offset that Java accepts. The largest in use is +14:00.
const ZONE_HOURS_MAX: i64 = 18;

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
        for (wrong, why) in [
            ("garbage", "not separated by a T"),
            ("2020-13-01T00:00:00", "2020-13-01 is not a date"),
            ("01/02/2024T00:00:00", "01/02/2024 is not a date"),
            ("2026-11-31T00:00:00", "month 11 of 2026 has 30 days"),
            ("2100-02-29T00:00:00", "month 2 of 2100 has 28 days"),
            ("26-12-10T00:00:00", "the year has not four digits"),
            ("2020-02-30", "month 2 of 2020 has 29 days"),
            ("2020-01-01T24:00:00", "no time of day"),
            ("2020-01-01T00:00:1e1", "no time of day"),
            ("9223372036854775807-01-01T00:00", "the year has not four digits"),
            ("2020-01-01T00:00+53:00", "+53:00 is not a time zone"),
            ("2020-01-01 00:00 +02 UTC", "+02 UTC is not a time zone"),
            ("2020-01-01T00:00+530", "+530 is not a time zone"),
            ("2020-01-01T00:00+009223372036854775807", "is not a time zone"),
        ] {
            let said = moment(wrong).expect_err(wrong).to_string();
            assert!(said.contains(why) && said.contains("YYYY-MM-DDThh:mm:ss"), "{said}");
        }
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
        for wrong in ["", "P", "PT", "1h", "PT1", "PTS", "PT1S1H"] {
            assert!(span(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn durations_take_units_too() {
        assert_eq!(["1h", "PT1H"].map(|it| duration(it).ok()), [Some(3_600_000); 2]);
        assert!(duration("60").expect_err("no unit").to_string().contains("PT1H30M"));
    }
}
