//! An operator's slips: disks that are emptied, restored, copied or swapped, and ids that are copied. One
//! cluster never becomes two, and loses no metadata.

use std::path::Path;

use engine::ids::{BrokerId, LeaderEpoch, PartitionId};
use engine::partition::FollowerSpec;
use engine::rt::Rt;
use engine::rt::sim::Backup;
use replication::quorum::{DataVersion, ElectionState};
use wire::error_code::ErrorCode;
use wire::msg::begin_quorum_epoch::{BeginQuorumEpochRequest, LeaderEndpoint};
use wire::msg::describe_facts::{DescribeFactsRequest, DescribeFactsResponse, section};

use super::*;
use crate::testing::Lines;

const ID: &str = "cluster.id=MkU3OEVBNTcwNTJENDM2Qg";
/// With these, the metadata log soon starts behind what other nodes have.
pub(super) const SNAPSHOTS: [&str; 2] =
    ["metadata.log.max.record.bytes.between.snapshots=1000", "metadata.max.retention.bytes=1"];
pub(super) const LOG: &str = "/disk0/__cluster_metadata-0";

impl Machines {
    pub(super) fn run<T: 'static>(&self, task: impl Future<Output = T> + 'static) -> T {
        self.world.block_on(Duration::from_secs(60), task).expect("it ends")
    }

    pub(super) fn on_disk(&self, machine: usize) -> Rt {
        self.world.rt(self.nodes[machine], CoreId(0))
    }

    pub(super) fn controller(&self, machine: usize) -> SocketAddr {
        SocketAddr::new(self.addr(machine).ip(), 9093)
    }

    /// Creates a topic, and waits until every node has stored that it is committed.
    pub(super) fn create(&self, machine: usize, name: &'static str) {
        let (rt, addr) = (self.world.client_rt(), self.addr(machine));
        let code =
            self.run(async move { Client::connect(&rt, addr).await.create(name, 1, &[]).await });
        assert_eq!(code, ErrorCode::NONE);
        self.pass(Duration::from_secs(6));
    }

    /// Kills the node, and copies its disk.
    pub(super) fn back_up(&self, machine: usize) -> Backup {
        self.kill(machine);
        self.world.back_up(self.nodes[machine])
    }

    pub(super) fn restore(&self, machine: usize, backup: &Backup) {
        self.kill(machine);
        self.world.crash(self.nodes[machine], Crash::Kill);
        self.world.restore(self.nodes[machine], backup);
        self.world.restart(self.nodes[machine]);
    }

    /// What `odradek quorum recover` adds for a stopped node that is the only voter already.
    pub(super) fn recover_quorum(&self, machine: usize) {
        let (rt, state) =
            (self.on_disk(machine), ElectionState::after_recovery(2).expect("an epoch"));
        let (path, text) = (Path::new(LOG).join("quorum-state"), state.encode(DataVersion::V1));
        self.run(async move { rt.replace_file(&path, text.as_bytes()).await }).expect("written");
    }

    /// Kafka's settings for a machine, with the first `count` machines as static voters.
    fn static_voter(&self, machine: usize, count: usize) -> [String; 5] {
        let voters: Vec<_> =
            (0..count).map(|it| format!("{}@{}", it + 1, self.controller(it))).collect();
        [
            format!("controller.quorum.voters={}", voters.join(",")),
            format!("node.id={}", machine + 1),
            format!(
                "listeners=PLAINTEXT://{},CONTROLLER://{}",
                self.addr(machine),
                self.controller(machine)
            ),
            "controller.listener.names=CONTROLLER".to_owned(),
            ID.to_owned(),
        ]
    }

    /// Starts machines 1 and 2 while the first leads another history. They must keep their own.
    fn assert_the_majority_prevails(&mut self, case: &str) {
        (1..3).for_each(|machine| self.boot(machine, &[&self.join(0)]));
        let (code, why) = self.exit(0);
        assert!(
            code == ExitCode::Data && why.contains("is the active controller"),
            "{case}: {why}"
        );
        self.until("the majority serves", || id(1).is_some() && id(2).is_some());
        self.replace_disk(0, &[&self.join(1)]);
        self.until_voters(&[1, 2, 3]);
        assert!((0..3).all(|machine| has_topic(machine, "orders")), "{case}");
    }
}

