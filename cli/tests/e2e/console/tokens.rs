//! Single sign-on and bearer tokens with a real broker, and rights that only a group has. The provider is a
//! mock on loopback. The console's unit tests let it make mistakes.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::routes::{as_user, node, register_schemas, url};
use super::{Console, LIMIT};
use crate::support::broker::{self, Broker, binary};
use crate::support::needs::Need;
use crate::support::{eventually, process};
use crate::tokens::Issuer;

struct Provider {
    url: String,
    issuer: Issuer,
    /// The claims of the user. Without any, the provider rejects all requests for tokens.
    user: Mutex<Value>,
}

impl Provider {
    fn start() -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("bound"));
        let provider = Arc::new(Self { url, issuer: Issuer::new(), user: Mutex::default() });
        let serving = Arc::clone(&provider);
        std::thread::spawn(move || {
            listener.incoming().for_each(|it| drop(it.and_then(|it| serving.serve(it))));
        });
        provider
    }

    /// The user has 1 000 groups, or one less.
    fn set_member(&self, is_member: bool) {
        let others = (1..1_000).map(|it| format!("<b>{it:033}"));
        let groups: Vec<_> = others.chain(is_member.then(|| "ops".to_owned())).collect();
        self.set(json!({"sub": USER, "groups": groups}));
    }

    fn set(&self, user: Value) {
        *self.user.lock().expect("no panic") = user;
    }

    fn token(&self, audience: &str, nonce: Option<&str>) -> String {
        let mut claims = self.user.lock().expect("no panic").clone();
        let more = json!({"iss": self.url, "aud": audience, "iat": 1, "exp": 4_000_000_000_u32, "nonce": nonce});
        for (name, value) in more.as_object().expect("an object") {
            claims[name] = claims.get(name).unwrap_or(value).clone();
        }
        let parts = [json!({"alg": "EdDSA", "kid": "1"}), claims];
        self.issuer.sign(&parts.map(|it| URL_SAFE_NO_PAD.encode(it.to_string())).join("."))
    }

    fn serve(&self, mut stream: TcpStream) -> io::Result<()> {
        let (mut head, mut byte) = (String::new(), [0]);
        while !head.ends_with("\r\n\r\n") {
            stream.read_exact(&mut byte)?;
            head.push(byte[0].into());
        }
        let length = head.lines().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        stream.read_exact(&mut body)?;
        let target =
            format!("{}&{}", head.split(' ').nth(1).unwrap_or(""), String::from_utf8_lossy(&body));
        let get = |name: &str| {
            target.split(['?', '&']).find_map(|it| it.strip_prefix(name)?.strip_prefix('='))
        };
        let at = |path: &str| format!("{}/{path}", self.url);
        let is_gone = self.user.lock().expect("no panic").is_null();
        let json = match target.split(['?', '&']).next().unwrap_or_default() {
            "/auth" => {
                let [back, state, nonce] = ["redirect_uri", "state", "nonce"].map(|it| get(it).expect(it));
                let back = back.replace("%3A", ":").replace("%2F", "/");
                let head = format!("HTTP/1.1 303 X\r\nlocation: {back}?code=hush{nonce}&state={state}\r\n\r\n");
                return stream.write_all(head.as_bytes());
            }
            "/keys" => self.issuer.keys(),
            "/token" if is_gone => json!({"error": "invalid_grant"}).to_string(),
            // The console refreshes every second, but no token ends at the broker while the machine is busy.
            "/token" => json!({
                "access_token": self.token("odradek", None), "refresh_token": "hush", "expires_in": 2,
                "id_token": self.token("console", get("code").and_then(|it| it.strip_prefix("hush"))),
            })
            .to_string(),
            _ => json!({
                "issuer": self.url, "authorization_endpoint": at("auth"), "jwks_uri": at("keys"),
                "token_endpoint": at("token"), "end_session_endpoint": at("logout"),
            })
            .to_string(),
        };
        stream.write_all(format!("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{json}").as_bytes())
    }
}

/// A browser that keeps its cookies in the file `jar`.
fn browser(console: &Console, jar: &Path) -> Console {
    let jar = jar.display().to_string();
    console.with(&["--cookie", &jar, "--cookie-jar", &jar])
}

