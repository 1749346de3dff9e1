//! Writes the files that the next start needs in each log directory: Kafka's offset checkpoint
//! files and, at shutdown, the clean shutdown marker.
//!
//! Only core 0 writes these files. The other cores send it the offsets of their logs.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use cold::join_all;
use futures_util::future::{Either, select};

use super::BrokerCore;
use crate::broker::loads::Meter;
use crate::calls::broker::{DirPositions, GatherPositions, PositionsByDir};
use crate::core::Floor;
use crate::core::Serve;

impl Serve<BrokerCore> for GatherPositions {
    fn serve(core: Rc<BrokerCore>, call: Self) -> impl Future<Output = PositionsByDir> + 'static {
        cold::boxed(async move {
            let dirs = core.dirs.iter().map(async |dir| {
                // A failed directory has no offsets to report.
                if dir.failure().is_some() {
                    return Ok(DirPositions { failed: true, ..DirPositions::default() });
                }
                if call.last {
                    dir.close_journal().await.map_err(|error| dir.error_with_path(&error))?;
                    dir.checkpoint_last().await.map_err(|error| dir.error_with_path(&error))?;
                } else {
                    dir.drop_outdated_entries();
                }
                Ok(DirPositions {
                    positions: dir.positions(),
                    unopened: !dir.opened_all(),
                    failed: false,
                })
            });
            join_all(dirs).await
        })
    }
}

/// Periodically writes Kafka's offset checkpoint files and measures the partitions' traffic, until the sender
/// of `stopped` is dropped. Shutdown waits for this task before it writes the clean shutdown markers.
pub async fn keep(core: Rc<BrokerCore>, stopped: flume::Receiver<()>) {
    let mut written = Vec::new();
    let mut meter = Meter::new(&core);
    loop {
        let stopped = pin!(stopped.recv_async());
        if let Either::Right(_) = select(core.rt.sleep(INTERVAL), stopped).await {
            return;
        }
        write(&core, &mut written).await;
        let loads = meter.read(&core).await;
        if let Some(broker) = core.broker.get().filter(|_| !loads.is_empty()) {
            broker.note_loads(&loads).await;
        }
    }
}

/// Rewrites the offset checkpoint files without the deleted logs. The files identify topics by name
/// only, so a new topic of the same name would inherit the old offsets.
pub(crate) async fn forget_deleted(core: &Rc<BrokerCore>) {
    write(core, &mut Vec::new()).await;
}

/// Writes the offset checkpoint files, unless the offsets are still those in `written`.
async fn write(core: &Rc<BrokerCore>, written: &mut Vec<DirPositions>) {
    let _turn = core.offset_files.lock().await;
    let Ok(found) = collect(core, false).await else { return };
    if found == *written {
        return;
    }
    for (contents, found) in core.node.dirs.iter().zip(&found).filter(|(_, dir)| !dir.failed) {
        if let Err(error) = contents.write_positions(&core.rt, &found.positions).await
            && let Some(suppressed) = core.log_limits.storage.pass(core.rt.now())
        {
            let path = contents.path.display();
            logging::error!(
                suppressed,
                "cannot write the offset checkpoint files of {path}: {error}"
            );
        }
    }
    *written = found;
}

/// Writes the clean shutdown marker, with the broker epoch, to every directory. A directory with a
/// log that could not be opened gets none, so that the next start recovers it.
pub async fn seal(core: &Rc<BrokerCore>, broker_epoch: i64) -> Result<(), String> {
    let _turn = core.offset_files.lock().await;
    let found = collect(core, true).await?;
    let found = core.node.dirs.iter().zip(&found).filter(|(_, found)| !found.failed);
    for (contents, DirPositions { positions, unopened, .. }) in found {
        let ended = match unopened {
            true => contents.write_positions(&core.rt, positions).await,
            false => contents.end(&core.rt, positions, broker_epoch).await,
        };
        ended.map_err(|error| format!("{}: {error}", contents.path.display()))?;
    }
    Ok(())
}

/// Collects the offsets of all cores' logs, by directory.
async fn collect(core: &Rc<BrokerCore>, last: bool) -> Result<Vec<DirPositions>, String> {
    let mut merged = vec![DirPositions::default(); core.dirs.len()];
    let calls = core.mesh.cores().map(|id| core.call(id, GatherPositions { last }));
    for response in join_all(calls).await {
        let response = response.map_err(|error| error.to_string())?;
        for (all, found) in merged.iter_mut().zip(response) {
            let found = found?;
            all.positions.extend(found.positions);
            all.unopened |= found.unopened;
            all.failed |= found.failed;
        }
    }
    Ok(merged)
}

/// How often the offset checkpoint files are written: as often as Kafka writes its recovery points.
const INTERVAL: Duration = Duration::from_secs(60);
