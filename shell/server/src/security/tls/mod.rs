//! TLS for listeners and for connections to other nodes, configured from the `ssl.*` settings.

mod certificate_reload;
mod client_verifier;
mod errors;
mod file_cache;
mod handshake;
mod ktls;
mod reconfiguration;
mod self_test;
mod session;

pub use certificate_reload::{Listeners, TlsListener, TlsMetrics, certificates, expiry_warnings, keep};
pub use handshake::{Established, Failure, Handshakes, connect_tls};
pub use reconfiguration::{check_inter_broker, check_names};
pub use self_test::try_certificate;
pub use session::Session;

use crate::platform;
use broker::sasl::SslPrincipalRules;
use broker::types::limits::STRING_BYTES_MAX;
use client_verifier::ClientVerifier;
use file_cache::FileCache;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::ServerSessionMemoryCache;
use rustls::{ClientConfig, ServerConfig};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use vltava_client::stores::{Certificate, Kind, Options, Secret, Store, Trust};

/// Looks up a setting by its Kafka name.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The size of each listener's session cache. Resumption spares both sides the expensive part of a handshake.
const SESSIONS_MAX: usize = 4096;

/// Enables kernel TLS for responses.
pub const IN_KERNEL: &str = "vltava.ssl.in.kernel";

/// `ssl.client.auth`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientAuth {
    Disabled,
    Requested,
    Required,
}

/// The TLS configuration and handshake counters of a listener.
pub struct Server {
    /// Whether kernel TLS may be used.
    uses_ktls: bool,
    options: Options,
    client_auth: ClientAuth,
    names: SslPrincipalRules,
    allows_dn_changes: bool,
    allows_san_changes: bool,
    /// Warnings about protocol versions and cipher suites that are configured but not enabled.
    warnings: Vec<String>,
    loaded: FileCache<LoadedStores>,
    made: AtomicU64,
    failed: AtomicU64,
}

/// The current content of the stores, used for new connections.
struct LoadedStores {
    config: Arc<ServerConfig>,
    /// The earliest expiry of its certificates, in seconds since the Unix epoch.
    ends: i64,
    /// The certificate of each key.
    leaves: Vec<CertificateDer<'static>>,
    /// Warnings about the stores.
    warnings: Vec<String>,
}

/// The TLS configuration for connections to other nodes.
pub struct Client {
    /// Falls back to plaintext for nodes without TLS, which may not be secured yet.
    pub is_optional: bool,
    options: Options,
    /// For connections, and for handshakes in memory.
    config: FileCache<[Arc<ClientConfig>; 2]>,
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server")
            .field("options", &self.options)
            .field("asks", &self.client_auth)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Server {
    /// Reads the settings and loads their stores. The error has a sentence for each problem.
    pub fn new(lookup: Lookup<'_>) -> Result<Arc<Server>, String> {
        let client_auth = match lookup("ssl.client.auth").unwrap_or_default().to_ascii_lowercase().as_str() {
            "required" => ClientAuth::Required,
            "requested" => ClientAuth::Requested,
            _ => ClientAuth::Disabled,
        };
        let (options, names) = (options(lookup), names(&lookup("ssl.principal.mapping.rules").unwrap_or_default()));
        let mut problems: Vec<String> =
            [options.as_ref().err(), names.as_ref().err()].into_iter().flatten().cloned().collect();
        if let Ok(options) = &options {
            let keystore = &options.keystore;
            if keystore.is_empty() {
                problems.push(
                    "ssl.keystore.location is not set: set it to the file with this broker's key and certificate \
                     chain"
                        .to_owned(),
                );
            } else if keystore.certificates.0.is_empty() != keystore.key.0.is_empty() {
                problems.push(
                    "ssl.keystore.key and ssl.keystore.certificate.chain go together: set both, or neither".to_owned(),
                );
            }
            if client_auth != ClientAuth::Disabled && options.truststore.is_empty() {
                let client_auth = if client_auth == ClientAuth::Required { "required" } else { "requested" };
                problems.push(format!(
                    "ssl.client.auth={client_auth} requires a trust store: set ssl.truststore.location to the CAs of the \
                 client certificates"
                ));
            }
        }
        let (Ok(options), Ok(names), true) = (options, names, problems.is_empty()) else {
            return Err(problems.join(". "));
        };
        let loaded = FileCache::new(options.stamps(), LoadedStores::read(&options, client_auth)?);
        let text = |name| lookup(name).unwrap_or_default();
        let is_true = |name| text(name).eq_ignore_ascii_case("true");
        let warnings = [
            Options::parse_versions(&text("ssl.enabled.protocols"))?.warning,
            Options::parse_suites(&text("ssl.cipher.suites"))?.warning,
        ];
        Ok(Arc::new(Server {
            uses_ktls: is_true(IN_KERNEL) && platform::has_tls(),
            allows_dn_changes: is_true(reconfiguration::ALLOW_DN_CHANGES),
            allows_san_changes: is_true(reconfiguration::ALLOW_SAN_CHANGES),
            warnings: warnings.into_iter().flatten().collect(),
            options,
            client_auth,
            names,
            loaded,
            made: AtomicU64::new(0),
            failed: AtomicU64::new(0),
        }))
    }

    /// For callers that run the handshake themselves.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.loaded.now().config.clone()
    }

    /// `ssl.client.auth=required`
    pub fn requires_certificate(&self) -> bool {
        self.client_auth == ClientAuth::Required
    }

    /// Maps a client certificate to a principal name.
    fn user(&self, certificate: &Certificate<'_>) -> Result<String, String> {
        let name = certificate.subject().ok_or("the subject of the client certificate is malformed")?;
        map_subject(&self.names, &name)
    }

