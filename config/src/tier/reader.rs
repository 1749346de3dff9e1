//! What the settings of S3, Google Cloud Storage and Azure Blob Storage have in common.

use std::path::PathBuf;

use super::{CloudConfig, Credentials, Service};
use crate::keys::{self, TierSettings};
use crate::layer::Layers;
use crate::listener::Fault;
use crate::notes::Notes;
use crate::providers::Variables;
use crate::secret::redact;

pub(super) struct Reader<'a> {
    pub(super) settings: &'a TierSettings,
    pub(super) layers: &'a Layers,
    pub(super) variables: &'a Variables,
    pub(super) notes: &'a Notes,
}

impl Reader<'_> {
    /// Adds the settings that every service has.
    pub(super) fn finish(
        &self,
        service: Service,
        bucket: &str,
        endpoint: String,
        credentials: Credentials,
    ) -> Result<CloudConfig, Fault> {
        let settings = self.settings;
        let (bytes, least) = (settings.memory_bytes, 4 * service.part_bytes_min());
        if bytes < least {
            let whose = if matches!(service, Service::S3(_)) { "S3's" } else { "the store's" };
            let why = format!("{bytes} is too little for {whose} parts; set at least {least}");
            return fault("odradek.tier.memory.bytes", &why);
        }
        let has_profiles =
            matches!((&service, &credentials), (Service::S3(_), Credentials::File(_)));
        if !settings.credentials_profile.is_empty() && !has_profiles {
            let why = "only a file with credentials for S3 has profiles; set \
                       odradek.tier.credentials.file, or remove this key";
            return fault("odradek.tier.credentials.profile", why);
        }
        if !fits_header(&settings.encryption_key) {
            return fault(ENCRYPTION_KEY, "write the key's name, in ASCII and without spaces");
        }
        Ok(CloudConfig {
            service,
            bucket: bucket.to_owned(),
            endpoint,
            credentials,
            ca_file: first(&[&settings.ca_file]).map(PathBuf::from),
            encryption_key: first(&[&settings.encryption_key]).map(str::to_owned),
            request_timeout_ms: settings.request_timeout_ms,
        })
    }

    /// The value of the first of these keys that is set.
    pub(super) fn secret(&self, names: &[&str]) -> Option<String> {
        let rows = names.iter().filter_map(|name| keys::broker_key(name));
        rows.filter_map(|row| self.layers.effective(row).text()).find(|it| !it.is_empty())
    }

    pub(super) fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).filter(|it| !it.is_empty()).cloned()
    }

    /// A variable without which the named source does not work.
    pub(super) fn needed(&self, name: &str) -> Result<String, Fault> {
        let source = &self.settings.credentials;
        self.variable(name)
            .ok_or_else(|| (SOURCE, format!("{SOURCE}: the source `{source}` needs ${name}")))
    }

    /// The file that our key or else the plug-in's names. It must be the only source.
    pub(super) fn file(
        &self,
        plug_ins: &str,
        has_other: bool,
    ) -> Result<Option<Credentials>, Fault> {
        let path = first(&[&self.settings.credentials_file, plug_ins]);
        if path.is_some() && has_other {
            return self.wrong("a file with credentials is set beside another source; remove one");
        }
        Ok(path.map(|path| Credentials::File(path.into())))
    }

    /// Rejects the unknown keys of the plug-in's backend that `matters` picks by the rest of their names.
    pub(super) fn reject_unknown(&self, matters: fn(&str) -> bool, why: &str) -> Result<(), Fault> {
        let mut unknown = self.notes.idle.keys();
        match unknown.find(|key| key.strip_prefix(STORAGE).is_some_and(matters)) {
            Some(key) => self.wrong(&format!("{} cannot be set: {why}", redact(key))),
            None => Ok(()),
        }
    }

    /// A fault at the key that names the store.
    pub(super) fn wrong<T>(&self, why: &str) -> Result<T, Fault> {
        Err((if self.settings.url.is_empty() { BACKEND } else { URL }, why.to_owned()))
    }
}

/// The first text that is not empty.
pub(super) fn first<'a>(texts: &[&'a str]) -> Option<&'a str> {
    texts.iter().copied().find(|it| !it.is_empty())
}

pub(super) fn fits_header(text: &str) -> bool {
    text.bytes().all(|it| it.is_ascii_graphic())
}

/// Whether the text can be a bucket, a region or a host in a URL.
pub(super) fn is_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_alphanumeric() || b".-_".contains(&it))
}

/// The scheme, the host with its port, and the host of a URL that has nothing else.
pub(super) fn server(url: &str) -> Option<(&str, &str, &str)> {
    let (scheme, rest) = url.split_once("://").filter(|(it, _)| matches!(*it, "http" | "https"))?;
    let authority = rest.trim_end_matches('/');
    let host = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
        Some((host, port)) => port.parse::<u16>().ok().map(|_| host)?,
        None => authority,
    };
    let inner = host.strip_circumfix('[', ']');
    let is_host = inner.map_or(is_name(host), |it| it.parse::<std::net::Ipv6Addr>().is_ok());
    is_host.then_some((scheme, authority, host))
}

pub(super) fn fault<T>(key: &'static str, why: &str) -> Result<T, Fault> {
    Err((key, format!("{key}: {why}")))
}

pub(super) const URL: &str = "odradek.tier.url";
pub(super) const BACKEND: &str = "rsm.config.storage.backend.class";
pub(super) const SOURCE: &str = "odradek.tier.credentials";
pub(super) const ENCRYPTION_KEY: &str = "odradek.tier.encryption.key";
const STORAGE: &str = "rsm.config.storage.";
