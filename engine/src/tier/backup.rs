//! The object that holds a cluster's [`Backup`]: the [common header](crate::formats::own), the length of the
//! record, and the record as one zstd frame.

use wire::cursor::Cursor;
use wire::record::backup::Backup;
use wire::schema;
use wire::writer::Writer;

use super::chunks::{pack, unpack};
use super::record::FormatError;
use crate::formats::own::{self, Kind, OwnFileError};

/// The size of the largest backup, before compression.
pub const BYTES_MAX: usize = 256 << 20;

const KIND: Kind = Kind { name: *b"BKUP", version: 1 };

/// The object's bytes.
///
/// # Errors
/// If the backup is too large.
pub fn encode(backup: &Backup) -> Result<Vec<u8>, FormatError> {
    let mut w = Writer::new();
    schema::encode(backup, &mut w, 0).map_err(|error| FormatError(error.to_string()))?;
    let record = w.into_bytes();
    check_size(record.len())?;
    Ok(own::encode(KIND, &[&(record.len() as u32).to_be_bytes()[..], &pack(&record)].concat()))
}

/// Reads an object's bytes.
///
/// # Errors
/// If they are damaged, or a newer release wrote them.
pub fn decode(object: &[u8]) -> Result<Backup, FormatError> {
    let damaged = || FormatError("it is damaged".to_owned());
    let payload = own::decode(KIND, object).map_err(|error| match error {
        OwnFileError::Damaged => damaged(),
        OwnFileError::Newer { found, known } => FormatError(format!(
            "it has version {found}, and this release knows up to {known}; use a newer one"
        )),
    })?;
    let (len, frame) = payload.split_first_chunk().ok_or_else(damaged)?;
    let len = u32::from_be_bytes(*len) as usize;
    check_size(len)?;
    let record = unpack(frame, len).map_err(FormatError)?;
    Ok(schema::decode(&mut Cursor::new(&record), 0)?)
}

fn check_size(len: usize) -> Result<(), FormatError> {
    match len <= BYTES_MAX {
        true => Ok(()),
        false => Err(FormatError(format!("it has {len} bytes, and the limit is {BYTES_MAX}"))),
    }
}

#[cfg(test)]
mod tests {
    use wire::record::backup::BackupTopic;

    use super::*;

    #[test]
    fn a_backup_comes_back_and_damage_is_noticed() {
        let topics = vec![BackupTopic { name: "orders".to_owned(), ..BackupTopic::default() }];
        let backup = Backup { next_producer_id: 7, topics, ..Backup::default() };
        let object = encode(&backup).expect("it is small");
        assert_eq!(decode(&object), Ok(backup));
        for at in 32..object.len() {
            let mut flipped = object.clone();
            flipped[at] ^= 1;
            assert!(decode(&flipped).is_err() && decode(&object[..at]).is_err(), "{at}");
        }
    }
}
