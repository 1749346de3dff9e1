//! The commands of `odradek schema`. Each returns its output. The version -1 is the latest.

use anyhow::{Context, Result, bail, ensure};
use operations::table;
use operations::words::{ids, printable, quoted, some};
use registry_formats::framing::SchemaId;
use registry_formats::json::Json;

use super::calls::{Registry, VALIDATE, error_code};
use super::entry::{Definition, Reference, number, object, string};
use crate::cause::Cause;
use crate::executor::{confirm, note};

pub struct Admin {
    pub registry: Registry,
    pub as_json: bool,
}

impl Admin {
    /// Lists the subjects, or the versions of one.
    pub fn list(&mut self, subject: Option<&str>, deleted: bool) -> Result<String> {
        let Some(subject) = subject else {
            let names = self.registry.subjects(deleted)?;
            let lines: Vec<_> = names.iter().map(|it| printable(it)).collect();
            return Ok(if self.as_json { strings(&names).to_string() } else { lines.join("\n") });
        };
        let history = self.registry.history(subject);
        let (mut rows, mut objects) = (Vec::new(), Vec::new());
        for (version, is_deleted) in history.map_err(|error| self.with_hint(subject, error))? {
            if is_deleted && !deleted {
                continue;
            }
            let entry = self.registry.entry(subject, Some(version), true)?;
            let (format, state) =
                (entry.definition.format.name(), if is_deleted { "deleted" } else { "live" });
            rows.push(vec![version.to_string(), entry.id.to_string(), format.into(), state.into()]);
            objects.push(object(vec![
                ("version", number(version)),
                ("id", number(entry.id)),
                ("schemaType", string(format)),
                ("deleted", Json::Bool(is_deleted)),
            ]));
        }
        ensure!(!rows.is_empty(), "subject {subject:?} is soft-deleted; list it with --deleted");
        Ok(match self.as_json {
            true => Json::Array(objects).to_string(),
            false => table::lines(&["VERSION", "ID", "FORMAT", "STATE"], rows).join("\n"),
        })
    }

    pub fn show(&mut self, subject: &str, version: Option<i32>) -> Result<String> {
        let version = version.filter(|it| *it > 0);
        let entry = self.registry.entry(subject, version, version.is_some());
        let entry = entry.map_err(|error| self.with_hint(subject, error))?;
        Ok(match self.as_json {
            true => entry.to_json().to_string(),
            false => describe(entry.id, &entry.definition, &[(entry.subject, entry.version)]),
        })
    }

    pub fn show_id(&mut self, id: i32) -> Result<String> {
        let definition = self.registry.definition(SchemaId::Id(id))?;
        Ok(match self.as_json {
            true => definition.to_json(vec![("id", number(id))]).to_string(),
            false => describe(id, &definition, &self.registry.versions_of_id(id)?),
        })
    }

    pub fn register(
        &mut self,
        subject: &str,
        definition: &Definition,
        normalize: bool,
    ) -> Result<String> {
        let entry = match self.registry.register(subject, definition, normalize) {
            Err(error) if matches!(error_code(&error), Some(409 | 40901)) => {
                // The error has the reasons in one line, or not at all.
                let reasons = self.registry.check(subject, None, definition).unwrap_or_default();
                ensure!(!reasons.is_empty(), error);
                bail!("nothing was registered. {}", explain(subject, &reasons))
            }
            entry => entry.map_err(with_options)?,
        };
        self.warn_of_ignored(definition);
        let (version, id) = (entry.version, entry.id);
        let text =
            format!("The schema is version {version} of {}, with id {id}.", printable(subject));
        Ok(self.output(
            text,
            vec![("subject", string(subject)), ("version", number(version)), ("id", number(id))],
        ))
    }

    /// Also returns whether the schema is compatible.
    pub fn check(
        &mut self,
        subject: &str,
        version: Option<i32>,
        definition: &Definition,
    ) -> Result<(bool, String)> {
        let reasons = self.registry.check(subject, version, definition).map_err(with_options)?;
        // Every schema is compatible with a misspelt subject.
        self.warn_if_missing(subject, "has no version to compare with");
        self.warn_of_ignored(definition);
        let is_compatible = reasons.is_empty();
        let text = match is_compatible {
            true => format!("The schema is compatible with {}.", printable(subject)),
            false => explain(subject, &reasons),
        };
        Ok((
            is_compatible,
            self.output(
                text,
                vec![("compatible", Json::Bool(is_compatible)), ("reasons", strings(&reasons))],
            ),
        ))
    }

    /// Soft-deletes one version, or with `None` all.
    pub fn delete(&mut self, subject: &str, version: Option<i32>) -> Result<String> {
        let version = self.pin(subject, version)?;
        match self.registry.delete(subject, version, false) {
            Ok(versions) => Ok(self.deleted(subject, &versions, false)),
            Err(error) if matches!(error_code(&error), Some(40404 | 40406)) => {
                bail!("that is soft-deleted already; --permanent deletes it for good")
            }
            Err(error) => Err(self.with_hint(subject, error)),
        }
    }

