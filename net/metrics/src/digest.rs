//! Aggregates the counters of all cores into the metrics page.

use std::fs;
use std::path::Path;
use std::time::Duration;

use engine::ids::TopicId;
use engine::meter::{Metrics, Snapshot};
use lean::{SortedMap, SortedSet};

use super::families::{
    BudgetLimitMetrics, BudgetMetrics, BuildMetrics, BusyPartitionMetrics, CertificateMetrics,
    ControllerMetrics, CoordinatorMetrics, DiskMetrics, DriveMetrics, IoMetrics, LagMetrics,
    MirrorGroupMetrics, MirrorMetrics, NodeMetrics, OffsetsMetrics, PartitionMetrics,
    ProcessMetrics, QuorumMetrics, TierMetrics, TopicMetrics,
};
use super::text::{Form, Page, Row};
use super::{Report, health};
use crate::counts::{Counts, Lag, MirrorCounts, PartitionCounts, Vote};

/// Upper limits on the number of time series.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub topics: usize,
    pub lags: usize,
}

/// Renders a node's reports as metrics pages.
#[derive(Debug)]
pub struct Renderer {
    limits: Limits,
    started_seconds: i64,
    shown: Shown,
}

impl Renderer {
    /// Creates a renderer for a process that started at Unix time `started_seconds`.
    #[must_use]
    pub fn new(limits: Limits, started_seconds: i64) -> Self {
        Self { limits, started_seconds, shown: Shown::default() }
    }

    /// Renders the metrics page for `report`. Topics that had their own series on earlier pages keep them.
    pub fn page(&mut self, report: &Report, form: Form) -> String {
        page(report, &process(self.started_seconds), &mut self.shown, self.limits, form)
    }
}

/// The topic label under which topics beyond the limit are summed.
pub(super) const OTHER: &str = "other";

/// The topics that have their own series. A topic keeps them until it is deleted; otherwise its
/// counters would appear to reset whenever a topic with an earlier name is created.
#[derive(Debug, Default)]
struct Shown(SortedSet<TopicId>);

impl Shown {
    /// Chooses the topics to show, from `topics` in order of name.
    fn choose(&mut self, topics: &[(&str, TopicId)], limit: usize) {
        let there: SortedSet<_> = topics.iter().map(|(_, id)| *id).collect();
        self.0.retain(|id| there.contains(id));
        for (_, id) in topics {
            if self.0.len() >= limit {
                break;
            }
            self.0.insert(*id);
        }
    }
}

/// Renders the metrics page.
fn page(
    report: &Report,
    process: &ProcessMetrics,
    shown: &mut Shown,
    limits: Limits,
    form: Form,
) -> String {
    let shots = report.cores.iter().enumerate();
    let counts: Vec<(usize, &Counts)> =
        shots.filter_map(|(core, shot)| Some((core, &**shot.as_ref()?.counts.as_ref()?))).collect();
    let all = || counts.iter().map(|(_, counts)| *counts);
    let mut page = Page::new(form);
    let apis = merged(all().flat_map(|counts| &counts.apis));
    page.table(&apis.iter().map(|(api, snapshot)| (vec![*api], snapshot)).collect::<Vec<_>>());
    let errors = merged(all().flat_map(|counts| &counts.errors));
    let errors: Vec<Row<'_>> =
        errors.iter().map(|((api, error), snapshot)| (vec![*api, *error], snapshot)).collect();
    page.table(&errors);
    one(&mut page, all().map(|counts| &counts.net));
    budgets(&mut page, report);
    one(&mut page, all().map(|counts| &counts.replication));
    let cores: Vec<_> = counts.iter().map(|(core, counts)| (core.to_string(), *counts)).collect();
    let by_core = || cores.iter().map(|(core, counts)| (vec![core.as_str()], *counts));
    page.table(&by_core().map(|(core, counts)| (core, &counts.core)).collect::<Vec<_>>());
    page.table(&by_core().map(|(core, counts)| (core, &counts.mesh)).collect::<Vec<_>>());
    one(&mut page, all().map(|counts| &counts.log));
    one(&mut page, all().map(|counts| &counts.tier));
    page.one(&tiered(all().flat_map(|counts| &counts.partitions)).snapshot());
    one(&mut page, all().map(|counts| &counts.journal));
    one(&mut page, all().map(|counts| &counts.cache));
    let held: Vec<PartitionCounts> =
        all().flat_map(|counts| counts.partitions.iter().copied()).collect();
    topics(&mut page, report, &held, shown, limits.topics);
    busiest(&mut page, report, shown);
    page.one(&partitions(report, &held, all()).snapshot());
    groups(&mut page, all());
    one(&mut page, all().map(|counts| &counts.group));
    lags(&mut page, report, all(), limits.lags);
    one(&mut page, all().map(|counts| &counts.share.totals));
    let shared = merged(all().flat_map(|counts| &counts.share.groups));
    let shared = shared.iter().map(|((group, topic), it)| (vec![&**group, &**topic], it));
    page.table(&shared.take(limits.lags).collect::<Vec<_>>());
    mirrors(&mut page, &mut report.cores.iter().flatten().flat_map(|core| &core.mirrors));
    one(&mut page, all().map(|counts| &counts.transactions));
    page.one(&report.registry);
    page.one(&report.audit);
    page.one(&controller(report).snapshot());
    page.one(&quorum(report).snapshot());
    page.one(&node(report).snapshot());
    disks(&mut page, report);
    drives(&mut page, report);
    certificates(&mut page, report);
    io_backend(&mut page, report);
    page.one(&process.snapshot());
    let build = BuildMetrics::default();
    build.info.set(1);
    page.table(&[(vec![env!("CARGO_PKG_VERSION")], &build.snapshot())]);
    report.pushed.write(&mut page, form);
    page.finish()
}

