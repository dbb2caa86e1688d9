//! Validates OAUTHBEARER tokens (JWTs): signature, issuer, audience and expiry.
//!
//! The signing keys (JWKS) come from a file or URL and are refreshed periodically. A listener does not start without
//! keys, issuer and audience, because it would accept forged tokens or those for other services.

use crate::runtime::executor;
use base64ct::{Base64UrlUnpadded, Encoding};
use broker::sasl::{SaslMechanism, TokenValidator, ValidatedToken};
use jsonwebtoken::jwk::{AlgorithmParameters, Jwk, JwkSet, KeyOperations, PublicKeyUse};
use jsonwebtoken::{DecodingKey, Validation, decode, decode_header};
use serde_json::{Map, Value};
use std::fmt;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, PoisonError, RwLock};
use std::thread;
use std::time::Duration;
use vltava_client::stores::{self, Jaas};

const KEYS: &str = "sasl.oauthbearer.jwks.endpoint.url";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const ALLOW_HTTP: &str = "vltava.sasl.oauthbearer.jwks.allow.http";
/// The pause after a failed download, and after one that a token with an unknown key id caused.
const RETRY: Duration = Duration::from_secs(10);
const KEYS_BYTES_MAX: usize = 1 << 20;

/// Creates a validator from a listener's settings.
pub fn validator(lookup: &dyn Fn(&str) -> Option<String>) -> Result<Arc<dyn TokenValidator>, String> {
    let given = |name: &str| lookup(name).filter(|value| !value.trim().is_empty());
    let needed = |name: &str, what: &str| given(name).ok_or_else(|| format!("OAUTHBEARER needs {name}: {what}"));
    let url = needed(KEYS, "set it to the identity provider's JWKS URL, so that signatures can be verified")?;
    let issuer = needed(ISSUER, "set it to the iss claim of the identity provider's tokens")?;
    let audience =
        needed(AUDIENCE, "set it to this cluster's aud claim, so that tokens for other services are rejected")?;
    let audience: Vec<String> = audience.split(',').map(|name| name.trim().to_owned()).collect();
    let number = |name| given(name).and_then(|text| text.parse().ok());
    let refresh_ms: Option<u64> = number("sasl.oauthbearer.jwks.endpoint.refresh.ms");
    let allows_http = given(ALLOW_HTTP).is_some_and(|text| text.eq_ignore_ascii_case("true"));
    let source = Source { url, tls: trust(given("sasl.jaas.config"))?, allows_http };
    let keys = Arc::new(RwLock::new(source.read()?));
    let refresh = refresh_ms.map_or(Duration::from_secs(3600), Duration::from_millis).max(Duration::from_secs(1));
    Ok(Arc::new(JwtValidator {
        refresh: keep_fresh(source, &keys, refresh)?,
        keys,
        issuer,
        audience,
        leeway: number("sasl.oauthbearer.clock.skew.seconds").unwrap_or(30),
        subject: given("sasl.oauthbearer.sub.claim.name").unwrap_or_else(|| "sub".to_owned()),
    }))
}

struct JwtValidator {
    keys: Arc<RwLock<JwkSet>>,
    refresh: SyncSender<()>,
    issuer: String,
    audience: Vec<String>,
    /// The allowed clock skew, in seconds.
    leeway: u64,
    /// The claim that contains the user name.
    subject: String,
}

impl fmt::Debug for JwtValidator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tokens").field("issuer", &self.issuer).field("audience", &self.audience).finish_non_exhaustive()
    }
}

impl TokenValidator for JwtValidator {
    fn judge(&self, token: &str) -> Result<ValidatedToken, String> {
        let header = decode_header(token).map_err(|error| format!("the token is not a signed JWT: {error}"))?;
        let keys = self.keys.read().unwrap_or_else(PoisonError::into_inner);
        let fits = |key: &&Jwk| header.kid.is_none() || key.common.key_id == header.kid;
        // A symmetric key would let anyone who can read the JWKS sign tokens.
        let is_public = |key: &&Jwk| !matches!(key.algorithm, AlgorithmParameters::OctetKey(_));
        let mut why = "the token's signing key is not in the JWKS".to_owned();
        if !keys.keys.iter().any(|key| fits(&key)) {
            // The provider may have rotated its keys. A full channel means that a refresh is already due.
            let _ = self.refresh.try_send(());
        }
        for key in keys.keys.iter().filter(fits).filter(is_public).filter(|key| is_for_signatures(key)) {
            match self.check(token, key, header.alg) {
                Ok(claims) => return self.read_claims(&claims),
                Err(error) => why = error,
            }
        }
        Err(why)
    }
}

impl JwtValidator {
    fn check(&self, token: &str, key: &Jwk, algorithm: jsonwebtoken::Algorithm) -> Result<Map<String, Value>, String> {
        let key = decoding_key(key).map_err(|error| format!("the token's key in the JWKS is invalid: {error}"))?;
        let mut validation = Validation::new(algorithm);
        validation.leeway = self.leeway;
        validation.validate_nbf = true;
        validation.set_issuer(&[&self.issuer]);
        validation.set_audience(&self.audience);
        validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        decode(token, &key, &validation)
            .map(|read| read.claims)
            .map_err(|error| format!("token validation failed: {error}"))
    }

