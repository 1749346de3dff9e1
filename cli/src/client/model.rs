//! The balancer's model of a cluster.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use engine::ids::BrokerId;
use replication::balance::Cluster as Model;
use wire::msg::describe_facts::section;

use super::cluster::Cluster;
use super::facts;

/// The brokers and partitions, with their sizes and traffic. A broker that does not respond has no
/// directories in it, so no plan gives it a replica.
pub(crate) fn model(cluster: &mut Cluster) -> Result<Model> {
    // This learns the brokers' addresses, in case the bootstrap broker stops before the next call.
    cluster.brokers()?;
    let survey =
        facts::survey(&cluster.lasting_access(), section::DIRS | section::REPLICAS, TIMEOUT)?;
    ensure!(
        survey.cluster.hidden_topics == 0,
        "a plan must know all topics, but this user lacks DESCRIBE on {} of them",
        survey.cluster.hidden_topics
    );
    let mut model = Model::of_facts(&survey.cluster);
    let found = survey.nodes.iter().filter_map(|(id, it)| Some((BrokerId(*id), it.as_ref().ok()?)));
    model.measure(&found.collect()).map_err(|silent| {
        let missing = survey.nodes.get(&silent.0).and_then(|it| it.as_ref().err());
        let why = missing.map_or("has not reported them all".to_owned(), ToString::to_string);
        anyhow!(
            "the sizes of the partitions on broker {silent} are unknown, because it {why}. See \
             odradek status, and try again"
        )
    })?;
    Ok(model)
}

/// Only a broker that hangs makes a command wait this long.
const TIMEOUT: Duration = Duration::from_secs(10);
