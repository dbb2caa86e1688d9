//! Loads certificates and keys from JKS, PKCS #12 and PEM stores.

#[cfg(feature = "pkcs12")]
mod encrypted;
#[cfg(feature = "pkcs12")]
mod jks;
mod selection;

use super::Secret;
use super::certificate::{self, Certificate};
use super::jaas::SystemProperties;
use super::ssl_options::{Checked, Kind, Options, Store};
use super::trust::algorithms;
use crate::options::properties::read_at_most;
use base64ct::{Base64, Encoding};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::SigningKey;
use selection::KeySelector;
use std::sync::Arc;

const STORE_BYTES_MAX: u64 = 16 << 20;
const CHECK_REVOCATION: &str = "com.sun.net.ssl.checkRevocation";
const JVM_TRUST_STORE: &str = "javax.net.ssl.trustStore";

#[derive(Debug, Default)]
pub struct Content {
    /// Those outside the chains of key entries.
    pub certificates: Vec<CertificateDer<'static>>,
    /// What it trusts as a trust store. As in Java, that includes the certificate of a key entry but not its issuers.
    pub trusted: Vec<CertificateDer<'static>>,
    pub keys: Vec<KeyEntry>,
    warnings: Vec<String>,
}

#[derive(Debug, PartialEq)]
pub struct KeyEntry {
    alias: String,
    pub key: PrivateKeyDer<'static>,
    chain: Vec<CertificateDer<'static>>,
}

/// A usable private key with its certificates.
#[derive(Debug)]
pub struct Identity {
    /// The key's certificate, then its issuers.
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
    pub signer: Arc<dyn SigningKey>,
}

impl Options {
    /// Reads the key store.
    pub fn key_selector(&self) -> Checked<Arc<KeySelector>> {
        let (identities, warnings) = self.keystore.identities("ssl.keystore", &self.key_password)?;
        let mut suites = self.provider().cipher_suites.clone();
        suites.retain(|suite| self.protocol_versions().contains(&suite.version()));
        Ok(Arc::new(KeySelector::new(identities, suites, warnings)))
    }
}

impl Store {
    pub fn is_empty(&self) -> bool {
        self.location.is_empty() && self.certificates.0.is_empty() && self.key.0.is_empty()
    }

    /// `name` is the prefix of its settings. A trust store has no `key_password`, and its keys are not needed.
    pub fn read(&self, name: &str, key_password: Option<&Secret>) -> Checked<Content> {
        let is_inline = !(self.certificates.0.is_empty() && self.key.0.is_empty());
        let (origin, bytes) = match (is_inline, self.location.is_empty()) {
            (true, true) => (format!("{name}.*"), Ok(format!("{}\n{}", self.certificates.0, self.key.0).into_bytes())),
            (true, false) => return Err(format!("{name}.location and inline PEM are both set: remove one of them")),
            (false, _) => (format!("{name}.location={}", self.location), self.load()),
        };
        bytes.and_then(|bytes| self.parse(&bytes, name, key_password)).map_err(|why| format!("{origin}: {why}"))
    }

