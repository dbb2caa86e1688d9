//! OAuth tokens, and the key set that validates them.

use base64ct::{Base64UrlUnpadded, Encoding};
use rcgen::{KeyPair, PublicKeyData};
use rustls::SignatureScheme;
use serde_json::{Value, json};

/// A JWKS with a P-256 key.
pub fn key_set(key: &KeyPair) -> String {
    let encode = Base64UrlUnpadded::encode_string;
    let (x, y) = key.der_bytes()[1..].split_at(32);
    json!({ "keys": [{ "kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y) }] }).to_string()
}

/// A JWT with an ES256 signature.
pub fn token(key: &KeyPair, claims: &Value) -> String {
    let encode = Base64UrlUnpadded::encode_string;
    let text = [json!({ "alg": "ES256" }), claims.clone()].map(|part| encode(part.to_string().as_bytes())).join(".");
    let key = rustls::pki_types::PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let key = rustls::crypto::ring::sign::any_ecdsa_type(&key).expect("an ECDSA key");
    let signer = key.choose_scheme(&[SignatureScheme::ECDSA_NISTP256_SHA256]).expect("a P-256 key");
    // The signature is a DER sequence of two integers. A JWT has them as 32 bytes each.
    let der = signer.sign(text.as_bytes()).expect("a signature");
    let (r, rest) = der[4..].split_at(der[3].into());
    let fixed = [r, &rest[2..]].map(|number| [&[0; 32], number].concat().split_off(number.len()));
    format!("{text}.{}", encode(&fixed.concat()))
}
