//! Brokers that have lost records or cannot serve, in a cluster of one controller and three brokers.

mod damaged_leaders;
mod random_damage;
mod undelete;

use std::assert_matches;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::{Rc, Weak};
use std::time::Duration;

use api_data::ApiCore;
use config::Config;
use engine::ids::{BrokerId, CoreId, Offset, PartitionId};
use engine::partition::CompactionBounds;
use engine::rt::sim::{Crash, DiskOp, DiskOptions, NodeId, SimOptions, World};
use engine::rt::{OpenMode, Rt};
use lean::SortedMap;
use net_broker::broker::availability::set_damaged;
use net_core::core::node::supported_features;
use net_metadata::controller::link::ControllerLink;
use replication::controller::brokers::RegisterBroker;
use replication::controller::create::{CreateTopics, NewTopic};
use replication::controller::heartbeat::Heartbeat;
use replication::controller::reassign::{AlterReassignments, PartitionReassignment};
use replication::cores::PartitionKey;
use replication::image::{Partition, directory};
use replication::reach::{ProbeResult, ProbeVerdict};
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use wire::primitives::Uuid;

use super::replicas::create;
use super::{fetch, produce};
use crate::boot::{self, Handle};
use crate::testing::{Client, Lines, Whole};

thread_local! {
    /// Core 0 of each node that has started. The simulated nodes run on the test's thread.
    static CORES: RefCell<SortedMap<usize, Weak<ApiCore>>> = const { RefCell::new(SortedMap::new()) };
}

/// Node 0 is the controller. Topic `t` has one partition on brokers 1 to 3, with `min.insync.replicas=2`.
struct Cluster {
    world: World,
    machines: Vec<NodeId>,
    handles: SortedMap<usize, Handle>,
    settings: Vec<String>,
    /// The errors with which nodes stopped.
    errors: Rc<RefCell<Vec<String>>>,
}

impl Cluster {
    fn start(settings: &[&str]) -> Self {
        Self::with_min_isr("2", settings)
    }

    fn with_min_isr(min_isr: &'static str, settings: &[&str]) -> Self {
        let world = World::new(1, SimOptions::default());
        let machines: Vec<_> = (0..4).map(|_| world.add_node(1)).collect();
        world.add_disk(machines[1], Path::new("/b"), DiskOptions::default());
        let settings = settings.iter().map(|set| (*set).to_owned()).collect();
        let mut cluster =
            Self { world, machines, handles: SortedMap::new(), settings, errors: Rc::default() };
        (0..4).for_each(|node| cluster.boot(node));
        cluster.client(1, async move |mut client| {
            // Give each broker a partition first, so that `t` goes to its second log directory if it has one.
            assert_eq!(client.create("u", 3, &[]).await, ErrorCode::NONE);
        });
        // A broker that learns of both topics at once may place `t` first.
        cluster.world.run_for(SECOND);
        cluster.client(1, async move |mut client| {
            create(&mut client, &[1, 2, 3], &[("min.insync.replicas", min_isr)]).await;
        });
        cluster.world.run_for(SECOND);
        cluster
    }

    fn boot(&mut self, node: usize) {
        self.launch(node);
        let is_ready = || CORES.with_borrow(|cores| cores.contains_key(&node));
        assert!(self.world.run_until(Duration::from_secs(60), is_ready), "{:?}", self.errors);
    }

    fn launch(&mut self, node: usize) {
        let (role, listener) = match node {
            0 => ("controller", "CONTROLLER"),
            _ => ("broker", "PLAINTEXT"),
        };
        let own = [
            format!("node.id={node}"),
            format!("process.roles={role}"),
            format!("listeners={listener}://{}", self.addr(node)),
            format!("controller.quorum.voters=0@{}", self.addr(0)),
        ];
        let builder = Config::builder()
            .set("log.dirs=/data")
            .set("cluster.id=AAAAAAAAAAAAAAAAAAAAAg")
            .set("controller.listener.names=CONTROLLER")
            .set("odradek.journal.bytes=0");
        let builder = own.iter().chain(&self.settings).fold(builder, |all, set| all.set(set));
        let probe = move |core: Rc<ApiCore>| {
            CORES.with_borrow_mut(|cores| cores.insert(node, Rc::downgrade(&core)));
        };
        CORES.with_borrow_mut(|cores| cores.remove(&node));
        let config = builder.build().expect("valid settings");
        let (starts, handle) =
            boot::core_starts_probed(config, 1, None, |_| (), Some(Box::new(probe)));
        self.handles.insert(node, handle);
        for start in starts {
            let errors = Rc::clone(&self.errors);
            self.world.start_core(self.machines[node], CoreId(0), move |rt| async move {
                let ended = boot::run(rt, start).await;
                errors.borrow_mut().extend(ended.err().map(|error| error.to_string()));
            });
        }
    }

