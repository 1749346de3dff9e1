use super::*;
use crate::features::SHARE_VERSION;

fn naming(topic: &str) -> AlterConfigs {
    let group = ConfigResource::new(ResourceKind::Group, "g");
    alter(group, &[("errors.deadletterqueue.topic.name", 0, Some(topic))])
}

fn level(world: &World) -> i16 {
    world.controller.image().features().level(SHARE_VERSION)
}

#[test]
fn the_first_dead_letter_topic_raises_the_level() {
    let mut world = World::new(2);
    let mut records = |request| {
        let decision = world.controller.alter_configs(&request);
        assert_eq!(decision.outcome[0].result, Ok(()));
        decision.records.iter().map(MetadataRecord::name).collect::<Vec<_>>()
    };
    assert_eq!(records(AlterConfigs { validate_only: true, ..naming("dlq.a") }), [""; 0]);
    assert_eq!(records(naming("")), ["ConfigRecord"]);
    assert_eq!(records(naming("dlq.a")), ["FeatureLevelRecord", "ConfigRecord"]);
    assert_eq!(records(naming("dlq.b")), ["ConfigRecord"]);
    assert_eq!(level(&world), 2);

    let off = raise(&[(SHARE_VERSION, 0)], Direction::SafeDowngrade);
    assert_eq!(world.controller.update_features(&off).outcome, Ok(()));
    assert_eq!(world.controller.alter_configs(&naming("dlq.c")).outcome[0].result, Ok(()));
    assert_eq!(level(&world), 0);
}

#[test]
fn only_a_caller_that_may_change_features_raises_the_level() {
    let mut world = World::new(1);
    let of_owner = AlterConfigs { may_raise_features: false, ..naming("dlq.a") };
    let mut decision = world.controller.alter_configs(&of_owner);
    let (_, text) = parts(decision.outcome.remove(0).result.expect_err("it needs level 2"));
    assert!(text.ends_with("odradek feature upgrade share.version=2"), "{text}");
    assert_eq!((decision.records.len(), level(&world)), (0, 1));
    let upgrade = raise(&[(SHARE_VERSION, 2)], Direction::Upgrade);
    assert_eq!(world.controller.update_features(&upgrade).outcome, Ok(()));
    assert_eq!(world.controller.alter_configs(&of_owner).outcome[0].result, Ok(()));
}

#[test]
fn only_an_administrator_directs_copies_to_a_topic() {
    let mut world = World::new(1);
    assert_eq!(world.controller.alter_configs(&naming("dlq.a")).outcome[0].result, Ok(()));
    let mut before = crate::image::ConfigMap::new();
    before.insert("errors.deadletterqueue.topic.name".to_owned(), "dlq.a".to_owned());
    let mut after = before.clone();
    after.insert("errors.deadletterqueue.copy.record.enable".to_owned(), "true".to_owned());
    let allows =
        |before, may_alter| world.controller.allow_dead_letters(before, &after, may_alter).is_ok();
    assert_eq!(
        [allows(&before, false), allows(&before, true), allows(&after, false)],
        [false, true, true]
    );
}

#[test]
fn an_unfit_name_or_an_older_broker_changes_nothing() {
    let mut world = World::new(1);
    let mut older = World::registration(2, 1, -1);
    older.features.retain(|(name, _)| name != SHARE_VERSION);
    older.features.push((SHARE_VERSION.into(), LevelRange { min: 0, max: 1 }));
    assert!(
        world.turn(|controller, turn| controller.register_broker(turn, &older)).outcome.is_ok()
    );
    for (topic, why) in [
        ("__dlq", "must not start with '__'"),
        ("dlq/a", "dlq/a"),
        ("dlq.a", "need share.version 2. Broker 2 only supports versions 0-1"),
    ] {
        let mut decision = world.controller.alter_configs(&naming(topic));
        let (kind, text) = parts(decision.outcome.remove(0).result.expect_err(topic));
        assert!(kind == ErrorKind::InvalidConfig && text.contains(why), "{text}");
        assert_eq!((decision.records.len(), level(&world)), (0, 1));
    }
}
