//! Certificates of older recipes, those that cannot be used, and a key store that `kafka-configs` replaces.

use std::fs;
use std::path::Path;
use std::process::Command;

use rcgen::{CertificateParams, KeyPair, date_time_ymd};

use crate::admin_port::scrape;
use crate::encryption::{kcat, secured, store};
use crate::logins::run;
use crate::support::broker::{self, Broker, free_port};
use crate::support::client::LIMIT;
use crate::support::java::Java;
use crate::support::needs::Need;
use crate::support::{eventually, process};

/// Writes a self-signed certificate that expires in `year`, with its own key or a wrong one, and
/// returns the path.
pub(crate) fn write(dir: &Path, year: i32, has_own_key: bool) -> String {
    let [own, other] = [(); 2].map(|()| KeyPair::generate().expect("a key"));
    let mut params = CertificateParams::new(["localhost".to_owned()]).expect("a name");
    params.not_after = date_time_ymd(year, 1, 1);
    let certificate = params.self_signed(&own).expect("a certificate");
    let key = if has_own_key { own } else { other };
    let path = dir.join(format!("{year}-{has_own_key}.pem"));
    fs::write(&path, key.serialize_pem() + &certificate.pem()).expect("a writable home");
    path.display().to_string()
}

/// Writes the named samples of the security crate into one file, and returns the path.
fn samples(dir: &Path, names: &[&str]) -> String {
    let all = fs::read_to_string(store("samples.txt")).expect("test data");
    let sample =
        |name: &&str| all.split("== ").find_map(|it| it.strip_prefix(&format!("{name}\n")));
    let text: Option<String> = names.iter().map(sample).collect();
    let path = dir.join(names.join("+"));
    fs::write(&path, text.expect("known samples")).expect("a writable home");
    path.display().to_string()
}

#[test]
fn version_1_certificates_and_the_settings_of_older_guides_work() {
    if Need::Kcat.is_missing() {
        return;
    }
    let home = broker::home();
    let ca = samples(home.path(), &["ca.crt"]);
    let identity = samples(home.path(), &["ca.crt", "v1.crt", "SHA1-3DES.key"]);
    let broker = secured(
        "SSL",
        &[
            &format!("ssl.keystore.location={identity}"),
            "ssl.key.password=secret1",
            &format!("ssl.truststore.location={ca}"),
            "ssl.client.auth=required",
            "ssl.enabled.protocols=TLSv1.2,TLSv1.1,TLSv1",
            r"ssl.principal.mapping.rules=RULE:^CN=(?!admin)(\p{Alnum}+)$/$1/U",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:LOCALHOST",
        ],
    );
    // The certificate names the host only in its CN.
    let server = broker.address().replace("127.0.0.1", "localhost");
    let with = |file: &str, arguments: &[&str], input| {
        let own = ["certificate", "key"].map(|part| format!("ssl.{part}.location={file}"));
        let arguments = [&["-b", server.as_str()][..], arguments].concat();
        kcat(&broker, &[&format!("ssl.ca.location={ca}"), &own[0], &own[1]], &arguments, input)
    };
    let client = samples(home.path(), &["v1-of-sub.crt", "sub.crt", "leaf.key"]);
    with(&client, &["-P", "-t", "t"], "old\n").expect_success();
    assert_eq!(with(&client, &["-C", "-t", "t", "-c", "1", "-q"], "").expect_success(), "old\n");
    // In TLS 1.2, OpenSSL signs with SHA-384 on this curve.
    with(&samples(home.path(), &["p521.crt", "p521.key"]), &["-L"], "").expect_success();
    // The same subject, but self-signed.
    with(&store("version-1.pem"), &["-L", "-m", "1"], "").expect_failure();
    assert!(broker.log().contains("TLSv1.1 in ssl.enabled.protocols"), "{}", broker.log());
}

