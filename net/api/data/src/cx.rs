//! The context of a request: what a handler knows about it, and how it responds.

use std::future::poll_fn;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use engine::ids::{CoreId, PartitionId, TopicId};
use engine::rt::Instant;
use net_broker::coordinator::CONSUMER_OFFSETS;
use net_core::calls::Failure;
use net_core::calls::broker::Location;
use net_core::calls::login::BarReason;
use net_core::calls::metadata::{ControllerResult, ForwardRequest};
use net_core::calls::quorum::GetQuorumLeader;
use net_core::conn::Conn;
use net_core::conn::budget::Ticket;
use net_core::conn::claim::Claim;
use net_core::conn::misdirected::NAMES_LATE_MAX;
use net_core::conn::reply::{Records, Reply, RequestError, Response};
use net_core::core::Serve;
use net_core::core::node::BoundListener;
use net_core::mesh::CallError;
use net_metadata::controller::ControllerCore;
use net_metadata::controller::link::{self, ControllerLink};
use replication::cores::PartitionKey;
use replication::image::{Image, Topic};
use wire::error::EncodeError;
use wire::error_code::ErrorCode;
use wire::header::ResponseHeader;
use wire::primitives::Uuid;
use wire::schema::{self, Message};
use wire::writer::Writer;

use super::coordinators::owner_core_of;
use super::{ApiCore, BARE, Row, ServingLayer};

/// The context of one request that is being served.
pub struct Cx {
    /// The core that serves the connection.
    pub core: Rc<ApiCore>,
    /// The connection: peer, principal, listener.
    pub conn: Rc<Conn>,
    /// This API's entry in the API table (`api::TABLE`).
    pub row: &'static Row,
    /// The API version of the request and its response.
    pub version: i16,
    pub correlation_id: i32,
    /// The client id from the request header; empty if the client sent none.
    pub client_id: Rc<str>,
    /// When the request was read.
    pub started: Instant,
    /// Memory reserved for processing the request. It stays reserved until the response is sent.
    pub claimed: Claim,
}

impl Cx {
    /// This core's current metadata image. Hold it for the whole request, but no longer.
    pub fn image(&self) -> Arc<Image> {
        self.core.image()
    }

    /// Resolves and authorizes a topic that the request gives by name, or from version `by_id` on
    /// by id.
    pub fn topic_id(&self, name: &str, id: Uuid, by_id: i16) -> Result<TopicId, ErrorCode> {
        self.with_topic(name, id, by_id, |topic| topic.id)
    }

    /// Like [`Cx::topic_id`], for anything that the metadata has of the topic.
    pub(crate) fn with_topic<T>(
        &self,
        name: &str,
        id: Uuid,
        by_id: i16,
        read: impl FnOnce(&Topic) -> T,
    ) -> Result<T, ErrorCode> {
        self.core.with_image(|image| {
            let known = match self.version >= by_id {
                // An unknown id has no name to authorize or to hide, and clients must retry it.
                true => Some(image.topics().get(TopicId(id)).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?),
                false => image.topics().named(name),
            };
            // A client that may not see a topic does not learn whether it exists.
            self.permits_topic(known.map_or(name, |topic| &topic.name))?;
            known.map(|topic| read(topic)).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
        })
    }

    /// Resolves a topic name in a request from another node. Nodes need no permission on topics.
    pub fn topic_id_for_node(&self, name: &str) -> Result<TopicId, ErrorCode> {
        let id = self.core.with_image(|image| image.topics().named(name).map(|topic| topic.id));
        id.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    }

    /// Finds the core that owns a partition. Returns NOT_LEADER_OR_FOLLOWER if the partition is on
    /// another broker, which means that the client's metadata is stale.
    pub fn location(
        &self,
        topic: TopicId,
        partition: i32,
    ) -> Result<(PartitionKey, Location), ErrorCode> {
        let key = PartitionKey { topic, partition: PartitionId(partition) };
        match self.core.partitions.location(key) {
            Some(location) => Ok((key, location)),
            None => Err(match self.image().topics().partition(topic, key.partition) {
                Some(_) => ErrorCode::NOT_LEADER_OR_FOLLOWER,
                None => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            }),
        }
    }

    /// The group's partition of `__consumer_offsets`, and the core that owns it. The connection
    /// migrates to that core if it keeps sending requests for its groups, as members do.
    pub fn group_owner_core(&self, group: &str) -> Result<(i32, CoreId), ErrorCode> {
        let owner = owner_core_of(&self.core, CONSUMER_OFFSETS, group);
        let (partition, core) = owner.ok_or(ErrorCode::NOT_COORDINATOR)?;
        self.conn.traffic.note(core, 0);
        Ok((partition, core))
    }

    /// A copy of this context, for work that continues after the request was served.
    pub fn duplicate(&self) -> Self {
        Self {
            core: Rc::clone(&self.core),
            conn: Rc::clone(&self.conn),
            client_id: Rc::clone(&self.client_id),
            claimed: Claim::default(),
            ..*self
        }
    }

