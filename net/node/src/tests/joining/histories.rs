//! Nodes with the records of two histories of one cluster. No replica enters the ISR with other records than its
//! leader's, no bytes are lost, and both sides report the conflict.

use std::assert_matches;
use std::path::Path;

use engine::batch::header::Batches;
use engine::ids::{LeaderEpoch, Offset, PartitionId};
use engine::partition::{ReadBound, ReadSpec};
use engine::rt::sim::FileTree;
use replication::cores::PartitionKey;
use replication::image::Partition;
use wire::error_code::ErrorCode;
use wire::msg::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse,
};
use wire::msg::describe_facts::HistoryConflict;

use super::slips::{LOG, SNAPSHOTS};
use super::*;
use crate::tests::produce;

const PARTITIONS: [i32; 3] = [0, 1, 2];
const MARKER: &str = "/disk0/odradek-unproven";

/// The offset, leader epoch and checksum of each batch of a replica.
type Log = Vec<(Offset, LeaderEpoch, u32)>;

fn core_of(machine: usize) -> Rc<ApiCore> {
    SERVING.with_borrow(|all| all[machine].clone()).expect("it serves")
}

/// A partition of the topic `t`, as the node with the newest metadata knows it.
fn partition(index: i32) -> Option<(PartitionKey, Partition)> {
    let image = serving().iter().map(|it| it.image()).max_by_key(|it| it.provenance().end)?;
    let (topic, partition) = (image.topics().named("t")?, PartitionId(index));
    Some((
        PartitionKey { topic: topic.id, partition },
        Partition::clone(topic.partition(partition)?),
    ))
}

fn conflicts() -> Vec<HistoryConflict> {
    let replicas = serving().into_iter().filter_map(|it| Some(it.quorum.replica.get()?.facts()));
    replicas.flat_map(|it| it.conflicts).collect()
}

impl Machines {
    /// Three voters, with records in the topic `t` on all of them.
    fn with_records(seed: u64) -> Self {
        let machines = Self::cluster(seed, 3);
        machines.until_voters(&[1, 2, 3]);
        machines.fill_topic(0, &[("retention.ms", "-1")]);
        machines
    }

