//! The verdict on made-up clusters.

mod admin_password;
mod advice;
mod audit_log;
mod budgets;
mod expiry;
mod mirrors;
mod service;
mod signing_keys;

use std::assert_matches;

use engine::error::LogError;
use wire::msg::describe_facts::{
    CertificateFacts, CommitFacts, DifferenceFacts, DirFacts, FollowerFacts, GroupFacts,
    IgnoredSettings, MemberFacts, PartitionFacts, QuorumFacts, QuorumMember, RegisteredNode,
    ReplicaFacts, TierFacts, TopicFacts, cause, hold, replica_cause, section,
};
use wire::primitives::Uuid;

use super::*;
use crate::survey::{Facts, MissingFacts};

const NOW_MS: i64 = 1_000_000_000_000;

fn directory(id: i32) -> Uuid {
    Uuid([u8::try_from(id).expect("a small id"); 16])
}

/// Nodes 1 to `count`, each a broker and a voter. Node 1 is the active controller.
fn cluster(count: i32) -> Survey {
    let voter =
        |id| QuorumMember { id, directory: directory(id), silent_ms: 100, ..Default::default() };
    let voters = (1..=count).map(voter).collect();
    let quorum = QuorumFacts { leader: 1, leader_silent_ms: 0, voters, ..Default::default() };
    let mut survey = Survey { quorum, has_controller: true, ..Survey::default() };
    for id in 1..=count {
        let (address, is_broker, is_controller) = (format!("host{id}:9092"), true, true);
        let node = RegisteredNode { id, address, is_broker, is_controller, ..Default::default() };
        survey.cluster.nodes.push(node);
        let quorum = QuorumFacts { directory: directory(id), ..survey.quorum.clone() };
        let facts = Facts { node_id: id, sections: section::STATE, quorum, ..Facts::default() };
        survey.nodes.insert(id, Ok(facts));
    }
    survey
}

/// Adds a topic with one partition for each list of replicas, all in sync and led by the first.
fn add_topic(survey: &mut Survey, name: &str, min_isr: i32, replicas: &[&[i32]]) {
    let partitions = (0..).zip(replicas).map(|(index, ids)| PartitionFacts {
        index,
        leader: ids[0],
        replicas: ids.to_vec(),
        isr: ids.to_vec(),
        ..PartitionFacts::default()
    });
    let (name, partitions) = (name.to_owned(), partitions.collect());
    survey.cluster.topics.push(TopicFacts { name, min_isr, partitions, ..TopicFacts::default() });
    survey.cluster.topics.sort_by(|a, b| a.name.cmp(&b.name));
}

/// Three nodes with the topic `orders` on all of them.
pub(crate) fn healthy() -> Survey {
    let mut survey = cluster(3);
    add_topic(&mut survey, "orders", 2, &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]]);
    survey
}

fn facts_of(survey: &mut Survey, id: i32) -> &mut Facts {
    survey.nodes.get_mut(&id).and_then(|it| it.as_mut().ok()).expect("it has responded")
}

/// What the controller does when it loses a broker.
fn fence(survey: &mut Survey, id: i32, missing: MissingFacts) {
    survey.nodes.insert(id, Err(missing));
    survey.cluster.nodes.iter_mut().filter(|it| it.id == id).for_each(|it| it.is_fenced = true);
    survey.quorum.voters.iter_mut().filter(|it| it.id == id).for_each(|it| it.silent_ms = 17_000);
    for partition in survey.cluster.topics.iter_mut().flat_map(|it| &mut it.partitions) {
        partition.isr.retain(|it| *it != id);
        partition.leader = partition.isr.first().copied().unwrap_or(-1);
    }
}

/// Node 1's replica of `orders-0`, which it leads.
fn led(survey: &mut Survey, replica: ReplicaFacts) {
    facts_of(survey, 1).replicas = vec![ReplicaFacts { topic: "orders".into(), ..replica }];
}

fn judge(survey: &Survey) -> Status {
    Status::of(survey, &Ages::new(), NOW_MS)
}

fn kinds(status: &Status) -> Vec<&str> {
    status.problems.iter().map(|it| it.kind).collect()
}

fn may_stop(status: &Status) -> Vec<i32> {
    status.nodes.iter().filter(|it| it.breaks.is_empty()).map(|it| it.id).collect()
}

#[test]
fn problems_name_their_topics_and_the_node_that_causes_them() {
    let mut survey = healthy();
    fence(&mut survey, 3, MissingFacts::Down);
    let status = judge(&survey);
    let named: Vec<_> = status.problems.iter().map(|it| (it.kind, it.absent_node)).collect();
    assert_eq!(named, [("node-down", Some(3)), ("under-replicated", Some(3))]);
    assert_eq!(status.problems[1].topics, ["orders"]);
}

#[test]
fn the_verdict_claims_nothing_about_hidden_topics() {
    let mut survey = healthy();
    survey.cluster.hidden_topics = 1;
    let status = judge(&survey);
    assert!(status.is_well() && status.reason().ends_with("not all topics could be checked"));
}

#[test]
fn nodes_that_ignore_the_same_settings_share_a_warning() {
    let mut survey = healthy();
    for (id, expected) in [(1, "node 1 ignores port: old"), (2, "nodes 1, 2 ignore port: old")] {
        let ignored = IgnoredSettings { keys: vec!["port".into()], reason: "old".into() };
        facts_of(&mut survey, id).node.ignored_settings.push(ignored);
        assert_eq!(judge(&survey).problems[0].text, expected);
    }
}

