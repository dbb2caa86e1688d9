//! The TLS configuration for a registry, from the `ssl.*` client properties.

use super::settings::Properties;
use crate::stores::{Kind, Options, Secret, Store, explain, suites, versions};
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, ClientConfig};

pub const NAMES: [&str; 13] = [
    "ssl.truststore.location",
    "ssl.truststore.type",
    "ssl.truststore.password",
    "ssl.truststore.certificates",
    "ssl.keystore.location",
    "ssl.keystore.type",
    "ssl.keystore.password",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.key.password",
    "ssl.endpoint.identification.algorithm",
    "ssl.enabled.protocols",
    "ssl.cipher.suites",
];

#[derive(Clone)]
pub struct Tls {
    config: Arc<ClientConfig>,
    /// What precedes `ssl.` in the names of its properties.
    prefix: &'static str,
}

impl Tls {
    /// Loads the stores. Without a trust store, the system's CAs are trusted.
    pub fn new(properties: Properties<'_>, prefix: &'static str) -> Result<Tls, String> {
        let config =
            options(|name| properties.get(&format!("{prefix}ssl.{name}"))).and_then(|options| options.config());
        Ok(Tls { config: Arc::new(config.map_err(|why| with_prefix(prefix, &why))?), prefix })
    }

    pub async fn wrap(&self, host: &str, stream: TcpStream) -> Result<TlsStream<TcpStream>, String> {
        let name = ServerName::try_from(host.to_owned()).map_err(|_| "the host is not a valid TLS server name")?;
        TlsConnector::from(self.config.clone()).connect(name, stream).await.map_err(|error| {
            let cause = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
            match cause {
                Some(rustls::Error::InvalidMessage(_)) | None => {
                    format!("the TLS handshake failed ({error}): if the registry does not use TLS, use http://")
                }
                Some(_) => with_prefix(self.prefix, &explain(error).to_string().replace("broker", "registry")),
            }
        })
    }
}

fn options<'a>(get: impl Fn(&str) -> Option<&'a str>) -> Result<Options, String> {
    let secret = |name: &str| Secret(get(name).unwrap_or_default().to_owned());
    let store = |store: &str, certificates: &str| {
        let kind = match get(&format!("{store}.type")).map(str::to_ascii_uppercase).as_deref() {
            None | Some("JKS") => None,
            Some("PKCS12") => Some(Kind::Pkcs12),
            Some("PEM") => Some(Kind::Pem),
            Some(_) => return Err(format!("ssl.{store}.type: expected JKS, PKCS12 or PEM")),
        };
        let [location, password, certificates, key] =
            ["location", "password", certificates, "key"].map(|name| secret(&format!("{store}.{name}")));
        Ok(Store { kind, location: location.0, password, certificates, key })
    };
    let names_are_checked = match get("endpoint.identification.algorithm").map(str::to_ascii_lowercase).as_deref() {
        None | Some("https") => true,
        Some("") => false,
        Some(_) => return Err("ssl.endpoint.identification.algorithm: expected https or nothing".to_owned()),
    };
    let protocols = versions(get("enabled.protocols").unwrap_or_default());
    Ok(Options {
        truststore: store("truststore", "certificates")?,
        keystore: store("keystore", "certificate.chain")?,
        key_password: secret("key.password"),
        names_are_checked,
        versions: protocols.map_err(|why| format!("ssl.enabled.protocols: {why}"))?,
        suites: get("cipher.suites").map_or(Ok(Vec::new()), suites)?,
    })
}

/// Renames the `ssl.*` properties in a message of the Kafka client.
fn with_prefix(prefix: &str, message: &str) -> String {
    format!(" {message}").replace(" ssl.", &format!(" {prefix}ssl."))[1..].to_owned()
}
