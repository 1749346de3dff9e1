//! A heartbeat is no proof of service: three nodes, of which one has a wrong name in DNS or a slow disk.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use config::Config;
use engine::ids::{BrokerId, CoreId, PartitionId};
use engine::rt::sim::{Crash, Firewall, NodeId, SimOptions, World};
use net_core::peer::greeting;
use net_metrics::{Report, health};
use replication::names::TRANSACTIONS;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;

use super::replicas::{create, create_named};
use super::{fetch, produce, transactions};
use crate::boot::{self, Handle};
use crate::testing::{Client, Lines};

const SECOND: Duration = Duration::from_secs(1);
const IDS: [i32; 3] = [1, 2, 3];
const DEDICATED: [i32; 3] = [4, 5, 6];
/// Each heartbeat needs a new connection, while those that fetch the metadata stay open.
const RECONNECTING: &[&str] =
    &["connections.max.idle.ms=2000", "broker.heartbeat.interval.ms=2500"];
const CLOSED_CONTROLLER: &str = "no longer counts towards that controller's majority";

/// Three brokers, which usually are the voters too. Only their broker listeners are advertised by name.
struct Three {
    world: World,
    /// The machines by node id. Nothing listens on machine 0, and any dedicated controllers follow brokers 1 to 3.
    machines: Vec<NodeId>,
    handles: [Option<Handle>; 7],
    voters: [i32; 3],
    settings: &'static [&'static str],
}

impl Three {
    /// Topic `t` has one partition, whose preferred leader is broker 1.
    fn start(seed: u64, min_isr: &'static str) -> Self {
        Self::start_with(seed, min_isr, &[])
    }

    fn start_with(seed: u64, min_isr: &'static str, settings: &'static [&'static str]) -> Self {
        Self::start_on(seed, IDS, min_isr, settings)
    }

    fn start_on(
        seed: u64,
        voters: [i32; 3],
        min_isr: &'static str,
        settings: &'static [&'static str],
    ) -> Self {
        let world = World::new(seed, SimOptions::default());
        let machines = (0..=voters[2]).map(|_| world.add_node(1)).collect();
        let mut three = Self { world, machines, handles: Default::default(), voters, settings };
        voters.into_iter().filter(|id| !IDS.contains(id)).for_each(|id| three.boot(id));
        for id in IDS {
            three.point(id, id);
            three.boot(id);
        }
        three.until("all have caught up", 30, |it| IDS.iter().all(|id| it.missing(*id).is_empty()));
        three.at(1, async move |client| {
            create(client, &IDS, &[("min.insync.replicas", min_isr)]).await;
        });
        three.world.run_for(SECOND);
        three
    }

    fn machine(&self, id: i32) -> NodeId {
        self.machines[id as usize]
    }

    /// Lets the name of a broker resolve to the machine `to`.
    fn point(&self, id: i32, to: i32) {
        self.world.set_host(&format!("broker{id}"), &[self.world.ip(self.machine(to))]);
    }

    fn boot(&mut self, id: i32) {
        let ip = |id| self.world.ip(self.machine(id));
        let (own, voters) =
            (ip(id), self.voters.map(|id| format!("{id}@{}:9093", ip(id))).join(","));
        let (plain, controller) =
            (format!("PLAINTEXT://{own}:9092"), format!("CONTROLLER://{own}:9093"));
        let named = format!("PLAINTEXT://broker{id}:9092");
        let (roles, listeners, advertised) = match (IDS.contains(&id), self.voters.contains(&id)) {
            (true, true) => ("broker,controller", format!("{plain},{controller}"), named),
            (true, false) => ("broker", plain, named),
            (false, _) => ("controller", controller.clone(), controller),
        };
        let config = Config::builder()
            .set("log.dirs=/data")
            .set("odradek.journal.bytes=0")
            .set("cluster.id=AAAAAAAAAAAAAAAAAAAAAg")
            .set("controller.listener.names=CONTROLLER")
            .set("replica.lag.time.max.ms=6000")
            .set(&format!("node.id={id}"))
            .set(&format!("process.roles={roles}"))
            .set(&format!("listeners={listeners}"))
            .set(&format!("advertised.listeners={advertised}"))
            .set(&format!("controller.quorum.voters={voters}"));
        let config = self.settings.iter().fold(config, |config, it| config.set(it));
        let (starts, handle) = boot::core_starts(config.build().expect("valid"), 1, |_| ());
        self.handles[id as usize] = Some(handle);
        for start in starts {
            self.world.start_core(self.machine(id), CoreId(0), move |rt| async move {
                boot::run(rt, start).await.expect("the node runs");
            });
        }
    }