#[test]
fn nodes_that_ignore_the_acls_for_groups_are_named_while_such_acls_exist() {
    let mut survey = healthy();
    facts_of(&mut survey, 1).node.knows_groups = true;
    assert!(judge(&survey).problems.is_empty());
    facts_of(&mut survey, 1).node.has_group_acls = true;
    let status = judge(&survey);
    assert_eq!(kinds(&status), ["group-acls-ignored"]);
    assert!(status.problems[0].text.starts_with("nodes 2, 3 ignore the ACLs for groups"));
    for id in [2, 3] {
        facts_of(&mut survey, id).node.knows_groups = true;
    }
    assert!(judge(&survey).problems.is_empty());
}

#[test]
fn a_controller_listener_with_other_users_is_a_warning() {
    let mut survey = healthy();
    facts_of(&mut survey, 2).node.listener_rejecting_users = Some("RAFT".into());
    facts_of(&mut survey, 3).node.listener_admitting_users = Some("RAFT".into());
    let status = judge(&survey);
    assert!(status.is_well());
    assert_eq!(kinds(&status), ["controller-users"; 2]);
    for (problem, part) in status.problems.iter().zip(["node 2 rejects", "node 3 admits"]) {
        assert!(problem.text.contains(part), "{problem:?}");
        assert!(problem.fix.contains("raft.KafkaServer"), "{problem:?}");
    }
}

#[test]
fn a_broker_that_differs_is_named_with_its_settings() {
    let mut survey = cluster(4);
    add_topic(&mut survey, "orders", 2, &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]]);
    let difference = |key: &str, value: &str, other_value: &str| DifferenceFacts {
        key: key.into(),
        value: value.into(),
        other_broker: 1,
        other_value: other_value.into(),
    };
    survey.cluster.nodes[3].differences.push(difference("log.retention.ms", "5", "-1"));
    let status = judge(&survey);
    assert_eq!((status.verdict(), kinds(&status)), ("well", vec!["settings-differ"]));
    assert!(status.problems[0].fix.ends_with("--broker-default --set log.retention.ms=-1"));

    survey.cluster.nodes[3].differences.push(difference("listeners", "", "CLIENTS:SSL"));
    survey.cluster.nodes[3].is_barred = true;
    let status = judge(&survey);
    assert_eq!((status.verdict(), status.nodes[3].fair_share), ("at risk", (0, 0)));
    assert_eq!(
        status.reason(),
        "broker 4 gets no replicas, because it has log.retention.ms=5, where broker 1 has -1; and it \
         lacks the listener CLIENTS:SSL, which broker 1 has"
    );
    let fix = "restart broker 4 with log.retention.ms=-1 and a listener CLIENTS:SSL";
    assert_eq!(status.problems[0].fix, fix);
}

/// The status of a cluster whose broker 2 differs from broker 1.
fn differing(key: &str, value: &str, other_value: &str) -> Status {
    let mut survey = healthy();
    let (key, value, other_value) = (key.into(), value.into(), other_value.into());
    let difference = DifferenceFacts { key, value, other_broker: 1, other_value };
    survey.cluster.nodes[1].differences.push(difference);
    judge(&survey)
}

#[test]
fn a_lost_listener_is_a_risk_and_one_that_is_being_added_is_not() {
    let status = differing("advertised.listeners", "", "CLIENTS:SSL");
    assert_eq!((status.verdict(), kinds(&status)), ("at risk", vec!["listener-lost"]));
    assert!(status.problems[0].fix.ends_with("restart broker 2 with a listener CLIENTS:SSL"));
    assert!(differing("listeners", "", "CLIENTS:SSL").is_well());
}

#[test]
fn the_remedy_for_different_defaults_deletes_nothing_without_a_warning() {
    let fix = differing("log.retention.ms", "-1", "5").problems.remove(0).fix;
    assert!(fix.contains("restart the other brokers with log.retention.ms=-1;"), "{fix}");
    assert!(fix.contains("--set log.retention.ms=-1 "), "{fix}");
    let fix = differing("log.cleanup.policy", "compact", "delete").problems.remove(0).fix;
    assert!(fix.ends_with("policy=delete deletes records that are kept now)"), "{fix}");
}

#[test]
fn a_rack_that_the_quorum_cannot_lose_is_a_risk_if_the_voters_could_be_spread() {
    let judged = |racks: &str, is_controller| {
        let mut survey = cluster(4);
        let observer = survey.quorum.voters.remove(3);
        survey.quorum.observers.push(observer);
        survey.cluster.nodes[3].is_controller = is_controller;
        for (node, rack) in survey.cluster.nodes.iter_mut().zip(racks.chars()) {
            node.rack = Some(rack.into());
        }
        judge(&survey)
    };
    let status = judged("xxyz", true);
    assert_eq!(status.reason(), "rack x has 2 of 3 voters, so its loss would stop the quorum");
    assert_eq!(status.problems[0].fix, "odradek quorum add 4, and then odradek quorum remove 2");
    let status = judged("xxyz", false);
    assert_eq!((status.verdict(), kinds(&status)), ("well", vec!["voters-in-one-rack"]));
    assert!(judged("xyzx", true).problems.is_empty() && judged("xxyy", true).problems.is_empty());
}

