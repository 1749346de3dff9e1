//! How a client is to reach brokers: the security settings among Kafka's client properties.

use std::fmt;
use std::path::PathBuf;

use crate::jaas::{self, Mistake};
use crate::logins::{MechanismKind, Secret};
use crate::oauth;
use crate::secret::redact;
use crate::tls::StoreAt;

/// What `security.protocol` and the properties beside it ask for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientSecurity {
    /// With SSL and SASL_SSL.
    pub tls: Option<ClientTls>,
    /// With SASL_PLAINTEXT and SASL_SSL.
    pub login: Option<ClientLogin>,
}

/// TLS, the client's side.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientTls {
    /// Whose certificates are believed; without one, those that the system trusts.
    pub trusted: Option<StoreAt>,
    /// The client's own key and certificate.
    pub identity: Option<StoreAt>,
    /// The key's password, if it has one of its own.
    pub key_password: Option<Secret>,
    /// Whether a broker's certificate must have the name that was connected to.
    pub checks_names: bool,
}

/// Who logs in, and how.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientLogin {
    /// `sasl.mechanism`.
    pub mechanism: MechanismKind,
    /// The user.
    pub user: String,
    /// The password; with OAUTHBEARER the token.
    pub password: Secret,
    /// File with the token, in place of `password`.
    pub token: Option<PathBuf>,
    /// With SCRAM: `user` and `password` are those of a delegation token.
    pub is_delegated: bool,
}

/// Reads the properties; `get` has their values, without blanks around them.
///
/// # Errors
/// What is wrong or missing, by name and without secrets.
pub fn read(mut get: impl FnMut(&'static str) -> Option<String>) -> Result<ClientSecurity, String> {
    let protocol = get("security.protocol").unwrap_or_default().to_ascii_uppercase();
    let (has_tls, has_login) = match protocol.as_str() {
        "" | "PLAINTEXT" => (false, false),
        "SSL" => (true, false),
        "SASL_PLAINTEXT" => (false, true),
        "SASL_SSL" => (true, true),
        other => {
            let other = redact(other);
            return Err(format!(
                "security.protocol = {other}: one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL is \
                 expected"
            ));
        }
    };
    let tls = match has_tls {
        true => Some(ClientTls {
            trusted: store(&mut get, TRUSTSTORE)?,
            identity: store(&mut get, KEYSTORE)?,
            key_password: get("ssl.key.password").map(Secret::from),
            checks_names: get("ssl.endpoint.identification.algorithm")
                .is_none_or(|algorithm| !algorithm.is_empty()),
        }),
        false => None,
    };
    let login = if has_login { Some(login(&mut get)?) } else { None };
    Ok(ClientSecurity { tls, login })
}

/// The keys of a store: its PEM text in parts, its file, the file's password, and its type.
type StoreKeys = (&'static [&'static str], &'static str, &'static str, &'static str);
const TRUSTSTORE: StoreKeys = (
    &["ssl.truststore.certificates"],
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
);
const KEYSTORE: StoreKeys = (
    &["ssl.keystore.key", "ssl.keystore.certificate.chain"],
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
);

fn store(
    get: &mut impl FnMut(&'static str) -> Option<String>,
    (inline, location, password, kind): StoreKeys,
) -> Result<Option<StoreAt>, String> {
    // Stores are told apart by their content.
    get(kind);
    let parts: Vec<String> = inline.iter().filter_map(|key| get(key)).collect();
    let (path, password) = (get(location), get(password).map(Secret::from));
    match (parts.iter().all(String::is_empty), path.filter(|path| !path.is_empty())) {
        (false, Some(_)) => Err(format!("{location} and {} are both set; remove one", inline[0])),
        (false, None) => Ok(Some(StoreAt::Inline(parts.join("\n").into()))),
        (true, Some(path)) => Ok(Some(StoreAt::File { path: PathBuf::from(path), password })),
        (true, None) => Ok(None),
    }
}

fn login(get: &mut impl FnMut(&'static str) -> Option<String>) -> Result<ClientLogin, String> {
    let name = get("sasl.mechanism").unwrap_or_else(|| "GSSAPI".to_owned());
    let mechanism =
        mechanism(&name).map_err(|why| format!("sasl.mechanism = {}: {why}", redact(&name)))?;
    if mechanism == MechanismKind::OAuthBearer {
        // Its login module says nothing.
        get(JAAS);
        let token = get(TOKEN).as_deref().and_then(oauth::path_of).ok_or_else(|| {
            format!(
                "{TOKEN} is missing, or no file; it says where the token is, as file:///run/token"
            )
        })?;
        return Ok(ClientLogin { mechanism, token: Some(token), ..ClientLogin::default() });
    }
    let line = get(JAAS).ok_or_else(|| {
        format!(
            "{JAAS} is missing; it says who logs in: {} required username=\"…\" password=\"…\";",
            module_of(mechanism)
        )
    })?;
    from_jaas(mechanism, &line).map_err(|why| format!("{JAAS}: {why}"))
}

/// The mechanism of that name.
///
/// # Errors
/// If it is not built.
pub fn mechanism(name: &str) -> Result<MechanismKind, String> {
    let known = MechanismKind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(name));
    known.ok_or_else(|| {
        let names = MechanismKind::ALL.map(MechanismKind::name);
        format!("of the mechanisms there are {}", names.join(", "))
    })
}

/// User and password of a login module's line.
pub(crate) fn from_jaas(mechanism: MechanismKind, line: &str) -> Result<ClientLogin, Mistake> {
    let module = jaas::parse(line)?;
    let options = &module.of_class(module_of(mechanism))?.options;
    let is_delegated = options.get("tokenauth").is_some_and(|it| it == "true");
    let option = |key: &'static str| {
        let value = options.get(key).filter(|value| !value.is_empty());
        value.cloned().ok_or(Mistake::MissingOption(key))
    };
    let (user, password) = (option("username")?, option("password")?.into());
    Ok(ClientLogin { mechanism, user, password, token: None, is_delegated })
}

/// The Java class whose line holds user and password.
#[must_use]
pub fn module_of(mechanism: MechanismKind) -> &'static str {
    match mechanism {
        MechanismKind::Plain => "org.apache.kafka.common.security.plain.PlainLoginModule",
        MechanismKind::ScramSha256 | MechanismKind::ScramSha512 => {
            "org.apache.kafka.common.security.scram.ScramLoginModule"
        }
        MechanismKind::OAuthBearer => {
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
        }
    }
}

