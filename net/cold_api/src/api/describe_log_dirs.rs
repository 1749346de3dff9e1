//! DescribeLogDirs (35), v1–5: the replicas in this node's log directories, and the free space.
//!
//! Each core reports the replicas that it owns. As in Kafka, the metadata log is not listed.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cold::{BTreeMap, BTreeSet, Sort, join_all};
use engine::ids::PartitionId;
use engine::log::dir::LogDir;
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;
use wire::msg::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeLogDirsResult, DescribeLogDirsTopic,
};

use super::ApiCore;
use super::{Cx, scrub};
use crate::ColdApis;
use crate::calls::logs::{DescribeLogDirs, Replica, Replicas};
use crate::conn::reply::Reply;
use crate::core::Serve;

/// Longer than a move between cores may take.
const MOVE_WAIT_MAX: Duration = Duration::from_secs(2);

pub(super) async fn handle(cx: &Cx, request: DescribeLogDirsRequest<'_>) -> Reply {
    let image = cx.image();
    let only = request.topics.as_ref().map(|topics| {
        let mut only = BTreeSet::new();
        for requested in topics {
            let Some(topic) = image.topics().named(requested.topic) else { continue };
            only.extend(
                requested
                    .partitions
                    .iter()
                    .map(|index| PartitionKey { topic: topic.id, partition: PartitionId(index) }),
            );
        }
        Arc::new(only)
    });
    let all = || image.topics().iter().map(|topic| topic.partition_count()).sum();
    cx.claim(only.as_ref().map_or_else(all, |only| only.len())).await;
    let call = DescribeLogDirs { only, with_damage: request.with_damage };
    let gather = async || {
        let calls = cx.core.mesh.cores().map(|core| cx.call(core, call.clone()));
        join_all(calls.collect::<Vec<_>>()).await
    };
    let parts = cx.core.between_moves(cx.core.rt.now() + MOVE_WAIT_MAX, gather).await;
    // A core that does not respond serves no partitions either, so its replicas are omitted.
    let parts: Vec<Replicas> = parts.into_iter().map(Result::unwrap_or_default).collect();
    let dirs = &cx.core.node.dirs;
    let mut found: Vec<BTreeMap<&str, Vec<&Replica>>> = vec![BTreeMap::new(); dirs.len()];
    for replica in parts.iter().flat_map(|part| &part.replicas) {
        found[replica.dir].entry(&replica.topic).or_default().push(replica);
    }
    let paths: Vec<_> = dirs.iter().map(|dir| dir.path.to_string_lossy()).collect();
    let version = image.features().metadata_version();
    let may_cordon = version.is_some_and(|version| version.has_cordoned_directories());
    let (config, mut results) = (cx.core.config(), Vec::new());
    for (index, topics) in found.into_iter().enumerate() {
        let offline = parts.iter().any(|part| part.offline.contains(&index));
        let space = cx.core.rt.space(&dirs[index].path).await.ok().filter(|_| !offline);
        let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        results.push(DescribeLogDirsResult {
            error_code: match space {
                Some(_) => ErrorCode::NONE,
                None => ErrorCode::KAFKA_STORAGE_ERROR,
            }
            .into(),
            log_dir: &paths[index],
            topics: match space {
                Some(_) => topics.into_iter().map(topic).collect(),
                None => Vec::new().into(),
            },
            total_bytes: space.map_or(-1, |space| bytes(space.total_bytes)),
            usable_bytes: space.map_or(-1, |space| bytes(space.free_bytes)),
            is_cordoned: may_cordon && config.is_cordoned(&dirs[index].path),
        });
    }
    cx.reply(&DescribeLogDirsResponse {
        throttle_time_ms: cx.throttle_ms(),
        error_code: ErrorCode::NONE.into(),
        results: results.into(),
        has_damage_reports: request.with_damage,
        damage_reports: parts.iter().flat_map(|part| &part.damage).map(scrub::encode).collect(),
    })
}

fn topic<'a>((name, mut replicas): (&'a str, Vec<&Replica>)) -> DescribeLogDirsTopic<'a> {
    replicas.cold_sort_by_key(|replica| replica.partition);
    let partitions = replicas.into_iter().map(|replica| DescribeLogDirsPartition {
        partition_index: replica.partition,
        partition_size: i64::try_from(replica.size_bytes).unwrap_or(i64::MAX),
        offset_lag: replica.lag,
        is_future_key: replica.is_future,
    });
    DescribeLogDirsTopic { name, partitions: partitions.collect() }
}

/// Runs on every core, for the replicas that it owns.
impl Serve<ApiCore, ColdApis> for DescribeLogDirs {
    fn serve(
        core: Rc<ApiCore>,
        Self { only, with_damage }: Self,
    ) -> impl Future<Output = Replicas> + 'static {
        cold::boxed(async move {
            let is_wanted =
                |key: &PartitionKey| only.as_ref().is_none_or(|only| only.contains(key));
            let wanted = core.partitions.all_open().into_iter().filter(|(key, _)| is_wanted(key));
            let index =
                |dir: &Rc<LogDir>| core.dirs.iter().position(|other| Rc::ptr_eq(other, dir));
            let replicas = wanted.flat_map(|(key, partition)| {
                let offsets = partition.offsets();
                let replica = |dir, size_bytes, lag: i64, is_future| {
                    let (topic, partition) = (partition.topic().to_owned(), key.partition.0);
                    Replica { topic, partition, dir, size_bytes, lag: lag.max(0), is_future }
                };
                let lag = offsets.high_watermark.0 - offsets.log_end.0;
                let current = index(&partition.log_dir())
                    .map(|dir| replica(dir, partition.size_bytes(), lag, false));
                let future = partition.future().and_then(|future| {
                    let lag = offsets.log_end.0 - future.log_end.0;
                    Some(replica(index(&future.log_dir)?, future.size_bytes, lag, true))
                });
                [current, future].into_iter().flatten()
            });
            let failed = core.dirs.iter().enumerate().filter(|(_, dir)| dir.failure().is_some());
            Replicas {
                replicas: replicas.collect(),
                offline: failed.map(|(index, _)| index).collect(),
                damage: if with_damage { scrub::reports(&core, is_wanted) } else { Vec::new() },
            }
        })
    }
}
