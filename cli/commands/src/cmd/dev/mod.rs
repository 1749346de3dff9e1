//! `odradek dev`: runs a cluster in one terminal, and lets the user kill and restart its nodes.

mod layout;
mod process;

use std::io::{self, Write};
use std::process::{Child, Command, ExitStatus};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use client::conn::Access;
use client::facts;
use client::interrupt::Interrupt;
use config::input::{SETTINGS_BYTES_MAX, read_line};
use operations::survey;
use operations::words;

use self::layout::Layout;
use crate::args::DevArgs;

/// What the threads that read report.
enum Event {
    Typed(String),
    /// A line on a node's standard output.
    Printed(u16, String),
}

/// The running cluster. Dropping it ends all nodes.
struct Dev<'a> {
    layout: Layout,
    settings: &'a [String],
    /// By node id, from 1 on.
    nodes: Vec<Node>,
    events: (SyncSender<Event>, Receiver<Event>),
    interrupt: Interrupt,
}

#[derive(Default)]
struct Node {
    child: Option<Child>,
    is_ready: bool,
    admin: Option<String>,
    registry: Option<String>,
}

/// Prints a line. The nodes go on if nobody reads it.
macro_rules! say {
    ($($text:tt)*) => { drop(writeln!(io::stdout(), $($text)*)) };
}

/// Starts a console for these bootstrap servers, and returns its URL; `None` if there is to be none.
pub type ServeConsole = Box<dyn FnOnce(String) -> io::Result<Option<String>>>;

/// Runs the cluster until the user ends it.
pub fn run(args: &DevArgs, serve_console: ServeConsole) -> Result<()> {
    let layout = Layout::prepare(args)?;
    let nodes = (0..layout.nodes).map(|_| Node::default()).collect();
    let (events, interrupt) = (mpsc::sync_channel(EVENTS_MAX), Interrupt::watch());
    let mut dev = Dev { layout, settings: &args.set, nodes, events, interrupt };
    if dev.start_all()? {
        dev.introduce(serve_console(dev.layout.addresses(None))?);
        read_commands(dev.events.0.clone());
        dev.serve();
    }
    Ok(())
}

fn read_commands(events: SyncSender<Event>) {
    // SAFETY: sets a signal's disposition to "ignore"; no handler, no memory involved.
    // A background job that reads its terminal then gets an error, instead of being stopped.
    unsafe { libc::signal(libc::SIGTTIN, libc::SIG_IGN) };
    thread::spawn(move || {
        let next = || read_line(&mut io::stdin().lock(), SETTINGS_BYTES_MAX).ok().flatten();
        let lines = std::iter::from_fn(next).map_while(|line| String::from_utf8(line).ok());
        lines.map(Event::Typed).all(|event| events.send(event).is_ok())
    });
}

