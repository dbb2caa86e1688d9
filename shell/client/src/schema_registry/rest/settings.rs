//! Reads a registry's URLs, credentials and timeouts from client properties, with the names that Confluent's clients use.

use super::authorization::Authorization;
use super::tls::{self, Tls};
pub(super) use crate::http::Url;
use crate::is_loopback;
use crate::sources::{is_setting_name, misspelling_of};
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;
use std::fmt;
use std::time::Duration;

pub const URL_PROPERTY: &str = "schema.registry.url";
const PREFIX: &str = "schema.registry.";
/// These may have the prefix. The registry's `ssl.*` properties must have it.
const NAMES: [&str; 12] = [
    "basic.auth.credentials.source",
    "basic.auth.user.info",
    "bearer.auth.credentials.source",
    "bearer.auth.token",
    "bearer.auth.issuer.endpoint.url",
    "bearer.auth.client.id",
    "bearer.auth.client.secret",
    "bearer.auth.scope",
    "bearer.auth.logical.cluster",
    "bearer.auth.identity.pool.id",
    "http.connect.timeout.ms",
    "http.read.timeout.ms",
];
/// The headers with which Confluent Cloud maps a token to a principal.
const HEADERS: [(&str, &str); 2] = [
    ("bearer.auth.logical.cluster", "target-sr-cluster"),
    ("bearer.auth.identity.pool.id", "confluent-identity-pool-id"),
];

/// Whether a client property is for the registry, and so must be kept from the Kafka client.
pub fn is_registry_property(name: &str) -> bool {
    [PREFIX, "basic.auth.", "bearer.auth."].iter().any(|prefix| name.starts_with(prefix)) || NAMES.contains(&name)
}

/// How to reach a registry over HTTP. The key and trust stores are already loaded.
#[derive(Clone)]
pub struct Settings {
    pub(super) urls: Vec<Url>,
    pub(super) tls: Option<Tls>,
    pub(super) authorization: Option<Authorization>,
    /// For an OAuth token endpoint.
    pub(super) token_tls: Option<Tls>,
    pub(super) headers: HeaderMap,
    pub(super) connect_timeout: Duration,
    pub(super) read_timeout: Duration,
}

/// Client properties, of which the last with a name counts.
#[derive(Clone, Copy)]
pub struct Properties<'a>(pub &'a [(String, String)]);

impl Settings {
    /// For the comma-separated `urls`, or else those of `schema.registry.url`; `None` without either. `properties` may
    /// also have the Kafka client's, whose credentials are used only if a credentials source says to inherit them.
    /// `timeout` is the default for connecting and for each response.
    pub fn new(
        urls: Option<&str>,
        properties: &[(String, String)],
        timeout: Duration,
    ) -> Result<Option<Settings>, String> {
        let properties = Properties(properties);
        let Some(urls) = urls.or(properties.non_empty(URL_PROPERTY)) else { return Ok(None) };
        let parsed: Result<Vec<_>, _> =
            urls.split(',').map(str::trim).filter(|url| !url.is_empty()).map(parse_url).collect();
        let parsed = parsed.map_err(|why| format!("invalid schema registry URL: {why}"))?;
        let (urls, user_infos): (Vec<Url>, Vec<Option<String>>) = parsed.into_iter().unzip();
        if urls.is_empty() || urls.iter().any(|url| url.target.contains('?')) {
            return Err("invalid schema registry URL: expected http[s]://HOST[:PORT][/PATH]".to_owned());
        }
        if user_infos.iter().any(|user_info| *user_info != user_infos[0]) {
            return Err("the schema registry's URLs have different credentials: use basic.auth.user.info".to_owned());
        }
        let authorization = Authorization::of_registry(properties, user_infos[0].as_deref())?;
        Settings::build(urls, properties, PREFIX, authorization, timeout).map(Some)
    }

    /// For the registry of the cluster that `properties` are for, with the Kafka client's TLS and SASL properties unless
    /// those for a registry replace them. Also returns whether the cluster's password is withheld: unlike SCRAM, HTTP would
    /// show it to the network.
    pub fn of_cluster(url: &Url, properties: Properties<'_>, timeout: Duration) -> Result<(Settings, bool), String> {
        let is_scram =
            properties.get("sasl.mechanism").is_some_and(|name| name.to_ascii_uppercase().starts_with("SCRAM"));
        let (authorization, is_withheld) = match Authorization::of_registry(properties, None)? {
            Some(own) => (Some(own), false),
            None if is_scram && !url.is_tls && !is_loopback(&url.host) => (None, true),
            None => (Authorization::of_cluster(properties)?, false),
        };
        let tls_prefix = if properties.has_registry_tls() { PREFIX } else { "" };
        Ok((Settings::build(vec![url.clone()], properties, tls_prefix, authorization, timeout)?, is_withheld))
    }

