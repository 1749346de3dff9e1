//! HTTP/1.1 with optional TLS, one request per connection. Connections, threads and the bytes of
//! bodies all have limits.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use bytes::Bytes;
use config::listener::parse_host_port;
use http_body_util::{BodyExt, Full, Limited};
use hyper::StatusCode;
use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use crate::dispatch::Limits;
use crate::failure::Failure;
use crate::http::{HttpResponse, http_response, wants_json};
use crate::route::SMALL_BODY_BYTES;
use crate::settings::Settings;
use crate::state::Console;
use crate::{assets, claim, dispatch, guard};

/// The console's port. Connections wait until it is served.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    pub address: SocketAddr,
    yields: bool,
}

struct Server {
    console: Console,
    workers: Arc<Semaphore>,
    /// In bytes, of requests and of responses.
    bodies: Arc<Semaphore>,
}

impl Listener {
    pub fn bind(address: &str) -> io::Result<Self> {
        let (host, port) = parse_host_port(address).map_err(io::Error::other)?;
        let socket = TcpListener::bind((if host.is_empty() { "0.0.0.0" } else { &host }, port))?;
        socket.set_nonblocking(true)?;
        Ok(Self { address: socket.local_addr()?, socket, yields: false })
    }

    /// Makes the console stop when a node [claims](claim()) its port.
    pub fn unless_claimed(self) -> Self {
        Self { yields: true, ..self }
    }

    /// Starts the console's thread, and returns the URL for a browser on this machine.
    pub fn serve(self, settings: Settings) -> io::Result<String> {
        let (url, port, yields) = (settings.url(self.address), self.address.port(), self.yields);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(WORKERS + 1)
            .thread_name("console")
            .build()?;
        let socket = {
            let _inside = runtime.enter();
            tokio::net::TcpListener::from_std(self.socket)?
        };
        let server = Arc::new(Server {
            console: Console::new(settings, port),
            workers: Arc::new(Semaphore::new(WORKERS)),
            bodies: Arc::new(Semaphore::new(BODIES_BYTES_MAX)),
        });
        thread::Builder::new().name("console".to_owned()).spawn(move || {
            // SAFETY: plain numbers. On Linux this sets the priority of the calling thread, which the
            // threads that it starts inherit. So they give way to a core on the same CPU.
            unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, NICENESS) };
            runtime.spawn(maintain(Arc::clone(&server)));
            if !yields {
                return runtime.block_on(accept(socket, server));
            }
            runtime.spawn(accept(socket, server));
            runtime.block_on(claim::wait_for(port));
            tracing::info!(
                target: "console",
                "the console stops, because another node is configured to use port {port}; give the \
                 console another address"
            );
        })?;
        Ok(url)
    }
}

async fn maintain(server: Arc<Server>) {
    loop {
        sleep(MAINTENANCE).await;
        server.console.expire();
        if let Some(https) = &server.console.settings.https {
            https.reload();
        }
    }
}

