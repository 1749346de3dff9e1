//! What holds for every row of the table of routes, also behind a proxy.

use std::time::Duration;

use rdkafka::consumer::Consumer;
use serde_json::{Value, json};

use super::{AS_ADMIN, COMMON, Console, LIMIT, LOGINS, odradek};
use crate::support::broker::{self, Broker, free_port};
use crate::support::client::consumer;
use crate::support::eventually;
use crate::support::needs::{Need, is_left_to_slow_run};

const HIDDEN_TOPIC: &str = "hr-salaries";
const HIDDEN_GROUP: &str = "hr-payroll";

/// One node, on which `alice` and `bob` may read the topic `shop` and describe the group `billing`.
/// That group and the hidden one have offsets in both topics.
pub(crate) fn node(more: &[&str]) -> (Broker, Console) {
    let (console, listener) = Console::reserve();
    let [out, inside, controller] = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let listeners = format!("listeners=OUT://{out},IN://{inside},C://{controller}");
    let voters = format!("controller.quorum.voters=1@{controller}");
    let users = LOGINS[1].replace(';', " user_bob=\"bob\";");
    let own = [
        "node.id=1",
        "listener.security.protocol.map=OUT:SASL_PLAINTEXT,IN:PLAINTEXT,C:PLAINTEXT",
        "inter.broker.listener.name=IN",
        "offsets.topic.replication.factor=1",
        "group.initial.rebalance.delay.ms=0",
        "odradek.registry.listener=127.0.0.1:0",
        &listener,
        &listeners,
        &voters,
        &users,
    ];
    let node = Broker::own(&[&COMMON[..], &LOGINS, &own, more].concat());
    // DESCRIBE on the cluster allows reading the ACLs, so they have only a prefix of the hidden names.
    run(&node, "acl allow carol consume topic:hr-* group:hr-*");
    run(&node, "acl allow * consume topic:shop");
    run(&node, "acl allow * describe group:billing");
    for topic in ["shop", HIDDEN_TOPIC] {
        run(&node, &format!("topic create {topic} --partitions 1"));
    }
    for group in ["billing", HIDDEN_GROUP] {
        let topics = format!("--topic shop --topic {HIDDEN_TOPIC}");
        run(&node, &format!("group reset {group} {topics} --to-earliest --execute"));
    }
    (node, console)
}

pub(crate) fn run(node: &Broker, line: &str) {
    odradek(node, AS_ADMIN, &line.split(' ').collect::<Vec<_>>());
}

pub(crate) fn as_user(console: &Console, user: &str) -> Console {
    console.with(&["--user", &format!("{user}:{user}")])
}

/// The URL of a route for these names. A change's URL shows its preview.
pub(super) fn url(route: &str, topic: &str, group: &str) -> String {
    let segments = route.split('/').map(|segment| match segment {
        "TOPIC" | "SUBJECT" => topic,
        "GROUP" => group,
        "ID" | "VERSION" => "1",
        "PARTITION" | "OFFSET" => "0",
        other => {
            assert!(!other.starts_with(char::is_uppercase), "give {other} of {route} a value");
            other
        }
    });
    segments.collect::<Vec<_>>().join("/") + "?preview=true&to=latest"
}

/// The routes that name the hidden topic or group, in HTML or in JSON.
fn revealing(viewer: &Console) -> Vec<&'static str> {
    let routes: Vec<_> = ::console::routes().into_iter().map(|(route, _)| route).collect();
    let urls: Vec<_> = routes.iter().map(|route| url(route, "shop", "billing")).collect();
    let forms: Vec<_> = urls.iter().map(|url| url.replace("preview=true", "")).collect();
    let (objects, pages, forms) =
        (viewer.get_all(&urls), viewer.texts(&urls), viewer.texts(&forms));
    let revealing = (0..routes.len()).filter(|&at| {
        let (status, json) = &objects[at];
        assert!(![401, 429, 500].contains(status), "{}: {json}", urls[at]);
        let all = format!("{json}{}{}", pages[at].1, forms[at].1);
        all.contains(HIDDEN_TOPIC) || all.contains(HIDDEN_GROUP)
    });
    revealing.map(|at| routes[at]).collect()
}

