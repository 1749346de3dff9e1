//! What a mirror polls from its source, between two clusters of whole nodes: topics, configs, ACLs, groups and
//! schemas.

mod groups;
mod old_source;
mod producer_ids;
mod schemas;
mod topics;

use std::fmt::Debug;
use std::net::SocketAddr;
use std::time::Duration;

use config::Config;
use engine::rt::sim::{NodeId, SimOptions, World};
use replication::mirror::TopicState;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::mirror_facts::{MirrorFacts, MirrorPollFacts, MirrorTopicFacts};
use wire::msg::alter_mirror::{
    AdoptedTopic, AlterMirrorRequest, AlterMirrorResponse, MirrorSetting, RequestedCut, action,
};
use wire::msg::describe_facts::{DescribeFactsRequest, section};

use super::facts::facts;
use super::produce;
use super::start::{broker_config, start_node};
use crate::boot::Handle;
use crate::testing::Client;

const SECOND: Duration = Duration::from_secs(1);
const COPY: &[NodeId] = &[NodeId(0), NodeId(1)];
const SOURCE: NodeId = NodeId(2);
/// The machine that makes the source look old.
const PROXY: NodeId = NodeId(3);

/// A source of one node with the topic `t` of two partitions, and a cluster of two nodes for the copy.
struct Sites {
    world: World,
    /// By node.
    handles: Vec<Handle>,
    settings: Vec<&'static str>,
}

impl Sites {
    fn start(seed: u64, of_both: &[&'static str], of_source: &[&str]) -> Self {
        let world = World::new(seed, SimOptions::default());
        for cores in [2, 2, 2, 1] {
            world.add_node(cores);
        }
        let few = [
            "offsets.topic.num.partitions=4",
            "offsets.topic.replication.factor=1",
            "transaction.state.log.num.partitions=1",
            "share.coordinator.state.topic.num.partitions=2",
            "share.coordinator.state.topic.replication.factor=1",
            "group.consumer.session.timeout.ms=60000",
        ];
        let mut sites = Self { world, handles: Vec::new(), settings: [&few[..], of_both].concat() };
        sites.handles = COPY.iter().map(|it| sites.start_copy(*it)).collect();
        sites.handles.push(sites.start_source(of_source));
        assert_eq!(sites.on(SOURCE, async |mut it| it.create("t", 2, &[]).await), ErrorCode::NONE);
        sites
    }

    fn start_copy(&self, node: NodeId) -> Handle {
        start_node(&self.world, node, broker_config(&self.world, node, &self.settings), 2, None)
    }

    fn start_source(&self, settings: &[&str]) -> Handle {
        let (ip, proxy) = (self.world.ip(SOURCE), self.world.ip(PROXY));
        let builder = Config::builder()
            .set("log.dirs=/data")
            .set(&format!("listeners=PLAINTEXT://{ip}:9092,OLD://{ip}:9094"))
            .set(&format!("advertised.listeners=PLAINTEXT://{ip}:9092,OLD://{proxy}:9092"))
            .set("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OLD:PLAINTEXT");
        let builder = self.settings.iter().chain(settings).fold(builder, |all, one| all.set(one));
        start_node(&self.world, SOURCE, builder.build().expect("valid"), 2, None)
    }

    fn run<T: 'static>(&self, task: impl Future<Output = T> + 'static) -> T {
        let outcome = self.world.block_on(60 * SECOND, task);
        outcome.unwrap_or_else(|| panic!("the client hangs: {:?}", self.world.panics()))
    }

