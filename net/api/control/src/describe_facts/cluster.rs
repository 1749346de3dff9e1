//! The section `cluster`: this node's copy of the metadata, which a controller's listener serves too.

use engine::ids::{BrokerId, PartitionId};
use lean::{SortedMap, SortedSet};
use net_core::peer;
use replication::controller::agreement::Agreement;
use replication::controller::kept::{Deleted, State, grace_end};
use replication::controller::leave::is_gone;
use replication::controller::notes::Note;
use replication::image::{ConfigResource, Endpoint, Image, Partition, Topic};
use wire::msg::describe_facts::{
    ClusterFacts, DifferenceFacts, PartitionFacts, RegisteredNode, TopicFacts,
};
use wire::plant::PlantedBug;

use super::{Room, Viewer, default_min_isr};
use crate::Cx;
use crate::authz::ResourceKind;

pub(super) async fn describe(
    viewer: &Viewer<'_>,
    wanted: &SortedSet<String>,
    room: &mut Room<'_>,
) -> ClusterFacts {
    let (cx, image) = (viewer.cx, viewer.cx.image());
    let (now, wall_ms) = (cx.core.rt.now(), cx.core.rt.wall_ms());
    let newest = Deleted::all(&image).into_iter().rfind(|it| it.state == State::Kept);
    let ahead = |it: Deleted| cx.core.node.checks.clock.excess_ms(now, wall_ms, it.deleted_ms);
    let mut facts = ClusterFacts {
        are_deletions_final: grace_end(&cx.core.config(), wall_ms, wall_ms).is_none(),
        deletion_ahead_ms: newest.map_or(0, ahead),
        cluster_id: cx.core.node.cluster_id.clone(),
        nodes: nodes(cx, &image),
        is_joinable: Note::Joinable.is_set(&image),
        retention_hold_ms: cx.core.retention_hold_ms().unwrap_or(0),
        ..ClusterFacts::default()
    };
    let (min_isr, mut pace) = (default_min_isr(&cx.core), cx.core.rt.pace());
    for topic in image.topics().iter() {
        pace.visit(1).await;
        if !wanted.is_empty() && !wanted.contains(&*topic.name) {
            continue;
        }
        if !viewer.sees(ResourceKind::Topic, &topic.name) {
            facts.hidden_topics += 1;
        } else if room.take(topic.name.len()) {
            let mut described = describe_topic(&image, topic, min_isr);
            for (index, it) in
                topic.partitions().take_while(|it| room.take(4 * it.1.replicas.len()))
            {
                described.partitions.push(describe_partition(index, it));
                pace.visit(1).await;
            }
            if cx.core.rt.planted(PlantedBug::FullIsr) {
                described.partitions.iter_mut().for_each(|it| it.isr.clone_from(&it.replicas));
            }
            facts.topics.push(described);
        }
    }
    facts
}

/// A topic without its partitions.
fn describe_topic(image: &Image, topic: &Topic, default_min_isr: i32) -> TopicFacts {
    let resource = ConfigResource::topic(&topic.name);
    let value = |key: &str| image.configs().value(&resource, key).map(str::trim);
    let lists =
        ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
    let min_isr = value("min.insync.replicas").and_then(|it| it.parse().ok());
    TopicFacts {
        name: topic.name.to_string(),
        id: topic.id.0,
        min_isr: min_isr.unwrap_or(default_min_isr),
        has_default_min_isr: min_isr.is_none(),
        is_throttled: lists.into_iter().any(|key| value(key).is_some_and(|it| !it.is_empty())),
        partitions: Vec::new(),
    }
}

fn describe_partition(index: PartitionId, it: &Partition) -> PartitionFacts {
    let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<_>>();
    let mut elr = ids(&it.elr);
    elr.extend(it.last_known_elr.iter().filter(|id| !it.elr.contains(id)).map(|id| id.0));
    PartitionFacts {
        index: index.0,
        leader: it.leader.map_or(-1, |id| id.0),
        replicas: ids(&it.replicas),
        isr: ids(&it.isr),
        adding: ids(&it.adding),
        removing: ids(&it.removing),
        elr,
    }
}

fn nodes(cx: &Cx, image: &Image) -> Vec<RegisteredNode> {
    let (mut nodes, agreement) = (SortedMap::new(), Agreement::of(image));
    for broker in image.brokers().iter() {
        let differences = agreement.differences(broker.id).into_iter().map(|it| DifferenceFacts {
            key: it.key.to_owned(),
            value: it.value,
            other_broker: it.other.0,
            other_value: it.other_value,
        });
        let node = RegisteredNode {
            id: broker.id.0,
            address: address(cx, &broker.endpoints),
            rack: broker.rack.as_deref().map(str::to_owned),
            is_broker: true,
            is_controller: false,
            is_fenced: broker.fenced,
            is_shutting_down: broker.in_controlled_shutdown,
            is_cordoned: image.is_cordoned(broker.id),
            throttle: throttle(image, broker.id).unwrap_or(-1),
            differences: differences.collect(),
            is_barred: agreement.is_barred(broker.id),
        };
        nodes.insert(broker.id, node);
    }
    // Below `metadata.version` 33 the registration of a removed controller cannot be deleted.
    for controller in image.controllers().iter().filter(|it| !is_gone(image, it.id)) {
        let id = controller.id;
        let node = nodes.entry(id).or_insert(RegisteredNode { id: id.0, ..Default::default() });
        node.is_controller = true;
        // The caller's security settings are known to fit only the kind of listener that it uses.
        if cx.conn.for_controllers || !node.is_broker {
            node.address = address(cx, &controller.endpoints);
        }
    }
    nodes.into_values().collect()
}

/// The endpoint with the name of the caller's listener, or else with its security protocol.
fn address(cx: &Cx, endpoints: &[Endpoint]) -> String {
    let listener = cx.listener();
    let named = endpoints.iter().find(|it| *it.name == *listener.name);
    let alike = || endpoints.iter().find(|it| it.security_protocol == listener.security.id());
    let chosen = named.or_else(alike).or(endpoints.first());
    let address = chosen.map(|it| peer::Endpoint { host: it.host.to_string(), port: it.port });
    address.map(|it| it.to_string()).unwrap_or_default()
}

fn throttle(image: &Image, broker: BrokerId) -> Option<i64> {
    let rate = |key: &str| {
        let value = |resource| image.configs().value(&resource, key);
        let own = value(ConfigResource::broker(broker));
        own.or_else(|| value(ConfigResource::cluster_default()))?.trim().parse().ok()
    };
    let keys = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
    keys.into_iter().filter_map(rate).min().filter(|rate| *rate < i64::MAX)
}