/// The controller limits the number of mirrors, and thus these series.
fn mirrors(page: &mut Page, parts: &mut dyn Iterator<Item = &MirrorCounts>) {
    let number = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    let (mut all, mut ages) = (SortedMap::<&str, MirrorMetrics>::new(), Vec::new());
    for part in parts {
        let sum = all.entry(&part.name).or_default();
        sum.lag_records.add(number(part.lag_records));
        sum.lag_seconds.set(sum.lag_seconds.get().max(number(part.lag.as_secs())));
        sum.unknown_lag_partitions.add(number(part.unknown));
        sum.failed_partitions.add(number(part.failed));
        sum.copied_bytes.add(part.copied_bytes);
        if let Some(age) = part.group_offsets_age {
            let groups = MirrorGroupMetrics::default();
            groups.offsets_age_seconds.set(number(age.as_secs()));
            ages.push((&*part.name, groups.snapshot()));
        }
    }
    for rows in [all.iter().map(|(name, it)| (*name, it.snapshot())).collect(), ages] {
        page.table(&rows.iter().map(|(name, it)| (vec![*name], it)).collect::<Vec<_>>());
    }
}

fn quorum(report: &Report) -> QuorumMetrics {
    let (standing, metrics) = (&report.standing, QuorumMetrics::default());
    if let Some(reach) = &standing.reach {
        metrics.has_controller.set(i64::from(!standing.lacks_controller));
        metrics.voters.set(level(reach.voters as u64));
        metrics.voters_reachable.set(level(reach.reachable() as u64));
    }
    metrics.voting.set(i64::from(standing.vote == Vote::Voter));
    metrics.vote_lost.set(i64::from(standing.vote == Vote::Lost));
    metrics
}

fn node(report: &Report) -> NodeMetrics {
    let metrics = NodeMetrics::default();
    metrics.id.set(i64::from(report.node.0));
    metrics.ready.set(i64::from(health::missing(report).is_empty()));
    metrics.caught_up.set(i64::from(health::missing_to_catch_up(report).is_empty()));
    let sync_micros = report.sync_time.unwrap_or_default().as_micros();
    metrics.sync_micros.set(i64::try_from(sync_micros).unwrap_or(i64::MAX));
    metrics
}

fn budgets(page: &mut Page, report: &Report) {
    let (mut limits, mut uses) = (Vec::new(), Vec::new());
    for budget in &report.budgets {
        if let Some(bytes) = budget.limit {
            let limit = BudgetLimitMetrics::default();
            limit.bytes.set(level(bytes));
            limits.push((budget.name, limit.snapshot()));
        }
        let metrics = BudgetMetrics::default();
        metrics.used_bytes.set(level(budget.used));
        metrics.waiting_requests.set(level(budget.waiting));
        metrics.waited.set(budget.waited);
        metrics.full_seconds.set(level(budget.full_for.as_secs()));
        uses.push((budget.name, metrics.snapshot()));
    }
    for rows in [limits, uses] {
        page.table(&rows.iter().map(|(name, it)| (vec![*name], it)).collect::<Vec<_>>());
    }
}