    fn on<T: 'static>(&self, node: NodeId, task: impl AsyncFnOnce(Client) -> T + 'static) -> T {
        let (rt, addr) = (self.world.client_rt(), SocketAddr::new(self.world.ip(node), 9092));
        self.run(async move { task(Client::connect(&rt, addr).await).await })
    }

    /// Writes this many batches of one record to the first partition of `t`, at its leader among these nodes.
    fn write(&self, nodes: &[NodeId], count: usize) {
        for _ in 0..count {
            let write = |node: &NodeId| {
                self.on(*node, async |mut it| produce(&mut it, "t", 0, &["v"]).await.0)
            };
            self.until(true, || nodes.iter().any(|it| write(it).is_ok()));
        }
    }

    /// Changes the mirror `m` of this node's cluster.
    fn alter(&self, node: NodeId, request: AlterMirrorRequest) {
        let request = AlterMirrorRequest { mirror: "m".to_owned(), ..request };
        let response = self.on(node, async move |mut it| {
            it.call(ApiKey::AlterMirror, 0, &request, |cur| AlterMirrorResponse::decode(cur, 0))
                .await
        });
        let response = response.expect("a response").expect("valid");
        assert_eq!(response.error_code, 0, "{response:?}");
    }

    fn create_mirror(&self, node: NodeId, from: NodeId, settings: &[(&str, &str)]) {
        let servers = format!("{}:9092", self.world.ip(from));
        let usual = [("bootstrap.servers", &*servers), ("refresh.interval.ms", "500")];
        let setting = |(key, value): &(&str, &str)| MirrorSetting {
            key: (*key).to_owned(),
            value: Some((*value).to_owned()),
        };
        let settings = usual.iter().chain(settings).map(setting).collect();
        self.alter(
            node,
            AlterMirrorRequest { action: action::CREATE, settings, ..Default::default() },
        );
    }

    fn fail_over(&self) {
        self.alter(COPY[0], AlterMirrorRequest { action: action::STOP, ..Default::default() });
        self.until(Some(TopicState::Stopped), || self.state(COPY[1], "t"));
    }

    /// Makes the source follow the copy of `topic`, after it has set aside what the copy lacks.
    fn fail_back(&self, topic: &str) {
        let topic_id = self.topic(COPY[0], topic).expect("a copy").topic_id;
        self.create_mirror(
            SOURCE,
            COPY[0],
            &[("initial.state", "paused"), ("topics.include", topic)],
        );
        let adopted =
            vec![AdoptedTopic { topic_id, source_topic_id: topic_id, source_is_copy: true }];
        self.alter(
            SOURCE,
            AlterMirrorRequest { action: action::ADOPT, adopted, ..Default::default() },
        );
        self.alter(SOURCE, AlterMirrorRequest { action: action::START, ..Default::default() });
        let cuts = || -> Vec<_> {
            let own = self.topic(SOURCE, topic).filter(|it| it.failure >= 0);
            let diverged =
                own.into_iter().flat_map(|it| it.partitions).filter(|it| it.diverges_at >= 0);
            let cut = |it: wire::mirror_facts::MirrorPartitionFacts| RequestedCut {
                topic_id,
                partition: it.partition,
                offset: it.diverges_at,
                leader_epoch: it.leader_epoch,
            };
            diverged.map(cut).collect()
        };
        self.until(1, || cuts().len());
        self.alter(
            SOURCE,
            AlterMirrorRequest { action: action::RECOVER, cuts: cuts(), ..Default::default() },
        );
        self.until(Some(TopicState::Mirroring), || self.state(SOURCE, topic));
    }

    fn facts(&self, nodes: &[NodeId]) -> Vec<MirrorFacts> {
        let request = || DescribeFactsRequest { sections: section::MIRRORS, ..Default::default() };
        let of = |node: &NodeId| {
            self.on(*node, async move |mut it| facts(&mut it, &request()).await.mirrors)
        };
        nodes.iter().flat_map(of).collect()
    }

    /// The first partition of `t`, as its leader among these nodes knows it.
    fn led(&self, nodes: &[NodeId]) -> Option<wire::mirror_facts::MirrorPartitionFacts> {
        let topics = self.facts(nodes).into_iter().flat_map(|it| it.topics);
        topics.flat_map(|it| it.partitions).find(|it| it.partition == 0)
    }

    fn poll(&self) -> MirrorPollFacts {
        let polls: Vec<_> = self.facts(COPY).into_iter().filter_map(|it| it.poll).collect();
        assert!(polls.len() <= 1, "{polls:?}");
        polls.into_iter().next().unwrap_or_default()
    }

    /// The subjects and causes of the problems of the whole mirror, sorted.
    fn problems(&self) -> Vec<(String, i8)> {
        let all = self.facts(COPY).into_iter().flat_map(|it| it.problems);
        let mut all: Vec<_> = all.map(|it| (it.subject, it.cause)).collect();
        all.sort();
        all
    }

    fn topic(&self, node: NodeId, name: &str) -> Option<MirrorTopicFacts> {
        self.facts(&[node]).into_iter().flat_map(|it| it.topics).find(|it| it.name == name)
    }

    fn state(&self, node: NodeId, name: &str) -> Option<TopicState> {
        self.topic(node, name).and_then(|it| TopicState::from_code(it.state, it.failure))
    }

    /// Runs until `observe` returns what is expected.
    #[track_caller]
    fn until<T: PartialEq + Debug>(&self, expected: T, observe: impl Fn() -> T) {
        for _ in 0..150 {
            if observe() == expected {
                return;
            }
            self.world.run_for(SECOND / 5);
        }
        assert_eq!(
            observe(),
            expected,
            "{:#?} {:?}",
            self.facts(&[COPY, &[SOURCE]].concat()),
            self.world.panics()
        );
    }
}
