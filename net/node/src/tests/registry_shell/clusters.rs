//! Three brokers with the registry, as nodes 1 to 3 with the ids 2 to 4. Node 0 is their controller.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use engine::rt::sim::{Crash, DiskOp};
use futures_util::future::{join, join_all};
use lean::SortedMap;
use net_core::core::authorizer::{Operation, ResourceKind};
use registry_service::{AllowedRecords, IdCheck, SchemaId, Strategy, Verdict};
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::schema_registry::{SchemaRegistryRequest, SchemaRegistryResponse};

use super::*;
use crate::tests::configs::alter;
use crate::tests::permissions::cluster::{BROKER, CONTROLLER, Cluster, ONLY_ADMIN, allow, log_in};
use crate::tests::replicas::create_named;
use crate::tests::{fetch, produce};

fn started(seed: u64) -> Cluster {
    let mut cluster = Cluster::seeded(seed, &[CONTROLLER, BROKER, BROKER, BROKER], &["alice"]);
    cluster.settings.push(REGISTRY.to_owned());
    cluster.start_all();
    cluster
}

fn registries(cluster: &Cluster) -> [Registry; 3] {
    [1, 2, 3].map(|node| cluster.handle(node).registry.clone())
}

/// A cluster whose `_schemas` is on these brokers, and has the id 1 at every node.
fn with_topic(brokers: &'static [i32], config: (&'static str, &'static str)) -> Cluster {
    let cluster = started(1);
    let (addr, all) = (cluster.broker(1), registries(&cluster));
    cluster.run(async move |rt| {
        let admin = &mut log_in(&rt, addr, "admin").await;
        create_named(admin, "_schemas", brokers, &[("cleanup.policy", "compact"), config]).await;
        assert_eq!(register(&all[0], "first").await, Ok(1));
        for registry in &all {
            assert_eq!(by_id(registry, 1).await.status, 200);
        }
    });
    cluster
}

#[derive(Default)]
struct Writers {
    registries: RefCell<[Registry; 3]>,
    acknowledged: RefCell<SortedMap<i32, String>>,
    are_stopped: Cell<bool>,
}

/// Registers schemas at one node, and reads each at once at the next.
async fn keep_writing(rt: Rt, writers: Rc<Writers>, at: usize) {
    let registry = |at: usize| writers.registries.borrow()[at % 3].clone();
    for count in (0..1000).take_while(|_| !writers.are_stopped.get()) {
        let name = format!("{at}-{count}");
        match register(&registry(at), &name).await {
            Ok(id) => {
                let (name, found) = (format!("<{name}>"), by_id(&registry(at + 1), id).await);
                assert!(found.body.contains(&name) || found.status >= 500, "{name}: {found:?}");
                assert_eq!(writers.acknowledged.borrow_mut().insert(id, name), None, "id {id}");
            }
            Err(response) => assert!(response.status >= 500, "{response:?}"),
        }
        // All writers wake together, so that they race.
        rt.sleep(Duration::from_millis(1000 - rt.wall_ms().unsigned_abs() % 1000)).await;
    }
}

#[test]
fn crashes_amid_registrations_lose_no_version_and_repeat_no_id() {
    for seed in 0..if std::env::var_os("ODRADEK_SLOW").is_some() { 50 } else { 2 } {
        let (mut cluster, writers) = (started(seed), Rc::new(Writers::default()));
        writers.registries.replace(registries(&cluster));
        let rt = cluster.world.client_rt();
        let spawn = |at| rt.spawn("writer", keep_writing(rt.clone(), Rc::clone(&writers), at));
        let tasks: Vec<_> = (0..4).map(spawn).collect();
        for node in [1, 2, 3, 1] {
            // Right after an acknowledgement, the other writes are under way.
            let before = writers.acknowledged.borrow().len();
            let goes_on = || writers.acknowledged.borrow().len() > before;
            assert!(cluster.world.run_until(Duration::from_secs(60), goes_on), "seed {seed}");
            let draw = cluster.world.random_u64();
            cluster.world.run_for(Duration::from_micros(draw % 3001));
            cluster.crash(node, [Crash::Kill, Crash::PowerLoss][(draw % 2) as usize]);
            cluster.pass(Duration::from_secs(2));
            cluster.start(node);
            writers.registries.replace(registries(&cluster));
            cluster.pass(Duration::from_secs(12));
        }
        writers.are_stopped.set(true);
        let all = registries(&cluster);
        cluster.run(async move |rt| {
            join_all(tasks).await.into_iter().for_each(|it| it.expect("a writer's checks hold"));
            let acknowledged = writers.acknowledged.take();
            assert!(acknowledged.len() > 20, "seed {seed}: {}", acknowledged.len());
            for registry in &all {
                until_status(&rt, registry, i32::MAX, 404).await;
                let versions = call(registry, "GET /schemas", "").await.body;
                for (id, name) in acknowledged.iter() {
                    assert!(by_id(registry, *id).await.body.contains(name), "seed {seed}: {id}");
                    assert_eq!(versions.matches(name).count(), 1, "seed {seed}: {name}");
                }
            }
        });
        assert!(cluster.world.panics().is_empty(), "seed {seed}");
    }
}

