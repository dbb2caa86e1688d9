//! Chooses the key of a key store that fits a handshake, as Java's default key manager does.
//!
//! The peer must support the key's type. If the broker requests certain CAs, a client's key must also be from one of
//! them.

use super::Identity;
use crate::security::certificate::Certificate;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::CertificateDer;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{SignatureScheme, SupportedCipherSuite};
use std::sync::Arc;

#[derive(Debug)]
pub struct KeySelector {
    keys: Vec<Arc<CertifiedKey>>,
    /// The enabled suites: those of TLS 1.2 determine the key type.
    suites: Vec<SupportedCipherSuite>,
    /// About entries and settings that are not used.
    pub warnings: Vec<String>,
}

impl KeySelector {
    pub fn new(identities: Vec<Identity>, suites: Vec<SupportedCipherSuite>, warnings: Vec<String>) -> KeySelector {
        let keys = identities.into_iter().map(|one| Arc::new(CertifiedKey::new(one.chain, one.signer))).collect();
        KeySelector { keys, suites, warnings }
    }

    pub fn chains(&self) -> impl Iterator<Item = &[CertificateDer<'static>]> {
        self.keys.iter().map(|key| key.cert.as_slice())
    }

    /// Falls back to the first key, so that the handshake fails with the real cause and not with "no certificate".
    fn select(&self, schemes: &[SignatureScheme], fits: impl Fn(&CertifiedKey) -> bool) -> Option<Arc<CertifiedKey>> {
        let for_scheme = |scheme: &SignatureScheme| {
            self.keys.iter().find(|key| key.key.choose_scheme(&[*scheme]).is_some() && fits(key))
        };
        // The peer chooses the length of its list.
        schemes.iter().take(SCHEMES_MAX).find_map(for_scheme).or(self.keys.first()).cloned()
    }
}

const SCHEMES_MAX: usize = 64;

impl ResolvesServerCert for KeySelector {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let shared: Vec<_> =
            self.suites.iter().filter(|suite| hello.cipher_suites().contains(&suite.suite())).collect();
        self.select(hello.signature_schemes(), |key| {
            shared.iter().any(|suite| suite.usable_for_signature_algorithm(key.key.algorithm()))
        })
    }
}

impl ResolvesClientCert for KeySelector {
    fn resolve(&self, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.select(schemes, |key| {
            let mut chain = key.cert.iter().filter_map(Certificate::read);
            issuers.is_empty() || chain.any(|certificate| issuers.contains(&certificate.parsed.issuer().as_raw()))
        })
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Java tries keys in the order of a `HashMap` of their aliases. Among keys that fit equally, that decides the principal.
pub fn java_order(alias: &str, key_count: usize) -> usize {
    let hash = alias.encode_utf16().fold(0_u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    let buckets = (key_count * 4).div_ceil(3).next_power_of_two().max(16);
    (hash ^ hash >> 16) as usize % buckets
}
