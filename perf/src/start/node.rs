//! One started process: a combined broker and controller, or a node of a cluster with a dedicated
//! controller.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use super::cleanup::{Handle, Process};
use super::memory::Group;
use super::{Places, Program, StartSpec, free_address, kafka};
use crate::access::Access;
use crate::control::Control;

#[derive(Debug)]
pub(super) struct Node {
    process: Process,
    /// The node's control group. This follows `process`, because only an empty group can be removed.
    group: Option<Group>,
    /// The program, and the settings of this node.
    spec: StartSpec,
    pub(super) address: String,
    home: PathBuf,
    role: Role,
}

/// Where a running node of Odradek can be observed.
#[derive(Debug)]
pub(crate) struct NodeView {
    /// The node's name in reports.
    pub(crate) name: String,
    pub(crate) pid: u32,
    pub(crate) data: PathBuf,
    pub(crate) admin_address: String,
}

/// A node as another thread sees it.
#[derive(Debug)]
pub(super) struct Watched {
    process: Handle,
    address: String,
    home: PathBuf,
}

/// The role of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Broker and controller in one.
    Alone,
    /// The dedicated controller of a cluster.
    Controller,
    /// A broker with this id and this controller address.
    Broker(usize, String),
    /// One of several controllers: its index, and the addresses of all.
    Voter(usize, Vec<String>),
}

impl Role {
    /// The cluster settings for this role, which are the same for Odradek and Kafka; empty for a
    /// single node.
    fn settings(&self, address: &str, protocol: &str) -> Vec<String> {
        let (role, id, listener, controllers) = match self {
            Self::Alone => return Vec::new(),
            Self::Controller => ("controller", CONTROLLER_ID, CONTROLLER, vec![address.to_owned()]),
            Self::Broker(id, controller) => ("broker", *id, protocol, vec![controller.clone()]),
            Self::Voter(place, all) => {
                ("controller", CONTROLLER_ID + place, CONTROLLER, all.clone())
            }
        };
        let voters = (CONTROLLER_ID..).zip(controllers).map(|(id, at)| format!("{id}@{at}"));
        vec![
            format!("process.roles={role}"),
            format!("node.id={id}"),
            format!("listeners={listener}://{address}"),
            format!("listener.security.protocol.map={protocol}:{protocol},{CONTROLLER}:PLAINTEXT"),
            format!("controller.listener.names={CONTROLLER}"),
            format!("controller.quorum.voters={}", voters.collect::<Vec<_>>().join(",")),
        ]
    }
}

impl Node {
    /// Starts a node on a free port, in its own folder under `home`.
    pub(super) fn start(role: Role, spec: StartSpec, home: &Path, places: &Places) -> Result<Self> {
        let address = match &role {
            Role::Voter(place, all) => all[*place].clone(),
            _ => free_address()?,
        };
        let home = match &role {
            Role::Alone => home.to_owned(),
            Role::Controller => home.join("controller"),
            Role::Broker(id, _) => home.join(format!("broker-{id}")),
            Role::Voter(place, _) => home.join(format!("controller-{place}")),
        };
        fs::create_dir_all(&home).with_context(|| home.display().to_string())?;
        let group = places.limit.as_ref().map(|limit| limit.group(&address)).transpose()?;
        let process = launch(&role, &spec, &home, &address, places, group.as_ref())?;
        Ok(Self { process, group, spec, address, home, role })
    }

    /// Restarts a stopped node on the same data and port.
    pub(super) fn start_again(&mut self, places: &Places) -> Result<()> {
        let group = self.group.as_ref();
        self.process = launch(&self.role, &self.spec, &self.home, &self.address, places, group)?;
        Ok(())
    }

    pub(super) fn is_broker(&self) -> bool {
        matches!(self.role, Role::Alone | Role::Broker(..))
    }

    pub(super) fn view(&self) -> Result<NodeView> {
        let name = match &self.role {
            Role::Alone => "node".to_owned(),
            Role::Controller => "controller".to_owned(),
            Role::Broker(id, _) => format!("broker {id}"),
            Role::Voter(place, _) => format!("controller {place}"),
        };
        let (data, admin_address) = (self.home.join("data"), self.admin_address()?);
        Ok(NodeView { name, pid: self.pid(), data, admin_address })
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.child().id()
    }

