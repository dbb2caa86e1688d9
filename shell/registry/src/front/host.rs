//! What the front needs from the broker that hosts it.

use metadata::Image;
use sasl::{Credential, Digest, SaslMechanism, TokenValidator};
use std::pin::Pin;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The stream, and the principal name from the client certificate. An error has a message if it is worth recording.
pub type Handshake = Result<(Box<dyn Stream>, Option<String>), Option<String>>;

pub trait Host: Send + Sync {
    /// `None` while the broker has no current metadata, or the listener has not applied it.
    fn access(&self) -> BoxFuture<'_, Option<Access>>;
    /// Runs the listener's TLS handshake.
    fn accept_tls(&self, stream: TcpStream) -> BoxFuture<'_, Handshake>;
    /// Counts a connection against the open file limit until the result is dropped. `None` if the limit is reached.
    fn reserve_descriptor(&self) -> Option<Box<dyn Send>>;
    /// Records the event if one of the categories is audited.
    fn audit(&self, categories: &[&str], event: serde_json::Value);
}

/// The current users and ACLs.
pub struct Access {
    pub image: Arc<Image>,
    /// The SCRAM users of the nodes, which apply unless the image has the same user.
    pub node_credentials: Vec<(Digest, String, Credential)>,
    /// Those of the listener.
    pub mechanisms: Vec<SaslMechanism>,
    pub plain_password: PasswordLookup,
    pub token_validator: Option<Arc<dyn TokenValidator>>,
    pub requires_certificate: bool,
}

type PasswordLookup = Box<dyn Fn(&str) -> Option<String> + Send + Sync>;

pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}
