//! The server side of a SASL exchange, from the client's first message to its principal.
//!
//! Clients get Kafka's error messages, which do not reveal whether a user exists. The log gets the actual cause.

mod oauthbearer;
mod plain;
mod scram;
#[cfg(test)]
mod tests;

use crate::digest::Credential;
use crate::gssapi::{self, Acceptor, Progress};
use crate::nonces::Nonces;
use crate::{Digest, SaslMechanism};
use scram::Scram;
pub use scram::user_of_scram;
use std::fmt;

/// Looks up credentials during an authentication.
pub trait CredentialStore {
    /// Verifies a PLAIN password.
    fn knows_password(&self, user: &str, password: &str) -> bool;
    /// The user's SCRAM credential, if it exists.
    fn credential(&self, digest: Digest, user: &str) -> Option<Credential>;
    /// Looks up a delegation token.
    fn token(&self, digest: Digest, id: &str) -> Option<TokenUser>;
    /// Validates OAUTHBEARER tokens, if that mechanism is enabled.
    fn judge(&self) -> Option<&dyn TokenValidator>;
    /// Validates Kerberos tickets, if GSSAPI is enabled.
    fn acceptor(&self) -> Option<&dyn Acceptor> {
        None
    }
    /// A deterministic salt for a user that does not exist.
    fn decoy_salt(&self, user: &str) -> Vec<u8>;
}

/// Validates the tokens of an identity provider.
pub trait TokenValidator: fmt::Debug + Send + Sync {
    /// The error is for the operator, and never quotes the token.
    fn judge(&self, token: &str) -> Result<ValidatedToken, String>;
}

/// The subject and expiry of a valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidatedToken {
    pub name: String,
    /// Milliseconds since the Unix epoch.
    pub expires_at_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenUser {
    pub owner: String,
    pub credential: Credential,
    pub expires_at_ms: i64,
}

/// An authenticated user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authenticated {
    pub name: String,
    pub by_delegation_token: bool,
    /// When the credential expires, in milliseconds since the Unix epoch.
    pub expires_at_ms: Option<i64>,
}

impl Authenticated {
    /// With a credential of its own that does not expire.
    fn user(name: String) -> Authenticated {
        Authenticated { name, by_delegation_token: false, expires_at_ms: None }
    }
}

/// An authentication failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthenticationFailure {
    /// The error message for the client.
    pub told: String,
    /// The cause, for the broker's log.
    pub why: String,
}

/// The server's reaction to a client message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerStep {
    /// The message is being validated on another thread: pass it in again later.
    Pending,
    More(Vec<u8>),
    /// Authentication succeeded: the final message for the client, and its identity.
    Welcome(Vec<u8>, Authenticated),
    Refused(AuthenticationFailure),
}

/// The error for a client that tries to act as another user.
const AUTHORIZATION_ID_MISMATCH: &str = "Authentication failed: the authorization id must equal the username";

/// An authentication in progress.
#[derive(Debug)]
pub struct ServerExchange {
    mechanism: SaslMechanism,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Begun,
    Scram(Box<Scram>),
    Gssapi(gssapi::Server),
    /// Authentication fails once the client has acknowledged the token error.
    TokenRefused(AuthenticationFailure),
    Over,
}

impl ServerExchange {
    #[must_use]
    pub fn begin(mechanism: SaslMechanism) -> ServerExchange {
        ServerExchange { mechanism, stage: Stage::Begun }
    }

    #[must_use]
    pub fn mechanism(&self) -> SaslMechanism {
        self.mechanism
    }

    /// Handles the client's next message.
    pub fn evaluate(&mut self, message: &[u8], store: &dyn CredentialStore, nonces: &mut Nonces) -> ServerStep {
        let result = match std::mem::replace(&mut self.stage, Stage::Over) {
            Stage::Begun => self.first_message(message, store, nonces),
            Stage::Scram(scram) => scram.finish(message),
            Stage::Gssapi(server) => self.gssapi(server, message),
            Stage::TokenRefused(refusal) => return ServerStep::Refused(refusal),
            Stage::Over => Err("the client sent data after its final SASL message".to_owned()),
        };
        result.unwrap_or_else(|why| ServerStep::Refused(self.refusal(why)))
    }

    fn first_message(
        &mut self,
        message: &[u8],
        store: &dyn CredentialStore,
        nonces: &mut Nonces,
    ) -> Result<ServerStep, String> {
        let Some(digest) = self.mechanism.digest() else {
            return Ok(match self.mechanism {
                SaslMechanism::OAuthBearer => self.bearer(message, store)?,
                SaslMechanism::Gssapi => {
                    let acceptor = store.acceptor().ok_or("this listener has no keytab")?;
                    self.gssapi(gssapi::Server::Ticket(acceptor.begin()), message)?
                }
                _ => plain::evaluate(message, store),
            });
        };
        if let Some(user) = scram::mismatched_authorization_id(message) {
            return Ok(ServerStep::Refused(AuthenticationFailure {
                told: AUTHORIZATION_ID_MISMATCH.to_owned(),
                why: format!("user {user:?} requested a different authorization id"),
            }));
        }
        let (scram, first) = Scram::begin(digest, message, store, &nonces.text())?;
        self.stage = Stage::Scram(Box::new(scram));
        Ok(ServerStep::More(first))
    }

    fn gssapi(&mut self, server: gssapi::Server, message: &[u8]) -> Result<ServerStep, String> {
        let (server, step) = match server.next(message)? {
            Progress::Pending(server) => (server, ServerStep::Pending),
            Progress::Challenge(server, challenge) => (server, ServerStep::More(challenge)),
            // As in Kafka, a session outlives its ticket unless `connections.max.reauth.ms` ends it.
            Progress::Authenticated(name) => return Ok(ServerStep::Welcome(Vec::new(), Authenticated::user(name))),
        };
        self.stage = Stage::Gssapi(server);
        Ok(step)
    }

    fn bearer(&mut self, message: &[u8], store: &dyn CredentialStore) -> Result<ServerStep, String> {
        let validator = store.judge().ok_or("this listener has no OAUTHBEARER token validator")?;
        let (authorization, token) = oauthbearer::read(message)?;
        let validated = validator.judge(token).and_then(|validated| match authorization {
            Some(other) if other != validated.name => {
                Err(format!("the token's subject {} differs from the authorization id {other}", validated.name))
            }
            Some(_) | None => Ok(validated),
        });
        Ok(match validated {
            Ok(ValidatedToken { name, expires_at_ms }) => {
                let user = Authenticated { name, by_delegation_token: false, expires_at_ms: Some(expires_at_ms) };
                ServerStep::Welcome(Vec::new(), user)
            }
            Err(why) => {
                let told = oauthbearer::REFUSAL.to_owned();
                self.stage = Stage::TokenRefused(AuthenticationFailure { told: told.clone(), why });
                ServerStep::More(told.into_bytes())
            }
        })
    }

    /// Gives the client Kafka's generic message, whatever the cause.
    fn refusal(&self, why: String) -> AuthenticationFailure {
        let name = self.mechanism.name();
        let told = format!(
            "Authentication failed during authentication due to invalid credentials with SASL mechanism {name}"
        );
        AuthenticationFailure { told, why }
    }
}
