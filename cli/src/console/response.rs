//! What a page returns, and the HTTP status of its errors.

use std::fmt;

use hyper::StatusCode;
use wire::error_code::ErrorCode;

use super::view::{Page, Url};
use crate::client::conn::{code_of, is_broken};

pub(super) enum Response {
    Page(Box<Page>),
    Redirect(Url),
    /// A file that the browser saves, and never shows.
    Download {
        name: String,
        bytes: Vec<u8>,
    },
}

impl From<Page> for Response {
    fn from(page: Page) -> Self {
        Self::Page(Box::new(page))
    }
}

/// An error with an HTTP status of its own.
#[derive(Debug, Clone)]
pub(super) struct Failure(pub(super) StatusCode, pub(super) String);

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.1)
    }
}

impl std::error::Error for Failure {}

pub(super) fn not_found(text: impl Into<String>) -> anyhow::Error {
    Failure(StatusCode::NOT_FOUND, text.into()).into()
}

pub(super) fn forbidden(text: impl Into<String>) -> anyhow::Error {
    Failure(StatusCode::FORBIDDEN, text.into()).into()
}

/// The request may succeed later: the console is at a limit, or the cluster does not respond.
pub(super) fn unavailable(text: impl Into<String>) -> anyhow::Error {
    Failure(StatusCode::SERVICE_UNAVAILABLE, text.into()).into()
}

/// Adds the missing right to a denial, because brokers do not name it.
pub(super) fn needing<T>(right: &str, outcome: anyhow::Result<T>) -> anyhow::Result<T> {
    outcome.map_err(|error| match status_of(&error) {
        StatusCode::FORBIDDEN => error.context(format!("This needs {right}")),
        _ => error,
    })
}

/// An error that neither a broker nor a connection has caused is one of the request.
pub(super) fn status_of(error: &anyhow::Error) -> StatusCode {
    if let Some(Failure(status, _)) = error.downcast_ref() {
        return *status;
    }
    match code_of(error) {
        ErrorCode::SASL_AUTHENTICATION_FAILED => StatusCode::UNAUTHORIZED,
        code if code.name().ends_with("AUTHORIZATION_FAILED") => StatusCode::FORBIDDEN,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::GROUP_ID_NOT_FOUND => {
            StatusCode::NOT_FOUND
        }
        ErrorCode::TOPIC_ALREADY_EXISTS | ErrorCode::NON_EMPTY_GROUP => StatusCode::CONFLICT,
        code if code.is_retriable() || is_broken(error) => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    }
}
