//! `odradek.initial.users`: the SCRAM credentials with which a new cluster begins.
//!
//! An entry holds what the metadata would store, so nobody can log in with a copy of a node's settings.

use std::fmt::Write as _;

use crate::error::Problem;
use crate::sasl::MechanismKind;
use crate::value::Value;

/// One user's credential for one SCRAM mechanism.
#[derive(Clone, PartialEq, Eq)]
pub struct InitialUser {
    pub name: String,
    pub mechanism: MechanismKind,
    pub iterations: u32,
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

impl std::fmt::Debug for InitialUser {
    /// Omits the keys, because passwords can be guessed against them.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("InitialUser").field("name", &self.name).finish_non_exhaustive()
    }
}

impl InitialUser {
    /// The entry for the key's list.
    #[must_use]
    pub fn entry(&self) -> String {
        let mut text = format!("{}:{}:{}", self.name, self.mechanism.name(), self.iterations);
        for bytes in [&self.salt, &self.stored_key, &self.server_key] {
            text.push(':');
            for byte in bytes {
                let _ = write!(text, "{byte:02x}");
            }
        }
        text
    }

    fn read(entry: &str) -> Option<Self> {
        let mut parts = entry.trim().rsplitn(6, ':');
        let mut bytes = || from_hex(parts.next()?);
        let (server_key, stored_key, salt) = (bytes()?, bytes()?, bytes()?);
        let iterations = parts.next()?.parse().ok().filter(|it| (4096..=16_384).contains(it))?;
        let named = parts.next()?;
        let (mechanism, len) = [(MechanismKind::ScramSha256, 32), (MechanismKind::ScramSha512, 64)]
            .into_iter()
            .find(|(kind, _)| kind.name() == named)?;
        let name = parts.next().filter(|it| !it.is_empty())?.to_owned();
        let is_complete = !salt.is_empty() && stored_key.len() == len && server_key.len() == len;
        is_complete.then_some(Self { name, mechanism, iterations, salt, stored_key, server_key })
    }
}

/// The users in a value of the key; `None` if an entry is malformed.
pub(crate) fn read(text: &str) -> Option<Vec<InitialUser>> {
    text.split(',').filter(|it| !it.trim().is_empty()).map(InitialUser::read).collect()
}

pub(crate) fn check(value: &Value) -> Result<(), Problem> {
    match read(&value.text().unwrap_or_default()) {
        Some(_) => Ok(()),
        None => Err(Problem::Text(format!("an entry is malformed; write {FORM}"))),
    }
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let pairs = (0..text.len()).step_by(2).map(|at| text.get(at..at + 2));
    pairs.map(|pair| u8::from_str_radix(pair?, 16).ok()).collect()
}

/// The key's name.
pub const KEY: &str = "odradek.initial.users";
pub(crate) const FORM: &str = "a list of `NAME:MECHANISM:ITERATIONS:SALT:STORED-KEY:SERVER-KEY`, \
    with 4096 to 16384 iterations, and the last three in hexadecimal";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    #[test]
    fn an_entry_is_read_as_it_was_written_and_a_damaged_one_is_not_shown() {
        let user = InitialUser {
            name: "a:b".to_owned(),
            mechanism: MechanismKind::ScramSha256,
            iterations: 4096,
            salt: vec![0, 255],
            stored_key: vec![0xab; 32],
            server_key: vec![0xcd; 32],
        };
        let load = |value: &str| Config::builder().set(&format!("{KEY}={value}")).build();
        let entry = user.entry();
        assert_eq!(load(&entry).expect("valid").initial_credentials(), [user]);
        let others = [entry.replace("256", "512"), entry.replace("4096", "1")];
        for damaged in others.iter().map(String::as_str).chain([&entry[..entry.len() - 1], "a"]) {
            let error = load(damaged).expect_err(damaged).to_string();
            assert!(error.contains("malformed") && !error.contains("abab"), "{error}");
        }
    }
}