fn disks(page: &mut Page, report: &Report) {
    let rows = report.disks.iter().map(|disk| {
        let metrics = DiskMetrics::default();
        metrics.free_bytes.set(level(disk.space.free_bytes));
        metrics.total_bytes.set(level(disk.space.total_bytes));
        (disk.path.as_str(), metrics.snapshot())
    });
    let rows: Vec<_> = rows.collect();
    page.table(&rows.iter().map(|(path, disk)| (vec![*path], disk)).collect::<Vec<_>>());
}

fn drives(page: &mut Page, report: &Report) {
    let mut sums: SortedMap<&Path, (DriveMetrics, Duration)> = SortedMap::new();
    for (path, usage) in report.cores.iter().flatten().flat_map(|core| &core.dirs) {
        let (metrics, timed) = sums.entry(path.as_path()).or_default();
        metrics.written_bytes.add(usage.bytes_written);
        metrics.read_bytes.add(usage.bytes_read);
        metrics.syncs.add(usage.syncs);
        metrics.timed_syncs.add(usage.timed_syncs);
        *timed += usage.timed;
        metrics.timed_sync.set(*timed);
    }
    let rows = sums.iter().map(|(path, (it, _))| (path.display().to_string(), it.snapshot()));
    let rows: Vec<_> = rows.collect();
    page.table(&rows.iter().map(|(path, it)| (vec![path.as_str()], it)).collect::<Vec<_>>());
}

fn busiest(page: &mut Page, report: &Report, shown: &Shown) {
    let mut rows = Vec::new();
    for (core, shot) in report.cores.iter().enumerate() {
        for (key, rate) in shot.iter().flat_map(|shot| &shot.busiest) {
            let topic = report.image.topics().get(key.topic);
            let Some(topic) = topic.filter(|_| shown.0.contains(&key.topic)) else { continue };
            let metrics = BusyPartitionMetrics::default();
            metrics.bytes_per_second.set(*rate);
            let labels = [core.to_string(), topic.name.to_string(), key.partition.0.to_string()];
            rows.push((labels, metrics.snapshot()));
        }
    }
    let rows = rows.iter().map(|(labels, it)| (labels.iter().map(String::as_str).collect(), it));
    page.table(&rows.collect::<Vec<Row<'_>>>());
}

fn certificates(page: &mut Page, report: &Report) {
    let rows = report.certificates.iter().map(|(listener, until)| {
        let metrics = CertificateMetrics::default();
        metrics.expiry_seconds.set(*until);
        (listener.as_str(), metrics.snapshot())
    });
    let rows: Vec<_> = rows.collect();
    page.table(&rows.iter().map(|(listener, it)| (vec![*listener], it)).collect::<Vec<_>>());
}

fn io_backend(page: &mut Page, report: &Report) {
    let Some(backend) = report.backend else { return };
    let metrics = IoMetrics::default();
    metrics.backend.set(1);
    page.table(&[(vec![backend.name()], &metrics.snapshot())]);
}

/// Merges the snapshots of all cores into one per key.
fn merged<'a, K: Ord + Clone + 'a>(
    rows: impl Iterator<Item = &'a (K, Snapshot)>,
) -> SortedMap<K, Snapshot> {
    let mut merged: SortedMap<K, Snapshot> = SortedMap::new();
    for (key, snapshot) in rows {
        match merged.get_mut(key) {
            Some(sum) => sum.merge(snapshot),
            None => drop(merged.insert(key.clone(), snapshot.clone())),
        }
    }
    merged
}

fn one<'a>(page: &mut Page, mut snapshots: impl Iterator<Item = &'a Snapshot>) {
    let Some(mut sum) = snapshots.next().cloned() else { return };
    snapshots.for_each(|snapshot| sum.merge(snapshot));
    page.one(&sum);
}

