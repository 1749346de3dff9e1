//! The settings of a bucket on Google Cloud Storage.

use super::reader::{ENCRYPTION_KEY, Reader, SOURCE, URL, fault, server};
use super::{CloudConfig, Credentials, Service};
use crate::listener::Fault;

pub(super) fn read(bucket: &str, reader: &Reader<'_>) -> Result<CloudConfig, Fault> {
    reader.reject_unknown(|key| key.starts_with("gcs."), "it is not supported")?;
    let (key, endpoint) = match (&*reader.settings.endpoint, &*reader.settings.gcs_endpoint) {
        ("", "") => (URL, "https://storage.googleapis.com"),
        ("", endpoint) => ("rsm.config.storage.gcs.endpoint.url", endpoint),
        (endpoint, _) => ("odradek.tier.endpoint", endpoint),
    };
    let Some((scheme, authority, _)) = server(endpoint) else {
        return fault(key, "write https://HOST or http://HOST, with an optional :PORT and no path");
    };
    if !reader.settings.encryption_key.is_empty() && !is_kms_key(&reader.settings.encryption_key) {
        return fault(ENCRYPTION_KEY, "write projects/P/locations/L/keyRings/R/cryptoKeys/K");
    }
    reader.finish(Service::Gcs, bucket, format!("{scheme}://{authority}"), credentials(reader)?)
}

fn is_kms_key(name: &str) -> bool {
    let parts: Vec<_> = name.split('/').collect();
    matches!(parts[..], ["projects", _, "locations", _, "keyRings", _, "cryptoKeys", _])
        && !parts.contains(&"")
}

fn credentials(reader: &Reader<'_>) -> Result<Credentials, Fault> {
    let settings = reader.settings;
    let source = &*settings.credentials;
    let json = reader.secret(&["rsm.config.storage.gcs.credentials.json"]);
    let has_other = source != "keys" || json.is_some();
    if let Some(file) = reader.file(&settings.gcs_credentials_file, has_other)? {
        return Ok(file);
    }
    match (source, json) {
        ("keys", Some(json)) => Ok(Credentials::Json(json.into())),
        ("keys", None) if !reader.layers.fixed.contains_key(DEFAULT) => {
            reader.wrong(&format!("Google Cloud Storage has no credentials; {REMEDY}"))
        }
        ("keys", None) if settings.gcs_searches_credentials => {
            fault(DEFAULT, &format!("the broker does not search for credentials; {REMEDY}"))
        }
        ("keys", None) => Ok(Credentials::Anonymous),
        (_, Some(_)) => {
            fault(SOURCE, &format!("a key is set beside the source `{source}`; remove one"))
        }
        ("environment", None) => {
            Ok(Credentials::File(reader.needed("GOOGLE_APPLICATION_CREDENTIALS")?.into()))
        }
        ("instance", None) => Ok(Credentials::Instance),
        _ => fault(SOURCE, &format!("Google has no source `{source}`; on GKE, use `instance`")),
    }
}

const DEFAULT: &str = "rsm.config.storage.gcs.credentials.default";
const REMEDY: &str = "set odradek.tier.credentials.file, or name another source in \
    odradek.tier.credentials: environment or instance";