    fn restart(&mut self, id: i32) {
        self.world.crash(self.machine(id), Crash::Kill);
        self.world.restart(self.machine(id));
        self.world.run_for(SECOND);
        self.boot(id);
    }

    fn close_controller_port(&self, callers: std::ops::RangeInclusive<i32>, of: i32) {
        for id in callers.filter(|id| *id != of) {
            self.world.close_port(self.machine(id), self.machine(of), 9093, Firewall::DropsNew);
        }
    }

    fn slow_down(&self, id: i32, (min, max): (Duration, Duration)) {
        self.world.set_disk(self.machine(id), Path::new("/data"), |disk| {
            (disk.latency_min, disk.latency_max, disk.hiccup_one_in) = (min, max, 0);
        });
    }

    fn report(&self, id: i32) -> Report {
        let handle = self.handles[id as usize].as_ref().expect("it runs");
        let report = handle.admin.call(false).expect("it runs");
        self.world.run_until(60 * SECOND, || !report.is_empty());
        report.try_recv().expect("it responds")
    }

    /// Why `/caughtupz` fails.
    fn missing(&self, id: i32) -> Vec<String> {
        health::missing_to_catch_up(&self.report(id))
    }

    /// The leader of `t-0`, its epoch, and the size of its ISR.
    fn partition(&self) -> (i32, i32, usize) {
        let image = self.report(2).image;
        let topic = image.topics().named("t").expect("it exists");
        let it = topic.partition(PartitionId(0)).expect("it exists");
        (it.leader.map_or(-1, |id| id.0), it.leader_epoch.0, it.isr.len())
    }

    /// The active controller and its epoch.
    fn controller(&self) -> Option<(i32, i32)> {
        self.voters.into_iter().find_map(|id| Some((id, self.report(id).quorum?.epoch.0)))
    }

    fn until(&self, what: &str, seconds: u32, holds: impl Fn(&Self) -> bool) {
        let holds = (0..4 * seconds).any(|_| {
            self.world.run_for(SECOND / 4);
            holds(self)
        });
        assert!(holds, "not within {seconds} s: {what}; {:?}", IDS.map(|id| self.missing(id)));
    }

    fn at<T: 'static>(&self, id: i32, task: impl AsyncFnOnce(&mut Client) -> T + 'static) -> T {
        let rt = self.world.client_rt();
        let addr = SocketAddr::new(self.world.ip(self.machine(id)), 9092);
        let task = async move { task(&mut Client::connect(&rt, addr).await).await };
        self.world.block_on(60 * SECOND, task).expect("the client ends in time")
    }

    fn write(&self, id: i32) -> (ErrorCode, i64) {
        self.at(id, async |client| produce(client, "t", 0, &["x"]).await)
    }
}

#[test]
fn a_restarted_broker_neither_leads_nor_has_caught_up_until_its_name_resolves() {
    let mut three = Three::start(1, "2");
    three.point(1, 0);
    three.restart(1);
    three.until("it is in sync", 20, |it| matches!(it.partition(), (2 | 3, _, 3)));
    let before = three.partition();
    three.world.run_for(10 * SECOND);
    assert_eq!(three.partition(), before);
    assert_eq!(
        three.missing(1),
        ["brokers that have not reached its advertised address: 2, such as broker 2"]
    );
    assert_eq!([three.missing(2).len(), three.missing(3).len()], [0, 0]);
    three.point(1, 1);
    three.until("it leads again", 10, |it| it.partition().0 == 1 && it.missing(1).is_empty());
}

