//! Tests of elections after crashes, and of replicas that report themselves offline. Topic `t` has
//! one partition on brokers 1 to 3.

use super::*;
use crate::controller::notes::Note;
use crate::controller::recovery::Integrity::{Crashed, Cut, Lost, OldCopy, Unproven, Whole};
use crate::controller::recovery::{Integrity, LogEnd};
use crate::cores::PartitionKey;

impl World {
    pub(super) fn replicated(min_isr: &str) -> Self {
        let mut world = Self::new(3);
        let configs = vec![("min.insync.replicas".to_owned(), Some(min_isr.to_owned()))];
        world.create(vec![NewTopic { configs, ..assigned("t", &[(0, &[1, 2, 3])]) }]);
        world
    }

    pub(super) fn fail_over(&mut self) {
        let committed = Loader::new(self.controller.image().clone());
        let (options, next) = (self.controller.options.clone(), self.controller.next_offset());
        let activated = Controller::activate(self.now, options, &committed, next, &[]);
        self.controller = activated.expect("known features").0;
    }

    pub(super) fn send(&mut self, beat: &Heartbeat) {
        self.turn(|c, turn| c.heartbeat(turn, beat)).outcome.expect("registered");
    }

    pub(super) fn shut_down(&mut self, id: i32) {
        self.send(&Heartbeat { want_fence: true, ..self.beat(id) });
    }

    fn register_crashed(&mut self, id: i32) {
        let request = Self::registration(id, 2, -1);
        self.turn(|c, turn| c.register_broker(turn, &request)).outcome.expect("may register");
    }

    /// Sends a heartbeat that reports a log with this last epoch and end offset. Returns the leader
    /// afterwards.
    fn report(&mut self, id: i32, log: (i32, i64), integrity: Integrity) -> Option<i32> {
        self.report_log(id, self.log_end(log, integrity))
    }

    fn log_end(&self, (epoch, end): (i32, i64), integrity: Integrity) -> LogEnd {
        LogEnd {
            key: PartitionKey { topic: self.topic_id("t"), partition: PartitionId(0) },
            leader_epoch: self.partition("t", 0).leader_epoch,
            last_epoch: (epoch >= 0).then_some(LeaderEpoch(epoch)),
            end: Some(Offset(end)),
            integrity,
            is_unfinished_copy: false,
        }
    }

    fn report_log(&mut self, id: i32, log: LogEnd) -> Option<i32> {
        self.send(&Heartbeat { log_ends: Some(vec![log]), ..self.beat(id) });
        self.leader()
    }

    fn restart(&mut self, id: i32, log: (i32, i64), integrity: Integrity) -> Option<i32> {
        self.register_crashed(id);
        self.report(id, log, integrity)
    }

    fn set_min_isr(&mut self, resource: ConfigResource, value: &str) {
        let request = alter(resource, &[("min.insync.replicas", 0, Some(value))]);
        assert_eq!(self.controller.alter_configs(&request).outcome[0].result, Ok(()));
    }

    /// Clears the lists of all partitions, as Apache Kafka's controller does.
    fn clear_elr(&mut self) {
        let record = wire::record::metadata::ClearElrRecord { topic_name: String::new() };
        drop(self.controller.decide(vec![record.into()], ()));
    }

    pub(super) fn leader(&self) -> Option<i32> {
        self.partition("t", 0).leader.map(|id| id.0)
    }

    fn assign(&mut self, id: i32, to: Uuid) {
        let assignments = vec![(self.topic_id("t"), PartitionId(0), to)];
        let request =
            AssignDirectories { broker: BrokerId(id), epoch: self.beat(id).epoch, assignments };
        self.controller.assign_directories(&request).outcome.expect("registered");
    }
}

fn after_blackout(min_isr: &str) -> World {
    let mut world = World::replicated(min_isr);
    world.fail_over();
    world
}

