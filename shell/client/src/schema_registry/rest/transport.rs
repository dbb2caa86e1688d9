//! How requests reach a registry.

pub use crate::http::{Request, Response};
use std::pin::Pin;

pub type LocalFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

pub trait Transport {
    /// Names the registry in messages, such as by its URL. It has no secret.
    fn name(&self) -> String;
    /// Returns the response, whatever its status, or why there was none. The request's path starts at the root of the API.
    fn send(&self, request: Request) -> LocalFuture<'_, Result<Response, TransportError>>;
}

/// Why a request got no response.
#[derive(Debug)]
pub struct TransportError {
    pub why: String,
    /// The response exceeded the transport's size limit.
    pub is_too_large: bool,
}

impl From<String> for TransportError {
    fn from(why: String) -> TransportError {
        TransportError { why, is_too_large: false }
    }
}
