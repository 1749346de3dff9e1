//! `odradek status`, `node may-stop` and `report`, and the other commands on an ill cluster.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use serde_json::Value;
use wire::msg::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};

use crate::logins::guarded;
use crate::quorum::{LIMIT, Voters, join};
use crate::support::broker::{self, Broker, binary, free_port};
use crate::support::eventually;
use crate::support::process::{self, Finished};

const PAGE: &str = include_str!("../../manual/status.md");

/// Runs a shell line, in which `odradek` is the binary under test and connects to `address`.
fn run(address: &str, line: &str) -> Finished {
    let (mut shell, home) = (Command::new("bash"), broker::home());
    let script = format!("odradek() {{ \"$BINARY\" \"$@\"; }}; {line}");
    shell.args(["-c", &script]).current_dir(home.path()).env("BINARY", binary());
    shell.env("ODRADEK_BOOTSTRAP_SERVER", address);
    process::run(shell, b"", LIMIT)
}

/// The output of a line that must exit with 1.
fn fails(address: &str, line: &str) -> String {
    let finished = run(address, line);
    assert_eq!(finished.status.code(), Some(1), "{line}: {}{}", finished.out, finished.err);
    finished.expect_failure()
}

/// Waits for a status that fulfils `is_meant`. Its exit code must follow its verdict.
fn status(address: &str, what: &str, is_meant: impl Fn(&Value) -> bool) -> Value {
    eventually(what, LIMIT, || {
        let finished = run(address, "odradek status --json --timeout 3000");
        let status: Value = serde_json::from_str(&finished.out).expect("JSON");
        assert_eq!(
            finished.status.code(),
            Some(i32::from(status["verdict"] != "well")),
            "{status}"
        );
        println!("{what}? {}", status["problems"]);
        is_meant(&status).then_some(status)
    })
}

/// The fixes for all problems of a kind.
fn fixes<'a>(status: &'a Value, kind: &str) -> Vec<&'a str> {
    let problems = status["problems"].as_array().into_iter().flatten();
    problems.filter(|it| it["kind"] == kind).filter_map(|it| it["fix"].as_str()).collect()
}

/// Creates a topic whose group `readers` has 7 records left to read.
fn add_lagging_group(address: &str, topic: &str, options: &str) {
    let lines = [
        format!("odradek topic create {topic} {options}"),
        format!("seq 5 | odradek produce {topic}"),
        format!("odradek group reset readers --topic {topic} --to-latest --execute"),
        format!("seq 7 | odradek produce {topic}"),
    ];
    run(address, &lines.join(" && ")).expect_success();
}

/// Begins to move partition 0 of a topic.
fn reassign(address: &str, name: &str, replicas: &[i32]) {
    let partition = ReassignablePartition { partition_index: 0, replicas: Some(replicas.into()) };
    let topics = vec![ReassignableTopic { name, partitions: vec![partition].into() }].into();
    let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    let (frame, _) = wire::client::Client::new("test").request_in(0, &request).expect("valid");
    let mut stream = TcpStream::connect(address).expect("a broker");
    stream.write_all(&frame).expect("a connection");
    stream.read_exact(&mut [0; 4]).expect("a response");
}

fn runs_the_commands_of_the_manual(first: &str) {
    let blocks = PAGE.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let lines: Vec<_> = blocks.flat_map(str::lines).filter(|it| !it.contains("--watch")).collect();
    assert!(lines.len() >= 7, "{lines:?}");
    for line in lines {
        let line = format!("touch node-1.log; {line}");
        eventually(&line, LIMIT, || run(first, &line).status.success().then_some(()));
    }
}

fn watches_the_status_and_the_cores(first: &str) {
    let watched = run(first, "odradek status --watch --json | head -2").expect_success();
    assert_eq!(watched.lines().filter(|line| line.contains("\"verdict\"")).count(), 2);
    let top = run(first, "odradek top --watch --json --node 2 --timeout 10000 | head -2 | tail -1");
    let top: Value = serde_json::from_str(&top.expect_success()).expect("JSON");
    let node = &top["nodes"][0];
    assert!(node["id"] == 2 && node["cores"][0]["busy_percent"].is_f64(), "{top}");
    assert!(node["resident_bytes"].as_i64() > Some(0) && node["drives"][0].is_object(), "{top}");
}

fn shows_the_lag_in_seconds(first: &str) {
    let lag = run(first, "odradek group lag --seconds").expect_success();
    let cells: Vec<_> = lag.split_whitespace().collect();
    assert_eq!(cells[5..11], ["SECONDS", "readers", "orders", "3", "0", "7"], "{lag}");
    assert!(cells[11].parse::<u32>().is_ok_and(|seconds| (2..600).contains(&seconds)), "{lag}");
}

