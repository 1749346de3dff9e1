//! A small document behind an address of the configuration, by HTTP/1.1: for the keys of tokens. Blocks.

use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use config::listener::{host_port, parse_host_port};

use super::{ClientStream, Security};

/// Fetches the document at `url`, which begins with `http://` or `https://`.
///
/// # Errors
/// Why it cannot be had.
pub fn fetch(url: &str, security: &Security) -> Result<Vec<u8>, String> {
    let target = Target::read(url)?;
    let mut stream = target.connect(security)?;
    let request = format!(
        "GET {} HTTP/1.1\r\nHost: {}\r\nAccept: application/json\r\nUser-Agent: odradek\r\n\
         Connection: close\r\n\r\n",
        target.path, target.named
    );
    let failed = |error: std::io::Error| format!("{}: {error}", target.named);
    stream.write_all(request.as_bytes()).and_then(|()| stream.flush()).map_err(failed)?;
    let mut answer = Vec::new();
    let read = Read::by_ref(&mut stream).take(ANSWER_MAX as u64 + 1).read_to_end(&mut answer);
    match read {
        // Many servers close without a word; whether all is there is seen below.
        Err(error) if error.kind() != std::io::ErrorKind::UnexpectedEof => {
            return Err(failed(error));
        }
        _ => {}
    }
    body(&answer).map_err(|why| format!("{}: {why}", target.named))
}

/// A URL taken apart.
struct Target<'a> {
    is_secure: bool,
    /// As it was written.
    named: &'a str,
    host: String,
    port: u16,
    path: &'a str,
}

impl<'a> Target<'a> {
    fn read(url: &'a str) -> Result<Self, String> {
        let (is_secure, rest) = match url.split_once("://") {
            Some(("https", rest)) => (true, rest),
            Some(("http", rest)) => (false, rest),
            _ => return Err(format!("{url} begins neither with http:// nor with https://")),
        };
        let (named, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let port = if is_secure { 443 } else { 80 };
        let is_whole = parse_host_port(named).is_ok();
        let whole = if is_whole { named.to_owned() } else { format!("{named}:{port}") };
        let (host, port) = parse_host_port(&whole).map_err(|why| format!("{url}: {why}"))?;
        let is_sound =
            !host.is_empty() && !url.contains(|c: char| c.is_whitespace() || c.is_control());
        match is_sound {
            true => Ok(Self {
                is_secure,
                named,
                host,
                port,
                path: if path.is_empty() { "/" } else { path },
            }),
            false => Err(format!("{url} is no address")),
        }
    }

    fn connect(&self, security: &Security) -> Result<ClientStream, String> {
        let place = host_port(&self.host, self.port);
        let addresses = (&*self.host, self.port).to_socket_addrs();
        let addresses =
            addresses.map_err(|error| format!("cannot resolve {}: {error}", self.host))?;
        let mut last = format!("{} has no address", self.host);
        for address in addresses {
            match TcpStream::connect_timeout(&address, PATIENCE) {
                Ok(socket) => {
                    let limits = socket
                        .set_read_timeout(Some(PATIENCE))
                        .and_then(|()| socket.set_write_timeout(Some(PATIENCE)));
                    limits.map_err(|error| error.to_string())?;
                    let tls = security.tls.as_ref().filter(|_| self.is_secure);
                    return ClientStream::open(socket, &self.host, tls)
                        .map_err(|error| format!("no TLS with {place}: {error}"));
                }
                Err(error) => last = format!("cannot connect to {place}: {error}"),
            }
        }
        Err(last)
    }
}

/// The document in an answer.
fn body(answer: &[u8]) -> Result<Vec<u8>, String> {
    if answer.len() > ANSWER_MAX {
        return Err(format!("the answer is longer than {ANSWER_MAX} bytes"));
    }
    let end = answer.windows(4).position(|four| four == b"\r\n\r\n").ok_or("no answer of HTTP")?;
    let head = std::str::from_utf8(&answer[..end]).map_err(|_| "no answer of HTTP")?;
    let mut lines = head.split("\r\n");
    let status = lines.next().and_then(|line| line.split(' ').nth(1)).unwrap_or_default();
    if status != "200" {
        return Err(format!("the answer is {status}, and not 200"));
    }
    let header = |name: &str| {
        let named = |(key, _): &(&str, &str)| key.eq_ignore_ascii_case(name);
        let found = head.split("\r\n").skip(1).filter_map(|line| line.split_once(':')).find(named);
        found.map(|(_, value)| value.trim())
    };
    let body = &answer[end + 4..];
    if header("transfer-encoding").is_some_and(|how| how.eq_ignore_ascii_case("chunked")) {
        return whole(body).ok_or_else(|| "the answer is cut off".to_owned());
    }
    match header("content-length").map(str::parse::<usize>) {
        Some(Ok(length)) if length <= body.len() => Ok(body[..length].to_vec()),
        Some(_) => Err("the answer is cut off".to_owned()),
        None => Ok(body.to_vec()),
    }
}

/// Puts chunks together.
fn whole(mut chunks: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let line = chunks.windows(2).position(|two| two == b"\r\n")?;
        let length = std::str::from_utf8(&chunks[..line]).ok()?;
        let length = length.split(';').next().unwrap_or_default().trim();
        let length = usize::from_str_radix(length, 16).ok()?;
        if length == 0 {
            return Some(body);
        }
        let rest = &chunks[line + 2..];
        body.extend_from_slice(rest.get(..length)?);
        chunks = rest.get(length + 2..)?;
    }
}

