//! Reads a source's client properties file. It may be an application's or a vendor's, with options that a link does not need.
//!
//! Errors reach clients that cannot read the file, so they name options without their values.
//!
//! The file is read again after a connection failure. The metadata stores only its name.

use operations::schemas::is_registry_property;
use server::diagnostics::without_url_secrets;
use std::path::Path;
use vltava_client::sources::{Providers, misspelling_of, parse_options, read_properties_text, resolve_all};
use vltava_client::{ADMIN, AdminConfig, NodeId, definitions};

pub const DIRECTORY: &str = "vltava.mirror.sources.dir";
const BOOTSTRAP: &str = "bootstrap.servers";
/// The client refuses an unknown option with one of these prefixes.
const SECURITY_PREFIXES: [&str; 5] = ["security.", "ssl.", "sasl.", "enable.ssl.", "enable.sasl."];
/// A file with one of these options is for librdkafka.
const LIBRDKAFKA_OPTIONS: [&str; 8] = [
    "metadata.broker.list",
    "sasl.mechanisms",
    "sasl.oauthbearer.method",
    "ssl.ca.location",
    "ssl.ca.pem",
    "ssl.key.location",
    "ssl.key.pem",
    "enable.ssl.certificate.verification",
];

type Properties = Vec<(String, String)>;

pub struct SourceFile {
    /// The path and the broker, for messages.
    place: String,
    properties: Properties,
}

impl SourceFile {
    pub fn read(directory: &Path, name: &str, broker: NodeId) -> Result<SourceFile, String> {
        mirror::Spec::validate_name("source", name)?;
        let path = directory.join(format!("{name}.properties"));
        let place = format!("{} on broker {broker}", path.display());
        // Opening a pipe would block all links.
        if path.exists() && !path.is_file() {
            return Err(format!("{place} is not a regular file"));
        }
        let text = read_properties_text(&path)
            .map_err(|why| format!("cannot read {place}: {why}; every broker needs this file in {DIRECTORY}"))?;
        SourceFile::parse(place, &text)
    }

    fn parse(place: String, text: &str) -> Result<SourceFile, String> {
        let parsed = parse_options(text).map_err(|why| format!("{place}: {why}"))?;
        let properties = parsed.into_iter().map(|(name, value)| (name, value.trim().to_owned())).collect();
        Ok(SourceFile { place, properties })
    }

    /// The options for the source's brokers and its registry, with the values from config providers.
    pub fn resolved(&self) -> Result<Properties, String> {
        self.select(|name| is_for_brokers(name) || is_registry_property(name))
    }

    pub fn admin_config(&self) -> Result<AdminConfig, String> {
        let mut options = self.select(is_for_brokers)?;
        // In Java this is only the highest version to offer.
        options
            .retain(|(name, value)| name != "ssl.protocol" || !["TLS", "TLSv1.2", "TLSv1.3"].contains(&value.as_str()));
        for (_, servers) in options.iter_mut().filter(|(name, _)| name == BOOTSTRAP) {
            *servers = without_schemes(servers);
        }
        let config = if options.iter().any(|(name, _)| LIBRDKAFKA_OPTIONS.contains(&name.as_str())) {
            let id = ("client.id".to_owned(), AdminConfig::default().options.client_id);
            AdminConfig::from_librdkafka([id].into_iter().chain(options.clone())).map_err(|error| error.to_string())
        } else {
            AdminConfig::from_map(options.clone()).map_err(|error| error.to_string())
        };
        config.map_err(|why| self.problem(&without_values(why, &options)))
    }

    pub fn problem(&self, why: &str) -> String {
        format!("{}: {}", self.place, without_url_secrets(why))
    }

    fn select(&self, is_wanted: impl Fn(&str) -> bool) -> Result<Properties, String> {
        let mut options = self.properties.clone();
        options.retain(|(name, _)| Providers::owns(name) || is_wanted(name));
        resolve_all(&mut options).map_err(|error| self.problem(&error.redacted().to_string()))?;
        Ok(options)
    }
}

