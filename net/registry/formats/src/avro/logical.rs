//! Logical types as people write them. No conversion rounds.

use std::fmt::Write;

use jiff::SignedDuration;
use jiff::civil::Date;

use super::model::{Kind, Logical, Type};
use crate::json::Json;
use crate::zone;

/// A change of base takes quadratic time. This is enough for 300 digits.
const MAX_DECIMAL_BYTES: usize = 128;
/// The digits of the largest number in that many bytes.
const MAX_DECIMAL_DIGITS: usize = 308;
const DAY_SECONDS: i64 = 86_400;
const EPOCH: Date = Date::constant(1970, 1, 1);

/// The specification says to ignore one that is unknown or invalid.
pub(super) fn of(kind: &Kind, json: &Json) -> Option<Logical> {
    let name = json.get("logicalType")?.as_str()?;
    let timestamp = |digits| Logical::Timestamp { digits, is_local: name.starts_with("local") };
    Some(match (name, kind) {
        ("decimal", Kind::Bytes | Kind::Fixed(_)) => {
            let precision = natural(json.get("precision")?)?;
            let scale = json.get("scale").map_or(Some(0), natural)?;
            let capacity = match kind {
                Kind::Fixed(size) => {
                    ((8.0 * *size as f64 - 1.0) * std::f64::consts::LOG10_2) as usize
                }
                _ => usize::MAX,
            };
            (scale.max(1)..=capacity)
                .contains(&precision)
                .then_some(Logical::Decimal { precision, scale })?
        }
        ("date", Kind::Int) => Logical::Date,
        ("time-millis", Kind::Int) => Logical::Time { digits: 3 },
        ("time-micros", Kind::Long) => Logical::Time { digits: 6 },
        ("timestamp-millis" | "local-timestamp-millis", Kind::Long) => timestamp(3),
        ("timestamp-micros" | "local-timestamp-micros", Kind::Long) => timestamp(6),
        ("timestamp-nanos" | "local-timestamp-nanos", Kind::Long) => timestamp(9),
        ("uuid", Kind::Fixed(16)) => Logical::Uuid,
        ("duration", Kind::Fixed(12)) => Logical::Duration,
        ("uuid", Kind::String) | ("big-decimal", Kind::Bytes) => Logical::Plain,
        _ => return None,
    })
}

/// Why a logical type of the specification has no effect on this type. Other names may be the user's own.
pub(super) fn why_ignored(ty: &Type) -> Option<String> {
    let (_, name) =
        ty.properties.iter().find(|it| it.0 == "logicalType" && ty.logical.is_none())?;
    let needs = match name.as_str()?.trim_start_matches("local-") {
        "decimal" => {
            "bytes or a large enough fixed, and whole numbers without quotes as its precision and \
             its scale, which may not exceed the precision"
        }
        "date" | "time-millis" => "the type int",
        "time-micros" | "timestamp-millis" | "timestamp-micros" | "timestamp-nanos" => {
            "the type long"
        }
        "uuid" => "a string, or a fixed of 16 bytes",
        "duration" => "a fixed of 12 bytes",
        "big-decimal" => "the type bytes",
        _ => return None,
    };
    Some(format!(
        "Avro ignores the logical type {name} of {}, because it needs {needs}",
        ty.describe()
    ))
}

/// A Java `int` that is not negative.
pub(super) fn natural(json: &Json) -> Option<usize> {
    usize::try_from(i32::try_from(json.as_i64()?).ok()?).ok()
}

impl Logical {
    /// `None` outside the years 0 to 9999, or outside the day.
    pub(super) fn show_integer(self, value: i64) -> Option<String> {
        match self {
            Self::Date => show_date(value),
            Self::Time { digits } => show_time(value, digits),
            Self::Timestamp { digits, is_local } => {
                let day = DAY_SECONDS * 10_i64.pow(digits);
                let (date, time) =
                    (show_date(value.div_euclid(day))?, show_time(value.rem_euclid(day), digits)?);
                Some([date.as_str(), "T", &time, if is_local { "" } else { "Z" }].concat())
            }
            _ => None,
        }
    }

    pub(super) fn read_integer(self, text: &str) -> Option<i64> {
        match self {
            Self::Date => read_date(text),
            Self::Time { digits } => read_time(text, digits),
            Self::Timestamp { digits, is_local } => {
                let (seconds, fraction) = read_timestamp(text, digits, is_local)?;
                (i128::from(seconds) * 10_i128.pow(digits) + i128::from(fraction)).try_into().ok()
            }
            _ => None,
        }
    }

