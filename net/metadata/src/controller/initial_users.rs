//! The SCRAM users that the configuration gives a new cluster. They are among its first records, so a user who was
//! changed or removed later does not come back at a restart.

use config::Config;
use config::client::ClientLogin;
use config::initial_users::InitialUser;
use config::logins::MechanismKind;
use engine::rt::Rt;
use security::scram::{Credential, Hash};
use wire::record::metadata::{MetadataRecord, UserScramCredentialRecord};

/// The records that create the users. A password takes milliseconds, so call it before the node serves.
pub(super) fn records(rt: &Rt, config: &Config) -> Vec<MetadataRecord> {
    let with_passwords = config.initial_users().iter().map(|login| salted(rt, login));
    with_passwords.chain(config.initial_credentials()).map(record).collect()
}

fn salted(rt: &Rt, login: &ClientLogin) -> InitialUser {
    let (hash, mut salt) = (hash_of(login.mechanism), vec![0; SALT_LEN]);
    rt.fill_random(&mut salt);
    let salted = hash.salt_password(login.password.reveal(), &salt, ITERATIONS);
    let Credential { salt, iterations, stored_key, server_key } =
        Credential::new(hash, salt, ITERATIONS, &salted);
    let (name, mechanism) = (login.user.clone(), login.mechanism);
    InitialUser { name, mechanism, iterations, salt, stored_key, server_key }
}

fn record(user: InitialUser) -> MetadataRecord {
    let InitialUser { name, mechanism, iterations, salt, stored_key, server_key } = user;
    let (mechanism, iterations) = (hash_of(mechanism).mechanism_id(), iterations.cast_signed());
    UserScramCredentialRecord { name, mechanism, salt, stored_key, server_key, iterations }.into()
}

fn hash_of(mechanism: MechanismKind) -> Hash {
    if mechanism == MechanismKind::ScramSha256 { Hash::Sha256 } else { Hash::Sha512 }
}

/// `kafka-storage format --add-scram` chooses the same iterations and length of salt.
const ITERATIONS: u32 = 4096;
const SALT_LEN: usize = 25;