fn has_topic(machine: usize, name: &str) -> bool {
    let core = SERVING.with_borrow(|all| all[machine].clone());
    core.is_some_and(|core| core.image().topics().named(name).is_some())
}

/// How long the first node leads alone: its log stays shorter than the others', or outgrows theirs in
/// the same epoch.
const ALONE: [Duration; 2] = [Duration::ZERO, Duration::from_secs(90)];

#[test]
fn the_majority_keeps_its_metadata_when_the_first_node_returns_empty_with_the_cluster_id() {
    for (seed, alone) in (1..).zip(ALONE) {
        let mut machines = Machines::new(seed);
        machines.boot(0, &[CLUSTER, ID]);
        (1..3).for_each(|machine| machines.boot(machine, &[&machines.join(0)]));
        machines.until_voters(&[1, 2, 3]);
        machines.create(0, "orders");
        (1..3).for_each(|machine| machines.kill(machine));
        machines.replace_disk(0, &[CLUSTER, ID]);
        machines.until("the second cluster serves", || id(0).is_some());
        machines.world.run_for(alone);
        machines.assert_the_majority_prevails(&format!("{alone:?}"));
    }
}

#[test]
fn an_emptied_voter_that_has_met_the_leader_does_not_start_while_the_others_are_down() {
    let mut machines = Machines::new(1);
    machines.boot(0, &[CLUSTER, ID]);
    (1..3).for_each(|machine| machines.boot(machine, &[&machines.join(0)]));
    machines.until_voters(&[1, 2, 3]);
    machines.create(0, "orders");
    (1..3).for_each(|machine| machines.kill(machine));
    machines.replace_disk(0, &[CLUSTER, ID]);
    machines.until("the second cluster serves", || id(0).is_some());
    (1..3).for_each(|machine| machines.boot(machine, &[&machines.join(0)]));
    machines.exit(0);
    (1..3).for_each(|machine| machines.kill(machine));
    let (code, why) = machines.rejection(0, &[CLUSTER, ID]);
    assert!(code == ExitCode::Data && why.contains("has called it"), "{why}");
}

#[test]
fn the_majority_keeps_its_metadata_when_the_other_history_offers_only_a_snapshot() {
    let mut machines = Machines::new(1);
    machines.boot(0, &[CLUSTER, ID]);
    (1..3).for_each(|machine| machines.boot(machine, &[&machines.join(0)]));
    machines.until_voters(&[1, 2, 3]);
    machines.create(0, "orders");
    (1..3).for_each(|machine| machines.kill(machine));
    machines.replace_disk(0, &[CLUSTER, ID, SNAPSHOTS[0], SNAPSHOTS[1]]);
    machines.until("the second cluster serves", || id(0).is_some());
    machines.world.run_for(3 * ALONE[1]);
    machines.assert_the_majority_prevails("a snapshot");
}

#[test]
fn the_majority_keeps_its_metadata_when_the_first_node_returns_on_a_backup() {
    // Each restart is an epoch, so that of the backup is behind the majority's, equal, or ahead.
    for (seed, (restarts, alone)) in (1..).zip([(0, ALONE[0]), (1, ALONE[1]), (3, ALONE[0])]) {
        let mut machines = Machines::cluster(seed, 1);
        let backup = machines.back_up(0);
        let restart = |machines: &Machines| {
            machines.kill(0);
            machines.boot(0, &[CLUSTER]);
            machines.until("it serves", || id(0).is_some());
        };
        (0..2).for_each(|_| restart(&machines));
        (1..3).for_each(|machine| machines.boot(machine, &[&machines.join(0)]));
        machines.until_voters(&[1, 2, 3]);
        machines.create(0, "orders");
        (1..3).for_each(|machine| machines.kill(machine));
        machines.restore(0, &backup);
        (0..=restarts).for_each(|_| restart(&machines));
        machines.world.run_for(alone);
        machines.assert_the_majority_prevails(&format!("{restarts} restarts"));
    }
}

