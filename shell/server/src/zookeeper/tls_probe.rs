//! Tests the TLS handshake with ZooKeeper and explains failures, which the client library does not report. Sends only
//! the `srvr` command.

use crate::config::{Address, KEYSTORE, TRUSTSTORE};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    SupportedCipherSuite,
};
use std::io::{Error, ErrorKind};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use vltava_client::stores::Identity;

/// The timeout for one server.
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);
/// ZooKeeper's default client port.
const PORT: u16 = 2181;

type Verified<T> = Result<T, rustls::Error>;

/// Installs the process-wide crypto provider, which only the ZooKeeper client uses. That client offers TLS 1.2 and 1.3,
/// so versions are selected through their cipher suites.
pub fn provide(versions: [bool; 2]) -> Result<(), String> {
    #[expect(deprecated, reason = "the provider of `Options::provider`")]
    let mut provider = ring::default_provider();
    provider.cipher_suites.retain(|suite| match suite {
        SupportedCipherSuite::Tls12(_) => versions[0],
        SupportedCipherSuite::Tls13(_) => versions[1],
    });
    let wanted = provider.cipher_suites.clone();
    // An earlier session may have installed it.
    let _ = provider.install_default();
    match CryptoProvider::get_default() {
        Some(provider) if provider.cipher_suites == wanted => Ok(()),
        _ => Err("the TLS versions for ZooKeeper cannot change without a restart".to_owned()),
    }
}

/// Tries each server until a handshake succeeds. An unreachable server is not an error.
pub async fn check(
    servers: &str,
    roots: RootCertStore,
    identity: Option<&Identity>,
    names_are_checked: bool,
) -> Result<(), String> {
    let provider = CryptoProvider::get_default().expect("`provide` has installed it");
    let inner = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build();
    let inner = inner.map_err(|error| format!("{TRUSTSTORE}: {error}"))?;
    let verifier = Arc::new(Verifier { inner, names_are_checked });
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?.dangerous().with_custom_certificate_verifier(verifier);
    let config = match identity {
        None => builder.with_no_client_auth(),
        Some(Identity { chain, signer, .. }) => {
            let shown = CertifiedKey::new(chain.clone(), signer.clone());
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(shown)))
        }
    };
    let connector = TlsConnector::from(Arc::new(config));
    let mut problem = None;
    for server in servers.split(',') {
        match timeout(HANDSHAKE_MAX, handshake(&connector, server)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => problem = problem.or(explain(&error).map(|why| format!("{server} {why}"))),
            Err(_) => {}
        }
    }
    problem.map_or(Ok(()), Err)
}

async fn handshake(connector: &TlsConnector, server: &str) -> Result<(), Error> {
    let address = Address::parse(server).or_else(|_| Address::parse(&format!("{server}:{PORT}")));
    let Address { host, port } = address.map_err(Error::other)?;
    let stream = TcpStream::connect((host.as_str(), port)).await?;
    let name = ServerName::try_from(host).map_err(|_| Error::new(ErrorKind::InvalidInput, "invalid host name"))?;
    let mut stream = connector.connect(name, stream).await.map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => Error::new(ErrorKind::ConnectionAborted, error),
        _ => error,
    })?;
    // In TLS 1.3, a server rejects a client certificate only after the client has completed the handshake.
    stream.write_all(b"srvr").await?;
    match stream.read(&mut [0; 16]).await? {
        0 => Err(ErrorKind::UnexpectedEof.into()),
        _ => Ok(()),
    }
}

/// Completes a sentence that starts with the server's address. None for a connection error, which may be temporary.
fn explain(error: &Error) -> Option<String> {
    let unknown = || {
        format!(
            "requires a trusted client certificate: set {KEYSTORE}.location to a key store whose CA the server trusts"
        )
    };
    let plain = "does not use TLS on this port: use its secureClientPort in zookeeper.connect, or remove \
         zookeeper.ssl.client.enable";
    let Some(found) = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) else {
        return match error.kind() {
            ErrorKind::InvalidInput => Some("is not a valid TLS server name: check zookeeper.connect".to_owned()),
            ErrorKind::ConnectionAborted => Some(plain.to_owned()),
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => Some(unknown()),
            _ => None,
        };
    };
    let why = match found {
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            format!("presented a certificate from an untrusted CA: add that CA to {TRUSTSTORE}.location")
        }
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => {
            "presented a certificate for another host: use one of its subject alternative names in zookeeper.connect, \
             or set an empty zookeeper.ssl.endpoint.identification.algorithm"
                .to_owned()
        }
        rustls::Error::InvalidCertificate(_) => "presented an invalid certificate".to_owned(),
        rustls::Error::PeerIncompatible(_)
        | rustls::Error::AlertReceived(
            AlertDescription::ProtocolVersion
            | AlertDescription::HandshakeFailure
            | AlertDescription::InsufficientSecurity,
        ) => {
            "supports none of the TLS versions in zookeeper.ssl.enabled.protocols or zookeeper.ssl.protocol".to_owned()
        }
        rustls::Error::AlertReceived(_) => unknown(),
        rustls::Error::InvalidMessage(_) => plain.to_owned(),
        _ => "failed the TLS handshake".to_owned(),
    };
    Some(format!("{why} ({found})"))
}

/// Verifies the certificate chain, and optionally the host name, like the ZooKeeper client.
#[derive(Debug)]
struct Verifier {
    inner: Arc<WebPkiServerVerifier>,
    names_are_checked: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Verified<ServerCertVerified> {
        match self.inner.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now) {
            // The name is checked last, so the chain is valid.
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.names_are_checked => Ok(ServerCertVerified::assertion()),
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verified<HandshakeSignatureValid> {
        self.inner.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verified<HandshakeSignatureValid> {
        self.inner.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
