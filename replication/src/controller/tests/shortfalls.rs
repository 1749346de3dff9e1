//! Topics follow the cluster to three replicas and a minimum of two.

use super::*;
use crate::controller::balancing::Driver;
use crate::controller::notes::Note;
use crate::controller::shortfall::Shortfall;

impl World {
    /// One node that others may join, with these topics.
    fn founded(settings: &[&str], topics: Vec<NewTopic>) -> Self {
        let mut world = Self::with_config(1, settings);
        drop(world.controller.set_note(Note::Joinable, true));
        assert!(world.create(topics).iter().all(|it| it.result.is_ok()));
        world
    }

    fn grow_to(&mut self, brokers: i32) {
        for id in self.controller.image().brokers().iter().count()..brokers as usize {
            self.start_broker(id as i32 + 1, 1, -1);
        }
        self.drive_to_rest(&mut Driver::default());
    }

    /// The smallest ISR of the topic, and its minimum.
    fn safety(&self, name: &str) -> (usize, u32) {
        let (image, config) = (self.controller.image(), self.controller.config());
        let sizes = image.topics().named(name).unwrap().partitions().map(|(_, it)| it.isr.len());
        (sizes.min().unwrap(), image.configs().of_topic(config, name).min_insync_replicas)
    }

    fn resize(&mut self, name: &str, partition: i32, replicas: &[i32]) {
        let (topic, partition) = (name.to_owned(), PartitionId(partition));
        let partitions =
            vec![PartitionReassignment { topic, partition, replicas: Some(ids(replicas)) }];
        let request = AlterReassignments { partitions, allow_replication_factor_change: true };
        assert_eq!(self.controller.alter_reassignments(&request).outcome[0].result, Ok(()));
    }

    fn shortfall_records(&self) -> usize {
        let configs = self.controller.image().configs();
        ConfigResource::of_shortfalls().filter_map(|it| configs.get(&it)).map(|it| it.len()).sum()
    }
}

fn with_minimum(name: &str, minimum: &str) -> NewTopic {
    NewTopic { replication_factor: -1, ..configured(name, "min.insync.replicas", Some(minimum)) }
}

#[test]
fn at_three_brokers_only_what_nobody_chose_changes() {
    let offsets = NewTopic { internal: true, ..topic("__consumer_offsets", 3, 1) };
    let topics = vec![
        topic("default", 40, -1),
        topic("chosen", 2, 1),
        assigned("placed", &[(0, &[1])]),
        with_minimum("lax", "1"),
        with_minimum("strict", "2"),
        offsets,
    ];
    let names: Vec<_> = topics.iter().map(|it| it.name.clone()).collect();
    let mut world = World::founded(&[], topics);
    let all = |world: &World| names.iter().map(|it| world.safety(it)).collect::<Vec<_>>();
    world.grow_to(2);
    assert_eq!(all(&world), [(1, 1), (1, 1), (1, 1), (1, 1), (1, 2), (2, 1)]);
    world.grow_to(3);
    // A copy would stop the writes to `strict`, so that is left to its operator.
    assert_eq!(all(&world), [(3, 2), (1, 1), (1, 1), (3, 1), (1, 2), (3, 2)]);
    assert_eq!(world.shortfall_records(), 1);
}

#[test]
fn the_settings_of_the_cluster_count_as_chosen() {
    for (setting, expected) in
        [("default.replication.factor=1", (1, 1)), ("min.insync.replicas=1", (3, 1))]
    {
        let mut world = World::founded(&[setting], vec![topic("t", 2, -1)]);
        world.grow_to(3);
        assert_eq!((world.safety("t"), world.shortfall_records()), (expected, 0), "{setting}");
    }
}

#[test]
fn static_voters_get_the_same_defaults() {
    let mut world = World::new(1);
    world.create(vec![topic("early", 2, -1)]);
    world.grow_to(3);
    world.create(vec![topic("late", 2, -1), topic("chosen", 2, 3)]);
    assert_eq!(["early", "late", "chosen"].map(|it| world.safety(it)), [(3, 2), (3, 2), (3, 1)]);
    assert_eq!(world.shortfall_records(), 0);
}

#[test]
fn a_topic_that_was_created_during_a_drain_is_completed_afterwards() {
    let mut world = World::founded(&[], Vec::new());
    world.grow_to(3);
    let drained = || ConfigResource::broker(BrokerId(3));
    world.put(drained(), "cordoned.log.dirs", "*");
    world.create(vec![topic("t", 2, -1)]);
    world.grow_to(3);
    assert_eq!(world.safety("t"), (2, 1));
    world.put(drained(), "cordoned.log.dirs", "");
    world.grow_to(3);
    assert_eq!(world.safety("t"), (3, 2));
}

#[test]
fn an_operator_s_factor_is_kept_and_gets_the_minimum_that_it_allows() {
    let topics = vec![topic("two", 1, -1), topic("three", 2, 1), topic("half", 2, 1)];
    let mut world = World::founded(&[], topics);
    world.grow_to(2);
    world.resize("two", 0, &[1, 2]);
    world.grow_to(3);
    for (name, partition) in [("three", 0), ("half", 0), ("three", 1)] {
        world.resize(name, partition, &[1, 2, 3]);
        world.grow_to(3);
    }
    assert_eq!(["two", "three", "half"].map(|it| world.safety(it)), [(2, 1), (3, 2), (1, 1)]);
    assert_eq!(world.shortfall_records(), 0);
}

#[test]
fn a_shortfall_ends_with_its_topic() {
    let mut world = World::founded(&[], vec![topic("t", 1, -1)]);
    let id = world.topic_id("t");
    assert_eq!(Shortfall::of(world.controller.image(), id), Some(Shortfall::Replicas));
    drop(world.controller.delete_topics(&[TopicRef { name: None, id: Some(id) }], 0));
    assert_eq!(world.shortfall_records(), 0);
}
