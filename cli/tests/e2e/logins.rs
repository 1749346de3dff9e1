//! SASL authentication with kcat, which uses librdkafka, and with Kafka's tools.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::support::broker::{self, Broker};
use crate::support::java::Java;
use crate::support::needs::Need;
use crate::support::process::{self, Finished, Running};
use crate::support::raw::{self, Bytes, Met};
use crate::support::{eventually, unique};

const CONFIGS: &str = "kafka.admin.ConfigCommand";
const PRODUCER: &str = "org.apache.kafka.tools.ProducerPerformance";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

/// A broker whose only listener requires SASL, with the PLAIN users `admin` and `alice`.
pub(crate) fn guarded(settings: &[&str]) -> Broker {
    let users = format!(
        "listener.name.plaintext.plain.sasl.jaas.config={PLAIN} required user_admin=\"boss\" \
         user_alice=\"hers\";"
    );
    let sasl = [
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
        &users,
    ];
    Broker::own(&[&sasl, settings].concat())
}

pub(crate) fn kcat(broker: &Broker, login: [&str; 3], arguments: &[&str], input: &str) -> Finished {
    let [mechanism, user, password] = login;
    let mut command = Command::new("kcat");
    command.args(["-b", broker.address(), "-X", "security.protocol=SASL_PLAINTEXT"]);
    for (key, value) in [("mechanism", mechanism), ("username", user), ("password", password)] {
        command.arg("-X").arg(format!("sasl.{key}={value}"));
    }
    command.args(arguments);
    run(command, input)
}

/// Runs kcat without Cargo's library path. The librdkafka built for these tests has neither SCRAM
/// nor TLS.
pub(crate) fn run(mut kcat: Command, input: &str) -> Finished {
    kcat.env_remove("LD_LIBRARY_PATH");
    process::run(kcat, input.as_bytes(), Duration::from_secs(60))
}

/// Runs one of Kafka's programs as `admin`.
pub(crate) fn as_admin(
    java: &Java,
    broker: &Broker,
    class: &str,
    option: &str,
    arguments: &[&str],
) -> String {
    let home = broker::home();
    let file = home.path().join("client.properties");
    let login = format!("{PLAIN} required username=\"admin\" password=\"boss\";");
    let text = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n\
         bootstrap.servers={}\n",
        broker.address()
    );
    fs::write(&file, text).expect("a writable home");
    let file = file.display().to_string();
    java.run(class, &[&[option, &file], arguments].concat())
}

#[test]
fn a_password_opens_and_nothing_else_does() {
    if Need::Kcat.is_missing() {
        return;
    }
    let broker = guarded(&[]);
    let topic = unique("logins");
    let admin = ["PLAIN", "admin", "boss"];
    kcat(&broker, admin, &["-P", "-t", &topic], "hello\n").expect_success();
    let read = kcat(&broker, admin, &["-C", "-t", &topic, "-e", "-q"], "").expect_success();
    assert_eq!(read, "hello\n");
    for wrong in [["PLAIN", "admin", "guess"], ["PLAIN", "eve", "boss"]] {
        let said = kcat(&broker, wrong, &["-L", "-m", "2"], "").expect_failure();
        assert!(said.contains("Invalid username or password"), "{said}");
    }
    // A SCRAM client gets the same error whether or not the user exists.
    let said =
        kcat(&broker, ["SCRAM-SHA-256", "eve", "x"], &["-L", "-m", "2"], "").expect_failure();
    assert!(said.contains("invalid credentials with SASL mechanism SCRAM-SHA-256"), "{said}");
    let mut stranger = Command::new("kcat");
    stranger.args(["-b", broker.address(), "-L", "-m", "2"]);
    run(stranger, "").expect_failure();
    for message in ["as \"eve\" by PLAIN", "sent a Metadata before it logged in"] {
        eventually(message, Duration::from_secs(60), || {
            broker.log().contains(message).then_some(())
        });
    }
    let log = broker.log();
    assert!(!log.contains("boss") && !log.contains("guess"), "no password is logged");
}

