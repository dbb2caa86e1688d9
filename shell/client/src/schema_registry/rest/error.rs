//! Why a call to a registry, or the conversion of a record, failed.

use schema::frame::SchemaId;
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// There was no response, or it was not one of a schema registry.
    Unreachable(String),
    /// The response exceeded the size limit of the transport.
    TooLarge(String),
    /// An error response. `code` is its `error_code`, such as 40401.
    Refused { status: u16, code: u32, message: String },
    /// A schema, a payload or the JSON for one is invalid, or beyond a limit.
    Invalid(String),
}

impl Error {
    pub fn code(&self) -> Option<u32> {
        match self {
            Error::Refused { code, .. } => Some(*code),
            Error::Unreachable(_) | Error::TooLarge(_) | Error::Invalid(_) => None,
        }
    }

    /// Whether a subject, version, schema or setting does not exist. A plain 404 means that the URL is wrong.
    pub fn is_missing(&self) -> bool {
        self.code().is_some_and(|code| code / 100 == 404)
    }

    /// Whether the registry or the transport refused a response for its size, so that a smaller page may succeed.
    pub fn is_too_large(&self) -> bool {
        matches!(self, Error::TooLarge(_) | Error::Refused { status: 413 | 422, .. })
    }

    /// Whether the cause is one record or its schema. Otherwise it is the registry, and other records would fail too.
    pub fn concerns_record(&self) -> bool {
        self.is_missing() || matches!(self, Error::Invalid(_) | Error::Refused { status: 403, .. })
    }

    /// The refusal to write with a schema that has rules. Skipping one could store a field in the clear that should be
    /// encrypted.
    pub fn of_rules(id: SchemaId) -> Error {
        let why = "has rules, which only Confluent's serializers execute: use one of those to write its records";
        Error::Invalid(format!("schema {id} {why}"))
    }

    /// Puts `subject`, such as `schema 7`, before the message.
    pub fn about(self, subject: &str) -> Error {
        match self {
            Error::Refused { status, code, message } => {
                Error::Refused { status, code, message: format!("{subject}: {message}") }
            }
            Error::Invalid(why) => Error::Invalid(format!("{subject}: {why}")),
            Error::Unreachable(_) | Error::TooLarge(_) => self,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Unreachable(why) | Error::TooLarge(why) | Error::Invalid(why) => formatter.write_str(why),
            Error::Refused { code, message, .. } => write!(formatter, "{message} (error {code})"),
        }
    }
}

impl std::error::Error for Error {}

impl From<schema::Error> for Error {
    fn from(error: schema::Error) -> Error {
        Error::Invalid(error.0)
    }
}
