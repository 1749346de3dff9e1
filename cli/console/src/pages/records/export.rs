//! Records as JSON and CSV.

use anyhow::{Result, bail, ensure};
use client::format::base64;
use serde_json::{Value, json};

use super::row::{Field, Row};
use crate::response::Response;

pub(super) const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// The text of bytes that go into JSON as a string. Escapes must not push a large value over the limit.
fn as_string(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?;
    (bytes.len() < 1 << 20 || escaped_size(bytes) <= bytes.len() / 3 * 4).then_some(text)
}

fn escaped_size(bytes: &[u8]) -> usize {
    let size = |byte: &u8| match *byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2_usize,
        ..0x20 => 6,
        _ => 1,
    };
    bytes.iter().map(size).sum()
}

/// At least the size of [`record_json`].
pub(super) fn json_size(row: &Row) -> usize {
    let size = |it: &Field| match as_string(&it.bytes) {
        Some(_) => escaped_size(&it.bytes),
        None => it.bytes.len().div_ceil(3) * 4,
    };
    600 + row.fields().map(|it| size(it) + 40).sum::<usize>()
}

/// Null, a string, or `{"base64": …}`, as `odradek produce --json` reads it.
pub(super) fn bytes_json(bytes: Option<&[u8]>) -> Value {
    match bytes {
        None => Value::Null,
        Some(bytes) => {
            as_string(bytes).map_or_else(|| json!({"base64": base64(bytes)}), Value::from)
        }
    }
}

fn field_json(field: Option<&Field>) -> Value {
    bytes_json(field.map(|it| &it.bytes[..]))
}

fn headers_json(row: &Row) -> Value {
    let headers = row.headers.iter().map(
        |(key, value)| json!({"key": field_json(Some(key)), "value": field_json(value.as_ref())}),
    );
    headers.collect()
}

pub(super) fn record_json(row: &Row) -> Result<Value> {
    let (partition, offset, size) = (row.partition, row.offset, json_size(row));
    ensure!(
        size <= RESPONSE_BYTES_MAX,
        "the record at offset {offset} of partition {partition} has {size} bytes as JSON, and a \
         response may have {RESPONSE_BYTES_MAX}. Read it with odradek consume"
    );
    let mut json = json!({
        "partition": partition,
        "offset": offset,
        "timestamp_ms": row.timestamp_ms,
        "transaction": row.state.name(),
    });
    match &row.error {
        Some(error) => json["error"] = error.as_str().into(),
        None => {
            json["key"] = field_json(row.key.as_ref());
            json["value"] = field_json(row.value.as_ref());
            json["headers"] = headers_json(row);
        }
    }
    Ok(json)
}

/// A file of the records without the markers. `stem` is its name without the extension.
pub(super) fn download(stem: &str, format: &str, rows: &[Row]) -> Result<Response> {
    let rows = rows.iter().filter(|row| !row.state.is_control());
    let mut bytes = Vec::new();
    match format {
        "jsonl" => {
            for row in rows {
                serde_json::to_writer(&mut bytes, &record_json(row)?)?;
                bytes.push(b'\n');
            }
        }
        "csv" => write_csv(&mut bytes, rows)?,
        other => bail!("download must be jsonl or csv, but is {other:.40}"),
    }
    file(format!("{stem}.{format}"), bytes)
}

pub(super) fn file(name: String, bytes: Vec<u8>) -> Result<Response> {
    ensure!(
        bytes.len() <= RESPONSE_BYTES_MAX,
        "the file has {} bytes, and a response may have {RESPONSE_BYTES_MAX}. Select less, or use \
         odradek consume",
        bytes.len()
    );
    Ok(Response::Download { name, bytes })
}

fn write_csv<'a>(out: &mut Vec<u8>, rows: impl Iterator<Item = &'a Row>) -> Result<()> {
    // Quotes keep a cell whole in a spreadsheet that splits at semicolons or tabs.
    let mut csv = csv::WriterBuilder::new().quote_style(csv::QuoteStyle::Always).from_writer(out);
    let columns = "partition offset timestamp_ms transaction key key_encoding value value_encoding \
                   headers error";
    csv.write_record(columns.split(' '))?;
    for row in rows {
        let (key, value) = (csv_cell(row.key.as_ref()), csv_cell(row.value.as_ref()));
        csv.write_record([
            row.partition.to_string(),
            row.offset.to_string(),
            row.timestamp_ms.to_string(),
            row.state.name().unwrap_or_default().to_owned(),
            key.0,
            key.1.to_owned(),
            value.0,
            value.1.to_owned(),
            headers_json(row).to_string(),
            row.error.clone().unwrap_or_default(),
        ])?;
    }
    Ok(csv.flush()?)
}

/// The cell and its encoding. What a spreadsheet would run as a formula gets a leading apostrophe, and
/// so does a leading apostrophe, so that removing one always gives the original.
pub(super) fn csv_cell(field: Option<&Field>) -> (String, &'static str) {
    let Some(field) = field else { return (String::new(), "null") };
    let (text, encoding) = match as_string(&field.bytes).filter(|it| !it.contains('\0')) {
        Some(text) => (text.to_owned(), "text"),
        None => (base64(&field.bytes), "base64"),
    };
    let is_formula = text.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
    match is_formula || text.starts_with(['\'', '\t', '\r', '\n']) {
        true => (format!("'{text}"), encoding),
        false => (text, encoding),
    }
}
