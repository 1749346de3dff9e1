//! What Kubernetes does: it creates and deletes pods, keeps their volumes, and restarts their processes.

use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use engine::rt::sim::{Crash, FileTree, NodeId, World};
use net_node::boot::ExitCode;

use super::restore::Snapshot;
use super::{OWN, Run};
use crate::node::Node;
use crate::requests::Terminal;

/// One installation of the chart.
pub(super) struct Release {
    pub(super) name: char,
    pub(super) pods: Range<usize>,
    /// The number of the release's namespace, which is part of its pods' names.
    pub(super) namespace: u32,
    pub(super) is_installed: bool,
}

/// A place in a release. Its volume is the disk of the node's machine.
pub(super) struct Pod {
    pub(super) node: Node,
    /// `None` while the pod does not exist.
    pub(super) address: Option<IpAddr>,
    /// When the pod's process starts, if it is waiting for that.
    starts_at: Option<Duration>,
    is_terminating: bool,
    pub(super) clock_ahead_ms: i64,
    pub(super) snapshot: Snapshot,
}

/// How a pod ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Shutdown,
    Kill,
    PowerLoss,
}

impl Release {
    pub(super) fn new(name: char, pods: Range<usize>) -> Self {
        Self { name, pods, namespace: 0, is_installed: false }
    }
}

impl Pod {
    pub(super) fn new(world: &Rc<World>, seed: u64, has_proxy: bool) -> Self {
        let mut node = Node::new(Rc::clone(world), seed, Vec::new());
        node.crash(Crash::Kill);
        world.set_address(node.machine, None);
        if has_proxy {
            world.add_proxy(node.machine);
        }
        let (address, starts_at, snapshot) = (None, None, Snapshot::None);
        Self { node, address, starts_at, is_terminating: false, clock_ahead_ms: 0, snapshot }
    }
}

impl Run {
    pub(super) fn release_of(&self, pod: usize) -> &Release {
        self.releases.iter().find(|it| it.pods.contains(&pod)).expect("every pod has one")
    }

    /// A pod's name, such as `a0`.
    pub(super) fn name(&self, pod: usize) -> String {
        let release = self.release_of(pod);
        format!("{}{}", release.name, pod - release.pods.start)
    }

    pub(super) fn host(&self, pod: usize) -> String {
        format!("{}.space{}.invalid", self.name(pod), self.release_of(pod).namespace)
    }

    pub(super) fn machine(&self, pod: usize) -> NodeId {
        self.pods[pod].node.machine
    }

    /// Where clients reach a pod.
    pub(super) fn address(&self, pod: usize) -> Option<SocketAddr> {
        Some(SocketAddr::new(self.pods[pod].address?, BROKER_PORT))
    }

