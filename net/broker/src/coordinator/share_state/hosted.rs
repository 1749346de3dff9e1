//! Connects the share coordinator to its host: loading, and pruning the log.

use std::rc::{Rc, Weak};

use coordinator::share_state::{PruneLog, Shard};
use engine::batch::header::BatchView;
use engine::compress::Codecs;
use engine::ids::TopicId;
use wire::record::share_state::{ShareStateRecord, ShareStateRecordError};

use crate::coordinator::CoordinatorCore;
use crate::coordinator::host::{Host, HostedCoordinator};
use crate::coordinator::replay::{each_keyed_record, replay_log};

impl HostedCoordinator for Shard {
    const WHAT: &'static str = "share partitions";
    type Outside = Weak<CoordinatorCore>;

    async fn load(host: &Host<Self>) -> Result<(), String> {
        replay_log(host, replay).await?;
        let share_partitions = host.with(|shard, _| shard.share_partitions());
        if share_partitions > 0 {
            let partition = &*host.partition.name();
            logging::info!(partition, share_partitions, "share partitions loaded");
        }
        Ok(())
    }

    async fn expire_old(host: &Host<Self>) {
        host.with(|shard, _| shard.start_pruning());
    }

    async fn fulfill(host: Rc<Host<Self>>, _: PruneLog) {
        let outcome = prune(&host).await;
        if let (Err(reason), false) = (&outcome, host.is_gone()) {
            let partition = &*host.partition.name();
            logging::warn!(partition, "failed to prune the log, will retry: {reason}");
        }
        host.with(|shard, _| shard.pruned(outcome.is_ok()));
    }
}

fn replay(host: &Host<Shard>, batch: &BatchView<'_>, codecs: &mut Codecs) -> Result<(), String> {
    each_keyed_record(batch, codecs, |key, value| match ShareStateRecord::decode(key, value) {
        Ok(record) => host.with(|shard, _| shard.replay(record)),
        // A record type from a newer release; Kafka skips it too.
        Err(ShareStateRecordError::UnknownType(_)) => Ok(()),
        Err(error) => Err(error.to_string()),
    })
}

/// Writes every share partition as a snapshot, and deletes the records before these snapshots.
async fn prune(host: &Host<Shard>) -> Result<(), String> {
    let Some(core) = host.outside.upgrade() else { return Ok(()) };
    let exists = |topic| {
        core.with_image(|image| image.topics().get(TopicId(topic)).is_some())
            || crate::coordinator::kept::keeps_share_state(&core, topic)
    };
    if !host.with(|shard, _| shard.needs_pruning(exists)) {
        return Ok(());
    }
    let (cut, mut after) = (host.partition.offsets().log_end, None);
    loop {
        let renew = |shard: &mut Shard, now, ticket| {
            after = shard.renew_snapshots(now, ticket, after.take(), exists);
        };
        let outcome = host.call(renew).await.map_err(|error| error.to_string())?;
        outcome.map_err(|error| error.to_string())?;
        if after.is_none() {
            break;
        }
    }
    host.partition.delete_records(cut).await.map(drop).map_err(|error| error.to_string())
}