    /// Creates the topic `t` on three brokers, and writes to it.
    fn fill_topic(&self, machine: usize, configs: &'static [(&str, &str)]) {
        let (rt, addr) = (self.world.client_rt(), self.addr(machine));
        let code = self.run(async move {
            let configs =
                configs.iter().map(|(name, it)| CreatableTopicConfig { name, value: Some(it) });
            let topic = CreatableTopic {
                name: "t",
                num_partitions: 3,
                replication_factor: 3,
                configs: configs.collect(),
                ..CreatableTopic::default()
            };
            let request = CreateTopicsRequest { topics: vec![topic].into(), ..Default::default() };
            let code = |cur: &mut wire::cursor::Cursor<'_>| {
                CreateTopicsResponse::decode(cur, 5).ok()?.topics.first().map(|it| it.error_code)
            };
            Client::connect(&rt, addr).await.call(ApiKey::CreateTopics, 5, &request, code).await
        });
        assert_eq!(code, Some(Some(0)));
        self.write("old", 2);
        self.pass(Duration::from_secs(1));
    }

    fn start(&self, machine: usize) {
        self.boot(machine, &[&self.join_three()]);
    }

    fn until_in_sync(&self, count: usize) {
        let is_in_sync = |index: &i32| {
            partition(*index).is_some_and(|(_, it)| it.leader.is_some() && it.isr.len() == count)
        };
        self.until("the replicas are in sync", || {
            serving().iter().filter(|it| it.node.config.roles().broker).count() == count
                && PARTITIONS.iter().all(is_in_sync)
        });
        self.pass(Duration::from_secs(1));
    }

    /// Appends `count` batches to each partition.
    fn write(&self, value: &'static str, count: usize) {
        for index in PARTITIONS.into_iter().flat_map(|it| vec![it; count]) {
            self.until("a write is acknowledged", || {
                let leader = partition(index).and_then(|(_, it)| it.leader);
                let machine =
                    (0..MACHINES).find(|it| leader.is_some_and(|of| id(*it) == Some(of.0)));
                machine.is_some_and(|machine| {
                    let (rt, addr) = (self.world.client_rt(), self.addr(machine));
                    self.run(async move {
                        let mut client = Client::connect(&rt, addr).await;
                        produce(&mut client, "t", index, &[value]).await.0 == ErrorCode::NONE
                    })
                })
            });
        }
    }

    fn logs(&self, machine: usize) -> [Log; 3] {
        PARTITIONS.map(|index| {
            let key = partition(index).expect("it exists").0;
            let log = core_of(machine).partitions.open(key).expect("it is open");
            self.run(async move {
                let mut found = Log::new();
                while (found.len() as i64) < log.offsets().log_end.0 {
                    let (from, up_to) = (Offset(found.len() as i64), ReadBound::LogEnd);
                    let spec = ReadSpec { from, max_bytes: 1 << 20, at_least_one: true, up_to };
                    let read = log.read(spec).await.expect("it is intact");
                    let bytes: Vec<u8> = read.slices.iter().flat_map(|it| it.to_vec()).collect();
                    let batches = Batches::new(&bytes).map(|it| it.expect("a batch"));
                    found.extend(batches.map(|it| (it.base_offset, it.leader_epoch, it.crc)));
                }
                found
            })
        })
    }

    fn exists(&self, machine: usize, path: &'static str) -> bool {
        let rt = self.on_disk(machine);
        self.run(async move { rt.exists(Path::new(path)).await }).expect("a sound disk")
    }

    fn remove(&self, machine: usize, path: &'static str) {
        let rt = self.on_disk(machine);
        let removed = self.run(async move {
            match path == LOG {
                true => rt.remove_dir_all(Path::new(path)).await,
                false => rt.remove_file(Path::new(path)).await,
            }
        });
        removed.expect("it exists");
    }

    /// The number of partitions of which a machine has set records aside.
    fn set_aside(&self, machine: usize) -> usize {
        let has_file = |index: &i32| {
            let (rt, dir) = (self.on_disk(machine), format!("/disk0/t-{index}"));
            let files =
                self.run(async move { rt.list_dir(Path::new(&dir)).await }).expect("listed");
            files.iter().any(|it| it.name.to_string_lossy().ends_with(".aside.odradek"))
        };
        PARTITIONS.iter().filter(|it| has_file(it)).count()
    }

    /// A snapshot of the volume of a node that runs.
    fn snapshot(&self, machine: usize) -> FileTree {
        self.world.files(self.nodes[machine], Crash::Kill)
    }

    /// Stops a node, and gives it the volume of a snapshot.
    fn restore_volume(&self, machine: usize, snapshot: &FileTree) {
        let empty = self.world.back_up(self.world.add_node(1));
        self.restore(machine, &empty);
        self.world.load_files(self.nodes[machine], snapshot).expect("the disk is empty");
    }

    /// Takes a snapshot of each volume. The leaders change, and records are written, before that of the third. Also
    /// returns that machine's logs.
    fn snapshots_of_different_moments(&self) -> ([FileTree; 3], [Log; 3]) {
        let [first, second] = [0, 1].map(|machine| self.snapshot(machine));
        for machine in [0, 1, 0, 1] {
            self.kill(machine);
            self.write("before", 1);
            self.start(machine);
            self.until_in_sync(3);
        }
        ([first, second, self.snapshot(2)], self.logs(2))
    }

    /// Restores all volumes, and lets the two older ones write a history of their own, with the leader epochs of
    /// the third. That machine is left stopped.
    fn restore_the_older_ones_first(&self) {
        let (snapshots, newest) = self.snapshots_of_different_moments();
        (0..3).for_each(|machine| self.restore_volume(machine, &snapshots[machine]));
        (0..2).for_each(|machine| self.start(machine));
        self.until_in_sync(2);
        self.write("after", 5);
        let deceives = |(own, other): (&Log, &Log)| {
            own.iter().zip(other).any(|(own, other)| own.1 == other.1 && own.2 != other.2)
        };
        assert!(
            self.logs(0).iter().zip(&newest).any(deceives),
            "the leader epochs show no difference"
        );
    }

    fn assert_the_third_has_given_up_its_records(&self) {
        self.until_in_sync(3);
        assert_eq!(self.logs(2), self.logs(0));
        assert_eq!((self.set_aside(2), self.exists(2, MARKER)), (3, false));
    }
}

