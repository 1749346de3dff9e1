//! TLS with kcat and Kafka's tools, and every kind of key store that `openssl` and `keytool`
//! create.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::admin_port::scrape;
use crate::logins::run;
use crate::support::broker::{self, Broker};
use crate::support::java::Java;
use crate::support::needs::Need;
use crate::support::process::Finished;
use crate::support::{eventually, unique};

const TOPICS: &str = "org.apache.kafka.tools.TopicCommand";

/// The path of a key store from the security crate's test data: a CA, a server called localhost,
/// and Alice.
pub(crate) fn store(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../net/security/testdata").join(name);
    path.display().to_string()
}

pub(crate) fn secured(protocol: &str, settings: &[&str]) -> Broker {
    let map = format!("listener.security.protocol.map=PLAINTEXT:{protocol}");
    Broker::own(
        &[&[map.as_str(), "advertised.listeners=PLAINTEXT://localhost:0"], settings].concat(),
    )
}

pub(crate) fn kcat(
    broker: &Broker,
    settings: &[&str],
    arguments: &[&str],
    input: &str,
) -> Finished {
    let mut command = Command::new("kcat");
    command.args(["-b", broker.address(), "-X", "security.protocol=SSL"]);
    command.args(["-X", &format!("ssl.ca.location={}", store("ca.pem"))]);
    for setting in settings {
        command.args(["-X", setting]);
    }
    command.args(arguments);
    run(command, input)
}

#[test]
fn records_travel_encrypted_with_a_store_of_any_kind() {
    if Need::Kcat.is_missing() {
        return;
    }
    for (name, password) in
        [("server.pem", ""), ("server.p12", "secret1"), ("server.jks", "secret1")]
    {
        let location = format!("ssl.keystore.location={}", store(name));
        let broker = secured("SSL", &[&location, &format!("ssl.keystore.password={password}")]);
        let topic = unique("tls");
        let large = format!("{}\n", "x".repeat(900_000)).repeat(3);
        kcat(&broker, &[], &["-P", "-t", &topic], &large).expect_success();
        let read = kcat(&broker, &[], &["-C", "-t", &topic, "-e", "-q"], "").expect_success();
        assert_eq!(read, large);
    }
}

#[test]
fn a_certificate_is_who_the_client_is() {
    if Need::Kcat.is_missing() {
        return;
    }
    let home = broker::home();
    let (audit, rotated) = (home.path().join("audit.log"), home.path().join("audit.log.1"));
    let mut broker = secured(
        "SSL",
        &[
            &format!("odradek.audit.log={}", audit.display()),
            &format!("ssl.keystore.location={}", store("server.pem")),
            &format!("ssl.truststore.location={}", store("trust.jks")),
            "ssl.truststore.password=secret1",
            "ssl.client.auth=required",
            "ssl.principal.mapping.rules=RULE:.*CN=(\\w+).*/$1/",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:alice",
        ],
    );
    let alice = store("alice.pem");
    let alice = [format!("ssl.certificate.location={alice}"), format!("ssl.key.location={alice}")];
    let alice = alice.each_ref().map(String::as_str);
    let topic = unique("tls");
    kcat(&broker, &alice, &["-P", "-t", &topic], "hers\n").expect_success();
    eventually("the topic's line is written", Duration::from_secs(30), || {
        fs::read_to_string(&audit)
            .ok()
            .filter(|text| text.lines().any(|it| it.contains(&topic) && it.contains("\"ok\"")))
    });
    fs::rename(&audit, &rotated).expect("a writable home");
    kcat(&broker, &[], &["-L", "-m", "2"], "").expect_failure();
    let mut plain = Command::new("kcat");
    plain.args(["-b", broker.address(), "-L", "-m", "2"]);
    run(plain, "").expect_failure();
    let log = broker.log();
    for message in ["sent a request without TLS; set security.protocol to SSL", "no certificates"] {
        assert!(log.contains(message), "{message}: {log}");
    }
    assert!(broker.stop().success());
    let has = |file: &PathBuf, user: Option<&str>, request: &str, outcome: &str| {
        let text = fs::read_to_string(file).expect("an audit log");
        let lines: Vec<serde_json::Value> =
            text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
        lines.iter().any(|it| {
            it["user"].as_str() == user && it["request"] == request && it["outcome"] == outcome
        })
    };
    assert!(has(&rotated, Some("User:alice"), "Login", "ok"));
    assert!(has(&rotated, Some("User:alice"), "AutoCreateTopics", "ok"));
    assert!(has(&audit, None, "Login", "denied"));
}

#[test]
fn a_connection_keeps_its_keys_when_it_moves_to_another_core() {
    if Need::Kcat.is_missing() {
        return;
    }
    let location = format!("ssl.keystore.location={}", store("server.pem"));
    let broker = secured("SSL", &[&location, "num.partitions=2"]);
    let (admin, mut written) = (broker.admin(), String::new());
    let records: String = (0..200).map(|number| format!("{number}\n")).collect();
    // Without retries a connection that breaks fails the producer.
    let one_by_one = ["batch.num.messages=1", "max.in.flight=1", "retries=0"];
    eventually("a connection has moved", Duration::from_secs(60), || {
        for partition in ["0", "1"] {
            kcat(&broker, &one_by_one, &["-P", "-t", "t", "-p", partition], &records)
                .expect_success();
        }
        written += &records;
        let mut series = scrape(admin).into_iter();
        series.find(|(name, moved)| name.contains("connections_moved") && *moved > 0.0)
    });
    for partition in ["0", "1"] {
        let read = kcat(&broker, &[], &["-C", "-t", "t", "-p", partition, "-e", "-q"], "");
        assert_eq!(read.expect_success(), written);
    }
}

#[test]
fn a_new_certificate_needs_no_restart() {
    if Need::Kcat.is_missing() {
        return;
    }
    let home: TempDir = broker::home();
    let file: PathBuf = home.path().join("broker.pem");
    fs::copy(store("alice.pem"), &file).expect("a writable home");
    let broker = secured("SSL", &[&format!("ssl.keystore.location={}", file.display())]);
    // The certificate is for another host name, which clients verify.
    let check = ["ssl.endpoint.identification.algorithm=https"];
    let list = || kcat(&broker, &check, &["-L", "-m", "2"], "").status.success();
    assert!(!list());
    fs::copy(store("server.pem"), &file).expect("a writable home");
    eventually("the new certificate is there", Duration::from_secs(30), || list().then_some(()));
}

#[test]
fn kafkas_programs_speak_tls() {
    let Some(java) = Java::get() else { return };
    let location = format!("ssl.keystore.location={}", store("server.p12"));
    let broker = secured("SSL", &[&location, "ssl.keystore.password=secret1"]);
    let home = broker::home();
    let file = home.path().join("client.properties");
    let text = format!(
        "security.protocol=SSL\nssl.truststore.location={}\nssl.truststore.password=secret1\n",
        store("trust.jks")
    );
    fs::write(&file, text).expect("a writable home");
    let file = file.display().to_string();
    let (_, port) = broker.address().rsplit_once(':').expect("an address");
    let server = format!("localhost:{port}");
    let topic = unique("tls");
    let create = ["--bootstrap-server", &server, "--command-config", &file, "--create", "--topic"];
    let output = java.run(TOPICS, &[&create[..], &[&topic]].concat());
    assert!(output.contains("Created topic"), "{output}");
}