/// A viewer who guesses a hidden name gets the response for a name that does not exist.
fn check_guesses(viewer: &Console) {
    const ABSENT: &str = "hr-absent";
    let mut guesses = Vec::new();
    for (route, parameters) in ::console::routes() {
        guesses.push((url(route, "NAME", "billing"), HIDDEN_TOPIC));
        guesses.push((url(route, "shop", "NAME"), HIDDEN_GROUP));
        for (key, hidden) in
            [("topic", HIDDEN_TOPIC), ("from", HIDDEN_TOPIC), ("group", HIDDEN_GROUP)]
        {
            if parameters.contains(&key) {
                guesses.push((format!("{}&{key}=NAME", url(route, "shop", "billing")), hidden));
            }
        }
    }
    guesses.retain(|it| it.0.contains("NAME"));
    let both = |(url, hidden): &(String, &str)| [*hidden, ABSENT].map(|it| url.replace("NAME", it));
    let responses = viewer.get_all(&guesses.iter().flat_map(both).collect::<Vec<_>>());
    let outcome = |(status, json): &(u16, Value), name: &str| {
        let mentions = json.to_string().matches(name).count();
        (*status, mentions, json["error"].to_string().replace(name, "NAME"))
    };
    for ((url, hidden), pair) in guesses.iter().zip(responses.chunks(2)) {
        assert_eq!(outcome(&pair[0], hidden), outcome(&pair[1], ABSENT), "{url}");
    }
}

/// No ACL covers the misspelt names, so both users learn that these topics do not exist.
fn check_suggestions(console: &Console) {
    for (user, name, suggestion) in [
        ("alice", "shops", ". Did you mean shop?"),
        ("admin", "hrsalaries", ". Did you mean hr-salaries?"),
        ("alice", "hrsalaries", ""),
    ] {
        let expected = json!(format!("Topic {name} does not exist{suggestion}"));
        for page in ["", "/records", "/settings"] {
            let (status, body) = as_user(console, user).get(&format!("/topics/{name}{page}"));
            assert_eq!((status, &body["error"]), (404, &expected), "{user} at {page}");
        }
    }
}

/// Brokers do not hide the topics in the assignments of a classic group.
fn check_assignments(node: &Broker, console: &Console) {
    let settings = [
        ("group.id", "billing"),
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.username", "admin"),
        ("sasl.password", "admin"),
    ];
    let member = consumer(node.address(), &settings);
    member.subscribe(&["shop", HIDDEN_TOPIC]).expect("a subscription");
    let [admin, alice] = ["admin", "alice"].map(|it| as_user(console, it));
    let members = |viewer: &Console| viewer.get("/groups/billing").1["members"].to_string();
    eventually("the member has the hidden topic", LIMIT, || {
        let _ = member.poll(Duration::from_millis(100));
        members(&admin).contains(HIDDEN_TOPIC).then_some(())
    });
    assert!(members(&alice).contains("shop"));
    let found = revealing(&alice);
    assert!(found.is_empty(), "an assignment shows at {found:?}");
}

