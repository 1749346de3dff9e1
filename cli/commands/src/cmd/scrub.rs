//! `odradek scrub`: makes every replica check its files, waits for the repairs, and shows the
//! remaining damage.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, bail};
use client::cluster::{Cluster, Topic, missing};
use client::conn::check;
use lean::SortedMap;
use operations::words::count;
use serde_json::json;
use wire::error_code::ErrorCode;
use wire::msg::alter_replica_log_dirs::{
    AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
};
use wire::msg::describe_log_dirs::{
    DescribableLogDirTopic, DescribeLogDirsRequest, DescribeLogDirsResponse,
};

use super::table::print;
use crate::args::ScrubArgs;

/// One broker's replicas, by topic.
type Replicas = SortedMap<String, Vec<i32>>;
/// Scrub reports by topic, partition and broker.
type Reports = SortedMap<(String, i32, i32), Report>;

#[derive(Clone, Debug, Default)]
struct Report {
    is_busy: bool,
    repairs: i32,
    damaged: Vec<Range<i64>>,
    error: Option<String>,
}

/// The brokers that are being scrubbed, and those that cannot be.
struct Scrub {
    cluster: Cluster,
    brokers: SortedMap<i32, Replicas>,
    left_out: Vec<String>,
    /// Partitions without a leader. All their replicas may have lost the end of the log, which a
    /// scrub cannot detect.
    leaderless: Vec<String>,
    as_json: bool,
}

pub(crate) fn run(args: &ScrubArgs) -> Result<()> {
    let mut cluster = args.bootstrap.connect()?;
    let topics = topics(&mut cluster, args.topic.as_deref(), args.partition)?;
    let (mut brokers, up) = (replicas(&topics), cluster.brokers()?);
    let down = brokers.extract(|id, _| !up.contains(id));
    let left_out = down.map(|(id, _)| format!("broker {id}: it is down")).collect();
    let leaderless = topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter().filter(|it| it.leader < 0);
        partitions.map(|it| format!("{}-{}", topic.name, it.index))
    });
    let mut scrub =
        Scrub { cluster, brokers, left_out, leaderless: leaderless.collect(), as_json: args.json };
    let before = scrub.reports();
    if args.discard_damaged && !args.force && !scrub.left_out.is_empty() {
        bail!(
            "nothing was discarded, because a replica that may have the records cannot be \
             checked ({}). Start that broker. If it is lost for good, add --force; should it \
             return, it keeps records that the others have discarded",
            scrub.left_out.join("; ")
        );
    }
    if args.status {
        return scrub.show(&before, &Reports::new(), "Checked the state of");
    }
    scrub.for_each_broker(|cluster, id, replicas| {
        start(cluster, id, replicas, args.discard_damaged)
    });
    if args.no_wait {
        let replicas = count(scrub.count(), "replica", "replicas");
        println!("Scrubbing {replicas}; `odradek scrub --status` shows the rest.");
        return scrub.fail_for_left_out();
    }
    let mut pause = Duration::from_millis(20);
    let reports = loop {
        let reports = scrub.reports();
        if reports.values().all(|report| !report.is_busy) {
            break reports;
        }
        std::thread::sleep(pause);
        pause = (pause * 2).min(POLL_MAX);
    };
    if args.discard_damaged {
        for (key @ (topic, partition, broker), report) in &before {
            let left = match reports.get(key) {
                // A replica that has gone offline reports no damage.
                Some(now) if now.error.is_some() && now.damaged.is_empty() => continue,
                Some(now) => &now.damaged[..],
                // An intact replica has no report.
                None if scrub.brokers.contains_key(broker) => &[],
                None => continue,
            };
            let is_gone = |old: &&Range<i64>| {
                left.iter().all(|it| it.end <= old.start || old.end <= it.start)
            };
            let offsets = listed(report.damaged.iter().filter(is_gone));
            if offsets.is_empty() {
                continue;
            }
            println!(
                "Offsets {offsets} of {topic}-{partition} were damaged on broker {broker}. Those that \
                 could not be repaired are discarded."
            );
        }
    }
    scrub.show(&reports, &before, if args.discard_damaged { "Checked" } else { "Scrubbed" })
}

