//! Authentication by tokens: delegation tokens from `kafka-delegation-tokens`, and OAUTHBEARER
//! tokens from an external issuer.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::{KeyPair, PKCS_ED25519, PublicKeyData, SigningKey};
use security::oauth::BearerMessage;

use crate::encryption::{secured, store};
use crate::logins::{as_admin, guarded};
use crate::support::broker::{self, Broker, binary};
use crate::support::eventually;
use crate::support::java::Java;
use crate::support::process::{self, Finished};
use crate::support::raw::{self, Bytes, Met};

const TOKENS: &str = "org.apache.kafka.tools.DelegationTokenCommand";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

#[test]
fn a_delegation_token_stands_for_its_owner() {
    let Some(java) = Java::get() else { return };
    let broker = guarded(&["delegation.token.secret.key=shared by all nodes"]);
    let address = broker.address().to_owned();
    let send_request = |arguments: &[&str]| {
        let arguments = [&["--bootstrap-server", &address], arguments].concat();
        as_admin(java, &broker, TOKENS, "--command-config", &arguments)
    };
    let made = send_request(&[
        "--create",
        "--max-life-time-period",
        "-1",
        "--renewer-principal",
        "User:bob",
    ]);
    let row = |output: &str| {
        let rows = output.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let found = rows.into_iter().find(|row| row.get(2) == Some(&"User:admin"));
        found.map(|row| (row[0].to_owned(), row[1].to_owned()))
    };
    let (id, hmac) = row(&made).expect(&made);
    let describe = ["--describe", "--owner-principal", "User:admin"];
    assert_eq!(row(&send_request(&describe)), Some((id.clone(), hmac.clone())));

    let home = broker::home();
    let file = home.path().join("token.properties");
    let with = |extension: &str| {
        let login = format!("{SCRAM} required username=\"{id}\" password=\"{hmac}\" {extension};");
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={login}\n"
        );
        fs::write(&file, text).expect("a writable home");
        file.display().to_string()
    };
    let list = |file: &str| {
        let mut command = Command::new(binary());
        command.args(["topic", "list", "--bootstrap-server", &address, "--command-config", file]);
        process::run(command, b"", Duration::from_secs(60))
    };
    list(&with("")).expect_failure();
    let bearer = with("tokenauth=\"true\"");
    list(&bearer).expect_success();
    let scope = ["--bootstrap-server", &address, "--command-config", &bearer];
    let create = ["--create", "--max-life-time-period", "-1"];
    let more = java.finish(TOKENS, &[&scope[..], &create].concat(), b"");
    let more = format!("{}{}", more.out, more.err);
    assert!(row(&more).is_none() && more.contains("not allowed"), "no token makes others: {more}");

    let renewed = send_request(&["--renew", "--renew-time-period", "-1", "--hmac", &hmac]);
    assert!(renewed.contains("Completed renew"), "{renewed}");
    send_request(&["--expire", "--expiry-time-period", "-1", "--hmac", &hmac]);
    list(&bearer).expect_failure();
    assert_eq!(row(&send_request(&describe)), None);
}

/// The setting that accepts the tokens of an [`Issuer`].
pub(crate) const ISSUER: &str = "sasl.oauthbearer.expected.issuer=tests";

/// An OAuth issuer that signs test tokens.
pub(crate) struct Issuer(KeyPair);

impl Issuer {
    pub(crate) fn new() -> Self {
        Self(KeyPair::generate_for(&PKCS_ED25519).expect("a key"))
    }