    /// Whether a value of that length has no better form than its bytes.
    pub(super) fn stays_raw(self, length: usize) -> bool {
        match self {
            Self::Decimal { .. } => !(1..=MAX_DECIMAL_BYTES).contains(&length),
            Self::Uuid | Self::Duration => false,
            _ => true,
        }
    }

    pub(super) fn show_bytes(self, bytes: &[u8]) -> Option<Json> {
        match self {
            _ if self.stays_raw(bytes.len()) => None,
            Self::Decimal { scale, .. } => Some(Json::Number(show_decimal(bytes, scale))),
            Self::Uuid => {
                let mut text = String::new();
                for (at, byte) in bytes.iter().enumerate() {
                    let _ = write!(
                        text,
                        "{}{byte:02x}",
                        if matches!(at, 4 | 6 | 8 | 10) { "-" } else { "" }
                    );
                }
                Some(Json::String(text))
            }
            _ => {
                let &[months, days, millis] = bytes.as_chunks().0 else { return None };
                let [months, days, millis] = [months, days, millis].map(u32::from_le_bytes);
                Some(Json::String(format!(
                    "P{months}M{days}DT{}.{:03}S",
                    millis / 1000,
                    millis % 1000
                )))
            }
        }
    }

    /// `size` is that of a `fixed`.
    pub(super) fn read_bytes(self, value: &Json, size: Option<usize>) -> Option<Vec<u8>> {
        match (self, value) {
            (Self::Decimal { precision, scale }, Json::Number(text)) => {
                let digits = scaled(text.trim_start_matches('-'), scale)
                    .filter(|it| it.len() <= precision)?;
                twos_complement(&digits, text.starts_with('-'), size)
            }
            (Self::Uuid, Json::String(text)) => {
                let is_uuid =
                    text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && !text.starts_with('+');
                let number = u128::from_str_radix(&text.replace('-', ""), 16).ok()?;
                is_uuid.then(|| number.to_be_bytes().to_vec())
            }
            (Self::Duration, Json::String(text)) => {
                let (months, rest) = text.strip_circumfix('P', 'S')?.split_once('M')?;
                let (days, seconds) = rest.split_once("DT")?;
                let mut bytes = Vec::new();
                for part in
                    [fixed_point(months, 0)?, fixed_point(days, 0)?, fixed_point(seconds, 3)?]
                {
                    bytes.extend_from_slice(&u32::try_from(part).ok()?.to_le_bytes());
                }
                Some(bytes)
            }
            _ => None,
        }
    }

    /// What a value looks like, for messages.
    pub(super) fn describe(self) -> Option<String> {
        let (noun, example) = match self {
            Self::Decimal { precision, scale } => {
                return Some(format!(
                    "a number with at most {} digits before the point and {scale} after it",
                    precision - scale
                ));
            }
            Self::Date => ("date", self.show_integer(0).map(Json::String)),
            Self::Time { .. } | Self::Timestamp { .. } => {
                ("time", self.show_integer(0).map(Json::String))
            }
            Self::Uuid => ("UUID", self.show_bytes(&[0; 16])),
            Self::Duration => ("duration", self.show_bytes(&[0; 12])),
            Self::Plain => return None,
        };
        Some(format!("a {noun} such as {}", example?))
    }
}

fn show_date(days: i64) -> Option<String> {
    let date = EPOCH.checked_add(SignedDuration::from_secs(days.checked_mul(DAY_SECONDS)?)).ok()?;
    (date.year() >= 0).then(|| date.to_string())
}

fn read_date(text: &str) -> Option<i64> {
    let (year, rest) = text.split_once('-').filter(|(year, _)| year.len() == 4)?;
    let (month, day) = rest.split_once('-')?;
    let date = Date::new(year.parse().ok()?, month.parse().ok()?, day.parse().ok()?).ok()?;
    Some(date.duration_since(EPOCH).as_secs() / DAY_SECONDS)
}

fn show_time(value: i64, digits: u32) -> Option<String> {
    let (unit, width) = (10_i64.pow(digits), digits as usize);
    let (seconds, fraction) = (value.div_euclid(unit), value % unit);
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    (0..DAY_SECONDS)
        .contains(&seconds)
        .then(|| format!("{hour:02}:{minute:02}:{second:02}.{fraction:0width$}"))
}

