use super::*;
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