fn topics(
    page: &mut Page,
    report: &Report,
    held: &[PartitionCounts],
    shown: &mut Shown,
    limit: usize,
) {
    let mut by_topic: SortedMap<TopicId, TopicMetrics> = SortedMap::new();
    for held in held {
        add(by_topic.entry(held.key.topic).or_default(), held);
    }
    // A topic that was just deleted may still be open on some core.
    let named =
        by_topic.keys().filter_map(|id| Some((&*report.image.topics().get(*id)?.name, *id)));
    let mut named: Vec<(&str, TopicId)> = named.collect();
    named.sort();
    shown.choose(&named, limit);
    let mut rows: Vec<(&str, Snapshot)> = Vec::new();
    let mut other: Option<Snapshot> = None;
    for (name, id) in named {
        let snapshot = by_topic[&id].snapshot();
        match (shown.0.contains(&id), &mut other) {
            (true, _) => rows.push((name, snapshot)),
            (false, Some(sum)) => sum.merge(&snapshot),
            (false, None) => other = Some(snapshot),
        }
    }
    rows.extend(other.map(|sum| (OTHER, sum)));
    page.table(&rows.iter().map(|(name, topic)| (vec![*name], topic)).collect::<Vec<_>>());
}

fn add(topic: &TopicMetrics, held: &PartitionCounts) {
    topic.bytes_in.add(held.bytes_in);
    topic.records_in.add(held.records_in);
    topic.bytes_out.add(held.bytes_out);
    topic.consumer_bytes_out.add(held.bytes_out - held.replica_bytes_out);
    topic.follower_bytes_out.add(held.replica_bytes_out);
    topic.partitions.inc();
    topic.log_bytes.add(level(held.log_bytes));
    let remote = held.tier.filter(|_| held.leads).map_or(0, |tier| tier.remote_bytes);
    topic.remote_bytes.add(level(remote));
    topic.log_offsets.add(held.log_end.0 - held.log_start.0);
    topic.uncompacted_bytes.add(level(held.uncompacted_bytes));
    topic.under_min_isr.add(i64::from(held.under_min_isr));
}

fn partitions<'a>(
    report: &Report,
    held: &[PartitionCounts],
    counts: impl Iterator<Item = &'a Counts>,
) -> PartitionMetrics {
    let metrics = PartitionMetrics::default();
    metrics.open.set(level(held.len() as u64));
    for held in held {
        metrics.led.add(i64::from(held.leads));
        metrics.failed.add(i64::from(held.failed));
        metrics.uncleanable.add(i64::from(held.uncleanable));
        metrics.under_replicated.add(i64::from(held.under_replicated));
        metrics.under_min_isr.add(i64::from(held.under_min_isr));
    }
    metrics.unopened.set(counts.map(|counts| level(counts.unopened as u64)).sum());
    let failed = report.cores.iter().flatten().flat_map(|shot| shot.failed_dirs.iter());
    let failed: SortedSet<_> = failed.map(|(path, _)| path).collect();
    let left_out = report.cores.iter().flatten().map(|shot| shot.dirs_left_out).max();
    metrics.log_dirs_offline.set(level((failed.len() + left_out.unwrap_or(0)) as u64));
    let stalled = report.cores.iter().flatten().map(|shot| shot.dirs_stalled).max();
    metrics.log_dirs_stalled.set(level(stalled.unwrap_or(0) as u64));
    metrics
}

fn tiered<'a>(held: impl Iterator<Item = &'a PartitionCounts>) -> TierMetrics {
    let metrics = TierMetrics::default();
    for (leads, tier) in held.filter_map(|held| Some((held.leads, held.tier?))) {
        metrics.replicas_failing.add(i64::from(tier.is_failing));
        metrics.replicas_unreadable.add(i64::from(tier.is_unreadable));
        if leads {
            metrics.remote_segments.add(level(tier.remote_segments as u64));
            metrics.remote_bytes.add(level(tier.remote_bytes));
            metrics.waiting_segments.add(level(tier.waiting_segments as u64));
            metrics.waiting_bytes.add(level(tier.waiting_bytes));
            metrics.waiting_seconds.set(metrics.waiting_seconds.get().max(tier.waiting_seconds));
        }
    }
    metrics
}

