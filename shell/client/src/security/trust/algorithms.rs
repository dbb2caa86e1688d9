//! The supported key types and signature algorithms. ring has no P-521; the feature `p521` takes it from AWS-LC.
//!
//! Keys can be RSA of 2048 to 8192 bits, ECDSA (P-256, P-384, P-521) or Ed25519. DSA, Ed448 and RSASSA-PSS keys are
//! refused. A client's own RSA key above 4096 bits needs `p521` too.

use crate::security::certificate::Certificate;
#[cfg(feature = "p521")]
use rustls::crypto::aws_lc_rs as widest;
#[cfg(not(feature = "p521"))]
use rustls::crypto::ring as widest;
use rustls::crypto::{WebPkiSupportedAlgorithms, ring};
use rustls::pki_types::{PrivateKeyDer, alg_id};
use rustls::sign::SigningKey;
use std::sync::Arc;
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::oid_registry::Oid;
use x509_parser::public_key::PublicKey;

#[cfg_attr(not(feature = "p521"), expect(deprecated, reason = "the provider of `Options::provider`"))]
pub fn verification() -> WebPkiSupportedAlgorithms {
    widest::default_provider().signature_verification_algorithms
}

pub fn signer(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    ring::sign::any_supported_type(key).or_else(|_| widest::sign::any_supported_type(key)).ok()
}

/// Without this check an unsupported key looks like a bad signature.
pub fn check_key(certificate: &Certificate<'_>) -> Result<(), String> {
    let (key, algorithm) = (certificate.parsed.public_key(), certificate.key().unwrap_or_default().0);
    let kind = match key.parsed() {
        Ok(PublicKey::RSA(rsa)) => match rsa.modulus.iter().skip_while(|byte| **byte == 0).count() * 8 {
            2048..=8192 => return Ok(()),
            bits => format!("{bits}-bit RSA"),
        },
        _ if verification().all.iter().any(|known| *known.public_key_alg_id() == *algorithm) => return Ok(()),
        _ if *algorithm == *alg_id::ECDSA_P521 => {
            return Err("P-521 keys need vltava-client's feature `p521`".to_owned());
        }
        _ => match key.algorithm.parameters.as_ref().and_then(|curve| curve.as_oid().ok()) {
            Some(curve) => format!("EC {}", name(&curve)),
            None => name(&key.algorithm.algorithm),
        },
    };
    Err(format!(
        "{kind} keys are not supported: create a new key with `openssl genpkey -algorithm RSA -out new.key` and reissue the certificate"
    ))
}

/// The peer chooses the OID, so its length is bounded.
fn name(oid: &Oid<'_>) -> String {
    match oid2sn(oid, oid_registry()) {
        Ok(name) => name.to_owned(),
        Err(_) if oid.as_bytes().len() <= 16 => oid.to_id_string(),
        Err(_) => "unknown".to_owned(),
    }
}
