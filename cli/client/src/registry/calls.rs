//! The calls of Confluent's REST API. Where a version is `None`, it is the latest; where a subject
//! is, the setting is the global one.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, ensure};
use lean::SortedMap;
use operations::words::printable;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use registry_formats::Schema;
use registry_formats::framing::SchemaId;
use registry_formats::json::Json;

use super::brokers::{Brokers, is_off};
use super::entry::{Definition, Entry, as_i32, number, object, string, text_at};
use super::remote::{Remote, TIMEOUT};
use super::transport::Transport;
use crate::cause::Cause;
use crate::conn::Access;

/// A schema registry. It connects at the first call, and its errors have a [`Cause`].
pub struct Registry {
    transport: Box<dyn Transport>,
    /// `None` for the cluster's own.
    pub(super) url: Option<String>,
    retry_for: Duration,
    /// Until the registry has responded once, a failure is more likely a wrong address than a restart.
    has_responded: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("error code {0}")]
struct Code(i32);

/// The `error_code` with which the registry rejected a call.
pub fn error_code(error: &Error) -> Option<i32> {
    error.downcast_ref::<Code>().map(|it| it.0)
}

impl Registry {
    /// The cluster's own registry.
    pub fn of_cluster(access: Access) -> Self {
        Self::over(Box::new(Brokers::new(access, false)), RETRY_FOR)
    }

    /// Like [`Registry::of_cluster`], but a silent broker costs only a few seconds.
    pub fn of_cluster_briefly(access: Access) -> Self {
        Self::over(Box::new(Brokers::new(access, true)), Duration::from_secs(1))
    }

    /// Another registry. `properties` are a client's, with Confluent's names.
    pub fn at(url: &str, properties: &SortedMap<String, String>) -> Result<Self> {
        Self::remote(url, properties, TIMEOUT, RETRY_FOR)
    }

    /// Like [`Registry::at`], but a silent registry costs only a few seconds.
    pub fn at_briefly(url: &str, properties: &SortedMap<String, String>) -> Result<Self> {
        Self::remote(url, properties, Duration::from_secs(3), Duration::from_secs(1))
    }

    fn remote(
        url: &str,
        properties: &SortedMap<String, String>,
        timeout: Duration,
        retry_for: Duration,
    ) -> Result<Self> {
        let remote = Remote::new(url, properties, timeout)?;
        let url = Some(remote.url.clone());
        Ok(Self { url, ..Self::over(Box::new(remote), retry_for) })
    }

    pub(super) fn over(transport: Box<dyn Transport>, retry_for: Duration) -> Self {
        Self { transport, url: None, retry_for, has_responded: false }
    }

    /// Fails unless a registry responds and accepts the login.
    pub fn probe(&mut self) -> Result<()> {
        match self.get("/schemas/types") {
            Err(error) if matches!(error_code(&error), Some(403 | 404 | 40300..40500)) => Ok(()),
            other => other.map(drop),
        }
    }

    /// The subjects in order; with `deleted` also the soft-deleted ones.
    pub fn subjects(&mut self, deleted: bool) -> Result<Vec<String>> {
        let mut names =
            texts(&self.get(&format!("/subjects?deleted={deleted}"))?).context(MALFORMED)?;
        names.sort();
        Ok(names)
    }

    /// The live subjects that begin with `prefix`, in order.
    pub fn subjects_with_prefix(&mut self, prefix: &str) -> Result<Vec<String>> {
        let target =
            format!("/subjects?subjectPrefix={}", utf8_percent_encode(prefix, NON_ALPHANUMERIC));
        let mut names = texts(&self.get(&target)?).context(MALFORMED)?;
        // Some registries ignore the parameter.
        names.retain(|it| it.starts_with(prefix));
        names.sort();
        Ok(names)
    }

    /// A subject's versions in order; with `deleted` also the soft-deleted ones.
    pub fn versions(&mut self, subject: &str, deleted: bool) -> Result<Vec<i32>> {
        numbers(&self.get(&format!("{}/versions?deleted={deleted}", subject_path(subject)))?)
    }

