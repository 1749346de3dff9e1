//! `odradek status`: whether the cluster is well, and what the next failure would break.
//!
//! [`Status::of`] is a pure function of the nodes' facts. `nodes`, `partitions`, `groups`,
//! `tier` and `warnings` each judge their part, and `screen` and `json` show the result.

pub(crate) mod groups;
pub(crate) mod json;
pub(crate) mod nodes;
mod partitions;
pub(crate) mod screen;
#[cfg(test)]
mod tests;
pub(crate) mod tier;
mod warnings;
pub(crate) mod words;

use std::io::{self, IsTerminal};
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Error, Result, anyhow};
use wire::msg::describe_facts::section;

use self::groups::GroupLag;
use self::nodes::{Node, Quorum};
use self::partitions::{Counts, Transfer};
use self::words::printable;
use crate::args::{Nodes, StatusArgs};
use crate::client::conn::Access;
use crate::client::facts::{self, Ages, Missing, Survey};
use crate::client::times::now_ms;

/// The judgement of a cluster.
#[derive(Debug)]
pub(crate) struct Status {
    /// The worst first.
    pub(crate) problems: Vec<Problem>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) quorum: Quorum,
    counts: Counts,
    /// Whether the user may not describe some topics, which are then not judged.
    has_hidden_topics: bool,
    /// The largest first.
    transfers: Vec<Transfer>,
    /// The furthest behind first.
    groups: Vec<GroupLag>,
}

/// Something that an operator should know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Problem {
    level: Level,
    /// A name for scripts, which stays when the text changes.
    kind: &'static str,
    text: String,
    fix: String,
}

/// How bad a problem is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    /// Clients get errors, or the metadata cannot change.
    Failing,
    /// Clients are served, but with less redundancy than the cluster can have.
    AtRisk,
    Warning,
}

impl Level {
    fn name(self) -> &'static str {
        match self {
            Self::Failing => "failing",
            Self::AtRisk => "at risk",
            Self::Warning => "warning",
        }
    }

    fn problem(self, kind: &'static str, text: String, fix: impl Into<String>) -> Problem {
        Problem { level: self, kind, text, fix: fix.into() }
    }
}

impl Status {
    /// Judges a survey that was made at `now_ms`.
    pub(crate) fn of(survey: &Survey, ages: &Ages, now_ms: i64) -> Self {
        let (nodes, quorum) = nodes::assess(survey);
        let (counts, of_partitions) = partitions::assess(survey, &nodes);
        let mut groups = groups::furthest_behind(survey, ages);
        let mut problems = nodes::problems(survey, &nodes, &quorum);
        problems.extend(of_partitions);
        problems.extend(tier::problems(survey));
        problems.extend(warnings::of(survey, &nodes, &counts, now_ms));
        problems.extend(groups.iter().filter_map(GroupLag::problem));
        groups.retain(|it| it.records > 0 || it.unknown > 0);
        groups.truncate(groups::SHOWN_MAX);
        problems.sort_by_key(|problem| problem.level);
        let transfers = partitions::transfers(survey);
        let has_hidden_topics = survey.cluster.hidden_topics != 0;
        Self { problems, nodes, quorum, counts, has_hidden_topics, transfers, groups }
    }

    fn worst(&self) -> Option<&Problem> {
        self.problems.first().filter(|problem| problem.level != Level::Warning)
    }

    pub(crate) fn is_well(&self) -> bool {
        self.worst().is_none()
    }

    /// `well`, `at risk` or `failing`.
    fn verdict(&self) -> &'static str {
        self.worst().map_or("well", |problem| problem.level.name())
    }

    fn reason(&self) -> String {
        match self.worst() {
            Some(problem) => problem.text.clone(),
            None if self.has_hidden_topics => {
                "there is an active controller, but not all topics could be checked".into()
            }
            None if self.counts.all == 0 => "there is an active controller, and no topic".into(),
            None => "every partition has a leader, and all its replicas are in sync".into(),
        }
    }
}

/// Judges a cluster, once or repeatedly.
pub(crate) struct Observer {
    pub(crate) access: Access,
    timeout: Duration,
    /// A few nodes that responded last time, in case the bootstrap servers are restarted.
    others: String,
    /// Until when the nodes are left alone, because each survey has them list all partitions.
    rests_until: Instant,
}

