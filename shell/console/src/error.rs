//! The error of an API call, and its HTTP status.

use crate::reply;
use axum::http::StatusCode;
use axum::response::Response;
use operations::error::{Kind, OperationError, is_denial};
use serde_json::{Value, json};
use vltava_client::{Error, ErrorCode};

#[derive(Clone, Debug)]
pub struct ApiError {
    pub status: StatusCode,
    pub message: String,
}

impl ApiError {
    pub fn new(status: StatusCode, message: impl Into<String>) -> ApiError {
        ApiError { status, message: message.into() }
    }

    pub fn invalid(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn forbidden(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::FORBIDDEN, message)
    }

    pub fn missing(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::NOT_FOUND, message)
    }

    pub fn conflict(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::CONFLICT, message)
    }

    pub fn busy(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::TOO_MANY_REQUESTS, message)
    }

    pub fn unavailable(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// Converts a client error; `doing` names the operation that failed.
    pub fn of(doing: &str, error: &Error) -> ApiError {
        let status = match (error, error.code()) {
            (Error::Authentication(_), _) => StatusCode::UNAUTHORIZED,
            (Error::Unreachable { .. } | Error::TimedOut { .. } | Error::Disconnected { .. }, _) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            (Error::BadOption(_), _) => StatusCode::BAD_REQUEST,
            (_, Some(code)) if is_denial(code) => StatusCode::FORBIDDEN,
            (
                _,
                Some(
                    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                    | ErrorCode::GROUP_ID_NOT_FOUND
                    | ErrorCode::TRANSACTIONAL_ID_NOT_FOUND,
                ),
            ) => StatusCode::NOT_FOUND,
            _ => StatusCode::CONFLICT,
        };
        match error {
            // The client's own text advises seeking past the batch.
            Error::Unreadable { partition: (topic, _), code, .. } if is_denial(*code) => {
                ApiError::forbidden(format!("not authorized to read topic `{topic}` ({code})"))
            }
            error => ApiError::new(status, format!("{doing}: {error}")),
        }
    }

    pub fn json(&self) -> Value {
        json!({ "status": self.status.as_u16(), "error": self.message })
    }

    pub fn response(&self) -> Response {
        reply::json(self.status, &self.json())
    }
}

impl From<OperationError> for ApiError {
    fn from(error: OperationError) -> ApiError {
        let status = match error.kind {
            Kind::Usage => StatusCode::BAD_REQUEST,
            Kind::Denied => StatusCode::FORBIDDEN,
            Kind::Missing => StatusCode::NOT_FOUND,
            Kind::Failed | Kind::Unknown => StatusCode::CONFLICT,
            Kind::Unreachable => StatusCode::SERVICE_UNAVAILABLE,
        };
        ApiError::new(status, error.message)
    }
}

/// Names the operation in a client error.
pub trait Doing<T> {
    fn doing(self, what: impl AsRef<str>) -> Result<T, ApiError>;
}

impl<T> Doing<T> for Result<T, Error> {
    fn doing(self, what: impl AsRef<str>) -> Result<T, ApiError> {
        self.map_err(|error| ApiError::of(what.as_ref(), &error))
    }
}
