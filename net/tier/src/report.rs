//! What a job of `odradek tier` tells the operator, while it runs and in the end.

use std::cell::{Cell, RefCell};

use wire::msg::manage_tier::{ManageTierResponse, TierCount, TierFinding, TierTopic};

/// The report of one job, and whether it [may have changed anything](Report::note_change).
#[derive(Default)]
pub(super) struct Report(RefCell<ManageTierResponse>, Cell<bool>);

impl Report {
    /// Says what the job is doing.
    pub(super) fn progress(&self, text: impl Into<String>) {
        self.0.borrow_mut().summary = text.into();
    }

    /// Notes that an undelete or a purge may have done a part of its work, even if it fails afterwards.
    pub(super) fn note_change(&self) {
        self.1.set(true);
    }

    pub(super) fn has_changes(&self) -> bool {
        self.1.get()
    }

    /// Adds to a figure, and returns it.
    pub(super) fn count(&self, name: &str, more: impl TryInto<i64>) -> i64 {
        let counts = &mut self.0.borrow_mut().counts;
        let at = counts.iter().position(|it| it.name == name).unwrap_or_else(|| {
            counts.push(TierCount { name: name.to_owned(), value: 0 });
            counts.len() - 1
        });
        counts[at].value = counts[at].value.saturating_add(more.try_into().unwrap_or(i64::MAX));
        counts[at].value
    }

    /// Adds a finding that makes the command fail.
    pub(super) fn problem(&self, kind: &str, message: String) {
        self.add(kind, true, message);
    }

    /// Adds a finding that does not.
    pub(super) fn note(&self, kind: &str, message: String) {
        self.add(kind, false, message);
    }

    pub(super) fn add(&self, kind: &str, is_problem: bool, mut message: String) {
        // The exit code follows the listed findings, so notes must not crowd out the only problem.
        if self.count(kind, 1) <= FINDINGS_MAX || is_problem && !self.has_problems() {
            message.truncate(message.floor_char_boundary(MESSAGE_LEN_MAX));
            let finding = TierFinding { kind: kind.to_owned(), is_problem, message };
            self.0.borrow_mut().findings.push(finding);
        }
    }

    pub(super) fn has_problems(&self) -> bool {
        self.0.borrow().findings.iter().any(|it| it.is_problem)
    }

    /// Logs the findings, for an operator whose command has ended before the job.
    pub(super) fn log(&self) {
        for TierFinding { kind, is_problem, message } in &self.0.borrow().findings {
            match is_problem {
                true => logging::warn!(kind, "{message}"),
                false => logging::info!(kind, "{message}"),
            }
        }
    }

    /// Adds the findings to the error of a job, whose client gets no report. A repetition may not find them again.
    pub(super) fn with_findings(&self, error: String) -> String {
        let findings = &self.0.borrow().findings;
        if findings.is_empty() {
            return error;
        }
        let (problems, notes): (Vec<_>, Vec<_>) = findings.iter().partition(|it| it.is_problem);
        let all = operations::words::some(
            problems.iter().chain(&notes).map(|it| format!("({})", it.message)),
        );
        format!(
            "{}. A repetition may not report these findings again, which are also in the broker's log: {all}",
            error.trim_end_matches('.')
        )
    }

    pub(super) fn topic(&self, topic: TierTopic) {
        self.0.borrow_mut().topics.push(topic);
    }

    pub(super) fn finish(&self, summary: String) {
        let mut response = self.0.borrow_mut();
        (response.is_done, response.summary) = (true, summary);
    }

    /// Only the progress, until the job is done.
    pub(super) fn response(&self) -> ManageTierResponse {
        match &*self.0.borrow() {
            done @ ManageTierResponse { is_done: true, .. } => done.clone(),
            running => {
                ManageTierResponse { summary: running.summary.clone(), ..Default::default() }
            }
        }
    }
}

/// Of each kind.
const FINDINGS_MAX: i64 = 1_000;
const MESSAGE_LEN_MAX: usize = 2_048;
