//! A directory as an object store, laid out as by `FileSystemStorage` of Aiven's plug-in: a key is a path.
//!
//! An object is written in a staging folder, synced, and renamed. So it is complete or absent, and durable
//! when the request returns. The root is never created, because a missing one may be a missing mount.

mod direct;
#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use engine::buf::Slice;
use engine::rt::store::{
    Action, Listing, Object, Pace, Request, Response, StoreError, StoreErrorKind,
};

pub(crate) struct Directory {
    root: PathBuf,
    /// For how long one write may pause between its pieces.
    paced_for: Duration,
}

impl Directory {
    pub(crate) fn new(root: &Path, timeout: Duration) -> Self {
        Self { root: root.to_owned(), paced_for: timeout / 10 }
    }

    /// Blocks until the request is done.
    pub(crate) fn call(&self, request: Request) -> Result<Response, StoreError> {
        let Request { key, action, pace } = request;
        let path = self.root.join(&key);
        let done = |()| Response::Done;
        let outcome = match action {
            _ if key.split('/').next() == Some(STAGING) => {
                Err(io::Error::new(ErrorKind::InvalidInput, "that folder is reserved for uploads"))
            }
            Action::Put { body } => self.put(&path, &body, pace.as_ref()).map(done),
            Action::BeginUpload => self.begin().map(Response::Id),
            Action::PutPart { upload, position, body, .. } => {
                self.put_part(&upload, position, &body, pace.as_ref()).map(Response::Id)
            }
            Action::CompleteUpload { upload, parts } => {
                self.complete(&path, &upload, &parts).map(done)
            }
            Action::AbortUpload { upload } => {
                self.staged(&upload).and_then(fs::remove_file).map(done)
            }
            Action::Get { range, then } => match read(&path, &range) {
                Ok(bytes) => return then.apply(&key, bytes),
                Err(error) => Err(error),
            },
            Action::Head => open(&path).map(|(_, size)| Response::Size(size)),
            Action::Delete => self.delete(&path).map(done),
            Action::List { after } => self.list(&key, after.as_deref()).map(Response::Listing),
        };
        outcome.map_err(|error| self.explain(&path, &error))
    }

    /// Deletes what crashed nodes have left in the staging folder, as a bucket's lifecycle rule would.
    pub(crate) fn delete_stale_uploads(&self) {
        for entry in fs::read_dir(self.root.join(STAGING)).into_iter().flatten().flatten() {
            let modified = entry.metadata().and_then(|it| it.modified());
            if modified.is_ok_and(|it| it.elapsed().is_ok_and(|age| age > STALE_AFTER)) {
                // The next start tries again.
                drop(fs::remove_file(entry.path()));
            }
        }
    }

    fn put(&self, path: &Path, body: &[Slice], pace: Option<&Pace>) -> io::Result<()> {
        let upload = self.begin()?;
        let staged = self.staged(&upload)?;
        let outcome =
            self.put_part(&upload, 0, body, pace).and_then(|_| self.publish(&staged, path));
        outcome.inspect_err(|_| drop(fs::remove_file(&staged)))
    }

    fn begin(&self) -> io::Result<String> {
        create_folder(&self.root.join(STAGING))?;
        let upload = format!("{:032x}", u128::from_be_bytes(security::client::random_bytes()));
        File::create_new(self.staged(&upload)?)?;
        Ok(upload)
    }

    /// An upload's file. The id may come from the metadata topic, and must not lead to another file.
    fn staged(&self, upload: &str) -> io::Result<PathBuf> {
        match upload.len() == 32 && upload.bytes().all(|it| it.is_ascii_hexdigit()) {
            true => Ok(self.root.join(STAGING).join(upload)),
            false => Err(ErrorKind::NotFound.into()),
        }
    }

    /// The part's id is its range in the object.
    fn put_part(
        &self,
        upload: &str,
        position: u64,
        body: &[Slice],
        pace: Option<&Pace>,
    ) -> io::Result<String> {
        direct::write(&self.staged(upload)?, position, body, pace.map(|it| (it, self.paced_for)))?;
        let length: usize = body.iter().map(|slice| slice.len()).sum();
        Ok(format!("{position}-{}", position + length as u64))
    }

    fn complete(&self, path: &Path, upload: &str, parts: &[String]) -> io::Result<()> {
        let staged = self.staged(upload)?;
        let size = match fs::metadata(&staged) {
            // An earlier attempt may have failed between the rename and its sync.
            Err(error) if is_missing(&error) && path.is_file() => return self.sync_folders(path),
            other => other?.len(),
        };
        let end = parts.iter().try_fold(0, |position: u64, part| {
            part.strip_prefix(&format!("{position}-"))?.parse::<u64>().ok()
        });
        if end != Some(size) {
            let why = format!("the parts do not add up to the {size} uploaded bytes");
            return Err(io::Error::new(ErrorKind::InvalidInput, why));
        }
        self.publish(&staged, path)
    }

