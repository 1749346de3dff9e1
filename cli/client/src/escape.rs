//! Backslash escapes for characters that are hard to type in a shell, such as `\t` for a tab.

use std::str::Chars;

use anyhow::{Result, bail};

/// Parses the rest of an escape after its backslash.
pub(crate) fn after_backslash(letters: &mut Chars<'_>) -> Result<u8> {
    Ok(match letters.next() {
        Some('n') => b'\n',
        Some('t') => b'\t',
        Some('r') => b'\r',
        Some('0') => 0,
        // A backslash at the very end stands for itself.
        Some('\\') | None => b'\\',
        Some('x') => {
            let digits: String = letters.take(2).collect();
            match u8::from_str_radix(&digits, 16) {
                Ok(byte) if digits.bytes().all(|digit| digit.is_ascii_hexdigit()) => byte,
                _ => bail!("\\x{digits} needs two hexadecimal digits"),
            }
        }
        Some(other) => bail!("\\{other} is not one of \\n \\t \\r \\0 \\xHH \\\\"),
    })
}

/// Replaces the escapes in a text with their bytes.
pub fn unescape(text: &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => bytes.push(after_backslash(&mut letters)?),
            letter => bytes.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::unescape;

    #[test]
    fn escapes_are_single_bytes() {
        for (text, bytes) in [
            (":", &b":"[..]),
            ("\\t", b"\t"),
            ("\t", b"\t"),
            ("a\\x1f\\n", b"a\x1f\n"),
            ("\\\\t", b"\\t"),
            ("\\", b"\\"),
            ("\u{fc}", b"\xc3\xbc"),
        ] {
            assert_eq!(unescape(text).expect(text), bytes);
        }
        for wrong in ["\\q", "\\x", "\\x+1"] {
            assert!(unescape(wrong).is_err(), "{wrong}");
        }
    }
}
