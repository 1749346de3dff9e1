//! The operator's actions, the leaders' reports, and what is forbidden meanwhile.

use wire::mirror::{AdoptedTopic, RequestedCut};

use super::*;
use crate::controller::activate::RegisterController;
use crate::mirror::Cut;
use crate::record::BatchCoordinates;
use ErrorKind::*;
use TopicState::*;

#[test]
fn each_change_of_state_raises_the_epochs_and_keeps_the_leaders() {
    let mut world = World::mirroring(&[]);
    let leader = world.partition("t", 0).leader;
    let steps = [
        (action::PAUSE, None, Paused, MirrorState::Paused),
        (action::RESUME, None, LogAlignment, MirrorState::Running),
        (-1, Some(event::ALIGNED), Mirroring, MirrorState::Running),
        (action::STOP, None, Stopping, MirrorState::Stopped),
        (-1, Some(event::STOPPED), Stopped, MirrorState::Stopped),
        (action::START, None, LogAlignment, MirrorState::Running),
    ];
    for (step, (action, event, topic, mirror)) in (1..).zip(steps) {
        match event {
            Some(event) => world.finish(event),
            None => assert_eq!(world.act(&request(action)), Ok(vec!["t".to_owned()])),
        }
        assert_eq!((world.mirror_state("t"), world.epochs("t")), (topic, vec![3 + step, step]));
        assert_eq!(world.controller.image().mirrors()[0].state, mirror);
    }
    assert_eq!(world.partition("t", 0).leader, leader);
}

#[test]
fn only_reports_of_all_current_leaders_end_a_stop() {
    let mut world = World::mirroring(&[]);
    let early = world.report_of_leader(1, event::STOPPED);
    assert!(world.act(&request(action::STOP)).is_ok());
    assert_eq!(world.act(&request(action::START)), Err(PolicyViolation));
    assert_eq!(world.act(&request(action::DELETE)), Err(PolicyViolation));
    let valid = world.report_of_leader(1, event::STOPPED);
    let of_other = MirrorReport {
        partitions: valid.partitions.clone(),
        ..world.empty_report(3 - valid.broker_id)
    };
    let other_event = world.report_of_leader(1, event::ALIGNED);
    for ignored in [world.report_of_leader(0, event::STOPPED), early, of_other, other_event] {
        assert_eq!((world.deliver(&ignored), world.mirror_state("t")), (Ok(vec![]), Stopping));
    }
    let stale = MirrorReport { broker_epoch: 0, ..valid.clone() };
    assert_eq!(world.deliver(&stale), Err(StaleBrokerEpoch));
    let earlier = MirrorReport { mirror_id: Uuid::ONE, ..valid };
    assert_eq!(world.deliver(&earlier), Err(ResourceNotFound));

    // Partition 0 gets a new epoch, so its report no longer counts.
    let leader = world.partition("t", 0).leader.expect("led").0;
    world.shut_down(leader);
    world.send(&world.beat(leader));
    assert!(world.deliver(&world.report_of_leader(1, event::STOPPED)).is_ok());
    assert_eq!(world.mirror_state("t"), Stopping);
    // The source's address leads to this cluster by now.
    let source_cluster_id = Some(CLUSTER.to_owned());
    let last = MirrorReport { source_cluster_id, ..world.report_of_leader(0, event::STOPPED) };
    assert_eq!((world.deliver(&last), world.mirror_state("t")), (Ok(vec![]), Stopped));
}

#[test]
fn a_change_that_may_exceed_one_batch_is_one_metadata_transaction() {
    let mut world = World::mirroring(&[]);
    for id in 10..20 {
        assert_eq!(world.poll(vec![source(&format!("t{id}"), id, &[0; 10_000])]), []);
    }
    let mut loader = Loader::new(world.controller.image().clone());
    let base = world.controller.next_offset();
    let stop = world.turn(|it, turn| it.alter_mirror(turn, &request(action::STOP)));
    assert!(
        stop.batches(BatchCoordinates { base, epoch: LeaderEpoch(1), timestamp_ms: 0 }).is_ok()
    );
    assert_eq!(world.controller.next_offset(), base.plus(stop.records.len() as i64));
    let batch = crate::image::BatchInfo { base, epoch: 1, timestamp_ms: 0 };
    let (last, most) = stop.records.split_last().expect("records");
    let stopping = |loader: &Loader| {
        loader.image().mirrored_topics().filter(|it| it.1.state == Stopping).count()
    };
    loader.apply_records(batch, most).expect("valid");
    assert_eq!(stopping(&loader), 0);
    loader.apply_records(batch, [last]).expect("valid");
    assert_eq!(stopping(&loader), 11);
}

