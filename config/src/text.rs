//! Turns the bytes of a file into text, and keeps long text out of messages.

use encoding_rs::UTF_8;

/// Why the bytes of a file are not text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this is not UTF-8; save the file as UTF-8")]
pub struct NotTextError {
    /// The first line that cannot be decoded, starting at 1.
    pub line: usize,
}

/// Decodes UTF-8, or the encoding that a byte order mark names.
pub fn decode(bytes: &[u8]) -> Result<String, NotTextError> {
    let (text, _, has_errors) = UTF_8.decode(bytes);
    reject(&text, if has_errors { char::REPLACEMENT_CHARACTER } else { '\0' })?;
    Ok(text.into_owned())
}

/// Decodes a file of Java's, such as properties. If it is not UTF-8, it is ISO-8859-1.
#[must_use]
pub fn decode_java(bytes: &[u8]) -> String {
    match UTF_8.decode(bytes) {
        (text, _, false) => text.into_owned(),
        _ => {
            let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
            encoding_rs::mem::decode_latin1(bytes).into_owned()
        }
    }
}

/// Fails at the first line that has this character, which no text has.
pub(crate) fn reject(text: &str, wrong: char) -> Result<(), NotTextError> {
    match text.split('\n').position(|line| line.contains(wrong)) {
        Some(before) => Err(NotTextError { line: before + 1 }),
        None => Ok(()),
    }
}

/// Leaves out the middle of a message that quotes a huge input. Its start names the place, and its end
/// the remedy.
#[must_use]
pub fn shortened(message: String) -> String {
    if message.len() <= MESSAGE_BYTES_MAX {
        return message;
    }
    let head = message.floor_char_boundary(KEPT_BYTES);
    let tail = message.ceil_char_boundary(message.len() - KEPT_BYTES);
    format!("{}[{} bytes are left out]{}", &message[..head], tail - head, &message[tail..])
}

const MESSAGE_BYTES_MAX: usize = 2_000;
/// What stays of each end of a longer message.
const KEPT_BYTES: usize = 300;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_not_text() {
        for bytes in [&b"a\n"[..], b"\xef\xbb\xbfa\n", b"\xff\xfea\0\n\0", b"\xfe\xff\0a\0\n"] {
            assert_eq!(decode(bytes).as_deref(), Ok("a\n"), "{bytes:?}");
        }
    }

    #[test]
    fn other_encodings_are_rejected_by_line_or_taken_for_latin1() {
        assert_eq!(decode(b"a\nf\xfcr"), Err(NotTextError { line: 2 }));
        assert_eq!(decode(b"\xff\xfea\0\n\0b"), Err(NotTextError { line: 2 }));
        assert_eq!(decode(b"a\0b\0"), Err(NotTextError { line: 1 }));
        assert_eq!(decode_java(b"f\xfcr"), "f\u{fc}r");
        // An editor has added a UTF-8 byte order mark to a file that was saved as ISO-8859-1.
        assert_eq!(decode_java(b"\xef\xbb\xbff\xfcr"), "f\u{fc}r");
        assert_eq!(decode_java("f\u{fc}r".as_bytes()), "f\u{fc}r");
    }

    #[test]
    fn a_long_message_keeps_its_ends() {
        let short = shortened(format!("key = x{}: remove it", "\u{fc}".repeat(500_000)));
        assert!(short.starts_with("key = ") && short.ends_with(": remove it") && short.len() < 700);
    }
}
