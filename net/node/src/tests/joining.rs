//! Nodes that start with `--cluster` and `--join`: they get ids and votes, also with new disks and
//! over failovers, and never begin a second cluster.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use api_data::ApiCore;
use config::Config;
use engine::ids::CoreId;
use engine::rt::sim::{Crash, NodeId, SimOptions, World};
use replication::quorum::{QuorumDescription, ReplicaKey};
use wire::api_key::ApiKey;
use wire::msg::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use wire::msg::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use crate::boot::{self, BootError, ExitCode};
use crate::testing::Client;

mod addresses;
mod defaults;
mod histories;
mod hold;
mod slips;

thread_local! {
    /// The nodes that serve, by machine. A probe cannot hold an `Rc`, but runs on this thread.
    static SERVING: RefCell<[Option<Rc<ApiCore>>; MACHINES]> = RefCell::default();
}

const MACHINES: usize = 5;
const CLUSTER: &str = "odradek.cluster=true";

struct Machines {
    world: World,
    nodes: Vec<NodeId>,
    /// How often each machine's disk was replaced.
    disks: [usize; MACHINES],
    errors: Arc<Mutex<Vec<BootError>>>,
}

impl Machines {
    fn new(seed: u64) -> Self {
        let world = World::new(seed, SimOptions::default());
        let nodes = (0..MACHINES).map(|_| world.add_node(1)).collect();
        Self { world, nodes, disks: [0; MACHINES], errors: Arc::default() }
    }

    /// Starts `count` machines at once, of which the first begins the cluster.
    fn cluster(seed: u64, count: usize) -> Self {
        let machines = Self::new(seed);
        machines.boot(0, &[CLUSTER]);
        (1..count).for_each(|machine| machines.boot(machine, &[&machines.join(0)]));
        machines.until("all serve", || (0..count).all(|machine| id(machine).is_some()));
        machines
    }

    fn addr(&self, machine: usize) -> SocketAddr {
        SocketAddr::new(self.world.ip(self.nodes[machine]), 9092)
    }

    fn join(&self, machine: usize) -> String {
        format!("odradek.join={}", self.addr(machine))
    }

    /// The join addresses of the first three machines.
    fn join_three(&self) -> String {
        format!("{},{},{}", self.join(0), self.addr(1), self.addr(2))
    }

    fn boot(&self, machine: usize, settings: &[&str]) {
        let config = Config::builder()
            .set(&format!("log.dirs=/disk{}", self.disks[machine]))
            .set(&format!("listeners=PLAINTEXT://{}", self.addr(machine)))
            .set("odradek.journal.bytes=0");
        let config = settings.iter().fold(config, |it, set| it.set(set)).build().expect("valid");
        let probe = Box::new(move |core| SERVING.with_borrow_mut(|all| all[machine] = Some(core)));
        let (starts, handle) = boot::core_starts_probed(config, 1, None, |_| (), Some(probe));
        for start in starts {
            let (errors, handle) = (Arc::clone(&self.errors), handle.clone());
            self.world.start_core(self.nodes[machine], CoreId(0), move |rt| async move {
                let ended = boot::run(rt, start).await;
                errors.lock().expect("one thread").extend(ended.err());
                drop(handle);
            });
        }
    }

    fn kill(&self, machine: usize) {
        drop(SERVING.with_borrow_mut(|all| all[machine].take()));
        self.world.crash(self.nodes[machine], Crash::Kill);
        self.world.restart(self.nodes[machine]);
    }

    fn replace_disk(&mut self, machine: usize, settings: &[&str]) {
        self.kill(machine);
        self.disks[machine] += 1;
        self.boot(machine, settings);
    }

    fn pass(&self, time: Duration) {
        let rt = self.world.client_rt();
        self.world.block_on(2 * time, async move { rt.sleep(time).await }).expect("time passes");
    }

    fn until(&self, what: &str, holds: impl Fn() -> bool) {
        for _ in 0..600 {
            if holds() {
                return;
            }
            self.pass(Duration::from_millis(100));
        }
        panic!("not within a minute: {what}; {:?}; {:?}", self.errors, quorum());
    }