#[test]
fn after_a_blackout_any_two_replicas_elect_the_more_complete() {
    for (first, second) in [(1, 2), (1, 3), (2, 1), (3, 1), (2, 3), (3, 2)] {
        for (logs, winner) in [
            ([(0, 10), (0, 20)], second),
            ([(0, 20), (0, 10)], first),
            ([(0, 20), (1, 15)], second),
            // Retention has emptied the second log.
            ([(0, 10), (-1, 20)], second),
        ] {
            let mut world = after_blackout("2");
            assert_eq!(world.restart(first, logs[0], Crashed), None);
            assert_eq!(world.restart(second, logs[1], Crashed), Some(winner), "{logs:?}");
            assert_eq!(world.partition("t", 0).recovery, LeaderRecovery::Recovered);
        }
    }
}

#[test]
fn brokers_whose_sessions_expire_together_are_all_candidates() {
    let mut world = World::replicated("2");
    world.now += SESSION_TIMEOUT * 2;
    while world.controller.fence_stale_broker(world.now).outcome.is_some() {}
    assert_eq!(world.restart(1, (0, 20), Crashed), None);
    assert_eq!(world.restart(2, (0, 10), Crashed), Some(1));
}

#[test]
fn the_next_controller_goes_on_with_the_comparison() {
    let mut world = after_blackout("2");
    assert_eq!(world.restart(1, (0, 10), Crashed), None);
    world.fail_over();
    assert_eq!(world.restart(2, (0, 20), Crashed), None, "broker 1 has to report again");
    assert_eq!(world.report(1, (0, 10), Crashed), Some(2));
}

#[test]
fn a_replica_that_had_left_the_isr_is_no_candidate() {
    let mut world = World::replicated("2");
    [3, 2, 1].into_iter().for_each(|id| world.shut_down(id));
    assert_eq!(world.restart(1, (0, 10), Crashed), None);
    assert_eq!(world.restart(3, (5, 99), Crashed), None);
    assert_eq!(world.restart(2, (0, 20), Crashed), Some(2));
}

#[test]
fn a_follower_that_crashed_under_a_lone_leader_stays_a_candidate() {
    let mut world = World::replicated("2");
    world.shut_down(3);
    assert_eq!(world.restart(2, (0, 20), Crashed), Some(1));
    // The controller never sees the leader die.
    world.register_crashed(1);
    assert_eq!(world.report(1, (0, 10), Crashed), None);
    assert_eq!(world.report(2, (0, 20), Crashed), Some(2));
}

#[test]
fn a_broker_that_was_only_doubted_leads_at_its_next_heartbeat() {
    let mut world = after_blackout("1");
    world.register_crashed(1);
    assert_eq!(world.leader(), None);
    world.send(&world.beat(3));
    let partition = world.partition("t", 0);
    assert_eq!((partition.isr, partition.elr), (ids(&[3]), vec![]), "it commits alone from here");
}

#[test]
fn a_whole_log_needs_no_second_one_and_a_suspect_log_does() {
    assert_eq!(after_blackout("2").restart(1, (0, 10), Whole), Some(1));
    assert_eq!(after_blackout("1").restart(1, (0, 10), Crashed), Some(1));
    for integrity in [Cut, OldCopy, Lost] {
        let mut world = after_blackout("1");
        assert_eq!(world.restart(1, (0, 10), integrity), None);
        assert_eq!(world.restart(2, (0, 20), Crashed), Some(2));
    }
}

#[test]
fn a_log_that_may_be_of_another_history_leads_only_as_the_last_copy() {
    let is_noted = |world: &World| Note::UnprovenLeader.is_set(world.controller.image());
    for integrity in [Unproven, OldCopy] {
        let mut world = after_blackout("2");
        assert_eq!(world.restart(1, (7, 99), integrity), None);
        assert_eq!((world.restart(2, (0, 20), Crashed), is_noted(&world)), (Some(2), false));
    }
    let mut world = World::replicated("1");
    [2, 3, 1].into_iter().for_each(|id| world.shut_down(id));
    assert_eq!(world.restart(2, (0, 10), Crashed), None);
    assert_eq!((world.restart(1, (2_000, 20), Unproven), is_noted(&world)), (Some(1), true));
    assert!(
        world.partition("t", 0).leader_epoch.0 > 2_000,
        "it cannot lead in an epoch of its log"
    );
}

