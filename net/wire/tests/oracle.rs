//! Every API, in every version, agrees with the `kafka-protocol` crate, which is generated from
//! Kafka's own message definitions: on bytes in both directions, on field names, and on the
//! defaults of fields that a version lacks.
//!
//! That crate implements Kafka 4.4. `kafka_bytes.rs` checks the metadata records against Kafka's own codec.

// Tests fail by panicking, so their helper functions may unwrap too.
#![allow(clippy::unwrap_used)]

mod support;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey as OracleKey, RequestKind, ResponseKind};
use wire::api_key::ApiKey;
use wire::cursor::Cursor;
use wire::msg::{AnyRequest, AnyResponse};
use wire::schema::WireVersion;
use wire::writer::Writer;

/// Fields that only one side has; they are at their defaults in all shared versions. We lack InitProducerId
/// 6, which is unstable in Kafka 4.4, and the reference crate lacks Odradek's own tagged fields.
const ONE_SIDED: &[&str] = &[
    ",enable_2_pc:false,keep_prepared_txn:false",
    ",ongoing_txn_producer_id:-1,ongoing_txn_producer_epoch:-1",
    ",synced_offset:-1",
    ",takes_synced:false",
    ",to_log_end:false,is_repair:false",
    ",removed_below:-1,compacted_below:-1,last_removal:0,lacks_keys_since:-1",
    ",log_ends:None",
    ",with_damage:false",
    ",for_good:false",
    ",is_moved:false",
    ",has_damage_reports:false,damage_reports:[]",
    ",capabilities:[]",
    ",client_groups:[],is_audited:false",
    ",scrub:[],discard_damaged:[]",
    ",expected_cluster_id:None,expected_node_id:-1,called_host:None",
    ",node_id:-1,has_other_host:false",
    ",probed:None",
    ",highest_schema_id:0",
    ",unreached_by:None,is_unreachable:false",
    ",partition_max_bytes:0",
];

const SEEDS: u64 = 60;

/// All API versions to check, each with whether the reference crate has it.
fn cases() -> Vec<(ApiKey, WireVersion, bool)> {
    let mut cases = Vec::new();
    for api in AnyRequest::APIS {
        let theirs = OracleKey::try_from(api.key()).map(|key| key.valid_versions());
        for version in api.versions() {
            let at = WireVersion { version, flexible: api.is_flexible(version) };
            let known = theirs.as_ref().is_ok_and(|it| it.min <= version && version <= it.max);
            cases.push((*api, at, known));
        }
    }
    cases
}

#[test]
fn the_oracle_judges_all_of_kafkas_apis() {
    for (api, at, judged) in cases() {
        assert_eq!(judged, api.key() < ApiKey::DescribeFacts.key(), "{api} v{}", at.version);
    }
}

/// A macro, because our messages and the reference crate's have the same shape but no common trait.
macro_rules! agree {
    ($what:literal, $ours:ident, $theirs:ident) => {
        for (api, at, judged) in cases() {
            let shape = $ours::shape(api);
            for seed in 0..SEEDS {
                let bytes = support::message(&shape, at, seed);
                let context = format!("{api} {} v{} seed {seed}", $what, at.version);
                let mut cur = Cursor::new(&bytes);
                let ours = $ours::decode(&mut cur, api, at.version).expect(&context);
                assert_eq!(cur.finish(), Ok(()), "{context}");
                let mut w = Writer::new();
                ours.encode(&mut w, at.version).expect(&context);
                assert_eq!(w.into_bytes(), bytes, "ours reproduces {context}");
                if !judged {
                    continue;
                }
                let key = OracleKey::try_from(api.key()).unwrap();
                let mut rest = Bytes::copy_from_slice(&bytes);
                let theirs = $theirs::decode(key, &mut rest, at.version).expect(&context);
                assert!(rest.is_empty(), "{context}");
                let mut again = BytesMut::new();
                theirs.encode(&mut again, at.version).expect(&context);
                assert_eq!(again, bytes, "theirs reproduces {context}");
                assert_eq!(fields(&ours), fields(&theirs), "{context}");
            }
        }
    };
}

#[test]
fn requests_agree() {
    agree!("request", AnyRequest, RequestKind);
}

#[test]
fn responses_agree() {
    agree!("response", AnyResponse, ResponseKind);
}

