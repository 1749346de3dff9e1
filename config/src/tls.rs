//! The TLS settings of each listener: Kafka's keys that begin with `ssl.`. They can also be set for
//! one listener, as in `listener.name.<listener>.ssl.keystore.location`.

use lean::SortedMap;

use crate::client::{ClientLogin, ClientSecurity, ClientTls};
use crate::error::{LoadError, Origin};
use crate::keys;
use crate::layer::Layers;
use crate::listener::{Listener, ListenerSecurity};
use crate::listener_settings::PerListenerSettings;
pub use crate::location::StoreLocation;
use crate::sasl::MechanismKind;
use crate::secret::Secret;
use crate::value::{self, Value};

/// TLS on one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// Private key and certificates of this broker.
    pub identity: StoreLocation,
    /// The key's password, if it has one of its own.
    pub key_password: Option<Secret>,
    /// The trust store for client certificates.
    pub trusted: Option<StoreLocation>,
    /// `ssl.client.auth`: none, requested or required.
    pub client_auth: String,
    /// The supported versions among `ssl.enabled.protocols`.
    pub protocols: Vec<String>,
    /// `ssl.cipher.suites`.
    pub cipher_suites: Vec<String>,
    /// `ssl.principal.mapping.rules`.
    pub mapping_rules: String,
    /// `odradek.node.subject`, if nodes may log in here by their certificates.
    pub node_subject: Option<String>,
}

/// Looks up the TLS keys for one listener.
struct Reader<'a> {
    listener: &'a Listener,
    of_listeners: &'a PerListenerSettings,
    layers: &'a Layers,
}

/// Reads the TLS settings of all listeners that use TLS, by listener name.
pub(crate) fn read_all(
    listeners: &[Listener],
    of_listeners: &PerListenerSettings,
    layers: &Layers,
) -> Result<SortedMap<String, Tls>, LoadError> {
    let mut secured = SortedMap::new();
    for listener in listeners {
        let tls = read(listener, of_listeners, layers)?;
        secured.extend(tls.map(|tls| (listener.name.clone(), tls)));
    }
    Ok(secured)
}

/// Reads a listener's TLS settings, or `None` if it has no TLS.
fn read(
    listener: &Listener,
    of_listeners: &PerListenerSettings,
    layers: &Layers,
) -> Result<Option<Tls>, LoadError> {
    if !listener.security.is_tls() {
        return Ok(None);
    }
    let reader = Reader { listener, of_listeners, layers };
    let fail = |message: String| LoadError::new(Origin::Default, message);
    let name = &listener.name;
    let identity = reader.identity().ok_or_else(|| {
        if reader.text(CHAIN).is_some() {
            return fail(format!(
                "the listener {name} has {CHAIN}, but no private key: set ssl.keystore.key"
            ));
        }
        fail(format!(
            "the listener {name} needs a certificate: set ssl.keystore.location to a file with the \
             private key and its certificates, in PEM, PKCS12 or JKS"
        ))
    })?;
    let trusted = reader.trusted();
    // As in Kafka, `ssl.client.auth` applies to a SASL listener only if it is set for that
    // listener.
    let client_auth = match listener.security {
        ListenerSecurity::SaslSsl => reader.own("ssl.client.auth"),
        // Metrics scrapers, health probes and browsers seldom have certificates, so their ports ignore the
        // broker-wide `ssl.client.auth`.
        _ if name == ADMIN_LISTENER || name == CONSOLE_LISTENER => reader.own("ssl.client.auth"),
        // The registry adds what the listener that it stands for requires.
        _ if name == REGISTRY_LISTENER => reader.own("ssl.client.auth"),
        _ => reader.text("ssl.client.auth"),
    };
    let client_auth = client_auth.unwrap_or_else(|| "none".to_owned()).to_ascii_lowercase();
    if client_auth != "none" && trusted.is_none() {
        return Err(fail(format!(
            "the listener {name} asks clients for certificates (ssl.client.auth = \
             {client_auth}), but has no trust store: set ssl.truststore.location to the CA that \
             signs them"
        )));
    }
    let node_subject = reader.node_subject();
    if node_subject.is_some() && trusted.is_none() {
        return Err(fail(format!(
            "the listener {name} has {NODE_SUBJECT}, but no trust store: set \
             ssl.truststore.location to the CA that signs the nodes' certificates"
        )));
    }
    let (protocols, obsolete) = reader.protocols();
    if protocols.is_empty() {
        return Err(fail(format!(
            "the listener {name} has only obsolete TLS versions ({PROTOCOLS} = {}): add TLSv1.2 \
             or TLSv1.3",
            obsolete.join(",")
        )));
    }
    Ok(Some(Tls {
        identity,
        key_password: reader.text("ssl.key.password").map(Secret::from),
        trusted,
        client_auth,
        protocols,
        cipher_suites: reader.list("ssl.cipher.suites"),
        mapping_rules: reader.text("ssl.principal.mapping.rules").unwrap_or_default(),
        node_subject,
    }))
}

