//! Nodes that join: their ids, the voters that are chosen among them, and the defaults for topics.

use super::*;
use crate::controller::activate::RegisterController;
use crate::controller::admit::Applicant;
use crate::controller::notes::{self, Note};
use crate::quorum::seats::{self, VoterChangePlan};
use crate::quorum::{QuorumDescription, ReplicaDescription};

const MIN_ISR: &str = "min.insync.replicas";
const NOW_MS: i64 = 100_000;

fn at(host: &str) -> Applicant {
    Applicant {
        id: None,
        is_new: true,
        broker_address: Some(format!("{host}:9092")),
        controller_address: Some(format!("{host}:9093")),
    }
}

impl World {
    fn admit(&mut self, applicant: &Applicant) -> Result<i32, ErrorKind> {
        let outcome = self.turn(|c, turn| c.admit(turn, applicant, &[], &[])).outcome;
        outcome.map(|admitted| admitted.id.0).map_err(|rejection| rejection.kind)
    }

    /// A cluster in which the members 1 and up are brokers and controllers, at the hosts h1 and up.
    fn of_members(members: i32, settings: &[&str]) -> Self {
        let mut world = Self::with_config(members, settings);
        for id in (1..=members).map(BrokerId) {
            let own = Applicant { id: Some(id), is_new: false, ..at(&format!("h{id}")) };
            assert_eq!(world.admit(&own), Ok(id.0));
            let (endpoints, features) = (Vec::new(), Vec::new());
            let request = RegisterController { id, incarnation: Uuid::ONE, endpoints, features };
            world.controller.register_controller(&request).outcome.expect("a new version");
        }
        world
    }

    fn write(&mut self, records: Vec<MetadataRecord>) {
        drop(self.controller.decide(records, ()));
    }

    /// The voter changes for these voters and observers.
    fn seating(
        &self,
        voters: &[ReplicaDescription],
        observers: &[ReplicaDescription],
    ) -> VoterChangePlan {
        let doubted = self.controller.doubted_brokers();
        seats::plan(&quorum(voters, observers), self.controller.image(), &doubted, NOW_MS)
    }

    fn added(&self, voters: &[i32], observers: &[i32]) -> Vec<i32> {
        let live = |ids: &[i32]| ids.iter().map(|id| replica(*id, 0)).collect::<Vec<_>>();
        self.seating(&live(voters), &live(observers)).add.iter().map(|key| key.id.0).collect()
    }

    /// The replicas and the own `min.insync.replicas` of a new topic.
    fn defaults_of(&mut self, new: NewTopic) -> (i16, Option<String>) {
        let mut created = self.create(vec![new]).remove(0).result.expect("created");
        (created.replication_factor, created.configs.remove(MIN_ISR))
    }
}

fn quorum(voters: &[ReplicaDescription], observers: &[ReplicaDescription]) -> QuorumDescription {
    QuorumDescription {
        leader: BrokerId(1),
        epoch: LeaderEpoch(1),
        high_watermark: None,
        voters: voters.to_vec(),
        observers: observers.to_vec(),
        nodes: Vec::new(),
    }
}

fn replica(id: i32, silent_ms: i64) -> ReplicaDescription {
    let seen = Some(NOW_MS - silent_ms);
    let (id, directory) = (BrokerId(id), World::directory(id));
    ReplicaDescription {
        id,
        directory,
        log_end: None,
        last_fetch_ms: seen,
        last_caught_up_ms: seen,
    }
}

#[test]
fn ids_are_new_and_a_repeated_request_gets_the_same() {
    let mut world = World::of_members(2, &[]);
    assert_eq!([world.admit(&at("a")), world.admit(&at("b"))], [Ok(3), Ok(4)]);
    assert_eq!(world.admit(&at("a")), Ok(3));
    assert!(Note::AwaitsShare(BrokerId(3)).is_set(world.controller.image()));
    assert!(!Note::AwaitsShare(BrokerId(2)).is_set(world.controller.image()));
    let observed = world.turn(|c, turn| c.admit(turn, &at("c"), &[BrokerId(40)], &[])).outcome;
    assert_eq!(observed.expect("admitted").id, BrokerId(41));
}

