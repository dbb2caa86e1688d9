//! Why a step of a link failed.

use client::admin::ApiError;
use std::fmt;
use types::{ErrorCode, Text};

pub type Result<T> = std::result::Result<T, Error>;

/// The message is shown to users and may be stored, so it must contain no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    pub code: ErrorCode,
    pub message: String,
}

impl Error {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Error {
        Error { code, message: message.into() }
    }

    pub(crate) fn check(code: ErrorCode, message: Option<&Text>) -> Result<()> {
        ApiError::check(code, message).map_err(Error::from)
    }

    pub(crate) fn unexpected() -> Error {
        ApiError::foreign().into()
    }

    #[must_use]
    pub(crate) fn context(self, what: impl fmt::Display) -> Error {
        Error { message: format!("{what}: {}", self.message), ..self }
    }
}

impl From<String> for Error {
    fn from(message: String) -> Error {
        Error { code: ErrorCode::UNKNOWN_SERVER_ERROR, message }
    }
}

impl From<ApiError> for Error {
    fn from(ApiError { code, message }: ApiError) -> Error {
        Error { code, message: message.filter(|it| !it.is_empty()).unwrap_or_else(|| code.to_string()) }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}