/// An HTTP port as a listener with TLS, so that it takes the same keys as the others.
pub(crate) fn http_listener(name: &str) -> Listener {
    let (name, host) = (name.to_owned(), String::new());
    Listener { name, host, port: 0, security: ListenerSecurity::Ssl }
}

/// The security settings that this node uses to connect to the same listener on other nodes.
pub(crate) fn outgoing(
    listener: &Listener,
    mechanism: &str,
    of_listeners: &PerListenerSettings,
    layers: &Layers,
) -> Result<ClientSecurity, LoadError> {
    let reader = Reader { listener, of_listeners, layers };
    let tls = listener.security.is_tls().then(|| ClientTls {
        trusted: reader.trusted(),
        identity: reader.identity(),
        key_password: reader.text("ssl.key.password").map(Secret::from),
        checks_names: reader.checks_names(),
    });
    let login = match listener.security.is_sasl() {
        true if mechanism == MechanismKind::External.name() => Some(reader.certificate_login()?),
        true => of_listeners.own_login(&listener.name, mechanism, layers)?,
        false => None,
    };
    Ok(ClientSecurity { tls, login })
}

impl Reader<'_> {
    fn identity(&self) -> Option<StoreLocation> {
        let chain = self.text(CHAIN).unwrap_or_default();
        let inline = self.text(KEYSTORE.inline).map(|key| format!("{key}\n{chain}"));
        self.store(&KEYSTORE, inline)
    }

    fn trusted(&self) -> Option<StoreLocation> {
        self.store(&TRUSTSTORE, self.text(TRUSTSTORE.inline))
    }

    fn node_subject(&self) -> Option<String> {
        self.text(NODE_SUBJECT).filter(|_| self.listener.security == ListenerSecurity::SaslSsl)
    }

    /// How this node logs in by EXTERNAL at the same listener of other nodes.
    fn certificate_login(&self) -> Result<ClientLogin, LoadError> {
        let user = self.node_subject().filter(|_| self.identity().is_some()).ok_or_else(|| {
            let message = format!(
                "this node logs in by EXTERNAL on the listener {}, which therefore needs the \
                 protocol SASL_SSL, ssl.keystore.location and {NODE_SUBJECT}",
                self.listener.name
            );
            LoadError::new(Origin::Default, message)
        })?;
        Ok(ClientLogin { mechanism: MechanismKind::External, user, ..ClientLogin::default() })
    }

    /// The listed TLS versions: the supported ones, and the obsolete ones. As in Kafka, an empty
    /// list means the default.
    fn protocols(&self) -> (Vec<String>, Vec<String>) {
        let supported = ["TLSv1.2", "TLSv1.3"].map(str::to_owned);
        match self.list(PROTOCOLS) {
            listed if listed.is_empty() => (supported.into(), listed),
            listed => listed.into_iter().partition(|version| supported.contains(version)),
        }
    }

    /// Whether host names are verified. An empty algorithm disables the check.
    fn checks_names(&self) -> bool {
        let own = self.of_listeners.find(&self.listener.name, "", NAMES);
        let own = own.map(|(text, _)| text.reveal().to_owned());
        let row = keys::broker_key(NAMES).expect("a key of the table");
        let algorithm = own.or_else(|| self.layers.effective(row).text());
        algorithm.is_none_or(|algorithm| !algorithm.trim().is_empty())
    }

    /// The value of a key that is set specifically for this listener.
    fn own(&self, key: &'static str) -> Option<String> {
        let found = self.of_listeners.find(&self.listener.name, "", key);
        found.map(|(text, _)| text.reveal().to_owned()).filter(|text| !text.is_empty())
    }

    fn text(&self, key: &'static str) -> Option<String> {
        self.own(key).or_else(|| {
            let row = keys::broker_key(key).expect("a key of the table");
            self.layers.effective(row).text().filter(|text| !text.is_empty())
        })
    }

    fn list(&self, key: &'static str) -> Vec<String> {
        match value::parse(crate::Kind::List, &self.text(key).unwrap_or_default()) {
            Ok(Value::List(parts)) => parts,
            _ => Vec::new(),
        }
    }

    /// Finds a store. A per-listener setting wins over a broker-wide one, and at the same level a
    /// file wins over inline PEM.
    fn store(&self, keys: &StoreKeys, inline: Option<String>) -> Option<StoreLocation> {
        let is_inline = self.own(keys.inline).is_some() && self.own(keys.location).is_none();
        let file =
            self.text(keys.location).filter(|_| !is_inline).map(|path| StoreLocation::File {
                path: path.into(),
                password: self.text(keys.password).map(Secret::from),
            });
        file.or_else(|| inline.map(|text| StoreLocation::Inline(text.into())))
    }
}