#[test]
fn a_topic_that_was_created_during_a_drain_gets_a_warning_afterwards() {
    let mut survey = healthy();
    add_topic(&mut survey, "pair", 1, &[&[1, 2]]);
    survey.cluster.is_joinable = true;
    assert_eq!(kinds(&judge(&survey)), [""; 0], "it has a minimum of its own");
    survey.cluster.topics[1].has_default_min_isr = true;
    assert_eq!(kinds(&judge(&survey)), ["two-replicas"]);
    survey.cluster.nodes[2].is_cordoned = true;
    assert_eq!(kinds(&judge(&survey)), ["cordoned"]);
}

#[test]
fn an_internal_topic_that_will_not_gain_its_third_replica_gets_a_warning() {
    let mut survey = healthy();
    add_topic(&mut survey, "__consumer_offsets", 1, &[&[1, 2]]);
    survey.cluster.topics[0].has_default_min_isr = true;
    assert_eq!(kinds(&judge(&survey)), ["two-replicas"]);
    survey.cluster.is_joinable = true;
    assert_eq!(kinds(&judge(&survey)), [""; 0]);
}

#[test]
fn a_healthy_cluster_is_well_and_any_node_may_stop() {
    let status = judge(&healthy());
    assert_eq!((status.verdict(), kinds(&status)), ("well", vec![]));
    assert_eq!((may_stop(&status), status.quorum.spare()), (vec![1, 2, 3], 1));
    assert_eq!(status.nodes[0].fair_share, (1, 3));
}

#[test]
fn a_lone_node_is_well_but_may_not_stop() {
    let mut survey = cluster(1);
    add_topic(&mut survey, "__consumer_offsets", 2, &[&[1], &[1]]);
    let status = judge(&survey);
    assert_eq!((status.verdict(), kinds(&status), may_stop(&status)), ("well", vec![], vec![]));
    assert_eq!(status.counts.single_copy, 2);
}

#[test]
fn a_voter_with_a_new_disk_puts_the_cluster_at_risk() {
    let mut survey = healthy();
    facts_of(&mut survey, 3).quorum.directory = directory(9);
    let status = judge(&survey);
    assert_eq!((status.verdict(), kinds(&status)), ("at risk", vec!["lost-vote"]));
    assert_eq!(status.problems[0].fix, "odradek quorum add 3");
    assert_eq!((status.quorum.voting.clone(), may_stop(&status)), (vec![1, 2], vec![3]));
}

#[test]
fn single_copies_among_several_brokers_are_a_risk_and_internal_topics_stand_alone() {
    let mut survey = healthy();
    add_topic(&mut survey, "__consumer_offsets", 1, &[&[1], &[1]]);
    add_topic(&mut survey, "old", 1, &[&[1]]);
    let status = judge(&survey);
    let fixes: Vec<_> = status.problems.iter().map(|it| &*it.fix).collect();
    let alter = |topic| format!("odradek topic alter {topic} --replication-factor 3");
    assert_eq!(fixes[..2], [alter("old"), alter("__consumer_offsets")]);
    assert_eq!((status.verdict(), may_stop(&status)), ("at risk", vec![2, 3]));
    let lost = "3 partitions of __consumer_offsets, old would lose the last in-sync replica";
    assert_eq!(status.nodes[0].breaks, [lost]);
}

#[test]
fn observers_that_could_vote_are_a_risk_and_a_single_controller_is_a_warning() {
    let mut survey = healthy();
    survey.quorum.voters.truncate(1);
    assert_eq!(judge(&survey).worst().expect("a risk").fix, "odradek quorum add 2 3");
    survey.cluster.nodes[2].is_controller = false;
    let status = judge(&survey);
    assert_eq!((status.verdict(), kinds(&status)), ("well", vec!["few-voters"]));
}

#[test]
fn partitions_are_grouped_by_the_broker_that_they_lack() {
    let mut survey = healthy();
    fence(&mut survey, 3, MissingFacts::Silent);
    let status = judge(&survey);
    assert_eq!((status.verdict(), status.counts.under_replicated), ("at risk", 3));
    let lacks = "3 partitions of orders lack broker 3, which has been silent for 17 s";
    assert_eq!(status.problems[1].text, lacks);
    assert_eq!((may_stop(&status), status.nodes[0].breaks.len()), (vec![3], 2));

    add_topic(&mut survey, "alone", 1, &[&[3]]);
    fence(&mut survey, 3, MissingFacts::Down);
    let status = judge(&survey);
    assert_eq!((status.verdict(), status.counts.offline), ("failing", 1));
    assert_eq!(status.problems[0].fix, "start broker 3");
    survey.cluster.topics[0].partitions[0].replicas.push(1);
    assert!(judge(&survey).problems[0].fix.ends_with("odradek topic elect alone --unclean"));
}

#[test]
fn a_hung_broker_counts_as_lost_before_the_controller_notices() {
    let mut survey = healthy();
    add_topic(&mut survey, "alone", 1, &[&[3]]);
    survey.nodes.insert(3, Err(MissingFacts::Silent));
    let status = judge(&survey);
    assert_eq!((status.counts.offline, status.counts.under_replicated), (2, 2));
    assert!(status.problems.iter().all(|it| !it.fix.contains("unclean")), "a failover is due");
    // The hung broker may be out of reach only from here, and still serve its only replica.
    assert_eq!(may_stop(&status), [0; 0]);
}