    /// All versions of a subject in order, each with whether it is soft-deleted.
    pub fn history(&mut self, subject: &str) -> Result<Vec<(i32, bool)>> {
        // In this order, a version that is registered meanwhile is not taken for a deleted one.
        let all = self.versions(subject, true)?;
        let live = match self.versions(subject, false) {
            Err(error) if error_code(&error) == Some(40401) => Vec::new(),
            live => live?,
        };
        Ok(all.into_iter().map(|it| (it, live.binary_search(&it).is_err())).collect())
    }

    /// With `deleted`, the version may be soft-deleted.
    pub fn entry(&mut self, subject: &str, version: Option<i32>, deleted: bool) -> Result<Entry> {
        let target = format!("{}?deleted={deleted}", version_path(subject, version));
        Entry::from_json(&self.get(&target)?).context(MALFORMED)
    }

    pub fn definition(&mut self, id: SchemaId) -> Result<Definition> {
        let kind = if matches!(id, SchemaId::Id(_)) { "ids" } else { "guids" };
        Definition::from_json(&self.get(&format!("/schemas/{kind}/{id}"))?).context(MALFORMED)
    }

    /// The subjects and versions that have this id, soft-deleted or not.
    pub fn versions_of_id(&mut self, id: i32) -> Result<Vec<(String, i32)>> {
        let list = self.get(&format!("/schemas/ids/{id}/versions?deleted=true"))?;
        let pair = |it: &Json| Some((text_at(it, "subject")?, as_i32(it.get("version")?)?));
        list.as_array().context(MALFORMED)?.iter().map(|it| pair(it).context(MALFORMED)).collect()
    }

    /// The subject's version that has this schema, soft-deleted or not.
    pub fn find(&mut self, subject: &str, definition: &Definition) -> Result<Entry> {
        let target = format!("{}?deleted=true", subject_path(subject));
        let found = self.call("POST", &target, &definition.to_json(Vec::new()).to_string())?;
        Entry::from_json(&found).context(MALFORMED)
    }

    /// The ids of the schemas that refer to this version.
    pub fn referrers(&mut self, subject: &str, version: i32) -> Result<Vec<i32>> {
        numbers(&self.get(&format!("{}/referencedby", version_path(subject, Some(version))))?)
    }

    /// Fetches the references, and parses. Also returns the size of all texts.
    pub fn parse(&mut self, definition: &Definition) -> Result<(Schema, usize)> {
        definition.parse(&mut |it| Ok(self.entry(&it.subject, Some(it.version), true)?.definition))
    }

    /// Returns the new version, or the one that has this schema already.
    pub fn register(
        &mut self,
        subject: &str,
        definition: &Definition,
        normalize: bool,
    ) -> Result<Entry> {
        let (path, body) = (subject_path(subject), definition.to_json(Vec::new()).to_string());
        let response =
            self.call("POST", &format!("{path}/versions?normalize={normalize}"), &body)?;
        if let Some(entry) = Entry::from_json(&response) {
            return Ok(entry);
        }
        // Most registries respond with the id alone.
        let id = response.get("id").and_then(as_i32).context(MALFORMED)?;
        let found = self.call("POST", &format!("{path}?normalize={normalize}"), &body);
        let found = found.and_then(|it| Entry::from_json(&it).context(MALFORMED));
        found.with_context(|| format!("the schema has got id {id}, but its version is unknown"))
    }

    /// Registers with the entry's id and version, which needs the mode IMPORT.
    pub(super) fn import(&mut self, entry: &Entry) -> Result<()> {
        let place = vec![("id", number(entry.id)), ("version", number(entry.version))];
        let target = format!("{}/versions", subject_path(&entry.subject));
        let response = self.call("POST", &target, &entry.definition.to_json(place).to_string())?;
        let id = response.get("id").and_then(as_i32).context(MALFORMED)?;
        ensure!(id == entry.id, "the registry gave it id {id} instead of {}", entry.id);
        Ok(())
    }

    /// Why the schema is incompatible; empty if it is compatible. Without a version, it is compared
    /// with the versions that the subject's compatibility level requires.
    pub fn check(
        &mut self,
        subject: &str,
        version: Option<i32>,
        definition: &Definition,
    ) -> Result<Vec<String>> {
        let version = version.map(|it| format!("/{it}")).unwrap_or_default();
        let target =
            format!("/compatibility{}/versions{version}?verbose=true", subject_path(subject));
        let response = self.call("POST", &target, &definition.to_json(Vec::new()).to_string())?;
        if response.get("is_compatible").and_then(Json::as_bool).context(MALFORMED)? {
            return Ok(Vec::new());
        }
        let messages = response.get("messages").and_then(texts).filter(|it| !it.is_empty());
        Ok(messages.unwrap_or_else(|| vec!["the registry gives no reason".to_owned()]))
    }

