//! The ids of directories, and the file that names a separate metadata directory by its id.

use std::io;
use std::path::{Path, PathBuf};

use wire::primitives::Uuid;

use crate::error::DirError;
use crate::rt::Rt;

/// A random id that Kafka accepts: not a reserved one, and without a leading dash, which its
/// command line tools would mistake for an option.
pub fn id_from(random: impl Fn() -> [u8; 16]) -> Uuid {
    loop {
        let mut bytes = random();
        // Set the bits of UUID version 4, variant 1, as Java does.
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        let id = Uuid(bytes);
        if !id.to_string().starts_with('-') {
            return id;
        }
    }
}

/// The file in a log directory that names the separate metadata directory. Its lines are the
/// format's version, the id and the path.
#[derive(Debug, PartialEq, Eq)]
pub struct MetadataPointer {
    /// Identifies the directory, so that it may be moved or mounted elsewhere.
    pub id: Uuid,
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

    /// Reads the file in `dir`, if there is one.
    ///
    /// # Errors
    /// It cannot be read, or is damaged or of a newer release.
    pub async fn read(rt: &Rt, dir: &Path) -> Result<Option<Self>, DirError> {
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

/// Enough for the longest path.
const BYTES_MAX: usize = 8 << 10;