/// Keys have a few kilobytes.
const ANSWER_MAX: usize = 1 << 20;
const PATIENCE: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::path::Path;
    use std::sync::Arc;
    use std::thread;

    use config::client::{ClientSecurity, ClientTls};
    use config::tls::StoreAt;
    use rustls::{ServerConnection, StreamOwned};

    use super::*;
    use crate::tls::{ClientAuth, ServerOptions, read_identity};

    #[test]
    fn a_document_is_fetched_however_it_comes() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("bound");
        let answers = [
            ("200 OK\r\nContent-Length: 5\r\n\r\nhello, and more", Ok("hello")),
            (
                "200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3;x=y\r\nllo\r\n0\r\n\r\n",
                Ok("hello"),
            ),
            ("200 OK\r\n\r\nhello", Ok("hello")),
            ("404 Not Found\r\n\r\nhello", Err("404")),
            ("200 OK\r\nContent-Length: 50\r\n\r\nhello", Err("cut off")),
            ("200 OK\r\nTransfer-Encoding: chunked\r\n\r\nffffffff\r\nhe", Err("cut off")),
        ];
        thread::spawn(move || {
            for (answer, _) in answers {
                let (mut stream, _) = listener.accept().expect("a client");
                let mut asked = Vec::new();
                while !asked.ends_with(b"\r\n\r\n") {
                    let mut byte = [0];
                    stream.read_exact(&mut byte).expect("a request");
                    asked.extend(byte);
                }
                assert!(asked.starts_with(b"GET /keys?x=1 HTTP/1.1\r\n"), "{asked:?}");
                stream.write_all(format!("HTTP/1.1 {answer}").as_bytes()).expect("sent");
            }
        });
        for (_, expected) in answers {
            let found = fetch(&format!("http://{address}/keys?x=1"), &Security::default());
            match expected {
                Ok(text) => assert_eq!(found.as_deref(), Ok(text.as_bytes())),
                Err(why) => {
                    assert!(found.as_ref().is_err_and(|error| error.contains(why)), "{found:?}")
                }
            }
        }
    }

    #[test]
    fn a_server_is_checked_before_it_is_asked() {
        let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata");
        let store = std::fs::read(data.join("server.pem")).expect("a store");
        let options = ServerOptions {
            identity: read_identity(&store, None, None).expect("a store"),
            trusted: Vec::new(),
            client_auth: ClientAuth::None,
            protocols: &["TLSv1.3".to_owned()],
            cipher_suites: &[],
        };
        let server = Arc::new(options.build().expect("key and certificate fit"));
        let listener = TcpListener::bind("0.0.0.0:0").expect("a port");
        let port = listener.local_addr().expect("bound").port();
        thread::spawn(move || {
            for stream in listener.incoming() {
                let connection = ServerConnection::new(Arc::clone(&server)).expect("valid");
                let mut stream = StreamOwned::new(connection, stream.expect("a client"));
                let mut asked = [0; 4];
                // Who does not trust the certificate asks nothing.
                if stream.read_exact(&mut asked).is_ok() {
                    stream.write_all(b"HTTP/1.1 200 OK\r\n\r\nhello").expect("sent");
                    stream.conn.send_close_notify();
                    stream.flush().expect("sent");
                }
            }
        });
        let ask = |host: &str, trusted: &str| {
            let trusted = Some(StoreAt::File { path: data.join(trusted), password: None });
            let tls = ClientTls { trusted, identity: None, key_password: None, checks_names: true };
            let security = Security::load(&ClientSecurity { tls: Some(tls), login: None });
            fetch(&format!("https://{host}:{port}/keys"), &security.expect("a store"))
        };
        assert_eq!(ask("localhost", "ca.pem").as_deref(), Ok(&b"hello"[..]));
        for (host, trusted) in [("localhost", "alice.pem"), ("127.0.0.2", "ca.pem")] {
            let why = ask(host, trusted).expect_err("a stranger");
            assert!(why.contains("certificate"), "{host}, {trusted}: {why}");
        }
    }

    proptest::proptest! {
        #[test]
        fn fuzzed_answers_never_grow(damage in crate::fuzz::damage()) {
            for rest in ["Content-Length: 2\r\n\r\n{}", "Transfer-Encoding: chunked\r\n\r\n2;a\r\n{}\r\n0\r\n\r\n"] {
                let answer = damage.to(format!("HTTP/1.1 200 OK\r\n{rest}"));
                assert!(body(&answer).unwrap_or_default().len() <= answer.len());
            }
        }
    }

    #[test]
    fn addresses_are_taken_apart() {
        let read = |url| Target::read(url).map(|it| (it.is_secure, it.host, it.port, it.path));
        assert_eq!(read("https://a.example"), Ok((true, "a.example".to_owned(), 443, "/")));
        assert_eq!(read("http://[::1]:8/x"), Ok((false, "::1".to_owned(), 8, "/x")));
        for wrong in ["ftp://a", "https:///x", "http://a b/", "http://a/\r\nX: y", "a"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
