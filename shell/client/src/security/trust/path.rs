//! Validates a peer's certificate chain: webpki builds and checks the path, and Java's rules for key usage are added.
//!
//! As in Java, a peer's certificate may be X.509 v1, have `CA:TRUE` or `anyExtendedKeyUsage`, or be in the trust store
//! itself. Its key usage, if any, must include `digitalSignature`. Every issuer must be a CA, including the one in the
//! trust store. A broker's common name counts as its host name if it has no DNS alternative name. An empty subject
//! needs a critical alternative name.
//!
//! Java accepts these, which are refused here:
//!
//! - A SHA-1 signature below the root.
//! - An intermediate CA whose extended key usage excludes the peer's role.
//! - An issuer name that differs from the CA's subject in case or string type. It is reported as an unknown CA.
//! - A certificate that violates its root's name constraints, or that is in the trust store and has expired.
//! - Name constraints on directory, URI or email alternative names, and critical policy extensions. Putting the peer's
//!   own certificate into the trust store avoids both.
//!
//! Revocation is not checked, so a critical CRL distribution point is refused.

use super::leaf::{Leaf, OverOriginal};
use super::{Trust, algorithms, constraints, policies};
use crate::security::certificate::Certificate;
use rustls::pki_types::{CertificateDer, DnsName, SignatureVerificationAlgorithm, UnixTime};
use rustls::{CertificateError, OtherError};
use std::sync::Arc;
use webpki::{EndEntityCert, Error, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter, VerifiedPath};
use x509_parser::extensions::{ParsedExtension, X509Extension};
use x509_parser::oid_registry::OID_X509_EXT_CRL_DISTRIBUTION_POINTS;

/// Java's limit, `jdk.tls.maxCertificateChainLength`.
const CHAIN_MAX: usize = 10;
/// webpki has no error for policies. It uses this one only for CRLs, of which it is given none.
const POLICY_VIOLATION: Error = Error::UnknownRevocationStatus;
const REISSUE: &str = "openssl x509 -x509toreq -in cert.pem -key cert.key -copy_extensions copy | \
    openssl x509 -req -copy_extensions copy -CA ca.pem -CAkey ca.key -sha256 -days 365 -out new.pem";

/// Whose certificate is validated.
#[derive(Clone, Copy, PartialEq)]
pub enum Role {
    Server,
    Client,
}

