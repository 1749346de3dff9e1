//! `odradek queue` and `odradek consume --share-group`, and share groups in the other commands and in
//! the metrics.

use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use super::{LIMIT, SMALL, TOPIC};
use crate::admin_port::scrape;
use crate::support::broker::{Broker, binary};
use crate::support::client::{Record, create_topic, produce};
use crate::support::eventually;
use crate::support::process::{self, Finished, Running};

/// Runs our commands against a broker.
pub(super) struct Commands(pub(super) String);

impl Commands {
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(binary());
        command.args(line.split(' ')).args(["--bootstrap-server", &self.0]);
        command
    }

    pub(super) fn run(&self, line: &str) -> Finished {
        process::run(self.command(line), b"", LIMIT)
    }

    pub(super) fn out(&self, line: &str) -> String {
        self.run(line).expect_success()
    }

    pub(super) fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.out(&format!("{line} --json"))).expect("JSON")
    }

    /// Runs a member of the group `g` until it exits.
    pub(super) fn consume(&self, options: &str) -> String {
        self.out(&format!("consume {TOPIC} --share-group g {options}"))
    }

    /// Starts a member of `g` whose output is never read. It keeps a record that is larger than the pipe.
    fn member(&self, options: &str) -> Running {
        let mut command = self.command(&format!("consume {TOPIC} --share-group g {options}"));
        command.stdout(Stdio::piped());
        Running::start(command)
    }

    /// Waits until the first unfinished record of `g` is in this state, and returns its range.
    fn first_is(&self, state: &str) -> Value {
        eventually(state, LIMIT, || {
            let described: Value =
                serde_json::from_str(&self.run("queue describe g --json").out).ok()?;
            Some(described["records"][0].clone()).filter(|first| first["state"] == state)
        })
    }
}

/// Starts a broker whose topic has these records in its one partition.
fn queue(records: &[Record]) -> (Broker, Commands) {
    let broker = Broker::own(&SMALL);
    create_topic(broker.address(), TOPIC, 1, &[]);
    produce(broker.address(), &[], TOPIC, records);
    let commands = Commands(broker.address().to_owned());
    (broker, commands)
}

/// These fields of each object.
fn fields<'a>(objects: impl IntoIterator<Item = &'a Value>, names: &[&str]) -> Value {
    let of = |object: &Value| names.iter().map(|name| object[name].clone()).collect::<Value>();
    objects.into_iter().map(of).collect()
}

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// The cells of a table's last row.
fn last_row(table: &str) -> Vec<&str> {
    table.lines().last().expect("a row").split_whitespace().collect()
}

