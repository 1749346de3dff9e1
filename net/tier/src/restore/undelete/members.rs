//! Keeps a topic from coming back under running consumers whose positions do not fit it. They do not read their committed
//! offsets again, and would skip the records below those positions.

use engine::ids::TopicId;
use net_broker::coordinator::CONSUMER_OFFSETS;
use net_core::calls::Failure;
use operations::words;
use replication::controller::kept::Deleted;
use replication::controller::restore::Undelete;
use wire::msg::manage_tier::{ManageTierRequest, action};

use crate::deleted::{self, call_part};
use crate::manage::Task;
use crate::restore::apply::{leader, persist};

/// Fails if a group's members may have wrong positions for the name as which the topic `old` comes back: from another topic
/// that had this name last, or beyond its end if it `is_shorter`.
pub(super) async fn check(
    task: Task<'_>,
    Undelete { source, name, .. }: &Undelete,
    old: &str,
    is_shorter: bool,
) -> Result<(), String> {
    let image = deleted::current_image(task).await?;
    let last = Deleted::all(&image).into_iter().rfind(|it| it.name == *name);
    let may_be_wrong = last.is_some_and(|it| it.id != *source) || is_shorter && old == name;
    let Some(offsets) = image.topics().named(CONSUMER_OFFSETS).filter(|_| may_be_wrong) else {
        return Ok(());
    };
    let mut groups = Vec::new();
    for shard in (0..).take(offsets.partition_count()) {
        let found = persist(task, async || readers(task, (offsets.id, shard), name).await).await;
        groups.extend(found.map_err(|why| {
            format!(
                "cannot find out whether running consumers would skip records of topic {name}; {OTHER_NAME}. \
                 The coordinator of {CONSUMER_OFFSETS}-{shard} fails with: {why}"
            )
        })?);
    }
    if groups.is_empty() {
        return Ok(());
    }
    groups.sort();
    Err(format!(
        "running consumers would skip records of topic {name}, because they keep their old positions; stop them and \
         repeat the command, or {OTHER_NAME}. One that was killed counts until its session times out. Their \
         groups: {}",
        words::some(groups)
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

const OTHER_NAME: &str = "choose a new name with --as";