    fn kill(&self, node: usize) {
        self.world.crash(self.machines[node], Crash::Kill);
        self.world.restart(self.machines[node]);
    }

    fn stop(&self, node: usize) {
        self.handles[&node].stop();
        self.world.run_for(Duration::from_secs(3));
        self.kill(node);
    }

    fn addr(&self, node: usize) -> SocketAddr {
        SocketAddr::new(self.world.ip(self.machines[node]), 9092)
    }

    fn client<T: 'static>(&self, node: usize, task: impl AsyncFnOnce(Client) -> T + 'static) -> T {
        let (rt, addr) = (self.world.client_rt(), self.addr(node));
        let task = async move { task(Client::connect(&rt, addr).await).await };
        self.world.block_on(Duration::from_secs(60), task).expect("the client ends")
    }

    fn on_disk<T: 'static>(
        &self,
        node: usize,
        task: impl AsyncFnOnce(Rt) -> std::io::Result<T> + 'static,
    ) -> T {
        let rt = self.world.rt(self.machines[node], CoreId(0));
        let done = self.world.block_on(Duration::from_secs(60), async move { task(rt).await });
        done.expect("in time").expect("the disk works")
    }

    fn produce(&self, node: usize, value: &'static str) -> ErrorCode {
        self.client(node, async move |mut client| produce(&mut client, "t", 0, &[value]).await.0)
    }

    fn high_watermark(&self, node: usize) -> (ErrorCode, i64) {
        let (code, end, _) = self.client(node, async |mut it| fetch(&mut it, "t", 0, 0, 0).await);
        (code, end)
    }

    /// Writes four batches of one size.
    fn filled(self) -> Self {
        (0..4).for_each(|_| assert_eq!(self.produce(1, "record"), ErrorCode::NONE));
        // Wait until the followers have learned the high watermark.
        self.world.run_for(SECOND);
        self
    }

    /// Truncates a log after its second batch, which recovery cannot tell from a log that ends
    /// there.
    fn cut_log(&self, node: usize) {
        let len = 2 * super::batch(&["record"]).len() as u64;
        self.on_disk(node, async move |rt| {
            let file = rt.open(Path::new(SEGMENT), OpenMode::ReadWrite).await?;
            file.truncate(len).await?;
            file.sync().await
        });
    }

    /// The bytes of the first four batches in a broker's file.
    fn segment(&self, node: usize) -> Vec<u8> {
        let bytes = self.on_disk(node, async |rt| rt.read_file(Path::new(SEGMENT), 64 << 20).await);
        bytes[..4 * super::batch(&["record"]).len()].to_vec()
    }

    fn expect(&self, within: Duration, so: impl Fn(&Partition) -> bool) {
        assert!(self.world.run_until(within, || so(&state())), "{:?}", state());
    }

    fn expect_all_records(&self) {
        self.expect(SOON, |it| it.isr.len() == 3);
        self.world.run_for(Duration::from_secs(1));
        for node in 1..=3 {
            let log = core(node).partitions.open(key()).expect("it is open");
            assert_eq!(log.offsets().high_watermark.0, 4, "broker {node}");
        }
    }

    fn why_not_ready(&self, node: usize) -> Vec<String> {
        let report = self.handles[&node].admin.call(false).expect("it runs");
        self.world.run_until(SOON, || !report.is_empty());
        net_metrics::health::missing(&report.try_recv().expect("a report"))
    }

    fn fill_disk(&self, node: usize) {
        self.world.set_disk(self.machines[node], Path::new("/b"), |it| it.total_bytes = 0);
        let large = &*"x".repeat(900_000).leak();
        assert!((0..20).any(|_| self.produce(node, large) == ErrorCode::KAFKA_STORAGE_ERROR));
    }
}

fn core(node: usize) -> Rc<ApiCore> {
    CORES.with_borrow(|cores| cores[&node].upgrade()).expect("the node runs")
}

fn key() -> PartitionKey {
    let topic = core(0).image().topics().named("t").expect("created").id;
    PartitionKey { topic, partition: PartitionId(0) }
}