    /// Deletes one version, or with `None` all, and returns them. A permanent delete must follow a
    /// soft one.
    pub fn delete(
        &mut self,
        subject: &str,
        version: Option<i32>,
        permanent: bool,
    ) -> Result<Vec<i32>> {
        let path =
            if version.is_some() { version_path(subject, version) } else { subject_path(subject) };
        let response = self.call("DELETE", &format!("{path}?permanent={permanent}"), "")?;
        version.map_or_else(|| numbers(&response), |it| Ok(vec![it]))
    }

    /// The compatibility level; `None` if the subject follows the global one.
    pub fn level(&mut self, subject: Option<&str>) -> Result<Option<String>> {
        Ok(self.config(subject)?.and_then(|it| text_at(&it, "compatibilityLevel")))
    }

    /// The level that applies to a subject. Unlike the global one, it needs no right on the cluster.
    pub fn effective_level(&mut self, subject: Option<&str>) -> Result<String> {
        let config = self.get(&format!("{}?defaultToGlobal=true", path("config", subject)));
        let level = unless_missing(config)?.and_then(|it| text_at(&it, "compatibilityLevel"));
        level.map_or_else(|| self.level(None)?.context(MALFORMED), Ok)
    }

    /// `None` removes the level, and with it the other settings.
    pub fn set_level(&mut self, subject: Option<&str>, level: Option<&str>) -> Result<()> {
        self.set("config", subject, level.map(|it| object(vec![("compatibility", string(it))])))
    }

    /// Sets whether new schemas must obey the rules of their format, and leaves the level as it is.
    pub(super) fn set_validation(&mut self, subject: Option<&str>, is_on: bool) -> Result<()> {
        self.set("config", subject, Some(object(vec![(VALIDATE, Json::Bool(is_on))])))?;
        // Older registries accept a setting that they do not know and drop it, so it is read back.
        let now = self.config(subject)?.and_then(|it| it.get(VALIDATE)?.as_bool());
        ensure!(
            now == Some(is_on),
            "the registry ignores the setting {VALIDATE}; upgrade it first"
        );
        Ok(())
    }

    /// The mode; `None` if the subject follows the global one.
    pub fn mode(&mut self, subject: Option<&str>) -> Result<Option<String>> {
        let found = unless_missing(self.get(&path("mode", subject)))?;
        Ok(found.and_then(|it| text_at(&it, "mode")))
    }

    pub(super) fn set_mode(&mut self, subject: Option<&str>, mode: Option<&str>) -> Result<()> {
        self.set("mode", subject, mode.map(|it| object(vec![("mode", string(it))])))
    }

    pub(super) fn config(&mut self, subject: Option<&str>) -> Result<Option<Json>> {
        unless_missing(self.get(&path("config", subject)))
    }

    pub(super) fn set(
        &mut self,
        root: &str,
        subject: Option<&str>,
        value: Option<Json>,
    ) -> Result<()> {
        let path = path(root, subject);
        // Without `force`, entering IMPORT fails if there are subjects, or drops the soft-deleted ones.
        let query = if root == "mode" { "?force=true" } else { "" };
        match value {
            Some(it) => self.call("PUT", &format!("{path}{query}"), &it.to_string()).map(drop),
            None => unless_missing(self.call("DELETE", &path, "")).map(drop),
        }
    }

    /// Any read of the API. `target` is the encoded path with the query.
    pub fn get(&mut self, target: &str) -> Result<Json> {
        self.call("GET", target, "")
    }

