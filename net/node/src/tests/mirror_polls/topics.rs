//! Topics, their configs, and ACLs.

use replication::mirror::MirrorFailure;
use wire::mirror_facts::problem;
use wire::msg::create_acls::{AclCreation, CreateAclsRequest};
use wire::msg::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use wire::msg::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use wire::msg::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};

use super::*;
use crate::testing::Lines;
use crate::tests::acls::AUTHORIZER;
use crate::tests::configs::{alter, describe};
use crate::tests::permissions::audit::Disk;

impl Sites {
    pub(super) fn create(
        &self,
        node: NodeId,
        name: &'static str,
        configs: &'static [(&str, &str)],
    ) {
        assert_eq!(
            self.on(node, async move |mut it| it.create(name, 1, configs).await),
            ErrorCode::NONE
        );
    }

    pub(super) fn delete(&self, node: NodeId, name: &'static str) {
        let topics = vec![DeleteTopicState { name: Some(name), ..Default::default() }].into();
        let request = DeleteTopicsRequest { topics, timeout_ms: 5_000, ..Default::default() };
        self.on(node, async move |mut it| it.call(ApiKey::DeleteTopics, 6, &request, |_| ()).await);
    }

    fn config(&self, topic: &'static str, key: &str) -> String {
        let configs = self.on(COPY[0], async move |mut it| describe(&mut it, 2, topic).await);
        configs
            .unwrap_or_default()
            .into_iter()
            .find(|it| it.0 == key)
            .map(|it| it.1)
            .unwrap_or_default()
    }

    /// The mirror's topics with their numbers of partitions.
    fn topics(&self) -> String {
        let topics = self.facts(&COPY[..1]).into_iter().flat_map(|it| it.topics);
        topics.map(|it| format!("{}:{}", it.name, it.partition_count)).collect::<Vec<_>>().join(" ")
    }

    /// Adds an ACL of the anonymous user on a topic, or on the cluster.
    fn add_acl(&self, resource_name: &'static str, operation: i8, permission_type: i8) {
        let acl = AclCreation {
            resource_type: if resource_name == "kafka-cluster" { 4 } else { 2 },
            resource_name,
            resource_pattern_type: 3,
            principal: "User:ANONYMOUS",
            host: "*",
            operation,
            permission_type,
        };
        let request = CreateAclsRequest { creations: vec![acl].into() };
        self.on(SOURCE, async move |mut it| it.call(ApiKey::CreateAcls, 3, &request, |_| ()).await);
    }

    /// The resources that have ACLs in the copy.
    fn acls(&self) -> Vec<String> {
        let request = DescribeAclsRequest {
            resource_type_filter: 1,
            resource_name_filter: None,
            pattern_type_filter: 1,
            principal_filter: None,
            host_filter: None,
            operation: 1,
            permission_type: 1,
        };
        let names = self.on(COPY[0], async move |mut it| {
            it.call(ApiKey::DescribeAcls, 3, &request, |cur| {
                let response = DescribeAclsResponse::decode(cur, 3).expect("valid");
                response.resources.iter().map(|it| it.resource_name.to_owned()).collect()
            })
            .await
        });
        names.expect("a response")
    }
}

#[test]
fn topics_and_configs_follow_the_source_and_a_lost_topic_fails() {
    let sites = Sites::start(1, &[], &["log.retention.hours=9000", "message.max.bytes=3000000"]);
    sites.create(SOURCE, "private", &[]);
    sites.create(SOURCE, "taken", &[]);
    sites.create(COPY[0], "taken", &[]);
    let lines = Lines::of("topic taken is not copied");
    tracing::subscriber::with_default(lines.clone(), || {
        sites.create_mirror(COPY[0], SOURCE, &[("topics.exclude", "priv.*")]);
        sites.until("t:2".to_owned(), || sites.topics());
        sites.create(SOURCE, "late", &[("cleanup.policy", "compact"), ("segment.ms", "77")]);
        sites.until("late:1 t:2".to_owned(), || sites.topics());
    });
    assert_eq!(
        (lines.take().len(), sites.problems()),
        (1, vec![("taken".to_owned(), problem::TOPIC_REJECTED)])
    );
    let keys = ["retention.ms", "max.message.bytes", "cleanup.policy", "segment.ms"];
    assert_eq!(
        keys.map(|key| sites.config("late", key)),
        ["32400000000", "3000000", "compact", "77"]
    );
    sites.on(SOURCE, async |mut it| {
        assert!(alter(&mut it, (2, "late"), ("segment.ms", 1, None), false).await.0.is_ok());
        let topics = vec![CreatePartitionsTopic { name: "t", count: 3, assignments: None }].into();
        let request = CreatePartitionsRequest { topics, timeout_ms: 5_000, validate_only: false };
        it.call(ApiKey::CreatePartitions, 3, &request, |_| ()).await;
    });
    sites.until(("late:1 t:3".to_owned(), "604800000".to_owned()), || {
        (sites.topics(), sites.config("late", "segment.ms"))
    });
    sites.delete(SOURCE, "late");
    sites.until(Some(TopicState::Failed(MirrorFailure::SourceDeleted)), || {
        sites.state(COPY[0], "late")
    });
    sites.alter(COPY[0], AlterMirrorRequest { action: action::PAUSE, ..Default::default() });
    sites.delete(SOURCE, "t");
    sites.create(SOURCE, "t", &[]);
    sites.alter(COPY[0], AlterMirrorRequest { action: action::RESUME, ..Default::default() });
    sites.until(Some(TopicState::Failed(MirrorFailure::SourceRecreated)), || {
        sites.state(COPY[0], "t")
    });
    sites.until(true, || (0..1_000).contains(&sites.poll().topics_age_ms));
}