    /// Waits until exactly these nodes vote, each with its present disk.
    fn until_voters(&self, ids: &[i32]) {
        self.until(&format!("{ids:?} vote"), || {
            let voters = quorum().map(|quorum| quorum.voters).unwrap_or_default();
            let has_disk = |it: &replication::quorum::ReplicaDescription| {
                serving()
                    .iter()
                    .any(|core| own_key(core) == ReplicaKey { id: it.id, directory: it.directory })
            };
            voters.iter().map(|it| it.id.0).eq(ids.iter().copied()) && voters.iter().all(has_disk)
        });
        // The last change is committed by then.
        self.pass(Duration::from_secs(1));
    }

    fn remove_voter(&self, machine: usize) {
        let key = SERVING.with_borrow(|all| own_key(all[machine].as_ref().expect("it serves")));
        let (rt, addr) = (self.world.client_rt(), self.addr(machine));
        let removed = self.world.block_on(Duration::from_secs(60), async move {
            let (voter_id, voter_directory_id) = (key.id.0, key.directory);
            let request = RemoveRaftVoterRequest { cluster_id: None, voter_id, voter_directory_id };
            let mut client = Client::connect(&rt, addr).await;
            let code = |cur: &mut wire::cursor::Cursor<'_>| {
                RemoveRaftVoterResponse::decode(cur, 0).expect("a response").error_code
            };
            client.call(ApiKey::RemoveRaftVoter, 0, &request, code).await
        });
        assert_eq!(removed, Some(Some(0)));
    }

    /// The exit code and the error of a node that does not start.
    fn rejection(&self, machine: usize, settings: &[&str]) -> (ExitCode, String) {
        self.boot(machine, settings);
        self.exit(machine)
    }

    /// The exit code and the error of a node that stops by itself.
    fn exit(&self, machine: usize) -> (ExitCode, String) {
        self.until("it exits", || !self.errors.lock().expect("one thread").is_empty());
        self.kill(machine);
        let error = self.errors.lock().expect("one thread").remove(0);
        (error.exit_code(), error.to_string())
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        drop(SERVING.take());
    }
}

fn serving() -> Vec<Rc<ApiCore>> {
    SERVING.with_borrow(|all| all.iter().flatten().cloned().collect())
}

fn id(machine: usize) -> Option<i32> {
    SERVING.with_borrow(|all| all[machine].as_ref().map(|core| core.node.id.0))
}

fn machine_of(node: i32) -> usize {
    (0..MACHINES).find(|machine| id(*machine) == Some(node)).expect("it serves")
}

fn own_key(core: &ApiCore) -> ReplicaKey {
    let directory = core.node.dirs[0].meta.directory_id.expect("it is formatted");
    ReplicaKey { id: core.node.id, directory }
}

fn quorum() -> Option<QuorumDescription> {
    let views = serving().into_iter().filter_map(|core| core.quorum.replica.get()?.describe().ok());
    views.max_by_key(|view| view.epoch)
}

fn is_one_cluster() -> bool {
    serving().array_windows().all(|[one, next]| one.node.cluster_id == next.node.cluster_id)
}

#[test]
fn a_node_in_a_third_rack_gets_a_vote() {
    let machines = Machines::new(1);
    for (machine, rack) in ["x", "x", "y", "z"].into_iter().enumerate() {
        if machine == 3 {
            machines.until_voters(&[1, 2, 3]);
        }
        let way = if machine == 0 { CLUSTER.to_owned() } else { machines.join(0) };
        machines.boot(machine, &[&way, &format!("broker.rack={rack}")]);
        machines.until("it serves", || id(machine).is_some());
    }
    machines.until_voters(&[1, 3, 4]);
}