/// The peer's certificate and the intermediates that it sent.
pub type Chain<'a> = (&'a CertificateDer<'a>, &'a [CertificateDer<'a>]);

impl Trust {
    /// Checks everything but the host name.
    pub(super) fn validate(&self, (der, sent): Chain<'_>, role: Role, now: UnixTime) -> Result<(), CertificateError> {
        if sent.len() >= CHAIN_MAX {
            return Err(refusal(format!("its chain has more than {CHAIN_MAX} certificates")));
        }
        let certificate = Certificate::read(der).ok_or(CertificateError::BadEncoding)?;
        certificate.check_time(now)?;
        algorithms::check_key(&certificate).map_err(refusal)?;
        check_subject(&certificate)?;
        // As in Java, the extensions of a certificate that is trusted itself do not matter.
        if self.trusted.contains(der) {
            return Ok(());
        }
        check_usage(&certificate, role)?;
        let mut issuers: Vec<Certificate<'_>> = sent.iter().filter_map(Certificate::read).collect();
        // Peers often send their root. If that is v1, webpki would report its version and not that it is unknown.
        issuers.retain(|issuer| !(issuer.is_first_version() && issuer.is_self_signed()));
        let name = constrained_name(&certificate, &issuers, role);
        let leaf = Leaf::new(&certificate, name).ok_or(CertificateError::BadEncoding)?;
        let intermediates: Vec<_> = issuers.iter().map(|issuer| issuer.der.clone()).collect();
        let wrapped: Vec<_> = self.algorithms.all.iter().map(|inner| OverOriginal(&leaf, *inner)).collect();
        let wrapped: Vec<_> = wrapped.iter().map(|one| one as &dyn SignatureVerificationAlgorithm).collect();
        let check = |path: &VerifiedPath<'_>| check_path(path, &certificate);
        let verified = EndEntityCert::try_from(&leaf.copy).and_then(|copy| {
            copy.verify_for_usage(&wrapped, &self.anchors, &intermediates, now, role, None, Some(&check)).map(drop)
        });
        issuers.push(certificate);
        verified.map_err(|error| self.explain(&error, &issuers, role))
    }

    fn explain(&self, error: &Error, chain: &[Certificate<'_>], role: Role) -> CertificateError {
        let not_a_ca = || {
            refusal(format!(
                "an issuer in its chain is not a CA: {}",
                reissue("the issuer", "basicConstraints=CA:TRUE\\nkeyUsage=keyCertSign")
            ))
        };
        let trusted: Vec<_> = self.trusted.iter().filter_map(Certificate::read).collect();
        let is_issuer = |issuer: &Certificate<'_>| chain.iter().any(|one| !one.is_self_signed() && issuer.issued(one));
        let mut issuers = trusted.iter().chain(chain).filter(|issuer| is_issuer(issuer));
        if let Some(why) = issuers.clone().find_map(|issuer| algorithms::check_key(issuer).err()) {
            return refusal(format!("the key of its CA cannot be used: {why}"));
        }
        match error {
            Error::CertExpired { .. } => refusal("an intermediate CA has expired: renew it".to_owned()),
            Error::CertNotValidYet { .. } => CertificateError::NotValidYet,
            Error::EndEntityUsedAsCa | Error::UnsupportedCertVersion => not_a_ca(),
            Error::UnknownIssuer if issuers.any(|issuer| !issuer.may_sign()) => not_a_ca(),
            Error::UnknownIssuer => CertificateError::UnknownIssuer,
            Error::InvalidSignatureForPublicKey | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
                CertificateError::BadSignature
            }
            Error::UnsupportedSignatureAlgorithmContext(_) => refusal(format!(
                "its chain has a signature with SHA-1, MD5 or another unsupported algorithm: reissue that certificate with `{REISSUE}`"
            )),
            Error::RequiredEkuNotFoundContext(_) => wrong_purpose("an intermediate CA", role),
            Error::PathLenConstraintViolated => refusal(
                "its chain exceeds the path length constraint of a CA: have that CA issue it directly".to_owned(),
            ),
            Error::NameConstraintViolation => refusal(
                "it violates the name constraints of a CA, or those restrict directory, URI or email names, which is not supported"
                    .to_owned(),
            ),
            Error::UnsupportedCriticalExtension => refusal(
                "its chain has an unsupported critical extension: reissue it with that extension non-critical"
                    .to_owned(),
            ),
            other if *other == POLICY_VIOLATION => refusal(
                "it violates the policy constraints of its chain: reissue it with a certificate policy that its CAs allow".to_owned(),
            ),
            other => refusal(format!("path validation failed: {other}")),
        }
    }
}

/// Without alternative names the common name serves as the host name, and must not escape name constraints. Java applies only
/// those of intermediates, so a v3 client certificate is not held to those of its root.
fn constrained_name<'a>(leaf: &'a Certificate<'_>, issuers: &[Certificate<'_>], role: Role) -> Option<&'a str> {
    let constrains =
        |one: &Certificate<'_>| !one.is_self_signed() && !matches!(one.parsed.name_constraints(), Ok(None));
    let applies = role == Role::Server || leaf.is_first_version() || issuers.iter().any(constrains);
    leaf.fallback_name().filter(|name| applies && DnsName::try_from(name.strip_prefix("*.").unwrap_or(name)).is_ok())
}