    /// The issuer's public key as a JWKS.
    pub(crate) fn keys(&self) -> String {
        let x = URL_SAFE_NO_PAD.encode(self.0.der_bytes());
        format!(r#"{{"keys":[{{"kty":"OKP","crv":"Ed25519","kid":"1","x":"{x}"}}]}}"#)
    }

    /// A token for `user` that expires in `seconds`.
    pub(crate) fn token(&self, user: &str, seconds: i64) -> String {
        let signed = unsigned(r#"{"alg":"EdDSA","kid":"1"}"#, user, seconds);
        self.sign(&signed)
    }

    /// A token for `user` whose claim `groups` has these names.
    pub(crate) fn token_of_member(&self, user: &str, groups: &[String]) -> String {
        let claims = format!(
            r#"{{"iss":"tests","sub":"{user}","aud":"odradek","iat":1,"exp":4000000000,"groups":{groups:?}}}"#
        );
        let parts = [r#"{"alg":"EdDSA","kid":"1"}"#, claims.as_str()];
        self.sign(&parts.map(|it| URL_SAFE_NO_PAD.encode(it)).join("."))
    }

    pub(crate) fn sign(&self, signed: &str) -> String {
        let signature = self.0.sign(signed.as_bytes()).expect("signed");
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

fn create_topic_as(broker: &Broker, properties: &Path, topic: &str) {
    let mut command = Command::new(binary());
    command.args(["topic", "create", topic, "--bootstrap-server", broker.address()]);
    command.arg("--command-config").arg(properties);
    process::run(command, b"", Duration::from_secs(60)).expect_success();
}

fn unsigned(header: &str, user: &str, seconds: i64) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs();
    let now = i64::try_from(now).expect("before the sun dies");
    let claims = format!(
        r#"{{"iss":"tests","sub":"{user}","aud":"odradek","iat":{},"exp":{}}}"#,
        now - 100,
        now + seconds
    );
    format!("{}.{}", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims))
}

/// Checks that a Java client authenticates over TLS with a token from a file, using the settings in
/// Kafka's documentation.
fn java_logs_in(settings: &[&str], token: &Path) {
    let Some(java) = Java::get() else { return };
    let identity = format!("ssl.keystore.location={}", store("server.pem"));
    let broker = secured("SASL_SSL", &[settings, &[identity.as_str()]].concat());
    let (server, trusted) =
        (format!("localhost:{}", broker.socket_address().port()), store("trust.jks"));
    let url = format!("file://{}", token.display());
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearer";
    let properties = token.with_extension("properties");
    let text = format!(
        "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n\
         ssl.truststore.location={trusted}\nssl.truststore.password=secret1\n\
         sasl.jaas.config={module}LoginModule required;\n\
         sasl.login.callback.handler.class={module}LoginCallbackHandler\n\
         sasl.oauthbearer.token.endpoint.url={url}\n"
    );
    fs::write(&properties, text).expect("a writable home");
    // Kafka's clients read tokens only from where the JVM allows it.
    let allowed = ["urls", "files"].map(|kind| {
        let value = if kind == "urls" { url.clone() } else { token.display().to_string() };
        format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.{kind}={value}")
    });
    let mut command = java.command("org.apache.kafka.tools.TopicCommand", "off");
    command.env("JAVA_TOOL_OPTIONS", allowed.join(" "));
    command.args(["--list", "--bootstrap-server", &server, "--command-config"]);
    command.arg(&properties);
    process::run(command, b"", Duration::from_secs(60)).expect_success();
}

#[test]
fn who_has_a_signed_token_gets_in() {
    let issuer = Issuer::new();
    let home = broker::home();
    let keys = home.path().join("keys.json");
    fs::write(&keys, issuer.keys()).expect("a writable home");
    let settings = [
        "sasl.enabled.mechanisms=OAUTHBEARER",
        &format!("sasl.oauthbearer.jwks.endpoint.url=file://{}", keys.display()),
        "sasl.oauthbearer.expected.audience=odradek",
        ISSUER,
        "sasl.oauthbearer.clock.skew.seconds=0",
    ];
    let plain = ["listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT"];
    let broker = Broker::own(&[&plain[..], &settings].concat());
    let file = home.path().join("token");
    let properties = home.path().join("client.properties");
    let text = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
         sasl.oauthbearer.token.endpoint.url=file://{}\n",
        file.display()
    );
    fs::write(&properties, text).expect("a writable home");
    let list = |token: &str| -> Finished {
        fs::write(&file, token).expect("a writable home");
        let mut command = Command::new(binary());
        command.args(["topic", "list", "--bootstrap-server", broker.address()]);
        command.arg("--command-config").arg(&properties);
        process::run(command, b"", Duration::from_secs(60))
    };
    list(&issuer.token("alice", 60)).expect_success();
    java_logs_in(&settings, &file);
    // The consumer waits for records for longer than its token is valid.
    create_topic_as(&broker, &properties, "empty");
    fs::write(&file, issuer.token("alice", 4)).expect("a writable home");
    let mut command = Command::new(binary());
    command.args(["consume", "empty", "-n", "1", "--bootstrap-server", broker.address()]);
    command.arg("--command-config").arg(&properties);
    process::run(command, b"", Duration::from_secs(60)).expect_failure();
    // The command tried to re-authenticate. A client that does not is cut off when its token
    // expires.
    let mut idle = raw::connect(broker.socket_address());
    let mut request = |frame: Vec<u8>| {
        idle.write_all(&frame).expect("an open socket");
        raw::read_frame(&mut idle, raw::LIMIT)
    };
    let bearer = BearerMessage::message(&issuer.token("alice", 3));
    let len = i32::try_from(bearer.len()).expect("short");
    request(Bytes::new().string("OAUTHBEARER").request(17, 1, false));
    request(Bytes::new().i32(len).raw(&bearer).request(36, 1, false));
    let mut is_served =
        || matches!(request(Bytes::new().i32(0).request(3, 1, false)), Met::Responded(_));
    assert!(is_served());
    eventually("the token ends", raw::LIMIT, || (!is_served()).then_some(()));
    let ended = "did not log in again before its login ended";
    eventually(ended, Duration::from_secs(60), || broker.log().contains(ended).then_some(()));
    let none = unsigned(r#"{"alg":"none"}"#, "admin", 60) + ".";
    for (token, why) in [
        (none, "is not signed (alg: none)"),
        (Issuer::new().token("admin", 60), "signature of the token is wrong"),
        (issuer.token("alice", -10), "has expired"),
    ] {
        list(&token).expect_failure();
        // The broker logs this when it closes the connection.
        eventually(why, Duration::from_secs(60), || broker.log().contains(why).then_some(()));
    }
}
