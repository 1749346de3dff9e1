//! What hinders mirrors. The words of a broker or a source are never part of a fix, because the console
//! offers the commands in a fix for copying.

use lean::{SortedMap, SortedSet};
use replication::mirror::{MirrorFailure, MirrorState, TopicState};
use wire::mirror_facts::{MirrorProblem, problem as cause};
use wire::msg::describe_facts::section;

use super::groups::trend;
use super::{LAST_RESORT, Level, Problem, advice};
use crate::mirrors::words::why_failed;
use crate::mirrors::{Figure, Lag, MirrorSummary, PartitionSummary, TopicSummary, Unknown};
use crate::survey::Survey;
use crate::words::{count, quoted, some, span};

/// The problems of one mirror, the worst first, as `odradek status` reports them.
pub fn of(survey: &Survey, mirror: &MirrorSummary) -> Vec<Problem> {
    let mut found = problems(survey, std::slice::from_ref(mirror));
    if !survey.has_controller {
        advice::await_controller(&mut found);
    }
    found.sort_by_key(|it| it.level);
    found
}

pub(super) fn problems(survey: &Survey, mirrors: &[MirrorSummary]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for mirror in mirrors {
        let it = Judged { survey, mirror, word: quoted(&mirror.name) };
        let reports = it.reports();
        problems.extend(it.states());
        problems.extend(reports.iter().filter_map(|(cause, all)| it.reported(*cause, all)));
        if !reports.keys().any(|cause| CUT_OFF.contains(cause)) {
            problems.extend(it.silence().or_else(|| it.stale_groups()));
            problems.extend(it.slow_alignment());
        }
        problems.extend(it.lag(reports.contains_key(&cause::THROTTLED)));
    }
    if mirrors.iter().any(|it| it.state != Some(MirrorState::Stopped)) {
        problems.extend(incapable(survey));
    }
    problems
}

struct Judged<'a> {
    survey: &'a Survey,
    mirror: &'a MirrorSummary,
    /// The mirror's name in a command.
    word: String,
}

/// A problem that a broker reports, with the partition that it concerns.
struct Report<'a> {
    broker: i32,
    partition: Option<(&'a str, i32)>,
    problem: &'a MirrorProblem,
}

impl<'a> Judged<'a> {
    fn problem(&self, level: Level, kind: &'static str, text: &str, fix: String) -> Problem {
        level.problem(kind, format!("mirror {} {text}", self.mirror.name), fix)
    }

    /// The end of a fix that offers to fail over. Without `--execute` the command shows a preview.
    fn or_stop(&self, topic: Option<&str>) -> String {
        match self.survey.has_controller {
            true => format!("; {LAST_RESORT}odradek mirror stop {}{}", self.word, only(topic)),
            false => String::new(),
        }
    }

    /// One problem for each state in which topics are not copied, and yet not writable.
    fn states(&self) -> Vec<Problem> {
        let mut by_state: Vec<(TopicState, Vec<&str>)> = Vec::new();
        for topic in &self.mirror.topics {
            let Some(state) = topic.state else { continue };
            match by_state.iter_mut().find(|it| it.0 == state) {
                Some((_, names)) => names.push(&topic.name),
                None => by_state.push((state, vec![&topic.name])),
            }
        }
        let all = by_state.iter();
        all.filter_map(|(state, names)| Some(self.state(*state, names)?.of_topics(names))).collect()
    }

    fn state(&self, state: TopicState, names: &[&str]) -> Option<Problem> {
        let (word, topics) = (&self.word, some(names));
        Some(match state {
            TopicState::LogAlignment | TopicState::Mirroring | TopicState::Stopped => return None,
            TopicState::Failed(failure) => {
                let (why, fix) =
                    (why_failed(failure), self.fix_for_failure(failure, names.first()?));
                let text = format!("no longer copies {topics}, because {why}");
                self.problem(Level::AtRisk, "mirror-failed", &text, fix)
            }
            TopicState::Paused => {
                let text = format!("is paused for {topics}, so the lag is unknown");
                let fix = format!("odradek mirror resume {word}");
                self.problem(Level::Warning, "mirror-paused", &text, fix)
            }
            TopicState::Stopping => {
                let text = format!("has not finished its failover, so producers wait for {topics}");
                let fix = format!(
                    "wait, or start the brokers that are down: each partition needs a leader and enough \
                     in-sync replicas; see odradek mirror describe {word} --partitions"
                );
                self.problem(Level::Failing, "mirror-stopping", &text, fix)
            }
            TopicState::Frozen => {
                let text =
                    format!("has frozen {topics} for a switch or a failback, so producers wait");
                let fix = format!(
                    "wait for that command, or repeat it if it was interrupted. Its option --undo gives \
                     up a switch{}",
                    self.or_stop(None)
                );
                self.problem(Level::Failing, "mirror-frozen", &text, fix)
            }
        })
    }

