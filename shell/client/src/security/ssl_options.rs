//! The `ssl.*` options. `key_store` loads the files that they name, and `tls` makes the connections.

use super::Secret;

pub type Checked<T> = Result<T, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Pem,
    Pkcs12,
}

/// `ssl.truststore.*` or `ssl.keystore.*`
#[derive(Clone, Debug, Default)]
pub struct Store {
    /// None for JKS, the default, with which the type is detected from the content.
    pub kind: Option<Kind>,
    pub location: String,
    pub password: Secret,
    /// Inline PEM.
    pub certificates: Secret,
    pub key: Secret,
}

/// `ssl.*`
#[derive(Clone, Debug)]
pub struct Options {
    pub truststore: Store,
    pub keystore: Store,
    /// `ssl.key.password`
    pub key_password: Secret,
    /// `ssl.endpoint.identification.algorithm` is https.
    pub names_are_checked: bool,
    /// `ssl.enabled.protocols`: whether TLS 1.2 and TLS 1.3 are enabled.
    pub versions: [bool; 2],
    /// `ssl.cipher.suites`. Empty enables all.
    pub suites: Vec<String>,
}

impl Default for Options {
    fn default() -> Options {
        let (truststore, keystore) = (Store::default(), Store::default());
        let key_password = Secret::default();
        Options { truststore, keystore, key_password, names_are_checked: true, versions: [true; 2], suites: Vec::new() }
    }
}

/// The supported part of a list, with a warning about the rest.
pub struct Supported<T> {
    pub value: T,
    pub warning: Option<String>,
}

impl<T> Supported<T> {
    pub(super) fn new(setting: &str, value: T, skipped: &str) -> Supported<T> {
        let warning =
            || format!("{setting}: not enabling {skipped} (obsolete or unsupported); the other entries apply");
        Supported { value, warning: (!skipped.is_empty()).then(warning) }
    }

    pub(super) fn logged(self) -> T {
        if let Some(warning) = self.warning {
            tracing::warn!("{warning}");
        }
        self.value
    }
}

impl Options {
    /// Parses `ssl.enabled.protocols`. Obsolete versions are skipped, and an empty list means the default.
    pub fn parse_versions(text: &str) -> Checked<Supported<[bool; 2]>> {
        const SUPPORTED: [&str; 2] = ["TLSv1.2", "TLSv1.3"];
        const OBSOLETE: [&str; 4] = ["TLSv1.1", "TLSv1", "SSLv3", "SSLv2Hello"];
        let given = text.split(',').map(str::trim).filter(|name| !name.is_empty());
        let (enabled, skipped): (Vec<_>, Vec<_>) = given.partition(|name| SUPPORTED.contains(name));
        if let Some(other) = skipped.iter().find(|name| enabled.is_empty() || !OBSOLETE.contains(name)) {
            return Err(format!("{other} is not supported: use TLSv1.2, TLSv1.3 or both"));
        }
        let value = SUPPORTED.map(|name| enabled.is_empty() || enabled.contains(&name));
        Ok(Supported::new("ssl.enabled.protocols", value, &skipped.join(", ")))
    }
}

/// Parses `ssl.enabled.protocols` and logs what is skipped.
pub fn versions(text: &str) -> Checked<[bool; 2]> {
    Options::parse_versions(text).map(Supported::logged)
}