/// The seconds are optional. ISO 8601 also allows a comma before their fraction.
fn read_time(text: &str, digits: u32) -> Option<i64> {
    let (hour, rest) = text.split_once(':')?;
    let (minute, second) = rest.split_once(':').unwrap_or((rest, "0"));
    let second = second.replace(',', ".");
    let (hour, minute, second) =
        (fixed_point(hour, 0)?, fixed_point(minute, 0)?, fixed_point(&second, digits)?);
    let per_minute = 60 * 10_i64.pow(digits);
    (hour < 24 && minute < 60 && second < per_minute)
        .then(|| (hour * 60 + minute) * per_minute + second)
}

/// The seconds since 1970, and their fraction with so many digits. A local time has no zone.
pub(crate) fn read_timestamp(text: &str, digits: u32, is_local: bool) -> Option<(i64, i64)> {
    let (date, time) = text.split_once(['T', 't', ' '])?;
    let (time, offset) = if is_local { (time, 0) } else { zone::split(time)? };
    let (time, unit) = (read_time(time, digits)?, 10_i64.pow(digits));
    Some((read_date(date)? * DAY_SECONDS - offset + time / unit, time % unit))
}

fn fixed_point(text: &str, scale: u32) -> Option<i64> {
    let digits = scaled(text, scale as usize)?;
    digits.iter().try_fold(0_i64, |sum, digit| sum.checked_mul(10)?.checked_add((*digit).into()))
}

/// The digits of an unsigned number times 10 to the `scale`, if that is whole. Zero has none.
fn scaled(text: &str, scale: usize) -> Option<Vec<u8>> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let (all, exponent) = ([whole, fraction].concat(), exponent.parse::<i32>().ok()?);
    if whole.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let significant = all.trim_start_matches('0');
    let mut digits: Vec<u8> =
        significant.trim_end_matches('0').bytes().map(|byte| byte - b'0').collect();
    if !digits.is_empty() {
        let length = (significant.len() + scale)
            .checked_add_signed(exponent as isize - fraction.len() as isize);
        digits.resize(length.filter(|it| (digits.len()..=MAX_DECIMAL_DIGITS).contains(it))?, 0);
    }
    Some(digits)
}

/// Accepts `5.0` and `1e3` too, which some JSON writers make of integers.
pub(crate) fn whole_number(text: &str) -> Option<i64> {
    match text.strip_prefix('-') {
        Some(rest) => fixed_point(rest, 0).map(|it| -it),
        None => fixed_point(text, 0),
    }
}

fn show_decimal(bytes: &[u8], scale: usize) -> String {
    let (mut magnitude, mut text) = (bytes.to_vec(), String::new());
    if bytes[0] >= 0x80 {
        negate(&mut magnitude);
        text.push('-');
    }
    let places = if scale > MAX_DECIMAL_DIGITS { 0 } else { scale };
    text.extend(
        rebase::<256, 10>(&magnitude, places + 1).iter().map(|digit| char::from(b'0' + digit)),
    );
    if places > 0 {
        text.insert(text.len() - places, '.');
    } else if scale > 0 {
        let _ = write!(text, "e-{scale}");
    }
    text
}

/// In `size` bytes, which the precision guarantees to suffice, or else in as few as possible.
fn twos_complement(digits: &[u8], is_negative: bool, size: Option<usize>) -> Option<Vec<u8>> {
    let size = Some(size.unwrap_or(1)).filter(|size| *size <= MAX_DECIMAL_BYTES)?;
    let mut bytes = rebase::<10, 256>(digits, size);
    bytes.insert(0, 0);
    if is_negative {
        negate(&mut bytes);
    }
    if matches!(bytes[..], [0, 0..0x80, ..] | [0xff, 0x80..=0xff, ..]) {
        bytes.remove(0);
    }
    Some(bytes)
}

/// Both numbers have their highest digit first, and the result has at least `width` digits.
fn rebase<const FROM: u32, const TO: u32>(digits: &[u8], width: usize) -> Vec<u8> {
    let mut result: Vec<u8> = Vec::new();
    for digit in digits {
        let mut carry = u32::from(*digit);
        for place in &mut result {
            carry += u32::from(*place) * FROM;
            (*place, carry) = ((carry % TO) as u8, carry / TO);
        }
        while carry > 0 {
            result.push((carry % TO) as u8);
            carry /= TO;
        }
    }
    result.resize(width.max(result.len()), 0);
    result.reverse();
    result
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(carry.into());
    }
}
