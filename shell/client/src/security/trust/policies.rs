//! Certificate policy processing (RFC 5280, section 6.1), which webpki omits.
//!
//! As in Java's TLS, any policy is acceptable, so it only matters whether the policy tree is empty. Its deepest level decides
//! that, and only the expected policies of that level are kept. `inhibitAnyPolicy` needs no processing: Java 17 ignores a
//! non-critical one, and webpki refuses a critical one.

use crate::security::certificate::Certificate;
use std::collections::BTreeSet;
use x509_parser::extensions::ParsedExtension;

/// OID 2.5.29.32.0
const ANY_POLICY: &[u8] = &[0x55, 0x1d, 32, 0];

/// `intermediates` starts below the trust anchor.
pub fn are_satisfied(intermediates: &[Certificate<'_>], leaf: &Certificate<'_>) -> bool {
    let mut expected = BTreeSet::from([ANY_POLICY]);
    // Each counts the certificates until its constraint applies.
    let [mut require_explicit, mut inhibit_mapping] = [u32::MAX; 2];
    for ca in intermediates {
        let own = Extensions::of(ca);
        if own.mappings.iter().any(|pair| pair.contains(&ANY_POLICY)) {
            return false;
        }
        let valid = own.valid_policies(&expected);
        expected = own.map(&valid, inhibit_mapping > 0);
        let step = u32::from(!ca.is_self_signed());
        let advance = |count: u32, limit: Option<u32>| count.saturating_sub(step).min(limit.unwrap_or(u32::MAX));
        require_explicit = advance(require_explicit, own.require_explicit);
        inhibit_mapping = advance(inhibit_mapping, own.inhibit_mapping);
    }
    let own = Extensions::of(leaf);
    let is_required = require_explicit <= 1 || own.require_explicit == Some(0);
    !is_required || !own.valid_policies(&expected).is_empty()
}

type Policies<'a> = BTreeSet<&'a [u8]>;

/// The policy extensions of one certificate.
#[derive(Default)]
struct Extensions<'a> {
    policies: Policies<'a>,
    /// From the issuer's domain to the subject's.
    mappings: Vec<[&'a [u8]; 2]>,
    require_explicit: Option<u32>,
    inhibit_mapping: Option<u32>,
}

impl<'a> Extensions<'a> {
    fn of(certificate: &'a Certificate<'_>) -> Extensions<'a> {
        let mut found = Extensions::default();
        for extension in certificate.parsed.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::CertificatePolicies(policies) => {
                    found.policies.extend(policies.iter().map(|policy| policy.policy_id.as_bytes()));
                }
                ParsedExtension::PolicyMappings(all) => found.mappings.extend(
                    all.mappings
                        .iter()
                        .map(|one| [one.issuer_domain_policy.as_bytes(), one.subject_domain_policy.as_bytes()]),
                ),
                ParsedExtension::PolicyConstraints(constraints) => {
                    found.require_explicit = constraints.require_explicit_policy;
                    found.inhibit_mapping = constraints.inhibit_policy_mapping;
                }
                _ => {}
            }
        }
        found
    }

    fn valid_policies(&self, expected: &Policies<'a>) -> Policies<'a> {
        let mut valid = self.policies.clone();
        let has_any = valid.remove(ANY_POLICY);
        valid.retain(|policy| expected.contains(policy) || expected.contains(ANY_POLICY));
        if has_any {
            valid.extend(expected);
        }
        valid
    }

    /// The policies that the next certificate may assert.
    fn map(&self, valid: &Policies<'a>, allows_mapping: bool) -> Policies<'a> {
        let mapped: Policies<'a> = self.mappings.iter().map(|[from, _]| *from).collect();
        let applied = self.mappings.iter().filter(|[from, _]| allows_mapping && valid.contains(from));
        valid.difference(&mapped).copied().chain(applied.map(|[_, to]| *to)).collect()
    }
}
