//! Logs one summary for each incident while this node is the active controller.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{Either, select};
use replication::image::Image;
use replication::incident::{self, Incident};

use super::ActiveController;

/// Summarizes what is committed after `logged`, until the controller resigns.
pub(super) async fn log(active: Rc<ActiveController>, mut logged: Image) {
    let replica = &active.replica;
    loop {
        let seen = logged.provenance();
        let changed = async {
            replica.differs(&seen, Image::provenance).await;
            active.core.rt.sleep(COALESCE).await;
        };
        // The next controller starts from the image that it finds, so the last changes are logged here.
        let deposed = replica.deposed(active.epoch);
        let is_last = matches!(select(pin!(deposed), pin!(changed)).await, Either::Left(_));
        let image = replica.image();
        // A node that stops takes its partitions offline, which is no news if no other broker had any.
        let is_alone = active.core.is_draining() && image.brokers().iter().count() <= 1;
        match incident::summarize(&logged, &image, &active.core.config()).filter(|_| !is_alone) {
            Some(Incident { text, harms_clients: true }) => tracing::warn!("{text}"),
            Some(Incident { text, harms_clients: false }) => tracing::info!("{text}"),
            None => {}
        }
        if is_last {
            return;
        }
        logged = image;
    }
}

/// How long after a change further ones count as the same incident.
const COALESCE: Duration = Duration::from_millis(500);
