//! Where the library notes the tokens that a node has accepted, so that it accepts none twice.
//!
//! It is a file, which outlasts a restart. If that cannot be written, the cache moves to memory: on a full
//! disk, the operator must still be able to log in and delete something.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::{OnceLock, PoisonError, RwLock};

use gssapi::Error;
use rustix::fs::{MemfdFlags, memfd_create};

use super::{causes, located};

/// One node's cache. Its listeners share it, because they may have the same principal.
#[derive(Debug)]
pub struct ReplayCache {
    path: PathBuf,
    /// Each use holds the read lock, so that no token is noted in the file after that was copied.
    memory: RwLock<Option<File>>,
    /// Outside the lock, which is held while a disk hangs.
    failure: OnceLock<String>,
    report_move: fn(&Path, &str),
}

impl ReplayCache {
    /// `report_move` gets the file and its error when the cache moves to memory.
    #[must_use]
    pub fn new(dir: &Path, report_move: fn(&Path, &str)) -> Self {
        Self {
            path: dir.join("odradek-replay-cache"),
            memory: RwLock::default(),
            failure: OnceLock::new(),
            report_move,
        }
    }

    /// The file's error, if the cache has moved to memory. Never blocks.
    #[must_use]
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// Calls `accept` with the library's name for the cache, and again if the cache had to move.
    pub(super) fn with<T>(&self, accept: impl Fn(&OsStr) -> Result<T, Error>) -> Result<T, Error> {
        let attempt = || {
            let memory = self.memory.read().unwrap_or_else(PoisonError::into_inner);
            accept(&self.name(memory.as_ref()))
        };
        match attempt() {
            Err(error) if causes::is_of_file(&error) && self.move_to_memory(&error).is_ok() => {
                attempt()
            }
            outcome => outcome,
        }
    }

    fn name(&self, memory: Option<&File>) -> OsString {
        let open = memory.map(|it| PathBuf::from(format!("/proc/self/fd/{}", it.as_raw_fd())));
        located("file2", open.as_ref().unwrap_or(&self.path))
    }

    fn move_to_memory(&self, why: &Error) -> io::Result<()> {
        let mut memory = self.memory.write().unwrap_or_else(PoisonError::into_inner);
        if memory.is_none() {
            let copy = memory.insert(memfd_create("replay-cache", MemfdFlags::CLOEXEC)?.into());
            // What cannot be read is forgotten, as in each restart of Kafka.
            let _ = File::open(&self.path).and_then(|file| {
                let len = file.metadata()?.len().min(COPIED_BYTES_MAX);
                io::copy(&mut file.take(len), copy)
            });
            (self.report_move)(&self.path, self.failure.get_or_init(|| why.to_string()).as_str());
        }
        Ok(())
    }
}

/// A token takes 16 bytes, which are reused after `clockskew`.
const COPIED_BYTES_MAX: u64 = 256 << 20;
