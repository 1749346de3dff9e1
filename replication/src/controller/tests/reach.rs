//! Tests of elections that depend on which brokers reach each other. Topic `t` has one partition on
//! brokers 1 to 3.

use super::*;
use crate::cores::PartitionKey;
use crate::names::TRANSACTIONS;
use crate::reach::ProbeVerdict::{Pending, Reached, Unreachable};
use crate::reach::{ProbeResult, ProbeVerdict, Reachability};

impl World {
    /// Sends a heartbeat of `from`, which reaches all brokers but those listed.
    fn probed(&mut self, from: i32, others: &[(i32, ProbeVerdict)]) -> Reachability {
        let probed = self.controller.image().brokers().iter().map(|it| {
            let listed = others.iter().find(|(id, _)| *id == it.id.0);
            ProbeResult { broker: it.id, epoch: it.epoch, reach: listed.map_or(Reached, |it| it.1) }
        });
        let beat = Heartbeat { probed: Some(probed.collect()), ..self.beat(from) };
        let reply = self.turn(|c, turn| c.heartbeat(turn, &beat)).outcome.expect("registered");
        reply.reachability.expect("our controller keeps the reports")
    }

    fn connected(min_isr: &str) -> Self {
        let mut world = Self::replicated(min_isr);
        (1..=3).for_each(|id| drop(world.probed(id, &[])));
        world
    }

    /// Has the leader request this ISR.
    fn request_isr(&mut self, isr: &[i32]) -> Result<(), ErrorKind> {
        let now = self.partition("t", 0);
        let change = AlterIsr {
            topic: self.topic_id("t"),
            partition: PartitionId(0),
            leader_epoch: now.leader_epoch,
            partition_epoch: now.partition_epoch,
            isr: isr.iter().map(|id| (BrokerId(*id), -1)).collect(),
            recovery: LeaderRecovery::Recovered,
        };
        let broker = now.leader.expect("it has a leader");
        let request =
            AlterPartition { broker, epoch: self.beat(broker.0).epoch, partitions: vec![change] };
        let mut outcomes = self.controller.alter_partition(&request).outcome.expect("registered");
        outcomes.remove(0).result.map(drop).map_err(|it| it.kind)
    }

    /// The leader after both kinds of automatic preferred election and after handovers.
    fn settle(&mut self) -> Option<i32> {
        let key = PartitionKey { topic: self.topic_id("t"), partition: PartitionId(0) };
        let elected = self.controller.elect_preferred(&[key]).records.len()
            + self.controller.balance_leaders(9).records.len()
            + self.controller.hand_over().records.len();
        assert!(elected <= 1, "one election has undone another");
        self.leader()
    }

    /// Restarts broker 1, which joins the ISR while the others have reached only its former registration.
    fn restart_first(&mut self) {
        let epoch = self.beat(1).epoch;
        self.shut_down(1);
        self.start_broker(1, 2, epoch);
        let old = [ProbeResult { broker: BrokerId(1), epoch, reach: Reached }];
        self.controller.note_reach(BrokerId(3), Some(&old));
        assert_eq!(self.request_isr(&[2, 3, 1]), Ok(()));
    }
}

#[test]
fn a_restarted_broker_leads_again_only_when_all_others_have_reached_it() {
    let mut world = World::connected("2");
    world.restart_first();
    assert_eq!((world.probed(1, &[]).unreached_by, world.settle()), (ids(&[2, 3]), Some(2)));
    world.probed(2, &[]);
    assert_eq!((world.probed(1, &[]).unreached_by, world.settle()), (ids(&[3]), Some(2)));
    world.fail_over();
    world.probed(2, &[]);
    assert_eq!((world.probed(1, &[]).unreached_by, world.settle()), (ids(&[3]), Some(2)));
    world.probed(3, &[]);
    assert_eq!((world.probed(1, &[]).unreached_by, world.settle()), (ids(&[]), Some(1)));
}

#[test]
fn brokers_that_are_fenced_or_do_not_probe_hold_nothing_back() {
    let mut world = World::connected("1");
    world.restart_first();
    world.send(&world.beat(2));
    world.shut_down(3);
    assert_eq!((world.probed(1, &[]), world.settle()), (Reachability::default(), Some(1)));
    assert_eq!(World::new(1).probed(1, &[]), Reachability::default());
}

#[test]
fn the_successor_of_a_leader_that_stops_is_one_that_is_reached() {
    let mut world = World::connected("1");
    world.probed(3, &[(2, Pending)]);
    world.send(&Heartbeat { want_shutdown: true, ..world.beat(1) });
    assert_eq!(world.leader(), Some(3));
    world.shut_down(3);
    assert_eq!(world.leader(), Some(2), "any leader is better than none");
}