#[test]
fn a_removed_nodes_id_is_not_given_again() {
    let mut world = World::of_members(1, &[]);
    assert_eq!(world.admit(&at("a")), Ok(2));
    world.write(notes::removal(world.controller.image(), BrokerId(2)));
    let by_id = Applicant { id: Some(BrokerId(2)), ..at("a") };
    assert_eq!(world.admit(&by_id), Err(ErrorKind::InvalidRequest));
    assert_eq!(world.admit(&at("a")), Ok(3));
}

#[test]
fn an_empty_node_takes_a_place_only_from_a_dead_one() {
    let mut world = World::of_members(3, &[]);
    let elsewhere = Applicant { id: Some(BrokerId(3)), ..at("new") };
    let before = world.controller.image().clone();
    for applicant in [&at("h2"), &elsewhere] {
        assert_eq!(world.admit(applicant), Err(ErrorKind::DuplicateBrokerRegistration));
    }
    assert_eq!(*world.controller.image(), before);
    world.now += 2 * SESSION_TIMEOUT;
    assert_eq!([world.admit(&at("h2")), world.admit(&elsewhere)], [Ok(2), Ok(3)]);
    assert!(!Note::AwaitsShare(BrokerId(2)).is_set(world.controller.image()));
    assert_eq!(world.admit(&at("h1")), Err(ErrorKind::DuplicateBrokerRegistration));
}

#[test]
fn a_node_waits_for_a_live_nodes_place_only_for_a_session_timeout() {
    let mut world = World::of_members(3, &[]);
    let twin = Applicant { id: Some(BrokerId(3)), ..at("new") };
    let mut outcomes = Vec::new();
    for _ in 0..4 {
        let decided = world.turn(|c, turn| c.admit(turn, &twin, &[], &[BrokerId(3)]));
        outcomes.push(decided.outcome.expect_err("node 3 fetches").kind);
        world.now += SESSION_TIMEOUT * 3 / 4;
    }
    let (waits, exits) = (ErrorKind::DuplicateBrokerRegistration, ErrorKind::InvalidRequest);
    assert_eq!(outcomes, [waits, waits, exits, waits], "the next start waits again");
}

#[test]
fn voters_are_filled_up_to_three_and_never_to_two() {
    let mut world = World::of_members(4, &[]);
    world.start_broker(5, 1, -1);
    assert_eq!(world.added(&[1], &[2]), [0; 0]);
    assert_eq!(world.added(&[1], &[2, 5]), [0; 0], "5 has not joined by --join");
    assert_eq!(world.added(&[1], &[2, 3, 4]), [2, 3]);
    assert_eq!(world.added(&[1, 2, 3], &[4]), [0; 0]);
    let behind = world.seating(&[replica(1, 0)], &[replica(2, 0), replica(3, 5000)]);
    assert_eq!(behind, VoterChangePlan::default());
    drop(world.controller.set_note(Note::NoVote(BrokerId(3)), true));
    assert_eq!(world.added(&[1, 2], &[3]), [0; 0]);
    assert_eq!(world.added(&[1, 2], &[3, 4]), [4]);
}

/// Members 1 and up, each in the rack that a letter names.
fn in_racks(racks: &str) -> World {
    let mut world = World::of_members(i32::try_from(racks.len()).expect("few"), &[]);
    for (id, rack) in (1..).zip(racks.chars()) {
        world.serve(&RegisterBroker { rack: Some(rack.into()), ..World::registration(id, 1, -1) });
    }
    world
}

