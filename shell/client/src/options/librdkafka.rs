//! Translates librdkafka's option names, values and defaults. Any other option keeps its meaning from the table.

use super::value::{choice, number};
use super::{CONSUMER, PRODUCER, Settings, table};
use crate::LibrdkafkaPartitioner;
use client::{Codec, GroupProtocol};

const RENAMED: &[(&str, &str)] = &[
    ("metadata.broker.list", "bootstrap.servers"),
    ("topic.metadata.refresh.interval.ms", "metadata.max.age.ms"),
    ("socket.send.buffer.bytes", "send.buffer.bytes"),
    ("socket.receive.buffer.bytes", "receive.buffer.bytes"),
    ("socket.timeout.ms", "request.timeout.ms"),
    ("sasl.mechanisms", "sasl.mechanism"),
    ("sasl.oauthbearer.client.id", "sasl.oauthbearer.client.credentials.client.id"),
    ("sasl.oauthbearer.client.secret", "sasl.oauthbearer.client.credentials.client.secret"),
    ("ssl.ca.location", "ssl.truststore.location"),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.location", "ssl.keystore.certificate.chain"),
    ("ssl.certificate.pem", "ssl.keystore.certificate.chain"),
    ("ssl.key.location", "ssl.keystore.key"),
    ("ssl.key.pem", "ssl.keystore.key"),
    ("message.max.bytes", "max.request.size"),
    ("max.in.flight", "max.in.flight.requests.per.connection"),
    ("queue.buffering.max.kbytes", "buffer.memory"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("message.send.max.retries", "retries"),
    ("message.timeout.ms", "delivery.timeout.ms"),
    ("compression.codec", "compression.type"),
    ("request.required.acks", "acks"),
    ("fetch.wait.max.ms", "fetch.max.wait.ms"),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes"),
];

/// Where they differ from the table's. Each applies to the clients that have the option.
const DEFAULTS: &[(&str, &str)] = &[
    ("client.id", "rdkafka"),
    ("socket.connection.setup.timeout.ms", "30000"),
    ("connections.max.idle.ms", "-1"),
    ("reconnect.backoff.ms", "100"),
    ("reconnect.backoff.max.ms", "10000"),
    ("allow.auto.create.topics", "false"),
    ("isolation.level", "read_committed"),
    ("max.request.size", "1000000"),
    ("buffer.memory", "1073741824"),
    ("delivery.timeout.ms", "300000"),
];

/// Options without an equivalent: the only value that describes this client, if any, and what to do about another.
const FIXED: &[(&str, Option<&str>, &str)] = &[
    ("api.version.request", Some("true"), "versions are always negotiated"),
    ("socket.nagle.disable", Some("true"), "Nagle's algorithm is always off"),
    ("socket.keepalive.enable", Some("false"), "set connections.max.idle.ms"),
    ("broker.address.family", Some("any"), "every address is tried"),
    ("enable.ssl.certificate.verification", Some("true"), "set ssl.ca.location"),
    ("sasl.oauthbearer.method", Some("oidc"), "use `token_supplier`"),
    ("statistics.interval.ms", Some("0"), "read `metrics` and `broker_stats`"),
    ("debug", None, "subscribe to the `tracing` events"),
    ("log_level", None, "subscribe to the `tracing` events"),
    ("queue.buffering.max.messages", None, "set queue.buffering.max.kbytes"),
    ("batch.num.messages", None, "set batch.size"),
    ("queued.min.messages", None, "set fetch.max.bytes"),
    ("queued.max.messages.kbytes", None, "set fetch.max.bytes"),
    ("sasl.kerberos.principal", None, "set sasl.jaas.config"),
    ("sasl.kerberos.keytab", None, "set sasl.jaas.config"),
];

pub(super) fn parse(clients: u8, options: &[(String, String)]) -> Result<Settings, String> {
    let mut settings = Settings::new();
    let applies = |name: &str| table::TABLE.iter().any(|row| row.name == name && row.clients & clients != 0);
    for (name, value) in DEFAULTS.iter().filter(|(name, _)| applies(name)) {
        settings.set(clients, name, value)?;
    }
    settings.given.clear();
    settings.producer.partitioning = LibrdkafkaPartitioner::default().into();
    // A level depends on the codec.
    let (levels, others): (Vec<_>, Vec<_>) = options.iter().partition(|(name, _)| name == "compression.level");
    for (name, value) in others.into_iter().chain(levels) {
        let with_name = |why: String| if why.contains(name) || !is_own(name) { why } else { format!("{name}: {why}") };
        set(&mut settings, clients, name, value).map_err(with_name)?;
    }
    adjust(&mut settings, clients)?;
    Ok(settings)
}

/// An unknown name may be part of a secret.
fn is_own(name: &str) -> bool {
    RENAMED.iter().any(|(theirs, _)| *theirs == name) || matches!(name, "partitioner" | "enable.auto.offset.store")
}

fn set(settings: &mut Settings, clients: u8, name: &str, value: &str) -> Result<(), String> {
    if let Some((_, only, instead)) = FIXED.iter().find(|(fixed, ..)| *fixed == name) {
        let is_met = only.is_some_and(|only| only.eq_ignore_ascii_case(value));
        return if is_met { Ok(()) } else { Err(format!("{name}={value} is not supported: {instead}")) };
    }
    match name {
        "partitioner" if clients == PRODUCER => {
            settings.producer.partitioning = choice(value, LibrdkafkaPartitioner::NAMED)?.into();
        }
        "enable.auto.offset.store" if clients == CONSUMER => {
            settings.stores_offsets_manually = choice(value, &[("true", false), ("false", true)])?;
        }
        "enable.partition.eof" if clients == CONSUMER => {
            settings.reports_partition_ends = choice(value, &[("true", true), ("false", false)])?;
        }
        "allow.auto.create.topics" if clients == PRODUCER => {
            let allows = choice(value, &[("true", true), ("false", false)]);
            settings.cluster.allow_auto_create_topics = allows.map_err(|why| format!("{name}: {why}"))?;
        }
        "compression.level" if clients == PRODUCER => match settings.producer.codec.0 {
            _ if value == "-1" => {}
            Codec::None | Codec::Snappy => return Err(format!("{name} requires gzip, lz4 or zstd")),
            codec @ (Codec::Gzip | Codec::Lz4 | Codec::Zstd) => {
                settings.set(clients, &format!("compression.{codec}.level"), value)?;
            }
        },
        // The system's CAs are the default.
        "ssl.ca.location" if value == "probe" => {}
        _ => {
            store_type(name).into_iter().try_for_each(|(name, value)| settings.set(clients, name, value))?;
            let ours = RENAMED.iter().find(|(theirs, _)| *theirs == name).map_or(name, |(_, ours)| ours);
            settings.set(clients, ours, &translate(name, value)?)?;
        }
    }
    Ok(())
}

fn store_type(name: &str) -> Option<(&'static str, &'static str)> {
    match name {
        "ssl.ca.location" | "ssl.ca.pem" => Some(("ssl.truststore.type", "PEM")),
        "ssl.key.location" | "ssl.key.pem" => Some(("ssl.keystore.type", "PEM")),
        "ssl.keystore.location" => Some(("ssl.keystore.type", "PKCS12")),
        _ => None,
    }
}

fn translate(name: &str, value: &str) -> Result<String, String> {
    Ok(match (name, value.to_ascii_lowercase().as_str()) {
        ("bootstrap.servers" | "metadata.broker.list", _) => {
            Vec::from_iter(value.split([',', ' ']).filter(|it| !it.is_empty()).map(with_port)).join(",")
        }
        ("auto.offset.reset", "smallest" | "beginning") => "earliest".into(),
        ("auto.offset.reset", "largest" | "end") => "latest".into(),
        ("auto.offset.reset", "error") => "none".into(),
        ("ssl.endpoint.identification.algorithm", "none") => String::new(),
        ("socket.send.buffer.bytes" | "socket.receive.buffer.bytes" | "connections.max.idle.ms", "0") => "-1".into(),
        ("message.timeout.ms" | "delivery.timeout.ms" | "auto.commit.interval.ms", "0") => i32::MAX.to_string(),
        ("queue.buffering.max.kbytes", _) => (number(value, 1..=u64::from(u32::MAX))? << 10).to_string(),
        ("queue.buffering.max.ms" | "linger.ms", _) if let Ok(ms) = value.parse::<f64>() => ms.ceil().to_string(),
        ("ssl.certificate.location" | "ssl.key.location", _) => {
            std::fs::read_to_string(value).map_err(|error| format!("cannot read the file: {error}"))?
        }
        _ => value.to_owned(),
    })
}

fn with_port(address: &str) -> String {
    let has_port = address.rsplit_once(':').is_some_and(|(_, port)| !port.ends_with(']') && !port.starts_with('/'));
    if has_port { address.to_owned() } else { format!("{address}:9092") }
}

/// The defaults that depend on other options.
fn adjust(settings: &mut Settings, clients: u8) -> Result<(), String> {
    let Settings { cluster, producer, given, group, .. } = settings;
    if !given.contains("enable.idempotence") {
        producer.idempotent = producer.transactional_id.is_some();
    }
    // librdkafka allows a delivery timeout below the request timeout.
    if given.contains("delivery.timeout.ms") {
        let left_ms = producer.delivery_timeout_ms.saturating_sub(producer.linger_ms).max(1);
        cluster.request_timeout_ms = cluster.request_timeout_ms.min(left_ms);
    }
    const STRATEGY: &str = "partition.assignment.strategy";
    if clients == CONSUMER && group.protocol == GroupProtocol::Classic && !given.contains(STRATEGY) {
        settings.set(clients, STRATEGY, "range,roundrobin")?;
    }
    Ok(())
}