fn log_in(browser: &Console) -> (u16, String) {
    browser.with(&["--location"]).text("/login/oidc?next=/account")
}

fn with_token(console: &Console, token: &str) -> Console {
    console.with(&["--header", &format!("Authorization: Bearer {token}")])
}

fn await_groups(browser: &Console, count: usize) {
    eventually(&format!("the session has {count} groups"), LIMIT, || {
        (browser.get("/account").1["token_groups"]["total"] == count).then_some(())
    });
}

/// Checks that each route gives the viewers the status that it gives `model`, and names the topic only if
/// it does so for `model`. Returns the number of routes that are served.
fn walk(model: &Console, viewers: &[&Console]) -> usize {
    let outcomes = |viewer: &Console, routes: &[&str]| -> Vec<(u16, bool)> {
        let urls: Vec<_> = routes.iter().map(|route| url(route, TOPIC, GROUP)).collect();
        let outcome = |(route, (status, json)): (&&str, (u16, Value))| {
            // Only administrators see denials and events, which change during the walk.
            (status, json.to_string().contains(TOPIC) && !["/security", "/events"].contains(route))
        };
        routes.iter().zip(viewer.get_all(&urls)).map(outcome).collect()
    };
    let mut served = BTreeSet::new();
    for viewer in viewers {
        let mut open: Vec<_> = ::console::routes().into_iter().map(|(route, _)| route).collect();
        let deadline = Instant::now() + LIMIT;
        // A route has to match only once, so a busy node need not serve all of them in one round.
        while !open.is_empty() {
            assert!(Instant::now() < deadline, "these routes are not the same for all: {open:?}");
            let mut pairs = outcomes(model, &open).into_iter().zip(outcomes(viewer, &open));
            open.retain(|route| {
                let (expected, actual) = pairs.next().expect("a response for each route");
                let is_same = expected == actual && expected.0 < 500 && expected.0 != 401;
                served.extend((is_same && expected.0 == 200).then_some(*route));
                !is_same
            });
        }
    }
    served.len()
}