#[test]
fn a_rejected_node_is_reported_and_returns_without_the_records_of_its_history() {
    let machines = Machines::with_records(1);
    let third = id(2).expect("it serves");
    machines.restore_the_older_ones_first();
    machines.start(2);
    machines.pass(Duration::from_secs(20));
    assert_eq!(conflicts().iter().map(|it| it.node).collect::<Vec<_>>(), [third]);

    machines.kill(2);
    machines.remove(2, LOG);
    machines.start(2);
    machines.assert_the_third_has_given_up_its_records();
    machines.until("the conflict has ended", || conflicts().is_empty());
}

#[test]
fn a_crash_after_the_metadata_was_fetched_again_does_not_prove_the_records() {
    let machines = Machines::with_records(1);
    machines.restore_the_older_ones_first();
    machines.remove(2, LOG);
    let registrations = || core_of(0).image().brokers().iter().map(|it| it.epoch).max();
    let before = registrations();
    machines.start(2);
    // A broker registers when it has fetched the metadata, and before it opens its logs.
    let has_registered = (0..30_000).any(|_| {
        machines.pass(Duration::from_millis(1));
        registrations() != before
    });
    machines.kill(2);
    assert!(has_registered && machines.exists(2, MARKER) && machines.set_aside(2) < 3);
    machines.start(2);
    machines.assert_the_third_has_given_up_its_records();
}

#[test]
fn a_snapshot_of_the_metadata_proves_no_records() {
    let machines = Machines::with_records(1);
    machines.restore_the_older_ones_first();
    // The quorum's epoch passes that of the third node, which would otherwise see the difference.
    for _ in 0..6 {
        (0..2).for_each(|machine| machines.kill(machine));
        (0..2).for_each(|it| {
            machines.boot(it, &[&machines.join_three(), SNAPSHOTS[0], SNAPSHOTS[1]])
        });
        machines.until_in_sync(2);
    }
    machines.world.run_for(Duration::from_secs(330));
    machines.start(2);
    machines.assert_the_third_has_given_up_its_records();
}

/// The metadata log is on a volume of its own, whose snapshot is older than that of the partitions.
#[test]
fn a_metadata_log_proves_no_records_of_later_leader_epochs() {
    let machines = with_older_metadata_log();
    machines.start(2);
    machines.assert_the_third_has_given_up_its_records();
}

#[test]
fn an_older_metadata_log_that_has_caught_up_before_a_crash_proves_no_more() {
    let machines = with_older_metadata_log();
    let registrations = || core_of(0).image().brokers().iter().map(|it| it.epoch).max();
    let before = registrations();
    machines.start(2);
    let has_registered = (0..30_000).any(|_| {
        machines.pass(Duration::from_millis(1));
        registrations() != before
    });
    machines.kill(2);
    assert!(has_registered && machines.exists(2, MARKER) && machines.set_aside(2) < 3);
    machines.start(2);
    machines.assert_the_third_has_given_up_its_records();
}

/// Leaves the third machine stopped, with records of another history and a metadata log from before they parted.
fn with_older_metadata_log() -> Machines {
    let machines = Machines::with_records(1);
    let copy = |from: &'static str, to: &'static str| {
        let rt = machines.on_disk(2);
        machines.run(async move {
            rt.create_dir_all(Path::new(to)).await?;
            for file in rt.list_dir(Path::new(from)).await? {
                let bytes = rt.read_file(&Path::new(from).join(&file.name), 1 << 30).await?;
                rt.replace_file(&Path::new(to).join(&file.name), &bytes).await?;
            }
            std::io::Result::Ok(())
        })
    };
    copy(LOG, "/older").expect("copied");
    machines.restore_the_older_ones_first();
    [LOG, "/disk0/odradek-metadata-end"].into_iter().for_each(|it| machines.remove(2, it));
    copy("/older", LOG).expect("copied");
    machines
}

