//! HTTP/1 with a pool of connections, over TLS if the URL says so. It uses no proxy.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use config::client::ClientTls;
use http_body_util::BodyExt;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::client::{HttpError, HttpRequest, HttpResponse, HttpResponseBody, HttpService};
use rustls::{ClientConfig, RootCertStore};
use security::client::ClientOptions;

use super::failure::Failure;
use super::guard::origin;
use super::link::{Link, Sending};

#[derive(Debug)]
pub(super) struct Transport {
    client: Client<HttpsConnector<HttpConnector>, Sending>,
    link: Arc<Link>,
}

impl Transport {
    /// A client for the server at `url`, which trusts the authorities in `ca_file` or else the system's.
    pub(super) fn new(url: &str, ca_file: Option<&Path>, link: Arc<Link>) -> Result<Self, String> {
        let tls = if url.starts_with("https:") { trusting(ca_file)? } else { trusting_none()? };
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http()
            .enable_http1()
            .wrap_connector(tcp);
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .build(connector);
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
        let response = self.client.request(hyper::Request::from_parts(head, body));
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
            let bytes = std::fs::read(path).map_err(|it| wrong(it.to_string()))?;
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

/// For plain HTTP, which must work on a system without certificates.
#[expect(deprecated, reason = "no TLS connection uses it")]
fn trusting_none() -> Result<ClientConfig, String> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|it| it.to_string())?;
    Ok(builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth())
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Amazon closes a connection that was idle for 20 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const IDLE_CONNECTIONS_MAX: usize = 64;
