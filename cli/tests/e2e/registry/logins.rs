//! Who gets in at the registry's port, what ACLs allow there, and where it stays closed.

use std::assert_matches;
use std::fs;
use std::net::TcpListener;
use std::process::Command;

use serde_json::json;

use super::support::Curl;
use crate::encryption::{secured, store};
use crate::logins::guarded;
use crate::support::broker::{self, Broker, binary};
use crate::support::client::LIMIT;
use crate::support::needs::Need;
use crate::support::{eventually, process};
use crate::tokens::{ISSUER, Issuer};

const ON: &str = "odradek.registry.listener=127.0.0.1:0";
const ACLS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

fn as_admin(node: &Broker, line: &str, input: &str) {
    let mut command = Command::new(binary());
    command.args(line.split(' ')).args(["--bootstrap-server", node.address()]);
    command.args(["--user", "admin", "--sasl-mechanism", "PLAIN"]).env("ODRADEK_PASSWORD", "boss");
    process::run(command, input.as_bytes(), LIMIT).expect_success();
}

/// Waits for a change of the metadata to reach the port.
fn gets(client: &Curl, path: &str, status: u16) {
    eventually(&format!("{status} for {path}"), LIMIT, || {
        (client.call(path).0 == status).then_some(())
    });
}

#[test]
fn passwords_are_the_clusters_and_guesses_are_limited() {
    if Need::Curl.is_missing() {
        return;
    }
    let node = guarded(&[ON]);
    let nobody = Curl::of(&node);
    let user = |login: &str| nobody.with(&["--user", login]);
    let (status, body) = nobody.register("t-value");
    assert_eq!((status, &body["error_code"]), (401, &json!(401)));
    // With this option, curl sends its password only after a challenge.
    assert_eq!(user("alice:hers").with(&["--anyauth"]).call("/subjects"), (200, json!([])));

    as_admin(&node, "user set bob", "first:1\n");
    gets(&user("bob:first:1"), "/subjects", 200);
    assert_eq!(user("unknown:first:1").call("/subjects").0, 401);
    as_admin(&node, "user set bob", "second\n");
    gets(&user("bob:second"), "/subjects", 200);
    // Each request renews the memory of a good password, so only the change can end it.
    gets(&user("bob:first:1"), "/subjects", 401);
    as_admin(&node, "user remove bob", "");
    gets(&user("bob:second"), "/subjects", 401);

    assert!((0..11).all(|_| user("alice:outdated").call("/").0 == 401));
    // The unit tests have the exact limit. Here, early guesses may expire during a stall.
    assert!((0..20).any(|it| user(&format!("alice:a-guess-{it}")).call("/").0 == 429));
    assert_eq!((user("alice:hers").call("/").0, user("admin:boss").call("/").0), (429, 200));
    let log = node.log();
    assert!(log.contains("a login at the schema registry failed") && !log.contains("a-guess"));
}

#[test]
fn a_subject_has_the_acls_of_its_topic() {
    if Need::Curl.is_missing() {
        return;
    }
    let node = guarded(&[ON, ACLS, "super.users=User:admin"]);
    let [admin, alice] =
        ["admin:boss", "alice:hers"].map(|it| Curl::of(&node).with(&["--user", it]));
    let [hers, secret] = ["hers-value", "secret-value"]
        .map(|it| format!("/schemas/ids/{}", admin.register(it).1["id"]));
    assert_eq!(alice.call("/subjects"), (200, json!([])));

    as_admin(&node, "acl allow alice write topic:hers --host 127.0.0.2", "");
    as_admin(&node, "acl allow alice describe topic:hers", "");
    gets(&alice, &hers, 200);
    assert_eq!(alice.call("/subjects"), (200, json!(["hers-value"])));
    assert_eq!(alice.call("/subjects/secret-value/versions/1").0, 403);
    assert_matches!((admin.call(&secret).0, alice.call(&secret).0), (200, 403 | 404));
    let (status, body) = alice.register("hers-key");
    assert!(status == 403 && body["message"].to_string().contains("WRITE"), "{body}");
    let writer = alice.with(&["--interface", "127.0.0.2"]);
    assert_eq!((writer.register("hers-key").0, writer.register("secret-key").0), (200, 403));

    let level = r#"{"compatibility":"NONE"}"#;
    for (method, path, body) in [
        ("PUT", "/config", level),
        ("PUT", "/config/hers-key", level),
        ("DELETE", "/subjects/hers-key", ""),
    ] {
        let statuses = [&writer, &admin].map(|it| it.send(method, path, body).0);
        assert_eq!(statuses, [403, 200], "{method} {path}");
    }
}

