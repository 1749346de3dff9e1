//! Changes a cluster's mirrors, and collects what a switch or a failback must know of that cluster.

use std::time::Duration;

use anyhow::{Result, ensure};
use operations::mirrors::MirrorSummary;
use operations::mirrors::step::{Site, SiteTopic};
use operations::words::some;
use wire::msg::alter_mirror::{AlterMirrorRequest, AlterMirrorResponse};

use crate::cause::Cause;
use crate::cluster::Cluster;
use crate::cluster::retries::persist;
use crate::conn::check_with;
use crate::mirror_lag::gather;

/// Whether the cluster's brokers can have mirrors.
pub fn is_capable(cluster: &mut Cluster) -> bool {
    cluster.any().version::<AlterMirrorRequest>().is_ok()
}

/// Sends the request until a controller responds. Returns the topics whose state has changed.
pub fn alter(cluster: &mut Cluster, request: &AlterMirrorRequest) -> Result<Vec<String>> {
    ensure!(
        is_capable(cluster),
        "the broker at {} runs Kafka; name the cluster that holds the copy \
         with --bootstrap-server",
        cluster.access().servers
    );
    persist(cluster, |cluster| {
        let response: AlterMirrorResponse = cluster.any().call(request)?;
        let what = format!("mirror {} at {}", request.mirror, cluster.access().servers);
        check_with(response.error_code, response.error_message.as_deref(), &what)?;
        Ok(response.topics)
    })
}

/// The mirror with this name, if the cluster has one.
pub fn find(cluster: &Cluster, name: &str) -> Result<Option<MirrorSummary>> {
    Ok(all(cluster)?.into_iter().find(|it| it.name == name))
}

/// The cluster's mirrors.
pub fn all(cluster: &Cluster) -> Result<Vec<MirrorSummary>> {
    Ok(gather(&cluster.lasting_access(), SURVEY_LIMIT)?.1)
}

/// The mirror with this name.
pub fn get(cluster: &Cluster, name: &str) -> Result<MirrorSummary> {
    let mut all = all(cluster)?;
    if let Some(at) = all.iter().position(|it| it.name == name) {
        return Ok(all.swap_remove(at));
    }
    let others = match some(all.iter().map(|it| &it.name)) {
        none if none.is_empty() => {
            "it has no mirrors, so run the command against the copy".to_owned()
        }
        names => format!("it has {names}"),
    };
    let servers = &cluster.access().servers;
    Err(Cause::Missing.error(format!("the cluster at {servers} has no mirror {name:?}; {others}")))
}

/// The cluster's id and topics, and its mirrors if `name` is given. The topics are read last, so that they
/// are not older than the mirror's.
pub fn site(cluster: &mut Cluster, name: Option<&str>) -> Result<Site> {
    let mut others = if name.is_some() { all(cluster)? } else { Vec::new() };
    let mirror = others.iter().position(|it| Some(&*it.name) == name).map(|at| others.remove(at));
    let (cluster_id, _) = cluster.identity()?;
    let topics = cluster.topics()?.into_iter().map(|it| SiteTopic {
        id: it.id,
        partitions: it.partitions.len(),
        leader_epoch: it.partitions.first().map_or(-1, |first| first.leader_epoch),
        name: it.name,
    });
    Ok(Site { cluster_id, mirror, others, topics: topics.collect() })
}

/// Replaces the connections after an error. If no broker responds, the next request fails and reports that.
pub fn reconnect(cluster: &mut Cluster) {
    drop(cluster.reconnect());
}

const SURVEY_LIMIT: Duration = Duration::from_secs(4);