/// As `security.protocol` has it.
impl fmt::Display for ClientSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (&self.tls, &self.login) {
            (None, None) => "PLAINTEXT",
            (Some(_), None) => "SSL",
            (None, Some(_)) => "SASL_PLAINTEXT",
            (Some(_), Some(_)) => "SASL_SSL",
        })
    }
}

const JAAS: &str = "sasl.jaas.config";
const TOKEN: &str = "sasl.oauthbearer.token.endpoint.url";

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Result<ClientSecurity, String> {
        let pairs = crate::properties::parse(text.as_bytes()).expect("properties");
        read(|key| pairs.iter().find(|pair| pair.key == key).map(|pair| pair.value.clone()))
    }

    #[test]
    fn kafkas_client_properties_say_how() {
        assert_eq!(of(""), Ok(ClientSecurity::default()));
        let read = of("security.protocol=SASL_SSL\nssl.truststore.location=/ca.pem\n\
                       sasl.mechanism=SCRAM-SHA-512\n\
                       sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule \
                       required username=\"alice\" password=\"hers\";\n")
        .expect("valid");
        assert_eq!(read.to_string(), "SASL_SSL");
        let login = read.login.expect("with SASL");
        assert_eq!((&*login.user, login.password.reveal()), ("alice", "hers"));
        let tls = read.tls.expect("with SSL");
        assert!(tls.checks_names && tls.identity.is_none() && tls.trusted.is_some());
        let tls = of("security.protocol=ssl\nssl.endpoint.identification.algorithm=\n\
                      ssl.keystore.key=K\nssl.keystore.certificate.chain=C\n");
        let tls = tls.expect("valid").tls.expect("with SSL");
        assert_eq!(tls.identity, Some(StoreAt::Inline("K\nC".to_owned().into())));
        assert!(!tls.checks_names);
    }

    #[test]
    fn what_is_missing_is_named_without_secrets() {
        let sasl = "security.protocol=SASL_PLAINTEXT\n";
        let plain = format!("{sasl}sasl.mechanism=PLAIN\nsasl.jaas.config=");
        let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
        for (text, why) in [
            ("security.protocol=TLS\n".to_owned(), "one of PLAINTEXT"),
            (
                "security.protocol=SSL\nssl.truststore.location=a\nssl.truststore.certificates=secret".to_owned(),
                "are both set",
            ),
            (sasl.to_owned(), "sasl.mechanism = GSSAPI"),
            (format!("{sasl}sasl.mechanism=PLAIN\n"), "sasl.jaas.config is missing"),
            (format!("{sasl}sasl.mechanism=OAUTHBEARER\n"), "token.endpoint.url is missing"),
            (format!("{plain}a.B required password=\"secret\";"), "must be org.apache.kafka"),
            (format!("{plain}{module} required password=\"secret\";"), "username is missing"),
        ] {
            let error = of(&text).expect_err(&text);
            assert!(error.contains(why) && !error.contains("secret"), "{error}");
        }
    }
}
