//! Where a command or a node gets its OAUTHBEARER token.
//!
//! Java's clients, librdkafka and Strimzi's login handler each have their own names for these
//! settings. As in Kafka, a property takes precedence over an option of the login module.

use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::Arc;

use lean::SortedMap;

use super::{ClientTls, KEYSTORE, TRUSTSTORE, store};
use crate::jaas;
use crate::location::{StoreLocation, path_of};
use crate::sasl::JAAS;
use crate::secret::Secret;

/// The settings of a login by OAUTHBEARER.
#[derive(Clone, Debug)]
pub struct TokenLogin {
    pub source: TokenSource,
    /// The SASL extensions (KIP-342), each as `NAME=VALUE`.
    pub extensions: Vec<Secret>,
    /// It is set when the settings are loaded, so that all connections share one token.
    pub supply: Option<Arc<dyn TokenSupply>>,
}

/// Where tokens come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenSource {
    /// A file that another program renews.
    File(PathBuf),
    /// An identity provider, which gives a token for a client's id and secret (RFC 6749, 4.4).
    Provider(Box<TokenEndpoint>),
}

/// The request for a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenEndpoint {
    /// It begins with `http://` or `https://`, and its query may hold a secret.
    pub url: Secret,
    pub client_id: String,
    pub client_secret: Secret,
    pub scope: Option<String>,
    pub audience: Option<String>,
    /// Whether the id, the secret and the scope are URL-encoded before they are sent.
    pub encodes: bool,
    /// The TLS settings for the provider. As in Kafka, those for the brokers do not apply.
    pub tls: ClientTls,
}

/// Gives each login a token.
pub trait TokenSupply: Debug + Send + Sync {
    /// A valid token. The call may wait for the provider.
    ///
    /// # Errors
    /// A message that says why there is none.
    fn token(&self) -> Result<Secret, String>;
}

impl PartialEq for TokenLogin {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source && self.extensions == other.extensions
    }
}

impl Eq for TokenLogin {}

/// The properties, and the options of the login module.
struct Given<'a> {
    get: &'a mut dyn FnMut(&'static str) -> Option<String>,
    options: SortedMap<String, String>,
}

/// Reads the settings. `get` returns the trimmed value of a property. No error shows a value.
pub(crate) fn read(
    get: &mut dyn FnMut(&'static str) -> Option<String>,
) -> Result<TokenLogin, String> {
    let line = get(JAAS).filter(|line| !line.is_empty());
    let (options, mistake) = match line.as_deref().map(jaas::parse).transpose() {
        Ok(module) => (module.map(|it| it.options).unwrap_or_default(), None),
        Err(mistake) => (SortedMap::new(), Some(mistake)),
    };
    let mut given = Given { get, options };
    let url = given.first(&[URL], &["oauth.token.endpoint.uri"])?;
    let source = match (url.as_deref().and_then(path_of), mistake, url) {
        // A token in a file needs no login module, so a malformed one has never been an error.
        (Some(path), ..) => TokenSource::File(path),
        (None, Some(mistake), _) => return Err(format!("{JAAS}: {mistake}")),
        (None, None, Some(url)) => TokenSource::Provider(Box::new(given.endpoint(&url)?)),
        (None, None, None) => return Err(format!("{URL} is missing; {URL_FORMS}")),
    };
    Ok(TokenLogin { source, extensions: given.extensions()?, supply: None })
}

/// Whether these properties name a source of tokens that needs no login module.
pub(super) fn is_complete<'a>(get: impl Fn(&str) -> &'a str) -> bool {
    path_of(get(URL)).is_some() || SECRETS.iter().any(|key| !get(key).is_empty())
}

