//! A key or a value that names a schema.

use maud::{Html, html};
use registry_formats::Format;
use registry_formats::framing::SchemaId;
use serde_json::{Value, json};

use crate::url::Url;
use crate::view::cell::shown;

#[derive(Debug)]
pub(crate) struct Decoded {
    pub(super) id: SchemaId,
    pub(super) format: Option<Format>,
    /// The schema's subject, and its version in that subject.
    pub(super) version: Option<(String, i32)>,
    /// Or why there is none.
    pub(crate) json: Result<String, String>,
}

impl Decoded {
    pub(crate) fn text(&self) -> Option<&str> {
        self.json.as_deref().ok()
    }

    /// Keeps only the start, for a list.
    pub(crate) fn shortened(mut self, letters: usize) -> Self {
        if let Ok(json) = &mut self.json
            && let Some((end, _)) = json.char_indices().nth(letters)
        {
            *json = format!("{}…", &json[..end]);
        }
        self
    }

    /// The parts of the decoded value that have a variable length.
    pub(crate) fn texts(&self) -> [&str; 2] {
        let (Ok(text) | Err(text)) = &self.json;
        [text.as_str(), self.version.as_ref().map_or("", |it| it.0.as_str())]
    }

    /// The content is a string, because parsing would round numbers and reorder fields.
    pub(crate) fn to_json(&self) -> Value {
        let id = match self.id {
            SchemaId::Id(id) => Value::from(id),
            SchemaId::Guid(_) => Value::from(self.id.to_string()),
        };
        json!({
            "schema_id": id,
            "format": self.format.map(Format::name),
            "subject": self.version.as_ref().map(|it| &it.0),
            "version": self.version.as_ref().map(|it| it.1),
            "json": self.text(),
            "error": self.json.as_ref().err(),
        })
    }

    /// A line that names the schema, and the reason of a failure.
    pub(crate) fn caption(&self) -> Html {
        html! {
            p.record-schema {
                @if let Err(why) = &self.json { span.badge.warn { "not decoded" } " " (shown(why)) ". " }
                @if let Some((subject, version)) = &self.version {
                    a href=(Url::version(subject, *version)) { (shown(subject)) ", version " (version) }
                } @else if self.format.is_some() { "Schema " (self.id.to_string()) }
            }
        }
    }
}
