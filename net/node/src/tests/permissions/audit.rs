//! The audit log of whole clusters. A simulated node has no thread that writes it, so a task of the test takes its
//! lines from the queue.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use api_data::TABLE;
use engine::rt::sim::Crash;
use net_core::calls::connections::Principal;
use net_core::core::audit::{Actor, AuditLog, Line, Outcome, Resource};
use net_core::core::authorizer::{Operation, ResourceKind};
use registry_service::Caller;
use wire::api_key::ApiKey as Api;
use wire::error_code::ErrorCode;
use wire::msg::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse, action};
use wire::msg::sasl_authenticate::SaslAuthenticateRequest;
use wire::msg::sasl_handshake::SaslHandshakeRequest;

use super::cluster::{BOTH, BROKER, CONTROLLER, Cluster, allow, find_coordinator, log_in};
use super::kafka::{self, Route};
use super::requests::Value::{Null, Number, Text};
use super::requests::{Fields, Request, Response};
use crate::testing::Client;
use crate::tests::registry_shell::REGISTRY;
use crate::tests::transactions;

/// The APIs whose requests are all changes, listed independently of the API table.
const CHANGES: &str = "CreateTopics DeleteTopics CreatePartitions DeleteRecords AlterConfigs \
    IncrementalAlterConfigs CreateAcls DeleteAcls AlterUserScramCredentials AlterClientQuotas \
    CreateDelegationToken RenewDelegationToken ExpireDelegationToken AlterReplicaLogDirs ElectLeaders \
    AlterPartitionReassignments WriteTxnMarkers DeleteGroups OffsetDelete AlterShareGroupOffsets \
    DeleteShareGroupOffsets UpdateFeatures UnregisterBroker UnregisterController AddRaftVoter \
    RemoveRaftVoter AlterMirror";
const BEGUN: &str = r#""outcome":"begun""#;
/// The fields that make a change of other requests.
const VARIANTS: &[(Api, Fields)] = &[
    (Api::OffsetCommit, &[("generation_id_or_member_epoch", Number(-1)), ("member_id", Text(""))]),
    (Api::LeaveGroup, &[("member_id", Text(""))]),
    (Api::ShareInspect, &[("action", Number(1))]),
    (Api::ShareInspect, &[("action", Number(2))]),
    (Api::ManageTier, &[("action", Number(2))]),
];

/// Stands for the writers and the disks of some audit logs.
#[derive(Default)]
pub(in crate::tests) struct Disk {
    logs: Vec<AuditLog>,
    pub(in crate::tests) lines: RefCell<Vec<String>>,
    hangs: Cell<bool>,
}

impl Disk {
    pub(in crate::tests) fn start(rt: &engine::rt::Rt, logs: Vec<AuditLog>) -> Rc<Self> {
        let disk = Rc::new(Self { logs, ..Self::default() });
        let (own, timer) = (Rc::clone(&disk), rt.clone());
        let writing = async move {
            loop {
                timer.sleep(Duration::from_millis(20)).await;
                own.write();
            }
        };
        rt.spawn("audit logs", writing).detach();
        disk
    }

    fn write(&self) {
        for log in self.logs.iter().filter(|_| !self.hangs.get()) {
            let lines = log.oldest(usize::MAX, Duration::ZERO);
            log.note_written(lines.len(), 0);
            self.lines.borrow_mut().extend(lines.iter().map(|line| line.trim_end().to_owned()));
        }
    }
}

struct Audited {
    cluster: Cluster,
    nodes: usize,
    disk: Rc<Disk>,
}