#[test]
fn users_of_kafka_configs_log_in_by_scram() {
    let Some(java) = Java::get() else { return };
    if Need::Kcat.is_missing() {
        return;
    }
    let mut broker = guarded(&[]);
    let address = broker.address().to_owned();
    let configs = |broker: &Broker, arguments: &[&str]| {
        let scope = ["--bootstrap-server", &address, "--entity-type", "users"];
        let arguments = [&scope, arguments].concat();
        as_admin(java, broker, CONFIGS, "--command-config", &arguments)
    };
    let set = "SCRAM-SHA-256=[password=it's],SCRAM-SHA-512=[iterations=8192,password=it's]";
    configs(&broker, &["--entity-name", "carol", "--alter", "--add-config", set]);
    let output = configs(&broker, &["--describe"]);
    assert!(
        output.contains("'carol' are SCRAM-SHA-256=iterations=4096, SCRAM-SHA-512=iter"),
        "{output}"
    );
    broker.kill();
    broker.restart();
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        kcat(&broker, [mechanism, "carol", "it's"], &["-L"], "").expect_success();
        kcat(&broker, [mechanism, "carol", "its"], &["-L", "-m", "2"], "").expect_failure();
    }
    let gone = ["--entity-name", "carol", "--alter", "--delete-config", "SCRAM-SHA-256"];
    configs(&broker, &gone);
    eventually("the credential is gone", Duration::from_secs(60), || {
        let login = ["SCRAM-SHA-256", "carol", "it's"];
        (!kcat(&broker, login, &["-L", "-m", "2"], "").status.success()).then_some(())
    });
    kcat(&broker, ["SCRAM-SHA-512", "carol", "it's"], &["-L"], "").expect_success();
}

#[test]
fn a_client_that_logs_in_again_stays_connected() {
    let Some(java) = Java::get() else { return };
    let broker = guarded(&["connections.max.reauth.ms=2500"]);
    let topic = unique("renewed");
    let load = ["--topic", &topic, "--num-records", "60", "--throughput", "10"];
    let load = [&load[..], &["--record-size", "10"]].concat();
    let output = as_admin(java, &broker, PRODUCER, "--command-config", &load);
    assert!(output.contains("60 records sent"), "{output}");
    assert!(!broker.log().contains("log in again"), "{}", broker.log());
}

#[test]
fn a_mechanism_that_is_not_offered_gets_the_list_of_those_that_are() {
    let broker = guarded(&[]);
    for mechanism in ["GSSAPI", "NO-SUCH"] {
        let handshake = Bytes::new().string(mechanism).request(17, 1, false);
        let Met::Responded(response) = raw::meet(broker.socket_address(), &handshake, raw::LIMIT)
        else {
            panic!("no response to {mechanism}");
        };
        assert_eq!(response[4..6], [0, 33], "UNSUPPORTED_SASL_MECHANISM");
        assert!(String::from_utf8_lossy(&response).contains("SCRAM-SHA-512"));
    }
    eventually("the log has a hint", raw::LIMIT, || {
        let hint = "Kerberos is the default of most clients; set sasl.mechanism in the client";
        broker.log().contains(hint).then_some(())
    });
}

#[test]
fn a_user_from_bitnamis_variables_logs_in_with_a_jaas_file() {
    let home = broker::home();
    let mut serve = broker::serve(&broker::data_of(&home), "127.0.0.1:0");
    serve.stdout(Stdio::piped()).stderr(Stdio::null()).envs([
        ("KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP", "PLAINTEXT:SASL_PLAINTEXT"),
        ("KAFKA_CLIENT_USERS", "anna"),
        ("KAFKA_CLIENT_PASSWORDS", "hers"),
    ]);
    let mut node = Running::start(serve);
    let mut lines = BufReader::new(node.0.stdout.take().expect("piped")).lines();
    let ready = lines.next().expect("it starts").expect("text");
    let address = ready.rsplit(' ').next().expect("odradek ready on ADDRESS");
    let list = |arguments: &[&str], password: &str| {
        let jaas =
            format!("KafkaClient {{ {PLAIN} required username=anna password={password}; }};");
        fs::write(home.path().join("jaas"), jaas).expect("a writable home");
        let client = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\napplication.id=shop";
        fs::write(home.path().join("client"), client).expect("a writable home");
        let mut command = Command::new(broker::binary());
        command.args(arguments).args(["--bootstrap-server", address, "--command-config", "client"]);
        command.current_dir(&home).env("KAFKA_OPTS", "-Djava.security.auth.login.config=jaas");
        process::run(command, b"", Duration::from_secs(60))
    };
    list(&["kafka-topics", "--list"], "hers").expect_success();
    list(&["topic", "list"], "hers").expect_success();
    let mut by_scram = Command::new(broker::binary());
    by_scram.args(["topic", "list", "--bootstrap-server", address, "--user", "anna"]);
    by_scram.env("ODRADEK_PASSWORD", "hers");
    process::run(by_scram, b"", Duration::from_secs(60)).expect_success();
    let error = list(&["kafka-topics", "--list"], "bitnami").expect_failure();
    assert!(error.contains("Invalid username or password"), "{error}");
}