#[test]
fn a_vote_leaves_a_rack_whose_loss_would_stop_the_quorum() {
    let moved = |world: &World, voters: i32, silent: i32| {
        let all = (1..).take(world.controller.image().brokers().iter().count());
        let all = all.map(|id| replica(id, if id == silent { 5000 } else { 0 }));
        let (voters, observers): (Vec<_>, Vec<_>) = all.partition(|it| it.id.0 <= voters);
        let VoterChangePlan { add, yields, .. } = world.seating(&voters, &observers);
        (yields.map(|it| it.id.0), add.first().map(|it| it.id.0))
    };
    assert_eq!(moved(&in_racks("xxyyz"), 3, 0), (Some(2), Some(5)));
    assert_eq!(moved(&in_racks("xxxyzz"), 5, 0), (Some(3), Some(6)));
    for (racks, voters, silent) in
        [("xyzw", 3, 0), ("xxxy", 3, 0), ("xxyz", 3, 3), ("xxyzw", 4, 0), ("xxyyzw", 5, 0)]
    {
        assert_eq!(moved(&in_racks(racks), voters, silent), (None, None), "{racks}");
    }

    // The next controller finishes a move, unless that needs the vote of a silent node.
    let (mut world, note) = (in_racks("xxyz"), Note::YieldsVote(BrokerId(2)));
    drop(world.controller.write_note(note, Some("3")));
    assert_eq!([moved(&world, 4, 0), moved(&world, 4, 3)], [(Some(2), None), (None, None)]);
    let settled = |voters: &[i32]| {
        let voters: Vec<_> = voters.iter().map(|id| replica(*id, 0)).collect();
        seats::settled(&quorum(&voters, &[]), world.controller.image()) == [note]
    };
    assert_eq!([&[1, 2, 3][..], &[1, 2, 3, 4], &[1, 3, 4]].map(settled), [true, false, true]);
}

#[test]
fn a_new_disk_replaces_only_a_silent_voter() {
    let world = World::of_members(3, &[]);
    let seating = |silent_ms| {
        let old = ReplicaDescription { directory: Uuid([9; 16]), ..replica(3, silent_ms) };
        world.seating(&[replica(1, 0), replica(2, 0), old], &[replica(3, 0)])
    };
    assert_eq!(seating(500), VoterChangePlan::default());
    let VoterChangePlan { remove, add, .. } = seating(5000);
    assert_eq!(remove.map(|key| key.directory), Some(Uuid([9; 16])));
    assert_eq!(add.iter().map(|key| key.directory).collect::<Vec<_>>(), [World::directory(3)]);
}

#[test]
fn a_separate_metadata_directory_votes_unless_another_replica_may_be_the_brokers() {
    let world = World::of_members(3, &[]);
    let on = |disk: u8, silent_ms: i64| ReplicaDescription {
        directory: Uuid([disk; 16]),
        ..replica(3, silent_ms)
    };
    let voters = [replica(1, 0), replica(2, 0)];
    let added = |observers: &[ReplicaDescription]| world.seating(&voters, observers).add.len();
    assert_eq!(added(&[on(8, 0)]), 1);
    assert_eq!(added(&[on(8, 0), on(9, 5000)]), 1);
    assert_eq!(added(&[on(8, 0), on(9, 0)]), 0);
    assert_eq!(added(&[on(8, 0), replica(3, 5000)]), 0);
}

#[test]
fn a_second_process_gets_no_vote_while_the_registered_one_is_silent() {
    let mut world = World::of_members(3, &[]);
    let epoch = world.beat(3).epoch;
    let second = || ReplicaDescription { directory: Uuid([8; 16]), ..replica(3, 0) };
    let silent = |end| ReplicaDescription {
        directory: Uuid([9; 16]),
        log_end: Some(Offset(end)),
        ..replica(3, 5000)
    };
    let voters = [replica(1, 0), replica(2, 0)];
    // The silent replica has the broker's registration, or else it belongs to an earlier process.
    for (end, added) in [(epoch + 1, 0), (epoch, 1)] {
        assert_eq!(world.seating(&voters, &[second(), silent(end)]).add.len(), added);
        let voters = [replica(1, 0), replica(2, 0), silent(end)];
        assert_eq!(world.seating(&voters, &[second()]).add.len(), added);
    }
    // A new leader has never seen the silent process, and has had no heartbeat from it.
    world.controller.doubt_broker(BrokerId(3), epoch);
    assert_eq!(world.seating(&voters, &[second()]), VoterChangePlan::default());
}

