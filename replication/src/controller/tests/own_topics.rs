//! The brokers' own topics keep their number of partitions.

use super::*;
use crate::names::INTERNAL_TOPICS;

#[test]
fn the_brokers_own_topics_get_no_more_partitions() {
    let mut world = World::new(1);
    for name in INTERNAL_TOPICS.into_iter().chain([config::tier::METADATA_TOPIC, "__mine"]) {
        let created = world.create(vec![NewTopic { internal: true, ..topic(name, 2, 1) }]);
        assert!(created[0].result.is_ok(), "{name}");
        let topics = vec![GrowTopic { name: name.to_owned(), count: 3, assignments: None }];
        let request = CreatePartitions { topics, validate_only: false };
        let outcome = world.turn(|it, turn| it.create_partitions(turn, &request)).outcome.remove(0);
        let count = world.controller.image().topics().named(name).unwrap().partition_count();
        let expected = match name {
            "__mine" => (Ok(()), 3),
            _ => (Err(ErrorKind::PolicyViolation), 2),
        };
        assert_eq!((outcome.result.map_err(|it| it.kind), count), expected, "{name}");
    }
}