#[test]
fn a_busy_leader_does_not_starve_the_other_nodes() {
    let cluster = with_topic(&[2, 3, 4], ("min.insync.replicas", "2"));
    let all = registries(&cluster);
    cluster.run(async move |_| {
        let names: Vec<_> = (0..120).map(|it: usize| it.to_string()).collect();
        let calls = names.iter().zip(all.iter().cycle()).map(|(name, at)| register(at, name));
        let ids = join_all(calls).await.into_iter().map(|it| it.expect("no write fails"));
        let nodes: SortedMap<i32, usize> = ids.zip((0..3).cycle()).collect();
        assert!(nodes.keys().copied().eq(2..122));
        for node in 0..3 {
            let early = nodes.values().take(40).filter(|it| **it == node).count();
            assert!(early >= 3, "node {node} made {early} of the first 40 writes");
        }
    });
}

#[test]
fn a_leader_that_is_cut_off_serves_only_known_ids() {
    let cluster = with_topic(&[2, 3, 4], ("min.insync.replicas", "2"));
    for other in [0, 2, 3] {
        cluster.world.cut(cluster.machine(1), cluster.machine(other));
    }
    let [old, new, _] = registries(&cluster);
    let old = cluster.run(async move |rt| {
        // The old leader's session has not expired yet.
        assert_eq!(by_id(&old, 2).await.status, 500);
        let reading = async {
            rt.sleep(Duration::from_secs(1)).await;
            (by_id(&old, 1).await.status, rt.now())
        };
        let (written, (status, read_at)) = join(register(&old, "lost"), reading).await;
        assert!(written.is_err_and(|it| it.body.contains("50002")));
        assert!(status == 200 && rt.now().since(read_at) > Duration::from_secs(10));
        assert_eq!(register(&new, "second").await, Ok(2));
        assert_eq!(by_id(&old, 2).await.status, 500);
        old
    });
    cluster.world.heal_all();
    cluster.run(async move |rt| {
        until_status(&rt, &old, 2, 200).await;
        assert!(by_id(&old, 2).await.body.contains("<second>"));
    });
}

#[test]
fn a_write_whose_response_is_lost_is_not_repeated() {
    let cluster = with_topic(&[2], ("min.insync.replicas", "1"));
    let (world, leader) = (&cluster.world, cluster.machine(1));
    let [_, registry, _] = registries(&cluster);
    for version in 2..6 {
        let (first, second) = (registry.clone(), registry.clone());
        assert_eq!(
            cluster.run(async move |_| register(&first, &format!("{version}")).await),
            Ok(version)
        );
        let writes = world.disk_ops(leader, DiskOp::Write);
        let deleting =
            async move { call(&second, "DELETE /subjects/t-value/versions/latest", "").await };
        let deleted = world.client_rt().spawn("delete", deleting);
        let has_appended = || world.disk_ops(leader, DiskOp::Write) > writes;
        assert!(world.run_until(Duration::from_secs(5), has_appended));
        world.reset_connections(leader, cluster.machine(2));
        let response = cluster.run(async move |_| deleted.await.expect("no panic"));
        assert_eq!(response.body, format!("{version}"));
    }
    let left =
        cluster.run(async move |_| call(&registry, "GET /subjects/t-value/versions", "").await);
    assert_eq!(left.body, "[1]");
}

#[test]
fn known_ids_outlast_the_leader_but_not_an_unclean_election() {
    let mut cluster = with_topic(&[2, 3], ("unclean.leader.election.enable", "true"));
    let [_, _, registry] = registries(&cluster);
    cluster.crash(2, Crash::Kill);
    cluster.pass(Duration::from_secs(12));
    let own = registry.clone();
    assert_eq!(cluster.run(async move |_| register(&own, "lost").await), Ok(2));
    cluster.crash(1, Crash::Kill);
    cluster.pass(Duration::from_secs(12));
    let own = registry.clone();
    cluster.run(async move |_| {
        assert_eq!(by_id(&own, 2).await.status, 200);
        assert!(by_id(&own, 3).await.body.contains("50004"));
    });
    cluster.start(2);
    cluster.run(async move |rt| {
        until_status(&rt, &registry, 2, 404).await;
        assert_eq!(by_id(&registry, 1).await.status, 200);
        assert_eq!(register(&registry, "next").await, Ok(3));
    });
}

#[test]
fn an_id_that_the_topic_and_every_broker_have_lost_is_not_issued_again() {
    let mut cluster = with_topic(&[2, 3], ("unclean.leader.election.enable", "true"));
    let [_, _, registry] = registries(&cluster);
    cluster.crash(2, Crash::Kill);
    cluster.pass(Duration::from_secs(12));
    assert_eq!(cluster.run(async move |_| register(&registry, "lost").await), Ok(2));
    [1, 3].into_iter().for_each(|node| cluster.crash(node, Crash::Kill));
    cluster.pass(Duration::from_secs(12));
    cluster.start(2);
    let registry = cluster.handle(2).registry.clone();
    cluster.run(async move |rt| {
        until_status(&rt, &registry, 2, 404).await;
        assert_eq!(register(&registry, "next").await, Ok(3));
    });
}

