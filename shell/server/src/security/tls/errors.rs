//! Log messages for TLS failures, with the setting that fixes each. They contain nothing specific to a connection, so
//! that repeats can be suppressed.

use super::handshake::Failure;
use crate::network::frame_reader::{End, lost};
use rustls::{AlertDescription, CertificateError, Error};
use std::io;
use vltava_client::stores::explain;

/// Why a client's handshake failed. None for a client that only disconnected, such as a port probe.
pub fn refused(failure: &Failure) -> Option<String> {
    match failure {
        Failure::Tls(error) => Some(of_client(error)),
        Failure::NoTls => Some(
            "the client did not use TLS, which this listener requires: it needs security.protocol=SSL or SASL_SSL"
                .to_owned(),
        ),
        Failure::Gone { has_sent: false } => None,
        Failure::Gone { has_sent: true } => Some(
            "the client disconnected during the TLS handshake: it may not trust this broker's certificate".to_owned(),
        ),
        Failure::Connection(error) => lost(error).0,
    }
}

pub fn of_client(error: &Error) -> String {
    use AlertDescription::{
        BadCertificate, CertificateExpired, CertificateRevoked, CertificateUnknown, HandshakeFailure,
        InsufficientSecurity, ProtocolVersion, UnknownCA, UnsupportedCertificate,
    };
    let why = match error {
        Error::InvalidCertificate(CertificateError::Other(why)) => {
            return format!("the client certificate is rejected: {why}");
        }
        Error::NoCertificatesPresented => {
            "the client sent no certificate, but ssl.client.auth=required: it needs ssl.keystore.location, with \
             an RSA, ECDSA or Ed25519 key and a CA that this listener trusts"
        }
        Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
            "the client certificate has expired"
        }
        Error::InvalidCertificate(CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. }) => {
            "the client certificate is not valid yet: check the system clocks"
        }
        // A CA that was regenerated under the same name has a different key.
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "the client certificate is not signed by a trusted CA: add its CA to ssl.truststore.location"
        }
        Error::AlertReceived(CertificateExpired) => "the client reports that this broker's certificate has expired",
        Error::AlertReceived(
            UnknownCA | BadCertificate | CertificateUnknown | CertificateRevoked | UnsupportedCertificate,
        ) => {
            "the client does not trust this broker's certificate: it needs the CA in ssl.truststore.location, and \
             must connect to a name in the certificate"
        }
        Error::PeerIncompatible(_)
        | Error::AlertReceived(ProtocolVersion | HandshakeFailure | InsufficientSecurity) => {
            "the client supports none of ssl.enabled.protocols and ssl.cipher.suites"
        }
        _ => "the TLS handshake failed",
    };
    format!("{why} ({error})")
}

/// Why the handshake with another node failed.
pub fn of_node(failure: Failure) -> String {
    match failure {
        Failure::Tls(error) => explain(io::Error::new(io::ErrorKind::InvalidData, error)).to_string(),
        Failure::NoTls => {
            "the peer does not use TLS: its listener needs the same protocol as this node's, SSL or SASL_SSL".to_owned()
        }
        Failure::Gone { .. } => {
            "the peer closed the connection during the TLS handshake: see its log for the cause".to_owned()
        }
        Failure::Connection(error) => format!("the connection failed: {error}"),
    }
}

/// Converts a failure while sending.
impl From<Failure> for io::Error {
    fn from(failure: Failure) -> io::Error {
        match failure {
            Failure::Connection(error) => error,
            Failure::Tls(error) => io::Error::other(error),
            Failure::NoTls | Failure::Gone { .. } => io::ErrorKind::NotConnected.into(),
        }
    }
}

/// Converts a TLS error on an established connection.
impl From<Error> for End {
    fn from(error: Error) -> End {
        End(Some(format!("TLS error after the handshake ({error})")))
    }
}
