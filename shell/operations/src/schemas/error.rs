//! Reports a registry's error as that of an operation.

use super::Error;
use crate::error::{Kind, OperationError};
use crate::text::printable;

pub trait During {
    /// `doing` names the operation that failed.
    fn during(&self, doing: &str) -> OperationError;
}

impl During for Error {
    fn during(&self, doing: &str) -> OperationError {
        let kind = match self {
            Error::Unreachable(_) | Error::TooLarge(_) | Error::Refused { status: 502..=504, .. } => Kind::Unreachable,
            Error::Refused { status: 401 | 403, .. } => Kind::Denied,
            Error::Refused { .. } if self.is_missing() => Kind::Missing,
            Error::Refused { .. } | Error::Invalid(_) => Kind::Failed,
        };
        OperationError { kind, message: printable(&format!("{doing}: {self}")) }
    }
}
