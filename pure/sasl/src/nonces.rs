//! Derives unpredictable nonces from one random secret that the shell provides.

use crate::digest::Digest;
use base64ct::{Base64, Encoding};
use std::fmt;

/// A generator that never repeats a nonce.
#[derive(Clone, Default)]
pub struct Nonces {
    secret: Vec<u8>,
    drawn: u64,
}

impl fmt::Debug for Nonces {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Nonces(..)")
    }
}

impl Nonces {
    /// `secret` must be unique: generators that share it produce the same nonces.
    #[must_use]
    pub fn new(secret: Vec<u8>) -> Nonces {
        Nonces { secret, drawn: 0 }
    }

    pub fn bytes(&mut self) -> Vec<u8> {
        self.drawn += 1;
        Digest::Sha256.mac(&self.secret, &self.drawn.to_be_bytes())
    }

    /// A nonce of printable characters, without commas.
    pub fn text(&mut self) -> String {
        Base64::encode_string(&self.bytes())
    }
}
