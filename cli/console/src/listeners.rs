//! The listeners through which a node's console reaches the brokers.
//!
//! The console must admit nobody whom the clients' listeners keep out. So if one of those identifies its
//! clients, neither an open listener nor the one between the brokers stands in for it.

use anyhow::{Context, Result, bail, ensure};
use config::Config;
use config::listener::Listener;
use config::logins::MechanismKind;
use config::oauth::OAuth;

use crate::settings::with_passwords;

pub(crate) struct Chosen<'a> {
    /// The listener for passwords, if there is one.
    pub(crate) main: &'a Listener,
    /// Those of `main` with which a password is tried.
    pub(crate) mechanisms: Vec<MechanismKind>,
    pub(crate) for_tokens: Option<&'a Listener>,
}

pub(crate) fn choose(config: &Config) -> Result<Chosen<'_>> {
    let chosen = choose_any(config)?;
    let rules = chosen.for_tokens.and_then(|it| oauth(config, it));
    // Otherwise a token that the provider has given to any other program would be a login.
    ensure!(
        config.odradek_console_oidc_issuer_url.is_empty() || rules.is_some_and(is_strict),
        "odradek.console.oidc.issuer.url needs a listener for clients that offers OAUTHBEARER, requires \
         no certificate, and has sasl.oauthbearer.expected.issuer and \
         sasl.oauthbearer.expected.audience; set these keys, or name such a listener in {TARGET_KEY}"
    );
    Ok(chosen)
}

fn choose_any(config: &Config) -> Result<Chosen<'_>> {
    let client_auth = |it: &Listener| config.tls(&it.name).map_or("none", |tls| &tls.client_auth);
    let (all, between) = (config.listeners(), config.inter_broker_listener());
    let find = |name: &str| all.iter().find(|it| it.name.eq_ignore_ascii_case(name));
    let named = match config.odradek_console_broker_listener_name.as_str() {
        "" => None,
        name => Some(find(name).with_context(|| {
            format!("{TARGET_KEY} = {name}: the broker has no such listener; see listeners")
        })?),
    };
    let mut guarded: Vec<_> =
        all.iter().filter(|it| it.security.is_sasl() || client_auth(it) != "none").collect();
    if guarded.is_empty() {
        // Docker's users advertise an address for outside, which may not be reachable from inside.
        let open = named.or(find(between)).or(all.last());
        let main = open.context("the node has no listener for clients")?;
        return Ok(Chosen { main, mechanisms: Vec::new(), for_tokens: None });
    }
    match named {
        Some(named) => guarded = vec![named],
        None if guarded.len() > 1 => guarded.retain(|it| it.name != between),
        None => {}
    }
    // A password or token that needs a certificate on one listener must not be enough through another.
    let needs_certificate = |it: &Listener| client_auth(it) == "required";
    let usable = |takes: &dyn Fn(&Listener) -> bool| {
        let found: Vec<_> = guarded.iter().copied().filter(|it| takes(it)).collect();
        if found.iter().any(|it| needs_certificate(it)) { Vec::new() } else { found }
    };
    let for_passwords = usable(&|it| !mechanisms(config, it).is_empty()).first().copied();
    let issuer = Some(config.odradek_console_oidc_issuer_url.as_str());
    let for_tokens = usable(&|it| oauth(config, it).is_some()).into_iter().min_by_key(|it| {
        oauth(config, it).map(|rules| (!is_strict(rules), rules.issuer.as_deref() != issuer))
    });
    match (for_passwords.or(for_tokens), named) {
        (Some(main), _) => {
            let mechanisms = for_passwords.map(|it| mechanisms(config, it)).unwrap_or_default();
            Ok(Chosen { main, mechanisms, for_tokens })
        }
        (None, Some(named)) => bail!(
            "{TARGET_KEY} = {}: name a listener with SCRAM, PLAIN or OAUTHBEARER that requires no \
             certificate",
            named.name
        ),
        (None, None) => bail!(
            "clients of the listener {} need certificates or Kerberos tickets, which it cannot pass \
             on; if a password or a token is to be enough, name a listener with SCRAM, PLAIN or \
             OAUTHBEARER in {TARGET_KEY}",
            guarded.iter().find(|it| needs_certificate(it)).unwrap_or(&guarded[0]).name
        ),
    }
}

fn mechanisms(config: &Config, listener: &Listener) -> Vec<MechanismKind> {
    let offered = config.logins(&listener.name).map_or(&[][..], |logins| &logins.mechanisms);
    with_passwords(|kind| offered.iter().any(|it| it.kind == kind))
}

fn oauth<'a>(config: &'a Config, listener: &Listener) -> Option<&'a OAuth> {
    config.logins(&listener.name)?.oauth.as_ref()
}

fn is_strict(rules: &OAuth) -> bool {
    rules.issuer.is_some() && !rules.audiences.is_empty()
}

