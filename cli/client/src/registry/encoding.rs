//! Sends lines of JSON as records with schemas.

use std::io::BufRead;

use anyhow::{Context, Result, bail};
use registry_formats::framing::header_name;
use registry_formats::json::Json;

use super::encoder::Encoder;
use crate::lines::{Content, Pace, send_parsed, split, unless_null, why_not_json};
use crate::producer::Producer;

/// How lines become records. A part without an encoder is sent as it is.
#[derive(Debug, Default)]
pub struct Encoding<'a> {
    pub key: Option<Encoder>,
    pub value: Option<Encoder>,
    /// Whether a line is an object with key, value and headers, as `consume --decode --json` prints it.
    pub has_envelope: bool,
    /// What stands between key and value, and what stands for null.
    pub separator: Option<&'a [u8]>,
    pub null: Option<&'a [u8]>,
}

impl Encoding<'_> {
    pub fn send(
        &self,
        input: Box<dyn BufRead + Send>,
        producer: &mut Producer,
        pace: Pace<'_>,
    ) -> Result<()> {
        send_parsed(input, producer, pace, &|line| self.content(line))
    }

    fn content(&self, line: &[u8]) -> Result<Content> {
        if self.has_envelope {
            return self.content_of_envelope(line);
        }
        let (key, value) = self.split(line);
        let part = |encoder: &Option<Encoder>, text: Option<&[u8]>| match (
            encoder,
            unless_null(text, self.null),
        ) {
            (Some(encoder), Some(text)) => encode(encoder, text).map(Some),
            (_, text) => Ok(text.map(<[u8]>::to_vec)),
        };
        let key = part(&self.key, key).context("key")?;
        Ok(Content {
            key,
            value: part(&self.value, Some(value)).context("value")?,
            headers: Vec::new(),
        })
    }

    /// A separator such as `:` also occurs in a key's JSON, where it does not count.
    fn split<'l>(&self, line: &'l [u8]) -> (Option<&'l [u8]>, &'l [u8]) {
        let json_len = if self.key.is_some() { enclosed_len(line) } else { 0 };
        match split(&line[json_len..], self.separator) {
            (Some(rest), value) => (Some(&line[..json_len + rest.len()]), value),
            (None, _) => (None, line),
        }
    }

    fn content_of_envelope(&self, line: &[u8]) -> Result<Content> {
        let mut envelope = parse(line)?;
        let key = take_part(&mut envelope, "key", self.key.as_ref()).context("key")?;
        let value = take_part(&mut envelope, "value", self.value.as_ref()).context("value")?;
        let mut content = Content::from_json(envelope.to_string().as_bytes())?;
        for (is_key, encoded, part) in
            [(true, key, &mut content.key), (false, value, &mut content.value)]
        {
            if encoded.is_some() {
                *part = encoded;
                // A copied record's header would win over the new prefix.
                content
                    .headers
                    .retain(|(name, _)| name.as_slice() != header_name(is_key).as_bytes());
            }
        }
        Ok(content)
    }
}

/// Encodes a member of the envelope, and leaves null in its place.
fn take_part(
    envelope: &mut Json,
    name: &str,
    encoder: Option<&Encoder>,
) -> Result<Option<Vec<u8>>> {
    let has = |suffix: &str| envelope.get(&format!("{name}_{suffix}")).is_some();
    let (was_decoded, has_failed) = (has("schema_id"), has("error"));
    let Json::Object(members) = envelope else { return Ok(None) };
    if encoder.is_some() {
        members.retain(|(key, _)| key.strip_suffix("_schema_id") != Some(name));
    }
    let member = members.iter_mut().find(|(key, _)| key.trim().eq_ignore_ascii_case(name));
    match (encoder, member) {
        (Some(_), _) if has_failed => {
            bail!("it holds bytes that could not be decoded, as {name}_error says")
        }
        // Null is a tombstone, unless a schema has encoded it.
        (Some(encoder), Some((_, json))) if was_decoded || *json != Json::Null => {
            encoder.encode(&std::mem::take(json).to_string()).map(Some)
        }
        _ => Ok(None),
    }
}

