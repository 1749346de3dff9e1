//! Commands and nodes get their OAuth tokens from a provider, with a client's id and secret. The provider
//! is a mock on loopback.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::quorum::CLUSTER;
use crate::support::broker::{self, Broker, binary, free_port};
use crate::support::{eventually, process};
use crate::tokens::{ISSUER, Issuer};

/// Returns the provider's URL, and the number of tokens that it has given to nodes. These tokens expire after
/// four seconds.
fn provider(issuer: Issuer) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}/token", listener.local_addr().expect("bound"));
    let given = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&given);
    let serve = move |mut stream: TcpStream| {
        let (mut request, mut byte) = (String::new(), [0]);
        while !request.ends_with("grant_type=client_credentials") {
            stream.read_exact(&mut byte)?;
            request.push(byte[0].into());
        }
        // The credentials are node:hush and app:hush.
        let token = if request.contains("Basic bm9kZTpodXNo\r\n") {
            count.fetch_add(1, Ordering::Relaxed);
            issuer.token("node", 4)
        } else if request.contains("Basic YXBwOmh1c2g=\r\n") {
            issuer.token("app", 300)
        } else {
            return write!(stream, "HTTP/1.1 401 No\r\n\r\n{{\"error\":\"invalid_client\"}}");
        };
        write!(stream, "HTTP/1.1 200 OK\r\n\r\n{{\"access_token\":\"{token}\"}}")
    };
    std::thread::spawn(move || listener.incoming().for_each(|it| drop(it.and_then(&serve))));
    (url, given)
}

#[test]
fn commands_and_nodes_log_in_with_a_clients_secret_and_nodes_renew_their_tokens() {
    let (home, issuer) = (broker::home(), Issuer::new());
    let keys = home.path().join("keys.json");
    fs::write(&keys, issuer.keys()).expect("a writable home");
    let ((url, given), controller) = (provider(issuer), free_port());
    let node = |id: u32, roles: &str, more_listeners: &str| {
        Broker::own(&[
            &format!("node.id={id}"),
            &format!("process.roles={roles}"),
            &format!("cluster.id={CLUSTER}"),
            &format!("listeners=BROKER://127.0.0.1:{}{more_listeners}", free_port()),
            &format!("controller.quorum.voters=1@127.0.0.1:{controller}"),
            "listener.security.protocol.map=BROKER:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            "inter.broker.listener.name=BROKER",
            "controller.listener.names=CONTROLLER",
            "sasl.enabled.mechanisms=OAUTHBEARER",
            "sasl.mechanism.inter.broker.protocol=OAUTHBEARER",
            "sasl.mechanism.controller.protocol=OAUTHBEARER",
            &format!("sasl.oauthbearer.jwks.endpoint.url=file://{}", keys.display()),
            "sasl.oauthbearer.expected.audience=odradek",
            ISSUER,
            &format!("sasl.oauthbearer.token.endpoint.url={url}"),
            "sasl.oauthbearer.client.credentials.client.id=node",
            "sasl.oauthbearer.client.credentials.client.secret=hush",
        ])
    };
    let first = node(1, "broker,controller", &format!(",CONTROLLER://127.0.0.1:{controller}"));
    let second = node(2, "broker", "");
    let run = |secret: &str, arguments: &[&str]| {
        let properties = home.path().join("client.properties");
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
             sasl.oauthbearer.token.endpoint.url={url}\n\
             sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule \
             required clientId=\"app\" clientSecret=\"{secret}\";\n"
        );
        fs::write(&properties, text).expect("a writable home");
        let mut command = Command::new(binary());
        command.args(arguments).args(["--bootstrap-server", second.address()]);
        command.arg("--command-config").arg(&properties);
        process::run(command, b"a record\n", LIMIT)
    };
    let create = ["topic", "create", "t", "--replication-factor", "2"];
    run("hush", &[&create[..], &["--config", "min.insync.replicas=2"]].concat()).expect_success();
    run("hush", &["produce", "t"]).expect_success();
    let before = given.load(Ordering::Relaxed);
    let wrong = run("hush2", &["topic", "list"]);
    assert!(
        wrong.err.contains("401 invalid_client") && !wrong.err.contains("hush"),
        "{}",
        wrong.err
    );
    eventually("a renewal", LIMIT, || (given.load(Ordering::Relaxed) > before).then_some(()));
    run("hush", &["produce", "t"]).expect_success();
    for log in [first.log(), second.log()] {
        assert!(!log.contains("hush") && !log.contains("cannot get an OAuth token"), "{log}");
    }
}

const LIMIT: Duration = Duration::from_secs(60);
