//! Finds the object store and its credentials in the static settings, and rejects what is not built.
//!
//! No message here shows a URL that was rejected, because people put keys into URLs.

use std::path::PathBuf;

use super::{Credentials, S3Config, StoreConfig};
use crate::keys::{self, TierSettings};
use crate::layer::Layers;
use crate::listener::Fault;
use crate::location::unescaped;
use crate::notes::Notes;
use crate::providers::Variables;
use crate::secret::Secret;

/// Where the objects are.
#[derive(Clone, Debug)]
pub(crate) struct Location {
    pub(crate) store: StoreConfig,
    pub(crate) prefix: String,
}

/// A broker's object store, or `None` if tiered storage is off.
pub(crate) fn locate(
    layers: &Layers,
    variables: &Variables,
    notes: &Notes,
) -> Result<Option<Location>, Fault> {
    let settings = &TierSettings::read(|key| layers.effective(key));
    if !settings.is_on() {
        return Ok(None);
    }
    reject_unbuilt(settings, notes)?;
    let s3 = |bucket| s3(bucket, settings, layers, variables).map(Box::new).map(StoreConfig::S3);
    let (store, folder) = match place(settings)? {
        Place::Directory(root) => (StoreConfig::Directory(root), String::new()),
        Place::Bucket { name, folder: "" } => (s3(name)?, String::new()),
        Place::Bucket { name, folder } => (s3(name)?, format!("{folder}/")),
    };
    let prefix = folder + &settings.key_prefix;
    let mut folders = prefix.split('/').rev().skip(1);
    if folders.any(|it| matches!(it, "" | "." | "..")) || prefix.contains(char::is_control) {
        let key = if settings.key_prefix.is_empty() { URL } else { "rsm.config.key.prefix" };
        return fault(key, "no folder in the objects' prefix may be empty, `.` or `..`");
    }
    Ok(Some(Location { store, prefix }))
}

enum Place<'a> {
    Directory(PathBuf),
    Bucket { name: &'a str, folder: &'a str },
}

fn place(settings: &TierSettings) -> Result<Place<'_>, Fault> {
    let class = settings.backend_class.as_str();
    if !settings.url.is_empty() {
        return match class {
            "" => place_of_url(&settings.url),
            _ => fault(URL, &format!("{BACKEND} names a store too; remove one of the two keys")),
        };
    }
    match class.strip_prefix("io.aiven.kafka.tieredstorage.storage.").unwrap_or(class) {
        "" => fault(
            "remote.log.storage.system.enable",
            &format!("no object store is named; set {URL} to {URL_FORMS}, or set {BACKEND}"),
        ),
        "filesystem.FileSystemStorage" if settings.root.is_empty() => {
            fault(BACKEND, "FileSystemStorage needs a directory in rsm.config.storage.root")
        }
        "filesystem.FileSystemStorage" => Ok(Place::Directory(PathBuf::from(&settings.root))),
        "s3.S3Storage" if !is_name(&settings.s3_bucket) => {
            fault(BACKEND, "S3Storage needs a bucket's name in rsm.config.storage.s3.bucket.name")
        }
        "s3.S3Storage" => Ok(Place::Bucket { name: &settings.s3_bucket, folder: "" }),
        "gcs.GcsStorage" => fault(BACKEND, NO_GCS),
        "azure.AzureBlobStorage" => fault(BACKEND, NO_AZURE),
        _ => fault(
            BACKEND,
            &format!(
                "{class} cannot be loaded; only S3Storage and FileSystemStorage of Aiven's plug-in \
                 are built in"
            ),
        ),
    }
}

