//! Reads a schema from a file as people save it.

use std::io;
use std::path::Path;

use anyhow::{Context, Result, anyhow, bail, ensure};
use config::input;
use registry_formats::Format;
use registry_formats::json::Json;

use super::entry::{Definition, Reference};

/// The path `-` is standard input. Each reference is `NAME=SUBJECT[:VERSION]`.
pub fn read_definition(
    path: &Path,
    format: Option<&str>,
    references: &[String],
) -> Result<Definition> {
    let (place, bytes) = match path == Path::new("-") {
        true => ("standard input".to_owned(), input::read_all(&mut io::stdin(), FILE_BYTES_MAX)),
        false => (path.display().to_string(), input::read(path, FILE_BYTES_MAX)),
    };
    let bytes = bytes.with_context(|| format!("can't read {place}"))?;
    let extension = path.extension().unwrap_or_default().to_string_lossy();
    let format = match (format, &*extension.to_ascii_lowercase()) {
        (Some(name), _) => Format::from_name(&name.to_ascii_uppercase()),
        (None, "avsc") => Some(Format::Avro),
        (None, "proto") => Some(Format::Protobuf),
        (None, "avdl") => bail!("{place} is Avro IDL; convert it with `avro-tools idl2schemata`"),
        _ => None,
    };
    let mut definition = definition(&bytes, format).context(place)?;
    for text in references {
        let reference = reference(text)?;
        definition.references.retain(|it| it.name != reference.name);
        definition.references.push(reference);
    }
    Ok(definition)
}

fn definition(bytes: &[u8], format: Option<Format>) -> Result<Definition> {
    ensure!(
        !bytes.starts_with(b"Obj\x01"),
        "it holds Avro data; extract its schema with `avro-tools getschema`"
    );
    let text = config::text::decode(bytes).map_err(|why| anyhow!("line {}: {why}", why.line))?;
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    ensure!(!text.trim().is_empty(), "it is empty");
    let json = Json::parse(&text);
    // A response of the REST API, or the output of `schema show --json`. As a JSON Schema it would be
    // valid, and accept everything.
    let untyped = json.as_ref().ok().filter(|it| it.get("type").is_none());
    if let Some(body) = untyped.and_then(Definition::from_json) {
        return Ok(Definition { format: format.unwrap_or(body.format), ..body });
    }
    let format = match (format, json) {
        (Some(format), _) => format,
        (None, Ok(json)) => {
            format_of(&json).context("it may be Avro or JSON Schema; say which with --format")?
        }
        (None, Err(why)) if text.trim_start().starts_with(['{', '[', '"']) => {
            return Err(why.into());
        }
        (None, Err(_)) if after_comments(&text).starts_with(['{', '[', '"']) => {
            bail!("it is JSON with a comment; remove that, or for Avro add --format avro")
        }
        (None, Err(_)) => Format::Protobuf,
    };
    Ok(Definition::new(format, text))
}

fn after_comments(mut text: &str) -> &str {
    loop {
        text = text.trim_start();
        let end = match text.get(..2) {
            Some("//") => "\n",
            Some("/*") => "*/",
            _ => return text,
        };
        text = text[2..].split_once(end).map_or("", |it| it.1);
    }
}

/// `None` for what both languages have, such as `{"type":"string"}`.
fn format_of(json: &Json) -> Option<Format> {
    let keywords = ["$schema", "$id", "$ref", "properties", "oneOf", "anyOf", "allOf"];
    match json.get("type").and_then(Json::as_str) {
        Some(
            "record" | "enum" | "fixed" | "map" | "bytes" | "int" | "long" | "float" | "double",
        ) => Some(Format::Avro),
        Some("object" | "integer" | "number") => Some(Format::Json),
        _ if keywords.iter().any(|it| json.get(it).is_some()) => Some(Format::Json),
        _ => matches!(json, Json::String(_) | Json::Array(_)).then_some(Format::Avro),
    }
}

fn reference(text: &str) -> Result<Reference> {
    let parts = text.split_once('=').filter(|(name, rest)| !name.is_empty() && !rest.is_empty());
    let (name, rest) =
        parts.with_context(|| format!("--reference {text:?} is not NAME=SUBJECT[:VERSION]"))?;
    let (subject, version) = match rest.rsplit_once(':') {
        Some((subject, "latest")) => (subject, -1),
        Some((subject, version)) => version.parse::<i32>().map_or((rest, -1), |it| (subject, it)),
        None => (rest, -1),
    };
    Ok(Reference { name: name.to_owned(), subject: subject.to_owned(), version })
}

/// More than any registry accepts, so that only a wrong file fails here.
const FILE_BYTES_MAX: u64 = 16 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_read_as_people_save_them() {
        let cases: [(&[u8], Format, &str); 5] = [
            (b"\xef\xbb\xbf\"int\"\r\n", Format::Avro, "\"int\"\n"),
            (b"\xff\xfe[\0]\0", Format::Avro, "[]"),
            (b"// a\rmessage A {}", Format::Protobuf, "// a\nmessage A {}"),
            (br#"{"properties":{}}"#, Format::Json, r#"{"properties":{}}"#),
            (br#"{"id":1,"schemaType":"JSON","schema":"{}"}"#, Format::Json, "{}"),
        ];
        for (bytes, format, text) in cases {
            assert_eq!(
                definition(bytes, None).expect(text),
                Definition::new(format, text.to_owned())
            );
        }
        let wrong: [(&[u8], &str); 5] = [
            (b"// a\n/* b */ {}", "JSON with a comment"),
            (b" \n", "empty"),
            (b"{\n\xfc", "line 2"),
            (b"Obj\x01", "Avro data"),
            (br#"{"type":"string"}"#, "--format"),
        ];
        for (bytes, why) in wrong {
            assert!(definition(bytes, None).expect_err(why).to_string().contains(why), "{why}");
        }
    }

    #[test]
    fn a_reference_may_leave_out_its_version() {
        for (text, subject, version) in
            [("a=b:2", "b", 2), ("a=b", "b", -1), ("a=b:latest", "b", -1), ("a=urn:b", "urn:b", -1)]
        {
            let found = reference(text).expect(text);
            assert_eq!((&*found.name, &*found.subject, found.version), ("a", subject, version));
        }
        assert!(reference("a:b:1").is_err());
    }
}
