//! The consumer protocol's subscriptions and assignments, which members of a classic group
//! exchange.
//!
//! Both begin with a version (i16), and newer versions only add to the end. Subscriptions are written
//! in version 3, as by Kafka 4.3; assignments in version 0, which has all that is needed.

use anyhow::{Context, Result};
use cold::Sort as _;
use wire::cursor::Cursor;
use wire::writer::Writer;

use crate::partitions::{TopicPartition, by_topic};

/// The metadata that a member sends in JoinGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Subscription {
    /// The subscribed topics.
    pub(crate) topics: Vec<String>,
    /// The partitions that the member keeps reading during the rebalance.
    pub(crate) owned: Vec<TopicPartition>,
    /// The generation in which `owned` was assigned; −1 if unknown.
    pub(crate) generation: i32,
}

/// Encodes a subscription in version 3.
pub(crate) fn encode_subscription(subscription: &Subscription) -> Vec<u8> {
    let mut w = Writer::new();
    w.i16(3);
    w.i32(subscription.topics.len() as i32);
    for topic in &subscription.topics {
        string(&mut w, topic);
    }
    w.i32(NULL.into());
    encode_partitions(&mut w, &subscription.owned);
    w.i32(subscription.generation);
    // No rack id.
    w.i16(NULL);
    w.into_bytes()
}

/// Decodes a subscription of any version.
pub(crate) fn decode_subscription(bytes: &[u8]) -> Result<Subscription> {
    let mut cur = Cursor::new(bytes);
    let mut read = || -> Result<Subscription> {
        let version = cur.i16()?;
        let count = cur.i32()?;
        let topics = (0..count).map(|_| text(&mut cur)).collect::<Result<_>>()?;
        let user_data = match usize::try_from(cur.i32()?) {
            Ok(len) => cur.take(len)?,
            Err(_) => &[],
        };
        let owned = if version >= 1 { decode_partitions(&mut cur)? } else { Vec::new() };
        let generation = match <[u8; 4]>::try_from(user_data) {
            _ if version >= 2 => cur.i32()?,
            // Before version 2, Kafka's `cooperative-sticky` put the generation in the user data.
            Ok(generation) => i32::from_be_bytes(generation),
            Err(_) => -1,
        };
        Ok(Subscription { topics, owned, generation })
    };
    read().context("failed to decode a subscription")
}

/// Encodes a member's assignment in version 0.
pub(crate) fn encode_assignment(partitions: &[TopicPartition]) -> Vec<u8> {
    let mut w = Writer::new();
    w.i16(0);
    encode_partitions(&mut w, partitions);
    w.i32(NULL.into());
    w.into_bytes()
}

/// Decodes a member's assignment. Empty bytes mean that the leader assigned it nothing.
pub(crate) fn decode_assignment(bytes: &[u8]) -> Result<Vec<TopicPartition>> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let mut cur = Cursor::new(bytes);
    let mut read = || -> Result<Vec<TopicPartition>> {
        cur.i16()?;
        decode_partitions(&mut cur)
    };
    let mut partitions = read().context("failed to decode an assignment")?;
    partitions.cold_sort();
    Ok(partitions)
}

fn encode_partitions(w: &mut Writer, partitions: &[TopicPartition]) {
    let topics = by_topic(partitions.iter().map(|at| (at, ())));
    w.i32(topics.len() as i32);
    for (topic, partitions) in topics {
        string(w, topic);
        w.i32(partitions.len() as i32);
        for (partition, ()) in partitions {
            w.i32(partition);
        }
    }
}

fn decode_partitions(cur: &mut Cursor<'_>) -> Result<Vec<TopicPartition>> {
    let mut partitions = Vec::new();
    for _ in 0..cur.i32()? {
        let topic = text(cur)?;
        for _ in 0..cur.i32()? {
            partitions.push(TopicPartition::new(&*topic, cur.i32()?));
        }
    }
    Ok(partitions)
}

fn string(w: &mut Writer, text: &str) {
    w.i16(text.len() as i16);
    w.bytes(text.as_bytes());
}

fn text(cur: &mut Cursor<'_>) -> Result<String> {
    let len = usize::try_from(cur.i16()?)?;
    Ok(String::from_utf8(cur.take(len)?.to_vec())?)
}

/// The length prefix of null bytes or a null string.
const NULL: i16 = -1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_come_back() {
        let mut subscription = Subscription {
            topics: vec!["a".to_owned(), "b".to_owned()],
            owned: vec![TopicPartition::new("a", 2)],
            generation: 7,
        };
        let bytes = encode_subscription(&subscription);
        let (version_0, rest) = bytes.split_at(16);
        assert_eq!(version_0, b"\0\x03\0\0\0\x02\0\x01a\0\x01b\xff\xff\xff\xff");
        assert_eq!(rest, b"\0\0\0\x01\0\x01a\0\0\0\x01\0\0\0\x02\0\0\0\x07\xff\xff");
        assert_eq!(decode_subscription(&bytes).expect("ours"), subscription);
        let old = decode_subscription(&[b"\0\0", &version_0[2..]].concat()).expect("version 0");
        (subscription.owned, subscription.generation) = (Vec::new(), -1);
        assert_eq!(old, subscription);
        let has =
            [TopicPartition::new("a", 0), TopicPartition::new("a", 2), TopicPartition::new("b", 1)];
        assert_eq!(decode_assignment(&encode_assignment(&has)).expect("ours"), has);
    }

    #[test]
    fn damage_is_told() {
        assert!(decode_assignment(b"").expect("nothing").is_empty());
        for bytes in [&b"\0"[..], b"\0\0\x7f\xff\xff\xff", b"\0\0\0\0\0\x01\xff\xff"] {
            assert!(decode_assignment(bytes).is_err() && decode_subscription(bytes).is_err());
        }
    }
}
