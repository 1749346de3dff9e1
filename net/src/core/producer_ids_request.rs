//! A core's request to the controller for its next block of producer ids.

use std::rc::Rc;

use futures_channel::oneshot;
use futures_util::FutureExt;

use super::Core;
use super::producer_ids::Request;
use crate::controller::link::ControllerLink;

impl Core {
    /// Requests a block if this core has no id left. The request goes on whether or not anyone waits for it.
    pub(crate) fn request_producer_ids(self: &Rc<Self>) -> Option<Request> {
        let ids = &self.producer_ids;
        if ids.is_empty() && ids.request.borrow().is_none() {
            let (done, request) = oneshot::channel();
            ids.request.replace(Some(request.shared()));
            let core = Rc::clone(self);
            let allocate = async move {
                let block = ControllerLink::of(&core).allocate_producer_ids().await;
                core.producer_ids.request.take();
                let _ = done.send(block.map(|block| core.producer_ids.refill(block)));
            };
            self.rt.spawn("producer ids", allocate).detach();
        }
        ids.request.borrow().clone()
    }
}