impl Given<'_> {
    fn endpoint(&mut self, url: &str) -> Result<TokenEndpoint, String> {
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let scheme = scheme.to_ascii_lowercase();
        if !matches!(&*scheme, "http" | "https") || rest.is_empty() || !is_graphic(rest) {
            return Err(format!("{URL} is not a URL of a supported form; {URL_FORMS}"));
        }
        self.reject_other_grants()?;
        let missing = |key: &str, option: &str| {
            format!(
                "{key} is missing, which the token endpoint needs; set it, or the option {option} \
                 in {JAAS}"
            )
        };
        let client_id = self.first(&IDS, &["clientId", "oauth.client.id"])?;
        let secret = self.first(&SECRETS, &["clientSecret", "oauth.client.secret"])?;
        let encodes = match self.first(&[ENCODES], &[])?.map(|it| it.to_lowercase()).as_deref() {
            None | Some("false") => false,
            Some("true") => true,
            Some(_) => return Err(format!("{ENCODES} must be true or false")),
        };
        Ok(TokenEndpoint {
            url: format!("{scheme}://{rest}").into(),
            client_id: client_id.ok_or_else(|| missing(IDS[0], "clientId"))?,
            client_secret: secret.ok_or_else(|| missing(SECRETS[0], "clientSecret"))?.into(),
            scope: self.first(&[SCOPE], &["scope", "oauth.scope"])?,
            audience: self.first(&[], &["oauth.audience"])?,
            encodes,
            tls: self.tls()?,
        })
    }

    /// With these settings Kafka's clients would log in another way, perhaps as another user.
    fn reject_other_grants(&mut self) -> Result<(), String> {
        let assertion = ASSERTIONS.into_iter().find(|key| self.property(key).is_some());
        let is_other = |class: &String| !RETRIEVERS.iter().any(|it| class.ends_with(it));
        let class = self.property(RETRIEVER).filter(is_other).map(|_| RETRIEVER);
        let option = OTHER_GRANTS.into_iter().find(|it| self.options.contains_key(*it));
        match assertion.or(class).or(option) {
            Some(key) => Err(format!(
                "{key} selects a way to get a token that is not supported; use a client's id and \
                 secret, or let another program write the token to a file and set {URL} to \
                 file:///PATH"
            )),
            None => Ok(()),
        }
    }

    fn tls(&mut self) -> Result<ClientTls, String> {
        let of_librdkafka = self.property("https.ca.location");
        let of_librdkafka = of_librdkafka
            .filter(|path| path != "probe")
            .map(|path| StoreLocation::File { path: path.into(), password: None });
        let mut option = |key: &'static str| {
            self.options.get(key).or_else(|| self.options.get(&format!("oauth.{key}"))).cloned()
        };
        Ok(ClientTls {
            trusted: store(&mut option, TRUSTSTORE)?.or(of_librdkafka),
            identity: store(&mut option, KEYSTORE)?,
            key_password: option("ssl.key.password").map(Secret::from),
            checks_names: option("ssl.endpoint.identification.algorithm")
                .is_none_or(|algorithm| !algorithm.is_empty()),
        })
    }

    fn extensions(&mut self) -> Result<Vec<Secret>, String> {
        let listed = self.first(&[EXTENSIONS], &[])?.unwrap_or_default();
        let listed = listed.split(',').filter(|it| !it.trim().is_empty());
        let listed = listed.map(|it| it.split_once('=').unwrap_or((it, "")));
        let options = self.options.iter().filter_map(|(key, value)| {
            let name = key.strip_prefix("extension_");
            Some((name.or_else(|| key.strip_prefix("oauth.sasl.extension."))?, value.as_str()))
        });
        let mut extensions = Vec::new();
        for (name, value) in listed.chain(options) {
            let (name, value) = (name.trim(), value.trim());
            let is_name = !name.is_empty() && name.bytes().all(|it| it.is_ascii_alphabetic());
            let is_value = !value.is_empty() && value.split(' ').all(is_graphic);
            if !is_name || !is_value || name == "auth" {
                return Err(format!(
                    "a SASL extension in {EXTENSIONS} or {JAAS} is malformed; its name must \
                     consist of letters and differ from auth, and its value must be ASCII text"
                ));
            }
            extensions.push(format!("{name}={value}").into());
        }
        Ok(extensions)
    }

    fn property(&mut self, key: &'static str) -> Option<String> {
        (self.get)(key).filter(|value| !value.is_empty())
    }

    /// The first of these properties that is set, or else the first of these options.
    fn first(&mut self, keys: &[&'static str], options: &[&str]) -> Result<Option<String>, String> {
        for key in keys {
            let Some(value) = self.property(key) else { continue };
            // The provider would only report that it does not know the client.
            let is_quoted = value.starts_with(QUOTES) && value.ends_with(QUOTES);
            return match (is_quoted, value.contains(" #") || value.contains("\t#")) {
                (true, _) => Err(format!("{key}: remove the quotes, which would be sent too")),
                (_, true) => Err(format!("{key}: move the comment to a line of its own")),
                _ => Ok(Some(value)),
            };
        }
        let values = options.iter().filter_map(|name| self.options.get(*name));
        Ok(values.map(|value| value.trim().to_owned()).find(|value| !value.is_empty()))
    }
}

