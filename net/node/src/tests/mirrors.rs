//! A mirror between two clusters of whole nodes: the copying, its lag, a failover and a divergence.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use config::Config;
use engine::ids::CoreId;
use engine::rt::sim::{Crash, NodeId, SimOptions, World};
use replication::mirror::{MirrorFailure, TopicState};
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::mirror_facts::{MirrorFacts, MirrorPartitionFacts, problem};
use wire::msg::alter_mirror::{
    AlterMirrorRequest, AlterMirrorResponse, MirrorSetting, RequestedCut, action,
};
use wire::msg::describe_facts::{DescribeFactsRequest, section};
use wire::msg::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};

use super::core_moves::count_moves;
use super::facts::facts;
use super::replicas::delete_before;
use super::start::{broker_config, start_node};
use super::{fetch, produce};
use crate::boot::Handle;
use crate::testing::{Client, Lines};

const SECOND: Duration = Duration::from_secs(1);
const COPIES: [NodeId; 2] = [NodeId(0), NodeId(1)];
const SOURCE: NodeId = NodeId(2);
const PARTITIONS: i32 = 4;
const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../security/testdata");
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// A source of one node with the topic `t`, and a cluster of two nodes for the copy.
struct Sites {
    world: World,
    handles: Vec<Handle>,
}

impl Sites {
    fn start(seed: u64) -> Self {
        let world = World::new(seed, SimOptions::default());
        let nodes = [(); 3].map(|()| world.add_node(2));
        let settings = ["default.replication.factor=2", "odradek.mirror.dir=/data/mirrors"];
        let start =
            |node| start_node(&world, node, broker_config(&world, node, &settings), 2, None);
        let handles = nodes[..2].iter().copied().map(start).collect();
        let mut sites = Self { world, handles };
        sites.start_source();
        let created = sites.client(SOURCE, async |mut it| it.create("t", PARTITIONS, &[]).await);
        assert_eq!(created, ErrorCode::NONE);
        sites
    }

    /// Port 9094 needs TLS and a login, whose sessions are short.
    fn start_source(&mut self) {
        let ip = self.world.ip(SOURCE);
        let config = Config::builder()
            .set("log.dirs=/data")
            .set(&format!("listeners=PLAINTEXT://{ip}:9092,SASL_SSL://{ip}:9094"))
            .set(&format!("ssl.keystore.location={STORES}/server.pem"))
            .set("sasl.enabled.mechanisms=PLAIN")
            .set("connections.max.reauth.ms=3000")
            .set(&format!(
                "listener.name.sasl_ssl.plain.sasl.jaas.config={PLAIN} user_m=\"right\";"
            ));
        self.handles.push(start_node(&self.world, SOURCE, config.build().expect("valid"), 2, None));
    }