#[test]
fn a_backup_that_has_gained_voters_of_its_own_loads_no_snapshot_of_the_cluster() {
    let mut machines = Machines::cluster(1, 1);
    let (backup, join) = (machines.back_up(0), machines.join(0));
    machines.boot(0, &[CLUSTER]);
    let member = [&join, SNAPSHOTS[0], SNAPSHOTS[1]];
    (1..3).for_each(|machine| machines.boot(machine, &member));
    machines.until_voters(&[1, 2, 3]);
    machines.world.run_for(3 * ALONE[1]);

    (1..3).for_each(|machine| machines.kill(machine));
    machines.restore(0, &backup);
    machines.boot(0, &[CLUSTER]);
    (1..3).for_each(|machine| machines.replace_disk(machine, &[&join]));
    machines.until_voters(&[1, 2, 3]);

    (0..3).for_each(|machine| machines.kill(machine));
    machines.disks = [0; MACHINES];
    (1..3).for_each(|machine| machines.boot(machine, &member));
    machines.until("the majority serves", || id(1).is_some() && id(2).is_some());
    let brief = "initial.broker.registration.timeout.ms=30000";
    let (_, why) = machines.rejection(0, &[CLUSTER, brief]);
    assert!(why.contains("lacks metadata that this node has committed"), "{why}");
    let last_fetch_ms = quorum().expect("a leader").voters[0].last_fetch_ms.unwrap_or(0);
    let silent_ms = machines.on_disk(1).wall_ms() - last_fetch_ms;
    assert!(silent_ms > 10_000, "the leader counted on it {silent_ms} ms ago");
}

#[test]
fn a_backup_from_before_the_other_disks_were_replaced_returns_without_its_metadata_log() {
    let mut machines = Machines::cluster(1, 3);
    machines.until_voters(&[1, 2, 3]);
    machines.create(0, "orders");
    let (backup, join) = (machines.back_up(0), machines.join_three());
    let member = [&join, SNAPSHOTS[0], SNAPSHOTS[1]];
    machines.boot(0, &member);
    machines.until_voters(&[1, 2, 3]);
    for machine in 1..3 {
        machines.replace_disk(machine, &member);
        machines.until_voters(&[1, 2, 3]);
    }
    machines.world.run_for(3 * ALONE[1]);

    machines.restore(0, &backup);
    let (_, why) = machines.rejection(0, &[&join, "initial.broker.registration.timeout.ms=30000"]);
    assert!(why.contains("move only __cluster_metadata-0 away"), "{why}");
    machines.restore(0, &machines.back_up(0));
    let rt = machines.on_disk(0);
    machines.run(async move { rt.remove_dir_all(Path::new(LOG)).await }).expect("removed");
    machines.boot(0, &member);
    machines.until_voters(&[1, 2, 3]);
    assert!(has_topic(0, "orders"));
}

#[test]
fn a_backup_of_the_only_voter_joins_only_without_its_metadata_log() {
    let machines = Machines::cluster(1, 1);
    machines.create(0, "orders");
    let backup = machines.back_up(0);
    machines.boot(0, &[CLUSTER]);
    (1..3).for_each(|machine| machines.boot(machine, &[&machines.join(0)]));
    machines.until_voters(&[1, 2, 3]);
    machines.restore(0, &backup);
    let (code, why) = machines.rejection(0, &[&machines.join(1), "process.roles=broker"]);
    assert!(code == ExitCode::Data && why.contains("process.roles lacks"), "{why}");

    machines.restore(0, &backup);
    let rt = machines.on_disk(0);
    machines.run(async move { rt.remove_dir_all(Path::new(LOG)).await }).expect("removed");
    machines.boot(0, &[&machines.join(1)]);
    machines.until("it has the metadata of the cluster", || has_topic(0, "orders"));
}

#[test]
fn an_emptied_founder_without_a_vote_stops_in_any_epoch_and_starts_only_after_a_recovery() {
    // Each start is an epoch, so the founder's is behind the cluster's, or ahead.
    for starts in [1, 6] {
        let machines = Machines::new(1);
        let empty = machines.back_up(0);
        machines.boot(0, &[CLUSTER, ID]);
        (1..3).for_each(|machine| machines.boot(machine, &[&machines.join(0)]));
        machines.until_voters(&[1, 2, 3]);
        machines.boot(3, &[&machines.join(2)]);
        machines.until("the fourth serves", || id(3) == Some(4));
        machines.remove_voter(0);
        machines.until_voters(&[2, 3, 4]);
        let isolate =
            || (1..4).for_each(|it| machines.world.cut(machines.nodes[0], machines.nodes[it]));
        isolate();
        machines.restore(0, &empty);
        for _ in 0..starts {
            machines.kill(0);
            machines.boot(0, &[CLUSTER, ID]);
            machines.until("the second cluster serves", || id(0).is_some());
        }
        // The node notes `--cluster` in its metadata only after it has begun to serve.
        machines.pass(Duration::from_secs(2));
        machines.world.heal_all();
        let (code, why) = machines.exit(0);
        assert!(code == ExitCode::Data && why.contains("is the active controller"), "{why}");

        isolate();
        let (code, why) = machines.rejection(0, &[ID]);
        assert!(code == ExitCode::Data && why.contains("then lose every topic"), "{why}");
        let (code, why) = machines.rejection(0, &[CLUSTER, ID]);
        assert!(code == ExitCode::Data && why.contains("odradek quorum recover"), "{why}");

        machines.recover_quorum(0);
        machines.world.heal_all();
        machines.boot(0, &[CLUSTER, ID]);
        machines.until("the recovered node serves", || id(0).is_some());
        machines.pass(Duration::from_secs(5));
        assert!(machines.errors.lock().expect("one thread").is_empty(), "no call stops it");
    }
}