    /// As in Java, JKS and PKCS #12 are told apart by content, whichever of the two is declared.
    pub fn parse(&self, bytes: &[u8], name: &str, key_password: Option<&Secret>) -> Checked<Content> {
        const BEGIN: &[u8] = b"-----BEGIN ";
        let source = Source { store: self, name, key_password: key_password.map(|password| password.0.as_str()) };
        let is_pem = bytes.windows(BEGIN.len()).any(|window| window == BEGIN);
        let mismatch = |kind| Err(format!("it is {kind}: set {name}.type={kind}"));
        match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] if self.kind == Some(Kind::Pem) => mismatch("JKS"),
            [0xfe, 0xed, 0xfe, 0xed, ..] => encrypted::jks(bytes, &source),
            [0xce, 0xce, 0xce, 0xce, ..] => Err(self.unsupported_type(name, "JCEKS")),
            _ if is_pem && self.kind == Some(Kind::Pkcs12) => mismatch("PEM"),
            _ if is_pem => pem(&String::from_utf8_lossy(bytes), &source),
            _ if Certificate::read(&bytes.into()).is_some() => Err(format!(
                "it is a DER certificate: convert it to PEM with `openssl x509 -inform DER -in {} -out {}`",
                source.path(""),
                source.path(".pem")
            )),
            [0x30, ..] if self.kind == Some(Kind::Pem) => mismatch("PKCS12"),
            [0x30, ..] => encrypted::pkcs12(bytes, &source),
            _ => Err("it is not a JKS, PKCS #12 or PEM file".to_owned()),
        }
    }

    /// The error for another of Java's store types.
    pub fn unsupported_type(&self, name: &str, kind: &str) -> String {
        let source = Source { store: self, name, key_password: None };
        format!("{name}.type={kind} is not supported: {}", source.convert_to_jks(kind))
    }

    /// The trusted certificates; if no store is configured, those of `javax.net.ssl.trustStore` or the operating system.
    pub fn ca_certificates(&self, name: &str) -> Checked<Vec<CertificateDer<'static>>> {
        if SystemProperties::for_tls(CHECK_REVOCATION).is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            return Err(format!(
                "-D{CHECK_REVOCATION}=true cannot be enforced, because CRLs and OCSP are not supported. Deny the \
                 principals of revoked certificates with ACLs, then remove the option"
            ));
        }
        if let Some(path) =
            SystemProperties::for_tls(JVM_TRUST_STORE).filter(|path| self.is_empty() && !path.is_empty())
        {
            let password = SystemProperties::for_tls(&format!("{JVM_TRUST_STORE}Password")).unwrap_or_default();
            let store = Store { location: path.to_owned(), password: Secret(password.to_owned()), ..Store::default() };
            return store
                .ca_certificates(name)
                .map_err(|why| format!("{why} (from -D{JVM_TRUST_STORE} and -D{JVM_TRUST_STORE}Password)"));
        }
        let (found, problem) = match self.is_empty() {
            true => (
                rustls_native_certs::load_native_certs().certs,
                format!("this system has no CA certificates: set {name}.location"),
            ),
            false => (self.read(name, None)?.trusted, format!("{name} contains no certificate")),
        };
        if found.is_empty() { Err(problem) } else { Ok(found) }
    }

    /// The first usable key.
    pub fn identity(&self, name: &str, key_password: &Secret) -> Checked<Identity> {
        Ok(self.identities(name, key_password)?.0.swap_remove(0))
    }

    /// At least one usable key, and warnings about the others.
    fn identities(&self, name: &str, key_password: &Secret) -> Checked<(Vec<Identity>, Vec<String>)> {
        let Content { certificates, mut keys, mut warnings, .. } = self.read(name, Some(key_password))?;
        let count = keys.len();
        keys.sort_by_key(|entry| selection::java_order(&entry.alias, count));
        let mut identities = Vec::new();
        let mut problem = format!("{name} has no private key: add the one that goes with its certificate");
        for entry in keys {
            let alias = if entry.alias.is_empty() { String::new() } else { format!(" {:?}", entry.alias) };
            match entry.into_identity(&certificates) {
                Ok(identity) => identities.push(identity),
                Err(why) => {
                    problem = format!("{name}: its key{alias} cannot be used: {why}");
                    warnings.push(problem.clone());
                }
            }
        }
        if identities.is_empty() { Err(problem) } else { Ok((identities, warnings)) }
    }

    fn load(&self) -> Checked<Vec<u8>> {
        let bytes = read_at_most(self.location.as_ref(), STORE_BYTES_MAX)?;
        bytes.ok_or_else(|| format!("it is larger than {STORE_BYTES_MAX} bytes, the limit for a store"))
    }
}

