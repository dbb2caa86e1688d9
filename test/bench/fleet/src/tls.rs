//! Loads rustls configurations from the PEM files that `vltava secure` writes.

use crate::Result;
use crate::arguments::Arguments;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::sync::Arc;

pub type Client = Option<Arc<ClientConfig>>;
pub type Server = Option<Arc<ServerConfig>>;

pub fn client(arguments: &Arguments) -> Result<Client> {
    let Some(path) = arguments.optional::<String>("ca")? else { return Ok(None) };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(&path)?);
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    Ok(Some(Arc::new(builder.with_root_certificates(roots).with_no_client_auth())))
}

pub fn server(arguments: &Arguments) -> Result<Server> {
    let Some(path) = arguments.optional::<String>("certificate")? else { return Ok(None) };
    let (chain, key) = (certificates(&path)?, PrivateKeyDer::from_pem_file(&path)?);
    let builder = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    Ok(Some(Arc::new(builder.with_no_client_auth().with_single_cert(chain, key)?)))
}

#[expect(deprecated, reason = "the broker uses it too")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn certificates(path: &str) -> Result<Vec<CertificateDer<'static>>> {
    let certificates = CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
    Ok(certificates.map_err(|error| format!("failed to read {path}: {error}"))?)
}
