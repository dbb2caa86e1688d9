//! OAUTHBEARER tokens that the application supplies.

use std::future::Future;
use std::pin::Pin;

/// An OAuth bearer token with its SASL extensions (KIP-342).
#[derive(Clone)]
pub struct Token {
    pub value: String,
    pub extensions: Vec<(String, String)>,
}

impl From<String> for Token {
    fn from(value: String) -> Token {
        Token { value, extensions: Vec::new() }
    }
}

/// Supplies a token for each authentication, and may cache it until it expires. Implemented for closures that
/// return a future of `Result<Token, String>`.
///
/// Each call runs on its own thread, in a Tokio runtime that is not the application's, so it may block. Its future is
/// dropped if the connection closes first. An error is retried with the next connection, and a panic causes
/// [`Error::Authentication`](crate::Error::Authentication).
pub trait TokenSupplier: Send + Sync + 'static {
    fn token(&self) -> Pin<Box<dyn Future<Output = std::result::Result<Token, String>> + Send>>;
}

impl<S, F> TokenSupplier for S
where
    S: Fn() -> F + Send + Sync + 'static,
    F: Future<Output = std::result::Result<Token, String>> + Send + 'static,
{
    fn token(&self) -> Pin<Box<dyn Future<Output = std::result::Result<Token, String>> + Send>> {
        Box::pin(self())
    }
}
