//! Turns keys and values into JSON, by the schemas that they name.

use std::time::{Duration, Instant};

use anyhow::Result;
use lean::SortedMap;
use registry_formats::framing::{FramedPayload, SchemaId, header_name};
use registry_formats::{Format, Schema};

use super::calls::{Registry, error_code};
use crate::format::RecordView;

/// A key or a value after decoding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DecodedPayload {
    /// The key or value is null, or names no schema.
    Plain,
    /// `json` is compact, and its numbers are exact.
    Json { id: SchemaId, format: Format, json: String },
    /// The schema is unknown or invalid, or the bytes do not match it.
    Failed { id: SchemaId, reason: String },
}

/// A decoder caches what one user may read, so users must not share one.
pub struct Decoder {
    registry: Registry,
    schemas: SortedMap<SchemaId, Schema>,
    /// The size of the texts of `schemas`.
    bytes: usize,
    /// Why an id is of no use, and since when. Binary keys can look like any number of ids, so these
    /// must not displace schemas.
    failures: SortedMap<SchemaId, (String, Instant)>,
}

impl Decoder {
    pub fn new(registry: Registry) -> Self {
        Self { registry, schemas: SortedMap::new(), bytes: 0, failures: SortedMap::new() }
    }

    pub fn registry(&mut self) -> &mut Registry {
        &mut self.registry
    }

    /// Decodes the key or the value. An error is never the record's fault: the registry is off, is
    /// unreachable, or denies the schema to this user.
    pub fn decode(&mut self, record: &RecordView<'_>, is_key: bool) -> Result<DecodedPayload> {
        let data = if is_key { record.key } else { record.value };
        let framed = data.and_then(|data| FramedPayload::new(data, id_header(record, is_key)));
        let Some(framed) = framed else { return Ok(DecodedPayload::Plain) };
        let id = framed.id;
        if let Some(reason) = self.load(id)? {
            return Ok(DecodedPayload::Failed { id, reason });
        }
        let schema = &self.schemas[&id];
        let format = schema.format();
        Ok(match framed.decode(schema) {
            Ok(json) => DecodedPayload::Json { id, format, json },
            Err(why) => DecodedPayload::Failed {
                id,
                reason: format!("it does not match schema {id}: {why}"),
            },
        })
    }

    /// Puts the schema into the cache, or returns why it is of no use.
    fn load(&mut self, id: SchemaId) -> Result<Option<String>> {
        if self.schemas.contains_key(&id) {
            return Ok(None);
        }
        if let Some((reason, _)) =
            self.failures.get(&id).filter(|it| it.1.elapsed() < FAILURE_AGE_MAX)
        {
            return Ok(Some(reason.clone()));
        }
        let error = match self.registry.definition(id).and_then(|it| self.registry.parse(&it)) {
            Ok((schema, bytes)) => {
                if self.schemas.len() >= ENTRIES_MAX || self.bytes + bytes > CACHE_BYTES_MAX {
                    self.schemas.clear();
                    self.bytes = 0;
                }
                self.schemas.insert(id, schema);
                self.bytes += bytes;
                return Ok(None);
            }
            Err(error) => error,
        };
        let reason = match (error_code(&error), id) {
            // Older registries have no route for GUIDs, or for negative ids.
            (Some(40403), _) | (Some(400 | 404), SchemaId::Guid(_) | SchemaId::Id(..=0)) => {
                format!("the registry has no schema {id}")
            }
            (code, _)
                if matches!(code, Some(40401 | 40402)) || error.is::<registry_formats::Error>() =>
            {
                format!("schema {id} cannot be used: {error:#}")
            }
            _ => return Err(error.context(format!("cannot fetch schema {id}"))),
        };
        if self.failures.len() >= ENTRIES_MAX {
            self.failures.clear();
        }
        self.failures.insert(id, (reason.clone(), Instant::now()));
        Ok(Some(reason))
    }
}

/// The value of the header that names the schema of the key or the value. The last one counts.
pub fn id_header<'a>(record: &'a RecordView<'_>, is_key: bool) -> Option<&'a [u8]> {
    record.headers.iter().rfind(|(name, _)| name == header_name(is_key))?.1.as_deref()
}

/// The default of Confluent's clients.
const ENTRIES_MAX: usize = 1000;
/// Parsed schemas are several times as large.
const CACHE_BYTES_MAX: usize = 8 << 20;
/// An unknown id may be imported at any time.
const FAILURE_AGE_MAX: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::registry::testing::{Server, avro, record};

    #[test]
    fn references_are_fetched_once_even_if_soft_deleted() {
        let server = Server::default();
        server.add("A", &avro("A", "long"), &[]);
        server.add("B", &avro("B", "A"), &["A"]);
        server.add("c/d %", &avro("C", "B"), &["B"]);
        for subject in ["c/d %", "B", "A"] {
            server.client().delete(subject, None, false).unwrap();
        }
        let (mut decoder, before) = (Decoder::new(server.client()), server.calls());
        let json = r#"{"amount":{"amount":{"amount":7}}}"#.to_owned();
        let expected = DecodedPayload::Json { id: SchemaId::Id(3), format: Format::Avro, json };
        assert_eq!(decoder.decode(&record(b"", &[0, 0, 0, 0, 3, 14]), false).unwrap(), expected);
        let headers = [("__key_schema_id".to_owned(), Some(vec![0, 0, 0, 0, 3]))];
        let in_header = RecordView { headers: &headers, ..record(&[14], &[0, 0, 0, 0, 3]) };
        assert_eq!(decoder.decode(&in_header, true).unwrap(), expected);
        assert_matches!(decoder.decode(&in_header, false), Ok(DecodedPayload::Failed { .. }));
        assert_eq!(server.calls() - before, 3);
    }

    #[test]
    fn unknown_ids_displace_no_schema_and_an_outage_is_not_cached() {
        let server = Server::default();
        server.add("s", "\"null\"", &[]);
        let mut decoder = Decoder::new(server.client());
        let mut decode = |id: u64| decoder.decode(&record(b"", &id.to_be_bytes()[3..]), false);
        server.fail(0..1);
        assert!(decode(1).is_err());
        for id in (1..=1200).chain([1200, 1]) {
            assert_eq!(matches!(decode(id).unwrap(), DecodedPayload::Json { .. }), id == 1);
        }
        assert_eq!(server.calls(), 1201);
        assert!(decoder.failures.len() <= ENTRIES_MAX);
    }
}
