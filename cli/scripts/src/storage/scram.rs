//! `--add-scram`: the first users of a new cluster. Errors quote nothing of the argument, because
//! any part of it may belong to a password.

use base64::alphabet::STANDARD;
use client::users::{ITERATIONS, MECHANISMS};
use lean::SortedMap;
use security::client::random_text;
use security::scram::Credential;
use wire::record::metadata::UserScramCredentialRecord;

use super::decode_base64;

/// Reads `MECHANISM=[name=…,password=…]`.
pub(super) fn parse(argument: &str) -> Result<UserScramCredentialRecord, String> {
    let (mechanism, list) = argument.trim().split_once("=[").ok_or(FORM)?;
    let known = MECHANISMS.into_iter().find(|(_, name, _)| *name == mechanism);
    let (mechanism, _, hash) =
        known.ok_or("the mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512")?;
    let fields = fields(list.strip_suffix(']').ok_or(FORM)?)?;
    let name = fields.get("name").filter(|name| !name.is_empty()).ok_or("name is missing")?;
    let bytes = |key: &str| {
        let decoded = fields.get(key).map(|text| decode_base64(&STANDARD, text));
        decoded.map(|it| it.ok_or_else(|| format!("{key} is not base64"))).transpose()
    };
    let iterations = fields.get("iterations").map_or(Some(ITERATIONS), |it| it.parse().ok());
    let iterations = iterations
        .filter(|it| (ITERATIONS..=ITERATIONS_MAX).contains(it))
        .ok_or_else(|| format!("iterations must be {ITERATIONS} to {ITERATIONS_MAX}"))?;
    let (salted, salt) = match (fields.get("password"), bytes("saltedpassword")?, bytes("salt")?) {
        (Some(password), _, salt) => {
            let salt = salt.unwrap_or_else(|| random_text().into_bytes());
            (hash.salt_password(password, &salt, iterations), salt)
        }
        (None, Some(salted), Some(salt)) => (salted, salt),
        _ => return Err("give password, or both salt and saltedpassword".to_owned()),
    };
    let Credential { salt, stored_key, server_key, .. } =
        Credential::new(hash, salt, iterations, &salted);
    let (name, iterations) = ((*name).to_owned(), iterations.cast_signed());
    Ok(UserScramCredentialRecord { name, mechanism, salt, stored_key, server_key, iterations })
}

fn fields(list: &str) -> Result<SortedMap<&str, &str>, String> {
    let mut fields = SortedMap::new();
    for (number, field) in (1..).zip(list.trim_end_matches(',').split(',')) {
        let known = field.split_once('=').filter(|(key, _)| KEYS.contains(key));
        let (key, value) = known.ok_or_else(|| {
            format!(
                "field {number} sets none of {}; a value cannot contain a comma",
                KEYS.join(", ")
            )
        })?;
        let unquoted = value.strip_circumfix('"', '"');
        fields.insert(key, unquoted.unwrap_or(value));
    }
    Ok(fields)
}

const FORM: &str = "write SCRAM-SHA-256=[name=NAME,password=PASSWORD]";
const KEYS: [&str; 5] = ["name", "password", "iterations", "salt", "saltedpassword"];
/// Kafka's limit, which the controller applies to later changes too.
const ITERATIONS_MAX: u32 = 16_384;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_are_those_that_kafka_derives() {
        let record = parse("SCRAM-SHA-256=[name=a,password=\"b\",salt=N3E=]").expect("valid");
        assert_eq!(record.stored_key[..4], [224, 9, 92, 107]);
        assert_eq!(record.server_key[..4], [137, 10, 6, 172]);
        let salted = client::format::base64(&MECHANISMS[0].2.salt_password("b", b"7q", 4096));
        let same = parse(&format!("SCRAM-SHA-256=[name=a,salt=N3E,saltedpassword={salted}]"));
        assert_eq!(same, Ok(record));
    }

    #[test]
    fn errors_do_not_show_the_password() {
        for (argument, expected) in [
            ("name=a,password=hunter", "write SCRAM"),
            ("PLAIN=[name=a,password=hunter]", "mechanism"),
            ("SCRAM-SHA-512=[password=hunter]", "name is missing"),
            ("SCRAM-SHA-512=[name=a,password=x,hunter=2]", "field 3"),
            ("SCRAM-SHA-512=[name=a,saltedpassword=hunter]", "both salt"),
            ("SCRAM-SHA-512=[name=a,password=hunter,iterations=1]", "4096 to 16384"),
        ] {
            let error = parse(argument).expect_err(argument);
            assert!(error.contains(expected) && !error.contains("hunter"), "{error}");
        }
    }
}
