//! The credentials for a registry: its own from Confluent's client properties, or the cluster's from `sasl.*`.

use super::settings::{Properties, Url, parse_url};
use crate::http::{Request, token_request};
use crate::sources::{JaasFile, SystemProperties};
use crate::stores::Jaas;
use base64ct::{Base64, Encoding};
use hyper::header::HeaderValue;
use std::collections::BTreeMap;
use std::io::Read;

const TOKEN_BYTES_MAX: u64 = 1 << 20;
const BASIC_SOURCE: &str = "basic.auth.credentials.source";
const BEARER_SOURCE: &str = "bearer.auth.credentials.source";

#[derive(Clone)]
pub enum Authorization {
    Fixed(HeaderValue),
    /// A file with a bearer token, which another process may renew.
    TokenFile(String),
    Grant(Grant),
}

/// OAuth's client credentials grant.
#[derive(Clone)]
pub struct Grant {
    pub url: Url,
    /// The endpoint is the cluster's, and so is verified with its trust store.
    pub is_inherited: bool,
    pub request: Box<Request>,
}

impl Authorization {
    /// What the registry's properties ask for. `user_info` is the `USER:PASSWORD` of its URL.
    pub fn of_registry(properties: Properties<'_>, user_info: Option<&str>) -> Result<Option<Authorization>, String> {
        let required = |name: &str, source: &str| {
            properties.of_registry(name).ok_or_else(|| format!("{source} requires {name}: set it"))
        };
        let or_given = |name, source| properties.of_registry(name).map(|_| source);
        // Java's client ignores credentials without their source. That is a common mistake, so they imply it here.
        let basic_source = properties.of_registry(BASIC_SOURCE).or(or_given("basic.auth.user.info", "USER_INFO"));
        let bearer_source = properties.of_registry(BEARER_SOURCE).or(or_given("bearer.auth.token", "STATIC_TOKEN"));
        let bearer_source = bearer_source.or(or_given("bearer.auth.issuer.endpoint.url", "OAUTHBEARER"));
        match (basic_source.or(user_info.map(|_| "URL")), bearer_source) {
            (None, None) => Ok(None),
            (Some(_), Some(_)) => Err("basic.auth.* and bearer.auth.* are mutually exclusive: remove one".to_owned()),
            (Some("URL"), None) => {
                let missing = || format!("{BASIC_SOURCE}=URL requires a URL with USER:PASSWORD@: or use USER_INFO");
                fixed("Basic", user_info.ok_or_else(missing)?)
            }
            (Some("USER_INFO"), None) => match required("basic.auth.user.info", "USER_INFO")? {
                user_info if user_info.contains(':') => fixed("Basic", user_info),
                _ => Err("basic.auth.user.info: expected USER:PASSWORD".to_owned()),
            },
            (Some("SASL_INHERIT"), None) | (None, Some("SASL_OAUTHBEARER_INHERIT")) => {
                let none = "the registry cannot inherit the SASL credentials: they have no password or token";
                Authorization::of_cluster(properties)?.ok_or_else(|| none.to_owned()).map(Some)
            }
            (Some(_), None) => Err(format!("{BASIC_SOURCE}: expected USER_INFO, URL or SASL_INHERIT")),
            (None, Some("STATIC_TOKEN")) => fixed("Bearer", required("bearer.auth.token", "STATIC_TOKEN")?),
            (None, Some("OAUTHBEARER")) => {
                let [url, id, secret] = ["issuer.endpoint.url", "client.id", "client.secret"]
                    .map(|name| required(&format!("bearer.auth.{name}"), "OAUTHBEARER"));
                let scope = properties.of_registry("bearer.auth.scope").unwrap_or_default();
                let grant = Grant::new(url?, &format!("{}:{}", id?, secret?), scope, false).map(Authorization::Grant);
                grant.map_err(|why| format!("bearer.auth.issuer.endpoint.url: {why}")).map(Some)
            }
            (None, Some(_)) => {
                Err(format!("{BEARER_SOURCE}: expected STATIC_TOKEN, OAUTHBEARER or SASL_OAUTHBEARER_INHERIT"))
            }
        }
    }

