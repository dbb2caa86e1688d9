//! Reaches the schema registry, and converts records with its schemas.

pub mod converter;
pub mod decoding;
mod transport;

pub use transport::{Route, authorization};

use crate::call::Call;
use crate::error::ApiError;
use operations::schemas::{During, Error, RegistryClient};

/// A client that acts for the user of this call.
pub fn client(call: &Call) -> Result<RegistryClient, ApiError> {
    Route::of(call).client().map_err(ApiError::missing)
}

/// For `map_err`: names the operation that failed. The registry's 401 becomes 403, because the session is still valid.
pub fn failed(doing: String) -> impl Fn(Error) -> ApiError {
    move |error| {
        let converted = ApiError::from(error.during(&doing));
        match error {
            Error::Invalid(_) | Error::Refused { status: 400 | 413 | 422, .. } => ApiError::invalid(converted.message),
            Error::Refused { status: 429, .. } => ApiError::busy(converted.message),
            Error::Refused { status: 500.., .. } => ApiError::unavailable(converted.message),
            Error::Refused { .. } | Error::Unreachable(_) | Error::TooLarge(_) => converted,
        }
    }
}
