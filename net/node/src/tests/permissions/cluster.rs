//! A simulated cluster with PLAIN logins on all listeners. Its nodes log in as `node`.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use config::Config;
use engine::ids::CoreId;
use engine::rt::Rt;
use engine::rt::sim::{Crash, NodeId, SimOptions, World};
use net_core::core::authorizer::{CLUSTER, Operation, ResourceKind};
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::create_acls::{AclCreation, CreateAclsRequest, CreateAclsResponse};
use wire::msg::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use wire::msg::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use wire::msg::sasl_handshake::SaslHandshakeRequest;

use crate::boot::{self, Handle};
use crate::testing::Client;

pub(crate) const BOTH: &str = "broker,controller";
pub(crate) const BROKER: &str = "broker";
pub(crate) const CONTROLLER: &str = "controller";
/// The setting with which the nodes are not super users.
pub(crate) const ONLY_ADMIN: &str = "super.users=User:admin";
const CORES: usize = 2;

pub(crate) struct Cluster {
    pub(crate) world: World,
    nodes: Vec<Node>,
    users: Vec<String>,
    /// The settings for the next start of each node.
    pub(crate) settings: Vec<String>,
    /// If it is not empty, each node's whole configuration.
    pub(crate) configs: Vec<Config>,
}

struct Node {
    machine: NodeId,
    roles: &'static str,
    handle: Option<Handle>,
    is_ready: Arc<AtomicBool>,
}

impl Cluster {
    /// Nodes of these roles that have not started. `admin` and `node` are super users.
    pub(crate) fn new(roles: &[&'static str], users: &[impl AsRef<str>]) -> Self {
        Self::seeded(50, roles, users)
    }

    pub(crate) fn seeded(seed: u64, roles: &[&'static str], users: &[impl AsRef<str>]) -> Self {
        let world = World::new(seed, SimOptions::default());
        let node = |roles: &&'static str| Node {
            machine: world.add_node(CORES),
            roles,
            handle: None,
            is_ready: Arc::default(),
        };
        let nodes = roles.iter().map(node).collect();
        let users = users.iter().map(AsRef::as_ref).chain(["admin", "node"]).map(str::to_owned);
        Self { world, nodes, users: users.collect(), settings: Vec::new(), configs: Vec::new() }
    }

    pub(crate) fn broker(&self, node: usize) -> SocketAddr {
        SocketAddr::new(self.world.ip(self.nodes[node].machine), 9092)
    }

    pub(crate) fn controller(&self, node: usize) -> SocketAddr {
        SocketAddr::new(self.world.ip(self.nodes[node].machine), 9093)
    }

    /// Starts all nodes, and waits until they serve.
    pub(crate) fn start_all(&mut self) {
        (0..self.nodes.len()).for_each(|node| self.start(node));
        let are_ready = || self.nodes.iter().all(|node| node.is_ready.load(Ordering::Relaxed));
        assert!(self.world.run_until(Duration::from_secs(50), are_ready), "all nodes start");
        self.pass(Duration::from_secs(2));
    }

    pub(crate) fn start(&mut self, node: usize) {
        let is_ready = Arc::<AtomicBool>::default();
        self.nodes[node].is_ready = Arc::clone(&is_ready);
        let ready = move |_| is_ready.store(true, Ordering::Relaxed);
        let config = self.configs.get(node).cloned().unwrap_or_else(|| self.config(node));
        let (starts, handle) = boot::core_starts(config, CORES, ready);
        self.nodes[node].handle = Some(handle);
        for (core, start) in (0..).map(CoreId).zip(starts) {
            self.world.start_core(self.nodes[node].machine, core, move |rt| async move {
                boot::run(rt, start).await.expect("the node runs");
            });
        }
    }

    pub(crate) fn kill_all(&mut self) {
        (0..self.nodes.len()).for_each(|node| self.crash(node, Crash::Kill));
    }

    pub(crate) fn crash(&mut self, node: usize, kind: Crash) {
        self.world.crash(self.machine(node), kind);
        self.world.restart(self.machine(node));
        self.nodes[node].handle = None;
    }

    pub(crate) fn machine(&self, node: usize) -> NodeId {
        self.nodes[node].machine
    }

    pub(crate) fn handle(&self, node: usize) -> &Handle {
        self.nodes[node].handle.as_ref().expect("the node runs")
    }

    /// Stops all cores of a node for some time.
    pub(crate) fn hang(&self, node: usize, time: Duration) {
        (0..).take(CORES).for_each(|core| self.world.pause(self.machine(node), CoreId(core), time));
    }

    /// The value of a series among a node's metrics; 0 if there is none.
    pub(crate) fn series(&self, node: usize, name: &str) -> u64 {
        let report = self.handle(node).admin.call(true).expect("the node runs");
        self.world.run_until(Duration::from_secs(60), || !report.is_empty());
        let page = net_metrics::Renderer::new(net_metrics::Limits { topics: 0, lags: 0 }, 1)
            .page(&report.try_recv().expect("a report"), net_metrics::Form::Prometheus);
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.map_or(0, |it| it.parse::<f64>().expect("a number") as u64)
    }

    /// Removes the metadata log of a node that does not run.
    pub(crate) fn lose_metadata_log(&self, node: usize) {
        self.remove_dir(node, "/data/__cluster_metadata-0");
    }

    /// Removes a directory of a node that does not run.
    pub(crate) fn remove_dir(&self, node: usize, path: &'static str) {
        let rt = self.world.rt(self.nodes[node].machine, CoreId(0));
        let task = async move { rt.remove_dir_all(Path::new(path)).await };
        self.world.block_on(Duration::from_secs(60), task).expect("in time").expect("removed");
    }

    pub(crate) fn has_vote(&self, node: usize) -> bool {
        let rt = self.world.rt(self.nodes[node].machine, CoreId(0));
        let task = async move { rt.exists(Path::new("/data/odradek-no-vote")).await };
        !self.world.block_on(Duration::from_secs(60), task).expect("in time").expect("readable")
    }

    pub(crate) fn pass(&self, time: Duration) {
        self.run(async move |rt| rt.sleep(time).await);
    }

    pub(crate) fn run<T: 'static>(&self, client: impl AsyncFnOnce(Rt) -> T + 'static) -> T {
        let rt = self.world.client_rt();
        let task = async move { client(rt).await };
        self.world.block_on(Duration::from_mins(10), task).expect("the client ends in time")
    }

