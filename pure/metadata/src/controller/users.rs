//! Creates and removes SCRAM credentials and delegation tokens.

use crate::api_error::{Refused, refuse};
use crate::config::Settings;
use crate::generated::{
    DelegationTokenRecord, Record, RemoveDelegationTokenRecord, RemoveUserScramCredentialRecord,
    UserScramCredentialRecord,
};
use crate::image::Image;
use crate::users::{SCRAM_SHA_256, SCRAM_SHA_512, parse_credential};
use crate::{capability, cluster_state};
use std::collections::BTreeSet;
use types::Text;

/// As in Kafka: fewer are insecure, and more let one authentication delay others.
const ITERATIONS: std::ops::RangeInclusive<i32> = 4096..=16_384;

/// Sets or removes a user's SCRAM credential for one mechanism.
#[derive(Clone, Debug, PartialEq)]
pub enum PasswordChange {
    Set(Box<UserScramCredentialRecord>),
    Remove { user: Text, mechanism: i8 },
}

impl PasswordChange {
    /// The user and the SCRAM mechanism.
    #[must_use]
    pub fn subject(&self) -> (&Text, i8) {
        match self {
            PasswordChange::Set(record) => (&record.name, record.mechanism),
            PasswordChange::Remove { user, mechanism } => (user, *mechanism),
        }
    }
}

/// One result per user, in order of first appearance.
type UserResults = Vec<(Text, Result<(), Refused>)>;