    /// The password or token of the Kafka client. `None` without SASL, and for Kerberos and unsigned tokens.
    pub fn of_cluster(properties: Properties<'_>) -> Result<Option<Authorization>, String> {
        let module = match properties.get("sasl.mechanism").map(str::to_ascii_uppercase).as_deref() {
            Some("PLAIN") => "PlainLoginModule",
            Some("SCRAM-SHA-256" | "SCRAM-SHA-512") => "ScramLoginModule",
            Some("OAUTHBEARER") => return oauth(properties),
            Some(_) | None => return Ok(None),
        };
        if let Some(user) = properties.non_empty("sasl.username") {
            return fixed("Basic", &format!("{user}:{}", properties.get("sasl.password").unwrap_or_default()));
        }
        let options = login_options(properties, module)?;
        let Some(user) = options.get("username") else { return Ok(None) };
        fixed("Basic", &format!("{user}:{}", options.get("password").map_or("", String::as_str)))
    }
}

impl Grant {
    fn new(url: &str, client: &str, scope: &str, is_inherited: bool) -> Result<Grant, String> {
        let (url, _) = parse_url(url)?;
        let request =
            token_request(&url, header("Basic", client)?.as_bytes(), scope).map_err(|error| error.to_string())?;
        Ok(Grant { url, is_inherited, request: Box::new(request) })
    }
}

fn oauth(properties: Properties<'_>) -> Result<Option<Authorization>, String> {
    const URL: &str = "sasl.oauthbearer.token.endpoint.url";
    let Some(url) = properties.non_empty(URL) else { return Ok(None) };
    if let Some(path) = url.strip_prefix("file://") {
        return Ok(Some(Authorization::TokenFile(path.to_owned())));
    }
    let options = login_options(properties, "OAuthBearerLoginModule")?;
    let get = |name: &str, option: &str| {
        properties
            .non_empty(&format!("sasl.oauthbearer.{name}"))
            .or(options.get(option).map(String::as_str))
            .unwrap_or("")
    };
    let (id, secret) =
        (get("client.credentials.client.id", "clientId"), get("client.credentials.client.secret", "clientSecret"));
    Grant::new(url, &format!("{id}:{secret}"), get("scope", "scope"), true)
        .map(Authorization::Grant)
        .map_err(|why| format!("{URL}: {why}"))
        .map(Some)
}

/// The options of the login module, from `sasl.jaas.config` or else from the JAAS file.
fn login_options(properties: Properties<'_>, module: &str) -> Result<BTreeMap<String, String>, String> {
    if let Some(config) = properties.non_empty("sasl.jaas.config") {
        return Jaas::parse(config, module).map(|jaas| jaas.options).map_err(|why| format!("sasl.jaas.config: {why}"));
    }
    let Some(path) = properties.non_empty("sasl.jaas.file") else { return Ok(BTreeMap::new()) };
    let file = JaasFile::read(path, &SystemProperties::of_process())?;
    Ok(match file.section(&["KafkaClient"])? {
        Some(section) if module != "OAuthBearerLoginModule" => section.credentials(module),
        section => section.and_then(|section| section.module(module)).map(|jaas| jaas.options).unwrap_or_default(),
    })
}

pub fn read_token(path: &str) -> Result<HeaderValue, String> {
    let read = std::fs::File::open(path).and_then(|file| std::io::read_to_string(file.take(TOKEN_BYTES_MAX)));
    let token = read.map_err(|error| format!("cannot read the token in {path}: {error}"))?;
    header("Bearer", token.trim())
}

fn fixed(scheme: &str, secret: &str) -> Result<Option<Authorization>, String> {
    header(scheme, secret).map(|value| Some(Authorization::Fixed(value)))
}

pub fn header(scheme: &str, secret: &str) -> Result<HeaderValue, String> {
    let secret = if scheme == "Basic" { Base64::encode_string(secret.as_bytes()) } else { secret.to_owned() };
    let value = HeaderValue::try_from(format!("{scheme} {secret}"));
    let mut value = value.map_err(|_| "the bearer token has a character that an HTTP header cannot have")?;
    value.set_sensitive(true);
    Ok(value)
}
