//! `odradek topic purge`: deletes the replicas and the remote segments of a topic that no longer exists, without a grace
//! period.

use engine::ids::TopicId;
use engine::tier::record::{RemoteSegment, SegmentId};
use lean::SortedMap;
use operations::words;
use replication::controller::kept::Deleted;
use replication::controller::restore::Undelete;
use replication::controller::tier::deleted_at;
use replication::image::Image;

use super::check::Ledgers;
use super::delete::delete_all;
use super::deleted;
use super::manage::{Job, Task};
use super::restore::{abandon_undelete, give_up_undelete, purge_replicas};

pub(super) async fn run(task: Task<'_>) -> Result<String, String> {
    let wanted = task.request.topic.as_deref().ok_or("the request names no topic")?;
    let image = deleted::current_image(task).await?;
    let mut named = deleted::kept(task, &image);
    named.retain(|it| it.name == wanted || it.id.to_string() == wanted);
    let Some(kept) = deleted::only_one(named, "give one id")? else {
        return purge_segments(task.with_store().map_err(|_| deleted::not_kept(wanted))?, wanted)
            .await;
    };
    if let Some(undelete) = kept.heir(&image).and_then(|it| Undelete::of(&image, it.id)) {
        return give_up_undelete(task, &kept, &undelete).await;
    }
    let what = format!("the replicas of topic {} with id {}", kept.name, kept.id);
    let tiered = deleted_at(&image, kept.id).map(|_| task.with_store()).transpose()?;
    if tiered.is_some() {
        task.core.check_fence().await?;
    }
    abandon_undelete(task, &image, kept.id).await?;
    let mut summary = format!("Would delete {what}.");
    if !task.request.is_dry_run {
        // This goes first, so that no undelete takes the rest of the segments for all of them.
        purge_replicas(task, kept.id).await?;
        logging::info!("purged {what}");
        summary = format!("Purged {what}. A broker that is down deletes its own when it starts.");
    }
    let mut ledgers = Ledgers::default();
    if let Some(job) = tiered {
        ledgers.read(job).await?;
    }
    match tiered.filter(|_| ledgers.partitions().any(|(key, _)| key.topic == kept.id)) {
        Some(job) => Ok(format!("{summary} {}", purge_segments(job, &kept.id.to_string()).await?)),
        None if task.request.is_dry_run => Ok(format!("{summary} Nothing was changed.")),
        None => Ok(summary),
    }
}

async fn purge_segments(job: Job<'_>, wanted: &str) -> Result<String, String> {
    let Job { core, request, report, .. } = job;
    core.check_fence().await?;
    let mut ledgers = Ledgers::default();
    ledgers.read(job).await?;
    // The image is taken after the records, so that it has every topic that they name and that still exists.
    let image = core.broker.controller.current_image().await.map_err(|error| error.to_string())?;
    let stored = ledgers.partitions().map(|(key, (name, _))| (key.topic, name.as_str())).collect();
    let (topic_id, topic) = match choose(&stored, &image, wanted) {
        Ok(chosen) => chosen,
        Err(why) => return taken_by_undelete(&stored, &image, wanted).ok_or(why),
    };
    if !core.config().delete_topic_enable && deleted_at(&image, topic_id).is_none() {
        return Err(format!(
            "no deletion of topic {topic} is recorded, and this broker has delete.topic.enable=false; \
             set it to true to delete the topic's remote segments"
        ));
    }
    abandon_undelete(job.into(), &image, topic_id).await?;
    for (key, (_, catalog)) in ledgers.partitions().filter(|(key, _)| key.topic == topic_id) {
        let partition = key.partition.0;
        report.count("segments", catalog.len());
        if !request.is_dry_run {
            report.note_change();
            report.progress(format!("deleting the remote segments of {topic}-{partition}"));
            let id_of = |it: &RemoteSegment| SegmentId {
                topic: topic.to_owned(),
                topic_id,
                partition,
                id: it.id,
            };
            delete_all(core, id_of, catalog.iter()).await?;
        }
    }
    let segments = report.count("segments", 0);
    let segments = words::count(segments as usize, "remote segment", "remote segments");
    let what = format!("{segments} of topic {topic} with id {topic_id}");
    if request.is_dry_run {
        return Ok(format!("Would delete {what}. Nothing was changed."));
    }
    logging::info!("purged {what}");
    core.is_sweep_due.set(true);
    Ok(format!("Deleted {what}."))
}

/// The summary for a topic whose old segments have gone with its undelete. Scripts may still purge it afterwards.
fn taken_by_undelete(
    stored: &SortedMap<TopicId, &str>,
    image: &Image,
    wanted: &str,
) -> Option<String> {
    let is_wanted = |id: TopicId, name: &str| name == wanted || id.to_string() == wanted;
    let is_left = stored.iter().any(|(id, name)| is_wanted(*id, name));
    if is_left || image.topics().named(wanted).is_some() {
        return None;
    }
    let deleted = Deleted::all(image).into_iter().rfind(|it| is_wanted(it.id, &it.name))?;
    let heir = &deleted.heir(image)?.name;
    Some(format!("Nothing is left to purge. The records were undeleted, and are in topic {heir}."))
}

/// The one among the `stored` topics that has this name or id, and no longer exists.
fn choose<'a>(
    stored: &SortedMap<TopicId, &'a str>,
    image: &Image,
    wanted: &str,
) -> Result<(TopicId, &'a str), String> {
    let named = stored.iter().filter(|(id, name)| **name == wanted || id.to_string() == wanted);
    let (gone, existing): (Vec<_>, Vec<_>) =
        named.map(|(id, name)| (*id, *name)).partition(|(id, _)| image.topics().get(*id).is_none());
    match (&gone[..], existing.is_empty()) {
        ([only], _) => Ok(*only),
        ([], true) => Err(deleted::not_kept(wanted)),
        ([], false) => Err(format!(
            "topic {wanted} exists; delete it first, or set remote.storage.enable=false and \
             remote.log.delete.on.disable=true"
        )),
        _ => {
            let ids: Vec<_> = gone.iter().map(|(id, _)| id.to_string()).collect();
            Err(format!("several topics had the name {wanted}; give one id: {}", ids.join(", ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use wire::primitives::Uuid;
    use wire::record::metadata::TopicRecord;

    use super::*;

    #[test]
    fn a_purge_takes_one_topic_that_is_gone_and_never_its_successor() {
        let [first, second, third] = [1, 2, 3].map(|nth| TopicId(Uuid([nth; 16])));
        let mut image = Image::default();
        let successor = TopicRecord { name: "t".to_owned(), topic_id: third.0 };
        image.replay(&successor.into()).expect("it is new");
        let mut stored = SortedMap::from([(third, "t")]);
        assert!(choose(&stored, &image, "t").is_err_and(|it| it.contains("exists")));
        assert!(choose(&stored, &image, "u").is_err_and(|it| it.contains("no deleted topic")));
        stored.insert(first, "t");
        assert_eq!(choose(&stored, &image, "t"), Ok((first, "t")));
        stored.insert(second, "t");
        assert!(choose(&stored, &image, "t").is_err_and(|it| it.contains("several")));
        assert_eq!(choose(&stored, &image, &second.to_string()), Ok((second, "t")));
    }
}
