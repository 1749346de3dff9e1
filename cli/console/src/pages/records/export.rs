//! Records as JSON and CSV.

use anyhow::{Result, ensure};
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

fn check_size(row: &Row) -> Result<()> {
    let (partition, offset, size) = (row.partition, row.offset, json_size(row));
    ensure!(
        size <= RESPONSE_BYTES_MAX,
        "the record at offset {offset} of partition {partition} has {size} bytes as JSON, and a \
         response may have {RESPONSE_BYTES_MAX}. Read it with odradek consume"
    );
    Ok(())
}

/// A record that no response can hold becomes an entry with an error, so that a list can go on.
pub(super) fn listed(row: Row) -> Row {
    let Err(error) = check_size(&row) else { return row };
    Row { key: None, value: None, headers: Vec::new(), error: Some(error.to_string()), ..row }
}

pub(super) fn record_json(row: &Row) -> Result<Value> {
    check_size(row)?;
    let mut json = json!({
        "partition": row.partition,
        "offset": row.offset,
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

pub(super) fn json_line(row: &Row) -> Result<Vec<u8>> {
    Ok((record_json(row)?.to_string() + "\n").into_bytes())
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

pub(super) fn csv_head() -> Result<Vec<u8>> {
    let columns = "partition offset timestamp_ms transaction key key_encoding value value_encoding \
                   headers error";
    csv_of(&columns.split(' ').collect::<Vec<_>>())
}

pub(super) fn csv_line(row: &Row) -> Result<Vec<u8>> {
    let (key, value) = (csv_cell(row.key.as_ref()), csv_cell(row.value.as_ref()));
    csv_of(&[
        &row.partition.to_string(),
        &row.offset.to_string(),
        &row.timestamp_ms.to_string(),
        row.state.name().unwrap_or_default(),
        &key.0,
        key.1,
        &value.0,
        value.1,
        &headers_json(row).to_string(),
        row.error.as_deref().unwrap_or_default(),
    ])
}

fn csv_of(cells: &[&str]) -> Result<Vec<u8>> {
    // Quotes keep a cell whole in a spreadsheet that splits at semicolons or tabs.
    let mut csv = csv::WriterBuilder::new()
        .quote_style(csv::QuoteStyle::Always)
        .from_writer(Vec::<u8>::new());
    csv.write_record(cells)?;
    Ok(csv.into_inner().map_err(csv::IntoInnerError::into_error)?)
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
