//! Leaders that neither append schemas nor validate their ids.

use config::TopicConfig;
use engine::ids::BrokerId;
use replication::features::VALIDATES_SCHEMAS;
use replication::image::{ConfigResource, Image, Topic};
use replication::names::SCHEMAS;
use wire::msg::describe_facts::OlderLeader;

use super::{ResourceKind, Viewer};

pub(super) fn of(viewer: &Viewer<'_>) -> Vec<OlderLeader> {
    let sees = |topic: &str| viewer.sees(ResourceKind::Topic, topic);
    find(&viewer.cx.image(), viewer.cx.core.node.config.has_registry(), &sees)
}

fn find(image: &Image, has_registry: bool, sees: &dyn Fn(&str) -> bool) -> Vec<OlderLeader> {
    // The brokers that validate are also those that append schemas. Kafka's do neither.
    let older = image.brokers().iter().filter(|it| !it.features.contains_key(VALIDATES_SCHEMAS));
    let older: Vec<BrokerId> = older.map(|it| it.id).collect();
    if older.is_empty() {
        return Vec::new();
    }
    let older_leader = |topic: &Topic| {
        let id =
            topic.partitions().filter_map(|(_, it)| it.leader).find(|id| older.contains(id))?;
        Some(OlderLeader { topic: topic.name.to_string(), broker_id: id.0 })
    };
    let mut found = Vec::new();
    if let Some(topic) = image.topics().named(SCHEMAS).filter(|_| has_registry) {
        found.extend(older_leader(topic));
    }
    found.extend(image.topics().iter().find_map(|topic| {
        let overrides = image.configs().get(&ConfigResource::topic(&topic.name))?;
        let is_validated = TopicConfig::schema_validation_of(overrides).parts().contains(&true);
        older_leader(topic).filter(|_| is_validated && sees(&topic.name))
    }));
    found
}

#[cfg(test)]
mod tests {
    use wire::primitives::Uuid;
    use wire::record::metadata::{
        BrokerFeature, ConfigRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
    };

    use super::*;

    #[test]
    fn older_leaders_of_the_schemas_and_of_a_validated_topic_are_reported() {
        for (feature, expected) in [("other", [2, 1, 1]), (VALIDATES_SCHEMAS, [0, 0, 0])] {
            let mut image = Image::default();
            let features = vec![BrokerFeature { name: feature.to_owned(), ..Default::default() }];
            let broker = RegisterBrokerRecord { broker_id: 1, features, ..Default::default() };
            image.replay(&broker.into()).expect("a broker");
            for (topic_id, name) in [(Uuid([1; 16]), SCHEMAS), (Uuid([2; 16]), "t")] {
                image.replay(&TopicRecord { name: name.to_owned(), topic_id }.into()).expect("new");
                let partition = PartitionRecord {
                    partition_id: 0,
                    topic_id,
                    replicas: vec![1],
                    isr: vec![1],
                    leader: 1,
                    ..Default::default()
                };
                image.replay(&partition.into()).expect("a partition");
            }
            let validation = ConfigRecord {
                resource_type: 2,
                resource_name: "t".to_owned(),
                name: "confluent.value.schema.validation".to_owned(),
                value: Some("true".to_owned()),
            };
            image.replay(&validation.into()).expect("a config");
            let counts = [(true, true), (true, false), (false, true)]
                .map(|(has_registry, sees)| find(&image, has_registry, &|_| sees).len());
            assert_eq!(counts, expected);
        }
    }
}
