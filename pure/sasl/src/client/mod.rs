//! The client side of a SASL exchange. The caller supplies credentials and nonces, and transports the messages.

mod scram;

use crate::{SaslMechanism, gssapi};
use scram::Scram;
use std::fmt;

/// Credentials for one authentication: a nonce must not be reused.
#[derive(Clone, PartialEq, Eq)]
pub enum Credentials {
    /// For PLAIN and SCRAM.
    Password {
        username: String,
        password: String,
        /// Unpredictable printable characters, without a comma.
        nonce: String,
        /// The username and password are a delegation token's id and HMAC (KIP-48).
        is_delegation_token: bool,
    },
    /// For OAUTHBEARER, with SASL extensions (KIP-342).
    Token { token: String, extensions: Vec<(String, String)> },
    /// For GSSAPI.
    Kerberos(gssapi::Initiated),
}

/// Keeps secrets out of logs.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(..)")
    }
}

/// A SASL exchange in progress.
pub enum Exchange {
    /// The only message has been sent.
    Said,
    Scram(Scram),
    Gssapi(gssapi::Client),
    Token,
    /// The broker has sent an error, and fails the authentication once the client acknowledges it.
    TokenRefused(String),
}

impl fmt::Debug for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Exchange(..)")
    }
}

impl Exchange {
    /// Starts an exchange and returns its first message.
    pub fn begin(mechanism: SaslMechanism, credentials: Credentials) -> Result<(Exchange, Vec<u8>), String> {
        let digest = mechanism.digest();
        match (credentials, digest) {
            (Credentials::Password { username, password, nonce, is_delegation_token }, Some(digest)) => {
                let (scram, first) = Scram::begin(digest, &username, password, &nonce, is_delegation_token);
                Ok((Exchange::Scram(scram), first))
            }
            (Credentials::Password { username, password, .. }, None) if mechanism == SaslMechanism::Plain => {
                if username.contains('\0') || password.contains('\0') {
                    return Err("PLAIN does not allow a NUL character in the username or password".to_owned());
                }
                Ok((Exchange::Said, format!("\0{username}\0{password}").into_bytes()))
            }
            (Credentials::Token { token, extensions }, None) if mechanism == SaslMechanism::OAuthBearer => {
                let mut message = format!("n,,\u{1}auth=Bearer {token}\u{1}");
                extensions.iter().for_each(|(name, value)| message.push_str(&format!("{name}={value}\u{1}")));
                message.push('\u{1}');
                Ok((Exchange::Token, message.into_bytes()))
            }
            (Credentials::Kerberos(gssapi::Initiated { context, token }), None)
                if mechanism == SaslMechanism::Gssapi =>
            {
                Ok((Exchange::Gssapi(gssapi::Client::Proof(context)), token))
            }
            _ => Err(format!("no credentials are configured for {}", mechanism.name())),
        }
    }

    /// The response to a challenge; none when the exchange is complete.
    pub fn next(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, String> {
        match self {
            Exchange::Scram(scram) => scram.next(challenge),
            Exchange::Gssapi(client) => client.next(challenge),
            Exchange::Token if !challenge.is_empty() => {
                *self = Exchange::TokenRefused(String::from_utf8_lossy(challenge).into_owned());
                Ok(Some(vec![1]))
            }
            Exchange::TokenRefused(why) => Err(format!("the broker rejected the token: {why}")),
            Exchange::Said | Exchange::Token => Ok(None),
        }
    }

    /// The broker's explanation of a rejected token.
    pub fn reason(&self) -> Option<&str> {
        match self {
            Exchange::TokenRefused(why) => Some(why),
            Exchange::Said | Exchange::Scram(_) | Exchange::Gssapi(_) | Exchange::Token => None,
        }
    }
}

#[cfg(test)]
mod tests;