#[test]
fn a_leader_that_its_followers_cannot_reach_hands_over_without_a_loss() {
    for (seed, min_isr) in [(2, "1"), (3, "2")] {
        let three = Three::start(seed, min_isr);
        assert_eq!(three.write(1), (ErrorCode::NONE, 0));
        three.point(1, 0);
        three.world.run_for(SECOND);
        for id in [2, 3] {
            three.world.reset_connections(three.machine(1), three.machine(id));
        }
        assert_eq!(three.write(1).0, ErrorCode::NOT_LEADER_OR_FOLLOWER, "no other replica has it");
        three.until("all know the successor", 1, |it| it.partition() == (2, 1, 3));
        assert_eq!(three.write(2), (ErrorCode::NONE, 1));
        let (code, end, _) = three.at(2, async |client| fetch(client, "t", 0, 0, 0).await);
        assert_eq!((code, end), (ErrorCode::NONE, 2));
        three.world.run_for(12 * SECOND);
        assert_eq!(three.partition(), (2, 1, 3), "the leadership does not return yet");
        assert_eq!(IDS.map(|id| three.missing(id).len()), [1, 0, 0]);
        three.point(1, 1);
        three.until("it leads again", 10, |it| it.partition().0 == 1 && it.missing(1).is_empty());
    }
}

#[test]
fn a_leader_hands_over_although_the_open_connections_of_the_probes_still_work() {
    let mut three = Three::start(6, "2");
    three.restart(1);
    three.until("it has caught up", 20, |it| it.partition().0 != 1 && it.missing(1).is_empty());
    let (_, epoch, _) = three.partition();
    three.world.set_host("broker1", &[]);
    three.until("it leads, and hands over", 20, |it| it.partition().1 >= epoch + 2);
    let (leader, _, in_sync) = three.partition();
    assert!(leader != 1 && in_sync == 3, "{:?}", three.partition());
    three.world.run_for(SECOND);
    assert_eq!(three.write(leader).0, ErrorCode::NONE);
}

#[test]
fn a_transaction_ends_although_its_coordinator_cannot_reach_the_leader() {
    for firewall in [Firewall::Drops, Firewall::DropsNew] {
        let three = Three::start_with(2, "2", &["transaction.state.log.num.partitions=1"]);
        three.at(2, async |client| create_named(client, TRANSACTIONS, &[2, 1, 3], &[]).await);
        three.world.run_for(SECOND);
        let producer = three.at(2, async |client| transactions::init(client, "id").await);
        let written =
            three.at(1, async move |it| transactions::write(it, 12, "id", producer, 0, &[0]).await);
        assert_eq!(written, [ErrorCode::NONE]);
        three.world.close_port(three.machine(2), three.machine(1), 9092, firewall);
        three.at(2, async move |client| transactions::end(client, 5, "id", producer, true).await);
        three.until("the transaction ends", 30, |it| {
            it.at(1, async |client| transactions::stable_from(client, 0, 0).await).0 > 1
        });
    }
}

#[test]
fn a_controller_with_a_slow_disk_resigns_unless_all_disks_are_slow() {
    let three = Three::start(4, "2");
    let (slow, _) = three.controller().expect("there is one");
    three.slow_down(slow, (SECOND / 2, SECOND));
    three.until("another takes over", 30, |it| it.controller().is_some_and(|now| now.0 != slow));
    let is_slow = |id| three.report(id).sync_time.expect("it syncs") >= SECOND / 2;
    assert_eq!(IDS.map(is_slow), IDS.map(|id| id == slow));

    let three = Three::start(5, "2");
    let before = (three.controller(), three.partition());
    for id in IDS {
        three.slow_down(id, (SECOND / 5, SECOND / 3));
    }
    three.world.run_for(40 * SECOND);
    assert_eq!((three.controller(), three.partition()), before);
}

