//! Starts moves between log directories, for AlterReplicaLogDirs and for moves that a restart interrupted.

use std::rc::Rc;

use lean::join_all;
use net_core::calls::broker::{MovePartitions, MovesStarted};
use net_core::core::Serve;
use net_core::core::partitions::UnservedReason;
use net_core::error_codes::ToErrorCode;
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;

use crate::broker::BrokerCore;

/// Runs on the core that owns the partitions.
impl Serve<BrokerCore> for MovePartitions {
    fn serve(
        core: Rc<BrokerCore>,
        Self(parts): Self,
    ) -> impl Future<Output = MovesStarted> + 'static {
        lean::boxed(async move {
            join_all(parts.into_iter().map(|(key, dir)| alter(&core, key, dir))).await
        })
    }
}

async fn alter(core: &Rc<BrokerCore>, key: PartitionKey, dir: usize) -> Result<(), ErrorCode> {
    let partition = core.partitions.open(key).map_err(|error| match error {
        UnservedReason::NotHere => ErrorCode::REPLICA_NOT_AVAILABLE,
        offline @ UnservedReason::Offline(_) => offline.code(),
    })?;
    let target = &core.dirs[dir];
    // Do not start a move while a directory is offline: it might hold another copy of this partition.
    let lost = core.dirs.iter().any(|dir| dir.failure().is_some());
    if lost && !Rc::ptr_eq(&partition.log_dir(), target) {
        return Err(ErrorCode::KAFKA_STORAGE_ERROR);
    }
    // Naming the current directory cancels a move, which a cordon must not prevent.
    if core.config().is_cordoned(target.path()) && !Rc::ptr_eq(&partition.log_dir(), target) {
        return Err(CORDONED);
    }
    match partition.begin_move(target).await {
        Ok(None) => Ok(()),
        Ok(Some(it)) => {
            super::queue(core, key, it);
            Ok(())
        }
        Err(error) => {
            let (name, path) = (partition.name(), target.path().display());
            logging::error!(
                partition = &*name,
                to = %path,
                "failed to start moving the partition to another log directory: {error}"
            );
            Err(ErrorCode::KAFKA_STORAGE_ERROR)
        }
    }
}

/// The error for a move into a cordoned directory.
pub(super) const CORDONED: ErrorCode = ErrorCode::INVALID_REPLICA_ASSIGNMENT;
