//! The client, the credentials and the error codes of Azure Blob Storage.
//!
//! Requests are signed after the library has made them. So the signature covers the encryption scope, and no
//! error of the library can show a SAS token. An upload has no abort: Azure drops its blocks after a week.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use config::tier::{CloudConfig, Credentials};
use engine::rt::store::StoreErrorKind;
use http_body_util::BodyExt;
use hyper::Method;
use hyper::header::{CONTENT_LENGTH, HeaderValue};
use hyper::http::response::Parts;
use jiff::Timestamp;
use object_store::azure::{
    AzureAccessKey, AzureAuthorizer, AzureCredential, MicrosoftAzureBuilder, split_sas,
};
use object_store::client::{
    HttpClient, HttpError, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use object_store::path::Path;
use object_store::{Attributes, StaticCredentialProvider};

use super::client::{Client, Deletes, FOREIGN, INSTANCE_URL, no_retries};
use super::failure::{CHECK_KEY, Failure, field};
use super::guard::{Guard, Through};
use super::token::{Grant, Tokens, escaped};

struct Signer {
    guard: Guard,
    account: String,
    identity: Identity,
    scope: Option<HeaderValue>,
}

enum Identity {
    Fixed(Arc<AzureCredential>),
    Tokens(Box<Tokens>),
}

/// Deletes single blobs. In a batch, a missing container would look like a missing blob.
struct Container {
    url: String,
    signer: HttpClient,
}

pub(super) fn client(
    config: &CloudConfig,
    account: &str,
    credentials: &Credentials,
    guard: Guard,
) -> Result<Client, String> {
    let identity = identity(credentials, &guard)?;
    let scope = config.encryption_key.as_deref().map(HeaderValue::from_str).transpose();
    let scope = scope.map_err(|_| CHECK_KEY)?;
    let signer = HttpClient::new(Signer { guard, account: account.to_owned(), identity, scope });
    // Without credentials, the library would look for a source by itself.
    let unused = StaticCredentialProvider::new(AzureCredential::BearerToken(String::new()));
    let library = MicrosoftAzureBuilder::new()
        .with_account(account)
        .with_container_name(&config.bucket)
        .with_endpoint(config.endpoint.clone())
        .with_allow_http(true)
        .with_credentials(Arc::new(unused))
        .with_skip_signature(true)
        .with_retry(no_retries())
        .with_http_connector(Through(signer.clone()))
        .build()
        .map_err(|error| format!("cannot set up the Azure client: {error}"))?;
    let container = Container { url: format!("{}/{}", config.endpoint, config.bucket), signer };
    Ok(Client {
        objects: Box::new(library),
        deletes: Box::new(container),
        attributes: Attributes::new(),
    })
}

/// The URL of the source of credentials, if it has one.
pub(super) fn source(credentials: &Credentials) -> Option<String> {
    match credentials {
        Credentials::WorkloadIdentity { url, .. } => Some(url.clone()),
        Credentials::ManagedIdentity { client } => {
            let client = client.as_ref().map(|it| format!("&client_id={}", escaped(it.as_bytes())));
            Some(format!("{INSTANCE_URL}/{INSTANCE_PATH}{}", client.unwrap_or_default()))
        }
        _ => None,
    }
}

pub(super) fn explain(head: &Parts, body: &str) -> Failure {
    use StoreErrorKind::{Archived, Denied, NoBucket, NotFound, Other, Transient};
    let status = head.status.as_u16();
    let in_header = head.headers.get("x-ms-error-code").and_then(|it| it.to_str().ok());
    let code = in_header.or_else(|| field(body, "Code")).unwrap_or_default();
    let (kind, remedy) = match (status, code) {
        (_, "ContainerNotFound" | "ContainerBeingDeleted" | "InvalidResourceName") => {
            (NoBucket, "create the container, or correct its name")
        }
        // The second says that an upload's blocks are gone.
        (404, "BlobNotFound") | (400, "InvalidBlockList") => (NotFound, ""),
        (501, _) => (Other, ""),
        (408 | 429 | 500..=599, _) => (Transient, ""),
        _ if code.contains("Encryption") || code.starts_with("KeyVault") => (Denied, CHECK_KEY),
        (404, _) => (NoBucket, "check odradek.tier.account.name and odradek.tier.endpoint"),
        (300..=399, _) => (NoBucket, "redirects are not followed; check odradek.tier.endpoint"),
        (_, "BlobArchived" | "BlobBeingRehydrated") => {
            (Archived, "the blob is archived; rehydrate it, and remove the rule that archives")
        }
        (_, "AuthenticationFailed" | "InvalidAuthenticationInfo") => {
            (Denied, "check the credentials, when they expire, and this machine's clock")
        }
        (401 | 403, _) | (_, "ContainerDisabled") => {
            (Denied, "check the credentials, and their permissions for the container")
        }
        _ => (Other, ""),
    };
    Failure::of_code(kind, status, code, remedy)
}

fn identity(credentials: &Credentials, guard: &Guard) -> Result<Identity, &'static str> {
    let grant = match credentials {
        Credentials::AccountKey(key) => {
            let key = AzureAccessKey::try_new(key.reveal())
                .map_err(|_| "Azure's account key is not Base64")?;
            return Ok(Identity::Fixed(Arc::new(AzureCredential::AccessKey(key))));
        }
        Credentials::SasToken(token) => {
            let pairs = split_sas(token.reveal()).unwrap_or_default();
            // `az` prints a token in quotes.
            if token.reveal().contains(['"', '\'']) {
                return Err("Azure's SAS token must not be in quotes");
            }
            let is_url = pairs.iter().any(|(name, _)| name.contains('?'));
            if is_url || pairs.iter().all(|(name, value)| name != "sig" || value.is_empty()) {
                return Err(
                    "Azure's SAS token must be only the query of a URL, with its signature",
                );
            }
            return Ok(Identity::Fixed(Arc::new(AzureCredential::SASToken(pairs))));
        }
        Credentials::WorkloadIdentity { client, token_file, .. } => Grant::Assertion {
            form: format!("client_id={}&{FORM}", escaped(client.as_bytes())),
            path: token_file.into(),
        },
        _ => Grant::Metadata { name: "metadata", value: "true" },
    };
    let url = source(credentials).ok_or(FOREIGN)?;
    Ok(Identity::Tokens(Box::new(Tokens::new(url, grant, guard.clone()))))
}