/// Each topic gets a subject of its name, and the hidden one refers to the other.
pub(super) fn register_schemas(node: &Broker) {
    let home = broker::home();
    let file = home.path().join("schema.avsc");
    for (subject, schema, options) in [
        ("shop", r#"{"type":"fixed","name":"F","size":1}"#, ""),
        (HIDDEN_TOPIC, r#"["null","F"]"#, " --reference F=shop:1"),
    ] {
        std::fs::write(&file, schema).expect("it is written");
        run(node, &format!("schema register {subject} {}{options}", file.display()));
    }
}

fn check_nothing_is_revealed(node: &Broker, console: &Console, users: &[&str]) {
    let admin = as_user(console, "admin");
    for topic in ["shop", HIDDEN_TOPIC] {
        let (status, body) = admin.post(&format!("/topics/{topic}/send"), &json!({"value": "x"}));
        assert_eq!(status, 200, "{body}");
    }
    register_schemas(node);
    eventually("the walk finds the names where they are allowed", LIMIT, || {
        let found = revealing(&admin);
        let expected = [
            "/map",
            "/topics",
            "/topics/TOPIC",
            "/groups",
            "/groups/GROUP",
            "/schemas",
            "/schemas/SUBJECT",
        ];
        expected.iter().all(|it| found.contains(it)).then_some(())
    });
    for user in users {
        let viewer = as_user(console, user);
        assert_eq!((viewer.get("/topics/shop").0, viewer.get("/groups/billing").0), (200, 200));
        let found = revealing(&viewer);
        assert!(found.is_empty(), "{user} sees hidden names at {found:?}");
    }
    check_assignments(node, console);
    eventually("the member has left", LIMIT, || {
        (admin.get("/groups/billing").1["state"] == "Empty").then_some(())
    });
    for user in users {
        check_guesses(&as_user(console, user));
    }
}

#[test]
fn no_route_reveals_hidden_names_if_acls_deny_by_default() {
    if Need::Curl.is_missing() {
        return;
    }
    let (node, console) = node(&[]);
    run(&node, "acl allow alice describe cluster");
    check_nothing_is_revealed(&node, &console, &["alice", "bob"]);
    assert_eq!(["alice", "bob"].map(|it| as_user(&console, it).get("/map").0), [200, 403]);
}

/// Its short form is `no_route_reveals_hidden_names_if_acls_deny_by_default`.
#[test]
fn no_route_reveals_hidden_names_if_acls_allow_by_default() {
    if is_left_to_slow_run() {
        return;
    }
    if Need::Curl.is_missing() {
        return;
    }
    let (node, console) = node(&["allow.everyone.if.no.acl.found=true"]);
    check_nothing_is_revealed(&node, &console, &["alice"]);
    check_suggestions(&console);
}

#[test]
fn a_change_is_offered_and_made_only_as_its_row_allows() {
    if Need::Curl.is_missing() {
        return;
    }
    let (node, console) = node(&[]);
    let [admin, alice] = ["admin", "alice"].map(|it| as_user(&console, it));
    for (page, change) in [
        ("/topics/shop", "/topics/shop/delete"),
        ("/topics/shop", "/topics/shop/send"),
        ("/groups/billing", "/groups/billing/reset"),
        ("/nodes", "/moves/balance"),
    ] {
        // A right whose lookup has timed out counts as given until the next lookup.
        eventually(&format!("only admin is offered {change}"), LIMIT, || {
            let pages = [&admin, &alice].map(|it| it.text(page));
            let offered = pages.map(|(status, html)| (status < 500).then(|| html.contains(change)));
            (offered == [Some(true), Some(false)]).then_some(())
        });
    }
    assert!(alice.text("/topics/shop/delete").1.contains("needs DELETE on topic shop"));

    let delete = |body| admin.post("/topics/shop/delete", &body);
    assert_eq!(delete(json!({"confirm": true, "partition": 0})).0, 400);
    assert_eq!(delete(json!({"confirm": true, "dry_run": true})).1["done"], false);
    let large = json!({"value": "x".repeat(20_000)});
    assert_eq!(admin.post("/topics/shop/send", &large).1["offset"], 0);
    eventually("the change is logged", LIMIT, || {
        let parts = ["/topics/shop/send", "admin", "127.0.0.1"];
        node.log().lines().any(|line| parts.iter().all(|it| line.contains(it))).then_some(())
    });
}

#[test]
fn a_read_only_console_works_behind_a_proxy() {
    if Need::Curl.is_missing() {
        return;
    }
    let (node, console) = node(&[
        "odradek.console.path.prefix=/kafka/",
        "odradek.console.trusted.proxies=127.0.0.0/8",
        "odradek.console.read.only=true",
    ]);
    let console = console.with(&[
        "--header",
        "Host: localhost:8443",
        "--header",
        "X-Forwarded-For: 192.0.2.7",
    ]);
    let form = "user=admin&password=admin&next=/topics";
    let login = console.with(&["--include", "--header", "Origin: https://localhost:8443"]);
    let (_, head) = login.with(&["--data", form]).text("/kafka/login");
    for part in ["location: /kafka/topics", "set-cookie: odradek_8443=", "Path=/kafka;", "Secure"] {
        assert!(head.contains(part), "{part}: {head}");
    }
    eventually("the login is logged", LIMIT, || node.log().contains("192.0.2.7").then_some(()));

    let cookie = head.split("set-cookie: ").nth(1).and_then(|it| it.split(';').next());
    let admin = console.with(&["--header", &format!("Cookie: {}", cookie.expect("it is set"))]);
    let routes = ::console::routes();
    let urls = routes.iter().map(|(route, _)| format!("/kafka{}", url(route, "shop", "billing")));
    for ((route, _), (_, page)) in routes.iter().zip(admin.texts(&urls.collect::<Vec<_>>())) {
        assert!(page.contains("/kafka/logout") && !page.contains("no page at this"), "{route}");
        for name in ["href", "src", "action"] {
            let count = |path: &str| page.matches(&format!("{name}=\"{path}")).count();
            assert_eq!(count("/"), count("/kafka/"), "{route}: {page}");
        }
    }
    assert_eq!(console.text("/kafka/console.css").0, 200);
    let (status, body) = admin.post("/kafka/topics/shop/delete", &json!({"confirm": true}));
    assert!(status == 403 && body["error"].to_string().contains("read.only"), "{body}");
    let (status, page) = admin.text("/topics/shop");
    assert!(status == 200 && !page.contains("/topics/shop/delete"), "{page}");
}
