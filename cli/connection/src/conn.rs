//! One connection: versions negotiated once, one request in flight.

use std::fmt;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, bail};
use config::client::ClientLogin;
use security::client::{ClientStream, Exchange, Security};
use security::tls::rustls::ClientConfig;
use wire::client::{Client, Versions, response_length};
use wire::error_code::ErrorCode;
use wire::msg::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use wire::msg::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use wire::schema::Message;

/// The servers, client id and security settings for connecting to a cluster.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// One `HOST:PORT`, or several separated by commas.
    pub servers: String,
    pub client_id: String,
    pub security: Security,
    /// The broker in whose process this client runs.
    pub local: Option<Arc<dyn LocalBroker>>,
}

/// What a client inside a broker's process knows better than its settings and the metadata do.
pub trait LocalBroker: fmt::Debug + Send + Sync {
    /// Fails with the reason while the broker is starting. May block for a moment.
    fn check_ready(&self) -> Result<()>;

    /// The broker's `HOST:PORT`, once it is ready.
    fn server(&self) -> Option<&str>;

    /// Where the broker listens, if it advertises this address. The address may exist only outside a container.
    fn bound_address(&self, host: &str, port: u16) -> Option<SocketAddr>;

    /// The TLS settings for the certificates that the broker has now.
    fn tls(&self) -> Option<Arc<ClientConfig>>;
}

impl Access {
    /// The local broker's address, or else [`Self::servers`].
    pub fn bootstrap(&self) -> &str {
        self.local.as_ref().and_then(|it| it.server()).unwrap_or(&self.servers)
    }
}

/// Whom a new connection has reached, and how the client introduces itself.
#[derive(Clone, Copy, Debug)]
pub struct Greeting<'a> {
    /// Names the broker in errors.
    pub host_port: &'a str,
    /// The name that was dialled.
    pub host: &'a str,
    pub client_id: &'a str,
    pub software: &'a str,
    pub login: Option<&'a ClientLogin>,
}

/// A connection to one broker.
#[derive(Debug)]
pub struct Conn {
    stream: ClientStream,
    client: Client,
    /// The bytes of the last response. Decoded responses borrow from them.
    response: Vec<u8>,
    /// When to re-authenticate and with which credentials, if the broker limits session lifetimes
    /// (KIP-368).
    renewal: Option<(Instant, ClientLogin)>,
    /// The name that was dialled, which a Kerberos ticket is for.
    host: String,
    /// Whether the client logs in, or has received a response that shows that it need not.
    is_admitted: bool,
}

impl Conn {
    /// Connects, negotiates API versions, and authenticates if credentials are configured.
    /// No read or write on the connection waits longer than `timeout`.
    pub fn open_within(host_port: &str, access: &Access, timeout: Duration) -> Result<Self> {
        let server = config::listener::parse_server(host_port).map_err(Error::msg)?;
        let bound = access.local.as_ref().and_then(|it| it.bound_address(&server.0, server.1));
        let addrs = match bound {
            Some(bound) => vec![bound].into_iter(),
            None => server
                .to_socket_addrs()
                .with_context(|| format!("the host name {} cannot be resolved here", server.0))?,
        };
        let mut failure = None;
        for addr in addrs {
            match TcpStream::connect_timeout(&addr, CONNECT_TIMEOUT.min(timeout)) {
                Ok(stream) => return Self::over(stream, host_port, &server.0, access, timeout),
                Err(e) => failure = Some(e),
            }
        }
        match failure {
            Some(e) => Err(e).with_context(|| {
                format!("no broker answers at {host_port}; is one running? (odradek serve)")
            }),
            None => bail!("{host_port} does not resolve to any address"),
        }
    }

