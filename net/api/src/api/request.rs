//! A received request: a frame with its header decoded and its row of the API table looked up.

use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;

use engine::rt::Arguments;
use wire::api_key::ApiKey;
use wire::cursor::Cursor;
use wire::error::DecodeFault;
use wire::header::RequestHeader;

use super::ApiCore;
use super::throttle::Meter;
use super::{Cx, Row, TABLE};
use crate::conn::budget::Ticket;
use crate::conn::claim::Claim;
use crate::conn::memory::Class;
use crate::conn::read::Frame;
use crate::conn::reply::{Reply, RequestError};
use crate::conn::service::{Request, Service};
use crate::conn::{Conn, ConnCore, Order};

/// A request that has not started.
#[derive(Debug)]
pub struct ApiRequest {
    cx: Cx,
    frame: Frame,
    /// Whether the request is above 64 KiB. Memory for its full size was then reserved while it was read.
    large: bool,
}

impl Service for ApiCore {
    type Request = ApiRequest;

    fn conns(&self) -> &Rc<ConnCore> {
        &self.conns
    }

    #[inline]
    fn read(self: &Rc<Self>, conn: &Rc<Conn>, frame: Frame) -> Result<ApiRequest, RequestError> {
        ApiRequest::read(self, conn, frame)
    }

    fn announced(self: &Rc<Self>, conn: &Rc<Conn>, key: i16, version: i16) -> (Order, Class) {
        let is_announced = |row: &&Row| row.key.key() == key && row.is_on(conn.for_controllers);
        // A frame without a row is rejected when it has arrived.
        let Some(row) = TABLE.iter().find(is_announced).filter(|_| !conn.is_bare()) else {
            return (Order::Ordered, Class::Reads);
        };
        let cx = Cx {
            core: Rc::clone(self),
            conn: Rc::clone(conn),
            row,
            version,
            correlation_id: 0,
            client_id: conn.last_client_id(),
            started: self.rt.now(),
            claimed: Claim::default(),
        };
        (row.order, cx.class())
    }

    fn closed(&self, conn: &Conn) {
        super::share_sessions::connection_closed(self, conn);
    }
}

impl ApiRequest {
    /// Decodes the header. An unsupported API or version closes the connection, as in Kafka,
    /// because the peer could not parse a response.
    fn read(core: &Rc<ApiCore>, conn: &Rc<Conn>, mut frame: Frame) -> Result<Self, RequestError> {
        core.metrics.bytes_received.add(frame.bytes.len() as u64);
        conn.requests.inc();
        if conn.is_bare() {
            return Ok(Self::bare(core, conn, frame));
        }
        let mut cur = Cursor::new(&frame.bytes);
        let header = RequestHeader::decode(&mut cur).map_err(|error| match error.fault {
            DecodeFault::UnknownApiKey(key) => RequestError::UnknownApi(key),
            _ => RequestError::Malformed(error),
        })?;
        let row = super::row(header.api, conn.for_controllers)
            .ok_or(RequestError::UnknownApi(header.api.key()))?;
        if !row.accepts(header.api_version) {
            let (api, version) = (row.key.name(), header.api_version);
            let (min, max) = (row.key.min_version(), row.key.max_version());
            return Err(RequestError::UnsupportedVersion { api, version, min, max });
        }
        let cx = Cx {
            core: Rc::clone(core),
            conn: Rc::clone(conn),
            row,
            version: header.api_version,
            correlation_id: header.correlation_id,
            client_id: conn.intern_client_id(header.client_id.unwrap_or_default()),
            started: core.rt.now(),
            claimed: Claim::default(),
        };
        let body = frame.bytes.subslice_of(cur.rest());
        frame.bytes = body;
        let large = frame.ticket.is_some();
        Ok(Self { cx, frame, large })
    }

    /// A raw SASL message without a request header, as sent after SaslHandshake v0.
    fn bare(core: &Rc<ApiCore>, conn: &Rc<Conn>, frame: Frame) -> Self {
        let row = super::row(ApiKey::SaslAuthenticate, conn.for_controllers).expect("it is served");
        let cx = Cx {
            core: Rc::clone(core),
            conn: Rc::clone(conn),
            row,
            version: super::BARE,
            correlation_id: 0,
            client_id: conn.intern_client_id(""),
            started: core.rt.now(),
            claimed: Claim::default(),
        };
        let large = frame.ticket.is_some();
        Self { cx, frame, large }
    }
}

impl Request for ApiRequest {
    fn order(&self) -> Order {
        self.cx.row.order
    }

    fn hurries(&self) -> bool {
        self.large || self.order() != Order::Serial || self.cx.conn.of_replica.get()
    }

    fn is_large(&self) -> bool {
        self.large
    }

    fn class(&self) -> Class {
        self.cx.class()
    }

    #[inline]
    fn start_bytes(&self) -> usize {
        self.cx.row.budget_bytes + if self.large { 0 } else { self.frame.bytes.len() }
    }

    #[inline]
    fn admit(&mut self, ticket: Ticket) {
        self.cx.claimed.begin(ticket);
    }

    #[inline]
    fn serve(self) -> impl Future<Output = Reply> + 'static {
        serve(Arguments::new((self.cx, self.frame)))
    }
}

#[inline]
async fn serve(arguments: Arguments<(Cx, Frame)>) -> Reply {
    let (cx, frame) = arguments.into_inner();
    if let Err(error) = cx.admitted() {
        return Reply::Close(error);
    }
    let (core, row, started) = (Rc::clone(&cx.core), cx.row, cx.started);
    let mut meter = core.quotas.is_on().then(|| Meter::new(&cx, &frame));
    let mut served = pin!(super::dispatch(cx, frame));
    let reply = poll_fn(|task| match &mut meter {
        None => served.as_mut().poll(task),
        Some(meter) => {
            meter.enter();
            let polled = served.as_mut().poll(task);
            meter.leave(polled.is_ready());
            polled
        }
    })
    .await;
    core.requests.on_response(super::row_index(row), core.rt.now().since(started));
    reply
}