/// The partition as the controller has it.
fn state() -> Partition {
    let (image, key) = (core(0).image(), key());
    Partition::clone(image.topics().partition(key.topic, key.partition).expect("created"))
}

fn has_left(partition: &Partition, id: i32) -> bool {
    partition.leader.is_some() && !partition.isr.contains(&BrokerId(id))
}

#[test]
fn a_crashed_replica_that_lost_its_end_unnoticed_is_not_elected() {
    let lines = Lines::of("the election waits");
    let _logging = tracing::subscriber::set_default(lines.clone());
    let mut cluster = Cluster::start(&[]).filled();
    (0..4).for_each(|node| cluster.kill(node));
    cluster.cut_log(1);
    cluster.boot(0);
    cluster.boot(1);
    cluster.world.run_for(Duration::from_secs(20));
    assert_eq!((state().leader, lines.take().len()), (None, 1));
    cluster.kill(0);
    cluster.boot(0);
    cluster.boot(3);
    cluster.expect(SOON, |it| it.leader == Some(BrokerId(3)));
    cluster.boot(2);
    cluster.expect_all_records();
}

#[test]
fn a_leader_whose_write_waits_for_space_resigns_and_returns() {
    let cluster = Cluster::start(&[]).filled();
    let (world, machine) = (&cluster.world, cluster.machines[1]);
    (0..200)
        .for_each(|_| world.fail_next(machine, Path::new(SEGMENT), DiskOp::Write, libc::ENOSPC));
    assert_eq!(cluster.produce(1, "waits"), ErrorCode::NOT_LEADER_OR_FOLLOWER);
    cluster.expect(SOON, |it| has_left(it, 1));
    world.clear_faults(machine);
    cluster.expect(3 * SOON, |it| it.isr.len() == 3);
    assert_eq!(core(1).engine.metrics.logs_failed.get(), 0);
}

#[test]
fn a_broker_without_room_for_the_metadata_is_fenced_until_it_has_some() {
    let cluster = Cluster::start(&[]);
    let resize = |bytes| {
        cluster.world.set_disk(cluster.machines[3], Path::new("/data"), |it| it.total_bytes = bytes)
    };
    resize(0);
    cluster.client(1, async |mut client| {
        // More than the log's last block has room for.
        let large = vec!["1:1"; 7_000].join(",");
        client.create("new", 1, &[("leader.replication.throttled.replicas", &*large)]).await
    });
    cluster.expect(Duration::from_secs(30), |it| has_left(it, 3));
    assert!(core(3).image().topics().named("new").is_none());
    resize(1 << 40);
    cluster.expect(Duration::from_secs(30), |it| it.isr.len() == 3);
    assert!(core(3).image().topics().named("new").is_some());
    assert_eq!(*cluster.errors.borrow(), [""; 0]);
}

#[test]
fn a_clean_shutdown_counts_only_for_a_whole_log() {
    for is_missing in [false, true] {
        let mut cluster = Cluster::start(&[]).filled();
        [3, 2, 1].into_iter().for_each(|node| cluster.stop(node));
        match is_missing {
            true => cluster.on_disk(1, async |rt| rt.remove_dir_all(Path::new("/data/t-0")).await),
            false => cluster.cut_log(1),
        }
        cluster.boot(1);
        cluster.world.run_for(SOON);
        assert_eq!(state().leader, None);
        // The replica's directory is reported as LOST. That keeps an Apache Kafka controller, too,
        // from electing this last known leader.
        assert_eq!(state().directory_of(BrokerId(1)), Some(directory::LOST));
        cluster.boot(2);
        cluster.boot(3);
        cluster.expect_all_records();
    }
}

#[test]
fn a_clean_shutdown_does_not_count_for_a_log_that_lost_its_checkpoints_too() {
    let mut cluster = Cluster::start(&[]).filled();
    [3, 2, 1].into_iter().for_each(|node| cluster.stop(node));
    cluster.cut_log(1);
    cluster.on_disk(1, async |rt| {
        rt.remove_file(Path::new("/data/odradek-core-0.checkpoint")).await?;
        rt.remove_file(Path::new("/data/recovery-point-offset-checkpoint")).await
    });
    cluster.boot(1);
    cluster.world.run_for(SOON);
    assert_eq!(state().leader, None);
    cluster.boot(2);
    cluster.boot(3);
    cluster.expect_all_records();
}

