//! A REST call without its transport.

/// The largest body of a request.
pub const MAX_BODY_BYTES: usize = 2 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    pub method: String,
    /// The path and the query, still percent-encoded.
    pub target: String,
    pub accept: Option<String>,
    pub content_type: Option<String>,
    /// Whether it has the header `Confluent-Accept-Unknown-Properties: true`.
    pub accepts_unknown: bool,
    pub body: Vec<u8>,
}

impl Request {
    /// Whether handling it can lead to an append.
    pub fn may_write(&self) -> bool {
        !matches!(self.method.as_str(), "GET" | "HEAD")
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    pub content_type: &'static str,
    pub body: String,
}

impl Response {
    /// An error in Confluent's form. The status is the first three digits of `code`.
    pub fn error(code: u32, message: &str) -> Self {
        let mut body = format!(r#"{{"error_code":{code},"message":"#);
        schemas::json::quote(message, &mut body);
        body.push('}');
        let status = if code < 1000 { code } else { code / 100 };
        Self { status: status as u16, content_type: "application/vnd.schemaregistry.v1+json", body }
    }
}
