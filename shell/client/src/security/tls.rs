//! TLS connections to brokers: configuration, server verification and error messages.

use super::ssl_options::{Checked, Options};
pub use super::trust::suites;
use super::trust::{Stamp, Trust};
use crate::panics::lock;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, SignatureScheme};
use std::fmt;
use std::io::{Error, ErrorKind, Result};
use std::sync::{Arc, Mutex};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// A TLS connector that reloads changed stores for the next connection.
pub struct Tls {
    options: Options,
    made: Mutex<Option<([Stamp; 2], Arc<ClientConfig>)>>,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Tls {
    /// Loads the stores that the options name.
    pub fn new(options: Options) -> Checked<Tls> {
        let tls = Tls { options, made: Mutex::default() };
        tls.config()?;
        Ok(tls)
    }

    pub async fn wrap(&self, host: &str, stream: TcpStream) -> Result<TlsStream<TcpStream>> {
        let connector = TlsConnector::from(self.config().map_err(Error::other)?);
        let name = ServerName::try_from(host.to_owned());
        let name = name.map_err(|_| Error::other("the host name is not a valid TLS server name"))?;
        connector.connect(name, stream).await.map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => Error::new(
                error.kind(),
                "the broker closed the connection during the TLS handshake: if the listener does not use TLS, set \
                 security.protocol to PLAINTEXT or SASL_PLAINTEXT",
            ),
            _ => explain(error),
        })
    }

    /// The client configuration for the current content of the stores.
    fn config(&self) -> Checked<Arc<ClientConfig>> {
        let stamps = self.options.stamps();
        let mut cached = lock(&self.made);
        if let Some((_, config)) = cached.as_ref().filter(|(read, _)| *read == stamps) {
            return Ok(config.clone());
        }
        let config = Arc::new(self.options.config()?);
        *cached = Some((stamps, config.clone()));
        Ok(config)
    }
}

impl Options {
    /// The client configuration for connections to brokers. Reads the stores.
    pub fn config(&self) -> Checked<ClientConfig> {
        self.config_with(Arc::new(Trust::read(&self.truststore)?))
    }

    /// `config`, and a variant for handshakes in memory, which checks no host name and resumes no session.
    pub fn config_and_probe(&self) -> Checked<[Arc<ClientConfig>; 2]> {
        let trust = Arc::new(Trust::read(&self.truststore)?);
        let config = self.config_with(trust.clone())?;
        let mut probe = config.clone();
        probe.dangerous().set_certificate_verifier(Arc::new(Verifier { trust, names_are_checked: false }));
        probe.resumption = Resumption::disabled();
        Ok([config, probe].map(Arc::new))
    }

    fn config_with(&self, trust: Arc<Trust>) -> Checked<ClientConfig> {
        let builder =
            ClientConfig::builder_with_provider(self.provider()).with_protocol_versions(&self.protocol_versions());
        let builder =
            builder.map_err(|error| format!("ssl.cipher.suites has no suite for ssl.enabled.protocols: {error}"))?;
        let verifier = Arc::new(Verifier { trust, names_are_checked: self.names_are_checked });
        let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
        if self.keystore.is_empty() {
            return Ok(builder.with_no_client_auth());
        }
        let keys = self.key_selector()?;
        for warning in &keys.warnings {
            tracing::warn!("{warning}");
        }
        Ok(builder.with_client_cert_resolver(keys))
    }
}

#[derive(Debug)]
struct Verifier {
    trust: Arc<Trust>,
    names_are_checked: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> std::result::Result<ServerCertVerified, rustls::Error> {
        self.trust.verify_server((end_entity, intermediates), now)?;
        if self.names_are_checked && !self.trust.is_for_host((end_entity, intermediates), server_name) {
            // The error of rustls lists the names in the certificate.
            let parsed = ParsedCertificate::try_from(end_entity).ok();
            let detailed = parsed.and_then(|parsed| verify_server_name(&parsed, server_name).err());
            return Err(detailed.unwrap_or(CertificateError::NotValidForName.into()));
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        self.trust.verify_signature((message, certificate, signed), false)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        self.trust.verify_signature((message, certificate, signed), true)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.schemes()
    }
}

/// Adds the cause and the fix to a TLS error. One that a retry cannot fix becomes `PermissionDenied`.
pub fn explain(error: Error) -> Error {
    let Some(found) = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) else { return error };
    let why = match found {
        rustls::Error::InvalidCertificate(CertificateError::Other(why)) => {
            return Error::new(ErrorKind::PermissionDenied, format!("the broker's certificate is rejected: {why}"));
        }
        rustls::Error::AlertReceived(AlertDescription::CertificateUnknown) => {
            "the broker rejected this client's certificate, and its log has the cause. If it does not trust the \
             issuer, set ssl.keystore.location to a certificate from a CA that it trusts"
        }
        rustls::Error::InvalidCertificate(why) => match why {
            // A CA that was regenerated under the same name has a different key.
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                "the broker's certificate is not signed by a trusted CA: add its CA to ssl.truststore.location"
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                "the broker's certificate is for another host: connect to a name in the certificate, or \
                 disable host name verification with an empty ssl.endpoint.identification.algorithm"
            }
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                "the broker's certificate has expired"
            }
            _ => "the broker's certificate is not valid",
        },
        rustls::Error::PeerIncompatible(_)
        | rustls::Error::AlertReceived(
            AlertDescription::ProtocolVersion
            | AlertDescription::HandshakeFailure
            | AlertDescription::InsufficientSecurity,
        ) => "the broker supports none of ssl.enabled.protocols and ssl.cipher.suites",
        rustls::Error::AlertReceived(AlertDescription::CertificateExpired) => {
            "this client's certificate has expired: renew the one in ssl.keystore.location"
        }
        rustls::Error::AlertReceived(_) => {
            "the broker requires a trusted client certificate: set ssl.keystore.location to a certificate from a \
             CA that it trusts"
        }
        rustls::Error::InvalidMessage(_) => {
            let why = "the listener does not use TLS: set security.protocol to PLAINTEXT or SASL_PLAINTEXT";
            return Error::other(format!("{why} ({found})"));
        }
        _ => return Error::other(format!("TLS error ({found})")),
    };
    Error::new(ErrorKind::PermissionDenied, format!("{why} ({found})"))
}
