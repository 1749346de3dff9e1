//! Ids for producers: a core hands them out from blocks that the controller gives.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use futures_channel::oneshot;
use futures_util::future::{FutureExt, Shared};
use replication::controller::producer_ids::ProducerIdBlock;
use wire::error_code::ErrorCode;

use super::Core;
use crate::controller::link::ControllerLink;

/// The rest of a core's block of ids.
#[derive(Debug, Default)]
pub(crate) struct ProducerIds {
    next: Cell<i64>,
    end: Cell<i64>,
    /// The request for the next block. There is one at a time.
    request: RefCell<Option<Request>>,
}

type Request = Shared<oneshot::Receiver<Result<(), ErrorCode>>>;

impl Core {
    /// Requests a block of producer ids if this core has none left, and does not wait for it.
    pub(crate) fn request_producer_ids(self: &Rc<Self>) {
        let ids = &self.producer_ids;
        if !ids.is_empty() || ids.request.borrow().is_some() {
            return;
        }
        let (done, request) = oneshot::channel();
        ids.request.replace(Some(request.shared()));
        let core = Rc::clone(self);
        let allocate = async move {
            let block = ControllerLink::of(&core).allocate_producer_ids().await;
            let refilled = block.map(|block| core.producer_ids.refill(block));
            core.producer_ids.request.take();
            let _ = done.send(refilled.map_err(|failure| failure.code));
        };
        self.rt.spawn("producer ids", allocate).detach();
    }

    /// Waits for a block of producer ids if this core has none left.
    pub(crate) async fn wait_for_producer_ids(self: &Rc<Self>) -> Result<(), ErrorCode> {
        self.request_producer_ids();
        let Some(request) = self.producer_ids.request.borrow().clone() else { return Ok(()) };
        request.await.unwrap_or(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE))
    }
}

impl ProducerIds {
    pub(crate) fn take(&self) -> Option<i64> {
        let next = self.next.get();
        (next < self.end.get()).then(|| {
            self.next.set(next + 1);
            next
        })
    }

    fn is_empty(&self) -> bool {
        self.next.get() >= self.end.get()
    }

    fn refill(&self, block: ProducerIdBlock) {
        self.next.set(block.first.0);
        self.end.set(block.first.0 + i64::from(block.len));
    }
}

#[cfg(test)]
mod tests {
    use engine::ids::ProducerId;

    use super::*;

    #[test]
    fn a_block_is_used_up_once() {
        let ids = ProducerIds::default();
        assert_eq!(ids.take(), None);
        ids.refill(ProducerIdBlock { first: ProducerId(7), len: 2 });
        assert_eq!([ids.take(), ids.take(), ids.take()], [Some(7), Some(8), None]);
    }
}