    fn over(
        stream: TcpStream,
        host_port: &str,
        host: &str,
        access: &Access,
        timeout: Duration,
    ) -> Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        let Security { tls, login } = &access.security;
        let current = access.local.as_ref().and_then(|it| it.tls());
        let stream = ClientStream::open(stream, host, current.as_ref().or(tls.as_ref()))
            .with_context(|| format!("TLS handshake with {host_port} failed"))?;
        let (client_id, login) = (access.client_id.as_str(), login.as_ref());
        Self::greet(stream, Greeting { host_port, host, client_id, software: "odradek-cli", login })
    }

    /// Negotiates API versions and logs in, on a blocking stream whose timeouts the caller has set.
    pub fn greet(stream: ClientStream, greeting: Greeting<'_>) -> Result<Self> {
        let Greeting { host_port, host, client_id, software, login } = greeting;
        let is_tls = matches!(stream, ClientStream::Tls(_));
        let client = Client::new(client_id);
        let is_admitted = login.is_some();
        let mut conn = Self {
            stream,
            client,
            response: Vec::new(),
            renewal: None,
            host: host.to_owned(),
            is_admitted,
        };
        let (frame, sent) = conn.client.greet(software, env!("CARGO_PKG_VERSION"))?;
        let strange = || match is_tls {
            true => format!("{host_port} does not answer as a Kafka broker does"),
            false => format!(
                "{host_port} does not answer as a Kafka broker does; if it wants TLS, give --ca FILE, or set \
                 security.protocol to SSL or SASL_SSL in the file for --command-config. \
                 It may also be at its limit of connections"
            ),
        };
        conn.exchange(&frame).map_err(|error| match is_timeout(&error) {
            true => error.context(format!("{host_port} accepts connections, but may be hung")),
            false if error.is::<SpeaksHttp>() => error.context(format!("{host_port} is no broker")),
            false => error.context(strange()),
        })?;
        conn.client.learn(&sent.read(&conn.response).with_context(strange)?)?;
        if let Some(login) = login {
            conn.log_in(login).with_context(|| format!("cannot log in at {host_port}"))?;
        }
        Ok(conn)
    }

    fn log_in(&mut self, login: &ClientLogin) -> Result<()> {
        let mechanism = login.mechanism.name();
        let response: SaslHandshakeResponse<'_> = self.call(&SaslHandshakeRequest { mechanism })?;
        if response.error_code != ErrorCode::NONE.0 {
            let offered = response.mechanisms.iter().collect::<Vec<_>>().join(", ");
            bail!("the broker does not offer {mechanism}, but {offered}");
        }
        // Users in the brokers' settings have no SCRAM credentials, and the broker's error hides that.
        let may_need_plain =
            mechanism.starts_with("SCRAM") && response.mechanisms.iter().any(|it| it == "PLAIN");
        let (mut exchange, message) = Exchange::begin(login, &self.host)?;
        let mut next = Some(message);
        while let Some(message) = next {
            let request = SaslAuthenticateRequest { auth_bytes: &message };
            let sent_at = Instant::now();
            let response: SaslAuthenticateResponse<'_> = self.call(&request)?;
            let checked = check_code(response.error_code, response.error_message);
            match login.password.oddity() {
                Some(what) => checked.with_context(|| format!("the password {what}"))?,
                None if login.token.is_some() => {
                    checked.context("the broker rejects the OAuth token, and its log says why")?;
                }
                None if may_need_plain => checked.context(
                    "the name or password is wrong, or the user needs --sasl-mechanism PLAIN",
                )?,
                None => checked?,
            }
            next = exchange.respond(response.auth_bytes)?;
            if let (None, Ok(lifetime_ms @ 1..)) =
                (&next, u64::try_from(response.session_lifetime_ms))
            {
                // Kafka's clients also re-authenticate at 85 to 95 percent of the session lifetime.
                let due = sent_at.checked_add(Duration::from_millis(lifetime_ms).mul_f64(0.85));
                let earliest = Instant::now() + LOGIN_INTERVAL_MIN;
                self.renewal = due.map(|due| (due.max(earliest), login.clone()));
            }
        }
        Ok(())
    }

    /// Re-authenticates if the session expires soon. A broker checks for expiry only when a request
    /// arrives, so an idle connection needs no timer.
    fn renew_login(&mut self) -> Result<()> {
        match self.renewal.take_if(|(due, _)| *due <= Instant::now()) {
            Some((_, login)) => self.log_in(&login).context("cannot log in again"),
            None => Ok(()),
        }
    }

    /// Sends a request in the newest version that both sides support, and waits for the response.
    pub fn call<'q, 'r, Q: Message<'q>, R: Message<'r>>(&'r mut self, request: &Q) -> Result<R> {
        let version = self.version::<Q>()?;
        self.call_at_most(version, request)
    }

    /// Like [`Conn::call`], but uses at most `version`.
    pub fn call_at_most<'q, 'r, Q: Message<'q>, R: Message<'r>>(
        &'r mut self,
        version: i16,
        request: &Q,
    ) -> Result<R> {
        self.renew_login()?;
        let version = self.version::<Q>()?.min(version);
        let (frame, sent) = self.client.request_in(version, request)?;
        self.request(&frame, Q::NAME)?;
        Ok(sent.read(&self.response)?)
    }

    /// Like [`Conn::call`], but extends the response timeout by `limit`.
    pub fn call_within<'q, 'r, Q: Message<'q>, R: Message<'r>>(
        &'r mut self,
        limit: Duration,
        request: &Q,
    ) -> Result<R> {
        self.renew_login()?;
        let (frame, sent) = self.client.request(request)?;
        self.stream.socket().set_read_timeout(Some(limit + RESPONSE_TIMEOUT))?;
        self.request(&frame, Q::NAME)?;
        self.stream.socket().set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        Ok(sent.read(&self.response)?)
    }

    /// The version in which [`Conn::call`] would send this request.
    pub fn version<'q, Q: Message<'q>>(&self) -> Result<i16> {
        Ok(self.client.versions().of::<Q>()?)
    }

    /// The versions that the broker supports.
    pub fn versions(&self) -> &Versions {
        self.client.versions()
    }

    /// Releases the stream to a caller that writes its own frames. Its login is no longer renewed.
    pub fn into_stream(self) -> ClientStream {
        self.stream
    }

    /// Sends a request that has no response (Produce with acks=0).
    pub fn cast<'q, Q: Message<'q>>(&mut self, request: &Q) -> Result<()> {
        self.renew_login()?;
        let (frame, _) = self.client.request(request)?;
        self.stream.write_all(&frame)?;
        Ok(self.stream.flush()?)
    }

    /// Sends the frame of the request `name`, and receives its response. A listener with logins
    /// closes the connection at the first request of a client without one, and gives no reason.
    fn request(&mut self, frame: &[u8], name: &str) -> Result<()> {
        let (result, was_admitted) = (self.exchange(frame), self.is_admitted);
        self.is_admitted |= result.is_ok();
        result.map_err(|error| {
            let hint = match !was_admitted && BrokerClosed::caused(&error) {
                true => {
                    " (if the listener requires a login, give --user NAME, or set security.protocol \
                     to SASL_SSL or SASL_PLAINTEXT in the file for --command-config)"
                }
                false => "",
            };
            error.context(format!("no response to {name}{hint}"))
        })
    }

    /// Sends a frame and receives the next one.
    fn exchange(&mut self, frame: &[u8]) -> Result<()> {
        self.stream.write_all(frame)?;
        self.stream.flush()?;
        self.receive()
    }

    fn receive(&mut self) -> Result<()> {
        let (mut prefix, sent_at) = ([0; 4], Instant::now());
        match self.stream.read_exact(&mut prefix) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let timeout = self.stream.socket().read_timeout()?.unwrap_or_default();
                let text =
                    format!("the broker did not respond within {:.0} s", timeout.as_secs_f64());
                return Err(io::Error::new(io::ErrorKind::TimedOut, text).into());
            }
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                return Err(closed_after(sent_at.elapsed()).into());
            }
            read => read.context(BrokerClosed)?,
        }
        if prefix == *b"HTTP" {
            bail!(SpeaksHttp);
        }
        let len = response_length(prefix, RESPONSE_BYTES_MAX)?;
        self.response.clear();
        // An empty buffer would grow by many small reads. The length may be false, so reserve little.
        self.response.reserve(len.min(64 << 10));
        let got =
            Read::by_ref(&mut self.stream).take(len as u64).read_to_end(&mut self.response)?;
        if got < len {
            let cut = io::Error::from(io::ErrorKind::UnexpectedEof);
            return Err(cut).with_context(|| {
                format!("the broker closed the connection in a response ({got} of {len} bytes)")
            });
        }
        Ok(())
    }
}

