//! A broker's TLS listener with a self-signed certificate, and connections to it.

use super::connection::Connection;
use crate::drills::Outcome;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

#[derive(Clone)]
pub struct Listener {
    pub address: SocketAddr,
    connector: TlsConnector,
}

impl Listener {
    /// Writes the broker's key and certificate to `key_store`, as PEM.
    pub fn create(address: SocketAddr, key_store: &Path) -> Outcome<Listener> {
        let identity = rcgen::generate_simple_self_signed([address.ip().to_string()])?;
        std::fs::write(key_store, identity.signing_key.serialize_pem() + &identity.cert.pem())?;
        let mut roots = RootCertStore::empty();
        roots.add(identity.cert.der().clone())?;
        #[expect(deprecated, reason = "the provider of `Options::provider`")]
        let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()));
        let mut config =
            builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
        // Each connection stands for a separate client.
        config.resumption = Resumption::disabled();
        Ok(Listener { address, connector: Arc::new(config).into() })
    }

    pub async fn connect(&self, client_id: &str) -> Outcome<Connection<TlsStream<TcpStream>>> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        Ok(Connection::over(self.connector.connect(self.address.ip().into(), stream).await?, client_id))
    }
}