#[test]
fn a_directory_of_a_deleted_topic_is_not_taken_for_the_new_topic_of_that_name() {
    let mut cluster = Cluster::start(&[]).filled();
    cluster.kill(3);
    cluster.expect(SOON, |it| has_left(it, 3));
    cluster.client(1, async |mut client| {
        let topic = DeleteTopicState { name: Some("t"), ..DeleteTopicState::default() };
        let request = DeleteTopicsRequest { topics: vec![topic].into(), ..Default::default() };
        client.call(ApiKey::DeleteTopics, 6, &request, |_| ()).await;
    });
    cluster.world.run_for(SECOND);
    cluster.client(1, async |mut client| create(&mut client, &[1, 2, 3], &[]).await);
    cluster.world.run_for(SECOND);
    (0..4).for_each(|_| assert_eq!(cluster.produce(1, "newer!"), ErrorCode::NONE));
    cluster.on_disk(3, async |rt| rt.remove_file(Path::new("/data/t-0/partition.metadata")).await);
    cluster.boot(3);
    cluster.expect_all_records();
    assert!(cluster.segment(3) == cluster.segment(1));
}

#[test]
fn a_follower_fetches_a_last_batch_again_whose_leader_epoch_is_damaged() {
    let mut cluster = Cluster::start(&[]);
    (0..3).for_each(|_| assert_eq!(cluster.produce(1, "record"), ErrorCode::NONE));
    cluster.kill(3);
    cluster.expect(SOON, |it| has_left(it, 3));
    assert_eq!(cluster.produce(1, "record"), ErrorCode::NONE);
    cluster.kill(1);
    cluster.expect(SOON, |it| it.leader == Some(BrokerId(2)) && it.leader_epoch.0 == 1);
    let epoch_of_last = 2 * super::batch(&["record"]).len() as u64 + 15;
    let flipped = cluster.world.flip_bit(cluster.machines[3], Path::new(SEGMENT), epoch_of_last, 0);
    flipped.expect("there");
    cluster.boot(1);
    cluster.boot(3);
    cluster.expect_all_records();
    assert!(cluster.segment(3) == cluster.segment(1));
}

#[test]
fn a_follower_joins_the_isr_only_after_it_has_compared_a_doubted_batch() {
    let mut cluster = Cluster::start(&[]).filled();
    let old_leader = cluster.machines[1];
    cluster.machines[2..].iter().for_each(|other| cluster.world.cut(old_leader, *other));
    let record = super::batch(&["record"]);
    let epoch_of_fifth = 4 * record.len() as u64 + 15;
    let (code, _) = cluster.client(1, async move |mut client| {
        super::produce_with_acks(&mut client, "t", 0, &record, 1).await
    });
    assert_eq!(code, ErrorCode::NONE);
    // With acks=1 the response may come before the batch is in its file.
    cluster.world.run_for(SECOND / 10);
    cluster.kill(1);
    cluster.expect(3 * SOON, |it| it.leader == Some(BrokerId(2)) && it.leader_epoch.0 == 1);
    cluster.world.flip_bit(old_leader, Path::new(SEGMENT), epoch_of_fifth, 0).expect("there");
    cluster.boot(1);
    cluster.world.run_for(SECOND);
    let log = core(1).partitions.open(key()).expect("it is open");
    assert!(log.doubts_last_batch());
    // Setting the batch aside now takes longer than a change of the ISR.
    cluster.world.set_disk(old_leader, Path::new("/data"), |it| {
        (it.latency_min, it.latency_max) = (SECOND / 50, SECOND / 50);
    });
    cluster.world.heal_all();
    cluster.expect(3 * SOON, |it| it.isr.len() == 3);
    assert_eq!(log.offsets().log_end.0, 4);
}

#[test]
fn an_idle_follower_that_doubts_its_last_batch_and_may_lack_keys_returns_to_the_isr() {
    // A change of leader would begin a new fetch session, whose first response has every partition.
    let mut cluster = Cluster::start(&["auto.leader.rebalance.enable=false"]);
    (0..3).for_each(|_| assert_eq!(cluster.produce(1, "record"), ErrorCode::NONE));
    cluster.kill(1);
    cluster.expect(SOON, |it| it.leader == Some(BrokerId(2)) && it.leader_epoch.0 == 1);
    cluster.world.run_for(SECOND);
    assert_eq!(cluster.produce(2, "record"), ErrorCode::NONE);
    cluster.kill(3);
    cluster.boot(1);
    cluster.expect(SOON, |it| has_left(it, 3) && it.isr.len() == 2);
    cluster.world.cut(cluster.machines[2], cluster.machines[3]);
    cluster.boot(3);
    cluster.world.run_for(SECOND);
    let log = core(3).partitions.open(key()).expect("it is open");
    // A start takes such bounds from a `cleaner-offset-checkpoint` that is older than a truncation.
    let (raised, bounds) = (Rc::clone(&log), CompactionBounds::anything_below(Offset(9)));
    cluster.on_disk(3, async move |_| {
        raised.inherit_compaction(bounds).await.map_err(std::io::Error::other)
    });
    assert!(log.doubts_last_batch() && log.lacks_successors());
    cluster.world.heal_all();
    cluster.expect_all_records();
    assert!(cluster.segment(3) == cluster.segment(2));
}