#[test]
fn a_replacement_that_was_cut_short_restores_five_voters() {
    let mut world = World::of_members(6, &[]);
    assert_eq!(world.added(&[1, 2, 3, 4], &[5, 6]), [0; 0]);
    drop(world.controller.write_note(Note::AwaitsVote(BrokerId(6)), Some("5")));
    assert_eq!(world.added(&[1, 2, 3, 4], &[5, 6]), [6]);
    assert_eq!(world.added(&[1, 2, 3, 4, 5], &[6]), [0; 0]);
    let settled = |voters: &[i32]| {
        let voters: Vec<_> = voters.iter().map(|id| replica(*id, 0)).collect();
        seats::settled(&quorum(&voters, &[]), world.controller.image()).len()
    };
    assert_eq!([settled(&[1, 2, 3, 4]), settled(&[1, 2, 3, 4, 5]), settled(&[1, 6])], [0, 1, 1]);
}

#[test]
fn two_nodes_that_apply_at_once_do_not_get_one_id() {
    let mut world = World::of_members(1, &[]);
    let seventh = |host| Applicant { id: Some(BrokerId(7)), ..at(host) };
    assert_eq!(world.admit(&seventh("a")), Ok(7));
    assert_eq!(world.admit(&seventh("b")), Err(ErrorKind::DuplicateBrokerRegistration));
    assert_eq!(world.admit(&seventh("a")), Ok(7));
    world.now += 2 * SESSION_TIMEOUT;
    assert_eq!(world.admit(&seventh("b")), Ok(7));
}

#[test]
fn nodes_that_never_come_leave_a_bounded_number_of_notes() {
    let mut world = World::of_members(2, &[]);
    for id in 3..100 {
        assert_eq!(world.admit(&at(&format!("pod{id}"))), Ok(id));
        world.now += 2 * SESSION_TIMEOUT;
    }
    let image = world.controller.image();
    assert_eq!(Note::all(image).filter_map(|(note, _)| note.node()).count(), 2 + 2 * 17);
    assert!(Note::Member(BrokerId(2)).is_set(image));
}

#[test]
fn three_members_give_new_topics_safe_defaults() {
    let two = Some("2".to_owned());
    assert_eq!(World::new(3).defaults_of(topic("t", 1, -1)), (3, two.clone()));
    assert_eq!(World::of_members(2, &[]).defaults_of(topic("t", 1, -1)), (1, None));
    let mut world = World::of_members(3, &[]);
    assert_eq!(world.defaults_of(topic("t", 1, -1)), (3, two.clone()));
    assert_eq!(world.defaults_of(topic("pair", 1, 2)), (2, None));
    let own = NewTopic { replication_factor: -1, ..configured("own", MIN_ISR, Some("3")) };
    assert_eq!(world.defaults_of(own), (3, Some("3".to_owned())));
    // A broker that has shut down keeps its place in new topics.
    let stopping = Heartbeat { want_shutdown: true, ..world.beat(3) };
    for _ in 0..3 {
        for beat in [stopping.clone(), world.beat(1), world.beat(2)] {
            world.turn(|c, turn| c.heartbeat(turn, &beat)).outcome.expect("registered");
        }
    }
    assert!(world.controller.image().brokers().get(BrokerId(3)).is_some_and(|it| it.fenced));
    assert_eq!(world.defaults_of(topic("meanwhile", 1, -1)), (3, two));
}

#[test]
fn an_operators_choice_replaces_the_defaults() {
    let set = ["default.replication.factor=1", "min.insync.replicas=1"];
    let mut world = World::of_members(3, &set);
    assert_eq!(world.defaults_of(topic("t", 1, -1)), (1, None));
    assert_eq!(world.defaults_of(topic("three", 1, 3)), (3, None));
    let mut world = World::of_members(3, &[]);
    let change = ConfigsChange::Incremental(vec![(MIN_ISR.to_owned(), 0, Some("1".to_owned()))]);
    let resources = vec![AlterResource { resource: ConfigResource::cluster_default(), change }];
    drop(world.controller.alter_configs(&AlterConfigs {
        resources,
        validate_only: false,
        may_raise_features: true,
    }));
    assert_eq!(world.defaults_of(topic("t", 1, -1)), (3, None));
}