/// Node 3 is dead, so its new replica stays among those that are being added.
fn describes_a_move_to_the_dead_node(first: &str) {
    run(first, "odradek kafka-topics --bootstrap-server $ODRADEK_BOOTSTRAP_SERVER --create --topic moved --replica-assignment 1:2").expect_success();
    reassign(first, "moved", &[1, 3]);
    status(first, "a move", |it| {
        it["partitions"]["moving"] == 1 && it["transfers"][0]["broker"] == 3
    });
    let described = run(first, "odradek topic describe moved").expect_success();
    assert!(described.contains("\tAdding Replicas: 3\tRemoving Replicas: 2"), "{described}");
    let moves = run(first, "odradek topic describe moved --json").expect_success();
    assert!(moves.contains(r#""adding":[3]"#), "{moves}");
    let stop = fails(first, "odradek node may-stop 2 --json --timeout 10000");
    assert!(stop.contains(r#""may_stop":false"#), "{stop}");
    let filter = "--describe --under-replicated-partitions";
    let line = format!("odradek kafka-topics --bootstrap-server {first} {filter}");
    let lacking = run(first, &line).expect_success();
    assert!(lacking.contains("orders") && !lacking.contains("moved"), "{lacking}");
}

#[test]
fn the_status_follows_a_cluster_through_its_failures() {
    let voters = Voters::new();
    let mut nodes = voters.start(0..3);
    let first = nodes[0].address().to_owned();
    status(&first, "three brokers", |it| {
        it["verdict"] == "well" && it["nodes"][2]["state"] == "up"
    });
    add_lagging_group(
        &first,
        "orders",
        "--partitions 3 --replication-factor 3 --config min.insync.replicas=2",
    );
    let controller = format!("127.0.0.1:{}", voters.ports[1].1);
    let well = status(&controller, "well", |it| {
        // A node leaves out the space of a disk that does not report it in time.
        let has_space = !it["nodes"][0]["dirs"][0]["free_bytes"].is_null();
        it["verdict"] == "well" && it["groups"][0]["lag_records"] == 7 && has_space
    });
    assert_eq!(
        (&well["quorum"]["may_fail"], &well["nodes"][0]["may_stop"]),
        (&1.into(), &true.into())
    );
    assert!(well["nodes"][0]["dirs"][0]["free_bytes"].as_i64() > Some(0), "{well}");

    runs_the_commands_of_the_manual(&first);
    watches_the_status_and_the_cores(&first);
    shows_the_lag_in_seconds(&first);
    assert!(
        fails(&first, "odradek node may-stop 9 --timeout 10000").contains("the nodes are 1, 2, 3")
    );

    nodes[2].signal(libc::SIGSTOP);
    status(&first, "a hung node", |it| {
        it["verdict"] != "well" && it["nodes"][2]["state"] == "silent"
    });
    nodes[2].kill();
    let lacking = status(&first, "a dead node", |it| {
        it["verdict"] == "at risk" && it["nodes"][2]["leaders"] == 0
    });
    assert_eq!(fixes(&lacking, "under-replicated")[0], "restart broker 3", "{lacking}");
    assert!(!lacking.to_string().contains("node remove"), "no broker could take its replicas");
    let reasons = fails(&first, "odradek node may-stop 2 --timeout 10000");
    assert!(reasons.contains("majority") && reasons.contains("min.insync.replicas"), "{reasons}");
    // A first check that takes the whole second is also the last.
    eventually("it waits", LIMIT, || {
        fails(&first, "odradek status --wait 1").contains("Waiting: ").then_some(())
    });

    describes_a_move_to_the_dead_node(&first);

    nodes[1].kill();
    let reason = "there is no active controller: 1 of 3 voters is reachable, 2 are needed";
    status(&first, "no majority", |it| it["verdict"] == "failing" && it["reason"] == reason);
    assert!(
        fails(&first, "odradek node may-stop 3 --timeout 10000").contains("no active controller")
    );
    assert_eq!(run(&first, "odradek top --timeout 10000").status.code(), Some(1));
    assert!(fails(nodes[1].address(), "odradek status").contains("name its controller port"));
    assert!(fails(&first, "odradek node list --timeout 10000").contains("down"));
    nodes[1].restart();
    nodes[2].restart();
    assert!(
        run(&first, "odradek status --wait --timeout 10000").expect_success().starts_with("well: ")
    );
}

#[test]
fn a_grown_cluster_that_depends_on_one_node_is_not_well() {
    let (mut first, controller) = Broker::with_controller(&["offsets.topic.num.partitions=2"]);
    // Without a chosen factor, the topic would follow the cluster.
    add_lagging_group(first.address(), "old", "--replication-factor 1");
    status(first.address(), "a lone node", |it| it["verdict"] == "well");
    let (second, mut third) = (join(2, &controller, &[]), join(3, &controller, &[]));
    let address = second.address();
    status(address, "one voter", |it| fixes(it, "few-voters") == ["odradek quorum add 2 3"]);
    run(address, "odradek quorum add 2 3").expect_success();
    let grown = status(address, "three voters", |it| {
        it["verdict"] == "at risk" && it["quorum"]["may_fail"] == 1
    });
    let alter = |topic| format!("odradek topic alter {topic} --replication-factor 3");
    assert_eq!(fixes(&grown, "single-copy"), [alter("old"), alter("__consumer_offsets")]);
    assert!(
        fails(address, "odradek node may-stop 1 --timeout 10000").contains("last in-sync replica")
    );

    first.kill();
    eventually("old is offline", LIMIT, || {
        run(address, "odradek topic describe old").out.contains("Leader: none").then_some(())
    });
    assert!(fails(address, "odradek topic describe old").contains("without a leader: 0"));
    for line in ["odradek group lag", "odradek group list"] {
        assert!(
            fails(address, line).contains("__consumer_offsets has partitions without a leader")
        );
    }
    assert!(fails(address, "odradek group lag readers").contains("COORDINATOR_NOT_AVAILABLE"));
    status(address, "offline", |it| it["verdict"] == "failing" && it["partitions"]["offline"] == 3);
    first.restart();

    status(address, "all vote", |it| it["quorum"]["may_fail"] == 1);
    third.stop();
    fs::remove_dir_all(third.data()).expect("its own directory");
    third.restart();
    let lost =
        status(address, "a lost vote", |it| fixes(it, "lost-vote") == ["odradek quorum add 3"]);
    assert_eq!(lost["quorum"]["may_fail"], 0);
}

#[test]
fn an_offline_coordinator_hides_only_its_own_groups() {
    let settings = ["offsets.topic.num.partitions=2", "offsets.topic.replication.factor=1"];
    let (first, controller) = Broker::with_controller(&settings);
    let (mut second, address) = (join(2, &controller, &settings), first.address());
    status(address, "two brokers", |it| it["nodes"][1]["state"] == "up");
    let create = |topic: &str, assignment: &str| {
        let options = format!("--create --topic {topic} --replica-assignment {assignment}");
        let line = format!("odradek kafka-topics --bootstrap-server {address} {options}");
        run(address, &line).expect_success();
    };
    create("t", "1");
    create("__consumer_offsets", "1,2");
    // The hash of "b" is even, and that of "a" is odd.
    for group in ["a", "b"] {
        let line = format!("odradek group reset {group} --topic t --to-latest --execute");
        eventually(&line, LIMIT, || run(address, &line).status.success().then_some(()));
    }
    second.kill();
    status(address, "a fenced broker", |it| it["nodes"][1]["leaders"] == 0);
    let groups = |options: &str| {
        let line = format!("odradek kafka-consumer-groups --bootstrap-server {address} {options}");
        let finished = run(address, &line);
        let gap = "__consumer_offsets has partitions without a leader: 1";
        assert!(finished.err.contains(gap), "{}", finished.err);
        finished.expect_success()
    };
    assert_eq!(groups("--list"), "b\n");
    let said = groups("--describe --all-groups");
    assert!(said.lines().any(|line| line.starts_with("b ")) && !said.contains("Error"), "{said}");
    let options = format!("--bootstrap-server {address} --describe --group b");
    run(address, &format!("odradek kafka-configs {options}")).expect_success();
}

#[test]
fn a_node_behind_a_tunnel_is_not_down_and_one_of_another_cluster_is_not_up() {
    let [first, second] = [(); 2].map(|()| [(); 4].map(|()| format!("127.0.0.1:{}", free_port())));
    let start = |id: i32, [outside, closed, inside, controller]: &[String; 4]| {
        let mut settings = vec![
            format!("node.id={id}"),
            format!("listeners=OUT://{outside},IN://{inside},C://{controller}"),
            format!("advertised.listeners=OUT://{closed},IN://{inside}"),
            "listener.security.protocol.map=OUT:PLAINTEXT,IN:PLAINTEXT,C:PLAINTEXT".to_owned(),
            "inter.broker.listener.name=IN".to_owned(),
            "controller.listener.names=C".to_owned(),
        ];
        settings
            .extend((id > 1).then(|| format!("controller.quorum.bootstrap.servers={}", first[3])));
        Broker::own(&settings.iter().map(String::as_str).collect::<Vec<_>>())
    };
    let (_leader, mut other) = (start(1, &first), start(2, &second));
    run(&first[2], "odradek topic create t --partitions 2 --replication-factor 2").expect_success();
    for (tunnel, unseen) in [(&second[0], 0), (&first[0], 1)] {
        status(tunnel, "a tunnel", |it| {
            it["verdict"] == "well"
                && it["partitions"]["total"] == 2
                && it["nodes"][unseen]["state"] == "unseen"
        });
    }
    // The third node's address is right, so no tunnel explains that of the second.
    let third = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let [outside, inside, controller] = third;
    let _third = start(3, &[outside.clone(), outside, inside, controller]);
    status(&first[0], "a wrong address", |it| {
        it["nodes"][1]["state"] == "unreachable" && fixes(it, "wrong-address").len() == 1
    });
    other.kill();
    status(&first[0], "a dead node", |it| it["nodes"][1]["state"] == "down");
    let _stray = Broker::own(&["node.id=2", &format!("listeners=PLAINTEXT://{}", second[2])]);
    status(&first[2], "a stray node", |it| fixes(it, "other-cluster").len() == 1);
}

#[test]
fn a_report_has_no_secret_and_facts_obey_acls() {
    let broker = guarded(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:admin",
        "delegation.token.secret.key=planted-1",
        "odradek.admin.token=planted-2-planted-2-planted-2",
        "ssl.key.password=planted-3",
        "sasl.oauthbearer.jwks.endpoint.url=https://me:planted-4@localhost/keys?key=planted-5",
        "log.retention.hours=77",
    ]);
    let login = |user: &str, password: &str, line: &str| {
        let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
        let jaas =
            format!("sasl.jaas.config={module} username=\"{user}\" password=\"{password}\";");
        let file = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{jaas}");
        run(
            broker.address(),
            &format!("echo '{file}' > p; export ODRADEK_COMMAND_CONFIG=p; {line}"),
        )
    };
    let prepare = "odradek topic create open --config retention.ms=123456 && odradek topic create closed && \
        echo planted-6 | odradek produce open && echo planted-7 | odradek user set bob && \
        odradek group reset theirs --topic open --to-earliest --execute";
    login("admin", "boss", prepare).expect_success();
    let log = "printf 'kept\\nssl.keystore.password=planted-8\\n-----BEGIN KEY\\nplanted-9\\n' > l";
    let line = format!("{log}; odradek report --timeout 10000 --log l --log p");
    let report = login("admin", "boss", &line).expect_success();
    for secret in ["planted", "boss", "hers"] {
        assert!(
            !report.split(|it: char| !it.is_alphabetic()).any(|word| word == secret),
            "{report}"
        );
    }
    let wanted =
        ["well: ", "log.retention.hours = 77", "topic open: retention.ms = 123456", "kept"];
    for part in wanted.into_iter().chain(["theirs", "closed", "feature metadata.version"]) {
        assert!(report.contains(part), "{part}: {report}");
    }

    let denied = login("alice", "hers", "odradek status --timeout 10000").expect_failure();
    assert!(denied.contains("DESCRIBE on the cluster"), "{denied}");
    let allow = "odradek acl allow alice describe cluster topic:open";
    login("admin", "boss", allow).expect_success();
    let seen = login("alice", "hers", "odradek report --timeout 10000").expect_failure();
    assert!(
        seen.contains("topic: \"open\"") && seen.contains("2 topics are not checked"),
        "{seen}"
    );
    assert!(!seen.contains("closed") && !seen.contains("theirs"), "{seen}");
}

#[test]
fn no_command_panics_when_its_output_is_gone() {
    let broker = Broker::own(&[]);
    add_lagging_group(broker.address(), "t", "");
    let server = format!("--bootstrap-server {}", broker.address());
    let lines = [
        format!("kafka-topics {server} --describe"),
        format!("kafka-console-consumer {server} --topic t --from-beginning"),
        format!("status {server}"),
        "config reference".to_owned(),
    ];
    for line in lines {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let full = fs::File::create("/dev/full").expect("a device of Linux");
        for output in [Stdio::from(writer), Stdio::from(full)] {
            let mut command = Command::new(binary());
            let ended = command.args(line.split(' ')).stdout(output).output().expect("it runs");
            let said = String::from_utf8_lossy(&ended.stderr);
            assert!(
                ended.status.code() != Some(101) && !said.contains("panicked"),
                "{line}: {said}"
            );
        }
    }
}