#[test]
fn a_node_that_refuses_only_this_command_is_not_down_already() {
    let mut survey = healthy();
    add_topic(&mut survey, "alone", 1, &[&[3]]);
    survey.nodes.insert(3, Err(MissingFacts::Down));
    assert_eq!(may_stop(&judge(&survey)), [0; 0], "the controller hears from it");
    survey.has_controller = false;
    assert_eq!(may_stop(&judge(&survey)), [0; 0], "the asked node hears from a controller");
    survey.quorum.leader_silent_ms = 17_000;
    assert_eq!(may_stop(&judge(&survey)), [0; 0], "no controller can tell");
    survey.has_controller = true;
    fence(&mut survey, 3, MissingFacts::Down);
    assert_eq!(may_stop(&judge(&survey)), [3]);
}

#[test]
fn the_fix_for_a_dead_node_covers_a_restart_a_new_disk_and_a_removal() {
    let mut survey = cluster(4);
    add_topic(&mut survey, "orders", 2, &[&[1, 2, 3]]);
    fence(&mut survey, 3, MissingFacts::Down);
    let status = judge(&survey);
    let down = status.problems.iter().find(|it| it.kind == "node-down").expect("node 3 is down");
    for remedy in ["restart it", "Replace a disk", "odradek node remove 3"] {
        assert!(down.fix.contains(remedy), "{}", down.fix);
    }
}

#[test]
fn without_a_majority_the_cluster_fails_and_its_metadata_is_stale() {
    let mut survey = healthy();
    survey.has_controller = false;
    survey.nodes.extend([(2, Err(MissingFacts::Down)), (3, Err(MissingFacts::Down))]);
    let status = judge(&survey);
    let reason = "there is no active controller: 1 of 3 voters is reachable, 2 are needed";
    assert_eq!((status.verdict(), &*status.reason()), ("failing", reason));
    assert_eq!((status.counts.offline, status.counts.under_min_isr), (2, 1));
    let screen = screen::of(&survey, &status);
    assert!(
        screen.contains("Stale: leaders and replicas") && screen.contains("start voters 2, 3;")
    );
    assert!(!screen.contains("node remove") && may_stop(&status).is_empty(), "{screen}");
}

#[test]
fn a_controller_behind_a_firewall_counts_while_the_leader_hears_it() {
    let mut survey = cluster(3);
    survey.cluster.nodes[2].is_broker = false;
    survey.nodes.insert(3, Err(MissingFacts::Silent));
    assert_eq!(kinds(&judge(&survey)), [""; 0]);
    survey.quorum.voters[2].silent_ms = 5000;
    assert_eq!(judge(&survey).reason(), "node 3 has been silent for 5 s");
}

#[test]
fn a_move_is_no_risk_and_shows_its_progress() {
    let mut survey = cluster(4);
    add_topic(&mut survey, "orders", 2, &[&[1, 2, 3]]);
    let partition = &mut survey.cluster.topics[0].partitions[0];
    (partition.replicas, partition.adding, partition.removing) =
        (vec![1, 2, 4, 3], vec![4], vec![3]);
    (survey.cluster.topics[0].is_throttled, survey.cluster.nodes[0].throttle) = (true, 3000);
    let (bytes_left, bytes_per_s, cause) = (60_000, 3000, cause::THROTTLED);
    let followers =
        vec![FollowerFacts { broker: 4, cause, bytes_left, bytes_per_s, ..Default::default() }];
    led(&mut survey, ReplicaFacts { bytes_in_per_s: 1000, followers, ..Default::default() });
    let status = judge(&survey);
    assert_eq!((kinds(&status), status.counts.moving), (vec![], 1));
    let transfer = &status.transfers[0];
    assert_eq!(
        (transfer.kind, transfer.cause, transfer.ms_left),
        ("move", "throttled", Some(30_000))
    );

    let tier = Some(TierFacts { problem: Some("cannot begin".into()), ..TierFacts::default() });
    facts_of(&mut survey, 4).replicas =
        vec![ReplicaFacts { topic: "orders".into(), tier, ..Default::default() }];
    assert_eq!(judge(&survey).transfers[0].cause, "throttled", "it makes progress");
    facts_of(&mut survey, 1).replicas[0].followers[0].bytes_per_s = 0;
    assert_eq!(judge(&survey).transfers[0].cause, "tiered storage fails");
    facts_of(&mut survey, 4).replicas.clear();

    let partition = &mut survey.cluster.topics[0].partitions[0];
    (partition.replicas, partition.adding, partition.removing) = (vec![1, 2, 3], vec![], vec![]);
    assert_eq!(kinds(&judge(&survey)), ["throttle-left-on"]);
}

#[test]
fn a_group_shows_its_lag_its_trend_and_its_stalled_members() {
    let mut survey = healthy();
    led(
        &mut survey,
        ReplicaFacts { high_watermark: 900, records_in_per_s: 5.0, ..Default::default() },
    );
    let member =
        MemberFacts { client_id: "app".into(), commit_age_ms: 95_000, ..Default::default() };
    facts_of(&mut survey, 2).groups.push(GroupFacts {
        name: "it's\n\x1b[2J".into(),
        state: "Stable".into(),
        records_per_s: 0.0,
        members: vec![member],
        commits: vec![CommitFacts { topic: "orders".into(), partition: 0, offset: 400, member: 0 }],
    });
    assert_eq!(groups::positions(&survey)[0].0, "host1:9092");
    let aged = |ms| Status::of(&survey, &Ages::from([(("orders".into(), 0, 400), ms)]), NOW_MS);
    assert_eq!(kinds(&aged(1000)), [""; 0], "it had nothing to commit until now");
    let status = aged(90_000);
    assert_eq!((status.verdict(), kinds(&status)), ("well", vec!["stalled-members"]));
    let group = &json::of(&survey, &status)["groups"][0];
    assert_eq!((&group["lag_records"], &group["lag_seconds"]), (&500.into(), &90.into()));
    assert_eq!(group["trend"], "growing");
    let screen = screen::of(&survey, &status);
    assert!(screen.contains(r"-- 'it'\''s\n\u{1b}[2J'") && !screen.contains('\x1b'), "{screen}");
}

