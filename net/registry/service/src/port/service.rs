//! The way of an HTTP request to the registry, and of its response back.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use http_server::{BODY_TIMEOUT, Bodies, BoxFuture, Peer, Service};
use hyper::StatusCode;
use hyper::body::{Bytes, Incoming};
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use net_core::calls::connections::Principal;
use net_core::core::audit::{Actor, Line};
use net_core::core::certificates::Certificates;
use net_core::core::node::Node;
use security::tls::describe;
use security::tls::rustls::ServerConfig;
use security::tls::rustls::pki_types::CertificateDer;

use super::logins::{Authenticator, Tokens, audited_port};
use super::{browsers, guards};
use crate::{Caller, MAX_BODY_BYTES, Registry, Request, Response};

/// The port until the node is ready.
pub(super) struct Starting(pub(super) Option<Arc<Certificates>>);

/// The port of a node that is ready.
pub(super) struct Serving {
    node: Arc<Node>,
    listener: String,
    certificates: Option<Arc<Certificates>>,
    /// `None` if the listener has no SASL. Credentials are then ignored.
    logins: Option<Arc<Authenticator>>,
    /// See [`browsers::check`].
    hosts: Option<Vec<String>>,
    bodies: Bodies,
    registry: Registry,
}

impl Serving {
    pub(super) fn new(
        node: Arc<Node>,
        listener: &str,
        certificates: Option<Arc<Certificates>>,
        registry: Registry,
    ) -> Self {
        let listening = node.listeners.iter().find(|it| it.name == listener);
        let listening = listening.expect("a broker serves every listener of its configuration");
        let logins = listening.logins.clone();
        let logins = logins.map(|it| {
            Arc::new(Authenticator::new(
                it,
                listening.token_keys.clone().map(|keys| Tokens { keys, node: Arc::clone(&node) }),
                node.diagnostics.audit.clone(),
            ))
        });
        let is_open = logins.is_none() && certificates.is_none();
        let hosts = is_open.then(|| browsers::own_hosts(&node.config));
        let (listener, bodies) = (listener.to_owned(), Bodies::new(FREE_BYTES));
        Self { node, listener, certificates, logins, hosts, bodies, registry }
    }

    /// Follows the stores' files, and their dynamic configs. Blocks.
    pub(super) fn renew_certificates(&self) {
        let settings = guards::tls(&self.node.for_registry().config, &self.listener);
        if let (Some(certificates), Some(settings)) = (&self.certificates, settings) {
            certificates.refresh(&settings);
        }
    }

    pub(super) fn expire_logins(&self) {
        if let Some(logins) = &self.logins {
            logins.expire(std::time::Instant::now());
        }
    }

    /// An error is the port's own rejection. No body takes memory before its sender has logged in.
    async fn call(
        &self,
        head: &Parts,
        body: &mut Incoming,
        peer: Peer,
    ) -> Result<http_server::Response, Response> {
        browsers::check(&head.headers, self.hosts.as_deref())?;
        let host = peer.ip.to_canonical();
        let (user, groups) = match &self.logins {
            Some(logins) => {
                let (user, groups) =
                    logins.user(&head.headers, host, self.node.for_registry()).await?;
                (Some(user), groups)
            }
            None => (peer.user, Default::default()),
        };
        let principal = user.as_deref().map_or_else(Principal::anonymous, Principal::user);
        let length = http_server::announced_length(body).unwrap_or(MAX_BODY_BYTES);
        if length > MAX_BODY_BYTES {
            return Err(too_large());
        }
        let _memory = self.bodies.claim(length).ok_or_else(busy)?;
        let body = match length {
            0 => Vec::new(),
            _ => http_server::read_body(body, length).await.ok_or_else(too_large)?,
        };
        let calling = self.registry.call(rest_call(head, body), Caller { principal, groups, host });
        let Response { status, content_type, body } = calling.await;
        let body = self.bodies.hold(body.into_bytes()).ok_or_else(busy)?;
        Ok(http_response(status, content_type, body))
    }
}

