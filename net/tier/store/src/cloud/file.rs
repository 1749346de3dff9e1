//! Files with credentials, which another program may be writing at any moment.

use std::io;
use std::path::{Path, PathBuf};

use config::secret::Secret;
use engine::rt::store::StoreErrorKind;

use super::failure::Failure;

/// A file's bytes, or why it cannot be read.
type Content = Result<Vec<u8>, String>;

/// Notices the changes of a file.
#[derive(Clone)]
pub(super) struct Watch {
    pub(super) path: PathBuf,
    last_read: Content,
    last_reported: Content,
    /// Only a missing line end shows that a properties file stops within a secret.
    needs_line_end: bool,
}

impl Watch {
    pub(super) fn new(path: &Path, content: Vec<u8>, needs_line_end: bool) -> Self {
        let (last_read, last_reported) = (Ok(content.clone()), Ok(content));
        Self { path: path.to_owned(), last_read, last_reported, needs_line_end }
    }

    /// Reads the file. A change is returned once, when two reads in a row agree.
    pub(super) async fn next_change(&mut self) -> Option<Content> {
        let content = read(self.path.clone()).await;
        if content != self.last_read {
            self.last_read = content;
            return None;
        }
        if content == self.last_reported {
            return None;
        }
        self.last_reported.clone_from(&content);
        if self.needs_line_end && content.as_ref().is_ok_and(|it| !it.ends_with(b"\n")) {
            return Some(
                Err("it seems half written, as it does not end with a newline".to_owned()),
            );
        }
        Some(content)
    }
}

/// The token of a workload's identity.
pub(super) async fn read_token(path: &Path) -> Result<Secret, Failure> {
    read_secret(path, security::client::token_in).await
}

/// The value of an `Authorization` header. It is sent as it is, because it may begin with a scheme
/// such as `Basic`.
pub(super) async fn read_authorization(path: &Path) -> Result<Secret, Failure> {
    read_secret(path, |content| {
        let text = config::text::decode(content).map_err(|it| format!("line {}: {it}", it.line))?;
        let text = text.trim().to_owned();
        match text.bytes().all(|it| it == b' ' || it.is_ascii_graphic()) {
            true => Ok(text.into()),
            false => {
                Err("write the value of the Authorization header in ASCII, on one line".into())
            }
        }
    })
    .await
}

async fn read_secret(
    path: &Path,
    parse: fn(&[u8]) -> Result<Secret, String>,
) -> Result<Secret, Failure> {
    read(path.to_owned()).await.and_then(|it| parse(&it)).map_err(|why| {
        Failure::new(StoreErrorKind::Denied, format!("cannot read {}: {why}", path.display()))
    })
}

/// Reads on another thread, because a file system can hang.
async fn read(path: PathBuf) -> Content {
    let reading = tokio::task::spawn_blocking(move || read_now(&path));
    reading.await.unwrap_or_else(|error| Err(error.to_string()))
}

pub(super) fn read_now(path: &Path) -> Content {
    let text = |error: io::Error| error.to_string();
    // To open a pipe would wait for its writer.
    if !std::fs::metadata(path).map_err(text)?.is_file() {
        return Err("it is no regular file".to_owned());
    }
    config::input::read(path, BYTES_MAX).map_err(text)
}

/// Keys and tokens have a few thousand bytes.
const BYTES_MAX: u64 = 64 << 10;
