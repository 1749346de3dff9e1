//! A Kafka error code with a message: the form in which errors cross cores.

use std::borrow::Cow;
use std::fmt;

use wire::error_code::ErrorCode;

/// An error code, with a message if Kafka's standard text is not enough.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub code: ErrorCode,
    pub message: Option<Cow<'static, str>>,
}

impl Failure {
    /// Another broker could not be reached, or its response not be understood.
    pub fn network(why: impl std::fmt::Display) -> Self {
        Self::new(ErrorCode::NETWORK_EXCEPTION, why.to_string())
    }

    /// An error with a message, which is truncated: it may quote strings of any length, and an
    /// overlong message cannot be sent.
    pub fn new(code: ErrorCode, message: impl Into<Cow<'static, str>>) -> Self {
        let mut message = message.into();
        if message.len() > MESSAGE_LEN_MAX {
            let end = message.floor_char_boundary(MESSAGE_LEN_MAX);
            message = message[..end].to_owned().into();
        }
        Self { code, message: Some(message) }
    }

    /// An error with Kafka's standard message.
    pub fn bare(code: ErrorCode) -> Self {
        Self { code, message: None }
    }

    /// Fails unless the `error_code` of a response is NONE.
    pub fn check(error_code: i16) -> Result<(), Self> {
        if error_code == 0 { Ok(()) } else { Err(Self::bare(ErrorCode(error_code))) }
    }

    /// The `error_code` of a response. Without a failure it is NONE.
    pub fn code_of(failure: Option<&Self>) -> i16 {
        failure.map_or(ErrorCode::NONE, |failure| failure.code).into()
    }

    /// The `error_message` of a response. Without a failure, or with a bare code, it is null.
    pub fn message_of(failure: Option<&Self>) -> Option<&str> {
        failure?.message.as_deref()
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.message.as_deref().unwrap_or(self.code.message()))
    }
}

const MESSAGE_LEN_MAX: usize = 2048;
