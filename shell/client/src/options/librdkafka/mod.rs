//! Translates librdkafka's option names, values and defaults. Any other option keeps its meaning from the table.

pub(super) mod catalog;
mod ignored;

use super::value::{choice, number};
use super::{ADMIN, CONSUMER, PRODUCER, Settings, table, unknown};
use crate::LibrdkafkaPartitioner;
use crate::connector::Family;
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
    ("batch.size", "1000000"),
    ("delivery.timeout.ms", "300000"),
];

/// The defaults of a producer's options that the table lacks, or has with another meaning.
const PRODUCER_DEFAULTS: &[(&str, &str)] = &[
    ("queue.buffering.max.messages", "100000"),
    ("batch.num.messages", "10000"),
    ("request.timeout.ms", "30000"),
    ("topic.metadata.propagation.max.ms", "30000"),
];
const SOCKET_TIMEOUT_MS_DEFAULT: u64 = 60_000;

/// What to use instead of the options with these prefixes, where they have no equivalent.
const ALTERNATIVES: &[(&str, &str)] = &[
    ("api.version.", "versions are always negotiated, so remove it"),
    ("enable.ssl.certificate.verification", "set ssl.ca.location"),
    ("https.ca.", "add the CA to ssl.ca.location"),
    ("sasl.oauthbearer.", "use `token_supplier`"),
    ("enable.sasl.oauthbearer.", "use `token_supplier`"),
    ("log", "subscribe to the `tracing` events"),
    ("queue.buffering.backpressure.threshold", "set max.in.flight"),
    ("delivery.report.only.error", "ignore the successes in the callback of `send_with`"),
    ("receive.message.max.bytes", "set fetch.max.bytes"),
    ("fetch.error.backoff.ms", "set retry.backoff.ms"),
    ("topic.metadata.refresh.fast.", "set retry.backoff.ms"),
    ("topic.metadata.propagation.max.ms", "a consumer waits until its topics exist, so remove it"),
    ("auto.commit.enable", "set enable.auto.commit"),
];

/// They depend on other options, so they are applied last.
const DEPENDENT: [&str; 2] = ["compression.level", "queued.max.messages.kbytes"];

pub(super) fn parse(clients: u8, options: &[(String, String)]) -> Result<Settings, String> {
    let mut settings = Settings::new();
    let applies = |name: &str| table::TABLE.iter().any(|row| row.name == name && row.clients & clients != 0);
    for (name, value) in DEFAULTS.iter().filter(|(name, _)| applies(name)) {
        settings.set(clients, name, value)?;
    }
    if clients == PRODUCER {
        PRODUCER_DEFAULTS.iter().try_for_each(|(name, value)| set(&mut settings, clients, name, value))?;
    }
    if clients != ADMIN {
        settings.cluster.request_timeout_ms = SOCKET_TIMEOUT_MS_DEFAULT;
    }
    settings.given.clear();
    settings.producer.partitioning = LibrdkafkaPartitioner::default().into();
    let is_last = |index: &usize| options[index + 1..].iter().all(|(later, _)| *later != options[*index].0);
    let mut ordered = Vec::from_iter((0..options.len()).filter(is_last).map(|index| &options[index]));
    ordered.sort_by_key(|(name, _)| DEPENDENT.contains(&name.as_str()));
    for (name, value) in ordered {
        let value = catalog::normalized(name, value);
        let is_default = catalog::is_default(name, value);
        if ignored::is_for_others(clients, name) {
            if !is_default {
                tracing::warn!("{name} does not apply to this type of client, and is ignored as in librdkafka");
            }
        } else if ignored::has_no_effect(clients, name, value) {
            continue;
        } else if is_default {
            set_default(&mut settings, clients, name, value);
        } else if is_in_table(name) || catalog::names().any(|known| known == name) {
            let with_name = |why: String| if why.contains(name) { why } else { format!("{name}: {why}") };
            set(&mut settings, clients, name, value).map_err(with_name)?;
        } else {
            return Err(unknown(clients, name, value, &Vec::from_iter(catalog::names())));
        }
    }
    adjust(&mut settings, clients)?;
    Ok(settings)
}