    /// Reloads the stores that have changed on disk. Affects only new connections.
    fn reload(&self) -> Option<Result<(), String>> {
        self.loaded.reload(self.options.stamps(), || LoadedStores::read(&self.options, self.client_auth))
    }

    fn count(&self, has_succeeded: bool) {
        if has_succeeded { &self.made } else { &self.failed }.fetch_add(1, Relaxed);
    }
}

fn map_subject(rules: &SslPrincipalRules, subject: &str) -> Result<String, String> {
    match rules.user(subject) {
        Some(user) if "User:".len() + user.len() <= STRING_BYTES_MAX => Ok(user),
        Some(_) => Err("the principal of the client certificate is too long for a response to hold".to_owned()),
        None => Err(format!("no rule in ssl.principal.mapping.rules matches the client certificate {subject}")),
    }
}

impl LoadedStores {
    fn read(options: &Options, client_auth: ClientAuth) -> Result<LoadedStores, String> {
        let builder =
            ServerConfig::builder_with_provider(provider(options)).with_protocol_versions(&options.protocol_versions());
        let builder =
            builder.map_err(|error| format!("ssl.cipher.suites has no suite for ssl.enabled.protocols: {error}"))?;
        let builder = match client_auth {
            ClientAuth::Disabled => builder.with_no_client_auth(),
            ClientAuth::Requested | ClientAuth::Required => {
                let trust = Trust::read(&options.truststore)?;
                builder.with_client_cert_verifier(Arc::new(ClientVerifier {
                    trust,
                    is_required: client_auth == ClientAuth::Required,
                }))
            }
        };
        let keys = options.key_selector()?;
        let ends = keys.chains().flatten().filter_map(|der| Some(Certificate::read(der)?.not_after())).min();
        let (leaves, mut warnings) = (keys.chains().filter_map(<[_]>::first).cloned().collect(), keys.warnings.clone());
        if client_auth == ClientAuth::Disabled && !options.truststore.is_empty() {
            warnings.extend(
                Trust::read(&options.truststore).err().map(|why| format!("{why} (unused with ssl.client.auth=none)")),
            );
        }
        let mut config = builder.with_cert_resolver(keys);
        config.session_storage = ServerSessionMemoryCache::new(SESSIONS_MAX);
        config.send_tls13_tickets = 1;
        // Prefer the order of `provider`: a client's order is rarely deliberate, and costs the broker more CPU.
        config.ignore_client_order = true;
        // Kernel TLS needs the traffic secrets.
        config.enable_secret_extraction = true;
        Ok(LoadedStores { config: Arc::new(config), ends: ends.unwrap_or(i64::MAX), leaves, warnings })
    }
}

impl Client {
    /// Reads the settings and loads their stores.
    pub fn new(lookup: Lookup<'_>, is_optional: bool) -> Result<Arc<Client>, String> {
        let options = options(lookup)?;
        let config = FileCache::new(options.stamps(), options.config_and_probe()?);
        Ok(Arc::new(Client { is_optional, options, config }))
    }

    fn config(&self) -> Arc<ClientConfig> {
        self.config.now()[0].clone()
    }

    fn probe(&self) -> Arc<ClientConfig> {
        self.config.now()[1].clone()
    }

    fn reload(&self) -> Option<Result<(), String>> {
        self.config.reload(self.options.stamps(), || self.options.config_and_probe())
    }
}

/// A provider with the cipher suites in order of preference: the cheapest first, unless they are configured. All are
/// secure.
fn provider(options: &Options) -> Arc<CryptoProvider> {
    let mut provider = (*options.provider()).clone();
    if options.suites.is_empty() {
        provider.cipher_suites.sort_by_key(|suite| !format!("{:?}", suite.suite()).contains("AES_128_GCM"));
    }
    Arc::new(provider)
}

/// The TLS options that listeners and connections to other nodes have in common.
pub fn options(lookup: Lookup<'_>) -> Result<Options, String> {
    let text = |name: &str| lookup(name).unwrap_or_default();
    let secret = |name: &str| Secret(text(name));
    let store = |store: &str, certificates: &str, key: &str| {
        let location = text(&format!("{store}.location"));
        let kind = match text(&format!("{store}.type")).to_ascii_uppercase().as_str() {
            "PEM" => Some(Kind::Pem),
            "PKCS12" => Some(Kind::Pkcs12),
            // The type is detected from the file.
            "JKS" | "" => None,
            other => return Err(Store { location, ..Store::default() }.unsupported_type(store, other)),
        };
        let password = secret(&format!("{store}.password"));
        let key = if key.is_empty() { Secret::default() } else { secret(key) };
        Ok(Store { kind, location, password, certificates: secret(certificates), key })
    };
    let names_are_checked = match text("ssl.endpoint.identification.algorithm").to_ascii_lowercase().as_str() {
        "https" => true,
        "" => false,
        other => return Err(format!("ssl.endpoint.identification.algorithm={other} is neither https nor empty")),
    };
    Ok(Options {
        truststore: store("ssl.truststore", "ssl.truststore.certificates", "")?,
        keystore: store("ssl.keystore", "ssl.keystore.certificate.chain", "ssl.keystore.key")?,
        key_password: secret("ssl.key.password"),
        names_are_checked,
        versions: Options::parse_versions(&text("ssl.enabled.protocols"))
            .map_err(|why| format!("ssl.enabled.protocols: {why}"))?
            .value,
        suites: Options::parse_suites(&text("ssl.cipher.suites"))
            .map_err(|why| format!("ssl.cipher.suites: {why}"))?
            .value,
    })
}

fn names(rules: &str) -> Result<SslPrincipalRules, String> {
    SslPrincipalRules::parse(rules).map_err(|why| format!("ssl.principal.mapping.rules: {why}"))
}

#[cfg(test)]
mod tests;