#[test]
fn another_brokers_retention_is_not_described_as_a_default_of_the_cluster() {
    let machines = Machines::new(1);
    machines.boot(0, &[CLUSTER, "log.retention.ms=-1"]);
    machines.boot(1, &[&machines.join(0)]);
    machines.until("both serve", || serving().len() == 2);
    let (rt, addr) = (machines.world.client_rt(), machines.addr(1));
    let is_listed = machines.world.block_on(Duration::from_secs(60), async move {
        let cluster = DescribeConfigsResource {
            resource_type: 4,
            configuration_keys: None,
            ..Default::default()
        };
        let request =
            DescribeConfigsRequest { resources: vec![cluster].into(), ..Default::default() };
        let is_listed = |cur: &mut wire::cursor::Cursor<'_>| {
            let response = DescribeConfigsResponse::decode(cur, 4).expect("a response");
            let found = response.results.first().expect("one resource");
            ["min.insync.replicas", "log.retention.ms"]
                .map(|key| found.configs.iter().any(|it| it.name == key))
        };
        Client::connect(&rt, addr).await.call(ApiKey::DescribeConfigs, 4, &request, is_listed).await
    });
    assert_eq!(is_listed, Some(Some([true, false])));
}

/// The records are years old, so only the first node's default keeps them.
#[test]
fn a_node_that_is_started_without_its_settings_deletes_nothing() {
    let (machines, for_ever) = (Machines::new(1), "log.retention.ms=-1");
    let often = "log.retention.check.interval.ms=5000";
    machines.boot(0, &[CLUSTER, for_ever]);
    machines.boot(1, &[&machines.join(0), for_ever]);
    machines.until("both serve", || serving().len() == 2);
    machines.pass(Duration::from_secs(5));
    let readable = |create: bool| {
        let (rt, addrs) = (machines.world.client_rt(), [machines.addr(0), machines.addr(1)]);
        let filled = machines.world.block_on(Duration::from_secs(60), async move {
            if create {
                assert!(Client::connect(&rt, addrs[0]).await.create("t", 2, &[]).await.is_ok());
                rt.sleep(Duration::from_secs(1)).await;
            }
            let mut filled = 0;
            for (addr, partition) in addrs.into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
                let mut client = Client::connect(&rt, addr).await;
                if create {
                    super::produce(&mut client, "t", partition, &["old"]).await;
                }
                filled += usize::from(
                    !super::fetch(&mut client, "t", partition, 0, 0).await.2.is_empty(),
                );
            }
            filled
        });
        filled.expect("in time")
    };
    assert_eq!(readable(true), 2);
    machines.kill(1);
    machines.boot(1, &[&machines.join(0), often]);
    machines.pass(Duration::from_secs(45));
    assert_eq!(readable(false), 2);
    // Now all brokers agree, and the second applies its default without a restart.
    machines.kill(0);
    machines.boot(0, &[CLUSTER]);
    machines.pass(Duration::from_secs(45));
    assert_eq!(readable(false), 0);
}

#[test]
fn nodes_that_join_at_once_get_ids_of_their_own_and_three_vote() {
    for seed in 1..=3 {
        let machines = Machines::cluster(seed, 2);
        machines.pass(Duration::from_secs(5));
        machines.until_voters(&[1]);
        machines.boot(2, &[&machines.join(1)]);
        machines.boot(3, &[&machines.join(0)]);
        machines.until("all serve", || serving().len() == 4);
        let mut ids: Vec<_> = (0..4).filter_map(id).collect();
        ids.sort_unstable();
        assert_eq!(ids, [1, 2, 3, 4]);
        machines.pass(Duration::from_secs(5));
        assert_eq!(quorum().map(|it| (it.voters.len(), it.observers.len())), Some((3, 1)));
    }
}

#[test]
fn every_disk_can_be_replaced_and_the_first_node_rejoins() {
    for seed in 1..=3 {
        let mut machines = Machines::cluster(seed, 3);
        machines.until_voters(&[1, 2, 3]);
        let before = [id(0), id(1), id(2)];
        for machine in 0..3 {
            let flag = if machine == 0 { CLUSTER.to_owned() } else { machines.join(0) };
            machines.replace_disk(machine, &[&flag]);
            machines.until_voters(&[1, 2, 3]);
            assert!([id(0), id(1), id(2)] == before && is_one_cluster(), "seed {seed}");
        }
    }
}

