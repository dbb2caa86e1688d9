//! A test CA that issues certificates into a temporary directory.

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair, SanType};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::atomic::{AtomicU32, Ordering};

/// The expiry time of the valid certificates: 1 January 2100.
pub const END_S: u64 = 4_102_444_800;

pub struct Authority {
    issuer: Rc<CertifiedIssuer<'static, KeyPair>>,
    pub folder: PathBuf,
}

/// The attributes of a certificate.
pub struct Kind {
    pub name: &'static str,
    pub organization: &'static str,
    pub has_expired: bool,
    pub address: [u8; 4],
}

impl Default for Kind {
    fn default() -> Kind {
        Kind { name: "localhost", organization: "Vltava", has_expired: false, address: [127, 0, 0, 1] }
    }
}

impl Authority {
    pub fn new() -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "authority");
        let issuer =
            CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("it signs itself");
        Authority::of(Rc::new(issuer))
    }

    /// The same CA with another directory.
    pub fn beside(&self) -> Authority {
        Authority::of(Rc::clone(&self.issuer))
    }

    fn of(issuer: Rc<CertifiedIssuer<'static, KeyPair>>) -> Authority {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let folder = std::env::temp_dir().join(format!("vltava-authority-{}-{number}", std::process::id()));
        std::fs::create_dir_all(&folder).expect("the temporary directory is writable");
        let authority = Authority { issuer, folder };
        std::fs::write(authority.path("ca.pem"), authority.issuer.pem()).expect("it can be written");
        authority
    }

    pub fn path(&self, file: &str) -> String {
        self.folder.join(file).display().to_string()
    }

    /// Writes `FILE.pem` with a key and its certificate.
    pub fn issue(&self, file: &str, kind: &Kind) {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().expect("a key"));
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, kind.organization);
        params.distinguished_name.push(DnType::CommonName, kind.name);
        params.subject_alt_names.push(SanType::IpAddress(kind.address.into()));
        params.not_after = rcgen::date_time_ymd(if kind.has_expired { 2001 } else { 2100 }, 1, 1);
        params.not_before = rcgen::date_time_ymd(2000, 1, 1);
        let certificate = params.signed_by(&key, &self.issuer).expect("it is signed");
        std::fs::write(self.path(&format!("{file}.pem")), format!("{}{}", key.serialize_pem(), certificate.pem()))
            .expect("it can be written");
    }
}

impl Drop for Authority {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}
