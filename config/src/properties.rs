//! Java's properties files, in which Kafka and its clients are configured.
//!
//! ```text
//! # or ! begins a comment
//! key=value     key: value     key value     blanks around the separator do not count
//! list=a,\      a line that ends in a backslash goes on in the next, without its indent
//!     b
//! tab=\t        escapes: \t \n \r \f \uXXXX; a backslash before anything else is left out
//! ```
//!
//! The text is UTF-8 or ISO-8859-1. If a key appears twice, the later value wins.

use crate::{secret, text};

/// One `key=value`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Property {
    /// The key, with escapes resolved.
    pub key: String,
    /// The value, with escapes resolved. Trailing blanks are part of it.
    pub value: String,
    /// The line on which the property begins, starting at 1.
    pub line: usize,
    /// Whether the value contains a blank followed by `#`, which looks like a trailing comment.
    /// Java treats it as part of the value. A user who intends that writes `\#`.
    pub like_comment: bool,
    /// Whether this line could be the rest of a secret on an earlier line that lacks its continuation
    /// backslash. That is so if no known key lies between the two. Messages must then not show even this
    /// line's key.
    pub may_continue_secret: bool,
    /// Whether a character is stored in several bytes, which Kafka reads as several characters.
    pub is_multibyte: bool,
}

/// A malformed `\u` escape.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("\\u is not followed by four hexadecimal digits; write \\\\ for a backslash")]
pub struct WrongEscape {
    /// The line on which the property begins, starting at 1.
    pub line: usize,
}

/// Why a file that was given as settings cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct WrongLine {
    /// The line, starting at 1.
    pub line: usize,
    why: String,
}

/// Like [`parse`], but rejects a file that holds no settings. Java takes any file for
/// properties, which would give an error for each line, and might print a private key.
pub fn parse_settings(bytes: &[u8]) -> Result<Vec<Property>, WrongLine> {
    let text = text::decode_java(bytes);
    text::reject(&text, '\0')
        .map_err(|it| WrongLine { line: it.line, why: NO_SETTING.to_owned() })?;
    let mut lines = (1..).zip(text.lines());
    let mut trimmed = lines.by_ref().map(|(number, line)| (number, line.trim()));
    let first = trimmed.find(|(_, line)| !line.is_empty() && !line.starts_with(['#', '!']));
    // A file that other programs share may begin with a key of theirs. An indented key may be YAML's.
    if let Some((line, first)) = first
        && marks(first) + usize::from(has_value(first)) < 3
        && !lines.any(|(_, line)| marks(line) == 3)
    {
        return Err(WrongLine { line, why: NO_SETTING.to_owned() });
    }
    parse(bytes).map_err(|it| WrongLine { line: it.line, why: it.to_string() })
}

/// How many marks of Kafka's settings a line has: a key without capitals, a dot in it, and `=` or `:` after it.
fn marks(line: &str) -> usize {
    let rest = line.trim_start_matches(|it: char| it.is_alphanumeric() || "._-".contains(it));
    let key = &line[..line.len() - rest.len()];
    if !key.starts_with(char::is_alphabetic) {
        return 0;
    }
    usize::from(!key.contains(char::is_uppercase))
        + usize::from(key.contains('.'))
        + usize::from(rest.trim_start().starts_with(['=', ':']))
}

/// Whether anything follows a line's key. A file with only a password or a token has no value.
fn has_value(line: &str) -> bool {
    line.trim_end_matches('=').contains(['=', ':', ' ', '\t'])
}

const NO_SETTING: &str = "this is no setting; name a properties file, which is text in UTF-8 or \
    ISO-8859-1 with KEY=VALUE on each line";

