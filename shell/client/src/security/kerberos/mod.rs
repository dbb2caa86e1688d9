//! Kerberos through the system's MIT GSS-API library, which is loaded on first use so that nothing else depends on it.

mod exit;
mod gss;
mod initiator;
mod krb5;
mod library;
mod options;

pub use gss::ServiceKey;
pub use initiator::Initiator;
pub use options::{LOGIN_MODULE, LoginOptions, Renewal};

/// `default_realm` of the Kerberos configuration; empty if it has none.
pub fn default_realm() -> Result<String, String> {
    Ok(krb5::Krb5::new()?.default_realm().unwrap_or_default())
}

/// The principal with its realm.
pub fn qualified(principal: &str) -> Result<String, String> {
    Ok(krb5::Krb5::new()?.qualified(principal)?)
}
