//! Passes each message from another core to the layer that serves it.

use std::rc::Rc;

use engine::ids::CoreId;
use futures_util::FutureExt;

use crate::api::fetch::watch;
use crate::api::{ApiCore, ServingFloor};
use crate::calls::connections::{BrokerHungUp, ConnectionClosed, ConnectionMoved};
use crate::calls::{Call, Reply, Request, every_call};
use crate::conn;
use crate::core::{Core, Notice, Serve};
use crate::mesh::{self, Receiver, Ticket};

/// Receives from the mesh until the node ends.
pub(crate) async fn run(core: Rc<ApiCore>) {
    mesh::run(Rc::<Core>::clone(&core), Dispatcher(core)).await;
}

struct Dispatcher(Rc<ApiCore>);

impl Receiver<Core> for Dispatcher {
    fn take_request(&self, from: CoreId, ticket: Ticket, request: Request) {
        dispatch(&self.0, from, ticket, request);
    }

    fn take_notice(&self, from: CoreId, notice: Notice) {
        let core = &self.0;
        match notice {
            Notice::Adopt(handover) => conn::adopt(core, *handover),
            Notice::Closed(ConnectionClosed(slot)) => core.conns.slots.free(from, &slot),
            Notice::Moved(ConnectionMoved(to)) => core.conns.slots.moved(from, to),
            Notice::HungUp(BrokerHungUp(broker)) => core.controller.broker_hung_up(broker),
            Notice::FetchWatch(notice) => watch::take_notice(core, notice),
            Notice::Resume(owner) => {
                core.partitions.resume(owner);
                let serve = |ticket, request| dispatch(core, core.id(), ticket, request);
                mesh::held::release::<Core>(core, owner, serve);
            }
            Notice::Begin(_) => unreachable!("a core begins once"),
        }
    }
}

macro_rules! dispatch {
    ($($call:ident -> $answer:ty $(, $cancellable:ident)?;)*) => {
        fn dispatch(core: &Rc<ApiCore>, from: CoreId, ticket: Ticket, request: Request) {
            match request {
                $(Request::$call(call) => {
                    let cancellable = is_cancellable(&call);
                    let serving = serve(core, call).map(Reply::$call);
                    mesh::serve::<Core>(core, from, ticket, cancellable, serving);
                })*
            }
        }
    };
}

every_call!(dispatch);

fn serve<C: Serve<F>, F: ServingFloor>(
    core: &Rc<ApiCore>,
    call: C,
) -> impl Future<Output = C::Answer> + use<C, F> {
    C::serve(Rc::clone(F::of(core)), call)
}

fn is_cancellable<C: Call>(_: &C) -> bool {
    C::CANCELLABLE
}