fn is_for_brokers(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let is_security = |name: &str| SECURITY_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    let known = || definitions(ADMIN).map(|known| known.name);
    // Ignoring a misspelled security option could turn TLS off.
    let is_known = known().chain(LIBRDKAFKA_OPTIONS).any(|known| known == name)
        || misspelling_of(&name, known().filter(|known| is_security(known))).is_some();
    (is_security(&name) || is_known) && name != "enable.metrics.push"
}

/// Java's client ignores the scheme in `SASL_SSL://HOST:PORT`.
fn without_schemes(servers: &str) -> String {
    let servers = servers.split(',').map(str::trim).filter(|server| !server.is_empty());
    Vec::from_iter(servers.map(|server| server.split_once("://").map_or(server, |(_, address)| address))).join(",")
}

/// The client quotes an invalid value, which may be a misplaced secret.
fn without_values(message: String, options: &Properties) -> String {
    let quoted = options.iter().find(|(name, _)| message.contains(&format!("{name}=")) && message.starts_with(name));
    let Some((name, value)) = quoted else { return message };
    let why = message.strip_prefix(&format!("{name}={}: ", value.trim()));
    match why.filter(|why| why.starts_with("expected ") || name.ends_with(".location")) {
        Some(why) => format!("{name}: {why}"),
        None if name == BOOTSTRAP => format!("{name}: expected a list of HOST:PORT"),
        None => format!(
            "{name}: the value is not supported, or needs another option. For details, pass the file to `vltava doctor --command-config`"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "bootstrap.servers=SASL_SSL://source:9092 \r\nsecurity.protocol=SASL_SSL\r\nsasl.mechanism=PLAIN\r\n\
        sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username='KEY' password='hunter2';\r\n";

    fn config(text: &str) -> Result<AdminConfig, String> {
        SourceFile::parse("FILE".to_owned(), text)?.admin_config()
    }

    #[test]
    fn files_of_applications_are_accepted() {
        let java = format!(
            "\u{feff}{PLAIN}client.dns.lookup=use_all_dns_ips\nsession.timeout.ms=45000\nacks=all\nssl.protocol=TLSv1.2\n\
             value.serializer=io.confluent.kafka.serializers.KafkaAvroSerializer\ngroup.id=${{env:GROUP}}\n\
             schema.registry.url=https://registry\nbasic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=a:b"
        );
        let librdkafka = "bootstrap.servers=source:9092\nsecurity.protocol=SASL_SSL\nsasl.mechanisms=PLAIN\n\
                          sasl.username=KEY\nsasl.password=hunter2\nsession.timeout.ms=45000";
        for text in [java.as_str(), librdkafka] {
            assert_eq!(config(text).map(|it| it.options.bootstrap), Ok(vec![("source".to_owned(), 9092)]));
        }
    }

    #[test]
    fn errors_name_the_option_without_its_value() {
        for (line, expected) in [
            ("ssl.pinned.key=hunter2", "unknown option ssl.pinned.key"),
            ("securty.protocol=hunter2", "did you mean security.protocol?"),
            ("sasl.mechanism=PLAIN hunter2", "sasl.mechanism: expected one of"),
            ("bootstrap.servers=me:hunter2@source:9092", "expected a list of HOST:PORT"),
            ("ssl.enabled.protocols=hunter2", "ssl.enabled.protocols: the value is not supported"),
            ("ssl.truststore.location=hunter2", "ssl.truststore.location: No such file"),
            ("sasl.jaas.config=hunter2", "sasl.jaas.config"),
            ("config.providers=env\nssl.key.password=${env:A:-hunter2}", "ssl.key.password: cannot resolve"),
        ] {
            let error = config(&format!("{PLAIN}{line}")).expect_err(line);
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
        let clean = without_url_secrets("https://a:b@idp/token?key=c is down");
        assert_eq!(clean, "https://(withheld)@idp/token?(withheld) is down");
    }
}
