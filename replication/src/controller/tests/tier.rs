use super::*;
use crate::controller::tier::{DELETIONS_MAX, deleted_at, deletions};
use crate::features::{SERVES_ALL_GROUPS, SERVES_TIERS};

const ON: &str = "remote.storage.enable";

/// Registers a broker that announces these names with their highest levels.
fn register(world: &mut World, id: i32, names: &[(&str, i16)]) {
    let mut broker = World::registration(id, 1, -1);
    let ranges = names.iter().map(|&(name, max)| (name.to_owned(), LevelRange { min: 0, max }));
    broker.features.extend(ranges);
    assert!(world.turn(|it, turn| it.register_broker(turn, &broker)).outcome.is_ok());
}

fn create(world: &mut World, name: &str, is_tiered: bool) -> Result<(), String> {
    let configs = vec![(ON.to_owned(), Some(is_tiered.to_string()))];
    let topic = NewTopic {
        name: name.into(),
        partitions: 1,
        replication_factor: 1,
        configs,
        ..NewTopic::default()
    };
    world.create(vec![topic]).remove(0).result.map(drop).map_err(|it| parts(it).1)
}

fn change(world: &mut World, topic: &str, keys: &[(&str, i8, Option<&str>)]) -> Result<(), String> {
    let request = alter(ConfigResource::topic(topic), keys);
    world.controller.alter_configs(&request).outcome.remove(0).result.map_err(|it| parts(it).1)
}

#[test]
fn tiering_is_switched_only_while_every_broker_can_serve_it() {
    let mut world = World::new(1);
    assert!(create(&mut world, "t", true).is_err_and(|it| it.contains("is disabled")));
    register(&mut world, 2, &[(SERVES_ALL_GROUPS, 1), (SERVES_TIERS, 1)]);
    assert_eq!(create(&mut world, "t", true), Ok(()));
    assert_eq!(create(&mut world, "plain", false), Ok(()));
    let internal = create(&mut world, "__remote_log_metadata", true);
    assert!(internal.is_err_and(|it| it.contains("never tiered")));

    register(&mut world, 3, &[(SERVES_ALL_GROUPS, 1), (SERVES_TIERS, 0)]);
    let off = [(ON, 0, Some("false")), ("remote.log.delete.on.disable", 0, Some("true"))];
    for outcome in [
        create(&mut world, "u", true),
        change(&mut world, "plain", &[(ON, 0, Some("true"))]),
        change(&mut world, "t", &off),
    ] {
        assert!(outcome.as_ref().is_err_and(|it| it.contains("url on broker 3")), "{outcome:?}");
    }
    assert_eq!(change(&mut world, "t", &[("retention.ms", 0, Some("5"))]), Ok(()));
}

#[test]
fn for_kafkas_brokers_the_controllers_own_key_decides() {
    let mut world = World::with_config(1, &["odradek.tier.url=file:///tier"]);
    assert_eq!(create(&mut world, "t", true), Ok(()));
    let off = [(ON, 1, None), ("remote.log.delete.on.disable", 0, Some("true"))];
    assert_eq!(change(&mut world, "t", &off), Ok(()));
}

#[test]
fn the_metadata_topic_keeps_its_records_while_a_topic_is_tiered() {
    let (mut world, topic) = (World::new(1), "__remote_log_metadata");
    register(&mut world, 2, &[(SERVES_ALL_GROUPS, 1), (SERVES_TIERS, 1)]);
    assert_eq!([create(&mut world, topic, false), create(&mut world, "t", true)], [Ok(()), Ok(())]);
    assert_eq!(change(&mut world, topic, &[("retention.ms", 0, Some("-1"))]), Ok(()));
    for (key, value) in
        [("retention.ms", "9"), ("retention.bytes", "9"), ("cleanup.policy", "compact")]
    {
        let outcome = change(&mut world, topic, &[(key, 0, Some(value))]);
        assert!(outcome.is_err_and(|it| it.contains("records of t would be lost")), "{key}");
    }
}

#[test]
fn the_deletion_of_a_tiered_topic_is_recorded_in_place_of_the_oldest_one() {
    let mut world = World::with_config(1, &["odradek.tier.url=file:///tier"]);
    for nth in 1..DELETIONS_MAX {
        let old = wire::record::metadata::ConfigRecord {
            resource_type: crate::image::ResourceKind::Broker.code(),
            resource_name: "-3".to_owned(),
            name: format!("old.{nth}"),
            value: Some(nth.to_string()),
        };
        world.controller.image.replay(&old.into()).expect("any config fits");
    }
    for (name, is_tiered, has_oldest) in [("a", true, true), ("b", false, true), ("c", true, false)]
    {
        assert_eq!(create(&mut world, name, is_tiered), Ok(()));
        let id = world.controller.image.topics().named(name).expect("it exists").id;
        drop(world.controller.delete_topics(&[TopicRef { name: None, id: Some(id) }], 99_999));
        let image = &world.controller.image;
        assert_eq!(deleted_at(image, id), is_tiered.then_some(99_999));
        let all = deletions(image).expect("there are some");
        assert_eq!((all.len(), all.contains_key("old.1")), (DELETIONS_MAX, has_oldest));
    }
}