    fn client<T: 'static>(&self, node: NodeId, task: impl AsyncFnOnce(Client) -> T + 'static) -> T {
        let (rt, addr) = (self.world.client_rt(), SocketAddr::new(self.world.ip(node), 9092));
        let task = async move { task(Client::connect(&rt, addr).await).await };
        self.world.block_on(60 * SECOND, task).expect("the client ends in time")
    }

    fn alter(&self, action: i8, settings: &[(&str, &str)], cuts: Vec<RequestedCut>) {
        let setting = |(key, value): &(&str, &str)| MirrorSetting {
            key: (*key).to_owned(),
            value: Some((*value).to_owned()),
        };
        let settings = settings.iter().map(setting).collect();
        let request = AlterMirrorRequest {
            mirror: "m".to_owned(),
            action,
            settings,
            cuts,
            ..Default::default()
        };
        let response = self.client(COPIES[0], async move |mut client| {
            client
                .call(ApiKey::AlterMirror, 0, &request, |cur| AlterMirrorResponse::decode(cur, 0))
                .await
        });
        let response = response.expect("a response").expect("valid");
        assert_eq!(response.error_code, 0, "{response:?}");
    }

    fn create_mirror(&self) {
        let servers = format!("{}:9092", self.world.ip(SOURCE));
        self.alter(action::CREATE, &[("bootstrap.servers", &servers)], Vec::new());
    }

    /// Writes one batch to each partition of the source.
    fn write(&self, value: &str) {
        let value = value.to_owned();
        self.client(SOURCE, async move |mut client| {
            for partition in 0..PARTITIONS {
                assert_eq!(
                    produce(&mut client, "t", partition, &[&value]).await.0,
                    ErrorCode::NONE
                );
            }
        });
    }

    fn facts(&self) -> Vec<MirrorFacts> {
        let request = || DescribeFactsRequest {
            sections: section::MIRRORS,
            timeout_ms: 5000,
            ..Default::default()
        };
        let of =
            |node| self.client(node, async move |mut it| facts(&mut it, &request()).await.mirrors);
        COPIES.into_iter().flat_map(of).collect()
    }

    /// Runs until the facts of both nodes satisfy `holds`.
    #[track_caller]
    fn until(&self, holds: impl Fn(&[MirrorFacts]) -> bool) -> Vec<MirrorFacts> {
        for _ in 0..400 {
            let facts = self.facts();
            if facts.len() == COPIES.len() && holds(&facts) {
                return facts;
            }
            self.world.run_for(SECOND / 10);
        }
        panic!("{:#?} {:?}", self.facts(), self.world.panics());
    }

    #[track_caller]
    fn until_state(&self, state: TopicState) {
        let is_it = |it: &MirrorFacts| {
            it.topics.iter().any(|it| TopicState::from_code(it.state, it.failure) == Some(state))
        };
        self.until(|facts| {
            facts.iter().all(is_it) && partitions(facts).len() == PARTITIONS as usize
        });
    }

    /// Waits until each partition has committed up to `end`, and compares its bytes from `start` on.
    #[track_caller]
    fn assert_copied(&self, start: i64, end: i64) {
        let is_there = |it: &&MirrorPartitionFacts| {
            (it.high_watermark, it.source_high_watermark) == (end, end)
        };
        self.until(|facts| {
            partitions(facts).iter().copied().filter(is_there).count() == PARTITIONS as usize
        });
        for partition in 0..PARTITIONS {
            let read = |node| {
                self.client(node, async move |mut it| {
                    fetch(&mut it, "t", partition, start, 0).await
                })
            };
            assert!(COPIES.map(read).contains(&read(SOURCE)), "partition {partition}");
        }
    }

    /// The results of a write to partition 0 at both nodes of the copy.
    fn write_to_copy(&self) -> [(ErrorCode, i64); 2] {
        COPIES
            .map(|node| self.client(node, async |mut it| produce(&mut it, "t", 0, &["own"]).await))
    }
}

fn partitions(facts: &[MirrorFacts]) -> Vec<&MirrorPartitionFacts> {
    facts.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions).collect()
}

fn has_problem(facts: &[MirrorFacts], cause: i8) -> bool {
    facts.iter().flat_map(|it| &it.problems).any(|it| it.cause == cause)
}

#[test]
fn a_copy_survives_moves_and_a_crash_of_its_source_and_stops_without_it() {
    let (mut sites, lines) = (Sites::start(1), Lines::of("the copying is hindered"));
    let moves = count_moves(&sites.world);
    tracing::subscriber::with_default(lines.clone(), || {
        sites.write(&"large".repeat(40_000));
        sites.create_mirror();
        sites.assert_copied(0, 1);
        for _ in 0..20 {
            sites.handles.iter().for_each(|it| it.move_partition(sites.world.random_u64()));
            sites.write("small");
            sites.world.run_for(SECOND / 20);
        }
        sites.assert_copied(0, 21);
        sites.world.run_for(10 * SECOND);
        assert!(partitions(&sites.facts()).iter().all(|it| (0..1000).contains(&it.contact_age_ms)));
        assert_eq!((lines.take(), moves.get() >= 20), (Vec::new(), true), "{} moves", moves.get());
        assert!(sites.write_to_copy().iter().any(|it| it.0 == ErrorCode::POLICY_VIOLATION));

        sites.world.crash(SOURCE, Crash::Kill);
        sites.world.restart(SOURCE);
        sites.start_source();
        sites.write("after the crash");
        sites.assert_copied(0, 22);

        lines.take();
        COPIES.into_iter().for_each(|node| sites.world.cut(node, SOURCE));
        sites.world.run_for(20 * SECOND);
        let facts = sites.facts();
        assert!(partitions(&facts).iter().all(|it| it.contact_age_ms >= 19_000), "{facts:#?}");
        assert!(has_problem(&facts, problem::UNREACHABLE));
        assert_eq!(lines.take().len(), COPIES.len(), "one line on each node");
        sites.alter(action::STOP, &[], Vec::new());
        sites.until_state(TopicState::Stopped);
        assert!(sites.write_to_copy().contains(&(ErrorCode::NONE, 22)));
    });
}