#[test]
fn the_last_replica_in_sync_truncates_damaged_records_that_were_never_committed() {
    // After a clean shutdown a follower is an eligible leader. After a crash it is not.
    for take_down in [Cluster::stop, Cluster::kill] {
        let mut cluster = Cluster::start(&[]).filled();
        for node in [3, 2] {
            take_down(&cluster, node);
            cluster.expect(SOON, |it| has_left(it, node as i32));
        }
        let record = super::batch(&["record"]);
        let in_fifth_batch = 5 * record.len() as u64 - 2;
        let (code, _) = cluster.client(1, async move |mut client| {
            super::produce_with_acks(&mut client, "t", 0, &record, 1).await
        });
        assert_eq!(code, ErrorCode::NONE);
        cluster.stop(1);
        let machine = cluster.machines[1];
        cluster.world.flip_bit(machine, Path::new(SEGMENT), in_fifth_batch, 0).expect("there");
        cluster.boot(1);
        cluster.expect(3 * SOON, |it| it.leader == Some(BrokerId(1)));
        [2, 3].into_iter().for_each(|node| cluster.boot(node));
        cluster.expect(3 * SOON, |it| it.isr.len() == 3);
        cluster.expect_all_records();
        assert!(cluster.segment(1) == cluster.segment(2));
    }
}

#[test]
fn a_replica_that_has_no_room_to_truncate_at_its_damage_is_elected_in_the_end() {
    let lines = Lines::of("failed to truncate the damaged log");
    let _logging = tracing::subscriber::set_default(lines.clone());
    let mut cluster = Cluster::start(&[TWO_DISKS]).filled();
    // After a crash the followers are not eligible, so broker 1 has to truncate its log by itself.
    for node in [3, 2] {
        cluster.kill(node);
        cluster.expect(SOON, |it| has_left(it, node as i32));
    }
    let record = super::batch(&["record"]);
    let in_fifth_batch = 5 * record.len() as u64 - 2;
    cluster.client(1, async move |mut client| {
        super::produce_with_acks(&mut client, "t", 0, &record, 1).await
    });
    cluster.stop(1);
    let (machine, segment) = (cluster.machines[1], Path::new("/b/t-0/00000000000000000000.log"));
    cluster.world.flip_bit(machine, segment, in_fifth_batch, 0).expect("there");
    let aside = Path::new("/b/t-0/00000000000000000004.log.truncated.aside.odradek");
    (0..1_000).for_each(|_| cluster.world.fail_next(machine, aside, DiskOp::Write, 28));
    cluster.boot(1);
    cluster.expect(3 * SOON, |it| it.leader == Some(BrokerId(1)));
    [2, 3].into_iter().for_each(|node| cluster.boot(node));
    assert!(cluster.world.run_until(6 * SOON, || !lines.take().is_empty()), "{:?}", state());
    cluster.expect(3 * SOON, |it| it.leader.is_some());
}

#[test]
fn the_last_replica_in_sync_keeps_damaged_records_that_an_absent_replica_may_have() {
    let mut cluster = Cluster::with_min_isr("3", &[]).filled();
    (0..4).for_each(|node| cluster.kill(node));
    [0, 2, 3, 1].into_iter().for_each(|node| cluster.boot(node));
    cluster.expect(SOON, |it| it.leader == Some(BrokerId(1)));
    [2, 3].into_iter().for_each(|node| cluster.kill(node));
    cluster.world.run_for(2 * SOON);
    // Since its crash, the leader does not know that the fourth batch is committed.
    let log = || core(1).partitions.open(key()).expect("it is open").offsets();
    assert!(log().high_watermark.0 < 4 && state().isr.len() == 1, "{:?} {:?}", log(), state());
    // Two disks are bad, which `min.insync.replicas=3` has to survive.
    cluster.stop(1);
    let in_fourth_batch = 4 * super::batch(&["record"]).len() as u64 - 2;
    let machine = cluster.machines[1];
    cluster.world.flip_bit(machine, Path::new(SEGMENT), in_fourth_batch, 0).expect("there");
    cluster.cut_log(2);
    [1, 2].into_iter().for_each(|node| cluster.boot(node));
    cluster.world.run_for(6 * SOON);
    assert_eq!(log().log_end.0, 4, "an acknowledged record was truncated");
    cluster.boot(3);
    cluster.expect(3 * SOON, |it| it.isr.len() == 3);
    cluster.expect_all_records();
}

