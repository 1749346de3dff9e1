//! Sweeps: where seeds sample the faults of a disk, these enumerate them, over a few short histories.
//!
//! ```text
//! histories ─▶ play ─┬─▶ points ─▶ damage: each crash point × each file × each damage ─┬─▶ judge
//!                    └─▶ calls: each file operation × each way to fail ────────────────┘
//! ```
//!
//! A case is named `HISTORY/REPLICAS/WHEN/PATH/FAULT`, and on the same code that name repeats it exactly.

mod calls;
mod damage;
mod histories;
mod judge;
mod layout;
mod ledger;
mod lines;
mod mirror;
mod play;
mod points;
mod reading;
mod requests;
mod stage;
mod values;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use twox_hash::XxHash3_64;

use self::histories::{HISTORIES, History};
use self::lines::Lines;
use self::stage::Setup;
use crate::campaign::panic_text;

/// The faults that a sweep tries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SweepKind {
    /// Every damage to a file, after a crash.
    Damage,
    /// Every failure of a file operation.
    Calls,
}

/// A sweep, or some of its cases.
#[derive(Clone, Debug)]
pub struct Sweep {
    /// The faults to try.
    pub kind: SweepKind,
    /// If there are any, only cases that match one of these patterns are tried. A pattern is `HISTORY`,
    /// `HISTORY/REPLICAS` or a whole name, and `*` matches any text within those two or the rest.
    pub only: Vec<String>,
    /// Cases that match one of these patterns are not tried.
    pub skip: Vec<String>,
    /// Which part of the cases is tried, counted from 1, and the number of parts.
    pub part: (u64, u64),
    /// The most cases to try for each history and number of replicas.
    pub sample: Option<usize>,
    /// Chooses the sample.
    pub seed: u64,
    /// Whether the cases are only named, and pass without being tried.
    pub is_dry_run: bool,
    /// Called with a trace line for everything that happens in a case.
    pub trace: Option<fn(&str)>,
}

/// The cases of one history.
trait Cases {
    fn len(&self) -> usize;
    fn name(&self, index: usize) -> String;
    fn run(&self, setup: Setup<'_>, index: usize) -> Result<(), String>;
}

/// A history whose cases the threads share.
struct Job {
    history: &'static History,
    replicas: usize,
    next: AtomicUsize,
    /// The number of cases, once a thread has listed them.
    count: AtomicUsize,
}

/// Gets the name of each case, and what went wrong if it failed.
type Report<'a> = &'a (dyn Fn(&str, Option<&str>) + Sync);

impl Sweep {
    /// All cases of a sweep.
    #[must_use]
    pub fn new(kind: SweepKind) -> Self {
        let (only, skip) = (Vec::new(), Vec::new());
        Self {
            kind,
            only,
            skip,
            part: (1, 1),
            sample: None,
            seed: 1,
            is_dry_run: false,
            trace: None,
        }
    }

    /// Tries the cases, one thread per CPU. `report` gets the name of each, in no order, and what went wrong if it
    /// failed.
    pub fn run(&self, report: &(dyn Fn(&str, Option<&str>) + Sync)) {
        let mut jobs = Vec::new();
        for history in HISTORIES {
            jobs.extend(history.replicas.iter().map(|&replicas| Job {
                history,
                replicas,
                next: AtomicUsize::new(0),
                count: AtomicUsize::new(usize::MAX),
            }));
        }
        jobs.retain(|job| self.may_include(&job.prefix()));
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let threads = if self.trace.is_some() { 1 } else { threads };
        thread::scope(|scope| {
            for number in 0..threads {
                // Each thread has to record a history for itself, so they begin with different ones.
                let (last, first) = jobs.split_at(number * jobs.len() / threads);
                scope
                    .spawn(move || first.iter().chain(last).for_each(|job| self.work(job, report)));
            }
        });
    }