#[test]
fn a_token_and_its_groups_count_while_it_is_valid() {
    if Need::Curl.is_missing() {
        return;
    }
    let (issuer, home) = (Issuer::new(), broker::home());
    let keys = home.path().join("keys.json");
    fs::write(&keys, issuer.keys()).expect("a writable home");
    let node = Broker::own(&[
        ON,
        ACLS,
        "super.users=User:alice",
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=OAUTHBEARER",
        &format!("sasl.oauthbearer.jwks.endpoint.url=file://{}", keys.display()),
        "sasl.oauthbearer.expected.audience=odradek",
        ISSUER,
        "sasl.oauthbearer.clock.skew.seconds=0",
        "odradek.oauth.groups.claim=groups",
    ]);
    let bearer = |token: String| Curl::of(&node).with(&["--oauth2-bearer", &token]);
    let tokens = [
        issuer.token("alice", 600),
        issuer.token("bob", 600),
        issuer.token("alice", -10),
        Issuer::new().token("alice", 600),
    ];
    assert_eq!(tokens.map(|it| bearer(it).register("t-value").0), [200, 403, 401, 401]);
    // On a stalled machine, a token may expire before its first use.
    let brief = eventually("a brief token is accepted", LIMIT, || {
        let brief = bearer(issuer.token("alice", 3));
        (brief.call("/subjects").0 == 200).then_some(brief)
    });
    gets(&brief, "/subjects", 401);

    let [token, properties] = ["token", "properties"].map(|it| home.path().join(it));
    fs::write(&token, issuer.token("alice", 600)).expect("a writable home");
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
                 sasl.oauthbearer.token.endpoint.url=file://";
    fs::write(&properties, format!("{login}{}\n", token.display())).expect("a writable home");
    let as_alice = |line: &str| {
        let mut command = Command::new(binary());
        command.args(line.split(' ')).args(["--bootstrap-server", node.address()]);
        command.arg("--command-config").arg(&properties);
        process::run(command, b"", LIMIT).expect_success()
    };
    as_alice("acl allow Group:ops produce topic:t");
    let mut groups: Vec<_> = (0..999).map(|it| format!("{it:036}")).collect();
    let outsider = bearer(issuer.token_of_member("bob", &groups));
    groups.push("ops".to_owned());
    let member = bearer(issuer.token_of_member("bob", &groups));
    gets(&member, "/subjects/t-value/versions", 200);
    assert_eq!([member.register("t-key").0, outsider.register("t-key").0], [200, 403]);
    let explained = as_alice("acl explain bob --group ops");
    assert_eq!(explained.matches("Group:ops").count(), 2, "{explained}");
    assert_eq!(as_alice("acl explain bob --json").trim(), "[]");
    assert!(!as_alice("status").contains("ACLs for groups"));
    assert!(as_alice("acl remove Group:ops produce topic:t").contains("2 entries"));
    gets(&member, "/subjects/t-value/versions", 403);
    // The registry remembers this login, but the name now belongs to a user with a password.
    let mut command = Command::new(binary());
    command.args(["user", "set", "bob", "--bootstrap-server", node.address()]);
    command.arg("--command-config").arg(&properties);
    process::run(command, b"a password of his own\n", LIMIT).expect_success();
    gets(&member, "/subjects/t-value/versions", 401);
}

/// A node whose listener requires certificates, and a client that trusts it. Only Alice has rights.
fn with_certificates(protocol: &str, more: &[&str]) -> (Broker, Curl) {
    let settings = [
        ON,
        ACLS,
        "super.users=User:alice",
        "odradek.registry.tls=true",
        &format!("ssl.keystore.location={}", store("server.pem")),
        &format!("listener.name.plaintext.ssl.truststore.location={}", store("ca.pem")),
        "listener.name.plaintext.ssl.client.auth=required",
        "listener.name.plaintext.ssl.principal.mapping.rules=RULE:.*CN=(\\w+).*/$1/",
    ];
    let node = secured(protocol, &[&settings[..], more].concat());
    let client = Curl::of(&node).with(&["--cacert", &store("ca.pem")]);
    (node, client)
}