    /// The operator's names are always right, as are those of the clients.
    pub(super) fn terminal(&self) -> Terminal<'_> {
        Terminal { world: &self.world, hosts: self.shared.hosts.borrow().clone() }
    }

    /// The pods of a release in any order.
    pub(super) fn shuffled(&mut self, release: usize) -> Vec<usize> {
        let mut pods: Vec<_> = self.releases[release].pods.clone().collect();
        pods.sort_by_cached_key(|_| self.rng.next());
        pods
    }

    /// Creates a pod unless it exists. Its process starts a little later.
    pub(super) fn create(&mut self, pod: usize) {
        if self.pods[pod].address.is_some() {
            return;
        }
        let reuses = self.rng.below(8) < self.site.reuse_in_eight;
        let (address, is_reused) = self.names.allocate(&mut self.rng, pod, reuses);
        self.count(if is_reused {
            "pods at another pod's address"
        } else {
            "pods at an address of their own"
        });
        let (host, now) = (self.host(pod), self.now());
        self.say(|| format!("{host} is created at {address}, on {}", self.machine(pod)));
        self.world.set_address(self.machine(pod), Some(address));
        self.names.publish(now, pod, &host, Some(address));
        if self.releases[OWN].pods.contains(&pod) {
            self.shared.bootstrap.borrow_mut().push(SocketAddr::new(address, BROKER_PORT));
        }
        self.shared.hosts.borrow_mut().insert(host, address);
        self.pods[pod].address = Some(address);
        self.pods[pod].starts_at = Some(now + Duration::from_millis(*self.rng.pick(&[0, 0, 500])));
    }

    /// Creates the missing pods of a release, nearly at once.
    pub(super) fn create_all(&mut self, release: usize) {
        for pod in self.shuffled(release) {
            if self.pods[pod].address.is_none() {
                self.create(pod);
                let pause = *self.rng.pick(&[0, 0, 20, 1_000]);
                self.wait(Duration::from_millis(pause));
            }
        }
    }

    /// Ends these pods together, and releases their addresses.
    pub(super) fn delete(&mut self, pods: &[usize], end: End) {
        for &pod in pods {
            self.say(|| format!("{} is deleted: {end:?}", self.name(pod)));
            (self.pods[pod].is_terminating, self.pods[pod].starts_at) = (true, None);
            if end == End::Shutdown {
                self.pods[pod].node.stop();
            }
        }
        if end == End::Shutdown {
            self.wait_until(GRACE, &|run| pods.iter().all(|it| run.pods[*it].node.has_ended()));
        }
        for &pod in pods {
            let crash = if end == End::PowerLoss { Crash::PowerLoss } else { Crash::Kill };
            self.pods[pod].node.crash(crash);
            self.pods[pod].is_terminating = false;
            let Some(address) = self.pods[pod].address.take() else { continue };
            let (host, now) = (self.host(pod), self.now());
            self.world.set_address(self.machine(pod), None);
            self.names.release(address, pod);
            self.shared.hosts.borrow_mut().remove(&host);
            self.shared.bootstrap.borrow_mut().retain(|it| it.ip() != address);
            // Otherwise the record stays until the next pod of that name replaces it.
            if self.rng.one_in(2) {
                self.names.publish(now, pod, &host, None);
            }
        }
    }

    /// Gives a pod that does not exist a volume with these files.
    pub(super) fn replace_volume(&self, pod: usize, files: &FileTree) {
        // The clients write no files, so their machine's disk serves as an empty one.
        self.world.restore(self.machine(pod), &self.world.back_up(NodeId(0)));
        self.world.load_files(self.machine(pod), files).expect("the disk is empty");
    }

    fn start(&mut self, pod: usize) {
        let first = self.release_of(pod).pods.clone().take(3);
        let join: Vec<_> = first.map(|it| format!("{}:{BROKER_PORT}", self.host(it))).collect();
        let own = [
            format!("odradek.join={}", join.join(",")),
            format!("advertised.listeners=PLAINTEXT://{}:{BROKER_PORT}", self.host(pod)),
            format!("default.replication.factor={}", join.len()),
        ];
        let settings = SETTINGS.iter().map(|it| (*it).to_owned()).chain(own).collect();
        self.pods[pod].node.configure(settings);
        self.pods[pod].node.start(if self.world.random_u64().is_multiple_of(8) { 2 } else { 1 });
    }

    /// Lets time pass until `done` or for `longest`, and returns whether `done` was reached.
    pub(super) fn wait_until(&mut self, longest: Duration, done: &dyn Fn(&Self) -> bool) -> bool {
        let limit = self.now() + longest;
        while !done(self) {
            if self.now() >= limit {
                return false;
            }
            self.tend();
            self.world.run_for(TICK.min(limit - self.now()));
        }
        true
    }

    pub(super) fn wait(&mut self, time: Duration) {
        self.wait_until(time, &|_| false);
    }

    /// Does what is due. A process that has exited is restarted, whatever its exit code.
    fn tend(&mut self) {
        let now = self.now();
        self.names.advance(now);
        for pod in 0..self.pods.len() {
            self.take_snapshot_if_due(pod);
            if self.pods[pod].starts_at.take_if(|at| *at <= now).is_some() {
                self.start(pod);
            }
            let Pod { node, is_terminating: false, .. } = &self.pods[pod] else { continue };
            let Some(code) = node.exit_code() else { continue };
            let why = node.why_ended().unwrap_or_default();
            let exit = format!("{} exits with code {}: {why}", self.name(pod), code as u8);
            self.say(|| exit.clone());
            // The other codes call for an operator, and only a restore gives one something to do.
            if code != ExitCode::Failed && !self.shared.has_two_histories.get() {
                self.shared.history.borrow_mut().violate(now, "alive", exit);
                self.pods[pod].is_terminating = true;
                continue;
            }
            self.pods[pod].node.crash(Crash::Kill);
            self.pods[pod].starts_at = Some(now + RESTART_DELAY);
        }
    }
}

pub(super) const BROKER_PORT: u16 = 9092;
pub(super) const CONTROLLER_PORT: u16 = 9093;
const TICK: Duration = Duration::from_millis(100);
/// How long a clean shutdown may take before the process is killed.
const GRACE: Duration = Duration::from_secs(8);
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// The chart's settings, and short timeouts, so that little idle time has to be simulated.
const SETTINGS: [&str; 12] = [
    "odradek.cluster=true",
    "listeners=PLAINTEXT://:9092",
    "inter.broker.listener.name=PLAINTEXT",
    "auto.create.topics.enable=false",
    "broker.session.timeout.ms=3000",
    "broker.heartbeat.interval.ms=750",
    "replica.lag.time.max.ms=4000",
    "metadata.max.idle.interval.ms=20000",
    "transaction.state.log.num.partitions=2",
    "log.cleaner.dedupe.buffer.size=1048576",
    // Replicas are compared batch by batch, and each would compact at its own time.
    "log.cleaner.min.compaction.lag.ms=31536000000",
    // Then the segments show which records a disk has.
    "odradek.journal.bytes=0",
];
