//! Shows operators which records of a share partition are unfinished, and lets them release or archive some.

use std::rc::Rc;

use super::ShareCore;
use crate::broker::leadership::{self, Access};
use crate::calls::share_partitions::{InspectSharePartition, Inspected, SharePartitionView};
use crate::core::Serve;

impl Serve<ShareCore> for InspectSharePartition {
    async fn serve(core: Rc<ShareCore>, call: Self) -> Inspected {
        let log = leadership::open(&core.broker, call.key, Access::LEADER)?;
        let owner = core.owner(&call.group, call.key).filter(|owner| owner.log().is_ok());
        let Some(owner) = owner else { return Ok(None) };
        owner.reconfigure();
        let high_watermark = log.offsets().high_watermark.0;
        let view = owner.with(|state| {
            let changed = call.change.map_or(0, |it| state.intervene(it.first, it.last, it.action));
            let members = owner.members.borrow();
            let mut open = state.open_ranges(owner.now(), &members);
            SharePartitionView {
                start: state.start(),
                end: state.end(),
                high_watermark,
                backlog: state.backlog(high_watermark),
                changed,
                ranges: open.by_ref().take(RANGES_MAX).collect(),
                is_truncated: open.next().is_some(),
            }
        });
        if view.as_ref().is_some_and(|view| view.changed > 0) {
            owner.task.notify();
            owner.committed(owner.commit()).await.map_err(|failure| failure.code)?;
        }
        Ok(view)
    }
}

const RANGES_MAX: usize = 10_000;
