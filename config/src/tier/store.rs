//! Finds the object store and its credentials in the static settings, and rejects what is not built.
//!
//! No message here shows a URL that was rejected, because people put keys into URLs.

use std::path::PathBuf;

use super::reader::{BACKEND, ENCRYPTION_KEY, Reader, URL, fault, is_name};
use super::{CloudConfig, StoreConfig, azure, gcs, s3};
use crate::keys::TierSettings;
use crate::layer::Layers;
use crate::listener::Fault;
use crate::location::unescaped;
use crate::notes::Notes;
use crate::providers::Variables;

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
    let (store, folder) = match place(settings)? {
        Place::Directory(_) if !settings.encryption_key.is_empty() => {
            return fault(ENCRYPTION_KEY, "a directory cannot encrypt; encrypt its file system");
        }
        Place::Directory(root) => (StoreConfig::Directory(root), String::new()),
        Place::Bucket { read, name, folder } => {
            let cloud = read(name, &Reader { settings, layers, variables, notes })?;
            let folder = if folder.is_empty() { String::new() } else { format!("{folder}/") };
            (StoreConfig::Cloud(Box::new(cloud)), folder)
        }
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
    Bucket { read: ReadBucket, name: &'a str, folder: &'a str },
}

/// Reads the settings of one service.
type ReadBucket = fn(&str, &Reader<'_>) -> Result<CloudConfig, Fault>;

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
        "s3.S3Storage" => {
            Ok(Place::Bucket { read: s3::read, name: &settings.s3_bucket, folder: "" })
        }
        "gcs.GcsStorage" if !is_name(&settings.gcs_bucket) => {
            fault(BACKEND, "GcsStorage needs a bucket's name in rsm.config.storage.gcs.bucket.name")
        }
        "gcs.GcsStorage" => {
            Ok(Place::Bucket { read: gcs::read, name: &settings.gcs_bucket, folder: "" })
        }
        "azure.AzureBlobStorage" if !is_name(&settings.azure_container) => fault(
            BACKEND,
            "AzureBlobStorage needs a name in rsm.config.storage.azure.container.name",
        ),
        "azure.AzureBlobStorage" => {
            Ok(Place::Bucket { read: azure::read, name: &settings.azure_container, folder: "" })
        }
        _ => fault(
            BACKEND,
            &format!(
                "{class} cannot be loaded; only S3Storage, GcsStorage, AzureBlobStorage and \
                 FileSystemStorage of Aiven's plug-in are built in"
            ),
        ),
    }
}

fn place_of_url(url: &str) -> Result<Place<'_>, Fault> {
    match url.split_once("://") {
        Some(("file", root)) if root.starts_with('/') => Ok(Place::Directory(unescaped(root))),
        Some(("file", _)) => fault(URL, "the path must be absolute, as in file:///srv/tier"),
        Some(("s3", rest)) => bucket(s3::read, rest, S3_FORM),
        Some(("gs", rest)) => bucket(gcs::read, rest, GCS_FORM),
        Some(("az", rest)) => bucket(azure::read, rest, AZURE_FORM),
        Some(("gcs", _)) => fault(URL, GCS_FORM),
        Some(("azure" | "abfs" | "abfss" | "wasb" | "wasbs", _)) => fault(URL, AZURE_FORM),
        _ => fault(URL, &format!("write {URL_FORMS}; a server belongs in odradek.tier.endpoint")),
    }
}

fn bucket<'a>(read: ReadBucket, path: &'a str, form: &str) -> Result<Place<'a>, Fault> {
    let (name, folder) = path.split_once('/').unwrap_or((path, ""));
    if !is_name(name) || folder.contains(['@', '?', '#']) {
        return fault(URL, form);
    }
    Ok(Place::Bucket { read, name, folder: folder.trim_end_matches('/') })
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
            "encryption by the broker is not built; let the object store encrypt the bucket, \
             or name its key in odradek.tier.encryption.key",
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
    // To ignore these would send requests another way than the operator wants.
    if let Some(key) = notes.idle.keys().find(|key| key.starts_with("rsm.config.storage.proxy.")) {
        let why = "a proxy for the object store is not built";
        return Err((BACKEND, format!("{key} cannot be set: {why}")));
    }
    Ok(())
}

const URL_FORMS: &str =
    "file:///DIRECTORY or s3://BUCKET/FOLDER, gs://BUCKET/FOLDER or az://CONTAINER/FOLDER";
const PLUG_IN: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
const S3_FORM: &str = "write s3://BUCKET or s3://BUCKET/FOLDER; the server belongs in \
    odradek.tier.endpoint, and the keys in odradek.tier.access.key.id and \
    odradek.tier.secret.access.key";
const GCS_FORM: &str = "write gs://BUCKET or gs://BUCKET/FOLDER";
const AZURE_FORM: &str = "write az://CONTAINER or az://CONTAINER/FOLDER; the account belongs in \
    odradek.tier.account.name, and a SAS token in odradek.tier.sas.token";
