//! A quick pass over the records of a batch that needs no change. It builds neither records nor errors.
//! Whatever it does not accept is left to the full check in `admit`. With debug assertions, that also confirms
//! every batch that is accepted here.

use super::prefixes::Prefixes;

/// Succeeds only if `payload` is `count` valid records with consecutive offset deltas, and with keys if
/// `needs_keys`. `accepts_time` sees each distinct timestamp delta at least once, and `accepts_ids` each
/// record. What that does not use is not computed.
// Not inlined, so that the loop has the registers to itself.
#[inline(never)]
pub(super) fn skim<'a>(
    mut payload: &'a [u8],
    count: i32,
    needs_keys: bool,
    mut accepts_time: impl FnMut(i64) -> bool,
    mut accepts_ids: impl FnMut(Prefixes<'a>) -> bool,
) -> Option<()> {
    let mut last_time = usize::MAX;
    for index in 0..usize::try_from(count).ok()? {
        let size = length(&mut payload)?;
        let (record, later) = payload.split_at_checked(size)?;
        payload = later;
        let (_attributes, mut rest) = record.split_first()?;
        let time = zigzag(&mut rest)?;
        if time != last_time && !accepts_time((time >> 1) as i64 ^ -((time & 1) as i64)) {
            return None;
        }
        last_time = time;
        if zigzag(&mut rest)? != 2 * index {
            return None;
        }
        let key = nullable(&mut rest)?;
        if key.is_none() && needs_keys {
            return None;
        }
        let mut prefixes = Prefixes { key, value: nullable(&mut rest)? };
        if !matches!(rest, [0]) {
            skim_headers(rest, &mut prefixes)?;
        }
        if !accepts_ids(prefixes) {
            return None;
        }
    }
    payload.is_empty().then_some(())
}

#[inline(always)]
fn skim_headers<'a>(mut rest: &'a [u8], prefixes: &mut Prefixes<'a>) -> Option<()> {
    let data = *prefixes;
    for _ in 0..length(&mut rest)? {
        let name = nullable(&mut rest)??;
        prefixes.apply_header(data, name, nullable(&mut rest)?);
    }
    rest.is_empty().then_some(())
}

/// Reads a key or a value. Returns `Some(None)` if it is null.
#[inline(always)]
fn nullable<'a>(bytes: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let len = zigzag(bytes)?;
    if len & 1 != 0 {
        return Some(None);
    }
    let (data, rest) = bytes.split_at_checked(len / 2)?;
    *bytes = rest;
    Some(Some(data))
}

#[inline(always)]
fn length(bytes: &mut &[u8]) -> Option<usize> {
    let len = zigzag(bytes)?;
    (len & 1 == 0).then_some(len / 2)
}

/// A varint of up to three bytes, with its sign still in the lowest bit.
#[inline(always)]
fn zigzag(bytes: &mut &[u8]) -> Option<usize> {
    let bits = |byte: &u8| usize::from(*byte & 0x7F);
    let all = *bytes;
    let (value, rest) = match all {
        [a, rest @ ..] if *a < 0x80 => (bits(a), rest),
        [a, b, rest @ ..] if *b < 0x80 => (bits(a) | (bits(b) << 7), rest),
        [a, b, c, rest @ ..] if *c < 0x80 => (bits(a) | (bits(b) << 7) | (bits(c) << 14), rest),
        _ => return None,
    };
    *bytes = rest;
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::records::Records;
    use crate::batch::varint::put_varint;

    fn payload() -> Vec<u8> {
        let mut payload = Vec::new();
        for (index, time, value_len) in [(0, 0, 70), (1, 0, -1), (2, -70, 0), (3, 9_000, 2)] {
            let mut record = vec![0];
            for number in [time, index, 0, value_len] {
                put_varint(&mut record, number);
            }
            record.resize(record.len() + usize::try_from(value_len).unwrap_or(0), 2);
            let headers: &[u8] = if index == 2 { b"\x04\x02k\x02v\x00\x01" } else { b"\x00" };
            record.extend_from_slice(headers);
            put_varint(&mut payload, i32::try_from(record.len()).unwrap());
            payload.extend(record);
        }
        payload
    }

    fn skimmed_times(payload: &[u8], needs_keys: bool) -> Option<Vec<i64>> {
        let mut times = Vec::new();
        let accepts_time = |time| {
            times.push(time);
            true
        };
        skim(payload, 4, needs_keys, accepts_time, |_| true)?;
        Some(times)
    }

    #[test]
    fn accepts_only_what_the_record_decoder_accepts() {
        let valid = payload();
        assert_eq!(skimmed_times(&valid, true), Some(vec![0, -70, 9_000]));
        assert_eq!(skim(&valid, 4, false, |time| time >= 0, |_| true), None);
        for count in [-1, 0, 3, 5] {
            assert_eq!(skim(&valid, count, false, |_| true, |_| true), None);
        }
        for at in 0..valid.len() {
            assert_eq!(skimmed_times(&valid[..at], false), None);
            for byte in 0..=u8::MAX {
                let mut changed = valid.clone();
                changed[at] = byte;
                let Some(skimmed) = skimmed_times(&changed, false) else { continue };
                let records = Records::new(&changed, 4).unwrap();
                let records: Vec<_> = records.map(Result::unwrap).collect();
                assert!(records.iter().map(|it| it.offset_delta).eq(0..4));
                let mut times: Vec<_> = records.iter().map(|it| it.timestamp_delta).collect();
                times.dedup();
                assert_eq!(skimmed, times);
                let has_keys = records.iter().all(|it| it.key.is_some());
                assert_eq!(skimmed_times(&changed, true).is_some(), has_keys);
            }
        }
    }
}
