//! `moved.odradek`: the directory that a moved log came from, and the log's state at the time of
//! the move.
//!
//! The file stays in the log's directory until a checkpoint of the new log directory has the same
//! facts, and the original is gone. It lets startup distinguish the moved log from its original, and avoids rescanning it.
//!
//! The replica of a deleted topic has one too, without a source directory, because no checkpoint lists that log.

use std::io;
use std::path::Path;

use rkyv::rancor;
use rkyv::{Archive, Deserialize, Serialize};
use wire::primitives::Uuid;

use super::super::checkpoint::Entry;
use crate::error::LogError;
use crate::formats::own::{self, Kind, OwnFileError};
use crate::rt::Rt;

/// The file's payload.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub(crate) struct Note {
    /// The `directory.id` of the source log directory.
    pub(crate) from: [u8; 16],
    /// The id of the move.
    pub(crate) id: [u8; 16],
    /// The log's checkpoint entry at the time of the move.
    pub(crate) entry: Entry,
}

impl Note {
    pub(crate) const FILE: &str = "moved.odradek";

    /// The note of a log that is kept after the deletion of its topic.
    pub(crate) fn of_deletion(entry: Entry) -> Self {
        Self { from: [0; 16], id: [0; 16], entry }
    }

    /// The same for a log that may lack any of its records.
    pub(crate) fn of_incomplete(entry: Entry) -> Self {
        Self { from: [1; 16], ..Self::of_deletion(entry) }
    }

    pub(crate) fn is_of_incomplete(&self) -> bool {
        self.is_of_deletion() && self.from != [0; 16]
    }

    pub(crate) fn is_of_deletion(&self) -> bool {
        self.id == [0; 16]
    }

    /// Reads `moved.odradek` from a log's directory, if the file exists.
    ///
    /// # Errors
    /// Fails if the note cannot be read, or is from a newer release. A damaged note was never
    /// completely written, and counts as missing.
    pub(crate) async fn read(rt: &Rt, place: &Path) -> Result<Option<Self>, LogError> {
        let path = place.join(Self::FILE);
        let bytes = match rt.read_file(&path, NOTE_MAX).await {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(LogError::io("read", &path, &error)),
        };
        match Self::decode(&bytes) {
            Ok(note) => Ok(Some(note)),
            Err(OwnFileError::Damaged) => {
                tracing::warn!(path = %path.display(), "ignoring a damaged record of a move between log directories");
                Ok(None)
            }
            Err(newer) => Err(LogError::io("read", &path, &io::Error::other(newer.to_string()))),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let payload = rkyv::to_bytes::<rancor::Error>(self);
        own::encode(KIND, &payload.expect("memory is the only thing that can fail"))
    }

    fn decode(file: &[u8]) -> Result<Self, OwnFileError> {
        own::restore(KIND, file)
    }

    /// The name of the file that marks the move with this id as abandoned at its last step. The log
    /// that has this file is the valid one.
    pub(crate) fn stayed(id: Uuid) -> String {
        let id: String = id.0.iter().map(|byte| format!("{byte:02x}")).collect();
        format!("stayed-{id}.odradek")
    }
}

const KIND: Kind = Kind { name: *b"MOVE", version: 1 };
/// Maximum size of a note, enough for any number of producers.
const NOTE_MAX: usize = 1 << 30;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::own::tests::check_damage;
    use crate::log::checkpoint::tests::a_log;

    fn sample() -> Note {
        Note { from: [1; 16], id: [2; 16], entry: a_log() }
    }

    #[test]
    fn round_trip_and_damage() {
        let file = sample().encode();
        assert_eq!(Note::decode(&file), Ok(sample()));
        check_damage(&file, |bad| Note::decode(bad).is_ok());
    }

    #[test]
    fn the_released_format_is_still_read() {
        let released = include_bytes!("../fixtures/moved-v1.bin");
        assert_eq!(Note::decode(released), Ok(sample()));
    }
}