#[test]
fn names_settings_and_the_number_of_mirrors_are_checked() {
    let mut world = World::capable(1);
    let create = |name: &str, explicit: &[(&str, &str)]| MirrorAction {
        mirror: name.into(),
        settings: settings(explicit),
        ..request(action::CREATE)
    };
    for name in ["", "..", "a/b", "-a", "a:b", &"a".repeat(101)] {
        assert_eq!(world.act(&create(name, &[])), Err(InvalidRequest), "{name}");
    }
    for setting in [
        ("sasl.jaas.config", "secret"),
        ("bootstrap.servers", "user:secret@host:1"),
        ("topics.include", "a)|(b"),
        ("refresh.interval.ms", "0"),
        ("initial.state", "stopped"),
    ] {
        let outcome =
            world.turn(|it, turn| it.alter_mirror(turn, &create("m", &[setting]))).outcome;
        let (kind, text) = parts(outcome.expect_err("invalid"));
        assert!(
            kind == InvalidConfig && text.contains(setting.0) && !text.contains("secret"),
            "{text}"
        );
    }
    assert_eq!(world.act(&request(action::STOP)), Err(ResourceNotFound));
    assert!(!world.controller.image().has_mirrors());

    assert!(
        world.act(&create("m", &[("initial.state", "paused"), ("groups.include", "g")])).is_ok()
    );
    assert_eq!(world.act(&create("m", &[])), Err(DuplicateResource));
    assert_eq!(world.act(&request(99)), Err(InvalidRequest));
    assert_eq!(world.act(&of_topic(action::DELETE, "t")), Err(InvalidRequest));
    assert_eq!(world.act(&of_topic(action::STOP, "t")), Err(UnknownTopicOrPartition));
    let mut changes = settings(&[("refresh.interval.ms", "70")]);
    changes.push(MirrorSetting { key: "groups.include".into(), value: None });
    assert!(world.act(&MirrorAction { settings: changes, ..request(action::CONFIGURE) }).is_ok());
    let it = world.controller.image().mirror("m").expect("created");
    assert_eq!(
        (it.state, it.settings.refresh_interval_ms, it.settings.explicit.len()),
        (MirrorState::Paused, 70, 1)
    );
    assert_eq!((0..40).filter(|n| world.act(&create(&format!("m{n}"), &[])).is_ok()).count(), 31);
}

#[test]
fn the_first_mirror_moves_the_producer_ids() {
    let mut world = World::capable(1);
    let allocate = |world: &mut World| {
        let epoch = world.beat(1).epoch;
        world.controller.allocate_producer_ids(BrokerId(1), epoch).outcome.expect("a block").first.0
    };
    assert_eq!(allocate(&mut world), 0);
    let moves = ["m", "n"].map(|name| {
        let before = world.controller.image().clone();
        assert!(
            world.act(&MirrorAction { mirror: name.into(), ..request(action::CREATE) }).is_ok()
        );
        crate::image::delta(&before, world.controller.image()).moves_producer_ids()
    });
    let first = allocate(&mut world);
    assert!(moves == [true, false] && (1 << 40..1 << 53).contains(&first));
    let own = world.controller.image().own_producer_ids();
    let ids = [999, 1_000, first - 1, first, first + 1_000].map(|id| own.contains(ProducerId(id)));
    assert_eq!(ids, [true, false, false, true, false]);
    assert_eq!([999, 1_000, first].map(|id| own.may_collide(ProducerId(id))), [true, false, false]);
}

#[test]
fn a_new_leader_epoch_does_not_overtake_the_state_of_its_mirror() {
    let mut world = World::mirroring(&[]);
    let (old, topic) = (world.controller.image().clone(), world.topic_id("t"));
    let epoch = |image: &crate::image::Image| {
        image.topics().partition(topic, engine::ids::PartitionId(0)).expect("there").leader_epoch
    };
    let leader = world.partition("t", 0).leader.expect("led");
    world.shut_down(leader.0);
    assert!(epoch(&old.with_leaders_of(world.controller.image(), leader)) > epoch(&old));
    assert!(world.act(&request(action::STOP)).is_ok());
    assert_eq!(epoch(&old.with_leaders_of(world.controller.image(), leader)), epoch(&old));
}

