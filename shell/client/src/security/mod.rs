//! Validates a client's security options and sets up TLS and SASL credentials from them.

#[cfg(feature = "tls")]
pub mod certificate;
mod credentials;
#[cfg(feature = "oauth")]
pub(crate) mod endpoint;
mod isolated_supplier;
pub mod jaas;
pub mod kerberos;
#[cfg(feature = "tls")]
pub mod key_store;
pub mod login_handlers;
#[cfg(feature = "msk-iam")]
mod msk_iam;
#[cfg(not(feature = "oauth"))]
mod no_endpoint;
#[cfg(not(feature = "msk-iam"))]
mod no_msk_iam;
#[cfg(not(feature = "tls"))]
pub mod no_tls;
pub mod ssl_options;
#[cfg(feature = "tls")]
mod subject;
#[cfg(feature = "tls")]
pub mod tls;
mod token;
#[cfg(feature = "tls")]
pub mod trust;

use crate::connector::Dialer;
use client::SaslMechanism;
pub use credentials::{Login, Source};
pub use isolated_supplier::IsolatedSupplier;
#[cfg(not(feature = "oauth"))]
use no_endpoint as endpoint;
#[cfg(not(feature = "msk-iam"))]
use no_msk_iam as msk_iam;
#[cfg(not(feature = "tls"))]
pub use no_tls as tls;
pub use ssl_options::Kind;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
pub use tls::Tls;
pub use token::{Token, TokenSupplier};

/// A string that `Debug` does not print.
#[derive(Clone, Default)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "Secret()" } else { "Secret(..)" })
    }
}

/// The security options of a client.
#[derive(Clone, Debug, Default)]
pub struct Security {
    /// `security.protocol`: whether it uses TLS, and whether it uses SASL.
    pub protocol: (bool, bool),
    pub tls: ssl_options::Options,
    pub sasl: Sasl,
    pub is_msk_iam: bool,
}

/// `sasl.*`
#[derive(Clone, Debug, Default)]
pub struct Sasl {
    /// None is the default, GSSAPI.
    pub mechanism: Option<SaslMechanism>,
    pub jaas: Secret,
    pub jaas_file: String,
    pub username: String,
    pub password: Secret,
    /// `sasl.oauthbearer.token.endpoint.url`
    pub token_url: String,
    pub client_id: String,
    pub client_secret: Secret,
    pub scope: String,
    pub login_backoff: Backoff,
    /// librdkafka's `sasl.oauthbearer.extensions`.
    pub extensions: Vec<(String, String)>,
    /// librdkafka's alternative to a login module.
    pub kerberos_principal: Option<String>,
    pub kerberos_keytab: Option<String>,
    pub kerberos_service: String,
    pub kerberos_renewal: kerberos::Renewal,
}

/// `sasl.login.retry.backoff.ms` and `sasl.login.retry.backoff.max.ms`: the initial backoff, and the time limit for
/// retries.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    pub first_ms: u64,
    pub most_ms: u64,
}

impl Default for Backoff {
    fn default() -> Backoff {
        Backoff { first_ms: 100, most_ms: 10_000 }
    }
}

impl Security {
    /// Applies the options to a dialer. `given` names those that were set explicitly.
    pub fn secure(
        self,
        dialer: &mut Dialer,
        given: &BTreeSet<&'static str>,
        bootstrap: &[(String, u16)],
    ) -> Result<(), String> {
        let (is_tls, is_sasl) = self.protocol;
        let set = |prefix: &str| given.iter().find(|name| name.starts_with(prefix));
        if let Some(name) = set("sasl.").filter(|_| !is_sasl) {
            return Err(format!("{name} requires SASL: set security.protocol to SASL_SSL or SASL_PLAINTEXT"));
        }
        // `sasl.kerberos.service.name` is common in files for other mechanisms.
        let kerberos =
            ["sasl.kerberos.ticket.", "sasl.kerberos.min.", "sasl.kerberos.keytab", "sasl.kerberos.principal"];
        let (password, oauth) = (["sasl.username", "sasl.password"], ["sasl.oauthbearer."]);
        let inapplicable = match self.sasl.mechanism {
            None => [&password[..], &oauth].concat(),
            Some(SaslMechanism::OAuthBearer) => [&password[..], &kerberos].concat(),
            Some(_) => [&oauth[..], &kerberos].concat(),
        };
        if let Some(name) = inapplicable.iter().find_map(|prefix| set(prefix)) {
            return Err(format!("{name} does not apply to this sasl.mechanism: remove it, or change the mechanism"));
        }
        let is_used = is_tls || self.sasl.token_url.starts_with("https:");
        if let Some(name) = set("ssl.").filter(|_| !is_used) {
            return Err(format!("{name} requires TLS: set security.protocol to SSL or SASL_SSL"));
        }
        let tls = if is_used { Some(Arc::new(Tls::new(self.tls)?)) } else { None };
        if is_sasl {
            let mut login = Login::new(self.sasl, tls.clone())?;
            if self.is_msk_iam {
                login.source = msk_iam::source(bootstrap)?;
            }
            dialer.login = Some(Arc::new(login));
        }
        dialer.tls = tls.filter(|_| is_tls);
        Ok(())
    }
}

#[cfg(all(test, feature = "tls", feature = "oauth", feature = "pkcs12"))]
mod tests;