/// The group's value of `odradek_lag_NAME`.
pub(super) fn lag(admin: SocketAddr, name: &str) -> Option<f64> {
    let series = format!(r#"odradek_lag_{name}{{group="g",topic="{TOPIC}"}}"#);
    scrape(admin).get(&series).copied()
}

#[test]
fn a_stuck_record_is_shown_released_and_rejected() {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
    let timestamp_ms = Some(now.as_millis() as i64 - 3_600_000);
    let values = [vec![b'a'; 300_000], b"b".into(), b"c".into(), b"d".into()];
    let (mut broker, commands) = queue(&values.map(|it| Record { timestamp_ms, ..Record::of(it) }));
    let holder = commands.member("--from-beginning -n 1");
    let held = commands.first_is("held");
    assert_eq!(fields([&held], &["first", "last", "deliveries"]), json!([[0, 0, 1]]));
    assert_eq!(commands.consume("-n 2"), "b\nc\n");
    let peeked = lines(&commands.out("queue peek g --json"));
    assert_eq!(
        fields(&peeked, &["offset", "state", "member"]),
        json!([[0, "held", held["member"]], [3, "available", null]])
    );
    let member = held["member"].as_str().expect("an id");
    assert_eq!(commands.out(&format!("queue release g --member {member}")), "1 record released.\n");
    let error = commands.run("queue release g --offset 1-3").expect_failure();
    assert!(error.contains("no such record is in flight"), "{error}");

    // From here on no consumer has loaded the share partition.
    broker.kill();
    drop(holder);
    broker.restart();
    let commands = Commands(broker.address().to_owned());
    assert_eq!(commands.first_is("available")["deliveries"], 1);
    let peeked = lines(&commands.out("queue peek g --json"));
    assert_eq!(fields(&peeked, &["offset", "deliveries"]), json!([[0, 1], [3, 0]]));
    let admin = broker.admin();
    assert_eq!((lag(admin, "records"), lag(admin, "partitions_unknown")), (Some(2.0), Some(0.0)));
    assert!(lag(admin, "seconds") >= Some(3_600.0));
    assert_eq!(last_row(&commands.out("queue list"))[3..], [TOPIC, "2"]);
    assert_eq!(last_row(&commands.out("group list"))[..3], ["g", "share", "share"]);
    assert_eq!(last_row(&commands.out("group describe g"))[..5], [TOPIC, "0", "0", "4", "2"]);
    let status = &commands.json("status")["groups"][0];
    assert!(
        status["lag_records"] == 2 && status["lag_seconds"].as_i64() >= Some(3_600),
        "{status}"
    );

    assert_eq!(commands.json("queue release g --offset 0 --reject"), json!({"rejected": 1}));
    assert_eq!(commands.consume("--exit-at-end"), "d\n");
    eventually("the rejected record is finished", LIMIT, || {
        let described = commands.json("queue describe g");
        (fields([&described["partitions"][0]], &["start", "backlog"]) == json!([[4, 0]]))
            .then_some(())
    });
    assert_eq!(
        commands.json("queue replay g")["records"],
        1,
        "it has a letter in the default topic"
    );
}

#[test]
fn a_backoff_is_shown_and_ended() {
    let (_broker, commands) = queue(&[Record::of("a")]);
    commands.out("config alter --group g --set odradek.share.retry.backoff.ms=100000");
    let _member = commands.member("--from-beginning --acknowledge release");
    for (deliveries, backoff) in [(1, 100), (2, 200)] {
        let delayed = eventually("the next delivery", LIMIT, || {
            Some(commands.first_is("delayed")).filter(|it| it["deliveries"] == deliveries)
        });
        let left = delayed["left_s"].as_i64().expect("a time");
        assert!((backoff / 2..=backoff).contains(&left), "{delayed}");
        assert_eq!(commands.json("queue release g --all"), json!({"released": 1}));
    }
}

#[test]
fn dead_letters_are_replayed_once() {
    let (broker, commands) = queue(&["a", "b", "c"].map(Record::of));
    create_topic(broker.address(), "dlq.g", 1, &[("errors.deadletterqueue.group.enable", "true")]);
    commands.out("config alter --group g --set errors.deadletterqueue.topic.name=dlq.g");
    assert_eq!(commands.consume("--from-beginning -n 2 --acknowledge reject"), "a\nb\n");
    eventually("both letters", LIMIT, || {
        (commands.json("queue replay g")["records"] == 2).then_some(())
    });
    assert_eq!(commands.consume("--exit-at-end"), "c\n", "counting writes nothing");
    for (options, count) in [(" -n 1", 1), ("", 1), ("", 0)] {
        assert_eq!(commands.json(&format!("queue replay g --execute{options}"))["records"], count);
    }
    let mark = json!([{"key": "__dlq.replay.group", "value": "g"}]);
    assert_eq!(
        fields(&lines(&commands.consume("--exit-at-end --json")), &["value", "headers"]),
        json!([["a", mark], ["b", mark]])
    );
}

#[test]
fn other_groups_and_unknown_names_are_rejected() {
    let (_broker, commands) = queue(&[Record::of("a")]);
    commands.out(&format!("group reset plain --topic {TOPIC} --to-earliest --execute"));
    assert_eq!(commands.consume("--from-beginning -n 0"), "");
    assert_eq!(commands.json("queue list")[0]["backlog"], 1);
    assert_eq!(
        commands.json("queue replay g")["records"],
        0,
        "the default topic does not exist yet"
    );
    commands.out("config alter --group g --set errors.deadletterqueue.topic.name=");
    for (line, expected) in [
        ("queue describe plain", "not a share group"),
        ("queue peek nobody", "group nobody"),
        ("queue release g --topic other --all", "no such topic or partition"),
        ("queue replay g", "has no errors.deadletterqueue.topic.name"),
        ("consume jobs --share-group plain", "plain"),
        ("consume nothing --share-group g", "nothing"),
    ] {
        let error = commands.run(line).expect_failure();
        assert!(error.contains(expected), "{line}: {error}");
    }
}