fn place_of_url(url: &str) -> Result<Place<'_>, Fault> {
    match url.split_once("://") {
        Some(("file", root)) if root.starts_with('/') => Ok(Place::Directory(unescaped(root))),
        Some(("file", _)) => fault(URL, "the path must be absolute, as in file:///srv/tier"),
        Some(("s3", rest)) => {
            let (name, folder) = rest.split_once('/').unwrap_or((rest, ""));
            if !is_name(name) || folder.contains(['@', '?', '#']) {
                let why = "write s3://BUCKET or s3://BUCKET/FOLDER; the server belongs in \
                           odradek.tier.endpoint, and the keys in odradek.tier.access.key.id and \
                           odradek.tier.secret.access.key";
                return fault(URL, why);
            }
            Ok(Place::Bucket { name, folder: folder.trim_end_matches('/') })
        }
        Some(("gs" | "gcs", _)) => fault(URL, NO_GCS),
        Some(("az" | "azure" | "abfs" | "abfss" | "wasb" | "wasbs", _)) => fault(URL, NO_AZURE),
        _ => fault(URL, &format!("write {URL_FORMS}; a server belongs in odradek.tier.endpoint")),
    }
}

/// Whether the text can be a bucket, a region or a host in a URL.
fn is_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_alphanumeric() || b".-_".contains(&it))
}

fn reject_unbuilt(settings: &TierSettings, notes: &Notes) -> Result<(), Fault> {
    let defaults = TierSettings::read(crate::Key::default_value);
    let manager = settings.manager_class.as_deref().filter(|it| !it.is_empty() && *it != PLUG_IN);
    if let Some(class) = manager {
        let why = format!("{class} cannot be loaded; only the format of {PLUG_IN} is built in");
        return fault("remote.log.storage.manager.class.name", &why);
    }
    let unbuilt = [
        (
            "remote.log.metadata.manager.class.name",
            settings.metadata_class != defaults.metadata_class,
            "Java classes cannot be loaded; only Kafka's default, which uses a topic, is built in",
        ),
        (
            "remote.log.storage.manager.impl.prefix",
            settings.manager_prefix != defaults.manager_prefix,
            "another prefix is not supported; let the plug-in's keys begin with rsm.config.",
        ),
        (
            "remote.log.metadata.manager.impl.prefix",
            settings.metadata_prefix != defaults.metadata_prefix,
            "another prefix is not supported; let those keys begin with rlmm.config.",
        ),
        (
            "rsm.config.encryption.enabled",
            settings.encryption,
            "encryption by the broker is not built; let the object store encrypt the bucket",
        ),
        (
            "rsm.config.segment.format",
            !settings.segment_format.eq_ignore_ascii_case("kafka"),
            "the Iceberg format is not supported; only `kafka` is",
        ),
        (
            "rsm.config.storage.aws.certificate.check.enabled",
            !settings.aws_checks_certificate,
            "certificates are always checked; name the server's authority in odradek.tier.ca.file",
        ),
    ];
    if let Some((key, _, why)) = unbuilt.into_iter().find(|(_, is_set, _)| *is_set) {
        return fault(key, why);
    }
    // To ignore these would send requests another way, or as somebody else, than the operator wants.
    for (prefix, why) in [
        ("rsm.config.storage.proxy.", "a proxy for the object store is not built"),
        (
            "rsm.config.storage.aws.credentials.file",
            "use a config provider to read keys from a file",
        ),
    ] {
        if let Some(key) = notes.idle.keys().find(|key| key.starts_with(prefix)) {
            return Err((BACKEND, format!("{key} cannot be set: {why}")));
        }
    }
    Ok(())
}