    /// The fix for one of the topics that have failed.
    fn fix_for_failure(&self, failure: MirrorFailure, topic: &str) -> String {
        let (word, one) = (&self.word, only(Some(topic)));
        let keep =
            format!("to keep the copy as a topic of its own: odradek mirror stop {word}{one}");
        let anew =
            format!("{keep}; to copy the source's topic anew, delete the old copy after that");
        let retry = || {
            let stop = self.or_stop(Some(topic));
            format!(
                "once the source has deleted those batches: odradek mirror recover {word}{one}{stop}"
            )
        };
        match failure {
            MirrorFailure::Diverged => {
                format!("to see what would be set aside: odradek mirror recover {word}; {keep}")
            }
            MirrorFailure::SourceDeleted => keep,
            MirrorFailure::OldFormat => retry(),
            MirrorFailure::SourceRecreated
            | MirrorFailure::FallingEpoch
            | MirrorFailure::OverlappingBatch => anew,
        }
    }

    /// What the brokers report, by cause. A stopped mirror needs no source.
    fn reports(&self) -> SortedMap<i8, Vec<Report<'a>>> {
        let mirror = self.mirror;
        let of_brokers = mirror.problems.iter();
        let of_brokers = of_brokers.map(|it| Report {
            broker: it.broker,
            partition: None,
            problem: &it.problem,
        });
        let of_partitions = mirror.partitions().filter_map(|(topic, it)| {
            let problem = it.facts.as_ref()?.problem.as_ref()?;
            Some(Report { broker: it.leader?, partition: Some((&topic.name, it.index)), problem })
        });
        let mut by_cause = SortedMap::<i8, Vec<_>>::new();
        for report in of_brokers.chain(of_partitions) {
            by_cause.entry(report.problem.cause).or_default().push(report);
        }
        if mirror.state == Some(MirrorState::Stopped) {
            by_cause
                .retain(|it, _| matches!(*it, cause::RECORDS_MISSED | cause::TOMBSTONES_MISSED));
        }
        by_cause
    }

    fn reported(&self, cause: i8, all: &[Report<'_>]) -> Option<Problem> {
        let (level, kind, what, fix) = self.meaning(cause)?;
        let (first, mut topics, mut places) = (all.first()?, SortedSet::new(), SortedSet::new());
        for it in all {
            let subject = Some(it.problem.subject.as_str()).filter(|it| !it.is_empty());
            let topic = it.partition.map(|it| it.0).or(subject);
            topics.extend(topic.filter(|_| cause != cause::GROUP_SKIPPED));
            places.extend(
                it.partition
                    .map(|(topic, index)| format!("{topic}-{index}"))
                    .or(subject.map(str::to_owned)),
            );
        }
        let brokers: SortedSet<_> = all.iter().map(|it| it.broker).collect();
        let place = match places.is_empty() || CUT_OFF.contains(&cause) {
            true if brokers.len() == 1 => format!("on broker {}", first.broker),
            true => format!("on brokers {}", some(brokers.iter())),
            false => format!("for {}", some(places.iter())),
        };
        topics.retain(|it| self.mirror.topic(it).is_some());
        let text = format!("{what} {place}: {}", first.problem.message);
        Some(self.problem(level, kind, &text, fix).of_topics(topics.iter()))
    }

    /// The level, the kind, the words and the fix for a value of [`cause`].
    fn meaning(&self, of: i8) -> Option<(Level, &'static str, &'static str, String)> {
        use Level::{AtRisk, Warning};
        let file = format!("the file {}.properties in odradek.mirror.dir", self.mirror.name);
        let has_file = self.mirror.setting("bootstrap.servers").is_none();
        let address = self.fix_for_address();
        let see = format!("see odradek mirror describe {} --partitions", self.word);
        Some(match of {
            // A throttle is meant to slow down. It shows in the fix of a large lag.
            cause::THROTTLED => return None,
            cause::NO_FILE => {
                let fix = format!("give each broker {file}, readable for its user");
                (AtRisk, "mirror-no-file", "has no usable file", fix)
            }
            cause::UNREACHABLE => {
                (AtRisk, "mirror-source-silent", "cannot reach its source", self.fix_for_silence())
            }
            cause::LOGIN_FAILED => {
                let fix = match has_file {
                    true => format!("correct the login and the certificates in {file}"),
                    false => format!(
                        "put the address and the login into {file}, and then: odradek mirror alter {} \
                         --delete-config bootstrap.servers",
                        self.word
                    ),
                };
                (AtRisk, "mirror-login", "cannot log in at its source", fix)
            }
            cause::OTHER_CLUSTER => {
                let fix =
                    format!("check where the source's host name leads; to change it: {address}");
                (AtRisk, "mirror-other-cluster", "reaches the wrong cluster", fix)
            }
            cause::DENIED => {
                let fix = "at the source, allow the mirror's user READ, DESCRIBE and DESCRIBE_CONFIGS \
                           on the topics, and DESCRIBE on the groups";
                (AtRisk, "mirror-denied", "is denied access", fix.to_owned())
            }
            cause::NOT_WRITABLE => {
                let fix = format!("start the brokers that are down, or free disk space; {see}");
                (AtRisk, "mirror-not-writable", "cannot write", fix)
            }
            cause::TOPIC_REJECTED => {
                let fix = format!(
                    "remove the cause, or add the topic to the mirror's topics.exclude; {see}"
                );
                (Warning, "mirror-topic-rejected", "makes no copy", fix)
            }
            cause::RECORDS_MISSED => {
                let fix = format!("keep the source's retention above the mirror's lag; {see}");
                (Warning, "mirror-records-missed", "has missed records", fix)
            }
            cause::TOMBSTONES_MISSED => {
                let fix = format!("keep the source's delete.retention.ms above the lag; {see}");
                (Warning, "mirror-tombstones-missed", "may have missed tombstones", fix)
            }
            cause::GROUP_SKIPPED => {
                let fix = "remove the cause, or add the group to the mirror's groups.exclude";
                (Warning, "mirror-group-skipped", "cannot copy all offsets", fix.to_owned())
            }
            _ => (Warning, "mirror-hindered", "is hindered", see),
        })
    }

    fn fix_for_address(&self) -> String {
        match self.mirror.setting("bootstrap.servers") {
            None => format!(
                "correct bootstrap.servers in the file {}.properties in odradek.mirror.dir",
                self.mirror.name
            ),
            Some(_) => format!("odradek mirror alter {} --from HOST:PORT", self.word),
        }
    }

    fn fix_for_silence(&self) -> String {
        // A source that was never reached has left nothing to fail over to.
        if self.mirror.source_cluster_id.is_none() {
            let address = self.fix_for_address();
            return format!("check the source and the network; if the address is wrong: {address}");
        }
        let stop = self.or_stop(None);
        format!("check the source and the network, and the mirror goes on by itself{stop}")
    }

    /// A source that hangs causes no error until a timeout has passed.
    fn silence(&self) -> Option<Problem> {
        let silent = self.mirror.partitions();
        let silent: Vec<_> =
            silent.filter(|(_, it)| it.lag.unknown == Some(Unknown::SourceSilent)).collect();
        let ms = silent.iter().filter_map(|(_, it)| it.lag.last).map(|it| it.age_ms).max()?;
        let text = format!(
            "has had no response from its source for {}, so the lag of {} is unknown",
            span(ms),
            count(silent.len(), "partition", "partitions")
        );
        Some(self.problem(Level::AtRisk, "mirror-source-silent", &text, self.fix_for_silence()))
    }

    /// The topics that have not begun to copy, long after one of their partitions was compared.
    fn slow_alignment(&self) -> Option<Problem> {
        let is_slow = |topic: &&TopicSummary| {
            let mut facts = topic.partitions.iter().filter_map(|it| it.facts.as_ref());
            topic.state == Some(TopicState::LogAlignment)
                && facts.any(|it| it.contact_age_ms >= LARGE_MS)
        };
        let slow: Vec<_> = self.mirror.topics.iter().filter(is_slow).map(|it| &it.name).collect();
        (!slow.is_empty()).then(|| {
            let text = format!("has been comparing {} with its source for too long", some(&slow));
            let fix = format!(
                "start the brokers that are down, here and at the source; see odradek mirror describe \
                 {} --partitions",
                self.word
            );
            self.problem(Level::AtRisk, "mirror-aligning", &text, fix).of_topics(&slow)
        })
    }

    fn stale_groups(&self) -> Option<Problem> {
        let (broker, poll) = self.mirror.poll.as_ref()?;
        let interval = self.mirror.setting("refresh.interval.ms");
        let interval: u64 = interval.and_then(|it| it.parse().ok()).unwrap_or(0);
        let limit = interval.saturating_mul(2).saturating_add(STALE_MS);
        let is_stale = u64::try_from(poll.groups_age_ms).is_ok_and(|ms| ms >= limit);
        (is_stale && self.mirror.state == Some(MirrorState::Running)).then(|| {
            let text = format!(
                "has group offsets that are {} old, so consumers would repeat records after a failover",
                span(poll.groups_age_ms)
            );
            let fix = match poll.groups_waiting {
                0 => format!("read the log of broker {broker}, which polls the source"),
                _ => format!(
                    "wait: offsets are copied after their records; see odradek mirror describe {}",
                    self.word
                ),
            };
            self.problem(Level::Warning, "mirror-groups-stale", &text, fix)
        })
    }

    /// Whether the source has got records faster, since the copy last had them all, than they are copied now.
    fn is_growing(&self, topic: &TopicSummary, partition: &PartitionSummary) -> bool {
        let Some(Figure { records, ms: Some(ms @ GROWING_MS..), .. }) = partition.lag.now() else {
            return false;
        };
        let produced = records as f64 * 1000.0 / ms as f64;
        let replica = self.survey.leader_replica(&topic.name, partition.index);
        replica.is_some_and(|it| trend(produced, it.records_in_per_s) == Some("growing"))
    }

    fn lag(&self, is_throttled: bool) -> Option<Problem> {
        let far = self.mirror.partitions().filter_map(|(topic, it)| {
            let is_current = matches!(it.lag.unknown, None | Some(Unknown::Throttled));
            let last = it.lag.last.filter(|_| is_current)?;
            let is_large = last.ms.map_or(last.records >= LARGE_RECORDS, |ms| ms >= LARGE_MS);
            let is_growing = self.is_growing(topic, it);
            (is_large || is_growing).then_some((&topic.name, it.lag, is_growing))
        });
        let far: Vec<_> = far.collect();
        let sum = Lag::sum(far.iter().map(|it| it.1));
        let (last, names) = (sum.last?, far.iter().map(|it| it.0).collect::<SortedSet<_>>());
        let text = format!(
            "is {}{} records{} behind in {}{}",
            if sum.unknown.is_some() { "probably " } else { "" },
            last.records,
            last.ms.map(|ms| format!(" and {}", span(ms))).unwrap_or_default(),
            some(names.iter()),
            if far.iter().any(|it| it.2) { ", and the lag is growing" } else { "" }
        );
        let remedy = match self.mirror.setting(RATE) {
            Some(_) => {
                format!("or raise its rate: odradek mirror alter {} --set {RATE}=BYTES", self.word)
            }
            None if is_throttled => {
                "or raise the quota of the mirror's user at the source".to_owned()
            }
            None => "or check the link to the source and the load of both clusters".to_owned(),
        };
        let fix = format!("wait if the lag shrinks, {remedy}");
        Some(self.problem(Level::Warning, "mirror-lag", &text, fix).of_topics(names.iter()))
    }
}