    pub fn delete_permanently(
        &mut self,
        subject: &str,
        version: Option<i32>,
        is_confirmed: bool,
    ) -> Result<String> {
        // After a soft delete of the latest version, that word means another one.
        ensure!(version != Some(-1), "a permanent delete needs the version's number, not latest");
        let history = self.registry.history(subject);
        let mut history = history.map_err(|error| self.with_hint(subject, error))?;
        history.retain(|it| version.is_none_or(|version| version == it.0));
        ensure!(!history.is_empty(), "subject {subject:?} has no such version");
        if !is_confirmed {
            let versions: Vec<_> = history.iter().map(|it| it.0).collect();
            let what = name_versions(subject, &versions);
            confirm(
                &format!("Delete {what} for good? Records may become unreadable."),
                "the permanent delete",
            )?;
        }
        if history.iter().any(|(_, is_deleted)| !is_deleted) {
            self.registry.delete(subject, version, false)?;
        }
        let versions = self.registry.delete(subject, version, true);
        Ok(self.deleted(
            subject,
            &versions.context("it is soft-deleted, but the permanent delete failed")?,
            true,
        ))
    }

    /// Shows the compatibility level, after setting or resetting it.
    pub fn level(
        &mut self,
        subject: Option<&str>,
        new: Option<&str>,
        reset: bool,
    ) -> Result<String> {
        if new.is_some() || reset {
            self.registry.set_level(subject, new.map(str::to_ascii_uppercase).as_deref())?;
        }
        let own = self.registry.level(subject)?;
        // A level may precede the first version, so a misspelt subject is no error.
        if let Some(subject) = subject {
            self.warn_if_missing(subject, "has no version yet");
        }
        let is_inherited = own.is_none();
        let level = own.map_or_else(|| self.registry.effective_level(subject), Ok)?;
        let text = printable(&level) + if is_inherited { " (the global level)" } else { "" };
        Ok(self
            .output(text, vec![("level", string(&level)), ("inherited", Json::Bool(is_inherited))]))
    }

    /// Sets whether new schemas must obey the rules of their format.
    pub fn validation(&mut self, subject: Option<&str>, is_on: bool) -> Result<String> {
        self.registry.set_validation(subject, is_on)?;
        if let Some(subject) = subject {
            self.warn_if_missing(subject, "has no version yet");
        }
        let owner = subject
            .map_or_else(|| "The registry".to_owned(), |it| format!("Subject {}", printable(it)));
        let text = match is_on {
            true => {
                format!("{owner} now rejects new schemas that break the rules of their format.")
            }
            false => {
                format!("{owner} now accepts new schemas that break the rules of their format.")
            }
        };
        Ok(self.output(text, vec![("validate_new_schemas", Json::Bool(is_on))]))
    }

    fn pin(&mut self, subject: &str, version: Option<i32>) -> Result<Option<i32>> {
        match version {
            Some(-1) => Ok(Some(self.registry.entry(subject, None, false)?.version)),
            other => Ok(other),
        }
    }

    fn deleted(&self, subject: &str, versions: &[i32], permanent: bool) -> String {
        let verb = if permanent { "Permanently deleted" } else { "Soft-deleted" };
        let text = format!("{verb} {}.", name_versions(subject, versions));
        let versions = Json::Array(versions.iter().copied().map(number).collect());
        self.output(
            text,
            vec![
                ("subject", string(subject)),
                ("versions", versions),
                ("permanent", Json::Bool(permanent)),
            ],
        )
    }

    fn output(&self, text: String, members: Vec<(&str, Json)>) -> String {
        if self.as_json { object(members).to_string() } else { text }
    }

    fn with_hint(&mut self, subject: &str, error: anyhow::Error) -> anyhow::Error {
        if error_code(&error) != Some(40401) {
            return error;
        }
        let hint = subject_hint(&mut self.registry, subject);
        Cause::Missing.error(format!("{error:#}; {hint}"))
    }

    /// A registry has to accept an invalid logical type, and its API has no place for a warning.
    fn warn_of_ignored(&mut self, definition: &Definition) {
        if definition.text.contains("logicalType")
            && let Ok((schema, _)) = self.registry.parse(definition)
            && let Some(warning) = schema.warning()
        {
            note(&format!("odradek: warning: {}", printable(&warning)));
        }
    }

    fn warn_if_missing(&mut self, subject: &str, warning: &str) {
        if self.registry.versions(subject, false).is_err_and(|it| error_code(&it) == Some(40401)) {
            let hint = subject_hint(&mut self.registry, subject);
            note(&format!("odradek: subject {subject:?} {warning}; {hint}"));
        }
    }
}

