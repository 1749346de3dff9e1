//! The unit in the last word of a key's name, so that a suggested key keeps the meaning of the typed one.

use super::is_typo_of;
use crate::table::{Key, Scope, Unit};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Quantity {
    Time,
    Size,
}

/// Whether `typed` is this key in another unit, or the broker key that gives this topic key its default.
pub(super) fn means_the_same(key: &Key, typed: &str) -> bool {
    let typed = split(typed);
    let mut defaults = key.synonyms.iter().filter(|_| key.scope == Scope::Topic);
    split(key.name) == typed || defaults.any(|it| split(it.name) == typed)
}

/// Whether one is a time and the other a size.
pub(super) fn contradict(key: &Key, typed: &str) -> bool {
    split(key.name).1.zip(split(typed).1).is_some_and(|(own, other)| own != other)
}

/// Suggests a key. If `typed` names a unit, so does the suggestion, because the value may have to change.
pub(super) fn suggest(key: &Key, typed: &str) -> String {
    let unit = match (split(typed).1, key.unit) {
        (Some(_), Unit::Millis) => ", in milliseconds",
        (Some(_), Unit::Bytes) => ", in bytes",
        _ => "",
    };
    format!("did you mean {}{unit}?", key.name)
}

/// The name without its unit, and what that unit measures.
fn split(name: &str) -> (&str, Option<Quantity>) {
    let Some((stem, word)) = name.rsplit_once(['.', '_', '-']) else { return (name, None) };
    let is_in = |words: &[&str]| words.iter().any(|it| it.eq_ignore_ascii_case(word));
    if is_in(SIZES) {
        (stem, Some(Quantity::Size))
    } else if is_in(SHORT_TIMES) || TIMES.iter().any(|it| is_typo_of(it, word)) {
        (stem, Some(Quantity::Time))
    } else {
        (name, None)
    }
}

const SIZES: &[&str] = &["bytes", "kb", "mb", "gb", "tb", "kib", "mib", "gib", "tib"];
const SHORT_TIMES: &[&str] =
    &["ms", "s", "sec", "secs", "min", "mins", "h", "hr", "hrs", "d", "time"];
/// These are also recognized in the singular, and with a typo.
const TIMES: &[&str] =
    &["millis", "milliseconds", "seconds", "minutes", "hours", "days", "weeks", "months", "years"];
