//! The security settings in Kafka's client properties, used to connect to brokers.

pub(crate) mod token;

use std::fmt;
use std::path::PathBuf;

use lean::SortedMap;

pub use self::token::{TokenEndpoint, TokenLogin, TokenSource, TokenSupply};
use crate::error::Origin;
use crate::file::Entry;
use crate::jaas::{self, Mistake};
use crate::jaas_file::JaasFile;
use crate::jvm;
use crate::kerberos::{self, KerberosLogin};
use crate::location::StoreLocation;
use crate::providers::{Providers, Variables};
pub use crate::sasl::module_of;
use crate::sasl::{JAAS, MechanismKind};
use crate::secret::{Secret, redact};

/// A client's security settings: `security.protocol` and the related properties.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientSecurity {
    /// TLS settings, present with SSL and SASL_SSL.
    pub tls: Option<ClientTls>,
    /// SASL settings, present with SASL_PLAINTEXT and SASL_SSL.
    pub login: Option<ClientLogin>,
}

/// A client's TLS settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientTls {
    /// The trust store. If there is none, the system's CA certificates are used.
    pub trusted: Option<StoreLocation>,
    /// The client's own key and certificate.
    pub identity: Option<StoreLocation>,
    /// The key's password, if it has one of its own.
    pub key_password: Option<Secret>,
    /// Whether a broker's certificate must match the host name that the client connected to.
    pub checks_names: bool,
}

/// A client's SASL mechanism and credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientLogin {
    /// `sasl.mechanism`.
    pub mechanism: MechanismKind,
    /// The user. With GSSAPI it is the principal, or empty.
    pub user: String,
    /// The password; with OAUTHBEARER the token.
    pub password: Secret,
    /// With OAUTHBEARER: where the token comes from, in place of `password`.
    pub token: Option<Box<TokenLogin>>,
    /// With SCRAM: `user` and `password` are those of a delegation token.
    pub is_delegated: bool,
    /// Present exactly with GSSAPI.
    pub kerberos: Option<KerberosLogin>,
}

impl From<KerberosLogin> for ClientLogin {
    fn from(login: KerberosLogin) -> Self {
        let user = login.principal.clone().unwrap_or_default();
        Self { mechanism: MechanismKind::Gssapi, user, kerberos: Some(login), ..Self::default() }
    }
}

impl From<TokenLogin> for ClientLogin {
    fn from(login: TokenLogin) -> Self {
        let token = Some(Box::new(login));
        Self { mechanism: MechanismKind::OAuthBearer, token, ..Self::default() }
    }
}

/// Adds what a client's properties refer to: the values of config providers, and the section
/// `KafkaClient` of the JAAS file in `KAFKA_OPTS`. The providers' own keys are removed.
///
/// # Errors
/// A message that names the property or the file, and contains no secrets.
pub fn resolve(properties: &mut SortedMap<String, String>) -> Result<(), String> {
    resolve_with(properties, &jvm::process_variables())
}

fn resolve_with(
    properties: &mut SortedMap<String, String>,
    variables: &Variables,
) -> Result<(), String> {
    let declared = properties.extract(|key, _| key.starts_with("config.providers"));
    let declared: Vec<_> =
        declared.map(|(key, it)| Ok(Entry::new(key, it, Origin::Default))).collect();
    let providers = Providers::declared_in(&declared).map_err(|error| error.message)?;
    for (key, value) in properties.iter_mut() {
        *value =
            providers.resolve(value, variables).map_err(|why| format!("{}: {why}", redact(key)))?;
    }
    let get = |key: &str| properties.get(key).map_or("", |value| value.trim());
    if get("security.protocol").to_ascii_uppercase().starts_with("SASL_")
        && get(JAAS).is_empty()
        && let Ok(kind) =
            any_mechanism(MECHANISM.map(get).iter().find(|it| !it.is_empty()).unwrap_or(&""))
        && let Some(file) = JaasFile::named_in(variables)
    {
        let line = file.client_line(kind, variables);
        if line.is_err() && kind == MechanismKind::OAuthBearer && token::is_complete(get) {
            return Ok(());
        }
        let line =
            if kind == MechanismKind::Gssapi { line.map_err(|why| of_gssapi(&why)) } else { line };
        properties.insert(JAAS.to_owned(), line?);
    }
    Ok(())
}

/// Reads the security properties. `get` returns the trimmed value of a property.
///
/// # Errors
/// A message that names the wrong or missing property and contains no secrets.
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
) -> Result<Option<StoreLocation>, String> {
    // A store's type is detected from its content, so this property is read and ignored.
    get(kind);
    let parts: Vec<String> = inline.iter().filter_map(|key| get(key)).collect();
    let (path, password) = (get(location), get(password).map(Secret::from));
    match (parts.iter().all(String::is_empty), path.filter(|path| !path.is_empty())) {
        (false, Some(_)) => Err(format!("{location} and {} are both set; remove one", inline[0])),
        (false, None) => Ok(Some(StoreLocation::Inline(parts.join("\n").into()))),
        (true, Some(path)) => Ok(Some(StoreLocation::File { path: PathBuf::from(path), password })),
        (true, None) => Ok(None),
    }
}