impl KeyEntry {
    fn into_identity(self, others: &[CertificateDer<'static>]) -> Checked<Identity> {
        let certificates = [&self.chain, others].concat();
        let completed = certificates.iter().filter_map(|of| certificate::complete(&self.key, of));
        let mut keys = completed.chain([self.key.clone_key()]);
        let Some((signer, key)) = keys.find_map(|key| Some((algorithms::signer(&key)?, key))) else {
            certificates.iter().filter_map(Certificate::read).try_for_each(|one| algorithms::check_key(&one))?;
            return Err("it is corrupt, or does not match any certificate".to_owned());
        };
        let chain = match signer.public_key() {
            Some(public) => certificate::chain(&public, &certificates),
            None => Some(certificates.clone()),
        };
        Ok(Identity { chain: chain.ok_or("it does not match any certificate: add its own")?, key, signer })
    }
}

/// A store that is being parsed.
struct Source<'a> {
    store: &'a Store,
    name: &'a str,
    key_password: Option<&'a str>,
}

impl Source<'_> {
    /// Its path with a suffix, quoted for a shell.
    fn path(&self, suffix: &str) -> String {
        let path = if self.store.location.is_empty() { "key.pem" } else { &self.store.location };
        format!("'{}{suffix}'", path.replace('\'', r"'\''"))
    }

    fn convert_to_jks(&self, kind: &str) -> String {
        let (from, to, name) = (self.path(""), self.path(".jks"), self.name);
        format!(
            "convert it with `keytool -importkeystore -srckeystore {from} -srcstoretype {kind} -destkeystore {to} \
             -deststoretype JKS`, and use the new file with {name}.type=JKS"
        )
    }

    fn convert_key(&self) -> String {
        let (from, to) = (self.path(""), self.path(".key"));
        format!(
            "replace the key with the result of `openssl pkcs8 -topk8 -v2 aes-256-cbc -provider legacy -provider default \
             -in {from} -out {to}`"
        )
    }
}

/// Also reads PEM that is on one line, as in a properties file. Only the first key counts.
fn pem(text: &str, source: &Source<'_>) -> Checked<Content> {
    let (mut content, mut rest) = (Content::default(), text);
    while let Some((_, begun)) = rest.split_once("-----BEGIN ") {
        let (label, body) = begun.split_once("-----").ok_or("a PEM BEGIN line is malformed")?;
        // After a damaged BEGIN line the label would be key material, which must not reach an error.
        if !label.bytes().all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b' ' | b'.' | b'#')) {
            return Err("a PEM BEGIN line is malformed".to_owned());
        }
        let (body, after) =
            body.split_once("-----END ").ok_or_else(|| format!("the PEM block {label} has no END line"))?;
        rest = after;
        let letters: String = body.chars().filter(|letter| !letter.is_whitespace()).collect();
        let der = || Base64::decode_vec(&letters).map_err(|_| format!("the PEM block {label} is not valid Base64"));
        let key = match label {
            "CERTIFICATE" | "TRUSTED CERTIFICATE" | "X509 CERTIFICATE" => {
                content.certificates.push(der()?.into());
                continue;
            }
            _ if source.key_password.is_none() || !content.keys.is_empty() => continue,
            _ if body.contains(",ENCRYPTED") => {
                return Err(format!("its key is encrypted in OpenSSL's traditional format: {}", source.convert_key()));
            }
            "PRIVATE KEY" => PrivateKeyDer::Pkcs8(der()?.into()),
            "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(der()?.into()),
            "EC PRIVATE KEY" => PrivateKeyDer::Sec1(der()?.into()),
            "ENCRYPTED PRIVATE KEY" => encrypted::key(&der()?, source)?,
            _ => continue,
        };
        content.keys.push(KeyEntry { alias: String::new(), key, chain: Vec::new() });
    }
    content.trusted.clone_from(&content.certificates);
    Ok(content)
}

#[cfg(not(feature = "pkcs12"))]
mod encrypted {
    pub(super) use {unavailable as jks, unavailable as key, unavailable as pkcs12};

    pub(super) fn unavailable<T>(_: &[u8], _: &super::Source<'_>) -> Result<T, String> {
        Err("only unencrypted PEM is supported without vltava-client's feature `pkcs12`".to_owned())
    }
}

#[cfg(all(test, feature = "pkcs12"))]
mod tests;