/// Normalizes the `Debug` output of either crate to field names and values, in order. Names of
/// structs and newtypes and `unknown_tagged_fields` are removed; bytes and ids become lists.
fn fields(message: &impl std::fmt::Debug) -> String {
    let text = format!("{message:?}").replace(", unknown_tagged_fields: {}", "");
    let text = text.replace("unknown_tagged_fields: {}", "");
    // Names that differ: `match` is a Rust keyword, the reference crate splits `kraft` into two words, and Kafka 4.4
    // has a longer name for TxnOffsetCommit's generation.
    let text = text.replace(" generation_id_or_member_epoch: ", " generation_id: ");
    let text = text.replace(" match_: ", " _match: ");
    let text = text.replace(" kraft_version_feature: ", " k_raft_version_feature: ");
    let mut out = String::new();
    let mut rest = text.as_str();
    // For each open parenthesis, whether it was copied to the output.
    let mut parens = Vec::new();
    while let Some(first) = rest.chars().next() {
        let word = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        if let Some(id) = uuid(rest) {
            out.push_str(&id);
            rest = &rest[36..];
        } else if let Some(quoted) = rest.strip_prefix("b\"") {
            let end = string_end(quoted);
            out.push_str(&format!("{:?}", unescape(&quoted[..end])).replace(' ', ""));
            rest = &quoted[end + 1..];
        } else if first == '"' {
            let end = string_end(&rest[1..]) + 2;
            out.push_str(&rest[..end]);
            rest = &rest[end..];
        } else if word > 0 {
            let (name, after) = rest.split_at(word);
            if let Some(after) = after.strip_prefix('(') {
                let keep = name == "Some";
                parens.push(keep);
                out.push_str(if keep { "Some(" } else { "" });
                rest = after;
            } else if let Some(after) = after.strip_prefix(" {") {
                out.push('{');
                rest = after;
            } else {
                out.push_str(name);
                rest = after;
            }
        } else {
            let skip = first == ')' && !parens.pop().expect("parentheses are balanced");
            if !skip && first != ' ' {
                out.push(first);
            }
            rest = &rest[first.len_utf8()..];
        }
    }
    // The array of int8 that we read as bytes.
    let out = rewrite(&out, "acknowledge_types:[", "]", |numbers| {
        let bytes = numbers.split_terminator(',').map(|it| it.parse::<i16>().unwrap() as u8);
        format!("acknowledge_types:{:?}", bytes.collect::<Vec<_>>())
    });
    // The reference crate lets ShareFetch's records be null. A null still differs from an empty list.
    let out = rewrite(&out, ",records:Some([", "])", |bytes| format!(",records:[{bytes}]"));
    ONE_SIDED.iter().fold(out, |out, field| out.replace(field, ""))
}

/// Replaces each text from `start` to `end` with what `new` makes of the text between them.
fn rewrite(text: &str, start: &str, end: &str, new: impl Fn(&str) -> String) -> String {
    let mut parts = text.split(start);
    let first = parts.next().unwrap().to_owned();
    parts
        .map(|part| part.split_once(end).unwrap())
        .fold(first, |out, (old, rest)| out + &new(old) + rest)
}

/// Converts a UUID as the reference crate prints it into a list of its bytes.
fn uuid(text: &str) -> Option<String> {
    let text = text.get(..36)?;
    let dashes = [8, 13, 18, 23];
    let shaped = text.char_indices().all(|(i, c)| {
        if dashes.contains(&i) { c == '-' } else { c.is_ascii_digit() || ('a'..='f').contains(&c) }
    });
    let hex = text.replace('-', "");
    shaped.then(|| {
        let bytes: Vec<u8> =
            (0..16).map(|i| u8::from_str_radix(&hex[2 * i..2 * i + 2], 16).unwrap()).collect();
        format!("{bytes:?}").replace(' ', "")
    })
}

fn string_end(text: &str) -> usize {
    let mut escaped = false;
    for (at, c) in text.char_indices() {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '"' => return at,
            _ => {}
        }
    }
    panic!("unterminated string in {text}");
}

fn unescape(text: &str) -> Vec<u8> {
    let mut out = Vec::new();
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        if byte != b'\\' {
            out.push(byte);
            continue;
        }
        out.push(match bytes.next().unwrap() {
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'0' => 0,
            b'x' => {
                let hex = [bytes.next().unwrap(), bytes.next().unwrap()];
                u8::from_str_radix(std::str::from_utf8(&hex).unwrap(), 16).unwrap()
            }
            other => other,
        });
    }
    out
}