#[test]
fn an_observer_fills_a_place_and_the_former_voter_is_found_with_a_new_disk() {
    let mut machines = Machines::cluster(1, 3);
    machines.until_voters(&[1, 2, 3]);
    machines.boot(3, &[&machines.join(2)]);
    machines.until("the fourth serves", || id(3) == Some(4));
    machines.remove_voter(0);
    machines.until_voters(&[2, 3, 4]);
    machines.replace_disk(0, &[CLUSTER]);
    machines.until("the first serves", || id(0).is_some());
    assert!(id(0) == Some(1) && is_one_cluster());
    machines.remove_voter(machine_of(4));
    machines.pass(Duration::from_secs(5));
    machines.until_voters(&[2, 3]);
}

#[test]
fn nodes_wait_for_each_other_without_the_join_address() {
    let machines = Machines::cluster(1, 3);
    machines.until_voters(&[1, 2, 3]);
    (0..3).for_each(|machine| machines.kill(machine));
    machines.boot(1, &[&machines.join(0)]);
    machines.pass(Duration::from_secs(70));
    assert!(serving().is_empty() && machines.errors.lock().expect("one thread").is_empty());
    machines.boot(2, &[&machines.join(0)]);
    machines.until("two serve", || serving().len() == 2);
}

#[test]
fn a_member_starts_although_its_join_address_has_become_a_lone_node() {
    let mut machines = Machines::cluster(1, 3);
    machines.until_voters(&[1, 2, 3]);
    machines.replace_disk(0, &[]);
    machines.until("the lone node serves", || id(0).is_some());
    let before = id(1);
    machines.kill(1);
    machines.boot(1, &[&machines.join(0)]);
    machines.until("the member serves", || id(1) == before);
}

#[test]
fn the_majority_starts_although_the_first_node_has_begun_a_second_cluster() {
    let mut machines = Machines::cluster(1, 3);
    machines.until_voters(&[1, 2, 3]);
    (1..3).for_each(|machine| machines.kill(machine));
    machines.replace_disk(0, &[CLUSTER]);
    machines.until("the second cluster serves", || id(0).is_some());
    machines.boot(1, &[&machines.join(0)]);
    // One node alone may be what is left of a cluster that was given up.
    machines.pass(Duration::from_secs(10));
    assert!(machines.errors.lock().expect("one thread").is_empty());
    machines.boot(2, &[&machines.join(0)]);
    let (code, why) = machines.exit(0);
    assert!(code == ExitCode::Data && why.contains("expects one of its controllers"), "{why}");
    machines.until("the majority serves", || id(1).is_some() && id(2).is_some());
    assert!(machines.rejection(0, &[CLUSTER]).1.contains("expects one of its controllers"));
    machines.replace_disk(0, &[CLUSTER]);
    machines.until_voters(&[1, 2, 3]);
}

#[test]
fn static_voters_start_although_one_has_become_another_cluster() {
    let mut machines = Machines::new(1);
    let controller = |machine: usize| SocketAddr::new(machines.addr(machine).ip(), 9093);
    let voters = [0, 1, 2].map(|it| format!("{}@{}", it + 1, controller(it))).join(",");
    let settings = [0, 1, 2].map(|it| {
        [
            format!("controller.quorum.voters={voters}"),
            format!("node.id={}", it + 1),
            format!("listeners=PLAINTEXT://{},C://{}", machines.addr(it), controller(it)),
            "controller.listener.names=C".to_owned(),
            "cluster.id=MkU3OEVBNTcwNTJENDM2Qg".to_owned(),
        ]
    });
    let of = |machine: usize| settings[machine].each_ref().map(String::as_str);
    (0..3).for_each(|machine| machines.boot(machine, &of(machine)));
    machines.until("all serve", || serving().len() == 3);
    (1..3).for_each(|machine| machines.kill(machine));
    machines.replace_disk(0, &[CLUSTER]);
    machines.until("the second cluster serves", || id(0).is_some());
    machines.boot(1, &of(1));
    machines.pass(Duration::from_secs(10));
    machines.boot(2, &of(2));
    machines.until("the majority serves", || id(1).is_some() && id(2).is_some());
    // A list of voters may be a mistake, so it stops no node.
    assert!(machines.errors.lock().expect("one thread").is_empty());
}

