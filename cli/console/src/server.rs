//! HTTP/1.1 with optional TLS, one request per connection. Connections, threads and the bytes of
//! bodies all have limits.

use std::net::{IpAddr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io, thread};

use http_server::{Bodies, BoxFuture, Eviction, Peer, Request, Response, Service};
use hyper::StatusCode;
use hyper::body::Bytes;
use security::tls::rustls::ServerConfig;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::dispatch::Limits;
use crate::failure::Failure;
use crate::http::{HttpResponse, QUEUE_LIMIT, http_response, wants_json};
use crate::oidc::TOKEN_BYTES_MAX;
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
    /// For requests that wait for the identity provider, so that one which hangs delays no others.
    provider_workers: Arc<Semaphore>,
    bodies: Bodies,
}

impl Listener {
    pub fn bind(address: &str) -> io::Result<Self> {
        Self::new(http_server::listen(address)?)
    }

    pub(crate) fn new(socket: TcpListener) -> io::Result<Self> {
        Ok(Self { address: socket.local_addr()?, socket, yields: false })
    }

    /// Makes the console stop when a node claims its port.
    pub fn unless_claimed(self) -> Self {
        Self { yields: true, ..self }
    }

    /// Starts the console's thread, and returns the URL for a browser on this machine.
    pub fn serve(self, settings: Settings) -> io::Result<String> {
        let (url, port, yields) = (settings.url(self.address), self.address.port(), self.yields);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(WORKERS + PROVIDER_WORKERS + 1)
            .thread_name("console")
            .build()?;
        let socket = {
            let _inside = runtime.enter();
            tokio::net::TcpListener::from_std(self.socket)?
        };
        let server = Arc::new(Server {
            console: Console::new(settings, port),
            workers: Arc::new(Semaphore::new(WORKERS)),
            provider_workers: Arc::new(Semaphore::new(PROVIDER_WORKERS)),
            bodies: Bodies::new(FREE_BYTES),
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
    let token_bytes = server.console.settings.tokens.as_ref().map_or(0, |_| TOKEN_BYTES_MAX);
    let head_bytes_max = LIMITS.head_bytes_max + token_bytes;
    http_server::serve(&socket, http_server::Limits { head_bytes_max, ..LIMITS }, server).await;
}

impl Service for Server {
    fn respond(self: Arc<Self>, request: Request, peer: Peer) -> BoxFuture<'static, Response> {
        Box::pin(async move {
            let is_json = wants_json(request.headers());
            let limits = Limits::of(self.console.settings.proxy.local_path(request.uri().path()));
            let outcome = respond(&self, request, peer.ip, &limits).await;
            let outcome = outcome.and_then(|it| hold(&self, it));
            let mut response =
                outcome.unwrap_or_else(|it| rejection(&it, is_json).map(Bytes::from));
            guard::add_headers(response.headers_mut());
            let advice = guard::advice(response.status(), limits.takes_post);
            response.headers_mut().extend(advice);
            response
        })
    }

    fn tls(&self) -> Option<Arc<ServerConfig>> {
        self.console.settings.https.as_ref().map(|it| it.current())
    }

    fn log_failure(&self, peer: IpAddr, why: &dyn fmt::Display) {
        tracing::debug!(target: "console", %peer, "a connection to the console failed: {why}");
    }
}

async fn respond(
    server: &Arc<Server>,
    request: Request,
    peer: IpAddr,
    limits: &Limits,
) -> Result<HttpResponse, Failure> {
    guard::check(request.method(), request.headers(), &server.console.settings.hosts)?;
    if let Some(asset) =
        assets::respond(server.console.settings.proxy.local_path(request.uri().path()))
    {
        return Ok(asset);
    }
    let (head, mut body) = request.into_parts();
    let head = hyper::Request::from_parts(head, Vec::<u8>::new());
    let body_bytes_max = limits.body_bytes_max;
    let too_large = || {
        let text = format!(
            "A request's body may have {body_bytes_max} bytes here, and must arrive at once"
        );
        Failure(StatusCode::PAYLOAD_TOO_LARGE, text)
    };
    let length = http_server::announced_length(&body).unwrap_or(body_bytes_max);
    if length > body_bytes_max {
        return Err(too_large());
    }
    let sessions = &server.console.sessions;
    let grant = sessions.token(head.headers()).and_then(|token| sessions.grant(token));
    if let Some(grant) = grant.filter(|it| !limits.is_login && it.needs_waiting()) {
        on_worker(server, &server.provider_workers, move |_| grant.wait()).await?;
    }
    // Only a user who has logged in gets memory for more than a small form.
    if length > SMALL_BODY_BYTES && server.console.settings.has_logins() {
        let head = head.clone();
        let check = move |console: &Console| dispatch::check_login(console, &head, peer);
        if let Some(rejection) = on_worker(server, &server.workers, check).await? {
            return Ok(rejection);
        }
    }
    let memory = server.bodies.claim(length).ok_or_else(busy)?;
    let body = http_server::read_body(&mut body, length).await.ok_or_else(too_large)?;
    let work = move |console: &Console| {
        let _held = memory;
        dispatch::respond(console, &head.map(|_| body), peer)
    };
    let workers = if limits.calls_provider { &server.provider_workers } else { &server.workers };
    on_worker(server, workers, work).await
}

async fn on_worker<T: Send + 'static>(
    server: &Arc<Server>,
    workers: &Arc<Semaphore>,
    work: impl FnOnce(&Console) -> T + Send + 'static,
) -> Result<T, Failure> {
    let worker = timeout(QUEUE_LIMIT, Arc::clone(workers).acquire_owned()).await;
    let worker = worker.ok().and_then(Result::ok).ok_or_else(busy)?;
    let server = Arc::clone(server);
    let work = move || {
        // The thread keeps the worker's permit, also if the connection is closed meanwhile.
        let _held = worker;
        work(&server.console)
    };
    let bug = "The console has a bug; see its log".to_owned();
    spawn_blocking(work).await.map_err(|_| Failure(StatusCode::INTERNAL_SERVER_ERROR, bug))
}

fn hold(server: &Server, response: HttpResponse) -> Result<Response, Failure> {
    let (head, body) = response.into_parts();
    Ok(Response::from_parts(head, server.bodies.hold(body).ok_or_else(busy)?))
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

const LIMITS: http_server::Limits = http_server::Limits {
    connections_max: 64,
    eviction: Eviction::OfBusiestAddress,
    // Browsers send the cookies of every other program on the same host.
    head_bytes_max: 32 << 10,
    keeps_alive: false,
    life: Duration::from_secs(120),
};
const WORKERS: usize = 8;
const PROVIDER_WORKERS: usize = 16;
const FREE_BYTES: usize = 256 << 10;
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
