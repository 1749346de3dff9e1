//! Creates the users of `odradek.initial.users`, once in the life of a cluster. That need not be at its beginning,
//! because a broker that has data can get logins later.

use config::logins::MechanismKind;

use super::credentials::{AlterCredentials, CredentialChange};
use super::notes::Note;
use super::{Controller, Decision};
use crate::image::ScramCredential;

impl Controller {
    /// A user who exists already keeps its password.
    pub(super) fn create_initial_users(&mut self) -> Decision<()> {
        let users = self.options.config.initial_credentials();
        let is_due = !users.is_empty() && !Note::InitialUsers.is_set(&self.image);
        if !is_due || !self.metadata_version().has_scram() {
            return Decision::unchanged(());
        }
        let missing = users.into_iter().filter(|it| !self.image.scram().has_user(&it.name));
        let changes = missing.map(|it| CredentialChange {
            user: it.name,
            mechanism: if it.mechanism == MechanismKind::ScramSha256 { 1 } else { 2 },
            credential: Some(ScramCredential {
                salt: it.salt,
                stored_key: it.stored_key,
                server_key: it.server_key,
                iterations: it.iterations.cast_signed(),
            }),
        });
        let request = AlterCredentials(changes.collect());
        let created = self.alter_credentials(&request).map(|outcomes| {
            for outcome in outcomes {
                if let Err(why) = outcome.result {
                    tracing::warn!("failed to create the initial user {}: {why}", outcome.user);
                }
            }
        });
        created.then(self.set_note(Note::InitialUsers, true))
    }
}