    /// Creates ACLs as the admin through a broker, and waits until all nodes have them.
    pub(crate) fn create_acls(&self, node: usize, acls: Vec<Acl>) {
        let addr = self.broker(node);
        self.run(async move |rt| {
            let creations = acls.iter().map(|acl| AclCreation {
                resource_type: acl.kind as i8,
                resource_name: acl.name,
                resource_pattern_type: 3,
                principal: &acl.principal,
                host: "*",
                operation: acl.operation.map_or(2, |operation| operation as i8),
                permission_type: if acl.allows { 3 } else { 2 },
            });
            let request = CreateAclsRequest { creations: creations.collect() };
            let mut admin = log_in(&rt, addr, "admin").await;
            let created = admin.call(ApiKey::CreateAcls, 3, &request, |cur| {
                let response = CreateAclsResponse::decode(cur, 3).expect("a response");
                response.results.iter().filter(|result| result.error_code == 0).count()
            });
            assert_eq!(created.await, Some(acls.len()));
            rt.sleep(Duration::from_secs(1)).await;
        });
    }

    fn config(&self, node: usize) -> Config {
        let roles = self.nodes[node].roles;
        let voters = (0..self.nodes.len()).filter(|node| self.nodes[*node].roles != BROKER);
        let voters: Vec<_> =
            voters.map(|at| format!("{}@{}", at + 1, self.controller(at))).collect();
        let listeners = [
            (roles != CONTROLLER).then(|| format!("CLIENT://{}", self.broker(node))),
            (roles != BROKER).then(|| format!("CONTROLLER://{}", self.controller(node))),
        ];
        let listeners: Vec<_> = listeners.into_iter().flatten().collect();
        let users: Vec<_> =
            self.users.iter().map(|user| format!("user_{user}=\"secret\"")).collect();
        let login = format!(
            "plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"node\" password=\"secret\" {};",
            users.join(" ")
        );
        let mut builder = Config::builder()
            .set("log.dirs=/data")
            .set("cluster.id=AAAAAAAAAAAAAAAAAAAAAg")
            .set(&format!("node.id={}", node + 1))
            .set(&format!("process.roles={roles}"))
            .set(&format!("listeners={}", listeners.join(",")))
            .set(&format!("controller.quorum.voters={}", voters.join(",")))
            .set("controller.listener.names=CONTROLLER")
            .set("listener.security.protocol.map=CLIENT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT")
            .set("sasl.enabled.mechanisms=PLAIN")
            .set("sasl.mechanism.inter.broker.protocol=PLAIN")
            .set("sasl.mechanism.controller.protocol=PLAIN")
            .set(&format!("listener.name.controller.{login}"))
            .set("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .set("super.users=User:admin;User:node")
            .set("offsets.topic.num.partitions=1")
            .set("transaction.state.log.num.partitions=1");
        if roles != CONTROLLER {
            builder = builder
                .set("inter.broker.listener.name=CLIENT")
                .set(&format!("listener.name.client.{login}"));
        }
        let builder = self.settings.iter().fold(builder, |builder, set| builder.set(set));
        builder.build().expect("a test sets what is valid")
    }
}

/// An ACL for all hosts.
pub(crate) struct Acl {
    principal: String,
    pub(crate) allows: bool,
    /// The operation; `None` for all.
    operation: Option<Operation>,
    kind: ResourceKind,
    pub(crate) name: &'static str,
}

/// Allows an operation, or all, on every resource of a kind.
pub(crate) fn allow(
    user: &str,
    operation: impl Into<Option<Operation>>,
    kind: ResourceKind,
) -> Acl {
    let name = if kind == ResourceKind::Cluster { CLUSTER } else { "*" };
    Acl { principal: format!("User:{user}"), allows: true, operation: operation.into(), kind, name }
}

/// Like [`allow`], for the members of a group.
pub(crate) fn allow_group(group: &str, operation: Operation, kind: ResourceKind) -> Acl {
    Acl { principal: format!("Group:{group}"), ..allow("", operation, kind) }
}

pub(crate) async fn log_in(rt: &Rt, addr: SocketAddr, user: &str) -> Client {
    let mut client = Client::connect(rt, addr).await;
    let handshake = SaslHandshakeRequest { mechanism: "PLAIN" };
    client.call(ApiKey::SaslHandshake, 1, &handshake, |_| ()).await.expect("a response");
    let message = format!("\0{user}\0secret");
    let request = SaslAuthenticateRequest { auth_bytes: message.as_bytes() };
    let code = client.call(ApiKey::SaslAuthenticate, 1, &request, |cur| {
        SaslAuthenticateResponse::decode(cur, 1).expect("a response").error_code
    });
    assert_eq!(code.await, Some(0), "{user} logs in");
    client
}

/// The node id of the coordinator of `t`, a group for `key_type` 0 and a transactional id for 1.
/// The broker creates the coordinator's internal topic if needed.
pub(crate) async fn find_coordinator(rt: &Rt, client: &mut Client, key_type: i8) -> i32 {
    let request = FindCoordinatorRequest { key: "t", key_type, ..Default::default() };
    let mut last = ErrorCode::NONE;
    for _ in 0..100 {
        let found = client.call(ApiKey::FindCoordinator, 2, &request, |cur| {
            let response = FindCoordinatorResponse::decode(cur, 2).expect("a response");
            (ErrorCode(response.error_code), response.node_id)
        });
        let node;
        (last, node) = found.await.expect("a response");
        rt.sleep(Duration::from_millis(500)).await;
        if last.is_ok() {
            return node;
        }
    }
    panic!("no coordinator: {}", last.name());
}
