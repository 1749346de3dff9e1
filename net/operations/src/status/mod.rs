//! Whether a cluster is well, and what the next failure would break.
//!
//! [`Status::of`] is a pure function of the nodes' facts. `nodes`, `partitions`, `groups`,
//! `service`, `histories`, `placement`, `tier`, `budgets`, `failed_replicas`, `mirrors` and `warnings` each judge
//! their part, and `screen` and `json` show the result. `advice` knows which commands a fix may offer.

mod admin_password;
mod advice;
pub mod budgets;
mod expiry;
mod failed_replicas;
pub mod groups;
mod histories;
pub mod json;
pub mod mirrors;
pub mod nodes;
pub mod partitions;
mod placement;
pub mod screen;
mod service;
mod signing_keys;
#[cfg(test)]
pub(crate) mod tests;
pub mod tier;
mod warnings;

pub use self::advice::LAST_RESORT;
use self::groups::GroupLag;
use self::nodes::{Node, Quorum};
use self::partitions::{Counts, Transfer};
use crate::mirrors::MirrorSummary;
use crate::survey::{Ages, Survey};
use crate::words::{NAMED_MAX, some};

/// The judgement of a cluster.
#[derive(Debug)]
pub struct Status {
    /// The worst first.
    pub problems: Vec<Problem>,
    pub nodes: Vec<Node>,
    pub quorum: Quorum,
    counts: Counts,
    /// Whether the user may not describe some topics, which are then not judged.
    has_hidden_topics: bool,
    /// The largest first.
    transfers: Vec<Transfer>,
    /// The furthest behind first.
    groups: Vec<GroupLag>,
    /// Sorted by name.
    pub mirrors: Vec<MirrorSummary>,
}

/// What stopping a node would do.
#[derive(Debug, PartialEq, Eq)]
pub enum StopImpact<'a> {
    Safe,
    DownAlready,
    /// What would break.
    Breaks(&'a [String]),
}

/// Something that an operator should know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    level: Level,
    /// A name for scripts, which stays when the text changes.
    kind: &'static str,
    text: String,
    fix: String,
    /// The topics and the group that the problem's text names.
    topics: Vec<String>,
    group: Option<String>,
    /// The node whose absence the problem reports, or follows from.
    absent_node: Option<i32>,
}

impl Problem {
    /// The problem and its fix, as two lines of a screen.
    pub fn lines(&self) -> [String; 2] {
        [format!("[{}] {}", self.level.name(), self.text), format!("    fix: {}", self.fix)]
    }

    pub fn is_of_mirror(&self) -> bool {
        self.kind.starts_with("mirror-")
    }

    fn of_topics(self, names: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let named = names.into_iter().take(NAMED_MAX).map(|it| it.as_ref().to_owned());
        Self { topics: named.collect(), ..self }
    }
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
        let (topics, group, absent_node) = Default::default();
        Problem { level: self, kind, text, fix: fix.into(), topics, group, absent_node }
    }
}

impl Status {
    /// Judges a survey that was made at `now_ms`.
    pub fn of(survey: &Survey, ages: &Ages, now_ms: i64) -> Self {
        let (nodes, quorum) = nodes::assess(survey);
        let (counts, of_partitions) = partitions::assess(survey, &nodes);
        let mut groups = groups::furthest_behind(survey, ages);
        let mut problems = nodes::problems(survey, &nodes, &quorum);
        problems.extend(service::problems(survey));
        problems.extend(of_partitions);
        problems.extend(placement::problems(survey));
        problems.extend(tier::problems(survey));
        problems.extend(budgets::problems(survey));
        problems.extend(signing_keys::problems(survey));
        let mirrors = crate::mirrors::of_survey(survey);
        problems.extend(mirrors::problems(survey, &mirrors));
        problems.extend(histories::retention_hold(survey));
        problems.extend(expiry::problems(survey));
        problems.extend(warnings::of(survey, &nodes, &counts, now_ms));
        problems.extend(groups.iter().filter_map(GroupLag::problem));
        groups.retain(|it| it.records > 0 || it.unknown > 0);
        groups.truncate(groups::SHOWN_MAX);
        histories::explain(survey, &mut problems);
        if !survey.has_controller {
            advice::await_controller(&mut problems);
        }
        problems.sort_by_key(|problem| problem.level);
        let transfers = partitions::transfers(survey);
        let has_hidden_topics = survey.cluster.hidden_topics != 0;
        Self { problems, nodes, quorum, counts, has_hidden_topics, transfers, groups, mirrors }
    }

    fn worst(&self) -> Option<&Problem> {
        self.problems.first().filter(|problem| problem.level != Level::Warning)
    }

    pub fn is_well(&self) -> bool {
        self.worst().is_none()
    }

    /// The number of partitions.
    pub fn partitions(&self) -> usize {
        self.counts.all
    }

    /// Whether clients would be served as before without a node.
    ///
    /// # Errors
    /// The cluster has no such node.
    pub fn may_stop(&self, survey: &Survey, id: i32) -> Result<StopImpact<'_>, String> {
        let Some(node) = self.nodes.iter().find(|it| it.id == id) else {
            let known = some(self.nodes.iter().map(|it| it.id));
            return Err(format!("there is no node {id}; the nodes are {known}"));
        };
        Ok(match &node.breaks[..] {
            [] if node.has_ended(survey) => StopImpact::DownAlready,
            [] => StopImpact::Safe,
            reasons => StopImpact::Breaks(reasons),
        })
    }

    /// `well`, `at risk` or `failing`.
    fn verdict(&self) -> &'static str {
        self.worst().map_or("well", |problem| problem.level.name())
    }

    /// The worst problem, or why there is none.
    pub fn reason(&self) -> String {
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