#[test]
fn a_whole_replica_leads_alone_after_a_clean_shutdown() {
    let mut cluster = Cluster::start(&[]).filled();
    [3, 2, 1].into_iter().for_each(|node| cluster.stop(node));
    cluster.boot(2);
    cluster.expect(SECOND, |it| it.leader == Some(BrokerId(2)));
}

#[test]
fn a_failed_log_gives_up_leadership_even_if_the_controller_is_away() {
    let mut cluster = Cluster::start(&["broker.session.timeout.ms=60000"]).filled();
    let fail = |cluster: &Cluster, node: usize| {
        cluster.world.fail_next(cluster.machines[node], Path::new(SEGMENT), DiskOp::Write, 5);
        assert_eq!(cluster.produce(node, "x"), ErrorCode::KAFKA_STORAGE_ERROR);
    };
    fail(&cluster, 1);
    cluster.expect(SECOND, |it| has_left(it, 1));
    cluster.world.run_for(SECOND);
    assert_eq!(cluster.produce(2, "x"), ErrorCode::NONE);
    assert!(cluster.why_not_ready(1).concat().contains("cannot serve: 1, such as t-0"));
    cluster.kill(1);
    cluster.boot(1);
    cluster.expect(SOON, |it| it.isr.len() == 3);

    cluster.kill(0);
    fail(&cluster, 2);
    cluster.world.run_for(Duration::from_secs(15));
    cluster.boot(0);
    cluster.expect(SOON, |it| has_left(it, 2));
}

#[test]
fn a_full_leader_steps_back_until_it_has_room() {
    let cluster = Cluster::start(&[TWO_DISKS]).filled();
    cluster.fill_disk(1);
    cluster.expect(SECOND, |it| has_left(it, 1));
    cluster.world.run_for(SOON);
    assert!(has_left(&state(), 1));
    cluster.world.set_disk(cluster.machines[1], Path::new("/b"), |it| *it = DiskOptions::default());
    cluster.expect(SOON, |it| it.isr.len() == 3);
    cluster.world.run_for(SECOND);
    assert_eq!(cluster.why_not_ready(1), [""; 0]);
}

#[test]
fn the_last_replica_in_sync_serves_reads_from_a_full_disk() {
    let cluster = Cluster::with_min_isr("1", &[TWO_DISKS]).filled();
    [3, 2].into_iter().for_each(|node| cluster.stop(node));
    cluster.fill_disk(1);
    cluster.world.run_for(SOON);
    assert_eq!(cluster.high_watermark(1).0, ErrorCode::NONE);
}

#[test]
fn damaged_replicas_step_back_except_the_last_and_return() {
    let cluster = Cluster::start(&[]).filled();
    set_damaged(&core(1).broker, key(), true);
    cluster.expect(SECOND, |it| has_left(it, 1));
    (2..=3).for_each(|node| set_damaged(&core(node).broker, key(), true));
    cluster.world.run_for(SOON);
    let [last] = state().isr[..] else { panic!("{:?}", state()) };
    assert_eq!(cluster.high_watermark(last.0 as usize), (ErrorCode::NONE, 4));
    (1..=3).for_each(|node| set_damaged(&core(node).broker, key(), false));
    cluster.expect_all_records();
}

#[test]
fn a_log_that_could_not_be_opened_is_retried() {
    let mut cluster = Cluster::start(&[]).filled();
    cluster.stop(1);
    cluster.world.fail_next(cluster.machines[1], Path::new(SEGMENT), DiskOp::Read, 5);
    cluster.boot(1);
    assert_eq!(state().directory_of(BrokerId(1)), Some(directory::LOST));
    cluster.expect_all_records();
}

