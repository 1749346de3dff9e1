//! The part of a start before the other cores begin: all checks, and then the first change on disk.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI16};

use config::Config;
use engine::ids::BrokerId;
use engine::rt::{Listener, Rt};
use futures_util::future::{Either, select};
use net_core::core::certificates::OutgoingSecurity;
use net_core::core::node::{
    BoundListener, Diagnostics, Node, OtherDirs, OutgoingConnections, Resources,
};
use net_core::peer::Peers;
use net_metadata::controller::check;
use net_metadata::controller::duplicate::StartingNode;
use net_metadata::dirs::{Dirs, FoundDirs, Workers, controllers, metadata};
use net_metadata::quorum::replay::{CheckedMetadata, ReplayedMetadata};
use replication::controller::enforcement;
use wire::plant::PlantedBug;

use super::handle::MemoryProbe;
use super::listeners::{listening, outgoing};
use super::{BootError, Purpose, arrive, cluster_id};

/// Locks the log directories, and builds the state that all cores share.
pub(super) async fn prepare(
    rt: &Rt,
    config: Config,
    purpose: &Purpose,
    listeners: &[Listener],
    workers: Workers,
) -> Result<(Arc<Node>, Dirs, CheckedMetadata), BootError> {
    metadata::check_nesting(&config).map_err(BootError::Mismatch)?;
    let config = match config.odradek_cluster && rt.planted(PlantedBug::SecondCluster) {
        true => config,
        false => arrive::arrive(rt, config, purpose, listeners).await?,
    };
    crate::report::own_voter_entry(&config);
    let (clients, controllers) = listeners.split_at(listeners.len().min(config.listeners().len()));
    let replays = net_core::core::kerberos::replay_cache(config.metadata_log_dir());
    let listening =
        listening(rt, &config, config.listeners(), config.advertised(), clients, &replays).await?;
    let (own, advertised) = (config.controller_listeners(), config.controller_advertised());
    let controller_listeners =
        self::listening(rt, &config, own, advertised, controllers, &replays).await?;
    let to_brokers = outgoing(rt, config.to_brokers(), "other brokers").await?;
    let to_controllers = outgoing(rt, config.to_controllers(), "controllers").await?;
    let (dirs, checked) =
        take_directories(rt, &config, purpose, &listening, &to_controllers, &workers).await?;
    let node = Arc::new(Node {
        id: BrokerId(config.node_id),
        cluster_id: dirs.cluster_id.clone(),
        apis: api_data::KEYS,
        kraft_version: AtomicI16::new(checked.kraft_version),
        decides_alone: AtomicBool::new(checked.is_alone),
        session_has_expired: AtomicBool::new(false),
        cores: workers.cores(),
        resources: Resources { numa: purpose.numa(), ..Resources::new(&config, workers.cores()) },
        listeners: listening,
        controller_listeners,
        loggers: purpose.loggers(),
        dirs: dirs.contents.clone(),
        metadata_dir: dirs.metadata_index(),
        other_dirs: OtherDirs {
            metadata: dirs.all().nth(dirs.contents.len()).cloned(),
            offline: dirs.offline.clone(),
        },
        outgoing: OutgoingConnections { to_brokers, to_controllers, ..Default::default() },
        diagnostics: Diagnostics { audit: purpose.audit(), ..Default::default() },
        client_usage: Default::default(),
        registry_metadata: Default::default(),
        checks: Default::default(),
        config,
    });
    rt.report(|| MemoryProbe(Arc::clone(&node)));
    Ok((node, dirs, checked))
}

/// Runs all checks that could prevent this start, and then locks and formats the log directories.
async fn take_directories(
    rt: &Rt,
    config: &Config,
    purpose: &Purpose,
    listening: &[BoundListener],
    to_controllers: &Arc<OutgoingSecurity>,
    workers: &Workers,
) -> Result<(Dirs, CheckedMetadata), BootError> {
    let mut found = FoundDirs::inspect(rt, config, workers).await?;
    let checked = check::check(rt, config, listening, &found).await?;
    if let Some(replayed) = &checked.replayed {
        enforcement::check_node(config, replayed.image()).map_err(BootError::Logins)?;
    }
    let is_voter = config.roles().controller && !config.voters().is_empty();
    if !checked.is_alone && found.is_new() && (!is_voter || found.cluster_id().is_none()) {
        let requesting = pin!(cluster_id::cluster_id(rt, config, to_controllers, is_voter));
        match select(requesting, pin!(purpose.stop_requested())).await {
            Either::Left((cluster_id, _)) => found.join(cluster_id?)?,
            Either::Right(_) => return Err(BootError::Stopped),
        }
    }
    if checked.is_alone
        && checked.replayed.as_ref().is_some_and(ReplayedMetadata::is_only_formatted)
    {
        cluster_id::reject_running_cluster(rt, config, to_controllers, found.cluster_id()).await?;
    } else if checked.is_alone {
        cluster_id::reject_second_leader(rt, config, to_controllers, found.cluster_id()).await?;
    }
    if config.roles().controller
        && !config.is_only_controller()
        && let Some(cluster_id) = found.cluster_id().filter(|_| !found.is_new())
    {
        let peers = &Peers::new(rt, config.node_id.to_string(), to_controllers);
        let directory = found.metadata_directory();
        let starting = StartingNode { config, cluster_id, directory, peers };
        let checking = pin!(starting.check_controllers(rt, &found));
        match select(checking, pin!(purpose.stop_requested())).await {
            Either::Left((checked, _)) => checked?,
            Either::Right(_) => return Err(BootError::Stopped),
        }
    }
    // All checks have passed, and nothing on disk has been changed yet.
    let dirs = found.take(rt, config, workers).await?;
    // Before there is a metadata log, or the next start could take this node for a lone one.
    let others = config.bootstrap_servers();
    let has_joined = config.is_joinable() && !config.is_only_controller();
    if has_joined && controllers::read(rt, config.log_dirs()).await.is_none() {
        controllers::write(rt, &dirs.contents, others).await.map_err(BootError::Metadata)?;
    }
    Ok((dirs, checked))
}