/// The option that limits a command to a topic, whose name may begin with a dash.
fn only(topic: Option<&str>) -> String {
    let joint = |name: &str| if name.starts_with('-') { '=' } else { ' ' };
    topic.map(|it| format!(" --topic{}{}", joint(it), quoted(it))).unwrap_or_default()
}

/// The nodes that have responded, but know no mirrors.
fn incapable(survey: &Survey) -> Option<Problem> {
    let lacking = survey.nodes.iter();
    let lacking = lacking.filter(|(_, it)| it.as_ref().is_ok_and(|it| !it.has(section::MIRRORS)));
    let ids: Vec<_> = lacking.map(|(id, _)| *id).collect();
    (!ids.is_empty()).then(|| {
        let text = format!(
            "node {} runs Kafka, which has no mirrors; as the active controller it would not \
             protect the mirrored topics, and could not fail over",
            some(&ids)
        );
        Level::AtRisk.problem("mirror-old-node", text, "upgrade it, and restart it")
    })
}

/// The causes that keep a broker from the source. They explain a silence, and stale offsets.
const CUT_OFF: [i8; 4] =
    [cause::NO_FILE, cause::UNREACHABLE, cause::LOGIN_FAILED, cause::OTHER_CLUSTER];
const RATE: &str = "mirror.replication.throttled.rate";
/// The alert `OdradekMirrorBehind` has the same limit.
const LARGE_MS: i64 = 60_000;
/// The limit for a partition whose lag in time is not known, as during its first copy.
const LARGE_RECORDS: i64 = 10_000;
/// A shorter lag cannot be compared with the rate of a replica, which covers 15 to 30 seconds.
const GROWING_MS: i64 = 20_000;
/// How old the groups' offsets may be. Two intervals between polls are added if the operator has set one.
const STALE_MS: u64 = 60_000;
