//! The client and server sides of the SASL mechanisms, and the rules that map names to principals.
//!
//! Independent of Kafka requests, sockets and credential storage: the server side looks users up in a `CredentialStore`.

mod client;
mod digest;
pub mod gssapi;
mod kerberos_rules;
mod nonces;
mod server;
mod ssl_principal_rules;

pub use client::{Credentials, Exchange};
pub use digest::{Credential, Digest, is_same};
pub use kerberos_rules::KerberosRules;
pub use nonces::Nonces;
pub use server::{
    Authenticated, AuthenticationFailure, CredentialStore, ServerExchange, ServerStep, TokenUser, TokenValidator,
    ValidatedToken, user_of_scram,
};
pub use ssl_principal_rules::SslPrincipalRules;

/// `sasl.mechanism`
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SaslMechanism {
    Plain,
    ScramSha256,
    ScramSha512,
    OAuthBearer,
    Gssapi,
}

impl SaslMechanism {
    pub const ALL: [SaslMechanism; 5] = [
        SaslMechanism::Plain,
        SaslMechanism::ScramSha256,
        SaslMechanism::ScramSha512,
        SaslMechanism::OAuthBearer,
        SaslMechanism::Gssapi,
    ];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            SaslMechanism::Plain => "PLAIN",
            SaslMechanism::ScramSha256 => "SCRAM-SHA-256",
            SaslMechanism::ScramSha512 => "SCRAM-SHA-512",
            SaslMechanism::OAuthBearer => "OAUTHBEARER",
            SaslMechanism::Gssapi => "GSSAPI",
        }
    }

    #[must_use]
    pub fn named(name: &str) -> Option<SaslMechanism> {
        SaslMechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// The hash function of a SCRAM mechanism.
    #[must_use]
    pub fn digest(self) -> Option<Digest> {
        match self {
            SaslMechanism::ScramSha256 => Some(Digest::Sha256),
            SaslMechanism::ScramSha512 => Some(Digest::Sha512),
            SaslMechanism::Plain | SaslMechanism::OAuthBearer | SaslMechanism::Gssapi => None,
        }
    }
}