/// Such as `5-9, 20-20`.
fn listed<'a>(ranges: impl Iterator<Item = &'a Range<i64>>) -> String {
    ranges.map(|it| format!("{}-{}", it.start, it.end - 1)).collect::<Vec<_>>().join(", ")
}

/// The requested partitions, whether or not they have a leader.
fn topics(cluster: &mut Cluster, name: Option<&str>, partition: Option<i32>) -> Result<Vec<Topic>> {
    let mut topics = cluster.topics()?;
    topics.retain(|topic| name.is_none_or(|name| topic.name == name));
    if topics.is_empty() {
        let what = name.map_or("no topic".to_owned(), |name| format!("no topic {name}"));
        let hint = name.map(|name| format!("; {}", missing::hint(cluster, name)));
        bail!("there is {what}, or this user lacks DESCRIBE on it{}", hint.unwrap_or_default());
    }
    if let Some(index) = partition {
        let topic = &mut topics[0];
        let last = topic.partitions.len().saturating_sub(1);
        topic.partitions.retain(|it| it.index == index);
        if topic.partitions.is_empty() {
            bail!("topic {} has no partition {index}; it has 0 to {last}", topic.name);
        }
    }
    Ok(topics)
}

fn replicas(topics: &[Topic]) -> SortedMap<i32, Replicas> {
    let mut brokers: SortedMap<i32, Replicas> = SortedMap::new();
    for topic in topics {
        for partition in &topic.partitions {
            for broker in &partition.replicas {
                let replicas = brokers.entry(*broker).or_default();
                replicas.entry(topic.name.clone()).or_default().push(partition.index);
            }
        }
    }
    brokers
}

fn start(cluster: &mut Cluster, broker: i32, replicas: &Replicas, discards: bool) -> Result<()> {
    let topics = replicas.iter().map(|(name, partitions)| AlterReplicaLogDirTopic {
        name,
        partitions: partitions.clone().into(),
    });
    let request = match discards {
        true => {
            AlterReplicaLogDirsRequest { discard_damaged: topics.collect(), ..Default::default() }
        }
        false => AlterReplicaLogDirsRequest { scrub: topics.collect(), ..Default::default() },
    };
    let response: AlterReplicaLogDirsResponse<'_> = cluster.broker(broker)?.call(&request)?;
    for topic in &response.results {
        for it in &topic.partitions {
            // Not an error here: the next report names the offline replica.
            if ErrorCode(it.error_code) != ErrorCode::KAFKA_STORAGE_ERROR {
                check(it.error_code, &format!("{}-{}", topic.topic_name, it.partition_index))?;
            }
        }
    }
    Ok(())
}

fn describe(
    cluster: &mut Cluster,
    broker: i32,
    replicas: &Replicas,
    into: &mut Reports,
) -> Result<()> {
    let topics = replicas.iter().map(|(topic, partitions)| DescribableLogDirTopic {
        topic,
        partitions: partitions.clone().into(),
    });
    let request = DescribeLogDirsRequest { topics: Some(topics.collect()), with_damage: true };
    let response: DescribeLogDirsResponse<'_> = cluster.broker(broker)?.call(&request)?;
    check(response.error_code, "its log directories")?;
    if !response.has_damage_reports {
        bail!("it is Apache Kafka, which does not support scrub requests");
    }
    for it in &response.damage_reports {
        let offsets = it.damaged_offsets.to_vec();
        let ranges = offsets.as_chunks().0.iter().map(|&[start, end]| start..end);
        let report = Report {
            is_busy: it.is_busy,
            repairs: it.repairs,
            damaged: ranges.collect(),
            error: it.error_message.map(str::to_owned),
        };
        into.insert((it.topic.to_owned(), it.partition_index, broker), report);
    }
    Ok(())
}

impl Scrub {
    /// Runs `step` on each broker. A broker that fails is skipped from then on. The command continues,
    /// because with one replica unavailable it is even more important to check the others.
    fn for_each_broker(
        &mut self,
        mut step: impl FnMut(&mut Cluster, i32, &Replicas) -> Result<()>,
    ) {
        let Self { cluster, brokers, left_out, .. } = self;
        brokers.retain(|id, replicas| {
            let failed = step(cluster, *id, replicas).err();
            left_out.extend(failed.as_ref().map(|error| format!("broker {id}: {error:#}")));
            failed.is_none()
        });
    }

