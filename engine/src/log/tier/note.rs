//! `local-start.odradek`: where the segment files of a tiered log begin.
//!
//! Without it, a start could not tell a lost first segment from one that was uploaded and dropped. Replacing
//! it is also the step that commits a [join](super::join). It has the [common header](crate::formats::own).

use std::io;
use std::path::Path;

use rkyv::{Archive, Deserialize, Serialize, rancor};

use super::{RemoteStart, Tiering};
use crate::error::{LogError, OpenError};
use crate::formats::own::{self, Kind, OwnFileError};
use crate::log::open::SMALL_FILE_MAX;
use crate::log::site::Site;
use crate::log::truncate::remove_if_there;
use crate::rt::{DirFiles, Rt};

pub(in crate::log) const FILE: &str = "local-start.odradek";
const KIND: Kind = Kind { name: *b"LSTA", version: 1 };

#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub(in crate::log) struct Note {
    /// Segments below this offset were removed on purpose.
    pub(in crate::log) local_start: i64,
    /// Set while the old log is being replaced by an empty one.
    pub(super) join: Option<RemoteStart>,
}

impl Note {
    /// The note among the files of the directory `dir`. A damaged one counts as none.
    pub(in crate::log) fn of(dir: &Path, files: &DirFiles) -> Result<Option<Self>, OpenError> {
        match files.file(FILE).map(|file| own::restore(KIND, file)) {
            Some(Err(error @ OwnFileError::Newer { .. })) => {
                Err(OpenError::Unreadable { path: dir.join(FILE), reason: error.to_string() })
            }
            found => Ok(found.and_then(Result::ok)),
        }
    }

    /// The note in the directory of an open log.
    pub(super) async fn read(rt: &Rt, dir: &Path) -> Result<Option<Self>, LogError> {
        let path = dir.join(FILE);
        match rt.read_file(&path, SMALL_FILE_MAX).await {
            Ok(file) => Ok(own::restore(KIND, &file).ok()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(LogError::io("read", &path, &error)),
        }
    }

    pub(in crate::log) fn is_joining(&self) -> bool {
        self.join.is_some()
    }

    /// Removes the note durably, which needs no disk space.
    pub(in crate::log) async fn remove(rt: &Rt, dir: &Path) -> Result<(), LogError> {
        remove_if_there(rt, &dir.join(FILE)).await?;
        rt.sync_dir(dir).await.map_err(|error| LogError::io("sync", dir, &error))
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        own::encode(KIND, &rkyv::to_bytes::<rancor::Error>(self).expect("plain data"))
    }

    pub(super) async fn write(&self, rt: &Rt, dir: &Path) -> Result<(), LogError> {
        let path = dir.join(FILE);
        let written = rt.replace_file(&path, &self.encode()).await;
        written.map_err(|error| LogError::io("write", &path, &error))
    }
}

impl Tiering {
    /// Takes over the note that was found when the log was opened. Its segments now begin at `local_start`.
    pub(in crate::log) async fn renew_note(
        &self,
        site: &Site,
        noted: Option<i64>,
        local_start: i64,
    ) {
        self.noted_local_start.set(noted);
        if noted.is_some() {
            // Apache Kafka may have dropped more segments since.
            drop(self.note_local_start(site, local_start).await);
        }
    }

    /// Records that the segments begin at `local_start`, if there is room: dropping segments must not
    /// need any. The caller holds the segments lock, or is opening the log.
    pub(super) async fn note_local_start(
        &self,
        site: &Site,
        local_start: i64,
    ) -> Result<(), LogError> {
        if self.noted_local_start.get() == Some(local_start) {
            return Ok(());
        }
        match (Note { local_start, join: None }).write(&site.cx.rt, &site.path()).await {
            Ok(()) => self.noted_local_start.set(Some(local_start)),
            Err(error) if error.lacks_room() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
