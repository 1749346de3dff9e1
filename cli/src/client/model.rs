//! The balancer's model of a cluster.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use engine::ids::{BrokerId, PartitionId};
use replication::balance::{Broker, Cluster as Model, Partition};
use wire::msg::describe_facts::{ClusterFacts, section};

use super::cause::Cause;
use super::cluster::Cluster;
use super::facts::{self, Survey};

/// The brokers and partitions, with their sizes and traffic. A broker that does not respond has no
/// directories in it, so no plan gives it a replica.
pub(crate) fn model(cluster: &mut Cluster) -> Result<Model> {
    // This learns the brokers' addresses, in case the bootstrap broker stops before the next call.
    cluster.brokers()?;
    let survey =
        facts::survey(&cluster.lasting_access(), section::DIRS | section::REPLICAS, TIMEOUT)?;
    of_survey(&survey)
}

/// The model of a survey that has directories and replicas.
pub(crate) fn of_survey(survey: &Survey) -> Result<Model> {
    ensure!(
        survey.cluster.hidden_topics == 0,
        Cause::Denied.error(format!(
            "a plan must know all topics, but this user lacks DESCRIBE on {} of them",
            usize::try_from(survey.cluster.hidden_topics)
                .map_or("some".into(), |it| it.to_string())
        ))
    );
    let mut model = of_facts(&survey.cluster);
    let found = survey.nodes.iter().filter_map(|(id, it)| Some((BrokerId(*id), it.as_ref().ok()?)));
    net::measure(&mut model, &found.collect()).map_err(|silent| {
        let missing = survey.nodes.get(&silent.0).and_then(|it| it.as_ref().err());
        let why = missing.map_or("has not reported them all".to_owned(), ToString::to_string);
        Cause::Unavailable.error(format!(
            "the sizes of the partitions on broker {silent} are unknown, because it {why}. See \
             odradek status, and try again"
        ))
    })?;
    Ok(model)
}

/// The brokers and partitions, without directories, sizes and traffic.
fn of_facts(facts: &ClusterFacts) -> Model {
    let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
    let brokers = facts.nodes.iter().filter(|it| it.is_broker).map(|it| Broker {
        id: BrokerId(it.id),
        rack: it.rack.as_deref().map(Arc::from),
        alive: !it.is_fenced && !it.is_shutting_down,
        cordoned: it.is_cordoned,
        directories: Vec::new(),
    });
    let partitions = facts.topics.iter().flat_map(|topic| {
        let name: Arc<str> = topic.name.as_str().into();
        topic.partitions.iter().map(move |it| Partition {
            topic: Arc::clone(&name),
            id: PartitionId(it.index),
            replicas: ids(&it.replicas),
            isr: ids(&it.isr),
            leader: (it.leader >= 0).then_some(BrokerId(it.leader)),
            min_isr: usize::try_from(topic.min_isr).unwrap_or(1),
            adding: ids(&it.adding),
            removing: ids(&it.removing),
            ..Partition::default()
        })
    });
    Model { brokers: brokers.collect(), partitions: partitions.collect() }
}

/// Only a broker that hangs makes a command wait this long.
const TIMEOUT: Duration = Duration::from_secs(10);
