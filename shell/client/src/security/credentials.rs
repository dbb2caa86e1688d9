//! Obtains the client's SASL credentials: a password, a Kerberos ticket or an OAuth token.

use super::endpoint::Endpoint;
use super::jaas::{Jaas, JaasFile, PLAIN, SystemProperties};
use super::kerberos::{Initiator, LoginOptions};
use super::tls::Tls;
use super::{IsolatedSupplier, Sasl, Secret};
use base64ct::{Base64, Base64UrlUnpadded, Encoding};
use client::{Credentials, SaslMechanism};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::io::{Error, Result};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// The maximum size of a token file.
const TOKEN_BYTES_MAX: u64 = 1 << 20;
/// The option prefix for the claims of unsigned tokens, which only test brokers accept.
const CLAIM: &str = "unsecuredLoginStringClaim_";
const LIFETIME: &str = "unsecuredLoginLifetimeSeconds";
const EXTENSION: &str = "extension_";

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login").field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}

pub struct Login {
    pub mechanism: SaslMechanism,
    pub source: Source,
    /// The SASL extensions of OAUTHBEARER's initial response.
    extensions: Vec<(String, String)>,
}

pub enum Source {
    Password {
        username: String,
        password: Secret,
        is_delegation_token: bool,
    },
    Kerberos(Initiator),
    Token(Secret),
    Supplier(IsolatedSupplier),
    Endpoint(Arc<Endpoint>),
    File(String),
    /// An unsigned token with these claims and this lifetime.
    Unsecured(Map<String, Value>, Duration),
    /// The application must set a token supplier.
    Missing,
}

impl Login {
    /// With a password, or with a bearer token for OAUTHBEARER.
    pub fn of_user(mechanism: SaslMechanism, username: String, secret: String) -> Option<Login> {
        let source = match mechanism {
            SaslMechanism::Gssapi => return None,
            SaslMechanism::OAuthBearer => Source::Token(Secret(secret)),
            SaslMechanism::Plain | SaslMechanism::ScramSha256 | SaslMechanism::ScramSha512 => {
                Source::Password { username, password: Secret(secret), is_delegation_token: false }
            }
        };
        Some(Login { mechanism, source, extensions: Vec::new() })
    }

    /// Builds the login from the SASL options. `tls` is for the token endpoint.
    pub fn new(options: Sasl, tls: Option<Arc<Tls>>) -> std::result::Result<Login, String> {
        let mechanism = options.mechanism.unwrap_or(SaslMechanism::Gssapi);
        let module = Jaas::module_of(mechanism);
        let mut jaas = login_module(&options, mechanism, module)?;
        if let Some(other) = jaas.as_ref().filter(|jaas| jaas.module != module) {
            let (name, other) = (mechanism.name(), &other.module);
            return Err(format!(
                "sasl.jaas.config names {other}, but sasl.mechanism={name} requires {module}: change one of them"
            ));
        }
        let mut take = |name: &str| jaas.as_mut().and_then(|jaas| jaas.options.remove(name)).unwrap_or_default();
        let source = match mechanism {
            SaslMechanism::Gssapi => kerberos(&options, jaas.take())?,
            SaslMechanism::OAuthBearer => {
                let client = [take("clientId"), take("clientSecret"), take("scope")];
                let lifetime = take(LIFETIME);
                let claims = take_all(&mut jaas, CLAIM);
                bearer(&options, client, claims, &lifetime, tls)?
            }
            _ => {
                let is_token = mechanism != SaslMechanism::Plain && take("tokenauth").eq_ignore_ascii_case("true");
                let (username, password) = match options.username.is_empty() {
                    true => (take("username"), take("password")),
                    false => (options.username.clone(), options.password.0.clone()),
                };
                if username.is_empty() {
                    return Err(format!(
                        "{} requires a username: set sasl.jaas.config to `{module} required username=\"..\" \
                         password=\"..\";`, or set sasl.username and sasl.password",
                        mechanism.name()
                    ));
                }
                Source::Password { username, password: Secret(password), is_delegation_token: is_token }
            }
        };
        let extensions = [take_all(&mut jaas, EXTENSION), options.extensions].concat();
        jaas.iter().flat_map(|jaas| jaas.options.keys()).try_for_each(|name| check_unused(name))?;
        Ok(Login { mechanism, source, extensions })
    }

