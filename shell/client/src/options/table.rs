//! The table of client options, with defaults, descriptions and parsers, and the list of unsupported options with
//! alternatives.

use super::value::*;
use super::{Settings, partitioner_registry};
use crate::admin::addresses;
use crate::security::kerberos::Renewal;
use crate::security::{Kind as StoreKind, Secret, ssl_options, tls};
use client::{
    AcknowledgementMode, Acks, AcquireMode, Assignor, AutoOffsetReset, Codec, GroupProtocol, SaslMechanism, Text,
};

/// Selects producer options in [`definitions`](crate::definitions).
pub const PRODUCER: u8 = 1;
/// Selects consumer options in [`definitions`](crate::definitions).
pub const CONSUMER: u8 = 2;
/// Selects admin client options in [`definitions`](crate::definitions).
pub const ADMIN: u8 = 4;
/// Selects share consumer options in [`definitions`](crate::definitions).
pub const SHARE_CONSUMER: u8 = 8;
const CONSUMERS: u8 = CONSUMER | SHARE_CONSUMER;
const ALL: u8 = PRODUCER | CONSUMERS | ADMIN;

/// The definition of a client option.
#[derive(Clone, Copy)]
pub struct Definition {
    /// The option's name, such as `linger.ms`.
    pub name: &'static str,
    /// The client types that accept it: a bit mask of [`PRODUCER`], [`CONSUMER`], [`SHARE_CONSUMER`] and [`ADMIN`].
    pub clients: u8,
    /// The default, as written in a properties file.
    pub default: &'static str,
    /// A one-line description.
    pub help: &'static str,
    kind: Kind,
}

type Field<T> = fn(&mut Settings) -> &mut T;

/// The type of an option's value, and the field that it sets.
#[derive(Clone, Copy)]
enum Kind {
    Ms(Field<u64>),
    /// A number of bytes.
    Bytes(Field<usize>),
    /// A number in a range.
    Number(Field<i32>, i32, i32),
    Boolean(Field<bool>),
    /// The size of a socket buffer, or -1 for the OS default.
    Buffer(Field<Option<u32>>),
    Text(Field<String>),
    /// As `Text`, but never printed.
    Hidden(Field<Secret>),
    Other(fn(&mut Settings, &str) -> Result<(), String>),
}

impl Definition {
    pub(super) fn set(&self, settings: &mut Settings, text: &str) -> Result<(), String> {
        match self.kind {
            Kind::Ms(field) => put(field(settings), number(text, 0..=u64::MAX >> 1)),
            Kind::Bytes(field) => put(field(settings), number(text, 0..=usize::MAX >> 1)),
            Kind::Number(field, min, max) => put(field(settings), number(text, min..=max)),
            Kind::Boolean(field) => put(field(settings), choice(text, &[("true", true), ("false", false)])),
            Kind::Buffer(field) if text == "-1" => put(field(settings), Ok(None)),
            Kind::Buffer(field) => put(field(settings), number(text, 0..=i32::MAX.cast_unsigned()).map(Some)),
            Kind::Text(field) => put(field(settings), Ok(text.to_owned())),
            Kind::Hidden(field) => put(field(settings), Ok(Secret(text.to_owned()))),
            Kind::Other(set) => set(settings, text),
        }
    }
}

const fn row(name: &'static str, clients: u8, default: &'static str, kind: Kind, help: &'static str) -> Definition {
    Definition { name, clients, default, help, kind }
}

use Kind::{Boolean, Buffer, Bytes, Hidden, Ms, Number, Other, Text as Str};