#[test]
fn a_certificate_names_its_user_by_the_listeners_rules() {
    if Need::Curl.is_missing() {
        return;
    }
    let more = ["listener.name.plaintext.ssl.enabled.protocols=TLSv1.3", "odradek.audit.log=log"];
    let (mut node, nobody) = with_certificates("SSL", &more);
    let alice = nobody.with(&["--cert", &store("alice.pem")]);
    assert_eq!(alice.register("t-value").0, 200);
    nobody.run("/").expect_failure();
    alice.with(&["--tls-max", "1.2"]).run("/").expect_failure();
    assert!(node.stop().success());
    let log = node.log();
    for parts in [
        ["User:alice", r#""mechanism":"certificate","outcome":"ok""#],
        ["User:alice", r#""name":"t-value","method":"POST""#],
        [r#""mechanism":"certificate","reason""#, r#""outcome":"denied""#],
    ] {
        assert!(
            log.lines().any(|line| parts.iter().all(|it| line.contains(it))),
            "{parts:?}: {log}"
        );
    }
}

#[test]
fn a_listener_with_both_needs_a_certificate_and_a_password() {
    if Need::Curl.is_missing() {
        return;
    }
    let users = "listener.name.plaintext.plain.sasl.jaas.config=\
        org.apache.kafka.common.security.plain.PlainLoginModule required \
        user_alice=\"hers\" user_bob=\"his\";";
    let (_node, nobody) = with_certificates("SASL_SSL", &["sasl.enabled.mechanisms=PLAIN", users]);
    nobody.with(&["--user", "alice:hers"]).run("/").expect_failure();
    let certified = nobody.with(&["--cert", &store("alice.pem")]);
    assert_eq!(certified.register("t-value").0, 401);
    let status = |login: &str| certified.with(&["--user", login]).register("t-value").0;
    assert_eq!([status("bob:his"), status("alice:hers")], [403, 200]);
}

#[test]
fn without_logins_it_serves_programs_but_no_web_page() {
    if Need::Curl.is_missing() {
        return;
    }
    let node = Broker::own(&[ON, "max.connections.per.ip.overrides=127.0.0.2:0"]);
    let client = Curl::of(&node);
    assert_eq!(client.with(&["--header", "Origin: null"]).register("t-value").0, 403);
    let named = client.with(&["--header", "Host: schemas.example"]);
    assert_eq!(named.call("/subjects"), (200, json!([])));
    assert_eq!(named.with(&["--user-agent", "Mozilla/5.0"]).call("/subjects").0, 421);
    client.with(&["--interface", "127.0.0.2"]).run("/").expect_failure();

    let huge = client.with(&["--header", "Content-Length: 99000000"]).register("t-value");
    assert_eq!((huge.0, &huge.1["error_code"]), (422, &json!(42209)));
    let chunked = client.with(&["--header", "Transfer-Encoding: chunked"]);
    assert_eq!(chunked.register("t-value").0, 200);
    let twice = client.with(&["--write-out", "%{num_connects}", &client.url]);
    assert_eq!(twice.run("/").expect_success(), "{}1{}0");
}

#[test]
fn a_node_does_not_start_with_a_port_that_is_unsafe_or_taken() {
    let home = broker::home();
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("bound").to_string();
    for (address, code, why) in
        [("0.0.0.0:0", 2, "needs TLS and a login"), (address.as_str(), 4, "cannot listen")]
    {
        let mut serve = broker::serve(&broker::data_of(&home), "127.0.0.1:0");
        serve.args(["--set", &format!("odradek.registry.listener={address}")]);
        let ended = process::run(serve, b"", LIMIT);
        assert!(ended.status.code() == Some(code) && ended.err.contains(why), "{}", ended.err);
    }
    assert!(!broker::data_of(&home).join("meta.properties").exists());
}
