//! Finds the id and the controllers of a node that starts with `--cluster` or `--join`, before
//! anything on its disks is changed.
//!
//! | the log directories | the node |
//! |---|---|
//! | remember other controllers, or have a metadata log | takes its id from them, and warns if `--join` names another cluster. A lone node exits then |
//! | have neither | [applies](super::apply) for an id, or [begins a cluster](super::founding) |

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use api_data::ApiCore;
use config::Config;
use engine::log::dir::{DirContents, DirState, DirUse, MetaProperties};
use engine::rt::{Listener, Rt};
use futures_util::future::{Either, select};
use net_core::peer::Endpoint;
use net_metadata::dirs::{METADATA_TOPIC, controllers, metadata};
use net_metadata::quorum::MetadataReplica;

use super::apply::{self, Application};
use super::{BootError, Purpose};

/// Returns the configuration with what the log directories or the cluster add to it.
pub(super) async fn arrive(
    rt: &Rt,
    config: Config,
    purpose: &Purpose,
    listeners: &[Listener],
) -> Result<Config, BootError> {
    if !config.is_joinable() || !matches!(purpose, Purpose::Serve { .. }) {
        return Ok(config);
    }
    let arriving = pin!(find_cluster(rt, &config, listeners));
    match select(arriving, pin!(purpose.stop_requested())).await {
        Either::Left((config, _)) => config,
        Either::Right(_) => Err(BootError::Stopped),
    }
}

async fn find_cluster(
    rt: &Rt,
    config: &Config,
    listeners: &[Listener],
) -> Result<Config, BootError> {
    let meta = meta_properties(rt, config).await?;
    let remembered = controllers::read(rt, config.log_dirs()).await;
    let (has_joined, remembered) = (remembered.is_some(), remembered.unwrap_or_default());
    let known = match &meta {
        Some(meta) => config.as_member(meta.node_id, &meta.cluster_id, &remembered),
        None => config.clone(),
    };
    let names_others = !known.is_only_controller() && !known.bootstrap_servers().is_empty();
    if let Some(meta) = meta
        && (!remembered.is_empty() || has_metadata_log(rt, config).await)
    {
        // A lone node that is told to join must not serve its own cluster instead.
        let is_lone = !names_others && remembered.is_empty();
        let must_wait = is_lone && !has_joined && !config.odradek_cluster;
        let application = Application::new(rt, &known).await?;
        let found = check_cluster(&application, &meta, is_lone, must_wait).await?;
        return Ok(known.as_member(meta.node_id, &meta.cluster_id, &found));
    }
    if names_others && config.odradek_join.is_empty() {
        return Ok(known);
    }
    let port = listeners.get(config.listeners().len());
    super::listeners::open(config, port.map(std::slice::from_ref).unwrap_or_default())?;
    apply::run(&Application::new(rt, &known).await?, port).await
}

/// The identity in the first formatted directory. [`FoundDirs`](net_metadata::dirs::FoundDirs) checks the other
/// directories.
async fn meta_properties(rt: &Rt, config: &Config) -> Result<Option<MetaProperties>, BootError> {
    let mut failure = None;
    let log_dirs = config.log_dirs().iter().map(|path| (path.clone(), DirUse::Partitions));
    let separate = metadata::separate_dir(config).map(|path| (path, DirUse::MetadataOnly));
    for (path, usage) in log_dirs.chain(separate) {
        match DirContents::inspect_for(rt, &path, usage).await {
            Ok(DirState::Formatted(meta)) => return Ok(Some(meta)),
            Ok(DirState::Empty) => {}
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    failure.map_or(Ok(None), |error| Err(error.into()))
}

async fn has_metadata_log(rt: &Rt, config: &Config) -> bool {
    for path in metadata::all_dirs(config) {
        if rt.exists(&path.join(format!("{METADATA_TOPIC}-0"))).await.unwrap_or(false) {
            return true;
        }
    }
    false
}

/// Checks that the join addresses belong to this node's own cluster, and returns the other
/// controllers that they list. Addresses that do not respond are skipped, unless the node `must_wait`, as a
/// single node does that has only `--join`.
async fn check_cluster(
    application: &Application<'_>,
    meta: &MetaProperties,
    is_lone: bool,
    must_wait: bool,
) -> Result<Vec<Endpoint>, BootError> {
    let rt = application.rt;
    let mut waiting = application.waiting();
    let limit = if is_lone { ALONE } else { BRIEFLY };
    loop {
        let looked_up = match select(pin!(application.look_up()), rt.sleep(limit)).await {
            Either::Left((looked_up, _)) => looked_up,
            Either::Right((_, rest)) if must_wait => rest.await,
            Either::Right(_) => return Ok(Vec::new()),
        };
        let (via, welcome) = match looked_up {
            Ok(found) => found,
            Err(_) if !must_wait => return Ok(Vec::new()),
            Err(setback) => {
                waiting.after(setback).await?;
                continue;
            }
        };
        if welcome.cluster_id == meta.cluster_id {
            // Without the cluster's controllers, this node cannot tell whether it is a copy of the node that
            // has responded.
            if let Some(failure) = welcome.outcome.err().filter(|_| must_wait) {
                waiting.after(application.rejected(&via, &failure)).await?;
                continue;
            }
            return Ok(application.others(welcome.controllers));
        }
        let (own, other) = (&meta.cluster_id, &welcome.cluster_id);
        // A join address stays in a service's command for years, and may be reused meanwhile.
        if !is_lone || !must_wait && apply::is_single(&welcome) {
            logging::warn!(
                "the join address {via} belongs to cluster {other}, so it is ignored, and this \
                 node stays in its own cluster, {own}. If that node has lost its disk, stop it, \
                 empty its log directories, and start it with --join; otherwise correct --join"
            );
            return Ok(Vec::new());
        }
        return Err(not_merged(&via, other, own));
    }
}

/// Stops a lone node that has only `--join` if a join address belongs to another cluster. Nodes that start together
/// do not see each other before they serve. Afterwards, the later of any two sees the earlier one.
pub(super) async fn stop_if_second(core: Rc<ApiCore>, replica: Rc<MetadataReplica>) {
    let own = &core.node.cluster_id;
    if let Ok(application) = Application::new(&core.rt, &core.node.config).await
        && let Ok((via, welcome)) = application.look_up_other_than(Some(own)).await
    {
        replica.stop_node(not_merged(&via, &welcome.cluster_id, own));
    }
}

fn not_merged(via: &Endpoint, other: &str, own: &str) -> BootError {
    BootError::Mismatch(format!(
        "{via} belongs to cluster {other}, but the log directories belong to cluster {own} \
         (meta.properties), and clusters cannot be merged. Keep the one that has your topics. \
         Stop the other node, move its log directories away, and start it with --join. If the \
         address is wrong, correct --join"
    ))
}

/// How long a join address may delay a node that knows its cluster.
const BRIEFLY: Duration = Duration::from_millis(500);
/// The same for a node that knows no other controller, and so leads at once afterwards.
const ALONE: Duration = Duration::from_secs(2);