/// What Java checks and webpki does not: `keyCertSign`, the names in a subject, some critical extensions, and policies.
fn check_path(path: &VerifiedPath<'_>, leaf: &Certificate<'_>) -> Result<(), Error> {
    let encoded: Vec<_> = path.intermediate_certificates().rev().map(webpki::Cert::der).collect();
    let issuers: Option<Vec<_>> =
        encoded.iter().map(|der| Certificate::read(der).filter(Certificate::may_sign)).collect();
    let issuers = issuers.ok_or(Error::EndEntityUsedAsCa)?;
    if !issuers.iter().all(|issuer| constraints::permit_subject(issuer, leaf)) {
        return Err(Error::NameConstraintViolation);
    }
    if issuers.iter().chain([leaf]).flat_map(|one| one.parsed.extensions()).any(is_unenforceable) {
        return Err(Error::UnsupportedCriticalExtension);
    }
    if policies::are_satisfied(&issuers, leaf) { Ok(()) } else { Err(POLICY_VIOLATION) }
}

/// A critical CRL distribution point demands a revocation check.
fn is_unenforceable(extension: &X509Extension<'_>) -> bool {
    extension.critical
        && (extension.oid == OID_X509_EXT_CRL_DISTRIBUTION_POINTS || extension.parsed_extension().error().is_some())
}

/// RFC 5280, section 4.1.2.6. Java exempts a certificate that has no extensions.
fn check_subject(certificate: &Certificate<'_>) -> Result<(), CertificateError> {
    let parsed = &certificate.parsed;
    let has_critical_names = matches!(parsed.subject_alternative_name(), Ok(Some(names)) if names.critical);
    if parsed.subject().iter().next().is_some() || parsed.extensions().is_empty() || has_critical_names {
        return Ok(());
    }
    Err(refusal("its subject is empty: reissue it with a subject, or with a critical subjectAltName".to_owned()))
}

fn check_usage(certificate: &Certificate<'_>, role: Role) -> Result<(), CertificateError> {
    let (parsed, is_client) = (&certificate.parsed, role == Role::Client);
    let malformed = |_| CertificateError::BadEncoding;
    if parsed.key_usage().map_err(malformed)?.is_some_and(|usage| !usage.value.digital_signature()) {
        return Err(refusal(format!(
            "its key usage lacks digitalSignature: {}",
            reissue("it", "keyUsage=digitalSignature")
        )));
    }
    let purposes = parsed.extended_key_usage().map_err(malformed)?.map(|extension| extension.value);
    if !purposes.is_none_or(|allows| allows.any || if is_client { allows.client_auth } else { allows.server_auth }) {
        return Err(wrong_purpose("the certificate", role));
    }
    for extension in parsed.extensions() {
        if let ParsedExtension::NSCertType(kind) = extension.parsed_extension()
            && !(if is_client { kind.ssl_client() } else { kind.ssl_server() })
        {
            return Err(refusal(format!(
                "its nsCertType forbids this use: {}",
                reissue("it", "nsCertType=client,server")
            )));
        }
    }
    Ok(())
}

/// Like webpki's own, but `anyExtendedKeyUsage` allows every purpose.
impl ExtendedKeyUsageValidator for Role {
    fn validate(&self, purposes: KeyPurposeIdIter<'_, '_>) -> Result<(), Error> {
        let required = match self {
            Role::Server => webpki::KeyUsage::server_auth(),
            Role::Client => webpki::KeyUsage::client_auth(),
        };
        let any = KeyPurposeId::new(&[0x55, 0x1d, 37, 0]).to_decoded_oid();
        match required.validate(purposes) {
            Err(Error::RequiredEkuNotFoundContext(found)) if found.present.contains(&any) => Ok(()),
            other => other,
        }
    }
}

fn wrong_purpose(holder: &str, role: Role) -> CertificateError {
    let purpose = if role == Role::Client { "clientAuth" } else { "serverAuth" };
    let fix = reissue("it", "extendedKeyUsage=serverAuth,clientAuth");
    refusal(format!("the extended key usage of {holder} lacks {purpose}: {fix}"))
}

fn reissue(holder: &str, extensions: &str) -> String {
    format!("reissue {holder} with `{REISSUE} -extfile <(printf '{extensions}')`")
}

fn refusal(why: String) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(std::io::Error::other(why))))
}