fn is_graphic(text: &str) -> bool {
    text.bytes().all(|it| it.is_ascii_graphic())
}

pub(crate) const URL: &str = "sasl.oauthbearer.token.endpoint.url";
pub(crate) const IDS: [&str; 2] =
    ["sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"];
pub(crate) const SECRETS: [&str; 2] =
    ["sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"];
pub(crate) const SCOPE: &str = "sasl.oauthbearer.scope";
pub(crate) const ENCODES: &str = "sasl.oauthbearer.header.urlencode";
/// The keys that a node has too.
pub(crate) const OF_NODES: [&str; 5] = [URL, IDS[0], SECRETS[0], SCOPE, ENCODES];
const EXTENSIONS: &str = "sasl.oauthbearer.extensions";
const RETRIEVER: &str = "sasl.oauthbearer.jwt.retriever.class";
const RETRIEVERS: [&str; 2] = [".DefaultJwtRetriever", ".ClientCredentialsJwtRetriever"];
const ASSERTIONS: [&str; 3] = [
    "sasl.oauthbearer.assertion.file",
    "sasl.oauthbearer.assertion.claim.iss",
    "sasl.oauthbearer.assertion.private.key.file",
];
const OTHER_GRANTS: [&str; 4] = [
    "oauth.refresh.token",
    "oauth.password.grant.username",
    "oauth.client.assertion",
    "oauth.access.token",
];
const QUOTES: [char; 6] = ['"', '\'', '\u{201c}', '\u{201d}', '\u{2018}', '\u{2019}'];
const URL_FORMS: &str = "set it to the provider's token endpoint, such as \
    https://login.example.com/token, or to a file with the token, such as file:///run/token";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    const AT: &str = "sasl.oauthbearer.token.endpoint.url=https://a/token\n";

    fn of(text: &str) -> Result<TokenLogin, String> {
        let pairs = crate::properties::parse(text.as_bytes()).expect("properties");
        read(&mut |key| pairs.iter().find(|it| it.key == key).map(|it| it.value.clone()))
    }

    fn endpoint(login: &TokenLogin) -> &TokenEndpoint {
        match &login.source {
            TokenSource::Provider(endpoint) => endpoint,
            TokenSource::File(path) => panic!("{} is a file", path.display()),
        }
    }

    #[test]
    fn the_names_of_each_client_mean_the_same() {
        let [new, librdkafka] =
            [0, 1].map(|at| format!("{AT}{}=app\n{}=hush\n{SCOPE}=a b\n", IDS[at], SECRETS[at]));
        let tls = "ssl.truststore.location=\"/ca\"";
        let logins = [
            format!("{new}{JAAS}=a.B required clientId=old extension_pool=p {tls};"),
            format!("{librdkafka}{EXTENSIONS}=pool=p\nhttps.ca.location=/ca"),
            format!(
                "{AT}{JAAS}=a.B required clientId=app clientSecret=hush scope='a b' \
                 extension_pool=p {tls};"
            ),
            format!(
                "{JAAS}=a.B required oauth.token.endpoint.uri='https://a/token' \
                 oauth.client.id=app oauth.client.secret=hush oauth.scope='a b' \
                 oauth.sasl.extension.pool=p oauth.{tls};"
            ),
        ]
        .map(|text| of(&text).expect(&text));
        assert!(logins.iter().all(|it| *it == logins[0]), "{logins:?}");
        let found = endpoint(&logins[0]);
        assert_eq!((&*found.client_id, found.client_secret.reveal()), ("app", "hush"));
        assert!(found.scope.as_deref() == Some("a b") && found.tls.trusted.is_some());
        assert_eq!(logins[0].extensions, [Secret::from("pool=p".to_owned())]);
        assert!(!format!("{logins:?}").contains("hush"));
    }

    #[test]
    fn what_cannot_work_is_named_without_the_secret() {
        let (id, secret) = (format!("{AT}{}=app\n", IDS[0]), SECRETS[0]);
        for (text, why) in [
            (AT.to_owned(), "client.id is missing"),
            (id.clone(), "or the option clientSecret"),
            (format!("{id}{secret}=\"hush\""), "client.secret: remove the quotes"),
            (format!("{id}{secret}=hush # old"), "move the comment"),
            (format!("{id}{JAAS}=a.B required clientSecret=\"hush;"), "a quote is not closed"),
            (format!("{id}{secret}=hush\n{}=/a", ASSERTIONS[0]), "assertion.file selects"),
            (format!("{id}{secret}=hush\n{RETRIEVER}=a.B"), "retriever.class selects"),
            (format!("{id}{secret}=hush\n{EXTENSIONS}=auth=hush"), "extension"),
            (format!("{URL}=me:hush@a/token"), "not a URL of a supported form"),
        ] {
            let error = of(&text).expect_err(why);
            assert!(error.contains(why) && !error.contains("hush"), "{error}");
        }
    }

    #[test]
    fn a_node_logs_in_with_its_listeners_settings_or_else_the_common_ones() {
        let load = |mechanism: &str, more: &[&str]| {
            let builder = Config::builder()
                .set("listeners=SASL_PLAINTEXT://h:1")
                .set("sasl.enabled.mechanisms=OAUTHBEARER,SCRAM-SHA-256")
                .set("sasl.oauthbearer.jwks.endpoint.url=file:/keys")
                .set("sasl.oauthbearer.expected.issuer=me")
                .set(&format!("sasl.mechanism.inter.broker.protocol={mechanism}"))
                .set(&format!("{}=common", IDS[0]))
                .set(&format!("{}=hush", SECRETS[0]));
            let builder = more.iter().fold(builder, |builder, set| builder.set(set));
            builder.build().map_err(|errors| errors.to_string())
        };
        let own = format!("listener.name.sasl_plaintext.oauthbearer.{}=own", IDS[0]);
        for (sets, id) in [(vec![AT.trim()], "common"), (vec![AT.trim(), &own], "own")] {
            let config = load("OAUTHBEARER", &sets).expect("valid");
            let login = config.to_brokers().login.clone().and_then(|it| it.token);
            assert_eq!(endpoint(&login.expect("it logs in")).client_id, id);
            assert!(config.inert().is_empty(), "{:?}", config.inert());
        }
        let error = load("OAUTHBEARER", &[]).expect_err("no endpoint");
        assert!(error.contains("token.endpoint.url is missing"), "{error}");
        let unused = load("SCRAM-SHA-256", &[&own]).expect("valid");
        assert_eq!(unused.inert().into_values().flatten().count(), 3);
    }
}