#[rustfmt::skip]
pub const TABLE: &[Definition] = &[
    // Common options.
    row("bootstrap.servers", ALL, "", Other(|s, v| put(&mut s.cluster.bootstrap, addresses(v).map_err(|e| e.to_string()))),
        "Brokers for the initial connection, as HOST:PORT,HOST:PORT"),
    row("client.id", ALL, "vltava", Other(|s, v| put(&mut s.cluster.client_id, Ok(v.to_owned()))),
        "Identifies this client in broker logs, metrics and quotas"),
    row("client.dns.lookup", ALL, "use_all_dns_ips", Other(|_, v| only(v, &["use_all_dns_ips"],
        "for Kerberos, set dns_canonicalize_hostname in krb5.conf and remove this option")),
        "DNS lookup mode; every address of a host name is tried"),
    row("request.timeout.ms", ALL, "30000", Ms(|s| &mut s.cluster.request_timeout_ms), "Timeout for one request"),
    row("default.api.timeout.ms", CONSUMERS | ADMIN, "60000", Ms(|s| &mut s.cluster.api_timeout_ms), "Timeout for an admin call, offset lookup or commit, including retries"),
    row("retry.backoff.ms", ALL, "100", Ms(|s| &mut s.cluster.retry_backoff_ms.0), "Initial retry backoff"),
    row("retry.backoff.max.ms", ALL, "1000", Ms(|s| &mut s.cluster.retry_backoff_ms.1), "Maximum retry backoff"),
    row("reconnect.backoff.ms", ALL, "50", Ms(|s| &mut s.cluster.reconnect_backoff_ms.0), "Initial reconnect backoff"),
    row("reconnect.backoff.max.ms", ALL, "1000", Ms(|s| &mut s.cluster.reconnect_backoff_ms.1), "Maximum reconnect backoff"),
    row("socket.connection.setup.timeout.ms", ALL, "10000", Ms(|s| &mut s.cluster.connect_timeout_ms),
        "Initial timeout for establishing a connection"),
    row("socket.connection.setup.timeout.max.ms", ALL, "30000", Ms(|s| &mut s.cluster.connect_timeout_ms_max),
        "Maximum connection timeout after repeated failures"),
    row("connections.max.idle.ms", ALL, "540000", Other(|s, v| put(&mut s.cluster.connection_idle_ms_max,
        if v == "-1" { Ok(u64::MAX) } else { number(v, 0..=u64::MAX) })),
        "Idle time after which a connection is closed; -1 disables this"),
    row("metadata.max.age.ms", ALL, "300000", Ms(|s| &mut s.cluster.metadata_max_age_ms),
        "Maximum interval between metadata refreshes"),
    row("metadata.max.idle.ms", PRODUCER, "300000", Ms(|s| &mut s.producer.metadata_idle_ms_max),
        "Idle time after which a topic's metadata is no longer refreshed"),
    row("metadata.recovery.strategy", ALL, "rebootstrap", Other(|s, v| put(&mut s.cluster.rebootstraps,
        choice(v, &[("rebootstrap", true), ("none", false)]))),
        "Whether to fall back to bootstrap.servers when no broker is connected: rebootstrap or none"),
    row("send.buffer.bytes", ALL, "-1", Buffer(|s| &mut s.dialer.send_buffer_bytes), "SO_SNDBUF; -1 uses the OS default"),
    row("receive.buffer.bytes", ALL, "-1", Buffer(|s| &mut s.dialer.receive_buffer_bytes), "SO_RCVBUF; -1 uses the OS default"),
    row("socket.keepalive.enable", ALL, "true", Boolean(|s| &mut s.dialer.tcp.keepalive), "SO_KEEPALIVE, with the intervals of the OS"),
    row("retries", PRODUCER | ADMIN, "2147483647", Other(|s, v| put(&mut s.cluster.retries_max, number(v, 0..=u32::MAX >> 1))),
        "Maximum number of retries of a failed request"),
    row("enable.metrics.push", ALL, "false", Other(|_, v| only(v, &["false"], "metrics are not pushed: read `metrics()`")),
        "Whether to push client metrics to brokers (KIP-714); only false is supported"),
    // TLS and SASL.
    row("security.protocol", ALL, "PLAINTEXT", Other(|s, v| put(&mut s.security.protocol, choice(v, &[("PLAINTEXT", (false, false)),
        ("SSL", (true, false)), ("SASL_PLAINTEXT", (false, true)), ("SASL_SSL", (true, true))]))),
        "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"),
    row("ssl.truststore.location", ALL, "", Str(|s| &mut s.security.tls.truststore.location),
        "File with the CA certificates that verify brokers; defaults to the system's CAs"),
    row("ssl.truststore.type", ALL, "JKS", Other(|s, v| put(&mut s.security.tls.truststore.kind, kind(v))), "JKS, PKCS12 or PEM"),
    row("ssl.truststore.password", ALL, "", Hidden(|s| &mut s.security.tls.truststore.password), "Password of a JKS or PKCS12 trust store"),
    row("ssl.truststore.certificates", ALL, "", Hidden(|s| &mut s.security.tls.truststore.certificates),
        "CA certificates as inline PEM"),
    row("ssl.keystore.location", ALL, "", Str(|s| &mut s.security.tls.keystore.location),
        "File with the client's private key and certificate chain, for mTLS"),
    row("ssl.keystore.type", ALL, "JKS", Other(|s, v| put(&mut s.security.tls.keystore.kind, kind(v))), "JKS, PKCS12 or PEM"),
    row("ssl.keystore.password", ALL, "", Hidden(|s| &mut s.security.tls.keystore.password), "Password of a JKS or PKCS12 key store"),
    row("ssl.keystore.key", ALL, "", Hidden(|s| &mut s.security.tls.keystore.key), "Private key as inline PEM"),
    row("ssl.keystore.certificate.chain", ALL, "", Hidden(|s| &mut s.security.tls.keystore.certificates), "Certificate chain as inline PEM"),
    row("ssl.key.password", ALL, "", Hidden(|s| &mut s.security.tls.key_password), "Password of a JKS or PEM private key"),
    row("ssl.endpoint.identification.algorithm", ALL, "https", Other(|s, v| put(&mut s.security.tls.names_are_checked,
        choice(v, &[("https", true), ("", false)]))), "https verifies the broker's host name; empty disables this"),
    row("ssl.enabled.protocols", ALL, "TLSv1.2,TLSv1.3", Other(|s, v| put(&mut s.security.tls.versions, ssl_options::versions(v))),
        "Enabled TLS versions"),
    row("ssl.cipher.suites", ALL, "", Other(|s, v| put(&mut s.security.tls.suites, tls::suites(v))),
        "Enabled cipher suites; defaults to all supported suites"),
    row("sasl.mechanism", ALL, "GSSAPI", Other(|s, v| put(&mut s.security.sasl.mechanism, mechanism(v))),
        "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI (Kerberos)"),
    row("sasl.jaas.config", ALL, "", Hidden(|s| &mut s.security.sasl.jaas),
        "JAAS login entry: org.apache.kafka.common.security.scram.ScramLoginModule required username=\"..\" password=\"..\";"),
    row("sasl.jaas.file", ALL, "", Str(|s| &mut s.security.sasl.jaas_file),
        "A JAAS file whose KafkaClient section is used if neither sasl.jaas.config nor sasl.username is set"),
    row("sasl.username", ALL, "", Str(|s| &mut s.security.sasl.username), "User name for PLAIN or SCRAM, instead of sasl.jaas.config"),
    row("sasl.password", ALL, "", Hidden(|s| &mut s.security.sasl.password), "Password for sasl.username"),
    row("sasl.kerberos.service.name", ALL, "", Str(|s| &mut s.security.sasl.kerberos_service),
        "The first component of the brokers' Kerberos principals, usually kafka"),
    row("sasl.kerberos.ticket.renew.window.factor", ALL, "0.8",
        Other(|s, v| put(&mut s.security.sasl.kerberos_renewal.window_factor, Renewal::fraction(v))),
        "The fraction of its lifetime after which the Kerberos ticket is renewed"),
    row("sasl.kerberos.ticket.renew.jitter", ALL, "0.05", Other(|s, v| put(&mut s.security.sasl.kerberos_renewal.jitter, Renewal::fraction(v))),
        "The largest random amount that is added to that fraction"),
    row("sasl.kerberos.min.time.before.relogin", ALL, "60000", Ms(|s| &mut s.security.sasl.kerberos_renewal.interval_ms_min),
        "The minimum time between renewals, unless the ticket would expire first"),
    row("sasl.kerberos.kinit.cmd", ALL, "/usr/bin/kinit", Other(|_, v| only(v, &["/usr/bin/kinit", "kinit"],
        "tickets are renewed through the Kerberos library, and no command is run: remove this option")),
        "A ticket cache is renewed as by kinit -R"),
    row("sasl.oauthbearer.token.endpoint.url", ALL, "", Str(|s| &mut s.security.sasl.token_url),
        "URL of the OAuth token endpoint, or file:///PATH of a token"),
    row("sasl.oauthbearer.client.credentials.client.id", ALL, "", Str(|s| &mut s.security.sasl.client_id),
        "OAuth client id"),
    row("sasl.oauthbearer.client.credentials.client.secret", ALL, "", Hidden(|s| &mut s.security.sasl.client_secret),
        "OAuth client secret"),
    row("sasl.oauthbearer.scope", ALL, "", Str(|s| &mut s.security.sasl.scope), "OAuth scope to request"),
    row("sasl.login.retry.backoff.ms", ALL, "100", Ms(|s| &mut s.security.sasl.login_backoff.first_ms),
        "Initial backoff after a failed token request; doubles with each retry"),
    row("sasl.login.retry.backoff.max.ms", ALL, "10000", Ms(|s| &mut s.security.sasl.login_backoff.most_ms),
        "Time limit for retrying a token request"),
    // Producer options.
    row("acks", PRODUCER, "all", Other(|s, v| put(&mut s.producer.acks,
        choice(v, &[("all", Acks::All), ("-1", Acks::All), ("1", Acks::Leader), ("0", Acks::None)]))),
        "Required acknowledgements: all in-sync replicas (all), the leader (1) or none (0)"),
    row("enable.idempotence", PRODUCER, "true", Boolean(|s| &mut s.producer.idempotent), "Prevents duplicates and reordering on retries"),
    row("batch.size", PRODUCER, "16384", Bytes(|s| &mut s.producer.batch_bytes), "Target batch size in bytes"),
    row("linger.ms", PRODUCER, "5", Ms(|s| &mut s.producer.linger_ms), "Maximum wait for a batch to fill"),
    row("buffer.memory", PRODUCER, "33554432", Bytes(|s| &mut s.producer.buffer_bytes), "Maximum bytes of undelivered records"),
    row("max.block.ms", PRODUCER, "60000", Ms(|s| &mut s.producer.block_ms_max), "Maximum wait for buffer space, metadata or a transactional call"),
    row("max.request.size", PRODUCER, "1048576", Bytes(|s| &mut s.producer.request_bytes_max), "Maximum request size in bytes"),
    row("delivery.timeout.ms", PRODUCER, "120000", Ms(|s| &mut s.producer.delivery_timeout_ms), "Timeout for delivering a record, including retries"),
    row("max.in.flight.requests.per.connection", PRODUCER, "5", Other(|s, v| put(&mut s.producer.in_flight_max,
        number(v, 1..=i32::MAX as usize))), "Maximum unacknowledged requests per broker"),
    row("compression.type", PRODUCER, "none", Other(|s, v| put(&mut s.producer.codec.0,
        choice(v, &Codec::ALL.map(|codec| (codec.name(), codec))))), "none, gzip, snappy, lz4 or zstd"),
    row("compression.gzip.level", PRODUCER, "-1", Number(|s| &mut s.levels[0], -1, 9), "1 (fastest) to 9 (smallest); -1 is gzip's default"),
    row("compression.lz4.level", PRODUCER, "9", Number(|s| &mut s.levels[1], 1, 17), "1 (fastest) to 17 (smallest)"),
    row("compression.zstd.level", PRODUCER, "3", Number(|s| &mut s.levels[2], -131_072, 22), "-131072 (fastest) to 22 (smallest)"),
    row("key.serializer", PRODUCER, "bytes", Other(serializer), "Only bytes; use TypedProducer for other key types"),
    row("value.serializer", PRODUCER, "bytes", Other(serializer), "Only bytes; use TypedProducer for other value types"),
    row("partitioner.class", PRODUCER, "", Other(|s, v| put(&mut s.producer.partitioning, partitioner_registry::named(v))),
        "DefaultPartitioner, UniformStickyPartitioner, RoundRobinPartitioner or a registered name"),
    row("partitioner.ignore.keys", PRODUCER, "false", Boolean(|s| &mut s.producer.ignores_keys), "Whether the default partitioner ignores keys"),
    row("partitioner.adaptive.partitioning.enable", PRODUCER, "true", Boolean(|s| &mut s.producer.is_adaptive),
        "Whether partitions with fewer waiting batches are chosen more often"),
    row("partitioner.availability.timeout.ms", PRODUCER, "0", Ms(|s| &mut s.producer.availability_timeout_ms),
        "Queueing time after which adaptive partitioning avoids a partition; 0 disables this"),
    row("partitioner.rack.aware", PRODUCER, "false", Boolean(|s| &mut s.is_rack_aware),
        "Whether records without a key prefer partitions with a leader in client.rack"),
    row("transactional.id", PRODUCER, "", Other(|s, v| put(&mut s.producer.transactional_id,
        Ok(Some(Text::from(v)).filter(|id| !id.is_empty())))), "Enables transactions and identifies the producer across restarts"),
    row("transaction.timeout.ms", PRODUCER, "60000", Ms(|s| &mut s.producer.transaction_timeout_ms),
        "Time after which the coordinator aborts an open transaction"),
    // Consumer options.
    row("key.deserializer", CONSUMERS, "bytes", Other(serializer), "Only bytes; use TypedConsumer for other key types"),
    row("value.deserializer", CONSUMERS, "bytes", Other(serializer), "Only bytes; use TypedConsumer for other value types"),
    row("group.id", CONSUMERS, "", Other(|s, v| put(&mut s.group.id, Ok(Text::from(v)))), "Consumer group for subscriptions and commits"),
    row("group.instance.id", CONSUMER, "", Other(|s, v| put(&mut s.group.instance_id,
        Ok(Some(Text::from(v)).filter(|id| !id.is_empty())))), "Identifies the member across restarts (static membership)"),
    row("group.protocol", CONSUMER, "classic", Other(|s, v| put(&mut s.group.protocol,
        choice(v, &[("classic", GroupProtocol::Classic), ("consumer", GroupProtocol::Consumer)]))),
        "classic (the group leader assigns partitions) or consumer (the coordinator does, KIP-848)"),
    row("group.remote.assignor", CONSUMER, "", Other(|s, v| put(&mut s.group.remote_assignor,
        Ok(Some(Text::from(v)).filter(|name| !name.is_empty())))), "Server-side assignor; empty uses the coordinator's default"),
    row("session.timeout.ms", CONSUMER, "45000", Ms(|s| &mut s.group.session_timeout_ms), "Time without heartbeats before the member is removed"),
    row("heartbeat.interval.ms", CONSUMER, "3000", Ms(|s| &mut s.group.heartbeat_ms), "Interval between heartbeats"),
    row("max.poll.interval.ms", CONSUMERS, "300000", Ms(|s| &mut s.group.poll_interval_max_ms), "Time without a poll before the member leaves its group"),
    row("enable.auto.commit", CONSUMER, "true", Boolean(|s| &mut s.auto_commits), "Whether polls commit offsets automatically"),
    row("auto.commit.interval.ms", CONSUMER, "5000", Ms(|s| &mut s.auto_commit_ms), "Interval between auto-commits"),
    row("partition.assignment.strategy", CONSUMER, "range,cooperative-sticky", Other(|s, v| put(&mut s.group.assignors,
        v.split(',').map(|name| assignor(name.trim())).collect())), "Assignors in order of preference: range, roundrobin, sticky, cooperative-sticky"),
    row("max.poll.records", CONSUMERS, "500", Other(|s, v| put(&mut s.consumer.poll_records_max,
        number(v, 1..=i32::MAX as usize))), "Maximum records per poll"),
    row("check.crcs", CONSUMERS, "true", Boolean(|s| &mut s.consumer.check_crcs), "Whether to verify batch checksums"),
    row("client.rack", PRODUCER | CONSUMERS, "", Other(|s, v| put(&mut s.consumer.rack, Ok(Text::from(v)))),
        "The client's rack, for follower fetching and partitioner.rack.aware"),
    row("exclude.internal.topics", CONSUMER, "true", Boolean(|s| &mut s.consumer.exclude_internal_topics),
        "Whether pattern subscriptions exclude internal topics"),
    row("auto.offset.reset", CONSUMER, "", Other(|s, v| put(&mut s.consumer.reset, reset(v))),
        "Where to start without a valid offset: earliest, latest, none or by_duration:DURATION. Empty is latest, but earliest if the offset is below the log start"),
    row("isolation.level", CONSUMER, "read_committed", Other(|s, v| put(&mut s.consumer.read_committed,
        choice(v, &[("read_uncommitted", false), ("read_committed", true)]))),
        "read_committed hides records of open and aborted transactions; read_uncommitted does not"),
    row("fetch.min.bytes", CONSUMERS, "1", Number(|s| &mut s.consumer.fetch_min_bytes, 0, i32::MAX), "Bytes that a fetch waits for"),
    row("fetch.max.wait.ms", CONSUMERS, "500", Number(|s| &mut s.consumer.fetch_wait_ms, 0, i32::MAX), "Maximum wait for fetch.min.bytes"),
    row("fetch.max.bytes", CONSUMERS, "52428800", Number(|s| &mut s.consumer.fetch_bytes_max, 0, i32::MAX), "Maximum bytes per fetch response"),
    row("max.partition.fetch.bytes", CONSUMER, "1048576", Number(|s| &mut s.consumer.partition_bytes_max, 0, i32::MAX),
        "Maximum bytes per partition in a fetch response"),
    row("allow.auto.create.topics", CONSUMERS, "true", Boolean(|s| &mut s.consumer.cluster.allow_auto_create_topics),
        "Whether subscribing to or assigning a missing topic may create it"),
    // Share consumer options.
    row("share.acknowledgement.mode", SHARE_CONSUMER, "implicit", Other(|s, v| put(&mut s.acknowledgement_mode,
        choice(v, &[("implicit", AcknowledgementMode::Implicit), ("explicit", AcknowledgementMode::Explicit)]))),
        "implicit (the next poll or commit accepts all records) or explicit (each record is acknowledged)"),
    row("share.acquire.mode", SHARE_CONSUMER, "batch_optimized", Other(|s, v| put(&mut s.acquire_mode,
        choice(v, &[("batch_optimized", AcquireMode::BatchOptimized), ("record_limit", AcquireMode::RecordLimit)]))),
        "batch_optimized (whole batches are acquired) or record_limit (at most max.poll.records)"),
];

