//! The SCRAM credentials that a node accepts from other nodes without any metadata.

use super::BootError;
use crate::interface::security::Security;
use metadata::config::Settings;
use sasl::{Credential, Digest};

const ALTERNATE: &str = "vltava.security.node.alternate";

/// Its own, and during a rotation the previous or next one.
pub(super) fn accepted(
    security: &Security,
    settings: &Settings,
) -> Result<Vec<(Digest, String, Credential)>, BootError> {
    let own = security.node_credentials();
    let Some(alternate) = settings.get(setting!(ALTERNATE)).filter(|text| !text.is_empty()) else { return Ok(own) };
    let invalid = |why: &str| BootError(format!("{ALTERNATE}: {why}"));
    let parts = alternate.split_once(':').filter(|(user, password)| !user.is_empty() && !password.is_empty());
    let (user, password) = parts.ok_or_else(|| invalid("expected USER:PASSWORD"))?;
    if own.is_empty() {
        return Err(invalid("the nodes do not authenticate with SCRAM; remove this setting"));
    }
    if own.iter().any(|(_, name, _)| name == user) {
        return Err(invalid("a SCRAM user has one password, so name another user than in sasl.jaas.config"));
    }
    let mut alternate = security.clone();
    for credentials in alternate.badges.values_mut() {
        (credentials.username, credentials.password) = (user.to_owned(), password.to_owned());
    }
    Ok([own, alternate.node_credentials()].concat())
}