#[test]
fn a_broker_gives_up_committed_metadata_only_after_a_recovery_and_sets_it_aside() {
    let machines = Machines::cluster(1, 1);
    let (join, role) = (machines.join(0), "process.roles=broker");
    machines.boot(1, &[&join, role]);
    machines.until("the broker serves", || id(1).is_some());
    let backup = machines.back_up(0);
    machines.boot(0, &[CLUSTER]);
    machines.until("the voter serves", || id(0).is_some());
    machines.create(0, "orders");
    machines.kill(1);
    machines.restore(0, &backup);
    machines.boot(0, &[CLUSTER]);
    machines.until("the voter serves", || id(0).is_some());
    let brief = "initial.broker.registration.timeout.ms=30000";
    let (_, why) = machines.rejection(1, &[&join, role, brief]);
    assert!(why.contains("lacks metadata that this node has committed"), "{why}");

    machines.restore(0, &backup);
    machines.recover_quorum(0);
    machines.boot(0, &[CLUSTER]);
    machines.boot(1, &[&join, role]);
    machines.until("both serve", || serving().len() == 2);
    let rt = machines.on_disk(1);
    let files = machines.run(async move { rt.list_dir(Path::new(LOG)).await }).expect("listed");
    assert!(files.iter().any(|it| it.name.to_string_lossy().ends_with(".aside.odradek")));
    assert!(!has_topic(1, "orders"));
}

#[test]
fn a_running_broker_sets_aside_the_replicas_that_a_snapshot_lacks() {
    let machines = Machines::cluster(1, 1);
    machines.boot(1, &[&machines.join(0), "process.roles=broker"]);
    machines.until("the broker serves", || id(1).is_some());
    let backup = machines.back_up(0);
    machines.boot(0, &[CLUSTER]);
    machines.until("the voter serves", || id(0).is_some());
    let (rt, addr) = (machines.world.client_rt(), machines.addr(0));
    machines.run(async move { Client::connect(&rt, addr).await.create("orders", 2, &[]).await });
    machines.pass(Duration::from_secs(6));
    machines.restore(0, &backup);
    machines.recover_quorum(0);
    machines.world.cut(machines.nodes[0], machines.nodes[1]);
    machines.boot(0, &[CLUSTER, SNAPSHOTS[0], SNAPSHOTS[1]]);
    machines.world.run_for(3 * ALONE[1]);
    machines.world.heal_all();
    machines.until("the broker follows", || !has_topic(1, "orders"));
    machines.pass(Duration::from_secs(2));
    let has_file = |dir: &'static str, start: &str, end: &str| {
        let rt = machines.on_disk(1);
        let files = machines.run(async move { rt.list_dir(Path::new(dir)).await }).expect("listed");
        let mut names = files.iter().map(|it| it.name.to_string_lossy());
        names.any(|it| it.starts_with(start) && it.ends_with(end))
    };
    assert!(has_file("/disk0", "orders-", "-stray"));
    assert!(has_file(LOG, "", ".aside.odradek"));
}