impl Dev<'_> {
    /// Starts the nodes, and waits until any one may fail. Returns `false` after a signal.
    fn start_all(&mut self) -> Result<bool> {
        say!("Starting {} …", words::count(usize::from(self.layout.nodes), "node", "nodes"));
        // No former cluster can call a node that has never run.
        let at_once = self.layout.is_new.then(|| "odradek.cluster.listen.ms=0".to_owned());
        let settings: Vec<_> = at_once.into_iter().chain(self.settings.iter().cloned()).collect();
        (1..=self.layout.nodes).try_for_each(|id| self.start(id, &settings))?;
        let mut deadline = None;
        while self.interrupt.requested().is_none() {
            while let Ok(Event::Printed(id, line)) = self.events.1.recv_timeout(POLL_INTERVAL) {
                self.note(id, &line);
            }
            if let Some((id, status)) = self.exited() {
                let why = process::last_words(&self.layout, id);
                ensure!(
                    process::was_removed(&why) && self.running().count() > 0,
                    "node {id} did not start ({status}): {why}"
                );
                say!("Node {id} was removed from the cluster, and stays off.");
            }
            if self.running().all(|(_, node)| node.is_ready) {
                let deadline = *deadline.get_or_insert_with(|| Instant::now() + VOTERS_TIMEOUT);
                // A node prints its registry's URL after its ready line.
                let has_urls = self.layout.registry(1).is_none()
                    || self.running().all(|(_, node)| node.registry.is_some());
                if has_urls && self.has_voters() || Instant::now() >= deadline {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn running(&self) -> impl Iterator<Item = (u16, &Node)> {
        (1..).zip(&self.nodes).filter(|(_, node)| node.child.is_some())
    }

    /// The addresses of the running nodes, with commas between them.
    fn servers(&self) -> String {
        self.running().map(|(id, _)| self.layout.address(id)).collect::<Vec<_>>().join(",")
    }

    /// Whether every node knows three voters, if there are so many nodes.
    fn has_voters(&self) -> bool {
        let servers = self.servers();
        let access = Access { servers, client_id: "odradek-dev".to_owned(), ..Access::default() };
        let knows_three = |facts: &Result<survey::Facts, _>| {
            facts.as_ref().is_ok_and(|facts| facts.quorum.voters.len() >= 3)
        };
        self.running().count() < 3
            || facts::survey(&access, 0, Duration::from_secs(2))
                .is_ok_and(|survey| survey.has_controller && survey.nodes.values().all(knows_three))
    }

    fn introduce(&self, console: Option<String>) {
        let servers = self.servers();
        say!("odradek ready on {}\n", servers.replace(',', ", "));
        let mut registries = Vec::new();
        for (id, node) in self.running() {
            if let Some(url) = &node.registry {
                registries.push(url.clone());
            }
            let admin = node.admin.as_ref().map(|it| format!("  metrics http://{it}/metrics"));
            let (address, log) = (self.layout.address(id), self.layout.log(id));
            say!("  node {id}  {address}  log {}{}", log.display(), admin.unwrap_or_default());
        }
        if let Some(usual) = self.layout.busy_metrics {
            say!(
                "\nThe usual ports for metrics, from {usual} on, are in use, so this run has others."
            );
        }
        if let Some(url) = console {
            say!("\nodradek console on {url}");
        }
        match registries.is_empty() {
            true => say!("\nFor a schema registry, add --registry."),
            false => say!("\n{REGISTRY_ON}{}", registries.join(",")),
        }
        say!("\nIn another terminal:  export ODRADEK_BOOTSTRAP_SERVER={servers}\n\n{COMMANDS}");
    }

    /// Carries out commands, and reports on the nodes, until the user ends it.
    fn serve(&mut self) {
        while self.interrupt.requested().is_none() {
            match self.events.1.recv_timeout(POLL_INTERVAL) {
                Ok(Event::Typed(line)) if matches!(line.trim(), "quit" | "exit" | "q") => return,
                Ok(Event::Typed(line)) => self.obey(&line).unwrap_or_else(|why| say!("{why:#}")),
                Ok(Event::Printed(id, line)) if self.note(id, &line) => say!("Node {id} is ready."),
                // With port 0, a restarted node has another URL.
                Ok(Event::Printed(id, line)) if line.starts_with(REGISTRY_ON) => {
                    say!("Node {id} serves schemas on {}", &line[REGISTRY_ON.len()..]);
                }
                _ => {}
            }
            if let Some((id, status)) = self.exited() {
                say!("Node {id} has ended ({status}): {}", process::last_words(&self.layout, id));
            }
        }
    }

    fn obey(&mut self, line: &str) -> Result<()> {
        let (verb, id) = match line.split_whitespace().collect::<Vec<_>>()[..] {
            [] => return Ok(()),
            ["status"] => return self.status(),
            [verb @ ("kill" | "stop" | "start" | "restart"), id] => (verb, id),
            _ => bail!("{COMMANDS}"),
        };
        let count = self.layout.nodes;
        let id = id.parse().ok().filter(|id| (1..=count).contains(id));
        let id = id.with_context(|| format!("The nodes are 1 to {count}."))?;
        let runs = self.node(id).child.is_some();
        ensure!(runs || matches!(verb, "start" | "restart"), "Node {id} does not run.");
        ensure!(!runs || verb != "start", "Node {id} runs already.");
        if verb == "kill" {
            self.end(id, libc::SIGKILL);
            say!(
                "Node {id} is killed. Type status to see the failover, and start {id} to undo it."
            );
        } else if runs {
            self.end(id, libc::SIGTERM);
            say!("Node {id} has shut down.");
        }
        if matches!(verb, "start" | "restart") {
            self.start(id, self.settings)?;
            say!("Node {id} is starting …");
        }
        Ok(())
    }

    fn status(&self) -> Result<()> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["status", "--bootstrap-server", &self.layout.addresses(None)]).status()?;
        Ok(())
    }

    fn node(&mut self, id: u16) -> &mut Node {
        &mut self.nodes[usize::from(id) - 1]
    }

    fn start(&mut self, id: u16, settings: &[String]) -> Result<()> {
        let child = process::start(&self.layout, id, settings, &self.events.0)?;
        *self.node(id) = Node { child: Some(child), ..Node::default() };
        Ok(())
    }

    /// Notes a line that a node has printed. Returns whether it says that the node is ready.
    fn note(&mut self, id: u16, line: &str) -> bool {
        let (node, is_ready) = (self.node(id), line.starts_with("odradek ready on"));
        node.is_ready |= is_ready;
        if let Some(admin) = line.strip_prefix("odradek admin on ") {
            node.admin = Some(admin.to_owned());
        }
        if let Some(url) = line.strip_prefix(REGISTRY_ON) {
            node.registry = Some(url.to_owned());
        }
        is_ready
    }

    /// A node that has exited by itself.
    fn exited(&mut self) -> Option<(u16, ExitStatus)> {
        (1..).zip(&mut self.nodes).find_map(|(id, node)| {
            let status = node.child.as_mut()?.try_wait().ok()??;
            node.child = None;
            Some((id, status))
        })
    }

    /// Sends a signal to a node, and waits until it has exited.
    fn end(&mut self, id: u16, signal: i32) {
        if let Some(child) = self.node(id).child.take() {
            process::signal(&child, signal);
            reap(child, Instant::now() + STOP_TIMEOUT);
        }
    }
}

impl Drop for Dev<'_> {
    fn drop(&mut self) {
        let children: Vec<_> = self.nodes.iter_mut().filter_map(|node| node.child.take()).collect();
        children.iter().for_each(|child| process::signal(child, libc::SIGTERM));
        let deadline = Instant::now() + STOP_TIMEOUT;
        children.into_iter().for_each(|child| reap(child, deadline));
        say!("All nodes have ended.");
    }
}

/// Waits for a node to exit, and kills it at the deadline.
fn reap(mut child: Child, deadline: Instant) {
    while matches!(child.try_wait(), Ok(None)) {
        if Instant::now() >= deadline {
            process::signal(&child, libc::SIGKILL);
        }
        thread::sleep(POLL_INTERVAL / 5);
    }
}

const COMMANDS: &str = "Type kill N, stop N, start N, restart N, status or quit.";
const REGISTRY_ON: &str = "odradek registry on ";
const EVENTS_MAX: usize = 64;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long the start waits for three voters. An operator may have removed some.
const VOTERS_TIMEOUT: Duration = Duration::from_secs(20);
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
