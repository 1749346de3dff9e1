//! The SCRAM users that the configuration gives a new cluster.

use config::client::ClientLogin;
use config::logins::MechanismKind;
use engine::rt::Rt;
use security::scram::{Credential, Hash};
use wire::record::metadata::{MetadataRecord, UserScramCredentialRecord};

/// The record that creates a user. It takes milliseconds, so call it before the node serves.
pub(super) fn record(rt: &Rt, login: &ClientLogin) -> MetadataRecord {
    let (hash, mechanism) = match login.mechanism {
        MechanismKind::ScramSha256 => (Hash::Sha256, 1),
        _ => (Hash::Sha512, 2),
    };
    let mut salt = vec![0; SALT_LEN];
    rt.fill_random(&mut salt);
    let salted = hash.salt_password(login.password.reveal(), &salt, ITERATIONS.into());
    let Credential { salt, stored_key, server_key, .. } =
        Credential::new(hash, salt, ITERATIONS.into(), &salted);
    let (name, iterations) = (login.user.clone(), ITERATIONS.into());
    UserScramCredentialRecord { name, mechanism, salt, stored_key, server_key, iterations }.into()
}

/// `kafka-storage format --add-scram` chooses the same iterations and length of salt.
const ITERATIONS: u16 = 4096;
const SALT_LEN: usize = 25;