    fn reports(&mut self) -> Reports {
        let mut reports = Reports::new();
        self.for_each_broker(|cluster, id, replicas| describe(cluster, id, replicas, &mut reports));
        reports
    }

    fn count(&self) -> usize {
        self.brokers.values().flat_map(Replicas::values).map(Vec::len).sum()
    }

    /// Prints the replicas that are damaged, failed, busy or repaired. Fails if any is damaged or
    /// was skipped.
    fn show(&self, reports: &Reports, before: &Reports, verb: &str) -> Result<()> {
        let (mut rows, mut objects, mut repaired, mut damaged) = (Vec::new(), Vec::new(), 0, 0);
        for (key @ (topic, partition, broker), report) in reports {
            let repairs = report.repairs - before.get(key).map_or(0, |before| before.repairs);
            let mut state = match report {
                Report { damaged, .. } if !damaged.is_empty() => {
                    format!("damaged at offsets {}", listed(damaged.iter()))
                }
                Report { error: Some(_), .. } => "failed".to_owned(),
                Report { is_busy: true, .. } => "being scrubbed".to_owned(),
                _ if repairs > 0 => "repaired".to_owned(),
                _ => continue,
            };
            state.extend(
                report
                    .error
                    .as_ref()
                    .map(|error| format!(": {}", error.replace(char::is_control, " "))),
            );
            damaged += usize::from(!report.damaged.is_empty() || report.error.is_some());
            repaired += usize::from(state == "repaired");
            let ranges: Vec<_> = report.damaged.iter().map(|it| [it.start, it.end - 1]).collect();
            objects.push(json!({
                "topic": topic, "partition": partition, "broker": broker, "repairs": repairs,
                "is_busy": report.is_busy, "damaged_offsets": ranges, "error": report.error,
            }));
            rows.push(vec![topic.clone(), partition.to_string(), broker.to_string(), state]);
        }
        if self.as_json {
            let all = json!({
                "checked": self.count(), "repaired": repaired, "damaged": damaged,
                "replicas": objects, "left_out": self.left_out,
            });
            println!("{all}");
        } else {
            if !rows.is_empty() {
                print(&["TOPIC", "PARTITION", "BROKER", "STATE"], rows);
            }
            let replicas = count(self.count(), "replica", "replicas");
            let brokers = count(self.brokers.len(), "broker", "brokers");
            println!("{verb} {replicas} on {brokers}: {repaired} repaired, {damaged} damaged.");
        }
        self.verdict(reports, damaged)
    }

    /// Fails unless every replica was checked and is intact.
    fn verdict(&self, reports: &Reports, damaged: usize) -> Result<()> {
        self.fail_for_left_out()?;
        if let Some(first) = self.leaderless.first() {
            bail!(
                "{} no leader, such as {first}; the active controller's log says which replicas \
                 it waits for",
                count(self.leaderless.len(), "partition has", "partitions have")
            );
        }
        if damaged > 0 && reports.values().all(|report| report.damaged.is_empty()) {
            let replicas = count(damaged, "replica", "replicas");
            bail!("{replicas} could not be scrubbed; the brokers' logs say what to do");
        }
        let replicas_are = count(damaged, "replica is", "replicas are");
        if damaged > 0 && reports.values().all(|it| it.damaged.is_empty() || it.error.is_some()) {
            bail!("{replicas_are} damaged. The table says what prevents the repair");
        }
        if damaged > 0 {
            bail!(
                "{replicas_are} damaged. Start the brokers that are down, restore the \
                 segments from a backup, or discard the records with `odradek scrub TOPIC \
                 --partition NUMBER --discard-damaged`"
            );
        }
        Ok(())
    }

    fn fail_for_left_out(&self) -> Result<()> {
        match self.left_out.as_slice() {
            [] => Ok(()),
            all => bail!("the scrub left out {}", all.join("; ")),
        }
    }
}

const POLL_MAX: Duration = Duration::from_secs(2);
