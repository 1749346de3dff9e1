//! One connection: its handshake, its requests and its timeouts.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::Error;

use crate::service::{Limits, Peer, Request, Service};

pub(crate) struct Connection {
    pub(crate) ip: IpAddr,
    limits: Limits,
    service: Arc<dyn Service>,
    opened: Instant,
    /// Only of a connection that is kept alive.
    last_request: Mutex<Option<Instant>>,
}

/// A stream with or without TLS.
trait Io: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Io for T {}

impl Connection {
    pub(crate) fn new(ip: IpAddr, limits: Limits, service: Arc<dyn Service>) -> Self {
        Self { ip, limits, service, opened: Instant::now(), last_request: Mutex::new(None) }
    }

    pub(crate) async fn run(self: Arc<Self>, stream: TcpStream) {
        tokio::select! {
            biased;
            () = self.expire() => {}
            served = Arc::clone(&self).serve(stream) => {
                if let Err(why) = served {
                    self.service.log_failure(self.ip, &why);
                }
            }
        }
    }

    /// The time from which its life counts.
    pub(crate) fn renewed(&self) -> Instant {
        self.last_request().unwrap_or(self.opened)
    }

    fn last_request(&self) -> MutexGuard<'_, Option<Instant>> {
        self.last_request.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn deadline(&self) -> Instant {
        let (last, life) = (*self.last_request(), self.limits.life);
        match last {
            Some(at) => at + life,
            // For the handshake and the first head.
            None if self.limits.keeps_alive => self.opened + life.min(HEAD_TIMEOUT * 2),
            None => self.opened + life,
        }
    }

    /// A request only moves the deadline, and sets no timer.
    async fn expire(&self) {
        while Instant::now() < self.deadline() {
            sleep_until(self.deadline()).await;
        }
    }

    async fn serve(self: Arc<Self>, stream: TcpStream) -> Result<(), String> {
        let limits = self.limits;
        if limits.keeps_alive {
            // No close sends the end of a response on its way.
            drop(stream.set_nodelay(true));
        }
        let (stream, user) = self.secure(stream).await?;
        let peer = Peer { ip: self.ip, user };
        let service = service_fn(move |request: Request| {
            if limits.keeps_alive {
                *self.last_request() = Some(Instant::now());
            }
            let response = Arc::clone(&self.service).respond(request, peer.clone());
            async move { Ok::<_, !>(response.await.map(Full::new)) }
        });
        let served = http1::Builder::new()
            .timer(TokioTimer::new())
            // hyper would count the time between two requests too.
            .header_read_timeout((!limits.keeps_alive).then_some(HEAD_TIMEOUT))
            .max_buf_size(limits.head_bytes_max)
            .keep_alive(limits.keeps_alive)
            .serve_connection(TokioIo::new(stream), service);
        served.await.map_err(|error| error.to_string())
    }

    /// Also returns the user of the client's certificate.
    async fn secure(&self, stream: TcpStream) -> Result<(Box<dyn Io>, Option<String>), String> {
        let Some(config) = self.service.tls() else {
            return Ok((Box::new(stream) as Box<dyn Io>, None));
        };
        let stream = timeout(HEAD_TIMEOUT, TlsAcceptor::from(config).accept(stream))
            .await
            .map_err(|_| format!("the TLS handshake took over {HEAD_TIMEOUT:?}"))?
            .inspect_err(|error| {
                let cause = error.get_ref().and_then(|it| it.downcast_ref());
                if let Some(Error::InvalidCertificate(_) | Error::NoCertificatesPresented) = cause {
                    self.service.note_certificate(self.ip, Err(&error.to_string()));
                }
            })
            .map_err(|error| format!("the TLS handshake failed: {error}"))?;
        let user = match stream.get_ref().1.peer_certificates() {
            Some([certificate, ..]) => self.service.user_of(certificate),
            _ => Ok(None),
        };
        match &user {
            Ok(Some(user)) => self.service.note_certificate(self.ip, Ok(user)),
            Ok(None) => {}
            Err(why) => self.service.note_certificate(self.ip, Err(why)),
        }
        Ok((Box::new(stream) as Box<dyn Io>, user?))
    }
}

/// For the TLS handshake, and then again for the request's headers.
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);