#[test]
fn a_broker_does_not_start_with_a_certificate_that_no_client_takes() {
    let home = broker::home();
    for (file, why) in [
        (write(home.path(), 2020, true), "has expired; renew it"),
        (write(home.path(), 2999, false), "the private key belongs to another certificate"),
        (samples(home.path(), &["rsa1024.key", "rsa1024.crt"]), "RSA with 1024 bits"),
        (samples(home.path(), &["leaf.key", "ca.p7b"]), "ca.p7b: line 6 has a PKCS#7 bundle"),
    ] {
        let mut command = broker::serve(&broker::data_of(&home), "127.0.0.1:0");
        command.args(["--set", "listener.security.protocol.map=PLAINTEXT:SSL"]);
        command.args(["--set", &format!("ssl.keystore.location={file}")]);
        let output = process::run(command, b"", LIMIT).expect_failure();
        assert!(output.contains(why), "{output}");
    }
}

#[test]
fn a_client_with_an_expired_certificate_is_rejected_and_both_sides_say_why() {
    if Need::Kcat.is_missing() {
        return;
    }
    let home = broker::home();
    let expired = write(home.path(), 2020, true);
    let identity = format!("ssl.keystore.location={}", store("server.pem"));
    let trusted = format!("ssl.truststore.location={expired}");
    let broker = secured("SSL", &[&identity, &trusted, "ssl.client.auth=required"]);
    let own = ["certificate", "key"].map(|part| format!("ssl.{part}.location={expired}"));
    let said = kcat(&broker, &[&own[0], &own[1]], &["-L", "-m", "3"], "").expect_failure();
    assert!(said.contains("certificate expired"), "{said}");
    assert!(broker.log().contains("the certificate has expired"), "{}", broker.log());
}

#[test]
fn kafka_configs_gives_a_listener_another_key_store() {
    let Some(java) = Java::get().filter(|_| !Need::Kcat.is_missing()) else { return };
    let home = broker::home();
    let (plain, tls) = (format!("127.0.0.1:{}", free_port()), format!("localhost:{}", free_port()));
    let mut broker = Broker::own(&[
        &format!("listeners=PLAINTEXT://{plain},SSL://{tls}"),
        &format!("ssl.keystore.location={}", write(home.path(), 2999, true)),
    ]);
    let is_trusted = || {
        let mut command = Command::new("kcat");
        command.args(["-b", &tls, "-L", "-m", "2", "-X", "security.protocol=SSL", "-X"]);
        command.arg(format!("ssl.ca.location={}", store("ca.pem")));
        run(command, "").status.success()
    };
    let configs = |arguments: &[&str]| {
        let scope = ["--bootstrap-server", &plain, "--broker", "1"];
        let finished = java.finish("kafka.admin.ConfigCommand", &[&scope, arguments].concat(), b"");
        finished.out + &finished.err
    };
    let setting = |path: &str| format!("listener.name.ssl.ssl.keystore.location={path}");
    assert!(!is_trusted());
    let output = configs(&["--alter", "--add-config", &setting(&write(home.path(), 2020, true))]);
    assert!(output.contains("has expired"), "{output}");
    let good = setting(&store("server.pem"));
    configs(&["--alter", "--add-config", &good]);
    let output = configs(&["--describe"]);
    assert!(output.contains(&good), "{output}");
    eventually("the new certificate is there", LIMIT, || is_trusted().then_some(()));
    broker.kill();
    broker.restart();
    eventually("it outlasts a restart", LIMIT, || is_trusted().then_some(()));
}

#[test]
fn a_metric_has_the_end_of_the_certificate_in_use() {
    let home = broker::home();
    let (plain, tls) = (free_port(), free_port());
    let broker = Broker::own(&[
        &format!("listeners=PLAINTEXT://127.0.0.1:{plain},SSL://localhost:{tls}"),
        &format!("ssl.keystore.location={}", write(home.path(), 2100, true)),
    ]);
    let end = scrape(broker.admin())[r#"odradek_certificate_expiry_seconds{listener="SSL"}"#];
    assert_eq!(end, 4_102_444_800.0);
}
