//! What a connection needs from the floor that serves its requests. Both traits are resolved at compile time.

use std::rc::Rc;
use std::task::{Context, Poll};

use super::read::Frame;
use super::reply::{Reply, RequestError};
use super::watch::Kinds;
use super::{Conn, ConnCore, Order};

/// Turns the frames of a core's connections into requests.
pub(crate) trait Service: 'static {
    type Request: Request;

    fn conns(&self) -> &Rc<ConnCore>;

    /// Reads the header of a request. An error closes the connection.
    fn read(self: &Rc<Self>, conn: &Rc<Conn>, frame: Frame) -> Result<Self::Request, RequestError>;
}

/// A request that has arrived and has not started.
pub(crate) trait Request: 'static {
    /// How it may pass others.
    fn order(&self) -> Order;

    /// Whether to end earlier long polls so that this request can start. A small long poll waits
    /// instead: otherwise a client that pipelines them would ask without pause.
    fn hurries(&self) -> bool;

    /// Whether it keeps much memory, which a quota must not have others wait for.
    fn is_large(&self) -> bool;

    /// The kind of memory that it keeps while it may not start.
    fn keeps(&self) -> Kinds;

    /// Ready once the frame is charged to the core's memory.
    fn poll_admission(&mut self, cx: &mut Context<'_>) -> Poll<()>;

    /// Runs the handler, if the client may ask for anything now. By this time all before is answered
    /// that it could have logged in by.
    fn serve(self) -> impl Future<Output = Reply> + 'static;
}
