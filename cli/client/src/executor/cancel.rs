//! Finds the moves under way, and cancels them.

use anyhow::{Context, Result};
use lean::SortedMap;
use operations::plan::{Move, Target};
use wire::error_code::ErrorCode;

use crate::cluster::Cluster;
use crate::moves::{self, Stored};
use crate::partitions::TopicPartition;

/// The moves under way, and the brokers that did not report their log directories.
pub fn under_way(cluster: &mut Cluster) -> Result<(Vec<Move>, Vec<i32>)> {
    let ongoing = moves::reassignments(cluster)?;
    let mut sizes: SortedMap<TopicPartition, u64> = SortedMap::new();
    let (mut found, mut silent) = (Vec::new(), Vec::new());
    for broker in cluster.brokers()? {
        let Ok(stored) = moves::stored(cluster, broker, None) else {
            cluster.disconnect(broker);
            silent.push(broker);
            continue;
        };
        for (at, Stored { current, future }) in stored {
            let bytes = current.map_or(0, |log| log.bytes);
            if let Some(log) = future {
                let to = Target::Directory { broker, path: log.path };
                found.push(Move { at: at.clone(), bytes, to });
            }
            let size = sizes.entry(at).or_default();
            *size = bytes.max(*size);
        }
    }
    let size = |at| sizes.get(at).copied().unwrap_or(0);
    found.extend(ongoing.iter().map(|(at, it)| Move::of(at, it, size(at))));
    found.sort_by(|a, b| a.at.cmp(&b.at));
    Ok((found, silent))
}

/// Cancels the planned moves that are still under way. Their copies are discarded.
pub(crate) fn planned(cluster: &mut Cluster, planned: &[&Move]) -> Result<()> {
    if planned.is_empty() {
        return Ok(());
    }
    let ongoing = moves::reassignments(cluster)?;
    let own = planned.iter().filter(|it| it.is_among(&ongoing));
    let targets: Vec<_> = own.map(|it| (&it.at, None)).collect();
    let rejected = moves::reassign(cluster, &targets)?;
    for Move { at, to, .. } in planned {
        let Target::Directory { broker, .. } = *to else { continue };
        let stored = moves::stored(cluster, broker, Some(&[at]))?.remove(at);
        if let Some(Stored { current: Some(log), future: Some(_) }) = stored {
            moves::move_to_directory(cluster, at, broker, &log.path)?;
        }
    }
    let ended = [ErrorCode::NO_REASSIGNMENT_IN_PROGRESS, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION];
    match rejected.into_iter().find(|(_, why)| !ended.contains(&why.code)) {
        Some((at, why)) => Err(why).with_context(|| format!("cannot cancel the move of {at}")),
        None => Ok(()),
    }
}
