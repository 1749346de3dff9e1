//! The section `MIRRORS`: the mirrors in this node's metadata, joined with what its cores do for them.

use engine::ids::{PartitionId, TopicId};
use lean::{SortedMap, SortedSet};
use net_core::calls::facts::CoreFacts;
use replication::image::Image;
use replication::mirror::{Mirror, MirroredTopic};
use wire::mirror_facts::{
    MirrorFacts, MirrorPartitionFacts, MirrorProblem, MirrorTopicFacts, problem,
};
use wire::msg::alter_mirror::MirrorSetting;
use wire::primitives::Uuid;

use super::{ResourceKind, Room, Viewer};

/// Takes the cores' parts of the section.
pub(super) fn take(cores: &mut [Option<Box<CoreFacts>>]) -> Vec<MirrorFacts> {
    cores.iter_mut().flatten().flat_map(|it| std::mem::take(&mut it.mirrors)).collect()
}

/// The `wanted` topics, or all, as far as the caller may see them.
pub(super) async fn describe(
    viewer: &Viewer<'_>,
    parts: Vec<MirrorFacts>,
    wanted: &SortedSet<String>,
    room: &mut Room<'_>,
) -> Vec<MirrorFacts> {
    let (image, mut pace) = (viewer.cx.image(), viewer.cx.core.rt.pace());
    let mut mirrors: Vec<_> = image.mirrors().into_iter().map(mirror_facts).collect();
    let mut led: SortedMap<Uuid, Vec<MirrorPartitionFacts>> = SortedMap::new();
    for part in parts {
        let Some(mirror) = mirrors.iter_mut().find(|it| it.name == part.name) else { continue };
        mirror.poll = mirror.poll.take().or(part.poll);
        for problem in part.problems.into_iter().filter(|it| sees(viewer, it)) {
            if mirror.problems.len() < PROBLEMS_MAX && !mirror.problems.contains(&problem) {
                mirror.problems.push(problem);
            }
        }
        for topic in part.topics {
            led.entry(topic.topic_id).or_default().extend(topic.partitions);
            pace.visit(1).await;
        }
    }
    for (id, entry) in image.mirrored_topics() {
        pace.visit(1).await;
        let Some(mirror) = mirrors.iter_mut().find(|it| it.name == entry.mirror) else { continue };
        let Some(mut topic) = topic_facts(&image, id, &entry) else { continue };
        let is_wanted = wanted.is_empty() || wanted.contains(&topic.name);
        if is_wanted && viewer.sees(ResourceKind::Topic, &topic.name) && room.take(topic.name.len())
        {
            topic.partitions = led.remove(&id.0).unwrap_or_default();
            // A core that is behind has the role of an earlier state, and may still accept writes.
            topic.partitions.retain(|it| {
                let known = image.topics().partition(id, PartitionId(it.partition));
                known.is_some_and(|known| known.leader_epoch.0 == it.leader_epoch)
            });
            topic.partitions.sort_by_key(|it| it.partition);
            mirror.topics.push(topic);
        }
    }
    for mirror in &mut mirrors {
        mirror.topics.sort_by(|a, b| a.name.cmp(&b.name));
    }
    mirrors
}

/// The topics and partitions, for which memory is reserved.
pub(super) fn elements(mirrors: &[MirrorFacts]) -> usize {
    mirrors.iter().flat_map(|it| &it.topics).map(|it| 1 + it.partitions.len()).sum()
}

fn sees(viewer: &Viewer<'_>, problem: &MirrorProblem) -> bool {
    let kind = if problem.cause == problem::GROUP_SKIPPED {
        ResourceKind::Group
    } else {
        ResourceKind::Topic
    };
    problem.subject.is_empty() || viewer.sees(kind, &problem.subject)
}

fn mirror_facts(mirror: Mirror) -> MirrorFacts {
    let settings = mirror.settings.explicit.into_iter();
    MirrorFacts {
        name: mirror.name,
        state: mirror.state.code(),
        source_cluster_id: mirror.source_cluster_id,
        settings: settings.map(|(key, value)| MirrorSetting { key, value: Some(value) }).collect(),
        ..MirrorFacts::default()
    }
}

fn topic_facts(image: &Image, id: TopicId, entry: &MirroredTopic) -> Option<MirrorTopicFacts> {
    let topic = image.topics().get(id)?;
    Some(MirrorTopicFacts {
        name: topic.name.to_string(),
        topic_id: id.0,
        source_topic_id: entry.source_topic_id.0,
        partition_count: i32::try_from(topic.partition_count()).unwrap_or(i32::MAX),
        state: entry.state.code(),
        failure: entry.state.failure_code(),
        partitions: Vec::new(),
    })
}

/// The problems that one mirror lists.
const PROBLEMS_MAX: usize = 256;
