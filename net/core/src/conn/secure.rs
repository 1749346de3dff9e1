//! The start of a connection: the TLS handshake, and the deadline for SASL authentication.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use config::listener::ListenerSecurity;
use engine::rt::Stream;
use futures_util::future::{Either, LocalBoxFuture, select};
use security::tls::describe;
use security::tls::rustls::Error;

use super::close::CloseReason;
use super::listen::is_exempt;
use super::socket::{Socket, TlsHandshakeError, TlsSocket};
use super::{Conn, ConnCore, node_logins};
use crate::calls::connections::Principal;
use crate::core::Core;
use crate::core::audit::{Actor, Line, Resource};
use crate::core::certificates::Certificates;

/// Performs the TLS handshake if the listener has TLS, and takes the principal from a client
/// certificate.
pub(super) async fn secure(
    core: &ConnCore,
    conn: &Rc<Conn>,
    socket: Socket,
) -> Result<Socket, CloseReason> {
    // A connection that comes from another core has its keys already.
    let Socket::Plain(stream) = socket else { return Ok(socket) };
    let listener = core.node.listening(conn.identity.borrow().listener);
    let Some(certificates) = &listener.tls else { return Ok(Socket::Plain(stream)) };
    let protocol = listener.security.name();
    let secured = Box::pin(shake_hands(core, conn, stream, certificates, protocol)).await;
    let secured = secured.inspect_err(|why| audit(core, conn, Some(why)))?;
    if certificates.admits_nodes {
        conn.identity.borrow_mut().chain = node_logins::kept(secured.certificates());
    }
    // With SASL, the principal comes from the SASL exchange instead.
    if listener.security == ListenerSecurity::Ssl
        && let Some(certificate) = secured.certificates().first()
    {
        let subject = describe(certificate).map_or_else(String::new, |it| it.subject);
        let name = certificates.rules.apply(&subject).ok_or(CloseReason::Nobody(subject));
        let name = name.inspect_err(|why| audit(core, conn, Some(why)))?;
        conn.identity.borrow_mut().principal = Principal::user(&name);
        audit(core, conn, None);
    }
    Ok(Socket::Tls(Rc::new(secured)))
}

/// Writes a login by a certificate to the audit log. Most failed handshakes are no attempt to log in.
#[cold]
fn audit(core: &Core, conn: &Conn, failure: Option<&CloseReason>) {
    let (log, identity) = (&core.node.diagnostics.audit, conn.identity.borrow());
    let actor = match failure {
        _ if !log.is_on() => return,
        None => Actor::of(&identity, ""),
        Some(CloseReason::NoTls(TlsHandshakeError::Rejected(
            Error::InvalidCertificate(_) | Error::NoCertificatesPresented,
        )))
        | Some(CloseReason::Nobody(_)) => Actor::stranger("", identity.peer.ip(), ""),
        Some(_) => return,
    };
    let listener = Resource::new("listener", &core.node.listening(identity.listener).name);
    let reason = failure.map(ToString::to_string);
    log.login(&Line::login(actor, listener.text("mechanism", "certificate"), reason.as_deref()));
}

async fn shake_hands(
    core: &ConnCore,
    conn: &Rc<Conn>,
    stream: Stream,
    certificates: &Certificates,
    protocol: &'static str,
) -> Result<TlsSocket, CloseReason> {
    let buffer = core.tls_buffer.clone();
    let turns = &core.handshakes[usize::from(is_exempt(core, conn.identity.borrow().listener))];
    // `None` while the handshake waits for its turn, because that time is not the client's.
    let deadline = Cell::new(Some(core.rt.now() + HANDSHAKE_LIMIT));
    let turn = || -> LocalBoxFuture<'_, ()> {
        Box::pin(async {
            let (until, since) = (deadline.take(), core.rt.now());
            turns.wait(&core.rt).await;
            deadline.set(until.map(|until| until + core.rt.now().since(since)));
        })
    };
    let config = certificates.current();
    let handshake = pin!(TlsSocket::accept_in_turn(stream, config, protocol, buffer, &turn));
    let mut limit = pin!(async {
        while deadline.get().is_none_or(|until| core.rt.now() < until) {
            core.rt.sleep_until(deadline.get().unwrap_or(core.rt.now() + HANDSHAKE_LIMIT)).await;
        }
    });
    // Shutdown wakes every connection, so register the waker.
    let ended = pin!(poll_fn(|cx| {
        conn.watch.attend(cx.waker());
        match limit.as_mut().poll(cx) {
            _ if core.is_draining() => Poll::Ready(CloseReason::Stopping),
            Poll::Ready(()) => Poll::Ready(CloseReason::SlowHandshake),
            Poll::Pending => Poll::Pending,
        }
    }));
    match select(handshake, ended).await {
        Either::Left((outcome, _)) => outcome.map_err(CloseReason::NoTls),
        Either::Right((reason, _)) => Err(reason),
    }
}

/// Closes the connection unless its client logs in soon. The timer ends when the result is dropped.
pub(super) fn limit_login(core: &Core, conn: &Rc<Conn>) -> Option<flume::Sender<()>> {
    let is_unauthenticated = |conn: &Conn| {
        conn.identity.borrow().login.as_ref().is_some_and(|login| login.session.is_none())
    };
    if !is_unauthenticated(conn) {
        return None;
    }
    let (guard, dropped) = flume::bounded(1);
    let (rt, conn) = (core.rt.clone(), Rc::clone(conn));
    let timer = async move {
        let is_late =
            matches!(select(rt.sleep(LOGIN_LIMIT), dropped.recv_async()).await, Either::Left(_));
        if is_late && is_unauthenticated(&conn) {
            conn.watch.kill(CloseReason::SlowLogin(LOGIN_LIMIT.as_secs()));
        }
    };
    core.rt.spawn("login deadline", timer).detach();
    Some(guard)
}

/// Time allowed for authentication. Kafka's clients give up by then
/// (`socket.connection.setup.timeout.max.ms`).
const LOGIN_LIMIT: Duration = Duration::from_secs(30);
/// Time allowed for the TLS handshake, which takes two round trips.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);