/// Describes a connection that ended in place of a response. A broker that cannot forward a request to the
/// controller tries for a while, and then closes the connection without an error code, as Kafka's do.
fn closed_after(waited: Duration) -> io::Error {
    let kind = io::ErrorKind::UnexpectedEof;
    match waited.as_secs() {
        ..10 => io::Error::new(kind, BrokerClosed),
        seconds => io::Error::new(
            kind,
            format!(
                "the broker closed the connection after {seconds} s, as it does if the cluster has no \
             active controller; see odradek status"
            ),
        ),
    }
}

/// The broker closed the connection in place of a response, and no long wait explains that.
#[derive(Debug)]
struct BrokerClosed;

impl BrokerClosed {
    fn caused(error: &anyhow::Error) -> bool {
        let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        error.is::<Self>() || inner.is_some_and(|it| it.downcast_ref::<Self>().is_some())
    }
}

impl fmt::Display for BrokerClosed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the broker closed the connection")
    }
}

impl std::error::Error for BrokerClosed {}

/// The peer responded as a web server does.
#[derive(Debug)]
struct SpeaksHttp;

impl fmt::Display for SpeaksHttp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("it speaks HTTP, as a node's admin port does; name the node's client port")
    }
}

impl std::error::Error for SpeaksHttp {}

/// Whether the connection failed rather than the request, so a retry on a new connection may
/// succeed.
pub fn is_broken(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| cause.is::<io::Error>())
}