#[test]
fn the_operator_ends_the_wait_and_gets_the_most_complete_replica() {
    let mut world = World::replicated("1");
    [2, 3, 1].into_iter().for_each(|id| world.shut_down(id));
    assert_eq!(world.restart(1, (0, 5), Lost), None);
    assert_eq!(world.restart(2, (0, 10), Crashed), None);
    assert_eq!(world.restart(3, (0, 20), Crashed), None);
    let elected = world.controller.elect_leaders(ElectionKind::Unclean, None).outcome;
    assert_eq!(elected[0].result, Ok(()));
    assert_eq!(world.leader(), Some(3));
}

/// Broker 1 was the last leader, has shut down and stays down. Brokers 2 and 3 were out of sync,
/// and are running again.
fn with_stale_replicas(unclean: &str) -> World {
    let mut world = World::new(3);
    let configs = vec![(UNCLEAN.to_owned(), Some(unclean.to_owned()))];
    world.create(vec![NewTopic { configs, ..assigned("t", &[(0, &[1, 2, 3])]) }]);
    [2, 3, 1].into_iter().for_each(|id| world.shut_down(id));
    for id in [2, 3] {
        world.register_crashed(id);
        world.send(&Heartbeat { log_ends: Some(Vec::new()), ..world.beat(id) });
    }
    world
}

const UNCLEAN: &str = "unclean.leader.election.enable";

#[test]
fn an_unclean_election_by_config_compares_the_running_replicas() {
    let mut world = with_stale_replicas("true");
    assert_eq!(world.report(2, (0, 10), Cut), None);
    assert_eq!(world.report(3, (0, 20), Cut), Some(3));
    assert_eq!(world.partition("t", 0).recovery, LeaderRecovery::Recovering);
}

#[test]
fn an_unclean_election_prefers_any_log_with_records_to_an_unfinished_copy() {
    for (other, winner) in [((0, 10), 2), ((-1, 0), 3)] {
        let mut world = with_stale_replicas("true");
        assert_eq!(world.report(2, other, Crashed), None);
        let copy = LogEnd { is_unfinished_copy: true, ..world.log_end((0, 20), Crashed) };
        assert_eq!(world.report_log(3, copy), Some(winner));
    }
}

#[test]
fn an_unclean_election_by_config_does_not_wait_long_for_a_report() {
    let mut world = with_stale_replicas("true");
    assert_eq!(world.report(2, (0, 10), Cut), None);
    world.now += std::time::Duration::from_secs(4);
    assert_eq!(world.report(2, (0, 10), Cut), Some(2));
}

#[test]
fn allowing_unclean_elections_ends_a_wait_at_the_next_heartbeat() {
    use crate::controller::configs::{AlterConfigs, AlterResource, ConfigsChange};
    let mut world = with_stale_replicas("false");
    assert_eq!(world.report(2, (0, 10), Cut), None);
    assert_eq!(world.report(3, (0, 20), Cut), None);
    let resource = ConfigResource::topic("t");
    let change = ConfigsChange::Replace(vec![(UNCLEAN.to_owned(), Some("true".to_owned()))]);
    let request = AlterConfigs {
        resources: vec![AlterResource { resource, change }],
        validate_only: false,
        may_raise_features: true,
    };
    assert_eq!(world.controller.alter_configs(&request).outcome[0].result, Ok(()));
    assert_eq!(world.report(2, (0, 10), Cut), Some(3));
}

#[test]
fn brokers_that_cannot_report_get_their_last_leader_when_all_are_back() {
    let mut world = after_blackout("2");
    for (id, leader) in [(3, None), (1, None), (2, Some(1))] {
        world.start_broker(id, 2, -1);
        assert_eq!(world.leader(), leader);
    }
    assert_eq!(world.partition("t", 0).recovery, LeaderRecovery::Recovering);
}

