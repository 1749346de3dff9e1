//! `odradek top`: how busy the cores and the drives of the nodes are.

mod json;
mod screen;
#[cfg(test)]
mod tests;

use std::io::{self, IsTerminal, Write as _};
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::conn::{Access, Conn};
use client::facts;
use operations::survey::{MissingFacts, Survey};
use operations::words::{printable, some};
use wire::msg::describe_facts::{DescribeFactsRequest, LoadFacts, section};

use crate::args::TopArgs;

/// One node, with its load or the reason why that is unknown.
struct Node<'a> {
    id: i32,
    address: &'a str,
    /// The reason completes "node 4 …".
    load: Result<&'a LoadFacts, String>,
}

/// The columns and the lines of a terminal.
#[derive(Clone, Copy)]
struct Size {
    width: usize,
    height: usize,
}

pub(crate) fn run(args: &TopArgs) -> Result<ExitCode> {
    let is_live = io::stdout().is_terminal() && !args.json && !args.once;
    let (access, timeout) = (args.nodes.bootstrap.access()?, args.nodes.timeout());
    let mut poller = Poller::start(access, timeout)?;
    let all = || poller.survey.cluster.nodes.iter().map(|it| it.id);
    for id in &args.only {
        ensure!(all().any(|it| it == *id), "there is no node {id}; the nodes are {}", some(all()));
    }
    if is_live {
        print!("\x1b[2J");
    }
    loop {
        let nodes = nodes(&poller.survey, &args.only);
        if is_live {
            // Each line replaces the one before it, because clearing the screen would flicker.
            let lines = screen::lines(&nodes, Some(terminal_size()));
            print!("\x1b[H{}\x1b[K\n\x1b[J", lines.join("\x1b[K\n"));
            io::stdout().flush()?;
        } else if args.json {
            println!("{}", json::of(&nodes));
        } else {
            println!("{}", screen::lines(&nodes, None).join("\n"));
        }
        if !is_live && !args.watch {
            let is_known = nodes.iter().all(Node::is_known);
            return Ok(if is_known { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
        if !is_live && !args.json {
            println!();
        }
        thread::sleep(INTERVAL);
        poller.refresh(&args.only);
    }
}

impl Node<'_> {
    fn is_known(&self) -> bool {
        self.load.as_ref().is_ok_and(|load| load.cores.iter().all(|core| core.busy_us >= 0))
    }
}

/// The nodes with these ids, or all.
fn nodes<'a>(survey: &'a Survey, only: &[i32]) -> Vec<Node<'a>> {
    let shown = survey.cluster.nodes.iter().filter(|it| only.is_empty() || only.contains(&it.id));
    let nodes = shown.map(|it| {
        let load = match survey.nodes.get(&it.id).unwrap_or(&Err(MissingFacts::Silent)) {
            Ok(_) => survey
                .facts(it.id)
                .and_then(|it| it.load.as_ref())
                .ok_or_else(|| "runs Apache Kafka, which does not report its load".to_owned()),
            Err(why) => Err(printable(&why.to_string())),
        };
        Node { id: it.id, address: &it.address, load }
    });
    nodes.collect()
}

/// Keeps a survey up to date. Finding the nodes has one of them list all partitions, so that is done seldom.
struct Poller {
    access: Access,
    timeout: Duration,
    survey: Survey,
    surveyed: Instant,
}

impl Poller {
    fn start(access: Access, timeout: Duration) -> Result<Self> {
        let survey = facts::survey(&access, section::LOAD, timeout)?;
        Ok(Self { access, timeout, survey, surveyed: Instant::now() })
    }

    fn refresh(&mut self, only: &[i32]) {
        if self.surveyed.elapsed() >= SURVEY_INTERVAL {
            self.surveyed = Instant::now();
            // The bootstrap server may have stopped since.
            let up = self.survey.nodes.values().flatten().take(2);
            let mut servers: Vec<_> = up.filter_map(|it| self.survey.address(it.node_id)).collect();
            servers.push(self.access.servers.clone());
            let access = Access { servers: servers.join(","), ..self.access.clone() };
            if let Ok(survey) = facts::survey(&access, section::LOAD, self.timeout) {
                self.survey = survey;
                return;
            }
        }
        self.poll(only);
    }

    /// Requests the load of the known nodes, except nodes that do not serve DescribeFacts.
    fn poll(&mut self, only: &[i32]) {
        let survey = &mut self.survey;
        let ids = survey.cluster.nodes.iter().map(|it| it.id);
        let ids = ids.filter(|id| only.is_empty() || only.contains(id));
        let ids = ids.filter(|id| survey.facts(*id).is_none_or(|it| it.has(section::NODE)));
        let targets: Vec<_> = ids.filter_map(|id| Some((id, survey.address(id)?))).collect();
        survey.nodes.extend(targets.iter().map(|(id, _)| (*id, Err(MissingFacts::Silent))));
        let request = DescribeFactsRequest {
            sections: section::NODE | section::LOAD,
            timeout_ms: i32::try_from(self.timeout.as_millis() / 2).unwrap_or(i32::MAX),
            ..DescribeFactsRequest::default()
        };
        let describe = move |conn: &mut Conn, _: &i32| facts::describe(conn, &request);
        let until = Instant::now() + self.timeout;
        for (id, outcome) in facts::in_parallel(&self.access, targets, until, describe) {
            let outcome = outcome.map_err(|error| facts::why_missing(&error));
            let outcome = outcome.and_then(|it| survey.check_identity(id, &it).map(|()| it));
            survey.nodes.insert(id, outcome);
        }
    }
}

fn terminal_size() -> Size {
    let mut size = libc::winsize { ws_row: 0, ws_col: 0, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: this request writes one `winsize`, and nothing if it fails.
    unsafe { libc::ioctl(libc::STDOUT_FILENO, libc::TIOCGWINSZ, &raw mut size) };
    let or = |known: u16, usual| if known == 0 { usual } else { usize::from(known) };
    Size { width: or(size.ws_col, 80), height: or(size.ws_row, 24) }
}

const INTERVAL: Duration = Duration::from_secs(2);
const SURVEY_INTERVAL: Duration = Duration::from_secs(60);
