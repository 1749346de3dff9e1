//! One process among those that are started: a broker that is its own controller, or a node of a cluster
//! that has a controller beside its brokers.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use super::{Places, Program, StartSpec, free_address, kafka};
use crate::access::Access;
use crate::control::Control;

#[derive(Debug)]
pub(super) struct Node {
    child: Child,
    pub(super) address: String,
    home: PathBuf,
    role: Role,
}

/// What a node is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Broker and controller in one.
    Alone,
    /// The controller of a cluster, and nothing else.
    Controller,
    /// A broker with this id, and where its controller is.
    Broker(usize, String),
    /// One of several controllers: its place among their addresses.
    Voter(usize, Vec<String>),
}

impl Role {
    /// The settings of a cluster, which are the same for all programs; none for a broker alone.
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
    /// Starts one on a free port, in a folder of its own below `home`.
    pub(super) fn start(
        role: Role,
        spec: &StartSpec,
        home: &Path,
        places: &Places,
    ) -> Result<Self> {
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
        let child = launch(&role, spec, &home, &address, places)?;
        Ok(Self { child, address, home, role })
    }

    /// Starts one that has ended, on the same data and port.
    pub(super) fn start_again(&mut self, spec: &StartSpec, places: &Places) -> Result<()> {
        self.child = launch(&self.role, spec, &self.home, &self.address, places)?;
        Ok(())
    }

    pub(super) fn is_broker(&self) -> bool {
        matches!(self.role, Role::Alone | Role::Broker(..))
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Waits until it knows of so many brokers.
    pub(super) fn wait_ready(
        &mut self,
        brokers: usize,
        label: &str,
        access: &Access,
    ) -> Result<()> {
        let started = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait()? {
                bail!("{label} ended: {status}\n{}", self.log_tail());
            }
            // Ready is who knows of a broker, not who merely listens.
            let ready = Control::open(&self.address, access).and_then(|mut it| it.knows(brokers));
            if matches!(ready, Ok(true)) {
                return Ok(());
            }
            if started.elapsed() > START_LIMIT {
                bail!("{label} does not serve after {START_LIMIT:?}\n{}", self.log_tail());
            }
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Sends a signal, and waits for its end.
    pub(super) fn end(&mut self, signal: Signal) -> Result<()> {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        kill_process(pid.context("a child has a process id")?, signal)?;
        let asked = Instant::now();
        while self.child.try_wait()?.is_none() {
            if asked.elapsed() > STOP_LIMIT {
                self.child.kill()?;
            }
            thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    fn log_tail(&self) -> String {
        let log = fs::read_to_string(self.home.join("log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(20)..].join("\n")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn launch(
    role: &Role,
    spec: &StartSpec,
    home: &Path,
    address: &str,
    places: &Places,
) -> Result<Child> {
    let log = File::options().append(true).create(true).open(home.join("log"))?;
    let protocol = places.protocol();
    let mut settings = role.settings(address, protocol);
    let mut command = match &spec.program {
        Program::Kafka => {
            let is_alone = settings.is_empty();
            settings.extend_from_slice(&spec.settings);
            match is_alone {
                true => kafka::command(home, (protocol, address), &settings, &places.home)?,
                false => kafka::command_of_cluster(home, &settings, CLUSTER, &places.home)?,
            }
        }
        Program::Odradek(path) => {
            let program = path.as_ref().or(places.odradek.as_ref());
            let mut command = Command::new(program.context("which odradek to start is not said")?);
            command.arg("serve").arg("--data").arg(home.join("data"));
            match settings.is_empty() {
                true => settings.push(format!("listeners={protocol}://{address}")),
                // Several on one machine cannot share a port for metrics.
                false => settings.extend([
                    format!("cluster.id={CLUSTER}"),
                    "odradek.admin.listener=127.0.0.1:0".to_owned(),
                ]),
            }
            settings.extend_from_slice(&spec.settings);
            for setting in &settings {
                command.args(["--set", setting]);
            }
            command
        }
    };
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    command.spawn().with_context(|| format!("{:?}", command.get_program()))
}

/// The id of every cluster that is started here: their nodes know each other by address.
pub(crate) const CLUSTER: &str = "b2RyYWRlay1wZXJmLXJ1bg";
const CONTROLLER: &str = "CONTROLLER";
/// Far above those of brokers.
pub(crate) const CONTROLLER_ID: usize = 1000;
/// A JVM needs seconds, and on a busy machine many.
const START_LIMIT: Duration = Duration::from_secs(120);
const STOP_LIMIT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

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
