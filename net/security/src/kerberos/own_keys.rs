//! A keytab in memory that has only one principal's keys.
//!
//! For a named principal, MIT's library tries only the key whose version number the ticket has. Without
//! a name it tries every key, but then it would accept tickets for all principals of the keytab.

use std::fs::File;
use std::io::Write;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use rustix::fs::{MemfdFlags, memfd_create};

pub(super) struct OwnKeys(File);

impl OwnKeys {
    /// `None` if the keytab cannot be read, or has no key of the principal, which includes its realm.
    pub(super) fn copy(keytab: &Path, principal: &str) -> Option<Self> {
        let bytes = config::input::read(keytab, BYTES_MAX).ok()?;
        let own = entries_of(&bytes, principal)?;
        let mut file = File::from(memfd_create("keytab", MemfdFlags::CLOEXEC).ok()?);
        file.write_all(&own).ok()?;
        Some(Self(file))
    }

    pub(super) fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }
}

/// A keytab is its version, and then entries that each begin with their length. A negative length
/// marks a deleted entry.
fn entries_of(keytab: &[u8], principal: &str) -> Option<Vec<u8>> {
    let (mut rest, mut own) = (keytab.strip_prefix(&VERSION)?, VERSION.to_vec());
    while let Some((head, behind)) = rest.split_first_chunk()
        && let len = i32::from_be_bytes(*head)
        && len != 0
        && let Some((entry, after)) = behind.split_at_checked(len.unsigned_abs() as usize)
    {
        if len > 0 && name_in(entry).as_deref() == Some(principal) {
            own.extend_from_slice(head);
            own.extend_from_slice(entry);
        }
        rest = after;
    }
    (own.len() > VERSION.len()).then_some(own)
}

/// An entry begins with the number of the name's parts, the realm, and those parts.
fn name_in(entry: &[u8]) -> Option<String> {
    let (count, mut rest) = entry.split_first_chunk()?;
    let mut texts = Vec::new();
    for _ in 0..=u16::from_be_bytes(*count) {
        let (len, behind) = rest.split_first_chunk()?;
        let (text, after) = behind.split_at_checked(u16::from_be_bytes(*len).into())?;
        // With these characters, two principals could get the same name.
        texts.push(std::str::from_utf8(text).ok().filter(|it| !it.contains(['/', '@', '\\']))?);
        rest = after;
    }
    let (realm, parts) = texts.split_first()?;
    Some(format!("{}@{realm}", parts.join("/")))
}

const VERSION: [u8; 2] = [5, 2];
/// An entry has about a hundred bytes.
const BYTES_MAX: u64 = 16 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(texts: &[&str], sign: i32) -> Vec<u8> {
        let number = |it: usize| u16::try_from(it).expect("short").to_be_bytes();
        let mut entry = number(texts.len() - 1).to_vec();
        for text in texts {
            entry.extend(number(text.len()));
            entry.extend(text.as_bytes());
        }
        entry.extend(b"version and key");
        [&(sign * i32::try_from(entry.len()).expect("short")).to_be_bytes()[..], &entry].concat()
    }

    #[test]
    fn only_the_principals_own_entries_are_copied() {
        let (version, own) = (VERSION.to_vec(), entry(&["R", "kafka", "h"], 1));
        let keytab = [
            version.clone(),
            entry(&["R", "HTTP", "h"], 1),
            own.clone(),
            entry(&["R", "kafka", "h"], -1),
            entry(&["OTHER", "kafka", "h"], 1),
            entry(&["R", "kafka/h"], 1),
            own.clone(),
            own[..9].to_vec(),
        ]
        .concat();
        assert_eq!(entries_of(&keytab, "kafka/h@R"), Some([version, own.clone(), own].concat()));
        assert_eq!(entries_of(&keytab, "kafka/other@R"), None);
    }
}