/// A change's route, its body, and the requests that it writes to the audit log. These are `None` if one
/// node without a queue has nothing to change, so that a member only previews it.
type Change = (&'static str, Value, Option<&'static [&'static str]>);

/// All changes, in an order in which they succeed.
fn changes() -> Vec<Change> {
    let acl = json!({"user": "Group:<i>, x", "permission": "allow", "operation": "read",
        "resource_type": "topic", "resource_name": "t"});
    let (configs, record) =
        (json!({"configs": {"message.max.bytes": 999_999}}), json!({"to": TOPIC}));
    let stuck = json!({"topic": TOPIC, "partition": 0, "offset": 0});
    let all: Vec<Change> = vec![
        ("/create-topic", json!({"name": "hr-new", "partitions": 1}), Some(&["CreateTopics"])),
        ("/topics/TOPIC/send", json!({"value": "x"}), Some(&[])),
        ("/topics/TOPIC/records/PARTITION/OFFSET/resend", record, Some(&[])),
        ("/topics/TOPIC/alter", json!({"partitions": 2}), Some(&["CreatePartitions"])),
        ("/nodes/ID/alter", configs, Some(&["IncrementalAlterConfigs"])),
        ("/nodes/ID/drain", json!({}), None),
        ("/nodes/ID/uncordon", json!({}), None),
        ("/moves/balance", json!({}), None),
        ("/moves/cancel", json!({}), None),
        ("/security/acls/add", acl.clone(), Some(&["CreateAcls"])),
        ("/security/acls/remove", acl, Some(&["DeleteAcls"])),
        ("/groups/GROUP/release", stuck, None),
        ("/groups/GROUP/replay", json!({"from": TOPIC}), None),
        ("/groups/GROUP/reset", json!({"to": "latest", "topic": TOPIC}), Some(&["OffsetCommit"])),
        ("/groups/GROUP/delete-offsets", json!({"topic": TOPIC}), Some(&["OffsetDelete"])),
        ("/groups/GROUP/delete", json!({}), Some(&["DeleteGroups"])),
        ("/topics/TOPIC/empty", json!({}), Some(&["DeleteRecords"])),
        ("/topics/TOPIC/delete", json!({}), Some(&["DeleteTopics"])),
    ];
    for route in ::console::change_routes() {
        assert!(all.iter().any(|it| it.0 == route), "add {route} to the changes");
    }
    all
}

/// `step` is `preview` or `confirm`.
fn make(viewer: &Console, (route, body, _): &Change, step: &str) -> (u16, Value) {
    let (url, mut body) = (url(route, TOPIC, GROUP), body.clone());
    body[step] = true.into();
    let path = url.split('?').next().expect("a path");
    // A busy node may miss the console's few seconds for a survey, which decides nothing.
    eventually(&format!("{route} is decided"), LIMIT, || {
        Some(viewer.post(path, &body)).filter(|it| it.0 != 503)
    })
}

/// Each change has one line with the user's groups, and so has each kind of login at the console.
fn check_audit_log(text: &str) {
    let lines: Vec<Value> = text.lines().map(|it| serde_json::from_str(it).expect(it)).collect();
    let own = || lines.iter().filter(|it| it["user"] == format!("User:{USER}"));
    let is_member = |it: &Value| {
        let listed = it["groups"].as_array().expect("a list").len();
        it["groups_omitted"] == 1_000 - listed
    };
    let made = own().filter(|it| it["request"] != "Login" && it["outcome"] == "ok");
    let made: Vec<_> = made.map(|it| (it["request"].as_str(), is_member(it))).collect();
    let expected = changes().into_iter().flat_map(|it| it.2.unwrap_or_default());
    assert_eq!(made, expected.map(|it| (Some(*it), true)).collect::<Vec<_>>());
    for (mechanism, outcome, words) in [
        ("password", "ok", "User:admin"),
        ("password", "denied", "User:nobody"),
        ("Bearer", "ok", "groups_omitted"),
        ("Bearer", "denied", "expected.audience"),
        ("OpenID Connect", "ok", "groups_omitted"),
        ("OpenID Connect", "denied", "This login is over"),
    ] {
        let found = lines.iter().any(|it| {
            let at = &it["resources"][0];
            let is_kind = at["type"] == "console" && at["mechanism"] == mechanism;
            is_kind && it["outcome"] == outcome && it.to_string().contains(words)
        });
        assert!(found, "no login by {mechanism} is {outcome} with {words}");
    }
}

/// This comes before the member's login, because a console remembers a denial for a minute.
fn allow_group(admin: &Console) {
    // Drains and balances need to see every topic.
    for (kind, name) in [("topic", "*"), ("group", "hr-"), ("cluster", "")] {
        let pattern = if kind == "group" { "prefixed" } else { "literal" };
        let acl = json!({"user": "Group:ops", "permission": "allow", "operation": "all",
            "resource_type": kind, "resource_name": name, "pattern": pattern, "confirm": true});
        let (_, added) = admin.post("/security/acls/add", &acl);
        assert_eq!(added["done"], true, "{added}");
    }
    assert_eq!(admin.get("/security/acls?acls.filter=Group:ops").1["acls"]["total"], 3);
    assert_eq!(admin.post(&format!("/topics/{TOPIC}/send"), &json!({"value": "x"})).0, 200);
}

fn check_rights_of_group(provider: &Provider, console: &Console, anna: &Console) {
    let [admin, bob] = ["admin", "bob"].map(|it| as_user(console, it));
    let script = || with_token(console, &provider.token("odradek", None));
    let served_to_member = walk(&admin, &[anna, &script()]);

    provider.set_member(false);
    await_groups(anna, 999);
    // The caches of the walk would still have the topic.
    assert!(!anna.text("/topics").1.contains(TOPIC) && !anna.text("/groups").1.contains(GROUP));
    let served_to_others = walk(&bob, &[anna, &script()]);
    assert!(served_to_member >= served_to_others + 15, "{served_to_member}, {served_to_others}");
    for change in changes() {
        let (status, response) = make(anna, &change, "confirm");
        assert!([403, 404].contains(&status), "{}: {status} {response}", change.0);
    }

    provider.set_member(true);
    await_groups(anna, 1_000);
    for change in changes() {
        let (status, response) =
            make(anna, &change, if change.2.is_some() { "confirm" } else { "preview" });
        let is_done = change.2.is_none() || response["done"] == true;
        assert!(is_done && ![401, 403, 500].contains(&status), "{}: {status} {response}", change.0);
    }
}

/// `odradek console` below a path prefix, with the ID token.
fn check_standalone(provider: &Provider, node: &Broker, home: &Path) {
    let (mut console, _) = Console::reserve();
    let mut command = Command::new(binary());
    command.args(["console", "--bootstrap-server", node.address()]);
    command.args(["--listen", console.url.trim_start_matches("http://")]);
    console.url += "/kafka";
    command.args(["--public-url", &console.url, "--oidc-issuer", &provider.url]);
    command.args(["--oidc-client-id", "console", "--oidc-token", "id"]).stdout(Stdio::null());
    let _running = process::Running::start(command);
    let address = console.url.split('/').nth(2).expect("an address");
    eventually("the console listens", LIMIT, || TcpStream::connect(address).ok());
    let anna = browser(&console, &home.join("standalone"));
    let (status, page) = log_in(&anna);
    assert!(status == 200 && page.contains("/kafka/logout"), "{page}");
    assert_eq!(anna.get("/security/acls").0, 200);
    let (_, logout) = anna.post("/logout", &json!({}));
    assert_eq!(logout["provider_logout_url"], format!("{}/logout?client_id=console", provider.url));
    assert_eq!(anna.get("/account").0, 401);
}

#[test]
fn every_route_follows_the_groups_in_a_users_token() {
    if Need::Curl.is_missing() {
        return;
    }
    let (provider, home, (console, listener)) =
        (Provider::start(), broker::home(), Console::reserve());
    let keys = home.path().join("keys.json");
    fs::write(&keys, provider.issuer.keys()).expect("a writable home");
    let audit = home.path().join("audit.log");
    let (mut node, _) = node(&[
        &listener,
        &format!("odradek.audit.log={}", audit.display()),
        "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
        &format!("sasl.oauthbearer.jwks.endpoint.url=file://{}", keys.display()),
        &format!("sasl.oauthbearer.expected.issuer={}", provider.url),
        "sasl.oauthbearer.expected.audience=odradek,console",
        "odradek.oauth.groups.claim=groups",
        &format!("odradek.console.public.url={}", console.url),
        &format!("odradek.console.oidc.issuer.url={}", provider.url),
        "odradek.console.oidc.client.id=console",
        "odradek.console.oidc.client.secret=hush",
    ]);
    register_schemas(&node);
    allow_group(&as_user(&console, "admin"));
    provider.set_member(true);
    let anna = browser(&console, &home.path().join("cookies"));
    let (status, page) = log_in(&anna);
    assert!(
        status == 200 && page.contains("&lt;u&gt;anna") && page.contains("and 997 more"),
        "{page}"
    );
    assert!(["<u>", "<b>0", "eyJ", "hush"].iter().all(|it| !page.contains(it)), "{page}");
    assert!(!anna.text("/nodes/1/settings?inherited.limit=1000").1.contains("hush"));
    check_rights_of_group(&provider, &console, &anna);
    check_standalone(&provider, &node, home.path());

    let (status, body) = with_token(&console, &provider.token("other", None)).get("/topics");
    assert!(status == 401 && body["error"].to_string().contains("expected.audience"), "{body}");
    provider.set(Value::Null);
    eventually("the session ends", LIMIT, || (anna.get("/account").0 == 401).then_some(()));
    // The console takes this token, and the broker does not.
    provider.set(json!({"sub": " "}));
    let (status, page) = log_in(&anna);
    assert!(
        status == 401 && page.contains("rejects your access token. It has no claim sub"),
        "{page}"
    );
    assert_eq!(anna.text("/login/oidc/callback?state=wrong&code=hush").0, 401);
    assert_eq!(as_user(&console, "nobody").get("/topics").0, 401);
    assert!(node.stop().success());
    let audited = fs::read_to_string(audit).expect("an audit log");
    check_audit_log(&audited);
    let log = node.log() + &audited;
    assert!(
        log.contains("by single sign-on") && !log.contains("eyJ") && !log.contains("hush"),
        "{log}"
    );
}

const USER: &str = "<u>anna";
/// The node has these, and no ACL allows them to anna or bob.
const TOPIC: &str = "hr-salaries";
const GROUP: &str = "hr-payroll";