/// Follows "Restore from volume snapshots" in the manual.
#[test]
fn the_cluster_keeps_all_records_of_the_newest_volume_if_that_starts_first() {
    for (seed, second) in [(1, 0), (2, 1)] {
        let machines = Machines::with_records(seed);
        let (snapshots, newest) = machines.snapshots_of_different_moments();
        (0..3).for_each(|machine| machines.restore_volume(machine, &snapshots[machine]));
        [2, second].into_iter().for_each(|machine| machines.start(machine));
        machines.until("both serve", || serving().len() == 2);
        machines.start(1 - second);
        machines.until_in_sync(3);
        for machine in 0..3 {
            assert_eq!((machines.logs(machine), machines.set_aside(machine)), (newest.clone(), 0));
        }
    }
}

#[test]
fn a_restart_compares_nothing_and_a_lost_metadata_log_costs_no_records() {
    let machines = Machines::with_records(1);
    let logs = machines.logs(2);
    machines.kill(2);
    machines.start(2);
    machines.until("it serves", || id(2).is_some());
    assert!(core_of(2).node.checks.unproven.is_empty());
    machines.until_in_sync(3);
    assert!(!machines.exists(2, MARKER));

    machines.kill(2);
    machines.remove(2, LOG);
    machines.start(2);
    machines.until_in_sync(3);
    assert_eq!((machines.logs(2), machines.set_aside(2)), (logs, 0));
    assert!(!machines.exists(2, MARKER));
}

/// One controller, and three brokers with the topic `t`.
fn with_brokers(configs: &'static [(&str, &str)]) -> Machines {
    let machines = Machines::new(1);
    (0..4).for_each(|machine| start_apart(&machines, machine));
    machines.until("all serve", || serving().len() == 4);
    machines.fill_topic(1, configs);
    machines
}

/// Starts the first machine as the controller, or another as a broker.
fn start_apart(machines: &Machines, machine: usize) {
    let (role, listener) = match machine {
        0 => ("controller", format!("CONTROLLER://{}", machines.controller(0))),
        _ => ("broker", format!("PLAINTEXT://{}", machines.addr(machine))),
    };
    let settings = [
        format!("node.id={}", machine + 1),
        format!("process.roles={role}"),
        format!("listeners={listener}"),
        format!("controller.quorum.voters=1@{}", machines.controller(0)),
        "controller.listener.names=CONTROLLER".to_owned(),
    ];
    machines.boot(machine, &settings.each_ref().map(String::as_str));
}

#[test]
fn the_last_replica_in_sync_keeps_its_records_and_leads_without_its_metadata_log() {
    let machines = with_brokers(&[("retention.ms", "-1"), ("min.insync.replicas", "1")]);
    (2..4).for_each(|machine| machines.kill(machine));
    machines.until_in_sync(1);
    machines.write("last", 2);
    let logs = machines.logs(1);
    machines.kill(1);
    machines.remove(1, LOG);
    (1..4).for_each(|machine| start_apart(&machines, machine));
    machines.until_in_sync(3);
    assert!((1..4).all(|it| machines.logs(it) == logs && machines.set_aside(it) == 0));
}

/// Elects the first broker with the records of another history, while the other two are down. Also returns its logs.
fn with_leader_of_another_history() -> (Machines, [Log; 3]) {
    let machines = with_brokers(&[
        ("retention.ms", "-1"),
        ("min.insync.replicas", "1"),
        ("unclean.leader.election.enable", "true"),
    ]);
    let snapshots = [0, 1, 2, 3].map(|it| machines.snapshot(it));
    let [other, _] = ["other", "real"].map(|value| {
        (0..4).for_each(|machine| machines.restore_volume(machine, &snapshots[machine]));
        (0..4).for_each(|machine| start_apart(&machines, machine));
        machines.until_in_sync(3);
        machines.write(value, 2);
        (machines.logs(1), machines.snapshot(1))
    });
    (2..4).for_each(|machine| machines.kill(machine));
    machines.restore_volume(1, &other.1);
    machines.remove(1, LOG);
    start_apart(&machines, 1);
    machines.until_in_sync(1);
    (machines, other.0)
}