#[test]
fn the_scrub_after_a_crash_includes_a_log_that_opens_slowly_or_after_a_retry() {
    for is_slow in [true, false] {
        let mut cluster = Cluster::start(&["log.retention.ms=-1"]).filled();
        // After this checkpoint, recovery does not read the batches.
        cluster.stop(3);
        cluster.boot(3);
        cluster.kill(3);
        let (machine, segment) = (cluster.machines[3], Path::new(SEGMENT));
        let in_second_batch = 2 * super::batch(&["record"]).len() as u64 - 2;
        cluster.world.flip_bit(machine, segment, in_second_batch, 0).expect("there");
        match is_slow {
            true => cluster.world.set_disk(machine, Path::new("/data"), |it| {
                (it.latency_min, it.latency_max, it.hiccup_one_in) = (SECOND / 10, SECOND / 10, 0);
            }),
            false => cluster.world.fail_always(machine, segment, DiskOp::Read),
        }
        cluster.boot(3);
        cluster.world.run_for(3 * SECOND);
        cluster.world.clear_faults(machine);
        cluster.world.run_for(6 * SOON);
        assert!(cluster.segment(3) == cluster.segment(1), "slow: {is_slow}");
    }
}

#[test]
fn preferred_elections_obey_their_keys() {
    for (is_enabled, leader) in [(true, 1), (false, 2)] {
        let enable = format!("auto.leader.rebalance.enable={is_enabled}");
        let mut cluster = Cluster::start(&[&enable, "leader.imbalance.check.interval.seconds=2"]);
        cluster.stop(1);
        cluster.boot(1);
        cluster.world.run_for(SOON);
        assert_eq!(state().leader, Some(BrokerId(leader)));
    }
}

#[test]
fn a_controlled_shutdown_outlasts_a_controller_that_is_away() {
    let mut cluster = Cluster::start(&[]).filled();
    cluster.kill(0);
    cluster.handles[&1].stop();
    cluster.world.run_for(Duration::from_secs(6));
    cluster.boot(0);
    // The restarted controller has never reached the broker, so it cannot detect its exit. Only a
    // completed controlled shutdown fences the broker before the session timeout.
    cluster.expect(Duration::from_secs(4), |it| has_left(it, 1));
}

#[test]
fn a_broker_that_cannot_report_a_failed_directory_stops() {
    for is_controller_away in [false, true] {
        let settings = [TWO_DISKS, "log.dir.failure.timeout.ms=3000"];
        let cluster = Cluster::start(&settings).filled();
        if is_controller_away {
            cluster.kill(0);
        }
        cluster.world.kill_disk(cluster.machines[1], Path::new("/b"));
        assert_eq!(cluster.produce(1, "x"), ErrorCode::KAFKA_STORAGE_ERROR);
        cluster.world.run_for(3 * SOON);
        let errors = cluster.errors.borrow().concat();
        assert_eq!(
            errors.contains("log.dir.failure.timeout.ms=3000"),
            is_controller_away,
            "{errors}"
        );
    }
}

#[test]
fn a_follower_sets_a_second_copy_aside() {
    let mut cluster = Cluster::start(&[TWO_DISKS]).filled();
    cluster.stop(1);
    cluster.on_disk(1, async |rt| rt.create_dir_all(Path::new("/data/t-0")).await);
    cluster.boot(1);
    cluster.expect_all_records();
    let names = cluster.on_disk(1, async |rt| rt.list_dir(Path::new("/data")).await);
    assert!(names.iter().any(|it| it.name.to_string_lossy().ends_with("-stray")));
}

#[test]
fn a_follower_that_cannot_use_unreplayed_records_sets_them_aside() {
    let mut cluster = Cluster::start(&[TWO_DISKS, "odradek.journal.bytes=4194304"]).filled();
    cluster.kill(1);
    cluster.on_disk(1, async |rt| {
        rt.rename(Path::new("/b/t-0"), Path::new(&format!("/b/t-0.{:032}-stray", 0))).await?;
        rt.create_dir_all(Path::new("/data/t-0")).await
    });
    cluster.boot(1);
    cluster.expect_all_records();
    let names = cluster.on_disk(1, async |rt| rt.list_dir(Path::new("/b")).await);
    let names = names.iter().map(|it| it.name.to_string_lossy());
    let kept: Vec<_> = names.filter(|it| it.starts_with("odradek-unreplayed-")).collect();
    assert_matches!(&kept[..], [name] if name.ends_with(".aside.odradek"));
}