    /// Retries through a restart or a failover. A delete is sent only once, because a second one would
    /// report that there is nothing to delete.
    fn call(&mut self, method: &str, target: &str, body: &str) -> Result<Json> {
        let (deadline, mut pause) = (Instant::now() + self.retry_for, Duration::from_millis(50));
        loop {
            let response = self.transport.send(method, target, body);
            self.has_responded |= response.is_ok();
            let error = match response.and_then(|(status, body)| read_response(status, &body)) {
                Ok(json) => return Ok(json),
                Err(error) => error,
            };
            let is_temporary = is_off(&error) || Cause::of(&error) == Cause::Unavailable;
            if !is_temporary
                || !self.has_responded
                || method == "DELETE"
                || Instant::now() + pause > deadline
            {
                return Err(error);
            }
            thread::sleep(pause);
            pause = (2 * pause).min(Duration::from_secs(2));
        }
    }
}

/// `None` if the registry has no such thing.
fn unless_missing<T>(outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(error) if Cause::of(&error) == Cause::Missing => Ok(None),
        other => other.map(Some),
    }
}

fn read_response(status: u16, body: &[u8]) -> Result<Json> {
    let json = std::str::from_utf8(body).ok().and_then(|it| Json::parse(it).ok());
    let cause = match status {
        200 => return json.context(MALFORMED),
        401 => Cause::Login,
        403 => Cause::Denied,
        404 => Cause::Missing,
        409 => Cause::Conflict,
        408 | 429 | 500.. => Cause::Unavailable,
        _ => Cause::Invalid,
    };
    let json = json.unwrap_or_default();
    let Some(code) = json.get("error_code").and_then(as_i32) else {
        return Err(cause.error(format!("HTTP status {status}, and {MALFORMED}")));
    };
    let cause = if matches!(code, 42205 | 42206) { Cause::Conflict } else { cause };
    let message: String =
        text_at(&json, "message").unwrap_or_default().chars().take(MESSAGE_CHARS_MAX).collect();
    Err(cause.wrap(Code(code).into(), printable(message.trim_end_matches('.'))))
}

fn path(root: &str, subject: Option<&str>) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');
    match subject {
        Some(subject) => format!("/{root}/{}", utf8_percent_encode(subject, ENCODED)),
        None => format!("/{root}"),
    }
}

fn subject_path(subject: &str) -> String {
    path("subjects", Some(subject))
}

fn version_path(subject: &str, version: Option<i32>) -> String {
    let version = version.map_or_else(|| "latest".to_owned(), |it| it.to_string());
    format!("{}/versions/{version}", subject_path(subject))
}

fn texts(json: &Json) -> Option<Vec<String>> {
    json.as_array()?.iter().map(|it| Some(it.as_str()?.to_owned())).collect()
}

fn numbers(json: &Json) -> Result<Vec<i32>> {
    let numbers: Option<Vec<i32>> = json.as_array().and_then(|it| it.iter().map(as_i32).collect());
    let mut numbers = numbers.context(MALFORMED)?;
    numbers.sort();
    Ok(numbers)
}

/// The setting that is false if a registry accepts every new schema that it can parse.
pub(super) const VALIDATE: &str = "validateNewSchemas";
const MALFORMED: &str = "the response is not that of a schema registry; check its URL";
/// Longer than the failover after a broker's crash.
const RETRY_FOR: Duration = Duration::from_secs(15);
/// Confluent quotes whole schemas in its errors.
const MESSAGE_CHARS_MAX: usize = 4000;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::testing::Server;

    #[test]
    fn an_error_keeps_its_code_and_cause() {
        let error =
            read_response(404, br#"{"error_code":40401,"message":"No\u001b."}"#).unwrap_err();
        let error = error.context("a call");
        assert_eq!((error_code(&error), Cause::of(&error)), (Some(40401), Cause::Missing));
        assert_eq!(format!("{error:#}"), r"a call: No\u{1b}: error code 40401");
        for status in [200, 302, 404] {
            let error = read_response(status, b"<html>").unwrap_err();
            assert!(error_code(&error).is_none() && error.to_string().contains("check its URL"));
        }
    }

    #[test]
    fn neither_the_first_call_nor_a_delete_is_repeated() {
        let server = Server::default();
        server.add("s", "\"int\"", &[]);
        let mut registry = Registry::over(Box::new(server.clone()), RETRY_FOR);
        server.fail(0..1);
        assert!(registry.probe().is_err());
        registry.probe().unwrap();
        server.fail(0..2);
        assert!(registry.delete("s", None, false).is_err());
        assert_eq!(registry.subjects(false).unwrap(), ["s"]);
    }
}