    /// Credentials for one authentication to the broker at `host`.
    pub async fn credentials(&self, host: &str) -> Result<Credentials> {
        let (token, mut extensions) = match &self.source {
            Source::Password { username, password, is_delegation_token } => {
                let mut nonce = [0; 24];
                getrandom::fill(&mut nonce)
                    .map_err(|error| Error::other(format!("failed to generate a nonce: {error}")))?;
                let nonce = Base64::encode_string(&nonce);
                let (username, password, is_delegation_token) =
                    (username.clone(), password.0.clone(), *is_delegation_token);
                return Ok(Credentials::Password { username, password, nonce, is_delegation_token });
            }
            Source::Kerberos(initiator) => return initiator.credentials(host).await,
            Source::Token(token) => (token.0.clone(), Vec::new()),
            Source::Supplier(supplier) => {
                let token = supplier.token().await?;
                (token.value, token.extensions)
            }
            Source::Endpoint(endpoint) => (endpoint.token().await?, Vec::new()),
            Source::File(path) => (read(path).map_err(|why| Error::other(format!("{path}: {why}")))?, Vec::new()),
            Source::Unsecured(claims, lifetime) => (unsecured(claims.clone(), *lifetime), Vec::new()),
            Source::Missing => {
                let why =
                    "OAUTHBEARER has no token source: set sasl.oauthbearer.token.endpoint.url or a `token_supplier`";
                return Err(Error::new(std::io::ErrorKind::PermissionDenied, why));
            }
        };
        extensions.extend(self.extensions.iter().cloned());
        Ok(Credentials::Token { token, extensions })
    }
}

/// The login module from `sasl.jaas.config`, or else from the JAAS file.
fn login_module(options: &Sasl, mechanism: SaslMechanism, module: &str) -> std::result::Result<Option<Jaas>, String> {
    if !options.jaas.0.is_empty() {
        return Jaas::parse(&options.jaas.0, PLAIN).map(Some).map_err(|why| format!("sasl.jaas.config: {why}"));
    }
    let path = &options.jaas_file;
    if path.is_empty() || !options.username.is_empty() {
        return Ok(None);
    }
    let file = JaasFile::read(path, &SystemProperties::of_process())?;
    let section = match file.section(&["KafkaClient"])? {
        Some(section) => section,
        None if !options.token_url.is_empty() => return Ok(None),
        None => return Err(format!("JAAS file {path} has no KafkaClient section: add one, or set sasl.jaas.config")),
    };
    if mechanism == SaslMechanism::Plain || mechanism.digest().is_some() {
        return Ok(Some(Jaas { module: module.to_owned(), options: section.credentials(module) }));
    }
    let missing = || format!("{} has no {module}, which sasl.mechanism={} needs", section.place, mechanism.name());
    section.module(module).ok_or_else(missing).map(Some)
}

fn kerberos(options: &Sasl, jaas: Option<Jaas>) -> std::result::Result<Source, String> {
    if jaas.is_none() && options.kerberos_service.is_empty() {
        let why = "sasl.mechanism is GSSAPI by default: set sasl.kerberos.service.name for Kerberos, or set sasl.mechanism to \
                   PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER";
        return Err(why.to_owned());
    }
    if jaas.is_some() && (options.kerberos_keytab.is_some() || options.kerberos_principal.is_some()) {
        let why = "sasl.kerberos.keytab and sasl.kerberos.principal conflict with the JAAS login module: remove them";
        return Err(why.to_owned());
    }
    let module = jaas.map_or_else(|| kerberos_module(options), |jaas| jaas.options);
    Initiator::new(LoginOptions::new(&module, &options.kerberos_service)?, options.kerberos_renewal)
        .map(Source::Kerberos)
}

