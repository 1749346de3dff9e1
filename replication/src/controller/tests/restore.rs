use wire::record::backup::{RestoredConfig, RestoredPartition, RestoredTopic, phase};

use super::*;
use crate::controller::restore::{Restore, RestoreStep, Undelete, start_of};
use crate::features::{GUARDED_TIERS, SERVES_TIERS};

const ID: TopicId = TopicId(Uuid([7; 16]));

/// A cluster of one broker that has a store.
fn with_store() -> World {
    with_level(GUARDED_TIERS)
}

fn with_level(max: i16) -> World {
    let (mut world, mut broker) = (World::new(0), World::registration(1, 1, -1));
    broker.features.extend([(SERVES_TIERS.to_owned(), LevelRange { min: 0, max })]);
    assert!(world.turn(|it, turn| it.register_broker(turn, &broker)).outcome.is_ok());
    let beat = world.beat(1);
    assert!(world.turn(|it, turn| it.heartbeat(turn, &beat)).outcome.is_ok());
    world
}

fn step(phase: i8) -> RestoreStep {
    RestoreStep { source: "old.1".to_owned(), phase, ..Default::default() }
}

fn with_topic(start: &str) -> RestoreStep {
    let config = |name: &str| RestoredConfig { name: name.to_owned(), value: "true".to_owned() };
    let topic = RestoredTopic {
        name: "t".to_owned(),
        topic_id: ID.0,
        replication_factor: 1,
        configs: vec![config("remote.storage.enable"), config("of.a.newer.release")],
        partitions: vec![RestoredPartition { leader_epoch: 40, start: start.to_owned() }],
        ..RestoredTopic::default()
    };
    RestoreStep { topics: vec![topic], next_producer_id: 9_000, ..step(phase::RUNNING) }
}

/// The number of records, and of the settings that were left out.
fn take(world: &mut World, step: &RestoreStep) -> Result<(usize, usize), String> {
    let decision = world.turn(|it, turn| it.restore(turn, step));
    let records = decision.records.len();
    decision.outcome.map(|left_out| (records, left_out.len())).map_err(|it| parts(it).1)
}

#[test]
fn a_topic_comes_back_with_its_id_its_epoch_and_its_start_and_only_once() {
    let (mut world, start) = (with_store(), "x".repeat(40_000));
    let dry = RestoreStep { validate_only: true, ..with_topic(&start) };
    assert_eq!(take(&mut world, &dry), Ok((0, 1)));
    assert_eq!(Restore::of(world.controller.image()), None);
    assert_eq!(take(&mut world, &with_topic(&start)), Ok((8, 1)));
    let all = crate::image::ConfigResource::cluster_default();
    let hold =
        world.controller.image().configs().value(&all, crate::controller::tier::RETENTION_HOLD);
    assert_eq!(hold, Some("9223372036854775807"));
    assert_eq!(take(&mut world, &with_topic(&start)), Ok((0, 0)));
    let mut for_ever = with_topic(&start);
    for_ever.topics[0]
        .configs
        .push(RestoredConfig { name: "retention.ms".into(), value: "-1".into() });
    for other in [with_topic("y"), for_ever] {
        assert!(take(&mut world, &other).is_err_and(|it| it.contains("an earlier attempt")));
    }
    assert_eq!((world.topic_id("t"), world.partition("t", 0).leader_epoch.0), (ID, 40));
    assert_eq!(world.controller.image().next_producer_id().map(|it| it.0), Some(9_000));
    assert!(start_of(world.controller.image(), ID, PartitionId(0)) == Some(start));
    drop(world.controller.delete_topics(&[TopicRef { name: None, id: Some(ID) }], 0));
    assert_eq!(start_of(world.controller.image(), ID, PartitionId(0)), None);
}

#[test]
fn a_restore_takes_its_steps_in_order_in_a_cluster_that_can_bear_it() {
    let assert_rejected = |world: &mut World, step: RestoreStep, why: &str| {
        let outcome = take(world, &step);
        assert!(outcome.as_ref().is_err_and(|it| it.contains(why)), "{outcome:?}");
    };
    assert_rejected(&mut World::new(1), step(phase::RUNNING), "has no odradek.tier.url");
    let mut world = with_store();
    world.create(vec![configured("used", "remote.storage.enable", Some("true"))]);
    assert_rejected(&mut world, step(phase::RUNNING), "has the tiered topic used");

    let mut world = with_store();
    world.create(vec![topic("t", 1, 1)]);
    assert_rejected(&mut world, with_topic(""), "another topic of that name");
    assert_rejected(&mut world, step(phase::CONFIRMED), "was not restored");
    assert_eq!(take(&mut world, &step(phase::RUNNING)), Ok((2, 0)));
    let drill = RestoreStep { is_drill: true, ..step(phase::RUNNING) };
    assert_rejected(&mut world, drill, "was begun here");
    assert_rejected(&mut world, step(phase::CONFIRMED), "is not finished");
    assert_eq!(take(&mut world, &step(phase::DONE)), Ok((1, 0)));
    assert_rejected(&mut world, step(phase::RUNNING), "restored already");
    assert_eq!(take(&mut world, &step(phase::CONFIRMED)), Ok((1, 0)));
}

#[test]
fn an_undelete_creates_its_topic_only_while_it_is_recorded_and_every_broker_has_a_store() {
    let undelete = Undelete { source: TopicId(Uuid([6; 16])), copy: ID, name: "t".to_owned() };
    let [begin, create, end] =
        [phase::UNDELETE_BEGUN, phase::UNDELETE_CREATED, phase::UNDELETE_ENDED]
            .map(|phase| undelete.step(phase, with_topic("x").topics.remove(0)));
    assert!(
        take(&mut with_level(0), &begin).is_err_and(|it| it.contains("has no odradek.tier.url"))
    );
    let mut world = with_store();
    for (step, records) in [(&begin, 1), (&begin, 0), (&end, 1), (&end, 0)] {
        assert_eq!(take(&mut world, step), Ok((records, 0)));
    }
    assert!(take(&mut world, &create).is_err_and(|it| it.contains("a purge")));
    for (step, outcome) in [(&begin, (1, 0)), (&create, (4, 1)), (&create, (0, 0))] {
        assert_eq!(take(&mut world, step), Ok(outcome));
    }
    assert_eq!(Restore::of(world.controller.image()), None);
    assert_eq!(Undelete::of(world.controller.image(), ID), Some(undelete));
    // Otherwise a repetition would create the deleted id again.
    drop(world.controller.delete_topics(&[TopicRef { name: None, id: Some(ID) }], 0));
    assert_eq!(Undelete::of(world.controller.image(), ID), None);
}

#[test]
fn a_restored_topic_that_was_mirrored_may_still_have_gaps_and_accepts_writes() {
    let (mut world, mut step) = (with_store(), with_topic("x"));
    step.topics[0].was_mirrored = true;
    assert!(take(&mut world, &step).is_ok());
    let entry = world.controller.image().mirrored_topic(ID).expect("an entry");
    assert_eq!((&*entry.mirror, entry.state), ("", crate::mirror::TopicState::Stopped));
}