#[test]
fn a_replica_in_the_lost_directory_stays_out_until_it_is_assigned_back() {
    let mut world = World::replicated("2");
    world.assign(1, directory::LOST);
    let partition = world.partition("t", 0);
    assert_eq!((world.leader(), &partition.isr), (Some(2), &ids(&[2, 3])));
    let grow = AlterIsr {
        topic: world.topic_id("t"),
        partition: PartitionId(0),
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        isr: [2, 3, 1].map(|id| (BrokerId(id), -1)).into(),
        recovery: LeaderRecovery::Recovered,
    };
    let request =
        AlterPartition { broker: BrokerId(2), epoch: world.beat(2).epoch, partitions: vec![grow] };
    let outcome = world.controller.alter_partition(&request).outcome.expect("registered").remove(0);
    assert_eq!(outcome.result, Err(Rejection::plain(ErrorKind::IneligibleReplica)));
    world.assign(2, directory::LOST);
    world.assign(3, directory::LOST);
    assert_eq!(world.leader(), None);
    world.assign(2, World::directory(2));
    assert_eq!(world.leader(), Some(2));
}

#[test]
fn a_partition_without_a_leader_keeps_its_candidates_when_the_minimum_changes() {
    for resource in [ConfigResource::topic("t"), ConfigResource::cluster_default()] {
        for value in ["1", "3"] {
            let mut world = World::replicated("2");
            [3, 2, 1].into_iter().for_each(|id| world.shut_down(id));
            let before = world.partition("t", 0);
            world.set_min_isr(resource.clone(), value);
            assert_eq!(world.partition("t", 0), before);
            assert_eq!(world.report(3, (0, 5), Whole), None, "it was not in sync");
            assert_eq!(world.report(2, (0, 10), Whole), Some(2));
            assert_eq!(world.partition("t", 0).recovery, LeaderRecovery::Recovered);
        }
    }
}

#[test]
fn lowering_the_minimum_ends_the_wait_for_a_second_crashed_replica() {
    let mut world = after_blackout("2");
    assert_eq!(world.restart(1, (0, 10), Crashed), None);
    world.set_min_isr(ConfigResource::topic("t"), "1");
    assert_eq!(world.report(1, (0, 10), Crashed), Some(1));
}

#[test]
fn a_new_minimum_clears_the_elr_only_where_the_leader_can_now_commit() {
    let mut world = World::new(3);
    world.set_min_isr(ConfigResource::cluster_default(), "3");
    world.create(vec![assigned("t", &[(0, &[1, 2, 3])]), assigned("u", &[(0, &[1, 3])])]);
    world.shut_down(3);
    let elrs = |world: &World| ["t", "u"].map(|topic| world.partition(topic, 0).elr);
    assert_eq!(elrs(&world), [ids(&[3]), ids(&[3])]);
    world.set_min_isr(ConfigResource::cluster_default(), "2");
    assert_eq!(elrs(&world), [vec![], ids(&[3])]);
    world.set_min_isr(ConfigResource::cluster_default(), "1");
    assert_eq!(elrs(&world), [vec![], vec![]]);
}

#[test]
fn a_wait_is_logged_even_if_no_candidate_has_reported_or_none_is_known() {
    for is_cleared in [false, true] {
        let mut world = with_stale_replicas("false");
        if is_cleared {
            world.clear_elr();
        }
        assert_eq!(world.report(2, (0, 10), Whole), None);
        assert_eq!(world.controller.reports.logged_waits(), 1);
    }
}

#[test]
fn a_sole_replica_leads_again_after_another_controller_has_cleared_its_elr() {
    let mut world = World::new(1);
    world.create(vec![assigned("t", &[(0, &[1])])]);
    world.shut_down(1);
    world.clear_elr();
    assert_eq!(world.report(1, (0, 10), Whole), Some(1));
}