#[test]
fn a_wildcard_allows_reading_the_topic_but_no_change() {
    let cluster = with_topic(&[2], ("min.insync.replicas", "1"));
    cluster.create_acls(1, vec![allow("alice", None, ResourceKind::Topic)]);
    let addr = cluster.broker(1);
    cluster.run(async move |rt| {
        let (alice, denied) =
            (&mut log_in(&rt, addr, "alice").await, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
        assert_eq!(fetch(alice, "_schemas", 0, 0, 0).await.0, ErrorCode::NONE);
        assert_eq!(alice.create("_schemas", 2, &[]).await, denied);
        assert_eq!(produce(alice, "_schemas", 0, &["x"]).await.0, denied);
        let change = ("unclean.leader.election.enable", 0, Some("true"));
        assert_eq!(alter(alice, (2, "_schemas"), change, false).await.0, denied);
        let admin = &mut log_in(&rt, addr, "admin").await;
        assert_eq!(alter(admin, (2, "_schemas"), change, false).await.0, ErrorCode::NONE);
    });
}

#[test]
fn abandoned_checks_leave_room_for_known_ids() {
    let mut cluster = with_topic(&[2], ("min.insync.replicas", "1"));
    let [_, registry, _] = registries(&cluster);
    cluster.crash(1, Crash::Kill);
    cluster.run(async move |rt| {
        let check = |id| {
            let (id, topic) = (SchemaId::Id(id), "t".to_owned());
            registry.check(IdCheck { id, topic, is_key: false, strategy: Strategy::Topic })
        };
        let waiting: Vec<_> = (2..3000).map(check).collect();
        rt.sleep(Duration::from_secs(1)).await;
        assert_eq!(check(1).await, Verdict::Behind);
        drop(waiting);
        rt.sleep(Duration::from_secs(1)).await;
        assert_eq!(check(1).await, Verdict::Known(AllowedRecords::All));
    });
}

#[test]
fn calls_have_the_acls_of_their_connection_and_nodes_need_only_cluster_action() {
    let mut cluster = started(1);
    cluster.create_acls(1, vec![allow("node", Operation::ClusterAction, ResourceKind::Cluster)]);
    cluster.kill_all();
    cluster.settings.push(ONLY_ADMIN.to_owned());
    cluster.start_all();
    let status = |node: usize, method: &'static str, target: &'static str| {
        let (addr, body) = (cluster.broker(node), schema(&node.to_string()));
        cluster.run(async move |rt| {
            let request = SchemaRegistryRequest { method, target, body: body.as_bytes() };
            let mut client = log_in(&rt, addr, "alice").await;
            let status = client.call(ApiKey::SchemaRegistry, 0, &request, |cur| {
                SchemaRegistryResponse::decode(cur, 0).expect("valid").status
            });
            status.await.expect("a response")
        })
    };
    assert_eq!(status(1, "POST", "/subjects/t-value/versions"), 403);
    let mut acl = allow("alice", Operation::Write, ResourceKind::Topic);
    acl.name = "t";
    cluster.create_acls(1, vec![acl]);
    for node in 1..=3 {
        assert_eq!(status(node, "POST", "/subjects/t-value/versions"), 200);
        assert_eq!(status(node, "GET", "/schemas/ids/1"), 200);
        assert_eq!(status(node, "POST", "/subjects/u-value/versions"), 403);
        assert_eq!(status(node, "DELETE", "/subjects/t-value"), 403);
        assert_eq!(status(node, "GET", "/config"), 403);
    }
}

#[test]
fn a_registry_at_another_broker_ends_the_retention_of_an_open_log() {
    let mut cluster = Cluster::seeded(1, &[CONTROLLER, BROKER, BROKER], &["alice"]);
    cluster.settings.push("log.retention.check.interval.ms=5000".to_owned());
    cluster.start_all();
    let addr = cluster.broker(1);
    let id = cluster.run(async move |rt| {
        let admin = &mut log_in(&rt, addr, "admin").await;
        create_named(admin, "_schemas", &[2], &[("retention.ms", "1000")]).await
    });
    cluster.crash(2, Crash::Kill);
    cluster.settings.push(REGISTRY.to_owned());
    cluster.start(2);
    cluster.pass(Duration::from_secs(30));
    cluster.run(async move |rt| {
        let admin = &mut log_in(&rt, addr, "admin").await;
        assert_eq!(one_node::append(admin, id, 0, 0).await, ErrorCode::NONE);
        rt.sleep(Duration::from_secs(20)).await;
        assert_eq!(fetch(admin, "_schemas", 0, 0, 0).await.0, ErrorCode::NONE);
    });
}
