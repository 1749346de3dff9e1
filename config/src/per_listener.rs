//! Assigns the keys `listener.name.…` to this node's listeners. Controllers and brokers often share
//! one file, so a key may be meant for a listener that only other nodes have.

use crate::error::LoadError;
use crate::file::Entry;
use crate::keys::{self, Settings, foreign};
use crate::listener::{self, Listener};
use crate::listener_settings::PerListenerSettings;
use crate::logins;
use crate::notes::Notes;
use crate::sasl::JAAS;
use crate::secret::{self, redact};
use crate::tls::{ADMIN_LISTENER, CONSOLE_LISTENER, REGISTRY_LISTENER};

pub(crate) const PREFIX: &str = "listener.name.";

/// The broker key at the end of `LISTENER.KEY` or `LISTENER.MECHANISM.KEY`.
pub(crate) fn key_in(name: &str) -> Option<&str> {
    let ends = || name.match_indices('.').take(DOTS_MAX).map(|(at, _)| &name[at + 1..]);
    let is_of_security = |key: &str| key.starts_with("sasl.") || key.starts_with("ssl.");
    let by_rule = |key: &&str| is_of_security(key) && foreign::rule(key).is_some();
    ends().find(|key| secret::is_known(key)).or_else(|| ends().find(by_rule))
}

/// The most dots before the key. Clients send such names too, and each dot costs a search.
const DOTS_MAX: usize = 16;

/// Reads the entries for `listeners`, and notes those that have no effect.
pub(crate) fn assign(
    entries: &[Entry],
    settings: &Settings,
    listeners: &[Listener],
    notes: &mut Notes,
) -> Result<PerListenerSettings, LoadError> {
    let names = listeners.iter().map(|it| &it.name).chain(&settings.controller_listener_names);
    let names: Vec<_> = names.map(|name| name.to_ascii_lowercase()).collect();
    let mut assigned = PerListenerSettings::default();
    for entry in entries {
        let inert = assign_one(entry, settings, &names, &mut assigned);
        let inert = inert.map_err(|message| LoadError::new(entry.origin.clone(), message))?;
        notes.idle.extend(inert.map(|why| (redact(&entry.key), why)));
    }
    Ok(assigned)
}

/// Returns the reason if the entry has no effect.
fn assign_one(
    entry: &Entry,
    settings: &Settings,
    names: &[String],
    assigned: &mut PerListenerSettings,
) -> Result<Option<&'static str>, String> {
    let name = &entry.key[PREFIX.len()..];
    let key = key_in(name).ok_or_else(|| logins::unsupported(name))?;
    let rejected = |why: &str| format!("{} cannot be set: {why}", redact(&entry.key));
    let place = name[..name.len() - key.len() - 1].to_ascii_lowercase();
    let (written, mechanism) = without_mechanism(&place);
    // A listener's own name may end like a mechanism, as SASL_PLAIN does.
    let readings = [(written, &*mechanism), (&*place, "")];
    let find = |is_same: fn(&str, &str) -> bool| {
        readings.into_iter().find_map(|(written, mechanism)| {
            Some((names.iter().find(|name| is_same(name, written))?, mechanism))
        })
    };
    let found = find(|a, b| a == b).or_else(|| find(|a, b| dotted(a) == dotted(b)));
    let Some((listener, mechanism)) = found else {
        return match misspelling(written, settings, names) {
            Some(why) => Err(rejected(&why)),
            None => Ok(Some("this node has no listener of that name")),
        };
    };
    if key == JAAS && mechanism.is_empty() {
        return Ok(Some(NO_MECHANISM));
    }
    if foreign::is_built_in(key, &entry.value) {
        return Ok(None);
    }
    if logins::is_supported(key) {
        let name = format!("{listener}{mechanism}.{key}");
        return assigned.put(&name, &entry.value, entry.origin.clone()).map(|()| None);
    }
    match (keys::why_inert(key, &entry.value), foreign::why(key)) {
        (Some(why), _) => Ok(Some(why)),
        (None, Some(why)) => Err(rejected(why)),
        _ if OF_SECURITY.iter().any(|it| key.starts_with(it)) => Err(logins::unsupported(name)),
        _ => Ok(Some("as in Kafka, they can be set only for all listeners together")),
    }
}

/// Splits `LISTENER.MECHANISM` before the dot. The second part is empty if there is no mechanism.
fn without_mechanism(place: &str) -> (&str, String) {
    let split = logins::MECHANISMS.iter().find_map(|mechanism| {
        let (listener, end) = place.split_at_checked(place.len().checked_sub(mechanism.len())?)?;
        let listener = listener.strip_suffix('.').filter(|_| dotted(end) == dotted(mechanism))?;
        Some((listener, format!(".{mechanism}")))
    });
    split.unwrap_or((place, String::new()))
}

/// In the name of a variable, people write `_` for each of these marks.
fn dotted(name: &str) -> String {
    name.replace(['_', '-'], ".")
}

