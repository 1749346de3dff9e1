//! Clients in several languages log in by each mechanism, over TLS. Of these clients only franz-go and Java
//! (`tokens.rs`) can log in with a delegation token.

use std::path::Path;

use tempfile::TempDir;

use super::*;
use crate::logins::run;
use crate::support::broker;
use crate::support::java::Java;
use crate::support::needs::Need;
use crate::tokens::{ISSUER, Issuer};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

/// A broker with a topic `logins`, and the users that may write to it.
struct Guarded {
    broker: Broker,
    /// The broker's address with the host name `localhost`, which is in its certificate.
    address: String,
    issuer: Issuer,
    _home: TempDir,
}

fn store(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../net/security/testdata").join(name);
    path.display().to_string()
}

impl Guarded {
    fn start() -> Self {
        let (home, issuer) = (broker::home(), Issuer::new());
        let keys = home.path().join("keys.json");
        fs::write(&keys, issuer.keys()).expect("a writable home");
        let broker = Broker::own(&[
            "listener.security.protocol.map=PLAINTEXT:SASL_SSL",
            "advertised.listeners=PLAINTEXT://localhost:0",
            &format!("ssl.keystore.location={}", store("server.pem")),
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
            &format!(
                "listener.name.plaintext.plain.sasl.jaas.config={PLAIN} required user_alice=\"hers\";"
            ),
            &format!("sasl.oauthbearer.jwks.endpoint.url=file://{}", keys.display()),
            "sasl.oauthbearer.expected.audience=odradek",
            ISSUER,
            "delegation.token.secret.key=shared by all nodes",
        ]);
        let (_, port) = broker.address().rsplit_once(':').expect("an address");
        let address = format!("localhost:{port}");
        for arguments in [["user", "set", "alice"], ["topic", "create", "logins"]] {
            let mut command = Command::new(binary());
            command.args(arguments).args([
                "--bootstrap-server",
                &address,
                "--ca",
                &store("ca.pem"),
            ]);
            command.args(["--user", "alice", "--sasl-mechanism", "PLAIN"]);
            command.env("ODRADEK_PASSWORD", "hers");
            process::run(command, b"hers\n", LIMIT).expect_success();
        }
        Self { broker, address, issuer, _home: home }
    }

    /// Runs a program that logs in by all mechanisms.
    fn visit(&self, mut command: Command) {
        command.args([&self.address, &store("ca.pem"), &self.issuer.token("tina", 300)]);
        let finished = process::run(command, b"", LIMIT);
        assert!(finished.status.success(), "{}\n{}", finished.err, self.broker.log());
    }
}

fn visit_by_script(client: &Client) {
    // Put the script next to the library, where Node.js looks for it.
    let script = client.home.join(unique("logins"));
    fs::write(&script, client.script).expect("a writable target directory");
    let mut command = Command::new(&client.program);
    command.arg(&script);
    Guarded::start().visit(command);
    fs::remove_file(&script).expect("just written");
}

#[test]
fn confluent_kafka_logs_in() {
    let Some(client) = Client::python_with(include_str!("logins.py")) else { return };
    visit_by_script(&client);
}

#[test]
fn kafkajs_logs_in() {
    let Some(client) = Client::node_with(include_str!("logins.js")) else { return };
    visit_by_script(&client);
}

#[test]
fn franz_go_logs_in() {
    if Need::Go.is_missing() {
        return;
    }
    let folder = fetched("franz-go-logins-and-tokens", |folder| {
        fs::write(folder.join("main.go"), include_str!("logins.go")).expect("a writable folder");
        let module = "module logins\n\ngo 1.27\n\nrequire github.com/twmb/franz-go v1.22.6\n";
        fs::write(folder.join("go.mod"), module).expect("a writable folder");
        let steps = [&["mod", "tidy"][..], &["build", "-o", "logins", "."]];
        let go = |arguments: &&[&str]| {
            let mut command = Command::new("go");
            command.args(*arguments).current_dir(folder);
            command
        };
        steps.iter().map(go).collect()
    });
    Guarded::start().visit(Command::new(folder.join("logins")));
}

#[test]
fn librdkafka_and_java_log_in() {
    let guarded = Guarded::start();
    if !Need::Kcat.is_missing() {
        for mechanism in MECHANISMS {
            let mut kcat = Command::new("kcat");
            kcat.args(["-b", &guarded.address, "-L", "-X", "security.protocol=SASL_SSL"]);
            kcat.args(["-X", &format!("ssl.ca.location={}", store("ca.pem"))]);
            kcat.args(["-X", "sasl.username=alice", "-X", "sasl.password=hers"]);
            kcat.args(["-X", &format!("sasl.mechanism={mechanism}")]);
            assert!(run(kcat, "").expect_success().contains("logins"), "{mechanism}");
        }
    }
    let Some(java) = Java::get() else { return };
    let home = broker::home();
    let file = home.path().join("client.properties");
    for mechanism in MECHANISMS {
        let module = if mechanism == "PLAIN" { PLAIN } else { SCRAM };
        let text = format!(
            "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={}\n\
             sasl.mechanism={mechanism}\n\
             sasl.jaas.config={module} required username=\"alice\" password=\"hers\";\n",
            store("ca.pem")
        );
        fs::write(&file, text).expect("a writable home");
        let file = file.display().to_string();
        let list = ["--bootstrap-server", &guarded.address, "--command-config", &file, "--list"];
        let output = java.run("org.apache.kafka.tools.TopicCommand", &list);
        assert!(output.contains("logins"), "{mechanism}: {output}");
    }
}