/// The settings of a node that begins a cluster in which everybody logs in with PLAIN.
fn plain_cluster(listeners: &str) -> [&str; 6] {
    [
        listeners,
        "odradek.cluster=true",
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        "sasl.mechanism.controller.protocol=PLAIN",
    ]
}

#[test]
fn only_a_node_that_has_run_starts_with_a_controller_listener_that_admits_a_client() {
    let home = broker::home();
    let jaas = home.path().join("jaas");
    let section = |name: &str, user: &str, more: &str| {
        format!("{name} {{ {PLAIN} required username={user} password=p user_{user}=p {more}; }};\n")
    };
    let lax = section("KafkaServer", "admin", "user_alice=a")
        + &section("plaintext.KafkaServer", "node", "");
    fs::write(&jaas, &lax).expect("a writable home");
    let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{}", broker::free_port_pair());
    let settings = plain_cluster(&listeners);
    let options = format!("-Djava.security.auth.login.config={}", jaas.display());
    let mut serve = broker::serve_as_set(&broker::data_of(&home));
    serve.args(settings.map(|it| format!("--set={it}"))).env("KAFKA_OPTS", &options);
    let rejected = process::run(serve, b"", Duration::from_secs(60));
    assert_eq!(rejected.status.code(), Some(2), "{}", rejected.err);
    assert!(
        rejected.err.contains("does not start like that; add a section controller.KafkaServer")
    );
    assert!(!broker::data_of(&home).join("meta.properties").exists());

    fs::write(&jaas, lax.clone() + &section("controller.KafkaServer", "admin", ""))
        .expect("written");
    let mut node = Broker::with_variables(home, &settings, &[("KAFKA_OPTS", options.into())]);
    assert!(node.stop().success());
    fs::write(&jaas, lax).expect("a writable home");
    node.restart();
    assert!(node.log().contains("admits PLAIN logins"), "{}", node.log());
}

#[test]
fn status_warns_of_a_user_that_the_controller_listener_rejects_without_naming_it() {
    let home = broker::home();
    let (jaas, client) = (home.path().join("jaas"), home.path().join("client"));
    let login = format!("{PLAIN} required username=admin password=zebra7");
    let sections = format!(
        "KafkaServer {{ {login} user_admin=zebra7 user_mallory=zebra8; }};\n\
         plaintext.KafkaServer {{ {login} user_admin=zebra7; }};"
    );
    fs::write(&jaas, sections).expect("a writable home");
    let sasl = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN";
    fs::write(&client, format!("{sasl}\nsasl.jaas.config={login};")).expect("a writable home");
    let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{}", broker::free_port_pair());
    let settings = plain_cluster(&listeners);
    let options = format!("-Djava.security.auth.login.config={}", jaas.display());
    let node = Broker::with_variables(home, &settings, &[("KAFKA_OPTS", options.into())]);
    let mut command = Command::new(broker::binary());
    command.args(["status", "--json", "--timeout", "10000", "--bootstrap-server", node.address()]);
    command.arg("--command-config").arg(client);
    let status = process::run(command, b"", Duration::from_secs(60)).expect_success();
    for part in ["controller-users", "rejects users", "controller.KafkaServer"] {
        assert!(status.contains(part), "{part}: {status}");
    }
    assert!(!status.contains("mallory") && !status.contains("zebra"), "{status}");
}
