//! Kafka and Odradek get the same requests, and must return the same responses.
//!
//! Each request goes in every version to a leader and a follower, from a super user and from a user
//! with ACLs, with valid, missing, denied and malformed names. The comparison is `.ci/search MINUTES responses`.
//! The other tests keep some of Kafka's responses in the gate.

mod allowed;
mod requests;
mod session;
mod survey;

use std::process::Command;
use std::time::Duration;

use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::Codecs;
use wire::msg::api_versions::ApiVersionsRequest;
use wire::msg::describe_cluster::DescribeClusterRequest;
use wire::msg::metadata::MetadataRequest;
use wire::msg::sasl_handshake::SaslHandshakeRequest;

use self::session::Session;
use self::survey::{Ports, create_topic, differences, survey};
use crate::kill_brokers::long_rounds;
use crate::quorum::CLUSTER;
use crate::support::broker::{Broker, binary, data_of, free_port, home};
use crate::support::java::Java;
use crate::support::kafka::Kafka;
use crate::support::{eventually, process};

/// The ports of two brokers, of which the first is also the controller.
struct Layout {
    brokers: [Ports; 2],
    controller: u16,
}

impl Layout {
    fn new() -> Self {
        let brokers = [(); 2].map(|()| Ports { admin: free_port(), user: free_port() });
        Self { brokers, controller: free_port() }
    }

    fn voters(&self) -> String {
        format!("1@127.0.0.1:{}", self.controller)
    }

    fn settings(&self, id: usize) -> Vec<String> {
        let Ports { admin, user } = self.brokers[id - 1];
        let (roles, more) = match id {
            1 => ("broker,controller", format!(",CONTROLLER://127.0.0.1:{}", self.controller)),
            _ => ("broker", String::new()),
        };
        let own = [
            format!("node.id={id}"),
            format!("process.roles={roles}"),
            format!(
                "listeners=PLAINTEXT://127.0.0.1:{admin},SASL_PLAINTEXT://127.0.0.1:{user}{more}"
            ),
            format!("controller.quorum.voters={}", self.voters()),
        ];
        own.into_iter().chain(SETTINGS.lines().map(str::to_owned)).collect()
    }

    fn start(&self) -> [Broker; 2] {
        [1, 2].map(|id| {
            let mut settings = self.settings(id);
            settings.push(format!("cluster.id={CLUSTER}"));
            Broker::own(&borrowed(&settings))
        })
    }
}

fn borrowed(settings: &[String]) -> Vec<&str> {
    settings.iter().map(String::as_str).collect()
}

/// A record without a timestamp, so that retention keeps it.
fn batch() -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(&NewRecord { timestamp: -1, ..NewRecord::default() });
    builder.build(&mut Codecs::default())
}

#[test]
fn the_newest_kafka_responds_as_we_do() {
    let Some(java) = long_rounds().and_then(|_| Java::newest()) else { return };
    let kafka = {
        let (layout, homes) = (Layout::new(), [home(), home()]);
        let [first, second] = layout.brokers.map(|it| it.admin);
        let _leader = Kafka::vote(java, homes[0].path(), first, &layout.settings(1), CLUSTER, 1);
        let (voters, settings) = (layout.voters(), layout.settings(2));
        let _follower = Kafka::join_with(
            java,
            homes[1].path(),
            (2, second),
            (voters.as_str(), CLUSTER),
            2,
            &borrowed(&settings),
        );
        survey(layout.brokers, &batch(), &|_, _| true)
    };
    let layout = Layout::new();
    let _brokers = layout.start();
    let ours = survey(layout.brokers, &batch(), &|_, _| true);
    let found = differences(&kafka, &ours);
    for (difference, (versions, cases)) in &found {
        println!("{difference}\n    versions {versions:?}\n    {cases:?}");
    }
    assert!(found.is_empty(), "{} differences in {} responses", found.len(), ours.len());
}

#[test]
fn errors_are_checked_in_kafkas_order() {
    let layout = Layout::new();
    let _brokers = layout.start();
    let is_wanted = |api: &str, version: i16| CODES.iter().any(|it| it.0 == api && it.1 == version);
    let ours = survey(layout.brokers, &batch(), &is_wanted);
    for &(api, version, case, codes) in CODES {
        let response = &ours[&(api, case.to_owned(), version)];
        assert_eq!(response["error_code"], codes, "{api} v{version} {case}");
    }
    let versions = ApiVersionsRequest::default();
    let mut user = Session::open(layout.brokers[0].user, false);
    user.send(1, &SaslHandshakeRequest { mechanism: "PLAIN" });
    assert_eq!(user.send(0, &versions)["error_code"], "34", "ILLEGAL_SASL_STATE");
    let served = Session::open(layout.controller, false).send(0, &versions);
    assert!(served["api_key"].contains(" 41 "), "DescribeDelegationToken: {served:?}");
}