#[test]
fn a_controller_that_accepts_no_new_connections_is_replaced_before_it_fences_a_broker() {
    for voters in [IDS, DEDICATED] {
        let three = Three::start_on(7, voters, "2", RECONNECTING);
        let ((closed, _), before) = (three.controller().expect("there is one"), three.partition());
        let lines = Lines::of(CLOSED_CONTROLLER);
        tracing::subscriber::with_default(lines.clone(), || {
            three.close_controller_port(1..=voters[2], closed);
            three.until("another takes over", 15, |it| {
                it.controller().is_some_and(|now| now.0 != closed)
            });
        });
        if voters == DEDICATED {
            assert_eq!(lines.take().len(), 2, "each of the other voters warns once");
        }
        three.world.run_for(15 * SECOND);
        assert_eq!(three.partition(), before, "{voters:?}");
        assert_eq!(three.write(1).0, ErrorCode::NONE);
    }
}

#[test]
fn no_voter_blames_the_network_for_a_controller_that_stops_or_crashes() {
    for crash in [None, Some(Crash::Kill), Some(Crash::PowerLoss)] {
        let three = Three::start_on(7, DEDICATED, "2", &["broker.heartbeat.interval.ms=200"]);
        let (gone, _) = three.controller().expect("there is one");
        let lines = Lines::of(CLOSED_CONTROLLER);
        tracing::subscriber::with_default(lines.clone(), || {
            match crash {
                Some(crash) => three.world.crash(three.machine(gone), crash),
                None => three.handles[gone as usize].as_ref().expect("it runs").stop(),
            }
            three.world.run_for(8 * SECOND);
        });
        let leads = |id| id != gone && three.report(id).quorum.is_some();
        assert!(DEDICATED.into_iter().any(leads), "{crash:?}");
        assert_eq!(lines.take(), Vec::<String>::new(), "{crash:?}");
    }
}

#[test]
fn a_dedicated_controller_stays_if_its_voters_reach_it_or_could_elect_no_other() {
    let three = Three::start_on(7, DEDICATED, "2", RECONNECTING);
    let before = three.controller().expect("there is one");
    three.close_controller_port(1..=1, before.0);
    three.world.run_for(12 * SECOND);
    DEDICATED.into_iter().for_each(|id| three.close_controller_port(4..=6, id));
    three.world.run_for(12 * SECOND);
    assert_eq!(three.controller(), Some(before));
}

#[test]
fn a_voter_that_alone_cannot_connect_to_the_controller_learns_that_it_is_fenced() {
    let three = Three::start_with(9, "2", RECONNECTING);
    let before = three.controller().expect("there is one");
    let cut_off = before.0 % 3 + 1;
    three.world.close_port(
        three.machine(cut_off),
        three.machine(before.0),
        9093,
        Firewall::DropsNew,
    );
    three.until("it knows", 15, |it| {
        !it.report(cut_off).image.brokers().is_active(BrokerId(cut_off))
    });
    assert_eq!(three.controller(), Some(before));
}

#[test]
fn a_leader_shrinks_the_isr_although_the_controller_accepts_no_new_connections() {
    let mut clusters = (10..20).map(|seed| Three::start(seed, "2"));
    let three = clusters.find(|it| it.controller().is_some_and(|(id, _)| id == 2)).expect("a seed");
    // Only the connections that are in steady use stay open for so long.
    three.world.run_for(70 * SECOND);
    three.world.close_port(three.machine(1), three.machine(2), 9093, Firewall::DropsNew);
    three.world.close_port(three.machine(3), three.machine(1), 9092, Firewall::Drops);
    assert_eq!(three.write(1).0, ErrorCode::NONE);
    assert_eq!(three.partition(), (1, 0, 2));
}

#[test]
fn a_client_that_takes_a_new_broker_for_the_leader_is_disconnected() {
    let three = Three::start(8, "2");
    let rejections = || {
        let rt = three.world.client_rt();
        three.at(2, async move |client| {
            for count in 1..10 {
                assert_eq!(
                    produce(client, "t", 0, &["x"]).await.0,
                    ErrorCode::NOT_LEADER_OR_FOLLOWER
                );
                rt.sleep(SECOND).await;
                if client.call(ApiKey::ApiVersions, 3, &greeting(), |_| ()).await.is_none() {
                    return Some(count);
                }
            }
            None
        })
    };
    assert_eq!(rejections(), Some(3));
    three.world.run_for(300 * SECOND);
    assert_eq!(rejections(), None, "no name is that late");
}