    /// The listener that the client connected to.
    pub fn listener(&self) -> &BoundListener {
        self.core.node.listening(self.conn.identity.borrow().listener)
    }

    /// Whether this is a raw SASL message, without a request header.
    pub fn is_bare(&self) -> bool {
        self.version == BARE
    }

    /// Checks that the client has authenticated if the listener requires it, or that this API is
    /// allowed before authentication.
    pub(crate) fn admitted(&self) -> Result<(), RequestError> {
        let identity = self.conn.identity.borrow();
        let Some(login) = &identity.login else { return Ok(()) };
        let admitted = login.admits(self.row.key, self.started);
        drop(identity);
        admitted.map_err(|barred| match barred {
            BarReason::Unauthenticated => self.unauthenticated(),
            BarReason::Expired => RequestError::Expired,
            BarReason::Withdrawn(why) => {
                let user = self.conn.identity.borrow().principal.name.clone();
                RequestError::Withdrawn { user, why }
            }
        })
    }

    /// The reason for closing the connection of a client that has not authenticated.
    pub fn unauthenticated(&self) -> RequestError {
        let listener = self.listener();
        let mechanisms = listener.logins.iter().flat_map(|logins| &logins.mechanisms);
        let offered: Vec<&str> = mechanisms.map(|mechanism| mechanism.kind.name()).collect();
        RequestError::Unauthenticated {
            api: self.row.key.name(),
            protocol: listener.security.name(),
            offered: offered.join(", "),
        }
    }

    /// Sends `call` to core `to` and returns its response; see [`Layer::call`](net_core::core::Layer::call).
    pub fn call<C: Serve<L, By>, L: ServingLayer, By>(
        &self,
        to: CoreId,
        call: C,
    ) -> impl Future<Output = Result<C::Response, CallError>> + use<C, L, By> {
        L::of(&self.core).call(to, call)
    }

    /// Submits a change to the controller. Returns when it is committed and every core has applied
    /// it. A request on a controller listener only goes to this node's controller: its sender must
    /// find the active controller itself.
    pub async fn change<C, T>(&self, request: C) -> Result<T, Failure>
    where
        C: Serve<ControllerCore, Response = ControllerResult<T>>,
    {
        match self.conn.for_controllers {
            true if self.leads().await => {
                link::decide_locally(&self.core.controller, request).await
            }
            true => Err(Failure::bare(ErrorCode::NOT_CONTROLLER)),
            false => ControllerLink::of(&self.core.controller).forward(request).await,
        }
    }

    /// Whether this node leads the metadata quorum.
    pub async fn leads(&self) -> bool {
        self.call(link::CONTROLLER, GetQuorumLeader).await == Ok(Some(self.core.node.id))
    }

    /// Like `change`, for a request that the controller may reject as a whole.
    pub async fn decide<C, T>(&self, request: C) -> Result<T, Failure>
    where
        C: Serve<
                ControllerCore,
                Response = ControllerResult<Result<T, replication::controller::Rejection>>,
            >,
    {
        self.change(request).await?.map_err(Failure::from)
    }

    /// Forwards the client's request to the controller on another node, and returns the response.
    pub async fn forward(&self, request: ForwardRequest) -> Result<Vec<u8>, Failure> {
        ControllerLink::of(&self.core.controller).forward(request).await
    }

    /// Relays another node's complete response, header included.
    pub fn pass_on(&self, received: &[u8]) -> Reply {
        match self.reply_bare(received) {
            Reply::Send(response) => Reply::Send(response.charged(self.claimed.take())),
            other => other,
        }
    }

    /// Whether waiting for this request is pointless: the client has disconnected, or the node is
    /// shutting down and must respond now.
    pub(crate) fn is_lost(&self) -> bool {
        self.conn.watch.is_gone() || self.core.is_draining()
    }

    /// Whether a long poll should return now with what it has, because [`Cx::is_lost`] is true or
    /// other requests are waiting for it to end.
    pub(crate) fn is_hurried(&self) -> bool {
        self.is_lost() || self.conn.watch.is_hurried()
    }

    /// Resolves when the client has disconnected or the node is shutting down ([`Cx::is_lost`]).
    pub async fn lost(&self) {
        self.when(Self::is_lost).await;
    }

    /// Resolves when a long poll should return early ([`Cx::is_hurried`]).
    pub(crate) async fn hurried(&self) {
        self.when(Self::is_hurried).await;
    }