#[test]
fn followers_compare_their_records_if_a_replica_of_another_history_is_elected() {
    let (machines, other) = with_leader_of_another_history();
    (2..4).for_each(|machine| start_apart(&machines, machine));
    machines.until_in_sync(3);
    assert!((2..4).all(|it| machines.logs(it) == other && machines.set_aside(it) == 3));
}

#[test]
fn a_crash_after_such_an_election_was_fetched_does_not_prove_a_followers_records() {
    let (machines, other) = with_leader_of_another_history();
    let registrations = || core_of(1).image().brokers().iter().map(|it| it.epoch).max();
    let before = registrations();
    start_apart(&machines, 2);
    let has_registered = (0..30_000).any(|_| {
        machines.pass(Duration::from_millis(1));
        registrations() != before
    });
    machines.kill(2);
    assert!(has_registered && machines.set_aside(2) < 3);
    (2..4).for_each(|machine| start_apart(&machines, machine));
    machines.until_in_sync(3);
    assert_eq!((machines.logs(2), machines.set_aside(2)), (other, 3));
    assert!(!machines.exists(2, MARKER));
}

#[test]
fn a_voter_whose_id_another_history_has_given_out_reports_that_and_waits() {
    let mut machines = Machines::cluster(1, 1);
    let (backup, join) = (machines.back_up(0), machines.join(0));
    machines.boot(0, &[CLUSTER]);
    (1..3).for_each(|machine| machines.boot(machine, &[&join]));
    machines.until_voters(&[1, 2, 3]);
    machines.create(0, "orders");
    let real = machine_of(2);
    (1..3).for_each(|machine| machines.kill(machine));
    machines.restore(0, &backup);
    machines.boot(0, &[CLUSTER]);
    machines.disks[3] = 1;
    machines.boot(3, &[&join]);
    machines.until("the id is given out again", || id(3) == Some(2));
    machines.pass(Duration::from_secs(2));

    machines.boot(real, &[&join]);
    machines.pass(Duration::from_secs(20));
    assert_matches!(&conflicts()[..], [it] if (it.leader, it.node) == (1, 2), "{:?}",
        conflicts());
    assert!(machines.errors.lock().expect("one thread").is_empty(), "the real voter waits");

    [0, 3].into_iter().for_each(|machine| machines.kill(machine));
    machines.boot(3 - real, &[&join]);
    machines.until("the real voters serve", || serving().len() == 2);
    assert!(core_of(real).image().topics().named("orders").is_some());
}

/// How many brokers are unfenced after some time, as the first machine knows it.
fn unfenced(machines: &Machines) -> usize {
    machines.pass(Duration::from_secs(15));
    core_of(0).image().brokers().unfenced().count()
}

#[test]
fn a_stale_cluster_is_fenced_while_most_real_voters_report_it_and_its_own_voters_stop_nothing() {
    let machines = Machines::cluster(1, 1);
    let (backup, join) = (machines.back_up(0), machines.join(0));
    let start = |all: &[usize]| {
        for machine in all {
            machines.boot(*machine, &[if *machine == 0 { CLUSTER } else { &join }]);
        }
    };
    let [real, _] = [[0, 1, 2], [0, 3, 4]].map(|all| {
        machines.restore(0, &backup);
        start(&all);
        machines.until_voters(&[1, 2, 3]);
        machines.pass(Duration::from_secs(2));
        all.map(|machine| machines.back_up(machine))
    });
    start(&[0, 3, 4]);
    machines.until("the stale cluster serves", || serving().len() == 3);
    start(&[1]);
    assert_eq!((unfenced(&machines), conflicts().len()), (3, 1), "one node's word is not enough");
    start(&[2]);
    assert_eq!(unfenced(&machines), 0);
    assert!(conflicts().iter().all(|it| it.is_leader_stale));
    machines.kill(2);
    assert_eq!(unfenced(&machines), 3);

    (0..5).for_each(|machine| machines.kill(machine));
    machines.restore(0, &real[0]);
    start(&[0, 1, 2]);
    machines.until("the real cluster serves", || serving().len() == 3);
    start(&[3, 4]);
    assert_eq!((unfenced(&machines), conflicts().len()), (3, 2));
}
