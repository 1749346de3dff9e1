//! AlterClientQuotas: sets and removes quotas for users, clients and IP addresses (KIP-546).

use std::net::IpAddr;

use wire::record::metadata::{ClientQuotaRecord, EntityData, MetadataRecord};

use super::{Controller, Decision, ErrorKind, Rejection, STRING_LEN_MAX};
use crate::image::QuotaEntity;

/// Quotas to set and to remove.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AlterQuotas {
    /// The changes, by quota entity.
    pub changes: Vec<QuotaChange>,
    /// Only validate the changes, without applying them.
    pub validate_only: bool,
}

/// Changes for one entity: all of them or none.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QuotaChange {
    /// The entity's types, each with a name, or with `None` for the default entity.
    pub entity: Vec<(String, Option<String>)>,
    /// Keys with their new limits; `None` removes one.
    pub limits: Vec<(String, Option<f64>)>,
}

/// The result for one entity.
pub type QuotaAltered = Result<(), Rejection>;

impl Controller {
    /// Sets and removes quotas. Unchanged values are not written again.
    pub fn alter_quotas(&mut self, request: &AlterQuotas) -> Decision<Vec<QuotaAltered>> {
        let mut records = Vec::new();
        let outcomes = request.changes.iter().map(|change| {
            change.check()?;
            records.extend(self.altered(change));
            Ok(())
        });
        let outcomes = outcomes.collect();
        if request.validate_only {
            records.clear();
        }
        self.decide(records, outcomes)
    }

    fn altered(&self, change: &QuotaChange) -> Vec<MetadataRecord> {
        let parts = change.entity.iter();
        let entity: QuotaEntity = parts
            .map(|(kind, name)| (kind.as_str().into(), name.as_deref().map(Into::into)))
            .collect();
        let known = self.image.quotas().get(&entity);
        let news = change.limits.iter().filter(|(key, limit)| {
            known.and_then(|known| known.get(key.as_str())).copied() != *limit
        });
        let record = |(key, limit): &(String, Option<f64>)| {
            let parts = entity.iter().map(|(kind, name)| EntityData {
                entity_type: kind.to_string(),
                entity_name: name.as_deref().map(str::to_owned),
            });
            let (value, remove) = (limit.unwrap_or_default(), limit.is_none());
            ClientQuotaRecord { entity: parts.collect(), key: key.clone(), value, remove }.into()
        };
        news.map(record).collect()
    }
}

impl QuotaChange {
    fn check(&self) -> Result<(), Rejection> {
        let reject = |text: String| Err(Rejection::new(ErrorKind::InvalidRequest, text));
        if self.entity.is_empty() {
            return reject("Invalid empty client quota entity".to_owned());
        }
        for (at, (kind, name)) in self.entity.iter().enumerate() {
            if !matches!(kind.as_str(), USER | CLIENT | IP) {
                return reject(format!("Unhandled client quota entity type: {kind}"));
            }
            if self.entity[..at].iter().any(|(other, _)| other == kind) {
                return reject(format!("The entity type {kind} appears twice"));
            }
            match name.as_deref() {
                Some("") => return reject(format!("Empty {kind} not supported")),
                Some(name) if name.len() > STRING_LEN_MAX => {
                    return reject(format!("The name of the {kind} is too long"));
                }
                // Accept only addresses. Kafka resolves a host name and limits the address that it
                // had at that time.
                Some(name) if kind == IP && name.parse::<IpAddr>().is_err() => {
                    return reject(format!("{name} is not a valid IP"));
                }
                _ => {}
            }
        }
        let is_ip = self.entity.iter().any(|(kind, _)| kind == IP);
        if is_ip && self.entity.len() > 1 {
            return reject("An ip entity must have no user and no client-id".to_owned());
        }
        self.limits.iter().try_for_each(|(key, limit)| check_limit(is_ip, key, *limit))
    }
}

fn check_limit(is_ip: bool, key: &str, limit: Option<f64>) -> Result<(), Rejection> {
    let keys = if is_ip { KEYS_OF_IPS } else { KEYS };
    let text = match (keys.iter().find(|(name, _)| *name == key), limit) {
        (None, _) => {
            let known: Vec<&str> = keys.iter().map(|(name, _)| *name).collect();
            format!("Invalid configuration key {key}; the valid keys are {}", known.join(", "))
        }
        (Some(_), None) => return Ok(()),
        // This rejects NaN too.
        (Some(_), Some(limit)) if !(limit > 0.0 && limit.is_finite()) => {
            format!("Quota {key} must be greater than 0")
        }
        (Some((_, whole)), Some(limit)) if *whole && limit.fract() != 0.0 => {
            format!("Quota {key} must be a whole number, not {limit}")
        }
        (Some(_), Some(_)) => return Ok(()),
    };
    Err(Rejection::new(ErrorKind::InvalidRequest, text))
}

const USER: &str = "user";
const CLIENT: &str = "client-id";
const IP: &str = "ip";
/// The quota keys for users and clients, and whether each requires a whole number.
const KEYS: &[(&str, bool)] = &[
    ("producer_byte_rate", true),
    ("consumer_byte_rate", true),
    ("request_percentage", false),
    ("controller_mutation_rate", false),
];
/// The quota keys for IP addresses.
const KEYS_OF_IPS: &[(&str, bool)] = &[("connection_creation_rate", true)];

#[cfg(test)]
mod tests;
