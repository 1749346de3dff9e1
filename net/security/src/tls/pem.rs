//! Finds PEM blocks anywhere in a text: after a byte order mark, indented, or joined into one line
//! as in a properties file. A line-based reader would silently skip some of them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::StoreError;

/// One PEM block, from `-----BEGIN LABEL-----` to `-----END`.
pub(super) struct Block {
    /// The label, with single spaces between its words.
    pub(super) label: String,
    /// The block's position in the text, counted from 1.
    number: usize,
    /// The Base64 text; `None` if the block has no END line.
    body: Option<String>,
}

impl Block {
    /// Decodes the block's Base64 body.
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