#[test]
fn warnings_leave_the_cluster_well() {
    let mut survey = healthy();
    add_topic(&mut survey, "uneven", 2, &[&[1, 2, 3][..]; 9]);
    survey.clocks_ahead_ms.extend([(1, 0), (2, 5000)]);
    let facts = facts_of(&mut survey, 2);
    facts.node.version = "9.9.9".into();
    facts
        .node
        .certificates
        .push(CertificateFacts { listener: "SSL".into(), expires_ms: NOW_MS + 1 });
    facts.node.ignored_settings.push(IgnoredSettings::default());
    facts.dirs.push(DirFacts { total_bytes: 100 << 30, free_bytes: 5 << 30, ..Default::default() });
    let status = judge(&survey);
    let expected =
        ["disk-filling", "certificate", "mixed-versions", "ignored-settings", "clocks", "uneven"];
    assert_eq!((status.verdict(), kinds(&status)), ("well", expected.to_vec()));
}

#[test]
fn a_disk_that_fills_within_an_hour_is_a_risk_once_that_is_measured() {
    let mut survey = healthy();
    let (total_bytes, free_bytes, growth_bytes_per_s) = (100 << 30, 50 << 30, 50 << 20);
    let dir = DirFacts { total_bytes, free_bytes, growth_bytes_per_s, ..Default::default() };
    facts_of(&mut survey, 1).dirs.push(dir);
    assert!(judge(&survey).is_well());
    facts_of(&mut survey, 1).dirs[0].growth_window_ms = 600_000;
    assert!(judge(&survey).reason().ends_with("(50% used), and is full in 17 min"));
    facts_of(&mut survey, 1).dirs[0].free_bytes = 0;
    assert!(judge(&survey).reason().ends_with("(100% used), so writes to it are rejected"));
}

#[test]
fn a_disk_that_fills_before_the_measurement_is_complete_is_a_risk() {
    for (seconds, expected) in
        [(76_i64, ("at risk", 1)), (1_000, ("well", 1)), (9_000, ("well", 0))]
    {
        let mut survey = healthy();
        facts_of(&mut survey, 1).dirs.push(DirFacts {
            total_bytes: seconds << 27,
            free_bytes: seconds << 26,
            growth_bytes_per_s: 1 << 26,
            growth_window_ms: 30_000,
            ..Default::default()
        });
        let status = judge(&survey);
        assert_eq!((status.verdict(), status.problems.len()), expected, "{seconds}");
    }
}

#[test]
fn a_follower_on_a_full_disk_is_not_catching_up() {
    let mut survey = cluster(3);
    add_topic(&mut survey, "orders", 2, &[&[1, 2, 3]]);
    survey.cluster.topics[0].partitions[0].isr = vec![1, 2];
    let followers =
        vec![FollowerFacts { broker: 3, cause: cause::CATCHING_UP, ..Default::default() }];
    led(&mut survey, ReplicaFacts { followers, ..Default::default() });
    let says =
        |survey: &Survey, text| judge(survey).problems.iter().any(|it| it.text.ends_with(text));
    assert!(says(&survey, "broker 3, which is catching up"));
    let error = Some("it rejects writes for lack of space, inodes or file descriptors".to_owned());
    let unwritable = ReplicaFacts { topic: "orders".into(), error, ..Default::default() };
    facts_of(&mut survey, 3).replicas.push(unwritable);
    assert!(says(&survey, "broker 3, which runs, but cannot use its replica"));
    let full = DirFacts { total_bytes: 100 << 30, free_bytes: 0, ..Default::default() };
    facts_of(&mut survey, 3).dirs.push(full);
    assert!(says(&survey, "broker 3, which waits for disk space"));
}

#[test]
fn a_partition_whose_only_replica_cannot_serve_is_offline() {
    let mut survey = cluster(1);
    add_topic(&mut survey, "orders", 1, &[&[1], &[1]]);
    // A damaged replica keeps leading, and serves what it can.
    for (is_leader, offline, verdict) in [(true, 0, "at risk"), (false, 1, "failing")] {
        let error = Some("Input/output error".to_owned());
        led(&mut survey, ReplicaFacts { error, is_leader, ..Default::default() });
        let status = judge(&survey);
        assert_eq!((status.counts.offline, status.verdict()), (offline, verdict));
    }
    let Problem { text, fix, .. } = &judge(&survey).problems[0];
    assert!(text.ends_with("offline without broker 1, which runs, but cannot use its replica"));
    assert_eq!(fix, "fix what the log of broker 1 reports, and restart it");
}

#[test]
fn an_only_voter_that_another_controller_disputes_is_not_well() {
    let mut survey = cluster(1);
    facts_of(&mut survey, 1).quorum.disputed_by = 2;
    let status = judge(&survey);
    assert_eq!((status.verdict(), kinds(&status)), ("failing", vec!["other-history"]));
}

#[test]
fn a_failed_metadata_log_is_never_well() {
    for (nodes, id, verdict) in [(1, 1, "failing"), (3, 1, "failing"), (3, 2, "at risk")] {
        let mut survey = cluster(nodes);
        facts_of(&mut survey, id).quorum.log_failure = Some("Input/output error".to_owned());
        let status = judge(&survey);
        assert_eq!((status.verdict(), kinds(&status)), (verdict, vec!["metadata-log-failed"]));
    }
}

