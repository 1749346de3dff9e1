//! The commands in the hands of a new user, and in init containers.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};

use crate::support::broker::{Broker, binary, data_of, free_port, home, serve};
use crate::support::client::{LIMIT, config};
use crate::support::eventually;
use crate::support::process::{self, Finished, Running};

fn command(address: &str, line: &str) -> Command {
    let mut command = Command::new(binary());
    command.args(line.split(' ')).args(["--bootstrap-server", address]);
    command
}

fn run(address: &str, line: &str, input: &str) -> Finished {
    process::run(command(address, line), input.as_bytes(), LIMIT)
}

fn succeeds(address: &str, line: &str) -> String {
    run(address, line, "").expect_success()
}

fn fails(address: &str, line: &str, why: &str) {
    let error = run(address, line, "").expect_failure();
    assert!(error.contains(why), "{line}: {error}");
}

#[test]
fn scripts_wait_for_the_broker() {
    let (home, address) = (home(), format!("127.0.0.1:{}", free_port()));
    let (file, input) = (home.path().join("client.properties"), home.path().join("input"));
    fs::write(&file, "default.api.timeout.ms=50").expect("a writable home");
    fs::write(&input, "seed\n").expect("a writable home");
    for line in [
        format!("kafka-topics --list --command-config {}", file.display()).as_str(),
        "kafka-consumer-groups --list --timeout 50",
        "kafka-console-producer --topic t --max-block-ms 50",
        "kafka-console-consumer --topic t --timeout-ms 50",
    ] {
        fails(&address, line, "Timed out waiting for a broker");
    }
    assert!(!run(&address, "kafka-broker-api-versions", "").expect_failure().contains("Waiting"));

    let lines = [
        "kafka-topics --create --topic orders",
        "kafka-console-producer --topic seeds",
        "kafka-console-consumer --topic seeds --partition 0 --offset 0 --max-messages 1",
    ];
    let waiting = lines.map(|line| {
        let (mut script, log) = (command(&address, line), home.path().join(line));
        script.stdin(File::open(&input).expect("written")).stdout(Stdio::null());
        script.stderr(File::create(&log).expect("a writable home"));
        let script = Running::start(script);
        eventually(line, LIMIT, || {
            fs::read_to_string(&log).ok().filter(|it| it.contains("Waiting"))
        });
        (script, log)
    });
    let mut node = serve(&data_of(&home), &address);
    node.args(["--set", "odradek.console.listener="]).stdout(Stdio::null()).stderr(Stdio::null());
    let _node = Running::start(node);
    for (mut script, log) in waiting {
        let status = process::wait(&mut script.0, LIMIT);
        assert!(status.is_some_and(|it| it.success()), "{:?}", fs::read_to_string(log));
    }
    assert!(succeeds(&address, "topic list").contains("orders"));
}

#[test]
fn the_commands_help_a_new_user() {
    let broker = Broker::own(&["group.initial.rebalance.delay.ms=0s"]);
    let address = broker.address();
    values_take_units(address);
    let saved = "\u{feff}{\"Key\":\"a\",\"value\":\"1\"}\r\n\r\n";
    let produced = run(address, "produce greetings --json", saved);
    assert!(produced.status.success() && !produced.err.contains("created"), "{}", produced.err);
    let error = run(address, "produce greetings --json", "[]\n").expect_failure();
    assert!(error.contains("line 1 is invalid, and nothing was sent"), "{error}");
    assert_eq!(succeeds(address, "consume greetings -t 2001-01-01 -e --format %k=%v"), "a=1");
    assert_eq!(succeeds(address, "consume greetings -o 1 -e"), "");
    fails(address, "consume greetings -o 500 -e", "the highest end offset is 1");
    a_throttle_is_a_key_also_while_it_is_not_set(address);
    a_missing_topic_is_named(address);
    batches_fit_the_topic(address);
    only_committed_records_are_read(address);
    a_dead_static_member_is_removed(address);
    a_record_after_the_end_is_left_for_the_next_run(address);
}

fn values_take_units(address: &str) {
    succeeds(address, "topic create greetings -p 1 --config retention.ms=7d");
    succeeds(address, "topic alter greetings --config retention.bytes=10GiB");
    succeeds(address, "config alter --topic greetings --set segment.ms=1h");
    let described = succeeds(address, "topic describe greetings");
    for value in ["retention.ms=604800000", "retention.bytes=10737418240", "segment.ms=3600000"] {
        assert!(described.contains(value), "{described}");
    }
    fails(address, "topic alter greetings --config retention.bytes=7d", "GiB");
}

