//! The server side of SCRAM (RFC 5802, RFC 7677), without channel binding.
//!
//! Unknown users get a challenge too, which prevents user enumeration.

use super::{Authenticated, CredentialStore, ServerStep, TokenUser};
use crate::digest::{Credential, Digest, is_same};
use base64ct::{Base64, Encoding};

/// The iteration count sent for an unknown user. It is that of most real users.
const ITERATIONS: u32 = 4096;
/// The extension that marks a delegation token's id and HMAC (KIP-48).
const BY_TOKEN: &str = "tokenauth";

#[derive(Debug)]
pub struct Scram {
    digest: Digest,
    /// The GS2 header of the client's first message. `first` is the rest.
    header: String,
    first: String,
    client_nonce: String,
    nonce: String,
    server_first: String,
    credential: Credential,
    /// `None` if the user does not exist.
    authenticated: Option<Authenticated>,
    user: String,
}

impl Scram {
    /// Handles the client's first message, and returns the server's first message.
    pub fn begin(
        digest: Digest,
        message: &[u8],
        store: &dyn CredentialStore,
        server_nonce: &str,
    ) -> Result<(Scram, Vec<u8>), String> {
        let First { header, bare, user, nonce: client_nonce, by_token, .. } = First::read(message)?;
        let found = match by_token {
            true => store.token(digest, &user).map(|TokenUser { owner, credential, expires_at_ms }| {
                let authenticated =
                    Authenticated { name: owner, by_delegation_token: true, expires_at_ms: Some(expires_at_ms) };
                (credential, authenticated)
            }),
            false => store.credential(digest, &user).map(|credential| (credential, Authenticated::user(user.clone()))),
        };
        let (credential, authenticated) = found.unzip();
        let credential = credential.unwrap_or_else(|| {
            let salt = store.decoy_salt(&user);
            Credential { salt, iterations: ITERATIONS, stored_key: Vec::new(), server_key: Vec::new() }
        });
        let nonce = format!("{client_nonce}{server_nonce}");
        let salt = Base64::encode_string(&credential.salt);
        let server_first = format!("r={nonce},s={salt},i={}", credential.iterations);
        let challenge = server_first.clone().into_bytes();
        let (header, first, client_nonce) = (header.to_owned(), bare.to_owned(), client_nonce.to_owned());
        Ok((
            Scram { digest, header, first, client_nonce, nonce, server_first, credential, authenticated, user },
            challenge,
        ))
    }

    /// Verifies the client's proof.
    pub fn finish(self, message: &[u8]) -> Result<ServerStep, String> {
        let text = std::str::from_utf8(message).map_err(|_| "the final SCRAM message is not valid UTF-8")?;
        let (without_proof, proof) = text.rsplit_once(",p=").ok_or("the final SCRAM message has no proof")?;
        let part = |name: &str| without_proof.split(',').find_map(|part| part.strip_prefix(name));
        let channel = part("c=").and_then(|channel| Base64::decode_vec(channel).ok());
        if channel.as_deref() != Some(self.header.as_bytes()) {
            return Err("SCRAM channel binding is not supported".to_owned());
        }
        // librdkafka before 2.6.1 prepends its own nonce a second time.
        let nonce = part("r=").unwrap_or_default();
        if nonce != self.nonce && nonce.strip_prefix(&*self.client_nonce) != Some(&self.nonce) {
            return Err("the final SCRAM message has the wrong nonce".to_owned());
        }
        let proof = Base64::decode_vec(proof).map_err(|_| "the SCRAM proof is not valid Base64")?;
        let Some(authenticated) = self.authenticated else { return Err(format!("unknown user {:?}", self.user)) };
        let signed = format!("{},{},{without_proof}", self.first, self.server_first);
        let Credential { stored_key, server_key, .. } = &self.credential;
        let signature = self.digest.mac(stored_key, signed.as_bytes());
        let key: Vec<u8> = proof.iter().zip(&signature).map(|(proof, signature)| proof ^ signature).collect();
        if proof.len() != signature.len() || !is_same(&self.digest.hash(&key), stored_key) {
            return Err(format!("wrong password for user {:?}", self.user));
        }
        let server_signature = Base64::encode_string(&self.digest.mac(server_key, signed.as_bytes()));
        Ok(ServerStep::Welcome(format!("v={server_signature}").into_bytes(), authenticated))
    }
}

/// The username in a client's first message, unless that is invalid or uses a delegation token.
#[must_use]
pub fn user_of_scram(message: &[u8]) -> Option<String> {
    First::read(message).ok().filter(|first| !first.by_token).map(|first| first.user)
}

/// The username in a first message whose authorization id names a different user.
pub fn mismatched_authorization_id(message: &[u8]) -> Option<String> {
    let first = First::read(message).ok()?;
    first.authorization.as_ref().is_some_and(|other| *other != first.user).then_some(first.user)
}

/// A client's first message.
struct First<'a> {
    header: &'a str,
    bare: &'a str,
    authorization: Option<String>,
    user: String,
    nonce: &'a str,
    by_token: bool,
}

impl First<'_> {
    fn read(message: &[u8]) -> Result<First<'_>, String> {
        let text = std::str::from_utf8(message).map_err(|_| "the first SCRAM message is not valid UTF-8")?;
        let malformed = || "malformed first SCRAM message".to_owned();
        let mut parts = text.splitn(3, ',');
        let (binding, authorization) = (parts.next().ok_or_else(malformed)?, parts.next().ok_or_else(malformed)?);
        let bare = parts.next().ok_or_else(malformed)?;
        if !matches!(binding, "n" | "y") {
            return Err("SCRAM channel binding is not supported".to_owned());
        }
        let authorization = match authorization {
            "" => None,
            other => Some(other.strip_prefix("a=").and_then(unescaped).ok_or_else(malformed)?),
        };
        let mut parts = bare.split(',');
        // No mandatory extension (`m=`) is supported. It would come first, and so is rejected here.
        let user = parts.next().and_then(|part| part.strip_prefix("n=")).and_then(unescaped);
        let nonce = parts.next().and_then(|part| part.strip_prefix("r="));
        let (user, nonce) = (user.ok_or_else(malformed)?, nonce.ok_or_else(malformed)?);
        if user.is_empty() || nonce.is_empty() || !nonce.bytes().all(|character| character.is_ascii_graphic()) {
            return Err(malformed());
        }
        let by_token = parts
            .filter_map(|part| part.split_once('='))
            .any(|(name, value)| name == BY_TOKEN && value.eq_ignore_ascii_case("true"));
        let header = &text[..text.len() - bare.len()];
        Ok(First { header, bare, authorization, user, nonce, by_token })
    }
}

/// Decodes a `saslname`: `=2C` is a comma and `=3D` an equals sign.
fn unescaped(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let mut whole = parts.next()?.to_owned();
    for part in parts {
        let (character, rest) = part.split_at_checked(2)?;
        whole.push(match character {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        whole.push_str(rest);
    }
    Some(whole)
}