/// Every property of a file, in its order.
pub fn parse(bytes: &[u8]) -> Result<Vec<Property>, WrongEscape> {
    let text = text::decode_java(bytes).replace("\r\n", "\n").replace('\r', "\n");
    let is_utf8 = std::str::from_utf8(bytes).is_ok();
    let mut properties = Vec::new();
    let mut is_after_secret = false;
    let mut lines = (1..).zip(text.split('\n').map(|line| line.trim_start_matches(is_blank)));
    while let Some((line, first)) = lines.next() {
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let mut whole = first.to_owned();
        while goes_on(&whole) {
            whole.pop();
            match lines.next() {
                Some((_, next)) => whole.push_str(next),
                None => break,
            }
        }
        let (key, value) = split(&whole);
        let plain = |text| unescape(text).ok_or(WrongEscape { line });
        let like_comment = value.contains(" #") || value.contains("\t#");
        let (key, value) = (plain(key)?, plain(value)?);
        let is_secret = secret::is_named_in(&key);
        let may_continue_secret = is_after_secret && !secret::is_known(&key);
        is_after_secret = is_secret || may_continue_secret || secret::is_swallowed(&key, &value);
        let is_multibyte = is_utf8 && !whole.is_ascii();
        properties.push(Property {
            key,
            value,
            line,
            like_comment,
            may_continue_secret,
            is_multibyte,
        });
    }
    Ok(properties)
}

/// Writes a value so that [`parse`] and Java both read it back unchanged.
#[must_use]
pub fn escape(value: &str) -> String {
    let mut text = String::new();
    for (at, letter) in value.char_indices() {
        match letter {
            '\\' | '#' => text.extend(['\\', letter]),
            ' ' if at == 0 => text.push_str("\\ "),
            '\n' => text.push_str("\\n"),
            ' '..='~' => text.push(letter),
            _ => text
                .extend(letter.encode_utf16(&mut [0; 2]).iter().map(|it| format!("\\u{it:04x}"))),
        }
    }
    text
}

/// Reads a text as the value of a property. A line end without a backslash would end the value in a
/// file; here it is kept, so that PEM can be given as it is.
pub(crate) fn value(text: &str) -> Result<String, WrongEscape> {
    let (mut whole, mut is_continued) = (String::new(), true);
    for line in text.lines() {
        if !is_continued {
            whole.push('\n');
        }
        whole += if is_continued { line.trim_start_matches(is_blank) } else { line };
        is_continued = goes_on(line);
        if is_continued {
            whole.pop();
        }
    }
    unescape(&whole).ok_or(WrongEscape { line: 1 })
}