impl Service for Serving {
    fn respond(
        self: Arc<Self>,
        request: http_server::Request,
        peer: Peer,
    ) -> BoxFuture<'static, http_server::Response> {
        let (head, mut body) = request.into_parts();
        Box::pin(async move {
            let error = match self.call(&head, &mut body, peer).await {
                Ok(response) => return response,
                Err(error) => error,
            };
            let mut response = reject(head, body, error).await;
            if let Some(logins) = &self.logins
                && response.status() == StatusCode::UNAUTHORIZED
            {
                logins.add_challenges(response.headers_mut());
            }
            response
        })
    }

    fn tls(&self) -> Option<Arc<ServerConfig>> {
        self.certificates.as_ref().map(|it| it.current())
    }

    fn log_failure(&self, peer: IpAddr, why: &dyn fmt::Display) {
        log_failure(peer, why);
    }

    /// A certificate names a user only where it would on the listener.
    fn user_of(&self, certificate: &CertificateDer<'_>) -> Result<Option<String>, String> {
        let names_users = self.logins.is_none()
            && guards::client_auth(&self.node.config, &self.listener) != "none";
        let Some(own) = self.certificates.as_ref().filter(|_| names_users) else { return Ok(None) };
        let subject = describe(certificate).map_or_else(String::new, |it| it.subject);
        let user = own.rules.apply(&subject).map(Some);
        user.ok_or_else(|| format!("ssl.principal.mapping.rules has no rule for {subject:?}"))
    }

    fn note_certificate(&self, peer: IpAddr, user: Result<&str, &str>) {
        let log = &self.node.diagnostics.audit;
        if log.is_on() {
            let actor = Actor::stranger(user.unwrap_or_default(), peer, "");
            log.login(&Line::login(actor, audited_port("certificate"), user.err()));
        }
    }

    fn connections_max_from(&self, peer: IpAddr) -> usize {
        self.node.for_registry().config.max_connections_from(peer) as usize
    }
}

impl Service for Starting {
    fn respond(
        self: Arc<Self>,
        request: http_server::Request,
        _: Peer,
    ) -> BoxFuture<'static, http_server::Response> {
        let (head, body) = request.into_parts();
        Box::pin(reject(head, body, Response::error(503, "The node is starting; try again later")))
    }

    fn tls(&self) -> Option<Arc<ServerConfig>> {
        self.0.as_ref().map(|it| it.current())
    }

    fn log_failure(&self, peer: IpAddr, why: &dyn fmt::Display) {
        log_failure(peer, why);
    }
}

fn log_failure(peer: IpAddr, why: &dyn fmt::Display) {
    logging::debug!(%peer, "a connection to the schema registry failed: {why}");
}

fn rest_call(head: &Parts, body: Vec<u8>) -> Request {
    let text = |name: HeaderName| {
        let lines = head.headers.get_all(name).iter();
        let lines = lines.map(|it| String::from_utf8_lossy(it.as_bytes()).into_owned());
        lines.reduce(|all, line| format!("{all},{line}"))
    };
    let unknown = head.headers.get("confluent-accept-unknown-properties");
    Request {
        method: head.method.as_str().to_owned(),
        target: head.uri.path_and_query().map_or("/", |it| it.as_str()).to_owned(),
        accept: text(header::ACCEPT),
        content_type: text(header::CONTENT_TYPE),
        accepts_unknown: unknown.is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"true")),
        body,
    }
}

/// Also ends the connection, so that only admitted clients keep theirs.
async fn reject(head: Parts, mut body: Incoming, error: Response) -> http_server::Response {
    // With `Expect`, the client sends its body only if it is read.
    if !head.headers.contains_key(header::EXPECT) {
        http_server::discard_body(&mut body).await;
    }
    let mut response = http_response(error.status, error.content_type, error.body.into());
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

fn http_response(status: u16, content_type: &'static str, body: Bytes) -> http_server::Response {
    let mut response = http_server::Response::new(body);
    *response.status_mut() =
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    // A schema's text is a user's, and no browser may run it.
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if matches!(status, 429 | 503) {
        // A failed login counts for a minute.
        let seconds = if status == 429 { "60" } else { "1" };
        headers.insert(header::RETRY_AFTER, HeaderValue::from_static(seconds));
    }
    response
}

fn too_large() -> Response {
    let text = format!(
        "A request's body may have {MAX_BODY_BYTES} bytes, and must arrive within \
         {BODY_TIMEOUT:?}; split a larger schema with references"
    );
    Response::error(42209, &text)
}

fn busy() -> Response {
    Response::error(503, "The schema registry is busy with large requests; try again in a moment")
}

/// Enough for most schemas, and little enough for every connection to use at once.
const FREE_BYTES: usize = 16 << 10;
