//! The schema in a request's body, and the search for a stored one that is the same.
//!
//! What we stored is found by its text. What was imported, or stored by another registry, has another
//! layout and is found by our print of it. That needs parsing, so only likely schemas are tried, up to
//! a limit. A schema that is missed gets a second id, which harms no record.
//!
//! Confluent's registry changes some Protobuf schemas before it stores them. If a subject has no version
//! that is the same, it is searched again for what that registry would have stored.

use lean::SortedSet;
use registry_formats::Format;
use registry_formats::json::Json;

use super::Call;
use super::routes::valid_subject;
use crate::access::Operation;
use crate::content::{Content, metadata};
use crate::error::{Error, Result};
use crate::limits::{BASE_COST, MAX_METADATA_BYTES, MAX_REFERENCES, MAX_SEARCH_COST};
use crate::object::{self, field};
use crate::parser::{self, Parsed, Print};
use crate::record::Kind;
use crate::state::Version;

pub(super) struct Draft {
    /// With our print of the schema, if it can be parsed.
    pub(super) content: Content,
    pub(super) sent_text: String,
    pub(super) parsed: Parsed,
    pub(super) id: Option<i32>,
    pub(super) version: Option<i32>,
    pub(super) is_import: bool,
    print: Print,
    /// Of that print.
    digest: Option<u128>,
    /// Of the plain print, if it may be a stored Avro schema with its references written out.
    expanded_digest: Option<u128>,
}

