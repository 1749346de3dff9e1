//! DescribeLogDirs (35), v1–5: the replicas in this node's log directories, and the free space.
//!
//! Each core reports the replicas that it owns. As in Kafka, the metadata log is not listed.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::ids::PartitionId;
use engine::log::dir::LogDir;
use engine::partition::Partition;
use engine::rt::Space;
use lean::{SortedMap, SortedSet, join_all};
use net_core::calls::logs::{DescribeLogDirs, Replica, Replicas};
use net_core::conn::reply::Reply;
use net_core::core::Serve;
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;
use wire::msg::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeLogDirsResult, DescribeLogDirsTopic,
};

use super::{ApiCore, Cx, scrub};
use crate::ControlApis;

/// Longer than a move between cores may take.
const MOVE_WAIT_MAX: Duration = Duration::from_secs(2);

pub(super) async fn handle(cx: &Cx, request: DescribeLogDirsRequest<'_>) -> Reply {
    let image = cx.image();
    let (mut only, mut elements, mut pace) = (None, 0, cx.core.rt.pace());
    if let Some(topics) = &request.topics {
        let mut keys = SortedSet::new();
        for requested in topics {
            pace.visit(1).await;
            let Some(topic) = image.topics().named(requested.topic) else { continue };
            for index in &requested.partitions {
                keys.insert(PartitionKey { topic: topic.id, partition: PartitionId(index) });
                pace.visit(1).await;
            }
        }
        (elements, only) = (keys.len(), Some(Arc::new(keys)));
    } else {
        for topic in image.topics().by_id() {
            elements += topic.partition_count();
            pace.visit(1).await;
        }
    }
    cx.claim(elements).await;
    let call = DescribeLogDirs { only, with_damage: request.with_damage };
    let gather = async || {
        let calls = cx.core.mesh.cores().map(|core| cx.call(core, call.clone()));
        join_all(calls.collect::<Vec<_>>()).await
    };
    let parts = cx.core.between_moves(cx.core.rt.now() + MOVE_WAIT_MAX, gather).await;
    // A core that does not respond serves no partitions either, so its replicas are omitted.
    let parts: Vec<Replicas> = parts.into_iter().map(Result::unwrap_or_default).collect();
    let version = image.features().metadata_version();
    let may_cordon = version.is_some_and(|version| version.has_cordoned_directories());
    let (config, mut dirs) = (cx.core.config(), Vec::new());
    for (index, dir) in cx.core.node.dirs.iter().enumerate() {
        let offline = parts.iter().any(|part| part.offline.contains(&index));
        dirs.push(Dir {
            path: dir.path.to_string_lossy().into_owned(),
            space: cx.core.rt.space(&dir.path).await.ok().filter(|_| !offline),
            is_cordoned: may_cordon && config.is_cordoned(&dir.path),
        });
    }
    let elements = parts.iter().map(|part| part.replicas.len() + part.damage.len()).sum();
    let (throttle_time_ms, has_damage_reports) = (cx.throttle_ms(), request.with_damage);
    cx.reply_sized(elements, move |encoder| {
        encoder.encode(&DescribeLogDirsResponse {
            throttle_time_ms,
            error_code: ErrorCode::NONE.into(),
            results: results(&dirs, &parts).into(),
            has_damage_reports,
            damage_reports: parts.iter().flat_map(|part| &part.damage).map(scrub::encode).collect(),
        })
    })
    .await
}

/// One log directory of this node.
struct Dir {
    path: String,
    /// `None` if the directory is offline.
    space: Option<Space>,
    is_cordoned: bool,
}

fn results<'a>(dirs: &'a [Dir], parts: &'a [Replicas]) -> Vec<DescribeLogDirsResult<'a>> {
    let mut found: Vec<SortedMap<&str, Vec<&Replica>>> = vec![SortedMap::new(); dirs.len()];
    for replica in parts.iter().flat_map(|part| &part.replicas) {
        found[replica.dir].entry(&replica.topic).or_default().push(replica);
    }
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let results = dirs.iter().zip(found).map(|(dir, topics)| DescribeLogDirsResult {
        error_code: match dir.space {
            Some(_) => ErrorCode::NONE,
            None => ErrorCode::KAFKA_STORAGE_ERROR,
        }
        .into(),
        log_dir: &dir.path,
        topics: match dir.space {
            Some(_) => topics.into_iter().map(topic).collect(),
            None => Vec::new().into(),
        },
        total_bytes: dir.space.map_or(-1, |space| bytes(space.total_bytes)),
        usable_bytes: dir.space.map_or(-1, |space| bytes(space.free_bytes)),
        is_cordoned: dir.is_cordoned,
    });
    results.collect()
}

fn topic<'a>((name, mut replicas): (&'a str, Vec<&Replica>)) -> DescribeLogDirsTopic<'a> {
    replicas.sort_by_key(|replica| replica.partition);
    let partitions = replicas.into_iter().map(|replica| DescribeLogDirsPartition {
        partition_index: replica.partition,
        partition_size: i64::try_from(replica.size_bytes).unwrap_or(i64::MAX),
        offset_lag: replica.lag,
        is_future_key: replica.is_future,
    });
    DescribeLogDirsTopic { name, partitions: partitions.collect() }
}

/// Runs on every core, for the replicas that it owns.
impl Serve<ApiCore, ControlApis> for DescribeLogDirs {
    fn serve(
        core: Rc<ApiCore>,
        Self { only, with_damage }: Self,
    ) -> impl Future<Output = Replicas> + 'static {
        lean::boxed(async move {
            let is_wanted =
                |key: &PartitionKey| only.as_ref().is_none_or(|only| only.contains(key));
            let index =
                |dir: &Rc<LogDir>| core.dirs.iter().position(|other| Rc::ptr_eq(other, dir));
            let describe = |key: PartitionKey, partition: Rc<Partition>| {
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
            };
            let (mut replicas, mut pace) = (Vec::new(), core.rt.pace());
            for (key, partition) in core.partitions.each_open() {
                // The partition is released before the yield, so that it can move to another core.
                let wanted = is_wanted(&key).then_some(partition);
                replicas.extend(wanted.into_iter().flat_map(|partition| describe(key, partition)));
                pace.visit(1).await;
            }
            let failed = core.dirs.iter().enumerate().filter(|(_, dir)| dir.failure().is_some());
            Replicas {
                replicas,
                offline: failed.map(|(index, _)| index).collect(),
                damage: if with_damage {
                    scrub::reports(&core, is_wanted).await
                } else {
                    Vec::new()
                },
            }
        })
    }
}
