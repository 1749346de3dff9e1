//! Topics and configs through librdkafka's admin client, with the same errors as Kafka.

use rdkafka::admin::{
    AlterConfig, ConfigSource, NewPartitions, NewTopic, ResourceSpecifier, TopicReplication,
};
use rdkafka::consumer::Consumer;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use crate::support::broker::Broker;
use crate::support::client::{
    LIMIT, Record, admin, block_on, consumer, create_topic, options, produce,
};
use crate::support::{eventually, unique};

/// Tries to create this topic, and returns the error code.
fn rejection(broker: &Broker, topic: &NewTopic<'_>) -> RDKafkaErrorCode {
    let results = block_on(admin(broker.address()).create_topics([topic], &options()));
    let mut results = results.expect("a response");
    results.remove(0).expect_err("a rejection").1
}

#[test]
fn topics_that_cannot_be_are_rejected() {
    let broker = Broker::start();
    let name = unique("refused");
    let topic =
        |partitions, replicas| NewTopic::new(&name, partitions, TopicReplication::Fixed(replicas));
    assert_eq!(rejection(&broker, &topic(0, 1)), RDKafkaErrorCode::InvalidPartitions);
    assert_eq!(rejection(&broker, &topic(1, 3)), RDKafkaErrorCode::InvalidReplicationFactor);
    let unknown = topic(1, 1).set("no.such.key", "1");
    assert_eq!(rejection(&broker, &unknown), RDKafkaErrorCode::InvalidConfig);
    let wrong = topic(1, 1).set("retention.ms", "soon");
    assert_eq!(rejection(&broker, &wrong), RDKafkaErrorCode::InvalidConfig);
    let named = NewTopic::new("not/a/name", 1, TopicReplication::Fixed(1));
    assert_eq!(rejection(&broker, &named), RDKafkaErrorCode::InvalidTopic);
    let elsewhere = NewTopic::new(&name, 1, TopicReplication::Variable(&[&[4711]]));
    let code = RDKafkaErrorCode::InvalidReplicaAssignment;
    assert_eq!(rejection(&broker, &elsewhere), code);

    create_topic(broker.address(), &name, 1, &[]);
    assert_eq!(rejection(&broker, &topic(1, 1)), RDKafkaErrorCode::TopicAlreadyExists);
}

#[test]
fn a_dry_run_creates_nothing() {
    let broker = Broker::start();
    let name = unique("dry");
    let topic = NewTopic::new(&name, 1, TopicReplication::Fixed(1));
    let dry = options().validate_only(true);
    let results = block_on(admin(broker.address()).create_topics([&topic], &dry));
    assert_eq!(results.expect("a response"), [Ok(name.clone())]);
    // The topic can still be created, so the request above did not create it.
    create_topic(broker.address(), &name, 1, &[]);
}

#[test]
fn a_topic_grows_and_does_not_shrink() {
    let broker = Broker::start();
    let name = unique("growing");
    create_topic(broker.address(), &name, 1, &[]);
    let admin = admin(broker.address());
    let resize = |to| {
        let request = NewPartitions::new(&name, to);
        let results = block_on(admin.create_partitions([&request], &options()));
        results.expect("a response").remove(0)
    };
    assert_eq!(resize(4), Ok(name.clone()));
    assert_eq!(resize(2), Err((name.clone(), RDKafkaErrorCode::InvalidPartitions)));
    // A client may use the new partition as soon as it gets the response.
    produce(broker.address(), &[], &name, &[Record::of("x").to(3)]);
}

#[test]
fn a_deleted_topic_is_gone_and_its_name_is_free() {
    let broker = Broker::start();
    let name = unique("deleted");
    create_topic(broker.address(), &name, 2, &[]);
    produce(broker.address(), &[], &name, &[Record::of("old").to(1)]);
    let admin = admin(broker.address());
    let delete = || {
        let results = block_on(admin.delete_topics(&[&name], &options()));
        results.expect("a response").remove(0)
    };
    assert_eq!(delete(), Ok(name.clone()));
    let unknown = RDKafkaErrorCode::UnknownTopicOrPartition;
    eventually("it is gone", LIMIT, || (delete() == Err((name.clone(), unknown))).then_some(()));
    create_topic(broker.address(), &name, 2, &[]);
    let watcher = consumer(broker.address(), &[]);
    assert_eq!(watcher.fetch_watermarks(&name, 1, LIMIT).expect("a response"), (0, 0));
}