impl Call<'_> {
    /// An invalid schema is no error yet, since another registry may have stored the same text.
    pub(super) fn draft(&self, subject: &str) -> Result<Draft> {
        let body = self.request.json()?;
        let mut content = Content::read(&body)?;
        check_extras(&body, &mut content)?;
        self.pin_references(&mut content)?;
        let is_import = self.state.mode(subject) == "IMPORT";
        // Clients send 0 or -1 for "none", but other registries have given out the id 0.
        let id = match field(&body, "id").map(object::integer) {
            Some(None) => return Err(Error::invalid_schema("\"id\" must be a 32-bit number")),
            id => id.flatten().filter(|id| *id > 0 || is_import && *id == 0),
        };
        let version = match field(&body, "version").map(|it| (it, object::integer(it))) {
            None | Some((_, Some(-1 | 0))) => None,
            Some((_, Some(number @ 1..))) => Some(number),
            Some((version, _)) => return Err(Error::invalid_version(version)),
        };
        let by_default = self.state.effective(Kind::Config, subject, "normalize");
        let normalize = (self.request.flag("normalize") || by_default == Some(Json::Bool(true)))
            && !(is_import && id.is_some());
        if normalize {
            content.references.sort();
            content.references.dedup();
        }
        let (parsed, sent_text) = (Parsed::new(self.state, &content), content.text.clone());
        let print = if normalize { Print::Normalized } else { Print::Plain };
        if let Ok(schema) = parsed.schema() {
            content.text = if normalize { schema.normalized() } else { schema.text() };
        }
        let may_be_expanded = content.format == Format::Avro && content.references.is_empty();
        let expanded_digest = if may_be_expanded { parsed.digest(Print::Plain) } else { None };
        let digest = parsed.digest(print);
        Ok(Draft {
            content,
            sent_text,
            parsed,
            id,
            version,
            is_import,
            print,
            digest,
            expanded_digest,
        })
    }

    /// The draft with the latest version's metadata and rules, unless it has its own. Dropping the
    /// rules would switch off the encryption of fields.
    pub(super) fn inherit(&self, subject: &str, draft: &Draft) -> Content {
        let mut content = draft.content.clone();
        if let Some(latest) = self.state.latest(subject) {
            let latest = &self.state.schema(latest.id).content;
            content.metadata = content.metadata.or_else(|| latest.metadata.clone());
            content.rules.clone_from(&latest.rules);
        }
        content.metadata.take_if(|it| it == metadata::EMPTY);
        content
    }

    /// The version of the subject that has the draft's schema: preferably one with the same text,
    /// then a live one, then the newest.
    pub(super) fn find_in_subject(
        &mut self,
        subject: &str,
        draft: &Draft,
        admits: &dyn Fn(&Version) -> bool,
    ) -> Option<Version> {
        let (state, inherited) = (self.state, self.inherit(subject, draft));
        let mut versions: Vec<Version> =
            state.versions(subject).iter().rev().copied().filter(admits).collect();
        let similar: SortedSet<i32> = state.ids_by_sketch(inherited.sketch()).into_iter().collect();
        let mut identical = state.ids_by_guid(inherited.guid());
        if inherited != draft.content {
            identical.append(&mut state.ids_by_guid(draft.content.guid()));
        }
        let identical: SortedSet<i32> = identical.into_iter().collect();
        versions.sort_by_cached_key(|it| {
            let has_other_text = state.schema(it.id).content.text != draft.sent_text;
            [!identical.contains(&it.id), has_other_text, !similar.contains(&it.id), it.is_deleted]
        });
        let mut cost = 0;
        let has_extras = |version: Version| {
            let stored = &state.schema(version.id).content;
            has_same_extras(stored, &draft.content) || has_same_extras(stored, &inherited)
        };
        for &version in &versions {
            if (self.is_same_schema(draft, version.id, &mut cost)
                || self.is_expansion(draft, version.id, &mut cost))
                && has_extras(version)
            {
                return Some(version);
            }
            if cost > MAX_SEARCH_COST {
                break;
            }
        }
        self.find_changed(draft, &versions, &has_extras)
    }

    /// The first of `versions` that is the draft as Confluent's registry stores it.
    fn find_changed(
        &mut self,
        draft: &Draft,
        versions: &[Version],
        admits: &dyn Fn(Version) -> bool,
    ) -> Option<Version> {
        let schema = draft.parsed.schema().ok().filter(|_| !versions.is_empty())?;
        let is_normalized = draft.print == Print::Normalized;
        for text in schema.loose_readings(&draft.sent_text, is_normalized) {
            let (print, wanted) = (Print::Loose { is_normalized }, Some(parser::digest_of(&text)));
            let mut cost = 0;
            let found = versions.iter().find(|version| {
                cost <= MAX_SEARCH_COST
                    && self.is_comparable(draft, version.id, &mut cost)
                    && self.has_digest(version.id, print, wanted, &mut cost)
                    && admits(**version)
            });
            if found.is_some() {
                return found.copied();
            }
        }
        None
    }

    /// The id that `content`, which was made from the draft, has in any subject.
    pub(super) fn find_id(&mut self, draft: &Draft, content: &Content) -> Option<i32> {
        let mut ids = self.state.ids_by_guid(content.guid());
        // Who normalises expects to read the normalised text back.
        if draft.print == Print::Plain {
            ids.append(&mut self.state.ids_by_sketch(content.sketch()));
        }
        let mut cost = 0;
        ids.into_iter().find(|id| {
            let stored = &self.state.schema(*id).content;
            cost <= MAX_SEARCH_COST
                && (&stored.metadata, &stored.rules) == (&content.metadata, &content.rules)
                && self.is_same_schema(draft, *id, &mut cost)
        })
    }

    /// Compares format, references and text, and adds the work to `cost`.
    pub(super) fn is_same_schema(&mut self, draft: &Draft, id: i32, cost: &mut usize) -> bool {
        if !self.is_comparable(draft, id, cost) {
            return false;
        }
        let stored = &self.state.schema(id).content;
        if stored.text == draft.content.text || stored.text == draft.sent_text {
            *cost += BASE_COST + stored.bytes();
            return true;
        }
        self.has_digest(id, draft.print, draft.digest, cost)
    }

    /// Whether the format and the references are the same.
    fn is_comparable(&self, draft: &Draft, id: i32, cost: &mut usize) -> bool {
        let stored = &self.state.schema(id).content;
        let mut references = stored.references.clone();
        if draft.print == Print::Normalized {
            references.sort();
            references.dedup();
        }
        let is_comparable =
            stored.format == draft.content.format && references == draft.content.references;
        if !is_comparable {
            *cost += stored.bytes() - stored.text.len();
        }
        is_comparable
    }

    fn is_expansion(&mut self, draft: &Draft, id: i32, cost: &mut usize) -> bool {
        !self.state.schema(id).content.references.is_empty()
            && self.has_digest(id, Print::Expanded, draft.expanded_digest, cost)
    }

    fn has_digest(
        &mut self,
        id: i32,
        print: Print,
        wanted: Option<u128>,
        cost: &mut usize,
    ) -> bool {
        wanted.is_some() && {
            let (digest, work) = self.parser.digest(self.state, id, print);
            *cost += work;
            digest == wanted
        }
    }

    /// Replaces -1 by the latest version. The permission is checked first, because a reference reveals
    /// its target: by errors and verdicts, and to all readers of the new schema.
    fn pin_references(&self, content: &mut Content) -> Result<()> {
        if content.references.len() > MAX_REFERENCES {
            return Err(parser::too_many_references());
        }
        for reference in &mut content.references {
            let subject = valid_subject(&reference.subject)?;
            self.access.require(Operation::Describe, subject)?;
            let version = match reference.version {
                -1 => self.state.latest(subject),
                number => self.state.version(subject, number),
            };
            reference.version = version.ok_or_else(|| parser::missing(reference))?.number;
        }
        Ok(())
    }
}

pub(super) fn has_same_extras(a: &Content, b: &Content) -> bool {
    a.rules == b.rules && metadata::is_same(a.metadata.as_deref(), b.metadata.as_deref())
}

fn check_extras(body: &Json, content: &mut Content) -> Result<()> {
    if content.text.trim().is_empty() {
        return Err(Error::new(42201, "Empty schema"));
    }
    if body.get("ruleSet").is_some_and(|rules| !object::is_empty(rules)) {
        return Err(Error::new(
            42210,
            "Invalid rule set: this registry does not support \"ruleSet\"",
        ));
    }
    content.rules = None;
    if body.get("metadata").is_some_and(|metadata| field(metadata, "sensitive").is_some()) {
        return Err(Error::invalid_schema(
            "\"sensitive\" metadata is not supported, since it would be stored unencrypted",
        ));
    }
    match content.metadata.as_ref().map_or(0, String::len) {
        0..=MAX_METADATA_BYTES => Ok(()),
        bytes => Err(Error::schema_too_large("its metadata", bytes, MAX_METADATA_BYTES)),
    }
}