    async fn when(&self, so: impl Fn(&Self) -> bool) {
        // No waker is registered: every event that changes the condition wakes the connection's
        // task, which polls this future. The task may skip a pipelined request, so none may wait here.
        debug_assert_ne!(self.row.order, net_core::conn::Order::Pipelined);
        poll_fn(|_| if so(self) { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    /// Responds with `message`.
    pub fn reply<'m>(&self, message: &impl Message<'m>) -> Reply {
        self.reply_in(self.version, message)
    }

    /// Responds with `message`, inserting the bytes of `records` at its `Records::Spliced` placeholders
    /// without copying them. `pinned` reserves the cache memory that they occupy until the response is sent.
    pub(crate) fn reply_with<'m>(
        &self,
        message: &impl Message<'m>,
        records: Records,
        pinned: Option<Ticket>,
    ) -> Reply {
        let mut reply = self.reply(message);
        if let Reply::Send(response) | Reply::Last(response, _) = &mut reply {
            response.set_records(records, pinned);
        }
        reply
    }

    /// Responds in `version`, which only for ApiVersions differs from the request's.
    pub fn reply_in<'m>(&self, version: i16, message: &impl Message<'m>) -> Reply {
        let mut is_referral = false;
        let encoded = self.core.conns.writers.frame(|writer| {
            let header = ResponseHeader { correlation_id: self.correlation_id };
            header.encode(writer, self.row.key, version);
            schema::encode(message, writer, version)?;
            self.core.requests.failed(super::row_index(self.row), writer.errors());
            is_referral = writer.errors().iter().any(|(code, _)| refers_to_another_broker(*code));
            Ok(())
        });
        let reply = self.send(encoded, version);
        if is_referral { self.close_if_misdirected(reply) } else { reply }
    }

    /// Counts a response that refers the client to another broker, and makes it the last one if the client
    /// [takes this broker for another](net_core::conn::misdirected).
    #[cold]
    fn close_if_misdirected(&self, reply: Reply) -> Reply {
        let referrals = self.conn.watch.referrals.get().and_one_at(self.core.rt.now());
        self.conn.watch.referrals.set(referrals);
        // Followers say whom they expect, and wait for metadata when they get such an error.
        let is_suspect = referrals.are_ignored(self.conn.requests.get())
            && !self.conn.of_replica.get()
            && self.conn.usage().opened <= self.core.conns.started + NAMES_LATE_MAX
            && self.can_be_mistaken();
        if is_suspect { reply.and_close(RequestError::Misdirected) } else { reply }
    }

    /// Whether another broker advertises a host name with the port of this listener.
    fn can_be_mistaken(&self) -> bool {
        let (image, own) = (self.image(), self.listener());
        let others = image.brokers().iter().filter(|it| it.id != self.core.node.id);
        others.flat_map(|it| it.endpoints.iter()).any(|it| {
            *it.name == *own.name
                && it.port == own.advertised_port
                && it.host.parse::<IpAddr>().is_err()
        })
    }

    /// Responds in a flexible version with the body that `write` encodes, which must have no error codes.
    #[inline]
    pub(super) fn reply_flexible(
        &self,
        write: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) -> Reply {
        let encoded = self.core.conns.writers.frame(|writer| {
            writer.i32(self.correlation_id);
            super::flexible::write_end(writer);
            write(writer)
        });
        self.send(encoded, self.version)
    }

    /// Panics unless a response of [`Cx::reply_flexible`] equals the schema's. That must be made second, because
    /// the first response takes the request's memory and is charged to its quota.
    #[cold]
    pub(super) fn check_reply(&self, reply: &Reply, by_schema: Reply) {
        assert_eq!(
            reply.fields(),
            by_schema.fields(),
            "the schema writes other bytes for {self:?}"
        );
        if let Reply::Send(spent) = by_schema {
            self.core.conns.writers.give_back(spent);
        }
    }

    /// Responds with a raw SASL message, without a response header.
    pub fn reply_bare(&self, bytes: &[u8]) -> Reply {
        let encoded = self.core.conns.writers.frame(|writer| {
            writer.bytes(bytes);
            Ok(())
        });
        encoded.map_or_else(|error| Reply::Close(error.into()), Reply::Send)
    }

    pub(super) fn send(&self, encoded: Result<Response, EncodeError>, version: i16) -> Reply {
        match encoded {
            Ok(response) => Reply::Send(response.charged(self.claimed.take())),
            Err(error) => {
                if let Some(suppressed) = self.core.log_limits.responses.pass(self.core.rt.now()) {
                    let api = self.row.key.name();
                    logging::error!(
                        api,
                        version,
                        suppressed,
                        "failed to encode the response, closing the connection: {error}"
                    );
                }
                Reply::Close(RequestError::Unencodable(error))
            }
        }
    }
}

/// Whether this error code sends a client to another broker.
fn refers_to_another_broker(code: i16) -> bool {
    matches!(ErrorCode(code), ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::NOT_COORDINATOR)
}

impl std::fmt::Debug for Cx {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (api, client) = (self.row.key.name(), &self.client_id);
        write!(f, "{api} v{} #{} of {client:?}", self.version, self.correlation_id)
    }
}
