//! Which directory holds the metadata log.
//!
//! A `metadata.log.dir` that is not in `log.dirs` is *separate*. As in Kafka, it has its own id, gets
//! no partitions, and is not registered with the controller.
//!
//! A node that looks for its metadata in the wrong place must not take itself for new. So each log
//! directory of a node with a separate one has a [`MetadataPointer`].

use std::io;
use std::path::{Path, PathBuf};

use config::Config;
use engine::error::DirError;
use engine::rt::Rt;
use wire::primitives::Uuid;

use super::{METADATA_TOPIC, Root, absolute};
use crate::boot_error::BootError;

/// `metadata.log.dir`, if it is set. Otherwise the log may be in any of `log.dirs`.
#[must_use]
pub fn named_dir(config: &Config) -> Option<PathBuf> {
    let is_set = config.metadata_log_dir.as_deref().is_some_and(|dir| !dir.is_empty());
    is_set.then(|| absolute(config.metadata_log_dir()))
}

/// `metadata.log.dir`, if it is not one of `log.dirs`.
pub fn separate_dir(config: &Config) -> Option<PathBuf> {
    named_dir(config).filter(|named| config.log_dirs().iter().all(|dir| absolute(dir) != *named))
}

/// The absolute paths of `log.dirs`, and then that of a separate `metadata.log.dir`.
#[must_use]
pub fn all_dirs(config: &Config) -> Vec<PathBuf> {
    config.log_dirs().iter().map(|dir| absolute(dir)).chain(separate_dir(config)).collect()
}

/// Checks that a separate metadata directory is not inside a log directory.
///
/// # Errors
/// Names both directories.
pub fn check_nesting(config: &Config) -> Result<(), String> {
    let Some(inner) = separate_dir(config) else { return Ok(()) };
    let outer = config.log_dirs().iter().find(|dir| inner.starts_with(absolute(dir)));
    outer.map_or(Ok(()), |outer| {
        let (inner, outer) = (inner.display(), outer.display());
        Err(format!(
            "metadata.log.dir {inner} is inside the log directory {outer}, which may hold only \
             partitions; move it outside, or on a node without partitions set log.dirs={inner}"
        ))
    })
}

/// The file in a log directory that names the separate metadata directory. Its lines are the
/// format's version, the id and the path.
#[derive(Debug, PartialEq, Eq)]
pub struct MetadataPointer {
    /// Identifies the directory, so that it may be moved or mounted elsewhere.
    pub(super) id: Uuid,
    /// Where the directory was at the last start.
    pub path: PathBuf,
}

impl MetadataPointer {
    /// The file's name.
    pub const FILE: &str = "odradek-metadata-dir";

    /// Reads the contents of the file; `None` if they are damaged or of a newer release.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (id, path) = str::from_utf8(bytes).ok()?.strip_prefix("0\n")?.split_once('\n')?;
        Some(Self { id: id.parse().ok()?, path: path.strip_suffix('\n')?.into() })
    }

    pub(super) async fn read(rt: &Rt, dir: &Path) -> Result<Option<Self>, DirError> {
        let path = dir.join(Self::FILE);
        match rt.read_file(&path, BYTES_MAX).await {
            Ok(bytes) => Self::decode(&bytes).map(Some).ok_or_else(|| {
                let reason =
                    "damaged, or of a newer release; check metadata.log.dir, and remove this file";
                DirError::Unreadable { path, reason: reason.to_owned() }
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(DirError::Io { action: "read", path, message: error.to_string() }),
        }
    }
}

/// Makes a log directory's pointer the `wanted` one.
pub(super) async fn point(
    rt: &Rt,
    root: &Root,
    wanted: Option<&MetadataPointer>,
) -> Result<(), BootError> {
    if root.is_separate() || root.pointer.as_ref() == wanted {
        return Ok(());
    }
    let path = root.path.join(MetadataPointer::FILE);
    let written = match wanted.map(|it| format!("0\n{}\n{}\n", it.id, it.path.display())) {
        Some(text) => rt.replace_file(&path, text.as_bytes()).await,
        None => rt.remove_file(&path).await,
    };
    Ok(written.map_err(|error| DirError::Io {
        action: "write",
        path,
        message: error.to_string(),
    })?)
}

/// Checks that `home` may be the metadata directory. `holder` is the one that has a metadata log.
pub(super) fn check(
    config: &Config,
    roots: &[Root],
    home: &Root,
    holder: Option<&Root>,
) -> Result<(), String> {
    let here = home.path.display();
    if let Some(holder) = holder.filter(|holder| holder.path != home.path) {
        return Err(format!(
            "metadata.log.dir is {here}, but the metadata log is in {0}; set \
             metadata.log.dir={0}, or move the log as the manual's page on the data directory says",
            holder.path.display()
        ));
    }
    for root in roots {
        let Some(pointer) = root.pointer.as_ref().filter(|it| Some(it.id) != home.id()) else {
            continue;
        };
        // A broker has only a copy, which it fetches again after its disk was replaced.
        if config.roles().controller || pointer.path != home.path {
            return Err(format!(
                "this node's metadata log was in {} (directory.id {}), and {here} is not that \
                 directory; mount it, and set metadata.log.dir to it. If it is lost and other \
                 controllers have the metadata, remove {} from each of log.dirs",
                pointer.path.display(),
                pointer.id,
                MetadataPointer::FILE
            ));
        }
    }
    if home.is_separate() { check_separate(roots, home) } else { Ok(()) }
}

fn check_separate(roots: &[Root], home: &Root) -> Result<(), String> {
    let here = home.path.display();
    for root in roots.iter().filter(|root| !root.is_separate()) {
        let other = root.path.display();
        if root.id().is_some() && root.id() == home.id() {
            return Err(format!(
                "{here} and {other} have the same directory.id; if the metadata log was moved, \
                 remove that line from {other}/meta.properties"
            ));
        }
    }
    // A log directory inside it may have a name like a partition's, such as `data-1`.
    let is_data = |(topic, partition): &&(String, i32)| {
        let path = home.path.join(format!("{topic}-{partition}"));
        topic != METADATA_TOPIC && !roots.iter().any(|root| root.path.starts_with(&path))
    };
    home.partitions().find(is_data).map_or(Ok(()), |(topic, partition)| {
        Err(format!(
            "metadata.log.dir {here} holds the partition {topic}-{partition}, which would not be \
             served; add the directory to log.dirs"
        ))
    })
}

/// Enough for the longest path.
const BYTES_MAX: usize = 8 << 10;
