use wire::record::backup::{LostPartition, RestoredTopic, phase};

use super::*;
use crate::controller::kept::{Deleted, State, TOPICS_MAX};
use crate::controller::restore::{Undelete, is_lost};
use crate::controller::tier::config_record;
use crate::features::KEEPS_DELETED;

const PROTECTION: &str = "odradek.deletion.protection";
const HEIR: TopicId = TopicId(Uuid([9; 16]));

/// A cluster whose brokers keep deleted topics.
fn keeping(brokers: i32) -> World {
    let mut world = World::new(0);
    for id in 1..=brokers {
        let mut broker = World::registration(id, 1, -1);
        broker.features.push((KEEPS_DELETED.into(), LevelRange { min: 0, max: 1 }));
        assert!(world.turn(|it, turn| it.register_broker(turn, &broker)).outcome.is_ok());
        let beat = world.beat(id);
        assert!(world.turn(|it, turn| it.heartbeat(turn, &beat)).outcome.is_ok());
    }
    world
}

fn create(
    world: &mut World,
    name: &str,
    on: &[i32],
    key: Option<&str>,
) -> Result<TopicId, ErrorKind> {
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: -1,
        replication_factor: -1,
        assignments: vec![(PartitionId(0), on.iter().copied().map(BrokerId).collect())],
        configs: Vec::from_iter(key.map(|key| (key.to_owned(), Some("true".to_owned())))),
        internal: false,
    };
    world.create(vec![topic]).remove(0).result.map(|it| it.id).map_err(|it| it.kind)
}

fn delete(world: &mut World, ids: &[TopicId], now_ms: i64) -> Result<(), ErrorKind> {
    let topics: Vec<_> = ids.iter().map(|id| TopicRef { name: None, id: Some(*id) }).collect();
    world.controller.delete_topics(&topics, now_ms).outcome.remove(0).result.map_err(|it| it.kind)
}

fn step(world: &mut World, source: TopicId, phase: i8) -> Result<(), String> {
    let step = Undelete { source, copy: HEIR, name: "back".to_owned() }
        .step(phase, RestoredTopic::default());
    world.turn(|it, turn| it.restore(turn, &step)).outcome.map(drop).map_err(|it| it.to_string())
}

#[test]
fn an_undeleted_partition_waits_for_its_old_isr_and_goes_on_with_its_reassignment() {
    let mut world = keeping(3);
    let id = create(&mut world, "t", &[1, 2], None).expect("it is new");
    let moved = wire::record::metadata::PartitionChangeRecord {
        topic_id: id.0,
        partition_id: 0,
        replicas: Some(vec![1, 3, 2]),
        adding_replicas: Some(vec![3]),
        removing_replicas: Some(vec![2]),
        leader: 2,
        ..Default::default()
    };
    drop(world.controller.decide(vec![moved.into()], ()));
    assert_eq!(delete(&mut world, &[id], 5), Ok(()));
    assert_eq!(step(&mut world, id, phase::UNDELETE_BEGUN), Ok(()));
    assert!(step(&mut world, id, phase::PURGED).is_err_and(|it| it.contains("has begun")));
    for phase in [phase::UNDELETE_CREATED, phase::UNDELETE_CREATED, phase::UNDELETE_ENDED] {
        assert_eq!(step(&mut world, id, phase), Ok(()));
    }
    let image = world.controller.image();
    let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
    let it = image.topics().partition(HEIR, PartitionId(0)).expect("it is back");
    assert_eq!((it.leader, it.leader_epoch, &it.isr), (None, LeaderEpoch(2), &ids(&[])));
    let lists = [&it.replicas, &it.adding, &it.removing, &it.last_known_elr];
    assert_eq!(lists, [&ids(&[1, 3, 2]), &ids(&[3]), &ids(&[2]), &ids(&[1, 2])]);
    let deleted = Deleted::of(image, id).expect("it is remembered");
    assert_eq!((deleted.state, deleted.layout(image)), (State::Undeleted(HEIR), None));
}

#[test]
fn the_oldest_deletions_make_room_for_newer_ones() {
    let mut world = keeping(1);
    let mut new = |nth| create(&mut world, &format!("t{nth}"), &[1], None).expect("it is new");
    let ids: Vec<_> = (0..=TOPICS_MAX).map(&mut new).collect();
    for (now_ms, some) in (0..).zip([&ids[..1], &ids[1..2], &ids[2..]]) {
        assert_eq!(delete(&mut world, some, now_ms), Ok(()));
    }
    let states: Vec<_> = Deleted::all(world.controller.image()).iter().map(|it| it.state).collect();
    assert_eq!((states[0], &states[1..]), (State::Purged, &[State::Kept; TOPICS_MAX][..]));
    assert!(step(&mut world, ids[0], phase::UNDELETE_BEGUN).is_err_and(|it| it.contains("purged")));
}

#[test]
fn nothing_is_kept_or_protected_or_undeleted_beside_an_older_node() {
    let mut world = keeping(1);
    let [before, after] = ["a", "b"].map(|it| create(&mut world, it, &[1], None).expect("new"));
    let protected = create(&mut world, "p", &[1], Some(PROTECTION)).expect("all know the key");
    assert_eq!(delete(&mut world, &[before], 0), Ok(()));
    world.start_broker(2, 1, -1);
    assert_eq!(delete(&mut world, &[after], 0), Ok(()));
    assert_eq!(Deleted::of(world.controller.image(), after), None);
    assert!(step(&mut world, before, phase::UNDELETE_BEGUN).is_err_and(|it| it.contains("node 2")));
    assert_eq!(create(&mut world, "q", &[1], Some(PROTECTION)), Err(ErrorKind::InvalidConfig));
    assert_eq!(delete(&mut world, &[protected], 0), Err(ErrorKind::PolicyViolation));
}

