//! The section `groups`: the commits and members of the groups that one core coordinates.

use coordinator::group::Shard;
use coordinator::host::CurrentTime;
use lean::SortedMap;
use wire::msg::describe_facts::{CommitFacts, GroupFacts, MemberFacts};

use super::{Room, number};
use crate::ApiCore;

pub(super) async fn describe(core: &ApiCore, room: &mut Room<'_>) -> Vec<GroupFacts> {
    let mut groups = Vec::new();
    for host in core.coordinator.groups.all() {
        if host.check_serving().is_err() {
            continue;
        }
        let mut listed = Vec::new();
        host.with(|shard, _| listed.extend(shard.states().map(|(name, ..)| name.to_owned())));
        let before = groups.len();
        for name in listed {
            if host.check_serving().is_err() {
                // The groups have a new coordinator, which reports all of them.
                groups.truncate(before);
                break;
            } else if room.is_exceeded {
                break;
            }
            host.with(|shard, now| {
                let Some(state) = shard.state_of(&name).map(str::to_owned) else { return };
                let Some(group) = group(shard, now, &name, room) else { return };
                let records_per_s = core.meter.consumption(core.rt.now(), shard, &name);
                groups.push(GroupFacts { name, state, records_per_s, ..group });
            });
            core.rt.yield_now().await;
        }
    }
    groups
}

/// A group's members and commits; `None` if they do not all fit, since a part would understate the lag.
fn group(shard: &Shard, now: CurrentTime, name: &str, room: &mut Room<'_>) -> Option<GroupFacts> {
    room.take(name.len()).then_some(())?;
    let (mut facts, mut owners) = (GroupFacts::default(), SortedMap::new());
    let activity = shard.activity(now, name);
    for (index, member) in activity.iter().enumerate() {
        room.take(member.id.len() + member.client_id.len() + member.host.len()).then_some(())?;
        owners.extend(member.partitions.iter().map(|(topic, id)| ((&**topic, *id), index)));
        facts.members.push(MemberFacts {
            id: member.id.clone(),
            client_id: member.client_id.clone(),
            host: member.host.clone(),
            heartbeat_age_ms: member.silent_for.map_or(-1, |it| number(it.as_millis())),
            commit_age_ms: -1,
        });
    }
    for (topic, partition, committed) in shard.offsets(name) {
        room.take(topic.len()).then_some(())?;
        let owner = owners.get(&(topic, partition)).copied();
        if let Some(member) = owner.map(|index| &mut facts.members[index]) {
            let age = now.wall_ms.saturating_sub(committed.commit_ms).max(0);
            if member.commit_age_ms < 0 || age < member.commit_age_ms {
                member.commit_age_ms = age;
            }
        }
        facts.commits.push(CommitFacts {
            topic: topic.to_owned(),
            partition,
            offset: committed.offset,
            member: owner.and_then(|index| i32::try_from(index).ok()).unwrap_or(-1),
        });
    }
    // Without these, a member that hangs before its first commit would seem to have no lag.
    for (topic, partition) in shard.uncommitted(name, &activity) {
        room.take(topic.len()).then_some(())?;
        let owner = owners.get(&(topic, partition)).and_then(|index| i32::try_from(*index).ok());
        let (topic, member) = (topic.to_owned(), owner.unwrap_or(-1));
        facts.commits.push(CommitFacts { topic, partition, offset: -1, member });
    }
    facts.commits.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    Some(facts)
}
