//! Requests that describe and alter SCRAM credentials. Passwords are salted and hashed here, and never sent.

use super::{AdminRequest, ApiError, done};
use crate::admin::Admin;
use sasl::SaslMechanism;
use std::collections::BTreeMap;
use types::{ErrorCode, Text};
use wire::alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion};
use wire::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest, Request, Response};

/// The wire codes of the SCRAM mechanisms.
const MECHANISMS: [(i8, SaslMechanism); 2] = [(1, SaslMechanism::ScramSha256), (2, SaslMechanism::ScramSha512)];

struct DescribeUsers;

/// One change to one user's credentials.
struct AlterUser(AlterUserScramCredentialsRequest);

fn number(mechanism: SaslMechanism) -> i8 {
    // Brokers reject the code 0, which means unknown.
    MECHANISMS.iter().find(|(_, known)| *known == mechanism).map_or(0, |(number, _)| *number)
}

impl Admin {
    /// Lists all SCRAM users, with the iteration count for each of their mechanisms.
    pub fn describe_users() -> impl AdminRequest<Answer = BTreeMap<Text, BTreeMap<SaslMechanism, i32>>> {
        DescribeUsers
    }

    /// Creates or replaces a user's credential for one mechanism. The salt must be random.
    pub fn set_password(
        user: Text,
        mechanism: SaslMechanism,
        password: &str,
        salt: Vec<u8>,
        iterations: u32,
    ) -> impl AdminRequest<Answer = ()> + use<> {
        let salted = mechanism.digest().map(|digest| digest.salted(password, &salt, iterations));
        let new = ScramCredentialUpsertion {
            name: user,
            mechanism: number(mechanism),
            iterations: i32::try_from(iterations).unwrap_or(i32::MAX),
            salt: salt.into(),
            salted_password: salted.unwrap_or_default().into(),
            ..Default::default()
        };
        AlterUser(AlterUserScramCredentialsRequest { upsertions: vec![new], ..Default::default() })
    }

    /// Deletes a user's credential for one mechanism.
    pub fn remove_password(user: Text, mechanism: SaslMechanism) -> impl AdminRequest<Answer = ()> {
        let deletion = ScramCredentialDeletion { name: user, mechanism: number(mechanism), ..Default::default() };
        AlterUser(AlterUserScramCredentialsRequest { deletions: vec![deletion], ..Default::default() })
    }
}

impl AdminRequest for DescribeUsers {
    type Answer = BTreeMap<Text, BTreeMap<SaslMechanism, i32>>;

    fn request(&self) -> Request {
        DescribeUserScramCredentialsRequest { users: None, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::DescribeUserScramCredentials(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, response.error_message.as_ref())?;
        let mut users = Self::Answer::new();
        for result in response.results.iter().filter(|result| result.error_code != ErrorCode::RESOURCE_NOT_FOUND) {
            ApiError::check(result.error_code, result.error_message.as_ref())?;
            let known = users.entry(result.user.detached()).or_default();
            for info in &result.credential_infos {
                let mechanism = MECHANISMS.iter().find(|(number, _)| *number == info.mechanism);
                known.extend(mechanism.map(|(_, mechanism)| (*mechanism, info.iterations)));
            }
        }
        Ok(users)
    }
}

impl AdminRequest for AlterUser {
    done!(AlterUserScramCredentials, results);

    fn request(&self) -> Request {
        self.0.clone().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_salted_password_is_sent() {
        let upsertion = Admin::set_password("alice".into(), SaslMechanism::ScramSha256, "pencil", vec![7; 16], 4096);
        let Request::AlterUserScramCredentials(request) = upsertion.request() else { panic!("another request") };
        let new = &request.upsertions[0];
        assert_eq!((new.mechanism, new.iterations, new.salt.len(), new.salted_password.len()), (1, 4096, 16, 32));
        assert!(!new.salted_password.windows(6).any(|part| part == b"pencil"));
    }
}
