//! Prepares, measures and checks the tiered topic of a workload, with Kafka's requests alone.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use wire::error_code::ErrorCode;
use wire::msg::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use crate::control::{Control, TopicView};
use crate::cost::Sample;
use crate::result::{LoadResult, RunResult};
use crate::setup::offsets;
use crate::workload::{Tier, Topic};

/// The topic as it is created: with the settings that its `tier` needs, unless it has its own.
pub(crate) fn configured(topic: &Topic) -> Topic {
    let own: &[(&str, &str)] = match topic.tier {
        None => return topic.clone(),
        Some(Tier::On | Tier::Down) => &[],
        Some(Tier::Upload) => &[(COPY_DISABLE, "true")],
        // Also rolls the last segment, so that nothing stays on the disk.
        Some(Tier::Replay) => &[("local.retention.ms", "2000")],
    };
    let mut topic = topic.clone();
    let segment_bytes = SEGMENT_BYTES.to_string();
    let common = [("remote.storage.enable", "true"), ("segment.bytes", segment_bytes.as_str())];
    for (key, value) in common.iter().chain(own) {
        topic.config.entry((*key).to_owned()).or_insert_with(|| (*value).to_owned());
    }
    topic
}

/// Waits until the brokers have dropped their local copies of all records.
pub(crate) fn await_remote(control: &mut Control, topic: &TopicView) -> Result<()> {
    let ends = offsets(control, topic, LATEST)?;
    poll(control, topic, EARLIEST_LOCAL, |starts| starts == ends)
        .context("waiting until the records are only in the store")
        .map(drop)
}

/// Lets the brokers upload the prefill, and measures that until the last closed segment is done.
pub(crate) fn measure_upload(
    control: &mut Control,
    (topic, spec): (&TopicView, &Topic),
    pids: &[u32],
    result: &mut RunResult,
) -> Result<()> {
    let ends = offsets(control, topic, LATEST)?;
    let record_bytes = spec.prefill.0 as f64 / ends.iter().sum::<i64>() as f64;
    let segment_bytes: f64 = configured(spec).config["segment.bytes"].parse()?;
    // The protocol does not say where the active segment begins, but it has at most this many records.
    let active_max = (1.05 * segment_bytes / record_bytes) as i64;
    ensure!(
        ends.iter().all(|end| *end > active_max),
        "the prefill closes no segment in some partition; raise `prefill` or lower segment.bytes"
    );
    // Otherwise a broker that does not sync would pay for its prefill now.
    rustix::fs::sync();
    let (first, started) = (Sample::of_all(pids), Instant::now());
    set(control, topic, COPY_DISABLE, "false")?;
    let is_done =
        |lasts: &[i64]| lasts.iter().zip(&ends).all(|(last, end)| end - last <= active_max);
    let lasts = poll(control, topic, LATEST_TIERED, is_done).context("waiting for the upload")?;
    result.seconds = started.elapsed().as_secs_f64();
    let samples = first.zip(Sample::of_all(pids));
    result.broker_cost = samples.map(|(first, last)| last.since(&first, result.seconds));
    let records = lasts.iter().map(|last| (last + 1).unsigned_abs()).sum();
    let bytes = (records as f64 * record_bytes) as u64;
    result.loads =
        vec![LoadResult { name: "upload".to_owned(), records, bytes, ..LoadResult::default() }];
    Ok(())
}

/// Fails unless the store was used as the workload says, since its figures would then mean nothing.
pub(crate) fn check_uploads(control: &mut Control, topic: &TopicView, tier: Tier) -> Result<()> {
    let has_uploaded = offsets(control, topic, LATEST_TIERED)?.iter().any(|last| *last >= 0);
    match tier {
        Tier::Down => ensure!(
            !has_uploaded,
            "the store worked; only a broker that `compare` starts gets one that is down"
        ),
        _ => ensure!(has_uploaded, "no segment was uploaded; run longer, or lower segment.bytes"),
    }
    Ok(())
}

/// Polls the offsets for `timestamp` until `is_done` accepts them, or until they stop moving.
fn poll(
    control: &mut Control,
    topic: &TopicView,
    timestamp: i64,
    is_done: impl Fn(&[i64]) -> bool,
) -> Result<Vec<i64>> {
    let (mut seen, mut moved) = (Vec::new(), Instant::now());
    loop {
        let found = offsets(control, topic, timestamp)?;
        if is_done(&found) {
            return Ok(found);
        } else if found != seen {
            (seen, moved) = (found, Instant::now());
        } else if moved.elapsed() > STALL_LIMIT {
            bail!("the offsets have stayed at {seen:?} for {STALL_LIMIT:?}");
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn set(control: &mut Control, topic: &TopicView, name: &str, value: &str) -> Result<()> {
    let configs = [AlterableConfig { name, config_operation: 0, value: Some(value) }];
    let resources = [AlterConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: &topic.name,
        configs: (&configs).into(),
    }];
    let request =
        IncrementalAlterConfigsRequest { resources: (&resources).into(), validate_only: false };
    let response = control.call(&request)?;
    let changed = response.responses.first().context("the response has no entry for the topic")?;
    let (code, message) = (ErrorCode(changed.error_code), changed.error_message.unwrap_or(""));
    ensure!(code.is_ok(), "setting {name}: {} ({message})", code.name());
    Ok(())
}

const COPY_DISABLE: &str = "remote.log.copy.disable";
/// Odradek's default for tiered topics. Kafka's would be 1 GiB.
const SEGMENT_BYTES: u64 = 128 << 20;
const TOPIC_RESOURCE: i8 = 2;
/// Special timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const POLL_INTERVAL: Duration = Duration::from_millis(25);
const STALL_LIMIT: Duration = Duration::from_secs(90);
