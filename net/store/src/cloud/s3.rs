//! The client and the credentials for S3.

use config::tier::{CloudConfig, Credentials, S3Config};
use hyper::http::response::Parts;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::{Attribute, Attributes};

use super::client::{Client, FOREIGN, INSTANCE_URL, no_retries};
use super::failure::Failure;
use super::guard::Guard;

pub(super) fn client(
    config: &CloudConfig,
    s3: &S3Config,
    credentials: &Credentials,
    guard: Guard,
) -> Result<Client, String> {
    // Not `from_env`: the environment must not choose another server or other credentials.
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(&config.bucket)
        .with_region(&s3.region)
        .with_endpoint(&config.endpoint)
        .with_allow_http(true)
        .with_virtual_hosted_style_request(!s3.is_path_style)
        .with_disable_bulk_delete(true)
        .with_retry(no_retries())
        .with_http_connector(guard);
    if s3.sends_checksums {
        // The signature needs that hash anyway.
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    if let Some(key) = &config.encryption_key {
        builder = builder.with_sse_kms_encryption(key);
    }
    let mut attributes = Attributes::new();
    if let Some(class) = &s3.storage_class {
        attributes.insert(Attribute::StorageClass, class.clone().into());
    }
    let library = with_credentials(builder, s3, credentials).ok_or(FOREIGN)?.build();
    let library = library.map_err(|error| format!("cannot set up the S3 client: {error}"))?;
    Ok(Client::new(library, attributes))
}

/// The URL of the source of credentials, if it has one.
pub(super) fn source(s3: &S3Config, credentials: &Credentials) -> Option<String> {
    match credentials {
        Credentials::WebIdentity { .. } => {
            let country = if s3.region.starts_with("cn-") { ".cn" } else { "" };
            Some(format!("https://sts.{}.amazonaws.com{country}", s3.region))
        }
        Credentials::Task { .. } => Some(TASK_URL.to_owned()),
        Credentials::Pod { url, .. } => Some(url.clone()),
        Credentials::Instance => Some(INSTANCE_URL.to_owned()),
        _ => None,
    }
}

pub(super) fn explain(head: &Parts, body: &str) -> Failure {
    Failure::of_response(head.status, body)
}

/// Sets the one source of credentials. Without any, the library would try the metadata address.
fn with_credentials(
    builder: AmazonS3Builder,
    s3: &S3Config,
    credentials: &Credentials,
) -> Option<AmazonS3Builder> {
    use AmazonS3ConfigKey as Key;
    Some(match credentials {
        Credentials::Keys { id, secret, token } => {
            let builder =
                builder.with_access_key_id(id.reveal()).with_secret_access_key(secret.reveal());
            token.iter().fold(builder, |builder, it| builder.with_token(it.reveal()))
        }
        Credentials::WebIdentity { role, token_file } => builder
            .with_config(Key::RoleArn, role)
            .with_config(Key::RoleSessionName, "odradek")
            .with_config(Key::WebIdentityTokenFile, token_file)
            .with_config(Key::StsEndpoint, source(s3, credentials)?),
        Credentials::Task { path } => {
            builder.with_config(Key::ContainerCredentialsRelativeUri, path)
        }
        Credentials::Pod { url, token_file } => builder
            .with_config(Key::ContainerCredentialsFullUri, url)
            .with_config(Key::ContainerAuthorizationTokenFile, token_file),
        Credentials::Instance => builder.with_metadata_endpoint(INSTANCE_URL),
        _ => return None,
    })
}

const TASK_URL: &str = "http://169.254.170.2";