#[test]
fn nodes_without_mirrors_prevent_a_start_and_such_brokers_cannot_join() {
    assert_eq!(World::new(1).act(&request(action::CREATE)), Err(PolicyViolation));
    let mut world = World::mirroring(&[]);
    let join = |world: &mut World| {
        let older = World::registration(3, 1, -1);
        world
            .turn(|it, turn| it.register_broker(turn, &older))
            .outcome
            .map(drop)
            .map_err(|it| it.kind)
    };
    assert_eq!(join(&mut world), Err(UnsupportedVersion));
    let older = RegisterController {
        id: BrokerId(9),
        incarnation: Uuid::ONE,
        endpoints: vec![],
        features: vec![],
    };
    assert_eq!(world.controller.register_controller(&older).outcome, Ok(()));
    assert_eq!(world.poll(vec![source("u", 8, &[0])]), [("u".to_owned(), PolicyViolation)]);
    world.stop_all();
    assert_eq!(world.act(&request(action::START)), Err(PolicyViolation));
    assert_eq!(join(&mut world), Ok(()));
}

#[test]
fn a_topic_follows_only_its_source_until_it_is_stopped() {
    let mut world = World::mirroring(&[("topic.properties.exclude", "segment.*")]);
    let set = |world: &mut World, resource, key| {
        let change = alter(resource, &[(key, 0, Some("2"))]);
        world.controller.alter_configs(&change).outcome.remove(0).result.map_err(|it| it.kind)
    };
    let change = |world: &mut World| {
        let topics = vec![GrowTopic { name: "t".into(), count: 3, assignments: None }];
        let grown = world.turn(|it, turn| {
            it.create_partitions(turn, &CreatePartitions { topics, validate_only: false })
        });
        let grown = grown.outcome[0].result.clone().map_err(|it| it.kind);
        [grown, set(world, ConfigResource::topic("t"), "retention.ms"), world.delete_named("t")]
    };
    assert_eq!(change(&mut world), [Err(PolicyViolation); 3]);
    for own in ["min.insync.replicas", "segment.ms"] {
        assert_eq!(set(&mut world, ConfigResource::topic("t"), own), Ok(()));
    }
    assert_eq!(set(&mut world, ConfigResource::mirrors(), "log.retention.ms"), Err(InvalidRequest));
    world.stop_all();
    assert_eq!(change(&mut world), [Ok(()); 3]);
    assert!(world.act(&request(action::DELETE)).is_ok());
    assert!(!world.controller.image().has_mirrors());
}

#[test]
fn a_partition_that_is_added_after_a_failover_begins_above_the_old_primarys_epochs() {
    let mut world = World::mirroring(&[]);
    world.stop_all();
    let topics = vec![GrowTopic { name: "t".into(), count: 3, assignments: None }];
    let _ = world.turn(|it, turn| {
        it.create_partitions(turn, &CreatePartitions { topics, validate_only: false })
    });
    assert_eq!(world.epochs("t"), [5, 2, 5]);
}

#[test]
fn a_new_mirror_does_not_take_over_the_topics_of_a_deleted_one() {
    let mut world = World::mirroring(&[("groups.include", "g")]);
    assert_eq!(world.act(&request(action::DELETE)), Err(PolicyViolation));
    world.stop_all();
    for action in [action::DELETE, action::CREATE, action::START] {
        assert_eq!(world.act(&request(action)), Ok(vec![]));
    }
    assert_eq!(world.poll(vec![source("t", 7, &[3, 0])]), [("t".to_owned(), TopicAlreadyExists)]);
    assert_eq!(world.mirror_state("t"), Stopped);
}