/// The settings that this listener ignores, each with the reason: inline PEM where a file is set at
/// the same level, and obsolete TLS versions.
pub(crate) fn overridden(
    listener: &Listener,
    of_listeners: &PerListenerSettings,
    layers: &Layers,
) -> Vec<(String, &'static str)> {
    let reader = Reader { listener, of_listeners, layers };
    let texts =
        [(&KEYSTORE, KEYSTORE.inline), (&KEYSTORE, CHAIN), (&TRUSTSTORE, TRUSTSTORE.inline)];
    let ignored = texts.into_iter().filter_map(|(keys, key)| {
        reader.store(keys, None).filter(|_| listener.security.is_tls())?;
        match reader.own(key) {
            Some(_) => Some(format!("listener.name.{}.{key}", listener.name.to_ascii_lowercase())),
            None if reader.own(keys.location).is_some() => None,
            None => reader.text(key).map(|_| key.to_owned()),
        }
    });
    let obsolete = reader.protocols().1.into_iter();
    let obsolete = obsolete.map(|version| (format!("{version} in {PROTOCOLS}"), OBSOLETE));
    ignored.map(|key| (key, OVERRIDDEN)).chain(obsolete).collect()
}

const OBSOLETE: &str = "versions before TLSv1.2 are insecure and stay disabled, as in Java";
const OVERRIDDEN: &str =
    "the store also has a location, and that file is used; remove one of the two";

/// The keys that say where a store is.
struct StoreKeys {
    location: &'static str,
    password: &'static str,
    inline: &'static str,
}

const KEYSTORE: StoreKeys = StoreKeys {
    location: "ssl.keystore.location",
    password: "ssl.keystore.password",
    inline: "ssl.keystore.key",
};
const TRUSTSTORE: StoreKeys = StoreKeys {
    location: "ssl.truststore.location",
    password: "ssl.truststore.password",
    inline: "ssl.truststore.certificates",
};
const CHAIN: &str = "ssl.keystore.certificate.chain";