fn is_in_table(name: &str) -> bool {
    table::TABLE.iter().any(|row| row.name == name)
}

fn renamed(name: &str) -> &str {
    RENAMED.iter().find(|(theirs, _)| *theirs == name).map_or(name, |(_, ours)| ours)
}

/// A default takes effect where this client has the option, and does not count as given, so it conflicts with nothing.
fn set_default(settings: &mut Settings, clients: u8, name: &str, value: &str) {
    let ours = renamed(name);
    // These would override what another option says.
    let yields = matches!(name, "metadata.max.age.ms" | "queued.max.messages.kbytes" | "sasl.kerberos.principal");
    if value.is_empty() || yields || given_limit(settings, ours).is_some() {
        return;
    }
    let given = settings.given.clone();
    let is_applied = set(settings, clients, name, value).is_ok();
    // Unless these two are given, they are derived from other options.
    if !(is_applied && matches!(ours, "enable.idempotence" | "delivery.timeout.ms")) {
        settings.given = given;
    }
}

/// The value so far of a limit that stands for two distinct options of librdkafka. The lower one applies.
fn given_limit(settings: &Settings, ours: &str) -> Option<u64> {
    let limit = match ours {
        "request.timeout.ms" => settings.cluster.request_timeout_ms,
        "metadata.max.age.ms" => settings.cluster.metadata_max_age_ms,
        _ => return None,
    };
    settings.given.contains(ours).then_some(limit)
}

fn set(settings: &mut Settings, clients: u8, name: &str, value: &str) -> Result<(), String> {
    let boolean = || choice(value, &[("true", true), ("false", false)]);
    match name {
        "partitioner" if clients == PRODUCER => {
            settings.producer.partitioning = choice(value, LibrdkafkaPartitioner::NAMED)?.into();
        }
        "enable.auto.offset.store" if clients == CONSUMER => settings.stores_offsets_manually = !boolean()?,
        "enable.partition.eof" if clients == CONSUMER => settings.reports_partition_ends = boolean()?,
        "allow.auto.create.topics" if clients == PRODUCER => settings.cluster.allow_auto_create_topics = boolean()?,
        "queued.max.messages.kbytes" if clients == CONSUMER => {
            let bytes = number(value, 1..=i32::MAX >> 10)? << 10;
            settings.consumer.fetch_bytes_max = settings.consumer.fetch_bytes_max.min(bytes);
        }
        "fetch.error.backoff.ms" if clients == CONSUMER => {
            settings.consumer.fetch_error_backoff_ms = Some(number(value, 0..=300_000)?);
        }
        "queue.buffering.max.messages" => {
            settings.producer.buffer_records_max =
                if value == "0" { usize::MAX } else { number(value, 1..=usize::MAX)? };
        }
        "batch.num.messages" => settings.producer.batch_records_max = number(value, 1..=1_000_000)?,
        "sticky.partitioning.linger.ms" => settings.producer.sticky_linger_ms = Some(number(value, 0..=900_000)?),
        // Only the broker enforces it.
        "request.timeout.ms" if clients == PRODUCER => {
            settings.producer.ack_timeout_ms = Some(number(value, 1..=900_000)?);
        }
        "topic.metadata.propagation.max.ms" if clients == PRODUCER => {
            settings.producer.missing_topic_ms_max = Some(number(value, 0..=3_600_000)?);
        }
        "log.connection.close" => settings.dialer.hides_disconnects = !boolean()?,
        "socket.nagle.disable" => settings.dialer.tcp.nodelay = boolean()?,
        "broker.address.family" => {
            settings.dialer.tcp.family =
                choice(value, &[("any", Family::Any), ("v4", Family::V4), ("v6", Family::V6)])?;
        }
        // The endpoint URL selects the method. Without one, the client needs a token supplier to start.
        "sasl.oauthbearer.method" => {
            choice(value, &[("default", ()), ("oidc", ())])?;
        }
        "sasl.oauthbearer.extensions" => {
            settings.security.sasl.extensions = value.split(',').map(extension).collect::<Result<_, _>>()?;
            settings.given.insert("sasl.oauthbearer.extensions");
        }
        "sasl.kerberos.principal" => {
            settings.security.sasl.kerberos_principal = Some(value.to_owned());
            settings.given.insert("sasl.kerberos.principal");
        }
        "sasl.kerberos.keytab" => {
            settings.security.sasl.kerberos_keytab = Some(value.to_owned());
            settings.security.sasl.kerberos_principal.get_or_insert_with(|| "kafkaclient".to_owned());
            settings.given.insert("sasl.kerberos.keytab");
        }
        "compression.level" => match (settings.producer.codec.0, number(value, -1..=22)?) {
            (_, -1) | (Codec::None | Codec::Snappy, _) | (Codec::Lz4, 0) => {}
            (Codec::Gzip, level) => settings.set(clients, "compression.gzip.level", &level.min(9).to_string())?,
            (codec @ (Codec::Lz4 | Codec::Zstd), _) => {
                settings.set(clients, &format!("compression.{codec}.level"), value)?;
            }
        },
        // The system's CAs are the default.
        "ssl.ca.location" if value == "probe" => {}
        _ => set_in_table(settings, clients, name, value)?,
    }
    Ok(())
}

