//! Ids for producers: a core hands them out from blocks that the controller gives.

use std::cell::{Cell, RefCell};

use futures_channel::oneshot;
use futures_util::future::Shared;
use replication::controller::producer_ids::ProducerIdBlock;

use crate::calls::Failure;

/// The rest of a core's block of ids.
#[derive(Debug, Default)]
pub(crate) struct ProducerIds {
    next: Cell<i64>,
    end: Cell<i64>,
    /// The request for the next block. There is one at a time.
    pub(super) request: RefCell<Option<Request>>,
}

/// Resolves when the block has come, or will not.
pub(crate) type Request = Shared<oneshot::Receiver<Result<(), Failure>>>;

impl ProducerIds {
    pub(crate) fn take(&self) -> Option<i64> {
        let next = self.next.get();
        (next < self.end.get()).then(|| {
            self.next.set(next + 1);
            next
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.next.get() >= self.end.get()
    }

    pub(super) fn refill(&self, block: ProducerIdBlock) {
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
