//! Applies a CA's name constraints to the names in a subject, as Java does. webpki applies them only to alternative names,
//! but the subject is what becomes the principal.

use crate::security::certificate::Certificate;
use rustls::pki_types::DnsName;
use std::net::IpAddr;
use x509_parser::extensions::{GeneralName, GeneralSubtree};

enum Name<'a> {
    Dns(&'a str),
    Ip(Vec<u8>),
    Email(&'a str),
}

pub fn permit_subject(ca: &Certificate<'_>, leaf: &Certificate<'_>) -> bool {
    let constraints = match ca.parsed.name_constraints() {
        Ok(Some(constraints)) => constraints.value,
        Ok(None) => return true,
        Err(_) => return false,
    };
    subject_names(leaf).iter().all(|name| {
        let matches = |subtrees: Option<&[GeneralSubtree<'_>]>| -> Vec<bool> {
            subtrees.into_iter().flatten().filter_map(|subtree| name.is_within(&subtree.base)).collect()
        };
        let permitted = matches(constraints.permitted_subtrees.as_deref());
        (permitted.is_empty() || permitted.contains(&true))
            && !matches(constraints.excluded_subtrees.as_deref()).contains(&true)
    })
}

/// The common name counts unless there is an alternative name of its type, and email addresses unless there is any.
fn subject_names<'a>(leaf: &'a Certificate<'_>) -> Vec<Name<'a>> {
    let common = leaf.common_name().and_then(|name| match name.parse() {
        Ok(_) if leaf.has_alternative_name(|other| matches!(other, GeneralName::IPAddress(_))) => None,
        Ok(IpAddr::V4(address)) => Some(Name::Ip(address.octets().to_vec())),
        Ok(IpAddr::V6(address)) => Some(Name::Ip(address.octets().to_vec())),
        Err(_) if leaf.has_dns_name() => None,
        Err(_) => DnsName::try_from(name.strip_prefix("*.").unwrap_or(name)).ok().map(|_| Name::Dns(name)),
    });
    let emails = leaf.parsed.subject().iter_email().filter(|_| !leaf.has_alternative_name(|_| true));
    emails.filter_map(|email| str::from_utf8(email.as_slice()).ok()).map(Name::Email).chain(common).collect()
}

impl Name<'_> {
    /// None if the constraint is for another type of name (RFC 5280, section 4.2.1.10).
    fn is_within(&self, base: &GeneralName<'_>) -> Option<bool> {
        let ends_with = |name: &str, suffix: &str| name.to_ascii_lowercase().ends_with(&suffix.to_ascii_lowercase());
        Some(match (self, base) {
            (Name::Dns(name), GeneralName::DNSName(base)) | (Name::Email(name), GeneralName::RFC822Name(base))
                if base.is_empty() || base.starts_with('.') =>
            {
                ends_with(name, base)
            }
            (Name::Dns(name), GeneralName::DNSName(base)) => ends_with(&format!(".{name}"), &format!(".{base}")),
            (Name::Email(name), GeneralName::RFC822Name(base)) => ends_with(&format!("@{name}"), &format!("@{base}")),
            (Name::Ip(address), GeneralName::IPAddress(range)) => {
                let (network, mask) = range.split_at(range.len() / 2);
                network.len() == address.len()
                    && address.iter().zip(network).zip(mask).all(|((own, other), mask)| (own ^ other) & mask == 0)
            }
            _ => return None,
        })
    }
}