impl Observer {
    pub(crate) fn new(nodes: &Nodes) -> Result<Self> {
        Ok(Self::of(nodes.bootstrap.access()?, nodes.timeout()))
    }

    pub(crate) fn of(access: Access, timeout: Duration) -> Self {
        Self { access, timeout, others: String::new(), rests_until: Instant::now() }
    }

    /// Asks all nodes for `sections`.
    pub(crate) fn observe(&mut self, sections: i32) -> Result<(Survey, Status)> {
        thread::sleep(self.rests_until.saturating_duration_since(Instant::now()));
        let (started, limit) = (Instant::now(), self.timeout.mul_f64(0.8));
        let mut survey = facts::survey(&self.access, sections, limit).or_else(|error| {
            let access = Access { servers: self.others.clone(), ..self.access.clone() };
            facts::survey(&access, sections, limit).map_err(|_| with_hint(error))
        })?;
        let up = survey.cluster.nodes.iter().filter(|it| survey.facts(it.id).is_some());
        self.others = up.take(3).map(|it| &*it.address).collect::<Vec<_>>().join(",");
        let left = || self.timeout.saturating_sub(started.elapsed());
        survey.add_share_groups(&self.access, Instant::now() + left() / 2);
        let ages = facts::ages(&self.access, groups::positions(&survey), left());
        let status = Status::of(&survey, &ages, now_ms());
        let partitions = u32::try_from(status.counts.all).unwrap_or(u32::MAX);
        self.rests_until = Instant::now() + REST_PER_PARTITION * partitions;
        Ok((survey, status))
    }
}

/// Adds that a closed port may be that of a node that runs.
fn with_hint(error: Error) -> Error {
    match Missing::of(&error) {
        Missing::Down => anyhow!(
            "{error:#}. A node that waits for a majority of the voters has not opened its client \
             port yet: name its controller port, or see its log or /readyz"
        ),
        _ => error,
    }
}

/// The state of `--wait`.
pub(crate) struct Wait {
    /// `None` for no limit.
    until: Option<Instant>,
    reason: String,
}

impl Wait {
    /// Without the option, the time is over at once.
    pub(crate) fn new(option: Option<Option<u32>>) -> Self {
        let limit = option.unwrap_or(Some(0)).map(|seconds| Duration::from_secs(seconds.into()));
        Self { until: limit.map(|limit| Instant::now() + limit), reason: String::new() }
    }

    pub(crate) fn is_over(&self) -> bool {
        self.until.is_some_and(|until| Instant::now() >= until)
    }

    /// Pauses, and prints what is waited for if that has changed in more than its numbers.
    pub(crate) fn pause(&mut self, reason: &str) {
        let gist = reason.replace(|letter: char| letter.is_ascii_digit(), "");
        if gist != self.reason {
            eprintln!("Waiting: {}", printable(reason));
            self.reason = gist;
        }
        thread::sleep(Duration::from_millis(250));
    }
}

pub(crate) fn run(args: &StatusArgs) -> Result<ExitCode> {
    let (mut observer, mut wait) = (Observer::new(&args.nodes)?, Wait::new(args.wait));
    loop {
        let seen = observer.observe(section::STATE);
        let is_well = seen.as_ref().is_ok_and(|(_, status)| status.is_well());
        let is_last = (is_well || wait.is_over()) && (args.wait.is_some() || !args.watch);
        if !is_last && !args.watch {
            wait.pause(&seen.map_or_else(|error| format!("{error:#}"), |(_, it)| it.reason()));
            continue;
        }
        let text = match (seen, args.json) {
            (Ok((survey, status)), true) => json::of(&survey, &status).to_string() + "\n",
            (Ok((survey, status)), false) => screen::of(&survey, &status),
            (Err(error), true) => json::unknown(&error).to_string() + "\n",
            (Err(error), false) if is_last => return Err(error),
            (Err(error), false) => format!("unknown: {}\n", printable(&format!("{error:#}"))),
        };
        let clears = args.watch && !args.json && io::stdout().is_terminal();
        print!("{}{text}", if clears { "\x1b[H\x1b[2J" } else { "" });
        if is_last {
            return Ok(if is_well { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
        thread::sleep(Duration::from_secs(2));
    }
}

/// Five seconds for 100 000 partitions.
const REST_PER_PARTITION: Duration = Duration::from_micros(50);