/// Unsupported options of other Kafka clients: the name or prefix, the client types, and the alternative.
#[rustfmt::skip]
pub const REFUSED: &[(&str, u8, &str)] = &[
    ("interceptor.classes", ALL, "Java classes cannot be loaded: wrap `send` and `poll` in your own code"),
    ("metric.reporters", ALL, "Java classes cannot be loaded: read `metrics()` of the client"),
    ("metrics.", ALL, "metrics are counters and are not sampled: remove this option and call `metrics()`"),
    ("bootstrap.controllers", ADMIN, "direct controller connections are not supported: set bootstrap.servers"),
    ("metadata.recovery.rebootstrap.trigger.ms", ALL,
        "bootstrap.servers is retried whenever no broker is connected: remove this option"),
    ("transaction.two.phase.commit.enable", PRODUCER, "two-phase commit (KIP-939) is not supported: remove this option"),
    ("sasl.kerberos.", ALL, "name the keytab and the principal in sasl.jaas.config, with Krb5LoginModule"),
    ("sasl.login.", ALL, "Java classes cannot be loaded, and tokens are refreshed automatically: remove this option"),
    ("sasl.client.callback.handler.class", ALL, "Java classes cannot be loaded: provide tokens with `token_supplier`"),
    ("sasl.oauthbearer.", ALL, "tokens come from sasl.oauthbearer.token.endpoint.url or `token_supplier`: remove this option"),
    ("ssl.protocol", ALL, "not supported: select TLS versions with ssl.enabled.protocols"),
    ("ssl.provider", ALL, "Java classes cannot be loaded: this client uses rustls"),
    ("ssl.engine.factory.class", ALL, "Java classes cannot be loaded: this client uses rustls"),
    ("ssl.keymanager.algorithm", ALL, "this client uses rustls: remove this option"),
    ("ssl.trustmanager.algorithm", ALL, "this client uses rustls: remove this option"),
    ("ssl.secure.random.implementation", ALL, "this client uses rustls: remove this option"),
    ("ssl.ca.location", ALL, "this is a librdkafka option: use ssl.truststore.location, with ssl.truststore.type=PEM"),
    ("ssl.certificate.location", ALL, "this is a librdkafka option: put the key and certificates in one file, ssl.keystore.location"),
    ("ssl.key.location", ALL, "this is a librdkafka option: put the key and certificates in one file, ssl.keystore.location"),
    ("sasl.mechanisms", ALL, "this is a librdkafka option: use sasl.mechanism"),
    ("security.providers", ALL, "Java classes cannot be loaded: this client uses rustls"),
    ("share.", CONSUMER, "this option is for share groups: use a share consumer, or remove it"),
    ("auto.offset.reset", SHARE_CONSUMER, "a share group has one start position: set the group config share.auto.offset.reset"),
    ("isolation.level", SHARE_CONSUMER, "a share group has one isolation level: set the group config share.isolation.level"),
    ("session.timeout.ms", SHARE_CONSUMER, "the coordinator decides this: set the group config share.session.timeout.ms"),
    ("heartbeat.interval.ms", SHARE_CONSUMER, "the coordinator decides this: set the group config share.heartbeat.interval.ms"),
    ("enable.auto.commit", SHARE_CONSUMER, "a share consumer acknowledges records: set share.acknowledgement.mode"),
    ("auto.commit.interval.ms", SHARE_CONSUMER, "a share consumer acknowledges records: set share.acknowledgement.mode"),
    ("group.instance.id", SHARE_CONSUMER, "share groups have no static members: remove this option"),
    ("max.partition.fetch.bytes", SHARE_CONSUMER, "share fetches have no limit per partition: set fetch.max.bytes or max.poll.records"),
    ("share.auto.offset.reset", SHARE_CONSUMER, GROUP_CONFIG),
    ("share.isolation.level", SHARE_CONSUMER, GROUP_CONFIG),
    ("share.record.lock.duration.ms", SHARE_CONSUMER, GROUP_CONFIG),
    ("share.delivery.count.limit", SHARE_CONSUMER, GROUP_CONFIG),
];

