//! Kafka Streams with `group.protocol=streams`, and `kafka-streams-groups`. The test is long, and
//! needs `ODRADEK_KILL_ROUNDS`: `.ci/search MINUTES queues`.

use rdkafka::message::{Message as _, OwnedMessage};
use rdkafka::topic_partition_list::Offset;

use crate::kill_brokers::long_rounds;
use crate::support::broker::{Broker, free_port, home};
use crate::support::client::{self, Record, assert_drained, assign, create_topic, produce, take};
use crate::support::eventually;
use crate::support::java::Java;
use crate::support::process::{self, Running};

pub(crate) const TOOL: &str = "org.apache.kafka.tools.streams.StreamsGroupCommand";
pub(crate) const PARTITIONS: i32 = 2;
const WORDS: [&str; 4] = ["a", "b", "c", "d"];
/// How often each word is written in each of the three rounds.
const EACH: usize = 100;

pub(crate) fn write_words(address: &str) {
    let words = WORDS.into_iter().cycle().take(EACH * WORDS.len());
    let partitions = (0..PARTITIONS).cycle();
    let records: Vec<_> = words.zip(partitions).map(|(word, to)| Record::of(word).to(to)).collect();
    produce(address, &[], "words", &records);
}

/// Reads the counts of so many rounds. Each word must have each count once, in order.
pub(crate) fn assert_counted(address: &str, rounds: usize) {
    let reader = client::consumer(address, &[("isolation.level", "read_committed")]);
    assign(&reader, "counts", 0, Offset::Beginning);
    let counted = take(&reader, rounds * EACH * WORDS.len());
    assert_drained(&reader);
    let expected: Vec<_> = (1..=rounds * EACH).map(|n| n.to_string().into_bytes()).collect();
    for word in WORDS {
        let of_word = |message: &&OwnedMessage| message.key() == Some(word.as_bytes());
        let counts: Vec<_> = counted.iter().filter(of_word).cloned().collect();
        assert_eq!(client::payloads(&counts), expected, "word {word}");
    }
}

#[test]
fn an_application_counts_exactly_once_though_it_and_the_broker_are_killed() {
    let Some(_) = long_rounds() else { return };
    // The newest release sends version 1 of the requests, the other version 0.
    let (Some(newest), Some(older)) = (Java::newest(), Java::get()) else { return };
    let mut broker = Broker::own(&[
        "group.streams.initial.rebalance.delay.ms=0",
        "group.streams.assignment.interval.ms=0",
        "group.streams.min.heartbeat.interval.ms=200",
        "group.streams.heartbeat.interval.ms=200",
        "group.streams.min.session.timeout.ms=3000",
        "group.streams.session.timeout.ms=3000",
        "group.streams.num.standby.replicas=1",
    ]);
    let address = broker.address().to_owned();
    create_topic(&address, "words", PARTITIONS, &[]);
    create_topic(&address, "counts", 1, &[]);
    let (classes, states) = (home(), [home(), home()]);
    newest.compile("Regrouper.java", classes.path());
    let start = |java: &Java, at: usize| {
        let (state, port) = (states[at].path().to_string_lossy(), free_port().to_string());
        Running::start(java.own_command("Regrouper", classes.path(), &[&address, &state, &port]))
    };
    let tool = |java: &Java, arguments: &[&str]| {
        java.finish(TOOL, &[&["--bootstrap-server", &address], arguments].concat(), b"")
    };
    let describe = |java: &Java, what: &str| {
        tool(java, &["--describe", "--group", "app", what]).expect_success()
    };

    write_words(&address);
    let (first, second) = (start(older, 0), start(newest, 1));
    assert_counted(&address, 1);
    eventually("both instances have active and standby tasks", client::LIMIT, || {
        let members = describe(older, "--members");
        (members.matches("ACTIVE").count() == 2 && members.matches("STANDBY").count() == 2)
            .then_some(())
    });
    write_words(&address);
    drop(first);
    write_words(&address);
    broker.kill();
    broker.restart();
    assert_counted(&address, 3);

    let offsets = describe(newest, "--offsets");
    assert!(offsets.contains("words") && offsets.contains("app-counts-repartition"), "{offsets}");
    assert_eq!(tool(older, &["--list"]).expect_success().trim(), "app");
    let pushed = newest.own_command("Regrouper", classes.path(), &[&address]);
    let pushed = process::run(pushed, b"", client::LIMIT).expect_success();
    assert_eq!(pushed.trim(), "{UNSUPPORTED_VERSION=1}");

    drop(second);
    eventually("the group is empty", client::LIMIT, || {
        describe(older, "--state").contains("Empty").then_some(())
    });
    let deleted = tool(older, &["--delete", "--group", "app", "--delete-all-internal-topics"]);
    assert!(deleted.expect_success().contains("was successful"));
    assert_eq!(tool(older, &["--list"]).expect_success().trim(), "");
}
