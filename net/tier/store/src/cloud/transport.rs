//! Carries the library's requests over our HTTP client, and ends those that stall.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use config::client::ClientTls;
use http_body_util::BodyExt;
use object_store::client::{HttpError, HttpRequest, HttpResponse, HttpResponseBody, HttpService};
use rustls::ClientConfig;
use security::client::{ClientOptions, HttpClient};

use super::failure::Failure;
use super::guard::origin;
use super::link::Link;

#[derive(Debug)]
pub(super) struct Transport {
    client: HttpClient,
    link: Arc<Link>,
}

impl Transport {
    /// A client for the server at `url`, which trusts the authorities in `ca_file` or else the system's.
    pub(super) fn new(url: &str, ca_file: Option<&Path>, link: Arc<Link>) -> Result<Self, String> {
        let tls = if url.starts_with("https:") { Some(Arc::new(trusting(ca_file)?)) } else { None };
        let client = HttpClient::new(tls, CONNECT_TIMEOUT, IDLE_CONNECTIONS_MAX)?;
        Ok(Self { client, link })
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // The rest of the URL may hold a token.
        let server = origin(request.uri()).unwrap_or_default();
        let (head, body) = request.into_parts();
        let (body, progress) = self.link.send(body);
        let body = body.map_err(io::Error::other).boxed_unsync();
        let response = self.client.send(hyper::Request::from_parts(head, body));
        let response = self.link.unless_stalled(&progress, response).await?;
        let response = response.map_err(|error| Failure::of_connection(&server, &error))?;
        let broken = move |error: hyper::Error| -> HttpError {
            Failure::of_connection(&server, &error).into()
        };
        Ok(response.map(|body| HttpResponseBody::new(self.link.receive(body.map_err(broken)))))
    }
}

fn trusting(ca_file: Option<&Path>) -> Result<ClientConfig, String> {
    let options = match ca_file {
        Some(path) => {
            let wrong = |why: String| format!("odradek.tier.ca.file: {}: {why}", path.display());
            let bytes = config::input::read_settings(path).map_err(|it| wrong(it.to_string()))?;
            let trusted = security::tls::read_trusted(&bytes, None);
            let trusted = trusted.map_err(|it| wrong(it.to_string()))?;
            ClientOptions { trusted, identity: None, checks_names: true }
        }
        None => {
            let system =
                ClientTls { trusted: None, identity: None, key_password: None, checks_names: true };
            ClientOptions::load(&system).map_err(|_| {
                "the system has no list of trusted certificates; install one, or name the \
                 server's authority in odradek.tier.ca.file"
            })?
        }
    };
    options
        .build()
        .map_err(|it| format!("the authorities for the object store cannot be used: {it}"))
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const IDLE_CONNECTIONS_MAX: usize = 64;