#[test]
fn no_broker_may_stop_while_topics_are_hidden() {
    let mut survey = healthy();
    for hidden in [1, -1] {
        survey.cluster.hidden_topics = hidden;
        let status = judge(&survey);
        assert_eq!((kinds(&status), may_stop(&status)), (vec!["hidden-topics"], vec![]));
    }
}

#[test]
fn a_node_that_may_have_the_only_records_of_an_offline_partition_may_not_stop() {
    let mut survey = cluster(3);
    add_topic(&mut survey, "orders", 1, &[&[1, 2]]);
    let partition = &mut survey.cluster.topics[0].partitions[0];
    (partition.leader, partition.isr, partition.elr) = (-1, vec![], vec![2]);
    let error = Some("its log directory is not in log.dirs".to_owned());
    let failed = ReplicaFacts { topic: "orders".into(), error, ..Default::default() };
    facts_of(&mut survey, 2).replicas.push(failed);
    let status = judge(&survey);
    assert_eq!((kinds(&status), may_stop(&status)), (vec!["offline", "replica-failed"], vec![3]));
    let screen = screen::of(&survey, &status);
    for wrong in ["Any one node may fail", "Copying", "scrub"] {
        assert!(!screen.contains(wrong), "{screen}");
    }
}

#[test]
fn the_only_replica_on_a_hung_disk_needs_a_restart_and_no_election() {
    let mut survey = cluster(1);
    add_topic(&mut survey, "orders", 1, &[&[1]]);
    let partition = &mut survey.cluster.topics[0].partitions[0];
    (partition.leader, partition.isr, partition.elr) = (-1, vec![], vec![1]);
    let error = Some("/b hangs: a file operation has not returned".to_owned());
    let failed = ReplicaFacts {
        topic: "orders".into(),
        error,
        cause: replica_cause::STOPPED,
        ..Default::default()
    };
    facts_of(&mut survey, 1).replicas.push(failed);
    let status = judge(&survey);
    assert_eq!(kinds(&status), ["offline", "replica-failed"]);
    let is_right = |fix: &str| fix.contains("restart") && !fix.contains("--unclean");
    assert!(status.problems.iter().all(|it| is_right(&it.fix)), "{status:?}");
}

#[test]
fn a_log_that_has_failed_on_a_full_disk_needs_a_restart() {
    let full = "No space left on device";
    let failed = LogError::Failed { log: "orders-0".into(), reason: full.into() }.to_string();
    let rejects = "it rejects writes for lack of space, inodes or file descriptors".to_owned();
    let retries = "the broker retries";
    for (error, cause, remedy) in [
        (full.to_owned(), replica_cause::DISK_FULL, retries),
        (rejects, replica_cause::UNWRITABLE, retries),
        (failed, replica_cause::STOPPED_ON_FULL_DISK, "restart the broker"),
    ] {
        let mut survey = healthy();
        let replica = ReplicaFacts {
            topic: "orders".into(),
            error: Some(error),
            cause,
            ..Default::default()
        };
        facts_of(&mut survey, 2).replicas.push(replica);
        let status = judge(&survey);
        assert!(status.problems.iter().any(|it| it.fix.ends_with(remedy)), "{remedy}");
    }
}

#[test]
fn a_node_of_another_cluster_is_named_and_not_restarted() {
    let mut survey = healthy();
    fence(&mut survey, 3, MissingFacts::OtherCluster("X".into()));
    let status = judge(&survey);
    assert_eq!(status.reason(), "node 3 is down: the node at host3:9092 belongs to cluster X");
    assert_eq!(kinds(&status), ["other-cluster", "under-replicated"]);
    assert!(status.problems.iter().all(|it| it.fix.ends_with("--join")), "{status:?}");
}

#[test]
fn what_the_controller_is_about_to_do_is_not_proposed() {
    let fix = |survey: &Survey| judge(survey).problems.pop().map(|it| it.fix).unwrap_or_default();
    let mut survey = healthy();
    add_topic(&mut survey, "busy", 2, &[&[1, 2, 3][..], &[2, 3, 1], &[3, 1, 2]].repeat(4));
    survey.cluster.topics[0].partitions.iter_mut().for_each(|it| it.leader = 1);
    assert!(fix(&survey).ends_with("odradek topic elect --all"));
    facts_of(&mut survey, 2).node.uptime_ms = 2000;
    assert_eq!(fix(&survey), "");

    survey.cluster.is_joinable = true;
    survey.quorum.voters.truncate(1);
    add_topic(&mut survey, "__consumer_offsets", 1, &[&[1]]);
    let status = judge(&survey);
    assert_eq!(kinds(&status), ["few-voters", "single-copy"]);
    assert!(status.problems.iter().all(|it| it.fix.starts_with("wait")), "{status:?}");

    survey.cluster.nodes[2].is_cordoned = true;
    assert!(fix(&survey).ends_with("odradek node undrain 3"));
    survey.cluster.topics[1].partitions[0].removing = vec![3];
    assert!(fix(&survey).starts_with("wait"));
}

