//! Values that look like an application's events, so that they compress as real records do.

use std::fmt::Write as _;

use super::template::Noise;

/// At least `bytes` of JSON objects, whose fields repeat while their ids and numbers do not.
pub(super) fn json(bytes: usize, noise: &mut Noise) -> Vec<u8> {
    let (mut text, mut time_ms) = (String::new(), 1_800_000_000_000_u64);
    while text.len() < bytes {
        let mut pick = |words: &[&'static str]| words[(noise.next() >> 32) as usize % words.len()];
        let (kind, country, agent) = (pick(KINDS), pick(COUNTRIES), pick(AGENTS));
        let (id, session) = (noise.next(), noise.next() >> 32);
        let mut below = |limit: u64| (noise.next() >> 32) % limit;
        time_ms += below(20);
        let _ = write!(
            text,
            r#"{{"event_id":"{id:016x}","type":"{kind}","timestamp":{time_ms},"user":{{"id":{},"session":"{session:08x}","country":"{country}"}},"item":{{"sku":"SKU-{:05}","quantity":{},"price_cents":{},"currency":"EUR"}},"user_agent":"{agent}"}}"#,
            below(1_000_000),
            below(20_000),
            1 + below(4),
            below(50_000),
        );
    }
    text.into_bytes()
}

const KINDS: &[&str] = &["page_viewed", "item_added", "item_removed", "order_placed", "order_paid"];
const COUNTRIES: &[&str] = &["DE", "FR", "US", "GB", "BR", "IN", "JP", "PL"];
const AGENTS: &[&str] = &[
    "Mozilla/5.0 (Windows NT 10.0; Win64; x64) Chrome/140.0 Safari/537.36",
    "Mozilla/5.0 (iPhone; CPU iPhone OS 18_5 like Mac OS X) Mobile/15E148",
    "shop-android/7.12.3 (Pixel 9; Android 16)",
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{Codec, compress};

    #[test]
    fn events_compress_as_real_ones_do() {
        let text = json(64 << 10, &mut Noise(7));
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let ratio = text.len() / compress(codec, &text).expect("compressed").len();
            assert!((2..10).contains(&ratio), "{codec:?}: {ratio}");
        }
    }
}