fn encode(encoder: &Encoder, text: &[u8]) -> Result<Vec<u8>> {
    encoder.encode(utf8(text)?).map_err(|error| parse(text).err().unwrap_or(error))
}

fn parse(text: &[u8]) -> Result<Json> {
    Json::parse(utf8(text)?).with_context(|| match text {
        [first, ..] if first.is_ascii_alphanumeric() => {
            "it is not JSON, in which a string needs quotes"
        }
        _ => why_not_json(text),
    })
}

fn utf8(text: &[u8]) -> Result<&str> {
    std::str::from_utf8(text).ok().with_context(|| why_not_json(text))
}

/// The length of the JSON string, array or object with which a line begins; otherwise 0.
fn enclosed_len(line: &[u8]) -> usize {
    let (mut depth, mut is_quoted, mut is_escaped) = (0_usize, false, false);
    for (at, byte) in line.iter().enumerate() {
        match *byte {
            _ if is_escaped => is_escaped = false,
            b'"' => is_quoted = !is_quoted,
            byte if is_quoted => is_escaped = byte == b'\\',
            b'{' | b'[' => depth += 1,
            b' ' => continue,
            _ if depth == 0 => break,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
        if depth == 0 && !is_quoted {
            return at + 1;
        }
    }
    0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::testing::{Server, avro};

    fn encoding(has_envelope: bool) -> Encoding<'static> {
        let server = Server::default();
        server.add("k", "\"string\"", &[]);
        server.add("v", &avro("V", "long"), &[]);
        let [key, value] =
            ["k", "v"].map(|it| Some(Encoder::new(&mut server.client(), it, None, None).unwrap()));
        Encoding { key, value, has_envelope, separator: Some(b":"), null: Some(b"-") }
    }

    #[test]
    fn keys_and_values_are_encoded_in_both_forms() {
        let key = Some(b"\0\0\0\0\x01\x04\":".to_vec());
        let expected = Content { key, value: Some(vec![0, 0, 0, 0, 2, 14]), headers: Vec::new() };
        assert_eq!(encoding(false).content(br#""\":":{"amount":7}"#).unwrap(), expected);
        let line = br#"{"Key":"\":","value":{"amount":7},"headers":[{"key":"__value_schema_id"}]}"#;
        assert_eq!(encoding(true).content(line).unwrap(), expected);
        let tombstone = Content { value: None, ..expected };
        assert_eq!(encoding(false).content(br#""\":":-"#).unwrap(), tombstone);
        assert_eq!(encoding(true).content(br#"{"key":"\":","value":null}"#).unwrap(), tombstone);
        assert_eq!(encoding(false).content(br#"{"amount":7}"#).unwrap().key, None);
    }

    #[test]
    fn a_decoded_line_is_sent_only_encoded() {
        let line = br#"{"key":"a","key_schema_id":1,"value":null}"#;
        assert_eq!(encoding(true).content(line).unwrap().key.unwrap(), b"\0\0\0\0\x01\x02a");
        assert!(Content::from_json(line).is_err());
        assert!(Content::from_json(br#"{"value":null,"value_schema_id":1}"#).is_err());
    }

    #[test]
    fn an_invalid_line_is_explained() {
        for (has_envelope, line, why) in [
            (false, r#"k:{"amount":"x"}"#, "amount"),
            (false, "{\0}\0", "not UTF-8"),
            (false, "anna", "needs quotes"),
            (false, "{", "one object on each line"),
            (true, r#"{"amount":7}"#, "the member value"),
            (true, r#"{"key":"a","key_schema_id":1,"value":null}"#, "--encode-key"),
            (true, r#"{"value":"a","value_error":"b"}"#, "value_error"),
        ] {
            let encoding = Encoding { key: None, ..encoding(has_envelope) };
            let error = format!("{:#}", encoding.content(line.as_bytes()).expect_err(line));
            assert!(error.contains(why), "{line}: {error}");
        }
    }
}
