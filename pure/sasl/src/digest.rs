//! SCRAM's hash functions and key derivation (RFC 5802), and stored credentials.

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest as _, Sha256, Sha512};
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Digest {
    Sha256,
    Sha512,
}

impl Digest {
    /// The code of its SCRAM mechanism in Kafka's requests and metadata records.
    #[must_use]
    pub fn mechanism_code(self) -> i8 {
        match self {
            Digest::Sha256 => 1,
            Digest::Sha512 => 2,
        }
    }

    /// The length in bytes of a hash, and so of the keys and signatures.
    #[must_use]
    pub fn length(self) -> usize {
        match self {
            Digest::Sha256 => 32,
            Digest::Sha512 => 64,
        }
    }

    #[must_use]
    pub fn hash(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            Digest::Sha256 => Sha256::digest(bytes).to_vec(),
            Digest::Sha512 => Sha512::digest(bytes).to_vec(),
        }
    }

    #[must_use]
    pub fn mac(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        match self {
            Digest::Sha256 => mac::<Hmac<Sha256>>(key, message),
            Digest::Sha512 => mac::<Hmac<Sha512>>(key, message),
        }
    }

    /// `SaltedPassword` (PBKDF2). The cost is proportional to `rounds`.
    #[must_use]
    pub fn salted(self, password: &str, salt: &[u8], rounds: u32) -> Vec<u8> {
        let mut salted = vec![0; self.length()];
        match self {
            Digest::Sha256 => pbkdf2::pbkdf2_hmac::<Sha256>(password.as_bytes(), salt, rounds, &mut salted),
            Digest::Sha512 => pbkdf2::pbkdf2_hmac::<Sha512>(password.as_bytes(), salt, rounds, &mut salted),
        }
        salted
    }
}

fn mac<M: Mac + KeyInit>(key: &[u8], message: &[u8]) -> Vec<u8> {
    let mut mac = <M as KeyInit>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.update(message);
    mac.finalize().into_bytes().to_vec()
}

/// A stored SCRAM credential, which verifies a password without revealing it.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    pub salt: Vec<u8>,
    pub iterations: u32,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

/// Keeps the keys out of logs.
impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credential(..)")
    }
}

impl Credential {
    /// From a metadata record, whose `keys` are the stored and the server key. `None` if `iterations` is negative.
    #[must_use]
    pub fn of_stored(salt: &[u8], iterations: i32, keys: [&[u8]; 2]) -> Option<Credential> {
        let [stored_key, server_key] = keys.map(<[u8]>::to_vec);
        Some(Credential { salt: salt.to_vec(), iterations: iterations.try_into().ok()?, stored_key, server_key })
    }

    /// The user's credential among those that the nodes are configured with.
    #[must_use]
    pub fn find(configured: &[(Digest, String, Credential)], digest: Digest, user: &str) -> Option<Credential> {
        let (.., credential) = configured.iter().find(|(known, name, _)| *known == digest && name == user)?;
        Some(credential.clone())
    }

    /// Derives the keys from a password that the client has already salted.
    #[must_use]
    pub fn of_salted(digest: Digest, salted: &[u8], salt: Vec<u8>, iterations: u32) -> Credential {
        let stored_key = digest.hash(&digest.mac(salted, b"Client Key"));
        Credential { salt, iterations, stored_key, server_key: digest.mac(salted, b"Server Key") }
    }

    /// Salts a password and derives the keys. The cost is proportional to `iterations`.
    #[must_use]
    pub fn of_password(digest: Digest, password: &str, salt: Vec<u8>, iterations: u32) -> Credential {
        Credential::of_salted(digest, &digest.salted(password, &salt, iterations), salt, iterations)
    }
}

/// Compares two secrets in constant time.
#[must_use]
pub fn is_same(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len() && one.iter().zip(other).fold(0, |differs, (one, other)| differs | one ^ other) == 0
}