/// Whether the line continues on the next one, because it ends in an unescaped backslash.
fn goes_on(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Splits a line into key and value at the first unescaped `=`, `:` or blank.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|letter| {
        let ends = !escaped && (matches!(letter, '=' | ':') || is_blank(letter));
        escaped = letter == '\\' && !escaped;
        ends
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(is_blank);
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (key, value.trim_start_matches(is_blank))
}

fn unescape(text: &str) -> Option<String> {
    let mut plain = String::with_capacity(text.len());
    let mut units = Vec::new();
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        let letter = match letter {
            '\\' => match letters.next() {
                Some('u') => {
                    let digits = letters.as_str().get(..4)?;
                    let is_hex = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
                    // Characters above U+FFFF are written as two escapes (a surrogate pair).
                    units.push(u16::from_str_radix(digits, 16).ok().filter(|_| is_hex)?);
                    letters = letters.as_str()[4..].chars();
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some(other) => other,
                None => break,
            },
            letter => letter,
        };
        plain.push_str(&String::from_utf16_lossy(&units));
        units.clear();
        plain.push(letter);
    }
    plain.push_str(&String::from_utf16_lossy(&units));
    Some(plain)
}

fn is_blank(letter: char) -> bool {
    matches!(letter, ' ' | '\t' | '\u{c}')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Vec<(String, String, usize)> {
        let properties = parse(bytes).expect("right").into_iter();
        properties.map(|it| (it.key, it.value, it.line)).collect()
    }

    fn one(bytes: &[u8]) -> (String, String) {
        let mut all = read(bytes);
        assert_eq!(all.len(), 1, "{all:?}");
        all.pop().map(|(key, value, _)| (key, value)).expect("one")
    }

    /// The expected results are those of `java.util.Properties`.
    #[test]
    fn lines_are_javas() {
        let text = b"# a\n! b \\\nclient.id = c d \n\n acks:all\r\nkey value\rlist=a,\\\n   b\nempty=\nalone";
        let of = |key: &str, value: &str, line| (key.to_owned(), value.to_owned(), line);
        let expected = [
            of("client.id", "c d ", 3),
            of("acks", "all", 5),
            of("key", "value", 6),
            of("list", "a,b", 7),
            of("empty", "", 9),
            of("alone", "", 10),
        ];
        assert_eq!(read(text), expected);
    }

    #[test]
    fn escapes_are_javas() {
        for (text, key, value) in [
            (&b"tab=\\t|\\u007c\\n\\q"[..], "tab", "\t||\nq"),
            (b"a\\ b\\=c\\:d=e=f", "a b=c:d", "e=f"),
            (b"dir=C:\\\\data\\\\", "dir", "C:\\data\\"),
            (b"crab=\\ud83e\\udd80!", "crab", "\u{1f980}!"),
            (b"comment=a\\\n# b", "comment", "a# b"),
            (b"end=a\\", "end", "a"),
        ] {
            assert_eq!(one(text), (key.to_owned(), value.to_owned()));
        }
        assert_eq!(parse(b"\n\na=\\u12"), Err(WrongEscape { line: 3 }));
        assert_eq!(parse(b"a=C:\\users"), Err(WrongEscape { line: 1 }));
    }

    #[test]
    fn an_escaped_value_is_read_back() {
        for value in ["/a,/b", " a #1\\", "f\u{fc}r\t\u{1f980}\r\n", "=:"] {
            let read = &parse(format!("key={}\n", escape(value)).as_bytes()).expect(value)[0];
            assert_eq!((&*read.value, read.like_comment, read.is_multibyte), (value, false, false));
        }
    }

    #[test]
    fn another_kind_of_file_is_rejected_by_line_without_its_content() {
        for (bytes, line) in [
            (&b"a\0=\0b\0"[..], 1),
            (b"\xff\xfea\0\n\0b=1", 1),
            (b"\x1f\x8b\x08", 1),
            (b"\xfe\xed\xfe\xed", 1),
            (b"\n-----BEGIN PRIVATE KEY-----\nzebra7", 2),
            (b"# users\nKafkaClient {", 2),
            (b"ssl.KafkaServer {\na.B required\npassword=zebra7;", 1),
            (b"export KAFKA_SECURITY_PROTOCOL=SSL", 1),
            (b"KAFKA_SECURITY_PROTOCOL=SSL", 1),
            (b"apiVersion: v1\nkind: Secret\ndata:\n  client.properties: emVicmE0", 1),
            (b"zebra7\n", 1),
            (b"zebra7.secret\n", 1),
            (b"c2vjcmv0==", 1),
            (b"{\"node.id\": 1}", 1),
        ] {
            assert_eq!(parse_settings(bytes), Err(WrongLine { line, why: NO_SETTING.to_owned() }));
        }
        for text in [
            "ssl.keystore.key=\\\n-----BEGIN PRIVATE KEY-----",
            "acks=all",
            "ssl.endpoint.identification.algorithm=",
            "node.id 1",
            "Own: 1\nclient.id=a",
            "",
        ] {
            parse_settings(text.as_bytes()).expect(text);
        }
    }

    #[test]
    fn encodings_are_distinguished() {
        for bytes in [&b"\xef\xbb\xbfname=f\xc3\xbcr"[..], b"name=f\xc3\xbcr", b"name=f\xfcr"] {
            assert_eq!(one(bytes), ("name".to_owned(), "f\u{fc}r".to_owned()));
        }
    }
}
