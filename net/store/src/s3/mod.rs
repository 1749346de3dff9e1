//! A bucket on an S3 server.
//!
//! ```text
//! S3 ──▶ object_store (signs, parses) ──▶ Guard (allowed hosts, errors) ──▶ Transport (HTTP, TLS)
//! ```

mod failure;
mod guard;
mod link;
#[cfg(test)]
mod tests;
mod transport;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::tier::{Credentials, S3Config};
use engine::buf::Slice;
use engine::rt::store::{Action, Listing, Object, Request, Response, StoreError, StoreErrorKind};
use futures_util::TryStreamExt;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::client::HttpClient;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{
    Attribute, Attributes, GetOptions, GetRange, ObjectStore, ObjectStoreExt, PutPayload,
    RetryConfig,
};

use self::failure::Failure;
use self::guard::{Guard, Route};
use self::link::Link;
use self::transport::Transport;

pub(crate) struct S3 {
    client: AmazonS3,
    /// Those of a new object.
    attributes: Attributes,
    link: Arc<Link>,
}

impl S3 {
    pub(crate) fn new(config: &S3Config) -> Result<Self, String> {
        Self::with_transport(config, |url, is_endpoint, link| {
            let ca_file = config.ca_file.as_deref().filter(|_| is_endpoint);
            Transport::new(url, ca_file, link).map(HttpClient::new)
        })
    }

    /// `transport` gets the URL of the endpoint, and that of the source of credentials if there is one.
    fn with_transport(
        config: &S3Config,
        transport: impl Fn(&str, bool, Arc<Link>) -> Result<HttpClient, String>,
    ) -> Result<Self, String> {
        // Not `from_env`: the environment must not choose another server or other credentials.
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(&config.bucket)
            .with_region(&config.region)
            .with_endpoint(&config.endpoint)
            .with_allow_http(true)
            .with_virtual_hosted_style_request(!config.is_path_style)
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() });
        if config.sends_checksums {
            // The signature needs that hash anyway.
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        let (builder, source) = with_credentials(builder, config);
        let link = Link::new(Duration::from_millis(config.request_timeout_ms.unsigned_abs()));
        let route = |url: &str, is_endpoint| {
            Route::new(url, transport(url, is_endpoint, Arc::clone(&link))?)
        };
        let source = source.map(|url| route(&url, false)).transpose()?;
        let guard = Guard { endpoint: route(&config.endpoint, true)?, source };
        let client = builder.with_http_connector(guard).build();
        let mut attributes = Attributes::new();
        if let Some(class) = &config.storage_class {
            attributes.insert(Attribute::StorageClass, class.clone().into());
        }
        Ok(Self {
            client: client.map_err(|error| format!("cannot set up the S3 client: {error}"))?,
            attributes,
            link,
        })
    }

    pub(crate) async fn call(&self, request: Request) -> Result<Response, StoreError> {
        let Request { key, action, .. } = request;
        let name = action.name();
        let uploaded_bytes = match &action {
            Action::Put { body } | Action::PutPart { body, .. } => {
                Some(body.iter().map(|it| it.len()).sum())
            }
            Action::Get { .. } => Some(0),
            _ => None,
        };
        let (sending, timeout) = (self.send(&key, action), self.link.timeout);
        let sent = match uploaded_bytes {
            // A transfer may take any time, and the transport ends it if it stalls.
            Some(bytes) => self.link.upload(bytes, sending).await,
            None => tokio::time::timeout(timeout, sending).await.unwrap_or_else(|_| {
                Err(Failure::transient(format!(
                    "no complete response within {} ms (odradek.tier.request.timeout.ms)",
                    timeout.as_millis()
                )))
            }),
        };
        sent.map_err(|it| StoreError::new(it.kind, format!("{name} {key}: {it}")))?
    }

    /// The inner error is that of a download's check.
    async fn send(
        &self,
        key: &str,
        action: Action,
    ) -> Result<Result<Response, StoreError>, Failure> {
        let path = || Path::parse(key).map_err(|it| Failure::new(StoreErrorKind::Other, it));
        let client = &self.client;
        Ok(Ok(match action {
            Action::Put { body } => {
                client.put_opts(&path()?, payload(body), self.attributes.clone().into()).await?;
                Response::Done
            }
            Action::BeginUpload => {
                let options = self.attributes.clone().into();
                Response::Id(client.create_multipart_opts(&path()?, options).await?)
            }
            Action::PutPart { upload, index, body, .. } => {
                let part = client.put_part(&path()?, &upload, index, payload(body)).await?;
                Response::Id(part.content_id)
            }
            Action::CompleteUpload { upload, parts } => {
                let parts = parts.into_iter().map(|content_id| PartId { content_id }).collect();
                client.complete_multipart(&path()?, &upload, parts).await?;
                Response::Done
            }
            Action::AbortUpload { upload } => {
                client.abort_multipart(&path()?, &upload).await?;
                Response::Done
            }
            Action::Get { range, then } => {
                let (bytes, _) = self.download(&path()?, range).await?;
                return Ok(then.apply(key, bytes));
            }
            // The response to a HEAD has no body that could tell a missing bucket from a missing object.
            Action::Head => Response::Size(self.download(&path()?, 0..1).await?.1),
            Action::Delete => {
                client.delete(&path()?).await?;
                Response::Done
            }
            Action::List { after } => Response::Listing(self.list(key, after).await?),
        }))
    }

    /// The bytes of the range that the object has, and the object's size.
    async fn download(&self, path: &Path, range: Range<u64>) -> Result<(Vec<u8>, u64), Failure> {
        // Servers parse the range as signed numbers.
        let bounded = GetRange::Bounded(range.start..range.end.min(i64::MAX.unsigned_abs()));
        let options = GetOptions { range: Some(bounded), ..GetOptions::default() };
        let response = match self.client.get_opts(path, options).await.map_err(Failure::from) {
            Ok(response) => response,
            // A range behind the end gets 416, or from some servers 200 if the object is empty.
            Err(failure) if failure.kind == StoreErrorKind::Other => {
                return match self.client.head(path).await {
                    Ok(it) if it.size <= range.start => Ok((Vec::new(), it.size)),
                    Ok(_) => Err(failure),
                    Err(error) => Err(error.into()),
                };
            }
            Err(failure) => return Err(failure),
        };
        // The library has checked that this range lies within ours.
        let length = usize::try_from(response.range.end - response.range.start).unwrap_or(0);
        let size = response.meta.size;
        let wrong = || Failure::transient(format!("the response does not have its {length} bytes"));
        let (mut bytes, mut stream) = (Vec::with_capacity(length), response.into_stream());
        while let Some(piece) = stream.try_next().await? {
            if piece.len() > length - bytes.len() {
                return Err(wrong());
            }
            bytes.extend_from_slice(&piece);
        }
        if bytes.len() == length { Ok((bytes, size)) } else { Err(wrong()) }
    }

    async fn list(&self, prefix: &str, after: Option<String>) -> Result<Listing, Failure> {
        let prefix = Some(prefix).filter(|it| !it.is_empty());
        let mut page_token = None;
        loop {
            let options = PaginatedListOptions {
                offset: after.clone(),
                max_keys: Some(Listing::OBJECTS_MAX),
                page_token,
                ..PaginatedListOptions::default()
            };
            let page = self.client.list_paginated(prefix, options).await?;
            let found = page.result.objects;
            // A page may be empty although more follows. The request's timeout ends this loop.
            if found.is_empty() && page.page_token.is_some() {
                page_token = page.page_token;
                continue;
            }
            let is_complete = page.page_token.is_none() && found.len() <= Listing::OBJECTS_MAX;
            let objects = found.into_iter().take(Listing::OBJECTS_MAX).map(|it| Object {
                key: it.location.to_string(),
                size: it.size,
                modified_ms: it.last_modified.timestamp_millis(),
            });
            return Ok(Listing { objects: objects.collect(), is_complete });
        }
    }
}

