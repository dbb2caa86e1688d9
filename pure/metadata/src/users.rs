//! The SCRAM credentials and delegation tokens in the image.

use crate::delta::Delta;
use crate::generated::{DelegationTokenRecord, Record, UserScramCredentialRecord};
use base64ct::{Base64, Encoding};
use imbl::OrdMap;
use std::sync::Arc;
use types::Text;

/// The SCRAM mechanism code in records and requests.
pub const SCRAM_SHA_256: i8 = 1;
pub const SCRAM_SHA_512: i8 = 2;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Users {
    scram: OrdMap<(Text, i8), Arc<UserScramCredentialRecord>>,
    tokens: OrdMap<Text, Arc<DelegationTokenRecord>>,
}

/// Reads a credential as Kafka formats it: `salt=..,stored_key=..,server_key=..,iterations=4096`.
pub(crate) fn parse_credential(user: &str, mechanism: &str, fields: &str) -> Option<UserScramCredentialRecord> {
    let bytes = |name| Base64::decode_vec(credential_field(fields, name)?).ok().map(bytes::Bytes::from);
    Some(UserScramCredentialRecord {
        name: user.into(),
        mechanism: if mechanism == "SCRAM-SHA-512" { SCRAM_SHA_512 } else { SCRAM_SHA_256 },
        salt: bytes("salt")?,
        stored_key: bytes("stored_key")?,
        server_key: bytes("server_key")?,
        iterations: credential_field(fields, "iterations")?.parse().ok()?,
        ..Default::default()
    })
}

fn credential_field<'a>(fields: &'a str, name: &str) -> Option<&'a str> {
    fields.split(',').find_map(|field| field.trim().strip_prefix(name)?.strip_prefix('='))
}

impl DelegationTokenRecord {
    /// Whether the token has expired at `now`, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn has_expired(&self, now: i64) -> bool {
        self.expiration_timestamp < now || self.max_timestamp < now
    }
}

impl Users {
    /// The user's stored credential for a mechanism.
    #[must_use]
    pub fn credential(&self, user: &str, mechanism: i8) -> Option<&Arc<UserScramCredentialRecord>> {
        self.scram.get(&(Text::from(user), mechanism))
    }

    /// All credentials, ordered by user and mechanism.
    pub fn credentials(&self) -> impl Iterator<Item = &Arc<UserScramCredentialRecord>> {
        self.scram.values()
    }

    #[must_use]
    pub fn token(&self, id: &str) -> Option<&Arc<DelegationTokenRecord>> {
        self.tokens.get(id)
    }

    pub fn tokens(&self) -> impl Iterator<Item = &Arc<DelegationTokenRecord>> {
        self.tokens.values()
    }

    /// One user's credentials for all mechanisms.
    pub fn passwords_of(&self, user: &str) -> impl Iterator<Item = &Arc<UserScramCredentialRecord>> {
        [SCRAM_SHA_256, SCRAM_SHA_512].into_iter().filter_map(|mechanism| self.credential(user, mechanism))
    }

    /// Applies a credential or token record. Returns false for any other.
    pub(crate) fn take(&mut self, record: &Record, delta: &mut Delta) -> bool {
        match record {
            Record::UserScramCredential(one) => {
                delta.users.insert(one.name.detached());
                self.scram.insert((one.name.detached(), one.mechanism), Arc::new(one.clone()));
            }
            Record::RemoveUserScramCredential(one) => {
                delta.users.insert(one.name.detached());
                self.scram.remove(&(one.name.clone(), one.mechanism));
            }
            Record::DelegationToken(one) => {
                delta.tokens = true;
                self.tokens.insert(one.token_id.detached(), Arc::new(one.clone()));
            }
            Record::RemoveDelegationToken(one) => {
                delta.tokens = true;
                self.tokens.remove(&one.token_id);
            }
            _ => return false,
        }
        true
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = Record> {
        let scram = self.scram.values().map(|one| Record::UserScramCredential((**one).clone()));
        scram.chain(self.tokens.values().map(|one| Record::DelegationToken((**one).clone())))
    }
}