#[test]
fn an_older_controller_counts_only_while_it_votes() {
    let mut world = keeping(1);
    let former = crate::controller::activate::RegisterController {
        id: BrokerId(9),
        incarnation: Uuid([9; 16]),
        endpoints: Vec::new(),
        features: Vec::new(),
    };
    assert_eq!(world.controller.register_controller(&former).outcome, Ok(()));
    for (voters, is_kept) in [(&[][..], false), (&[1, 9], false), (&[1], true)] {
        world.controller.set_voters(voters.iter().copied().map(BrokerId).collect());
        let id = create(&mut world, "t", &[1], None).expect("it is new");
        assert_eq!(delete(&mut world, &[id], 0), Ok(()));
        assert_eq!(Deleted::of(world.controller.image(), id).is_some(), is_kept, "{voters:?}");
    }
    assert!(create(&mut world, "p", &[1], Some(PROTECTION)).is_ok());
}

#[test]
fn a_topic_with_more_partitions_than_one_request_creates_comes_back() {
    let mut world = keeping(1);
    let id = create(&mut world, "t", &[1], None).expect("it is new");
    let (image, version) = (world.controller.image(), world.controller.metadata_version());
    let first = image.topics().partition(id, PartitionId(0)).expect("it exists");
    let record = |index| crate::image::partition_record(id, PartitionId(index), first, version);
    let records = (1..=10_000).map(|index| record(index).into()).collect();
    drop(world.controller.decide(records, ()));
    assert_eq!(delete(&mut world, &[id], 0), Ok(()));
    for phase in [phase::UNDELETE_BEGUN, phase::UNDELETE_CREATED] {
        assert_eq!(step(&mut world, id, phase), Ok(()));
    }
    let back = world.controller.image().topics().get(HEIR).expect("it is back");
    assert_eq!(back.partition_count(), 10_001);
}

#[test]
fn a_topic_that_is_too_large_to_come_back_is_deleted_only_without_a_grace_period() {
    let mut world = keeping(1);
    let id = create(&mut world, "t", &[1], None).expect("it is new");
    let resource = ConfigResource::topic("t");
    let long = |nth| config_record(&resource, format!("key{nth}"), Some("x".repeat(32_000)));
    drop(world.controller.decide((0..70).map(long).collect(), ()));
    assert_eq!(delete(&mut world, &[id], 0), Err(ErrorKind::PolicyViolation));
    let (key, none) = ("odradek.tier.delete.grace.ms".to_owned(), Some("0".to_owned()));
    let record = config_record(&ConfigResource::cluster_default(), key, none);
    drop(world.controller.decide(vec![record], ()));
    assert_eq!(delete(&mut world, &[id], 0), Ok(()));
}

#[test]
fn a_lost_partition_whose_brokers_have_left_begins_on_another() {
    let mut world = keeping(2);
    let id = create(&mut world, "t", &[2], None).expect("it is new");
    assert_eq!(delete(&mut world, &[id], 0), Ok(()));
    assert_eq!(world.controller.remove_node(BrokerId(2)).outcome, Ok(()));
    assert!(step(&mut world, id, phase::UNDELETE_BEGUN).is_err_and(|it| it.contains("have left")));
    for phase in [phase::UNDELETE_BEGUN, phase::UNDELETE_CREATED] {
        let topic = RestoredTopic { lost: vec![LostPartition::default()], ..Default::default() };
        let step = Undelete { source: id, copy: HEIR, name: "back".to_owned() }.step(phase, topic);
        assert!(world.turn(|it, turn| it.restore(turn, &step)).outcome.is_ok());
    }
    let image = world.controller.image();
    let it = image.topics().partition(HEIR, PartitionId(0)).expect("it is back");
    assert!(it.leader == Some(BrokerId(1)) && is_lost(image, HEIR, PartitionId(0)));
}

#[test]
fn the_brokers_own_topics_cannot_be_deleted() {
    let mut world = World::new(1);
    for name in names::INTERNAL_TOPICS.into_iter().chain([config::tier::METADATA_TOPIC]) {
        let id = create(&mut world, name, &[1], None).expect("it is new");
        assert_eq!(delete(&mut world, &[id], 0), Err(ErrorKind::PolicyViolation), "{name}");
    }
}

#[test]
fn one_request_destroys_no_topic_and_purged_topics_push_out_no_kept_one() {
    let mut world = keeping(1);
    let mut new = |nth| create(&mut world, &format!("t{nth}"), &[1], None).expect("it is new");
    let ids: Vec<_> = (0..TOPICS_MAX + 3).map(&mut new).collect();
    let all: Vec<_> = ids.iter().map(|id| TopicRef { name: None, id: Some(*id) }).collect();
    let outcomes = world.controller.delete_topics(&all, 0).outcome;
    let left: Vec<_> =
        outcomes.iter().filter(|it| it.result.is_err()).filter_map(|it| it.id).collect();
    assert_eq!((left.len(), world.controller.image().topics().len()), (3, 3));
    let kept = Deleted::all(world.controller.image()).remove(0);
    let purged = |nth: u128| {
        let id = TopicId(Uuid(nth.to_be_bytes()));
        Deleted { id, deleted_ms: 1, ..kept.clone() }.record(State::Purged)
    };
    let others = Deleted::all(world.controller.image()).split_off(1);
    let others = others.iter().map(|it| it.record(State::Purged));
    drop(world.controller.decide(others.chain((100..2_200).map(purged)).collect(), ()));
    assert_eq!(delete(&mut world, &left, 2), Ok(()));
    assert_eq!(Deleted::all(world.controller.image()).len(), TOPICS_MAX + 4);
    assert_eq!(Deleted::of(world.controller.image(), kept.id), Some(kept));
}
