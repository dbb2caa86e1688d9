//! JKS stores and the certificates in them: damage is detected, never panics, and allocates in proportion to the input.

use crate::{ALLOCATED_BYTES_FREE, ALLOCATED_BYTES_PER_BYTE, allocations, damage};
use types::Rng;
use vltava_client::stores::{Certificate, Secret, Store};

/// Written by `keytool -genkeypair`.
const JKS: &[u8] = include_bytes!("../../../shell/server/tests/suite/tls/stores/localhost.jks");
const MAGIC_BYTES: usize = 4;

pub fn run(case: u64) {
    let mut file = JKS.to_vec();
    damage::damage(&mut Rng::new(case), &mut file, MAGIC_BYTES);
    let store = Store { password: Secret("secret".to_owned()), ..Store::default() };
    let (checked, allocated) = allocations::count(|| store.parse(&file, "store", Some(&Secret("keypass".to_owned()))));
    assert!(allocated <= ALLOCATED_BYTES_PER_BYTE * file.len() + ALLOCATED_BYTES_FREE, "{allocated} bytes allocated");
    // Java ignores what follows the digest.
    assert_eq!(checked.is_ok(), file.starts_with(JKS), "case {case}");
    // Without a password, damaged entries get through.
    for der in Store::default().parse(&file, "store", None).unwrap_or_default().trusted {
        assert!(der.len() < file.len());
        let _ = Certificate::read(&der).map(|certificate| (certificate.subject(), certificate.alternative_names()));
    }
}

#[test]
fn damage_is_detected() {
    (0..5_000).for_each(run);
}
