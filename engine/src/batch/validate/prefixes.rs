//! Finds where a record names its schemas. What a prefix means is up to the caller.

use crate::batch::records::Record;

/// The bytes that begin with the schema id of a record's key, and of its value; `None` if that is null.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Prefixes<'a> {
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
}

/// Takes `is_key` and a prefix. If that is known to be valid, returns how many of its bytes decide so.
pub(crate) type KnownPrefix<'a> = &'a dyn Fn(bool, &[u8]) -> Option<usize>;

impl<'a> Prefixes<'a> {
    pub(crate) fn of(record: &Record<'a>) -> Self {
        let data = Self { key: record.key, value: record.value };
        let mut prefixes = data;
        for header in record.headers {
            prefixes.apply_header(data, header.key, header.value);
        }
        prefixes
    }

    /// Deserializers read only the last header of a name. It wins over the record's `data`, unless it is null.
    #[inline(always)]
    pub(super) fn apply_header(&mut self, data: Self, name: &[u8], value: Option<&'a [u8]>) {
        if name == b"__value_schema_id" {
            self.value = data.value.map(|own| value.unwrap_or(own));
        } else if name == b"__key_schema_id" {
            self.key = data.key.map(|own| value.unwrap_or(own));
        }
    }
}

/// The valid prefixes of one batch's keys or values so far. Most records repeat the last one.
pub(super) struct Accepted<'a> {
    known: KnownPrefix<'a>,
    is_key: bool,
    last: &'a [u8],
    earlier: [&'a [u8]; EARLIER_MAX],
    count: usize,
}

impl<'a> Accepted<'a> {
    pub(super) fn new(known: KnownPrefix<'a>, is_key: bool) -> Self {
        Self { known, is_key, last: &[], earlier: Default::default(), count: 0 }
    }

    #[inline(always)]
    pub(super) fn accepts(&mut self, bytes: Option<&'a [u8]>) -> bool {
        let Some(bytes) = bytes else { return true };
        begins_with(bytes, self.last) || self.accepts_other(bytes)
    }

    #[inline(never)]
    fn accepts_other(&mut self, bytes: &'a [u8]) -> bool {
        let mut earlier = self.earlier.iter().take(self.count);
        if let Some(&prefix) = earlier.find(|it| begins_with(bytes, it)) {
            self.last = prefix;
            return true;
        }
        let Some(len) = (self.known)(self.is_key, bytes) else { return false };
        self.last = &bytes[..len];
        self.earlier[self.count % EARLIER_MAX] = self.last;
        self.count += 1;
        true
    }
}

/// False for an empty prefix. The usual ones are compared as two words that overlap, without a call.
#[inline(always)]
fn begins_with(bytes: &[u8], prefix: &[u8]) -> bool {
    let Some(start) = bytes.get(..prefix.len()) else { return false };
    match prefix.len() {
        4..=8 => ends::<4>(start) == ends::<4>(prefix),
        16..=32 => ends::<16>(start) == ends::<16>(prefix),
        len => len > 0 && start == prefix,
    }
}

#[inline(always)]
fn ends<const N: usize>(bytes: &[u8]) -> Option<(&[u8; N], &[u8; N])> {
    bytes.first_chunk().zip(bytes.last_chunk())
}

/// With more record types in a batch, a search here would cost as much as one in the caller's cache.
const EARLIER_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn every_byte_of_a_prefix_is_compared() {
        let bytes = [7_u8; 40];
        assert!(!begins_with(&bytes, &[]));
        for len in 1..bytes.len() {
            assert!(!begins_with(&bytes[..len - 1], &bytes[..len]));
            for at in 0..bytes.len() {
                let mut changed = bytes;
                changed[at] = 0;
                assert_eq!(begins_with(&changed, &bytes[..len]), at >= len);
            }
        }
    }

    #[test]
    fn a_batch_looks_up_each_prefix_once() {
        let calls = Cell::new(0);
        let known = |_: bool, bytes: &[u8]| {
            calls.set(calls.get() + 1);
            bytes.starts_with(b"good").then_some(5_usize)
        };
        let mut accepted = Accepted::new(&known, false);
        for value in ["good1a", "good1b", "good2", "good1", "good2c"] {
            assert!(accepted.accepts(Some(value.as_bytes())));
        }
        assert!(accepted.accepts(None));
        assert_eq!(calls.get(), 2);
        for value in ["", "food1"] {
            assert!(!accepted.accepts(Some(value.as_bytes())));
        }
    }
}