/// Why a key seems to be meant for this node, although the node has no such listener. Ignoring it
/// could leave a listener less secure than intended.
fn misspelling(written: &str, settings: &Settings, names: &[String]) -> Option<String> {
    if dotted(written).eq_ignore_ascii_case(&dotted(ADMIN_LISTENER)) {
        return Some("the admin port has no TLS; set odradek.admin.tls=true".to_owned());
    }
    if dotted(written).eq_ignore_ascii_case(&dotted(CONSOLE_LISTENER)) {
        return Some("the console has no TLS; set odradek.console.tls=true".to_owned());
    }
    if dotted(written).eq_ignore_ascii_case(&dotted(REGISTRY_LISTENER)) {
        return Some("the schema registry has no TLS; set odradek.registry.tls=true".to_owned());
    }
    let map = listener::parse_protocol_map(&settings.listener_security_protocol_map).ok()?;
    if map.iter().any(|(name, _)| dotted(name).eq_ignore_ascii_case(&dotted(written))) {
        return None;
    }
    let is_protocol_of = |name: &str| {
        let mapped = map.iter().find(|(it, _)| it.eq_ignore_ascii_case(name));
        matches!(mapped, Some((_, Ok(it))) if dotted(it.name()).eq_ignore_ascii_case(&dotted(written)))
    };
    let meant = names.iter().find(|name| {
        keys::is_typo_of(name, written)
            || written.starts_with(&format!("{name}."))
            || is_protocol_of(name)
    })?;
    Some(format!(
        "did you mean the listener {meant}? If it is another node's listener, add it to \
         listener.security.protocol.map"
    ))
}

const NO_MECHANISM: &str =
    "the mechanism is missing, as in listener.name.sasl_ssl.plain.sasl.jaas.config";
/// The prefixes of keys that restrict clients.
const OF_SECURITY: [&str; 5] = ["allow.", "authorizer.", "sasl.", "security.", "ssl."];

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use crate::Config;

    fn load(line: &str) -> Result<Config, String> {
        let builder = Config::builder().set("listeners=SASL_PLAINTEXT://h:1");
        let builder = builder.set("sasl.enabled.mechanisms=SCRAM-SHA-256");
        builder.set(&format!("listener.name.{line}")).build().map_err(|it| it.to_string())
    }

    #[test]
    fn keys_of_other_nodes_and_keys_without_effect_are_listed() {
        for (line, why) in [
            ("outside.ssl.client.auth=required", "no listener of that name"),
            ("outside.plain.sasl.server.callback.handler.class=a.B", "no listener of that name"),
            ("sasl_plaintext.num.network.threads=3", "no thread pools"),
            ("sasl_plaintext.gssapi.sasl.kerberos.service.name=kafka", "Kerberos"),
            ("sasl_plaintext.connections.max.idle.ms=1000", "for all listeners"),
        ] {
            let reasons: Vec<_> = load(line).expect(line).inert().into_keys().collect();
            assert_matches!(reasons[..], [one] if one.contains(why), "{line}");
        }
    }

    #[test]
    fn security_that_would_be_ignored_stops_the_start() {
        for (line, why) in [
            ("sasl_plaintex.sasl.enabled.mechanisms=PLAIN", "mean the listener sasl_plaintext?"),
            ("sasl_plainetxt.ssl.client.auth=required", "did you mean"),
            ("sasl_plaintext.oauth.sasl.oauthbearer.expected.audience=a", "did you mean"),
            ("sasl_plaintext.principal.builder.class=a.B", "Java classes"),
            ("sasl_plaintext.plain.sasl.server.callback.handler.class=a.B", "Java classes"),
            ("sasl_plaintext.authorizer.class.name=a.B", "the supported per-listener keys"),
            ("odradek_admin.ssl.client.auth=required", "set odradek.admin.tls=true"),
            ("odradek_registry.ssl.client.auth=required", "set odradek.registry.tls=true"),
        ] {
            let error = load(line).expect_err(line);
            assert!(error.contains(why), "{line}: {error}");
        }
    }

    #[test]
    fn a_protocol_is_not_mistaken_for_another_nodes_listener() {
        let builder = Config::builder()
            .set("listeners=OUT://h:1")
            .set("listener.security.protocol.map=OUT:SSL");
        let error =
            builder.set("listener.name.ssl.ssl.client.auth=required").build().expect_err("OUT");
        assert!(error.to_string().contains("did you mean the listener out?"), "{error}");
    }

    #[test]
    fn a_listeners_name_may_end_like_a_mechanism() {
        let requires = |names: &[&str], written: &str| {
            let list = |item: fn((usize, &&str)) -> String| {
                names.iter().enumerate().map(item).collect::<Vec<_>>().join(",")
            };
            let builder = Config::builder()
                .set(&format!("listeners={}", list(|(at, name)| format!("{name}://h:1{at}"))))
                .set(&format!(
                    "listener.security.protocol.map={}",
                    list(|it| format!("{}:SSL", it.1))
                ))
                .set("ssl.keystore.location=/a")
                .set("ssl.truststore.location=/b")
                .set(&format!("listener.name.{written}.ssl.client.auth=required"));
            let config = builder.build().expect(written);
            let is_required = |name| config.tls(name).expect("TLS").client_auth == "required";
            names.iter().map(|name| is_required(name)).collect::<Vec<_>>()
        };
        assert_eq!(requires(&["OUT_PLAIN"], "out_plain"), [true]);
        assert_eq!(requires(&["OUT_PLAIN"], "out.plain"), [true]);
        assert_eq!(requires(&["OUT-SCRAM-SHA-512"], "out-scram-sha-512"), [true]);
        assert_eq!(requires(&["OUT", "OUT_OAUTHBEARER"], "out_oauthbearer"), [false, true]);
    }

    #[test]
    fn dots_may_stand_for_underscores_and_dashes() {
        let config =
            load("sasl.plaintext.scram.sha.256.connections.max.reauth.ms=9").expect("valid");
        assert_eq!(config.logins("SASL_PLAINTEXT").expect("SASL").mechanisms[0].session_max_ms, 9);
    }
}
