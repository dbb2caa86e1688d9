//! How requests reach a registry.

use std::pin::Pin;
use vltava_client::Bytes;

pub type LocalFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;
/// Its URI has only a path from the root of the API, and a query.
pub type Request = hyper::Request<Bytes>;
pub type Response = hyper::Response<Bytes>;

pub trait Transport {
    /// Names the registry in messages, such as by its URL. It has no secret.
    fn name(&self) -> String;
    /// Returns the response, whatever its status, or why there was none.
    fn send(&self, request: Request) -> LocalFuture<'_, Result<Response, String>>;
}