/// Suggests subjects in place of a missing one. Either of them is often just a topic's name.
pub(super) fn subject_hint(registry: &mut Registry, subject: &str) -> String {
    let topic = subject.strip_suffix("-value");
    let mut names = registry.subjects(false).unwrap_or_default();
    names.retain(|it| {
        it.starts_with(subject)
            || topic == Some(it.as_str())
            || strsim::osa_distance(it, subject) <= 2
    });
    match names.is_empty() {
        true => "see odradek schema list --deleted".to_owned(),
        false => format!("did you mean {}?", printable(&some(&names))),
    }
}

/// The registry's message is for any client, and so names no option. This reads the message of a registry of any
/// maker, because Confluent's API has one code for all invalid schemas.
fn with_options(error: anyhow::Error) -> anyhow::Error {
    let text = format!("{error:#}");
    let hint = match error_code(&error) {
        Some(42201) if text.contains("a reference") => {
            "To refer to another schema, register it first, and add --reference NAME=SUBJECT"
        }
        Some(42201) if text.contains(VALIDATE) => {
            "To accept the schema as it is, run odradek schema compatibility SUBJECT --validate-new-schemas false"
        }
        _ => return error,
    };
    Cause::of(&error).error(format!("{text}\n  {hint}"))
}

pub(super) fn strings(texts: &[String]) -> Json {
    Json::Array(texts.iter().map(|it| string(it)).collect())
}

fn name_versions(subject: &str, versions: &[i32]) -> String {
    let noun = if versions.len() == 1 { "version" } else { "versions" };
    format!("{noun} {} of {}", ids(versions), printable(subject))
}

/// Returns the text. The rest goes to standard error, so that the output can be saved as a schema.
fn describe(id: i32, definition: &Definition, uses: &[(String, i32)]) -> String {
    let uses = some(uses.iter().map(|(subject, version)| name_versions(subject, &[*version])));
    note(&format!("id {id}, {}, {uses}", definition.format.name()));
    for Reference { name, subject, version } in &definition.references {
        note(&printable(&format!(
            "  --reference {}",
            quoted(&format!("{name}={subject}:{version}"))
        )));
    }
    // The comments of an imported Protobuf file may hold anything.
    definition.pretty().replace(|it: char| it.is_ascii_control() && !"\n\t\x7f".contains(it), " ")
}

fn explain(subject: &str, reasons: &[String]) -> String {
    let mut text = format!("The schema is not compatible with {}:", printable(subject));
    // Confluent's registry adds the whole old schema, and wraps each reason.
    for reason in reasons.iter().filter(|it| !it.starts_with("{oldSchema:")) {
        let inner = reason.strip_circumfix('{', '}');
        text += &format!("\n  {}", printable(inner.unwrap_or(reason.as_str())));
    }
    text
}

#[cfg(test)]
mod tests {
    use registry_formats::Format;

    use super::*;
    use crate::registry::testing::{Server, avro};

    fn admin() -> Admin {
        let server = Server::default();
        server.add("t-value", &avro("A", "int"), &[]);
        server.add("t-value", &avro("A", "long"), &[]);
        Admin { registry: server.client(), as_json: false }
    }

    #[test]
    fn an_incompatible_schema_is_explained_by_field() {
        let (mut admin, new) = (admin(), Definition::new(Format::Avro, avro("A", "string")));
        let (is_compatible, text) = admin.check("t-value", None, &new).unwrap();
        assert!(!is_compatible && text.contains("amount") && text.contains("BACKWARD"), "{text}");
        assert!(admin.register("t-value", &new, false).unwrap_err().to_string().ends_with(&text));
        assert_eq!(admin.level(Some("t-value"), Some("none"), false).unwrap(), "NONE");
        assert!(admin.register("t-value", &new, false).unwrap().contains("version 3"));
        assert_eq!(
            admin.level(Some("t-value"), None, true).unwrap(),
            "BACKWARD (the global level)"
        );
    }

    #[test]
    fn an_invalid_name_is_accepted_after_the_option_that_its_error_names() {
        let (mut admin, new) = (admin(), Definition::new(Format::Avro, avro("a-b.A", "long")));
        let error = admin.register("t-value", &new, false).unwrap_err().to_string();
        assert!(error.contains("--validate-new-schemas false"), "{error}");
        assert!(admin.validation(Some("t-value"), false).unwrap().contains("now accepts"));
        assert!(admin.register("t-value", &new, false).unwrap().contains("version 3"));
    }

    #[test]
    fn a_delete_takes_only_what_it_names() {
        let mut admin = admin();
        assert!(admin.delete("t", None).unwrap_err().to_string().contains("did you mean t-value?"));
        assert_eq!(
            admin.delete("t-value", Some(-1)).unwrap(),
            "Soft-deleted version 2 of t-value."
        );
        assert!(admin.delete_permanently("t-value", Some(-1), true).is_err());
        assert_eq!(admin.registry.history("t-value").unwrap(), [(1, false), (2, true)]);
        admin.delete_permanently("t-value", Some(1), true).unwrap();
        assert_eq!(admin.registry.history("t-value").unwrap(), [(2, true)]);
        admin.delete_permanently("t-value", None, true).unwrap();
        assert_eq!(admin.list(None, true).unwrap(), "");
    }
}
