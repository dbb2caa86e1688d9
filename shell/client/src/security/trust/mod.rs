//! A trust store, which verifies the certificates and handshake signatures of peers, and the enabled cipher suites.

pub mod algorithms;
mod constraints;
mod leaf;
mod path;
mod policies;

use super::certificate::{Certificate, is_named};
use super::ssl_options::{Checked, Options, Store, Supported};
use leaf::Leaf;
use path::{Chain, Role};
use regex_lite::Regex;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use rustls::version::{TLS12, TLS13};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, SignatureScheme, SupportedProtocolVersion};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::SystemTime;

#[derive(Debug)]
pub struct Trust {
    /// Each is accepted as a peer's own certificate.
    trusted: Vec<CertificateDer<'static>>,
    /// Only the CAs among them: the owner of any other could otherwise issue certificates for every principal.
    anchors: Vec<TrustAnchor<'static>>,
    /// What a server names in its certificate request.
    pub subjects: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// A handshake message, the peer's certificate and its signature.
pub type Signed<'a> = (&'a [u8], &'a CertificateDer<'a>, &'a DigitallySignedStruct);

impl Trust {
    /// Reads `ssl.truststore.*`, or the CAs of the operating system if that is not set.
    pub fn read(store: &Store) -> Checked<Trust> {
        let (trusted, mut anchors, mut subjects) = (store.ca_certificates("ssl.truststore")?, Vec::new(), Vec::new());
        for der in &trusted {
            let anchor = match webpki::anchor_from_trusted_cert(der) {
                Ok(anchor) => anchor,
                // The system's bundle may have unusable certificates; in a configured store each one is intended.
                Err(_) if store.is_empty() => continue,
                Err(error) => return Err(format!("ssl.truststore has a malformed certificate: {error}")),
            };
            subjects.push(DistinguishedName::in_sequence(&anchor.subject));
            if Certificate::read(der).is_some_and(|certificate| certificate.may_sign()) {
                anchors.push(anchor.to_owned());
            }
        }
        Ok(Trust { trusted, anchors, subjects, algorithms: algorithms::verification() })
    }

    pub fn verify_client(&self, chain: Chain<'_>, now: UnixTime) -> Result<(), CertificateError> {
        self.validate(chain, Role::Client, now)
    }

    /// Does not check the host name.
    pub fn verify_server(&self, chain: Chain<'_>, now: UnixTime) -> Result<(), CertificateError> {
        self.validate(chain, Role::Server, now)
    }

    /// As in Java, the common name also counts beside alternative names if none of those is a DNS name.
    pub(super) fn is_for_host(&self, (der, sent): Chain<'_>, host: &ServerName<'_>) -> bool {
        let Some(leaf) = Certificate::read(der) else { return false };
        if leaf.is_for(host) {
            return true;
        }
        let (ServerName::DnsName(host), Some(name), Ok(Some(_))) =
            (host, leaf.common_name(), leaf.parsed.subject_alternative_name())
        else {
            return false;
        };
        // Path validation has held this name to the constraints of the intermediates only.
        let chain: Vec<_> = sent.iter().chain([der]).filter_map(Certificate::read).collect();
        let trusted = self.trusted.iter().filter_map(Certificate::read);
        let mut roots = trusted.filter(|ca| chain.iter().any(|one| ca.issued(one)));
        !leaf.has_dns_name() && is_named(name, host.as_ref()) && roots.all(|ca| constraints::permit_subject(&ca, &leaf))
    }

    pub fn verify_signature(
        &self,
        (message, der, signed): Signed<'_>,
        is_tls13: bool,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let leaf = Certificate::read(der).and_then(|one| Leaf::new(&one, None)).ok_or(CertificateError::BadEncoding)?;
        let verify = if is_tls13 { verify_tls13_signature } else { verify_tls12_signature };
        verify(message, &leaf.copy, signed, &self.algorithms)
    }

    pub fn schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// A file's modification time and a hash of its content. A renewed certificate can have the same time and size.
pub type Stamp = Option<(SystemTime, u64)>;

impl Options {
    /// The current stamps of the trust store and the key store.
    pub fn stamps(&self) -> [Stamp; 2] {
        [&self.truststore, &self.keystore].map(|store| {
            let about = std::fs::metadata(&store.location).ok()?;
            let (content, mut hasher) =
                (about.is_file().then(|| std::fs::read(&store.location).ok()), DefaultHasher::new());
            content.hash(&mut hasher);
            Some((about.modified().ok()?, hasher.finish()))
        })
    }

    /// A crypto provider with the configured cipher suites in their order, or with all.
    pub fn provider(&self) -> Arc<CryptoProvider> {
        #[expect(deprecated, reason = "ring has no post-quantum key exchange, but keeps the client's build small")]
        let mut provider = ring::default_provider();
        let place = |suite: &rustls::SupportedCipherSuite| self.suites.iter().position(|named| *named == name(*suite));
        provider.cipher_suites.retain(|suite| self.suites.is_empty() || place(suite).is_some());
        provider.cipher_suites.sort_by_key(place);
        Arc::new(provider)
    }

    /// Parses `ssl.cipher.suites`. Standard suites that are not supported are skipped; a misspelled name is an error.
    pub fn parse_suites(text: &str) -> Checked<Supported<Vec<String>>> {
        let known: Vec<String> = ring::DEFAULT_CIPHER_SUITES.iter().map(|suite| name(*suite)).collect();
        let given = text.split(',').map(|name| name.trim().to_owned()).filter(|name| !name.is_empty());
        let (value, skipped): (Vec<_>, Vec<_>) = given.partition(|name| known.contains(name));
        let standard = Regex::new(STANDARD_SUITE).expect("the pattern is valid");
        // An empty list would enable all suites.
        match skipped.iter().find(|name| value.is_empty() || !standard.is_match(name)) {
            Some(other) => Err(format!("{other} is not supported: choose from {}", known.join(", "))),
            None => Ok(Supported::new("ssl.cipher.suites", value, &skipped.join(", "))),
        }
    }

    /// The enabled protocol versions.
    pub fn protocol_versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let versions = [(&TLS12, self.versions[0]), (&TLS13, self.versions[1])];
        versions.into_iter().filter_map(|(version, is_on)| is_on.then_some(version)).collect()
    }
}

/// Kafka's name for a cipher suite.
fn name(suite: rustls::SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replacen("TLS13_", "TLS_", 1)
}

/// The form of Java's cipher suite names.
const STANDARD_SUITE: &str = "^(TLS|SSL)_(EMPTY_RENEGOTIATION_INFO_SCSV|AES_128_CCM(_8)?_SHA256|\
    ((EC)?DHE?_)?(RSA|DSS|ECDSA|anon)(_EXPORT)?_WITH_\
    ((AES|CAMELLIA|ARIA)_(128|256)_(CBC|GCM)|CHACHA20_POLY1305|(3DES_EDE|DES|DES40)_CBC|RC4_(40|128)|NULL)_(MD5|SHA(256|384)?))$";

/// Parses `ssl.cipher.suites` and logs what is skipped.
pub fn suites(text: &str) -> Checked<Vec<String>> {
    Options::parse_suites(text).map(Supported::logged)
}