#[test]
fn a_recovery_does_not_splice_two_histories_that_have_used_the_same_epoch() {
    for alone in ALONE {
        let machines = Machines::cluster(1, 1);
        let broker = [&machines.join(0), "process.roles=broker"];
        machines.boot(1, &broker);
        machines.until("the broker serves", || id(1).is_some());
        let backup = machines.back_up(0);
        for topic in ["lost", "kept"] {
            machines.restore(0, &backup);
            machines.boot(0, &[CLUSTER]);
            machines.until("the voter serves", || id(0).is_some());
            machines.create(0, topic);
            machines.kill(1);
        }
        machines.world.run_for(alone);
        machines.restore(0, &machines.back_up(0));
        machines.recover_quorum(0);
        machines.boot(0, &[CLUSTER]);
        machines.boot(1, &broker);
        machines.until("both serve", || serving().len() == 2);
        assert_eq!(["lost", "kept"].map(|topic| has_topic(1, topic)), [false, true]);
    }
}

#[test]
fn a_recovered_history_is_not_appended_to_a_snapshot_of_the_lost_one() {
    let machines = Machines::cluster(1, 1);
    let broker = [&machines.join(0), "process.roles=broker"];
    let backup = machines.back_up(0);
    machines.restore(0, &backup);
    machines.boot(0, &[CLUSTER, SNAPSHOTS[0], SNAPSHOTS[1]]);
    machines.world.run_for(3 * ALONE[1]);
    machines.boot(1, &broker);
    machines.until("the broker serves", || id(1).is_some());
    machines.kill(1);
    machines.restore(0, &backup);
    machines.boot(0, &[CLUSTER]);
    machines.world.run_for(5 * ALONE[1]);
    machines.restore(0, &machines.back_up(0));
    machines.recover_quorum(0);
    machines.boot(0, &[CLUSTER]);
    let (_, why) = machines.rejection(1, &broker);
    assert!(why.contains("snapshot has metadata of epoch"), "{why}");
}

#[test]
fn leader_epochs_pass_the_lost_ones_once_after_a_recovery() {
    let machines = Machines::cluster(1, 1);
    machines.create(0, "orders");
    let backup = machines.back_up(0);
    let epoch_after_restart = || {
        machines.kill(0);
        machines.boot(0, &[CLUSTER]);
        machines.until("it serves", || id(0).is_some());
        let image = serving()[0].image();
        let topic = image.topics().named("orders").expect("it exists");
        topic.partition(PartitionId(0)).expect("it exists").leader_epoch.0
    };
    let (first, second) = (epoch_after_restart(), epoch_after_restart());
    machines.restore(0, &backup);
    machines.recover_quorum(0);
    let recovered = epoch_after_restart();
    assert!(recovered > second, "{recovered} after {second}");
    assert_eq!(epoch_after_restart() - recovered, second - first);
    let next_producer_id = serving()[0].image().next_producer_id();
    assert_eq!(next_producer_id.map(|it| it.0 / 1_000_000_000), Some(1), "so do producer ids");
}

#[test]
fn a_leader_whose_log_is_past_its_epoch_reports_that() {
    let machines = Machines::cluster(1, 1);
    machines.create(0, "orders");
    let error = || {
        let (rt, addr) = (machines.world.client_rt(), machines.addr(0));
        let request = DescribeFactsRequest { sections: section::REPLICAS, ..Default::default() };
        machines.run(async move {
            let mut client = Client::connect(&rt, addr).await;
            let facts = client.call(ApiKey::DescribeFacts, 0, &request, |it| {
                DescribeFactsResponse::decode(it, 0)
            });
            facts.await.expect("a response").expect("valid").replicas.remove(0).error
        })
    };
    assert_eq!(error(), None);
    for (_, partition) in serving()[0].partitions.all_open() {
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(9) });
    }
    assert!(error().is_some_and(|it| it.contains("cannot lead in epoch")));
}

#[test]
fn a_node_that_leads_another_history_reports_a_single_voter_that_returns() {
    let mut machines = Machines::new(1);
    machines.boot(0, &[CLUSTER, ID]);
    (1..3).for_each(|machine| machines.boot(machine, &[&machines.join(0)]));
    machines.until_voters(&[1, 2, 3]);
    machines.create(0, "orders");
    let other = id(1).expect("it serves");
    (1..3).for_each(|machine| machines.kill(machine));
    machines.replace_disk(0, &[CLUSTER, ID]);
    machines.until("the second cluster serves", || id(0).is_some());
    let disputed_by = || {
        machines.world.run_for(Duration::from_secs(15));
        serving()[0].quorum.replica.get().expect("it runs").facts().disputed_by
    };
    assert_eq!(disputed_by(), -1);
    machines.boot(1, &[&machines.join(0)]);
    assert_eq!([disputed_by(), disputed_by()], [other; 2]);
    machines.kill(1);
    assert_eq!(disputed_by(), -1);
}