fn login(get: &mut impl FnMut(&'static str) -> Option<String>) -> Result<ClientLogin, String> {
    let name = MECHANISM.into_iter().find_map(|key| get(key).filter(|it| !it.is_empty()));
    let name = name.unwrap_or_default();
    if name.eq_ignore_ascii_case(MechanismKind::External.name()) {
        return Ok(ClientLogin { mechanism: MechanismKind::External, ..ClientLogin::default() });
    }
    let mechanism =
        any_mechanism(&name).map_err(|why| format!("sasl.mechanism = {}: {why}", redact(&name)))?;
    if mechanism == MechanismKind::Gssapi {
        return kerberos::of_client(get).map(ClientLogin::from).map_err(|why| of_gssapi(&why));
    }
    if mechanism == MechanismKind::OAuthBearer {
        return token::read(get).map(ClientLogin::from);
    }
    let line = get(JAAS).ok_or_else(|| {
        format!(
            "{JAAS} is missing; set it to the credentials: {} required username=\"…\" \
             password=\"…\";",
            module_of(mechanism)
        )
    })?;
    from_jaas(mechanism, &line).map_err(|why| format!("{JAAS}: {why}"))
}

/// An error in the settings for Kerberos, which the user may not have meant to use.
fn of_gssapi(why: &str) -> String {
    format!("{why} (sasl.mechanism = GSSAPI, which is Kerberos, is the default)")
}

/// The mechanism of that name, for a login with a user and a password.
///
/// # Errors
/// Fails if the mechanism is not supported, or is GSSAPI.
pub fn mechanism(name: &str) -> Result<MechanismKind, String> {
    match any_mechanism(name)? {
        MechanismKind::Gssapi => {
            Err("Kerberos takes no password; configure it with --command-config".to_owned())
        }
        kind => Ok(kind),
    }
}

/// Reads the value of `sasl.mechanism`, which is empty if it is not set.
fn any_mechanism(name: &str) -> Result<MechanismKind, String> {
    let name = if name.is_empty() { MechanismKind::Gssapi.name() } else { name };
    let known = MechanismKind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(name));
    known.ok_or_else(|| {
        let names = MechanismKind::ALL.map(MechanismKind::name);
        format!("the supported mechanisms are {}", names.join(", "))
    })
}

/// Reads the user and password from a `sasl.jaas.config` value.
pub(crate) fn from_jaas(mechanism: MechanismKind, line: &str) -> Result<ClientLogin, Mistake> {
    let module = jaas::parse(line)?;
    let options = &module.of_class(module_of(mechanism))?.options;
    let is_delegated = options.get("tokenauth").is_some_and(|it| it.eq_ignore_ascii_case("true"));
    let option = |key: &'static str| {
        let value = options.get(key).filter(|value| !value.is_empty());
        value.cloned().ok_or(Mistake::MissingOption(key))
    };
    let (user, password) = (option("username")?, option("password")?.into());
    Ok(ClientLogin { mechanism, user, password, token: None, is_delegated, kerberos: None })
}

/// Formats as the value of `security.protocol`.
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

/// Kafka's key, and librdkafka's.
const MECHANISM: [&str; 2] = ["sasl.mechanism", "sasl.mechanisms"];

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
        assert_eq!(tls.identity, Some(StoreLocation::Inline("K\nC".to_owned().into())));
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

    #[test]
    fn a_password_comes_from_a_provider_or_else_from_the_jaas_file() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let module = format!("{} required username=a password=", module_of(MechanismKind::Plain));
        let options = format!("-Djava.security.auth.login.config={}", file.path().display());
        let variables = [("KAFKA_OPTS".into(), options), ("WORD".into(), "provided".into())].into();
        let password = |section: &str, more: &str| {
            std::fs::write(&file, format!("{section} {{ {module}filed; }};")).expect("writable");
            let text = format!("security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n{more}");
            let pairs = crate::properties::parse(text.as_bytes()).expect("properties");
            let mut pairs = pairs.into_iter().map(|it| (it.key, it.value)).collect();
            resolve_with(&mut pairs, &variables)?;
            read(|key| pairs.remove(key))
                .map(|it| it.login.expect("SASL").password.reveal().to_owned())
        };
        assert_eq!(password("KafkaClient", "").as_deref(), Ok("filed"));
        let provided = format!(
            "config.providers=env\n{JAAS}={module}${{env:WORD}};\n\
             config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider"
        );
        assert_eq!(password("KafkaClient", &provided).as_deref(), Ok("provided"));
        let error = password("KafkaServer", "").expect_err("no section");
        assert!(error.contains("has no section KafkaClient"), "{error}");
    }
}
