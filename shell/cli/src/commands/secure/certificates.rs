//! The generated CA and the node certificates that it signs.

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256,
};
use std::net::IpAddr;
use std::path::Path;
use terminal::error::CliError;
use x509_parser::extensions::GeneralName;
use x509_parser::pem::Pem;

const VALID_YEARS: i16 = 10;

/// Both in PEM. `certificate` may be a bundle with other CAs.
pub struct Authority {
    pub certificate: String,
    pub key: String,
}

impl Authority {
    pub fn generate() -> Result<Authority, CliError> {
        // During a rotation, clients must be able to tell two CAs apart by name.
        let mut params = params(Vec::new(), &format!("Vltava CA {:08x}", getrandom::u32().map_err(failed)?))?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages =
            vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign, KeyUsagePurpose::DigitalSignature];
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?;
        Ok(Authority { certificate: params.self_signed(&key).map_err(failed)?.pem(), key: key.serialize_pem() })
    }

    /// A new key and its certificate.
    pub fn issue(&self, hosts: &[String]) -> Result<String, CliError> {
        let signer = KeyPair::from_pem(&self.key).map_err(failed)?;
        let is_own = |pem: &Pem| {
            pem.parse_x509().is_ok_and(|ca| *ca.public_key().subject_public_key.data == *signer.public_key_raw())
        };
        let own = certificates(&self.certificate).find(is_own);
        let own = own.ok_or_else(|| failed("the CA key belongs to no certificate in authority.pem"))?;
        let issuer = Issuer::from_ca_cert_der(&own.contents.into(), signer).map_err(failed)?;
        let mut params = params(hosts.to_vec(), hosts.first().map_or("vltava", String::as_str))?;
        params.use_authority_key_identifier_extension = true;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?;
        Ok(key.serialize_pem() + &params.signed_by(&key, &issuer).map_err(failed)?.pem())
    }
}

/// The subject alternative names of the first certificate, if it has any.
pub fn hosts(pem: &str) -> Option<Vec<String>> {
    let pem = certificates(pem).next()?;
    let certificate = pem.parse_x509().ok()?;
    let host = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(&[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
        GeneralName::IPAddress(bytes) => Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string()),
        _ => None,
    };
    let hosts: Vec<String> =
        certificate.subject_alternative_name().ok()??.value.general_names.iter().filter_map(host).collect();
    (!hosts.is_empty()).then_some(hosts)
}

/// Checks that a client that trusts `authority` accepts the certificate for `host`.
pub fn verify(certificate: &Path, authority: &Path, host: &str) -> Result<(), CliError> {
    server::try_certificate(&certificate.to_string_lossy(), &authority.to_string_lossy(), host)
        .map_err(|why| CliError::failed(format!("{} for {host}: {why}", certificate.display())))
}

fn certificates(pem: &str) -> impl Iterator<Item = Pem> {
    Pem::iter_from_buffer(pem.as_bytes()).map_while(Result::ok).filter(|pem| pem.label == "CERTIFICATE")
}

fn params(hosts: Vec<String>, common_name: &str) -> Result<CertificateParams, CliError> {
    let mut params = CertificateParams::new(hosts).map_err(failed)?;
    params.distinguished_name.push(DnType::CommonName, common_name);
    let today = jiff::tz::TimeZone::UTC.to_datetime(jiff::Timestamp::now()).date();
    // Allows for clock skew.
    let start = today.yesterday().map_err(failed)?;
    params.not_before =
        rcgen::date_time_ymd(start.year().into(), start.month().unsigned_abs(), start.day().unsigned_abs());
    params.not_after = rcgen::date_time_ymd((today.year() + VALID_YEARS).into(), today.month().unsigned_abs(), 1);
    Ok(params)
}

fn failed(error: impl std::fmt::Display) -> CliError {
    CliError::failed(format!("cannot create a certificate: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The library's default is P-384, whose handshakes cost more.
    #[test]
    fn keys_use_p256() {
        let authority = Authority::generate().expect("a CA");
        for pem in [&authority.issue(&["localhost".to_owned()]).expect("a certificate"), &authority.key] {
            assert_eq!(KeyPair::from_pem(pem).expect("a key").algorithm(), &PKCS_ECDSA_P256_SHA256);
        }
    }
}
