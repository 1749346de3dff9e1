//! Finds what Java reads in a `krb5.conf`, and MIT's library skips without a word.
//!
//! The library ignores all lines before the first one that has `[` as its very first byte.

/// Says which section of `krb5.conf` the library skips, if there is one. Blocks.
#[must_use]
pub fn skipped_section() -> Option<String> {
    let paths = std::env::var_os("KRB5_CONFIG").unwrap_or_else(|| "/etc/krb5.conf".into());
    std::env::split_paths(&paths).find_map(|path| {
        let line = skipped_in(&config::input::read_settings(&path).ok()?)?;
        let path = path.display();
        Some(format!("Kerberos skips the section in line {line} of {path}, because {CAUSE}"))
    })
}

/// Adds the skipped section to an error, of which it is the likely cause.
pub(super) fn explained(error: String) -> String {
    match skipped_section() {
        Some(why) => format!("{error}. {why}"),
        None => error,
    }
}

/// The line of the first section, if the library skips it.
fn skipped_in(bytes: &[u8]) -> Option<usize> {
    let text = config::text::decode_java(bytes);
    let before = text.lines().position(|line| line.trim_start().starts_with('['))?;
    let line = bytes.split(|byte| *byte == b'\n').nth(before)?;
    (!line.starts_with(b"[")).then_some(before + 1)
}

const CAUSE: &str = "it is indented or follows a byte order mark; remove the blanks before its [, \
    and save the file as UTF-8 without a byte order mark";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skipped_first_section_is_named_with_its_line() {
        for (bytes, line) in [
            (&b"# ours\n\t[libdefaults]\n[realms]"[..], 2),
            (b"\xef\xbb\xbf[libdefaults]", 1),
            (b"\xff\xfe[\0a\0]\0", 1),
            (b"\xff\xfe#\0\n\0[\0a\0]\0", 2),
        ] {
            assert_eq!(skipped_in(bytes), Some(line), "{bytes:?}");
        }
        for bytes in [&b"[libdefaults]\n  [realms]"[..], b"\xef\xbb\xbf# ours\n[libdefaults]", b""]
        {
            assert_eq!(skipped_in(bytes), None);
        }
    }
}