#[test]
fn configs_are_described_and_altered() {
    let broker = Broker::start();
    let name = unique("configured");
    create_topic(broker.address(), &name, 1, &[("retention.ms", "3600000")]);
    let admin = admin(broker.address());
    let topic = ResourceSpecifier::Topic(&name);
    // Poll, because Kafka responds before all its threads have seen a change.
    let assert_value = |key: &str, value: &str, source: ConfigSource| {
        eventually(&format!("{key} is {value} by {source:?}"), LIMIT, || {
            let described = block_on(admin.describe_configs([&topic], &options()));
            let resource = described.expect("a response").remove(0).expect("a topic");
            let entry = resource.get(key)?;
            (entry.value.as_deref() == Some(value) && entry.source == source).then_some(())
        });
    };
    assert_value("retention.ms", "3600000", ConfigSource::DynamicTopic);
    assert_value("segment.bytes", "1073741824", ConfigSource::Default);
    assert_value("cleanup.policy", "delete", ConfigSource::Default);

    let alter = |key: &str, value: &str| {
        let request = AlterConfig::new(ResourceSpecifier::Topic(&name)).set(key, value);
        let results = block_on(admin.alter_configs([&request], &options()));
        assert_eq!(results.expect("a response").len(), 1);
    };
    alter("max.message.bytes", "5000");
    assert_value("max.message.bytes", "5000", ConfigSource::DynamicTopic);
    // AlterConfigs replaces the whole set: keys that it omits return to their defaults.
    assert_value("retention.ms", "604800000", ConfigSource::Default);
    // The Rust binding drops the error code, so check that the value did not change.
    alter("max.message.bytes", "-5");
    assert_value("max.message.bytes", "5000", ConfigSource::DynamicTopic);
}

#[test]
fn records_are_deleted_up_to_an_offset() {
    let broker = Broker::start();
    let name = unique("trimmed");
    create_topic(broker.address(), &name, 1, &[]);
    let records = vec![Record::of("x").to(0); 20];
    produce(broker.address(), &[], &name, &records);
    let admin = admin(broker.address());
    let delete = |before| {
        let mut list = TopicPartitionList::new();
        list.add_partition_offset(&name, 0, before).expect("an offset");
        let result = block_on(admin.delete_records(&list, &options())).expect("a response");
        let element = &result.elements()[0];
        element.error().map(|()| element.offset())
    };
    assert_eq!(delete(Offset::Offset(7)), Ok(Offset::Offset(7)));
    let watcher = consumer(broker.address(), &[]);
    let ends = || watcher.fetch_watermarks(&name, 0, LIMIT).expect("a response");
    assert_eq!(ends(), (7, 20));
    let beyond = delete(Offset::Offset(21)).expect_err("beyond the end");
    assert_eq!(beyond.rdkafka_error_code(), Some(RDKafkaErrorCode::OffsetOutOfRange));
    assert_eq!(delete(Offset::End), Ok(Offset::Offset(20)));
    assert_eq!(ends(), (20, 20));
}

/// librdkafka's own tests set these two keys.
#[test]
fn keys_for_kerberos_and_for_tiny_segments_are_accepted() {
    let broker = Broker::own(&[]);
    let admin = admin(broker.address());
    let key = "sasl.kerberos.min.time.before.relogin";
    let request = AlterConfig::new(ResourceSpecifier::Broker(1)).set(key, "58000");
    block_on(admin.alter_configs([&request], &options())).expect("a response");
    let value = eventually("the key is described", LIMIT, || {
        let described =
            block_on(admin.describe_configs([&ResourceSpecifier::Broker(1)], &options()));
        described.expect("a response").remove(0).expect("a broker").get(key)?.value.clone()
    });
    assert_eq!(value, "58000");

    create_topic(broker.address(), "tiny", 1, &[("internal.segment.bytes", "1000")]);
    let records = vec![Record::of([b'x'; 600]).to(0); 3];
    produce(broker.address(), &[("batch.num.messages", "1")], "tiny", &records);
    for offset in 0..3 {
        let segment = broker.data().join(format!("tiny-0/{offset:020}.log"));
        eventually("each batch has its own segment", LIMIT, || segment.exists().then_some(()));
    }
}