    /// The address of Odradek's admin listener, which it prints just after it becomes ready.
    pub(super) fn admin_address(&self) -> Result<String> {
        let started = Instant::now();
        loop {
            let log = fs::read_to_string(self.home.join("log")).unwrap_or_default();
            let mut lines = log.split_inclusive('\n').rev();
            let found = lines.find_map(|line| line.strip_circumfix(ADMIN_ON, '\n'));
            if let Some(address) = found {
                return Ok(address.to_owned());
            }
            if started.elapsed() > ADMIN_LIMIT {
                bail!("no admin listener after {ADMIN_LIMIT:?}\n{}", self.log_tail());
            }
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Waits until the node's metadata lists `brokers` brokers. That never happens if one of `all` has ended.
    pub(super) fn wait_ready(
        &self,
        brokers: usize,
        label: &str,
        access: &Access,
        all: &[Self],
    ) -> Result<()> {
        let started = Instant::now();
        loop {
            if let Some(status) = self.process.child().try_wait()? {
                bail!("{label} ended: {status}\n{}", self.log_tail());
            }
            if let Some(ending) = all.iter().find_map(Self::ending) {
                bail!(ending);
            }
            // A node is ready when its metadata lists the brokers, not merely when it listens.
            let ready = Control::open(&self.address, access).and_then(|mut it| it.knows(brokers));
            if matches!(ready, Ok(true)) {
                return Ok(());
            }
            if started.elapsed() > START_LIMIT {
                bail!("{label} is not ready after {START_LIMIT:?}\n{}", self.log_tail());
            }
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Sends a signal, unless the process has ended.
    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        let mut child = self.process.child();
        // Once the child has been waited for, its id may be another process's.
        if child.try_wait()?.is_none() {
            let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
            kill_process(pid.context("the started process has no valid process id")?, signal)?;
        }
        Ok(())
    }

    /// Sends a signal and waits for the process to exit.
    pub(super) fn end(&self, signal: Signal) -> Result<()> {
        self.signal(signal)?;
        let requested = Instant::now();
        while self.process.child().try_wait()?.is_none() {
            if requested.elapsed() > STOP_LIMIT {
                self.process.child().kill()?;
            }
            thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    /// How the process has ended, with the end of its log; `None` while it runs.
    pub(super) fn ending(&self) -> Option<String> {
        self.watched().ending()
    }

    pub(super) fn watched(&self) -> Watched {
        Watched {
            process: self.process.handle(),
            address: self.address.clone(),
            home: self.home.clone(),
        }
    }

    fn log_tail(&self) -> String {
        log_tail(&self.home)
    }
}

impl Watched {
    /// How the process has ended, with the end of its log; `None` while it runs.
    pub(super) fn ending(&self) -> Option<String> {
        let status = self.process.status()?;
        let log = fs::read_to_string(self.home.join("log")).unwrap_or_default();
        // The lines of a shutdown may follow its cause.
        let cause = log.lines().find(|line| line.contains("ERROR") || line.contains("panicked"));
        let (address, cause) = (&self.address, cause.unwrap_or("no error is logged"));
        Some(format!(
            "the node at {address} has ended with {status}: {cause}\n{}",
            log_tail(&self.home)
        ))
    }

    pub(super) fn kill(&self) {
        self.process.kill();
    }
}

fn log_tail(home: &Path) -> String {
    let log = fs::read_to_string(home.join("log")).unwrap_or_default();
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(20)..].join("\n")
}

fn launch(
    role: &Role,
    spec: &StartSpec,
    home: &Path,
    address: &str,
    places: &Places,
    group: Option<&Group>,
) -> Result<Process> {
    let log = File::options().append(true).create(true).open(home.join("log"))?;
    let mut command = command(role, spec, home, address, places, group)?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    Process::spawn(&mut command).with_context(|| format!("{:?}", command.get_program()))
}

fn command(
    role: &Role,
    spec: &StartSpec,
    home: &Path,
    address: &str,
    places: &Places,
    group: Option<&Group>,
) -> Result<Command> {
    let protocol = places.protocol();
    let mut settings = role.settings(address, protocol);
    let mut command = match &spec.program {
        Program::Kafka(release) => {
            let libs = kafka::libs(&places.home, release)?;
            let is_alone = settings.is_empty();
            settings.extend_from_slice(&spec.settings);
            match is_alone {
                true => kafka::command(home, (protocol, address), &settings, &libs)?,
                false => kafka::command_of_cluster(home, &settings, CLUSTER, &libs)?,
            }
        }
        Program::Odradek(path) => {
            let program = path.as_ref().or(places.odradek.as_ref());
            let mut command = Command::new(program.context("no odradek binary was given")?);
            command.arg("serve").arg("--data").arg(home.join("data"));
            match settings.is_empty() {
                true => settings.push(format!("listeners={protocol}://{address}")),
                false => settings.push(format!("cluster.id={CLUSTER}")),
            }
            // On the default port, this node would pass the health checks of the machine's real
            // node, which would then start without that port.
            settings.push("odradek.admin.listener=127.0.0.1:0".to_owned());
            settings.extend_from_slice(&spec.settings);
            for setting in &settings {
                command.args(["--set", setting]);
            }
            command
        }
    };
    if let Some(group) = group {
        command = group.around(&command);
    }
    super::settings::withhold(&mut command, std::env::vars_os().map(|(name, _)| name));
    if matches!(spec.program, Program::Odradek(_)) {
        // The console leaves its default port free too. It stays on where it needs no further
        // settings, because its memory counts.
        let console = if places.tls.is_none() { "127.0.0.1:0" } else { "" };
        command.env("KAFKA_ODRADEK_CONSOLE_LISTENER", console);
    }
    Ok(command)
}

/// The cluster id of every started cluster. One id is enough, because nodes find each other by
/// address.
pub(crate) const CLUSTER: &str = "b2RyYWRlay1wZXJmLXJ1bg";
const CONTROLLER: &str = "CONTROLLER";
/// The first controller's node id, far above the brokers' ids.
pub(crate) const CONTROLLER_ID: usize = 1000;
/// The startup timeout. A JVM needs seconds to start, and much longer on a busy machine.
const START_LIMIT: Duration = Duration::from_secs(120);
const ADMIN_LIMIT: Duration = Duration::from_secs(30);
const ADMIN_ON: &str = "odradek admin on ";
const STOP_LIMIT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_broker_leaves_the_default_ports_to_a_real_node() {
        let places = Places { home: "home".into(), odradek: None, tls: None, limit: None };
        let spec = "a=/opt/odradek".parse().expect("valid");
        let command = command(&Role::Alone, &spec, &places.home, "127.0.0.1:1", &places, None);
        let command = command.expect("a program is given");
        assert!(command.get_args().any(|it| it == "odradek.admin.listener=127.0.0.1:0"));
        let console = command.get_envs().find(|it| it.0 == "KAFKA_ODRADEK_CONSOLE_LISTENER");
        assert_eq!(console.and_then(|it| it.1?.to_str()), Some("127.0.0.1:0"));
    }

    #[test]
    fn the_nodes_of_a_cluster_know_their_controller() {
        assert!(Role::Alone.settings("127.0.0.1:1", "SSL").is_empty());
        let of_controller = Role::Controller.settings("127.0.0.1:1", "PLAINTEXT");
        let broker = Role::Broker(2, "127.0.0.1:1".to_owned());
        let of_broker = broker.settings("127.0.0.1:5", "PLAINTEXT");
        let voters = "controller.quorum.voters=1000@127.0.0.1:1".to_owned();
        assert!(of_controller.contains(&voters) && of_broker.contains(&voters));
        assert!(of_controller.contains(&"listeners=CONTROLLER://127.0.0.1:1".to_owned()));
        assert!(of_broker.contains(&"listeners=PLAINTEXT://127.0.0.1:5".to_owned()));
    }
}