pub(super) fn alter(image: &Image, changes: &[PasswordChange]) -> (Vec<Record>, UserResults) {
    let repeated = super::repeated(changes.iter().map(|change| change.subject().0));
    let (mut records, mut results, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
    for change in changes {
        let (user, _) = change.subject();
        if !seen.insert(user) {
            continue;
        }
        let altered = match repeated.contains(user) {
            false => validate(image, change),
            true => refuse!(DUPLICATE_RESOURCE, "The request changes the user more than once."),
        };
        if altered.is_ok() {
            records.push(match change {
                PasswordChange::Set(record) => Record::UserScramCredential((**record).clone()),
                PasswordChange::Remove { user, mechanism } => {
                    let (name, mechanism) = (user.clone(), *mechanism);
                    let record = RemoveUserScramCredentialRecord { name, mechanism, ..Default::default() };
                    Record::RemoveUserScramCredential(record)
                }
            });
        }
        results.push((user.clone(), altered));
    }
    (records, results)
}

fn validate(image: &Image, change: &PasswordChange) -> Result<(), Refused> {
    let (user, mechanism) = change.subject();
    if user.is_empty() {
        return refuse!(UNACCEPTABLE_CREDENTIAL, "Username must not be empty");
    }
    if !matches!(mechanism, SCRAM_SHA_256 | SCRAM_SHA_512) {
        return refuse!(UNSUPPORTED_SASL_MECHANISM, "Unknown SCRAM mechanism");
    }
    match change {
        PasswordChange::Set(record) if record.iterations < *ITERATIONS.start() => {
            refuse!(UNACCEPTABLE_CREDENTIAL, "Too few iterations")
        }
        PasswordChange::Set(record) if record.iterations > *ITERATIONS.end() => {
            refuse!(UNACCEPTABLE_CREDENTIAL, "Too many iterations")
        }
        PasswordChange::Remove { .. } if image.users().credential(user, mechanism).is_none() => {
            refuse!(RESOURCE_NOT_FOUND, "The user has no credential for this mechanism.")
        }
        PasswordChange::Set(_) | PasswordChange::Remove { .. } => Ok(()),
    }
}

/// The credentials that a new cluster starts with. The server has validated the setting and replaced its passwords with keys.
pub(super) fn initial(settings: &Settings) -> Vec<Record> {
    configured(settings.get(setting!("vltava.initial.scram.users"))).map(Record::UserScramCredential).collect()
}

/// The credentials in `vltava.security.initial.admin`.
pub(super) fn admin_credentials(settings: &Settings) -> Vec<UserScramCredentialRecord> {
    configured(settings.get(setting!("vltava.security.initial.admin"))).collect()
}

/// Creates the administrator unless the user exists. A marker keeps it from being created again after its removal.
pub(super) fn initial_admin(image: &Image, credentials: &[UserScramCredentialRecord]) -> Vec<Record> {
    let mut records = Vec::new();
    for admin in credentials {
        let marker = format!("vltava.initial.admin.{}", admin.name);
        if cluster_state::get(image, &marker).is_some() || image.require(capability::SCRAM_USERS).is_err() {
            continue;
        }
        records.push(cluster_state::record(&marker, Some(1)));
        if image.users().credential(&admin.name, admin.mechanism).is_none() {
            records.push(Record::UserScramCredential(admin.clone()));
        }
    }
    records
}

fn configured(entries: Option<&Text>) -> impl Iterator<Item = UserScramCredentialRecord> {
    let credential = |entry: &str| {
        let (mechanism, fields) = entry.strip_suffix(']')?.split_once("=[")?;
        let user = fields.split(',').find_map(|field| field.strip_prefix("name="))?;
        parse_credential(user, mechanism, fields)
    };
    let entries = entries.map_or("", |text| text.as_str());
    entries.split(';').filter_map(credential)
}

/// Creates a token, or changes its expiry time.
pub(super) fn set_token(token: &DelegationTokenRecord) -> Vec<Record> {
    vec![Record::DelegationToken(token.clone())]
}

/// Removes the tokens that exist.
pub(super) fn remove_tokens(image: &Image, ids: &[Text]) -> Vec<Record> {
    let existing = ids.iter().filter(|id| image.users().token(id).is_some());
    let record = |id: &Text| RemoveDelegationTokenRecord { token_id: id.clone(), ..Default::default() };
    existing.map(|id| Record::RemoveDelegationToken(record(id))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::ErrorCode;

    fn set(name: &'static str, mechanism: i8, iterations: i32) -> PasswordChange {
        let name = Text::from_static(name);
        PasswordChange::Set(Box::new(UserScramCredentialRecord { name, mechanism, iterations, ..Default::default() }))
    }

    fn remove(user: &'static str, mechanism: i8) -> PasswordChange {
        PasswordChange::Remove { user: Text::from_static(user), mechanism }
    }

    #[test]
    fn scram_credentials_are_set_and_removed_as_in_kafka() {
        let mut image = Image::default();
        let mut apply = |changes: &[PasswordChange]| {
            let (records, results) = alter(&image, changes);
            image.apply_all(&records).expect("they fit");
            let code = |result: Result<(), Refused>| result.map_or_else(|refused| refused.code, |()| ErrorCode::NONE);
            let results: Vec<_> = results.into_iter().map(|(user, result)| (user.to_string(), code(result))).collect();
            (results, image.users().credentials().count())
        };
        let one = |user: &str, code, left| (vec![(user.to_owned(), code)], left);
        assert_eq!(apply(&[set("alice", 1, 4096)]), one("alice", ErrorCode::NONE, 1));
        assert_eq!(apply(&[set("alice", 2, 16_384)]), one("alice", ErrorCode::NONE, 2));
        assert_eq!(apply(&[set("alice", 1, 4095)]), one("alice", ErrorCode::UNACCEPTABLE_CREDENTIAL, 2));
        assert_eq!(apply(&[set("alice", 1, 16_385)]), one("alice", ErrorCode::UNACCEPTABLE_CREDENTIAL, 2));
        assert_eq!(apply(&[set("", 1, 4096)]), one("", ErrorCode::UNACCEPTABLE_CREDENTIAL, 2));
        assert_eq!(apply(&[set("alice", 3, 4096)]), one("alice", ErrorCode::UNSUPPORTED_SASL_MECHANISM, 2));
        assert_eq!(apply(&[remove("bob", 1)]), one("bob", ErrorCode::RESOURCE_NOT_FOUND, 2));
        let twice = apply(&[remove("alice", 1), set("bob", 1, 4096), set("alice", 2, 4096)]);
        let (alice, bob) = (("alice".to_owned(), ErrorCode::DUPLICATE_RESOURCE), ("bob".to_owned(), ErrorCode::NONE));
        assert_eq!(twice, (vec![alice, bob], 3));
        assert_eq!(apply(&[remove("alice", 1)]), one("alice", ErrorCode::NONE, 2));
    }

    #[test]
    fn tokens_are_created_and_removed() {
        let mut image = Image::default();
        let token = DelegationTokenRecord { token_id: Text::from_static("one"), ..Default::default() };
        image.apply_all(&set_token(&token)).expect("it is new");
        assert_eq!(image.users().token("one").map(|known| &**known), Some(&token));
        let removed = remove_tokens(&image, &[Text::from_static("one"), Text::from_static("two")]);
        assert_eq!(removed.len(), 1);
        image.apply_all(&removed).expect("it exists");
        assert_eq!(image, Image::default());
    }
}