#[test]
fn another_copy_does_not_lead_for_a_replica_whose_disk_has_failed() {
    let mut cluster = Cluster::with_min_isr("1", &[TWO_DISKS]).filled();
    [2, 3].into_iter().for_each(|node| cluster.stop(node));
    cluster.world.kill_disk(cluster.machines[1], Path::new("/b"));
    assert_eq!(cluster.produce(1, "x"), ErrorCode::KAFKA_STORAGE_ERROR);
    cluster.expect(SOON, |it| it.leader.is_none());
    cluster.kill(1);
    cluster.on_disk(1, async |rt| rt.create_dir_all(Path::new("/data/t-0")).await);
    cluster.boot(1);
    cluster.world.run_for(SOON);
    assert_eq!(state().leader, None);
}

#[test]
fn a_leader_whose_disk_hangs_hands_over_and_stops_only_without_its_metadata_log() {
    let timeout = "log.dir.failure.timeout.ms=3000";
    for (dirs, disk, stops) in [(TWO_DISKS, "/b", false), ("log.dirs=/data", "/data", true)] {
        let cluster = Cluster::start(&[dirs, timeout]).filled();
        cluster.world.set_disk(cluster.machines[1], Path::new(disk), |it| {
            (it.latency_min, it.latency_max) = (3600 * SECOND, 3600 * SECOND);
        });
        assert_ne!(cluster.produce(1, "x"), ErrorCode::NONE);
        cluster.expect(SECOND, |it| has_left(it, 1));
        cluster.world.run_for(3 * SOON);
        let leader = state().leader.expect("it has one").0 as usize;
        assert_eq!(cluster.produce(leader, "x"), ErrorCode::NONE);
        let errors = cluster.errors.borrow().concat();
        assert_eq!(errors.contains(timeout), stops, "{errors}");
    }
}

#[test]
fn preferred_elections_go_on_at_once_after_a_full_batch() {
    let mut node = Whole::new(1, 1, &["leader.imbalance.check.interval.seconds=30"]);
    let preferred = node.probe(async |core| {
        // Register two brokers that do not run, so that their replicas exist only in the metadata.
        let link = ControllerLink::of(&core.controller);
        let mut beats = Vec::new();
        for id in [2, 3] {
            let request = RegisterBroker {
                id: BrokerId(id.into()),
                cluster_id: core.node.cluster_id.clone(),
                incarnation: Uuid([id; 16]),
                endpoints: Vec::new(),
                features: supported_features(),
                rack: None,
                directories: vec![Uuid([id; 16])],
                previous_epoch: -1,
            };
            beats.push(Heartbeat {
                broker: request.id,
                epoch: link.register(request).await.expect("registered"),
                metadata_offset: i64::MAX,
                want_fence: false,
                want_shutdown: false,
                offline_directories: Vec::new(),
                cordoned_directories: None,
                log_ends: None,
                probed: None,
            });
        }
        // With these results in place, this broker does not probe them.
        for Heartbeat { broker, epoch, .. } in &beats {
            let reached =
                ProbeResult { broker: *broker, epoch: *epoch, reach: ProbeVerdict::Reached };
            core.node.checks.probes.reaches.note(reached, String::new());
        }
        let beat = async || {
            for beat in &beats {
                link.heartbeat(beat.clone()).await.expect("registered");
            }
        };
        beat().await;
        let (count, order) = (1_100, |first, second| vec![BrokerId(first), BrokerId(second)]);
        let assignments = (0..count).map(|id| (PartitionId(id), order(2, 3))).collect();
        let (name, partitions, replication_factor) = ("t".to_owned(), -1, -1);
        let topic =
            NewTopic { name, partitions, replication_factor, assignments, ..NewTopic::default() };
        link.forward(CreateTopics { topics: vec![topic], validate_only: false })
            .await
            .expect("created");
        let swap = |id| PartitionReassignment {
            topic: "t".to_owned(),
            partition: PartitionId(id),
            replicas: Some(order(3, 2)),
        };
        let partitions = (0..count).map(swap).collect();
        link.forward(AlterReassignments { partitions, allow_replication_factor_change: false })
            .await
            .expect("swapped");
        for _ in 0..8 {
            core.rt.sleep(5 * SECOND).await;
            beat().await;
        }
        core.image().topics().partitions().filter(|(.., it)| it.leader == Some(BrokerId(3))).count()
    });
    node.boot();
    assert_eq!(node.taken(&preferred), 1_100);
}

const SEGMENT: &str = "/data/t-0/00000000000000000000.log";
/// Two log directories, so that `t` is on another disk than the metadata log, whose failure stops the node.
const TWO_DISKS: &str = "log.dirs=/data,/b";
const SECOND: Duration = Duration::from_secs(1);
const SOON: Duration = Duration::from_secs(10);