/// Whether the broker was silent for as long as the connection waits.
pub fn is_timeout(error: &anyhow::Error) -> bool {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<io::Error>());
    causes.any(|it| matches!(it.kind(), io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock))
}

/// An error that a broker returned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejection {
    pub code: ErrorCode,
    /// The broker's own message, or the standard text of the error code.
    pub message: String,
}

impl Rejection {
    /// Uses the broker's error message if it sent one.
    pub fn new(code: i16, message: Option<&str>) -> Self {
        let code = ErrorCode(code);
        let standard =
            if code == ErrorCode::LEADER_NOT_AVAILABLE { OFFLINE } else { code.message() };
        Self { code, message: message.unwrap_or(standard).to_owned() }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.message, self.code.name())
    }
}

impl std::error::Error for Rejection {}

/// Turns an error code into an error that says what failed.
pub fn check(code: i16, what: &str) -> Result<()> {
    check_with(code, None, what)
}

/// Like [`check`], but uses the broker's error message if it sent one.
pub fn check_with(code: i16, message: Option<&str>, what: &str) -> Result<()> {
    check_code(code, message).with_context(|| what.to_owned())
}

/// Turns any error code other than NONE into a [`Rejection`].
pub fn check_code(code: i16, message: Option<&str>) -> Result<(), Rejection> {
    match ErrorCode(code) {
        ErrorCode::NONE => Ok(()),
        _ => Err(Rejection::new(code, message)),
    }
}

/// Brokers reject a second login on a connection within one second.
const LOGIN_INTERVAL_MIN: Duration = Duration::from_millis(1100);

/// Kafka's text promises an election, but there is none while all in-sync replicas are down.
const OFFLINE: &str = "There is no leader for this topic-partition, so it is offline until one of \
    its replicas can lead; see odradek status.";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The response timeout. It is longer than any wait time that our requests specify.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// The limit on a response, well above our largest Fetch response. A larger length prefix means that the peer
/// is not a broker.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

#[cfg(test)]
mod tests {
    use std::net::{Shutdown, TcpListener};

    use super::*;

    /// The error of connecting to a server that sends `bytes` and closes its side.
    fn greeted_with(bytes: &'static [u8]) -> Error {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("bound").to_string();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept()?;
            stream.write_all(bytes)?;
            stream.shutdown(Shutdown::Write)?;
            io::copy(&mut stream, &mut io::sink())
        });
        Conn::open_within(&address, &Access::default(), RESPONSE_TIMEOUT).expect_err("no broker")
    }

    #[test]
    fn a_connection_that_closes_at_the_first_request_points_to_a_login() {
        for is_admitted in [false, true] {
            let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
            let stream = TcpStream::connect(listener.local_addr().expect("bound")).expect("open");
            let (peer, _) = listener.accept().expect("connected");
            peer.shutdown(Shutdown::Write).expect("closed");
            let stream = ClientStream::open(stream, "localhost", None).expect("plain");
            let client = Client::new("test");
            let mut conn = Conn {
                stream,
                client,
                response: Vec::new(),
                host: String::new(),
                renewal: None,
                is_admitted,
            };
            let error = conn.request(&[0; 4], "MetadataRequest").expect_err("closed");
            assert!(is_broken(&error));
            assert_eq!(
                error.to_string().contains("requires a login, give --user"),
                !is_admitted,
                "{error:#}"
            );
        }
    }

    #[test]
    fn a_web_server_is_recognized() {
        let said = format!("{:#}", greeted_with(b"HTTP/1.1 400 Bad Request\r\n\r\n"));
        assert!(said.contains("admin port") && !said.contains("TLS"), "{said}");
    }

    #[test]
    fn a_connection_that_closes_late_points_to_the_controller() {
        let error = greeted_with(b"");
        assert!(is_broken(&error) && !format!("{error:#}").contains("buffer"), "{error:#}");
        assert!(!closed_after(Duration::from_secs(1)).to_string().contains("controller"));
        assert!(closed_after(Duration::from_secs(25)).to_string().contains("no active controller"));
        let after = |seconds| anyhow::Error::from(closed_after(Duration::from_secs(seconds)));
        let reset = anyhow::Error::from(io::Error::from(io::ErrorKind::ConnectionReset));
        assert!(BrokerClosed::caused(&after(1)) && !BrokerClosed::caused(&after(25)));
        assert!(
            !BrokerClosed::caused(&reset) && BrokerClosed::caused(&reset.context(BrokerClosed))
        );
    }

    #[test]
    fn a_partition_without_a_leader_is_called_offline() {
        let text = Rejection::new(ErrorCode::LEADER_NOT_AVAILABLE.0, None).to_string();
        assert!(text.contains("offline") && !text.contains("election"), "{text}");
    }
}