    /// `tls_prefix` chooses between the registry's `ssl.*` properties and the Kafka client's.
    fn build(
        urls: Vec<Url>,
        properties: Properties<'_>,
        tls_prefix: &'static str,
        authorization: Option<Authorization>,
        timeout: Duration,
    ) -> Result<Settings, String> {
        properties.check_names()?;
        let tls = urls.iter().any(|url| url.is_tls).then(|| Tls::new(properties, tls_prefix)).transpose()?;
        let token_tls = match &authorization {
            Some(Authorization::Grant(grant)) if grant.url.is_tls => {
                Some(Tls::new(properties, if grant.is_inherited { "" } else { PREFIX })?)
            }
            Some(_) | None => None,
        };
        if tls.is_none() && token_tls.is_none() && properties.has_registry_tls() {
            return Err(format!("{PREFIX}ssl.* requires TLS: use a schema registry URL with https://"));
        }
        let mut headers = HeaderMap::new();
        for (name, header) in HEADERS {
            let Some(value) = properties.of_registry(name) else { continue };
            let value = HeaderValue::from_str(value).map_err(|_| format!("{name} has an invalid character"))?;
            headers.insert(HeaderName::from_static(header), value);
        }
        let timeout = |name: &str| match properties.of_registry(name).map(str::parse::<u32>) {
            None => Ok(timeout),
            Some(Ok(ms @ 1..)) => Ok(Duration::from_millis(ms.into())),
            Some(_) => Err(format!("{name}: expected a positive number of milliseconds")),
        };
        let (connect_timeout, read_timeout) = (timeout("http.connect.timeout.ms")?, timeout("http.read.timeout.ms")?);
        Ok(Settings { urls, tls, authorization, token_tls, headers, connect_timeout, read_timeout })
    }

    #[must_use]
    pub fn without_authorization(&self) -> Settings {
        Settings { authorization: None, ..self.clone() }
    }

    /// Whether requests have a password or a token.
    pub fn has_authorization(&self) -> bool {
        self.authorization.is_some()
    }

    /// The URLs, without credentials.
    pub fn name(&self) -> String {
        self.urls.iter().map(Url::to_string).collect::<Vec<_>>().join(",")
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Settings").field("urls", &self.name()).finish_non_exhaustive()
    }
}

/// Also returns its `USER:PASSWORD`. An error does not quote the text, which may have a password.
pub fn parse_url(text: &str) -> Result<(Url, Option<String>), String> {
    // An unencoded `/`, `?` or `#` in a password ends the authority early.
    let parsed = Url::parse(text).filter(|(url, _)| !url.target.contains('@') && !text.contains('#'));
    let (url, user_info) = parsed.ok_or("expected http[s]://HOST[:PORT][/PATH], with any password percent-encoded")?;
    Ok((url, user_info.map(|user_info| percent_decode_str(&user_info).decode_utf8_lossy().into_owned())))
}

impl<'a> Properties<'a> {
    pub fn get(self, name: &str) -> Option<&'a str> {
        self.0.iter().rfind(|(known, _)| known == name).map(|(_, value)| value.trim())
    }

    pub fn non_empty(self, name: &str) -> Option<&'a str> {
        self.get(name).filter(|value| !value.is_empty())
    }

    /// One of `NAMES`, with or without the prefix.
    pub fn of_registry(self, name: &str) -> Option<&'a str> {
        self.non_empty(&format!("{PREFIX}{name}")).or(self.non_empty(name))
    }

    pub fn has_registry_tls(self) -> bool {
        self.0.iter().any(|(name, _)| name.starts_with("schema.registry.ssl."))
    }

    fn check_names(self) -> Result<(), String> {
        let prefixed = NAMES.iter().chain(&tls::NAMES).chain(&["url"]).map(|name| format!("{PREFIX}{name}"));
        let known: Vec<String> = prefixed.chain(NAMES.map(str::to_owned)).collect();
        let mut names = self.0.iter().map(|(name, _)| name);
        let Some(unknown) = names.find(|name| is_registry_property(name) && !known.contains(name)) else {
            return Ok(());
        };
        // Without a separator, the name runs on into its value.
        let shown = if is_setting_name(unknown) { unknown } else { "(not shown, because it may be part of a secret)" };
        Err(match misspelling_of(unknown, known.iter().map(String::as_str)) {
            Some(suggestion) => format!("unsupported schema registry property {shown}: did you mean {suggestion}?"),
            None => format!("unsupported schema registry property {shown}: remove it"),
        })
    }
}