#[test]
fn neither_a_missing_commit_nor_a_reset_counts_as_progress() {
    let listed = |log_start, offset, member| {
        let mut survey = healthy();
        led(&mut survey, ReplicaFacts { log_start, high_watermark: 900, ..Default::default() });
        facts_of(&mut survey, 2).groups.push(GroupFacts {
            records_per_s: 50.0,
            members: if member < 0 { Vec::new() } else { vec![MemberFacts::default()] },
            commits: vec![CommitFacts { topic: "orders".into(), partition: 0, offset, member }],
            ..GroupFacts::default()
        });
        judge(&survey).groups.first().map(|it| (it.unknown, it.trend))
    };
    assert_eq!(listed(0, -1, 0).map(|it| it.0), Some(1));
    assert_eq!(listed(900, -1, 0), None, "it has no records");
    assert_eq!(listed(0, 400, 0), Some((0, Some("shrinking"))));
    assert_eq!(listed(0, 400, -1), Some((0, None)));
}

#[test]
fn a_lag_has_no_trend_while_a_leader_is_silent() {
    let mut survey = healthy();
    led(&mut survey, ReplicaFacts { high_watermark: -1, ..Default::default() });
    facts_of(&mut survey, 2).groups.push(GroupFacts {
        records_per_s: 50.0,
        members: vec![MemberFacts::default()],
        commits: vec![CommitFacts { topic: "orders".into(), partition: 0, offset: 4, member: 0 }],
        ..GroupFacts::default()
    });
    assert_eq!(judge(&survey).groups.first().map(|it| (it.unknown, it.trend)), Some((1, None)));
}

#[test]
fn a_stalled_group_is_found_behind_busier_ones() {
    let mut survey = healthy();
    led(&mut survey, ReplicaFacts { high_watermark: 900, ..Default::default() });
    let group = |name: &str, offset, heartbeat_age_ms, commit_age_ms| GroupFacts {
        name: name.into(),
        members: vec![MemberFacts { heartbeat_age_ms, commit_age_ms, ..Default::default() }],
        commits: vec![CommitFacts { topic: "orders".into(), partition: 0, offset, member: 0 }],
        ..GroupFacts::default()
    };
    let mut all = vec![group("busy", 0, 0, 0); 6];
    all.extend([group("frozen", 900, 20_000, 0), group("stuck", 899, 0, 95_000)]);
    facts_of(&mut survey, 2).groups = all;
    let timed: Vec<_> = groups::positions(&survey).iter().map(|it| it.1.offset).collect();
    assert_eq!(timed, [0, 0, 0, 0, 0, 899]);
    let status = Status::of(&survey, &Ages::from([(("orders".into(), 0, 899), 90_000)]), NOW_MS);
    assert_eq!((kinds(&status), status.groups.len()), (vec!["stalled-members"; 2], 5));
}

/// A cluster in which all replicas of `orders-0` report `tier`.
fn tiered(tier: &TierFacts) -> Survey {
    let mut survey = healthy();
    for id in 1..=3 {
        let (facts, tier) = (facts_of(&mut survey, id), Some(tier.clone()));
        facts.store = Some("the bucket b".into());
        facts.replicas = vec![ReplicaFacts { topic: "orders".into(), tier, ..Default::default() }];
    }
    survey
}

fn waiting(waiting_ms: i64, hold: i8) -> TierFacts {
    let remote = TierFacts { remote_segments: 3, remote_bytes: 3 << 20, ..TierFacts::default() };
    TierFacts { waiting_segments: 1, waiting_bytes: 1 << 20, waiting_ms, hold, ..remote }
}

#[test]
fn only_a_long_wait_for_an_upload_that_nobody_configured_is_reported() {
    let survey = tiered(&waiting(5_000, hold::NONE));
    let line = "Tiered partitions: 1; 3.0 MiB in 3 segments uploaded; 1.0 MiB in 1 segment waiting \
                for upload, for up to 5 s\n";
    assert!(screen::of(&survey, &judge(&survey)).contains(line), "followers do not count");
    assert_eq!(json::of(&survey, &judge(&survey))["tier"]["waiting_seconds"], 5);
    assert!(json::of(&healthy(), &judge(&healthy()))["tier"].is_null());
    for (ms, hold, why) in [
        (5_000, hold::UNSTABLE, None),
        (3_600_000, hold::DELAY, None),
        (3_600_000, hold::NONE, Some("orders-0 on broker 1: the uploads do not keep up")),
        (3_600_000, hold::UNSTABLE, Some("a transaction is open")),
        (3_600_000, hold::CATALOG, Some("__remote_log_metadata")),
    ] {
        let status = judge(&tiered(&waiting(ms, hold)));
        assert_eq!(kinds(&status), Vec::from_iter(why.map(|_| "uploads-waiting")));
        assert!(status.is_well() && why.is_none_or(|it| status.problems[0].text.contains(it)));
    }
}

#[test]
fn brokers_that_name_different_stores_are_reported() {
    let mut survey = tiered(&waiting(0, hold::NONE));
    (1..=3).for_each(|id| facts_of(&mut survey, id).node.is_broker = true);
    facts_of(&mut survey, 3).store = Some("the bucket b, under prdo/".into());
    let status = judge(&survey);
    assert_eq!(kinds(&status), ["stores-differ"]);
    assert!(status.problems[0].text.ends_with("but broker 3 uses the bucket b, under prdo/"));
}

