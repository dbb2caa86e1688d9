//! Properties of X.509 certificates, including those that webpki cannot parse, and DER primitives.

use super::subject;
use rustls::CertificateError;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate, X509Version};

pub struct Certificate<'a> {
    pub(super) der: &'a CertificateDer<'a>,
    pub(super) parsed: X509Certificate<'a>,
}

impl<'a> Certificate<'a> {
    /// None if `der` is not a valid certificate.
    pub fn read(der: &'a CertificateDer<'a>) -> Option<Certificate<'a>> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        Some(Certificate { der, parsed })
    }

    /// Whether it is X.509 v1, without extensions, as `openssl x509 -req` creates it.
    pub fn is_first_version(&self) -> bool {
        self.parsed.version() == X509Version::V1
    }

    /// The subject, formatted as in Java.
    pub fn subject(&self) -> Option<String> {
        subject::text(self.parsed.subject().as_raw())
    }

    /// The expiry time, in seconds since the Unix epoch.
    pub fn not_after(&self) -> i64 {
        self.parsed.validity().not_after.timestamp()
    }

    pub fn is_self_signed(&self) -> bool {
        self.issued(self)
    }

    /// Whether `other` names this certificate's subject as its issuer. Verifies no signature.
    pub(super) fn issued(&self, other: &Certificate<'_>) -> bool {
        self.parsed.subject().as_raw() == other.parsed.issuer().as_raw()
    }

    pub fn check_time(&self, now: UnixTime) -> Result<(), CertificateError> {
        let (validity, now) = (self.parsed.validity(), i64::try_from(now.as_secs()).unwrap_or(i64::MAX));
        if now < validity.not_before.timestamp() {
            return Err(CertificateError::NotValidYet);
        }
        if now > validity.not_after.timestamp() { Err(CertificateError::Expired) } else { Ok(()) }
    }

    /// Whether it matches this host: by its subject alternative names, or by its common name if it has none at all.
    pub fn is_for(&self, host: &ServerName<'_>) -> bool {
        if ParsedCertificate::try_from(self.der).is_ok_and(|parsed| verify_server_name(&parsed, host).is_ok()) {
            return true;
        }
        let ServerName::DnsName(host) = host else { return false };
        self.fallback_name().is_some_and(|name| is_named(name, host.as_ref()))
    }

    /// The common name, if there are no alternative names.
    pub(super) fn fallback_name(&self) -> Option<&str> {
        self.common_name().filter(|_| matches!(self.parsed.subject_alternative_name(), Ok(None)))
    }

    /// The most specific one, decoded like the principal whatever its string type.
    pub(super) fn common_name(&self) -> Option<&str> {
        str::from_utf8(self.parsed.subject().iter_common_name().last()?.as_slice()).ok()
    }

    pub(super) fn has_alternative_name(&self, is_wanted: impl Fn(&GeneralName<'_>) -> bool) -> bool {
        let extension = self.parsed.subject_alternative_name().ok().flatten();
        extension.is_some_and(|names| names.value.general_names.iter().any(is_wanted))
    }

    pub(super) fn has_dns_name(&self) -> bool {
        self.has_alternative_name(|name| matches!(name, GeneralName::DNSName(_)))
    }

    pub fn alternative_names(&self) -> Vec<String> {
        let extension = self.parsed.subject_alternative_name().ok().flatten();
        extension.iter().flat_map(|names| &names.value.general_names).map(ToString::to_string).collect()
    }

    /// Whether it may issue certificates. A v1 certificate cannot say, and may as a trust anchor.
    pub(super) fn may_sign(&self) -> bool {
        let is_authority = match self.parsed.basic_constraints() {
            Ok(Some(constraints)) => constraints.value.ca,
            Ok(None) => self.is_first_version(),
            Err(_) => false,
        };
        let signs = match self.parsed.key_usage() {
            Ok(usage) => usage.is_none_or(|usage| usage.value.key_cert_sign()),
            Err(_) => false,
        };
        is_authority && signs
    }

    /// The algorithm identifier and the bytes of its public key.
    pub(super) fn key(&self) -> Option<(&[u8], &[u8])> {
        let (content, _) = split(self.parsed.public_key().raw)?;
        let (algorithm, _) = split(content)?;
        Some((algorithm, &self.parsed.public_key().subject_public_key.data))
    }
}

/// Whether a common name matches a host. A leading `*.` matches one label.
pub(super) fn is_named(name: &str, host: &str) -> bool {
    match name.strip_prefix("*.") {
        Some(domain) => {
            domain.contains('.') && host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
        }
        None => name.eq_ignore_ascii_case(host),
    }
}

/// The chain of a key: its certificate, then each issuer in turn. The store may contain other certificates too. None if
/// the key has no certificate.
pub fn chain(
    key: &SubjectPublicKeyInfoDer<'_>,
    store: &[CertificateDer<'static>],
) -> Option<Vec<CertificateDer<'static>>> {
    let all: Vec<Certificate<'_>> = store.iter().filter_map(Certificate::read).collect();
    let mut last = all.iter().find(|certificate| certificate.parsed.public_key().raw == &**key)?;
    let mut chain = vec![last.der.clone().into_owned()];
    while let Some(next) = all.iter().find(|next| next.issued(last) && chain.iter().all(|one| **one != **next.der)) {
        chain.push(next.der.clone().into_owned());
        last = next;
    }
    Some(chain)
}

/// Adds a certificate's public key to an EC private key, which keytool writes without it. ring requires both, and
/// verifies that they match.
pub fn complete(key: &PrivateKeyDer<'_>, certificate: &CertificateDer<'_>) -> Option<PrivateKeyDer<'static>> {
    let PrivateKeyDer::Pkcs8(key) = key else { return None };
    let certificate = Certificate::read(certificate)?;
    let (_, public) = certificate.key()?;
    let (whole, _) = split(key.secret_pkcs8_der())?;
    let (_, after_version) = split(whole)?;
    let (_, after_algorithm) = split(after_version)?;
    let (private, _) = split(after_algorithm)?;
    let (private, _) = split(private)?;
    let (_, after_number) = split(private)?;
    let (_, after_key) = split(after_number)?;
    let bits = join(0x03, &[&[0], public]);
    let private = join(0x30, &[&private[..private.len() - after_key.len()], &join(0xa1, &[&bits])]);
    let head = &whole[..whole.len() - after_algorithm.len()];
    Some(PrivateKeyDer::Pkcs8(join(0x30, &[head, &join(0x04, &[&private])]).into()))
}

/// The encoded elements within the first DER element.
pub fn children(der: &[u8]) -> Option<Vec<&[u8]>> {
    let (mut found, mut rest) = (Vec::new(), split(der)?.0);
    while !rest.is_empty() {
        let (_, after) = split(rest)?;
        found.push(&rest[..rest.len() - after.len()]);
        rest = after;
    }
    Some(found)
}

/// Splits off the first DER element. Returns its content and the bytes after it.
pub fn split(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (_, rest) = der.split_first()?;
    let (first, rest) = rest.split_first()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(*first), rest),
        0x81..=0x83 => {
            let (bytes, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            (bytes.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)), rest)
        }
        _ => return None,
    };
    rest.split_at_checked(length)
}

/// Encodes a DER element whose content is the concatenated parts.
pub fn join(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length: Vec<u8> = content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    match u8::try_from(content.len()) {
        Ok(short @ ..=0x7f) => [&[tag, short], &content[..]].concat(),
        _ => [&[tag, 0x80 | length.len().to_le_bytes()[0]], &length[..], &content].concat(),
    }
}
