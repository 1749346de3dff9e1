//! A quick pass over the records of a batch that needs no change. It builds neither records nor errors.
//! Whatever it does not accept is left to the full check in `admit`. With debug assertions, that also confirms
//! every batch that is accepted here.

/// Succeeds only if `payload` is `count` valid records with consecutive offset deltas, and with keys if
/// `needs_keys`. `accepts_time` sees each distinct timestamp delta at least once.
// Not inlined, so that the loop has the registers to itself.
#[inline(never)]
pub(super) fn skim(
    mut payload: &[u8],
    count: i32,
    needs_keys: bool,
    mut accepts_time: impl FnMut(i64) -> bool,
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
        if !skip_nullable(&mut rest)? && needs_keys {
            return None;
        }
        skip_nullable(&mut rest)?;
        if !matches!(rest, [0]) {
            skim_headers(rest)?;
        }
    }
    payload.is_empty().then_some(())
}

fn skim_headers(mut rest: &[u8]) -> Option<()> {
    for _ in 0..length(&mut rest)? {
        let key = length(&mut rest)?;
        rest = rest.get(key..)?;
        skip_nullable(&mut rest)?;
    }
    rest.is_empty().then_some(())
}

/// Skips a key or a value. Returns false if it is null.
#[inline(always)]
fn skip_nullable(bytes: &mut &[u8]) -> Option<bool> {
    let len = zigzag(bytes)?;
    let is_present = len & 1 == 0;
    if is_present {
        let rest = *bytes;
        *bytes = rest.get(len / 2..)?;
    }
    Some(is_present)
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
        skim(payload, 4, needs_keys, |time| {
            times.push(time);
            true
        })?;
        Some(times)
    }

    #[test]
    fn accepts_only_what_the_record_decoder_accepts() {
        let valid = payload();
        assert_eq!(skimmed_times(&valid, true), Some(vec![0, -70, 9_000]));
        assert_eq!(skim(&valid, 4, false, |time| time >= 0), None);
        for count in [-1, 0, 3, 5] {
            assert_eq!(skim(&valid, count, false, |_| true), None);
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