#[async_trait]
impl HttpService for Signer {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.uri().query() == Some("comp=blocklist") {
            request = repeatable(request).await?;
        }
        if let Some(scope) = self.scope.as_ref().filter(|_| request.method() == Method::PUT) {
            request.headers_mut().insert("x-ms-encryption-scope", scope.clone());
        }
        let credential = match &self.identity {
            Identity::Fixed(credential) => Arc::clone(credential),
            Identity::Tokens(tokens) => {
                Arc::new(AzureCredential::BearerToken(tokens.current().await?.text))
            }
        };
        AzureAuthorizer::new(&credential, &self.account)
            .try_authorize(&mut request)
            .map_err(|_| Failure::new(StoreErrorKind::Denied, "the request cannot be signed"))?;
        match &self.identity {
            Identity::Fixed(_) => self
                .guard
                .call(request)
                .await
                .map_err(|it| with_expiry(it.into(), &credential).into()),
            Identity::Tokens(tokens) => tokens.send(request).await,
        }
    }
}

/// Azure has the same code for an expired SAS token as for a wrong signature.
fn with_expiry(failure: Failure, credential: &AzureCredential) -> Failure {
    if let AzureCredential::SASToken(pairs) = credential
        && matches!(failure.status, Some(401 | 403))
        && let Some((_, expiry)) = pairs.iter().find(|(name, _)| name == "se")
        && is_past(expiry)
    {
        let why = format!("the SAS token expired at {expiry}, so replace it: {failure}");
        return Failure::new(failure.kind, why);
    }
    failure
}

/// Azure's times may end after the day or the minute.
fn is_past(expiry: &str) -> bool {
    let end = expiry.parse::<Timestamp>().or_else(|_| format!("{expiry}T00:00Z").parse());
    end.is_ok_and(|it| it < Timestamp::now())
}

/// The library completes an upload from uncommitted blocks only, which would fail the second time.
async fn repeatable(request: HttpRequest) -> Result<HttpRequest, HttpError> {
    let (mut head, body) = request.into_parts();
    let list = BodyExt::collect(body).await?.to_bytes();
    let list = String::from_utf8_lossy(&list).replace("Uncommitted>", "Latest>");
    head.headers.insert(CONTENT_LENGTH, HeaderValue::from(list.len()));
    Ok(HttpRequest::from_parts(head, list.into()))
}

impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Signer")
    }
}

#[async_trait]
impl Deletes for Container {
    async fn delete_one(&self, path: &Path) -> Result<(), Failure> {
        let key: &str = path.as_ref();
        let request = hyper::Request::builder()
            .method(Method::DELETE)
            .uri(format!("{}/{}", self.url, escaped(key.as_bytes())))
            .body(HttpRequestBody::empty())
            .map_err(|error| Failure::new(StoreErrorKind::Other, error))?;
        self.signer.execute(request).await?;
        Ok(())
    }
}

const INSTANCE_PATH: &str = "metadata/identity/oauth2/token?api-version=2018-02-01\
    &resource=https%3A%2F%2Fstorage.azure.com%2F";
const FORM: &str = "grant_type=client_credentials&scope=https%3A%2F%2Fstorage.azure.com%2F.default\
    &client_assertion_type=urn%3Aietf%3Aparams%3Aoauth%3Aclient-assertion-type%3Ajwt-bearer\
    &client_assertion=";
