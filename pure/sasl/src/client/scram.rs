//! The client side of SCRAM (RFC 5802, RFC 7677), without channel binding as in Kafka.

use crate::digest::Digest;
use base64ct::{Base64, Encoding};

/// The maximum bounds the CPU time that a broker can demand. The minimum is Kafka's: fewer iterations are insecure.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4096..=1_000_000;
/// The maximum length of the Base64-encoded salt.
const SALT_LENGTH_MAX: usize = 4096;

pub struct Scram {
    digest: Digest,
    password: String,
    nonce: String,
    step: Step,
}

enum Step {
    /// Holds `client-first-message-bare`.
    First(String),
    /// Holds the expected server signature.
    Final(Vec<u8>),
    Done,
}

impl Scram {
    pub fn begin(digest: Digest, username: &str, password: String, nonce: &str, is_token: bool) -> (Scram, Vec<u8>) {
        let username = username.replace('=', "=3D").replace(',', "=2C");
        let bare = format!("n={username},r={nonce}{}", if is_token { ",tokenauth=true" } else { "" });
        let message = format!("n,,{bare}").into_bytes();
        (Scram { digest, password, nonce: nonce.to_owned(), step: Step::First(bare) }, message)
    }

    pub fn next(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, String> {
        let server_message =
            std::str::from_utf8(challenge).map_err(|_| "the broker's SCRAM message is not valid UTF-8")?;
        let part = |name: &str| server_message.split(',').find_map(|part| part.strip_prefix(name));
        if let Some(error) = part("e=") {
            return Err(format!("the broker returned SCRAM error `{error}`"));
        }
        match std::mem::replace(&mut self.step, Step::Done) {
            Step::First(bare) => {
                let nonce = part("r=").filter(|nonce| nonce.len() > self.nonce.len() && nonce.starts_with(&self.nonce));
                let nonce = nonce.ok_or("the broker's SCRAM nonce does not begin with the client's")?;
                let salt = part("s=").filter(|salt| salt.len() <= SALT_LENGTH_MAX);
                let salt = salt
                    .and_then(|salt| Base64::decode_vec(salt).ok())
                    .ok_or("the broker's SCRAM salt is missing, too long or not valid Base64")?;
                let rounds = part("i=").and_then(|rounds| rounds.parse().ok()).filter(|i| ITERATIONS.contains(i));
                let rounds = rounds.ok_or_else(|| {
                    let (min, max) = ITERATIONS.into_inner();
                    format!(
                        "the broker's SCRAM iteration count is not between {min} and {max}: recreate the user's \
                     credential"
                    )
                })?;
                // "biws" is the Base64 of the GS2 header "n,,": no channel binding.
                let without_proof = format!("c=biws,r={nonce}");
                let signed = format!("{bare},{server_message},{without_proof}");
                let salted = self.digest.salted(&self.password, &salt, rounds);
                let client_key = self.digest.mac(&salted, b"Client Key");
                let signature = self.digest.mac(&self.digest.hash(&client_key), signed.as_bytes());
                let proof: Vec<u8> = client_key.iter().zip(&signature).map(|(key, sign)| key ^ sign).collect();
                self.step = Step::Final(self.digest.mac(&self.digest.mac(&salted, b"Server Key"), signed.as_bytes()));
                Ok(Some(format!("{without_proof},p={}", Base64::encode_string(&proof)).into_bytes()))
            }
            Step::Final(expected) => {
                let is_proven = part("v=").is_some_and(|proof| proof == Base64::encode_string(&expected));
                let unproven =
                    "the broker's SCRAM server signature is invalid: check that this is the intended cluster";
                if is_proven { Ok(None) } else { Err(unproven.to_owned()) }
            }
            Step::Done => Err("the broker sent data after its final SCRAM message".to_owned()),
        }
    }
}
