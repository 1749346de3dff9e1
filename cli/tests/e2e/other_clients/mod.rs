//! Consumer groups with clients in other languages: Python's confluent-kafka and kafkajs.

mod logins;

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::support::broker::{Broker, binary};
use crate::support::client::{Record, create_topic, produce};
use crate::support::fetched::fetched;
use crate::support::needs::Need;
use crate::support::{eventually, process, unique};

const CONFLUENT_KAFKA: &str = "confluent-kafka==2.16.2";
const KAFKAJS: &str = "kafkajs@2.2.4";

const LIMIT: Duration = Duration::from_secs(120);

/// A language's interpreter and the directory of its client library.
struct Client {
    program: PathBuf,
    home: PathBuf,
    script: &'static str,
}

impl Client {
    fn python() -> Option<Self> {
        Self::python_with(include_str!("group.py"))
    }

    fn python_with(script: &'static str) -> Option<Self> {
        let home = confluent_kafka()?;
        Some(Self { program: home.join("bin/python"), home, script })
    }

    fn node() -> Option<Self> {
        Self::node_with(include_str!("group.js"))
    }

    fn node_with(script: &'static str) -> Option<Self> {
        Some(Self { program: "node".into(), home: kafkajs()?, script })
    }

    /// Runs a member until it has consumed `count` records, and returns the numbers that it
    /// printed.
    fn take(&self, broker: &Broker, topic: &str, group: &str, how: (&str, i32)) -> Vec<i32> {
        let (command, script) = self.member(broker, topic, group, how);
        let said = process::run(command, b"", LIMIT).expect_success();
        fs::remove_file(&script).expect("just written");
        numbers(&said)
    }

    /// The command and the script file for a member that consumes `count` records.
    fn member(
        &self,
        broker: &Broker,
        topic: &str,
        group: &str,
        (protocol, count): (&str, i32),
    ) -> (Command, PathBuf) {
        // Put the script next to the library, where Node.js looks for it.
        let script = self.home.join(unique("member"));
        fs::write(&script, self.script).expect("a writable target directory");
        let mut command = Command::new(&self.program);
        command.arg(&script).args([broker.address(), topic, group, protocol]);
        command.arg(count.to_string());
        (command, script)
    }

    /// Starts a member that stays in the group until its standard input closes.
    fn join(&self, broker: &Broker, topic: &str, group: &str, how: (&str, i32)) -> Member {
        let (mut command, script) = self.member(broker, topic, group, how);
        let out = script.with_extension("out");
        let file = File::create(&out).expect("a writable target directory");
        let child = command.stdin(Stdio::piped()).stdout(file).spawn().expect("a program");
        Member { child, script, out }
    }
}

/// The virtual environment that has confluent-kafka.
pub(crate) fn confluent_kafka() -> Option<PathBuf> {
    if Need::Python.is_missing() {
        return None;
    }
    let home = fetched("confluent-kafka", |home| {
        let mut venv = Command::new("python3");
        venv.args(["-m", "venv"]).arg(home);
        let mut pip = Command::new(home.join("bin/pip"));
        pip.args(["install", "--quiet", "--disable-pip-version-check", CONFLUENT_KAFKA]);
        vec![venv, pip]
    });
    Some(home)
}

/// The directory that has kafkajs in its `node_modules`.
pub(crate) fn kafkajs() -> Option<PathBuf> {
    if Need::Npm.is_missing() {
        return None;
    }
    let home = fetched("kafkajs", |home| {
        let mut npm = Command::new("npm");
        npm.args(["install", "--silent", "--no-audit", "--no-fund", "--prefix"]);
        npm.arg(home).arg(KAFKAJS);
        vec![npm]
    });
    Some(home)
}

/// A running member process.
struct Member {
    child: Child,
    script: PathBuf,
    out: PathBuf,
}

impl Member {
    /// The numbers that the member has printed so far.
    fn taken(&self) -> Vec<i32> {
        numbers(&fs::read_to_string(&self.out).expect("its output"))
    }

