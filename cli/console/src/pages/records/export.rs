//! Records as JSON and CSV.

use anyhow::{Result, ensure};
use client::format::base64;
use serde_json::{Value, json};

use super::row::{Field, Row};
use crate::decoding::Decoded;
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
    let decoded: usize = row.decoded_texts().map(|it| escaped_size(it.as_bytes()) + 100).sum();
    600 + decoded + row.fields().map(|it| size(it) + 40).sum::<usize>()
}

/// Adds the decoded key and value. They never push the record's bytes out of a response.
pub(super) fn with_decoded(mut row: Row, decoded: [Option<Decoded>; 2], is_exact: bool) -> Row {
    if row.error.is_some() || decoded.iter().all(Option::is_none) {
        return row;
    }
    row.decoded = decoded.map(|it| if is_exact { it } else { it.map(|it| it.shortened(240)) });
    if json_size(&row) > RESPONSE_BYTES_MAX {
        for it in row.decoded.iter_mut().flatten() {
            it.json = Err(format!(
                "A response may have {RESPONSE_BYTES_MAX} bytes. Use odradek consume --decode"
            ));
        }
    }
    row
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
            for (name, decoded) in ["key_decoded", "value_decoded"].into_iter().zip(&row.decoded) {
                if let Some(decoded) = decoded {
                    json[name] = decoded.to_json();
                }
            }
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

pub(super) fn decoded_csv_head() -> Result<Vec<u8>> {
    extended(csv_head()?, &["key_json", "key_error", "value_json", "value_error"])
}

pub(super) fn decoded_csv_line(row: &Row) -> Result<Vec<u8>> {
    let mut line = csv_line(row)?;
    for decoded in &row.decoded {
        let json = decoded.as_ref().and_then(Decoded::text).unwrap_or_default();
        let error = decoded.as_ref().and_then(|it| it.json.as_ref().err().cloned());
        line = extended(line, &[&inert(json.to_owned()), &inert(error.unwrap_or_default())])?;
    }
    Ok(line)
}

fn extended(mut line: Vec<u8>, cells: &[&str]) -> Result<Vec<u8>> {
    line.pop();
    line.push(b',');
    line.extend(csv_of(cells)?);
    Ok(line)
}

fn csv_of(cells: &[&str]) -> Result<Vec<u8>> {
    // Quotes keep a cell whole in a spreadsheet that splits at semicolons or tabs.
    let mut csv = csv::WriterBuilder::new()
        .quote_style(csv::QuoteStyle::Always)
        .from_writer(Vec::<u8>::new());
    csv.write_record(cells)?;
    Ok(csv.into_inner().map_err(csv::IntoInnerError::into_error)?)
}

/// The cell and its encoding.
pub(super) fn csv_cell(field: Option<&Field>) -> (String, &'static str) {
    let Some(field) = field else { return (String::new(), "null") };
    let (text, encoding) = match as_string(&field.bytes).filter(|it| !it.contains('\0')) {
        Some(text) => (text.to_owned(), "text"),
        None => (base64(&field.bytes), "base64"),
    };
    (inert(text), encoding)
}

/// What a spreadsheet would run as a formula gets a leading apostrophe, and so does a leading
/// apostrophe, so that removing one always gives the original.
fn inert(text: String) -> String {
    let is_formula = text.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
    match is_formula || text.starts_with(['\'', '\t', '\r', '\n']) {
        true => format!("'{text}"),
        false => text,
    }
}