#[test]
fn only_related_topics_are_adopted_and_a_frozen_one_stops_at_once() {
    let mut world = World::mirroring(&[]);
    world.create(vec![topic("own", 1, 1), topic("__consumer_offsets", 1, 1)]);
    let adopt = |world: &mut World, name, source_topic_id, source_is_copy| {
        let adopted = vec![AdoptedTopic {
            topic_id: world.topic_id(name).0,
            source_topic_id,
            source_is_copy,
        }];
        world.act(&MirrorAction { adopted, ..request(action::ADOPT) }).map(|it| it.len())
    };
    let (own, other) = (world.topic_id("own").0, Uuid([9; 16]));
    assert_eq!(adopt(&mut world, "own", other, false), Err(PolicyViolation));
    assert_eq!(adopt(&mut world, "t", other, true), Err(PolicyViolation));
    assert_eq!(adopt(&mut world, "__consumer_offsets", other, true), Err(InvalidRequest));
    for (source, is_copy) in [(own, false), (other, true), (other, false)] {
        assert_eq!(
            (adopt(&mut world, "own", source, is_copy), world.mirror_state("own")),
            (Ok(1), Frozen)
        );
        assert!(world.act(&of_topic(action::STOP, "own")).is_ok());
        assert_eq!([world.mirror_state("own"), world.mirror_state("t")], [Stopped, Mirroring]);
    }
}

#[test]
fn a_cut_needs_a_failed_topic_and_the_epoch_of_its_preview() {
    let mut world = World::mirroring(&[]);
    let id = world.topic_id("t");
    let recover = |world: &mut World, offset, age| {
        let leader_epoch = world.partition("t", 0).leader_epoch.0 - age;
        let cuts = vec![RequestedCut { topic_id: id.0, partition: 0, offset, leader_epoch }];
        world.act(&MirrorAction { cuts, now_ms: 77, ..request(action::RECOVER) }).map(drop)
    };
    assert_eq!(recover(&mut world, 5, 0), Err(PolicyViolation));
    let mut previous = None;
    for offset in [5, 9] {
        assert!(world.deliver(&world.report_of_leader(1, event::FAILED)).is_ok());
        assert_eq!(world.mirror_state("t"), Failed(MirrorFailure::Diverged));
        assert_eq!(recover(&mut world, offset, 1), Err(FencedLeaderEpoch));
        assert_eq!(recover(&mut world, -1, 0), Err(InvalidRequest));
        assert_eq!(
            (recover(&mut world, offset, 0), world.mirror_state("t")),
            (Ok(()), LogAlignment)
        );
        let epoch = world.partition("t", 0).leader_epoch;
        let cut = Cut { epoch, offset: Offset(offset), previous, lowest: Offset(5), time_ms: 77 };
        assert_eq!(world.controller.image().mirror_cut(id, PartitionId(0)), Some(cut));
        previous = Some(epoch);
    }
    world.stop_all();
    assert_eq!(world.delete_named("t"), Ok(()));
    assert_eq!(world.controller.image().mirror_cut(id, PartitionId(0)), None);
}

#[test]
fn the_ids_that_a_source_has_skipped_count_only_between_two_clusters() {
    let mut world = World::mirroring(&[]);
    let unshared = |world: &World| world.controller.image().unshared_producer_ids("m");
    let tell = |world: &mut World, end| {
        let ids = wire::mirror::SkippedProducerIds { start: 0, end, peer: String::new() };
        let report = MirrorReport { skipped_producer_ids: Some(ids), ..world.empty_report(1) };
        assert_eq!(world.deliver(&report), Ok(vec![]));
        unshared(world)
    };
    assert_eq!(unshared(&world), 0..0);
    assert_eq!([9, 0, 7].map(|end| tell(&mut world, end)), [0..9, 0..0, 0..7]);
    world.stop_all();
    assert_eq!(tell(&mut world, 9), 0..7, "a stop keeps them, and a late poll changes nothing");
    assert!(world.act(&request(action::START)).is_ok());
    assert_eq!((unshared(&world), tell(&mut world, 9)), (0..0, 0..9));
    let peer = |world: &World| world.controller.image().skipped_producer_ids().map(|it| it.peer);
    assert_eq!(peer(&world).as_deref(), Some("the source"));

    let of_third = |action| MirrorAction { mirror: "n".into(), ..request(action) };
    assert!(world.act(&of_third(action::CREATE)).is_ok());
    let contact = MirrorReport {
        mirror: "n".into(),
        mirror_id: world.controller.image().mirror("n").expect("created").id,
        source_cluster_id: Some("a third".into()),
        ..world.empty_report(1)
    };
    assert_eq!(world.deliver(&contact), Ok(vec![]));
    assert!([action::STOP, action::DELETE].iter().all(|it| world.act(&of_third(*it)).is_ok()));
    assert_eq!((unshared(&world), peer(&world)), (0..0, None));
}
