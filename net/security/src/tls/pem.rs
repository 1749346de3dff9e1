//! PEM blocks, wherever they stand: behind a byte order mark, indented, or joined into one line as a
//! properties file does it. A reader that goes by lines would skip some of them without a word.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::StoreError;

/// From `-----BEGIN LABEL-----` to `-----END`.
pub(super) struct Block {
    /// With single blanks between its words.
    pub(super) label: String,
    /// Among the blocks of the text, from 1.
    number: usize,
    /// None if the block has no end.
    body: Option<String>,
}

impl Block {
    /// The bytes in it.
    pub(super) fn decode(&self) -> Result<Vec<u8>, StoreError> {
        let broken = StoreError::BrokenPem { block: self.number };
        let body = self.body.as_deref().ok_or(broken.clone())?;
        if body.contains("Proc-Type:") {
            return Err(StoreError::LegacyEncryption);
        }
        STANDARD.decode(body.split_whitespace().collect::<String>()).map_err(|_| broken)
    }
}

/// Every block of a text, except those that are commented out.
pub(super) fn blocks(bytes: &[u8]) -> Vec<Block> {
    let text = config::text::decode_or_latin1(bytes);
    let pieces: Vec<&str> = text.split(BEGIN).collect();
    let blocks = pieces.windows(2).enumerate().filter_map(|(index, pair)| {
        let line = pair[0].rsplit(['\n', '\r']).next().unwrap_or_default();
        if line.trim_start().starts_with('#') {
            return None;
        }
        let (label, rest) = pair[1].split_once(DASHES)?;
        Some(Block {
            label: label.split_whitespace().collect::<Vec<_>>().join(" "),
            number: index + 1,
            body: rest.split_once(END).map(|(body, _)| body.to_owned()),
        })
    });
    blocks.collect()
}

const BEGIN: &str = "-----BEGIN";
const END: &str = "-----END";
const DASHES: &str = "-----";