/// Fetches partition 0 as broker 2, and returns the offset to which it must truncate.
async fn diverging_offset(mut client: Client, from: (i64, i32)) -> Result<Option<i64>, ErrorCode> {
    let (fetch_offset, last_fetched_epoch) = from;
    let part = FetchPartition { fetch_offset, last_fetched_epoch, ..FetchPartition::default() };
    let topic = FetchTopic { topic: "t", partitions: vec![part].into(), ..FetchTopic::default() };
    let request = FetchRequest { replica_id: 2, topics: vec![topic].into(), ..Default::default() };
    let end = client.call(ApiKey::Fetch, 12, &request, |cur| {
        let response = FetchResponse::decode(cur, 12).expect("a response");
        let topic = response.responses.first().expect("one topic");
        let data = topic.partitions.first().expect("one partition");
        match ErrorCode(data.error_code) {
            ErrorCode::NONE => Ok(Some(data.diverging_epoch.end_offset).filter(|it| *it >= 0)),
            code => Err(code),
        }
    });
    end.await.expect("a response")
}

#[test]
fn a_follower_that_was_told_to_truncate_does_not_count_until_it_has_left_its_position() {
    let sites = Sites::start(1);
    sites.write("first");
    sites.create_mirror();
    sites.assert_copied(0, 1);
    sites.world.crash(COPIES[1], Crash::Kill);
    sites.world.run_for(15 * SECOND);
    let fetch = |from| sites.client(COPIES[0], async move |it| diverging_offset(it, from).await);
    let out_of_range = Err(ErrorCode::OFFSET_OUT_OF_RANGE);
    for (end, elsewhere, response) in [(1, (1, 0), Ok(None)), (2, (9, -1), out_of_range)] {
        let ahead = (end + 1, 0);
        assert_eq!(fetch(ahead), Ok(Some(end)));
        sites.write("the copy grows to the follower's end");
        sites.world.run_for(2 * SECOND);
        let responses = [ahead, ahead, elsewhere, ahead].map(fetch);
        assert_eq!(responses, [Ok(Some(end)), Ok(Some(end)), response, Ok(None)]);
    }
}

#[test]
fn records_written_after_a_stop_diverge_until_they_are_cut() {
    let sites = Sites::start(2);
    sites.write("both");
    sites.create_mirror();
    sites.assert_copied(0, 1);
    sites.alter(action::STOP, &[], Vec::new());
    sites.until_state(TopicState::Stopped);
    assert!(sites.write_to_copy().contains(&(ErrorCode::NONE, 1)));
    sites.write("source");
    sites.write("source");
    sites.alter(action::START, &[], Vec::new());
    sites.until_state(TopicState::Failed(MirrorFailure::Diverged));
    let facts = sites.until(|facts| partitions(facts).iter().all(|it| it.contact_age_ms >= 0));
    let diverged: Vec<_> =
        partitions(&facts).into_iter().filter(|it| it.diverges_at >= 0).collect();
    let [
        &MirrorPartitionFacts {
            partition: 0, diverges_at: 1, log_end_offset: 2, leader_epoch, ..
        },
    ] = diverged[..]
    else {
        panic!("{facts:#?}")
    };
    let cut = RequestedCut {
        topic_id: facts[0].topics[0].topic_id,
        partition: 0,
        offset: 1,
        leader_epoch,
    };
    sites.alter(action::RECOVER, &[], vec![cut]);
    sites.until_state(TopicState::Mirroring);
    sites.assert_copied(0, 3);
}

