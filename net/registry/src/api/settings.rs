//! The compatibility level, normalisation and the mode, of one subject or of all.

use schemas::json::Json;

use super::{Call, Path};
use crate::access::Operation;
use crate::error::{Error, Result};
use crate::object::{self, Object, field, fields};
use crate::record::{GLOBAL, Key, Kind, LEVEL, LEVELS};

const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];

pub(super) fn get_config(call: &mut Call<'_>, path: &Path) -> Result<String> {
    let subject = path.subject.as_str();
    if !call.has(Kind::Config, subject) && !call.request.flag("defaultToGlobal") {
        return Err(not_configured(40408, subject, "compatibility"));
    }
    let mut out = Object::new();
    if let Some(normalize) = call.state.effective(Kind::Config, subject, "normalize") {
        out.raw("normalize", &normalize);
    }
    Ok(out.string(LEVEL, &call.state.level(subject)).end())
}

pub(super) fn put_config(call: &mut Call<'_>, path: &Path) -> Result<String> {
    let (mut level, mut normalize) = (None, None);
    let invalid_level = || invalid(42203, "compatibility level", &LEVELS);
    for (name, value) in fields(&call.request.json()?) {
        match (name.as_str(), value) {
            _ if object::is_empty(value) => {}
            ("compatibility" | LEVEL, _) => {
                level = Some(one_of(&LEVELS, value).ok_or_else(invalid_level)?)
            }
            ("normalize", Json::Bool(value)) => normalize = Some(*value),
            // Some clients send every switch that they know.
            (_, Json::Bool(false)) => {}
            _ => {
                let message = format!(
                    "The setting \"{name}\" is not supported with this value. Set \"compatibility\" \
                     to a level, or \"normalize\" to true or false."
                );
                return Err(Error::new(42203, &message));
            }
        }
    }
    let (mut changes, mut out) = (Vec::new(), Object::new());
    if let Some(normalize) = normalize {
        changes.push(("normalize", Json::Bool(normalize)));
        out.raw("normalize", &normalize);
    }
    if let Some(level) = level {
        changes.push((LEVEL, Json::String(level.to_owned())));
        out.string("compatibility", level);
    }
    if changes.is_empty() {
        return Err(invalid_level());
    }
    call.state.require_writable(&path.subject)?;
    call.change(Kind::Config, &path.subject, &changes)?;
    Ok(out.end())
}

pub(super) fn delete_config(call: &mut Call<'_>, path: &Path) -> Result<String> {
    call.reset(Kind::Config, &path.subject)?;
    call.state.require_writable(&path.subject)?;
    get_config(call, path)
}

pub(super) fn get_mode(call: &mut Call<'_>, path: &Path) -> Result<String> {
    let has_mode = call.has(Kind::Mode, &path.subject) || call.state.is_mode_overridden();
    if !has_mode && !call.request.flag("defaultToGlobal") {
        return Err(not_configured(40409, &path.subject, "mode"));
    }
    Ok(Object::new().string("mode", &call.state.mode(&path.subject)).end())
}

pub(super) fn put_mode(call: &mut Call<'_>, path: &Path) -> Result<String> {
    let (state, subject) = (call.state, path.subject.as_str());
    let mode = field(&call.request.json()?, "mode").and_then(|mode| one_of(&MODES, mode));
    let mode = mode.ok_or_else(|| invalid(42204, "mode", &MODES))?;
    if mode == "IMPORT" {
        // All subjects share the ids, and an import can take a deleted one or the last one.
        call.access.require(Operation::AlterConfigs, GLOBAL)?;
        let has_live = match subject {
            GLOBAL => state.subjects("").any(|(subject, _)| state.latest(subject).is_some()),
            _ => state.latest(subject).is_some(),
        };
        if has_live && state.mode(subject) != mode && !call.request.flag("force") {
            let message =
                "Cannot import since found existing subjects. Set force=true to import anyway.";
            return Err(Error::not_permitted(message));
        }
    }
    call.change(Kind::Mode, subject, &[("mode", Json::String(mode.to_owned()))])?;
    Ok(Object::new().string("mode", mode).end())
}

pub(super) fn delete_mode(call: &mut Call<'_>, path: &Path) -> Result<String> {
    call.reset(Kind::Mode, &path.subject)?;
    get_mode(call, path)
}

impl Call<'_> {
    fn has(&self, kind: Kind, subject: &str) -> bool {
        subject == GLOBAL || self.state.settings(kind, subject).is_some()
    }

    /// Keeps the other fields, also those of other registries.
    fn change(&mut self, kind: Kind, subject: &str, changes: &[(&str, Json)]) -> Result<()> {
        let mut out = Object::new();
        if !self.has(kind, subject) {
            self.state.require_room()?;
            out.string("subject", subject);
        }
        for (name, value) in fields(&self.state.settings(kind, subject).unwrap_or(Json::Null)) {
            if changes.iter().all(|change| change.0 != name) {
                out.raw(name, value);
            }
        }
        for (name, value) in changes {
            out.raw(name, value);
        }
        self.batch.push(Key::new(kind, subject).record(out.end()));
        Ok(())
    }

    fn reset(&mut self, kind: Kind, subject: &str) -> Result<()> {
        if !self.has(kind, subject) {
            return Err(Error::no_subject(subject));
        }
        self.batch.remove(&Key::new(kind, subject));
        Ok(())
    }
}

fn one_of(names: &[&'static str], value: &Json) -> Option<&'static str> {
    let value = value.as_str()?;
    names.iter().copied().find(|name| name.eq_ignore_ascii_case(value))
}

fn invalid(code: u32, what: &str, names: &[&str]) -> Error {
    Error::new(code, &format!("Invalid {what}. Valid values are {}.", names.join(", ")))
}

fn not_configured(code: u32, subject: &str, what: &str) -> Error {
    Error::new(code, &format!("Subject '{subject}' does not have subject-level {what} configured"))
}