#[test]
fn a_copy_of_the_only_voter_does_not_start_while_that_runs() {
    for count in [1, 2] {
        let machines = Machines::cluster(1, count);
        machines.pass(Duration::from_secs(2));
        let image = machines.back_up(0);
        machines.boot(0, &[CLUSTER]);
        machines.until("an observer's word does not stop the real one", || id(0).is_some());
        machines.pass(Duration::from_secs(2));
        machines.restore(2, &image);
        // The copy remembers the observer, and finds the leader through it.
        let option = if count == 1 { machines.join(0) } else { CLUSTER.to_owned() };
        let (code, why) = machines.rejection(2, &[&option]);
        let active = format!("has an active controller at {}", machines.controller(0));
        assert!(code == ExitCode::Data && why.contains(&active), "{why}");
    }
}

#[test]
fn a_copy_of_a_voter_starts_only_in_place_of_a_stopped_original() {
    let machines = Machines::cluster(1, 3);
    machines.until_voters(&[1, 2, 3]);
    machines.create(0, "orders");
    let (own, image) = (id(1), machines.back_up(1));
    machines.boot(1, &[&machines.join(0)]);
    machines.until("the original serves", || id(1).is_some());
    let assert_exits = |machine: usize, runs: usize| {
        let (code, why) = machines.rejection(machine, &[&machines.join(0)]);
        let place = format!("already runs at {}", machines.controller(runs));
        assert!(code == ExitCode::Data && why.contains(&place), "{why}");
    };
    machines.restore(3, &image);
    assert_exits(3, 1);

    machines.kill(1);
    machines.restore(3, &image);
    machines.boot(3, &[&machines.join(0)]);
    machines.until("the moved disk serves", || id(3) == own);
    machines.pass(Duration::from_secs(3));
    assert_exits(1, 3);
}

#[test]
fn a_former_single_static_voter_returns_to_its_cluster_with_a_new_disk() {
    let mut machines = Machines::new(1);
    let own = machines.static_voter(0, 1);
    let own = [&own.each_ref().map(String::as_str)[..], &[CLUSTER]].concat();
    machines.boot(0, &own);
    (1..3).for_each(|machine| machines.boot(machine, &[&machines.join(0)]));
    machines.until_voters(&[1, 2, 3]);
    machines.create(0, "orders");
    machines.replace_disk(0, &own);
    machines.until_voters(&[1, 2, 3]);
    assert!(has_topic(0, "orders") && machines.errors.lock().expect("one thread").is_empty());
}

#[test]
fn a_node_outside_the_join_addresses_begins_no_cluster_of_its_own() {
    let machines = Machines::new(1);
    let others = format!("{},{},{}", machines.join(1), machines.addr(2), machines.addr(3));
    machines.boot(0, &[CLUSTER, &others]);
    machines.pass(Duration::from_secs(1));
    (1..4).for_each(|machine| machines.boot(machine, &[CLUSTER, &others]));
    machines.until("all serve", || serving().len() == 4);
    assert!(is_one_cluster());
}

#[test]
fn a_port_with_logins_believes_no_caller() {
    let machines = Machines::new(1);
    let settings = [
        CLUSTER,
        &format!("listeners=SASL_PLAINTEXT://{}", machines.addr(0)),
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        "sasl.mechanism.controller.protocol=PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required \
         username=\"node\" password=\"word\" user_node=\"word\";",
    ];
    machines.boot(0, &settings);
    machines.pass(Duration::from_secs(1));
    let (rt, port) = (machines.world.client_rt(), machines.controller(0));
    let host = machines.addr(1).ip().to_string();
    let response = machines.run(async move {
        let leader = LeaderEndpoint { name: "CONTROLLER", host: &host, port: 9093 };
        let request = BeginQuorumEpochRequest {
            cluster_id: Some("any"),
            leader_endpoints: vec![leader].into(),
            ..Default::default()
        };
        Client::connect(&rt, port).await.call(ApiKey::BeginQuorumEpoch, 1, &request, |_| ()).await
    });
    assert_eq!(response, None);
    // A node that believed it would try to log in at that address for ever.
    machines.until("it begins its cluster", || id(0).is_some());
}