/// The name of the admin port in `listener.name.…` keys and in [`crate::Config::tls`].
pub const ADMIN_LISTENER: &str = "ODRADEK_ADMIN";
/// The same for the console.
pub const CONSOLE_LISTENER: &str = "ODRADEK_CONSOLE";
/// The same for the schema registry.
pub const REGISTRY_LISTENER: &str = "ODRADEK_REGISTRY";
/// The key that says which certificates are those of nodes.
pub const NODE_SUBJECT: &str = "odradek.node.subject";
const PROTOCOLS: &str = "ssl.enabled.protocols";
const NAMES: &str = "ssl.endpoint.identification.algorithm";
/// Keys that can also be set for one listener.
pub(crate) const KEYS: &[&str] = &[
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.key.password",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
    "ssl.truststore.certificates",
    "ssl.client.auth",
    PROTOCOLS,
    "ssl.cipher.suites",
    NAMES,
    "ssl.principal.mapping.rules",
    NODE_SUBJECT,
];

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use crate::Config;

    use super::*;

    fn load(sets: &[&str]) -> Result<Config, String> {
        let builder = Config::builder().set("listeners=SSL://h:1,SASL_SSL://h:2,PLAINTEXT://h:3");
        let builder = builder.set("sasl.enabled.mechanisms=SCRAM-SHA-512");
        let builder = sets.iter().fold(builder, |builder, set| builder.set(set));
        builder.build().map_err(|errors| errors.to_string())
    }

    #[test]
    fn a_listeners_own_keys_win() {
        let config = load(&[
            "ssl.keystore.location=/all.p12",
            "ssl.keystore.password=secret1",
            "listener.name.ssl.ssl.keystore.location=/own.pem",
            "ssl.truststore.certificates=-----BEGIN",
            "ssl.client.auth=required",
        ])
        .expect("valid");
        assert_eq!(config.tls("PLAINTEXT"), None);
        let own = config.tls("SSL").expect("it has TLS");
        assert_matches!(&own.identity, StoreLocation::File { path, .. } if path.as_os_str() == "/own.pem");
        assert_eq!((&*own.client_auth, &*own.mapping_rules), ("required", "DEFAULT"));
        assert_eq!(own.protocols, ["TLSv1.2", "TLSv1.3"]);
        assert_matches!(own.trusted, Some(StoreLocation::Inline(_)));
        assert_eq!(config.tls("SASL_SSL").map(|tls| &*tls.client_auth), Some("none"));
        assert!(!format!("{config:?}").contains("secret1"));
    }

    #[test]
    fn a_listener_without_certificate_is_rejected() {
        assert!(load(&[]).expect_err("rejected").contains("SSL needs a certificate"));
        let error = load(&["ssl.keystore.certificate.chain=C"]).expect_err("rejected");
        assert!(error.contains("set ssl.keystore.key"), "{error}");
        let sets = ["ssl.keystore.location=/a", "ssl.client.auth=requested"];
        assert!(load(&sets).expect_err("rejected").contains("set ssl.truststore.location"));
    }

    #[test]
    fn a_login_by_certificate_needs_tls_a_subject_and_a_trust_store() {
        let all = [
            "ssl.keystore.location=/a",
            "sasl.mechanism.inter.broker.protocol=EXTERNAL",
            "inter.broker.listener.name=SASL_SSL",
            "odradek.node.subject=OU=nodes",
            "ssl.truststore.location=/b",
        ];
        let config = load(&all).expect("valid");
        let login = config.to_brokers().login.as_ref().expect("it logs in");
        assert_eq!((login.mechanism, &*login.user), (MechanismKind::External, "OU=nodes"));
        assert_eq!(config.tls("SSL").expect("it has TLS").node_subject, None);
        assert!(load(&all[..4]).expect_err("rejected").contains("but no trust store"));
        assert!(load(&all[..3]).expect_err("rejected").contains("and odradek.node.subject"));
    }

    #[test]
    fn obsolete_tls_versions_are_listed_and_enable_nothing() {
        let with = |list| load(&["ssl.keystore.location=/a", &format!("{PROTOCOLS}={list}")]);
        let enabled = |config: &Config| config.tls("SSL").expect("it has TLS").protocols.clone();
        let config = with("TLSv1.2,TLSv1.1").expect("valid");
        assert_eq!(enabled(&config), ["TLSv1.2"]);
        assert_eq!(config.inert()[OBSOLETE], ["TLSv1.1 in ssl.enabled.protocols"]);
        assert_eq!(enabled(&with("").expect("valid")), ["TLSv1.2", "TLSv1.3"]);
        assert!(with("TLSv1.1,TLSv1").expect_err("rejected").contains("add TLSv1.2"));
        assert!(with("TLSv1.2,TLS13").is_err());
    }

    #[test]
    fn a_listeners_pem_text_wins_over_the_common_file() {
        let files = ["ssl.keystore.location=/all.pem", "ssl.truststore.location=/ca.pem"];
        let own = [
            "listener.name.ssl.ssl.keystore.key=K",
            "listener.name.ssl.ssl.keystore.certificate.chain=C",
            "listener.name.ssl.ssl.truststore.certificates=T",
            "inter.broker.listener.name=SSL",
        ];
        let config = load(&[&files[..], &own].concat()).expect("valid");
        let inline = |text: &str| StoreLocation::Inline(text.to_owned().into());
        let tls = config.tls("SSL").expect("it has TLS");
        assert_eq!((&tls.identity, &tls.trusted), (&inline("K\nC"), &Some(inline("T"))));
        assert_eq!(config.to_brokers().tls.as_ref().map(|it| &it.trusted), Some(&tls.trusted));
        let other = config.tls("SASL_SSL").expect("it has TLS");
        assert_matches!(other.trusted, Some(StoreLocation::File { .. }));
        assert!(config.inert().is_empty());

        let both = load(&[&files[..], &["ssl.truststore.certificates=T"]].concat()).expect("valid");
        assert_eq!(both.inert()[OVERRIDDEN], ["ssl.truststore.certificates"]);
    }

    #[test]
    fn a_controller_with_tls_advertises_its_name_among_the_voters() {
        let host = |more: &[&str]| {
            let sets = [
                "process.roles=controller",
                "listeners=CONTROLLER://10.0.0.1:9093",
                "controller.listener.names=CONTROLLER",
                "listener.security.protocol.map=CONTROLLER:SSL",
                "controller.quorum.voters=1@c1.example:9093",
                "ssl.keystore.location=/a",
            ];
            load(&[&sets[..], more].concat()).expect("valid").controller_advertised()[0]
                .host
                .clone()
        };
        assert_eq!(host(&[]), "c1.example");
        assert_eq!(host(&["advertised.listeners=CONTROLLER://other:9093"]), "other");
    }
}