impl Audited {
    /// The last node is the broker, which has the topic `t` and the coordinators.
    fn start(roles: &[&'static str], settings: &[&str]) -> Self {
        let mut cluster = Cluster::new(roles, &["eve"]);
        let own = [
            "odradek.audit.log=log",
            "offsets.topic.replication.factor=1",
            "transaction.state.log.replication.factor=1",
        ];
        cluster.settings.extend(own.iter().chain(settings).map(|it| (*it).to_owned()));
        cluster.start_all();
        let logs = (0..roles.len()).map(|node| cluster.handle(node).audit.clone()).collect();
        let disk = cluster.run(async move |rt| Disk::start(&rt, logs));
        let addr = cluster.broker(roles.len() - 1);
        cluster.run(async move |rt| {
            let mut admin = log_in(&rt, addr, "admin").await;
            assert_eq!(admin.create("t", 1, &[]).await, ErrorCode::NONE);
            for key_type in [0, 1] {
                find_coordinator(&rt, &mut admin, key_type).await;
            }
        });
        let it = Self { cluster, nodes: roles.len(), disk };
        it.all_lines();
        it
    }

    /// Takes the lines of all nodes, with their counts.
    fn with_begun_lines(&self) -> Vec<String> {
        self.disk.logs.iter().for_each(|log| log.end_counting(true));
        self.disk.write();
        self.disk.lines.take()
    }

    /// The same without the lines that announce a change. Each change that was made must have had one.
    fn all_lines(&self) -> Vec<String> {
        let (begun, ended): (Vec<_>, Vec<_>) =
            self.with_begun_lines().into_iter().partition(|it| it.contains(BEGUN));
        // A call of the registry may need no write, and an automatic creation may end after its request.
        let unpaired = ["SchemaRegistry", "AutoCreateTopics"];
        let request =
            |line: &str| line.split(r#""request":"#).nth(1)?.split(',').next().map(str::to_owned);
        for line in
            ended.iter().filter(|it| it.contains(r#""outcome":"ok""#) && !it.contains(r#""Login""#))
        {
            assert!(
                begun.iter().any(|it| request(it) == request(line))
                    || unpaired.iter().any(|it| line.contains(it)),
                "{line}"
            );
        }
        ended
    }

    /// The same without logins.
    fn lines(&self) -> Vec<String> {
        self.all_lines().into_iter().filter(|it| !it.contains(r#""request":"Login""#)).collect()
    }

    fn only_line(&self) -> String {
        let mut lines = self.lines();
        assert_eq!(lines.len(), 1, "{lines:#?}");
        lines.remove(0)
    }

    fn send(&self, user: &'static str, request: Request) -> Option<Response> {
        let addr = self.cluster.broker(self.nodes - 1);
        self.cluster.run(async move |rt| request.send(&log_in(&rt, addr, user).await).await)
    }

    fn call_registry(&self, user: &str, method: &str, target: String) -> u16 {
        let registry = self.cluster.handle(self.nodes - 1).registry.clone();
        let (principal, host) = (Principal::user(user), [10, 9, 8, 7].into());
        let caller = Caller { principal, groups: Default::default(), host };
        let body = if method == "POST" { r#"{"schema":"\"int\""}"# } else { "" };
        let (method, body) = (method.to_owned(), body.into());
        let request = registry_service::Request { method, target, body, ..Default::default() };
        self.cluster.run(async move |_| registry.call(request, caller).await.status)
    }
}

/// Whether a change's line names its user and its resources, and has the outcome of the response.
fn is_complete(line: &str, user: &str, api: Api, response: &Response) -> bool {
    let outcome = match response.errors.first() {
        _ if api == Api::ManageTier => r#""outcome":"failed""#.to_owned(),
        Some(code) => format!(r#""error":"{}""#, code.name()),
        None => r#"}],"outcome":"ok""#.to_owned(),
    };
    let parts =
        [format!(r#""user":"User:{user}""#), format!(r#""{}","resources":[{{"#, api.name())];
    parts.iter().all(|part| line.contains(part)) && line.contains(&outcome)
}

#[test]
fn an_undelete_or_a_purge_that_is_rejected_has_failed() {
    let it = Audited::start(&[BOTH], &[]);
    let addr = it.cluster.broker(0);
    for (nth, action) in [(1, action::UNDELETE), (2, action::PURGE)] {
        let (job_id, topic) = (wire::primitives::Uuid([nth; 16]), Some("t".to_owned()));
        let request = ManageTierRequest { action, job_id, topic, ..Default::default() };
        let response = it.cluster.run(async move |rt| {
            let mut admin = log_in(&rt, addr, "admin").await;
            let response = admin.call(Api::ManageTier, 0, &request, |cur| {
                ManageTierResponse::decode(cur, 0).expect("valid")
            });
            response.await.expect("a response")
        });
        assert!(response.error_message.is_some_and(|it| it.contains("no deleted topic t")));
        let line = it.only_line();
        assert!(line.contains(r#""outcome":"failed""#), "{line}");
    }
}

#[test]
fn each_change_of_the_api_table_writes_exactly_one_line_and_no_other_request_does() {
    for roles in [&[BOTH][..], &[CONTROLLER, BROKER]] {
        let (it, mut wrong) = (Audited::start(roles, &[]), Vec::new());
        let mut check = |user, request: Request, is_change: bool| {
            let response = it.send(user, request);
            let mut lines = it.lines();
            lines.retain(|line| !line.contains("AutoCreateTopics"));
            let is_right = match (&lines[..], &response) {
                ([line], Some(response)) => {
                    is_change && is_complete(line, user, request.key, response)
                }
                _ => !is_change && lines.is_empty(),
            };
            wrong.extend((!is_right).then(|| format!("{request:?}: {response:?} {lines:?}")));
        };
        for api in TABLE.iter().filter(|row| row.is_on(false)).map(|row| row.key) {
            let is_always = CHANGES.split_whitespace().any(|name| name == api.name());
            for version in [api.min_version(), api.max_version()] {
                for (fields, _) in kafka::cases(api, version, Route::Broker) {
                    let request = Request::new(api, version, fields);
                    check("admin", request, is_always || VARIANTS.contains(&(api, fields)));
                    if is_always {
                        check("eve", request, true);
                    }
                }
            }
        }
        for &(api, fields) in VARIANTS {
            check("admin", Request::new(api, api.max_version(), fields), true);
        }
        assert!(wrong.is_empty(), "{roles:?}: {wrong:#?}");
    }
}

#[test]
fn controllers_write_what_no_broker_has_written_and_nothing_for_the_nodes_requests() {
    let it = Audited::start(&[CONTROLLER, BROKER], &[]);
    let addr = it.cluster.controller(0);
    for api in TABLE.iter().filter(|row| row.is_on(true)).map(|row| row.key) {
        let (fields, _) = kafka::cases(api, api.max_version(), Route::Controller).remove(0);
        let request = Request::new(api, api.max_version(), fields);
        it.cluster.run(async move |rt| request.send(&log_in(&rt, addr, "admin").await).await);
        let is_change = CHANGES.split_whitespace().any(|name| name == api.name());
        assert_eq!(it.lines().len(), usize::from(is_change), "{request:?}");
    }
    // As from a broker of Kafka, or one whose audit log is off.
    let request = Request::new(Api::DeleteTopics, 5, &[]);
    let forwarded = it.cluster.run(async move |rt| {
        request.forward(&mut log_in(&rt, addr, "node").await, "admin", false).await
    });
    assert_eq!(forwarded.expect("a response").errors, []);
    let line = it.only_line();
    assert!(line.contains(r#""node":1,"user":"User:admin","groups":[],"address":"192.0.2.1""#));
}

#[test]
fn each_change_of_the_registrys_routes_writes_exactly_one_line() {
    let it = Audited::start(&[BOTH], &[REGISTRY]);
    assert_eq!(it.call_registry("admin", "POST", "/subjects/a%22/versions".to_owned()), 200);
    let registered =
        r#""name":"a\"","method":"POST","path":"/subjects/a%22/versions","status":200,"id":1"#;
    let lines = it.with_begun_lines();
    let count =
        |part| lines.iter().filter(|it| it.contains("/subjects/a") && it.contains(part)).count();
    assert_eq!((count(BEGUN), count(registered)), (1, 1));
    for (method, pattern, is_change) in registry_service::routes() {
        let filled = pattern.split('/').map(|part| if part.len() == 1 { "1" } else { part });
        let target = format!("/{}", filled.collect::<Vec<_>>().join("/"));
        let request = registry_service::Request {
            method: method.to_owned(),
            target: target.clone(),
            ..Default::default()
        };
        assert_eq!(is_change, request.may_write(), "{method} {pattern}");
        for user in ["admin", "eve"] {
            let status = it.call_registry(user, method, target.clone());
            let lines = it.lines();
            assert_eq!(lines.len(), usize::from(is_change || status == 403), "{target} {lines:?}");
            assert!(lines.iter().all(|line| line.contains("\"denied\"") == (status == 403)));
        }
    }
}

#[test]
fn a_forwarded_change_has_each_resources_outcome_and_no_value() {
    let mut it = Audited::start(&[CONTROLLER, BROKER], &[]);
    let mut acl = allow("eve", Operation::Create, ResourceKind::Topic);
    acl.name = "mine";
    it.cluster.create_acls(1, vec![acl]);
    let expected = r#"{"type":"acl","name":"mine","resource_type":"TOPIC","pattern":"LITERAL","principal":"User:eve","host":"*","operation":"CREATE","permission":"ALLOW","outcome":"ok"}"#;
    assert!(it.only_line().contains(expected));
    let addr = it.cluster.broker(1);
    let create = |cluster: &Cluster, validate_only| {
        cluster.run(async move |rt| {
            let configs = [CreatableTopicConfig { name: "retention.ms", value: Some("987654321") }];
            let topic = |name: &'static str| CreatableTopic {
                name,
                num_partitions: 1,
                replication_factor: 1,
                configs: (&configs).into(),
                ..CreatableTopic::default()
            };
            let topics = vec![topic("theirs"), topic("mine")].into();
            let request = CreateTopicsRequest { topics, validate_only, ..Default::default() };
            log_in(&rt, addr, "eve").await.call(Api::CreateTopics, 7, &request, |_| ()).await
        })
    };
    for (validate_only, outcome) in [(true, "validated"), (false, "ok")] {
        create(&it.cluster, validate_only).expect("a response");
        let (line, keys) = (it.only_line(), r#""keys":["retention.ms"],"outcome""#);
        let expected = format!(
            r#"{keys}:"denied","error":"TOPIC_AUTHORIZATION_FAILED"}},{{"type":"topic","name":"mine","partitions":1,"replication_factor":1,{keys}:"{outcome}"}}],"outcome":"partial""#
        );
        assert!(
            line.contains(&expected) && line.contains(r#""node":2,"user":"User:eve""#),
            "{line}"
        );
        assert!(!line.contains("987654321") && line.contains("\"client_id\""), "{line}");
    }
    it.cluster.crash(0, Crash::Kill);
    assert_eq!(create(&it.cluster, false), None, "the request times out");
    let lines = it.lines();
    assert_eq!(lines.iter().filter(|it| it.ends_with("}],\"outcome\":\"unknown\"}")).count(), 1);
}

#[test]
fn a_topic_that_is_created_automatically_has_one_line_with_its_client() {
    let it = Audited::start(&[CONTROLLER, BROKER], &["auto.create.topics.enable=true"]);
    let fields =
        &[("name", Text("new")), ("topic_id", Null), ("allow_auto_topic_creation", Number(1))];
    (0..2).for_each(|_| drop(it.send("admin", Request::new(Api::Metadata, 12, fields))));
    it.cluster.pass(Duration::from_secs(1));
    assert_eq!(it.disk.lines.borrow().iter().filter(|it| it.contains(BEGUN)).count(), 1);
    let line = it.only_line();
    let expected =
        r#""AutoCreateTopics","resources":[{"type":"topic","name":"new","outcome":"ok"}]"#;
    assert!(line.contains(expected) && line.contains("User:admin"), "{line}");
}

#[test]
fn logins_are_listed_and_repetitions_are_counted() {
    let it = Audited::start(&[BOTH], &["connections.max.reauth.ms=600000"]);
    let addr = it.cluster.broker(0);
    it.cluster.run(async move |rt| {
        let try_password = async |client: &mut Client, message: &str| {
            let handshake = SaslHandshakeRequest { mechanism: "PLAIN" };
            client.call(Api::SaslHandshake, 1, &handshake, |_| ()).await.expect("a response");
            let request = SaslAuthenticateRequest { auth_bytes: message.as_bytes() };
            client.call(Api::SaslAuthenticate, 1, &request, |_| ()).await.expect("a response");
        };
        let mut eve = log_in(&rt, addr, "eve").await;
        rt.sleep(Duration::from_secs(2)).await;
        try_password(&mut eve, "\0eve\0secret").await;
        let admin = log_in(&rt, addr, "admin").await;
        for _ in 0..15 {
            try_password(&mut Client::connect(&rt, addr).await, "\0eve\0guessed").await;
            Request::new(Api::DescribeAcls, 3, &[]).send(&eve).await;
            Request::new(Api::OffsetCommit, 8, VARIANTS[0].1).send(&admin).await;
        }
    });
    let lines = it.all_lines();
    let count = |parts: &[&str]| {
        lines.iter().filter(|it| parts.iter().all(|part| it.contains(part))).count()
    };
    for again in [r#""PLAIN","reauthentication":false"#, r#""PLAIN","reauthentication":true"#] {
        assert_eq!(count(&["User:eve", again, "\"ok\""]), 1, "{lines:#?}");
    }
    for request in ["\"Login\"", "\"DescribeAcls\""] {
        let parts = ["User:eve", request, "\"denied\"", "\"count\":14,"];
        assert_eq!((count(&parts[..3]), count(&parts)), (2, 1), "{lines:#?}");
    }
    assert_eq!((count(&["\"offset\":0"]), count(&["OffsetCommit", "\"count\":5,"])), (10, 1));
    assert_eq!((count(&["guessed"]), count(&["secret"])), (0, 0));
}

#[test]
fn a_change_waits_for_its_line_and_is_not_made_without_it() {
    let it = Audited::start(&[CONTROLLER, BROKER], &[]);
    let (addr, delete) = (it.cluster.broker(1), Request::new(Api::DeleteTopics, 5, &[]));
    let exists = || {
        let metadata = Request::new(Api::Metadata, 9, &[]);
        it.send("admin", metadata).expect("a response").errors.is_empty()
    };
    it.disk.hangs.set(true);
    assert!(it.send("admin", delete).is_none() && exists());
    assert!(it.cluster.handle(1).audit.is_full(), "further changes are rejected at once");
    it.disk.hangs.set(false);
    let lines = it.with_begun_lines();
    let count =
        |part| lines.iter().filter(|it| it.contains("DeleteTopics") && it.contains(part)).count();
    assert_eq!((count(BEGUN), count("AUDIT_LOG_FULL")), (1, 1), "{lines:#?}");

    assert_eq!(it.send("eve", delete).expect("a response").errors.len(), 1);
    assert!(!it.with_begun_lines().iter().any(|it| it.contains(BEGUN)), "eve may change nothing");

    it.disk.hangs.set(true);
    let disk = Rc::clone(&it.disk);
    let deleted = it.cluster.run(async move |rt| {
        let admin = log_in(&rt, addr, "admin").await;
        let recovers = async {
            rt.sleep(Duration::from_secs(5)).await;
            disk.hangs.set(false);
        };
        futures_util::future::join(delete.send(&admin), recovers).await.0
    });
    assert!(
        deleted.expect("a response").errors.is_empty() && !exists(),
        "a short stall only delays it"
    );
}

#[test]
fn a_commit_that_waits_for_its_line_is_not_overtaken() {
    const OUTSIDE: Fields = VARIANTS[0].1;
    const LAST: Fields = &[OUTSIDE[0], OUTSIDE[1], ("committed_offset", Number(7))];
    let it = Audited::start(&[BOTH], &[]);
    let addr = it.cluster.broker(0);
    let fetched = it.cluster.run(async move |rt| {
        let admin = log_in(&rt, addr, "admin").await;
        let commit = |fields| Request::new(Api::OffsetCommit, 8, fields);
        for _ in 0..9 {
            commit(OUTSIDE).send(&admin).await.expect("a response");
        }
        // The tenth commit is listed, and the eleventh is only counted.
        let frames = [OUTSIDE, LAST].map(|fields| commit(fields).bytes());
        let frames = frames.map(|it| [&(it.len() as i32).to_be_bytes()[..], &it[..]].concat());
        admin.send(&frames.concat()).await.expect("sent");
        for _ in 0..2 {
            admin.recv_frame().await.expect("a response");
        }
        Request::new(Api::OffsetFetch, 5, &[]).send(&admin).await.expect("a response").text
    });
    assert!(fetched.contains("committed_offset: 7"), "{fetched}");
}

#[test]
fn the_abort_of_an_open_transaction_by_a_new_producer_is_a_change() {
    let it = Audited::start(&[BOTH], &[]);
    let addr = it.cluster.broker(0);
    it.cluster.run(async move |rt| {
        let mut admin = log_in(&rt, addr, "admin").await;
        transactions::init(&mut admin, "idle").await;
        transactions::init(&mut admin, "idle").await;
        let producer = transactions::init(&mut admin, "open").await;
        let written = transactions::write(&mut admin, 12, "open", producer, 0, &[0]).await;
        assert_eq!(written, [ErrorCode::NONE]);
        transactions::init(&mut admin, "open").await;
    });
    let line = it.only_line();
    assert!(
        line.contains(r#""name":"open","action":"abort""#) && line.contains(r#""ok""#),
        "{line}"
    );
}

#[test]
fn a_full_queue_stops_changes_but_neither_logins_nor_records() {
    let it = Audited::start(&[BOTH], &[REGISTRY]);
    it.disk.hangs.set(true);
    let log = &it.cluster.handle(0).audit;
    let resources = vec![Resource::new("topic", &"t".repeat(500)); 100];
    let mut waiting = 0;
    while let Ok(line) = log.begin(Line::new(Actor::nobody(), "Filler", resources.clone())) {
        line.end(Outcome::Ok);
        waiting += 1;
    }
    let delete = Request::new(Api::DeleteTopics, 5, &[]);
    assert!(it.send("admin", delete).is_none());
    assert_eq!(it.call_registry("admin", "POST", "/subjects/a/versions".to_owned()), 503);
    let addr = it.cluster.broker(0);
    let produced = it.cluster.run(async move |rt| {
        crate::tests::produce(&mut log_in(&rt, addr, "admin").await, "t", 0, &["x"]).await
    });
    assert_eq!(produced, (ErrorCode::NONE, 0), "the topic is still there");
    assert_eq!(it.cluster.series(0, "odradek_audit_lines_waiting"), waiting);
    assert_eq!(it.cluster.series(0, "odradek_audit_changes_rejected_total"), 3);
    it.disk.hangs.set(false);
    assert_eq!(
        it.with_begun_lines().iter().filter(|line| line.contains("AUDIT_LOG_FULL")).count(),
        3
    );
    assert_eq!(it.send("admin", delete).expect("a response").errors, []);
    assert!(it.only_line().contains(r#""name":"t","outcome":"ok""#));
}