#[test]
fn a_diverged_topic_is_still_checked_for_a_new_one_in_the_source() {
    let sites = Sites::start(9, &[], &[]);
    sites.create_mirror(COPY[0], SOURCE, &[]);
    let until = |state| sites.until(Some(state), || sites.state(COPY[0], "t"));
    until(TopicState::Mirroring);
    sites.fail_over();
    sites.write(COPY, 1);
    sites.alter(COPY[0], AlterMirrorRequest { action: action::START, ..Default::default() });
    until(TopicState::Failed(MirrorFailure::Diverged));
    sites.delete(SOURCE, "t");
    sites.create(SOURCE, "t", &[]);
    until(TopicState::Failed(MirrorFailure::SourceRecreated));
}

#[test]
fn a_denied_topic_neither_fails_nor_holds_up_others_and_acls_are_copied() {
    const OPEN: &str = "allow.everyone.if.no.acl.found=true";
    let (all, read, deny, allow) = (2, 3, 2, 3);
    let sites = Sites::start(2, &[AUTHORIZER, OPEN], &[]);
    ["hidden", "unreadable"].into_iter().for_each(|it| sites.create(SOURCE, it, &[]));
    sites.add_acl("kafka-cluster", all, allow);
    sites.add_acl("t", all, allow);
    sites.add_acl("unreadable", all, allow);
    sites.add_acl("unreadable", read, deny);
    sites.create_mirror(COPY[0], SOURCE, &[("acls.include", "t|kafka-cluster")]);
    sites.until(("hidden:1 t:2".to_owned(), vec!["t".to_owned()]), || {
        (sites.topics(), sites.acls())
    });
    sites.add_acl("hidden", all, deny);
    sites.write(&[SOURCE], 2);
    sites.commit(SOURCE, "g", 2);
    sites.until(2, || sites.offset(COPY, "g"));
    sites.world.run_for(3 * SECOND);
    assert_eq!(sites.state(COPY[0], "hidden"), Some(TopicState::Mirroring));
    assert_eq!(
        sites.problems(),
        ["hidden", "unreadable"].map(|it| (it.to_owned(), problem::DENIED))
    );
}

#[test]
fn a_copied_acl_is_in_the_audit_log() {
    let settings = [AUTHORIZER, "allow.everyone.if.no.acl.found=true", "odradek.audit.log=log"];
    let sites = Sites::start(3, &settings, &["odradek.audit.log=off"]);
    let (rt, logs) =
        (sites.world.client_rt(), sites.handles.iter().map(|it| it.audit.clone()).collect());
    let disk = sites.run(async move { Disk::start(&rt, logs) });
    sites.add_acl("t", 2, 3);
    sites.create_mirror(COPY[0], SOURCE, &[("acls.include", "t")]);
    sites.until(vec!["t".to_owned()], || sites.acls());
    sites.world.run_for(2 * SECOND);
    let lines = disk.lines.take();
    let copies: Vec<_> = lines.iter().filter(|it| it.contains("CopyAcls")).collect();
    assert_eq!(copies.len(), 2, "{lines:#?}");
    for (line, outcome) in copies.into_iter().zip(["begun", "ok"]) {
        assert!(
            line.contains(&format!(r#""action":"create","mirror":"m","outcome":"{outcome}""#)),
            "{line}"
        );
    }
}

#[test]
fn a_new_topic_waits_while_the_sources_acls_cannot_be_read() {
    let (all, describe, deny, allow) = (2, 8, 2, 3);
    let sites = Sites::start(9, &[AUTHORIZER, "allow.everyone.if.no.acl.found=true"], &[]);
    sites.create_mirror(COPY[0], SOURCE, &[("acls.include", ".*")]);
    sites.until("t:2".to_owned(), || sites.topics());
    sites.add_acl("kafka-cluster", all, allow);
    sites.add_acl("kafka-cluster", describe, deny);
    sites.create(SOURCE, "new", &[]);
    let problems = [("", problem::DENIED), ("new", problem::TOPIC_REJECTED)];
    sites.until(problems.map(|it| (it.0.to_owned(), it.1)).to_vec(), || sites.problems());
    assert_eq!(sites.topics(), "t:2");
}

#[test]
fn a_partition_that_was_added_in_a_drill_is_named_until_the_source_has_it() {
    let sites = Sites::start(12, &[], &[]);
    let grow = |node| {
        let topics = vec![CreatePartitionsTopic { name: "t", count: 3, assignments: None }].into();
        let request = CreatePartitionsRequest { topics, timeout_ms: 5_000, validate_only: false };
        sites.on(node, async move |mut it| {
            it.call(ApiKey::CreatePartitions, 3, &request, |_| ()).await
        });
    };
    let problems = || -> Vec<_> {
        let topics = sites.facts(COPY).into_iter().flat_map(|it| it.topics);
        let all = topics.flat_map(|it| it.partitions).filter_map(|it| it.problem);
        all.map(|it| (it.cause, it.message.contains("the source lacks partition 2"))).collect()
    };
    sites.create_mirror(COPY[0], SOURCE, &[]);
    sites.until("t:2".to_owned(), || sites.topics());
    sites.fail_over();
    grow(COPY[0]);
    sites.until("t:3".to_owned(), || sites.topics());
    sites.alter(COPY[0], AlterMirrorRequest { action: action::START, ..Default::default() });
    sites.until(vec![(problem::OTHER, true)], problems);
    grow(SOURCE);
    sites.until(Some(TopicState::Mirroring), || sites.state(COPY[0], "t"));
}