fn a_throttle_is_a_key_also_while_it_is_not_set(address: &str) {
    let shown = succeeds(address, "config describe --broker 1 leader.replication.throttled.rate");
    assert_eq!(shown.matches(&i64::MAX.to_string()).count(), 1, "{shown}");
}

fn a_missing_topic_is_named(address: &str) {
    let hint = "did you mean \"greetings\"?";
    for line in [
        "consume greeting",
        "consume greeting -g readers",
        "topic describe greeting",
        "topic alter greeting -p 2",
        "topic delete greeting",
        "config describe --topic greeting",
        "group reset readers --topic greeting --to-earliest",
    ] {
        fails(address, line, &format!("does not exist (UNKNOWN_TOPIC_OR_PARTITION); {hint}"));
    }
    let Finished { status, out, err } = run(address, "produce greetngs", "x\n");
    assert!(status.success() && out.is_empty(), "{out}{err}");
    assert!(err.contains("created topic \"greetngs\"") && err.contains(hint), "{err}");
}

fn batches_fit_the_topic(address: &str) {
    let lines: String = (0..600).map(|n| format!("{n:099}\n")).collect();
    for acks in ["all", "1", "0"] {
        succeeds(address, &format!("topic create small-{acks} --config max.message.bytes=4KiB"));
        run(address, &format!("produce small-{acks} --acks {acks}"), &lines).expect_success();
        let read = succeeds(address, &format!("consume small-{acks} --from-beginning -n 600"));
        assert!(read == lines, "other records with acks={acks}");
    }
    let input = format!("fits\n{}\n", "x".repeat(5000));
    let error = run(address, "produce small-all", &input).expect_failure();
    assert!(error.contains("a single record exceeds the topic's max.message.bytes"), "{error}");
    assert_eq!(succeeds(address, "consume small-all -o 600 -e"), "fits\n");
    let error = run(address, "produce small-0 --acks 0", &input).expect_failure();
    assert!(error.contains("a single record exceeds the topic's max.message.bytes"), "{error}");
}

fn only_committed_records_are_read(address: &str) {
    succeeds(address, "topic create payments");
    let settings = [("transactional.id", "payments"), ("log_level", "0")];
    let producer: BaseProducer = config(address, &settings).create().expect("valid settings");
    producer.init_transactions(LIMIT).expect("a coordinator");
    let begin_with = |value: &str| {
        producer.begin_transaction().expect("a transaction");
        producer.send(BaseRecord::<(), str>::to("payments").payload(value)).expect("queued");
        producer.flush(LIMIT).expect("sent");
    };
    begin_with("aborted");
    producer.abort_transaction(LIMIT).expect("aborted");
    begin_with("committed");
    producer.commit_transaction(LIMIT).expect("committed");
    begin_with("open");
    let read = "consume payments --from-beginning -e";
    assert_eq!(succeeds(address, read), "aborted\ncommitted\nopen\n");
    for group in ["", " -g auditors"] {
        let line = format!("{read} --isolation-level read_committed{group}");
        assert_eq!(succeeds(address, &line), "committed\n");
    }
}

fn a_dead_static_member_is_removed(address: &str) {
    for group in ["classic", "consumer"] {
        let member = format!("-g {group} --group-protocol {group} --group-instance-id pod-0");
        succeeds(address, &format!("consume greetings --from-beginning -n 1 {member}"));
        let reset = format!("group reset {group} --all-topics --by-duration 1h --execute");
        let delete = format!("group delete {group}");
        fails(address, &reset, "group remove-member");
        fails(address, &delete, "group remove-member");
        let remove = format!("group remove-member {group} pod-0");
        fails(address, &format!("{remove} pod-9"), "no static member \"pod-9\"");
        succeeds(address, &remove);
        succeeds(address, &reset);
        succeeds(address, &delete);
    }
}

fn a_record_after_the_end_is_left_for_the_next_run(address: &str) {
    // More than one Fetch returns, and more than a pipe holds.
    let input = format!("{}\n", "x".repeat(1000)).repeat(1500);
    run(address, "produce exports", &input).expect_success();
    let line = "consume exports --from-beginning -e -g nightly";
    let mut reader = command(address, line);
    reader.stdout(Stdio::piped());
    let mut reader = Running::start(reader);
    let mut lines = BufReader::new(reader.0.stdout.take().expect("piped")).lines();
    lines.next().expect("a record").expect("text");
    run(address, "produce exports", "late\n").expect_success();
    assert_eq!(lines.map_while(Result::ok).count(), 1499);
    assert!(process::wait(&mut reader.0, LIMIT).is_some_and(|it| it.success()));
    assert_eq!(succeeds(address, line), "late\n");
}
