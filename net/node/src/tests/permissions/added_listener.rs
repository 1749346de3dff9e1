//! The controller listener that `--cluster` adds, with a JAAS file whose general section has clients and nodes.

use std::time::Duration;

use config::Config;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;

use super::cluster::{BOTH, Cluster, log_in};
use super::kafka::Route;
use super::walk::{mismatch, requests};

/// The node logs in at controllers as a user of its own. The inter-broker listener has another one.
fn config(cluster: &Cluster, node: usize, users: &str, settings: &[&str]) -> Config {
    let section = |name: &str, own: &str, users: &str| {
        let users: Vec<_> = users.split(' ').map(|it| format!("user_{it}=secret")).collect();
        format!(
            "{name} {{ org.apache.kafka.common.security.plain.PlainLoginModule required \
             username={own} password=secret {}; }};",
            users.join(" ")
        )
    };
    let own = format!("n{node}");
    let mut text = section("KafkaServer", &own, users) + &section("a.KafkaServer", "b", "b");
    if !users.contains("eve") {
        text += &section("controller.KafkaServer", &own, users);
    }
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, text).expect("a writable file");
    let options = format!("-Djava.security.auth.login.config={}", file.path().display());
    let join = format!("odradek.join={}", cluster.broker(0));
    let builder = Config::builder()
        .environment([("KAFKA_OPTS".to_owned(), options)])
        .set("log.dirs=/data")
        .set(if node == 0 { "odradek.cluster=true" } else { &join })
        .set(&format!("listeners=A://{}", cluster.broker(node)))
        .set("listener.security.protocol.map=A:SASL_PLAINTEXT")
        .set("inter.broker.listener.name=A")
        .set("sasl.enabled.mechanisms=PLAIN")
        .set("sasl.mechanism.inter.broker.protocol=PLAIN")
        .set("sasl.mechanism.controller.protocol=PLAIN");
    settings.iter().fold(builder, |builder, set| builder.set(set)).build().expect("valid")
}

/// The requests that `eve` is not denied with this code.
fn served_to_client(cluster: &Cluster, code: ErrorCode) -> Vec<String> {
    let addr = cluster.controller(0);
    let open = [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate];
    cluster.run(async move |rt| {
        let mut wrong = Vec::new();
        for (request, _) in requests(Route::Controller) {
            let response = request.send(&log_in(&rt, addr, "eve").await).await;
            let why = mismatch(&request, response, (!open.contains(&request.key)).then_some(code));
            wrong.extend(why.map(|why| format!("{request:?}: {why}")));
        }
        wrong
    })
}

#[test]
fn it_serves_the_nodes_users_and_no_client() {
    let open = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ];
    for settings in [&[][..], &open] {
        let mut cluster = Cluster::new(&[BOTH; 3], &[""; 0]);
        cluster.configs = (0..3).map(|it| config(&cluster, it, "n0 n1 n2", settings)).collect();
        cluster.start_all();
        cluster.pass(Duration::from_secs(10));
        cluster.kill_all();
        cluster.configs = (0..3).map(|it| config(&cluster, it, "n0 n1 n2 eve", settings)).collect();
        cluster.start(0);
        cluster.pass(Duration::from_secs(2));
        assert_eq!(served_to_client(&cluster, ErrorCode::UNKNOWN_SERVER_ERROR), [""; 0]);
        cluster.kill_all();
        cluster.start_all();
        assert_eq!(served_to_client(&cluster, ErrorCode::CLUSTER_AUTHORIZATION_FAILED), [""; 0]);
    }
}
