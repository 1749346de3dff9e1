//! The OAuth token with which a node logs in at others.
//!
//! A provider can hang. So a new token is requested on a thread of its own, one request at a time, and
//! the old token serves until the new one has come.

use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use config::client::TokenSource;
use config::secret::Secret;
use engine::rt::Rt;
use engine::rt::real::BlockingPool;
use futures_util::future::select;
use security::client::Tokens;

/// All cores share the token. Each lock is held only briefly.
#[derive(Debug)]
pub(crate) struct OwnToken {
    tokens: Arc<Tokens>,
    fetching: BlockingPool,
    /// When the last request began, and a channel that disconnects when it ends.
    request: Mutex<Option<(Instant, flume::Receiver<()>)>>,
}

impl OwnToken {
    /// Blocks, but does not wait for the provider.
    pub(super) fn load(source: &TokenSource) -> Result<Self, String> {
        let tokens = Arc::new(Tokens::load(source)?);
        Ok(Self { tokens, fetching: BlockingPool::new(1, 2), request: Mutex::default() })
    }

    /// The token for a login. It waits briefly, and only if it has none that it could use.
    pub(crate) async fn current(&self, rt: &Rt) -> Result<Secret, String> {
        if let Some((began, ended)) = self.renew()
            && self.tokens.is_worth_waiting(Instant::now())
        {
            let deadline = rt.now() + WAIT_MAX.saturating_sub(began.elapsed());
            select(pin!(ended.recv_async()), rt.sleep_until(deadline)).await;
        }
        self.tokens.valid(Instant::now())
    }

    /// The last token, unless it has expired.
    pub(super) fn held(&self) -> Option<Secret> {
        self.tokens.valid(Instant::now()).ok()
    }

    /// See [`Tokens::note_outcome`].
    pub(crate) fn note_outcome(&self, is_rejected: bool) {
        self.tokens.note_outcome(is_rejected);
    }

    /// Requests a token in the background if that is due. Returns the request that is under way.
    pub(super) fn renew(&self) -> Option<(Instant, flume::Receiver<()>)> {
        let now = Instant::now();
        let mut request = self.request.lock().unwrap_or_else(PoisonError::into_inner);
        request.take_if(|(_, ended)| ended.is_disconnected());
        if request.is_none() && self.tokens.is_due(now) {
            let (tokens, (running, ended)) = (Arc::clone(&self.tokens), flume::bounded(0));
            *request = Some((now, ended));
            self.fetching.detach(move || {
                renew_and_log(&tokens, now);
                drop(running);
            });
        }
        request.clone()
    }
}

/// Logs only the beginning and the end of an outage.
fn renew_and_log(tokens: &Tokens, now: Instant) {
    let was_failing = tokens.failures_in_a_row() > 0;
    match tokens.renew(now) {
        Ok(()) if was_failing => logging::info!("this node gets OAuth tokens again"),
        Err(why) if !was_failing => logging::warn!(
            "{why}. This node keeps trying, and can log in to other nodes only as long as its last \
             token is valid"
        ),
        _ => {}
    }
}

/// The wait is short, so that the log blames the provider and not the other node. A later token serves the next
/// attempt.
const WAIT_MAX: Duration = Duration::from_millis(1500);

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_silent_provider_holds_up_nobody_and_gets_one_request() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/token", listener.local_addr().expect("bound"));
        let settings = config::client::read(|key| match key {
            "security.protocol" => Some("SASL_PLAINTEXT".to_owned()),
            "sasl.mechanism" => Some("OAUTHBEARER".to_owned()),
            "sasl.oauthbearer.token.endpoint.url" => Some(url.clone()),
            "sasl.jaas.config" => Some("a.B required clientId=a clientSecret=b;".to_owned()),
            _ => None,
        });
        let login = settings.expect("valid").login.and_then(|it| it.token).expect("a login");
        let own = OwnToken::load(&login.source).expect("loaded");
        let (began, ended) = own.renew().expect("a request");
        let (mut stream, _) = listener.accept().expect("a client");
        let mut request = Vec::new();
        while !request.ends_with(b"client_credentials") {
            request.push(0);
            stream
                .read_exact(std::slice::from_mut(request.last_mut().expect("one")))
                .expect("read");
        }
        assert_eq!(own.renew().map(|it| it.0), Some(began), "the same request");
        own.tokens.valid(Instant::now()).expect_err("there is none yet");
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n{\"access_token\":\"T\"}").expect("sent");
        drop(stream);
        ended.recv().expect_err("it only disconnects");
        assert_eq!(own.tokens.valid(Instant::now()).expect("a token").reveal(), "T");
        assert!(own.renew().is_none());
    }
}