/// Stands in for a login module. Without a keytab, the default ticket cache is used.
fn kerberos_module(options: &Sasl) -> BTreeMap<String, String> {
    let mut module = match &options.kerberos_keytab {
        Some(keytab) => vec![("useKeyTab", "true"), ("keyTab", keytab.as_str())],
        None => vec![("useTicketCache", "true")],
    };
    module.extend(options.kerberos_principal.as_deref().map(|principal| ("principal", principal)));
    module.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Refuses an option that would be ignored. An unknown name is not printed: it may be the tail of a misquoted password.
fn check_unused(name: &str) -> std::result::Result<(), String> {
    // A broker's login module is often reused for its tools.
    if name.starts_with("user_") || name == "serviceName" {
        return Ok(());
    }
    let known = ["username", "password", "tokenauth", "clientId", "clientSecret", "scope", LIFETIME];
    Err(match known.contains(&name) {
        true => format!("sasl.jaas.config: option {name} does not apply to this configuration: remove it"),
        false => format!(
            "the JAAS login module has an unknown option: check its quotes, and use only {}, {CLAIM}* and {EXTENSION}*",
            known.join(", ")
        ),
    })
}

/// Removes the options with this prefix, and returns them without it.
fn take_all(jaas: &mut Option<Jaas>, prefix: &str) -> Vec<(String, String)> {
    let options = jaas.iter_mut().flat_map(|jaas| jaas.options.extract_if(.., |name, _| name.starts_with(prefix)));
    options.map(|(name, value)| (name[prefix.len()..].to_owned(), value)).collect()
}

fn bearer(
    options: &Sasl,
    [id, secret, scope]: [String; 3],
    claims: Vec<(String, String)>,
    lifetime: &str,
    tls: Option<Arc<Tls>>,
) -> std::result::Result<Source, String> {
    let or = |given: &str, named: String| if given.is_empty() { named } else { given.to_owned() };
    let url = &options.token_url;
    if let Some(path) = url.strip_prefix("file://") {
        read(path).map_err(|why| format!("sasl.oauthbearer.token.endpoint.url={url}: {why}"))?;
        return Ok(Source::File(path.to_owned()));
    }
    if !url.is_empty() {
        let (id, secret) = (or(&options.client_id, id), Secret(or(&options.client_secret.0, secret.clone())));
        let endpoint = Endpoint::new(url, id, secret, or(&options.scope, scope), tls, options.login_backoff)?;
        return Ok(Source::Endpoint(Arc::new(endpoint)));
    }
    if [&options.client_id, &options.client_secret.0, &options.scope, &id, &secret, &scope]
        .iter()
        .any(|one| !one.is_empty())
    {
        return Err(
            "an OAuth client's id, secret and scope need sasl.oauthbearer.token.endpoint.url: set it".to_owned()
        );
    }
    if claims.is_empty() {
        return Ok(Source::Missing);
    }
    let seconds = if lifetime.is_empty() { Ok(3600) } else { lifetime.parse() };
    let seconds = seconds.map_err(|_| format!("sasl.jaas.config: {LIFETIME}: expected a number"))?;
    let claims = claims.into_iter().map(|(name, value)| (name, Value::String(value))).collect();
    Ok(Source::Unsecured(claims, Duration::from_secs(seconds)))
}

fn read(path: &str) -> Result<String> {
    if std::fs::metadata(path)?.len() > TOKEN_BYTES_MAX {
        return Err(Error::other("the token file is larger than 1 MiB"));
    }
    Ok(std::fs::read_to_string(path)?.trim().to_owned())
}

fn unsecured(mut claims: Map<String, Value>, lifetime: Duration) -> String {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    claims.insert("iat".to_owned(), json!(now.as_secs()));
    claims.insert("exp".to_owned(), json!((now + lifetime).as_secs()));
    let part = |value: Value| Base64UrlUnpadded::encode_string(value.to_string().as_bytes());
    format!("{}.{}.", part(json!({ "alg": "none" })), part(Value::Object(claims)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keytab_and_a_principal_stand_for_a_login_module() {
        for (keytab, module) in [(Some("/a b"), "useKeyTab=true keyTab=\"/a b\""), (None, "useTicketCache=true")] {
            let (kerberos_keytab, kerberos_principal) = (keytab.map(str::to_owned), Some("me".to_owned()));
            let options = Sasl { kerberos_keytab, kerberos_principal, ..Sasl::default() };
            let jaas =
                Jaas::parse(&format!("Krb5LoginModule required principal=me {module};"), PLAIN).expect("it is valid");
            assert_eq!(kerberos_module(&options), jaas.options);
            assert!(kerberos(&options, Some(jaas)).is_err_and(|why| why.contains("conflict")));
        }
    }
}