#[test]
fn kept_segments_are_a_warning_unless_they_only_await_the_end_of_their_grace_period() {
    use wire::msg::describe_facts::{KeptFacts, kept};
    for (cause, expected) in [(kept::DELETED, None), (kept::MISSING, Some("segments-kept"))] {
        let mut survey = healthy();
        let kept = KeptFacts { topic: "t".into(), cause, segments: 2, ..KeptFacts::default() };
        (1..=2).for_each(|id| facts_of(&mut survey, id).kept = vec![kept.clone()]);
        let status = judge(&survey);
        assert_eq!(kinds(&status), Vec::from_iter(expected));
        assert!(status.problems.iter().all(|it| it.text.contains("4 segments of topic t")));
    }
}

#[test]
fn a_registry_that_cannot_follow_its_topic_is_one_failure() {
    let mut survey = healthy();
    for id in [1, 2] {
        facts_of(&mut survey, id).registry_failure = Some("_schemas has 2 partitions".into());
        let status = judge(&survey);
        assert_eq!((status.verdict(), kinds(&status)), ("failing", vec!["registry-fails"]));
    }
}

#[test]
fn a_warning_about_schemas_is_shown_once() {
    let mut survey = healthy();
    let led =
        |topic: &str| wire::msg::describe_facts::OlderLeader { topic: topic.into(), broker_id: 3 };
    facts_of(&mut survey, 1).older_leaders = vec![led("t")];
    facts_of(&mut survey, 2).older_leaders = vec![led("_schemas"), led("t")];
    let status = judge(&survey);
    assert_eq!((status.verdict(), kinds(&status)), ("well", vec!["schemas", "schemas"]));
}

#[test]
fn a_retention_of_the_remote_metadata_is_a_risk_if_a_broker_may_apply_it() {
    let mut survey = healthy();
    for (id, verdict) in [(1, "at risk"), (2, "at risk"), (3, "well")] {
        facts_of(&mut survey, id).remote_metadata_expiry = Some("retention.ms=9".into());
        let status = judge(&survey);
        assert_eq!((status.verdict(), kinds(&status)), (verdict, vec!["remote-metadata-expires"]));
    }
}

#[test]
fn an_unusable_credentials_file_is_a_warning() {
    let mut survey = tiered(&waiting(0, hold::NONE));
    facts_of(&mut survey, 2).credentials_failure = Some("it is no regular file".into());
    let status = judge(&survey);
    assert_eq!((status.verdict(), kinds(&status)), ("well", vec!["credentials-unusable"]));
    assert!(status.problems[0].text.starts_with("broker 2 cannot"));
}

#[test]
fn a_failing_backup_is_a_warning_unless_the_store_explains_it() {
    let mut survey = tiered(&waiting(0, hold::NONE));
    facts_of(&mut survey, 2).backup_failure = Some("it is too large".into());
    let status = judge(&survey);
    assert_eq!((status.verdict(), kinds(&status)), ("well", vec!["backup-failing"]));
    assert!(status.problems[0].text.starts_with("broker 2 cannot"));
    facts_of(&mut survey, 2).store_failure = Some("403".into());
    assert_eq!(kinds(&judge(&survey)), ["store-failing"]);
}

#[test]
fn a_failing_store_is_one_problem_and_explains_the_waiting_uploads() {
    let problem = Some("cannot upload".to_owned());
    let mut survey = tiered(&TierFacts { problem, ..waiting(3_600_000, hold::NONE) });
    let status = judge(&survey);
    assert_eq!((status.verdict(), kinds(&status)), ("at risk", vec!["tier-failing"]));
    assert!(status.reason().ends_with("3 replicas, such as orders-0 on broker 1: cannot upload"));
    (1..=3).for_each(|id| facts_of(&mut survey, id).store_failure = Some("403".into()));
    let status = judge(&survey);
    assert_eq!((status.verdict(), kinds(&status)), ("at risk", vec!["store-failing"]));
    let reason = "brokers 1, 2, 3 cannot use the bucket b: 403; 1.0 MiB in 1 segment waiting for \
                  upload, for up to 60 min";
    assert_eq!(status.reason(), reason);
    (1..=3).for_each(|id| facts_of(&mut survey, id).replicas.clear());
    let status = judge(&survey);
    assert_eq!((status.verdict(), kinds(&status)), ("well", vec!["store-failing"]));
}

#[test]
fn a_missing_object_fails_the_cluster() {
    let problem = Some("x.log does not exist".to_owned());
    let mut survey = tiered(&TierFacts { problem, is_unreadable: true, ..TierFacts::default() });
    let status = judge(&survey);
    assert_eq!((status.verdict(), kinds(&status)), ("failing", vec!["remote-unreadable"]));
    assert!(status.reason().starts_with("remote records of 1 partition cannot be read"));
    assert_eq!(
        status.problems[0].fix,
        "replace a damaged object, or put back the missing ones that odradek tier check lists. If it \
         lists unknown ones instead, run odradek tier rebuild"
    );
    facts_of(&mut survey, 1).store = None;
    assert!(judge(&survey).problems[0].fix.contains("odradek.tier.url"));
}

#[test]
fn a_node_may_stop_unless_that_breaks_something() {
    let mut survey = healthy();
    assert_eq!(judge(&survey).may_stop(&survey, 2), Ok(StopImpact::Safe));
    let unknown = "there is no node 7; the nodes are 1, 2, 3".to_owned();
    assert_eq!(judge(&survey).may_stop(&survey, 7), Err(unknown));
    fence(&mut survey, 3, MissingFacts::Down);
    let status = judge(&survey);
    assert_eq!(status.may_stop(&survey, 3), Ok(StopImpact::DownAlready));
    assert_matches!(status.may_stop(&survey, 2), Ok(StopImpact::Breaks([_, ..])));
}