const GROUP_CONFIG: &str = "this is a group config, not a client option: set it on the group";

/// Accepts only one of `values`, and fails with `why` otherwise.
fn only(text: &str, values: &[&str], why: &str) -> Result<(), String> {
    if values.contains(&text) { Ok(()) } else { Err(why.to_owned()) }
}

fn assignor(name: &str) -> Result<Assignor, String> {
    let why = "expected range, roundrobin, sticky or cooperative-sticky; for a custom assignor, add \
               `Assignor::Custom` to `GroupOptions::assignors`";
    Assignor::parse(name).ok_or_else(|| why.to_owned())
}

fn reset(text: &str) -> Result<AutoOffsetReset, String> {
    match text.strip_prefix("by_duration:") {
        Some(span) => duration_ms(span).map(AutoOffsetReset::ByDuration),
        None if text.is_empty() => Ok(AutoOffsetReset::Nearest),
        None => choice(
            text,
            &[
                ("latest", AutoOffsetReset::Latest),
                ("earliest", AutoOffsetReset::Earliest),
                ("none", AutoOffsetReset::None),
            ],
        )
        .map_err(|why| format!("{why}, or `by_duration:` with a duration such as PT1H")),
    }
}

/// Accepts only Java's serializers and deserializers that pass bytes through.
fn serializer(_: &mut Settings, name: &str) -> Result<(), String> {
    let name = name.rsplit('.').next().unwrap_or_default();
    let why =
        "Java classes cannot be loaded: remove this option and use `serial::TypedProducer` or `serial::TypedConsumer`";
    only(name, &["bytes", "ByteArraySerializer", "BytesSerializer", "ByteArrayDeserializer", "BytesDeserializer"], why)
}

fn kind(text: &str) -> Result<Option<StoreKind>, String> {
    choice(text, &[("JKS", None), ("PKCS12", Some(StoreKind::Pkcs12)), ("PEM", Some(StoreKind::Pem))])
}

fn mechanism(text: &str) -> Result<Option<SaslMechanism>, String> {
    choice(text, &SaslMechanism::ALL.map(|known| (known.name(), (known != SaslMechanism::Gssapi).then_some(known))))
}
