use super::*;
use crate::features::SERVES_REGISTRY;
use crate::image::ConfigMap;

#[test]
fn a_broker_that_does_not_validate_only_prevents_switching_validation_on() {
    const KEY: &str = "confluent.value.schema.validation";
    let mut world = World::new(1);
    let plain =
        NewTopic { name: "t".into(), partitions: 1, replication_factor: 1, ..NewTopic::default() };
    let configs = vec![(KEY.to_owned(), Some("true".to_owned()))];
    let created = world.create(vec![NewTopic { configs, ..plain.clone() }]).remove(0).result;
    assert!(created.is_err_and(|it| parts(it).1.contains("would accept any record")));
    assert!(world.create(vec![plain]).remove(0).result.is_ok());
    let request = alter(ConfigResource::topic("t"), &[(KEY, 0, Some("true"))]);
    let altered = world.controller.alter_configs(&request).outcome.remove(0).result;
    assert!(altered.is_err_and(|it| parts(it).1.contains("would accept any record")));

    let on: ConfigMap = [(KEY.to_owned(), "true".to_owned())].into();
    for after in [&on, &ConfigMap::new()] {
        assert!(world.controller.allow_schema_validation("t", &on, after).is_ok());
    }
}

#[test]
fn only_the_topic_of_a_registry_that_is_on_gets_no_more_partitions() {
    for (name, is_on, is_allowed) in
        [("_schemas", true, false), ("_schemas", false, true), ("t", true, true)]
    {
        let mut world = World::new(1);
        assert!(world.create(vec![topic(name, 1, 1)]).remove(0).result.is_ok());
        let mut broker = World::registration(2, 1, -1);
        let feature = (SERVES_REGISTRY.to_owned(), LevelRange { min: 0, max: 1 });
        broker.features.extend(is_on.then_some(feature));
        assert!(world.turn(|it, turn| it.register_broker(turn, &broker)).outcome.is_ok());
        let topics = vec![GrowTopic { name: name.to_owned(), count: 2, assignments: None }];
        let request = CreatePartitions { topics, validate_only: false };
        let grown = world.turn(|it, turn| it.create_partitions(turn, &request)).outcome;
        assert_eq!(grown[0].result.is_ok(), is_allowed, "{name} {is_on}");
    }
}
