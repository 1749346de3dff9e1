//! `odradek-controllers`: the other controllers' addresses, which a node that was started with
//! `--cluster` or `--join` keeps in each log directory.
//!
//! With them the node finds its cluster even if the join address is dead, or its metadata log is
//! empty or damaged. The first line is the format's version, and each further line a `HOST:PORT`.

use std::path::PathBuf;
use std::sync::Arc;

use config::listener::{HostPort, parse_server};
use engine::log::dir::DirContents;
use engine::rt::Rt;

/// The file's name.
pub const CONTROLLERS_FILE: &str = "odradek-controllers";
/// The most addresses that a node remembers.
pub(crate) const ADDRESSES_MAX: usize = 16;

/// The addresses in the first directory that has a readable file. A node whose cluster has shrunk
/// to itself has a file without addresses.
pub async fn read(rt: &Rt, dirs: &[PathBuf]) -> Option<Vec<HostPort>> {
    for dir in dirs {
        let bytes = rt.read_file(&dir.join(CONTROLLERS_FILE), BYTES_MAX).await;
        if let Some(addresses) = bytes.ok().as_deref().and_then(decode) {
            return Some(addresses);
        }
    }
    None
}

/// Writes the addresses to every directory. Fails only if no directory takes them.
pub async fn write(
    rt: &Rt,
    dirs: &[Arc<DirContents>],
    addresses: &[HostPort],
) -> Result<(), String> {
    let text = encode(addresses);
    let mut outcomes = Vec::new();
    for dir in dirs {
        let path = dir.path.join(CONTROLLERS_FILE);
        let written = rt.replace_file(&path, text.as_bytes()).await;
        outcomes.push(written.map_err(|error| format!("cannot write {}: {error}", path.display())));
    }
    outcomes.into_iter().reduce(Result::or).unwrap_or(Ok(()))
}

/// The contents of the file.
#[must_use]
pub fn encode(addresses: &[HostPort]) -> String {
    let lines = addresses.iter().take(ADDRESSES_MAX).map(|address| format!("{address}\n"));
    std::iter::once(format!("{VERSION}\n")).chain(lines).collect()
}

/// The addresses in the contents of the file; `None` if it is unreadable.
#[must_use]
pub fn decode(bytes: &[u8]) -> Option<Vec<HostPort>> {
    let mut lines = std::str::from_utf8(bytes).ok()?.lines();
    lines.next().filter(|version| *version == VERSION)?;
    lines.map(|line| parse_server(line).ok().map(|(host, port)| HostPort { host, port })).collect()
}

const VERSION: &str = "0";
const BYTES_MAX: usize = 16 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_stays() {
        let at = |host: &str| HostPort { host: host.to_owned(), port: 9093 };
        let (addresses, text) = (vec![at("a"), at("fd00::3")], "0\na:9093\n[fd00::3]:9093\n");
        assert_eq!(encode(&addresses), text);
        assert_eq!(decode(text.as_bytes()), Some(addresses));
        for unreadable in ["", "1\na:9093\n", "0\na\n"] {
            assert_eq!(decode(unreadable.as_bytes()), None, "{unreadable:?}");
        }
    }
}