fn set_in_table(settings: &mut Settings, clients: u8, name: &str, value: &str) -> Result<(), String> {
    let ours = renamed(name);
    if !is_in_table(ours) {
        let instead = ALTERNATIVES.iter().find(|(prefix, _)| name.starts_with(prefix)).map_or("remove it", |it| it.1);
        // The value may be a secret.
        return Err(format!("this client accepts {name} only at its default value: {instead}"));
    }
    store_type(name).into_iter().try_for_each(|(name, value)| settings.set(clients, name, value))?;
    let value = translate(name, value)?;
    if given_limit(settings, ours).is_some_and(|limit| value.parse().is_ok_and(|new: u64| new > limit)) {
        return Ok(());
    }
    settings.set(clients, ours, &value)
}

fn extension(pair: &str) -> Result<(String, String), String> {
    let (name, value) = pair.split_once('=').ok_or("expected NAME=VALUE,NAME=VALUE")?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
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
        ("topic.metadata.refresh.interval.ms", "-1" | "0") => i32::MAX.to_string(),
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
    let Settings { cluster, producer, given, group, security, .. } = settings;
    if !given.contains("enable.idempotence") {
        producer.idempotent = producer.transactional_id.is_some();
    }
    if producer.idempotent && !given.contains("max.in.flight.requests.per.connection") {
        producer.in_flight_max = producer.in_flight_max.min(5);
    }
    let sasl = &mut security.sasl;
    if sasl.kerberos_service.is_empty() && sasl.jaas.0.is_empty() && sasl.jaas_file.is_empty() {
        sasl.kerberos_service = "kafka".to_owned();
    }
    producer.batch_bytes = producer.batch_bytes.min(producer.request_bytes_max);
    producer.sticky_linger_ms.get_or_insert(producer.linger_ms.saturating_mul(2));
    if producer.transactional_id.is_some() {
        producer.delivery_timeout_ms = producer.delivery_timeout_ms.min(producer.transaction_timeout_ms);
    }
    if clients == PRODUCER {
        // librdkafka allows a delivery timeout below the request timeout.
        let left_ms = producer.delivery_timeout_ms.saturating_sub(producer.linger_ms).max(1);
        cluster.request_timeout_ms = cluster.request_timeout_ms.min(left_ms);
    }
    // In librdkafka, a record waits for its topic's metadata until its delivery timeout.
    if !given.contains("max.block.ms") {
        producer.block_ms_max = producer.delivery_timeout_ms;
    }
    const STRATEGY: &str = "partition.assignment.strategy";
    if clients == CONSUMER && group.protocol == GroupProtocol::Classic && !given.contains(STRATEGY) {
        settings.set(clients, STRATEGY, "range,roundrobin")?;
    }
    Ok(())
}