#[test]
fn a_node_with_join_addresses_begins_a_cluster_only_if_they_are_all_empty() {
    let mut machines = Machines::new(1);
    let all = machines.join_three();
    machines.boot(0, &[CLUSTER, &all]);
    machines.boot(1, &[&all]);
    machines.pass(Duration::from_secs(20));
    assert!(serving().is_empty());
    machines.boot(2, &[&all]);
    machines.until_voters(&[1, 2, 3]);

    let cluster_id = serving()[0].node.cluster_id.clone();
    machines.kill(2);
    machines.replace_disk(1, &[&all]);
    machines.replace_disk(0, &[CLUSTER, &all]);
    machines.pass(Duration::from_secs(60));
    machines.boot(2, &[&all]);
    machines.pass(Duration::from_secs(20));
    assert!(serving().iter().all(|core| core.node.cluster_id == cluster_id));
    assert!(machines.errors.lock().expect("one thread").is_empty());
}

#[test]
fn nodes_with_the_same_options_make_one_cluster_and_a_new_disk_waits_for_it() {
    for seed in 1..=3 {
        let mut machines = Machines::new(seed);
        let all = machines.join_three();
        (0..3).for_each(|machine| machines.boot(machine, &[CLUSTER, &all]));
        machines.until_voters(&[1, 2, 3]);
        (1..3).for_each(|machine| machines.kill(machine));
        machines.replace_disk(0, &[CLUSTER, &all]);
        machines.pass(Duration::from_secs(20));
        assert!(serving().is_empty(), "seed {seed}");
        (1..3).for_each(|machine| machines.boot(machine, &[CLUSTER, &all]));
        machines.until_voters(&[1, 2, 3]);
        assert!(is_one_cluster(), "seed {seed}");
    }
}

#[test]
fn a_member_starts_although_its_join_address_is_used_again_by_another_cluster() {
    let machines = Machines::cluster(1, 3);
    machines.until_voters(&[1, 2, 3]);
    machines.boot(3, &[CLUSTER]);
    machines.until("the other cluster serves", || id(3).is_some());
    let before = id(1);
    machines.kill(1);
    machines.boot(1, &[&machines.join(3)]);
    machines.until("the member serves", || id(1) == before);
}

#[test]
fn a_dedicated_controller_stops_when_another_has_taken_its_place() {
    let machines = Machines::cluster(1, 1);
    let boot = |machine: usize| {
        let own = format!("listeners=CONTROLLER://{}", machines.addr(machine));
        let names = "controller.listener.names=CONTROLLER";
        let settings = [&machines.join(0), &own, names, "process.roles=controller", "node.id=2"];
        machines.boot(machine, &settings);
        machines.until("it runs", || id(machine).is_some());
        machines.pass(Duration::from_secs(5));
    };
    boot(1);
    machines.kill(1);
    boot(2);
    assert!(machines.errors.lock().expect("one thread").is_empty());
    boot(1);
    let (code, why) = machines.exit(2);
    assert!(code == ExitCode::Data && why.contains("has taken the place of node 2"), "{why}");
    machines.pass(Duration::from_secs(5));
    assert!(machines.errors.lock().expect("one thread").is_empty());
}