fn groups<'a>(page: &mut Page, counts: impl Iterator<Item = &'a Counts>) {
    let mut states: SortedMap<(&str, &str), i64> = SortedMap::new();
    for (state, groups) in counts.flat_map(|counts| &counts.groups) {
        *states.entry(*state).or_default() += groups;
    }
    let rows = states.iter().map(|((kind, state), groups)| {
        let metrics = CoordinatorMetrics::default();
        metrics.groups.set(*groups);
        ((*kind, *state), metrics.snapshot())
    });
    let rows: Vec<_> = rows.collect();
    let rows = rows.iter().map(|((kind, state), groups)| (vec![*kind, *state], groups));
    page.table(&rows.collect::<Vec<_>>());
}

fn lags<'a>(
    page: &mut Page,
    report: &Report,
    counts: impl Iterator<Item = &'a Counts>,
    limit: usize,
) {
    let metrics = OffsetsMetrics::default();
    for counts in counts {
        metrics.partitions_loading.add(level(counts.unloaded.loading as u64));
        metrics.partitions_unreadable.add(level(counts.unloaded.unreadable as u64));
        metrics.lags_untold.add(level(counts.committed_omitted as u64));
    }
    let lags = report.lags.iter().map(|Lag { group, topic, records, seconds, unknown }| {
        let lag = LagMetrics::default();
        lag.records.set(*records);
        lag.seconds.set(*seconds);
        lag.partitions_unknown.set(*unknown);
        ((group.as_str(), topic.as_str()), lag.snapshot())
    });
    let mut lags: Vec<_> = lags.collect();
    lags.sort_by_key(|(pair, _)| *pair);
    metrics.lags_untold.add(level(lags.len().saturating_sub(limit) as u64));
    lags.truncate(limit);
    let rows = lags.iter().map(|((group, topic), lag)| (vec![*group, *topic], lag));
    page.table(&rows.collect::<Vec<_>>());
    page.one(&metrics.snapshot());
}

fn controller(report: &Report) -> ControllerMetrics {
    let (image, metrics) = (&report.image, ControllerMetrics::default());
    if let Some(quorum) = &report.quorum {
        metrics.active.set(i64::from(quorum.leader == report.node));
        metrics.epoch.set(i64::from(quorum.epoch.0));
    }
    for broker in image.brokers().iter() {
        let of = if broker.fenced { &metrics.brokers_fenced } else { &metrics.brokers };
        of.inc();
    }
    metrics.topics.set(level(image.topics().len() as u64));
    for (_, _, partition) in image.topics().partitions() {
        metrics.partitions.inc();
        match (partition.leader, partition.has_preferred_leader()) {
            (None, _) => metrics.partitions_offline.inc(),
            (Some(_), false) => metrics.partitions_not_preferred.inc(),
            (Some(_), true) => {}
        }
    }
    // The metadata keeps a partition's only replica as its leader, even if that has lost its log.
    for key in report.cores.iter().flatten().flat_map(|shot| &shot.unserved) {
        let partition = image.topics().partition(key.topic, key.partition);
        let leads = partition.is_some_and(|it| it.leader == Some(report.node));
        metrics.partitions_offline.add(i64::from(leads));
    }
    metrics.metadata_end.set(image.provenance().end.0);
    metrics
}

/// Reads the process metrics from `/proc`. Values that are unavailable are 0.
fn process(started_seconds: i64) -> ProcessMetrics {
    let metrics = ProcessMetrics::default();
    metrics.up.set(1);
    metrics.started_seconds.set(started_seconds);
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let resident = resident.and_then(|kib| kib.trim().trim_end_matches(" kB").parse::<i64>().ok());
    metrics.resident_bytes.set(resident.unwrap_or(0) * 1024);
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // In `/proc/self/stat` the command name may contain spaces, so count fields from its end. User
    // and system time are the 12th and 13th after it, in hundredths of a second on every Linux.
    let fields = stat.rsplit_once(") ").map_or("", |(_, fields)| fields);
    let ticks: u64 =
        fields.split(' ').skip(11).take(2).filter_map(|ticks| ticks.parse::<u64>().ok()).sum();
    metrics.cpu.set(Duration::from_millis(ticks * 10));
    let files = fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
    metrics.open_files.set(level(files as u64));
    metrics
}

fn level(of: u64) -> i64 {
    i64::try_from(of).unwrap_or(i64::MAX)
}