    fn work(&self, job: &Job, report: Report<'_>) {
        if job.next.load(Ordering::Relaxed) >= job.count.load(Ordering::Relaxed) {
            return;
        }
        let (quiet, lines) = (Lines::new(None), Lines::new(self.trace));
        let setup = |lines| Setup { history: job.history, replicas: job.replicas, lines };
        let mut listed = None;
        let recorded = fenced(&quiet, &mut || {
            listed = Some::<Box<dyn Cases>>(match self.kind {
                SweepKind::Damage => Box::new(damage::Damages::of(setup(&quiet))?),
                SweepKind::Calls => Box::new(calls::Calls::of(setup(&quiet))?),
            });
            Ok(())
        });
        let Some(cases) = listed else {
            if job.count.swap(0, Ordering::Relaxed) > 0 {
                report(&format!("{}history", job.prefix()), recorded.err().as_deref());
            }
            return;
        };
        let chosen = self.choose(&job.prefix(), &*cases);
        job.count.store(chosen.len(), Ordering::Relaxed);
        while let Some((index, name)) = chosen.get(job.next.fetch_add(1, Ordering::Relaxed)) {
            let verdict = match self.is_dry_run {
                true => Ok(()),
                false => fenced(&lines, &mut || cases.run(setup(&lines), *index)),
            };
            report(name, verdict.err().as_deref());
        }
    }

    /// The indexes and names of the cases to try.
    fn choose(&self, prefix: &str, cases: &dyn Cases) -> Vec<(usize, String)> {
        let named = (0..cases.len()).map(|index| (index, format!("{prefix}{}", cases.name(index))));
        let mut chosen: Vec<_> = named.filter(|(_, name)| self.includes(name)).collect();
        if let Some(count) = self.sample {
            chosen.sort_by_cached_key(|(_, name)| hash(self.seed, name));
            chosen.truncate(count);
        }
        chosen
    }

    fn includes(&self, name: &str) -> bool {
        let is_in = |patterns: &[String]| patterns.iter().any(|it| selects(it, name));
        let (part, parts) = self.part;
        (self.only.is_empty() || is_in(&self.only))
            && !is_in(&self.skip)
            && hash(u64::MAX, name) % parts + 1 == part
    }

    /// Whether a name with this prefix could be included, so that its history has to be recorded.
    fn may_include(&self, prefix: &str) -> bool {
        let prefix = prefix.trim_end_matches('/');
        self.only.is_empty() || self.only.iter().any(|pattern| selects(pattern, prefix))
    }
}

impl Job {
    fn prefix(&self) -> String {
        format!("{}/{}/", self.history.name, self.replicas)
    }
}

/// Runs `f` with `lines` as its log, and turns a panic into a failure.
fn fenced(lines: &Lines, f: &mut dyn FnMut() -> Result<(), String>) -> Result<(), String> {
    let result =
        tracing::subscriber::with_default(lines.clone(), || catch_unwind(AssertUnwindSafe(f)));
    result.unwrap_or_else(|payload| Err(format!("panicked: {}", panic_text(&*payload))))
}

/// Compares the history, the replicas and the rest of a name one by one, as far as both have them.
fn selects(pattern: &str, name: &str) -> bool {
    pattern.splitn(3, '/').zip(name.splitn(3, '/')).all(|(pattern, part)| matches(pattern, part))
}

/// Whether `text` matches a pattern in which `*` stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((head, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(tail) = text.strip_prefix(head) else { return false };
    (0..=tail.len()).any(|at| tail.get(at..).is_some_and(|tail| matches(rest, tail)))
}

fn hash(seed: u64, name: &str) -> u64 {
    XxHash3_64::oneshot_with_seed(seed, name.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_case_is_in_exactly_one_part() {
        for name in ["roll/1/none", "roll/3/7/crash", "upload/1/9/a/meta.properties/missing"] {
            let part = |part| Sweep { part: (part, 4), ..Sweep::new(SweepKind::Calls) };
            assert_eq!((1..=4).filter(|it| part(*it).includes(name)).count(), 1);
        }
    }

    #[test]
    fn patterns_select_histories_and_cases() {
        let only = |it: &str| Sweep { only: vec![it.to_owned()], ..Sweep::new(SweepKind::Damage) };
        let name = "roll/3/7/a/main-0/partition.metadata/cut-0";
        for pattern in [name, "roll", "*/3", "*/3/*/cut-*", "r*l/*/*.metadata/*"] {
            assert!(
                only(pattern).includes(name) && only(pattern).may_include("roll/3/"),
                "{pattern}"
            );
        }
        for pattern in ["rol", "roll/1", "*/*/*/missing", "upload/*"] {
            assert!(!only(pattern).includes(name), "{pattern}");
        }
        assert!(!only("upload/*").may_include("roll/3/") && !only("*/1/*").may_include("roll/3/"));
    }
}