#[test]
fn records_that_the_source_deleted_during_a_pause_are_reported() {
    let sites = Sites::start(3);
    sites.write("copied");
    sites.create_mirror();
    sites.assert_copied(0, 1);
    sites.alter(action::PAUSE, &[], Vec::new());
    sites.until_state(TopicState::Paused);
    (0..3).for_each(|_| sites.write("later"));
    sites.client(SOURCE, async |mut client| delete_before(&mut client, 3, 5000).await);
    sites.alter(action::RESUME, &[], Vec::new());
    sites.assert_copied(3, 4);
    let facts = sites.facts();
    let missed = partitions(&facts)
        .into_iter()
        .filter_map(|it| Some((it.partition, it.problem.as_ref()?.cause)));
    assert_eq!(missed.collect::<Vec<_>>(), [(0, problem::RECORDS_MISSED)]);
}

#[test]
fn the_rate_holds_for_all_cores_of_a_node_together() {
    let sites = Sites::start(4);
    (0..25).for_each(|_| sites.write(&"x".repeat(10_000)));
    let servers = format!("{}:9092", sites.world.ip(SOURCE));
    let settings =
        [("bootstrap.servers", &*servers), ("mirror.replication.throttled.rate", "50000")];
    sites.alter(action::CREATE, &settings, Vec::new());
    sites.until_state(TopicState::Mirroring);
    sites.world.run_for(4 * SECOND);
    let facts = sites.facts();
    // Two nodes copy five batches a second each, after a burst.
    let copied: i64 = partitions(&facts).iter().map(|it| it.log_end_offset).sum();
    assert!((35..=70).contains(&copied) && has_problem(&facts, problem::THROTTLED), "{facts:#?}");
    sites.assert_copied(0, 25);
}

#[test]
fn the_file_is_read_again_until_it_leads_to_the_source() {
    let sites = Sites::start(5);
    let write_file = |text: String| {
        for node in COPIES {
            let (rt, text) = (sites.world.rt(node, CoreId(0)), text.clone());
            let written = sites.world.block_on(SECOND, async move {
                rt.create_dir_all(Path::new("/data/mirrors")).await?;
                rt.write_file(Path::new("/data/mirrors/m.properties"), text.as_bytes()).await
            });
            written.expect("in time").expect("writable");
        }
    };
    let login = |password: &str| {
        format!(
            "bootstrap.servers={}:9094\nsecurity.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n\
             ssl.truststore.location={STORES}/ca.pem\nssl.endpoint.identification.algorithm=\n\
             sasl.jaas.config={PLAIN} username=\"m\" password=\"{password}\";\n",
            sites.world.ip(SOURCE)
        )
    };
    sites.write("first");
    sites.alter(action::CREATE, &[("refresh.interval.ms", "1000")], Vec::new());
    sites.until(|facts| facts.chunks(1).all(|node| has_problem(node, problem::NO_FILE)));
    write_file(format!("bootstrap.servers={}:9092\n", sites.world.ip(COPIES[0])));
    sites.until(|facts| has_problem(facts, problem::OTHER_CLUSTER));
    write_file(login("hush"));
    let facts = sites.until(|facts| has_problem(facts, problem::LOGIN_FAILED));
    assert!(!format!("{facts:?}").contains("hush") && facts[0].source_cluster_id.is_none());
    write_file(login("right"));
    sites.assert_copied(0, 1);
    sites.world.run_for(10 * SECOND);
    sites.write("in a later session");
    sites.assert_copied(0, 2);
    assert!(sites.facts().iter().all(|it| it.problems.is_empty()));
}