fn s3(
    bucket: &str,
    settings: &TierSettings,
    layers: &Layers,
    variables: &Variables,
) -> Result<S3Config, Fault> {
    let (key, region) = match (&*settings.region, &*settings.s3_region) {
        ("", "") => (URL, "us-east-1"),
        ("", region) => ("rsm.config.storage.s3.region", region),
        (region, _) => ("odradek.tier.region", region),
    };
    if !is_name(region) {
        return fault(key, "write a region's name, such as eu-central-1");
    }
    let country = if region.starts_with("cn-") { ".cn" } else { "" };
    let amazon = format!("https://s3.{region}.amazonaws.com{country}");
    let (key, endpoint) = match (&*settings.endpoint, &*settings.s3_endpoint) {
        ("", "") => (key, &*amazon),
        ("", endpoint) => ("rsm.config.storage.s3.endpoint.url", endpoint),
        (endpoint, _) => ("odradek.tier.endpoint", endpoint),
    };
    let Some((scheme, authority, host)) = server(endpoint) else {
        return fault(key, "write https://HOST or http://HOST, with an optional :PORT and no path");
    };
    // Amazon's certificate does not cover a bucket with a dot, and an IP address has no subdomains.
    let is_address = host.starts_with('[') || host.parse::<std::net::Ipv4Addr>().is_ok();
    let is_path_style = match layers.fixed.contains_key(PATH_STYLE) {
        true => settings.s3_path_style || is_address,
        false => !host.ends_with(".amazonaws.com") || bucket.contains('.'),
    };
    if settings.part_bytes < S3_PART_BYTES_MIN {
        let why = format!("{} is less than S3's {S3_PART_BYTES_MIN}", settings.part_bytes);
        return fault("rsm.config.storage.s3.multipart.upload.part.size", &why);
    }
    if settings.memory_bytes < 4 * S3_PART_BYTES_MIN {
        let (bytes, least) = (settings.memory_bytes, 4 * S3_PART_BYTES_MIN);
        let why = format!("{bytes} is too little for S3's parts; set at least {least}");
        return fault("odradek.tier.memory.bytes", &why);
    }
    Ok(S3Config {
        bucket: bucket.to_owned(),
        region: region.to_owned(),
        endpoint: match is_path_style {
            true => format!("{scheme}://{authority}"),
            false => format!("{scheme}://{bucket}.{authority}"),
        },
        is_path_style,
        credentials: credentials(settings, layers, variables)?,
        ca_file: (!settings.ca_file.is_empty()).then(|| PathBuf::from(&settings.ca_file)),
        storage_class: storage_class(&settings.s3_storage_class)?,
        sends_checksums: settings.aws_sends_checksums,
        request_timeout_ms: settings.request_timeout_ms,
    })
}

/// `None` for the bucket's default.
fn storage_class(class: &str) -> Result<Option<String>, Fault> {
    const KEY: &str = "rsm.config.storage.s3.storage.class";
    if !is_name(class) {
        return fault(KEY, "write a name, such as STANDARD_IA");
    }
    if ["GLACIER", "DEEP_ARCHIVE"].iter().any(|it| it.eq_ignore_ascii_case(class)) {
        let why = format!(
            "consumers cannot read objects of the class {class}; use STANDARD_IA or GLACIER_IR"
        );
        return fault(KEY, &why);
    }
    Ok((class != "STANDARD").then(|| class.to_owned()))
}

/// The scheme, the host with its port, and the host of a URL that has nothing else.
fn server(url: &str) -> Option<(&str, &str, &str)> {
    let (scheme, rest) = url.split_once("://").filter(|(it, _)| matches!(*it, "http" | "https"))?;
    let authority = rest.trim_end_matches('/');
    let host = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
        Some((host, port)) => port.parse::<u16>().ok().map(|_| host)?,
        None => authority,
    };
    let inner = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let is_host = inner.map_or(is_name(host), |it| it.parse::<std::net::Ipv6Addr>().is_ok());
    is_host.then_some((scheme, authority, host))
}

