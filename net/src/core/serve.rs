//! How cores ask and tell each other: the table of `calls` over the transport of `mesh`.
//!
//! What serves a call implements [`Serve`] for it, beside the work; nothing here knows who does.

use std::future::Future;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;

use engine::ids::CoreId;
use engine::rt::Rt;
use futures_util::FutureExt;
use futures_util::future::Either;

use super::Core;
use crate::calls::connections::{BrokerHungUp, ConnectionClosed, ConnectionMoved, Handover};
use crate::calls::{Call, Reply, Request};
use crate::core::node::Node;
use crate::mesh::{self, CallError, Host, Mesh};

/// A call that cores can be asked for.
///
/// `F` is the [`Floor`] whose state serving needs.
pub(crate) trait Serve<F>: Call {
    /// Does the work, on the core that was asked.
    fn serve(core: Rc<F>, call: Self) -> impl Future<Output = Self::Answer> + 'static;
}

/// The state of one folder on a core. It can make the calls that this folder serves.
pub(crate) trait Floor: Deref<Target = Rc<Core>> + Sized + 'static {
    /// Asks core `to`; on the own core it is served in place. The message leaves at once, before the
    /// first poll, so calls are served in the order in which they are made.
    fn call<C: Serve<Self>>(
        self: &Rc<Self>,
        to: CoreId,
        call: C,
    ) -> impl Future<Output = Result<C::Answer, CallError>> + 'static + use<Self, C> {
        if to == self.id() {
            return Either::Left(C::serve(Rc::clone(self), call).map(Ok));
        }
        let answer = mesh::ask::<Core>(self, to, call.into_request(), C::CANCELLABLE);
        let in_kind = |reply| C::answer(reply).expect("a call is answered in kind");
        Either::Right(answer.map(move |reply| reply.map(in_kind)))
    }
}

/// What one core tells another, without an answer.
pub(crate) enum Notice {
    /// A connection that the receiving core shall serve from here on.
    Adopt(Box<Handover>),
    Closed(ConnectionClosed),
    Moved(ConnectionMoved),
    HungUp(BrokerHungUp),
    /// From core 0, first of all: the node's facts.
    Begin(Arc<Node>),
}

impl Core {
    /// Tells core `to` something that has no answer.
    pub(crate) fn notify(self: &Rc<Self>, to: CoreId, notice: Notice) {
        mesh::notify(self, to, notice);
    }
}

impl Host for Core {
    type Request = Request;
    type Reply = Reply;
    type Notice = Notice;

    fn rt(&self) -> &Rt {
        &self.rt
    }

    fn mesh(&self) -> &Mesh<Self> {
        &self.mesh
    }
}
