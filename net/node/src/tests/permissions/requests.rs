//! Builds a minimal request of any API and version from its schema, and extracts the error codes of
//! any response.

use wire::api_key::ApiKey;
use wire::cursor::Cursor;
use wire::error_code::ErrorCode;
use wire::header::{RequestHeader, ResponseHeader};
use wire::msg::envelope::{EnvelopeRequest, EnvelopeResponse};
use wire::msg::{AnyRequest, AnyResponse};
use wire::primitives::Uuid;
use wire::schema::{Shape, StructShape};
use wire::writer::Writer;

use crate::testing::Client;

/// Values of fields by their names. Other numbers are 0, strings `t`, and arrays have one element.
pub(super) type Fields = &'static [(&'static str, Value)];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Value {
    /// Also the only byte of a field of bytes.
    Number(i64),
    Text(&'static str),
    /// A null value, or the zero UUID for an id field.
    Null,
    /// An array without elements.
    Empty,
    /// Includes a tagged field, which is otherwise left out.
    Present,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) key: ApiKey,
    pub(super) version: i16,
    pub(super) fields: Fields,
    /// The value for all id fields.
    pub(super) topic_id: Uuid,
}

/// A summary of a response.
#[derive(Debug)]
pub(super) struct Response {
    /// All error codes other than NONE, from anywhere in the response.
    pub(super) errors: Vec<ErrorCode>,
    /// The response's debug output.
    pub(super) text: String,
}

impl Request {
    pub(super) fn new(key: ApiKey, version: i16, fields: Fields) -> Self {
        Self { key, version, fields, topic_id: Uuid::ZERO }
    }

    /// Sends the request; `None` if the node closes the connection.
    pub(super) async fn send(&self, client: &Client) -> Option<Response> {
        let bytes = self.bytes();
        let len = i32::try_from(bytes.len()).expect("short").to_be_bytes();
        client.send(&[&len[..], &bytes].concat()).await.ok()?;
        Some(self.read(&client.recv_frame().await?))
    }

    /// Sends the request in an Envelope for `user`. The error is the Envelope's.
    pub(super) async fn forward(
        &self,
        broker: &mut Client,
        user: &str,
        by_token: bool,
    ) -> Result<Response, ErrorCode> {
        self.forward_with_groups(broker, user, &[], by_token).await
    }

    pub(super) async fn forward_with_groups(
        &self,
        broker: &mut Client,
        user: &str,
        groups: &[&str],
        by_token: bool,
    ) -> Result<Response, ErrorCode> {
        let len = u8::try_from(user.len() + 1).expect("short");
        let principal =
            [b"\0\0\x05User", &[len][..], user.as_bytes(), &[by_token.into(), 0]].concat();
        let bytes = self.bytes();
        let envelope = EnvelopeRequest {
            request_data: &bytes,
            request_principal: Some(&principal),
            is_audited: false,
            client_host_address: &[192, 0, 2, 1],
            client_groups: groups.iter().copied().collect(),
        };
        let response = broker.call(ApiKey::Envelope, 0, &envelope, |cur| {
            let response = EnvelopeResponse::decode(cur, 0).expect("a response");
            let inner = response.response_data.filter(|_| response.error_code == 0);
            inner.map(|bytes| self.read(bytes)).ok_or(ErrorCode(response.error_code))
        });
        response.await.unwrap_or_else(|| panic!("{self:?} in an Envelope ends the connection"))
    }

    fn read(&self, bytes: &[u8]) -> Response {
        let mut cur = Cursor::new(bytes);
        ResponseHeader::decode(&mut cur, self.key, self.version).expect("a header");
        let response = AnyResponse::decode(&mut cur, self.key, self.version).expect("a response");
        let text = format!("{response:?}");
        let code = |rest: &str| {
            let mut words = rest.split(|c: char| !c.is_ascii_digit() && c != '-');
            ErrorCode(words.next().and_then(|word| word.parse().ok()).expect("a number"))
        };
        let errors = text.split("error_code: ").skip(1).map(code).filter(|code| !code.is_ok());
        Response { errors: errors.collect(), text }
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        let (api, api_version) = (self.key, self.version);
        let mut w = Writer::new();
        let header = RequestHeader { api, api_version, correlation_id: 7, client_id: Some("test") };
        header.encode(&mut w).expect("a header");
        self.write(&mut w, "", &AnyRequest::shape(api));
        w.into_bytes()
    }

    fn value(&self, name: &str) -> Option<Value> {
        self.fields.iter().find(|(field, _)| *field == name).map(|(_, value)| *value)
    }

    fn write(&self, w: &mut Writer, name: &str, shape: &Shape) {
        let value = self.value(name);
        let number = if let Some(Value::Number(number)) = value { number } else { 0 };
        match shape {
            Shape::Bool | Shape::I8 => w.i8(number as i8),
            Shape::I16 | Shape::U16 => w.i16(number as i16),
            Shape::I32 | Shape::U32 => w.i32(number as i32),
            Shape::I64 | Shape::F64 => w.i64(number),
            Shape::Uuid if value == Some(Value::Null) => w.bytes(&Uuid::ZERO.0),
            Shape::Uuid => w.bytes(&self.topic_id.0),
            Shape::Str => {
                let text = if let Some(Value::Text(text)) = value { text } else { "t" };
                self.write_len(w, text.len() as i32, shape);
                w.bytes(text.as_bytes());
            }
            Shape::Bytes if number != 0 => {
                self.write_len(w, 1, shape);
                w.i8(number as i8);
            }
            Shape::List(_) if value == Some(Value::Empty) => self.write_len(w, 0, shape),
            Shape::Bytes | Shape::Records => self.write_len(w, 0, shape),
            Shape::List(element) => {
                self.write_len(w, 1, shape);
                self.write(w, name, element);
            }
            Shape::Nullable(Shape::Struct(_)) => w.i8(-1),
            Shape::Nullable(inner) if value == Some(Value::Null) => self.write_len(w, -1, inner),
            Shape::Nullable(inner) => self.write(w, name, inner),
            Shape::Struct(shape) => self.write_struct(w, shape),
        }
    }

    fn write_struct(&self, w: &mut Writer, shape: &StructShape) {
        let mut tagged = Vec::new();
        for (spec, shape) in shape.fields {
            match spec.tag {
                _ if !(spec.since..=spec.until).contains(&self.version) => {}
                None => self.write(w, spec.name, shape),
                Some(tag) if self.value(spec.name).is_some() => {
                    let mut value = Writer::new();
                    self.write(&mut value, spec.name, shape);
                    tagged.push((tag, value.into_bytes()));
                }
                Some(_) => {}
            }
        }
        if self.key.is_flexible(self.version) {
            w.uvarint(tagged.len() as u32);
            for (tag, value) in tagged {
                w.uvarint(tag);
                w.uvarint(value.len() as u32);
                w.bytes(&value);
            }
        }
    }

    fn write_len(&self, w: &mut Writer, len: i32, of: &Shape) {
        match of {
            _ if self.key.is_flexible(self.version) => w.uvarint((len + 1) as u32),
            Shape::Str => w.i16(len as i16),
            _ => w.i32(len),
        }
    }
}