#[test]
fn a_node_with_a_copied_id_exits_before_the_real_one_restarts() {
    let machines = Machines::cluster(1, 2);
    let (code, why) = machines.rejection(2, &[&machines.join(0), "node.id=2"]);
    assert!(
        code == ExitCode::Usage && why.contains("node 2 has this node's address or id"),
        "{why}"
    );
}

#[test]
fn one_standby_controller_with_the_option_opens_a_static_cluster() {
    let machines = Machines::new(1);
    let boot = |machine: usize, more: &[&str]| {
        let own = machines.static_voter(machine, 3);
        machines.boot(machine, &[&own.each_ref().map(String::as_str)[..], more].concat());
    };
    (0..3).for_each(|machine| boot(machine, &[]));
    machines.until("all serve", || serving().len() == 3);
    let standby = (machine_of(quorum().expect("a leader").leader.0) + 1) % 3;
    machines.kill(standby);
    boot(standby, &[CLUSTER]);
    machines.boot(3, &[&machines.join(standby)]);
    machines.until("the new node serves", || id(3) == Some(4));
}

#[test]
fn voters_that_return_at_each_others_addresses_elect_a_leader() {
    let machines = Machines::cluster(1, 3);
    machines.until_voters(&[1, 2, 3]);
    let before = [0, 1, 2].map(id);
    let disks = [0, 1, 2].map(|machine| machines.back_up(machine));
    for (machine, disk) in [1, 2, 0].into_iter().zip(&disks) {
        machines.restore(machine, disk);
        machines.boot(machine, &[&machines.join_three()]);
    }
    machines.until_voters(&[1, 2, 3]);
    assert_eq!([1, 2, 0].map(id), before);
}

/// Three voters. The first has moved to the fourth machine and has registered there, but was killed before it
/// could update the voter set.
fn with_half_moved_voter() -> Machines {
    // Two timers decide whether the registration comes first.
    (1..=20).find_map(move_voter_half).expect("one seed registers first")
}

fn move_voter_half(seed: u64) -> Option<Machines> {
    let lines = Lines::of("has moved to new endpoints");
    let _logging = tracing::subscriber::set_default(lines.clone());
    let machines = Machines::new(seed);
    machines.boot(0, &[CLUSTER, ID]);
    (1..3).for_each(|machine| machines.boot(machine, &[&machines.join(0)]));
    machines.until_voters(&[1, 2, 3]);
    // As a follower, the voter finds the leader at once after its next start.
    machines.kill(0);
    machines.until("another voter leads", || quorum().is_some());
    machines.boot(0, &[CLUSTER, ID]);
    machines.until("it follows", || id(0).is_some());
    machines.restore(3, &machines.back_up(0));
    machines.boot(3, &[CLUSTER, ID]);
    let host = machines.addr(3).ip().to_string();
    let has_registered = |core: &Rc<ApiCore>| {
        let image = core.image();
        let registered = image.controllers().get(BrokerId(1));
        registered.is_some_and(|it| it.endpoints.iter().any(|it| *it.host == *host))
    };
    (0..1_000).find(|_| {
        machines.pass(Duration::from_millis(10));
        serving().iter().any(has_registered)
    })?;
    machines.kill(3);
    machines.create(1, "orders");
    (1..3).for_each(|machine| machines.kill(machine));
    lines.take().is_empty().then_some(machines)
}

#[test]
fn an_emptied_voter_is_stopped_at_the_address_that_only_its_registration_has() {
    for (settings, reason) in [
        (&[CLUSTER, ID][..], "is the active controller"),
        (&[CLUSTER], "expects one of its controllers"),
    ] {
        let mut machines = with_half_moved_voter();
        machines.replace_disk(3, settings);
        machines.until("the second cluster serves", || id(3).is_some());
        (1..3).for_each(|machine| machines.boot(machine, &[&machines.join(0)]));
        let (_, why) = machines.exit(3);
        assert!(why.contains(reason), "{why}");
    }
}

#[test]
fn a_candidate_finds_a_voter_at_the_address_that_only_its_registration_has() {
    let machines = with_half_moved_voter();
    machines.boot(1, &[&machines.join(0)]);
    machines.boot(3, &[CLUSTER, ID]);
    machines.until("the two serve", || has_topic(1, "orders") && has_topic(3, "orders"));
}
