//! What an undelete asks of the group coordinators.
//!
//! A topic must not come back under running consumers whose positions do not fit it. They do not read their committed
//! offsets again, and would skip the records below those positions.

use engine::ids::TopicId;
use net_broker::coordinator::CONSUMER_OFFSETS;
use net_core::calls::Failure;
use operations::words;
use replication::controller::kept::Deleted;
use replication::controller::restore::Undelete;
use replication::image::Image;
use wire::msg::manage_tier::{ManageTierRequest, TierFinding, action};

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
    if !may_be_wrong {
        return Ok(());
    }
    let found = persist(task, async || list(task, &image, Some(name)).await).await.map_err(|why| {
        format!("cannot find out whether running consumers would skip records of topic {name}, so {OTHER_NAME}: {why}")
    })?;
    let mut groups: Vec<_> = found.into_iter().map(|it| it.message).collect();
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

/// The groups with running consumers of `topic`, or else all share groups.
pub(super) async fn list(
    task: Task<'_>,
    image: &Image,
    topic: Option<&str>,
) -> Result<Vec<TierFinding>, Failure> {
    let (action, topic) = (action::LIST_READERS, topic.map(str::to_owned));
    ask_all(task, image, ManageTierRequest { action, topic, ..Default::default() }).await
}

/// Waits until all consumer groups have their offsets under `heir`. A coordinator that came back only after the heir's
/// own deletion would drop them.
pub(super) async fn settle(task: Task<'_>, heir: TopicId) -> Result<(), String> {
    let request = ManageTierRequest {
        action: action::SETTLE_OFFSETS,
        source: heir.to_string(),
        ..Default::default()
    };
    let settled =
        persist(task, async || ask_all(task, &task.core.image(), request.clone()).await).await;
    settled
        .map(drop)
        .map_err(|why| format!("some consumer groups do not have their offsets yet: {why}"))
}

/// ListGroups would silently miss a group whose coordinator moves, so each partition of the offsets topic has to respond.
async fn ask_all(
    task: Task<'_>,
    image: &Image,
    mut request: ManageTierRequest,
) -> Result<Vec<TierFinding>, Failure> {
    let mut findings = Vec::new();
    let Some(offsets) = image.topics().named(CONSUMER_OFFSETS) else { return Ok(findings) };
    for partition in (0..).take(offsets.partition_count()) {
        request.partition = partition;
        let asking = async {
            let response =
                call_part(task.core, leader(task, offsets.id, partition)?, &request).await?;
            Failure::check(response.error_code).map(|()| response.findings)
        };
        let named =
            |why: Failure| Failure::new(why.code, format!("{CONSUMER_OFFSETS}-{partition}: {why}"));
        findings.extend(asking.await.map_err(named)?);
    }
    Ok(findings)
}

const OTHER_NAME: &str = "choose a new name with --as";