    fn leave(mut self) {
        drop(self.child.stdin.take());
        let status = process::wait(&mut self.child, LIMIT);
        assert!(status.is_some_and(|status| status.success()), "{status:?}");
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = fs::remove_file(&self.script);
        let _ = fs::remove_file(&self.out);
    }
}

fn numbers(lines: &str) -> Vec<i32> {
    lines.lines().map(|line| line.parse().expect("a number")).collect()
}

/// Members join one after another, and each resumes at the group's committed offsets.
fn a_group_goes_on(client: &Client, protocol: &str) {
    let broker = Broker::own(&["group.initial.rebalance.delay.ms=0"]);
    let (topic, group) = (unique("other"), unique(protocol));
    create_topic(broker.address(), &topic, 2, &[]);
    let records: Vec<Record> = (0..10).map(|n: i32| Record::of(n.to_string()).to(n % 2)).collect();
    produce(broker.address(), &[], &topic, &records);
    let mut all = client.take(&broker, &topic, &group, (protocol, 4));
    all.extend(client.take(&broker, &topic, &group, (protocol, 6)));
    all.sort_unstable();
    assert_eq!(all, (0..10).collect::<Vec<_>>(), "{protocol}");
    let mut lag = Command::new(binary());
    lag.args(["group", "lag", &group, "--bootstrap-server", broker.address()]);
    let lag = process::run(lag, b"", LIMIT).expect_success();
    let row = lag.lines().nth(1).expect("one topic");
    let cells: Vec<&str> = row.split_whitespace().collect();
    assert_eq!(cells, [&*group, &*topic, "2", "0", "0"], "{lag}");
}

/// Two concurrent members have a partition each and receive its records.
fn members_share(clients: [&Client; 2], protocol: &str) {
    let broker = Broker::own(&["group.initial.rebalance.delay.ms=0"]);
    let (topic, group) = (unique("shared"), unique(protocol));
    create_topic(broker.address(), &topic, 2, &[]);
    let members = clients.map(|client| client.join(&broker, &topic, &group, (protocol, 5)));
    eventually("each has a partition", LIMIT, || {
        let mut shown = Command::new(binary());
        shown.args(["group", "members", &group, "--bootstrap-server", broker.address()]);
        let shown = process::run(shown, b"", LIMIT).out;
        let has = |partition: i32| {
            let only = format!(" {topic}:{partition}");
            shown.lines().any(|row| row.trim_end().ends_with(&only))
        };
        (shown.contains("is Stable") && has(0) && has(1)).then_some(())
    });
    let records: Vec<Record> = (0..10).map(|n: i32| Record::of(n.to_string()).to(n % 2)).collect();
    produce(broker.address(), &[], &topic, &records);
    let mut taken = eventually("each takes its part", LIMIT, || {
        let taken = members.each_ref().map(Member::taken);
        taken.iter().all(|taken| taken.len() == 5).then_some(taken)
    });
    taken.sort_unstable();
    assert_eq!(taken, [[0, 2, 4, 6, 8], [1, 3, 5, 7, 9]], "{protocol}");
    members.into_iter().for_each(Member::leave);
}

#[test]
fn members_of_confluent_kafka_share() {
    let Some(client) = Client::python() else { return };
    members_share([&client; 2], "classic");
    members_share([&client; 2], "consumer");
}

#[test]
fn members_of_kafkajs_share_also_with_others() {
    let (Some(client), Some(other)) = (Client::node(), Client::python()) else { return };
    members_share([&client; 2], "classic");
    members_share([&client, &other], "classic");
}

#[test]
fn groups_of_confluent_kafka_go_on() {
    let Some(client) = Client::python() else { return };
    a_group_goes_on(&client, "classic");
    a_group_goes_on(&client, "consumer");
}

#[test]
fn groups_of_kafkajs_go_on() {
    let Some(client) = Client::node() else { return };
    a_group_goes_on(&client, "classic");
}
