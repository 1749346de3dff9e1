//! Keeps this broker from joining Apache Kafka clusters that use features it does not support.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use replication::image::{self, Image};
use wire::error_code::ErrorCode;
use wire::msg::list_groups::{ListGroupsRequest, ListGroupsResponse};

use super::BrokerCore;
use crate::peer::Endpoint;

/// Rejects unsupported features that the metadata reveals.
pub(super) fn check_metadata(image: &Image) -> Result<(), String> {
    if let Some(broker) = image.brokers().iter().find(|it| it.migrating_zk && !it.fenced) {
        return Err(format!(
            "broker {} still uses ZooKeeper; finish the migration to KRaft with Kafka 3.9 first",
            broker.id
        ));
    }
    if image.topics().named(SHARE_GROUP_STATE).is_some() {
        return Err(format!(
            "the cluster uses share groups, which are not served yet: their state is in topic \
             {SHARE_GROUP_STATE}; delete the groups and then that topic, or run this node elsewhere"
        ));
    }
    Ok(())
}

/// Rejects the cluster if other brokers list share groups or streams groups, because this broker
/// could become their coordinator.
pub(super) async fn check_groups(core: &BrokerCore, image: &Image) -> Result<(), String> {
    let others = image.brokers().iter().filter(|it| it.is_active() && it.id != core.node.id);
    // The brokers of a new cluster are unfenced a moment before they listen, and have no groups to miss.
    let may_have_groups = image.topics().named(CONSUMER_OFFSETS).is_some();
    let requests = others.map(async |broker| {
        groups_of(core, broker).await.unwrap_or_else(|error| {
            if may_have_groups {
                tracing::warn!(
                    broker = broker.id.0,
                    "failed to check another broker for share groups and streams groups, which are not \
                     supported; joining the cluster anyway: {error}"
                );
            }
            Vec::new()
        })
    });
    let groups: BTreeSet<String> = join_all(requests).await.into_iter().flatten().collect();
    if groups.is_empty() {
        return Ok(());
    }
    let named: Vec<&str> = groups.iter().take(NAMED_MAX).map(String::as_str).collect();
    Err(format!(
        "the cluster uses share groups or streams groups, which are not served yet ({} in all): {}; run \
         Kafka Streams with group.protocol=classic, and delete the groups with kafka-streams-groups or \
         kafka-share-groups",
        groups.len(),
        named.join(", ")
    ))
}

async fn groups_of(core: &BrokerCore, broker: &image::Broker) -> Result<Vec<String>, String> {
    let listener = core.node.config.inter_broker_listener();
    let found = broker.endpoints.iter().find(|known| *known.name == *listener);
    let found = found.ok_or_else(|| format!("it has no listener {listener}"))?;
    let endpoint = Endpoint { host: found.host.to_string(), port: found.port };
    let request = ListGroupsRequest { types_filter: (&TYPES).into(), ..Default::default() };
    let response = core.peers.brokers.ask(&endpoint, &request, TIMEOUT).await;
    let response = response.map_err(|error| error.to_string())?;
    let listed = response.read::<ListGroupsResponse<'_>>().map_err(|error| error.to_string())?;
    if listed.error_code != 0 {
        return Err(format!("it responded with {}", ErrorCode(listed.error_code).name()));
    }
    let groups =
        listed.groups.iter().filter(|group| TYPES.contains(&&*group.group_type.to_lowercase()));
    Ok(groups.map(|group| format!("{} group {}", group.group_type, group.group_id)).collect())
}

/// Kafka creates this topic before the first group of any type.
const CONSUMER_OFFSETS: &str = "__consumer_offsets";
/// Kafka creates this topic with the first share group.
const SHARE_GROUP_STATE: &str = "__share_group_state";
const TYPES: [&str; 2] = ["share", "streams"];
const NAMED_MAX: usize = 20;
const TIMEOUT: Duration = Duration::from_secs(3);