#[test]
fn a_replaced_controller_that_comes_back_leaves_the_vote_to_its_successor() {
    let machines = Machines::cluster(1, 2);
    let boot = |machine: usize| {
        let own = format!("listeners=CONTROLLER://{}", machines.addr(machine));
        let names = "controller.listener.names=CONTROLLER";
        let settings = [&machines.join(0), &own, names, "process.roles=controller", "node.id=3"];
        machines.boot(machine, &settings);
    };
    boot(2);
    machines.until_voters(&[1, 2, 3]);
    machines.kill(2);
    machines.pass(Duration::from_secs(15));
    boot(3);
    machines.until_voters(&[1, 2, 3]);
    boot(2);
    let (code, why) = machines.exit(2);
    let successor = format!("{} has taken the place of node 3", machines.addr(3));
    assert!(code == ExitCode::Data && why.contains(&successor), "{why}");
    machines.pass(Duration::from_secs(10));
    assert!(machines.errors.lock().expect("one thread").is_empty());
    machines.until_voters(&[1, 2, 3]);
}

#[test]
fn the_only_voter_begins_no_second_cluster_while_an_observer_calls() {
    let mut machines = Machines::cluster(1, 2);
    machines.replace_disk(0, &[CLUSTER]);
    let limited = [CLUSTER, "initial.broker.registration.timeout.ms=10000"];
    machines.pass(Duration::from_secs(10));
    assert_eq!(id(0), None);
    machines.kill(0);
    let (_, why) = machines.rejection(0, &limited);
    assert!(why.contains("no second cluster is begun") && why.contains("quorum recover"), "{why}");
}

#[test]
fn a_dedicated_controller_keeps_its_id_while_it_runs() {
    let machines = Machines::cluster(1, 1);
    let (join, own) = (machines.join(0), format!("listeners=CONTROLLER://{}", machines.addr(1)));
    let names = "controller.listener.names=CONTROLLER";
    machines.boot(1, &[&join, &own, names, "process.roles=controller"]);
    machines.until("it observes", || quorum().is_some_and(|it| it.observers.len() == 1));
    let brief = "initial.broker.registration.timeout.ms=5000";
    let (_, why) = machines.rejection(2, &[&join, "node.id=2", brief]);
    assert!(why.contains("is still alive"), "{why}");
    machines.kill(1);
    machines.boot(2, &[&join, "node.id=2"]);
    machines.until("its place is taken", || id(2) == Some(2));
}

#[test]
fn a_node_that_cannot_join_says_why_and_uses_up_no_id() {
    let machines = Machines::cluster(1, 1);
    machines.boot(1, &[]);
    machines.until("the lone node serves", || id(1).is_some());
    let (first, lone) = (machines.join(0), machines.join(1));
    let brief = "initial.broker.registration.timeout.ms=5000";
    let unreachable = format!("advertised.listeners=PLAINTEXT://{}", machines.addr(3));
    let cases: [(&[&str], ExitCode, &str); 6] = [
        (&[&lone], ExitCode::Usage, "run `odradek init` there"),
        (&[&first, "advertised.listeners=PLAINTEXT://localhost:1"], ExitCode::Usage, "loopback"),
        (&[&first, "cluster.id=other"], ExitCode::Data, "another cluster than other"),
        (&[&first, "node.id=1", brief], ExitCode::Failed, "is still alive"),
        (&[&first, &unreachable, brief], ExitCode::Failed, "cannot connect to this node"),
        (&[&machines.join(3), brief], ExitCode::Failed, "--join needs the address"),
    ];
    for (settings, code, why) in cases {
        let said = machines.rejection(2, settings);
        assert!(said.0 == code && said.1.contains(why), "{said:?}");
    }
    machines.kill(1);
    let (code, why) = machines.rejection(1, &[&first]);
    assert!(code == ExitCode::Data && why.contains("cannot be merged"), "{why}");
    machines.boot(2, &[&first]);
    machines.until("it joins", || id(2) == Some(2));
}

#[test]
fn a_single_node_at_a_join_address_does_not_stop_the_first_node() {
    let machines = Machines::cluster(1, 1);
    machines.boot(1, &[]);
    machines.until("the single node serves", || id(1).is_some());
    machines.kill(0);
    machines.boot(0, &[CLUSTER, &machines.join(1)]);
    machines.until("the first node serves", || id(0) == Some(1));
    machines.boot(2, &[&machines.join(0)]);
    machines.until("another joins it", || id(2) == Some(2));
}
