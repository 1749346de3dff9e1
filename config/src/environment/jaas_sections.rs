//! Applies the sections of a JAAS file to the listeners.

use super::{Target, error_of};
use crate::error::LoadError;
use crate::jaas_file::{JaasFile, UNSET, merged};
use crate::sasl::{JAAS, MechanismKind};

/// Gives each SASL listener the login modules of its section. Without a SASL listener the file is
/// not read. A file that cannot be read is only noted, because the node may not need it.
pub(super) fn apply(file: &JaasFile, target: &mut Target<'_>) -> Result<(), LoadError> {
    target.notes.idle.remove(file.variable);
    let names = target.listeners.iter().filter(|it| it.security.is_sasl()).map(|it| &it.name);
    let mut lacking: Vec<_> =
        names.flat_map(|name| MechanismKind::ALL.map(|kind| (name, kind))).collect();
    lacking.retain(|(name, kind)| target.of_listeners.find(name, kind.name(), JAAS).is_none());
    if lacking.is_empty() {
        return Ok(());
    }
    // It is not known yet whether GSSAPI is offered, so its problems are only noted as hints.
    let is_only_for_gssapi = lacking.iter().all(|(_, kind)| *kind == MechanismKind::Gssapi);
    let bytes = match crate::input::read_settings(&file.path) {
        Ok(bytes) => bytes,
        Err(error) => {
            target.notes.idle.insert(file.variable.to_owned(), UNREAD);
            target.notes.login_hints.insert(format!("{file}: {error}"));
            return Ok(());
        }
    };
    let sections = match file.parse(&bytes) {
        Ok(sections) => sections,
        Err(why) if is_only_for_gssapi => {
            target.notes.login_hints.insert(why);
            return Ok(());
        }
        Err(why) => return Err(error_of(file.variable, why)),
    };
    for (name, kind) in lacking {
        let own = format!("{}.{SERVER}", name.to_ascii_lowercase());
        // An added listener inherits from the listener beside it, which may admit fewer than the general
        // section. But with passwords, running clusters log in by the general section, so its users are limited
        // later.
        let is_added = target.added.as_ref().is_some_and(|it| it.name == *name);
        if is_added && kind == MechanismKind::Gssapi && !sections.contains_key(&own) {
            continue;
        }
        let section = if sections.contains_key(&own) { &own } else { SERVER };
        let found = sections.get(section).and_then(|it| merged(it, kind, target.variables));
        let mut options = found.iter().flat_map(|(module, _)| module.options.keys());
        if kind == MechanismKind::Plain && !options.any(|key| key.starts_with("user_")) {
            let hint = format!("{file} has no PlainLoginModule with users in a section {section}");
            target.notes.login_hints.insert(hint);
        }
        let Some((module, is_complete)) = found else { continue };
        if !is_complete && kind == MechanismKind::Gssapi {
            target.notes.login_hints.insert(format!("{file}: {UNSET}"));
            continue;
        }
        // The placeholder of a template would be a password that anyone can guess.
        let is_placeholder = |value: &String| value.starts_with("${") && value.ends_with('}');
        if !is_complete && module.options.values().any(is_placeholder) {
            return Err(error_of(file.variable, format!("{file}: {UNSET}")));
        }
        if !is_complete {
            target.notes.warnings.insert(format!("{file}: {UNSET}; it is used as it is written"));
        }
        if is_added
            && kind == MechanismKind::Plain
            && section == SERVER
            && let Some(added) = &mut target.added
        {
            added.general_username =
                Some(module.options.get("username").cloned().unwrap_or_default());
        }
        let key = format!("{name}.{}.{JAAS}", kind.name());
        target.set_of_listener(file.variable, &key, &module.line())?;
    }
    Ok(())
}

const SERVER: &str = "KafkaServer";
const UNREAD: &str = "the JAAS file that it names cannot be read";