    fn publish(&self, staged: &Path, path: &Path) -> io::Result<()> {
        let folders: Vec<&Path> = self.folders(path).collect();
        let rename = || {
            folders.iter().rev().try_for_each(|it| create_folder(it))?;
            fs::rename(staged, path)
        };
        // A deletion, here or on another node, removes a folder while it is empty.
        let mut attempts = 1;
        while let Err(error) = rename() {
            if error.kind() != ErrorKind::NotFound || attempts == RENAME_ATTEMPTS {
                return Err(error);
            }
            attempts += 1;
        }
        self.sync_folders(path)
    }

    /// Syncs all folders of the path, because the request that created one may not have synced it yet.
    fn sync_folders(&self, path: &Path) -> io::Result<()> {
        self.folders(path).chain([self.root.as_path()]).try_for_each(sync_folder)
    }

    /// The folders between an object and the root, the innermost first.
    fn folders<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = &'a Path> {
        path.ancestors().skip(1).take_while(|it| *it != self.root.as_path())
    }

    fn delete(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)?;
        match path.parent().map_or(Ok(()), sync_folder) {
            Err(error) if !is_missing(&error) => return Err(error),
            _ => {}
        }
        // This fails at the first folder that is not empty.
        drop(self.folders(path).try_for_each(fs::remove_dir));
        Ok(())
    }

    fn list(&self, prefix: &str, after: Option<&str>) -> io::Result<Listing> {
        fs::metadata(&self.root)?;
        let folder = &prefix[..prefix.rfind('/').map_or(0, |at| at + 1)];
        let mut objects = Vec::new();
        self.walk(folder, prefix, after.unwrap_or(""), &mut objects)?;
        let is_complete = objects.len() <= Listing::OBJECTS_MAX;
        objects.truncate(Listing::OBJECTS_MAX);
        Ok(Listing { objects, is_complete })
    }

    /// Adds a folder's objects in the order of their keys, until there is one more than a page holds.
    fn walk(
        &self,
        folder: &str,
        prefix: &str,
        after: &str,
        objects: &mut Vec<Object>,
    ) -> io::Result<()> {
        let entries = match fs::read_dir(self.root.join(folder)) {
            Err(error) if is_missing(&error) => return Ok(()),
            other => other?,
        };
        let mut keys = Vec::new();
        for entry in entries {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            let is_folder = entry.file_type().is_ok_and(|it| it.is_dir());
            let key = format!("{folder}{name}{}", if is_folder { "/" } else { "" });
            let is_ahead = key.as_str() > after || (is_folder && after.starts_with(&key));
            let is_hidden = folder.is_empty() && [STAGING, "lost+found"].contains(&name.as_str());
            if is_ahead && key.starts_with(prefix) && !is_hidden {
                keys.push(key);
            }
        }
        keys.sort_unstable();
        for key in keys {
            if objects.len() > Listing::OBJECTS_MAX {
                break;
            }
            if key.ends_with('/') {
                self.walk(&key, prefix, after, objects)?;
                continue;
            }
            match fs::metadata(self.root.join(&key)) {
                Ok(it) if it.is_file() => {
                    let modified_ms = it.mtime() * 1_000 + it.mtime_nsec() / 1_000_000;
                    objects.push(Object { key, size: it.len(), modified_ms });
                }
                Err(error) if !is_missing(&error) => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    fn explain(&self, path: &Path, error: &io::Error) -> StoreError {
        let kind = match error.kind() {
            _ if is_missing(error) && !self.root.is_dir() => {
                let root = self.root.display();
                let message = format!("the directory {root} does not exist; create or mount it");
                return StoreError::new(StoreErrorKind::NoBucket, message);
            }
            _ if is_missing(error) => StoreErrorKind::NotFound,
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => StoreErrorKind::Denied,
            ErrorKind::InvalidInput | ErrorKind::InvalidFilename => StoreErrorKind::Other,
            _ => StoreErrorKind::Transient,
        };
        StoreError::new(kind, format!("{}: {error}", path.display()))
    }
}

/// An object and its size.
fn open(path: &Path) -> io::Result<(File, u64)> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    if metadata.is_file() { Ok((file, metadata.len())) } else { Err(ErrorKind::NotFound.into()) }
}

fn read(path: &Path, range: &Range<u64>) -> io::Result<Vec<u8>> {
    let (mut file, size) = open(path)?;
    let length = range.end.min(size).saturating_sub(range.start);
    let mut bytes = Vec::with_capacity(usize::try_from(length).unwrap_or(0));
    file.seek(SeekFrom::Start(range.start.min(size)))?;
    file.take(length).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn create_folder(path: &Path) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        other => other,
    }
}

fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

/// The folder of unfinished objects. A topic's folder always ends in an id, so none has this name.
const STAGING: &str = ".uploads";
const STALE_AFTER: Duration = Duration::from_hours(7 * 24);
const RENAME_ATTEMPTS: u32 = 5;
