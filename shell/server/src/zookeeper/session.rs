//! Opens a ZooKeeper session with the configured TLS and SASL settings, and explains ZooKeeper's errors.

use crate::config::{JAAS, KEYSTORE, Login, TRUSTSTORE, Tls, ZooKeeper};
use crate::zookeeper::tls_probe;
use base64ct::{Base64, Encoding};
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::time::Duration;
use tokio::time::timeout;
use vltava_client::stores::Identity;
use zookeeper_client::{Client, Connector, Error, SaslOptions, TlsOptions};

/// Why there is no session.
pub enum OpenError {
    /// The settings are unusable, or the test handshake failed.
    Setup(String),
    Client(Error),
}

impl OpenError {
    pub fn explain(self, to: &ZooKeeper) -> String {
        match self {
            OpenError::Setup(why) => why,
            OpenError::Client(error) => explain(to, &error),
        }
    }
}

/// Opens a session within `wait_max`.
pub async fn open(to: &ZooKeeper, wait_max: Duration) -> Result<Client, OpenError> {
    let security = to.security.as_ref().map_err(|why| OpenError::Setup(why.clone()))?;
    let mut connector = Client::connector().with_session_timeout(to.session_timeout);
    if let Some(Login { username, password }) = &security.login {
        connector = connector.with_sasl(SaslOptions::digest_md5(username.clone(), password.0.clone()));
    }
    let opened = async {
        match &security.tls {
            None => connector.connect(&to.servers).await.map_err(OpenError::Client),
            Some(tls) => {
                let connector = secure(connector, tls, &to.servers).await.map_err(OpenError::Setup)?;
                connector.secure_connect(&to.servers).await.map_err(OpenError::Client)
            }
        }
    };
    timeout(wait_max, opened).await.unwrap_or(Err(OpenError::Client(Error::Timeout)))
}

/// Enables TLS after a test handshake: the client library would retry until its timeout without reporting the cause.
async fn secure(connector: Connector, tls: &Tls, servers: &str) -> Result<Connector, String> {
    let authorities = tls.truststore.ca_certificates(TRUSTSTORE)?;
    let identity =
        (!tls.keystore.is_empty()).then(|| tls.keystore.identity(KEYSTORE, &tls.keystore.password)).transpose()?;
    tls_probe::provide(tls.versions)?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.iter().cloned());
    tls_probe::check(servers, roots, identity.as_ref(), tls.names_are_checked).await?;
    let describe = |error: Error| format!("TLS: {error}");
    let mut options = TlsOptions::new().with_pem_ca(&pem_of(&authorities)).map_err(describe)?;
    if let Some(Identity { chain, key, .. }) = &identity {
        let label = match key {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        options = options.with_pem_identity(&pem_of(chain), &pem(label, key.secret_der())).map_err(describe)?;
    }
    if !tls.names_are_checked {
        options = without_names(options);
    }
    Ok(connector.with_tls(options))
}

#[expect(unsafe_code, reason = "the crate marks this unsafe as a security warning; it is memory safe")]
fn without_names(options: TlsOptions) -> TlsOptions {
    unsafe { options.with_no_hostname_verification() }
}

fn pem_of(certificates: &[CertificateDer<'_>]) -> String {
    certificates.iter().map(|der| pem("CERTIFICATE", der)).collect()
}

fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", Base64::encode_string(der))
}

/// Describes an error and how to fix it.
pub fn explain(at: &ZooKeeper, error: &Error) -> String {
    let login = at.security.as_ref().ok().and_then(|security| security.login.as_ref());
    match (error, login) {
        (Error::AuthFailed, Some(Login { username, .. })) => {
            format!(
                "authentication failed for user {username}: the credentials in {JAAS} must match ZooKeeper's JAAS \
                 file"
            )
        }
        (Error::AuthFailed, None) => format!("authentication is required: set {JAAS}"),
        (Error::NoAuth, Some(Login { username, .. })) => {
            format!("access denied for user {username}: set {JAAS} to the owner of the znodes")
        }
        (Error::NoAuth, None) => format!("access denied: set {JAAS} to the owner of the znodes"),
        (Error::InvalidAcl, _) => {
            "zookeeper.set.acl=true requires an authenticated session: configure ZooKeeper for SASL (the Server \
             section of its JAAS file, and authProvider.sasl) or client certificates (ssl.clientAuth)"
                .to_owned()
        }
        (Error::Timeout | Error::NoHosts | Error::ConnectionLoss, _) => {
            "no response; check that ZooKeeper is running and reachable".to_owned()
        }
        (other, _) => other.to_string(),
    }
}