/// Sets the one source of credentials, and returns its URL if it has one. Without any, the library would try
/// the metadata address.
fn with_credentials(
    builder: AmazonS3Builder,
    config: &S3Config,
) -> (AmazonS3Builder, Option<String>) {
    use AmazonS3ConfigKey as Key;
    match &config.credentials {
        Credentials::Keys { id, secret, token } => {
            let builder =
                builder.with_access_key_id(id.reveal()).with_secret_access_key(secret.reveal());
            (token.iter().fold(builder, |builder, it| builder.with_token(it.reveal())), None)
        }
        Credentials::WebIdentity { role, token_file } => {
            let country = if config.region.starts_with("cn-") { ".cn" } else { "" };
            let url = format!("https://sts.{}.amazonaws.com{country}", config.region);
            let builder = builder
                .with_config(Key::RoleArn, role)
                .with_config(Key::RoleSessionName, "odradek")
                .with_config(Key::WebIdentityTokenFile, token_file)
                .with_config(Key::StsEndpoint, &url);
            (builder, Some(url))
        }
        Credentials::Task { path } => {
            let builder = builder.with_config(Key::ContainerCredentialsRelativeUri, path);
            (builder, Some(TASK_URL.to_owned()))
        }
        Credentials::Pod { url, token_file } => {
            let builder = builder
                .with_config(Key::ContainerCredentialsFullUri, url)
                .with_config(Key::ContainerAuthorizationTokenFile, token_file);
            (builder, Some(url.clone()))
        }
        Credentials::Instance => {
            (builder.with_metadata_endpoint(INSTANCE_URL), Some(INSTANCE_URL.to_owned()))
        }
    }
}

/// Wraps the slices without a copy.
fn payload(body: Vec<Slice>) -> PutPayload {
    body.into_iter().filter(|it| !it.is_empty()).map(Bytes::from_owner).collect()
}

const TASK_URL: &str = "http://169.254.170.2";
const INSTANCE_URL: &str = "http://169.254.169.254";