fn credentials(
    settings: &TierSettings,
    layers: &Layers,
    variables: &Variables,
) -> Result<Credentials, Fault> {
    let (key, source) = source(settings)?;
    let variable = |name: &str| variables.get(name).filter(|it| !it.is_empty()).cloned();
    let needed = |name: &str| {
        variable(name).ok_or_else(|| (key, format!("{key}: the source `{source}` needs ${name}")))
    };
    let secret = |names: &[&str]| {
        let rows = names.iter().filter_map(|name| keys::broker_key(name));
        rows.filter_map(|row| layers.effective(row).text()).find(|it| !it.is_empty())
    };
    let id = secret(&[KEY_ID, "rsm.config.storage.aws.access.key.id"]);
    let of_id = secret(&[KEY_SECRET, "rsm.config.storage.aws.secret.access.key"]);
    let keys = |id: String, secret: String, token: Option<String>| {
        if !id.bytes().chain(token.iter().flat_map(|it| it.bytes())).all(|it| it.is_ascii_graphic())
        {
            return fault(
                key,
                "the access key's id or session token has a space or another character that a header cannot hold",
            );
        }
        Ok(Credentials::Keys {
            id: id.into(),
            secret: secret.into(),
            token: token.map(Secret::from),
        })
    };
    match (source, id, of_id) {
        ("keys", Some(id), Some(of_id)) => {
            keys(id, of_id, secret(&["rsm.config.storage.aws.session.token"]))
        }
        ("keys", ..) => Err((
            if settings.url.is_empty() { BACKEND } else { URL },
            format!(
                "the S3 store has no credentials; set both {KEY_ID} and {KEY_SECRET}, or name \
                 another source in {SOURCE}: environment, web-identity, container or instance"
            ),
        )),
        (_, Some(_), _) | (_, _, Some(_)) => {
            fault(key, &format!("an access key is set beside the source `{source}`; remove one"))
        }
        ("environment", ..) => keys(
            needed("AWS_ACCESS_KEY_ID")?,
            needed("AWS_SECRET_ACCESS_KEY")?,
            variable("AWS_SESSION_TOKEN"),
        ),
        ("web-identity", ..) => Ok(Credentials::WebIdentity {
            role: needed("AWS_ROLE_ARN")?,
            token_file: needed("AWS_WEB_IDENTITY_TOKEN_FILE")?,
        }),
        ("container", ..) => match variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
            Some(path) => Ok(Credentials::Task { path }),
            None => Ok(Credentials::Pod {
                url: needed("AWS_CONTAINER_CREDENTIALS_FULL_URI")?,
                token_file: needed("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")?,
            }),
        },
        ("instance", ..) => Ok(Credentials::Instance),
        _ => unreachable!("the key's row lists the sources"),
    }
}

/// The source of credentials, with the key that names it.
fn source(settings: &TierSettings) -> Result<(&'static str, &str), Fault> {
    const CLASS: &str = "rsm.config.storage.aws.credentials.provider.class";
    let class = &settings.aws_provider_class;
    if class.is_empty() || settings.credentials != "keys" {
        return Ok((SOURCE, &settings.credentials));
    }
    let source = match class.strip_prefix("software.amazon.awssdk.auth.credentials.") {
        Some("EnvironmentVariableCredentialsProvider") => "environment",
        Some("WebIdentityTokenFileCredentialsProvider") => "web-identity",
        Some("ContainerCredentialsProvider") => "container",
        Some("InstanceProfileCredentialsProvider") => "instance",
        _ => {
            return fault(CLASS, &format!("{class} cannot be loaded; name one source in {SOURCE}"));
        }
    };
    Ok((CLASS, source))
}

fn fault<T>(key: &'static str, why: &str) -> Result<T, Fault> {
    Err((key, format!("{key}: {why}")))
}

const URL: &str = "odradek.tier.url";
const URL_FORMS: &str = "file:///DIRECTORY or s3://BUCKET/FOLDER";
const BACKEND: &str = "rsm.config.storage.backend.class";
const PATH_STYLE: &str = "rsm.config.storage.s3.path.style.access.enabled";
const SOURCE: &str = "odradek.tier.credentials";
const KEY_ID: &str = "odradek.tier.access.key.id";
const KEY_SECRET: &str = "odradek.tier.secret.access.key";
const PLUG_IN: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
const NO_GCS: &str = "Google Cloud Storage is not built; use an S3-compatible store or a directory";
const NO_AZURE: &str = "Azure Blob Storage is not built; use an S3-compatible store or a directory";
const S3_PART_BYTES_MIN: u64 = 5 << 20;
