//! Moves partitions between log directories, one at a time on each core, in the order requested.
//!
//! The controller is notified after a move. Until it has recorded the move, the old directory
//! remembers the partition, so that a start without the new directory reports the partition missing
//! instead of recreating it.

mod begin;
pub(super) mod state;

use std::pin::pin;
use std::rc::Rc;

use engine::ids::{CoreId, PartitionId};
use engine::log::Throttle;
use engine::partition::{DirMove, DirMoveOutcome, Partition};
use engine::waiters::TaskSlotGuard;
use futures_util::future::{Either, select};
use net_core::calls::broker::{HoldingDir, Location, MovePartitions, PartitionMoved};
use net_core::core::{Core, Layer};
use replication::cores::PartitionKey;

use super::BrokerCore;

/// Queues a move behind the moves that were requested before.
pub fn queue(core: &Rc<BrokerCore>, key: PartitionKey, it: DirMove) {
    core.dir_moves.queue.borrow_mut().push_back((key, it));
    if let Some(guard) = core.dir_moves.task.try_take() {
        core.rt.spawn("moves", run(Rc::clone(core), guard)).detach();
    }
}

async fn run(core: Rc<BrokerCore>, _guard: TaskSlotGuard) {
    let throttle = Throttle::sharing(&core.rt, rate(&core), &core.node.resources.dir_moves);
    loop {
        let next = core.dir_moves.queue.borrow_mut().pop_front();
        let Some((key, it)) = next else { break };
        let partition = Rc::clone(it.partition());
        let name = partition.name();
        let from = partition.log_dir();
        logging::info!(partition = &*name, from = %from.path().display(), "moving the partition to another log directory");
        // A throttle may change while a large partition moves.
        let watch = async {
            loop {
                core.rt.sleep(POLL_INTERVAL).await;
                throttle.set_rate(rate(&core));
            }
        };
        throttle.set_rate(rate(&core));
        let ended = match select(pin!(it.run(&throttle)), pin!(watch)).await {
            Either::Left((ended, _)) => ended,
            Either::Right((never, _)) => never,
        };
        match ended {
            Ok(DirMoveOutcome::Moved { from }) => {
                let to = partition.log_dir();
                let (there, before) = (to.path().display(), from.path().display());
                logging::info!(partition = &*name, from = %before, to = %there, "moved the partition to another log directory");
                settle(&core, key, &partition).await;
            }
            Ok(DirMoveOutcome::Cancelled) => {
                logging::info!(partition = &*name, "cancelled the move to another log directory");
            }
            Ok(DirMoveOutcome::Interrupted) => {}
            Err(error) => logging::error!(
                partition = &*name,
                "failed to move the partition to another log directory, so it stays where it is: \
                 {error}"
            ),
        }
    }
}

/// Records a partition's new directory, and notifies the controller.
async fn settle(core: &Rc<BrokerCore>, key: PartitionKey, partition: &Partition) {
    let here = partition.log_dir();
    let Some(dir) = core.dirs.iter().position(|dir| Rc::ptr_eq(dir, &here)) else { return };
    if core.partitions.location(key).is_none() {
        // The partition was deleted meanwhile.
        return;
    }
    core.partitions.settle(key, Location { core: core.id(), holder: HoldingDir::Dir(dir) });
    if let Ok(true) = core.call(CoreId(0), PartitionMoved { key, dir }).await {
        for other in core.dirs.iter().filter(|dir| !Rc::ptr_eq(dir, &here)) {
            other.forget(key.topic, key.partition);
        }
    }
}

/// Resumes the moves that the previous process did not finish. Runs on core 0, after all partitions
/// are opened.
pub async fn resume(core: &Rc<BrokerCore>) {
    for (index, dir) in core.dirs.iter().enumerate() {
        for ((topic, partition), path) in &dir.contents().futures {
            let image = core.image();
            let named = image.topics().named(topic);
            let of = dir.topic_of_future(path).await;
            let Some(known) = named.filter(|known| Some(known.id) == of) else {
                logging::warn!(path = %path.display(), "ignoring a future replica that belongs to no known topic");
                continue;
            };
            let key = PartitionKey { topic: known.id, partition: PartitionId(*partition) };
            let Some(location) = core.partitions.location(key) else { continue };
            let served = match location.holder {
                HoldingDir::Dir(holder) => core.dirs[holder].contents().holds(topic, *partition),
                HoldingDir::Missing(_) => false,
            };
            if !served {
                logging::warn!(path = %path.display(), "ignoring a future replica whose current replica is missing");
                continue;
            }
            // Restart the copy from scratch, because it is unknown how much of it is durable.
            match core.call(location.core, MovePartitions(vec![(key, index)])).await.as_deref() {
                Ok([Ok(())]) => {}
                // The directory may have been cordoned since, which ends the move.
                Ok([Err(begin::CORDONED)]) => {}
                _ => {
                    logging::error!(path = %path.display(), "failed to resume a move between log directories; its future replica stays on disk");
                    continue;
                }
            }
            if let Err(error) = dir.discard_future(path).await {
                logging::warn!(path = %path.display(), "failed to delete an unfinished future replica: {error}");
            }
        }
    }
}

/// The throttle for the moves of all cores together, in bytes per second.
fn rate(core: &Core) -> f64 {
    core.config().replica_alter_log_dirs_io_max_bytes_per_second as f64
}

/// How often a running move checks whether its throttle has changed.
const POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(100);
