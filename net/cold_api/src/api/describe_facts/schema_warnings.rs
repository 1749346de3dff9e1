//! What the metadata shows to be wrong with the schema registry or with validation.

use config::TopicConfig;
use engine::ids::BrokerId;
use replication::features::VALIDATES_SCHEMAS;
use replication::image::{ConfigResource, Image, Topic};
use replication::names::SCHEMAS;

use super::{ResourceKind, Viewer};

/// The registry's failure, or else its warnings as lines of `warning: TEXT; fix: REMEDY`.
pub(super) fn or_failure(viewer: &Viewer<'_>) -> Option<String> {
    let cx = viewer.cx;
    cx.core.registry.failure().or_else(|| {
        let sees = |topic: &str| viewer.sees(ResourceKind::Topic, topic);
        let lines = warnings(&cx.image(), cx.core.node.config.has_registry(), &sees);
        (!lines.is_empty()).then(|| lines.join("\n"))
    })
}

fn warnings(image: &Image, has_registry: bool, sees: &dyn Fn(&str) -> bool) -> Vec<String> {
    let mut lines = Vec::new();
    // The releases that validate are also those that append schemas.
    let older = image.brokers().iter().filter(|it| !it.features.contains_key(VALIDATES_SCHEMAS));
    let older: Vec<BrokerId> = older.map(|it| it.id).collect();
    let older_leader = |topic: &Topic| {
        topic.partitions().filter_map(|(_, it)| it.leader).find(|id| older.contains(id))
    };
    let line = |id: BrokerId, topic: &str, effect: &str| {
        format!(
            "warning: broker {id} runs Kafka or an older release and leads {topic}, so {effect}; \
             fix: upgrade it, or run odradek node drain {id}"
        )
    };
    if let Some(topic) = image.topics().named(SCHEMAS).filter(|_| has_registry) {
        lines.extend(older_leader(topic).map(|id| line(id, SCHEMAS, "schemas can only be read")));
        if image.configs().value(&ConfigResource::topic(SCHEMAS), "cleanup.policy").is_none() {
            lines.push(format!(
                "warning: {SCHEMAS} has no cleanup.policy of its own, so another default would delete \
                 schemas; fix: odradek topic alter {SCHEMAS} --config cleanup.policy=compact"
            ));
        }
    }
    if !older.is_empty() {
        lines.extend(image.topics().iter().find_map(|topic| {
            let overrides = image.configs().get(&ConfigResource::topic(&topic.name))?;
            let is_validated = TopicConfig::schema_validation_of(overrides).parts().contains(&true);
            let id = older_leader(topic).filter(|_| is_validated && sees(&topic.name))?;
            Some(line(id, &topic.name, "its schema ids are not validated"))
        }));
    }
    lines
}

#[cfg(test)]
mod tests {
    use wire::primitives::Uuid;
    use wire::record::metadata::{
        BrokerFeature, ConfigRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
    };

    use super::*;

    #[test]
    fn older_leaders_and_an_inherited_policy_get_warnings() {
        for (feature, expected) in [("other", [3, 2, 1]), (VALIDATES_SCHEMAS, [1, 1, 0])] {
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
                .map(|(has_registry, sees)| warnings(&image, has_registry, &|_| sees).len());
            assert_eq!(counts, expected);
        }
    }
}