#[test]
fn the_only_voter_hands_over_before_it_stops() {
    let layout = Layout::new();
    let [mut first, _second] = layout.start();
    let mut admin = Session::open(layout.brokers[1].admin, false);
    create_topic(&mut admin, "t", &[1, 2]);
    assert!(first.stop().success());
    assert!(!first.log().contains("controlled shutdown timed out"), "{}", first.log());
    eventually("broker 2 has applied the handover", LIMIT, || {
        let response = admin.send(0, &MetadataRequest::default());
        (response.get("leader_id")? == "2").then_some(())
    });
}

#[test]
fn metadata_version_0_omits_a_replica_that_is_down() {
    let layout = Layout::new();
    let [_first, mut second] = layout.start();
    let mut admin = Session::open(layout.brokers[0].admin, false);
    create_topic(&mut admin, "t", &[1, 2]);
    second.stop();
    let response = eventually("the replica is omitted", LIMIT, || {
        Some(admin.send(0, &MetadataRequest::default())).filter(|it| it["replica_nodes"] == "1")
    });
    assert_eq!(response["error_code"], "0 9 0", "REPLICA_NOT_AVAILABLE");
    let all = MetadataRequest { topics: None, ..MetadataRequest::default() };
    assert_eq!(admin.send(1, &all)["replica_nodes"], "1 2");
}

#[test]
fn controllers_cannot_be_described_before_they_register() {
    let (layout, home) = (Layout::new(), home());
    let (settings, file) = (layout.settings(1), home.path().join("server.properties"));
    let text = format!("{}\nlog.dirs={}\n", settings.join("\n"), data_of(&home).display());
    std::fs::write(&file, text).expect("a writable home");
    let mut format = Command::new(binary());
    format.args(["kafka-storage", "format", "-t", CLUSTER, "-r", "3.6", "-c"]).arg(file);
    process::run(format, b"", LIMIT).expect_success();
    let _first = Broker::on(home, &borrowed(&settings));
    let request = DescribeClusterRequest { endpoint_type: 2, ..Default::default() };
    let response = Session::open(layout.controller, false).send(1, &request);
    assert_eq!(response["error_code"], "35", "UNSUPPORTED_VERSION");
    assert_eq!(Broker::own(&borrowed(&layout.settings(2))).cluster_id(), CLUSTER);
}

/// All error codes in some responses of Kafka 4.4, by API, version and case.
const CODES: &[(&str, i16, &str, &str)] = &[
    ("Fetch", 13, "user@leader:missing", "0 100"),
    ("Fetch", 13, "user@leader:denied", "0 29"),
    ("Fetch", 13, "user@leader:older-epoch", "0 0"),
    ("Fetch", 13, "user@follower:current-epoch", "0 0"),
    ("Fetch", 10, "user@follower:current-epoch", "0 6"),
    ("Fetch", 13, "user@follower:newer-epoch", "0 75"),
    ("Produce", 13, "user@leader:missing", "100"),
    ("OffsetCommit", 10, "user@leader:missing", "100"),
    ("OffsetFetch", 10, "user@leader:missing", "0 100 0"),
    ("ListOffsets", 4, "user@follower:older-epoch", "74"),
    ("OffsetForLeaderEpoch", 4, "user@follower:newer-epoch", "75"),
    ("DescribeProducers", 0, "user@follower:valid", "0"),
    ("DescribeProducers", 0, "user@leader:malformed", "17"),
    ("DeleteTopics", 2, "admin@leader:valid", "42"),
    ("DeleteTopics", 3, "user@leader:denied", "73"),
    ("AddPartitionsToTxn", 4, "admin@follower:missing", "0 3"),
    ("AddOffsetsToTxn", 4, "user@follower:denied", "30"),
    ("DescribeTransactions", 0, "user@leader:empty", "53"),
];
const SETTINGS: &str = r#"controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
sasl.enabled.mechanisms=PLAIN
listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
auto.create.topics.enable=false
delete.topic.enable=false
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1"#;
const LIMIT: Duration = Duration::from_secs(60);
