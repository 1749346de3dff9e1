//! Parsers for options that take a number with a unit. A plain number has the option's own unit.

use anyhow::{Context, Result, ensure};
use client::units;

pub(super) fn millis<T: TryFrom<u64>>(text: &str) -> Result<T> {
    narrow(steps(text, 1)?)
}

pub(super) fn seconds<T: TryFrom<u64>>(text: &str) -> Result<T> {
    narrow(steps(text, 1000)?)
}

pub(super) fn bytes(text: &str) -> Result<usize> {
    narrow(config::units::bytes(text)?)
}

fn steps(text: &str, step_ms: u64) -> Result<u64> {
    if let Ok(number) = text.parse() {
        return Ok(number);
    }
    let ms = units::millis(text)?.unsigned_abs();
    ensure!(ms.is_multiple_of(step_ms), "it is not a multiple of {step_ms} ms");
    Ok(ms / step_ms)
}

fn narrow<T: TryFrom<u64>>(number: u64) -> Result<T> {
    let bits = 8 * size_of::<T>();
    T::try_from(number).ok().with_context(|| format!("{number} does not fit into {bits} bits"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_numbers_keep_their_meaning() {
        assert_eq!(["90", "2min"].map(|it| millis::<u32>(it).ok()), [Some(90), Some(120_000)]);
        assert_eq!(["90", "2min"].map(|it| seconds::<u32>(it).ok()), [Some(90), Some(120)]);
        assert_eq!(["90", "2KiB"].map(|it| bytes(it).ok()), [Some(90), Some(2048)]);
        assert!(seconds::<u32>("500ms").is_err() && millis::<u32>("60d").is_err());
    }
}