async fn accept(socket: tokio::net::TcpListener, server: Arc<Server>) {
    let mut connections: Vec<(IpAddr, JoinHandle<_>)> = Vec::new();
    loop {
        // Accept fails when file descriptors run out; closing connections frees them.
        let Ok((stream, peer)) = socket.accept().await else {
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        connections.retain(|(_, task)| !task.is_finished());
        if connections.len() >= CONNECTIONS_MAX {
            // The oldest connection of the address that has the most makes room.
            let of = |ip| connections.iter().filter(|it| it.0 == ip).count();
            let busiest = (0..connections.len()).rev().max_by_key(|at| of(connections[*at].0));
            let (_, oldest) = connections.remove(busiest.unwrap_or_default());
            oldest.abort();
            // Its descriptor must be free before the next accept.
            drop(oldest.await);
        }
        let server = Arc::clone(&server);
        let connection = async move {
            let Some(https) = &server.console.settings.https else {
                return serve(Box::new(stream), peer.ip(), server).await;
            };
            let handshake = TlsAcceptor::from(https.current()).accept(stream);
            if let Ok(Ok(stream)) = timeout(HEAD_LIMIT, handshake).await {
                serve(Box::new(stream), peer.ip(), server).await;
            }
        };
        connections.push((peer.ip(), tokio::spawn(timeout(LIFE_LIMIT, connection))));
    }
}

/// A connection with or without TLS, as a trait object, so that the server is compiled once.
trait Io: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Io for T {}

async fn serve(stream: Box<dyn Io>, peer: IpAddr, server: Arc<Server>) {
    let service = service_fn(move |request: hyper::Request<Incoming>| {
        let server = Arc::clone(&server);
        async move {
            let is_json = wants_json(request.headers());
            let limits = Limits::of(server.console.settings.proxy.local_path(request.uri().path()));
            let outcome = respond(&server, request, peer, limits.body_bytes_max).await;
            let outcome = outcome.and_then(|it| hold(&server, it));
            let mut response = outcome.unwrap_or_else(|it| rejection(&it, is_json).map(Full::from));
            guard::add_headers(response.headers_mut());
            let advice = guard::advice(response.status(), limits.takes_post);
            response.headers_mut().extend(advice);
            Ok::<_, Infallible>(response)
        }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_LIMIT)
        .max_buf_size(HEAD_BYTES_MAX)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    if let Err(error) = connection.await {
        tracing::debug!(target: "console", %peer, "a connection to the console failed: {error}");
    }
}

async fn respond(
    server: &Arc<Server>,
    request: hyper::Request<Incoming>,
    peer: IpAddr,
    body_bytes_max: usize,
) -> Result<HttpResponse, Failure> {
    guard::check(request.method(), request.headers(), &server.console.settings.hosts)?;
    if let Some(asset) =
        assets::respond(server.console.settings.proxy.local_path(request.uri().path()))
    {
        return Ok(asset);
    }
    let (head, body) = request.into_parts();
    let head = hyper::Request::from_parts(head, Vec::<u8>::new());
    let too_large = || {
        let text = format!(
            "A request's body may have {body_bytes_max} bytes here, and must arrive at once"
        );
        Failure(StatusCode::PAYLOAD_TOO_LARGE, text)
    };
    let length = body.size_hint().exact().map_or(body_bytes_max, |it| it as usize);
    if length > body_bytes_max {
        return Err(too_large());
    }
    // Only a user who has logged in gets memory for more than a small form.
    if length > SMALL_BODY_BYTES && !server.console.settings.mechanisms.is_empty() {
        let head = head.clone();
        let check = move |console: &Console| dispatch::check_login(console, &head, peer);
        if let Some(rejection) = on_worker(server, check).await? {
            return Ok(rejection);
        }
    }
    let memory = claim(server, length)?;
    let body = timeout(BODY_LIMIT, Limited::new(body, length).collect()).await;
    let body = body.ok().and_then(Result::ok).ok_or_else(too_large)?.to_bytes();
    let work = move |console: &Console| {
        let _held = memory;
        dispatch::respond(console, &head.map(|_| Vec::from(body)), peer)
    };
    on_worker(server, work).await
}

async fn on_worker<T: Send + 'static>(
    server: &Arc<Server>,
    work: impl FnOnce(&Console) -> T + Send + 'static,
) -> Result<T, Failure> {
    let worker = timeout(QUEUE_LIMIT, Arc::clone(&server.workers).acquire_owned()).await;
    let worker = worker.ok().and_then(Result::ok).ok_or_else(busy)?;
    let server = Arc::clone(server);
    let work = move || {
        // The thread keeps it, also if the connection is closed meanwhile.
        let _held = worker;
        work(&server.console)
    };
    let bug = "The console has a bug; see its log".to_owned();
    spawn_blocking(work).await.map_err(|_| Failure(StatusCode::INTERNAL_SERVER_ERROR, bug))
}

/// A response's bytes, which count against the limit until they are sent.
struct Held {
    bytes: Vec<u8>,
    _memory: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn hold(server: &Server, response: HttpResponse) -> Result<hyper::Response<Full<Bytes>>, Failure> {
    let memory = claim(server, response.body().len())?;
    Ok(response.map(|bytes| Full::new(Bytes::from_owner(Held { bytes, _memory: memory }))))
}

/// Small bodies are free, so that large ones cannot keep anybody from a page, or hide that a change
/// was made.
fn claim(server: &Server, bytes: usize) -> Result<OwnedSemaphorePermit, Failure> {
    let bytes = u32::try_from(bytes.saturating_sub(FREE_BYTES)).map_err(|_| busy())?;
    Arc::clone(&server.bodies).try_acquire_many_owned(bytes).map_err(|_| busy())
}

fn busy() -> Failure {
    let text = "The console is busy with other requests; try again in a moment".to_owned();
    Failure(StatusCode::SERVICE_UNAVAILABLE, text)
}

fn rejection(Failure(status, text): &Failure, is_json: bool) -> HttpResponse {
    let (content_type, text) = match is_json {
        true => ("application/json", serde_json::json!({"error": text}).to_string()),
        false => ("text/plain; charset=utf-8", text.clone()),
    };
    http_response(*status, content_type, (text + "\n").into())
}

const CONNECTIONS_MAX: usize = 64;
const WORKERS: usize = 8;
/// Browsers send the cookies of every other program on the same host.
const HEAD_BYTES_MAX: usize = 32 << 10;
const BODIES_BYTES_MAX: usize = 64 << 20;
const FREE_BYTES: usize = 256 << 10;
const HEAD_LIMIT: Duration = Duration::from_secs(5);
const BODY_LIMIT: Duration = Duration::from_secs(15);
const QUEUE_LIMIT: Duration = Duration::from_secs(10);
const LIFE_LIMIT: Duration = Duration::from_secs(120);
const MAINTENANCE: Duration = Duration::from_secs(30);
const NICENESS: i32 = 10;

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpStream;
    use std::time::Instant;

    use config::logins::MechanismKind;

    use super::*;
    use crate::claim::Claim;

    #[test]
    fn only_a_console_at_a_default_address_gives_up_a_claimed_port() {
        let serve = |listener: Listener| {
            let (address, claim) = (listener.address, Claim::to(listener.address.port()));
            listener.serve(Settings::for_dev(String::new())).expect("it serves");
            (address, claim.expect("the only claim"))
        };
        let bind = || Listener::bind("127.0.0.1:0").expect("a free port");
        let (configured, default) = (serve(bind()), serve(bind().unless_claimed()));
        let deadline = Instant::now() + Duration::from_secs(60);
        while TcpListener::bind(default.0).is_err() {
            assert!(Instant::now() < deadline, "the console keeps its port");
            std::thread::sleep(Duration::from_millis(10));
        }
        assert!(TcpListener::bind(configured.0).is_err());
    }

    /// The response of a console with logins to a request whose body is never sent.
    fn response_to(line: &str, headers: &str) -> String {
        let listener = Listener::bind("127.0.0.1:0").expect("a free port");
        let mut stream = TcpStream::connect(listener.address).expect("it listens");
        let mut settings = Settings::for_dev(String::new());
        settings.mechanisms.push(MechanismKind::Plain);
        listener.serve(settings).expect("it serves");
        let head = format!("{line} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n");
        stream.write_all(head.as_bytes()).expect("it reads");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("it responds");
        response
    }

    #[test]
    fn a_request_without_a_login_costs_a_few_kib() {
        let (long, large) = ("%22".repeat(4_000), "Content-Length: 9000\r\n");
        for (line, headers, status) in [
            ("POST /login", large, 413),
            ("POST /topics/t/send", large, 303),
            ("POST /topics/t/send", "Transfer-Encoding: chunked\r\n", 303),
            ("POST /topics/t/delete", "Content-Length: 1000000\r\n", 413),
            (format!("GET /login?user={long}&next=/{long}").as_str(), "", 200),
            (format!("GET /topics/{long}?a={long}").as_str(), "", 303),
        ] {
            let response = response_to(line, headers);
            assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{line:.40}: {response}");
            assert!(response.len() < 4_096, "{line:.40}: {} bytes", response.len());
        }
    }

    #[test]
    fn a_wrong_method_gets_the_methods_of_its_route() {
        assert!(response_to("PUT /topics", "").contains("allow: GET, HEAD\r\n"));
        assert!(response_to("PUT /create-topic", "").contains("allow: GET, HEAD, POST\r\n"));
    }
}
