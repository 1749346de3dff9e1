//! The subscriptions and assignments of [`wire::subscription`], with flat lists of partitions.

use anyhow::{Context, Result};
use wire::subscription::{
    PartitionsByTopic, Subscription as Encoded, read_partitions, write_assignment,
};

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

/// Encodes a subscription in version 3, as Kafka 4.3 does.
pub(crate) fn encode_subscription(subscription: &Subscription) -> Result<Vec<u8>> {
    let (topics, owned) = (subscription.topics.clone(), grouped(&subscription.owned));
    Ok(Encoded { topics, owned, generation: Some(subscription.generation), rack: None }.write(3)?)
}

/// Decodes a subscription of any version.
pub(crate) fn decode_subscription(bytes: &[u8]) -> Result<Subscription> {
    let Encoded { topics, owned, generation, .. } =
        Encoded::read(bytes).context("failed to decode a subscription")?;
    Ok(Subscription { topics, owned: flat(&owned), generation: generation.unwrap_or(-1) })
}

/// Encodes a member's assignment in version 0, which has all that is needed.
pub(crate) fn encode_assignment(partitions: &[TopicPartition]) -> Vec<u8> {
    write_assignment(&[], &grouped(partitions))
}

/// Decodes a member's assignment. Empty bytes mean that the leader assigned it nothing.
pub(crate) fn decode_assignment(bytes: &[u8]) -> Result<Vec<TopicPartition>> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let mut partitions = flat(&read_partitions(bytes).context("failed to decode an assignment")?);
    partitions.sort();
    Ok(partitions)
}

fn grouped(partitions: &[TopicPartition]) -> PartitionsByTopic {
    let topics = by_topic(partitions.iter().map(|at| (at, ()))).into_iter();
    topics.map(|(topic, ids)| (topic.to_owned(), ids.iter().map(|it| it.0).collect())).collect()
}

fn flat(topics: &PartitionsByTopic) -> Vec<TopicPartition> {
    let pairs = topics.iter().flat_map(|(topic, ids)| ids.iter().map(move |id| (topic, *id)));
    pairs.map(|(topic, id)| TopicPartition::new(topic.as_str(), id)).collect()
}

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
        let bytes = encode_subscription(&subscription).expect("short names");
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
    fn damage_is_reported() {
        assert!(decode_assignment(b"").expect("nothing").is_empty());
        for bytes in [&b"\0"[..], b"\0\0\x7f\xff\xff\xff", b"\0\0\0\0\0\x01\xff\xff"] {
            assert!(decode_assignment(bytes).is_err() && decode_subscription(bytes).is_err());
        }
    }
}
