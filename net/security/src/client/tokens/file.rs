//! Files that hold one token.

use std::path::Path;

use config::secret::Secret;
use serde_json::Value;

pub(super) fn read(path: &Path) -> Result<Secret, String> {
    let bytes = config::input::read(path, BYTES_MAX).map_err(|error| error.to_string());
    let token = bytes.and_then(|bytes| token_in(&bytes));
    token.map_err(|why| format!("cannot read a token from {}: {why}", path.display()))
}

/// The token in the content of a file. It may be in quotes, follow the word `Bearer`, or be part of a
/// provider's whole response, because people save it in these forms with `curl` and `jq`.
///
/// # Errors
/// If the content is not one token. The message shows none of it.
pub fn token_in(content: &[u8]) -> Result<Secret, String> {
    let text = config::text::decode(content).map_err(|it| format!("line {}: {it}", it.line))?;
    if text.trim_start().starts_with('{') {
        let json: Value = serde_json::from_slice(text.as_bytes())
            .map_err(|error| format!("line {}: this is not valid JSON", error.line()))?;
        let token = json["access_token"].as_str().filter(|it| is_token(it));
        return Ok(token.ok_or("it is JSON without an access_token")?.to_owned().into());
    }
    let mut lines = (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty());
    let (number, line) = lines.next().ok_or("it is empty")?;
    let unquoted = ['"', '\''].iter().find_map(|it| line.strip_circumfix(*it, *it));
    let token = unquoted.unwrap_or(line);
    let token = token.strip_prefix("Bearer ").unwrap_or(token);
    match lines.next() {
        _ if !is_token(token) => Err(format!(
            "line {number} has a space, a quote or a character outside ASCII, which no token has"
        )),
        Some((number, _)) => {
            Err(format!("line {number} is a second line; write only the token, on one line"))
        }
        None => Ok(token.to_owned().into()),
    }
}

/// Whether the text can be sent as a token, in SASL or in a header.
pub(super) fn is_token(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_graphic() && !b"\"'".contains(&it))
}

/// A token has a few kilobytes.
const BYTES_MAX: u64 = 64 << 10;