#[test]
fn an_unreachable_leader_hands_over_and_does_not_return_until_it_is_reached() {
    for min_isr in ["1", "2"] {
        let mut world = World::connected(min_isr);
        world.probed(2, &[(1, Unreachable)]);
        assert_eq!(world.settle(), Some(1), "one follower still reaches it");
        world.probed(3, &[(1, Unreachable)]);
        assert_eq!([world.settle(), world.settle()], [Some(2); 2]);
        assert_eq!(world.partition("t", 0).isr, ids(&[1, 2, 3]));
        assert!(world.probed(1, &[]).is_unreachable);
        let demanded = world.controller.elect_leaders(ElectionKind::Preferred, None);
        assert_eq!(demanded.records, []);
        (2..=3).for_each(|id| drop(world.probed(id, &[])));
        assert_eq!(world.settle(), Some(1));
    }
}

#[test]
fn only_a_member_of_the_isr_that_is_reached_takes_over() {
    let mut world = World::connected("1");
    assert_eq!(world.request_isr(&[1, 3]), Ok(()));
    world.probed(1, &[(3, Unreachable)]);
    world.probed(2, &[(1, Unreachable), (3, Unreachable)]);
    world.probed(3, &[(1, Unreachable)]);
    assert_eq!(world.settle(), Some(1), "broker 2 lacks records, and broker 3 is no better");
    world.probed(2, &[(1, Unreachable)]);
    assert_eq!((world.settle(), world.partition("t", 0).isr), (Some(3), ids(&[3])));
}

#[test]
fn one_followers_word_needs_that_of_the_leader() {
    let mut world = World::connected("1");
    world.shut_down(3);
    world.probed(2, &[(1, Pending)]);
    assert_eq!(world.request_isr(&[1]), Err(ErrorKind::IneligibleReplica));
    world.probed(2, &[(1, Unreachable)]);
    assert_eq!(world.settle(), Some(1));
    world.fail_over();
    assert_eq!(world.request_isr(&[1]), Err(ErrorKind::IneligibleReplica));
    world.probed(1, &[]);
    world.probed(2, &[(1, Unreachable)]);
    assert_eq!(world.request_isr(&[1]), Err(ErrorKind::NewLeaderElected));
    assert_eq!(world.settle(), Some(2));
    assert_eq!(world.request_isr(&[2]), Ok(()), "a follower that only lags leaves as usual");
}

#[test]
fn leadership_comes_to_rest_whichever_links_are_cut() {
    let links = [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)];
    for (cuts, min_isr) in (0..1_u32 << links.len()).flat_map(|it| [(it, "1"), (it, "3")]) {
        let mut world = World::connected(min_isr);
        for from in 1..=3 {
            let cut = (0..).zip(links).filter(|(bit, it)| cuts >> bit & 1 == 1 && it.0 == from);
            world.probed(from, &cut.map(|(_, it)| (it.1, Unreachable)).collect::<Vec<_>>());
        }
        let leaders = [(); 4].map(|()| world.settle());
        assert!(leaders[0].is_some() && leaders[1..] == [leaders[1]; 3], "{cuts:b}: {leaders:?}");
    }
}

#[test]
fn a_transaction_coordinator_hands_over_until_it_reaches_every_broker() {
    let mut world = World::connected("2");
    world.create(vec![assigned(TRANSACTIONS, &[(0, &[1, 2, 3])])]);
    let settle = |world: &mut World| {
        let key = PartitionKey { topic: world.topic_id(TRANSACTIONS), partition: PartitionId(0) };
        let elected = world.controller.elect_preferred(&[key]).records.len()
            + world.controller.balance_leaders(9).records.len()
            + world.controller.hand_over_coordinators().records.len();
        assert!(elected <= 1, "one election has undone another");
        world.partition(TRANSACTIONS, 0).leader.map(|id| id.0)
    };
    world.probed(1, &[(2, Unreachable)]);
    world.probed(3, &[(2, Pending)]);
    assert_eq!(settle(&mut world), Some(1), "broker 2 may hang, so no other would do better");
    world.probed(3, &[]);
    assert_eq!([settle(&mut world), settle(&mut world)], [Some(3); 2]);
    assert_eq!((world.partition(TRANSACTIONS, 0).isr.len(), world.settle()), (3, Some(1)));
    assert!(world.controller.elect_leaders(ElectionKind::Preferred, None).records.is_empty());
    world.probed(1, &[(2, Pending)]);
    assert_eq!(settle(&mut world), Some(3));
    world.probed(1, &[]);
    assert_eq!(settle(&mut world), Some(1));
}
