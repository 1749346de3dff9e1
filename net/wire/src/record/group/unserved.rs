//! Streams groups (KIP-1071) are not served. Only the group id is read
//! from their records.

use crate::cursor::Cursor;

/// What a record of a streams group implies about its group id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnservedGroup {
    /// A streams group uses the id.
    Streams(String),
    /// The group was deleted, and its id is free.
    Deleted(String),
}

impl UnservedGroup {
    /// Reads the group id from a record. Returns `None` for other record types, and for tombstones
    /// that delete only a part of a group.
    #[must_use]
    pub fn of_record(key: &[u8], value: Option<&[u8]>) -> Option<Self> {
        let mut cur = Cursor::new(key);
        let record_type = cur.i16().ok()?;
        // The group id is the first field of all these keys.
        let mut group = || {
            let len = usize::try_from(cur.i16().ok()?).ok()?;
            String::from_utf8(cur.take(len).ok()?.to_vec()).ok()
        };
        match (record_type, value) {
            (STREAMS_METADATA, None) => group().map(Self::Deleted),
            (STREAMS_FIRST..=STREAMS_LAST, Some(_)) => group().map(Self::Streams),
            _ => None,
        }
    }
}

const STREAMS_FIRST: i16 = 17;
const STREAMS_METADATA: i16 = 17;
const STREAMS_LAST: i16 = 23;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_known_from_the_first_record_to_the_deletion() {
        let read = |record_type: u8, value| {
            UnservedGroup::of_record(&[0, record_type, 0, 1, b'g', 0, 1, b'm'], value)
        };
        let (some, none) = (Some(&[0, 0][..]), None);
        assert_eq!(read(19, some), Some(UnservedGroup::Streams("g".into())));
        assert_eq!(read(17, none), Some(UnservedGroup::Deleted("g".into())));
        for other in [read(19, none), read(8, some), read(16, some), read(24, some)] {
            assert_eq!(other, None);
        }
        assert_eq!(UnservedGroup::of_record(&[0, 19, 0, 9, b'g'], some), None);
    }
}
