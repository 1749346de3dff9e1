//! Keeps a topic that lacks its last records from coming back under running consumers. They do not read their committed
//! offsets again, and new records would get offsets below their positions.

use engine::ids::TopicId;
use net_broker::coordinator::CONSUMER_OFFSETS;
use net_core::calls::Failure;
use operations::words;
use wire::msg::manage_tier::{ManageTierRequest, action};

use crate::deleted::call_part;
use crate::manage::Task;
use crate::restore::apply::{leader, persist};

/// Fails if a group's members may have positions in the topic `old` that they would use for `new`.
pub(super) async fn check(task: Task<'_>, old: &str, new: &str) -> Result<(), String> {
    let image = task.core.image();
    let Some(offsets) = image.topics().named(CONSUMER_OFFSETS).filter(|_| old == new) else {
        return Ok(());
    };
    let mut groups = Vec::new();
    for shard in (0..).take(offsets.partition_count()) {
        let found = persist(task, async || readers(task, (offsets.id, shard), old).await).await;
        groups.extend(found.map_err(|why| {
            format!(
                "cannot find out whether running consumers would skip records of topic {old}; {OTHER_NAME}. \
                 The coordinator of {CONSUMER_OFFSETS}-{shard} fails with: {why}"
            )
        })?);
    }
    let Some(first) = groups.iter().min() else { return Ok(()) };
    let others = match groups.len() - 1 {
        0 => String::new(),
        more => format!(" and {}", words::count(more, "other group", "other groups")),
    };
    Err(format!(
        "the running consumers of group {first}{others} would skip records of topic {old}; stop them and repeat \
         the command, or {OTHER_NAME}. A consumer that was killed counts until its session times out"
    ))
}

async fn readers(
    task: Task<'_>,
    (offsets, partition): (TopicId, i32),
    topic: &str,
) -> Result<Vec<String>, Failure> {
    let (action, topic) = (action::LIST_READERS, Some(topic.to_owned()));
    let request = ManageTierRequest { action, topic, partition, ..Default::default() };
    let response = call_part(task.core, leader(task, offsets, partition)?, &request).await?;
    Failure::check(response.error_code)?;
    Ok(response.findings.into_iter().map(|it| it.message).collect())
}

const OTHER_NAME: &str = "choose another name with --as";
