//! The records of `__transaction_state`: the state that a transaction coordinator persists for each
//! transactional id.
//!
//! A key is its type, 0 as i16, and the transactional id. A value is its version as i16 and the
//! fields below; a null value is a tombstone that deletes the id. Each record replaces the one
//! before it.

use crate::cursor::Cursor;
use crate::error::{DecodeError, EncodeError};
use crate::schema::{self, Message, wire};
use crate::writer::Writer;

/// A record of `__transaction_state`.
#[derive(Clone, Debug, PartialEq)]
pub struct TransactionRecord {
    /// The transactional id.
    pub id: String,
    /// The transaction's state; `None` is a tombstone.
    pub value: Option<TransactionLogValue>,
}

/// Why a record of `__transaction_state` cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransactionRecordError {
    /// A type written by a newer release. Kafka skips these.
    #[error("unknown transaction record type {0}")]
    UnknownType(i16),
    /// The bytes do not match their record type.
    #[error("{name}: {error}")]
    Invalid {
        /// Kafka's name of the key or value.
        name: &'static str,
        /// What is wrong with the bytes.
        error: DecodeError,
    },
}

impl TransactionRecord {
    /// Reads a record's key and value.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, TransactionRecordError> {
        let mut cur = Cursor::new(key);
        let key_type = cur.i16().map_err(invalid::<TransactionLogKey>)?;
        if key_type != TransactionLogKey::KEY {
            return Err(TransactionRecordError::UnknownType(key_type));
        }
        let key: TransactionLogKey =
            schema::decode(&mut cur, 0).map_err(invalid::<TransactionLogKey>)?;
        let value = value.map(decode_value).transpose()?;
        Ok(Self { id: key.transactional_id, value })
    }

    /// The record's key.
    pub fn key(&self) -> Result<Vec<u8>, EncodeError> {
        let mut w = Writer::new();
        w.i16(TransactionLogKey::KEY);
        schema::encode(&TransactionLogKey { transactional_id: self.id.clone() }, &mut w, 0)?;
        Ok(w.into_bytes())
    }

    /// The record's value in the given version. Kafka writes 0 while the feature
    /// `transaction.version` is 0, and 1 otherwise.
    pub fn value(&self, version: i16) -> Result<Option<Vec<u8>>, EncodeError> {
        let Some(value) = &self.value else { return Ok(None) };
        let mut w = Writer::new();
        w.i16(version);
        schema::encode(value, &mut w, version)?;
        Ok(Some(w.into_bytes()))
    }
}

fn decode_value(bytes: &[u8]) -> Result<TransactionLogValue, TransactionRecordError> {
    let mut cur = Cursor::new(bytes);
    let version = cur.i16().map_err(invalid::<TransactionLogValue>)?;
    schema::decode(&mut cur, version).map_err(invalid::<TransactionLogValue>)
}

fn invalid<M: for<'a> Message<'a>>(error: DecodeError) -> TransactionRecordError {
    TransactionRecordError::Invalid { name: M::NAME, error }
}

wire! {
    /// The key of a transactional id's state.
    record TransactionLogKey 0, 0..=0, flexible never {
        transactional_id: String,
    }

    /// A producer and its newest transaction.
    record TransactionLogValue 0, 0..=1, flexible 1 {
        producer_id: i64,
        /// The producer id before this record; −1 if unknown.
        previous_producer_id: i64 [1.., tag 0, ignorable] = -1,
        /// The id that the producer gets when its transaction has ended; −1 if it keeps its own.
        next_producer_id: i64 [1.., tag 1, ignorable] = -1,
        producer_epoch: i16,
        transaction_timeout_ms: i32,
        /// 0 Empty, 1 Ongoing, 2 PrepareCommit, 3 PrepareAbort, 4 CompleteCommit, 5 CompleteAbort.
        transaction_status: i8,
        /// The partitions whose transaction marker is not written yet; null in state Empty.
        transaction_partitions: Option<Vec<TransactionPartitions>>,
        /// When the state last changed, Unix ms.
        transaction_last_update_timestamp_ms: i64,
        /// When the transaction started, Unix ms; −1 without a transaction.
        transaction_start_timestamp_ms: i64,
        /// `transaction.version` of the client that made the latest change.
        client_transaction_version: i16 [1.., tag 2, ignorable],
        /// For two-phase commit (KIP-939); Kafka 4.3 never writes it.
        next_producer_epoch: i16 [1.., tag 3, ignorable] = -1,
    }

    /// Partitions of one topic.
    struct TransactionPartitions {
        topic: String,
        partition_ids: Vec<i32>,
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        let digits = hex.as_bytes().chunks(2).map(|pair| std::str::from_utf8(pair).expect("ASCII"));
        digits.map(|pair| u8::from_str_radix(pair, 16).expect("hexadecimal")).collect()
    }

    /// Written by Kafka 4.3.1 for a producer that had exhausted its epochs.
    const PREPARED: &str = "000100000000000dbbd67fff0000ea6002020274020000000200000001a2a6467e1e00\
        0001a2a6467e1a03000800000000000dbbd6010800000000000004e402020002";

    #[test]
    fn kafkas_bytes_come_back() {
        let (key, value) = (b"\0\0\0\x03e54", bytes(PREPARED));
        let record = TransactionRecord::decode(key, Some(&value)).expect("Kafka's own");
        let state = record.value.as_ref().expect("no tombstone");
        assert_eq!(
            (&*record.id, state.producer_id, state.next_producer_id),
            ("e54", 900_054, 1252)
        );
        assert_eq!((state.producer_epoch, state.client_transaction_version), (i16::MAX, 2));
        assert_eq!(record.key().expect("fits"), key);
        assert_eq!(record.value(1).expect("fits"), Some(value));
    }

    #[test]
    fn version_0_leaves_out_what_it_cannot_say() {
        let new = TransactionRecord::decode(b"\0\0\0\x03e54", Some(&bytes(PREPARED)));
        let new = new.expect("Kafka's own");
        let old = new.value(0).expect("fits").expect("no tombstone");
        let old = TransactionRecord::decode(b"\0\0\0\x03e54", Some(&old)).expect("our own");
        let (new, old) = (new.value.expect("as above"), old.value.expect("as above"));
        assert_eq!(old.next_producer_id, -1);
        assert_eq!(old.transaction_partitions, new.transaction_partitions);
    }

    #[test]
    fn unknown_types_are_distinguished_from_damage() {
        let unknown = TransactionRecord::decode(b"\0\x01\0\0", None);
        assert_eq!(unknown, Err(TransactionRecordError::UnknownType(1)));
        let tombstone = TransactionRecord::decode(b"\0\0\0\x01a", None).expect("a tombstone");
        assert_eq!((&*tombstone.id, tombstone.value), ("a", None));
        for damaged in [&b"\0"[..], &b"\0\0\0\x05a"[..]] {
            let error = TransactionRecord::decode(damaged, None);
            assert_matches!(error, Err(TransactionRecordError::Invalid { .. }));
        }
    }
}