    fn read_claims(&self, claims: &Map<String, Value>) -> Result<ValidatedToken, String> {
        if !claims.get("iss").is_some_and(Value::is_string) {
            return Err("the token's iss claim is not a string".to_owned());
        }
        // Kafka requires this claim, but does not compare it with the clock.
        if !claims.get("iat").and_then(Value::as_f64).is_some_and(|seconds| seconds >= 0.0) {
            return Err("the token's iat claim is missing or not a valid time".to_owned());
        }
        let name = claims.get(&self.subject).and_then(Value::as_str).filter(|name| !name.trim().is_empty());
        let name = name.ok_or_else(|| format!("the token's {} claim is missing or empty", self.subject))?.to_owned();
        let seconds = claims.get("exp").and_then(Value::as_f64).ok_or("the token has no exp claim")?;
        let until = Duration::try_from_secs_f64(seconds)
            .map_err(|error| format!("the token's exp claim is invalid: {error}"))?;
        Ok(ValidatedToken { name, expires_at_ms: i64::try_from(until.as_millis()).unwrap_or(i64::MAX) })
    }
}

/// Like Kafka, accepts an RSA modulus with a sign byte (RFC 7518, section 6.3.1.1), padding or the standard base64 alphabet.
fn decoding_key(key: &Jwk) -> Result<DecodingKey, String> {
    let AlgorithmParameters::RSA(rsa) = &key.algorithm else {
        return DecodingKey::from_jwk(key).map_err(|error| error.to_string());
    };
    let number = |text: &str| -> Result<Vec<u8>, String> {
        let bytes = Base64UrlUnpadded::decode_vec(&text.trim_end_matches('=').replace('+', "-").replace('/', "_"));
        Ok(bytes.map_err(|error| error.to_string())?.into_iter().skip_while(|byte| *byte == 0).collect())
    };
    Ok(DecodingKey::from_rsa_raw_components(&number(&rsa.n)?, &number(&rsa.e)?))
}

fn is_for_signatures(key: &Jwk) -> bool {
    key.common.public_key_use.as_ref().is_none_or(|usage| *usage == PublicKeyUse::Signature)
        && key.common.key_operations.as_ref().is_none_or(|operations| operations.contains(&KeyOperations::Verify))
}

/// Reads the keys again periodically, and on request through the returned channel, until that is dropped.
fn keep_fresh(source: Source, keys: &Arc<RwLock<JwkSet>>, refresh: Duration) -> Result<SyncSender<()>, String> {
    let keys = Arc::downgrade(keys);
    let (sender, requests) = sync_channel(1);
    let run = move || {
        let (mut wait, pause) = (refresh, RETRY.min(refresh));
        loop {
            let _ = requests.recv_timeout(wait);
            let Some(keys) = keys.upgrade() else { return };
            wait = match source.read() {
                Ok(new) => {
                    *keys.write().unwrap_or_else(PoisonError::into_inner) = new;
                    refresh - pause
                }
                Err(why) => {
                    tracing::warn!("failed to refresh the token signing keys; keeping the previous ones: {why}");
                    Duration::ZERO
                }
            };
            thread::sleep(pause);
        }
    };
    executor::spawn_thread("token-keys", run).map(|_| sender)
}

/// As in Kafka, TLS towards the provider is configured by `ssl.*` options of the login module.
fn trust(jaas: Option<String>) -> Result<stores::Options, String> {
    let module = Jaas::class_of(SaslMechanism::OAuthBearer);
    let jaas =
        jaas.map(|text| Jaas::parse(&text, module)).transpose().map_err(|why| format!("sasl.jaas.config: {why}"))?;
    let (options, defaults) = (jaas.map(|jaas| jaas.options).unwrap_or_default(), broker::Settings::default());
    crate::security::tls::options(&|name| {
        options.get(name).cloned().or_else(|| defaults.shown(name).map(|text| text.to_string()))
    })
}

/// Where the signing keys are published.
struct Source {
    url: String,
    tls: stores::Options,
    allows_http: bool,
}

impl Source {
    fn read(&self) -> Result<JwkSet, String> {
        let url = &self.url;
        let text = match url.strip_prefix("file://").or(url.strip_prefix("file:")) {
            Some(path) => std::fs::read(path).map_err(|error| error.to_string()),
            None => vltava_client::http::download(url, &self.tls, self.allows_http, KEYS_BYTES_MAX),
        };
        let hint = if url.starts_with("http://") && !self.allows_http {
            format!(", or {ALLOW_HTTP}=true")
        } else {
            String::new()
        };
        let keys: JwkSet = text
            .and_then(|text| serde_json::from_slice(&text).map_err(|error| format!("invalid JWKS: {error}")))
            .map_err(|why| format!("{KEYS}={url}: {why}{hint}"))?;
        if keys.keys.is_empty() { Err(format!("{KEYS}={url}: the JWKS has no keys")) } else { Ok(keys) }
    }
}

#[cfg(test)]
mod tests;