const TARGET_KEY: &str = "odradek.console.broker.listener.name";

#[cfg(test)]
mod tests {
    use super::*;

    fn config(protocols: &str, more: &[&str]) -> Config {
        let map = format!("listener.security.protocol.map={protocols}");
        let base = ["listeners=IN://h:1,OUT://h:2", "inter.broker.listener.name=IN", &map];
        let builder = base.iter().chain(more).fold(Config::builder(), |all, it| all.set(it));
        builder.build().map_err(|errors| errors.to_string()).expect("valid")
    }

    fn chosen(protocols: &str, more: &[&str]) -> Result<(String, Vec<MechanismKind>)> {
        choose(&config(protocols, more)).map(|it| (it.main.name.clone(), it.mechanisms))
    }

    #[test]
    fn tokens_are_taken_only_where_they_are_enough() {
        let found = |protocols: &str, more: &[&str]| {
            let tokens = [
                "listener.name.out.sasl.enabled.mechanisms=OAUTHBEARER",
                "sasl.oauthbearer.jwks.endpoint.url=file:/k",
                "sasl.oauthbearer.allow.unverified.issuer=true",
            ];
            let config = config(protocols, &[&tokens, more].concat());
            let chosen = choose(&config).ok()?;
            Some((chosen.main.name.clone(), chosen.for_tokens?.name.clone()))
        };
        let (plain, out) = ("IN:PLAINTEXT,OUT:SASL_PLAINTEXT", Some(("OUT".into(), "OUT".into())));
        assert_eq!(found(plain, &[]), out);
        let sign_on = [
            "odradek.console.oidc.issuer.url=https://login",
            "sasl.oauthbearer.expected.issuer=https://login",
            "sasl.oauthbearer.expected.audience=kafka",
        ];
        assert_eq!([found(plain, &sign_on[..2]), found(plain, &sign_on)], [None, out]);
        let certificates = [
            "listener.name.out.ssl.client.auth=required",
            "ssl.keystore.location=k.pem",
            "ssl.truststore.location=t.pem",
        ];
        assert_eq!(found("IN:PLAINTEXT,OUT:SASL_SSL", &certificates), None);
        let both = [
            "listeners=IN://h:1,OUT://h:2,OLD://h:3",
            "listener.name.old.sasl.enabled.mechanisms=SCRAM-SHA-512",
        ];
        let found = found(&format!("{plain},OLD:SASL_PLAINTEXT"), &both);
        assert_eq!(found, Some(("OLD".into(), "OUT".into())));
    }

    #[test]
    fn an_open_listener_never_bypasses_the_logins_of_another() {
        assert_eq!(chosen("IN:PLAINTEXT,OUT:PLAINTEXT", &[]).ok(), Some(("IN".into(), vec![])));
        let scram = ["sasl.enabled.mechanisms=SCRAM-SHA-256"];
        let found = chosen("IN:PLAINTEXT,OUT:SASL_PLAINTEXT", &scram).ok();
        assert_eq!(found, Some(("OUT".into(), vec![MechanismKind::ScramSha256])));
        let stores = ["ssl.keystore.location=k.pem", "ssl.truststore.location=t.pem"];
        let certificates = [stores[0], stores[1], "ssl.client.auth=required"];
        let why = chosen("IN:PLAINTEXT,OUT:SSL", &certificates).expect_err("it stays off");
        assert!(why.to_string().contains("OUT need certificates"), "{why}");
    }

    #[test]
    fn the_listener_between_brokers_replaces_no_certificate_unless_it_is_named() {
        let jaas = "listener.name.in.plain.sasl.jaas.config=\
            org.apache.kafka.common.security.plain.PlainLoginModule required \
            username=\"a\" password=\"b\" user_a=\"b\";";
        let with = |protocols: &str, name: &str| {
            let named = format!("{TARGET_KEY}={name}");
            let settings = [
                "sasl.enabled.mechanisms=PLAIN",
                "sasl.mechanism.inter.broker.protocol=PLAIN",
                jaas,
                "listener.name.out.sasl.enabled.mechanisms=SCRAM-SHA-512",
                "listener.name.out.ssl.client.auth=required",
                "ssl.keystore.location=k.pem",
                "ssl.truststore.location=t.pem",
                &named,
            ];
            chosen(protocols, &settings).ok().map(|it| it.0)
        };
        let found = ["", "in", "OUT", "NONE"].map(|it| with("IN:SASL_PLAINTEXT,OUT:SASL_SSL", it));
        assert_eq!(found, [None, Some("IN".to_owned()), None, None]);
        let open = ["sasl.enabled.mechanisms=SCRAM-SHA-256", &format!("{TARGET_KEY}=IN")];
        assert!(chosen("IN:PLAINTEXT,OUT:SASL_PLAINTEXT", &open).is_err());
    }
}
