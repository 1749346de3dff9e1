//! AlterUserScramCredentials: sets and deletes SCRAM credentials (KIP-554).

use lean::{SortedMap, SortedSet};
use wire::record::metadata::{
    MetadataRecord, RemoveUserScramCredentialRecord, UserScramCredentialRecord,
};

use super::{Controller, Decision, ErrorKind, Rejection, STRING_LEN_MAX};
use crate::image::ScramCredential;

/// Credentials to set and to remove.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterCredentials(pub Vec<CredentialChange>);

/// One user's credential for one mechanism.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CredentialChange {
    pub user: String,
    /// 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
    pub mechanism: i8,
    /// The new credential; `None` deletes the existing one.
    pub credential: Option<ScramCredential>,
}

/// The result for one user, whose changes are all applied or all rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CredentialOutcome {
    pub user: String,
    pub result: Result<(), Rejection>,
}

impl AlterCredentials {
    /// The distinct users that the request names.
    #[must_use]
    pub fn users(&self) -> SortedSet<String> {
        self.0.iter().map(|change| change.user.clone()).collect()
    }
}

impl Controller {
    /// Sets and deletes credentials. Unlike Kafka, it accepts both mechanisms of a user in one
    /// request, as `kafka-configs` sends them. A user who loses the last credential also loses its
    /// delegation tokens.
    pub fn alter_credentials(
        &mut self,
        request: &AlterCredentials,
    ) -> Decision<Vec<CredentialOutcome>> {
        let mut by_user: SortedMap<&str, Vec<&CredentialChange>> = SortedMap::new();
        for change in &request.0 {
            by_user.entry(&change.user).or_default().push(change);
        }
        let mut records = Vec::new();
        let outcomes = by_user.into_iter().map(|(user, changes)| {
            let changed: Result<Vec<_>, _> = (0..changes.len())
                .map(|at| self.alter_credential(&changes[..at], changes[at]))
                .collect();
            let result = changed.map(|changed| records.extend(changed));
            CredentialOutcome { user: user.to_owned(), result }
        });
        let outcomes = outcomes.collect();
        let removed = self.removed_users(&records);
        records.extend(self.remove_tokens_of(&removed));
        self.decide(records, outcomes)
    }

    /// The principals whom these records leave without a credential.
    fn removed_users(&self, records: &[MetadataRecord]) -> SortedSet<String> {
        let mut after = self.image.clone();
        for record in records {
            after.replay(record).expect("the records follow from this image");
        }
        let names = records.iter().filter_map(|record| match record {
            MetadataRecord::RemoveUserScramCredential(it) => Some(&it.name),
            _ => None,
        });
        names.filter(|it| !after.scram().has_user(it)).map(|it| format!("User:{it}")).collect()
    }

    fn alter_credential(
        &self,
        before: &[&CredentialChange],
        change: &CredentialChange,
    ) -> Result<MetadataRecord, Rejection> {
        let reject = |kind, text: &str| Err(Rejection::new(kind, text));
        let CredentialChange { user, mechanism, credential } = change;
        if !self.metadata_version().has_scram() {
            let text =
                "This metadata.version does not support SCRAM; upgrade it to 3.5-IV2 or later";
            return reject(ErrorKind::UnsupportedVersion, text);
        }
        if user.is_empty() {
            return reject(ErrorKind::UnacceptableCredential, "Username must not be empty");
        }
        if !matches!(mechanism, 1 | 2) {
            return reject(ErrorKind::UnsupportedSaslMechanism, "Unknown SCRAM mechanism");
        }
        if before.iter().any(|other| other.mechanism == *mechanism) {
            let text = "A user credential cannot be altered twice in the same request";
            return reject(ErrorKind::DuplicateResource, text);
        }
        let Some(credential) = credential else {
            if self.image.scram().get(*mechanism, user).is_none() {
                let text = "Attempt to delete a user credential that does not exist";
                return reject(ErrorKind::ResourceNotFound, text);
            }
            let (name, mechanism) = (user.clone(), *mechanism);
            return Ok(RemoveUserScramCredentialRecord { name, mechanism }.into());
        };
        let fault = match credential {
            _ if user.len() > STRING_LEN_MAX => Some("Username is too long"),
            it if it.iterations < ITERATIONS_MIN => Some("Too few iterations"),
            it if it.iterations > ITERATIONS_MAX => Some("Too many iterations"),
            it if it.stored_key.is_empty() => Some("The salted password must not be empty"),
            it if it.salt.len() > SALT_LEN_MAX => Some("The salt is longer than 1024 bytes"),
            _ => None,
        };
        if let Some(fault) = fault {
            return reject(ErrorKind::UnacceptableCredential, fault);
        }
        Ok(UserScramCredentialRecord {
            name: user.clone(),
            mechanism: *mechanism,
            salt: credential.salt.clone(),
            stored_key: credential.stored_key.clone(),
            server_key: credential.server_key.clone(),
            iterations: credential.iterations,
        }
        .into())
    }
}

const ITERATIONS_MIN: i32 = 4096;
const ITERATIONS_MAX: i32 = 16_384;
/// The salt is limited because it is sent in every login.
const SALT_LEN_MAX: usize = 1024;

#[cfg(test)]
mod tests;
