//! Reads a whole file, or a line, up to a limit. A wrong path may name a disk image or a device, and a
//! pipe may never send a line break.
//!
//! An input beyond its limit is an error of the kind [`io::ErrorKind::FileTooLarge`].

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::Path;

/// The limit for settings, secrets, certificates and workloads, and for a typed line.
pub const SETTINGS_BYTES_MAX: u64 = 4 << 20;
/// The limit for plans, which may have a row for each partition of a cluster.
pub const PLAN_BYTES_MAX: u64 = 256 << 20;
/// The limit for a file of a log, and for recorded measurements. No segment is larger.
pub const DATA_BYTES_MAX: u64 = 2 << 30;

/// Reads a file of at most [`SETTINGS_BYTES_MAX`] bytes.
pub fn read_settings(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read(path.as_ref(), SETTINGS_BYTES_MAX)
}

/// Like [`read_settings`], and decodes the file with [`crate::text::decode`].
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    crate::text::decode(&read_settings(path)?).map_err(|error| {
        io::Error::new(io::ErrorKind::InvalidData, format!("line {}: {error}", error.line))
    })
}

/// Reads a file of at most `bytes_max` bytes.
pub fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    match file.metadata()?.len() {
        len if len > bytes_max => {
            Err(too_large(&format!("it has {len} bytes, but the limit is {bytes_max}")))
        }
        // Pipes and devices have no length.
        _ => read_all(&mut file, bytes_max),
    }
}

/// Reads a stream of at most `bytes_max` bytes to its end.
pub fn read_all(input: &mut dyn Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if Read::take(input, bytes_max + 1).read_to_end(&mut bytes)? as u64 > bytes_max {
        return Err(too_large(&format!("it is longer than the limit of {bytes_max} bytes")));
    }
    Ok(bytes)
}

/// Reads a line of at most `bytes_max` bytes, without its LF or CRLF. Returns `None` at the input's end.
pub fn read_line(input: &mut dyn BufRead, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    if Read::take(input, bytes_max + 2).read_until(b'\n', &mut line)? == 0 {
        return Ok(None);
    }
    if line.pop_if(|last| *last == b'\n').is_some() {
        line.pop_if(|last| *last == b'\r');
    }
    if line.len() as u64 > bytes_max {
        return Err(too_large(&format!("the line is longer than the limit of {bytes_max} bytes")));
    }
    Ok(Some(line))
}

fn too_large(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::FileTooLarge, format!("{what}; check that it is the right input"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_beyond_the_limit_is_rejected_with_its_size() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "12345").expect("writable");
        assert_eq!(read(file.path(), 5).expect("it fits"), b"12345");
        let error = read(file.path(), 4).expect_err("too large").to_string();
        assert!(error.starts_with("it has 5 bytes, but the limit is 4; "), "{error}");
    }

    #[test]
    fn an_endless_input_is_rejected() {
        let mut endless = io::BufReader::new(io::repeat(b'x'));
        let too_large = io::ErrorKind::FileTooLarge;
        assert_eq!(read_all(&mut endless, 9).expect_err("endless").kind(), too_large);
        assert_eq!(read_line(&mut endless, 9).expect_err("endless").kind(), too_large);
    }

    #[test]
    fn the_end_of_a_line_does_not_count() {
        let mut input = &b"abc\r\n\nabc\nab\r"[..];
        for line in ["abc", "", "abc", "ab\r"] {
            assert_eq!(read_line(&mut input, 3).expect("it fits"), Some(line.as_bytes().to_vec()));
        }
        assert_eq!(read_line(&mut input, 3).expect("the end"), None);
        read_line(&mut &b"abcd\n"[..], 3).expect_err("too long");
    }
}
